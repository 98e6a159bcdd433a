//! The work queue of all controllers: which key is reconciled next, and when.
//!
//! ```text
//!   push ─────────────────▶ queued ──pop──▶ (reconcile) ──start──▶ in flight ──finish──▶
//!   schedule ─▶ deadline ─due─┘                                                 └─ retry: after a backoff
//! ```
//!
//! Times are durations since the controller started. The queue has no clock.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::hash::Hash;
use std::time::Duration;

/// Exponential backoff.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backoff {
    min: Duration,
    max: Duration,
}

impl Backoff {
    /// A backoff that begins with `min` and doubles up to `max`.
    #[must_use]
    pub const fn new(min: Duration, max: Duration) -> Self {
        Backoff { min, max }
    }

    /// The delay after this many consecutive failures. The first failure gives the minimum.
    #[must_use]
    pub fn delay(self, failures: u32) -> Duration {
        self.min.saturating_mul(2u32.saturating_pow(failures.saturating_sub(1))).min(self.max)
    }

    /// The delay that follows `previous`, for callers that also choose delays of their own.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).min(self.max).max(self.min)
    }
}

/// At most one deadline for each key.
#[derive(Debug)]
pub struct Deadlines<K> {
    by_time: BTreeSet<(Duration, K)>,
    by_key: BTreeMap<K, Duration>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Deadlines { by_time: BTreeSet::new(), by_key: BTreeMap::new() }
    }
}

impl<K: Ord + Clone> Deadlines<K> {
    /// Replaces or removes the deadline of a key.
    pub fn set(&mut self, key: K, at: Option<Duration>) {
        if let Some(before) = self.by_key.remove(&key) {
            self.by_time.remove(&(before, key.clone()));
        }
        if let Some(at) = at {
            self.by_key.insert(key.clone(), at);
            self.by_time.insert((at, key));
        }
    }

    /// Sets the deadline of a key, unless it has an earlier one.
    pub fn no_later_than(&mut self, key: K, at: Duration) {
        if self.by_key.get(&key).is_none_or(|before| at < *before) {
            self.set(key, Some(at));
        }
    }

    /// The earliest deadline.
    #[must_use]
    pub fn next(&self) -> Option<Duration> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Whether a key has a deadline.
    pub fn has(&self, key: &K) -> bool {
        self.by_key.contains_key(key)
    }

    /// The number of keys that have a deadline.
    #[must_use]
    pub fn count(&self) -> usize {
        self.by_key.len()
    }

    /// Removes the earliest deadline if it has passed, and returns its key.
    pub fn pop_due(&mut self, now: Duration) -> Option<K> {
        self.next().filter(|at| *at <= now)?;
        let (_, key) = self.by_time.pop_first()?;
        self.by_key.remove(&key);
        Some(key)
    }
}

/// Keys that wait to be reconciled. Each is queued once, urgent keys come first, and a key is not returned again while
/// it is in flight.
#[derive(Debug)]
pub struct WorkQueue<K> {
    urgent: VecDeque<K>,
    normal: VecDeque<K>,
    /// The queued keys, each with whether it is urgent. A key that becomes urgent leaves a stale entry in `normal`.
    queued: HashMap<K, bool>,
    in_flight: HashSet<K>,
    /// The number of consecutive failures of each key that has any.
    failures: HashMap<K, u32>,
    deadlines: Deadlines<K>,
}

impl<K> Default for WorkQueue<K> {
    fn default() -> Self {
        WorkQueue {
            urgent: VecDeque::new(),
            normal: VecDeque::new(),
            queued: HashMap::new(),
            in_flight: HashSet::new(),
            failures: HashMap::new(),
            deadlines: Deadlines::default(),
        }
    }
}

impl<K: Ord + Hash + Clone> WorkQueue<K> {
    /// Queues a key. A queued key may become urgent, but does not stop being so.
    pub fn push(&mut self, key: K, urgent: bool) {
        let before = self.queued.get(&key).copied();
        if before.is_none_or(|before| urgent && !before) {
            self.queued.insert(key.clone(), urgent);
            if urgent { &mut self.urgent } else { &mut self.normal }.push_back(key);
        }
    }

    /// Takes a key out of turn.
    pub fn remove(&mut self, key: &K) {
        self.queued.remove(key);
    }

    /// Whether the key waits for its turn.
    pub fn is_queued(&self, key: &K) -> bool {
        self.queued.contains_key(key)
    }

    /// Takes the next key that is not in flight.
    pub fn pop(&mut self) -> Option<K> {
        self.pop_if(|_| true)
    }

    /// Takes the next urgent key that is not in flight.
    pub fn pop_urgent(&mut self) -> Option<K> {
        let index = self.urgent.iter().position(|key| !self.in_flight.contains(key))?;
        let key = self.urgent.remove(index)?;
        self.queued.remove(&key);
        Some(key)
    }

