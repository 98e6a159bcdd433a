//! Imported Services that teams edit or that another bridge has created, and what `verify` says about them.

use super::*;

const FIRST: &str = "10.1.0.1:8080";
const SECOND: &str = "10.1.0.2:8080";

impl Imports {
    /// A bridge that has imported `carts`, with one instance.
    async fn with_carts(more: &str) -> Imports {
        let world = Imports::new(config(ROOT, more)).await;
        world.register("carts", FIRST).await;
        world.until("carts", Some(&[FIRST])).await;
        world.until_status(|status| status.known && status.pending == 0).await;
        world
    }

    /// Files for the tools, with these further keys in the import.
    fn files(&self, more: &str) -> Files {
        let import = format!(
            "name: legacy, format: curator, root: {ROOT}, namespace: default, addresses: [10.0.0.0/8]"
        );
        Files::with(
            &self.local.kube,
            self.local.zookeeper(),
            &format!("rules: []\nimports: [{{{import}, {more}}}]"),
        )
    }

    async fn replace_first(&self, name: &str) {
        self.register(name, SECOND).await;
        self.eye.delete(&format!("{ROOT}/{name}/{FIRST}"), -1).await.unwrap();
    }
}

async fn assert_verify(files: &Files, expected: i32, part: &str) {
    let (code, text) = files.run(&["verify", "--within", "0s"]).await;
    assert!(code == expected && text.contains(part), "expected {expected} and {part:?}: {code} {text}");
}

#[tokio::test]
async fn a_bridge_adopts_the_objects_of_an_abandoned_lease() {
    let world = Imports::with_carts("endpoints: true").await;
    world.register("released", FIRST).await;
    world.until("released", Some(&[FIRST])).await;
    world.patch("released", json!({"metadata": {"labels": {"app.kubernetes.io/managed-by": "Helm"}}})).await;
    eventually(async || world.marks("released").await.is_empty()).await;
    let uid = world.services().get("carts").await.unwrap().uid();

    let world = world.succeeded_with(|config| config.leader_election.lease = "moved".to_owned()).await;
    let endpoints: Api<Endpoints> = Api::default_namespaced(world.local.client.clone());
    for name in ["carts", "released"] {
        world.replace_first(name).await;
        world.until(name, Some(&[SECOND])).await;
        let addresses = async || json!(endpoints.get(name).await.unwrap())["subsets"][0]["addresses"].take();
        eventually(async || addresses().await == json!([{"ip": "10.1.0.2"}])).await;
    }
    world.until_status(|status| status.pending == 0 && status.refused == 0).await;
    let service = world.services().get("carts").await.unwrap();
    assert_eq!((service.uid(), &*service.annotations()["zoobridge.io/lease"]), (uid, "default/moved"));
}

#[tokio::test]
async fn a_service_of_another_cluster_fails_verify_until_the_command_in_its_event_is_run() {
    let world = Imports::with_carts("").await;
    let marks = json!({"metadata": {"labels": {"zoobridge.io/cluster": "lost"}}});
    world.patch("carts", marks.clone()).await;
    world.until_status(|status| status.imported == 0 && status.pending == 0).await;
    world.slices().patch("carts-ipv4-8080-0", &PatchParams::default(), &Patch::Merge(marks)).await.unwrap();
    world.until_status(|status| status.endpoints == 0).await;
    world.replace_first("carts").await;
    let note =
        event(&world.local.client, "carts", "OtherBridge", "patch service carts").await.message.unwrap();
    let files = world.files("");
    assert_verify(&files, 3, &format!("missing: {SECOND}; stale: {FIRST}")).await;
    assert!(files.run(&["explain", "default/carts"]).await.1.contains("OtherBridge"));

    world.patch("carts", serde_json::from_str(note.split('\'').nth(1).unwrap()).unwrap()).await;
    world.until("carts", Some(&[SECOND])).await;
    assert_verify(&files, 0, "1 endpoint seen").await;
}

#[tokio::test]
async fn an_external_name_outlives_its_instances() {
    let world = Imports::with_carts("keepFor: 0s").await;
    let spec = json!({
        "type": "ExternalName", "externalName": "carts.shop.svc.cluster.local",
        "clusterIP": null, "clusterIPs": null, "ipFamilies": null, "ipFamilyPolicy": null,
    });
    world.patch("carts", json!({"spec": spec})).await;
    eventually(async || world.marks("carts").await.is_empty()).await;
    assert_verify(&world.files(""), 0, "is an ExternalName").await;
    world.eye.delete(&format!("{ROOT}/carts/{FIRST}"), -1).await.unwrap();
    world.eye.delete(&format!("{ROOT}/carts"), -1).await.unwrap();
    world.register("later", FIRST).await;
    world.until("later", Some(&[FIRST])).await;
    world.until("carts", Some(&[])).await;
}

