//! Labelled ConfigMaps: teams' bindings appear, move, overlap and disappear, in two shared paths. Teams edit, release,
//! roll back, rename and restore their ConfigMaps.
//!
//! - After every transaction, the keys of a team in a path are those of one whole version of one of its ConfigMaps.
//! - The bridge writes only a granted key, with a value that a labelled ConfigMap had while it asked for that path.
//! - It never writes a ConfigMap.
//! - Without a restore or a rollback, a value is never replaced by an older one.
//! - Of bindings that overlap, only one writes.
//! - The ConfigMap that a team wants is synced in the end, unless it overlaps another one or is held.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::Workload;
use super::bindings::{edit_number, is_held};
use crate::cluster::{Checked, Cluster};
use crate::kubernetes::Write;
use crate::scenario::{Accident, Action};
use crate::tally::Check;
use crate::tree::Commit;

pub(super) struct Requests {
    teams: [Team; 3],
    /// The team's own keys in each version, by its value.
    versions: BTreeMap<String, BTreeSet<String>>,
    /// When a team has last changed more than data.
    rearranged: Duration,
    /// The znodes and values that were asked for.
    requested: BTreeSet<(String, String)>,
    /// The values that teams have rolled back to.
    rollbacks: BTreeSet<String>,
    /// The team that has written the common key of each path since the bindings have settled.
    writers: BTreeMap<String, String>,
}

#[derive(Default)]
struct Team {
    name: &'static str,
    releases: usize,
    /// The suffix of its binding name. Every second rename returns to the previous name.
    suffix: usize,
    /// The name of the ConfigMap that it wants to be bound.
    wanted: String,
    /// When that must be bound at the latest, if the bridge is healthy.
    changed: Duration,
    delay: Duration,
    /// Whether its last rollback returned to a path that still had those values. The znodes do not show when that ends.
    is_rollback_invisible: bool,
    /// The remaining steps of a restore, the last one first.
    steps: Vec<Step>,
    /// Whether an accident may have left its ConfigMaps ambiguous. It then releases again.
    is_damaged: bool,
}

enum Step {
    Delete(String),
    Create(Value),
}

const PATHS: [&str; 2] = ["/teams/one", "/teams/two"];
const COMMON: &str = "common.rule";
const PATH: &str = "zoobridge.io/path";
const KEYS: &str = "zoobridge.io/keys";
const NAME: &str = "zoobridge.io/binding-name";
/// An ended binding keeps its znodes from others for 5 s.
const SYNC: Duration = Duration::from_secs(10);
/// A former ConfigMap returns after 30 s.
const ROLLBACK: Duration = Duration::from_secs(45);
/// The number of ConfigMaps at which a team prunes.
const KEPT: usize = 4;

fn annotation<'o>(object: &'o Value, name: &str) -> &'o str {
    object["metadata"]["annotations"][name].as_str().unwrap_or_default()
}

fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap()
}

fn value(object: &Value) -> &str {
    object["data"][COMMON].as_str().unwrap()
}

fn is_labelled(object: &Value) -> bool {
    object["metadata"]["labels"]["zoobridge.io/bind"] == "true"
}

impl Team {
    fn objects(&self, cluster: &Cluster) -> Vec<Value> {
        let is_ours = |object: &&Value| name(object).starts_with(self.name);
        cluster.kubernetes.all("ConfigMap").filter(is_ours).cloned().collect()
    }

    /// Patterns for its own keys and for one that is not granted, and sometimes for the key that all are granted.
    fn keys(&self, cluster: &mut Cluster) -> String {
        format!("{}.*, denied.*, {}", self.name, if cluster.one_in(2) { COMMON } else { "" })
    }

    fn is_synced(&self, object: &Value, cluster: &Cluster) -> bool {
        let znode = cluster.tree.get(&format!("{}/{}.rule", annotation(object, PATH), self.name));
        is_labelled(object) && znode.is_some_and(|znode| znode.data == value(object))
    }

