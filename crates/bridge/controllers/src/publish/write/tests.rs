//! Tests the writer with transcripts of the requests that it sends.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use zk_client::{Lost, RequestError};
use zk_wire::ids::Zxid;
use zk_wire::stat::Stat;
use zoobridge_io::zookeeper::{Note, OverBudget, PlaceError};
use zoobridge_model::format::dubbo::rule_item::item_for;
use zoobridge_model::format::dubbo::weight_rule::rule_for;
use zoobridge_model::owner::Owner;
use zoobridge_model::{RequiredContent, ServiceKey};
use zoobridge_publish::{Because, Changes, Roots};

use super::transactions::batches;
use super::*;

const A: SessionId = SessionId(1);

/// A mock that answers requests from a script, and records them.
#[derive(Default)]
struct Script {
    calls: Mutex<Vec<String>>,
    writes: Mutex<VecDeque<Result<(), WriteError>>>,
    stats: BTreeMap<ZnodePath, Stat>,
    refused: BTreeSet<SharedZnode>,
    full: bool,
    renames_in_place: bool,
    /// The new leaves whose session is still being opened.
    without_session: BTreeSet<ZnodePath>,
    /// How long each shared znode takes.
    delay: Duration,
    /// The session that cannot read.
    disconnected: Option<SessionId>,
    /// The new leaves that are not placed in [`A`].
    placements: BTreeMap<ZnodePath, SessionId>,
}

impl Script {
    fn log_call(&self, what: String) {
        self.calls.lock().unwrap().push(what);
    }
}

impl Sessions for &Script {
    async fn place(&self, path: &ZnodePath) -> Result<SessionId, PlaceError> {
        let session = self.placements.get(path).copied().unwrap_or(A);
        if self.full { Err(OverBudget { sessions: 1 }.into()) } else { Ok(session) }
    }

    async fn place_promptly(&self, path: &ZnodePath) -> Result<Option<SessionId>, PlaceError> {
        if self.without_session.contains(path) { Ok(None) } else { self.place(path).await.map(Some) }
    }

    fn place_rename(&self, session: SessionId, _: &ZnodePath, _: &ZnodePath) -> Option<SessionId> {
        self.renames_in_place.then_some(session)
    }

    fn release(&self, _: SessionId, path: &ZnodePath) {
        self.log_call(format!("release {path}"));
    }

    fn leaf_acl(&self) -> &[Acl] {
        &[]
    }

    async fn ensure(&self, shared_znode: &SharedZnode) -> Result<Ensured, WriteError> {
        self.log_call(format!("ensure {}", shared_znode.path));
        tokio::time::sleep(self.delay).await;
        if self.refused.contains(shared_znode) {
            Err(WriteError::Refused(RequestError::Refused(ErrorCode::NoAuth)))
        } else {
            Ok(Ensured::default())
        }
    }

    async fn remove_rule_item(&self, path: &ZnodePath, _: &str) -> Result<bool, WriteError> {
        self.log_call(format!("remove from {path}"));
        Ok(true)
    }

    async fn stats(&self, session: SessionId, paths: &[ZnodePath]) -> Result<Vec<Option<Stat>>, WriteError> {
        if self.disconnected == Some(session) {
            return Err(WriteError::NotSent(Lost::Closed));
        }
        Ok(paths.iter().map(|path| self.stats.get(path).copied()).collect())
    }

    async fn write(
        &self,
        _: SessionId,
        ops: Vec<WriteOp>,
        note: Option<Note>,
    ) -> Result<Vec<MultiResult>, WriteError> {
        let mut shown: Vec<_> = ops.iter().map(shown).collect();
        shown.extend(note.map(|note| describe_note(&note)));
        self.log_call(format!("multi {}", shown.join(", ")));
        if let Some(Err(error)) = self.writes.lock().unwrap().pop_front() {
            return Err(error);
        }
        Ok(ops.iter().map(result).collect())
    }
}

fn shown(op: &WriteOp) -> String {
    match op {
        WriteOp::Create2(r) if r.mode == CreateMode::Persistent => format!("+{} for ever", r.path),
        WriteOp::Create2(r) => format!("+{}", r.path),
        WriteOp::SetData(r) => format!("={} v{}", r.path, r.version),
        WriteOp::Delete(r) => format!("-{} v{}", r.path, r.version),
        other => format!("{other:?}"),
    }
}

