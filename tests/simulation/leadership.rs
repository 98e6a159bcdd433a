//! The invariants that all controllers share.
//!
//! - Only the replica with the fence writes to ZooKeeper, and no other one takes its sessions.
//! - Foreign znodes are not changed, except those of bindings.
//! - No session with published znodes ends while a replica can keep it, unless two faults follow each other.

use std::collections::BTreeSet;
use std::time::Duration;

use zk_wire::ids::SessionId;

use crate::cluster::{Checked, Cluster, Health};
use crate::tree::{Change, Commit, Tree};

#[derive(Debug, Default)]
pub(super) struct Leadership {
    /// The replica that holds the fence, and since when.
    leader: Option<(usize, Duration)>,
    /// Sessions that a restore has brought back. Their owners may have forgotten them.
    restored: BTreeSet<SessionId>,
    /// Each leader so far, with the time of its takeover.
    pub(super) takeovers: Vec<(usize, Duration)>,
    /// Sessions with published znodes that expired because no replica could keep them.
    pub(super) expiries: usize,
}

/// The server rounds the expiry of a session up to its next tick.
const EXPIRY_TICK: Duration = Duration::from_secs(2);
const FENCES: &str = "/zoobridge/test/fence/";

fn creates_fence(commit: &Commit) -> bool {
    let is_fence = |path: &str| path.strip_prefix(FENCES).is_some_and(|name| name.starts_with("2-"));
    commit.changes.iter().any(|change| change.before.is_none() && is_fence(&change.path))
}

/// Any replica may write the fences, and the directories above records, revisions and bindings.
fn needs_fence(path: &str) -> bool {
    let depths = [("/created/", 5), ("/state/", 5), ("/bindings/", 6)];
    let depth = depths.iter().find(|(part, _)| path.contains(part)).map_or(4, |(_, depth)| *depth);
    let is_own_directory = path.starts_with("/zoobridge") && path.split('/').count() <= depth;
    !(is_own_directory || path.starts_with(FENCES) || ["/config", "/teams"].contains(&path))
}

/// The sessions that have published znodes.
fn publishers(tree: &Tree) -> impl Iterator<Item = SessionId> {
    tree.below("").filter(|(path, znode)| znode.is_published(path)).filter_map(|(_, znode)| znode.owner)
}

impl Leadership {
    pub(super) fn leader(&self) -> Option<usize> {
        self.leader.map(|(leader, _)| leader)
    }

    /// Records that ZooKeeper was restored and has only these transactions now.
    pub(super) fn restored(&mut self, history: &[Commit], cluster: &Cluster) {
        self.leader = history
            .iter()
            .rfind(|commit| creates_fence(commit))
            .and_then(|commit| Some((commit.by?, cluster.now)));
        self.restored.extend(publishers(&cluster.tree));
    }

    /// A replica reads the fence after opening the connection, so it must have seen a fence that existed before.
    pub(super) fn resumes(
        &self,
        replica: usize,
        session: SessionId,
        opened_at: Duration,
        tree: &Tree,
    ) -> Checked {
        match self.leader {
            Some((leader, since))
                if leader != replica
                    && since < opened_at
                    && publishers(tree).any(|publisher| publisher == session) =>
            {
                Err(format!("replica {replica} takes session {session} from the leader, replica {leader}"))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        if let Some(session) = commit.closed {
            let was_published = |change: &Change| {
                change.before.as_ref().is_some_and(|znode| znode.is_published(&change.path))
            };
            let had_published = commit.changes.iter().any(was_published);
            return if had_published { self.closed(commit.by, session, cluster) } else { Ok(()) };
        }
        let Some(by) = commit.by else { return Ok(()) };
        if creates_fence(commit) {
            self.takeovers.push((by, cluster.now));
            self.leader = Some((by, cluster.now));
        }
        for Change { path, before, .. } in commit.changes.iter().filter(|change| needs_fence(&change.path)) {
            if self.leader() != Some(by) {
                return Err(format!("replica {by} writes {path} without the fence"));
            }
            if before.as_ref().is_some_and(|previous| previous.creator.is_none())
                && !path.starts_with("/config/")
            {
                return Err(format!("replica {by} changes the foreign znode {path}"));
            }
        }
        Ok(())
    }

    fn closed(&mut self, by: Option<usize>, session: SessionId, cluster: &Cluster) -> Checked {
        if let Some(by) = by {
            return Err(format!("replica {by} closes session {session}, which has published znodes"));
        }
        self.expiries += 1;
        let session_timeout = cluster.conditions.session_timeout();
        let could_keep =
            |health: &Health| health.connected.is_some_and(|since| cluster.now - since > session_timeout);
        // A session outlasts one failover, but not always two.
        let has_failed_again = self.takeovers.iter().any(|&(leader, time)| {
            cluster.now - time < session_timeout
                && cluster.replicas[leader].connected.is_none_or(|since| since > time)
        });
        // A hung connection has used up part of the timeout if its leader fails before it notices.
        let has_failed_while_hung = self.takeovers.iter().any(|&(leader, _)| {
            let Health { hung, connected, .. } = cluster.replicas[leader];
            hung.is_some_and(|time| {
                cluster.now - time < session_timeout + EXPIRY_TICK
                    && connected.is_none_or(|since| since > time)
            })
        });
        let is_double_fault = has_failed_again || has_failed_while_hung;
        match cluster.replicas.iter().position(could_keep) {
            Some(replica) if !is_double_fault && !self.restored.contains(&session) => {
                Err(format!("session {session} expires, and replica {replica} could have kept it"))
            }
            _ => Ok(()),
        }
    }
}
