//! The controller of groups: publishes the cluster's nodes, or the holder of a Lease, as ephemerals in a directory.
//!
//! ```text
//!   Nodes, Leases ──Owner::Group──▶ work queue ──▶ GroupPlanner ──Desired──▶ ledger ──▶ write ──▶ report
//!                                       ▲                │
//!                                       └─── deadline ───┘ a member times out
//! ```
//!
//! A znode has one owner, so groups share the driver, the work queue and the ledger of [`crate::publish`]. This folder
//! has only the steps that differ from those of a Service.

mod planner;
mod report;

pub(crate) use planner::GroupPlanner;
pub(crate) use report::warning;
