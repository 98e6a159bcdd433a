//! Per-object backoff for writes that fail or are reverted.
//!
//! A write that is in backoff delays neither the other objects of its Service nor the removal of endpoints from its own
//! object: the removal is then written alone. The exceptions are writes that need an earlier one.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use zoobridge_model::{ServiceKey, queue};

use super::change::{ObjectChange, SliceWanted};
use super::instance::{Backend, Backends};
use super::state::{ObservedEndpoints, ObservedService, State, Version};
use super::takeover::IMPORT_ANNOTATION;

/// Why a change was not applied.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// The object does not have the expected version any more.
    #[error("the object was modified concurrently: {0}")]
    Conflict(String),
    /// The API server refused the object.
    #[error("{0}")]
    Failed(String),
    /// The API server could not be reached, did not answer in time, or throttled the request. That says nothing about
    /// the object.
    #[error("{0}")]
    Unavailable(String),
}

/// Why the objects of a Service stay different from the plan.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WriteFailure {
    /// The kind.
    pub kind: ProblemKind,
    /// The text of its Event.
    pub message: String,
}

/// The reason of a problem's Event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// A write keeps failing.
    Rejected,
    /// A write succeeds, and the same one is needed repeatedly.
    Reverted,
    /// The objects belong to another bridge.
    OtherBridge,
}

/// The recent writes of all Services.
#[derive(Debug, Default)]
pub struct WriteBackoff {
    services: BTreeMap<ServiceKey, RecentWrites>,
    /// When old records were last dropped.
    swept: Duration,
    is_cache_stale: bool,
}

/// The part of a plan that may be written now.
#[derive(Debug, Default)]
pub struct Admitted {
    /// The changes that may be written now.
    pub changes: Vec<ObjectChange>,
    /// When the first of the other changes may be written.
    pub retry: Option<Duration>,
}

#[derive(Debug, Default)]
struct RecentWrites {
    failures: BTreeMap<(WriteTarget, Verb), Failure>,
    written: BTreeMap<WriteTarget, LastWrite>,
    /// The changes that are in flight, in their order.
    sent: Vec<Write>,
    /// A hash of what the slices and `Endpoints` in `written` have inherited from the Service.
    inherited_hash: String,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum WriteTarget {
    Service,
    Slice(String),
    Endpoints,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verb {
    Apply,
    /// An update that only removes endpoints.
    Shrink,
    Delete,
}

#[derive(Debug)]
struct Write {
    object: WriteTarget,
    verb: Verb,
    was: Option<Version>,
    /// A hash of what is written, without the precondition.
    content: u64,
}

#[derive(Debug)]
struct Failure {
    count: u32,
    retry: Duration,
    /// After a conflict, the precondition that failed. A write with another one need not wait.
    conflict: Option<Option<Version>>,
    /// The error response, if the API server sent one.
    answer: Option<String>,
}

/// The last successful write of an object.
#[derive(Debug)]
struct LastWrite {
    content: u64,
    is_deletion: bool,
    /// How many times in a row the same content was written.
    count: u32,
    at: Duration,
}

const BACKOFF: queue::Backoff = queue::Backoff::new(Duration::from_millis(200), Duration::from_secs(60));
/// This many consecutive failures are a problem. Fewer are normal, for example while a watch lags slightly.
const FAILURES: u32 = 3;
/// This many consecutive identical writes are a problem.
const REPEATS: u32 = 5;
/// A write that was not needed again for this long counts as not reverted.
const STABLE_AFTER: Duration = Duration::from_secs(120);
/// How soon a rejected write is retried after a deletion, which may have freed quota.
const AFTER_DELETION: Duration = Duration::from_secs(1);

impl ProblemKind {
    /// All kinds.
    pub const ALL: [ProblemKind; 3] =
        [ProblemKind::Rejected, ProblemKind::Reverted, ProblemKind::OtherBridge];

    /// The reason of its Event.
    pub fn name(self) -> &'static str {
        match self {
            ProblemKind::Rejected => "Rejected",
            ProblemKind::Reverted => "Reverted",
            ProblemKind::OtherBridge => "OtherBridge",
        }
    }
}

impl WriteBackoff {
    /// Selects the changes of a plan for `state` that may be written now. If there are any, call [`WriteBackoff::answered`]
    /// afterwards.
    pub fn admit(
        &mut self,
        key: &ServiceKey,
        plan: Vec<ObjectChange>,
        state: &State,
        inherited_hash: String,
        now: Duration,
    ) -> Admitted {
        self.sweep(now);
        let mut history = self.services.remove(key).unwrap_or_default();
        if history.inherited_hash != inherited_hash {
            // The same change has another content now, so it is no repetition.
            history.written.retain(|object, _| *object == WriteTarget::Service);
            history.inherited_hash = inherited_hash;
        }
        let admitted = history.admit(plan, state, now);
        if !history.is_empty() {
            self.services.insert(key.clone(), history);
        }
        admitted
    }

