//! A million steps of ensembles, seeds that once failed, and old bugs that must be found.

use zab::config::Reattach;
use zk_wire::acl::{Acl, perms};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::txn::{LoggedTxn, SetAclTxn, Txn, TxnHeader};

use super::chance::Chance;
use super::configuration::Configuration;
use super::counts::Counts;
use super::oracle::{Oracle, Violation, empty_tree};
use super::world::World;
use super::world::reconnects::Reconnect;
use super::{STEPS, run};

/// The command that reproduces a run.
fn repeat(seed: u64) -> String {
    format!("cargo run --release -p zab --example sim -- --seeds {seed}..{}", seed + 1)
}

/// The events that the runs must have covered.
const MET: &[&str] = &[
    "membership changes",
    "accident: lost disk",
    "accident: restored disk",
    "accident: foreign disk",
    "accident: copied disk",
    "accident: member started alone",
    "accident: hung disk",
    "accident: unreachable quorum port",
    "recovery: empty majority",
    "recovery: rescue",
    "sessions whose ephemeral znodes are lost",
    "voters changed without reconfig",
    "static followers of a dynamic leader",
    "dynamic followers of a static leader",
    "runs with local sessions",
    "runs with weights",
    "runs with a member 255",
    "runs that begin near the end of an epoch",
    "writes: multi",
    "writes: setACL",
    "writes: TTL znode",
    "writes: container",
    "writes: over quota",
    "responses without a leader",
    "foreign clients with a session's password",
    "trees compared in full",
    "synchronisations by DIFF",
    "synchronisations by SNAP",
    "synchronisations by TRUNC",
    "logs truncated",
    "snapshots installed",
    "snapshots",
    "sessions that expire",
    "disks that fail at runtime",
    "startups aborted by a fault",
    "backups",
    "backups with uncommitted writes",
    "backups refused during a synchronization",
];

/// Invariant (server): Under any fault, members agree on one order of writes, no acknowledged write is lost, and a
/// session never reads an older state.
#[test]
fn ensemble_invariants_hold_under_all_faults() {
    let mut counts = Counts::default();
    // Some events are rare, so more runs may be needed.
    let is_enough = |counts: &Counts| MET.iter().all(|what| counts.get(what) > 0);
    for seed in 0..1_000 {
        if seed >= 150 && is_enough(&counts) {
            break;
        }
        match run(seed, STEPS) {
            Ok(met) => counts.merge(&met),
            Err(violation) => panic!("seed {seed}: {violation}\nreproduce it with: {}", repeat(seed)),
        }
    }
    assert!(is_enough(&counts), "{counts}");
}

/// Seeds that have failed, and why. A change to the simulator or the server may change their runs.
const FAILED_ONCE: &[(u64, &str)] = &[
    (41, "an abandoned connection took a session back, and an old write followed newer ones"),
    (141, "a torn write of the notes named a log that never existed"),
    (3_641, "no quorum formed while a voter had a log that could not be truncated"),
    (4_000_112, "a member kept uncommitted data, because a leader without data sent no snapshot"),
    (4_006_744, "the simulator expected transactions of a later epoch at a leader that was late"),
    (123_203_908, "the simulator let an earlier disk fault stop the leader before an accident"),
    (123_204_807, "a crash after the installation of a fuzzy snapshot was reported as a digest mismatch"),
    (299_400_892, "an abandoned connection took a local session back while newer writes were forwarded"),
    (466_901_288, "a write that followed the close of a local session upgraded the session"),
    (466_901_729, "a member missed a change of the voters, and asked only the former ones"),
    (700_016_771, "a new ensemble had no leader after only a voter with weight 0 had entered an epoch"),
    (910_000_085, "empty members copied the data of a survivor, lost it, and created another ensemble id"),
    (1_063_202_329, "an empty member counted as having data, since it had accepted the epoch of a recovery"),
    (1_063_203_310, "the same with five voters"),
    (1_063_203_981, "all sessions ended because a voter with data disconnected just after its vote"),
    (1_063_204_013, "all sessions ended because an empty member knew only an old vote of a stopped one"),
    (1_296_803_153, "a snapshot had transactions that the log lacked, and a rescue kept parts of them"),
    (1_296_804_063, "two voters took turns in ignoring a candidate that needed both"),
    (1_349_103_985, "a follower kept an entry for each closed connection while its leader was unreachable"),
    (2_544_802_644, "a leader could not read the end of an epoch from its log, and sent the rest"),
    (2_766_600_344, "the simulator reordered requests when a pause ended early"),
];

