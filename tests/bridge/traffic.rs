//! `zoobridge.io/traffic`: the znodes that give the pods their share, and what the team is told.

mod dubbo_go;
mod other_providers;
mod other_writers;
mod rule_items;
mod steps;

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::Event;
use kube::Api;
use kube::api::ListParams;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::{Value, json};
use zk_client::Session;
use zk_wire::codes::CreateMode;
use zk_wire::ids::SessionId;
use zk_wire::request::{Request, SetAclRequest};
use zoobridge::dev::local::{Local, RunningBridge};
use zoobridge_config::Config;
use zoobridge_model::format::Format;

use crate::exports::{GATE, STAGING, Shop};
use crate::operators::Files;
use crate::verdicts::setup::create;
use crate::world::{DIRECTORY, World, annotate, catch_up, event, eventually, leaves, session};

const KEYS: &str = "rules: [{formats: [dubbo, dubbo3, spring, hostport], names: ['*'], addresses: [pod, custom], \
                    parameters: ['*', dubbo3Instance], shared: true}]";
const PROVIDERS: &str = "/dubbo/shop.A/providers";
const RULES: &str = "/dubbo/shop.A/configurators";
const DUBBO3: &str = "org.apache.dubbo.registry.zookeeper.ZookeeperInstance";
const SPRING: &str = "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance";
const IGNORED: &str = "TrafficShareIgnored";
/// The addresses of VMs begin with it.
const MACHINES: &str = "192.0.2.";

fn config(connect: &str, keys: &str) -> Config {
    Config::parse(&format!("cluster: test\nzookeeper: {{connect: '{connect}', sessionTimeout: 30s}}\n{keys}"))
        .unwrap()
}

pub(crate) async fn start(keys: &str) -> World {
    let dir = tempfile::tempdir().unwrap();
    let options = kube_dev::Options { workloads: false, ..kube_dev::Options::default() };
    let local = Local::start(dir.path(), options, config("replaced", keys)).await.unwrap();
    let eye = session(local.zookeeper()).await;
    World { local, eye, dir }
}

/// Kills the bridge, starts another one, and checks that it rewrites nothing.
pub(crate) async fn restart(world: World) -> World {
    let stats = async |world: &World| {
        catch_up(&world.local.client).await;
        eventually(async || world.local.bridge.status().pending == 0).await;
        [world.stats(PROVIDERS).await, world.stats(RULES).await, world.stats(DIRECTORY).await]
    };
    let before = stats(&world).await;
    let config = config(&world.local.zookeeper().to_string(), KEYS);
    let credentials = world.credentials();
    let World { local, eye, dir } = world;
    local.bridge.kill().await;
    let bridge = RunningBridge::start(&config, local.client.clone(), credentials).await.unwrap();
    let world = World { local: Local { bridge, ..local }, eye, dir };
    assert_eq!(stats(&world).await, before);
    world
}

/// Publishes pods as the application `orders`, by interface and by application.
async fn application(world: &World, service: &str, more: &[(&str, &str)], pods: &[u8]) {
    let formats = [("dubbo", "shop.A"), ("dubbo3", "shop.A"), ("dubbo3-application", "orders")];
    world.service(service, &[&formats, more].concat()).await;
    world.slice(service, pods).await;
}

async fn register_url(session: &Session, number: u8, query: &str) {
    let url = format!("dubbo://{MACHINES}{number}:20880/shop.A?application=orders&{query}");
    let path = format!("{PROVIDERS}/{}", utf8_percent_encode(&url, const { &NON_ALPHANUMERIC.remove(b'.') }));
    create(session, &path, "", CreateMode::Ephemeral).await;
}

async fn register_instance(session: &Session, directory: &str, address: &str, class: &str) {
    let endpoints = r#"[{"port":20880,"protocol":"dubbo"}]"#;
    let payload = json!({"@class": class, "metadata": {"dubbo.metadata.revision": "own", "dubbo.endpoints": endpoints}});
    let id = format!("{address}:20880");
    let instance = json!({"name": "orders", "id": id, "address": address, "port": 20880, "payload": payload});
    create(session, &format!("{directory}/{id}"), &instance.to_string(), CreateMode::Ephemeral).await;
}

/// A VM with a URL and an instance.
async fn machine(world: &World, number: u8) -> Session {
    let session = session(world.local.zookeeper()).await;
    register_url(&session, number, "").await;
    register_instance(&session, DIRECTORY, &format!("{MACHINES}{number}"), DUBBO3).await;
    session
}

