//! The controller of the leader. It passes events to the planner, and starts the writes and reads that it decides on.

use std::collections::{BTreeMap, HashMap};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt};
use kube::Client;
use kube::runtime::watcher::Event::InitDone;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use zoobridge_io::clock::{now_ms, simulated_takeover};
use zoobridge_io::kubernetes::lease::Leadership;
use zoobridge_io::kubernetes::{Observation, Store};
use zoobridge_io::replica::process_name;
use zoobridge_io::zookeeper::provider_search::search_providers;
use zoobridge_io::zookeeper::{Ensemble, Pace, Pool, ReadResult};
use zoobridge_model::guard::{DeletionCounter, MassDeletion};
use zoobridge_model::owner::Owner;
use zoobridge_model::rules::Rules;
use zoobridge_model::verdict::Lookups;
use zoobridge_model::{MemberSource, Origin, ZnodePath};
use zoobridge_publish::budget::NAMESPACE_SHARES;
use zoobridge_publish::exports::RegistrationRoots;
use zoobridge_publish::groups::causes_of_members;
use zoobridge_publish::{
    Changes, Counts, Drift, End, Evidence, Outcome, PendingRead, Planned, Planner, PodList, UnselectedPods,
    causes, unselected,
};

use super::bridge::BridgeError;
use super::conditions::Conditions;
use super::early_removal::EarlyRemover;
use super::gates::Gates;
use super::group_shares::GroupShares;
use super::history::Notes;
use super::metrics::Instruments;
use super::pods::list_pods;
use super::queries::LeaderView;
use super::registrations::{Foreign, SEARCH_READS_PER_SECOND, Scope, SearchedPods, watch_registrations};
use super::report::Reporter;
use super::sources::SourceWatches;
use super::standby::Standby;
use super::status::{STATUS_INTERVAL, Status};
use super::verdicts::Verdicts;
use super::watch::{Event, relist};
use super::write::write;
use crate::driver::{Driver, Reconciler};
use crate::evidence::first_denied;
use crate::report::Direction;

/// A leader with the function that starts new watches. [`Leader`] has no type parameter, so that the planner is
/// compiled once, and not again for each caller.
pub(super) struct WatchingLeader<O> {
    leader: Leader,
    observe: O,
}

/// The bridge while it is the leader.
struct Leader {
    leadership: Leadership,
    pool: Pool,
    ensemble: Ensemble,
    client: Client,
    /// The pods that may register themselves, while the roots that consumers read are watched.
    searched: Option<watch::Sender<SearchedPods>>,
    sources: SourceWatches,
    store: Store,
    planner: Planner,
    remover: EarlyRemover,
    gates: Gates,
    conditions: Conditions,
    group_shares: GroupShares,
    reporter: Reporter,
    instruments: Instruments,
    /// Cancels the tasks that a graceful shutdown does not wait for.
    stop: CancellationToken,
    /// The name of this process in the history.
    name: Arc<str>,
    /// The EndpointSlice event that caused each owner's next change.
    received: HashMap<Owner, Received>,
    /// The object whose event caused each owner's next change, if a watch reported one.
    origins: HashMap<Owner, Origin>,
    writes: HashMap<Owner, WriteInFlight>,
    /// When planning continues, if it was interrupted for other events.
    next_plans: Option<Duration>,
    /// See [`LeaderView::self_registered`].
    self_registered: HashMap<Owner, usize>,
    /// The number of reads in flight.
    reads: usize,
    /// Whether the sessions' ephemeral znodes are being listed. Lists must not overlap: the ledger would take an older
    /// one for the answer to its last request.
    is_listing: bool,
    /// The number of lists of pods in flight.
    pod_lists: usize,
    deletions: DeletionCounter,
    was_api_available: bool,
    /// Whether everything from the initial list has been written, as far as possible.
    is_settled: bool,
    /// `None` if they may be outdated. Counting is slow, so it is done only for the status.
    counts: Option<Counts>,
    /// The result of the last search.
    unselected: Vec<UnselectedPods>,
    verdicts: Verdicts,
    /// The searches for a denied znode below the staging root. All pods share them.
    denials: Lookups<(), ZnodePath>,
    next_status: Duration,
    next_scan: Duration,
}

/// A leader's connections.
pub(super) struct Clients {
    pub(super) pool: Pool,
    pub(super) ensemble: Ensemble,
    pub(super) client: Client,
}

