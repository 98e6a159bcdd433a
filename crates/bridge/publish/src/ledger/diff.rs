//! The difference between the leaves that the bridge owns and the ones that should exist.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use bytes::Bytes;
use zoobridge_model::format::dubbo::weight_rule::is_rule;
use zoobridge_model::format::weighting::{differ_only_in_weighting, is_marked, is_reweighting};
use zoobridge_model::format::without_query;
use zoobridge_model::{Fingerprint, Known, SharedZnode, ZnodePath};

use crate::leaves::Desired;
use crate::roots::Roots;

/// A leaf that the bridge owns.
pub trait WrittenLeaf {
    /// The fingerprint of the leaf's data; `None` if the data could not be read.
    fn fingerprint(&self) -> Option<Fingerprint>;

    /// Whether the leaf is persistent.
    fn is_static(&self) -> bool;
}

/// The changes that one Service needs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Changes {
    /// Shared znodes that must exist.
    pub shared_znodes: BTreeSet<SharedZnode>,
    /// Leaves to create.
    pub creates: BTreeMap<ZnodePath, Bytes>,
    /// Leaves whose data must change, or that must change between ephemeral and persistent.
    pub sets: BTreeMap<ZnodePath, Bytes>,
    /// The leaves in `creates` and `sets` that must be persistent.
    pub statics: BTreeSet<ZnodePath>,
    /// Leaves to delete because their endpoints are not ready any more.
    pub gone: BTreeSet<ZnodePath>,
    /// The part of `gone` whose endpoints are ready, and are to get no calls.
    pub unlisted: BTreeSet<ZnodePath>,
    /// See [`Desired::weighted`].
    pub weighted: BTreeSet<ZnodePath>,
    /// See [`Desired::switched`].
    pub switched: BTreeSet<ZnodePath>,
    /// See [`Desired::recreated`].
    pub recreated: BTreeSet<ZnodePath>,
    /// See [`Desired::overlapping`].
    pub overlapping: BTreeSet<ZnodePath>,
    /// Leaves to delete after all other changes. Their endpoints are ready and have leaves with other names.
    pub replaced: BTreeSet<ZnodePath>,
    /// The part of `replaced` whose new leaf is created in the same directory, with that leaf. Both changes can then
    /// happen in one transaction.
    pub swaps: BTreeMap<ZnodePath, ZnodePath>,
}

impl Changes {
    /// Whether there is nothing to write.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.shared_znodes.is_empty()
            && self.creates.is_empty()
            && self.sets.is_empty()
            && self.gone.is_empty()
            && self.replaced.is_empty()
    }

    /// Lets a new leaf replace the old one in each of these directories.
    fn succeed(&mut self, directories: &BTreeSet<ZnodePath>) {
        for directory in directories {
            let is_here = |path: &&ZnodePath| path.parent().as_ref() == Some(directory);
            let new = self.creates.keys().find(is_here);
            let old = self.gone.iter().find(is_here).cloned();
            if let (Some(new), Some(old)) = (new.cloned(), old) {
                self.gone.remove(&old);
                self.replaced.insert(old.clone());
                self.swaps.insert(old, new);
            }
        }
    }

    /// Removes the creates and deletes in the directories that must wait. Returns the leaves whose creation waits.
    pub(super) fn postpone(&mut self, must_wait: impl Fn(&ZnodePath) -> bool) -> Vec<ZnodePath> {
        let waits = |path: &ZnodePath| path.parent().is_some_and(|parent| must_wait(&parent));
        self.gone.retain(|path| !waits(path));
        self.swaps.retain(|old, _| !waits(old));
        // The replacement of a leaf that is not swapped may be in a directory that waits.
        self.replaced.retain(|path| self.swaps.contains_key(path));
        self.creates.extract_if(.., |path, _| waits(path)).map(|(path, _)| path).collect()
    }

    /// Removes the swaps that only change a weight, if the other changes only remove endpoints. Returns whether it has.
    pub(crate) fn postpone_reweighting(&mut self) -> bool {
        let changes_weight =
            |(old, new): (&ZnodePath, &ZnodePath)| is_reweighting(old.as_str(), new.as_str());
        let removes_endpoints = !self.gone.is_empty() && !self.gone.iter().any(|path| is_rule(path.name()));
        // A leaf that is replaced without a swap belongs to a name that the Service has withdrawn.
        let only_swaps = !self.swaps.is_empty()
            && self.creates.len() == self.swaps.len()
            && self.replaced.len() == self.swaps.len();
        if !removes_endpoints || !only_swaps || !self.swaps.iter().all(changes_weight) {
            return false;
        }
        self.creates.clear();
        self.replaced.clear();
        self.swaps.clear();
        true
    }

    /// Every leaf that is created, set or deleted.
    pub fn touched(&self) -> impl Iterator<Item = &ZnodePath> {
        self.creates.keys().chain(self.sets.keys()).chain(&self.gone).chain(&self.replaced)
    }
}

