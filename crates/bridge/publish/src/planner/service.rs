//! The steps of the plan of a Service. They update the state of each concern; `service_plan.rs` has those that only read it.

use std::collections::BTreeSet;
use std::time::Duration;

use zoobridge_model::format::Format;
use zoobridge_model::guard::NO_SLICES;
use zoobridge_model::owner::Owner;
use zoobridge_model::{Known, Service, ServiceKey, SharedZnode, Slice};

use super::Planner;
use super::service_plan::ServicePlan;
use crate::exports::Grants;
use crate::holds::{Replanning, awaits_slices};
use crate::keep::{KeepReason, KeptZnodes};
use crate::leaves::{Desired, Resolution, Size};
use crate::refusal::Refusal;
use crate::request::ExportSource;
use crate::store::StoreView;
use crate::traffic::{LeavesHash, PlannedShare, TrafficRequest, warn_without_slices};

impl Planner {
    /// Returns the desired znodes of a Service and those of them that are only kept. `None` if they are unknown.
    pub(super) fn plan_service(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        now: Duration,
    ) -> Option<(Desired, KeptZnodes)> {
        let Known::Known((service, slices)) = store.get(key) else { return None };

        // 1. Request and exports: the annotations say where the exports come from, and both give the publications.
        // The rest of the request follows the exports, because it is resolved for each cohort of pods.
        let last_good = self.requests.last_good(key);
        let source = service
            .map_or(ExportSource::Service, |service| ExportSource::of(service, &self.rules, &last_good));
        let share = last_good.traffic().lowest(Format::Dubbo);
        let recorded = last_good.directories();
        let exports_wake = self.update_exports(store, key, &slices, source, now);
        let resolution = self.update_request(store, key, &slices, &recorded, now);

        // 2. Leaves, and those that holds add.
        let ServicePlan { mut desired, mut kept, size, mut held, traffic } = match service.zip(resolution) {
            Some((service, resolution)) => self.leaves_with_holds(store, service, &slices, resolution, now),
            None => ServicePlan::default(),
        };
        desired.wake = desired.wake.into_iter().chain(exports_wake).min();
        if source != ExportSource::Registration {
            let compared = service.filter(|_| !desired.theirs.is_empty());
            let alone = compared.map(|service| self.desired_alone(store, service, &slices, now));
            self.record_comparison(key, alone.as_ref(), &mut desired);
        }
        if let Some(service) = service {
            let moved = self.keeping().keep_moved(store, service, &slices, &mut desired, now);
            // No plan desires these inherited leaves, so they would be deleted as orphans.
            self.ledger.adopt(&Owner::Service(key.clone()), &moved);
            kept.extend(moved.into_iter().map(|leaf| (leaf, KeepReason::RuleChange)));
        }

        // 3. Each concern records the plan as it is without the share, so that no share looks like an outage.
        // While the exports of its pods are unknown, a plan may lack directories in which leaves stay.
        let lacks_slices = source != ExportSource::Service && !held.without_slices.is_empty();
        if !lacks_slices && !self.keeping().awaits_staging_root(key, now) {
            self.record_directories(key, &recorded, &desired);
        }
        self.record_former_directories(key, &recorded, share, &desired);
        desired.shared_znodes.extend(traffic.unrequested.iter().cloned().map(SharedZnode::directory));
        let mut serving = std::mem::take(&mut held.serving);
        // Pods at 0 % must not end the hold of another Service.
        serving.retain(|directory| !traffic.asks_for_no_calls(directory));
        self.holds.planned(key, held, &self.exports.tracker, &mut desired, now);
        self.record_size(key, size, &mut desired, now);
        self.directories.planned(key, &desired, &serving);
        self.leaves.planned(key, &mut desired);
        self.compare_with_others(store, key, source, &mut desired, now);

        // 4. Traffic: the share weights or omits leaves.
        match service {
            Some(service) => self.plan_traffic(store, service, traffic, &mut desired, &mut kept, now),
            None => self.traffic.forget(key),
        }
        self.traffic.record_sibling(key, &mut desired, &mut self.ledger, &self.directories);
        self.requests.set_waiting(key, desired.waits);
        Some((desired, kept))
    }

    /// Updates the exports of a Service's pods. Returns when to plan it again.
    fn update_exports(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        slices: &[&Slice],
        source: ExportSource,
        now: Duration,
    ) -> Option<Duration> {
        let wake = match store.service(key) {
            // The pods are still there, and keep their exports.
            Some(service)
                if awaits_slices(service, slices) && self.keeping().may_have_leaves(key, NO_SLICES, now) =>
            {
                None
            }
            Some(service) if source != ExportSource::Service => {
                let with_kept = self.keeping().slices_with_kept(store, key, now);
                let slices =
                    with_kept.as_ref().map_or_else(|| slices.to_vec(), |slices| slices.iter().collect());
                let grants =
                    Grants::new(service, &self.rules, self.holds.held_rules(&service.key), store.nodes());
                self.exports.follow_clock(self.holds.began_ms);
                self.exports.update(store, &grants, &slices, source, now)
            }
            _ => {
                self.exports.forget(key);
                None
            }
        };
        let due = self.exports.take_due();
        self.observed(due.into_iter().map(Owner::Service));
        wake
    }

