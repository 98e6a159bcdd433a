//! Imports: foreign clients register and unregister ephemerals, and pods read the imported EndpointSlices.
//!
//! - The endpoint of a registered instance is never removed, and no imported Service is deleted.
//! - After a wipe of ZooKeeper, a Service keeps its last endpoints until its instances register again.
//! - Only allowed addresses are imported, and a Service that the bridge did not create is never changed.
//! - An election's Service loses its leader before it gets the next one.
//! - Each Service has exactly the registered instances within two seconds. The exception is one without instances that a
//!   stored hold covers, after a loss of data or of the hosts of several applications.
//! - An application with many interfaces that stops is not held.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::Workload;
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::kubernetes::Write;
use crate::scenario::{Accident, Action, Scenario};
use crate::tally::{Check, KnownLimit};
use crate::tree::Commit;
use crate::zookeeper::{create, create_ephemeral, delete};

#[derive(Default)]
pub(super) struct Imports {
    /// All instances that have ever registered, by their IP address.
    instances: BTreeMap<String, Instance>,
    /// When the registrations of each Service last changed.
    changed: BTreeMap<&'static str, Duration>,
    /// The instances of `SLOW` do not register again before this time.
    slow_until: Duration,
    /// When each Service last lost an instance.
    left: BTreeMap<&'static str, Duration>,
    /// `None` unless the scenario has a fleet.
    large: Option<LargeApplication>,
}

/// Two hosts that provide many interfaces, and start and stop together.
struct LargeApplication {
    is_running: bool,
    changed: Duration,
}

struct Instance {
    service: &'static str,
    path: String,
    /// Whether its process runs. It then registers again if ZooKeeper has lost its znode.
    is_live: bool,
    /// When a wipe or a restore last lost its znode.
    lost: Option<Duration>,
    /// When that happened the time before.
    previously_lost: Option<Duration>,
}

const SERVICES: [&str; 3] = ["billing", SLOW, ELECTION];
const SLOW: &str = "search";
const ELECTION: &str = "payments";
/// A Service that a user has created, and a registration outside the import's `addresses`.
const FOREIGN: &str = "taken";
const NOT_ALLOWED: &str = "outside";
const DATA_LOSSES: [Accident; 2] = [Accident::ZookeeperWiped, Accident::ZookeeperRestored];
/// With two hosts, that is more than 50 endpoints.
const INTERFACES: usize = 26;
const LARGE_HOSTS: [&str; 2] = ["10.201.0.1", "10.201.0.2"];
/// Hosts that leave within this time may count as leaving together.
const TOGETHER: Duration = Duration::from_secs(17);
/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(3_600);

fn service_of(slice: &Value) -> &str {
    slice["metadata"]["labels"]["kubernetes.io/service-name"].as_str().unwrap_or_default()
}

fn ready_addresses(slice: &Value) -> impl Iterator<Item = &str> {
    let ready = slice["endpoints"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|item| item["conditions"]["ready"] == true);
    ready.filter_map(|endpoint| endpoint["addresses"][0].as_str())
}

/// The ready endpoints of the Services whose names `is_meant` accepts.
fn imported(cluster: &Cluster, is_meant: impl Fn(&str) -> bool) -> Vec<&str> {
    let slices = cluster.kubernetes.all("EndpointSlice").filter(|slice| is_meant(service_of(slice)));
    slices.flat_map(ready_addresses).collect()
}

fn has_hold(import: &str, cluster: &Cluster) -> bool {
    cluster.tree.get(&format!("/zoobridge/test/state/holds/import%2F{import}")).is_some()
}

fn has_lost_data(cluster: &Cluster) -> bool {
    DATA_LOSSES.iter().any(|accident| cluster.time_of(*accident).is_some())
}

