//! The members of a simulation: their processes, their disks, and the checks of the ensemble.

use std::time::Duration;

use zab::quorum::command::{DiskRequest, Serving};
use zab::quorum::event::{Done, Event};
use zab::quorum::members::{Members, Sid};
use zab::server::core::{Input, Output};
use zab::storage::Strike;
use zab::storage::disk_worker::Completion;
use zk_wire::ids::Zxid;

use super::{Action, World};
use crate::simulator::drive::Job;
use crate::simulator::faults::Fault;
use crate::simulator::member::Member;
use crate::simulator::oracle::Violation;

/// A tree is compared in full when its member begins to serve, and then after this many transactions.
const COMPARED_EVERY: usize = 25;
/// The maximum backlog of client requests. Clients have 15 in flight, and abandon some when they move.
const MAX_REQUESTS: usize = 100;
/// The maximum backlog of transactions: more than clients write in twice `syncLimit`, or than one DIFF has.
const MAX_TRANSACTIONS: usize = 1_000;

impl World {
    pub(super) fn is_alive(&self, member: usize, life: u32) -> bool {
        self.members[member].life.is_some() && self.members[member].lives == life
    }

    pub(super) fn start(&mut self, member: usize) -> Result<(), Violation> {
        if self.members[member].life.is_some() || self.members[member].is_retired {
            return Ok(());
        }
        // The disk is as the last process, or a crash, has left it.
        self.back_up(member)?;
        let place = &mut self.members[member];
        let durable = place.durable();
        if self.faults.has(Fault::TornWrite) && self.chance.below(4) == 0 {
            place.is_faulty = true;
            place.disk.strike(self.chance.below(12), Strike::Crash(self.chance.number()));
        }
        match place.start(self.now, self.configuration.ids[member], &self.configuration) {
            Ok(started) => started.map_err(|violation| format!("member {member}: {violation}"))?,
            Err(_) if place.is_faulty => {
                self.counts.add("startups aborted by a fault");
                self.stop(member);
                return Ok(());
            }
            Err(error) => {
                let files: Vec<_> =
                    place.disk.files().into_iter().map(|(path, bytes)| (path, bytes.len())).collect();
                return Err(format!("Recovery: member {member} does not start: {error:?}, on {files:?}"));
            }
        }
        let last = place.tail;
        if !self.oracle.has(last, durable) {
            return Err(format!("Recovery: member {member} had {durable} on disk, and starts with {last}"));
        }
        if let Some(life) = place.life.as_ref().filter(|_| !place.is_foreign) {
            self.oracle.recovery(member, life.core.quorum().epochs().current, last)?;
        }
        self.outputs(member)
    }

    pub(super) fn input(&mut self, member: usize, input: Input) -> Result<(), Violation> {
        let _span =
            tracing::info_span!("member", id = %self.configuration.ids[member], at = ?self.now).entered();
        let now = self.members[member].clock(self.now);
        let Some(life) = &mut self.members[member].life else { return Ok(()) };
        if life.core.next_tick() <= now.uptime && !matches!(input, Input::Tick) {
            life.core.handle(now, Input::Tick);
        }
        life.core.handle(now, input);
        self.outputs(member)
    }

    /// Executes a member's outputs, and checks its state.
    fn outputs(&mut self, member: usize) -> Result<(), Violation> {
        let place = &mut self.members[member];
        let Some(life) = &mut place.life else { return Ok(()) };
        let outputs: Vec<Output> = life.core.outputs().collect();
        for output in &outputs {
            self.trace.add(output);
            if let Output::Persist(entry) = output {
                self.oracle.integrity(member, place.tail, entry)?;
                place.tail = entry.zxid();
            }
        }
        self.check(member)?;
        self.bounded_memory(member)?;
        for output in outputs {
            match output {
                Output::Persist(entry) => self.disk(member, Job::Disk(DiskRequest::Persist(entry))),
                Output::Disk(request) => self.disk(member, Job::Disk(request)),
                Output::Snapshot(head) => self.disk(member, Job::Snapshot(head)),
                Output::Peer(request) => self.peer(member, request),
                Output::Reply(id, frame) | Output::Notify(id, frame) => {
                    self.deliver_to_client(member, id, &frame[4..])?
                }
                Output::List(id, parts) => self.deliver_to_client(member, id, &parts.concat()[4..])?,
                Output::Held(_) => {}
                Output::Close(id) => self.close_client(member, id),
            }
        }
        let place = &mut self.members[member];
        let Some(next) = place.life.as_ref().map(|life| life.core.next_tick()) else { return Ok(()) };
        let next = place.when(next).max(self.now + Duration::from_micros(1));
        let lives = place.lives;
        if let Some(life) = &mut place.life
            && (next < life.wakes_at || life.wakes_at <= self.now)
        {
            life.wakes_at = next;
            self.at(next, Action::Wake(member, lives));
        }
        Ok(())
    }

