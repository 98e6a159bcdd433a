//! Ordinary failures of tenants and nodes, in which the safeguards of publishing must do no harm.
//!
//! - A Service with a ready endpoint shows exactly its ready endpoints within 2 s of its own last change, whatever
//!   happens to other Services.
//! - Without one, it shows only the pods of silent kubelets, and only under a hold.
//! - These stay without a gap, although nodes are marked one by one.
//! - A Service that is being deleted or has lost its grant shows nothing, even if its annotations are invalid.
//! - After a restore of ZooKeeper, however long it took, ready endpoints are back within 3 s.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::Workload;
use super::publishing::{apply_pod, apply_slice};
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::scenario::{Accident, Action};
use crate::tally::Check;
use crate::tree::Commit;

pub(super) struct Failures {
    tenants: Vec<Tenant>,
    nodes: Vec<Kubelet>,
    /// The number of pods that have ever existed.
    created: usize,
    /// Until then, events also happen between the calls of `change`.
    busy_until: Duration,
    /// When the bridge must have repaired a restore of ZooKeeper, which has been back for 3 s by then.
    restored: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kubelet {
    Reporting,
    /// It has lost the API server, and the node controller has not noticed yet.
    Lost,
    Marked,
}

/// A Service.
#[derive(Default)]
struct Tenant {
    name: String,
    size: usize,
    pods: Vec<Pod>,
    is_deleted: bool,
    is_revoked: bool,
    has_typo: bool,
    changed: Duration,
    /// Whether it had a ready pod after its last change.
    was_serving: bool,
    /// Whether it was published when it lost its last ready pod, and the bridge has been healthy since.
    must_be_held: bool,
}

struct Pod {
    name: String,
    address: String,
    node: usize,
    passes_probe: bool,
    /// Its conditions in the API.
    containers_ready: bool,
    is_ready: bool,
    /// Whether a newer pod has its address.
    is_displaced: bool,
    /// Whether it has the address of an older pod. If both are silent, the bridge keeps neither.
    has_used_address: bool,
}

const HOLD: &str = "/zoobridge/test/state/holds/endpoints%2Fnot-ready";

impl Pod {
    fn is_silent(&self) -> bool {
        self.containers_ready && !self.is_ready
    }
}

impl Tenant {
    fn directory(&self) -> String {
        format!("/tenants/{}", self.name)
    }

    fn addresses(&self, is_wanted: impl Fn(&Pod) -> bool) -> BTreeSet<String> {
        let pods = self.pods.iter().filter(|pod| !self.is_deleted && !self.is_revoked && is_wanted(pod));
        pods.map(|pod| format!("{}/{}:8080", self.directory(), pod.address)).collect()
    }

    fn ready(&self) -> BTreeSet<String> {
        self.addresses(|pod| pod.is_ready)
    }

    fn silent(&self) -> BTreeSet<String> {
        self.addresses(|pod| pod.is_silent() && !pod.is_displaced)
    }

    /// The silent pods that the bridge must keep.
    fn protected(&self) -> BTreeSet<String> {
        &self.silent() - &self.addresses(|pod| pod.has_used_address)
    }

    fn published(&self, cluster: &Cluster) -> BTreeSet<String> {
        cluster.tree.below(&self.directory()).map(|(path, _)| path.clone()).collect()
    }