    /// The first `done` of the admitted changes have succeeded, and the next one has failed with `error`. Returns its
    /// number of consecutive failures.
    pub fn answered(
        &mut self,
        key: &ServiceKey,
        done: usize,
        error: Option<&WriteError>,
        now: Duration,
    ) -> u32 {
        let Some(history) = self.services.get_mut(key) else { return 0 };
        let mut sent = std::mem::take(&mut history.sent).into_iter();
        for Write { object, verb, content, .. } in sent.by_ref().take(done) {
            history.failures.remove(&(object.clone(), verb));
            let before = history.written.get(&object).filter(|before| before.content == content);
            let count = before.map_or(1, |previous| previous.count.saturating_add(1));
            let is_deletion = verb == Verb::Delete;
            if is_deletion && count == 1 {
                history
                    .failures
                    .values_mut()
                    .for_each(|failure| failure.retry = failure.retry.min(now + AFTER_DELETION));
            }
            // The watch has not reported the deletion.
            self.is_cache_stale |= is_deletion && count == REPEATS;
            history.written.insert(object, LastWrite { content, is_deletion, count, at: now });
        }
        let (Some(error), Some(Write { object, verb, was, .. })) = (error, sent.next()) else { return 0 };
        let id = (object, verb);
        let count = history.failures.get(&id).map_or(1, |before| before.count.saturating_add(1));
        let conflict = matches!(error, WriteError::Conflict(_)).then_some(was);
        // A conflict that a relist does not resolve triggers relists with exponential backoff.
        self.is_cache_stale |=
            conflict.is_some() && count % FAILURES == 0 && (count / FAILURES).is_power_of_two();
        let answer = (!matches!(error, WriteError::Unavailable(_))).then(|| error.to_string());
        let retry = now + with_jitter(BACKOFF.delay(count), key, count);
        history.failures.insert(id, Failure { count, retry, conflict, answer });
        count
    }

    /// Whether the cluster should be relisted. Reading resets the flag.
    pub(crate) fn take_cache_suspicion(&mut self) -> bool {
        std::mem::take(&mut self.is_cache_stale)
    }

    /// What keeps the objects of a Service different from its plan.
    pub fn failure(&self, key: &ServiceKey) -> Option<WriteFailure> {
        let history = self.services.get(key)?;
        let mut failures = history.failures.iter().filter(|(_, failure)| failure.count >= FAILURES);
        let rejected = failures.find_map(|((object, verb), failure)| {
            let verb = if *verb == Verb::Delete { "delete" } else { "write" };
            let message = format!("cannot {verb} {}: {}", object.describe(key), failure.answer.as_ref()?);
            Some(WriteFailure { kind: ProblemKind::Rejected, message })
        });
        rejected.or_else(|| {
            let (object, _) = history.written.iter().find(|(_, written)| written.is_reverted())?;
            let message = format!(
                "{} changes after each write; exempt it from the mutating webhook or the controller that changes it",
                object.describe(key)
            );
            Some(WriteFailure { kind: ProblemKind::Reverted, message })
        })
    }

    /// When a Service must be planned again to see whether its writes are still reverted.
    pub fn review(&self, key: &ServiceKey) -> Option<Duration> {
        let written = self.services.get(key)?.written.values();
        written.filter(|written| written.is_reverted()).map(|written| written.at + STABLE_AFTER).min()
    }

    fn sweep(&mut self, now: Duration) {
        if now >= self.swept + STABLE_AFTER {
            self.swept = now;
            self.services.retain(|_, history| {
                history.written.retain(|_, written| written.is_reverted() || now < written.at + STABLE_AFTER);
                !history.is_empty()
            });
        }
    }
}

impl RecentWrites {
    fn is_empty(&self) -> bool {
        self.failures.is_empty() && self.written.is_empty() && self.sent.is_empty()
    }