/// The changes that lead from `held` to `desired`. Shared znodes for which `exists` is true need no change. An unknown
/// desired state changes nothing.
#[must_use]
pub fn diff<L: WrittenLeaf>(
    desired: &Known<Desired>,
    held: &BTreeMap<ZnodePath, L>,
    roots: &Roots,
    exists: impl Fn(&SharedZnode) -> bool,
) -> Changes {
    let Known::Known(desired) = desired else {
        return Changes::default();
    };
    let mut changes = Changes {
        shared_znodes: desired
            .shared_znodes
            .iter()
            .filter(|shared_znode| !exists(shared_znode))
            .cloned()
            .collect(),
        weighted: desired.weighted.clone(),
        switched: desired.switched.clone(),
        recreated: desired.recreated.clone(),
        overlapping: desired.overlapping.clone(),
        ..Changes::default()
    };
    for (path, leaf) in &desired.leaves {
        let data = leaf.data();
        match held.get(path) {
            None => {
                changes.creates.insert(path.clone(), data.clone());
            }
            Some(leaf)
                if leaf.fingerprint() != Some(Fingerprint::of(data))
                    || leaf.is_static() != desired.statics.contains(path) =>
            {
                changes.sets.insert(path.clone(), data.clone());
            }
            Some(_) => {}
        }
    }
    let is_written =
        |path: &&ZnodePath| changes.creates.contains_key(*path) || changes.sets.contains_key(*path);
    changes.statics = desired.statics.iter().filter(is_written).cloned().collect();
    let mut unwanted: Vec<_> = held.keys().filter(|path| !desired.leaves.contains_key(*path)).collect();
    changes.unlisted = unwanted.extract_if(.., |path| desired.unlisted.contains(*path)).cloned().collect();
    let reweighted = reweighted(&unwanted, desired);
    let goes =
        |path: &&ZnodePath| reweighted.contains_key(*path) || !may_still_be_ready(desired, roots, path);
    let mut unwanted = unwanted.iter().copied().filter(goes).peekable();
    if unwanted.peek().is_some() {
        let ready =
            BTreeSet::from_iter(desired.leaves.iter().filter_map(|(path, leaf)| leaf.endpoint(path, roots)));
        let (replaced, gone) = unwanted
            .cloned()
            .partition(|path| roots.endpoint_of(path).is_some_and(|endpoint| ready.contains(&endpoint)));
        changes.replaced = replaced;
        changes.gone = gone;
        changes.swaps = swaps(&changes.replaced, &changes.creates, &reweighted, roots);
    }
    changes.gone.extend(changes.unlisted.iter().cloned());
    if failpoints::is_active("reweights-in-any-order") {
        changes.weighted.clear();
    }
    changes.succeed(&desired.successions);
    if failpoints::is_active("recreates-all") && !changes.is_empty() {
        return start_over(changes, desired, held);
    }
    changes
}

/// The behaviour of a naive bridge: after every change, it deletes all leaves of the Service and recreates them.
fn start_over<L>(changes: Changes, desired: &Desired, held: &BTreeMap<ZnodePath, L>) -> Changes {
    Changes {
        creates: desired.znodes(),
        statics: desired.statics.clone(),
        sets: BTreeMap::new(),
        gone: held.keys().cloned().collect(),
        replaced: BTreeSet::new(),
        swaps: BTreeMap::new(),
        ..changes
    }
}

/// For each unwanted leaf that a share only renames, its new path.
fn reweighted<'p>(
    unwanted: &[&'p ZnodePath],
    desired: &'p Desired,
) -> BTreeMap<&'p ZnodePath, &'p ZnodePath> {
    let mut all = unwanted.iter().copied().chain(desired.leaves.keys());
    if unwanted.is_empty() || !all.any(|path| is_marked(path.as_str())) {
        return BTreeMap::new();
    }
    let renamed = |old: &ZnodePath| {
        // A share changes only the query, so the new path begins like the old one.
        let location = without_query(old.as_str());
        let following = desired.leaves.range::<str, _>((Bound::Included(location), Bound::Unbounded));
        let candidates = following.map(|(new, _)| new).take_while(|new| new.as_str().starts_with(location));
        candidates.filter(|new| differ_only_in_weighting(old.as_str(), new.as_str())).last()
    };
    unwanted.iter().filter_map(|&old| Some((old, renamed(old)?))).collect()
}

/// Pairs each replaced leaf with the new leaf for the same endpoint in the same directory.
fn swaps(
    replaced: &BTreeSet<ZnodePath>,
    creates: &BTreeMap<ZnodePath, Bytes>,
    reweighted: &BTreeMap<&ZnodePath, &ZnodePath>,
    roots: &Roots,
) -> BTreeMap<ZnodePath, ZnodePath> {
    if replaced.is_empty() {
        return BTreeMap::new();
    }
    let place = |path: &ZnodePath| Some((path.parent()?, roots.endpoint_of(path)?));
    let mut unpaired: BTreeSet<_> = creates.keys().collect();
    // A pod has a leaf for each version, group and protocol, and a share renames them all.
    let renames =
        replaced.iter().filter_map(|old| Some((old.clone(), unpaired.take(reweighted.get(old)?)?.clone())));
    let mut swaps: BTreeMap<_, _> = renames.collect();
    let mut creates: BTreeMap<_, _> =
        unpaired.into_iter().rev().filter_map(|path| Some((place(path)?, path.clone()))).collect();
    let others = replaced.iter().filter(|old| !reweighted.contains_key(old));
    swaps.extend(others.filter_map(|old| Some((old.clone(), creates.remove(&place(old)?)?))));
    swaps
}

/// Whether this leaf is kept because its format is undetermined.
pub(crate) fn may_still_be_ready(desired: &Desired, roots: &Roots, path: &ZnodePath) -> bool {
    if desired.undetermined.is_empty() {
        return false;
    }
    let Some((format, host)) = roots.endpoint_of(path) else { return false };
    // A denied directory is still published while the deletion guard holds a rule change.
    let is_published = || {
        path.parent().is_some_and(|parent| desired.shared_znodes.contains(&SharedZnode::directory(parent)))
    };
    if desired.denied.iter().any(|directory| path.is_below(directory)) && !is_published() {
        return false;
    }
    desired.undetermined.get(&format).is_some_and(|kept| kept.has(&host))
}
