//! The bridge's state as a pure value: which owner holds which leaf, and which leaves are dirty and must be read
//! back.
//!
//! ```text
//!   diff ─▶ Draft ─▶ record ─▶ Change ─▶ written ─┐
//!   events, lists, lost responses ──dirty─────────┴──(read back)──▶ on_read ─▶ Services to plan again
//! ```
//!
//! The ledger is level-triggered: an event never sets the state of a znode, it only marks the znode dirty. It follows
//! four rules:
//! - A leaf has at most one holder, the Service or group that publishes it. Other owners that want it wait.
//! - Events about a leaf that is being written do not change its cached state. The leaf is read back after the write.
//! - Only one read of a leaf is in flight at a time. If the leaf changes during the read, the result is discarded.
//! - Every change leads to a new plan, and a plan without changes causes no write.

mod audit;
mod batch;
mod cause;
mod coalesce;
mod diff;
mod draft;
mod holders;
mod limit;
mod missing;
mod order;
mod orphans;
mod outcome;
mod owned;
mod pending_creates;
mod policy;
mod postponed;
mod server_set_delay;
mod service_state;
#[cfg(test)]
mod tests;

pub use audit::Audit;
pub use batch::{Op, Stage, Step, Steps, steps, steps_with_server_sets};
pub use cause::{Because, Cause, Evidence, causes};
pub use coalesce::{Coalescer, MAX_WINDOW};
pub(crate) use diff::may_still_be_ready;
pub use diff::{Changes, WrittenLeaf, diff};
pub(crate) use draft::Draft;
pub(crate) use limit::Limits;
pub(crate) use order::Reweighting;
pub use outcome::{End, Outcome};
pub use owned::{
    DirtyZnode, ForeignZnode, Inherited, InheritedLeaves, LeafLists, Owned, ReadResult, unreadable_stat,
};
pub use postponed::Postponed;
pub use service_state::ServiceState;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use litemap::LiteMap;
use zk_wire::ids::SessionId;
use zoobridge_model::compact_path::{CompactPath, PathKey};
use zoobridge_model::format::dubbo::rule_item::is_configuration_rule;
use zoobridge_model::format::dubbo::weight_rule::{is_rule, is_rule_directory};
use zoobridge_model::format::{Format, first_ready_by_name, without_query};
use zoobridge_model::owner::Owner;
use zoobridge_model::queue::{Backoff, WorkQueue};
use zoobridge_model::{Host, MemberSource, RequiredContent, ServiceKey, SharedZnode, ZnodePath};

use crate::leaves::{FirstReady, StayingHosts};
use crate::refusal::{Refusal, TrafficProblem};
use crate::roots::Roots;

/// The bridge's state.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    roots: Roots,
    /// The directories of groups, each with the source of its members.
    groups: BTreeMap<ZnodePath, Owner>,
    /// There may be hundreds of thousands. The boxes save memory, since many slots in a BTreeMap are empty. The other
    /// collections of [`CompactPath`]s hold clones of these keys.
    leaves: TrackedLeaves,
    /// Leaves of ours that need a holder before the next plan.
    orphans: BTreeSet<CompactPath>,
    /// The number of leaves that are ours.
    ours: usize,
    /// The number of leaf reads in flight.
    reading: usize,
    /// The Services that want a leaf that is not theirs.
    waiting: BTreeMap<CompactPath, BTreeSet<Owner>>,
    owners: BTreeMap<Owner, OwnerState>,
    /// Shared znodes that are up to date, with the Services that want them. Most have one.
    shared_znodes: BTreeMap<SharedZnode, LiteMap<Owner, ()>>,
    /// The owners to plan. An owner is in flight while its change is written.
    queue: WorkQueue<Owner>,
    order: order::PlanOrder,
    /// Dirty leaves, except those with a write or read in flight.
    dirty_paths: BTreeSet<CompactPath>,
    /// The session that wrote each of these leaves and lost the response.
    via: BTreeMap<CompactPath, SessionId>,
    /// Services of the initial list that have not been planned yet. `None` before that list is complete.
    unplanned: Option<BTreeSet<Owner>>,
    /// Leaves that were lost through no action of ours, by the Service that had them. Kept until its next plan.
    /// A leaf has no cause if our own write may explain its change.
    lost: BTreeMap<Owner, BTreeMap<CompactPath, Option<Cause>>>,
    /// Whether the sessions' own lists of ephemerals must be compared with the ledger.
    wants_lists: bool,
    /// Groups that must not create the znode of a new Lease holder yet, because a restore may have brought back the
    /// previous holder. Set after a lost connection, and cleared when the ephemeral znodes of all sessions are listed.
    awaiting_lists: Option<BTreeSet<Owner>>,
    /// For each owner with pending creates, their directories and the other owners whose deletions wait there.
    awaiting_creates: BTreeMap<Owner, BTreeSet<(ZnodePath, Owner)>>,
    /// The leaves that only the audit has made dirty, by their holder, if that has not been planned since. No plan has
    /// omitted them, so their reads need to cause one only if they find a change.
    audited_unnoticed: BTreeMap<Owner, BTreeSet<CompactPath>>,
    /// Incremented for each write and whenever a leaf is marked dirty.
    generation: u32,
}