    fn write_service(&mut self, cluster: &mut Cluster) {
        let mut annotations = json!({"zoobridge.io/hostport": ""});
        if self.has_typo {
            annotations["zoobridge.io/readiness"] = json!("Ready");
        }
        let tier = if self.is_revoked { "none" } else { "tenant" };
        let finalizers = if self.is_deleted { json!([]) } else { json!(["example.com/load-balancer"]) };
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {
                "namespace": "default", "name": self.name, "annotations": annotations,
                "labels": {"tier": tier}, "finalizers": finalizers,
            },
            "spec": {"selector": {"app": self.name}, "ports": [{"name": "http", "port": 80}]},
        }));
        self.changed = cluster.now;
    }

    /// Writes the pods, and then the slice, as the EndpointSlice controller does.
    fn write_pods(&mut self, cluster: &mut Cluster) {
        let mut endpoints = Vec::new();
        for pod in &self.pods {
            let conditions = [("ContainersReady", pod.containers_ready), ("Ready", pod.is_ready)];
            apply_pod(cluster, &pod.name, &self.name, conditions);
            let uid = &cluster.kubernetes.get("Pod", &pod.name).unwrap()["metadata"]["uid"];
            endpoints.push(json!({
                "addresses": [pod.address], "nodeName": format!("node-{}", pod.node),
                "conditions": {"ready": pod.is_ready, "serving": pod.is_ready, "terminating": false},
                "targetRef": {"kind": "Pod", "namespace": "default", "name": pod.name, "uid": uid},
            }));
        }
        apply_slice(cluster, &self.name, endpoints.into());
        let is_serving = !self.ready().is_empty();
        if std::mem::replace(&mut self.was_serving, is_serving) {
            self.must_be_held = !is_serving && cluster.is_overdue(self.changed, PROMPT);
        }
        self.changed = cluster.now;
        cluster.note(&format!(
            "{} has the ready {:?} and the silent {:?}",
            self.name,
            self.ready(),
            self.silent()
        ));
    }

    fn delete_pods(&mut self, is_deleted: impl Fn(&Pod) -> bool, cluster: &mut Cluster) {
        for pod in self.pods.extract_if(.., |pod| is_deleted(pod)) {
            cluster.kubernetes.delete("Pod", &pod.name);
        }
    }
}

impl Failures {
    pub(super) fn new(nodes: usize, services: usize, cluster: &mut Cluster) -> Self {
        // The first tenant has most of the cluster's endpoints.
        let tenant = |(index, size)| Tenant { name: format!("tenant-{index}"), size, ..Tenant::default() };
        let mut failures = Failures {
            tenants: [5, 3, 1].into_iter().take(services).enumerate().map(tenant).collect(),
            nodes: vec![Kubelet::Reporting; nodes],
            created: 0,
            busy_until: Duration::ZERO,
            restored: None,
        };
        for index in 0..services {
            failures.tenants[index].write_service(cluster);
            failures.scale_up(index, None, cluster);
        }
        failures
    }

    /// Starts the missing pods of a tenant on nodes that report. The first one may get a used address.
    fn scale_up(&mut self, index: usize, mut address: Option<String>, cluster: &mut Cluster) {
        let nodes: Vec<_> =
            (0..self.nodes.len()).filter(|node| self.nodes[*node] == Kubelet::Reporting).collect();
        let tenant = &mut self.tenants[index];
        while !nodes.is_empty() && (tenant.pods.len() < tenant.size || address.is_some()) {
            self.created += 1;
            tenant.pods.push(Pod {
                name: format!("pod-{}", self.created),
                has_used_address: address.is_some(),
                address: address.take().unwrap_or(format!(
                    "10.5.{}.{}",
                    self.created / 200,
                    self.created % 200 + 1
                )),
                node: nodes[self.created % nodes.len()],
                passes_probe: true,
                containers_ready: true,
                is_ready: true,
                is_displaced: false,
            });
        }
        tenant.write_pods(cluster);
    }

    /// A new pod of this tenant gets the address of another tenant's silent pod.
    fn reuse_address(&mut self, index: usize, cluster: &mut Cluster) {
        let other = (index + 1) % self.tenants.len();
        if other == index || !self.nodes.contains(&Kubelet::Reporting) {
            return;
        }
        let is_lost = |pod: &&mut Pod| self.nodes[pod.node] == Kubelet::Marked && !pod.is_displaced;
        let Some(pod) = self.tenants[other].pods.iter_mut().find(is_lost) else { return };
        pod.is_displaced = true;
        pod.passes_probe = false;
        let address = pod.address.clone();
        self.tenants[other].changed = cluster.now;
        self.scale_up(index, Some(address), cluster);
    }

