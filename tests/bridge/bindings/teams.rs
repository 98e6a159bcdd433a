//! What a team sees of its releases: whole versions, and Events whose advice it can follow.

use zk_wire::request::{Request, SetAclRequest};

use super::labels::by_label;
use super::*;

const HISTORIES: &str = "/zoobridge/test/bindings";

impl Bound {
    /// Binds labelled ConfigMaps, with a configuration in which `from` is replaced.
    async fn by_label_with(from: &str, to: &str) -> Bound {
        let mut bound = Bound::without_bridge("direction: both").await;
        let yaml = by_label(&bound.sides, "");
        assert!(yaml.contains(from));
        bound.config = Config::parse(&yaml.replacen(from, to, 1)).unwrap();
        bound.start().await;
        bound
    }

    async fn delete(&self, name: &str) {
        self.maps().delete(name, &DeleteParams::default()).await.unwrap();
    }

    async fn until_znodes(&self, expected: Value) {
        eventually(async || json!(self.znodes().await) == expected).await;
    }

    /// Waits for an Event about this ConfigMap that contains `part`, and returns its note.
    async fn event_note(&self, name: &str, reason: &str, part: &str) -> String {
        let api: Api<Event> = Api::default_namespaced(self.sides.client.clone());
        let is_it = |event: &Event| {
            event.involved_object.name.as_deref() == Some(name)
                && event.reason.as_deref() == Some(reason)
                && event.message.as_ref().is_some_and(|note| note.contains(part))
        };
        let find = async || api.list(&ListParams::default()).await.unwrap().into_iter().find(is_it);
        eventually(async || find().await.is_some()).await;
        find().await.unwrap().message.unwrap()
    }

    /// Runs the `kubectl annotate` of a note.
    async fn annotate_as_told(&self, name: &str, note: &str) {
        let command = note.split('`').nth(1).unwrap();
        let pair = command
            .strip_prefix(&format!("kubectl -n default annotate --overwrite configmap {name} "))
            .unwrap();
        let (key, value) = pair.split_once('=').unwrap();
        self.merge(name, json!({"metadata": {"annotations": {key: value}}})).await;
    }
}

/// Invariant (bindings): With `to-zookeeper`, an edit is applied whole or held whole.
#[tokio::test]
async fn a_shorter_list_arrives_whole_and_a_team_confirms_its_own_hold() {
    let bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("form", "properties"), ("expand", "true")];
    bound
        .create_labelled("orders", &asks, json!({"application.yml": "routes: [admin, orders, old, older]"}))
        .await;
    bound.until_value("/config/orders/routes[3]", "older").await;
    bound.patch(json!({"application.yml": "routes: [orders]"})).await;
    bound.until_value("/config/orders/routes[0]", "orders").await;
    assert_eq!(json!(bound.znodes().await), json!({"routes[0]": "orders"}));

    bound.patch(json!({"application.yml": "routes: [a, b, c]"})).await;
    bound.until_value("/config/orders/routes[2]", "c").await;
    bound.delete("orders").await;
    bound.create_labelled("orders", &asks, json!({"application.yml": "routes: [new]"})).await;
    let note = bound.event_note("orders", "DeletionsHeld", "2 of 3 keys").await;
    assert_eq!(json!(bound.znodes().await), json!({"routes[0]": "a", "routes[1]": "b", "routes[2]": "c"}));
    bound.annotate_as_told("orders", &note).await;
    bound.until_znodes(json!({"routes[0]": "new"})).await;
    bound.until_metric("zoobridge_held_deletions{kind=\"binding\"}", 0.0).await;
}

