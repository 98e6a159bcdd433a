//! A million steps of ensembles, seeds that once failed, and old bugs that must be found.

use super::counts::Counts;
use super::old_bugs::OldBug;
use super::{STEPS, run};

/// How to see it again.
fn repeat(seed: u64) -> String {
    format!("cargo run --release -p zab --example sim -- --seeds {seed}..{}", seed + 1)
}

/// What the runs must have met.
const MET: [&str; 10] = [
    "changes of members",
    "synchronisations by DIFF",
    "synchronisations by SNAP",
    "synchronisations by TRUNC",
    "logs cut",
    "images installed",
    "snapshots",
    "sessions that expire",
    "disks that fail under way",
    "starts that a fault has ended",
];

#[test]
fn ensembles_keep_their_promises_whatever_fails() {
    let mut counts = Counts::default();
    // Members have lost answers at 0, and taken late writes at 81. Some things are rare, so there may be more runs.
    let is_enough = |counts: &Counts| MET.iter().all(|what| counts.get(what) > 0);
    for seed in 0..1_000 {
        if seed >= 200 && is_enough(&counts) {
            break;
        }
        match run(seed, STEPS, None) {
            Ok(met) => counts.merge(&met),
            Err(violation) => panic!("seed {seed}: {violation}\nrepeat it with: {}", repeat(seed)),
        }
    }
    assert!(is_enough(&counts), "{counts}");
}

/// Seeds that have failed, and why.
const FAILED_ONCE: &[(u64, &str)] = &[
    (3_641, "no quorum formed while a voter had a log that could not be cut"),
    (4_000_112, "a member kept uncommitted data, because a leader without data sent no image"),
    (4_006_744, "the simulator expected transactions of a later epoch at a leader that was late"),
    (2_766_600_344, "the simulator reordered requests when a pause ended early"),
];

#[test]
fn seeds_that_have_failed_pass() {
    for &(seed, fault) in FAILED_ONCE {
        assert_eq!(run(seed, STEPS, None).err(), None, "earlier, {fault}\nrepeat it with: {}", repeat(seed));
    }
}

#[test]
fn old_bugs_of_apaches_server_are_found() {
    for bug in OldBug::ALL {
        // The rarest one, 2332, shows in about one of 250 runs. Any change to the server may move it to another seed.
        let found = (0..2_000).find_map(|seed| Some((seed, run(seed, STEPS, Some(bug)).err()?)));
        let Some((seed, violation)) = found else { panic!("ZOOKEEPER-{} is not found", bug.0) };
        println!("ZOOKEEPER-{} is found by seed {seed}: {violation}", bug.0);
    }
}
