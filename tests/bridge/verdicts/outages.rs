//! A verdict is an outage only if callers used to find a name, and now find nobody.

use k8s_openapi::api::core::v1::Service;
use kube::api::DeleteParams;
use serde_json::json;
use zk_wire::acl::{Acl, perms};
use zk_wire::codes::CreateMode;
use zoobridge_controllers::evidence::is_outage;
use zoobridge_model::format::Format;
use zoobridge_model::verdict::{LostOffers, OutageCheck};
use zoobridge_model::{ServiceKey, ZnodePath};
use zoobridge_publish::Roots;

use super::setup::{Application, SERVICE, create, staging};
use crate::sides::Sides;
use crate::world::{eventually, leaves, session};

/// The cases wait for the grace period together.
#[tokio::test]
async fn an_outage_is_that_callers_have_lost_all_providers() {
    tokio::join!(
        Box::pin(a_lost_registration()),
        Box::pin(a_lost_registration_beside_a_workload_with("shop.Published")),
        Box::pin(a_lost_registration_beside_a_workload_with("bank.Refused")),
        Box::pin(a_lost_registration_after_another_name_was_revoked()),
        Box::pin(a_wrong_staging_root_after_self_registration()),
        Box::pin(a_deleted_service()),
        Box::pin(a_wrong_staging_root_beside_a_vm()),
        Box::pin(a_wrong_label()),
        Box::pin(a_service_at_0_percent_that_is_deleted_without_a_leader()),
        Box::pin(a_lost_registration_beside_a_vm_with("%3Fversion%3D2")),
        Box::pin(a_lost_registration_beside_a_vm_with("%3Fdubbo.tag%3Dgray")),
        Box::pin(a_release_with("&version=2")),
        Box::pin(a_release_with("&dubbo.tag=gray")),
        Box::pin(a_wrong_staging_root_at_0_percent()),
        Box::pin(a_deleted_service_whose_name_was_revoked()),
    );
}

#[tokio::test]
async fn an_unreadable_directory_is_no_outage_and_hides_none() {
    let sides = Sides::new().await;
    let session = session(sides.zookeeper()).await;
    let unreadable = vec![Acl::world(perms::ALL & !perms::READ)];
    session.create("/denied", "", unreadable, CreateMode::Persistent).await.unwrap();
    for (paths, expected) in [(&["/denied"][..], false), (&["/denied", "/empty"], true)] {
        let check = OutageCheck {
            service: ServiceKey::new("default", SERVICE),
            directories: paths.iter().map(|path| ZnodePath::new(path).unwrap()).collect(),
            needs_former_child: false,
        };
        assert_eq!(
            is_outage(&session, &Roots([].into()), &check, &LostOffers::default()).await.unwrap(),
            expected,
            "{paths:?}"
        );
    }
}

