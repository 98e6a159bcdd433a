//! A directory of backups, each in a subdirectory named by its time. Nothing else in it is changed.

use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail};
use jiff::Timestamp;
use jiff::civil::DateTime;
use zab::storage::{Archive, Backup};

use super::line::{Line, Lines};

/// The name of a backup. Names sort by time.
const NAME: &str = "%Y%m%dT%H%M%SZ";

/// Calls `make` with a new subdirectory. If it succeeds, deletes the oldest backups so that `keep` remain.
pub(super) fn add(
    dir: &Path,
    keep: usize,
    lines: &mut Lines,
    make: impl FnOnce(&Path) -> anyhow::Result<Backup>,
) -> anyhow::Result<Backup> {
    let lock = fs::create_dir_all(dir).and_then(|()| File::create(dir.join("zoobridge.lock")));
    let lock = lock.with_context(|| format!("cannot write to {}", dir.display()))?;
    // Other errors mean that the file system has no locks.
    if let Err(TryLockError::WouldBlock) = lock.try_lock() {
        bail!("another backup is being written to {}", dir.display());
    }
    let (older, incomplete) = subdirectories(dir)?;
    // Failed backups must not fill the volume.
    remove(&incomplete, lines)?;
    let new = dir.join(Timestamp::now().strftime(NAME).to_string());
    let made = make(&new)?;
    lines.print(&Line::of("created").with("path", new.display().to_string()))?;
    remove(&older[..(older.len() + 1).saturating_sub(keep)], lines)?;
    Ok(made)
}

/// Prints the complete backups, oldest first.
pub(super) fn list(dir: &Path, lines: &mut Lines) -> anyhow::Result<()> {
    let (complete, _) = subdirectories(dir)?;
    complete
        .iter()
        .try_for_each(|path| lines.print(&Line::of("backup").with("path", path.display().to_string())))
}

/// The complete backups and the incomplete ones, oldest first.
fn subdirectories(dir: &Path) -> anyhow::Result<(Vec<PathBuf>, Vec<PathBuf>)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).with_context(|| format!("cannot list {}", dir.display()))? {
        let entry = entry?;
        if entry.file_type()?.is_dir()
            && DateTime::strptime(NAME, entry.file_name().as_encoded_bytes()).is_ok()
        {
            found.push(entry.path());
        }
    }
    found.sort();
    Ok(found.into_iter().partition(|path| Archive::has_manifest(path)))
}

fn remove(backups: &[PathBuf], lines: &mut Lines) -> anyhow::Result<()> {
    for path in backups {
        fs::remove_dir_all(path).with_context(|| format!("cannot delete {}", path.display()))?;
        lines.print(&Line::of("deleted").with("path", path.display().to_string()))?;
    }
    Ok(())
}
