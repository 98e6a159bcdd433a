//! Everything about one application, name, Service or address.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::Serialize;
use zoobridge_core::format::Format;
use zoobridge_core::model::Host;

use super::search::interface_of;
use super::{Calls, Counts, Kind, Location, Problem, RelatedService, Status, View};
use crate::cluster::PodState;
use crate::registry::{Offer, Owner, Process, Registration};

const MAX_HISTORY_LINES: usize = 30;

/// The page of one subject.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Details {
    /// How far it can be trusted.
    pub status: Status,
    /// What the subject is.
    pub kind: Kind,
    /// Its name or address.
    pub name: String,
    /// Whether anything is known of it.
    pub found: bool,
    /// Whether a provider that is not listed does not exist.
    pub has_all_providers: bool,
    /// Its applications.
    pub applications: Vec<String>,
    /// Its registered providers.
    pub counts: Counts,
    /// The problems of the names that it provides or calls.
    pub problems: Vec<Problem>,
    /// Its providers, and the pods of its Services that are not registered. Those that are not ready come first.
    pub providers: Vec<Provider>,
    /// The names that it provides.
    pub names: Vec<NameRow>,
    /// The Services of these names.
    pub services: Vec<RelatedService>,
    /// Its callers and callees.
    pub calls: Calls,
    /// The latest changes, newest first.
    pub history: Vec<HistoryLine>,
}

/// One address.
#[derive(Debug, Serialize)]
pub struct Provider {
    /// Host and port. A pod that is not registered has no port.
    pub address: String,
    /// `None` for a pod that is not registered.
    pub location: Option<Location>,
    /// `namespace/name`.
    pub pod: Option<String>,
    /// Whether the registry offers it to consumers.
    pub ready: bool,
    /// Why that is so.
    pub reason: String,
    /// The allowed parameters, for each different registration of a name. Empty for other subjects.
    pub parameters: BTreeSet<String>,
}

/// A name that the subject provides.
#[derive(Debug, Serialize)]
pub struct NameRow {
    /// The name.
    pub name: String,
    /// The directories of its providers.
    pub directories: Vec<String>,
    /// All its providers.
    pub providers: Counts,
}

/// A change of a provider.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct HistoryLine {
    /// In milliseconds since 1970.
    pub time_ms: i64,
    /// The provider.
    pub address: String,
    /// What happened.
    pub what: &'static str,
    /// The Service for which the bridge made the change.
    pub service: Option<String>,
}

/// The registrations of a subject, by name.
#[derive(Default)]
pub(super) struct Selection<'m> {
    pub(super) provided: BTreeMap<&'m str, Vec<&'m Registration>>,
    pub(super) consumed: BTreeMap<&'m str, Vec<&'m Offer>>,
    pub(super) applications: BTreeSet<&'m str>,
    /// Whether `provided` has all providers of its names.
    pub(super) has_whole_names: bool,
    /// The host of an address.
    host: Option<Host>,
}

impl<'m> View<'m> {
    /// The details of the application, name or address that a user has typed.
    #[must_use]
    pub fn explain(&self, text: &str) -> Option<Details> {
        // Without an `application` parameter, an interface is also an application.
        let is_interface =
            self.registry.directories(text).iter().any(|directory| directory.format == Format::Dubbo);
        let is_application = self.registry.processes.iter().any(|process| process.application == text);
        let first = if is_application && !is_interface { Kind::Application } else { Kind::Name };
        let readings =
            [(first, text), (Kind::Name, text), (Kind::Address, text), (Kind::Name, interface_of(text))];
        readings.into_iter().map(|(kind, name)| self.details(kind, name)).find(|details| details.found)
    }

    /// The page of one subject.
    #[must_use]
    pub fn details(&self, kind: Kind, subject: &str) -> Details {
        let selection = self.select(kind, subject);
        let provided = &selection.provided;
        let keys = BTreeSet::from_iter(
            provided.iter().flat_map(|(name, providers)| self.services_of(name, providers)),
        );
        let services = Vec::from_iter(keys.iter().map(|key| self.related_service(key)));
        let status = self.status();
        let has_all_providers = status.has_all_names
            && if selection.has_whole_names {
                provided.keys().all(|name| self.has_all_providers(name))
            } else {
                !self.registry.names.values().flatten().any(|directory| directory.hides_providers)
            };
        let mut providers = self.registered_providers(&selection, kind == Kind::Name);
        if has_all_providers && kind != Kind::Address {
            providers.extend(self.unregistered_pods(&selection, &keys));
        }
        providers.sort_by_key(|provider| (provider.ready, provider.location));
        let history = self.history(&selection);
        Details {
            status,
            kind,
            name: subject.to_owned(),
            found: !(provided.is_empty() && selection.consumed.is_empty() && history.is_empty()),
            has_all_providers,
            applications: selection.applications.iter().map(ToString::to_string).collect(),
            counts: self.count(provided.values().flatten().copied().map(|provider| &*provider.process)),
            problems: self.problems_of(&selection),
            providers,
            names: provided.keys().map(|name| self.name_row(name)).collect(),
            calls: self.calls(&selection, services.iter().any(|service| service.imported)),
            services,
            history,
        }
    }

