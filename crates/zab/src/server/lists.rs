//! Encoded lists of children. After a change of a directory all its watchers list it again, so each version of a list
//! is encoded once, and all replies share its bytes.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use zk_wire::ids::Zxid;
use zk_wire::jute::{Jute, write_sized};
use zk_wire::stat::Stat;

use crate::tree::Tree;
use crate::tree::node::Node;

/// The lists that were read recently. They belong to one tree: replace the cache when the tree is replaced.
#[derive(Debug, Default)]
pub(super) struct ListCache {
    by_path: HashMap<Box<str>, (Version, List)>,
    bytes: usize,
    cleared: Duration,
}

/// The names of a znode's children, in the wire format.
#[derive(Debug, Clone)]
pub(super) struct List {
    /// The number of names, and each name with its length.
    pub(super) encoded: Bytes,
    /// The bytes of the names alone.
    pub(super) name_bytes: usize,
}

/// Differs after any child was created or deleted, and after the znode itself was created again.
type Version = (Zxid, Zxid, i32);

/// A shorter list is encoded faster than it is cached.
const MIN_BYTES: usize = 256;
/// The cache is cleared when it would grow beyond this, but a single list may be larger.
const MAX_BYTES: usize = 32 << 20;
/// The cache is also cleared this often, so that it does not keep lists that nobody reads.
const MAX_AGE: Duration = Duration::from_secs(30);

impl ListCache {
    /// The children of `node`, which has this `stat`. The caller checks the ACL.
    pub(super) fn get(&mut self, tree: &Tree, node: Node<'_>, stat: &Stat) -> List {
        let path = node.path();
        let version = (stat.czxid, stat.pzxid, stat.cversion);
        match self.by_path.get(path) {
            Some((cached, list)) if *cached == version => return list.clone(),
            Some((_, outdated)) => {
                self.bytes -= path.len() + outdated.encoded.len();
                self.by_path.remove(path);
            }
            None => {}
        }
        let list = List::of(tree, node, stat.num_children);
        if list.encoded.len() >= MIN_BYTES {
            let bytes = path.len() + list.encoded.len();
            if self.bytes + bytes > MAX_BYTES {
                self.clear();
            }
            self.bytes += bytes;
            self.by_path.insert(path.into(), (version, list.clone()));
        }
        list
    }

    /// Time has passed.
    pub(super) fn tick(&mut self, now: Duration) {
        if now >= self.cleared + MAX_AGE {
            self.cleared = now;
            self.clear();
        }
    }

    fn clear(&mut self) {
        (self.by_path, self.bytes) = Default::default();
    }
}

impl List {
    fn of(tree: &Tree, node: Node<'_>, count: i32) -> List {
        let mut encoded = Vec::new();
        count.write(&mut encoded);
        tree.names(node).for_each(|name| write_sized(Some(name.as_bytes()), &mut encoded));
        let name_bytes = encoded.len() - 4 - 4 * node.children.len();
        List { encoded: encoded.into_boxed_slice().into(), name_bytes }
    }
}
