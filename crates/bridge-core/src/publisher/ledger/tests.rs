//! Tests the ledger against a tree of znodes: with fixed cases, and with steps in random order.

use proptest::prelude::*;
use zk_wire::ids::Zxid;

use super::*;
use crate::compact_path::stored_bytes;
use crate::model::{Fingerprint, Host, ServiceKey};
use crate::publish::{Desired, Kept};
use crate::publisher::owned::ForeignZnode;
use crate::rules::Policy;

pub(super) const A: SessionId = SessionId(1);
const B: SessionId = SessionId(2);
pub(super) const FAILED: Option<Duration> = Some(Duration::ZERO);

impl Ledger {
    pub(super) fn plan(&mut self, owner: &Owner, desired: Desired) -> Option<Change> {
        self.plan_under(Policy::Sync, owner, desired)
    }

    fn plan_under(&mut self, policy: Policy, owner: &Owner, desired: Desired) -> Option<Change> {
        let mut draft = self.diff(owner, desired);
        policy.limit(&mut draft.changes);
        self.record(draft)
    }
}

fn roots() -> Roots {
    Roots(Format::ALL.map(|format| (format, ZnodePath::new(format.default_root()).unwrap())).into())
}

pub(super) fn leaf(last: u8) -> ZnodePath {
    ZnodePath::new(&format!("/services/orders/10.0.0.{last}:80")).unwrap()
}

pub(super) fn key(name: &str) -> Owner {
    Owner::Service(ServiceKey::new("shop", name))
}

pub(super) fn desired(leaves: &[u8]) -> Desired {
    let leaves = leaves.iter().map(|&last| (leaf(last), bytes::Bytes::from("x")));
    Desired {
        leaves: leaves.collect(),
        companions: [SharedZnode::directory(ZnodePath::new("/services/orders").unwrap())].into(),
        ..Desired::default()
    }
}

pub(super) fn owned(session: SessionId, czxid: i64) -> Owned {
    Owned {
        session,
        czxid: Zxid(czxid),
        version: 0,
        fingerprint: Some(Fingerprint::of(b"x")),
        first_ready_ms: None,
    }
}

pub(super) fn synced(inherited: &[u8], services: &[&str]) -> Ledger {
    let inherited = inherited.iter().map(|&last| (leaf(last).into(), owned(A, 1))).collect();
    let mut ledger = Ledger::new(roots(), inherited);
    ledger.synced(&services.iter().map(|name| key(name)).collect());
    ledger
}

fn list(
    session: SessionId,
    paths: impl IntoIterator<Item = ZnodePath>,
) -> BTreeMap<SessionId, Vec<CompactPath>> {
    [(session, BTreeSet::from_iter(paths).into_iter().map(CompactPath::from).collect())].into()
}

fn lasts(paths: impl IntoIterator<Item = ZnodePath>) -> Vec<String> {
    paths.into_iter().map(|path| path.name().trim_start_matches("10.0.0.").to_owned()).collect()
}

/// Plans a Service and applies the whole change.
pub(super) fn publish(ledger: &mut Ledger, name: &str, leaves: &[u8]) -> Option<Change> {
    carry_out(ledger, name, desired(leaves))
}

fn carry_out(ledger: &mut Ledger, name: &str, desired: Desired) -> Option<Change> {
    carry_out_under(Policy::Sync, ledger, name, desired)
}

fn carry_out_under(policy: Policy, ledger: &mut Ledger, name: &str, desired: Desired) -> Option<Change> {
    let change = ledger.plan_under(policy, &key(name), desired)?;
    let created = change.changes.creates.keys().map(|path| (path.clone(), Settled::Ours(owned(A, 1))));
    let gone = change.changes.gone.iter().map(|path| (path.clone(), Settled::Gone));
    let settled = created.chain(gone).collect();
    let shared = change.changes.companions.clone();
    ledger.written(&key(name), shared, &settled, BTreeSet::new(), None, |_| true);
    Some(change)
}

fn due(ledger: &mut Ledger) -> Vec<String> {
    std::iter::from_fn(|| ledger.pop_due()).map(|key| key.encode().name.to_string()).collect()
}

pub(super) fn answer_reads(ledger: &mut Ledger, answer: &ReadResult) -> Vec<ZnodePath> {
    let pending_reads = ledger.take_pending_reads(100);
    pending_reads.iter().for_each(|read| {
        ledger.on_read(read, answer.clone());
    });
    pending_reads.into_iter().map(|read| read.dirty.path).collect()
}

#[test]
fn published_leaves_are_not_written_again() {
    let mut ledger = synced(&[], &["a"]);
    let change = publish(&mut ledger, "a", &[1, 2]).unwrap();
    assert_eq!((change.changes.creates.len(), change.changes.companions.len()), (2, 1));
    assert_eq!(ledger.plan(&key("a"), desired(&[1, 2])), None);
    let change = publish(&mut ledger, "a", &[2, 3]).unwrap();
    assert_eq!(lasts(change.changes.creates.into_keys()), ["3:80"]);
    assert_eq!(lasts(change.changes.gone), ["1:80"]);
    assert_eq!(
        ledger.counts(),
        Counts { services: 1, members: 0, znodes: 2, refused: 0, pending: 0, missing: 0 }
    );
}

#[test]
fn events_of_our_own_writes_cause_no_read() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    let change = ledger.plan(&key("a"), desired(&[2])).unwrap();
    ledger.deleted(leaf(1).as_str());
    let settled = change.changes.gone.iter().map(|path| (path.clone(), Settled::Gone)).collect();
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), None, |_| true);
    ledger.deleted(leaf(1).as_str());
    assert_eq!(ledger.take_pending_reads(100), []);
}

