//! The disk of a running member, with its request queue. It also injects bugs that misreport what is durable.

use std::io::{Cursor, Read};

use zab::quorum::command::DiskRequest;
use zab::quorum::event::{Done, Incoming};
use zab::server::core::Core;
use zab::server::snapshot::SnapshotHead;
use zab::storage::disk_worker::{Completion, DiskWorker};
use zab::storage::{
    DiskStorage, MemoryDisk, Proposals, Retention, SnapshotSink, Storage, StorageError, StorageOptions,
};
use zab::tree::restore::Restoring;
use zk_wire::ids::Zxid;

use super::oracle::Violation;

/// A request to the disk.
pub enum Job {
    Disk(DiskRequest),
    Snapshot(SnapshotHead),
}

/// Snapshots and logs are purged after each snapshot, as with `autopurge.purgeInterval`.
const RETENTION: Retention = Retention { snapshots: 3, min_free_bytes: 0 };
/// The bytes of a snapshot that are written at a time. Small, so that transactions are applied while it is written.
const PART: usize = 256;

/// The failpoints of the disk.
const DISK_BUGS: [&str; 6] = [
    "zookeeper-3642",
    "zookeeper-3911",
    "zookeeper-4643",
    "zookeeper-4646",
    "zookeeper-4785",
    "zookeeper-4882",
];

/// The storage of a running member.
pub struct Drive {
    disk_worker: DiskWorker,
    jobs: Vec<Job>,
    done: Vec<Completion>,
    /// The snapshot in progress.
    snapshot: Option<Box<dyn SnapshotSink>>,
    /// Whether it has just started.
    is_new: bool,
    /// The last transaction that was appended, and the last one that is durable.
    appended: Zxid,
    pub durable: Zxid,
    /// Requests that an injected bug has deferred.
    late: Vec<DiskRequest>,
}

pub fn options() -> StorageOptions {
    StorageOptions { pre_alloc_bytes: 0, ..StorageOptions::default() }
}

impl Drive {
    /// The storage of a member whose log ends here.
    pub fn new(storage: DiskStorage, last: Zxid) -> Self {
        Drive {
            disk_worker: DiskWorker::new(Box::new(storage)),
            jobs: Vec::new(),
            done: Vec::new(),
            snapshot: None,
            is_new: false,
            appended: last,
            durable: last,
            late: Vec::new(),
        }
    }

    pub fn push(&mut self, job: Job) {
        if let Job::Snapshot(_) = job {
            // The previous snapshot gets no more parts.
            self.snapshot = None;
        }
        self.jobs.push(job);
    }

    /// The number of queued jobs.
    pub fn waiting(&self) -> usize {
        self.jobs.len()
    }

    pub fn is_idle(&self) -> bool {
        self.jobs.is_empty()
    }

    /// Whether a write of `currentEpoch` is queued together with transactions.
    pub fn enters_with_transactions(&self) -> bool {
        let waits = |is_it: fn(&Job) -> bool| self.jobs.iter().any(is_it);
        waits(|job| matches!(job, Job::Disk(DiskRequest::SetCurrentEpoch(_))))
            && waits(|job| matches!(job, Job::Disk(DiskRequest::Persist(_))))
    }

    /// Executes all queued jobs. Their transactions are durable only after [`Drive::sync`]. Returns the completions
    /// that an old bug reports before that.
    pub fn write(&mut self, loses: impl FnMut() -> bool) -> Result<Vec<Done>, StorageError> {
        let mut jobs = std::mem::take(&mut self.jobs);
        let mut early = Vec::new();
        self.inject_bug(&mut jobs, &mut early, loses)?;
        for job in jobs {
            match job {
                Job::Disk(request) => self.execute_request(request)?,
                Job::Snapshot(head) => {
                    let storage = self.disk_worker.storage();
                    storage.roll()?;
                    self.durable = self.appended;
                    // Without space there is no snapshot, and the server continues.
                    self.snapshot = storage.snapshot_writer(head.zxid).ok().and_then(|mut sink| {
                        sink.begin(&head.sessions, &head.acls).ok()?;
                        Some(sink)
                    });
                    self.is_new = self.snapshot.is_some();
                }
            }
        }
        Ok(early)
    }

    fn execute_request(&mut self, request: DiskRequest) -> Result<(), StorageError> {
        let appended = match &request {
            DiskRequest::Persist(entry) => Some(entry.zxid()),
            _ => None,
        };
        match request {
            // A crash in between may leave either the old log or the new state.
            DiskRequest::TruncateLog(zxid) => self.durable = self.durable.min(zxid),
            DiskRequest::Install(..) => self.durable = Zxid::ZERO,
            _ => {}
        }
        self.disk_worker.execute_request(request, &mut self.done)?;
        match appended {
            Some(zxid) => self.appended = zxid,
            // Every other request first syncs the appended transactions.
            None => self.durable = self.appended,
        }
        if let Some(Done::LogTruncated(zxid) | Done::Installed(zxid)) = self.done.last().map(|one| one.done) {
            self.appended = zxid;
            self.durable = zxid;
        }
        Ok(())
    }

