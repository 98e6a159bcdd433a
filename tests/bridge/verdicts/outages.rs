//! A verdict is an outage only if callers used to find a name, and now find nobody.

use k8s_openapi::api::core::v1::Service;
use kube::api::DeleteParams;
use serde_json::json;

use super::setup::{Application, SERVICE, staging};
use crate::world::eventually;

/// The cases wait for the grace period together.
#[tokio::test]
async fn an_outage_is_that_callers_have_lost_all_providers() {
    tokio::join!(
        Box::pin(a_lost_registration()),
        Box::pin(a_deleted_service()),
        Box::pin(a_wrong_staging_root_beside_a_vm()),
        Box::pin(a_wrong_label()),
    );
}

async fn a_lost_registration() {
    let mut application = Application::start(&staging()).await;
    application.take_offline("/staging/dubbo").await;
    application.start_vm("%3Fenabled%3Dfalse").await;
    eventually(async || application.verdict().await["cause"] == "registration-lost").await;
    assert_eq!(application.doctor().await["verdict"], "problem");
    application = application.with_configuration(&staging()).await;
    application.until_series(SERVICE, "registration-lost", "outage").await;
    application.replace_provider(&staging()).await;
    application.until_metric(0.0).await;
}

/// Neither the leader nor the pod has seen the Service published.
async fn a_deleted_service() {
    let mut application = Application::start(&staging()).await;
    let mut unregistered = staging();
    unregistered["roots"] = json!([]);
    application.replace_provider(&unregistered).await;
    application.api::<Service>().delete(SERVICE, &DeleteParams::default()).await.unwrap();
    application.settle().await;
    let application = application.with_configuration(&staging()).await;
    application.until_series(SERVICE, "not-selected", "outage").await;
}

async fn a_wrong_staging_root_beside_a_vm() {
    let mut application = Application::start(&staging()).await;
    let mut setup = staging();
    setup["roots"] = json!(["/stagnig/dubbo"]);
    application.replace_provider(&setup).await;
    let vm = application.start_vm("%3Fweight%3D0").await;
    application.until_series(SERVICE, "not-registered", "warning").await;
    application.session.delete(&vm, -1).await.unwrap();
    application.until_series(SERVICE, "not-registered", "outage").await;
}

async fn a_wrong_label() {
    let mut application = Application::start(&staging()).await;
    let mut setup = staging();
    setup["pod"]["labels"]["zoobridge.io/service"] = "odrers-zk".into();
    application.replace_provider(&setup).await;
    application.until_series("odrers-zk", "not-selected", "outage").await;
}
