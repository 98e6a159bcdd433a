//! A seeded simulation: the real bridge with all four controllers on a virtual clock, with faults and accidents.
//!
//! ```text
//!   World ─time, faults─▶ Replica: the bridge in its own runtime ─┬─▶ ZooKeeper: the core of `zab`
//!     │                                                           └─▶ Kubernetes: the API of `kube-dev`
//!     └─every write─▶ Workload: the users of one controller, and their invariants
//! ```
//!
//! `leadership.rs`, `keeper.rs`, `verdicts.rs` and each file in `workloads/` list their invariants. Safety is checked after every write. Soon
//! after the last fault everything must have converged, and when the users stop, nothing may be written or listed any
//! more. The seed also chooses the conditions of `conditions.rs`, such as the session timeout and a busy API server.
//!
//! `tally.rs` lists the known limits that excuse a violation. The suite prints how often each did, and fails if a check
//! never applied. Any change of the bridge changes what a random seed does, so a history that matters is a script in
//! `scripts.yaml`.
//!
//! On Linux a seed decides everything, also the order in hash maps and in `select!`. Tokio mixes the number of earlier
//! runtimes into the latter, so each run has a process of its own.
//!
//! ```sh
//! ZOOBRIDGE_SIMULATIONS=1000 cargo test --test simulation -- --nocapture         # fresh seeds
//! ZOOBRIDGE_SEED=17 cargo test --test simulation invariants_hold -- --nocapture  # one seed, with the replicas' log
//! ```
//!
//! With a seed, `ZOOBRIDGE_SCENARIO` selects `random`, `ordinary`, `moves`, `staged`, `mistakes`, `shares`, `releases` or
//! a script, by its name or as `{controllers: …}`. `ZOOBRIDGE_FAILPOINT` injects a bug.
#![allow(clippy::unwrap_used, clippy::print_stdout)] // A failed unwrap is a failed test.

mod cluster;
mod conditions;
mod keeper;
mod kubernetes;
mod leadership;
mod neighbour;
mod release;
mod replica;
mod runner;
mod scenario;
mod tally;
mod tree;
mod verdicts;
mod wire;
mod workloads;
mod world;
mod zookeeper;

use serde::Deserialize;

use runner::{CHILD, Run, headline, in_parallel, limit_cpu_time};
use scenario::Scenario;
use tally::Tally;

// As in the program. The system's allocator takes a seventh of a run.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The name of the scenario with all controllers and random faults.
const RANDOM: &str = "random";
/// The name of the scenario without accidents.
const ORDINARY: &str = "ordinary";
/// The name of the scenario with two clusters, in which providers move.
const MOVES: &str = "moves";
/// The name of the scenario with staged registrations and readiness gates.
const STAGED: &str = "staged";
/// The name of the scenario with providers that are not served.
const MISTAKES: &str = "mistakes";
/// The name of the scenario with shares of the calls.
const SHARES: &str = "shares";
/// The name of the scenario with the weights of a Rollout.
const RELEASES: &str = "releases";
/// A script leaves the timing to the seed. A bug counts as missed after this many.
const ATTEMPTS: u64 = 8;

/// An entry of `scripts.yaml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
struct Script {
    name: String,
    /// A part of the message with which the run must fail if the failpoint of the same name is active.
    violation: Option<String>,
    /// Whether plain `cargo test` also runs it without a failpoint.
    #[serde(default)]
    is_quick: bool,
    scenario: Scenario,
}

fn scripts() -> Vec<Script> {
    let yaml = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/scripts.yaml"));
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
        Ok(name) if name == STAGED => Scenario::staged(seed),
        Ok(name) if name == MISTAKES => Scenario::mistakes(seed),
        Ok(name) if name == SHARES => Scenario::shares(seed),
        Ok(name) if name == RELEASES => Scenario::releases(seed),
        Ok(yaml) if yaml.starts_with('{') => serde_saphyr::from_str(&yaml).unwrap(),
        Ok(name) => {
            scripts().into_iter().find(|script| script.name == name).expect("it is a script").scenario
        }
        Err(_) => Scenario::random(seed),
    };
    let run = || seeded_entropy::with_seed(seed, || world::run(seed, &scenario));
    if std::env::var(CHILD).is_ok() {
        limit_cpu_time();
        return eprintln!("{}", serde_json::json!(run()));
    }
    tracing_subscriber::fmt().with_max_level(tracing::Level::DEBUG).with_timer(replica::Clock).init();
    println!("{:?}", scenario.conditions);
    println!("{:#?}", run().unwrap_or_else(|violation| panic!("{violation}")));
}

