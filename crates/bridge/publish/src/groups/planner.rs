//! Decides which members each group has, from their last heartbeats.
//!
//! A znode has one owner, so groups share the work queue and the ledger with Services. Only their desired znodes are
//! computed differently.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zoobridge_model::{Known, MemberSource, Members, ZnodePath};

use super::{Groups, GroupsContext, Signs};
use crate::leaves::Desired;
use crate::store::StoreView;

/// The groups of one ensemble.
#[derive(Debug, Default)]
pub(crate) struct GroupPlanner {
    groups: Groups,
    /// The start of the planner's clock, in milliseconds since 1970.
    began_ms: i64,
    /// Since when the API server has been continuously available.
    available_since: Duration,
    /// The sources whose members are from before the last outage of the API server.
    relisting: BTreeSet<MemberSource>,
    heartbeats: BTreeMap<MemberSource, Signs>,
}

impl GroupPlanner {
    pub(crate) fn new(groups: Groups, began_ms: i64) -> Self {
        GroupPlanner { groups, began_ms, ..GroupPlanner::default() }
    }

    /// The source of the members of each directory.
    pub(crate) fn directories(&self) -> impl Iterator<Item = (ZnodePath, MemberSource)> {
        self.groups.0.iter().map(|group| (group.path.clone(), group.source()))
    }

    /// Follows the wall clock, which decides whether a new holder has renewed its Lease recently.
    ///
    /// It is unknown whether the clock was right before a step or is right after it. The earlier time is safer: with
    /// the later one, a live holder could seem expired, and its group would be empty until the next renewal.
    pub(crate) fn follow_clock(&mut self, now: Duration, now_ms: i64) {
        let began_ms = now_ms.saturating_sub(i64::try_from(now.as_millis()).unwrap_or(i64::MAX));
        self.began_ms = self.began_ms.min(began_ms);
    }

    /// The time at which a Lease's last renewal is judged, in milliseconds since 1970.
    fn now_ms(&self, now: Duration) -> i64 {
        self.began_ms.saturating_add(i64::try_from(now.as_millis()).unwrap_or(i64::MAX))
    }

    /// The API server is unavailable at this time.
    pub(crate) fn api_unavailable(&mut self, now: Duration) {
        self.available_since = now;
    }

    /// All sources are relisted after an outage. For each, the outage lasts until its list is complete.
    pub(crate) fn relist_started(&mut self) {
        self.relisting = self.groups.sources();
    }

    /// A list of this source is complete.
    pub(crate) fn listed(&mut self, source: &MemberSource, now: Duration) {
        if self.relisting.remove(source) {
            self.available_since = now;
        }
    }

    /// Restarts `keepFor` of the unready nodes that have changed while their watch was broken. They may have recovered
    /// and failed again. A Lease needs no such rule, because its list shows the last renewal.
    pub(crate) fn restart_changed_nodes(&mut self, store: &impl StoreView, now: Duration) {
        let signs = self.heartbeats.get_mut(&MemberSource::Nodes).into_iter().flatten();
        for (_, sign) in signs.filter(|(name, _)| store.has_node_changed_unseen(name)) {
            sign.restart(now);
        }
    }

    /// Forgets since when nodes have been unready, if they are ready again. A plan may come too late to see that.
    pub(crate) fn forget_recovered(&mut self, store: &impl StoreView) {
        if let Some(signs) = self.heartbeats.get_mut(&MemberSource::Nodes)
            && let Known::Known(Members::Nodes(nodes)) = store.members(&MemberSource::Nodes)
        {
            signs.retain(|name, _| nodes.get(name).is_some_and(|node| !node.ready));
        }
    }

    /// Like [`GroupPlanner::desired`], but stores the heartbeats for the next plan.
    pub(crate) fn plan(
        &mut self,
        store: &impl StoreView,
        source: &MemberSource,
        now: Duration,
        exists: &dyn Fn(&ZnodePath) -> bool,
    ) -> Option<Desired> {
        let (desired, heartbeats) = self.desired(store, source, now, exists)?;
        self.heartbeats.insert(source.clone(), heartbeats);
        Some(desired)
    }

    /// The znodes that should exist for the members from this source. `None` until the source has been listed.
    pub(crate) fn desired(
        &self,
        store: &impl StoreView,
        source: &MemberSource,
        now: Duration,
        exists: &dyn Fn(&ZnodePath) -> bool,
    ) -> Option<(Desired, Signs)> {
        let Known::Known(members) = store.members(source) else { return None };
        let none = Signs::new();
        // A member may have recovered unseen. The list shows that, and else its `keepFor` has been running all along.
        let is_injected = ["counts-relist", "counts-broken-watch"].into_iter().any(failpoints::is_active);
        let is_out_of_date = self.relisting.contains(source) || store.awaits_list(source) && !is_injected;
        let context = GroupsContext {
            signs: self.heartbeats.get(source).unwrap_or(&none),
            now,
            answers_since: if is_out_of_date { now } else { self.available_since },
            now_ms: self.now_ms(now),
            has_leaf: exists,
        };
        Some(self.groups.desired(source, members, &context))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_step_of_the_wall_clock_makes_a_renewal_seem_older() {
        let second = Duration::from_secs;
        let mut planner = GroupPlanner::new(Groups::default(), 1_000_000);
        planner.follow_clock(second(10), 1_130_000);
        assert_eq!(planner.now_ms(second(11)), 1_011_000);
        planner.follow_clock(second(20), 900_000);
        assert_eq!(planner.now_ms(second(21)), 901_000);
    }
}
