//! The world: runs replicas, ZooKeeper, Kubernetes and the workloads on one clock, and passes every write to the checks.

mod faults;
mod rewrites;

use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use zoobridge_config::Config;

use crate::cluster::{Checked, Cluster};
use crate::conditions::Conditions;
use crate::keeper::{KEEPER, KeeperProcess};
use crate::kubernetes::Access;
use crate::leadership::Leadership;
use crate::neighbour::NEIGHBOUR;
use crate::replica::Replica;
use crate::scenario::Scenario;
use crate::tally::{KnownLimit, Tally};
use crate::verdicts::Verdicts;
use crate::workloads::{self, Workload};
use crate::zookeeper::{EPOCH_MS, Seen};
use faults::Faults;
use rewrites::Rewrites;

struct World {
    cluster: Cluster,
    /// Each with the time of its next change.
    workloads: Vec<(Box<dyn Workload>, Duration)>,
    leadership: Leadership,
    keeper: KeeperProcess,
    faults: Faults,
    verdicts: Verdicts,
    rewrites: Rewrites,
    config: Config,
    processes: Vec<Process>,
    /// Decides the order of processes and the disk's delays. How often that happens depends on the bridge, and must not
    /// change what users do.
    scheduler: fastrand::Rng,
    next_check: Duration,
    /// Transactions of replicas that changed a znode.
    transactions: usize,
    /// A hash of the run. Two runs with the same hash made the same writes at the same times.
    trace: DefaultHasher,
}

/// A replica, running or not.
#[derive(Default)]
struct Process {
    replica: Option<Replica>,
    /// It is not started before this time.
    absent_until: Duration,
    /// It is alive, but not scheduled.
    is_paused: bool,
    paused: Duration,
    starts: usize,
}

const BUSY_STEP: Duration = Duration::from_millis(2);
pub(super) const IDLE_STEP: Duration = Duration::from_millis(100);
/// The interval of the workloads' ticks and convergence checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time in which an undisturbed replica notices a hung connection, and catches up.
const CATCH_UP: Duration = Duration::from_secs(30);

/// The phases of a run. Both sides are backed up after the first one.
const WARM_UP: Duration = Duration::from_secs(10);
const RANDOM_FAULTS: Duration = Duration::from_secs(110);
/// Users keep making changes for this long after the bridge must have recovered from the last fault.
const CHANGES: Duration = Duration::from_secs(20);
/// The time in which all grace periods end, apart from that of a verdict. No writes may follow them.
const REST: Duration = Duration::from_secs(45);
const QUIET: Duration = Duration::from_secs(40);
/// From then on, the bridge writes the Event of a lasting problem again, so that it does not expire. A run is that long if
/// it waits for a warm-up by a clock that is behind.
const FIRST_EVENT_REFRESH: Duration = Duration::from_secs(22 * 60);

/// Runs a scenario, and returns its counts.
///
/// # Errors
/// An invariant was violated: which one, and the preceding events.
pub(super) fn run(seed: u64, scenario: &Scenario) -> Result<Tally, String> {
    fastrand::seed(seed);
    zoobridge_io::simulation::set_takeover(scenario.conditions.takeover_seconds.map(Duration::from_secs));
    let mut world = World::new(seed, scenario);
    if let Err(violation) = world.play(scenario.is_random) {
        let log = Vec::from(world.cluster.log).join("\n");
        return Err(format!("seed {seed}, at {:.3} s: {violation}\n{log}", world.cluster.now.as_secs_f64()));
    }
    let Leadership { takeovers, expiries, .. } = world.leadership;
    let takeovers = takeovers.len();
    let accidents: Vec<_> = world.cluster.accidents.iter().map(|(accident, _)| accident).collect();
    let summary = format!(
        "{} faults, {takeovers} takeovers, {expiries} expiries, {} transactions, {} API writes, trace {:x}, {accidents:?}, {:?}",
        world.faults.count,
        world.transactions,
        world.cluster.kubernetes.requests(),
        world.trace.finish(),
        scenario.conditions,
    );
    Ok(Tally { summary, ..world.cluster.tally.take() })
}

/// The configuration for these workloads. With a typo, the rules match no namespace.
fn config(workloads: &[(Box<dyn Workload>, Duration)], conditions: &Conditions, has_typo: bool) -> Config {
    let (keys, mut rules): (String, String) = workloads.iter().map(|(workload, _)| workload.config()).unzip();
    if has_typo {
        rules = rules.replace("formats:", "namespaces: [defualt], formats:");
    }
    let digest = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/simulation/digest");
    let seconds = conditions.session_seconds;
    let zookeeper = format!("{{connect: simulated, sessionTimeout: {seconds}s, digestFile: {digest:?}}}");
    Config::parse(&format!("{{cluster: test, zookeeper: {zookeeper}, {keys} rules: [{rules}]}}")).unwrap()
}

