//! A Service's share of the calls, the last step before the diff. [`Traffic::apply`] only reads, so the tools call it
//! too. [`Traffic::planned`] records its result.

use std::collections::{BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use zoobridge_model::format::dubbo::consumers::consumers_beside;
use zoobridge_model::format::dubbo::rule_item::item_for;
use zoobridge_model::format::dubbo::weight_rule::{is_rule_of, owner_of_rules};
use zoobridge_model::format::seniority::Seniority;
use zoobridge_model::format::weighting::Portion;
use zoobridge_model::guard::{ms_after, time_until};
use zoobridge_model::owner::Owner;
use zoobridge_model::rules::Policy;
use zoobridge_model::{RequiredContent, Service, ServiceKey, SharedZnode, ZnodePath};

use super::followers::Follower;
use super::grouping::Grouping;
use super::handover::Handover;
use super::plan::{DRAIN_DELAY, Drain, RENAME_DELAY, RenameDelay, TrafficContext, TrafficPlan, plan_names};
use super::request::TrafficRequest;
use super::standby::Clock;
use super::undetermined::add_undetermined;
use super::warnings::{add_warnings, has_share_on_pod};
use super::{ServiceShare, Traffic};
use crate::directories::Directories;
use crate::keep::{KeepReason, KeptZnodes};
use crate::leaves::{Desired, Leaf};
use crate::ledger::Ledger;
use crate::refusal::{Refusal, TrafficProblem};
use crate::request::{SplitRecord, TrafficRecord};
use crate::roots::Roots;
use crate::store::StoreView;

/// What a share reads of the other concerns.
pub(crate) struct Surroundings<'a> {
    pub(crate) roots: &'a Roots,
    pub(crate) ledger: &'a Ledger,
    pub(crate) directories: &'a Directories,
    pub(crate) policy: Policy,
    pub(crate) moment: Moment,
}

/// The time of a plan.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Moment {
    pub(crate) now: Duration,
    /// The start of that clock, in milliseconds since 1970.
    pub(crate) began_ms: i64,
    /// No time passes in a dry run, so nothing may wait there.
    pub(crate) is_dry_run: bool,
}

/// The result of [`Traffic::apply`].
#[derive(Default)]
pub(crate) struct AppliedTraffic {
    plan: TrafficPlan,
    /// The desired leaves that stay only because their endpoints are undetermined.
    pub(crate) undetermined: Vec<ZnodePath>,
    /// The next [`TrafficRecord::instance_keys`].
    instance_keys: BTreeSet<String>,
    /// `None` without a share.
    grouping: Option<Grouping>,
}

/// What [`Traffic::planned`] records.
pub(crate) struct PlannedShare<'a> {
    pub(crate) service: &'a Service,
    pub(crate) request: TrafficRequest,
    pub(crate) applied: AppliedTraffic,
    pub(crate) moment: Moment,
    /// `None` without a share.
    pub(crate) leaves_hash: Option<LeavesHash>,
}

/// Stands for the leaves of a Service as they are without its share, and for the rules of operators.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeavesHash(u64);

impl LeavesHash {
    pub(crate) fn new(desired: &Desired, kept: &KeptZnodes, directories: &Directories) -> Self {
        let mut hasher = DefaultHasher::new();
        for (path, leaf) in &desired.leaves {
            (path, leaf.data(), kept.contains_key(path)).hash(&mut hasher);
        }
        directories.rule_changes.hash(&mut hasher);
        LeavesHash(hasher.finish())
    }
}

/// How long a provider may take between its URLs and its instance. After that it probably registers the instance
/// elsewhere, or none, and the pods' instances would take its calls for good.
const ANNOUNCEMENT_TIMEOUT: Duration = Duration::from_secs(30);
/// How often a Service is planned while the labels of one of its pods are unknown.
const LABELS_RETRY: Duration = Duration::from_secs(5);
const MINUTE_MS: i64 = 60_000;

