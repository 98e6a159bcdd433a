//! Reaches the API server through a proxy or directly, whichever works.
//!
//! Many clusters inject proxy variables into all pods, for requests to the internet, without an exception for the API
//! server. In others the proxy is the only way there. The variables do not say which.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{Request, Response};
use futures::FutureExt;
use futures::future::select_ok;
use kube::Client;
use kube::client::Body;
use tokio::sync::watch;

/// Only the proxy is tried for this long, unless it fails. So it is preferred if both routes work.
const HEAD_START: Duration = Duration::from_secs(1);

struct Routes {
    proxied: Client,
    direct: Client,
    /// Whether the direct route is the one that works; `None` before the first request and after a failed one.
    is_direct: watch::Sender<Option<bool>>,
}

/// A client that sends each request by the route on which the API server answers.
pub(super) fn either(proxied: Client, direct: Client) -> Client {
    let namespace = direct.default_namespace().to_owned();
    let routes = Arc::new(Routes { proxied, direct, is_direct: watch::Sender::new(None) });
    Client::new(tower::service_fn(move |request| Arc::clone(&routes).send(request)), namespace)
}

impl Routes {
    /// Sends a request once. Only probes are sent over both routes.
    async fn send(self: Arc<Self>, request: Request<Body>) -> kube::Result<Response<Body>> {
        let known = *self.is_direct.borrow();
        let is_direct = match known {
            Some(is_direct) => is_direct,
            None => self.choose().await?,
        };
        let client = if is_direct { &self.direct } else { &self.proxied };
        client.send(request).await.inspect_err(|_| _ = self.is_direct.send_replace(None))
    }

    async fn choose(&self) -> kube::Result<bool> {
        let proxied = probe(&self.proxied).map(|answer| answer.map(|()| false));
        let mut proxied = proxied.boxed();
        let direct = probe(&self.direct).map(|answer| answer.map(|()| true)).boxed();
        let is_direct = match tokio::time::timeout(HEAD_START, &mut proxied).await {
            Ok(Ok(is_direct)) => is_direct,
            Ok(Err(error)) => direct.await.map_err(|direct| {
                let said = zoobridge_io::kubernetes::api_error::said;
                kube::Error::Service(
                    format!("through the proxy: {}; without it: {}", said(&error), said(&direct)).into(),
                )
            })?,
            Err(_) => select_ok([proxied, direct]).await?.0,
        };
        if self.is_direct.send_replace(Some(is_direct)).is_none() && is_direct {
            tracing::info!(
                "the Kubernetes API is unreachable through the proxy; connecting directly, as with NO_PROXY"
            );
        }
        Ok(is_direct)
    }
}

/// Any response is a success, whatever its status: the tunnel through a proxy ends at the API server.
async fn probe(client: &Client) -> kube::Result<()> {
    let request = Request::get("/version").body(Body::empty()).map_err(kube::Error::HttpError)?;
    client.send(request).await.map(drop)
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU8, Ordering};

    use super::*;

    const WORKS: u8 = 0;
    const REFUSES: u8 = 1;
    const HANGS: u8 = 2;

    /// A route that answers with its name, and its state.
    fn route(name: &'static str) -> (Client, Arc<AtomicU8>) {
        let state = Arc::new(AtomicU8::new(WORKS));
        let now = Arc::clone(&state);
        let answer = move |_: Request<Body>| {
            let state = now.load(Ordering::Relaxed);
            async move {
                match state {
                    WORKS => Ok(Response::new(Body::from(name.as_bytes().to_vec()))),
                    REFUSES => Err(std::io::Error::other(format!("{name} refuses"))),
                    _ => std::future::pending().await,
                }
            }
        };
        (Client::new(tower::service_fn(answer), "default"), state)
    }

    async fn get_api(client: &Client) -> String {
        let answer = client.request_text(Request::get("/api").body(Vec::new()).unwrap()).await;
        answer.unwrap_or_else(|error| zoobridge_io::kubernetes::api_error::said(&error))
    }

    #[tokio::test(start_paused = true)]
    async fn the_route_that_works_is_taken() {
        for (of_proxy, of_direct, expected) in [
            (WORKS, WORKS, "proxy"),
            (WORKS, HANGS, "proxy"),
            (WORKS, REFUSES, "proxy"),
            (REFUSES, WORKS, "direct"),
            (HANGS, WORKS, "direct"),
        ] {
            let (proxied, proxy) = route("proxy");
            let (unproxied, direct) = route("direct");
            proxy.store(of_proxy, Ordering::Relaxed);
            direct.store(of_direct, Ordering::Relaxed);
            assert_eq!(get_api(&either(proxied, unproxied)).await, expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn route_is_chosen_again_after_a_failure() {
        let (proxied, proxy) = route("proxy");
        let (unproxied, direct) = route("direct");
        let client = either(proxied, unproxied);
        proxy.store(REFUSES, Ordering::Relaxed);
        direct.store(REFUSES, Ordering::Relaxed);
        let error = get_api(&client).await;
        assert!(error.contains("proxy refuses") && error.contains("direct refuses"), "{error}");
        direct.store(WORKS, Ordering::Relaxed);
        assert_eq!(get_api(&client).await, "direct");
        direct.store(REFUSES, Ordering::Relaxed);
        proxy.store(WORKS, Ordering::Relaxed);
        assert!(get_api(&client).await.contains("direct refuses"));
        assert_eq!(get_api(&client).await, "proxy");
    }
}
