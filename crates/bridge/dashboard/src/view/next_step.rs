//! What an application's team should do next. The first row that applies decides:
//!
//! | State | Step |
//! |---|---|
//! | The registry is not current | `Unknown` |
//! | It has no provider, and ready pods at 0 % | `AwaitTakeover` |
//! | A pod that asks to be published is not | `FixPods` |
//! | One of its names has a problem | `FixProblems` |
//! | Providers or their locations are unknown | `Unknown` |
//! | Its share is invalid | `FixShare` |
//! | A rollout controller steers it: a revision has a part of the calls, or no pod gets any | `FollowRelease` |
//! | **Providers register themselves, and …** | |
//! | the bridge has no pods of it, or pods register themselves beside some without a share: there is no manifest | `WithoutManifest` |
//! | the same, and the page hides values of the manifest | `PrintManifest` |
//! | the same, and pods register themselves | `Publish` |
//! | the same, and all run outside the cluster | `Deploy` |
//! | their znodes are all persistent, and the share is not below 100 % | `CheckPersistent` |
//! | they offer something that the pods do not | `CompletePods` |
//! | the share is too small for one pod | `RaiseToStep` |
//! | its pods wait at weight 0 | `AwaitWarmUp` |
//! | the share is below 100 % | `RaiseShare` |
//! | it is unknown whether they offer more than the pods | `ComparePods` |
//! | some of them are pods | `StopOldPods` |
//! | otherwise | `StopOutside` |
//! | **None does, and …** | |
//! | some of its providers may be unreadable | `Unknown` |
//! | a share stands beside other pods or applications | `JudgeCanary` |
//! | a share stands beside nobody | `RemoveShare` |
//! | it calls others from outside the cluster | `MoveConsumers` |
//! | its consumers are unknown, or nothing of it is registered | `Unknown` |
//! | otherwise | `Nothing` |

use serde::Serialize;

use super::{Answer, Counts};

/// What an application's team should do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum NextStep {
    /// The facts that would decide it are missing.
    Unknown,
    /// Wait for its pods to take over, or raise the share.
    AwaitTakeover,
    /// Find out why some of its pods are not published.
    FixPods,
    /// Solve the problems of the names that it provides.
    FixProblems,
    /// Correct the value of `zoobridge.io/traffic`.
    FixShare,
    /// Leave the share to the rollout controller.
    FollowRelease,
    /// Keep self-registration, or remove the obstacle.
    WithoutManifest,
    /// Get the manifest from the command, and release it.
    PrintManifest,
    /// Let the bridge publish the pods that register themselves.
    Publish,
    /// Run it in pods.
    Deploy,
    /// Find out whether the providers with persistent znodes still run.
    CheckPersistent,
    /// Provide in pods what only the other providers offer.
    CompletePods,
    /// Raise the share to the smallest one that lists a pod.
    RaiseToStep,
    /// Wait until the other providers are warm enough for its pods to get calls.
    AwaitWarmUp,
    /// Give its pods a larger share of the calls.
    RaiseShare,
    /// Check by other means that the pods offer all that the other providers do.
    ComparePods,
    /// Stop the pods that register themselves.
    StopOldPods,
    /// Stop the providers outside the cluster.
    StopOutside,
    /// Raise a share beside other published pods, or end the trial.
    JudgeCanary,
    /// Remove a share that has no other provider beside it.
    RemoveShare,
    /// Move its processes that only consume.
    MoveConsumers,
    /// All its registrations are from pods.
    Nothing,
}

/// What the next step of an application depends on.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Standing {
    pub(super) is_stale: bool,
    /// Whether one of its Services is at 0 % and has ready pods.
    pub(super) has_standby_pods: bool,
    pub(super) has_unpublished_pods: bool,
    pub(super) has_problems: bool,
    /// Whether it may have names that cannot be read.
    pub(super) hides_names: bool,
    /// Whether any directory of providers cannot be read.
    pub(super) hides_providers: bool,
    pub(super) hides_consumers: bool,
    pub(super) providers: Counts,
    pub(super) consumers: Counts,
    /// Whether all providers that register themselves have only persistent znodes.
    pub(super) are_others_persistent: bool,
    pub(super) share: ShareState,
    /// Whether one of its Services has `zoobridge.io/split`, and no `zoobridge.io/traffic`.
    pub(super) follows_controller: bool,
    /// The answer to "Can I stop the VMs?", if the pods could be compared.
    pub(super) can_stop: Option<Answer>,
    pub(super) manifest: ManifestState,
}

