//! What an import excludes on purpose fails no check. `tests/e2e/test_paging.py` has the same for a second ensemble.

use k8s_openapi::api::core::v1::Service;
use kube::api::DeleteParams;
use serde_json::json;
use zk_wire::codes::CreateMode;

use super::setup::{Application, create, imported};

#[tokio::test]
async fn a_finished_move_behind_an_import_of_many_names_is_a_refusal() {
    let mut setup = imported();
    setup["config"]["imports"][0]["names"] = json!(["shop.*"]);
    setup["config"]["imports"][0]["addresses"] = json!(["10.0.0.1/32"]);
    let mut application = Application::start(&setup).await;
    application.replace_provider(&setup).await;
    application.settle().await;
    let (code, text) = application.verify(&[]).await;
    assert!(code == 0 && text.contains("if no pod calls this Service, delete it"), "{text}");
    assert_eq!(application.doctor().await["verdict"], "warning");

    application.api::<Service>().delete(application.service(), &DeleteParams::default()).await.unwrap();
    application.assert_no_alarm("after the remedy").await;
}

#[tokio::test]
async fn so_is_that_of_a_dubbo_3_application_with_or_without_its_interfaces() {
    let mut setup = imported();
    setup["config"]["imports"][0]["names"] = json!(["shop.*"]);
    setup["config"]["imports"][0]["addresses"] = json!(["10.0.0.1/32"]);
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
        assert!(code == 0 && text.contains("if no pod calls this Service, delete it"), "{text}");
    }
}
