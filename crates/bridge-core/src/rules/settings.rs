//! The keys of the configuration that are not rules, but that the controllers receive together with the rules.
//!
//! Programs build a `Config` with a struct literal, so it cannot gain a field. A new key is a field of [`Settings`] and of
//! `File` in the crate `zoobridge`, and is read through `Rules::settings`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::configured::FileBindings;
use super::limits::{Budgets, DEFAULT_WINDOW};
use super::rule::Rules;
use crate::format::Format;
use crate::guard::DEFAULT_HOLD;
use crate::model::EnsembleName;

/// The settings that [`Rules`] carries. The crate `zoobridge` does not export this type, so it can gain fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Settings {
    /// How long the deletion guard holds a large withdrawal of what the rules publish. With zero it holds none.
    pub hold_for: Duration,
    /// How long changes of a large directory may wait.
    pub coalesce_for: Duration,
    /// How much one Service and one namespace may publish.
    pub budgets: Budgets,
    /// Whether Services may take their exports from the annotations of pods.
    pub pod_annotations: bool,
    /// The ensembles that have a staging root.
    pub staging_ensembles: BTreeSet<EnsembleName>,
    /// The custom formats that can be published.
    pub custom_formats: Vec<Format>,
    /// The bindings of the configuration file.
    pub bindings: FileBindings,
}

impl Default for Settings {
    fn default() -> Self {
        Settings {
            hold_for: DEFAULT_HOLD,
            coalesce_for: DEFAULT_WINDOW,
            budgets: Budgets::default(),
            pod_annotations: false,
            staging_ensembles: BTreeSet::new(),
            custom_formats: Vec::new(),
            bindings: FileBindings::default(),
        }
    }
}

impl Rules {
    /// Replaces all settings.
    #[doc(hidden)]
    pub fn with_settings(mut self, settings: Settings) -> Rules {
        // A parsed rule has only the name of a custom format. It equals the definition of that name, which replaces it.
        for named in self.list.iter_mut().flat_map(|rule| &mut rule.formats) {
            if let Some(defined) = settings.custom_formats.iter().find(|defined| *defined == named) {
                *named = *defined;
            }
        }
        self.settings = settings;
        self
    }

    /// Sets the custom formats that can be published, and gives the names in the rules these definitions.
    pub fn with_custom_formats(self, custom: &[Format]) -> Rules {
        let settings = Settings { custom_formats: custom.to_vec(), ..self.settings().clone() };
        self.with_settings(settings)
    }

    /// All settings.
    #[doc(hidden)]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// How long the deletion guard holds endpoints.
    pub fn hold_for(&self) -> Duration {
        self.settings.hold_for
    }

    /// How long changes of a large directory may wait.
    pub fn coalesce_for(&self) -> Duration {
        self.settings.coalesce_for
    }

    /// How much one tenant may put into ZooKeeper.
    pub fn budgets(&self) -> Budgets {
        self.settings.budgets
    }

    /// Whether Services may take their exports from the annotations of pods.
    pub fn allow_pod_annotations(&self) -> bool {
        self.settings.pod_annotations
    }

    /// The custom formats that can be published.
    pub fn custom_formats(&self) -> &[Format] {
        &self.settings.custom_formats
    }
}
