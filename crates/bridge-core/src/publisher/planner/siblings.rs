//! What each Service lists in the directories in which another one has a share. The leaves of such *siblings* are no
//! foreign instances, and the ledger does not have their data.
//!
//! A sibling counts with the leaves that it has in ZooKeeper. If its plan counted, pods at 0 % would make way for
//! providers that ZooKeeper has refused.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use super::{Alarm, Planner};
use crate::exports::Difference;
use crate::model::{ServiceKey, ZnodePath};
use crate::owner::Owner;
use crate::publish::{Desired, ExportProblem, KeepReason, Refusal};
use crate::publisher::ledger::Draft;
use crate::traffic::{Neighbors, Percent, Provider, split};

/// By Service and directory.
pub(super) type Siblings = HashMap<ServiceKey, BTreeMap<ZnodePath, Sibling>>;

/// One Service in one directory.
#[derive(Debug, Default)]
pub(super) struct Sibling {
    /// The leaves of its last plan.
    planned: BTreeMap<ZnodePath, Provider>,
    /// The leaves that it is about to delete. They no longer count.
    deleting: BTreeSet<ZnodePath>,
    /// Since when those have been its last ones.
    emptied_at: Option<Duration>,
    /// `None` until that plan is recorded in the ledger.
    listing: Option<SiblingListing>,
}

/// What the plans of the other Services depend on.
#[derive(Debug, PartialEq, Eq)]
struct SiblingListing {
    percent: Option<Percent>,
    providers: Vec<Provider>,
    /// Whether its first leaves are about to be created, as after the expiry of a session.
    is_pending: bool,
}

/// How long the last leaves of a Service wait for its siblings at most. A dead pod must go within 2 s.
const MAX_TAKEOVER: Duration = Duration::from_secs(1);
/// How often it is planned meanwhile.
const TAKEOVER_CHECK: Duration = Duration::from_millis(50);

impl Planner {
    /// The other providers in a directory in which a Service has this share; `None` while any is unknown.
    pub(super) fn neighbors(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
        percent: Percent,
    ) -> Option<Neighbors> {
        // Until then, any Service may turn out to be a sibling.
        if !self.ledger.all_planned() && !failpoints::is_active("shares-before-siblings") {
            return None;
        }
        let mut neighbors =
            Neighbors { foreign: self.directories.providers(directory)?, ..Neighbors::default() };
        for other in self.directories.other_users(key, directory) {
            let listing = self.siblings.get(other)?.get(directory)?.listing.as_ref()?;
            // Only the smaller share waits, so that no two Services wait for each other.
            if listing.is_pending && listing.percent.is_none_or(|theirs| theirs > percent) {
                return None;
            }
            if (listing.percent, other) < (Some(percent), key) {
                neighbors.preceding.extend(listing.providers.iter().cloned());
            } else {
                neighbors.following.extend(listing.providers.iter().cloned());
            }
        }
        Some(neighbors)
    }

    /// Queues the siblings that have not been planned since this Service got its share in a directory.
    pub(super) fn request_siblings(&mut self, key: &ServiceKey, directory: &ZnodePath) {
        for other in self.directories.other_users(key, directory) {
            if self.siblings.get(other).is_none_or(|known| !known.contains_key(directory)) {
                self.ledger.push(Owner::Service(other.clone()));
            }
        }
    }

    /// Records the plan of a Service for its siblings. [`Planner::update_listings`] must follow.
    pub(super) fn record_sibling(&mut self, key: &ServiceKey, desired: &mut Desired) {
        if self.shares.is_empty() && self.siblings.is_empty() {
            return;
        }
        let mut before = self.siblings.remove(key).unwrap_or_default();
        for directory in self.directories.shared_by(key) {
            if self.others_with_share(key, directory).is_empty() {
                continue;
            }
            let mut sibling = before.remove(directory).unwrap_or_default();
            sibling.planned.clear();
            for (path, data) in desired.leaves_in(directory) {
                let Some(mut provider) = Provider::read(&self.roots, path, data) else { continue };
                // Ready pods must not make way for one that terminates.
                provider.weighting.is_disabled |=
                    desired.draining.keys().any(|endpoint| endpoint.host == provider.host);
                sibling.planned.insert(path.clone(), provider);
            }
            if self.directories.foreign(directory).is_some_and(|foreign| foreign.is_empty()) {
                // The pods of a sibling with a share lack their instances on purpose.
                desired.refusals.retain(|refusal| {
        !matches!(refusal, Refusal::Exports(ExportProblem::DiffersFromOthers(Difference::OnlyInstance(path, _))) if path == directory)
    });
            }
            self.siblings.entry(key.clone()).or_default().insert(directory.clone(), sibling);
        }
        for directory in before.keys() {
            self.observed(self.others_with_share(key, directory));
        }
    }

