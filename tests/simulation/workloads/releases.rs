//! Releases whose calls follow a Rollout: steps, aborts and promotions, while pods are replaced and the Rollout is deleted.
//!
//! The bridge is *at rest* once it must have written all changes. After each transaction:
//!
//! - No revision gets more than the highest share that a table has given it since the last rest. So an aborted one stays
//!   unlisted, also through a failover. That does not hold after other providers have left, until the next rest.
//! - The bridge does not empty a name.
//!
//! At rest, the weights give each revision its share, by interface and by application, and the bridge does not write.

use std::collections::BTreeMap;
use std::time::Duration;

use serde_json::json;
use zoobridge_publish::split::ROLLOUT_HASH;

use super::Workload;
use super::publishing::apply_slice;
use super::shares::registry::{INSTANCES, Listed, PROVIDERS, directory_of, percentage, registrations};
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::scenario::Accident;
use crate::tally::{Check, KnownLimit};
use crate::tree::Commit;
use crate::zookeeper::create;

pub(super) struct Releases {
    /// The value of `zoobridge.io/traffic`.
    percent: Option<u8>,
    has_machines: bool,
    stable: u32,
    /// The newest revision.
    new: u32,
    /// How many of [`STEPS`] it has passed.
    steps: usize,
    is_aborted: bool,
    has_rollout: bool,
    /// The ready pods of each revision.
    pods: BTreeMap<u32, Vec<String>>,
    started_pods: usize,
    changed: Duration,
    /// The highest percentage that each revision was to get since the last rest.
    ceilings: BTreeMap<u32, f64>,
    /// Whether providers have left since then, whose calls the others get until their next weights.
    has_lost_providers: bool,
    /// The znodes that another client has deleted since then.
    deleted_by_others: Vec<String>,
}

const NAME: &str = "orders";
const STEPS: [u8; 4] = [1, 10, 50, 100];
const MACHINES: [&str; 2] = ["192.0.2.1", "192.0.2.2"];
/// In percentage points. It covers the tolerance and the rounding.
const MAX_ERROR: f64 = 1.5;

/// The revision of the pod at this address.
fn revision_of(address: &str) -> Option<u32> {
    address.strip_prefix("10.")?.split('.').next()?.parse().ok()
}