#[test]
fn a_leaf_deleted_by_another_client_is_recreated() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1]);
    ledger.deleted(leaf(1).as_str());
    let pending_reads = ledger.take_pending_reads(100);
    assert_eq!(
        pending_reads[0].dirty,
        DirtyZnode { path: leaf(1), believed: Some(owned(A, 1)), via: None, wants_data: false }
    );
    assert_eq!(ledger.on_read(&pending_reads[0], ReadResult::Absent), Some(Drift::Reported));
    assert_eq!(due(&mut ledger), ["a"]);
    assert_eq!(lasts(publish(&mut ledger, "a", &[1]).unwrap().changes.creates.into_keys()), ["1:80"]);
}

/// A bridge that was paused finds its session expired, and may not reach ZooKeeper at once.
#[test]
fn a_leaf_keeps_the_cause_of_its_loss_until_it_is_written_again() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    // Its first reads are in flight when it detects the expiry. The plan omits dirty leaves.
    ledger.gap();
    let pending_reads = ledger.take_pending_reads(100);
    ledger.expired(A);
    if ledger.plan(&key("a"), desired(&[1, 2])).is_some() {
        ledger.written(&key("a"), BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), None, |_| true);
    }
    for read in &pending_reads {
        ledger.on_read(read, ReadResult::Absent);
    }
    let lost = BTreeMap::from([1, 2].map(|last| (leaf(last), Cause::SessionExpired)));
    for _ in 0..2 {
        assert_eq!(ledger.plan(&key("a"), desired(&[1, 2])).unwrap().lost, lost);
        ledger.written(&key("a"), BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), FAILED, |_| true);
    }
    publish(&mut ledger, "a", &[1]);
    publish(&mut ledger, "a", &[]);
    assert_eq!(ledger.plan(&key("a"), desired(&[1, 2])).unwrap().lost, BTreeMap::new());
}

#[test]
fn an_audit_covers_every_path_and_finds_unreported_changes() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2, 3]);
    assert_eq!(ledger.audited(), 4);
    assert!(!ledger.take_wants_lists() || ledger.all_planned());
    // The directory comes first: the next Service that wants it checks and watches it again.
    let mut at = ledger.audit(None, 2);
    assert_eq!(at, Some(leaf(1)));
    assert_eq!(due(&mut ledger), ["a"]);
    assert_eq!(ledger.plan(&key("a"), desired(&[1, 2, 3])).unwrap().changes.companions.len(), 1);
    let shared = desired(&[]).companions;
    ledger.written(&key("a"), shared, &BTreeMap::new(), BTreeSet::new(), None, |_| true);
    let pending_reads = ledger.take_pending_reads(100);
    assert_eq!(ledger.on_read(&pending_reads[0], ReadResult::Absent), Some(Drift::Unreported));
    assert_eq!(due(&mut ledger), ["a"]);
    publish(&mut ledger, "a", &[1, 2, 3]);
    let mut seen = Vec::new();
    while let Some(path) = ledger.audit(at.as_ref(), 1) {
        seen.push(path.clone());
        at = Some(path);
    }
    assert_eq!(lasts(seen), ["2:80", "3:80"]);
    assert!(ledger.take_wants_lists());
    // An event that arrives during the read counts as reported by a watch.
    ledger.deleted(leaf(2).as_str());
    let pending_reads = ledger.take_pending_reads(100);
    assert_eq!(lasts(pending_reads.iter().map(|read| read.dirty.path.clone())), ["2:80", "3:80"]);
    assert_eq!(ledger.on_read(&pending_reads[0], ReadResult::Absent), Some(Drift::Reported));
    assert_eq!(ledger.on_read(&pending_reads[1], ReadResult::Ours(owned(A, 1))), None);
}

#[test]
fn a_leaf_overwritten_by_another_client_is_rewritten() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1]);
    ledger.changed(leaf(1).as_str());
    let other = Owned { version: 1, fingerprint: Some(Fingerprint::of(b"y")), ..owned(A, 1) };
    assert_eq!(answer_reads(&mut ledger, &ReadResult::Ours(other)), [leaf(1)]);
    assert_eq!(due(&mut ledger), ["a"]);
    let change = ledger.plan(&key("a"), desired(&[1])).unwrap();
    assert_eq!(lasts(change.changes.sets.into_keys()), ["1:80"]);
}

#[test]
fn a_foreign_leaf_is_waited_for_without_retries() {
    let mut ledger = synced(&[], &["a", "b"]);
    let change = ledger.plan(&key("a"), desired(&[1, 2])).unwrap();
    let settled = change.changes.creates.keys().map(|path| (path.clone(), Settled::Moved)).collect();
    ledger.written(&key("a"), change.changes.companions, &settled, BTreeSet::new(), None, |_| true);
    answer_reads(
        &mut ledger,
        &ReadResult::Theirs(ForeignZnode { whose: "session 7".to_owned(), ..ForeignZnode::default() }),
    );
    ledger.push(key("b"));
    while let Some(key) = ledger.pop_due() {
        assert_eq!(ledger.plan(&key, desired(&[1, 2])), None, "a plan that cannot succeed");
    }
    let (_, now) = ledger.report(&key("a")).unwrap();
    assert_eq!(now.len(), 2);
    ledger.deleted(leaf(1).as_str());
    assert_eq!(answer_reads(&mut ledger, &ReadResult::Absent), [leaf(1)]);
    assert_eq!(due(&mut ledger), ["a", "b"]);
    assert_eq!(
        lasts(ledger.plan(&key("b"), desired(&[1, 2])).unwrap().changes.creates.into_keys()),
        ["1:80"]
    );
}

