//! ZooKeeper's integrity value: the sum over all znodes of a CRC32 of path, data and stat
//! (`DigestCalculator`, `AdHash`), digest version 2.

use std::fmt;
use std::sync::LazyLock;

use crc32fast::Hasher;

use crate::jute::number;
use crate::jute::record;
use crate::stat::StatPersisted;

number! {
    /// A digest of a tree or of one znode. Digests of disjoint sets of znodes add up.
    Digest(i64)
}

/// The version of the calculation that this module implements.
pub const DIGEST_VERSION: i32 = 2;

record! {
    /// The digest of the whole tree after a transaction (`org.apache.zookeeper.txn.TxnDigest`).
    #[derive(Copy)]
    TxnDigest {
        /// [`DIGEST_VERSION`].
        version: i32,
        /// The tree's digest after the transaction.
        tree_digest: Digest,
    }
}

impl TxnDigest {
    /// The digest of a tree in this version.
    #[must_use]
    pub fn new(tree_digest: Digest) -> Self {
        TxnDigest { version: DIGEST_VERSION, tree_digest }
    }
}

/// Znodes below this path count as zero.
const NOT_COUNTED: &[u8] = b"/zookeeper/";

/// A copy costs less than a new hasher, which looks up the features of the CPU.
static CRC: LazyLock<Hasher> = LazyLock::new(Hasher::new);
/// A CRC whose register begins with zeros.
static LINEAR_CRC: LazyLock<Hasher> = LazyLock::new(|| Hasher::new_with_initial(!0));

impl Digest {
    /// The digest of no znodes.
    pub const ZERO: Digest = Digest(0);

    /// The digest of one znode. Znodes below `/zookeeper` count as zero; the root's path is empty.
    #[must_use]
    pub fn of_node(path: &str, data: Option<&[u8]>, stat: &StatPersisted) -> Digest {
        Digest::of_node_bytes(path.as_bytes(), data, stat)
    }

    /// As [`Digest::of_node`], for a path that is stored as UTF-8 bytes.
    #[must_use]
    pub fn of_node_bytes(path: &[u8], data: Option<&[u8]>, stat: &StatPersisted) -> Digest {
        let path = if path == b"/" { b"" } else { path };
        if path.starts_with(NOT_COUNTED) {
            return Digest::ZERO;
        }
        let parts = [path, data.unwrap_or_default(), &stat_bytes(stat)];
        let mut hasher = CRC.clone();
        // Each update has a fixed cost, which for a small znode is more than that of a copy.
        let mut joined = [0; 256];
        let mut end = 0;
        if parts.iter().map(|part| part.len()).sum::<usize>() <= joined.len() {
            for part in parts {
                joined[end..end + part.len()].copy_from_slice(part);
                end += part.len();
            }
            hasher.update(&joined[..end]);
        } else {
            parts.iter().for_each(|part| hasher.update(part));
        }
        Digest(i64::from(hasher.finalize()))
    }

    /// The digest of this znode when only its stat changes. The cost does not depend on the length of its data.
    ///
    /// A CRC is linear: bits that flip at the end of its input change it in the same way, whatever comes before them.
    #[must_use]
    pub fn with_stat(self, path: &[u8], before: &StatPersisted, after: &StatPersisted) -> Digest {
        if path.starts_with(NOT_COUNTED) {
            return Digest::ZERO;
        }
        // Leading zeros change nothing, and whole blocks of 16 bytes are faster.
        let mut flipped = [0; 64];
        for ((flipped, before), after) in
            flipped[4..].iter_mut().zip(stat_bytes(before)).zip(stat_bytes(after))
        {
            *flipped = before ^ after;
        }
        let mut hasher = LINEAR_CRC.clone();
        hasher.update(&flipped);
        Digest(self.0 ^ i64::from(!hasher.finalize()))
    }

    /// The digest with another set of znodes added.
    #[must_use]
    pub fn plus(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_add(other.0))
    }

    /// The digest with another set of znodes removed.
    #[must_use]
    pub fn minus(self, other: Digest) -> Digest {
        Digest(self.0.wrapping_sub(other.0))
    }
}

/// The stat in the order of the calculation, which is not that of [`StatPersisted`]: pzxid comes third.
#[inline]
fn stat_bytes(stat: &StatPersisted) -> [u8; 60] {
    let StatPersisted { czxid, mzxid, ctime, mtime, version, cversion, aversion, ephemeral_owner, pzxid } =
        stat;
    let mut bytes = [0; 60];
    for (slot, value) in
        bytes[..40].as_chunks_mut().0.iter_mut().zip([czxid.0, mzxid.0, pzxid.0, *ctime, *mtime])
    {
        *slot = value.to_be_bytes();
    }
    for (slot, value) in bytes[40..52].as_chunks_mut().0.iter_mut().zip([version, cversion, aversion]) {
        *slot = value.to_be_bytes();
    }
    bytes[52..].copy_from_slice(&ephemeral_owner.to_be_bytes());
    bytes
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::Zxid;
    use crate::jute::Reader;
    use proptest::prelude::*;

    fn stats() -> impl Strategy<Value = StatPersisted> {
        prop::collection::vec(any::<u8>(), 60).prop_map(|bytes| Reader::new(&bytes).read().unwrap())
    }

    proptest! {
        #[test]
        fn a_changed_stat_gives_the_same_digest_as_the_whole_znode(
            path in "/(zookeeper/?)?[a-z]{0,20}",
            data in prop::option::of(prop::collection::vec(any::<u8>(), 0..400)),
            before in stats(),
            after in stats(),
        ) {
            let digest = |stat| Digest::of_node(&path, data.as_deref(), stat);
            prop_assert_eq!(digest(&before).with_stat(path.as_bytes(), &before, &after), digest(&after));
        }
    }

    /// A 3.9.3 server's tree after `create /a "hello"` as its third transaction.
    #[test]
    fn the_digest_of_a_recorded_tree() {
        let root = StatPersisted { pzxid: Zxid(3), cversion: 1, ..StatPersisted::default() };
        let a = StatPersisted {
            czxid: Zxid(3),
            mzxid: Zxid(3),
            pzxid: Zxid(3),
            ctime: 0x1a2_074a_7ee2,
            mtime: 0x1a2_074a_7ee2,
            ..StatPersisted::default()
        };
        let nodes = [
            (Digest::of_node("/", None, &root), 0x83e5_6fed),
            (Digest::of_node("/a", Some(b"hello"), &a), 0x13ac_afbe),
            (Digest::of_node("/zookeeper", None, &StatPersisted::default()), 0x4db4_4d58),
            (Digest::of_node("/zookeeper/quota", Some(b"x"), &StatPersisted::default()), 0),
        ];
        for (digest, expected) in nodes {
            assert_eq!(digest, Digest(expected));
        }
        let tree = nodes.iter().fold(Digest::ZERO, |sum, (digest, _)| sum.plus(*digest));
        assert_eq!(tree, Digest(0xe546_6d03));
        assert_eq!(tree.minus(nodes[0].0).plus(nodes[0].0), tree);
    }
}
