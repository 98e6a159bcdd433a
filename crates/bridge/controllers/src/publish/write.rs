//! Applies the changes of one Service once. It retries nothing: it reports ops that failed or whose response was lost.
//! The planner then reads back those znodes and plans the Service again.
//!
//! Each step begins when all ops of the previous one are settled, so deletes wait for all creates. A delete in
//! the same step as creates of its directory shares a transaction with the last of them. `transactions.rs` has the
//! order in a weighted directory, and `rule_items.rs` that of a rule and its item.

mod rule_items;
mod transactions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use futures::future::join_all;
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, ErrorCode};
use zk_wire::ids::SessionId;
use zk_wire::multi::{MultiResult, WriteOp};
use zk_wire::request::{CreateRequest, DeleteRequest, SetDataRequest};
use zk_wire::stat::Stat;
use zoobridge_io::zookeeper::{Ensured, Owned, Sessions, WriteError};
use zoobridge_model::{RequiredContent, SharedZnode, ZnodePath};
use zoobridge_publish::traffic::{TrafficProblem, is_rule};
use zoobridge_publish::{
    End, Op, Outcome, OwnerChange, Refusal, Settled, Step, Steps, WrittenLeaf, steps_with_server_sets,
};

use super::history::Notes;
use transactions::transactions;

/// A new shared znode takes about ten round trips, with its parents and their records, and all leaves wait for them.
const CONCURRENT_SHARED_ZNODES: usize = 8;

/// Applies a change. With `notes`, each transaction also writes a record.
pub(super) async fn write(sessions: impl Sessions, change: OwnerChange, notes: Option<Notes>) -> Outcome {
    let OwnerChange { mut changes, held, lost: _, server_sets } = change;
    let rules = changes.touched().filter(|path| is_rule(path.name()));
    let mut writer = Writer {
        rule_directories: rules.filter_map(ZnodePath::parent).collect(),
        sessions,
        held,
        statics: std::mem::take(&mut changes.statics),
        weighted: changes.weighted.clone(),
        notes,
        reserved: BTreeMap::new(),
        blocked: BTreeSet::new(),
        is_complete: true,
        awaits_session: false,
        lacking_leaf: BTreeSet::new(),
        outcome: Outcome::default(),
    };
    if let Err(stop) = writer.run(steps_with_server_sets(changes, &server_sets)).await {
        writer.outcome.end = stop.0;
    }
    writer.release_unused();
    writer.outcome
}

struct Writer<S> {
    sessions: S,
    held: BTreeMap<ZnodePath, Owned>,
    /// The leaves that must be persistent. They have no session, so [`SessionId::NONE`] is used instead.
    statics: BTreeSet<ZnodePath>,
    /// The directories in which a share limits the sum of the leaves' weights.
    weighted: BTreeSet<ZnodePath>,
    notes: Option<Notes>,
    /// The session in which each create has reserved capacity.
    reserved: BTreeMap<ZnodePath, SessionId>,
    /// No leaf may be written below these paths, because a shared znode that it needs is missing.
    blocked: BTreeSet<ZnodePath>,
    /// The directories in which the rules of a share are written.
    rule_directories: BTreeSet<ZnodePath>,
    /// Whether all ops so far were applied.
    is_complete: bool,
    /// Whether a create was left out because its session is still being opened. That is no refusal, so the deletes that
    /// would empty a directory wait for the retry too.
    awaits_session: bool,
    /// The directories from which another client has deleted a leaf that was to stay.
    lacking_leaf: BTreeSet<ZnodePath>,
    outcome: Outcome,
}

/// Ends the change early.
struct Stop(End);

/// An op, and the version that its existing leaf must have.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Placed {
    op: Op,
    version: i32,
}

