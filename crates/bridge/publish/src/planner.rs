//! Decides what the bridge does. Its inputs are observations, responses, events and the time. Its outputs are
//! changes to write, znodes to read, and the time when it must be called again.
//!
//! ```text
//!   Store ──observed──┐                    ┌── next ─▶ Planned ──(written)──▶ written
//!   ZooKeeper ─event──┼─▶ Ledger           ├── take_pending_reads ──(read)─▶ on_read
//!   time ──run_due────┘   Directories ─────┴── deadline
//! ```
//!
//! Each concern owns its state, and the planner only calls them in order. `service.rs` has the steps that lead to the
//! desired leaves of a Service, and `Planner::change` those that lead from there to a write. `reports/` answers the
//! questions of the tools, the gates and the verdict, and changes no znode.
//!
//! Two callers in `zoobridge-controllers` carry out its decisions: the leader, and the dry run, which simulates writes.

mod event;
mod recovery;
mod reports;
mod service;
mod service_plan;
mod stored;

pub use event::PoolEvent;
pub use reports::{
    Condition, ListedPod, ListedPods, OtherProviders, PodOffers, RecordedDirectories, RegistrationState,
    RunningPod, ServicePods, UnpublishedRegistration, UnpublishedRegistrations, UnselectedPods,
    VerdictContext, unselected,
};
pub use stored::StoredState;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use zk_wire::codes::EventType;
use zk_wire::ids::SessionId;
use zk_wire::reply::WatcherEvent;
use zoobridge_model::guard::{Hold, NOT_REGISTERED};
use zoobridge_model::owner::Owner;
use zoobridge_model::queue::Deadlines;
use zoobridge_model::record::RecordKey;
use zoobridge_model::rules::{Policy, Rules};
use zoobridge_model::{MemberSource, ServiceKey, ZnodePath};

use crate::directories::Directories;
use crate::exports::{Comparison, Exports, RegistrationEvent};
use crate::groups::{GroupPlanner, Groups};
use crate::holds::{Applied, Holds, PodCheck, PodList, spare_moved};
use crate::keep::KeptZnodes;
use crate::leaves::{Desired, LeafState};
use crate::ledger::{
    Audit, Counts, DirtyZnode, Drift, End, InheritedLeaves, LeafLists, LeafRead, Ledger, Limits, Outcome,
    OwnerChange, ReadResult, Settled,
};
use crate::refusal::{Refusal, TrafficProblem};
use crate::request::{Percent, Requests};
use crate::roots::Roots;
use crate::split::SourceKind;
use crate::store::StoreView;
use crate::traffic::Traffic;
use reports::{INSTANCE_INTERVAL, Reports};

/// The bridge's view of Kubernetes and ZooKeeper, and its pending work.
#[derive(Debug)]
pub struct Planner {
    rules: Rules,
    roots: Roots,
    /// Nothing is written in a dry run, and no time passes.
    is_dry_run: bool,
    is_synced: bool,
    alarms: Deadlines<Alarm>,

    // The concerns, in the order of a plan.
    requests: Requests,
    exports: Exports,
    leaves: LeafState,
    groups: GroupPlanner,
    holds: Holds,
    directories: Directories,
    traffic: Traffic,
    ledger: Ledger,
    limits: Limits,
    audit: Audit,
    reports: Reports,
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
    pub stored: StoredState,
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
    /// Where another provider has its Dubbo 3 instance, if it has one. No watch reports its changes.
    Instance(ZnodePath),
}

/// Scheduled work. Each value has one deadline. Backoffs of writes are in the ledger, so no alarm replaces one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Alarm {
    /// Plan this owner again, since an endpoint has drained long enough, or a member has timed out. Each plan returns
    /// its next such time, so only the earliest is kept.
    Replan(Owner),
    /// The same for weights, warnings and retries, which may wait. See [`Ledger::push_review`].
    Review(Owner),
    /// Retry the failed read of this leaf.
    ReadLeaf(ZnodePath),
    /// Retry the failed read of this possibly foreign znode.
    ReadForeign(ZnodePath),
    /// Read the Dubbo 3 instance of another provider again.
    ReadInstance(ZnodePath),
    /// Retry the failed read of the sessions' lists.
    ReadLists,
    /// Read the next batch of znodes, even if no watch has reported anything.
    Audit,
}