/// When the bridge received a change, and when it began in Kubernetes, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
struct Received {
    at: Instant,
    began_ms: Option<i64>,
}

struct WriteInFlight {
    /// The EndpointSlice event that caused it.
    received: Option<Received>,
    shared_znodes: usize,
}

const MAX_WRITES: usize = 64;
/// During a takeover, no write starts while this many shared znodes are being checked. Deletions would queue behind them.
const MAX_SHARED_ZNODES: usize = 256;
/// After planning for this long, the leader pauses for its events.
const MAX_PLANNING: Duration = Duration::from_millis(25);
const PLANNING_PAUSE: Duration = Duration::from_millis(1);
const MAX_READS: usize = 4;
const MAX_POD_LISTS: usize = 8;
const ZNODES_PER_READ: usize = 256;
/// How often the shares of scarce capacity are stored, and the verdicts are reported. Both read all Services. The
/// shares include reservations, so a rollout hardly changes them.
const SCAN_INTERVAL: Duration = Duration::from_secs(10);
/// A reconcile that is this late shows a pause of the process. The API server counts as unavailable after the same time.
const MIN_PAUSE: Duration = Duration::from_secs(7);

impl<'a, O: Fn() -> S, S: Stream<Item = Observation> + Send + 'a> Reconciler<'a> for WatchingLeader<O> {
    type Event = Event;
    type Exit = BridgeError;

    fn handle(&mut self, event: Event, driver: &mut Driver<'a, Event>) -> ControlFlow<BridgeError> {
        self.leader.handle(event, driver)
    }

    fn reconcile(&mut self, driver: &mut Driver<'a, Event>) {
        self.leader.reconcile(driver);
        if self.leader.take_relist() {
            self.leader.planner.relist_started();
            relist(driver, &self.observe);
            self.leader.sources.relist(driver);
        }
    }

    fn deadline(&self) -> Option<Duration> {
        let Leader { next_status, next_plans, planner, gates, .. } = &self.leader;
        [Some(*next_status), *next_plans, planner.deadline(), gates.deadline()].into_iter().flatten().min()
    }
}

impl<O> WatchingLeader<O> {
    /// A leader that continues the watches of a standby.
    pub(super) fn new(
        Standby { observe, store, leadership, instruments, mut remover, .. }: Standby<O>,
        Clients { pool, ensemble, client }: Clients,
        planner: Planner,
        gates: Gates,
        conditions: Conditions,
        reporter: Reporter,
        stop: CancellationToken,
    ) -> Self {
        // After an expiry nothing is left to remove, and the creates must not be throttled.
        if planner.znodes() == 0 {
            remover.end();
        }
        let verdicts = Verdicts::new(&reporter.events, &pool.state().records());
        let leader = Leader {
            was_api_available: leadership.sees_kubernetes(),
            leadership,
            pool,
            ensemble,
            sources: SourceWatches::new(client.clone()),
            client,
            searched: None,
            store,
            planner,
            remover,
            gates,
            conditions,
            group_shares: GroupShares::new(instruments.apply.group_shares.clone()),
            verdicts,
            denials: Lookups::default(),
            reporter,
            instruments,
            stop,
            name: process_name().into(),
            received: HashMap::new(),
            origins: HashMap::new(),
            writes: HashMap::new(),
            next_plans: None,
            self_registered: HashMap::new(),
            reads: 0,
            is_listing: false,
            pod_lists: 0,
            deletions: DeletionCounter::default(),
            is_settled: false,
            counts: None,
            unselected: Vec::new(),
            next_status: Duration::ZERO,
            next_scan: Duration::ZERO,
        };
        WatchingLeader { leader, observe }
    }
}

