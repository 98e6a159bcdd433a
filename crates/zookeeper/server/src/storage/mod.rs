//! Snapshots and transaction logs, byte-compatible with Apache ZooKeeper's files.
//!
//! ```text
//!   core ──append, sync, roll, purge──▶ Storage ──▶ log.<first zxid>      Adler32 per record, pre-allocated
//!   snapshot thread ──node, finish────▶ SnapshotSink ──▶ snapshot.<zxid>  tmp., fsync, rename, fsync
//!   start: Restore ◀── newest valid snapshot, then each transaction after it ◀── recovery
//! ```
//!
//! [`DiskStorage`] accesses its files through a [`Disk`]. The simulator runs the same code on a [`MemoryDisk`], which
//! loses unsynced data in a crash. So the simulator's results apply to both.
//!
//! Invariants: truncation point ≤ durable ≤ appended, and snapshot ≤ last transaction. A snapshot may be ahead of
//! the log if a leader has sent it, another server has written it, or `forceSync` is off; recovery then ends at the
//! snapshot.
//!
//! Recovery guarantees: it loses only a tail that no [`Storage::sync`] covered, it logs what it truncated, and it
//! refuses to start on anything that looks like data loss. Upstream: `FileTxnSnapLog`.

mod archive;
mod aside;
mod backup;
mod backup_restore;
mod claim;
mod complete;
mod continuity;
mod directory;
mod disk;
mod disk_storage;
pub mod disk_worker;
mod epochs;
mod error;
mod held;
mod install;
mod lineage;
mod log_entry;
mod log_file;
mod log_writer;
mod members;
mod memory;
mod notes;
mod origin;
mod os_disk;
mod proposals;
mod purge;
mod reclaim;
mod record;
mod recovery;
mod repeats;
mod search;
mod session_ends;
mod slow_removal;
mod snapshot;
mod stopped;
mod tar;
mod truncate;
mod unfinished;
mod verify;

#[cfg(test)]
mod tests;

use std::io::Read;

use bytes::Bytes;
use zk_wire::acl::Acl;
use zk_wire::digest::TxnDigest;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{DEFAULT_MAX_BUFFER, extended_limit};
use zk_wire::stat::StatPersisted;
use zk_wire::txn::LoggedTxn;

use crate::quorum::command::OldData;
use crate::quorum::members::Members;
use crate::quorum::record::Record;

pub use archive::{Archive, ArchiveError, ArchiveFile, ArchiveLogEnd, ArchiveRecord, Moment};
pub use backup::{Backup, BackupError, BackupFile, Depth};
pub use backup_restore::{RestoreTarget, unpack};
pub use disk::{Disk, DiskFile, Space};
pub use disk_storage::DiskStorage;
pub use error::{Operation, RestoreError, StorageError};
pub use lineage::Lineage;
pub use memory::{MemoryDisk, Strike};
pub use origin::Recovery;
pub use os_disk::OsDisk;
pub use proposals::Proposals;
pub use purge::{Purger, Retention};
pub use stopped::Stopped;
pub use verify::{Checked, Verdict, Verified};
pub use zk_wire::snap_stream::SnapshotCompression;

/// Stores transactions and snapshots. All methods block; one thread owns it.
///
/// After an error of [`append`](Self::append), [`sync`](Self::sync) or [`roll`](Self::roll) the state of the disk is
/// unknown (a failed fsync must not be retried), so these then fail permanently with [`StorageError::Failed`].
pub trait Storage: Send {
    /// Appends one encoded [`LoggedTxn`]; durable only after [`sync`](Self::sync).
    ///
    /// # Errors
    /// [`StorageError::EntryTooLong`] leaves the log as it was; any other error is fatal.
    fn append(&mut self, zxid: Zxid, entry: &[u8]) -> Result<(), StorageError>;

    /// Makes everything appended durable: one fdatasync, and for a new file one fsync of the directory.
    /// Costs nothing if nothing was appended.
    ///
    /// # Errors
    /// Any error is fatal.
    fn sync(&mut self) -> Result<(), StorageError>;

