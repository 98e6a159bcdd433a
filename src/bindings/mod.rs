//! Bindings: keep ConfigMaps and Secrets equal with the configuration in ZooKeeper.
//!
//! ```text
//!   ConfigMap ──watch──┐                     ┌─▶ znodes and the next revision, in one transaction
//!                      ├─▶ read both ──plan──┤
//!   znodes ────watch───┘                     └─▶ then the ConfigMap
//! ```
//!
//! - A watch only says that something has changed. Each binding then reads both sides anew, so a late event does no
//!   harm.
//! - Every write names the version that it replaces, on both sides. What is replaced although it was new has an Event.
//!   The binding's history keeps it, unless it belongs to a Secret.
//! - The agreed state is in ZooKeeper, behind the fence, so the next leader goes on with it.

mod binder;
mod history;
mod kubernetes;
pub mod plan;
mod reader;
mod reporter;
mod sides;
mod znodes;

pub use binder::{Binder, BindingPanicked};
pub use history::{History, HistoryError, Recorded};
pub use sides::{Sides, Unreadable};
