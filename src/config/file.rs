//! The top-level keys of `zoobridge.yaml`.
//!
//! Programs may build a [`Config`] with a struct literal, so it cannot gain fields. A new key is declared here, and stored
//! in [`Settings`].

use serde::Deserialize;
use zoobridge_core::bindings::Spec;
use zoobridge_core::format::CustomFormat;
use zoobridge_core::groups::Group;
use zoobridge_core::import::Import;
use zoobridge_core::model::EnsembleName;
use zoobridge_core::rules::{FileBindings, Policy, Rule, Rules, Settings};

use super::budgets::Budgets;
use super::coalesce_for;
use super::deletion_guard::DeletionGuard;
use super::{Config, FurtherEnsemble, History, Http, LeaderElection, Paths, Sessions, ZooKeeper};

/// The bridge configuration. Omitted keys have their default values.
#[derive(Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub(super) struct File {
    /// The name of this cluster in ZooKeeper, which is part of the paths of the bridge's own znodes. Clusters that
    /// share an ensemble need different names.
    #[serde(default = "default_cluster")]
    cluster: String,
    /// Connection settings for the ZooKeeper ensemble.
    zookeeper: ZooKeeper,
    /// The root path of each format, and of the bridge's own znodes.
    #[serde(default)]
    paths: Paths,
    /// Custom formats, defined by templates. Changes require a restart.
    #[serde(default)]
    formats: Vec<CustomFormat>,
    /// Where session IDs and passwords are stored, so that sessions can be resumed after a restart.
    #[serde(default)]
    sessions: Sessions,
    /// The change history, which records each write and its cause.
    #[serde(default)]
    history: History,
    /// Leader election among the bridge's replicas.
    #[serde(default)]
    leader_election: LeaderElection,
    /// Whether the bridge publishes pods with the readiness gate `zoobridge.io/registered` before they are
    /// ready, and sets the gate's condition once they are registered.
    #[serde(default)]
    readiness_gates: bool,
    /// Whether Services with `zoobridge.io/exports: pod` take their exports from the annotations of their pods. The
    /// bridge then watches the metadata of all pods.
    #[serde(default)]
    pod_annotations: bool,
    /// The listen addresses for metrics, health checks and the status page.
    #[serde(default)]
    http: Http,
    /// Whether the bridge may update and delete existing instance znodes.
    #[serde(default)]
    policy: Policy,
    /// The deletion guard, which delays mass deletions of published endpoints.
    #[serde(default)]
    deletion_guard: DeletionGuard,
    /// How long changes of a large directory may wait under sustained churn, so that its consumers list it less often.
    /// It also limits the 250 ms that a ServerSet waits after a new member. At most `1.5s`. `0` writes each change at once.
    #[serde(default = "coalesce_for::default", deserialize_with = "coalesce_for::deserialize")]
    #[schemars(with = "coalesce_for::Window", extend("default" = "1s"))]
    coalesce_for: std::time::Duration,
    /// How much one Service and one namespace may put into ZooKeeper.
    #[serde(default)]
    budgets: Budgets,
    /// Rules that define which Services may be published, and how. Anything that no rule grants is refused.
    rules: Vec<Rule>,
    /// Membership groups: ZooKeeper directories that list the ready nodes, or the holder of a Lease.
    #[serde(default)]
    groups: Vec<Group>,
    /// ZooKeeper registries to import as Kubernetes Services.
    #[serde(default)]
    imports: Vec<Import>,
    /// ConfigMaps and Secrets to sync with znodes.
    #[serde(default)]
    bindings: Vec<Spec>,
    /// Whether ConfigMaps with the label `zoobridge.io/bind` may ask for bindings, which rules must grant. The bridge
    /// then needs RBAC permissions for the ConfigMaps of all namespaces.
    #[serde(default)]
    bind_by_label: bool,
    /// Additional ZooKeeper ensembles.
    #[serde(default)]
    ensembles: Vec<FurtherEnsemble>,
}

impl From<File> for Config {
    fn from(file: File) -> Self {
        // All ensembles share the rules, so the most generous limit applies.
        let further = file.ensembles.iter().map(|further| further.sessions.limit);
        let sessions = further.fold(file.sessions.limit, usize::max);
        let bindings = file.bindings.iter().map(|spec| spec.binding.clone()).collect();
        let further_paths = file.ensembles.iter().map(|further| (further.name.clone(), &further.paths));
        let all_paths = further_paths.chain([(EnsembleName::default(), &file.paths)]);
        let staging = all_paths.filter(|(_, paths)| paths.staging().is_some());
        let settings = Settings {
            staging_ensembles: staging.map(|(name, _)| name).collect(),
            hold_for: file.deletion_guard.hold_for,
            coalesce_for: file.coalesce_for,
            budgets: file.budgets.with_sessions(sessions),
            pod_annotations: file.pod_annotations,
            // They depend on the paths, so `with_formats` sets them.
            custom_formats: Vec::new(),
            bindings: FileBindings::new(file.bindings, file.bind_by_label),
        };
        Config {
            cluster: file.cluster,
            ensemble: EnsembleName::default(),
            zookeeper: file.zookeeper,
            paths: file.paths,
            sessions: file.sessions,
            history: file.history,
            leader_election: file.leader_election,
            readiness_gates: file.readiness_gates,
            http: file.http,
            policy: file.policy,
            bindings,
            rules: Rules::from(file.rules).with_settings(settings),
            groups: file.groups,
            imports: file.imports,
            ensembles: file.ensembles,
        }
        .with_formats(&file.formats)
    }
}

pub(super) fn default_cluster() -> String {
    "kubernetes".to_owned()
}
