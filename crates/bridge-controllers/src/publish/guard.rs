//! Protects publications from accidents. Pure.
//!
//! - An invalid edit of a Service: its last known good request stays in effect (`zoobridge_core::publish::LastGood`).
//! - A rule change that withdraws many endpoints: existing publications stay under the previous rules.
//! - Endpoints that are lost in Kubernetes and may still serve (`zoobridge_core::publish::EndpointGuard`).

mod records;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use zoobridge_core::exports::{Overlay, Resolution, Source};
use zoobridge_core::guard::{ActiveHold, Hold, HoldKind, is_mass_deletion, ms_after, time_until};
use zoobridge_core::model::{AddressKind, Known, Readiness, Service, ServiceKey, Slice};
use zoobridge_core::publish::{EndpointGuard, GRACE, HeldEndpoints, LastGood, Resolver, Roots};
use zoobridge_core::rules::Rules;
use zoobridge_io::kubernetes::Store;
use zoobridge_io::zookeeper::{RecordKey, Records};

use super::exports::Exports;
pub use records::Applied;
use records::{json, service_key, stored_services};

/// The state of the deletion guard.
#[derive(Debug, Default)]
pub(super) struct Guard {
    /// The maximum duration of a hold. Zero disables holds.
    timeout: Duration,
    /// The start of the planner's clock, in milliseconds since 1970.
    began_ms: i64,
    /// The record of each Service as it is stored. A parsed one takes ten times the memory.
    last_good: HashMap<ServiceKey, Bytes>,
    applied: Option<Applied>,
    rule_hold: Option<RuleHold>,
    endpoints: EndpointGuard,
    /// The previous leader's holds, until the initial lists are complete.
    inherited: Vec<ActiveHold>,
    /// Services whose slices may have changed since they were tracked.
    untracked: BTreeSet<ServiceKey>,
    /// Records that are to be stored.
    changed: BTreeMap<RecordKey, Option<Bytes>>,
}

/// A rule change that is held.
#[derive(Debug)]
struct RuleHold {
    previous: Rules,
    /// The configuration that takes effect when the hold ends.
    next: Applied,
    hold: Hold,
    expires: Duration,
    /// The Services that would lose publications, sorted.
    services: Vec<ServiceKey>,
}

/// The subjects of holds of kind [`HoldKind::Endpoints`].
const NOT_READY: &str = "not-ready";
const NO_SLICES: &str = "no-slices";
/// How many of the affected Services get an Event about a hold.
const EVENTS_PER_HOLD: usize = 10;

impl Guard {
    /// A guard that continues from the records and holds of the previous leader.
    pub(super) fn new(
        timeout: Duration,
        began_ms: i64,
        records: &Records,
        inherited: Vec<ActiveHold>,
    ) -> Self {
        Guard {
            timeout,
            began_ms,
            last_good: stored_services(records),
            applied: Applied::stored(records),
            endpoints: EndpointGuard::new(timeout),
            inherited,
            ..Guard::default()
        }
    }

    /// The initial lists are complete. `published` returns the addresses that the previous leader has published.
    /// Returns the Services that have a record, some of which may no longer exist.
    pub(super) fn synced(
        &mut self,
        (store, exports): (&Store, &Exports),
        (rules, roots): (&Rules, &Roots),
        published: impl FnOnce() -> HashSet<IpAddr>,
        now: Duration,
    ) -> Vec<ServiceKey> {
        self.rules_changed((store, exports), rules, roots, now);
        let keys: Vec<_> = self.last_good.keys().cloned().collect();
        if self.timeout.is_zero() {
            return keys;
        }
        let inherited = |subject| self.inherited(HoldKind::Endpoints, subject).cloned();
        let (not_ready, no_slices) = (inherited(NOT_READY), inherited(NO_SLICES));
        if let Some(ActiveHold { hold, since_ms, .. }) = &not_ready {
            let expires = self.time_of(ms_after(*since_ms, self.timeout), now);
            self.endpoints.resume(expires, self.time_of(hold.expires_ms.unwrap_or(0), now).min(now + GRACE));
        }
        let published = std::cell::LazyCell::new(published);
        // Services without a record are tracked too, since release 0.2 has stored none.
        for service in store.services() {
            let slices: Vec<_> = store.slices_of(&service.key).map(|(slice, _)| slice).collect();
            let resolution = self.resolve((store, exports), service, &slices, rules, now);
            let wanted: Vec<_> = resolution.wanted().collect();
            if wanted.is_empty() {
                continue;
            }
            if slices.is_empty() && no_slices.is_some() && self.last_good.contains_key(&service.key) {
                self.endpoints.resume_sliceless(service.key.clone(), now);
            }
            // Znodes with the address of a node or a load balancer do not say which pods were ready.
            let is_assumed = not_ready.is_some()
                && wanted.iter().any(|it| it.wishes.selection.address != AddressKind::Pod);
            let needs_serving = wanted.iter().any(|it| it.wishes.selection.readiness == Readiness::Serving);
            self.endpoints.track(
                service,
                &slices,
                needs_serving,
                |ip| is_assumed || published.contains(&ip),
                now,
            );
        }
        self.inherited.clear();
        self.endpoints.decide(now);
        keys
    }

