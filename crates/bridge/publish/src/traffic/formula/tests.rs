use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::traffic::portions;

/// A percentage and a number of pods. In a list, the oldest comes first.
type Service = (u8, usize);
type Znodes = Vec<Vec<Weighting>>;

fn claim(percent: u8, index: usize) -> Claim {
    Claim::new(Percent(percent), Seniority::new(index as i64 * 1_000, "orders", "uid"))
}

/// The znodes of a new Service.
fn divide(claim: Claim, competitors: Competitors, znodes: usize) -> Vec<Weighting> {
    let total = competitors.total(claim, znodes);
    let portions = total.into_iter().flat_map(|total| portions::divide(&total, &vec![None; znodes]));
    portions.map(|portion| portion.weighting(claim.seniority)).collect()
}

fn machines(weights: &[u32]) -> Vec<Weighting> {
    weights.iter().map(|&weight| Weighting { weight: Some(weight), ..Weighting::default() }).collect()
}

fn total(znodes: &[Weighting]) -> f64 {
    znodes.iter().map(|znode| f64::from(znode.weight.unwrap())).sum()
}

/// The znodes that one Service writes after it has read `last`.
fn write(index: usize, services: &[Service], machines: &[Weighting], last: &Znodes) -> Vec<Weighting> {
    let (percent, pods) = services[index];
    let others = last.iter().enumerate().filter(|(other, _)| *other != index).flat_map(|(_, all)| all);
    divide(claim(percent, index), Competitors::of(others.chain(machines).copied()), pods)
}

/// All Services write at the same time, until none changes anything.
fn settle(services: &[Service], machines: &[Weighting], mut last: Znodes) -> Znodes {
    for _ in 0..8 {
        let next: Znodes = (0..services.len()).map(|index| write(index, services, machines, &last)).collect();
        if next == last {
            return last;
        }
        last = next;
    }
    panic!("the Services keep reweighting each other");
}

fn shares(znodes: &Znodes, machines: &[Weighting]) -> Vec<f64> {
    let all = total(&znodes.concat()) + total(machines);
    znodes.iter().map(|znodes| 100.0 * total(znodes) / all).collect()
}

#[test]
fn two_services_agree_on_their_weights_while_a_pod_of_one_waits() {
    let machines = machines(&[100, 100]);
    let other = Weighting { weight: Some(400), mark: Some(Percent(50).marks()), ..Weighting::default() };
    let competitors = Competitors::of(machines.iter().copied().chain([other]));
    let mut pods = divide(claim(50, 0), competitors.with_waiting(Percent(25).marks().into()), 2);
    pods.truncate(1);
    let others = divide(claim(50, 1), Competitors::of(machines.iter().chain(&pods).copied()), 1);
    assert_eq!(shares(&vec![pods, others], &machines), [25.0, 50.0]);
}

#[test]
fn a_pod_that_waits_does_not_make_a_service_at_0_percent_take_over() {
    let pod = |percent, index, weight| Weighting {
        weight: Some(weight),
        mark: Some(Percent(percent).marks()),
        seniority: Some(claim(percent, index).seniority),
        ..Weighting::default()
    };
    let others = Competitors::of([pod(50, 1, 100), pod(25, 2, 50), pod(25, 2, 0)]);
    assert_eq!(others.role(claim(0, 0)), Role::Unlisted);
}

fn any_percent() -> impl Strategy<Value = u8> {
    prop_oneof![Just(0), Just(100), 0..=100_u8]
}

fn any_services() -> impl Strategy<Value = Vec<Service>> {
    vec((any_percent(), 1..40_usize), 1..5)
}

#[test]
fn the_error_shrinks_with_the_number_of_other_providers() {
    for (count, bound) in [(1, 0.42), (2, 0.22), (10, 0.05)] {
        let others = machines(&vec![100; count]);
        for percent in 1..100 {
            let share = shares(&settle(&[(percent, 8)], &others, Vec::new()), &others)[0];
            assert!((share - f64::from(percent)).abs() < bound, "{share} for {percent} beside {count}");
        }
    }
}

