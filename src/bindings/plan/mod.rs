//! Decides what to write to make a tree of znodes equal with an object: a ConfigMap or a Secret. Pure.
//!
//! ```text
//!   Object ────┐
//!   Agreed ────┼─▶ plan ─▶ znodes to write, with the next revision, in one transaction
//!   Znodes ────┘        └▶ then the object
//! ```

mod binding;
mod digest;
mod form;
mod key;
mod merge;
mod problem;
mod revision;
mod state;
mod terms;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use binding::{Binding, Form, Wins, is_for_everybody};
pub use digest::{Digest, Hasher};
pub use form::new_znode;
pub use merge::Side;
pub use problem::{Reason, Subject};
pub use revision::{Agreed, Change, Lost, Revision, Written};
pub use state::{Object, Refusals, Znode, Znodes};
pub use terms::Terms;

use crate::plan::{Direction, Policy};
use form::Keys;
use merge::{Merged, merge};

/// What to write. If that is nothing, both sides are as the binding wants them. Otherwise there may be more than one
/// transaction takes, so look again after it.
#[derive(Debug, Default, PartialEq)]
pub struct Plan {
    /// The writes to ZooKeeper, in the order of one transaction.
    pub znodes: Vec<ZnodeWrite>,
    /// What to write to the object after that.
    pub object: Option<ObjectWrite>,
    /// The state that both sides then have. Without one there is nothing to write.
    pub revision: Option<Revision>,
    /// The values that the revision names. Those of a Secret are not kept.
    pub texts: BTreeMap<Digest, Bytes>,
    /// What stays different, and why.
    pub problems: BTreeMap<Subject, String>,
    /// What becomes of each key without a problem, by this transaction or a later one.
    pub fates: BTreeMap<String, Fate>,
}

/// What becomes of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fate {
    /// Both sides have the same.
    Equal,
    /// Only the side that is written has it, so it is left alone.
    Foreign,
    /// The other side gets the value of this one, or loses the key.
    Copied {
        /// The side that counts.
        from: Side,
        /// Whether that replaces a change of the other side.
        replaces: bool,
    },
}

/// A write to a znode, whose path is relative to that of the binding.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs)] // ZooKeeper's words.
pub enum ZnodeWrite {
    Create { path: String, data: Bytes },
    Set { path: String, data: Bytes, version: i32 },
    Delete { path: String, version: i32 },
}

/// The keys of an object to change.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectWrite {
    /// Keys and their new values.
    pub set: BTreeMap<String, Bytes>,
    /// Keys to remove.
    pub remove: BTreeSet<String>,
}

/// The binding's path itself, as the path of a [`ZnodeWrite`].
pub const ROOT: &str = "";
/// The longest value. ZooKeeper takes a request of 1 MiB less one byte by default, with the path and ACL in it.
pub const MAX_VALUE: usize = 1_000_000;
/// The most that one transaction has: room for the longest value, the check of the fence and the revision.
const MAX_TRANSACTION: usize = 1_040_000;
/// What an operation has beside path and data, at most.
const OPERATION: usize = 300;
/// The most that all values of an object may have together (`MaxSecretSize` in Kubernetes' validation).
const MAX_OBJECT: usize = 1 << 20;

struct Planner<'a> {
    terms: &'a Terms,
    binding: &'a Binding,
    agreed: &'a Agreed,
    object: Option<&'a Object>,
    znodes: Option<&'a Znodes>,
    keys: Keys<'a>,
    refusals: &'a Refusals,
    plan: Plan,
    changes: Vec<Change>,
    write: ObjectWrite,
    /// Deleted znodes.
    gone: BTreeSet<&'a str>,
    bytes: usize,
}