#[tokio::test]
async fn a_removed_key_goes_after_a_rename_and_after_a_typo_in_the_path() {
    let bound = Bound::by_label().await;
    bound.set("by-hand", "1").await;
    bound
        .create_labelled("orders-h29d", &[("path", ROOT)], json!({"a": "1", "b": "1", "c": "1", "old": "1"}))
        .await;
    bound.until_value("/config/orders/old", "1").await;
    bound.create_labelled("orders", &[("path", ROOT)], json!({"a": "2", "b": "1", "c": "1"})).await;
    bound.event_note("orders", "Overlap", "delete the other one").await;
    bound.delete("orders-h29d").await;
    bound.event_note("orders-h29d", "Unbound", ROOT).await;
    bound.until_znodes(json!({"a": "2", "b": "1", "c": "1", "by-hand": "1"})).await;
    bound.event_note("orders", "Synced", "foreign keys that remain in ZooKeeper: 1 (by-hand)").await;
    assert_eq!(bound.events("ChangeReplaced").await, [""; 0]);

    let at =
        |path: &str| json!({"metadata": {"annotations": {"zoobridge.io/path": path}}, "data": {"c": null}});
    bound.merge("orders", at("/config/ordres")).await;
    bound.until_value("/config/ordres/a", "2").await;
    bound.merge("orders", at(ROOT)).await;
    bound.until_znodes(json!({"a": "2", "b": "1", "by-hand": "1"})).await;

    bound.patch(json!({"by-hand": ""})).await;
    bound.until_value("/config/orders/by-hand", "").await;
    bound.patch(json!({"by-hand": null})).await;
    bound.until_znodes(json!({"a": "2", "b": "1"})).await;
}

/// Helm creates the ConfigMaps of a release before it deletes those of the previous one.
#[tokio::test]
async fn a_removed_key_goes_while_its_writer_runs_at_another_path() {
    let mut bound = Bound::by_label().await;
    bound.set("by-hand", "1").await;
    let first = json!({"a": "1", "b": "1", "c": "1", "old": "1"});
    bound.create_labelled("orders-1", &[("path", ROOT)], first).await;
    bound.until_value("/config/orders/old", "1").await;
    let moved = json!({"metadata": {"annotations": {"zoobridge.io/path": "/config/ordres"}}});
    bound.merge("orders-1", moved).await;
    bound.until_value("/config/ordres/old", "1").await;
    // Only the history knows of the first path.
    bound.kill().await;
    bound.start().await;

    bound.create_labelled("orders-2", &[("path", ROOT)], json!({"a": "2", "b": "1", "c": "1"})).await;
    bound.until_value("/config/orders/a", "2").await;
    assert_eq!(json!(bound.znodes().await), json!({"a": "2", "b": "1", "c": "1", "by-hand": "1"}));
    assert!(bound.eye.get("/config/ordres/old").await.unwrap().is_some());
}

#[tokio::test]
async fn a_typo_that_lets_a_waiting_config_map_take_the_path_loses_no_value() {
    let bound = Bound::by_label().await;
    let whole = json!({"a": "1", "b": "1", "c": "1", "d": "1"});
    let at = |path: &str| json!({"metadata": {"annotations": {"zoobridge.io/path": path}}});
    bound.create_labelled("orders", &[("path", ROOT)], whole.clone()).await;
    bound.until_znodes(whole.clone()).await;
    bound.create_labelled("copy", &[("path", ROOT)], json!({"a": "2"})).await;
    bound.event_note("copy", "Overlap", "delete the other one").await;

    // A ConfigMap that lacks most keys writes nothing.
    bound.merge("orders", at("/config/ordres")).await;
    bound.event_note("copy", "DeletionsHeld", "3 of 4 keys").await;
    assert_eq!(json!(bound.znodes().await), whole);

    // A similar one takes the path whole, so that no reader gets a mix of both.
    bound.merge("copy", json!({"data": {"b": "2", "c": "2"}})).await;
    bound.until_value("/config/orders/a", "2").await;
    assert_eq!(json!(bound.znodes().await), json!({"a": "2", "b": "2", "c": "2"}));

    bound.merge("orders", at(ROOT)).await;
    bound.event_note("orders", "Overlap", "delete the other one").await;
    bound.delete("copy").await;
    bound.until_znodes(whole).await;
}

