//! Bindings: users edit ConfigMaps and their znodes. There is one binding for each direction, and no value is used twice.
//!
//! - No value is lost: the bridge overwrites or deletes only a value that a user has replaced or deleted. With one
//!   direction, the source also wins after an accident of its own.
//! - No accident deletes a key on the other side.
//! - The source of a binding with one direction is never written.
//! - Both sides are equal in the end, except for conflicts, which users resolve.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::Workload;
use crate::cluster::{Checked, Cluster};
use crate::kubernetes::Write;
use crate::scenario::{Accident, Action};
use crate::tally::{Check, KnownLimit};
use crate::tree::{Commit, Znode};
use crate::zookeeper::{create, delete, set};

pub(super) struct Bindings([Binding; 3]);

#[derive(Default)]
struct Binding {
    /// The name of the binding, of its ConfigMap and of its path.
    name: &'static str,
    /// The sides that users edit.
    sources: &'static [Side],
    /// The values that users have replaced or deleted.
    replaced: BTreeSet<String>,
    /// The values that an accident has deleted. Users replace them when they fill that side again.
    deleted: Vec<String>,
    /// Whether an accident has ever deleted a value.
    has_lost_keys: bool,
    /// The keys of an accident that deleted too few for the deletion guard.
    unguarded: Values,
    /// Keys that may have a conflict, because both sides were edited or there was an accident.
    contested: BTreeSet<&'static str>,
    /// The keys that a re-created ConfigMap lacked when it was edited. A new leader cannot tell whether the edit has
    /// removed them, and reports conflicts.
    unconfirmed: BTreeSet<&'static str>,
    /// The last edit before an accident of the only source, or before one of each side.
    reverted: Option<usize>,
    /// Whether the ConfigMap was re-created or restored.
    has_old_config_map: bool,
    edits: usize,
    edited: Duration,
    /// Whether an accident is in progress. Its changes are not edits, and users make none.
    is_damaged: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Kubernetes,
    Zookeeper,
}

type Values = BTreeMap<String, String>;

const BOTH: &[Side] = &[Side::Kubernetes, Side::Zookeeper];
/// With both directions, a key's name says on which side it is edited. Users delete only the optional keys, which are
/// too few for the deletion guard.
const KEYS: [&str; 8] = ["k1", "k2", "k-optional", "z1", "z2", "z-optional", "shared", "shared-optional"];
/// The time in which a change is copied. Deletions in ZooKeeper wait for 2 s.
const SYNC: Duration = Duration::from_secs(5);

