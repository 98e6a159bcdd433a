//! Compares the znodes of two members, to show what a reset of one would discard.

use std::path::PathBuf;

use zab::storage::{Archive, ArchiveError, Moment};
use zab::tree::node::Node;
use zab::tree::{CONFIG, Tree};

use super::Dirs;
use super::dump::{with_data, with_stat};
use super::line::{Line, Lines};
use super::past::tree_at;

/// The command line of `compare`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    dirs: Dirs,
    /// A directory with a backup of another member, made with --history.
    #[arg(long, value_name = "DIR")]
    with: PathBuf,
    /// Print the znodes' data too, as base64, and not only its length.
    #[arg(long)]
    data: bool,
}

pub(super) fn run(args: &Args, lines: &mut Lines) -> anyhow::Result<()> {
    let own_files = args.dirs.archive_to_inspect()?;
    let other_files = Dirs { dir: args.with.clone(), log_dir: None }.archive_to_inspect()?;
    let mut own = tree_at(&own_files, Moment::Now)?;
    let mut other = tree_at(&other_files, Moment::Now)?;
    rewind(&mut own, &own_files, &other)?;
    rewind(&mut other, &other_files, &own)?;
    lines.print(
        &Line::of("states")
            .with("dir", own.last_zxid().to_string())
            .with("with", other.last_zxid().to_string()),
    )?;
    let mut print = |what, node: Node<'_>| {
        let line = with_data(Line::of(what).with("path", node.path()), node.data(), args.data);
        lines.print(&with_stat(line, &node.persisted()))
    };
    own.walk(|path, node| match other.get(path) {
        // Each member writes this znode by itself.
        _ if path == CONFIG => Ok(()),
        None => print("extra", node),
        Some(theirs) if node.data().unwrap_or_default() != theirs.data().unwrap_or_default() => {
            print("data", node)
        }
        Some(theirs) if own.acl(node.acl()) != other.acl(theirs.acl()) => print("acl", node),
        Some(theirs) if node.persisted() != theirs.persisted() => print("stat", node),
        Some(_) => Ok(()),
    })?;
    other.walk(|path, node| if own.get(path).is_none() { print("missing", node) } else { Ok(()) })
}

/// Takes a tree back to the last transaction of `target`, if it is ahead and its files go back that far.
fn rewind(tree: &mut Tree, files: &Archive, target: &Tree) -> Result<(), ArchiveError> {
    if tree.last_zxid() > target.last_zxid() {
        match tree_at(files, Moment::At(target.last_zxid())) {
            Err(error @ ArchiveError::TooEarly { .. }) => {
                tracing::warn!(%error, "the writes between the two states are listed as differences too");
            }
            earlier => *tree = earlier?,
        }
    }
    Ok(())
}
