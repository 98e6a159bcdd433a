//! One task for each binding, which makes both sides equal after each change.

use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use kube::Client;
use tokio::sync::{Notify, watch};
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;
use zk_client::Session;
use zk_wire::codes::ErrorCode;

use super::history::{History, HistoryError};
use super::kubernetes::{self, KubernetesError};
use super::plan::{Agreed, Binding, Plan, Reason, Refusals, Revision, Side, Subject, Written, ZnodeWrite};
use super::reader::{self, Attached};
use super::reporter::{Reporter, Unreported};
use super::sides::{Sides, Unreadable};
use super::znodes;
use crate::plan::{Policy, Rules};
use crate::report::{Direction, Events, ReportMetrics, Written as Wrote};
use crate::session::{Ensemble, Pool, WriteError};

/// The bindings of one ensemble.
pub struct Binder {
    /// The bindings.
    pub bindings: Vec<Binding>,
    /// The ensemble.
    pub ensemble: Ensemble,
    /// The Kubernetes API.
    pub client: Client,
    /// What bindings may do.
    pub rules: watch::Receiver<Rules>,
    /// What they may do to znodes.
    pub policy: Policy,
    /// The interval at which both sides are read although no watch has said anything.
    pub audit: Duration,
    /// The name of this replica, for the history.
    pub by: String,
    pub(crate) events: Events,
    pub(crate) metrics: ReportMetrics,
}

/// A binding panicked: a bug.
#[derive(Debug, thiserror::Error)]
#[error("a task of the bindings panicked")]
pub struct BindingPanicked;

/// One binding.
struct Task {
    binding: Binding,
    client: Client,
    pool: Pool,
    rules: watch::Receiver<Rules>,
    policy: Policy,
    reporter: Reporter,
    metrics: ReportMetrics,
    by: String,
    attached: Attached,
    /// `None` until it is read, and again after an answer of ZooKeeper was lost.
    history: Option<History>,
    /// Whether the last revision was written into the object, if this process knows.
    is_written: Option<Written>,
    /// What was refused, until the next attempt.
    refusals: Refusals,
}

/// When to look again, if no watch says anything before.
enum Next {
    /// Now: something has changed meanwhile, or there is more to do.
    Now,
    /// At the next audit.
    Audit,
    /// After a pause that grows: something was refused.
    Later,
}

