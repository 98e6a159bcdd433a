//! Tests of a Service that follows a Rollout or an HTTPRoute, on a virtual clock.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::FutureExt;
use kube::runtime::watcher::Event;
use serde_json::{Value, from_value, json};
use zk_wire::ids::SessionId;
use zk_wire::stat::Stat;
use zoobridge_io::kubernetes::{Extra, Observation, SourceEvent, Store};
use zoobridge_io::zookeeper::{ReadResult, Tree, Znode};
use zoobridge_model::format::Format;
use zoobridge_model::record::Records;
use zoobridge_model::{ServiceKey, ZnodePath};
use zoobridge_publish::split::{ROLLOUT_HASH, SourceKind};
use zoobridge_publish::traffic::Weighting;
use zoobridge_publish::{Audit, Leading, Planned, Planner, Roots, StoredState};

use crate::publish::in_memory_tree::{InMemoryTree, Write};
use crate::publish::write::write;

const URLS: &str = "/dubbo/shop.Orders/providers";
const INSTANCES: &str = "/services/orders";
const VMS: &str = "vm";
const WARM_UP: Duration = Duration::from_secs(600);
const BEGAN_MS: i64 = 1_800_000_000_000;

/// One Service with both formats of Dubbo. The pods of the revision `N` have the addresses `10.0.N.*`.
struct World {
    planner: Planner,
    store: Store,
    tree: InMemoryTree,
    machines: usize,
    records: Records,
    now: Duration,
}

fn roots() -> Roots {
    Roots(Format::BUILT_IN.map(|format| (format, ZnodePath::new(format.default_root()).unwrap())).into())
}

fn key() -> ServiceKey {
    ServiceKey::new("shop", "orders")
}

fn machine_znodes(number: usize) -> [(ZnodePath, Znode); 2] {
    let payload = json!({
        "@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance",
        "metadata": {"dubbo.metadata.revision": "1"},
    });
    let address = format!("192.0.2.{}", number + 1);
    let instance = json!({"name": "orders", "address": address, "port": 80, "payload": payload});
    let url = format!("{URLS}/dubbo%3A%2F%2F{address}%3A80%2Fshop.Orders%3Finterface%3Dshop.Orders");
    let stat = Stat { ephemeral_owner: SessionId(7), ..Stat::default() };
    [(url, String::new()), (format!("{INSTANCES}/{address}:80"), instance.to_string())]
        .map(|(path, data)| (ZnodePath::new(&path).unwrap(), Znode { stat, data: Some(data.into()) }))
}

impl World {
    fn new(machines: usize) -> Self {
        let mut store = Store::with(&Extra { pods: true, ..Extra::default() });
        store.observe(Observation::Pod(Event::Init));
        store.observe(Observation::Pod(Event::InitDone));
        store.observe(Observation::Service(Event::InitDone));
        store.observe(Observation::Slice(Event::InitDone));
        let tree = Tree { znodes: (0..machines).flat_map(machine_znodes).collect(), ..Tree::default() };
        let mut world = World {
            planner: Planner::new(Default::default(), roots(), Vec::new(), Audit::every(Duration::MAX)),
            store,
            tree: InMemoryTree::new(tree, BTreeSet::new()),
            machines,
            records: Records::new(),
            now: Duration::ZERO,
        };
        world.fail_over();
        world.list_sources();
        world
    }

    /// A Service whose four pods of revision 1 serve, and then get the annotation.
    fn serving(machines: usize) -> Self {
        let mut world = World::new(machines);
        world.annotate(json!({}));
        world.pods(&[(1, 4)]);
        world.rollout(1, 1, 0);
        world.annotate(json!({"split": "rollout/orders"}));
        world.wait(WARM_UP);
        world
    }

