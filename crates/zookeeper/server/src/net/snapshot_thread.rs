//! Writes a snapshot while the server serves clients. The driver hands out parts at a limited rate. A thread with low
//! priority writes them, and then deletes snapshots and logs that are not needed any more.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle};
use std::time::Instant;

use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;
use tokio::sync::oneshot;
use zk_wire::digest::TxnDigest;
use zk_wire::ids::Zxid;

use super::log_thread::LogRequest;
use super::report::SharedCounters;
use super::snapshot_pace::{Load, PART_BYTES, PARTS_AHEAD, Pace};
use crate::server::core::Core;
use crate::server::snapshot::{SnapshotHead, SnapshotPart};
use crate::storage::{Retention, SnapshotSink, StorageError};
use crate::tree::Tree;
use crate::tree::walk::Walk;

/// The operator's settings for snapshots.
#[derive(Debug, Clone, Copy)]
pub struct SnapshotOptions {
    /// How many snapshots are kept.
    pub retention: Retention,
    /// `snapshot.maxKbPerSecond`, in bytes; 0 is no limit.
    pub bytes_per_second: u64,
    /// `snapSizeLimitInKb`, in bytes: the maximum that is logged between two snapshots; 0 is no limit.
    pub logged_bytes: u64,
}

impl SnapshotOptions {
    /// The number of logged bytes after which the snapshot after `zxid` is due: between half the limit and the limit
    /// (`SyncRequestProcessor.shouldSnapshot`).
    #[must_use]
    pub fn due_after(&self, zxid: Zxid) -> u64 {
        match self.logged_bytes / 2 {
            0 => u64::MAX,
            half => half + zxid.0.unsigned_abs().wrapping_mul(SPREAD) % half,
        }
    }
}

/// A snapshot in progress.
#[derive(Debug)]
pub struct SnapshotThread {
    /// `None` after the last part.
    parts: Option<mpsc::Sender<SnapshotPart>>,
    pace: Pace,
    thread: JoinHandle<()>,
}

impl SnapshotThread {
    /// Rolls the log, and starts a writer thread. `before` is the previous thread, which may still run.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn begin(
        head: SnapshotHead,
        log: &mpsc::UnboundedSender<LogRequest>,
        options: SnapshotOptions,
        tally: Arc<SharedCounters>,
        before: Option<SnapshotThread>,
    ) -> io::Result<Self> {
        let (opened, opening) = oneshot::channel();
        // If the log thread has ended, the new thread notices that.
        let _ = log.send(LogRequest::BeginSnapshot(head.zxid, opened));
        let (parts, written) = mpsc::channel(PARTS_AHEAD);
        let pace = Pace::new(Instant::now(), options.bytes_per_second, tally.logged_bytes());
        let thread = thread::Builder::new().name("zab-snapshot".to_owned()).spawn(move || {
            lower_priority();
            if let Some(before) = before {
                before.end();
            }
            let Ok((sink, purger)) = opening.blocking_recv() else { return };
            run(sink, &head, written, &tally);
            if let Err(error) = purger.purge(options.retention) {
                tracing::warn!(error = &error as &dyn Error, "cannot delete old snapshots and logs");
            }
        })?;
        Ok(SnapshotThread { parts: Some(parts), pace, thread })
    }

    /// When to call [`feed`](Self::feed) next; `None` after the last part.
    pub fn due(&self) -> Option<Instant> {
        self.parts.as_ref().map(|_| self.pace.next())
    }

    /// Sends the parts that are due, while the thread's queue has room.
    pub fn feed(&mut self, core: &mut Core, load: Load) {
        self.pace.advance(Instant::now(), load, || hand_over(&mut self.parts, core));
    }

    /// Abandons the snapshot if parts are missing, and waits for the thread.
    pub fn end(mut self) {
        self.parts = None;
        // If the thread has panicked, there is no snapshot.
        let _ = self.thread.join();
    }
}

