//! Many sessions with one connection each, for benchmarks that proceed in steps.

use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::ensure;
use mio::{Events, Poll};
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, ErrorCode};
use zk_wire::jute::Reader;
use zk_wire::request::{CreateRequest, DeleteRequest, Request, SetDataRequest};

use super::REQUEST_TIMEOUT;
use super::socket::Endpoint;
use super::wire::{Arrived, Wire};

/// The sessions. A client is named by its index.
pub(super) struct Clients {
    pub(super) poll: Poll,
    pub(super) wires: Vec<Wire>,
    events: Events,
    pinged: Instant,
}

/// A message that a client has received.
#[derive(Debug, Clone, Copy)]
pub(super) enum Message {
    Session,
    Event,
    /// A response with its code, and the number that begins its body: the length of a list or of data.
    Reply(ErrorCode, i32),
}

/// A quarter of the requested session timeout.
const PING_INTERVAL: Duration = Duration::from_secs(10);

impl Clients {
    /// Opens one session for each item of `servers`, at most `at_once` at a time.
    pub(super) fn open<'a>(
        servers: impl IntoIterator<Item = &'a Endpoint>,
        at_once: usize,
    ) -> anyhow::Result<Clients> {
        let events = Events::with_capacity(1024);
        let mut clients = Clients { poll: Poll::new()?, wires: Vec::new(), events, pinged: Instant::now() };
        let mut servers = servers.into_iter();
        let mut ready = 0;
        loop {
            for server in servers.by_ref().take(at_once - (clients.wires.len() - ready)) {
                clients.wires.push(Wire::open(server, clients.poll.registry(), clients.wires.len())?);
            }
            if ready == clients.wires.len() {
                return Ok(clients);
            }
            clients.receive_messages(|_, _, _, message| {
                ready += usize::from(matches!(message, Message::Session));
                Ok(())
            })?;
        }
    }

    /// Sends a request.
    pub(super) fn send(&mut self, client: usize, request: &Request) -> anyhow::Result<()> {
        self.wires[client].request(request);
        self.wires[client].flush()
    }

    /// Sends a request, and waits for its response. Other codes than `allowed` are errors.
    pub(super) fn send_request(
        &mut self,
        client: usize,
        request: &Request,
        allowed: &[ErrorCode],
    ) -> anyhow::Result<()> {
        self.send(client, request)?;
        self.await_replies(1, request, allowed)
    }

    /// Sends a request from each of these clients, and waits until all have succeeded.
    pub(super) fn request_from_all(
        &mut self,
        clients: Range<usize>,
        request: &Request,
    ) -> anyhow::Result<()> {
        clients.clone().try_for_each(|client| self.send(client, request))?;
        self.await_replies(clients.len(), request, &[ErrorCode::Ok])
    }

    fn await_replies(
        &mut self,
        mut count: usize,
        request: &Request,
        allowed: &[ErrorCode],
    ) -> anyhow::Result<()> {
        while count > 0 {
            self.receive_messages(|_, _, _, message| {
                if let Message::Reply(code, _) = message {
                    ensure!(allowed.contains(&code), "{}: the server answered {code}", request.op());
                    count -= 1;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    /// Creates a znode unless it exists.
    pub(super) fn create(&mut self, client: usize, path: &str, mode: CreateMode) -> anyhow::Result<()> {
        self.send_request(client, &create(path, mode), &[ErrorCode::Ok, ErrorCode::NodeExists])
    }

    /// Deletes a znode unless it has children.
    pub(super) fn delete(&mut self, client: usize, path: &str) -> anyhow::Result<()> {
        let delete = Request::Delete(DeleteRequest { path: path.to_owned(), version: -1 });
        self.send_request(client, &delete, &[ErrorCode::Ok, ErrorCode::NotEmpty])
    }

    /// Sets a znode that `watchers` clients watch, and returns the arrival time of each event.
    pub(super) fn set_and_await_events(
        &mut self,
        client: usize,
        path: &str,
        watchers: usize,
    ) -> anyhow::Result<Vec<Instant>> {
        self.send(
            client,
            &Request::SetData(SetDataRequest { path: path.to_owned(), data: None, version: -1 }),
        )?;
        let mut arrivals = Vec::new();
        let mut answered = false;
        while arrivals.len() < watchers || !answered {
            self.receive_messages(|_, _, now, message| {
                match message {
                    Message::Event => arrivals.push(now),
                    Message::Reply(ErrorCode::Ok, _) => answered = true,
                    other => anyhow::bail!("cannot set {path}: {other:?}"),
                }
                Ok(())
            })?;
        }
        ensure!(
            arrivals.len() == watchers,
            "the server sent {} events for {watchers} watches",
            arrivals.len()
        );
        Ok(arrivals)
    }

    /// Closes all sessions, so that they do not expire during a later measurement.
    pub(super) fn close(mut self) -> anyhow::Result<()> {
        (0..self.wires.len()).try_for_each(|client| self.send(client, &Request::CloseSession))?;
        let mut is_closed = vec![false; self.wires.len()];
        let mut open = self.wires.len();
        while open > 0 {
            self.wait()?;
            for client in self.events.iter().map(|event| event.token().0) {
                let mut is_answered = false;
                let is_open = receive(&mut self.wires[client], |_, _, message| {
                    is_answered |= matches!(message, Message::Reply(..));
                    Ok(())
                });
                if (is_answered || !is_open.unwrap_or(false))
                    && !std::mem::replace(&mut is_closed[client], true)
                {
                    open -= 1;
                }
            }
        }
        Ok(())
    }

    /// Waits for messages, and passes each on with its client, its connection and its arrival time.
    pub(super) fn receive_messages(
        &mut self,
        mut handle: impl FnMut(usize, &mut Wire, Instant, Message) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        if self.pinged.elapsed() > PING_INTERVAL {
            self.pinged = Instant::now();
            for wire in &mut self.wires {
                wire.ping();
                wire.flush()?;
            }
        }
        self.wait()?;
        for event in &self.events {
            let client = event.token().0;
            let is_open =
                receive(&mut self.wires[client], |wire, now, message| handle(client, wire, now, message))?;
            ensure!(is_open, "the server has closed a connection");
        }
        Ok(())
    }

    fn wait(&mut self) -> anyhow::Result<()> {
        self.poll.poll(&mut self.events, Some(REQUEST_TIMEOUT))?;
        ensure!(!self.events.is_empty(), "the server has sent nothing for {REQUEST_TIMEOUT:?}");
        Ok(())
    }
}

/// Passes on the messages of a connection, and sends what `handle` queues. Returns false if it is closed.
pub(super) fn receive(
    wire: &mut Wire,
    mut handle: impl FnMut(&mut Wire, Instant, Message) -> anyhow::Result<()>,
) -> anyhow::Result<bool> {
    let mut messages = Vec::new();
    let is_open = wire.receive(|now, arrived| {
        messages.push(match arrived {
            Arrived::Session => (now, Message::Session),
            Arrived::Event => (now, Message::Event),
            Arrived::Reply(header, body) => {
                (now, Message::Reply(header.err, Reader::new(body).read().unwrap_or(0)))
            }
            Arrived::Pong => return Ok(()),
        });
        Ok(())
    })?;
    messages.into_iter().try_for_each(|(now, message)| handle(wire, now, message))?;
    wire.flush()?;
    Ok(is_open)
}

/// The request that creates a znode without data.
pub(super) fn create(path: &str, mode: CreateMode) -> Request {
    Request::Create(CreateRequest { path: path.to_owned(), data: None, acl: Acl::open(), mode })
}
