//! The reconciler of all bindings of an ensemble. It decides which bindings run, and gives them their watches.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use kube::Client;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use zk_client::RequestError;
use zoobridge_core::bindings::{Binding, Cause, Claims, Placement, Spec, resolve};
use zoobridge_core::guard::HoldKind;
use zoobridge_core::model::{EnsembleName, ZnodePath};
use zoobridge_core::queue::Deadlines;
use zoobridge_core::rules::{Policy, Rules};
use zoobridge_io::zookeeper::{Ensemble, Pool, WrittenTree};

use super::requests::{self, Observation, Requests};
use super::slots::Slots;
use super::watch::{watch_objects, watch_znodes};
use super::write::{BindingState, Next, RoundError, Shared};
use super::{writers, znodes};
use crate::driver::{Driver, Ended, Reconciler, changes, leading, received};
use crate::report::{Events, Holds, ReportMetrics};

/// The bindings of one ensemble.
pub struct Binder {
    /// The bindings of the configuration file.
    pub bindings: Vec<Binding>,
    /// The ensemble.
    pub ensemble: Ensemble,
    /// The Kubernetes API.
    pub client: Client,
    /// What bindings may do.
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

/// A binding panicked: a bug.
#[derive(Debug, thiserror::Error)]
#[error("a binding task panicked")]
pub struct BindingPanicked;

impl Binder {
    /// Stays on standby until the pool has started, then reconciles the bindings of the file until stopped.
    ///
    /// # Errors
    /// See [`BindingPanicked`].
    pub async fn run(
        self,
        pool: watch::Receiver<Option<Pool>>,
        stop: CancellationToken,
    ) -> Result<(), BindingPanicked> {
        let name = self.bindings.first().map(|it| it.ensemble.clone()).unwrap_or_default();
        self.run_in(name, None, pool, stop).await
    }

    /// Like [`Binder::run`], in the ensemble with this name. With `place`, labelled ConfigMaps are bound too.
    ///
    /// # Errors
    /// See [`BindingPanicked`].
    pub async fn run_in(
        self,
        name: EnsembleName,
        place: Option<Place>,
        pool: watch::Receiver<Option<Pool>>,
        stop: CancellationToken,
    ) -> Result<(), BindingPanicked> {
        // Without a pool the bridge has ended, and reports the reason itself.
        let Some(Some(pool)) = stop.run_until_cancelled(leading(pool)).await else { return Ok(()) };
        let mut driver = Driver::new();
        let mut controller = Controller::start(self, name, place, pool, &mut driver);
        // The next leader can safely retry an interrupted write, since each names the version that it replaces.
        match driver.run(&mut controller, &stop).await {
            Ended::Stopped => Ok(()),
            Ended::Exited(()) | Ended::Panicked => Err(BindingPanicked),
        }
    }
}

/// Decides what an ensemble does with the binding that a ConfigMap asks for.
pub type Place = Box<dyn Fn(&Binding) -> Placement + Send + Sync>;

struct Controller {
    shared: Arc<Shared>,
    ensemble: EnsembleName,
    place: Option<Place>,
    requests: Requests,
    /// `None` until those of the previous leader are read. Labelled ConfigMaps wait for that.
    claims: Option<Claims>,
    /// The bindings of the file, whose objects are watched one by one.
    configured: Vec<Binding>,
    slots: Slots,
    /// The paths to watch.
    paths: watch::Sender<BTreeSet<ZnodePath>>,
    chores: Deadlines<Chore>,
    /// Bindings wait for the first attempt to rotate the ACLs, since a retired identity would count as a reader of a
    /// Secret.
    is_started: bool,
    /// Whether all bindings that existed at the start are known.
    is_resolved: bool,
}

/// Work for all bindings. Chores that are due together run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Chore {
    ReadClaims,
    Resolve,
    RotateAcls,
    Announce,
}

/// An event of the controller. A binding is identified by its name.
pub(super) enum Event {
    /// An attempt to rotate the ACLs has ended, with whether it succeeded.
    Rotated(bool),
    /// The session that reads is attached and has its watches.
    Connected,
    /// These znodes may have changed; `None` if any may have.
    Znodes(Option<BTreeSet<String>>),
    /// The object of a binding in the file may have changed.
    Object(String),
    Request(Box<Observation>),
    Claims(Result<Claims, RequestError>),
    RulesChanged,
    HoldsChanged,
    Attempted(String, Box<BindingState>, Result<Next, RoundError>),
    Announced,
    WatchEnded,
}

