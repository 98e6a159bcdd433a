//! Decides what the importer writes, and when. `import/controller.rs` in `zoobridge-controllers` does the I/O.

mod adoption;
mod guard;
mod memory;
mod pods;
mod providers;
mod queue;
mod refresh;
mod refusals;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use zoobridge_model::guard::DEFAULT_HOLD;
use zoobridge_model::problem::Problem;
use zoobridge_model::{HostName, ServiceKey, ZnodePath};

use self::adoption::Adoptions;
pub use self::adoption::LeaseCheck;
use self::guard::GuardState;
use self::queue::ImportQueue;
use self::refresh::Refreshes;
use self::refusals::Refusals;
use super::empty::IsOurs;
use super::idle::UNTIL_EVICTED;
use super::pods::{OwnPods, PodTracker};
use super::problem::{LOG_TARGET, warning};
use super::service::{PlanInputs, plan_with};
use super::shape::selector_caveat;
use super::{
    Admitted, Caveat, Claims, Cluster, ClusterEvent, Denied, Finding, IdleServices, Import, ImportContext,
    ImportPlan, ImportReason, ImportRefusal, ImportStatus, KeptEndpoints, Lookup, ObjectChange,
    ObservedService, Obstacle, Registry, RegistryEvent, Source, State, WriteBackoff, WriteError,
    WriteFailure, headless_caveat,
};

/// The whole state of an importer.
pub struct ImportPlanner {
    /// The time since the importer started.
    now: Duration,
    /// `None` until this process leads.
    is_ours: Option<Arc<IsOurs>>,
    registries: Vec<Registry>,
    claims: Claims,
    cluster: Cluster,
    queue: ImportQueue,
    backoff: WriteBackoff,
    /// Services with a change that waits for its backoff.
    delayed: BTreeSet<ServiceKey>,
    /// When the event arrived that led to the next write of a Service. The initial read has no event.
    event_times: BTreeMap<ServiceKey, Duration>,
    /// The same for the writes that are in flight.
    write_times: BTreeMap<ServiceKey, Duration>,
    idle: IdleServices,
    /// Services that are being created, with the index of their import.
    creating: BTreeMap<ServiceKey, usize>,
    refusals: Refusals,
    /// The directories with published pods that an import refuses. They are reported only while their Service exists.
    refused_pods: BTreeMap<ServiceKey, BTreeSet<(usize, ZnodePath)>>,
    is_stale: bool,
    has_new_names: bool,
    /// Directories with hosts whose addresses have changed. Each is evaluated once for many answers.
    resolved: BTreeSet<(usize, ZnodePath)>,
    /// Whether a Service has been deleted, whose virtual address may be that of a refused instance.
    has_freed_address: bool,
    guard_state: GuardState,
    /// The imports whose confirmed holds are not recorded with their Services yet.
    confirmed_imports: BTreeSet<String>,
    pods: PodTracker,
    refreshes: Refreshes,
    adoptions: Adoptions,
}

impl ImportPlanner {
    /// A planner that has read nothing yet. `elsewhere` has the imports of other ensembles, and whether they have `join` set.
    pub fn new(imports: Vec<Import>, elsewhere: Arc<BTreeMap<String, bool>>) -> Self {
        ImportPlanner {
            now: Duration::ZERO,
            is_ours: None,
            cluster: Cluster::new(elsewhere, &imports),
            queue: ImportQueue::new(&imports),
            guard_state: GuardState::new(imports.iter().map(|import| import.name.clone()), DEFAULT_HOLD),
            registries: imports.into_iter().map(Registry::new).collect(),
            claims: Claims::default(),
            backoff: WriteBackoff::default(),
            delayed: BTreeSet::new(),
            event_times: BTreeMap::new(),
            write_times: BTreeMap::new(),
            idle: IdleServices::default(),
            creating: BTreeMap::new(),
            refusals: Refusals::new(),
            refused_pods: BTreeMap::new(),
            is_stale: false,
            has_new_names: false,
            resolved: BTreeSet::new(),
            has_freed_address: false,
            confirmed_imports: BTreeSet::new(),
            pods: PodTracker::default(),
            refreshes: Refreshes::default(),
            adoptions: Adoptions::default(),
        }
    }

