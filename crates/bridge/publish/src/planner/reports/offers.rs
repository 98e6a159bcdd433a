//! What the pods of a Service offer, whatever their share, and which other providers they are meant to replace.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zoobridge_model::format::dubbo::steering::SteeringRules;
use zoobridge_model::format::{DubboOffer, Format};
use zoobridge_model::guard::fingerprint;
use zoobridge_model::{Service, ServiceKey, ZnodePath};

use crate::exports::{Offer, OfferingZnode, Offers, ProviderQuery};
use crate::holds::Replanning;
use crate::leaves::Leaf;
use crate::planner::Planner;
use crate::planner::service_plan::ServicePlan;
use crate::store::StoreView;
use crate::traffic::LeavesHash;

/// The side of a Service in the comparison with its application's other providers.
#[derive(Debug, Clone)]
pub struct PodOffers {
    /// Those of its ready pods.
    pub offers: Offers,
    /// Finds the other providers.
    pub query: ProviderQuery,
    /// A fingerprint of the foreign instances in its directories. No watch reports those in other directories.
    pub neighbors: String,
    /// That of the plan which they are from.
    leaves: Option<LeavesHash>,
}

impl Planner {
    /// What the ready pods of a Service are published with, or would be without their share.
    pub fn pod_offers(&self, store: &impl StoreView, service: &Service, now: Duration) -> PodOffers {
        let key = &service.key;
        let slices = Vec::from_iter(store.slices_of(key).map(|(slice, _)| slice));
        let resolution = self.resolve(store, service, &slices, now);
        let ServicePlan { desired, kept, .. } =
            self.leaves_with_holds(store, service, &slices, resolution, now);
        let znodes =
            self.offering_znodes(desired.leaves.iter().filter(|(path, _)| !kept.contains_key(*path)));

        let directories = znodes.iter().map(|znode| &znode.offer().directory).collect::<BTreeSet<_>>();
        let directories = directories.into_iter().filter_map(|path| ZnodePath::new(path).ok()).collect();
        let applications = znodes.iter().map(OfferingZnode::application).filter(|name| !name.is_empty());
        let mut applications: BTreeSet<_> = applications.map(str::to_owned).collect();
        let neighbors =
            self.directories.shared_by(key).filter_map(|path| self.directories.foreign(path)).flatten();
        let of_neighbors: BTreeSet<_> =
            neighbors.filter_map(|(_, profile)| profile?.application.as_deref()).collect();
        // The pods may have another application name than the providers whose calls they take.
        if !of_neighbors.iter().any(|name| applications.contains(*name)) {
            applications.extend(of_neighbors.into_iter().map(str::to_owned));
        }
        PodOffers {
            offers: znodes.into_iter().collect(),
            query: ProviderQuery { applications, directories },
            neighbors: self.fingerprint_of_neighbors(key),
            leaves: self.traffic.leaves_hash(key),
        }
    }

    /// Whether [`Planner::pod_offers`] would return these again. That costs a plan, and a new share does not change them.
    pub fn has_pod_offers(&self, key: &ServiceKey, pods: &PodOffers) -> bool {
        pods.leaves == self.traffic.leaves_hash(key) && pods.neighbors == self.fingerprint_of_neighbors(key)
    }

    fn fingerprint_of_neighbors(&self, key: &ServiceKey) -> String {
        fingerprint(self.directories.shared_by(key).flat_map(|directory| {
            let foreign = self.directories.foreign(directory).into_iter().flatten();
            foreign.map(move |(provider, profile)| format!("{directory} {provider:?} {profile:?}"))
        }))
    }

    /// Whether another Service publishes this offer, as when two share the names of one application.
    pub fn is_offered_by_sibling(&self, key: &ServiceKey, offer: &Offer, rules: &SteeringRules) -> bool {
        let Ok(directory) = ZnodePath::new(&offer.directory) else { return false };
        let is_of_sibling = |path: &ZnodePath| {
            self.ledger.holder(path).and_then(|holder| holder.service()).is_some_and(|other| other != key)
        };
        // The ledger has no data, but the bridge gives the instances of one directory one format.
        self.ledger.leaves_in(&directory).filter(is_of_sibling).any(|path| {
            self.roots.is_instance(&path)
                || OfferingZnode::under_rules(&self.roots, &path, &[], rules)
                    .is_some_and(|znode| znode.offer() == offer)
        })
    }

    /// The offers of these leaves, except those for which operators' rules have disabled every pod.
    fn offering_znodes<'l>(
        &self,
        leaves: impl Iterator<Item = (&'l ZnodePath, &'l Leaf)>,
    ) -> Vec<OfferingZnode> {
        // A URL is slow to parse, and most differ only in their address.
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (path, leaf) in leaves {
            let name = path.name();
            let alike = match self.roots.format_of(path) {
                Some(Format::Dubbo) => (name.split('%').next(), Some(DubboOffer::fingerprint(name))),
                _ => (Some(name), None),
            };
            groups.entry((path.parent_str(), alike)).or_default().push((path, leaf.data()));
        }
        let mut znodes = Vec::new();
        for group in groups.into_values() {
            let mut enabled = group.iter().filter(|(path, data)| !self.weighting_of(path, data).is_disabled);
            let Some(first) = enabled.find_map(|(path, data)| OfferingZnode::read(&self.roots, path, data))
            else {
                continue;
            };
            let addresses = group.iter().filter_map(|(path, data)| self.roots.address_of(path, data));
            znodes.extend(addresses.map(|address| first.at(address)));
        }
        znodes
    }
}
