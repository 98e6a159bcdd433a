//! The last step of a plan before it is recorded: an ordered list of filters, each of which may postpone deletions.

use std::collections::BTreeSet;
use std::time::Duration;

use super::ledger::{Draft, Ledger};
use crate::guard::{DeletionBreaker, MassDeletion};
use crate::model::ZnodePath;
use crate::owner::Owner;
use crate::publish::{Changes, Coalescer, KeepReason};
use crate::rules::Policy;

/// The state of the filters. The default limits nothing.
#[derive(Debug, Default)]
pub struct Limits {
    /// Which kinds of writes are allowed.
    pub policy: Policy,
    /// While it is unavailable, the replacements of endpoints are unknown.
    pub is_api_unavailable: bool,
    pub(super) breaker: DeletionBreaker,
    /// Delays the changes of large directories.
    pub coalescer: Coalescer,
    /// Owners whose next deletions a relist has verified.
    verified: BTreeSet<Owner>,
    /// Owners that were planned while deletions were suspended. They may have leaves to delete.
    suspended: BTreeSet<Owner>,
    /// The mass deletion that tripped the breaker, until the controller takes it.
    pub mass_deletion: Option<MassDeletion>,
}

type Filter = fn(&mut Limits, &mut Draft, &Ledger);

/// The filters in their order, each with the reason for the leaves that it keeps.
const FILTERS: [(KeepReason, Filter); 4] = [
    (KeepReason::Policy, Limits::apply_policy),
    (KeepReason::Unverified, Limits::await_api_server),
    (KeepReason::Coalesced, Limits::coalesce),
    (KeepReason::Unverified, Limits::await_relist),
];

impl Limits {
    /// The limits of a leader, as opposed to those of a dry run.
    pub(super) fn new(policy: Policy, coalesce_for: Duration) -> Self {
        let coalescer = Coalescer::new(coalesce_for);
        Limits { policy, coalescer, breaker: DeletionBreaker::ready(), ..Limits::default() }
    }

    /// Removes the changes that may not be written now, and notes why each leaf stays.
    pub(super) fn apply(&mut self, draft: &mut Draft, ledger: &Ledger, now: Duration) {
        self.breaker.at(now);
        self.coalescer.at(now);
        let deletes = |changes: &Changes, path: &ZnodePath| {
            changes.gone.contains(path) || changes.replaced.contains(path)
        };
        let mut deletions: Vec<_> =
            draft.changes.gone.iter().chain(&draft.changes.replaced).cloned().collect();
        for (reason, filter) in FILTERS {
            filter(self, draft, ledger);
            let kept = deletions.extract_if(.., |path| !deletes(&draft.changes, path));
            draft.kept.extend(kept.map(|path| (path, reason)));
        }
        self.verified.remove(&draft.owner);
        if self.is_suspended() {
            self.suspended.insert(draft.owner.clone());
        }
    }

    fn apply_policy(&mut self, draft: &mut Draft, _: &Ledger) {
        self.policy.limit(&mut draft.changes);
    }

    fn await_api_server(&mut self, draft: &mut Draft, _: &Ledger) {
        if !self.is_api_unavailable {
            return;
        }
        // A Lease's new holder waits until the old one can be deleted in the same transaction.
        if draft.has_successions && !draft.changes.swaps.is_empty() {
            draft.postpone_leaves();
        }
        Policy::UpsertOnly.limit(&mut draft.changes);
    }

    /// Repairs, retries, members of groups and verified deletions never wait.
    fn coalesce(&mut self, draft: &mut Draft, ledger: &Ledger) {
        let Draft { owner, changes, held, deferred, .. } = draft;
        let is_urgent = self.verified.contains(owner) || owner.service().is_none() || ledger.has_lost(owner);
        *deferred =
            self.coalescer.defer(owner, changes, held, is_urgent, |directory| ledger.list_bytes(directory));
    }

    fn await_relist(&mut self, draft: &mut Draft, ledger: &Ledger) {
        let changes = &mut draft.changes;
        self.breaker.created(changes.creates.len());
        if !changes.gone.is_empty()
            && !self.verified.contains(&draft.owner)
            && let Err(mass_deletion) = self.breaker.request_deletion(changes.gone.len(), || ledger.znodes())
        {
            changes.gone.clear();
            self.mass_deletion = mass_deletion.or(self.mass_deletion);
        }
    }

    /// Whether the API server is unavailable or the breaker is tripped.
    pub(super) fn is_suspended(&self) -> bool {
        self.is_api_unavailable || self.breaker.holds()
    }

    /// Takes the owners to plan again, once deletions are no longer suspended.
    pub(super) fn take_resumed(&mut self) -> BTreeSet<Owner> {
        if self.is_suspended() { BTreeSet::new() } else { std::mem::take(&mut self.suspended) }
    }

    /// A relist is complete, so the next plan of each of these owners may delete any number of leaves.
    pub(super) fn set_verified(&mut self, owners: BTreeSet<Owner>) {
        self.verified = owners;
    }
}
