//! The running bindings: when each is attempted, and how it backs off.
//!
//! An attempt is a task that takes the state of its binding and returns it with the outcome, so a slow binding delays
//! no other. Nor does a busy namespace: it gets only a part of the urgent attempts, and of those that need much memory.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::Instrument;
use zoobridge_bindings::{BindingReason, KeyIndex, ProblemCause, Spec, Subject};
use zoobridge_io::zookeeper::WriteError;
use zoobridge_io::zookeeper::watcher::with_jitter;
use zoobridge_model::ZnodePath;
use zoobridge_model::queue::{Backoff, WorkQueue};

use super::attempt::{BindingState, RoundError, RoundOutcome};
use super::event::Event;
use super::recorded::BindingPaths;
use super::shared::SharedState;
use super::sides::Unreadable;
use crate::driver::Driver;

/// The bindings by their names.
#[derive(Default)]
pub(super) struct Slots {
    slots: BTreeMap<String, Slot>,
    /// The bindings that are not refused, and their paths.
    running: KeyIndex,
    paths: watch::Sender<BTreeSet<ZnodePath>>,
    queue: WorkQueue<String>,
    /// The urgent bindings that are queued or in flight, by namespace.
    urgent: BTreeMap<String, BTreeSet<String>>,
    /// The large bindings that are due, and those in flight.
    waiting_large: VecDeque<String>,
    large: BTreeSet<String>,
}

/// The schedule of one binding.
#[derive(Default)]
struct Slot {
    namespace: String,
    /// Its current definition, which an attempt follows. `None` if it has ended during an attempt.
    spec: watch::Sender<Option<Arc<Spec>>>,
    /// `None` before the first attempt, and while a task has it.
    state: Option<Box<BindingState>>,
    /// Whether either side has changed since the last attempt began.
    is_changed: bool,
    /// Whether it gets the Event `Synced` even if both sides are already equal.
    is_new: bool,
    /// Whether the next attempt is for a change of this binding alone.
    is_urgent: bool,
    /// Whether it is in [`Slots::waiting_large`].
    is_waiting: bool,
    /// Whether the deadline is that of an audit.
    is_idle: bool,
    /// How long a change waits for further ones.
    batch_delay: Duration,
    /// The number of consecutive attempts that ended with an error.
    errors: u32,
    /// The token of the last confirmation that caused an attempt.
    confirmation: Option<String>,
}

const MIN_BACKOFF: Duration = Duration::from_millis(200);
const BACKOFF: Backoff = Backoff::new(MIN_BACKOFF, Duration::from_secs(60));
/// After this many failed attempts in a row, the failure is reported.
const ERRORS_BEFORE_EVENT: u32 = 4;
/// Changes within this long of the first one are batched with it.
const BATCH_DELAY: Duration = Duration::from_millis(20);
/// The same while the binding backs off: a change may be the remedy, but must not defeat the backoff.
const MAX_BATCH_DELAY: Duration = Duration::from_secs(1);
/// How long a ConfigMap is missing before it is re-created. `kubectl replace --force` deletes and creates it.
const RECREATE_DELAY: Duration = Duration::from_secs(5);
/// The maximum number of attempts at a time, each of which may need a connection to the API server.
const MAX_ATTEMPTS: usize = 32;
/// First attempts, audits and retries start only below this number, so they leave room for changes.
const MAX_BACKGROUND: usize = 16;
/// The maximum number of urgent attempts for one namespace. Its further changes are handled in the background.
const MAX_URGENT: usize = 16;
/// The maximum number of attempts of large bindings. The last of them is reserved for another namespace.
const MAX_LARGE: usize = 4;

impl Slots {
    /// The current bindings.
    pub(super) fn specs(&self) -> impl Iterator<Item = Arc<Spec>> {
        self.slots.values().filter_map(Slot::spec)
    }

