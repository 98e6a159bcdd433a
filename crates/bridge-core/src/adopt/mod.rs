//! Derives the Services, annotations and grants that publish what pods register themselves.
//!
//! ```text
//!   znodes ──match to pods──▶ providers ──group──▶ applications ──▶ Service, annotations, grants
//! ```

mod annotations;
mod providers;
mod rules;
mod service;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use self::providers::ProviderPod;
use crate::format::Format;
use crate::model::{ServiceKey, ZnodePath};
use crate::publish::{Annotations, ExportSource, Roots};

pub use self::rules::NamespaceRule;

/// Labels by name.
pub type Labels = BTreeMap<String, String>;

/// The inputs.
#[derive(Debug)]
pub struct Live<'a> {
    /// The roots of the formats.
    pub roots: &'a Roots,
    /// The znodes below them except the bridge's leaves, each with its data and whether it is ephemeral.
    pub znodes: BTreeMap<&'a ZnodePath, (&'a [u8], bool)>,
    /// The pods that have not finished.
    pub pods: Vec<Pod>,
    /// All Services.
    pub services: Vec<ExistingService>,
}

/// A pod.
#[derive(Debug)]
pub struct Pod {
    /// The namespace and name of its Deployment or other controller, or else of itself.
    pub workload: ServiceKey,
    /// Its host name.
    pub hostname: String,
    /// Its addresses.
    pub addresses: Vec<IpAddr>,
    /// Whether they are those of its node.
    pub is_host_network: bool,
    /// Whether it is ready and not terminating.
    pub is_ready: bool,
    /// The declared ports.
    pub ports: Vec<u16>,
    /// The address of its node.
    pub node_address: Option<IpAddr>,
    /// Its ports at that address.
    pub host_ports: Vec<u16>,
    /// Its labels.
    pub labels: Labels,
    /// The labels in the selector of its Deployment, which cannot change.
    pub selected_by: Option<Labels>,
}

/// A Service in the cluster.
#[derive(Debug)]
pub struct ExistingService {
    /// Its namespace and name.
    pub key: ServiceKey,
    /// Its selector; empty if it selects no pods.
    pub selector: Labels,
    /// Whether an earlier run has printed it.
    pub is_adopted: bool,
    /// The names of its annotations below `zoobridge.io/`.
    pub annotations: BTreeSet<String>,
}

/// The result.
#[derive(Debug, Default)]
pub struct Adoption {
    /// One Service for each application.
    pub services: BTreeMap<ServiceKey, Adopted>,
    /// One rule for each namespace.
    pub rules: BTreeMap<String, NamespaceRule>,
    /// What is not adopted, and why. Notes contain text from the registry.
    pub notes: BTreeSet<String>,
}

/// The Service of one application.
#[derive(Debug, Default)]
pub struct Adopted {
    /// Whether it exists already.
    pub exists: bool,
    /// Its selector.
    pub selector: Labels,
    /// Whether the pods must first get the label in the selector.
    pub needs_label: bool,
    /// The registered ports.
    pub ports: BTreeSet<u16>,
    /// Whether pods register the addresses of their nodes, with a host port.
    pub has_host_ports: bool,
    /// The workloads of its pods.
    pub workloads: BTreeSet<ServiceKey>,
    /// The oldest release of Dubbo among its pods, as major and minor version.
    pub release: Option<[u32; 2]>,
    /// Its annotations.
    pub annotations: Annotations,
    /// What rules must grant in each format.
    pub grants: BTreeMap<Format, ServiceClaims>,
    /// Whether its pods must register below the staging root.
    pub needs_staging: bool,
    /// What its owner must know.
    pub notes: BTreeSet<String>,
}

/// What a Service claims.
#[derive(Debug, Clone, Default)]
pub struct ServiceClaims {
    /// Services, applications and interfaces.
    pub names: BTreeSet<String>,
    /// The parameters that need a grant.
    pub parameters: BTreeSet<String>,
}

/// Adopts all registrations of pods. Without a `preferred` source, Dubbo applications use the staging root, and others
/// annotations: Spring Cloud cannot register below one root and discover from another.
pub fn adopt(live: &Live<'_>, preferred: Option<ExportSource>) -> Adoption {
    let mut adoption = Adoption::default();
    let mut workloads = BTreeMap::<_, Vec<_>>::new();
    let (providers, users) = providers::read(live, &mut adoption.notes);
    for provider in providers {
        workloads.entry(provider.pod.workload.clone()).or_default().push(provider);
    }
    // A canary is another workload of the same application.
    let mut applications = BTreeMap::<_, Vec<Vec<&ProviderPod<'_>>>>::new();
    for (workload, providers) in &workloads {
        let name = providers.iter().filter_map(ProviderPod::application).min();
        applications.entry((&workload.namespace, name)).or_default().push(providers.iter().collect());
    }
    for workloads in applications.into_values() {
        let together = workloads.concat();
        if service::selector(live, &together).is_some() {
            adoption.add(live, &together, preferred);
        } else {
            workloads.iter().for_each(|providers| adoption.add(live, providers, preferred));
        }
    }
    adoption.rules = rules::rules(&adoption.services, &users);
    adoption
}

impl Adoption {
    /// Adds a Service for these providers, or the reasons why there is none.
    fn add(&mut self, live: &Live<'_>, providers: &[&ProviderPod<'_>], preferred: Option<ExportSource>) {
        let mut adopted = annotations::describe(providers, preferred);
        let key = service::choose(live, providers, &mut adopted, |key| self.services.contains_key(key));
        if let Some(key) = key.filter(|_| !adopted.grants.is_empty()) {
            self.services.insert(key, adopted);
        } else {
            let workload = &providers[0].pod.workload;
            self.notes.extend(adopted.notes.iter().map(|note| format!("{workload} is not adopted: {note}")));
        }
    }
}
