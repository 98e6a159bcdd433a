//! One attempt of a binding. Each of its rounds reads both sides and the history, and applies the plan.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tracing::Span;
use zk_client::Session;
use zoobridge_bindings::{
    Admission, BindingPlan, BindingReason, Checkpoint, Decision, DeletionVerdict, Digest, KeyOutcome, Memory,
    Metadata, Object, ObjectWrite, Observed, ProblemCause, Revision, Side, Spec, Subject, Wins, Written,
    reconcile,
};
use zoobridge_io::clock::now_ms;
use zoobridge_io::zookeeper::WriteError;
use zoobridge_model::rules;

use super::blocking::blocking;
use super::kubernetes::{self, KubernetesError};
use super::prune::prune;
use super::recorded::inherit;
use super::report::BindingReporter;
use super::revisions::{Growth, History, HistoryError};
use super::rule_items::keep_items;
use super::shared::{Binder, SharedState};
use super::sides::{Sides, Unread, Unreadable};
use super::{writers, znodes};
use crate::report::{Direction, WrittenSide as Wrote};

/// The state of one binding. It caches neither side, nor the history.
pub(super) struct BindingState {
    spec: Arc<Spec>,
    /// Its current definition; `None` if it has ended.
    current: watch::Receiver<Option<Arc<Spec>>>,
    shared: Arc<SharedState>,
    pub(super) reporter: BindingReporter,
    pub(super) span: Span,
    memory: Memory,
    /// The text of the last revision that this process has recorded, and whether it was written into the object.
    written: Option<(Digest, Written)>,
    growth: Growth,
    /// Whether the write of the object is skipped in this attempt because it has timed out.
    is_timed_out: bool,
    suspended: Option<Progress>,
    /// Whether another binding may have written at its path meanwhile. Set at the start and by a refusal, cleared when no
    /// keys are left to inherit.
    has_resumed: bool,
    /// Whether its attempts may read more than [`MAX_ORDINARY_BYTES`]. Only a few such attempts run at a time.
    pub(super) is_large: bool,
}

/// How far an attempt has come.
#[derive(Clone, Copy, Default)]
struct Progress {
    rounds: usize,
    /// The number of consecutive rounds that ended in a conflict.
    conflicts: usize,
    /// Whether no watch event has caused this round.
    is_audit: bool,
    /// Whether this round has already waited for a missing object.
    has_waited: bool,
}

/// How a round ended.
pub(super) enum RoundOutcome {
    /// Nothing more can be written. These problems remain.
    Settled(BTreeMap<Subject, String>),
    /// Something was written or refused, so there may be more to do.
    Again,
    /// Something has changed between the read and the write.
    Conflict(String),
    /// More deletions may follow within this time.
    Wait(Duration),
    /// The object is missing, and may be about to be replaced. The attempt continues after a delay.
    Suspended,
    /// A side is too large for an ordinary attempt.
    Large,
}