    /// A common pod is no conflict if its holder has a share, since one of the two Services is about to give it up.
    pub(super) fn expect_handovers(&mut self, owner: &Owner) {
        self.ledger.omit_conflicts(owner, |path, holder| {
            let share = holder.service().and_then(|key| self.shares.get(key));
            share
                .zip(path.parent())
                .is_some_and(|(share, directory)| share.request.percent_in(&directory).is_some())
        });
    }

    /// Postpones the deletion of a Service's last leaves in a directory until its siblings have taken over. Dubbo 3 fails
    /// calls for 5 s after it has seen an empty list.
    pub(super) fn await_takeover(&mut self, Draft { owner, changes, kept, .. }: &mut Draft, now: Duration) {
        let Some(key) = owner.service() else { return };
        let mut emptied = Vec::new();
        for (directory, sibling) in self.siblings.get_mut(key).into_iter().flatten() {
            sibling.deleting = changes.gone.iter().filter(|path| path.is_below(directory)).cloned().collect();
            if !sibling.planned.is_empty() || sibling.deleting.is_empty() {
                sibling.emptied_at = None;
            } else if now < *sibling.emptied_at.get_or_insert(now) + MAX_TAKEOVER {
                emptied.push(directory.clone());
            }
        }
        // No time passes in a dry run.
        if emptied.is_empty() || self.began_ms.is_none() {
            return;
        }
        self.update_listings(owner);
        for directory in emptied {
            if self.others_with_share(key, &directory).iter().any(|other| self.ledger.is_busy(other)) {
                let last = changes.gone.extract_if(.., |path| path.is_below(&directory));
                kept.extend(last.map(|path| (path, KeepReason::PendingCreate)));
                self.alarms.no_later_than(Alarm::Replan(owner.clone()), now + TAKEOVER_CHECK);
            }
        }
    }

    /// Queues the siblings for which a plan or a write has changed anything.
    pub(super) fn update_listings(&mut self, owner: &Owner) {
        let Some((key, mut all)) = owner.service().and_then(|key| self.siblings.remove_entry(key)) else {
            return;
        };
        for (directory, sibling) in &mut all {
            let percent = self.shares.get(&key).and_then(|share| share.request.percent_in(directory));
            // It may be waiting for a leaf that a Service with a share is about to hand over.
            let is_its = |path: &ZnodePath| {
                sibling.planned.contains_key(path)
                    || self.ledger.holder(path) == Some(owner) && !sibling.deleting.contains(path)
            };
            let paths: Vec<_> = self.ledger.leaves_in(directory).filter(is_its).collect();
            let mut marks = percent.into_iter().flat_map(|percent| split(percent.marks(), paths.len()));
            let read = |path: &ZnodePath| {
                let mark = marks.next();
                let known =
                    sibling.planned.get(path).cloned().or_else(|| Provider::read(&self.roots, path, &[]));
                known.or_else(|| Provider::of_instance(&self.roots, path, mark))
            };
            let providers = paths.iter().filter_map(read).collect();
            // Only its next plan notes a lost leaf as missing.
            let is_repairing =
                !sibling.planned.is_empty() && self.ledger.has_lost(owner) && self.ledger.is_busy(owner);
            let is_pending = paths.is_empty()
                && (is_repairing || self.ledger.pending_creates(owner, directory).next().is_some());
            let listing = Some(SiblingListing { percent, providers, is_pending });
            if sibling.listing != listing
                && !(sibling.listing.is_some() && failpoints::is_active("ignores-sibling-change"))
            {
                sibling.listing = listing;
                self.observed(self.others_with_share(&key, directory));
            }
        }
        self.siblings.insert(key, all);
    }

    fn others_with_share(&self, key: &ServiceKey, directory: &ZnodePath) -> Vec<Owner> {
        let has_share = |other: &&ServiceKey| {
            self.shares.get(*other).is_some_and(|share| share.request.percent_in(directory).is_some())
        };
        self.directories.other_users(key, directory).filter(has_share).cloned().map(Owner::Service).collect()
    }
}