/// The delay before a failed read is retried.
const READ_RETRY_DELAY: Duration = Duration::from_millis(500);
/// The delay before the refused rule of a share is retried.
const RULE_RETRY_DELAY: Duration = Duration::from_secs(30);

impl PendingRead {
    /// What the session pool needs for the read.
    pub fn dirty(&self) -> DirtyZnode {
        match self {
            PendingRead::Leaf(read) => read.dirty.clone(),
            PendingRead::Foreign(path) | PendingRead::Instance(path) => {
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
            is_dry_run: true,
            is_synced: false,
            alarms,
            requests: Requests::default(),
            exports: Exports::default(),
            leaves: LeafState::default(),
            groups: GroupPlanner::default(),
            holds: Holds::default(),
            directories: Directories::new(roots.clone()),
            traffic: Traffic::new(roots.clone()),
            ledger: Ledger::new(roots.clone(), inherited),
            limits: Limits::default(),
            audit,
            reports: Reports::default(),
            rules,
            roots,
        }
    }

    /// Makes it the planner of a leader, with all safeguards.
    pub fn leading(self, Leading { policy, groups, stored, exports, began_ms }: Leading) -> Self {
        let limits = Limits::new(policy, self.rules.coalesce_for());
        let exports = exports.with_clock(began_ms);
        let planner = self.with_groups(groups, began_ms).with_stored(stored);
        Planner { limits, exports, is_dry_run: false, ..planner }
    }

    /// Also publishes these groups. Its clock began at this time, in milliseconds since 1970.
    pub fn with_groups(self, groups: Groups, began_ms: i64) -> Self {
        let groups = GroupPlanner::new(groups, began_ms);
        let directories = groups.directories().map(|(path, source)| (path, Owner::Group(source))).collect();
        Planner { ledger: self.ledger.with_groups(directories), groups, ..self }
    }

    /// Restricts the kinds of writes, and lets coalesced changes wait for up to `coalesce_for`.
    pub fn with_limits(self, policy: Policy, coalesce_for: Duration) -> Self {
        Planner { limits: Limits::new(policy, coalesce_for), ..self }
    }

    /// Continues from these exports of pods.
    pub fn with_exports(self, exports: Exports) -> Self {
        Planner { exports, ..self }
    }

    /// Whether the initial lists are complete. Nothing is planned before.
    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// Queues owners that may have changed for a plan.
    pub fn observed(&mut self, changed: impl IntoIterator<Item = Owner>) {
        self.ledger.push_all(changed);
    }

    /// See [`Ledger::push_review`].
    fn review(&mut self, services: impl IntoIterator<Item = ServiceKey>) {
        services.into_iter().for_each(|key| self.ledger.push_review(Owner::Service(key)));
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

    /// The watches begin again after an outage of the API server. No member times out until its source is listed.
    pub fn relist_started(&mut self) {
        if !failpoints::is_active("counts-relist") {
            self.groups.relist_started();
        }
    }

    /// A list of a group's members is complete, whether or not they have changed.
    pub fn members_listed(&mut self, source: &MemberSource, store: &impl StoreView, now: Duration) {
        self.groups.listed(source, now);
        if *source == MemberSource::Nodes && !failpoints::is_active("ignores-short-outage") {
            self.groups.restart_changed_nodes(store, now);
        }
        // A member's `keepFor` may have ended during the list.
        self.observed([Owner::Group(source.clone())]);
    }

    /// Processes an event of the staging root.
    pub fn staged(&mut self, event: RegistrationEvent) {
        let concerns_all = matches!(event, RegistrationEvent::Complete);
        for key in self.exports.staged(event).into_iter().filter(|_| self.is_synced) {
            if concerns_all && !self.exports.has_unknown(&key) {
                self.ledger.push_last(Owner::Service(key));
            } else {
                self.ledger.push(Owner::Service(key));
            }
        }
    }

    /// Learns which znode below the staging root the bridge may not read, if any. That may be why pods seem to have no
    /// registration.
    pub fn set_denied(&mut self, path: Option<ZnodePath>) {
        let waiting = self.exports.set_denied(path);
        self.observed(waiting.into_iter().map(Owner::Service));
    }

    /// Processes an event of the roots that consumers read.
    pub fn self_registered(&mut self, event: RegistrationEvent) {
        let all = match event {
            RegistrationEvent::Begin => return self.exports.comparison.begin(),
            RegistrationEvent::Unreadable(..) => return,
            RegistrationEvent::Found(found) => {
                let changed = self.exports.comparison.found(found);
                return self.observed(changed.into_iter().map(Owner::Service));
            }
            RegistrationEvent::Complete => self.exports.comparison.complete(None),
            RegistrationEvent::Searched(addresses) => self.exports.comparison.complete(Some(addresses)),
        };
        self.review(all);
    }

    /// The roots that consumers read are no longer watched, since no Service needs them.
    pub fn forget_self_registrations(&mut self) {
        self.exports.comparison = Comparison::default();
    }

    /// See [`Comparison::refresh_addresses`].
    pub fn refresh_addresses_to_search(&mut self) -> BTreeSet<IpAddr> {
        self.exports.comparison.refresh_addresses()
    }

    /// The addresses of a Service's endpoints that register themselves, or may do so.
    pub fn addresses_to_search(&self, key: &ServiceKey) -> BTreeSet<IpAddr> {
        self.exports.comparison.addresses_of(key).collect()
    }

    /// When the store is complete for the first time, queues all Services for a plan. Returns whether that
    /// happened.
    pub fn sync(&mut self, store: &impl StoreView, now: Duration) -> bool {
        if self.is_synced || !store.is_synced() {
            return false;
        }
        self.is_synced = true;
        self.requests.are_unrecorded = !self.holds.has_records() && self.ledger.hosts().next().is_some();
        self.decide_rules(store, now);
        // This is the order of the writes that a dry run prints.
        let mut all: Vec<_> = store.listed_sources().map(Owner::Group).collect();
        all.sort_by_cached_key(Owner::to_string);
        all.extend(
            store
                .keys()
                .chain(self.requests.recorded().cloned())
                .chain(self.holds.remembered())
                .chain(self.exports.services())
                .map(Owner::Service)
                .collect::<BTreeSet<_>>(),
        );
        self.ledger.synced(&all.iter().cloned().collect());
        let is_takeover = !self.is_dry_run && self.ledger.znodes() > 0;
        self.limits.is_taking_over = is_takeover;
        for owner in all {
            if is_takeover && owner.service().is_none() {
                self.ledger.prefer(owner);
            } else {
                self.changed(store, owner);
            }
        }
        true
    }

    /// Queues an owner for a plan. A new leader begins with the published Services that have gained an endpoint.
    pub fn changed(&mut self, store: &impl StoreView, owner: Owner) {
        if self.limits.is_taking_over && owner.service().is_some_and(|key| self.has_new_endpoint(store, key))
        {
            self.ledger.prefer(owner);
        } else {
            self.ledger.push(owner);
        }
    }

    /// Like [`Planner::changed`], for an event of the Service object. A new share renames all leaves of the Service, so it
    /// must not delay the removals of others.
    pub fn service_changed(&mut self, store: &impl StoreView, owner: Owner) {
        if let Some(key) = owner.service() {
            // It may be the backend of a route.
            self.source_changed(store, SourceKind::HttpRoute, Some(&key.namespace));
        }
        let Some(service) = owner.service().and_then(|key| store.service(key)) else {
            return self.changed(store, owner);
        };
        if let Some((directory, _)) = service.import_source().filter(|_| !self.traffic.is_unused()) {
            let users =
                ZnodePath::new(directory).map(|path| self.directories.users(&path)).unwrap_or_default();
            self.observed(Vec::from_iter(
                users
                    .into_iter()
                    .filter(|user| user.service().is_some_and(|key| self.traffic.has_share(key))),
            ));
        }
        let before = self.traffic.dubbo_percent(&service.key);
        match Percent::of(service, &self.rules).transpose() {
            Ok(percent) if percent != before && self.ledger.all_planned() => {
                self.traffic.queue_new_share(&service.key, percent, &mut self.ledger)
            }
            _ => self.changed(store, owner),
        }
    }

    /// The kinds of sources of weights that must be watched.
    pub fn source_kinds(&self) -> BTreeSet<SourceKind> {
        self.traffic.source_kinds()
    }

    /// Queues the Services whose weights may have changed with the sources of this kind, in one namespace or in all.
    pub fn source_changed(&mut self, store: &impl StoreView, kind: SourceKind, namespace: Option<&str>) {
        self.traffic.queue_followers(kind, namespace, store, &mut self.ledger);
    }

    /// Replaces the rules and queues all Services for a plan.
    pub fn set_rules(&mut self, rules: Rules, store: &impl StoreView, now: Duration) {
        self.rules = rules;
        if self.is_synced {
            self.decide_rules(store, now);
            self.review(store.keys());
        }
    }

    /// Accepts or holds the current configuration. All Services must be planned again afterwards.
    fn decide_rules(&mut self, store: &impl StoreView, now: Duration) {
        let next = Applied::new(&self.rules, &self.roots).with_staging(self.staging());
        if self.holds.moves_staging(&next) {
            self.exports.tracker.staging_moved();
        }
        let change = self.holds.rules_before(&self.rules, &self.roots).map(|previous| {
            let withdrawal = self.keeping().withdrawal(store, &previous, &self.holds.moved_roots(&next), now);
            (previous, withdrawal)
        });
        self.holds.rules_changed(next, change, now);
    }

    /// Takes the next list of pods that is due. While the API server is unavailable, the evidence stays as it is.
    pub fn next_pod_check(&mut self, now: Duration) -> Option<PodCheck> {
        if self.limits.is_api_unavailable { None } else { self.holds.kubelets.next_check(now) }
    }

    /// Processes a list of pods.
    pub fn pods_listed(&mut self, check: PodCheck, list: &PodList, now: Duration) {
        let changed = self.holds.kubelets.checked(check, list, now);
        self.observed(changed.into_iter().map(Owner::Service));
    }

    /// Ends the holds that have lost their cause or expired. Call it after observations and before their plans, and
    /// regularly.
    pub fn decide_holds(&mut self, store: &impl StoreView, now: Duration) {
        if self.ledger.all_planned() {
            self.holds.forget_inherited();
        }
        let displaced = self.holds.drop_displaced(store, now);
        self.observed(displaced.into_iter().map(Owner::Service));
        if self.holds.expire_rules(now) {
            self.decide_rules(store, now);
            self.review(store.keys());
        }
        if let Some(review) = self.keeping().review_last_names(store, now) {
            let released = self.holds.reviewed(review, now);
            self.observed(released.into_iter().map(Owner::Service));
        }
    }

    /// Ends a hold that an operator has confirmed.
    pub fn confirm(&mut self, hold: &Hold, now: Duration) {
        let released = match &*hold.subject {
            // Only a plan shows which pods are strict. The confirmation is repeated until the hold ends.
            NOT_REGISTERED if !self.ledger.all_planned() => Vec::new(),
            NOT_REGISTERED => self.exports.tracker.release(),
            _ => self.holds.confirm(hold, &self.requests, now),
        };
        self.observed(released.into_iter().map(Owner::Service));
    }

    /// Learns the fingerprint of the rules that an earlier leader has accepted last.
    pub fn accepted_earlier(&mut self, fingerprint: String, now: Duration) {
        let released = self.holds.accepted_earlier(fingerprint, &self.requests, now);
        self.observed(released.into_iter().map(Owner::Service));
    }

    /// Follows a step of the wall clock. `now_ms` is in milliseconds since 1970.
    pub fn follow_clock(&mut self, now: Duration, now_ms: i64) {
        self.groups.follow_clock(now, now_ms);
        let held = self.holds.follow_clock(now, now_ms);
        self.observed(held.into_iter().map(Owner::Service));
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

    /// Plans the next owner that is due. During a takeover, plans delete nothing; `early_removal.rs` removes the
    /// endpoints that have left.
    pub fn next(&mut self, store: &impl StoreView, now: Duration) -> Option<Planned> {
        loop {
            if self.limits.is_taking_over && self.ledger.all_planned() {
                self.limits.is_taking_over = false;
                let resumed = self.limits.take_resumed();
                self.observed(resumed);
            }
            while self.ledger.all_planned()
                && let Some(key) = self.traffic.pop_awaiting_siblings()
            {
                self.ledger.push_last(Owner::Service(key));
            }
            for directory in self.directories.take_unlisted() {
                // The next plan that wants this directory checks and lists it again.
                self.ledger.deleted(directory.as_str());
            }
            for owner in self.directories.take_due().into_iter().map(Owner::Service) {
                // The first lists of the directories concern nearly all Services.
                if self.ledger.all_planned() {
                    self.traffic.queue_for_other_providers(owner, &mut self.ledger);
                } else {
                    self.ledger.push_last(owner);
                }
            }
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

    /// The directories of a new request, once a complete plan has had no refusal. Each request is returned once.
    pub fn take_published(&mut self, key: &ServiceKey) -> Option<String> {
        if self.ledger.is_refused(&Owner::Service(key.clone())) {
            None
        } else {
            self.requests.take_announcement(key)
        }
    }

    /// The refusals that were taken last and the current ones, if they differ or the Service was re-created.
    pub fn take_refusals(&mut self, owner: &Owner) -> Option<(BTreeSet<Refusal>, BTreeSet<Refusal>)> {
        self.ledger.report(owner)
    }

    /// Takes the records for the next leader that have changed. `None` deletes one.
    pub fn take_records(&mut self) -> impl Iterator<Item = (RecordKey, Option<Bytes>)> + use<> {
        let mut records = self.requests.take_records();
        records.extend(self.holds.take_records());
        records.extend(self.reports.take_records());
        records.into_iter().chain(self.exports.take_records())
    }

    /// Forgets a Service that no longer exists, once it has no leaves.
    pub fn forget(&mut self, owner: &Owner) {
        self.ledger.forget(owner);
    }

    /// Diffs, limits and records the change that leads to the desired state.
    fn change(&mut self, owner: Owner, mut desired: Desired, mut kept: KeptZnodes, now: Duration) -> Planned {
        if let Some(wake) = desired.wake {
            self.alarms.no_later_than(Alarm::Replan(owner.clone()), wake);
        }
        if let Some(review_at) = desired.review_at {
            self.alarms.no_later_than(Alarm::Review(owner.clone()), review_at);
        }
        let foreign = std::mem::take(&mut desired.theirs);
        let waits = desired.waits;
        let requested = desired.shared_znodes.iter().map(|shared_znode| shared_znode.path.clone()).collect();

        // 1. Compare with what ZooKeeper has.
        let mut draft = self.ledger.diff(&owner, desired);
        spare_moved(&mut draft, &kept);
        if let Some(key) = owner.service() {
            let specific = self.keeping().undetermined_reason(key, now);
            draft.kept.values_mut().for_each(|reason| *reason = specific);
        }

        // 2. Postpone what must not be written yet.
        self.limits.apply(&mut draft, &self.ledger, now);
        // This must see the deletions that the next step postpones until a sibling has created its leaves. If the dead
        // pods still counted, the sibling would make way for them, and the two would queue each other without end.
        let may_wait = !self.is_dry_run;
        if let Some(check) =
            self.traffic.await_siblings(&mut draft, &mut self.ledger, &self.directories, may_wait, now)
        {
            self.alarms.no_later_than(Alarm::Replan(owner.clone()), check);
        }
        self.ledger.await_creates(&mut draft, |directory| self.directories.users(directory));
        self.traffic.expect_handovers(&owner, &mut self.ledger);
        let drains = owner.service().is_some_and(|key| self.leaves.draining(key).is_some());
        self.traffic.remove_before_reweighting(&mut draft, drains, &mut self.ledger);

        // 3. Record the rest as being written.
        kept.append(&mut draft.kept);
        self.reports.count_kept(&owner, &kept);
        let undesired = kept.keys().chain(&draft.changes.gone).chain(&draft.changes.replaced);
        self.reports.further_directories.planned(&owner, &requested, undesired);
        let change = self.ledger.record(draft);
        if change.is_none() {
            self.reports.further_directories.update(&owner, &self.ledger, &self.exports.comparison);
        }
        self.traffic.update_listings(&owner, &mut self.ledger, &self.directories);
        Planned { owner, change, foreign, waits, kept }
    }

    /// Processes the result of a write. `is_live` says which sessions are still in the pool.
    pub fn written(
        &mut self,
        owner: &Owner,
        outcome: Outcome,
        now: Duration,
        is_live: impl Fn(SessionId) -> bool,
    ) {
        self.limits.written(owner, &outcome, &self.roots, now);
        let Outcome { shared_znodes, listed, settled, refusals, end, wrote: _ } = outcome;
        let failed_at = (end == End::Again).then_some(now);
        let has_deleted = settled.values().any(|leaf| *leaf == Settled::Gone);
        // The deletions have freed capacity for the creates that were refused before them.
        let can_retry = has_deleted && refusals.iter().any(is_over_budget);
        let may_drop_keys = has_deleted && end != End::Again && self.has_instance_keys(owner);
        if refusals.iter().any(|refusal| matches!(refusal, Refusal::Traffic(_))) {
            self.alarms.no_later_than(Alarm::Review(owner.clone()), now + RULE_RETRY_DELAY);
        }
        for refusal in &refusals {
            if let Refusal::Traffic(TrafficProblem::RuleRefused(path, _)) | Refusal::Rejected { path, .. } =
                refusal
            {
                self.directories.refused(path);
            }
        }
        listed.iter().for_each(|(directory, names)| self.ledger.directory_listed(directory, names));
        self.ledger.written(owner, shared_znodes, &settled, refusals, failed_at, is_live);
        self.reports.further_directories.update(owner, &self.ledger, &self.exports.comparison);
        self.traffic.update_listings(owner, &mut self.ledger, &self.directories);
        self.observed(can_retry.then(|| owner.clone()));
        if may_drop_keys {
            self.ledger.push_last(owner.clone());
        }
        for (directory, names) in &listed {
            self.directories.listed(directory, names, |path| self.ledger.expects(path.as_str()));
        }
    }

    /// Whether the record of this owner lists keys of instances, so that a deletion may outdate it.
    fn has_instance_keys(&self, owner: &Owner) -> bool {
        owner.service().is_some_and(|key| !self.requests.last_good(key).traffic().instance_keys.is_empty())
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
            PoolEvent::Gap => {
                self.ledger.gap();
                self.directories.gap();
            }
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
        let instances = self.reports.with_others.take_pending_reads(limit - pending_reads.len());
        pending_reads.extend(instances.into_iter().map(PendingRead::Instance));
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
                PendingRead::Instance(path) => Alarm::ReadInstance(path),
            };
            self.alarms.no_later_than(alarm, now + READ_RETRY_DELAY);
            return None;
        }
        match read {
            PendingRead::Foreign(path) => {
                self.directories.seen(path, &result);
                None
            }
            PendingRead::Instance(path) => {
                let due = self.reports.with_others.instance_read(&path, &result);
                self.observed(due.into_iter().map(Owner::Service));
                self.alarms.set(Alarm::ReadInstance(path), Some(now + INSTANCE_INTERVAL));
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

    /// Whether to list the ephemerals of each session. Report the result with [`Planner::listed`].
    pub fn take_wants_lists(&mut self) -> bool {
        self.ledger.take_wants_lists()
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
        [self.alarms.next(), self.ledger.deadline(), self.limits.deadline()].into_iter().flatten().min()
    }

    /// Runs the scheduled work that is due. Returns whether the counts may have changed.
    pub fn run_due(&mut self, now: Duration) -> bool {
        let mut has_run = self.ledger.deadline().is_some_and(|at| at <= now);
        self.ledger.retry_due(now);
        while let Some(owner) = self.limits.pop_due(now) {
            self.ledger.push(owner);
            has_run = true;
        }
        while let Some(alarm) = self.alarms.pop_due(now) {
            has_run |= alarm != Alarm::Audit;
            match alarm {
                Alarm::Replan(owner) => self.ledger.push(owner),
                Alarm::Review(owner) => self.ledger.push_review(owner),
                Alarm::ReadLeaf(path) => self.ledger.discard_read(&path),
                Alarm::ReadForeign(path) => self.directories.seen(path, &ReadResult::Failed),
                Alarm::ReadInstance(path) => self.reports.with_others.queue_read(path),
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

    /// Whether each Service of the initial list has been planned.
    pub fn has_planned_all(&self) -> bool {
        self.ledger.all_planned()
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
