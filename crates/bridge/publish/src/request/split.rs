//! The source of weights that a Service names, and what is stored of it.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use zoobridge_model::Service;
use zoobridge_model::format::BadValue;
use zoobridge_model::rules::Rules;

use super::last_good::LastGood;
use super::share::{Percent, is_misspelled, value_of};
use crate::split::{ANNOTATION, SourceName, Table};

/// The split that applies to a Service. It is stored with its last known good request, where release 0.7 ignores it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct SplitRecord {
    /// The last valid value of the annotation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) source: Option<SourceName>,
    /// The last table that any source has had.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) table: Option<Table>,
    /// `None` once the stable pods have had calls, or have come from a release.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) untried: Option<Untried>,
    /// The untried revisions that a release has replaced, while they have pods. An abort may return to them.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) replaced: BTreeSet<String>,
}

/// The stable pods of a new Service. No controller runs steps for a first revision, so nothing has tested them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Untried {
    /// Their pod templates.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) revisions: BTreeSet<String>,
}

impl SourceName {
    /// The annotation of a Service, or else the default that a rule gives it.
    pub fn of(service: &Service, rules: &Rules) -> Option<Result<SourceName, BadValue>> {
        value_of(ANNOTATION, service, rules).map(|value| SourceName::parse(&value))
    }
}

impl SplitRecord {
    /// The split that applies now.
    ///
    /// | the Service has | its split | the accident that this prevents |
    /// |---|---|---|
    /// | a valid value | follows that source, and keeps its table until that has one | A wrong name ends a canary's limit. |
    /// | an invalid value, or an unknown annotation of a similar name | stays as it is | A typo does so. |
    /// | its first split, and pods that get calls | leaves them those | The annotation takes the calls from pods that serve. |
    /// | its first split, and no such pods | is [`Untried`] | A first revision skips all steps. |
    pub(super) fn next(service: &Service, rules: &Rules, last_good: &LastGood) -> Option<SplitRecord> {
        let source = match SourceName::of(service, rules) {
            Some(source) => source.ok(),
            None if is_misspelled(ANNOTATION, service, rules) => None,
            None => return None,
        };
        let traffic = last_good.traffic();
        let gets_calls = last_good.has_had_leaves() && traffic.dubbo != Some(Percent::NONE);
        let first =
            || SplitRecord { untried: (!gets_calls).then(Untried::default), ..SplitRecord::default() };
        let before = traffic.split.unwrap_or_else(first);
        Some(SplitRecord { source: source.or(before.source), ..before })
    }
}
