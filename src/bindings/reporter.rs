//! Events, log lines and metrics of one binding. None of them has a value.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::runtime::events::EventType;

use super::plan::{Binding, Change, Object, Revision, Side, Subject, Written};
use crate::report::{BindingMetrics, Events};

/// Reports on one binding.
pub(super) struct Reporter {
    binding: Binding,
    events: Events,
    metrics: BindingMetrics,
    /// The problems that have an Event.
    reported: BTreeMap<Subject, String>,
}

/// Kubernetes has not taken an Event that must not be lost.
#[derive(Debug, thiserror::Error)]
#[error("cannot write the Event about a replaced change")]
pub(super) struct Unreported;

impl Reporter {
    pub(super) fn new(binding: Binding, events: Events, metrics: BindingMetrics) -> Self {
        Reporter { binding, events, metrics, reported: BTreeMap::new() }
    }

    /// Writes Events about problems that are new.
    pub(super) fn problems(&mut self, problems: BTreeMap<Subject, String>, there: Option<&Object>) {
        for (subject, text) in problems.iter().filter(|(subject, _)| !self.reported.contains_key(subject)) {
            tracing::warn!(reason = subject.reason.name(), "{text}");
            let note = format!("binding {}: {text}", self.binding.name);
            let about = self.reference(there, subject.key.as_deref());
            self.events.tell(about, None, EventType::Warning, subject.reason.name(), note);
        }
        if problems.is_empty() && !self.reported.is_empty() {
            tracing::info!("both sides are equal again");
        }
        self.metrics.unequal(i64::from(!problems.is_empty()) - i64::from(!self.reported.is_empty()));
        self.reported = problems;
    }

    /// Writes an Event for each value that was replaced although it was new. A value of the object is only lost if the
    /// object was written.
    pub(super) async fn losses(
        &self,
        number: u64,
        revision: &Revision,
        written: Written,
        there: Option<&Object>,
    ) -> Result<(), Unreported> {
        let notes = revision
            .losses()
            .filter_map(|change| Some((&change.key, self.note(number, revision, change, written)?)));
        let mut writes = Vec::new();
        for (key, note) in notes {
            tracing::warn!(reason = "ChangeReplaced", "{note}");
            // The recorder counts Events as one if only their notes differ.
            let related = ObjectReference {
                kind: Some("Revision".to_owned()),
                name: Some(format!("{}/{number}", self.binding.name)),
                ..ObjectReference::default()
            };
            writes.push(self.events.write(self.reference(there, Some(key)), related, "ChangeReplaced", note));
        }
        let are_written = futures::future::join_all(writes).await;
        if are_written.contains(&false) {
            return Err(Unreported);
        }
        self.metrics.replaced(are_written.len());
        Ok(())
    }

    fn note(&self, number: u64, revision: &Revision, change: &Change, written: Written) -> Option<String> {
        let Binding { name, path, .. } = &self.binding;
        let znode = match &change.znode {
            Some((znode, version)) => format!("{path}/{znode} (version {version})"),
            None => format!("{path} without it"),
        };
        let version = revision.resource_version.as_deref().unwrap_or("none");
        let object = format!("the {} (resourceVersion {version})", self.binding.object());
        let what = match (change.from, written) {
            (Some(Side::Kubernetes), _) => format!("{object} has replaced a change in {znode}"),
            (_, Written::Yes) => format!("{znode} has replaced a change in {object}"),
            (_, Written::Unknown) => format!("{znode} may have replaced a change in {object}"),
            (_, Written::No) => return None,
        };
        let remedy = match self.binding.is_secret() {
            true => "the bridge keeps no value of a Secret".to_owned(),
            false => format!("`zoobridge config diff {name} {number}` shows it"),
        };
        Some(format!("binding {name}: key {}: {what}; {remedy}", change.key))
    }

    fn reference(&self, there: Option<&Object>, key: Option<&str>) -> ObjectReference {
        ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some(self.binding.kind().to_owned()),
            namespace: Some(self.binding.namespace.clone()),
            name: Some(self.binding.object_name().to_owned()),
            uid: there.map(|there| there.uid.clone()),
            resource_version: there.map(|there| there.resource_version.clone()),
            field_path: key.map(|key| format!("data[{key}]")),
        }
    }
}

/// A replica that no longer leads has no unequal bindings.
impl Drop for Reporter {
    fn drop(&mut self) {
        self.metrics.unequal(-i64::from(!self.reported.is_empty()));
    }
}
