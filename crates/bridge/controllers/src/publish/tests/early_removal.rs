//! Tests of what a new leader deletes before its first plans. The simulation tests when it does so.

use std::collections::BTreeMap;
use std::time::Duration;

use kube::runtime::watcher::Event;
use serde_json::{Value, from_value, json};
use zk_wire::stat::Stat;
use zoobridge_io::kubernetes::{Observation, Store};
use zoobridge_model::format::Format;
use zoobridge_model::record::Records;
use zoobridge_model::rules::Rules;
use zoobridge_model::{ServiceKey, ZnodePath};
use zoobridge_publish::{
    Audit, Departures, EarlyRemoval, Leading, ListedService, Outcome, Owned, Planned, Planner, Roots,
    StoredState,
};

const NOW: Duration = Duration::ZERO;

#[derive(Clone, Copy)]
enum Pod {
    Ready,
    Unready,
    Terminating,
    Gone,
}
use Pod::{Gone, Ready, Terminating, Unready};

/// A standby, whose leader has published the pods 0 to 2 of `orders` and 3 of `canary` under one name.
struct World {
    store: Store,
    departures: Departures,
    rules: Rules,
    records: Records,
    leaves: Vec<ZnodePath>,
}

fn roots() -> Roots {
    Roots(Format::BUILT_IN.map(|format| (format, ZnodePath::new(format.default_root()).unwrap())).into())
}

fn rules(annotations: &str) -> Rules {
    serde_saphyr::from_str(&format!("[{{formats: [dubbo], names: ['*'], annotations: {{{annotations}}}}}]"))
        .unwrap()
}

fn slice(service: &str, pods: &[Pod]) -> Value {
    let listed = pods.iter().enumerate().filter(|(_, pod)| !matches!(pod, Gone));
    let endpoints = listed.map(|(index, pod)| {
        let conditions = json!({
            "ready": matches!(pod, Ready), "serving": !matches!(pod, Unready), "terminating": matches!(pod, Terminating),
        });
        json!({"addresses": [format!("10.0.0.{}", index + 1)], "conditions": conditions})
    });
    let labels = json!({
        "kubernetes.io/service-name": service,
        "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io",
    });
    json!({
        "metadata": {"namespace": "shop", "name": service, "labels": labels},
        "addressType": "IPv4", "endpoints": Value::from_iter(endpoints), "ports": [{"port": 80}],
    })
}

impl World {
    fn new(before_publishing: impl FnOnce(&mut World)) -> Self {
        let mut world = World {
            store: Store::default(),
            departures: Departures::default(),
            rules: rules(""),
            records: Records::new(),
            leaves: Vec::new(),
        };
        world.observe(Observation::Service(Event::InitDone));
        world.observe(Observation::Slice(Event::InitDone));
        for (name, pods) in [("orders", [Ready, Ready, Ready, Gone]), ("canary", [Gone, Gone, Gone, Ready])] {
            world.service(name, |_| {});
            world.pods(name, &pods);
        }
        before_publishing(&mut world);
        let mut planner = world.planner(1_000_000_000_000);
        world.leaves = world.creates(&mut planner);
        assert_eq!(world.leaves.len(), 4);
        world.records = planner.take_records().filter_map(|(key, data)| Some((key, data?))).collect();
        world
    }

    fn planner(&self, began_ms: i64) -> Planner {
        Planner::new(self.rules.clone(), roots(), Vec::new(), Audit::every(Duration::MAX)).leading(Leading {
            policy: Default::default(),
            groups: Default::default(),
            stored: StoredState::new(Duration::ZERO, began_ms, &Records::new(), Vec::new()),
            exports: Default::default(),
            began_ms,
        })
    }

    /// The leaves that a planner creates in an empty ZooKeeper, sorted.
    fn creates(&self, planner: &mut Planner) -> Vec<ZnodePath> {
        planner.sync(&self.store, NOW);
        let mut leaves = BTreeMap::new();
        while let Some(Planned { owner, change, .. }) = planner.next(&self.store, NOW) {
            let Some(changes) = change.map(|change| change.changes) else { continue };
            leaves.extend(changes.creates);
            let listed = changes.shared_znodes.iter().map(|znode| (znode.path.clone(), Vec::new())).collect();
            let outcome = Outcome { listed, shared_znodes: changes.shared_znodes, ..Outcome::default() };
            planner.written(&owner, outcome, NOW, |_| true);
        }
        leaves.into_keys().collect()
    }

    fn observe(&mut self, observation: Observation) {
        for owner in self.store.apply(observation) {
            self.departures.observed(&self.store, owner.service().unwrap(), NOW);
        }
    }