#[test]
fn a_leaf_whose_create_response_was_lost_is_deleted_if_unwanted() {
    let mut ledger = synced(&[], &["a"]);
    ledger.plan(&key("a"), desired(&[1])).unwrap();
    let settled = BTreeMap::from([(leaf(1), Settled::Unknown(B))]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), FAILED, |_| true);
    assert!(ledger.deadline().is_some());
    // The pod disappears before the read.
    assert_eq!(ledger.plan(&key("a"), desired(&[])).map(|change| change.changes.creates.len()), Some(0));
    ledger.written(&key("a"), desired(&[]).companions, &BTreeMap::new(), BTreeSet::new(), None, |_| true);
    let pending_reads = ledger.take_pending_reads(100);
    assert_eq!(pending_reads[0].dirty.via, Some(B));
    ledger.on_read(&pending_reads[0], ReadResult::Ours(owned(B, 5)));
    assert_eq!(due(&mut ledger), ["a"]);
    assert_eq!(lasts(ledger.plan(&key("a"), desired(&[])).unwrap().changes.gone), ["1:80"]);
}

#[test]
fn a_read_that_began_before_a_write_is_discarded() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    ledger.deleted(leaf(1).as_str());
    let before = ledger.take_pending_reads(100);
    publish(&mut ledger, "a", &[2]);
    publish(&mut ledger, "a", &[1, 2]);
    assert_eq!(ledger.on_read(&before[0], ReadResult::Absent), None);
    assert_eq!(ledger.take_pending_reads(100), []);
    assert_eq!(ledger.plan(&key("a"), desired(&[1, 2])), None);
    // The same for a read that began before a write that is still in flight.
    ledger.deleted(leaf(1).as_str());
    let before = ledger.take_pending_reads(100);
    ledger.plan(&key("a"), desired(&[2])).unwrap();
    assert_eq!(ledger.on_read(&before[0], ReadResult::Absent), None);
    ledger.written(&key("a"), BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), FAILED, |_| true);
    assert_eq!(answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1))), [leaf(1)]);
}

#[test]
fn session_expiry_removes_only_the_leaves_of_that_session() {
    let mut ledger = synced(&[], &["a", "b"]);
    publish(&mut ledger, "a", &[1]);
    let change = ledger.plan(&key("b"), desired(&[2])).unwrap();
    assert_eq!(change.changes.creates.len(), 1);
    due(&mut ledger);
    ledger.expired(A);
    assert_eq!(due(&mut ledger), ["a"]);
    // The response arrives after the expiry.
    let settled = BTreeMap::from([(leaf(2), Settled::Ours(owned(A, 3)))]);
    ledger.written(&key("b"), BTreeSet::new(), &settled, BTreeSet::new(), None, |session| session != A);
    assert_eq!(due(&mut ledger), ["b"]);
    assert_eq!(ledger.plan(&key("b"), desired(&[2])).unwrap().changes.creates.len(), 1);
}

#[test]
fn inherited_leaves_that_no_service_claims_are_deleted() {
    let mut ledger = synced(&[1, 2, 3], &["a", "b"]);
    assert_eq!(ledger.plan(&key("a"), desired(&[1])).map(|c| c.changes.creates.len()), Some(0));
    assert_eq!(due(&mut ledger), [""; 0]);
    ledger.plan(&key("b"), desired(&[2]));
    assert_eq!(due(&mut ledger), [""]);
    let orphans = ledger.plan(&Owner::Nobody, Desired::default()).unwrap();
    assert_eq!(lasts(orphans.changes.gone), ["3:80"]);
    assert!(ledger.take_wants_lists());
}

#[test]
fn an_inherited_leaf_stays_while_its_format_is_undetermined() {
    let mut ledger = synced(&[1, 2], &["a"]);
    let mut unclear = Desired::default();
    let kept = Kept { hosts: [Host::Ip([10, 0, 0, 1].into())].into(), names: false };
    unclear.undetermined.insert(Format::Curator, kept);
    assert_eq!(ledger.plan(&key("a"), unclear.clone()), None);
    assert_eq!(due(&mut ledger), ["a", ""]);
    assert_eq!(ledger.plan(&key("a"), unclear), None);
    assert_eq!(lasts(ledger.plan(&Owner::Nobody, Desired::default()).unwrap().changes.gone), ["2:80"]);
}

#[test]
fn a_leaf_changes_its_holder_without_being_deleted() {
    let mut ledger = synced(&[], &["a", "b"]);
    publish(&mut ledger, "a", &[1]);
    assert_eq!(ledger.plan(&key("b"), desired(&[1])), None);
    assert!(matches!(ledger.report(&key("b")).unwrap().1.first(), Some(Refusal::Conflict { .. })));
    due(&mut ledger);
    assert_eq!(publish(&mut ledger, "a", &[]), None);
    assert_eq!(due(&mut ledger), ["b"]);
    assert_eq!(ledger.plan(&key("b"), desired(&[1])), None);
    assert_eq!(ledger.report(&key("b")).unwrap().1.len(), 0);
    assert_eq!(ledger.counts().znodes, 1);
}

