//! Finds the bridge's configuration in the output of `helm template`.

use anyhow::{Context, bail};
use serde_json::Value;

use crate::config::{LeaderElection, helm_documents};

/// Where the chart puts the file: with `reloadRules`, and without.
const PLACES: [(&str, &str); 2] = [
    ("ConfigMap", "/data/zoobridge.yaml"),
    ("Deployment", "/spec/template/metadata/annotations/files.zoobridge.io~1zoobridge.yaml"),
];

/// A parent chart can have several bridges. Then this takes the one with the running bridge's Lease.
pub(super) fn configuration(manifests: &str, lease: &str) -> anyhow::Result<String> {
    let mut found = Vec::new();
    // The objects of other charts are not parsed, since they can be large or repeat keys.
    for text in manifests.split("\n---").filter(|text| text.contains("zoobridge.yaml")) {
        let objects = helm_documents(text).context("cannot read a manifest on standard input")?;
        found.extend(objects.iter().filter_map(file_of).map(str::to_owned));
    }
    if found.is_empty() {
        bail!(
            "standard input has no configuration of a bridge; pass the whole output of `helm template`, or name a \
             file of values with --values"
        );
    }
    if found.len() > 1 {
        found.retain(|yaml| lease_of(yaml).unwrap_or_else(|| LeaderElection::default().lease) == lease);
    }
    match <[String; 1]>::try_from(found) {
        Ok([yaml]) => Ok(yaml),
        Err(_) => bail!("standard input has several bridges; select one with `helm template --show-only`"),
    }
}

fn file_of(object: &Value) -> Option<&str> {
    let (_, pointer) = PLACES.iter().find(|(kind, _)| object["kind"] == *kind)?;
    let is_bridge = object["metadata"]["labels"]["app.kubernetes.io/component"] == "bridge";
    object.pointer(pointer).filter(|_| is_bridge)?.as_str()
}

fn lease_of(yaml: &str) -> Option<String> {
    let config = helm_documents(yaml).ok()?.pop()?;
    config["leaderElection"]["lease"].as_str().map(str::to_owned)
}