#[tokio::test]
async fn a_provider_that_an_operator_has_disabled_prevents_no_outage() {
    let sides = Sides::new().await;
    let session = session(sides.zookeeper()).await;
    let directory = ZnodePath::new("/dubbo/shop.A/providers").unwrap();
    let address = "%3A%2F%2F192.0.2.1%3A20880%2Fshop.A";
    create(&session, &format!("{directory}/dubbo{address}"), "", CreateMode::Ephemeral).await;
    let roots = Roots([(Format::Dubbo, ZnodePath::new("/dubbo").unwrap())].into());
    let check = OutageCheck {
        service: ServiceKey::new("default", SERVICE),
        directories: [directory].into(),
        needs_former_child: false,
    };
    let has_outage = async || is_outage(&session, &roots, &check, &LostOffers::default()).await.unwrap();
    for (rule, data) in [
        (format!("/dubbo/shop.A/configurators/override{address}%3Fdisabled%3Dtrue"), ""),
        (
            "/dubbo/config/dubbo/shop.A::.configurators".to_owned(),
            "configs: [{side: consumer, parameters: {disabled: true}}]",
        ),
    ] {
        assert!(!has_outage().await);
        create(&session, &rule, data, CreateMode::Persistent).await;
        assert!(has_outage().await, "{rule}");
        session.delete(&rule, -1).await.unwrap();
    }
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

async fn a_lost_registration_beside_a_workload_with(name: &str) {
    let application = Application::start(&staging()).await;
    application.add_workload(name).await;
    application.take_offline("/staging/dubbo").await;
    eventually(async || application.verdict().await["cause"] == "registration-lost").await;
    let application = application.with_configuration(&staging()).await;
    application.until_series(SERVICE, "registration-lost", "outage").await;
}

async fn a_lost_registration_after_another_name_was_revoked() {
    let mut setup = staging();
    let application = Application::start(&setup).await;
    let revoked = application.stage("shop.B", &application.address()).await;
    eventually(async || !leaves(&application.session, "/dubbo/shop.B/providers").await.is_empty()).await;
    setup["config"]["rules"][0]["names"] = json!(["shop.A"]);
    let application = application.with_configuration(&setup).await;
    eventually(async || leaves(&application.session, "/dubbo/shop.B/providers").await.is_empty()).await;
    application.session.delete(&revoked, -1).await.unwrap();
    application.take_offline("/staging/dubbo").await;
    application.until_series(SERVICE, "registration-lost", "outage").await;
    application.start_vm("").await;
    assert_eq!(application.verdict().await["state"], "unknown", "the revoked name is no outage");
}

/// The bridge has never published the Service.
async fn a_wrong_staging_root_after_self_registration() {
    let mut setup = staging();
    setup["roots"] = json!(["/dubbo"]);
    let mut application = Application::start(&setup).await;
    // Only a later pod has a closed gate, which shows when the bridge has found its registration.
    application.replace_provider(&setup).await;
    application.until_gate("True", "").await;
    setup["roots"] = json!(["/stagnig/dubbo"]);
    application.replace_provider(&setup).await;
    application.until_series(SERVICE, "not-registered", "outage").await;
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

/// Waits until the leader has seen what the Service offers, by a version that comes and goes.
async fn with_known_offers(setup: &serde_json::Value) -> Application {
    let application = Application::start(setup).await;
    let path = format!(
        "/staging/dubbo/shop.A/providers/dubbo%3A%2F%2F{}%3A20880%2Fshop.A%3Fversion%3D0",
        application.address()
    );
    let record = format!("/zoobridge/test/state/lost-offers/default%2F{SERVICE}");
    while application.session.exists(&record).await.unwrap().is_none() {
        if application.session.delete(&path, -1).await.is_err() {
            create(&application.session, &path, "", CreateMode::Ephemeral).await;
        }
        tokio::time::sleep(std::time::Duration::from_secs(11)).await;
    }
    application
}

async fn a_lost_registration_beside_a_vm_with(query: &str) {
    let application = with_known_offers(&staging()).await;
    application.take_offline("/staging/dubbo").await;
    application.start_vm(query).await;
    application.until_series(SERVICE, "registration-lost", "outage").await;
    application.start_vm("").await;
    application.until_metric(0.0).await;
}

async fn a_release_with(parameters: &str) {
    let mut setup = staging();
    setup["config"]["rules"][0]["parameters"] = json!(["dubbo.tag"]);
    let mut application = with_known_offers(&setup).await;
    let consumer = session(application.sides.zookeeper()).await;
    let path = "/dubbo/shop.A/consumers/consumer%3A%2F%2F192.0.2.1%2Fshop.A%3Fcategory%3Dconsumers";
    create(&consumer, path, "", CreateMode::Ephemeral).await;
    setup["parameters"] = parameters.into();
    application.replace_provider(&setup).await;
    eventually(async || application.verdict().await["cause"] == "replaced").await;
    let application = application.with_configuration(&setup).await;
    application.until_series(SERVICE, "replaced", "outage").await;
    assert_eq!(application.verify(&[]).await.0, 3);
    consumer.close().await.unwrap();
    application.assert_no_alarm("without a consumer of the former offer").await;
}

async fn a_wrong_label() {
    let mut application = Application::start(&staging()).await;
    let mut setup = staging();
    setup["pod"]["labels"]["zoobridge.io/service"] = "odrers-zk".into();
    application.replace_provider(&setup).await;
    application.until_series(SERVICE, "not-selected", "outage").await;
}

/// The VM has no instance, so the share leaves the application's directory empty.
async fn at_0_percent_beside_a_vm() -> (Application, serde_json::Value) {
    let mut setup = staging();
    setup["config"]["rules"][0] =
        json!({"formats": ["dubbo", "dubbo3"], "names": ["*"], "parameters": ["*"], "shared": true});
    setup["service"]["annotations"] = json!({
        "zoobridge.io/exports": "registration", "zoobridge.io/dubbo": "", "zoobridge.io/dubbo3": "", "zoobridge.io/traffic": "0%",
    });
    let application = Application::start(&setup).await;
    application.start_vm("%3Fapplication%3Dorders").await;
    eventually(async || leaves(&application.session, "/services/orders").await.is_empty()).await;
    (application, setup)
}

async fn a_service_at_0_percent_that_is_deleted_without_a_leader() {
    let (application, setup) = at_0_percent_beside_a_vm().await;
    application.settle().await;
    let services = application.api::<Service>();
    let delete = async { drop(services.delete(SERVICE, &DeleteParams::default()).await.unwrap()) };
    let application = application.restarted(&setup, delete).await;
    application.until_series(SERVICE, "not-selected", "warning").await;
}

async fn a_wrong_staging_root_at_0_percent() {
    let (mut application, mut setup) = at_0_percent_beside_a_vm().await;
    setup["roots"] = json!(["/stagnig/dubbo"]);
    application.replace_provider(&setup).await;
    // The first one has ended with the pod's session.
    let vm = application.start_vm("%3Fapplication%3Dorders").await;
    application.until_series(SERVICE, "not-registered", "warning").await;
    application.session.delete(&vm, -1).await.unwrap();
    application.until_series(SERVICE, "not-registered", "outage").await;
}

async fn a_deleted_service_whose_name_was_revoked() {
    let mut setup = staging();
    let application = Application::start(&setup).await;
    setup["config"]["rules"][0]["namespaces"] = json!(["other"]);
    let application = application.with_configuration(&setup).await;
    eventually(async || !application.is_found().await).await;
    application.api::<Service>().delete(SERVICE, &DeleteParams::default()).await.unwrap();
    application.until_series(SERVICE, "not-selected", "warning").await;
}