    /// The endpoints that a hold may keep. Once the newer pod is gone, the API no longer shows that an address was reused.
    fn holdable(&self, tenant: &Tenant) -> BTreeSet<String> {
        let is_sole_owner = |pod: &Pod| {
            let mut pods = self.tenants.iter().flat_map(|tenant| &tenant.pods);
            pods.all(|other| other.name == pod.name || other.address != pod.address)
        };
        tenant.addresses(|pod| pod.is_silent() && (!pod.is_displaced || is_sole_owner(pod)))
    }

    fn change_tenant(&mut self, index: usize, cluster: &mut Cluster) {
        let tenant = &mut self.tenants[index];
        if tenant.is_deleted {
            // The finalizer is removed, and the Service is created again.
            tenant.write_service(cluster);
            cluster.kubernetes.delete("Service", &tenant.name);
            *tenant = Tenant { name: tenant.name.clone(), size: tenant.size, ..Tenant::default() };
            tenant.write_service(cluster);
            return self.scale_up(index, None, cluster);
        }
        let chosen = cluster.random.usize(..tenant.size);
        match cluster.random.u8(..14) {
            _ if tenant.is_revoked => {
                tenant.is_revoked = false;
                tenant.has_typo = false;
                tenant.must_be_held = false;
                tenant.write_service(cluster);
            }
            0..=3 => tenant.pods.iter_mut().take(chosen + 1).for_each(|pod| pod.passes_probe = false),
            4 | 5 => tenant.pods.iter_mut().for_each(|pod| pod.passes_probe = false),
            6 | 7 => tenant.pods.iter_mut().for_each(|pod| pod.passes_probe = !pod.is_displaced),
            8 | 9 => {
                // Unready pods are evicted or replaced.
                tenant.delete_pods(|pod| !pod.is_ready, cluster);
                self.scale_up(index, None, cluster);
            }
            10 => self.reuse_address(index, cluster),
            11 => {
                tenant.is_deleted = true;
                tenant.changed = cluster.now;
                cluster.kubernetes.delete("Service", &tenant.name);
                cluster.kubernetes.delete("EndpointSlice", &tenant.name);
                tenant.delete_pods(|_| true, cluster);
                cluster.note(&format!("{} is being deleted", tenant.name));
            }
            _ if cluster.is_overdue(tenant.changed, PROMPT) => {
                tenant.is_revoked = tenant.has_typo;
                tenant.has_typo = true;
                tenant.write_service(cluster);
                cluster.note(&format!("{} has a typo; revoked: {}", tenant.name, tenant.is_revoked));
            }
            _ => {}
        }
    }

    fn happen(&mut self, cluster: &mut Cluster) {
        let node = cluster.random.usize(..self.nodes.len());
        let lose = |kubelet: &mut Kubelet| {
            *kubelet = if *kubelet == Kubelet::Reporting { Kubelet::Lost } else { *kubelet }
        };
        match cluster.random.u8(..12) {
            0 => lose(&mut self.nodes[node]),
            // A zone, or all nodes.
            1 => self.nodes[node..].iter_mut().for_each(lose),
            2 => self.nodes[node] = Kubelet::Reporting,
            3 => self.nodes.fill(Kubelet::Reporting),
            _ => self.change_tenant(cluster.random.usize(..self.tenants.len()), cluster),
        }
    }

