//! The ensemble as a pure state machine (`QuorumPeer`): events and `now` in, commands out. It uses no clock, socket or
//! file.
//!
//! ```text
//!             ┌────────────▶ looking for a leader ([election], [links]) ◀───────────┐
//!             │                    │                      │                         │
//!   quorum lost, or a              ▼                      ▼                leader lost, or
//!   later epoch seen        leading ([leading])    learning ([learning])   silent for too long
//!             │             discovery, synchronisation, broadcast                   │
//!             └────────────────────┘                      └─────────────────────────┘
//! ```
//!
//! A member reports only durable state: votes, accepted epochs and acknowledgements follow an [`event::Done`], and
//! claim nothing that a crash could undo. A [`command::Local::Deliver`] comes only after a quorum has acknowledged, or
//! before [`command::Local::Serve`], when no client reads yet; always in zxid order.
//!
//! A member guards against wrong disks and member lists: it ignores votes from other ensembles ([`identity`]), abstains
//! while it has no data ([`election`]), and never drops transactions that it knows are committed ([`record`],
//! [`terms`]). A changed static list takes effect only through a leader ([`voters`]).
//!
//! One server is a quorum of one: its proposals commit when its own log has them, in the same code as for an ensemble.

mod adoption;
pub mod command;
mod divergence;
pub mod election;
pub mod entry;
pub mod event;
mod failed_winners;
pub mod history;
pub mod identity;
mod leading;
mod learning;
pub mod links;
mod member;
pub mod members;
mod progress;
mod reconfig;
pub mod record;
mod screen;
pub mod tally;
pub mod terms;
mod validation;
pub mod voters;
mod votes;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use zk_wire::codes::ErrorCode;
use zk_wire::election::Notification;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::quorum::{Forwarded, LearnerInfo, Packet};
use zk_wire::request::ReconfigRequest;

use adoption::Offer;
use command::{Command, DiskRequest, Local, PeerRequest, Serving};
use divergence::Repair;
use election::{Election, EmptyVote, Outcome};
use entry::Entry;
use event::{Done, Event, Port};
use failed_winners::FailedWinners;
use history::History;
use identity::{EnsembleId, Origin};
use leading::Leading;
use learning::Learning;
use links::{LinkId, Links, Order};
use member::LocalMember;
use members::Members;
pub use members::Sid;
use record::Record;
use screen::VoteFilter;
use tally::Tally;

/// The timeouts between members.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// `tickTime`.
    pub tick: Duration,
    /// `initLimit`, as a duration: how long discovery and synchronisation may make no progress.
    pub init_limit: Duration,
    /// `syncLimit`, as a duration: how long a peer may be silent.
    pub sync_limit: Duration,
    /// A member that has been `LOOKING` this long enters read-only mode (`readonlymode.enabled`); `Duration::MAX` if it
    /// never does.
    pub read_only_after: Duration,
    /// The maximum transaction size, in bytes.
    pub max_entry: usize,
}

/// The epochs that a member has on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Epochs {
    /// It follows no leader of a lower epoch (`acceptedEpoch`).
    pub accepted: u32,
    /// The epoch of the last leader that it was in sync with (`currentEpoch`).
    pub current: u32,
}

/// How many members follow a leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Learners {
    /// All connections of learners.
    pub connected: u64,
    /// Followers that serve clients.
    pub followers: u64,
    /// The non-voting followers among them.
    pub non_voting: u64,
    /// Observers that serve clients.
    pub observers: u64,
}

/// Why a role ends.
type Left = &'static str;

/// A member leaves its role when this many bytes of transactions wait for its disk.
const MAX_BACKLOG: usize = 256 << 20;

/// The remedy for a member with the wrong data, in messages.
const RESET: &str = "stop it, run `zoobridge server tool reset`, and start it";
/// The remedy for a lost majority, in messages.
const RESCUE: &str = "stop all members, run `zoobridge server tool rescue` on the one with the newest data, and follow its steps";

#[derive(Debug)]
enum Role {
    Looking(Looking),
    Leading(Leading),
    Learning(Learning),
}