impl Leader {
    fn handle(&mut self, event: Event, driver: &mut Driver<'_, Event>) -> ControlFlow<BridgeError> {
        let now = driver.now();
        if !matches!(event, Event::Query(_)) {
            self.counts = None;
        }
        match event {
            Event::Observed(observation) => {
                self.observed(observation, now);
                self.sync(driver);
            }
            Event::Source(kind, event) => {
                if let Some(changed) = self.store.observe_source(kind, event) {
                    self.planner.source_changed(&self.store, kind, changed.namespace());
                }
            }
            Event::Resumed(pool, rules) => self.remover.begin(pool, &rules),
            Event::EarlyRemoval(progress) => self.remover.handle(progress, &self.store, driver),
            Event::Rules(rules) => self.apply_rules(&rules, now),
            Event::Pool(events) => events.into_iter().for_each(|event| self.planner.on_pool_event(event)),
            Event::Staged(event) => self.planner.staged(event),
            Event::SelfRegistered(event) => self.planner.self_registered(event),
            Event::Written(owner, outcome) => return self.written(&owner, outcome, now),
            Event::Read(results) => {
                self.reads -= 1;
                results.into_iter().for_each(|(read, result)| self.on_read(read, result, now));
            }
            Event::Listed(lists) => {
                self.reads -= 1;
                self.is_listing = false;
                self.planner.listed(lists, now);
            }
            Event::Pods(check, list) => {
                self.pod_lists -= 1;
                self.planner.pods_listed(check, &list, now);
            }
            Event::LookedUp(result) => self.verdicts.looked_up(result, now),
            Event::Denied(path) => {
                self.denials.set_result(&(), path.clone(), now);
                self.planner.set_denied(path);
            }
            Event::GateWritten(write) => {
                if let Some((pod, (reason, message))) = write.warning() {
                    self.reporter.pod_warning(pod, reason, message);
                }
                self.gates.written(write, now);
            }
            Event::ProvidersSearched(found) => {
                self.conditions.searched(found.as_ref(), &self.planner, &self.store, now);
            }
            Event::ConditionsWritten(result) => self.conditions.written(result, now),
            Event::Query(query) => query(&self.view(now)),
            Event::Failed(error) => return ControlFlow::Break(error),
            Event::Stage(_) | Event::Started(_) | Event::Cancelled => {}
        }
        ControlFlow::Continue(())
    }

    fn reconcile(&mut self, driver: &mut Driver<'_, Event>) {
        let now = driver.now();
        // The lists may have been completed during the takeover.
        self.sync(driver);
        self.remover.report(&mut self.planner, &self.store);
        if self.next_plans.take_if(|due| *due <= now).is_some()
            | self.planner.run_due(now)
            | self.gates.run_due(now)
        {
            self.counts = None;
        }
        // After a pause of the process, one watch may show that the API server is available while another is behind.
        // Recording an outage restarts the members' `keepFor`; `work` resumes deletions.
        if now > self.next_status + MIN_PAUSE && !failpoints::is_active("counts-pause") {
            self.planner.set_deletions_suspended(true, now);
        }
        self.work(driver);
        if now >= self.next_status {
            self.next_status = now + STATUS_INTERVAL;
            self.update_status(driver);
            // Expired gates and confirmed holds have queued Services.
            self.work(driver);
            self.update_searched_addresses();
        }
        self.watch_self_registrations(driver);
        self.sources.reconcile(&self.planner, &mut self.store, driver);
        if self.planner.has_planned_all() {
            self.remover.end()
        } else {
            self.remover.reconcile(&self.store, driver)
        }
    }

    /// Whether the watches must begin again with new lists. Each cause is returned once.
    fn take_relist(&mut self) -> bool {
        // After a restore of etcd, a watch that resumes can miss changes without any error.
        let is_available = self.leadership.sees_kubernetes();
        !std::mem::replace(&mut self.was_api_available, is_available) && is_available
    }

    /// Watches the roots that consumers read, but only while endpoints of some Service register themselves.
    fn watch_self_registrations(&mut self, driver: &mut Driver<'_, Event>) {
        const NAME: &str = "self-registrations";
        match (self.searched.is_some(), self.planner.needs_self_registrations()) {
            (false, true) => {
                let (sender, pods) = watch::channel(SearchedPods::of(&mut self.planner));
                self.searched = Some(sender);
                let roots = RegistrationRoots::real(self.planner.roots());
                let scope = Scope { roots, foreign: Some(Foreign { pool: self.pool.clone(), pods }) };
                let events = watch_registrations(self.ensemble.clone(), scope, self.planner.audit_interval());
                driver.watch(NAME, events.map(Event::SelfRegistered));
            }
            (true, false) => {
                self.searched = None;
                driver.watch(NAME, futures::stream::empty());
                self.planner.forget_self_registrations();
            }
            _ => {}
        }
    }

