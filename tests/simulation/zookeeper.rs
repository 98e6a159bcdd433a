//! ZooKeeper: the real core of the zoobridge server, with a network and a disk that the world controls.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures::FutureExt;
use serde::Deserialize;
use zab::ServerConfig;
use zab::quorum::entry::Entry;
use zab::server::connection::ClientEnd;
use zab::server::core::{Core, Input, Output};
use zab::server::now::Now;
use zab::tree::Tree;
use zab::tree::watches::ConnectionId;
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, OpCode};
use zk_wire::connect::{ConnectRequest, ConnectRequestBody};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{Jute, Reader};
use zk_wire::multi::WriteOp;
use zk_wire::request::{CreateRequest, DeleteRequest, Request, RequestHeader, SetDataRequest};
use zoobridge_io::simulation::{Dialer, Stream};

use super::release::Release;
use super::wire::Wire;

/// The link between a replica and the ensemble: whether requests (`up`) and replies (`down`) are delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub(super) struct Link {
    pub(super) up: bool,
    pub(super) down: bool,
}

/// What gets lost at the next transaction of a replica, together with its connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Loss {
    Request,
    Response,
}

/// An event for the checks.
#[derive(Debug)]
pub(super) enum Seen {
    /// A transaction was committed, on behalf of this replica.
    Committed(Option<usize>, Arc<Entry>),
    /// A replica asked to resume a session, on a connection that it opened at this time.
    Resumes(usize, SessionId, Duration),
}

/// The state that is needed to open connections.
#[derive(Debug, Default)]
struct Network {
    serves: bool,
    links: BTreeMap<usize, Link>,
    /// Connections that the server has not accepted yet.
    opened: Vec<(usize, Wire)>,
}

#[derive(Debug)]
struct Connection {
    replica: usize,
    wire: Wire,
    release: Release,
    /// Bytes that the server has received and not processed yet.
    arrived: BytesMut,
    /// Sent by the server.
    sent: Vec<u8>,
    opened_at: Duration,
    has_connected: bool,
    /// Known from the request to resume it, or else from the response.
    session: Option<SessionId>,
    /// The server has closed it.
    ends: bool,
    /// All traffic is dropped, and neither end is notified.
    is_dead: bool,
}

pub(super) struct ZooKeeper {
    /// `None` while the server is down.
    core: Option<Core>,
    /// The transactions on the disk.
    history: Vec<(Option<usize>, Arc<Entry>)>,
    /// Transactions that are not persisted yet, each with the replica that requested it.
    in_log: Vec<(Option<usize>, Arc<Entry>)>,
    network: Arc<Mutex<Network>>,
    connections: BTreeMap<u64, Connection>,
    opened: u64,
    /// The replica that has last used each session.
    users: BTreeMap<SessionId, usize>,
    /// What happens to the next transaction of each replica.
    pub(super) losses: BTreeMap<usize, Loss>,
    seen: Vec<Seen>,
    now: Duration,
    is_busy: bool,
    has_old_multi: bool,
    release: Release,
}

pub(super) const OPEN: Link = Link { up: true, down: true };
/// The retry interval of an unanswered connection attempt.
const SYN: Duration = Duration::from_millis(50);
/// The wall clock at the start of a run, in milliseconds since 1970.
pub(super) const EPOCH_MS: i64 = 1_700_000_000_000;

pub(super) fn create(path: &str, data: &str) -> WriteOp {
    create_with_mode(path, data, CreateMode::Persistent)
}

pub(super) fn create_ephemeral(path: &str, data: &str) -> WriteOp {
    create_with_mode(path, data, CreateMode::Ephemeral)
}

fn create_with_mode(path: &str, data: &str, mode: CreateMode) -> WriteOp {
    WriteOp::Create(CreateRequest {
        path: path.to_owned(),
        data: Some(data.to_owned().into()),
        acl: Acl::open(),
        mode,
    })
}

pub(super) fn set(path: &str, data: &str) -> WriteOp {
    WriteOp::SetData(SetDataRequest {
        path: path.to_owned(),
        data: Some(data.to_owned().into()),
        version: -1,
    })
}

pub(super) fn delete(path: &str) -> WriteOp {
    WriteOp::Delete(DeleteRequest { path: path.to_owned(), version: -1 })
}