/// Whether the leader has stored a hold for this binding.
pub(super) fn is_held(binding: &str, cluster: &Cluster) -> bool {
    let is_hold = |(path, znode): (&String, &Znode)| {
        path.contains("/state/holds/")
            && znode.data.contains(&format!(r#""kind":"binding","subject":"{binding}""#))
    };
    cluster.tree.below("/zoobridge").any(is_hold)
}

/// The number of the edit that a value comes from.
pub(super) fn edit_number(value: &str) -> usize {
    value.rsplit('=').next().unwrap().parse().unwrap()
}

fn is_value_of(key: &str, value: &str) -> bool {
    value.split('=').next() == Some(key)
}

impl Binding {
    fn new(name: &'static str, sources: &'static [Side], cluster: &mut Cluster) -> Binding {
        let binding = Binding { name, sources, ..Binding::default() };
        for &side in sources {
            binding.write(side, None, Some(&binding.manifest(side)), cluster);
        }
        binding
    }

    fn path(&self) -> String {
        format!("/config/{}", self.name)
    }

    /// The sides on which users edit a key.
    fn editors(&self, key: &str) -> &'static [Side] {
        match key.as_bytes()[0] {
            b'k' if self.sources == BOTH => &[Side::Kubernetes],
            b'z' if self.sources == BOTH => &[Side::Zookeeper],
            _ => self.sources,
        }
    }

    /// The original content of a side.
    fn manifest(&self, side: Side) -> Values {
        let keys = KEYS.iter().filter(|key| self.sources != BOTH || self.editors(key)[0] == side);
        keys.map(|key| (key.to_string(), format!("{key}=0"))).collect()
    }

    fn new_value(&mut self, key: &str) -> String {
        self.edits += 1;
        format!("{key}={}", self.edits)
    }

    /// The content of a side; `None` if the ConfigMap or the path does not exist.
    fn read(&self, side: Side, cluster: &Cluster) -> Option<Values> {
        if side == Side::Kubernetes {
            let data = &cluster.kubernetes.get("ConfigMap", self.name)?["data"];
            return Some(
                KEYS.iter()
                    .filter_map(|key| Some((key.to_string(), data[key].as_str()?.to_owned())))
                    .collect(),
            );
        }
        let path = self.path();
        cluster.tree.get(&path)?;
        Some(
            cluster
                .tree
                .below(&path)
                .map(|(descendant, znode)| (descendant[path.len() + 1..].to_owned(), znode.data.clone()))
                .collect(),
        )
    }

    /// Changes the content of a side in one write. `None` means that the ConfigMap or the path does not exist.
    fn write(&self, side: Side, from: Option<&Values>, to: Option<&Values>, cluster: &mut Cluster) {
        if side == Side::Kubernetes {
            let Some(values) = to else { return cluster.kubernetes.delete("ConfigMap", self.name) };
            let new = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"namespace": "default", "name": self.name}});
            let mut object = cluster.kubernetes.get("ConfigMap", self.name).cloned().unwrap_or(new);
            object["data"] = json!(values);
            return cluster.kubernetes.apply(&object);
        }
        let path = self.path();
        if from.is_none() && to.is_some() {
            cluster.make_directory("/config").into_iter().for_each(|op| cluster.zookeeper.write(vec![op]));
        }
        let mut ops: Vec<_> =
            (from.is_none() && to.is_some()).then(|| create(&path, "")).into_iter().collect();
        for key in KEYS {
            let znode = format!("{path}/{key}");
            match (from.and_then(|version| version.get(key)), to.and_then(|version| version.get(key))) {
                (None, Some(value)) => ops.push(create(&znode, value)),
                (Some(old), Some(value)) if old != value => ops.push(set(&znode, value)),
                (Some(_), None) => ops.push(delete(&znode)),
                _ => {}
            }
        }
        ops.extend((from.is_some() && to.is_none()).then(|| delete(&path)));
        cluster.zookeeper.write(ops);
    }

    /// Sets or deletes one key, if the side exists.
    fn edit(&mut self, side: Side, key: &str, value: Option<&String>, cluster: &mut Cluster) {
        let Some(from) = self.read(side, cluster) else { return };
        if side == Side::Kubernetes && cluster.is_recovering_from(Accident::Recreated) {
            self.unconfirmed.extend(KEYS.iter().filter(|key| !from.contains_key(**key)));
        }
        let mut to = from.clone();
        to.remove(key);
        to.extend(value.map(|value| (key.to_owned(), value.clone())));
        self.edited = cluster.now;
        self.write(side, Some(&from), Some(&to), cluster);
        cluster.note(&format!("binding {}: {key} is {value:?} in {side:?}", self.name));
    }

    /// A source that has lost all keys, and that the bridge will not create again. It may have got two new keys since.
    fn emptied(&self, cluster: &Cluster) -> Option<Side> {
        let is_empty =
            |side: &Side| self.read(*side, cluster).map_or(self.sources != BOTH, |values| values.len() <= 2);
        self.sources.iter().copied().find(is_empty)
    }

    /// The keys that differ, with their values in Kubernetes and in ZooKeeper.
    fn differences(&self, cluster: &Cluster) -> Vec<(&'static str, [Option<String>; 2])> {
        let sides =
            [Side::Kubernetes, Side::Zookeeper].map(|side| self.read(side, cluster).unwrap_or_default());
        let values = KEYS.into_iter().map(|key| (key, sides.each_ref().map(|side| side.get(key).cloned())));
        values.filter(|(_, [one, other])| one != other).collect()
    }

    /// Records that an accident has replaced the content of a side.
    fn revert(&mut self, side: Side, accident: Accident) {
        if self.sources == [side] {
            self.reverted = Some(self.edits);
        } else if self.sources == BOTH && side == Side::Kubernetes {
            self.has_old_config_map |= matches!(accident, Accident::Recreated | Accident::EtcdRestored);
        } else if self.has_old_config_map && accident == Accident::ZookeeperRestored {
            self.reverted = Some(self.edits);
        }
    }

    /// Whether a value precedes such an accident, and the two sides have differed since.
    fn is_reverted(&self, key: &str, value: &str) -> bool {
        self.reverted.is_some_and(|last_edit| edit_number(value) <= last_edit) && self.contested.contains(key)
    }

    /// Whether a user has replaced a value. With one direction, an accident of the source counts as its edit.
    fn is_replaced(&self, key: &str, value: &str) -> bool {
        self.replaced.contains(value) || self.sources != BOTH && self.is_reverted(key, value)
    }

    /// Checks the change of one key.
    fn changed(
        &mut self,
        by: Option<usize>,
        side: Side,
        key: &str,
        before: Option<&str>,
        after: Option<&str>,
        cluster: &Cluster,
    ) -> Checked {
        let name = self.name;
        if by.is_some() && self.sources == [side] && before != after {
            return Err(format!("binding {name} writes {key} in its source"));
        }
        if by.is_none() && !self.is_damaged && before.is_none() && after.is_some() {
            self.replaced.extend(self.deleted.iter().filter(|value| is_value_of(key, value)).cloned());
        }
        let Some(value) = before.filter(|_| before != after) else { return Ok(()) };
        if by.is_some() {
            let is_after_accident = self.sources != BOTH && !cluster.accidents.is_empty();
            cluster.count(if is_after_accident { Check::OverwriteAfterAccident } else { Check::Overwrite });
        }
        if by.is_none() && self.is_damaged {
            self.deleted.push(value.to_owned());
            self.has_lost_keys = true;
        } else if by.is_none()
            || after.is_none()
                && cluster.excuses(
                    KnownLimit::FewKeys,
                    self.unguarded.remove(key).is_some_and(|deleted| deleted == value),
                )
        {
            self.replaced.insert(value.to_owned());
        } else if after.is_none() && !key.ends_with("optional") {
            return Err(format!("binding {name} deletes the key {key} in {side:?} after an accident"));
        } else if !self.is_replaced(key, value)
            && !cluster
                .excuses(KnownLimit::RevertedTwice, side == Side::Zookeeper && self.is_reverted(key, value))
        {
            return Err(format!("binding {name} loses the value {value} in {side:?} to {after:?}"));
        }
        Ok(())
    }
}

