//! The configuration in `zoobridge.yaml`. `config/zoobridge.yaml` is a sample with comments.

pub mod acl_list;
mod bindings;
mod budgets;
mod cautions;
mod coalesce_for;
mod deletion_guard;
mod document;
mod ensembles;
mod error;
mod formats;
mod groups;
mod history;
mod http;
mod imports;
pub mod keeper;
mod paths;
mod patterns;
mod permissions;
mod reload;
mod replicas;
mod staging;
#[cfg(test)]
mod tests;
mod trusted;
mod validation_error;
mod warnings;
mod wording;
mod zookeeper;

use std::path::Path;
use std::time::Duration;

use serde::Deserialize;
use zoobridge_bindings::Spec;
use zoobridge_import::Import;
use zoobridge_io::kubernetes::Extra;
use zoobridge_io::zookeeper::{MAX_TIMER_BASE, Own};
use zoobridge_model::format::CustomFormat;
use zoobridge_model::rules::{FileBindings, Pattern, Policy, Rule, Rules, Settings};
use zoobridge_model::{AddressKind, EnsembleName};
use zoobridge_publish::groups::Group;
use zoobridge_publish::{InvalidRuleAnnotation, Roots};
use zoobridge_publish::{exports::ExportSources, invalid_annotations};

pub use budgets::Budgets;
pub use deletion_guard::DeletionGuard;
pub use document::helm::{YamlError, helm_documents};
use document::{Document, is_in};
pub use ensembles::FurtherEnsemble;
pub use error::ConfigError;
pub use history::History;
pub use http::Http;
pub use paths::Paths;
pub use permissions::Permission;
pub use reload::{Reload, ReloadMetrics};
pub use replicas::{LeaderElection, Sessions};
pub use validation_error::{Place, ValidationError};
pub use zookeeper::ZooKeeper;
pub use zookeeper::connect_string;

/// The bridge configuration. Omitted keys have their default values.
#[derive(Debug, Clone, Deserialize, schemars::JsonSchema)]
#[serde(remote = "Self", deny_unknown_fields, rename_all = "camelCase")]
#[schemars(!remote)]
pub struct Config {
    /// The name of this cluster in ZooKeeper, which is part of the paths of the bridge's own znodes. Clusters that
    /// share an ensemble need different names.
    #[serde(default = "default_cluster")]
    pub cluster: String,
    /// The ensemble that the other keys belong to, except `ensembles`. It is the first one unless this is a
    /// result of [`Config::each`].
    #[serde(skip)]
    pub ensemble: EnsembleName,
    /// Connection settings for the ZooKeeper ensemble.
    pub zookeeper: ZooKeeper,
    /// The root path of each format, and of the bridge's own znodes.
    #[serde(default)]
    pub paths: Paths,
    /// Custom formats, defined by templates. Changes require a restart.
    #[serde(default)]
    pub formats: Vec<CustomFormat>,
    /// Where session IDs and passwords are stored, so that sessions can be resumed after a restart.
    #[serde(default)]
    pub sessions: Sessions,
    /// The change history, which records each write and its cause.
    #[serde(default)]
    pub history: History,
    /// Leader election among the bridge's replicas.
    #[serde(default)]
    pub leader_election: LeaderElection,
    /// Whether the bridge publishes pods with the readiness gate `zoobridge.io/registered` before they are
    /// ready, and sets the gate's condition once they are registered. Turn it off in a second installation that
    /// watches the same pods, such as a restore drill.
    #[serde(default = "enabled")]
    pub readiness_gates: bool,
    /// Whether Services with `zoobridge.io/exports: pod` take their exports from the annotations of their pods. The
    /// bridge then watches the metadata of all pods.
    #[serde(default = "enabled")]
    pub pod_annotations: bool,
    /// The listen addresses for metrics, health checks and the status page.
    #[serde(default)]
    pub http: Http,
    /// Whether the bridge may update and delete existing instance znodes.
    #[serde(default)]
    pub policy: Policy,
    /// The deletion guard, which delays mass deletions of published endpoints.
    #[serde(default)]
    pub deletion_guard: DeletionGuard,
    /// How long changes of a large directory may wait under sustained churn, so that its consumers list it less often.
    /// It also limits the 250 ms that a ServerSet waits after a new member. At most `1.5s`. `0` writes each change at once.
    #[serde(default = "coalesce_for::default", deserialize_with = "coalesce_for::deserialize")]
    #[schemars(with = "coalesce_for::Window", extend("default" = "1s"))]
    pub coalesce_for: Duration,
    /// How much one Service and one namespace may put into ZooKeeper.
    #[serde(default)]
    pub budgets: Budgets,
    /// Rules that define which Services may be published, and how. Anything that no rule grants is refused.
    #[schemars(with = "Vec<Rule>")]
    pub rules: Rules,
    /// Shell patterns for the namespaces whose teams can already write to the registry. They may publish any Dubbo or
    /// Spring Cloud name, also beside other providers: one more rule for them is appended to `rules`.
    #[serde(default)]
    pub trusted_namespaces: Vec<Pattern>,
    /// Membership groups: ZooKeeper directories that list the ready nodes, or the holder of a Lease.
    #[serde(default)]
    pub groups: Vec<Group>,
    /// ZooKeeper registries to import as Kubernetes Services.
    #[serde(default)]
    pub imports: Vec<Import>,
    /// ConfigMaps and Secrets to sync with znodes.
    #[serde(default)]
    pub bindings: Vec<Spec>,
    /// Whether ConfigMaps with the label `zoobridge.io/bind` may ask for bindings, which rules must grant. The bridge
    /// then needs RBAC permissions for the ConfigMaps of all namespaces.
    #[serde(default)]
    pub bind_by_label: bool,
    /// Additional ZooKeeper ensembles.
    #[serde(default)]
    pub ensembles: Vec<FurtherEnsemble>,
}

