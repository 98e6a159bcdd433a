//! Tests of the order in which Services with a share are planned. Each has one Dubbo interface of its own name.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use kube::runtime::watcher::Event;
use serde_json::{Value, from_value, json};
use zk_wire::codes::{EventType, KeeperState};
use zk_wire::ids::SessionId;
use zk_wire::reply::WatcherEvent;
use zk_wire::stat::Stat;
use zoobridge_io::kubernetes::{Observation, Store};
use zoobridge_io::zookeeper::{Tree, Znode};
use zoobridge_model::format::Format;
use zoobridge_model::owner::Owner;
use zoobridge_model::record::Records;
use zoobridge_model::{ServiceKey, ZnodePath};
use zoobridge_publish::{Audit, Leading, Outcome, Planned, Planner, PoolEvent, Roots, StoredState};

use crate::publish::in_memory_tree::InMemoryTree;
use crate::publish::write::write;

const NOW: Duration = Duration::ZERO;
const BEGAN_MS: i64 = 1_800_000_000_000;
const RULES: &str = "[{formats: [dubbo], names: ['*'], addresses: [pod, custom], shared: true}]";

struct World {
    planner: Planner,
    store: Store,
    tree: InMemoryTree,
    /// The results of the writes that the planner takes to be in flight.
    writes: Vec<(Owner, Outcome)>,
    now: Duration,
}

fn machine(service: &str, number: u8) -> String {
    format!("/dubbo/{service}/providers/dubbo%3A%2F%2F192.0.2.{number}%3A80%2F{service}")
}

impl World {
    /// As in a dry run, no pod warms up, and a takeover does not wait.
    fn new(services: &[(&str, Option<u8>)]) -> Self {
        World::planned_by(services, |planner| planner)
    }

    fn leading(services: &[(&str, Option<u8>)]) -> Self {
        World::planned_by(services, |planner| {
            planner.leading(Leading {
                policy: Default::default(),
                groups: Default::default(),
                stored: StoredState::new(Duration::ZERO, BEGAN_MS, &Records::new(), Vec::new()),
                exports: Default::default(),
                began_ms: BEGAN_MS,
            })
        })
    }

    /// Each Service has three pods beside two VMs.
    fn planned_by(services: &[(&str, Option<u8>)], adapt: impl FnOnce(Planner) -> Planner) -> Self {
        let stat = Stat { ephemeral_owner: SessionId(7), ..Stat::default() };
        let machines = services.iter().flat_map(|(service, _)| [1, 2].map(|number| machine(service, number)));
        let znodes = machines.map(|path| (ZnodePath::new(&path).unwrap(), Znode { stat, data: None }));
        let tree = InMemoryTree::new(Tree { znodes: znodes.collect(), ..Tree::default() }, BTreeSet::new());
        let roots = Roots([(Format::Dubbo, ZnodePath::new("/dubbo").unwrap())].into());
        let planner = Planner::new(
            serde_saphyr::from_str(RULES).unwrap(),
            roots,
            Vec::new(),
            Audit::every(Duration::MAX),
        );
        let mut world =
            World { planner: adapt(planner), store: Store::default(), tree, writes: Vec::new(), now: NOW };
        for observation in [Observation::Service(Event::InitDone), Observation::Slice(Event::InitDone)] {
            world.store.observe(observation);
        }
        world.planner.sync(&world.store, NOW);
        for (service, share) in services {
            world.set_share(service, *share);
            world.set_pods(service, 3);
        }
        world.settle();
        world
    }

    fn settle(&mut self) {
        while !self.start_writes().is_empty() {
            self.finish_writes();
        }
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.planner.run_due(self.now);
    }

    /// Lets `a` and `b` begin to write new weights, and keeps all other weights waiting, since those writes never end.
    fn block_reweightings(&mut self) {
        for service in ["a", "b"] {
            self.set_share(service, Some(80));
        }
        assert_eq!(self.start_writes(), ["a", "b"]);
        self.writes.clear();
    }