#[test]
fn lists_are_compared_and_only_differences_are_read_back() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    ledger.listed(list(A, [leaf(2), leaf(3), ZnodePath::new("/elsewhere").unwrap()]));
    let pending_reads = ledger.take_pending_reads(100);
    assert_eq!(lasts(pending_reads.iter().map(|read| read.dirty.path.clone())), ["1:80", "3:80"]);
    ledger.on_read(&pending_reads[0], ReadResult::Ours(owned(A, 1)));
    ledger.on_read(&pending_reads[1], ReadResult::Ours(owned(A, 9)));
    assert_eq!(due(&mut ledger), ["a", ""]);
    assert_eq!(ledger.plan(&key("a"), desired(&[1, 2])), None);
    assert_eq!(lasts(ledger.plan(&Owner::Nobody, Desired::default()).unwrap().changes.gone), ["3:80"]);
}

#[test]
fn a_new_lease_holder_waits_for_the_lists_and_replaces_a_restored_holder() {
    let group = Owner::Group(MemberSource::Lease(ServiceKey::new("shop", "orders")));
    let directory = leaf(1).parent().unwrap();
    let holder = || Desired {
        leaves: desired(&[2]).leaves,
        successions: [directory.clone()].into(),
        ..Desired::default()
    };
    for is_resumed in [true, false] {
        let mut ledger = synced(&[], &[]).with_groups([(directory.clone(), group.clone())].into());
        if is_resumed {
            ledger.resumed();
        } else {
            ledger.plan(&group, holder()).unwrap();
            ledger.written(&group, BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), FAILED, |_| true);
        }
        // These lists were requested before the connection was lost.
        ledger.listed(list(A, []));
        assert_eq!(ledger.plan(&group, holder()), None);
        assert!(ledger.take_wants_lists());
        ledger.listed(list(A, [leaf(1)]));
        assert_eq!(ledger.pop_due(), Some(group.clone()));
        assert_eq!(ledger.plan(&group, holder()), None);
        answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1)));
        assert_eq!(ledger.pop_due(), Some(group.clone()));
        assert_eq!(ledger.plan(&group, holder()).unwrap().changes.swaps, [(leaf(1), leaf(2))].into());
    }
}

/// Under a policy without deletes, an unwanted leaf stays. It may go to another Service, and it is deleted
/// once the policy allows that.
#[test]
fn a_policy_without_deletes_keeps_unwanted_leaves() {
    let mut ledger = synced(&[7], &["a"]);
    let upsert = |ledger: &mut Ledger, name: &str, leaves: &[u8]| {
        carry_out_under(Policy::UpsertOnly, ledger, name, desired(leaves))
    };
    let change = upsert(&mut ledger, "a", &[1, 2]).unwrap();
    assert_eq!(lasts(change.changes.creates.into_keys()), ["1:80", "2:80"]);
    due(&mut ledger);
    assert_eq!(ledger.plan_under(Policy::UpsertOnly, &Owner::Nobody, Desired::default()), None);
    let change = upsert(&mut ledger, "a", &[2, 3]).unwrap();
    assert_eq!(lasts(change.changes.creates.into_keys()), ["3:80"]);
    assert_eq!(change.changes.gone, BTreeSet::new());
    assert_eq!(upsert(&mut ledger, "a", &[2, 3]), None);
    // Another Service wants the remaining leaf.
    assert_eq!(upsert(&mut ledger, "b", &[1]), None);
    assert_eq!(upsert(&mut ledger, "a", &[2, 3]), None);
    assert!(due(&mut ledger).contains(&"b".to_owned()));
    assert_eq!(upsert(&mut ledger, "b", &[1]), None);
    assert_eq!(lasts(publish(&mut ledger, "b", &[]).unwrap().changes.gone), ["1:80"]);
    assert_eq!(lasts(ledger.plan(&Owner::Nobody, Desired::default()).unwrap().changes.gone), ["7:80"]);
}

/// If another writer changes a shared znode's data, it is rewritten. A directory's data does not matter.
#[test]
fn a_changed_shared_znode_is_rewritten() {
    let list = ZnodePath::new("/list").unwrap();
    let directory = ZnodePath::new("/services/orders").unwrap();
    let holds = Holds::Item { item: "orders".to_owned(), leaves: directory.clone() };
    let item = SharedZnode { path: list.clone(), holds };
    let mut wanted = desired(&[1]);
    wanted.companions.insert(item.clone());
    let mut ledger = synced(&[], &["a"]);
    assert_eq!(carry_out(&mut ledger, "a", wanted.clone()).unwrap().changes.companions.len(), 2);
    due(&mut ledger);
    for (path, expected) in [(&list, Some(&item)), (&directory, None)] {
        ledger.changed(path.as_str());
        assert_eq!(due(&mut ledger).is_empty(), expected.is_none(), "{path}");
        let change = carry_out(&mut ledger, "a", wanted.clone());
        let shared = change.map(|change| change.changes.companions);
        assert_eq!(shared, expected.map(|item| [item.clone()].into()), "{path}");
    }
    ledger.deleted(list.as_str());
    assert_eq!(ledger.plan(&key("a"), wanted).unwrap().changes.companions, [item].into());
}

#[test]
fn after_a_gap_leaves_are_read_back_and_directories_checked() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    due(&mut ledger);
    ledger.gap();
    assert_eq!(answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1))), [leaf(1), leaf(2)]);
    assert!(ledger.take_wants_lists());
    assert_eq!(due(&mut ledger), ["a"]);
    let change = ledger.plan(&key("a"), desired(&[1, 2])).unwrap();
    assert_eq!((change.changes.companions.len(), change.changes.creates.len()), (1, 0));
}

/// The leaf of an endpoint in Dubbo's format. Its name depends on `weight`.
pub(super) fn provider(last: u8, weight: u8) -> ZnodePath {
    let methods = "getOrder%2C".repeat(40);
    let url =
        format!("dubbo%3A%2F%2F10.0.0.{last}%3A80%2Fcom.acme.A%3Fmethods%3D{methods}%26weight%3D{weight}");
    ZnodePath::new(&format!("/dubbo/com.acme.A/providers/{url}")).unwrap()
}