    fn update_searched_addresses(&mut self) {
        let Some(sender) = &self.searched else { return };
        let pods = SearchedPods::of(&mut self.planner);
        sender.send_if_modified(|searched| {
            let has_new = !pods.addresses.is_subset(&searched.addresses);
            *searched = pods;
            has_new
        });
    }

    fn apply_rules(&mut self, rules: &Rules, now: Duration) {
        let rules = rules.of(&self.instruments.ensemble);
        if self.planner.is_synced() {
            let services = self.store.keys().count();
            tracing::info!(rules = rules.list.len(), services, "the rules have changed");
        }
        self.planner.set_rules(rules, &self.store, now);
    }

    fn observed(&mut self, observation: Observation, now: Duration) {
        let listed = match &observation {
            Observation::Node(InitDone) => Some(MemberSource::Nodes),
            Observation::Lease(name, InitDone) => Some(MemberSource::Lease(name.clone())),
            _ => None,
        };
        let is_measured = self.planner.is_synced() && matches!(observation, Observation::Slice(_));
        let received =
            is_measured.then(|| Received { at: Instant::now(), began_ms: observation.change_began_ms() });
        let origin = observation.origin();
        let is_of_service = matches!(observation, Observation::Service(_));
        for owner in self.store.apply(observation) {
            if let Some(origin) = &origin {
                self.origins.insert(owner.clone(), origin.clone());
            }
            if let Some(received) = received {
                self.received.entry(owner.clone()).or_insert(received);
            }
            if let Owner::Group(source) = &owner {
                let (attached, sessions) = self.pool.attached();
                self.planner.members_changed(source, &self.store, attached == sessions);
            }
            self.remover.observed(&self.store, &owner);
            if is_of_service {
                self.planner.service_changed(&self.store, owner);
            } else {
                self.planner.changed(&self.store, owner);
            }
        }
        if let Some(source) = listed {
            self.planner.members_listed(&source, &self.store, now);
        }
    }

    /// Starts planning once the initial lists are complete.
    fn sync(&mut self, driver: &Driver<'_, Event>) {
        // The takeover does not wait for a slow API server, so the Secret may be read only after the lists.
        if self.planner.accepted_rules().is_none()
            && let Some(fingerprint) = self.pool.accepted_rules()
        {
            self.planner.accepted_earlier(fingerprint, driver.now());
        }
        if self.planner.sync(&self.store, driver.now()) {
            let services = self.store.services().count();
            tracing::info!(services, "listed all Services and EndpointSlices");
        }
    }

    fn count_deletions(&mut self, owner: &Owner, Changes { creates, gone, .. }: &Changes, now: Duration) {
        let all = self.planner.znodes();
        let gone = gone.iter().filter(|path| !self.planner.is_deleted_by_share(owner, path));
        if let Some(MassDeletion { gone, all }) = self.deletions.count(creates.len(), gone.count(), all, now)
        {
            tracing::warn!(gone, all, "many endpoints have disappeared at once");
            self.instruments.apply.mass_deletions.inc();
        }
    }

    /// Starts writes and reads, up to their concurrency limits.
    fn work(&mut self, driver: &mut Driver<'_, Event>) {
        if !self.planner.is_synced() || !self.pool.may_write() {
            return;
        }
        let may_delete = self.leadership.sees_kubernetes() || failpoints::is_active("deletes-blindly");
        self.planner.set_deletions_suspended(!may_delete, driver.now());
        self.planner.decide_holds(&self.store, driver.now());
        self.plan(driver);
        for (key, data) in self.planner.take_records() {
            self.pool.state().set(key, data);
        }
        if let Some(fingerprint) = self.planner.accepted_rules() {
            self.pool.set_accepted_rules(fingerprint);
        }
        self.list_pods(driver);
        if !self.is_settled
            && self.planner.is_settled()
            && self.writes.is_empty()
            && self.next_plans.is_none()
        {
            self.is_settled = true;
            self.pool.report_exposure(self.planner.audit_interval());
        }
        while self.reads < MAX_READS {
            let pending_reads = self.planner.take_pending_reads(ZNODES_PER_READ);
            if pending_reads.is_empty() {
                break;
            }
            let pool = self.pool.clone();
            self.reads += 1;
            self.spawn_until_stopped(driver, async move {
                let dirty_znodes: Vec<_> = pending_reads.iter().map(PendingRead::dirty).collect();
                let results = pool.read_back(&dirty_znodes).await;
                Event::Read(pending_reads.into_iter().zip(results).collect())
            });
        }
        if !self.is_listing && self.planner.take_wants_lists() {
            let pool = self.pool.clone();
            self.is_listing = true;
            self.reads += 1;
            self.spawn_until_stopped(driver, async move { Event::Listed(pool.leaves().await.ok()) });
        }
    }