    /// Resolves the publications of a Service, if it exists, and updates its last known good request, which keeps the
    /// `recorded` directories.
    fn update_request(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        slices: &[&Slice],
        recorded: &BTreeSet<String>,
        now: Duration,
    ) -> Option<Resolution> {
        let service = store.service(key);
        let resolution = service.map(|service| {
            self.skip_warm_up(store, service, slices, recorded);
            let mut resolution = self.resolve(store, service, slices, now);
            if resolution.last_good.is_empty()
                && self.holds.last_names(key).is_some_and(|names| !names.moved.is_empty())
            {
                // Its only format was removed. The next leader needs the directories in the record.
                resolution.last_good = self.requests.last_good(key);
            }
            resolution.last_good.set_directories(recorded.clone());
            if resolution.traffic.has_share() {
                self.traffic.expect_share(key);
                self.inherit_warm_up(key, recorded);
            }
            resolution
        });
        self.holds.revocations.planned(key, |directory, name| {
            let Some((service, resolution)) = service.zip(resolution.as_ref()) else { return false };
            let names = resolution.names(service, &self.roots);
            !names.iter().any(|(path, published)| path.as_str() == directory && published == name)
        });
        let is_recreated =
            service.is_some_and(|service| self.ledger.replace_uid(Owner::Service(key.clone()), &service.uid));
        if self.requests.planned(key, resolution.as_ref().map(|resolution| &resolution.last_good))
            || is_recreated
        {
            self.requested(key, resolution.as_ref());
        }
        resolution
    }

    /// Records the new request of a Service, which may no longer exist.
    fn requested(&mut self, key: &ServiceKey, resolution: Option<&Resolution>) {
        if resolution.is_none_or(|resolution| resolution.last_good.is_empty()) {
            self.leaves.usage.set(key, Size::default());
        }
        let wanted = resolution.into_iter().flat_map(Resolution::wanted);
        let directories = wanted.filter_map(|publication| {
            publication.target.directory(self.roots.0.get(&publication.viewed.format)?).ok()
        });
        let only_seems_new = self.requests.are_unrecorded && !self.ledger.all_planned();
        let directories = directories.filter(|_| !only_seems_new).map(|directory| directory.to_string());
        self.requests.announce_later(key, directories.collect());
    }

    /// Adds a refusal if endpoints register something else than the bridge would publish for them `alone`.
    fn record_comparison(&mut self, key: &ServiceKey, alone: Option<&Desired>, desired: &mut Desired) {
        let (problem, others) = match alone {
            Some(alone) => {
                let addresses =
                    desired.theirs.keys().filter_map(|path| self.roots.endpoint_of(path)?.1.ip()).collect();
                let ours = alone.exports_at(&addresses, &self.roots);
                self.exports.comparison.update(key, addresses, &ours)
            }
            None => (None, self.exports.comparison.forget(key)),
        };
        desired.refusals.extend(problem.map(Refusal::Exports));
        self.observed(others.into_iter().map(Owner::Service));
    }

    /// Records what a plan takes of the budgets. This precedes the update of the directories, because the peers include
    /// those of the last plan.
    fn record_size(&mut self, key: &ServiceKey, size: Size, desired: &mut Desired, now: Duration) {
        let reserved_until = self.leaves.usage.planned(key, size, &desired.refusals, now);
        desired.review_by(reserved_until);
        if self.leaves.usage.is_contending(key) {
            let due = self.leaves.usage.share_among(&self.directories.peers(key, desired));
            self.observed(due.into_iter().map(Owner::Service));
        }
    }

    /// Applies the share of a Service to its leaves, and records it.
    fn plan_traffic(
        &mut self,
        store: &impl StoreView,
        service: &Service,
        mut request: TrafficRequest,
        desired: &mut Desired,
        kept: &mut KeptZnodes,
        now: Duration,
    ) {
        let key = &service.key;
        let around = self.surroundings(now);
        let moment = around.moment;
        let leaves_hash =
            request.record.has_share().then(|| LeavesHash::new(desired, kept, &self.directories));
        let applied = self.traffic.apply(&around, store, service, &mut request, desired);
        if self.holds.slices.is_waiting(key, now) {
            warn_without_slices(&around, key, &request, desired);
        }
        applied.follow_renames(kept, self.keeping().undetermined_reason(key, now));
        // Without a stored record, the next plan would be the same.
        if applied.ends_trial(&request.record) && self.requests.has_record(key) {
            self.ledger.push_last(Owner::Service(key.clone()));
        }
        if applied.update_record(&mut request.record) {
            self.requests.amend(key, |record| record.set_traffic(request.record.clone()));
        }
        let plan = PlannedShare { service, request, applied, moment, leaves_hash };
        self.traffic.planned(plan, desired, &mut self.ledger, &mut self.directories);
    }
}