    /// The new leader has not listed the sources yet.
    fn fail_over(&mut self) {
        let rules =
            serde_saphyr::from_str("[{formats: [dubbo, dubbo3, spring], names: ['*'], shared: true}]");
        let owned = |path: ZnodePath| match self.tree.read_result(&path) {
            ReadResult::Ours(owned) => (path.into(), owned),
            other => panic!("{other:?}"),
        };
        let inherited = self.leaves().into_iter().map(owned).collect();
        self.planner =
            Planner::new(rules.unwrap(), roots(), inherited, Audit::every(Duration::MAX)).leading(Leading {
                policy: Default::default(),
                groups: Default::default(),
                stored: StoredState::new(Duration::ZERO, BEGAN_MS, &self.records, Vec::new()),
                exports: Default::default(),
                began_ms: BEGAN_MS,
            });
        for kind in SourceKind::ALL {
            self.store.observe_source(kind, SourceEvent::Stopped);
        }
        self.planner.sync(&self.store, self.now);
        self.converge();
    }

    fn list_sources(&mut self) {
        for kind in SourceKind::ALL {
            self.observe_source(kind, Event::Init.into());
            self.observe_source(kind, Event::InitDone.into());
        }
    }

    fn observe_source(&mut self, kind: SourceKind, event: SourceEvent) {
        if let Some(changed) = self.store.observe_source(kind, event) {
            self.planner.source_changed(&self.store, kind, changed.namespace());
        }
        self.converge();
    }

    fn apply_service(&mut self, name: &str, annotations: Value, selector: Value) {
        let metadata = json!({"namespace": "shop", "name": name, "uid": name, "annotations": annotations});
        let service = json!({"metadata": metadata, "spec": {"ports": [{"port": 80}], "selector": selector}});
        for owner in self.store.apply(Observation::Service(Event::Apply(from_value(service).unwrap()))) {
            self.planner.service_changed(&self.store, owner);
        }
        self.converge();
    }

    fn annotate(&mut self, more: Value) {
        let mut all = BTreeMap::from([("dubbo", "shop.Orders"), ("dubbo3", "shop.Orders")]);
        all.extend(more.as_object().unwrap().iter().map(|(name, value)| (&**name, value.as_str().unwrap())));
        if all.contains_key("spring") {
            all.remove("dubbo3");
        }
        let prefixed = all.into_iter().map(|(name, value)| (format!("zoobridge.io/{name}"), json!(value)));
        self.apply_service("orders", Value::Object(prefixed.collect()), json!({"team": "shop"}));
    }

    /// Sets the number of ready pods of each revision. Revision 1 and those from 10 on are Flagger's primary.
    fn pods(&mut self, revisions: &[(u8, u8)]) {
        let mut endpoints = Vec::new();
        for &(revision, count) in revisions {
            for address in (1..=count).map(|pod| format!("10.0.{revision}.{pod}")) {
                let app = if revision == 1 || revision >= 10 { "primary" } else { "canary" };
                let labels = json!({ROLLOUT_HASH: revision.to_string(), "app": app});
                let pod = json!({"metadata": {"namespace": "shop", "name": address, "uid": address, "labels": labels}});
                self.store.observe(Observation::Pod(Event::Apply(from_value(pod).unwrap())));
                endpoints.push(json!({"addresses": [address], "targetRef": {"uid": address}}));
            }
        }
        let labels = json!({
            "kubernetes.io/service-name": "orders",
            "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
        });
        let slice = json!({
            "metadata": {"namespace": "shop", "name": "orders", "labels": labels},
            "addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 80}],
        });
        self.planner.observed(self.store.apply(Observation::Slice(Event::Apply(from_value(slice).unwrap()))));
        self.converge();
    }

    fn apply_source(&mut self, kind: SourceKind, spec: Value, status: Value) {
        let metadata = json!({"namespace": "shop", "name": "orders", "generation": 1});
        let object = json!({"metadata": metadata, "spec": spec, "status": status});
        self.observe_source(kind, Event::Apply(from_value(object).unwrap()).into());
    }

