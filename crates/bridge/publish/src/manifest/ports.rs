//! The ports on which the pods of a Dubbo application listen.
//!
//! The pod would not always take the port that a provider registers: that may come from a start script or from
//! `DUBBO_PORT_TO_REGISTRY`, and with `port=-1` it is the first that was free on the VM. So a variable sets it.
//!
//! | The protocol of a port that the probe or a host port needs | Variable |
//! |---|---|
//! | Has only its default port | None |
//! | Has several ports on one host, with different interfaces | None, since it would apply to all |
//! | Has another port, or one for each JVM on a host | `PROTOCOL_DUBBO_PORT_TO_BIND` |
//! | Is that of a metadata service at another port, with host ports | The same, which moves that service too |

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::{Host, ZnodePath};

use super::{ManifestOptions, Obstacle, Registration, RegistrationKind};

/// What the providers register.
#[derive(Default)]
pub(super) struct RegisteredPorts<'r> {
    by_host: BTreeMap<&'r Host, BTreeSet<u16>>,
    by_protocol: BTreeMap<&'r str, BTreeMap<&'r Host, BTreeSet<u16>>>,
    /// The directories in which each address is registered. Two JVMs of one application have the same.
    directories: BTreeMap<(&'r Host, u16), BTreeSet<&'r ZnodePath>>,
    /// Where consumers fetch the metadata of the instances.
    metadata_services: BTreeSet<(u16, &'r str)>,
}

/// The ports of the pods.
pub(super) struct PodPorts<'r> {
    /// The probe asks the first.
    pub(super) all: Vec<u16>,
    /// The port of each protocol that needs a variable.
    bound: BTreeMap<&'r str, u16>,
}

impl<'r> RegisteredPorts<'r> {
    pub(super) fn of(registrations: &[&Registration<'r>]) -> Self {
        let mut ports = RegisteredPorts::default();
        for &&Registration { directory, host, port, kind, .. } in registrations {
            ports.directories.entry((host, port)).or_default().insert(directory);
            ports.by_host.entry(host).or_default().insert(port);
            match kind {
                RegistrationKind::Interface { protocol, .. } => ports.add(host, port, protocol),
                RegistrationKind::Instance { protocols, metadata_service, .. } => {
                    protocols.iter().for_each(|(port, protocol)| ports.add(host, *port, protocol));
                    let service = metadata_service.iter().map(|(port, protocol)| (*port, protocol.as_str()));
                    ports.metadata_services.extend(service);
                }
                RegistrationKind::Spring(_) | RegistrationKind::Other => {}
            }
        }
        ports
    }

    fn add(&mut self, host: &'r Host, port: u16, protocol: &'r str) {
        self.by_host.entry(host).or_default().insert(port);
        self.by_protocol.entry(protocol).or_default().entry(host).or_default().insert(port);
    }

    pub(super) fn of_pods(&self, options: &ManifestOptions) -> Result<PodPorts<'r>, Obstacle> {
        let mut pod = PodPorts { all: self.of_services(options)?, bound: BTreeMap::new() };
        let needed = if options.has_host_ports { pod.all.len() } else { 1 };
        for &port in pod.all.iter().take(needed) {
            for protocol in self.protocols_at(port) {
                if self.needs_variable(protocol, port, options) {
                    pod.bound.entry(protocol).or_insert(port);
                }
            }
        }
        for &(port, protocol) in self.metadata_services.iter().filter(|_| options.has_host_ports) {
            if pod.all.contains(&port) || pod.bound.contains_key(protocol) {
                continue;
            }
            pod.all.push(port);
            if !self.by_protocol.contains_key(protocol) {
                pod.bound.insert(protocol, port);
            }
        }
        Ok(pod)
    }

    /// In order. Without host ports, only the probe needs one.
    fn of_services(&self, options: &ManifestOptions) -> Result<Vec<u16>, Obstacle> {
        let all: BTreeSet<u16> = self.by_host.values().flatten().copied().collect();
        if let Some(port) = options.port {
            // A further port that all providers have is that of another protocol, which needs its host port too.
            let is_common =
                |other: &u16| self.by_host.values().all(|ports| ports.len() > 1 && ports.contains(other));
            let further = all
                .iter()
                .copied()
                .filter(|other| options.has_host_ports && *other != port && is_common(other));
            Ok(std::iter::once(port).chain(further).collect())
        } else if options.has_host_ports && self.by_host.values().any(|ports| *ports != all) {
            Err(Obstacle::Ports(Vec::from_iter(all.iter().take(2).map(u16::to_string)).join(", ")))
        } else {
            Ok(Vec::from_iter(all))
        }
    }

    /// A port that no provider has replaces the lowest.
    fn protocols_at(&self, port: u16) -> impl Iterator<Item = &'r str> {
        let registered = || self.by_host.values().flatten().copied();
        let port = registered().find(|other| *other == port).or_else(|| registered().min()).unwrap_or(port);
        let found = self.by_protocol.iter();
        let found = found.filter(move |(_, by_host)| by_host.values().any(|ports| ports.contains(&port)));
        found.map(|(protocol, _)| *protocol)
    }

    fn needs_variable(&self, protocol: &str, port: u16, options: &ManifestOptions) -> bool {
        let of_hosts = || self.by_protocol.get(protocol).into_iter().flatten();
        let mut all = of_hosts().flat_map(|(_, ports)| ports).chain([&port]);
        let is_default = all.all(|one| Some(*one) == default_port(protocol));
        let has_one_for_each_jvm = |(host, ports): (&&'r Host, &BTreeSet<u16>)| {
            BTreeSet::from_iter(ports.iter().map(|port| self.directories.get(&(*host, *port)))).len() == 1
        };
        let has_other_metadata_port = options.has_host_ports
            && self.metadata_services.iter().any(|(other, its)| *its == protocol && *other != port);
        of_hosts().all(has_one_for_each_jvm) && (!is_default || has_other_metadata_port)
    }
}

impl PodPorts<'_> {
    /// The names and values of the variables, which override the application's configuration from Dubbo 2.5.7 on.
    pub(super) fn variables(&self) -> impl Iterator<Item = (String, String)> {
        let is_word = |protocol: &str| protocol.chars().all(|c| c.is_ascii_alphanumeric());
        self.bound.iter().filter(move |(protocol, _)| is_word(protocol)).map(|(protocol, port)| {
            (format!("{}_DUBBO_PORT_TO_BIND", protocol.to_uppercase()), port.to_string())
        })
    }
}

fn default_port(protocol: &str) -> Option<u16> {
    match protocol {
        "dubbo" => Some(20880),
        "tri" => Some(50051),
        _ => None,
    }
}
