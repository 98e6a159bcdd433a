//! The order of plans. Usually it is that of the events, with owners that hold no leaves first. While all Services are
//! planned, those with a change must not wait for the others. Nor must they wait for the retries of refused writes, or
//! for the new weights of other Services:
//!
//! | queue | its plans | order |
//! |---|---|---|
//! | the ordinary one | remove pods, take over, add pods, repair, also after a timer | of arrival |
//! | the reviews | follow a full read, new rules, or the timer of a weight, warning or retry | of arrival |
//! | [`Reweighting::Decrease`] | lower a share | of arrival |
//! | [`Reweighting::Other`] | change any other weight | of arrival |
//! | the last one | probably change nothing | by name |

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::owner::Owner;
use zoobridge_model::queue::WorkQueue;

use super::{Ledger, OwnerState};

/// The exceptions to the order of the queue.
#[derive(Debug, Default)]
pub(super) struct PlanOrder {
    /// See [`Ledger::prefer`].
    preferred: BTreeSet<Owner>,
    /// Those of them that are queued.
    first: BTreeSet<Owner>,
    was_first: bool,
    /// See [`Ledger::push_review`].
    pub(super) reviews: WorkQueue<Owner>,
    /// See [`Ledger::push_last`] and [`Ledger::push_retry`].
    pub(crate) last: BTreeSet<Owner>,
    /// See [`Ledger::push_reweighting`].
    reweightings: BTreeMap<Place, Owner>,
    /// The place of each of them.
    pub(super) places: BTreeMap<Owner, Place>,
    arrivals: u64,
    /// Those that were taken from there, while their writes may be in flight.
    started: Vec<(Reweighting, Owner)>,
    /// The owner that was taken last, if it was taken from there.
    reweighted: Option<Owner>,
}

/// Why the weights of a Service change, from the more urgent to the less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Reweighting {
    /// Its team has lowered its share, perhaps because the pods are broken.
    Decrease,
    /// Its share was raised or removed, or pods or other providers have changed.
    Other,
}

/// A kind, and a number in the order of arrival.
type Place = (Reweighting, u64);

/// One reweighting can rename thousands of leaves, and a removal queues behind those that ZooKeeper has been sent. A less
/// urgent kind does not count, so that a decrease does not wait for the writes of increases.
const MAX_REWEIGHTINGS: usize = 2;

impl Ledger {
    /// Queues an owner for a plan.
    pub(crate) fn push(&mut self, owner: Owner) {
        self.order.first.extend(self.order.preferred.get(&owner).cloned());
        // Consumers find nothing of an owner without leaves. But an early plan does not help one that is refused.
        let is_urgent = !self.holds_leaves(&owner) && !self.has_refused_write(&owner);
        self.queue.push(owner, is_urgent);
    }

    /// Queues an owner that no change of its own concerns, behind those with one. Thousands can be due at once, as when
    /// their pods are warm in the same minute, and planning them takes seconds. The first plans and groups do not wait.
    pub(crate) fn push_review(&mut self, owner: Owner) {
        if self.all_planned() && owner.service().is_some() {
            self.order.reviews.push(owner, false);
        } else {
            self.push(owner);
        }
    }

    /// Queues an owner whose backoff has ended. If its write was refused, or it has no leaf to remove, it waits until no
    /// other one is due. Hundreds may lack capacity at once, and their retries would delay each removal.
    pub(super) fn push_retry(&mut self, owner: Owner) {
        if self.has_refused_write(&owner) || !self.holds_leaves(&owner) {
            self.order.last.insert(owner);
        } else {
            self.push(owner);
        }
    }

    fn holds_leaves(&self, owner: &Owner) -> bool {
        self.owners.get(owner).is_some_and(|state| !state.leaves.is_empty())
    }

    pub(crate) fn has_refused_write(&self, owner: &Owner) -> bool {
        self.owners.get(owner).is_some_and(OwnerState::has_refused_write)
    }

    /// Queues an owner whose plan probably changes nothing, for when no other one is due. One that lacks leaves is
    /// queued as usual.
    pub(crate) fn push_last(&mut self, owner: Owner) {
        if self.owners.get(&owner).is_some_and(|state| !state.leaves.is_empty() && state.missing.is_empty()) {
            self.order.last.insert(owner);
        } else {
            self.push(owner);
        }
    }

