//! Tests with several connected state machines. They simulate network, disk and clock, with no random failures.

mod accidents;
mod deadlines;
mod divergence;
mod learners;
mod loss;
mod operations;

use std::collections::VecDeque;
use std::sync::Arc;

use zk_wire::codes::{ErrorCode, OpCode};
use zk_wire::ids::SessionId;
use zk_wire::request::ReconfigRequest;
use zk_wire::txn::{LoggedTxn, SetDataTxn, Txn, TxnHeader};

use super::command::{Local, PeerRequest, Serving};
use super::entry::Entry;
use super::event::{Done, Event, Incoming, Port};
use super::members::tests::members;
use super::*;

struct One {
    quorum: Quorum,
    serves: Option<Serving>,
    kept: Option<Arc<Members>>,
    log: Vec<Arc<Entry>>,
    record: Option<Record>,
    /// While its disk hangs: the completions that it has not reported.
    hung: Option<Vec<Done>>,
    /// While it cannot read snapshots: how many it has received.
    rejected_snapshots: Option<u32>,
    /// A bug of this member only.
    failpoint: Option<&'static str>,
}

/// The persistent state that a member starts with.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct Saved {
    epochs: Epochs,
    last: Zxid,
    record: Option<Record>,
}

#[derive(Default)]
struct World {
    now: Duration,
    members: BTreeMap<i64, One>,
    /// The events in flight.
    events: VecDeque<(i64, Event)>,
    /// The other end of each connection.
    ends: BTreeMap<LinkId, (i64, LinkId)>,
    /// Whether connections to quorum ports fail.
    blocks_quorum_ports: bool,
    /// The member whose quorum port is unreachable.
    unreachable: Option<i64>,
    /// Whether a failed connection gets no answer, as behind a firewall that drops packets.
    drops_packets: bool,
    /// The senders and receivers between which votes do not arrive.
    lost_votes: Vec<(i64, i64)>,
}

const TIMING: Timing = Timing {
    tick: Duration::from_millis(500),
    init_limit: Duration::from_secs(5),
    sync_limit: Duration::from_secs(2),
    read_only_after: Duration::MAX,
    max_entry: 1 << 20,
};

impl World {
    /// These members of a new ensemble, with a leader.
    fn of(sids: std::ops::RangeInclusive<i64>) -> World {
        let mut world = World::default();
        for sid in sids.clone() {
            world.start(sid, Tally::new(members(*sids.end(), 0)), Epochs::default());
        }
        world.run(3);
        world
    }

    fn start(&mut self, sid: i64, tally: Tally, epochs: Epochs) {
        self.start_on(sid, tally, Saved { epochs, ..Saved::default() });
    }

    fn start_on(&mut self, sid: i64, tally: Tally, saved: Saved) {
        self.start_with(sid, tally, saved, TIMING);
    }

    fn start_with(&mut self, sid: i64, tally: Tally, saved: Saved, timing: Timing) {
        let Saved { epochs, last, record } = saved;
        let configured = Members::clone(tally.active());
        let quorum = Quorum::new(Sid(sid), tally, timing, epochs, History::new(last, 100));
        let quorum =
            quorum.with_record(record.clone(), configured, EnsembleId(self.now.as_secs() << 8 | sid as u64));
        let one = One {
            quorum,
            serves: None,
            kept: None,
            log: Vec::new(),
            record,
            hung: None,
            rejected_snapshots: None,
            failpoint: None,
        };
        self.members.insert(sid, one);
        self.act(sid, |quorum, now, commands| quorum.start(now, commands));
    }

    /// Kills a member's process.
    fn stop(&mut self, sid: i64) {
        self.members.remove(&sid);
        self.events.retain(|(to, _)| *to != sid);
        let closed = self.ends.iter().filter(|(_, (to, _))| *to == sid).map(|(link, _)| *link);
        for link in closed.collect::<Vec<_>>() {
            let (_, gone) = self.ends[&link];
            let (other, _) = self.ends[&gone];
            self.events.push_back((other, Event::Closed(link)));
        }
    }