    /// The checks of the ensemble.
    fn check(&mut self, member: usize) -> Result<(), Violation> {
        let Some(life) = &mut self.members[member].life else { return Ok(()) };
        life.core.quorum().validate().map_err(|rule| format!("State: member {member} violates: {rule}"))?;
        // Without a leader the tree may have transactions that are never committed.
        let serves = life.core.serving().filter(|serving| *serving != Serving::ReadOnly);
        let was = std::mem::replace(&mut life.serves, serves);
        let applied = life.core.tree().last_zxid();
        if serves.is_none() || (was == serves && life.seen == applied) {
            return Ok(());
        }
        life.seen = applied;
        life.compared_at.take_if(|_| was != serves);
        if was != serves && serves == Some(Serving::Leader) {
            self.counts.add("terms");
            self.fault_free_since = self.fault_free_since.map(|_| self.now);
            let epoch = life.core.quorum().epochs().current;
            self.oracle.leadership(epoch, member)?;
            self.oracle.primary_integrity(member, epoch, life.core.quorum().last())?;
            self.oracle.establish(epoch, applied);
        }
        if self.members[member].is_foreign {
            return Err(format!("Identity: member {member} serves, and its disk was another ensemble's"));
        }
        let new = self.oracle.total_order(member, applied)?;
        if new > 0 {
            self.counts.add_many("transactions", new as u64);
            self.durability(applied)?;
        }
        let Some(life) = &mut self.members[member].life else { return Ok(()) };
        self.oracle.prefix_consistency(member, life.core.tree())?;
        let committed = self.oracle.len();
        if applied == self.oracle.last() && life.compared_at.is_none_or(|at| committed >= at + COMPARED_EVERY)
        {
            life.compared_at = Some(committed);
            self.counts.add("trees compared in full");
            self.oracle.same_tree(member, life.core.tree())?;
        }
        Ok(())
    }

    /// A member's memory must not grow with the length of a run.
    fn bounded_memory(&self, member: usize) -> Result<(), Violation> {
        let Some(life) = &self.members[member].life else { return Ok(()) };
        let history = life.core.quorum().history().behind(Zxid::ZERO).count();
        let requests = life.core.backlog();
        let jobs = life.drive.waiting();
        if requests > MAX_REQUESTS || history.max(jobs) > MAX_TRANSACTIONS {
            return Err(format!(
                "Memory: member {member} keeps {requests} requests, {history} transactions and {jobs} jobs for its disk"
            ));
        }
        Ok(())
    }

    /// A committed transaction must be on the disks of a quorum. This checks the simulated disks, not the members'
    /// acknowledgements.
    fn durability(&self, zxid: Zxid) -> Result<(), Violation> {
        let has = |member: &Member| self.oracle.has(member.durable(), zxid);
        let members = self.configuration.ids.iter().zip(&self.members);
        let holders: Vec<Sid> = members.filter(|(_, member)| has(member)).map(|(sid, _)| *sid).collect();
        let is_quorum = |members: &Members| members.is_quorum(|sid| holders.contains(&sid));
        if self.oracle.configurations(zxid).all(is_quorum)
            || self.changed_lists.iter().any(is_quorum)
            || self.is_quorum_of_changed_voters(zxid, &holders)
        {
            return Ok(());
        }
        Err(format!("Durability: {zxid} is committed, and only the members {holders:?} have it on disk"))
    }

