//! The leader, or prospective leader (`Leader`): discovery, synchronisation, and the end of a term.
//!
//! | phase | until | then |
//! |---|---|---|
//! | gathering | a quorum has sent `FOLLOWERINFO` | the next epoch is accepted, by the leader first |
//! | promising | `acceptedEpoch` is durable | each learner is sent the epoch |
//! | discovering | a quorum has accepted it, and none has later transactions | the leader's whole log is committed |
//! | synchronising | a quorum has all of it on disk, this member included | clients are served |
//! | serving | no quorum has responded for `syncLimit`, its own log stalls, or a later epoch is known | |
//!
//! A learner's missing transactions are determined and queued, and it joins the broadcast, in one step: it misses
//! nothing. Before that step it may have received a snapshot, in chunks, at the speed of its connection.

mod broadcast;
mod divergence;
mod identity;
mod learner;
mod loss;
mod reconfig;
mod voters;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use zk_wire::ids::Zxid;
use zk_wire::quorum::{ACCEPTED_BEFORE, LearnerInfo, PROTOCOL, Packet};

use super::command::{Command, DiskRequest, Local, LogSearch, PeerRequest, Serving};
use super::entry::Entry;
use super::history::Plan;
use super::identity::{Identity, noted, packet_with};
use super::learning::LEADER_CONNECT_TIMEOUT;
use super::links::LinkId;
use super::progress::Progress;
use super::record::UNFINISHED_SNAPSHOT;
use super::terms::{Term, Terms};
use super::voters::StoredVersion;
use super::{Learners, Left, LocalMember, Sid};
use crate::restore_record;
use learner::{JoinStage, Learner};

/// The phase of a term, with its epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LeaderPhase {
    Gathering,
    Promising(u32),
    Discovering(u32),
    Synchronising { epoch: u32, is_entered: bool },
    Serving(u32),
}

/// A leader.
#[derive(Debug)]
pub(super) struct Leading {
    phase: LeaderPhase,
    learners: BTreeMap<LinkId, Learner>,
    /// Whether this is a standalone server.
    is_alone: bool,
    /// When the members that elected it stop trying to connect.
    connected_by: Duration,
    /// The deadline for the next progress in discovery or synchronisation.
    gives_up_at: Duration,
    /// The phase for which that deadline was set.
    timed_phase: LeaderPhase,
    /// When the learners are pinged next.
    pings_at: Duration,
    /// The last ping round, and the last one that a quorum has answered.
    round: u64,
    confirmed: u64,
    /// Whether a request waits for a round that has not started.
    is_round_requested: bool,
    /// Whether a reconfiguration has ended this term. Nothing more is committed then.
    is_over: bool,
    /// The maximum transaction size of each member that has reported one, in bytes. Disconnected members are included,
    /// because they will reconnect.
    longest: BTreeMap<Sid, usize>,
    /// Tracks the lag of this member's own log.
    log: Progress<Zxid>,
    /// The earlier terms and this one, once it has an epoch.
    terms: Terms,
    /// The change of static voters that is in progress.
    change: Option<voters::Change>,
    /// The ping round in which the learners' lists were last compared with the voters.
    compared_in_round: u64,
    /// The members that were sent this leader's tree in this term.
    copies: BTreeSet<Sid>,
    /// The members that have had this leader's digest in this term, on any connection.
    have_matched: BTreeSet<Sid>,
    /// Those whose last report was a mismatch, even if they have disconnected.
    differing: BTreeSet<Sid>,
    /// Whether each voter has data, as far as the election has shown.
    census: BTreeMap<Sid, bool>,
}

impl Leading {
    /// A standalone server. It continues the epoch of its log, unless this one is later.
    pub(super) fn alone(epoch: u32) -> Self {
        Leading {
            phase: LeaderPhase::Serving(epoch),
            learners: BTreeMap::new(),
            is_alone: true,
            connected_by: Duration::MAX,
            gives_up_at: Duration::MAX,
            timed_phase: LeaderPhase::Serving(epoch),
            pings_at: Duration::MAX,
            round: 0,
            confirmed: 0,
            is_round_requested: false,
            is_over: false,
            longest: BTreeMap::new(),
            log: Progress::new(),
            terms: Terms::default(),
            change: None,
            compared_in_round: 0,
            copies: BTreeSet::new(),
            have_matched: BTreeSet::new(),
            differing: BTreeSet::new(),
            census: BTreeMap::new(),
        }
    }

