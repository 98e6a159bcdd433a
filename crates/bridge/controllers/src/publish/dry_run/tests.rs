//! Tests that a dry run reports what would be written, and reports nothing more after that.

use kube::runtime::watcher::Event;
use serde_json::json;
use zk_wire::ids::Zxid;
use zk_wire::stat::Stat;
use zoobridge_io::kubernetes::Observation;
use zoobridge_io::zookeeper::Znode;
use zoobridge_model::ZnodePath;
use zoobridge_model::format::Format;
use zoobridge_publish::Leading;

use super::*;
use crate::report::Verb;

const OURS: SessionId = SessionId(7);
const FOREIGN: SessionId = SessionId(8);

fn roots() -> Roots {
    Roots(Format::BUILT_IN.map(|format| (format, ZnodePath::new(format.default_root()).unwrap())).into())
}

fn store(services: &[(&str, &[u8])]) -> Store {
    let mut store = Store::default();
    store.observe(Observation::Service(Event::Init));
    store.observe(Observation::Slice(Event::Init));
    for (name, ready) in services {
        let service = json!({
            "metadata": {
                "namespace": "shop", "name": name, "uid": "u", "annotations": {"zoobridge.io/curator": "orders"},
            },
            "spec": {"ports": [{"port": 80}]},
        });
        let endpoints: Vec<_> =
            ready.iter().map(|last| json!({"addresses": [format!("10.0.0.{last}")]})).collect();
        let slice = json!({
            "metadata": {
                "namespace": "shop", "name": format!("{name}-1"), "labels": {"kubernetes.io/service-name": name},
            },
            "addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 80}],
        });
        store.observe(Observation::Service(Event::InitApply(serde_json::from_value(service).unwrap())));
        store.observe(Observation::Slice(Event::InitApply(serde_json::from_value(slice).unwrap())));
    }
    store.observe(Observation::Service(Event::InitDone));
    store.observe(Observation::Slice(Event::InitDone));
    store
}

/// A tree with leaves `/services/orders/10.0.0.<last>:80`, each held by the given session.
fn tree(leaves: &[(u8, SessionId)]) -> Tree {
    let znode = |owner: SessionId, czxid: i64| Znode {
        stat: Stat { ephemeral_owner: owner, czxid: Zxid(czxid), ..Stat::default() },
        data: Some("old".into()),
    };
    let mut tree = Tree::default();
    for (index, path) in ["/services", "/services/orders"].iter().enumerate() {
        tree.znodes.insert(ZnodePath::new(path).unwrap(), znode(SessionId::NONE, index as i64));
    }
    for &(last, owner) in leaves {
        let path = ZnodePath::new(&format!("/services/orders/10.0.0.{last}:80")).unwrap();
        tree.znodes.insert(path, znode(owner, 10 + i64::from(last)));
    }
    tree
}

fn dry_run(tree: Tree) -> DryRun {
    let rules =
        serde_saphyr::from_str("[{formats: [curator, dubbo3], names: ['*'], addresses: [pod, custom]}]")
            .unwrap();
    DryRun::new(rules, roots(), tree, BTreeSet::from([OURS]))
}

fn shown(dry_run_result: &DryRunResult) -> Vec<String> {
    let last =
        |path: &ZnodePath| path.name().trim_start_matches("10.0.0.").trim_end_matches(":80").to_owned();
    let one = |(key, write): &(Option<ServiceKey>, Write)| {
        let key = key.as_ref().map_or_else(|| "nobody".to_owned(), |key| key.name.to_string());
        match write {
            Write::Directory(path) => format!("{key} mkdir {path}"),
            Write::Companion(path) => format!("{key} companion {path}"),
            Write::Leaf(Verb::Create, path) => format!("{key} +{}", last(path)),
            Write::Leaf(Verb::Set, path) => format!("{key} ={}", last(path)),
            Write::Leaf(Verb::Delete, path) => format!("{key} -{}", last(path)),
        }
    };
    dry_run_result.writes.iter().map(one).collect()
}

#[tokio::test]
async fn creates_come_before_deletes_and_foreign_znodes_are_not_touched() {
    let store = store(&[("a", &[1, 2, 3])]);
    let mut dry_run = dry_run(tree(&[(2, FOREIGN), (3, OURS), (4, OURS), (5, FOREIGN)]));
    let dry_run_result = dry_run.settle(&store).await;
    assert_eq!(shown(&dry_run_result), ["a +1", "a =3", "nobody -4"]);
    let refusals: Vec<_> = dry_run_result.refusals[&ServiceKey::new("shop", "a")].iter().collect();
    let [Refusal::Joined { .. }, Refusal::Conflict { holder, .. }] = &*refusals else {
        panic!("{refusals:?}")
    };
    assert!(holder.contains("not ours"));
}

