//! Groups: nodes join, miss heartbeats, fail and leave, and a Lease changes hands.
//!
//! - A member stays until it is deleted or released, or has been silent for `keepFor`.
//! - The Lease's group never has two holders, and has no gap when the Lease changes hands.
//! - Nothing is removed while the API server is unavailable.
//! - Exactly the live members are published in the end, and the data of each node say whether it is ready.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::json;
use zk_wire::ids::SessionId;

use super::{Workload, removed};
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::scenario::{Accident, Action};
use crate::tally::{Check, KnownLimit};
use crate::tree::Commit;
use crate::world::IDLE_STEP;
use crate::zookeeper::EPOCH_MS;

pub(super) struct Groups {
    /// All nodes and holders that have ever existed, by the path of their znode. Later ones sort after earlier ones.
    members: BTreeMap<String, Member>,
    /// The path of the Lease's last holder.
    holder: String,
    renewed: Duration,
    kubelets_report: bool,
    /// A restore can bring these sessions back with an earlier holder, which stays until they expire again.
    expired: BTreeSet<SessionId>,
}

struct Member {
    status: Status,
    /// When it got this status.
    since: Duration,
    /// From when the bridge may remove it without a successor.
    removable: Option<Duration>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Status {
    Alive,
    /// A node is not ready for one heartbeat.
    Late,
    /// A node stays not ready, or a holder no longer renews.
    Failed,
    Gone,
}

const NODES: &str = "/groups/nodes";
const HOLDERS: &str = "/groups/holders";
const HEARTBEAT: Duration = Duration::from_secs(5);
/// The time for which a failed member stays: the `keepFor` of nodes, and the Lease's duration plus its `keepFor`.
const GRACE: Duration = Duration::from_secs(25);

impl Groups {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        let mut groups = Groups {
            members: BTreeMap::new(),
            holder: String::new(),
            renewed: cluster.now,
            kubelets_report: true,
            expired: BTreeSet::new(),
        };
        for directory in [NODES, NODES, NODES, HOLDERS] {
            groups.join(directory, cluster);
        }
        groups
    }

    fn join(&mut self, directory: &str, cluster: &mut Cluster) {
        let path = format!("{directory}/m{:03}", self.members.len());
        self.members
            .insert(path.clone(), Member { status: Status::Alive, since: cluster.now, removable: None });
        if directory == HOLDERS {
            self.holder.clone_from(&path);
        }
        self.set(&path, Status::Alive, cluster);
    }

    fn set(&mut self, path: &str, status: Status, cluster: &mut Cluster) {
        let member = self.members.get_mut(path).unwrap();
        let removable = match status {
            Status::Alive | Status::Late => None,
            Status::Failed if path == self.holder => Some(self.renewed + GRACE),
            Status::Failed => Some(cluster.now + GRACE),
            Status::Gone => Some(cluster.now),
        };
        member.status = status;
        member.since = cluster.now;
        member.removable = member.removable.into_iter().chain(removable).min();
        cluster.note(&format!("{path} is {status:?}"));
        self.write(path, cluster);
    }

    /// Writes the Node or the Lease of a member.
    fn write(&mut self, path: &str, cluster: &mut Cluster) {
        let (directory, name) = path.rsplit_once('/').unwrap();
        let status = self.members[path].status;
        if directory == HOLDERS {
            if status == Status::Alive {
                self.renewed = cluster.now;
            }
            let renewed = jiff::Timestamp::from_millisecond(EPOCH_MS).unwrap() + self.renewed;
            cluster.kubernetes.apply(&json!({
                "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
                "metadata": {"namespace": "kube-system", "name": "scheduler"},
                "spec": {
                    "holderIdentity": (status != Status::Gone).then_some(name),
                    "leaseDurationSeconds": 15, "renewTime": format!("{renewed:.6}"),
                },
            }));
        } else if status == Status::Gone {
            cluster.kubernetes.delete("Node", name);
        } else {
            let ready = if status == Status::Alive && self.kubelets_report { "True" } else { "Unknown" };
            cluster.kubernetes.apply(&json!({
                "apiVersion": "v1", "kind": "Node", "metadata": {"name": name},
                "status": {"conditions": [{"type": "Ready", "status": ready}]},
            }));
        }
    }

    fn nodes(&self, is_wanted: impl Fn(&Member) -> bool) -> Vec<String> {
        let nodes = self.members.iter().filter(|(path, node)| path.starts_with(NODES) && is_wanted(node));
        nodes.map(|(path, _)| path.clone()).collect()
    }

    fn report_nodes(&mut self, kubelets_report: bool, cluster: &mut Cluster) {
        self.kubelets_report = kubelets_report;
        for path in self.nodes(|_| true) {
            self.write(&path, cluster);
        }
    }

    fn change_holder(&mut self, cluster: &mut Cluster) {
        let path = self.holder.clone();
        let holder = &self.members[&path];
        if holder.status == Status::Alive && cluster.one_in(2) {
            let status = if cluster.one_in(2) { Status::Failed } else { Status::Gone };
            self.set(&path, status, cluster);
        } else if holder.status != Status::Failed || cluster.one_in(3) {
            self.replace_holder(cluster);
        }
    }

    fn replace_holder(&mut self, cluster: &mut Cluster) {
        let holder = self.members.get_mut(&self.holder).unwrap();
        holder.status = Status::Gone;
        holder.since = cluster.now;
        self.join(HOLDERS, cluster);
    }