fn result(op: &WriteOp) -> MultiResult {
    match op {
        WriteOp::Create2(r) => MultiResult::Create2(r.path.clone(), stat(9)),
        WriteOp::SetData(_) => MultiResult::SetData(stat(9)),
        _ => MultiResult::Delete,
    }
}

fn stat(czxid: i64) -> Stat {
    Stat { czxid: Zxid(czxid), ephemeral_owner: A, ..Stat::default() }
}

fn path(name: &str) -> ZnodePath {
    ZnodePath::new(&format!("/s/{name}")).unwrap()
}

fn directory(path: &str) -> SharedZnode {
    SharedZnode::directory(ZnodePath::new(path).unwrap())
}

fn change(creates: &[&str], sets: &[&str], gone: &[&str], replaced: &[&str]) -> OwnerChange {
    let data = |names: &[&str]| names.iter().map(|name| (path(name), Bytes::from("x"))).collect();
    let paths = |names: &[&str]| names.iter().map(|name| path(name)).collect();
    let held = [sets, gone, replaced].concat();
    let held = held.iter().map(|name| (path(name), Owned::new(&stat(1), Some(b"old")))).collect();
    OwnerChange {
        changes: Changes {
            shared_znodes: [directory("/s")].into(),
            creates: data(creates),
            sets: data(sets),
            gone: paths(gone),
            replaced: paths(replaced),
            ..Changes::default()
        },
        held,
        lost: BTreeMap::new(),
        server_sets: BTreeSet::new(),
    }
}

/// A script in which all held leaves exist.
fn script(change: &OwnerChange) -> Script {
    let stats = change.held.keys().map(|path| (path.clone(), stat(1))).collect();
    Script { stats, ..Script::default() }
}

async fn run_change(script: &Script, change: OwnerChange) -> (Vec<String>, Outcome) {
    let outcome = write(script, change, None).await;
    (std::mem::take(&mut *script.calls.lock().unwrap()), outcome)
}

fn culprit(index: usize, code: ErrorCode) -> Result<(), WriteError> {
    Err(WriteError::Culprit { index, code })
}

#[tokio::test]
async fn creates_come_before_deletes() {
    let change = change(&["c"], &["s"], &["g"], &["r"]);
    let (calls, outcome) = run_change(&script(&change), change).await;
    assert_eq!(
        calls,
        [
            "ensure /s",
            "multi +/s/c, =/s/s v0",
            "multi -/s/g v0",
            "release /s/g",
            "multi -/s/r v0",
            "release /s/r"
        ]
    );
    assert_eq!(outcome.end, End::Done);
    assert_eq!(outcome.settled.len(), 4);
    assert_eq!(outcome.settled[&path("g")], Settled::Gone);
    assert!(matches!(outcome.settled[&path("c")], Settled::Ours(owned) if owned.czxid == Zxid(9)));
}

#[tokio::test(start_paused = true)]
async fn leaves_wait_for_their_slowest_shared_znode_and_not_for_the_sum() {
    let mut change = change(&["c"], &[], &[], &[]);
    change.changes.shared_znodes.extend(["/t", "/u"].map(directory));
    let script = Script { delay: Duration::from_secs(1), ..Script::default() };
    let start = tokio::time::Instant::now();
    let (calls, _) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "ensure /t", "ensure /u", "multi +/s/c"]);
    assert_eq!(start.elapsed().as_secs(), 1);
}

/// In a weighted directory, `g` leaves, `r` is renamed to `b`, `s` gets a new weight, and `a` comes.
async fn reweight(prepare: impl FnOnce(&mut Script)) -> Vec<String> {
    let mut change = change(&["a", "b"], &["s"], &["g"], &["r"]);
    change.changes.swaps.insert(path("r"), path("b"));
    change.changes.weighted.extend(path("g").parent());
    let mut script = script(&change);
    prepare(&mut script);
    let (calls, _) = run_change(&script, change).await;
    calls.iter().filter_map(|call| call.strip_prefix("multi ")).map(str::to_owned).collect()
}

