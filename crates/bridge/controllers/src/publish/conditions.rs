//! Keeps the conditions in the status of each published Service current.
//!
//! ```text
//!   plan written ──▶ changed ──▶ Replacements ──▶ queue ──differs from the watch's copy──▶ patch of the status
//! ```
//!
//! No znode waits for any of this, and a bridge without the permission only lacks the conditions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kube::Client;
use zoobridge_io::kubernetes::Store;
use zoobridge_io::kubernetes::api_error::said;
use zoobridge_io::kubernetes::service_conditions::{ConditionPrefix, write_conditions};
use zoobridge_io::zookeeper::provider_search::FoundProviders;
use zoobridge_model::format::masked;
use zoobridge_model::owner::Owner;
use zoobridge_model::queue::{Backoff, WorkQueue};
use zoobridge_model::{Service, ServiceKey};
use zoobridge_publish::exports::ProviderQuery;
use zoobridge_publish::{Condition, Planner};

use super::replacements::Replacements;

/// The conditions of one leader.
pub(super) struct Conditions {
    client: Client,
    /// `None` if the bridge writes no conditions.
    prefix: Option<ConditionPrefix>,
    replacements: Replacements,
    /// The Services whose last plan is not in ZooKeeper yet. Their conditions still answer an earlier one.
    unwritten: BTreeSet<ServiceKey>,
    /// The Services that were planned since they were last examined.
    changed: BTreeSet<ServiceKey>,
    /// The last Service with a share that was examined.
    last_examined: Option<ServiceKey>,
    /// The Services whose conditions may differ. Those with a share are urgent, because a pipeline may wait for them.
    queue: WorkQueue<ServiceKey>,
    /// The number of consecutive failed writes, of any Services.
    failures: u32,
    paused_until: Duration,
}

/// The result of a write.
pub(super) struct ConditionsWritten(ServiceKey, kube::Result<()>);

/// The writes in flight. They start with each status of the leader, so there are at most 20 per second.
const MAX_WRITES: usize = 4;
/// The Services with a share that one call examines. Each costs a plan.
const MAX_PLANS: usize = 8;
/// The Services that one call compares with their status.
const MAX_COMPARISONS: usize = 512;
/// After this many failures in a row, all writes pause, since the bridge probably lacks the permission.
const MAX_FAILURES: u32 = 8;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5 * 60));
const MESSAGE_CHARS: usize = 1_000;

impl Conditions {
    pub(super) fn new(client: Client, prefix: Option<ConditionPrefix>, replacements: Replacements) -> Self {
        Conditions {
            client,
            prefix,
            replacements,
            unwritten: BTreeSet::new(),
            changed: BTreeSet::new(),
            last_examined: None,
            queue: WorkQueue::default(),
            failures: 0,
            paused_until: Duration::ZERO,
        }
    }

    /// An owner was planned or written. `is_written` is whether ZooKeeper has all of its last plan.
    pub(super) fn planned(&mut self, owner: &Owner, is_written: bool) {
        let Some(key) = owner.service() else { return };
        if is_written {
            self.unwritten.remove(key);
            self.changed.insert(key.clone());
        } else {
            self.changed.remove(key);
            self.unwritten.insert(key.clone());
        }
    }

    /// Examines the Services that have changed. Returns the search of the registry to start.
    pub(super) fn examine(
        &mut self,
        planner: &Planner,
        store: &Store,
        now: Duration,
    ) -> Option<ProviderQuery> {
        let mut keys = self.take_changed(planner);
        for key in &keys {
            self.replacements.update(key, planner, store, now);
        }
        if !keys.is_empty() {
            keys.extend(self.replacements.follow_siblings(planner, store, now));
        }
        self.compare_later(keys, planner);
        // Its reads would compete with the deletions that take the calls from broken pods.
        if planner.has_due_decrease() {
            return None;
        }
        self.replacements.take_search(now)
    }

    /// Takes the changed Services whose plans are complete. Those with a share take turns, so that a few that change
    /// all the time do not keep the others waiting.
    fn take_changed(&mut self, planner: &Planner) -> Vec<ServiceKey> {
        let is_simple = |key: &ServiceKey| !planner.has_traffic_share(key) && planner.is_planned(key);
        let mut keys = Vec::from_iter(self.changed.extract_if(.., is_simple));
        let last = self.last_examined.as_ref();
        let (earlier, later): (Vec<_>, Vec<_>) = self.changed.iter().partition(|key| Some(*key) <= last);
        let planned = later.into_iter().chain(earlier).filter(|key| planner.is_planned(key));
        for key in Vec::from_iter(planned.take(MAX_PLANS).cloned()) {
            self.changed.remove(&key);
            self.last_examined = Some(key.clone());
            keys.push(key);
        }
        keys
    }