impl Bindings {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        Bindings([
            Binding::new("both", BOTH, cluster),
            Binding::new("to-zookeeper", &[Side::Kubernetes], cluster),
            Binding::new("to-kubernetes", &[Side::Zookeeper], cluster),
        ])
    }
}

impl Workload for Bindings {
    fn config(&self) -> (&'static str, &'static str) {
        let bindings = "bindings: [\
            {name: both, namespace: default, configMap: both, path: /config/both, direction: both}, \
            {name: to-zookeeper, namespace: default, configMap: to-zookeeper, path: /config/to-zookeeper, direction: to-zookeeper}, \
            {name: to-kubernetes, namespace: default, configMap: to-kubernetes, path: /config/to-kubernetes, direction: to-kubernetes}],";
        (bindings, "{formats: [], bindings: {paths: [/config]}},")
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let binding = &mut self.0[cluster.choose(&[0, 0, 0, 1, 2]).unwrap()];
        let key = cluster.choose(&KEYS).unwrap();
        let side = cluster.choose(binding.editors(key)).unwrap();
        // A restored ConfigMap that is edited before the bridge sees it cannot be told from an edit.
        let is_restored = side == Side::Kubernetes && cluster.is_recovering_from(Accident::EtcdRestored);
        if binding.is_damaged || is_restored || binding.emptied(cluster).is_some() {
            return;
        }
        if binding.editors(key) == BOTH && !cluster.is_overdue(binding.edited, SYNC) {
            binding.contested.insert(key);
        }
        let value = (!key.ends_with("optional") || cluster.one_in(2)).then(|| binding.new_value(key));
        binding.edit(side, key, value.as_ref(), cluster);
    }