/// The delay before a failed chore is retried, and how long the first ACL update waits for the labelled ConfigMaps.
const RETRY: Duration = Duration::from_secs(10);
/// Changes of requests within this long are resolved together, and changes of bindings are announced together.
const RESOLVE_DELAY: Duration = Duration::from_millis(100);
const ANNOUNCE_DELAY: Duration = Duration::from_secs(1);
/// The capacity of the watcher's channel.
const CHANGES: usize = 64;

impl Reconciler<'_> for Controller {
    type Event = Event;
    type Exit = ();

    fn handle(&mut self, event: Event, driver: &mut Driver<'_, Event>) -> ControlFlow<()> {
        let now = driver.now();
        match event {
            Event::Rotated(is_rotated) => {
                self.is_started = true;
                if !is_rotated {
                    self.chores.no_later_than(Chore::RotateAcls, now + RETRY);
                }
            }
            Event::Connected => {
                self.slots.all_changed(now);
                self.chores.no_later_than(Chore::ReadClaims, now);
                self.chores.no_later_than(Chore::Announce, now);
            }
            Event::Znodes(None) => self.slots.all_changed(now),
            Event::Znodes(Some(paths)) => {
                let paths = paths.iter().flat_map(|path| ZnodePath::new(path));
                paths.for_each(|path| self.slots.znode_changed(&path, now));
            }
            Event::Object(name) => self.slots.changed(&name, true, now),
            Event::Request(observation) => self.observe(*observation, now),
            Event::Claims(Ok(claims)) => {
                self.claims.get_or_insert(claims);
                self.chores.no_later_than(Chore::Resolve, now);
            }
            Event::Claims(Err(error)) => {
                tracing::warn!("cannot read the paths of the previous leader's bindings; retrying: {error}");
                self.chores.no_later_than(Chore::ReadClaims, now + RETRY);
            }
            Event::RulesChanged => self.chores.no_later_than(Chore::Resolve, now),
            Event::HoldsChanged => {
                self.shared
                    .holds
                    .confirmed()
                    .for_each(|it| self.slots.confirmed(&it.hold.subject, it.token()));
            }
            Event::Attempted(name, state, outcome) => {
                self.slots.attempted(name, state, outcome, [now, self.shared.binder.audit]);
            }
            Event::Announced => {}
            Event::WatchEnded => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    fn reconcile(&mut self, driver: &mut Driver<'_, Event>) {
        while let Some(chore) = self.chores.pop_due(driver.now()) {
            match chore {
                Chore::Resolve => self.resolve(driver),
                Chore::RotateAcls => driver.spawn(self.rotate_acls().map(Event::Rotated)),
                // Without a session, the next one causes these.
                Chore::ReadClaims | Chore::Announce => {
                    let Some(session) = self.shared.attached.borrow().clone() else { continue };
                    let pool = self.shared.pool.clone();
                    match (chore, &self.claims) {
                        (Chore::ReadClaims, None) => driver.spawn(async move {
                            Event::Claims(writers::read_claims(&session, pool.own()).await)
                        }),
                        (Chore::Announce, Some(claims)) if self.is_resolved => {
                            driver.spawn(writers::announce(pool, claims, session).map(|()| Event::Announced));
                        }
                        _ => {}
                    }
                }
            }
        }
        if self.is_started {
            self.slots.attempt(&self.shared, driver);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.slots.deadline().filter(|_| self.is_started).into_iter().chain(self.chores.next()).min()
    }
}

impl Controller {
    /// Starts the watches.
    fn start(
        binder: Binder,
        ensemble: EnsembleName,
        place: Option<Place>,
        pool: Pool,
        driver: &mut Driver<'_, Event>,
    ) -> Self {
        let ((sender, receiver), (session, attached)) = (mpsc::channel(CHANGES), watch::channel(None));
        let (paths, holds) = (watch::Sender::default(), Holds::new(HoldKind::Binding, &pool, &binder.events));
        let znodes =
            watch_znodes(binder.ensemble.clone(), place.is_some(), paths.subscribe(), session, sender);
        driver.spawn(znodes.map(|()| Event::WatchEnded));
        driver.watch("znodes", received(receiver));
        driver.watch("rules", changes(binder.rules.clone()).map(|_| Event::RulesChanged));
        driver.watch("holds", holds.changes().map(|()| Event::HoldsChanged));
        if place.is_some() {
            driver.watch("requests", requests::watch(&binder.client).map(|it| Event::Request(Box::new(it))));
        }
        let mut chores = Deadlines::default();
        chores.set(Chore::Resolve, Some(Duration::ZERO));
        chores.set(Chore::RotateAcls, Some(RETRY));
        Controller {
            shared: Arc::new(Shared { binder, pool, holds, attached }),
            ensemble,
            claims: place.is_none().then(Claims::default),
            place,
            requests: Requests::default(),
            configured: Vec::new(),
            slots: Slots::default(),
            paths,
            chores,
            is_started: false,
            is_resolved: false,
        }
    }

    fn observe(&mut self, observation: Observation, now: Duration) {
        let was_listed = self.requests.is_listed;
        let changes = self.requests.observe(observation);
        if self.requests.is_listed && !was_listed {
            self.chores.no_later_than(Chore::Resolve, now);
        } else if changes.has_requests {
            self.chores.no_later_than(Chore::Resolve, now + RESOLVE_DELAY);
        }
        changes.bindings.iter().for_each(|name| self.slots.changed(name, true, now));
    }

    /// Starts, changes and ends bindings, as the file, the requests and the rules say now.
    fn resolve(&mut self, driver: &mut Driver<'_, Event>) {
        let Shared { binder, holds, .. } = &*self.shared;
        let rules = binder.rules.borrow().clone();
        let configured = rules.bindings(&self.ensemble, &binder.bindings);
        if !configured.iter().map(|spec| &spec.binding).eq(&self.configured) {
            self.configured = configured.iter().map(|spec| spec.binding.clone()).collect();
            driver.watch("objects", watch_objects(&binder.client, &self.configured).map(Event::Object));
        }
        let place =
            |binding: &Binding| self.place.as_ref().map_or(Placement::Elsewhere, |place| place(binding));
        let (now, is_listed) = (driver.now(), self.place.is_none() || self.requests.is_listed);
        let mut claims = self.claims.as_mut().filter(|_| is_listed);
        let specs = match &mut claims {
            Some(claims) => {
                claims.expire(now);
                resolve(configured, self.requests.iter(), claims, &rules, place)
            }
            None => resolve(configured, [], &Claims::default(), &rules, place),
        };
        let (superseded, specs): (Vec<_>, Vec<_>) = specs.into_iter().partition(|spec| {
            spec.refusal.as_ref().is_some_and(|(it, _)| it.cause == Some(Cause::Superseded))
        });
        // kustomize leaves predecessors behind, so they are no lasting problem.
        let was_bound =
            |spec: &Spec| self.slots.spec(&spec.binding.name).is_some_and(|it| it.request == spec.request);
        superseded
            .iter()
            .filter(|spec| was_bound(spec))
            .for_each(|spec| super::report::superseded(spec, &binder.events));
        let is_complete = claims.is_some();
        if let Some(expiry) = claims.and_then(|claims| claims.update(&specs, now)) {
            self.chores.no_later_than(Chore::Resolve, expiry);
        }
        self.slots.replace(specs, !self.is_resolved);
        if is_complete && !std::mem::replace(&mut self.is_resolved, true) {
            self.chores.no_later_than(Chore::RotateAcls, now);
        }
        holds.retain(|name| !is_complete || self.slots.spec(name).is_some());
        self.paths.send_replace(self.slots.paths());
        self.chores.no_later_than(Chore::Announce, now + ANNOUNCE_DELAY);
    }

    /// The bindings that are not refused.
    fn running(&self) -> Vec<Arc<Spec>> {
        self.slots.specs().filter(|spec| spec.refusal.is_none()).collect()
    }

    /// Makes the ACLs of the bindings' znodes follow `digestFile`. Returns whether they are up to date.
    fn rotate_acls(&self) -> impl Future<Output = bool> + use<> {
        let pool = self.shared.pool.clone();
        let tree = |spec: Arc<Spec>| WrittenTree {
            root: spec.binding.path.clone(),
            depth: spec.depth(),
            template: znodes::acl(&spec.binding, pool.shared_acl()),
        };
        let mut trees: Vec<_> = self.running().into_iter().map(tree).collect();
        // Thousands of bindings may share one.
        trees.sort_by(|one, other| (&one.root, one.depth).cmp(&(&other.root, other.depth)));
        trees.dedup_by(|a, b| (&a.root, a.depth, &a.template) == (&b.root, b.depth, &b.template));
        async move {
            let rotated = pool.rotate_acls(&trees).await;
            rotated
                .inspect_err(|error| tracing::warn!("cannot update ACLs for digestFile; retrying: {error}"))
                .is_ok()
        }
    }
}