pub(super) fn providers(leaves: &[(u8, u8)]) -> Desired {
    let leaves = leaves.iter().map(|&(last, weight)| (provider(last, weight), bytes::Bytes::from("x")));
    Desired { leaves: leaves.collect(), ..Desired::default() }
}

fn carried_out(ledger: &mut Ledger, change: &Change) {
    let Changes { creates, gone, replaced, .. } = &change.changes;
    let created = creates.keys().map(|path| (path.clone(), Settled::Ours(owned(A, 1))));
    let gone = gone.iter().chain(replaced).map(|path| (path.clone(), Settled::Gone));
    let settled = created.chain(gone).collect();
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), None, |_| true);
}

#[test]
fn an_endpoint_keeps_its_old_leaf_while_the_new_one_is_dirty() {
    let mut ledger = synced(&[], &["a"]);
    let change = ledger.plan(&key("a"), providers(&[(1, 1)])).unwrap();
    carried_out(&mut ledger, &change);
    let change = ledger.plan(&key("a"), providers(&[(1, 2)])).unwrap();
    assert_eq!(change.changes.replaced, [provider(1, 1)].into());
    // The response to the create is lost, and the Service is planned again before the read.
    let settled = BTreeMap::from([(provider(1, 2), Settled::Unknown(A))]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), FAILED, |_| true);
    assert_eq!(ledger.plan(&key("a"), providers(&[(1, 2)])), None);
    // The read finds nothing. So the new leaf is created first, and then the old one is deleted.
    assert_eq!(answer_reads(&mut ledger, &ReadResult::Absent), [provider(1, 2)]);
    let change = ledger.plan(&key("a"), providers(&[(1, 2)])).unwrap();
    assert_eq!(change.changes.creates.keys().collect::<Vec<_>>(), [&provider(1, 2)]);
    assert_eq!((change.changes.gone.len(), &change.changes.replaced), (0, &[provider(1, 1)].into()));
}

#[test]
fn providers_of_a_service_share_their_url_in_every_state() {
    let wanted: Vec<_> = (1..=100).map(|last| (last, 1)).collect();
    let stored = |ledger: &Ledger| {
        let of_owners =
            ledger.owners.values().flat_map(|owner| [&owner.leaves, &owner.waits, &owner.missing]).flatten();
        let lost = ledger.lost.values().flat_map(BTreeMap::keys);
        let all = ledger.leaves.keys().chain(ledger.waiting.keys()).chain(&ledger.dirty_paths);
        stored_bytes(all.chain(of_owners).chain(lost))
    };
    let mut ledger = synced(&[], &["a", "b"]);
    let withheld =
        Desired { withheld: providers(&wanted).leaves.into_keys().collect(), ..Desired::default() };
    assert_eq!(ledger.plan(&key("a"), withheld), None);
    let missing = stored(&ledger);
    let change = ledger.plan(&key("a"), providers(&wanted)).unwrap();
    carried_out(&mut ledger, &change);
    let published = stored(&ledger);
    let whole = wanted.len() * provider(1, 1).as_str().len();
    assert!(missing.min(published) > 0 && missing.max(published) < whole / 4, "{missing}, {published}");
    assert_eq!(ledger.plan(&key("b"), providers(&wanted)), None);
    assert_eq!((ledger.waiting.len(), stored(&ledger)), (100, published));
    ledger.gap();
    assert_eq!((ledger.dirty_paths.len(), stored(&ledger)), (100, published));
    ledger.expired(A);
    assert_eq!((ledger.lost[&key("a")].len(), stored(&ledger)), (100, published));
}

#[test]
fn restored_leaves_go_to_the_services_of_their_endpoints_or_are_deleted() {
    let mut ledger = synced(&[], &["a"]);
    let change = ledger.plan(&key("a"), providers(&[(1, 2)])).unwrap();
    carried_out(&mut ledger, &change);
    ledger.listed(list(A, [(1, 1), (1, 2), (2, 1), (3, 1)].map(|(last, weight)| provider(last, weight))));
    answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1)));
    assert_eq!(ledger.counts().pending, 3);
    // This one changes again before it has a holder.
    ledger.changed(provider(3, 1).as_str());
    assert_eq!(due(&mut ledger), ["a", ""]);
    assert_eq!(Vec::from_iter(ledger.held(&key("a")).into_keys()), [provider(1, 1), provider(1, 2)]);
    assert_eq!(Vec::from_iter(ledger.held(&Owner::Nobody).into_keys()), [provider(2, 1)]);
    answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1)));
    assert_eq!(due(&mut ledger), [""]);
    assert_eq!(ledger.held(&Owner::Nobody).len(), 2);
}

#[test]
fn an_inherited_leaf_is_deleted_only_after_its_replacement_exists() {
    let inherited = [1, 2].map(|last| (provider(last, 1).into(), owned(A, 1))).into();
    let mut ledger = Ledger::new(roots(), inherited);
    ledger.synced(&[key("a")].into());
    let change = ledger.plan(&key("a"), providers(&[(1, 2)])).unwrap();
    assert_eq!(change.changes.creates.len(), 1);
    // No Service wants endpoint 2, so only its leaf is deleted now.
    while let Some(key) = ledger.pop_due() {
        let orphans = ledger.plan(&key, Desired::default()).unwrap();
        assert_eq!((key, orphans.changes.gone), (Owner::Nobody, [provider(2, 1)].into()));
    }
    carried_out(&mut ledger, &change);
    assert_eq!(due(&mut ledger), ["a"]);
    let change = ledger.plan(&key("a"), providers(&[(1, 2)])).unwrap();
    assert_eq!((change.changes.gone.len(), change.changes.replaced), (0, [provider(1, 1)].into()));
}