impl Traffic {
    /// Applies the share to the leaves of a Service, and adds its warnings.
    pub(crate) fn apply(
        &self,
        around: &Surroundings<'_>,
        store: &impl StoreView,
        service: &Service,
        request: &mut TrafficRequest,
        desired: &mut Desired,
    ) -> AppliedTraffic {
        let key = &service.key;
        let mut applied = AppliedTraffic::default();
        // The end of a share renames the leaves too.
        let earlier = self.shares.get(key).into_iter().flat_map(|share| share.request.formats.keys());
        let directories = earlier.chain(request.formats.keys());
        desired.overlapping = directories
            .filter(|path| around.directories.consumers(path).include_dubbo_go())
            .cloned()
            .collect();
        if request.record.has_share() {
            let undetermined = add_undetermined(around, key, request, desired);
            let mut grouping = Grouping::new(service, request, store);
            let mut plan = self.weight_leaves(around, service, request, &grouping, desired);
            if plan.waiting.is_empty() {
                grouping.note_calls(&plan.shares);
            }
            plan.split_problems.extend(grouping.problem.clone().filter(|_| !request.formats.is_empty()));
            add_warnings(around, store, request, &plan, desired);
            desired
                .refusals
                .extend(self.overlap(service, &plan, store, around.directories).map(Refusal::Traffic));
            applied.undetermined =
                undetermined.iter().filter_map(|path| plan.renamed.get(path)).cloned().collect();
            applied.plan = plan;
            applied.grouping = Some(grouping);
        }
        if !desired.shared_znodes.is_empty() && has_share_on_pod(store, key) {
            desired.refusals.insert(Refusal::Traffic(TrafficProblem::OnPod));
        }
        // An instance can have keys from a share that has ended.
        applied.instance_keys =
            self.keep_instance_keys(around, key, request, &applied.plan.in_place, desired);
        applied
    }

    fn weight_leaves(
        &self,
        around: &Surroundings<'_>,
        service: &Service,
        request: &TrafficRequest,
        grouping: &Grouping,
        desired: &mut Desired,
    ) -> TrafficPlan {
        let Surroundings { ledger, directories, moment, .. } = *around;
        let key = &service.key;
        let owner = owner_of_rules(service);
        let seniority = seniority_of(service);
        // A second rename would miss a znode that the first may have created, and list the pod twice.
        let unconfirmed = ledger.unconfirmed_directories(key);
        let neighbors = |directory: &ZnodePath, percent| {
            self.neighbors(key, directory, (percent, seniority), ledger, directories)
                .filter(|_| !unconfirmed.contains(directory))
        };
        let no_arrivals = HashMap::new();
        let context = TrafficContext {
            request,
            grouping,
            seniority,
            roots: &self.roots,
            clock: Clock { now_ms: ms_after(moment.began_ms, moment.now), begins_waits: !moment.is_dry_run },
            overdue: &self.overdue_announcements(key, request, moment),
            owner: &owner,
            neighbors: &neighbors,
            existing: &|directory| ledger.claimable_leaves(key, directory),
            portion: &|path| Portion::of_url(path.name()).or_else(|| ledger.leaf(path)?.portion),
            directories,
            arrivals: self.shares.get(key).map_or(&no_arrivals, |share| &share.arrivals),
            rename_delay: self.rename_delay(key, moment),
            drain: self.drain(key, ledger, moment),
        };
        let mut plan = plan_names(desired, &context);
        if request.record.is_of_dubbo() {
            // A rule stays while no pod has its name.
            plan.rules.extend(ledger.weight_rules_of(key).filter(|rule| is_rule_of(rule.name(), &owner)));
        }
        plan
    }

    fn rename_delay(&self, key: &ServiceKey, moment: Moment) -> RenameDelay {
        match self.shares.get(key).and_then(|share| share.renames_at) {
            _ if moment.is_dry_run => RenameDelay::Over,
            None => RenameDelay::NotBegun,
            Some(at) if moment.now < at => RenameDelay::Running,
            Some(_) => RenameDelay::Over,
        }
    }

