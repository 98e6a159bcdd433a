//! The bridge's access to Kubernetes, ZooKeeper, the clock and Prometheus. It knows no controller.
//!
//! Programs use the crate `zoobridge`, which re-exports some of these items. Those are stable, with their fields and
//! methods; `tests/releases/api.txt` lists them. All other items may change.

pub mod clock;
mod compat;
pub mod delays;
pub mod kubernetes;
pub mod metrics;
pub mod preflight;
pub mod pulse;
pub mod remote;
pub mod replica;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod zookeeper;