#[tokio::test]
async fn a_weighted_directory_changes_at_once_or_gains_its_new_pod_last() {
    assert_eq!(reweight(|_| {}).await, ["-/s/g v0, +/s/b, -/s/r v0, =/s/s v0, +/s/a"]);
    let in_two_sessions = reweight(|script| script.placements = [(path("b"), SessionId(2))].into()).await;
    assert_eq!(in_two_sessions, ["-/s/g v0", "=/s/s v0", "+/s/b, -/s/r v0", "+/s/a"]);
}

#[tokio::test]
async fn a_rename_needs_no_free_capacity() {
    let multis = reweight(|script| {
        script.full = true;
        script.renames_in_place = true;
    });
    assert_eq!(multis.await, ["-/s/g v0, +/s/b, -/s/r v0, =/s/s v0"]);
}

/// Replaces the member `g` of a ServerSet with `b` and `c`. Returns the transactions.
async fn replace_member(prepare: impl FnOnce(&mut Script)) -> (Vec<String>, Outcome) {
    let mut change = change(&["b", "c"], &[], &["g"], &[]);
    change.server_sets.extend(path("g").parent());
    let mut script = script(&change);
    prepare(&mut script);
    let (calls, outcome) = run_change(&script, change).await;
    (calls.iter().filter_map(|call| call.strip_prefix("multi ")).map(str::to_owned).collect(), outcome)
}

#[tokio::test]
async fn a_server_set_loses_a_member_together_with_its_last_create_in_any_session() {
    for (sessions, expected) in [
        ([1, 1], &["+/s/b, +/s/c, -/s/g v0"][..]),
        ([2, 2], &["+/s/b, +/s/c, -/s/g v0"]),
        ([3, 2], &["+/s/c", "+/s/b, -/s/g v0"]),
    ] {
        let placements = ["b", "c"].map(path).into_iter().zip(sessions.map(SessionId)).collect();
        let (multis, outcome) = replace_member(|script| script.placements = placements).await;
        assert_eq!(multis, expected);
        assert_eq!((outcome.end, &outcome.settled[&path("g")]), (End::Done, &Settled::Gone));
    }
}

#[tokio::test]
async fn a_session_that_is_being_opened_is_no_refusal_and_delays_only_the_deletes_that_would_empty_a_directory()
 {
    for (creates, replaced, expected) in [
        (&["c"][..], &[][..], &["ensure /s"][..]),
        (&["c"], &["r"], &["ensure /s", "multi -/s/g v0", "release /s/g"]),
        (&["b", "c"], &[], &["ensure /s", "multi +/s/b", "multi -/s/g v0", "release /s/g"]),
    ] {
        let change = change(creates, &[], &["g"], replaced);
        let script = Script { without_session: [path("c")].into(), ..script(&change) };
        let (calls, outcome) = run_change(&script, change).await;
        assert_eq!(calls, expected);
        assert_eq!((outcome.end, outcome.refusals.len()), (End::Again, 0));
    }

    let (multis, _) = replace_member(|script| script.without_session = [path("c")].into()).await;
    assert_eq!(multis, ["+/s/b"]);
}

#[tokio::test]
async fn an_item_exists_only_while_its_rule_does_and_precedes_the_leaves() {
    const ITEM: &str = "/dubbo/config/dubbo/a.B:1:.configurators";
    let provider =
        ZnodePath::new("/dubbo/a.B/providers/dubbo%3A%2F%2F10.0.0.1%3A1%2Fa.B%3Fversion%3D1").unwrap();
    let rule = rule_for(&provider, "a.B", "shop.orders.1").unwrap();
    let add = || {
        let mut change = change(&["c"], &[], &[], &[]);
        change.changes.creates.insert(rule.clone(), Bytes::new());
        change.changes.shared_znodes = item_for(&rule).into_iter().collect();
        change
    };
    let (calls, _) = run_change(&Script::default(), add()).await;
    assert_eq!(calls, [&format!("multi +{rule}"), &format!("ensure {ITEM}"), "multi +/s/c"]);

    let denied = Script { writes: Mutex::new([culprit(0, ErrorCode::NoAuth)].into()), ..Script::default() };
    let (calls, _) = run_change(&denied, add()).await;
    assert_eq!(calls[..2], [&format!("multi +{rule}"), "multi +/s/c"]);

    let mut remove = change(&[], &[], &[], &[]);
    remove.changes.gone.insert(rule.clone());
    remove.held.insert(rule.clone(), Owned::new(&stat(1), Some(b"")));
    let (calls, _) = run_change(&script(&remove), remove).await;
    assert_eq!(calls[1..3], [format!("remove from {ITEM}"), format!("multi -{rule} v0")]);
}

