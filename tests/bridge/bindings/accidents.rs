//! Bindings after accidents: re-created and restored sides, recursive deletes, and a second writer.

use super::*;
use crate::sides::{kubernetes, restore_without_sessions, server_at};

impl Bound {
    /// The revisions, as `config log` lists them.
    async fn revisions(&self, files: &Files) -> Vec<u64> {
        let (_, log) = files.json(&["config", "log", "orders"]).await;
        log.as_array().unwrap().iter().map(|line| line["revision"].as_u64().unwrap()).collect()
    }

    /// Replaces the server with an empty one at the same address, while the bridge runs.
    async fn wipe(mut self) -> Bound {
        let address = self.sides.zookeeper();
        self.sides.server.stop().await.unwrap();
        self.sides.server = server_at(address, &self.sides.dir.path().join("wiped")).await;
        self.eye = session(address).await;
        self
    }
}

/// Invariant (bindings): After one side is wiped, restored or re-created, the other keeps its values.
#[tokio::test]
async fn a_recreated_replaced_or_older_configmap_deletes_and_overwrites_nothing() {
    for (accident, reason) in [("re-created", "Recreated"), ("replaced", "Restored"), ("older", "Restored")] {
        let mut bound = Bound::new("direction: both, wins: kubernetes").await;
        bound.set("timeout", "1000").await;
        bound.until(&[("timeout", "1000")]).await;
        let mut old = bound.maps().get("orders").await.unwrap();
        bound.set("timeout", "5000").await;
        bound.set("rule", "new").await;
        bound.until(&[("rule", "new"), ("timeout", "5000")]).await;
        bound.until_closed().await;
        bound.kill().await;
        if accident == "re-created" {
            bound.maps().delete("orders", &DeleteParams::default()).await.unwrap();
            bound.create(json!({"timeout": "1000"})).await;
        } else {
            old.metadata.resource_version =
                bound.maps().get("orders").await.unwrap().metadata.resource_version;
            old.metadata.annotations.take_if(|_| accident == "replaced");
            bound.maps().replace("orders", &PostParams::default(), &old).await.unwrap();
        }
        bound.start().await;
        assert!(bound.event(reason).await.contains("differing keys are left unchanged"), "{accident}");
        assert!(bound.event("Undecided").await.contains("key timeout:"), "{accident}");
        assert_eq!(json!(bound.znodes().await), json!({"rule": "new", "timeout": "5000"}), "{accident}");
        assert_eq!(json!(bound.config_map().await), json!({"rule": "new", "timeout": "1000"}), "{accident}");
        // The revision before the accident is the remedy.
        let files = bound.files("direction: both, wins: kubernetes");
        let before = bound.revisions(&files).await[1].to_string();
        assert_eq!(files.run(&["config", "rollback", "orders", &before, "--yes"]).await.0, 0);
        bound.until(&[("rule", "new"), ("timeout", "5000")]).await;
    }
}

#[tokio::test]
async fn a_mass_deletion_is_held_across_a_failover_until_it_is_reverted_or_confirmed() {
    let mut bound = Bound::new("direction: both").await;
    let files = bound.files("direction: both");
    let all = numbered(20);
    bound.create(json!(all)).await;
    eventually(async || bound.znodes().await == all).await;
    let deletes = all
        .keys()
        .skip(2)
        .map(|key| WriteOp::Delete(DeleteRequest { path: format!("{ROOT}/{key}"), version: -1 }));
    bound.eye.multi(deletes.collect()).await.unwrap();
    assert!(bound.event("DeletionsHeld").await.contains("18 of 20 keys"));
    bound.until_metric("zoobridge_held_deletions{kind=\"binding\"}", 18.0).await;
    bound.kill().await;
    bound.start().await;
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    assert_eq!(bound.config_map().await, all);
    // The remedy, as `explain` prints it.
    let (_, explained) = files.run(&["explain", OBJECT]).await;
    let remedy = explained.split('`').find(|part| part.contains("rollback")).unwrap();
    assert_eq!(files.run(&remedy.split(' ').skip(1).collect::<Vec<_>>()).await.0, 0);
    bound.until_metric("zoobridge_held_deletions{kind=\"binding\"}", 0.0).await;
    assert_eq!((&bound.config_map().await, &bound.znodes().await), (&all, &all));

    bound.patch(Value::Null).await;
    eventually(async || files.run(&["confirm"]).await.1.contains("20 of 20 keys")).await;
    assert_eq!(bound.znodes().await, all);
    let (code, text) = files.run(&["confirm", "binding/orders"]).await;
    assert_eq!(code, 0, "{text}");
    bound.until(&[]).await;
}