    fn act(&mut self, sid: i64, act: impl FnOnce(&mut Quorum, Duration, &mut Vec<Command>)) {
        let Some(one) = self.members.get_mut(&sid) else { return };
        let mut commands = Vec::new();
        failpoints::activate(one.failpoint);
        act(&mut one.quorum, self.now, &mut commands);
        commands.into_iter().for_each(|command| self.execute_command(sid, command));
    }

    fn execute_command(&mut self, sid: i64, command: Command) {
        let Some(one) = self.members.get_mut(&sid) else { return };
        let done = match command {
            Command::Disk(DiskRequest::Persist(entry)) => {
                one.log.push(Arc::clone(&entry));
                Done::Logged(entry.zxid())
            }
            Command::Disk(DiskRequest::Flush) => Done::Flushed,
            Command::Disk(DiskRequest::SetAcceptedEpoch(epoch)) => Done::AcceptedEpochSet(epoch),
            Command::Disk(DiskRequest::SetCurrentEpoch(epoch)) => Done::CurrentEpochSet(epoch),
            Command::Disk(DiskRequest::TruncateLog(zxid)) => Done::LogTruncated(zxid),
            Command::Disk(DiskRequest::Install(zxid, ..)) => match &mut one.rejected_snapshots {
                Some(count) => {
                    *count += 1;
                    Done::NotInstalled(zxid)
                }
                None => Done::Installed(zxid),
            },
            Command::Disk(DiskRequest::Record(record)) => {
                let record = one.record.insert(*record);
                Done::Recorded(record.ensemble, record.voters_version())
            }
            Command::Disk(DiskRequest::SaveMembers(members)) => {
                let version = members.version;
                one.kept = Some(members);
                Done::MembersSaved(version)
            }
            Command::Peer(request) => return self.peer(sid, request),
            Command::Local(Local::Serve(serving)) => return one.serves = Some(serving),
            Command::Local(Local::Retire) => return one.serves = None,
            Command::Local(Local::Image(link)) => {
                self.send(link, |link| Event::Snapshot(link, Incoming(Box::new(std::io::empty()))));
                return self.act(sid, |quorum, _, commands| quorum.snapshot_sent(link, commands));
            }
            Command::Local(_) => return,
        };
        match &mut one.hung {
            Some(waiting) => waiting.push(done),
            None => self.events.push_back((sid, Event::Done(done))),
        }
    }

    fn peer(&mut self, sid: i64, request: PeerRequest) {
        match request {
            PeerRequest::Members(_) => {}
            PeerRequest::ConnectElection(to) => self.call(sid, to, Port::Election),
            PeerRequest::ConnectLeader(to) => self.call(sid, to, Port::Quorum),
            PeerRequest::HangUp(link) => {
                self.send(link, Event::Closed);
                self.events.push_back((sid, Event::Closed(link)));
            }
            PeerRequest::Greet(link, greeting) => self.send(link, |link| Event::Greeted(link, greeting)),
            PeerRequest::Notify(link, _) if self.lost_votes.contains(&(sid, self.ends[&link].0)) => {}
            PeerRequest::Notify(link, vote) => self.send(link, |link| Event::Notified(link, vote)),
            PeerRequest::Send(link, packet) => self.send(link, |link| Event::Packet(link, packet)),
            PeerRequest::Find(link, ..) => self.events.push_back((sid, Event::Found(link, None))),
            PeerRequest::SendSnapshotChunk(..) | PeerRequest::SendLog(..) => {}
        }
    }

    fn call(&mut self, from: i64, to: Sid, port: Port) {
        let is_blocked = self.blocks_quorum_ports || self.unreachable == Some(to.0);
        if !self.members.contains_key(&to.0) || (port == Port::Quorum && is_blocked) {
            if port == Port::Quorum && !self.drops_packets {
                self.events.push_back((from, Event::Unreachable(to)));
            }
            return;
        }
        let link = LinkId(self.ends.len() as u64);
        let other = LinkId(link.0 + 1);
        self.ends.extend([(link, (to.0, other)), (other, (from, link))]);
        self.events.push_back((from, Event::Opened(link, port, Some(to))));
        self.events.push_back((to.0, Event::Opened(other, port, None)));
    }