#[tokio::test]
async fn a_member_is_replaced_while_its_session_is_disconnected() {
    let (multis, _) = replace_member(|script| {
        script.placements = ["b", "c"].map(|name| (path(name), SessionId(2))).into();
        script.disconnected = Some(A);
    })
    .await;
    assert_eq!(multis, ["+/s/b, +/s/c, -/s/g v0"]);
}

#[tokio::test]
async fn a_dead_member_is_deleted_although_no_member_can_be_created() {
    let refused = || Err(WriteError::Refused(RequestError::Refused(ErrorCode::NoAuth)));
    let denied = || culprit(0, ErrorCode::NoAuth);
    for (full, writes) in [(true, vec![]), (false, vec![refused()]), (false, vec![denied(), denied()])] {
        let (multis, outcome) = replace_member(|script| {
            script.full = full;
            script.writes = Mutex::new(writes.into());
        })
        .await;
        assert_eq!(multis.last().unwrap(), "-/s/g v0");
        assert_eq!(outcome.settled, BTreeMap::from([(path("g"), Settled::Gone)]));
        assert_eq!((outcome.end, outcome.refusals.len()), (End::Again, 2));
    }
    let (multis, outcome) =
        replace_member(|script| script.writes = Mutex::new([refused(), refused()].into())).await;
    assert_eq!((multis.len(), outcome.refusals.len()), (2, 3));
}

#[tokio::test]
async fn a_leaf_without_its_replacement_stays() {
    let change = change(&["c"], &[], &["g"], &["r"]);
    let script = Script { full: true, ..script(&change) };
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi -/s/g v0", "release /s/g"]);
    assert_eq!(outcome.end, End::Again);
    assert!(matches!(outcome.refusals.first(), Some(Refusal::OverBudget { .. })));
}

#[tokio::test]
async fn a_failed_op_is_left_out_and_the_rest_is_sent_again() {
    let change = change(&["a", "b", "c"], &[], &[], &[]);
    let script = script(&change);
    script.writes.lock().unwrap().push_back(culprit(1, ErrorCode::NoAuth));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/a, +/s/b, +/s/c", "multi +/s/a, +/s/c", "release /s/b"]);
    assert_eq!((outcome.end, outcome.refusals.len(), outcome.settled.len()), (End::Again, 1, 2));
}

