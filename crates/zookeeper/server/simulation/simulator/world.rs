//! An ensemble with its clients, its network and its disks. The clock jumps from one event to the next.

mod accidents;
mod audience;
mod backups;
mod connections;
mod failures;
mod losses;
mod members;
mod modes;
#[cfg(test)]
pub mod reconnects;

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::rc::Rc;
use std::time::Duration;

use zab::quorum::event::{Event, Port};
use zab::quorum::links::LinkId;
use zab::quorum::members::Members;
use zab::server::core::Input;
use zk_wire::ids::Zxid;

use super::chance::Chance;
use super::clients::{Client, Place};
use super::configuration::Configuration;
use super::counts::Counts;
use super::faults::Faults;
use super::member::Member;
use super::network::{Letter, Network};
use super::oracle::{Oracle, Violation};
use super::trace::Trace;

/// Without faults, the ensemble must recover within this time.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(20);
#[derive(Debug)]
enum Action {
    /// A member's timer fires.
    Wake(usize, u32),
    /// The disk starts on its queued jobs.
    Write(usize, u32),
    /// The disk completes its sync.
    Sync(usize, u32),
    /// The next part of a snapshot is written.
    Snapshot(usize, u32),
    Dial {
        from: usize,
        life: u32,
        to: usize,
        port: Port,
    },
    /// An event that a member's own network layer generates.
    Own(usize, u32, Event),
    Arrive(LinkId, Letter),
    /// A client may do something.
    Client(usize),
    /// An input from a client arrives.
    Frame(Place, Input),
    Fault,
    Start(usize),
    Heal,
    /// The kernel checks for dead connections.
    Expire,
}

struct Scheduled {
    at: Duration,
    number: u64,
    action: Action,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// Reversed, so that the max-heap yields the earliest event.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.number).cmp(&(self.at, self.number))
    }
}

/// One run.
pub struct World {
    chance: Chance,
    now: Duration,
    schedule: BinaryHeap<Scheduled>,
    number: u64,
    steps: u64,
    configuration: Rc<Configuration>,
    members: Vec<Member>,
    network: Network,
    clients: Vec<Client>,
    next_connection: u64,
    oracle: Oracle,
    faults: Faults,
    /// Since when there has been no fault and no leader change.
    fault_free_since: Option<Duration>,
    /// The maximum time between two requests of a client, in microseconds.
    pace: u64,
    /// The lists in `zoo.cfg` that may replace the voters without a transaction.
    changed_lists: Vec<Members>,
    trace: Trace,
    counts: Counts,
}

/// The coverage counters of a run, and a hash of all outputs of its members.
pub struct Report {
    pub counts: Counts,
    pub hash: u64,
}

impl World {
    /// Runs this many events of an ensemble, then stops all faults and expects it to recover.
    ///
    /// # Errors
    /// The first violation, with the time.
    pub fn run(seed: u64, steps: u64) -> Result<Report, Violation> {
        let mut chance = Chance::new(seed);
        let mut world = World::new(Rc::new(Configuration::choose(&mut chance)), chance)?;
        let ended = world.run_steps(steps);
        world.report(ended)
    }

    fn report(self, ended: Result<(), Violation>) -> Result<Report, Violation> {
        let World { now, mut counts, steps, trace, oracle, .. } = self;
        ended.map_err(|violation| format!("after {now:?}, {steps} steps: {violation}"))?;
        counts.add_many("steps", steps);
        counts.merge(&oracle.committed);
        counts.add_many("membership changes", oracle.changes_of_members());
        Ok(Report { counts, hash: trace.hash() })
    }

    /// Runs an ensemble with observers whose disks are all slow, and whose clients move all the time and restart their
    /// xids at 1 on each connection. In other runs a write is rarely in flight for as long as a move takes.
    ///
    /// # Errors
    /// The first violation.
    #[cfg(test)]
    pub fn run_with_restless_clients(seed: u64, steps: u64) -> Result<(), Violation> {
        let mut chance = Chance::new(seed);
        let mut configuration = Configuration::choose(&mut chance);
        while !configuration.clients_renumber || configuration.voters == configuration.ids.len() {
            configuration = Configuration::choose(&mut chance);
        }
        let mut world = World::new(Rc::new(configuration), chance)?;
        world.faults.stop_faults();
        world.faults.moves = 200;
        world.members.iter_mut().for_each(|member| member.slow_until = Duration::MAX);
        (0..steps).try_for_each(|_| world.step())
    }

