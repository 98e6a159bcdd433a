//! Decides what the bridge does. Its inputs are observations, responses, events and the time. Its outputs are
//! changes to write, znodes to read, and the time when it must be called again.
//!
//! ```text
//!   Store ──observed──┐                    ┌── next ─▶ Planned ──(written)──▶ written
//!   ZooKeeper ─event──┼─▶ Ledger           ├── take_pending_reads ──(read)─▶ on_read
//!   time ──run_due────┘   Directories ─────┴── deadline
//! ```
//!
//! A plan has five steps: *resolve* the publications, compute the *desired* znodes, *diff* them with the
//! ledger, *limit* the changes (`limit.rs`), and *record* them in the ledger. Each step that keeps a znode gives it a
//! [`KeepReason`].
//!
//! Two callers in `zoobridge-controllers` carry out its decisions: the leader, and the dry run, which simulates writes.

mod pods;
mod recovery;
mod unready;

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use zk_wire::codes::EventType;
use zk_wire::ids::SessionId;
use zk_wire::reply::WatcherEvent;

use super::audit::Audit;
use super::directories::Directories;
use super::event::{PoolEvent, RegistrationEvent};
use super::exports::Exports;
use super::groups::GroupPlanner;
use super::guard::{Applied, PublishGuard, Withdrawal};
use super::ledger::{Counts, Drift, LeafRead, Ledger, OwnerChange, Settled};
use super::limit::Limits;
use super::outcome::{End, Outcome};
use super::owned::{DirtyZnode, InheritedLeaves, LeafLists, ReadResult};
use super::postponed::Postponed;
use super::store::StoreView;
use crate::exports::{Comparison, Grants, Resolution};
use crate::groups::Groups;
use crate::guard::{Hold, NO_SLICES};
use crate::model::{Known, MemberSource, Service, ServiceKey, SharedZnode, Slice, ZnodePath};
use crate::owner::Owner;
use crate::publish::budget::{Size, Usage};
use crate::publish::{
    Desired, DirectoryState, Drains, Explained, ExportSource, FirstReady, KeepReason, KeptStatus, KeptZnodes,
    Overlay, PlanContext, PublicationResolver, Refusal, Roots, WarmUp, awaits_slices, revoked_directories,
};
use crate::queue::Deadlines;
use crate::rules::{Policy, Rules};
use unready::serving_directories;

pub use pods::{RegistrationState, ServicePods};

/// The bridge's view of Kubernetes and ZooKeeper, and its pending work.
#[derive(Debug)]
pub struct Planner {
    /// The current rules. Change them with [`Planner::set_rules`].
    pub rules: Rules,
    /// The root of each format.
    pub roots: Roots,
    /// Which owner holds which leaf.
    pub ledger: Ledger,
    /// The filters that postpone changes.
    pub limits: Limits,
    directories: Directories,
    groups: GroupPlanner,
    /// The holds and the last known good requests.
    pub guard: PublishGuard,
    /// What pods export.
    pub exports: Exports,
    /// Compares what pods register themselves with what the bridge would publish.
    pub comparison: Comparison,
    /// What each Service and namespace takes of its budget.
    usage: Usage,
    /// The draining endpoints of each Service that has any.
    draining: HashMap<ServiceKey, Drains>,
    /// Since when endpoints have been ready, for Services that publish this time to their consumers.
    first_ready: HashMap<ServiceKey, FirstReady>,
    /// The start of the planner's clock, in milliseconds since 1970. `None` in a dry run, where nothing is written.
    began_ms: Option<i64>,
    /// How many znodes the last plan of each owner has kept, for owners that have any.
    kept: BTreeMap<Owner, BTreeMap<KeepReason, usize>>,
    /// When to search for reused addresses again.
    next_search: Duration,
    alarms: Deadlines<Alarm>,
    /// The progress of the audit.
    pub audit: Audit,
    is_synced: bool,
    /// The Services with a new request that has no Event yet.
    unannounced: HashMap<ServiceKey, NewRequest>,
    /// Whether the previous leader has left leaves without records, so that their requests only seem new.
    is_upgraded: bool,
}

/// A new request of a Service.
#[derive(Debug)]
struct NewRequest {
    /// Its directories, for a message.
    directories: String,
    /// See [`Planned::waits`].
    waits: bool,
}

