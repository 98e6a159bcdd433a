//! `zoobridge adopt`: prints the rules, Services and patches that publish what pods register themselves.

mod cluster;
mod patch;
mod yaml;

use std::io::{self, Write as _};
use std::process::ExitCode;

use anyhow::bail;
use serde::Serialize;
use serde_json::{Value, json};
use zk_wire::ids::SessionId;
use zoobridge_core::adopt::{Adopted, Adoption, Live, NamespaceRule, adopt};
use zoobridge_core::format::{Format, printable};
use zoobridge_core::model::{ANNOTATION_PREFIX, ServiceKey};
use zoobridge_core::publish::ExportSource;

use self::cluster::ClusterObjects;
use self::patch::{Patch, PatchSettings};
use super::observed::read_ensemble;
use super::terminal::comment;
use super::{ToolOptions, ToolResult};
use crate::cli::kubernetes;
use crate::config::Config;

// The command line of `adopt`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    #[command(flatten)]
    common: ToolOptions,
    /// Only the pods in these namespaces. Instances of other pods then match no pod.
    #[arg(value_name = "NAMESPACE", value_parser = kubernetes::namespace)]
    pub(in crate::cli) namespaces: Vec<String>,
    /// Use `exports: registration` also for Spring Cloud and Curator, not only for Dubbo.
    #[arg(long)]
    registration: bool,
    /// List the exports in annotations where possible, for pods that will not register at all.
    #[arg(long, conflicts_with = "registration")]
    annotations: bool,
    /// Print only the patch of this workload, for `kubectl patch`.
    #[arg(long, value_name = "NAME", conflicts_with = "rules")]
    patch: Option<String>,
    /// The id of the Dubbo registry, as in `dubbo.registries.ID.address`.
    #[arg(long, value_name = "ID")]
    registry: Option<String>,
    /// Print the rules for zoobridge.yaml instead of the Services. JSON always has both.
    #[arg(long)]
    rules: bool,
}

/// The result of `adopt`.
#[derive(Debug, Serialize)]
struct AdoptReport {
    services: Vec<Manifest>,
    /// The keys to add to `zoobridge.yaml`.
    config: Value,
    /// What is not adopted.
    notes: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Manifest {
    manifest: Value,
    exists: bool,
    patches: Vec<Patch>,
    notes: Vec<String>,
}

/// The staging root to suggest if the configuration has none.
const STAGING: &str = "/staging";
/// The label of the printed Services. No other Service is ever printed, since its owner's next apply would undo that.
const CREATED_BY: &str = "app.kubernetes.io/created-by";
const CREATOR: &str = "zoobridge-adopt";

pub(in crate::cli) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let meant = args.common.load()?;
    if meant.len() > 1 {
        bail!("the configuration has several ensembles; select one with --ensemble");
    }
    let (client, namespace) = kubernetes().await?;
    let of = async |config: &Config| -> anyhow::Result<ToolResult<AdoptReport>> {
        let (cluster, (tree, ours, _)) = tokio::try_join!(
            ClusterObjects::read(&client, &args.namespaces),
            read_ensemble(config, &client, &namespace)
        )?;
        let foreign = tree.znodes.iter().filter(|(path, _)| !tree.is_leaf_of(&ours, path));
        let znodes = foreign.map(|(path, znode)| {
            (path, (znode.data.as_deref().unwrap_or_default(), znode.stat.ephemeral_owner != SessionId::NONE))
        });
        let roots = config.roots()?;
        let live = Live {
            roots: &roots,
            znodes: znodes.collect(),
            pods: cluster.pods(),
            services: cluster.services(),
        };
        let mut adoption = adopt(
            &live,
            args.registration
                .then_some(ExportSource::Registration)
                .or(args.annotations.then_some(ExportSource::Service)),
        );
        adoption
            .notes
            .extend(tree.unreadable.iter().map(|path| format!("not adopted: no permission to read {path}")));
        let dubbo = roots.0.get(&Format::Dubbo).map_or("", |root| root.as_str());
        let chroot = config.zookeeper.connect.chroot();
        let servers = config.zookeeper.connect.servers().map(|server| server.to_string());
        let target = PatchSettings {
            servers: servers
                .map(|server| server.strip_suffix(chroot).unwrap_or(&server).to_owned())
                .collect(),
            root: format!("{chroot}{dubbo}"),
            staging: format!(
                "{chroot}{}",
                config.export_sources().staging.as_ref().map_or(STAGING, |root| root.as_str())
            ),
            registry: args.registry.as_deref(),
            has_gates: config.readiness_gates,
        };
        let report = report(config, &target, &cluster, adoption);
        if let Some(name) = &args.patch {
            match report.patches_of(name).count() {
                0 => bail!(
                    "there is no patch for {name}; without --patch, the comments say what is not adopted"
                ),
                1 => {}
                _ => bail!("several namespaces have a workload {name}; name one namespace"),
            }
        }
        Ok(report.into())
    };
    args.common
        .each(&meant, of, |report| match &args.patch {
            Some(name) => report.patches_of(name).try_for_each(print_patch),
            None => human(report, args.rules),
        })
        .await
}

