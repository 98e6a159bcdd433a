//! Shares of the calls: teams change `zoobridge.io/traffic` in two clusters, while pods and VMs come and go.
//!
//! The bridges are *at rest* once they must have written all changes. After each transaction:
//!
//! - No Service gets more than the highest share that it has had since the last rest, with the [`Exception`]s.
//! - A pod at 0 % is listed only if no provider without a mark was, and not within 30 s after the last VM has left.
//! - A rule is persistent, and is deleted only with its share.
//! - No instance loses its weight.
//!
//! At rest, the weights give each Service its share, by interface and by application, and no bridge writes.
//! Its marks add up to that share, and none of its pods warms up ahead of the providers without a mark.
//! The exception is a pod that waits at weight 0 while those providers are too cold for it.

pub(super) mod registry;
mod rule_items;

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::json;

use super::Workload;
use super::publishing::apply_slice;
use crate::cluster::{Checked, Cluster, PROMPT};
use crate::neighbour::Neighbour;
use crate::scenario::{Accident, Action};
use crate::tally::{Check, KnownLimit};
use crate::tree::{Change, Commit};
use crate::zookeeper::{EPOCH_MS, create, delete};
use registry::{INSTANCES, Listed, PROVIDERS, RULES, directory_of, override_of, percentage, registrations};
use rule_items::RuleItems;

pub(super) struct Shares {
    /// The Services of the application `orders`, from the oldest to the newest.
    teams: [Team; 3],
    /// The address, the weight and the timestamp of each VM.
    machines: Vec<(String, Option<u32>, i64)>,
    addresses: usize,
    changed: Duration,
    /// When a provider without a mark last left a directory.
    unmarked_left: Duration,
    has_full_sessions: bool,
    /// What has happened to each team since the last rest.
    recent: [Recent; 3],
    /// The directories that have lacked a provider without a mark since the last rest.
    unserved: BTreeSet<&'static str>,
    /// Until when the pods at 0 % must wait, if nothing has happened since the last VM left.
    takeover_at: Option<Duration>,
    /// Whether a pod waits for the other providers to warm up, so that time alone causes a write.
    has_waiting_pod: bool,
    rule_items: RuleItems,
}

#[derive(Default)]
struct Team {
    service: &'static str,
    percent: Option<u8>,
    pods: Vec<String>,
    /// All addresses that its pods have had.
    addresses: Vec<String>,
    /// The number of further interfaces. With any, all its URLs are long.
    further_interfaces: usize,
}

#[derive(Default)]
struct Recent {
    /// The highest percentage that the team was to get.
    ceiling: f64,
    /// The values of its annotation.
    requests: BTreeSet<Option<u8>>,
    exception: Option<Exception>,
}

/// Why a Service may get more than its share until the next rest. In each case, another writer changes the weights beside
/// which it has computed its own. `spec/traffic.md` lists them.
#[derive(Clone, Copy)]
enum Exception {
    /// A VM or a pod of another Service has come or gone, or that Service has got a share.
    OtherProvider,
    /// Two Services both derive their weights from a third provider, and write them one after the other.
    TwoShares,
    /// Two Services at 0 % take over at the same time, and the newer one then makes way.
    TwoTakeovers,
    /// A session has expired with the znodes of other providers.
    Expiry,
}

/// By then Dubbo's default warm-up has ended, and the minute that an Event names for it.
const PROVIDERS_WARM: Duration = Duration::from_secs(11 * 60);

/// The Service in the second cluster.
const REMOTE: &str = "remote";
/// The Service whose renames need more than the free capacity of nearly full sessions.
const STABLE: &str = "stable";
/// The Service `a-standby` of the application `stock` stays at 0 %. The addresses of its pods begin with this.
const STANDBY: &str = "10.9.0.1";
/// In percentage points. It covers the rounding of three Services beside one VM, and the cap.
const MAX_ERROR: f64 = 1.5;
/// The highest total weight that a share gets.
const WEIGHT_CAP: f64 = 100_000.0;
const TAKEOVER_DELAY: Duration = Duration::from_secs(30);
/// How often the bridge looks for room for a pod that waits.
const WAITING_STEP: Duration = Duration::from_secs(30);
/// The length of a parameter that makes a URL long.
const PADDING_BYTES: usize = 3_200;