    /// Plans the owners that are due, and starts their writes.
    fn plan(&mut self, driver: &mut Driver<'_, Event>) {
        let began = driver.now();
        while self.next_plans.is_none()
            && self.may_start_write()
            && let Some(planned) = self.planner.next(&self.store, driver.now())
        {
            self.counts = None;
            self.start_write(planned, driver);
            let pause = match simulated_takeover().filter(|_| self.remover.is_active()) {
                // The simulation has about ten Services.
                Some(takeover) => Some(takeover / 10),
                None => (driver.now() >= began + MAX_PLANNING).then_some(PLANNING_PAUSE),
            };
            self.next_plans = pause.map(|pause| driver.now() + pause);
        }
    }

    fn may_start_write(&self) -> bool {
        let shared_znodes = || self.writes.values().map(|write| write.shared_znodes).sum::<usize>();
        self.writes.len() < MAX_WRITES && (!self.remover.is_active() || shared_znodes() < MAX_SHARED_ZNODES)
    }

    /// Starts the lists of pods that are due.
    fn list_pods(&mut self, driver: &mut Driver<'_, Event>) {
        while self.pod_lists < MAX_POD_LISTS
            && let Some(check) = self.planner.next_pod_check(driver.now())
        {
            let Some(service) = self.store.service(&check.key).filter(|service| service.has_selector) else {
                self.planner.pods_listed(check, &PodList::Listed(BTreeMap::new()), driver.now());
                continue;
            };
            let listing = list_pods(self.client.clone(), service, check);
            self.pod_lists += 1;
            self.spawn_until_stopped(driver, async move {
                let (check, list) = listing.await;
                Event::Pods(check, list)
            });
        }
    }

    fn spawn_until_stopped(
        &self,
        driver: &mut Driver<'_, Event>,
        task: impl Future<Output = Event> + Send + 'static,
    ) {
        let stop = self.stop.clone();
        driver.spawn(async move { stop.run_until_cancelled(task).await.unwrap_or(Event::Cancelled) });
    }

    /// Starts the write of a plan, with the history records of its causes.
    fn start_write(
        &mut self,
        Planned { owner, change, foreign, waits, kept }: Planned,
        driver: &mut Driver<'_, Event>,
    ) {
        // If another plan follows, it also covers this event.
        let received = if waits { None } else { self.received.remove(&owner) };
        // A coalesced change keeps its origin for the history. Its delay is intended, and is not measured.
        let news = if waits || self.planner.is_coalescing(&owner) {
            self.origins.get(&owner).cloned()
        } else {
            self.origins.remove(&owner)
        };
        self.instruments.apply.plans.inc();
        if let Some(key) = owner.service() {
            let is_overbooked = self.pool.reserve_for_standby(key, self.planner.standby_capacity(key));
            // The leaves that this plan deletes are still counted.
            let frees_capacity = change
                .as_ref()
                .is_some_and(|change| !change.changes.gone.is_empty() || !change.changes.replaced.is_empty());
            if is_overbooked
                && !frees_capacity
                && let Some(service) = self.store.service(key)
            {
                self.reporter.takeover_does_not_fit(service);
            }
        }
        self.verdicts.changed(&owner);
        self.conditions.planned(&owner, change.is_none() && !waits);
        self.self_registered.remove(&owner);
        self.self_registered.extend((!foreign.is_empty()).then(|| (owner.clone(), foreign.len())));
        if let Some((path, reason)) = kept.first_key_value() {
            let first = zoobridge_model::format::without_query(path.as_str());
            tracing::debug!(service = %owner, znodes = kept.len(), %first, ?reason, "keeping znodes");
        }
        let Some(mut change) = change else {
            return self.report_plan(&owner, true);
        };
        self.remover.planned(&change);
        let changes = &change.changes;
        self.count_deletions(&owner, changes, driver.now());
        let roots = self.planner.roots();
        let lost = std::mem::take(&mut change.lost);
        let notes = self.pool.keeps_records().then(|| {
            let service = owner.service().and_then(|key| self.store.service(key));
            let slices = owner.service().into_iter().flat_map(|key| self.store.slices_of(key)).collect();
            let causes = match owner {
                Owner::Group(_) => causes_of_members(changes, news.as_ref(), &lost),
                _ => causes(changes, &Evidence { service, slices, news, lost, theirs: foreign }, roots),
            };
            Notes::new(&owner, service, Arc::clone(&self.name), changes, causes, roots)
        });
        tracing::debug!(
            service = %owner, creates = changes.creates.len(), sets = changes.sets.len(),
            deletes = changes.gone.len() + changes.replaced.len(), "writing"
        );
        self.writes
            .insert(owner.clone(), WriteInFlight { received, shared_znodes: changes.shared_znodes.len() });
        let pool = self.pool.clone();
        let timer = self.instruments.apply.write_seconds.start_timer();
        driver.spawn(async move {
            let outcome = write(pool, change, notes).await;
            timer.observe_duration();
            Event::Written(owner, outcome)
        });
    }