    fn drain(&self, key: &ServiceKey, ledger: &Ledger, moment: Moment) -> Drain {
        let drained_at = self.shares.get(key).and_then(|share| share.drained_at);
        if moment.is_dry_run || ledger.has_refused_write(&Owner::Service(key.clone())) {
            Drain::Impossible
        } else if drained_at.is_some_and(|at| moment.now < at) {
            Drain::Running
        } else {
            Drain::Idle
        }
    }

    /// See [`TrafficContext::overdue`].
    fn overdue_announcements(
        &self,
        key: &ServiceKey,
        request: &TrafficRequest,
        moment: Moment,
    ) -> BTreeSet<ZnodePath> {
        if moment.is_dry_run {
            return request.formats.keys().cloned().collect();
        }
        let announced = self.shares.get(key).into_iter().flat_map(|share| &share.announced_since);
        let overdue = announced.filter(|(_, since)| moment.now >= **since + ANNOUNCEMENT_TIMEOUT);
        overdue.map(|(directory, _)| directory.clone()).collect()
    }

    /// Records the share of a Service, and adds its rules and its deadlines to the plan.
    pub(crate) fn planned(
        &mut self,
        planned: PlannedShare<'_>,
        desired: &mut Desired,
        ledger: &mut Ledger,
        directories: &mut Directories,
    ) {
        let PlannedShare {
            service,
            request,
            applied: AppliedTraffic { plan, grouping, .. },
            moment,
            leaves_hash,
        } = planned;
        let key = &service.key;
        if !ledger.all_planned() && !request.record.is_empty() {
            self.awaiting_siblings.insert(key.clone());
        }
        let ServiceShare {
            reported,
            mut announced_since,
            arrivals,
            renames_at,
            drained_at,
            handover,
            request: before,
            ..
        } = self.shares.remove(key).unwrap_or_default();
        self.followers.remove(key);
        let Some(Grouping { table, reading, lacks_labels, .. }) = grouping else { return };
        if let Some(source) = request.record.split.as_ref().and_then(|split| split.source.clone()) {
            self.followers.insert(key.clone(), Follower { source, reading, table });
        }

        // A pipeline may wait for the condition of a new share, so that gets its warnings at once.
        let is_new = reported.is_none() || before.record.dubbo != request.record.dubbo;
        let handover = if is_new { Handover::Until(moment.now) } else { handover };
        let next_handover = handover.next(key, desired, directories, moment);
        // A plan that waits has not looked at the other providers.
        let handover = if plan.waiting.is_empty() { next_handover } else { handover };
        announced_since
            .retain(|directory, _| plan.announced.contains(directory) || plan.waiting.contains(directory));
        for directory in &plan.announced {
            announced_since.entry(directory.clone()).or_insert(moment.now);
        }
        let renames_at = plan.postpones_renames.then(|| renames_at.unwrap_or(moment.now + RENAME_DELAY));
        let drained_at = if plan.begins_drain { Some(moment.now + DRAIN_DELAY) } else { drained_at };
        let deadlines = announced_since.values().map(|since| *since + ANNOUNCEMENT_TIMEOUT);
        let deadlines = deadlines.chain(renames_at).chain(drained_at);
        // The Event names a minute, so that it does not change with each pod, and is replaced once that has passed.
        let now_ms = ms_after(moment.began_ms, moment.now);
        let warm_at_ms = plan
            .warm_at_ms
            .filter(|at_ms| *at_ms > now_ms)
            .map(|at_ms| (at_ms - at_ms % MINUTE_MS).saturating_add(MINUTE_MS));
        let times_ms = warm_at_ms.into_iter().chain(plan.more_room_at_ms.iter().copied());
        let deadlines = deadlines.chain(times_ms.map(|at_ms| time_until(moment.began_ms, at_ms)));
        desired.review_by(deadlines.filter(|at| *at > moment.now));
        let takeovers_ms = plan.standby.values().filter_map(|standby| standby.takeover_ms);
        let takeovers = takeovers_ms.map(|at_ms| time_until(moment.began_ms, at_ms));
        // These may list ready pods, so they do not wait for weights.
        let listings = takeovers.chain(lacks_labels.then_some(moment.now + LABELS_RETRY));
        desired.wake = listings.filter(|at| *at > moment.now).chain(desired.wake).min();

        desired.shared_znodes.extend(plan.rules.iter().filter_map(item_for));
        let mut rule_directories: BTreeSet<_> = plan.rules.iter().filter_map(ZnodePath::parent).collect();
        desired.shared_znodes.extend(rule_directories.iter().cloned().map(SharedZnode::directory));
        let consumers = rule_directories.iter().filter_map(consumers_beside);
        desired
            .shared_znodes
            .extend(consumers.map(|path| SharedZnode { path, holds: RequiredContent::Watched }));
        if let Some(path) = directories.traffic_rules().filter(|_| request.is_of_dubbo()) {
            desired.shared_znodes.insert(SharedZnode { path: path.clone(), holds: RequiredContent::Watched });
            rule_directories.insert(path);
        }
        for path in plan.rules {
            desired.statics.insert(path.clone());
            desired.leaves.insert(path, Leaf::WeightRule);
        }

        ledger.adopt(&Owner::Service(key.clone()), &plan.unchanged);
        for directory in &plan.waiting {
            directories.await_lists(key);
            self.request_siblings(key, directory, ledger, directories);
        }
        let share = ServiceShare {
            request,
            seniority: Some(seniority_of(service)),
            leaves_hash,
            unlisted: plan.unlisted,
            rule_directories,
            announced_since,
            names: (!desired.waits).then_some(plan.shares),
            warm_at_ms,
            arrivals: if plan.waiting.is_empty() { plan.arrivals } else { arrivals },
            is_interdependent: plan.has_marked_neighbors || plan.has_several_groups,
            renames_at,
            drained_at,
            handover,
            reported,
        };
        self.shares.insert(key.clone(), share);
    }
}