#[test]
fn repeated_failures_schedule_only_one_retry() {
    let mut ledger = synced(&[], &["a"]);
    let fail = |ledger: &mut Ledger, now: Duration| {
        ledger.plan(&key("a"), desired(&[1])).unwrap();
        ledger.written(&key("a"), BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), Some(now), |_| true);
    };
    (0..3).for_each(|_| fail(&mut ledger, Duration::ZERO));
    let first = Duration::from_millis(200);
    assert_eq!((ledger.deadline(), ledger.counts().pending), (Some(first), 1));
    ledger.retry_due(first / 2);
    assert_eq!(ledger.pop_due(), None);
    ledger.retry_due(first);
    assert_eq!((due(&mut ledger), ledger.deadline()), (vec!["a".to_owned()], None));
    fail(&mut ledger, first);
    assert_eq!(ledger.deadline(), Some(first + 8 * first));
}

#[test]
fn a_read_is_repeated_after_a_concurrent_event() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1]);
    ledger.changed(leaf(1).as_str());
    let first = ledger.take_pending_reads(100);
    ledger.deleted(leaf(1).as_str());
    ledger.gap();
    assert_eq!(ledger.take_pending_reads(100), []);
    assert_eq!(ledger.counts().pending, 2);
    assert_eq!(ledger.on_read(&first[0], ReadResult::Ours(owned(A, 1))), None);
    let second = ledger.take_pending_reads(100);
    assert_eq!(ledger.on_read(&second[0], ReadResult::Absent), Some(Drift::Reported));
    assert_eq!(ledger.counts().znodes, 0);
    assert_eq!(due(&mut ledger), ["a"]);
}

#[test]
fn a_service_that_is_being_written_when_its_session_expires_is_planned_again() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1]);
    ledger.plan(&key("a"), desired(&[])).unwrap();
    due(&mut ledger);
    ledger.expired(A);
    let nothing = BTreeMap::new();
    ledger.written(&key("a"), BTreeSet::new(), &nothing, BTreeSet::new(), FAILED, |_| false);
    assert_eq!(due(&mut ledger), ["a"]);
}

#[test]
fn a_deleted_service_is_forgotten() {
    let mut ledger = synced(&[], &["a", "b"]);
    publish(&mut ledger, "a", &[1]);
    ledger.plan(&key("b"), desired(&[1]));
    ledger.plan(&key("b"), Desired::default());
    ledger.forget(&key("b"));
    let change = ledger.plan(&key("a"), Desired::default()).unwrap();
    assert_eq!(lasts(change.changes.gone), ["1:80"]);
    let settled = BTreeMap::from([(leaf(1), Settled::Gone)]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), None, |_| true);
    ledger.forget(&key("a"));
    assert_eq!((ledger.leaves.len(), ledger.owners.len()), (0, 0));
}

/// Everything that can happen, in any order.
#[derive(Debug, Clone)]
enum Step {
    Wants(u8, Vec<u8>),
    Plan,
    /// The first pending write ends: applied or not, with its response received or lost.
    Answer {
        carried_out: bool,
        acknowledged: bool,
    },
    ReadResult,
    /// The first pending read completes, with the current state or the state when it began.
    Answered {
        fresh: bool,
    },
    /// Another client deletes a leaf of ours, or registers or deletes one of its own.
    Deletes(u8),
    Registers(u8),
    Leaves(u8),
    /// All events are lost, and then the gap is reported.
    Gap,
    List,
    Expire,
    /// The audit advances by this many paths.
    Audit(usize),
    /// The same as above, without any event.
    DeletesUnreported(u8),
    LeavesUnreported(u8),
    /// A failover. The pending writes were applied or not.
    Restart {
        carried_out: bool,
    },
}

/// The leaf of endpoint `index % 4`, under one of two names depending on its weight.
fn variant(index: u8) -> ZnodePath {
    provider(index % 4, index / 4)
}

/// Steps of the bridge itself, including lost responses.
fn calm() -> impl Strategy<Value = Step> {
    let wanted = prop::collection::btree_map(0u8..4, 0u8..2, 0..4);
    let variants = |wanted: BTreeMap<u8, u8>| wanted.iter().map(|(last, weight)| last + 4 * weight).collect();
    prop_oneof![
        4 => (0u8..3, wanted).prop_map(move |(who, wanted)| Step::Wants(who, variants(wanted))),
        6 => Just(Step::Plan),
        6 => (prop::bool::weighted(0.8), prop::bool::weighted(0.8))
            .prop_map(|(carried_out, acknowledged)| Step::Answer { carried_out, acknowledged }),
        4 => Just(Step::ReadResult),
        4 => prop::bool::ANY.prop_map(|fresh| Step::Answered { fresh }),
        1 => Just(Step::List),
        1 => (1usize..4).prop_map(Step::Audit),
        1 => prop::bool::ANY.prop_map(|carried_out| Step::Restart { carried_out }),
    ]
}

/// Those steps and interference by other clients.
fn rough() -> impl Strategy<Value = Step> {
    prop_oneof![
        25 => calm(),
        1 => (0u8..8).prop_map(Step::Deletes),
        1 => (0u8..8).prop_map(Step::Registers),
        1 => (0u8..8).prop_map(Step::Leaves),
        1 => (0u8..8).prop_map(Step::DeletesUnreported),
        1 => (0u8..8).prop_map(Step::LeavesUnreported),
        1 => Just(Step::Gap),
        1 => Just(Step::Expire),
    ]
}

