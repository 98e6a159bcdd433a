//! Computes the plan of a Service. Nothing here changes the planner, so the tools and the gates call it too.

use std::cell::{LazyCell, RefCell};
use std::collections::HashMap;
use std::time::Duration;

use zoobridge_model::format::weighting::position_of_reweighted;
use zoobridge_model::guard::ms_after;
use zoobridge_model::rules::Rules;
use zoobridge_model::{Nodes, Service, ServiceKey, Slice, ZnodePath};

use super::Planner;
use crate::holds::{HoldsPlan, Keeping, Replanning, Subject};
use crate::keep::KeptZnodes;
use crate::leaves::{Desired, DirectoryState, Drains, PlanContext, Resolution, Size, WarmUp};
use crate::request::{ExportSource, HeldNames, Overlay, PublicationResolver, TrafficRecord};
use crate::store::StoreView;
use crate::traffic::{Moment, Surroundings, TrafficRequest, has_share_on_pod};

/// What a Service should have, and what the concerns must remember of that. The default is the plan of a deleted Service.
#[derive(Debug, Default)]
pub(super) struct ServicePlan {
    pub(super) desired: Desired,
    /// The desired leaves that Kubernetes and the rules do not ask for.
    pub(super) kept: KeptZnodes,
    /// What the leaves take of the budgets.
    pub(super) size: Size,
    pub(super) held: HoldsPlan,
    /// The share of the calls, which `desired` does not reflect yet.
    pub(super) traffic: TrafficRequest,
}

impl Planner {
    /// The plan of a Service with these publications.
    pub(super) fn leaves_with_holds(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        resolution: Resolution,
        now: Duration,
    ) -> ServicePlan {
        let mut traffic = TrafficRequest::of(&resolution, &self.roots);
        let kept_publications = resolution.kept(&self.roots);
        let subject =
            Subject { service, slices, may_have_last_pods: resolution.has_terminating_cohort(slices) };

        let (mut desired, size) = self.desired_for(store.nodes(), service, slices, resolution, now);
        let mut kept = kept_publications.leaves(&desired, &self.roots);
        let held = self.keeping().keep(store, subject, &mut desired, &mut kept, now);
        traffic.add_mapped_interfaces(&desired, &self.roots);
        ServicePlan { desired, kept, size: held.size.unwrap_or(size), held, traffic }
    }

    /// The holds, with what they may read.
    pub(super) fn keeping(&self) -> Keeping<'_, Self> {
        let Planner { holds, rules, roots, requests, exports, ledger, directories, .. } = self;
        let is_dry_run = self.is_dry_run;
        Keeping { holds, rules, roots, requests, exports, ledger, directories, is_dry_run, planner: self }
    }

    /// What a share may read.
    pub(super) fn surroundings(&self, now: Duration) -> Surroundings<'_> {
        let Planner { roots, ledger, directories, .. } = self;
        let moment = Moment { now, began_ms: self.holds.began_ms, is_dry_run: self.is_dry_run };
        Surroundings { roots, ledger, directories, policy: self.limits.policy, moment }
    }

    /// The znodes that a Service would have if its directories had no foreign instances.
    pub(super) fn desired_alone(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        now: Duration,
    ) -> Desired {
        let resolution = self.resolve(store, service, slices, now);
        self.with_context(store.nodes(), &service.key, now, |context| {
            let directory_state = |_: &ZnodePath| DirectoryState::nobody();
            let context = PlanContext { directory_state: &directory_state, ..*context };
            self.within_budget(service, slices, resolution, &context).0
        })
    }

    fn within_budget(
        &self,
        service: &Service,
        slices: &[&Slice],
        resolution: Resolution,
        context: &PlanContext<'_>,
    ) -> (Desired, Size) {
        let allowance = self.leaves.usage.allowance(&service.key, self.rules.budgets());
        let existing = |directories: &[ZnodePath]| {
            let inherited = directories.iter().flat_map(|directory| self.ledger.leaves_in(directory));
            self.ledger.leaves_of(&service.key).chain(inherited).collect()
        };
        resolution.desired_within(service, slices, context, allowance, existing)
    }

    pub(super) fn with_context<T>(
        &self,
        nodes: Option<&Nodes>,
        key: &ServiceKey,
        now: Duration,
        with: impl FnOnce(&PlanContext<'_>) -> T,
    ) -> T {
        let recorded = LazyCell::new(|| self.requests.last_good(key).directories());
        let directory_state = |directory: &ZnodePath| {
            let state = self.directories.directory_state(key, directory, self.ledger.has_any_in(directory));
            DirectoryState {
                was_published: state.was_published || recorded.contains(directory.as_str()),
                ..state
            }
        };
        let first_ready = self.leaves.first_ready(key);
        // A share renames a leaf only after these steps of the plan.
        let has_share = self.traffic.has_share(key);
        let names = RefCell::new(HashMap::<ZnodePath, Vec<ZnodePath>>::new());
        let has_weighted = |path: &ZnodePath| {
            let Some(directory) = path.parent() else { return false };
            let list = |directory: &ZnodePath| self.ledger.claimable_leaves(key, directory);
            position_of_reweighted(names.borrow_mut().entry(directory).or_insert_with_key(list), path)
                .is_some()
        };
        with(&PlanContext {
            rules: &self.rules,
            roots: &self.roots,
            nodes,
            draining: self.leaves.draining(key).unwrap_or(&Drains::new()),
            now,
            warm_up: WarmUp {
                now_ms: if self.is_dry_run { 0 } else { ms_after(self.holds.began_ms, now) },
                before: &first_ready,
                in_leaves: &|directory| self.ledger.first_ready(directory),
            },
            has_leaf: &|path| self.ledger.has(path) || has_share && has_weighted(path),
            directory_state: &directory_state,
        })
    }
}

impl Replanning for Planner {
    fn resolve(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        now: Duration,
    ) -> Resolution {
        let key = &service.key;
        let names = self.holds.held_names(key);
        self.resolve_under(store, service, slices, self.holds.held_rules(key), names.as_ref(), now)
    }

    fn resolve_under(
        &self,
        store: &impl StoreView,
        service: &Service,
        slices: &[&Slice],
        previous: Option<&Rules>,
        held_names: Option<&HeldNames>,
        now: Duration,
    ) -> Resolution {
        let rules = &self.rules;
        let overlay = &Overlay::None;
        let last_good = &self.requests.last_good(&service.key);
        let source = ExportSource::of(service, rules, last_good);
        let partition = self.exports.partition(store, service, slices, rules, source, now);
        let resolver = PublicationResolver {
            service,
            overlay,
            slices,
            nodes: store.nodes(),
            rules,
            previous,
            held_names,
            last_good,
        };
        let mut resolution = Resolution::new(resolver, partition);
        if !resolution.traffic.has_share() && has_share_on_pod(store, &service.key) {
            resolution.traffic = TrafficRecord::after_mistake(rules, last_good);
            resolution.last_good.set_traffic(resolution.traffic.clone());
        }
        resolution
    }

    fn desired_for(
        &self,
        nodes: Option<&Nodes>,
        service: &Service,
        slices: &[&Slice],
        resolution: Resolution,
        now: Duration,
    ) -> (Desired, Size) {
        self.with_context(nodes, &service.key, now, |context| {
            self.within_budget(service, slices, resolution, context)
        })
    }

    fn is_published(&self, key: &ServiceKey) -> bool {
        self.service_state(key).is_some_and(|state| state.has_leaves) || self.unlisted(key).next().is_some()
    }

    fn has_share(&self, key: &ServiceKey) -> bool {
        self.traffic.has_share(key)
    }
}
