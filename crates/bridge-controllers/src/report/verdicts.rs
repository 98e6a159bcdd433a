//! Reports the Services whose callers miss a provider for longer than its grace period: in an Event, the metric and the
//! leader's summary. Refusals have their own Events and metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prometheus::IntGauge;
use tokio::sync::watch;
use zoobridge_core::model::{PodId, ServiceKey};
use zoobridge_core::problem::{ObjectReference, Problem};
use zoobridge_core::verdict::{Providers, Verdict, verdict};
use zoobridge_io::metrics::gauge;

use super::{Events, Problems};

/// The failing verdicts of both directions of one ensemble. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Unserved {
    pub(super) gauge: IntGauge,
    pub(crate) verdicts: Arc<watch::Sender<BTreeMap<ServiceKey, Verdict>>>,
}

/// The reports of one controller. They end when it is dropped.
pub(crate) struct VerdictReporter {
    unserved: Unserved,
    problems: Problems<ServiceKey>,
    /// Since when each provider has been missing, so that the pods of a long rollout do not add up.
    since: BTreeMap<(ServiceKey, PodId), Duration>,
    reported: BTreeMap<ServiceKey, Verdict>,
}

impl Default for Unserved {
    fn default() -> Self {
        Unserved { gauge: gauge("zoobridge_unserved_services"), verdicts: Arc::default() }
    }
}

impl VerdictReporter {
    pub(crate) fn new(events: &Events) -> Self {
        let unserved = events.metrics().unserved.clone();
        VerdictReporter {
            unserved,
            problems: Problems::new(events),
            since: BTreeMap::new(),
            reported: BTreeMap::new(),
        }
    }

    /// Replaces all reports. `subject` returns the object that gets the Event.
    pub(crate) fn report<'p>(
        &mut self,
        all: impl Iterator<Item = (&'p ServiceKey, &'p Providers)>,
        subject: impl Fn(&ServiceKey, &Providers) -> Option<ObjectReference>,
        now: Duration,
    ) {
        let before = std::mem::take(&mut self.since);
        let mut failing = BTreeMap::new();
        for (key, providers) in all {
            let since = |id| before.get(&(key.clone(), id)).copied().unwrap_or(now);
            let missing = providers.iter().filter(|(_, provider)| provider.fails());
            self.since.extend(missing.map(|(id, _)| ((key.clone(), *id), since(*id))));
            let verdict = verdict(providers, |id, _| now - since(id));
            if !verdict.fails() {
                continue;
            }
            let problem = |subject| Problem {
                subject,
                related: None,
                reason: "NotServed",
                message: verdict.to_string(),
            };
            let current = Vec::from_iter(subject(key, providers).map(problem));
            let is_known = self.reported.get(key).is_some_and(|reported| reported.remedy == verdict.remedy);
            let new = if is_known { Vec::new() } else { current.clone() };
            new.iter().for_each(Problem::log);
            self.problems.set(key.clone(), new, current);
            failing.insert(key.clone(), verdict);
        }
        self.replace(failing);
    }

    pub(crate) fn is_reported(&self, key: &ServiceKey) -> bool {
        self.reported.contains_key(key)
    }

    /// Ends all reports, because the evidence is out of date.
    pub(crate) fn clear(&mut self) {
        self.since.clear();
        self.replace(BTreeMap::new());
    }

    fn replace(&mut self, failing: BTreeMap<ServiceKey, Verdict>) {
        self.problems.retain(|key| failing.contains_key(key));
        self.unserved.verdicts.send_modify(|all| {
            all.retain(|key, _| !self.reported.contains_key(key));
            all.extend(failing.clone());
            self.unserved.gauge.set(all.len() as i64);
        });
        self.reported = failing;
    }
}

impl Drop for VerdictReporter {
    fn drop(&mut self) {
        self.clear();
    }
}
