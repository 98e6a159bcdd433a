//! An admission webhook that refuses writes on demand.

use std::sync::{Arc, Mutex};

use axum::http::{Method, Request, Response};
use kube::Client;
use kube::client::Body;
use serde_json::json;

/// Writes to the resource with this name are answered with this code.
pub(crate) type Refusing = Arc<Mutex<Option<(&'static str, u16)>>>;

/// A client whose writes pass the webhook, and the webhook's rule.
pub(crate) fn behind_webhook(inner: Client) -> (Client, Refusing) {
    let refusing = Refusing::default();
    let rule = Arc::clone(&refusing);
    let answer = move |request: Request<Body>| {
        let is_about = |(resource, _): &(&str, u16)| {
            request.method() != Method::GET && request.uri().path().contains(resource)
        };
        let refusal = rule.lock().unwrap().filter(is_about);
        let inner = inner.clone();
        async move {
            let Some((_, code)) = refusal else { return inner.send(request).await };
            let status = json!({"kind": "Status", "status": "Failure", "code": code, "message": "the webhook says no"});
            Ok(Response::builder().status(code).body(Body::from(status.to_string().into_bytes())).unwrap())
        }
    };
    (Client::new(tower::service_fn(answer), "default"), refusing)
}
