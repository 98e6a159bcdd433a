//! What earlier releases have stored and published survives an upgrade. `tests/releases` has the recordings.
//!
//! Invariant (operations): What any earlier release has stored opens whole.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use k8s_openapi::api::core::v1::{ConfigMap, Endpoints, Event, Secret, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::{ListParams, Patch, PatchParams, PostParams};
use kube::{Api, Client, ResourceExt};
use serde_json::{Value, json};
use tempfile::TempDir;
use zab::{Server, ServerConfig};
use zk_client::{Auth, Connector, Opening, Options, Permit, Session, attach};
use zk_wire::acl::Acl;
use zk_wire::codes::CreateMode;
use zk_wire::ids::SessionId;
use zk_wire::stat::Stat;
use zoobridge::dev::local::RunningBridge;
use zoobridge_config::Config;
use zoobridge_io::zookeeper::{CredentialStore, Tree, Znode};
use zoobridge_model::ZnodePath;

use crate::operators::Files;
use crate::sides::Sides;
use crate::world::{eventually, leaves, session, until};

/// The folder of a release.
#[derive(Clone, Copy)]
struct Release(&'static str);

const RELEASES: [Release; 8] = [
    Release("0.1"),
    Release("0.2"),
    Release("0.3"),
    Release("0.4"),
    Release("0.5"),
    Release("0.6"),
    Release("0.7"),
    Release("0.8"),
];
/// The releases whose recordings have imported Services, bindings and ensembles.
const SINCE_0_2: &[Release] = RELEASES.split_at(1).1;

impl Release {
    fn path(self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/releases").join(self.0).join(name)
    }

    fn text(self, name: &str) -> String {
        std::fs::read_to_string(self.path(name)).unwrap()
    }

    fn json<T: serde::de::DeserializeOwned>(self, name: &str) -> T {
        serde_json::from_str(&self.text(name)).unwrap()
    }

    fn unpack(self, name: &str) -> TempDir {
        let dir = tempfile::tempdir().unwrap();
        let unpack = Command::new("tar").arg("-xzf").arg(self.path(name)).arg("-C").arg(dir.path()).status();
        assert!(unpack.unwrap().success());
        dir
    }

    /// Starts a server on the recorded data, and an API with the recorded objects. Returns the configuration for them.
    async fn restore(self) -> (Sides, String) {
        let dir = self.unpack("data.tar.gz");
        let digest = dir.path().join("digest");
        std::fs::write(&digest, "bridge:recorded\n").unwrap();
        let sides = Sides::with(ServerConfig::local(dir.path().join("data")), dir).await;
        let client = &sides.client;
        create::<Service>(client, self.json("service.json")).await;
        create::<EndpointSlice>(client, self.json("slice.json")).await;
        create::<Secret>(client, self.json("secret.json")).await;
        let objects: Vec<Value> =
            if self.path("objects.json").exists() { self.json("objects.json") } else { Vec::new() };
        // An upgrade does not decrease resourceVersions.
        let versions = objects.iter().filter_map(|object| object["metadata"]["resourceVersion"].as_str());
        for number in 0..versions.map(|version| version.parse().unwrap()).max().unwrap_or(0) {
            create::<Secret>(client, json!({"metadata": {"name": format!("filler-{number}")}})).await;
        }
        let mut uids = BTreeMap::new();
        for mut object in objects {
            if let Some(owner) = object.pointer_mut("/metadata/ownerReferences/0") {
                owner["uid"] = json!(uids[owner["name"].as_str().unwrap()]);
            }
            match object["kind"].as_str().unwrap() {
                "Service" => {
                    object["spec"].as_object_mut().unwrap().retain(|key, _| !key.starts_with("clusterIP"));
                    let service: Service = create(client, object).await;
                    uids.insert(service.name_any(), service.uid());
                }
                "EndpointSlice" => drop(create::<EndpointSlice>(client, object).await),
                "Endpoints" => drop(create::<Endpoints>(client, object).await),
                _ => {
                    let old = object["metadata"]["uid"].as_str().unwrap().to_owned();
                    let created: ConfigMap = create(client, object).await;
                    replace_recorded_uid(&sides, &old, &created.uid().unwrap()).await;
                }
            }
        }
        let yaml = self.text("zoobridge.yaml");
        let (before, rest) = yaml.split_once("connect: \"").unwrap();
        let yaml = format!("{before}connect: \"{}{}", sides.zookeeper(), &rest[rest.find('"').unwrap()..]);
        (sides, yaml.replace("digestFile: digest", &format!("digestFile: {}", digest.display())))
    }
}

/// The API server gives a recorded ConfigMap a new uid. Its binding must not take it for a re-created one.
async fn replace_recorded_uid(sides: &Sides, old: &str, new: &str) {
    let mut connector =
        Connector::new(sides.zookeeper().to_string().parse().unwrap(), Duration::from_secs(5));
    let auth = vec![Auth { scheme: "digest".to_owned(), secret: "bridge:recorded".into() }];
    let opening = Opening::New { timeout: Duration::from_secs(30) };
    let stream = connector.connect().await.unwrap();
    let (bridge, _events) =
        attach(stream, Permit::grant(), opening, Options { auth, ..Options::default() }).await.unwrap();
    let own = Tree::read(&bridge, [ZnodePath::new("/zoobridge").unwrap()]).await.unwrap();
    for (path, znode) in own.znodes.iter().filter(|(path, _)| path.as_str().contains("/bindings/")) {
        let text = String::from_utf8_lossy(znode.data.as_ref().unwrap());
        if text.contains(old) {
            bridge.set(path.as_str(), text.replace(old, new), -1).await.unwrap();
        }
    }
    bridge.close().await.unwrap();
}

/// Creates a recorded object, without the fields that an API server sets.
async fn create<K>(client: &Client, mut object: Value) -> K
where
    K: kube::Resource<Scope = kube::core::NamespaceResourceScope>
        + Clone
        + std::fmt::Debug
        + serde::Serialize
        + serde::de::DeserializeOwned,
    K::DynamicType: Default,
{
    let kept = ["name", "namespace", "labels", "annotations", "ownerReferences"];
    object["metadata"].as_object_mut().unwrap().retain(|key, _| kept.contains(&key.as_str()));
    let api: Api<K> = Api::default_namespaced(client.clone());
    api.create(&PostParams::default(), &serde_json::from_value(object).unwrap()).await.unwrap()
}

async fn list<K>(client: &Client) -> Vec<K>
where
    K: kube::Resource<DynamicType = ()> + Clone + std::fmt::Debug + serde::de::DeserializeOwned,
{
    Api::<K>::all(client.clone()).list(&ListParams::default()).await.unwrap().items
}

/// Starts the current bridge, and waits until it has nothing left to do.
async fn upgrade(client: &Client, yaml: &str) -> RunningBridge {
    let config = Config::parse(yaml).unwrap();
    let credentials = CredentialStore::secret(client.clone(), "default", "zoobridge-sessions");
    let bridge = RunningBridge::start(&config, client.clone(), credentials).await.unwrap();
    eventually(async || bridge.status().pending == 0 && bridge.status().settled).await;
    eventually(async || config.imports.is_empty() || bridge.imports().known && bridge.imports().pending == 0)
        .await;
    bridge
}

/// All ephemerals except the bridge's own, without the age of their Service, which a test cannot restore.
async fn published(eye: &Session) -> BTreeMap<String, (String, Stat)> {
    let mut found = BTreeMap::new();
    let mut open = vec![String::new()];
    while let Some(directory) = open.pop() {
        for name in leaves(eye, if directory.is_empty() { "/" } else { &directory }).await {
            let path = format!("{directory}/{name}");
            if path == "/zoobridge" {
                continue;
            }
            let (data, stat) = eye.get(&path).await.unwrap().unwrap();
            if stat.ephemeral_owner != SessionId::NONE {
                found.insert(without_age(&path), (without_age(str::from_utf8(&data).unwrap()), stat));
            } else {
                open.push(path);
            }
        }
    }
    found
}

/// Removes `zoobridge.created` from a URL or from an instance's metadata. The mark always follows it.
fn without_age(text: &str) -> String {
    match (text.find("zoobridge.created"), text.find("zoobridge.traffic")) {
        (Some(age), Some(mark)) => format!("{}{}", &text[..age], &text[mark..]),
        _ => text.to_owned(),
    }
}

#[tokio::test]
async fn an_upgrade_keeps_published_znodes() {
    for release in RELEASES {
        println!("release {}", release.0);
        publications_stay(release).await;
    }
}

async fn publications_stay(release: Release) {
    let (Sides { server, kube, client, dir: _dir }, yaml) = release.restore().await;
    let eye = session(server.client_address()).await;
    assert_eq!(eye.get("/of-somebody-else").await.unwrap().unwrap().0, &b"\x00\xff"[..]);
    let before = published(&eye).await;
    assert_eq!(before.len(), 16, "{before:?}");

    let is_created = Api::<Service>::default_namespaced(client.clone()).get("orders").await.unwrap();
    let [old, new] = [release.json("service.json"), is_created].map(|service| {
        let created = service.metadata.creation_timestamp.unwrap();
        created.0.as_millisecond().to_string()
    });
    let bridge = upgrade(&client, &yaml).await;
    let after = published(&eye).await;
    for (path, (data, stat)) in &before {
        let (data_now, now) = after.get(path).unwrap_or_else(|| panic!("{path} is gone"));
        assert_eq!(now.ephemeral_owner, stat.ephemeral_owner, "{path}");
        // A znode with a share gets the age of its Service, which for a URL takes a rename.
        let has_share = |text: &str| text.contains("zoobridge.traffic");
        assert!(has_share(path) || now.czxid == stat.czxid, "{path} was created again");
        // Some leaves have the creation time of their Service, and this API server has just created it.
        let [old, new] = [&old, &new].map(|created| format!(r#""registrationTimeUTC":{created}"#));
        let expected = data.replace(&old, &new);
        if has_share(data) {
            // It is written again, and its keys may get another order.
            let parse = |text: &str| serde_json::from_str::<Value>(text).unwrap();
            assert_eq!(parse(data_now), parse(&expected), "{path}");
        } else {
            assert_eq!(*data_now, expected, "{path}");
        }
        let may_change = data.contains(&old) || has_share(path) || has_share(data);
        assert!(may_change || now == stat, "{path} was written again");
    }

    let files = Files::whole(&kube, &yaml);
    for tool in ["status", "plan", "diff", "verify", "explain default/orders", "history default/orders"] {
        let (code, output) = files.json(&tool.split(' ').collect::<Vec<_>>()).await;
        assert_eq!(code, 0, "{tool}: {output}");
    }

    let slices: Api<EndpointSlice> = Api::default_namespaced(client.clone());
    let other =
        Patch::Merge(json!({"endpoints": [{"addresses": ["10.244.0.2"]}, {"addresses": ["10.244.0.3"]}]}));
    slices.patch("orders-1", &PatchParams::default(), &other).await.unwrap();
    until(&eye, "/hosts/orders", &["10.244.0.2:8080", "10.244.0.3:8080"]).await;
    bridge.stop().await.unwrap();
    kube.stop().await;
    server.stop().await.unwrap();
}

#[tokio::test]
async fn imports_keep_their_services_ports_and_endpoints() {
    for &release in SINCE_0_2 {
        println!("release {}", release.0);
        imports_continue(release).await;
    }
}

/// Removes the fields that an upgrade may add or change in slices and `Endpoints`.
fn keep_routing(value: &mut Value) {
    const ADDED: [&str; 8] = [
        "labels",
        "annotations",
        "managedFields",
        "resourceVersion",
        "generation",
        "serving",
        "terminating",
        "appProtocol",
    ];
    match value {
        Value::Object(fields) => {
            fields.retain(|name, value| !ADDED.contains(&name.as_str()) && value != "");
            fields.values_mut().for_each(keep_routing);
        }
        Value::Array(items) => items.iter_mut().for_each(keep_routing),
        _ => {}
    }
}

async fn imports_continue(release: Release) {
    let (sides, yaml) = release.restore().await;
    let client = &sides.client;
    let objects = async || {
        let mut routes = json!([list::<EndpointSlice>(client).await, list::<Endpoints>(client).await]);
        keep_routing(&mut routes);
        let mut services = list::<Service>(client).await;
        // That one is published, and gets conditions.
        services.retain(|service| service.name_any() != "orders");
        (services, routes)
    };
    let before = objects().await;
    let bridge = upgrade(client, &yaml).await;
    assert_eq!(objects().await, before);
    let slices =
        list::<EndpointSlice>(client).await.into_iter().filter(|slice| slice.name_any() != "orders-1");
    for conditions in slices.flat_map(|slice| slice.endpoints).map(|endpoint| endpoint.conditions.unwrap()) {
        assert_eq!(conditions.serving, conditions.ready);
    }
    let status = bridge.imports();
    assert_eq!((status.imported, status.endpoints, status.refused), (10, 14, 0));

    let eye = session(sides.zookeeper()).await;
    eye.delete("/legacy/billing/1", -1).await.unwrap();
    eventually(async || bridge.imports().endpoints == 13).await;
    bridge.stop().await.unwrap();
    sides.stop().await;
}

#[tokio::test]
async fn bindings_continue_with_their_history() {
    for &release in SINCE_0_2 {
        println!("release {}", release.0);
        bindings_continue(release).await;
    }
}

async fn bindings_continue(release: Release) {
    let (sides, yaml) = release.restore().await;
    let client = &sides.client;
    let eye = session(sides.zookeeper()).await;
    let keys = async || {
        let maps = list::<ConfigMap>(client).await.into_iter();
        let keys = maps.flat_map(|map| {
            let name = map.name_any();
            map.data.into_iter().flatten().map(move |(key, value)| (format!("/config/{name}/{key}"), value))
        });
        keys.collect::<BTreeMap<_, _>>()
    };
    let mut expected = keys().await;
    let mut znodes = BTreeMap::new();
    for path in expected.keys() {
        znodes.insert(path.clone(), eye.get(path).await.unwrap().unwrap());
    }
    assert_eq!(znodes.len(), 6);
    // Only the recorded history distinguishes these edits from conflicts.
    let maps: Api<ConfigMap> = Api::default_namespaced(client.clone());
    for (name, key, value) in [("both", "limit", "30"), ("down", "server.port", "8030")] {
        maps.patch(name, &PatchParams::default(), &Patch::Merge(json!({"data": {key: value}})))
            .await
            .unwrap();
        expected.insert(format!("/config/{name}/{key}"), value.to_owned());
    }
    eye.set("/config/both/from-zookeeper", "2", -1).await.unwrap();
    expected.insert("/config/both/from-zookeeper".to_owned(), "2".to_owned());

    let bridge = upgrade(client, &yaml).await;
    eventually(async || keys().await == expected).await;
    for (path, value) in &expected {
        eventually(async || eye.get(path).await.unwrap().unwrap().0 == value).await;
        let now = eye.get(path).await.unwrap().unwrap();
        let before = &znodes[path];
        assert!(before.0 != value || now == *before, "{path} was written again");
    }
    let files = Files::whole(&sides.kube, &yaml);
    let recorded = release.json::<Value>("reported.json")["revisions"].take();
    let (code, log) = files.json(&["config", "log", "both"]).await;
    assert_eq!(code, 0, "{log}");
    for revision in recorded.as_array().unwrap() {
        let has = |now: &Value| revision.as_object().unwrap().iter().all(|(key, value)| now[key] == *value);
        assert!(log.as_array().unwrap().iter().any(has), "{revision} is not in {log}");
    }
    // Since 0.7, the recorded Service has a share, which some of its formats ignore. The release warned of that too.
    let refusals = release.json::<Value>("reported.json")["refusals"].take();
    let is_new = |event: &Event| {
        let object = &event.involved_object;
        let service = [&object.namespace, &object.name].map(|name| name.as_deref().unwrap_or_default());
        let refusal = json!({"message": event.message, "reason": event.reason, "service": service.join("/")});
        !refusals.as_array().unwrap().contains(&refusal)
    };
    let warnings =
        list::<Event>(client).await.into_iter().filter(|event| event.type_.as_deref() == Some("Warning"));
    assert_eq!(warnings.filter(is_new).map(|event| event.message).collect::<Vec<_>>(), []);
    bridge.stop().await.unwrap();
    sides.stop().await;
}

/// Release 0.3 stored its records world-readable.
#[tokio::test]
async fn an_upgrade_restricts_existing_records() {
    let (sides, yaml) = Release("0.3").restore().await;
    let eye = session(sides.zookeeper()).await;
    let cluster = Config::parse(&yaml).unwrap().own().unwrap();
    let roots = [cluster.state(), cluster.history, cluster.created];
    let records = Tree::read(&eye, roots).await.unwrap().znodes;
    let has_annotations = |znode: &Znode| {
        znode.data.as_ref().is_some_and(|data| data.windows(10).any(|part| part == b"com.acme.O"))
    };
    assert!(records.values().any(has_annotations), "the recording has readable records");

    let bridge = upgrade(&sides.client, &yaml).await;
    for path in records.keys() {
        eventually(async || !matches!(eye.get(path.as_str()).await, Ok(Some(_)))).await;
    }
    bridge.stop().await.unwrap();
    sides.stop().await;
}

/// Waits until this member serves.
async fn member_session(member: &Server) -> Session {
    let address = member.client_address().to_string();
    let attached = async {
        loop {
            let mut connector = Connector::new(address.parse().unwrap(), Duration::from_secs(5));
            let opening = Opening::New { timeout: Duration::from_secs(30) };
            if let Ok(stream) = connector.connect().await
                && let Ok((session, _)) = attach(stream, Permit::grant(), opening, Options::default()).await
            {
                return session;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), attached).await.expect("the member serves")
}

/// Member 3 of each ensemble has missed the last writes. One ensemble has a stored configuration that its `zoo.cfg`
/// lacks.
#[tokio::test(flavor = "multi_thread")]
async fn an_ensemble_starts_with_all_its_data() {
    // Members have stored their ports, so only one test process on a machine can run them at a time.
    let ports =
        std::fs::File::create(std::env::temp_dir().join("zoobridge-recorded-ensembles.lock")).unwrap();
    ports.lock().unwrap();
    for (release, name) in SINCE_0_2.iter().flat_map(|&release| [(release, "static"), (release, "reconfig")])
    {
        let dir = release.unpack(&format!("{name}.tar.gz"));
        let place = dir.path().join(name);
        let mut members = Vec::new();
        for id in ["3", "2", "1"] {
            let data = [format!("dataDir={}", place.join(id).display())];
            let config = ServerConfig::load(Some(&place.join("zoo.cfg")), &data).unwrap();
            members.push(Server::start(config).await.unwrap());
        }
        let recorded: BTreeMap<String, (String, i64)> =
            serde_json::from_slice(&std::fs::read(place.join("znodes.json")).unwrap()).unwrap();
        assert_eq!(recorded.len(), 61);
        for (index, member) in members.iter().enumerate() {
            let eye = member_session(member).await;
            eye.create(&format!("/new-{index}"), "", Acl::open(), CreateMode::Persistent).await.unwrap();
            assert_eq!(leaves(&eye, "/data").await.len(), 60, "{name}");
            for (path, (data, mzxid)) in &recorded {
                let (now, stat) = eye.get(path).await.unwrap().unwrap();
                assert_eq!(String::from_utf8_lossy(&now), *data, "{name}: {path}");
                assert!(stat.mzxid.0 == *mzxid || path == "/zookeeper/config", "{name}: {path}");
            }
        }
        for member in members {
            member.stop().await.unwrap();
        }
    }
}
