//! The patch that makes the pods of a Dubbo application register below the staging root. Pure.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, PodSpec};
use serde::Serialize;
use serde_json::{Value, json};
use zoobridge_core::adopt::Adopted;
use zoobridge_core::model::{GATE, ServiceKey};

/// What the patches of all applications have in common.
pub(super) struct PatchSettings<'a> {
    /// The servers, as `host:port`.
    pub(super) servers: Vec<String>,
    /// Dubbo's root, with the chroot.
    pub(super) root: String,
    /// The staging root, with the chroot.
    pub(super) staging: String,
    /// The id of the registry in the application's configuration, from the command line.
    pub(super) registry: Option<&'a str>,
    pub(super) has_gates: bool,
}

/// A Deployment, StatefulSet or DaemonSet.
pub(super) struct Workload<'a> {
    pub(super) key: &'a ServiceKey,
    pub(super) kind: String,
    pub(super) spec: &'a PodSpec,
}

/// A strategic merge patch of a workload.
#[derive(Debug, Serialize)]
pub(super) struct Patch {
    pub(super) namespace: String,
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) patch: Value,
    pub(super) notes: Vec<String>,
}

/// Unlike `JAVA_TOOL_OPTIONS`, it overrides the command line, and images rarely set it.
const VARIABLE: &str = "_JAVA_OPTIONS";
const QOS_PORT: u16 = 22222;
/// The first release whose `/ready` answers the kubelet while the other QoS commands stay local.
const PUBLIC_READY: [u32; 2] = [3, 2];
/// Dubbo 3 consumers apply address changes at least 5 s apart.
const DRAIN_SECONDS: &str = "10";
/// The parameters of a registry's address that the property sets itself.
const REPLACED: [&str; 5] = ["group", "register", "subscribe", "register-mode", "registry-type"];

impl PatchSettings<'_> {
    /// The property with two registries: one for discovery, and one below the staging root. `current` is the name and
    /// the value of the application's own, if they are known.
    pub(super) fn property(&self, current: Option<(&str, &str)>) -> String {
        let named = self.registry.map(|id| format!("dubbo.registries.{id}.address"));
        let name = named.as_deref().or(current.map(|(name, _)| name)).unwrap_or("dubbo.registry.address");
        let default = format!("zookeeper://{}", self.servers.join(",").replacen(',', "?backup=", 1));
        let current = current.map(|(_, address)| address);
        let address = current
            .filter(|address| address.starts_with("zookeeper://") && !address.contains(['$', '|']))
            .unwrap_or(&default);
        let (server, query) = address.split_once('?').unwrap_or((address, ""));
        let kept = query
            .split('&')
            .filter(|one| one.split_once('=').is_some_and(|(name, _)| !REPLACED.contains(&name)));
        let kept: String = kept.flat_map(|one| [one, "&"]).collect();
        // Since Dubbo 3.1, a group also replaces `/services` as the root of application-level discovery.
        let group = match self.root.trim_start_matches('/') {
            "dubbo" if !query.split('&').any(|one| one == "group=dubbo") => String::new(),
            group => format!("group={group}&"),
        };
        // The first address inherits all parameters of the second, except the one that comes first there.
        format!(
            "{name}={server}?{group}{kept}register=false&subscribe=true|{server}?group={}/dubbo&{kept}register=true&\
             subscribe=false&register-mode=interface&registry-type=interface",
            self.staging.trim_start_matches('/'),
        )
    }

    /// The error says why there is no patch.
    pub(super) fn patch(
        &self,
        Workload { key, kind, spec }: Workload<'_>,
        adopted: &Adopted,
    ) -> Result<Patch, String> {
        let container = container(spec, &key.name, &adopted.ports)
            .ok_or("none of its containers declares the registered port")?;
        let variable = container.env.iter().flatten().find(|variable| variable.name == VARIABLE);
        if variable.is_some_and(|variable| variable.value_from.is_some()) {
            return Err(format!("{VARIABLE} comes from another object"));
        }
        let is_address = |name: &str| {
            name == "dubbo.registry.address"
                || name.starts_with("dubbo.registries.") && name.ends_with(".address")
        };
        let mut addresses: Vec<_> = properties(container).filter(|(name, _)| is_address(name)).collect();
        addresses.retain(|(name, _)| {
            self.registry.is_none_or(|id| *name == format!("dubbo.registries.{id}.address"))
        });
        if addresses.iter().any(|(name, _)| *name != addresses[0].0) {
            return Err("it has several registries, so --registry must select one".to_owned());
        }
        let mut notes = Vec::new();
        if addresses.is_empty() {
            notes.push("the pod's spec does not show its registry: check the address, and use --registry for a named registry or for Spring XML with Dubbo 2.7".to_owned());
        }
        let mut options = Vec::from_iter(variable.and_then(|variable| variable.value.clone()));
        options.push(format!("-D{}", self.property(addresses.pop())));
        let mut changed = json!({"name": container.name});
        match probe(spec, container, adopted) {
            Ok(probe) => {
                changed["readinessProbe"] = probe;
                options.push("-Ddubbo.application.qos-enable=true".to_owned());
                if container.readiness_probe.is_some() {
                    notes.push("Dubbo's /ready replaces its TCP probe; the API server rejects a manifest that still has that".to_owned());
                }
            }
            Err(why) => notes.push(format!("its readiness probe stays, since {why}; `offline` withdraws a whole pod only if the probe then fails")),
        }
        changed["env"] = json!([{"name": VARIABLE, "value": options.join(" ")}]);
        if container.lifecycle.as_ref().is_none_or(|lifecycle| lifecycle.pre_stop.is_none()) {
            changed["lifecycle"] = json!({"preStop": {"exec": {"command": ["sleep", DRAIN_SECONDS]}}});
        }
        let mut template = json!({"spec": {"containers": [changed]}});
        if self.has_gates {
            // A patch replaces this list.
            let gates = spec.readiness_gates.iter().flatten().map(|gate| &*gate.condition_type);
            let gates: BTreeSet<_> = gates.chain([GATE]).collect();
            template["spec"]["readinessGates"] =
                gates.iter().map(|gate| json!({"conditionType": gate})).collect();
        }
        if adopted.needs_label {
            template["metadata"] = json!({"labels": adopted.selector});
        }
        let patch = json!({"spec": {"template": template}});
        Ok(Patch { namespace: key.namespace.to_string(), kind, name: key.name.to_string(), patch, notes })
    }
}