impl Team {
    fn new(service: &'static str, percent: Option<u8>, pods: &[&str]) -> Team {
        let pods: Vec<_> = pods.iter().map(ToString::to_string).collect();
        Team { service, percent, addresses: pods.clone(), pods, further_interfaces: 0 }
    }

    fn apply(&self, application: &str, cluster: &mut Cluster) {
        let swap_clusters = |cluster: &mut Cluster| {
            if self.service == REMOTE {
                std::mem::swap(&mut cluster.kubernetes, &mut cluster.neighbour.as_mut().unwrap().kubernetes);
            }
        };
        let interface = format!("acme.{application}");
        // They precede the interface that is checked, and so take the free capacity first.
        let further = (0..self.further_interfaces).map(|number| format!("acme.a{application}{number}, "));
        let mut annotations = json!({
            "zoobridge.io/dubbo": String::from_iter(further) + &interface,
            "zoobridge.io/dubbo-application": application,
            "zoobridge.io/dubbo3": interface, "zoobridge.io/dubbo3-application": application,
        });
        if self.further_interfaces > 0 {
            annotations["zoobridge.io/dubbo-parameters"] =
                format!("owner={}", "x".repeat(PADDING_BYTES)).into();
        }
        if let Some(percent) = self.percent {
            annotations["zoobridge.io/traffic"] = format!("{percent}%").into();
        }
        swap_clusters(cluster);
        cluster.kubernetes.apply(&json!({
            "apiVersion": "v1", "kind": "Service",
            "metadata": {"namespace": "default", "name": self.service, "annotations": annotations},
            "spec": {"selector": {"app": self.service}, "ports": [{"name": "http", "port": 80}]},
        }));
        apply_slice(cluster, self.service, self.pods.iter().map(|pod| json!({"addresses": [pod]})).collect());
        swap_clusters(cluster);
        cluster.note(&format!("{} has {:?} % and the pods {:?}", self.service, self.percent, self.pods));
    }

    fn owns_rule(&self, path: &str) -> bool {
        path.starts_with(RULES) && path.contains(&format!("default.{}.", self.service))
    }
}

impl Shares {
    pub(super) fn new(has_full_sessions: bool, cluster: &mut Cluster) -> Self {
        cluster.neighbour = Some(Neighbour::new(cluster.conditions));
        // A new leader plans them in this order.
        Team::new("a-standby", Some(0), &[STANDBY]).apply("stock", cluster);
        Team::new("z-stock", None, &["10.9.0.2"]).apply("stock", cluster);
        let mut stable = Team::new(STABLE, None, &["10.8.0.2", "10.8.0.4"]);
        if has_full_sessions {
            // These URLs take an eighth of the only session, and leave less than that free.
            stable.further_interfaces = 16;
            let pods = (1..=53).map(|number| format!("10.7.0.{number}")).collect();
            Team { service: "filler", pods, further_interfaces: 3, ..Team::default() }
                .apply("filler", cluster);
        }
        let mut teams =
            [Team::new("canary", Some(5), &["10.8.0.1"]), stable, Team::new(REMOTE, Some(20), &["10.8.0.3"])];
        cluster.random.shuffle(&mut teams);
        for (team, seconds_ago) in teams.iter().zip([3, 2, 1]) {
            kube_dev::set_clock(EPOCH_MS / 1_000 - seconds_ago);
            team.apply("orders", cluster);
        }
        let mut shares = Shares {
            teams,
            machines: Vec::new(),
            addresses: 0,
            changed: cluster.now,
            unmarked_left: cluster.now,
            has_full_sessions,
            recent: Default::default(),
            unserved: [PROVIDERS, INSTANCES].into(),
            takeover_at: None,
            has_waiting_pod: false,
            rule_items: RuleItems::default(),
        };
        shares.note_change(cluster);
        shares.except(|_| true, Exception::OtherProvider);
        shares
    }

