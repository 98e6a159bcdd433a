//! Bindings: keep ConfigMaps and Secrets in sync with the configuration in ZooKeeper.
//!
//! ```text
//!   ConfigMap ──watch──┐                     ┌─▶ znodes and the next revision, in one transaction
//!                      ├─▶ read both ──plan──┤
//!   znodes ────watch───┘                     └─▶ then the ConfigMap
//! ```
//!
//! - A watch is only a trigger. Each binding then rereads both sides and its history, so a late event does no harm, and
//!   no cache outlives a restore.
//! - Every write names the version that it replaces, on both sides. An overwritten concurrent change gets an Event. The
//!   binding's history keeps its value, unless it belongs to a Secret.
//! - The agreed state is in ZooKeeper, protected by the fence, so the next leader continues from it.

mod attempt;
mod blocking;
mod candidates;
mod controller;
mod event;
mod failures;
mod kubernetes;
mod ownership;
mod prune;
mod read;
mod recorded;
mod report;
mod requests;
mod revisions;
mod rule_items;
mod shared;
mod sides;
mod slots;
mod sweep;
mod watch;
mod writers;
mod znodes;

pub use controller::{BindingPanicked, Place};
pub use failures::stored_refusals;
pub use kubernetes::PatchRefused;
pub use recorded::{BindingPaths, add_candidates, inherit};
pub use requests::{Candidates, Requests};
pub use revisions::{History, HistoryError, Recorded};
pub use shared::Binder;
pub use sides::{Sides, Unreadable};
