//! Persistent leaves. No session holds them, so their records say which ones are ours.
//!
//! One transaction creates a leaf and its record, and one deletes both. [`SessionId::NONE`] is used as the session of
//! such a leaf.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::future::try_join_all;
use futures::{StreamExt, TryStreamExt};
use zk_client::{RequestError, Session};
use zk_wire::acl::Acl;
use zk_wire::codes::{CreateMode, ErrorCode};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::multi::WriteOp;
use zk_wire::request::DeleteRequest;
use zoobridge_model::ZnodePath;
use zoobridge_model::compact_path::{CompactPath, PathKey};
use zoobridge_publish::{Inherited, Owned};

use super::error::WriteError;
use super::locked::lock;
use super::own::created::{ATTEMPTS, CreationRecord, has_leaves};
use super::own::{OwnZnodes, directories};
use super::reads::{read, stat};
use super::slots::Shared;

/// The ops on the records of the leaves that one transaction creates or deletes.
pub(super) struct LeafRecords {
    ops: Vec<WriteOp>,
    attempts: usize,
}

/// The maximum number of record directories that are listed concurrently.
const LISTS: usize = 16;
/// The maximum number of leaves that are read concurrently.
const READS: usize = 256;

impl LeafRecords {
    /// The arguments are the paths of records. A leaf that is deleted and created again gets its new record in that same
    /// transaction. If the old one went earlier, a crash would leave the leaf without an owner for ever.
    fn new(
        deleted: impl Iterator<Item = ZnodePath>,
        created: impl Iterator<Item = ZnodePath>,
        acl: &[Acl],
    ) -> Self {
        let deletes =
            deleted.map(|place| WriteOp::Delete(DeleteRequest { path: place.to_string(), version: -1 }));
        let creates = created.map(|place| directories::create(&place, bytes::Bytes::new(), acl));
        LeafRecords { ops: deletes.chain(creates).collect(), attempts: ATTEMPTS }
    }

    /// The records that are created without replacing another one. One that exists there describes no leaf.
    fn new_places(&self) -> Vec<ZnodePath> {
        let mut places = BTreeSet::new();
        // The deletes come first.
        for op in self.ops.iter().rev() {
            match op {
                WriteOp::Create(create) => drop(places.insert(&create.path)),
                WriteOp::Delete(delete) => drop(places.remove(&delete.path)),
                _ => {}
            }
        }
        places.into_iter().filter_map(|place| ZnodePath::new(place).ok()).collect()
    }

    pub(super) fn ops(&self) -> &[WriteOp] {
        &self.ops
    }