impl AppliedTraffic {
    /// Gives the kept leaves their new paths, and adds those that are undetermined for this reason.
    pub(crate) fn follow_renames(&self, kept: &mut KeptZnodes, undetermined: KeepReason) {
        let TrafficPlan { omitted, renamed, .. } = &self.plan;
        let listed = std::mem::take(kept).into_iter().filter(|(path, _)| !omitted.contains(path));
        kept.extend(listed.map(|(path, reason)| (renamed.get(&path).cloned().unwrap_or(path), reason)));
        kept.extend(self.undetermined.iter().map(|path| (path.clone(), undetermined)));
    }

    /// Puts into the record what the next leader must know of this plan. Returns whether that has changed.
    pub(crate) fn update_record(&self, record: &mut TrafficRecord) -> bool {
        let has_changed = self.instance_keys != record.instance_keys
            || self.plan.standby != record.standby
            || self.split() != record.split.as_ref();
        record.split = self.split().cloned();
        record.instance_keys.clone_from(&self.instance_keys);
        record.standby.clone_from(&self.plan.standby);
        has_changed
    }

    /// Whether the stable pods were untried in this record, and the next plan finds them tried.
    pub(crate) fn ends_trial(&self, record: &TrafficRecord) -> bool {
        let is_untried = |split: Option<&SplitRecord>| split.is_some_and(|split| split.untried.is_some());
        is_untried(record.split.as_ref()) && !is_untried(self.split())
    }

    fn split(&self) -> Option<&SplitRecord> {
        self.grouping.as_ref()?.record.as_ref()
    }
}

fn seniority_of(service: &Service) -> Seniority {
    Seniority::new(service.created_ms, &service.key.name, &service.uid)
}
