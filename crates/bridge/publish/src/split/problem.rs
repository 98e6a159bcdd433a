//! The warnings about a split. None of them closes a readiness gate.

use zoobridge_model::ZnodePath;

use super::source::{SourceKind, SourceName};

/// Why the calls do not follow the weights of a rollout controller.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum SplitProblem {
    /// The object does not exist.
    #[error("{0} does not exist in this namespace, {KEPT}; create it, or correct or remove the annotation")]
    Missing(SourceName),
    /// The API server does not know the kind.
    #[error("the cluster has no resource {}, {KEPT}; install its CRD, or correct the annotation", .0.resource())]
    NoResource(SourceKind),
    /// No role grants the list.
    #[error(
        "the bridge may not list {}, {KEPT}; ask an administrator to grant it list and watch, as its chart does",
        .0.resource()
    )]
    Forbidden(SourceKind),
    /// The first list has failed for another reason.
    #[error("the API server has not listed {}, {KEPT}; the bridge retries, and its log has the cause", .0.resource())]
    Unavailable(SourceKind),
    /// The object has no weights, for this reason.
    #[error("{0} {1}, {KEPT}; correct it")]
    Invalid(SourceName, String),
    /// The object names none of the ready pods.
    #[error(
        "{0} has none of the ready pods of this Service, {KEPT}; correct the annotation, or wait for its pods"
    )]
    OtherPods(SourceName),
    /// Argo Rollouts scales the stable pods down during the release.
    #[error(
        "{0} removes stable pods during a release, so its pods count alike, whatever the weight is, and a new Service \
         stays at 0% beside other providers; set \
         strategy.canary.trafficRouting to {{}}, and leave out dynamicStableScale"
    )]
    RemovesStablePods(SourceName),
    /// The pods of the znodes in this directory are unknown.
    #[error(
        "the bridge does not know the labels of the pods in {0}, so it cannot tell their revisions apart; publish the \
         addresses of pods, and give those the readiness gate zoobridge.io/registered"
    )]
    NoLabels(ZnodePath),
    /// Several groups have a weight, and the format has none.
    #[error(
        "Spring Cloud ignores weights, so the stable pods keep all its calls in {0} until another revision has 100%; \
         use a blue-green release"
    )]
    Spring(ZnodePath),
    /// The group with this name has a weight, and no pod.
    #[error(
        "no pod of {1} is ready and {0} has no other provider, so the pods of other revisions have taken over; \
         restore the pods of {1}"
    )]
    TakenOver(ZnodePath, String),
}

const KEPT: &str = "so the weights stay as they were, which is 0% for a new Service";
