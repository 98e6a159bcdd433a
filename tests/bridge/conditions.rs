//! The conditions of a published Service, and whether the other providers of its application may stop.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Service;
use kube::Api;
use kube::api::{Patch, PatchParams};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use zk_client::Session;
use zk_wire::acl::{Acl, perms};
use zk_wire::codes::CreateMode;

use crate::operators::Files;
use crate::traffic::{restart, start};
use crate::verdicts::setup::create;
use crate::world::{World, catch_up, eventually, session};

const RULES: &str =
    "rules: [{formats: [dubbo, spring], names: ['*'], addresses: [pod, custom], shared: true}]";
/// The bridge of these tests runs in the namespace `default`.
const PREFIX: &str = "zoobridge.default.zoobridge.io/";
const REPLACEABLE: &str = "OthersReplaceable";

fn services(world: &World) -> Api<Service> {
    Api::default_namespaced(world.local.client.clone())
}

/// Each condition of `orders` as `STATUS REASON: MESSAGE`, by its type. The bridge's own lack their prefix.
async fn conditions(world: &World) -> BTreeMap<String, String> {
    let all = services(world).get("orders").await.unwrap().status.and_then(|status| status.conditions);
    let described = all.into_iter().flatten().map(|one| {
        (one.type_.replace(PREFIX, ""), format!("{} {}: {}", one.status, one.reason, one.message))
    });
    described.collect()
}

/// Waits for a condition that begins like this, and returns it.
async fn until(world: &World, name: &str, beginning: &str) -> String {
    eventually(async || conditions(world).await.get(name).is_some_and(|one| one.starts_with(beginning)))
        .await;
    conditions(world).await[name].clone()
}

/// Registers a VM in a session of its own.
async fn provide(world: &World, protocol: &str, interface: &str, query: &str) -> Session {
    let session = session(world.local.zookeeper()).await;
    let url = format!("{protocol}://192.0.2.1:20880/{interface}?{query}");
    let path = format!("/dubbo/{interface}/providers/{}", utf8_percent_encode(&url, NON_ALPHANUMERIC));
    create(&session, &path, "", CreateMode::Ephemeral).await;
    session
}

async fn publish(world: &World, interfaces: &str, share: &str) {
    world
        .service("orders", &[("dubbo", interfaces), ("dubbo-application", "orders"), ("traffic", share)])
        .await;
    world.slice("orders", &[1]).await;
}

async fn can_stop(world: &World) -> Value {
    let files = Files::new(&world.local.kube, world.local.zookeeper());
    let server = world.local.zookeeper().to_string();
    files.json(&["explain", "orders", "--server", &server]).await.1["canStop"].clone()
}

#[tokio::test]
async fn conditions_follow_the_request_and_leave_those_of_others_alone() {
    let world = start(RULES).await;
    let _machine = provide(&world, "dubbo", "shop.A", "application=orders").await;
    world.service("orders", &[("dubbo", "shop.A"), ("dubbo-application", "orders"), ("traffic", "0%")]).await;
    let foreign = json!({
        "type": "zoobridge.io/Published", "status": "False", "reason": "Other", "message": "of another installation",
        "lastTransitionTime": "2026-01-01T00:00:00Z",
    });
    let patch = Patch::Strategic(json!({"status": {"conditions": [foreign]}}));
    services(&world).patch_status("orders", &PatchParams::default(), &patch).await.unwrap();
    until(&world, "Published", "False NoEndpoints").await;
    until(&world, REPLACEABLE, "False NoEndpoints").await;

    world.slice("orders", &[1]).await;
    until(&world, "Published", "True Published").await;
    until(&world, "Traffic", "True Applied0: 1 pod gets 0 % beside 1 other provider").await;
    world.annotate("orders", "traffic", Some("50%")).await;
    until(&world, "Traffic", "True Applied50: 1 pod gets 50 % beside 1 other provider").await;
    assert_eq!(world.leaves("/dubbo/shop.A/providers").await.len(), 2, "the znode precedes its condition");
    world.annotate("orders", "traffic", Some("0.05")).await;
    until(&world, "Traffic", "False BadAnnotation").await;
    until(&world, "Published", "True Published").await;

    world.annotate("orders", "traffic", None).await;
    eventually(async || conditions(&world).await.keys().eq(["Published", "zoobridge.io/Published"])).await;
    world.annotate("orders", "dubbo", None).await;
    world.annotate("orders", "dubbo-application", None).await;
    eventually(async || conditions(&world).await.len() == 1).await;
    assert_eq!(conditions(&world).await["zoobridge.io/Published"], "False Other: of another installation");
}