    /// Prepares another attempt after ZooKeeper has refused the op at this index.
    ///
    /// # Errors
    /// The record cannot be written, so the leaves must not be written either: nothing would show later that they are
    /// ours.
    pub(super) async fn prepare_retry(
        &mut self,
        index: usize,
        code: ErrorCode,
        session: &Session,
        own: &OwnZnodes,
    ) -> Result<(), WriteError> {
        let place = match &self.ops[index] {
            // Another client has deleted the record.
            WriteOp::Delete(_) if code == ErrorCode::NoNode => {
                self.ops.remove(index);
                return Ok(());
            }
            WriteOp::Create(create) => &create.path,
            _ => return Err(WriteError::Refused(RequestError::Refused(code))),
        };
        if self.attempts == 0 || !matches!(code, ErrorCode::NoNode | ErrorCode::NodeExists) {
            tracing::warn!(%place, "cannot record which persistent znodes are the bridge's, so it creates none: {code}");
            return Err(WriteError::Refused(RequestError::Refused(code)));
        }
        self.attempts -= 1;
        match own.make_way_for(session, &self.new_places()).await {
            // The next attempt reports the remaining obstacle.
            Ok(()) | Err(RequestError::Refused(_) | RequestError::Multi(_)) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

impl Shared {
    /// The records that must be created or deleted together with these ops. From now on the persistent znodes
    /// that the ops create count as ours.
    pub(super) fn leaf_records(&self, ops: &[WriteOp]) -> LeafRecords {
        let mut created = BTreeSet::new();
        let mut deleted = BTreeSet::new();
        {
            let statics = lock(&self.statics);
            for op in ops {
                match op {
                    WriteOp::Create2(create) if create.mode == CreateMode::Persistent => {
                        created.extend(ZnodePath::new(&create.path));
                    }
                    WriteOp::Delete(delete) => {
                        deleted.extend(statics.get(delete.path.as_str().key()).map(CompactPath::expand))
                    }
                    _ => {}
                }
            }
        }
        created.iter().for_each(|path| self.reserve(SessionId::NONE, path.into()));
        let place = |path: &ZnodePath| CreationRecord::leaf(path.clone()).place(&self.own.paths.created);
        LeafRecords::new(
            deleted.iter().filter_map(place),
            created.iter().filter_map(place),
            &self.own.record_acl,
        )
    }

    /// Whether the bridge has created this persistent znode. If `believed` has the same czxid, that needs no
    /// read.
    pub(super) async fn is_recorded(
        &self,
        session: &Session,
        path: &ZnodePath,
        czxid: Zxid,
        believed: Option<Owned>,
    ) -> Result<bool, RequestError> {
        if believed.is_some_and(|owned| (owned.session, owned.czxid) == (SessionId::NONE, czxid)) {
            return Ok(true);
        }
        let Some(place) = CreationRecord::leaf(path.clone()).place(&self.own.paths.created) else {
            return Ok(false);
        };
        Ok(stat(session, &place).await?.is_some_and(|record| record.czxid == czxid))
    }

    /// Finds the persistent leaves of earlier leaders by their records. Without permission to read these, it finds
    /// none.
    pub(super) async fn recorded_leaves(self: &Arc<Self>) -> Result<Inherited, WriteError> {
        let session = self.first().await?;
        let created = &self.own.paths.created;
        session.sync("/").await?;
        let shards = match session.children(created.as_str()).await {
            Ok(shards) => shards.unwrap_or_default().0,
            Err(RequestError::Refused(code @ ErrorCode::NoAuth)) => {
                tracing::warn!(path = %created, "cannot read which persistent znodes are the bridge's, so it leaves them alone: {code}");
                return Ok(Inherited::new());
            }
            Err(error) => return Err(error.into()),
        };
        let shards =
            shards.iter().filter(|shard| has_leaves(shard)).filter_map(|name| created.child(name).ok());
        let shards: Vec<_> = shards.collect();
        let mut leaves = Inherited::new();
        for shards in shards.chunks(LISTS) {
            let lists = try_join_all(shards.iter().map(|shard| self.list(shard))).await?;
            let places: Vec<_> = shards
                .iter()
                .zip(&lists)
                .flat_map(|(shard, names)| names.iter().filter_map(|name| shard.child(name).ok()))
                .collect();
            let reads = places.into_iter().map(|place| recorded_leaf(&session, place));
            let found: Vec<_> = futures::stream::iter(reads).buffer_unordered(READS).try_collect().await?;
            leaves.extend(found.into_iter().flatten());
        }
        Ok(leaves)
    }
}

/// Reads the leaf that this record describes. `None` if it no longer exists.
async fn recorded_leaf(
    session: &Session,
    place: ZnodePath,
) -> Result<Option<(ZnodePath, Owned)>, RequestError> {
    let Some(CreationRecord { path, .. }) = CreationRecord::read(&place, b"") else { return Ok(None) };
    let (record, leaf) = futures::future::try_join(stat(session, &place), read(session, &path)).await?;
    let leaf = leaf
        .zip(record)
        .filter(|(leaf, record)| (leaf.session, leaf.czxid) == (SessionId::NONE, record.czxid));
    Ok(leaf.map(|(leaf, _)| (path, leaf)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_record_of_a_leaf_that_is_created_again_is_replaced_only_in_its_transaction() {
        let places = |names: [&str; 2]| names.map(|name| ZnodePath::new(name).unwrap()).into_iter();
        let records = LeafRecords::new(places(["/again", "/gone"]), places(["/again", "/new"]), &[]);
        let shown = records.ops().iter().map(|op| match op {
            WriteOp::Delete(delete) => format!("-{}", delete.path),
            WriteOp::Create(create) => format!("+{}", create.path),
            other => format!("{other:?}"),
        });
        assert_eq!(Vec::from_iter(shown), ["-/again", "-/gone", "+/again", "+/new"]);
        assert_eq!(records.new_places(), [ZnodePath::new("/new").unwrap()]);
    }
}
