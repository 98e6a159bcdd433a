//! A disk on which archives ([`super::aside`]) give way: an operation that fails for lack of space deletes one and is
//! retried. A sync is never retried, because the kernel may have dropped the data.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::aside::{self, AsideReason};
use super::directory::Directories;
use super::disk::{Disk, DiskFile, Files, Space};

/// The kinds that give way, in this order.
const FOR_A_WRITE: &[&[AsideReason]] =
    &[&[AsideReason::Replaced], &[AsideReason::Truncated, AsideReason::Unverified]];
/// A log works without preallocation.
const FOR_PREALLOCATION: &[&[AsideReason]] = &[&[AsideReason::Replaced]];

const FREE_SPACE: &str = "to delete old snapshots and logs, set autopurge.purgeInterval=1 and restart; if that is \
                          set, grow the volume";

/// The disk of a server with these directories.
#[derive(Debug, Clone)]
pub(super) struct Reclaiming {
    disk: Arc<dyn Disk>,
    /// Locked while an archive is deleted, since the log and a snapshot may run out of space together.
    directories: Arc<Mutex<Directories>>,
}

impl Reclaiming {
    pub(super) fn new(disk: Arc<dyn Disk>, directories: Directories) -> Self {
        Reclaiming { disk, directories: Arc::new(Mutex::new(directories)) }
    }

    fn retrying<T>(
        &self,
        path: &Path,
        kinds: &[&[AsideReason]],
        mut operation: impl FnMut() -> io::Result<T>,
    ) -> io::Result<T> {
        let is_full =
            |error: &io::Error| matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        match operation() {
            Err(error) if is_full(&error) => {}
            result => return result,
        }
        let files = Files::new(Arc::clone(&self.disk));
        let directories = self.directories.lock().unwrap_or_else(PoisonError::into_inner);
        loop {
            let error = match operation() {
                Err(error) if is_full(&error) => error,
                result => return result,
            };
            match aside::delete_oldest(&files, &directories, kinds, path) {
                Ok(true) => {}
                Ok(false) => return Err(with_remedy(error, &files, &directories)),
                Err(cause) => {
                    tracing::warn!(error = &cause as &dyn std::error::Error, "cannot delete an archive");
                    return Err(error);
                }
            }
        }
    }

    fn file(&self, file: Box<dyn DiskFile>, path: &Path) -> Box<dyn DiskFile> {
        Box::new(ReclaimingFile { file, path: path.to_owned(), disk: self.clone() })
    }
}

fn with_remedy(error: io::Error, files: &Files, directories: &Directories) -> io::Error {
    let kept = aside::diverged(files, directories).unwrap_or_default();
    if kept.is_empty() {
        return io::Error::new(error.kind(), format!("{error}; {FREE_SPACE}"));
    }
    let kept: Vec<String> = kept.iter().map(|path| path.display().to_string()).collect();
    let advice =
        "may have writes that the ensemble lacks, so the server does not delete them: move them away";
    io::Error::new(error.kind(), format!("{error}; {FREE_SPACE}; the archives {} {advice}", kept.join(", ")))
}

impl Disk for Reclaiming {
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.retrying(path, FOR_A_WRITE, || self.disk.create_dir(path))
    }

    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_dir(path)
    }

    fn exists(&self, path: &Path) -> bool {
        self.disk.exists(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }

    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.file(self.retrying(path, FOR_A_WRITE, || self.disk.create(path))?, path))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.file(self.disk.open(path)?, path))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.disk.open_to_read(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.retrying(to, FOR_A_WRITE, || self.disk.rename(from, to))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.disk.remove(path)
    }

    fn remove_slowly(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_slowly(path)
    }

    fn deallocate_zeros(&self, path: &Path, from: u64) -> io::Result<()> {
        self.disk.deallocate_zeros(path, from)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        self.disk.space(dir)
    }

    fn lock(&self, path: &Path) -> io::Result<Box<dyn Send>> {
        self.disk.lock(path)
    }
}

struct ReclaimingFile {
    file: Box<dyn DiskFile>,
    path: PathBuf,
    disk: Reclaiming,
}

impl DiskFile for ReclaimingFile {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        self.file.read_at(buffer, offset)
    }

    fn write_at(&mut self, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.disk.retrying(&self.path, FOR_A_WRITE, || self.file.write_at(bytes, offset))
    }

    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn truncate(&mut self, len: u64) -> io::Result<()> {
        self.file.truncate(len)
    }

    fn allocate(&mut self, len: u64) -> io::Result<()> {
        self.disk.retrying(&self.path, FOR_PREALLOCATION, || self.file.allocate(len))
    }

    fn sync(&mut self) -> io::Result<()> {
        self.file.sync()
    }
}
