//! Staged registrations: the pods of a Dubbo application register below the staging root, and have the readiness gate.
//! Each release exports other interfaces.
//!
//! - Consumers list what they would if the pods registered there themselves: each pod with its own interfaces.
//! - A gate opens only after all interfaces of its pod were published, and does open in the end.
//! - A ready pod is never removed.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use super::publishing::apply_slice;
use super::{Workload, removed};
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::kubernetes::Write;
use crate::scenario::Accident;
use crate::tally::Check;
use crate::tree::Commit;
use crate::zookeeper::{create_ephemeral, delete};

#[derive(Default)]
pub(super) struct Registrations {
    /// All pods that have ever existed, by their address, which is also their name.
    pods: BTreeMap<String, Pod>,
}

struct Pod {
    interfaces: BTreeSet<&'static str>,
    /// The interfaces under which it has ever been published.
    published: BTreeSet<&'static str>,
    phase: Phase,
    since: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Its containers are ready, and its gate is closed.
    Gated,
    Ready,
    Gone,
}

const SERVICE: &str = "shop";
const INTERFACES: [&str; 3] = ["acme.Orders", "acme.Prices", "acme.Stock"];
const REPLICAS: usize = 3;
const GATE: &str = "zoobridge.io/registered";
/// A gate waits this long for further registrations.
const QUIET: Duration = Duration::from_secs(5);

fn staged(interface: &str, address: &str) -> String {
    let url = format!(
        "dubbo://{address}:8080/{interface}?application={SERVICE}&interface={interface}&side=provider"
    );
    let name = utf8_percent_encode(&url, const { &NON_ALPHANUMERIC.remove(b'.') });
    format!("/staging/dubbo/{interface}/providers/{name}")
}

/// The interface and the address of a znode that consumers read.
fn provider(path: &str) -> Option<(&str, &str)> {
    let (interface, rest) = path.strip_prefix("/dubbo/")?.split_once("/providers/dubbo%3A%2F%2F")?;
    Some((interface, rest.split_once("%3A")?.0))
}

fn is_open(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == GATE && condition["status"] == "True")
}

fn write_pod(address: &str, true_conditions: &[&str], cluster: &mut Cluster) {
    let conditions: Value =
        true_conditions.iter().map(|kind| json!({"type": kind, "status": "True"})).collect();
    cluster.kubernetes.apply(&json!({
        "apiVersion": "v1", "kind": "Pod",
        "metadata": {"namespace": "default", "name": address, "labels": {"app": SERVICE}},
        "spec": {"containers": [{"name": "app", "image": SERVICE}], "readinessGates": [{"conditionType": GATE}]},
        "status": {"phase": "Running", "podIP": address, "podIPs": [{"ip": address}], "conditions": conditions},
    }));
}

impl Registrations {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"namespace": "default", "name": SERVICE, "annotations": {"zoobridge.io/exports": "registration"}},
            "spec": {"selector": {"app": SERVICE}, "ports": [{"name": "http", "port": 8080}]},
        }));
        for interface in INTERFACES {
            let ops = cluster.make_directory(&format!("/staging/dubbo/{interface}/providers"));
            ops.into_iter().for_each(|op| cluster.zookeeper.write(vec![op]));
        }
        let mut registrations = Registrations::default();
        (0..REPLICAS).for_each(|_| registrations.start_pod(cluster));
        registrations.write_slice(cluster);
        registrations
    }

    fn start_pod(&mut self, cluster: &mut Cluster) {
        let address = format!("10.7.{}.{}", self.pods.len() / 100, 100 + self.pods.len() % 100);
        let release = self.pods.len() / REPLICAS;
        let interfaces = BTreeSet::from([INTERFACES[0], INTERFACES[release % INTERFACES.len()]]);
        write_pod(&address, &["ContainersReady"], cluster);
        let ops = interfaces.iter().map(|interface| create_ephemeral(&staged(interface, &address), ""));
        cluster.zookeeper.write_in_session(ops.collect(), Duration::from_secs(3_600));
        cluster.note(&format!("{address} registers {interfaces:?}"));
        self.pods.insert(
            address,
            Pod { interfaces, published: BTreeSet::new(), phase: Phase::Gated, since: cluster.now },
        );
    }

    fn write_slice(&self, cluster: &mut Cluster) {
        let endpoints = self.pods.iter().filter_map(|(address, pod)| {
            let uid = &cluster.kubernetes.get("Pod", address)?["metadata"]["uid"];
            let is_ready = pod.phase == Phase::Ready;
            Some(json!({
                "addresses": [address], "conditions": {"ready": is_ready, "serving": is_ready, "terminating": false},
                "targetRef": {"kind": "Pod", "namespace": "default", "name": address, "uid": uid},
            }))
        });
        let endpoints: Value = endpoints.collect();
        apply_slice(cluster, SERVICE, endpoints);
    }
}