    /// Fills a side that an accident has emptied, and resolves conflicts.
    fn tick(&mut self, cluster: &mut Cluster) {
        for binding in self.0.iter_mut().filter(|entry| !entry.is_damaged && !entry.contested.is_empty()) {
            if let Some(side) = binding.emptied(cluster) {
                binding.replaced.extend(binding.deleted.iter().cloned());
                // An earlier accident may have deleted keys of the other source. The new values conflict with that.
                let other = binding.sources.iter().find(|source| **source != side);
                let other = other.and_then(|other| binding.read(*other, cluster));
                let is_missing = |value: &String| {
                    other.as_ref().is_some_and(|other| !other.keys().any(|key| is_value_of(key, value)))
                };
                binding.deleted.retain(is_missing);
                // If the bridge has not seen the restore yet, this is an edit of the values that the backup lacks.
                if side == Side::Kubernetes && cluster.is_recovering_from(Accident::EtcdRestored) {
                    let copies = binding.read(Side::Zookeeper, cluster).unwrap_or_default();
                    binding.replaced.extend(copies.into_values());
                }
                let values: Values =
                    KEYS.iter().map(|key| (key.to_string(), binding.new_value(key))).collect();
                binding.write(side, binding.read(side, cluster).as_ref(), Some(&values), cluster);
            } else if cluster.is_overdue(binding.edited, SYNC) {
                binding.contested = binding.differences(cluster).into_iter().map(|(key, _)| key).collect();
                binding.unconfirmed.retain(|key| binding.contested.contains(key));
                let values: Values = binding
                    .contested
                    .clone()
                    .iter()
                    .map(|key| (key.to_string(), binding.new_value(key)))
                    .collect();
                for &side in binding.sources.iter().filter(|_| !values.is_empty()) {
                    let from = binding.read(side, cluster);
                    let to = from.clone().into_iter().flatten().chain(values.clone()).collect();
                    binding.write(side, from.as_ref(), Some(&to), cluster);
                    binding.edited = cluster.now;
                }
            }
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        for binding in self.0.iter_mut().filter(|_| action == Action::Edit) {
            let value = binding.new_value(KEYS[0]);
            binding.edit(binding.sources[0], KEYS[0], Some(&value), cluster);
        }
    }

    fn accident(&mut self, accident: Accident, cluster: &mut Cluster) {
        use Accident::{Deleted, InvalidAnnotation, KeysDeleted, KubeletsDisconnected, Recreated, RuleTypo};
        if matches!(accident, RuleTypo | InvalidAnnotation | KubeletsDisconnected) {
            return;
        }
        for binding in &mut self.0 {
            binding.contested = KEYS.into();
            binding.is_damaged = true;
            let side = match accident {
                Accident::EtcdRestored => Side::Kubernetes,
                Accident::ZookeeperRestored | Accident::ZookeeperWiped => Side::Zookeeper,
                _ => cluster.choose(BOTH).unwrap(),
            };
            binding.revert(side, accident);
            let Some(from) =
                binding.read(side, cluster).filter(|_| matches!(accident, Deleted | Recreated | KeysDeleted))
            else {
                continue;
            };
            // The bridge has not yet filled a side that was re-created.
            if accident == KeysDeleted && from.len() <= KEYS.len() / 2 {
                binding.unguarded = from.clone();
            }
            binding.write(side, Some(&from), (accident == KeysDeleted).then(Values::new).as_ref(), cluster);
            if accident == Recreated {
                binding.write(side, None, Some(&binding.manifest(side)), cluster);
            }
            cluster.note(&format!("binding {}: the accident is in {side:?}", binding.name));
        }
    }

    fn recover(&mut self, _: Accident, _: &mut Cluster) {
        self.0.iter_mut().for_each(|binding| binding.is_damaged = false);
    }

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        for change in &commit.changes {
            let Some((name, key)) =
                change.path.strip_prefix("/config/").and_then(|rest| rest.split_once('/'))
            else {
                continue;
            };
            let binding = self.0.iter_mut().find(|entry| entry.name == name).unwrap();
            let [before, after] = [&change.before, &change.after]
                .map(|znode| znode.as_ref().map(|Znode { data, .. }| data.as_str()));
            binding.changed(commit.by, Side::Zookeeper, key, before, after, cluster)?;
        }
        Ok(())
    }

    fn written(&mut self, write: &Write, cluster: &Cluster) -> Checked {
        let binding =
            self.0.iter_mut().find(|entry| write.kind() == "ConfigMap" && entry.name == write.name());
        let Some(binding) = binding else { return Ok(()) };
        KEYS.into_iter().try_for_each(|key| {
            let [before, after] = [&write.before, &write.after]
                .map(|value| value.as_deref().and_then(|object: &Value| object["data"][key].as_str()));
            binding.changed(write.by, Side::Kubernetes, key, before, after, cluster)
        })
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for binding in self.0.iter().filter(|entry| cluster.is_overdue(entry.edited, SYNC)) {
            cluster.count(Check::BindingDeadline);
            for (key, values) in binding.differences(cluster) {
                let was_deleted = binding.deleted.iter().any(|value| is_value_of(key, value));
                // The hold of an accident also covers the keys that users delete before it ends.
                let is_held = (was_deleted || key.ends_with("optional") && binding.has_lost_keys)
                    && is_held(binding.name, cluster);
                let may_stay = match binding.sources {
                    // Without its source or its history, a binding leaves the keys of the target alone.
                    [source] => {
                        let restores =
                            [Accident::ZookeeperWiped, Accident::ZookeeperRestored, Accident::EtcdRestored];
                        // A re-created target has the original keys, also those that the source deleted earlier.
                        let is_revived = cluster.time_of(Accident::Recreated).is_some()
                            && values.contains(&Some(format!("{key}=0")));
                        let is_foreign = binding.read(*source, cluster).is_none()
                            || is_revived
                            || restores.iter().any(|accident| cluster.time_of(*accident).is_some());
                        values[*source as usize].is_none() && (is_held || is_foreign)
                    }
                    // Missing keys are copied, unless their deletion is held, or conflicts with an edit.
                    _ => {
                        values.iter().all(Option::is_some)
                            || key.ends_with("optional")
                            || is_held
                            || was_deleted && cluster.time_of(Accident::KeysDeleted).is_some()
                            || cluster
                                .excuses(KnownLimit::UnconfirmedWrite, binding.unconfirmed.contains(key))
                    }
                };
                if !(may_stay && (is_held || binding.contested.contains(key))) {
                    return Err(format!("binding {} has not converged: {key} is {values:?}", binding.name));
                }
            }
        }
        Ok(())
    }
}
