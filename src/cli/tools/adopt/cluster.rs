//! Lists pods, Services and Deployments, and reduces them to what `adopt` needs.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use anyhow::Context;
use k8s_openapi::NamespaceResourceScope;
use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::{Pod, Service};
use kube::api::ListParams;
use kube::{Api, Client, Resource, ResourceExt};
use serde::de::DeserializeOwned;
use zoobridge_core::adopt::{self, ExistingService};
use zoobridge_core::model::{ANNOTATION_PREFIX, ServiceKey};

use super::patch::Workload;
use super::{CREATED_BY, CREATOR};
use crate::cli::tools::observed::{LIST_TIMEOUT, PAGE, refused};

/// The objects of some namespaces.
pub(super) struct ClusterObjects {
    pods: BTreeMap<ServiceKey, Pod>,
    services: BTreeMap<ServiceKey, Service>,
    deployments: BTreeMap<ServiceKey, Deployment>,
}

impl ClusterObjects {
    /// Lists these namespaces, or all if there are none.
    pub(super) async fn read(client: &Client, namespaces: &[String]) -> anyhow::Result<Self> {
        let (pods, services, deployments) =
            tokio::try_join!(list(client, namespaces), list(client, namespaces), list(client, namespaces))?;
        Ok(ClusterObjects { pods, services, deployments })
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
        let deployment = self
            .deployments
            .get(&workload)
            .filter(|_| matches!(kind, "ReplicaSet" | "Deployment"))
            .and_then(|found| found.spec.as_ref());
        let addresses = status.pod_ips.iter().flatten().map(|pod_ip| &pod_ip.ip).chain(&status.pod_ip);
        let addresses: BTreeSet<_> = addresses.filter_map(|ip| ip.parse().ok()).collect();
        let ports = spec.containers.iter().flat_map(|container| container.ports.iter().flatten());
        let host_ports = ports.clone().filter_map(|port| port.host_port?.try_into().ok()).collect();
        let ports = ports.filter_map(|port| port.container_port.try_into().ok());
        let is_ready = status
            .conditions
            .iter()
            .flatten()
            .any(|condition| condition.type_ == "Ready" && condition.status == "True");
        Some(adopt::Pod {
            workload,
            hostname: spec.hostname.clone().unwrap_or_else(|| key.name.to_string()),
            addresses: addresses.into_iter().collect(),
            node_address: status.host_ip.as_ref().and_then(|ip| ip.parse().ok()),
            host_ports,
            is_host_network: spec.host_network == Some(true),
            is_ready: is_ready && pod.metadata.deletion_timestamp.is_none(),
            ports: ports.collect(),
            labels: pod.labels().clone(),
            selected_by: deployment.and_then(|spec| spec.selector.match_labels.clone()),
        })
    }

    pub(super) fn services(&self) -> Vec<ExistingService> {
        let existing = |(key, service): (&ServiceKey, &Service)| {
            let annotations =
                service.annotations().keys().filter_map(|name| name.strip_prefix(ANNOTATION_PREFIX));
            ExistingService {
                key: key.clone(),
                selector: service.spec.as_ref().and_then(|spec| spec.selector.clone()).unwrap_or_default(),
                is_adopted: service.labels().get(CREATED_BY).is_some_and(|creator| creator == CREATOR),
                annotations: annotations.map(str::to_owned).collect(),
            }
        };
        self.services.iter().map(existing).collect()
    }

    /// The workload with this name, if `kubectl patch` can change its pods.
    pub(super) fn workload<'a>(&'a self, key: &'a ServiceKey) -> Option<Workload<'a>> {
        let (name, pod) = self
            .pods
            .range(ServiceKey::new(&key.namespace, "")..)
            .find(|(name, pod)| workload_of(name, pod).0 == *key)?;
        let (kind, spec) = match workload_of(name, pod).1 {
            "ReplicaSet" | "Deployment" => {
                ("Deployment", &self.deployments.get(key)?.spec.as_ref()?.template.spec)
            }
            kind @ ("StatefulSet" | "DaemonSet") => (kind, &pod.spec),
            _ => return None,
        };
        Some(Workload { key, kind: kind.to_lowercase(), spec: spec.as_ref()? })
    }
}

/// The workload of a pod, and the kind of its owner.
fn workload_of<'p>(key: &ServiceKey, pod: &'p Pod) -> (ServiceKey, &'p str) {
    let owner = pod.owner_references().iter().find(|owner| owner.controller == Some(true));
    let name = owner.map_or(&*key.name, |owner| owner.name.as_str());
    // The name of a ReplicaSet is that of its Deployment, and the hash of its template.
    let hash = pod.labels().iter().find(|(name, _)| name.ends_with("pod-template-hash"));
    let deployment = hash.and_then(|(_, hash)| name.strip_suffix(&format!("-{hash}")));
    (ServiceKey::new(&key.namespace, deployment.unwrap_or(name)), owner.map_or("", |owner| &owner.kind))
}

async fn list<K>(client: &Client, namespaces: &[String]) -> anyhow::Result<BTreeMap<ServiceKey, K>>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned,
{
    let apis = namespaces.iter().map(|namespace| Api::<K>::namespaced(client.clone(), namespace));
    let mut all = BTreeMap::new();
    let failed = || format!("cannot list {}", K::plural(&()));
    for api in apis.chain(namespaces.is_empty().then(|| Api::all(client.clone()))) {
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