/// Looking for a leader.
#[derive(Debug, Default)]
struct Looking {
    /// Whether the log is durable. A vote must not claim more than would survive a crash.
    is_flushed: bool,
    /// The last vote of each member that arrived before the flush.
    votes: BTreeMap<Sid, Notification>,
    /// When it enters read-only mode, if there is no leader by then.
    reads_at: Option<Duration>,
    /// Learners that connected before this member knows whether it has won the election.
    early: Vec<Early>,
}

impl Looking {
    fn since(now: Duration, timing: &Timing) -> Self {
        Looking { reads_at: now.checked_add(timing.read_only_after), ..Looking::default() }
    }
}

#[derive(Debug)]
struct Early {
    link: LinkId,
    since: Duration,
    info: Option<LearnerInfo>,
}

/// The maximum time that such a learner is kept waiting: it may be wrong about the leader.
const EARLY: Duration = Duration::from_millis(200);

/// One member.
#[derive(Debug)]
pub struct Quorum {
    member: LocalMember,
    election: Election,
    links: Links,
    vote_filter: VoteFilter,
    failed_winners: FailedWinners,
    role: Role,
    orders: Vec<Order>,
    outcomes: Vec<Outcome>,
}

impl Quorum {
    /// A standalone server, whose log and tree end at `last`. It leads from the beginning.
    #[must_use]
    pub fn alone(last: Zxid) -> Self {
        let timing = Timing {
            tick: Duration::MAX,
            init_limit: Duration::MAX,
            sync_limit: Duration::MAX,
            read_only_after: Duration::MAX,
            max_entry: usize::MAX,
        };
        let history = History::new(last, 0);
        let tally = Tally::fixed(Members::default());
        let mut quorum = Self::new(Sid(0), tally, timing, Epochs::default(), history);
        quorum.role = Role::Leading(Leading::alone(0));
        quorum
    }

    /// A member after startup. Call [`Quorum::start`] next.
    #[must_use]
    pub fn new(me: Sid, tally: Tally, timing: Timing, epochs: Epochs, history: History) -> Self {
        Quorum {
            member: LocalMember::new(me, tally, timing, epochs, history),
            vote_filter: VoteFilter::default(),
            failed_winners: FailedWinners::default(),
            election: Election::new(me),
            links: Links::new(me),
            role: Role::Looking(Looking::default()),
            orders: Vec::new(),
            outcomes: Vec::new(),
        }
    }

    /// Sets the record of the data directory, if there is one, and the members from `zoo.cfg`. `unused_id` is a random
    /// number: the ensemble id, if this member is the one to create it.
    #[must_use]
    pub fn with_record(mut self, stored: Option<Record>, configured: Members, unused_id: EnsembleId) -> Self {
        self.member.load(stored, configured, unused_id);
        self
    }

    /// Sets where the data are from, if they were restored or forked, and no ensemble has used them since.
    #[must_use]
    pub fn with_origin(mut self, origin: Option<Origin>) -> Self {
        self.member.origin = origin;
        self
    }

    /// Sets whether the recovered tree differs from digests in the log.
    pub(crate) fn with_mismatches(mut self, differs: bool) -> Self {
        self.member.differs = differs;
        self
    }

    /// Sets the end of the backup, if a restore has ended its sessions and no leader has served it since.
    pub(crate) fn with_sessions_ended_after(mut self, last: Option<Zxid>) -> Self {
        self.member.sessions_ended_after = last;
        self
    }

    /// Sets when this member votes while it has no data.
    #[must_use]
    pub fn with_empty_vote(mut self, empty_vote: EmptyVote) -> Self {
        self.election.set_empty_vote(empty_vote);
        self
    }

    /// Sets the lowest epoch in which this server leads. Call it before [`Quorum::start`].
    pub(crate) fn set_min_epoch(&mut self, epoch: u32) {
        self.member.min_epoch = epoch;
        // Only a standalone server leads that early.
        if self.is_leading() {
            self.role = Role::Leading(Leading::alone(epoch));
        }
    }