impl Workload for Registrations {
    fn config(&self) -> (&'static str, &'static str) {
        (
            "paths: {staging: /staging}, readinessGates: true,",
            "{formats: [dubbo], names: ['acme.*'], parameters: ['*']},",
        )
    }

    /// One step of a rolling update with one surge pod.
    fn change(&mut self, cluster: &mut Cluster) {
        if !cluster.zookeeper.serves() || self.pods.values().any(|pod| pod.phase == Phase::Gated) {
            return;
        }
        let mut ready = self.pods.iter_mut().rev().filter(|(_, pod)| pod.phase == Phase::Ready);
        if let Some((address, pod)) = ready.nth(REPLICAS) {
            pod.phase = Phase::Gone;
            pod.since = cluster.now;
            cluster.kubernetes.delete("Pod", address);
            cluster
                .zookeeper
                .write(pod.interfaces.iter().map(|interface| delete(&staged(interface, address))).collect());
            cluster.note(&format!("{address} is gone"));
        }
        self.start_pod(cluster);
        self.write_slice(cluster);
    }

    /// The kubelet reports a pod as ready when its gate is open.
    fn tick(&mut self, cluster: &mut Cluster) {
        let mut gated = self.pods.iter_mut().filter(|(_, pod)| pod.phase == Phase::Gated);
        let opened = gated.find(|(address, _)| cluster.kubernetes.get("Pod", address).is_some_and(is_open));
        let Some((address, pod)) = opened else { return };
        pod.phase = Phase::Ready;
        write_pod(address, &["ContainersReady", GATE, "Ready"], cluster);
        cluster.note(&format!("{address} is ready"));
        self.write_slice(cluster);
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {}

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let created = commit.changes.iter().filter(|change| change.after.is_some());
        for (interface, address) in created.filter_map(|change| provider(&change.path)) {
            let pod = self.pods.get_mut(address).unwrap();
            let registered = pod.interfaces.get(interface).copied();
            pod.published
                .insert(registered.ok_or(format!("{address} is published as {interface}, which it lacks"))?);
        }
        for (interface, address) in
            removed(commit, "/dubbo/", cluster)?.into_iter().filter_map(|path| provider(path))
        {
            if self.pods[address].phase == Phase::Ready && !listed(address, cluster).contains(interface) {
                return Err(format!("{address} is removed from {interface}, and is ready"));
            }
        }
        Ok(())
    }

    fn written(&mut self, write: &Write, cluster: &Cluster) -> Checked {
        if write.by.is_some() && write.kind() == "Pod" && is_open(write.object()) {
            cluster.count(Check::Gate);
            let Pod { interfaces, published, .. } = &self.pods[write.name()];
            if published != interfaces {
                return Err(format!("the gate of {} opens with only {published:?}", write.name()));
            }
        }
        Ok(())
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for (address, pod) in self.pods.iter().filter(|(_, pod)| cluster.is_overdue(pod.since, PROMPT)) {
            cluster.count(Check::Registration);
            let listed = listed(address, cluster);
            if !listed.iter().eq(pod.interfaces.iter().filter(|_| pod.phase != Phase::Gone)) {
                return Err(format!("{address} is {:?}, and consumers list it for {listed:?}", pod.phase));
            }
            if pod.phase == Phase::Gated && cluster.is_overdue(pod.since, QUIET + PROMPT) {
                return Err(format!("the gate of {address} stays closed"));
            }
        }
        Ok(())
    }
}

/// The interfaces for which consumers list an address.
fn listed<'c>(address: &str, cluster: &'c Cluster) -> BTreeSet<&'c str> {
    let providers = cluster.tree.below("/dubbo").filter_map(|(path, _)| provider(path));
    providers.filter(|(_, listed)| *listed == address).map(|(interface, _)| interface).collect()
}