#[test]
fn seeds_that_have_failed_pass() {
    for &(seed, fault) in FAILED_ONCE {
        assert_eq!(run(seed, STEPS).err(), None, "earlier, {fault}\nreproduce it with: {}", repeat(seed));
    }
}

/// Runs seeds from `first` on until one finds the injected bug. `first` has found it before, but a change to the server
/// may move it to a later seed.
fn is_found(bug: &'static str, first: u64, run: impl Fn(u64) -> Option<Violation>) {
    failpoints::activate(Some(bug));
    let found = (first..first + 2_000).find_map(|seed| Some((seed, run(seed)?)));
    failpoints::activate(None);
    let Some((seed, violation)) = found else { panic!("{bug} is not found") };
    assert_eq!(run(seed), None, "seed {seed} fails without {bug} too");
    println!("{bug} is found by seed {seed}: {violation}");
}

/// Invariant (server): The simulation detects ten historical bugs of Apache ZooKeeper.
///
/// Two other well-known bugs are left out, since the parts that had them are built differently here:
///
/// - 3104, `NEWLEADER` too early after a snapshot: a snapshot has only committed transactions, and the zxid at its
///   start. A member that has nothing else loses every election, and gets the rest by a DIFF.
/// - 4925, a gap in the transactions kept for other members: log and history are fed by one function, and a learner
///   refuses a gap.
#[test]
fn old_bugs_of_apache_zookeeper_are_found() {
    for (bug, first) in [
        // A log that a crash has left empty prevents startup.
        ("zookeeper-2332", 386),
        // The vote has the last zxid of the tree instead of that of the log.
        ("zookeeper-2845", 99),
        // An incomplete snapshot is installed as if it were complete.
        ("zookeeper-2872", 108),
        // A snapshot is reported as installed before it is on disk.
        ("zookeeper-3642", 11),
        // `NEWLEADER` is acknowledged while the proposals of a DIFF are only in memory.
        ("zookeeper-3911", 75),
        // Uncommitted proposals are dropped at `NEWLEADER`.
        ("zookeeper-4394", 0),
        // `currentEpoch` is written before the transactions that precede it.
        ("zookeeper-4643", 50),
        // Transactions are acknowledged before they are synced.
        ("zookeeper-4646", 0),
        // The transactions of a DIFF go through a queue of their own, and `currentEpoch` does not wait for it.
        ("zookeeper-4785", 4),
        // An append fails, and is reported as done.
        ("zookeeper-4882", 2),
    ] {
        is_found(bug, first, |seed| run(seed, STEPS).err());
    }
}

/// Invariant (server): The simulation detects reintroduced bugs with lost, restored, foreign, copied and hung disks,
/// members started alone, changed member lists, and unreachable members.
#[test]
fn old_bugs_of_this_server_are_found() {
    for (bug, first) in [
        // A disk of another ensemble, or an older one with a later epoch, deposes the leader and replaces all data.
        ("foreign-disk-wins", 150),
        // A member that has lost its data votes, and the member that has the writes drops them.
        ("empty-member-votes", 242),
        // A member whose disk hangs is treated as in sync.
        ("hung-disk-serves", 182),
        // A member finishes a snapshot before its log has all transactions in it.
        ("snapshot-ahead-of-log", 1),
        // The directory of a member starts as a standalone server, and later drops what it has acknowledged alone.
        ("member-starts-alone", 49),
        // Each member counts by the list in its own file.
        ("changed-list-applies-at-once", 53),
        // A member that nobody reaches wins every election.
        ("unreachable-winner-wins", 58),
        // A leader lets a learner resume one of its local sessions. The learner treats it as a global one.
        ("local-session-moves", 23),
    ] {
        is_found(bug, first, |seed| run(seed, STEPS).err());
    }
}