/// The furthest share of the application's Services.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ShareState {
    #[default]
    None,
    /// No other provider is beside its pods.
    Alone,
    /// It is above 0 %, and lists no pod.
    TooSmall,
    /// It is above 0 %, and its pods have weight 0.
    Waiting,
    Partial,
    Full,
    Invalid,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum ManifestState {
    #[default]
    Shown,
    HidesValues,
    Refused,
}

pub(super) fn next_step(standing: &Standing) -> NextStep {
    let Standing { providers, .. } = standing;
    if standing.is_stale {
        NextStep::Unknown
    } else if standing.has_standby_pods && providers.total() == 0 && !standing.hides_names {
        NextStep::AwaitTakeover
    } else if standing.has_unpublished_pods {
        NextStep::FixPods
    } else if standing.has_problems {
        NextStep::FixProblems
    } else if standing.hides_names || providers.unknown > 0 {
        NextStep::Unknown
    } else if standing.share == ShareState::Invalid {
        NextStep::FixShare
    } else if standing.follows_controller && (providers.published == 0 || standing.share != ShareState::None)
    {
        NextStep::FollowRelease
    } else if providers.outside + providers.self_registered == 0 {
        after_the_move(standing)
    } else if standing.share == ShareState::None
        && (providers.published == 0 || providers.self_registered > 0)
    {
        before_the_move(standing)
    } else {
        during_the_move(standing)
    }
}

fn before_the_move(standing: &Standing) -> NextStep {
    match standing.manifest {
        ManifestState::Refused => NextStep::WithoutManifest,
        ManifestState::HidesValues => NextStep::PrintManifest,
        ManifestState::Shown if standing.providers.self_registered > 0 => NextStep::Publish,
        ManifestState::Shown => NextStep::Deploy,
    }
}

fn during_the_move(standing: &Standing) -> NextStep {
    match (standing.share, standing.can_stop) {
        (ShareState::None | ShareState::Alone | ShareState::Full, _) if standing.are_others_persistent => {
            NextStep::CheckPersistent
        }
        (_, Some(Answer::No)) => NextStep::CompletePods,
        (ShareState::TooSmall, _) => NextStep::RaiseToStep,
        (ShareState::Waiting, _) => NextStep::AwaitWarmUp,
        (ShareState::Partial, _) => NextStep::RaiseShare,
        (_, Some(Answer::Unknown)) => NextStep::ComparePods,
        _ if standing.providers.self_registered > 0 => NextStep::StopOldPods,
        _ => NextStep::StopOutside,
    }
}