    fn is_listed(&self, address: &str) -> bool {
        let mut paths = self.tree.ephemerals().into_iter().flat_map(|(_, paths)| paths);
        paths.any(|path| path.expand().name().contains(address))
    }

    fn set_share(&mut self, name: &str, share: Option<u8>) {
        let mut annotations = json!({"zoobridge.io/dubbo": name});
        if let Some(share) = share {
            annotations["zoobridge.io/traffic"] = share.to_string().into();
        }
        self.annotate(name, annotations);
    }

    fn annotate(&mut self, name: &str, annotations: Value) {
        let metadata = json!({"namespace": "shop", "name": name, "uid": name, "annotations": annotations});
        let service = from_value(json!({"metadata": metadata, "spec": {"ports": [{"port": 80}]}})).unwrap();
        for owner in self.store.apply(Observation::Service(Event::Apply(service))) {
            self.planner.service_changed(&self.store, owner);
        }
    }

    fn set_pods(&mut self, name: &str, count: u8) {
        let endpoints = (1..=count).map(|last| json!({"addresses": [format!("10.0.0.{last}")]}));
        self.set_endpoints(name, endpoints.collect());
    }

    fn set_endpoints(&mut self, name: &str, endpoints: Value) {
        let slice = json!({
            "metadata": {"namespace": "shop", "name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 80}],
        });
        self.planner.observed(self.store.apply(Observation::Slice(Event::Apply(from_value(slice).unwrap()))));
    }

    fn stop_machine(&mut self, service: &str, number: u8) {
        let path = machine(service, number);
        let event = WatcherEvent { kind: EventType::NodeDeleted, state: KeeperState::SyncConnected, path };
        self.planner.on_pool_event(PoolEvent::Watch(event));
    }

    /// Plans all that may be planned, and returns the Services whose writes have begun.
    fn start_writes(&mut self) -> Vec<String> {
        for read in self.planner.take_pending_reads(usize::MAX) {
            let result = self.tree.read_result(&read.dirty().path);
            self.planner.on_read(read, result, self.now, |_| true);
        }
        let mut started = Vec::new();
        while let Some(Planned { owner, change, .. }) = self.planner.next(&self.store, self.now) {
            let Some(change) = change else { continue };
            started.push(owner.service().unwrap().name.to_string());
            self.writes.push((owner, write(&self.tree, change, None).now_or_never().unwrap()));
        }
        started
    }

    /// The Services that are due, in the order of their plans.
    fn plans(&mut self) -> Vec<String> {
        let plans = std::iter::from_fn(|| self.planner.next(&self.store, self.now));
        plans.map(|planned| planned.owner.service().unwrap().name.to_string()).collect()
    }

    fn finish_writes(&mut self) {
        for (owner, outcome) in std::mem::take(&mut self.writes) {
            self.planner.written(&owner, outcome, self.now, |_| true);
        }
    }
}

#[test]
fn a_dead_pod_and_a_takeover_do_not_wait_for_the_weights_that_a_lost_rack_causes() {
    let mut world = World::new(&[
        ("a", Some(50)),
        ("b", Some(50)),
        ("c", Some(50)),
        ("plain", None),
        ("standby", Some(0)),
    ]);
    for (service, number) in [("a", 1), ("b", 1), ("c", 1), ("standby", 1), ("standby", 2)] {
        world.stop_machine(service, number);
    }
    assert_eq!(world.start_writes(), ["standby", "a", "b"]);
    world.set_pods("plain", 2);
    assert_eq!(world.start_writes(), ["plain"]);
    world.finish_writes();
    assert_eq!(world.start_writes(), ["c"]);
}

#[test]
fn a_lower_share_overtakes_all_higher_ones_even_if_a_pod_dies_too() {
    let mut world = World::new(&["a", "b", "c", "y", "z"].map(|service| (service, Some(20))));
    for service in ["c", "b", "a"] {
        world.set_share(service, Some(50));
    }
    assert_eq!(world.start_writes(), ["c", "b"]);
    world.set_share("z", Some(0));
    world.set_share("y", Some(5));
    world.set_pods("y", 2);
    assert_eq!(world.start_writes(), ["y", "z"]);
    world.finish_writes();
    // Only its dead pod is gone, so no Event announces the lower share yet.
    let y = ServiceKey::new("shop", "y");
    assert_eq!(world.planner.take_share_report(&y), None);
    assert_eq!(world.start_writes(), ["y", "a"]);
    world.finish_writes();
    assert!(world.planner.take_share_report(&y).is_some());
}

#[test]
fn lower_shares_keep_their_order_and_their_limit_when_all_services_are_planned_again() {
    let names = ["a", "b", "c", "d"];
    let mut world = World::new(&names.map(|service| (service, Some(50))));
    for service in ["d", "b", "a", "c"] {
        world.set_share(service, Some(5));
    }
    world.planner.set_rules(serde_saphyr::from_str(RULES).unwrap(), &world.store, NOW);
    assert_eq!(world.start_writes(), ["d", "b"]);
    world.finish_writes();
    assert_eq!(world.start_writes(), ["a", "c"]);
    world.finish_writes();
    assert!(world.start_writes().is_empty());
}

#[test]
fn a_dead_pod_does_not_wait_for_the_plans_of_services_that_are_warm_in_the_same_minute() {
    let mut world = World::leading(&[("a", Some(50)), ("b", Some(50)), ("plain", None)]);
    world.wait(Duration::from_secs(3600));
    world.set_pods("plain", 2);
    assert_eq!(world.plans(), ["plain", "a", "b"]);
}

#[test]
fn a_dead_pod_does_not_wait_for_the_plans_that_new_rules_cause() {
    let mut world = World::new(&["a", "b", "c"].map(|service| (service, None)));
    world.planner.set_rules(serde_saphyr::from_str(RULES).unwrap(), &world.store, NOW);
    world.set_pods("c", 2);
    assert_eq!(world.plans()[0], "c");
}

#[test]
fn the_last_pod_of_a_name_goes_once_a_sibling_has_taken_over_although_weights_wait() {
    let mut world = World::leading(&[("a", Some(50)), ("b", Some(50))]);
    for (service, share, address) in [("blue", "100", "10.1.0.1"), ("green", "0", "10.2.0.1")] {
        world.annotate(service, json!({"zoobridge.io/dubbo": "orders", "zoobridge.io/traffic": share}));
        world.set_endpoints(service, json!([{"addresses": [address]}]));
        world.settle();
    }
    world.wait(Duration::from_secs(3600));
    world.settle();
    world.block_reweightings();
    assert_eq!([world.is_listed("10.1.0.1"), world.is_listed("10.2.0.1")], [true, false]);

    world.set_endpoints("blue", json!([]));
    world.settle();
    world.wait(Duration::from_secs(1));
    world.settle();
    assert!(!world.is_listed("10.1.0.1"));
}

#[test]
fn a_drain_ends_in_time_although_the_weights_of_its_service_wait() {
    let mut world = World::leading(&[("a", Some(50)), ("b", Some(50)), ("c", Some(50))]);
    let annotations =
        json!({"zoobridge.io/dubbo": "c", "zoobridge.io/traffic": "50", "zoobridge.io/drain": "weight"});
    world.annotate("c", annotations);
    for is_ready in [true, false] {
        let conditions = json!({"ready": is_ready, "serving": true, "terminating": !is_ready});
        let leaving = json!({"addresses": ["10.1.0.1"], "conditions": conditions});
        world.set_endpoints("c", json!([{"addresses": ["10.0.0.1"]}, leaving]));
        world.settle();
    }
    world.block_reweightings();
    world.stop_machine("c", 1);
    world.settle();
    assert!(world.is_listed("10.1.0.1"));

    world.wait(Duration::from_secs(30));
    world.settle();
    assert!(!world.is_listed("10.1.0.1"));
}
