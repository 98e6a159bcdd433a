//! Where the move of an application stands: the pods that wait to be published, the bridge's Warnings, and the facts
//! that decide its next step.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashSet};

use super::details::Selection;
use super::next_step::{ManifestState, ShareState, Standing};
use super::{Answer, Details, Kind, Share, View};
use crate::cluster::{Pod, PodState, Warning};
use crate::registry::{Owner, Process};

const MAX_WARNINGS: usize = 20;

impl<'m> View<'m> {
    /// The pods with a staged registration of a name.
    pub(super) fn staged_pods(&self, name: &str) -> BTreeSet<&'m str> {
        let staged = self.registry.staged.values().filter(|(other, _)| other == name);
        let processes = staged.flat_map(|(_, processes)| processes);
        processes.filter_map(|process| Some(self.pod_at(&process.host, process.port)?.1)).collect()
    }

    /// The applications whose requesting pods may be published in a directory that cannot be read.
    pub(super) fn hidden_applications(&self) -> HashSet<&'m str> {
        let names = self
            .registry
            .names
            .iter()
            .filter(|(_, all)| all.iter().any(|directory| directory.hides_providers));
        let names: HashSet<&str> = names.map(|(name, _)| name.as_str()).collect();
        let staged = self.registry.staged.values().filter(|(name, _)| names.contains(name.as_str()));
        let applications =
            staged.flat_map(|(_, processes)| processes).map(|process| process.application.as_str());
        applications.chain(names.iter().copied()).collect()
    }

    /// Those of these pods that run, and are not among the providers in `processes`.
    pub(super) fn unpublished(
        &self,
        pods: &BTreeSet<&'m str>,
        processes: &[&Process],
    ) -> Vec<(&'m str, &'m Pod)> {
        let providers = || processes.iter().filter(|process| process.port.is_some());
        let registered: HashSet<_> =
            providers().filter_map(|process| self.pod_at(&process.host, process.port)).collect();
        let nodes: HashSet<_> = providers().filter_map(|process| process.host.ip()).collect();
        let has_shared_address = providers().any(|process| self.is_shared_address(process));
        let mut pods =
            Vec::from_iter(pods.iter().filter_map(|key| Some((*key, self.cluster.pods.all.get(*key)?))));
        pods.retain(|(key, pod)| {
            let is_at_its_node = pod.ips.is_empty() && pod.node.is_some_and(|node| nodes.contains(&node));
            let is_reached = is_at_its_node || registered.contains(&(pod.state, *key));
            !is_reached
                && (pod.state == PodState::NotReady || pod.state == PodState::Ready && !has_shared_address)
        });
        pods
    }

    /// The newest Warnings about these Services and pods, and about the Services of those pods. `None` if Events cannot
    /// be read.
    pub(super) fn warnings(&self, services: &BTreeSet<&str>, pods: &HashSet<&str>) -> Option<Vec<Warning>> {
        let of_pods: HashSet<_> = pods.iter().flat_map(|pod| self.services_of_pod(pod)).collect();
        let is_related = |key: &str| services.contains(key) || of_pods.contains(key);
        let events = &self.cluster.warnings;
        let mut warnings =
            Vec::from_iter(events.all.values().filter(|warning| match warning.kind.as_str() {
                "Service" => is_related(&warning.object),
                "Pod" => pods.contains(warning.object.as_str()),
                _ => false,
            }));
        warnings.sort_by_key(|warning| Reverse(warning.time.as_str()));
        events.is_current().then(|| warnings.into_iter().take(MAX_WARNINGS).cloned().collect())
    }

    /// The facts for the next step of an application with these Services.
    pub(super) fn standing(
        &self,
        selection: &Selection<'m>,
        services: &BTreeSet<&str>,
        details: &Details,
    ) -> Standing {
        let is_terminating = |key: &String| {
            self.cluster.pods.all.get(key).is_some_and(|pod| pod.state == PodState::Terminating)
        };
        let mut unregistered = details.providers.iter().filter(|row| row.location.is_none() && !row.standby);
        let providers = selection.provided.values().flatten().map(|provider| &*provider.process);
        let mut others = providers.filter(|process| !self.registry.is_published(process));
        let is_invalid = services.iter().any(|service| self.has_invalid_share(service));
        let share = details.shares.iter().map(share_state).max().unwrap_or_default();
        // Pods that the share leaves out offer nothing in the registry, so only the bridge can compare them.
        let can_stop = if details.shares.iter().any(|share| share.standby) {
            self.lacking_offers(services).map(|_| Answer::No)
        } else {
            details.can_stop.as_ref().map(|replacement| replacement.answer)
        };
        Standing {
            is_stale: !self.is_current() || self.cluster.is_stale(),
            has_standby_pods: services.iter().any(|service| self.has_standby_pods(service)),
            has_unpublished_pods: unregistered.any(|row| !row.pod.as_ref().is_some_and(is_terminating))
                || details.problems.iter().any(|problem| problem.kind == Kind::Service),
            has_problems: details
                .problems
                .iter()
                .any(|problem| selection.provided.contains_key(problem.name.as_str())),
            hides_names: !details.status.has_all_names
                || self.hidden_applications().contains(details.name.as_str()),
            hides_providers: !details.has_all_providers,
            hides_consumers: self
                .registry
                .names
                .values()
                .flatten()
                .any(|directory| directory.hides_consumers),
            providers: details.counts,
            consumers: details.consumer_counts,
            are_others_persistent: others.all(|process| process.owner == Owner::Nobody),
            share: if is_invalid { ShareState::Invalid } else { share },
            follows_controller: details
                .releases
                .iter()
                .any(|one| self.requested_share(&one.service).is_none()),
            can_stop,
            manifest: match &details.manifest {
                Some(card) if card.obstacle.is_some() => ManifestState::Refused,
                Some(card) if card.hides_values => ManifestState::HidesValues,
                _ => ManifestState::Shown,
            },
        }
    }
}

fn share_state(Share { listed, standby, .. }: &Share) -> ShareState {
    if listed.others == 0 {
        ShareState::Alone
    } else if listed.requested.round() >= 100.0 {
        ShareState::Full
    } else if *standby && listed.requested > 0.0 {
        ShareState::TooSmall
    } else if listed.percent == 0.0 && listed.requested > 0.0 {
        ShareState::Waiting
    } else {
        ShareState::Partial
    }
}
