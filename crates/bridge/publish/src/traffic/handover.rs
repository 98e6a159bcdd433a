//! A promotion changes the selectors of two Services, and their EndpointSlices follow one by one. The states in between look
//! like mistakes, so they are reported only if they last.

use std::time::Duration;

use zoobridge_model::ServiceKey;

use super::service::Moment;
use crate::directories::Directories;
use crate::leaves::Desired;
use crate::refusal::{Refusal, TrafficProblem};

/// Longer than the controller of EndpointSlices usually needs.
const HANDOVER: Duration = Duration::from_secs(5);

/// Whether a Service has a warning that a handover may cause.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Handover {
    #[default]
    None,
    /// It is reported from this time on.
    Until(Duration),
}

impl Handover {
    /// Removes such warnings from a plan while they are new.
    pub(super) fn next(
        self,
        key: &ServiceKey,
        desired: &mut Desired,
        directories: &Directories,
        Moment { now, is_dry_run, .. }: Moment,
    ) -> Handover {
        let may_pass = |refusal: &Refusal| match refusal {
            Refusal::Traffic(TrafficProblem::TakenOver(directory)) => {
                directories.other_users(key, directory).next().is_some()
            }
            other => matches!(other, Refusal::Traffic(TrafficProblem::ListedByOther(..))),
        };
        if !desired.refusals.iter().any(may_pass) {
            return Handover::None;
        }
        let until = match self {
            _ if is_dry_run => now,
            Handover::None => now + HANDOVER,
            Handover::Until(until) => until,
        };
        if now < until {
            desired.refusals.retain(|refusal| !may_pass(refusal));
            desired.review_by([until]);
        }
        Handover::Until(until)
    }
}
