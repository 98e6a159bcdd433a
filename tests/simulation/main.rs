//! A seeded simulation: the real bridge with all four controllers on a virtual clock, with faults and accidents.
//!
//! ```text
//!   World ─time, faults─▶ Replica: the bridge in its own runtime ─┬─▶ ZooKeeper: the core of `zab`
//!     │                                                           └─▶ Kubernetes: the API of `kube-dev`
//!     └─every write─▶ Workload: the users of one controller, and their invariants
//! ```
//!
//! `leadership.rs` and each file in `workloads/` list their invariants. Safety is checked after every write. Soon
//! after the last fault everything must have converged, and when the users stop, nothing may be written or listed any
//! more. The seed also chooses the conditions of `conditions.rs`, such as the session timeout and a busy API server.
//!
//! On Linux a seed decides everything, also the order in hash maps and in `select!`. Tokio mixes the number of earlier
//! runtimes into the latter, so each run has a process of its own.
//!
//! ```sh
//! ZOOBRIDGE_SIMULATIONS=1000 cargo test --test simulation invariants_hold        # fresh seeds
//! ZOOBRIDGE_SEED=17 cargo test --test simulation invariants_hold -- --nocapture  # one seed, with the replicas' log
//! ```
//!
//! With a seed, `ZOOBRIDGE_SCENARIO` selects `ordinary`, `moves` or a scenario of `bugs.yaml`, and `ZOOBRIDGE_FAILPOINT` injects a
//! bug.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // A failed unwrap is a failed test.

mod cluster;
mod conditions;
mod kubernetes;
mod leadership;
mod neighbour;
mod replica;
mod runner;
mod scenario;
mod tree;
mod wire;
mod workloads;
mod world;
mod zookeeper;

use serde::Deserialize;

use runner::{CHILD, Run, headline, in_parallel};
use scenario::Scenario;

/// These seeds always run. Together they have every accident, the fleet and churn.
const SEEDS: &[u64] = &[341, 582, 670, 999];
/// Seeds with a rare order of events.
const REGRESSIONS: &[u64] = &[
    // The wall clock steps, a hold begins, and the leader changes.
    439_896_802_153,
    // The first term after a wipe ends before the holds of imports are stored.
    613_378_521_808,
    // A node recovers and fails again while a write of its group hangs.
    1_662_369,
    // Kubelets fall silent while the outcome of a create is unknown.
    8_201_582,
    // A new leader needs three slow requests to replace the Secret.
    1_537_816,
    // A former leader in a partition sees the imports of its successor.
    1_898_425,
    // A static znode is deleted between a takeover and the first plan.
    4_981_757,
    // A Lease changes hands just before the sessions reach a restored ensemble.
    7_153_116,
    // The leader is partitioned while the connection of one session hangs.
    299_611_321_967,
    // A re-created path loses its few keys while the bridge fills it.
    890_583_680_278,
    // The leader is killed before its first write to a re-created ConfigMap, which is then edited.
    919_885_911_749,
    // A restore brings back an expired session with the Lease's earlier holder.
    803_593_392_741,
    // The breaker trips while a wrong list is in flight.
    659_906_043_318,
    // A team rolls back to a ConfigMap whose values are still in its former path.
    49_956_977_965,
];
/// The name of the scenario with all controllers and random faults.
const RANDOM: &str = "random";
/// The name of the scenario without accidents.
const ORDINARY: &str = "ordinary";
/// The name of the scenario with two clusters, in which providers move.
const MOVES: &str = "moves";
/// A bug counts as missed after this many seeds.
const ATTEMPTS: u64 = 20;

/// An entry of `bugs.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Bug {
    failpoint: String,
    /// A part of the message with which the run must fail.
    violation: String,
    /// The first seed to try.
    seed: u64,
    scenario: Scenario,
}

fn bugs() -> Vec<Bug> {
    let yaml = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/bugs.yaml"));
    serde_saphyr::from_str(&yaml.unwrap()).unwrap()
}

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("the variable is a number"))
}

/// Runs the seed and the scenario of the environment in this process.
fn run_here(seed: u64) {
    let scenario = match std::env::var("ZOOBRIDGE_SCENARIO") {
        Ok(name) if name == RANDOM => Scenario::random(seed),
        Ok(name) if name == ORDINARY => Scenario::ordinary(seed),
        Ok(name) if name == MOVES => Scenario::moves(seed),
        Ok(name) => bugs().into_iter().find(|bug| bug.failpoint == name).expect("bugs.yaml has it").scenario,
        Err(_) => Scenario::random(seed),
    };
    let run = || seeded_entropy::with_seed(seed, || world::run(seed, &scenario));
    if std::env::var(CHILD).is_ok() {
        return eprintln!("{}", serde_json::json!(run()));
    }
    tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_timer(replica::Clock).init();
    println!("{:?}", scenario.conditions);
    println!("{}", run().unwrap_or_else(|violation| panic!("{violation}")));
}

/// `ZOOBRIDGE_SIMULATIONS` adds fresh seeds, and the scenarios of the bugs without their bugs.
///
/// Invariant (failures): The deletion guard does not hold ordinary failures.
///
/// Invariant (imports): Providers move between VMs and the pods of two clusters without a loop.
#[test]
fn invariants_hold_through_faults() {
    if let Some(seed) = number("ZOOBRIDGE_SEED") {
        return run_here(seed);
    }
    let bugs = bugs();
    // The smallest cluster, and the largest one with a slow API server.
    let mut runs = vec![Run::new(ORDINARY, 0), Run::new(ORDINARY, 17), Run::new(MOVES, 1)];
    runs.extend(SEEDS.iter().map(|seed| Run::new(RANDOM, *seed)));
    runs.push(Run::new("keeps-backoff", 1));
    if let Some(count) = number("ZOOBRIDGE_SIMULATIONS") {
        runs.extend(REGRESSIONS.iter().map(|seed| Run::new(RANDOM, *seed)));
        runs.extend(bugs.iter().map(|bug| Run::new(&bug.failpoint, bug.seed)));
        for (scenario, count) in [(RANDOM, count), (ORDINARY, count / 4), (MOVES, count / 4)] {
            runs.extend((0..count).map(|_| Run::new(scenario, fastrand::u64(1_000..1 << 40))));
        }
    }
    let mut failures = Vec::new();
    for (run, result) in runs.iter().zip(in_parallel(&runs, Run::execute)) {
        if let Err(failure) = result {
            println!("{failure}\n");
            failures.push(format!("{}\n  {run}", headline(&failure)));
        }
    }
    assert!(failures.is_empty(), "{} of {} runs fail:\n{}", failures.len(), runs.len(), failures.join("\n"));
}

#[cfg(target_os = "linux")]
#[test]
fn two_runs_of_a_seed_make_the_same_transactions() {
    let results = in_parallel(&[Run::new(RANDOM, 341); 2], Run::execute);
    assert_eq!(results[0], results[1]);
}

#[test]
fn each_injected_bug_is_found() {
    let missed = in_parallel(&bugs(), |Bug { failpoint, violation, seed, .. }| {
        let run = |seed| Run { failpoint: Some(failpoint), ..Run::new(failpoint, seed) };
        let mut failures = (*seed..seed + ATTEMPTS).filter_map(|seed| run(seed).execute().err());
        let is_found = failures.any(|failure| headline(&failure).contains(violation));
        (!is_found).then(|| run(*seed).to_string())
    });
    let missed: Vec<_> = missed.into_iter().flatten().collect();
    assert!(missed.is_empty(), "these bugs do not cause their violations:\n{}", missed.join("\n"));
}
