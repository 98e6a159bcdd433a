//! The scale subresource (`autoscaling/v1` Scale).

use serde_json::{Value, json};

use crate::error::ApiError;
use crate::kinds::Kind;
use crate::types;

pub(super) fn scale(object: &Value) -> Value {
    let metadata = &object["metadata"];
    let labels = object["spec"]["selector"]["matchLabels"].as_object();
    let selector: Vec<_> = labels
        .into_iter()
        .flatten()
        .map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()))
        .collect();
    json!({
        "kind": "Scale", "apiVersion": "autoscaling/v1",
        "metadata": {
            "name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
            "creationTimestamp": metadata["creationTimestamp"],
        },
        "spec": {"replicas": object["spec"]["replicas"]},
        "status": {
            "replicas": object["status"]["replicas"].as_i64().unwrap_or(0), "selector": selector.join(","),
        },
    })
}

/// The object with the replicas of a Scale. The metadata of the Scale must match the object.
pub(super) fn rescale(kind: &Kind, before: &Value, scale: &Value) -> Result<Value, ApiError> {
    let submitted = types::scale(scale)
        .map_err(|error| ApiError::bad_request(format!("the body is not a valid Scale: {error}")))?;
    let mut after = before.clone();
    // The store checks these.
    for (field, submitted) in [
        ("name", submitted.metadata.name),
        ("namespace", submitted.metadata.namespace),
        ("resourceVersion", submitted.metadata.resource_version),
    ] {
        if let Some(submitted) = submitted.filter(|submitted| !submitted.is_empty()) {
            after["metadata"][field] = submitted.into();
        }
    }
    let name = before["metadata"]["name"].as_str().unwrap_or_default();
    if let Some(uid) = submitted.metadata.uid.filter(|uid| before["metadata"]["uid"] != uid.as_str()) {
        return Err(ApiError::other_uid(kind, name, &uid, &before["metadata"]["uid"]));
    }
    // Missing replicas mean zero.
    after["spec"]["replicas"] = submitted.spec.and_then(|spec| spec.replicas).unwrap_or(0).into();
    Ok(after)
}