/// A parameter or a metadata value of each pod, in the order of their addresses; `-` if it has none.
async fn values(eye: &Session, directory: &str, key: &str) -> Vec<String> {
    let mut all = Vec::new();
    for name in leaves(eye, directory).await.iter().filter(|name| !name.contains(MACHINES)) {
        let url = percent_decode_str(name).decode_utf8().unwrap();
        let parameters: BTreeMap<_, _> =
            url.split('&').filter_map(|parameter| parameter.split_once('=')).collect();
        let data = eye.get(&format!("{directory}/{name}")).await.unwrap().unwrap_or_default().0;
        let instance: Value = serde_json::from_slice(&data).unwrap_or_default();
        all.push(
            parameters
                .get(key)
                .copied()
                .or(instance["payload"]["metadata"][key].as_str())
                .unwrap_or("-")
                .to_owned(),
        );
    }
    all
}

#[track_caller]
pub(crate) fn until_values(
    eye: &Session,
    directory: &str,
    key: &str,
    expected: &[&str],
) -> impl Future<Output = ()> {
    eventually(async move || values(eye, directory, key).await == expected)
}

/// Waits for these weights by interface and by application.
#[track_caller]
fn until_weights(World { eye, .. }: &World, expected: &[&str]) -> impl Future<Output = ()> {
    eventually(async move || {
        values(eye, PROVIDERS, "weight").await == expected
            && values(eye, DIRECTORY, "weight").await == expected
    })
}

/// Waits until the bridge has planned the pods of a Service at 0 %, and no pod has a znode.
async fn until_unlisted(world: &World, service: &str) {
    world.event_about(service, "TrafficShare", "0 % beside").await;
    until_weights(world, &[]).await;
}

/// The wait itself is tested on a virtual clock, in the controllers and in the simulation.
#[tokio::test]
async fn pods_at_zero_have_no_znodes_and_wait_for_the_last_provider_until_their_share_is_raised() {
    let world = start(KEYS).await;
    for query in ["disabled=true", "dubbo.tag=blue", "version=2"] {
        register_url(&world.eye, 9, query).await;
    }
    let first = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "0%")], &[1]).await;
    world.event_about("orders", "TrafficShare", "1 pod gets 0 % beside 1 other provider").await;
    let rules = world.stats(RULES).await;
    assert_eq!(Vec::from_iter(rules.values().map(|rule| rule.ephemeral_owner)), [SessionId::NONE]);
    let world = restart(world).await;

    first.close().await.unwrap();
    world.event_about("orders", "TrafficShare", "may take over if none returns within 30 s").await;
    let files = Files::with(&world.local.kube, world.local.zookeeper(), KEYS);
    let (_, explained) = files.run(&["explain", "default/orders"]).await;
    assert!(explained.contains("unknown: 10.0.0.1 is at 0 %, and takes over 30 s after"), "{explained}");
    let world = restart(world).await;
    for (directory, changes) in [(PROVIDERS, 5), (DIRECTORY, 2)] {
        let stat = world.eye.exists(directory).await.unwrap().unwrap();
        assert_eq!(stat.cversion, changes, "only VMs have come and gone in {directory}");
    }

    world.annotate("orders", "traffic", Some("1")).await;
    until_weights(&world, &["100"]).await;
    world.event("orders", "TrafficTakenOver").await;
    // Pods that serve alone never stop.
    world.annotate("orders", "traffic", Some("0")).await;
    until_values(&world.eye, PROVIDERS, "zoobridge.traffic", &["0"]).await;
    let world = restart(world).await;

    let _second = machine(&world, 2).await;
    until_weights(&world, &[]).await;
    world.slice("orders", &[]).await;
    let world = restart(world).await;
    assert_eq!(world.stats(RULES).await, rules, "the rule stays, whatever pods and providers there are");
    world.annotate("orders", "traffic", None).await;
    world.until(RULES, &[]).await;
}

#[tokio::test]
async fn a_canary_gets_only_its_share_beside_a_forgotten_zero() {
    let world = start(KEYS).await;
    application(&world, "orders", &[("traffic", "0%")], &[1, 2]).await;
    until_weights(&world, &["100"; 2]).await;
    let stable = world.stats(PROVIDERS).await;
    // With a smaller share, the canary would wait for its weight while the stable pods warm up.
    application(&world, "orders-canary", &[("traffic", "30%")], &[9]).await;
    until_weights(&world, &["100", "100", "85"]).await;
    world.event_about("orders-canary", "TrafficShare", "1 pod gets 29.8 % beside 2 other providers").await;
    world.event_about("orders", "TrafficShare", "2 pods get 70.2 % beside 1 other provider").await;
    world.event("orders", "TrafficTakenOver").await;
    let world = restart(world).await;
    let all = world.stats(PROVIDERS).await;
    assert!(stable.keys().all(|name| all.contains_key(name)), "the stable pods keep their znodes");

    world.annotate("orders-canary", "traffic", Some("100%")).await;
    until_values(&world.eye, PROVIDERS, "zoobridge.traffic", &["1000000"]).await;
    until_weights(&world, &["100"]).await;
}

