//! The store of nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kube::runtime::watcher;
use zoobridge_model::{Node, Nodes};
use zoobridge_publish::SilentNode;

use super::decode::{self, Malformed};
use super::objects::NodeObject;

/// The nodes. Like the other stores, it applies a list only when the list is complete.
#[derive(Debug, Default)]
pub(super) struct NodeStore {
    nodes: NodeList,
    staged: Option<NodeList>,
    complete_once: bool,
    /// The nodes that were unready both before and in the last list, with different resource versions.
    changed_unseen: BTreeSet<Arc<str>>,
}

#[derive(Debug, Default)]
struct NodeList {
    all: Nodes,
    silent: BTreeMap<Arc<str>, SilentNode>,
    /// The resource versions of the unready nodes.
    unready: BTreeMap<Arc<str>, String>,
}

impl NodeList {
    /// Sets or removes a node. Returns whether that is a change.
    fn set(&mut self, name: Arc<str>, node: Option<Node>, silent: Option<SilentNode>, version: &str) -> bool {
        if node.as_ref().is_some_and(|node| !node.ready) {
            self.unready.insert(Arc::clone(&name), version.to_owned());
        } else {
            self.unready.remove(&name);
        }
        let has_toggled = self.silent.remove(&name) != silent;
        self.silent.extend(silent.map(|silent| (Arc::clone(&name), silent)));
        let has_changed = self.all.remove(&name) != node;
        self.all.extend(node.map(|node| (name, node)));
        has_toggled || has_changed
    }

    /// The nodes that are unready in both lists, with different resource versions.
    fn unready_changed_since(&self, before: &NodeList) -> BTreeSet<Arc<str>> {
        let unready = self.unready.iter();
        let changed = unready.filter(|(name, new)| before.unready.get(*name).is_some_and(|old| old != *new));
        changed.map(|(name, _)| Arc::clone(name)).collect()
    }
}

impl NodeStore {
    /// All nodes; `None` before the first list is complete.
    pub(super) fn get(&self) -> Option<&Nodes> {
        self.complete_once.then_some(&self.nodes.all)
    }

    pub(super) fn silent(&self, name: &str) -> Option<SilentNode> {
        self.nodes.silent.get(name).copied()
    }

    pub(super) fn awaits_list(&self) -> bool {
        self.staged.is_some()
    }

    pub(super) fn has_changed_unseen(&self, name: &str) -> bool {
        self.changed_unseen.contains(name)
    }

    /// Applies an event. Returns whether the nodes have changed.
    ///
    /// # Errors
    /// The object is malformed. Its last known state is kept.
    pub(super) fn observe(&mut self, event: watcher::Event<NodeObject>) -> Result<bool, Malformed> {
        match event {
            watcher::Event::Init => self.staged = Some(NodeList::default()),
            watcher::Event::InitApply(object) | watcher::Event::Apply(object) => {
                let name = decode::node_name(&object)?;
                let (node, silent, error) = match decode::node_with_silence(&object) {
                    Ok((_, node, silent)) => (Some(node), silent, Ok(())),
                    Err(malformed) => {
                        (self.nodes.all.get(&name).cloned(), self.silent(&name), Err(malformed))
                    }
                };
                let version = object.metadata.known.resource_version.as_deref().unwrap_or_default();
                let has_changed =
                    self.staged.as_mut().unwrap_or(&mut self.nodes).set(name, node, silent, version);
                error?;
                return Ok(has_changed && self.staged.is_none());
            }
            watcher::Event::Delete(object) => {
                let name = decode::node_name(&object)?;
                let existed = self.staged.as_mut().unwrap_or(&mut self.nodes).set(name, None, None, "");
                return Ok(existed && self.staged.is_none());
            }
            watcher::Event::InitDone => {
                let Some(nodes) = self.staged.take() else { return Ok(false) };
                let is_new =
                    !self.complete_once || nodes.all != self.nodes.all || nodes.silent != self.nodes.silent;
                self.changed_unseen = nodes.unready_changed_since(&self.nodes);
                self.nodes = nodes;
                self.complete_once = true;
                return Ok(is_new);
            }
        }
        Ok(false)
    }
}

#[cfg(test)]
mod tests {
    use kube::runtime::watcher::Event;
    use serde_json::json;

    use super::*;