#[tokio::test]
async fn a_pod_that_registers_itself_is_omitted_until_its_registration_ends() {
    const POD: &str = "10.0.0.5:8080";
    let world = Imports::with_carts("").await;
    world.take_over("carts").await;
    world.register("carts", POD).await;
    world.until("carts", Some(&[POD, FIRST])).await;
    world.pods("carts", &[5]).await;
    world.until("carts", Some(&[POD, FIRST])).await;
    let record = async |world: &Imports| {
        world.eye.exists("/zoobridge/test/state/omitted-pods/default%2Fcarts").await.unwrap()
    };
    eventually(async || record(&world).await.is_some()).await;

    // The pod is killed, and its session outlives both it and the leader.
    world.slices().delete("carts-pods", &DeleteParams::default()).await.unwrap();
    let world = world.succeeded_with(|_| {}).await;
    world.replace_first("carts").await;
    world.until("carts", Some(&[SECOND])).await;
    assert_verify(&world.files(""), 0, "1 endpoint seen").await;
    world.eye.delete(&format!("{ROOT}/carts/{POD}"), -1).await.unwrap();
    eventually(async || record(&world).await.is_none()).await;
    world.register("carts", POD).await;
    world.until("carts", Some(&[POD, SECOND])).await;
}

#[tokio::test]
async fn verify_passes_for_an_election_with_a_standby() {
    let world = Imports::new(config(ROOT, "election: true")).await;
    directories(&world.eye, "/registry/carts").await;
    for host in [1, 2] {
        let data = json!({"name": "carts", "id": "x", "address": format!("10.1.0.{host}"), "port": 8080})
            .to_string();
        world
            .eye
            .create("/registry/carts/latch-", data, Acl::open(), CreateMode::EphemeralSequential)
            .await
            .unwrap();
    }
    world.until("carts", Some(&[FIRST])).await;
    let files = world.files("election: true");
    assert_verify(&files, 0, "1 endpoint seen").await;
    world.local.bridge.kill().await;
    world.eye.delete("/registry/carts/latch-0000000000", -1).await.unwrap();
    assert_verify(&files, 3, &format!("missing: {SECOND}; stale: {FIRST}")).await;
}

#[tokio::test]
async fn verify_fails_whenever_callers_reach_other_providers_than_the_registered_ones() {
    let http = json!({"name": "http", "port": 8080});
    let ports = |ports: serde_json::Value| json!({"spec": {"ports": ports}});
    let unready = json!([
        {"addresses": ["10.1.0.1"], "conditions": {"ready": true}}, {"addresses": ["10.1.0.2"], "conditions": {"ready": false}},
    ]);
    let none = || json!({});
    for (service, slice, endpoints, pods, part) in [
        (
            ports(json!([{"name": "renamed", "port": 8080}])),
            none(),
            none(),
            &[][..],
            "missing: 10.1.0.1:8080",
        ),
        (
            ports(json!([http, {"name": "web", "port": 80, "targetPort": 8080}])),
            none(),
            none(),
            &[],
            "port \"web\"",
        ),
        (none(), json!({"endpoints": unready}), none(), &[], "stale: 10.1.0.2:8080"),
        (none(), none(), json!({"subsets": null}), &[], "the Endpoints of default/carts differ"),
        // A restored slice, which Kubernetes does not update without a selector.
        (none(), none(), none(), &[5], "stale: 10.0.0.5:8080"),
    ] {
        const KEYS: &str = "endpoints: true, appProtocol: http";
        let world = Imports::with_carts(KEYS).await;
        let files = world.files(KEYS);
        assert_verify(&files, 0, "1 endpoint seen").await;
        world.pods("carts", pods).await;
        let services = world.services();
        let slices = world.slices();
        world.local.bridge.kill().await;
        let parameters = PatchParams::default();
        services.patch("carts", &parameters, &Patch::Merge(service)).await.unwrap();
        slices.patch("carts-ipv4-8080-0", &parameters, &Patch::Merge(slice)).await.unwrap();
        let classic = Api::<Endpoints>::default_namespaced(world.local.client.clone());
        classic.patch("carts", &parameters, &Patch::Merge(endpoints)).await.unwrap();
        assert_verify(&files, 3, part).await;
    }
}
