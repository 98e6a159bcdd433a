//! What an import excludes on purpose fails no check. `tests/e2e/test_paging.py` has the same for a second ensemble.

use k8s_openapi::api::core::v1::Service;
use kube::api::DeleteParams;
use serde_json::json;

use super::setup::{Application, imported};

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