/// A ZooKeeper with one session of ours, and three Services that want leaves in one directory.
struct World {
    ledger: Ledger,
    tree: BTreeMap<ZnodePath, Option<Owned>>,
    session: i64,
    zxid: i64,
    audited: Option<ZnodePath>,
    wants: [Vec<u8>; 3],
    writes: Vec<(Owner, Change)>,
    reads: Vec<(LeafRead, ReadResult)>,
    /// Pairs of Service and endpoint that must stay visible. The Service has published the endpoint since it wants it,
    /// and no write that was in flight then was going to delete it.
    shown: BTreeSet<(u8, u8)>,
}

impl World {
    fn new() -> World {
        let ledger = synced(&[], &["0", "1", "2"]);
        let mut world = World {
            ledger,
            tree: BTreeMap::new(),
            session: 1,
            zxid: 1,
            audited: None,
            wants: Default::default(),
            writes: Vec::new(),
            reads: Vec::new(),
            shown: BTreeSet::new(),
        };
        world.push_all();
        world
    }

    fn push_all(&mut self) {
        (0..3).for_each(|who: u8| self.ledger.push(key(&who.to_string())));
    }

    fn next(&mut self) -> i64 {
        self.zxid += 1;
        self.zxid
    }

    fn see(&self, path: &ZnodePath) -> ReadResult {
        match self.tree.get(path) {
            None => ReadResult::Absent,
            Some(Some(owned)) if owned.session.0 == self.session => ReadResult::Ours(*owned),
            Some(_) => ReadResult::Theirs(ForeignZnode::default()),
        }
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Wants(who, leaves) => {
                self.wants[usize::from(who)] = leaves;
                self.ledger.push(key(&who.to_string()));
            }
            Step::Plan => {
                let Some(key) = self.ledger.pop_due() else { return };
                let wanted =
                    self.wants.iter().enumerate().find(|(who, _)| self::key(&who.to_string()) == key);
                let desired = wanted.map_or_else(Desired::default, |(_, leaves)| desired_variants(leaves));
                if let Some(change) = self.ledger.plan(&key, desired) {
                    self.writes.push((key, change));
                }
            }
            Step::Answer { carried_out, acknowledged } => self.answer(carried_out, acknowledged),
            Step::ReadResult => {
                for read in self.ledger.take_pending_reads(2) {
                    let read_outcome = self.see(&read.dirty.path);
                    self.reads.push((read, read_outcome));
                }
            }
            Step::Answered { fresh } => {
                if self.reads.is_empty() {
                    return;
                }
                let (read, mut read_outcome) = self.reads.remove(0);
                if fresh {
                    read_outcome = self.see(&read.dirty.path);
                } else if matches!(read_outcome, ReadResult::Ours(owned) if owned.session.0 != self.session) {
                    read_outcome = ReadResult::Failed;
                }
                self.ledger.on_read(&read, read_outcome);
            }
            Step::Deletes(last) => {
                if self.tree.remove(&variant(last)).is_some() {
                    self.ledger.deleted(variant(last).as_str());
                }
            }
            Step::Registers(last) => {
                self.tree.entry(variant(last)).or_insert(None);
            }
            Step::Leaves(last) => {
                if self.tree.get(&variant(last)) == Some(&None) {
                    self.tree.remove(&variant(last));
                    self.ledger.deleted(variant(last).as_str());
                }
            }
            Step::DeletesUnreported(last) => drop(self.tree.remove(&variant(last))),
            Step::LeavesUnreported(last) => {
                if self.tree.get(&variant(last)) == Some(&None) {
                    self.tree.remove(&variant(last));
                }
            }
            Step::Audit(most) => self.audited = self.ledger.audit(self.audited.as_ref(), most),
            Step::Gap => {
                self.tree.clear();
                self.ledger.gap();
            }
            Step::List => {
                self.ledger.take_wants_lists();
                let ours = self.tree.iter().filter(|(_, owned)| owned.is_some());
                self.ledger.listed(list(SessionId(self.session), ours.map(|(path, _)| path.clone())));
            }
            Step::Expire => {
                self.tree.retain(|_, owned| owned.is_none());
                self.ledger.expired(SessionId(self.session));
                self.session += 1;
            }
            Step::Restart { carried_out } => {
                while !self.writes.is_empty() {
                    self.answer(carried_out, true);
                }
                self.reads.clear();
                let ours = self.tree.iter().filter_map(|(path, owned)| Some((path.into(), (*owned)?)));
                let inherited = ours.filter(|(_, owned)| owned.session.0 == self.session).collect();
                self.ledger = Ledger::new(roots(), inherited);
                self.ledger.synced(&(0..3).map(|who: u8| key(&who.to_string())).collect());
                self.push_all();
            }
        }
    }

    /// Ends the first pending write. After a lost response, its later steps are skipped.
    fn answer(&mut self, carried_out: bool, acknowledged: bool) {
        if self.writes.is_empty() {
            return;
        }
        let (key, Change { changes, held, lost: _ }) = self.writes.remove(0);
        let mut settled = BTreeMap::new();
        let mut is_lost = false;
        let session = SessionId(self.session);
        for path in changes.creates.keys() {
            let created = owned(session, self.next());
            let result = if self.tree.contains_key(path) { Settled::Moved } else { Settled::Ours(created) };
            if carried_out && result != Settled::Moved {
                self.tree.insert(path.clone(), Some(created));
            }
            is_lost |= !acknowledged;
            note(path, result, carried_out, acknowledged, &mut settled);
        }
        let is_complete = carried_out && !settled.values().any(|outcome| *outcome == Settled::Moved);
        let gone = changes.gone.iter().chain(changes.replaced.iter().filter(|_| is_complete));
        let mut events = Vec::new();
        for path in gone.filter(|_| !is_lost) {
            let is_ours = self.tree.get(path).copied().flatten() == held.get(path).copied();
            let result = if is_ours && held.contains_key(path) { Settled::Gone } else { Settled::Moved };
            if carried_out && result == Settled::Gone {
                self.tree.remove(path);
                events.push(path.clone());
            }
            note(path, result, carried_out, acknowledged, &mut settled);
        }
        let again = !carried_out || !acknowledged || !is_complete;
        let live = self.session;
        let shared = changes.companions;
        self.ledger.written(&key, shared, &settled, BTreeSet::new(), FAILED.filter(|_| again), |session| {
            session.0 == live
        });
        self.ledger.retry_due(Duration::MAX);
        // The events of our own deletes may arrive at any time.
        events.iter().for_each(|path| self.ledger.deleted(path.as_str()));
    }

    /// Endpoints that a Service has wanted all the time and has published, but that are not visible any more.
    fn hidden(&mut self) -> Vec<(u8, u8)> {
        let mut hidden = Vec::new();
        let going: BTreeSet<_> = self
            .writes
            .iter()
            .flat_map(|(_, write)| write.changes.gone.iter().chain(&write.changes.replaced))
            .collect();
        let leaves = |last: u8| [variant(last), variant(last + 4)];
        let holds = |who: u8, path: &ZnodePath| {
            let holder = self.ledger.leaves.get(path.key()).and_then(|leaf| leaf.holder.as_deref());
            self.tree.contains_key(path) && holder == Some(&key(&who.to_string()))
        };
        for (who, wants) in (0u8..).zip(&self.wants) {
            for last in 0..4 {
                let is_visible = leaves(last).iter().any(|leaf| self.tree.contains_key(leaf));
                if !wants.iter().any(|index| index % 4 == last) {
                    self.shown.remove(&(who, last));
                } else if !is_visible && self.shown.contains(&(who, last)) {
                    hidden.push((who, last));
                } else if leaves(last).iter().any(|leaf| holds(who, leaf) && !going.contains(leaf)) {
                    self.shown.insert((who, last));
                }
            }
        }
        hidden
    }

    /// Runs all due work until none is left. Returns the number of writes.
    fn settle(&mut self) -> usize {
        let mut writes = 0;
        for _ in 0..1_000 {
            if self.ledger.take_wants_lists() {
                self.take(Step::List);
            }
            writes += self.writes.len();
            while !self.writes.is_empty() {
                self.answer(true, true);
            }
            // Several reads are in flight, but only one is answered in each round.
            self.take(Step::ReadResult);
            self.take(Step::Answered { fresh: false });
            self.take(Step::Plan);
            let is_idle = self.ledger.queue.queued() == 0 && self.ledger.dirty_paths.is_empty();
            if is_idle && self.reads.is_empty() && self.writes.is_empty() {
                return writes;
            }
        }
        panic!("it does not converge");
    }
}