    /// Makes everything durable that [`Drive::write`] has executed, and returns the completions.
    pub fn sync(&mut self) -> Result<Vec<Completion>, StorageError> {
        self.disk_worker.sync(&mut self.done)?;
        self.durable = self.appended;
        Ok(std::mem::take(&mut self.done))
    }

    /// The transactions in the log, for learners.
    pub fn proposals(&mut self) -> Proposals {
        self.disk_worker.storage().proposals()
    }

    /// Whether a snapshot has started since the last call.
    pub fn begins_snapshot(&mut self) -> bool {
        std::mem::take(&mut self.is_new)
    }

    /// Writes the next part of the current snapshot. Returns whether there is more to write.
    pub fn write_snapshot(&mut self, core: &mut Core) -> Result<bool, Violation> {
        let Some(mut sink) = self.snapshot.take() else { return Ok(false) };
        let Some(part) = core.snapshot_part(PART) else {
            self.snapshot = core.has_snapshot().then_some(sink);
            return Ok(self.snapshot.is_some());
        };
        if sink.encoded(&part.nodes).is_err() {
            core.abandon_snapshot();
            return Ok(false);
        }
        match part.end {
            None => self.snapshot = Some(sink),
            // A zxid with counter 0 is not a transaction.
            Some((last, _)) if last > self.durable && last.counter() > 0 => {
                return Err(format!("Snapshots: one has {last}, and the log ends at {}", self.durable));
            }
            Some(end) => {
                if sink.finish(Some(end), end.0).is_ok() {
                    // A failing disk also fails the writes of the log.
                    let _ = self.disk_worker.storage().purger().purge(RETENTION);
                }
            }
        }
        Ok(self.snapshot.is_some())
    }

    /// Injects the active bug, if any: changes the disk's requests and completions.
    fn inject_bug(
        &mut self,
        jobs: &mut Vec<Job>,
        early: &mut Vec<Done>,
        mut loses: impl FnMut() -> bool,
    ) -> Result<(), StorageError> {
        let is_enter = |job: &Job| matches!(job, Job::Disk(DiskRequest::SetCurrentEpoch(_)));
        let is_append = |job: &Job| matches!(job, Job::Disk(DiskRequest::Persist(_)));
        match DISK_BUGS.into_iter().find(|name| failpoints::is_active(name)) {
            Some("zookeeper-4643") => jobs.sort_by_key(|job| !is_enter(job)),
            Some("zookeeper-3911") if jobs.iter().any(is_enter) => {
                jobs.sort_by_key(|job| !is_enter(job));
                early.extend(jobs.iter().filter_map(|job| match job {
                    Job::Disk(DiskRequest::SetCurrentEpoch(epoch)) => Some(Done::CurrentEpochSet(*epoch)),
                    _ => None,
                }));
            }
            Some("zookeeper-4646") => {
                early.extend(jobs.iter().filter_map(|job| match job {
                    Job::Disk(DiskRequest::Persist(entry)) => Some(Done::Logged(entry.zxid())),
                    _ => None,
                }));
            }
            Some("zookeeper-4785") if jobs.iter().any(is_enter) => {
                // They are written with the next batch.
                let (late, now) = std::mem::take(jobs).into_iter().partition(is_append);
                *jobs = now;
                self.jobs = late;
            }
            Some("zookeeper-4882") => jobs.retain(|job| {
                let is_lost = is_append(job) && loses();
                if let (true, Job::Disk(DiskRequest::Persist(entry))) = (is_lost, job) {
                    early.push(Done::Logged(entry.zxid()));
                }
                !is_lost
            }),
            Some("zookeeper-3642") => self.defer_snapshots(jobs)?,
            _ => {}
        }
        Ok(())
    }

    /// Defers the installation of a snapshot until `NEWLEADER`. Until then it is only in memory.
    fn defer_snapshots(&mut self, jobs: &mut Vec<Job>) -> Result<(), StorageError> {
        for job in std::mem::take(jobs) {
            match job {
                Job::Disk(DiskRequest::Install(zxid, mut image, old)) => {
                    let mut bytes = Vec::new();
                    let mut tree = Restoring::default();
                    if image.read_to_end(&mut bytes).is_err() {
                        self.done.push(Done::NotInstalled(zxid).into());
                        continue;
                    }
                    let (mut elsewhere, _) =
                        MemoryDisk::new().storage(options(), &mut Restoring::default())?;
                    elsewhere.install(zxid, &mut Cursor::new(&bytes), old, &mut tree)?;
                    let tree = Some(Box::new(tree.finish().0));
                    self.done.push(Completion { done: Done::Installed(zxid), tree });
                    self.late = vec![DiskRequest::Install(zxid, Incoming(Box::new(Cursor::new(bytes))), old)];
                }
                Job::Disk(DiskRequest::SetCurrentEpoch(epoch)) => {
                    for late in std::mem::take(&mut self.late) {
                        self.execute_request(late)?;
                        self.done.pop();
                    }
                    jobs.push(Job::Disk(DiskRequest::SetCurrentEpoch(epoch)));
                }
                Job::Disk(DiskRequest::Flush) => {
                    // The link has broken in between.
                    self.late.clear();
                    jobs.push(Job::Disk(DiskRequest::Flush));
                }
                other => jobs.push(other),
            }
        }
        Ok(())
    }
}
