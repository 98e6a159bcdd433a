//! The least that a server could do for `load` and `herd`: one thread that answers with prepared bytes, and has no
//! tree. What it reaches is the limit that the kernel, the disk and the load generator set.

use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use bytes::{Buf, BufMut, Bytes};
use mio::net::{TcpListener, TcpStream};
use mio::{Events, Interest, Poll, Token};
use zk_wire::codes::{CreateMode, ErrorCode, EventType, KeeperState};
use zk_wire::connect::ConnectResponse;
use zk_wire::ids::Zxid;
use zk_wire::jute::{Jute, Reader};
use zk_wire::reply::{ReplyHeader, WatcherEvent};
use zk_wire::request::{Request, RequestHeader};

use super::wire::frame;

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// The port to listen on, at 127.0.0.1.
    #[arg(long)]
    port: u16,
    /// A new file. Writes are answered after they have been written to it and synced.
    #[arg(long, value_name = "FILE")]
    txn_log: PathBuf,
}

/// The log is filled with zeros first, and then overwritten in a circle, so that no sync waits for metadata.
const LOG_BYTES: usize = 16 << 20;
/// The size of a znode's data in `load`, by default.
const VALUE_BYTES: usize = 100;
const STAT: Bytes = Bytes::from_static(&[0; 68]);
const LISTENER: Token = Token(0);

struct Connection {
    stream: TcpStream,
    input: Vec<u8>,
    output: VecDeque<Bytes>,
    is_established: bool,
}

/// What the responses depend on.
#[derive(Default)]
struct Responder {
    /// The response to getData.
    data: Bytes,
    /// The names of all ephemeral znodes, encoded, and their number.
    names: (Bytes, u32),
    watchers: Vec<usize>,
    /// Responses and events that wait for the sync.
    unsynced: Vec<(usize, Vec<Bytes>)>,
    transactions: Vec<u8>,
}

pub(super) fn run(args: &Args) -> anyhow::Result<()> {
    let log = zeroed(&args.txn_log)
        .with_context(|| format!("cannot create {} (--txn-log)", args.txn_log.display()))?;
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, args.port));
    let mut listener = TcpListener::bind(address).with_context(|| format!("cannot listen on {address}"))?;
    let mut poll = Poll::new()?;
    let mut events = Events::with_capacity(1024);
    poll.registry().register(&mut listener, LISTENER, Interest::READABLE)?;
    let mut connections = BTreeMap::new();
    let mut last = 0;
    let mut offset = 0;
    let data = [&(VALUE_BYTES as u32).to_be_bytes()[..], &[0; VALUE_BYTES], &STAT].concat().into();
    let mut responder = Responder { data, ..Responder::default() };
    let mut buffer = vec![0; 64 << 10];
    loop {
        poll.poll(&mut events, None)?;
        for Token(id) in events.iter().map(|event| event.token()) {
            while Token(id) == LISTENER
                && let Ok((mut stream, _)) = listener.accept()
            {
                last += 1;
                stream.set_nodelay(true)?;
                poll.registry().register(
                    &mut stream,
                    Token(last),
                    Interest::READABLE | Interest::WRITABLE,
                )?;
                let (input, output) = Default::default();
                connections.insert(last, Connection { stream, input, output, is_established: false });
            }
            if connections.get_mut(&id).is_some_and(|c| c.serve(id, &mut responder, &mut buffer).is_err()) {
                connections.remove(&id);
            }
        }
        if !responder.transactions.is_empty() {
            log.write_all_at(&responder.transactions, offset as u64)?;
            log.sync_data()?;
            offset = (offset + responder.transactions.len()) % LOG_BYTES;
            responder.transactions.clear();
        }
        let synced = std::mem::take(&mut responder.unsynced);
        for (id, parts) in &synced {
            connections.entry(*id).and_modify(|connection| connection.output.extend(parts.iter().cloned()));
        }
        for (id, _) in synced {
            if connections.get_mut(&id).is_some_and(|connection| connection.flush().is_err()) {
                connections.remove(&id);
            }
        }
    }
}

