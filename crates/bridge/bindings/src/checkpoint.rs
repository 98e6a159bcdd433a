//! The state that is stored beside the last revision. Unlike a revision it can be updated in place.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use zoobridge_model::binding::spec::Spec;
use zoobridge_model::guard::fingerprint;
use zoobridge_model::rules::Direction;

use super::guard::Removal;
use super::omission::AcceptedOmissions;
use super::revision::{Revision, Written};
use super::undo::RecentEdit;

/// The state that the next leader needs in addition to the agreed values. Release 0.2 stores none, and ignores it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Checkpoint {
    /// The uid of the object; `None` until it has been read.
    pub uid: Option<String>,
    /// The resourceVersion that it had when the revision or the uid was recorded.
    pub version: Option<String>,
    /// The name and the creation time of the labelled ConfigMap that is live.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requested_by: Option<(String, i64)>,
    /// Hashes of the names of the labelled ConfigMaps that were live before it. Release 0.3 stores none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub former: Option<Vec<String>>,
    /// Where it writes, for a later binding that inherits its keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<Target>,
    /// How often deletions were confirmed on the object. An annotation that remains confirms no later ones.
    pub confirmations: u32,
    /// The czxid of the binding's path; `None` until it has been read.
    pub path_czxid: Option<i64>,
    /// The recent deletions, for the deletion guard.
    pub removal: Option<Removal>,
    /// A revision that replaced changes and has no Event yet, and whether it reached the object.
    pub unreported: Option<(u64, Written)>,
    /// What a re-created ConfigMap gets.
    pub metadata: Option<Metadata>,
    /// With both directions: the last changes of the most recently changed keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub edits: Vec<RecentEdit>,
    /// What the expansion of its files leaves out. Release 0.4 stores none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omissions: Option<AcceptedOmissions>,
}

/// The labels and annotations of a ConfigMap.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Metadata {
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Its annotations.
    pub annotations: BTreeMap<String, String>,
}

/// The last revision of a binding.
#[derive(Clone, Copy)]
pub struct Last<'a> {
    /// Its number.
    pub number: u64,
    /// The agreed state.
    pub revision: &'a Revision,
    /// Whether the object was written as the revision says.
    pub written: Written,
    /// The transaction that recorded it.
    pub czxid: i64,
    /// The state that is stored beside it.
    pub checkpoint: &'a Checkpoint,
}

/// Where a binding with the direction `to-zookeeper` writes. The scope of a revision is only a hash.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Target {
    pub(super) namespace: String,
    /// The path of the binding.
    pub path: String,
    /// A hash of the patterns that it asks for.
    keys: String,
}

impl Target {
    pub(super) fn of(spec: &Spec) -> Option<Target> {
        (spec.binding.direction == Direction::ToZookeeper).then(|| Target {
            namespace: spec.binding.namespace.clone(),
            path: spec.binding.path.to_string(),
            keys: fingerprint(spec.keys.requested.iter().flatten().map(|pattern| pattern.text())),
        })
    }
}