/// An owner that was planned.
#[derive(Debug)]
pub struct Planned {
    /// The Service or group.
    pub owner: Owner,
    /// The change to write; `None` if the owner is in sync. Report its result with [`Planner::written`].
    pub change: Option<OwnerChange>,
    /// Leaves that are omitted because other clients have registered the same endpoints, each with the foreign znode.
    pub foreign: BTreeMap<ZnodePath, ZnodePath>,
    /// Whether a leaf is omitted only until a read completes. Then another plan follows.
    pub waits: bool,
    /// The znodes that stay although Kubernetes and the rules do not ask for them.
    pub kept: KeptZnodes,
}

/// Everything that a leader's planner has and that of a dry run may lack.
pub struct Leading {
    /// Which kinds of writes are allowed.
    pub policy: Policy,
    /// The groups to publish.
    pub groups: Groups,
    /// The holds and the last known good requests.
    pub guard: PublishGuard,
    /// What pods export.
    pub exports: Exports,
    /// The start of the planner's clock, in milliseconds since 1970.
    pub began_ms: i64,
}

/// A znode to read. Report the result with [`Planner::on_read`].
#[derive(Debug, PartialEq, Eq)]
pub enum PendingRead {
    /// One of our leaves, or a leaf that a Service wants.
    Leaf(LeafRead),
    /// A possibly foreign znode in one of our directories.
    Foreign(ZnodePath),
}

/// Scheduled work. Each value has one deadline. Backoffs of writes are in the ledger, so no alarm replaces one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Alarm {
    /// Plan this owner again, since an endpoint has drained long enough, or a member has timed out. Each plan returns
    /// its next such time, so only the earliest is kept.
    Replan(Owner),
    /// Retry the failed read of this leaf.
    ReadLeaf(ZnodePath),
    /// Retry the failed read of this possibly foreign znode.
    ReadForeign(ZnodePath),
    /// Retry the failed read of the sessions' lists.
    ReadLists,
    /// Read the next batch of znodes, even if no watch has reported anything.
    Audit,
}

/// The delay before a failed read is retried.
const READ_RETRY_DELAY: Duration = Duration::from_millis(500);

impl PendingRead {
    /// What the session pool needs for the read.
    pub fn dirty(&self) -> DirtyZnode {
        match self {
            PendingRead::Leaf(read) => read.dirty.clone(),
            PendingRead::Foreign(path) => {
                DirtyZnode { path: path.clone(), believed: None, via: None, wants_data: true }
            }
        }
    }
}

impl Planner {
    /// A planner that has inherited these leaves.
    pub fn new(rules: Rules, roots: Roots, inherited: InheritedLeaves, audit: Audit) -> Self {
        let mut alarms = Deadlines::default();
        alarms.set(Alarm::Audit, Some(Duration::ZERO));
        Planner {
            rules,
            ledger: Ledger::new(roots.clone(), inherited),
            directories: Directories::new(roots.clone()),
            groups: GroupPlanner::default(),
            guard: PublishGuard::default(),
            exports: Exports::default(),
            comparison: Comparison::default(),
            roots,
            usage: Usage::default(),
            draining: HashMap::new(),
            first_ready: HashMap::new(),
            began_ms: None,
            kept: BTreeMap::new(),
            next_search: Duration::ZERO,
            limits: Limits::default(),
            alarms,
            audit,
            is_synced: false,
            unannounced: HashMap::new(),
            is_upgraded: false,
        }
    }

    /// Makes it the planner of a leader, with all safeguards.
    pub fn leading(self, Leading { policy, groups, guard, exports, began_ms }: Leading) -> Self {
        let limits = Limits::new(policy, self.rules.coalesce_for());
        let exports = exports.with_clock(began_ms);
        Planner { limits, guard, exports, began_ms: Some(began_ms), ..self.with_groups(groups, began_ms) }
    }

    /// Also publishes these groups. Its clock began at this time, in milliseconds since 1970.
    pub fn with_groups(self, groups: Groups, began_ms: i64) -> Self {
        let groups = GroupPlanner::new(groups, began_ms);
        let directories = groups.directories().map(|(path, source)| (path, Owner::Group(source))).collect();
        Planner { ledger: self.ledger.with_groups(directories), groups, ..self }
    }

    /// Whether the initial lists are complete. Nothing is planned before.
    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// Queues owners that may have changed for a plan.
    pub fn observed(&mut self, changed: impl IntoIterator<Item = Owner>) {
        for owner in changed {
            self.ledger.push(owner);
        }
    }

