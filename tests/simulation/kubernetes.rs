//! The Kubernetes API: that of `kube-dev`, with a route from each replica that the world controls.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::http::{Method, Request, Response, Uri};
use futures::{FutureExt, StreamExt};
use kube::Client;
use kube_dev::{InProcess, Options};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tower::{BoxError, ServiceExt};

use crate::conditions::Conditions;

/// The state of the route between a replica and the API server.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Access {
    #[default]
    Open,
    /// Every request is refused, and open watches end.
    Refused,
    /// All traffic is dropped, without an error.
    Timeout,
    /// Requests arrive, but responses do not.
    ResponsesLost,
    /// Watches lag, and everything else works.
    Lagging,
}

/// The change of one object.
#[derive(Debug)]
pub(super) struct Write {
    /// The replica that made it.
    pub(super) by: Option<usize>,
    pub(super) before: Option<Arc<Value>>,
    pub(super) after: Option<Arc<Value>>,
}

pub(super) struct Kubernetes {
    api: InProcess,
    backup: Option<InProcess>,
    /// The router of `api`, which a restore replaces.
    router: watch::Sender<Router>,
    /// All objects, by kind and name. The workloads use no name in two namespaces.
    objects: BTreeMap<String, BTreeMap<String, Arc<Value>>>,
    /// Writes that have not been checked yet.
    writes: Vec<Write>,
    routes: Arc<Mutex<BTreeMap<usize, State>>>,
    requests: Arc<AtomicUsize>,
    event_requests: Arc<AtomicUsize>,
    lists: Arc<AtomicUsize>,
    conditions: Conditions,
}

#[derive(Debug, Clone, Copy, Default)]
struct State {
    access: Access,
    /// Whether the watch of EndpointSlices is about to end with 410 Gone.
    is_compacted: bool,
    is_overloaded: bool,
}

/// The retry interval of a blocked request.
const RETRY: Duration = Duration::from_millis(100);
const SLICES: &str = "/apis/discovery.k8s.io/v1/endpointslices";

impl Write {
    /// The last state of the object.
    pub(super) fn object(&self) -> &Value {
        self.after.as_ref().or(self.before.as_ref()).unwrap()
    }

    pub(super) fn kind(&self) -> &str {
        self.object()["kind"].as_str().unwrap()
    }

    pub(super) fn name(&self) -> &str {
        name(self.object())
    }
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

/// The path of the collection that has this object.
fn collection(object: &Value) -> String {
    let version = object["apiVersion"].as_str().unwrap();
    let root = if version == "v1" { "api" } else { "apis" };
    let namespace =
        object["metadata"]["namespace"].as_str().map(|namespace| format!("/namespaces/{namespace}"));
    let kind = object["kind"].as_str().unwrap().to_lowercase();
    format!("/{root}/{version}{}/{kind}s", namespace.unwrap_or_default())
}

impl Kubernetes {
    pub(super) fn new(conditions: Conditions) -> Self {
        let api = InProcess::new(&Options::default());
        Kubernetes {
            router: watch::Sender::new(api.router()),
            api,
            backup: None,
            objects: BTreeMap::new(),
            writes: Vec::new(),
            routes: Arc::default(),
            requests: Arc::default(),
            event_requests: Arc::default(),
            lists: Arc::default(),
            conditions,
        }
    }

    pub(super) fn access(&self, replica: usize) -> Access {
        self.routes.lock().unwrap().get(&replica).copied().unwrap_or_default().access
    }

    pub(super) fn set_access(&self, replica: usize, access: Access) {
        self.routes.lock().unwrap().entry(replica).or_default().access = access;
    }

    /// Answers one in four requests of this replica with 429, or stops doing so.
    pub(super) fn set_overloaded(&self, replica: usize, is_overloaded: bool) {
        self.routes.lock().unwrap().entry(replica).or_default().is_overloaded = is_overloaded;
    }

    /// Makes this replica relist EndpointSlices soon.
    pub(super) fn expire_watch(&self, replica: usize) {
        self.routes.lock().unwrap().entry(replica).or_default().is_compacted = true;
    }