type TrackedLeaves = BTreeMap<CompactPath, Box<TrackedLeaf>>;

/// A leaf that we have, want or must read back. It takes 64 bytes; what few leaves need is in maps of the ledger.
#[derive(Debug, Default)]
struct TrackedLeaf {
    cached: Cached,
    holder: Option<Arc<Owner>>,
    writing: bool,
    /// Whether the leaf is dirty: its state is unknown until it is read back.
    dirty: bool,
    read_reason: ReadReason,
    /// Whether a read is in flight.
    reading: bool,
    /// The generation of the last write or dirty mark. A read that began before it is discarded.
    generation: u32,
}

/// Why a dirty leaf is read back. That decides who has made a change that the read finds.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum ReadReason {
    #[default]
    Event,
    /// An audit requested the read, without any event about the leaf.
    Audit,
    /// The result of our own write is unknown. That write causes events too.
    OwnWrite,
}

/// The cached state of a znode.
#[derive(Debug, Default, PartialEq, Eq)]
enum Cached {
    #[default]
    Nothing,
    Ours(Owned),
    /// It is foreign; the string describes the owner.
    Foreign(String),
}

/// The ledger's state for one owner.
#[derive(Debug, Default)]
struct OwnerState {
    /// The leaves that it holds.
    leaves: BTreeSet<CompactPath>,
    /// The leaves that it wants and that have another owner.
    waits: BTreeSet<CompactPath>,
    /// The leaves of its ready endpoints that consumers cannot see yet.
    missing: BTreeSet<CompactPath>,
    /// Further such leaves, whose creates are coalesced. That is intended, so it does not count against the error budget.
    coalesced: BTreeSet<CompactPath>,
    shared_znodes: Box<[SharedZnode]>,
    /// From the last plan; see `Desired::undetermined`.
    undetermined: BTreeMap<Format, StayingHosts>,
    /// The refusals of the last plan and of the last write, and those last reported.
    planned: BTreeSet<Refusal>,
    written: BTreeSet<Refusal>,
    reported: BTreeSet<Refusal>,
    /// The uid of the Service, and whether it has changed since the last report.
    uid: Option<Arc<str>>,
    is_recreated: bool,
}

/// A change to write for one Service.
#[derive(Debug, PartialEq, Eq)]
pub struct OwnerChange {
    /// What to create, update and delete.
    pub changes: Changes,
    /// The leaves that the Service holds.
    pub held: BTreeMap<ZnodePath, Owned>,
    /// The leaves that it had and that were lost through no action of ours.
    pub lost: BTreeMap<ZnodePath, Cause>,
    /// The directories of the changes that are ServerSets.
    pub server_sets: BTreeSet<ZnodePath>,
}

/// The result for one leaf in a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Settled {
    /// It exists and is ours.
    Ours(Owned),
    /// It does not exist any more.
    Gone,
    /// It differs from the cached state: there is an unknown znode, or ours is missing.
    Moved,
    /// It was written, but the response has no stat, as before ZooKeeper 3.7.2 and 3.8.2.
    WithoutStat,
    /// The response to this session was lost.
    Unknown(SessionId),
}

/// How the bridge learned that another writer has changed one of its leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Drift {
    /// A watch reported the change.
    Reported,
    /// An audit found the change, and no watch had reported it.
    Unreported,
}

/// A leaf to read back.
#[derive(Debug, PartialEq, Eq)]
pub struct LeafRead {
    pub(crate) dirty: DirtyZnode,
    generation: u32,
}

/// Numbers for the status and the metrics.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Counts {
    /// The Services that hold leaves.
    pub services: usize,
    /// The leaves that groups hold.
    pub members: usize,
    /// The leaves of ours that exist.
    pub znodes: usize,
    /// The owners with a reported refusal.
    pub refused: usize,
    /// The plans, writes and reads that are queued or in flight.
    pub pending: usize,
    /// The leaves of ready endpoints that consumers cannot see.
    pub missing: usize,
}

/// The backoff after an incomplete write.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(200), Duration::from_secs(30));

impl OwnerState {
    /// Whether ZooKeeper has refused a leaf or a shared znode of its last write. A refused rule is only a warning.
    fn has_refused_write(&self) -> bool {
        !self.written.iter().all(Refusal::is_warning)
    }

