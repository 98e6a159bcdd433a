//! The bindings of the configuration file. They travel with the rules, so a reload replaces both at once.
//!
//! This is the only file in which `rules` depends on `bindings`. The exported methods below require it.

use std::sync::Arc;

use super::rule::Rules;
use crate::bindings::{Binding, Spec};
use crate::model::EnsembleName;

/// The keys `bindings` and `bindByLabel`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct FileBindings {
    specs: Arc<[Spec]>,
    /// Whether they have changed since the bridge started.
    is_reloaded: bool,
    by_label: bool,
}

impl FileBindings {
    /// The bindings of the file, and whether ConfigMaps may ask for bindings by their label.
    pub fn new(specs: Vec<Spec>, by_label: bool) -> Self {
        FileBindings { specs: specs.into(), is_reloaded: false, by_label }
    }
}

impl Rules {
    /// These rules in place of those of a running bridge. Its bindings are replaced only if `replaces_bindings`.
    pub fn replacing(mut self, running: &Rules, replaces_bindings: bool) -> Rules {
        let new = std::mem::replace(&mut self.settings.bindings, running.settings.bindings.clone());
        if replaces_bindings && new.specs != self.settings.bindings.specs {
            self.settings.bindings.specs = new.specs;
            self.settings.bindings.is_reloaded = true;
        }
        self
    }

    /// Whether ConfigMaps may ask for bindings by their label.
    pub fn binds_by_label(&self) -> bool {
        self.settings.bindings.by_label
    }

    /// The file's current bindings in the ensemble of these rules.
    #[doc(hidden)]
    pub fn file_bindings(&self) -> impl Iterator<Item = &Spec> {
        self.settings.bindings.specs.iter().filter(|spec| spec.binding.ensemble == *self.ensemble())
    }

    /// The file's current bindings in an ensemble whose bridge was started with these. A program may have chosen them.
    pub fn bindings<'b>(
        &self,
        ensemble: &EnsembleName,
        started_with: impl IntoIterator<Item = &'b Binding>,
    ) -> Vec<Spec> {
        let FileBindings { specs, is_reloaded, .. } = &self.settings.bindings;
        if *is_reloaded {
            return specs.iter().filter(|spec| spec.binding.ensemble == *ensemble).cloned().collect();
        }
        let with_options = |binding: &Binding| {
            specs
                .iter()
                .find(|spec| spec.binding == *binding)
                .cloned()
                .unwrap_or_else(|| binding.clone().into())
        };
        started_with.into_iter().map(with_options).collect()
    }
}