    /// The number of write requests by the replicas, except for their Lease.
    pub(super) fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }

    /// How many of those write an Event.
    pub(super) fn event_requests(&self) -> usize {
        self.event_requests.load(Ordering::Relaxed)
    }

    /// How often the replicas have begun to list all EndpointSlices.
    pub(super) fn lists(&self) -> usize {
        self.lists.load(Ordering::Relaxed)
    }

    /// A client for the process of a replica. Call it in the replica's runtime.
    pub(super) fn client(&self, replica: usize) -> Client {
        let conditions = self.conditions;
        let route =
            Route { routes: Arc::clone(&self.routes), replica, router: self.router.subscribe(), conditions };
        let requests = Arc::clone(&self.requests);
        let event_requests = Arc::clone(&self.event_requests);
        let lists = Arc::clone(&self.lists);
        let mut counts = BTreeMap::<String, usize>::new();
        let answer = move |mut request: Request<kube::client::Body>| {
            if request.method() != Method::GET && !request.uri().path().contains("/leases") {
                requests.fetch_add(1, Ordering::Relaxed);
                if request.uri().path().starts_with("/apis/events.k8s.io/") {
                    event_requests.fetch_add(1, Ordering::Relaxed);
                }
            }
            let uri = request.uri().to_string();
            tracing::debug!("{} {uri}", request.method());
            if is_of_all_slices(request.uri()) && uri.contains("limit=") && !uri.contains("continue=") {
                lists.fetch_add(1, Ordering::Relaxed);
            }
            *request.uri_mut() =
                uri.replace("limit=500", &format!("limit={}", conditions.page_size)).parse().unwrap();
            let count = counts.entry(request.uri().path().to_owned()).or_default();
            *count += 1;
            let throttles_every = conditions.throttles_every.or(route.state().is_overloaded.then_some(4));
            let is_throttled = throttles_every.is_some_and(|every| count.is_multiple_of(every));
            route.clone().answer(request, is_throttled)
        };
        Client::new(tower::service_fn(answer), "default")
    }

    pub(super) fn back_up(&mut self) {
        self.backup = Some(self.api.backup());
    }

    /// Restores etcd from the backup. Open watches fail, and resourceVersions go backwards.
    pub(super) fn restore(&mut self) {
        self.api = self.backup.as_ref().unwrap().backup();
        self.router.send_modify(|router| *router = self.api.router());
        let unchecked = self.take_writes();
        self.objects.clear();
        self.attribute_writes(None);
        self.writes = unchecked;
    }

    /// Records that this replica has made the writes since the last call.
    pub(super) fn attribute_writes(&mut self, by: Option<usize>) {
        for (before, after) in self.api.take_writes().unwrap() {
            let write = Write { by, before, after };
            let objects = self.objects.entry(write.kind().to_owned()).or_default();
            objects.remove(write.name());
            objects.extend(write.after.clone().map(|object| (write.name().to_owned(), object)));
            self.writes.push(write);
        }
    }

    pub(super) fn take_writes(&mut self) -> Vec<Write> {
        std::mem::take(&mut self.writes)
    }

    pub(super) fn get(&self, kind: &str, name: &str) -> Option<&Value> {
        self.objects.get(kind)?.get(name).map(|object| &**object)
    }

    pub(super) fn all(&self, kind: &str) -> impl Iterator<Item = &Value> + use<'_> {
        self.objects.get(kind).into_iter().flat_map(BTreeMap::values).map(|object| &**object)
    }

    /// Creates or replaces an object. Of an object with a status, only that is replaced.
    pub(super) fn apply(&mut self, object: &Value) {
        let collection = collection(object);
        let has_status = object.get("status").is_some();
        let is_new = self.get(object["kind"].as_str().unwrap(), name(object)).is_none();
        if is_new {
            self.request(Method::POST, &collection, object);
        }
        if !is_new || has_status {
            let subresource = if has_status { "/status" } else { "" };
            self.request(Method::PUT, &format!("{collection}/{}{subresource}", name(object)), object);
        }
    }

    /// Deletes an object if it exists.
    pub(super) fn delete(&mut self, kind: &str, name: &str) {
        if let Some(collection) = self.get(kind, name).map(collection) {
            self.request(Method::DELETE, &format!("{collection}/{name}"), &json!({}));
        }
    }

    fn request(&mut self, method: Method, path: &str, object: &Value) {
        let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
        let request = request.body(Body::from(object.to_string())).unwrap();
        let response = self
            .router
            .borrow()
            .clone()
            .oneshot(request)
            .now_or_never()
            .expect("it waits for nothing")
            .unwrap();
        assert!(response.status().is_success(), "{path}: {response:?}");
        self.attribute_writes(None);
    }
}

