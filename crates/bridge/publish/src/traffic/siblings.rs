//! What each Service lists in the directories in which another one has a share. The leaves of such *siblings* are no
//! foreign instances, and the ledger does not have their data.
//!
//! A sibling counts with the leaves that it has in ZooKeeper. If its plan counted, pods at 0 % would make way for
//! providers that ZooKeeper has refused.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use zoobridge_model::format::ramp::Ramp;
use zoobridge_model::format::seniority::Seniority;
use zoobridge_model::format::weighting::Weighting;
use zoobridge_model::owner::Owner;
use zoobridge_model::{ServiceKey, ZnodePath};

use super::Traffic;
use super::portions::split;
use crate::directories::Directories;
use crate::keep::KeepReason;
use crate::leaves::{Desired, Provider};
use crate::ledger::{Draft, Ledger, may_still_be_ready};
use crate::refusal::{Difference, ExportProblem, Refusal};
use crate::request::Percent;

/// By Service and directory.
pub(super) type Siblings = HashMap<ServiceKey, BTreeMap<ZnodePath, Sibling>>;

/// The providers in a directory that do not belong to the Service that is planned.
///
/// If two Services select the same pod, only one lists it: the one without a share, or else with the lower one.
#[derive(Debug, Default)]
pub(crate) struct Neighbors {
    /// Those of other clients and bridges.
    pub(crate) foreign: Vec<Provider>,
    /// Those of the Services that list a common pod.
    pub(crate) preceding: Vec<Provider>,
    /// Those of the Services that leave a common pod to this one.
    pub(crate) following: Vec<Provider>,
    /// The marks of the Services whose first znodes are about to be created.
    pub(crate) pending_marks: u64,
    /// The marks that other Services are about to restore; see [`missing_marks`].
    pub(crate) missing_marks: BTreeMap<ZnodePath, u64>,
}

/// One Service in one directory.
#[derive(Debug, Default)]
pub(super) struct Sibling {
    /// The leaves of its last plan, and the instances of earlier ones that it keeps.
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
    seniority: Option<Seniority>,
    providers: Vec<Provider>,
    /// Whether its first leaves are about to be created, as after the expiry of a session.
    is_pending: bool,
    /// Whether its pods are being written, or read back. Its old and its new leaves may both seem to exist, or neither.
    is_unconfirmed: bool,
    /// What its leaves lack of its share while its plan waits or is being written, as after it has removed a pod.
    missing_marks: BTreeMap<ZnodePath, u64>,
}

/// How long the last leaves of a Service wait for its siblings at most. A dead pod must go within 2 s.
const MAX_TAKEOVER: Duration = Duration::from_secs(1);
/// How often it is planned meanwhile.
const TAKEOVER_CHECK: Duration = Duration::from_millis(50);

/// The order in which Services with a share create their first leaves, after those without one. The first gets all calls for
/// a moment, so it is the one that asks for most of them, or else the oldest, which gets the rest. No two wait for each other.
fn creation_order(percent: Percent, seniority: Seniority) -> impl Ord {
    let has_majority = 2 * percent.marks() > Percent::ALL.marks();
    (Reverse(has_majority.then_some(percent)), seniority)
}

/// What the providers of a Service lack of its share, in each name and tag. The marks are noted at the path of one
/// provider that takes calls there, so they count only for the pods that compete with that one.
fn missing_marks(providers: &[Provider], share: Percent) -> BTreeMap<ZnodePath, u64> {
    let mut by_name = BTreeMap::<_, Vec<_>>::new();
    for provider in providers {
        by_name.entry((&provider.name, provider.tag())).or_default().push(provider);
    }
    let mark = |provider: &Provider| u64::from(provider.weighting.mark.unwrap_or_default());
    let missing_in = |providers: Vec<&Provider>| {
        // Pods without a mark are draining or at 0 %.
        let first = providers.iter().find(|one| mark(one) > 0 && !one.weighting.is_disabled)?;
        let listed: u64 = providers.iter().copied().map(mark).sum();
        let missing = u64::from(share.marks()).saturating_sub(listed);
        (missing > 0).then(|| (first.path.clone(), missing))
    };
    by_name.into_values().filter_map(missing_in).collect()
}

