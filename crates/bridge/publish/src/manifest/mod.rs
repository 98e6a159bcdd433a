//! Writes the manifest that moves an application, from what its providers register today.
//!
//! ```text
//!   registrations ──served roots──▶ dubbo.rs or spring.rs ──▶ Workload ──▶ Service, Deployment, values of the chart
//! ```

mod address;
mod address_variables;
mod dubbo;
mod metadata;
mod moved_pod;
mod notes;
mod ports;
mod registration;
mod rollout;
mod second_name;
mod share;
mod spring;
#[cfg(test)]
mod tests;
mod workload;

use std::collections::BTreeSet;

use zoobridge_model::format::{Format, shortened};
use zoobridge_model::{Host, ZnodePath, kubernetes_name};

use self::rollout::Strategy;
use self::workload::Workload;
use crate::adopt::address::Staging;
use crate::adopt::ipv6_annotations;
use crate::roots::Roots;
use crate::split::{SourceKind, SourceName};

pub use self::moved_pod::{
    DubboProviders, Framework, GRACE_SECONDS, MovedPod, SPRING_PORT, SPRING_REGISTER, moved_pod, variable_of,
};
pub use self::notes::{Note, Obstacle};
pub(crate) use self::registration::GO;
pub use self::registration::{Registration, RegistrationKind};
pub use self::second_name::{Addresses, HostsByApplication, host_names};
pub use self::share::{percent_of_annotation, percent_of_marks};
pub use zoobridge_model::MAX_NAME_LENGTH;
pub use zoobridge_model::format::dubbo::release::Release;

/// The default of `paths.staging`.
pub const DEFAULT_STAGING: &str = "/staging";

/// What no registration shows.
#[derive(Debug, Clone, Default)]
pub struct ManifestOptions {
    /// The connect string with which the registry was read.
    pub connect: String,
    /// The address of its Dubbo registry or its connect string, as the application has it. By default, the servers of `connect`.
    pub address: Option<String>,
    /// The ID of that registry in the application's configuration.
    pub registry: Option<String>,
    /// The roots of the bridge, below the chroot.
    pub roots: Roots,
    /// Its staging root. By default, [`DEFAULT_STAGING`].
    pub staging: Option<ZnodePath>,
    /// The namespace of the objects. By default, they name none.
    pub namespace: Option<String>,
    /// The name of the Deployment. By default, it is derived from that of the application.
    pub name: Option<String>,
    /// The application's image. By default, a placeholder.
    pub image: Option<String>,
    /// The port of the pods. By default, that of the providers.
    pub port: Option<u16>,
    /// Whether every provider is known to run outside the cluster. The pods then begin at 0 % of the calls.
    pub is_outside: bool,
    /// The percentage of the calls that the pods have already, which the manifest must not raise.
    pub kept_share: Option<u8>,
    /// The name under which the same JVM registers with the other framework.
    pub second_name: SecondName,
    /// Like `kept_share`, for that name.
    pub second_kept_share: Option<u8>,
    /// The addresses of the [`host_names`].
    pub addresses: Addresses,
    /// Whether consumers reach only the nodes.
    pub has_host_ports: bool,
    /// Whether Kubernetes is older than 1.30, and so lacks the `sleep` action of a hook.
    pub is_old_kubernetes: bool,
    /// Whether a Rollout of Argo Rollouts takes the place of the Deployment.
    pub is_rollout: bool,
    /// The source of weights that the Service follows already. Without the annotation, all revisions would get calls.
    pub kept_split: Option<SourceName>,
    /// Whether the values of Spring's metadata and its URI template may be shown.
    pub shows_metadata: bool,
}

/// Whether the JVM of an application also registers with the other framework.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum SecondName {
    /// Nobody has said.
    #[default]
    Unknown,
    /// It does not.
    None,
    /// It does, under this name.
    Is(String),
}

/// What is registered under the name of an application.
#[derive(Debug)]
pub struct Application<'a> {
    /// Its name in Dubbo or in Spring Cloud.
    pub name: &'a str,
    /// Those of its providers that no bridge has written.
    pub registrations: Vec<Registration<'a>>,
    /// Whether it is a consumer with a URL whose scheme is a protocol.
    pub names_protocols: bool,
}