#[tokio::test]
async fn a_share_that_the_znodes_do_not_give_is_not_applied() {
    let world = start(RULES).await;
    let _machine = provide(&world, "dubbo", "shop.A", "application=orders&weight=1").await;
    publish(&world, "shop.A", "5%").await;
    assert!(until(&world, "Traffic", "False TrafficShareIgnored").await.contains("too small or too large"));
    world.annotate("orders", "traffic", Some("50%")).await;
    until(&world, "Traffic", "True Applied50").await;

    // Another Service lists the pod together with a second one.
    world.annotate("orders", "traffic", Some("0%")).await;
    until(&world, "Traffic", "True Applied0").await;
    world.service("all", &[("dubbo", "shop.A"), ("dubbo-application", "orders")]).await;
    world.slice("all", &[1, 2]).await;
    until(&world, "Traffic", "False TrafficShareIgnored").await;
}

#[tokio::test]
async fn spring_cloud_has_applied_a_step_once_it_lists_a_pod() {
    let world = start(RULES).await;
    let payload = json!({"@class": "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"});
    let instance =
        json!({"name": "orders", "id": "vm", "address": "192.0.2.1", "port": 8080, "payload": payload});
    create(&world.eye, "/services/orders/vm", &instance.to_string(), CreateMode::Ephemeral).await;
    world.service("orders", &[("spring", "orders"), ("traffic", "5%")]).await;
    world.slice("orders", &[1, 2]).await;
    assert!(
        until(&world, "Traffic", "False TrafficShareIgnored").await.ends_with("the smallest step is 50%")
    );
    until(&world, REPLACEABLE, "True AllOffered").await;
    for (percent, instances) in [(50, 2), (100, 3)] {
        world.annotate("orders", "traffic", Some(&format!("{percent}%"))).await;
        until(&world, "Traffic", &format!("True Applied{percent}:")).await;
        assert_eq!(world.leaves("/services/orders").await.len(), instances);
    }
}

#[tokio::test]
async fn pods_that_an_operator_has_disabled_replace_nobody() {
    let world = start(RULES).await;
    let _machine = provide(&world, "dubbo", "shop.A", "application=orders").await;
    publish(&world, "shop.A shop.B", "100%").await;
    until(&world, REPLACEABLE, "True AllOffered").await;
    let url = "override://10.0.0.1:8080/shop.A?category=configurators&disabled=true";
    let rule = format!("/dubbo/shop.A/configurators/{}", utf8_percent_encode(url, NON_ALPHANUMERIC));
    create(&world.eye, &rule, "", CreateMode::Persistent).await;
    until(&world, REPLACEABLE, "False OtherProvidersNeeded").await;
}

/// Writes an override or a route of an interface.
async fn steer(world: &World, interface: &str, directory: &str, url: &str) -> String {
    let path = format!("/dubbo/{interface}/{directory}/{}", utf8_percent_encode(url, NON_ALPHANUMERIC));
    create(&world.eye, &path, "", CreateMode::Persistent).await;
    path
}