#[tokio::test]
async fn a_recursive_delete_does_not_empty_the_configmap() {
    let bound = Bound::new("direction: both").await;
    let all = numbered(20);
    bound.create(json!(all)).await;
    eventually(async || bound.znodes().await == all).await;
    for key in all.keys() {
        bound.eye.delete(&format!("{ROOT}/{key}"), -1).await.unwrap();
        tokio::time::sleep(Duration::from_millis(30)).await;
    }
    bound.eye.delete(ROOT, -1).await.unwrap();
    assert!(bound.event("Recreated").await.contains(ROOT));
    // All keys stay, unless this test was suspended between two deletions.
    let kept = bound.config_map().await;
    assert!(kept.len() >= 10, "{kept:?}");
    assert_eq!(bound.znodes().await, kept);
}

#[tokio::test]
async fn a_burst_of_changes_does_not_prune_the_state_before_it() {
    let bound = Bound::new("direction: to-zookeeper").await;
    bound.create(json!({"a": "0"})).await;
    bound.until(&[("a", "0")]).await;
    for value in (1..=62).map(|value| value.to_string()) {
        bound.patch(json!({"a": value})).await;
        bound.until(&[("a", &value)]).await;
    }
    let (code, text) =
        bound.files("direction: to-zookeeper").run(&["config", "rollback", "orders", "1", "--yes"]).await;
    assert_eq!(code, 0, "{text}");
    bound.until(&[("a", "0")]).await;
}

#[tokio::test]
async fn large_revisions_are_pruned_by_size() {
    let bound = Bound::new("direction: to-zookeeper").await;
    bound.create(json!({})).await;
    let path = format!("{ROOT}/a");
    for version in 0..6 {
        bound.patch(json!({"a": version.to_string().repeat(900_000)})).await;
        eventually(async || {
            bound.eye.exists(&path).await.unwrap().is_some_and(|stat| stat.version == version)
        })
        .await;
    }
    let files = bound.files("direction: to-zookeeper");
    eventually(async || bound.revisions(&files).await.len() < 6).await;
    let kept = bound.revisions(&files).await;
    assert!(kept.starts_with(&[6, 5]) && kept.len() > 3, "{kept:?}");
}

/// Invariant (bindings): Two writers on one path do not loop.
#[tokio::test]
async fn two_clusters_on_one_path_stop_writing_and_an_event_names_the_other() {
    let bound = Bound::new("direction: to-zookeeper").await;
    bound.create(json!({"a": "20"})).await;
    bound.until(&[("a", "20")]).await;
    let (kube, client) = kubernetes().await;
    let theirs: Api<ConfigMap> = Api::default_namespaced(client.clone());
    let object =
        serde_json::from_value(json!({"metadata": {"name": "orders"}, "data": {"a": "50"}})).unwrap();
    theirs.create(&PostParams::default(), &object).await.unwrap();
    let config = yaml(&bound.sides, "direction: to-zookeeper").replace("cluster: test", "cluster: shop-us");
    let _other =
        RunningBridge::start(&Config::parse(&config).unwrap(), client.clone(), CredentialStore::memory())
            .await
            .unwrap();
    // The other bridge has replaced a value first, so it is the first to stop.
    eventually(async || !events(&client, "OtherWriter").await.is_empty()).await;
    let reported = events(&client, "OtherWriter").await;
    assert!(matches!(&reported[..], [one] if one.contains("binding orders of cluster test")), "{reported:?}");
    let (value, stat) = bound.eye.get(&format!("{ROOT}/a")).await.unwrap().unwrap();
    assert_eq!((&value[..], stat.version), (&b"20"[..], 6));
    bound.is_at_rest().await;
    let files = Files::whole(&kube, &config);
    assert!(files.run(&["explain", OBJECT]).await.1.contains("refused (OtherWriter)"));
    bound.patch(json!({"a": "50"})).await;
    eventually(async || !files.run(&["explain", OBJECT]).await.1.contains("refused")).await;
}

