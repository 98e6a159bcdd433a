//! The warm-up of pods with a share. Consumers differ: most raise a weight linearly, Dubbo 2.7.23 quadratically, and Dubbo 3
//! by interface not at all. No weight suits all three, so the pods warm up along with the other providers instead.
//!
//! | case | the pod's warm-up | the accident that this prevents |
//! |---|---|---|
//! | Its weight is below 100 | is shorter in proportion, so its weight rises as fast as that of any provider | A canary is not tested for ten minutes. |
//! | Providers of the base are warming up | ends with theirs, and is never ahead of their average | Pods beside restarted VMs get several times their share. |
//! | Its interfaces state a duration, which overrides that of its instance | keeps that duration, and begins later | The same. |
//! | Its weight is 0 | stays | Pods that get no calls are rewritten. |
//!
//! None of this depends on the time, so a znode changes only when a provider comes or goes. But no consumer lowers a weight
//! below 1, which is all that a provider has at first. So beside a cold base, only [some pods](room_beside) get a weight.

use zoobridge_model::format::ramp::{MAX_DURATION_MS, Ramp};
use zoobridge_model::format::weighting::DEFAULT_WEIGHT;

/// How many pods may have a weight beside a base that is warming up.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Room {
    pub(super) pods: usize,
    /// When there may be room for more, in milliseconds since 1970.
    pub(super) until_ms: i64,
}

/// The room grows in steps, because each rewrites znodes.
const ROOM_STEP_MS: i64 = 30_000;
/// A consumer may exceed a share by two percentage points, or by a fifth of it if that is more.
const EXCESS: f64 = 0.02;
const RELATIVE_EXCESS: f64 = 0.2;

/// The pods that stay within this `share` of the calls, from 0 to 1, if each has weight 1, and the base has what the slowest
/// consumer gives it. `None` if any number does, or the base is warm.
pub(super) fn room_beside(base: &[(u32, Option<Ramp>)], share: f64, now_ms: i64) -> Option<Room> {
    let limit = share + EXCESS.max(share * RELATIVE_EXCESS);
    let called = || base.iter().filter(|(weight, _)| *weight > 0);
    let ramps = || called().filter_map(|(_, ramp)| ramp.filter(|ramp| ramp.duration_ms() > 0));
    let end_ms = ramps().map(|ramp| ramp.end_ms).max().filter(|end_ms| now_ms < *end_ms && limit < 1.0)?;
    let newest_ms = ramps().map(|ramp| ramp.begin_ms).max()?;
    let step_ms = now_ms - (now_ms - newest_ms).rem_euclid(ROOM_STEP_MS);
    let reached = |&(weight, ramp): &(u32, Option<Ramp>)| {
        let warming = ramp.filter(|ramp| step_ms < ramp.end_ms && ramp.duration_ms() > 0);
        let part =
            warming.map_or(1.0, |ramp| (step_ms - ramp.begin_ms).max(0) as f64 / ramp.duration_ms() as f64);
        (f64::from(weight) * part * part).floor().max(1.0)
    };
    let pods = called().map(reached).sum::<f64>() * limit / (1.0 - limit);
    Some(Room { pods: pods as usize, until_ms: end_ms.min(step_ms + ROOM_STEP_MS) })
}

/// A ramp that is not ahead of these providers together, from the start of the newest on. Each has its weight.
///
/// Their weight rises ever more slowly, as one after the other becomes warm. So it is above the straight line from where it
/// is at that start to where the last one is warm.
pub(super) fn of_base(providers: &[(u32, Option<Ramp>)]) -> Option<Ramp> {
    let ramp_of =
        |&(weight, ramp): &(u32, Option<Ramp>)| ramp.filter(|ramp| weight > 0 && ramp.duration_ms() > 0);
    let newest = providers.iter().filter_map(ramp_of).map(|ramp| ramp.begin_ms).max()?;
    let end_ms = providers.iter().filter_map(ramp_of).map(|ramp| ramp.end_ms).max()?;
    let missing_weight = |provider: &(u32, Option<Ramp>)| {
        let ramp = ramp_of(provider)?;
        Some(f64::from(provider.0) * (ramp.end_ms - newest).max(0) as f64 / ramp.duration_ms() as f64)
    };
    let missing: f64 = providers.iter().filter_map(missing_weight).sum();
    let total: f64 = providers.iter().map(|(weight, _)| f64::from(*weight)).sum();
    let duration_ms = ((end_ms - newest) as f64 * total / missing).round() as i64;
    Some(Ramp { begin_ms: (end_ms - duration_ms.min(MAX_DURATION_MS)).max(1), end_ms })
}

/// The ramp of a pod with this weight, which would have its `own` without the share.
pub(super) fn shortened(own: Ramp, weight: u32) -> Ramp {
    let duration_ms = own.duration_ms() * i64::from(weight.min(DEFAULT_WEIGHT)) / i64::from(DEFAULT_WEIGHT);
    Ramp { end_ms: own.begin_ms + duration_ms, ..own }
}

/// A ramp that is ahead of neither.
pub(super) fn behind(own: Option<Ramp>, base: Option<Ramp>) -> Option<Ramp> {
    let later = |one: Ramp, other: Ramp| Ramp {
        begin_ms: one.begin_ms.max(other.begin_ms),
        end_ms: one.end_ms.max(other.end_ms),
    };
    own.into_iter().chain(base).reduce(later)
}

