//! The reconciler of all bindings of an ensemble. It decides which bindings run, and gives them their watches.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::{FutureExt, StreamExt};
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use zoobridge_bindings::{Binding, BindingPlacement, BindingResolver, PathClaims, Spec};
use zoobridge_io::clock::now_ms;
use zoobridge_io::zookeeper::{Pool, WrittenTree};
use zoobridge_model::guard::HoldKind;
use zoobridge_model::queue::Deadlines;
use zoobridge_model::rules::Rules;
use zoobridge_model::{EnsembleName, ZnodePath};

use super::blocking::blocking;
use super::candidates::CandidateReporter;
use super::event::{Event, Resolving};
use super::recorded::add_candidates;
use super::requests::{self, RequestEvent, Requests};
use super::shared::{Binder, SharedState};
use super::slots::Slots;
use super::sweep::sweep;
use super::watch::{watch_objects, watch_znodes};
use super::{writers, znodes};
use crate::driver::{Driver, Ended, Reconciler, changes, leading, received};
use crate::report::HoldReporter;

/// A binding panicked: a bug.
#[derive(Debug, thiserror::Error)]
#[error("a binding task panicked")]
pub struct BindingPanicked;

impl Binder {
    /// Stays on standby until the pool has started, then reconciles the bindings of the file until stopped.
    /// `name` is that of the ensemble. With `place`, labelled ConfigMaps are bound too.
    ///
    /// # Errors
    /// See [`BindingPanicked`].
    pub async fn run(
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
pub type Place = Box<dyn Fn(&Binding) -> BindingPlacement + Send + Sync>;

struct Controller {
    shared: Arc<SharedState>,
    ensemble: EnsembleName,
    place: Option<Arc<Place>>,
    requests: Requests,
    /// `None` while a task has it.
    resolver: Option<Box<BindingResolver>>,
    /// Whether the resolver lacks the current rules.
    are_rules_new: bool,
    /// Whether a resolution became due while another one was running.
    is_resolution_due: bool,
    claims: PathClaims,
    candidates: CandidateReporter,
    /// The bindings of the file, whose objects are watched one by one.
    configured: Vec<Binding>,
    slots: Slots,
    tasks: Deadlines<Task>,
    /// Bindings wait for the first attempt to rotate the ACLs, since a retired identity would count as a reader of a
    /// Secret.
    is_started: bool,
    /// Whether all bindings that existed at the start are known.
    is_resolved: bool,
}

/// Work for all bindings. Tasks that are due together run in this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Task {
    Resolve,
    RotateAcls,
    Announce,
    Sweep,
}

/// The delay before a failed task is retried, and how long the first ACL update waits for the labelled ConfigMaps.
const RETRY: Duration = Duration::from_secs(10);
/// Changes of requests within this long are resolved together, and changes of bindings are announced together.
const RESOLVE_DELAY: Duration = Duration::from_millis(100);
const ANNOUNCE_DELAY: Duration = Duration::from_secs(1);
/// How often the histories of ended bindings are looked for, and how long a new leader waits before that.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60 * 60);
const SWEEP_DELAY: Duration = Duration::from_secs(5);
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
                    self.tasks.no_later_than(Task::RotateAcls, now + RETRY);
                }
            }
            Event::Connected => {
                self.slots.all_changed(now);
                self.tasks.no_later_than(Task::Resolve, now);
                self.tasks.no_later_than(Task::Announce, now);
            }
            Event::Znodes(None) => self.slots.all_changed(now),
            Event::Znodes(Some(paths)) => {
                let paths = paths.iter().flat_map(|path| ZnodePath::new(path));
                paths.for_each(|path| self.slots.znode_changed(&path, now));
            }
            Event::Object(name) => self.slots.changed(&name, true, now),
            Event::Request(observation) => self.observe(*observation, now),
            Event::Resolved(resolving) => self.resolved(*resolving, now),
            Event::RulesChanged => {
                self.are_rules_new = true;
                self.tasks.no_later_than(Task::Resolve, now);
            }
            Event::HoldsChanged => {
                self.shared.holds.confirmed().for_each(|confirmation| {
                    self.slots.confirmed(&confirmation.hold.subject, confirmation.token())
                });
            }
            Event::Attempted(name, state, outcome) => {
                self.slots.attempted(name, state, outcome, &self.shared, now);
            }
            Event::TaskDone => {}
            Event::WatchEnded => return ControlFlow::Break(()),
        }
        ControlFlow::Continue(())
    }

    fn reconcile(&mut self, driver: &mut Driver<'_, Event>) {
        while let Some(task) = self.tasks.pop_due(driver.now()) {
            match task {
                Task::Resolve => self.resolve(driver),
                Task::RotateAcls => driver.spawn(self.rotate_acls().map(Event::Rotated)),
                Task::Announce => self.announce(driver),
                Task::Sweep => self.sweep(driver),
            }
        }
        if self.is_started {
            self.slots.attempt(&self.shared, driver);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        self.slots.deadline().filter(|_| self.is_started).into_iter().chain(self.tasks.next()).min()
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
        let (sender, receiver) = mpsc::channel(CHANGES);
        let (session, attached) = watch::channel(None);
        let slots = Slots::default();
        let holds = HoldReporter::new(HoldKind::Binding, &pool, &binder.events);
        let znodes = watch_znodes(binder.ensemble.clone(), place.is_some(), slots.paths(), session, sender);
        driver.spawn(znodes.map(|()| Event::WatchEnded));
        driver.watch("znodes", received(receiver));
        driver.watch("rules", changes(binder.rules.clone()).map(|_| Event::RulesChanged));
        driver.watch("holds", holds.changes().map(|()| Event::HoldsChanged));
        if place.is_some() {
            driver.watch(
                "requests",
                requests::watch(&binder.client).map(|observation| Event::Request(Box::new(observation))),
            );
        }
        let mut tasks = Deadlines::default();
        tasks.set(Task::Resolve, Some(Duration::ZERO));
        tasks.set(Task::RotateAcls, Some(RETRY));
        Controller {
            candidates: CandidateReporter::new(&binder.events),
            shared: Arc::new(SharedState {
                binder,
                pool,
                holds,
                attached,
                running: Mutex::default(),
                usage: Mutex::default(),
            }),
            ensemble,
            resolver: Some(Box::default()),
            are_rules_new: true,
            is_resolution_due: false,
            claims: PathClaims::default(),
            place: place.map(Arc::new),
            requests: Requests::default(),
            configured: Vec::new(),
            slots,
            tasks,
            is_started: false,
            is_resolved: false,
        }
    }

    fn observe(&mut self, observation: RequestEvent, now: Duration) {
        let was_listed = self.requests.is_listed;
        for name in self.requests.observe(observation) {
            self.slots.changed(&name, true, now);
        }
        if self.requests.is_listed && !was_listed {
            self.tasks.no_later_than(Task::Resolve, now);
        } else if !self.requests.changed.is_empty() {
            self.tasks.no_later_than(Task::Resolve, now + RESOLVE_DELAY);
        }
    }

    /// Hands the changes of the file, the requests and the rules to the resolver, in a task.
    fn resolve(&mut self, driver: &mut Driver<'_, Event>) {
        let Some(mut resolver) = self.resolver.take() else {
            self.is_resolution_due = true;
            return;
        };
        let configuration = std::mem::take(&mut self.are_rules_new).then(|| self.configuration(driver));
        let is_first = !self.is_resolved;
        // Labelled ConfigMaps wait for what the previous leader has recorded. A new session causes a resolution.
        let has_requests = self.requests.is_listed && (is_first || !self.requests.changed.is_empty());
        let session = self.shared.attached.borrow().clone().filter(|_| has_requests);
        let requested = session.map(|session| (session, self.requests.take_changed()));
        let shared = Arc::clone(&self.shared);
        let place = self.place.clone();
        let started = driver.started();
        driver.spawn(async move {
            if let Some((configured, rules)) = configuration {
                blocking(|| resolver.configure(configured, &rules));
            }
            let mut is_complete = place.is_none();
            let mut unread = None;
            if let Some((session, candidates)) = requested {
                let names = candidates.keys().cloned().collect();
                let added =
                    add_candidates(&mut resolver, &session, shared.pool.own(), candidates, is_first).await;
                is_complete = added.is_ok();
                unread = added.err().map(|error| (names, error));
            }
            let now = started.elapsed();
            for former in resolver.returning(now) {
                if !requests::is_alone(&shared.binder.client, &former).await {
                    resolver.postpone(&former.binding_name());
                }
            }
            let place = |binding: &Binding| {
                place.as_ref().map_or(BindingPlacement::Elsewhere, |place| place(binding))
            };
            let resolution = blocking(|| resolver.resolve(place, now));
            let claims = resolver.claims().clone();
            Event::Resolved(Box::new(Resolving { resolver, resolution, claims, is_complete, unread }))
        });
    }

    /// The current bindings of the file and the rules. Watches the objects of those bindings.
    fn configuration(&mut self, driver: &mut Driver<'_, Event>) -> (Vec<Spec>, Rules) {
        let binder = &self.shared.binder;
        let rules = binder.rules.borrow().of(&self.ensemble);
        let configured: Vec<_> = rules.file_bindings().cloned().collect();
        if !configured.iter().map(|spec| &spec.binding).eq(&self.configured) {
            self.configured = configured.iter().map(|spec| spec.binding.clone()).collect();
            driver.watch("objects", watch_objects(&binder.client, &self.configured).map(Event::Object));
        }
        (configured, rules)
    }

    /// Starts, changes and ends bindings.
    fn resolved(
        &mut self,
        Resolving { resolver, resolution, claims, is_complete, unread }: Resolving,
        now: Duration,
    ) {
        self.resolver = Some(resolver);
        self.claims = claims;
        if let Some((names, error)) = unread {
            tracing::warn!("cannot read what is recorded about labelled ConfigMaps; retrying: {error}");
            self.requests.changed.extend(names);
            self.tasks.no_later_than(Task::Resolve, now + RETRY);
        }
        if let Some(next) = std::mem::take(&mut self.is_resolution_due).then_some(now).or(resolution.next) {
            self.tasks.no_later_than(Task::Resolve, next);
        }
        if !resolution.bindings.is_empty() || !self.is_resolved {
            self.tasks.no_later_than(Task::Announce, now + ANNOUNCE_DELAY);
        }
        for (name, resolved) in &resolution.bindings {
            self.candidates.report(name, self.slots.spec(name).as_deref(), resolved);
        }
        let specs = resolution.bindings.into_iter().map(|(name, resolved)| (name, resolved.spec));
        self.slots.update(specs.collect(), !self.is_resolved, &self.shared);
        if is_complete && !std::mem::replace(&mut self.is_resolved, true) {
            self.tasks.no_later_than(Task::RotateAcls, now);
            self.tasks.no_later_than(Task::Sweep, now + SWEEP_DELAY);
        }
        if self.is_resolved {
            self.shared.holds.retain(|name| self.slots.spec(name).is_some());
        }
    }

    /// Stores which binding writes which path. Does nothing without a session; `Event::Connected` schedules it again.
    fn announce(&self, driver: &mut Driver<'_, Event>) {
        let Some(session) = self.shared.attached.borrow().clone().filter(|_| self.is_resolved) else {
            return;
        };
        let pool = self.shared.pool.clone();
        let is_public = |name: &str| {
            self.slots.spec(name).is_none_or(|spec| spec.binding.acl.is_none() && !spec.binding.is_secret())
        };
        let public = self.claims.values().filter(|claim| is_public(&claim.name)).cloned().collect();
        let all = self.place.is_some().then(|| self.claims.values().cloned().collect());
        driver.spawn(writers::announce(pool, session, public, all).map(|()| Event::TaskDone));
    }

    fn sweep(&mut self, driver: &mut Driver<'_, Event>) {
        self.tasks.no_later_than(Task::Sweep, driver.now() + SWEEP_INTERVAL);
        let Some(session) = self.shared.attached.borrow().clone() else { return };
        let shared = Arc::clone(&self.shared);
        driver.spawn(async move {
            if let Err(error) =
                sweep(&session, &shared.pool, |name| shared.running().contains_key(name), now_ms()).await
            {
                tracing::warn!("cannot prune the histories of ended bindings: {error}");
            }
            Event::TaskDone
        });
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