impl Traffic {
    /// The other providers in a directory in which a Service has this share; `None` while any is unknown.
    ///
    /// | a sibling | the result | the accident that this prevents |
    /// |---|---|---|
    /// | may exist, and has not been planned | `None` | A new leader gives a canary all calls. |
    /// | is writing its leaves, or reading them back | `None` | A part of its marks seems to be a smaller share. |
    /// | is about to create its first leaves, and comes first in [`creation_order`] | `None` | The smaller share gets all calls for a moment. |
    /// | is about to create them, and comes later | its marks count already | Pods at 0 % take over in between. |
    /// | has removed a pod, and not yet given its marks to the others | those marks still count | The same. |
    /// | has no share, or a lower one | it lists the pods that both select | A pod is listed twice, or by neither. |
    pub(super) fn neighbors(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
        (percent, seniority): (Percent, Seniority),
        ledger: &Ledger,
        directories: &Directories,
    ) -> Option<Neighbors> {
        // Until then, any Service may turn out to be a sibling.
        if !ledger.all_planned() && !failpoints::is_active("shares-before-siblings") {
            return None;
        }
        if directories.is_being_reweighted(directory) {
            return None;
        }
        let mut neighbors = Neighbors { foreign: directories.providers(directory)?, ..Neighbors::default() };
        for other in directories.other_users(key, directory) {
            let listing = self.siblings.get(other)?.get(directory)?.listing.as_ref()?;
            if listing.is_unconfirmed {
                return None;
            }
            if listing.is_pending {
                let (theirs, their_seniority) = listing.percent.zip(listing.seniority)?;
                if creation_order(theirs, their_seniority) < creation_order(percent, seniority) {
                    return None;
                }
                neighbors.pending_marks += u64::from(theirs.marks());
            }
            neighbors.missing_marks.extend(listing.missing_marks.clone());
            if (listing.percent, other) < (Some(percent), key) {
                neighbors.preceding.extend(listing.providers.iter().cloned());
            } else {
                neighbors.following.extend(listing.providers.iter().cloned());
            }
        }
        Some(neighbors)
    }

    /// The znodes that another Service lists in a directory.
    pub(super) fn listed_by(&self, other: &ServiceKey, directory: &ZnodePath) -> &[Provider] {
        let listing = self.siblings.get(other).and_then(|all| all.get(directory)?.listing.as_ref());
        listing.map_or(&[], |listing| &listing.providers)
    }

    /// Queues the siblings that have not been planned since this Service got its share in a directory.
    pub(super) fn request_siblings(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
        ledger: &mut Ledger,
        directories: &Directories,
    ) {
        for other in directories.other_users(key, directory) {
            if self.siblings.get(other).is_none_or(|known| !known.contains_key(directory)) {
                ledger.push(Owner::Service(other.clone()));
            }
        }
    }

    /// Records the plan of a Service for its siblings. [`Traffic::update_listings`] must follow.
    pub(crate) fn record_sibling(
        &mut self,
        key: &ServiceKey,
        desired: &mut Desired,
        ledger: &mut Ledger,
        directories: &Directories,
    ) {
        if self.shares.is_empty() && self.siblings.is_empty() {
            return;
        }
        let mut before = self.siblings.remove(key).unwrap_or_default();
        for directory in directories.shared_by(key) {
            if self.others_with_share(key, directory, directories).is_empty() {
                continue;
            }
            let mut sibling = before.remove(directory).unwrap_or_default();
            // A plan that waits has no instances, although they stay. If they counted differently then, each write of
            // another Service would make this one wait, and so cause the next write.
            sibling.planned.retain(|path, _| {
                self.roots.is_instance(path)
                    && ledger.holder(path).and_then(Owner::service) == Some(key)
                    && may_still_be_ready(desired, &self.roots, path)
                    && !failpoints::is_active("forgets-waiting-sibling")
            });
            for (path, leaf) in desired.leaves_in(directory) {
                let Some(mut provider) = leaf.provider(path, &self.roots) else { continue };
                // Ready pods must not make way for one that terminates.
                provider.weighting.is_disabled |=
                    desired.draining.keys().any(|endpoint| endpoint.host == provider.host);
                sibling.planned.insert(path.clone(), provider);
            }
            if directories.foreign(directory).is_some_and(|foreign| foreign.is_empty()) {
                // The pods of a sibling with a share lack their instances on purpose.
                desired.refusals.retain(|refusal| match refusal {
                    Refusal::Exports(ExportProblem::DiffersFromOthers(Difference::OnlyInstance(path, _))) => {
                        path != directory
                    }
                    _ => true,
                });
            }
            self.siblings.entry(key.clone()).or_default().insert(directory.clone(), sibling);
        }
        for directory in before.keys() {
            ledger.push_all(self.others_with_share(key, directory, directories));
        }
    }