#[tokio::test]
async fn the_keys_of_a_binding_that_is_refused_at_another_path_are_not_inherited() {
    let bound = Bound::by_label().await;
    bound.create_labelled("other", &[("path", "/config/other")], json!({"x": "1"})).await;
    bound.until_value("/config/other/x", "1").await;
    let first = json!({"a": "1", "b": "1", "c": "1", "old": "1"});
    bound.create_labelled("orders-1", &[("path", ROOT)], first).await;
    bound.until_value("/config/orders/old", "1").await;
    let mistyped = json!({"metadata": {"annotations": {"zoobridge.io/path": "/config/other"}}});
    bound.merge("orders-1", mistyped).await;
    bound.event_note("orders-1", "Overlap", "/config/other").await;

    bound.create_labelled("orders-2", &[("path", ROOT)], json!({"a": "2", "b": "1", "c": "1"})).await;
    bound.event_note("orders-2", "Synced", "1 (old)").await;
    assert_eq!(json!(bound.znodes().await), json!({"a": "2", "b": "1", "c": "1", "old": "1"}));
}

#[tokio::test]
async fn a_rollback_to_an_earlier_name_removes_the_keys_of_the_release() {
    let bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("form", "properties"), ("expand", "true")];
    let good = json!({"application.yml": "routes: {id: orders}"});
    bound.create_labelled("orders-1", &asks, good.clone()).await;
    bound.until_value("/config/orders/routes.id", "orders").await;
    bound
        .create_labelled("orders-2", &asks, json!({"application.yml": "routes: {id: admin, role: admin}"}))
        .await;
    bound.delete("orders-1").await;
    bound.until_value("/config/orders/routes.id", "admin").await;
    bound.create_labelled("orders-1", &asks, good).await;
    bound.delete("orders-2").await;
    bound.until_value("/config/orders/routes.id", "orders").await;
    assert_eq!(json!(bound.znodes().await), json!({"routes.id": "orders"}));

    // What an ended binding wrote before the last revision is not inherited again.
    bound.set("routes.role", "admin").await;
    bound.merge("orders-1", json!({"metadata": {"annotations": {"zoobridge.io/wins": "kubernetes"}}})).await;
    bound
        .event_note("orders-1", "Synced", "1 (routes.role); to delete one, add it to the expanded file")
        .await;
    assert_eq!(bound.events("ChangeReplaced").await, [""; 0]);
    for routes in [json!({"id": "orders", "role": "admin", "x": "1"}), json!({"id": "orders", "x": "2"})] {
        let file = json!({"routes": routes}).to_string();
        bound.merge("orders-1", json!({"data": {"application.yml": file}})).await;
        bound.until_value("/config/orders/routes.x", routes["x"].as_str().unwrap()).await;
    }
    assert_eq!(json!(bound.znodes().await), json!({"routes.id": "orders", "routes.x": "2"}));
}

#[tokio::test]
async fn a_former_config_map_that_is_created_again_is_told_why_it_is_not_bound() {
    let bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("binding-name", "orders")];
    bound.create_labelled("orders-1", &asks, json!({"release": "1"})).await;
    bound.until_znodes(json!({"release": "1"})).await;
    bound.delete("orders-1").await;
    bound.event_note("orders-1", "Unbound", ROOT).await;
    bound.create_labelled("orders-2", &asks, json!({"release": "2"})).await;
    bound.until_znodes(json!({"release": "2"})).await;
    bound.create_labelled("orders-1", &asks, json!({"release": "1"})).await;
    bound.event_note("orders-1", "Superseded", "to return to this one, delete all others").await;
    assert_eq!(json!(bound.znodes().await), json!({"release": "2"}));
}