/// Sends one part. Returns false if the thread's queue is full, the last part waits for the log, or it needs no more.
fn hand_over(sender: &mut Option<mpsc::Sender<SnapshotPart>>, core: &mut Core) -> bool {
    let Some(parts) = sender.take() else { return false };
    match parts.try_reserve_owned() {
        Ok(permit) => {
            let Some(part) = core.snapshot_part(PART_BYTES) else {
                *sender = core.has_snapshot().then(|| permit.release());
                return false;
            };
            let is_last = part.end.is_some();
            let parts = permit.send(part);
            *sender = (!is_last).then_some(parts);
            !is_last
        }
        Err(TrySendError::Full(parts)) => {
            *sender = Some(parts);
            false
        }
        Err(TrySendError::Closed(_)) => {
            core.abandon_snapshot();
            false
        }
    }
}

fn run(
    sink: Box<dyn SnapshotSink>,
    head: &SnapshotHead,
    parts: mpsc::Receiver<SnapshotPart>,
    tally: &SharedCounters,
) {
    let began = Instant::now();
    let zxid = head.zxid;
    match write_parts(sink, head, parts) {
        Ok(Some(last)) => {
            tally.snapshots.add(began.elapsed());
            tracing::info!(%zxid, %last, "wrote a snapshot");
        }
        Ok(None) => tracing::info!(%zxid, "abandoned a snapshot"),
        Err(error) => {
            tally.snapshot_errors.fetch_add(1, Ordering::Relaxed);
            tracing::error!(%zxid, error = &error as &dyn Error, "cannot write a snapshot");
        }
    }
}

/// Writes all parts. Returns the last transaction in the snapshot; `None` if parts are missing.
fn write_parts(
    mut sink: Box<dyn SnapshotSink>,
    head: &SnapshotHead,
    mut parts: mpsc::Receiver<SnapshotPart>,
) -> Result<Option<Zxid>, StorageError> {
    sink.begin(&head.sessions, &head.acls)?;
    while let Some(part) = parts.blocking_recv() {
        sink.encoded(&part.nodes)?;
        if let Some(end) = part.end {
            sink.finish(Some(end), end.0)?;
            return Ok(Some(end.0));
        }
    }
    Ok(None)
}

/// Writes a snapshot of a tree that does not change in the meantime.
///
/// # Errors
/// The file cannot be written. There is then no snapshot.
pub fn write_snapshot(sink: Box<dyn SnapshotSink>, tree: &Tree) -> Result<(), StorageError> {
    UnfinishedSnapshot::of(tree, sink)?.finish()
}

/// A snapshot that has all znodes, but is not durable and does not have its name yet. Dropping it removes the file.
pub(crate) struct UnfinishedSnapshot {
    sink: Box<dyn SnapshotSink>,
    end: (Zxid, TxnDigest),
}

impl UnfinishedSnapshot {
    pub(crate) fn of(tree: &Tree, mut sink: Box<dyn SnapshotSink>) -> Result<Self, StorageError> {
        let head = SnapshotHead::of(tree);
        sink.begin(&head.sessions, &head.acls)?;
        let mut walk = Walk::default();
        loop {
            let part = SnapshotPart::next(&mut walk, tree, PART_BYTES);
            sink.encoded(&part.nodes)?;
            if let Some(end) = part.end {
                return Ok(UnfinishedSnapshot { sink, end });
            }
        }
    }

    pub(crate) fn finish(self) -> Result<(), StorageError> {
        self.sink.finish(Some(self.end), self.end.0)
    }
}

/// Lowers the priority of this thread, so that clients come first. If the system refuses that, the snapshot is written
/// anyway.
fn lower_priority() {
    // Other systems would lower the priority of the whole process.
    if cfg!(target_os = "linux") {
        let _ = rustix::process::setpriority_process(None, NICENESS);
    }
}

/// On Linux each thread has its own value.
const NICENESS: i32 = 10;
/// 2^64 divided by the golden ratio: it spreads successive zxids evenly.
const SPREAD: u64 = 0x9e37_79b9_7f4a_7c15;