#[tokio::test]
async fn the_oldest_service_does_not_wait_while_a_canary_would_get_all_calls() {
    let world = start(KEYS).await;
    let machine = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "0%")], &[1]).await;
    until_unlisted(&world, "orders").await;
    application(&world, "orders-canary", &[("traffic", "20%")], &[9]).await;
    until_weights(&world, &["25"]).await;

    machine.close().await.unwrap();
    until_weights(&world, &["100", "25"]).await;
    for event in Api::<Event>::default_namespaced(world.local.client.clone())
        .list(&ListParams::default())
        .await
        .unwrap()
    {
        assert!(!event.message.unwrap_or_default().contains("if none returns"));
    }
}

#[tokio::test]
async fn a_misspelled_prefix_gives_a_new_service_no_calls() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    let create = async |service: &str, name: &str, pod| {
        let annotations = json!({"zoobridge.io/dubbo": "shop.A", name: "0%"});
        let object = json!({
            "apiVersion": "v1", "kind": "Service", "spec": {"ports": [{"name": "http", "port": 80}]},
            "metadata": {"namespace": "default", "name": service, "annotations": annotations},
        });
        world.local.kube.apply_manifests(&object.to_string()).unwrap();
        world.slice(service, &[pod]).await;
    };
    for (pod, name) in (1..).zip(["zoobrige.io/traffic", "zoobridge.com/traffic", "zoobridge/traffic"]) {
        let service = format!("orders-{pod}");
        create(&service, name, pod).await;
        let message = format!("unknown annotation {name}; did you mean zoobridge.io/traffic?");
        world.event_about(&service, "UnknownAnnotation", &message).await;
        until_unlisted(&world, &service).await;
    }
    create("stock", "example.com/traffic", 9).await;
    until_values(&world.eye, PROVIDERS, "weight", &["-"]).await;
}

#[tokio::test]
async fn a_misspelled_name_gives_a_new_service_no_calls() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    for (pod, name) in
        (1..).zip(["trafic", "traffik", "Traffic", "dubbo-traffic", "dubbo-trafic", "outside.traffic"])
    {
        let service = format!("orders-{pod}");
        application(&world, &service, &[(name, "5%")], &[pod]).await;
        until_unlisted(&world, &service).await;
    }
    // A view may have any name.
    world.service("stock", &[("traffic.dubbo", "shop.A")]).await;
    world.slice("stock", &[9]).await;
    until_values(&world.eye, PROVIDERS, "weight", &["-"]).await;
}

#[tokio::test]
async fn a_service_with_only_instances_does_not_take_the_calls_of_providers_without_any() {
    let world = start(KEYS).await;
    register_url(&world.eye, 1, "release=2.7.23").await;
    world.service("orders", &[("dubbo3", "shop.A"), ("traffic", "0%")]).await;
    world.slice("orders", &[1]).await;
    until_unlisted(&world, "orders").await;
    let files = Files::with(&world.local.kube, world.local.zookeeper(), KEYS);
    let (code, difference) = files.json(&["diff", "--log", "off"]).await;
    assert_eq!(code, 0, "{difference}");
    world.annotate("orders", "traffic", Some("5%")).await;
    world.event_about("orders", IGNORED, "have no instance").await;
    assert_eq!(world.eye.exists(DIRECTORY).await.unwrap().unwrap().cversion, 0);
}

/// A Service with 20 interfaces whose URLs have 3 kB.
async fn large_service(world: &World, name: &str, more: &[(&str, &str)], pods: &[u8]) {
    let interfaces = Vec::from_iter((0..20).map(|number| format!("shop.{name}{number}"))).join(",");
    let parameters = format!("owner={}", "x".repeat(3_000));
    world
        .service(name, &[&[("dubbo", &*interfaces), ("dubbo-parameters", &*parameters)], more].concat())
        .await;
    world.slice(name, pods).await;
}

/// Publishes pods that each take 60 kB of the sessions. One namespace may not fill those.
fn fill_from_another_namespace(world: &World, pods: u8) {
    let interfaces = Vec::from_iter((0..20).map(|number| format!("pay.Api{number}"))).join(",");
    let annotations = json!({"zoobridge.io/dubbo": interfaces, "zoobridge.io/dubbo-parameters": format!("owner={}", "x".repeat(3_000))});
    let endpoints = Vec::from_iter((1..=pods).map(|last| json!({"addresses": [format!("10.1.0.{last}")]})));
    let objects = [
        json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "pay"}}),
        json!({
            "apiVersion": "v1", "kind": "Service", "metadata": {"namespace": "pay", "name": "pay", "annotations": annotations},
            "spec": {"ports": [{"port": 80}]},
        }),
        json!({
            "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
            "metadata": {"namespace": "pay", "name": "pay", "labels": {"kubernetes.io/service-name": "pay"}},
            "endpoints": endpoints, "ports": [{"port": 80}],
        }),
    ];
    world.local.kube.apply_manifests(&objects.map(|object| object.to_string()).join("\n---\n")).unwrap();
}