    /// Takes the next key that is not in flight and that `may` accepts.
    pub fn pop_if(&mut self, may: impl Fn(&K) -> bool) -> Option<K> {
        for (queue, urgent) in [(&mut self.urgent, true), (&mut self.normal, false)] {
            let is_queued = |key: &K| self.queued.get(key) == Some(&urgent);
            while queue.front().is_some_and(|key| !is_queued(key)) {
                queue.pop_front();
            }
            let is_next = |key: &K| is_queued(key) && !self.in_flight.contains(key) && may(key);
            if let Some(index) = queue.iter().position(is_next) {
                let key = queue.remove(index)?;
                self.queued.remove(&key);
                return Some(key);
            }
        }
        None
    }

    /// Marks a key as in flight until [`WorkQueue::finish`].
    pub fn start(&mut self, key: K) {
        self.in_flight.insert(key);
    }

    /// The key is no longer in flight. If it was queued meanwhile, it can be taken again.
    pub fn finish(&mut self, key: &K) {
        self.in_flight.remove(key);
    }

    /// Whether a key is in flight.
    pub fn is_in_flight(&self, key: &K) -> bool {
        self.in_flight.contains(key)
    }

    /// The keys that have failed since their last success, in no particular order.
    pub fn failing(&self) -> impl Iterator<Item = &K> {
        self.failures.keys()
    }

    /// Counts a failure of a key, and returns its number of consecutive failures.
    pub fn failed(&mut self, key: K) -> u32 {
        let failures = self.failures.entry(key).or_default();
        *failures = failures.saturating_add(1);
        *failures
    }

    /// Counts a failure of a key, and schedules it after its backoff. Returns the delay.
    pub fn retry(&mut self, key: K, backoff: Backoff, now: Duration) -> Duration {
        let delay = backoff.delay(self.failed(key.clone()));
        self.deadlines.no_later_than(key, now + delay);
        delay
    }

    /// Resets the backoff of a key.
    pub fn succeeded(&mut self, key: &K) {
        self.failures.remove(key);
    }

    /// The times at which keys must be reconciled again. The owner pushes the keys that are due, since only it knows
    /// which are urgent.
    pub fn deadlines(&mut self) -> &mut Deadlines<K> {
        &mut self.deadlines
    }

    /// The earliest deadline.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        self.deadlines.next()
    }

    /// The number of queued keys.
    #[must_use]
    pub fn queued(&self) -> usize {
        self.queued.len()
    }

    /// The number of keys in flight.
    #[must_use]
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn urgent_keys_come_first_and_each_once() {
        let mut queue = WorkQueue::default();
        for (key, urgent) in [("a", false), ("b", false), ("c", true), ("b", true), ("b", false), ("c", true)]
        {
            queue.push(key, urgent);
        }
        assert_eq!(queue.queued(), 3);
        assert_eq!(queue.pop_if(|key| *key != "c"), Some("b"));
        assert_eq!([queue.pop(), queue.pop(), queue.pop()], [Some("c"), Some("a"), None]);
        assert_eq!(queue.queued(), 0);
    }

    #[test]
    fn key_in_flight_stays_queued_until_it_has_finished() {
        let mut queue = WorkQueue::default();
        queue.start("a");
        queue.push("a", true);
        queue.push("b", false);
        assert_eq!([queue.pop(), queue.pop()], [Some("b"), None]);
        queue.finish(&"a");
        assert_eq!(queue.pop(), Some("a"));
    }

    #[test]
    fn backoff_doubles_up_to_its_maximum_and_resets_after_a_success() {
        let mut queue = WorkQueue::default();
        let backoff = Backoff::new(SECOND, 5 * SECOND);
        let delays = [(); 5].map(|()| queue.retry("a", backoff, Duration::ZERO).as_secs());
        assert_eq!(delays, [1, 2, 4, 5, 5]);
        assert_eq!(backoff.delay(u32::MAX), 5 * SECOND);
        assert_eq!([0, 2, 3].map(|previous| backoff.after(previous * SECOND).as_secs()), [1, 4, 5]);
        queue.succeeded(&"a");
        assert_eq!(queue.retry("a", backoff, Duration::ZERO), SECOND);
    }

    #[test]
    fn key_has_one_deadline() {
        let mut deadlines = Deadlines::default();
        deadlines.no_later_than("a", 3 * SECOND);
        deadlines.no_later_than("a", 4 * SECOND);
        deadlines.set("b", Some(SECOND));
        deadlines.set("b", Some(5 * SECOND));
        assert_eq!(deadlines.next(), Some(3 * SECOND));
        assert_eq!(deadlines.pop_due(2 * SECOND), None);
        assert_eq!([deadlines.pop_due(4 * SECOND), deadlines.pop_due(4 * SECOND)], [Some("a"), None]);
        deadlines.set("b", None);
        assert_eq!(deadlines.next(), None);
    }
}