impl AdoptReport {
    fn patches_of(&self, name: &str) -> impl Iterator<Item = &Patch> {
        self.services.iter().flat_map(|service| &service.patches).filter(move |patch| patch.name == name)
    }
}

fn report(
    config: &Config,
    target: &PatchSettings<'_>,
    cluster: &ClusterObjects,
    Adoption { services, rules, notes }: Adoption,
) -> AdoptReport {
    let rules: Vec<_> = rules.iter().map(|(namespace, granted)| rule(config, namespace, granted)).collect();
    let mut keys = json!({"rules": rules});
    if config.export_sources().staging.is_none() && services.values().any(|adopted| adopted.needs_staging) {
        keys["paths"] = json!({"staging": STAGING});
    }
    let services = services.iter().map(|(key, adopted)| {
        let mut notes = Vec::from_iter(adopted.notes.iter().cloned());
        let formats = || adopted.grants.keys().filter(|_| adopted.needs_staging);
        notes.extend(formats().filter_map(|format| setting(*format, &target.staging)));
        let has_dubbo = formats().any(|format| matches!(format, Format::Dubbo | Format::Dubbo3));
        let mut patches = Vec::new();
        for name in adopted.workloads.iter().filter(|_| has_dubbo) {
            let workload = cluster
                .workload(name)
                .ok_or_else(|| "it is no Deployment, StatefulSet or DaemonSet".to_owned());
            match workload.and_then(|workload| target.patch(workload, adopted)) {
                Ok(patch) => patches.push(patch),
                Err(why) => notes.push(format!(
                    "{name} has no patch: {why}; configure its pods with {}",
                    target.property(None)
                )),
            }
        }
        Manifest { manifest: manifest(key, adopted), exists: adopted.exists, patches, notes }
    });
    AdoptReport { services: services.collect(), config: keys, notes: notes.into_iter().collect() }
}

fn rule(
    config: &Config,
    namespace: &str,
    NamespaceRule { formats, names, parameters, has_host_ports }: &NamespaceRule,
) -> Value {
    let mut rule = json!({"namespaces": [namespace], "formats": formats, "names": names, "parameters": parameters, "shared": true});
    if *has_host_ports {
        rule["addresses"] = json!(["pod", "node"]);
    }
    if !config.ensemble.is_default() {
        rule["ensembles"] = json!([config.ensemble.as_str()]);
    }
    rule
}

/// How a Spring Cloud or Curator application registers below the staging root.
fn setting(format: Format, staging: &str) -> Option<String> {
    let setting = match format {
        Format::Spring => format!(
            "spring.cloud.zookeeper.discovery.root={staging}/services and prefer-ip-address=true; an application that \
             also consumes needs zoobridge.io/exports: pod instead"
        ),
        Format::Curator => format!("basePath(\"{staging}/services\")"),
        _ => return None,
    };
    Some(format!("configure its pods with {setting}"))
}

fn manifest(key: &ServiceKey, adopted: &Adopted) -> Value {
    let annotations: Value = adopted
        .annotations
        .iter()
        .map(|(name, value)| (format!("{ANNOTATION_PREFIX}{name}"), value.as_str()))
        .collect();
    let ports: Value =
        adopted.ports.iter().map(|port| json!({"name": format!("tcp-{port}"), "port": port})).collect();
    json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "namespace": &*key.namespace,
            "name": &*key.name,
            "labels": {CREATED_BY: CREATOR},
            "annotations": annotations,
        },
        "spec": {"clusterIP": "None", "ipFamilyPolicy": "PreferDualStack", "selector": adopted.selector, "ports": ports},
    })
}

fn print_patch(Patch { patch, notes, .. }: &Patch) -> io::Result<()> {
    let mut out = io::stdout().lock();
    notes.iter().try_for_each(|note| comment("# ", note))?;
    write!(out, "{}", yaml::document(patch))
}

fn human(AdoptReport { services, config, notes }: &AdoptReport, only_rules: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    if only_rules {
        return write!(out, "{}", yaml::document(config));
    }
    notes.iter().try_for_each(|note| comment("# ", &yaml::escaped(&printable(note))))?;
    if services.is_empty() {
        return writeln!(out, "# There is nothing to adopt.");
    }
    writeln!(out, "# Add this to zoobridge.yaml first; --rules prints it without comment signs:")?;
    yaml::document(config).lines().try_for_each(|line| writeln!(out, "#   {line}"))?;
    for Manifest { manifest, patches, notes, .. } in services {
        writeln!(out, "---")?;
        notes.iter().try_for_each(|note| comment("# ", &yaml::escaped(&printable(note))))?;
        write!(out, "{}", yaml::document(manifest))?;
        for Patch { namespace, kind, name, patch, notes } in patches {
            comment(
                "# ",
                &format!(
                    "Then patch {kind} {namespace}/{name}, and its manifest; --patch {name} prints this:"
                ),
            )?;
            notes.iter().try_for_each(|note| comment("#   # ", note))?;
            yaml::document(patch).lines().try_for_each(|line| writeln!(out, "#   {line}"))?;
        }
    }
    Ok(())
}
