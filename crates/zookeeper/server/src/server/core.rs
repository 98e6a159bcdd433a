//! The core of the server as a pure state machine. Inputs are messages of clients and completions of the log; outputs
//! are messages to clients and entries for the log. Each input carries the time.
//!
//! ```text
//!   frame ─▶ prep ─▶ engine ─Persist▶ (log) ─logged▶ engine ─Deliver▶ tree ─▶ events, then replies
//!   read  ──────────────────────────────────────────────────────────▶ tree
//! ```
//!
//! Guarantees: replies of a connection come in the order of its requests; a write is answered after the log has it on
//! disk; the events of a transaction are sent before any reply that shows its effect.

mod authentication;
mod closing;
mod deliver;
mod member;
mod output_limit;
pub mod pace;
mod reading;
mod recovery;
mod reply_queue;
mod resume;
pub(in crate::server) mod sessions;
mod writes;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foldhash::fast::FixedState;
use zk_wire::codes::{ErrorCode, OpCode};
use zk_wire::connect::ConnectRequest;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{Jute, Reader};
use zk_wire::reply::{PathResponse, ReplyHeader, Response};
use zk_wire::request::{PING_XID, PathRequest, Request, RequestError, RequestHeader};

use super::audit::Audit;
use super::bodies::BodyCache;
use super::connection::{ClientEnd, Connection, Stage, Waiting};
use super::digests::DigestLog;
use super::framer::Framer;
use super::namespaces::Namespaces;
use super::now::Now;
use super::quorum_stats::QuorumStats;
use super::reaper::Reaper;
use super::snapshot::{SnapshotHead, SnapshotPart, SnapshotProgress};
use super::stats::{Distribution, LastAnswer, Stats, millis as millis_of};
use super::throttle::{ConnectionThrottle, Wanted};
use crate::access::Identities;
use crate::config::ServerConfig;
use crate::prep::Prep;
use crate::quorum::Quorum;
use crate::quorum::command::{Command, DiskRequest, PeerRequest as PeerCommand, Serving};
use crate::quorum::entry::Entry;
use crate::quorum::event::{Done, Event};
use crate::restore_record;
use crate::session::Sessions;
use crate::session_password::Passwords;
use crate::tree::walk::Walk;
use crate::tree::watches::{ConnectionId, Watches};
use crate::tree::{Applied, Tree};
use member::Pending;
use writes::{Source, Write, is_write, rules};

/// An input of the core.
#[derive(Debug)]
pub enum Input {
    /// A client has connected.
    Opened(ConnectionId, ClientEnd),
    /// The client has proven with TLS that it holds a trusted certificate with this subject (RFC 2253).
    Certified(ConnectionId, String),
    /// A complete client message, without its length prefix.
    Frame(ConnectionId, Bytes),
    /// A client has read this many more bytes. Reported from [`pace::REPORTED_BYTES`] on.
    Taken(ConnectionId, usize),
    /// A connection has closed.
    Closed(ConnectionId),
    /// A four-letter word instead of a first message. It is answered elsewhere.
    Word(ConnectionId),
    /// The log is durable up to this transaction.
    Logged(Zxid),
    /// An event from another member, or any other disk completion.
    Quorum(Event),
    /// The log was truncated or a snapshot was installed: this is the rebuilt tree.
    Rebuilt(Done, Box<Tree>),
    /// Time has passed.
    Tick,
}

/// An output for the I/O layer. Outputs are executed in order.
#[derive(Debug)]
pub enum Output {
    /// Send a reply, with its length prefix.
    Reply(ConnectionId, Bytes),
    /// Send a reply that consists of these parts. The middle one is a list or large data, which other replies share.
    List(ConnectionId, Box<[Bytes; 3]>),
    /// Send a watch event, with its length prefix.
    Notify(ConnectionId, Bytes),
    /// A request of this connection waits until its client has read more.
    Held(ConnectionId),
    /// Close a connection after everything sent so far has been written.
    Close(ConnectionId),
    /// Append to the log, and report [`Input::Logged`].
    Persist(Arc<Entry>),
    /// Any other disk request, executed after the earlier ones. Its completion is an input.
    Disk(DiskRequest),
    /// For other members.
    Peer(PeerCommand),
    /// Start a snapshot. [`Core::snapshot_part`] returns its znodes.
    Snapshot(SnapshotHead),
}

