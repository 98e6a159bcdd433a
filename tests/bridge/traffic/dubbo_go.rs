//! Beside a consumer of dubbo-go, a pod's new znode has another timestamp, and precedes the deletion of the old one. A pod
//! that returns to 0 % has weight 0 first.

use zk_wire::codes::CreateMode;

use super::*;

const DUBBO_GO: &str = "dubbo-golang-3.3.0";

/// Waits for the weight of the one pod. Returns its timestamp, and whether the last write has only deleted.
async fn renamed_to(world: &World, weight: &str) -> (String, bool) {
    until_values(&world.eye, PROVIDERS, "weight", &[weight]).await;
    let directory = world.eye.exists(PROVIDERS).await.unwrap().unwrap();
    let created = world.stats(PROVIDERS).await.into_values().map(|stat| stat.czxid).max().unwrap();
    (values(&world.eye, PROVIDERS, "timestamp").await.concat(), directory.pzxid > created)
}

async fn register_consumer(world: &World, release: &str) {
    let url = format!("consumer%3A%2F%2F192.0.2.9%2Fshop.A%3Frelease%3D{release}");
    create(&world.eye, &format!("/dubbo/shop.A/consumers/{url}"), "", CreateMode::Ephemeral).await;
}

#[tokio::test]
async fn a_pod_gets_its_new_znode_first_only_while_dubbo_go_calls_it() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "20")], &[1]).await;
    let (ready, _) = renamed_to(&world, "25").await;
    world.annotate("orders", "traffic", Some("50")).await;
    assert_eq!(renamed_to(&world, "100").await, (ready.clone(), false));

    register_consumer(&world, DUBBO_GO).await;
    let later = |ms: i64| (ready.parse::<i64>().unwrap() + ms).to_string();
    until_values(&world.eye, PROVIDERS, "timestamp", &[&later(1)]).await;
    world.annotate("orders", "traffic", Some("20")).await;
    assert_eq!(renamed_to(&world, "25").await, (later(2), true));

    let world = restart(world).await;
    let (code, difference) =
        Files::with(&world.local.kube, world.local.zookeeper(), KEYS).json(&["diff", "--log", "off"]).await;
    assert_eq!(code, 0, "{difference}");

    let _second = machine(&world, 2).await;
    assert_eq!(renamed_to(&world, "50").await, (later(1), true));
    world.annotate("orders", "traffic", None).await;
    assert_eq!(renamed_to(&world, "-").await, (ready, true));
}

/// A pod at 20 % beside the VM of the returned session. dubbo-go calls it, and Java in this release.
async fn called_pod(java_release: &str) -> (World, Session) {
    let world = start(KEYS).await;
    let machine = machine(&world, 1).await;
    register_consumer(&world, java_release).await;
    application(&world, "orders", &[("traffic", "20")], &[1]).await;
    let (ready, _) = renamed_to(&world, "25").await;
    register_consumer(&world, DUBBO_GO).await;
    let shifted = (ready.parse::<i64>().unwrap() + 1).to_string();
    until_values(&world.eye, PROVIDERS, "timestamp", &[&shifted]).await;
    (world, machine)
}

#[tokio::test]
async fn a_pod_returns_to_zero_through_weight_0_unless_a_consumer_would_keep_calling_it() {
    // The rename to weight 0 is a create and a deletion. The last deletion follows in any case.
    let cases = [("2.7.23", 3), ("3.3.6", 1)].map(async |(release, expected_changes)| {
        let (world, _machine) = called_pod(release).await;
        let changes = async || world.eye.exists(PROVIDERS).await.unwrap().unwrap().cversion;
        let before = changes().await;
        world.annotate("orders", "traffic", Some("0")).await;
        until_unlisted(&world, "orders").await;
        assert_eq!(changes().await - before, expected_changes, "beside {release}");
    });
    futures::future::join_all(cases).await;
}

#[tokio::test]
async fn a_pod_at_weight_0_waits_for_the_last_provider_like_an_unlisted_one() {
    let (world, machine) = called_pod("2.7.23").await;
    world.annotate("orders", "traffic", Some("0")).await;
    until_values(&world.eye, PROVIDERS, "weight", &["0"]).await;
    machine.close().await.unwrap();
    eventually(async || leaves(&world.eye, PROVIDERS).await.is_empty()).await;
}