impl<'de> Deserialize<'de> for Config {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // This is the function that `remote = "Self"` derives.
        let mut config = Config::deserialize(deserializer)?;
        let wide_rule = config.wide_rule().map_err(serde::de::Error::custom)?;
        config.rules.list.extend(wide_rule);
        let mut config = config.with_formats().with_default_staging();
        let settings = config.settings();
        config.rules = config.rules.with_settings(settings);
        Ok(config)
    }
}

fn enabled() -> bool {
    true
}

fn default_cluster() -> String {
    "kubernetes".to_owned()
}

/// A valid configuration.
struct ValidConfig {
    config: Config,
    document: Document,
    /// Warnings about parts without the intended effect. A bridge logs them and starts anyway.
    warnings: Vec<ValidationError>,
}

impl Config {
    /// Reads a file.
    ///
    /// # Errors
    /// The file cannot be read, or the configuration is invalid.
    pub fn load(path: &Path) -> Result<Config, ConfigError> {
        let read = Self::read(&read_file(path)?);
        read.map(|read| read.config)
            .map_err(|mistakes| ConfigError::Mistakes { file: Some(path.to_owned()), mistakes })
    }

    /// Reads text.
    ///
    /// # Errors
    /// The configuration is invalid.
    pub fn parse(yaml: &str) -> Result<Config, ConfigError> {
        let read = Self::read(yaml).map_err(|mistakes| ConfigError::Mistakes { file: None, mistakes });
        read.map(|read| read.config)
    }

    /// Validates a file without using it. Warnings count as errors here.
    ///
    /// # Errors
    /// The file cannot be read, or the configuration has errors or warnings.
    pub fn check_file(path: &Path) -> Result<(), ConfigError> {
        Self::load_checked(path).map(drop)
    }

    /// Like [`Config::check_file`], and returns the configuration. The file is read once, since it may be a pipe.
    pub fn load_checked(path: &Path) -> Result<Config, ConfigError> {
        Self::parse_checked(&read_file(path)?).map_err(|error| match error {
            ConfigError::Mistakes { mistakes, .. } => {
                ConfigError::Mistakes { file: Some(path.to_owned()), mistakes }
            }
            other => other,
        })
    }

    /// Like [`Config::parse`], but warnings count as errors.
    pub fn parse_checked(yaml: &str) -> Result<Config, ConfigError> {
        match Self::read(yaml) {
            Ok(ValidConfig { config, warnings, .. }) if warnings.is_empty() => Ok(config),
            Ok(ValidConfig { warnings: mistakes, .. }) | Err(mistakes) => {
                Err(ConfigError::Mistakes { file: None, mistakes })
            }
        }
    }

    /// The JSON Schema of the file. It accepts whatever [`Config::parse`] accepts, except sections without a
    /// value.
    #[must_use]
    pub fn schema() -> serde_json::Value {
        let mut schema = schemars::schema_for!(Config);
        schema.insert("title".to_owned(), "zoobridge.yaml".into());
        let mut schema = schema.to_value();
        write_durations(&mut schema);
        schema
    }