    /// Starts a new log file at the next append, called when a snapshot starts. What was appended before is
    /// made durable first, so only the last log can ever be torn.
    ///
    /// # Errors
    /// Any error is fatal.
    fn roll(&mut self) -> Result<(), StorageError>;

    /// Puts back the files that the next start needs, if somebody has deleted them. Call it often. It
    /// logs what it does, and what fails.
    fn put_back_deleted_files(&mut self);

    /// Does that a last time, after the last sync, and notes what the next start must find.
    fn close(&mut self) {
        self.put_back_deleted_files();
    }

    /// A writer of `snapshot.<zxid>`, which another thread may use while this one appends.
    ///
    /// # Errors
    /// The file cannot be created.
    fn snapshot_writer(&self, zxid: Zxid) -> Result<Box<dyn SnapshotSink>, StorageError>;

    /// A handle that deletes old files. Another thread may use it while this one appends: removing a large file is
    /// slow.
    fn purger(&self) -> Purger;

    /// The logs, for another thread that reads them while this one appends.
    fn proposals(&self) -> Proposals;

    /// Drops every transaction after `zxid`, then recovers into `restore`, which must be empty. This is what a learner
    /// does on TRUNC (`FileTxnLog.truncate`). The dropped data are set aside.
    ///
    /// # Errors
    /// [`StorageError::NoSuchTxn`] changes nothing. After any other error the server must exit; the next start recovers
    /// with or without the dropped transactions.
    fn truncate(&mut self, zxid: Zxid, restore: &mut dyn Restore) -> Result<(), StorageError>;

    /// Replaces all data with `incoming`, a snapshot of another member's tree whose last transaction is `zxid`, and passes
    /// it to `restore`, which must be empty. This is what a learner does on SNAP. The snapshot is read as it arrives; a
    /// read error means that the transfer will not complete. The old data are set aside.
    ///
    /// # Errors
    /// [`StorageError::BadImage`] changes nothing. After any other error the server must exit; the next start has the
    /// old data or the new.
    fn install(
        &mut self,
        zxid: Zxid,
        incoming: &mut dyn Read,
        old: OldData,
        restore: &mut dyn Restore,
    ) -> Result<(), StorageError>;

    /// Writes `acceptedEpoch`, durably.
    ///
    /// # Errors
    /// The server must exit.
    fn accept(&mut self, epoch: u32) -> Result<(), StorageError>;

    /// Writes `currentEpoch`, durably. Sync the log first.
    ///
    /// # Errors
    /// The server must exit.
    fn set_current_epoch(&mut self, epoch: u32) -> Result<(), StorageError>;

    /// Saves the configuration of the ensemble for the next start, durably.
    ///
    /// # Errors
    /// The server must exit.
    fn save_members(&mut self, members: &Members) -> Result<(), StorageError>;

    /// Writes the record of this member, durably.
    ///
    /// # Errors
    /// The server must exit.
    fn record(&mut self, record: &Record) -> Result<(), StorageError>;
}

/// Writes one snapshot: [`begin`](Self::begin) once, [`node`](Self::node) for each znode, parents first, then
/// [`finish`](Self::finish). Dropped without `finish` it leaves nothing.
pub trait SnapshotSink: Send {
    /// Writes the sessions with their timeouts in milliseconds, and the ACLs by id.
    ///
    /// # Errors
    /// Writing failed.
    fn begin(&mut self, sessions: &[(SessionId, i32)], acls: &[(i64, Vec<Acl>)]) -> Result<(), StorageError>;

    /// Writes one znode; the root's path is "".
    ///
    /// # Errors
    /// Writing failed.
    fn node(
        &mut self,
        path: &str,
        data: Option<&[u8]>,
        acl: i64,
        stat: &StatPersisted,
    ) -> Result<(), StorageError>;