    /// Processes a change of a group's members, even while its plan waits for a write. `is_attached` is whether all
    /// sessions are.
    pub fn members_changed(&mut self, source: &MemberSource, store: &impl StoreView, is_attached: bool) {
        match source {
            MemberSource::Nodes if failpoints::is_active("ignores-recovery") => {}
            MemberSource::Nodes => self.groups.forget_recovered(store),
            MemberSource::Lease(_) if !is_attached => self.ledger.require_lists(),
            MemberSource::Lease(_) => {}
        }
    }

    /// Processes an event of the staging root.
    pub fn staged(&mut self, event: RegistrationEvent) {
        let services = self.exports.staged(event).into_iter().filter(|_| self.is_synced);
        services.for_each(|key| self.ledger.push(Owner::Service(key)));
    }

    /// Processes an event of the roots that consumers read.
    pub fn self_registered(&mut self, event: RegistrationEvent) {
        let services = match event {
            RegistrationEvent::Begin => return self.comparison.registrations.begin(),
            RegistrationEvent::Unreadable(..) => return,
            RegistrationEvent::Found(found) => self.comparison.found(found),
            RegistrationEvent::Complete => self.comparison.complete(),
        };
        services.into_iter().for_each(|key| self.ledger.push(Owner::Service(key)));
    }

    /// When the store is complete for the first time, queues all Services for a plan. Returns whether that
    /// happened.
    pub fn sync(&mut self, store: &impl StoreView, now: Duration) -> bool {
        if self.is_synced || !store.is_synced() {
            return false;
        }
        self.is_synced = true;
        self.usage = std::mem::take(&mut self.guard.inherited_usage);
        self.is_upgraded = !self.guard.has_records() && self.ledger.hosts().next().is_some();
        self.decide_rules(store, now);
        // This is the order of the writes that a dry run prints.
        let mut all: Vec<_> = store.listed_sources().map(Owner::Group).collect();
        all.sort_by_cached_key(Owner::to_string);
        all.extend(
            store
                .keys()
                .chain(self.guard.remembered())
                .chain(self.exports.services())
                .map(Owner::Service)
                .collect::<BTreeSet<_>>(),
        );
        self.ledger.synced(&all.iter().cloned().collect());
        self.observed(all);
        true
    }

    /// Replaces the rules and queues all Services for a plan.
    pub fn set_rules(&mut self, rules: Rules, store: &impl StoreView, now: Duration) {
        self.rules = rules;
        if self.is_synced {
            self.decide_rules(store, now);
            self.observed(store.keys().map(Owner::Service));
        }
    }

    /// Accepts or holds the current rules. All Services must be planned again afterwards.
    fn decide_rules(&mut self, store: &impl StoreView, now: Duration) {
        let change = self.guard.rules_before(&self.rules, &self.roots).map(|previous| {
            let withdrawal = self.withdrawal(store, &previous, now);
            (previous, withdrawal)
        });
        self.guard.rules_changed(Applied::new(&self.rules, &self.roots), change, now);
    }

    /// What the current rules withdraw of what these rules publish, including the unready endpoints that are kept.
    fn withdrawal(&self, store: &impl StoreView, previous: &Rules, now: Duration) -> Withdrawal {
        let mut withdrawal = Withdrawal::default();
        for key in self.guard.recorded() {
            let Known::Known((Some(service), slices)) = store.get(key) else { continue };
            let with_kept = self.slices_with_kept(store, key, now);
            let slices = with_kept.as_ref().map_or(slices, |slices| slices.iter().collect());
            let resolution = self.resolve_under(store, service, &slices, Some(previous), now);
            withdrawal.published += resolution.published;
            withdrawal.withdrawn += resolution.withdrawn;
            if resolution.withdrawn > 0 {
                withdrawal.services.insert(key.clone());
                let remaining =
                    self.resolve_under(store, service, &slices, None, now).names(service, &self.roots);
                let lost =
                    resolution.names(service, &self.roots).into_iter().find(|name| !remaining.contains(name));
                withdrawal.lost.extend(lost.map(|name| (key.clone(), name)));
            }
        }
        if withdrawal.withdrawn > 0 {
            withdrawal.typo =
                self.rules.unmatched_addition(previous, &Vec::from_iter(store.services()), |service| {
                    let slices = Vec::from_iter(store.slices_of(&service.key).map(|(slice, _)| slice));
                    self.resolve_under(store, service, &slices, None, now).requested_names()
                });
        }
        withdrawal
    }

