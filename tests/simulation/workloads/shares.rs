//! Shares of the calls: teams change `zoobridge.io/traffic` in two clusters, while pods and VMs come and go.
//!
//! - At each quiet point the weights give each Service its share, by interface and by application.
//! - At each quiet point the rules exist that Dubbo 3 needs, and no bridge writes any more.
//! - A Service at 0 % is never enabled while another one has ready pods, and keeps its rule, whatever the faults.
//! - No instance ever loses its weight.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};

use super::Workload;
use super::publishing::apply_slice;
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::neighbour::Neighbour;
use crate::scenario::{Accident, Action};
use crate::tally::Check;
use crate::tree::Commit;
use crate::zookeeper::{create, delete};

pub(super) struct Shares {
    /// The Services of the application `orders`.
    teams: [Team; 3],
    /// The address and the weight of each VM.
    machines: Vec<(String, Option<u32>)>,
    addresses: usize,
    changed: Duration,
}

struct Team {
    service: &'static str,
    percent: Option<u8>,
    pods: Vec<String>,
}

/// A provider as consumers read it.
struct Listed {
    address: String,
    parameters: BTreeMap<String, String>,
}

/// The Service in the second cluster.
const REMOTE: &str = "remote";
const PROVIDERS: &str = "/dubbo/acme.orders/providers";
const RULES: &str = "/dubbo/acme.orders/configurators";
const INSTANCES: &str = "/services/orders";
/// The Service `a-standby` of the application `stock` stays at 0 %. The addresses of its pods begin with this.
const STANDBY: &str = "10.9.0.1";
/// In percentage points. It covers the rounding of three Services beside one VM, and the cap.
const MAX_ERROR: f64 = 1.5;

impl Team {
    fn apply(&self, application: &str, cluster: &mut Cluster) {
        let swap_clusters = |cluster: &mut Cluster| {
            if self.service == REMOTE {
                std::mem::swap(&mut cluster.kubernetes, &mut cluster.neighbour.as_mut().unwrap().kubernetes);
            }
        };
        let interface = format!("acme.{application}");
        let mut annotations = json!({
            "zoobridge.io/dubbo": interface, "zoobridge.io/dubbo-application": application,
            "zoobridge.io/dubbo3": interface, "zoobridge.io/dubbo3-application": application,
        });
        if let Some(percent) = self.percent {
            annotations["zoobridge.io/traffic"] = format!("{percent}%").into();
        }
        swap_clusters(cluster);
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"namespace": "default", "name": self.service, "annotations": annotations},
            "spec": {"selector": {"app": self.service}, "ports": [{"name": "http", "port": 80}]},
        }));
        apply_slice(cluster, self.service, self.pods.iter().map(|pod| json!({"addresses": [pod]})).collect());
        swap_clusters(cluster);
        cluster.note(&format!("{} has {:?} % and the pods {:?}", self.service, self.percent, self.pods));
    }
}

impl Listed {
    fn read(path: &str, data: &str) -> Listed {
        if let Ok(instance) = serde_json::from_str::<Value>(data) {
            return Listed {
                address: instance["address"].as_str().unwrap().to_owned(),
                parameters: serde_json::from_value(instance["payload"]["metadata"].clone()).unwrap(),
            };
        }
        let url = percent_decode_str(path).decode_utf8().unwrap();
        let (location, query) = url.split_once("://").unwrap().1.split_once('?').unwrap();
        let parameters = query.split('&').filter_map(|parameter| parameter.split_once('='));
        Listed {
            address: location.split(':').next().unwrap().to_owned(),
            parameters: parameters.map(|(name, value)| (name.to_owned(), value.to_owned())).collect(),
        }
    }

    fn all_in(directory: &str, cluster: &Cluster) -> Vec<Listed> {
        cluster.tree.below(directory).map(|(path, znode)| Listed::read(path, &znode.data)).collect()
    }

    fn is_enabled(&self) -> bool {
        !self.parameters.contains_key("disabled")
    }

    fn weight(&self) -> f64 {
        self.parameters.get("weight").map_or(100.0, |weight| weight.parse().unwrap())
    }
}

