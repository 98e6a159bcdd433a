//! The Events that say that a Service is published.

use k8s_openapi::api::core::v1::{Event, Service};
use kube::api::{DeleteParams, ListParams};
use kube::{Api, Client};
use zoobridge::dev::local::{Local, RunningBridge};

use crate::world::{DIRECTORY, World, eventually};

/// How often an Event with this reason has occurred for objects of this name.
pub(crate) async fn occurrences(client: &Client, name: &str, reason: &str) -> i32 {
    let events = Api::<Event>::default_namespaced(client.clone()).list(&ListParams::default()).await.unwrap();
    let is_it = |event: &Event| {
        event.involved_object.name.as_deref() == Some(name) && event.reason.as_deref() == Some(reason)
    };
    events
        .into_iter()
        .filter(is_it)
        .map(|event| event.series.and_then(|series| series.count).unwrap_or(1))
        .sum()
}

#[tokio::test]
async fn a_new_request_has_an_event_but_neither_churn_nor_a_restart() {
    let world = World::new().await;
    let client = world.local.client.clone();
    world.service("orders", &[("curator", "")]).await;
    assert_eq!(world.event("orders", "Published").await, "ready endpoints are published in /services/orders");
    world.slice("orders", &[1]).await;
    world.until(DIRECTORY, &["10.0.0.1:8080"]).await;
    // The request is stored, and then the leader is killed.
    eventually(async || world.local.bridge.status().pending == 0 && world.local.bridge.status().znodes == 1)
        .await;
    let config = world.config();
    let store = world.credentials();
    let World { local, eye, dir } = world;
    local.bridge.kill().await;
    let bridge = RunningBridge::start(&config, client.clone(), store).await.unwrap();
    let world = World { local: Local { bridge, ..local }, eye, dir };
    world.slice("orders", &[2]).await;
    world.until(DIRECTORY, &["10.0.0.2:8080"]).await;
    world.annotate("orders", "curator", Some("shop")).await;
    world.event_about("orders", "Published", "/services/shop").await;
    assert_eq!(occurrences(&client, "orders", "Published").await, 2);
    // A re-created Service gets its own Events, even if the bridge sees no gap.
    world.service("stranger", &[("curator", "")]).await;
    world.event("stranger", "NotGranted").await;
    for name in ["orders", "stranger"] {
        Api::<Service>::default_namespaced(client.clone())
            .delete(name, &DeleteParams::default())
            .await
            .unwrap();
        world.service(name, &[("curator", "shop")]).await;
    }
    eventually(async || occurrences(&client, "orders", "Published").await == 3).await;
    eventually(async || occurrences(&client, "stranger", "NotGranted").await == 2).await;
    assert_eq!(occurrences(&client, "stranger", "Published").await, 0);
}
