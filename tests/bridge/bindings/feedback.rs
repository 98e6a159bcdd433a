//! The Events that say that a binding is in sync, and bindings beside tools that apply manifests.

use super::*;
use crate::feedback::occurrences;

#[tokio::test]
async fn a_change_or_the_end_of_a_problem_has_an_event_but_a_restart_has_none() {
    let mut bound = Bound::without_bridge("direction: to-zookeeper").await;
    let client = bound.sides.client.clone();
    let synced =
        async |times| eventually(async || occurrences(&client, "orders", "Synced").await == times).await;
    bound.create(json!({"a": "1"})).await;
    bound.start().await;
    assert_eq!(bound.event("Synced").await, "binding orders: the ConfigMap and /config/orders are in sync");
    bound.kill().await;
    bound.start().await;
    bound.until_metric("zoobridge_leading", 1.0).await;
    bound.is_at_rest().await;
    bound.patch(json!({"a_x2F_b": "1"})).await;
    bound.event("KeyNotBound").await;
    assert_eq!(occurrences(&client, "orders", "Synced").await, 1);
    bound.patch(json!({"a_x2F_b": null})).await;
    synced(2).await;
    bound.patch(json!({"a": "2"})).await;
    synced(3).await;
    assert_eq!(bound.events("Synced").await.len(), 1, "they are one series");
}

#[tokio::test]
async fn a_manifest_can_be_applied_after_a_write_and_after_a_deletion() {
    let mut bound = Bound::without_bridge("direction: both").await;
    let maps = bound.maps();
    let labels = json!({"team": "shop"});
    let annotations = json!({"meta.helm.sh/release-name": "app", "long": "x".repeat(5_000)});
    let metadata = json!({"name": "orders", "labels": labels, "annotations": annotations});
    let manifest = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": {"a": "1"}});
    let apply =
        async || maps.patch("orders", &PatchParams::apply("tool"), &Patch::Apply(&manifest)).await.is_ok();
    assert!(apply().await);
    bound.start().await;
    bound.until(&[("a", "1")]).await;
    bound.set("a", "2").await;
    bound.until(&[("a", "2")]).await;
    eventually(apply).await;
    assert!(bound.event("ChangeUndone").await.contains("has undone the last change in /config/orders"));
    bound.until(&[("a", "1")]).await;
    // The next leader re-creates the ConfigMap.
    bound.kill().await;
    maps.delete("orders", &DeleteParams::default()).await.unwrap();
    bound.start().await;
    bound.until(&[("a", "1")]).await;
    let metadata = maps.get("orders").await.unwrap().metadata;
    assert_eq!(json!(metadata.labels), labels);
    let annotations = Vec::from_iter(metadata.annotations.unwrap().into_keys());
    assert_eq!(annotations, ["meta.helm.sh/release-name", "zoobridge.io/binding"]);
}
