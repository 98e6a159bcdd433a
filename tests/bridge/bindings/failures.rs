//! Bindings whose writes keep failing, and bindings at their limits.

use std::sync::{Arc, Mutex};

use zk_wire::request::{Request, SetAclRequest};

use super::*;
use crate::webhook::{Refusing, behind_webhook};

impl Bound {
    /// Restarts the bridge, behind an admission webhook.
    async fn behind_webhook(&mut self) -> Refusing {
        self.kill().await;
        let (client, refusing) = behind_webhook(self.sides.client.clone());
        self.bridge =
            Some(RunningBridge::start(&self.config, client, CredentialStore::memory()).await.unwrap());
        refusing
    }
}

async fn set_acl(session: &Session, path: &str, acl: &str) {
    let set = SetAclRequest { path: path.to_owned(), acl: vec![acl.parse().unwrap()], version: -1 };
    session.request(Request::SetAcl(set)).await.unwrap();
}

async fn until_explained(files: &Files, part: &str) {
    eventually(async || files.run(&["explain", OBJECT]).await.1.contains(part)).await;
}

#[tokio::test]
async fn an_event_that_is_refused_is_visible_and_blocks_no_other_key() {
    let mut bound = Bound::new("direction: to-zookeeper").await;
    let refusing = bound.behind_webhook().await;
    bound.create(json!({"a": "1", "b": "1", "c": "1"})).await;
    bound.until(&[("a", "1"), ("b", "1"), ("c", "1")]).await;
    *refusing.lock().unwrap() = Some(("events", 403));
    bound.set("a", "by hand").await;
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    until_explained(&bound.files("direction: to-zookeeper"), "the webhook says no").await;
    bound.set("a", "by hand again").await;
    bound.patch(json!({"b": "2", "c": null})).await;
    eventually(async || json!(bound.znodes().await) == json!({"a": "by hand again", "b": "2"})).await;
    // The next leader writes the Event.
    bound.kill().await;
    bound.start().await;
    bound.until(&[("a", "1"), ("b", "2")]).await;
    eventually(async || bound.events("ChangeReplaced").await.len() == 2).await;
}

#[tokio::test]
async fn a_webhook_that_is_down_is_reported_and_does_not_block_the_other_direction() {
    let mut bound = Bound::new("direction: both").await;
    let refusing = bound.behind_webhook().await;
    bound.create(json!({"a": "1", "b": "1"})).await;
    bound.until(&[("a", "1"), ("b", "1")]).await;
    *refusing.lock().unwrap() = Some(("configmaps", 500));
    bound.set("a", "2").await;
    assert!(bound.event("Rejected").await.contains("the webhook says no (500)"));
    bound.until_metric("zoobridge_failing_writes{object=\"binding\"}", 1.0).await;
    until_explained(&bound.files("direction: both"), "the webhook says no").await;
    bound.patch(json!({"b": null})).await;
    eventually(async || !bound.znodes().await.contains_key("b")).await;
    *refusing.lock().unwrap() = None;
    bound.set("a", "3").await;
    bound.until(&[("a", "3")]).await;
    bound.until_metric("zoobridge_failing_writes{object=\"binding\"}", 0.0).await;
    assert_eq!(bound.events("Rejected").await.len(), 1);
}

#[tokio::test]
async fn a_znode_that_is_recreated_during_a_request_to_the_api_server_is_not_overwritten() {
    let mut bound = Bound::new("direction: both, wins: zookeeper").await;
    bound.create(json!({"a": "1", "b": "1"})).await;
    bound.until(&[("a", "1"), ("b", "1")]).await;
    bound.until_closed().await;
    bound.kill().await;
    bound.patch(json!({"a": "2"})).await;
    bound.set("b", "2").await;

    // The dry run of the change of `b` lies between the read of `a` and its write.
    let editor = Arc::new(Mutex::new(Some(session(bound.sides.zookeeper()).await)));
    let inner = bound.sides.client.clone();
    let answer = move |request: axum::http::Request<kube::client::Body>| {
        let is_dry_run = request.uri().query().is_some_and(|query| query.contains("dryRun"));
        let editor = editor.lock().unwrap().take_if(|_| is_dry_run);
        let inner = inner.clone();
        async move {
            if let Some(editor) = editor {
                let path = format!("{ROOT}/a");
                editor.delete(&path, 0).await.unwrap();
                editor.create(&path, "re-created", Acl::open(), CreateMode::Persistent).await.unwrap();
            }
            inner.send(request).await
        }
    };
    let client = kube::Client::new(tower::service_fn(answer), "default");
    bound.bridge =
        Some(RunningBridge::start(&bound.config, client, CredentialStore::memory()).await.unwrap());
    eventually(async || bound.config_map().await["b"] == "2").await;
    assert_eq!(bound.znodes().await["a"], "re-created");
    bound.until(&[("a", "re-created"), ("b", "2")]).await;
}