impl Releases {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        let (percent, has_machines) =
            cluster.choose(&[(None, false), (Some(100), false), (Some(50), true)]).unwrap();
        // Without a warm-up, no canary waits for the stable pods, so each share is exact at rest.
        let interface = "acme.orders?warmup=0";
        let mut annotations = json!({
            "zoobridge.io/dubbo": interface, "zoobridge.io/dubbo3": interface,
            "zoobridge.io/split": format!("rollout/{NAME}"),
        });
        if let Some(percent) = percent {
            annotations["zoobridge.io/traffic"] = format!("{percent}%").into();
        }
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"namespace": "default", "name": NAME, "annotations": annotations},
            "spec": {"selector": {"app": NAME}, "ports": [{"name": "http", "port": 80}]},
        }));
        if has_machines {
            let mut ops = [PROVIDERS, INSTANCES].map(|path| cluster.make_directory(path)).concat();
            let znodes = MACHINES.iter().flat_map(|address| registrations(address, None, 1));
            ops.extend(znodes.map(|(path, data)| create(&path, &data)));
            cluster.zookeeper.write(ops);
        }
        let mut releases = Releases {
            percent,
            has_machines,
            stable: 1,
            new: 1,
            steps: 0,
            is_aborted: false,
            has_rollout: true,
            pods: BTreeMap::new(),
            started_pods: 0,
            changed: cluster.now,
            ceilings: BTreeMap::new(),
            has_lost_providers: false,
            deleted_by_others: Vec::new(),
        };
        (0..3).for_each(|_| releases.start_pod(1, cluster));
        releases.apply(cluster);
        releases
    }

    fn start_pod(&mut self, revision: u32, cluster: &mut Cluster) {
        self.started_pods += 1;
        let address = format!("10.{revision}.{}.{}", self.started_pods / 200, self.started_pods % 200 + 1);
        let labels = json!({"app": NAME, ROLLOUT_HASH: revision.to_string()});
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Pod",
            "metadata": {"namespace": "default", "name": address, "labels": labels},
            "spec": {"containers": [{"name": "app", "image": "app"}]},
        }));
        self.pods.entry(revision).or_default().push(address);
    }

    /// Writes the slice and the Rollout.
    fn apply(&mut self, cluster: &mut Cluster) {
        let endpoint = |address: &String| {
            let uid = &cluster.kubernetes.get("Pod", address).unwrap()["metadata"]["uid"];
            json!({"addresses": [address], "targetRef": {"kind": "Pod", "name": address, "uid": uid}})
        };
        let endpoints = self.pods.values().flatten().map(endpoint).collect();
        apply_slice(cluster, NAME, endpoints);
        // The last pause keeps the release at its full weight.
        let steps =
            STEPS.map(|weight| json!({"setWeight": weight})).into_iter().chain([json!({"pause": {}})]);
        if self.has_rollout {
            cluster.kubernetes.apply(&json!({
                "apiVersion": "argoproj.io/v1alpha1", "kind": "Rollout",
                "metadata": {"namespace": "default", "name": NAME},
                "spec": {"strategy": {"canary": {"trafficRouting": {}, "steps": Vec::from_iter(steps)}}},
                "status": {
                    "stableRS": self.stable.to_string(), "currentPodHash": self.new.to_string(),
                    "currentStepIndex": self.steps, "abort": self.is_aborted,
                },
            }));
        } else {
            cluster.kubernetes.delete("Rollout", NAME);
        }
        let Releases { stable, new, has_rollout, pods, .. } = &*self;
        cluster.note(&format!(
            "stable {stable}, new {new} at {}, Rollout {has_rollout}, {pods:?}",
            self.weight()
        ));
        self.changed = cluster.now;
        self.note_targets();
    }

    /// That of the new revision.
    fn weight(&self) -> u8 {
        let is_running = self.new != self.stable && !self.is_aborted;
        self.steps.checked_sub(1).filter(|_| is_running).map_or(0, |step| STEPS[step])
    }

    /// The percentage of all calls that a revision must get.
    fn target(&self, revision: u32) -> f64 {
        let weight = match revision {
            _ if revision == self.stable => 100 - self.weight(),
            _ if revision == self.new => self.weight(),
            _ => 0,
        };
        let share = self.percent.filter(|_| self.has_machines).unwrap_or(100);
        f64::from(share) * f64::from(weight) / 100.0
    }

    fn note_targets(&mut self) {
        for revision in [self.stable, self.new] {
            // Without VMs, the stable pods get the rest.
            let gets_rest = revision == self.stable && !self.has_machines && self.weight() < 100;
            let target = if gets_rest { 100.0 } else { self.target(revision) };
            let ceiling = self.ceilings.entry(revision).or_default();
            *ceiling = ceiling.max(target);
        }
    }

    /// Does what Argo Rollouts would do next.
    fn advance(&mut self, cluster: &mut Cluster) {
        if self.new == self.stable || self.is_aborted {
            // The watches have no common order, so the bridge may see this before the table that has retired these pods.
            let old = self.pods.extract_if(.., |revision, _| *revision != self.stable);
            let old = Vec::from_iter(old.map(|(revision, _)| revision));
            self.has_lost_providers |= old.iter().any(|revision| self.ceilings.get(revision) > Some(&0.0));
            self.new += 1;
            self.steps = 0;
            self.is_aborted = false;
            self.start_pod(self.new, cluster);
        } else if self.steps > 0 && cluster.one_in(4) {
            self.is_aborted = true;
        } else if self.steps == STEPS.len() {
            self.stable = self.new;
        } else {
            self.steps += 1;
        }
    }

    fn change_pods(&mut self, cluster: &mut Cluster) {
        let revision = cluster.choose(&[self.stable, self.new]).unwrap();
        if self.pods[&revision].len() > cluster.random.usize(1..4) {
            self.pods.get_mut(&revision).unwrap().remove(0);
            self.has_lost_providers = true;
        } else {
            self.start_pod(revision, cluster);
        }
    }

    fn is_at_rest(&self, cluster: &Cluster) -> bool {
        cluster.is_overdue(self.changed, PROMPT)
    }

    fn check_ceilings(&self, directory: &str, listed: &[Listed], cluster: &Cluster) -> Checked {
        cluster.count(Check::GroupCeiling);
        let mut by_revision = BTreeMap::<_, Vec<_>>::new();
        for Listed { address, .. } in listed {
            by_revision.entry(revision_of(address)).or_default().push(address.clone());
        }
        for (revision, addresses) in by_revision {
            let Some(revision) = revision else { continue };
            let ceiling = self.ceilings.get(&revision).copied().unwrap_or_default();
            let share = percentage(listed, &addresses);
            if ceiling == 0.0 || share > ceiling + MAX_ERROR {
                return Err(format!(
                    "revision {revision} gets {share:.1} % in {directory}, above its {ceiling} %"
                ));
            }
        }
        Ok(())
    }
}