    /// Sets the time. Services whose deadline has passed are planned again.
    pub fn advance_to(&mut self, now: Duration) {
        self.now = now;
        let due = self.queue.advance_to(now);
        self.push_all(due);
    }

    /// When the time must be set again.
    pub fn deadline(&self) -> Option<Duration> {
        self.queue.deadline().into_iter().chain(self.guard_state.deadline(self.now)).min()
    }

    /// Whether the responses to writes suggest that the cluster cache is stale. Reading resets the flag.
    pub fn take_relist_request(&mut self) -> bool {
        self.backoff.take_cache_suspicion()
    }

    /// Whether a list of the cluster is in progress.
    pub fn is_listing(&self) -> bool {
        self.cluster.is_listing()
    }

    /// Blocks writes until the cluster has been relisted.
    pub fn await_lists(&mut self) {
        self.cluster.invalidate();
    }

    /// This process leads from now on. Everything is planned again.
    pub fn lead(&mut self, is_ours: Box<IsOurs>) {
        self.is_ours = Some(is_ours.into());
        self.plan_everything();
    }

    /// Processes a report of the watcher. Returns the number of changes that only an audit has found.
    pub fn handle(&mut self, event: RegistryEvent) -> usize {
        let mut missed = 0;
        match event {
            RegistryEvent::Disconnected => self.is_stale = true,
            RegistryEvent::Complete => self.is_stale = false,
            RegistryEvent::Rules(rules) => self.update_registries(|registry| registry.set_rules(&rules)),
            RegistryEvent::Revisions(revisions) => {
                self.update_registries(|registry| registry.set_revisions(&revisions))
            }
            RegistryEvent::Restored(resumed) => self.record_restore(resumed),
            RegistryEvent::Lost(index, backup) => self.record_data_loss(index, backup),
            RegistryEvent::Found(index, finding, event_time) => {
                drop(self.apply_finding(index, finding, event_time))
            }
            RegistryEvent::Audited(index, finding, notified) => {
                let was_known = self.registries[index].is_known();
                let import = self.registries[index].import().name.clone();
                for directory in self.apply_finding(index, finding, None) {
                    let below = format!("{directory}/");
                    let was_notified = notified.contains(directory.as_str())
                        || notified
                            .range(below.clone()..)
                            .next()
                            .is_some_and(|path| path.starts_with(&below));
                    if was_known && !was_notified {
                        missed += 1;
                        tracing::warn!(target: LOG_TARGET, import, %directory, "the audit found a change that no watch had reported");
                    }
                }
            }
        }
        missed
    }

    /// Changes each registry, and plans the Services of the directories that `update` returns.
    fn update_registries(&mut self, update: impl Fn(&mut Registry) -> BTreeSet<ZnodePath>) {
        for index in 0..self.registries.len() {
            let directories = update(&mut self.registries[index]);
            self.update_claims(index, &directories, None);
            // Released Services are not indexed by their directory.
            let keys = directories
                .iter()
                .flat_map(|directory| self.claims.of_directory(index, &self.registries[index], directory));
            self.push_all(Vec::from_iter(keys));
        }
    }

    /// How a Service may differ from what its users expect.
    pub fn caveats(&self, key: &ServiceKey, service: Option<&ObservedService>) -> Vec<Caveat> {
        let Some(is_ours) = self.is_ours.as_deref() else { return Vec::new() };
        let existing = match service {
            Some(ObservedService::Foreign(_)) => return Vec::new(),
            Some(ObservedService::Ours(existing) | ObservedService::Elsewhere(existing)) => Some(existing),
            None => None,
        };
        let pods = self
            .claims
            .published(key)
            .keys()
            .filter(|_| existing.is_some_and(|existing| !existing.has_selector));
        let claims: BTreeSet<_> = self.claims.of(key).keys().chain(pods).collect();
        let of_claims = claims
            .into_iter()
            .flat_map(|claim| self.registries[claim.import].caveats(&claim.source, is_ours));
        let headless = existing.and_then(|existing| {
            headless_caveat(self.registries[self.position(&existing.import)?].import(), existing)
        });
        let with_selector = self
            .claims
            .of(key)
            .keys()
            .filter(|_| self.cluster.selects_pods(key) && self.cluster.has_endpoints(key));
        let with_selector =
            with_selector.filter_map(|claim| selector_caveat(self.registries[claim.import].import()));
        of_claims.chain(headless).chain(with_selector).collect()
    }