impl LargeApplication {
    /// Makes its znodes match its state.
    fn register(&mut self, cluster: &mut Cluster) {
        let directories = (0..INTERFACES).map(|number| format!("/large/report{number}"));
        let mut ops = Vec::new();
        for directory in directories {
            if cluster.tree.get(&directory).is_none() {
                cluster.zookeeper.write(vec![create(&directory, "")]);
            }
            for host in LARGE_HOSTS {
                let path = format!("{directory}/{host}");
                match (self.is_running, cluster.tree.get(&path)) {
                    (true, None) => ops.push(create_ephemeral(&path, &format!("{host}:20880"))),
                    (false, Some(_)) => ops.push(delete(&path)),
                    _ => {}
                }
            }
        }
        if !ops.is_empty() {
            cluster.zookeeper.write_in_session(ops, FOREVER);
            cluster
                .note(&format!("the large application {}", if self.is_running { "starts" } else { "stops" }));
            self.changed = cluster.now;
        }
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        let found = imported(cluster, |service| service.starts_with("report")).len();
        let wanted = if self.is_running { INTERFACES * LARGE_HOSTS.len() } else { 0 };
        let is_held = !self.is_running && has_lost_data(cluster) && has_hold("large", cluster);
        if found != wanted && !is_held && cluster.is_overdue(self.changed, PROMPT) {
            return Err(format!("one application has {wanted} instances, and {found} imported endpoints"));
        }
        Ok(())
    }
}

impl Instance {
    fn is_registered(&self, cluster: &Cluster) -> bool {
        cluster.tree.get(&self.path).is_some()
    }

    /// Creates its znode, in a session that expires after `lifetime`.
    fn register(&self, address: &str, lifetime: Duration, cluster: &mut Cluster) {
        for op in cluster.make_directory(self.path.rsplit_once('/').unwrap().0) {
            cluster.zookeeper.write(vec![op]);
        }
        cluster
            .zookeeper
            .write_in_session(vec![create_ephemeral(&self.path, &format!("{address}:8080"))], lifetime);
        cluster.note(&format!("{address} registers as {} for {lifetime:.0?}", self.path));
    }
}