    /// Deletes all its ConfigMaps but the wanted one.
    fn prune(&self, cluster: &mut Cluster) {
        for object in self.objects(cluster).iter().filter(|object| name(object) != self.wanted) {
            cluster.kubernetes.delete("ConfigMap", name(object));
        }
    }

    /// Plans to delete all its ConfigMaps and to create them again, in the reverse of the orders that `arrange` makes.
    fn restore(&mut self, mut objects: Vec<Value>, mut arrange: impl FnMut(&mut [Value])) {
        arrange(&mut objects);
        let exported = objects.iter().cloned().map(|mut object| {
            let old = object["metadata"].take();
            object["metadata"] = json!({
                "namespace": "default", "name": old["name"], "labels": old["labels"], "annotations": old["annotations"],
            });
            Step::Create(object)
        });
        self.steps = exported.collect();
        arrange(&mut objects);
        self.steps.extend(objects.iter().map(|object| Step::Delete(name(object).to_owned())));
    }
}

impl Requests {
    pub(super) fn new() -> Self {
        Requests {
            teams: ["orders", "cart", "pay"].map(|name| Team { name, ..Team::default() }),
            versions: BTreeMap::new(),
            rearranged: Duration::ZERO,
            requested: BTreeSet::new(),
            rollbacks: BTreeSet::new(),
            writers: BTreeMap::new(),
        }
    }

    /// Applies a ConfigMap with new values, and with a list of another length.
    fn apply(&mut self, team: usize, mut object: Value, cluster: &mut Cluster) {
        let team = self.teams[team].name;
        let value = format!("{team}={}", self.versions.len());
        let list = (0..cluster.random.usize(..7)).map(|index| format!("{team}.{index}.rule"));
        let own: BTreeSet<_> = list.chain([format!("{team}.rule")]).collect();
        let all = own.iter().map(String::as_str).chain([COMMON, "denied.rule"]);
        object["data"] = all.map(|key| (key, value.as_str())).collect();
        let common = annotation(&object, KEYS).contains(COMMON).then_some(COMMON);
        for key in own.iter().map(String::as_str).chain(common).filter(|_| is_labelled(&object)) {
            self.requested.insert((format!("{}/{key}", annotation(&object, PATH)), value.clone()));
        }
        let annotations = &object["metadata"]["annotations"];
        cluster.note(&format!("request {}: {value}, {} keys: {annotations}", name(&object), own.len()));
        self.versions.insert(value, own);
        cluster.kubernetes.apply(&object);
    }

    /// Creates a ConfigMap with a new name, usually for the path of the last one.
    fn release(&mut self, index: usize, cluster: &mut Cluster) {
        let team = &self.teams[index];
        let last = cluster.kubernetes.get("ConfigMap", &team.wanted);
        let path = last.map(|last| annotation(last, PATH).to_owned()).filter(|_| !cluster.one_in(4));
        let path = path.unwrap_or_else(|| cluster.choose(&PATHS).unwrap().to_owned());
        let keys = team.keys(cluster);
        self.release_at(index, &path, &keys, cluster);
    }

    fn release_at(&mut self, index: usize, path: &str, keys: &str, cluster: &mut Cluster) {
        let team = &mut self.teams[index];
        team.releases += 1;
        team.wanted = format!("{}-{}", team.name, team.releases);
        let object = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {
            "namespace": "default",
            "name": team.wanted,
            "labels": {"zoobridge.io/bind": "true"},
            "annotations": {
                PATH: path,
                KEYS: keys,
                NAME: format!("{}{}", team.name, team.suffix),
            },
        }});
        self.apply(index, object, cluster);
    }

    /// A team has changed more than data. Its binding follows within `delay`.
    fn rearrange(&mut self, team: usize, delay: Duration, cluster: &Cluster) {
        self.teams[team].changed = cluster.now;
        self.teams[team].delay = delay;
        self.rearranged = self.rearranged.max(cluster.now + delay - SYNC);
        self.writers.clear();
    }

    fn check_version(&self, team: &str, path: &str, cluster: &Cluster) -> Checked {
        cluster.count(Check::WholeVersion);
        let found = cluster.tree.below(path).map(|(znode, found)| (&znode[path.len() + 1..], &found.data));
        let found: BTreeMap<_, _> = found.filter(|(key, _)| key.starts_with(team)).collect();
        let is_version = |value: &&String| {
            found.values().all(|other| other == value) && found.keys().eq(self.versions[*value].iter())
        };
        if found.values().next().is_some_and(is_version) {
            return Ok(());
        }
        Err(format!("{path} has a configuration that nobody wrote: {found:?}"))
    }
}