#[tokio::test]
async fn with_full_sessions_shares_change_and_pods_take_over() {
    let keys = "sessions: {limit: 1}
rules: [{formats: [dubbo], names: ['*'], addresses: [pod, custom], \
                parameters: ['*'], shared: true}]";
    let world = start(keys).await;
    let machines = session(world.local.zookeeper()).await;
    let directories =
        |name: &'static str| (0..20).map(move |number| format!("/dubbo/shop.{name}{number}/providers"));
    for directory in directories("orders").chain(directories("stock")) {
        let url = format!("dubbo%3A%2F%2F{MACHINES}1%3A20880%2F{}", directory.split('/').nth(2).unwrap());
        create(&machines, &format!("{directory}/{url}"), "", CreateMode::Ephemeral).await;
    }
    let until_all = async |name, weights: &[&str]| {
        for directory in directories(name) {
            until_values(&world.eye, &directory, "weight", weights).await;
        }
    };
    large_service(&world, "orders", &[("traffic", "50%")], &[1, 2]).await;
    large_service(&world, "stock", &[("traffic", "0%")], &[3, 4]).await;
    until_all("orders", &["50"; 2]).await;
    world.event_about("stock", "TrafficShare", "2 pods get 0 %").await;
    // A team in another namespace asks for more than is left.
    fill_from_another_namespace(&world, 13);
    eventually(async || world.local.bridge.status().refused == 1).await;

    world.annotate("orders", "traffic", Some("80%")).await;
    until_all("orders", &["200"; 2]).await;
    world.annotate("orders", "traffic", Some("0%")).await;
    until_all("orders", &[]).await;
    machines.close().await.unwrap();
    for name in ["stock", "orders"] {
        world.annotate(name, "traffic", Some("100%")).await;
        until_all(name, &["100"; 2]).await;
    }
}

#[tokio::test]
async fn a_takeover_that_would_not_fit_is_reported_in_advance() {
    let keys = "sessions: {limit: 1}
rules: [{formats: [dubbo], names: ['*'], addresses: [pod, custom], parameters: ['*'], shared: true}]";
    let world = start(keys).await;
    for number in 0..20 {
        let url = format!("dubbo%3A%2F%2F{MACHINES}1%3A20880%2Fshop.stock{number}");
        create(&world.eye, &format!("/dubbo/shop.stock{number}/providers/{url}"), "", CreateMode::Ephemeral)
            .await;
    }
    fill_from_another_namespace(&world, 12);
    for number in 0..20 {
        let directory = format!("/dubbo/pay.Api{number}/providers");
        eventually(async || world.leaves(&directory).await.len() == 12).await;
    }
    large_service(&world, "stock", &[("traffic", "0%")], &[1, 2, 3, 4]).await;
    world.event_about("stock", "OverBudget", "too full for the pods at 0 % to take over").await;
}

#[tokio::test]
async fn a_refused_takeover_is_missing_and_is_not_reported_as_done() {
    let world = start(KEYS).await;
    world.service("orders", &[("dubbo", "shop.A")]).await;
    world.slice("orders", &[1]).await;
    until_values(&world.eye, PROVIDERS, "weight", &["-"]).await;
    world.service("canary", &[("dubbo", "shop.A"), ("traffic", "0")]).await;
    world.slice("canary", &[9]).await;
    world.event_about("canary", "TrafficShare", "0 % beside 1 other provider").await;
    let acl = vec!["world:anyone:dra".parse().unwrap()];
    world
        .eye
        .request(Request::SetAcl(SetAclRequest { path: PROVIDERS.to_owned(), acl, version: -1 }))
        .await
        .unwrap();

    world.slice("orders", &[]).await;
    world.event("canary", "Rejected").await;
    world.until(PROVIDERS, &[]).await;
    eventually(async || world.local.bridge.status().missing == 1).await;
    let files = Files::with(&world.local.kube, world.local.zookeeper(), KEYS);
    assert_eq!(files.json(&["verify", "--within", "0s", "--log", "off"]).await.0, 3);
    let (_, explained) = files.run(&["explain", "default/canary"]).await;
    assert!(!explained.contains("have taken over"), "{explained}");
    let events = Api::<Event>::default_namespaced(world.local.client.clone());
    for event in events.list(&ListParams::default()).await.unwrap() {
        assert_ne!(event.reason.as_deref(), Some("TrafficTakenOver"));
        assert!(!event.message.unwrap_or_default().contains("gets 100 %"));
    }
}

