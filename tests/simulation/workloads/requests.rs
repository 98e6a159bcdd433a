//! Labelled ConfigMaps: teams' bindings appear, move, overlap, get successors and disappear, in two shared paths.
//!
//! - The bridge writes only a granted key, with a value that a labelled ConfigMap had while it asked for that path.
//! - It deletes no znode, since no team removes a key, and it never writes a ConfigMap.
//! - No predecessor takes over again: without an accident, a value is never replaced by an older one.
//! - Of bindings that overlap, only one writes.
//! - The newest ConfigMap of a team is synced in the end, unless it overlaps another one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::Workload;
use crate::cluster::{Checked, Cluster};
use crate::kubernetes::Write;
use crate::scenario::Accident;
use crate::tree::Commit;

#[derive(Default)]
pub(super) struct Requests {
    /// The number of each team's newest ConfigMap.
    generations: [usize; 3],
    edits: usize,
    /// When a team has last changed anything, and when it has last changed more than data.
    edited: Duration,
    rearranged: Duration,
    /// The znodes and values that were asked for.
    asked: BTreeSet<(String, String)>,
    /// The team that has written the common key of each path since the bindings have settled.
    writers: BTreeMap<String, String>,
}

const TEAMS: [&str; 3] = ["orders", "cart", "pay"];
const PATHS: [&str; 2] = ["/teams/one", "/teams/two"];
const COMMON: &str = "common.rule";
const PATH: &str = "zoobridge.io/path";
const KEYS: &str = "zoobridge.io/keys";
/// An ended binding keeps its znodes from others for 5 s.
const SYNC: Duration = Duration::from_secs(10);

fn annotation<'o>(object: &'o Value, name: &str) -> &'o str {
    object["metadata"]["annotations"][name].as_str().unwrap_or_default()
}

fn is_labelled(object: &Value) -> bool {
    object["metadata"]["labels"]["zoobridge.io/bind"] == "true"
}

/// The number of the edit that a value comes from.
fn edit(value: &str) -> usize {
    value.rsplit('=').next().unwrap().parse().unwrap()
}

impl Requests {
    fn name(&self, team: usize) -> String {
        format!("{}-{}", TEAMS[team], self.generations[team])
    }

    /// Applies a ConfigMap with new values. One of its keys belongs to another team.
    fn apply(&mut self, team: usize, mut object: Value, cluster: &mut Cluster) {
        self.edits += 1;
        let (own, value) = (format!("{}.rule", TEAMS[team]), format!("{}={}", TEAMS[team], self.edits));
        object["data"] =
            json!({&own: value, COMMON: value, format!("{}.rule", TEAMS[(team + 1) % 3]): value});
        let keys = [Some(&*own), annotation(&object, KEYS).contains(COMMON).then_some(COMMON)];
        for key in keys.into_iter().flatten().filter(|_| is_labelled(&object)) {
            self.asked.insert((format!("{}/{key}", annotation(&object, PATH)), value.clone()));
        }
        cluster.note(&format!("request {}: {value}: {}", self.name(team), object["metadata"]["annotations"]));
        cluster.kubernetes.apply(&object);
    }

    fn create(&mut self, team: usize, cluster: &mut Cluster) {
        self.generations[team] += 1;
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {
            "namespace": "default",
            "name": self.name(team),
            "labels": {"zoobridge.io/bind": "true"},
            "annotations": {
                PATH: cluster.choose(&PATHS),
                KEYS: keys(team, cluster),
                "zoobridge.io/binding-name": TEAMS[team],
            },
        }});
        self.apply(team, object, cluster);
    }
}

/// Patterns for a team's own key and for one that is not granted, and sometimes for the key that all are granted.
fn keys(team: usize, cluster: &mut Cluster) -> String {
    let common = if cluster.one_in(2) { COMMON } else { "" };
    format!("{}.*, {}.none, {common}", TEAMS[team], TEAMS[(team + 1) % 3])
}