    fn service(&mut self, name: &str, edit: impl FnOnce(&mut Value)) {
        let annotations = json!({"zoobridge.io/dubbo": "acme.Orders"});
        let mut service = json!({
            "metadata": {"namespace": "shop", "name": name, "uid": "u", "annotations": annotations},
            "spec": {"selector": {"app": name}, "ports": [{"port": 80}]},
        });
        edit(&mut service);
        self.observe(Observation::Service(Event::Apply(from_value(service).unwrap())));
    }

    fn annotate(&mut self, service: &str, name: &str, value: &str) {
        self.service(service, |object| {
            object["metadata"]["annotations"][format!("zoobridge.io/{name}")] = json!(value);
        });
    }

    fn pods(&mut self, service: &str, pods: &[Pod]) {
        self.observe(Observation::Slice(Event::Apply(from_value(slice(service, pods)).unwrap())));
    }

    /// The pods that are removed early once `orders` has these.
    fn removed(mut self, pods: &[Pod]) -> Vec<usize> {
        self.pods("orders", pods);
        let removal = EarlyRemoval::new(self.rules, roots(), &self.records);
        let listed = self.departures.take(NOW).map(|(key, departed)| {
            let directories = removal.directories(&key).into_iter().map(|path| (path, self.leaves.clone()));
            ListedService { key, departed, directories: directories.collect() }
        });
        let paths = removal.removable(&self.store, listed.collect()).into_iter().flat_map(|(_, paths)| paths);
        paths.map(|path| self.leaves.binary_search(&path).unwrap()).collect()
    }
}

fn after(change: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(|_| {});
    change(&mut world);
    world
}

#[test]
fn a_pod_goes_if_all_ready_ones_are_published_and_there_is_one() {
    for pod in [Unready, Terminating, Gone] {
        assert_eq!(after(|_| {}).removed(&[Ready, pod, Ready]), [1]);
        assert!(after(|_| {}).removed(&[Unready, pod, Unready]).is_empty());
        assert!(after(|_| {}).removed(&[Ready, pod, Ready, Gone, Ready]).is_empty());
    }
    let replaced_canary = after(|world| world.pods("canary", &[Gone, Gone, Gone, Gone, Ready]));
    assert_eq!(replaced_canary.removed(&[Ready, Ready, Gone]), [2]);
}

#[test]
fn a_new_process_knows_only_the_pods_that_are_still_listed() {
    let restarted = after(|world| world.departures = Departures::default());
    assert_eq!(restarted.removed(&[Ready, Terminating, Gone]), [1]);
}

#[test]
fn an_address_stays_if_another_service_may_need_it() {
    let moved = after(|world| world.pods("new", &[Gone, Ready]));
    let external =
        after(|world| world.service("edge", |edge| edge["spec"]["externalIPs"] = json!(["10.0.0.2"])));
    let proxied = after(|world| {
        world.annotate("new", "readiness", "proxy");
        world.pods("new", &[Gone, Terminating]);
    });
    for world in [moved, external, proxied] {
        assert_eq!(world.removed(&[Ready, Gone, Gone]), [2]);
    }
    let deletion = Observation::Slice(Event::Delete(from_value(slice("canary", &[])).unwrap()));
    assert!(after(|world| world.observe(deletion)).removed(&[Ready, Gone, Gone]).is_empty());
}

#[test]
fn a_terminating_pod_stays_if_any_request_or_rule_drains_it() {
    let annotated = after(|world| world.annotate("orders", "dubbo-drain", "weight"));
    let by_rule = after(|world| world.rules = rules("drain: weight"));
    let mut by_last_good = World::new(|world| world.annotate("orders", "drain", "weight"));
    by_last_good.annotate("orders", "drian", "weight");
    let mut by_held_rule = World::new(|world| world.rules = rules("drain: weight"));
    by_held_rule.rules = Rules::default();
    for world in [annotated, by_rule, by_last_good, by_held_rule] {
        assert_eq!(world.removed(&[Ready, Terminating, Gone]), [2]);
    }
}

#[test]
fn the_last_pod_of_a_version_stays_while_it_serves() {
    for (pod, removed) in [(Terminating, vec![]), (Unready, vec![1])] {
        let mut world = World::new(|_| {});
        world.leaves[1] = ZnodePath::new(&format!("{}%26version%3D2", world.leaves[1])).unwrap();
        assert_eq!(world.removed(&[Ready, pod, Ready]), removed);
    }
}

#[test]
fn a_removed_pod_that_is_ready_again_keeps_its_timestamp() {
    let world = World::new(|_| {});
    let removed = world.leaves[1].clone();
    let mut planner = world.planner(2_000_000_000_000);
    let leaves = [(removed.clone(), Owned::new(&Stat::default(), None))].into();
    planner.removed_early(&world.store, &ServiceKey::new("shop", "orders"), &leaves);
    let mut unchanged = world.creates(&mut planner);
    unchanged.retain(|path| world.leaves.contains(path));
    assert_eq!(unchanged, [removed]);
}