#[tokio::test]
async fn the_share_follows_the_annotation_the_pods_and_the_other_providers() {
    let world = start(KEYS).await;
    let _first = machine(&world, 1).await;
    let second = machine(&world, 2).await;
    application(
        &world,
        "orders",
        &[("traffic", " 5 %"), ("dubbo-parameters", "weight=7&pay.weight=9")],
        &[1, 2],
    )
    .await;
    until_weights(&world, &["6", "5"]).await;
    assert_eq!(values(&world.eye, PROVIDERS, "pay.weight").await, ["-"; 2]);
    assert_eq!(values(&world.eye, DIRECTORY, "zoobridge.traffic").await, ["25000"; 2]);
    world.event_about("orders", "TrafficShare", "2 pods get 5.2 % beside 2 other providers").await;
    let (_, rule) = world.stats(RULES).await.pop_first().unwrap();
    let (_, pod) = world.stats(PROVIDERS).await.pop_first().unwrap();
    assert!(rule.czxid < pod.czxid);
    let started = values(&world.eye, PROVIDERS, "timestamp").await;
    for directory in [PROVIDERS, DIRECTORY] {
        assert_eq!(values(&world.eye, directory, "warmup").await, ["36000", "30000"]);
    }
    let revisions = values(&world.eye, DIRECTORY, "dubbo.metadata.revision").await;

    world.annotate("orders", "traffic", Some("50")).await;
    until_weights(&world, &["100"; 2]).await;
    second.close().await.unwrap();
    until_weights(&world, &["50"; 2]).await;
    world.slice("orders", &[1, 2, 3]).await;
    until_weights(&world, &["34", "33", "33"]).await;
    world.slice("orders", &[1, 2]).await;
    world.annotate("orders", "traffic", Some("100%")).await;
    until_weights(&world, &["50000"; 2]).await;
    let files = Files::with(&world.local.kube, world.local.zookeeper(), KEYS);
    let (code, difference) = files.json(&["diff", "--log", "off"]).await;
    assert_eq!(code, 0, "{difference}");

    world.annotate("orders", "traffic", None).await;
    until_values(&world.eye, PROVIDERS, "weight", &["7"; 2]).await;
    world.until(RULES, &[]).await;
    assert_eq!(values(&world.eye, PROVIDERS, "timestamp").await, started);
    assert_eq!(values(&world.eye, DIRECTORY, "dubbo.metadata.revision").await, revisions);
    // Only the instances that had a weight keep the key.
    let world = restart(world).await;
    world.slice("orders", &[1, 2, 4]).await;
    until_values(&world.eye, DIRECTORY, "weight", &["100", "100", "-"]).await;
}

#[tokio::test]
async fn each_version_has_its_own_weights_and_rule_and_all_change_in_one_transaction() {
    let world = start(KEYS).await;
    register_url(&world.eye, 1, "version=1&group=g").await;
    register_url(&world.eye, 1, "version=2&weight=400").await;
    world.service("orders", &[("dubbo", "shop.A:1:g, shop.A:2"), ("traffic", "20")]).await;
    world.slice("orders", &[1]).await;
    until_values(&world.eye, PROVIDERS, "weight", &["25", "100"]).await;
    let [rule, _] = &world.leaves(RULES).await[..] else { panic!("each version has a rule") };
    let expected = "absent://0.0.0.0/shop.A?category=configurators&dynamic=true&side=consumer&timestamp=1&version=1&\
                    group=g&zoobridge.service=default.orders.";
    assert!(percent_decode_str(rule).decode_utf8_lossy().starts_with(expected), "{rule}");
    world.event_about("orders", "TrafficShare", "20 % under 1 more name").await;

    world.annotate("orders", "traffic", Some("50")).await;
    until_values(&world.eye, PROVIDERS, "weight", &["100", "400"]).await;
    let last_change = world.eye.exists(PROVIDERS).await.unwrap().unwrap().pzxid;
    assert!(world.stats(PROVIDERS).await.values().take(2).all(|pod| pod.czxid == last_change));
}

#[tokio::test]
async fn a_canary_follows_the_stable_service_and_a_common_pod_is_listed_once() {
    let world = start(KEYS).await;
    // Beside a stable pod that warms up, the canary would wait for its weight.
    application(&world, "orders", &[("dubbo-parameters", "warmup=0")], &[1]).await;
    application(&world, "canary", &[("traffic", "20")], &[9]).await;
    until_weights(&world, &["-", "25"]).await;
    world.slice("orders", &[1, 2]).await;
    until_weights(&world, &["-", "-", "50"]).await;
    let world = restart(world).await;

    world.slice("orders", &[9]).await;
    until_values(&world.eye, PROVIDERS, "weight", &["-"]).await;
    until_values(&world.eye, DIRECTORY, "weight", &["100"]).await;
    world.event_about("canary", "TrafficShare", "another Service lists them").await;
    catch_up(&world.local.client).await;
    let events = Api::<Event>::default_namespaced(world.local.client.clone())
        .list(&ListParams::default())
        .await
        .unwrap();
    assert!(events.iter().all(|event| event.reason.as_deref() != Some("Conflict")));
    let world = restart(world).await;
    world.annotate("orders", "traffic", Some("30")).await;
    until_values(&world.eye, PROVIDERS, "zoobridge.traffic", &["200000"]).await;
    until_values(&world.eye, DIRECTORY, "zoobridge.traffic", &["200000"]).await;
    restart(world).await;
}

