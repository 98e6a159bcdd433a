//! Answers "Can I stop the VMs?" for an application, by the rules of [`zoobridge_publish::exports::Offer`]. Its *other
//! providers* are those that no bridge publishes.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::net::IpAddr;

use serde::Serialize;
use zoobridge_model::format::Format;
use zoobridge_publish::exports::{BUILT_IN_INTERFACES, Offer};

use super::View;
use super::details::Selection;
use crate::registry::{Directory, Registers, Registration};
use crate::text::{Clause, Message, Phrase, Text};

/// Whether the other providers of an application may stop.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Replacement {
    /// The answer.
    pub answer: Answer,
    /// A sentence with its reason.
    pub reason: Text,
    /// What only the other providers offer.
    pub missing: BTreeSet<Offer>,
    /// The imports that admit other providers, and lack published pods with the same offer.
    pub imports: BTreeSet<String>,
}

/// The answer of a [`Replacement`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Answer {
    /// Nothing in the registry depends on them.
    Yes,
    /// Some callers would find no provider.
    No,
    /// The evidence is incomplete.
    Unknown,
}

/// The ready providers of one offer.
#[derive(Default)]
struct Sides<'m> {
    pods: Vec<&'m Registration>,
    others: Vec<&'m Registration>,
}

impl<'m> View<'m> {
    /// `None` if the application is known to have no other provider.
    pub(super) fn replacement(
        &self,
        application: &str,
        selection: &Selection<'m>,
        services: &BTreeSet<&str>,
        has_all_providers: bool,
    ) -> Option<Replacement> {
        let mut offers = BTreeMap::<Offer, Sides<'m>>::new();
        let mut may_be_routed = false;
        for name in selection.provided.keys().filter(|name| !name.starts_with(BUILT_IN_INTERFACES)) {
            for directory in self.registry.directories(name) {
                for provider in
                    directory.providers.iter().filter(|one| one.process.application == application)
                {
                    let sides = offers.entry(offer_of(name, directory, provider)).or_default();
                    if !self.is_ready(name, provider) {
                        continue;
                    }
                    may_be_routed |= self.may_be_routed(name, provider);
                    if !self.registry.is_published(&provider.process) {
                        sides.others.push(provider);
                    } else if provider.offer.caveat != Some(Clause::NoRevision) {
                        sides.pods.push(provider);
                    }
                }
            }
        }
        let others = Vec::from_iter(offers.values().flat_map(|sides| &sides.others).copied());
        if others.is_empty() {
            return None;
        }
        let pods = Vec::from_iter(offers.values().flat_map(|sides| &sides.pods).copied());
        if !others.iter().all(|provider| self.knows_owner(&provider.process)) {
            let reason = Message::UnknownPublishers.text();
            return Some(Replacement {
                answer: Answer::Unknown,
                reason,
                missing: [].into(),
                imports: [].into(),
            });
        }
        let missing = offers.iter().filter(|(_, sides)| sides.pods.is_empty() && !sides.others.is_empty());
        let missing: BTreeSet<_> = missing.map(|(offer, _)| offer.clone()).collect();
        let imports: BTreeSet<_> =
            offers.iter().flat_map(|(offer, sides)| self.refusing_imports(offer, sides)).collect();
        let knows_imports = self.cluster.services.is_current() && self.cluster.slices.is_current();
        let (answer, reason) = if pods.is_empty() {
            (Answer::No, self.lacking_offers(services).map_or(Message::NoPublishedPod, Message::Report))
        } else if !missing.is_empty() {
            (Answer::No, Message::NamesWithoutPod)
        } else if !imports.is_empty() {
            (Answer::No, Message::ImportLacksPods)
        } else if !has_all_providers {
            (Answer::Unknown, Message::MayOfferMore)
        } else if has_unlisted_interfaces(&others, &pods) {
            (Answer::Unknown, Message::UnlistedInterfaces)
        } else if may_be_routed {
            (Answer::Unknown, Message::MayBeRouted)
        } else if !knows_imports {
            (Answer::Unknown, Message::UncheckedImports)
        } else {
            (Answer::Yes, Message::AllOffered)
        };
        Some(Replacement { answer, reason: reason.text(), missing, imports })
    }

    /// What the bridge says that the pods of one of these Services lack. It also knows pods that are not listed.
    pub(super) fn lacking_offers(&self, services: &BTreeSet<&str>) -> Option<String> {
        services.iter().find_map(|key| self.cluster.services.all.get(*key)?.lacking_offers.clone())
    }

    /// The configuration of an import is unknown here, so its EndpointSlices show whom it admits.
    fn refusing_imports(&self, offer: &Offer, Sides { pods, others }: &Sides<'m>) -> Vec<String> {
        let mut endpoints = BTreeMap::<&str, HashSet<(IpAddr, u16)>>::new();
        for key in self.service_index().by_directory.get(offer.directory.as_str()).into_iter().flatten() {
            let Some(import) = self.cluster.services.all.get(*key).and_then(|one| one.import.as_deref())
            else {
                continue;
            };
            endpoints.entry(import).or_default().extend(self.imported_endpoints(key));
        }
        endpoints.retain(|_, imported| {
            // An import resolves a host name to any address.
            let is_imported = |provider: &&Registration| {
                let process = &provider.process;
                let has_host = |ip: &IpAddr| process.host.ip().is_none_or(|own| own == *ip);
                imported.iter().any(|(ip, port)| has_host(ip) && process.port == Some(*port))
            };
            others.iter().any(is_imported) && !pods.iter().all(is_imported)
        });
        endpoints.into_keys().map(str::to_owned).collect()
    }
}

fn offer_of(name: &str, directory: &Directory, Registration { offer, .. }: &Registration) -> Offer {
    Offer {
        name: name.to_owned(),
        directory: directory.path.to_string(),
        is_application: offer.format == Format::Dubbo3,
        version: offer.version.clone(),
        group: offer.group.clone(),
        tag: Offer::tag_in(&offer.parameters).to_owned(),
        protocol: offer.protocol.clone(),
    }
}

/// Whether a host has a Dubbo instance and no URL, and no pod has the revision of that instance.
fn has_unlisted_interfaces(others: &[&Registration], pods: &[&Registration]) -> bool {
    let with_urls = others.iter().filter(|provider| provider.offer.format == Format::Dubbo);
    let with_urls: HashSet<_> = with_urls.map(|provider| &provider.process.host).collect();
    let known: HashSet<_> = pods.iter().filter_map(|pod| pod.offer.revision).collect();
    others.iter().any(|Registration { process, offer, .. }| {
        process.registers == Registers::Instance
            && !with_urls.contains(&process.host)
            && offer.revision.is_none_or(|revision| !known.contains(&revision))
    })
}