    /// Connects to the other members and starts leader election.
    pub fn start(&mut self, now: Duration, commands: &mut Vec<Command>) {
        self.member.start(commands);
        if self.member.is_newly_rescued() {
            self.election.wait_until(now + votes::RIVAL_TIMEOUT);
        }
        self.role = Role::Looking(Looking::since(now, &self.member.timing));
        self.prepare_vote(commands);
        self.timeout(now, commands);
    }

    /// The record to write before the process ends, so that the next start knows what is committed.
    #[must_use]
    pub fn final_record(&self) -> Option<DiskRequest> {
        let committed = self.member.history.delivered();
        let saved = self.member.saved.as_ref()?;
        let is_news = self.leader().is_some() && committed.counter() > 0 && committed != saved.committed;
        is_news.then(|| DiskRequest::Record(Box::new(Record { committed, ..saved.clone() })))
    }

    /// The id of the ensemble, once it is established.
    #[must_use]
    pub fn ensemble_id(&self) -> Option<EnsembleId> {
        self.member.record.ensemble.established()
    }

    /// Applies a membership change to the connections and the election.
    fn apply_membership(&mut self, now: Duration, commands: &mut Vec<Command>) {
        if std::mem::take(&mut self.member.has_new_members) {
            let tally = &self.member.tally;
            self.links.set_members(now, tally);
            self.election.set_members(tally);
            commands.push(Command::Peer(PeerRequest::Members(Arc::new(tally.all()))));
        }
    }