#[tokio::test]
async fn a_mistake_never_raises_the_share() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "0.05"), ("hostport", "")], &[1]).await;
    until_unlisted(&world, "orders").await;
    world.event_about("orders", "BadAnnotation", "\"0.05\" is not a whole number").await;
    world.event_about("orders", IGNORED, "the format hostport ignores it").await;
    world.until(&format!("{}/orders", Format::Hostport.default_root()), &["10.0.0.1:8080"]).await;

    world.annotate("orders", "traffic", Some("20")).await;
    until_weights(&world, &["25"]).await;
    world.annotate("orders", "traffic", Some("500")).await;
    let world = restart(world).await;
    world.slice("orders", &[1, 2]).await;
    until_weights(&world, &["13", "12"]).await;

    world.annotate("orders", "trafic", Some("50")).await;
    world.annotate("orders", "traffic", None).await;
    world.event_about("orders", "UnknownAnnotation", "did you mean traffic?").await;
    catch_up(&world.local.client).await;
    world.slice("orders", &[1]).await;
    until_weights(&world, &["25"]).await;

    // The way back also works while the last known good request applies.
    world.annotate("orders", "dubbo", Some("shop/A")).await;
    world.annotate("orders", "traffic", Some("0")).await;
    until_weights(&world, &[]).await;
}

#[tokio::test]
async fn each_obstacle_is_named_and_the_pods_are_still_published() {
    let import = "{name: dubbo, format: dubbo, root: /dubbo, namespace: default, addresses: [192.0.2.0/24, 10.0.0.0/8]}";
    let world = start(&format!("{KEYS}\nimports: [{import}]")).await;
    register_url(&world.eye, 1, "loadbalance=consistenthash").await;
    create(&world.eye, RULES, "", CreateMode::Persistent).await;
    let allow = async |permissions: &str| {
        let acl = vec![format!("world:anyone:{permissions}").parse().unwrap()];
        world
            .eye
            .request(Request::SetAcl(SetAclRequest { path: RULES.to_owned(), acl, version: -1 }))
            .await
            .unwrap();
    };
    allow("ra").await;
    application(&world, "orders", &[("traffic", "20"), ("dubbo3-parameters", "weight=5")], &[1]).await;
    for cause in
        ["consistenthash", "refused to write the rule", "have no instance", "is imported as the Service"]
    {
        world.event_about("orders", IGNORED, cause).await;
    }
    until_values(&world.eye, PROVIDERS, "weight", &["25"]).await;
    eventually(async || world.local.bridge.status().missing == 0).await;

    allow("cdra").await;
    let _machine = machine(&world, 2).await;
    world.event_about("orders", IGNORED, "a weight of their own").await;
    eventually(async || world.leaves(RULES).await.len() == 1).await;
    assert_eq!(
        world.eye.exists(DIRECTORY).await.unwrap().unwrap().cversion,
        1,
        "no pod was ever an instance"
    );
    world.annotate("orders", "dubbo3-parameters", None).await;
    until_values(&world.eye, DIRECTORY, "weight", &["25"]).await;
}

#[tokio::test]
async fn a_spring_pod_at_zero_is_ready_without_a_znode() {
    let shop = Shop::new(json!({"zoobridge.io/spring": "", "zoobridge.io/traffic": "0%"})).await;
    let client = &shop.sides.client;
    let machine = session(shop.sides.zookeeper()).await;
    register_instance(&machine, DIRECTORY, "192.0.2.1", SPRING).await;
    let keys = format!("readinessGates: true\n{KEYS}");
    let _bridge = shop.bridge(&keys).await;
    let annotations = json!({"zoobridge.io/strict": "true", "zoobridge.io/traffic": "100%"});
    shop.deploy(annotations, json!([{"conditionType": GATE}])).await;
    shop.until_gate("True", "leaves its calls to other providers").await;
    event(client, "orders", IGNORED, "it is ignored on a pod").await;
    let files = Files::with(&shop.sides.kube, shop.sides.zookeeper(), &keys);
    let (code, report) = files.json(&["verify", "default/orders", "--log", "off"]).await;
    assert_eq!(code, 0, "{report}");

    annotate(client, "orders", "traffic", Some("50%")).await;
    until_values(&shop.reader, DIRECTORY, "zoobridge.traffic", &["500000"]).await;
    annotate(client, "orders", "traffic", Some("100%")).await;
    until_values(&shop.reader, DIRECTORY, "zoobridge.traffic", &["-"]).await;
    event(client, "orders", IGNORED, "still get calls at 100%").await;
    annotate(client, "orders", "traffic", Some("0%")).await;
    until_values(&shop.reader, DIRECTORY, "zoobridge.traffic", &[]).await;
    machine.close().await.unwrap();
    event(client, "orders", "TrafficShare", "may take over if none returns").await;
    assert!(leaves(&shop.reader, DIRECTORY).await.is_empty());
}