/// A ramp of this duration that is not ahead of the given one.
pub(super) fn with_duration(ramp: Ramp, duration_ms: i64) -> Option<Ramp> {
    Ramp::new(Some(ramp.begin_ms.max(ramp.end_ms.saturating_sub(duration_ms))), Some(duration_ms))
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const NOW: i64 = 1_800_000_000_000;

    fn started(seconds_ago: i64, warmup: Option<i64>) -> Option<Ramp> {
        Ramp::new(Some(NOW - 1_000 * seconds_ago), warmup)
    }

    /// The part of its weight that a provider has at a consumer that raises it with this power of the time.
    fn reached(ramp: Option<Ramp>, time: i64, power: i32) -> f64 {
        let warming = ramp.filter(|ramp| time < ramp.end_ms);
        warming.map_or(1.0, |ramp| {
            ((time - ramp.begin_ms).max(0) as f64 / ramp.duration_ms() as f64).powi(power)
        })
    }

    #[test]
    fn a_pod_beside_warm_providers_warms_up_as_fast_as_any_provider() {
        let base = of_base(&[(100, started(9_000, None)), (100, None)]);
        let own = started(0, None).unwrap();
        for (weight, seconds) in [(16, 96), (100, 600), (50_000, 600)] {
            let ramp = behind(Some(shortened(own, weight)), base);
            assert_eq!(ramp, started(0, Some(seconds * 1_000)), "{weight}");
        }
    }

    #[test]
    fn warm_pods_lose_only_what_the_restarted_providers_lack() {
        let base = of_base(&[(100, started(0, None)), (300, started(9_000, None))]);
        let ramp = behind(started(90_000, None), base);
        assert_eq!([0, 300, 600].map(|seconds| reached(ramp, NOW + seconds * 1_000, 1)), [0.75, 0.875, 1.0]);
        assert_eq!(of_base(&[(100, started(0, Some(0))), (0, started(0, None))]), None);
    }

    #[test]
    fn beside_providers_that_have_just_started_only_some_pods_get_a_weight() {
        let room = |seconds_ago, share| room_beside(&[(100, started(seconds_ago, None)); 4], share, NOW);
        let pods = |seconds_ago, share| room(seconds_ago, share).map(|room| room.pods);
        assert_eq!(
            [0, 60, 179, 185, 600].map(|age| pods(age, 0.01)),
            [Some(0), Some(0), Some(0), Some(1), None]
        );
        assert_eq!([0.1, 0.45, 0.9].map(|share| pods(0, share)), [Some(0), Some(4), None]);
        assert_eq!(room(70, 0.1).map(|room| room.until_ms), Some(NOW + 20_000));
        let with_warm = [(100, started(0, None)), (100, None)];
        assert_eq!(room_beside(&with_warm, 0.1, NOW).map(|room| room.pods), Some(13));
    }

    proptest! {
        #[test]
        fn pods_with_the_least_weight_stay_near_their_share_until_the_next_step(
            others in vec((1..500_u32, 0..700_i64), 1..6),
            percent in 1..80_u32,
        ) {
            let others = Vec::from_iter(others.into_iter().map(|(weight, age)| (weight, started(age, None))));
            let share = f64::from(percent) / 100.0;
            let Some(Room { pods, until_ms }) = room_beside(&others, share, NOW) else { return Ok(()) };
            prop_assert!(until_ms > NOW);
            prop_assert_eq!(room_beside(&others, share, until_ms - 1).map(|room| room.pods), Some(pods));
            let weights = others.iter().map(|(weight, ramp)| (f64::from(*weight) * reached(*ramp, NOW, 2)).max(1.0));
            let called = pods as f64 / (pods as f64 + weights.sum::<f64>());
            prop_assert!(called <= (share + 0.02).max(1.2 * share) + 1e-9, "{called}");
        }

        #[test]
        fn a_pod_is_never_ahead_of_the_base_and_is_warm_with_it(
            others in vec((1..500_u32, 0..2_000_i64, prop_oneof![Just(None), (0..900_000_i64).prop_map(Some)]), 1..12),
            (age, weight) in (0..2_000_i64, 1..500_u32),
            duration in prop::option::of(1..900_000_i64),
            seconds in 0..1_000_i64,
        ) {
            let others = Vec::from_iter(others.into_iter().map(|(weight, age, warmup)| (weight, started(age, warmup))));
            let own = shortened(started(age, None).unwrap(), weight);
            let ramp = behind(Some(own), of_base(&others)).unwrap();
            let ends = others.iter().filter_map(|(_, ramp)| Some(ramp.as_ref()?.end_ms));
            prop_assert!(ramp.end_ms <= ends.fold(own.end_ms, i64::max));
            let ramp = duration.map_or(Some(ramp), |duration| with_duration(ramp, duration));
            let time = NOW + seconds * 1_000;
            for power in [1, 2] {
                let total: f64 = others.iter().map(|(weight, _)| f64::from(*weight)).sum();
                let base: f64 = others.iter().map(|(weight, ramp)| f64::from(*weight) * reached(*ramp, time, power)).sum();
                prop_assert!(reached(ramp, time, power) <= base / total + 0.001);
            }
        }
    }
}