    /// A canary release that has passed a step with this weight.
    fn rollout(&mut self, stable: u8, new: u8, weight: u32) {
        let canary = json!({"trafficRouting": {}, "steps": [{"setWeight": weight}, {"pause": {}}]});
        let status = json!({
            "observedGeneration": "1", "currentStepIndex": 1,
            "stableRS": stable.to_string(), "currentPodHash": new.to_string(),
        });
        self.apply_source(SourceKind::Rollout, json!({"strategy": {"canary": canary}}), status);
    }

    fn route(&mut self, weight: u32) {
        let backends =
            json!([{"name": "primary", "weight": 100 - weight}, {"name": "canary", "weight": weight}]);
        self.apply_source(SourceKind::HttpRoute, json!({"rules": [{"backendRefs": backends}]}), Value::Null);
    }

    fn delete_rollout(&mut self) {
        let object = json!({"metadata": {"namespace": "shop", "name": "orders"}});
        self.observe_source(SourceKind::Rollout, Event::Delete(from_value(object).unwrap()).into());
    }

    /// A blue-green release.
    fn switch(&mut self, active: u8, new: u8) {
        let status =
            json!({"blueGreen": {"activeSelector": active.to_string()}, "currentPodHash": new.to_string()});
        self.apply_source(SourceKind::Rollout, json!({"strategy": {"blueGreen": {}}}), status);
    }

    fn wait(&mut self, time: Duration) {
        self.now += time;
        self.converge();
    }

    fn converge(&mut self) {
        for _ in 0..20 {
            self.now += Duration::from_millis(50);
            self.planner.run_due(self.now);
            for read in self.planner.take_pending_reads(usize::MAX) {
                let result = self.tree.read_result(&read.dirty().path);
                self.planner.on_read(read, result, self.now, |_| true);
            }
            let mut plans = 0;
            while let Some(Planned { owner, change, .. }) = self.planner.next(&self.store, self.now) {
                plans += 1;
                assert!(plans < 50, "the Service keeps queueing itself");
                if let Some(change) = change {
                    let outcome = write(&self.tree, change, None).now_or_never().unwrap();
                    self.planner.written(&owner, outcome, self.now, |_| true);
                }
                self.planner.take_refusals(&owner);
            }
            for (key, data) in self.planner.take_records() {
                self.records.remove(&key);
                self.records.extend(data.map(|data| (key, data)));
            }
        }
    }

    fn leaves(&self) -> Vec<ZnodePath> {
        self.tree.ephemerals().into_iter().flat_map(|(_, paths)| paths).map(|path| path.expand()).collect()
    }

    /// The rounded percentage of each revision that has a znode, and of the VMs.
    fn shares_in(&self, directory: &str) -> String {
        let mut weights = BTreeMap::<String, f64>::new();
        for path in self.leaves().into_iter().filter(|path| path.parent_str() == Some(directory)) {
            let host = roots().endpoint_of(&path).unwrap().1.to_string();
            let weight = Weighting::read(path.name(), &self.tree.data(&path)).effective_weight();
            *weights.entry(host.split('.').nth(2).unwrap().to_owned()).or_default() += f64::from(weight);
        }
        weights.extend((self.machines > 0).then(|| (VMS.to_owned(), 100.0 * self.machines as f64)));
        let total: f64 = weights.values().sum();
        let shares =
            weights.iter().map(|(name, weight)| format!("{name}={}", (200.0 * weight / total).round() / 2.0));
        Vec::from_iter(shares).join(" ")
    }

    #[track_caller]
    fn assert_shares(&self, expected: &str) {
        assert_eq!([self.shares_in(URLS), self.shares_in(INSTANCES)], [expected; 2]);
    }

    /// The revisions whose znodes were written since the last call.
    fn take_written(&self) -> BTreeSet<String> {
        let revision = |write: Write| match write {
            Write::Leaf(_, path) => {
                Some(roots().endpoint_of(&path)?.1.to_string().split('.').nth(2)?.to_owned())
            }
            _ => None,
        };
        self.tree.take_writes().into_iter().filter_map(revision).collect()
    }