    /// Ends the holds that have lost their cause or expired. Call it after observations and before their plans, and
    /// regularly.
    pub fn decide_holds(&mut self, store: &impl StoreView, now: Duration) {
        if self.ledger.all_planned() {
            self.guard.forget_inherited();
        }
        self.drop_displaced(store, now);
        if self.guard.expire_rules(now) {
            self.decide_rules(store, now);
            self.observed(store.keys().map(Owner::Service));
        }
    }

    /// Ends a hold that an operator has confirmed.
    pub fn confirm(&mut self, hold: &Hold, now: Duration) {
        let released = self.guard.confirm(hold, now);
        self.observed(released.into_iter().map(Owner::Service));
    }

    /// Suspends or resumes deletions. They are suspended while the API server is unavailable, since the replacements
    /// are unknown.
    pub fn set_deletions_suspended(&mut self, is_suspended: bool, now: Duration) {
        self.limits.is_api_unavailable = is_suspended;
        if is_suspended {
            self.groups.api_unavailable(now);
        }
        let resumed = self.limits.take_resumed();
        self.observed(resumed);
    }

    /// Plans the next owner that is due.
    pub fn next(&mut self, store: &impl StoreView, now: Duration) -> Option<Planned> {
        loop {
            for directory in self.directories.take_unlisted() {
                // The next plan that wants this directory checks and lists it again.
                self.ledger.deleted(directory.as_str());
            }
            let due = self.directories.take_due();
            self.observed(due.into_iter().map(Owner::Service));
            match self.ledger.pop_due() {
                Some(owner) => {
                    if let Some(planned) = self.plan(store, owner, now) {
                        return Some(planned);
                    }
                }
                None if self.ledger.all_planned() && self.directories.all_planned() => {}
                None => return None,
            }
        }
    }

    /// `None` if the owner's desired state is unknown.
    fn plan(&mut self, store: &impl StoreView, owner: Owner, now: Duration) -> Option<Planned> {
        let (desired, kept) = match &owner {
            Owner::Service(key) => self.plan_service(store, key, now)?,
            Owner::Group(source) => {
                (self.groups.plan(store, source, now, &|path| self.ledger.has(path))?, KeptZnodes::new())
            }
            Owner::Nobody => Default::default(),
        };
        Some(self.change(owner, desired, kept, now))
    }