#[tokio::test]
async fn a_share_in_the_pod_template_gives_a_new_service_no_calls() {
    let shop = Shop::new(json!({"zoobridge.io/spring": ""})).await;
    register_instance(&shop.reader, DIRECTORY, "192.0.2.1", SPRING).await;
    let _bridge = shop.bridge(&format!("readinessGates: true\n{KEYS}")).await;
    shop.deploy(json!({"zoobridge.io/traffic": "0%"}), json!([{"conditionType": GATE}])).await;
    shop.until_gate("True", "the pod needs no znode beside 1 other provider").await;
    event(&shop.sides.client, "orders", IGNORED, "it is ignored on a pod").await;
    assert_eq!(shop.reader.exists(DIRECTORY).await.unwrap().unwrap().cversion, 1, "no pod was ever listed");
}

#[tokio::test]
async fn a_copied_instance_gets_a_weight_a_tag_and_a_share_and_loses_no_key() {
    let shop = Shop::new(json!({
        "zoobridge.io/exports": "registration", "zoobridge.io/dubbo": "", "zoobridge.io/dubbo3": "",
        "zoobridge.io/dubbo3-parameters": "weight=5&dubbo.tag=blue&timeout=9",
    }))
    .await;
    let Shop { sides, reader, .. } = &shop;
    register_instance(reader, DIRECTORY, "192.0.2.1", DUBBO3).await;
    let _bridge = shop.bridge(&format!("readinessGates: true\n{STAGING}\n{KEYS}")).await;
    shop.deploy(json!({"zoobridge.io/strict": "true"}), json!([{"conditionType": GATE}])).await;
    let pod = shop.pod(|_| true).await;
    let staged = shop.register("/staging/dubbo", &pod, "shop.A", "application=orders").await;
    register_instance(&staged, "/staging/services/orders", pod["status"]["podIP"].as_str().unwrap(), DUBBO3)
        .await;
    for (key, value) in
        [("dubbo.metadata.revision", "own"), ("weight", "5"), ("dubbo.tag", "blue"), ("timeout", "-")]
    {
        until_values(reader, DIRECTORY, key, &[value]).await;
    }

    annotate(&sides.client, "orders", "traffic", Some("20%")).await;
    until_values(reader, DIRECTORY, "weight", &["25"]).await;
    shop.until_gate("True", "are in ZooKeeper").await;
    annotate(&sides.client, "orders", "dubbo3-parameters", None).await;
    annotate(&sides.client, "orders", "traffic", None).await;
    until_values(reader, DIRECTORY, "weight", &["100"]).await;
    assert_eq!(values(reader, DIRECTORY, "dubbo.tag").await, [""]);
}

#[tokio::test]
async fn the_only_instances_stay_while_another_provider_starts() {
    let world = start(KEYS).await;
    application(&world, "orders", &[("traffic", "0")], &[1]).await;
    until_weights(&world, &["100"]).await;
    register_url(&world.eye, 1, "release=3.3.6").await;
    until_values(&world.eye, PROVIDERS, "weight", &[]).await;
    catch_up(&world.local.client).await;
    assert_eq!(world.leaves(DIRECTORY).await, ["10.0.0.1:8080"]);
    register_instance(&world.eye, DIRECTORY, "192.0.2.1", DUBBO3).await;
    world.until(DIRECTORY, &["192.0.2.1:20880"]).await;
}

#[tokio::test]
async fn the_only_instances_go_at_zero_if_another_provider_never_registers_its_own() {
    let world = start(KEYS).await;
    register_url(&world.eye, 1, "release=3.3.6").await;
    application(&world, "orders", &[("traffic", "100")], &[1]).await;
    until_values(&world.eye, DIRECTORY, "weight", &["100"]).await;
    world.annotate("orders", "traffic", Some("0")).await;
    world.until(DIRECTORY, &[]).await;
}