fn desired_variants(indexes: &[u8]) -> Desired {
    let leaves = indexes.iter().map(|&index| (variant(index), bytes::Bytes::from("x")));
    let shared = variant(0).parent().map(SharedZnode::directory).into_iter().collect();
    Desired { leaves: leaves.collect(), companions: shared, ..Desired::default() }
}

fn note(
    path: &ZnodePath,
    result: Settled,
    carried_out: bool,
    acknowledged: bool,
    settled: &mut BTreeMap<ZnodePath, Settled>,
) {
    if !acknowledged {
        settled.insert(path.clone(), Settled::Unknown(A));
    } else if carried_out {
        settled.insert(path.clone(), result);
    }
}

proptest! {
    /// Writes, lost responses, reads, foreign changes, gaps and expiries happen in any order. After convergence and a
    /// full audit, exactly the wanted leaves exist, except where a foreign znode has the name. After that, nothing is
    /// written any more.
    ///
    /// Invariant (failures): The ledger converges after any sequence of writes, lost responses, foreign writes, missed
    /// events and session expiries.
    #[test]
    fn the_ledger_converges_to_the_desired_state(steps in prop::collection::vec(rough(), 0..60)) {
        let mut world = World::new();
        for step in steps {
            world.take(step);
        }
        world.settle();
        world.audited = None;
        for _ in 0..=world.ledger.audited() {
            world.take(Step::Audit(1));
            world.settle();
        }
        let wanted: BTreeSet<_> = world.wants.iter().flatten().map(|&index| variant(index)).collect();
        for path in &wanted {
            prop_assert!(world.tree.contains_key(path), "{path} is missing");
        }
        for (path, owned) in &world.tree {
            prop_assert!(owned.is_none() || wanted.contains(path), "{path} is left over");
        }
        world.push_all();
        world.ledger.gap();
        // Checking the directory does not count as a write of a leaf.
        let before = world.zxid;
        world.settle();
        prop_assert_eq!(world.zxid, before);
    }

    /// Names change, responses are lost and leaders change in any order. An endpoint that stays wanted is always
    /// visible under one of its names.
    ///
    /// Invariant (failures): A desired endpoint stays visible through renames, lost responses and failovers.
    #[test]
    fn a_wanted_endpoint_stays_visible(steps in prop::collection::vec(calm(), 0..60)) {
        let mut world = World::new();
        for step in steps {
            world.take(step);
            prop_assert_eq!(world.hidden(), []);
        }
    }
}
