//! Services with a running pod that no plan has: one waits for its load balancer, and the other's pod has a misspelled
//! gate. The provider of an imported Service moves outside the import's addresses. Users may repair each.
//! `verdicts.rs` has the invariants.

use std::time::Duration;

use serde_json::json;

use super::Workload;
use super::publishing::apply_slice;
use crate::cluster::{Checked, Cluster};
use crate::scenario::Accident;
use crate::tree::Commit;
use crate::verdicts::Missing;
use crate::zookeeper::{create, create_ephemeral, set};

pub(super) struct Mistakes {
    has_moved: bool,
}

const INSTANCE: &str = "/vms/billing/one";
const ALLOWED: &str = "10.250.0.3:80";
const REFUSED: &str = "192.168.0.3:80";
const PENDING: (&str, &str) = ("pending", "10.250.0.1");
const GATED: (&str, &str) = ("gated", "10.250.0.2");

fn apply(application @ (name, address): (&str, &str), is_repaired: bool, cluster: &mut Cluster) {
    let is_ready = is_repaired || application == PENDING;
    let kind = if is_repaired || application == GATED { "pod" } else { "load-balancer" };
    let annotations = json!({"zoobridge.io/nerve": name, "zoobridge.io/address": kind});
    cluster.kubernetes.apply(&json!({
        "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "default", "name": name, "annotations": annotations},
        "spec": {"type": "LoadBalancer", "selector": {"app": name}, "ports": [{"name": "http", "port": 80}]},
    }));
    let pod = format!("{name}-{is_repaired}");
    let gates = Vec::from_iter((!is_ready).then(|| json!({"conditionType": "zoobridge.io/registred"})));
    cluster.kubernetes.apply(&json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"namespace": "default", "name": pod, "labels": {"app": name}},
        "spec": {"containers": [{"name": "app", "image": "app"}], "readinessGates": gates},
        "status": {"podIP": address, "conditions": [{"type": "ContainersReady", "status": "True"}]},
    }));
    let target = json!({"uid": cluster.kubernetes.get("Pod", &pod).unwrap()["metadata"]["uid"]});
    let conditions = json!({"ready": is_ready, "serving": is_ready});
    apply_slice(
        cluster,
        name,
        json!([{"addresses": [address], "conditions": conditions, "targetRef": target}]),
    );
}

fn is_imported(cluster: &Cluster) -> bool {
    cluster.kubernetes.all("EndpointSlice").any(|slice| {
        slice["metadata"]["labels"]["kubernetes.io/service-name"] == "billing"
            && slice["endpoints"][0]["conditions"]["ready"] == true
    })
}

impl Mistakes {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        [PENDING, GATED].into_iter().for_each(|application| apply(application, false, cluster));
        let ops = vec![create("/vms", ""), create("/vms/billing", ""), create_ephemeral(INSTANCE, ALLOWED)];
        cluster.zookeeper.write_in_session(ops, Duration::from_secs(3_600));
        Mistakes { has_moved: false }
    }
}

impl Workload for Mistakes {
    fn config(&self) -> (&'static str, &'static str) {
        (
            "imports: [{name: vms, format: hostport, root: /vms, names: [billing], namespace: default, addresses: [10.0.0.0/8]}],",
            "{services: [pending, gated], formats: [nerve], names: ['*'], addresses: [pod, load-balancer]},",
        )
    }

    fn change(&mut self, cluster: &mut Cluster) {
        if self.has_moved && cluster.one_in(120) {
            cluster.zookeeper.write(vec![set(INSTANCE, ALLOWED)]);
        }
        let application = cluster.choose(&[PENDING, GATED]).unwrap();
        let pod = format!("{}-false", application.0);
        if cluster.one_in(60) && cluster.kubernetes.get("Pod", &pod).is_some() {
            cluster.note(&format!("{} is repaired", application.0));
            cluster.kubernetes.delete("Pod", &pod);
            apply(application, true, cluster);
        }
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        if !self.has_moved && is_imported(cluster) && cluster.zookeeper.serves() {
            self.has_moved = true;
            cluster.zookeeper.write(vec![set(INSTANCE, REFUSED)]);
        }
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {}

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, _: &Commit, _: &Cluster) -> Checked {
        Ok(())
    }

    fn converged(&self, _: &Cluster) -> Checked {
        Ok(())
    }

    fn missing(&self, cluster: &Cluster) -> Vec<Missing> {
        let is_found =
            |address: &str| cluster.tree.below("/nerve").any(|(_, znode)| znode.data.contains(address));
        let missing = [PENDING, GATED].into_iter().filter(|(_, address)| !is_found(address));
        missing
            .chain((!is_imported(cluster)).then_some(("billing", REFUSED)))
            .map(|(name, address)| Missing {
                service: format!("default/{name}"),
                former_publisher: None,
                address: address.to_owned(),
                may_be_intended: false,
            })
            .collect()
    }
}