    /// An elected member, whose log is durable.
    pub(super) fn new(
        now: Duration,
        member: &mut LocalMember,
        census: BTreeMap<Sid, bool>,
        commands: &mut Vec<Command>,
    ) -> Self {
        let mut leading = Leading {
            phase: LeaderPhase::Gathering,
            timed_phase: LeaderPhase::Gathering,
            is_alone: false,
            census,
            connected_by: now + LEADER_CONNECT_TIMEOUT,
            gives_up_at: now + member.timing.init_limit,
            pings_at: now + member.timing.tick / 2,
            ..Leading::alone(0)
        };
        if leading.is_gathered(member) {
            leading.choose_epoch(member, commands);
        }
        leading
    }

    pub(super) fn is_serving(&self) -> bool {
        matches!(self.phase, LeaderPhase::Serving(_))
    }

    pub(super) fn is_alone(&self) -> bool {
        self.is_alone
    }

    pub(super) fn is_over(&self) -> bool {
        self.is_over
    }

    /// Gives each phase its own `initLimit`, as Apache ZooKeeper does.
    pub(super) fn time_phase(&mut self, now: Duration, member: &LocalMember) {
        if std::mem::replace(&mut self.timed_phase, self.phase) != self.phase {
            self.restart_deadlines(now, member);
        }
    }

    /// The record is durable. Epochs and transactions have waited behind it, which is no sign of a disk that hangs.
    pub(super) fn recorded(&mut self, now: Duration, member: &LocalMember) {
        self.log = Progress::new();
        if !self.is_serving() {
            self.restart_deadlines(now, member);
        }
    }

    /// Learners were silent because they waited for this member.
    fn restart_deadlines(&mut self, now: Duration, member: &LocalMember) {
        self.gives_up_at = now + member.timing.init_limit;
        self.learners.values_mut().for_each(|learner| learner.last_received = now);
    }

    /// Whether a quorum should have connected by now, and has not.
    pub(super) fn is_quorum_overdue(&self, now: Duration) -> bool {
        self.phase == LeaderPhase::Gathering && now >= self.connected_by
    }

    pub(super) fn learners(&self, member: &LocalMember) -> Option<Learners> {
        let serving = |observes: bool| {
            let is_such =
                |learner: &&Learner| learner.stage == JoinStage::Serving && learner.observes == observes;
            self.learners.values().filter(is_such).count() as u64
        };
        let connected = self.learners.len() as u64;
        let followers =
            self.learners.values().filter(|learner| learner.stage == JoinStage::Serving && !learner.observes);
        let non_voting = followers.filter(|learner| !learner.votes(&member.tally)).count() as u64;
        (!self.is_alone).then(|| Learners {
            connected,
            followers: serving(false),
            non_voting,
            observers: serving(true),
        })
    }

    pub(super) fn synced(&self, observes: bool) -> Vec<Sid> {
        let serving = self.learners.values().filter(|learner| learner.stage == JoinStage::Serving);
        serving.filter(|learner| learner.observes == observes).filter_map(|learner| learner.sid).collect()
    }

    /// Whether this learner is known to be a zoobridge server.
    pub(super) fn is_zoobridge(&self, link: LinkId) -> bool {
        self.learners.get(&link).is_some_and(|learner| learner.exchanges_ids)
    }

    /// The epoch of this term; 0 before it is known.
    pub(super) fn epoch(&self) -> u32 {
        match self.phase {
            LeaderPhase::Gathering => 0,
            LeaderPhase::Promising(epoch)
            | LeaderPhase::Discovering(epoch)
            | LeaderPhase::Synchronising { epoch, .. }
            | LeaderPhase::Serving(epoch) => epoch,
        }
    }

    /// The maximum transaction size that all members accept, in bytes.
    pub(super) fn longest(&self, member: &LocalMember) -> usize {
        let counts = |(sid, longest): (&Sid, &usize)| member.tally.member(*sid).map(|_| *longest);
        self.longest.iter().filter_map(counts).min().unwrap_or(usize::MAX)
    }