    fn next_address(&mut self) -> String {
        self.addresses += 1;
        format!("10.0.{}.{}", self.addresses / 200, self.addresses % 200 + 1)
    }

    fn add_pod(&mut self, index: usize) {
        let address = self.next_address();
        self.teams[index].pods.push(address.clone());
        self.teams[index].addresses.push(address);
    }

    fn change_machines(&mut self, cluster: &mut Cluster) {
        let was_at_rest = self.is_at_rest(cluster);
        if self.machines.len() > cluster.random.usize(..3) {
            let (address, weight, started_ms) = self.machines.remove(0);
            let znodes = registrations(&address, weight, started_ms);
            cluster.zookeeper.write(znodes.iter().map(|(path, _)| delete(path)).collect());
        } else {
            let machine = (self.next_address(), cluster.one_in(3).then_some(250), now_ms(cluster));
            let mut ops = [PROVIDERS, INSTANCES].map(|path| cluster.make_directory(path)).concat();
            ops.extend(
                registrations(&machine.0, machine.1, machine.2).iter().map(|(path, data)| create(path, data)),
            );
            if machine.1.is_some() && self.addresses.is_multiple_of(2) {
                let parents = cluster.make_directory(RULES).into_iter();
                ops.extend(Vec::from_iter(parents.filter(|op| !ops.contains(op))));
                ops.push(create(&override_of(&machine.0), ""));
            }
            cluster.zookeeper.write(ops);
            self.machines.push(machine);
        }
        cluster.note(&format!("the VMs are {:?}", self.machines));
        self.except(|_| true, Exception::OtherProvider);
        self.note_change(cluster);
        // Nobody waits beside a canary, which would get all calls meanwhile.
        let has_canary = self.teams.iter().any(|team| team.percent > Some(0));
        let must_wait = was_at_rest && self.machines.is_empty() && !has_canary;
        self.takeover_at = must_wait.then(|| cluster.now + TAKEOVER_DELAY);
    }

    fn set_share(&mut self, index: usize, percent: Option<u8>, cluster: &mut Cluster) {
        self.except_two_shares();
        let has_taken_over =
            |(other, team): (usize, &Team)| team.percent == Some(0) && self.target(other) > 0.0;
        if percent.is_none() && self.others(index).any(has_taken_over) {
            // That Service makes way for these pods, which may be fewer than its own.
            self.except(|other| other != index, Exception::OtherProvider);
        }
        let before = std::mem::replace(&mut self.teams[index].percent, percent);
        if before.is_none() && percent.is_some() && !self.takes_rest(index) {
            // Its pods no longer count as providers without a mark.
            self.except(|other| other != index, Exception::OtherProvider);
        }
        self.except_two_shares();
        self.except_two_takeovers(cluster);
        self.teams[index].apply("orders", cluster);
        self.rule_items.change(cluster);
        self.note_change(cluster);
    }

    fn apply_pods(&mut self, index: usize, cluster: &mut Cluster) {
        self.teams[index].apply("orders", cluster);
        self.except(|other| other != index, Exception::OtherProvider);
        self.note_change(cluster);
    }

    fn index_of(&self, service: &str) -> usize {
        self.teams.iter().position(|team| team.service == service).unwrap()
    }

    fn except(&mut self, is_affected: impl Fn(usize) -> bool, exception: Exception) {
        for (_, recent) in self.recent.iter_mut().enumerate().filter(|(index, _)| is_affected(*index)) {
            recent.exception = Some(exception);
        }
    }

    fn note_change(&mut self, cluster: &Cluster) {
        self.changed = cluster.now;
        self.takeover_at = None;
        self.note_requests();
    }

    fn note_requests(&mut self) {
        for index in 0..self.teams.len() {
            let percent = self.teams[index].percent;
            // The Service that gets the rest is an ordinary provider, like one without a share.
            let ceiling = percent.filter(|_| !self.is_base(index)).map_or(100.0, f64::from);
            let recent = &mut self.recent[index];
            recent.ceiling = recent.ceiling.max(ceiling);
            recent.requests.insert(percent);
        }
    }