impl Workload for Requests {
    fn config(&self) -> (&'static str, &'static str) {
        (
            "bindByLabel: true,",
            "{formats: [], bindings: {paths: [/teams/one, /teams/two], keys: [orders.*, cart.*, pay.*, common.rule]}},",
        )
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let index = cluster.random.usize(..self.teams.len());
        let kind = cluster.random.u8(..20);
        let team = &self.teams[index];
        let wanted = cluster.kubernetes.get("ConfigMap", &team.wanted).cloned();
        let is_synced = wanted.as_ref().is_some_and(|object| team.is_synced(object, cluster));
        let is_bound = is_synced && !team.is_rollback_invisible;
        let is_rolling_back =
            team.delay == ROLLBACK && !is_bound && !cluster.is_overdue(team.changed, ROLLBACK);
        if !team.steps.is_empty() || is_rolling_back {
            return;
        }
        let objects = team.objects(cluster);
        if kind < 12 || !wanted.as_ref().is_some_and(is_labelled) {
            self.rearrange(index, SYNC, cluster);
        }
        let team = &mut self.teams[index];
        team.changed = cluster.now;
        let Some(mut object) = wanted else {
            team.prune(cluster);
            return self.release(index, cluster);
        };
        object["metadata"]["labels"] = json!({"zoobridge.io/bind": "true"});
        match kind {
            0 => {
                team.wanted.clear();
                return team.prune(cluster);
            }
            1 => {
                team.suffix = 1 - team.suffix;
                team.prune(cluster);
                cluster.kubernetes.delete("ConfigMap", &team.wanted);
                return self.release(index, cluster);
            }
            2 => {
                team.prune(cluster);
                object["metadata"]["labels"] = json!({});
            }
            3 => object["metadata"]["annotations"][PATH] = json!(cluster.choose(&PATHS)),
            4 => object["metadata"]["annotations"][KEYS] = json!(team.keys(cluster)),
            5 if is_synced && objects.len() > 1 => {
                let former = objects.iter().find(|object| name(object) != team.wanted).unwrap();
                team.wanted = name(former).to_owned();
                team.is_rollback_invisible = team.is_synced(former, cluster);
                team.prune(cluster);
                cluster.note(&format!("request {}: rolled back to", team.wanted));
                self.rollbacks.insert(value(former).to_owned());
                return self.rearrange(index, ROLLBACK, cluster);
            }
            6 | 7 if is_synced => return team.restore(objects, |objects| cluster.random.shuffle(objects)),
            5..12 => {
                self.release(index, cluster);
                // Several new ConfigMaps would be ambiguous.
                if !is_synced || objects.len() == KEPT {
                    self.teams[index].prune(cluster);
                }
                return;
            }
            _ => {}
        }
        self.apply(index, object, cluster);
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        for index in 0..self.teams.len() {
            let team = &mut self.teams[index];
            match team.steps.pop() {
                Some(Step::Delete(name)) => cluster.kubernetes.delete("ConfigMap", &name),
                Some(Step::Create(object)) => cluster.kubernetes.apply(&object),
                None if team.is_damaged && cluster.is_healthy() => {
                    team.is_damaged = false;
                    self.release(index, cluster);
                    self.teams[index].prune(cluster);
                }
                None => continue,
            }
            self.rearrange(index, SYNC, cluster);
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        for index in 0..self.teams.len() {
            let team = &mut self.teams[index];
            match action {
                Action::Release | Action::Overlap => {
                    let keys =
                        format!("{}.*, {}", team.name, if action == Action::Overlap { COMMON } else { "" });
                    self.release_at(index, PATHS[0], &keys, cluster);
                    self.rearrange(index, SYNC, cluster);
                }
                Action::Restore => team.restore(team.objects(cluster), |_| {}),
                Action::Edit => {
                    let Some(object) = cluster.kubernetes.get("ConfigMap", &team.wanted).cloned() else {
                        continue;
                    };
                    team.changed = cluster.now;
                    self.apply(index, object, cluster);
                }
                _ => {}
            }
        }
    }

    fn accident(&mut self, accident: Accident, _: &mut Cluster) {
        use Accident::{EtcdRestored, ZookeeperRestored, ZookeeperWiped};
        self.writers.clear();
        for team in self
            .teams
            .iter_mut()
            .filter(|_| matches!(accident, EtcdRestored | ZookeeperRestored | ZookeeperWiped))
        {
            team.is_damaged = true;
            team.steps.clear();
        }
    }

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let mut written = BTreeSet::new();
        for change in
            commit.changes.iter().filter(|change| commit.by.is_some() && change.path.ends_with(".rule"))
        {
            let path = &change.path;
            let (directory, key) = path.rsplit_once('/').unwrap();
            written.extend((key != COMMON).then(|| (key.split('.').next().unwrap(), directory)));
            let value = match &change.after {
                None if key == COMMON => return Err(format!("a labelled binding deletes {path}")),
                None => continue,
                Some(znode) => &znode.data,
            };
            if !self.requested.contains(&(path.clone(), value.clone())) {
                return Err(format!("nobody was granted {value} in {path}"));
            }
            let team = value.split('=').next().unwrap();
            if key != COMMON {
                let is_older = change
                    .before
                    .as_ref()
                    .is_some_and(|before| edit_number(&before.data) > edit_number(value));
                let is_source_restored =
                    self.teams.iter().any(|other| other.name == team && other.is_damaged);
                if is_older && !self.rollbacks.contains(value) && !is_source_restored {
                    return Err(format!("{path} lacks the intended version: it goes back to {value}"));
                }
            } else if cluster.is_overdue(self.rearranged, SYNC) {
                cluster.count(Check::SingleWriter);
                if self.writers.entry(path.clone()).or_insert_with(|| team.to_owned()) != team {
                    return Err(format!("two bindings write {path}"));
                }
            }
        }
        written.into_iter().try_for_each(|(team, path)| self.check_version(team, path, cluster))
    }