    /// Records the maximum transaction size that a member reports.
    fn limit(&mut self, member: &LocalMember, sid: Sid, longest: Option<u32>) {
        let Some(longest) = longest.map(|longest| longest as usize) else { return };
        // A member may connect before the configuration has it.
        let is_present = |sid: &Sid| self.learners.values().any(|learner| learner.sid == Some(*sid));
        self.longest.retain(|sid, _| member.tally.member(*sid).is_some() || is_present(sid));
        let before = self.longest.insert(sid, longest);
        if longest < member.timing.max_entry && before != Some(longest) {
            tracing::warn!(
                member = %sid,
                longest,
                "this member has a lower jute.maxbuffer than the leader: writes that are too large for it are \
                 rejected; use the same value on all members"
            );
        }
    }

    pub(super) fn opened(&mut self, now: Duration, link: LinkId) {
        self.learners.insert(link, Learner::new(now));
    }

    /// Discards the acknowledgements of this connection: the learner may later be told to truncate its log.
    pub(super) fn closed(&mut self, link: LinkId, commands: &mut Vec<Command>) {
        if self.learners.remove(&link).is_some() {
            commands.push(Command::Local(Local::Lost(link)));
        }
    }

    pub(super) fn close_links(&self, commands: &mut Vec<Command>) {
        commands.extend(self.learners.keys().map(|link| Command::Peer(PeerRequest::HangUp(*link))));
    }

    pub(super) fn drop_learner(&mut self, link: LinkId, commands: &mut Vec<Command>) {
        commands.push(Command::Peer(PeerRequest::HangUp(link)));
        self.closed(link, commands);
    }

    pub(super) fn packet(
        &mut self,
        now: Duration,
        member: &mut LocalMember,
        link: LinkId,
        packet: Packet,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        learner.last_received = now;
        if let Some(theirs) = Identity::of(&packet) {
            learner.recorded();
            self.identified(member, link, theirs, commands);
            return Ok(());
        }
        if let Some(StoredVersion(version)) = noted(&packet) {
            learner.stored_voters = version;
            return Ok(());
        }
        if let Some(note) = noted(&packet) {
            self.digest_reported(member, link, note, commands);
            return Ok(());
        }
        match packet {
            Packet::LearnerInfo(info) if learner.stage == JoinStage::New => {
                return self.introduced(member, link, info, commands);
            }
            Packet::AckEpoch { last, epoch } if learner.stage == JoinStage::Introduced => {
                return self.positioned(member, link, last, epoch, commands);
            }
            Packet::Ack(zxid) => self.acknowledged(member, link, zxid, commands),
            Packet::Ping { touched, .. } => {
                learner.answered();
                commands.push(Command::Local(Local::Touched(touched.unwrap_or_default())));
                self.count_answers(member, commands);
                self.order_repairs(member, commands);
            }
            Packet::Request(request) if self.is_serving() => {
                commands.push(Command::Local(Local::Request(link, request)));
            }
            Packet::Revalidate(session, timeout_ms) if self.is_serving() => {
                commands.push(Command::Local(Local::Revalidate(link, session, timeout_ms)));
            }
            unexpected => {
                tracing::warn!(
                    link = link.0,
                    ?unexpected,
                    "closing the connection of a learner: it sent an unexpected packet"
                );
                self.drop_learner(link, commands);
            }
        }
        Ok(())
    }