    /// Processes the result of a DNS lookup.
    pub fn looked_up(&mut self, name: &HostName, lookup: &Lookup) {
        for index in 0..self.registries.len() {
            let changed = self.registries[index].looked_up(name, lookup);
            self.resolved.extend(changed.into_iter().map(|directory| (index, directory)));
        }
    }

    /// The hosts to look up, if they have changed since the last call.
    pub fn wanted_names(&mut self) -> Option<BTreeSet<HostName>> {
        let has_changed = std::mem::take(&mut self.has_new_names);
        has_changed.then(|| self.registries.iter_mut().flat_map(Registry::wanted_names).collect())
    }

    /// Processes an observation of the cluster.
    pub fn observed(&mut self, event: ClusterEvent) {
        let was_synced = self.cluster.is_synced();
        let changed = self.cluster.observe(event);
        self.replan_changed(changed);
        if !was_synced && self.cluster.is_synced() {
            self.plan_everything();
        }
        if self.in_flight() == 0 {
            self.cluster.forget_deleted();
        }
    }

    /// The next Service to write, with its changes. They must be applied in order, and then [`ImportPlanner::written`] must
    /// be called.
    pub fn next_write(&mut self) -> Option<(ServiceKey, Vec<ObjectChange>)> {
        // Without a connection, a difference from the registry may be the newer work of another leader.
        let is_stale = self.is_stale && !failpoints::is_active("imports-without-fence");
        if self.is_ours.is_none() || is_stale || !self.cluster.is_synced() {
            return None;
        }
        self.catch_up();
        loop {
            let key = self.queue.pop().or_else(|| {
                // The last plans may have changed which Services get room.
                self.make_room();
                self.start_refresh();
                self.queue.pop()
            })?;
            let changes = self.plan(&key);
            let event_time = self.event_times.remove(&key);
            if !changes.is_empty() {
                self.queue.start(&key, self.import_of(&key), changes.len());
                tracing::debug!(target: LOG_TARGET, service = %key, changes = changes.len(), "writing");
                self.write_times.extend(event_time.map(|time| (key.clone(), time)));
                return Some((key, changes));
            }
        }
    }

    /// Processes the responses to the changes of a Service, and the error of the next change. If the change from an
    /// event is now visible to pods, returns when that event arrived. The response to a deletion is `None`.
    pub fn written(
        &mut self,
        key: ServiceKey,
        written: Vec<Option<ClusterEvent>>,
        error: Option<WriteError>,
    ) -> Option<Duration> {
        self.queue.finish(&key);
        let mut event_time = self.write_times.remove(&key);
        // The endpoints of a new Service are written after it.
        let is_whole =
            error.is_none() && written.iter().any(|answer| !matches!(answer, Some(ClusterEvent::Service(_))));
        if let Some(time) = event_time.take_if(|_| !is_whole) {
            self.event_times.insert(key.clone(), time);
        }
        if self.creating.remove(&key).is_some() {
            self.idle.mark_changed();
        }
        let failures = self.backoff.answered(&key, written.len(), error.as_ref(), self.now);
        for written in written.into_iter().flatten() {
            let changed = self.cluster.answered(written);
            self.replan_changed(changed);
        }
        // The changes after a failed one are still pending.
        if error.is_some() || self.delayed.contains(&key) {
            self.push(key.clone());
        }
        match error {
            None => {}
            // A conflict means that our watch lags slightly. Only repeated conflicts are worth a warning.
            Some(error @ WriteError::Conflict(_)) if failures < 3 => {
                tracing::debug!(target: LOG_TARGET, service = %key, "replanning: {error}");
            }
            Some(error) => {
                tracing::warn!(target: LOG_TARGET, service = %key, failures, "cannot write, retrying: {error}")
            }
        }
        event_time
    }

