//! An imported Service that is empty beside a registered provider has an outage, unless somebody intends that.
//! `tests/e2e/test_paging.py` follows such events to their pages.

use k8s_openapi::api::core::v1::{Service, ServicePort};
use kube::api::{DeleteParams, PostParams};
use serde_json::{Value, json};
use zk_wire::acl::{Acl, perms};
use zk_wire::codes::CreateMode;
use zk_wire::request::{Request, SetAclRequest};

use super::setup::{Application, create, imported};
use crate::world::{eventually, service, slice, until};

const DIRECTORY: &str = "/services/orders";

fn with_wildcard() -> Value {
    let mut setup = imported();
    setup["config"]["imports"][0]["names"] = json!(["shop.*"]);
    setup["config"]["imports"][0]["addresses"] = json!(["10.0.0.1/32"]);
    setup
}

fn record(address: &str, port: u16) -> String {
    json!({"name": "orders", "address": address, "port": port}).to_string()
}

fn unreadable() -> Vec<Acl> {
    vec![Acl::world(perms::ALL & !perms::READ)]
}

/// An application whose Service `orders` is imported from Curator's registry. `older` is registered before its VM.
async fn curator(names: &str, older: Option<(&str, CreateMode)>) -> (Application, Value) {
    let mut setup = imported();
    let import = json!({
        "name": "vms", "format": "curator", "root": "/services", "namespace": "default", "names": [names],
        "addresses": ["10.1.0.0/24"],
    });
    setup["config"]["imports"].as_array_mut().unwrap().push(import);
    setup["config"]["rules"] =
        json!([{"formats": ["curator"], "names": ["*"], "addresses": ["pod", "custom"], "shared": true}]);
    let mut application = Application::start(&setup).await;
    if let Some((data, mode)) = older {
        create(&application.session, &format!("{DIRECTORY}/older"), data, mode).await;
    }
    create(&application.session, &format!("{DIRECTORY}/vm"), &record("10.1.0.1", 80), CreateMode::Ephemeral)
        .await;
    application.imported = Some("orders".to_owned());
    eventually(async || application.verdict().await["state"] == "served").await;
    (application, setup)
}

impl Application {
    async fn ports(&self) -> Vec<ServicePort> {
        self.api::<Service>().get("orders").await.unwrap().spec.unwrap().ports.unwrap()
    }

    async fn stop_vm(&self) {
        self.session.delete(&format!("{DIRECTORY}/vm"), -1).await.unwrap();
        eventually(async || self.verdict().await["state"] != "served").await;
    }
}

/// The cases wait for the grace period together.
///
/// Invariant (imports): An imported Service that has lost its endpoints while a provider is registered has an outage.
#[tokio::test]
async fn an_emptied_import_pages_whatever_keeps_its_provider_out() {
    let again = async |data: String, acl: Vec<Acl>, mode: CreateMode, cause: &str| {
        let (application, setup) = curator("*", None).await;
        application.session.create(&format!("{DIRECTORY}/new"), data, acl, mode).await.unwrap();
        application.stop_vm().await;
        // The next leader has never seen the VM.
        let application = application.with_configuration(&setup).await;
        application.until_series("orders", cause, "outage").await;
        assert_eq!(application.verify(&[]).await.0, 3);
    };
    let restricted = async {
        let (application, _) = curator("*", None).await;
        let restrict = SetAclRequest { path: DIRECTORY.to_owned(), acl: unreadable(), version: -1 };
        application.session.request(Request::SetAcl(restrict)).await.unwrap();
        application.session.delete(&format!("{DIRECTORY}/vm"), -1).await.unwrap();
        application.until_series("orders", "not-readable", "outage").await;
        assert!(application.bridge.imports().stale);
    };
    let returns = async {
        let (application, mut setup) = curator("*", None).await;
        setup["config"]["imports"][1]["keepFor"] = json!("1s");
        let application = application.with_configuration(&setup).await;
        application.session.delete(&format!("{DIRECTORY}/vm"), -1).await.unwrap();
        application.session.delete(DIRECTORY, -1).await.unwrap();
        eventually(async || application.api::<Service>().get_opt("orders").await.unwrap().is_none()).await;
        let moved = record("10.2.0.1", 80);
        create(&application.session, &format!("{DIRECTORY}/new"), &moved, CreateMode::Ephemeral).await;
        application.until_series("orders", "not-imported", "outage").await;
        assert_eq!(application.verify(&[]).await.0, 3);
    };
    tokio::join!(
        Box::pin(returns),
        Box::pin(again(record("10.2.0.1", 80), Acl::open(), CreateMode::Ephemeral, "not-imported")),
        Box::pin(again(record("10.1.0.2", 80), Acl::open(), CreateMode::Persistent, "not-imported")),
        Box::pin(again(record("10.1.0.2", 0), Acl::open(), CreateMode::Ephemeral, "not-imported")),
        Box::pin(again(record("10.1.0.2", 80), unreadable(), CreateMode::Ephemeral, "not-readable")),
        Box::pin(restricted),
    );
}