/// Why a round did not reach its end.
#[derive(Debug, thiserror::Error)]
enum Trouble {
    #[error("cannot write to Kubernetes: {0}")]
    Kubernetes(#[from] KubernetesError),
    #[error(transparent)]
    Read(#[from] Unreadable),
    #[error(transparent)]
    Event(#[from] Unreported),
    #[error("cannot read the agreed state: {0}")]
    History(#[from] HistoryError),
    #[error("cannot write to ZooKeeper: {0}")]
    Write(#[from] WriteError),
}

const RETRY_FIRST: Duration = Duration::from_millis(200);
const RETRY_MOST: Duration = Duration::from_secs(60);
/// How often both sides are read without a pause.
const MOST_ROUNDS: usize = 50;
/// Changes that come so soon after the first one are written together with it.
const GATHER: Duration = Duration::from_millis(20);
/// How long a ConfigMap is missing before it is made again. `kubectl replace --force` deletes and creates it.
const MISSING: Duration = Duration::from_secs(5);

impl Binder {
    /// Stands by until the pool has started, then keeps all bindings until stopped.
    ///
    /// # Errors
    /// See [`BindingPanicked`].
    pub async fn run(
        self,
        mut pool: watch::Receiver<Option<Pool>>,
        stop: CancellationToken,
    ) -> Result<(), BindingPanicked> {
        let started = async {
            let started = pool.wait_for(Option::is_some).await;
            started.ok().and_then(|pool| pool.clone())
        };
        let pool = match stop.run_until_cancelled(started).await {
            Some(Some(pool)) if !self.bindings.is_empty() => pool,
            // The bridge has ended and reports the reason itself.
            Some(None) | None => return Ok(()),
            Some(Some(_)) => {
                stop.cancelled().await;
                return Ok(());
            }
        };
        let Binder { bindings, ensemble, client, rules, policy, audit, by, events, metrics } = self;
        let (sender, attached) = watch::channel(None);
        let mut tasks = JoinSet::new();
        let mut paths = Vec::new();
        for binding in bindings {
            let wake = Arc::new(Notify::new());
            paths.push((binding.path.clone(), Arc::clone(&wake)));
            let span = tracing::info_span!("binding", name = %binding.name);
            let task = Task {
                reporter: Reporter::new(binding.clone(), events.clone(), metrics.bindings.clone()),
                binding,
                client: client.clone(),
                pool: pool.clone(),
                rules: rules.clone(),
                policy,
                metrics: metrics.clone(),
                by: by.clone(),
                attached: attached.clone(),
                history: None,
                is_written: None,
                refusals: Refusals::default(),
            };
            tasks.spawn(task.run(wake, audit).instrument(span).in_current_span());
        }
        tasks.spawn(reader::keep(ensemble, paths, sender).in_current_span());
        // A write that is cut off when the tasks are dropped can safely be repeated by the next leader, since each write
        // names the version that it replaces.
        match stop.run_until_cancelled(tasks.join_next()).await {
            None => Ok(()),
            Some(_) => Err(BindingPanicked),
        }
    }
}

impl Task {
    async fn run(mut self, wake: Arc<Notify>, audit: Duration) {
        let mut changes = kubernetes::changes(&self.client, &self.binding);
        let mut rules = self.rules.clone();
        let (mut pause, mut rounds, mut is_audit) = (RETRY_FIRST, 0, false);
        loop {
            rounds += 1;
            let next = match self.round(std::mem::take(&mut is_audit)).await {
                // Somebody changes it faster than it can be written.
                Ok(Next::Now) if rounds >= MOST_ROUNDS => Next::Later,
                Ok(next) => next,
                Err(Trouble::Read(why @ Unreadable { reason: Some(reason), .. })) => {
                    self.reporter.problems([(Subject::all(reason), why.to_string())].into(), None);
                    Next::Later
                }
                Err(trouble) => {
                    tracing::warn!(?pause, "both sides stay as they are for now: {trouble}");
                    // An answer may have been lost, so read again what is agreed.
                    self.history = None;
                    Next::Later
                }
            };
            let wait = match next {
                Next::Now => continue,
                Next::Audit => audit.mul_f64(0.9 + 0.2 * fastrand::f64()),
                Next::Later => pause,
            };
            rounds = 0;
            pause = if matches!(next, Next::Later) { (pause * 2).min(RETRY_MOST) } else { RETRY_FIRST };
            tokio::select! {
                () = wake.notified() => {}
                Some(()) = changes.next() => {}
                Ok(()) = rules.changed() => {}
                () = tokio::time::sleep(wait) => is_audit = matches!(next, Next::Audit),
            }
            tokio::time::sleep(GATHER).await;
            while changes.next().now_or_never().flatten().or_else(|| wake.notified().now_or_never()).is_some()
            {
                is_audit = false;
            }
            self.refusals = Refusals::default();
        }
    }

    /// Reads both sides, and writes what is to be written in one transaction and to the object.
    async fn round(&mut self, is_audit: bool) -> Result<Next, Trouble> {
        let missing = self.binding.missing_rule(&self.rules.borrow());
        if let Some(missing) = missing {
            let why = format!("no rule grants it in this direction: {missing}");
            self.reporter.problems([(Subject::all(Reason::NotGranted), why)].into(), None);
            return Ok(Next::Audit);
        }
        let Ok(Some(session)) =
            self.attached.wait_for(Option::is_some).await.map(|attached| attached.clone())
        else {
            return Ok(Next::Audit);
        };
        let mut sides = Sides::read(&self.client, &session, &self.binding, self.policy).await?;
        let mut history = match self.history.take() {
            Some(history) => history,
            None => {
                self.is_written = None;
                History::read(&session, self.pool.own(), &self.binding.name).await?
            }
        };
        if sides.object.is_none() && history.last.is_some() {
            tokio::time::sleep(MISSING).await;
            sides = Sides::read(&self.client, &session, &self.binding, self.policy).await?;
        }
        let agreed = self.finish_last(&mut history, &sides).await?;
        let plan = sides.plan(&agreed, &self.refusals);
        self.reporter.problems(plan.problems.clone(), sides.object.as_ref());
        if is_audit && (!plan.znodes.is_empty() || plan.object.is_some()) {
            self.metrics.audit_found(Direction::Bindings);
            tracing::warn!(path = %self.binding.path, "the audit found a change that no watch had reported");
        }
        let next = self.carry_out(plan, &sides, &mut history, &session).await?;
        self.history = Some(history);
        Ok(next)
    }

    /// Finds out what has become of the last revision, and writes the Events that are missing. Returns what both sides
    /// have agreed on.
    async fn finish_last(&mut self, history: &mut History, sides: &Sides) -> Result<Agreed, Trouble> {
        let Some(last) = history.last.as_ref().filter(|last| last.is_open) else {
            return Ok(sides.agreed(history));
        };
        let there = sides.object.as_ref();
        let written = self.is_written.unwrap_or_else(|| sides.written(last));
        if self.is_written.replace(written).is_none() {
            self.reporter.losses(last.number, &last.revision, written, there).await?;
        }
        let agreed = last.revision.agreed(&sides.terms, written, there);
        if written == Written::Yes {
            history.close(&self.pool).await?;
        }
        Ok(agreed)
    }

    async fn carry_out(
        &mut self,
        plan: Plan,
        sides: &Sides,
        history: &mut History,
        session: &Session,
    ) -> Result<Next, Trouble> {
        let there = sides.object.as_ref();
        let Plan { znodes: writes, object, revision, texts, .. } = plan;
        let Some(revision) = revision else {
            return Ok(if self.refusals.is_empty() { Next::Audit } else { Next::Later });
        };
        if let Some(write) = &object {
            // The fence does not protect Kubernetes, so first make sure that we lead.
            self.pool.leads().await;
            // What Kubernetes would refuse must not be recorded as agreed.
            match kubernetes::write(&self.client, &self.binding, there, write, None, true).await {
                Err(KubernetesError::Changed) => return Ok(Next::Now),
                Err(KubernetesError::Refused(answer)) => {
                    self.refusals.object = Some(answer);
                    return Ok(Next::Now);
                }
                tried => tried?,
            }
        }
        let acl = znodes::acl(&self.binding, self.pool.shared_acl());
        if sides.znodes.is_none()
            && !writes.is_empty()
            && let Some(parent) = self.binding.path.parent()
        {
            self.pool.make_directory(&parent, self.pool.shared_acl()).await?;
        }
        let mut ops = znodes::ops(&self.binding, &writes, &acl);
        let (number, revision) = (history.next(), Revision { by: self.by.clone(), ..revision });
        let is_open = revision.writes_kubernetes() || revision.losses().next().is_some();
        ops.push(history.prepare(&self.pool, &revision, texts, is_open).await?);
        match self.pool.commit(ops).await {
            Err(WriteError::Culprit { index, code }) if index < writes.len() => {
                self.refused(&writes[index], code);
                return Ok(Next::Now);
            }
            committed => committed?,
        }
        self.metrics.bindings.wrote(Wrote::Zookeeper, writes.len());
        history.recorded(revision.clone(), is_open);
        self.log(number, &revision);
        let mut written = Written::Yes;
        if let Some(write) = &object {
            self.pool.leads().await;
            let mark = revision.new_mark(&self.binding.name, number);
            match kubernetes::write(&self.client, &self.binding, there, write, Some(&mark), false).await {
                Ok(()) => {
                    self.metrics.bindings.wrote(Wrote::Kubernetes, write.set.len() + write.remove.len())
                }
                Err(KubernetesError::Changed) => written = Written::No,
                // In the next round the mark says what has become of it.
                Err(error) => return Err(error.into()),
            }
        }
        self.is_written = Some(written);
        // The revision stays open until its Events are written, so the next round or leader tries again.
        self.reporter.losses(number, &revision, written, there).await?;
        if written == Written::Yes {
            history.close(&self.pool).await?;
        }
        if let Err(error) = history.prune(session, &self.pool).await {
            tracing::warn!("old revisions stay for now: {error}");
        }
        // The next round shows that both sides are equal, or has the rest.
        Ok(Next::Now)
    }

    /// Leaves a znode out of the next attempt if ZooKeeper does not let the bridge write it.
    fn refused(&mut self, write: &ZnodeWrite, code: ErrorCode) {
        let has_changed = matches!(
            code,
            ErrorCode::BadVersion | ErrorCode::NoNode | ErrorCode::NodeExists | ErrorCode::NotEmpty
        );
        if !has_changed {
            self.refusals.znodes.insert(write.path().to_owned(), code.to_string());
        }
    }

    fn log(&self, number: u64, revision: &Revision) {
        let of = |side| revision.changes.iter().filter(|change| change.from == Some(side)).count();
        let (to_zookeeper, to_kubernetes) = (of(Side::Kubernetes), of(Side::Zookeeper));
        tracing::info!(revision = number, to_zookeeper, to_kubernetes, "writing what has changed");
    }
}
