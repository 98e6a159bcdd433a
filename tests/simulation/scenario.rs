//! What a run consists of: the controllers that are configured, and the faults.

use serde::Deserialize;

use crate::conditions::Conditions;
use crate::kubernetes::Access;
use crate::zookeeper::{Link, Loss};

#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Scenario {
    pub(super) controllers: Vec<Controller>,
    #[serde(default)]
    pub(super) conditions: Conditions,
    /// Whether one Service has enough pods for a mass deletion.
    #[serde(default)]
    pub(super) has_fleet: bool,
    /// Whether one Service has a list that is large enough, and changes often enough, to be coalesced.
    #[serde(default)]
    pub(super) has_churn: bool,
    /// Faults at fixed times: the second at which each begins, and how many seconds it lasts. They hit the leader.
    pub(super) script: Vec<(f64, Fault, f64)>,
    /// Whether the seed draws further faults.
    #[serde(default)]
    pub(super) is_random: bool,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Controller {
    Publishing,
    /// Publishing, while pods and nodes fail.
    Failures {
        nodes: usize,
        services: usize,
    },
    Groups,
    Imports,
    /// Publishing and imports at one root, in two clusters.
    Moves,
    Bindings,
    /// Bindings of labelled ConfigMaps.
    Requests,
}

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Fault {
    /// Traffic between a replica and ZooKeeper is delayed until the fault ends.
    Partition(Link),
    Pause,
    /// The next replica that takes over is paused right after that.
    PauseNextLeader,
    Kill,
    /// A graceful shutdown, and a restart.
    Stop,
    Api(Access),
    ApiForAll(Access),
    /// The watch of EndpointSlices ends with 410 Gone.
    WatchExpired,
    ZookeeperDown,
    /// The next multi of each replica is lost, with its connection.
    Lose(Loss),
    /// One connection to ZooKeeper drops all traffic.
    Hang,
    /// All connections of a replica to ZooKeeper are reset.
    Reset,
    ClockStep,
    /// Another client deletes a published znode.
    DeleteZnode,
    Accident(Accident),
}

/// An operator's error, or a mass failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Accident {
    ZookeeperWiped,
    ZookeeperRestored,
    EtcdRestored,
    /// No rule matches anything.
    RuleTypo,
    InvalidAnnotation,
    /// Kubelets lose the API server, so all nodes and pods turn not ready.
    KubeletsDisconnected,
    /// An imported Service is deleted, and so is the ConfigMap or the path of each binding.
    Deleted,
    /// The ConfigMap or the path of each binding is re-created with its original content.
    Recreated,
    /// One side of each binding loses all its keys.
    KeysDeleted,
}

impl Accident {
    const ALL: [Accident; 9] = [
        Accident::ZookeeperWiped,
        Accident::ZookeeperRestored,
        Accident::EtcdRestored,
        Accident::RuleTypo,
        Accident::InvalidAnnotation,
        Accident::KubeletsDisconnected,
        Accident::Deleted,
        Accident::Recreated,
        Accident::KeysDeleted,
    ];
}

impl Scenario {
    /// Only ordinary events. The seed selects one to three nodes and Services, and whether the API server is slow for a
    /// while and the leader is replaced.
    pub(super) fn ordinary(seed: u64) -> Scenario {
        let failures =
            Controller::Failures { nodes: 1 + seed as usize % 3, services: 1 + seed as usize / 3 % 3 };
        let script = match seed / 9 % 2 {
            0 => Vec::new(),
            _ => vec![(30.0, Fault::Api(Access::Lagging), 9.0), (45.0, Fault::Stop, 1.0)],
        };
        Scenario {
            controllers: vec![failures, Controller::Imports],
            conditions: match seed {
                0..9 => Conditions::default(),
                9..18 => Conditions { latency_ms: 200, ..Conditions::default() },
                _ => Conditions::random(seed),
            },
            script,
            is_random: false,
            ..Scenario::random(1)
        }
    }

    /// Providers move between VMs and two clusters, with random faults.
    pub(super) fn moves(seed: u64) -> Scenario {
        Scenario { controllers: vec![Controller::Moves], script: Vec::new(), ..Scenario::random(seed) }
    }

    /// All controllers, with random faults. Each of the seed's last three digits selects an accident, or none with 9.
    pub(super) fn random(seed: u64) -> Scenario {
        use Controller::{Bindings, Groups, Imports, Publishing, Requests};
        let mut script = Vec::new();
        for (begin, digit) in [(25.0, seed / 100 % 10), (60.0, seed / 10 % 10), (95.0, seed % 10)] {
            let Some(&accident) = Accident::ALL.get(digit as usize) else { continue };
            script.push((begin, Fault::Accident(accident), (10 + seed % 21) as f64));
            // A wipe loses the records with which the bridge survives the next accident.
            if accident == Accident::ZookeeperWiped {
                break;
            }
        }
        let has_fleet = seed.is_multiple_of(9);
        let mut conditions = Conditions::random(seed);
        // The large application has 26 Services, which change together and make each list longer.
        if has_fleet {
            conditions.round_trips += 26;
        }
        Scenario {
            controllers: vec![Publishing, Groups, Imports, Bindings, Requests],
            conditions,
            has_fleet,
            has_churn: seed.is_multiple_of(3),
            script,
            is_random: true,
        }
    }
}