impl<S: Sessions> Writer<S> {
    async fn run(&mut self, Steps { shared_znodes, steps }: Steps) -> Result<(), Stop> {
        let (items, shared_znodes): (Vec<_>, Vec<_>) =
            shared_znodes.into_iter().partition(rule_items::is_item);
        for some in shared_znodes.chunks(CONCURRENT_SHARED_ZNODES) {
            self.ensure(some).await?;
        }
        let mut steps = steps.into_iter().peekable();
        if let Some(rules) = steps.next_if(rule_items::creates_rules) {
            self.step(rules).await?;
        }
        self.add_rule_items(items).await?;
        for step in steps {
            self.step(step).await?;
        }
        Ok(())
    }

    async fn step(&mut self, Step { ops, needs_all, delay }: Step) -> Result<(), Stop> {
        if needs_all && !self.is_complete {
            self.outcome.end = End::Again;
            return Ok(());
        }
        if !delay.is_zero() {
            tokio::time::sleep(delay).await;
        }
        self.remove_rule_items(&ops).await?;
        let placed = self.place(ops).await?;
        for (session, batch) in transactions(placed, &self.weighted, &self.held) {
            self.batch(session, batch).await?;
        }
        Ok(())
    }

    /// Creates or repairs shared znodes concurrently.
    async fn ensure(&mut self, shared_znodes: &[SharedZnode]) -> Result<(), Stop> {
        let requests =
            Vec::from_iter(shared_znodes.iter().map(|shared_znode| self.sessions.ensure(shared_znode)));
        let results = join_all(requests).await;
        shared_znodes
            .iter()
            .zip(results)
            .try_for_each(|(shared_znode, result)| self.ensured(shared_znode.clone(), result))
    }

    /// If the server has refused a shared znode, only the leaves that need it are blocked.
    fn ensured(
        &mut self,
        shared_znode: SharedZnode,
        result: Result<Ensured, WriteError>,
    ) -> Result<(), Stop> {
        match result {
            Ok(Ensured { wrote, names, .. }) => {
                self.outcome.wrote |= wrote;
                if matches!(shared_znode.holds, RequiredContent::Anything | RequiredContent::Watched) {
                    self.outcome.listed.insert(shared_znode.path.clone(), names);
                }
                self.outcome.shared_znodes.insert(shared_znode);
            }
            // No leaf needs it, and no retry would help.
            Err(WriteError::Refused(error)) if shared_znode.holds == RequiredContent::Watched => {
                tracing::warn!(path = %shared_znode.path, %error, "cannot list Dubbo's rules or consumers, so shares ignore them");
                return self.ensured(shared_znode, Ok(Ensured::default()));
            }
            Err(WriteError::Refused(error)) => {
                self.refuse(shared_znode.path.clone(), error.to_string());
                self.blocked.extend(shared_znode.needed_below().cloned());
            }
            Err(error) => return Err(stop(&error)),
        }
        Ok(())
    }

