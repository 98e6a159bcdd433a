//! What the groups of a Service with `zoobridge.io/split` get, so that a rollout controller can check its weights.

use zoobridge_model::{Service, ServiceKey};

use super::conditions::Condition;
use crate::planner::Planner;
use crate::refusal::{Refusal, TrafficProblem};
use crate::split::ANNOTATION;
use crate::traffic::{FIRST_REVISION, GroupShare};

impl Planner {
    /// Each group of a Service under the name at which it gets least, of those for which it has pods. The stable one comes
    /// first. `None` while the plan waits.
    pub fn group_shares(&self, key: &ServiceKey) -> Option<Vec<&GroupShare>> {
        if self.traffic.plan_waits(key) {
            return None;
        }
        let names = self.traffic.names(key);
        let lowest = |index: usize| {
            let all = names.iter().filter_map(|named| named.groups.get(index));
            all.min_by(|one, other| {
                one.hosts.is_empty().cmp(&other.hosts.is_empty()).then(one.percent.total_cmp(&other.percent))
            })
        };
        Some((0..).map_while(lowest).collect())
    }

    /// Whether the znodes of a Service have the weights of its source; `None` without a split. The reason of a true
    /// condition has the weight of the pods that are not stable.
    pub fn split_condition(&self, service: &Service) -> Option<Condition> {
        let key = &service.key;
        if !self.traffic.is_split(key) || !self.requests_publication(service) {
            return None;
        }
        let (refusals, missing) = self.refusals_and_missing(key);
        if let Some(refusal) = refusals.iter().find(|refusal| defeats_split(refusal)) {
            return Some(Condition::refused(refusal));
        }
        let Some(groups) = self.group_shares(key).filter(|_| missing == 0) else {
            return Some(Condition::not_written());
        };
        let Some((stable, others)) = groups.split_first() else { return Some(Condition::without_pods()) };
        let message = Vec::from_iter(groups.iter().map(ToString::to_string)).join(", ");
        Some(if others.iter().any(|group| group.weight > 0.0 && group.hosts.is_empty()) {
            Condition::new(Some(false), "NoEndpoints", message)
        } else if stable.weight == 100.0
            && stable.percent == 0.0
            && self.traffic.withholds_first_revision(key)
        {
            Condition::new(Some(false), "FirstRevision", format!("{message}; {FIRST_REVISION}"))
        } else {
            Condition::new(Some(true), &format!("Applied{:.0}", 100.0 - stable.weight), message)
        })
    }
}

fn defeats_split(refusal: &Refusal) -> bool {
    match refusal {
        Refusal::Traffic(problem) => matches!(
            problem,
            TrafficProblem::Policy
                | TrafficProblem::NoSlices(_)
                | TrafficProblem::OwnWeight(_)
                | TrafficProblem::ListedByOther(..)
        ),
        Refusal::Rejected { .. } | Refusal::OverBudget { .. } => true,
        _ => refusal.annotation().as_deref() == Some(ANNOTATION),
    }
}