    /// Whether this warning says that pods have taken over a directory in which they are still missing.
    fn is_unwritten_takeover(&self, refusal: &Refusal) -> bool {
        let Refusal::Traffic(TrafficProblem::TakenOver(directory)) = refusal else { return false };
        self.missing.iter().any(|path| path.directory().strip_suffix('/') == Some(directory.as_str()))
    }

    /// Whether it holds an instance znode. A rule is none.
    fn has_instances(&self) -> bool {
        self.leaves.iter().any(|path| !is_rule_directory(path.directory()) || !is_rule(path.expand().name()))
    }
}

impl TrackedLeaf {
    /// Replaces the cached state of the leaf, and returns the previous one. `ours` counts the leaves that are ours.
    fn becomes(&mut self, cached: Cached, ours: &mut usize) -> Cached {
        *ours += usize::from(matches!(cached, Cached::Ours(_)));
        *ours -= usize::from(matches!(self.cached, Cached::Ours(_)));
        std::mem::replace(&mut self.cached, cached)
    }
}

impl Ledger {
    /// Starts with the leaves that an earlier leader left in the sessions.
    pub(crate) fn new(roots: Roots, inherited: InheritedLeaves) -> Self {
        let leaf = |owned| Box::new(TrackedLeaf { cached: Cached::Ours(owned), ..TrackedLeaf::default() });
        let leaves: BTreeMap<_, _> = inherited.into_iter().map(|(path, owned)| (path, leaf(owned))).collect();
        Ledger { roots, ours: leaves.len(), leaves, ..Ledger::default() }
    }

    /// Sets the directories of groups, each with the source of its members. The source holds the members that an
    /// earlier leader has left, so that its first plan can replace them.
    pub(crate) fn with_groups(self, groups: BTreeMap<ZnodePath, Owner>) -> Self {
        let mut ledger = Ledger { groups, ..self };
        let members =
            ledger.leaves.keys().filter_map(|path| Some((path.clone(), ledger.source_of(path)?.clone())));
        for (path, source) in members.collect::<Vec<_>>() {
            ledger.set_holder(&path, source);
        }
        ledger
    }

    /// The source of a group's member at this path.
    fn source_of(&self, path: &CompactPath) -> Option<&Owner> {
        let directory = path.directory();
        self.groups.get(directory.strip_suffix('/').filter(|rest| !rest.is_empty()).unwrap_or(directory))
    }

    /// The initial list of Services is complete.
    pub(crate) fn synced(&mut self, services: &BTreeSet<Owner>) {
        self.unplanned = Some(services.clone());
        self.assign_inherited_rules();
        self.settle_inheritance();
    }

    /// Whether each Service of the initial list has been planned.
    pub(crate) fn all_planned(&self) -> bool {
        self.unplanned.as_ref().is_some_and(BTreeSet::is_empty)
    }

    /// Whether this Service of the initial list has not been planned yet.
    pub(crate) fn is_unplanned(&self, key: &ServiceKey) -> bool {
        self.unplanned.as_ref().is_some_and(|unplanned| unplanned.contains(&Owner::Service(key.clone())))
    }