    /// Call it before and after a change of the marks.
    fn except_two_shares(&mut self) {
        let is_weighted = |(index, team): &(usize, &Team)| {
            team.percent > Some(0) && !team.pods.is_empty() && !self.takes_rest(*index)
        };
        if self.teams.iter().enumerate().filter(is_weighted).count() > 1 {
            self.except(|_| true, Exception::TwoShares);
        }
    }

    fn except_two_takeovers(&mut self, cluster: &Cluster) {
        let at_zero = Vec::from_iter(self.teams.iter().map(|team| team.percent == Some(0)));
        let has_pods = |index: usize| !self.teams[index].pods.is_empty();
        let takes_over = |index: &usize| at_zero[*index] && has_pods(*index) && self.target(*index) > 0.0;
        let listed = Listed::all_in(PROVIDERS, cluster);
        // It may have had calls since the last rest, and have made way again.
        let is_unlisted = |index: &usize| {
            self.recent[*index].ceiling == 0.0
                || !listed.iter().any(|one| self.teams[*index].pods.contains(&one.address))
        };
        if let Some(oldest) = (0..self.teams.len()).filter(takes_over).find(is_unlisted) {
            self.except(|other| other > oldest && at_zero[other], Exception::TwoTakeovers);
        }
    }

    /// The other teams that have pods, each with its index.
    fn others(&self, index: usize) -> impl Iterator<Item = (usize, &Team)> {
        self.teams.iter().enumerate().filter(move |(other, team)| *other != index && !team.pods.is_empty())
    }

    /// Whether a team gets the calls that no share asks for, if it has pods.
    fn takes_rest(&self, index: usize) -> bool {
        self.machines.is_empty()
            && self.others(index).all(|(other, team)| team.percent.is_some() && index < other)
    }

    /// Whether the others compute their weights against a team. An older one at 0 % may be unlisted.
    fn is_base(&self, index: usize) -> bool {
        let is_no_base = |(other, team): (usize, &Team)| {
            team.percent.is_some() && (index < other || self.target(other) == 0.0)
        };
        self.machines.is_empty() && self.target(index) > 0.0 && self.others(index).all(is_no_base)
    }

    /// The percentage that a team with a share must get, if it has pods.
    fn target(&self, index: usize) -> f64 {
        let own = f64::from(self.teams[index].percent.unwrap_or_default());
        let others: f64 = self.others(index).filter_map(|(_, team)| team.percent).map(f64::from).sum();
        let part = if self.takes_rest(index) { own.max(100.0 - others) } else { own };
        100.0 * part / (own + others).max(100.0)
    }

    fn is_at_rest(&self, cluster: &Cluster) -> bool {
        // Beside a canary, its target is lower.
        let may_wait = (0..self.teams.len())
            .any(|index| self.teams[index].percent == Some(0) && self.target(index) >= 100.0);
        cluster.is_overdue(self.changed, PROMPT)
            && (!may_wait || cluster.is_overdue(self.unmarked_left, TAKEOVER_DELAY + PROMPT))
    }

    /// Whether a directory lists a provider without a mark that is to stay. A pod that is dead, or whose Service now asks
    /// for 0 %, may go only after the takeover.
    fn has_lasting_unmarked(&self, directory: &str, cluster: &Cluster) -> bool {
        let is_leaving = |address: &String| {
            let team = self.teams.iter().find(|team| team.addresses.contains(address));
            team.is_some_and(|team| !team.pods.contains(address) || team.percent == Some(0))
        };
        Listed::all_in(directory, cluster).iter().any(|one| !one.is_marked() && !is_leaving(&one.address))
    }