    /// Finds the session for each op. Omits ops that were refused, and those whose leaf differs from the cached state.
    async fn place(&mut self, ops: Vec<Op>) -> Result<BTreeMap<SessionId, Vec<Placed>>, Stop> {
        let mut placed: BTreeMap<SessionId, Vec<Placed>> = BTreeMap::new();
        // Ops on an existing leaf, by the session that reads the leaf. Each has the session to send it
        // through, and the leaf.
        let mut needing: BTreeMap<SessionId, Vec<(SessionId, Op, ZnodePath)>> = BTreeMap::new();
        // The session that creates leaves in each directory last. Sessions write in the order of their ids.
        let mut last_creators: BTreeMap<ZnodePath, SessionId> = BTreeMap::new();
        // The session that sends the first op of each weighted directory. Only creates need another one.
        let mut first_senders: BTreeMap<ZnodePath, SessionId> = BTreeMap::new();
        let has_deletes = matches!(ops.last(), Some(Op::Delete(_)));
        let deleted = ops.iter().filter(|op| matches!(op, Op::Delete(_))).filter_map(Op::needs);
        let deleted: BTreeSet<_> = deleted.cloned().collect();
        for op in ops {
            let op = self.in_its_kind(op);
            let weighted = transactions::weighted_directory(&op, &self.weighted).cloned();
            if let Op::Delete(path) = &op
                && self.awaits_session
                && weighted.is_none()
                && !self.keeps_a_neighbor(path, &deleted)
            {
                continue;
            }
            if let Op::Set(path, _) = &op
                && self.is_blocked(path)
            {
                // The new data may refer to the missing shared znode.
                self.is_complete = false;
                continue;
            }
            let created_in = match op.creates() {
                Some(path) => match self.place_create(path, op.needs()).await {
                    Some(session) => Some(session),
                    None => continue,
                },
                None => None,
            };
            if has_deletes
                && let Some((directory, session)) = op.creates().and_then(ZnodePath::parent).zip(created_in)
            {
                let last = last_creators.entry(directory).or_insert(session);
                *last = session.max(*last);
            }
            let owner = op.needs().map(|path| (path.clone(), self.held.get(path).map(|owned| owned.session)));
            let own_session = created_in.or(owner.as_ref().and_then(|(_, session)| *session));
            let sender = match (&op, weighted.zip(own_session)) {
                (_, Some((directory, session))) => {
                    let first = *first_senders.entry(directory).or_insert(session);
                    created_in.or(Some(first))
                }
                (Op::Delete(path), None) => {
                    path.parent().and_then(|parent| last_creators.get(&parent).copied())
                }
                (_, None) => created_in,
            };
            match (sender, owner) {
                (_, Some((path, Some(owner)))) => {
                    let sender = sender.unwrap_or(owner);
                    // The session of a dead endpoint may be disconnected, which must not delay the creates.
                    let reader = if matches!(op, Op::Delete(_)) { sender } else { owner };
                    needing.entry(reader).or_default().push((sender, op, path));
                }
                (Some(session), None) => {
                    placed.entry(session).or_default().push(Placed { op, version: -1 });
                }
                // The leaf is not ours. The planner never asks for this.
                (_, Some((path, None))) => self.settle(path, Settled::Moved),
                (None, None) => {}
            }
        }
        for (reader, ops) in needing {
            let paths: Vec<_> = ops.iter().map(|(.., path)| path.clone()).collect();
            // Another writer could still replace the znode between this read and the write, but the window is small.
            let stats = self.sessions.stats(reader, &paths).await.map_err(|error| stop(&error))?;
            for ((session, op, path), stat) in ops.into_iter().zip(stats) {
                let owned = self.held.get(&path).copied();
                let is_expected = |stat: &Stat| owned.is_some_and(|owned| owned.czxid == stat.czxid);
                let op = match stat.filter(is_expected) {
                    Some(stat) => Some(Placed { op, version: stat.version }),
                    None => {
                        self.lacking_leaf.extend(path.parent().filter(|_| matches!(op, Op::Set(..))));
                        self.settle(path, Settled::Moved);
                        op.without_needs().map(|op| Placed { op, version: -1 })
                    }
                };
                placed.entry(session).or_default().extend(op);
            }
        }
        for directory in &self.lacking_leaf {
            self.postpone_last_deletes(directory, &mut placed, &deleted);
        }
        Ok(placed)
    }

    /// Omits the deletes that would empty a directory. The next plan sends them with the create of the leaf that has vanished.
    fn postpone_last_deletes(
        &self,
        directory: &ZnodePath,
        placed: &mut BTreeMap<SessionId, Vec<Placed>>,
        deleted: &BTreeSet<ZnodePath>,
    ) {
        let is_there = |path: &ZnodePath| path.parent_str() == Some(directory.as_str());
        if placed.values().flatten().filter_map(|placed| placed.op.creates()).any(is_there) {
            return;
        }
        let empties = |op: &Op| matches!(op, Op::Delete(path) if is_there(path) && !self.keeps_a_neighbor(path, deleted));
        placed.values_mut().for_each(|ops| ops.retain(|placed| !empties(&placed.op)));
    }