    /// Writes what kubelets and the node controller know about the pods.
    fn report(&mut self, cluster: &mut Cluster) {
        for tenant in &mut self.tenants {
            let mut is_changed = false;
            for pod in &mut tenant.pods {
                let conditions = match self.nodes[pod.node] {
                    Kubelet::Reporting => (pod.passes_probe, pod.passes_probe),
                    Kubelet::Lost => continue,
                    Kubelet::Marked => (pod.containers_ready, false),
                };
                is_changed |= conditions != (pod.containers_ready, pod.is_ready);
                (pod.containers_ready, pod.is_ready) = conditions;
            }
            if is_changed {
                tenant.write_pods(cluster);
            }
        }
    }
}

impl Workload for Failures {
    fn config(&self) -> (&'static str, &'static str) {
        ("paths: {hostport: /tenants},", "{labels: {tier: [tenant]}, formats: [hostport], names: ['*']},")
    }

    fn change(&mut self, cluster: &mut Cluster) {
        self.busy_until = cluster.now + Duration::from_secs(8);
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        // A fault can hide the start of an outage from the bridge, or end its sessions.
        self.tenants.iter_mut().for_each(|tenant| tenant.must_be_held &= cluster.is_healthy());
        if cluster.now < self.busy_until && cluster.one_in(6) {
            self.happen(cluster);
        }
        if let Some(lost) = self.nodes.iter_mut().find(|kubelet| **kubelet == Kubelet::Lost)
            && cluster.one_in(4)
        {
            *lost = Kubelet::Marked;
        }
        self.report(cluster);
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        if action == Action::FailTenants {
            self.nodes.fill(Kubelet::Lost);
            let tenant = &mut self.tenants[0];
            tenant.has_typo = true;
            tenant.is_revoked = true;
            tenant.write_service(cluster);
        }
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {
        self.restored = None;
    }

    fn recover(&mut self, accident: Accident, cluster: &mut Cluster) {
        self.restored = (accident == Accident::ZookeeperRestored).then_some(cluster.now);
    }

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let is_late =
            |tenant: &&Tenant| self.restored.is_some_and(|at| cluster.now > at.max(tenant.changed + PROMPT));
        for tenant in self.tenants.iter().filter(is_late) {
            cluster.count(Check::Restore);
            if let Some(path) = tenant.ready().difference(&tenant.published(cluster)).next() {
                return Err(format!("{path} is still missing after the restore"));
            }
        }
        for tenant in self.tenants.iter().filter(|tenant| tenant.must_be_held) {
            let silent = tenant.protected();
            let removed =
                commit.changes.iter().find(|change| change.after.is_none() && silent.contains(&change.path));
            if let Some(change) = removed.filter(|_| tenant.ready().is_empty()) {
                return Err(format!("{} is removed, and its kubelet is only silent", change.path));
            }
        }
        Ok(())
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for tenant in self.tenants.iter().filter(|tenant| cluster.is_overdue(tenant.changed, PROMPT)) {
            let Tenant { name, .. } = tenant;
            let published = tenant.published(cluster);
            let ready = tenant.ready();
            let silent = self.holdable(tenant);
            if tenant.is_revoked {
                cluster.count(Check::Revocation);
            } else if tenant.must_be_held && !tenant.protected().is_empty() {
                cluster.count(Check::SilentKubelets);
            }
            let violation = if published.is_empty() && ready.is_empty() && !tenant.must_be_held {
                continue;
            } else if tenant.is_revoked && !published.is_empty() {
                "has lost its grant, and is still published"
            } else if !published.is_subset(if ready.is_empty() { &silent } else { &ready }) {
                "keeps dead endpoints"
            } else if !published.is_superset(&ready) {
                "lacks ready endpoints"
            } else if !ready.is_empty() {
                continue;
            } else if !published.is_empty() && cluster.tree.get(HOLD).is_none() {
                "keeps endpoints without a hold"
            } else if tenant.must_be_held && !published.is_superset(&tenant.protected()) {
                "lacks endpoints of silent kubelets"
            } else {
                continue;
            };
            return Err(format!(
                "{name} {violation}: published {published:?}, ready {ready:?}, silent {silent:?}"
            ));
        }
        Ok(())
    }
}