/// Checks that no change is overdue, first as if the API server were idle.
fn check_deadlines(workload: &dyn Workload, cluster: &mut Cluster) -> Checked {
    let conditions = cluster.conditions;
    cluster.api_delay = Duration::ZERO;
    let mut checked = workload.converged(cluster);
    if checked.is_err() {
        cluster.api_delay =
            workload.round_trips().unwrap_or(conditions.round_trips) * conditions.request_delay();
        checked = workload.converged(cluster);
        cluster.excuses(KnownLimit::SlowApiServer, checked.is_ok());
    }
    cluster.api_delay = conditions.api_delay();
    checked
}

impl World {
    fn new(seed: u64, scenario: &Scenario) -> World {
        let mut random = fastrand::Rng::with_seed(seed);
        let replicas = if scenario.is_random { random.usize(2..=3) } else { 2 };
        kube_dev::set_clock(EPOCH_MS / 1_000);
        let mut cluster = Cluster::new(random, replicas, scenario.conditions);
        let first_change =
            if scenario.is_scripted { Duration::MAX } else { WARM_UP + scenario.conditions.api_delay() };
        let workloads: Vec<_> = workloads::start(scenario, &mut cluster)
            .into_iter()
            .map(|workload| (workload, first_change))
            .collect();
        World {
            scheduler: cluster.random.fork(),
            keeper: KeeperProcess::new(&mut cluster),
            cluster,
            config: config(&workloads, &scenario.conditions, false),
            workloads,
            leadership: Leadership::default(),
            faults: Faults::new(scenario),
            verdicts: Verdicts::default(),
            rewrites: Rewrites::default(),
            processes: (0..replicas).map(|_| Process::default()).collect(),
            next_check: Duration::ZERO,
            transactions: 0,
            trace: DefaultHasher::new(),
        }
    }

    fn play(&mut self, is_random: bool) -> Checked {
        let conditions = self.cluster.conditions;
        self.run_for(WARM_UP + conditions.api_delay(), false)?;
        self.back_up();
        if is_random {
            self.draw_faults_for(RANDOM_FAULTS);
        }
        while !self.faults.have_ended(self.cluster.now) {
            self.step(true)?;
        }
        if is_random {
            self.inject_last_fault();
        }
        self.run_for(conditions.recovery() + conditions.api_delay() + CHANGES, true)?;
        let last_change = self.cluster.now;
        self.run_for(REST + conditions.api_delay(), false)?;
        let waits = self.workloads.iter().filter_map(|(workload, _)| workload.wait_for_write(&self.cluster));
        self.run_for(waits.max().unwrap_or_default(), false)?;
        while self.verdicts.awaits_report(last_change, &self.cluster) {
            self.step(false)?;
        }
        let may_refresh_events = self.cluster.now + QUIET >= FIRST_EVENT_REFRESH;
        let requests = |cluster: &Cluster| {
            cluster.requests() - if may_refresh_events { cluster.event_requests() } else { 0 }
        };
        let before = (self.transactions, requests(&self.cluster));
        let lists = self.cluster.kubernetes.lists();
        self.run_for(QUIET, false)?;
        if self.cluster.kubernetes.lists() > lists {
            return Err("nothing changes, and all EndpointSlices are listed again".to_owned());
        }
        match (self.transactions - before.0, requests(&self.cluster) - before.1) {
            (0, 0) => Ok(()),
            (one, other) => Err(format!(
                "nothing changes, and there are {one} writes to ZooKeeper and {other} to Kubernetes"
            )),
        }
    }

    fn run_for(&mut self, duration: Duration, has_changes: bool) -> Checked {
        let end = self.cluster.now + duration;
        while self.cluster.now < end {
            self.step(has_changes)?;
        }
        Ok(())
    }

    fn step(&mut self, has_changes: bool) -> Checked {
        self.cluster.now += if self.cluster.zookeeper.is_busy() { BUSY_STEP } else { IDLE_STEP };
        let now = self.cluster.now;
        kube_dev::set_clock(EPOCH_MS / 1_000 + i64::try_from(now.as_secs()).unwrap());
        self.advance_faults();
        if self.cluster.is_healthy() {
            self.cluster.last_healthy = now;
        }
        self.observe()?;
        for (workload, next) in self.workloads.iter_mut().filter(|(_, next)| has_changes && now >= *next) {
            workload.change(&mut self.cluster);
            *next = now + self.cluster.seconds(0.1..8.0);
        }
        let first = self.scheduler.usize(..self.processes.len());
        for n in 0..self.processes.len() {
            self.run_process((first + n) % self.processes.len());
        }
        self.keeper.run(&self.config, &self.cluster);
        if let Some(neighbour) = &mut self.cluster.neighbour {
            neighbour.run_until(now, &self.config, &self.cluster.zookeeper);
        }
        self.cluster.zookeeper.step(now, &mut self.scheduler);
        self.observe()?;
        if now >= self.next_check {
            self.next_check = now + CHECK_INTERVAL;
            self.check_verdicts()?;
            for (workload, _) in &mut self.workloads {
                if self.cluster.is_healthy() {
                    check_deadlines(&**workload, &mut self.cluster)?;
                }
                workload.tick(&mut self.cluster);
            }
            self.observe()?;
        }
        Ok(())
    }

