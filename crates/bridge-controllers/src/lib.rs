//! The bridge's controllers. Each connects its plans in `zoobridge-core` with the clients in `zoobridge-io`.
//!
//! Programs use the crate `zoobridge`, which re-exports some of these items. Those are stable, with their fields and
//! methods; `tests/releases/api.txt` lists them. All other items may change.

pub mod bindings;
mod compat;
mod driver;
pub mod evidence;
pub mod import;
mod pod_list;
pub mod publish;
pub mod report;
pub mod uninstall;