    /// A common pod is no conflict if its holder has a share, since one of the two Services is about to give it up.
    pub(crate) fn expect_handovers(&self, owner: &Owner, ledger: &mut Ledger) {
        ledger.omit_conflicts(owner, |path, holder| {
            let share = holder.service().and_then(|key| self.shares.get(key));
            share
                .zip(path.parent())
                .is_some_and(|(share, directory)| share.request.percent_in(&directory).is_some())
        });
    }

    /// Postpones the deletion of a Service's last leaves in a directory until its siblings have taken over. Dubbo 3 fails
    /// calls for 5 s after it has seen an empty list. Returns when to plan the Service again, if it waits.
    ///
    /// | the leaves that it is to delete in a directory | they | the accident that this prevents |
    /// |---|---|---|
    /// | leave it others, or the name has a third provider | are deleted | The siblings only lower their weights, and dead pods get those calls. |
    /// | are the last of a name, and no sibling with a share is due or being written | are deleted | They wait for a takeover that does not come. |
    /// | have waited for [`MAX_TAKEOVER`], or this is a dry run | are deleted | A failing sibling keeps a dead pod listed. |
    /// | are the last of a name otherwise | wait | Consumers see an empty list. |
    pub(crate) fn await_siblings(
        &mut self,
        Draft { owner, changes, kept, .. }: &mut Draft,
        ledger: &mut Ledger,
        directories: &Directories,
        may_wait: bool,
        now: Duration,
    ) -> Option<Duration> {
        let key = owner.service()?;
        let mut emptied = Vec::new();
        for (directory, sibling) in self.siblings.get_mut(key).into_iter().flatten() {
            sibling.deleting = changes.gone.iter().filter(|path| path.is_below(directory)).cloned().collect();
            if !sibling.planned.is_empty() || sibling.deleting.is_empty() {
                sibling.emptied_at = None;
            } else if now < *sibling.emptied_at.get_or_insert(now) + MAX_TAKEOVER {
                emptied.push(directory.clone());
            }
        }
        if emptied.is_empty() || !may_wait {
            return None;
        }
        self.update_listings(owner, ledger, directories);
        let mut next_check = None;
        for directory in emptied {
            if self.others_with_share(key, &directory, directories).iter().any(|other| ledger.is_busy(other))
                && self.empties_a_name(key, &directory, directories)
            {
                let last = changes.gone.extract_if(.., |path| path.is_below(&directory));
                kept.extend(last.map(|path| (path, KeepReason::PendingCreate)));
                next_check = Some(now + TAKEOVER_CHECK);
            }
        }
        next_check
    }

    /// Whether the leaves that a Service is about to delete in a directory are the last ones of a name.
    fn empties_a_name(&self, key: &ServiceKey, directory: &ZnodePath, directories: &Directories) -> bool {
        let sibling = |key| self.siblings.get(key)?.get(directory);
        let foreign = directories.providers(directory).unwrap_or_default();
        let listings =
            directories.other_users(key, directory).filter_map(|other| sibling(other)?.listing.as_ref());
        let others = foreign.iter().chain(listings.flat_map(|listing| &listing.providers));
        let served: HashSet<_> =
            others.filter(|other| other.weighting.is_callable()).map(|other| &*other.name).collect();
        // The name of an instance is that of its directory.
        let name_of =
            |path| self.roots.registered(path, &[]).map_or(directory.name().to_owned(), |one| one.service);
        sibling(key).is_some_and(|own| own.deleting.iter().any(|path| !served.contains(&*name_of(path))))
    }

