//! The check for strict pods that no published Service selects.

use zoobridge_core::exports::UnselectedPods;
use zoobridge_core::format::printable;

use super::super::facts::Unselected;
use super::{Check, Verdict, examples};

const CHECK: &str = "unselected pods";

/// `unlisted_pods` says why some pods are unknown.
pub(super) fn check(unselected: &Unselected, unlisted_pods: Option<&str>) -> Option<Check> {
    if unselected.examples.is_empty() {
        return unlisted_pods.map(|why| Check::new(CHECK, Verdict::CannotTell, why));
    }
    let named: Vec<_> = unselected.examples.iter().map(|example| printable(example)).collect();
    let all = unselected.services.max(named.len());
    Some(Check::new(CHECK, Verdict::Problem, examples(named, all)).remedy(UnselectedPods::REMEDY))
}