    /// Resolves the publications of a Service, and returns its desired znodes and those of them that are only kept.
    fn plan_service(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        now: Duration,
    ) -> Option<(Desired, KeptZnodes)> {
        let Known::Known((service, slices)) = store.get(key) else { return None };
        let source = service.map_or(ExportSource::Service, |service| self.guard.source(service, &self.rules));
        let wake = match service {
            // The pods are still there, and keep their exports.
            Some(service) if awaits_slices(service, &slices) && self.may_have_leaves(key, NO_SLICES, now) => {
                None
            }
            Some(service) if source != ExportSource::Service => {
                let with_kept = self.slices_with_kept(store, key, now);
                let slices =
                    with_kept.as_ref().map_or_else(|| slices.clone(), |slices| slices.iter().collect());
                let grants = Grants::new(service, &self.rules, self.guard.held_rules(), store.nodes());
                self.exports.follow_clock(self.guard.began_ms);
                self.exports.update(store, &grants, &slices, source, &mut self.comparison, now)
            }
            _ => {
                self.exports.forget(key);
                None
            }
        };
        let due = self.exports.take_due();
        self.observed(due.into_iter().map(Owner::Service));
        let recorded = self.guard.last_good(key).directories();
        let found = service.map(|service| {
            self.skip_warm_up(store, service, &slices, &recorded);
            let mut resolution = self.resolve(store, service, &slices, now);
            resolution.last_good.set_directories(recorded.clone());
            (service, resolution)
        });
        self.guard.revocations.planned(key, |directory, name| {
            let Some((service, resolution)) = &found else { return false };
            let names = resolution.names(service, &self.roots);
            !names.iter().any(|(path, published)| path.as_str() == directory && published == name)
        });
        let resolution = found.as_ref().map(|(_, resolution)| resolution);
        let is_recreated =
            service.is_some_and(|service| self.ledger.replace_uid(Owner::Service(key.clone()), &service.uid));
        if self.guard.planned(key, resolution.map(|resolution| &resolution.last_good)) || is_recreated {
            self.requested(key, resolution);
        }
        let kept_publications = resolution.map(|resolution| resolution.kept(&self.roots)).unwrap_or_default();
        let (mut desired, size) = found
            .map(|(service, resolution)| self.desired_for(store, service, &slices, resolution, now))
            .unwrap_or_default();
        let mut kept = kept_publications.leaves(&desired, &self.roots);
        if source != ExportSource::Registration {
            self.compare(store, key, &slices, &mut desired, now);
        }
        if let Some(service) =
            service.filter(|_| !desired.undetermined.is_empty() && !failpoints::is_active("keeps-revoked"))
        {
            // An undetermined leaf stays only while its name is granted.
            let rules: Vec<_> = [&self.rules].into_iter().chain(self.guard.held_rules()).collect();
            let is_published = |directory| desired.companions.contains(&SharedZnode::directory(directory));
            let leaves = self.ledger.leaves_of(key).filter(|leaf| !leaf.parent().is_some_and(is_published));
            let revoked = revoked_directories(service, &slices, leaves, &rules, &self.roots);
            desired.denied.extend(revoked);
        }
        let serving = serving_directories(&desired, |path| Some(self.roots.endpoint_of(path)?.1));
        self.update_outage(store, key, &desired, &serving, now);
        let (silent, size_with_silent) =
            service.map(|service| self.keep_silent(store, service, &mut desired, now)).unwrap_or_default();
        let reserved_until =
            self.usage.planned(key, size_with_silent.unwrap_or(size), &desired.refusals, now);
        if self.usage.is_contending(key) {
            let due = self.usage.share_among(&self.directories.peers(key, &desired));
            self.observed(due.into_iter().map(Owner::Service));
        }
        let hosts: BTreeSet<_> =
            silent.keys().filter_map(|path| Some(self.roots.endpoint_of(path)?.1)).collect();
        let hold_ends = self.guard.kubelets.planned(key, hosts.len(), now);
        kept.extend(silent);
        self.await_slices(store, key, &slices, &mut desired, now);
        self.guard.record_expiry(key);
        self.record_directories(key, &recorded, &desired);
        desired.wake = [desired.wake, wake, hold_ends, reserved_until].into_iter().flatten().min();
        self.directories.planned(key, &desired, &serving);
        if let Some(request) = self.unannounced.get_mut(key) {
            request.waits = desired.waits;
        }
        if desired.draining.is_empty() {
            self.draining.remove(key);
        } else {
            self.draining.insert(key.clone(), desired.draining.clone());
        }
        if desired.first_ready.is_empty() {
            self.first_ready.remove(key);
        } else {
            self.first_ready.insert(key.clone(), std::mem::take(&mut desired.first_ready));
        }
        Some((desired, kept))
    }

    /// Records the new request of a Service, which may no longer exist.
    fn requested(&mut self, key: &ServiceKey, resolution: Option<&Resolution>) {
        if resolution.is_none_or(|resolution| resolution.last_good.is_empty()) {
            self.usage.set(key, Size::default());
        }
        let wanted = resolution.into_iter().flat_map(Resolution::wanted);
        let directories = wanted.filter_map(|publication| {
            publication.target.directory(self.roots.0.get(&publication.viewed.format)?).ok()
        });
        let directories: BTreeSet<_> = directories.map(|directory| directory.to_string()).collect();
        if directories.is_empty() || (self.is_upgraded && !self.ledger.all_planned()) {
            self.unannounced.remove(key);
        } else {
            let directories = Vec::from_iter(directories).join(", ");
            self.unannounced.insert(key.clone(), NewRequest { directories, waits: true });
        }
    }

    /// The directories of a new request, once a complete plan has had no refusal. Each request is returned once.
    pub fn take_published(&mut self, key: &ServiceKey) -> Option<String> {
        if self.unannounced.get(key)?.waits || self.ledger.is_refused(&Owner::Service(key.clone())) {
            return None;
        }
        self.unannounced.remove(key).map(|request| request.directories)
    }

