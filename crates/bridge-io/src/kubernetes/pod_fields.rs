//! Decodes a [`PodObject`] together with the time at which its readiness gate last changed.
//!
//! `PodObject` and all its parts are stable types with public fields, so none of them can gain a field for
//! `lastTransitionTime`. That time is therefore stored as the only entry of the metadata's `managed_fields`, which the
//! bridge does not decode. Only this file knows that.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, Time};
use serde::Deserialize;
use zoobridge_core::model::GATE;

use super::field::Field;
use super::objects::{ConditionObject, Metadata, PodObject, PodSpec, PodStatus};

/// A pod as the API server sends it.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct PodFields {
    metadata: Metadata,
    spec: Field<PodSpec>,
    status: Field<StatusFields>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StatusFields {
    conditions: Field<Vec<Field<ConditionFields>>>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConditionFields {
    r#type: Field<String>,
    status: Field<String>,
    last_transition_time: Field<String>,
}

/// When the condition [`GATE`] of this pod last changed, in milliseconds since 1970. `None` if it has no valid time.
pub(super) fn gate_changed_ms(pod: &PodObject) -> Option<i64> {
    let entry = pod.metadata.known.managed_fields.as_ref()?.first()?;
    Some(entry.time.as_ref()?.0.as_millisecond())
}

impl From<PodFields> for PodObject {
    fn from(PodFields { mut metadata, spec, status }: PodFields) -> Self {
        if let Field::Present(status) = &status
            && let Some(time) = status.gate_changed()
        {
            let entry = ManagedFieldsEntry { time: Some(time), ..ManagedFieldsEntry::default() };
            metadata.known.managed_fields = Some(vec![entry]);
        }
        PodObject { metadata, spec, status: map(status, StatusFields::without_times) }
    }
}

impl StatusFields {
    fn gate_changed(&self) -> Option<Time> {
        let conditions = self.conditions.items("status.conditions").ok()?;
        let gate = conditions
            .into_iter()
            .find(|condition| matches!(&condition.r#type, Field::Present(kind) if kind == GATE))?;
        let Field::Present(time) = &gate.last_transition_time else { return None };
        time.parse().ok().map(Time)
    }

    fn without_times(self) -> PodStatus {
        let conditions = map(self.conditions, |conditions| {
            conditions.into_iter().map(|condition| map(condition, ConditionFields::without_time)).collect()
        });
        PodStatus { conditions }
    }
}

impl ConditionFields {
    fn without_time(self) -> ConditionObject {
        ConditionObject { r#type: self.r#type, status: self.status }
    }
}

fn map<T, U>(field: Field<T>, convert: impl FnOnce(T) -> U) -> Field<U> {
    match field {
        Field::Absent => Field::Absent,
        Field::Present(value) => Field::Present(convert(value)),
        Field::Malformed => Field::Malformed,
    }
}
