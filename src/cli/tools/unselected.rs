//! Finds the ready strict pods that no published Service selects, for `verify` and `doctor`.

use std::time::Duration;

use anyhow::Context;
use k8s_openapi::api::core::v1::Pod;
use kube::api::ListParams;
use kube::{Api, Client, ResourceExt};
use zoobridge_core::exports::{PodOptions, SERVICE_LABEL, Strictness, UnselectedPods};
use zoobridge_core::model::{GatedPod, PodId, ServiceKey};
use zoobridge_io::kubernetes::Store;

use super::adopt::{annotations, is_ready};
use super::observed::list_in_pages;
use crate::config::Config;

/// The ready strict pods that `adopt` has patched. The store lacks those without a readiness gate.
#[derive(Default)]
pub(super) struct PatchedPods(Vec<GatedPod>);

impl PatchedPods {
    /// Lists them, unless the configuration has no source of exports for a patch.
    pub(super) async fn list(config: &Config, client: &Client, timeout: Duration) -> anyhow::Result<Self> {
        let sources = config.export_sources();
        let mut pods = Vec::new();
        if sources.pod_annotations || sources.staging.is_some() {
            let labelled = ListParams::default().labels(SERVICE_LABEL);
            let listing = list_in_pages(Api::all(client.clone()), labelled, |pod| {
                pods.extend(if_ready_and_strict(pod))
            });
            tokio::time::timeout(timeout, listing).await.context("cannot list pods")??;
        }
        Ok(PatchedPods(pods))
    }

    /// The unselected ones among these and the store's pods.
    pub(super) fn unselected(&self, config: &Config, store: &Store) -> Vec<UnselectedPods> {
        let patched = self.0.iter().map(|pod| (PodId::of(&pod.uid), pod));
        UnselectedPods::among(store, &config.rules, store.ready_strict_pods().chain(patched))
    }
}

fn if_ready_and_strict(pod: Pod) -> Option<GatedPod> {
    let is_strict = PodOptions::new(annotations(&pod).into()).strictness() == Strictness::On;
    if !is_strict || !is_ready(&pod) {
        return None;
    }
    Some(GatedPod {
        key: ServiceKey::new(&pod.namespace()?, &pod.name_any()),
        uid: pod.uid()?.into(),
        labels: pod.metadata.labels?,
        is_up: true,
        is_registered: None,
    })
}
