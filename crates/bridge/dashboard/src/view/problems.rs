//! What is wrong with a name. Nothing is called missing unless everything that could provide it was read.

use std::collections::BTreeSet;

use serde::Serialize;
use zoobridge_model::format::Format;
use zoobridge_publish::exports::BUILT_IN_INTERFACES;

use super::ranking::Harm;
use super::{Kind, Location, View, namespace_of};
use crate::cluster::Cluster;
use crate::departures::Departure;
use crate::registry::{Directory, Hidden, Offer, Registration};
use crate::text::{Clause, Message, Phrase, Text, enumerate};

/// A problem of one name, or of the pods of one Service.
#[derive(Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Problem {
    /// `NoProvider`, `NoReadyProvider`, `NotImported`, `NotPublished`, `NotServed` or `Unreadable`.
    pub reason: &'static str,
    /// What `name` is.
    pub kind: Kind,
    /// The name, or the Service.
    pub name: String,
    /// A sentence.
    pub message: Text,
    /// The applications that provide the name, or that miss a provider.
    pub applications: BTreeSet<String>,
    /// Those of the Services that request the name.
    pub namespaces: BTreeSet<String>,
    /// When it began, in milliseconds since 1970. `None` if neither the dashboard nor the history has seen that.
    pub since_ms: Option<i64>,
    /// The applications of the last providers, if the dashboard has seen them leave.
    pub last_applications: BTreeSet<String>,
    /// Whether consumers are known to have lost all providers within the last hour.
    pub outage: bool,
    /// Whether its evidence cannot be read now, so that it may have ended.
    pub stale: bool,
    #[serde(skip)]
    pub(super) harm: Harm,
    /// The pods that consumers miss.
    #[serde(skip)]
    pub(super) pods: BTreeSet<String>,
}

/// A problem without its circumstances.
struct Finding<'m> {
    reason: &'static str,
    message: Message,
    /// Those that find no provider.
    consumers: Vec<&'m Registration>,
    /// The Service whose pods are missing.
    service: Option<&'m str>,
}

const NO_PROVIDER: &str = "NoProvider";
const NO_READY_PROVIDER: &str = "NoReadyProvider";
const NOT_IMPORTED: &str = "NotImported";
const NOT_PUBLISHED: &str = "NotPublished";
const UNREADABLE: &str = "Unreadable";

impl Problem {
    /// Whether it says that some consumers have no provider.
    pub(super) fn is_about_providers(&self) -> bool {
        matches!(self.reason, NO_PROVIDER | NO_READY_PROVIDER)
    }
}

impl Finding<'_> {
    fn new(reason: &'static str, message: Message) -> Self {
        Finding { reason, message, consumers: Vec::new(), service: None }
    }
}

impl<'m> View<'m> {
    /// Whether a provider of this name that is not listed does not exist.
    pub(super) fn has_all_providers(&self, name: &str) -> bool {
        self.has_all_names() && self.unreadable(name).is_none()
    }

    /// Whether a name that is not listed does not exist.
    pub(super) fn has_all_names(&self) -> bool {
        self.is_current() && !self.registry.hides(Hidden::Names)
    }

    /// Whether what Services request must be in this registry.
    pub(super) fn expects_requests(&self) -> bool {
        let has_one_ensemble =
            self.sources.installation.as_ref().is_some_and(|bridge| bridge.has_one_ensemble);
        has_one_ensemble && self.cluster.services.is_listed && self.cluster.slices.is_listed
    }

    /// The name and the reason of each problem. `None` until both sides have been read.
    pub(crate) fn problem_keys(&self) -> Option<Vec<(String, &'static str)>> {
        let Cluster { pods, services, slices, .. } = self.cluster;
        let waits_for_cluster = self.sources.kubernetes.is_ok()
            && !(pods.was_tried() && services.was_tried() && slices.was_tried());
        if !self.is_current() || waits_for_cluster {
            return None;
        }
        let problems = self.names().into_iter().filter_map(|name| self.problem(name, &self.providers(name)));
        Some(problems.chain(self.unserved_services()).map(|problem| (problem.name, problem.reason)).collect())
    }