/// What else the registry shows.
#[derive(Debug, Default)]
pub struct Surroundings<'a> {
    /// The znodes below which more registrations may be.
    pub unreadable: Vec<&'a ZnodePath>,
    /// The application that [`ManifestOptions::second_name`] names.
    pub second: Option<Application<'a>>,
    /// The hosts of the applications that register themselves with the other framework.
    pub other_framework: HostsByApplication<'a>,
}

/// What moves an application.
#[derive(Debug)]
pub struct Manifest {
    /// What it assumes, and what no registration shows. Those that need a decision come first.
    pub notes: Vec<Note>,
    /// The Services and the Deployment, as YAML. The lines that a rollback removes end with `# zoobridge`.
    pub objects: String,
    /// The values with which the example chart renders the same objects; `None` for several host ports, two frameworks
    /// or a Rollout.
    pub values: Option<String>,
}

/// Writes the manifest of an application.
///
/// # Errors
/// The move cannot work, or what was read does not show how.
pub fn manifest(
    application: &Application<'_>,
    surroundings: &Surroundings<'_>,
    options: &ManifestOptions,
) -> Result<Manifest, Obstacle> {
    let Surroundings { unreadable, second, other_framework } = surroundings;
    let name = options.workload_name(application.name);
    let mut notes = Vec::new();
    let mut workload = workload_of(&name, application, unreadable, options, &mut notes)?;
    workload.service.name = options.service_name(application.name);
    if let Some(second) = second {
        if second.registrations.is_empty() || second.is_spring() == application.is_spring() {
            return Err(Obstacle::NoSecondName(shortened(second.name)));
        }
        let options =
            ManifestOptions { port: None, kept_share: options.second_kept_share, ..options.clone() };
        let mut of_second = workload_of(&name, second, unreadable, &options, &mut notes)?;
        of_second.service.name = ManifestOptions::second_service_name(second.name);
        if of_second.service.name == workload.service.name {
            return Err(Obstacle::SameService(of_second.service.name));
        }
        workload = workload.joined(of_second);
    } else if options.second_name == SecondName::Unknown {
        second_name::check(&application.hosts(), other_framework, &options.addresses, &mut notes)?;
    }

    notes.extend(unreadable.first().map(|path| Note::Unreadable(shortened(path.as_str()))));
    notes.extend(options.is_old_kubernetes.then_some(Note::SleepProgram));
    notes.extend(options.image.is_none().then_some(Note::Image));
    notes.sort_unstable();
    notes.dedup();
    Ok(Manifest { notes, objects: workload.objects(&name, options), values: workload.values(options) })
}

/// The workload `name` for one framework. Its Service has no name yet.
fn workload_of(
    name: &str,
    application: &Application<'_>,
    unreadable: &[&ZnodePath],
    options: &ManifestOptions,
    notes: &mut Vec<Note>,
) -> Result<Workload, Obstacle> {
    if let (Some(path), []) = (unreadable.first(), &application.registrations[..]) {
        return Err(Obstacle::Unreadable(shortened(path.as_str())));
    }
    let served = served(&application.registrations, options, notes)?;
    let formats: BTreeSet<_> = served.iter().filter_map(|one| one.kind.format()).collect();
    let mut workload = if !formats.contains(&Format::Spring) {
        dubbo::check_readable(application.name, &formats, unreadable, &options.roots)?;
        dubbo::workload(name, &served, application.names_protocols, options, notes)?
    } else if formats.len() == 1 {
        spring::workload(application.name, &served, options, notes)?
    } else {
        return Err(Obstacle::TwoFrameworks);
    };
    if served.iter().any(|one| one.host.is_ipv6()) {
        workload.service.further_annotations = ipv6_annotations(formats.contains(&Format::Dubbo));
    }
    let strategy = if formats.contains(&Format::Spring) { Strategy::BlueGreen } else { Strategy::Canary };
    workload.strategy = (options.is_rollout || options.follows_rollout()).then_some(strategy);
    let is_split = options.is_rollout || options.kept_split.is_some();
    // The first revision of a Rollout gets no calls anyway, and 0 % would also stop the steps of the next.
    let begins_at_zero = options.is_outside && !is_split;
    workload.service.share = options.kept_share.or(begins_at_zero.then_some(0));
    notes.extend(match options.kept_share {
        Some(percent) => Some(Note::KeptShare(percent)),
        None if is_split => None,
        None if options.is_outside => Some(Note::NoShare),
        None => Some(Note::FullShare),
    });
    Ok(workload)
}

