//! The znode that tells clients which transactions each `restore --end-sessions` has discarded.
//!
//! It has one line for each restore, `LAST RESUMED`: the last zxid of the backup, and the start of the first epoch
//! after the restore. The tool writes `LAST`, which is equal on all members. The first leader completes the line.

use zk_wire::ids::Zxid;

use crate::tree::Tree;

pub(crate) const PATH: &str = "/zookeeper/restores";

/// The data of the znode after a restore of a backup that ends with `last`.
pub(crate) fn begun(tree: &Tree, last: Zxid) -> String {
    let complete = text(tree).rfind('\n').map_or(0, |end| end + 1);
    format!("{}{last}", &text(tree)[..complete])
}

/// The data that the leader of this epoch must write, if it is the first one after a restore.
pub(crate) fn completed(tree: &Tree, epoch: u32) -> Option<String> {
    is_pending(tree).then(|| format!("{} {}\n", text(tree), Zxid::new(epoch, 0)))
}

/// The minimum epoch of the first leader after a restore: the seconds since 2025.
///
/// A server rejects clients that have seen a later zxid, so the epoch must exceed all that were discarded. A fixed
/// increment would not do that when a backup is restored a second time.
pub(crate) fn min_epoch(tree: &Tree, wall_ms: i64) -> Option<u32> {
    let of_clock = (wall_ms / 1000 - START_OF_2025).clamp(MIN_EPOCH, MAX_EPOCH) as u32;
    is_pending(tree).then(|| of_clock.max(tree.last_zxid().epoch() + 1))
}

/// The last zxid of the backup, if no leader has completed its restore.
pub(crate) fn pending(tree: &Tree) -> Option<Zxid> {
    let digits = text(tree).rsplit('\n').next()?.strip_prefix("0x")?;
    i64::from_str_radix(digits, 16).ok().map(Zxid)
}

fn is_pending(tree: &Tree) -> bool {
    text(tree).starts_with("0x") && !text(tree).ends_with('\n')
}

fn text(tree: &Tree) -> &str {
    let data = tree.get(PATH).and_then(|node| node.data());
    std::str::from_utf8(data.unwrap_or_default()).unwrap_or_default()
}

/// In seconds since 1970.
const START_OF_2025: i64 = 1_735_689_600;
/// For a clock that is not set.
const MIN_EPOCH: i64 = 1 << 20;
/// A clock that is far ahead leaves half of all epochs.
const MAX_EPOCH: i64 = 1 << 30;
