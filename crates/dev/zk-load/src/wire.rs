//! One session's connection: writes and reads frames without blocking.

use std::cell::RefCell;
use std::io::{self, ErrorKind};
use std::time::Instant;

use anyhow::{Context, ensure};
use bytes::Bytes;
use mio::Registry;
use zk_wire::connect::{ConnectRequest, ConnectRequestBody, ConnectResponse};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{Jute, Reader};
use zk_wire::reply::ReplyHeader;
use zk_wire::request::{NOTIFICATION_XID, PING_XID, Request};

use super::socket::{Endpoint, Socket};

/// A client's end of a connection.
pub(super) struct Wire {
    socket: Socket,
    out: Vec<u8>,
    frames: Frames,
    /// The request that would resume the session.
    session: ConnectRequestBody,
    established: bool,
    next_xid: i32,
}

/// A message from the server.
#[derive(Debug)]
pub(super) enum Arrived<'a> {
    /// The session is open.
    Session,
    /// The response to a request: its header and the start of its body.
    Reply(ReplyHeader, &'a [u8]),
    Event,
    /// The response to a ping.
    Pong,
}

/// Splits a stream into frames, and keeps only the start of each, so that long responses cost the generator little.
#[derive(Debug, Default)]
struct Frames {
    /// The start of the current frame, with its length prefix.
    start: Vec<u8>,
    /// The bytes of the current frame that have arrived, with its length prefix.
    arrived: usize,
}

/// The bytes that are kept of a frame: enough for a connect response, or a header and a length.
const KEPT_BYTES: usize = 64;
/// The length of a response's header.
const HEADER_BYTES: usize = 16;
/// The maximum session timeout of a server with a `tickTime` of two seconds.
const SESSION_TIMEOUT_MS: i32 = 40_000;

thread_local! {
    /// All connections read into one buffer, which stays in the CPU's cache.
    static BUFFER: RefCell<Vec<u8>> = RefCell::new(vec![0; 256 << 10]);
}

impl Wire {
    /// Begins to connect, and queues the request for a session.
    pub(super) fn open(server: &Endpoint, registry: &Registry, token: usize) -> anyhow::Result<Wire> {
        let session = ConnectRequestBody {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id: SessionId::NONE,
            password: Some(Bytes::from_static(&[0; 16])),
        };
        Ok(Wire::new(Socket::open(server, registry, token)?, session))
    }

    /// Begins to connect again, and queues the request to resume the session.
    pub(super) fn resume(
        &mut self,
        server: &Endpoint,
        registry: &Registry,
        token: usize,
    ) -> anyhow::Result<()> {
        *self = Wire::new(Socket::open(server, registry, token)?, self.session.clone());
        Ok(())
    }

    fn new(socket: Socket, session: ConnectRequestBody) -> Wire {
        let mut out = Vec::new();
        frame(&mut out, |out| ConnectRequest { body: session.clone(), read_only: Some(false) }.write(out));
        Wire { socket, out, frames: Frames::default(), session, established: false, next_xid: 1 }
    }

    /// The newest transaction that a response has named.
    pub(super) fn last_zxid(&self) -> Zxid {
        self.session.last_zxid_seen
    }

    /// Queues a request. Returns its xid, which its response echoes.
    pub(super) fn request(&mut self, request: &Request) -> i32 {
        let xid = self.next_xid;
        // Negative xids have special meanings.
        self.next_xid = self.next_xid.checked_add(1).unwrap_or(1);
        frame(&mut self.out, |out| request.encode(xid, out));
        xid
    }

    /// Queues a ping, which keeps the session alive.
    pub(super) fn ping(&mut self) {
        frame(&mut self.out, |out| Request::Ping.encode(PING_XID, out));
    }