/// `ZOOBRIDGE_SIMULATIONS` adds fresh seeds.
///
/// Invariant (failures): The deletion guard does not hold ordinary failures.
///
/// Invariant (imports): Providers move between VMs and the pods of two clusters without a loop.
#[test]
fn invariants_hold_through_faults() {
    if let Some(seed) = number("ZOOBRIDGE_SEED") {
        return run_here(seed);
    }
    let scripts = scripts();
    // The smallest cluster, and the largest one with a slow API server.
    let mut runs = vec![Run::new(ORDINARY, 0), Run::new(ORDINARY, 17)];
    let selected = scripts.iter().filter(|script| script.is_quick);
    runs.extend(selected.map(|script| Run::new(&script.name, 1)));
    for (scenario, one_in) in
        [(RANDOM, 1), (ORDINARY, 4), (MOVES, 4), (STAGED, 4), (MISTAKES, 8), (SHARES, 4), (RELEASES, 4)]
    {
        let count = number("ZOOBRIDGE_SIMULATIONS").unwrap_or_default() / one_in;
        runs.extend((0..count).map(|_| Run::new(scenario, fastrand::u64(1_000..1 << 40))));
    }
    let tallies = all_pass(&runs);
    assert_eq!(tally::unapplied(&tallies), [], "these checks never applied");
}

#[test]
#[ignore = "slow; .ci/long runs it"]
fn the_other_scripts_pass() {
    let scripts = scripts();
    let others = scripts.iter().filter(|script| !script.is_quick);
    all_pass(&Vec::from_iter(others.map(|script| Run::new(&script.name, 1))));
}

/// Prints and returns the counts of these runs, or panics with all their failures.
fn all_pass(runs: &[Run<'_>]) -> Vec<Tally> {
    let mut tallies = Vec::new();
    let mut failures = Vec::new();
    // A full run takes most of an hour, so each failure is printed when it happens.
    let execute = |run: &Run<'_>| run.execute().inspect_err(|failure| println!("{failure}\n  {run}\n"));
    for (run, result) in runs.iter().zip(in_parallel(runs, execute)) {
        match result {
            Ok(tally) => tallies.push(tally),
            Err(failure) => failures.push(format!("{}\n  {run}", headline(&failure))),
        }
    }
    println!("{}", tally::report(&tallies));
    assert!(failures.is_empty(), "{} of {} runs fail:\n{}", failures.len(), runs.len(), failures.join("\n"));
    tallies
}

#[cfg(target_os = "linux")]
#[test]
fn two_runs_of_a_seed_make_the_same_transactions() {
    let results = in_parallel(&[Run::new(RANDOM, 341); 2], Run::execute);
    assert_eq!(results[0], results[1]);
}

/// The injected bugs of plain `cargo test`: one each for publishing, registrations, groups, imports, bindings and the keeper.
const QUICK_BUGS: [&str; 6] = [
    "deletes-first",
    "keeps-unregistered",
    "no-keep-for",
    "no-import-hold",
    "no-binding-hold",
    "renews-after-hold",
];

#[test]
fn an_injected_bug_of_each_controller_is_found() {
    let mut scripts = scripts();
    scripts.retain(|script| QUICK_BUGS.contains(&script.name.as_str()));
    assert_eq!(scripts.len(), QUICK_BUGS.len());
    all_are_found(&scripts);
}

#[test]
#[ignore = "slow; .ci/long runs it"]
fn each_injected_bug_is_found() {
    all_are_found(&scripts());
}

fn all_are_found(scripts: &[Script]) {
    let missed = in_parallel(scripts, |Script { name, violation, .. }| {
        let violation = violation.as_ref()?;
        let run = |seed| Run { failpoint: Some(name), ..Run::new(name, seed) };
        let finds =
            |seed: &u64| run(*seed).execute().is_err_and(|failure| headline(&failure).contains(violation));
        let found = (1..=ATTEMPTS).find(finds).inspect(|seed| println!("{name}: found with seed {seed}"));
        found.is_none().then(|| run(1).to_string())
    });
    let missed: Vec<_> = missed.into_iter().flatten().collect();
    assert!(missed.is_empty(), "these bugs do not cause their violations:\n{}", missed.join("\n"));
}