#[test]
fn without_other_providers_the_oldest_service_gets_the_rest() {
    for (requested, expected) in [
        (&[0, 5][..], &[95.0, 5.0][..]),
        (&[5, 10], &[90.0, 10.0]),
        (&[5, 0], &[100.0, 0.0]),
        (&[0, 0], &[100.0, 0.0]),
        (&[0, 100], &[0.0, 100.0]),
        (&[100, 100], &[50.0, 50.0]),
        (&[0, 10, 20], &[70.0, 10.0, 20.0]),
    ] {
        let services: Vec<_> = requested.iter().map(|percent| (*percent, 4)).collect();
        let shares = shares(&settle(&services, &[], Vec::new()), &[]);
        assert_eq!(Vec::from_iter(shares.iter().map(|share| share.round())), expected, "{requested:?}");
    }
}

#[test]
fn the_oldest_service_keeps_a_high_weight_until_the_others_have_lowered_theirs() {
    let services = [(95, 2), (5, 1)];
    let mut znodes = settle(&services, &machines(&[100]), Vec::new());
    znodes[0] = write(0, &services, &[], &znodes);
    assert_eq!(shares(&znodes, &[])[1].round(), 5.0);
    assert_eq!(total(&settle(&services, &[], znodes)[0]), 200.0);
}

#[test]
fn pods_that_replace_disabled_providers_keep_their_share_where_the_rule_is_skipped() {
    let competitors = Competitors::default().with_disabled(600);
    for (percent, weight) in [(0, 2.0), (10, 66.0), (50, 200.0), (100, 200.0)] {
        assert_eq!(total(&divide(claim(percent, 0), competitors, 2)), weight, "{percent}");
    }
}

proptest! {
    #[test]
    fn each_service_gets_its_share_whatever_the_number_of_pods(
        services in vec((0..=30_u8, 1..300_usize), 1..4),
        weights in vec(100..500_u32, 2..20),
    ) {
        let machines = machines(&weights);
        let settled = settle(&services, &machines, Vec::new());
        for ((&(percent, pods), znodes), share) in services.iter().zip(&settled).zip(shares(&settled, &machines)) {
            prop_assert!((share - f64::from(percent)).abs() < 0.5);
            prop_assert_eq!(znodes.len(), if percent == 0 { 0 } else { pods });
            prop_assert!(znodes.is_sorted_by(|older, newer| older.weight >= newer.weight));
            let weights = znodes.iter().map(|znode| znode.effective_weight());
            prop_assert!(weights.clone().max().zip(weights.min()).is_none_or(|(high, low)| high - low <= 1));
        }
    }

    #[test]
    fn services_settle_below_the_cap_and_leave_a_provider_whatever_was_before(
        services in any_services(),
        before in vec(Just(100), 0..3),
        weights in vec(prop_oneof![Just(0), Just(100), any::<u32>()], 0..4),
    ) {
        let earlier = settle(&services, &machines(&before), Vec::new());
        let machines = machines(&weights);
        let settled = settle(&services, &machines, earlier);
        prop_assert_eq!(&settled, &settle(&services, &machines, Vec::new()));
        let marked = total(&settled.concat());
        let oldest_listed = settled.iter().map(Vec::len).find(|znodes| *znodes > 0).unwrap_or(0);
        prop_assert!(marked <= 100_000.0 + 100.0 * oldest_listed as f64);
        prop_assert!(marked > 0.0 || !machines.is_empty());
    }

    /// Whichever of the two Services changes its share, and whichever writes first.
    #[test]
    fn a_canary_never_gets_more_than_its_old_and_its_new_share(
        before in [any_percent(), any_percent()],
        changed in 0..2_usize,
        percent in any_percent(),
        pods in [1..40_usize, 1..40_usize],
        order in vec(0..2_usize, 8),
    ) {
        let mut services = [(before[0], pods[0]), (before[1], pods[1])];
        let mut znodes = settle(&services, &[], Vec::new());
        services[changed].0 = percent;
        let ceiling = f64::from(before[1].max(services[1].0));
        for index in order {
            znodes[index] = write(index, &services, &[], &znodes);
            prop_assert!(shares(&znodes, &[])[1] <= ceiling + 0.01, "{:?}", shares(&znodes, &[]));
        }
    }

    #[test]
    fn a_larger_share_never_has_less_weight(
        percent in 0..100_u8,
        weight in prop_oneof![0..2_000_u64, 0..1_u64 << 45],
        marks in prop_oneof![Just(0), 0..2_000_000_u64, 0..1_u64 << 45],
    ) {
        let competitors = Competitors { unmarked: 1, weight, marks, ..Competitors::default() };
        let of = |percent| total(&divide(claim(percent, 0), competitors, 3));
        prop_assert!(of(percent) <= of(percent + 1) && of(percent + 1) > 0.0);
    }
}
