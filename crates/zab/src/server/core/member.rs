//! The server as a member of an ensemble: what it asks of its leader, and what learners ask of it.
//!
//! A learner never validates a write. It forwards the request, and binds the client to the transaction when that is
//! proposed: a client may have used the same number on another member before. The answer follows from the commit, as on
//! the leader.

use std::collections::{HashMap, VecDeque};

use bytes::Bytes;
use zk_wire::codes::{ErrorCode, OpCode};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{Jute, Reader};
use zk_wire::quorum::{Forwarded, Packet};
use zk_wire::request::Request;
use zk_wire::txn::LoggedTxn;

use super::writes::{Source, Write, is_write, rules};
use super::{Core, Now, Output, millis, sessions};
use crate::access::Identities;
use crate::config::Reattach;
use crate::prep::Prep;
use crate::quorum::command::{Own, Peer, Serving};
use crate::quorum::event::{Done, Event};
use crate::quorum::links::LinkId;
use crate::server::audit::Audit;
use crate::server::connection::{Stage, Waiting};
use crate::server::reaper::Reaper;
use crate::server::snapshot::{image_head, image_part};
use crate::tree::Tree;
use crate::tree::walk::Walk;
use crate::tree::watches::ConnectionId;

/// What waits for other members. It goes with the role.
#[derive(Debug, Default)]
pub(super) struct Pending {
    /// Requests of each session that were forwarded to the leader and are not proposed yet, in order.
    forwarded: HashMap<SessionId, VecDeque<Waiter>>,
    /// Connections whose sync was forwarded.
    syncs: VecDeque<ConnectionId>,
    /// Clients that resume a session, until the leader says whether it is alive.
    resuming: VecDeque<(SessionId, ConnectionId)>,
    /// Syncs of learners: answered when this transaction is applied and this round is confirmed.
    of_learners: VecDeque<(LinkId, Zxid, u64)>,
    /// The last round in which a quorum has confirmed that this member leads.
    pub(super) confirmed: u64,
    /// How far the images for learners have come.
    images: HashMap<LinkId, Walk>,
}

/// The most parts of an image that wait for a connection.
const IMAGE_PARTS: usize = 4;

/// A forwarded request.
#[derive(Debug)]
struct Waiter {
    cxid: i32,
    begins_session: bool,
    connection: ConnectionId,
    audit: Option<Audit>,
}

/// Bytes in front of the body of a forwarded request: session, number and operation.
const FORWARDED_HEAD: usize = 16;
/// The round of a forwarded sync until the leader has answered it.
const NOT_ANSWERED: u64 = u64::MAX;

impl Core {
    pub(super) fn own(&mut self, now: Now, command: Own) {
        match command {
            Own::Deliver(entry) => self.deliver(now, &entry),
            Own::Serve(serving) => self.serve(now, serving),
            Own::Retire => self.retire(),
            Own::Image(link) => {
                self.pending.images.insert(link, Walk::default());
                let head = image_head(&self.tree);
                self.outputs.push(Output::Peer(Peer::SendImage(link, head.into())));
                (1..IMAGE_PARTS).for_each(|_| self.send_part(link));
            }
            Own::NextPart(link) => self.send_part(link),
            Own::Lost(link) => {
                self.pending.images.remove(&link);
                self.pending.of_learners.retain(|(of, _, _)| *of != link);
            }
            Own::Request(link, request) => self.requested(now, link, &request),
            Own::Revalidate(link, session, timeout_ms) => {
                let moved = self.sessions.move_to_learner(now.uptime, session, millis(timeout_ms), link);
                self.quorum.answer(link, Packet::Revalidated(session, moved.is_some()), &mut self.commands);
                if let Some(previous) = moved.flatten() {
                    self.drop_connection(previous);
                }
            }
            Own::Touched(sessions) => {
                for (session, _) in sessions {
                    self.sessions.touch(now.uptime, session);
                }
            }
            Own::Confirmed(round) => {
                self.pending.confirmed = round;
                self.answer_syncs();
            }
            Own::Synced => {
                if let Some(id) = self.pending.syncs.pop_front() {
                    if let Some(connection) = self.connections.get_mut(&id) {
                        connection.synced(NOT_ANSWERED);
                    }
                    self.answer_waiting(id);
                }
            }
            Own::Revalidated(session, is_alive) => self.revalidated(now, session, is_alive),
        }
        if !self.commands.is_empty() {
            self.carry_out(now);
        }
    }