    fn send(&mut self, link: LinkId, event: impl FnOnce(LinkId) -> Event) {
        let (to, link) = self.ends[&link];
        self.events.push_back((to, event(link)));
    }

    /// Advances the clock by this many seconds.
    fn run(&mut self, seconds: u64) {
        let until = self.now + Duration::from_secs(seconds);
        loop {
            while let Some((sid, event)) = self.events.pop_front() {
                self.act(sid, |quorum, now, commands| quorum.handle(now, event, commands));
            }
            let next = self.members.iter().map(|(sid, one)| (one.quorum.next_timeout(), *sid)).min();
            let Some((at, sid)) = next.filter(|(at, _)| *at <= until) else { break };
            self.now = at.max(self.now);
            self.act(sid, Quorum::timeout);
        }
        self.now = until;
    }

    fn leader(&self) -> i64 {
        let mut leaders = self.members.iter().filter(|(_, one)| one.serves == Some(Serving::Leader));
        let leader = *leaders.next().expect("there is a leader").0;
        assert!(leaders.next().is_none());
        leader
    }

    fn write(&mut self, count: u32) -> Zxid {
        let leader = self.leader();
        self.propose(count);
        self.run(1);
        self.quorum(leader).last()
    }

    fn propose(&mut self, count: u32) -> Zxid {
        let leader = self.leader();
        for _ in 0..count {
            let zxid = self.members[&leader].quorum.next_zxid();
            let header = TxnHeader { session: SessionId(1), cxid: 0, zxid, time_ms: 0, op: OpCode::Error };
            let entry = Entry::new(LoggedTxn { header, txn: Txn::Error(ErrorCode::NoNode), digest: None });
            self.act(leader, |quorum, _, commands| quorum.propose(entry, commands));
        }
        self.members[&leader].quorum.last()
    }

    /// Shuts a member down gracefully, and returns its disk.
    fn shut_down(&mut self, sid: i64) -> Saved {
        self.act(sid, |quorum, _, commands| commands.extend(quorum.final_record().map(Command::Disk)));
        let one = &self.members[&sid];
        let saved =
            Saved { epochs: one.quorum.epochs(), last: one.quorum.last(), record: one.record.clone() };
        self.stop(sid);
        saved
    }

    fn serving(&self) -> Vec<i64> {
        self.members.iter().filter(|(_, one)| one.serves.is_some()).map(|(sid, _)| *sid).collect()
    }

    fn quorum(&self, sid: i64) -> &Quorum {
        &self.members[&sid].quorum
    }

    /// Asks the leader, which proposes the change.
    fn reconfigure(&mut self, joining: Option<&str>, leaving: Option<&str>) -> Result<(), ErrorCode> {
        let joining = joining.map(str::to_owned);
        let leaving = leaving.map(str::to_owned);
        let request = ReconfigRequest { joining, leaving, new_members: None, current_config_id: -1 };
        let leader = self.leader();
        let quorum = &self.members[&leader].quorum;
        let zxid = quorum.next_zxid();
        let members = quorum.reconfigured(&request, 1)?;
        let header = TxnHeader { session: SessionId(1), cxid: 0, zxid, time_ms: 0, op: OpCode::Reconfig };
        let data = Some(members.to_string().into());
        let txn = Txn::Reconfig(SetDataTxn { path: "/zookeeper/config".to_owned(), data, version: -1 });
        let entry = Entry::new(LoggedTxn { header, txn, digest: None });
        self.act(leader, |quorum, _, commands| quorum.propose(entry, commands));
        Ok(())
    }