fn after_the_move(standing: &Standing) -> NextStep {
    let Standing { providers, consumers, .. } = standing;
    let is_unregistered = providers.total() + consumers.total() == 0;
    match standing.share {
        _ if standing.hides_providers => NextStep::Unknown,
        ShareState::Waiting => NextStep::AwaitWarmUp,
        ShareState::TooSmall | ShareState::Partial | ShareState::Full => NextStep::JudgeCanary,
        ShareState::Alone => NextStep::RemoveShare,
        _ if consumers.outside > 0 => NextStep::MoveConsumers,
        _ if consumers.unknown > 0 || standing.hides_consumers || is_unregistered => NextStep::Unknown,
        _ => NextStep::Nothing,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(outside: usize, self_registered: usize, published: usize) -> Standing {
        let providers = Counts { outside, self_registered, published, unknown: 0 };
        Standing { providers, ..Standing::default() }
    }

    #[test]
    fn each_state_has_its_step() {
        let no = Some(Answer::No);
        let unknown = Some(Answer::Unknown);
        let yes = Some(Answer::Yes);
        let vms = hosts(2, 0, 0);
        let beside_vms = Standing { can_stop: yes, ..hosts(2, 0, 2) };
        let beside_pods = Standing { can_stop: yes, ..hosts(0, 2, 2) };
        let moved = hosts(0, 0, 2);
        let somewhere = Counts { unknown: 1, ..Counts::default() };
        for (standing, step) in [
            (Standing { is_stale: true, has_unpublished_pods: true, ..vms }, NextStep::Unknown),
            (
                Standing { has_standby_pods: true, has_unpublished_pods: true, ..hosts(0, 0, 0) },
                NextStep::AwaitTakeover,
            ),
            (Standing { has_standby_pods: true, has_unpublished_pods: true, ..vms }, NextStep::FixPods),
            (Standing { share: ShareState::Waiting, ..beside_vms }, NextStep::AwaitWarmUp),
            (Standing { share: ShareState::Waiting, ..moved }, NextStep::AwaitWarmUp),
            (Standing { has_unpublished_pods: true, has_problems: true, ..vms }, NextStep::FixPods),
            (Standing { has_problems: true, hides_names: true, ..vms }, NextStep::FixProblems),
            (Standing { hides_names: true, ..vms }, NextStep::Unknown),
            (Standing { providers: somewhere, ..vms }, NextStep::Unknown),
            (Standing { share: ShareState::Invalid, ..beside_vms }, NextStep::FixShare),
            (Standing { manifest: ManifestState::Refused, ..vms }, NextStep::WithoutManifest),
            (Standing { manifest: ManifestState::HidesValues, ..vms }, NextStep::PrintManifest),
            (hosts(2, 1, 0), NextStep::Publish),
            (beside_pods, NextStep::Publish),
            (Standing { hides_providers: true, ..vms }, NextStep::Deploy),
            (Standing { are_others_persistent: true, can_stop: no, ..beside_vms }, NextStep::CheckPersistent),
            (Standing { share: ShareState::Full, can_stop: no, ..beside_vms }, NextStep::CompletePods),
            (Standing { share: ShareState::Partial, can_stop: no, ..vms }, NextStep::CompletePods),
            (Standing { share: ShareState::TooSmall, ..vms }, NextStep::RaiseToStep),
            (Standing { share: ShareState::Partial, ..vms }, NextStep::RaiseShare),
            (Standing { share: ShareState::Partial, ..beside_pods }, NextStep::RaiseShare),
            (Standing { share: ShareState::Partial, can_stop: unknown, ..beside_vms }, NextStep::RaiseShare),
            (Standing { share: ShareState::Full, can_stop: unknown, ..beside_vms }, NextStep::ComparePods),
            (Standing { share: ShareState::Full, ..beside_pods }, NextStep::StopOldPods),
            (Standing { share: ShareState::Full, ..beside_vms }, NextStep::StopOutside),
            (beside_vms, NextStep::StopOutside),
            (Standing { follows_controller: true, ..vms }, NextStep::FollowRelease),
            (
                Standing { follows_controller: true, share: ShareState::Partial, ..moved },
                NextStep::FollowRelease,
            ),
            (Standing { follows_controller: true, ..beside_vms }, NextStep::StopOutside),
            (Standing { hides_providers: true, share: ShareState::Alone, ..moved }, NextStep::Unknown),
            (Standing { share: ShareState::Partial, ..moved }, NextStep::JudgeCanary),
            (Standing { share: ShareState::Alone, consumers: vms.providers, ..moved }, NextStep::RemoveShare),
            (Standing { consumers: vms.providers, ..moved }, NextStep::MoveConsumers),
            (Standing { consumers: somewhere, ..moved }, NextStep::Unknown),
            (Standing { hides_consumers: true, ..moved }, NextStep::Unknown),
            (hosts(0, 0, 0), NextStep::Unknown),
            (moved, NextStep::Nothing),
        ] {
            assert_eq!(next_step(&standing), step, "{standing:?}");
        }
    }
}