/// A multi as an older server reads it: each create2 is a create, whose result has no stat (ZOOKEEPER-4026).
fn without_create2(frame: &Bytes) -> Bytes {
    let mut reader = Reader::new(frame);
    let RequestHeader { xid, op } = reader.read().unwrap();
    let Ok(Request::Multi(ops)) = Request::decode(op, &mut reader) else { return frame.clone() };
    let ops = ops.into_iter().map(|op| match op {
        WriteOp::Create2(request) => WriteOp::Create(request),
        op => op,
    });
    let mut frame = Vec::new();
    Request::Multi(ops.collect()).encode(xid, &mut frame);
    frame.into()
}

impl ZooKeeper {
    pub(super) fn new(has_old_multi: bool, release: Release) -> Self {
        let mut zookeeper = ZooKeeper {
            core: None,
            history: Vec::new(),
            in_log: Vec::new(),
            network: Arc::default(),
            connections: BTreeMap::new(),
            opened: 0,
            users: BTreeMap::new(),
            losses: BTreeMap::new(),
            seen: Vec::new(),
            now: Duration::ZERO,
            is_busy: false,
            has_old_multi,
            release,
        };
        zookeeper.start();
        zookeeper
    }

    /// Connects a replica.
    pub(super) fn dialer(&self, replica: usize) -> Dialer {
        let network = Arc::clone(&self.network);
        Arc::new(move || {
            let network = Arc::clone(&network);
            async move {
                loop {
                    {
                        let mut network = lock(&network);
                        match (network.link(replica) == OPEN, network.serves) {
                            (true, false) => return Err("connection refused".to_owned()),
                            (true, true) => {
                                let wire = Wire::default();
                                network.opened.push((replica, wire.clone()));
                                let socket: std::pin::Pin<Box<dyn Stream>> = Box::pin(wire.socket());
                                return Ok(socket);
                            }
                            (false, _) => {}
                        }
                    }
                    tokio::time::sleep(SYN).await;
                }
            }
            .boxed()
        })
    }

    pub(super) fn serves(&self) -> bool {
        self.core.is_some()
    }

    pub(super) fn link(&self, replica: usize) -> Link {
        lock(&self.network).link(replica)
    }

    pub(super) fn set_link(&self, replica: usize, link: Link) {
        lock(&self.network).links.insert(replica, link);
    }

    /// Whether the last step had any work to do.
    pub(super) fn is_busy(&self) -> bool {
        self.is_busy
    }

    pub(super) fn take_seen(&mut self) -> Vec<Seen> {
        std::mem::take(&mut self.seen)
    }

    /// Cuts the server's power. Transactions that are not on the disk are lost; none of them was acknowledged.
    pub(super) fn stop(&mut self) {
        self.core = None;
        self.in_log.clear();
        lock(&self.network).serves = false;
        for (_, connection) in std::mem::take(&mut self.connections) {
            connection.wire.close();
        }
        for (_, wire) in lock(&self.network).opened.drain(..) {
            wire.close();
        }
    }

    /// The transactions on the disk, each with the replica that asked for it.
    pub(super) fn history(&self) -> &[(Option<usize>, Arc<Entry>)] {
        &self.history
    }

    /// Stops the server, and replaces its disk with a backup of the first transactions.
    pub(super) fn restore(&mut self, transactions: usize) {
        self.stop();
        self.history.truncate(transactions);
        self.seen.clear();
    }

    pub(super) fn start(&mut self) {
        let mut tree = Tree::new();
        for (_, txn) in &self.history {
            tree.apply(txn);
        }
        let mut config = ServerConfig::local("/nowhere".into());
        config.tick_time = Duration::from_secs(2);
        config.min_session_timeout_ms = 4_000;
        config.max_session_timeout_ms = i32::MAX;
        self.core = Some(Core::new(config, tree, self.time()));
        lock(&self.network).serves = true;
        self.take_outputs(None, false);
    }

    /// The connections of a replica, each with its session.
    pub(super) fn connections_of(&self, replica: usize) -> Vec<(u64, SessionId)> {
        let connections = self.connections.iter().filter(|(_, connection)| connection.replica == replica);
        connections.map(|(id, connection)| (*id, connection.session.unwrap_or(SessionId::NONE))).collect()
    }