/// Decides what to write. `agreed` is what both sides had last. A side that does not exist is made again from the
/// other one, if the binding may write it. What was refused a moment ago is left out.
#[must_use]
pub fn plan(
    terms: &Terms,
    agreed: &Agreed,
    object: Option<&Object>,
    znodes: Option<&Znodes>,
    refusals: &Refusals,
) -> Plan {
    let binding = &terms.binding;
    let (name, path) = (binding.object(), &binding.path);
    let missing = match (object, znodes) {
        (None, _) if !binding.creates_object() => {
            Some(format!("there is no {name}; the znodes below {path} stay until you create it"))
        }
        (None, None) => Some(format!("there is neither the {name} nor {path}; create one of them")),
        (_, None) if binding.direction == Direction::ToKubernetes => {
            Some(format!("there is no znode {path}; the {name} stays as it is until you create it"))
        }
        _ => None,
    };
    if let Some(missing) = missing {
        let problems = [(Subject::all(Reason::Missing), missing)].into();
        return Plan { problems, ..Plan::default() };
    }
    // A side that is made again may not get all keys at once. Those that it lacks must not look deleted afterwards.
    let nothing = Agreed::new();
    let agreed = if object.is_some() && znodes.is_some() { agreed } else { &nothing };
    let mut planner = Planner {
        terms,
        binding,
        agreed,
        object,
        znodes,
        keys: znodes.map(|znodes| binding.form.keys(znodes)).unwrap_or_default(),
        refusals,
        plan: Plan::default(),
        changes: Vec::new(),
        write: ObjectWrite::default(),
        gone: BTreeSet::new(),
        bytes: 0,
    };
    planner.name_unfit_keys();
    let of_map = object.into_iter().flat_map(|it| it.values.keys());
    let keys: BTreeSet<String> =
        agreed.keys().chain(of_map).chain(planner.keys.values.keys()).cloned().collect();
    for key in keys {
        planner.decide(&key);
    }
    planner.finish()
}

/// The znode of each key, relative to the binding's path, with its data.
#[must_use]
pub fn values(binding: &Binding, znodes: &Znodes) -> BTreeMap<String, (String, Bytes)> {
    let keys = binding.form.keys(znodes);
    keys.values.into_iter().map(|(key, (path, znode))| (key, (path.to_owned(), znode.data.clone()))).collect()
}

