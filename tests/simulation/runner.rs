//! Runs simulations on all cores, each in a process of its own.

use std::fmt;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use crate::tally::Tally;

/// The variable that marks a child process.
pub(super) const CHILD: &str = "ZOOBRIDGE_SIMULATION_CHILD";

/// Far more than any run needs, also without optimization.
const MAX_CPU_SECONDS: u64 = 300;

/// Lets SIGXCPU end a child in which the bridge loops without waiting. That stops the virtual clock, so no invariant
/// would ever fail.
pub(super) fn limit_cpu_time() {
    let limit = getrlimit(Resource::Cpu);
    let seconds = limit.current.unwrap_or(u64::MAX).min(MAX_CPU_SECONDS);
    setrlimit(Resource::Cpu, Rlimit { current: Some(seconds), ..limit }).unwrap();
}

/// One simulation. It is displayed as the command that repeats it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Run<'a> {
    pub(super) scenario: &'a str,
    pub(super) seed: u64,
    pub(super) failpoint: Option<&'a str>,
}

impl<'a> Run<'a> {
    pub(super) fn new(scenario: &'a str, seed: u64) -> Self {
        Run { scenario, seed, failpoint: None }
    }

    /// Returns its counts, or the invariant that it violates.
    pub(super) fn execute(&self) -> Result<Tally, String> {
        let mut child = Command::new(std::env::current_exe().unwrap());
        child.args(["--exact", "invariants_hold_through_faults", "--nocapture"]);
        let output = child.env(CHILD, "").envs(self.variables()).output().unwrap();
        let result = String::from_utf8_lossy(&output.stderr);
        serde_json::from_str(&result)
            .unwrap_or_else(|_| Err(format!("the run has crashed with {}: {}", output.status, result.trim())))
    }

    fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables =
            vec![("ZOOBRIDGE_SCENARIO", self.scenario.to_owned()), ("ZOOBRIDGE_SEED", self.seed.to_string())];
        variables.extend(self.failpoint.map(|name| ("ZOOBRIDGE_FAILPOINT", name.to_owned())));
        variables
    }
}

impl fmt::Display for Run<'_> {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.variables().iter().try_for_each(|(name, value)| write!(to, "{name}={value} "))?;
        write!(to, "cargo test --workspace --test simulation invariants_hold -- --nocapture")
    }
}

/// Maps the items with one thread for each core. The results are in the order of the items.
pub(super) fn in_parallel<T: Sync, R: Send>(items: &[T], map: impl Fn(&T) -> R + Sync) -> Vec<R> {
    // Tests run in parallel too, and take turns here.
    static CORES: Mutex<()> = Mutex::new(());
    let _cores = CORES.lock().unwrap_or_else(PoisonError::into_inner);
    let mut results: Vec<_> = items.iter().map(|_| None).collect();
    let queue = Mutex::new(items.iter().zip(&mut results));
    let next = || queue.lock().unwrap().next();
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                while let Some((item, result)) = next() {
                    *result = Some(map(item));
                }
            });
        }
    });
    results.into_iter().flatten().collect()
}

/// The violation of a failed run, without the events before it.
pub(super) fn headline(failure: &str) -> &str {
    failure.lines().next().unwrap_or_default()
}