    fn written(&mut self, owner: &Owner, outcome: Outcome, now: Duration) -> ControlFlow<BridgeError> {
        self.instruments.apply.written(outcome.wrote, outcome.end);
        match (outcome.end, self.writes.remove(owner).and_then(|write| write.received)) {
            (End::Fenced, _) => return ControlFlow::Break(BridgeError::Fenced),
            (End::Done, Some(Received { at, began_ms })) => {
                self.instruments.apply.published(at.elapsed(), began_ms.map(|began| now_ms() - began));
            }
            // The next plan also covers this event.
            (End::Again, Some(received)) => drop(self.received.insert(owner.clone(), received)),
            (_, None) => {}
        }
        if owner.service().is_some_and(|key| self.store.service(key).is_none()) {
            outcome.settled.keys().for_each(|leaf| self.pool.cancel_reservation(leaf));
        }
        self.verdicts.changed(owner);
        self.remover.written(owner, &outcome);
        let is_written = outcome.end == End::Done;
        self.planner.written(owner, outcome, now, |session| self.pool.owns(session));
        self.conditions.planned(owner, is_written);
        self.report_plan(owner, is_written);
        ControlFlow::Continue(())
    }

    /// `is_written` is whether ZooKeeper has all of the owner's last plan.
    fn report_plan(&mut self, owner: &Owner, is_written: bool) {
        if let Some(key) = owner.service().filter(|_| is_written) {
            self.group_shares.written(key, &self.planner);
        }
        self.reporter.planned(owner, is_written, &mut self.planner, &self.store);
    }

    fn on_read(&mut self, read: PendingRead, result: ReadResult, now: Duration) {
        self.instruments.apply.count_read(&result);
        let path = read.dirty().path;
        let Some(drift) = self.planner.on_read(read, result, now, |session| self.pool.owns(session)) else {
            return;
        };
        if self.remover.has_attempted(&path) {
            return;
        }
        self.instruments.apply.repairs.inc();
        let path = zoobridge_model::format::without_query(path.as_str());
        tracing::warn!(%path, "another writer changed a znode of the bridge; repairing it");
        if drift == Drift::Unreported {
            self.instruments.report.audit_found(Direction::Forward);
            tracing::warn!(%path, "the audit found a change that no watch had reported");
        }
    }