fn is_of_all_slices(uri: &Uri) -> bool {
    uri.path() == SLICES && !uri.to_string().contains("labelSelector")
}

/// The response of API Priority and Fairness to a request that it rejects.
fn too_many_requests() -> Response<Body> {
    let response = Response::builder().status(429).header("retry-after", "1");
    response.body(Body::from("Too many requests, please try again later.\n")).unwrap()
}

/// The route of one replica to the API server.
#[derive(Clone)]
struct Route {
    routes: Arc<Mutex<BTreeMap<usize, State>>>,
    replica: usize,
    router: watch::Receiver<Router>,
    conditions: Conditions,
}

impl Route {
    async fn answer(
        mut self,
        request: Request<kube::client::Body>,
        is_throttled: bool,
    ) -> Result<Response<Body>, BoxError> {
        let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=true"));
        let is_of_slices = is_of_all_slices(request.uri());
        // Lists arrive one after the other, and not at once.
        tokio::time::sleep(self.conditions.latency() + Duration::from_millis(fastrand::u64(1..60))).await;
        self.pass(|access| access != Access::Timeout).await?;
        let router = self.router.borrow_and_update().clone();
        let response =
            if is_throttled { too_many_requests() } else { router.oneshot(request.map(Body::new)).await? };
        self.pass(|access| matches!(access, Access::Open | Access::Lagging)).await?;
        Ok(response.map(|body| {
            let lines = body.into_data_stream();
            Body::from_stream(futures::stream::unfold(Some((self, lines)), move |state| async move {
                let (route, mut lines) = state?;
                let mut router = route.router.clone();
                let line = tokio::select! {
                    biased;
                    _ = router.changed() => return Some((Err("connection reset".into()), None)),
                    line = lines.next() => line?,
                    () = route.ends(is_watch && is_of_slices && !is_throttled) => {
                        let gone = json!({"type": "ERROR", "object": {
                            "kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure",
                            "message": "too old", "reason": "Expired", "code": 410,
                        }});
                        return Some((Ok(Bytes::from(format!("{gone}\n"))), None));
                    }
                };
                let passes = route
                    .pass(|access| access == Access::Open || (access == Access::Lagging && !is_watch))
                    .await;
                match passes {
                    Ok(()) => Some((line.map_err(BoxError::from), Some((route, lines)))),
                    Err(error) => Some((Err(error), None)),
                }
            }))
        }))
    }

    fn state(&self) -> State {
        let routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        routes.get(&self.replica).copied().unwrap_or_default()
    }

    fn take_compaction(&self) -> bool {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut routes.entry(self.replica).or_default().is_compacted)
    }

    /// Waits until the resource version of a watch is too old, and the route can deliver that response.
    async fn ends(&self, may_end: bool) {
        if !may_end {
            std::future::pending::<()>().await;
        }
        while !matches!(self.state().access, Access::Open | Access::Lagging) || !self.take_compaction() {
            tokio::time::sleep(RETRY * 10).await;
        }
    }

    async fn pass(&self, passes: impl Fn(Access) -> bool) -> Result<(), BoxError> {
        loop {
            match self.state().access {
                Access::Refused => return Err("connection refused".into()),
                access if passes(access) => return Ok(()),
                _ => tokio::time::sleep(RETRY).await,
            }
        }
    }
}