    pub(super) fn spec(&self, name: &str) -> Option<Arc<Spec>> {
        self.slots.get(name)?.spec()
    }

    /// The paths to watch.
    pub(super) fn paths(&self) -> watch::Receiver<BTreeSet<ZnodePath>> {
        self.paths.subscribe()
    }

    /// Starts, changes and ends these bindings. An ended binding writes nothing more after its current round. The
    /// `initial` bindings of a leader are not new.
    pub(super) fn update(
        &mut self,
        mut specs: Vec<(String, Option<Arc<Spec>>)>,
        initial: bool,
        shared: &SharedState,
    ) {
        specs.retain(|(name, spec)| self.spec(name) != *spec);
        let is_few = specs.len() <= MAX_BACKGROUND;
        let mut paths = Vec::new();
        for (name, spec) in specs {
            paths.extend(self.running.remove(&name).map(|before| before.binding.path.clone()));
            let Some(spec) = spec else {
                self.end(name, shared);
                continue;
            };
            if spec.refusal.is_none() {
                paths.push(spec.binding.path.clone());
                self.running.insert(Arc::clone(&spec));
            }
            if initial {
                shared.usage().expect(&spec.binding);
            }
            shared.running().insert(name.clone(), Arc::new(BindingPaths::new(&spec)));
            let slot = self.slots.entry(name.clone()).or_default();
            // A change of the rules may concern all bindings.
            let is_requested = slot.spec().and_then(|before| before.request.clone()) != spec.request;
            slot.namespace.clone_from(&spec.binding.namespace);
            slot.spec.send_replace(Some(spec));
            slot.is_new |= !initial;
            slot.is_urgent = (is_few || is_requested) && !initial;
            slot.is_idle = false;
            self.push(name);
        }
        self.paths.send_if_modified(|watched| {
            let mut is_modified = false;
            for path in paths {
                is_modified |=
                    if self.running.has_path(&path) { watched.insert(path) } else { watched.remove(&path) };
            }
            is_modified
        });
    }

    fn end(&mut self, name: String, shared: &SharedState) {
        shared.running().remove(&name);
        let Some(slot) = self.slots.get_mut(&name) else { return };
        if let Some(spec) = slot.spec.send_replace(None) {
            shared.usage().remove(&spec.binding);
        }
        if !self.queue.is_in_flight(&name) {
            self.remove(name);
        }
    }

    fn remove(&mut self, name: String) {
        tracing::info!(binding = name, "the binding has ended; both sides are left unchanged");
        self.end_urgency(&name);
        if let Some(state) = self.slots.remove(&name).and_then(|slot| slot.state) {
            state.ended();
        }
        self.queue.succeeded(&name);
        self.queue.deadlines().set(name, None);
    }

    /// Queues a binding, as urgent if it is so and its namespace has room for that.
    fn push(&mut self, name: String) {
        let Some(slot) = self.slots.get(&name) else { return };
        let mut is_urgent = slot.is_urgent;
        if is_urgent {
            let urgent = self.urgent.entry(slot.namespace.clone()).or_default();
            is_urgent = urgent.contains(&name) || (urgent.len() < MAX_URGENT && urgent.insert(name.clone()));
        }
        self.queue.push(name, is_urgent);
    }

    fn end_urgency(&mut self, name: &str) {
        let Some(Slot { namespace, .. }) = self.slots.get(name) else { return };
        if self.urgent.get_mut(namespace).is_some_and(|urgent| urgent.remove(name) && urgent.is_empty()) {
            self.urgent.remove(namespace);
        }
    }

    /// Schedules a binding after its batching delay. If an attempt is in progress, that happens when it ends.
    pub(super) fn changed(&mut self, name: &str, is_urgent: bool, now: Duration) {
        let Some(slot) = self.slots.get_mut(name) else { return };
        slot.is_urgent |= is_urgent;
        slot.is_changed = true;
        if !self.queue.is_in_flight(&name.to_owned())
            && !slot.state.as_ref().is_some_and(|state| state.is_suspended())
        {
            self.queue.deadlines().no_later_than(name.to_owned(), now + slot.batch_delay);
        }
    }