    /// For a dry run, in which no time passes: nothing is held, and refusals are not logged.
    pub fn use_for_dry_run(&mut self) {
        self.guard_state.hold_for = Duration::ZERO;
        self.refusals.is_quiet = true;
    }

    /// Sets `deletionGuard.holdFor`.
    pub fn set_hold_for(&mut self, hold_for: Duration) {
        self.guard_state.hold_for = hold_for;
    }

    /// What is known of the cluster.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// What is known of the registry of each import.
    pub fn registries(&self) -> &[Registry] {
        &self.registries
    }

    /// All Services that something is registered for, that we have created, or that we may adopt.
    pub fn keys(&self) -> BTreeSet<ServiceKey> {
        let contested =
            self.cluster.of_other_bridges().into_iter().filter(|key| self.contested(key).is_some());
        self.cluster.ours().into_iter().chain(self.claims.wanted().cloned()).chain(contested).collect()
    }

    /// The import and the registered service with the first claim on a Service of this name.
    pub fn claimed(&self, key: &ServiceKey) -> Option<(String, Source)> {
        let (claim, _) = self.claims.first(key)?;
        Some((self.registries[claim.import].import().name.clone(), claim.source.clone()))
    }

    /// The refusals in the last plan of a Service.
    pub fn refused(&self, key: &ServiceKey) -> BTreeSet<ImportRefusal> {
        self.refusals.of_plan(key)
    }

    /// Whether the warnings about a Service need attention. Refused instances may be intended, unless they leave an
    /// imported Service without endpoints.
    pub fn needs_attention(&self, key: &ServiceKey) -> bool {
        self.refusals.has(key) || self.lacks_endpoints(key)
    }

    /// Whether this is an imported or released Service that has neither endpoints nor a selector.
    pub fn lacks_endpoints(&self, key: &ServiceKey) -> bool {
        let state = self.cluster.state(key);
        let is_imported = match state.service {
            Some(ObservedService::Ours(_)) => true,
            Some(ObservedService::Elsewhere(service)) => service.is_released(),
            Some(ObservedService::Foreign(_)) | None => false,
        };
        let mut members = state.slices.values().flat_map(|slice| &slice.members);
        is_imported && !self.cluster.has_selector(key) && members.all(|members| members.is_empty())
    }

    /// The objects under a Service's name, as far as they are known.
    pub fn state(&self, key: &ServiceKey) -> State {
        self.cluster.state(key)
    }

    /// The number of Services that are being written.
    pub fn in_flight(&self) -> usize {
        self.queue.in_flight()
    }

    /// The Services whose warnings may have changed since the last call, each with its new ones and all current ones.
    pub fn take_problems(&mut self) -> Vec<(ServiceKey, Vec<Problem>, Vec<Problem>)> {
        let changed = self.refusals.take_warnings().into_iter().map(|(key, new)| {
            let all = self.refusals.current(&key, self.cluster.state(&key).service.as_ref());
            (key, new, all)
        });
        changed.collect()
    }

    /// The Services whose writes have started or stopped failing since the last call.
    pub fn take_failures(&mut self) -> BTreeMap<ServiceKey, Option<WriteFailure>> {
        self.refusals.take_failures()
    }

    /// The numbers of refusals, failing writes and caveats that may have changed since the last call.
    pub fn take_counts(&mut self) -> Vec<(Obstacle, usize)> {
        self.refusals.take_counts()
    }

    /// What the importer is doing.
    pub fn status(&self) -> ImportStatus {
        ImportStatus {
            leading: self.is_ours.is_some(),
            known: self.cluster.is_synced() && self.registries.iter().all(Registry::is_known),
            stale: self.is_stale || self.guard_state.is_stale() || self.has_unreadable_source(),
            services: self.claims.keys().len(),
            imported: self.cluster.services(),
            endpoints: self.cluster.endpoints(),
            refused: self.refusals.services(),
            refused_instances: self.refusals.instances(),
            pending: self.queue.queued()
                + self.in_flight()
                + self.delayed.len()
                + self.refreshes.waiting.len()
                + self.pods.waiting.len()
                + self.adoptions.pending(),
        }
    }