    fn check_change(&self, change: &Change, cluster: &Cluster) -> Checked {
        let path = &change.path;
        if self.is_at_rest(cluster) {
            return Err(format!("nothing has changed, and {path} is written"));
        }
        RuleItems::check_change(change)?;
        let is_rule = path.contains("/configurators/");
        let Some(after) = &change.after else {
            let mut teams = self.teams.iter().zip(&self.recent);
            let has_share =
                teams.any(|(team, recent)| team.owns_rule(path) && !recent.requests.contains(&None));
            if is_rule && (has_share || path.contains("a-standby")) {
                return Err(format!("a rule is deleted although it is needed: {path}"));
            }
            return Ok(());
        };
        if is_rule && after.owner.is_some() {
            return Err(format!("a rule is ephemeral: {path}"));
        }
        if path.contains(STANDBY) {
            return Err(format!("a pod at 0 % is listed beside another Service: {path}"));
        }
        let had_weight = change.before.as_ref().is_some_and(|before| before.data.contains("weight"));
        if had_weight && !after.data.contains("weight") {
            return Err(format!("{path} loses its weight, so consumers keep the old one"));
        }
        let Some(directory) = directory_of(path) else { return Ok(()) };
        let address = Listed::read(path, &after.data).address;
        let mut teams = self.teams.iter().zip(&self.recent);
        if teams
            .any(|(team, recent)| team.addresses.contains(&address) && recent.requests == [Some(0)].into())
        {
            if !self.unserved.contains(directory) && self.has_lasting_unmarked(directory, cluster) {
                return Err(format!("a pod at 0 % is listed beside a provider without a share: {path}"));
            }
            if self.takeover_at.is_some_and(|time| cluster.now < time) {
                return Err(format!("a pod at 0 % takes over while the last VM may return: {path}"));
            }
        }
        Ok(())
    }

    /// Checks a state that consumers can read.
    fn check_ceilings(&self, directory: &str, listed: &[Listed], cluster: &Cluster) -> Checked {
        for (team, recent) in self.teams.iter().zip(&self.recent) {
            if recent.exception.is_some() || recent.ceiling >= 100.0 {
                continue;
            }
            cluster.count(Check::ShareCeiling);
            let share = percentage(listed, &team.addresses);
            if share > recent.ceiling + MAX_ERROR {
                let Team { service, .. } = team;
                let Recent { ceiling, .. } = recent;
                return Err(format!(
                    "{service} gets {share:.1} % in {directory}, above its share of {ceiling} %"
                ));
            }
        }
        Ok(())
    }

    fn check_shares(&self, directory: &str, cluster: &Cluster) -> Checked {
        let listed = Listed::all_in(directory, cluster);
        let teams = || self.teams.iter().enumerate().filter(|(_, team)| !team.pods.is_empty());
        let called = teams().filter(|(index, team)| team.percent.is_none() || self.target(*index) > 0.0);
        let machines = self.machines.iter().map(|(address, ..)| address);
        let expected: BTreeSet<_> = called.flat_map(|(_, team)| &team.pods).chain(machines).collect();
        let mut found: Vec<_> = listed.iter().map(|provider| &provider.address).collect();
        found.sort();
        if !found.iter().eq(&expected) {
            return Err(format!(
                "the shares have not converged: {directory} lists {found:?} for {expected:?}"
            ));
        }

        let base: f64 = listed.iter().filter(|one| !one.is_marked()).map(Listed::weight).sum();
        let share_at_cap = 100.0 * WEIGHT_CAP / (WEIGHT_CAP + base);
        for (index, Team { service, percent, pods, .. }) in teams() {
            let share = percentage(&listed, pods);
            let is_right = match percent {
                Some(_) if listed.iter().any(Listed::is_waiting) => true,
                Some(_) => (share - self.target(index).min(share_at_cap)).abs() < MAX_ERROR,
                None => listed.iter().all(|one| !pods.contains(&one.address) || one.weight() == 100.0),
            };
            if !is_right {
                return Err(format!(
                    "the shares have not converged: {service} at {percent:?} % gets {share:.1} % in {directory}"
                ));
            }
            let own = Vec::from_iter(listed.iter().filter(|one| pods.contains(&one.address)));
            if let Some(percent) = percent.filter(|_| !own.is_empty()) {
                check_marks_and_warm_up(percent, &own, &listed, cluster).map_err(|error| {
                    format!("the shares have not converged: {service} in {directory}: {error}")
                })?;
            }
        }
        Ok(())
    }
}

