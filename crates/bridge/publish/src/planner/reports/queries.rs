//! What the controller, the status and the tools read of the planner.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use zoobridge_model::format::Format;
use zoobridge_model::guard::Hold;
use zoobridge_model::owner::Owner;
use zoobridge_model::rules::Rules;
use zoobridge_model::verdict::UNLISTED;
use zoobridge_model::{Known, RequiredContent, Service, ServiceKey, ZnodePath};

use crate::holds::Replanning;
use crate::keep::{KeepReason, KeptStatus};
use crate::leaves::{Desired, EndpointOutcome, Explained, WhyNot};
use crate::ledger::{Postponed, ServiceState};
use crate::planner::Planner;
use crate::planner::service_plan::ServicePlan;
use crate::request::ExportSource;
use crate::roots::Roots;
use crate::store::StoreView;

impl Planner {
    /// The current rules.
    pub fn rules(&self) -> &Rules {
        &self.rules
    }

    /// The fingerprint of the rules that were accepted last.
    pub fn accepted_rules(&self) -> Option<&str> {
        self.holds.accepted.as_deref()
    }

    /// The root of each format.
    pub fn roots(&self) -> &Roots {
        &self.roots
    }

    /// Where a Service takes its exports from. After a typo, it is the last known good source.
    pub(crate) fn export_source(&self, service: &Service) -> ExportSource {
        self.requests.source(service, &self.rules)
    }

    /// The duration of one round of the audit.
    pub fn audit_interval(&self) -> Duration {
        self.audit.every
    }

    /// Whether [`Planner::self_registered`] needs the events of the roots that consumers read.
    pub fn needs_self_registrations(&self) -> bool {
        self.exports.comparison.is_needed()
    }

    /// Whether the readiness gate of a pod may wait for the search for self-registrations.
    pub fn has_waiting_pods(&self) -> bool {
        self.exports.has_waiting_pods()
    }

    /// The addresses of the pods that are up, and have no known registration below the staging root.
    pub fn unregistered_addresses(&self) -> BTreeSet<IpAddr> {
        self.exports.unregistered_addresses()
    }

    /// The staging root, if there is one.
    pub fn staging(&self) -> Option<&ZnodePath> {
        self.exports.sources.staging.as_ref()
    }

    /// The directories that the plan of a Service needs without requesting them: those of other providers' Dubbo 3
    /// instances, and those that its share needs.
    pub fn instance_directories(&self, key: &ServiceKey) -> BTreeSet<ZnodePath> {
        let shared_znodes = self.service_state(key).into_iter().flat_map(|state| state.shared_znodes);
        let with_items =
            shared_znodes.filter(|znode| matches!(znode.holds, RequiredContent::RuleItem { .. }));
        let of_share = self.traffic.directories(key).chain(with_items.map(|znode| &znode.path));
        self.reports
            .with_others
            .instances_of(key)
            .filter_map(ZnodePath::parent)
            .chain(of_share.cloned())
            .collect()
    }

    /// Whether a change of this owner is coalesced with later ones.
    pub fn is_coalescing(&self, owner: &Owner) -> bool {
        self.limits.is_coalescing(owner)
    }

    /// The number of leaves that the bridge has.
    pub fn znodes(&self) -> usize {
        self.ledger.znodes()
    }

    /// Whether the bridge has this leaf.
    pub fn is_ours(&self, path: &ZnodePath) -> bool {
        self.ledger.is_ours(path.as_str())
    }

    /// The leaves that a Service has in ZooKeeper.
    pub fn leaves_of(&self, key: &ServiceKey) -> impl Iterator<Item = ZnodePath> {
        self.ledger.leaves_of(key)
    }

    /// Those of them that are Dubbo's URLs.
    pub fn urls_of(&self, key: &ServiceKey) -> Vec<ZnodePath> {
        self.ledger.leaves_in_format(key, Format::Dubbo)
    }

    /// Whether a Service waits for the plan that lowers its share.
    pub fn has_due_decrease(&self) -> bool {
        self.ledger.has_due_decrease()
    }

    /// All Services that are published or refused, sorted by key.
    pub fn service_states(&self) -> impl Iterator<Item = ServiceState<'_>> {
        self.ledger.service_states()
    }

    /// The state of one Service; `None` if it has not been planned.
    pub fn service_state(&self, key: &ServiceKey) -> Option<ServiceState<'_>> {
        self.ledger.service_state(key)
    }

    /// The current holds, each with some of the Services that it concerns.
    pub fn holds(&self, now: Duration) -> Vec<(Hold, Vec<ServiceKey>)> {
        self.holds.holds(&self.exports.tracker, now)
    }

    /// The number of Services that have recently lost a name to a rule change.
    pub fn revoked_services(&self) -> usize {
        self.holds.revocations.services.len()
    }

    /// The znodes that are kept, by reason.
    pub fn kept(&self) -> Vec<KeptStatus> {
        let counts =
            self.reports.kept.iter().flat_map(|(owner, counts)| {
                counts.iter().map(move |(reason, znodes)| (owner, *reason, *znodes))
            });
        KeptStatus::sum(counts)
    }

    /// The deletions that wait, although Kubernetes and the rules ask for them.
    pub fn postponed(&self) -> Postponed {
        let coalesced =
            self.reports.kept.iter().filter(|(_, counts)| counts.contains_key(&KeepReason::Coalesced));
        Postponed {
            unverified: self.limits.is_api_unavailable,
            coalesced: coalesced.map(|(owner, _)| owner.to_string()).collect(),
        }
    }

    /// The leaves and shared znodes that an owner should have, without the rules of its share.
    pub fn desired(&self, store: &impl StoreView, owner: &Owner, now: Duration) -> Desired {
        if let Owner::Group(source) = owner {
            let desired = self.groups.desired(store, source, now, &|path| self.ledger.has(path));
            return desired.unwrap_or_default().0;
        }
        let Some(Known::Known((Some(service), slices))) = owner.service().map(|key| store.get(key)) else {
            return Desired::default();
        };
        let resolution = self.resolve(store, service, &slices, now);
        let ServicePlan { mut desired, mut traffic, .. } =
            self.leaves_with_holds(store, service, &slices, resolution, now);
        for path in self
            .traffic
            .apply(&self.surroundings(now), store, service, &mut traffic, &mut desired)
            .undetermined
        {
            desired.leaves.remove(&path);
        }
        desired
    }

    /// The names under which a Service is published whenever it has ready endpoints, each with its directory.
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
        let mut all = self.with_context(store.nodes(), key, now, |context| {
            resolution.explain(service, &slices, context, &desired)
        });
        for Explained { directory, endpoints, .. } in &mut all {
            for (host, outcome) in endpoints {
                if let EndpointOutcome::Not(WhyNot::Refused(reason)) = outcome
                    && let Some(directory) =
                        directory.as_ref().filter(|directory| self.is_unlisted(key, directory, host))
                {
                    *reason = match self.traffic.lister_of(key, directory, host, &self.directories) {
                        Some(other) => {
                            format!("the Service {other} lists it, so this share does not apply to it")
                        }
                        None => UNLISTED.to_owned(),
                    };
                }
            }
        }
        Some(all)
    }
}
