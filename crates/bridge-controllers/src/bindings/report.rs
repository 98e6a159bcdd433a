//! Events, log lines and metrics of one binding. None of them contains the value of a key.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::ObjectReference;
use zoobridge_core::bindings::{Binding, Cause, Change, Object, Revision, Side, Spec, Subject, Written};
use zoobridge_io::zookeeper::{FailedWrite, Pool};

use super::failures;
use super::write::RoundError;
use crate::report::{BindingMetrics, Events, Lasting, Warning, named, new_problems};

/// Reports on one binding. However many keys are concerned, there is one Event for each reason.
pub(super) struct Reporter {
    binding: Binding,
    pool: Pool,
    events: Events,
    metrics: BindingMetrics,
    /// The problems that have an Event.
    reported: BTreeMap<Subject, String>,
    /// The uid and the resourceVersion of the object when it was last read.
    object: Option<(String, String)>,
    lasting: Lasting<()>,
    /// Whether `Synced` is due once there is no problem.
    is_changed: bool,
}

impl Reporter {
    pub(super) fn new(binding: Binding, pool: Pool, events: Events, metrics: BindingMetrics) -> Self {
        let (reported, lasting) = (BTreeMap::new(), Lasting::new(&events));
        Reporter { binding, pool, events, metrics, reported, object: None, lasting, is_changed: false }
    }

    /// Sets the object that Events are about.
    pub(super) fn observed(&mut self, object: Option<&Object>) {
        self.is_changed |= self.object.as_ref().zip(object).is_some_and(|((uid, _), it)| *uid != it.uid);
        self.object = object.map(|it| (it.uid.clone(), it.resource_version.clone()));
    }

    /// The binding has changed, so it gets the Event `Synced` when it next has no problem.
    pub(super) fn changed(&mut self) {
        self.is_changed = true;
    }

    /// Adds an error that keeps recurring to the current problems.
    pub(super) fn failing(&mut self, error: &RoundError) {
        let mut problems = self.reported.clone();
        let text = format!("{error}; both sides are left unchanged, and the bridge retries");
        problems.insert(Subject::caused(Cause::Failing, None), text);
        self.problems(problems, false);
    }

    /// Stores the problems for the operators' tools, and warns about new ones. A hold has its own Event. `is_read` is
    /// whether both sides could be read.
    pub(super) fn problems(&mut self, problems: BTreeMap<Subject, String>, is_read: bool) {
        let name = &self.binding.name;
        self.pool.failures().set(FailedWrite::Binding, name, failures::summary(name, &problems, is_read));
        let new = self.warnings(&self.reported, &problems);
        new.iter().for_each(Warning::log);
        self.lasting.set((), new, self.warnings(&BTreeMap::new(), &problems));
        if problems.is_empty() && !self.reported.is_empty() {
            tracing::info!("both sides are equal again");
        }
        self.is_changed |= !problems.is_empty();
        if problems.is_empty() && self.object.is_some() && std::mem::take(&mut self.is_changed) {
            let note =
                format!("binding {name}: the {} and {} are in sync", self.binding.kind(), self.binding.path);
            self.events.inform(self.reference(None), "Synced", note);
        }
        self.metrics.unequal(i64::from(!problems.is_empty()) - i64::from(!self.reported.is_empty()));
        self.reported = problems;
    }

    /// The warnings about the problems of `now` that `before` lacks.
    fn warnings(&self, before: &BTreeMap<Subject, String>, now: &BTreeMap<Subject, String>) -> Vec<Warning> {
        let subjects = now.keys().filter(|subject| subject.cause != Some(Cause::Held));
        let warnings = new_problems(before.keys(), subjects, |it| (it.name(), it.key.is_some())).map(|new| {
            let text = format!("{}{}", now[new[0]], more(new.len() - 1, "`zoobridge explain` lists"));
            self.warning(new[0].key.as_deref(), None, new[0].name(), &text)
        });
        warnings.collect()
    }

    /// Writes the Event about an accident that this revision deals with.
    pub(super) fn accident(&self, reason: &'static str, number: u64, text: &str) {
        self.warning(None, Some(number), reason, text).report(&self.events);
    }