    /// Whether this member leads and may propose.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.is_serving())
    }

    pub(crate) fn is_looking(&self) -> bool {
        matches!(self.role, Role::Looking(_))
    }

    /// The leader, if this member serves clients.
    #[must_use]
    pub fn leader(&self) -> Option<Sid> {
        match &self.role {
            Role::Leading(leading) => leading.is_serving().then_some(self.member.me),
            Role::Learning(learning) => learning.is_serving().then_some(learning.leader()),
            Role::Looking(_) => None,
        }
    }

    /// The learner counts, if this member leads an ensemble.
    #[must_use]
    pub fn learners(&self) -> Option<Learners> {
        match &self.role {
            Role::Leading(leading) if leading.is_serving() => leading.learners(&self.member),
            _ => None,
        }
    }

    /// The observers, or else the followers, that are in sync with this member, if it leads.
    pub(crate) fn synced(&self, observes: bool) -> Vec<Sid> {
        match &self.role {
            Role::Leading(leading) => leading.synced(observes),
            _ => Vec::new(),
        }
    }

    /// The epochs on disk.
    #[must_use]
    pub fn epochs(&self) -> Epochs {
        self.member.epochs
    }

    /// The active and pending configurations.
    #[must_use]
    pub fn tally(&self) -> &Tally {
        &self.member.tally
    }

    /// The recent transactions.
    #[must_use]
    pub fn history(&self) -> &History {
        &self.member.history
    }

    /// The last transaction that is proposed or received.
    #[must_use]
    pub fn last(&self) -> Zxid {
        self.member.history.last()
    }

    /// Transactions not delivered yet.
    #[must_use]
    pub fn outstanding(&self) -> usize {
        self.member.history.outstanding()
    }

    /// The zxid of a leader's next proposal. A standalone server begins the next epoch by itself when the counter is
    /// exhausted; in an ensemble the term ends before that.
    #[must_use]
    pub fn next_zxid(&self) -> Zxid {
        let last = self.member.history.last();
        match &self.role {
            Role::Leading(leading) if leading.epoch() > last.epoch() => Zxid::new(leading.epoch(), 1),
            _ => last.next().unwrap_or_else(|| Zxid::new(last.epoch() + 1, 1)),
        }
    }

    /// The configuration that a client requests, with [`Quorum::next_zxid`] as its version (`PrepRequestProcessor`).
    /// `min_voters` is the minimum number of participants.
    ///
    /// # Errors
    /// The configuration is invalid, or cannot be applied now.
    pub fn reconfigured(&self, request: &ReconfigRequest, min_voters: usize) -> Result<Members, ErrorCode> {
        match &self.role {
            Role::Leading(leading) => {
                leading.reconfigured(&self.member, request, self.next_zxid(), min_voters)
            }
            _ => Err(ErrorCode::Unimplemented),
        }
    }

    /// The maximum size of a proposal, or of a request that the leader accepts, in bytes. zoobridge servers exchange
    /// their limits.
    #[must_use]
    pub fn longest(&self) -> usize {
        let others = match &self.role {
            Role::Leading(leading) => leading.longest(&self.member),
            Role::Learning(learning) => learning.longest(),
            Role::Looking(_) => usize::MAX,
        };
        others.min(self.member.timing.max_entry)
    }

    /// Proposes the transaction with [`Quorum::next_zxid`]. Only a leader may.
    pub fn propose(&mut self, entry: Entry, commands: &mut Vec<Command>) {
        debug_assert_eq!(entry.zxid(), self.next_zxid(), "proposals are contiguous");
        if let Role::Leading(leading) = &mut self.role {
            leading.propose(&mut self.member, Arc::new(entry), commands);
        }
    }

    /// Asks a quorum to confirm this member's leadership. [`Local::Confirmed`] follows with this round or a later one.
    pub fn confirm(&mut self, commands: &mut Vec<Command>) -> u64 {
        match &mut self.role {
            Role::Leading(leading) => leading.confirm(&self.member, commands),
            _ => u64::MAX,
        }
    }

    /// Sends a learner the response to a forwarded request.
    pub fn answer(&mut self, to: LinkId, answer: Packet, commands: &mut Vec<Command>) {
        if self.is_leading() {
            commands.push(Command::Peer(PeerRequest::Send(to, answer)));
        }
    }

    /// Sends a request to the leader.
    pub fn forward(&mut self, request: Forwarded, commands: &mut Vec<Command>) {
        self.send_to_leader(Packet::Request(request), commands);
    }

    /// Asks the leader whether a session is alive.
    pub fn revalidate(&mut self, session: SessionId, timeout_ms: i32, commands: &mut Vec<Command>) {
        self.send_to_leader(Packet::Revalidate(session, timeout_ms), commands);
    }

    fn send_to_leader(&mut self, packet: Packet, commands: &mut Vec<Command>) {
        if let Role::Learning(learning) = &self.role {
            learning.send(packet, commands);
        }
    }

    /// Records whether the tree has the digest of the transaction that was just applied.
    pub(crate) fn digest_compared(&mut self, matches: bool, commands: &mut Vec<Command>) {
        self.member.differs = !matches;
        if let Role::Learning(learning) = &mut self.role {
            learning.report_digest(matches, commands);
        }
    }

    /// Whether the last comparison of digests has failed.
    pub(crate) fn differs(&self) -> bool {
        self.member.differs
    }

    /// Whether the requests of this learner's sessions may overtake each other. An Apache ZooKeeper follower before 3.6
    /// hangs unless all its requests commit in order (`CommitProcessor`).
    pub(crate) fn may_reorder_requests_of(&self, link: LinkId) -> bool {
        matches!(&self.role, Role::Leading(leading) if leading.is_zoobridge(link))
    }

    /// Whether this member stays out of the ensemble until an operator intervenes: it has refused to drop committed
    /// transactions, or its data belong to another ensemble.
    #[must_use]
    pub fn is_out(&self) -> bool {
        self.member.stays_out()
            || matches!(self.role, Role::Looking(_)) && self.vote_filter.is_foreign_here(&self.member)
    }

    pub(crate) fn why_leaderless(&self) -> Option<String> {
        self.election.explanation(&self.member.tally)
    }

    /// The whole snapshot that [`Local::Image`] requested is queued.
    pub fn snapshot_sent(&mut self, link: LinkId, commands: &mut Vec<Command>) {
        if let Role::Leading(leading) = &mut self.role {
            leading.snapshot_sent(&self.member, link, commands);
        }
    }

    /// Records activity of this session. A learner reports it to the leader.
    pub fn touch(&mut self, session: SessionId, timeout_ms: i32) {
        if let Role::Learning(learning) = &mut self.role {
            learning.touch(session, timeout_ms);
        }
    }

    /// This member's log is durable up to `zxid`.
    pub fn logged(&mut self, zxid: Zxid, commands: &mut Vec<Command>) {
        self.member.history.logged(zxid);
        match &mut self.role {
            Role::Leading(leading) => leading.logged(&mut self.member, commands),
            Role::Learning(learning) => learning.acknowledge(&self.member, commands),
            Role::Looking(_) => {}
        }
    }

    /// When [`Quorum::timeout`] must be called; `Duration::MAX` if never.
    #[must_use]
    pub fn next_timeout(&self) -> Duration {
        if self.member.has_new_members {
            return Duration::ZERO;
        }
        let of_role = match &self.role {
            Role::Looking(looking) => {
                let of_election =
                    if looking.is_flushed { self.election.next_timeout() } else { Duration::MAX };
                of_election.min(looking.reads_at.unwrap_or(Duration::MAX))
            }
            Role::Leading(leading) => leading.next_timeout(),
            Role::Learning(learning) => learning.next_timeout(&self.member),
        };
        of_role.min(self.links.next_timeout())
    }

    /// Handles the expiry of [`Quorum::next_timeout`].
    pub fn timeout(&mut self, now: Duration, commands: &mut Vec<Command>) {
        self.apply_membership(now, commands);
        self.links.timeout(now, &mut self.orders);
        let stays = match &mut self.role {
            Role::Looking(looking) => {
                if looking.is_flushed && self.election.next_timeout() <= now {
                    self.election.timeout(now, &self.member.tally, &mut self.outcomes);
                }
                let member = &self.member;
                let is_foreign = self.vote_filter.is_foreign_here(member);
                let may_read = !(member.is_torn
                    || member.needs_snapshot
                    || member.is_empty()
                    || member.stays_out()
                    || is_foreign);
                if looking.reads_at.take_if(|at| *at <= now).is_some() && may_read {
                    commands.push(Command::Local(Local::Serve(Serving::ReadOnly)));
                }
                for early in looking.early.extract_if(.., |early| now > early.since + EARLY) {
                    commands.push(Command::Peer(PeerRequest::HangUp(early.link)));
                }
                Ok(())
            }
            Role::Leading(leading) => leading.timeout(now, &self.member, commands),
            Role::Learning(learning) => learning.timeout(now, &self.member, commands),
        };
        self.advance_role(now, stays, commands);
    }

    /// Handles an event.
    pub fn handle(&mut self, now: Duration, event: Event, commands: &mut Vec<Command>) {
        let stays = match event {
            Event::Done(done) => self.done(now, done, commands),
            Event::Opened(link, Port::Election, called) => {
                self.links.opened(now, link, called, &mut self.orders);
                Ok(())
            }
            Event::Greeted(link, greeting) => {
                self.links.greeted(now, link, &greeting, &mut self.orders);
                Ok(())
            }
            Event::Notified(link, notification) => {
                match self.links.record_message(now, link, &mut self.orders) {
                    Some(from) => self.notified(now, from, notification, commands),
                    None => Ok(()),
                }
            }
            Event::Opened(link, Port::Quorum, called) => self.opened(now, link, called, commands),
            Event::Unreachable(sid) => match &mut self.role {
                Role::Learning(learning) => learning.unreachable(now, sid),
                _ => Ok(()),
            },
            Event::Closed(link) => {
                if let Some(sid) = self.links.member(link) {
                    self.vote_filter.forget(sid);
                }
                self.links.closed(now, link);
                self.closed(now, link, commands)
            }
            Event::Packet(link, packet) => self.packet(now, link, packet, commands),
            Event::Receiving(link) => {
                if let Role::Learning(learning) = &mut self.role {
                    learning.receiving(now, link);
                }
                Ok(())
            }
            Event::Snapshot(link, snapshot) => {
                if let Role::Learning(learning) = &mut self.role {
                    learning.install_snapshot(now, link, snapshot, commands);
                }
                Ok(())
            }
            Event::Sent(link) => {
                if let Role::Leading(leading) = &mut self.role {
                    leading.sent(now, &self.member, link, commands);
                }
                Ok(())
            }
            Event::Found(link, common) => {
                if let Role::Leading(leading) = &mut self.role {
                    leading.found(&self.member, link, common, commands);
                }
                Ok(())
            }
        };
        self.advance_role(now, stays, commands);
    }

    fn done(&mut self, now: Duration, done: Done, commands: &mut Vec<Command>) -> Result<(), Left> {
        let member = &mut self.member;
        match done {
            Done::AcceptedEpochSet(epoch) => member.epochs.accepted = member.epochs.accepted.max(epoch),
            Done::CurrentEpochSet(epoch) => member.epochs.current = epoch,
            Done::LogTruncated(zxid) => {
                member.history.cut(zxid);
                member.tally.cut(zxid);
            }
            Done::LogNotTruncated(_) => member.needs_snapshot = true,
            Done::Installed(zxid) => {
                member.history.replace(zxid);
                member.needs_snapshot = false;
                member.is_torn = true;
                if std::mem::take(&mut member.differs) && member.repair != Repair::NotOrdered {
                    member.repair = Repair::Done;
                }
            }
            Done::Logged(zxid) => member.history.logged(zxid),
            Done::Recorded(identity, voters) => {
                member.stored_identity = identity;
                member.stored_voters = voters;
            }
            Done::Flushed | Done::NotInstalled(_) | Done::MembersSaved(_) => {}
        }
        match (&mut self.role, done) {
            (Role::Looking(looking), Done::Flushed) if !looking.is_flushed => {
                looking.is_flushed = true;
                let votes = std::mem::take(&mut looking.votes);
                match member.successor.take().filter(|leader| member.tally.active().may_lead(*leader)) {
                    Some(leader) => {
                        let last = member.history.last();
                        let epoch = member.epochs.current;
                        self.election.follow(leader, last, epoch, &member.tally, &mut self.outcomes);
                    }
                    None => self.vote(now),
                }
                votes.into_iter().try_for_each(|(from, vote)| self.notified(now, from, vote, commands))
            }
            (Role::Looking(_), _) => Ok(()),
            (Role::Leading(leading), Done::Logged(_)) => {
                leading.logged(member, commands);
                Ok(())
            }
            (Role::Leading(leading), Done::AcceptedEpochSet(epoch)) => {
                leading.accepted(member, epoch, commands);
                Ok(())
            }
            (Role::Leading(leading), Done::CurrentEpochSet(epoch)) => {
                leading.entered(member, epoch, commands);
                if leading.is_serving() {
                    self.election.entered(epoch);
                }
                Ok(())
            }
            (Role::Leading(leading), Done::Recorded(..)) => {
                leading.recorded(now, member);
                leading.agree_on_id(member, commands);
                Ok(())
            }
            (Role::Leading(_), _) => Ok(()),
            (Role::Learning(learning), done) => learning.done(now, member, done, commands),
        }
    }

    fn opened(
        &mut self,
        now: Duration,
        link: LinkId,
        called: Option<Sid>,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        let is_wanted = match (&mut self.role, called) {
            (Role::Looking(looking), None) => {
                looking.early.push(Early { link, since: now, info: None });
                true
            }
            (Role::Leading(leading), None) => {
                leading.opened(now, link);
                true
            }
            (Role::Learning(learning), Some(sid)) => learning.opened(now, &self.member, link, sid, commands),
            _ => false,
        };
        if !is_wanted {
            commands.push(Command::Peer(PeerRequest::HangUp(link)));
        }
        Ok(())
    }

    fn closed(&mut self, now: Duration, link: LinkId, commands: &mut Vec<Command>) -> Result<(), Left> {
        match &mut self.role {
            Role::Looking(looking) => {
                looking.early.retain(|early| early.link != link);
                Ok(())
            }
            Role::Leading(leading) => {
                leading.closed(link, commands);
                Ok(())
            }
            Role::Learning(learning) => learning.closed(now, link),
        }
    }

    fn packet(
        &mut self,
        now: Duration,
        link: LinkId,
        packet: Packet,
        commands: &mut Vec<Command>,
    ) -> Result<(), Left> {
        if let Packet::LearnerInfo(info) = &packet
            && self.rejects_learner(link, info, commands)
        {
            return Ok(());
        }
        match &mut self.role {
            Role::Looking(looking) => {
                let early = looking.early.iter_mut().find(|early| early.link == link);
                if let (Some(early), Packet::LearnerInfo(info)) = (early, packet) {
                    early.info = Some(info);
                }
                Ok(())
            }
            Role::Leading(leading) => {
                let was_serving = leading.is_serving();
                let stays = leading.packet(now, &mut self.member, link, packet, commands);
                if !was_serving && leading.is_serving() {
                    self.election.entered(leading.epoch());
                }
                stays
            }
            Role::Learning(learning) => {
                let was_serving = learning.is_serving();
                let stays = learning.packet(now, &mut self.member, link, packet, commands);
                if !was_serving && learning.is_serving() {
                    self.election.entered(self.member.epochs.current);
                }
                stays
            }
        }
    }

    /// A leader ends its term for a voter that has accepted a later epoch, since that voter cannot follow it. But no
    /// member of the same ensemble is ahead of a serving leader: such a voter has old or foreign data, and would win
    /// the next election. Returns whether the learner is rejected for that reason, or because its vote has not arrived
    /// yet.
    fn rejects_learner(&mut self, link: LinkId, info: &LearnerInfo, commands: &mut Vec<Command>) -> bool {
        let member = &self.member;
        let sid = Sid(info.sid);
        let Role::Leading(leading) = &mut self.role else { return false };
        let epoch = leading.epoch();
        let deposes = !info.observes && member.tally.is_voter(sid) && info.accepted_epoch > epoch;
        if !leading.is_serving() || !deposes || failpoints::is_active("foreign-disk-wins") {
            return false;
        }
        match self.election.position_of(sid) {
            Some(position) if position <= (epoch.into(), member.history.last()) => return false,
            Some((its_epoch, its_last)) => {
                if self.vote_filter.is_news(sid) {
                    tracing::error!(
                        member = %sid, its_epoch, %its_last, epoch, last = %member.history.last(),
                        "rejecting a member that is ahead of this leader: its data may be from an earlier ensemble. \
                         Before the next election, {RESET}"
                    );
                }
                if info.protocol >= identity::PROTOCOL {
                    // This makes the learner log the cause too, and back off.
                    let info =
                        Packet::LeaderInfo { epoch, protocol: zk_wire::quorum::PROTOCOL, longest: None };
                    commands.push(Command::Peer(PeerRequest::Send(link, info)));
                }
            }
            None => {}
        }
        leading.drop_learner(link, commands);
        true
    }

    fn vote(&mut self, now: Duration) {
        let member = &self.member;
        self.election.begin(now, member.logged(), member.epochs.current, &member.tally, &mut self.outcomes);
    }

    /// Executes the decisions of links and election, and changes the role if it has ended.
    fn advance_role(&mut self, now: Duration, stays: Result<(), Left>, commands: &mut Vec<Command>) {
        if let Err(why) = stays {
            self.start_election(now, why, commands);
        }
        if let Role::Leading(leading) = &mut self.role {
            leading.change_voters(&mut self.member, &self.vote_filter, commands);
        }
        while !self.orders.is_empty() || !self.outcomes.is_empty() {
            for order in std::mem::take(&mut self.orders) {
                self.execute_order(order, commands);
            }
            for outcome in std::mem::take(&mut self.outcomes) {
                self.decide(now, outcome, commands);
            }
        }
        if let Role::Leading(leading) = &mut self.role {
            leading.time_phase(now, &self.member);
        }
    }

    fn execute_order(&mut self, order: Order, commands: &mut Vec<Command>) {
        commands.push(Command::Peer(match order {
            Order::Call(sid) => PeerRequest::ConnectElection(sid),
            Order::HangUp(link) => PeerRequest::HangUp(link),
            Order::Greet(link, greeting) => PeerRequest::Greet(link, greeting),
            Order::Ready(sid) => {
                if !matches!(&self.role, Role::Looking(looking) if !looking.is_flushed) {
                    self.election.opened(sid, &self.member.tally, &mut self.outcomes);
                }
                return;
            }
            Order::Twin(link) => {
                tracing::error!(
                    me = %self.member.me,
                    link = link.0,
                    "another server has the same id: change the number in its myid file, or in that of this server"
                );
                return;
            }
        }));
    }

    fn decide(&mut self, now: Duration, outcome: Outcome, commands: &mut Vec<Command>) {
        match outcome {
            Outcome::Notify(sid, mut notification) => {
                if let Some(link) = self.links.link(sid) {
                    self.annotate(&mut notification);
                    commands.push(Command::Peer(PeerRequest::Notify(link, notification)));
                }
            }
            Outcome::Learned(received) => {
                let is_other = !received.same_as(self.member.tally.active());
                if self.member.adopt_voters(Offer::LaterConfiguration(&received), commands).is_none() {
                    return;
                }
                self.apply_membership(now, commands);
                if is_other {
                    self.vote(now);
                }
            }
            Outcome::Found(sid) => self.found(now, sid, commands),
        }
    }

    fn found(&mut self, now: Duration, leader: Sid, commands: &mut Vec<Command>) {
        let Role::Looking(looking) = &mut self.role else { return };
        // From here on the tree may change in ways that no client should see.
        commands.push(Command::Local(Local::Retire));
        let early = std::mem::take(&mut looking.early);
        if leader != self.member.me {
            tracing::info!(%leader, "following a leader");
            commands.extend(early.into_iter().map(|early| Command::Peer(PeerRequest::HangUp(early.link))));
            self.role = Role::Learning(Learning::new(now, &self.member, leader, commands));
            return;
        }
        tracing::info!(last = %self.member.history.last(), "this server won the election");
        let mut leading = Leading::new(now, &mut self.member, commands);
        let mut stays = Ok(());
        for Early { link, info, .. } in early {
            leading.opened(now, link);
            if let Some(info) = info {
                let packet = Packet::LearnerInfo(info);
                stays = stays.and(leading.packet(now, &mut self.member, link, packet, commands));
            }
        }
        self.role = Role::Leading(leading);
        if let Err(why) = stays {
            self.start_election(now, why, commands);
        }
    }

    /// Ends the current role and returns to leader election.
    fn start_election(&mut self, now: Duration, why: Left, commands: &mut Vec<Command>) {
        tracing::info!(me = %self.member.me, why, "looking for a leader");
        let has_served = self.leader().is_some();
        match &self.role {
            Role::Looking(_) => return,
            Role::Leading(leading) => leading.close_links(commands),
            Role::Learning(learning) => {
                learning.close_link(commands);
                if learning.is_synchronising() {
                    self.member.failed(learning.leader(), why);
                }
                if has_served {
                    self.failed_winners.succeeded(learning.leader());
                } else {
                    self.failed_winners.failed(now, learning.leader(), self.member.timing.init_limit);
                }
            }
        }
        self.role = Role::Looking(Looking::since(now, &self.member.timing));
        commands.push(Command::Local(Local::Retire));
        self.prepare_vote(commands);
        // After the flush, so that the vote does not wait for this write.
        if has_served {
            self.member.failures = None;
            self.member.save_committed(commands);
        }
    }

    /// A member votes when its log is durable.
    fn prepare_vote(&self, commands: &mut Vec<Command>) {
        if self.member.stays_out() {
            self.member.raise_alarm()
        } else {
            commands.push(Command::Disk(DiskRequest::Flush))
        }
    }
}

#[cfg(test)]
mod tests;