    /// Queues an owner whose plan probably only changes weights, for when no other one is due. One that is queued already
    /// keeps its place, unless this kind is more urgent.
    pub(crate) fn push_reweighting(&mut self, owner: Owner, kind: Reweighting) {
        if !self.holds_leaves(&owner) {
            return self.push(owner);
        }
        let order = &mut self.order;
        if order.places.get(&owner).is_some_and(|(queued, _)| *queued <= kind) {
            return;
        }
        order.arrivals += 1;
        let place = (kind, order.arrivals);
        if let Some(before) = order.places.insert(owner.clone(), place) {
            order.reweightings.remove(&before);
        }
        order.reweightings.insert(place, owner);
    }

    /// Whether this owner, which has just been taken, has its turn among the reweightings.
    pub(crate) fn has_turn_to_reweight(&self, owner: &Owner) -> bool {
        self.order.reweighted.as_ref() == Some(owner)
    }

    /// Whether an owner waits for that turn. It keeps its place while its dead pods are removed.
    pub(crate) fn awaits_reweighting(&self, owner: &Owner) -> bool {
        self.order.places.contains_key(owner)
    }

    /// Gives up that place, since a plan writes the weights.
    pub(crate) fn cancel_reweighting(&mut self, owner: &Owner) {
        if let Some(place) = self.order.places.remove(owner) {
            self.order.reweightings.remove(&place);
        }
    }

    /// Whether an owner is queued for a decrease.
    pub(crate) fn has_due_decrease(&self) -> bool {
        self.order.reweightings.first_key_value().is_some_and(|((kind, _), _)| *kind == Reweighting::Decrease)
    }

    /// Whether consumers cannot see all ready endpoints that the last plan of an owner has listed.
    pub(crate) fn lacks_leaves(&self, owner: &Owner) -> bool {
        self.owners.get(owner).is_none_or(|state| !state.missing.is_empty()) || self.has_lost(owner)
    }

    /// Whether the write of an owner's last plan has not ended.
    pub(crate) fn is_being_written(&self, owner: &Owner) -> bool {
        self.queue.is_in_flight(owner)
    }

    /// Whether an owner waits for its plan or its write. A turn among the reweightings can be far off, and does not count.
    pub(crate) fn is_busy(&self, owner: &Owner) -> bool {
        let awaits_review = self.order.reviews.is_queued(owner) && !self.awaits_reweighting(owner);
        self.queue.is_queued(owner) || awaits_review || self.queue.is_in_flight(owner)
    }

    /// Queues an owner, and lets its plans overtake the first plans of the others. Those keep every second turn, so
    /// that they end.
    pub(crate) fn prefer(&mut self, owner: Owner) {
        self.order.preferred.insert(owner.clone());
        self.push(owner);
    }

    pub(crate) fn is_queued(&self, owner: &Owner) -> bool {
        self.queue.is_queued(owner)
            || self.order.reviews.is_queued(owner)
            || self.order.last.contains(owner)
            || self.awaits_reweighting(owner)
    }

    /// The next owner to plan. Skips those that are being written.
    pub(crate) fn pop_due(&mut self) -> Option<Owner> {
        self.assign_orphans();
        if self.all_planned() {
            self.order.preferred.clear();
            self.order.first.clear();
        }
        let first = self.first_idle(&self.order.first).filter(|_| !self.order.was_first);
        self.order.was_first = first.is_some();
        self.order.reweighted = None;
        let owner = first
            .or_else(|| self.queue.pop())
            .or_else(|| self.next_review())
            .or_else(|| self.next_reweighting())
            .or_else(|| self.next_of_last())?;
        self.queue.remove(&owner);
        self.order.first.remove(&owner);
        self.order.reviews.remove(&owner);
        self.order.last.remove(&owner);
        Some(owner)
    }

    fn next_reweighting(&mut self) -> Option<Owner> {
        self.order.started.retain(|(_, owner)| self.queue.is_in_flight(owner));
        let (&(kind, _), owner) =
            self.order.reweightings.iter().find(|(_, owner)| !self.queue.is_in_flight(owner))?;
        if self.order.started.iter().filter(|(started, _)| *started <= kind).count() >= MAX_REWEIGHTINGS {
            return None;
        }
        let owner = owner.clone();
        self.cancel_reweighting(&owner);
        self.order.started.push((kind, owner.clone()));
        self.order.reweighted = Some(owner.clone());
        Some(owner)
    }