    /// Whether the bridge may remove this member now.
    fn may_remove(&self, path: &str, cluster: &Cluster) -> bool {
        // A replica sees a change at the beginning of the step in which it happens.
        let is_removable =
            |member: &Member| member.removable.is_some_and(|time| time <= cluster.now + IDLE_STEP);
        if path.starts_with(NODES) {
            return is_removable(&self.members[path]);
        }
        let later = || {
            self.members.iter().filter(|(member, _)| member.starts_with(HOLDERS) && member.as_str() >= path)
        };
        // With a skewed clock, the bridge publishes a successor only after its first renewal.
        let is_replaced = later()
            .skip(1)
            .any(|(candidate, _)| cluster.skew_ms != 0 || cluster.tree.get(candidate).is_some());
        is_replaced || later().any(|(_, holder)| is_removable(holder))
    }
}

impl Workload for Groups {
    fn config(&self) -> (&'static str, &'static str) {
        let groups = "groups: [{path: /groups/nodes, keepFor: 25s}, \
            {path: /groups/holders, lease: kube-system/scheduler, keepFor: 10s}],";
        (groups, "")
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let is_stable =
            |node: &Member| node.status != Status::Gone && cluster.now > node.since + 2 * HEARTBEAT;
        let nodes = self.nodes(is_stable);
        if cluster.one_in(3) {
            self.change_holder(cluster);
        } else if self.nodes(|node| matches!(node.status, Status::Alive | Status::Late)).len() < 3 {
            self.join(NODES, cluster);
        } else if let Some(path) = cluster.choose(&nodes) {
            let next = cluster.choose(&[Status::Late, Status::Late, Status::Failed, Status::Gone]).unwrap();
            if self.members[&path].status == Status::Alive || next == Status::Gone {
                self.set(&path, next, cluster);
            }
        }
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        for path in self.nodes(|node| node.status == Status::Late && cluster.now >= node.since + HEARTBEAT) {
            self.set(&path, Status::Alive, cluster);
        }
        if self.members[&self.holder].status == Status::Alive && cluster.now >= self.renewed + HEARTBEAT {
            self.write(&self.holder.clone(), cluster);
        }
        for member in
            self.members.values_mut().filter(|member| member.status == Status::Alive && cluster.is_healthy())
        {
            member.removable = None;
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        if action == Action::ReplaceLeader {
            self.replace_holder(cluster);
        } else if action == Action::ToggleNode {
            let path = format!("{NODES}/m000");
            let node = self.members.get_mut(&path).unwrap();
            node.removable.take_if(|time| *time > cluster.now);
            let status = if node.status == Status::Alive { Status::Failed } else { Status::Alive };
            self.set(&path, status, cluster);
        }
    }

    fn accident(&mut self, accident: Accident, cluster: &mut Cluster) {
        if accident == Accident::KubeletsDisconnected {
            for (_, node) in self.members.iter_mut().filter(|(path, _)| path.starts_with(NODES)) {
                let since = if node.status == Status::Late { node.since } else { cluster.now };
                node.removable.get_or_insert(since + GRACE);
            }
            self.report_nodes(false, cluster);
        }
    }

    fn recover(&mut self, accident: Accident, cluster: &mut Cluster) {
        if matches!(accident, Accident::KubeletsDisconnected | Accident::EtcdRestored) {
            self.report_nodes(true, cluster);
            self.write(&self.holder.clone(), cluster);
        }
    }

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        self.expired.extend(commit.closed);
        let Some(by) = commit.by else { return Ok(()) };
        let sessions = cluster.tree.below(HOLDERS).filter_map(|(_, znode)| znode.owner);
        let holders = sessions.filter(|session| !self.expired.contains(session)).count();
        if commit.changes.iter().any(|change| change.path.starts_with(HOLDERS)) {
            cluster.count(Check::Succession);
            if holders > 1 {
                return Err("the Lease's group has two holders".to_owned());
            }
        }
        let has_lagged = cluster.replicas[by].lagged.is_some_and(|time| cluster.now < time + GRACE);
        let is_restored = cluster.may_still_see(by, Accident::EtcdRestored);
        for path in removed(commit, "/groups/", cluster)? {
            cluster.count(Check::MemberRemoval);
            // Any view of a node that has always been ready is correct.
            let has_changed = path.starts_with(HOLDERS) || !self.members[path].since.is_zero();
            if !self.may_remove(path, cluster)
                && !cluster.excuses(KnownLimit::LaggingWatch, has_changed && has_lagged)
                && !cluster.excuses(KnownLimit::RestoredEtcd, has_changed && is_restored)
            {
                return Err(format!("the member {path} is removed too early"));
            }
        }
        Ok(())
    }

    fn round_trips(&self) -> Option<u32> {
        Some(super::WATCH_ROUND_TRIPS)
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        for (path, Member { status, since, .. }) in &self.members {
            let znode = cluster.tree.get(path);
            let is_node = path.starts_with(NODES);
            let is_late = |delay: Duration| cluster.is_overdue(*since, delay + PROMPT);
            let first_renewal = if is_node || cluster.skew_ms == 0 { Duration::ZERO } else { HEARTBEAT };
            let is_wrong = match (status, znode) {
                (Status::Alive | Status::Late, None) => is_late(first_renewal),
                (Status::Failed | Status::Gone, None) => false,
                (Status::Gone, Some(_)) => is_late(Duration::ZERO),
                (Status::Failed, Some(_)) if is_late(GRACE) => true,
                (_, Some(znode)) => {
                    let is_ready = znode.data.contains(r#""ready":true"#);
                    is_node && is_ready != (*status == Status::Alive) && is_late(Duration::ZERO)
                }
            };
            if is_wrong {
                return Err(format!("groups have not converged: {path} is {status:?}, and has {znode:?}"));
            }
        }
        Ok(())
    }
}
