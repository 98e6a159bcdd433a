//! Finds the problems that are new since the last report, and warns about them in the log and by Events.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::ObjectReference;

use super::events::Events;

/// A warning about an object.
#[derive(Clone)]
pub(crate) struct Warning {
    pub(crate) about: ObjectReference,
    pub(crate) related: Option<ObjectReference>,
    pub(crate) reason: &'static str,
    pub(crate) note: String,
}

/// The problems of `now` that `before` lacks, in one non-empty group for each reason. Thousands of keys or znodes may
/// have the same problem, and a group needs only one Event.
pub(crate) fn new_problems<'p, P: Ord + 'p, R: Ord>(
    before: impl IntoIterator<Item = &'p P>,
    now: impl IntoIterator<Item = &'p P>,
    reason: impl Fn(&'p P) -> R,
) -> impl Iterator<Item = Vec<&'p P>> {
    let before: BTreeSet<_> = before.into_iter().collect();
    let mut groups: BTreeMap<R, Vec<&P>> = BTreeMap::new();
    for problem in now.into_iter().filter(|problem| !before.contains(problem)) {
        groups.entry(reason(problem)).or_default().push(problem);
    }
    groups.into_values()
}

impl Warning {
    /// Logs the warning. A Service is named in a field, and a binding by its span.
    pub(crate) fn log(&self) {
        let ObjectReference { kind, namespace, name, .. } = &self.about;
        let key = namespace.as_ref().zip(name.as_ref()).filter(|_| kind.as_deref() == Some("Service"));
        let service = key.map(|(namespace, name)| tracing::field::display(format!("{namespace}/{name}")));
        tracing::warn!(service, reason = self.reason, "{}", self.note);
    }

    /// Logs the warning about something that has happened once, and writes its Event in the background.
    pub(crate) fn report(self, events: &Events) {
        self.log();
        events.warn(self, || {});
    }

    /// The same warning about its related Namespace, if it has one. A namespace that is missing or terminating accepts
    /// no Events, but those about a Namespace are stored in `default`.
    pub(super) fn swapped_for_namespace(&self) -> Option<Warning> {
        let about = self.related.clone().filter(|related| related.kind.as_deref() == Some("Namespace"))?;
        Some(Warning { about, related: Some(self.about.clone()), ..self.clone() })
    }
}