    /// Takes the result of a search.
    pub(super) fn searched(
        &mut self,
        found: Option<&FoundProviders>,
        planner: &Planner,
        store: &Store,
        now: Duration,
    ) {
        let answered = self.replacements.searched(found, planner, store, now);
        self.compare_later(answered, planner);
    }

    /// Queues Services whose status may differ from the conditions that they should have.
    pub(super) fn compare_later(&mut self, keys: impl IntoIterator<Item = ServiceKey>, planner: &Planner) {
        for key in keys.into_iter().filter(|_| self.prefix.is_some()) {
            let is_urgent = planner.has_traffic_share(&key);
            self.queue.push(key, is_urgent);
        }
    }

    /// The writes that are due. Report their results with [`Conditions::written`].
    pub(super) fn writes(
        &mut self,
        planner: &Planner,
        store: &Store,
        now: Duration,
    ) -> Vec<impl Future<Output = ConditionsWritten> + use<>> {
        let mut writes = Vec::new();
        let Some(prefix) = self.prefix.as_ref().filter(|_| now >= self.paused_until) else { return writes };
        while let Some(key) = self.queue.deadlines().pop_due(now) {
            self.queue.push(key, false);
        }
        let max_writes = if self.failures < MAX_FAILURES { MAX_WRITES } else { 1 };
        for _ in 0..MAX_COMPARISONS {
            if self.queue.in_flight() >= max_writes {
                break;
            }
            let Some(key) = self.queue.pop() else { break };
            // Its next plan or the end of its backoff queues it again.
            if self.unwritten.contains(&key) || self.queue.deadlines().has(&key) {
                continue;
            }
            if self.changed.contains(&key) || !planner.is_planned(&key) {
                self.changed.insert(key);
                continue;
            }
            let patch = store.service(&key).and_then(|service| {
                prefix.patch(service, store.conditions(&key), &self.wanted(service, planner))
            });
            let Some(patch) = patch else {
                self.queue.succeeded(&key);
                continue;
            };
            self.queue.start(key.clone());
            let client = self.client.clone();
            writes.push(async move {
                let result = write_conditions(client, &key.namespace, &key.name, patch).await;
                ConditionsWritten(key, result)
            });
        }
        writes
    }

    /// Processes the result of a write. The watch reports what was written, which causes another comparison.
    pub(super) fn written(&mut self, ConditionsWritten(key, result): ConditionsWritten, now: Duration) {
        self.queue.finish(&key);
        let error = match result {
            // The watch also reports a Service that is gone, or was replaced.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => return,
            Err(error) => error,
            Ok(()) => {
                self.failures = 0;
                return self.queue.succeeded(&key);
            }
        };
        let answer = said(&error);
        match self.failures {
            0 => tracing::info!(service = %key, "cannot write conditions, which are optional: {answer}"),
            _ => tracing::debug!(service = %key, "cannot write conditions: {answer}"),
        }
        self.queue.retry(key, BACKOFF, now);
        self.failures = self.failures.saturating_add(1);
        if let Some(excess) = self.failures.checked_sub(MAX_FAILURES) {
            self.paused_until = now + BACKOFF.delay(excess);
        }
    }

    /// The conditions that a Service should have, by their types without the prefix.
    fn wanted(&self, service: &Service, planner: &Planner) -> BTreeMap<&'static str, Condition> {
        let traffic = planner.traffic_condition(service);
        let split = planner.split_condition(service);
        let replaceable =
            (traffic.is_some() || split.is_some()).then(|| self.replacements.condition(&service.key));
        let all = [
            ("Published", planner.published_condition(service)),
            ("Traffic", traffic),
            ("Split", split),
            ("OthersReplaceable", replaceable),
        ];
        let for_status = |condition: Condition| Condition {
            message: masked(&condition.message).chars().take(MESSAGE_CHARS).collect(),
            ..condition
        };
        all.into_iter().filter_map(|(name, condition)| Some((name, for_status(condition?)))).collect()
    }
}