    fn select(&self, kind: Kind, subject: &str) -> Selection<'m> {
        let (host, port) = if kind == Kind::Address { parse_address(subject) } else { (None, None) };
        let is_selected = |process: &Process| match kind {
            Kind::Application => process.application == subject,
            _ => Some(&process.host) == host.as_ref() && (port.is_none() || port == process.port),
        };
        let has_whole_names = matches!(kind, Kind::Name | Kind::Service);
        let mut selection = Selection { has_whole_names, host: host.clone(), ..Selection::default() };
        for name in self.names().into_iter().filter(|name| kind != Kind::Name || *name == subject) {
            let mut providers = self.providers(name);
            providers.retain(|provider| has_whole_names || is_selected(&provider.process));
            let belongs = match kind {
                Kind::Service => self.services_of(name, &providers).contains(subject),
                _ => name == subject || !providers.is_empty(),
            };
            if belongs {
                selection
                    .applications
                    .extend(providers.iter().copied().map(|provider| provider.process.application.as_str()));
                selection.provided.insert(name, providers);
            }
        }
        for (name, directories) in &self.registry.names {
            for Registration { process, offer, .. } in
                directories.iter().flat_map(|directory| &directory.consumers)
            {
                let is_on_host = host.as_ref().is_none_or(|host| *host == process.host);
                if is_selected(process)
                    || is_on_host && selection.applications.contains(process.application.as_str())
                {
                    selection.applications.insert(process.application.as_str());
                    let offers = selection.consumed.entry(name.as_str()).or_default();
                    offers.push(offer);
                    offers.dedup();
                }
            }
        }
        selection
    }

    fn problems_of(&self, selection: &Selection<'m>) -> Vec<Problem> {
        let consumed = selection.consumed.keys().filter(|_| !selection.has_whole_names);
        let names = BTreeSet::from_iter(selection.provided.keys().chain(consumed));
        let mut problems =
            Vec::from_iter(names.into_iter().filter_map(|name| self.problem(name, &self.providers(name))));
        problems.retain(|problem| {
            selection.provided.contains_key(problem.name.as_str())
                || selection
                    .applications
                    .iter()
                    .any(|application| problem.applications.contains(*application))
        });
        problems.sort();
        problems
    }

    fn name_row(&self, name: &str) -> NameRow {
        NameRow {
            name: name.to_owned(),
            directories: self.directories(name).map(|directory| directory.path.to_string()).collect(),
            providers: self.count(self.providers(name).into_iter().map(|provider| &*provider.process)),
        }
    }

    fn registered_providers(&self, selection: &Selection<'m>, with_parameters: bool) -> Vec<Provider> {
        let mut by_address: BTreeMap<_, Vec<(&str, &Registration)>> = BTreeMap::new();
        for (name, providers) in &selection.provided {
            for provider in providers {
                let process = &provider.process;
                by_address
                    .entry((&process.host, process.port, self.locate(process).0))
                    .or_default()
                    .push((*name, *provider));
            }
        }
        by_address
            .values()
            .filter_map(|registrations| self.provider(registrations, with_parameters))
            .collect()
    }

    /// The row for the registrations at one address.
    fn provider(&self, registrations: &[(&str, &Registration)], with_parameters: bool) -> Option<Provider> {
        let process = &registrations.first()?.1.process;
        let (location, evidence) = self.locate(process);
        let pod = self.pod_at(&process.host, process.port);
        let states =
            Vec::from_iter(registrations.iter().map(|(name, provider)| self.readiness(name, provider)));
        let restrictions = Vec::from_iter(states.iter().filter_map(|(_, restriction)| *restriction));
        let mut reason = match (restrictions.first(), self.other_cluster(process)) {
            (Some(first), _) if restrictions.len() == states.len() => (*first).to_owned(),
            (Some(first), _) => {
                format!("for {} of {} registrations, {first}", restrictions.len(), states.len())
            }
            (None, Some(cluster)) => format!("the bridge of cluster {cluster} publishes it"),
            (None, None) => evidence.to_owned(),
        };
        if let Some(fault) = pod.and_then(|(state, _)| pod_fault(state)) {
            reason = format!("{reason}; {fault}");
        }
        let offers =
            registrations.iter().filter(|_| with_parameters).map(|(_, provider)| parameters(&provider.offer));
        Some(Provider {
            address: process.address.clone(),
            location: Some(location),
            pod: pod.map(|(_, key)| key.to_owned()),
            ready: states.iter().any(|(is_ready, _)| *is_ready),
            reason,
            parameters: offers.filter(|text| !text.is_empty()).collect(),
        })
    }

    fn other_cluster(&self, process: &Process) -> Option<&'m String> {
        let Owner::Session(session) = process.owner else { return None };
        let own = self.sources.installation.as_ref().map(|installation| &installation.cluster);
        self.registry.sessions.get(&session).filter(|cluster| Some(*cluster) != own)
    }

    fn unregistered_pods(&self, selection: &Selection<'m>, services: &BTreeSet<&str>) -> Vec<Provider> {
        let providers = Vec::from_iter(selection.provided.keys().flat_map(|name| self.providers(name)));
        let mut hosts: HashSet<_> = providers.iter().map(|provider| provider.process.host.clone()).collect();
        let mut pods = HashSet::new();
        // Ready pods are then reached through a node port or a load balancer.
        let mut has_shared_address = false;
        for Registration { process, .. } in providers {
            let pod = self.pod_at(&process.host, process.port);
            has_shared_address |=
                pod.is_none() && self.registry.is_published(process) && self.other_cluster(process).is_none();
            pods.extend(pod);
        }
        let mut rows = Vec::new();
        for service in services {
            for (ip, is_ready) in self.endpoints(service, false) {
                let pod = self.pod_at(&Host::Ip(ip), None);
                if is_ready && has_shared_address
                    || !hosts.insert(Host::Ip(ip))
                    || pod.is_some_and(|pod| !pods.insert(pod))
                {
                    continue;
                }
                let reason = if is_ready {
                    format!("its pod is ready; `zoobridge explain {service}` says why it is not published")
                } else {
                    pod.and_then(|(state, _)| pod_fault(state))
                        .unwrap_or("its endpoint is not ready")
                        .to_owned()
                };
                let pod = pod.map(|(_, key)| key.to_owned());
                rows.push(Provider {
                    address: ip.to_string(),
                    location: None,
                    pod,
                    ready: false,
                    reason,
                    parameters: BTreeSet::new(),
                });
            }
        }
        rows
    }

    /// A change in several directories at once is one line.
    fn history(&self, selection: &Selection<'m>) -> Vec<HistoryLine> {
        let directories = selection.provided.keys().flat_map(|name| self.directories(name));
        let paths: HashSet<_> = directories.map(|directory| &directory.path).collect();
        let mut changes =
            Vec::from_iter(self.registry.changes.iter().filter(|change| match &selection.host {
                Some(host) => parse_address(&change.address).0.as_ref() == Some(host),
                None => paths.contains(&change.directory),
            }));
        changes.sort_by_key(|change| change.time_ms);
        let mut seen = HashSet::new();
        let distinct = changes.into_iter().rev().filter(|change| {
            let (host, _) = parse_address(&change.address);
            seen.insert((change.time_ms / 1_000, host.ok_or_else(|| change.address.clone()), change.what))
        });
        let lines = distinct.take(MAX_HISTORY_LINES).map(|change| HistoryLine {
            time_ms: change.time_ms,
            address: change.address.clone(),
            what: change.what,
            service: change.service.as_deref().map(str::to_owned),
        });
        lines.collect()
    }
}

fn parse_address(text: &str) -> (Option<Host>, Option<u16>) {
    match Host::parse(text) {
        Some(host) => (Some(host), None),
        None => Host::parse_with_port(text).unzip(),
    }
}

fn pod_fault(state: PodState) -> Option<&'static str> {
    match state {
        PodState::Ready => None,
        PodState::NotReady => Some("its pod is not ready"),
        PodState::Terminating => Some("its pod is terminating"),
        PodState::Gone => Some("its pod has stopped"),
    }
}

fn parameters(Offer { version, group, parameters, .. }: &Offer) -> String {
    let named = [("version=", version), ("group=", group), ("", parameters)];
    let present = named.into_iter().filter(|(_, value)| !value.is_empty());
    Vec::from_iter(present.map(|(name, value)| format!("{name}{value}"))).join(" ")
}