#[tokio::test]
async fn a_throttled_write_is_retried_and_is_no_rejection() {
    let mut bound = Bound::new("direction: both").await;
    let refusing = bound.behind_webhook().await;
    bound.create(json!({"a": "1"})).await;
    bound.until(&[("a", "1")]).await;
    *refusing.lock().unwrap() = Some(("configmaps", 429));
    bound.set("a", "2").await;
    assert!(bound.event("Failing").await.contains("429"));
    *refusing.lock().unwrap() = None;
    bound.until(&[("a", "2")]).await;
    assert_eq!(bound.events("Rejected").await, [""; 0]);
}

#[tokio::test]
async fn many_refused_znodes_have_one_event_and_block_no_removal() {
    let bound = Bound::new("direction: both").await;
    bound.create(json!({"y": "1", "z": "1"})).await;
    bound.until(&[("y", "1"), ("z", "1")]).await;
    set_acl(&bound.eye, ROOT, "world:anyone:drwa").await;
    let mut change = json!(numbered(200));
    change["z"] = Value::Null;
    bound.patch(change).await;
    assert!(bound.event("Rejected").await.contains("199 more such keys"));
    assert_eq!(json!(bound.znodes().await), json!({"y": "1"}));
    until_explained(&bound.files("direction: both"), "NoAuth").await;
    set_acl(&bound.eye, ROOT, "world:anyone:cdrwa").await;
    bound.patch(json!({"y": "2"})).await;
    eventually(async || bound.znodes().await.len() == 201).await;
    assert_eq!(bound.events("Rejected").await.len(), 1);
}

#[tokio::test]
async fn a_new_key_that_is_refused_or_too_long_holds_the_whole_edit() {
    let bound = Bound::new("direction: to-zookeeper").await;
    bound.create(json!({"y": "1", "z": "1"})).await;
    bound.until(&[("y", "1"), ("z", "1")]).await;
    set_acl(&bound.eye, ROOT, "world:anyone:drwa").await;
    for (value, reason) in [("1".to_owned(), "Rejected"), ("x".repeat(1_000_001), "TooLong")] {
        bound.patch(json!({"new": value, "y": "2", "z": null})).await;
        let note = bound.event(reason).await;
        assert_eq!(json!(bound.znodes().await), json!({"y": "1", "z": "1"}));
        assert!(note.contains("no other key is changed either"), "{note}");
    }
    bound.patch(json!({"new": null})).await;
    bound.until(&[("y", "2")]).await;
}

#[tokio::test]
async fn a_history_that_cannot_be_written_is_reported() {
    let bound = Bound::new("direction: to-zookeeper").await;
    bound.create(json!({"a": "1"})).await;
    bound.until(&[("a", "1")]).await;
    let bridge = bound.session_as("bridge:secret").await;
    let texts = "/zoobridge/test/bindings/orders/texts";
    set_acl(&bridge, texts, "auth::ra").await;
    bound.patch(json!({"a": "2"})).await;
    assert!(bound.event("Failing").await.contains("NoAuth"));
    bound.until_metric("zoobridge_bindings_unequal", 1.0).await;
    let files = bound.files("direction: to-zookeeper");
    until_explained(&files, "refused (Failing)").await;
    assert!(files.run(&["doctor"]).await.1.contains("binding orders: Failing"));
    set_acl(&bridge, texts, "auth::cdrwa").await;
    bound.patch(json!({"a": "3"})).await;
    bound.until(&[("a", "3")]).await;
    bound.until_metric("zoobridge_bindings_unequal", 0.0).await;
}

#[tokio::test]
async fn the_maximum_number_of_keys_is_bound_and_more_have_one_event() {
    let bound = Bound::new("direction: to-kubernetes").await;
    bound.set("first", "1").await;
    bound.until(&[("first", "1")]).await;
    let create = |(key, value): (String, String)| {
        let path = format!("{ROOT}/{key}");
        let data = Some(value.into());
        WriteOp::Create2(CreateRequest { path, data, acl: Acl::open(), mode: CreateMode::Persistent })
    };
    bound.eye.multi(numbered(9_999).into_iter().map(create).collect()).await.unwrap();
    let copied = async {
        while bound.config_map().await.len() < 10_000 {
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        bound.set("one-more", "1").await;
        while bound.events("TooLong").await.is_empty() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(300), copied).await.unwrap();
    assert_eq!(bound.events("TooLong").await.len(), 1);
}

#[tokio::test]
async fn many_replaced_changes_have_one_event() {
    let mut bound = Bound::without_bridge("direction: to-zookeeper").await;
    for key in numbered(30).keys() {
        bound.set(key, "theirs").await;
    }
    bound.create(json!(numbered(30))).await;
    bound.start().await;
    bound.until_metric("zoobridge_binding_changes_replaced_total", 30.0).await;
    let reported = bound.events("ChangeReplaced").await;
    assert!(matches!(&reported[..], [one] if one.contains("29 more such keys")), "{reported:?}");
}