#[tokio::test]
async fn a_rule_that_may_reserve_calls_for_the_other_providers_gives_no_yes() {
    let world = start(RULES).await;
    let _machine = provide(&world, "dubbo", "shop.A", "application=orders").await;
    let url = "route://0.0.0.0/shop.A?category=routers&rule=%3D%3E+host+%3D+192.0.2.*";
    let route = steer(&world, "shop.A", "routers", url).await;
    publish(&world, "shop.A", "90%").await;
    assert!(until(&world, REPLACEABLE, "Unknown RoutingRules").await.contains("=> host = 192.0.2.*"));
    assert_eq!(can_stop(&world).await["answer"], "unknown");

    world.eye.delete(&route, -1).await.unwrap();
    let tags = "/dubbo/config/dubbo/orders.tag-router";
    create(&world.eye, tags, "tags: [{name: blue, addresses: ['192.0.2.1:20880']}]", CreateMode::Persistent)
        .await;
    world.annotate("orders", "traffic", Some("95%")).await;
    eventually(async || conditions(&world).await[REPLACEABLE].contains("orders.tag-router")).await;
    assert_eq!(can_stop(&world).await["answer"], "unknown");

    world.eye.delete(tags, -1).await.unwrap();
    world.annotate("orders", "traffic", Some("100%")).await;
    until(&world, REPLACEABLE, "True AllOffered").await;
}

#[tokio::test]
async fn overrides_decide_which_other_providers_and_which_siblings_count() {
    let world = start(RULES).await;
    let _first = provide(&world, "dubbo", "shop.A", "application=orders").await;
    let _enabled = provide(&world, "dubbo", "shop.B", "application=orders&disabled=true").await;
    let _replaced = provide(&world, "dubbo", "shop.C", "application=orders").await;
    steer(&world, "shop.B", "configurators", "override://192.0.2.1:20880/shop.B?disabled=false").await;
    steer(&world, "shop.C", "configurators", "override://10.0.0.2:8080/shop.C?disabled=true").await;
    world.service("sibling", &[("dubbo", "shop.C"), ("dubbo-application", "orders")]).await;
    world.slice("sibling", &[2]).await;
    eventually(async || world.leaves("/dubbo/shop.C/providers").await.len() == 2).await;
    publish(&world, "shop.A", "100%").await;
    let answer = until(&world, REPLACEABLE, "False OtherProvidersNeeded").await;
    assert!(answer.ends_with("shop.B (protocol dubbo), shop.C (protocol dubbo)"), "{answer}");
}

#[tokio::test]
async fn an_interface_that_a_new_provider_registers_after_its_first_is_noticed() {
    let world = start(RULES).await;
    publish(&world, "shop.A", "100%").await;
    until(&world, REPLACEABLE, "True NoOtherProviders").await;
    let _first = provide(&world, "dubbo", "shop.A", "application=orders").await;
    until(&world, REPLACEABLE, "True AllOffered").await;
    let _late = provide(&world, "dubbo", "shop.Pay", "application=orders").await;
    assert!(until(&world, REPLACEABLE, "False OtherProvidersNeeded").await.contains("shop.Pay"));
}

#[tokio::test]
async fn neither_more_pods_nor_a_new_leader_rewrite_a_condition() {
    let world = start(RULES).await;
    world.service("orders", &[("dubbo", "shop.A")]).await;
    world.slice("orders", &[1]).await;
    until(&world, "Published", "True").await;
    let erased = Patch::Merge(json!({"status": {"conditions": null}}));
    services(&world).patch_status("orders", &PatchParams::default(), &erased).await.unwrap();
    until(&world, "Published", "True").await;
    let version =
        async |world: &World| services(world).get("orders").await.unwrap().metadata.resource_version;
    let before = version(&world).await;
    world.slice("orders", &[1, 2]).await;
    eventually(async || world.leaves("/dubbo/shop.A/providers").await.len() == 2).await;
    let world = restart(world).await;
    // The queue is in order, so `orders` has been compared once a later Service has its condition.
    world.service("witness", &[("dubbo", "shop.B")]).await;
    let status = async || json!(services(&world).get("witness").await.unwrap().status);
    eventually(async || status().await["conditions"][0].is_object()).await;
    catch_up(&world.local.client).await;
    assert_eq!(version(&world).await, before);
}