    fn view(&self, now: Duration) -> LeaderView<'_> {
        let received = self.received.values().chain(self.writes.values().flat_map(|write| &write.received));
        let waiting = received.map(|received| received.at.elapsed()).max();
        LeaderView {
            store: &self.store,
            planner: &self.planner,
            pool: &self.pool,
            self_registered: &self.self_registered,
            unselected: &self.unselected,
            now,
            waiting,
        }
    }

    fn report_verdicts(&mut self, driver: &mut Driver<'_, Event>) {
        if !self.is_settled {
            return;
        }
        let unselected = unselected(self.store.running_pods(), &self.store, &self.planner);
        self.unselected = UnselectedPods::group(&unselected);
        self.instruments.apply.unselected.set(unselected.len() as i64);
        self.reporter.unselected_pods(&self.unselected);
        let (attached, sessions) = self.pool.attached();
        if attached < sessions || !self.leadership.sees_kubernetes() {
            return self.verdicts.suspend();
        }
        for lookup in self.verdicts.scan(&unselected, &mut self.planner, &self.store, driver.now()) {
            let client = self.client.clone();
            let pool = self.pool.clone();
            let roots = self.planner.roots().clone();
            self.spawn_until_stopped(driver, async move {
                Event::LookedUp(lookup.read(&client, &pool, &roots).await)
            });
        }
    }

    /// While pods seem to have no registration, checks whether an ACL hides it. A watch reports no such znode.
    fn search_denials(&mut self, driver: &mut Driver<'_, Event>) {
        let Some(roots) = self.planner.staging().map(RegistrationRoots::staging) else { return };
        let addresses = self.planner.unregistered_addresses();
        if addresses.is_empty() {
            self.planner.set_denied(None);
        }
        let wanted = (!addresses.is_empty()).then_some(());
        if self.denials.take_due(wanted.into_iter().collect(), driver.now()).is_empty() {
            return;
        }
        let pool = self.pool.clone();
        self.spawn_until_stopped(driver, async move {
            Event::Denied(first_denied(&pool, &roots, &addresses).await)
        });
    }

    /// Starts the search for other providers, and the writes of the Services' conditions.
    fn report_conditions(&mut self, driver: &mut Driver<'_, Event>) {
        let now = driver.now();
        self.conditions.compare_later(self.store.take_new_conditions(), &self.planner);
        if let Some(query) = self.conditions.examine(&self.planner, &self.store, now) {
            let pool = self.pool.clone();
            let roots = self.planner.roots().clone();
            self.spawn_until_stopped(driver, async move {
                let pace = Pace::new(SEARCH_READS_PER_SECOND);
                Event::ProvidersSearched(search_providers(&pool, &roots, &query, &pace).await)
            });
        }
        for write in self.conditions.writes(&self.planner, &self.store, now) {
            self.spawn_until_stopped(driver, async move { Event::ConditionsWritten(write.await) });
        }
    }

    /// Reports the status, holds and failing writes, and starts the writes of readiness gates.
    fn update_status(&mut self, driver: &mut Driver<'_, Event>) {
        let now = driver.now();
        self.planner.observed(self.store.expire_gates(now).into_iter().map(Owner::Service));
        self.planner.follow_clock(now, now_ms());
        self.reporter.holds(&mut self.planner, &self.store, now);
        self.instruments.apply.revoked.set(self.planner.revoked_services() as i64);
        self.pool.update_capacity();
        self.verdicts.examine(&self.planner, &self.store, now);
        self.verdicts.store(&self.pool);
        if self.planner.is_synced() && now >= self.next_scan {
            self.next_scan = now + SCAN_INTERVAL;
            self.pool.store_shares();
            self.pool.store_watch_count();
            self.pool.state().set_directory(NAMESPACE_SHARES, self.planner.namespace_shares());
            self.report_verdicts(driver);
            self.search_denials(driver);
        }
        self.reporter.failing_writes(self.gates.failure());
        let (attached, sessions) = self.pool.attached();
        // While a session is disconnected, it is unknown whether its leaves still exist.
        if self.counts.is_none() && self.planner.is_synced() && attached == sessions {
            for write in self.gates.writes(&self.planner, &self.store, now) {
                self.spawn_until_stopped(driver, async move { Event::GateWritten(write.await) });
            }
        }
        // The first registration comes first. Without Kubernetes, deletions wait, so a plan may not be complete.
        if self.is_settled
            && attached == sessions
            && self.pool.may_write()
            && self.leadership.sees_kubernetes()
        {
            self.report_conditions(driver);
        }
        let Counts { services, members, znodes, refused, pending, missing } =
            *self.counts.get_or_insert_with(|| self.planner.counts());
        if pending == 0 {
            self.remover.forget_attempts();
        }
        self.instruments.report_status(Status {
            leading: true,
            synced: self.planner.is_synced(),
            api_unavailable: !self.leadership.sees_kubernetes(),
            services,
            members,
            znodes,
            refused,
            pending: pending + self.reads + usize::from(self.pool.state().is_pending()),
            missing,
            settled: self.is_settled,
            sessions,
            attached,
            skipped: self.store.skipped(),
            ..Status::default()
        });
    }
}