    /// A write of this owner has completed. If it was incomplete, it is retried after a backoff from `failed_at`.
    /// `is_live` says which sessions are in the pool.
    pub(crate) fn written(
        &mut self,
        owner: &Owner,
        shared_znodes: BTreeSet<SharedZnode>,
        settled: &BTreeMap<ZnodePath, Settled>,
        refusals: BTreeSet<Refusal>,
        failed_at: Option<Duration>,
        is_live: impl Fn(SessionId) -> bool,
    ) {
        for shared_znode in shared_znodes {
            let users = self.shared_znodes.entry(shared_znode).or_insert_with(|| LiteMap::with_capacity(1));
            users.insert(owner.clone(), ());
        }
        self.queue.finish(owner);
        // The retry would otherwise wait for the session, and be sent before the ledger learns that it was resumed.
        if failed_at.is_some() && refusals.is_empty() && matches!(owner, Owner::Group(MemberSource::Lease(_)))
        {
            self.require_lists();
        }
        let Some(state) = self.owners.get_mut(owner) else { return };
        state.written = refusals.into_iter().map(Refusal::without_query).collect();
        match failed_at {
            Some(now) => drop(self.queue.retry(owner.clone(), BACKOFF, now)),
            None => self.queue.succeeded(owner),
        }
        for path in state.leaves.clone() {
            let Some(leaf) = self.leaves.get_mut(&path).filter(|leaf| leaf.writing) else { continue };
            leaf.writing = false;
            let settled = settled.get(&path.expand());
            if matches!(
                settled,
                Some(Settled::Ours(_) | Settled::Gone | Settled::Moved | Settled::WithoutStat)
            ) && let Some(lost) = self.lost.get_mut(owner)
            {
                lost.remove(&path);
            }
            match settled {
                Some(Settled::Ours(owned)) if is_live(owned.session) => {
                    leaf.becomes(Cached::Ours(*owned), &mut self.ours);
                }
                // The session expired before the response arrived.
                Some(Settled::Ours(_)) => {
                    leaf.becomes(Cached::Nothing, &mut self.ours);
                    self.queue.push(owner.clone(), true);
                }
                Some(Settled::Gone) => {
                    leaf.becomes(Cached::Nothing, &mut self.ours);
                    // The leaf was marked dirty by the event of this same delete.
                    leaf.dirty = false;
                    leaf.read_reason = ReadReason::Event;
                }
                Some(Settled::Moved) => leaf.dirty = true,
                Some(Settled::WithoutStat) => {
                    leaf.dirty = true;
                    leaf.read_reason = ReadReason::OwnWrite;
                }
                Some(Settled::Unknown(session)) => {
                    leaf.dirty = true;
                    leaf.read_reason = ReadReason::OwnWrite;
                    self.via.insert(path.clone(), *session);
                }
                // This op was not applied.
                None => {}
            }
            self.settle(&path);
        }
        self.note_written(owner);
        self.resume_deletions(owner);
        let leaves = || self.owners.get(owner).into_iter().flat_map(|state| &state.leaves);
        let is_dirty = |path: &CompactPath| self.leaves.get(path).is_some_and(|leaf| leaf.dirty);
        // The Service may now hand over leaves that have been replaced. If one is dirty, its read triggers a plan. An
        // earlier plan would rewrite the leaf, and so keep it dirty forever.
        if failed_at.is_none()
            && leaves().any(|path| self.waiting.contains_key(path))
            && !leaves().any(is_dirty)
        {
            self.push(owner.clone());
        }
    }

    /// Queues these owners for a plan.
    pub(crate) fn push_all(&mut self, owners: impl IntoIterator<Item = Owner>) {
        owners.into_iter().for_each(|owner| self.push(owner));
    }

    /// When the next backoff ends.
    pub(crate) fn deadline(&self) -> Option<Duration> {
        self.queue.deadline()
    }

    /// Queues the owners whose backoff has ended.
    pub(crate) fn retry_due(&mut self, now: Duration) {
        while let Some(owner) = self.queue.deadlines().pop_due(now) {
            self.push_retry(owner);
        }
    }

    /// A znode in one of our directories, or a shared znode, was deleted. In most cases we did it ourselves.
    pub(crate) fn deleted(&mut self, path: &str) {
        for shared_znode in self.shared_znodes_at(path).cloned().collect::<Vec<_>>() {
            let users = self.shared_znodes.remove(&shared_znode).unwrap_or_default();
            users.into_iter().for_each(|(owner, ())| self.push(owner));
        }
        self.retry_rule_item(path);
        self.mark_dirty(&path);
    }

    /// Plans the owners again that could not add their items to the configuration rule at this path.
    fn retry_rule_item(&mut self, path: &str) {
        if !is_configuration_rule(path) {
            return;
        }
        let is_about_it = |refusal: &Refusal| matches!(refusal, Refusal::Traffic(TrafficProblem::RuleItem(rule, _)) if rule.as_str() == path);
        let refused = self.owners.iter().filter(|(_, state)| state.written.iter().any(is_about_it));
        let refused = Vec::from_iter(refused.map(|(owner, _)| owner.clone()));
        self.push_all(refused);
    }