#[tokio::test]
async fn what_only_the_other_providers_offer_is_named_until_the_pods_have_it() {
    let world = start(RULES).await;
    let mut machines = Vec::new();
    for (protocol, interface, query) in [
        ("dubbo", "shop.A", "application=orders"),
        ("tri", "shop.A", "application=orders"),
        ("dubbo", "shop.Pay", "application=orders"),
        ("dubbo", "shop.Stock", "application=orders&group=prod"),
        ("dubbo", "shop.Old", "application=orders&disabled=true"),
        ("dubbo", "shop.Cart", "application=orders-cart"),
    ] {
        machines.push(provide(&world, protocol, interface, query).await);
    }
    publish(&world, "shop.A shop.Stock::dev", "0%").await;
    let expected = "only they offer shop.A (protocol tri), shop.Pay (protocol dubbo), shop.Stock (group prod, protocol dubbo)";
    assert!(until(&world, REPLACEABLE, "False OtherProvidersNeeded").await.ends_with(expected));
    world.event_about("orders", "OtherProvidersNeeded", expected).await;

    world.annotate("orders", "traffic", Some("100%")).await;
    until(&world, "Traffic", "True Applied100").await;
    let answer = can_stop(&world).await;
    let missing = answer["missing"].as_array().unwrap().iter();
    let missing = Vec::from_iter(missing.map(|one| json!([one["name"], one["group"], one["protocol"]])));
    let expected = json!([["shop.A", "", "tri"], ["shop.Pay", "", "dubbo"], ["shop.Stock", "prod", "dubbo"]]);
    assert_eq!((&answer["answer"], json!(missing)), (&json!("no"), expected));

    world.annotate("orders", "dubbo", Some("shop.A shop.A?protocol=tri shop.Stock::prod")).await;
    world.service("pay", &[("dubbo", "shop.Pay"), ("dubbo-application", "orders")]).await;
    world.slice("pay", &[1]).await;
    eventually(async || can_stop(&world).await["answer"] == "yes").await;
    until(&world, REPLACEABLE, "True AllOffered").await;
    for machine in machines {
        machine.close().await.unwrap();
    }
    until(&world, REPLACEABLE, "True NoOtherProviders").await;
    assert_eq!(can_stop(&world).await, Value::Null);
}

#[tokio::test]
async fn a_new_share_is_never_answered_by_an_earlier_or_an_incomplete_search() {
    let world = start(RULES).await;
    let _machine = provide(&world, "dubbo", "shop.A", "application=orders").await;
    publish(&world, "shop.A", "50%").await;
    until(&world, REPLACEABLE, "True AllOffered").await;
    let unreadable = Vec::from_iter(Acl::open().into_iter().map(|acl| Acl { perms: perms::CREATE, ..acl }));
    create(&world.eye, "/dubbo/shop.Secret", "", CreateMode::Persistent).await;
    world.eye.create("/dubbo/shop.Secret/providers", "", unreadable, CreateMode::Persistent).await.unwrap();

    world.annotate("orders", "traffic", Some("100%")).await;
    until(&world, "Traffic", "True Applied100").await;
    assert!(conditions(&world).await[REPLACEABLE].starts_with("Unknown"));
    until(&world, REPLACEABLE, "Unknown SearchIncomplete").await;
    assert_eq!(can_stop(&world).await["answer"], "unknown");
}

#[tokio::test]
async fn an_import_that_refuses_the_pods_is_named() {
    let import = |name: &str, keys: &str| {
        format!(
            "{{name: {name}, format: dubbo, root: /dubbo, namespace: default, service: '{name}', {keys}}}"
        )
    };
    for (keys, cause) in [
        ("addresses: [192.0.2.0/24]", "addresses do not include them"),
        ("addresses: [0.0.0.0/0], ports: [20880]", "ports lack 8080"),
    ] {
        let imports = [import("wide", "addresses: [0.0.0.0/0]"), import("narrow", keys)].join(", ");
        let world = start(&format!("{RULES}\nimports: [{imports}]")).await;
        let _machine = provide(&world, "dubbo", "shop.A", "application=orders").await;
        publish(&world, "shop.A", "0%").await;
        let expected =
            format!("the import narrow refuses pods of shop.A (protocol dubbo), because its {cause}");
        assert!(until(&world, REPLACEABLE, "False OtherProvidersNeeded").await.ends_with(&expected));

        world.annotate("orders", "traffic", Some("100%")).await;
        until(&world, "Traffic", "True Applied100").await;
        eventually(async || can_stop(&world).await["imports"] == json!(["narrow"])).await;
        assert_eq!(can_stop(&world).await["answer"], "no");
    }
}