    /// Queues the siblings for which a plan or a write has changed anything.
    pub(crate) fn update_listings(&mut self, owner: &Owner, ledger: &mut Ledger, directories: &Directories) {
        let Some((key, mut all)) = owner.service().and_then(|key| self.siblings.remove_entry(key)) else {
            return;
        };
        let unconfirmed = ledger.unconfirmed_directories(&key);
        for (directory, sibling) in &mut all {
            let share = self.shares.get(&key);
            let percent = share.and_then(|share| share.request.percent_in(directory));
            let seniority = percent.and(share).and_then(|share| share.seniority);
            let is_split = share.is_some_and(|share| share.request.record.split.is_some());
            // It may be waiting for a leaf that a Service with a share is about to hand over.
            let is_its = |path: &ZnodePath| {
                sibling.planned.contains_key(path)
                    || ledger.holder(path) == Some(owner) && !sibling.deleting.contains(path)
            };
            let paths: Vec<_> = ledger.leaves_in(directory).filter(is_its).collect();
            let mut marks = percent.into_iter().flat_map(|percent| split(percent.marks(), paths.len()));
            let read = |path: &ZnodePath| {
                let portion = ledger.leaf(path).and_then(|owned| owned.portion);
                let weighting = if is_split {
                    // Its groups differ, and the stable pods may have no mark.
                    portion
                        .zip(seniority)
                        .map(|(portion, seniority)| portion.weighting(seniority))
                        .unwrap_or_default()
                } else {
                    let known =
                        percent.and(portion).filter(|_| !failpoints::is_active("forgets-waiting-sibling"));
                    let weight = known.map(|portion| portion.weight);
                    Weighting { weight, mark: marks.next(), seniority, ..Weighting::default() }
                };
                let known =
                    sibling.planned.get(path).cloned().or_else(|| Provider::read(&self.roots, path, &[]));
                // No plan of a new leader may have had the instances yet. The others must still warm up along with them.
                let ramp = ledger.leaf(path).and_then(|owned| Ramp::new(owned.first_ready_ms, None));
                known.or_else(|| {
                    Some(Provider { ramp, ..Provider::of_instance(&self.roots, path, weighting)? })
                })
            };
            let providers = Vec::from_iter(paths.iter().filter_map(read));
            let is_behind = self.plan_waits(&key) || ledger.is_being_written(owner);
            // The marks of a split follow its table. Those that ZooKeeper has refused would count during each retry.
            let missing_marks = percent
                .filter(|_| is_behind && !is_split && !ledger.has_refused_write(owner))
                .map(|percent| missing_marks(&providers, percent))
                .unwrap_or_default();
            // Only its next plan notes a lost leaf as missing.
            let is_repairing = !sibling.planned.is_empty() && ledger.has_lost(owner) && ledger.is_busy(owner);
            let gains_pods = ledger.pending_creates(owner, directory).next().is_some();
            let is_pending = paths.is_empty() && (is_repairing || gains_pods);
            // While its pods change, the marks of those that stay are not its share. None may stay.
            let loses_pods = !sibling.deleting.is_empty();
            let had_pods = loses_pods || !paths.is_empty();
            let will_have_pods = gains_pods || !paths.is_empty();
            let is_redividing = percent.is_some()
                && ledger.is_being_written(owner)
                && (loses_pods || gains_pods)
                && had_pods
                && will_have_pods;
            let is_unconfirmed = unconfirmed.contains(directory) || is_redividing;
            let listing = Some(SiblingListing {
                percent,
                seniority,
                providers,
                is_pending,
                is_unconfirmed,
                missing_marks,
            });
            if sibling.listing != listing
                && !(sibling.listing.is_some() && failpoints::is_active("ignores-sibling-change"))
            {
                sibling.listing = listing;
                for other in self.others_with_share(&key, directory, directories) {
                    self.queue_for_other_providers(other, ledger);
                }
            }
        }
        self.siblings.insert(key, all);
    }

    fn others_with_share(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
        directories: &Directories,
    ) -> Vec<Owner> {
        let has_share = |other: &&ServiceKey| {
            self.shares.get(*other).is_some_and(|share| share.request.percent_in(directory).is_some())
        };
        directories.other_users(key, directory).filter(has_share).cloned().map(Owner::Service).collect()
    }
}

#[cfg(test)]
mod tests;
