//! Detects an edit of a Spring file that would reach ZooKeeper only in part. Such an edit is held until it is confirmed.
//!
//! What the first sync leaves out is accepted, so that a file with documents for several profiles can still be edited.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::key::name_of;
use super::spring::canonical;
use crate::format::{printable, shortened};
use crate::guard::fingerprint;

/// What the files of a ConfigMap contain and its znodes do not get.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Omissions {
    /// The documents, files and properties that cannot be bound, in words that do not depend on their line.
    pub(super) parts: BTreeSet<String>,
    /// The canonical names of the properties in documents and files that are not expanded.
    pub(super) properties: BTreeSet<String>,
}

/// Hashes of the [`Omissions`] of the last version that was applied.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedOmissions {
    parts: Vec<String>,
    properties: String,
}

/// Further parts share one hash, which limits the size of a checkpoint.
const MAX_PARTS: usize = 100;

impl Omissions {
    pub(super) fn accepted(&self) -> AcceptedOmissions {
        let first = self.parts.iter().take(MAX_PARTS).map(|part| fingerprint([part]));
        let rest = (self.parts.len() > MAX_PARTS).then(|| fingerprint(self.parts.iter().skip(MAX_PARTS)));
        AcceptedOmissions { parts: first.chain(rest).collect(), properties: fingerprint(&self.properties) }
    }

    /// Describes the first omission that is not `accepted`, in an edit that deletes these keys.
    pub(super) fn first_new<'k>(
        &self,
        accepted: Option<&AcceptedOmissions>,
        deleted: impl Iterator<Item = &'k String>,
    ) -> Option<String> {
        let now = self.accepted();
        let has_other_properties = accepted.is_none_or(|accepted| accepted.properties != now.properties);
        let mut deleted = deleted.map(|key| name_of(key).unwrap_or_else(|| key.clone()));
        let moved = deleted.find(|name| has_other_properties && self.properties.contains(&canonical(name)));
        if let Some(name) = moved {
            let name = printable(&shortened(&name));
            return Some(format!(
                "would delete {name}, which is now in a file or document that is not expanded"
            ));
        }
        let accepted = accepted?;
        let (part, _) = self.parts.iter().zip(&now.parts).find(|(_, hash)| !accepted.parts.contains(hash))?;
        Some(format!("would be applied without {}", printable(part)))
    }
}
