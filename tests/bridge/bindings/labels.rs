//! ConfigMaps that ask for bindings by their label, and the options of bindings.

use zoobridge_config::{Reload, ReloadMetrics};

use super::*;
use crate::verdicts::setup::create;

const SHARED: &str = "/dubbo/config/dubbo";

pub(super) fn by_label(sides: &Sides, bindings: &str) -> String {
    let yaml = yaml(sides, "direction: both");
    format!(
        "{}bindByLabel: true, bindings: [{bindings}], rules: [{{formats: [], bindings: {{paths: [/config, /zoobridge]}}}}, \
         {{formats: [], bindings: {{paths: [{SHARED}], keys: ['{{name}}.*']}}}}]}}",
        &yaml[..yaml.find("rules:").unwrap()]
    )
}

impl Bound {
    pub(super) async fn by_label() -> Bound {
        let mut bound = Bound::without_bridge("direction: both").await;
        bound.config = Config::parse(&by_label(&bound.sides, "")).unwrap();
        bound.start().await;
        bound
    }

    /// Creates a labelled ConfigMap. Annotations are given without their prefix.
    pub(super) async fn create_labelled(&self, name: &str, annotations: &[(&str, &str)], data: Value) {
        let annotations: BTreeMap<_, _> =
            annotations.iter().map(|(key, value)| (format!("zoobridge.io/{key}"), value)).collect();
        let metadata =
            json!({"name": name, "labels": {"zoobridge.io/bind": "true"}, "annotations": annotations});
        let object = serde_json::from_value(json!({"metadata": metadata, "data": data})).unwrap();
        self.maps().create(&PostParams::default(), &object).await.unwrap();
    }

    pub(super) async fn merge(&self, name: &str, patch: Value) {
        self.maps().patch(name, &PatchParams::default(), &Patch::Merge(patch)).await.unwrap();
    }

    pub(super) async fn value(&self, path: &str) -> Option<String> {
        self.eye.get(path).await.unwrap().map(|(data, _)| String::from_utf8(data.to_vec()).unwrap())
    }

    pub(super) async fn until_value(&self, path: &str, expected: &str) {
        eventually(async || self.value(path).await.as_deref() == Some(expected)).await;
    }

    /// Waits until the bridge has resolved all earlier changes of labels, and has synced a later ConfigMap.
    pub(super) async fn until_seen(&self, marker: &str) {
        self.create_labelled(marker, &[("path", &format!("/config/{marker}"))], json!({"a": "1"})).await;
        self.until_value(&format!("/config/{marker}/a"), "1").await;
    }
}

/// Invariant (bindings): A ConfigMap that loses its label, or is deleted, keeps its znodes and is not re-created.
#[tokio::test]
async fn a_label_starts_moves_and_ends_a_binding() {
    let bound = Bound::by_label().await;
    bound
        .create_labelled("orders", &[("path", ROOT), ("direction", "both")], json!({"a": "1", "b": "2"}))
        .await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    bound.set("a", "3").await;
    bound.until(&[("a", "3"), ("b", "2")]).await;

    let moved =
        json!({"metadata": {"annotations": {"zoobridge.io/path": "/config/moved"}}, "data": {"b": "4"}});
    bound.merge("orders", moved).await;
    bound.until_value("/config/moved/b", "4").await;
    bound.merge("orders", json!({"metadata": {"labels": null}, "data": {"b": "5"}})).await;
    bound.until_seen("first").await;
    assert_eq!(bound.value("/config/moved/b").await.unwrap(), "4");
    bound.merge("orders", json!({"metadata": {"labels": {"zoobridge.io/bind": "true"}}})).await;
    bound.until_value("/config/moved/b", "5").await;

    bound.maps().delete("orders", &DeleteParams::default()).await.unwrap();
    bound.until_seen("second").await;
    assert_eq!(bound.value("/config/moved/a").await.unwrap(), "3");
    assert_eq!(bound.value("/config/orders/b").await.unwrap(), "2");
    assert!(bound.maps().get_opt("orders").await.unwrap().is_none());
}