    /// Writes the Event about the changes of a revision that undo the other side's last change. `manager` is the last
    /// writer of the object.
    pub(super) fn undone(&self, number: u64, undoing: &[Change], manager: Option<&str>) {
        let Some(Change { key, from, .. }) = undoing.first() else { return };
        let (object, path) = (self.binding.object(), &self.binding.path);
        let what = match from {
            Some(Side::Kubernetes) => {
                let manager = manager.map(|name| format!(" by field manager {name}")).unwrap_or_default();
                format!("a write to the {object}{manager} has undone the last change in {path}")
            }
            _ => format!("a write in {path} has undone the last change in the {object}"),
        };
        let text = format!(
            "key {key}: {what}; {}{}",
            self.remedy(number),
            more(undoing.len() - 1, "the revision has")
        );
        self.warning(Some(key), Some(number), "ChangeUndone", &text).report(&self.events);
    }

    fn warning(&self, key: Option<&str>, revision: Option<u64>, reason: &'static str, text: &str) -> Warning {
        let name = &self.binding.name;
        let related = revision.map(|number| named("Revision", format!("{name}/{number}")));
        Warning { about: self.reference(key), related, reason, note: format!("binding {name}: {text}") }
    }

    /// Writes the Event about the values that a revision has overwritten in a conflict. A value of the object is only
    /// lost if the object was written. The error is the text of the problem.
    pub(super) async fn losses(
        &self,
        number: u64,
        revision: &Revision,
        written: Written,
    ) -> Result<(), String> {
        let mut notes = revision
            .losses()
            .filter_map(|change| Some((&change.key, self.note(number, revision, change, written)?)));
        let Some((key, note)) = notes.next() else { return Ok(()) };
        let others = notes.count();
        let text = format!("{note}{}", more(others, "the revision has"));
        let warning = self.warning(Some(key), Some(number), "ChangeReplaced", &text);
        warning.log();
        self.events.write(&warning).await.map_err(|answer| {
            tracing::warn!("cannot write an Event: {answer}");
            format!(
                "Kubernetes rejected the Event about a change that revision {number} replaced, so no further change \
                 is replaced: {answer}"
            )
        })?;
        self.metrics.replaced(1 + others);
        Ok(())
    }

    fn note(&self, number: u64, revision: &Revision, change: &Change, written: Written) -> Option<String> {
        let path = &self.binding.path;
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
        Some(format!("key {}: {what}; {}", change.key, self.remedy(number)))
    }

    /// Where to find the value that a revision has overwritten.
    fn remedy(&self, number: u64) -> String {
        match self.binding.is_secret() {
            true => "the bridge does not store Secret values".to_owned(),
            false => format!("`zoobridge config diff {} {number}` shows it", self.binding.name),
        }
    }

    /// A reference to the object, or to one of its keys.
    pub(super) fn reference(&self, key: Option<&str>) -> ObjectReference {
        let (uid, resource_version) = self.object.clone().unzip();
        ObjectReference {
            api_version: Some("v1".to_owned()),
            kind: Some(self.binding.kind().to_owned()),
            namespace: Some(self.binding.namespace.clone()),
            name: Some(self.binding.object_name().to_owned()),
            uid,
            resource_version,
            field_path: key.map(|key| format!("data[{key:.253}]")),
        }
    }
}

/// Writes the Event on a ConfigMap whose successor has just taken over.
pub(super) fn superseded(Spec { binding, request, refusal, .. }: &Spec, events: &Events) {
    let (Some(request), Some((subject, why))) = (request, refusal) else { return };
    let about = ObjectReference {
        api_version: Some("v1".to_owned()),
        namespace: Some(request.namespace.clone()),
        uid: Some(request.uid.clone()),
        ..named("ConfigMap", &request.name)
    };
    let note = format!("binding {}: {why}", binding.name);
    events.inform(about, subject.name(), note);
}

/// The suffix of a note that counts further keys.
fn more(keys: usize, place: &str) -> String {
    match keys {
        0 => String::new(),
        1 => format!("; {place} 1 more such key"),
        _ => format!("; {place} {keys} more such keys"),
    }
}

/// A binding that has ended, or whose replica no longer leads, has no problems.
impl Drop for Reporter {
    fn drop(&mut self) {
        if !self.reported.is_empty() {
            self.metrics.unequal(-1);
            self.pool.failures().set(FailedWrite::Binding, &self.binding.name, None);
        }
    }
}