    /// The worst problem of a name with these providers. While ZooKeeper is unavailable, it is the last known one.
    pub(super) fn problem(&self, name: &str, providers: &[&'m Registration]) -> Option<Problem> {
        let may_judge = self.registry.was_read
            && !self.registry.hides(Hidden::Names)
            && !name.starts_with(BUILT_IN_INTERFACES)
            && !self.directories(name).any(is_hidden);
        let finding = if may_judge { self.finding(name, providers) } else { None };
        let problem = finding.and_then(|finding| self.with_circumstances(name, providers, finding));
        match (problem, self.unreadable(name)) {
            (problem, None) => problem,
            // A malformed znode may be a provider, but that does not undo the loss of all others.
            (Some(problem), Some(caveat)) if problem.harm.is_loss() => Some(Problem {
                message: Message::Sentences(problem.message, caveat.text()).text(),
                ..problem
            }),
            (_, Some(message)) => self.with_circumstances(name, providers, Finding::new(UNREADABLE, message)),
        }
    }

    /// The problem of a consumer that asks for this version and group, whether or not it is registered.
    pub(super) fn problem_of_key(&self, name: &str, wanted: &Offer) -> Option<Problem> {
        let providers = self.providers(name);
        let is_served = |offer: &Offer| {
            providers.iter().any(|provider| provider.offer.serves(offer) && self.is_ready(name, provider))
        };
        // A registered consumer may find less than the key does: Dubbo 2 reads no instances.
        let consumers = self.registry.directories(name).iter().flat_map(Directory::consumer_groups);
        let unserved = consumers.filter(|group| {
            let offer = &group[0].offer;
            offer.version == wanted.version && offer.group == wanted.group && !is_served(offer)
        });
        let unserved = Vec::from_iter(unserved.flatten());
        let wanted = unserved.first().map_or(wanted, |consumer| &consumer.offer);
        if is_served(wanted)
            || !self.registry.was_read
            || self.registry.hides(Hidden::Names)
            || self.unreadable(name).is_some()
        {
            return None;
        }
        let (reason, fault) = fault(&providers, wanted);
        let since_ms = self.last_providers_for(name, wanted).iter().map(|departure| departure.time_ms).max();
        let harm = if since_ms.is_some() { Harm::Loss } else { Harm::NeverProvided };
        let applications = unserved.iter().map(|consumer| consumer.process.application.clone()).collect();
        Some(Problem {
            since_ms,
            applications,
            ..self.new_problem(reason, name, Message::ForKey(fault).text(), harm)
        })
    }

    pub(super) fn new_problem(&self, reason: &'static str, name: &str, message: Text, harm: Harm) -> Problem {
        Problem {
            reason,
            kind: Kind::Name,
            name: name.to_owned(),
            message,
            applications: BTreeSet::new(),
            namespaces: BTreeSet::new(),
            since_ms: None,
            last_applications: BTreeSet::new(),
            outage: false,
            stale: !self.is_current(),
            harm,
            pods: BTreeSet::new(),
        }
    }

    /// For a problem that compares both sides. A cluster that is out of date keeps those that were known, and adds none.
    pub(super) fn unless_new_in_stale_cluster(&self, problem: Problem) -> Option<Problem> {
        if !self.cluster.is_stale() {
            return Some(problem);
        }
        self.problem_times
            .has_seen(&problem.name, problem.reason)
            .then_some(Problem { stale: true, ..problem })
    }

    fn finding(&self, name: &str, providers: &[&'m Registration]) -> Option<Finding<'m>> {
        let has_none_ready =
            || !providers.is_empty() && !providers.iter().any(|provider| self.is_ready(name, provider));
        // A consumer finds no providers below another root.
        let mut directories = self.registry.directories(name).iter();
        directories
            .find_map(|directory| self.unserved_consumers(name, directory))
            .or_else(|| has_none_ready().then(|| Finding::new(NO_READY_PROVIDER, Message::NoneReady)))
            .or_else(|| self.empty_import(name))
            .or_else(|| self.unmet_request(name, providers))
            .or_else(|| self.recent_loss(name, providers))
    }

    /// Adds whom a finding affects, and since when.
    fn with_circumstances(
        &self,
        name: &str,
        providers: &[&Registration],
        finding: Finding<'m>,
    ) -> Option<Problem> {
        let last = self.last_providers_of(name, providers, &finding);
        let last_applications =
            BTreeSet::from_iter(last.iter().map(|departure| departure.process.application.clone()));
        let mut applications = self.involved_applications(name, providers, &finding, !last.is_empty());
        let Finding { reason, message, service, .. } = finding;
        let mut message = message.text();
        let is_empty = reason == NO_PROVIDER && providers.is_empty();
        let withdrawal = if is_empty && last.is_empty() { self.last_withdrawal(name) } else { None };
        if let Some(change) = withdrawal
            && let Some(service) = change.service.as_deref()
        {
            let last_change = Message::LastChange(service.to_owned(), change.what.text());
            message = Message::Sentences(message, last_change.text()).text();
            applications.extend(self.applications_of_service(service));
        }
        let left_ms =
            last.iter().map(|departure| departure.time_ms).max().or(withdrawal.map(|one| one.time_ms));
        let since_ms = left_ms.or_else(|| self.problem_times.since_ms(name, reason, self.now_ms));
        let harm = match reason {
            UNREADABLE => Harm::Unknown,
            _ if left_ms.is_some() => Harm::Loss,
            NOT_PUBLISHED => Harm::MissedPods,
            NO_READY_PROVIDER | NOT_IMPORTED if since_ms.is_some() => Harm::Loss,
            NO_READY_PROVIDER | NOT_IMPORTED => Harm::UndatedLoss(None),
            _ => self
                .emptied_at(name)
                .filter(|_| is_empty)
                .map_or(Harm::NeverProvided, |zxid| Harm::UndatedLoss(Some(zxid))),
        };
        let services = self.service_index().requests.get(name).into_iter().flatten();
        let problem = Problem {
            applications: applications
                .into_iter()
                .map(str::to_owned)
                .chain(last_applications.clone())
                .collect(),
            namespaces: services.map(|key| namespace_of(key).to_owned()).collect(),
            since_ms,
            last_applications,
            outage: harm == Harm::Loss && since_ms.is_some_and(|since_ms| self.is_recent(since_ms)),
            ..self.new_problem(reason, name, message, harm)
        };
        if service.is_some() { self.unless_new_in_stale_cluster(problem) } else { Some(problem) }
    }

    /// Those of another version or group may have nothing to do with a finding.
    fn last_providers_of(
        &self,
        name: &str,
        providers: &[&Registration],
        finding: &Finding<'_>,
    ) -> Vec<&'m Departure> {
        let mut last = self.last_providers(name).to_vec();
        if !providers.is_empty() {
            last.retain(|departure| {
                let is_missed = || finding.consumers.iter().any(|one| departure.offer.serves(&one.offer));
                matches!(finding.reason, NO_PROVIDER | NO_READY_PROVIDER)
                    && (self.is_recent_loss(departure, providers) || is_missed())
            });
        }
        last
    }

    /// A problem is none of those who provide another group, and an outage is none of those who still take calls.
    fn involved_applications<'a>(
        &self,
        name: &str,
        providers: &[&'a Registration],
        finding: &Finding<'m>,
        has_last_providers: bool,
    ) -> BTreeSet<&'a str>
    where
        'm: 'a,
    {
        let of_service =
            finding.service.map(|service| self.applications_of_service(service)).unwrap_or_default();
        if !of_service.is_empty() {
            return of_service;
        }
        let consumers = &finding.consumers;
        let involved = providers.iter().copied().filter(|provider| {
            let is_asked_for = |consumer: &&Registration| {
                consumer.offer.group == provider.offer.group || provider.offer.serves(&consumer.offer)
            };
            (consumers.is_empty() || consumers.iter().any(is_asked_for))
                && !(has_last_providers && self.is_ready(name, provider))
        });
        involved.chain(consumers.iter().copied()).map(|one| one.process.application.as_str()).collect()
    }

    fn unserved_consumers(&self, name: &str, directory: &'m Directory) -> Option<Finding<'m>> {
        let providers = self.providers_in(name, Some(directory));
        let ready = providers.iter().filter(|provider| self.is_ready(name, provider));
        let mut offers = Vec::from_iter(ready.map(|provider| &provider.offer));
        offers.dedup();
        let groups = directory
            .consumer_groups()
            .filter(|group| !offers.iter().any(|offer| offer.serves(&group[0].offer)));
        let consumers = Vec::from_iter(groups.flatten());
        let first = consumers.first()?;
        let has_lost_provider = |consumer: &&&Registration| {
            let last = self.last_providers_for(name, &consumer.offer);
            last.iter().any(|departure| self.is_recent(departure.time_ms))
        };
        // A consumer that never had a provider must not explain the outage of another version or group.
        let first = match consumers.iter().find(has_lost_provider) {
            Some(affected) => affected,
            None if !providers.is_empty() && self.recent_loss(name, &providers).is_some() => return None,
            None => first,
        };
        let alike = consumers.iter().filter(|consumer| consumer.offer == first.offer);
        let callers =
            enumerate(BTreeSet::from_iter(alike.map(|consumer| consumer.process.application.as_str())));
        let (reason, fault) = fault(&providers, &first.offer);
        let message = Message::Unserved(callers, fault, directory.path.to_string());
        Some(Finding { consumers, ..Finding::new(reason, message) })
    }

    fn unreadable(&self, name: &str) -> Option<Message> {
        let directory =
            self.directories(name).find(|directory| is_hidden(directory) || directory.malformed > 0)?;
        let path = directory.path.to_string();
        Some(if directory.hides_providers {
            Message::HiddenProviders(path, self.access_remedy())
        } else if is_hidden(directory) {
            Message::HiddenConfigurators(path, self.access_remedy())
        } else {
            Message::Malformed(path, directory.format.to_string())
        })
    }

    /// A provider accepts calls, and no Service that was imported from its directory has a ready endpoint.
    fn empty_import(&self, name: &str) -> Option<Finding<'m>> {
        self.registry.directories(name).iter().filter(|_| self.expects_requests()).find_map(|directory| {
            let related = self.service_index().by_directory.get(directory.path.as_str())?.iter().copied();
            let imported = Vec::from_iter(related.filter(|key| self.related_service(key).imported));
            let has_endpoint = |key: &&str| {
                [true, false]
                    .into_iter()
                    .any(|imported| self.endpoints(key, imported).into_values().any(|ready| ready))
            };
            let service = *imported.first().filter(|_| !imported.iter().any(has_endpoint))?;
            let message = Message::EmptyImport(service.to_owned(), self.diagnosis(service));
            let is_provided =
                self.providers_in(name, Some(directory)).iter().any(|one| self.is_ready(name, one));
            is_provided.then_some(Finding { service: Some(service), ..Finding::new(NOT_IMPORTED, message) })
        })
    }

    /// A Service asks for the name, and the cluster does not provide it.
    fn unmet_request(&self, name: &str, providers: &[&Registration]) -> Option<Finding<'m>> {
        let services = self.service_index().requests.get(name).filter(|_| self.expects_requests())?;
        let is_of_cluster = |provider: &&Registration| {
            let process = &provider.process;
            match self.locate(process).0 {
                Location::Outside => false,
                Location::Unknown if self.cluster.is_stale() => {
                    self.pod_at(&process.host, process.port).is_some()
                }
                _ => true,
            }
        };
        if providers.iter().any(is_of_cluster) {
            return None;
        }
        let has_ready_pods = |service: &&str| self.endpoints(service, false).into_values().any(|ready| ready);
        let mut with_ready_pods = services.iter().copied().filter(has_ready_pods).peekable();
        if with_ready_pods.peek().is_some() {
            // At 0 %, the bridge omits the pods of a name or an application that has other providers.
            let mut others = Vec::from_iter(providers.iter().map(|provider| &*provider.process));
            if others.is_empty() {
                let all = self.registry.processes.iter().map(|process| &**process);
                others.extend(all.filter(|process| process.application == name));
            }
            let service = with_ready_pods.find(|service| !self.omits_pods(service, &others))?;
            let message = Message::NotPublished(service.to_owned(), self.diagnosis(service));
            return Some(Finding { service: Some(service), ..Finding::new(NOT_PUBLISHED, message) });
        }
        let message = Message::NoReadyPod(enumerate(services.iter().copied()));
        providers
            .is_empty()
            .then(|| Finding { service: services.first().copied(), ..Finding::new(NO_PROVIDER, message) })
    }

    /// Many consumers do not register, so the loss of all providers is a problem by itself. It ends after a while, since
    /// the name may have been retired.
    fn recent_loss(&self, name: &str, providers: &[&Registration]) -> Option<Finding<'m>> {
        let is_seen =
            self.last_providers(name).iter().any(|departure| self.is_recent_loss(departure, providers));
        let is_recorded = || {
            providers.is_empty()
                && self.last_withdrawal(name).is_some_and(|change| self.is_recent(change.time_ms))
                // An application that still registers its interfaces has only changed its register mode.
                && !self.registry.processes.iter().any(|process| process.port.is_some() && process.application == name)
        };
        let message = if providers.is_empty() { Message::LastLeft } else { Message::LastOfScopeLeft };
        (is_seen || is_recorded()).then_some(Finding::new(NO_PROVIDER, message))
    }
}

/// Whether an ACL hides providers, or what may disable them.
fn is_hidden(directory: &Directory) -> bool {
    directory.hides_providers || directory.hides_overrides && !directory.providers.is_empty()
}

/// Why none of these providers serves a consumer: the reason of a problem, and a clause.
fn fault(providers: &[&Registration], wanted: &Offer) -> (&'static str, Text) {
    if providers.is_empty() {
        (NO_PROVIDER, Clause::NoProvider.text())
    } else if providers.iter().any(|provider| provider.offer.serves(wanted)) {
        (NO_READY_PROVIDER, Clause::NoReadyProvider.text())
    } else if providers.iter().all(|provider| provider.offer.format == Format::Dubbo3) {
        (NO_PROVIDER, Clause::OnlyInstances.text())
    } else {
        (NO_PROVIDER, Message::NoMatch(wanted.version.clone(), wanted.group.clone()).text())
    }
}