    /// Sends a learner the next part of its image, if any is left. Clients are served between the parts.
    fn send_part(&mut self, link: LinkId) {
        let Some(walk) = self.pending.images.get_mut(&link) else { return };
        let (part, is_last) = image_part(walk, &self.tree, self.image_part_bytes);
        self.outputs.push(Output::Peer(Peer::SendImage(link, part.into())));
        if is_last {
            self.pending.images.remove(&link);
            self.quorum.image_sent(link, &mut self.commands);
        }
    }

    /// Does this server follow a leader?
    pub(super) fn is_learner(&self) -> bool {
        matches!(self.serving, Some(Serving::Follower | Serving::Observer))
    }

    /// Does this server serve reads without a leader?
    pub(super) fn is_read_only(&self) -> bool {
        self.serving == Some(Serving::ReadOnly)
    }

    /// Begins to serve clients on a tree that has everything committed.
    pub(super) fn serve(&mut self, now: Now, serving: Serving) {
        self.serving = Some(serving);
        if self.config.ensemble.is_some() {
            let members = self.quorum.tally().active();
            self.tree.set_members(&members.to_string(), Zxid(members.version), now.wall_ms);
        }
        let alive = self.tree.sessions().iter().map(|(id, timeout_ms)| (*id, millis(*timeout_ms)));
        self.sessions.restart(now.uptime, alive);
        sessions::remember_identities(&self.tree, &mut self.sessions);
        self.schedule_snapshot();
        if serving != Serving::Leader {
            return;
        }
        self.prep = Prep::new(&self.tree, rules(&self.config));
        self.reaper = Reaper::new(self.config.reaper, now.uptime);
        for owner in self.tree.owners() {
            if !self.tree.sessions().contains_key(&owner) {
                self.close_session(now, Source::Itself, owner, 0);
            }
        }
    }

    /// Closes all clients: what they wait for may or may not happen.
    fn retire(&mut self) {
        if self.serving.take().is_some_and(|serving| serving != Serving::ReadOnly) {
            self.stats.leaders_lost += 1;
        }
        // It could hold what is never committed.
        self.abandon_snapshot();
        let is_client = |stage: Stage| !matches!(stage, Stage::New | Stage::Word);
        let clients = self.connections.iter().filter(|(_, connection)| is_client(connection.stage));
        let mut clients: Vec<ConnectionId> = clients.map(|(id, _)| *id).collect();
        clients.sort_unstable();
        clients.into_iter().for_each(|id| self.close(id));
        self.origins.clear();
        self.audits.clear();
        self.syncing.clear();
        self.pending = Pending::default();
    }

    /// The disk has cut the log or replaced the data, and this is the tree now.
    pub(super) fn rebuilt(&mut self, now: Now, done: Done, tree: Tree) {
        self.tree = tree;
        self.digests = Default::default();
        self.quorum.handle(now.uptime, Event::Done(done), &mut self.commands);
        self.carry_out(now);
    }

