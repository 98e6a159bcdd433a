//! Candidates that have won an election and then did not lead, for example because their quorum port is unreachable.
//!
//! Such a candidate would win every election. So its voters ignore the votes for it for a while, as if it were stopped.
//! That is as safe as a lost message. It still votes for itself, so it elects nobody that is behind its own log, and
//! it can follow the leader that the others elect. Since the voters decide, this also works for a candidate that runs
//! Apache ZooKeeper.

use std::collections::BTreeMap;
use std::time::Duration;

use super::members::Sid;

/// How long a candidate is ignored after its second failure. It doubles up to twice `initLimit`.
///
/// An attempt to join a candidate lasts `initLimit` at most. If the period were no longer, two voters could take turns
/// in ignoring a candidate that needs both their votes, and would elect neither it nor each other.
const FIRST_PERIOD: Duration = Duration::from_secs(2);

/// The failures of each candidate since this member last served under it.
#[derive(Debug, Default)]
pub(super) struct FailedWinners(BTreeMap<Sid, Failures>);

#[derive(Debug, Default)]
struct Failures {
    count: u32,
    ignored_until: Duration,
}

impl FailedWinners {
    /// Records that this member has given up on a leader without having served under it.
    pub(super) fn failed(&mut self, now: Duration, winner: Sid, init_limit: Duration) {
        let failures = self.0.entry(winner).or_default();
        failures.count = failures.count.saturating_add(1);
        let Some(doublings) = failures.count.checked_sub(2) else { return };
        let longest = init_limit.max(FIRST_PERIOD).saturating_mul(2);
        let period = FIRST_PERIOD.saturating_mul(2u32.saturating_pow(doublings)).min(longest);
        failures.ignored_until = now.saturating_add(period);
        if failures.count.is_power_of_two() {
            tracing::warn!(
                member = %winner, attempts = failures.count, ?period,
                "this member repeatedly fails to join an elected leader, and prefers other candidates for a while: \
                 check that the quorum address in that member's server.N is reachable"
            );
        }
    }

    /// Records that this member has served under this leader.
    pub(super) fn succeeded(&mut self, leader: Sid) {
        self.0.remove(&leader);
    }

    pub(super) fn is_ignored(&self, now: Duration, candidate: Sid) -> bool {
        self.0.get(&candidate).is_some_and(|failures| now < failures.ignored_until)
            && !failpoints::is_active("unreachable-winner-wins")
    }
}