/// Invariant (bindings): A binding neither reads nor writes a key outside its grant.
#[tokio::test]
async fn teams_share_a_path_and_see_only_their_keys() {
    let bound = Bound::by_label().await;
    let asks = [("path", SHARED), ("direction", "both")];
    bound.create_labelled("orders", &asks, json!({"orders.tag-router": "ours"})).await;
    bound
        .create_labelled("pay", &asks, json!({"pay.tag-router": "theirs", "orders.tag-router": "stolen"}))
        .await;
    bound.until_value(&format!("{SHARED}/pay.tag-router"), "theirs").await;
    let note = bound.event("KeyNotGranted").await;
    assert!(note.contains("key orders.tag-router: the rules grant only pay.*"), "{note}");
    let path = format!("{SHARED}/orders.configurators");
    bound.eye.create(&path, "new", Acl::open(), CreateMode::Persistent).await.unwrap();
    eventually(async || bound.config_map().await.len() == 2).await;
    assert_eq!(bound.config_map().await["orders.configurators"], "new");
    bound.until_value(&format!("{SHARED}/orders.tag-router"), "ours").await;

    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    let explained = files.run(&["explain", "configmap/default/pay"]).await.1;
    assert!(
        explained.contains("refused (KeyNotGranted)") && !explained.contains("configurators"),
        "{explained}"
    );
    let diff = files.run(&["config", "diff", "default.orders"]).await.1;
    assert_eq!(diff, "both sides are equal\n");

    bound.create_labelled("orders.eu", &asks, json!({"orders.eu.x": "1"})).await;
    assert!(bound.event("Overlap").await.contains("binding default.orders may write"));
    bound.create_labelled("own", &[("path", "/zoobridge/test")], json!({"fence": ""})).await;
    assert!(bound.event("BadAnnotation").await.contains("overlaps paths.own"));
    bound.until_metric("zoobridge_bindings_unequal", 3.0).await;
    for name in ["pay", "orders.eu", "own"] {
        bound.maps().delete(name, &DeleteParams::default()).await.unwrap();
    }
    bound.until_metric("zoobridge_bindings_unequal", 0.0).await;
}

#[tokio::test]
async fn a_successor_takes_over_and_its_predecessor_does_not_return_at_once() {
    let mut bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("binding-name", "orders")];
    bound.create_labelled("orders-h29d", &asks, json!({"a": "1", "b": "1", "old": "1"})).await;
    bound.until_value("/config/orders/old", "1").await;
    let before = bound.eye.exists("/config/orders/b").await.unwrap();
    bound.create_labelled("orders-7fk2", &asks, json!({"a": "2", "b": "1"})).await;
    bound.until_value("/config/orders/a", "2").await;
    assert_eq!(
        (bound.value("/config/orders/old").await, bound.eye.exists("/config/orders/b").await.unwrap()),
        (None, before)
    );
    assert!(bound.event("Superseded").await.contains("orders-7fk2"));

    bound.kill().await;
    bound.maps().delete("orders-7fk2", &DeleteParams::default()).await.unwrap();
    bound.start().await;
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    assert_eq!(bound.value("/config/orders/a").await.unwrap(), "2");
    assert!(bound.event("Ambiguous").await.contains("its successor is gone"));
}

/// Invariant (bindings): A ConfigMap that asks for the znodes of a running binding overwrites nothing.
#[tokio::test]
async fn an_older_config_map_does_not_evict_a_binding_after_a_restart() {
    let mut bound = Bound::by_label().await;
    bound.create_labelled("a-test", &[("path", "/config/test")], json!({"db": "test"})).await;
    bound.create_labelled("orders", &[("path", ROOT)], json!({"db": "live"})).await;
    bound.until_value("/config/orders/db", "live").await;
    let own = bound.config.own().unwrap().root.to_string();
    eventually(async || bound.value(&own).await.is_some_and(|claims| claims.contains(ROOT))).await;
    bound.kill().await;
    bound.merge("a-test", json!({"metadata": {"annotations": {"zoobridge.io/path": ROOT}}})).await;
    bound.start().await;
    assert!(bound.event("Overlap").await.contains("binding default.orders may write"));
    assert_eq!(bound.value("/config/orders/db").await.unwrap(), "live");
    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    assert!(files.run(&["explain", "configmap/default/a-test"]).await.1.contains("refused (Overlap)"));

    bound.maps().delete("orders", &DeleteParams::default()).await.unwrap();
    bound.until_value("/config/orders/db", "test").await;
    assert!(files.run(&["config", "diff", "default.orders", "1"]).await.1.contains("live"));
}

#[tokio::test]
async fn a_tree_of_44_files_goes_both_ways_and_documents_say_what_they_leave_out() {
    let bound = Bound::by_label().await;
    let names =
        (0..44).map(|n| if n < 5 { format!("f{n}.xml") } else { format!("lang_x2F_stopwords_{n}.txt") });
    let data: BTreeMap<_, _> = names.map(|name| (name.clone(), name)).collect();
    bound.create_labelled("source", &[("path", ROOT), ("form", "tree")], json!(data)).await;
    bound.until_value("/config/orders/lang/stopwords_43.txt", "lang_x2F_stopwords_43.txt").await;
    bound
        .create_labelled(
            "orders",
            &[("path", ROOT), ("form", "tree"), ("direction", "to-kubernetes")],
            json!({}),
        )
        .await;
    eventually(async || bound.config_map().await == data).await;

    bound.merge("orders", json!({"metadata": {"annotations": {"zoobridge.io/form": "documents"}}})).await;
    assert!(
        bound
            .event("KeyNotBound")
            .await
            .contains("below /config/orders/lang are not copied; use the form tree")
    );
    assert_eq!(bound.config_map().await, data);
    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    assert!(files.run(&["config", "diff", "default.orders"]).await.1.contains("lang/\n  left out: "));
}

