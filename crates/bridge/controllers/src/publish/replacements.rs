//! Answers "Can I stop the VMs?" for each Service with a share: whether its pods offer all that the other providers of
//! their application do.
//!
//! ```text
//!   new share, or other providers change ──▶ Due ──▶ search ──▶ yes ───────────────────────▶ Done
//!                                                       └─────▶ no ──▶ Confirming ──▶ search ──▶ Done, with a Warning
//! ```
//!
//! Providers register their names one by one, and no watch reports those that the pods lack. So a change of the other
//! providers is followed by two more searches. One search serves all Services that are due. Nothing is read at rest.

mod answer;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use zoobridge_import::Import;
use zoobridge_io::kubernetes::Store;
use zoobridge_io::zookeeper::provider_search::FoundProviders;
use zoobridge_model::ServiceKey;
use zoobridge_model::problem::{Problem, reference};
use zoobridge_model::queue::Backoff;
use zoobridge_publish::exports::ProviderQuery;
use zoobridge_publish::{Condition, Planner, PodOffers};

use crate::report::{Events, Problems};
use answer::{OtherOffers, answer};

/// The answers of one leader.
pub(super) struct Replacements {
    /// Those of this ensemble.
    imports: Vec<Import>,
    services: BTreeMap<ServiceKey, Tracked>,
    /// When the search in flight began.
    searching_since: Option<Duration>,
    /// The end of the pause after the last search.
    next_search: Duration,
    failures: u32,
    warnings: Problems<ServiceKey>,
}

/// A Service with a share and with ready pods.
struct Tracked {
    percent: Option<u8>,
    pods: PodOffers,
    /// The result of its last search.
    others: Option<OtherOffers>,
    stage: Stage,
    /// When to search again, although the answer is known.
    rechecks: Vec<Duration>,
    /// Whether the search in flight is for its present stage.
    is_searched: bool,
    /// The answer that `others` give.
    answer: Option<Condition>,
    /// The message of its Warning.
    warned: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// `others` may be outdated.
    Due,
    /// The answer is no yes, and is checked again at this time, since a provider may be stopping.
    Confirming(Duration),
    Done,
}

const CONFIRM_AFTER: Duration = Duration::from_secs(10);
/// The delays of the searches that follow a change of the other providers. A gate waits as long for a late name.
const RECHECKS: [Duration; 2] = [CONFIRM_AFTER, Duration::from_secs(60)];
/// The pause after a search. It is also at least as long as that search.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));

impl Replacements {
    pub(super) fn new(imports: Vec<Import>, events: &Events) -> Self {
        Replacements {
            imports,
            services: BTreeMap::new(),
            searching_since: None,
            next_search: Duration::ZERO,
            failures: 0,
            warnings: Problems::new(events),
        }
    }

    /// The answer for a Service with a share. A yes never outlasts the search that it came from.
    pub(super) fn condition(&self, key: &ServiceKey) -> Condition {
        let Some(Tracked { answer, stage, .. }) = self.services.get(key) else {
            return Condition::without_pods();
        };
        let known = answer.clone().filter(|answer| *stage != Stage::Due || answer.status == Some(false));
        known.unwrap_or_else(|| Condition::new(None, "Searching", "the bridge is searching the registry"))
    }

    /// Follows the last plan of a Service, which may be gone.
    pub(super) fn update(&mut self, key: &ServiceKey, planner: &Planner, store: &Store, now: Duration) {
        let before = self.services.remove(key);
        let service = store.service(key).filter(|_| planner.has_traffic_share(key));
        let known =
            before.as_ref().map(|before| &before.pods).filter(|pods| planner.has_pod_offers(key, pods));
        let pods_of = |service| known.cloned().unwrap_or_else(|| planner.pod_offers(store, service, now));
        let current = service.map(|service| (service, pods_of(service)));
        let Some((service, pods)) = current.filter(|(_, pods)| !pods.offers.is_empty()) else {
            return self.warnings.remove(key);
        };
        let percent = planner.requested_percent(service);
        let tracked = match before {
            Some(before) => before.following(percent, pods, now),
            None => Tracked::new(percent, pods),
        };
        self.services.insert(key.clone(), tracked);
        self.judge(key, planner, store, now);
    }

    /// Judges the Services again whose pods lack an offer, after others were planned that may have it. Returns those that
    /// have a new answer.
    pub(super) fn follow_siblings(
        &mut self,
        planner: &Planner,
        store: &Store,
        now: Duration,
    ) -> Vec<ServiceKey> {
        let lacking = self.services.iter().filter(|(_, Tracked { pods, others, .. })| {
            let mut offers = others.iter().flat_map(|others| others.offers.iter());
            offers.any(|(offer, _)| pods.offers.endpoints(offer).is_none())
        });
        let mut keys = Vec::from_iter(lacking.map(|(key, _)| key.clone()));
        keys.retain(|key| {
            let before = self.condition(key);
            self.judge(key, planner, store, now);
            self.condition(key) != before
        });
        keys
    }

