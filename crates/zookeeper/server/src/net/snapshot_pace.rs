//! Decides when the next part of a snapshot is due.
//!
//! A snapshot is written at the operator's rate, which can take a fifth of a CPU. While requests queue up, clients need
//! that time, so the snapshot only keeps up with the log. If the rate allows that, the log grows by no more than the
//! size of the snapshot meanwhile. This limits what the next start has to replay.

use std::time::{Duration, Instant};

/// The size of a part. It takes the driver about 100 µs.
pub const PART_BYTES: usize = 64 << 10;
/// The maximum number of parts that are due together. It limits the memory if the disk is slow.
pub const PARTS_AHEAD: usize = 4;
/// On a busy server, a snapshot that is ahead of the log is slowed down by this factor.
const SLOWER: u32 = 8;
/// A server counts as busy for this long after requests have queued up. Clients that wait for replies send in bursts.
const BUSY_FOR: Duration = Duration::from_millis(50);
/// The retry delay for a part while the thread's queue is full, or the log is behind.
const RETRY: Duration = Duration::from_millis(1);

/// The client load on the server.
#[derive(Debug, Clone, Copy)]
pub struct Load {
    /// The bytes logged since the server started.
    pub logged: u64,
    /// Whether more requests were queued than the driver handles in one iteration.
    pub has_queue: bool,
}

/// The progress of one snapshot.
#[derive(Debug)]
pub struct Pace {
    /// The time for a part at the full rate.
    per_part: Duration,
    next: Instant,
    busy_until: Instant,
    /// The snapshot is ahead of the log until this many bytes have been logged.
    covered: u64,
}

impl Pace {
    /// A snapshot that begins now. A rate of 0 is no limit, on a busy server too.
    #[must_use]
    pub fn new(now: Instant, bytes_per_second: u64, logged: u64) -> Self {
        let seconds = if bytes_per_second == 0 { 0.0 } else { PART_BYTES as f64 / bytes_per_second as f64 };
        Pace { per_part: Duration::from_secs_f64(seconds), next: now, busy_until: now, covered: logged }
    }

    /// When the next part is due.
    #[must_use]
    pub fn next(&self) -> Instant {
        self.next
    }

    /// Calls `hand_over` for each part that is due, until it returns false.
    pub fn advance(&mut self, now: Instant, load: Load, mut hand_over: impl FnMut() -> bool) {
        if load.has_queue {
            self.busy_until = now + BUSY_FOR;
        }
        // After a delay, catch up by only a few parts.
        self.next = self.next.max(now.checked_sub(self.per_part * PARTS_AHEAD as u32).unwrap_or(now));
        for _ in 0..PARTS_AHEAD {
            if self.next > now {
                return;
            }
            if !hand_over() {
                self.next = now + RETRY;
                return;
            }
            self.covered += PART_BYTES as u64;
            let yields = now < self.busy_until && self.covered > load.logged;
            self.next += if yields { self.per_part * SLOWER } else { self.per_part };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One part in a millisecond.
    const RATE: u64 = 1_000 * PART_BYTES as u64;

    /// The parts of one second, in which the log grows by `logged_parts` and requests queue up in these milliseconds.
    fn parts(rate: u64, logged_parts: u64, has_queue: impl Fn(u64) -> bool) -> u64 {
        let began = Instant::now();
        let before = 1 << 40;
        let mut pace = Pace::new(began, rate, before);
        let mut parts = 0;
        for ms in 0..1_000 {
            let logged = before + ms * logged_parts * PART_BYTES as u64 / 1_000;
            pace.advance(
                began + Duration::from_millis(ms),
                Load { logged, has_queue: has_queue(ms) },
                || {
                    parts += 1;
                    true
                },
            );
        }
        parts
    }

    #[test]
    fn a_server_that_keeps_up_writes_at_the_full_rate() {
        assert_eq!([0, 300, 3_000].map(|logged| parts(RATE, logged, |_| false)), [1_000; 3]);
    }

    /// Invariant (server): Under load, a snapshot keeps up with the log, within `snapshot.maxKbPerSecond`.
    #[test]
    fn a_busy_server_writes_as_fast_as_its_log_grows_within_the_limits() {
        let in_waves = |ms| ms % 20 == 0;
        assert_eq!(parts(RATE, 0, in_waves), 125, "readers do not stop a snapshot");
        for logged in [200, 500, 900] {
            let written = parts(RATE, logged, in_waves);
            assert!(written.abs_diff(logged) <= u64::from(SLOWER), "{written} parts for {logged}");
        }
        assert!((990..=1_000).contains(&parts(RATE, 3_000, in_waves)), "the operator's limit holds");
    }

    #[test]
    fn full_rate_resumes_after_a_burst() {
        assert!((940..960).contains(&parts(RATE, 0, |ms| ms == 100)));
    }

    #[test]
    fn without_a_limit_a_busy_server_is_no_slower() {
        assert_eq!(parts(0, 0, |_| true), 1_000 * PARTS_AHEAD as u64);
    }

    #[test]
    fn part_is_retried_when_the_queue_is_full() {
        let now = Instant::now();
        let mut pace = Pace::new(now, RATE / 1_000, 0);
        pace.advance(now, Load { logged: 0, has_queue: true }, || false);
        assert_eq!(pace.next(), now + RETRY);
    }
}