    fn inherited(&self, kind: HoldKind, subject: &str) -> Option<&ActiveHold> {
        self.inherited.iter().find(|it| it.hold.kind == kind && it.hold.subject == subject)
    }

    /// Converts a stored time to the planner's clock. Regardless of clock skew between leaders, it is not later than a
    /// new hold would expire.
    fn time_of(&self, ms: i64, now: Duration) -> Duration {
        time_until(self.began_ms, ms).min(now + self.timeout)
    }

    /// Accepts or holds new rules. All Services must be planned again afterwards.
    pub(super) fn rules_changed(
        &mut self,
        (store, exports): (&Store, &Exports),
        rules: &Rules,
        roots: &Roots,
        now: Duration,
    ) {
        let next = Applied::new(rules, roots);
        let fingerprint = next.fingerprint();
        if self.rule_hold.as_ref().is_some_and(|held| held.hold.fingerprint == fingerprint) {
            return;
        }
        self.rule_hold = None;
        let differs = |applied: &&Applied| !self.timeout.is_zero() && applied.fingerprint() != fingerprint;
        let Some(previous) = self.applied.as_ref().filter(differs).map(|applied| applied.rules(rules)) else {
            return self.accept(next);
        };
        let (mut held, mut total, mut services) = (0, 0, Vec::new());
        for key in self.last_good.keys() {
            let Known::Known((Some(service), slices)) = store.get(key) else { continue };
            let Resolution { published, withdrawn, .. } =
                self.resolve_under((store, exports), service, &slices, (rules, Some(&previous)), now);
            (held, total) = (held + withdrawn, total + published);
            services.extend((withdrawn > 0).then(|| key.clone()));
        }
        if held == 0 || held < total && !is_mass_deletion(held, total) {
            return self.accept(next);
        }
        services.sort();
        let inherited = self.inherited(HoldKind::Rules, "").filter(|it| it.hold.fingerprint == fingerprint);
        let expires = inherited
            .and_then(|it| it.hold.expires_ms)
            .map_or(now + self.timeout, |ms| self.time_of(ms, now));
        let cause =
            format!("a rule change withdraws {held} of {total} endpoints, from {} Services", services.len());
        let hold = self.hold(HoldKind::Rules, "", HeldEndpoints { held, total, cause, expires });
        self.rule_hold =
            Some(RuleHold { previous, next, hold: Hold { fingerprint, ..hold }, expires, services });
    }

    fn accept(&mut self, applied: Applied) {
        self.changed.extend([applied.record()]);
        self.applied = Some(applied);
    }

    fn hold(
        &self,
        kind: HoldKind,
        subject: &str,
        HeldEndpoints { held, total, cause, expires }: HeldEndpoints,
    ) -> Hold {
        let expires_ms = Some(ms_after(self.began_ms, expires));
        Hold { kind, subject: subject.to_owned(), held, total, cause, fingerprint: String::new(), expires_ms }
    }

    /// The slices of this Service may have changed.
    pub(super) fn observed(&mut self, key: &ServiceKey) {
        if self.endpoints.needs_serving(key).is_some() {
            self.untracked.insert(key.clone());
        }
    }

    /// After an outage of the API server, endpoints that turn not ready are held until this time.
    pub(super) fn api_outage(&mut self, until: Duration) {
        self.endpoints.api_outage(until);
    }

    /// Begins and ends holds. Returns the Services to plan again.
    pub(super) fn decide(&mut self, store: &Store, now: Duration) -> Vec<ServiceKey> {
        for key in std::mem::take(&mut self.untracked) {
            match (store.get(&key), self.endpoints.needs_serving(&key)) {
                (Known::Known((Some(service), slices)), Some(needs_serving)) => {
                    self.endpoints.track(service, &slices, needs_serving, |_| false, now);
                }
                _ => self.endpoints.forget(&key),
            }
        }
        let mut changed = self.endpoints.decide(now);
        if self.rule_hold.as_ref().is_some_and(|held| now >= held.expires) {
            changed.extend(self.release_rules());
        }
        changed
    }

