//! The queue of messages from the core to one client.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use bytes::{Buf, Bytes};
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::batch::Batch;
use super::outstanding::Share;

/// Messages are joined into one write up to this many bytes.
const MAX_WRITE_BYTES: usize = 64 << 10;
/// The maximum number of event bytes queued for a client. Its connection is closed beyond that, since events cannot be
/// delayed in any other way.
pub(super) const MAX_EVENT_BYTES: usize = 64 << 20;

/// What the core sends to a connection.
#[derive(Debug)]
pub(super) enum Outgoing {
    /// A reply. It frees the in-flight slot of its request.
    Reply(Bytes),
    /// A reply in parts.
    List(Box<[Bytes; 3]>),
    /// A watch event.
    Notify(Bytes),
    /// A request waits until the client has read more. Until then it does not count as in flight.
    Held,
    /// Close the connection after the messages that are queued.
    Close,
}

/// The core's end of a connection.
#[derive(Debug)]
pub(super) struct Handle {
    /// The messages for the next [`flush`](Handle::flush).
    gathered: Batch,
    share: Arc<Share>,
    /// The number of future replies whose requests no longer count as in flight.
    held: usize,
    /// The number of requests whose slots the next [`flush`](Handle::flush) frees, with one lock of the semaphore.
    answered: usize,
    pub(super) queued: Arc<Outbox>,
    stop: CancellationToken,
}

/// The messages that wait to be written. Unlike a channel, it can take a message without waking the reader of the queue.
#[derive(Debug, Default)]
pub(super) struct Outbox {
    queue: Mutex<Queue>,
    /// The bytes that are queued or being written.
    pub(super) bytes: AtomicUsize,
    /// The bytes of the events among them.
    pub(super) event_bytes: AtomicUsize,
    /// Notified when a batch has been written.
    pub(super) drained: Notify,
    /// Notified when [`Outgoing::Close`] is queued.
    pub(super) closing: Notify,
}

#[derive(Debug, Default)]
struct Queue {
    batches: VecDeque<Batch>,
    writer: Option<Waker>,
}

impl Outbox {
    /// Queues a batch, without waking the connection's task.
    pub(super) fn push(&self, batch: Batch) {
        if batch.close {
            self.closing.notify_one();
        }
        self.bytes.fetch_add(batch.remaining(), Ordering::Relaxed);
        self.lock().batches.push_back(batch);
    }

    /// Waits for messages, and takes as many as fit into one write. It checks the queue whenever it is polled.
    pub(super) async fn next_batch(&self) -> Batch {
        poll_fn(|context| {
            let mut queue = self.lock();
            let Some(mut batch) = queue.batches.pop_front() else {
                queue.writer.get_or_insert_with(|| context.waker().clone()).clone_from(context.waker());
                return Poll::Pending;
            };
            while !batch.close
                && batch.remaining() < MAX_WRITE_BYTES
                && let Some(further) = queue.batches.pop_front()
            {
                batch.append(further);
            }
            Poll::Ready(batch)
        })
        .await
    }

    fn wake_writer(&self) {
        let writer = self.lock().writer.take();
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Handle {
    /// `stop` ends the connection.
    pub(super) fn new(queued: Arc<Outbox>, share: Arc<Share>, stop: CancellationToken) -> Self {
        Handle { gathered: Batch::default(), share, held: 0, answered: 0, queued, stop }
    }

    /// Adds a message to the next batch. Returns true for the first one since the last [`flush`](Self::flush).
    pub(super) fn send(&mut self, outgoing: Outgoing) -> bool {
        let is_first = self.gathered.is_empty();
        match outgoing {
            Outgoing::Reply(frame) => self.add_reply([frame]),
            Outgoing::List(parts) => self.add_reply(*parts),
            Outgoing::Notify(frame) => {
                self.make_room();
                self.gathered.event_bytes += frame.len();
                self.gathered.add(frame);
            }
            // Only the number of slots matters.
            Outgoing::Held => {
                self.share.leave(1);
                self.held += 1;
                return false;
            }
            Outgoing::Close => self.gathered.close = true,
        }
        is_first
    }

    fn add_reply<const PARTS: usize>(&mut self, parts: [Bytes; PARTS]) {
        self.make_room();
        // The slot is freed before the reply is written: a slow client must not delay others.
        match self.held {
            0 => self.answered += 1,
            _ => self.held -= 1,
        }
        parts.into_iter().for_each(|part| self.gathered.add(part));
        self.gathered.replies += 1;
    }

    fn make_room(&mut self) {
        if self.gathered.remaining() >= MAX_WRITE_BYTES {
            self.enqueue();
        }
    }

    /// Queues the batch, and wakes the connection's task.
    pub(super) fn flush(&mut self) {
        self.enqueue();
        self.queued.wake_writer();
    }

    /// Queues the batch. The connection is closed if too many events wait.
    pub(super) fn enqueue(&mut self) {
        if self.gathered.is_empty() {
            return;
        }
        self.share.leave(std::mem::take(&mut self.answered));
        let batch = std::mem::take(&mut self.gathered);
        if batch.event_bytes > 0 {
            let events = self.queued.event_bytes.fetch_add(batch.event_bytes, Ordering::Relaxed);
            if events + batch.event_bytes > MAX_EVENT_BYTES {
                tracing::warn!(
                    limit = MAX_EVENT_BYTES,
                    "closing a connection: the client does not read its watch events"
                );
                self.stop.cancel();
            }
        }
        self.queued.push(batch);
    }
}