#[tokio::test]
async fn existing_znodes_are_left_out_all_at_once() {
    let names: Vec<_> = (0..200).map(|n| format!("n{n:03}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let change = change(&names, &[], &[], &[]);
    let mut script = script(&change);
    script.stats = names[1..].iter().map(|name| (path(name), stat(5))).collect();
    script.writes.lock().unwrap().push_back(culprit(1, ErrorCode::NodeExists));
    let (calls, outcome) = run_change(&script, change).await;
    let multis: Vec<_> = calls.iter().filter(|line| line.starts_with("multi")).collect();
    assert_eq!((multis.len(), multis[1].as_str()), (2, "multi +/s/n000"));
    let moved = outcome.settled.values().filter(|settled| **settled == Settled::Moved).count();
    // Each existing leaf is read back next; there is nothing to retry.
    assert_eq!((moved, outcome.end), (199, End::Done));
}

#[tokio::test]
async fn a_lost_response_is_unknown_and_nothing_is_deleted_after_it() {
    let change = change(&["c"], &[], &["g"], &[]);
    let script = script(&change);
    script.writes.lock().unwrap().push_back(Err(WriteError::Unknown(Lost::Closed)));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c"]);
    assert_eq!(outcome.settled, BTreeMap::from([(path("c"), Settled::Unknown(A))]));
    assert_eq!(outcome.end, End::Again);
}

#[tokio::test]
async fn an_unsent_write_changes_nothing() {
    let change = change(&["c"], &[], &["g"], &[]);
    let script = script(&change);
    script.writes.lock().unwrap().push_back(Err(WriteError::NotSent(Lost::Closed)));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c", "release /s/c"]);
    assert_eq!((outcome.settled.len(), outcome.end), (0, End::Again));
}

/// Invariant (publishing): The bridge never changes or deletes a znode that it did not write, even one that replaced
/// its own, as Curator and Dubbo do when they register.
#[tokio::test]
async fn a_leaf_replaced_by_another_client_is_not_deleted() {
    let change = change(&[], &["s"], &["g"], &[]);
    let mut script = script(&change);
    script.stats.insert(path("g"), stat(7));
    script.stats.remove(&path("s"));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s"]);
    assert_eq!(outcome.settled, BTreeMap::from([(path("g"), Settled::Moved), (path("s"), Settled::Moved)]));
}

#[tokio::test]
async fn a_directory_is_not_emptied_because_another_client_has_deleted_the_leaf_that_was_to_stay() {
    for (creates, sets, expected) in [
        (&[][..], &["a"][..], &[][..]),
        (&[], &["a", "b"], &["multi =/s/b v0", "multi -/s/g v0"]),
        (&["c"], &["a"], &["multi +/s/c", "multi -/s/g v0"]),
    ] {
        let change = change(creates, sets, &["g"], &[]);
        let mut script = script(&change);
        script.stats.remove(&path("a"));
        let (mut calls, outcome) = run_change(&script, change).await;
        calls.retain(|call| call.starts_with("multi"));
        assert_eq!(calls, expected);
        assert_eq!(outcome.settled[&path("a")], Settled::Moved);
    }
}

#[tokio::test]
async fn a_refused_directory_blocks_only_its_own_leaves() {
    let mut change = change(&["c"], &[], &["g"], &[]);
    let other = ZnodePath::new("/other/o").unwrap();
    change.changes.shared_znodes.insert(directory("/other"));
    change.changes.creates.insert(other.clone(), Bytes::new());
    let script = Script { refused: [directory("/other")].into(), ..script(&change) };
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /other", "ensure /s", "multi +/s/c", "multi -/s/g v0", "release /s/g"]);
    assert!(!outcome.settled.contains_key(&other));
    assert_eq!((outcome.refusals.len(), outcome.end), (1, End::Again));
}

/// Replaces leaf `o` with `c` in one transaction, so that consumers see a single change.
fn swap() -> OwnerChange {
    let mut change = change(&["c"], &[], &[], &["o"]);
    change.changes.swaps = [(path("o"), path("c"))].into();
    change
}

/// Invariant (publishing): A znode is renamed in one transaction, so consumers get one notification.
#[tokio::test]
async fn a_leaf_gets_another_name_in_one_transaction() {
    let change = swap();
    let script = script(&change);
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c, -/s/o v0", "release /s/o"]);
    assert_eq!((outcome.settled[&path("o")], outcome.end), (Settled::Gone, End::Done));
    assert!(matches!(outcome.settled[&path("c")], Settled::Ours(_)));
}

/// A change that makes the leaf `s` and the new leaf `c` persistent.
fn persistent() -> OwnerChange {
    let mut change = change(&["c"], &["s"], &[], &[]);
    change.changes.statics = [path("c"), path("s")].into();
    change
}

#[tokio::test]
async fn a_leaf_becomes_persistent_in_one_transaction() {
    let change = persistent();
    let script = script(&change);
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c for ever, -/s/s v0, +/s/s for ever", "release /s/s"]);
    assert!(matches!(outcome.settled[&path("s")], Settled::Ours(owned) if owned.czxid == Zxid(9)));
    assert_eq!((outcome.settled.len(), outcome.end), (2, End::Done));
}

#[tokio::test]
async fn a_persistent_leaf_becomes_an_ephemeral_if_a_session_has_room() {
    for full in [false, true] {
        let mut change = change(&[], &["s"], &[], &[]);
        let persistent = Stat { ephemeral_owner: SessionId::NONE, ..stat(1) };
        change.held.insert(path("s"), Owned::new(&persistent, Some(b"old")));
        let script = Script { full, ..script(&change) };
        let (calls, outcome) = run_change(&script, change).await;
        if full {
            assert_eq!(calls, ["ensure /s"], "the endpoint stays as it is")
        } else {
            assert_eq!(calls, ["ensure /s", "multi -/s/s v0, +/s/s", "release /s/s"])
        }
        assert_eq!(outcome.end, if full { End::Again } else { End::Done });
    }
}

#[tokio::test]
async fn a_leaf_that_cannot_change_its_kind_is_read_back() {
    // Another client deletes the leaf between the read and the write, or changes it.
    for code in [ErrorCode::NoNode, ErrorCode::BadVersion] {
        let mut change = persistent();
        change.changes.creates.clear();
        let script = script(&change);
        script.writes.lock().unwrap().push_back(culprit(0, code));
        let (calls, outcome) = run_change(&script, change).await;
        assert_eq!(calls[1..3], ["multi -/s/s v0, +/s/s for ever", "multi +/s/s for ever"], "{code}");
        assert!(matches!(outcome.settled[&path("s")], Settled::Ours(_)));
    }
    // Another znode of the same transaction exists already. The leaf itself exists too, of course.
    let change = persistent();
    let script = script(&change);
    script.writes.lock().unwrap().push_back(culprit(0, ErrorCode::NodeExists));
    let (calls, outcome) = run_change(&script, change).await;
    assert!(calls.contains(&"multi -/s/s v0, +/s/s for ever".to_owned()), "{calls:?}");
    assert_eq!(outcome.settled[&path("c")], Settled::Moved);
}

#[tokio::test]
async fn an_old_leaf_stays_if_the_new_one_cannot_be_created() {
    for (code, more) in [(ErrorCode::NodeExists, &[][..]), (ErrorCode::NoAuth, &[])] {
        let change = swap();
        let script = script(&change);
        script.writes.lock().unwrap().push_back(culprit(0, code));
        let (calls, outcome) = run_change(&script, change).await;
        let expected = ["ensure /s", "multi +/s/c, -/s/o v0", "release /s/c"];
        assert_eq!(calls, [&expected[..], more].concat(), "{code}");
        assert!(!outcome.settled.contains_key(&path("o")));
    }
}

#[tokio::test]
async fn a_missing_old_leaf_does_not_stop_the_new_one() {
    let change = swap();
    let script = script(&change);
    script.writes.lock().unwrap().push_back(culprit(1, ErrorCode::BadVersion));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c, -/s/o v0", "multi +/s/c"]);
    assert_eq!(outcome.settled[&path("o")], Settled::Moved);
    let change = swap();
    let gone = Script::default();
    let (calls, outcome) = run_change(&gone, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c"]);
    assert_eq!(outcome.settled[&path("o")], Settled::Moved);
}

#[tokio::test]
async fn a_lost_response_makes_both_leaves_unknown() {
    let change = swap();
    let script = script(&change);
    script.writes.lock().unwrap().push_back(Err(WriteError::Unknown(Lost::Closed)));
    let (_, outcome) = run_change(&script, change).await;
    for name in ["c", "o"] {
        assert_eq!(outcome.settled[&path(name)], Settled::Unknown(A), "{name}");
    }
}

/// Invariant (formats): Dubbo 3 metadata is written before its instances, because consumers retry only every 10 s.
#[tokio::test]
async fn leaves_that_need_a_refused_shared_znode_are_not_written() {
    let mut change = change(&["c"], &["s"], &["g"], &[]);
    let content = |needed_below: &str| {
        let needed_below = ZnodePath::new(needed_below).unwrap();
        let holds = RequiredContent::Content { data: "x".into(), needed_below };
        SharedZnode { path: ZnodePath::new("/beside/content").unwrap(), holds }
    };
    let holds = RequiredContent::Item { item: "a".to_owned(), leaves: ZnodePath::new("/s").unwrap() };
    let item = SharedZnode { path: ZnodePath::new("/beside/list").unwrap(), holds };
    for (refused, writes) in [
        (content("/s"), &["multi -/s/g v0"][..]),
        (content("/elsewhere"), &["multi +/s/c, =/s/s v0", "multi -/s/g v0"]),
        (item, &["multi +/s/c, =/s/s v0", "multi -/s/g v0"]),
    ] {
        change.changes.shared_znodes = [directory("/s"), refused.clone()].into();
        let script = Script { refused: [refused].into(), ..script(&change) };
        let again = OwnerChange {
            changes: change.changes.clone(),
            held: change.held.clone(),
            lost: BTreeMap::new(),
            server_sets: BTreeSet::new(),
        };
        let (calls, outcome) = run_change(&script, again).await;
        let written: Vec<_> = calls.iter().filter(|calls| calls.starts_with("multi")).collect();
        assert_eq!(written, writes);
        assert_eq!((outcome.refusals.len(), outcome.end), (1, End::Again));
    }
}

/// Invariant (formats): A directory that disappears, as Curator's containers do, is re-created once per change.
#[tokio::test]
async fn a_deleted_directory_is_recreated_once() {
    let mut change = change(&["c"], &[], &[], &[]);
    change.changes.shared_znodes.clear();
    let script = script(&change);
    script.writes.lock().unwrap().extend([culprit(0, ErrorCode::NoNode), culprit(0, ErrorCode::NoNode)]);
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["multi +/s/c", "ensure /s", "multi +/s/c", "release /s/c"]);
    assert_eq!((outcome.refusals.len(), outcome.end), (1, End::Again));
}

#[tokio::test]
async fn an_ex_leader_stops_at_once() {
    let change = change(&["c"], &[], &["g"], &[]);
    let script = script(&change);
    script.writes.lock().unwrap().push_back(Err(WriteError::Fenced));
    let (calls, outcome) = run_change(&script, change).await;
    assert_eq!(calls, ["ensure /s", "multi +/s/c", "release /s/c"]);
    assert_eq!(outcome.end, End::Fenced);
}

#[test]
fn multis_are_bounded_in_bytes_and_ops_and_lose_nothing() {
    let op = |n: usize, size: usize| Placed {
        op: Op::Create(ZnodePath::new(&format!("/n{n}")).unwrap(), vec![0; size].into()),
        version: -1,
    };
    let small: Vec<_> = (0..1_200).map(|n| op(n, 1)).collect();
    let sizes: Vec<_> = batches(small).iter().map(Vec::len).collect();
    assert_eq!(sizes, [500, 500, 200]);
    let large: Vec<_> = (0..9).map(|n| op(n, 100_000)).collect();
    let sizes: Vec<_> = batches(large).iter().map(Vec::len).collect();
    assert_eq!(sizes, [2, 2, 2, 2, 1]);
}

/// Shows a record as `Create Ready c`, for each group of writes.
fn describe_note(note: &Note) -> String {
    let record: crate::report::HistoryEntry = serde_json::from_slice(&note.data).unwrap();
    let one = |history_write: &crate::report::HistoryWrite| {
        format!("{:?} {:?} {}", history_write.op, history_write.cause, history_write.znodes.join("+"))
    };
    record.writes.iter().map(one).collect::<Vec<_>>().join("; ")
}

/// Invariant (operations): Each transaction on instance znodes has a history record that survives a failover.
#[tokio::test]
async fn each_transaction_has_its_record() {
    use zoobridge_publish::Cause::{Changed, NotReady, Ready, Replaced};
    let mut all = change(&["a", "b", "n", "there"], &[], &["g"], &["o"]);
    all.changes.swaps = [(path("o"), path("n"))].into();
    let causes =
        [("a", Ready), ("b", Ready), ("n", Changed), ("there", Ready), ("g", NotReady), ("o", Replaced)];
    let causes = causes.map(|(name, cause)| (path(name), Because { cause, object: None })).into();
    let roots = Roots(BTreeMap::new());
    let key = Owner::Service(ServiceKey::new("shop", "orders"));
    let notes = Notes::new(&key, None, "me".into(), &all.changes, causes, &roots);
    let script = script(&all);
    script.writes.lock().unwrap().push_back(culprit(2, ErrorCode::NodeExists));
    write(&script, all, Some(notes)).await;
    let calls = std::mem::take(&mut *script.calls.lock().unwrap());
    let multis: Vec<_> = calls.iter().filter(|line| line.starts_with("multi")).collect();
    assert_eq!(
        multis,
        [
            "multi +/s/a, +/s/b, +/s/there, +/s/n, -/s/o v0, Create Ready a+b+there; Create Changed n; Delete Replaced o",
            "multi +/s/a, +/s/b, +/s/n, -/s/o v0, Create Ready a+b; Create Changed n; Delete Replaced o",
            "multi -/s/g v0, Delete NotReady g",
        ]
    );
}