    /// Sends as much as the socket accepts. The rest is sent when it is writable again.
    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        match self.socket.send(&mut self.out) {
            Err(error) if must_wait(&error) => Ok(()),
            sent => sent.context("cannot send to the server"),
        }
    }

    /// Reads all messages that have arrived, and passes each on with its time. Returns false if the server has closed
    /// the connection; a close that directly follows a message may go unnoticed.
    pub(super) fn receive(
        &mut self,
        mut arrived: impl FnMut(Instant, Arrived<'_>) -> anyhow::Result<()>,
    ) -> anyhow::Result<bool> {
        let Wire { socket, frames, session, established, .. } = self;
        BUFFER.with_borrow_mut(|buffer| {
            loop {
                let (read, has_more) = match socket.read(buffer) {
                    Ok((0, _)) => return Ok(false),
                    Err(error) if must_wait(&error) => return Ok(true),
                    read => read.context("cannot read from the server")?,
                };
                let now = Instant::now();
                frames.split(&buffer[..read], |frame| {
                    if std::mem::replace(established, true) {
                        arrived(now, decode(frame, &mut session.last_zxid_seen)?)
                    } else {
                        let ConnectResponse { body, .. } = Reader::new(frame).read()?;
                        ensure!(body.timeout_ms > 0, "the server refused the session");
                        session.session_id = body.session_id;
                        session.password = body.password;
                        arrived(now, Arrived::Session)
                    }
                })?;
                if !has_more {
                    return Ok(true);
                }
            }
        })
    }
}

/// Not connected yet counts as not ready.
fn must_wait(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::NotConnected)
}

/// Appends a message with its length prefix.
pub(super) fn frame(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let start = out.len();
    out.extend_from_slice(&[0; 4]);
    write(out);
    let length = u32::try_from(out.len() - start - 4).unwrap_or(u32::MAX);
    out[start..start + 4].copy_from_slice(&length.to_be_bytes());
}

impl Frames {
    /// Calls `complete` with the start of each frame that ends in `bytes`.
    fn split(
        &mut self,
        mut bytes: &[u8],
        mut complete: impl FnMut(&[u8]) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        while !bytes.is_empty() {
            let (part, rest) = bytes.split_at(bytes.len().min(self.length() - self.arrived));
            self.start.extend_from_slice(&part[..part.len().min(KEPT_BYTES - self.start.len())]);
            self.arrived += part.len();
            bytes = rest;
            if self.arrived == self.length() {
                complete(&self.start[4..])?;
                self.start.clear();
                self.arrived = 0;
            }
        }
        Ok(())
    }

    /// The length of the current frame with its prefix, as far as it is known.
    fn length(&self) -> usize {
        4 + self.start.first_chunk().map_or(0, |prefix| u32::from_be_bytes(*prefix) as usize)
    }
}

fn decode<'a>(frame: &'a [u8], last_zxid: &mut Zxid) -> anyhow::Result<Arrived<'a>> {
    let header: ReplyHeader = Reader::new(frame).read()?;
    match header.xid {
        NOTIFICATION_XID => Ok(Arrived::Event),
        PING_XID => Ok(Arrived::Pong),
        _ => {
            *last_zxid = header.zxid.max(*last_zxid);
            Ok(Arrived::Reply(header, &frame[HEADER_BYTES..]))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_found_wherever_the_stream_is_split() {
        let bodies: [&[u8]; 4] = [b"first", b"", &[7; 1000], b"last"];
        let mut stream = Vec::new();
        bodies.iter().for_each(|body| frame(&mut stream, |out| out.extend_from_slice(body)));
        for size in [1, 3, 64, stream.len()] {
            let mut frames = Frames::default();
            let mut found = Vec::new();
            for part in stream.chunks(size) {
                let keep = |start: &[u8]| {
                    found.push(start.to_vec());
                    Ok(())
                };
                frames.split(part, keep).unwrap();
            }
            assert_eq!(found, bodies.map(|body| &body[..body.len().min(KEPT_BYTES - 4)]), "{size}");
        }
    }
}