    fn push_all(&mut self, keys: impl IntoIterator<Item = ServiceKey>) {
        keys.into_iter().for_each(|key| self.push(key));
    }

    /// Plans a Service again. Those that have instances and no endpoints come first.
    fn push(&mut self, key: ServiceKey) {
        let is_urgent = self.claims.first(&key).is_some() && !self.cluster.has_endpoints(&key);
        let import = self.import_of(&key);
        self.queue.push(key, import, is_urgent);
    }

    fn plan_everything(&mut self) {
        if self.is_ours.is_some() {
            self.remember_all();
            self.guard_state.instances_changed(self.cluster.ours());
            self.push_all(self.keys());
            self.push_all(Vec::from_iter(self.pods.omitted.keys().cloned()));
        }
    }

    /// Processes everything that has arrived since the last plan.
    fn catch_up(&mut self) {
        for (index, directory) in std::mem::take(&mut self.resolved) {
            self.update_claims(index, &[directory].into(), None);
        }
        self.record_confirmed_losses();
        self.update_holds();
        self.make_room();
        if std::mem::take(&mut self.has_freed_address) {
            self.push_all(self.refusals.of(ImportReason::ServiceAddress));
        }
    }

    fn position(&self, import: &str) -> Option<usize> {
        self.registries.iter().position(|registry| registry.import().name == import)
    }

    /// The import whose rate limit applies to the writes of a Service, by its position.
    fn import_of(&self, key: &ServiceKey) -> Option<usize> {
        let claimed = || self.claims.first(key).map(|(claim, _)| claim.import);
        self.cluster.import_of(key).and_then(|name| self.position(name)).or_else(claimed)
    }

    /// Processes the result of a read after an event that arrived at `event_time`. Returns the directories that have
    /// changed.
    fn apply_finding(
        &mut self,
        index: usize,
        finding: Finding,
        event_time: Option<Duration>,
    ) -> BTreeSet<ZnodePath> {
        if matches!(finding, Finding::Everything { .. }) {
            self.guard_state.read(index);
        }
        let was_known = self.registries[index].is_known();
        let changed = self.registries[index].found(finding);
        self.has_new_names |= !changed.is_empty() && self.registries[index].import().resolve_names;
        self.update_claims(index, &changed, event_time);
        if !was_known && self.registries[index].is_known() {
            let import = &self.registries[index].import().name;
            tracing::info!(target: LOG_TARGET, import, "read the whole registry");
            self.plan_everything();
        }
        changed
    }

    fn update_claims(
        &mut self,
        index: usize,
        directories: &BTreeSet<ZnodePath>,
        event_time: Option<Duration>,
    ) {
        let Some(is_ours) = self.is_ours.as_deref() else { return };
        let is_ignored =
            |path: &ZnodePath, session| is_ours(path, session) || self.guard_state.is_revived(path, session);
        let registry = &self.registries[index];
        let mut changed = BTreeSet::new();
        for directory in directories {
            let mut claimed = self.claims.update(index, registry, directory, is_ignored);
            claimed.extend(self.claims.update_published(index, registry, directory, is_ours));
            if let Some(event_time) = event_time {
                for key in &claimed {
                    self.event_times.entry(key.clone()).or_insert(event_time);
                }
            }
            // Services imported from this directory may have no claim any more, but must be planned too.
            let others = self.cluster.of_directory(directory).cloned();
            changed.extend(claimed.into_iter().chain(others));
        }
        for directory in directories {
            changed.extend(self.record_refusals(index, directory));
        }
        self.refusals.log(self.registries[index].import());
        self.guard_state.instances_changed(changed.iter().cloned());
        self.push_all(changed);
    }

    /// Whether instances or published pods have the name of this Service.
    fn is_registered(&self, key: &ServiceKey) -> bool {
        !self.claims.of(key).is_empty() || !self.claims.published(key).is_empty()
    }

