//! The deletion breaker, which delays mass deletions. Pure.
//!
//! When many endpoints disappear within seconds, either a part of the cluster has failed, or a list response from the
//! API server was wrong. A consumer cannot tell these apart from an empty directory. So the bridge first relists
//! everything, and deletes only what is missing in that list too.

use std::time::Duration;

/// Counts deletions, and trips when they must wait for a relist.
#[derive(Debug, Default)]
pub struct DeletionBreaker {
    now: Duration,
    /// Deletions since the window began that are not offset by creations.
    gone: usize,
    /// The number of leaves when the window began.
    all: usize,
    window_ends: Duration,
    state: BreakerState,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum BreakerState {
    /// The breaker never trips. Used in a dry run, which has no clock.
    #[default]
    Off,
    Ready,
    /// Tripped: deletions have waited for a relist since this time.
    Holding(Duration),
}

/// The deletions that tripped the breaker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MassDeletion {
    /// Leaves that were deleted, or were about to be.
    pub gone: usize,
    /// The number of leaves before the deletions.
    pub all: usize,
}

/// Deleting up to this many leaves never trips the breaker.
const FEW: usize = 50;
/// Deleting up to one in this many leaves never trips the breaker.
const SHARE: usize = 5;
/// Deletions are counted over a window of this length.
const WINDOW: Duration = Duration::from_secs(10);
/// The maximum time that a deletion waits while the API server is available.
pub const RELIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether too many endpoints would be deleted to proceed without a relist.
pub fn is_mass_deletion(gone: usize, all: usize) -> bool {
    gone > FEW && gone * SHARE > all
}

impl DeletionBreaker {
    /// An enabled breaker.
    pub fn ready() -> Self {
        DeletionBreaker { state: BreakerState::Ready, ..DeletionBreaker::default() }
    }

    /// Sets the time.
    pub fn at(&mut self, now: Duration) {
        self.now = now;
    }

    /// Whether the breaker is tripped.
    pub fn holds(&self) -> bool {
        matches!(self.state, BreakerState::Holding(_))
    }

    /// Records the creation of `count` leaves. A rolling update deletes as many, and is not a mass deletion.
    pub fn created(&mut self, count: usize) {
        self.gone = self.gone.saturating_sub(count);
    }

    /// Requests the deletion of `gone` out of `all` leaves. An error means that the deletions must wait; the first
    /// error of a mass deletion also has the counts.
    pub fn request_deletion(
        &mut self,
        gone: usize,
        all: impl FnOnce() -> usize,
    ) -> Result<(), Option<MassDeletion>> {
        if failpoints::is_active("no-breaker") {
            return Ok(());
        }
        match self.state {
            BreakerState::Off => return Ok(()),
            BreakerState::Holding(_) => return Err(None),
            BreakerState::Ready => {}
        }
        if self.now >= self.window_ends {
            self.gone = 0;
            self.all = all();
            self.window_ends = self.now + WINDOW;
        }
        let gone = self.gone + gone;
        if is_mass_deletion(gone, self.all) {
            self.state = BreakerState::Holding(self.now);
            self.window_ends = Duration::ZERO;
            return Err(Some(MassDeletion { gone, all: self.all }));
        }
        self.gone = gone;
        Ok(())
    }

    /// Releases the breaker. Returns whether it was tripped.
    pub fn release(&mut self) -> bool {
        let held = self.holds();
        if held {
            self.state = BreakerState::Ready;
        }
        held
    }

    /// Whether deletions have waited long enough. The API server must have responded meanwhile, at `answered`: a relist
    /// is impossible while it is unavailable.
    pub fn has_lasted(&self, answered: Duration) -> bool {
        matches!(self.state, BreakerState::Holding(since) if self.now >= since + RELIST_TIMEOUT && answered >= since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn second(second: u64) -> Duration {
        Duration::from_secs(second)
    }

    #[test]
    fn breaker_trips_above_fifty_deletions_and_a_fifth_of_all_leaves() {
        for (all, gone, waits) in [
            (10, 10, false),
            (50, 50, false),
            (51, 51, true),
            (1_000, 200, false),
            (1_000, 201, true),
            (150_000, 30_000, false),
            (150_000, 50_000, true),
        ] {
            let mut breaker = DeletionBreaker::ready();
            let answer = breaker.request_deletion(gone, || all);
            assert_eq!(answer, if waits { Err(Some(MassDeletion { gone, all })) } else { Ok(()) });
            assert_eq!(breaker.holds(), waits, "{gone} of {all}");
        }
    }

    #[test]
    fn deletions_count_together_for_ten_seconds() {
        let mut breaker = DeletionBreaker::ready();
        for _ in 0..20 {
            assert_eq!(breaker.request_deletion(10, || 1_000), Ok(()));
        }
        breaker.at(second(9));
        assert_eq!(breaker.request_deletion(1, || 800), Err(Some(MassDeletion { gone: 201, all: 1_000 })));
        assert_eq!(breaker.request_deletion(1, || 800), Err(None), "it is reported once");
        let mut slow = DeletionBreaker::ready();
        for window in 0..5 {
            slow.at(second(window * 10));
            assert_eq!(
                slow.request_deletion(150, || 1_000 - 150),
                Ok(()),
                "a rolling restart is not a mass deletion"
            );
        }
    }

    #[test]
    fn a_rolling_update_is_no_mass_deletion() {
        let mut breaker = DeletionBreaker::ready();
        for _ in 0..1_000 {
            breaker.created(3);
            assert_eq!(breaker.request_deletion(3, || 60), Ok(()));
        }
        // Earlier creations do not offset later deletions.
        breaker.created(1_000);
        assert!(breaker.request_deletion(60, || 60).is_err());
    }

    #[test]
    fn breaker_times_out_after_five_seconds_if_the_api_server_is_available() {
        let mut breaker = DeletionBreaker::ready();
        breaker.at(second(3));
        assert!(breaker.request_deletion(900, || 1_000).is_err());
        breaker.at(second(7));
        assert!(!breaker.has_lasted(second(7)));
        breaker.at(second(8));
        assert!(breaker.has_lasted(second(3)));
        assert!(!breaker.has_lasted(second(2)), "nobody has answered since then");
        assert!(breaker.release() && !breaker.release() && !breaker.has_lasted(second(8)));
        assert!(breaker.request_deletion(900, || 1_000).is_err(), "it works again at once");
    }

    #[test]
    fn a_dry_run_never_trips_the_breaker() {
        assert_eq!(DeletionBreaker::default().request_deletion(1_000, || 1_000), Ok(()));
    }
}
