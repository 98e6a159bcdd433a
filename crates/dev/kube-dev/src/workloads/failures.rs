//! Logs each object that cannot be run once, not in every pass.

use std::collections::BTreeSet;

use serde_json::Value;

use crate::error::ApiError;
use crate::store::{name_of, namespace_of};

/// The objects that failed in the last pass, and in this one.
#[derive(Debug, Default)]
pub(super) struct Failures {
    known: BTreeSet<String>,
    now: BTreeSet<String>,
}

impl Failures {
    /// Logs the failure of an object that did not fail before. Returns whether it logged.
    pub(super) fn record(&mut self, object: &Value, result: Result<(), ApiError>) -> bool {
        let Err(error) = result else { return false };
        let kind = &object["kind"];
        let namespace = namespace_of(object);
        let name = name_of(object);
        let place = format!("{kind} {namespace}/{name}");
        let is_new = !self.known.contains(&place) && self.now.insert(place.clone());
        self.now.insert(place);
        if is_new {
            tracing::warn!(%kind, namespace, name, error = error.message, "cannot run an object");
        }
        is_new
    }

    /// Ends a pass: drops the objects that did not fail again.
    pub(super) fn end_of_pass(&mut self) {
        self.known = std::mem::take(&mut self.now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_failure_is_reported_again_only_after_a_success() {
        let mut failures = Failures::default();
        let object = |name: &str| json!({"kind": "Pod", "metadata": {"name": name, "namespace": "default"}});
        let failed = || Err(ApiError::bad_request("no"));
        let reported: Vec<_> = [failed(), failed(), Ok(()), failed()]
            .into_iter()
            .map(|result| {
                let reported = failures.record(&object("a"), result);
                failures.end_of_pass();
                reported
            })
            .collect();
        assert_eq!(reported, [true, false, false, true]);
        assert!(failures.record(&object("b"), failed()));
    }
}