impl Imports {
    pub(super) fn new(scenario: &Scenario, cluster: &mut Cluster) -> Self {
        cluster
            .kubernetes
            .apply(&json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "legacy"}}));
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "legacy", "name": FOREIGN},
            "spec": {"ports": [{"port": 80}]},
        }));
        let large =
            scenario.has_fleet.then_some(LargeApplication { is_running: true, changed: Duration::ZERO });
        let mut imports = Imports { large, ..Imports::default() };
        cluster.zookeeper.write(vec![create("/large", "")]);
        for service in SERVICES.into_iter().chain(SERVICES).chain([FOREIGN, NOT_ALLOWED]) {
            imports.start(service, FOREVER, cluster);
        }
        imports
    }

    fn start(&mut self, service: &'static str, lifetime: Duration, cluster: &mut Cluster) {
        // All hosts have three digits, so that addresses sort by age.
        let network = if service == NOT_ALLOWED { "192.168" } else { "10.200" };
        let number = self.instances.len();
        let address = format!("{network}.{}.{}", number / 100, 100 + number % 100);
        let root = if service == ELECTION { "/leaders" } else { "/legacy" };
        let instance = Instance {
            service,
            path: format!("{root}/{service}/latch-{number:010}"),
            is_live: true,
            lost: None,
            previously_lost: None,
        };
        instance.register(&address, lifetime, cluster);
        self.instances.insert(address, instance);
    }

    /// The live instances of a Service, oldest first.
    fn live<'s>(&'s self, service: &'s str) -> impl Iterator<Item = (&'s String, &'s Instance)> {
        self.instances.iter().filter(move |(_, instance)| instance.service == service && instance.is_live)
    }

    /// Whether a Service without instances may keep its last endpoints.
    fn is_held(&self, service: &str, cluster: &Cluster) -> bool {
        let since = self.left.get(service).map_or(Duration::ZERO, |left| left.saturating_sub(TOGETHER));
        // To a bridge that was not healthy, hosts also seem to leave together.
        let was_unhealthy = cluster.recovered.is_none_or(|recovered| recovered > since);
        let mut others = self.left.iter().filter(|(other, _)| ![service, ELECTION].contains(*other));
        let has_left_with_others = others.any(|(_, left)| *left >= since || was_unhealthy);
        service != ELECTION && has_hold("legacy", cluster) && (has_lost_data(cluster) || has_left_with_others)
    }

    fn check_slice(&self, by: usize, write: &Write, cluster: &Cluster) -> Checked {
        let service = service_of(write.object());
        if service.starts_with("report") {
            return Ok(());
        }
        let [before, after] = [&write.before, &write.after]
            .map(|slice| slice.iter().flat_map(|slice| ready_addresses(slice)).collect::<BTreeSet<_>>());
        if service == ELECTION && before.union(&after).count() > 1 {
            return Err(format!("the election's Service goes from {before:?} to {after:?} in one write"));
        }
        let is_allowed = |name: &str| {
            SERVICES.contains(&service)
                && self.instances.get(name).is_some_and(|instance| instance.service == service)
        };
        if let Some(address) = after.iter().find(|address| !is_allowed(address)) {
            return Err(format!("{address} is imported into {service}, which is not allowed"));
        }
        // Only a process that has seen the earlier data can detect a wipe.
        let wiped = cluster.time_of(Accident::ZookeeperWiped);
        let is_wipe_unseen = cluster.replicas[by].first_commit.is_none_or(|first| Some(first) >= wiped);
        let was_sent_before_wipe = cluster.now.checked_sub(cluster.conditions.latency()) < wiped;
        let restored = cluster.time_of(Accident::ZookeeperRestored);
        for address in before.difference(&after) {
            cluster.count(Check::ImportRemoval);
            let Instance { is_live: true, lost, previously_lost, .. } = self.instances[*address] else {
                continue;
            };
            if !cluster.excuses(KnownLimit::LostRegistration, lost >= Some(cluster.last_healthy)) {
                return Err(format!("{address} is removed from {service}, and is registered"));
            }
            let is_due_to_restore =
                was_sent_before_wipe && previously_lost == restored && restored >= Some(cluster.last_healthy);
            if wiped.is_some()
                && !is_due_to_restore
                && service != ELECTION
                && after.is_empty()
                && !cluster.excuses(KnownLimit::UnseenWipe, is_wipe_unseen)
                && !cluster.excuses(KnownLimit::ClockAhead, cluster.may_have_expired("legacy"))
            {
                return Err(format!("{service} loses its last endpoints to a wipe"));
            }
        }
        Ok(())
    }
}

impl Workload for Imports {
    fn config(&self) -> (&'static str, &'static str) {
        let imports = "imports: [\
            {name: legacy, format: hostport, root: /legacy, namespace: legacy, addresses: [10.0.0.0/8]}, \
            {name: large, format: hostport, root: /large, namespace: legacy, addresses: [10.0.0.0/8]}, \
            {name: leaders, format: hostport, root: /leaders, namespace: legacy, addresses: [10.0.0.0/8], election: true}],";
        (imports, "")
    }

    fn change(&mut self, cluster: &mut Cluster) {
        if let Some(large) = &mut self.large
            && cluster.zookeeper.serves()
            && cluster.now > large.changed + TOGETHER
        {
            large.is_running = !large.is_running;
            return large.register(cluster);
        }
        let service = cluster.choose(&SERVICES).unwrap();
        if !cluster.zookeeper.serves()
            || !self.live(service).all(|(_, address)| address.is_registered(cluster))
        {
            return;
        }
        let paths: Vec<_> = self.live(service).map(|(_, address)| address.path.clone()).collect();
        if let Some(path) = paths.get(cluster.random.usize(..4)) {
            cluster.zookeeper.write(vec![delete(path)]);
            cluster.note(&format!("{path} unregisters"));
        } else {
            // Some processes crash, and their sessions expire.
            let lifetime = if cluster.one_in(4) { cluster.seconds(4.0..20.0) } else { FOREVER };
            self.start(service, lifetime, cluster);
        }
    }

