//! The watches on Kubernetes. They never end; errors are logged and retried with backoff.

use std::fmt::Debug;
use std::time::Duration;

use axum::http::Request;
use futures::{Stream, StreamExt};
use kube::runtime::watcher;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use zoobridge_publish::exports::ExportSources;
use zoobridge_publish::split::SourceKind;

use super::backoff::with_backoff;
use super::metrics::{WatchMetrics, Watched};
use super::objects::{LeaseObject, NodeObject, PodObject, ServiceObject, SliceObject};
use super::pod_annotations::PodMetadata;
use super::pods::matters;
use super::sources::{SourceEvent, SourceObject};
use super::store::{Extra, Observation, Optional};
use crate::kubernetes::api_error::{is_forbidden, is_not_found, is_throttled, said};

/// The API server ends each watch after this time, and kube's watcher continues with a new one. If the watcher then
/// receives nothing for another 5 s, it treats the connection as dead (`next_with_idle_timeout`). This only covers a
/// watch that has been answered. Lists, and the answer to the request for a watch, are limited by the client's
/// `read_timeout`, which must therefore be longer.
pub const WATCH_SECONDS: u32 = 60;

/// Watches the Services and EndpointSlices of all namespaces, and what `extra` names. Never ends.
pub fn observations(
    client: &Client,
    metrics: &WatchMetrics,
    extra: &Extra,
) -> impl Stream<Item = Observation> + Send + use<> {
    observations_with(client, metrics, extra, &ExportSources::default())
}

/// Like [`observations`], and also watches what these sources of exports need.
pub fn observations_with(
    client: &Client,
    metrics: &WatchMetrics,
    extra: &Extra,
    sources: &ExportSources,
) -> impl Stream<Item = Observation> + Send + use<> {
    let counted = |watched| Some((metrics.clone(), watched));
    let services = Api::<ServiceObject>::all(client.clone());
    let slices = Api::<SliceObject>::all(client.clone());
    let config = watcher::Config::default();
    let services = watch(services, config.clone(), counted(Watched::Service)).map(Observation::Service);
    let slices = watch(slices, config.clone(), counted(Watched::EndpointSlice)).map(Observation::Slice);
    let nodes = extra.watches_nodes().then(|| {
        let nodes = Api::<NodeObject>::all(client.clone());
        watch_members(nodes, config.clone(), counted(Watched::Node))
            .map(|event| event.map_or(Observation::Forbidden(Optional::Nodes), Observation::Node))
    });
    // An RBAC permission for individual Leases covers only requests that name them.
    let leases = extra.leases().map(|lease| {
        let api = Api::<LeaseObject>::namespaced(client.clone(), &lease.namespace);
        let lease = lease.clone();
        let named = config.clone().fields(&format!("metadata.name={}", lease.name));
        watch_members(api, named, counted(Watched::Lease))
            .filter_map(|event| std::future::ready(event.ok()))
            .map(move |event| Observation::Lease(lease.clone(), event))
            .boxed()
    });
    let leases = futures::stream::select_all(leases);
    // A pod that registers below the staging root may be strict without a gate.
    let needs_all = sources.pod_annotations || extra.pods && sources.staging.is_some();
    let pods = if extra.pods {
        let pods = watch_or_denial(Api::<PodObject>::all(client.clone()), config, counted(Watched::Pod));
        pods.filter(move |event| std::future::ready(needs_all || event.as_ref().map_or(true, matters)))
            .map(|event| event.map_or(Observation::Forbidden(Optional::Pods), Observation::Pod))
            .boxed()
    } else if needs_all {
        watch_or_denial(Api::all(client.clone()), config, counted(Watched::Pod))
            .map(|event| event.map_or(Observation::Forbidden(Optional::Pods), PodMetadata::observation))
            .boxed()
    } else {
        futures::stream::pending().boxed()
    };
    let objects = futures::stream::select(
        futures::stream::select(services, slices),
        futures::stream::select(
            nodes.map_or_else(|| futures::stream::pending().left_stream(), StreamExt::right_stream),
            pods,
        ),
    );
    futures::stream::select(objects, leases)
}

/// Watches the Rollouts or the HTTPRoutes of all namespaces. Never ends.
pub fn watch_sources(client: &Client, kind: SourceKind) -> impl Stream<Item = SourceEvent> + Send + use<> {
    let api = Api::<SourceObject>::all_with(client.clone(), &kind);
    watch_or_failure(api, kind, watcher::Config::default(), None).filter_map(|event| {
        std::future::ready(match event {
            Ok(event) => Some(SourceEvent::from(event)),
            Err(watcher::Error::InitialListFailed(error)) => Some(SourceEvent::list_failed(&error)),
            Err(_) => None,
        })
    })
}

/// Like [`watch`], but restarts with a relist at about this interval. After a restore of etcd, a watch that resumes
/// from its last resourceVersion may never get an event.
pub fn watch_with_relists<K>(
    api: Api<K>,
    config: watcher::Config,
    interval: Duration,
) -> impl Stream<Item = watcher::Event<K>> + Send + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let watches = futures::stream::repeat_with(move || {
        let lasts = interval.mul_f64(0.8 + 0.2 * fastrand::f64());
        watch(api.clone(), config.clone(), None).take_until(tokio::time::sleep(lasts))
    });
    watches.flatten()
}