#[tokio::test]
async fn the_keys_that_an_ended_binding_has_only_read_are_not_inherited() {
    let bound = Bound::by_label().await;
    bound.set("theirs", "1").await;
    bound.create_labelled("orders", &[("path", ROOT), ("direction", "to-kubernetes")], json!({})).await;
    bound.until(&[("theirs", "1")]).await;
    bound.delete("orders").await;
    bound.event_note("orders", "Unbound", ROOT).await;
    bound.create_labelled("writer", &[("path", ROOT)], json!({"ours": "1"})).await;
    bound.event_note("writer", "Synced", "(theirs)").await;
    assert_eq!(json!(bound.znodes().await), json!({"ours": "1", "theirs": "1"}));
}

/// Invariant (bindings): Age and metadata never decide between ConfigMaps with one binding name.
#[tokio::test]
async fn a_restore_keeps_the_last_release_and_a_rollback_returns_to_an_earlier_one() {
    let mut bound = Bound::by_label().await;
    let asks = [("path", ROOT), ("binding-name", "orders")];
    for release in ["1", "2", "3"] {
        bound.create_labelled(&format!("orders-{release}"), &asks, json!({"release": release})).await;
        bound.until_znodes(json!({"release": release})).await;
    }
    bound.kill().await;
    for release in ["1", "2", "3"] {
        bound.delete(&format!("orders-{release}")).await;
    }
    bound.start().await;
    for release in ["2", "1"] {
        bound.create_labelled(&format!("orders-{release}"), &asks, json!({"release": release})).await;
    }
    for name in ["orders-1", "orders-2"] {
        bound.event_note(name, "Ambiguous", "").await;
    }
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    bound.create_labelled("orders-3", &asks, json!({"release": "3"})).await;
    bound.until_metric("zoobridge_bindings_unequal", 0.0).await;
    bound.merge("orders-1", json!({"metadata": {"labels": {"owner": "shop"}}})).await;
    bound.until_seen("other").await;
    let (_, stat) = bound.eye.get("/config/orders/release").await.unwrap().unwrap();
    assert_eq!(stat.version, 2, "no earlier release was written meanwhile");

    bound.delete("orders-3").await;
    bound.delete("orders-1").await;
    let returned = async {
        while bound.znodes().await["release"] != "2" {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), returned).await.unwrap();
}

#[tokio::test]
async fn a_successor_with_another_path_is_a_warning() {
    let bound = Bound::by_label().await;
    bound.create_labelled("orders", &[("path", ROOT)], json!({"a": "1"})).await;
    bound.until_value("/config/orders/a", "1").await;
    bound
        .create_labelled(
            "prod",
            &[("path", "/config/orders,prod"), ("binding-name", "orders")],
            json!({"a": "2"}),
        )
        .await;
    bound.event_note("orders", "Superseded", "/config/orders is no longer synced").await;
    bound
        .merge(
            "orders",
            json!({"metadata": {"annotations": {"zoobridge.io/binding-name": "base"}}, "data": {"a": "3"}}),
        )
        .await;
    bound.until_value("/config/orders/a", "3").await;
}