    /// Repairs the registry after a wipe or a restore.
    fn tick(&mut self, cluster: &mut Cluster) {
        if !cluster.zookeeper.serves() {
            return;
        }
        if cluster.tree.get("/large").is_none() {
            cluster.zookeeper.write(vec![create("/large", "")]);
        }
        if let Some(large) = &mut self.large {
            large.register(cluster);
        }
        for (address, instance) in &self.instances {
            match (instance.is_live, instance.is_registered(cluster)) {
                (true, false) if instance.service != SLOW || cluster.now >= self.slow_until => {
                    instance.register(address, FOREVER, cluster);
                }
                (false, true) => cluster.zookeeper.write(vec![delete(&instance.path)]),
                _ => {}
            }
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        if action == Action::ReplaceLeader
            && let Some((_, leader)) = self.live(ELECTION).next()
        {
            cluster.zookeeper.write(vec![delete(&leader.path)]);
        }
    }

    fn accident(&mut self, accident: Accident, cluster: &mut Cluster) {
        if accident == Accident::Deleted {
            cluster.kubernetes.delete("Service", "billing");
        } else if DATA_LOSSES.contains(&accident) {
            self.slow_until = FOREVER;
            // In an election, the loss or the return of any candidate can displace another.
            for instance in self.instances.values_mut() {
                if instance.service == ELECTION || !instance.is_registered(cluster) {
                    instance.previously_lost = instance.lost.replace(cluster.now);
                }
            }
        }
    }

    fn recover(&mut self, accident: Accident, cluster: &mut Cluster) {
        if DATA_LOSSES.contains(&accident) {
            self.slow_until = cluster.now + Duration::from_secs(40);
        }
    }

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        for change in commit.changes.iter().filter(|_| commit.by.is_none()) {
            if let Some(instance) = self.instances.values_mut().find(|instance| instance.path == change.path)
            {
                instance.is_live &= change.after.is_some();
                self.changed.insert(instance.service, cluster.now);
                self.left.extend(change.after.is_none().then_some((instance.service, cluster.now)));
            }
        }
        Ok(())
    }

    fn written(&mut self, write: &Write, cluster: &Cluster) -> Checked {
        let object = write.object();
        let name = write.name();
        let Some(by) = write.by.filter(|_| object["metadata"]["namespace"] == "legacy") else {
            return Ok(());
        };
        match write.kind() {
            "Service" if name == FOREIGN => Err("a foreign Service is changed".to_owned()),
            "Service" if write.after.is_none() => Err(format!("the imported Service {name} is deleted")),
            "EndpointSlice" => self.check_slice(by, write, cluster),
            _ => Ok(()),
        }
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for service in
            SERVICES.into_iter().filter(|service| cluster.is_overdue(self.changed[service], PROMPT))
        {
            cluster.count(Check::ImportDeadline);
            let limit = if service == ELECTION { 1 } else { usize::MAX };
            let wanted: BTreeSet<_> =
                self.live(service).take(limit).map(|(address, _)| address.as_str()).collect();
            let found: BTreeSet<_> = imported(cluster, |name| name == service).into_iter().collect();
            if found != wanted && !(wanted.is_empty() && self.is_held(service, cluster)) {
                return Err(format!(
                    "imports have not converged: {service} has {found:?}, and not {wanted:?}"
                ));
            }
            if !wanted.is_empty() && cluster.kubernetes.get("Service", service).is_none() {
                return Err(format!("imports have not converged: there is no Service {service}"));
            }
        }
        self.large.as_ref().map_or(Ok(()), |large| large.converged(cluster))
    }
}
