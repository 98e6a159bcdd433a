//! The bridge's password is changed as docs/guides/tls-sasl-acls.md describes.

use super::*;
use crate::world::{DIRECTORY, service, slice, until};

/// Invariant (bindings): The bridge keeps access to all its znodes when its password is rotated.
#[tokio::test]
async fn a_new_password_takes_over_all_znodes_and_the_old_one_loses_them() {
    let mut bound = Bound::without_bridge("direction: to-zookeeper").await;
    let private = "['auth::cdrwa', 'world:anyone:r']";
    let config = yaml(&bound.sides, "direction: to-zookeeper, acl: ['world:anyone:r']")
        .replace("digestFile:", &format!("acls: {{leaves: {private}, parents: {private}}}, digestFile:"))
        .replace("rules: [", "rules: [{formats: [curator], names: ['*'], addresses: [pod, custom]}, ");
    bound.config = Config::parse(&config).unwrap();
    let client = bound.sides.client.clone();
    service(&client, "orders", &[("curator", "")]).await;
    bound.create(json!({})).await;
    for (step, lines) in [(1, "bridge:secret\n"), (2, "bridge:secret\nbridge:new\n"), (3, "bridge:new\n")] {
        std::fs::write(bound.sides.dir.path().join("digest"), lines).unwrap();
        bound.start().await;
        bound.patch(json!({"a": step.to_string()})).await;
        slice(&client, "orders", &[0, step]).await;
        bound.until(&[("a", &step.to_string())]).await;
        until(&bound.eye, DIRECTORY, &["10.0.0.0:8080", &format!("10.0.0.{step}:8080")]).await;
        bound.kill().await;
    }
    let old = bound.session_as("bridge:secret").await;
    let new = bound.session_as("bridge:new").await;
    let mut paths = vec!["/zoobridge/test".to_owned(), DIRECTORY.to_owned(), ROOT.to_owned()];
    let mut checked = 0;
    while let Some(path) = paths.pop() {
        // A leaf or a session's znode may expire meanwhile.
        let Some((names, _)) = new.children(&path).await.unwrap() else { continue };
        paths.extend(names.iter().map(|name| format!("{path}/{name}")));
        let refusal =
            async |session: &Session| session.set(&path, "", i32::MAX).await.unwrap_err().code().unwrap();
        let answers = [refusal(&old).await, refusal(&new).await];
        assert!(
            answers == [ErrorCode::NoAuth, ErrorCode::BadVersion] || answers[1] == ErrorCode::NoNode,
            "{path}: {answers:?}"
        );
        checked += 1;
    }
    assert!(checked > 20, "{checked}");
}