fn zeroed(path: &Path) -> io::Result<File> {
    let mut file = File::create_new(path)?;
    // Small writes keep the pages of the cache small, and a sync writes whole pages.
    (0..LOG_BYTES / 4096).try_for_each(|_| file.write_all(&[0; 4096]))?;
    file.sync_all().map(|()| file)
}

impl Connection {
    /// Answers what has arrived. Fails when the connection has ended.
    fn serve(&mut self, id: usize, responder: &mut Responder, buffer: &mut [u8]) -> anyhow::Result<()> {
        loop {
            let read = match self.stream.read(buffer) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                read => read?,
            };
            anyhow::ensure!(read > 0, "closed");
            self.input.extend_from_slice(&buffer[..read]);
            if read < buffer.len() {
                break;
            }
        }
        let mut rest = &self.input[..];
        while let Some((length, after)) = rest.split_first_chunk()
            && let Some((request, after)) = after.split_at_checked(u32::from_be_bytes(*length) as usize)
        {
            rest = after;
            if std::mem::replace(&mut self.is_established, true) {
                self.output.extend(responder.answer(id, request)?)
            } else {
                self.output.push_back(session())
            }
        }
        let consumed = self.input.len() - rest.len();
        self.input.drain(..consumed);
        Ok(self.flush()?)
    }

    fn flush(&mut self) -> io::Result<()> {
        while !self.output.is_empty() {
            let slices: Vec<_> = self.output.iter().take(1024).map(|part| IoSlice::new(part)).collect();
            let mut written = match self.stream.write_vectored(&slices) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(()),
                written => written?,
            };
            while let Some(part) = self.output.pop_front_if(|part| part.len() <= written) {
                written -= part.len();
            }
            self.output.iter_mut().take(1).for_each(|part| part.advance(written));
        }
        Ok(())
    }
}

impl Responder {
    /// The parts of the response to a read. The response to a write waits in `unsynced`.
    fn answer(&mut self, id: usize, encoded: &[u8]) -> anyhow::Result<Vec<Bytes>> {
        let mut reader = Reader::new(encoded);
        let RequestHeader { xid, op } = reader.read()?;
        match Request::decode(op, &mut reader)? {
            Request::Ping => return Ok(response(xid, &[])),
            Request::Exists(_) => return Ok(response(xid, &[STAT])),
            Request::GetData(_) => return Ok(response(xid, std::slice::from_ref(&self.data))),
            Request::GetChildren2(read) => {
                self.watchers.extend(read.watch.then_some(id));
                let (names, count) = &self.names;
                return Ok(response(
                    xid,
                    &[Bytes::copy_from_slice(&count.to_be_bytes()), names.clone(), STAT],
                ));
            }
            Request::Create(create) if create.mode == CreateMode::Ephemeral => self.add_name(&create.path),
            Request::CloseSession => (self.names, self.watchers) = Default::default(),
            _ => {}
        }
        self.transactions.extend_from_slice(encoded);
        self.unsynced.push((id, response(xid, &[STAT])));
        Ok(Vec::new())
    }

    fn add_name(&mut self, path: &str) {
        let (parent, name) = path.rsplit_once('/').unwrap_or_default();
        let mut names = self.names.0.to_vec();
        name.to_owned().write(&mut names);
        self.names = (names.into(), self.names.1 + 1);
        let kind = EventType::NodeChildrenChanged;
        let state = KeeperState::SyncConnected;
        let mut event = Vec::new();
        frame(&mut event, |out| WatcherEvent { kind, state, path: parent.to_owned() }.encode(Zxid(1), out));
        let event = Bytes::from(event);
        self.unsynced.extend(self.watchers.drain(..).map(|id| (id, vec![event.clone()])));
    }
}

fn session() -> Bytes {
    let mut response = ConnectResponse::expired(Some(false));
    let mut out = Vec::new();
    response.body.timeout_ms = 40_000;
    frame(&mut out, |out| response.write(out));
    out.into()
}

fn response(xid: i32, body: &[Bytes]) -> Vec<Bytes> {
    let mut head = Vec::with_capacity(20);
    head.put_u32(16 + body.iter().map(|part| part.len() as u32).sum::<u32>());
    ReplyHeader { xid, zxid: Zxid(1), err: ErrorCode::Ok }.write(&mut head);
    std::iter::once(head.into()).chain(body.iter().cloned()).collect()
}