#[tokio::test]
async fn a_spring_file_reaches_spring_without_further_annotations_and_stays_whole_too() {
    let bound = Bound::by_label().await;
    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    bound.create_labelled("orders", &[("path", ROOT)], json!({"application.yaml": "shop.limit: 99"})).await;
    bound.until_value("/config/orders/shop.limit", "99").await;
    bound.until_value("/config/orders/application.yaml", "shop.limit: 99").await;
    bound.patch(json!({"application.yaml": "shop.limit: 5"})).await;
    bound.until_value("/config/orders/shop.limit", "5").await;

    let (code, text) = files.run(&["config", "rollback", "default.orders", "1", "--yes"]).await;
    assert_eq!(code, 0, "{text}");
    bound.until_value("/config/orders/shop.limit", "99").await;
    assert_eq!(json!(bound.config_map().await), json!({"application.yaml": "shop.limit: 99"}));

    create(&bound.eye, "/config/orders/shop/limit", "1", CreateMode::Persistent).await;
    assert!(bound.event("KeyNotBound").await.contains("below /config/orders/shop"));
}

#[tokio::test]
async fn diff_names_a_directory_that_extends_a_list_of_a_file_in_the_default_form() {
    let bound = Bound::by_label().await;
    create(&bound.eye, "/config/orders/hosts[2]/port", "1", CreateMode::Persistent).await;
    bound
        .create_labelled("orders", &[("path", ROOT)], json!({"application.yaml": "hosts: [{port: 2}]"}))
        .await;
    assert!(bound.event("KeyNotBound").await.contains("set expand to true"));
    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    let (code, text) = files.run(&["config", "diff", "default.orders"]).await;
    assert!(code == 3 && text.contains("below /config/orders/hosts[2]"), "{text}");
}

#[tokio::test]
async fn a_list_comes_whole_from_the_file_and_diff_names_the_other_foreign_keys() {
    let bound = Bound::by_label().await;
    for name in
        ["hosts[0]", "hosts[1]", "hosts[2]", "hosts[3].port", "zones", "tags[0]", "map[k]", "other[0]"]
    {
        create(&bound.eye, &format!("/config/orders/shop/{name}"), "old", CreateMode::Persistent).await;
    }
    let file = "shop: {hosts: [db1, db2], zones: [a], tags: [], map: {}}";
    bound
        .create_labelled("orders", &[("path", ROOT), ("expand", "true")], json!({"application.yaml": file}))
        .await;
    bound.until_value("/config/orders/shop/hosts[1]", "db2").await;
    let (mut left, _) = bound.eye.children("/config/orders/shop").await.unwrap().unwrap();
    left.sort();
    assert_eq!(left, ["hosts[0]", "hosts[1]", "map[k]", "other[0]"]);
    let files = Files::whole(&bound.sides.kube, &by_label(&bound.sides, ""));
    let (code, text) = files.run(&["config", "diff", "default.orders"]).await;
    assert!(code == 3 && text.matches("foreign: only ZooKeeper has it").count() == 2, "{text}");
}

#[tokio::test]
async fn an_expanded_file_with_a_typo_changes_nothing() {
    let bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("form", "properties"), ("expand", "true")];
    bound
        .create_labelled("orders", &asks, json!({"application.yml": "orders:\n  hosts: [a, b]\n  limit: 1"}))
        .await;
    bound.until_value("/config/orders/orders.hosts[1]", "b").await;
    bound.patch(json!({"application.yml": "orders: {limit: 2"})).await;
    assert!(bound.event("KeyNotBound").await.contains("no znode is changed"));
    assert_eq!(bound.znodes().await.len(), 3);
    bound.patch(json!({"application.yml": "orders: {limit: 2, hosts: [a]}"})).await;
    bound.until_value("/config/orders/orders.limit", "2").await;
    assert_eq!(bound.znodes().await.len(), 2);
}

#[tokio::test]
async fn bindings_of_the_file_start_and_end_with_a_reload() {
    let bound = Bound::by_label().await;
    let file = bound.sides.dir.path().join("reloaded.yaml");
    std::fs::write(&file, by_label(&bound.sides, "")).unwrap();
    let (_, mut reload) = Reload::start(&file, ReloadMetrics::default()).unwrap();
    let mut configure = |bindings: &str| {
        std::fs::write(&file, by_label(&bound.sides, bindings)).unwrap();
        reload.apply_changes();
        bound.bridge.as_ref().unwrap().rule(reload.rules().borrow().clone());
    };
    bound.create(json!({"a": "1"})).await;
    configure("{name: orders, namespace: default, configMap: orders, path: /config/orders, direction: both}");
    bound.until(&[("a", "1")]).await;
    bound.patch(json!({"a": "2"})).await;
    bound.until(&[("a", "2")]).await;
    bound.set("a", "3").await;
    bound.until(&[("a", "3")]).await;
    configure("");
    bound.until_seen("first").await;
    bound.patch(json!({"a": "4"})).await;
    bound.until_seen("second").await;
    assert_eq!(bound.znodes().await["a"], "3");
}