/// The container that declares one of these ports, or has the workload's name, or is the only one.
fn container<'s>(spec: &'s PodSpec, name: &str, ports: &BTreeSet<u16>) -> Option<&'s Container> {
    let declares = |container: &&Container| {
        let declared = container
            .ports
            .iter()
            .flatten()
            .flat_map(|port| port.host_port.into_iter().chain([port.container_port]));
        declared.flat_map(u16::try_from).any(|port| ports.contains(&port))
    };
    let all = &spec.containers;
    all.iter()
        .find(declares)
        .or_else(|| all.iter().find(|container| container.name == name || all.len() == 1))
}

/// The system properties in a container's environment and command line.
fn properties(container: &Container) -> impl Iterator<Item = (&str, &str)> {
    let values = container.env.iter().flatten().flat_map(|variable| &variable.value);
    let words = values
        .chain(container.command.iter().chain(&container.args).flatten())
        .flat_map(|text| text.split_whitespace());
    let pairs = words.filter_map(|word| word.trim_matches(['"', '\'']).strip_prefix("-D")?.split_once('='));
    pairs.map(|(name, value)| (name, value.trim_matches(['"', '\''])))
}

/// A probe of Dubbo's `/ready`. The error says why the container gets none.
fn probe(spec: &PodSpec, container: &Container, adopted: &Adopted) -> Result<Value, &'static str> {
    let port = properties(container).find(|(name, _)| name.replace('-', ".") == "dubbo.application.qos.port");
    let port = port.and_then(|(_, port)| port.parse::<u16>().ok());
    if container.readiness_probe.as_ref().is_some_and(|probe| probe.tcp_socket.is_none()) {
        Err("it may check more than Dubbo's /ready")
    } else if adopted.release.is_none_or(|release| release < PUBLIC_READY) {
        Err("Dubbo's /ready needs release 3.2")
    } else if spec.host_network == Some(true) && port.is_none() {
        Err("another pod of its node may have Dubbo's QoS port")
    } else {
        Ok(
            json!({"httpGet": {"path": "/ready", "port": port.unwrap_or(QOS_PORT)}, "tcpSocket": null, "periodSeconds": 1}),
        )
    }
}
