//! `zoobridge manifest`: prints the manifest that moves an application. It reads the registry as the dashboard does.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::{Context, anyhow, ensure};
use futures::future::join_all;
use k8s_openapi::api::core::v1::Service;
use kube::{Api, ResourceExt as _};
use zoobridge_config::Paths;
use zoobridge_dashboard::view::{Kind, View};
use zoobridge_model::format::{Format, printable};
use zoobridge_model::{ANNOTATION_PREFIX, Host, ZnodePath, is_label};
use zoobridge_publish::adopt::yaml;
use zoobridge_publish::manifest::{
    Addresses, DEFAULT_STAGING, MAX_NAME_LENGTH, Manifest, ManifestOptions, Obstacle, SecondName,
    percent_of_annotation,
};
use zoobridge_publish::split::{self, SourceName};
use zoobridge_publish::traffic;

use super::address::{AddressParser, RegistryAddress};
use super::sources::{RegistryOptions, root};
use super::{print, read_once};
use crate::kubernetes::{current_namespace, kubernetes};
use crate::terminal::{comment, with_progress};

/// The command works without a cluster, so it does not wait long for one.
const CLUSTER_TIMEOUT: Duration = Duration::from_secs(3);
/// Without the address of a host, the manifest only has a further note.
const DNS_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_LOOKUPS: usize = 256;

// The command line of `manifest`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// The name of the Dubbo or Spring Cloud application, as it registers it.
    application: String,
    /// The servers of the registry, or the application's address of it, such as
    /// `zookeeper://zk1:2181?backup=zk2:2181&group=prod`.
    #[arg(long, value_name = "HOST:PORT,…/CHROOT", value_parser = AddressParser)]
    server: RegistryAddress,
    /// A file with one `user:password` per line, for znodes that need a login.
    #[arg(long, value_name = "FILE")]
    digest_file: Option<PathBuf>,
    /// Also look for the application below this root, such as `spring=/shop/services`. It can be repeated.
    #[arg(long = "root", value_name = "FORMAT=PATH", value_parser = root)]
    roots: Vec<(Format, ZnodePath)>,
    /// Print the values of the example chart instead of the Service and the Deployment.
    #[arg(long)]
    values: bool,
    /// Print a Rollout of Argo Rollouts instead of the Deployment, whose weights the Service follows.
    #[arg(long, conflicts_with = "values")]
    rollout: bool,
    /// The address of the Dubbo registry, or the connect string of Spring Cloud, as the application has it today. By
    /// default, that of --server. A password in it is replaced by a reference to a Secret.
    #[arg(long, value_name = "URL")]
    address: Option<String>,
    /// The ID of the Dubbo registry, as in `dubbo.registries.ID.address`. By default, the new address replaces all
    /// registries.
    #[arg(long, value_name = "ID", value_parser = registry_id)]
    registry: Option<String>,
    /// The name under which the same JVM registers with the other of Dubbo and Spring Cloud. The manifest moves both.
    #[arg(long, value_name = "APPLICATION")]
    with: Option<String>,
    /// The JVM registers with only one framework, although an application of the other has the same hosts.
    #[arg(long, conflicts_with = "with")]
    alone: bool,
    /// A root of the bridge that is not the default, such as `dubbo=/prod`. It can be repeated.
    #[arg(long = "bridge-root", value_name = "FORMAT=PATH", value_parser = root)]
    bridge_roots: Vec<(Format, ZnodePath)>,
    /// The bridge's `paths.staging`.
    #[arg(long, value_name = "PATH", default_value = DEFAULT_STAGING, value_parser = staging_root)]
    staging_root: ZnodePath,
    /// All providers run outside the cluster, so let the pods begin at 0 % of the calls. Without it, that line is a comment.
    /// A share that the pods have already is kept in both cases.
    #[arg(long)]
    outside: bool,
    /// Let each Dubbo pod register its node's address, for consumers that cannot reach pods.
    #[arg(long)]
    host_ports: bool,
    /// The port of the pods, if the providers have different ones.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// Write a `preStop` hook that runs `sleep`, for Kubernetes before 1.30.
    #[arg(long)]
    old_kubernetes: bool,
    /// The name of the Deployment. By default, it is derived from that of the application.
    #[arg(long, value_parser = deployment_name)]
    name: Option<String>,
    /// The application's image. By default, the placeholder `IMAGE`.
    #[arg(long)]
    image: Option<String>,
    /// The value of the global option.
    #[arg(skip)]
    pub namespace: Option<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let server = args.server;
    let read_roots = args.roots.into_iter().chain(args.bridge_roots.iter().cloned()).collect();
    let no_cluster = Err(anyhow!("this command lists nothing in a cluster"));
    let dashboard = RegistryOptions::new(args.digest_file, read_roots).of_servers(&server, no_cluster)?;
    with_progress(read_once(&dashboard)).await?;

    let mut roots = Paths::default().roots()?;
    roots.0.extend(args.bridge_roots);
    let mut options = ManifestOptions {
        connect: server.servers.to_string(),
        address: args.address.or(server.url),
        registry: args.registry,
        roots,
        staging: Some(args.staging_root),
        namespace: args.namespace,
        name: args.name,
        image: args.image,
        port: args.port,
        is_outside: args.outside,
        kept_share: None,
        second_name: match args.with {
            Some(name) => SecondName::Is(name),
            None if args.alone => SecondName::None,
            None => SecondName::Unknown,
        },
        second_kept_share: None,
        addresses: Addresses::new(),
        has_host_ports: args.host_ports,
        is_old_kubernetes: args.old_kubernetes,
        is_rollout: args.rollout,
        kept_split: None,
        shows_metadata: true,
    };
    let application = args.application;
    let kept_share = async |application: &str, service: String| {
        let existing = existing_service(options.namespace.clone(), &service).await;
        let annotation =
            |name: &str| existing.as_ref()?.annotations().get(&format!("{ANNOTATION_PREFIX}{name}"));
        let annotated = annotation(traffic::ANNOTATION).map(|value| percent_of_annotation(value));
        let split = annotation(split::ANNOTATION).and_then(|value| SourceName::parse(value).ok());
        dashboard.query(|view| {
            // The marks of a split look like those of a share, and only its Service tells them apart.
            if split.is_some() {
                return Ok((annotated, split));
            }
            let mut share = view.kept_share(application, &service, annotated);
            if options.is_rollout && existing.is_none() {
                share = share.and(Some(0)).filter(|_| !view.has_pods_without_share(application));
            }
            ensure!(
                !options.is_outside || share.is_some() || !is_published(view, application),
                "omit --outside: a bridge publishes pods of {application} already, and 0 % would take away their calls"
            );
            Ok((share, None))
        })
    };
    let first = kept_share(&application, options.service_name(&application)).await?;
    match &options.second_name {
        SecondName::Is(name) => {
            options.second_kept_share = kept_share(name, ManifestOptions::second_service_name(name)).await?.0;
        }
        SecondName::Unknown => {
            options.addresses = resolve(dashboard.query(|view| view.host_names(&application))).await;
        }
        SecondName::None => {}
    }
    (options.kept_share, options.kept_split) = first;
    let Manifest { notes, objects, values } = dashboard.query(|view| {
        view.manifest(&application, &options).map_err(|obstacle| {
            let hint =
                if obstacle == Obstacle::NotRegistered { hint(view, &application) } else { String::new() };
            anyhow!("there is no manifest for {application}. {obstacle}{hint}")
        })
    })?;
    let text = if args.values {
        values.context(
            "the example chart has only one host port and one framework, and follows no rollout controller; use the manifest, without --values",
        )?
    } else {
        objects
    };
    for note in notes {
        comment("# ", &yaml::escaped(&printable(&note.to_string())))?;
    }
    write!(io::stdout(), "{text}")?;
    Ok(ExitCode::SUCCESS)
}

