//! Finds the strict pods that no published Service selects, for `verify` and `doctor`.

use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zoobridge_core::exports::{PodOptions, RunningPod, SERVICE_LABEL, Strictness, UnselectedPods};
use zoobridge_core::model::{GatedPod, PodId, ServiceKey};

use super::adopt::{annotations, is_ready};
use super::observed::{ObservedState, list_in_pages};
use crate::config::Config;

/// The ready pods that `adopt` has patched. The store lacks those without a readiness gate.
#[derive(Default)]
pub(super) struct PatchedPods(Vec<(GatedPod, Strictness)>);

impl PatchedPods {
    /// Lists them, unless the configuration has no source of exports for a patch.
    pub(super) async fn list(config: &Config, client: &Client, timeout: Duration) -> anyhow::Result<Self> {
        let sources = config.export_sources();
        let mut pods = Vec::new();
        if sources.pod_annotations || sources.staging.is_some() {
            let labelled = ListParams::default().labels(SERVICE_LABEL);
            let listing = list_in_pages(Api::all(client.clone()), labelled, |pod| pods.extend(if_ready(pod)));
            tokio::time::timeout(timeout, listing).await.context("cannot list pods")??;
        }
        Ok(PatchedPods(pods))
    }

    /// The unselected ones among these and the store's pods.
    pub(super) fn unselected(
        &self,
        ObservedState { store, dry_run, .. }: &ObservedState,
    ) -> Vec<UnselectedPods> {
        let patched = self.0.iter().map(|(pod, strictness)| {
            let service = pod.labels.get(SERVICE_LABEL).map(String::as_str);
            RunningPod { id: PodId::of(&pod.uid), pod, service, strictness: *strictness }
        });
        // The later copy of a pod counts, and these have all labels.
        dry_run.unselected(store, store.running_pods().chain(patched))
    }
}

fn if_ready(pod: Pod) -> Option<(GatedPod, Strictness)> {
    if !is_ready(&pod) {
        return None;
    }
    let strictness = PodOptions::new(annotations(&pod).into()).strictness();
    let pod = GatedPod {
        key: ServiceKey::new(&pod.namespace()?, &pod.name_any()),
        uid: pod.uid()?.into(),
        labels: pod.metadata.labels?,
        is_up: true,
        is_registered: None,
    };
    Some((pod, strictness))
}