    /// Whether the directory of this leaf has an earlier one that is not `deleted`, or gets a new one.
    fn keeps_a_neighbor(&self, leaf: &ZnodePath, deleted: &BTreeSet<ZnodePath>) -> bool {
        let Some(directory) = leaf.parent() else { return false };
        let is_in_directory = |path: &&ZnodePath| path.parent_str() == Some(directory.as_str());
        let is_near = |path: &&ZnodePath| path.as_str().starts_with(directory.as_str());
        let held = self.held.range(directory.clone()..).map(|(path, _)| path).take_while(is_near);
        let new = self.reserved.range(directory.clone()..).map(|(path, _)| path).take_while(is_near);
        let stays = |path: &ZnodePath| {
            !deleted.contains(path)
                && self.outcome.settled.get(path).is_none_or(|leaf| matches!(leaf, Settled::Ours(_)))
        };
        let is_created = |path: &ZnodePath| matches!(self.outcome.settled.get(path), Some(Settled::Ours(_)));
        held.filter(is_in_directory).any(stays) || new.filter(is_in_directory).any(is_created)
    }

    /// Turns a set into a swap if the leaf must change between ephemeral and persistent.
    fn in_its_kind(&self, op: Op) -> Op {
        match op {
            Op::Set(path, data)
                if self
                    .held
                    .get(&path)
                    .is_some_and(|owned| owned.is_static() != self.statics.contains(&path)) =>
            {
                Op::Swap { create: path.clone(), data, delete: path }
            }
            op => op,
        }
    }

    fn is_blocked(&self, path: &ZnodePath) -> bool {
        self.blocked.iter().any(|blocked| path.is_below(blocked))
    }

    /// `old` is the leaf that the same transaction deletes.
    async fn place_create(&mut self, path: &ZnodePath, old: Option<&ZnodePath>) -> Option<SessionId> {
        if self.is_blocked(path) {
            self.is_complete &= is_rule(path.name());
            return None;
        }
        let placed = if self.statics.contains(path) {
            Ok(Some(SessionId::NONE))
        } else if let Some(session) = old.and_then(|old| self.place_rename(old, path)) {
            Ok(Some(session))
        } else {
            self.sessions.place_promptly(path).await
        };
        match placed {
            Ok(Some(session)) => {
                self.reserved.insert(path.clone(), session);
                Some(session)
            }
            Ok(None) => {
                self.awaits_session = true;
                self.is_complete = false;
                self.outcome.end = End::Again;
                None
            }
            Err(error) => {
                let path = path.clone();
                let reason = error.to_string();
                self.outcome.refusals.insert(Refusal::OverBudget { path, reason });
                self.is_complete = false;
                self.outcome.end = End::Again;
                None
            }
        }
    }

    fn place_rename(&self, old: &ZnodePath, new: &ZnodePath) -> Option<SessionId> {
        // A persistent leaf has no capacity to pass on.
        let owned = self.held.get(old).filter(|owned| !owned.is_static())?;
        self.sessions.place_rename(owned.session, old, new)
    }