/// Invariant (server): No session outlives one of its ephemeral znodes, even if a recovery loses writes.
#[test]
fn sessions_that_outlive_their_ephemeral_znodes_are_found() {
    let outlives =
        |seed| run(seed, STEPS).err().filter(|violation| violation.contains("one of its znodes is lost"));
    is_found("sessions-outlive-a-lost-majority", 20, outlives);
    is_found("sessions-outlive-a-rescue", 162, outlives);
}

/// The bug: a member is backed up between a leader's snapshot and the transactions that complete it.
///
/// Invariant (server): A backup that succeeds restores to the result of whole transactions of its member's history.
#[test]
fn a_backup_with_parts_of_transactions_is_found() {
    let torn = |seed| run(seed, STEPS).err().filter(|violation| violation.contains("is not the tree after"));
    is_found("backup-of-an-unfinished-snapshot", 18, torn);
}

/// The bug: a static follower is made a voter and does not notice, so a restarted member finds no quorum to join.
#[test]
fn members_that_differ_in_reconfig_enabled_survive_reconfigurations() {
    let mut counts = Counts::default();
    // In the last run, a dynamic member loses power while its static leader changes the voters.
    for seed in (0..12).chain([1_449_700_140]) {
        match World::run_with_mixed_modes(seed) {
            Ok(report) => counts.merge(&report.counts),
            Err(violation) => {
                panic!("{violation}\nreproduce it with: {} --scenario mixed-modes", repeat(seed))
            }
        }
    }
    for what in ["reconfigurations beside a static member", "writes: reconfig is disabled"] {
        assert!(counts.get(what) > 0, "{counts}");
    }
    is_found("static-learner-ignores-reconfig", 46, |seed| World::run_with_mixed_modes(seed).err());
}

/// The bug: an observer serves a resumed session while writes of its earlier connection are not committed.
#[test]
fn a_client_that_moves_never_gets_the_answer_to_an_earlier_write() {
    let run = |seed| World::run_with_restless_clients(seed, 2 * STEPS).err();
    (0..2).for_each(|seed| assert_eq!(run(seed), None, "seed {seed}"));
    is_found("answer-of-an-earlier-write", 2, run);
}

/// The bug: a learner keeps an entry for each closed connection until its leader answers, or `syncLimit` has passed.
#[test]
fn clients_that_reconnect_while_the_leader_is_paused_leave_no_backlog() {
    let cases = [
        (Reattach::Password, Reconnect::ResumeSession),
        (Reattach::Identity, Reconnect::ResumeSession),
        (Reattach::Password, Reconnect::NewSession),
    ];
    let violations =
        cases.map(|(reattach, reconnect)| World::run_with_paused_leader(reattach, reconnect).err());
    assert_eq!(violations, [None, None, None], "{cases:?}");
}

#[test]
fn trees_that_differ_only_in_what_the_digest_leaves_out_are_found() {
    let configuration =
        Configuration { first_zxid: Zxid::new(1, 1), ..Configuration::choose(&mut Chance::new(0)) };
    let oracle = Oracle::new(&configuration);
    let zxid = configuration.first_zxid;
    assert_eq!(oracle.same_tree(0, &empty_tree(zxid)), Ok(()));
    for path in ["/", "/zookeeper/quota"] {
        let mut tree = empty_tree(Zxid::ZERO);
        let txn =
            Txn::SetAcl(SetAclTxn { path: path.to_owned(), acl: vec![Acl::world(perms::READ)], version: 0 });
        let header = TxnHeader { session: SessionId::NONE, cxid: 0, zxid, time_ms: 0, op: txn.op() };
        tree.apply(&LoggedTxn { header, txn, digest: None });
        assert_eq!(oracle.prefix_consistency(0, &tree), Ok(()), "the digest is the same");
        assert!(oracle.same_tree(0, &tree).is_err(), "{path}");
    }
}