    fn new(configuration: Rc<Configuration>, mut chance: Chance) -> Result<Self, Violation> {
        let size = configuration.ids.len();
        let clients = 2 + chance.index(4);
        let mut world = World {
            now: Duration::ZERO,
            schedule: BinaryHeap::new(),
            number: 0,
            steps: 0,
            members: (0..size).map(|_| Member::new(chance.number() >> 1, configuration.is_dynamic)).collect(),
            network: Network::default(),
            clients: (0..clients)
                .map(|_| {
                    let timeout_ms = [800, 2_000, 4_000][chance.index(3)];
                    Client::new(timeout_ms, Rc::clone(&configuration))
                })
                .collect(),
            next_connection: 0,
            oracle: Oracle::new(&configuration),
            faults: Faults::choose(&mut chance),
            fault_free_since: None,
            pace: 20_000,
            changed_lists: Vec::new(),
            trace: Trace::default(),
            counts: Counts::default(),
            chance,
            configuration,
        };
        tracing::info!(configuration = ?world.configuration);
        world.configuration.count(&mut world.counts);
        for member in 0..size {
            world.after(Duration::from_millis(member as u64), Action::Start(member));
        }
        for client in 0..clients {
            world.after(Duration::from_millis(300), Action::Client(client));
        }
        world.after(Duration::from_secs(1), Action::Fault);
        let first = world.configuration.first_zxid;
        for member in world.members.iter_mut().filter(|_| first != Zxid::ZERO) {
            member.fill(first).map_err(|error| format!("a disk cannot be filled: {error}"))?;
        }
        Ok(world)
    }

    fn run_steps(&mut self, steps: u64) -> Result<(), Violation> {
        for _ in 0..steps {
            self.step()?;
        }
        self.faults.stop_faults();
        self.fault_free_since = Some(self.now);
        self.heal();
        // A bare majority is enough, once there are data. After reconfigurations its members are not known here.
        let voters = &self.members[..self.configuration.voters];
        let has_data = self.oracle.len() > 0 && voters.iter().all(Member::has_entered);
        if !self.configuration.may_change && self.chance.below(2) == 0 && has_data {
            self.retire_minority();
            self.recover("a majority")?;
        }
        self.recover_all()?;
        // A disk fault waits for its operation, so it could otherwise occur during an accident.
        self.members.iter().for_each(|member| member.disk.cancel_faults());
        // Accidents need a known majority: with weights, one member may be the only one with a transaction.
        let is_plain = !self.configuration.may_change && !self.configuration.members.has_groups();
        if is_plain && self.chance.below(3) == 0 {
            self.accident()
        } else if is_plain && self.chance.below(12) == 0 {
            self.mix_modes().map_err(|violation| format!("mixed reconfigEnabled: {violation}"))
        } else if is_plain && self.chance.below(3) == 0 {
            self.lose_majority()
        } else {
            Ok(())
        }
    }

    fn recover_all(&mut self) -> Result<(), Violation> {
        for member in 0..self.members.len() {
            self.members[member].is_retired = false;
            self.after(Duration::ZERO, Action::Start(member));
        }
        self.recover("the whole ensemble")
    }

    /// Stops as many voters as the quorum allows.
    fn retire_minority(&mut self) {
        let configuration = Rc::clone(&self.configuration);
        let first = self.chance.index(configuration.voters);
        for member in (first..configuration.voters).chain(0..first) {
            let stays =
                |sid| configuration.index(sid).is_some_and(|at| at != member && !self.members[at].is_retired);
            if configuration.members.is_quorum(stays) {
                self.members[member].is_retired = true;
                self.end(member);
            }
        }
    }

    /// There must be a leader that all others follow, and writes must succeed.
    fn recover(&mut self, who: &str) -> Result<(), Violation> {
        self.run_until(who, 21)
    }