/// The state of a server.
#[derive(Debug)]
pub struct Core {
    pub(super) config: ServerConfig,
    pub(super) tree: Tree,
    prep: Prep,
    pub(super) quorum: Quorum,
    /// The role in which this server serves clients; `None` while it has no leader.
    pub(super) serving: Option<Serving>,
    /// When it began to serve in this role.
    pub(super) serving_since: Duration,
    pending: Pending,
    pub(super) sessions: Sessions,
    passwords: Passwords,
    pub(super) watches: Watches,
    pub(super) connections: HashMap<ConnectionId, Connection, FixedState>,
    /// The connection that waits for each transaction, in the order of the zxids.
    origins: VecDeque<(Zxid, ConnectionId)>,
    /// Connections whose next reply is to a sync.
    syncing: VecDeque<ConnectionId>,
    /// Messages that came before their session was committed, or before their client had read enough.
    early: HashMap<ConnectionId, VecDeque<Bytes>, FixedState>,
    /// Connections whose early messages may be handled now.
    unblocked: Vec<ConnectionId>,
    pub(super) stats: Stats,
    pub(super) quorum_stats: QuorumStats,
    pub(super) digests: DigestLog,
    /// Transactions after which the tree's digest differed from the leader's.
    pub(super) digest_mismatches: u64,
    /// When the next mismatch may be logged.
    logs_mismatch_at: Duration,
    pub(super) read_latency: Distribution,
    pub(super) update_latency: Distribution,
    pub(super) namespaces: Namespaces,
    /// The time of the current input.
    pub(super) now: Now,
    outputs: Vec<Output>,
    /// The approximate memory of the replies and events among them.
    output_bytes: usize,
    /// The memory of those that the I/O layer has taken, and not yet written.
    queued_bytes: usize,
    /// `replies.maxMemoryInMb`, in bytes.
    reply_memory: usize,
    commands: Vec<Command>,
    framer: Framer,
    bodies: BodyCache,
    /// A reusable buffer for the results of a transaction.
    applied: Applied,
    snapshot_at: Zxid,
    snapshot: Option<SnapshotProgress>,
    /// Whether a snapshot must start as soon as this server serves.
    is_snapshot_requested: bool,
    reaper: Reaper,
    /// The number of SASL challenges so far.
    nonces: u64,
    throttle: ConnectionThrottle,
    /// Writes to audit after they have been applied.
    audits: BTreeMap<Zxid, Audit>,
    snapshot_chunk_bytes: usize,
    close_batch_weight: usize,
}

/// The chunk size of a snapshot for a learner. One chunk takes about 100 µs.
const SNAPSHOT_CHUNK_BYTES: usize = 64 << 10;

/// After a burst, the list of outputs shrinks to this capacity.
const KEPT_OUTPUTS: usize = 1 << 16;

/// 2^64 divided by the golden ratio: it spreads successive numbers evenly.
const SPREAD: i64 = 0x9e37_79b9_7f4a_7c15_u64 as i64;

impl Core {
    /// A standalone server on a recovered tree. Sessions get their full timeout. Ephemeral znodes of unknown sessions
    /// are deleted.
    #[must_use]
    pub fn new(config: ServerConfig, tree: Tree, now: Now) -> Self {
        let quorum = Quorum::alone(tree.last_zxid());
        Self::standalone(config, tree, quorum, now)
    }

    /// Like [`Core::new`], with a quorum from [`Quorum::alone`].
    pub(crate) fn standalone(config: ServerConfig, tree: Tree, quorum: Quorum, now: Now) -> Self {
        let mut core = Self::idle(config, tree, quorum, now);
        core.serve(now, Serving::Leader);
        core
    }

    /// A member of an ensemble on a recovered tree. It serves clients once it has a leader, or leads.
    #[must_use]
    pub fn of_ensemble(config: ServerConfig, tree: Tree, quorum: Quorum, now: Now) -> Self {
        let mut core = Self::idle(config, tree, quorum, now);
        core.quorum.start(now.uptime, &mut core.commands);
        core.execute_commands(now);
        core
    }

