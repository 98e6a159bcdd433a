//! A manifest that is printed again, by the command or on the dashboard, keeps the share of the pods.

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::json;
use zk_client::Session;
use zk_wire::acl::Acl;
use zk_wire::codes::CreateMode;

use crate::operators::Files;
use crate::sides::Sides;
use crate::verdicts::setup::create;
use crate::world::{annotate, eventually, leaves, service, session, slice};

const KEYS: &str =
    "rules: [{formats: [dubbo, spring], names: ['*'], addresses: [pod, custom], shared: true}]";
const SERVICE: &str = "orders-zk";
const DUBBO: [(&str, &str); 2] = [("dubbo", "shop.A"), ("dubbo-application", "orders")];
const PROVIDERS: &str = "/dubbo/shop.A/providers";
const RULES: &str = "/dubbo/shop.A/configurators";

/// The application `orders`, which runs on a VM.
struct Move {
    sides: Sides,
    files: Files,
    machine: Session,
}

impl Move {
    async fn new(path: &str, data: &str) -> Move {
        let sides = Sides::new().await;
        let files = Files::with(&sides.kube, sides.zookeeper(), KEYS);
        let machine = session(sides.zookeeper()).await;
        create(&machine, path, data, CreateMode::Ephemeral).await;
        Move { sides, files, machine }
    }

    async fn of_dubbo() -> Move {
        let url = "dubbo://192.0.2.1:8080/shop.A?application=orders&release=2.7.23";
        let name = utf8_percent_encode(url, const { &NON_ALPHANUMERIC.remove(b'.') });
        Move::new(&format!("{PROVIDERS}/{name}"), "").await
    }

    async fn publish(&self, name: &str, formats: &[(&str, &str)], share: &str, pods: &[u8]) {
        service(&self.sides.client, name, &[formats, &[("traffic", share)]].concat()).await;
        slice(&self.sides.client, name, pods).await;
    }

    /// The share in the objects that `manifest` prints with these options.
    async fn printed(&self, options: &[&str], has_cluster: bool) -> Option<String> {
        share_in(&self.objects(options, has_cluster).await)
    }

    async fn objects(&self, options: &[&str], has_cluster: bool) -> String {
        let server = self.sides.zookeeper().to_string();
        let mut command =
            self.files.command(&[&["manifest", "orders", "--server", &server], options].concat());
        if !has_cluster {
            command.env("KUBECONFIG", self.sides.dir.path().join("no-cluster"));
        }
        let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
        assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Checks the dashboard's manifest, and its command with and without a cluster.
    async fn expect_share(&self, share: &str) {
        let (_, details) = self.files.json(&["explain", "orders", "--registered"]).await;
        let text = |key: &str| details["manifest"][key].as_str().unwrap();
        let options = Vec::from_iter(text("command").split(' ').filter(|word| *word == "--outside"));
        let found = [
            share_in(text("objects")),
            share_in(text("values")),
            self.printed(&options, false).await,
            self.printed(&options, true).await,
            self.printed(&[], true).await,
        ];
        assert_eq!(found.each_ref().map(Option::as_deref), [Some(share); 5]);
    }

    async fn until_marks(&self, mark: u32, pods: usize) {
        let parameter = format!("zoobridge.traffic%3D{mark}");
        let marked = |names: Vec<String>| names.iter().filter(|name| name.contains(&parameter)).count();
        eventually(async || marked(leaves(&self.machine, PROVIDERS).await) == pods).await;
    }
}

fn share_in(manifest: &str) -> Option<String> {
    let line = manifest.lines().find(|line| line.contains("traffic: ") && !line.contains('#'))?;
    line.split('"').nth(1).map(str::to_owned)
}

#[tokio::test]
async fn dubbo_keeps_its_share_even_without_a_cluster() {
    let moving = Move::of_dubbo().await;
    assert_eq!(moving.printed(&[], true).await, None);
    let _bridge = moving.files.bridge();
    moving.publish(SERVICE, &DUBBO, "0%", &[1, 2]).await;
    eventually(async || {
        leaves(&moving.machine, RULES).await.len() + leaves(&moving.machine, PROVIDERS).await.len() > 1
    })
    .await;
    moving.expect_share("0%").await;
    assert_eq!(moving.printed(&[], false).await.unwrap(), "0%");

    annotate(&moving.sides.client, SERVICE, "traffic", Some("5%")).await;
    moving.until_marks(25_000, 2).await;
    moving.expect_share("5%").await;
    assert_eq!(moving.printed(&[], false).await.unwrap(), "5%");

    // The marks now add up to 25 %.
    moving.publish("canary", &DUBBO, "20%", &[3]).await;
    moving.until_marks(200_000, 1).await;
    eventually(async || leaves(&moving.machine, RULES).await.len() == 2).await;
    assert_eq!(moving.printed(&[], true).await.unwrap(), "5%");
    assert_eq!(moving.printed(&[], false).await.unwrap(), "0%");
}

#[tokio::test]
async fn a_service_with_a_split_keeps_it_and_gets_no_share() {
    let moving = Move::of_dubbo().await;
    let _bridge = moving.files.bridge();
    service(&moving.sides.client, SERVICE, &DUBBO).await;
    slice(&moving.sides.client, SERVICE, &[1, 2]).await;
    eventually(async || leaves(&moving.machine, PROVIDERS).await.len() == 3).await;
    for source in ["rollout/orders", "httproute/orders"] {
        annotate(&moving.sides.client, SERVICE, "split", Some(source)).await;
        eventually(async || !leaves(&moving.machine, RULES).await.is_empty()).await;
        let (_, details) = moving.files.json(&["explain", "orders", "--registered"]).await;
        let printed = moving.objects(&["--outside"], true).await;
        for objects in [details["manifest"]["objects"].as_str().unwrap(), &printed] {
            assert!(objects.contains(source) && share_in(objects).is_none(), "{objects}");
            assert_eq!(objects.contains("kind: Rollout"), source.starts_with("rollout/"));
        }
    }
    assert_eq!(moving.printed(&["--rollout"], false).await, None);
}

#[tokio::test]
async fn spring_keeps_0_percent_although_the_registry_shows_nothing_of_it() {
    let payload = json!({"@class": "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"});
    let instance = json!({"address": "192.0.2.1", "port": 8080, "payload": payload});
    let moving = Move::new("/services/orders/1", &instance.to_string()).await;
    moving.publish(SERVICE, &[("spring", "orders")], "0%", &[1]).await;
    moving.expect_share("0%").await;
}

#[tokio::test]
async fn an_unreadable_interface_of_another_team_does_not_change_the_first_share() {
    let moving = Move::of_dubbo().await;
    create(&moving.machine, "/dubbo/bank.B", "", CreateMode::Persistent).await;
    let private: Vec<Acl> = vec!["ip:192.0.2.9:cdrwa".parse().unwrap()];
    moving.machine.create("/dubbo/bank.B/providers", "", private, CreateMode::Persistent).await.unwrap();
    let (_, details) = moving.files.json(&["explain", "orders", "--registered"]).await;
    assert_eq!(share_in(details["manifest"]["objects"].as_str().unwrap()).unwrap(), "0%");
}