    /// Writes znodes as [`zk_wire::snapshot::write_node`] encodes them.
    ///
    /// # Errors
    /// Writing failed.
    fn encoded(&mut self, nodes: &[u8]) -> Result<(), StorageError>;

    /// Writes the tail, makes the file durable and gives it its name: fsync, rename, fsync of the directory.
    /// `last_zxid` is the last transaction whose effects the file may hold.
    ///
    /// # Errors
    /// The snapshot is not created, and existing files are unchanged.
    fn finish(
        self: Box<Self>,
        digest: Option<(Zxid, TxnDigest)>,
        last_zxid: Zxid,
    ) -> Result<(), StorageError>;
}

/// Receives the state at startup: first the newest valid snapshot, then every later transaction in order.
///
/// Without a snapshot only [`txn`](Self::txn) is called, so the receiver must start as an empty tree.
pub trait Restore {
    /// A session of the snapshot.
    fn session(&mut self, id: SessionId, timeout_ms: i32);

    /// An ACL of the snapshot. Fuzzy snapshots may refer to ids that are not in it.
    fn acl(&mut self, id: i64, acl: Vec<Acl>);

    /// A znode of the snapshot, after its parent; the root's path is "".
    ///
    /// # Errors
    /// The znode is invalid; recovery aborts.
    fn node(
        &mut self,
        path: &str,
        data: Option<Bytes>,
        acl: i64,
        stat: StatPersisted,
    ) -> Result<(), RestoreError>;

    /// The end of the snapshot named `zxid`. The digest, if there is a comparable one, is that of the tree after the
    /// accompanying zxid, which is at least `zxid` and may not have been replayed yet.
    ///
    /// # Errors
    /// The snapshot as a whole is invalid; recovery aborts.
    fn snapshot_end(&mut self, zxid: Zxid, digest: Option<(Zxid, TxnDigest)>) -> Result<(), RestoreError>;

    /// A logged transaction. Its effects may be in a fuzzy snapshot already, and a zxid may come twice
    /// (an undecodable request reuses the last one).
    ///
    /// # Errors
    /// It cannot be applied; recovery aborts.
    fn txn(&mut self, txn: LoggedTxn) -> Result<(), RestoreError>;
}

/// The settings of the storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StorageOptions {
    /// `preAllocSize`: logs grow by this many bytes of zeros; 0 disables preallocation.
    pub pre_alloc_bytes: u64,
    /// `forceSync`: whether [`Storage::sync`] waits for the disk. Snapshots always do.
    pub force_sync: bool,
    /// `txnLogSizeLimitInKb`, in bytes: the log is rolled when it exceeds this size.
    pub txn_log_size_limit: Option<u64>,
    /// `jute.maxbuffer`. Entries and fields of up to twice as many bytes are accepted, as in Apache ZooKeeper
    /// (`jute.maxbuffer.extrasize`).
    pub jute_max_buffer: usize,
    /// `snapshot.compression.method`: how snapshots are written; every method can be read.
    pub snapshot_compression: SnapshotCompression,
    /// `snapshot.trust.empty`: whether logs may be replayed without a snapshot, wherever they start.
    pub trust_empty: bool,
    /// `autopurge.snapRetainCount`.
    pub retained: usize,
    /// Whether older snapshots than these, and their logs, are deleted when space runs low.
    pub purges_for_space: bool,
}

impl Default for StorageOptions {
    fn default() -> Self {
        StorageOptions {
            pre_alloc_bytes: 64 << 20,
            force_sync: true,
            txn_log_size_limit: None,
            jute_max_buffer: DEFAULT_MAX_BUFFER,
            snapshot_compression: SnapshotCompression::Plain,
            trust_empty: false,
            retained: 3,
            purges_for_space: false,
        }
    }
}

impl StorageOptions {
    /// The longest entry, string or buffer, in bytes.
    fn entry_limit(&self) -> usize {
        extended_limit(self.jute_max_buffer)
    }
}
