//! The weights that give the pods their share of one name.
//!
//! No weight is derived from that of a marked provider, only from its mark. Marks do not depend on other providers, so
//! Services and bridges that share a name settle in one round.

use super::{Percent, Weighting};
use crate::format::weighting::DEFAULT_WEIGHT;

/// The most weight that all Services with a share have under one name. The `roundrobin` of Dubbo 2.5.4 to 2.6.4 loops
/// over the weights in each call.
const MAX_TOTAL_WEIGHT: u128 = 100_000;

/// The other providers of a name that are enabled and have no tag.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Competitors {
    /// The number of those without a mark.
    pub(super) unmarked: usize,
    /// The sum of their weights.
    pub(super) weight: u64,
    /// The sum of the marks of the rest.
    pub(super) marks: u64,
}

impl Competitors {
    pub(super) fn of(providers: impl IntoIterator<Item = Weighting>) -> Competitors {
        let mut all = Competitors::default();
        for provider in providers.into_iter().filter(|provider| provider.is_callable()) {
            match provider.mark {
                Some(mark) => all.marks += u64::from(mark),
                None => {
                    all.unmarked += 1;
                    all.weight += u64::from(provider.effective_weight());
                }
            }
        }
        all
    }

    /// Whether none of them wants calls. Pods at 0 % do not, so two such Services never displace each other.
    pub(super) fn are_absent(self) -> bool {
        self.unmarked == 0 && self.marks == 0
    }

    /// Whether pods with this share get no calls.
    pub(super) fn displace(self, percent: Percent) -> bool {
        percent == Percent::NONE && !self.are_absent()
    }

    /// The sum of all marks, with those of this share.
    pub(super) fn marks_with(self, percent: Percent) -> u64 {
        self.marks + u64::from(percent.marks())
    }

    /// The percentage that the pods get once all Services have written their weights.
    pub(super) fn resulting_percent(self, percent: Percent) -> f64 {
        if self.are_absent() {
            return 100.0;
        }
        if percent == Percent::NONE {
            return 0.0;
        }
        let ours = f64::from(self.total_weight(percent));
        let marked = ours * self.marks_with(percent) as f64 / f64::from(percent.marks());
        100.0 * ours / (marked + self.weight as f64)
    }

    /// The weight of all znodes with this share, which must be positive.
    fn total_weight(self, percent: Percent) -> u32 {
        if self.weight == 0 {
            return DEFAULT_WEIGHT * u32::from(percent.0);
        }
        let ours = u128::from(percent.marks());
        let marked = u128::from(self.marks_with(percent));
        let cap = MAX_TOTAL_WEIGHT * ours / marked;
        let rest = u128::from(Percent::ALL.marks()).saturating_sub(marked);
        let rounded = (u128::from(self.weight) * ours + rest / 2).checked_div(rest).unwrap_or(cap);
        // The cap fits into 32 bits.
        rounded.min(cap).max(1) as u32
    }
}

/// The weighting of each of a Service's znodes under one name, from the oldest to the newest.
pub(super) fn divide(percent: Percent, competitors: Competitors, znodes: usize) -> Vec<Weighting> {
    let is_disabled = competitors.displace(percent);
    let weights = if is_disabled {
        vec![0; znodes]
    } else if competitors.are_absent() {
        vec![DEFAULT_WEIGHT; znodes]
    } else {
        split(competitors.total_weight(percent), znodes).collect()
    };
    let weighting =
        |(weight, mark)| Weighting { weight: Some(weight), mark: Some(mark), is_disabled, is_tagged: false };
    weights.into_iter().zip(split(percent.marks(), znodes)).map(weighting).collect()
}

/// Parts that add up to `total`. The first ones are larger by 1.
pub(crate) fn split(total: u32, parts: usize) -> impl Iterator<Item = u32> {
    let parts = u32::try_from(parts).unwrap_or(u32::MAX);
    (0..parts).map(move |index| total / parts + u32::from(index < total % parts))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn machines(weights: &[u32]) -> Vec<Weighting> {
        weights.iter().map(|&weight| Weighting { weight: Some(weight), ..Weighting::default() }).collect()
    }

    fn total(znodes: &[Weighting]) -> f64 {
        znodes.iter().filter(|znode| !znode.is_disabled).map(|znode| f64::from(znode.weight.unwrap())).sum()
    }

    /// Each Service, a percentage and a number of pods, writes its znodes after it has read those of the last round.
    fn round(
        services: &[(u8, usize)],
        machines: &[Weighting],
        last: &[Vec<Weighting>],
    ) -> Vec<Vec<Weighting>> {
        let plan = |(index, &(percent, pods))| {
            let others =
                last.iter().enumerate().filter(|(other, _)| *other != index).flat_map(|(_, all)| all);
            divide(Percent(percent), Competitors::of(others.chain(machines).copied()), pods)
        };
        services.iter().enumerate().map(plan).collect()
    }

    fn any_services() -> impl Strategy<Value = Vec<(u8, usize)>> {
        vec((prop_oneof![Just(0), Just(100), 0..=100_u8], 1..40_usize), 1..5)
    }

    #[test]
    fn the_error_shrinks_with_the_number_of_other_providers() {
        for (count, bound) in [(1, 0.42), (2, 0.22), (10, 0.05)] {
            let others = machines(&vec![100; count]);
            for percent in 1..100 {
                let ours = total(&divide(Percent(percent), Competitors::of(others.clone()), 8));
                let share = 100.0 * ours / (ours + total(&others));
                assert!((share - f64::from(percent)).abs() < bound, "{share} for {percent} beside {count}");
            }
        }
    }

    proptest! {
        #[test]
        fn each_service_gets_its_share_whatever_the_number_of_pods(
            services in vec((0..=30_u8, 1..300_usize), 1..4),
            weights in vec(100..500_u32, 2..20),
        ) {
            let machines = machines(&weights);
            let settled = round(&services, &machines, &round(&services, &machines, &[]));
            let all = total(&settled.concat()) + total(&machines);
            for (&(percent, pods), znodes) in services.iter().zip(&settled) {
                prop_assert!((100.0 * total(znodes) / all - f64::from(percent)).abs() < 0.5);
                prop_assert_eq!(znodes.len(), pods);
                prop_assert!(znodes.iter().all(|znode| znode.is_disabled == (percent == 0)));
                prop_assert!(znodes.is_sorted_by(|older, newer| older.weight >= newer.weight));
                prop_assert!(znodes[0].effective_weight() - znodes[pods - 1].effective_weight() <= 1);
            }
        }

        #[test]
        fn services_settle_in_one_round_below_the_cap_and_leave_a_provider(
            services in any_services(),
            weights in vec(prop_oneof![Just(0), Just(100), any::<u32>()], 0..4),
        ) {
            let machines = machines(&weights);
            let settled = round(&services, &machines, &round(&services, &machines, &[]));
            prop_assert_eq!(&round(&services, &machines, &settled), &settled);
            let marked = total(&settled.concat());
            prop_assert!(marked <= 100_000.0);
            prop_assert!(marked > 0.0 || !machines.is_empty());
        }

        #[test]
        fn a_larger_share_never_has_less_weight(
            percent in 0..100_u8,
            weight in prop_oneof![0..2_000_u64, 0..1_u64 << 45],
            marks in prop_oneof![Just(0), 0..2_000_000_u64, 0..1_u64 << 45],
        ) {
            let of = |percent| total(&divide(Percent(percent), Competitors { unmarked: 1, weight, marks }, 3));
            prop_assert!(of(percent) <= of(percent + 1) && of(percent + 1) > 0.0);
        }
    }
}