    fn node(name: &str, ready: &str, more: serde_json::Value) -> NodeObject {
        let mut node = json!({
            "metadata": {"name": name, "labels": {"topology.kubernetes.io/zone": "a"}},
            "status": {
                "addresses": [
                    {"type": "Hostname", "address": name},
                    {"type": "ExternalIP", "address": "8.8.8.8"},
                    {"type": "InternalIP", "address": "192.168.0.1"},
                    {"type": "InternalIP", "address": "fd00::1"},
                ],
                "conditions": [{"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": ready}],
            },
        });
        json_patch(&mut node, more);
        serde_json::from_value(node).unwrap()
    }

    fn json_patch(object: &mut serde_json::Value, more: serde_json::Value) {
        for (name, value) in more.as_object().into_iter().flatten() {
            match (object[name].is_object(), value.is_object()) {
                (true, true) => json_patch(&mut object[name], value.clone()),
                _ => object[name] = value.clone(),
            }
        }
    }

    #[test]
    fn a_node_takes_traffic_by_the_rules_of_the_service_controller() {
        let of = |ready: &str, more| decode::node(&node("n", ready, more)).unwrap().1;
        let plain = of("True", json!({}));
        assert_eq!(
            plain.addresses,
            ["192.168.0.1", "fd00::1"].map(|ip| ip.parse::<std::net::IpAddr>().unwrap())
        );
        assert_eq!(
            (plain.placement.node.as_deref(), plain.placement.zone.as_deref()),
            (Some("n"), Some("a"))
        );
        for (ready, more, expected) in [
            ("True", json!({}), true),
            ("False", json!({}), false),
            ("Unknown", json!({}), false),
            ("True", json!({"spec": {"unschedulable": true}}), true),
            ("True", json!({"spec": {"taints": [{"key": "ToBeDeletedByClusterAutoscaler"}]}}), false),
            ("True", json!({"spec": {"taints": [{"key": "other"}]}}), true),
            (
                "True",
                json!({"metadata": {"labels": {"node.kubernetes.io/exclude-from-external-load-balancers": ""}}}),
                false,
            ),
            ("True", json!({"status": null}), false),
        ] {
            assert_eq!(of(ready, more.clone()).takes_traffic, expected, "{ready} {more}");
        }
    }

    #[test]
    fn nodes_are_known_after_the_first_list_and_only_changes_are_reported() {
        let mut store = NodeStore::default();
        let list = |store: &mut NodeStore, names: &[&str]| {
            store.observe(Event::Init).unwrap();
            for name in names {
                assert_eq!(store.observe(Event::InitApply(node(name, "True", json!({})))), Ok(false));
            }
            assert!(store.get().is_none_or(|nodes| nodes.len() == 1));
            store.observe(Event::InitDone).unwrap()
        };
        assert!(list(&mut store, &["a"]));
        assert!(!list(&mut store, &["a"]));
        let heartbeat = json!({"metadata": {"resourceVersion": "9"}});
        assert_eq!(store.observe(Event::Apply(node("a", "True", heartbeat))), Ok(false));
        assert_eq!(store.observe(Event::Apply(node("a", "False", json!({})))), Ok(true));
        let malformed = node("a", "True", json!({"status": {"addresses": "x"}}));
        assert!(store.observe(Event::Apply(malformed.clone())).is_err());
        store.observe(Event::Init).unwrap();
        assert!(store.observe(Event::InitApply(malformed)).is_err());
        assert_eq!(store.observe(Event::InitDone), Ok(false), "a malformed node keeps its old value");
        assert_eq!(store.observe(Event::Delete(node("a", "True", json!({})))), Ok(true));
        assert_eq!(store.get().map(Nodes::len), Some(0));
    }

    #[test]
    fn only_a_write_that_the_watch_has_missed_counts_as_an_unseen_change() {
        let unready = |version: &str| node("a", "Unknown", json!({"metadata": {"resourceVersion": version}}));
        let list = |store: &mut NodeStore, version| {
            for event in [Event::Init, Event::InitApply(unready(version)), Event::InitDone] {
                store.observe(event).unwrap();
            }
            store.has_changed_unseen("a")
        };
        let mut store = NodeStore::default();
        assert!(!list(&mut store, "1"));
        assert!(list(&mut store, "3"));
        assert!(!list(&mut store, "3"), "repeated lists must not keep a dead node");
        store.observe(Event::Apply(unready("4"))).unwrap();
        assert!(!list(&mut store, "4"));
    }
}