#[tokio::test]
async fn a_directory_with_foreign_instances_is_reported_and_not_written() {
    let mut dry_run = dry_run(tree(&[(5, FOREIGN)]));
    let store = store(&[("a", &[1])]);
    let dry_run_result = dry_run.settle(&store).await;
    assert_eq!(shown(&dry_run_result), Vec::<String>::new());
    let refusals: Vec<_> = dry_run_result.refusals[&ServiceKey::new("shop", "a")].iter().collect();
    assert!(matches!(&*refusals, [Refusal::Taken { .. }]), "{refusals:?}");
    let rules = "[{formats: [curator], names: ['*'], addresses: [pod, custom], shared: true}]";
    dry_run.rule(serde_saphyr::from_str(rules).unwrap(), &store);
    assert_eq!(shown(&dry_run.settle(&store).await), ["a +1"]);
}

#[tokio::test]
async fn a_dry_run_reports_each_write_once() {
    let mut dry_run = dry_run(Tree::default());
    let dry_run_result = dry_run.settle(&store(&[("a", &[1])])).await;
    assert_eq!(shown(&dry_run_result), ["a mkdir /services", "a mkdir /services/orders", "a +1"]);
    let both = store(&[("a", &[1]), ("b", &[1, 2])]);
    dry_run.observed(both.keys().collect::<BTreeSet<_>>());
    assert_eq!(shown(&dry_run.settle(&both).await), ["b +2"]);
    assert_eq!(dry_run.settle(&both).await, DryRunResult::default());
    // A leaf that one Service gives up goes to the Service that waits for it, without a write.
    let now = store(&[("a", &[]), ("b", &[1, 2, 3])]);
    dry_run.observed(now.keys().collect::<BTreeSet<_>>());
    assert_eq!(shown(&dry_run.settle(&now).await), ["b +3"]);
}

#[tokio::test]
async fn persistent_leaves_are_known_and_change_their_kind_in_place() {
    let store = store(&[("a", &[1, 2])]);
    let mut tree = tree(&[(1, SessionId::NONE), (2, OURS), (3, SessionId::NONE), (4, SessionId::NONE)]);
    tree.statics =
        [1, 3].map(|last| ZnodePath::new(&format!("/services/orders/10.0.0.{last}:80")).unwrap()).into();
    let mut dry_run = dry_run(tree);
    let rules = "[{formats: [curator, dubbo3], names: ['*'], addresses: [pod, custom], mode: static}]";
    dry_run.rule(serde_saphyr::from_str(rules).unwrap(), &store);
    assert_eq!(shown(&dry_run.settle(&store).await), ["a =1", "a -2", "a +2", "nobody -3"]);
    dry_run.observed(store.keys().collect::<BTreeSet<_>>());
    assert_eq!(dry_run.settle(&store).await.writes, []);
}

#[tokio::test]
async fn nothing_is_planned_before_the_store_is_complete() {
    let mut dry_run = dry_run(tree(&[(4, OURS)]));
    assert_eq!(dry_run.settle(&Store::default()).await, DryRunResult::default());
}

#[tokio::test]
async fn only_a_leader_with_records_begins_with_new_endpoints_and_all_delete_last() {
    let mut previous = dry_run(tree(&[]));
    previous.settle(&store(&[("a", &[1]), ("b", &[2]), ("c", &[3])])).await;
    let records: Records =
        previous.planner.take_records().filter_map(|(key, data)| Some((key, data?))).collect();
    let store = store(&[("a", &[1]), ("b", &[2]), ("c", &[3, 4]), ("new", &[5])]);
    for (is_leader, records, expected) in [
        (false, &records, ["a", "b", "c", "new", "nobody"]),
        (true, &Records::new(), ["a", "b", "c", "new", "nobody"]),
        (true, &records, ["c", "a", "b", "new", "nobody"]),
    ] {
        let mut run = dry_run(tree(&[(1, OURS), (2, OURS), (3, OURS), (9, OURS)])).with_records(records, 0);
        if is_leader {
            run.planner = run.planner.leading(Leading {
                policy: Policy::default(),
                groups: Groups::default(),
                stored: StoredState::new(Duration::ZERO, 0, records, Vec::new()),
                exports: Exports::default(),
                began_ms: 0,
            });
        }
        let writes = run.settle(&store).await.writes;
        let mut order: Vec<_> =
            writes.iter().map(|(key, _)| key.as_ref().map_or("nobody", |key| &*key.name)).collect();
        order.dedup();
        assert_eq!(order, expected);
    }
}
