//! Visits all znodes in steps. The tree may change between them.

use super::node::Node;
use super::node_id::NodeId;
use super::{ROOT, Tree};

/// The position of a walk through a tree. Parents come before their children.
///
/// Transactions may be applied between two steps. The visited znodes are then a fuzzy snapshot: applying all
/// transactions since the first step again gives the right tree. A znode that exists from the first step to the last is
/// visited once; one that is created or deleted in the meantime is visited once or not at all. Upstream:
/// `DataTree.serializeNode`.
///
/// Memory grows with the depth of the tree. The cost of a step does not depend on the number of children.
#[derive(Debug, Default)]
pub struct Walk {
    path: String,
    levels: Vec<Level>,
    begun: bool,
}

/// A znode whose children are being visited.
#[derive(Debug)]
struct Level {
    /// The length of this znode's path, in bytes.
    length: usize,
    /// The last child visited.
    after: Option<NodeId>,
    /// Its number when it was last seen. Another znode may have that by now.
    id: Option<NodeId>,
}

impl Walk {
    /// The next znode with its path; the root's is empty, as in snapshots. `None` at the end.
    pub fn step<'a>(&'a mut self, tree: &'a Tree) -> Option<(&'a str, Node<'a>)> {
        if !std::mem::replace(&mut self.begun, true) {
            self.levels.push(Level { length: 0, after: None, id: None });
            return Some(("", tree.get(ROOT)?));
        }
        loop {
            let level = self.levels.last_mut()?;
            self.path.truncate(level.length);
            let known = level.id.and_then(|id| tree.nodes.node(id));
            let known = known.filter(|node| node.packed.path() == self.path.as_bytes());
            let parent = known.or_else(|| tree.get(&self.path));
            let Some(child) = parent.and_then(|parent| parent.children.behind(level.after)) else {
                self.levels.pop();
                continue;
            };
            level.after = Some(child);
            if let Some(node) = tree.nodes.node(child) {
                self.path.clear();
                self.path.push_str(node.path());
                if !node.children.is_empty() {
                    self.levels.push(Level { length: self.path.len(), after: None, id: Some(child) });
                }
                return Some((&self.path, node));
            }
        }
    }
}
