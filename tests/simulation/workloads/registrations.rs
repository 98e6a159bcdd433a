//! Exports from pods: three Dubbo applications with readiness gates are published by interface and by application.
//! Releases change their interfaces and labels, and pods lose their sessions, alone or together.
//!
//! - Consumers list what they would if the pods registered there themselves: each pod with its own interfaces and its
//!   own instance. A strict pod without a session goes after the grace period, unless most pods are affected.
//! - A gate opens only after everything of its pod was published, and never closes. It does open in the end, or has the
//!   reason why it must not.
//! - A pod that is ready, or whose gate is open, is never removed while it is registered.
//! - A directory is not emptied while the successor of its pods is registered and ready.
//! - A terminating pod stays only under the names that have no other provider.

mod pod;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Value, json};

use super::publishing::apply_slice;
use super::{Workload, removed};
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::kubernetes::Write;
use crate::scenario::{Accident, Action};
use crate::tally::{Check, KnownLimit};
use crate::tree::Commit;
use crate::verdicts::Missing;
use pod::{Application, GATE, Phase, Pod, Release, provider};

#[derive(Default)]
pub(super) struct Registrations {
    /// All pods that have ever existed, by their address.
    pods: BTreeMap<String, Pod>,
    /// The last time at which most strict pods had no session.
    last_majority: Duration,
    /// While all strict pods must be held: the offset of the clock when they lost their sessions.
    hold: Option<i64>,
}

const REPLICAS: usize = 3;
/// A gate waits this long for further registrations.
const QUIET: Duration = Duration::from_secs(5);
/// A gate waits this long for a name that all ready pods have.
const LATE_NAMES: Duration = Duration::from_secs(60);
const GRACE: Duration = Duration::from_secs(10);
/// A release whose rollout has stopped is rolled back after this time.
const ROLLBACK: Duration = Duration::from_secs(15);
/// A slow kubelet reports a new pod as ready after this time. That is within 30 s of the opening of its gate.
const SLOW_KUBELET: Duration = Duration::from_secs(30);

fn gate(pod: &Value) -> Option<&Value> {
    pod["status"]["conditions"].as_array()?.iter().find(|condition| condition["type"] == GATE)
}

fn is_open(pod: &Value) -> bool {
    gate(pod).is_some_and(|condition| condition["status"] == "True")
}

impl Registrations {
    pub(super) fn new(cluster: &mut Cluster) -> Self {
        let mut registrations = Registrations::default();
        for application in Application::ALL {
            let annotations = if application == Application::Annotated {
                json!({"zoobridge.io/exports": "pod"})
            } else {
                json!({"zoobridge.io/exports": "registration", "zoobridge.io/dubbo": "", "zoobridge.io/dubbo3": ""})
            };
            cluster.kubernetes.apply(&json!({
                "apiVersion": "v1", "kind": "Service",
                "metadata": {"namespace": "default", "name": application.name(), "annotations": annotations},
                "spec": {"selector": {"app": application.name()}, "ports": [{"name": "http", "port": 8080}]},
            }));
            for _ in 0..REPLICAS {
                registrations.start_pod(application, Release::Ordinary, cluster);
            }
        }
        registrations
    }

    /// The existing pods of an application, the oldest first.
    fn pods_of(&self, application: Application) -> impl Iterator<Item = &Pod> {
        self.pods.values().filter(move |pod| pod.application == application && pod.phase != Phase::Gone)
    }

    fn ready(&self, application: Application) -> Vec<String> {
        self.pods_of(application)
            .filter(|pod| pod.phase == Phase::Ready)
            .map(|pod| pod.address.clone())
            .collect()
    }

    fn start_pod(&mut self, application: Application, release: Release, cluster: &mut Cluster) -> String {
        let mut pod = Pod::new(self.pods.len(), application, release, cluster);
        pod.write(&["ContainersReady"], cluster);
        pod.register(cluster);
        let address = pod.address.clone();
        self.pods.insert(address.clone(), pod);
        self.write_slice(application, cluster);
        address
    }

    /// Replaces the ready pods of the lenient application with one that has no gate, in one version of the slice.
    fn replace_without_gate(&mut self, old_phase: Phase, cluster: &mut Cluster) {
        let replaced = self.ready(Application::Lenient);
        for address in &replaced {
            let pod = self.pods.get_mut(address).unwrap();
            pod.phase = old_phase;
            pod.since = cluster.now;
        }
        let successor = self.start_pod(Application::Lenient, Release::Ungated, cluster);
        for address in &replaced {
            self.pods.get_mut(address).unwrap().successor = Some(successor.clone());
        }
    }