    /// Records the instances of a directory that are not imported. Returns the Services that have new refusals.
    fn record_refusals(&mut self, index: usize, directory: &ZnodePath) -> BTreeSet<ServiceKey> {
        let Some(is_ours) = &self.is_ours else { return BTreeSet::new() };
        let registry = &self.registries[index];
        let mut refused = Vec::new();
        for (path, session, denied) in registry.not_imported(directory) {
            if !is_ours(&path, session) {
                refused.push((path, denied));
            } else if !registry.import().election {
                let key = registry.import().service_of(&denied.service);
                let is_reached = match self.cluster.service(&key) {
                    Some(ObservedService::Ours(service) | ObservedService::Elsewhere(service)) => {
                        !service.has_selector
                    }
                    Some(ObservedService::Foreign(_)) => false,
                    None => registry.is_listed(directory),
                };
                refused.extend(is_reached.then(|| (path, of_published_pod(denied))));
                self.refused_pods.entry(key).or_default().insert((index, directory.clone()));
            }
        }
        self.refusals.found(index, registry.import(), directory, refused)
    }

    /// The instances that are not imported, each with the position of its import.
    pub fn refused_instances(&self) -> impl Iterator<Item = (usize, &ZnodePath, &Denied)> {
        self.refusals.each_instance()
    }

    /// Plans these Services again if they concern us.
    fn replan_changed(&mut self, keys: BTreeSet<ServiceKey>) {
        if self.is_ours.is_none() {
            return;
        }
        for key in keys {
            for (index, directory) in self.refused_pods.remove(&key).unwrap_or_default() {
                let refused = self.record_refusals(index, &directory);
                self.refusals.log(self.registries[index].import());
                self.push_all(refused);
            }
            let is_ours = self.cluster.import_of(&key).is_some();
            let is_gone = !self.cluster.has_service(&key);
            self.has_freed_address |= is_gone;
            if !is_ours {
                self.idle.mark_changed();
            }
            let is_tracked = || {
                self.refusals.has(&key)
                    || self.idle.is_idle(&key)
                    || self.is_registered(&key)
                    || self.contested(&key).is_some()
            };
            if is_ours || is_gone || is_tracked() || !self.cluster.state(&key).slices.is_empty() {
                self.push(key);
            }
        }
    }

    /// Plans a Service, and returns the changes that are not in backoff.
    fn plan(&mut self, key: &ServiceKey) -> Vec<ObjectChange> {
        self.remember(key);
        self.record_evidence(key);
        let state = self.cluster.state(key);
        let (kept, held_until) = self.kept_endpoints(key, &state);
        let pods = self.own_pods(key);
        let mut planned = self.planned(key, &state, &kept, &pods);
        let contested = self.contested(key);
        if contested.is_some() {
            // The remedy for a foreign Service would leave the other bridge's endpoints in place.
            planned.refused.retain(|refusal| !matches!(refusal, ImportRefusal::Foreign(_)));
        }
        let not_adopted = contested.and_then(|contested| self.adoption_failure(key, contested));
        let claim = self.claims.first(key).map(|(claim, _)| claim.import);
        let is_full = planned.refused.iter().any(|refusal| refusal.reason() == ImportReason::TooManyServices);
        self.idle.set_waiting(key, claim.filter(|_| is_full));
        if planned.stays.is_some_and(|time| time != UNTIL_EVICTED) && !self.idle.is_idle(key) {
            self.report_renaming(key, &state);
        }
        let is_unclaimed = !self.is_registered(key) && self.cluster.import_of(key).is_some();
        let kept_until = self.idle.record_plan(key, &planned, is_unclaimed, self.now);
        if state.service.is_some() {
            let is_deleted = |change: &ObjectChange| matches!(change, ObjectChange::DeleteService { .. });
            let is_expired = self.idle.has(key) && planned.changes.iter().any(is_deleted);
            self.claims.memory.update(key, |name| name.is_expired = is_expired);
        }

        if planned.changes.is_empty() {
            planned.changes = self.refresh(key, &state);
        }
        let inherited_hash = self.cluster.details(key).inherited_hash();
        let Admitted { changes, retry } =
            self.backoff.admit(key, planned.changes, &state, inherited_hash, self.now);
        planned.changes = changes;
        match retry {
            Some(_) => self.delayed.insert(key.clone()),
            None => self.delayed.remove(key),
        };
        let review = self.backoff.review(key).filter(|time| *time > self.now);
        self.queue
            .deadlines
            .set(key.clone(), [held_until, kept_until, retry, review].into_iter().flatten().min());
        // A Service that is created now is planned again, and then an Event can be about it.
        if state.service.is_some() || planned.changes.is_empty() {
            let caveats = state.service.as_ref().map(|service| self.caveats(key, Some(service)));
            self.refusals.report_caveats(key, state.service.as_ref(), caveats.unwrap_or_default());
            let failure = not_adopted.or_else(|| self.backoff.failure(key));
            self.refusals.report(key, state.service.as_ref(), planned.refused, failure);
        } else if let Some(import) = claim {
            self.creating.insert(key.clone(), import);
        }
        planned.changes
    }