    fn disk(&mut self, member: usize, job: Job) {
        let lives = self.members[member].lives;
        self.members[member].is_rebuilding |=
            matches!(job, Job::Disk(DiskRequest::Install(..) | DiskRequest::TruncateLog(_)));
        let Some(life) = &mut self.members[member].life else { return };
        life.drive.push(job);
        if !std::mem::replace(&mut life.is_writing, true) {
            let time = self.chance.micros(1, 200);
            self.after(time, Action::Write(member, lives));
        }
    }

    /// The disk writes all queued jobs. They are durable after [`World::sync`].
    pub(super) fn write(&mut self, member: usize) -> Result<(), Violation> {
        let place = &mut self.members[member];
        let chance = &mut self.chance;
        let Some(life) = &mut place.life else { return Ok(()) };
        // The window between the epoch and the transactions is short, and this bug needs a fault in it.
        let is_torn = failpoints::is_active("zookeeper-4643")
            && life.drive.enters_with_transactions()
            && chance.below(2) == 0;
        let written = life.drive.write(|| chance.in_thousand(2));
        if place.is_faulty && (written.is_err() || place.disk.struck().is_some()) {
            self.counts.add("disks that fail at runtime");
            self.stop(member);
            return Ok(());
        }
        if is_torn {
            self.cut_power(member);
            return Ok(());
        }
        let early = written.map_err(|error| format!("the disk of member {member}: {error:?}"))?;
        let slowest = if place.slow_until > self.now { 300_000 } else { 3_000 };
        let lives = place.lives;
        let time = self.chance.micros(slowest / 30, slowest);
        self.after(time, Action::Sync(member, lives));
        if let Some(life) = &mut self.members[member].life
            && life.drive.begins_snapshot()
        {
            self.counts.add("snapshots");
            self.after(time, Action::Snapshot(member, lives));
        }
        self.back_up_after_write(member)?;
        for done in early {
            self.input(member, Input::Quorum(Event::Done(done)))?;
        }
        Ok(())
    }

    pub(super) fn sync(&mut self, member: usize) -> Result<(), Violation> {
        let place = &mut self.members[member];
        let Some(life) = &mut place.life else { return Ok(()) };
        let synced = life.drive.sync();
        if place.is_faulty && (synced.is_err() || place.disk.struck().is_some()) {
            self.counts.add("disks that fail at runtime");
            self.stop(member);
            return Ok(());
        }
        let done = synced.map_err(|error| format!("the disk of member {member}: {error:?}"))?;
        life.is_writing = !life.drive.is_idle();
        if life.is_writing {
            let lives = place.lives;
            self.after(Duration::from_micros(1), Action::Write(member, lives));
        }
        for Completion { done, tree } in done {
            let place = &mut self.members[member];
            match done {
                Done::LogTruncated(zxid) | Done::Installed(zxid) => place.tail = zxid,
                _ => {}
            }
            match done {
                Done::LogTruncated(_) => self.counts.add("logs truncated"),
                Done::LogNotTruncated(_) => self.counts.add("logs that cannot be truncated"),
                Done::Installed(_) => self.counts.add("snapshots installed"),
                _ => {}
            }
            let input = match (done, tree) {
                (Done::Logged(zxid), _) => Input::Logged(zxid),
                (done, None) => Input::Quorum(Event::Done(done)),
                (done, Some(tree)) => Input::Rebuilt(done, tree),
            };
            self.input(member, input)?;
        }
        Ok(())
    }

    pub(super) fn write_snapshot(&mut self, member: usize) -> Result<(), Violation> {
        let place = &mut self.members[member];
        let Some(life) = &mut place.life else { return Ok(()) };
        let has_more = life.drive.write_snapshot(&mut life.core)?;
        let lives = place.lives;
        if place.is_faulty && place.disk.struck().is_some() {
            self.counts.add("disks that fail at runtime");
            self.stop(member);
        } else if has_more {
            let time = self.chance.micros(100, 10_000);
            self.after(time, Action::Snapshot(member, lives));
        }
        Ok(())
    }
}
