//! Tests which endpoints count as missing.

use super::*;
use crate::ledger::Settled;
use crate::ledger::owned::ReadResult;
use crate::ledger::tests::{
    A, FAILED, answer_reads, desired, key, leaf, owned, provider, providers, publish, synced,
};

#[test]
fn an_endpoint_is_missing_until_its_leaf_is_written() {
    let mut ledger = synced(&[], &["a"]);
    ledger.plan(&key("a"), desired(&[1, 2])).unwrap();
    assert_eq!(ledger.counts().missing, 2);
    // ZooKeeper refuses the second one.
    let settled = BTreeMap::from([(leaf(1), Settled::Ours(owned(A, 1)))]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), FAILED, |_| true);
    assert_eq!(ledger.counts().missing, 1);
    ledger.plan(&key("a"), desired(&[1, 2])).unwrap();
    assert_eq!(ledger.counts().missing, 1, "it is retried");
    ledger.written(&key("a"), BTreeSet::new(), &BTreeMap::new(), BTreeSet::new(), FAILED, |_| true);
    ledger.plan(&key("a"), desired(&[1]));
    assert_eq!(ledger.counts().missing, 0, "it is not ready any more");
}

#[test]
fn leaves_of_an_expired_session_are_missing_until_rewritten() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1, 2]);
    assert_eq!(ledger.counts().missing, 0);
    ledger.expired(A);
    assert_eq!(ledger.counts().missing, 2);
    publish(&mut ledger, "a", &[1, 2]);
    assert_eq!(ledger.counts().missing, 0);
}

#[test]
fn an_endpoint_is_missing_while_its_leaf_is_withheld_or_dirty() {
    let mut ledger = synced(&[], &["a"]);
    ledger.plan(&key("a"), Desired { awaiting_reads: [leaf(1)].into(), ..Desired::default() });
    assert_eq!(ledger.counts().missing, 1);
    ledger.plan(&key("a"), desired(&[1])).unwrap();
    // The response is lost, and the Service is planned again before the read.
    let settled = BTreeMap::from([(leaf(1), Settled::Unknown(A))]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), FAILED, |_| true);
    ledger.plan(&key("a"), desired(&[1]));
    assert_eq!(ledger.counts().missing, 1);
    answer_reads(&mut ledger, &ReadResult::Ours(owned(A, 1)));
    ledger.plan(&key("a"), desired(&[1]));
    assert_eq!(ledger.counts().missing, 0);
}

#[test]
fn an_endpoint_that_gets_another_name_is_not_missing() {
    let mut ledger = synced(&[], &["a"]);
    ledger.plan(&key("a"), providers(&[(1, 1)])).unwrap();
    let settled = BTreeMap::from([(provider(1, 1), Settled::Ours(owned(A, 1)))]);
    ledger.written(&key("a"), BTreeSet::new(), &settled, BTreeSet::new(), None, |_| true);
    ledger.plan(&key("a"), providers(&[(1, 2), (2, 2)])).unwrap();
    assert_eq!(ledger.counts().missing, 1, "only the second one is new");
}

#[test]
fn a_leaf_that_exists_is_not_missing_while_its_data_is_awaited() {
    let mut ledger = synced(&[], &["a"]);
    publish(&mut ledger, "a", &[1]);
    ledger.plan(&key("a"), Desired { awaiting_reads: [leaf(1), leaf(2)].into(), ..Desired::default() });
    assert_eq!(ledger.counts().missing, 1);
}