#[tokio::test]
async fn a_wiped_zookeeper_gets_its_keys_again() {
    let bound = Bound::new("direction: both").await;
    bound.create(json!({"a": "1"})).await;
    bound.set("b", "2").await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    let bound = bound.wipe().await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    assert!(bound.event("Restored").await.contains("lost the history"));
    bound.set("b", "3").await;
    bound.until(&[("a", "1"), ("b", "3")]).await;
}

#[tokio::test]
async fn keys_that_a_wiped_zookeeper_lacks_have_an_event() {
    let bound = Bound::new("direction: to-kubernetes").await;
    bound.set("a", "1").await;
    bound.set("b", "2").await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    let bound = bound.wipe().await;
    bound.set("a", "1").await;
    bound.event("Orphaned").await;
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    bound.set("b", "3").await;
    bound.until(&[("a", "1"), ("b", "3")]).await;
    bound.until_metric("zoobridge_bindings_unequal", 0.0).await;
}

#[tokio::test]
async fn a_damaged_history_stops_no_binding() {
    let bound = Bound::new("direction: both").await;
    bound.create(json!({"a": "1"})).await;
    bound.until(&[("a", "1")]).await;
    bound.until_closed().await;
    let bridge = bound.session_as("bridge:secret").await;
    let texts = "/zoobridge/test/bindings/orders/texts";
    let names = bridge.children(texts).await.unwrap().unwrap().0;
    let paths = names.iter().map(|name| format!("{texts}/{name}")).chain([texts.to_owned()]);
    bridge
        .multi(paths.map(|path| WriteOp::Delete(DeleteRequest { path, version: -1 })).collect())
        .await
        .unwrap();
    bound.patch(json!({"b": "2"})).await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    let files = bound.files("direction: both");
    let revisions = bound.revisions(&files).await;
    assert!(!revisions.contains(&1), "{revisions:?}");
    assert_eq!(files.run(&["config", "rollback", "orders", &revisions[0].to_string()]).await.0, 0);
}

#[tokio::test]
async fn a_restore_that_ends_all_sessions_loses_no_key() {
    let directions = ["both, wins: zookeeper", "to-zookeeper", "to-kubernetes"];
    for (direction, is_stopped) in
        directions.into_iter().flat_map(|direction| [(direction, false), (direction, true)])
    {
        let mut bound = Bound::without_bridge(&format!("direction: {direction}")).await;
        let write = async |bound: &Bound, key: &str, value: &str| {
            if direction == "to-zookeeper" {
                bound.patch(json!({key: value})).await;
            } else {
                bound.set(key, value).await;
            }
        };
        bound.create(json!({})).await;
        write(&bound, "a", "1").await;
        bound.start().await;
        bound.until(&[("a", "1")]).await;
        bound.until_closed().await;
        let last = bound.eye.set("/", "", -1).await.unwrap().mzxid;
        write(&bound, "a", "2").await;
        write(&bound, "b", "2").await;
        let latest = [("a", "2"), ("b", "2")];
        bound.until(&latest).await;
        bound.until_closed().await;

        if is_stopped {
            bound.kill().await;
        }
        let dir = tempfile::tempdir().unwrap();
        bound.sides.server =
            restore_without_sessions(bound.sides.server, bound.sides.dir.path(), last, dir.path()).await;
        bound.eye = session(bound.sides.zookeeper()).await;
        if is_stopped {
            assert_eq!(bound.znodes().await, [("a".to_owned(), "1".to_owned())].into());
            bound.start().await;
        }
        if direction == "to-kubernetes" {
            // ZooKeeper is the source, so its restored values apply.
            eventually(async || bound.config_map().await["a"] == "1").await;
            assert!(bound.event("Restored").await.contains("restored from a backup"));
            assert_eq!(bound.config_map().await["b"], "2");
        } else {
            bound.until(&latest).await;
        }
    }
}