    /// Silently drops all traffic on a connection.
    pub(super) fn hang(&mut self, id: u64) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.is_dead = true;
        }
    }

    /// Whether this replica still uses a connection that hangs.
    pub(super) fn is_hung(&self, replica: usize) -> bool {
        let mut own = self.connections.values().filter(|connection| connection.replica == replica);
        own.any(|connection| connection.is_dead && !connection.wire.lock().is_dropped)
    }

    /// Resets all connections of this replica. Data in flight are lost.
    pub(super) fn reset(&mut self, replica: usize) {
        let reset: Vec<_> =
            self.connections.extract_if(.., |_, connection| connection.replica == replica).collect();
        for (id, connection) in reset {
            connection.wire.close();
            self.handle(Input::Closed(ConnectionId(id)), None, false);
        }
    }

    /// Commits a multi of a client outside the bridge, unless the server is down.
    pub(super) fn write(&mut self, ops: Vec<WriteOp>) {
        self.write_in_session(ops, Duration::from_secs(4));
    }

    /// The same, in a new session that expires after `timeout`.
    pub(super) fn write_in_session(&mut self, ops: Vec<WriteOp>, timeout: Duration) {
        let body = ConnectRequestBody {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: timeout.as_millis().try_into().unwrap(),
            session_id: SessionId::NONE,
            password: None,
        };
        let connect = ConnectRequest { body, read_only: None }.to_bytes();
        let mut frame = Vec::new();
        Request::Multi(ops).encode(1, &mut frame);
        self.opened += 1;
        let id = ConnectionId(self.opened);
        let peer = ClientEnd { address: ([127, 0, 0, 1], 1).into(), is_secure: false };
        for input in
            [Input::Opened(id, peer), Input::Frame(id, connect.into()), Input::Frame(id, frame.into())]
        {
            self.handle(input, None, false);
        }
        self.log();
        self.handle(Input::Closed(id), None, false);
    }

    /// Delivers the traffic that the links allow, and processes it.
    pub(super) fn step(&mut self, now: Duration, random: &mut fastrand::Rng) {
        self.now = now;
        self.is_busy = false;
        if self.core.is_none() {
            return;
        }
        let opened = std::mem::take(&mut lock(&self.network).opened);
        for (replica, wire) in opened {
            self.opened += 1;
            let connection = Connection {
                replica,
                wire,
                release: self.release.of_member(random),
                arrived: BytesMut::new(),
                sent: Vec::new(),
                opened_at: now,
                has_connected: false,
                session: None,
                ends: false,
                is_dead: false,
            };
            self.connections.insert(self.opened, connection);
            let peer = ClientEnd { address: ([10, 9, 0, replica as u8 + 1], 1).into(), is_secure: false };
            self.handle(Input::Opened(ConnectionId(self.opened), peer), None, false);
        }
        let ids: Vec<_> = self.connections.keys().copied().collect();
        for id in ids {
            self.receive(id);
        }
        if self.core.as_ref().is_some_and(|core| core.next_tick() <= now) {
            self.handle(Input::Tick, None, false);
        }
        // The disk takes up to a few steps.
        if !self.in_log.is_empty() {
            self.is_busy = true;
            if random.u8(..4) > 0 {
                self.log();
            }
        }
        self.send();
    }

    fn receive(&mut self, id: u64) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let replica = connection.replica;
        if !lock(&self.network).link(replica).up || connection.is_dead {
            return;
        }
        let is_dropped = {
            let mut pipe = connection.wire.lock();
            connection.arrived.unsplit(pipe.up.split());
            pipe.is_dropped
        };
        while let Some(frame) = self.connections.get_mut(&id).and_then(Connection::next_frame) {
            self.is_busy = true;
            if let Some(connection) =
                self.connections.get_mut(&id).filter(|connection| connection.has_connected)
                && let Some(refusal) = connection.release.refusal(&frame)
            {
                connection.sent.extend(refusal);
                connection.arrived.clear();
                connection.ends = true;
                self.handle(Input::Closed(ConnectionId(id)), None, false);
                break;
            }
            self.report_resume(id, replica, &frame);
            let is_multi =
                Reader::new(&frame).read::<RequestHeader>().is_ok_and(|header| header.op == OpCode::Multi);
            let loss = if is_multi { self.losses.remove(&replica) } else { None };
            if loss != Some(Loss::Request) {
                let frame = if is_multi && self.has_old_multi { without_create2(&frame) } else { frame };
                self.handle(Input::Frame(ConnectionId(id), frame), Some(replica), loss.is_some());
            }
            if loss.is_some() {
                self.handle(Input::Closed(ConnectionId(id)), None, false);
                if let Some(connection) = self.connections.remove(&id) {
                    connection.wire.close();
                }
                return;
            }
        }
        if is_dropped {
            self.handle(Input::Closed(ConnectionId(id)), None, false);
            self.connections.remove(&id);
        }
    }

    /// Reports to the checks that a replica resumes a session.
    fn report_resume(&mut self, id: u64, replica: usize, frame: &[u8]) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        if !std::mem::replace(&mut connection.has_connected, true)
            && let Ok(request) = Reader::new(frame).read::<ConnectRequest>()
            && request.body.session_id != SessionId::NONE
        {
            connection.session = Some(request.body.session_id);
            self.users.insert(request.body.session_id, replica);
            self.seen.push(Seen::Resumes(replica, request.body.session_id, connection.opened_at));
        }
    }

    fn handle(&mut self, input: Input, by: Option<usize>, is_lost: bool) {
        let now = self.time();
        if let Some(core) = &mut self.core {
            core.handle(now, input);
        }
        self.take_outputs(by, is_lost);
    }

    fn take_outputs(&mut self, by: Option<usize>, is_lost: bool) {
        let Some(core) = &mut self.core else { return };
        let mut has_snapshot = false;
        for output in core.outputs() {
            match output {
                Output::Persist(txn) => {
                    // The server defers the requests of a connection until its replies have been taken.
                    let is_expiry =
                        txn.header.op == OpCode::CloseSession || crate::tree::prepares_expiry(&txn);
                    let user = self.users.get(&txn.header.session).copied().filter(|_| !is_expiry);
                    self.users.extend(by.map(|replica| (txn.header.session, replica)));
                    self.in_log.push((by.or(user), txn));
                }
                Output::Reply(id, frame) | Output::Notify(id, frame) if !is_lost => {
                    if let Some(connection) = self.connections.get_mut(&id.0) {
                        // In the first response, the session follows the length, the version and the timeout.
                        connection.session.get_or_insert_with(|| SessionId((&frame[12..]).get_i64()));
                        connection.sent.extend_from_slice(&frame);
                    }
                }
                Output::List(id, parts) if !is_lost => {
                    if let Some(connection) = self.connections.get_mut(&id.0) {
                        connection.sent.extend_from_slice(&parts.concat());
                    }
                }
                Output::Close(id) => {
                    if let Some(connection) = self.connections.get_mut(&id.0) {
                        connection.ends = true;
                    }
                }
                Output::Snapshot(_) => has_snapshot = true,
                _ => {}
            }
        }
        while has_snapshot && core.snapshot_part(1 << 16).is_some() {}
    }

    /// Persists all pending transactions, and commits them one by one.
    fn log(&mut self) {
        while !self.in_log.is_empty() {
            let (by, txn) = self.in_log.remove(0);
            self.history.push((by, Arc::clone(&txn)));
            self.handle(Input::Logged(txn.header.zxid), None, false);
            self.seen.push(Seen::Committed(by, txn));
        }
    }

    fn send(&mut self) {
        let mut taken = Vec::new();
        for (&id, connection) in &mut self.connections {
            if !lock(&self.network).link(connection.replica).down || connection.is_dead {
                continue;
            }
            if !connection.sent.is_empty() {
                self.is_busy = true;
                taken.push((id, connection.sent.len()));
                connection.wire.carry(&std::mem::take(&mut connection.sent));
            }
            if connection.ends {
                connection.wire.close();
            }
        }
        for (id, bytes) in taken {
            self.handle(Input::Taken(ConnectionId(id), bytes), None, false);
        }
    }

    fn time(&self) -> Now {
        let wall_ms = EPOCH_MS + i64::try_from(self.now.as_millis()).unwrap();
        Now { uptime: self.now, wall_ms }
    }
}

impl Connection {
    fn next_frame(&mut self) -> Option<Bytes> {
        let length = u32::from_be_bytes(self.arrived.get(..4)?.try_into().ok()?) as usize;
        if self.arrived.len() < 4 + length {
            return None;
        }
        self.arrived.advance(4);
        Some(self.arrived.split_to(length).freeze())
    }
}

impl Network {
    fn link(&self, replica: usize) -> Link {
        self.links.get(&replica).copied().unwrap_or(OPEN)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