    /// Schedules all bindings, because events may have been lost.
    pub(super) fn all_changed(&mut self, now: Duration) {
        let names: Vec<_> = self.slots.keys().cloned().collect();
        names.iter().for_each(|name| self.changed(name, false, now));
    }

    /// Schedules the bindings that cover this znode.
    pub(super) fn znode_changed(&mut self, path: &ZnodePath, now: Duration) {
        let names: Vec<_> =
            self.running.covering(path).iter().map(|spec| spec.binding.name.clone()).collect();
        // A shared path itself concerns all its bindings.
        let is_urgent = names.len() <= MAX_BACKGROUND;
        names.iter().for_each(|name| self.changed(name, is_urgent, now));
    }

    /// Queues a binding whose held deletions an operator has confirmed, once for each confirmation.
    pub(super) fn confirmed(&mut self, name: &str, token: String) {
        if let Some(slot) = self.slots.get_mut(name)
            && slot.confirmation.replace(token.clone()) != Some(token)
        {
            slot.is_idle = false;
            self.queue.push(name.to_owned(), false);
        }
    }

    pub(super) fn deadline(&self) -> Option<Duration> {
        self.queue.deadline()
    }

    /// Takes the next binding whose attempt may start.
    fn next(&mut self) -> Option<String> {
        loop {
            if let Some(name) = self.next_large() {
                return Some(name);
            }
            let name = match self.queue.in_flight() - self.large.len() {
                0..MAX_BACKGROUND => self.queue.pop(),
                MAX_BACKGROUND..MAX_ATTEMPTS => self.queue.pop_urgent(),
                _ => None,
            }?;
            let Some(slot) = self.slots.get_mut(&name) else { continue };
            if !slot.is_large() {
                slot.is_waiting = false;
                return Some(name);
            }
            if !std::mem::replace(&mut slot.is_waiting, true) {
                self.waiting_large.push_back(name.clone());
            }
            self.end_urgency(&name);
        }
    }

    /// Takes the next large binding, preferably of a namespace that has none in flight.
    fn next_large(&mut self) -> Option<String> {
        while self.large.len() < MAX_LARGE {
            let namespace = |name: &String| self.slots.get(name).map(|slot| &slot.namespace);
            let busy: Vec<_> = self.large.iter().map(namespace).collect();
            let other = self.waiting_large.iter().position(|name| !busy.contains(&namespace(name)));
            let name = self.waiting_large.remove(other.or((busy.len() + 1 < MAX_LARGE).then_some(0))?)?;
            if self.slots.get_mut(&name).is_some_and(|slot| std::mem::take(&mut slot.is_waiting)) {
                self.large.insert(name.clone());
                return Some(name);
            }
        }
        None
    }

    /// Starts the attempts that are due, and resumes suspended ones.
    pub(super) fn attempt(&mut self, shared: &Arc<SharedState>, driver: &mut Driver<'_, Event>) {
        while let Some(name) = self.queue.deadlines().pop_due(driver.now()) {
            self.push(name);
        }
        while let Some(name) = self.next() {
            let Some((spec, slot)) = self.slots.get_mut(&name).and_then(|slot| Some((slot.spec()?, slot)))
            else {
                continue;
            };
            // The old state clears its problems when it is dropped.
            let state = slot.state.take().filter(|state| state.is_for(&spec));
            let mut state =
                state.unwrap_or_else(|| Box::new(BindingState::new(spec, shared, slot.spec.subscribe())));
            if std::mem::take(&mut slot.is_new) {
                state.reporter.changed();
            }
            let is_audit = slot.is_idle && !slot.is_changed;
            slot.is_changed &= state.is_suspended();
            slot.is_urgent &= state.is_suspended();
            self.queue.start(name.clone());
            self.queue.deadlines().set(name.clone(), None);
            let span = state.span.clone();
            let attempt = async move {
                let outcome = state.attempt(is_audit).await;
                Event::Attempted(name, state, outcome)
            };
            driver.spawn(attempt.instrument(span));
        }
    }

