//! Services with more znodes than one session may hold.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::{DeleteParams, PostParams};
use serde_json::json;
use zk_wire::ids::SessionId;
use zoobridge::dev::local::{Local, RunningBridge};

use crate::world::{World, end_session, eventually};

const PROVIDERS: &str = "/dubbo/com.acme.OrderService/providers";
const SLICES: u8 = 20;

impl World {
    /// Creates twenty slices with a hundred endpoints each.
    async fn slices(&self, service: &str, network: u8) {
        let api: Api<EndpointSlice> = Api::default_namespaced(self.local.client.clone());
        for slice in 0..SLICES {
            let endpoints: Vec<_> =
                (0..100).map(|last| json!({"addresses": [format!("10.{network}.{slice}.{last}")]})).collect();
            let object = json!({
                "metadata": {"name": format!("{service}-{slice}"), "labels": {"kubernetes.io/service-name": service}},
                "addressType": "IPv4", "endpoints": endpoints, "ports": [{"name": "http", "port": 20880}],
            });
            api.create(&PostParams::default(), &serde_json::from_value(object).unwrap()).await.unwrap();
        }
    }

    /// Waits until there are this many providers. Returns the sessions that hold them.
    async fn owners(&self, count: usize) -> BTreeSet<SessionId> {
        let is_written = || self.local.bridge.status().pending == 0;
        // Polling the whole list would take the test's only thread from the bridge.
        let children = async || self.eye.exists(PROVIDERS).await.unwrap().map_or(0, |stat| stat.num_children);
        eventually(async || is_written() && children().await as usize == count).await;
        self.stats(PROVIDERS).await.values().map(|stat| stat.ephemeral_owner).collect()
    }
}

#[tokio::test]
async fn a_service_spans_sessions_and_each_can_be_lost_and_resumed() {
    let world = World::new().await;
    world.service("orders", &[("dubbo", "com.acme.OrderService")]).await;
    world.slices("orders", 1).await;
    let count = usize::from(SLICES) * 100;
    let owners = world.owners(count).await;
    assert_eq!(owners.len(), 2, "{owners:?}");
    let kept: Vec<_> = world.credentials().load().await.unwrap();
    assert_eq!(kept.iter().map(|session| session.id).collect::<BTreeSet<_>>(), owners);

    // The second session expires; the first one keeps its znodes.
    end_session(&world.config(), kept[1].clone()).await;
    let after = world.owners(count).await;
    assert!(!after.contains(&kept[1].id), "{after:?}");
    assert!(after.contains(&kept[0].id) && after.len() == 2, "{after:?}");

    // A restart resumes both and writes nothing.
    let before = world.stats(PROVIDERS).await;
    let config = world.config();
    let credentials = world.credentials();
    let World { local, eye, dir } = world;
    local.bridge.kill().await;
    let bridge = RunningBridge::start(&config, local.client.clone(), credentials).await.unwrap();
    let world = World { local: Local { bridge, ..local }, eye, dir };
    eventually(async || {
        world.local.bridge.status().znodes >= count && world.local.bridge.status().pending == 0
    })
    .await;
    assert_eq!(world.stats(PROVIDERS).await, before);
}

/// Each znode of the deleted Service needs a new holder. A search among all others for each of them would block this
/// test's only thread until the sessions expire.
#[tokio::test]
#[ignore = "needs an unoptimized build and an idle CPU; .ci/long stress"]
async fn a_restart_removes_a_large_service_that_was_deleted_meanwhile() {
    const LEGACY: &str = "/dubbo/com.acme.LegacyService/providers";
    let world = World::new().await;
    for (service, interface, network) in [("orders", "OrderService", 1), ("orders-v1", "LegacyService", 2)] {
        world.service(service, &[("dubbo", &format!("com.acme.{interface}"))]).await;
        world.slices(service, network).await;
    }
    let count = usize::from(SLICES) * 100;
    eventually(async || world.leaves(LEGACY).await.len() == count).await;
    world.owners(count).await;
    let before = world.stats(PROVIDERS).await;

    let config = world.config();
    let credentials = world.credentials();
    let World { local, eye, dir } = world;
    local.bridge.kill().await;
    let services: Api<Service> = Api::default_namespaced(local.client.clone());
    services.delete("orders-v1", &DeleteParams::default()).await.unwrap();
    let bridge = RunningBridge::start(&config, local.client.clone(), credentials).await.unwrap();
    let world = World { local: Local { bridge, ..local }, eye, dir };
    eventually(async || world.leaves(LEGACY).await.is_empty()).await;
    assert_eq!(world.stats(PROVIDERS).await, before);
}