impl Workload for Requests {
    fn config(&self) -> (&'static str, &'static str) {
        (
            "bindByLabel: true,",
            "{formats: [], bindings: {paths: [/teams/one, /teams/two], keys: ['{name}.*', common.rule]}},",
        )
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let (team, kind) = (cluster.random.usize(..TEAMS.len()), cluster.random.u8(..12));
        let (name, newest) =
            (self.name(team), cluster.kubernetes.get("ConfigMap", &self.name(team)).cloned());
        self.edited = cluster.now;
        if kind < 6 || newest.as_ref().is_none_or(|it| !is_labelled(it)) {
            self.rearranged = cluster.now;
            self.writers.clear();
        }
        let Some(mut object) = newest else { return self.create(team, cluster) };
        object["metadata"]["labels"] = json!({"zoobridge.io/bind": "true"});
        match kind {
            0 => return cluster.kubernetes.delete("ConfigMap", &name),
            1 => return self.create(team, cluster),
            2 => {
                self.create(team, cluster);
                return cluster.kubernetes.delete("ConfigMap", &name);
            }
            3 => object["metadata"]["labels"] = json!({}),
            4 => object["metadata"]["annotations"][PATH] = json!(cluster.choose(&PATHS)),
            5 => object["metadata"]["annotations"][KEYS] = json!(keys(team, cluster)),
            _ => {}
        }
        self.apply(team, object, cluster);
    }

    fn tick(&mut self, _: &mut Cluster) {}

    fn accident(&mut self, _: Accident, _: &mut Cluster) {
        self.writers.clear();
    }

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        for change in commit.changes.iter().filter(|it| commit.by.is_some() && it.path.ends_with(".rule")) {
            let path = &change.path;
            let Some(value) = change.after.as_ref().map(|znode| &znode.data) else {
                return Err(format!("a labelled binding deletes {path}"));
            };
            if !self.asked.contains(&(path.clone(), value.clone())) {
                return Err(format!("nobody was granted {value} in {path}"));
            }
            let team = value.split('=').next().unwrap();
            if !path.ends_with(COMMON) {
                let is_older = change.before.as_ref().is_some_and(|before| edit(&before.data) > edit(value));
                if is_older && cluster.accidents.is_empty() {
                    return Err(format!("{path} goes back to {value}"));
                }
            } else if cluster.is_overdue(self.rearranged, SYNC)
                && self.writers.entry(path.clone()).or_insert_with(|| team.to_owned()) != team
            {
                return Err(format!("two bindings write {path}"));
            }
        }
        Ok(())
    }

    fn written(&mut self, write: &Write, _: &Cluster) -> Checked {
        match write.by.is_some()
            && write.kind() == "ConfigMap"
            && !annotation(write.object(), PATH).is_empty()
        {
            true => Err(format!("the bridge writes the labelled ConfigMap {}", write.name())),
            false => Ok(()),
        }
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for (team, name) in TEAMS.into_iter().enumerate().filter(|_| cluster.is_overdue(self.edited, SYNC)) {
            let newest = cluster.kubernetes.get("ConfigMap", &self.name(team));
            let Some(object) = newest.filter(|it| is_labelled(it)) else { continue };
            let overlaps = |other: &Value| {
                annotation(other, PATH) == annotation(object, PATH)
                    && annotation(other, "zoobridge.io/binding-name") != name
                    && [other, object].iter().all(|it| annotation(it, KEYS).contains(COMMON))
            };
            let znode = cluster.tree.get(&format!("{}/{name}.rule", annotation(object, PATH)));
            let (wanted, found) =
                (object["data"][format!("{name}.rule")].as_str(), znode.map(|it| &*it.data));
            if wanted != found && !cluster.kubernetes.all("ConfigMap").any(overlaps) {
                return Err(format!(
                    "the binding of {name} has not converged: {found:?} instead of {wanted:?}"
                ));
            }
        }
        Ok(())
    }
}
