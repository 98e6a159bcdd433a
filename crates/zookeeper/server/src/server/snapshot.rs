//! A snapshot in parts. The server handles requests between them (`FileSnap.serialize`).

use std::ops::ControlFlow;

use zk_wire::acl::Acl;
use zk_wire::digest::TxnDigest;
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::write_sized;
use zk_wire::quorum::IMAGE_END;
use zk_wire::snapshot::{write_end, write_head};

use crate::tree::Tree;
use crate::tree::walk::Walk;

/// The part of a snapshot before its znodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotHead {
    /// The last transaction applied when the snapshot begins. It names the file.
    pub zxid: Zxid,
    /// Sessions with their timeouts in milliseconds.
    pub sessions: Vec<(SessionId, i32)>,
    /// ACLs by key. Znodes that are created in the meantime may have other keys (ZOOKEEPER-3306).
    pub acls: Vec<(i64, Vec<Acl>)>,
}

impl SnapshotHead {
    /// The head for the current state of a tree.
    #[must_use]
    pub fn of(tree: &Tree) -> Self {
        let sessions = tree.sessions().iter().map(|(&id, &timeout)| (id, timeout)).collect();
        SnapshotHead { zxid: tree.last_zxid(), sessions, acls: tree.acl_entries() }
    }
}

/// The start of a snapshot for a learner: as in a file, without the file header (`LearnerHandler.run`).
#[must_use]
pub fn snapshot_head(tree: &Tree) -> Vec<u8> {
    let head = SnapshotHead::of(tree);
    let mut out = Vec::new();
    write_head(&head.sessions, &head.acls, &mut out);
    out
}

/// Some of the znodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotPart {
    /// The znodes, encoded as in the file.
    pub nodes: Vec<u8>,
    /// In the last part: the last transaction applied, and the digest of the tree after it.
    pub end: Option<(Zxid, TxnDigest)>,
}

impl SnapshotPart {
    /// The next part, with about this many bytes. The last znode may exceed them.
    #[must_use]
    pub fn next(walk: &mut Walk, tree: &Tree, bytes: usize) -> Self {
        let mut nodes = Vec::with_capacity(bytes + bytes / 4);
        let walked = walk.resume(tree, |node| {
            node.write(&mut nodes);
            if nodes.len() < bytes { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        let end = walked.is_continue().then(|| (tree.last_zxid(), TxnDigest::new(tree.digest())));
        SnapshotPart { nodes, end }
    }
}

/// How far a snapshot for this server's own disk is.
#[derive(Debug)]
pub(super) enum SnapshotProgress {
    Walking(Walk),
    /// The last part waits until the log is durable up to `needs`. A member applies what a quorum has logged, even if
    /// its own disk is behind. After a crash, its snapshot would then have parts of transactions that its log lacks.
    Ending {
        last_part: SnapshotPart,
        needs: Zxid,
    },
}

/// The next chunk of a snapshot for a learner, and whether it is the last one.
#[must_use]
pub fn snapshot_chunk(walk: &mut Walk, tree: &Tree, bytes: usize) -> (Vec<u8>, bool) {
    let SnapshotPart { mut nodes, end } = SnapshotPart::next(walk, tree, bytes);
    if end.is_some() {
        write_end(&mut nodes);
        write_sized(Some(IMAGE_END.as_bytes()), &mut nodes);
    }
    (nodes, end.is_some())
}
