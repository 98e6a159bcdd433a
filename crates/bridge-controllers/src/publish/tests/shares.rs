//! Tests of two Services with one name, whose plans depend on each other. The tests decide when a write ends.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::FutureExt;
use kube::runtime::watcher::Event;
use serde_json::{from_value, json};
use zk_wire::ids::SessionId;
use zoobridge_core::format::Format;
use zoobridge_core::model::{ServiceKey, ZnodePath};
use zoobridge_core::owner::Owner;
use zoobridge_core::publish::Roots;
use zoobridge_core::publisher::{Audit, Leading, Outcome, Planned, Planner, Settled};
use zoobridge_io::kubernetes::{Observation, Store};
use zoobridge_io::zookeeper::Tree;

use crate::publish::in_memory_tree::InMemoryTree;
use crate::publish::write::write;

const STABLE_POD: &str = "10.0.0.1";
const CANARY_POD: &str = "10.0.0.9";
/// Two Services need far fewer plans, unless they keep queueing each other.
const MAX_PLANS: usize = 50;

/// The Services `stable` and `canary` of one Dubbo 3 application. The canary is at 0 %, and has no instance.
struct World {
    planner: Planner,
    store: Store,
    tree: InMemoryTree,
    now: Duration,
}

impl World {
    fn new() -> Self {
        let rules = "[{formats: [dubbo3], names: ['*'], addresses: [pod, custom], shared: true}]";
        let roots = Format::BUILT_IN.map(|format| (format, ZnodePath::new(format.default_root()).unwrap()));
        let rules = serde_saphyr::from_str(rules).unwrap();
        let mut planner = Planner::new(rules, Roots(roots.into()), Vec::new(), Audit::every(Duration::MAX))
            .leading(Leading {
                policy: Default::default(),
                groups: Default::default(),
                guard: Default::default(),
                exports: Default::default(),
                began_ms: 0,
            });
        let mut store = Store::default();
        for observation in [Observation::Service(Event::InitDone), Observation::Slice(Event::InitDone)] {
            store.observe(observation);
        }
        planner.sync(&store, Duration::ZERO);
        let tree = InMemoryTree::new(Tree::default(), BTreeSet::new());
        let mut world = World { planner, store, tree, now: Duration::ZERO };
        for (name, share, pod) in [("stable", "100%", STABLE_POD), ("canary", "0%", CANARY_POD)] {
            world.create(name, share);
            world.set(name, &[pod]);
            world.converge();
        }
        assert_eq!(world.instances(), [format!("{STABLE_POD}:80")]);
        world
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
        }
    }

    fn instances(&self) -> Vec<String> {
        let paths = self.tree.ephemerals().into_iter().flat_map(|(_, paths)| paths).map(|path| path.expand());
        paths.map(|path| path.name().to_owned()).collect()
    }
}

#[test]
fn a_canary_does_not_make_way_for_the_dead_pod_that_waits_for_its_instance() {
    let mut world = World::new();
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