impl Planner<'_> {
    fn problem(&mut self, reason: Reason, key: &str, why: String) {
        self.plan.fates.remove(key);
        self.plan.problems.insert(Subject::key(reason, key), format!("key {key}: {why}"));
    }

    fn name_unfit_keys(&mut self) {
        let root = &self.binding.path;
        let Keys { twice, ephemeral, nameless, .. } = &self.keys;
        let has_key = |key: &String| self.object.is_some_and(|it| it.values.contains_key(key));
        let mut unfit: Vec<(String, String)> = Vec::new();
        for (key, [one, other]) in twice {
            unfit.push((
                key.clone(),
                format!("both {root}/{one} and {root}/{other} are this property; delete one of them"),
            ));
        }
        for (key, path) in ephemeral.iter().filter(|(key, _)| has_key(key)) {
            unfit.push((key.clone(), format!("{root}/{path} is an ephemeral znode; take another key")));
        }
        if self.binding.direction != Direction::ToZookeeper {
            for path in nameless {
                unfit.push((
                    (*path).to_owned(),
                    "the name is too long for Kubernetes, which takes 253 characters".to_owned(),
                ));
            }
        }
        unfit.into_iter().for_each(|(key, why)| self.problem(Reason::KeyNotBound, &key, why));
    }

    fn decide(&mut self, key: &str) {
        if self.keys.twice.contains_key(key) || self.keys.ephemeral.contains_key(key) {
            return;
        }
        let znode = self.keys.values.get(key).copied();
        let value = self.object.and_then(|it| it.values.get(key));
        let data = znode.map(|(_, znode)| &znode.data);
        let longest = [value, data].into_iter().flatten().map(Bytes::len).max().unwrap_or_default();
        if longest > MAX_VALUE && value != data {
            let why = format!("it has {longest} bytes; a binding takes up to {MAX_VALUE}");
            return self.problem(Reason::TooLong, key, why);
        }
        let was = self.agreed.get(key).copied();
        let kubernetes = value.map(|value| self.terms.hasher.of(value));
        let zookeeper = data.map(|data| self.terms.hasher.of(data));
        let merged = merge(self.binding.direction, self.binding.wins(), was, kubernetes, zookeeper);
        let (from, now, other) = match merged {
            Merged::Foreign => {
                self.plan.fates.insert(key.to_owned(), Fate::Foreign);
                return;
            }
            Merged::Undecided => return self.undecided(key, [kubernetes, zookeeper], znode),
            Merged::Same => (None, kubernetes, None),
            Merged::Take { from: Side::Kubernetes, loses } => {
                (Some(Side::Kubernetes), kubernetes, loses.then_some(zookeeper))
            }
            Merged::Take { from: Side::Zookeeper, loses } => {
                (Some(Side::Zookeeper), zookeeper, loses.then_some(kubernetes))
            }
        };
        let fate = from.map_or(Fate::Equal, |from| Fate::Copied { from, replaces: other.is_some() });
        self.plan.fates.insert(key.to_owned(), fate);
        let is_done = match from {
            Some(Side::Kubernetes) => self.write_znode(key, value, znode),
            Some(Side::Zookeeper) => self.write_key(key, data),
            None => true,
        };
        let lost = other.map(|value| Lost { value });
        if is_done && (now != was || lost.is_some()) {
            let znode = znode.map(|(path, znode)| (path.to_owned(), znode.version));
            self.changes.push(Change { key: key.to_owned(), from, was, now, lost, znode });
        }
    }

    fn undecided(&mut self, key: &str, values: [Option<Digest>; 2], znode: Option<(&str, &Znode)>) {
        let Binding { name, path: root, .. } = self.binding;
        let there = match znode {
            Some((path, znode)) => format!("{root}/{path} (version {})", znode.version),
            None => format!("{root}, where it was deleted"),
        };
        let version = self.object.map_or("", |it| &it.resource_version);
        let kind = self.binding.kind();
        let subject = Subject { values: Some(values), ..Subject::key(Reason::Undecided, key) };
        let text = format!(
            "key {key}: both the {kind} (resourceVersion {version}) and {there} have changed, and stay as they are until \
             you make them equal; `zoobridge config diff {name}` shows both"
        );
        self.plan.problems.insert(subject, text);
    }

    /// Writes a value of the object to its znode. Returns whether that is possible now.
    fn write_znode(&mut self, key: &str, value: Option<&Bytes>, znode: Option<(&str, &Znode)>) -> bool {
        let Some(path) = znode.map(|(path, _)| path.to_owned()).or_else(|| new_znode(key)) else {
            self.problem(
                Reason::KeyNotBound,
                key,
                "ZooKeeper accepts no znode of this name; rename the key".to_owned(),
            );
            return false;
        };
        if let Some(answer) = self.refusals.znodes.get(&path).or(self.refusals.znodes.get(ROOT)) {
            let why = format!("ZooKeeper refuses to write {}/{path}: {answer}", self.binding.path);
            self.problem(Reason::Rejected, key, why);
            return false;
        }
        // A new key may be that of a directory.
        let there = self.znodes.and_then(|znodes| znodes.get_key_value(&path));
        let write = match (value, there) {
            (None, None) => return true,
            (None, Some((_, znode))) if !znode.has_children => {
                ZnodeWrite::Delete { path, version: znode.version }
            }
            // Without data it is a directory.
            (None, Some((_, znode))) => ZnodeWrite::Set { path, data: Bytes::new(), version: znode.version },
            (Some(value), Some((_, znode))) if value.is_empty() && znode.has_children => {
                let why =
                    format!("{}/{path} has children, so it cannot have an empty value", self.binding.path);
                self.problem(Reason::KeyNotBound, key, why);
                return false;
            }
            (Some(value), Some((_, znode))) => {
                ZnodeWrite::Set { path, data: value.clone(), version: znode.version }
            }
            (Some(value), None) => ZnodeWrite::Create { path, data: value.clone() },
        };
        let (verb, forbidden_from) = match value {
            Some(_) => ("change", Policy::CreateOnly),
            None => ("delete", Policy::UpsertOnly),
        };
        if there.is_some() && self.terms.policy >= forbidden_from {
            let why = format!(
                "the policy lets the bridge {verb} no znode; {verb} it yourself, or set policy: sync"
            );
            self.problem(Reason::Withheld, key, why);
            return false;
        }
        let bytes = OPERATION + self.binding.path.as_str().len() + write.bytes();
        if self.bytes + bytes > MAX_TRANSACTION {
            return false;
        }
        self.bytes += bytes;
        if let (ZnodeWrite::Delete { .. }, Some((path, _))) = (&write, there) {
            self.gone.insert(path);
        }
        self.plan.znodes.push(write);
        true
    }

    /// Writes a znode's data to the object.
    fn write_key(&mut self, key: &str, data: Option<&Bytes>) -> bool {
        match data {
            Some(data) => drop(self.write.set.insert(key.to_owned(), data.clone())),
            None => drop(self.write.remove.insert(key.to_owned())),
        }
        true
    }

    /// Deletes directories that have lost their last child, so that no reader takes them for empty values.
    fn delete_empty_directories(&mut self) {
        let Some(znodes) = self.znodes else { return };
        let written: BTreeSet<String> =
            self.plan.znodes.iter().map(|write| write.path().to_owned()).collect();
        let mut parents: Vec<&str> =
            self.gone.iter().filter_map(|path| Some(path.rsplit_once('/')?.0)).collect();
        while let Some(parent) = parents.pop() {
            let Some((path, znode)) = znodes.get_key_value(parent) else { continue };
            let below = format!("{parent}/");
            let mut children = znodes.range(below.clone()..).take_while(|(path, _)| path.starts_with(&below));
            let is_empty = children.all(|(path, _)| self.gone.contains(path.as_str()));
            if is_empty && znode.data.is_empty() && !written.contains(parent) && self.gone.insert(path) {
                self.plan.znodes.push(ZnodeWrite::Delete { path: path.clone(), version: znode.version });
                parents.extend(parent.rsplit_once('/').map(|(above, _)| above));
            }
        }
    }

    /// Leaves the object as it is if Kubernetes would not take it.
    fn check_object(&mut self) {
        let ObjectWrite { set, remove } = &self.write;
        let there = self.object.into_iter().flat_map(|it| &it.values);
        let staying = there.filter(|(key, _)| !set.contains_key(*key) && !remove.contains(*key));
        let bytes: usize = staying.chain(set).map(|(_, value)| value.len()).sum();
        let kind = self.binding.kind();
        let problem = match &self.refusals.object {
            _ if self.write.is_empty() => return,
            Some(answer) => (Reason::Rejected, format!("Kubernetes refuses to change the {kind}: {answer}")),
            None if bytes > MAX_OBJECT => {
                let why = format!(
                    "the {kind} would have {bytes} bytes, and Kubernetes takes {MAX_OBJECT}; it stays as it is"
                );
                (Reason::TooLong, why)
            }
            None => return,
        };
        self.plan.problems.insert(Subject::all(problem.0), problem.1);
        self.write = ObjectWrite::default();
        self.plan.fates.retain(|_, fate| !matches!(fate, Fate::Copied { from: Side::Zookeeper, .. }));
        self.changes.retain(|change| change.from != Some(Side::Zookeeper));
    }

    fn finish(mut self) -> Plan {
        if self.znodes.is_none() && !self.plan.znodes.is_empty() {
            // In the same transaction: a path without its znodes would mean that somebody has deleted the keys.
            self.plan.znodes.insert(0, ZnodeWrite::Create { path: ROOT.to_owned(), data: Bytes::new() });
        }
        self.delete_empty_directories();
        self.check_object();
        let Planner { terms, agreed, object, keys, mut plan, changes, write, .. } = self;
        plan.object = (!write.is_empty()).then_some(write);
        if changes.is_empty() {
            return plan;
        }
        let mut values = agreed.clone();
        for Change { key, now, .. } in &changes {
            match now {
                Some(now) => drop(values.insert(key.clone(), *now)),
                None => drop(values.remove(key)),
            }
        }
        for change in changes.iter().filter(|_| !terms.binding.is_secret()) {
            let named = [change.now, change.lost.as_ref().and_then(|lost| lost.value)];
            let value = object.and_then(|it| it.values.get(&change.key));
            let data = keys.values.get(&change.key).map(|(_, znode)| &znode.data);
            for value in [value, data].into_iter().flatten() {
                let digest = Digest::of(value);
                if named.contains(&Some(digest)) {
                    plan.texts.insert(digest, value.clone());
                }
            }
        }
        let resource_version = object.map(|it| it.resource_version.clone());
        let revision = Revision {
            by: String::new(),
            scope: terms.scope(),
            resource_version,
            mark: object.and_then(|it| it.mark.clone()),
            changes,
            values,
        };
        let bytes = serde_json::to_vec(&revision).map_or(usize::MAX, |json| json.len());
        if bytes > MAX_VALUE {
            let why = "there are too many keys for one binding; split it into several".to_owned();
            return Plan { problems: [(Subject::all(Reason::TooLong), why)].into(), ..Plan::default() };
        }
        plan.revision = Some(revision);
        plan
    }
}

impl ObjectWrite {
    fn is_empty(&self) -> bool {
        self.set.is_empty() && self.remove.is_empty()
    }
}

impl ZnodeWrite {
    /// The znode, relative to the binding's path.
    #[must_use]
    pub fn path(&self) -> &str {
        match self {
            ZnodeWrite::Create { path, .. }
            | ZnodeWrite::Set { path, .. }
            | ZnodeWrite::Delete { path, .. } => path,
        }
    }

    fn bytes(&self) -> usize {
        let data = match self {
            ZnodeWrite::Create { data, .. } | ZnodeWrite::Set { data, .. } => data.len(),
            ZnodeWrite::Delete { .. } => 0,
        };
        self.path().len() + data
    }
}