    /// Runs until the ensemble is healthy, and this many more transactions are committed.
    fn run_until(&mut self, who: &str, transactions: usize) -> Result<(), Violation> {
        let began = self.now;
        let before = self.oracle.len();
        while self.now < began + RECOVERY_TIMEOUT {
            self.step()?;
            if self.oracle.len() >= before + transactions && self.is_healthy() {
                self.counts.add_many("milliseconds until recovery", (self.now - began).as_millis() as u64);
                return Ok(());
            }
        }
        let states: Vec<String> = self.members.iter().map(state).collect();
        let committed = self.oracle.len() - before;
        Err(format!(
            "Liveness: {who} ran for {RECOVERY_TIMEOUT:?} without faults and committed {committed} \
             transactions: {states:#?}"
        ))
    }

    /// Whether all members that should serve do so, in the same epoch.
    fn is_healthy(&self) -> bool {
        let epoch = self.oracle.last().epoch();
        let is_healthy = |member: &Member| {
            member.is_retired
                || member.is_foreign
                || member.is_hung
                || member.life.as_ref().is_some_and(|life| {
                    life.serves.is_some() && life.core.tree().last_zxid().epoch() == epoch
                })
        };
        self.members.iter().all(is_healthy)
    }

    fn after(&mut self, time: Duration, action: Action) {
        self.at(self.now + time, action);
    }

    fn at(&mut self, at: Duration, action: Action) {
        self.number += 1;
        self.schedule.push(Scheduled { at: at.max(self.now), number: self.number, action });
    }

    fn step(&mut self) -> Result<(), Violation> {
        let Some(Scheduled { at, number, action }) = self.schedule.pop() else {
            return Err("no action is scheduled".to_owned());
        };
        self.now = at;
        self.steps += 1;
        let until = self.concerns(&action).map_or(at, |member| self.members[member].paused_until);
        if until > at {
            // The old number keeps the order.
            self.schedule.push(Scheduled { at: until, number, action });
            return Ok(());
        }
        match action {
            Action::Wake(member, life) if self.is_alive(member, life) => self.input(member, Input::Tick),
            Action::Write(member, life) if self.is_alive(member, life) => self.write(member),
            Action::Sync(member, life) if self.members[member].is_hung => {
                self.after(Duration::from_millis(200), Action::Sync(member, life));
                Ok(())
            }
            Action::Sync(member, life) if self.is_alive(member, life) => self.sync(member),
            Action::Snapshot(member, life) if self.is_alive(member, life) => self.write_snapshot(member),
            Action::Dial { from, life, to, port } if self.is_alive(from, life) => self.dial(from, to, port),
            Action::Own(member, life, event) if self.is_alive(member, life) => {
                self.input(member, Input::Quorum(event))
            }
            Action::Arrive(link, letter) => self.arrive(link, letter),
            Action::Client(client) => self.client(client),
            Action::Frame(place, input) if self.is_alive(place.member, place.life) => {
                self.input(place.member, input)
            }
            Action::Fault => self.fault(),
            Action::Start(member) => self.start(member),
            Action::Heal => {
                self.heal();
                Ok(())
            }
            Action::Expire => {
                self.expire();
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// The member whose process must be running for this action.
    fn concerns(&mut self, action: &Action) -> Option<usize> {
        match action {
            Action::Wake(member, _)
            | Action::Write(member, _)
            | Action::Sync(member, _)
            | Action::Snapshot(member, _)
            | Action::Own(member, ..) => Some(*member),
            Action::Frame(place, _) => Some(place.member),
            Action::Arrive(link, _) => Some(self.network.end(*link).member),
            _ => None,
        }
    }
}

fn state(member: &Member) -> String {
    let Some(life) = &member.life else { return "down".to_owned() };
    let quorum = life.core.quorum();
    let tally = quorum.tally();
    let voters = match tally.static_voters() {
        Some(voters) => format!("static voters of {}", Zxid(voters.version())),
        None => format!("dynamic voters of {}", Zxid(tally.active().version)),
    };
    format!(
        "{:?}, {:?}, log up to {}, {voters}: {:?}",
        life.serves,
        quorum.epochs(),
        quorum.last(),
        tally.voters()
    )
}