    /// `FOLLOWERINFO`, `OBSERVERINFO`.
    fn introduced(
        &mut self,
        member: &mut LocalMember,
        link: LinkId,
        info: LearnerInfo,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        let sid = Sid(info.sid);
        let before = self.learners.iter().find(|(_, learner)| learner.sid == Some(sid));
        if let Some(before) = before.map(|(link, _)| *link) {
            self.drop_learner(before, commands);
        }
        let newest = member.tally.pending().unwrap_or(member.tally.active()).version;
        // A serving leader has missed no reconfiguration. A higher version is then that of former static voters.
        let may_be_outdated = !member.tally.is_fixed() && !self.is_serving();
        if may_be_outdated && info.config_version.is_some_and(|version| version > newest) {
            tracing::warn!(learner = %sid, "closing the connection of a learner: it knows of a later reconfiguration");
            self.drop_learner(link, commands);
            return Ok(());
        }
        if member.tally.member(sid).is_none() {
            tracing::warn!(
                learner = %sid,
                "a learner that is not in the ensemble's configuration is joining, and receives all data; if you did \
                 not start it, require quorum SASL or TLS"
            );
        }
        self.limit(member, sid, info.longest);
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        learner.introduce(&info);
        let votes = learner.votes(&member.tally);
        let is_static = learner.is_static;
        match self.phase {
            LeaderPhase::Gathering if self.is_gathered(member) => {
                self.confirm_loss(member)?;
                self.choose_epoch(member, commands);
            }
            LeaderPhase::Gathering => {}
            _ if votes && info.accepted_epoch > self.epoch() => {
                // It would reject this leader forever. The next epoch must be above the one that it has accepted.
                commands.push(Command::Disk(DiskRequest::SetAcceptedEpoch(info.accepted_epoch)));
                return Err("a voter has accepted a later epoch");
            }
            LeaderPhase::Promising(_) => {}
            // It would acknowledge the reconfiguration without counting by it.
            LeaderPhase::Serving(_) if is_static && votes && member.tally.pending().is_some() => {
                tracing::info!(
                    learner = %sid,
                    "closing the connection of a voter with reconfigEnabled=false until a reconfiguration is committed"
                );
                self.drop_learner(link, commands);
            }
            _ => self.send_epoch(member, link, commands),
        }
        Ok(())
    }

    /// Whether a quorum has connected.
    fn is_gathered(&self, member: &LocalMember) -> bool {
        self.is_quorum(member, |learner| learner.stage >= JoinStage::Introduced)
    }

    fn choose_epoch(&mut self, member: &mut LocalMember, commands: &mut Vec<Command>) {
        let voters = self.learners.values().filter(|learner| learner.votes(&member.tally));
        let accepted = voters.map(|learner| learner.accepted);
        let highest = accepted.chain([member.epochs.accepted, member.epochs.current]).max().unwrap_or(0);
        let mut epoch = member.min_epoch.max(highest + 1);
        if member.is_recovering() || self.may_lack_writes(member) {
            epoch = epoch.max(restore_record::min_epoch(member.history.last(), member.wall_ms));
            member.record.recovery_epoch = epoch;
        }
        self.phase = LeaderPhase::Promising(epoch);
        commands.push(Command::Disk(DiskRequest::SetAcceptedEpoch(epoch)));
    }

