//! The state that the world shares with the workloads: both sides, the time, and what has gone wrong so far.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use zk_wire::multi::WriteOp;

use crate::conditions::Conditions;
use crate::kubernetes::Kubernetes;
use crate::neighbour::Neighbour;
use crate::scenario::Accident;
use crate::tally::{Check, KnownLimit, Tally};
use crate::tree::Tree;
use crate::zookeeper::{self, ZooKeeper};

/// The result of a check. The error names the invariant that is violated.
pub(super) type Checked = Result<(), String>;

pub(super) struct Cluster {
    pub(super) now: Duration,
    pub(super) conditions: Conditions,
    /// How much longer than with an idle API server a change may take. The world lowers it for some checks.
    pub(super) api_delay: Duration,
    pub(super) tally: RefCell<Tally>,
    /// Decides what users do, and the faults.
    pub(super) random: fastrand::Rng,
    pub(super) zookeeper: ZooKeeper,
    pub(super) kubernetes: Kubernetes,
    /// A second cluster, if a workload needs one.
    pub(super) neighbour: Option<Neighbour>,
    /// The znodes after the last transaction that was checked.
    pub(super) tree: Tree,
    pub(super) replicas: Vec<Health>,
    /// When the bridge must have recovered from the last fault; `None` while a fault is active.
    pub(super) recovered: Option<Duration>,
    /// The accidents so far, with their times.
    pub(super) accidents: Vec<(Accident, Duration)>,
    /// When each of them ends.
    pub(super) repairs: Vec<(Accident, Duration)>,
    /// The last time at which the bridge had to be healthy.
    pub(super) last_healthy: Duration,
    /// The offset of the replicas' wall clock.
    pub(super) skew_ms: i64,
    /// The ids of the holds that had begun when that clock stepped forward, with the time of the step.
    overtaken_holds: Vec<(String, Duration)>,
    /// The latest events, for the message of a failure.
    pub(super) log: VecDeque<String>,
}

/// The connectivity of a replica.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Health {
    /// When ZooKeeper first committed a transaction of its current process.
    pub(super) first_commit: Option<Duration>,
    /// Since when it has been running and able to reach ZooKeeper.
    pub(super) connected: Option<Duration>,
    /// Whether it still waits on a connection that drops all traffic.
    pub(super) is_hung: bool,
    /// When it last gave up such a connection.
    pub(super) hang_ended: Option<Duration>,
    /// The last time at which a fault affected it.
    pub(super) disturbed: Duration,
    /// It must have seen all changes before this time, and completed the writes that it had planned earlier.
    pub(super) caught_up: Duration,
    /// Since when the API server has been unavailable to it.
    pub(super) api_unavailable: Option<Duration>,
    /// The last time at which its watches lagged.
    pub(super) lagged: Option<Duration>,
}

/// The time in which a healthy bridge propagates a change.
pub(super) const PROMPT: Duration = Duration::from_secs(2);
/// The time in which the first replica takes over and writes everything.
const STARTUP: Duration = Duration::from_secs(8);
const LOG_LINES: usize = 80;

impl Cluster {
    pub(super) fn new(random: fastrand::Rng, replicas: usize, conditions: Conditions) -> Cluster {
        Cluster {
            now: Duration::ZERO,
            conditions,
            api_delay: conditions.api_delay(),
            tally: RefCell::default(),
            random,
            zookeeper: ZooKeeper::new(conditions.has_old_multi, conditions.release),
            kubernetes: Kubernetes::new(conditions),
            neighbour: None,
            tree: Tree::default(),
            replicas: vec![Health::default(); replicas],
            recovered: Some(STARTUP),
            accidents: Vec::new(),
            repairs: Vec::new(),
            last_healthy: Duration::ZERO,
            skew_ms: 0,
            overtaken_holds: Vec::new(),
            log: VecDeque::new(),
        }
    }

    /// Whether the bridge must have recovered from all faults.
    pub(super) fn is_healthy(&self) -> bool {
        self.is_overdue(Duration::ZERO, Duration::ZERO)
    }