    fn warnings(&self) -> String {
        let refusals = self.planner.service_state(&key()).into_iter().flat_map(|state| state.refusals);
        refusals.map(ToString::to_string).collect()
    }

    fn condition(&self) -> String {
        self.planner.split_condition(self.store.service(&key()).unwrap()).unwrap().reason
    }
}

#[test]
fn a_release_follows_its_steps_and_rewrites_no_stable_pod() {
    for traffic in [json!({}), json!({"traffic": "100%"})] {
        let mut world = World::new(0);
        world.annotate(traffic.clone());
        world.pods(&[(1, 4)]);
        world.rollout(1, 1, 0);
        world.wait(WARM_UP);
        world.take_written();
        let mut annotations = traffic;
        annotations["split"] = "rollout/orders".into();
        world.annotate(annotations);
        world.rollout(1, 2, 0);
        world.pods(&[(1, 4), (2, 2)]);
        world.assert_shares("1=100");
        for weight in [1, 10, 50] {
            world.rollout(1, 2, weight);
            world.assert_shares(&format!("1={} 2={weight}", 100 - weight));
            assert_eq!(world.take_written(), ["2".to_owned()].into());
            assert_eq!((world.condition(), world.warnings()), (format!("Applied{weight}"), String::new()));
        }
        world.rollout(1, 2, 100);
        world.assert_shares("2=100");
        world.take_written();
        world.rollout(2, 2, 0);
        world.pods(&[(2, 2)]);
        assert_eq!((world.take_written(), world.warnings()), Default::default());
    }
}

#[test]
fn the_groups_divide_a_stated_share_beside_vms() {
    let mut world = World::serving(6);
    world.annotate(json!({"split": "rollout/orders", "traffic": "50%"}));
    world.pods(&[(1, 4), (2, 2)]);
    for (weight, expected) in
        [(1, "1=49.5 2=0.5 vm=50"), (10, "1=45 2=5 vm=50"), (100, "2=50 vm=50"), (0, "1=50 vm=50")]
    {
        world.rollout(1, 2, weight);
        world.assert_shares(expected);
    }
    world.rollout(1, 2, 50);
    world.pods(&[(2, 2)]);
    world.assert_shares("2=25 vm=75");
    world.annotate(json!({"split": "rollout/orders", "traffic": "0%"}));
    world.assert_shares("vm=100");
}

#[test]
fn without_a_stated_share_the_canary_gets_its_weight_of_all_calls() {
    let mut world = World::serving(6);
    world.pods(&[(1, 4), (2, 1)]);
    world.assert_shares("1=40 vm=60");
    world.rollout(1, 2, 50);
    world.assert_shares("1=20 2=50 vm=30");
}

#[test]
fn a_canary_is_warm_as_soon_as_an_ordinary_pod_would_have_its_weight() {
    let mut world = World::serving(0);
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 1);
    let canary = world
        .leaves()
        .into_iter()
        .find(|path| path.is_below(&ZnodePath::new(URLS).unwrap()) && path.name().contains("10.0.2.1"));
    assert!(canary.as_ref().unwrap().name().contains("warmup%3D24000%26weight%3D4%26"), "{canary:?}");
}

#[test]
fn a_source_that_cannot_be_read_keeps_the_last_table_through_a_failover() {
    let mut world = World::serving(0);
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 10);
    world.take_written();
    world.delete_rollout();
    assert!(world.warnings().contains("rollout/orders does not exist"), "{}", world.warnings());
    for (status, part) in
        [(Some(403), "may not list"), (Some(404), "install its CRD"), (None, "has not listed")]
    {
        world.fail_over();
        world.observe_source(SourceKind::Rollout, SourceEvent::ListFailed(status));
        assert!(world.warnings().contains(part), "{}", world.warnings());
        assert_eq!(world.condition(), "SplitIgnored");
    }
    for mistake in [json!({"split": "rolout/orders"}), json!({"spilt": "rollout/orders"})] {
        world.annotate(mistake);
    }
    assert_eq!(world.take_written(), BTreeSet::new());
    world.pods(&[(1, 2), (2, 2), (3, 1)]);
    world.assert_shares("1=90 2=10");
    world.annotate(json!({}));
    world.assert_shares("1=40 2=40 3=20");
    assert!(world.planner.source_kinds().is_empty());
}