fn now_ms(cluster: &Cluster) -> i64 {
    EPOCH_MS + cluster.now.as_millis() as i64
}

fn check_marks_and_warm_up(percent: u8, pods: &[&Listed], listed: &[Listed], cluster: &Cluster) -> Checked {
    let now_ms = now_ms(cluster);
    let marks: f64 = pods.iter().filter_map(|pod| pod.number("zoobridge.traffic")).sum();
    if marks != 10_000.0 * f64::from(percent) {
        return Err(format!("the marks for {percent} % add up to {marks}"));
    }
    let base = || listed.iter().filter(|one| !one.is_marked());
    if pods.iter().any(|pod| pod.is_waiting()) {
        // What the slowest consumer gave the base at the last step. A further pod would have weight 1 there.
        let step_ms = now_ms - (WAITING_STEP + PROMPT).as_millis() as i64;
        let cold: f64 = base().map(|one| (one.weight() * one.warmth(step_ms).powi(2)).floor().max(1.0)).sum();
        let further = 1.0 + pods.iter().filter(|pod| pod.weight() > 0.0).count() as f64;
        let has_room = base().count() > 0 && 100.0 * further / (cold + further) < f64::from(percent) / 2.0;
        if has_room && !cluster.excuses(KnownLimit::ClockBehind, cluster.skew_ms < 0) {
            return Err(format!("a pod waits, although {percent} % have room for it"));
        }
    }
    let full: f64 = base().map(Listed::weight).sum();
    let warm: f64 = base().map(|one| one.weight() * one.warmth(now_ms)).sum();
    let has_future_start = base().any(|one| one.number("timestamp") > Some(now_ms as f64));
    match pods.iter().find(|pod| pod.weight() > 0.0 && pod.warmth(now_ms) * full > warm + 0.01 * full) {
        Some(pod) if !cluster.excuses(KnownLimit::FutureStart, has_future_start) => {
            Err(format!("{} warms up ahead of the providers without a mark", pod.address))
        }
        _ => Ok(()),
    }
}

impl Workload for Shares {
    fn config(&self) -> (&'static str, &'static str) {
        let rules = "{services: [canary], formats: [dubbo, dubbo3], names: ['*'], shared: true, mode: static}, \
            {services: [stable, 'remote*', billing, filler, a-standby, z-stock], formats: [dubbo, dubbo3], names: ['*'], \
            parameters: [owner], shared: true},";
        (if self.has_full_sessions { "sessions: {limit: 1}," } else { "" }, rules)
    }

    fn change(&mut self, cluster: &mut Cluster) {
        // Changes that overlap add up their exceptions, so most wait for a rest.
        if cluster.is_healthy() && !self.is_at_rest(cluster) && !cluster.one_in(4) {
            return;
        }
        self.tick(cluster);
        if cluster.zookeeper.serves() && cluster.one_in(4) {
            return self.change_machines(cluster);
        }
        let index = cluster.random.usize(..3);
        // A further pod with long URLs would not fit.
        if cluster.one_in(2) || self.teams[index].further_interfaces > 0 {
            let percent = cluster.choose(&[None, Some(0), Some(0), Some(1), Some(5), Some(50), Some(100)]);
            return self.set_share(index, percent.unwrap(), cluster);
        }
        let count = self.teams[index].pods.len();
        let loses_pod = count > cluster.random.usize(..4);
        if loses_pod {
            self.teams[index].pods.remove(0);
        }
        if !loses_pod || cluster.one_in(4) {
            self.add_pod(index);
        }
        if count == 0 || self.has_waiting_pod {
            self.except_two_shares();
        }
        self.apply_pods(index, cluster);
    }

    fn tick(&mut self, cluster: &mut Cluster) {
        if self.is_at_rest(cluster) {
            self.recent = Default::default();
            self.note_requests();
            self.unserved
                .retain(|directory| Listed::all_in(directory, cluster).iter().all(Listed::is_marked));
        }
    }

