//! The keys that a binding takes over from one that has ended or moved, so that a key that a release removes also goes
//! if the ConfigMap is renamed, or returns to an earlier name or path.

use super::checkpoint::{Checkpoint, Last, Target};
use super::reconcile::Observed;
use super::revision::{Agreed, Revision};
use super::terms::scope;
use crate::form::Keys;

impl Observed<'_> {
    /// The zxid after which revisions may have keys to inherit; `None` if there is no reason to look for any.
    ///
    /// If the binding or its keys are new at this path, all revisions count. If it `has_resumed`, another binding may
    /// have written there since its own last revision.
    pub fn inherits_after(&self, has_resumed: bool) -> Option<i64> {
        let target = Target::of(self.spec)?;
        let is_current = |last: &Last<'_>| last.checkpoint.target.as_ref().is_none_or(|old| *old == target);
        let after = match self.last_in_scope().filter(is_current) {
            Some(last) => has_resumed.then_some(last.czxid)?,
            None => 0,
        };
        let object = self.object?;
        let keys = Keys::read(self.terms.binding.form, self.znodes?);
        let differs = keys.values.iter().any(|(key, (_, znode))| object.values.get(key) != Some(&znode.data));
        differs.then_some(after)
    }

    /// The keys that a revision of the binding `name` has written at this path, and that nobody has changed since.
    /// `None` if the revision is about another path, namespace or direction.
    pub fn inheritance(&self, name: &str, revision: &Revision, checkpoint: &Checkpoint) -> Option<Agreed> {
        let binding = &self.terms.binding;
        let is_predecessor = match &checkpoint.target {
            Some(target) => target.namespace == binding.namespace && target.path == binding.path.as_str(),
            // Release 0.3 stores no target, and stores metadata for the other directions.
            None if checkpoint.uid.is_some() && checkpoint.metadata.is_none() => {
                let is_neighbour =
                    name.split_once('.').is_some_and(|(namespace, _)| namespace == binding.namespace);
                let object = if is_neighbour { name.to_owned() } else { binding.object() };
                [0, 1]
                    .into_iter()
                    .any(|depth| revision.scope == scope(&self.terms.hasher, &object, depth, &binding.path))
            }
            None => false,
        };
        let keys = Keys::read(binding.form, self.znodes.filter(|_| is_predecessor)?);
        let unchanged = revision.values.iter().filter(|(key, digest)| {
            keys.values.get(*key).is_some_and(|(_, znode)| self.terms.hasher.of(&znode.data) == **digest)
        });
        Some(unchanged.map(|(key, digest)| (key.clone(), *digest)).collect())
    }
}
