//! The marks of other providers that count.
//!
//! A mark claims a part of the calls, and the pods' weight rises with the marks beside them. So a mark without the weight
//! that it claims would raise the share: one that a VM has copied with its configuration, or that of a stopped bridge.
//!
//! | a mark | counts | the accident that this prevents |
//! |---|---|---|
//! | is of a pod that waits at weight 0 for cold providers | for the roles, but not for the weights | The other shares get its calls, or a Service at 0 % takes over and makes way for ever. |
//! | is of this bridge | yes | |
//! | is of a Service that has the weight for it | yes | Two bridges raise their weights step by step. |
//! | is of a pod at weight 0, whose Service has the weight only for its other marks | as 0 | Beside the old marks of a stopped bridge, a share of 5 % gets 34 %. |
//! | is of one that has far less weight | no: its providers count with their weights | Beside a claim of 94 %, a share of 5 % gets 81 %. |
//!
//! The weight that a share needs at least does not depend on the other shares. So a bridge whose weights are only late
//! counts again after its next write.

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::format::seniority::Seniority;
use zoobridge_model::format::weighting::Weighting;

use crate::leaves::Provider;
use crate::request::Percent;

/// The lowest cap of a weight, for each percent of a share, while all shares add up to 1,000 % at most.
const CAPPED_WEIGHT_PER_PERCENT: f64 = 100.0;
/// How much more weight than it has a Service may seem to need. It keeps its weights while they are close enough.
const SLACK: f64 = 1.2;

/// The sums of one Service of another bridge.
#[derive(Default)]
struct ForeignService {
    weight: f64,
    marks_with_weight: f64,
    /// Those of pods at weight 0 beside pods with weight 1. The share is small, or these pods wait for cold providers.
    marks_without_weight: f64,
}

impl ForeignService {
    fn has_weight_for(&self, marks: f64, base: f64) -> bool {
        let part = marks / f64::from(Percent::ALL.marks());
        let needed = base * part / (1.0 - part).max(0.0);
        let cap = 100.0 * part * CAPPED_WEIGHT_PER_PERCENT;
        // A weight is rounded.
        SLACK * self.weight + 1.0 >= needed.min(cap)
    }
}

/// Removes the marks that claim more calls than their weights give. `others` are the providers of one name.
pub(super) fn drop_unfounded_marks(others: &mut [Provider]) {
    let waiting = Waiting::among(others.iter().map(|other| other.weighting));
    let mut base = 0.0;
    let mut services = BTreeMap::<_, ForeignService>::new();
    for Provider { weighting, is_foreign, .. } in others.iter().filter(|other| other.weighting.is_callable())
    {
        let weight = f64::from(weighting.effective_weight());
        if weighting.mark.is_none() {
            base += weight;
        } else if *is_foreign {
            let service = services.entry(weighting.seniority).or_default();
            let mark = f64::from(waiting.active_mark(*weighting));
            service.weight += weight;
            if weight > 0.0 {
                service.marks_with_weight += mark;
            } else {
                service.marks_without_weight += mark;
            }
        }
    }
    // Without a base, the weights of the oldest Service do not follow from its share.
    if base == 0.0 {
        return;
    }
    for other in others.iter_mut().filter(|other| other.is_foreign && other.weighting.mark.is_some()) {
        let Some(service) = services.get(&other.weighting.seniority) else { continue };
        if !service.has_weight_for(service.marks_with_weight, base) {
            other.weighting.mark = None;
            other.weighting.seniority = None;
            // It may warm up along with these pods. If they followed it too, both would be rewritten for ever.
            other.ramp = None;
        } else if other.weighting.effective_weight() == 0
            && !service.has_weight_for(service.marks_with_weight + service.marks_without_weight, base)
        {
            other.weighting.mark = Some(0);
        }
    }
}

/// Tells which pods of a name wait at weight 0 for cold providers.
pub(super) struct Waiting {
    /// A small share also leaves pods at weight 0, but then its other pods have weight 1.
    small_shares: BTreeSet<Option<Seniority>>,
}

impl Waiting {
    pub(super) fn among(providers: impl Iterator<Item = Weighting>) -> Waiting {
        let with_least_weight =
            providers.filter(|provider| provider.mark.is_some() && provider.weight == Some(1));
        Waiting { small_shares: with_least_weight.map(|provider| provider.seniority).collect() }
    }

    /// The mark of a provider, or 0 if it waits.
    pub(super) fn active_mark(&self, provider: Weighting) -> u32 {
        let waits = provider.weight == Some(0) && !self.small_shares.contains(&provider.seniority);
        provider.mark.filter(|_| !waits).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use zoobridge_model::format::ramp::Ramp;
    use zoobridge_model::{Host, ZnodePath};

    use super::*;

    fn warming(weight: u32, mark: Option<u32>) -> Provider {
        Provider {
            path: ZnodePath::new("/services/orders/instance").unwrap(),
            name: "orders".to_owned(),
            host: Host::Ip([10, 0, 0, 1].into()),
            port: 20880,
            weighting: Weighting { weight: Some(weight), mark, ..Weighting::default() },
            ramp: Ramp::new(Some(1_800_000_000_000), None),
            disabled_weight: 0,
            is_foreign: true,
        }
    }

    /// The marks that are left of providers with these weights and marks.
    fn valid_marks<const N: usize>(providers: [(u32, Option<u32>); N]) -> [Option<u32>; N] {
        let mut others = providers.map(|(weight, mark)| warming(weight, mark));
        drop_unfounded_marks(&mut others);
        others.map(|other| other.weighting.mark)
    }

    #[test]
    fn a_pod_that_waits_beside_pods_with_weight_1_leaves_their_marks_valid() {
        let quarter = Some(Percent(5).marks() / 4);
        assert_eq!(
            valid_marks([(100, None), (1, quarter), (1, quarter), (1, quarter), (0, quarter)]),
            [None, quarter, quarter, quarter, Some(0)]
        );
    }

    #[test]
    fn a_mark_at_weight_0_counts_only_if_the_other_pods_have_the_weight_for_it() {
        let half = Some(Percent(1).marks() / 2);
        assert_eq!(valid_marks([(100, None), (1, half), (0, half)]), [None, half, half]);
        let most = Some(Percent(94).marks());
        assert_eq!(valid_marks([(100, None), (1, half), (0, most)]), [None, half, Some(0)]);
    }

    #[test]
    fn a_service_with_an_unfounded_mark_joins_the_base_without_its_warm_up() {
        let mut others = [warming(100, None), warming(150, Some(Percent::ALL.marks()))];
        drop_unfounded_marks(&mut others);
        assert_eq!(
            others.map(|other| (other.weighting.mark, other.ramp.is_some())),
            [(None, true), (None, false)]
        );
    }
}