    fn write_slice(&self, application: Application, cluster: &mut Cluster) {
        let selected = self.pods_of(application).filter(|pod| pod.release != Release::Unselected);
        let endpoints = selected.filter_map(|Pod { address, phase, .. }| {
            let uid = &cluster.kubernetes.get("Pod", address)?["metadata"]["uid"];
            let is_ready = *phase == Phase::Ready;
            let terminates = *phase == Phase::Terminating;
            Some(json!({
                "addresses": [address],
                "conditions": {"ready": is_ready, "serving": is_ready || terminates, "terminating": terminates},
                "targetRef": {"kind": "Pod", "namespace": "default", "name": address, "uid": uid},
            }))
        });
        let endpoints: Value = endpoints.collect();
        apply_slice(cluster, application.name(), endpoints);
    }

    /// One step of a rolling update with one surge pod.
    fn roll_out(&mut self, application: Application, cluster: &mut Cluster) {
        let replaced = match self.pods_of(application).find(|pod| pod.phase == Phase::Gated) {
            Some(pod) if pod.obstacle().is_some() && cluster.now > pod.since + ROLLBACK => {
                Some(pod.address.clone())
            }
            Some(_) => return,
            None => self.ready(application).into_iter().nth_back(REPLICAS),
        };
        if let Some(address) = replaced {
            self.pods.get_mut(&address).unwrap().phase = Phase::Gone;
            cluster.kubernetes.delete("Pod", &address);
            cluster.note(&format!("{address} is gone"));
            self.expire(&[address], Duration::MAX, cluster);
        }
        let special = cluster.choose(&[Release::Ungranted, Release::Optional, Release::Unselected]);
        let special = special.filter(|_| application != Application::Lenient && cluster.one_in(2));
        self.start_pod(application, special.unwrap_or(Release::Ordinary), cluster);
    }

    fn expire(&mut self, addresses: &[String], returns: Duration, cluster: &mut Cluster) {
        let pods = self.pods.values_mut().filter(|pod| addresses.contains(&pod.address));
        let ops: Vec<_> = pods.flat_map(|pod| pod.expire(returns, cluster)).collect();
        if !ops.is_empty() {
            cluster.zookeeper.write(ops);
        }
    }

    /// One ready pod hangs, or all lose their connections.
    fn lose_sessions(
        &mut self,
        application: Application,
        are_all: bool,
        seconds: u64,
        cluster: &mut Cluster,
    ) {
        let mut ready = self.ready(application);
        let is_settled =
            |pod: &Pod| !pod.is_bare && !pod.is_absent() && cluster.is_overdue(pod.since, PROMPT);
        let is_certain = application == Application::Strict
            && ready.len() >= REPLICAS
            && self.pods_of(application).all(is_settled);
        if !are_all {
            ready = Vec::from_iter(cluster.choose(&ready));
        } else if is_certain {
            self.hold = Some(cluster.skew_ms);
        }
        let returns = cluster.now + Duration::from_secs(seconds);
        self.expire(&ready, returns, cluster);
    }

    /// Checks that a replica may remove a znode of this pod, which is ready or has an open gate.
    fn check_removal(&self, pod: &Pod, replica: usize, cluster: &Cluster) -> Checked {
        let address = &pod.address;
        let mut seen =
            pod.absences.iter().filter(|absence| absence.end > cluster.replicas[replica].caught_up);
        if pod.application != Application::Strict
            || !seen.any(|absence| pod.is_bare || absence.start + GRACE <= cluster.now)
        {
            return Err(format!("{address} is removed, and is ready or has an open gate"));
        }
        match self.hold.filter(|_| pod.is_absent()) {
            Some(skew_ms) if !cluster.excuses(KnownLimit::ClockAhead, cluster.skew_ms > skew_ms) => {
                Err(format!("{address} is removed, and all pods have lost their sessions"))
            }
            _ => Ok(()),
        }
    }

    /// Checks that consumers still find a provider of this name, if the successor of a removed pod is one.
    fn check_successor(&self, pod: &Pod, name: &str, cluster: &Cluster) -> Checked {
        let Some(successor) = &pod.successor else { return Ok(()) };
        if !self.pods[successor].names().contains(name) {
            return Ok(());
        }
        cluster.count(Check::StagedSuccessor);
        if listed(cluster).values().any(|names| names.contains(name)) {
            Ok(())
        } else {
            Err(format!("{name} is emptied before the successor {successor} is published"))
        }
    }

    /// Whether a pod that wants calls has been listed under a name for long enough to replace its terminating pods.
    fn has_settled_provider(&self, name: &str, cluster: &Cluster) -> bool {
        listed(cluster).iter().filter(|(_, names)| names.contains(name)).any(|(address, _)| {
            self.pods.get(*address).is_some_and(|pod| {
                pod.wants_calls() && !pod.is_absent() && cluster.is_overdue(pod.since, PROMPT)
            })
        })
    }