#[test]
fn a_new_leader_removes_pods_but_applies_no_stored_table_before_its_list() {
    let mut world = World::serving(0);
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 50);
    let outdated = world.records.clone();
    world.rollout(1, 2, 0);
    world.records = outdated;
    world.fail_over();
    world.pods(&[(1, 3), (2, 1)]);
    world.assert_shares("1=100");
    assert_eq!(world.leaves().len(), 2 * 3);
}

#[test]
fn without_any_table_only_pods_that_have_calls_keep_them() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders", "traffic": "100%"}));
    world.pods(&[(1, 4)]);
    world.assert_shares("vm=100");

    let mut world = World::new(6);
    world.annotate(json!({}));
    world.pods(&[(1, 4)]);
    world.annotate(json!({"split": "rollout/orders"}));
    world.assert_shares("1=40 vm=60");

    let mut world = World::new(0);
    world.annotate(json!({"split": "rollout/orders"}));
    world.pods(&[(1, 4)]);
    world.assert_shares("1=100");
}

#[test]
fn a_first_revision_gets_no_calls_beside_vms_until_a_release_has_replaced_it() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders"}));
    world.rollout(1, 1, 0);
    world.pods(&[(1, 4)]);
    world.assert_shares("vm=100");
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 10);
    world.assert_shares("2=10 vm=90");
    // An abort, a failover, and a Rollout that is created again with another template.
    world.rollout(1, 1, 0);
    world.fail_over();
    world.list_sources();
    world.rollout(3, 3, 0);
    world.pods(&[(3, 4)]);
    world.assert_shares("vm=100");

    world.pods(&[(3, 4), (4, 4)]);
    world.rollout(3, 4, 50);
    world.rollout(4, 4, 0);
    world.assert_shares("4=40 vm=60");
    world.delete_rollout();
    world.rollout(5, 5, 0);
    world.pods(&[(5, 4)]);
    world.assert_shares("5=40 vm=60");
}

#[test]
fn an_abort_after_a_blue_green_switch_gives_a_first_revision_no_calls() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders"}));
    world.switch(1, 1);
    world.pods(&[(1, 4)]);
    world.switch(1, 2);
    world.pods(&[(1, 4), (2, 4)]);
    world.switch(2, 2);
    world.assert_shares("2=40 vm=60");
    world.switch(1, 2);
    world.assert_shares("vm=100");
    assert_eq!(world.condition(), "FirstRevision");
}

#[test]
fn a_first_revision_whose_pods_start_after_the_canary_gets_no_calls_until_a_share_has_tried_it() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders"}));
    world.rollout(1, 2, 10);
    world.pods(&[(2, 1)]);
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 0);
    world.assert_shares("vm=100");
    world.annotate(json!({"split": "rollout/orders", "traffic": "100%"}));
    world.annotate(json!({"split": "rollout/orders"}));
    world.assert_shares("1=40 vm=60");
    assert_eq!(world.condition(), "Applied0");
}

#[test]
fn the_release_that_replaces_a_placeholder_keeps_its_calls() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders"}));
    world.rollout(1, 2, 100);
    world.pods(&[(2, 4)]);
    world.rollout(2, 2, 0);
    world.assert_shares("2=40 vm=60");

    let mut world = World::new(6);
    for name in ["primary", "canary"] {
        world.apply_service(name, json!({}), json!({"app": name}));
    }
    world.annotate(json!({"split": "httproute/orders"}));
    world.route(100);
    world.pods(&[(2, 4)]);
    world.pods(&[(10, 4), (2, 4)]);
    world.route(0);
    world.assert_shares("10=40 vm=60");
}