    /// Sends a request to the leader.
    pub(super) fn forward(&mut self, from: Source<'_>, session: SessionId, cxid: i32, write: &Write) {
        let (op, body) = match write {
            Write::Request(request) => (request.op(), body(request)),
            Write::Begin { timeout_ms } => (OpCode::CreateSession, timeout_ms.to_bytes().into()),
            Write::End => (OpCode::CloseSession, Bytes::new()),
            // It never leaves this member: Apache's leader would propose it under a zxid that is taken.
            Write::Refused(..) => return,
        };
        if let Source::Client(id) = from
            && body.len() + FORWARDED_HEAD > self.quorum.longest()
        {
            // The leader would end the connection to this member.
            self.wait(id, Waiting::Refused { xid: cxid, code: ErrorCode::BadArguments });
            return self.answer_waiting(id);
        }
        let mut who = None;
        if let Source::Client(id) = from {
            let Some(connection) = self.connections.get(&id) else { return };
            who = Some(connection.who.clone());
            let audit = match (write, &who) {
                (Write::Request(request), Some(who)) if self.config.security.audit => {
                    Audit::of(request, session, who)
                }
                _ => None,
            };
            let begins_session = matches!(write, Write::Begin { .. });
            let request = Waiter { cxid, begins_session, connection: id, audit };
            self.pending.forwarded.entry(session).or_default().push_back(request);
            if let Some(op) = write.answered_as() {
                self.wait(id, Waiting::Write { xid: cxid, op, zxid: None, answer: None });
            }
        }
        let auth = who.unwrap_or_else(Identities::internal).all().to_vec();
        self.quorum.forward(Forwarded { session, cxid, op, body, auth }, &mut self.commands);
    }

    /// The leader has proposed a transaction. If a client of this server waits for it, it gets the answer.
    pub(super) fn bind(&mut self, txn: &LoggedTxn) {
        let header = &txn.header;
        let Some(requests) = self.pending.forwarded.get_mut(&header.session) else { return };
        let is_it = |request: &Waiter| {
            request.cxid == header.cxid && request.begins_session == (header.op == OpCode::CreateSession)
        };
        let Some(at) = requests.iter().position(is_it) else { return };
        // The leader has dropped those in front: nobody knows what became of them.
        let dropped: Vec<ConnectionId> = requests.drain(..at).map(|request| request.connection).collect();
        let request = requests.pop_front();
        if requests.is_empty() {
            self.pending.forwarded.remove(&header.session);
        }
        if let Some(request) = request {
            self.origins.push_back((header.zxid, request.connection));
            if let Some(audit) = request.audit {
                self.audits.insert(header.zxid, audit);
            }
        }
        dropped.into_iter().for_each(|id| self.drop_connection(id));
    }

    /// A learner asks for a transaction or a sync.
    fn requested(&mut self, now: Now, link: LinkId, request: &Forwarded) {
        let &Forwarded { session, cxid, op, ref body, ref auth } = request;
        let who = Identities::of_learner(auth, std::sync::Arc::clone(&self.config.security.rules));
        let from = Source::Learner(&who);
        let mut reader = Reader::with_limit(body, self.config.max_buffer);
        match op {
            OpCode::CreateSession => {
                let timeout_ms = reader.read().unwrap_or(self.config.min_session_timeout_ms);
                self.sessions.track(now.uptime, session, millis(timeout_ms), None);
                self.sessions.belongs_to(session, link);
                self.submit(now, from, session, cxid, Write::Begin { timeout_ms });
            }
            OpCode::CloseSession => self.close_session(now, from, session, cxid),
            OpCode::Sync => {
                let round = self.quorum.confirm(&mut self.commands);
                self.pending.of_learners.push_back((link, self.quorum.last(), round));
                self.answer_learners();
            }
            _ => {
                let refused = match self.sessions.belongs_to(session, link) {
                    None => Some(ErrorCode::SessionExpired),
                    Some(false) => Some(ErrorCode::SessionMoved),
                    Some(true) => None,
                };
                let decoded = Request::decode(op, &mut reader).map_err(|_| ErrorCode::MarshallingError);
                let decoded = decoded.and_then(|request| match is_write(&request) {
                    true => Ok(request),
                    false => Err(ErrorCode::Unimplemented),
                });
                let write = match (refused, decoded) {
                    (Some(code), _) => Write::Refused(op, code),
                    (None, Err(code)) => Write::Refused(op, code),
                    (None, Ok(request)) => Write::Request(request),
                };
                self.submit(now, from, session, cxid, write);
            }
        }
    }