    fn written(&mut self, write: &Write, _: &Cluster) -> Checked {
        if write.by.is_some() && write.kind() == "ConfigMap" && !annotation(write.object(), PATH).is_empty() {
            return Err(format!("the bridge writes the labelled ConfigMap {}", write.name()));
        }
        Ok(())
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        let is_due = |team: &&Team| {
            !team.is_damaged && team.steps.is_empty() && cluster.is_overdue(team.changed, team.delay)
        };
        for team in self.teams.iter().filter(is_due) {
            let wanted = cluster.kubernetes.get("ConfigMap", &team.wanted);
            let Some(object) = wanted.filter(|object| is_labelled(object)) else { continue };
            // Another team keeps its claim while it rolls back, and for a moment after it has left.
            let may_overlap = |other: &Team| {
                let overlaps = |other: &Value| {
                    annotation(other, PATH) == annotation(object, PATH)
                        && annotation(other, KEYS).contains(COMMON)
                };
                other.name != team.name && (!is_due(&other) || other.objects(cluster).iter().any(overlaps))
            };
            let is_excused = (annotation(object, KEYS).contains(COMMON)
                && self.teams.iter().any(may_overlap))
                || is_held(&format!("default.{}", annotation(object, NAME)), cluster);
            if !team.is_synced(object, cluster) && !is_excused {
                return Err(format!(
                    "the binding of {} lacks the intended version {}",
                    team.name,
                    value(object)
                ));
            }
        }
        Ok(())
    }
}