    /// The configuration that all members have activated and persisted.
    fn agreed(&self) -> Members {
        let first = self.members.values().next().unwrap().quorum.tally().active();
        for (sid, one) in &self.members {
            assert!(one.serves.is_some(), "{sid} does not serve");
            assert_eq!(one.quorum.tally().active(), first, "{sid}");
            assert_eq!(one.kept.as_ref(), Some(first), "{sid}");
            assert!(one.quorum.tally().pending().is_none(), "{sid}");
        }
        Members::clone(first)
    }
}

#[test]
fn unconfigured_server_follows_and_then_becomes_a_voter() {
    let mut world = World::of(1..=3);
    assert_eq!(world.agreed().version, Zxid::new(1, 0).0, "the first leader gives it a version");
    assert_eq!(world.reconfigure(Some("server.4=d:1:2;3,server.5=e:1:2;3,server.6=f:1:2;3"), None), {
        Err(ErrorCode::NewConfigNoQuorum)
    });
    // Its configuration has the first three members, and itself as an observer.
    world.start(4, Tally::new(members(3, 1)), Epochs::default());
    world.run(3);
    assert_eq!(world.members[&4].serves, Some(Serving::Follower));
    assert_eq!(world.agreed().voters().count(), 3);
    world.reconfigure(Some("server.4=d:1:2;3"), None).unwrap();
    world.run(1);
    assert_eq!(world.agreed().voters().count(), 4);
    // Its vote counts: two of four are no quorum.
    let leader = world.leader();
    let stopped: Vec<i64> = (1..4).filter(|sid| *sid != leader).collect();
    stopped.iter().for_each(|sid| world.stop(*sid));
    world.run(4);
    assert!(world.members.values().all(|one| one.serves.is_none()));
}

#[test]
fn a_late_learner_activates_a_reconfiguration_only_when_it_is_committed() {
    let mut world = World::of(1..=3);
    let before = world.agreed();
    let followers: Vec<i64> = (1..=3).filter(|sid| *sid != world.leader()).collect();
    followers.iter().for_each(|sid| world.members.get_mut(sid).unwrap().hung = Some(Vec::new()));
    world.reconfigure(None, Some(&followers[0].to_string())).unwrap();
    world.start(4, Tally::new(members(3, 1)), Epochs::default());
    world.run(1);
    assert_eq!(world.members[&4].serves, Some(Serving::Follower));
    assert_eq!(**world.quorum(4).tally().active(), before);
    for sid in followers {
        let done = world.members.get_mut(&sid).unwrap().hung.take().unwrap();
        world.events.extend(done.into_iter().map(|done| (sid, Event::Done(done))));
    }
    world.run(1);
    assert_eq!(world.agreed().voters().count(), 2);
}

/// It would acknowledge the change without counting by it.
#[test]
fn a_static_voter_joins_only_after_an_outstanding_reconfiguration() {
    let mut world = World::of(1..=3);
    let followers: Vec<i64> = (1..=3).filter(|sid| *sid != world.leader()).collect();
    let [hung, late] = followers[..] else { unreachable!() };
    let saved = world.shut_down(late);
    world.run(1);
    world.members.get_mut(&hung).unwrap().hung = Some(Vec::new());
    world.reconfigure(Some("server.4=d:1:2:observer;3"), None).unwrap();
    world.start_on(late, Tally::fixed(members(3, 0)), saved);
    world.run(1);
    assert_eq!(world.members[&late].serves, None);
    assert!(world.quorum(world.leader()).tally().pending().is_some());
    let done = world.members.get_mut(&hung).unwrap().hung.take().unwrap();
    world.events.extend(done.into_iter().map(|done| (hung, Event::Done(done))));
    world.run(5);
    assert_eq!(world.serving(), [1, 2, 3]);
}

#[test]
fn promoted_observer_reconnects_as_a_follower() {
    let mut world = World::of(1..=3);
    world.start(4, Tally::new(members(3, 1)), Epochs::default());
    world.run(3);
    for (kind, expected) in [("observer", Serving::Observer), ("participant", Serving::Follower)] {
        world.reconfigure(Some(&format!("server.4=d:1:2:{kind};3")), None).unwrap();
        world.run(2);
        assert_eq!(world.members[&4].serves, Some(expected));
        world.agreed();
    }
}