    /// Reads the configuration, or returns all validation errors in the order of their positions.
    fn read(yaml: &str) -> Result<ValidConfig, Vec<ValidationError>> {
        let document = Document::parse(yaml).map_err(|invalid| vec![invalid])?;
        let (config, mut mistakes) = document.read::<Config>();
        let add = |mistakes: &mut Vec<ValidationError>, errors: Vec<ConfigError>| {
            for error in errors.into_iter().take(document::MAX_ERRORS) {
                let keys = error.keys();
                // Skip errors about keys that could not be read, since they only follow from that.
                if keys.iter().any(|key| mistakes.iter().any(|invalid| is_in(&invalid.key, key))) {
                    continue;
                }
                let key = keys.first().map(|&key| key.to_owned()).unwrap_or_default();
                let text = error.to_string();
                let reason = text.strip_prefix(&format!("{key}: ")).unwrap_or(&text).to_owned();
                mistakes.push(ValidationError { place: document.place(&key), key, reason });
            }
            mistakes.sort_by_key(|invalid| invalid.place);
        };
        let of_formats = config.as_ref().map(|config| config.check_formats(&mistakes)).unwrap_or_default();
        mistakes.extend(of_formats.into_iter().map(|(key, reason)| ValidationError {
            place: document.place(&key),
            key,
            reason,
        }));
        add(&mut mistakes, config.as_ref().map(Config::check).unwrap_or_default());
        let mut warnings = Vec::new();
        add(&mut warnings, config.as_ref().map(Config::warnings).unwrap_or_default());
        if mistakes.is_empty() {
            // Only without errors: it is unknown what an invalid rule was meant to grant.
            let idle = config.as_ref().map(|config| config.idle_bindings().collect());
            add(&mut warnings, idle.unwrap_or_default());
        }
        match config {
            Some(config) if mistakes.is_empty() => Ok(ValidConfig { config, document, warnings }),
            _ => {
                mistakes.append(&mut warnings);
                mistakes.truncate(document::MAX_ERRORS);
                mistakes.sort_by_key(|invalid| invalid.place);
                Err(mistakes)
            }
        }
    }

    /// The keys that controllers receive together with the rules.
    fn settings(&self) -> Settings {
        // All ensembles share the rules, so the most generous limit applies.
        let further = self.ensembles.iter().map(|further| further.sessions.limit);
        let sessions = further.fold(self.sessions.limit, usize::max);
        let further_paths = self.ensembles.iter().map(|further| (further.name.clone(), &further.paths));
        let all_paths = further_paths.chain([(EnsembleName::default(), &self.paths)]);
        let staging = all_paths.filter(|(_, paths)| paths.staging().is_some());
        Settings {
            staging_ensembles: staging.map(|(name, _)| name).collect(),
            hold_for: self.deletion_guard.hold_for,
            coalesce_for: self.coalesce_for,
            budgets: self.budgets.with_sessions(sessions),
            pod_annotations: self.pod_annotations,
            custom_formats: self.rules.custom_formats().to_vec(),
            bindings: FileBindings::new(self.bindings.clone(), self.bind_by_label),
        }
    }

    /// Checks the values that could be read.
    fn check(&self) -> Vec<ConfigError> {
        let mut errors = Vec::new();
        errors.extend(self.own().err());
        let first = (&self.zookeeper, &self.paths, &self.sessions, &self.history);
        let further = self
            .ensembles
            .iter()
            .map(|ensemble| (&ensemble.zookeeper, &ensemble.paths, &ensemble.sessions, &ensemble.history));
        for (index, (zookeeper, paths, sessions, history)) in [first].into_iter().chain(further).enumerate() {
            let checked = paths.check().into_iter().chain(paths.check_custom_roots());
            let checked =
                checked.chain(history.check().err()).chain(zookeeper.check()).chain(sessions.check());
            errors.extend(checked.map(|error| error.with_keys(|key| Config::key_of(index, key))));
        }
        errors.extend(self.check_ensembles());
        errors.extend(self.check_imports());
        errors.extend(self.check_groups());
        errors.extend(self.check_bindings());
        errors.extend(self.leader_election.check());
        errors.extend(self.check_lease());
        errors.extend(self.check_patterns());
        errors.extend(self.check_annotations());
        errors
    }

