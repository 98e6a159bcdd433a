//! Purges old snapshots and logs (`PurgeTxnLog`, `DatadirCleanupManager`).

use tracing::{info, warn};
use zk_wire::snap_stream::SnapshotCompression;

use super::aside::purge_superseded;
use super::directory::{Directories, ZxidFile};
use super::disk::Files;
use super::error::StorageError;
use super::recovery::from_base;
use super::snapshot::{check_snapshot, looks_complete};

/// How many files are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Retention {
    /// `autopurge.snapRetainCount`: how many of the newest snapshots are kept; at least three.
    pub snapshots: usize,
    /// `autopurge.minFreeSpaceInMb`, in bytes: with less than this free, only the newest fully valid snapshot is kept.
    /// 0 disables this.
    pub min_free_bytes: u64,
}

/// Deletes obsolete files; another thread may use it while the storage appends.
#[derive(Debug, Clone)]
pub struct Purger {
    pub(super) files: Files,
    pub(super) directories: Directories,
    /// The maximum size of a snapshot item, in bytes.
    pub(super) limit: usize,
}

impl Purger {
    /// Keeps the newest valid snapshots, all invalid ones among them, and every log that the oldest of them needs. With
    /// fewer valid snapshots than are to be kept, nothing is deleted; if the disk is then still too full, only the
    /// newest valid snapshot is kept. Archives of superseded data are deleted like snapshots that are older than all.
    ///
    /// # Errors
    /// A file cannot be read or removed; what is left is consistent.
    pub fn purge(&self, retention: Retention) -> Result<(), StorageError> {
        self.apply_retention(retention.snapshots.max(MIN_RETAIN), &|file| self.looks_valid(file))?;
        self.free_space(retention)
    }

    /// Like [`purge`](Self::purge), but reads the retained snapshots in full. None has just been written, so all that
    /// look valid may be corrupt, and recovery may have used an older one.
    pub(crate) fn purge_at_startup(&self, retention: Retention) -> Result<(), StorageError> {
        let retain = retention.snapshots.max(MIN_RETAIN);
        if self.directories.snapshots(&self.files)?.len() > retain {
            self.apply_retention(retain, &|file| self.is_valid(file))?;
        }
        self.free_space(retention)
    }

    fn free_space(&self, retention: Retention) -> Result<(), StorageError> {
        if self.is_full(retention.min_free_bytes)? {
            purge_superseded(&self.files, &self.directories)?;
        }
        if !self.is_full(retention.min_free_bytes)? {
            return Ok(());
        }
        warn!(
            below_bytes = retention.min_free_bytes,
            "the disk is almost full: only the newest snapshot is kept, with the logs that it needs"
        );
        self.apply_retention(1, &|file| self.is_valid(file))
    }

    fn is_full(&self, min_free_bytes: u64) -> Result<bool, StorageError> {
        let Directories { snapshots, logs } = &self.directories;
        Ok(min_free_bytes > 0
            && (self.files.space(snapshots)?.free < min_free_bytes
                || self.files.space(logs)?.free < min_free_bytes))
    }

    /// Deletes snapshots first: leftover logs are harmless.
    fn apply_retention(
        &self,
        retain: usize,
        is_valid: &dyn Fn(&ZxidFile) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let snapshots = self.directories.snapshots(&self.files)?;
        let Some(oldest) = oldest_kept(&snapshots, retain, is_valid)? else {
            return Ok(());
        };
        // The retained files must be durable before any file is deleted.
        self.files.sync_dir(&self.directories.snapshots)?;
        purge_superseded(&self.files, &self.directories)?;
        let superfluous = snapshots.iter().filter(|file| file.zxid < oldest.zxid);
        self.remove(superfluous)?;
        self.files.sync_dir(&self.directories.snapshots)?;
        let logs = self.directories.logs(&self.files)?;
        let needed = from_base(&logs, Some(oldest.zxid)).len();
        self.remove(logs[..logs.len() - needed].iter())?;
        self.files.sync_dir(&self.directories.logs)
    }

    fn remove<'a>(&self, superfluous: impl Iterator<Item = &'a ZxidFile>) -> Result<(), StorageError> {
        for file in superfluous {
            info!(path = %file.path.display(), "purging");
            self.files.remove_slowly(&file.path)?;
        }
        Ok(())
    }

    fn is_valid(&self, file: &ZxidFile) -> Result<bool, StorageError> {
        Ok(check_snapshot(&self.files, file, self.limit)?.is_ok())
    }

    /// An uncompressed file can be checked cheaply by its trailer; a compressed one cannot.
    fn looks_valid(&self, file: &ZxidFile) -> Result<bool, StorageError> {
        match file.compression {
            SnapshotCompression::Plain => looks_complete(&self.files, &file.path),
            _ => self.is_valid(file),
        }
    }
}

/// The oldest snapshot to keep; `None` if fewer than `retain` are valid.
fn oldest_kept<'a>(
    newest_first: &'a [ZxidFile],
    retain: usize,
    is_valid: &dyn Fn(&ZxidFile) -> Result<bool, StorageError>,
) -> Result<Option<&'a ZxidFile>, StorageError> {
    let mut valid = 0;
    for file in newest_first {
        if is_valid(file)? {
            valid += 1;
        }
        if valid == retain {
            return Ok(Some(file));
        }
    }
    Ok(None)
}

/// `DatadirCleanupManager` and `PurgeTxnLog` reject a lower count.
const MIN_RETAIN: usize = 3;