    /// Whether a healthy bridge has had more than `limit` to propagate a change that happened at `since`. A busy API
    /// server extends the limit.
    pub(super) fn is_overdue(&self, since: Duration, limit: Duration) -> bool {
        let recovered = self.recovered.map(|recovered| recovered + self.conditions.api_delay());
        recovered.is_some_and(|recovered| self.now > recovered.max(since + self.api_delay) + limit)
    }

    /// Counts that a check applies.
    pub(super) fn count(&self, check: Check) {
        *self.tally.borrow_mut().checks.entry(check).or_default() += 1;
    }

    /// Returns `applies`, and counts the excuse if so. Call it only for a violation.
    pub(super) fn excuses(&self, limit: KnownLimit, applies: bool) -> bool {
        if applies {
            *self.tally.borrow_mut().excuses.entry(limit).or_default() += 1;
        }
        applies
    }

    /// The number of write requests to the API servers, except for Leases.
    pub(super) fn requests(&self) -> usize {
        self.kubernetes.requests()
            + self.neighbour.as_ref().map_or(0, |neighbour| neighbour.kubernetes.requests())
    }

    /// How many of those write an Event.
    pub(super) fn event_requests(&self) -> usize {
        self.kubernetes.event_requests()
            + self.neighbour.as_ref().map_or(0, |neighbour| neighbour.kubernetes.event_requests())
    }

    /// When this accident last happened.
    pub(super) fn time_of(&self, accident: Accident) -> Option<Duration> {
        self.accidents.iter().rfind(|(kind, _)| *kind == accident).map(|(_, time)| *time)
    }

    /// Whether this accident has happened, and the bridge may not have recovered from it yet.
    pub(super) fn is_recovering_from(&self, accident: Accident) -> bool {
        self.time_of(accident).is_some_and(|time| time >= self.last_healthy)
    }

    /// Whether a replica may still act on what it saw during this accident.
    pub(super) fn may_still_see(&self, replica: usize, accident: Accident) -> bool {
        self.repairs.iter().any(|&(kind, end)| kind == accident && self.replicas[replica].caught_up < end)
    }

    /// Steps the replicas' wall clock.
    pub(super) fn step_clock(&mut self, step_ms: i64) {
        self.skew_ms += step_ms;
        if step_ms <= 0 {
            return;
        }
        let stored = self.tree.below("/zoobridge/test/state/holds").map(|(path, _)| path.as_str());
        // A partition can delay the record of a hold until after the step, when its leader has stopped.
        let lasting = self.repairs.iter().filter(|(_, end)| *end > self.now);
        let begun = lasting.filter_map(|(accident, _)| match accident {
            Accident::RuleTypo => Some("rules"),
            Accident::KubeletsDisconnected => Some("not-ready"),
            _ => None,
        });
        self.overtaken_holds.extend(stored.chain(begun).map(|id| (id.to_owned(), self.now)));
    }

    /// Whether the hold whose id ends with this name may seem expired to a new leader.
    pub(super) fn may_have_expired(&self, name: &str) -> bool {
        self.overtaken_holds.iter().any(|(id, time)| id.ends_with(name) && *time >= self.last_healthy)
    }

    /// The ops that create a directory and its parents, if they are missing.
    pub(super) fn make_directory(&self, path: &str) -> Vec<WriteOp> {
        let parents = path.match_indices('/').skip(1).map(|(end, _)| &path[..end]);
        let missing = parents.chain([path]).filter(|path| self.tree.get(path).is_none());
        missing.map(|path| zookeeper::create(path, "")).collect()
    }

    /// A random duration. Most are short.
    pub(super) fn seconds(&mut self, range: Range<f64>) -> Duration {
        Duration::from_secs_f64(range.start + (range.end - range.start) * self.random.f64().powi(2))
    }

    /// Whether a chance of one in `n` occurs.
    pub(super) fn one_in(&mut self, n: u8) -> bool {
        self.random.u8(..n) == 0
    }

    pub(super) fn choose<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        self.random.choice(items).cloned()
    }

    pub(super) fn note(&mut self, what: &str) {
        let line = format!("{:>9.3} {what}", self.now.as_secs_f64());
        // The log of a single seed has all events, between those of the replicas.
        if tracing::enabled!(tracing::Level::INFO) {
            println!("{line}");
        }
        if self.log.len() == LOG_LINES {
            self.log.pop_front();
        }
        self.log.push_back(line);
    }
}
