//! The core behind a lock. The task that reads a request executes it here, and then writes the reply, unless the request
//! must wait for the log.
//!
//! Replies and events enter the queues of their connections under the lock, and so in the core's order. All other
//! outputs are left for the [driver](super::driver). Nobody waits for a socket or the disk while holding the lock.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use foldhash::fast::FixedState;
use tokio::sync::{Notify, Semaphore};

use super::outbox::{Handle, Outgoing};
use crate::quorum::command::{Disk, Peer};
use crate::server::core::{Core, Input, Output};
use crate::server::now::Now;
use crate::server::snapshot::SnapshotHead;
use crate::tree::watches::ConnectionId;

/// The maximum number of inputs in one call of [`Execute::execute`].
pub(super) const MAX_BATCH: usize = 256;
/// Clients execute at most this many inputs between two turns of the driver, so they cannot starve ticks, peers or the
/// log. The driver is woken after half of them, and so clients rarely wait for it.
pub(super) const INPUTS_PER_TURN: usize = 4 * MAX_BATCH;

/// The server is stopping, or its core has panicked.
#[derive(Debug, thiserror::Error)]
#[error("the server is stopping")]
pub(super) struct Stopping;

/// Where a connection sends its inputs.
pub(super) trait Execute: Send + Sync + 'static {
    /// Executes inputs of this connection. Its task is not woken for the replies, and must check its queue afterwards.
    fn execute(
        &self,
        id: ConnectionId,
        inputs: impl ExactSizeIterator<Item = Input> + Send,
    ) -> impl Future<Output = Result<(), Stopping>> + Send;
}

/// The core, shared by all connections and the driver.
#[derive(Debug)]
pub struct Executor {
    state: Mutex<State>,
    started: Instant,
    /// The inputs that clients may still execute before the driver's next turn.
    budget: Semaphore,
    driver_due: Notify,
}

/// What the lock protects.
#[derive(Debug)]
pub(super) struct State {
    pub(super) core: Core,
    /// The outputs that the driver has not executed yet, in order.
    pub(super) deferred: Vec<Deferred>,
    connections: HashMap<ConnectionId, Handle, FixedState>,
    /// A reusable list of the connections that have new messages.
    unflushed: Vec<ConnectionId>,
    /// The core's next tick, as the driver knows it.
    scheduled_tick: Duration,
    /// The number of clients' inputs since the driver's last turn.
    executed: usize,
    /// That number at the moment when the driver was woken.
    woken_after: Option<usize>,
}

/// An output for the driver. It collects those of many requests, so that they share an fsync and a packet.
#[derive(Debug)]
pub(super) enum Deferred {
    Disk(Disk),
    Peer(Peer),
    Snapshot(SnapshotHead),
}

impl Executor {
    /// `started` is the moment at which the core's uptime was zero.
    #[must_use]
    pub fn new(core: Core, started: Instant) -> Arc<Self> {
        let state = State {
            core,
            deferred: Vec::new(),
            connections: HashMap::default(),
            unflushed: Vec::new(),
            scheduled_tick: Duration::ZERO,
            executed: 0,
            woken_after: None,
        };
        Arc::new(Executor {
            state: Mutex::new(state),
            started,
            budget: Semaphore::new(INPUTS_PER_TURN),
            driver_due: Notify::new(),
        })
    }

    /// Registers a connection, before its first input. [`Input::Closed`] removes it.
    pub(super) fn add_connection(&self, id: ConnectionId, handle: Handle) -> Result<(), Stopping> {
        self.lock()?.connections.insert(id, handle);
        Ok(())
    }

    pub(super) fn lock(&self) -> Result<MutexGuard<'_, State>, Stopping> {
        self.state.lock().map_err(|_| {
            // After a panic the core must not be used. The driver then stops the server.
            self.driver_due.notify_one();
            Stopping
        })
    }

    /// The time of an input. Read it under the lock, so that the core's clock never goes back.
    pub(super) fn now(&self) -> Now {
        let wall = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Now { uptime: self.started.elapsed(), wall_ms: i64::try_from(wall.as_millis()).unwrap_or(i64::MAX) }
    }

    /// Waits until clients have left work for the driver.
    pub(super) async fn wait_for_work(&self) {
        self.driver_due.notified().await;
    }

    /// Ends a turn of the driver. Returns the time until the core's next tick.
    pub(super) fn end_turn(&self, mut state: MutexGuard<'_, State>) -> Duration {
        let next_tick = state.core.next_tick();
        let executed = std::mem::take(&mut state.executed);
        state.scheduled_tick = next_tick;
        state.woken_after = None;
        drop(state);
        self.budget.add_permits(executed);
        next_tick.saturating_sub(self.started.elapsed())
    }

    /// Rejects all further inputs of clients.
    pub(super) fn close(&self) {
        self.budget.close();
    }
}

impl Execute for Arc<Executor> {
    async fn execute(
        &self,
        id: ConnectionId,
        inputs: impl ExactSizeIterator<Item = Input> + Send,
    ) -> Result<(), Stopping> {
        let count = inputs.len();
        self.budget.acquire_many(count as u32).await.map_err(|_| Stopping)?.forget();
        let mut state = self.lock()?;
        let now = self.now();
        // After a pause of the process, timeouts come before the requests that have arrived in the meantime.
        if now.uptime >= state.scheduled_tick && now.uptime >= state.core.next_tick() {
            state.core.handle(now, Input::Tick);
        }
        for input in inputs {
            if matches!(input, Input::Closed(_)) {
                state.connections.remove(&id);
            }
            state.core.handle(now, input);
        }
        state.executed += count;
        state.dispatch_outputs(Some(id));
        if state.woken_after.is_none() && state.needs_driver() {
            state.woken_after = Some(state.executed);
            drop(state);
            self.driver_due.notify_one();
        }
        Ok(())
    }
}

impl State {
    /// Queues the core's messages to clients, and defers its other outputs. The `running` connection is not woken.
    pub(super) fn dispatch_outputs(&mut self, running: Option<ConnectionId>) {
        let mut send = |id, outgoing| {
            if self.connections.get_mut(&id).is_some_and(|connection| connection.send(outgoing)) {
                self.unflushed.push(id);
            }
        };
        for output in self.core.outputs() {
            match output {
                Output::Reply(id, frame) => send(id, Outgoing::Reply(frame)),
                Output::List(id, parts) => send(id, Outgoing::List(parts)),
                Output::Notify(id, frame) => send(id, Outgoing::Notify(frame)),
                Output::Held(id) => send(id, Outgoing::Held),
                Output::Close(id) => send(id, Outgoing::Close),
                Output::Persist(entry) => self.deferred.push(Deferred::Disk(Disk::Persist(entry))),
                Output::Disk(request) => self.deferred.push(Deferred::Disk(request)),
                Output::Peer(request) => self.deferred.push(Deferred::Peer(request)),
                Output::Snapshot(head) => self.deferred.push(Deferred::Snapshot(head)),
            }
        }
        for id in self.unflushed.drain(..) {
            let Some(connection) = self.connections.get_mut(&id) else { continue };
            if running == Some(id) {
                connection.enqueue();
            } else {
                connection.flush();
            }
        }
    }

    /// The number of clients' inputs that were executed while the driver waited for its turn.
    pub(super) fn backlog(&self) -> usize {
        self.woken_after.map_or(0, |before| self.executed - before)
    }

    fn needs_driver(&self) -> bool {
        !self.deferred.is_empty()
            || self.executed >= INPUTS_PER_TURN / 2
            || self.core.next_tick() < self.scheduled_tick
    }
}