/// Invariant (bindings): A labelled ConfigMap gets no znode by the bridge's identity alone.
#[tokio::test]
async fn a_restricted_znode_reaches_neither_a_config_map_nor_its_history() {
    let bound = Bound::by_label_with(
        "digestFile:",
        "acls: {parents: ['auth::cdrwa', 'digest:apps:hash=:r']}, digestFile:",
    )
    .await;
    let bridge = bound.session_as("bridge:secret").await;
    bound.set("open", "1").await;
    for (name, value, reader) in
        [("shared", "2", "digest:apps:hash=:r"), ("password", "example-value", "digest:orders:hash=:r")]
    {
        let acl = ["auth::cdrwa", reader].map(|entry| entry.parse().unwrap()).to_vec();
        bridge.create(&format!("{ROOT}/{name}"), value, acl, CreateMode::Persistent).await.unwrap();
    }
    bound.create_labelled("orders", &[("path", ROOT), ("direction", "to-kubernetes")], json!({})).await;
    assert!(!bound.event_note("orders", "Restricted", "1 of the znodes").await.contains("password"));
    assert_eq!(json!(bound.config_map().await), json!({"open": "1", "shared": "2"}));
    bound.merge("orders", json!({"metadata": {"annotations": {"zoobridge.io/keys": "open, shared"}}})).await;
    bound.event_note("orders", "Synced", "").await;

    bound.create_labelled("writer", &[("path", ROOT)], json!({"password": "guess"})).await;
    bound.event_note("writer", "ChangeReplaced", "key password").await;
    for binding in ["orders", "writer"] {
        let texts = format!("{HISTORIES}/default.{binding}/texts");
        for name in bridge.children(&texts).await.unwrap().unwrap().0 {
            let (text, _) = bridge.get(&format!("{texts}/{name}")).await.unwrap().unwrap();
            assert_ne!(text, "example-value");
        }
    }
    // The paths and patterns of a closed registry are not public either.
    let claims = async || bridge.get(&format!("{HISTORIES}/_claims")).await.unwrap().unwrap_or_default().0;
    eventually(async || String::from_utf8_lossy(&claims().await).contains(ROOT)).await;
    let (public, _) = bridge.get("/zoobridge/test").await.unwrap().unwrap();
    assert!(!String::from_utf8_lossy(&public).contains(ROOT));
}

#[tokio::test]
async fn over_the_budget_of_a_namespace_only_the_addition_is_refused() {
    let mut bound = Bound::by_label_with("bindByLabel", "budgets: {bindings: 1M}, bindByLabel").await;
    let file = format!("a: &a {}\nb: [{}]", "x".repeat(7_000), ["*a"; 99].join(", "));
    let asks = |path| [("path", path), ("form", "properties"), ("expand", "true")];
    bound.create_labelled("orders", &asks(ROOT), json!({"application.yml": file, "limit": "1"})).await;
    bound.until_value("/config/orders/limit", "1").await;
    bound
        .create_labelled("more", &asks("/config/more"), json!({"application.yml": file, "limit": "1"}))
        .await;
    bound.event_note("more", "OverBudget", "budgets.bindings").await;
    bound.kill().await;
    bound.start().await;
    bound.patch(json!({"limit": "20"})).await;
    bound.until_value("/config/orders/limit", "20").await;
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    assert_eq!(bound.value("/config/more").await, None);
    bound.delete("orders").await;
    bound.until_value("/config/more/limit", "1").await;
}

#[tokio::test]
async fn an_edit_that_exceeds_one_transaction_says_so() {
    let bound = Bound::by_label().await;
    let value = "x".repeat(522_000);
    bound.create_labelled("orders", &[("path", ROOT)], json!({"a": value, "b": value})).await;
    bound.event_note("orders", "Synced", "exceeded one transaction").await;
}

#[tokio::test]
async fn a_refused_change_of_one_key_holds_the_whole_edit() {
    let bound = Bound::by_label().await;
    bound.create_labelled("orders", &[("path", ROOT)], json!({"user": "1", "password": "1"})).await;
    bound.until_value("/config/orders/user", "1").await;
    let acl = vec![Acl::world(zk_wire::acl::perms::READ)];
    let set = SetAclRequest { path: format!("{ROOT}/password"), acl, version: -1 };
    bound.eye.request(Request::SetAcl(set)).await.unwrap();
    bound.patch(json!({"user": "2", "password": "2"})).await;
    bound.event_note("orders", "Rejected", "no other key is changed").await;
    assert_eq!(json!(bound.znodes().await), json!({"user": "1", "password": "1"}));
    bound.patch(json!({"password": "1"})).await;
    bound.until_znodes(json!({"user": "2", "password": "1"})).await;
}

