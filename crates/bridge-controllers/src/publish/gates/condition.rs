//! The condition by which the bridge opens the readiness gate of a pod.

use std::collections::BTreeSet;
use std::time::Duration;

use jiff::Timestamp;
use kube::api::{Patch, PatchParams};
use kube::{Api, Client};
use serde_json::json;
use zoobridge_core::model::{GATE, GatedPod};
use zoobridge_io::kubernetes::PodObject;

/// The condition [`GATE`] of a pod.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct GateCondition {
    pub(super) is_true: bool,
    reason: &'static str,
    message: String,
}

/// The timeout of a write.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum message length, so that a Service with many errors does not fill the pod's status.
const MESSAGE_CHARS: usize = 1_000;

impl GateCondition {
    pub(super) fn registered() -> Self {
        let message = "all znodes of the pod are in ZooKeeper".to_owned();
        GateCondition { is_true: true, reason: "Registered", message }
    }

    /// Nothing is to be published for the pod, so it waits for nothing.
    pub(super) fn not_published(reasons: &BTreeSet<String>) -> Self {
        let message = if reasons.is_empty() {
            "no Service publishes the address of this pod in ZooKeeper".to_owned()
        } else {
            joined(reasons)
        };
        GateCondition { is_true: true, reason: "NotPublished", message }
    }

    /// The pod cannot be registered without user action.
    pub(super) fn refused(reasons: &BTreeSet<String>) -> Self {
        GateCondition { is_true: false, reason: "Refused", message: joined(reasons) }
    }
}

fn joined(reasons: &BTreeSet<String>) -> String {
    let text = reasons.iter().map(String::as_str).collect::<Vec<_>>().join("; ");
    text.chars().take(MESSAGE_CHARS).collect()
}

/// Writes the condition of this pod, and nothing else of its status. The uid keeps another pod of the same name from
/// getting it.
pub(super) async fn write_condition(
    client: Client,
    pod: &GatedPod,
    GateCondition { is_true, reason, message }: &GateCondition,
) -> Result<(), kube::Error> {
    let status = if *is_true { "True" } else { "False" };
    let mut condition = json!({"type": GATE, "status": status, "reason": reason, "message": message});
    if pod.is_registered != Some(*is_true) {
        condition["lastTransitionTime"] = format!("{:.0}", Timestamp::now()).into();
    }
    let patch = json!({"metadata": {"uid": &*pod.uid}, "status": {"conditions": [condition]}});
    let api: Api<PodObject> = Api::namespaced(client, &pod.key.namespace);
    let params = PatchParams::default();
    let patch = Patch::Strategic(patch);
    let written = tokio::time::timeout(TIMEOUT, api.patch_status(&pod.key.name, &params, &patch)).await;
    written.map_err(|late| kube::Error::Service(late.into()))?.map(drop)
}
