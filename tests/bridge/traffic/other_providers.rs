//! A share counts the other providers as consumers do: with their warm-up, and with the rules of operators.

use zk_wire::codes::CreateMode;
use zoobridge_io::clock::now_ms;

use super::*;

const TRAFFIC_RULE: &str = "/dubbo/config/dubbo/shop.A::.configurators";

async fn until_verified(world: &World, share: &str) {
    let files = Files::with(&world.local.kube, world.local.zookeeper(), KEYS);
    world.event_about("orders", "TrafficShare", share).await;
    for command in [&["verify"][..], &["explain", "default/orders"]] {
        let (code, text) = files.run(command).await;
        assert!(code == 0 && text.contains(share), "{text}");
    }
    let (code, difference) = files.json(&["diff", "--log", "off"]).await;
    assert_eq!(code, 0, "{difference}");
}

/// Returns the path of the override.
async fn add_override(world: &World, number: u8, query: &str) -> String {
    let url = format!("override://{MACHINES}{number}:20880/shop.A?{query}");
    let path = format!("{RULES}/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC));
    create(&world.eye, &path, "", CreateMode::Persistent).await;
    path
}

#[tokio::test]
async fn pods_warm_up_with_a_restarted_provider_and_keep_their_own_time() {
    let world = start(KEYS).await;
    let _warm = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "20")], &[1]).await;
    until_weights(&world, &["25"]).await;
    world.event_about("orders", "TrafficShare", "UTC, while providers warm up").await;
    let ready = values(&world.eye, PROVIDERS, "timestamp").await;

    // It has half of the weight, so the pod is half warm at its start.
    let started = now_ms() + 3_600_000;
    let restarted = session(world.local.zookeeper()).await;
    register_url(&restarted, 2, &format!("timestamp={started}&warmup=100000")).await;
    let metadata = json!({"dubbo.metadata.revision": "own", "timestamp": started.to_string()});
    let instance =
        json!({"address": "192.0.2.2", "port": 20880, "payload": {"@class": DUBBO3, "metadata": metadata}});
    create(&restarted, &format!("{DIRECTORY}/192.0.2.2:20880"), &instance.to_string(), CreateMode::Ephemeral)
        .await;
    for directory in [PROVIDERS, DIRECTORY] {
        until_values(&world.eye, directory, "warmup", &["200000"]).await;
        assert_eq!(values(&world.eye, directory, "timestamp").await, [(started - 100_000).to_string()]);
    }
    until_verified(&world, "1 pod gets 20 % beside 2 other providers").await;

    let world = restart(world).await;
    world.annotate("orders", "traffic", None).await;
    for directory in [PROVIDERS, DIRECTORY] {
        until_values(&world.eye, directory, "warmup", &["-"]).await;
        assert_eq!(values(&world.eye, directory, "timestamp").await, ready);
    }
}

#[tokio::test]
async fn providers_count_as_the_rules_of_operators_leave_them() {
    let world = start(KEYS).await;
    let _machines = [machine(&world, 1).await, machine(&world, 2).await, machine(&world, 3).await];
    let disabling = add_override(&world, 1, "disabled=true").await;
    application(&world, "orders", &[("traffic", "50")], &[1]).await;
    let until = async |world: &World, by_interface, by_application| {
        until_values(&world.eye, PROVIDERS, "weight", &[by_interface]).await;
        until_values(&world.eye, DIRECTORY, "weight", &[by_application]).await;
    };
    until(&world, "200", "300").await;
    assert_eq!(
        world.eye.exists(PROVIDERS).await.unwrap().unwrap().cversion,
        4,
        "the pod had no other weight"
    );
    assert!(world.eye.exists("/dubbo/config").await.unwrap().is_none());
    until_verified(&world, "1 pod gets 50 % beside 2 other providers").await;

    let rule = |weight: u32| {
        format!(
            "configs: [{{side: consumer, providerAddresses: ['{MACHINES}2:20880'], parameters: {{weight: {weight}}}}}]"
        )
    };
    create(&world.eye, TRAFFIC_RULE, &rule(10), CreateMode::Persistent).await;
    until(&world, "110", "210").await;
    let world = restart(world).await;
    until_verified(&world, "1 pod gets 50 % beside 2 other providers").await;
    world.eye.set(TRAFFIC_RULE, rule(40), -1).await.unwrap();
    until(&world, "140", "240").await;
    for path in [TRAFFIC_RULE, &disabling] {
        world.eye.delete(path, -1).await.unwrap();
    }
    until(&world, "300", "300").await;
}

#[tokio::test]
async fn an_instance_counts_by_the_rules_for_the_versions_that_it_provides() {
    let world = start(KEYS).await;
    let _machines = [machine(&world, 1).await, machine(&world, 2).await];
    let disabled = "configs: [{side: provider, parameters: {disabled: true}}]";
    create(&world.eye, "/dubbo/config/dubbo/shop.A:2:eu.configurators", disabled, CreateMode::Persistent)
        .await;
    application(&world, "orders", &[("traffic", "50")], &[1, 2]).await;
    until_weights(&world, &["100", "100"]).await;

    create(&world.eye, TRAFFIC_RULE, disabled, CreateMode::Persistent).await;
    world.annotate("orders", "traffic", Some("20")).await;
    until_weights(&world, &["25", "25"]).await;
}

#[tokio::test]
async fn the_rules_are_below_the_root_of_the_interfaces() {
    let world = start(&format!("{KEYS}\npaths: {{dubbo: /prod}}")).await;
    for number in [1, 2] {
        let url = format!("/prod/shop.A/providers/dubbo%3A%2F%2F{MACHINES}{number}%3A20880%2Fshop.A");
        create(&world.eye, &url, "", CreateMode::Ephemeral).await;
    }
    let rule =
        format!("configs: [{{side: provider, addresses: [{MACHINES}2], parameters: {{disabled: true}}}}]");
    create(&world.eye, "/prod/config/dubbo/shop.A::.configurators", &rule, CreateMode::Persistent).await;
    world.service("orders", &[("dubbo", "shop.A"), ("traffic", "20")]).await;
    world.slice("orders", &[1]).await;
    until_values(&world.eye, "/prod/shop.A/providers", "weight", &["25"]).await;
}

#[tokio::test]
async fn pods_at_zero_wait_to_replace_a_provider_that_an_operator_disables() {
    let world = start(KEYS).await;
    register_url(&world.eye, 1, "").await;
    world.service("orders", &[("dubbo", "shop.A"), ("traffic", "0")]).await;
    world.slice("orders", &[1]).await;
    until_unlisted(&world, "orders").await;
    add_override(&world, 1, "disabled=true").await;
    world.event_about("orders", "TrafficShare", "may take over if none returns").await;
    // Consumers that skip the override still follow the share.
    world.annotate("orders", "traffic", Some("20")).await;
    until_values(&world.eye, PROVIDERS, "weight", &["25"]).await;
    world.event("orders", "TrafficTakenOver").await;
}

#[tokio::test]
async fn rules_that_the_bridge_may_not_list_delay_no_share() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    for path in [RULES, "/dubbo/config/dubbo"] {
        create(&world.eye, &format!("{path}/other"), "", CreateMode::Persistent).await;
        let acl = vec!["world:anyone:cda".parse().unwrap()];
        world
            .eye
            .request(Request::SetAcl(SetAclRequest { path: path.to_owned(), acl, version: -1 }))
            .await
            .unwrap();
    }
    application(&world, "orders", &[("traffic", "20")], &[1]).await;
    until_weights(&world, &["25"]).await;
}