    fn shared_znodes_at(&self, path: &str) -> impl Iterator<Item = &SharedZnode> + use<'_> {
        // A directory comes before other shared znodes at the same path.
        let first = ZnodePath::new(path).ok().map(SharedZnode::directory);
        let from = first.into_iter().flat_map(|first| {
            self.shared_znodes
                .range(first.clone()..)
                .take_while(move |(shared_znode, _)| shared_znode.path == first.path)
        });
        from.map(|(shared_znode, _)| shared_znode)
    }

    /// The data of a znode in one of our directories, or of a shared znode, has changed.
    pub(crate) fn changed(&mut self, path: &str) {
        self.retry_rule_item(path);
        // Directories may hold any data.
        if self
            .shared_znodes_at(path)
            .next()
            .is_some_and(|shared_znode| shared_znode.holds != RequiredContent::Anything)
        {
            self.deleted(path);
        }
        if self
            .leaves
            .get(path.key())
            .is_some_and(|leaf| leaf.writing || matches!(leaf.cached, Cached::Ours(_)))
        {
            self.mark_dirty(&path);
        }
    }

    /// A directory is watched and has these children. A persistent leaf that was deleted between the takeover and the
    /// watch is in no event and in no session's list.
    pub(crate) fn directory_listed(&mut self, directory: &ZnodePath, names: &[String]) {
        if failpoints::is_active("trusts-inherited-statics") {
            return;
        }
        let persistent =
            ours_in(&self.leaves, directory).filter(|(_, owned)| owned.session == SessionId::NONE);
        let paths: Vec<_> = persistent.map(|(path, _)| path.expand()).collect();
        let mut missing: BTreeMap<_, _> = paths.iter().map(|path| (path.name(), path)).collect();
        for name in names {
            missing.remove(name.as_str());
        }
        missing.into_values().for_each(|path| self.mark_dirty(path.key()));
    }

    /// Events may have been lost, so everything must be read back.
    pub(crate) fn gap(&mut self) {
        self.wants_lists = true;
        let paths: Vec<_> = self.leaves.keys().cloned().collect();
        paths.iter().for_each(|path| self.mark_dirty(path));
        for (_, users) in std::mem::take(&mut self.shared_znodes) {
            users.into_iter().for_each(|(owner, ())| self.push(owner));
        }
    }

    /// A session is attached again, so writes that waited for it can be retried.
    pub(crate) fn resumed(&mut self) {
        self.require_lists();
        self.retry_now();
    }

    /// Publishes no new holder of a Lease until the sessions' lists are read. A restore may have revived an old one.
    pub(crate) fn require_lists(&mut self) {
        self.wants_lists = true;
        if !failpoints::is_active("ignores-restored-holder") {
            self.awaiting_lists.get_or_insert_default();
        }
    }

    /// A session has expired, and all its leaves are deleted.
    pub(crate) fn expired(&mut self, session: SessionId) {
        self.via.retain(|_, via| *via != session);
        let mut orphaned = BTreeSet::new();
        for (path, leaf) in &mut self.leaves {
            if matches!(leaf.cached, Cached::Ours(owned) if owned.session == session) {
                leaf.becomes(Cached::Nothing, &mut self.ours);
                orphaned.insert(path.clone());
            }
        }
        for path in orphaned {
            let Some(leaf) = self.leaves.get(&path) else { continue };
            let holder = leaf.holder.as_deref().cloned();
            let writing = leaf.writing;
            if !writing {
                self.settle(&path);
            }
            // If the leaf is being written, the Service is planned again after that write.
            if let Some(holder) = holder {
                self.lost.entry(holder.clone()).or_default().insert(path, Some(Cause::SessionExpired));
                self.push(holder);
            }
        }
        self.retry_now();
    }

    /// Marks a leaf dirty by calling `mark`. Unless an event is already being handled for the leaf, a change that the
    /// read finds counts as unreported.
    fn unreported(&mut self, path: &dyn PathKey, mark: impl FnOnce(&mut Self)) {
        let is_quiet = |leaf: &TrackedLeaf| !leaf.dirty && !leaf.writing && !leaf.reading;
        let is_audited =
            self.leaves.get(path).is_some_and(|leaf| leaf.read_reason == ReadReason::Audit || is_quiet(leaf));
        mark(self);
        if is_audited && let Some(leaf) = self.leaves.get_mut(path) {
            leaf.read_reason = ReadReason::Audit;
        }
    }

    /// Compares the sorted leaves of each session, as listed a moment ago, with the ledger. Differences are read back.
    pub(crate) fn listed(&mut self, lists: BTreeMap<SessionId, Vec<CompactPath>>) {
        // The leaves are sorted too, so one pass finds all differences.
        let mut unmatched: BTreeMap<_, _> =
            lists.iter().map(|(session, paths)| (*session, &paths[..])).collect();
        let mut missing = Vec::new();
        let mut unknown = Vec::new();
        for (path, leaf) in &self.leaves {
            let Cached::Ours(Owned { session, .. }) = leaf.cached else { continue };
            let Some(rest) = unmatched.get_mut(&session) else { continue };
            while let Some(before) = rest.first().filter(|first| *first < path) {
                unknown.push((session, before.clone()));
                rest.split_off_first();
            }
            if rest.first() == Some(path) { *rest = &rest[1..] } else { missing.push(path.clone()) }
        }
        for (session, rest) in unmatched {
            unknown.extend(rest.iter().map(|path| (session, path.clone())));
        }
        for path in &missing {
            self.unreported(path, |ledger| ledger.mark_dirty(path));
        }
        for (session, path) in unknown {
            if self.roots.format_of(&path.expand()).is_some() || self.source_of(&path).is_some() {
                let leaf = self.leaves.entry(path.clone()).or_default();
                self.via.entry(path.clone()).or_insert(session);
                if leaf.holder.is_none()
                    && let Some(source) = self.source_of(&path).cloned()
                {
                    self.set_holder(&path, source);
                }
                self.mark_dirty(&path);
            }
        }
        // While a request is pending, these lists may be older than the lost connection.
        if !self.wants_lists {
            self.awaiting_lists.take().into_iter().flatten().for_each(|owner| self.push(owner));
        }
    }

    /// Whether the sessions' lists are needed. Resets the request.
    pub(crate) fn take_wants_lists(&mut self) -> bool {
        std::mem::take(&mut self.wants_lists)
    }

    /// Requests the sessions' lists, again if reading them failed.
    pub(crate) fn want_lists(&mut self) {
        self.wants_lists = true;
    }

    /// Takes up to `limit` leaves to read back. Each is returned once until [`Ledger::on_read`].
    pub(crate) fn take_pending_reads(&mut self, limit: usize) -> Vec<LeafRead> {
        let mut pending_reads = Vec::new();
        while pending_reads.len() < limit
            && let Some(path) = self.dirty_paths.pop_first()
        {
            let Some(leaf) = self.leaves.get_mut(&path) else { continue };
            leaf.reading = true;
            self.reading += 1;
            let believed = if let Cached::Ours(owned) = leaf.cached { Some(owned) } else { None };
            let via = self.via.get(&path).copied();
            let dirty = DirtyZnode { path: path.expand(), believed, via, wants_data: false };
            pending_reads.push(LeafRead { dirty, generation: leaf.generation });
        }
        pending_reads
    }

    /// A read has failed, or its result is outdated. The leaf is read again if it is still dirty.
    pub(crate) fn discard_read(&mut self, path: &ZnodePath) {
        let Some((path, leaf)) = entry_mut(&mut self.leaves, path) else { return };
        let path = path.clone();
        self.reading -= usize::from(std::mem::take(&mut leaf.reading));
        self.queue_dirty(&path);
        self.drop_if_idle(&path);
    }

    /// Processes the result of a read. Returns a value if another writer has changed one of our leaves.
    pub(crate) fn on_read(&mut self, read: &LeafRead, result: ReadResult) -> Option<Drift> {
        let (path, leaf) = entry_mut(&mut self.leaves, &read.dirty.path)?;
        let path = &path.clone();
        let found = match result {
            _ if leaf.writing || leaf.generation != read.generation => None,
            ReadResult::Failed => None,
            ReadResult::Absent => Some(Cached::Nothing),
            ReadResult::Ours(owned) => Some(Cached::Ours(owned)),
            ReadResult::Theirs(foreign) => Some(Cached::Foreign(foreign.whose)),
        };
        let Some(found) = found else {
            self.discard_read(&read.dirty.path);
            return None;
        };
        self.reading -= usize::from(std::mem::take(&mut leaf.reading));
        leaf.dirty = false;
        self.via.remove(path);
        let drift = match std::mem::take(&mut leaf.read_reason) {
            ReadReason::Event => Some(Drift::Reported),
            ReadReason::Audit => Some(Drift::Unreported),
            ReadReason::OwnWrite => None,
        };
        let before = leaf.becomes(found, &mut self.ours);
        let is_changed = before != leaf.cached;
        let holder = leaf.holder.as_deref().cloned();
        let was_ours = is_changed && matches!(before, Cached::Ours(_));
        self.settle(path);
        // While the leaf was dirty, the plan omitted it. Plan the Service again.
        if let Some(holder) = holder {
            let is_unnoticed =
                self.audited_unnoticed.get_mut(&holder).is_some_and(|paths| paths.remove(path));
            if is_unnoticed && !is_changed && drift == Some(Drift::Unreported) {
                return None;
            }
            if was_ours {
                let cause = drift.is_some().then_some(Cause::Repaired);
                self.lost.entry(holder.clone()).or_default().insert(path.clone(), cause);
            }
            self.push(holder);
        }
        drift.filter(|_| was_ours)
    }

    /// Records the uid of a Service. Returns whether it had another one.
    pub(crate) fn replace_uid(&mut self, owner: Owner, uid: &Arc<str>) -> bool {
        let state = self.owners.entry(owner).or_default();
        let is_recreated = state.uid.replace(Arc::clone(uid)).is_some_and(|before| before != *uid);
        state.is_recreated |= is_recreated;
        is_recreated
    }

    /// Whether the last report of this owner had a refusal.
    pub(crate) fn is_refused(&self, owner: &Owner) -> bool {
        self.owners.get(owner).is_some_and(|state| !state.reported.is_empty())
    }

    /// The refusals reported last and the current ones, if they differ or the Service was re-created.
    pub(crate) fn report(&mut self, owner: &Owner) -> Option<(BTreeSet<Refusal>, BTreeSet<Refusal>)> {
        let state = self.owners.get_mut(owner)?;
        let mut now: BTreeSet<_> = state.planned.union(&state.written).cloned().collect();
        now.retain(|refusal| state.reported.contains(refusal) || !state.is_unwritten_takeover(refusal));
        if !std::mem::take(&mut state.is_recreated) && now == state.reported {
            // Frees the paths of an earlier plan.
            state.reported = now;
            return None;
        }
        Some((std::mem::replace(&mut state.reported, now.clone()), now))
    }

    /// Whether this leaf is ours, or is dirty.
    pub(crate) fn has(&self, path: &ZnodePath) -> bool {
        self.leaves.get(path.key()).is_some_and(|leaf| leaf.dirty || matches!(leaf.cached, Cached::Ours(_)))
    }

    /// Whether ZooKeeper has acknowledged this leaf, and nothing has happened to it since.
    pub(crate) fn is_settled(&self, path: &ZnodePath) -> bool {
        let is_settled =
            |leaf: &TrackedLeaf| !leaf.writing && !leaf.dirty && matches!(leaf.cached, Cached::Ours(_));
        self.leaves.get(path.key()).is_some_and(|leaf| is_settled(leaf))
    }

    /// Why this leaf of a Service cannot be written, as of the last plan and the last write.
    pub(crate) fn refusal_of(&self, owner: &Owner, path: &ZnodePath) -> Option<&Refusal> {
        let state = self.owners.get(owner)?;
        let forms = [path.as_str(), without_query(path.as_str())];
        let mut refusals = state.planned.union(&state.written);
        refusals.find(|refusal| refusal.path().is_some_and(|refused| forms.contains(&refused.as_str())))
    }

    /// Whether we have any leaf in this directory.
    pub(crate) fn has_any_in(&self, directory: &ZnodePath) -> bool {
        ours_in(&self.leaves, directory).next().is_some()
    }

    /// When the hosts of our leaves in this directory were first seen ready, according to those leaves.
    pub(crate) fn first_ready(&self, directory: &ZnodePath) -> FirstReady {
        let mut all = FirstReady::new();
        for (path, owned) in ours_in(&self.leaves, directory) {
            let path = path.expand();
            let Some((_, host)) = self.roots.endpoint_of(&path) else { continue };
            let first = first_ready_by_name(path.name()).or(owned.first_ready_ms).unwrap_or(0);
            all.entry(host).and_modify(|known| *known = first.min(*known)).or_insert(first);
        }
        all
    }

    /// The format, host and holder of our leaves in this directory.
    pub(crate) fn hosts_in(
        &self,
        directory: &ZnodePath,
    ) -> impl Iterator<Item = (Format, Host, Option<&Owner>)> + use<'_> {
        ours_in(&self.leaves, directory).filter_map(|(path, _)| {
            let (format, host) = self.roots.endpoint_of(&path.expand())?;
            Some((format, host, self.leaves.get(path)?.holder.as_deref()))
        })
    }

    /// The host of each leaf.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = Host> {
        self.leaves.keys().filter_map(|path| Some(self.roots.endpoint_of(&path.expand())?.1))
    }

    /// Whether we have this leaf.
    pub(crate) fn is_ours(&self, path: &str) -> bool {
        self.owned(&path).is_some()
    }

    /// Our leaf at this path.
    pub(crate) fn leaf(&self, path: &ZnodePath) -> Option<Owned> {
        self.owned(path.key())
    }

    /// The owner that holds this leaf. An inherited one has none until it is claimed.
    pub(crate) fn holder(&self, path: &ZnodePath) -> Option<&Owner> {
        self.leaves.get(path.key())?.holder.as_deref()
    }

    fn owned(&self, path: &dyn PathKey) -> Option<Owned> {
        match self.leaves.get(path)?.cached {
            Cached::Ours(owned) => Some(owned),
            _ => None,
        }
    }

    /// Whether the event that this znode was created needs no read, because the znode is ours or we are creating it.
    pub(crate) fn expects(&self, path: &str) -> bool {
        self.leaves.get(path.key()).is_some_and(|leaf| match leaf.cached {
            Cached::Nothing => leaf.writing,
            Cached::Ours(_) => !leaf.writing,
            Cached::Foreign(_) => false,
        })
    }

    /// Forgets a Service that no longer exists, once it has no leaves.
    pub(crate) fn forget(&mut self, owner: &Owner) {
        if self.owners.get(owner).is_some_and(|state| state.leaves.is_empty())
            && !self.queue.is_in_flight(owner)
        {
            for path in self.stop_waiting(owner) {
                self.drop_if_idle(&path);
            }
            self.use_shared_znodes(owner, &BTreeSet::new());
            self.owners.remove(owner);
            self.queue.succeeded(owner);
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        let retries = self.queue.failing().filter(|owner| !self.queue.is_in_flight(owner)).count();
        // Coalesced changes do not count. Under sustained churn some always wait, although the bridge is not behind.
        let waiting = retries
            + self.order.reviews.queued()
            + self.order.last.len()
            + self.order.places.len()
            + self.orphans.len()
            + self.awaiting_lists.as_ref().map_or(0, BTreeSet::len);
        let pending =
            self.queue.queued() + self.queue.in_flight() + waiting + self.dirty_paths.len() + self.reading;
        let missing = self.missing();
        let mut counts = Counts { services: 0, members: 0, znodes: self.ours, refused: 0, pending, missing };
        for (owner, state) in &self.owners {
            match owner {
                Owner::Service(_) => counts.services += usize::from(!state.leaves.is_empty()),
                Owner::Group(_) => counts.members += state.leaves.len(),
                Owner::Nobody => {}
            }
            counts.refused += usize::from(!state.reported.is_empty());
        }
        counts
    }

    /// The leaves that this Service has in ZooKeeper.
    fn held(&self, owner: &Owner) -> BTreeMap<ZnodePath, Owned> {
        let leaves = self.owners.get(owner).into_iter().flat_map(|state| &state.leaves);
        leaves.filter_map(|path| self.owned(path).map(|owned| (path.expand(), owned))).collect()
    }

    /// Records the shared znodes that the Service wants. Shared znodes that no Service wants any more stay and remain
    /// watched, since consumers may watch them too.
    fn use_shared_znodes(&mut self, owner: &Owner, wanted: &BTreeSet<SharedZnode>) {
        let state = self.owners.entry(owner.clone()).or_default();
        let before = std::mem::replace(&mut state.shared_znodes, wanted.iter().cloned().collect());
        for shared_znode in before.iter().filter(|shared_znode| !wanted.contains(*shared_znode)) {
            if let Some(users) = self.shared_znodes.get_mut(shared_znode) {
                users.remove(owner);
            }
        }
        for shared_znode in wanted {
            if let Some(users) = self.shared_znodes.get_mut(shared_znode) {
                users.insert(owner.clone(), ());
            }
        }
    }

    /// Marks a leaf dirty after an event about it.
    fn mark_dirty(&mut self, path: &dyn PathKey) {
        let Some((path, leaf)) = entry_mut(&mut self.leaves, path) else { return };
        let path = path.clone();
        self.generation = self.generation.wrapping_add(1);
        leaf.generation = self.generation;
        leaf.dirty = true;
        if leaf.read_reason == ReadReason::Audit {
            leaf.read_reason = ReadReason::Event;
        }
        self.queue_dirty(&path);
    }

    /// Queues a dirty leaf for a read, unless a write or read is in flight.
    fn queue_dirty(&mut self, path: &CompactPath) {
        if self.leaves.get(path).is_some_and(|leaf| leaf.dirty && !leaf.writing && !leaf.reading) {
            self.dirty_paths.insert(path.clone());
        }
    }

    /// Plans all Services again that wait for a retry.
    fn retry_now(&mut self) {
        let failing: BTreeSet<_> = self.queue.failing().cloned().collect();
        failing.into_iter().for_each(|owner| self.push(owner));
    }
}

/// A leaf with the ledger's own copy of its path.
fn entry_mut<'l>(
    leaves: &'l mut TrackedLeaves,
    path: &dyn PathKey,
) -> Option<(&'l CompactPath, &'l mut TrackedLeaf)> {
    let mut from = leaves.range_mut::<dyn PathKey, _>((Bound::Included(path), Bound::Unbounded));
    from.next().filter(|(first, _)| first.key() == path).map(|(path, leaf)| (path, &mut **leaf))
}

/// Our leaves in a directory.
fn ours_in<'l>(
    leaves: &'l TrackedLeaves,
    directory: &ZnodePath,
) -> impl Iterator<Item = (&'l CompactPath, &'l Owned)> + use<'l> {
    let prefix = format!("{directory}/");
    let below = leaves.range::<dyn PathKey, _>((Bound::Included(prefix.as_str().key()), Bound::Unbounded));
    let start = prefix.len();
    let below = below.map(|(path, leaf)| (path, path.directory(), leaf));
    below.take_while(move |(_, directory, _)| directory.starts_with(&prefix)).filter_map(
        move |(path, directory, leaf)| match &leaf.cached {
            Cached::Ours(owned) if directory.len() == start => Some((path, owned)),
            _ => None,
        },
    )
}