    /// Adds a refusal if endpoints register something else than the bridge would publish for them.
    fn compare(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        slices: &[&Slice],
        desired: &mut Desired,
        now: Duration,
    ) {
        let alone = store.service(key).filter(|_| !desired.theirs.is_empty()).map(|service| {
            let resolution = self.resolve(store, service, slices, now);
            self.with_context(store, key, now, |context| {
                let directory_state = |_: &ZnodePath| DirectoryState::nobody();
                self.within_budget(
                    service,
                    slices,
                    resolution,
                    &PlanContext { beside: &directory_state, ..*context },
                )
                .0
            })
        });
        let Some(alone) = alone else {
            return self
                .comparison
                .forget(key)
                .into_iter()
                .for_each(|key| self.ledger.push(Owner::Service(key)));
        };
        let (problem, others) = self.comparison.update(key, desired, &alone, &self.roots);
        desired.refusals.extend(problem.map(Refusal::Exports));
        others.into_iter().for_each(|key| self.ledger.push(Owner::Service(key)));
    }

    /// Diffs, limits and records the change that leads to the desired state.
    fn change(&mut self, owner: Owner, mut desired: Desired, mut kept: KeptZnodes, now: Duration) -> Planned {
        if let Some(wake) = desired.wake {
            self.alarms.no_later_than(Alarm::Replan(owner.clone()), wake);
        }
        let foreign = std::mem::take(&mut desired.theirs);
        let waits = desired.waits;
        let mut draft = self.ledger.diff(&owner, desired);
        // The leaves of a Service without slices are undetermined for a more specific reason.
        if owner.service().is_some_and(|key| self.guard.slices.is_waiting(key, now)) {
            draft.kept.values_mut().for_each(|reason| *reason = KeepReason::NoSlices);
        }
        self.limits.apply(&mut draft, &self.ledger, now);
        self.ledger.await_creates(&mut draft, |directory| self.directories.users(directory));
        kept.append(&mut draft.kept);
        self.kept.remove(&owner);
        if !kept.is_empty() {
            let counts = self.kept.entry(owner.clone()).or_default();
            kept.values().for_each(|reason| *counts.entry(*reason).or_default() += 1);
        }
        Planned { owner, change: self.ledger.record(draft), foreign, waits, kept }
    }

    /// The znodes that are kept, by reason.
    pub fn kept(&self) -> Vec<KeptStatus> {
        let counts = self
            .kept
            .iter()
            .flat_map(|(owner, counts)| counts.iter().map(move |(reason, znodes)| (owner, *reason, *znodes)));
        KeptStatus::sum(counts)
    }

    /// The deletions that wait, although Kubernetes and the rules ask for them.
    pub fn postponed(&self) -> Postponed {
        let coalesced = self.kept.iter().filter(|(_, counts)| counts.contains_key(&KeepReason::Coalesced));
        Postponed {
            unverified: self.limits.is_api_unavailable,
            coalesced: coalesced.map(|(owner, _)| owner.to_string()).collect(),
        }
    }

    /// The leaves and shared znodes that an owner should have.
    pub fn desired(&self, store: &impl StoreView, owner: &Owner, now: Duration) -> Desired {
        if let Owner::Group(source) = owner {
            let desired = self.groups.desired(store, source, now, &|path| self.ledger.has(path));
            return desired.unwrap_or_default().0;
        }
        let Some(Known::Known((Some(service), slices))) = owner.service().map(|key| store.get(key)) else {
            return Desired::default();
        };
        let (mut desired, _) =
            self.desired_for(store, service, &slices, self.resolve(store, service, &slices, now), now);
        self.keep_silent(store, service, &mut desired, now);
        desired
    }

    /// The publications of a Service, with those that it keeps.
    fn resolve(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        now: Duration,
    ) -> Resolution {
        self.resolve_under(store, service, slices, self.guard.held_rules(), now)
    }

    /// Like [`Planner::resolve`], as if a change from the `previous` rules were held.
    fn resolve_under(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        previous: Option<&Rules>,
        now: Duration,
    ) -> Resolution {
        let rules = &self.rules;
        let overlay = &Overlay::None;
        let last_good = &self.guard.last_good(&service.key);
        let source = ExportSource::of(service, rules, last_good);
        let partition = self.exports.partition(store, service, slices, rules, source, now);
        let resolver = PublicationResolver {
            service,
            overlay,
            slices,
            nodes: store.nodes(),
            rules,
            previous,
            last_good,
        };
        Resolution::new(resolver, partition)
    }

    /// The znodes of these publications, and their size.
    fn desired_for(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        resolution: Resolution,
        now: Duration,
    ) -> (Desired, Size) {
        self.with_context(store, &service.key, now, |context| {
            self.within_budget(service, slices, resolution, context)
        })
    }