    fn idle(config: ServerConfig, tree: Tree, mut quorum: Quorum, now: Now) -> Self {
        quorum.set_wall_clock(now.wall_ms);
        if restore_record::pending(&tree).is_some() || quorum.recovers_from().is_some() {
            quorum.set_min_epoch(restore_record::min_epoch(tree.last_zxid(), now.wall_ms));
        }
        let limits = &config.limits;
        let seed = config
            .security
            .nonce_key
            .0
            .iter()
            .fold(0, |seed: u64, &byte| seed.rotate_left(8) ^ u64::from(byte));
        let throttle = ConnectionThrottle::new(limits.throttle.clone(), now.uptime, seed);
        let watches = Watches::limited(limits.watches, limits.watches_per_connection);
        let reaper = Reaper::new(config.reaper, now.uptime);
        Core {
            prep: Prep::new(&tree, rules(&config)),
            sessions: Sessions::new(config.tick_time, config.server_id, now.wall_ms),
            reply_memory: limits.reply_bytes(config.max_buffer),
            snapshot_at: Zxid::MAX,
            snapshot: None,
            is_snapshot_requested: false,
            config,
            tree,
            quorum,
            serving: None,
            serving_since: now.uptime,
            pending: Pending::default(),
            passwords: Passwords::default(),
            watches,
            connections: HashMap::default(),
            origins: VecDeque::new(),
            syncing: VecDeque::new(),
            early: HashMap::default(),
            unblocked: Vec::new(),
            stats: Stats::default(),
            quorum_stats: QuorumStats::default(),
            digests: DigestLog::default(),
            digest_mismatches: 0,
            logs_mismatch_at: Duration::ZERO,
            read_latency: Distribution::default(),
            update_latency: Distribution::default(),
            namespaces: Namespaces::default(),
            now,
            outputs: Vec::new(),
            output_bytes: 0,
            queued_bytes: 0,
            commands: Vec::new(),
            framer: Framer::default(),
            bodies: BodyCache::default(),
            applied: Applied::default(),
            reaper,
            nonces: 0,
            throttle,
            audits: BTreeMap::new(),
            snapshot_chunk_bytes: SNAPSHOT_CHUNK_BYTES,
            close_batch_weight: closing::BATCH_WEIGHT,
        }
    }

    /// Sets the approximate chunk size of snapshots for learners, in bytes.
    #[must_use]
    pub fn with_snapshot_chunks(mut self, bytes: usize) -> Self {
        self.snapshot_chunk_bytes = bytes;
        self
    }

    /// The number of entries that the server keeps for requests in flight. The simulator checks that it is bounded.
    #[must_use]
    pub fn backlog(&self) -> usize {
        let early: usize = self.early.values().map(VecDeque::len).sum();
        early + self.origins.len() + self.audits.len() + self.pending.len()
    }

    /// Handles one input. [`Core::outputs`] returns what must be done.
    pub fn handle(&mut self, now: Now, input: Input) {
        self.now = now;
        self.quorum.set_wall_clock(now.wall_ms);
        match input {
            Input::Opened(id, peer) => {
                let ip = peer.address.ip().to_canonical();
                let who = Identities::of_address(ip, Arc::clone(&self.config.security.rules));
                self.connections.insert(id, Connection::new(who, peer, now.wall_ms));
            }
            Input::Certified(id, subject) => self.certified(id, &subject),
            Input::Frame(id, frame) => self.frame(now, id, frame),
            Input::Taken(id, bytes) => self.taken(now, id, bytes),
            Input::Closed(id) => self.closed(id),
            Input::Word(id) => {
                self.count_received(id, 4);
                if let Some(connection) = self.connections.get_mut(&id) {
                    connection.stage = Stage::Word;
                }
            }
            Input::Logged(zxid) => {
                self.quorum.logged(zxid, &mut self.commands);
                self.execute_commands(now);
            }
            Input::Quorum(event) => {
                self.quorum.handle(now.uptime, event, &mut self.commands);
                self.execute_commands(now);
            }
            Input::Rebuilt(done, tree) => self.rebuilt(now, done, *tree),
            Input::Tick => self.tick(now),
        }
        self.process_unblocked(now);
    }