/// Watches the objects that `config` selects, and counts the events in `counted`. Never ends.
pub fn watch<K>(
    api: Api<K>,
    config: watcher::Config,
    counted: Option<(WatchMetrics, Watched)>,
) -> impl Stream<Item = watcher::Event<K>> + Send + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    watch_or_denial(api, config, counted).filter_map(|event| std::future::ready(event.ok()))
}

/// The API server has refused a list with 403.
struct ListDenied;

/// Like [`watch`], and also reports each list that is denied.
fn watch_or_denial<K>(
    api: Api<K>,
    config: watcher::Config,
    counted: Option<(WatchMetrics, Watched)>,
) -> impl Stream<Item = Result<watcher::Event<K>, ListDenied>> + Send + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    watch_or_failure(api, (), config, counted).filter_map(|event| std::future::ready(event_or_denial(event)))
}

/// Like [`watch_or_denial`], for the members of groups. A watch that cannot be started is followed by a backoff and a
/// list. This reports `Init` before the backoff, so that no member times out while its recovery cannot be seen.
fn watch_members<K>(
    api: Api<K>,
    config: watcher::Config,
    counted: Option<(WatchMetrics, Watched)>,
) -> impl Stream<Item = Result<watcher::Event<K>, ListDenied>> + Send + use<K>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    watch_or_failure(api, (), config, counted).filter_map(|event| {
        std::future::ready(match event {
            Err(watcher::Error::WatchStartFailed(error)) if !is_throttled(&error) => {
                Some(Ok(watcher::Event::Init))
            }
            event => event_or_denial(event),
        })
    })
}

fn event_or_denial<K>(
    event: watcher::Result<watcher::Event<K>>,
) -> Option<Result<watcher::Event<K>, ListDenied>> {
    match event {
        Ok(event) => Some(Ok(event)),
        Err(watcher::Error::InitialListFailed(error)) if is_forbidden(&error) => Some(Err(ListDenied)),
        Err(_) => None,
    }
}

/// Like [`watch`], and also reports each failure.
fn watch_or_failure<K>(
    api: Api<K>,
    kind: K::DynamicType,
    config: watcher::Config,
    counted: Option<(WatchMetrics, Watched)>,
) -> impl Stream<Item = watcher::Result<watcher::Event<K>>> + Send + use<K>
where
    K: Resource<DynamicType: Send> + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let client = api.clone().into_client();
    let events =
        with_backoff(relisting(api, config.timeout(WATCH_SECONDS)), move || is_ready(client.clone()));
    events.filter_map(move |event| {
        let seen = match event {
            Ok(event) => {
                if let Some((metrics, watched)) = &counted {
                    metrics.observed(*watched, &event);
                }
                Some(Ok(event))
            }
            Err(watcher::Error::WatchError(status)) if status.code == 410 => {
                tracing::debug!(kind = %K::kind(&kind), "the watch's resource version is too old; relisting");
                None
            }
            Err(error) => {
                if let Some((metrics, watched)) = &counted {
                    metrics.failed(*watched);
                }
                tracing::warn!(kind = %K::kind(&kind), "cannot watch the API server, retrying: {}", reason(&error));
                Some(Err(error))
            }
        };
        std::future::ready(seen)
    })
}

/// Like kube's watcher, but it relists when a watch could not be started. The API server may have been down for a
/// restore of etcd, and a watch from a version that is now in the future reports neither changes nor an error. A watch
/// that was only throttled resumes. With a role that grants `list` but not `watch`, the lists keep the objects from
/// going stale.
fn relisting<K>(
    api: Api<K>,
    config: watcher::Config,
) -> impl Stream<Item = watcher::Result<watcher::Event<K>>> + Send
where
    K: Resource + Clone + Debug + DeserializeOwned + Send + 'static,
{
    let start = move || watcher(api.clone(), config.clone()).boxed();
    futures::stream::unfold((start(), start), |(mut events, start)| async move {
        let event = events.next().await?;
        let has_not_started = match &event {
            Err(watcher::Error::WatchStartFailed(error)) => !is_throttled(error),
            // kube reads the response to a watch as its first event.
            Err(watcher::Error::WatchFailed(error)) => is_forbidden(error) || is_not_found(error),
            _ => false,
        };
        if has_not_started {
            events = start();
        }
        Some((event, (events, start)))
    })
}

/// Whether the API server is ready. A server that rejects the probe with a status below 500 is considered ready.
async fn is_ready(client: Client) -> bool {
    const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
    let Ok(request) = Request::get("/readyz").body(Vec::new()) else { return true };
    match tokio::time::timeout(PROBE_TIMEOUT, client.request_text(request)).await {
        Ok(Ok(_)) => true,
        Ok(Err(kube::Error::Api(status))) => status.code < 500,
        Ok(Err(_)) | Err(_) => false,
    }
}

/// Why a watch failed, with the API server's own message if there is one.
fn reason(error: &watcher::Error) -> String {
    match error {
        watcher::Error::InitialListFailed(error) => format!("the list failed: {}", said(error)),
        watcher::Error::WatchStartFailed(error) => format!("the watch did not start: {}", said(error)),
        watcher::Error::WatchFailed(error) => format!("the watch failed: {}", said(error)),
        watcher::Error::WatchError(status) => format!("{} ({})", status.message, status.code),
        watcher::Error::NoResourceVersion => error.to_string(),
    }
}