    fn within_budget(
        &self,
        service: &Service,
        slices: &[&Slice],
        resolution: Resolution,
        context: &PlanContext<'_>,
    ) -> (Desired, Size) {
        let allowance = self.usage.allowance(&service.key, self.rules.budgets());
        let existing = |directories: &[ZnodePath]| {
            let inherited = directories.iter().flat_map(|directory| self.ledger.leaves_in(directory));
            self.ledger.leaves_of(&service.key).chain(inherited).collect()
        };
        resolution.desired_within(service, slices, context, allowance, existing)
    }

    /// See [`Resolution::names`].
    pub fn names(
        &self,
        store: &impl StoreView,
        key: &ServiceKey,
        now: Duration,
    ) -> BTreeSet<(ZnodePath, String)> {
        let Known::Known((Some(service), slices)) = store.get(key) else { return BTreeSet::new() };
        self.resolve(store, service, &slices, now).names(service, &self.roots)
    }

    /// Explains what happens to each endpoint of a Service. `None` if the Service does not exist.
    pub fn explain(&self, store: &impl StoreView, key: &ServiceKey, now: Duration) -> Option<Vec<Explained>> {
        let Known::Known((Some(service), slices)) = store.get(key) else { return None };
        let desired = self.desired(store, &Owner::Service(key.clone()), now);
        let resolution = self.resolve(store, service, &slices, now);
        Some(
            self.with_context(store, key, now, |context| {
                resolution.explain(service, &slices, context, &desired)
            }),
        )
    }