    /// A plan out of turn would write the new weights too.
    fn next_review(&mut self) -> Option<Owner> {
        let PlanOrder { reviews, places, .. } = &mut self.order;
        reviews.pop_if(|owner| !self.queue.is_in_flight(owner) && !places.contains_key(owner))
    }

    /// The same applies here.
    fn next_of_last(&self) -> Option<Owner> {
        let is_due = |owner: &&Owner| !self.queue.is_in_flight(owner) && !self.awaits_reweighting(owner);
        self.order.last.iter().find(is_due).cloned()
    }

    fn first_idle(&self, owners: &BTreeSet<Owner>) -> Option<Owner> {
        owners.iter().find(|owner| !self.queue.is_in_flight(owner)).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::Reweighting::{Decrease, Other};
    use crate::ledger::tests::{key, publish, synced};

    /// Invariant (publishing): Removals precede decreases of a share, and those precede all other weights.
    #[test]
    fn decreases_precede_other_weights_in_their_order_of_arrival_and_do_not_wait_for_their_writes() {
        let names = ["a", "b", "c", "d", "x", "y", "z"];
        let mut ledger = synced(&[], &names);
        for (leaf, name) in (1..).zip(names) {
            publish(&mut ledger, name, &[leaf]);
        }
        let start_all = |ledger: &mut super::Ledger| {
            let start = || ledger.pop_due().inspect(|owner| ledger.queue.start(owner.clone()));
            Vec::from_iter(std::iter::from_fn(start))
        };
        for name in ["d", "b", "c", "y", "a", "d"] {
            ledger.push_reweighting(key(name), Other);
        }
        ledger.push_last(key("a"));
        assert_eq!(start_all(&mut ledger), ["d", "b"].map(key));

        for (name, kind) in [("z", Decrease), ("y", Decrease), ("x", Decrease), ("z", Other)] {
            ledger.push_reweighting(key(name), kind);
        }
        assert_eq!(start_all(&mut ledger), ["z", "y"].map(key));
        for (finished, started) in [(&["d", "b"][..], &[][..]), (&["z"], &["x"]), (&["y", "x"], &["c", "a"])]
        {
            finished.iter().for_each(|name| ledger.queue.finish(&key(name)));
            assert_eq!(start_all(&mut ledger), Vec::from_iter(started.iter().map(|name| key(name))));
        }
    }

    #[test]
    fn reweightings_follow_all_other_plans_and_only_two_are_in_flight() {
        let mut ledger = synced(&[1, 2, 3, 4], &["a", "b", "c", "d"]);
        for (name, leaf) in [("a", 1), ("b", 2), ("c", 3), ("d", 4)] {
            publish(&mut ledger, name, &[leaf]);
            ledger.push_reweighting(key(name), Other);
        }
        // One of them also loses a pod.
        ledger.push(key("d"));
        for name in ["d", "a", "b"] {
            assert_eq!(ledger.pop_due(), Some(key(name)));
            ledger.queue.start(key(name));
        }
        assert_eq!(ledger.pop_due(), None);
        ledger.queue.finish(&key("a"));
        assert_eq!([ledger.pop_due(), ledger.pop_due()], [Some(key("c")), None]);
    }

    #[test]
    fn preferred_owners_get_every_second_turn_and_unchanged_ones_the_last() {
        let mut ledger = synced(&[1, 2], &["a", "b", "c", "changed", "unchanged"]);
        publish(&mut ledger, "changed", &[1]);
        publish(&mut ledger, "unchanged", &[2]);
        ledger.push_last(key("unchanged"));
        for name in ["a", "b", "c"] {
            ledger.push_last(key(name));
        }
        ledger.prefer(key("changed"));
        assert_eq!(ledger.pop_due(), Some(key("changed")));
        ledger.push(key("changed"));
        let rest = Vec::from_iter(std::iter::from_fn(|| ledger.pop_due()));
        assert_eq!(rest, ["a", "changed", "b", "c", "unchanged"].map(key));
    }
}