#[tokio::test]
async fn another_application_with_a_common_interface_does_not_displace_the_only_instances() {
    let world = start(KEYS).await;
    let url = format!("dubbo%3A%2F%2F{MACHINES}9%3A20880%2Fshop.A%3Fapplication%3Dbilling%26release%3D3.3.6");
    create(&world.eye, &format!("{PROVIDERS}/{url}"), "", CreateMode::Ephemeral).await;
    application(&world, "orders", &[("traffic", "0")], &[1]).await;
    // It provides all interfaces, as under a former name.
    until_unlisted(&world, "orders").await;

    for format in ["dubbo", "dubbo3"] {
        world.annotate("orders", format, Some("shop.A, shop.B")).await;
    }
    until_values(&world.eye, DIRECTORY, "weight", &["100"]).await;
    register_url(&world.eye, 1, "release=2.7.23").await;
    world.until(DIRECTORY, &[]).await;
    world.event_about("orders", IGNORED, "consumers by application do not find it").await;
}

#[tokio::test]
async fn an_invalid_share_gives_a_new_format_no_earlier_value() {
    let world = start(KEYS).await;
    register_instance(&world.eye, DIRECTORY, "192.0.2.1", SPRING).await;
    world.service("orders", &[("dubbo", "shop.A"), ("traffic", "100")]).await;
    world.slice("orders", &[1]).await;
    until_values(&world.eye, PROVIDERS, "zoobridge.traffic", &["1000000"]).await;
    world.annotate("orders", "traffic", Some("0.05")).await;
    world.annotate("orders", "spring", Some("")).await;
    world.event_about("orders", "TrafficShare", "0 % under 1 more name").await;
    catch_up(&world.local.client).await;
    assert_eq!(world.leaves(DIRECTORY).await, ["192.0.2.1:20880"]);
}

#[tokio::test]
async fn a_canary_takes_over_before_the_last_stable_pod_is_removed() {
    let world = start(KEYS).await;
    application(&world, "orders", &[], &[1]).await;
    until_weights(&world, &["-"]).await;
    application(&world, "canary", &[("traffic", "0")], &[9]).await;
    world.event_about("canary", "TrafficShare", "0 % beside 1 other provider").await;
    world.slice("orders", &[]).await;
    until_weights(&world, &["100"]).await;
    for directory in [PROVIDERS, DIRECTORY] {
        let (_, canary) = world.stats(directory).await.pop_first().unwrap();
        assert!(canary.czxid < world.eye.exists(directory).await.unwrap().unwrap().pzxid, "{directory}");
    }
}

#[tokio::test]
async fn tagged_pods_share_the_calls_of_their_tag_also_after_a_wrong_prefix() {
    let world = start(KEYS).await;
    register_url(&world.eye, 1, "dubbo.tag=blue").await;
    register_url(&world.eye, 2, "dubbo.tag=green").await;
    world.service("orders", &[("dubbo", "shop.A?dubbo.tag=blue"), ("traffic", "20")]).await;
    world.slice("orders", &[1]).await;
    world.event_about("orders", "TrafficShare", "1 pod gets 20 % beside 1 other provider").await;
    world.annotate("orders", "dubbo-traffic", Some("20")).await;
    world.annotate("orders", "traffic", None).await;
    catch_up(&world.local.client).await;
    assert_eq!(values(&world.eye, PROVIDERS, "weight").await, ["25"]);
}

#[tokio::test]
async fn pods_at_zero_make_way_although_the_policy_forbids_deletions() {
    let world = start(&format!("{KEYS}\npolicy: upsert-only")).await;
    application(&world, "orders", &[("traffic", "0")], &[1]).await;
    until_weights(&world, &["100"]).await;
    let _machine = machine(&world, 1).await;
    until_weights(&world, &[]).await;
    world.event_about("orders", IGNORED, "needs policy: sync").await;
}

#[tokio::test]
async fn an_instance_whose_deletion_has_failed_gets_a_neutral_weight() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    application(&world, "orders", &[("traffic", "20")], &[1]).await;
    until_weights(&world, &["25"]).await;
    let acl = vec!["world:anyone:cra".parse().unwrap()];
    let deny_deletes = SetAclRequest { path: DIRECTORY.to_owned(), acl, version: -1 };
    world.eye.request(Request::SetAcl(deny_deletes)).await.unwrap();
    world.annotate("orders", "traffic", Some("0")).await;
    until_values(&world.eye, PROVIDERS, "weight", &[]).await;
    world.annotate("orders", "traffic", None).await;
    until_values(&world.eye, DIRECTORY, "weight", &["100"]).await;
}

#[tokio::test]
async fn a_new_version_without_an_instance_is_reported() {
    let world = start(KEYS).await;
    let _machine = machine(&world, 1).await;
    let both = "shop.A, shop.A:2";
    world.service("orders", &[("dubbo", both), ("dubbo3", both), ("traffic", "0")]).await;
    world.slice("orders", &[1]).await;
    world.event_about("orders", IGNORED, "consumers by application do not find it").await;
}