#[tokio::test]
async fn the_history_of_an_ended_binding_is_deleted_after_a_week() {
    let mut bound = Bound::by_label().await;
    for name in ["running", "ended", "old"] {
        bound.until_seen(name).await;
    }
    bound.kill().await;
    let bridge = bound.session_as("bridge:secret").await;
    let history = |name: &str| format!("{HISTORIES}/default.{name}");
    let eight_days_ago = (zoobridge_io::clock::now_ms() - 8 * 24 * 3_600_000).to_string();
    for name in ["running", "old"] {
        bridge.set(&history(name), eight_days_ago.clone(), -1).await.unwrap();
    }
    bound.delete("ended").await;
    bound.delete("old").await;
    bound.start().await;
    let mark = async |name: &str| bridge.get(&history(name)).await.unwrap().map(|(data, _)| !data.is_empty());
    eventually(async || {
        [mark("running").await, mark("ended").await, mark("old").await] == [Some(false), Some(true), None]
    })
    .await;
}

#[tokio::test]
async fn an_edit_that_leaves_out_something_new_is_held_until_it_is_confirmed() {
    const TEST: &str = "---\nspring.config.activate.on-profile: test\nmock: true";
    let file = |rest: &str| json!({"data": {"application.yml": format!("limit: 2\n{rest}\n")}});
    let below = |condition: &str| file(&format!("---\nspring.config.activate.{condition}\ndb.url: u"));
    let renamed = |name: &str| json!({"data": {"application.yml": null, name: "limit: 2\ndb.url: u"}});
    let bound = Bound::by_label().await;
    for (name, edit, cause) in [
        ("profile", below("on-profile: prod"), "would delete db.url"),
        ("platform", below("on-cloud-platform: kubernetes"), "would delete db.url"),
        ("known-profile", file(&format!("{TEST}\ndb.url: u")), "would delete db.url"),
        ("renamed", renamed("orders.yml"), "would delete db.url"),
        ("typo", renamed("application.ym"), "would delete db.url"),
        ("profile-file", renamed("application-prod.yml"), "would delete db.url"),
        (
            "unexpanded",
            json!({"metadata": {"annotations": {"zoobridge.io/expand": null}}}),
            "would delete db.url",
        ),
        ("slash", file("db.url: u\ncors: {'[/**]': a}"), "without the property cors[/**]"),
    ] {
        let path = format!("/config/{name}");
        let limit = format!("{path}/limit");
        let asks = [("path", path.as_str()), ("form", "properties"), ("expand", "true")];
        let first = format!("limit: 0\nmock: false\ndb.url: u\n{TEST}");
        bound.create_labelled(name, &asks, json!({"application.yml": first})).await;
        bound.until_value(&limit, "0").await;
        // An omission of the first sync holds nothing, even if the edit deletes a property that it has too.
        bound
            .merge(
                name,
                json!({"data": {"application.yml": format!("limit: 1\ndb.url: u\n{TEST}\nmore: 1")}}),
            )
            .await;
        bound.until_value(&limit, "1").await;

        bound.merge(name, edit).await;
        let note = bound.event_note(name, "DeletionsHeld", cause).await;
        assert_eq!(bound.value(&limit).await.as_deref(), Some("1"), "{name}");
        assert_eq!(bound.value(&format!("{path}/db.url")).await.as_deref(), Some("u"), "{name}");
        bound.annotate_as_told(name, &note).await;
        eventually(async || bound.value(&limit).await.as_deref() != Some("1")).await;
    }
    bound.merge("slash", file("db.url: v\ncors: {'[/**]': a}")).await;
    bound.until_value("/config/slash/db.url", "v").await;
    // Neither a new profile nor a rollback to a confirmed omission is held.
    for (value, rest) in [("w", TEST), ("v", "cors: {'[/**]': a}")] {
        bound.merge("slash", file(&format!("db.url: {value}\n{rest}"))).await;
        bound.until_value("/config/slash/db.url", value).await;
    }
}