    /// Ends a hold that an operator has confirmed. Returns the Services to plan again.
    pub(super) fn confirm(&mut self, hold: &Hold) -> Vec<ServiceKey> {
        let is_current =
            self.rule_hold.as_ref().is_some_and(|held| held.hold.fingerprint == hold.fingerprint);
        match (hold.kind, &*hold.subject) {
            (HoldKind::Rules, _) if is_current => self.release_rules(),
            (HoldKind::Endpoints, NOT_READY) => self.endpoints.release_unready(),
            (HoldKind::Endpoints, NO_SLICES) => self.endpoints.release_sliceless(),
            _ => Vec::new(),
        }
    }

    fn release_rules(&mut self) -> Vec<ServiceKey> {
        if let Some(held) = self.rule_hold.take() {
            self.accept(held.next);
        }
        self.last_good.keys().cloned().collect()
    }

    /// The current holds, each with some of the Services that it concerns.
    pub(super) fn holds(&self, now: Duration) -> Vec<(Hold, Vec<ServiceKey>)> {
        fn some<'k>(keys: impl Iterator<Item = &'k ServiceKey>) -> Vec<ServiceKey> {
            keys.take(EVENTS_PER_HOLD).cloned().collect()
        }
        let of_endpoints = |subject, held| self.hold(HoldKind::Endpoints, subject, held);
        let endpoints = &self.endpoints;
        let rules = self.rule_hold.as_ref().map(|held| (held.hold.clone(), some(held.services.iter())));
        let unready = endpoints
            .unready_hold()
            .map(|it| (of_endpoints(NOT_READY, it), some(endpoints.unready_services())));
        let sliceless = endpoints.sliceless_hold(now);
        let sliceless =
            sliceless.map(|it| (of_endpoints(NO_SLICES, it), some(endpoints.sliceless_services())));
        [rules, unready, sliceless].into_iter().flatten().collect()
    }

    /// The source of a Service's exports.
    pub(super) fn source(&self, service: &Service, rules: &Rules) -> Source {
        Source::of(service, rules, &self.last_good(&service.key))
    }

    /// The record of a Service. One that cannot be read counts as empty.
    fn last_good(&self, key: &ServiceKey) -> LastGood {
        self.last_good.get(key).and_then(|data| serde_json::from_slice(data).ok()).unwrap_or_default()
    }

    /// The publications of a Service, with those that it keeps.
    pub(super) fn resolve(
        &self,
        observed: (&Store, &Exports),
        service: &Service,
        slices: &[&Slice],
        rules: &Rules,
        now: Duration,
    ) -> Resolution {
        let previous = self.rule_hold.as_ref().map(|held| &held.previous);
        self.resolve_under(observed, service, slices, (rules, previous), now)
    }

    fn resolve_under(
        &self,
        (store, exports): (&Store, &Exports),
        service: &Service,
        slices: &[&Slice],
        (rules, previous): (&Rules, Option<&Rules>),
        now: Duration,
    ) -> Resolution {
        let (overlay, last_good) = (&Overlay::None, &self.last_good(&service.key));
        let partition =
            exports.partition(store, (service, slices), (rules, Source::of(service, rules, last_good)), now);
        let resolver =
            Resolver { service, overlay, slices, nodes: store.nodes(), rules, previous, last_good };
        Resolution::new(resolver, partition)
    }

    /// Records what a plan publishes for a Service, which may no longer exist. Returns whether its request is new.
    pub(super) fn planned(
        &mut self,
        key: &ServiceKey,
        found: Option<(&Service, &[&Slice], &Resolution)>,
        now: Duration,
    ) -> bool {
        let last_good = found.map(|(_, _, resolution)| &resolution.last_good).filter(|it| !it.is_empty());
        match found.filter(|(_, _, resolution)| resolution.wanted().next().is_some()) {
            None => self.endpoints.forget(key),
            Some((service, slices, resolution)) => {
                let needs_serving =
                    resolution.wanted().any(|it| it.wishes.selection.readiness == Readiness::Serving);
                if self.endpoints.needs_serving(key) != Some(needs_serving) {
                    self.endpoints.track(service, slices, needs_serving, |_| false, now);
                }
            }
        }
        let record = last_good.and_then(json);
        if self.last_good.get(key) == record.as_ref() {
            return false;
        }
        let is_new = last_good.is_none_or(|now| !self.last_good(key).has_same_request(now));
        self.changed.insert(service_key(key), record.clone());
        match record {
            None => self.last_good.remove(key),
            Some(record) => self.last_good.insert(key.clone(), record),
        };
        is_new
    }

    /// Whether any leader has stored records. Release 0.2 stores none.
    pub(super) fn has_records(&self) -> bool {
        self.applied.is_some()
    }

    /// The guard for endpoints.
    pub(super) fn endpoints(&self) -> &EndpointGuard {
        &self.endpoints
    }

    /// Takes the records that have changed.
    pub(super) fn take_records(&mut self) -> BTreeMap<RecordKey, Option<Bytes>> {
        std::mem::take(&mut self.changed)
    }
}
