//! What is wrong with a name. Nothing is called missing unless everything that could provide it was read.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{Location, View, enumerate};
use crate::registry::{Hidden, Offer, Registration};

/// Dubbo 3 consumers register for it, but call it at the addresses of instances.
const METADATA_SERVICE: &str = "org.apache.dubbo.metadata.MetadataService";

/// A problem of one name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Problem {
    /// `NoProvider`, `NoReadyProvider`, `NotImported`, `NotPublished` or `Unreadable`, which is also the order of their severity.
    pub reason: &'static str,
    /// The name.
    pub name: String,
    /// A sentence.
    pub message: String,
    /// The applications that provide the name, or that miss a provider.
    pub applications: BTreeSet<String>,
}

impl View<'_> {
    /// Whether a provider of this name that is not listed does not exist.
    pub(super) fn has_all_providers(&self, name: &str) -> bool {
        self.is_current() && !self.registry.hides(Hidden::Names) && self.unreadable(name).is_none()
    }

    /// The worst problem of a name with these providers.
    pub(super) fn problem(&self, name: &str, providers: &[&Registration]) -> Option<Problem> {
        let problem = |reason: &'static str, message: String, consumers: &[&Registration]| {
            let affected = providers.iter().chain(consumers).map(|one| one.process.application.clone());
            Some(Problem { reason, name: name.to_owned(), message, applications: affected.collect() })
        };
        if let Some(message) = self.unreadable(name) {
            return problem("Unreadable", message, &[]);
        }
        if !self.has_all_providers(name) || name.starts_with(METADATA_SERVICE) {
            return None;
        }
        // A consumer finds no providers below another root.
        for directory in self.registry.directories(name) {
            let providers = self.providers_in(name, std::slice::from_ref(directory));
            let ready = providers.iter().filter(|provider| self.readiness(name, provider).0);
            let mut offers: Vec<&Offer> = ready.map(|provider| &*provider.offer).collect();
            offers.dedup();
            let mut unserved = Vec::from_iter(&directory.consumers);
            unserved.retain(|consumer| !offers.iter().any(|offer| offer.serves(&consumer.offer)));
            let Some(first) = unserved.first() else { continue };
            let alike = unserved.iter().filter(|consumer| consumer.offer == first.offer);
            let callers =
                enumerate(BTreeSet::from_iter(alike.map(|consumer| consumer.process.application.as_str())));
            let (reason, fault) = if providers.is_empty() {
                ("NoProvider", "no provider is registered".to_owned())
            } else if providers.iter().any(|provider| provider.offer.serves(&first.offer)) {
                ("NoReadyProvider", "no provider accepts calls".to_owned())
            } else {
                let Offer { version, group, .. } = &*first.offer;
                ("NoProvider", format!("no provider has version {version:?} and group {group:?}"))
            };
            return problem(
                reason,
                format!("Called by {callers}, but {fault} in {}.", directory.path),
                &unserved,
            );
        }
        if !providers.is_empty() && !providers.iter().any(|provider| self.readiness(name, provider).0) {
            return problem("NoReadyProvider", "No provider accepts calls.".to_owned(), &[]);
        }
        let (reason, message) = self.empty_import(name).or_else(|| self.unmet_request(name, providers))?;
        problem(reason, message, &[])
    }

    fn unreadable(&self, name: &str) -> Option<String> {
        let directory = self.directories(name).find(|directory| {
            directory.hides_providers
                || directory.malformed > 0
                || directory.hides_overrides && !directory.providers.is_empty()
        })?;
        let path = &directory.path;
        Some(if directory.hides_providers {
            format!("No permission to read the providers in {path}. {}", self.access_remedy())
        } else if directory.hides_overrides {
            format!(
                "No permission to read the configurators beside {path}, so readiness is unknown. {}",
                self.access_remedy()
            )
        } else {
            format!(
                "Not all znodes in {path} are in the format {}. `zoobridge zk ls` shows them.",
                directory.format
            )
        })
    }

    /// A provider accepts calls, and no Service that was imported from its directory has a ready endpoint.
    fn empty_import(&self, name: &str) -> Option<(&'static str, String)> {
        self.registry.directories(name).iter().filter(|_| self.expects_requests()).find_map(|directory| {
            let related = self.service_index().by_directory.get(directory.path.as_str())?.iter();
            let imported: Vec<_> = related.map(|key| self.related_service(key)).filter(|service| service.imported).collect();
            let service = &imported.first().filter(|_| imported.iter().all(|service| service.ready == Some(0)))?.name;
            let providers = self.providers_in(name, std::slice::from_ref(directory));
            let message = format!("The imported Service {service} has no ready endpoint. `zoobridge explain {service}` says why.");
            providers.iter().any(|provider| self.readiness(name, provider).0).then_some(("NotImported", message))
        })
    }

    /// A Service asks for the name, and the cluster does not provide it.
    fn unmet_request(&self, name: &str, providers: &[&Registration]) -> Option<(&'static str, String)> {
        let services = self.service_index().requests.get(name).filter(|_| self.expects_requests())?;
        if providers.iter().any(|provider| self.locate(&provider.process).0 != Location::Outside) {
            return None;
        }
        let has_ready_pods =
            |service: &&&str| self.endpoints(service, false).values().any(|is_ready| *is_ready);
        if let Some(service) = services.iter().find(has_ready_pods) {
            let message = format!(
                "The ready pods of {service} are not in the registry. `zoobridge explain {service}` says why."
            );
            return Some(("NotPublished", message));
        }
        let services = enumerate(services.iter().copied());
        providers.is_empty().then(|| {
            ("NoProvider", format!("No pod of {services} is ready, and no other provider is registered."))
        })
    }

    /// Whether what Services request must be in this registry.
    fn expects_requests(&self) -> bool {
        let has_one_ensemble =
            self.sources.installation.as_ref().is_some_and(|bridge| bridge.has_one_ensemble);
        has_one_ensemble && self.cluster.services.is_current() && self.cluster.slices.is_current()
    }
}
