//! The tools find the bridge from any context, name the causes of outages, and read little of a large installation.

use k8s_openapi::api::core::v1::{Namespace, Secret, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{DeleteParams, PostParams};
use kube::{Api, Client};
use serde_json::{Value, from_value, json};
use zk_wire::acl::{Acl, perms};
use zk_wire::codes::CreateMode;
use zoobridge_io::zookeeper::LEADER;

use crate::operators::Files;
use crate::sides::Sides;
use crate::world::{DIRECTORY, event, eventually, leaves, service, session, slice, until};

const RULES: &str =
    "rules: [{services: ['orders*'], formats: [curator, dubbo3], names: ['*'], addresses: [custom]}]";
const IMPORTS: &str =
    "imports: [{name: vms, format: hostport, root: /vms, namespace: default, addresses: [10.3.0.0/16]}]";

async fn create_namespace(client: &Client, name: &str) {
    let object: Namespace = from_value(json!({"metadata": {"name": name}})).unwrap();
    Api::all(client.clone()).create(&PostParams::default(), &object).await.unwrap();
}

pub(crate) async fn create_slice(client: &Client, service: &str, number: usize, endpoints: Value) {
    let metadata =
        json!({"name": format!("{service}-{number}"), "labels": {"kubernetes.io/service-name": service}});
    let object: EndpointSlice =
        from_value(json!({"metadata": metadata, "addressType": "IPv4", "endpoints": endpoints})).unwrap();
    Api::default_namespaced(client.clone()).create(&PostParams::default(), &object).await.unwrap();
}

/// The check of `doctor` with this name, or `null`.
pub(crate) async fn check(files: &Files, name: &str) -> Value {
    let (_, report) = files.json(&["doctor", "--log", "off"]).await;
    report["checks"]
        .as_array()
        .unwrap()
        .iter()
        .find(|check| check["check"] == name)
        .cloned()
        .unwrap_or_default()
}

async fn with_orders() -> Sides {
    let sides = Sides::new().await;
    service(&sides.client, "orders", &[("curator", "orders")]).await;
    slice(&sides.client, "orders", &[1]).await;
    sides
}

#[tokio::test]
async fn the_tools_find_the_namespace_of_the_bridge() {
    let sides = with_orders().await;
    create_namespace(&sides.client, "infra").await;
    let files = Files::with(&sides.kube, sides.zookeeper(), RULES);
    let _bridge = files.start(&["run", "-n", "infra"]);
    let secrets = Api::<Secret>::namespaced(sides.client.clone(), "infra");
    until(&session(sides.zookeeper()).await, DIRECTORY, &["10.0.0.1:8080"]).await;
    eventually(async || secrets.get("zoobridge-sessions").await.is_ok()).await;
    for (line, code, expected) in [
        ("explain svc/orders", 0, "10.0.0.1  yes"),
        ("verify -A -n typo", 0, "1 endpoint seen"),
        ("status -n shop", 0, "infra/zoobridge"),
        ("status", 0, "1 Service, 1 znode\n"),
        ("doctor -n shop", 0, "in namespace infra"),
        ("uninstall", 0, "Lease infra/zoobridge"),
        ("explain orders --bridge-namespace typo", 1, "set --bridge-namespace"),
        ("explain -A orders", 1, "write NAMESPACE/NAME"),
        ("config check", 0, "zoobridge.yaml: ok"),
        ("config check --config typo", 2, "cannot read typo"),
    ] {
        let (found, text) = files.run(&Vec::from_iter(line.split(' '))).await;
        assert!(
            found == code && text.contains(expected) && !text.contains("NameTaken"),
            "{line}: {found}: {text}"
        );
    }
    secrets.delete("zoobridge-sessions", &DeleteParams::default()).await.unwrap();
    assert_eq!(files.json(&["status"]).await.1["znodes"], 1);

    // A namespace with the name of a kind keeps its meaning.
    create_namespace(&sides.client, "svc").await;
    let object: Service =
        from_value(json!({"metadata": {"name": "orders"}, "spec": {"ports": [{"port": 80}]}})).unwrap();
    Api::namespaced(sides.client.clone(), "svc").create(&PostParams::default(), &object).await.unwrap();
    assert_eq!(files.json(&["explain", "svc/orders"]).await.1["service"], "svc/orders");
}

#[tokio::test]
async fn diff_and_plan_warn_if_nothing_matches() {
    let sides = with_orders().await;
    let files = Files::with(&sides.kube, sides.zookeeper(), RULES);
    for tool in ["diff", "plan"] {
        for (selection, warning) in [
            ("ordres", "matches default/ordres"),
            ("configmap/default/orders", "matches configmap/default/orders"),
            ("-ntypo", "namespace typo has no Services"),
        ] {
            let (code, text) = files.run(&[tool, selection]).await;
            assert!(code == 0 && text.contains(warning), "{text}");
        }
        for selection in ["orders", "-ndefault", "-A"] {
            let (_, text) = files.run(&[tool, selection]).await;
            assert!(text.contains(DIRECTORY) && !text.contains("warning"), "{text}");
        }
    }
}

#[tokio::test]
async fn verify_warns_once_although_it_reads_again() {
    let sides = with_orders().await;
    let unreadable = vec![Acl::world(perms::ALL & !perms::READ)];
    session(sides.zookeeper())
        .await
        .create("/services", "", unreadable, CreateMode::Persistent)
        .await
        .unwrap();
    let files = Files::with(&sides.kube, sides.zookeeper(), RULES);
    let (code, text) = files.run(&["verify", "--within", "1s"]).await;
    assert_eq!((code, text.matches("skipping its descendants").count()), (3, 1), "{text}");
}

#[tokio::test]
async fn without_a_lease_the_tools_ask_for_the_namespace() {
    let sides = with_orders().await;
    create_namespace(&sides.client, "infra").await;
    let files = Files::with(
        &sides.kube,
        sides.zookeeper(),
        &format!("{RULES}\n{IMPORTS}\nleaderElection: {{enabled: false}}"),
    );
    let _bridge = files.start(&["run", "-n", "infra"]);
    eventually(async || {
        files.run(&["verify", "--bridge-namespace", "infra"]).await.1.contains("1 endpoint seen")
    })
    .await;
    for args in [&["verify"][..], &["diff"], &["status"], &["explain", "orders"]] {
        let (code, text) = files.run(args).await;
        assert!(
            code == 1 && text.contains("set --bridge-namespace") && !text.contains("NameTaken"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn doctor_names_the_registry_of_another_cluster() {
    let old = with_orders().await;
    let new = with_orders().await;
    let old_files = Files::with(&old.kube, old.zookeeper(), RULES);
    let bridge = old_files.bridge();
    until(&session(old.zookeeper()).await, DIRECTORY, &["10.0.0.1:8080"]).await;
    let files = Files::with(&new.kube, old.zookeeper(), RULES);
    let leader = check(&files, "leader").await;
    assert!(
        leader["verdict"] == "problem" && leader.to_string().contains("leads from another cluster"),
        "{leader}"
    );
    assert!(files.run(&["explain", "orders"]).await.1.contains("another cluster owns the name"));
    bridge.stop().await;
    let leader = check(&files, "leader").await.to_string();
    assert!(leader.contains("after a restore") && leader.contains("zoobridge take-over --yes"), "{leader}");
    assert!(!check(&old_files, "leader").await.to_string().contains("take-over"));
}

#[tokio::test]
async fn doctor_names_foreign_pods_behind_the_service_of_the_servers() {
    let sides = Sides::new().await;
    // The only name of a Service that resolves here.
    let files = Files::of(&sides.kube, &format!("connect: 'localhost:{}'", sides.zookeeper().port()), RULES);
    let pod = |name: &str| json!([{"addresses": ["10.0.0.1"], "targetRef": {"kind": "Pod", "name": name}}]);
    create_slice(&sides.client, "localhost", 1, pod("kafka-zookeeper-0")).await;
    assert_eq!(check(&files, "foreign pods").await, Value::Null, "the Service of any other chart");
    create_slice(&sides.client, "localhost", 2, pod("localhost-0")).await;
    assert_eq!(
        check(&files, "foreign pods").await["found"],
        "the Service default/localhost also selects kafka-zookeeper-0, so clients may reach another ZooKeeper"
    );
}

#[tokio::test]
async fn doctor_names_a_consumer_that_watches_an_application_below_the_wrong_root() {
    let sides = Sides::new().await;
    let files = Files::with(&sides.kube, sides.zookeeper(), RULES);
    let eye = session(sides.zookeeper()).await;
    for path in ["/services", "/services/stock", "/services/stock/a", "/dubbo", "/dubbo/stock", "/dubbo/a.B"]
    {
        eye.create(path, "", Acl::open(), CreateMode::Persistent).await.unwrap();
    }
    assert!(check(&files, "Dubbo 3 consumers").await["found"].as_str().unwrap().ends_with(": /dubbo/stock"));
    eye.delete("/dubbo/stock", -1).await.unwrap();
    assert_eq!(check(&files, "Dubbo 3 consumers").await, Value::Null);
}

#[tokio::test]
async fn doctor_names_the_risk_of_direct_urls_only_with_an_import_of_dubbo() {
    let sides = Sides::new().await;
    for (format, is_named) in [("hostport", false), ("dubbo", true)] {
        let config = format!("{RULES}\n{}", IMPORTS.replace("hostport", format));
        let found = check(&Files::with(&sides.kube, sides.zookeeper(), &config), "Dubbo imports").await;
        assert_eq!(found.to_string().contains("direct URL"), is_named, "{found}");
    }
}

#[tokio::test]
async fn a_large_installation_gets_the_same_answers_without_being_read() {
    let sides = with_orders().await;
    let client = &sides.client;
    let eye = session(sides.zookeeper()).await;
    for path in ["/staging", "/vms", "/vms/billing"] {
        eye.create(path, "", Acl::open(), CreateMode::Persistent).await.unwrap();
    }
    eye.create("/vms/billing/10.3.0.1:80", "", Acl::open(), CreateMode::Ephemeral).await.unwrap();
    let files = Files::with(
        &sides.kube,
        sides.zookeeper(),
        &format!("paths: {{staging: /staging}}\n{RULES}\n{IMPORTS}"),
    );
    let bridge = files.bridge();
    until(&eye, DIRECTORY, &["10.0.0.1:8080"]).await;
    // Only the other Service in its directory explains why it is refused.
    service(client, "orders-2", &[("dubbo3", "a.B"), ("dubbo3-application", "orders")]).await;
    slice(client, "orders-2", &[2]).await;
    service(client, "stranger", &[("curator", "")]).await;
    event(client, "orders-2", "Conflict", "").await;
    eventually(async || files.run(&["diff"]).await.0 == 0).await;
    let mut small = Vec::new();
    for name in ["orders", "orders-2", "stranger", "billing"] {
        small.push((name, files.json(&["explain", name]).await));
    }
    let refused = check(&files, "refused Services").await;
    assert_eq!(refused["found"], "default/orders-2 (Conflict); default/stranger (NotGranted)");
    assert_eq!(leaves(&eye, "/zoobridge/test/state/summary").await, [""; 0]);

    service(client, "ballast", &[]).await;
    for number in 0..20 {
        let endpoints = (1..=250).map(|last| json!({"addresses": [format!("10.1.{number}.{last}")]}));
        create_slice(client, "ballast", number, endpoints.collect()).await;
    }
    eventually(async || leaves(&eye, "/zoobridge/test/state/summary").await == ["counts", "refusals"]).await;
    let (_, mut full) = files.json(&["status", "--full"]).await;
    // A tool that does not use the summary now logs a warning, so that its output is not JSON.
    let unreadable = vec![Acl::world(perms::ALL & !perms::READ)];
    eye.create("/staging/private", "", unreadable, CreateMode::Persistent).await.unwrap();
    assert!(files.run(&["doctor", "--full"]).await.1.contains("/staging/private"));
    assert!(!files.run(&["doctor"]).await.1.contains("/staging/private"));
    assert!(files.run(&["explain", "ordrs"]).await.1.contains("add --registered"));
    let (_, reported) = files.json(&["status"]).await;
    full["reportedByLeader"] = true.into();
    for uncounted in ["served", "refused", "unknown"] {
        full["verdicts"][uncounted] = json!(null);
    }
    full["leader"]["renewed"] = reported["leader"]["renewed"].clone();
    assert_eq!(reported, full);
    assert_eq!(check(&files, "refused Services").await, refused);
    for (name, (code, mut expected)) in small {
        let mut large = files.json(&["explain", name]).await;
        if name == "orders-2" {
            // Its endpoint is not published either way; the refusal has the reason.
            large.1["publications"][0]["endpoints"][0] =
                large.1["publications"][0]["endpoints"][0]["published"].take();
            expected["publications"][0]["endpoints"][0] = false.into();
        }
        assert_eq!(large, (code, expected));
    }

    bridge.stop().await;
    assert_eq!(check(&files, "endpoints").await["verdict"], "cannot-tell");
    assert_eq!(files.run(&["doctor"]).await.0, 3);

    // The stored summary is now out of date: the conflict has ended, and a new endpoint is not written.
    eye.delete("/staging/private", -1).await.unwrap();
    Api::<Service>::default_namespaced(client.clone())
        .delete("orders", &DeleteParams::default())
        .await
        .unwrap();
    eventually(async || leaves(&eye, DIRECTORY).await.is_empty()).await;
    let is_compared = async || {
        let (code, status) = files.json(&["status"]).await;
        assert!(code == 0 && status["refusedServices"] == 1 && status["toWrite"] != 0, "{status}");
        assert_eq!(files.json(&["explain", "orders-2"]).await.1["refusals"], json!([]));
    };
    is_compared().await;
    // After a rollback, the leader stores no summary.
    let leader = format!("/zoobridge/test/fence/{LEADER}");
    eye.create(&leader, "of-0.3", Acl::open(), CreateMode::Ephemeral).await.unwrap();
    is_compared().await;
    let endpoints = check(&files, "endpoints").await;
    assert_eq!(endpoints["verdict"], "problem", "{endpoints}");
}
