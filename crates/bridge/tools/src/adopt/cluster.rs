//! Lists pods, Services and workloads, and reduces them to what `adopt` needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use anyhow::Context;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::{ApiResource, DynamicObject, GroupVersionKind, ListParams};
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use serde_json::Value;
use zoobridge_model::{ANNOTATION_PREFIX, ServiceKey};
use zoobridge_publish::adopt::{self, ExistingService};
use zoobridge_publish::{Annotations, PodOptions};

use super::patch::Workload;
use super::{CREATED_BY, CREATOR};
use crate::observed::{LIST_TIMEOUT, PAGE, refused};

const DEPLOYMENT: &str = "Deployment";
pub(super) const ROLLOUT: &str = "Rollout";
/// The kinds of workloads that get a patch, each with its group and version.
const KINDS: [(&str, &str, &str); 4] = [
    (DEPLOYMENT, "apps", "v1"),
    ("StatefulSet", "apps", "v1"),
    ("DaemonSet", "apps", "v1"),
    (ROLLOUT, "argoproj.io", "v1alpha1"),
];

/// The objects of some namespaces.
pub(super) struct ClusterObjects {
    pods: BTreeMap<ServiceKey, Pod>,
    services: BTreeMap<ServiceKey, Service>,
    /// By kind, or why they cannot be listed.
    workloads: BTreeMap<&'static str, Result<BTreeMap<ServiceKey, DynamicObject>, String>>,
}

pub(super) async fn has_sleep_action(client: &Client) -> anyhow::Result<bool> {
    let answer = zoobridge_io::kubernetes::version::has_sleep_action(client).await;
    answer.map_err(|error| refused(&error)).context("cannot read the version of Kubernetes")
}

impl ClusterObjects {
    /// Lists these namespaces, or all if there are none.
    pub(super) async fn read(client: &Client, namespaces: &[String]) -> anyhow::Result<Self> {
        let pods = list::<Pod>(namespaces, "pods", Api::all(client.clone()), |name| {
            Api::namespaced(client.clone(), name)
        });
        let services = list::<Service>(namespaces, "services", Api::all(client.clone()), |name| {
            Api::namespaced(client.clone(), name)
        });
        let (pods, services) = tokio::try_join!(pods, services)?;
        let mut workloads = BTreeMap::new();
        for (kind, group, version) in KINDS {
            if kind != DEPLOYMENT && !pods.iter().any(|(key, pod)| workload_of(key, pod).1 == kind) {
                continue;
            }
            let resource = ApiResource::from_gvk(&GroupVersionKind::gvk(group, version, kind));
            let everywhere = Api::<DynamicObject>::all_with(client.clone(), &resource);
            let namespaced = |name: &str| Api::namespaced_with(client.clone(), name, &resource);
            match list(namespaces, &resource.plural, everywhere, namespaced).await {
                // Selectors depend on Deployments. The other kinds are needed only for their patches.
                Err(error) if kind == DEPLOYMENT => return Err(error),
                listed => workloads.insert(kind, listed.map_err(|error| format!("{error:#}"))),
            };
        }
        Ok(ClusterObjects { pods, services, workloads })
    }

    /// The `spec` of a workload. The error says why it is unknown.
    fn spec(&self, kind: &str, key: &ServiceKey) -> Result<&Value, String> {
        let listed = self.workloads.get(kind).map(Result::as_ref).transpose().map_err(String::clone)?;
        let found = listed.and_then(|listed| listed.get(key)).map(|found| &found.data["spec"]);
        found.ok_or_else(|| "it is no Deployment, StatefulSet, DaemonSet or Argo Rollout".to_owned())
    }

    /// The pods that have not finished.
    pub(super) fn pods(&self) -> Vec<adopt::Pod> {
        self.pods.iter().filter_map(|(key, pod)| self.pod(key, pod)).collect()
    }

    fn pod(&self, key: &ServiceKey, pod: &Pod) -> Option<adopt::Pod> {
        let spec = pod.spec.as_ref()?;
        let status = pod.status.as_ref()?;
        if matches!(status.phase.as_deref(), Some("Succeeded" | "Failed")) {
            return None;
        }
        let (workload, kind) = workload_of(key, pod);
        let owner = self.spec(kind, &workload).ok();
        let addresses = status.pod_ips.iter().flatten().map(|pod_ip| &pod_ip.ip).chain(&status.pod_ip);
        let addresses: BTreeSet<_> = addresses.filter_map(|ip| ip.parse().ok()).collect();
        let ports = spec.containers.iter().flat_map(|container| container.ports.iter().flatten());
        let host_ports = ports.clone().filter_map(|port| port.host_port?.try_into().ok()).collect();
        let ports = ports.filter_map(|port| port.container_port.try_into().ok());
        Some(adopt::Pod {
            workload,
            is_patchable: owner.is_some(),
            options: PodOptions::new(annotations(pod).into()),
            hostname: spec.hostname.clone().unwrap_or_else(|| key.name.to_string()),
            addresses: addresses.into_iter().collect(),
            node_address: status.host_ip.as_ref().and_then(|ip| ip.parse().ok()),
            host_ports,
            is_host_network: spec.host_network == Some(true),
            is_ready: is_ready(pod),
            ports: ports.collect(),
            labels: pod.labels().clone(),
            selected_by: owner
                .and_then(|spec| serde_json::from_value(spec["selector"]["matchLabels"].clone()).ok()),
        })
    }