impl Workload for Releases {
    fn config(&self) -> (&'static str, &'static str) {
        ("", "{services: [orders], formats: [dubbo, dubbo3], names: ['*'], shared: true},")
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let is_at_rest = self.is_at_rest(cluster);
        // Changes that overlap add up their ceilings, so most wait for a rest.
        if cluster.is_healthy() && !is_at_rest && !cluster.one_in(4) {
            return;
        }
        self.tick(cluster);
        if cluster.one_in(4) {
            self.change_pods(cluster);
        } else if !self.has_rollout {
            self.has_rollout = cluster.one_in(3);
        } else if is_at_rest && cluster.one_in(8) {
            self.has_rollout = false;
        } else {
            self.advance(cluster);
        }
        self.apply(cluster);
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        if self.is_at_rest(cluster) {
            self.ceilings.clear();
            self.has_lost_providers = false;
            self.deleted_by_others.clear();
            self.note_targets();
        }
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {}

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let is_of_bridge = commit.by.is_some() && commit.closed.is_none();
        for directory in [PROVIDERS, INSTANCES] {
            let changed = commit.changes.iter().find(|change| directory_of(&change.path) == Some(directory));
            let Some(change) = changed else { continue };
            if !is_of_bridge {
                self.has_lost_providers |= change.after.is_none();
                if commit.closed.is_none() && change.after.is_none() {
                    self.deleted_by_others.push(change.path.clone());
                }
                continue;
            }
            if self.is_at_rest(cluster) {
                return Err(format!("nothing has changed, and {} is written", change.path));
            }
            let listed = Listed::all_in(directory, cluster);
            let lacks_deleted =
                self.deleted_by_others.iter().any(|path| directory_of(path) == Some(directory));
            if listed.is_empty() && !cluster.excuses(KnownLimit::DeletedLeaf, lacks_deleted) {
                return Err(format!("a release leaves {directory} without a provider"));
            }
            if !self.has_lost_providers {
                self.check_ceilings(directory, &listed, cluster)?;
            }
        }
        Ok(())
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        if !self.is_at_rest(cluster) {
            return Ok(());
        }
        cluster.count(Check::GroupShare);
        for directory in [PROVIDERS, INSTANCES] {
            let listed = Listed::all_in(directory, cluster);
            let called = self.pods.iter().filter(|(revision, _)| self.target(**revision) > 0.0);
            let mut expected = Vec::from_iter(called.flat_map(|(_, pods)| pods));
            let pods = listed.iter().map(|provider| &provider.address);
            let mut found = Vec::from_iter(pods.filter(|address| revision_of(address).is_some()));
            expected.sort();
            found.sort();
            if found != expected {
                return Err(format!(
                    "the release has not converged: {directory} lists {found:?} for {expected:?}"
                ));
            }
            for (&revision, pods) in &self.pods {
                let share = percentage(&listed, pods);
                if (share - self.target(revision)).abs() > MAX_ERROR {
                    return Err(format!(
                        "the release has not converged: revision {revision} gets {share:.1} % in {directory}"
                    ));
                }
            }
        }
        Ok(())
    }
}
