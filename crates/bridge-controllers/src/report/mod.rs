//! How all controllers report: Events, holds, metrics and the history.

mod events;
mod history;
mod holds;
mod lasting;
mod metrics;
mod problems;

pub use events::Events;
pub(crate) use events::{named, reference};
pub use history::{HistoryEntry, HistoryWrite, Object, Verb};
pub(crate) use holds::Holds;
pub(crate) use lasting::Lasting;
pub use metrics::Direction;
pub(crate) use metrics::{BindingMetrics, ReportMetrics, Written};
pub(crate) use problems::{Warning, new_problems};