    /// The names under which consumers must list a pod; `None` during a grace period or a hold.
    fn expected(&self, pod: &Pod, cluster: &Cluster) -> Option<BTreeSet<String>> {
        if !pod.wants_calls() || pod.release == Release::Unselected {
            Some(BTreeSet::new())
        } else if pod.is_bare && !pod.is_absent() {
            Some([pod.application.name().to_owned()].into())
        } else if !pod.is_absent() {
            Some(pod.names())
        } else if pod.application == Application::Lenient {
            // `check_removal` covers it. Nobody can restore its znodes after a wipe.
            None
        } else if cluster.is_overdue(pod.since.max(self.last_majority), GRACE + PROMPT) {
            cluster.count(Check::LostSession);
            Some(BTreeSet::new())
        } else {
            if self.hold.is_some() && cluster.is_overdue(pod.since, GRACE + PROMPT) {
                cluster.count(Check::LostSessions);
            }
            None
        }
    }
}

impl Workload for Registrations {
    fn config(&self) -> (&'static str, &'static str) {
        (
            "paths: {staging: /staging}, readinessGates: true, podAnnotations: true,",
            "{formats: [dubbo, dubbo3], names: ['acme.*', '{name}'], parameters: ['*', dubbo3Instance]},",
        )
    }

    fn change(&mut self, cluster: &mut Cluster) {
        let other = cluster.choose(&[Application::Lenient, Application::Annotated]).unwrap();
        let application = if self.hold.is_none() && cluster.one_in(2) { Application::Strict } else { other };
        if !cluster.zookeeper.serves() {
            return;
        }
        if application != Application::Annotated && cluster.one_in(2) {
            // Some pods do not return before the end of the run.
            let seconds = if cluster.one_in(3) { 3_600 } else { cluster.random.u64(1..35) };
            self.lose_sessions(application, cluster.one_in(3), seconds, cluster);
        } else {
            self.roll_out(application, cluster);
        }
    }

    /// Pods register again, and the kubelet reports a pod as ready when its gate is open.
    fn tick(&mut self, cluster: &mut Cluster) {
        let absent = self.pods_of(Application::Strict).filter(|pod| pod.is_absent() || pod.is_bare).count();
        if absent > 1 && 2 * absent > self.ready(Application::Strict).len() {
            self.last_majority = cluster.now;
        }
        for pod in self.pods.values_mut() {
            if cluster.now >= pod.returns && cluster.zookeeper.serves() {
                pod.register(cluster);
                self.hold.take_if(|_| pod.application == Application::Strict);
            }
        }
        for application in Application::ALL {
            let mut gated = self
                .pods
                .values_mut()
                .filter(|pod| pod.application == application && pod.phase == Phase::Gated);
            if let Some(pod) = gated.find(|pod| pod.has_open_gate(cluster)) {
                if cluster.now < pod.not_ready_before {
                    if cluster.recovered.is_none() {
                        cluster.count(Check::SlowKubelet);
                    }
                    continue;
                }
                pod.phase = Phase::Ready;
                pod.write(&["ContainersReady", GATE, "Ready"], cluster);
                cluster.note(&format!("{} is ready", pod.address));
                self.write_slice(application, cluster);
            }
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        match action {
            Action::HangPod => {
                self.lose_sessions(Application::Strict, false, 30, cluster);
                self.start_pod(Application::Strict, Release::Ungranted, cluster);
            }
            Action::DisconnectPods => self.lose_sessions(Application::Strict, true, 30, cluster),
            Action::StartSlowPod => {
                let address = self.start_pod(Application::Strict, Release::Ordinary, cluster);
                let pod = self.pods.get_mut(&address).unwrap();
                pod.not_ready_before = cluster.now + SLOW_KUBELET;
                pod.write(&["ContainersReady"], cluster);
            }
            Action::TerminatePods => self.replace_without_gate(Phase::Terminating, cluster),
            Action::ReplacePods => self.replace_without_gate(Phase::Gone, cluster),
            _ => {}
        }
    }

    fn accident(&mut self, accident: Accident, cluster: &mut Cluster) {
        if accident == Accident::ZookeeperWiped {
            self.hold = None;
            for pod in self.pods.values_mut().filter(|pod| pod.phase != Phase::Gone) {
                let returns = cluster.now + cluster.seconds(1.0..40.0);
                pod.expire(returns, cluster);
                pod.is_bare = pod.instance.is_some() && pod.phase == Phase::Ready && cluster.one_in(2);
            }
        }
    }

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let Some(replica) = commit.by else { return Ok(()) };
        for change in &commit.changes {
            let Some(((name, address), after)) = provider(&change.path).zip(change.after.as_ref()) else {
                continue;
            };
            let pod = self.pods.get_mut(address).unwrap();
            if !pod.names().contains(name) {
                return Err(format!("{address} is published as {name}, which it lacks"));
            }
            pod.published.insert(name.to_owned());
            let was_copy =
                change.before.as_ref().is_some_and(|before| Some(&before.data) == pod.instance.as_ref());
            let is_registered =
                pod.absences.iter().all(|absence| absence.end <= cluster.replicas[replica].caught_up);
            if was_copy && is_registered && Some(&after.data) != pod.instance.as_ref() {
                return Err(format!("the own instance of {address} is overwritten"));
            }
        }
        for (name, address) in removed(commit, "/", cluster)?.into_iter().filter_map(|path| provider(path)) {
            let pod = &self.pods[address];
            self.check_successor(pod, name, cluster)?;
            let must_stay =
                pod.phase == Phase::Ready || pod.phase == Phase::Gated && pod.has_open_gate(cluster);
            if must_stay && !listed(cluster).get(address).is_some_and(|names| names.contains(name)) {
                self.check_removal(pod, replica, cluster)?;
            }
        }
        Ok(())
    }

