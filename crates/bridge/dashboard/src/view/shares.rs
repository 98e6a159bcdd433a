//! The share of the calls that the znodes give to the pods of a Service with `zoobridge.io/traffic`.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::Serialize;
use zoobridge_model::format::Format;
use zoobridge_publish::traffic::{ListedShare, Weighting, listed_share};

use super::View;
use super::details::Selection;
use crate::registry::{Directory, Process, Registers, Registration};

/// The share of one Service's pods.
#[derive(Debug, Serialize)]
pub struct Share {
    /// `namespace/name`. `None` if it is unknown, as for the pods of another cluster.
    pub service: Option<String>,
    /// The names for which they have this share.
    pub names: BTreeSet<String>,
    /// The figures.
    #[serde(flatten)]
    pub listed: ListedShare,
    /// Whether its pods are ready, and the share leaves all of them out of the registry.
    pub standby: bool,
}

/// A [`Share`] under one name.
pub(super) struct NameShare<'m> {
    service: Option<&'m str>,
    pub(super) listed: ListedShare,
    standby: bool,
}

impl<'m> View<'m> {
    /// The different shares among the names of a subject with these Services.
    pub(super) fn shares(&self, selection: &Selection<'m>, services: &BTreeSet<&'m str>) -> Vec<Share> {
        let mut shares: Vec<Share> = Vec::new();
        for (name, providers) in &selection.provided {
            let wanted = Vec::from_iter(providers.iter().copied().filter(|one| selection.wants(&one.offer)));
            for NameShare { service, listed, standby } in self.shares_of(name, &wanted, services) {
                let name = (*name).to_owned();
                match shares.iter_mut().find(|one| one.service.as_deref() == service && one.listed == listed)
                {
                    Some(share) => drop(share.names.insert(name)),
                    None => {
                        let service = service.map(str::to_owned);
                        shares.push(Share { service, names: BTreeSet::from([name]), listed, standby });
                    }
                }
            }
        }
        shares
    }

    /// The shares under a name that belong to a subject with these providers of it, and with these Services.
    pub(super) fn shares_of(
        &self,
        name: &str,
        own: &[&'m Registration],
        services: &BTreeSet<&'m str>,
    ) -> Vec<NameShare<'m>> {
        let has_annotation = services.iter().any(|service| self.requested_share(service).is_some());
        if !has_annotation && !own.iter().copied().any(is_marked) {
            return Vec::new();
        }
        let ids: HashSet<_> = own.iter().map(|provider| provider.id).collect();
        let mut shares = Vec::new();
        for directory in self.directories_with_weights(name) {
            let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for provider in &directory.providers {
                by_key.entry((&provider.offer.version, &provider.offer.group)).or_default().push(provider);
            }
            for peers in by_key.values().filter(|peers| peers.iter().any(|one| ids.contains(&one.id))) {
                shares.extend(self.listed_shares(name, peers, &ids, services));
            }
        }
        // Pods at 0 % have no znodes.
        let processes = Vec::from_iter(own.iter().map(|provider| &*provider.process));
        let with_share = services.iter().copied().filter(|service| self.requested_share(service).is_some());
        for service in with_share.filter(|service| self.omits_pods(service, &processes)) {
            let pods = self.endpoints(service, false).into_values().filter(|is_ready| *is_ready).count();
            if pods > 0 && shares.iter().all(|share| share.service != Some(service)) {
                let ready = own.iter().filter(|provider| self.is_ready(name, provider));
                let others = ready.map(|provider| &provider.process.host).collect::<HashSet<_>>().len();
                let requested = self.requested_share(service).map_or(0.0, f64::from);
                let listed = ListedShare { pods, others, percent: 0.0, requested };
                shares.push(NameShare { service: Some(service), listed, standby: true });
            }
        }
        shares
    }

    /// An interface that has no URLs is provided by the instances that are mapped to it.
    fn directories_with_weights(&self, name: &str) -> impl Iterator<Item = &'m Directory> + use<'m> {
        let own = self.registry.directories(name);
        let has_own = own.iter().any(|directory| !directory.providers.is_empty());
        let mapped = self.mapped_directories(name).filter(move |_| !has_own);
        own.iter().chain(mapped).filter(|directory| !directory.hides_providers)
    }

    /// The share of each Service among providers that have one directory, version and group. It is left out unless the
    /// Service is one of `services`, or the ID of one of its znodes is among `own`.
    fn listed_shares(
        &self,
        name: &str,
        peers: &[&'m Registration],
        own: &HashSet<u64>,
        services: &BTreeSet<&'m str>,
    ) -> Vec<NameShare<'m>> {
        let mut by_service = BTreeMap::<_, HashSet<u64>>::new();
        for provider in peers
            .iter()
            .filter(|provider| self.registry.is_published(&provider.process) || is_marked(provider))
        {
            let pod = self.pod_at(&provider.process.host, provider.process.port);
            let service = pod.and_then(|(_, pod)| self.publisher_of(name, pod));
            // At 100 %, an instance of Spring Cloud has no mark.
            let is_full_step = provider.offer.kind.format() == Some(Format::Spring)
                && service.is_some_and(|service| self.requested_share(service).is_some());
            if is_marked(provider) || is_full_step {
                by_service.entry(service).or_default().insert(provider.id);
            }
        }
        by_service.retain(|service, pods| {
            !pods.is_disjoint(own) || service.is_some_and(|key| services.contains(key))
        });
        let shares = by_service.into_iter().filter_map(|(service, pods)| {
            let znodes = peers.iter().map(|provider| {
                let weighting = self.weighting(name, provider);
                let mark = weighting.mark.or(Some(0));
                (&provider.process.host, Weighting { mark, ..weighting }, pods.contains(&provider.id))
            });
            let mut listed = listed_share(znodes)?;
            // An invalid annotation leaves the share as the marks show it.
            if let Some(percent) =
                service.filter(|key| !self.has_invalid_share(key)).and_then(|key| self.requested_share(key))
            {
                listed.requested = percent.into();
            }
            Some(NameShare { service, listed, standby: false })
        });
        shares.collect()
    }

    /// The percentage in the annotation of a Service. An invalid one counts as 0.
    pub(super) fn requested_share(&self, service: &str) -> Option<u8> {
        self.cluster.services.all.get(service)?.share
    }

    pub(super) fn has_invalid_share(&self, service: &str) -> bool {
        self.cluster.services.all.get(service).is_some_and(|service| service.has_invalid_share)
    }

    /// Whether a Service is at 0 %, and has ready pods that could take over.
    pub(super) fn has_standby_pods(&self, key: &str) -> bool {
        self.cluster.services.all.get(key).is_some_and(|one| one.share == Some(0) && one.refusal.is_none())
            && self.endpoints(key, false).into_values().any(|is_ready| is_ready)
    }

    /// Whether ready pods of a Service may have no znode on purpose, beside these processes: at 0 %, in a revision
    /// without a weight, or at a step of Spring Cloud, which lists only some pods.
    pub(super) fn omits_pods(&self, service: &str, others: &[&Process]) -> bool {
        let Some(service) = self.cluster.services.all.get(service).filter(|one| one.refusal.is_none()) else {
            return false;
        };
        let mut providers = others.iter().filter(|other| other.port.is_some());
        match service.share {
            _ if service.split.is_some() => providers.next().is_some(),
            Some(0) => providers.next().is_some(),
            Some(1..100) => providers.any(|other| other.registers == Registers::Other),
            _ => false,
        }
    }
}

fn is_marked(provider: &Registration) -> bool {
    provider.offer.weighting.mark.is_some()
}