impl<'a> Application<'a> {
    /// Whether it registers with Spring Cloud.
    pub fn is_spring(&self) -> bool {
        self.registrations.iter().any(|one| one.kind.format() == Some(Format::Spring))
    }

    /// The hosts of its providers.
    pub fn hosts(&self) -> BTreeSet<&'a Host> {
        self.registrations.iter().map(|one| one.host).collect()
    }
}

impl ManifestOptions {
    fn follows_rollout(&self) -> bool {
        self.kept_split.as_ref().is_some_and(|source| source.kind == SourceKind::Rollout)
    }

    /// The name of the Service in the manifest of an application.
    pub fn service_name(&self, application: &str) -> String {
        workload::service_name(&self.workload_name(application))
    }

    /// The name of the Service that publishes the pods under the second name.
    pub fn second_service_name(second: &str) -> String {
        workload::service_name(&kubernetes_name(second))
    }

    fn workload_name(&self, application: &str) -> String {
        self.name.clone().unwrap_or_else(|| kubernetes_name(application))
    }

    /// The staging root and the root of Dubbo, each with the chroot.
    fn staging(&self) -> Staging {
        let (_, chroot) = self.servers_and_chroot();
        let dubbo_root = self.roots.0.get(&Format::Dubbo).map_or("", ZnodePath::as_str);
        Staging {
            root: format!("{chroot}{}", self.staging.as_ref().map_or(DEFAULT_STAGING, ZnodePath::as_str)),
            dubbo_root: format!("{chroot}{dubbo_root}"),
        }
    }

    /// The registry group of the bridge.
    fn group(&self) -> String {
        self.staging().dubbo_root.trim_start_matches('/').to_owned()
    }

    /// The servers, and the chroot or an empty text.
    fn servers_and_chroot(&self) -> (&str, &str) {
        self.connect.split_at(self.connect.find('/').unwrap_or(self.connect.len()))
    }
}

/// The registrations below the bridge's roots.
fn served<'r>(
    registrations: &'r [Registration<'r>],
    options: &ManifestOptions,
    notes: &mut Vec<Note>,
) -> Result<Vec<&'r Registration<'r>>, Obstacle> {
    let mut movable = Vec::from_iter(registrations.iter().filter(|one| one.kind.format().is_some()));
    if movable.is_empty() {
        return Err(if registrations.is_empty() { Obstacle::NotRegistered } else { Obstacle::Unsupported });
    }
    // A persistent znode may be that of a provider that stopped long ago. An ephemeral one at its address shows that it runs.
    let ephemeral = movable.iter().filter(|one| !one.is_persistent);
    let running: BTreeSet<_> = ephemeral.map(|one| (one.host, one.port)).collect();
    if !running.is_empty() {
        movable.retain(|one| running.contains(&(one.host, one.port)));
    }
    let root_of_bridge = |one: &Registration<'_>| options.roots.0.get(&one.kind.format()?);
    let (served, elsewhere): (Vec<_>, Vec<_>) =
        movable.into_iter().partition(|one| root_of_bridge(one) == Some(&one.root));
    let hosts: BTreeSet<_> = served.iter().map(|one| one.host).collect();
    // Other hosts may be another environment. The move replaces only a registry that is named.
    let is_lost = |one: &Registration<'_>| {
        let is_of_second_registry = options.registry.is_some() && one.kind.format() == Some(Format::Dubbo);
        served.is_empty() || hosts.contains(one.host) && !is_of_second_registry
    };
    if let Some(lost) = elsewhere.iter().find(|one| is_lost(one)) {
        let root = root_of_bridge(lost).map_or("", ZnodePath::as_str);
        return Err(Obstacle::OtherRoot(shortened(lost.root.as_str()), shortened(root)));
    }
    notes.extend(elsewhere.first().map(|one| Note::Elsewhere(shortened(one.root.as_str()))));
    Ok(served)
}
