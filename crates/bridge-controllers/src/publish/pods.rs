//! Lists the pods of a Service, to learn whether their kubelets have reported them as unready.
//!
//! For a consistent list, an API server before 1.31 reads the whole namespace from etcd. So only the first list is
//! consistent, and the API server's cache answers the repeated ones.

use std::collections::BTreeMap;
use std::time::Duration;

use kube::Client;
use kube::api::{ListParams, VersionMatch};
use kube::core::Request;
use serde::Deserialize;
use zoobridge_core::model::{PodId, Service};
use zoobridge_core::publish::{PodCheck, PodList, PodState};
use zoobridge_io::kubernetes::api_error::said;

/// A list of pods, with only the fields that are needed.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Page {
    metadata: Metadata,
    items: Vec<Pod>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Pod {
    metadata: Metadata,
    spec: Spec,
    status: Status,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    uid: String,
    resource_version: String,
    deletion_timestamp: Option<String>,
    r#continue: String,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    host_network: bool,
    readiness_gates: Vec<Gate>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Gate {
    condition_type: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Status {
    conditions: Vec<Condition>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Condition {
    r#type: String,
    status: String,
    reason: String,
}

const PAGE: u32 = 500;
const TIMEOUT: Duration = Duration::from_secs(30);

/// Lists the pods that a Service selects.
pub(super) fn list_pods(
    client: Client,
    service: &Service,
    mut check: PodCheck,
) -> impl Future<Output = (PodCheck, PodList)> + Send + use<> {
    let key = service.key.clone();
    let labels: Vec<_> = service.selector.iter().map(|(name, value)| format!("{name}={value}")).collect();
    async move {
        let listing = list(&client, &key.namespace, labels.join(","), check.version);
        let why = match tokio::time::timeout(TIMEOUT, listing).await {
            Ok(Ok((states, version))) => {
                check.version = version;
                return (check, PodList::Listed(states));
            }
            Ok(Err(kube::Error::Api(status))) if status.code == 403 => {
                tracing::warn!(
                    service = %key,
                    "cannot tell failed pods from silent kubelets without the right to list pods; run `zoobridge doctor`"
                );
                return (check, PodList::Forbidden);
            }
            // The cache has not reached the version. After a restore of etcd, it may never do so.
            Ok(Err(kube::Error::Api(status))) if status.code == 504 => {
                check.version = None;
                said(&kube::Error::Api(status))
            }
            Ok(Err(error)) => said(&error),
            Err(_) => "the request timed out".to_owned(),
        };
        tracing::warn!(service = %key, "cannot list pods, retrying: {why}");
        (check, PodList::Unavailable)
    }
}

/// Also returns the version for the next list. It is that of a pod, because the version of a consistent list is etcd's,
/// which an older cache reaches only with the next change of any pod.
async fn list(
    client: &Client,
    namespace: &str,
    labels: String,
    mut version: Option<u64>,
) -> kube::Result<(BTreeMap<PodId, PodState>, Option<u64>)> {
    let pods = Request::new(format!("/api/v1/namespaces/{namespace}/pods"));
    let selected = ListParams::default().labels(&labels);
    let mut params = match version {
        // A limit would send the request to etcd.
        Some(version) => selected.at(&version.to_string()).matching(VersionMatch::NotOlderThan),
        None => selected.limit(PAGE),
    };
    let mut states = BTreeMap::new();
    loop {
        let page: Page = client.request(pods.list(&params).map_err(kube::Error::BuildRequest)?).await?;
        states.extend(page.items.iter().map(|pod| (PodId::of(&pod.metadata.uid), pod.state())));
        version = page
            .items
            .iter()
            .filter_map(|pod| pod.metadata.resource_version.parse::<u64>().ok())
            .chain(version)
            .max();
        if page.metadata.r#continue.is_empty() {
            // The cache does not paginate, so a larger list would need too much memory.
            let version = version.filter(|_| states.len() <= PAGE as usize);
            return Ok((states, version));
        }
        params = ListParams::default().labels(&labels).limit(PAGE).continue_token(&page.metadata.r#continue);
    }
}

impl Pod {
    /// A kubelet derives `Ready` from `ContainersReady` and the readiness gates. The node controller changes only `Ready`.
    fn state(&self) -> PodState {
        let condition = |kind: &str| self.status.conditions.iter().find(|condition| condition.r#type == kind);
        let is_true = |kind: &str| condition(kind).is_some_and(|condition| condition.status == "True");
        // Between the opening of a gate and the kubelet's next report, only the reason shows who has written `Ready`.
        let is_gated = self.spec.readiness_gates.iter().any(|gate| !is_true(&gate.condition_type))
            || condition("Ready").is_some_and(|ready| ready.reason == "ReadinessGatesNotReady");
        let ignores_kubelets =
            failpoints::is_active("holds-unready-majority") || failpoints::is_active("holds-all-tenants");
        if self.metadata.deletion_timestamp.is_some() {
            PodState::Failed
        } else if is_true("Ready") {
            PodState::Ready
        } else if is_true("ContainersReady") && !is_gated || ignores_kubelets {
            PodState::Silent { has_own_address: !self.spec.host_network }
        } else {
            PodState::Failed
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_pod_is_silent_if_its_kubelet_would_call_it_ready() {
        let silent = PodState::Silent { has_own_address: true };
        for (containers, gate, ready, reason, expected) in [
            ("True", "True", "True", "", PodState::Ready),
            ("True", "True", "False", "", silent),
            ("False", "True", "False", "ContainersNotReady", PodState::Failed),
            ("True", "False", "False", "", PodState::Failed),
            ("True", "True", "False", "ReadinessGatesNotReady", PodState::Failed),
        ] {
            let mut pod = json!({
                "spec": {"readinessGates": [{"conditionType": "gate"}]},
                "status": {"conditions": [
                    {"type": "ContainersReady", "status": containers},
                    {"type": "gate", "status": gate},
                    {"type": "Ready", "status": ready, "reason": reason},
                ]},
            });
            assert_eq!(from_value::<Pod>(pod.clone()).unwrap().state(), expected, "{pod}");
            pod["metadata"] = json!({"deletionTimestamp": "2026-01-01T00:00:00Z"});
            assert_eq!(from_value::<Pod>(pod).unwrap().state(), PodState::Failed);
        }
    }
}