    /// Sends one multi. If an op fails, that op is left out or corrected, and the rest is sent again.
    async fn batch(&mut self, session: SessionId, ops: Vec<Placed>) -> Result<(), Stop> {
        let mut ops: VecDeque<Placed> = ops.into();
        while !ops.is_empty() {
            let note = self.notes.as_ref().map(|notes| notes.of(ops.iter().map(|placed| &placed.op)));
            let acl = self.sessions.leaf_acl();
            let mode =
                if session == SessionId::NONE { CreateMode::Persistent } else { CreateMode::Ephemeral };
            let requests = ops.iter().flat_map(|placed| placed.requests(acl, mode)).collect();
            match self.sessions.write(session, requests, note).await {
                Ok(results) => {
                    self.outcome.wrote = true;
                    let mut results = results.as_slice();
                    for placed in ops.drain(..) {
                        let (of_this, rest) = results.split_at(placed.op.paths().count().min(results.len()));
                        self.done(placed.op, of_this);
                        results = rest;
                    }
                }
                Err(WriteError::Culprit { index, code }) => {
                    let paths = ops
                        .iter()
                        .enumerate()
                        .flat_map(|(op, planned)| planned.op.paths().map(move |path| (op, path)));
                    let Some((index, path)) = paths.map(|(op, path)| (op, path.clone())).nth(index) else {
                        return Err(Stop(End::Again));
                    };
                    let Some(culprit) = ops.remove(index) else { return Err(Stop(End::Again)) };
                    if code == ErrorCode::NodeExists {
                        self.set_aside_existing(session, &mut ops).await?;
                    }
                    ops.extend(self.culprit(culprit, path, code).await?);
                }
                Err(WriteError::Unknown(_)) if failpoints::is_active("lost-is-done") => {
                    for Placed { op, .. } in ops.drain(..) {
                        let stat = Stat { ephemeral_owner: session, ..Stat::default() };
                        match op {
                            Op::Create(path, data) | Op::Set(path, data) => {
                                self.settle(path, Settled::Ours(Owned::new(&stat, Some(&data))));
                            }
                            op => op.paths().for_each(|path| self.settle(path.clone(), Settled::Gone)),
                        }
                    }
                }
                Err(error @ WriteError::Unknown(_)) => {
                    for path in ops.iter().flat_map(|placed| placed.op.paths()) {
                        self.settle(path.clone(), Settled::Unknown(session));
                    }
                    return Err(stop(&error));
                }
                Err(WriteError::Refused(error)) => {
                    // Dead endpoints must go even if nothing can be created, so deletes are sent again on their own.
                    let is_delete = |placed: &Placed| matches!(placed.op, Op::Delete(_));
                    let is_mixed = !ops.iter().all(is_delete);
                    let (again, refused) = ops.into_iter().partition(|placed| is_mixed && is_delete(placed));
                    ops = again;
                    for path in refused.iter().flat_map(|placed| placed.op.paths()) {
                        self.refuse(path.clone(), error.to_string());
                    }
                }
                Err(error) => return Err(stop(&error)),
            }
        }
        Ok(())
    }

    fn done(&mut self, op: Op, results: &[MultiResult]) {
        match (op, results) {
            (Op::Create(path, data), [MultiResult::Create2(_, stat)])
            | (Op::Set(path, data), [MultiResult::SetData(stat)]) => {
                self.settle(path, Settled::Ours(Owned::new(stat, Some(&data))));
            }
            (Op::Delete(path), [MultiResult::Delete]) => self.deleted(path),
            (Op::Swap { create, data, delete }, [MultiResult::Create2(_, stat), MultiResult::Delete]) => {
                self.settle(create, Settled::Ours(Owned::new(stat, Some(&data))));
                self.deleted(delete);
            }
            (Op::Swap { create, data, .. }, [MultiResult::Delete, MultiResult::Create2(_, stat)]) => {
                self.release(&create);
                self.settle(create, Settled::Ours(Owned::new(stat, Some(&data))));
            }
            // A result without a stat leaves the state unknown, so the leaves are read back.
            (op, _) => op.paths().for_each(|path| self.settle(path.clone(), Settled::WithoutStat)),
        }
    }

    fn deleted(&mut self, path: ZnodePath) {
        self.release(&path);
        self.settle(path, Settled::Gone);
    }

    /// Releases the capacity of a leaf that we held.
    fn release(&self, path: &ZnodePath) {
        if let Some(owned) = self.held.get(path) {
            self.sessions.release(owned.session, path);
        }
    }

    /// If one znode to be created already exists, others may exist too. Checks all of them at once, instead
    /// of failing one multi after another.
    async fn set_aside_existing(
        &mut self,
        session: SessionId,
        ops: &mut VecDeque<Placed>,
    ) -> Result<(), Stop> {
        let new = ops.iter().filter(|placed| placed.op.creates() != placed.op.needs());
        let paths: Vec<_> = new.filter_map(|placed| placed.op.creates().cloned()).collect();
        let stats = self.sessions.stats(session, &paths).await.map_err(|error| stop(&error))?;
        for (path, _) in paths.into_iter().zip(stats).filter(|(_, stat)| stat.is_some()) {
            ops.retain(|placed| placed.op.creates() != Some(&path));
            self.settle(path, Settled::Moved);
        }
        Ok(())
    }

