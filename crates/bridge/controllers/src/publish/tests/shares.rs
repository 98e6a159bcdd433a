//! Tests of Services with a share on a virtual clock. The tests decide when a write ends.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use kube::runtime::watcher::Event;
use serde_json::{from_value, json};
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
use zoobridge_publish::{Audit, Leading, Outcome, Planned, Planner, PoolEvent, Roots, Settled, StoredState};

use crate::publish::in_memory_tree::InMemoryTree;
use crate::publish::write::write;

const STABLE_POD: &str = "10.0.0.1";
const CANARY_POD: &str = "10.0.0.9";
const MACHINE: &str = "/services/orders/192.0.2.1:80";
/// Two Services need far fewer plans, unless they keep queueing each other.
const MAX_PLANS: usize = 50;

/// The Services of one Dubbo 3 application.
struct World {
    planner: Planner,
    store: Store,
    tree: InMemoryTree,
    /// What the leaders have stored.
    records: Records,
    /// The start of the leader's clock.
    began_ms: i64,
    now: Duration,
}

fn leader(store: &Store, records: &Records, began_ms: i64) -> Planner {
    let rules = "[{formats: [dubbo3], names: ['*'], addresses: [pod, custom], shared: true}]";
    let roots = Format::BUILT_IN.map(|format| (format, ZnodePath::new(format.default_root()).unwrap()));
    let rules = serde_saphyr::from_str(rules).unwrap();
    let mut planner = Planner::new(rules, Roots(roots.into()), Vec::new(), Audit::every(Duration::MAX))
        .leading(Leading {
            policy: Default::default(),
            groups: Default::default(),
            stored: StoredState::new(Duration::ZERO, began_ms, records, Vec::new()),
            exports: Default::default(),
            began_ms,
        });
    planner.sync(store, Duration::ZERO);
    planner
}

impl World {
    fn new(tree: Tree) -> Self {
        let mut store = Store::default();
        for observation in [Observation::Service(Event::InitDone), Observation::Slice(Event::InitDone)] {
            store.observe(observation);
        }
        let records = Records::new();
        let planner = leader(&store, &records, 0);
        let tree = InMemoryTree::new(tree, BTreeSet::new());
        World { planner, store, tree, records, began_ms: 0, now: Duration::ZERO }
    }

    /// A stable Service at 100 %, and a canary at 0 %, which has no instance.
    fn with_canary() -> Self {
        let mut world = World::new(Tree::default());
        for (name, share, pod) in [("stable", "100%", STABLE_POD), ("canary", "0%", CANARY_POD)] {
            world.create(name, share);
            world.set(name, &[pod]);
            world.converge();
        }
        assert_eq!(world.instances(), [format!("{STABLE_POD}:80")]);
        world
    }

    /// A Service at 0 % beside the instance of a VM.
    fn with_machine() -> Self {
        let payload = json!({
            "@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance",
            "metadata": {"dubbo.metadata.revision": "1"},
        });
        let instance = json!({"name": "orders", "address": "192.0.2.1", "port": 80, "payload": payload});
        let stat = Stat { ephemeral_owner: SessionId(7), ..Stat::default() };
        let znode = Znode { stat, data: Some(instance.to_string().into()) };
        let znodes = [(ZnodePath::new(MACHINE).unwrap(), znode)].into();
        let mut world = World::new(Tree { znodes, ..Tree::default() });
        world.create("canary", "0%");
        world.set("canary", &[CANARY_POD]);
        world.converge();
        world
    }

    fn stop_machine(&mut self) {
        self.tree = InMemoryTree::new(Tree::default(), BTreeSet::new());
        let event = WatcherEvent {
            kind: EventType::NodeDeleted,
            state: KeeperState::SyncConnected,
            path: MACHINE.to_owned(),
        };
        self.planner.on_pool_event(PoolEvent::Watch(event));
    }

    /// Replaces a leader that has no leaves.
    fn fail_over(&mut self) {
        self.began_ms += i64::try_from(std::mem::take(&mut self.now).as_millis()).unwrap();
        self.planner = leader(&self.store, &self.records, self.began_ms);
    }