/// A Service in the cluster of the kubeconfig; `None` also if it cannot be read.
async fn existing_service(namespace: Option<String>, name: &str) -> Option<Service> {
    let read = async {
        let (client, _) = kubernetes().await.ok()?;
        let namespace = namespace.or_else(|| current_namespace().ok())?;
        Api::<Service>::namespaced(client, &namespace).get(name).await.ok()
    };
    tokio::time::timeout(CLUSTER_TIMEOUT, read).await.ok()?
}

/// A loopback address counts as none: a machine often has one for its own name.
async fn resolve(hosts: BTreeSet<Host>) -> Addresses {
    let lookup = async |host: Host| {
        let found = tokio::time::timeout(DNS_TIMEOUT, tokio::net::lookup_host((host.to_string(), 0))).await;
        let addresses = found.ok()?.ok()?.map(|address| address.ip());
        let addresses = BTreeSet::from_iter(addresses.filter(|ip| !ip.is_loopback()));
        (!addresses.is_empty()).then_some((host, addresses))
    };
    join_all(hosts.into_iter().take(MAX_LOOKUPS).map(lookup)).await.into_iter().flatten().collect()
}

fn is_published(view: &View<'_>, application: &str) -> bool {
    view.details(Kind::Application, application).counts.published > 0
}

/// Further lines for an application without a registration of its own.
fn hint(view: &View<'_>, application: &str) -> String {
    if is_published(view, application) {
        return "\nA bridge publishes it already.".to_owned();
    }
    if view.is_consumer(application) {
        return "\nIt only calls others, so it needs none: give its pods the registry's address, as it has it today."
            .to_owned();
    }
    let matches = view.search(application).matches.into_iter();
    let similar = matches.filter(|found| found.kind == Kind::Application && found.name != application);
    let similar = Vec::from_iter(similar.take(3).map(|found| found.name));
    let roots = print::roots(&view.status());
    if similar.is_empty() {
        format!("\n{roots}")
    } else {
        format!("\nsimilar: {}\n{roots}", similar.join(", "))
    }
}

/// It becomes part of the JVM's options.
fn registry_id(text: &str) -> Result<String, &'static str> {
    let is_valid = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._#".contains(c));
    is_valid.then(|| text.to_owned()).ok_or("expected letters, digits, '-', '.', '_' and '#'")
}

/// It becomes part of the registry's address.
fn staging_root(text: &str) -> Result<ZnodePath, &'static str> {
    let is_plain = text.len() > 1 && text.chars().all(|c| c.is_alphanumeric() || "-._/".contains(c));
    ZnodePath::new(text).ok().filter(|_| is_plain).ok_or("expected a path such as /staging")
}

fn deployment_name(text: &str) -> Result<String, String> {
    if is_label(text) && text.len() <= MAX_NAME_LENGTH && text.starts_with(|c: char| c.is_ascii_lowercase()) {
        Ok(text.to_owned())
    } else {
        Err(format!(
            "expected at most {MAX_NAME_LENGTH} lower-case letters, digits and '-', beginning with a letter"
        ))
    }
}
