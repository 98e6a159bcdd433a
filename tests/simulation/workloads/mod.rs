//! One workload for each controller: what its users do, and the invariants that they rely on.

mod bindings;
mod failures;
mod groups;
mod imports;
mod last_providers;
mod mistakes;
mod moves;
mod publishing;
mod registrations;
mod releases;
mod requests;
mod shares;

use std::time::Duration;

use crate::cluster::{Checked, Cluster};
use crate::kubernetes::Write;
use crate::scenario::{Accident, Action, Controller, Scenario};
use crate::tree::Commit;
use crate::verdicts::Missing;
use crate::world::IDLE_STEP;

pub(super) trait Workload {
    /// Its keys of the bridge's configuration, and its rules, both in YAML's flow style with a trailing comma.
    fn config(&self) -> (&'static str, &'static str);

    /// Makes one random change.
    fn change(&mut self, cluster: &mut Cluster);

    /// Does periodic work, such as heartbeats and repairs.
    fn tick(&mut self, cluster: &mut Cluster);

    /// Makes its part of a scripted change.
    fn act(&mut self, _action: Action, _cluster: &mut Cluster) {}

    /// Applies its part of an accident.
    fn accident(&mut self, accident: Accident, cluster: &mut Cluster);

    /// Reacts to the end of an accident.
    fn recover(&mut self, accident: Accident, cluster: &mut Cluster);

    /// Checks a transaction of ZooKeeper.
    fn committed(&mut self, commit: &Commit, cluster: &Cluster) -> Checked;

    /// Checks a write to Kubernetes.
    fn written(&mut self, _write: &Write, _cluster: &Cluster) -> Checked {
        Ok(())
    }

    /// The requests that a change waits for, if they are fewer than `round_trips` of the conditions.
    fn round_trips(&self) -> Option<u32> {
        None
    }

    /// Checks that no change is overdue. It is called periodically while the bridge must be healthy.
    fn converged(&self, cluster: &Cluster) -> Checked;

    /// For how long the passing of time alone may still cause a write.
    fn wait_for_write(&self, _cluster: &Cluster) -> Option<Duration> {
        None
    }

    /// The providers that callers miss even after convergence.
    fn missing(&self, _cluster: &Cluster) -> Vec<Missing> {
        Vec::new()
    }
}

/// Creates the initial objects and znodes of each workload.
pub(super) fn start(scenario: &Scenario, cluster: &mut Cluster) -> Vec<Box<dyn Workload>> {
    let start = |controller: &Controller| -> Box<dyn Workload> {
        match controller {
            Controller::Publishing => Box::new(publishing::Publishing::new(scenario, cluster)),
            Controller::Failures { nodes, services } => {
                Box::new(failures::Failures::new(*nodes, *services, cluster))
            }
            Controller::Registrations => Box::new(registrations::Registrations::new(cluster)),
            Controller::Groups => Box::new(groups::Groups::new(cluster)),
            Controller::Imports => Box::new(imports::Imports::new(scenario, cluster)),
            Controller::LastProviders => Box::new(last_providers::LastProviders::new(cluster)),
            Controller::Mistakes => Box::new(mistakes::Mistakes::new(cluster)),
            Controller::Moves => Box::new(moves::Moves::new(cluster)),
            Controller::Shares => Box::new(shares::Shares::new(scenario.has_full_sessions, cluster)),
            Controller::Releases => Box::new(releases::Releases::new(cluster)),
            Controller::Bindings => Box::new(bindings::Bindings::new(cluster)),
            Controller::Requests => Box::new(requests::Requests::new()),
        }
    };
    scenario.controllers.iter().map(start).collect()
}

/// A change that only a watch has to deliver waits at most for the renewal of that watch, and one retry.
const WATCH_ROUND_TRIPS: u32 = 2;

/// After this long without a response, a leader knows that the API server is unavailable, and its writes in flight have
/// arrived.
const API_TIMEOUT: Duration = Duration::from_millis(8_500);

/// The published znodes below a directory that a replica has removed.
///
/// # Errors
/// It has removed one while it cannot reach the API server.
fn removed<'c>(commit: &'c Commit, directory: &str, cluster: &Cluster) -> Result<Vec<&'c String>, String> {
    let Some(by) = commit.by else { return Ok(Vec::new()) };
    let changes = commit
        .changes
        .iter()
        .filter(|change| change.path.starts_with(directory) && cluster.tree.get(&change.path).is_none());
    let published =
        changes.filter(|change| change.before.as_ref().is_some_and(|znode| znode.is_published(&change.path)));
    let paths: Vec<_> = published.map(|directory| &directory.path).collect();
    // A write from before the outage may arrive when a partition ends, or when a connection that hangs is replaced.
    let health = &cluster.replicas[by];
    let is_recent = |time: Duration| cluster.now - time < IDLE_STEP;
    let may_be_delayed = health.connected.is_none_or(is_recent) || health.hang_ended.is_some_and(is_recent);
    match (paths.first(), health.api_unavailable) {
        (Some(path), Some(since)) if !may_be_delayed && cluster.now - since > API_TIMEOUT => {
            Err(format!("{path} is removed while the API server is unavailable"))
        }
        _ => Ok(paths),
    }
}
