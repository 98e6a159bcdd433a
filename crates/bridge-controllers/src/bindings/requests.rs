//! The labelled ConfigMaps of all namespaces. One watch serves them all, and reads only their metadata.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::Stream;
use k8s_openapi::api::core::v1::ConfigMap;
use kube::api::{ListParams, ObjectMeta, PartialObjectMeta};
use kube::runtime::watcher;
use kube::{Api, Client};
use zoobridge_core::bindings::{LABEL, Request};
use zoobridge_io::kubernetes::watch::watch_with_relists;

use super::watch::RELIST;

/// An event of the watch.
pub(super) type Observation = watcher::Event<PartialObjectMeta<ConfigMap>>;

/// Requests with the resourceVersions of their ConfigMaps, by namespace and name.
type ByObject = BTreeMap<(String, String), (Arc<Request>, u64)>;

/// The store of the requests. It applies a list only when the list is complete.
#[derive(Default)]
pub struct Requests {
    all: ByObject,
    staged: ByObject,
    pub(super) is_listed: bool,
}

/// What an observation has changed.
#[derive(Default)]
pub(super) struct Changes {
    /// Whether a request has appeared, changed or disappeared.
    pub(super) has_requests: bool,
    /// The bindings whose ConfigMaps were written.
    pub(super) bindings: Vec<String>,
}

pub(super) fn watch(client: &Client) -> impl Stream<Item = Observation> + use<> {
    watch_with_relists(Api::all(client.clone()), watcher::Config::default().labels(LABEL), RELIST)
}

/// What this ConfigMap asks for, if anything.
pub(super) fn request(metadata: &ObjectMeta) -> Option<Request> {
    let ObjectMeta { namespace, name, uid, creation_timestamp, labels, annotations, .. } = metadata;
    let identity = [namespace, name, uid].map(|text| text.clone().unwrap_or_default());
    let created = creation_timestamp.as_ref().map_or(0, |time| time.0.as_second());
    Request::new(identity, created, labels.as_ref()?, annotations.as_ref().unwrap_or(&BTreeMap::new()))
}

fn key(metadata: &ObjectMeta) -> (String, String) {
    (metadata.namespace.clone().unwrap_or_default(), metadata.name.clone().unwrap_or_default())
}

fn entry(metadata: &ObjectMeta) -> Option<(Arc<Request>, u64)> {
    let version = metadata.resource_version.as_ref().and_then(|version| version.parse().ok());
    Some((Arc::new(request(metadata)?), version.unwrap_or_default()))
}

impl Requests {
    /// Lists the requests once.
    ///
    /// # Errors
    /// The API server rejects the request, or does not respond.
    pub async fn list(client: &Client) -> kube::Result<Requests> {
        let api = Api::<ConfigMap>::all(client.clone());
        let listed = api.list_metadata(&ListParams::default().labels(LABEL)).await?;
        let all = listed.iter().filter_map(|it| Some((key(&it.metadata), entry(&it.metadata)?))).collect();
        Ok(Requests { all, staged: ByObject::new(), is_listed: true })
    }

    /// The requests, with the resourceVersions of their ConfigMaps.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<Request>, u64)> {
        self.all.values().map(|(request, version)| (request, *version))
    }

    pub(super) fn observe(&mut self, observation: Observation) -> Changes {
        let mut changes = Changes::default();
        match observation {
            Observation::Init => self.staged.clear(),
            Observation::InitApply(it) => {
                self.staged.extend(entry(&it.metadata).map(|new| (key(&it.metadata), new)))
            }
            Observation::InitDone => {
                let (staged, count) = (std::mem::take(&mut self.staged), self.all.len());
                self.all.retain(|key, _| staged.contains_key(key));
                changes.has_requests =
                    !std::mem::replace(&mut self.is_listed, true) || self.all.len() < count;
                staged.into_iter().for_each(|(key, new)| self.set(key, Some(new), &mut changes));
            }
            Observation::Apply(it) => self.set(key(&it.metadata), entry(&it.metadata), &mut changes),
            Observation::Delete(it) => self.set(key(&it.metadata), None, &mut changes),
        }
        changes
    }

    fn set(&mut self, key: (String, String), new: Option<(Arc<Request>, u64)>, changes: &mut Changes) {
        match (self.all.get_mut(&key), new) {
            (Some((request, version)), Some((same, new))) if *request == same => {
                changes
                    .bindings
                    .extend((std::mem::replace(version, new) != new).then(|| request.binding_name()));
            }
            (_, Some(new)) => {
                // The request may be back to what it was when its binding was last resolved.
                changes.bindings.push(new.0.binding_name());
                changes.has_requests = true;
                self.all.insert(key, new);
            }
            (_, None) => changes.has_requests |= self.all.remove(&key).is_some(),
        }
    }
}