    fn admit(&mut self, plan: Vec<ObjectChange>, state: &State, now: Duration) -> Admitted {
        let plan: Vec<_> = plan.into_iter().map(|change| (Write::of(&change), change)).collect();
        let planned: BTreeMap<_, _> = plan.iter().map(|(write, _)| (&write.object, write.verb)).collect();
        self.failures.retain(|(object, verb), _| {
            planned.get(object).is_some_and(|planned_verb| planned_verb == verb || *verb == Verb::Shrink)
        });
        self.written
            .retain(|object, written| now < written.at + STABLE_AFTER || planned.contains_key(object));
        let mut admitted = Admitted::default();
        // Endpoints that move into a delayed slice stay in their old one until then.
        let mut delayed = BTreeMap::new();
        let mut is_port_renamed = false;
        let mut is_creation_delayed = false;
        for (write, change) in plan {
            let failed = self.after_failure(&write, now);
            let retry = failed.or_else(|| self.after_repeat(&write, now));
            admitted.wait(retry);
            let is_blocked = match &change {
                ObjectChange::Slice { was, slice } if retry.is_some() => {
                    is_creation_delayed |= was.is_none();
                    delayed.extend(
                        slice.members.iter().map(|(ip, ready)| (SocketAddr::new(*ip, slice.port), *ready)),
                    );
                    is_port_renamed |=
                        state.slices.get(&slice.name).is_some_and(|existing| existing.names != slice.names);
                    false
                }
                // A released Service gets instances only from the imports that its slices name.
                ObjectChange::Service { service, .. } if is_creation_delayed && service.is_release() => true,
                ObjectChange::DeleteSlice { name, .. }
                    if is_creation_delayed && ends_import(name, state, &admitted.changes) =>
                {
                    true
                }
                // The slices need the new name of a port before the Service has it.
                ObjectChange::Service { .. } => is_port_renamed,
                ObjectChange::DeleteSlice { name, .. } => state.slices.get(name).is_some_and(|existing| {
                    let mut ips = existing.members.iter().flat_map(BTreeMap::keys);
                    ips.any(|ip| {
                        delayed.contains_key(&SocketAddr::new(*ip, existing.port.unwrap_or_default()))
                    })
                }),
                _ => false,
            };
            if retry.is_none() && !is_blocked {
                self.sent.push(write);
                admitted.changes.push(change);
            } else if (failed.is_some() || is_blocked)
                && let Some(removal) = removal(&change, state, &delayed)
            {
                let write = Write { verb: Verb::Shrink, ..Write::of(&removal) };
                let retry = self.after_failure(&write, now).or_else(|| self.after_repeat(&write, now));
                admitted.wait(retry);
                if retry.is_none() {
                    self.sent.push(write);
                    admitted.changes.push(removal);
                }
            }
        }
        admitted
    }

    /// When the backoff of a failed write ends.
    fn after_failure(&self, write: &Write, now: Duration) -> Option<Duration> {
        let failure = self.failures.get(&(write.object.clone(), write.verb))?;
        let is_same = failure.conflict.as_ref().is_none_or(|was| *was == write.was);
        (is_same && failure.retry > now).then_some(failure.retry)
    }

