//! Lists and watches pods, Services, EndpointSlices and Events. Unlike the bridge's watches, these report their errors
//! to the model, so that an answer can say what is unknown.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt;
use futures::stream::BoxStream;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::runtime::watcher::{self, Event};
use kube::{Api, Client, ResourceExt};
use zoobridge_io::kubernetes::api_error::said;
use zoobridge_io::kubernetes::version::has_sleep_action;
use zoobridge_io::kubernetes::watch::WATCH_SECONDS;

use crate::cluster::{Cluster, Objects, Pod, Service, Slice, Warning};
use crate::{Dashboard, Mode};

/// A decoded pod can take 100 kB.
const PAGE: u32 = 100;
const EVENT: &str = "Event";
const WARNINGS_OF_BRIDGES: &str = "type=Warning,reportingComponent=zoobridge";
const FIRST_DELAY: Duration = Duration::from_secs(2);
const MAX_DELAY: Duration = Duration::from_secs(60);

/// One kind of objects, and its place in the model.
struct Kind<T> {
    group: &'static str,
    name: &'static str,
    decode: fn(&DynamicObject) -> T,
    objects: fn(&mut Cluster) -> &mut Objects<T>,
}

pub(crate) async fn read(dashboard: &Dashboard, mode: Mode) {
    let Ok(client) = &dashboard.sources.kubernetes else { return };
    let pods = Kind { group: "", name: "Pod", decode: Pod::decode, objects: |cluster| &mut cluster.pods };
    let services = Kind {
        group: "",
        name: "Service",
        decode: Service::decode,
        objects: |cluster| &mut cluster.services,
    };
    let slices = Kind {
        group: "discovery.k8s.io",
        name: "EndpointSlice",
        decode: Slice::decode,
        objects: |cluster| &mut cluster.slices,
    };
    let warnings =
        Kind { group: "", name: EVENT, decode: Warning::decode, objects: |cluster| &mut cluster.warnings };
    tokio::join!(
        read_version(dashboard, client, mode),
        warnings.read(dashboard, client, mode),
        pods.read(dashboard, client, mode),
        services.read(dashboard, client, mode),
        slices.read(dashboard, client, mode)
    );
}

/// Only the pages need it, since `manifest` has an option.
async fn read_version(dashboard: &Dashboard, client: &Client, mode: Mode) {
    if mode == Mode::Once {
        return;
    }
    loop {
        if let Ok(has_sleep_action) = has_sleep_action(client).await {
            dashboard.model_mut().cluster.lacks_sleep_action = !has_sleep_action;
        }
        tokio::time::sleep(MAX_DELAY).await;
    }
}

impl<T> Kind<T> {
    async fn read(&self, dashboard: &Dashboard, client: &Client, mode: Mode) {
        let mut delay = FIRST_DELAY;
        let mut listed = BTreeMap::new();
        let mut events = watch(client, self.group, self.name);
        while let Some(event) = events.next().await {
            match event {
                Ok(Event::InitDone) if mode == Mode::Once => {
                    return self.apply(dashboard, Event::InitDone, &mut listed);
                }
                Ok(event) => {
                    if matches!(event, Event::Apply(_)) {
                        delay = FIRST_DELAY;
                    }
                    self.apply(dashboard, event, &mut listed);
                }
                // The watcher lists again by itself.
                Err(watcher::Error::WatchError(status)) if status.code == 410 => {}
                Err(error) => {
                    (self.objects)(&mut dashboard.model_mut().cluster).error = Some(reason(&error));
                    if mode == Mode::Once {
                        return;
                    }
                    tokio::time::sleep(delay).await;
                    delay = (delay * 2).min(MAX_DELAY);
                    // Only a new list shows that the objects are current again.
                    events = watch(client, self.group, self.name);
                }
            }
        }
    }

    fn apply(&self, dashboard: &Dashboard, event: Event<DynamicObject>, listed: &mut BTreeMap<String, T>) {
        let key = |object: &DynamicObject| {
            format!("{}/{}", object.namespace().unwrap_or_default(), object.name_any())
        };
        let mut model = dashboard.model_mut();
        let objects = (self.objects)(&mut model.cluster);
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(object) => drop(listed.insert(key(&object), (self.decode)(&object))),
            Event::InitDone => {
                objects.all = std::mem::take(listed);
                objects.is_listed = true;
                objects.error = None;
            }
            Event::Apply(object) => drop(objects.all.insert(key(&object), (self.decode)(&object))),
            Event::Delete(object) => objects.delete(&key(&object)),
        }
    }
}

fn watch(
    client: &Client,
    group: &str,
    kind: &str,
) -> BoxStream<'static, watcher::Result<Event<DynamicObject>>> {
    let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, "v1", kind));
    let config = watcher::Config::default().timeout(WATCH_SECONDS).page_size(PAGE);
    let config = if kind == EVENT { config.fields(WARNINGS_OF_BRIDGES) } else { config };
    watcher::watcher(Api::<DynamicObject>::all_with(client.clone(), &resource), config).boxed()
}

fn reason(error: &watcher::Error) -> String {
    match error {
        watcher::Error::InitialListFailed(error)
        | watcher::Error::WatchStartFailed(error)
        | watcher::Error::WatchFailed(error) => said(error),
        watcher::Error::WatchError(status) => status.message.clone(),
        watcher::Error::NoResourceVersion => error.to_string(),
    }
}