    fn act(&mut self, action: Action, cluster: &mut Cluster) {
        let stable = self.index_of(STABLE);
        match action {
            Action::ReplacePods => {
                self.teams[stable].pods.clear();
                (0..3).for_each(|_| self.add_pod(stable));
                self.apply_pods(stable, cluster);
                // With a new pod, its plans overtake the first plans of a new leader.
                Team::new("a-standby", Some(0), &[STANDBY, &format!("{STANDBY}0")]).apply("stock", cluster);
            }
            Action::SetShare(percent) => self.set_share(stable, Some(percent), cluster),
            _ => {}
        }
    }

    fn accident(&mut self, _: Accident, _: &mut Cluster) {}

    fn recover(&mut self, _: Accident, _: &mut Cluster) {}

    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked {
        let changes = || commit.changes.iter().filter(|change| !change.path.starts_with("/zoobridge"));
        if changes().next().is_none() {
            return Ok(());
        }
        if commit.closed.is_some() {
            self.except(|_| true, Exception::Expiry);
            self.takeover_at = None;
        }
        if self.has_waiting_pod {
            if self.is_at_rest(cluster) {
                self.changed = cluster.now;
            }
            // The pod can get its weight at any time, also before the bridges are at rest.
            self.except_two_shares();
        }
        self.has_waiting_pod = [PROVIDERS, INSTANCES]
            .iter()
            .flat_map(|path| Listed::all_in(path, cluster))
            .any(|one| one.lacks_weight());
        changes().try_for_each(|change| self.check_change(change, cluster))?;
        let was_unmarked = |change: &Change| {
            let before = change.before.as_ref().filter(|_| directory_of(&change.path).is_some());
            before.is_some_and(|before| !Listed::read(&change.path, &before.data).is_marked())
        };
        if changes().any(was_unmarked) {
            self.unmarked_left = cluster.now;
        }
        for directory in [PROVIDERS, INSTANCES] {
            let listed = Listed::all_in(directory, cluster);
            if listed.iter().all(Listed::is_marked) {
                self.unserved.insert(directory);
            }
            self.check_ceilings(directory, &listed, cluster)?;
        }
        Ok(())
    }

    fn wait_for_write(&self, cluster: &Cluster) -> Option<Duration> {
        let listed = [PROVIDERS, INSTANCES].map(|path| Listed::all_in(path, cluster));
        // The Event and the condition change at the first full minute after a warm-up, by the clock of their bridge.
        let ends_soon = |pod: &Listed| {
            [now_ms(cluster), now_ms(cluster) + cluster.skew_ms]
                .into_iter()
                .any(|now_ms| pod.warmth(now_ms - 70_000) < 1.0 && pod.warmth(now_ms + 120_000) == 1.0)
        };
        let mut marked = listed.iter().flatten().filter(|one| one.is_marked());
        // A bridge whose clock is behind sees the warm-up end later. One that is far behind does not see it begin.
        let behind = Duration::from_millis(cluster.skew_ms.min(0).unsigned_abs());
        let delay = if behind <= 2 * PROVIDERS_WARM { behind } else { Duration::ZERO };
        // The last pod may have got its weight just now, and the bridge records the capacity of its sessions later.
        let has_just_written = cluster.now < self.changed + WAITING_STEP;
        (self.has_waiting_pod || has_just_written || marked.any(ends_soon)).then_some(PROVIDERS_WARM + delay)
    }

    fn converged(&self, cluster: &Cluster) -> Checked {
        if !self.is_at_rest(cluster) {
            return Ok(());
        }
        cluster.count(Check::Share);
        self.rule_items.converged(cluster)?;
        self.check_shares(PROVIDERS, cluster)?;
        self.check_shares(INSTANCES, cluster)?;
        for team in &self.teams {
            let has_rule = cluster.tree.below(RULES).any(|(path, _)| team.owns_rule(path));
            // The bridge derives a rule from a pod, and may not have seen the last one.
            let is_optional = team.percent.is_some() && team.pods.is_empty();
            if has_rule != team.percent.is_some() && !is_optional {
                return Err(format!(
                    "{} is at {:?} %, and has a rule: {has_rule}",
                    team.service, team.percent
                ));
            }
        }
        Ok(())
    }
}