    /// Takes the collected outputs, in order.
    pub fn outputs(&mut self) -> std::vec::Drain<'_, Output> {
        self.output_bytes = 0;
        self.outputs.drain(..)
    }

    /// When [`Input::Tick`] is needed next.
    #[must_use]
    pub fn next_tick(&self) -> Duration {
        let of_sessions = self.next_session_end().filter(|_| self.serving.is_some());
        let of_reaper =
            if self.serving == Some(Serving::Leader) { self.reaper.next() } else { Duration::MAX };
        of_sessions.unwrap_or(Duration::MAX).min(of_reaper).min(self.quorum.next_timeout())
    }

    /// The ZAB state machine of this server.
    #[must_use]
    pub fn quorum(&self) -> &Quorum {
        &self.quorum
    }

    /// The role in which this server serves clients; `None` while it has no leader.
    #[must_use]
    pub fn serving(&self) -> Option<Serving> {
        self.serving
    }

    /// The tree, for a snapshot at start and for tests.
    #[must_use]
    pub fn tree(&self) -> &Tree {
        &self.tree
    }

    fn frame(&mut self, now: Now, id: ConnectionId, frame: Bytes) {
        self.count_received(id, 4 + frame.len());
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        match connection.stage {
            Stage::New => self.connect(now, id, &frame),
            Stage::Word => {}
            Stage::Connecting { .. } | Stage::Revalidating(_) => {
                self.early.entry(id).or_default().push_back(frame)
            }
            Stage::Unproven(_) => self.prove(now, id, &frame),
            Stage::Established if self.must_wait(id) => self.hold(id, frame),
            Stage::Established => self.request(now, id, &frame),
        }
    }

    /// The first message (`ZooKeeperServer.processConnectRequest`).
    fn connect(&mut self, now: Now, id: ConnectionId, frame: &[u8]) {
        self.stats.connect_requests += 1;
        let request: ConnectRequest = match Reader::new(frame).read() {
            Ok(request) => request,
            Err(error) => {
                tracing::warn!(connection = id.0, %error, "closing a connection: its first message is invalid");
                return self.close(id);
            }
        };
        if self.serving.is_none() {
            tracing::debug!(connection = id.0, "closing a connection: there is no leader yet");
            return self.close(id);
        }
        let is_new = request.body.session_id == SessionId::NONE;
        if self.is_read_only() && (request.read_only != Some(true) || !is_new && !self.is_local(&request)) {
            tracing::debug!(
                connection = id.0,
                "closing a connection: without a leader, only new read-only sessions are accepted"
            );
            return self.close(id);
        }
        let wanted = match request.body.session_id {
            SessionId::NONE if self.config.sessions.local => Wanted::Local,
            SessionId::NONE => Wanted::New,
            _ => Wanted::Resumed,
        };
        if !self.throttle.admit(now.uptime, wanted) {
            tracing::info!(
                connection = id.0,
                "closing a connection: too many new sessions (connection_throttle_tokens)"
            );
            return self.close(id);
        }
        let seen = request.body.last_zxid_seen;
        // An Apache ZooKeeper leader sends clients this zxid before its first transaction. It covers earlier epochs.
        let is_start_of_epoch = seen.counter() == 0 && seen.epoch() <= self.quorum.epochs().current;
        if seen > self.tree.last_zxid() && !is_start_of_epoch {
            tracing::info!(connection = id.0, %seen, here = %self.tree.last_zxid(),
                "closing a connection: the client has seen a newer transaction than this server has");
            return self.close(id);
        }
        let timeout_ms = self.config.negotiate(request.body.timeout_ms);
        if request.body.session_id == SessionId::NONE {
            self.begin_session(now, id, request.read_only, timeout_ms);
        } else {
            self.resume(now, id, &request, timeout_ms);
        }
    }

    fn request(&mut self, now: Now, id: ConnectionId, frame: &[u8]) {
        let mut reader = Reader::with_limit(frame, self.config.max_buffer);
        let Ok(header) = reader.read::<RequestHeader>() else {
            tracing::warn!(connection = id.0, "closing a connection: a request has no complete header");
            return self.close(id);
        };
        let of_client =
            self.connections.get(&id).map(|connection| (connection.session, connection.timeout_ms));
        let Some((Some(session), timeout_ms)) = of_client else {
            return;
        };
        if !self.touch(now, session, timeout_ms) {
            return self.too_late(id);
        }
        if !self.admit(id, header.op, header.xid) {
            return;
        }
        match Request::decode(header.op, &mut reader) {
            Ok(Request::Auth(packet)) => {
                self.authenticate(id, header.xid, &packet);
                self.identified(now, id);
            }
            Ok(Request::Sasl(token)) => {
                self.sasl(id, header.xid, &token);
                self.identified(now, id);
            }
            Ok(request) => self.dispatch(now, id, session, header.xid, request),
            Err(RequestError::UnknownOp(_)) => self.refuse_and_close(id, header.xid),
            Err(RequestError::Decode(error)) if header.op == OpCode::Auth => {
                tracing::warn!(connection = id.0, %error, "closing a connection: its credentials cannot be decoded");
                self.close(id);
            }
            Err(RequestError::Decode(error)) => {
                tracing::debug!(connection = id.0, op = %header.op, %error, "cannot decode a request");
                self.refuse(now, id, session, header);
            }
        }
    }

    fn dispatch(&mut self, now: Now, id: ConnectionId, session: SessionId, xid: i32, request: Request) {
        match request {
            Request::CloseSession if self.sessions.is_local(session) => {
                // It needs no transaction. Only the reply waits for earlier requests.
                self.sessions.end(session);
                self.wait(id, Waiting::EndLocal { xid });
                self.answer_waiting(id);
            }
            // As in Apache ZooKeeper, a sync is refused like a write (`ReadOnlyRequestProcessor`).
            request if self.is_read_only() && (is_write(&request) || matches!(request, Request::Sync(_))) => {
                self.wait(id, Waiting::Refused { xid, code: ErrorCode::NotReadOnly });
                self.answer_waiting(id);
            }
            Request::CloseSession => self.close_session(now, Source::Client(id), session, xid),
            // A check outside a multi (ZOOKEEPER-2623) is refused.
            Request::Check(_) => self.refuse_and_close(id, xid),
            Request::Sync(PathRequest { path }) => self.sync(now, id, session, xid, path),
            request if is_write(&request) => {
                self.submit(now, Source::Client(id), session, xid, Write::Request(request));
            }
            request => {
                // A ping is always answered with this xid (`FinalRequestProcessor`).
                let xid = if matches!(request, Request::Ping) { PING_XID } else { xid };
                self.wait(id, Waiting::Read { xid, request });
                self.answer_waiting(id);
            }
        }
    }

    /// Replies immediately, ahead of queued requests (`UnimplementedRequestProcessor`).
    fn refuse_and_close(&mut self, id: ConnectionId, xid: i32) {
        let header = ReplyHeader { xid, zxid: Zxid(-1), err: ErrorCode::Unimplemented };
        self.reply(id, header, &Response::Empty);
        self.close(id);
    }

    /// Answers everything up to the next request that must wait.
    fn answer_waiting(&mut self, id: ConnectionId) {
        self.answer_up_to_next(id);
        self.schedule_unblocked(id);
    }

    fn answer_up_to_next(&mut self, id: ConnectionId) {
        loop {
            let max_unread = self.max_unread_bytes();
            let Some(connection) = self.connections.get_mut(&id) else { return };
            match connection.next() {
                // A read must not see a later write of its session, so it cannot wait if one is in flight.
                Some(Waiting::Read { .. }) if connection.unread > max_unread && !connection.is_writing() => {
                    return;
                }
                Some(Waiting::Read { .. } | Waiting::Refused { .. } | Waiting::EndLocal { .. }) => {}
                Some(Waiting::Write { answer: Some(_), .. }) => {}
                Some(Waiting::Sync { zxid, round, .. })
                    if *zxid <= self.tree.last_zxid() && *round <= self.pending.confirmed => {}
                _ => return,
            }
            let Some((waiting, since)) = connection.take_next() else { return };
            match waiting {
                Waiting::Read { xid, request } => {
                    self.count_answered(id, Some(request.op()), Some(xid), false, since);
                    self.answer_read(id, xid, &request);
                }
                Waiting::Refused { xid, code } => {
                    self.count_answered(id, None, Some(xid), false, since);
                    let header = self.header(xid, code);
                    self.reply(id, header, &Response::Empty);
                }
                Waiting::EndLocal { xid } => {
                    self.count_answered(id, Some(OpCode::CloseSession), Some(xid), false, since);
                    let header = self.header(xid, ErrorCode::Ok);
                    self.reply(id, header, &Response::Empty);
                    self.close(id);
                }
                Waiting::Sync { xid, path, .. } => {
                    self.count_answered(id, Some(OpCode::Sync), Some(xid), false, since);
                    let header = self.header(xid, ErrorCode::Ok);
                    self.reply(id, header, &Response::Path(PathResponse { path }));
                }
                Waiting::Write { xid, op, answer, .. } => {
                    self.count_answered(id, Some(op), Some(xid), true, since);
                    let (err, response) = match answer {
                        Some(Ok(response)) => (ErrorCode::Ok, response),
                        Some(Err(code)) => (code, Response::Empty),
                        None => return,
                    };
                    let header = self.header(xid, err);
                    self.reply(id, header, &response);
                }
            }
            self.limit_outputs();
        }
    }

    fn answer_syncs(&mut self) {
        self.answer_learners();
        let is_sync = |waiting: &Waiting| matches!(waiting, Waiting::Sync { .. });
        for id in std::mem::take(&mut self.syncing) {
            self.answer_waiting(id);
            if self.connections.get(&id).is_some_and(|c| c.waits_for(is_sync)) {
                self.syncing.push_back(id);
            }
        }
    }

    fn wait(&mut self, id: ConnectionId, waiting: Waiting) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.wait(waiting, self.now.uptime);
        }
    }

    fn header(&self, xid: i32, err: ErrorCode) -> ReplyHeader {
        ReplyHeader { xid, zxid: self.tree.last_zxid(), err }
    }

    fn reply(&mut self, id: ConnectionId, header: ReplyHeader, response: &Response) {
        let frame = self.framer.frame(|out| {
            header.write(out);
            response.write(out);
        });
        self.send_reply(id, frame);
    }

    fn send_reply(&mut self, id: ConnectionId, frame: Bytes) {
        self.count_sent(id, frame.len());
        self.stats.responded(frame.len() as u64 - 4);
        self.outputs.push(Output::Reply(id, frame));
    }

    fn tick(&mut self, now: Now) {
        self.bodies.tick(now.uptime);
        self.outputs.shrink_to(KEPT_OUTPUTS);
        if self.quorum.next_timeout() <= now.uptime {
            self.quorum.timeout(now.uptime, &mut self.commands);
            self.execute_commands(now);
        }
        match self.serving {
            None => {}
            Some(Serving::Leader) => {
                self.end_due_sessions(now);
                self.reap(now);
            }
            // Only the leader expires global sessions.
            Some(Serving::Follower | Serving::Observer | Serving::ReadOnly) => {
                for session in self.sessions.expired_here(now.uptime) {
                    self.expire(now, session);
                }
            }
        }
    }

    fn snapshot_if_due(&mut self, zxid: Zxid) {
        if zxid >= self.snapshot_at {
            self.begin_snapshot();
        }
    }

    /// Begins a snapshot now, or when this member has synchronized.
    pub fn request_snapshot(&mut self) {
        self.is_snapshot_requested = true;
        self.begin_snapshot();
    }

    /// Starts a snapshot, unless one is in progress. Without a leader the tree may hold uncommitted transactions.
    pub fn begin_snapshot(&mut self) {
        if self.snapshot.is_none() && self.serving.is_some() && !self.is_read_only() {
            self.schedule_snapshot();
            self.snapshot = Some(SnapshotProgress::Walking(Walk::default()));
            self.outputs.push(Output::Snapshot(SnapshotHead::of(&self.tree)));
        }
    }

    /// The next part of the current snapshot, of about this many bytes. `None` without a snapshot, or while its last
    /// part waits for the log; [`Core::has_snapshot`] tells which.
    pub fn snapshot_part(&mut self, bytes: usize) -> Option<SnapshotPart> {
        if let SnapshotProgress::Walking(walk) = self.snapshot.as_mut()? {
            let part = SnapshotPart::next(walk, &self.tree, bytes);
            let Some((applied, _)) = part.end else { return Some(part) };
            let is_hasty = failpoints::is_active("snapshot-ahead-of-log");
            // The tree may be at the start of an epoch, which no log has.
            let needs = if is_hasty { Zxid::ZERO } else { applied.min(self.quorum.last()) };
            self.snapshot = Some(SnapshotProgress::Ending { last_part: part, needs });
        }
        match self.snapshot.take()? {
            SnapshotProgress::Ending { last_part, needs } if needs <= self.quorum.durable() => {
                self.is_snapshot_requested = false;
                Some(last_part)
            }
            waiting => {
                self.snapshot = Some(waiting);
                None
            }
        }
    }

    /// Whether a snapshot is in progress.
    #[must_use]
    pub fn has_snapshot(&self) -> bool {
        self.snapshot.is_some()
    }

    /// Abandons the current snapshot, which cannot be written. The next one starts when it is due.
    pub fn abandon_snapshot(&mut self) {
        self.snapshot = None;
    }

    /// Chooses the next snapshot: after between half of `snapCount` and `snapCount` transactions
    /// (`SyncRequestProcessor.shouldSnapshot`). It depends on zxid and server, so that members write at different
    /// times.
    fn schedule_snapshot(&mut self) {
        let half = i64::from(self.config.snap_count / 2).max(1);
        // The first transaction of a new epoch is no reason for a snapshot.
        let start_of_epoch = Zxid::new(self.quorum.epochs().current, 0);
        let last = self.tree.last_zxid().max(start_of_epoch).0;
        let seed = last ^ i64::from(self.config.server_id) << 48;
        let spread = (seed.wrapping_mul(SPREAD) >> 32).rem_euclid(half);
        self.snapshot_at = Zxid(last + half + spread);
    }

    fn count_received(&mut self, id: ConnectionId, bytes: usize) {
        self.stats.received += 1;
        self.stats.received_bytes += bytes as u64;
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.stats.received += 1;
        }
    }

    fn count_sent(&mut self, id: ConnectionId, bytes: usize) {
        self.stats.sent += 1;
        self.output_bytes += output_limit::OUTPUT_OVERHEAD + bytes;
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.stats.sent += 1;
            connection.unread += bytes;
        }
    }

    /// Counts the reply to a request that arrived at `since` (`FinalRequestProcessor.updateStats`).
    fn count_answered(
        &mut self,
        id: ConnectionId,
        op: Option<OpCode>,
        xid: Option<i32>,
        is_logged: bool,
        since: Duration,
    ) {
        let at = self.now.uptime;
        let zxid = self.tree.last_zxid();
        let latency = at.saturating_sub(since);
        self.stats.answered(is_logged, latency);
        let latency_of_kind = if is_logged { &mut self.update_latency } else { &mut self.read_latency };
        latency_of_kind.add(millis_of(latency));
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.stats.answered(xid, LastAnswer { op, zxid, at, latency });
        }
    }

    fn close(&mut self, id: ConnectionId) {
        self.outputs.push(Output::Close(id));
        self.drop_connection_state(id);
    }

    /// Closes a connection whose session has moved to another one.
    fn drop_connection(&mut self, id: ConnectionId) {
        if self.connections.contains_key(&id) {
            self.close(id);
        }
    }

    fn closed(&mut self, id: ConnectionId) {
        if let Some(session) = self.connections.get(&id).and_then(|c| c.session) {
            self.sessions.disconnect(session, id);
        }
        self.drop_connection_state(id);
    }

    fn drop_connection_state(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.remove(&id) {
            self.pending.disconnect(id, &connection);
        }
        self.early.remove(&id);
        self.watches.disconnect(id);
    }
}

fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