    /// When the backoff of a repeated identical write ends. The first repetition is not delayed.
    fn after_repeat(&self, write: &Write, now: Duration) -> Option<Duration> {
        let written = self
            .written
            .get(&write.object)
            .filter(|written| written.content == write.content && written.count > 1)?;
        Some(written.at + BACKOFF.delay(written.count - 1)).filter(|retry| *retry > now)
    }
}

impl Admitted {
    fn wait(&mut self, until: Option<Duration>) {
        self.retry = self.retry.into_iter().chain(until).min();
    }
}

impl LastWrite {
    fn is_reverted(&self) -> bool {
        self.count >= REPEATS && !self.is_deletion
    }
}

impl WriteTarget {
    fn describe(&self, key: &ServiceKey) -> String {
        match self {
            WriteTarget::Service => format!("Service {key}"),
            WriteTarget::Slice(name) => format!("EndpointSlice {}/{name}", key.namespace),
            WriteTarget::Endpoints => format!("Endpoints {key}"),
        }
    }
}

impl Write {
    fn of(change: &ObjectChange) -> Write {
        let applied = |object, was: &Option<Version>, content| (object, Verb::Apply, was.clone(), content);
        let deleted = |object, was: &Version| (object, Verb::Delete, Some(was.clone()), was.uid.to_string());
        let (object, verb, was, content) = match change {
            ObjectChange::Service { was, service } => {
                applied(WriteTarget::Service, was, format!("{service:?}"))
            }
            ObjectChange::Slice { was, slice } => {
                applied(WriteTarget::Slice(slice.name.clone()), was, format!("{slice:?}"))
            }
            ObjectChange::Endpoints { was, backends, service_uid } => {
                applied(WriteTarget::Endpoints, was, format!("{service_uid} {backends:?}"))
            }
            ObjectChange::DeleteService { was } => deleted(WriteTarget::Service, was),
            ObjectChange::DeleteSlice { was, name } => deleted(WriteTarget::Slice(name.clone()), was),
            ObjectChange::DeleteEndpoints { was } => deleted(WriteTarget::Endpoints, was),
        };
        let mut hasher = DefaultHasher::new();
        content.hash(&mut hasher);
        Write { object, verb, was, content: hasher.finish() }
    }
}

/// Between half of a delay and all of it, so that Services that failed together do not retry together.
fn with_jitter(delay: Duration, key: &ServiceKey, failures: u32) -> Duration {
    let mut hasher = DefaultHasher::new();
    (key, failures).hash(&mut hasher);
    let permille = u32::try_from(500 + hasher.finish() % 501).unwrap_or(1_000);
    delay * permille / 1_000
}

/// Whether only this slice ties a Service that was taken over to its import, once the `earlier` changes are written.
fn ends_import(name: &str, state: &State, earlier: &[ObjectChange]) -> bool {
    let Some(ObservedService::Ours(service) | ObservedService::Elsewhere(service)) = &state.service else {
        return false;
    };
    let is_deleted = |slice: &str| {
        earlier.iter().any(|change| matches!(change, ObjectChange::DeleteSlice { name, .. } if name == slice))
    };
    let import = state.slices.get(name).map(|slice| &slice.import);
    let mut of_import = state.slices.iter().filter(|(_, slice)| Some(&slice.import) == import);
    let asked_for = service.annotations.get(IMPORT_ANNOTATION);
    let is_asked_for = asked_for.is_some() && import.is_some_and(|import| import.as_ref() == asked_for);
    service.is_taken_over() && !is_asked_for && of_import.all(|(other, _)| other == name || is_deleted(other))
}

/// The part of a change that removes endpoints or makes them not ready, if it has one. `wanted` are the endpoints of the
/// delayed slices, with their readiness.
fn removal(
    change: &ObjectChange,
    state: &State,
    wanted: &BTreeMap<SocketAddr, bool>,
) -> Option<ObjectChange> {
    match change {
        ObjectChange::Slice { slice: SliceWanted { name, .. }, .. }
        | ObjectChange::DeleteSlice { name, .. } => {
            let existing = state.slices.get(name)?;
            let port = existing.port?;
            let members = existing.members.as_ref()?;
            let stays = |(ip, ready): (&IpAddr, &bool)| {
                Some((*ip, *wanted.get(&SocketAddr::new(*ip, port))? && *ready))
            };
            let slice = SliceWanted {
                name: name.clone(),
                import: existing.import.clone(),
                family: existing.family,
                port,
                names: existing.names.clone(),
                members: members.iter().filter_map(stays).collect(),
                service_uid: existing.service_uid.clone()?,
            };
            (slice.members != *members)
                .then(|| ObjectChange::Slice { was: Some(existing.version.clone()), slice })
        }
        ObjectChange::Endpoints { was, backends, service_uid } => {
            let Some(ObservedEndpoints::Ours(_, Some(existing))) = &state.endpoints else { return None };
            let stays = existing.iter().filter_map(|(address, backend)| {
                Some((
                    *address,
                    Backend { ready: backends.get(address)?.ready && backend.ready, ..backend.clone() },
                ))
            });
            let backends: Backends = stays.collect();
            (backends != *existing).then(|| ObjectChange::Endpoints {
                was: was.clone(),
                backends,
                service_uid: service_uid.clone(),
            })
        }
        ObjectChange::Service { .. }
        | ObjectChange::DeleteService { .. }
        | ObjectChange::DeleteEndpoints { .. } => None,
    }
}
