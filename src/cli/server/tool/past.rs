//! Shows the tree at a past moment, the differences between two moments, and who made the changes.

use zab::storage::{Archive, ArchiveError, Moment};
use zab::tree::Tree;
use zab::tree::diff::DifferenceKind;
use zab::tree::history::{ChangeKind, HistoryReader, ZnodeChange};
use zab::tree::node::Node;
use zab::tree::restore::Restoring;
use zk_wire::ids::{SessionId, Zxid};

use super::Dirs;
use super::dump::{op_name, with_data, with_stat};
use super::line::{Line, Lines};

/// The command line of `tree`.
#[derive(Debug, clap::Args)]
pub(super) struct TreeArgs {
    #[command(flatten)]
    dirs: Dirs,
    /// The point in time: `now`, a zxid like 0x1f, or a time like 2026-01-31T12:00:00Z.
    #[arg(long, value_parser = super::moment, default_value = "now", value_name = "MOMENT")]
    at: Moment,
    /// Only this znode and its descendants.
    #[arg(long, default_value = "/", value_name = "ZNODE")]
    path: String,
    /// Print the znodes' data too, as base64, and not only its length.
    #[arg(long)]
    data: bool,
}

/// The command line of `diff`.
#[derive(Debug, clap::Args)]
pub(super) struct DiffArgs {
    #[command(flatten)]
    dirs: Dirs,
    /// The earlier point in time: a zxid like 0x1f, or a time like 2026-01-31T12:00:00Z.
    #[arg(long, value_parser = super::moment, value_name = "MOMENT")]
    from: Moment,
    /// The later point in time.
    #[arg(long, value_parser = super::moment, default_value = "now", value_name = "MOMENT")]
    to: Moment,
    /// Only this znode and its descendants.
    #[arg(long, default_value = "/", value_name = "ZNODE")]
    path: String,
}

/// The command line of `history`.
#[derive(Debug, clap::Args)]
pub(super) struct HistoryArgs {
    #[command(flatten)]
    dirs: Dirs,
    /// Only this znode and its descendants.
    #[arg(long, default_value = "/", value_name = "ZNODE")]
    path: String,
    /// Only deletions.
    #[arg(long)]
    deleted: bool,
    /// Only changes after this zxid or time. By default, all changes in the files.
    #[arg(long, value_parser = super::moment, value_name = "MOMENT")]
    since: Option<Moment>,
    /// Only changes up to this zxid or time.
    #[arg(long, value_parser = super::moment, default_value = "now", value_name = "MOMENT")]
    until: Moment,
}

/// Lists the znodes of a moment.
pub(super) fn tree(args: &TreeArgs, lines: &mut Lines) -> anyhow::Result<()> {
    let tree = tree_at(&args.dirs.archive_to_inspect()?, args.at)?;
    lines.print(&Line::of("state").with("zxid", tree.last_zxid().to_string()).with("znodes", tree.len()))?;
    tree.walk(|path, node| {
        let path = if path.is_empty() { "/" } else { path };
        if !is_below(path, &args.path) {
            return Ok(());
        }
        let line = with_data(Line::of("znode").with("path", path), node.data(), args.data);
        lines.print(&with_stat(line.with("children", node.children.len()), &node.persisted()))
    })
}

/// Lists the znodes that differ.
pub(super) fn diff(args: &DiffArgs, lines: &mut Lines) -> anyhow::Result<()> {
    let archive = args.dirs.archive_to_inspect()?;
    let earlier = tree_at(&archive, args.from)?;
    let later = tree_at(&archive, args.to)?;
    let from = earlier.last_zxid();
    let to = later.last_zxid();
    anyhow::ensure!(from <= to, "{from} is after {to}: swap --from and --to");
    lines.print(&Line::of("states").with("from", from.to_string()).with("to", to.to_string()))?;
    for difference in zab::tree::diff::diff(&earlier, &later) {
        if !is_below(&difference.path, &args.path) {
            continue;
        }
        let what = match difference.kind {
            DifferenceKind::Created => "created",
            DifferenceKind::Deleted => "deleted",
            DifferenceKind::Recreated => "recreated",
            DifferenceKind::Changed { data: true, acl: false } => "data",
            DifferenceKind::Changed { data: false, acl: true } => "acl",
            DifferenceKind::Changed { .. } => "data+acl",
        };
        let stat = later.get(&difference.path).map(Node::persisted);
        let line = Line::of(what)
            .with("path", difference.path.as_str())
            .with_some("czxid", stat.map(|stat| stat.czxid.to_string()))
            .with_some("mzxid", stat.map(|stat| stat.mzxid.to_string()))
            .with_some("version", stat.map(|stat| stat.version));
        lines.print(&line)?;
    }
    Ok(())
}

/// Lists the changes with their sessions.
pub(super) fn history(args: &HistoryArgs, lines: &mut Lines) -> anyhow::Result<()> {
    let archive = args.dirs.archive_to_inspect()?;
    let since = match args.since {
        Some(moment) => archive.resolve(moment)?,
        None => Zxid::ZERO,
    };
    let mut printed = Ok(());
    let mut print = |change: ZnodeChange| {
        let wanted = change.zxid > since
            && is_below(&change.path, &args.path)
            && (!args.deleted || change.kind == ChangeKind::Deleted);
        if wanted && printed.is_ok() {
            printed = lines.print(&change_line(&change));
        }
    };
    archive.replay(since, args.until, &mut HistoryReader::new(&mut print))?;
    printed
}

fn change_line(change: &ZnodeChange) -> Line {
    let what = match change.kind {
        ChangeKind::Created => "created",
        ChangeKind::DataSet => "data",
        ChangeKind::AclSet => "acl",
        ChangeKind::Deleted => "deleted",
    };
    Line::of(what)
        .with("path", change.path.as_str())
        .with("zxid", change.zxid.to_string())
        .with("time", super::time(change.time_ms))
        .with(
            "by",
            if change.session == SessionId::NONE { "server".to_owned() } else { change.session.to_string() },
        )
        .with("op", op_name(change.op))
        .with("cxid", change.cxid)
}

pub(super) fn tree_at(archive: &Archive, moment: Moment) -> Result<Tree, ArchiveError> {
    let mut restoring = Restoring::default();
    archive.restore(moment, &mut restoring)?;
    Ok(restoring.finish().0)
}

fn is_below(path: &str, root: &str) -> bool {
    let root = root.trim_end_matches('/');
    path.strip_prefix(root).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use zk_wire::codes::OpCode;

    use super::*;

    #[test]
    fn is_below_matches_whole_path_components() {
        for (path, root, expected) in [
            ("/a/b", "/a", true),
            ("/a", "/a", true),
            ("/a", "/a/", true),
            ("/ab", "/a", false),
            ("/ab", "/", true),
            ("/", "/", true),
            ("/", "/a", false),
        ] {
            assert_eq!(is_below(path, root), expected, "{path} {root}");
        }
        assert_eq!(op_name(OpCode::CreateContainer), "createContainer");
        assert_eq!(op_name(OpCode(99)), "99");
    }
}