    fn written(&mut self, write: &Write, cluster: &Cluster) -> Checked {
        if write.by.is_none() || write.kind() != "Pod" {
            return Ok(());
        }
        let pod = &self.pods[write.name()];
        let Pod { address, published, release, .. } = pod;
        if is_open(write.object()) {
            cluster.count(Check::Gate);
            if *published != pod.names() || pod.obstacle().is_some() {
                return Err(format!("the gate of {address} ({release:?}) opens with only {published:?}"));
            }
        } else if write.before.as_deref().is_some_and(is_open) {
            return Err(format!("the open gate of {address} closes"));
        }
        Ok(())
    }

    fn wait_for_write(&self, _cluster: &Cluster) -> Option<Duration> {
        self.pods
            .values()
            .any(|pod| pod.phase == Phase::Gated && pod.obstacle().is_none())
            .then_some(LATE_NAMES)
    }

    fn missing(&self, cluster: &Cluster) -> Vec<Missing> {
        let listed = listed(cluster);
        let running = self.pods.values().filter(|pod| pod.wants_calls());
        let missing = running.filter(|pod| !listed.contains_key(pod.address.as_str())).map(|pod| {
            let is_selected = pod.release != Release::Unselected;
            let service = format!("default/{}", pod.application.name());
            let mut siblings = self.pods.values().filter(|other| other.application == pod.application);
            let is_alone = !is_selected && !siblings.any(|other| listed.contains_key(other.address.as_str()));
            Missing {
                former_publisher: is_alone.then(|| service.clone()),
                service: if is_selected { service } else { "default/*".to_owned() },
                address: pod.address.clone(),
                may_be_intended: is_selected && pod.is_absent(),
            }
        });
        missing.collect()
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        let mut all = listed(cluster);
        for (address, pod) in self.pods.iter().filter(|(_, pod)| cluster.is_overdue(pod.since, PROMPT)) {
            let Some(expected) = self.expected(pod, cluster) else { continue };
            cluster.count(Check::Registration);
            let mut listed = all.remove(address.as_str()).unwrap_or_default();
            if pod.phase == Phase::Terminating {
                listed.retain(|name| self.has_settled_provider(name, cluster));
            }
            if !listed.iter().copied().eq(expected.iter().map(String::as_str)) {
                return Err(format!("{address} is {:?}, and consumers list it for {listed:?}", pod.phase));
            }
            if let Some((own, znode)) = pod.instance.as_ref().zip(cluster.tree.get(&pod.instance_path()))
                && *own != znode.data
            {
                return Err(format!("consumers do not see the own instance of {address}"));
            }
            if pod.phase == Phase::Gated && !pod.is_absent() && cluster.is_overdue(pod.since, QUIET + PROMPT)
            {
                let condition = cluster.kubernetes.get("Pod", address).and_then(gate);
                let reason = condition.and_then(|condition| condition["reason"].as_str());
                let awaits_names = reason == Some("LacksNames")
                    && pod.obstacle().is_none()
                    && !cluster.is_overdue(pod.since, QUIET + LATE_NAMES + PROMPT);
                if reason != pod.obstacle().or(Some("Registered")) && !awaits_names {
                    return Err(format!("the gate of {address} stays closed, with {condition:?}"));
                }
                if pod.obstacle().is_some() {
                    cluster.count(Check::ClosedGate);
                }
            }
        }
        Ok(())
    }
}

/// The names under which consumers list each address.
fn listed(cluster: &Cluster) -> BTreeMap<&str, BTreeSet<&str>> {
    let mut listed = BTreeMap::<_, BTreeSet<_>>::new();
    let znodes = cluster.tree.below("/dubbo").chain(cluster.tree.below("/services"));
    for (name, address) in znodes.filter_map(|(path, _)| provider(path)) {
        listed.entry(address).or_default().insert(name);
    }
    listed
}