    fn check_verdicts(&mut self) -> Checked {
        let missing = self.workloads.iter().flat_map(|(workload, _)| workload.missing(&self.cluster));
        let running =
            self.processes.iter().filter(|process| !process.is_paused).flat_map(|process| &process.replica);
        self.verdicts.check(missing.collect(), &running.flat_map(Replica::unserved).collect(), &self.cluster)
    }

    /// Checks the writes since the last call.
    fn observe(&mut self) -> Checked {
        let World { cluster, workloads, leadership, trace, .. } = self;
        let takeovers = leadership.takeovers.len();
        for write in cluster.kubernetes.take_writes() {
            (cluster.now, write.by, write.kind()).hash(trace);
            workloads.iter_mut().try_for_each(|(workload, _)| workload.written(&write, cluster))?;
        }
        for seen in cluster.zookeeper.take_seen() {
            let commit = match seen {
                Seen::Committed(Some(NEIGHBOUR), txn) => {
                    let commit = cluster.tree.apply(None, &txn);
                    self.transactions += usize::from(!commit.changes.is_empty());
                    commit
                }
                Seen::Resumes(NEIGHBOUR, ..) => continue,
                Seen::Resumes(KEEPER, _, opened_at) => {
                    self.keeper.renews(opened_at, cluster)?;
                    continue;
                }
                Seen::Committed(by, txn) => cluster.tree.apply(by, &txn),
                Seen::Resumes(replica, session, opened_at) => {
                    leadership.resumes(replica, session, opened_at, cluster)?;
                    continue;
                }
            };
            self.keeper.committed(&commit, cluster)?;
            if commit.by == Some(KEEPER) {
                self.transactions += commit.changes.len();
                continue;
            }
            if let Some(replica) = commit.by {
                cluster.replicas[replica].first_commit.get_or_insert(cluster.now);
            }
            // The bridge's own znodes have names that depend on the host.
            let paths = commit
                .changes
                .iter()
                .map(|change| &change.path)
                .filter(|path| !path.starts_with("/zoobridge"));
            (cluster.now, commit.by, commit.changes.len(), paths.collect::<Vec<_>>()).hash(trace);
            self.transactions +=
                usize::from(commit.by.is_some() && commit.closed.is_none() && !commit.changes.is_empty());
            for change in &commit.changes {
                tracing::debug!(by = commit.by, exists = change.after.is_some(), "committed {}", change.path);
            }
            leadership.committed(&commit, cluster)?;
            self.rewrites.committed(&commit, cluster.now)?;
            workloads.iter_mut().try_for_each(|(workload, _)| workload.committed(&commit, cluster))?;
        }
        if self.leadership.takeovers.len() > takeovers {
            self.after_takeover();
        }
        Ok(())
    }

    fn run_process(&mut self, index: usize) {
        let Cluster { now, zookeeper, kubernetes, replicas, skew_ms, conditions, .. } = &mut self.cluster;
        let now = *now;
        let process = &mut self.processes[index];
        let health = &mut replicas[index];
        if process.replica.is_none() && now >= process.absent_until {
            process.starts += 1;
            health.first_commit = None;
            let name = format!("replica-{index}-{}", process.starts);
            let client = || kubernetes.client(index);
            let dialer = zookeeper.dialer(index);
            process.replica = Some(Replica::start(index, name, &self.config, client, dialer, now));
        }
        if let Some(replica) = &mut process.replica {
            if process.is_paused {
                process.paused = now - replica.now();
            } else {
                let wall_ms = EPOCH_MS + *skew_ms + i64::try_from(now.as_millis()).unwrap();
                replica.run_until(now, std::mem::take(&mut process.paused), wall_ms);
                kubernetes.attribute_writes(Some(index));
                if replica.has_ended() {
                    process.replica = None;
                    process.absent_until = now + Duration::from_secs(1);
                }
            }
        }
        let link = zookeeper.link(index);
        let access = kubernetes.access(index);
        let is_connected =
            process.replica.is_some() && !process.is_paused && link.up && link.down && zookeeper.serves();
        health.connected = is_connected.then(|| health.connected.unwrap_or(now));
        let was_hung = std::mem::replace(&mut health.is_hung, zookeeper.is_hung(index));
        if was_hung && !health.is_hung {
            health.hang_ended = Some(now);
        }
        let is_unavailable = !matches!(access, Access::Open | Access::Lagging);
        health.api_unavailable = is_unavailable.then(|| health.api_unavailable.unwrap_or(now));
        if !is_connected || access != Access::Open {
            health.disturbed = now;
        }
        let settled = now.saturating_sub(CATCH_UP + conditions.api_delay());
        if health.disturbed < settled {
            health.caught_up = settled;
        }
        if access == Access::Lagging {
            health.lagged = Some(now);
        }
    }
}