    fn planned(&self, key: &ServiceKey, state: &State, kept: &KeptEndpoints, pods: &OwnPods) -> ImportPlan {
        let context = ImportContext {
            has_room: &|index| self.free_slots(index) > 0,
            is_virtual: &|ip| self.cluster.is_virtual(ip),
            is_over: &|time| self.idle.is_expired_or_evicted(key, time, self.now),
            keeps: !kept.is_empty(),
            joins_elsewhere: &|import| self.cluster.joins_elsewhere(import),
        };
        let inputs = PlanInputs { kept, details: self.cluster.details(key), pods };
        plan_with(key, &self.claims, &self.registries, state, &context, inputs)
    }

    /// How many more Services an import may have.
    fn free_slots(&self, index: usize) -> usize {
        let import = self.registries[index].import();
        // The watch may report a new Service before the response to its creation arrives. Do not count it twice.
        let is_new = |key: &ServiceKey| !self.cluster.has_service(key);
        let creating = self.creating.iter().filter(|&(key, &of)| of == index && is_new(key)).count();
        import.max_services.saturating_sub(self.cluster.count(import) + creating)
    }

    /// Plans Services again that were refused because of `maxServices`, or that must make room for those.
    fn make_room(&mut self) {
        let mut idle = std::mem::take(&mut self.idle);
        let is_spare = |key: &ServiceKey, index: usize| {
            // One with refused instances may have an outage, whose page would end with it.
            self.cluster.is_of(key, self.registries[index].import())
                && !self.cluster.has_endpoints(key)
                && self.refusals.instances_of(key).next().is_none()
        };
        let due = idle.take_due(|index| self.free_slots(index), is_spare);
        self.idle = idle;
        self.push_all(due);
    }

    /// Warns the clients of a Service whose instances have another Service now.
    fn report_renaming(&mut self, key: &ServiceKey, state: &State) {
        let (Some(ObservedService::Ours(ours)), Some(index)) = (&state.service, self.import_of(key)) else {
            return;
        };
        let import = self.registries[index].import();
        if let Some((name, _)) = self.claims.renamed(index, import, ours) {
            let message = format!(
                "its instances are imported as {name} now; move its clients there. This Service keeps following the \
                 instances, and is deleted after the import's keepFor ({:#})",
                jiff::SignedDuration::try_from(import.keep_for).unwrap_or(jiff::SignedDuration::MAX)
            );
            self.refusals.warn(key, warning(key, state.service.as_ref(), None, "Renamed", message));
        }
    }
}

/// Adds the remedy to the refusal of a pod that this bridge publishes.
fn of_published_pod(denied: Denied) -> Denied {
    let remedy = match denied.reason {
        ImportReason::AddressNotAllowed => ": add the range of its network to the import's addresses",
        ImportReason::PortNotAllowed => ": add the port to the import's ports",
        _ => "",
    };
    let why = format!(
        "{}. This bridge publishes it, and callers of the Service do not reach it{remedy}",
        denied.why
    );
    Denied { why, ..denied }
}
