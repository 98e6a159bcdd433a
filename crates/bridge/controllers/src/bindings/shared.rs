//! The configuration and the state that all bindings of an ensemble share.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kube::Client;
use tokio::sync::watch;
use zk_client::Session;
use zoobridge_bindings::BindingUsage;
use zoobridge_io::zookeeper::{Ensemble, Pool};
use zoobridge_model::rules::{Policy, Rules};

use super::recorded::BindingPaths;
use crate::report::{Events, HoldReporter, ReportMetrics};

/// The bindings of one ensemble.
pub struct Binder {
    /// The ensemble.
    pub ensemble: Ensemble,
    /// The Kubernetes API.
    pub client: Client,
    /// The bindings of the configuration file, and what bindings may do.
    pub rules: watch::Receiver<Rules>,
    /// The policy for writes to znodes.
    pub policy: Policy,
    /// The audit interval: both sides are read this often even without a watch event.
    pub audit: Duration,
    /// The name of this replica, for the history.
    pub by: String,
    /// Writes Events.
    pub events: Events,
    /// The metrics of the bindings.
    pub metrics: ReportMetrics,
}

/// What all bindings of a leader use.
pub(super) struct SharedState {
    pub(super) binder: Binder,
    pub(super) pool: Pool,
    pub(super) holds: HoldReporter,
    pub(super) attached: Attached,
    /// The current bindings by their names, including the refused ones.
    pub(super) running: Mutex<BTreeMap<String, Arc<BindingPaths>>>,
    pub(super) usage: Mutex<BindingUsage>,
}

/// The session that reads, while it is attached.
pub(super) type Attached = watch::Receiver<Option<Arc<Session>>>;

impl SharedState {
    pub(super) fn running(&self) -> MutexGuard<'_, BTreeMap<String, Arc<BindingPaths>>> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn usage(&self) -> MutexGuard<'_, BindingUsage> {
        self.usage.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