    /// A client asks for everything that was committed before.
    pub(super) fn sync(&mut self, now: Now, id: ConnectionId, session: SessionId, xid: i32, path: String) {
        let mut until = (self.quorum.last(), NOT_ANSWERED);
        if self.is_learner() {
            let request = Request::Sync(zk_wire::request::PathRequest { path: path.clone() });
            let auth = self.connections.get(&id).map(|connection| connection.who.all().to_vec());
            let (body, auth) = (body(&request), auth.unwrap_or_default());
            let request = Forwarded { session, cxid: xid, op: OpCode::Sync, body, auth };
            self.quorum.forward(request, &mut self.commands);
            self.pending.syncs.push_back(id);
            until.0 = Zxid::ZERO;
        } else {
            until.1 = self.quorum.confirm(&mut self.commands);
        }
        self.wait(id, Waiting::Sync { xid, zxid: until.0, round: until.1, path });
        self.syncing.push_back(id);
        if !self.commands.is_empty() {
            self.carry_out(now);
        }
        self.answer_waiting(id);
    }

    /// Answers the syncs of learners whose turn it is.
    pub(super) fn answer_learners(&mut self) {
        let (applied, confirmed) = (self.tree.last_zxid(), self.pending.confirmed);
        let is_due = |(_, zxid, round): &mut (LinkId, Zxid, u64)| *zxid <= applied && *round <= confirmed;
        while let Some((link, _, _)) = self.pending.of_learners.pop_front_if(is_due) {
            self.quorum.answer(link, Packet::Sync, &mut self.commands);
        }
    }

    /// Asks the leader whether the session of a client is alive.
    pub(super) fn revalidate(&mut self, now: Now, id: ConnectionId, session: SessionId, timeout_ms: i32) {
        // The client has left its earlier connection. What still comes there must not overtake what it has written
        // elsewhere in between. A client that must prove an identity first may not end it.
        if self.config.sessions.reattach != Reattach::Identity
            && let Some(previous) = self.sessions.connection(session)
        {
            self.drop_connection(previous);
        }
        self.pending.resuming.push_back((session, id));
        self.quorum.revalidate(session, timeout_ms, &mut self.commands);
        self.carry_out(now);
    }

    fn revalidated(&mut self, now: Now, session: SessionId, is_alive: bool) {
        let at = self.pending.resuming.iter().position(|(resumed, _)| *resumed == session);
        let Some((_, id)) = at.and_then(|at| self.pending.resuming.remove(at)) else { return };
        let stage = self.connections.get(&id).map(|connection| connection.stage);
        if let Some(Stage::Revalidating { read_only, timeout_ms, .. }) = stage {
            if is_alive {
                // The transaction that has begun it may not have come yet.
                self.sessions.track(now.uptime, session, millis(timeout_ms), None);
                self.resumed(now, id, session, timeout_ms, read_only);
                self.may_go_on(id);
            } else {
                self.refuse_session(id, read_only);
            }
        }
    }

    /// A client of this session has been heard of. Returns false if the session has ended.
    pub(super) fn touch(&mut self, now: Now, session: SessionId, timeout_ms: i32) -> bool {
        let is_alive = self.sessions.touch(now.uptime, session);
        if is_alive && self.is_learner() && !self.sessions.is_local(session) {
            self.quorum.touch(session, timeout_ms);
        }
        is_alive
    }
}

/// A request as a client sends it, without its header.
fn body(request: &Request) -> Bytes {
    let mut frame = Vec::new();
    request.encode(0, &mut frame);
    Bytes::from(frame).slice(8..)
}