    /// Annotations in rules that no Service can use.
    fn check_annotations(&self) -> impl Iterator<Item = ConfigError> {
        // The annotations of an invalid format would all be reported as unknown.
        let has_formats = self.paths.custom.iter().all(|custom| custom.format().is_ok());
        let mistakes = invalid_annotations(&self.rules).into_iter().filter(move |_| has_formats);
        mistakes.map(|InvalidRuleAnnotation { rule, annotation, reason }| {
            let key = format!("rules[{rule}].annotations.{annotation}");
            let template = self.rules.list[rule].annotations.get(&annotation);
            let value = template.map_or("", |template| template.text()).to_owned();
            ConfigError::Value { key, value, reason }
        })
    }

    fn check_lease(&self) -> Option<ConfigError> {
        let shortest = self.session_timeouts().enumerate().min_by_key(|(_, timeout)| *timeout);
        let (index, session_timeout) = shortest?;
        // The other replicas notice an expired Lease a fifth of its duration later. They also need time to
        // resume the sessions.
        (self.lease_duration() * 12 / 5 > session_timeout).then(|| {
            let of = Config::key_of(index, "zookeeper.sessionTimeout");
            ConfigError::Value {
                key: "leaderElection.leaseDuration".to_owned(),
                value: format!("{:?}", self.lease_duration()),
                reason: format!(
                    "is too long for {of} {session_timeout:?}: sessions would expire before another replica \
                     takes over; at most 5/12 of it"
                ),
            }
        })
    }

    /// The session timeouts of all ensembles.
    fn session_timeouts(&self) -> impl Iterator<Item = Duration> {
        let further = self.ensembles.iter().map(|further| further.zookeeper.session_timeout);
        std::iter::once(self.zookeeper.session_timeout).chain(further)
    }

    /// How long the Lease lasts without renewal. By default that is a third of the shortest session timeout, and at most
    /// 10 s.
    #[must_use]
    pub fn lease_duration(&self) -> Duration {
        let shortest = || self.session_timeouts().min().unwrap_or(self.zookeeper.session_timeout);
        self.leader_election.lease_duration.unwrap_or_else(|| shortest().min(MAX_TIMER_BASE) / 3)
    }

    /// The resources that the bridge must watch in addition to Services and EndpointSlices.
    #[must_use]
    pub fn extra(&self) -> Extra {
        let nodes = self.rules.grant_any(AddressKind::Node);
        Extra { nodes, pods: self.readiness_gates, members: self.groups_here().sources() }
    }

    /// The sources of exports that Services may select.
    #[must_use]
    pub fn export_sources(&self) -> ExportSources {
        ExportSources::new(self.rules.allow_pod_annotations(), self.paths.staging())
    }

    /// The roots of the formats.
    ///
    /// # Errors
    /// A path is invalid.
    pub fn roots(&self) -> Result<Roots, ConfigError> {
        self.paths.roots()
    }

    /// The directories of the bridge's own znodes.
    ///
    /// # Errors
    /// The path or the cluster's name is invalid.
    pub fn own(&self) -> Result<Own, ConfigError> {
        self.own_of(&self.own_name())
    }

    /// The name of the directory with the bridge's own znodes.
    #[must_use]
    pub fn own_name(&self) -> String {
        self.paths.generation.name(&self.cluster)
    }

    /// The directories of the own znodes of another cluster's bridge.
    ///
    /// # Errors
    /// The path or the cluster's name is invalid.
    pub fn own_of(&self, cluster: &str) -> Result<Own, ConfigError> {
        Own::new(&self.paths.own()?, cluster).map_err(|reason| ConfigError::Value {
            key: "cluster".to_owned(),
            value: cluster.to_owned(),
            reason: format!("cannot be part of a path: {reason}"),
        })
    }
}

/// The text of a configuration file.
pub fn read_file(path: &Path) -> Result<String, ConfigError> {
    let bytes = text::read(path).map_err(|source| ConfigError::Read { path: path.to_owned(), source })?;
    Ok(text::unicode(&bytes))
}

/// Writes the defaults of durations as in the file, for example `30s`.
fn write_durations(schema: &mut serde_json::Value) {
    let part = |value: &serde_json::Value, name| value.get(name).and_then(serde_json::Value::as_u64);
    if let (Some(seconds), Some(0)) = (part(schema, "secs"), part(schema, "nanos")) {
        *schema = format!("{seconds}s").into();
        return;
    }
    match schema {
        serde_json::Value::Object(map) => map.values_mut().for_each(write_durations),
        serde_json::Value::Array(list) => list.iter_mut().for_each(write_durations),
        _ => {}
    }
}
