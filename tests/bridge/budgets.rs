//! Budgets of Services and namespaces.

use std::collections::BTreeSet;

use kube::Api;
use kube::api::DeleteParams;
use zk_client::Session;
use zoobridge::config::Config;
use zoobridge::dev::local::RunningBridge;
use zoobridge_io::zookeeper::CredentialStore;

use crate::sides::Sides;
use crate::world::{DIRECTORY, annotate, event, eventually, leaves, service, session, slice, until};

async fn start(sides: &Sides, store: &CredentialStore, keys: &str) -> RunningBridge {
    let yaml = format!(
        "{{cluster: test, zookeeper: {{connect: '{}', sessionTimeout: 30s}}, {keys}, \
         rules: [{{formats: [curator, dubbo], names: ['*'], addresses: [pod, custom]}}]}}",
        sides.zookeeper()
    );
    RunningBridge::start(&Config::parse(&yaml).unwrap(), sides.client.clone(), store.clone()).await.unwrap()
}

/// The last bytes of the providers' addresses.
async fn providers(eye: &Session, interface: &str) -> BTreeSet<u8> {
    let names = leaves(eye, &format!("/dubbo/{interface}/providers")).await;
    let last_byte = |name: &String| name.split("10.0.0.").nth(1)?.split('%').next()?.parse().ok();
    names.iter().filter_map(last_byte).collect()
}

async fn until_providers(eye: &Session, interface: &str, expected: &[u8]) {
    eventually(async || providers(eye, interface).await == expected.iter().copied().collect()).await;
}

/// A leaf counts about 750 bytes here, so the budget is enough for eight.
///
/// Invariant (publishing): Over budget, only the addition is refused.
#[tokio::test]
async fn a_service_over_budget_keeps_its_endpoints_and_follows_its_pods() {
    let sides = Sides::new().await;
    let client = &sides.client;
    let eye = session(sides.zookeeper()).await;
    let store = CredentialStore::memory();
    let keys = "budgets: {service: 6Ki}";
    let bridge = start(&sides, &store, keys).await;
    service(client, "orders", &[("dubbo", "a.A a.B")]).await;
    slice(client, "orders", &[5, 6, 7, 8]).await;
    until_providers(&eye, "a.B", &[5, 6, 7, 8]).await;

    // Neither new pods nor a new interface displace anything, also after a failover.
    annotate(client, "orders", "dubbo", Some("a.A a.B a.C")).await;
    slice(client, "orders", &[1, 2, 5, 6, 7, 8]).await;
    event(client, "orders", "OverBudget", "raise budgets.service").await;
    bridge.stop().await.unwrap();
    let bridge = start(&sides, &store, keys).await;
    eventually(async || bridge.status().settled && bridge.status().pending == 0).await;
    for (interface, expected) in [("a.A", &[5, 6, 7, 8][..]), ("a.B", &[5, 6, 7, 8]), ("a.C", &[])] {
        assert_eq!(Vec::from_iter(providers(&eye, interface).await), expected, "{interface}");
    }

    // Dead pods go, and each interface gets its share of the new ones.
    slice(client, "orders", &[1, 2, 3, 4]).await;
    for interface in ["a.A", "a.B", "a.C"] {
        eventually(async || {
            let providers = providers(&eye, interface).await;
            providers.len() >= 2 && providers.iter().all(|&last| last <= 4)
        })
        .await;
    }
    eventually(async || bridge.status().pending == 0 && bridge.status().znodes <= 8).await;

    // The remedy works.
    bridge.stop().await.unwrap();
    let bridge = start(&sides, &store, "budgets: {service: 1Mi}").await;
    for interface in ["a.A", "a.B", "a.C"] {
        until_providers(&eye, interface, &[1, 2, 3, 4]).await;
    }
    bridge.stop().await.unwrap();
}

#[tokio::test]
async fn a_full_namespace_refuses_a_new_service_and_still_replaces_endpoints() {
    let sides = Sides::new().await;
    let client = &sides.client;
    let eye = session(sides.zookeeper()).await;
    let bridge = start(&sides, &CredentialStore::memory(), "budgets: {namespace: 3Ki}").await;
    service(client, "orders", &[("dubbo", "a.A")]).await;
    slice(client, "orders", &[1, 2, 3, 4]).await;
    until_providers(&eye, "a.A", &[1, 2, 3, 4]).await;
    service(client, "carts", &[("dubbo", "a.B")]).await;
    slice(client, "carts", &[9]).await;
    event(client, "carts", "OverBudget", "raise budgets.namespace").await;
    slice(client, "orders", &[2, 3, 4, 5]).await;
    until_providers(&eye, "a.A", &[2, 3, 4, 5]).await;
    assert_eq!(providers(&eye, "a.B").await, BTreeSet::new());

    let services = Api::<k8s_openapi::api::core::v1::Service>::default_namespaced(client.clone());
    services.delete("orders", &DeleteParams::default()).await.unwrap();
    until_providers(&eye, "a.A", &[]).await;
    slice(client, "carts", &[8, 9]).await;
    until_providers(&eye, "a.B", &[8, 9]).await;
    bridge.stop().await.unwrap();
}

/// Invariant (publishing): One namespace cannot take the capacity of all sessions.
#[tokio::test]
async fn one_namespace_leaves_session_capacity_for_the_others() {
    let sides = Sides::new().await;
    let client = &sides.client;
    let eye = session(sides.zookeeper()).await;
    let bridge = start(&sides, &CredentialStore::memory(), "sessions: {limit: 1}").await;
    // 2,500 paths of about 410 bytes exceed the session. Long names fill it with fewer znodes, which saves CPU time.
    let suffix = "x".repeat(55);
    let interfaces = Vec::from_iter((0..10).map(|number| format!("a.Api{number}{suffix}"))).join(" ");
    service(client, "big", &[("dubbo", &interfaces)]).await;
    slice(client, "big", &Vec::from_iter(1..=250)).await;
    event(client, "big", "OverBudget", "of its namespace").await;
    eventually(async || bridge.status().pending == 0 && bridge.status().znodes > 2_000).await;

    let mut other = kube::Config::new(format!("http://{}", sides.kube.address()).parse().unwrap());
    other.default_namespace = "kube-public".to_owned();
    let other = kube::Client::try_from(other).unwrap();
    service(&other, "orders", &[("curator", "orders")]).await;
    let pods = Vec::from_iter(100..200);
    slice(&other, "orders", &pods).await;
    let expected = Vec::from_iter(pods.iter().map(|last| format!("10.0.0.{last}:8080")));
    until(&eye, DIRECTORY, &Vec::from_iter(expected.iter().map(String::as_str))).await;
    bridge.stop().await.unwrap();
}