    pub(super) fn services(&self) -> Vec<ExistingService> {
        let existing = |(key, service): (&ServiceKey, &Service)| {
            let ports = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten());
            ExistingService {
                key: key.clone(),
                selector: service.spec.as_ref().and_then(|spec| spec.selector.clone()).unwrap_or_default(),
                is_adopted: service.labels().get(CREATED_BY).is_some_and(|creator| creator == CREATOR),
                annotations: annotations(service),
                ports: ports.flat_map(|port| u16::try_from(port.port)).collect(),
            }
        };
        self.services.iter().map(existing).collect()
    }

    /// The object that has the pod template of this workload. The error says why it is unknown.
    pub(super) fn workload(&self, key: &ServiceKey) -> Result<Workload<'_>, String> {
        let pods = self.pods.range(ServiceKey::new(&key.namespace, "")..);
        let mut workloads = pods.map(|(name, pod)| workload_of(name, pod));
        let mut kind = workloads.find(|(workload, _)| workload == key).map_or("", |(_, kind)| kind);
        let mut key = key.clone();
        let reference = &self.spec(kind, &key)?["workloadRef"];
        if let Some(name) = reference["name"].as_str() {
            kind = reference["kind"].as_str().unwrap_or_default();
            key = ServiceKey::new(&key.namespace, name);
        }
        Ok(Workload { template: &self.spec(kind, &key)?["template"], key, kind })
    }
}

/// Whether the pod is ready, and not terminating.
fn is_ready(pod: &Pod) -> bool {
    let mut conditions = pod.status.iter().flat_map(|status| &status.conditions).flatten();
    pod.metadata.deletion_timestamp.is_none()
        && conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

/// The bridge's annotations on an object, without their prefix.
fn annotations(object: &impl ResourceExt) -> Annotations {
    let all = object.annotations().iter();
    all.filter_map(|(name, value)| Some((name.strip_prefix(ANNOTATION_PREFIX)?.to_owned(), value.clone())))
        .collect()
}

/// The workload of a pod, and its kind.
fn workload_of<'p>(key: &ServiceKey, pod: &'p Pod) -> (ServiceKey, &'p str) {
    let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
    let name = owner.map_or(&*key.name, |owner| owner.name.as_str());
    // The name of a ReplicaSet is that of its Deployment, and the hash of its template.
    let hash = pod.labels().iter().find(|(name, _)| name.ends_with("pod-template-hash"));
    let deployment = hash.and_then(|(_, hash)| name.strip_suffix(&format!("-{hash}")));
    let kind = match owner.map_or("", |owner| owner.kind.as_str()) {
        "ReplicaSet" if pod.labels().contains_key("rollouts-pod-template-hash") => ROLLOUT,
        "ReplicaSet" => DEPLOYMENT,
        kind => kind,
    };
    (ServiceKey::new(&key.namespace, deployment.unwrap_or(name)), kind)
}

async fn list<K>(
    namespaces: &[String],
    plural: &str,
    everywhere: Api<K>,
    namespaced: impl Fn(&str) -> Api<K>,
) -> anyhow::Result<BTreeMap<ServiceKey, K>>
where
    K: Resource + Clone + Debug + DeserializeOwned,
{
    let apis = namespaces.iter().map(|namespace| namespaced(namespace));
    let mut all = BTreeMap::new();
    let failed = || format!("cannot list {plural}");
    for api in apis.chain(namespaces.is_empty().then_some(everywhere)) {
        let mut page = Some(ListParams::default().limit(PAGE));
        while let Some(params) = page {
            let listed = tokio::time::timeout(LIST_TIMEOUT, api.list(&params)).await.with_context(failed)?;
            let listed = listed.map_err(|error| refused(&error)).with_context(failed)?;
            for mut object in listed.items {
                object.meta_mut().managed_fields = None;
                all.insert(
                    ServiceKey::new(&object.namespace().unwrap_or_default(), &object.name_any()),
                    object,
                );
            }
            page = listed
                .metadata
                .continue_
                .filter(|token| !token.is_empty())
                .map(|token| params.continue_token(&token));
        }
    }
    Ok(all)
}
