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
mod scenario;
mod tree;
mod wire;
mod workloads;
mod world;
mod zookeeper;

use std::process::Command;

use serde::Deserialize;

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
/// The name of the scenario without accidents.
const ORDINARY: &str = "ordinary";
/// The name of the scenario with two clusters, in which providers move.
const MOVES: &str = "moves";
/// A bug counts as missed after this many seeds.
const ATTEMPTS: u64 = 20;
/// The variable that marks a child process.
const CHILD: &str = "ZOOBRIDGE_SIMULATION_CHILD";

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

/// Runs a seed in a new process, and returns its statistics or the invariant that it violates.
fn run_in_child(seed: u64, variables: &[(&str, &str)]) -> Result<String, String> {
    let mut child = Command::new(std::env::current_exe().unwrap());
    child.args(["--exact", "invariants_hold_through_faults", "--nocapture"]);
    child.env("ZOOBRIDGE_SEED", seed.to_string()).env(CHILD, "").envs(variables.iter().copied());
    let output = child.output().unwrap();
    let result = String::from_utf8_lossy(&output.stderr);
    serde_json::from_str(&result).unwrap_or_else(|_| panic!("the run of seed {seed} has crashed: {result}"))
}

/// Runs the seed and the scenario of the environment in this process.
fn run_here(seed: u64) {
    let scenario = match std::env::var("ZOOBRIDGE_SCENARIO") {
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

#[test]
fn invariants_hold_through_faults() {
    if let Some(seed) = number("ZOOBRIDGE_SEED") {
        return run_here(seed);
    }
    let fresh =
        (0..number("ZOOBRIDGE_SIMULATIONS").unwrap_or_default()).map(|_| fastrand::u64(1_000..1 << 40));
    let mut failed = Vec::new();
    for seed in SEEDS.iter().chain(REGRESSIONS).copied().chain(fresh) {
        match run_in_child(seed, &[]) {
            Ok(statistics) => println!("seed {seed}: {statistics}"),
            Err(violation) => {
                let command = "cargo test --test simulation invariants_hold -- --nocapture";
                println!("{violation}\nTo reproduce: ZOOBRIDGE_SEED={seed} {command}\n");
                failed.push(seed);
            }
        }
    }
    assert_eq!(failed, Vec::<u64>::new(), "these seeds violate an invariant");
}

/// Invariant (failures): The deletion guard does not hold ordinary failures.
#[test]
fn safeguards_do_no_harm_in_ordinary_failures() {
    let fresh =
        (0..number("ZOOBRIDGE_SIMULATIONS").unwrap_or_default() / 4).map(|_| fastrand::u64(1_000..1 << 40));
    // Each size of the cluster; the largest one with a slow API server; a reused address that is free again.
    for seed in (0..9).chain([17, 202_155_331_202]).chain(fresh) {
        if let Err(violation) = run_in_child(seed, &[("ZOOBRIDGE_SCENARIO", ORDINARY)]) {
            panic!("{violation}\nTo reproduce: ZOOBRIDGE_SCENARIO={ORDINARY} ZOOBRIDGE_SEED={seed}");
        }
    }
}

/// Invariant (imports): Providers move between VMs and the pods of two clusters without a loop.
#[test]
fn providers_move_and_services_are_taken_over_without_a_loop() {
    let fresh =
        (0..number("ZOOBRIDGE_SIMULATIONS").unwrap_or_default() / 4).map(|_| fastrand::u64(1_000..1 << 40));
    for seed in (1..=4).chain(fresh) {
        if let Err(violation) = run_in_child(seed, &[("ZOOBRIDGE_SCENARIO", MOVES)]) {
            panic!("{violation}\nTo reproduce: ZOOBRIDGE_SCENARIO={MOVES} ZOOBRIDGE_SEED={seed}");
        }
    }
}

#[test]
fn ready_endpoints_return_at_once_after_a_long_restore() {
    for seed in 1..=3 {
        run_in_child(seed, &[("ZOOBRIDGE_SCENARIO", "keeps-backoff")])
            .unwrap_or_else(|violation| panic!("{violation}"));
    }
}

#[cfg(target_os = "linux")]
#[test]
fn two_runs_of_a_seed_make_the_same_transactions() {
    assert_eq!(run_in_child(SEEDS[0], &[]), run_in_child(SEEDS[0], &[]));
}

#[test]
fn each_injected_bug_is_found() {
    let mut missed = Vec::new();
    for Bug { failpoint, violation, seed, .. } in bugs() {
        let variables = [("ZOOBRIDGE_SCENARIO", &*failpoint), ("ZOOBRIDGE_FAILPOINT", &*failpoint)];
        let failure = (seed..seed + ATTEMPTS).find_map(|seed| run_in_child(seed, &variables).err());
        let message = failure.as_deref().and_then(|failure| failure.lines().next()).unwrap_or("no violation");
        println!("{failpoint}: {message}");
        if !message.contains(&violation) {
            missed.push(failpoint);
        }
    }
    assert_eq!(missed, Vec::<String>::new(), "these bugs did not cause their violations");
}

#[test]
#[ignore = "slow; .ci/long runs it"]
fn the_scenarios_of_the_bugs_pass_without_them() {
    for Bug { failpoint, seed, .. } in bugs() {
        if let Err(violation) = run_in_child(seed, &[("ZOOBRIDGE_SCENARIO", &failpoint)]) {
            panic!("the scenario of {failpoint}: {violation}");
        }
    }
}