    fn with_context<T>(
        &self,
        store: &impl StoreView,
        key: &ServiceKey,
        now: Duration,
        with: impl FnOnce(&PlanContext<'_>) -> T,
    ) -> T {
        let recorded = LazyCell::new(|| self.guard.last_good(key).directories());
        let directory_state = |directory: &ZnodePath| {
            let state = self.directories.directory_state(key, directory, self.ledger.has_any_in(directory));
            DirectoryState { is_held: state.is_held || recorded.contains(directory.as_str()), ..state }
        };
        with(&PlanContext {
            rules: &self.rules,
            roots: &self.roots,
            nodes: store.nodes(),
            draining: self.draining.get(key).unwrap_or(&Drains::new()),
            now,
            warm_up: WarmUp {
                now_ms: self
                    .began_ms
                    .map_or(0, |began| began + i64::try_from(now.as_millis()).unwrap_or_default()),
                before: self.first_ready.get(key).unwrap_or(&FirstReady::new()),
                there: &|directory| self.ledger.first_ready(directory),
            },
            is_there: &|path| self.ledger.has(path),
            beside: &directory_state,
        })
    }

    /// Processes the result of a write. `is_live` says which sessions are still in the pool.
    pub fn written(
        &mut self,
        owner: &Owner,
        outcome: Outcome,
        now: Duration,
        is_live: impl Fn(SessionId) -> bool,
    ) {
        let Outcome { shared_znodes, listed, settled, refusals, end, wrote: _ } = outcome;
        let failed_at = (end == End::Again).then_some(now);
        if failed_at.is_some() {
            // These changes may have waited for a whole window already.
            self.limits.coalescer.skip_next_delay(owner);
        }
        // The deletions have freed capacity for the creates that were refused before them.
        let can_retry =
            refusals.iter().any(is_over_budget) && settled.values().any(|leaf| *leaf == Settled::Gone);
        listed.iter().for_each(|(directory, names)| self.ledger.directory_listed(directory, names));
        self.ledger.written(owner, shared_znodes, &settled, refusals, failed_at, is_live);
        self.observed(can_retry.then(|| owner.clone()));
        for (directory, names) in &listed {
            self.directories.listed(directory, names, |path| self.ledger.expects(path.as_str()));
        }
    }

    /// Processes an event of the session pool.
    pub fn on_pool_event(&mut self, event: PoolEvent) {
        match event {
            PoolEvent::Watch(WatcherEvent { kind, path, .. }) => match kind {
                EventType::NodeDeleted => {
                    self.ledger.deleted(&path);
                    self.directories.deleted(&path);
                }
                EventType::NodeDataChanged => {
                    self.ledger.changed(&path);
                    if !self.ledger.is_ours(&path) {
                        self.directories.noticed(&path);
                    }
                }
                EventType::NodeCreated if !self.ledger.expects(&path) => self.directories.noticed(&path),
                _ => {}
            },
            PoolEvent::Gap => self.ledger.gap(),
            PoolEvent::Resumed(_) => self.ledger.resumed(),
            PoolEvent::Expired(session) => self.ledger.expired(session),
        }
    }

    /// Takes up to `limit` znodes to read. Each is returned once.
    pub fn take_pending_reads(&mut self, limit: usize) -> Vec<PendingRead> {
        let mut pending_reads: Vec<_> =
            self.ledger.take_pending_reads(limit).into_iter().map(PendingRead::Leaf).collect();
        let foreign_reads = self.directories.take_pending_reads(limit - pending_reads.len());
        pending_reads.extend(foreign_reads.into_iter().map(PendingRead::Foreign));
        pending_reads
    }

    /// Processes the result of a read. Returns a value if another writer has changed one of our leaves. `is_live` says
    /// which sessions are still in the pool.
    pub fn on_read(
        &mut self,
        read: PendingRead,
        result: ReadResult,
        now: Duration,
        is_live: impl Fn(SessionId) -> bool,
    ) -> Option<Drift> {
        if result == ReadResult::Failed {
            let alarm = match read {
                PendingRead::Leaf(read) => Alarm::ReadLeaf(read.dirty.path),
                PendingRead::Foreign(path) => Alarm::ReadForeign(path),
            };
            self.alarms.no_later_than(alarm, now + READ_RETRY_DELAY);
            return None;
        }
        match read {
            PendingRead::Foreign(path) => {
                self.directories.seen(path, &result);
                None
            }
            // The session expired before the response arrived.
            PendingRead::Leaf(read) if matches!(result, ReadResult::Ours(owned) if !is_live(owned.session)) => {
                self.ledger.on_read(&read, ReadResult::Failed)
            }
            PendingRead::Leaf(read) => {
                if matches!(result, ReadResult::Theirs(_)) {
                    self.directories.noticed(read.dirty.path.as_str());
                }
                self.ledger.on_read(&read, result)
            }
        }
    }

    /// Processes the ephemerals of each session; `None` if reading them failed.
    pub fn listed(&mut self, lists: Option<LeafLists>, now: Duration) {
        match lists {
            Some(lists) => self.ledger.listed(lists.into_iter().collect()),
            None => self.alarms.no_later_than(Alarm::ReadLists, now + READ_RETRY_DELAY),
        }
    }

    /// When to call [`Planner::run_due`] at the latest.
    pub fn deadline(&self) -> Option<Duration> {
        [self.alarms.next(), self.ledger.deadline(), self.limits.coalescer.deadline()]
            .into_iter()
            .flatten()
            .min()
    }

    /// Runs the scheduled work that is due. Returns whether the counts may have changed.
    pub fn run_due(&mut self, now: Duration) -> bool {
        let mut has_run = self.ledger.deadline().is_some_and(|at| at <= now);
        self.ledger.retry_due(now);
        while let Some(owner) = self.limits.coalescer.pop_due(now) {
            self.ledger.push(owner);
            has_run = true;
        }
        while let Some(alarm) = self.alarms.pop_due(now) {
            has_run |= alarm != Alarm::Audit;
            match alarm {
                Alarm::Replan(owner) => self.ledger.push(owner),
                Alarm::ReadLeaf(path) => self.ledger.discard_read(&path),
                Alarm::ReadForeign(path) => self.directories.seen(path, &ReadResult::Failed),
                Alarm::ReadLists => self.ledger.want_lists(),
                Alarm::Audit => {
                    self.alarms.set(Alarm::Audit, Some(now + self.audit.tick()));
                    let share = self.audit.share(self.ledger.audited(), now);
                    if self.ledger.all_planned() && share > 0 {
                        self.audit.after = self.ledger.audit(self.audit.after.as_ref(), share);
                        has_run = true;
                    }
                }
            }
        }
        has_run
    }

    /// Whether each Service of the initial list has been planned, and every possibly foreign znode has been read.
    pub fn is_settled(&self) -> bool {
        self.ledger.all_planned() && self.directories.pending() == 0
    }

    /// Numbers for the status and the metrics. Counting is slow.
    pub fn counts(&self) -> Counts {
        let counts = self.ledger.counts();
        Counts { pending: counts.pending + self.directories.pending(), ..counts }
    }
}

fn is_over_budget(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::OverBudget { .. })
}