#[test]
fn removed_leader_is_replaced_immediately() {
    let mut world = World::of(1..=3);
    let first = world.leader();
    world.reconfigure(None, Some(&first.to_string())).unwrap();
    world.run(1);
    let second = world.leader();
    assert_ne!(second, first);
    assert_eq!(world.members[&first].serves, Some(Serving::Follower), "it follows without a vote");
    assert_eq!(world.agreed().voters().count(), 2);
    // One member can continue alone.
    world.stop(first);
    let other = world.agreed().voters().find(|sid| sid.0 != second).unwrap();
    world.reconfigure(None, Some(&other.to_string())).unwrap();
    world.run(1);
    world.stop(other.0);
    world.run(4);
    assert_eq!((world.leader(), world.agreed().voters().count()), (second, 1));
}

/// Invariant (server): During a reconfiguration, each write needs a quorum of both the old and the new members, and a
/// restart finds the latest membership.
#[test]
fn a_reconfiguration_that_its_leader_has_left_unfinished_is_finished() {
    let mut world = World::of(1..=3);
    let leader = world.leader();
    world.start(4, Tally::new(members(3, 1)), Epochs::default());
    world.run(3);
    world.reconfigure(Some("server.4=d:1:2;3"), None).unwrap();
    // The followers receive the proposal, but the leader never receives their acknowledgements.
    let is_of_leader = |event: &(i64, Event)| event.0 == leader;
    world.events.retain(|event| !is_of_leader(event));
    world.stop(leader);
    world.run(5);
    assert_ne!(world.leader(), leader);
    assert_eq!(world.agreed().voters().count(), 4);
}

/// The voter was a prospective leader that lost its quorum, and would reject this leader forever.
#[test]
fn a_leader_ends_its_term_for_a_voter_that_has_accepted_a_later_epoch() {
    let mut world = World::of(1..=3);
    let absent = if world.leader() == 1 { 2 } else { 1 };
    world.stop(absent);
    world.run(1);
    let epochs = Epochs { accepted: 7, current: 0 };
    world.start(absent, Tally::new(members(3, 0)), epochs);
    world.run(5);
    world.agreed();
    assert_eq!(world.members[&absent].quorum.epochs().current, 8);
    // A non-voting member cannot end a term.
    world.start(4, Tally::new(members(3, 1)), Epochs { accepted: 20, current: 0 });
    world.run(5);
    assert_eq!(world.members[&absent].quorum.epochs().current, 8);
}

#[test]
fn a_bare_quorum_does_not_wait_for_init_limit_after_the_follower_has_failed_to_connect() {
    let mut world = World { blocks_quorum_ports: true, ..World::default() };
    for sid in [1, 2] {
        world.start(sid, Tally::new(members(3, 0)), Epochs { accepted: 1, current: 1 });
    }
    world.run(2);
    world.blocks_quorum_ports = false;
    world.run(2);
    assert!(world.now < TIMING.init_limit);
    assert_eq!((world.leader(), world.members[&1].serves), (2, Some(Serving::Follower)));
}

#[test]
fn a_member_without_a_leader_serves_reads_if_it_may() {
    let mut world = World::default();
    let timing = Timing { read_only_after: Duration::from_secs(2), ..TIMING };
    let tally = || Tally::new(members(3, 0));
    let saved = || Saved { epochs: Epochs { accepted: 1, current: 1 }, ..Saved::default() };
    world.start_with(1, tally(), saved(), timing);
    world.run(1);
    assert_eq!(world.members[&1].serves, None);
    world.run(2);
    assert_eq!(world.members[&1].serves, Some(Serving::ReadOnly));
    for sid in [2, 3] {
        world.start_with(sid, tally(), saved(), timing);
    }
    world.run(1);
    assert_eq!((world.leader(), world.members[&1].serves), (3, Some(Serving::Follower)));
    for sid in [2, 3] {
        world.stop(sid);
    }
    world.run(5);
    assert_eq!(world.members[&1].serves, Some(Serving::ReadOnly));
}