    /// `acceptedEpoch` is durable.
    pub(super) fn accepted(&mut self, member: &mut LocalMember, epoch: u32, commands: &mut Vec<Command>) {
        if self.phase != LeaderPhase::Promising(epoch) {
            return;
        }
        self.phase = LeaderPhase::Discovering(epoch);
        let is_recovery = member.is_recovering();
        let term = Term { epoch, inherited: member.history.last(), nonce: member.unused_id.0, is_recovery };
        self.terms = member.record.terms.with(term);
        member.tally.establish(Zxid::new(epoch, 0).0);
        let introduced = self.learners.iter().filter(|(_, learner)| learner.stage == JoinStage::Introduced);
        for link in introduced.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.send_epoch(member, link, commands);
        }
        self.discover(member, commands);
    }

    /// A learner gets the voters before it accepts the epoch, to compare them, and before any data, to store them.
    fn send_voters(&self, member: &LocalMember, link: LinkId, commands: &mut Vec<Command>) {
        if self.learners.get(&link).is_some_and(|learner| learner.stores_voters)
            && let Some(voters) = member.tally.static_voters()
        {
            commands.push(Command::Peer(PeerRequest::Send(link, packet_with(voters))));
        }
    }

    fn send_epoch(&self, member: &LocalMember, link: LinkId, commands: &mut Vec<Command>) {
        if self.is_zoobridge(link) {
            commands.push(Command::Peer(PeerRequest::Send(link, member.record.ensemble.packet())));
            commands.push(Command::Peer(PeerRequest::Send(link, packet_with(&self.terms))));
        }
        self.send_voters(member, link, commands);
        let longest = Some(u32::try_from(member.timing.max_entry).unwrap_or(u32::MAX));
        let protocol = if self.is_zoobridge(link) { super::divergence::PROTOCOL } else { PROTOCOL };
        let info = Packet::LeaderInfo { epoch: self.epoch(), protocol, longest };
        commands.push(Command::Peer(PeerRequest::Send(link, info)));
    }

    /// `ACKEPOCH`.
    fn positioned(
        &mut self,
        member: &mut LocalMember,
        link: LinkId,
        last: Zxid,
        epoch: i32,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        let Some(learner) = self.learners.get_mut(&link) else { return Ok(()) };
        learner.stage = JoinStage::Positioned;
        learner.last = last;
        learner.has_promised = epoch != ACCEPTED_BEFORE;
        match self.phase {
            LeaderPhase::Discovering(_) => {
                let own = (i64::from(member.epochs.current), member.history.last());
                if learner.votes(&member.tally) && learner.has_promised && (i64::from(epoch), last) > own {
                    return Err("a follower has later transactions");
                }
                self.discover(member, commands);
            }
            // It has not been sent an epoch yet.
            LeaderPhase::Gathering | LeaderPhase::Promising(_) => self.drop_learner(link, commands),
            _ => self.synchronise(member, link, commands),
        }
        Ok(())
    }

    /// Ends discovery once a quorum has accepted the epoch. No earlier leader can commit anything then, and this log
    /// has all transactions that were ever committed, and maybe more.
    fn discover(&mut self, member: &mut LocalMember, commands: &mut Vec<Command>) {
        let LeaderPhase::Discovering(epoch) = self.phase else { return };
        if !self.is_quorum(member, |learner| learner.stage >= JoinStage::Positioned && learner.has_promised) {
            return;
        }
        while let Some(entry) = member.history.next_up_to(Zxid::MAX) {
            commands.push(Command::Local(Local::Deliver(entry)));
        }
        self.phase = LeaderPhase::Synchronising { epoch, is_entered: false };
        if let Some(voters) = member.tally.static_voters() {
            member.set_voters(voters.renewed(epoch));
        }
        member.begin_epoch(epoch, commands);
        commands.push(Command::Disk(DiskRequest::SetCurrentEpoch(epoch)));
        let positioned = self.learners.iter().filter(|(_, learner)| learner.stage == JoinStage::Positioned);
        for link in positioned.map(|(link, _)| *link).collect::<Vec<_>>() {
            self.synchronise(member, link, commands);
        }
    }

    /// Sends a learner the transactions that it lacks.
    fn synchronise(&mut self, member: &LocalMember, link: LinkId, commands: &mut Vec<Command>) {
        self.send_voters(member, link, commands);
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let last = learner.last;
        let history = &member.history;
        match history.plan(last) {
            // This is how a learner requests a snapshot. It must drop its data, even if this leader has none.
            _ if last == Zxid::ZERO && !learner.has_promised => self.send_snapshot(member, link, commands),
            Plan::Diff(from) => self.join(member, link, Packet::Diff(history.delivered()), from, commands),
            Plan::Trunc(to) => self.join(member, link, Packet::Trunc(to), to, commands),
            Plan::Older if last == Zxid::ZERO => self.send_snapshot(member, link, commands),
            Plan::Older => {
                learner.stage = JoinStage::Sought;
                // While trees differ, a snapshot may replace a good one.
                let allowed_bytes =
                    if self.differing.is_empty() { history.allowed_log_bytes() } else { u64::MAX };
                let search = LogSearch {
                    last,
                    durable: history.durable(),
                    epoch_ends: self.terms.epoch_ends(),
                    allowed_bytes,
                };
                commands.push(Command::Peer(PeerRequest::Find(link, search)));
            }
        }
    }

    /// Handles the result of searching the log on disk for a learner's missing transactions.
    pub(super) fn found(
        &mut self,
        member: &LocalMember,
        link: LinkId,
        common: Option<Zxid>,
        commands: &mut Vec<Command>,
    ) {
        let Some(learner) = self.learners.get(&link).filter(|learner| learner.stage == JoinStage::Sought)
        else {
            return;
        };
        let delivered = member.history.delivered();
        match common {
            // A zxid with counter 0 is not a transaction: it covers all earlier epochs.
            Some(common) if common == learner.last || learner.last.counter() == 0 => {
                self.join(member, link, Packet::Diff(delivered), common, commands);
            }
            Some(common) => self.join(member, link, Packet::Trunc(common), common, commands),
            None => self.send_snapshot(member, link, commands),
        }
    }

    fn send_snapshot(&mut self, member: &LocalMember, link: LinkId, commands: &mut Vec<Command>) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        let delivered = member.history.delivered();
        tracing::info!(learner = ?learner.sid, last = %learner.last, %delivered, "sending a learner a snapshot");
        learner.stage = JoinStage::SendingSnapshot;
        learner.last = delivered;
        self.copies.extend(learner.sid.filter(|_| delivered > Zxid::ZERO));
        commands.push(Command::Peer(PeerRequest::Send(link, Packet::Snap(delivered))));
        commands.push(Command::Local(Local::Image(link)));
    }

    /// A chunk of a snapshot or of the log has been sent to a learner.
    pub(super) fn sent(
        &mut self,
        now: Duration,
        member: &LocalMember,
        link: LinkId,
        commands: &mut Vec<Command>,
    ) {
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.last_received = now;
        if learner.votes(&member.tally) {
            self.gives_up_at = now + member.timing.init_limit;
        }
        if learner.stage == JoinStage::SendingSnapshot {
            commands.push(Command::Local(Local::NextPart(link)));
        }
    }

    /// The whole snapshot is queued for a learner. It is fuzzy: it may include parts of later transactions.
    pub(in crate::quorum) fn snapshot_sent(
        &mut self,
        member: &LocalMember,
        link: LinkId,
        commands: &mut Vec<Command>,
    ) {
        if let Some(learner) =
            self.learners.get(&link).filter(|learner| learner.stage == JoinStage::SendingSnapshot)
        {
            self.follow(member, link, learner.last, commands);
        }
    }

    fn join(
        &mut self,
        member: &LocalMember,
        link: LinkId,
        how: Packet,
        from: Zxid,
        commands: &mut Vec<Command>,
    ) {
        let learner = self.learners.get(&link).map(|learner| (learner.sid, learner.last));
        tracing::info!(?learner, ?how, "sending a learner the transactions that it lacks");
        commands.push(Command::Peer(PeerRequest::Send(link, how)));
        self.follow(member, link, from, commands);
    }

    /// Sends a learner everything after `from`. From then on it receives new proposals.
    fn follow(&mut self, member: &LocalMember, link: LinkId, mut from: Zxid, commands: &mut Vec<Command>) {
        let epoch = self.epoch();
        // A learner activates the configuration of `NEWLEADER` with `UPTODATE`. By then, a reconfiguration that an
        // earlier leader left is committed. One that this leader has proposed may never be.
        let inherited = member.tally.pending().filter(|_| !self.is_serving());
        let Some(learner) = self.learners.get_mut(&link) else { return };
        learner.stage = JoinStage::Synchronising;
        let history = &member.history;
        let delivered = member.history.delivered();
        if from < history.base() {
            let until = delivered.min(history.durable());
            tracing::info!(learner = ?learner.sid, %from, %until, "sending a learner transactions from the log on disk");
            commands.push(Command::Peer(PeerRequest::SendLog(link, from, until)));
            from = until;
        }
        let mut send = |packet| commands.push(Command::Peer(PeerRequest::Send(link, packet)));
        let proposal = |entry: &Arc<Entry>| Packet::Proposal { zxid: entry.zxid(), entry: entry.bytes() };
        for entry in history.behind(from).take_while(|entry| entry.zxid() <= delivered) {
            send(proposal(entry));
            send(Packet::Commit(entry.zxid()));
        }
        // Apache ZooKeeper 3.8 leaves its leader if `NEWLEADER` comes between a proposal and its commit
        // (ZOOKEEPER-4394). So outstanding proposals are sent after it, unless its configuration is one that they
        // propose.
        let mut open = history.behind(from.max(delivered)).filter(|_| !learner.observes).map(proposal);
        let goes_first = inherited.is_none() && !failpoints::is_active("zookeeper-4394");
        if !goes_first {
            open.by_ref().for_each(&mut send);
        }
        let config = inherited.unwrap_or(member.tally.active()).to_string();
        send(Packet::NewLeader { zxid: Zxid::new(epoch, 0), config });
        open.for_each(send);
    }

    /// `currentEpoch` is durable.
    pub(super) fn entered(&mut self, member: &mut LocalMember, entered: u32, commands: &mut Vec<Command>) {
        if let LeaderPhase::Synchronising { epoch, is_entered } = &mut self.phase
            && *epoch == entered
        {
            *is_entered = true;
            self.establish(member, commands);
        }
    }

    /// Starts serving once a quorum has the initial history of this term.
    fn establish(&mut self, member: &mut LocalMember, commands: &mut Vec<Command>) {
        let LeaderPhase::Synchronising { epoch, is_entered: true } = self.phase else { return };
        if !self.is_quorum(member, |learner| learner.stage == JoinStage::Ready) {
            return;
        }
        tracing::info!(epoch, last = %member.history.last(), "leading");
        self.phase = LeaderPhase::Serving(epoch);
        member.record.terms = self.terms.clone();
        member.is_founder = false;
        if std::mem::take(&mut member.record.is_fuzzy) {
            tracing::warn!(
                "{UNFINISHED_SNAPSHOT}. It leads, so these are now the data of the ensemble: if other members have lost \
                 theirs, see docs/server/recovery.md#copy-a-member-with-an-unfinished-snapshot"
            );
        }
        for (link, learner) in &mut self.learners {
            if learner.stage == JoinStage::Ready {
                learner.serve(member.history.last());
                commands.push(Command::Peer(PeerRequest::Send(*link, Packet::UpToDate)));
            }
        }
        // This also commits a reconfiguration that an earlier leader left unfinished.
        if let Some(pending) = member.tally.pending().cloned() {
            self.activate(member, &pending, commands);
        }
        if !self.is_over {
            commands.push(Command::Local(Local::Serve(Serving::Leader)));
        }
        self.agree_on_id(member, commands);
        member.save(commands);
    }

    /// Whether this member and the voting learners that satisfy `is_such` form a quorum.
    fn is_quorum(&self, member: &LocalMember, is_such: impl Fn(&Learner) -> bool) -> bool {
        member.tally.is_quorum(|sid| {
            sid == member.me
                || self
                    .learners
                    .values()
                    .any(|learner| learner.sid == Some(sid) && !learner.observes && is_such(learner))
        })
    }

    pub(super) fn next_timeout(&self) -> Duration {
        if self.is_over {
            return Duration::ZERO;
        }
        if self.is_serving() { self.pings_at } else { self.pings_at.min(self.gives_up_at) }
    }

    pub(super) fn timeout(
        &mut self,
        now: Duration,
        member: &LocalMember,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        if self.is_over {
            return Err("another member leads after the reconfiguration");
        }
        if !self.is_serving() && now >= self.gives_up_at {
            return Err("timed out waiting for a quorum of followers (initLimit)");
        }
        if now < self.pings_at {
            return Ok(());
        }
        self.pings_at = now + member.timing.tick / 2;
        let is_silent = |learner: &Learner| now > learner.last_received + learner.timeout(&member.timing);
        let silent = self.learners.iter().filter(|(_, learner)| is_silent(learner));
        for link in silent.map(|(link, _)| *link).collect::<Vec<_>>() {
            tracing::info!(
                link = link.0,
                "closing the connection of a learner: it timed out (syncLimit, initLimit)"
            );
            self.drop_learner(link, commands);
        }
        if !self.is_serving() {
            return Ok(());
        }
        member.check_log(now, &mut self.log)?;
        self.drop_lagging(now, member, commands);
        if !self.is_gathered(member) {
            return Err("lost the quorum of followers");
        }
        if member.history.last() > Zxid::new(self.epoch(), LAST_COUNTER) {
            return Err("the zxid counter of this epoch is exhausted");
        }
        self.start_ping_round(member, commands);
        Ok(())
    }

    /// A learner that answers pings may still have a disk that hangs, or a link that is slower than the writes.
    fn drop_lagging(&mut self, now: Duration, member: &LocalMember, commands: &mut Vec<Command>) {
        if failpoints::is_active("hung-disk-serves") {
            return;
        }
        let last = member.history.last();
        let limit = member.timing.sync_limit;
        let mut lagging = Vec::new();
        for (link, learner) in &mut self.learners {
            if learner.lags(now, last, limit) {
                tracing::warn!(
                    learner = ?learner.sid, acknowledged = %learner.logged, %last,
                    "closing the connection of a learner: it has lagged for longer than syncLimit; check its disk \
                     and its network"
                );
                lagging.push(*link);
            }
        }
        lagging.into_iter().for_each(|link| self.drop_learner(link, commands));
    }
}

/// A term ends this far before its zxid counter overflows, so that the check at the next tick is in time.
const LAST_COUNTER: u32 = u32::MAX - (1 << 28);