    /// The search to start. Report its result with [`Replacements::searched`].
    pub(super) fn take_search(&mut self, now: Duration) -> Option<ProviderQuery> {
        if self.searching_since.is_some() || now < self.next_search {
            return None;
        }
        let mut query = None::<ProviderQuery>;
        for tracked in self.services.values_mut() {
            tracked.is_searched = tracked.is_due(now);
            if tracked.is_searched {
                query.get_or_insert_default().include(&tracked.pods.query);
            }
        }
        self.searching_since = query.is_some().then_some(now);
        query
    }

    /// Takes the result of a search, which is `None` if it has failed. Returns the Services that have a new answer.
    pub(super) fn searched(
        &mut self,
        found: Option<&FoundProviders>,
        planner: &Planner,
        store: &Store,
        now: Duration,
    ) -> Vec<ServiceKey> {
        let began = self.searching_since.take().unwrap_or(now);
        let duration = now.saturating_sub(began);
        self.failures = if found.is_some() { 0 } else { self.failures.saturating_add(1) };
        self.next_search = now + duration.max(BACKOFF.delay(self.failures));
        let Some(found) = found else { return Vec::new() };
        let mut keys = Vec::new();
        for (key, tracked) in self.services.iter_mut().filter(|(_, tracked)| tracked.is_searched) {
            let znodes = found.znodes.iter().filter(|znode| tracked.pods.query.matches(znode));
            tracked.others = Some(OtherOffers {
                offers: znodes.cloned().collect(),
                rules: Arc::clone(&found.rules),
                is_partial: found.is_partial,
            });
            if tracked.stage == Stage::Due {
                // An earlier no must not count as the confirmation of this one.
                tracked.answer = None;
            }
            tracked.stage = Stage::Done;
            tracked.rechecks.retain(|at| *at > began);
            keys.push(key.clone());
        }
        keys.iter().for_each(|key| self.judge(key, planner, store, now));
        keys
    }

    /// Updates the answer of a Service, and its Warning once the answer is confirmed.
    fn judge(&mut self, key: &ServiceKey, planner: &Planner, store: &Store, now: Duration) {
        let Some((tracked, service)) = self.services.get_mut(key).zip(store.service(key)) else { return };
        let Some(others) = &tracked.others else { return };
        let is_of_sibling = |offer: &_| planner.is_offered_by_sibling(key, offer, &others.rules);
        let answer = answer(&tracked.pods.offers, others, &self.imports, is_of_sibling);
        let is_new = tracked.answer.as_ref() != Some(&answer);
        if is_new && answer.status != Some(true) && tracked.stage != Stage::Due {
            tracked.stage = Stage::Confirming(now + CONFIRM_AFTER);
            tracked.is_searched = false;
        }
        let warning = (answer.status == Some(false)).then(|| answer.message.clone());
        tracked.answer = Some(answer);
        if warning.is_some() && tracked.stage != Stage::Done {
            return;
        }
        let before = std::mem::replace(&mut tracked.warned, warning);
        let problem = |message: &String| Problem {
            subject: reference(key, &service.uid, &service.resource_version),
            related: None,
            reason: "OtherProvidersNeeded",
            message: message.clone(),
        };
        self.warnings
            .update(key.clone(), &before, &tracked.warned, |all| all.into_iter().map(problem).collect());
    }
}

impl Tracked {
    fn new(percent: Option<u8>, pods: PodOffers) -> Self {
        Tracked {
            percent,
            pods,
            others: None,
            stage: Stage::Due,
            rechecks: Vec::new(),
            is_searched: false,
            answer: None,
            warned: None,
        }
    }

    /// The same after another plan.
    fn following(mut self, percent: Option<u8>, pods: PodOffers, now: Duration) -> Self {
        let have_others_changed = self.pods.neighbors != pods.neighbors;
        if have_others_changed {
            self.rechecks = RECHECKS.map(|delay| now + delay).into();
        }
        if have_others_changed || self.percent != percent || self.pods.query != pods.query {
            self.stage = Stage::Due;
            self.is_searched = false;
        }
        Tracked { percent, pods, ..self }
    }

    fn is_due(&self, now: Duration) -> bool {
        match self.stage {
            Stage::Due => true,
            Stage::Confirming(at) => now >= at,
            Stage::Done => self.rechecks.iter().any(|at| now >= *at),
        }
    }
}
