//! The leaves of ready endpoints that consumers cannot see, as far as the bridge knows.

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::ZnodePath;
use zoobridge_model::compact_path::{CompactPath, PathKey};
use zoobridge_model::format::dubbo::weight_rule::is_rule;
use zoobridge_model::owner::Owner;

use super::owned::Owned;
use super::{Cached, Ledger};
use crate::leaves::Desired;

impl Ledger {
    /// Records which leaves a plan wants and does not find among those that are `held`. An endpoint that has a leaf
    /// with another name in the same directory is not missing there.
    pub(super) fn note_missing(
        &mut self,
        owner: &Owner,
        desired: &Desired,
        held: &BTreeMap<ZnodePath, Owned>,
    ) {
        let absent = desired.leaves.keys().filter(|path| !held.contains_key(*path));
        // A new leader awaits the data of a pod's instance, while consumers read the copy of its predecessor.
        let awaited = desired.awaiting_reads.iter().filter(|path| self.owned(path.key()).is_none());
        let mut missing: BTreeSet<_> =
            absent.chain(awaited).filter(|path| !is_rule(path.name())).cloned().collect();
        if !missing.is_empty() && !held.is_empty() {
            let endpoint = |path: &ZnodePath| Some((path.parent()?, self.roots.endpoint_of(path)?));
            let others = held.keys().filter(|path| !desired.leaves.contains_key(*path));
            let seen: BTreeSet<_> = others.filter_map(endpoint).collect();
            missing.retain(|path| endpoint(path).is_none_or(|endpoint| !seen.contains(&endpoint)));
        }
        let Some(state) = self.owners.get_mut(owner) else { return };
        state.coalesced.clear();
        // At the first start, all leaves of all Services are missing at once.
        state.missing = BTreeSet::new();
        for path in missing {
            state.missing.insert(CompactPath::from(path).sharing(&state.missing));
        }
    }

    /// Removes what a write has created from the missing leaves of its Service.
    pub(super) fn note_written(&mut self, owner: &Owner) {
        let Some(state) = self.owners.get_mut(owner) else { return };
        let exists = |path: &CompactPath| {
            self.leaves.get(path).is_some_and(|leaf| matches!(leaf.cached, Cached::Ours(_)))
        };
        // A set that was emptied in place would keep its memory.
        state.missing = std::mem::take(&mut state.missing).into_iter().filter(|path| !exists(path)).collect();
    }

    /// The number of missing leaves: those of the last plans, and those that have disappeared since.
    pub(crate) fn missing(&self) -> usize {
        let planned: usize = self.owners.values().map(|state| state.missing.len()).sum();
        planned + self.lost.values().map(BTreeMap::len).sum::<usize>()
    }
}

#[cfg(test)]
mod tests;