#[test]
fn a_rollout_of_other_pods_takes_no_calls_away() {
    let mut world = World::serving(6);
    world.rollout(7, 7, 0);
    world.assert_shares("1=40 vm=60");
    assert!(world.warnings().contains("has none of the ready pods"), "{}", world.warnings());
    world.pods(&[(1, 4), (7, 4)]);
    world.assert_shares("7=40 vm=60");
    assert_eq!(world.warnings(), "");
}

#[test]
fn a_canary_gets_no_weight_while_the_least_one_would_exceed_its_share() {
    let mut world = World::new(0);
    world.annotate(json!({"split": "rollout/orders"}));
    world.rollout(1, 1, 0);
    world.pods(&[(1, 4), (2, 1)]);
    world.rollout(1, 2, 1);
    world.wait(Duration::from_secs(170));
    world.assert_shares("1=100 2=0");
    world.wait(Duration::from_secs(10));
    world.assert_shares("1=99 2=1");
}

#[test]
fn a_new_leader_removes_the_last_listed_pods_beside_vms_before_its_list() {
    let mut world = World::serving(6);
    world.fail_over();
    world.pods(&[(2, 1)]);
    world.assert_shares("vm=100");
}

#[test]
fn a_first_revision_gets_the_stated_share_and_keeps_its_calls() {
    let mut world = World::new(6);
    world.annotate(json!({"split": "rollout/orders", "traffic": "5%"}));
    world.rollout(1, 1, 0);
    world.pods(&[(1, 4)]);
    world.assert_shares("1=5 vm=95");
    world.annotate(json!({"split": "rollout/orders"}));
    world.assert_shares("1=40 vm=60");
}

#[test]
fn flaggers_primary_gets_calls_beside_vms_after_a_promotion_and_not_after_an_abort() {
    let mut world = World::new(6);
    for name in ["primary", "canary"] {
        world.apply_service(name, json!({}), json!({"app": name}));
    }
    world.annotate(json!({"split": "httproute/orders"}));
    world.route(0);
    world.pods(&[(1, 4), (2, 4)]);
    world.route(100);
    world.route(0);
    world.assert_shares("vm=100");
    // A restart of the primary, and a promotion that stops after one pod.
    world.pods(&[(10, 4)]);
    world.assert_shares("vm=100");
    world.route(50);
    world.pods(&[(10, 3), (11, 1), (2, 4)]);
    world.assert_shares("2=50 vm=50");
    world.route(0);
    world.assert_shares("vm=100");

    world.route(50);
    world.pods(&[(10, 3), (12, 1), (2, 4)]);
    world.pods(&[(12, 4), (2, 4)]);
    world.route(0);
    world.assert_shares("12=40 vm=60");

    world.apply_service("canary", json!({}), json!({}));
    assert!(world.warnings().contains("canary, which has no selector"), "{}", world.warnings());
}

#[test]
fn pods_without_a_weight_take_over_last_and_the_stable_ones_first() {
    let mut world = World::serving(0);
    world.rollout(1, 2, 100);
    world.pods(&[(1, 1), (2, 1), (3, 1)]);
    world.assert_shares("2=100");
    world.pods(&[(1, 1), (3, 1)]);
    world.assert_shares("1=100");
    assert!(world.warnings().contains("no pod of 2 is ready"), "{}", world.warnings());
    world.pods(&[(3, 1)]);
    world.assert_shares("3=100");
}

#[test]
fn spring_cloud_follows_only_a_table_in_which_one_group_has_all() {
    let mut world = World::new(0);
    world.annotate(json!({"split": "rollout/orders", "spring": "orders"}));
    world.rollout(1, 2, 50);
    world.pods(&[(1, 2), (2, 2)]);
    assert_eq!([world.shares_in(URLS), world.shares_in(INSTANCES)], ["1=50 2=50", "1=100"]);
    assert!(world.warnings().contains("Spring Cloud ignores weights"), "{}", world.warnings());
    world.rollout(1, 2, 100);
    world.assert_shares("2=100");
}