    /// Handles an op that failed at this leaf. Returns what to send in its place, if anything.
    async fn culprit(
        &mut self,
        Placed { op, version }: Placed,
        path: ZnodePath,
        code: ErrorCode,
    ) -> Result<Option<Placed>, Stop> {
        match code {
            ErrorCode::NoNode if op.creates() == Some(&path) && op.needs() != Some(&path) => {
                // Another client has deleted the directory. Create it again, but only once.
                let directory = path.parent().map(SharedZnode::directory);
                if let Some(directory) =
                    directory.filter(|directory| !self.outcome.shared_znodes.contains(directory))
                {
                    self.ensure(&[directory]).await?;
                    if !self.is_blocked(&path) {
                        return Ok(Some(Placed { op, version }));
                    }
                }
                self.refuse(path, "its parent znode cannot be created".to_owned());
                return Ok(None);
            }
            ErrorCode::NodeExists | ErrorCode::NoNode | ErrorCode::BadVersion => {
                self.settle(path.clone(), Settled::Moved);
            }
            code => self.refuse(path.clone(), code.to_string()),
        }
        let left = if op.needs() == Some(&path) { op.without_needs() } else { None };
        Ok(left.map(|op| Placed { op, version: -1 }))
    }

    fn settle(&mut self, path: ZnodePath, settled: Settled) {
        self.is_complete &= matches!(settled, Settled::Ours(_) | Settled::Gone);
        self.outcome.settled.insert(path, settled);
    }

    fn refuse(&mut self, path: ZnodePath, reason: String) {
        // All endpoints are published without the rule, so the change does not fail. The planner retries the rule.
        let directory = path.parent().filter(|_| is_rule(path.name())).unwrap_or_else(|| path.clone());
        if self.rule_directories.contains(&directory) {
            self.outcome.refusals.insert(Refusal::Traffic(TrafficProblem::RuleRefused(directory, reason)));
            return;
        }
        self.is_complete = false;
        self.outcome.end = End::Again;
        self.outcome.refusals.insert(Refusal::Rejected { path, reason });
    }

    /// Releases the capacity of leaves that were not created. After a lost response the capacity stays reserved until
    /// the read.
    fn release_unused(&mut self) {
        for (path, session) in &self.reserved {
            if !matches!(self.outcome.settled.get(path), Some(Settled::Ours(_) | Settled::Unknown(_))) {
                self.sessions.release(*session, path);
            }
        }
    }
}

impl Placed {
    /// The requests for this op, one for each of [`Op::paths`] and in the same order. `acl` and `mode` are for
    /// new znodes.
    fn requests(&self, acl: &[Acl], mode: CreateMode) -> Vec<WriteOp> {
        let version = self.version;
        let create = |path: &ZnodePath, data: &Bytes| {
            WriteOp::Create2(CreateRequest {
                path: path.as_str().to_owned(),
                data: Some(data.clone()),
                acl: acl.to_vec(),
                mode,
            })
        };
        let delete =
            |path: &ZnodePath| WriteOp::Delete(DeleteRequest { path: path.as_str().to_owned(), version });
        match &self.op {
            Op::Create(path, data) => vec![create(path, data)],
            Op::Set(path, data) => vec![WriteOp::SetData(SetDataRequest {
                path: path.as_str().to_owned(),
                data: Some(data.clone()),
                version,
            })],
            Op::Delete(path) => vec![delete(path)],
            Op::Swap { create: path, data, delete: old } if path == old => {
                vec![delete(old), create(path, data)]
            }
            Op::Swap { create: path, data, delete: old } => vec![create(path, data), delete(old)],
        }
    }
}

fn stop(error: &WriteError) -> Stop {
    tracing::debug!("a change was aborted: {error}");
    Stop(if matches!(error, WriteError::Fenced) { End::Fenced } else { End::Again })
}

#[cfg(test)]
mod tests;
