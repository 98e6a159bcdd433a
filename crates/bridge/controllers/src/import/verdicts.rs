//! Keeps the evidence for the leader's verdicts about imported Services current.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kube::Client;
use zoobridge_import::{EmptyImport, ImportPlanner, service_reference};
use zoobridge_io::zookeeper::Pool;
use zoobridge_model::ServiceKey;
use zoobridge_model::verdict::{Cause, Impact, Lookups, Provider, Providers};

use crate::evidence::{LOOKUP_TIMEOUT, providers_of_import};
use crate::report::{Events, VerdictReporter};

/// The verdicts of one leader.
pub(super) struct Verdicts {
    reporter: VerdictReporter,
    pub(super) lookups: Lookups<ServiceKey, Providers>,
    /// The Services whose last read began while the watch showed providers of them.
    with_watched_providers: BTreeSet<ServiceKey>,
}

pub(super) const SCAN_INTERVAL: Duration = Duration::from_secs(10);

impl Verdicts {
    pub(super) fn new(events: &Events) -> Self {
        Verdicts {
            reporter: VerdictReporter::new(events),
            lookups: Lookups::default(),
            with_watched_providers: BTreeSet::new(),
        }
    }

    /// Whether the last reads have found an ACL that hides the providers of an empty Service.
    pub(super) fn has_found_unreadable(&self) -> bool {
        let mut providers = self.lookups.results().flat_map(|(_, providers)| providers.values());
        providers.any(|provider| matches!(provider.cause(), Some(Cause::NotReadable(_))))
    }

    /// Reports the verdicts. Returns the Services to pass to [`failing_providers`].
    pub(super) fn scan(&mut self, planner: &ImportPlanner, now: Duration) -> Vec<(ServiceKey, EmptyImport)> {
        let mut empty = planner.empty_imports();
        let has_providers = |empty: &EmptyImport| !empty.providers.is_empty() || !empty.refused.is_empty();
        let watched = empty.iter().map(|(key, empty)| (key.clone(), has_providers(empty))).collect();
        let due = take_due(&mut self.lookups, &mut self.with_watched_providers, &watched, now);
        let subject = |key: &ServiceKey, _: &Providers| {
            Some(service_reference(key, planner.cluster().service(key).as_ref()))
        };
        // An import creates a Service and its ports for a provider, and these have no ready endpoint left.
        self.reporter.report(self.lookups.results(), subject, |_| Impact::Outage, now);
        due.iter().filter_map(|key| empty.remove_entry(key)).collect()
    }
}

/// The Services to read now. `empty` has each empty Service, and whether the watch shows providers of it.
///
/// A result ends as soon as the watch loses the providers that it has shown. Among many empty Services, the next read may
/// come after the grace period, and a stopped application would page.
fn take_due(
    lookups: &mut Lookups<ServiceKey, Providers>,
    with_watched_providers: &mut BTreeSet<ServiceKey>,
    empty: &BTreeMap<ServiceKey, bool>,
    now: Duration,
) -> Vec<ServiceKey> {
    let has_providers = |key: &ServiceKey| empty.get(key) == Some(&true);
    for key in with_watched_providers.extract_if(.., |key| !has_providers(key)) {
        lookups.set_result(&key, None, now);
    }
    let due = lookups.take_due(empty.keys().cloned().collect(), now);
    with_watched_providers.extend(due.iter().filter(|key| has_providers(key)).cloned());
    due
}

/// The providers of a Service, if one is known to fail.
pub(super) async fn failing_providers(
    pool: &Pool,
    client: &Client,
    key: &ServiceKey,
    empty: EmptyImport,
) -> Option<Providers> {
    let reading = async { Some(providers_of_import(&*pool.reader().await?, client, key, empty).await) };
    let providers = tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.ok()?;
    providers.filter(|providers| providers.values().any(Provider::fails))
}

#[cfg(test)]
mod tests {
    use zoobridge_model::verdict::Visibility;

    use super::*;

    #[test]
    fn a_result_ends_with_the_providers_that_the_watch_has_shown() {
        let key = ServiceKey::new("legacy", "billing");
        let missing = Provider::named("10.0.0.1:80".to_owned(), Visibility::Missing(Cause::NotWritten));
        for (was_watched, is_watched, stays) in
            [(true, true, true), (true, false, false), (false, false, true)]
        {
            let mut lookups = Lookups::default();
            let mut watched = BTreeSet::new();
            let mut scan = |lookups: &mut _, has_providers, scans: u32| {
                take_due(lookups, &mut watched, &[(key.clone(), has_providers)].into(), SCAN_INTERVAL * scans)
            };
            scan(&mut lookups, was_watched, 0);
            assert_eq!(scan(&mut lookups, was_watched, 1).len(), 1);
            lookups.set_result(&key, Some(Providers::from([missing.clone()])), SCAN_INTERVAL);
            scan(&mut lookups, is_watched, 2);
            assert_eq!(lookups.results().count(), usize::from(stays), "{was_watched} {is_watched}");
        }
    }
}
