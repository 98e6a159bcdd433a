//! The Events that say that a binding is in sync.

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