    /// Reports the outcome of an attempt, and schedules the next one.
    pub(super) fn attempted(
        &mut self,
        name: String,
        mut state: Box<BindingState>,
        outcome: Result<RoundOutcome, RoundError>,
        shared: &SharedState,
        now: Duration,
    ) {
        self.queue.finish(&name);
        self.large.remove(&name);
        self.end_urgency(&name);
        let Some((spec, slot)) = self.slots.get_mut(&name).and_then(|slot| Some((slot.spec()?, slot))) else {
            state.ended();
            return self.remove(name);
        };
        if !matches!(outcome, Ok(RoundOutcome::Large)) {
            shared.usage().attempted(&spec.binding);
        }
        // No watch reports a corrected ACL, RBAC rule or quota, or room in the budget.
        let needs_retry = |subject: &Subject| {
            matches!(subject.reason, BindingReason::Rejected | BindingReason::Exposed)
                || matches!(subject.cause, Some(ProblemCause::OverBudget | ProblemCause::Restricted))
        };
        let (wait, backs_off) = match &outcome {
            Ok(RoundOutcome::Suspended) => {
                slot.state = Some(state);
                return self.queue.deadlines().set(name, Some(now + RECREATE_DELAY));
            }
            Ok(RoundOutcome::Large) => {
                slot.state = Some(state);
                slot.is_idle = false;
                slot.is_waiting = true;
                return self.waiting_large.push_back(name);
            }
            Ok(RoundOutcome::Settled(problems)) => (None, problems.keys().any(needs_retry)),
            Ok(RoundOutcome::Wait(wait)) => (Some(*wait), false),
            Ok(RoundOutcome::Again | RoundOutcome::Conflict(_)) => (Some(MIN_BACKOFF), false),
            Err(_) => (None, true),
        };
        if !backs_off {
            self.queue.succeeded(&name);
        }
        let pause = backs_off.then(|| BACKOFF.delay(self.queue.failed(name.clone())));
        slot.errors = if outcome.is_err() { slot.errors + 1 } else { 0 };
        state.span.clone().in_scope(|| report(&mut state, outcome, pause.unwrap_or_default(), slot.errors));
        slot.is_idle = wait.or(pause).is_none() && state.is_current();
        slot.batch_delay = pause.map_or(BATCH_DELAY, |pause| pause.min(MAX_BATCH_DELAY));
        slot.state = Some(state);
        let delay = if slot.is_changed {
            slot.batch_delay
        } else {
            wait.or(pause).unwrap_or_else(|| with_jitter(shared.binder.audit)) + BATCH_DELAY
        };
        self.queue.deadlines().set(name, Some(now + delay));
    }
}

impl Slot {
    fn spec(&self) -> Option<Arc<Spec>> {
        self.spec.borrow().clone()
    }

    fn is_large(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.is_large)
    }
}

fn report(state: &mut BindingState, outcome: Result<RoundOutcome, RoundError>, pause: Duration, errors: u32) {
    match outcome {
        Ok(RoundOutcome::Settled(problems)) => state.reporter.problems(problems, true),
        Ok(_) => {}
        Err(RoundError::Read(why @ Unreadable { reason: Some(reason), .. })) => {
            state.reporter.problems(BTreeMap::from([(Subject::all(reason), why.to_string())]), false);
        }
        Err(error) => {
            tracing::warn!(?pause, "reconcile failed, retrying: {error}");
            if errors >= ERRORS_BEFORE_EVENT && !matches!(error, RoundError::Write(WriteError::Fenced)) {
                state.reporter.failing(&error);
            }
        }
    }
}