fn dubbo_record(triple_port: u16) -> String {
    let endpoints = json!([{"port": 20880, "protocol": "dubbo"}, {"port": triple_port, "protocol": "tri"}]);
    let payload = json!({
        "@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance",
        "metadata": {"dubbo.endpoints": endpoints.to_string(), "dubbo.metadata.revision": "1"},
    });
    json!({"name": "orders", "address": "10.1.0.1", "port": 20880, "payload": payload}).to_string()
}

/// An application with the ports `default`, `dubbo` and `tri`. Its import refuses the ports from 60000 on.
async fn with_three_protocols() -> Application {
    let (application, mut setup) = curator("*", None).await;
    setup["config"]["imports"][1]["ports"] = json!(["1-59999"]);
    let application = application.with_configuration(&setup).await;
    create(&application.session, &format!("{DIRECTORY}/dubbo"), &dubbo_record(50051), CreateMode::Ephemeral)
        .await;
    eventually(async || application.ports().await.len() == 3).await;
    application
}

/// Invariant (imports): A port that has lost its endpoints while its provider is registered has an outage.
#[tokio::test]
async fn an_emptied_port_pages_beside_ports_that_have_endpoints() {
    let moves = async |znode: &str, data: String, port: &str| {
        let application = with_three_protocols().await;
        let path = format!("{DIRECTORY}/{znode}");
        application.session.delete(&path, -1).await.unwrap();
        create(&application.session, &path, &data, CreateMode::Ephemeral).await;
        application.until_series("orders", "not-imported", "outage").await;
        let (code, text) = application.verify(&[]).await;
        assert!(code == 3 && text.contains("port 60000 is outside the import's ports"), "{text}");

        let mut service = application.api::<Service>().get("orders").await.unwrap();
        let ports = service.spec.as_mut().unwrap().ports.as_mut().unwrap();
        ports.retain(|existing| existing.name.as_deref() != Some(port));
        application.api().replace("orders", &PostParams::default(), &service).await.unwrap();
        eventually(async || application.verdict().await["state"] == "served").await;
    };
    let stops = async {
        let application = with_three_protocols().await;
        application.session.delete(&format!("{DIRECTORY}/dubbo"), -1).await.unwrap();
        // It speaks the protocol of the port that has an endpoint.
        let newcomer = record("10.2.0.1", 80);
        create(&application.session, &format!("{DIRECTORY}/new"), &newcomer, CreateMode::Ephemeral).await;
        application.settle().await;
        assert_eq!(application.verdict().await["state"], "served");
    };
    tokio::join!(
        Box::pin(moves("vm", record("10.1.0.1", 60000), "default")),
        Box::pin(moves("dubbo", dubbo_record(60000), "tri")),
        Box::pin(stops),
    );
}

#[tokio::test]
async fn a_stopped_application_is_no_outage_whatever_it_leaves_behind() {
    let persistent = record("10.1.0.1", 80);
    for older in [None, Some((&*persistent, CreateMode::Persistent)), Some(("a lock", CreateMode::Ephemeral))]
    {
        let (application, setup) = curator("*", older).await;
        application.stop_vm().await;
        let application = application.with_configuration(&setup).await;
        let expected = if older.is_some() { "unknown" } else { "nothing-running" };
        assert_eq!(application.verdict().await["state"], expected, "{older:?}");
        application.stop().await;
    }
}

#[tokio::test]
async fn a_finished_move_to_pods_that_the_import_refuses_is_a_warning() {
    for names in ["*", "orders"] {
        let (application, _) = curator(names, None).await;
        service(&application.sides.client, "pods", &[("curator", "orders")]).await;
        slice(&application.sides.client, "pods", &[5]).await;
        until(&application.session, DIRECTORY, &["10.0.0.5:8080", "vm"]).await;
        application.stop_vm().await;
        application.settle().await;
        let (code, text) = application.verify(&[]).await;
        assert!(code == 0 && text.contains("if no pod calls this Service, delete it"), "{text}");
        assert_eq!(application.doctor().await["verdict"], "warning");

        application.api::<Service>().delete("orders", &DeleteParams::default()).await.unwrap();
        application.assert_no_alarm("after the remedy").await;
        application.stop().await;
    }
}

#[tokio::test]
async fn a_dubbo_3_application_that_moves_to_a_refused_address_fails_with_or_without_its_interfaces() {
    let mut setup = with_wildcard();
    let mut application = Application::start(&setup).await;
    let definition = json!({"parameters": {"register-mode": "instance"}}).to_string();
    for (path, data) in
        [("/dubbo/mapping/shop.A", "orders"), ("/dubbo/metadata/shop.A/provider/orders", &definition)]
    {
        create(&application.session, path, data, CreateMode::Persistent).await;
    }
    for roots in [json!(["/dubbo"]), json!([])] {
        setup["roots"] = roots;
        application.replace_provider(&setup).await;
        let payload = json!({
            "@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "metadata": {"dubbo.metadata.revision": "1"},
        });
        let instance =
            json!({"name": "orders", "address": application.address(), "port": 20880, "payload": payload});
        let path = format!("/services/orders/{}:20880", application.address());
        create(&application.session, &path, &instance.to_string(), CreateMode::Ephemeral).await;
        application.settle().await;
        let (code, text) = application.verify(&[]).await;
        assert!(code == 3 && text.contains("is outside the import's addresses"), "{text}");
    }
}
