//! Items that earlier releases exported, and that only other programs still need. Do not use them in this workspace.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::bindings::Spec;
use crate::format::Format;
use crate::import::ResolvedNames;
use crate::model::HostName;
use crate::rules::{Budgets, FileBindings, Rules};

impl Format {
    /// The built-in formats of release 0.6. The length is part of the type, so a later format is not added.
    pub const ALL: [Format; 7] = [
        Format::Curator,
        Format::Dubbo,
        Format::Dubbo3,
        Format::Spring,
        Format::Serverset,
        Format::Nerve,
        Format::Hostport,
    ];

    /// The former name of [`Self::shared_root_format`].
    #[must_use]
    pub fn beside(self) -> Format {
        self.shared_root_format()
    }
}

impl ResolvedNames {
    /// The former name of [`Self::retain_names`].
    pub fn keep(&mut self, names: &BTreeSet<HostName>) {
        self.retain_names(names);
    }
}

impl Rules {
    /// Sets how long the deletion guard holds endpoints. With zero it holds none.
    pub fn holding_for(mut self, hold_for: Duration) -> Rules {
        self.settings.hold_for = hold_for;
        self
    }

    /// Sets how long changes of a large directory may wait.
    pub fn coalescing_for(mut self, coalesce_for: Duration) -> Rules {
        self.settings.coalesce_for = coalesce_for;
        self
    }

    /// Sets how much one tenant may put into ZooKeeper.
    pub fn with_budgets(mut self, budgets: Budgets) -> Rules {
        self.settings.budgets = budgets;
        self
    }

    /// Sets whether Services may take their exports from the annotations of pods.
    pub fn with_pod_annotations(mut self, pod_annotations: bool) -> Rules {
        self.settings.pod_annotations = pod_annotations;
        self
    }

    /// Sets the bindings of the file, and whether ConfigMaps may ask for bindings by their label.
    pub fn with_bindings(mut self, specs: Vec<Spec>, by_label: bool) -> Rules {
        self.settings.bindings = FileBindings::new(specs, by_label);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::Settings;

    #[test]
    fn the_exported_formats_are_the_first_built_in_ones() {
        assert!(Format::BUILT_IN.starts_with(&Format::ALL));
    }

    #[test]
    fn each_setter_of_the_rules_changes_its_own_setting() {
        let budgets = Budgets { service: 3, ..Budgets::default() };
        let rules = Rules::default()
            .holding_for(Duration::from_secs(11))
            .coalescing_for(Duration::from_millis(12))
            .with_budgets(budgets)
            .with_pod_annotations(true)
            .with_bindings(Vec::new(), true);
        let expected = Settings {
            hold_for: Duration::from_secs(11),
            coalesce_for: Duration::from_millis(12),
            budgets,
            pod_annotations: true,
            bindings: FileBindings::new(Vec::new(), true),
            ..Settings::default()
        };
        assert_eq!(rules.settings(), &expected);
    }
}
