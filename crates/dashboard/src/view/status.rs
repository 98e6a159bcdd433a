//! How far an answer can be trusted.

use std::collections::BTreeSet;

use serde::Serialize;

use super::{View, enumerate};
use crate::registry::{Hidden, Phase};

/// The state of the readers.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    /// The servers and the chroot.
    pub zookeeper: String,
    /// The roots that are read.
    pub roots: BTreeSet<String>,
    /// The bridge's name for the cluster; `None` without an installation.
    pub cluster: Option<String>,
    /// `connecting`, `reading`, `current` or `unavailable`.
    pub state: &'static str,
    /// How much has been read, while reading.
    pub percent: Option<usize>,
    /// Why ZooKeeper is unavailable.
    pub error: Option<String>,
    /// Whether a name that is not listed does not exist.
    pub has_all_names: bool,
    /// Sentences that say what else is unknown.
    pub warnings: Vec<String>,
}

impl View<'_> {
    /// The state of the readers.
    #[must_use]
    pub fn status(&self) -> Status {
        let (state, percent, error) = match &self.registry.phase {
            Phase::Connecting => ("connecting", None, None),
            Phase::Reading { percent } => ("reading", Some(*percent), None),
            Phase::Current => ("current", None, None),
            Phase::Unavailable(error) => ("unavailable", None, Some(error.clone())),
        };
        Status {
            zookeeper: self.sources.ensemble.connect.to_string(),
            roots: self.sources.roots.iter().map(|(_, root)| root.to_string()).collect(),
            cluster: self.sources.installation.as_ref().map(|installation| installation.cluster.clone()),
            state,
            percent,
            error,
            has_all_names: self.is_current() && !self.registry.hides(Hidden::Names),
            warnings: self
                .denials()
                .into_iter()
                .chain(self.empty_roots())
                .chain(self.cluster_warnings())
                .collect(),
        }
    }

    /// What to do about an ACL.
    pub(super) fn access_remedy(&self) -> &'static str {
        if self.sources.installation.is_some() {
            "Grant the bridge's identity READ."
        } else {
            "Pass credentials with --digest-file."
        }
    }

    fn denials(&self) -> Vec<String> {
        let consequences = [
            (Hidden::Names, "names and providers may be missing"),
            (Hidden::Owners, "it is unknown which pods a bridge publishes"),
            (Hidden::Rules, "providers that a Dubbo rule disables are shown as ready"),
            (Hidden::History, "the bridge's history is missing"),
        ];
        let present = consequences.into_iter().filter(|(hidden, _)| self.registry.hides(*hidden));
        let sentences = present.map(|(hidden, consequence)| {
            let denied = self.registry.denied.iter().filter(|(_, other)| **other == hidden);
            let paths = enumerate(denied.map(|(path, _)| path.as_str()));
            format!("No permission to read {paths}, so {consequence}. {}", self.access_remedy())
        });
        sentences.collect()
    }

    fn empty_roots(&self) -> Vec<String> {
        if !self.is_current() {
            return Vec::new();
        }
        let mut warnings = Vec::new();
        for root in &self.sources.named_roots {
            let prefix = format!("{}/", root.as_str().trim_end_matches('/'));
            let mut directories = self.registry.names.values().flatten();
            let has_names = directories.any(|directory| directory.path.as_str().starts_with(prefix.as_str()));
            if !has_names && !self.registry.denied.contains_key(root) {
                warnings.push(format!("Nothing is registered below {root}. Check --root."));
            }
        }
        warnings
    }

    fn cluster_warnings(&self) -> Vec<String> {
        if let Err(reason) = &self.sources.kubernetes {
            return vec![format!("Locations are unknown without a cluster: {reason}")];
        }
        let pods = self.cluster.pods.error.as_ref();
        let services = self.cluster.services.error.as_ref().or(self.cluster.slices.error.as_ref());
        let pods = pods.map(|error| format!("Locations are unknown, because pods cannot be read: {error}"));
        let services = services.map(|error| format!("Services are missing or out of date: {error}"));
        pods.into_iter().chain(services).collect()
    }
}