    /// Runs until the pods have taken over, and returns the number of seconds.
    fn seconds_until_takeover(&mut self) -> usize {
        let has_taken_over = |_: &usize| {
            self.converge();
            !self.instances().is_empty()
        };
        (0..100).find(has_taken_over).expect("the pods take over")
    }

    fn create(&mut self, name: &str, share: &str) {
        let annotations = json!({
            "zoobridge.io/dubbo3": "shop.Orders",
            "zoobridge.io/dubbo3-application": "orders",
            "zoobridge.io/traffic": share,
        });
        let metadata = json!({"namespace": "shop", "name": name, "uid": name, "annotations": annotations});
        let service = json!({"metadata": metadata, "spec": {"ports": [{"port": 80}]}});
        self.planner
            .observed(self.store.apply(Observation::Service(Event::Apply(from_value(service).unwrap()))));
    }

    /// Sets the ready pods of a Service.
    fn set(&mut self, name: &str, pods: &[&str]) {
        let endpoints: Vec<_> = pods.iter().map(|pod| json!({"addresses": [pod]})).collect();
        let slice = json!({
            "metadata": {"namespace": "shop", "name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 80}],
        });
        self.planner.observed(self.store.apply(Observation::Slice(Event::Apply(from_value(slice).unwrap()))));
    }

    /// Plans until nothing is due. Returns the results of the writes, which the planner has not seen yet.
    fn plan(&mut self) -> Vec<(Owner, Outcome)> {
        let mut outcomes = Vec::new();
        for _ in 0..MAX_PLANS {
            let Some(Planned { owner, change, .. }) = self.planner.next(&self.store, self.now) else {
                return outcomes;
            };
            outcomes.extend(
                change.map(|change| (owner, write(&self.tree, change, None).now_or_never().unwrap())),
            );
        }
        panic!("the Services keep queueing each other");
    }

    /// Plans, writes and reads for one second.
    fn converge(&mut self) {
        for _ in 0..20 {
            self.now += Duration::from_millis(50);
            self.planner.run_due(self.now);
            for read in self.planner.take_pending_reads(usize::MAX) {
                let result = self.tree.read_result(&read.dirty().path);
                self.planner.on_read(read, result, self.now, |_| true);
            }
            for (owner, outcome) in self.plan() {
                self.planner.written(&owner, outcome, self.now, |_| true);
            }
            for (key, data) in self.planner.take_records() {
                self.records.remove(&key);
                self.records.extend(data.map(|data| (key, data)));
            }
        }
    }

    fn instances(&self) -> Vec<String> {
        let paths = self.tree.ephemerals().into_iter().flat_map(|(_, paths)| paths).map(|path| path.expand());
        paths.map(|path| path.name().to_owned()).collect()
    }
}

#[test]
fn a_canary_does_not_make_way_for_the_dead_pod_that_waits_for_its_instance() {
    let mut world = World::with_canary();
    world.set("stable", &[]);
    let (canary, mut outcome) = world.plan().pop().unwrap();
    assert_eq!(world.instances(), [STABLE_POD, CANARY_POD].map(|pod| format!("{pod}:80")));

    // The response is lost, so the create is pending until the instance is read back.
    outcome.settled.values_mut().for_each(|leaf| *leaf = Settled::Unknown(SessionId::NONE));
    world.planner.written(&canary, outcome, world.now, |_| true);
    assert!(world.plan().is_empty());
    assert_eq!(world.planner.unlisted(&ServiceKey::new("shop", "canary")).count(), 0);

    world.converge();
    assert_eq!(world.instances(), [format!("{CANARY_POD}:80")]);
}

#[test]
fn a_share_keeps_its_weights_while_a_sibling_adds_a_pod_or_replaces_its_only_one() {
    for pods in [&[STABLE_POD, "10.0.0.2"][..], &["10.0.0.2"]] {
        let mut world = World::with_machine();
        world.create("canary", "40%");
        world.create("stable", "40%");
        world.set("stable", &[STABLE_POD]);
        world.converge();
        assert_eq!(world.instances().len(), 2);

        // Until the new pod is acknowledged, the pods that stay have half of the marks, or none. The canary must not take
        // that for a lower share.
        world.set("stable", pods);
        let mut writes = world.plan();
        let writers = Vec::from_iter(writes.iter().map(|(owner, _)| owner.to_string()));
        assert_eq!(writers, ["shop/stable"], "{pods:?}");

        let (stable, outcome) = writes.remove(0);
        world.planner.written(&stable, outcome, world.now, |_| true);
        assert!(world.plan().is_empty());
        assert_eq!(world.instances().len(), pods.len() + 1);
    }
}

#[test]
fn pods_at_zero_do_not_take_over_the_marks_that_a_sibling_is_about_to_restore() {
    let mut world = World::new(Tree::default());
    // The shortest name is the oldest Service, which gets the calls that no share asks for.
    for (name, share, pods) in [
        ("green", "50%", &["10.0.0.1", "10.0.0.2"][..]),
        ("yellow", "50%", &["10.0.0.3", "10.0.0.4"]),
        ("red", "0%", &["10.0.0.5"]),
    ] {
        world.create(name, share);
        world.set(name, pods);
        world.converge();
    }
    assert_eq!(world.instances(), ["10.0.0.1:80", "10.0.0.2:80", "10.0.0.3:80", "10.0.0.4:80"]);

    // While yellow is being written, green only removes its pod. The one that stays has half of its marks.
    world.set("yellow", &["10.0.0.3"]);
    let mut writes = world.plan();
    world.set("green", &["10.0.0.1"]);
    writes.extend(world.plan());
    let writers = Vec::from_iter(writes.iter().map(|(owner, _)| owner.to_string()));
    assert_eq!(writers, ["shop/yellow", "shop/green"]);
    let remaining = ["10.0.0.1:80", "10.0.0.3:80"];
    assert_eq!(world.instances(), remaining);

    // Red has no leaves, so it is planned before green restores those marks.
    for (owner, outcome) in writes.into_iter().rev() {
        world.planner.written(&owner, outcome, world.now, |_| true);
    }
    let writes = world.plan();
    assert_eq!(world.instances(), remaining, "the pod at 0 % has taken over");
    assert!(writes.iter().any(|(owner, _)| owner.to_string() == "shop/green"));
}

#[test]
fn pods_at_zero_take_over_30_s_after_the_last_provider_even_through_a_failover() {
    let mut world = World::with_machine();
    world.stop_machine();
    assert_eq!(world.seconds_until_takeover(), 30);

    let mut world = World::with_machine();
    world.stop_machine();
    (0..20).for_each(|_| world.converge());
    world.fail_over();
    assert_eq!(world.seconds_until_takeover(), 10);
}

#[test]
fn a_new_leader_waits_for_a_provider_that_has_left_while_none_was_leading() {
    let mut world = World::with_machine();
    world.stop_machine();
    world.fail_over();
    assert_eq!(world.seconds_until_takeover(), 30);
}

#[test]
fn pods_at_zero_do_not_wait_if_they_have_seen_no_provider() {
    let mut world = World::new(Tree::default());
    world.create("canary", "0%");
    world.set("canary", &[CANARY_POD]);
    assert_eq!(world.seconds_until_takeover(), 0);
}

#[test]
fn a_pod_that_is_unready_when_the_last_provider_leaves_waits_too() {
    for (seconds_in_gap, expected) in [(10, 20), (40, 0)] {
        let mut world = World::with_machine();
        world.set("canary", &[]);
        (0..60).for_each(|_| world.converge());
        world.stop_machine();
        (0..seconds_in_gap).for_each(|_| world.converge());
        world.set("canary", &[CANARY_POD]);
        assert_eq!(world.seconds_until_takeover(), expected);
    }
}

#[test]
fn a_takeover_from_another_service_is_reported_only_if_it_outlasts_a_promotion() {
    let mut world = World::with_canary();
    let canary = ServiceKey::new("shop", "canary");
    world.planner.take_share_report(&canary).unwrap();
    world.set("stable", &[]);
    let seconds = (1..10).find(|_| {
        world.converge();
        assert_eq!(world.instances(), [format!("{CANARY_POD}:80")]);
        world.planner.take_refusals(&Owner::Service(canary.clone())).is_some_and(|(_, now)| !now.is_empty())
    });
    assert_eq!(seconds, Some(6));
}