/// The znodes of a VM with their data. They are persistent, so that they outlast the faults.
fn registrations((address, weight): &(String, Option<u32>)) -> [(String, String); 2] {
    let mut url = format!("dubbo://{address}:8080/acme.orders?application=orders");
    let mut metadata = json!({"dubbo.metadata.revision": "1"});
    if let Some(weight) = weight {
        url += &format!("&weight={weight}");
        metadata["weight"] = weight.to_string().into();
    }
    let payload =
        json!({"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "metadata": metadata});
    let instance = json!({"name": "orders", "address": address, "port": 8080, "payload": payload});
    [
        (format!("{PROVIDERS}/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC)), String::new()),
        (format!("{INSTANCES}/{address}:8080"), instance.to_string()),
    ]
}

impl Shares {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        cluster.neighbour = Some(Neighbour::new(cluster.conditions));
        let team = |service, percent, pod: &str| Team { service, percent, pods: vec![pod.to_owned()] };
        // A new leader plans them in this order.
        team("a-standby", Some(0), STANDBY).apply("stock", cluster);
        team("z-stock", None, "10.9.0.2").apply("stock", cluster);
        let teams = [
            team("canary", Some(5), "10.8.0.1"),
            team("stable", None, "10.8.0.2"),
            team(REMOTE, Some(20), "10.8.0.3"),
        ];
        teams.iter().for_each(|team| team.apply("orders", cluster));
        Shares { teams, machines: Vec::new(), addresses: 0, changed: cluster.now }
    }

    fn next_address(&mut self) -> String {
        self.addresses += 1;
        format!("10.0.{}.{}", self.addresses / 200, self.addresses % 200 + 1)
    }

    fn change_machines(&mut self, cluster: &mut Cluster) {
        if self.machines.len() > cluster.random.usize(..3) {
            let znodes = registrations(&self.machines.remove(0));
            cluster.zookeeper.write(znodes.iter().map(|(path, _)| delete(path)).collect());
        } else {
            let machine = (self.next_address(), cluster.one_in(3).then_some(250));
            let mut ops = [PROVIDERS, INSTANCES].map(|path| cluster.make_directory(path)).concat();
            ops.extend(registrations(&machine).iter().map(|(path, data)| create(path, data)));
            cluster.zookeeper.write(ops);
            self.machines.push(machine);
        }
        cluster.note(&format!("the VMs are {:?}", self.machines));
    }

    fn running(&self) -> impl Iterator<Item = &Team> {
        self.teams.iter().filter(|team| !team.pods.is_empty())
    }

    fn check_directory(&self, directory: &str, cluster: &Cluster) -> Checked {
        let listed = Listed::all_in(directory, cluster);
        let enabled = || listed.iter().filter(|provider| provider.is_enabled());
        let requested: f64 = self.running().filter_map(|team| team.percent).map(f64::from).sum();
        let has_unmarked = !self.machines.is_empty() || self.running().any(|team| team.percent.is_none());
        let whole = if has_unmarked { requested.max(100.0) } else { requested };

        let called = self.running().filter(|team| team.percent != Some(0) || whole == 0.0);
        let machines = self.machines.iter().map(|(address, _)| address);
        let expected: BTreeSet<_> = called.flat_map(|team| &team.pods).chain(machines).collect();
        let mut found: Vec<_> = enabled().map(|provider| &provider.address).collect();
        found.sort();
        if !found.iter().eq(&expected) {
            return Err(format!(
                "the shares have not converged: {directory} enables {found:?} for {expected:?}"
            ));
        }

        let total: f64 = enabled().map(Listed::weight).sum();
        for team in self.running() {
            let weight: f64 =
                enabled().filter(|one| team.pods.contains(&one.address)).map(Listed::weight).sum();
            let is_right = match team.percent.filter(|_| whole > 0.0) {
                Some(percent) => 100.0 * (weight / total - f64::from(percent) / whole).abs() < MAX_ERROR,
                None => weight == 100.0 * team.pods.len() as f64,
            };
            if !is_right {
                let Team { service, percent, .. } = team;
                return Err(format!(
                    "the shares have not converged: {service} at {percent:?} % has weight {weight} of {total} in {directory}"
                ));
            }
        }
        Ok(())
    }
}

impl Workload for Shares {
    fn config(&self) -> (&'static str, &'static str) {
        let rules = "{services: [canary], formats: [dubbo, dubbo3], names: ['*'], shared: true, mode: static}, \
            {services: [stable, remote, a-standby, z-stock], formats: [dubbo, dubbo3], names: ['*'], shared: true},";
        ("", rules)
    }

    fn change(&mut self, cluster: &mut Cluster) {
        self.changed = cluster.now;
        if cluster.zookeeper.serves() && cluster.one_in(4) {
            return self.change_machines(cluster);
        }
        let address = self.next_address();
        let team = &mut self.teams[cluster.random.usize(..3)];
        if cluster.one_in(2) {
            team.percent =
                cluster.choose(&[None, Some(0), Some(0), Some(1), Some(5), Some(50), Some(100)]).unwrap();
        } else if team.pods.len() > cluster.random.usize(..4) {
            team.pods.remove(0);
        } else {
            team.pods.push(address);
        }
        team.apply("orders", cluster);
    }

    fn tick(&mut self, _: &mut Cluster) {}

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        if action == Action::ReplacePods {
            self.changed = cluster.now;
            self.teams[1].pods = (0..3).map(|_| self.next_address()).collect();
            self.teams[1].apply("orders", cluster);
            // With a new pod, its plans overtake the first plans of a new leader.
            let pods = vec![STANDBY.to_owned(), format!("{STANDBY}0")];
            Team { service: "a-standby", percent: Some(0), pods }.apply("stock", cluster);
        }
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {}

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        for change in commit.changes.iter().filter(|change| !change.path.starts_with("/zoobridge")) {
            let path = &change.path;
            if cluster.is_overdue(self.changed, PROMPT) {
                return Err(format!("nothing has changed, and {path} is written"));
            }
            if change.after.is_none()
                && commit.by.is_some()
                && commit.closed.is_none()
                && path.contains("a-standby")
            {
                return Err(format!("a rule is deleted although it is needed: {path}"));
            }
            let Some(after) = &change.after else { continue };
            if path.contains(STANDBY) && Listed::read(path, &after.data).is_enabled() {
                return Err(format!("a pod at 0 % is enabled beside another Service: {path}"));
            }
            let had_weight = change.before.as_ref().is_some_and(|before| before.data.contains("weight"));
            if had_weight && !after.data.contains("weight") {
                return Err(format!("{path} loses its weight, so consumers keep the old one"));
            }
        }
        Ok(())
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        if !cluster.is_overdue(self.changed, PROMPT) {
            return Ok(());
        }
        cluster.count(Check::Share);
        self.check_directory(PROVIDERS, cluster)?;
        self.check_directory(INSTANCES, cluster)?;
        let lacks_weight =
            Listed::all_in(PROVIDERS, cluster).iter().any(|one| !one.parameters.contains_key("weight"));
        let expected = self.running().filter(|team| lacks_weight && team.percent.is_some()).count();
        let rules = cluster.tree.below(RULES).count();
        if rules != expected {
            return Err(format!("there are {rules} rules instead of {expected}"));
        }
        Ok(())
    }
}