/// Why a round failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum RoundError {
    #[error("cannot connect to ZooKeeper to read the znodes; the log has the reason")]
    Detached,
    #[error("cannot write to Kubernetes: {0}")]
    Kubernetes(#[from] KubernetesError),
    #[error(transparent)]
    Read(#[from] Unreadable),
    #[error("cannot read the agreed state: {0}")]
    History(#[from] HistoryError),
    #[error("cannot write to ZooKeeper: {0}")]
    Write(#[from] WriteError),
    #[error("every write ends in a conflict: {0}")]
    Conflicts(String),
}

/// The maximum number of rounds of an attempt, and of consecutive ones that end in a conflict.
const MAX_ROUNDS: usize = 50;
const MAX_CONFLICTS: usize = 10;
/// The delay before a binding is attempted again whose ConfigMap now asks for something else.
const OUTDATED_RETRY: Duration = Duration::from_secs(5);
/// The maximum size of a side in an ordinary attempt. A round needs about twenty times the memory.
const MAX_ORDINARY_BYTES: usize = 256 << 10;
/// The delay before a binding asks again whether it fits into the budget of its namespace.
const BUDGET_RETRY: Duration = Duration::from_secs(1);
/// How long a round waits for the session that reads.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(10);

impl BindingState {
    pub(super) fn new(
        spec: Arc<Spec>,
        shared: &Arc<SharedState>,
        current: watch::Receiver<Option<Arc<Spec>>>,
    ) -> Self {
        let SharedState { binder, pool, .. } = &**shared;
        let binding = &spec.binding;
        let events = binder.events.clone();
        let metrics = binder.metrics.bindings.clone();
        let mut reporter = BindingReporter::new(binding.clone(), pool.clone(), events, metrics);
        // `kubectl describe` finds Events by the uid, and a refused binding never reads its object.
        if let Some(request) = &spec.request {
            reporter.observed(Some(&Object { uid: request.uid.clone(), ..Object::default() }));
        }
        BindingState {
            current,
            shared: Arc::clone(shared),
            reporter,
            span: tracing::info_span!("binding", name = %binding.name),
            memory: Memory::of_leader(),
            written: None,
            growth: Growth::default(),
            is_timed_out: false,
            suspended: None,
            has_resumed: true,
            is_large: false,
            spec,
        }
    }

    /// Whether it can continue with this definition: only grants and refusals differ.
    pub(super) fn is_for(&self, spec: &Spec) -> bool {
        (&self.spec.binding, &self.spec.request) == (&spec.binding, &spec.request)
    }

    /// Whether its definition is still that of the last attempt.
    pub(super) fn is_current(&self) -> bool {
        self.current.borrow().as_ref().is_some_and(|current| Arc::ptr_eq(current, &self.spec))
    }

    /// Ends the hold of its deletions. The checkpoint keeps it for later.
    pub(super) fn release_hold(&self) {
        self.shared.holds.release(&self.spec.binding.name);
    }

    /// Releases what the binding has, and reports its end.
    pub(super) fn ended(&self) {
        self.release_hold();
        self.shared.usage().remove(&self.spec.binding);
        self.reporter.ended();
    }

    /// Whether the next attempt continues the last one.
    pub(super) fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    /// Runs rounds until there is nothing more to write, or its definition has changed.
    pub(super) async fn attempt(&mut self, is_audit: bool) -> Result<RoundOutcome, RoundError> {
        let current = self.current.borrow().clone().filter(|spec| self.is_for(spec));
        let Some(spec) = current else { return Ok(RoundOutcome::Again) };
        self.spec = spec;
        if let Some(refusal) = self.spec.refusal.clone() {
            self.release_hold();
            self.suspended = None;
            self.has_resumed = true;
            return Ok(RoundOutcome::Settled([refusal].into()));
        }
        if !self.is_suspended() {
            self.memory.retry();
            self.is_timed_out = false;
        }
        let mut progress = self.suspended.take().unwrap_or(Progress { is_audit, ..Progress::default() });
        loop {
            let conflicts = match self.round(progress).await? {
                RoundOutcome::Conflict(why) if progress.conflicts + 1 == MAX_CONFLICTS => {
                    return Err(RoundError::Conflicts(why));
                }
                RoundOutcome::Conflict(_) => progress.conflicts + 1,
                RoundOutcome::Again => 0,
                next => return Ok(next),
            };
            progress = Progress { rounds: progress.rounds + 1, conflicts, ..Progress::default() };
            if progress.rounds == MAX_ROUNDS || !self.is_current() {
                return Ok(RoundOutcome::Again);
            }
        }
    }

    /// Reads both sides, and applies the plan: one ZooKeeper transaction, and a write to the object.
    async fn round(&mut self, progress: Progress) -> Result<RoundOutcome, RoundError> {
        let attached = async { self.shared.attached.clone().wait_for(Option::is_some).await.ok()?.clone() };
        let session = tokio::time::timeout(ATTACH_TIMEOUT, attached)
            .await
            .ok()
            .flatten()
            .ok_or(RoundError::Detached)?;
        let Binder { ensemble, client, policy, .. } = &Arc::clone(&self.shared).binder;
        let max_bytes = if self.is_large { usize::MAX } else { MAX_ORDINARY_BYTES };
        let sides = match Sides::read_within(Some(ensemble), client, &session, &self.spec, *policy, max_bytes)
            .await
        {
            Ok(sides) => sides,
            Err(Unread::Large) => {
                self.is_large = true;
                return Ok(RoundOutcome::Large);
            }
            Err(Unread::Changed(why)) => return Ok(RoundOutcome::Conflict(why.to_string())),
            Err(Unread::Unreadable(why)) => return Err(why.into()),
        };
        // The data that was read may be meant for another path. The watch will report the new request.
        if sides.is_outdated || !self.is_current() {
            return Ok(RoundOutcome::Wait(OUTDATED_RETRY));
        }
        let mut history = History::read(&session, self.shared.pool.own(), &self.spec.binding.name).await?;
        if sides.object.is_none() && history.last.is_some() && !progress.has_waited {
            self.suspended = Some(Progress { has_waited: true, ..progress });
            return Ok(RoundOutcome::Suspended);
        }
        self.reporter.observed(sides.object.as_ref());
        let written = history.last.as_ref().map_or(Written::Yes, |last| {
            let known = self.written.filter(|(text, _)| last.is_open && *text == last.text);
            known.map_or_else(|| sides.written(last), |(_, written)| written)
        });
        let unreported = self.finish_last(&mut history, &session, written).await?;
        if let Some(next) = self.check_budget(&sides.observed(&history, written)) {
            return Ok(next);
        }
        let running = |name: &str| self.shared.running().get(name).cloned();
        inherit(&mut history, &sides, &session, self.shared.pool.own(), running, self.has_resumed).await?;
        self.has_resumed &= !history.inherited.is_empty();
        let confirmed = self
            .shared
            .holds
            .confirmed()
            .find(|confirmation| confirmation.hold.subject == self.spec.binding.name);
        let confirmed = confirmed.map(|confirmation| confirmation.hold.fingerprint);
        let observed = Observed { confirmed: confirmed.as_deref(), ..sides.observed(&history, written) };
        let mut decision = blocking(|| reconcile(observed, &mut self.memory));
        let written_object =
            sides.object.as_ref().filter(|_| self.spec.binding.direction != rules::Direction::ToZookeeper);
        if written_object.is_some() && !self.spec.binding.is_secret() {
            decision.checkpoint.metadata = Some(sides.ownership.metadata.clone());
        }
        if progress.is_audit && (!decision.plan.znodes.is_empty() || decision.plan.object.is_some()) {
            self.shared.binder.metrics.audit_found(Direction::Bindings);
            tracing::warn!(path = %self.spec.binding.path, "the audit found a change that no watch had reported");
        }
        if decision.plan.revision.is_some() {
            return self.execute(decision, &sides, &mut history, &session).await;
        }
        let Decision { plan: BindingPlan { mut problems, fates, .. }, checkpoint, verdict, .. } = decision;
        history.update(&self.shared.pool, checkpoint, false).await?;
        if let Some(object) = written_object.filter(|_| sides.ownership.released.is_some()) {
            self.shared.pool.wait_for_fence().await;
            kubernetes::release(client, &self.spec.binding, object, &sides.ownership).await;
        }
        match verdict {
            DeletionVerdict::Wait(milliseconds) => {
                return Ok(RoundOutcome::Wait(Duration::from_millis(milliseconds)));
            }
            // The hold has no Event of its own: the plan's problems include one with a remedy that the team can follow.
            DeletionVerdict::Hold(held) => self.shared.holds.set(&held.hold(&self.spec.binding), []),
            DeletionVerdict::Pass | DeletionVerdict::Confirmed => {
                self.shared.holds.release(&self.spec.binding.name)
            }
        }
        self.name_other_writer(&mut problems, &sides, &session).await;
        problems.extend(unreported);
        if self.is_timed_out && problems.remove(&Subject::all(BindingReason::Rejected)).is_some() {
            let why =
                format!("cannot write to Kubernetes: {}; the bridge retries", KubernetesError::TimedOut);
            problems.insert(Subject::caused(ProblemCause::Failing, None), why);
        }
        let foreign = fates.into_iter().filter(|(_, fate)| *fate == KeyOutcome::Foreign).map(|(key, _)| key);
        self.reporter.foreign(foreign.collect(), &sides.restricted, &self.spec);
        self.is_large &= sides.bytes() > MAX_ORDINARY_BYTES;
        Ok(RoundOutcome::Settled(problems))
    }

    /// Ends the round if the binding would grow beyond the budget of its namespace.
    fn check_budget(&self, observed: &Observed<'_>) -> Option<RoundOutcome> {
        let budget = self.shared.binder.rules.borrow().budgets().bindings;
        match self.shared.usage().admit(&self.spec.binding, observed.size()?, budget) {
            Admission::Granted => None,
            Admission::Unknown => Some(RoundOutcome::Wait(BUDGET_RETRY)),
            Admission::Refused(why) => {
                Some(RoundOutcome::Settled([(Subject::caused(ProblemCause::OverBudget, None), why)].into()))
            }
        }
    }

    /// Writes the Event that the history still lacks, and closes the last revision if it was `written`. Returns the
    /// problem if Kubernetes does not accept the Event.
    async fn finish_last(
        &mut self,
        history: &mut History,
        session: &Session,
        written: Written,
    ) -> Result<Option<(Subject, String)>, RoundError> {
        let Some(last) = &history.last else { return Ok(None) };
        let mut checkpoint = last.checkpoint.clone();
        let mut problem = None;
        if let Some((number, earlier)) = checkpoint.unreported.take() {
            let (recorded, written) = if number == last.number {
                (Some(last.clone()), written)
            } else {
                (history.revision_if_intact(session, number).await?, earlier)
            };
            if let Some(recorded) = recorded
                && let Err(why) = self.reporter.losses(number, &recorded.revision, written).await
            {
                checkpoint.unreported = Some((number, written));
                problem = Some((Subject::caused(ProblemCause::Unreported, None), why));
            }
        }
        history.update(&self.shared.pool, checkpoint, written == Written::Yes).await?;
        Ok(problem)
    }

    async fn execute(
        &mut self,
        Decision { plan, checkpoint, accident, undoing, is_split, .. }: Decision,
        sides: &Sides,
        history: &mut History,
        session: &Session,
    ) -> Result<RoundOutcome, RoundError> {
        let existing = sides.object.as_ref();
        let metadata = checkpoint.metadata.clone();
        let BindingPlan { znodes: writes, object, revision: Some(revision), texts, .. } = plan else {
            return Ok(RoundOutcome::Again);
        };
        let only_removes = object.as_ref().is_some_and(|write| write.set.is_empty());
        let changed = || {
            RoundOutcome::Conflict(format!(
                "the {} has changed since it was read",
                sides.terms.binding.kind()
            ))
        };
        if let Some(write) = &object {
            // Dry run: a write that Kubernetes would reject must not be recorded as agreed.
            match self.write_object(existing, write, metadata.as_ref(), None).await {
                Ok(()) => {}
                Err(KubernetesError::Changed) => return Ok(changed()),
                Err(error @ KubernetesError::Throttled(_)) => return Err(error.into()),
                // A webhook that is down causes a 500 or a timeout. That must not block the other direction.
                Err(error @ KubernetesError::TimedOut) => {
                    self.is_timed_out = true;
                    return Ok(self.object_refused(error.to_string(), only_removes));
                }
                Err(KubernetesError::Refused(answer) | KubernetesError::Unknown(answer)) => {
                    return Ok(self.object_refused(answer, only_removes));
                }
            }
        }
        let acl = znodes::acl(&self.spec.binding, self.shared.pool.shared_acl());
        if sides.znodes.is_none()
            && !writes.is_empty()
            && let Some(parent) = self.spec.binding.path.parent()
        {
            self.shared.pool.make_directory(&parent, self.shared.pool.shared_acl()).await?;
        }
        let number = history.next();
        let revision = Revision { by: self.shared.binder.by.clone(), ..revision };
        let unreported =
            revision.losses().next().map(|_| (number, Written::Unknown)).or(checkpoint.unreported);
        let checkpoint = Checkpoint { unreported, ..checkpoint };
        let (record, recorded) = history
            .prepare(session, &self.shared.pool, revision, texts, checkpoint, &mut self.growth)
            .await?;
        // Requests to the API server, or a reconnect, can have taken seconds since the znodes were read.
        if let Some(read) = &sides.znodes
            && let Err(why) = znodes::check_unchanged(session, &self.spec.binding, &writes, read).await
        {
            self.prune_if_due(history, session).await;
            return Ok(RoundOutcome::Conflict(why));
        }
        let mut ops = znodes::ops(&self.spec.binding, &writes, &acl);
        keep_items(session, &mut ops).await.map_err(WriteError::from)?;
        ops.push(record);
        match self.shared.pool.commit(ops).await {
            Err(WriteError::Culprit { index, code })
                if index < writes.len() && (znodes::is_conflict(code) || znodes::is_refusal(code)) =>
            {
                // The texts of this revision are stored, and possibly no revision will ever reference them.
                self.prune_if_due(history, session).await;
                if znodes::is_conflict(code) {
                    let path = znodes::absolute(&self.spec.binding, writes[index].path());
                    return Ok(RoundOutcome::Conflict(format!("ZooKeeper returned {code} for {path}")));
                }
                let refused = znodes::refused(session, &self.spec.binding, &writes, &acl, index, code).await;
                self.memory.refusals.znodes.extend(refused);
                return Ok(RoundOutcome::Again);
            }
            committed => committed?,
        }
        self.shared.binder.metrics.bindings.wrote(Wrote::Zookeeper, writes.len());
        self.growth.revisions += 1;
        self.reporter.wrote(is_split);
        log(number, &recorded.revision);
        if let Some(accident) = accident {
            self.reporter.accident(accident.reason(), number, &accident.describe(&sides.terms));
        }
        self.reporter.undone(number, &undoing, sides.ownership.manager.as_deref());
        let mut next = RoundOutcome::Again;
        let mut written = Written::Yes;
        if let Some(write) = &object {
            let mark = recorded.revision.new_mark(&self.spec.binding.name, number);
            match self.write_object(existing, write, metadata.as_ref(), Some(&mark)).await {
                Ok(()) => self
                    .shared
                    .binder
                    .metrics
                    .bindings
                    .wrote(Wrote::Kubernetes, write.set.len() + write.remove.len()),
                Err(KubernetesError::Changed) => {
                    written = Written::No;
                    next = changed();
                }
                Err(KubernetesError::Refused(answer)) => {
                    written = Written::No;
                    next = self.object_refused(answer, only_removes);
                }
                // In the next round the mark shows whether the write took effect.
                Err(error) => {
                    history.recorded(recorded);
                    self.prune_if_due(history, session).await;
                    return Err(error.into());
                }
            }
        }
        if written == Written::Yes {
            self.memory.recorded(&recorded.revision, now_ms());
        }
        self.written = Some((recorded.text, written));
        history.recorded(recorded);
        self.finish_last(history, session, written).await?;
        self.prune_if_due(history, session).await;
        // The next round confirms that both sides are equal, or writes the rest.
        Ok(next)
    }

    /// Writes the object with the `mark` of a revision. Without one, the API server only validates the write.
    async fn write_object(
        &self,
        current: Option<&Object>,
        write: &ObjectWrite,
        metadata: Option<&Metadata>,
        mark: Option<&str>,
    ) -> Result<(), KubernetesError> {
        let is_dry_run = mark.is_none();
        if !is_dry_run {
            // The fence does not protect Kubernetes, so first make sure that we lead.
            self.shared.pool.wait_for_fence().await;
        }
        let client = &self.shared.binder.client;
        kubernetes::write(client, &self.spec.binding, current, write, metadata, mark, is_dry_run).await
    }

    /// Leaves values out of the next write of the object, and removals too if they were refused alone.
    fn object_refused(&mut self, answer: String, only_removes: bool) -> RoundOutcome {
        self.memory.refusals.object = Some(answer);
        self.memory.are_removals_refused |= only_removes;
        RoundOutcome::Again
    }

    async fn prune_if_due(&mut self, history: &History, session: &Session) {
        if !self.growth.is_due(history) {
            return;
        }
        match prune(history, session, &self.shared.pool, now_ms()).await {
            Ok(()) => self.growth = Growth::default(),
            Err(error) => tracing::warn!("cannot prune old revisions: {error}"),
        }
    }

    /// Adds what is known about the other writer to the problems that it causes.
    async fn name_other_writer(
        &self,
        problems: &mut BTreeMap<Subject, String>,
        sides: &Sides,
        session: &Session,
    ) {
        let is_contested = |subject: &Subject| subject.cause == Some(ProblemCause::OtherWriter);
        if !problems.keys().any(is_contested) {
            return;
        }
        let other = match self.spec.binding.wins() {
            Wins::Zookeeper => sides.ownership.manager.as_ref().map(|name| format!("field manager {name}")),
            _ => writers::others(session, self.shared.pool.own(), &self.spec.binding.path).await,
        };
        let other = other.unwrap_or_else(|| "unknown".to_owned());
        for (_, text) in problems.iter_mut().filter(|(subject, _)| is_contested(subject)) {
            *text += &format!(". The other writer is {other}");
        }
    }
}

fn log(number: u64, revision: &Revision) {
    let of = |side| revision.changes.iter().filter(|change| change.from == Some(side)).count();
    let to_zookeeper = of(Side::Kubernetes);
    let to_kubernetes = of(Side::Zookeeper);
    tracing::info!(revision = number, to_zookeeper, to_kubernetes, "writing changes");
}
