//! The answers. The page shows their JSON, and the command line prints the same values.

mod calls;
mod details;
mod location;
mod overview;
mod problems;
mod search;
mod services;
mod status;

use std::cell::OnceCell;
use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use zoobridge_core::format::Format;
use zoobridge_core::import::rule_effect;

pub use self::calls::{Calls, Neighbour};
pub use self::details::{Details, HistoryLine, NameRow, Provider};
use self::location::PodIndex;
pub use self::location::{Counts, Location};
pub use self::overview::{Application, Overview};
pub use self::problems::Problem;
pub use self::search::{Match, Matches};
pub use self::services::RelatedService;
use self::services::ServiceIndex;
pub use self::status::Status;
use crate::cluster::Cluster;
use crate::registry::{Directory, Phase, Readiness, Registration, Registry};
use crate::{Model, Sources};

/// One state of the model.
pub struct View<'m> {
    registry: &'m Registry,
    cluster: &'m Cluster,
    sources: &'m Sources,
    pods: OnceCell<PodIndex<'m>>,
    services: OnceCell<ServiceIndex<'m>>,
}

/// What can have a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A Dubbo application. In other formats, each name is an application.
    Application,
    /// What consumers look up, such as a Dubbo interface.
    Name,
    /// A Kubernetes Service, as `namespace/name`.
    Service,
    /// A host, with or without a port.
    Address,
}

impl<'m> View<'m> {
    pub(crate) fn new(model: &'m Model, sources: &'m Sources) -> View<'m> {
        let Model { registry, cluster } = model;
        View { registry, cluster, sources, pods: OnceCell::new(), services: OnceCell::new() }
    }

    fn is_current(&self) -> bool {
        self.registry.phase == Phase::Current
    }

    /// All names, in order: those with a directory or a mapping, and those that Services request.
    fn names(&self) -> Vec<&'m str> {
        let registered = self.registry.names.keys().chain(self.registry.mappings.keys());
        let requested = self.cluster.services.all.values().flat_map(|service| &service.requests);
        let mut names = Vec::from_iter(registered.chain(requested).map(String::as_str));
        names.sort();
        names.dedup();
        names
    }

    /// The directories of the Dubbo 3 applications that are mapped to an interface.
    fn mapped_directories(&self, name: &str) -> impl Iterator<Item = &'m Directory> + use<'m> {
        let registry = self.registry;
        registry
            .mappings
            .get(name)
            .into_iter()
            .flatten()
            .flat_map(move |application| registry.directories(application))
    }

    /// The directories in which consumers of a name find providers.
    fn directories(&self, name: &str) -> impl Iterator<Item = &'m Directory> + use<'m> {
        self.registry.directories(name).iter().chain(self.mapped_directories(name))
    }

    /// The providers of a name. One that registers both its interface and its application appears once.
    fn providers(&self, name: &str) -> Vec<&'m Registration> {
        self.providers_in(name, self.registry.directories(name))
    }

    /// The providers that consumers find in these directories of a name, or through its mapping.
    fn providers_in(&self, name: &str, directories: &'m [Directory]) -> Vec<&'m Registration> {
        let mut providers = Vec::from_iter(directories.iter().flat_map(|directory| &directory.providers));
        if self.registry.mappings.contains_key(name) {
            let hosts: HashSet<_> =
                providers.iter().copied().map(|provider| &provider.process.host).collect();
            let instances = self.mapped_directories(name).flat_map(|directory| &directory.providers);
            providers.extend(instances.filter(|instance| {
                instance.offer.format == Format::Dubbo3 && !hosts.contains(&instance.process.host)
            }));
        }
        providers
    }

    fn consumers(&self, name: &str) -> impl Iterator<Item = &'m Registration> + use<'m> {
        self.registry.directories(name).iter().flat_map(|directory| &directory.consumers)
    }

    /// Whether the registry offers a provider to consumers, and what restricts that.
    fn readiness(&self, name: &str, Registration { process, offer, .. }: &Registration) -> Readiness {
        let Some(rules) = self.registry.rules.as_ref().filter(|_| offer.readiness.0) else {
            return offer.readiness;
        };
        let key = format!("{name}:{}:{}", offer.version, offer.group);
        let service = match offer.format {
            Format::Dubbo => Some(key.trim_end_matches(':')),
            Format::Dubbo3 => None,
            _ => return offer.readiness,
        };
        let effect =
            rule_effect(rules, service, &process.application, &process.host, process.port.unwrap_or(0));
        effect.map_or(offer.readiness, |(is_ready, reason)| (is_ready, Some(reason)))
    }
}

/// The first few of some names, for a sentence.
fn enumerate<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    const NAMED: usize = 3;
    let names = Vec::from_iter(names);
    match names.split_last() {
        Some(_) if names.len() > NAMED => {
            format!("{} and {} more", names[..NAMED].join(", "), names.len() - NAMED)
        }
        Some((last, others)) if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}
