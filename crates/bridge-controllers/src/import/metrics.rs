//! Status and metrics of the imports.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::Duration;

use prometheus::{Histogram, IntGauge, Registry};
use tokio::sync::watch;
use zoobridge_core::import::{CaveatKind, ProblemKind, Reason};
use zoobridge_io::metrics::{CounterBy, GaugeBy, Label, gauge, histogram, register};

use super::write::Answer;

/// What the importer is doing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ImportStatus {
    /// Whether this process leads.
    pub leading: bool,
    /// Whether the registries and the cluster have been read completely.
    pub known: bool,
    /// Whether ZooKeeper is unreachable, or the root of an import with endpoints is gone. Imported Services then stay as they are.
    pub stale: bool,
    /// The number of Services that instances are registered for.
    pub services: usize,
    /// The number of Services that the imports have created.
    pub imported: usize,
    /// The number of their endpoints.
    pub endpoints: usize,
    /// Services with at least one refusal.
    pub refused: usize,
    /// Znodes that are not a valid instance, or that the import does not admit.
    pub refused_instances: usize,
    /// Services that must be planned or written.
    pub pending: usize,
}

/// Status and metrics of one ensemble's importer. They survive its restarts. Cheap to clone; all clones share their
/// values.
#[derive(Debug, Clone)]
pub struct ImportInstruments {
    pub(super) refused: GaugeBy<Obstacle>,
    writes: CounterBy<Written>,
    seconds: Histogram,
    synced: IntGauge,
    services: IntGauge,
    endpoints: IntGauge,
    pending: IntGauge,
    status: Arc<watch::Sender<ImportStatus>>,
    /// How many wipes and restores of ZooKeeper this process had noticed when its importer last became the leader.
    pub(super) resets: Arc<AtomicU64>,
    /// See [`Past::newest_ms`](super::watch::Past::newest_ms).
    pub(super) newest_ms: Arc<AtomicI64>,
}

/// Why something that is registered is not in Kubernetes as it should be.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Obstacle {
    /// The import refuses it.
    Refusal(Reason),
    /// It cannot be written.
    WriteFailure(ProblemKind),
    /// It may differ from what its users expect.
    Caveat(CaveatKind),
}

/// The kinds of objects that imports write.
#[derive(Debug, Clone, Copy)]
enum Written {
    Service,
    EndpointSlice,
    Endpoints,
    /// Any of them was deleted.
    Deleted,
}

impl Label for Written {
    const NAME: &'static str = "kind";
    const ALL: &'static [Self] =
        &[Written::Service, Written::EndpointSlice, Written::Endpoints, Written::Deleted];

    fn value(self) -> &'static str {
        match self {
            Written::Service => "Service",
            Written::EndpointSlice => "EndpointSlice",
            Written::Endpoints => "Endpoints",
            Written::Deleted => "deleted",
        }
    }
}

impl Label for Obstacle {
    const NAME: &'static str = Reason::NAME;
    const ALL: &'static [Self] = &{
        let mut all = [Obstacle::WriteFailure(ProblemKind::Rejected); Reason::ALL.len() + 5];
        all[1] = Obstacle::WriteFailure(ProblemKind::Reverted);
        all[2] = Obstacle::Caveat(CaveatKind::RuleNotEvaluated);
        all[3] = Obstacle::Caveat(CaveatKind::InstancesDiffer);
        all[4] = Obstacle::Caveat(CaveatKind::HeadlessDiffers);
        let mut index = 0;
        while index < Reason::ALL.len() {
            all[index + 5] = Obstacle::Refusal(Reason::ALL[index]);
            index += 1;
        }
        all
    };

    fn value(self) -> &'static str {
        match self {
            Obstacle::Refusal(reason) => reason.name(),
            Obstacle::WriteFailure(kind) => kind.name(),
            Obstacle::Caveat(kind) => kind.name(),
        }
    }
}

impl Default for ImportInstruments {
    fn default() -> Self {
        ImportInstruments {
            refused: GaugeBy::new("zoobridge_refused_imports"),
            writes: CounterBy::new("zoobridge_import_writes_total"),
            seconds: histogram("zoobridge_registration_to_slice_seconds"),
            synced: gauge("zoobridge_imports_synced"),
            services: gauge("zoobridge_imported_services"),
            endpoints: gauge("zoobridge_imported_endpoints"),
            pending: gauge("zoobridge_imports_pending"),
            status: Arc::default(),
            resets: Arc::default(),
            newest_ms: Arc::default(),
        }
    }
}

impl ImportInstruments {
    /// Subscribes to the importer's status.
    #[must_use]
    pub fn status(&self) -> watch::Receiver<ImportStatus> {
        self.status.subscribe()
    }

    /// Registers all metrics.
    pub fn register(&self, registry: &Registry) {
        let ImportInstruments {
            refused,
            writes,
            seconds,
            synced,
            services,
            endpoints,
            pending,
            status: _,
            resets: _,
            newest_ms: _,
        } = self;
        refused.register(registry);
        writes.register(registry);
        register(registry, seconds.clone());
        for gauge in [synced, services, endpoints, pending] {
            register(registry, gauge.clone());
        }
    }

    /// Reports the status. A replica that does not lead imports nothing, so its sizes are 0.
    pub(super) fn set_status(&self, status: ImportStatus) {
        if !self.status.send_if_modified(|before| std::mem::replace(before, status) != status) {
            return;
        }
        let size = |size: usize| match status.leading {
            true => i64::try_from(size).unwrap_or(i64::MAX),
            false => 0,
        };
        self.synced.set(size(usize::from(status.known && !status.stale)));
        self.services.set(size(status.imported));
        self.endpoints.set(size(status.endpoints));
        self.pending.set(size(status.pending));
    }

    /// Counts a write to Kubernetes.
    pub(super) fn wrote(&self, answer: &Answer) {
        self.writes.inc(match answer {
            Answer::Service(_) => Written::Service,
            Answer::Slice(_) => Written::EndpointSlice,
            Answer::Endpoints(_) => Written::Endpoints,
            Answer::Gone => Written::Deleted,
        });
    }

    /// Records the latency from a ZooKeeper event until its change is visible to pods.
    pub(super) fn published(&self, since_event: Duration) {
        self.seconds.observe(since_event.as_secs_f64());
    }
}
