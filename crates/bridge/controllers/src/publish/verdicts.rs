//! Keeps the evidence for the leader's verdicts current. A Service is examined only after it was planned, at most once
//! in each scan, and only if its ledger leaves room for a missing provider.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use kube::Client;
use zoobridge_io::kubernetes::Store;
use zoobridge_io::zookeeper::{Pool, Records};
use zoobridge_model::owner::Owner;
use zoobridge_model::problem::reference;
use zoobridge_model::verdict::{
    Cause, Impact, Lookups, LostOffers, OfferHistory, Offers, OutageCheck, Provider, Providers,
    count_lost_registrations,
};
use zoobridge_model::{GatedPod, PodId, ServiceKey, ZnodePath};
use zoobridge_publish::{ListedPods, Planner, Roots, RunningPod, UnpublishedRegistrations, VerdictContext};

use super::outages::Outages;
use super::report::pod_reference;
use crate::evidence::{
    LOOKUP_TIMEOUT, is_outage, list_running_pods, registered_addresses, replaced_providers,
};
use crate::report::{Events, VerdictReporter};

/// The verdicts of one leader.
pub(super) struct Verdicts {
    reporter: VerdictReporter,
    /// The Services that were planned since they were last examined.
    changed: BTreeSet<ServiceKey>,
    /// Those that the current pass has yet to examine.
    queue: BTreeSet<ServiceKey>,
    /// The providers of the Services in which one may fail.
    failing: BTreeMap<ServiceKey, Providers>,
    pods: Lookups<PodLookup, ListedPods>,
    outages: Outages,
    offers: OfferHistory,
    /// The providers that consumers miss because a Service has replaced their version, group or tag.
    replaced: Lookups<ServiceKey, Providers>,
}

/// A read of evidence that no watch delivers.
pub(super) enum Lookup {
    Pods(PodLookup),
    Outage(OutageCheck, LostOffers),
    Replaced(ServiceKey, Offers),
}

/// The result of a [`Lookup`]. It has `None` if the read has failed.
pub(super) enum LookupResult {
    Pods(PodLookup, Option<ListedPods>),
    Outage(OutageCheck, Option<bool>),
    Replaced(ServiceKey, Option<Providers>),
}

/// An address whose pod the watches do not show.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PodLookup {
    address: IpAddr,
    namespace: Option<Arc<str>>,
    /// Where consumers would find what is staged at the address.
    directories: Vec<ZnodePath>,
}

/// The endpoints that one call examines, so that no change waits for it. A Service that needs no plan counts as one.
const BATCH: usize = 512;
/// What a plan costs beyond its endpoints, in the same unit.
const PLAN: usize = 16;
/// The names of this many leaves are compared in the time in which one endpoint is planned.
const LEAVES_PER_ENDPOINT: usize = 4;
/// The staged addresses that are looked up for one name, besides those without a running pod.
const ADDRESSES_PER_NAME: usize = 3;

impl Verdicts {
    pub(super) fn new(events: &Events, records: &Records) -> Self {
        Verdicts {
            reporter: VerdictReporter::new(events),
            changed: BTreeSet::new(),
            queue: BTreeSet::new(),
            failing: BTreeMap::new(),
            pods: Lookups::default(),
            outages: Outages::default(),
            offers: OfferHistory::of(records),
            replaced: Lookups::default(),
        }
    }

    pub(super) fn changed(&mut self, owner: &Owner) {
        self.changed.extend(owner.service().cloned());
    }

    /// Examines the next Services of the current pass.
    pub(super) fn examine(&mut self, planner: &Planner, store: &Store, now: Duration) {
        let mut cost = 0;
        while cost < BATCH
            && let Some(key) = self.queue.pop_first()
        {
            cost += 1;
            self.changed.remove(&key);
            self.failing.remove(&key);
            cost += self.observe_offers(&key, planner, now);
            let Some(service) = store.service(&key).filter(|service| planner.may_fail(store, service)) else {
                continue;
            };
            let providers = planner
                .providers(store, service, context(store, &ListedPods::new()), now)
                .unwrap_or_default();
            cost += PLAN + providers.len();
            if providers.values().any(Provider::may_fail) {
                self.failing.insert(key, providers);
            }
        }
    }

    /// Records the Dubbo offers of a Service. Returns what that has cost.
    fn observe_offers(&mut self, key: &ServiceKey, planner: &Planner, now: Duration) -> usize {
        let leaves = planner.urls_of(key);
        self.offers.observe(key, &leaves);
        self.replaced.invalidate(key, now);
        leaves.len() / LEAVES_PER_ENDPOINT
    }

    /// Stores what the next leader and the tools need to know of the offers.
    pub(super) fn store(&mut self, pool: &Pool) {
        for (key, data) in self.offers.take_changes() {
            pool.state().set(key, data.map(Into::into));
        }
    }

    /// Starts the next pass, and reports the verdicts. Returns the lookups to start.
    pub(super) fn scan(
        &mut self,
        unselected: &[RunningPod<'_>],
        planner: &mut Planner,
        store: &Store,
        now: Duration,
    ) -> Vec<Lookup> {
        if self.queue.is_empty() {
            self.queue = std::mem::take(&mut self.changed);
            self.examine(planner, store, now);
        } else {
            // In a long pass, a provider must not outlast its grace period on old evidence.
            self.failing.retain(|key, _| self.reporter.is_reported(key) || !self.changed.contains(key));
        }
        let staged = planner.unpublished_registrations();
        let wanted = wanted_lookups(&self.pods, &staged, planner, store);
        let due_pods = self.pods.take_due(wanted, now);
        let pods: ListedPods = self.pods.results().flat_map(|(_, pods)| pods.clone()).collect();
        let mut all = planner.unpublished_pods(store, unselected, &staged, context(store, &pods));
        for (key, providers) in &self.failing {
            all.entry(key.clone()).or_default().extend(providers.clone());
        }
        let listed = pods.iter().map(|(id, listed)| (*id, &listed.pod));
        let known: HashMap<PodId, _> =
            unselected.iter().map(|running| (running.id, running.pod)).chain(listed).collect();

        self.move_to_former_publishers(&mut all, &known, planner);
        let checks: BTreeSet<_> =
            all.iter().filter_map(|(key, providers)| planner.outage_check(key, providers)).collect();
        let checked = checks.iter().map(|check| check.service.clone()).collect();
        planner.expire_former_directories(store, checked, now);
        let due_checks = self.outages.take_due(checks, now);
        let outages = &self.outages;
        for (key, providers) in &mut all {
            if outages.contains(key) {
                count_lost_registrations(providers);
            }
        }

        let due_replaced =
            self.replaced.take_due(self.offers.replaced().map(|(key, _)| key.clone()).collect(), now);
        let mut missed = BTreeSet::new();
        for (key, providers) in self.replaced.results() {
            all.entry(key.clone()).or_default().extend(providers.clone());
            missed.insert(key);
        }
        let is_lost = |key: &ServiceKey| outages.contains(key) || missed.contains(key);
        let impact = |key: &ServiceKey| if is_lost(key) { Impact::Outage } else { Impact::Warning };
        self.offers.expire(|key| is_lost(key) || self.reporter.is_reported(key), now);
        let subject = |key: &ServiceKey, providers: &Providers| match store.service(key) {
            Some(service) => Some(reference(key, &service.uid, &service.resource_version)),
            None => {
                let missing = providers.iter().filter(|(_, provider)| provider.fails());
                let pod = missing.filter_map(|(id, _)| known.get(id)).min_by_key(|pod| &pod.key)?;
                Some(pod_reference(&pod.key, Some(&pod.uid)))
            }
        };
        self.reporter.report(all.iter(), subject, impact, now);
        let lost = |key: &ServiceKey| self.offers.lost(key).cloned().unwrap_or_default();
        let mut lookups = Vec::from_iter(due_pods.into_iter().map(Lookup::Pods));
        for check in due_checks {
            let lost = lost(&check.service);
            lookups.push(Lookup::Outage(check, lost));
        }
        lookups
            .extend(due_replaced.into_iter().map(|key| Lookup::Replaced(key.clone(), lost(&key).replaced)));
        lookups
    }

    /// Lists pods that have lost the label of their Service under that Service, so that the alert names it. `pods` are
    /// those that no plan has.
    fn move_to_former_publishers(
        &self,
        all: &mut BTreeMap<ServiceKey, Providers>,
        pods: &HashMap<PodId, &GatedPod>,
        planner: &Planner,
    ) {
        let mut staged = HashMap::new();
        for (lookup, found) in self.pods.results() {
            staged.extend(found.keys().map(|id| (id, lookup.directories.as_slice())));
        }
        let mut moves = Vec::new();
        for (key, providers) in all.iter().filter(|(key, _)| !planner.was_found(key)) {
            for (id, provider) in providers {
                let directories = staged.get(id).copied().unwrap_or_default();
                if provider.cause().is_some_and(Cause::is_unselected)
                    && let Some(pod) = pods.get(id)
                    && let Some(publisher) = planner.former_publisher(&pod.key, directories)
                {
                    moves.push((*id, key.clone(), publisher));
                }
            }
        }
        for (id, listed_under, publisher) in moves {
            let entry = all.get_mut(&listed_under).and_then(|providers| providers.remove_entry(&id));
            all.entry(publisher).or_default().extend(entry);
        }
    }

    pub(super) fn looked_up(&mut self, result: LookupResult, now: Duration) {
        match result {
            LookupResult::Pods(lookup, pods) => self.pods.set_result(&lookup, pods, now),
            // A lost connection or a timeout must not end a page.
            LookupResult::Outage(_, None) | LookupResult::Replaced(_, None) => {}
            LookupResult::Replaced(key, Some(missed)) => {
                self.replaced.set_result(&key, Some(missed).filter(|missed| !missed.is_empty()), now)
            }
            LookupResult::Outage(check, Some(is_outage)) => self.outages.set_result(check, is_outage, now),
        }
    }

    /// Ends the reports while one side is unavailable.
    pub(super) fn suspend(&mut self) {
        self.reporter.clear();
    }
}

fn context<'a>(store: &Store, pods: &'a ListedPods) -> VerdictContext<'a> {
    VerdictContext {
        pods,
        opens_gates: store.watches_gates(),
        unwritten: const { &BTreeSet::new() },
        replaces_pods: false,
    }
}

fn wanted_lookups(
    lookups: &Lookups<PodLookup, ListedPods>,
    staged: &UnpublishedRegistrations<'_>,
    planner: &Planner,
    store: &Store,
) -> BTreeSet<PodLookup> {
    let mut all = BTreeSet::new();
    let mut counts = HashMap::<_, usize>::new();
    for (&address, registrations) in staged {
        let count = counts.entry(registrations[0].name()).or_default();
        if *count < ADDRESSES_PER_NAME {
            let lookup = PodLookup {
                address,
                namespace: None,
                directories: planner.directories_of(&registrations[0]),
            };
            *count += usize::from(!lookups.has_found_nothing(&lookup));
            all.insert(lookup);
        }
    }
    for service in store.services() {
        if let Some(address) =
            planner.unready_address(store, service).filter(|_| !planner.has_leaves(service))
        {
            all.insert(PodLookup {
                address,
                namespace: Some(Arc::clone(&service.key.namespace)),
                directories: Vec::new(),
            });
        }
    }
    all
}

impl Lookup {
    pub(super) async fn read(self, client: &Client, pool: &Pool, roots: &Roots) -> LookupResult {
        match self {
            Lookup::Pods(lookup) => {
                let pods = lookup.read(client, pool, roots).await;
                LookupResult::Pods(lookup, pods)
            }
            Lookup::Replaced(key, offers) => {
                let reading = async { replaced_providers(&*pool.reader().await?, roots, &offers).await.ok() };
                LookupResult::Replaced(
                    key,
                    tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.ok().flatten(),
                )
            }
            Lookup::Outage(check, lost) => {
                let reading = async { is_outage(&*pool.reader().await?, roots, &check, &lost).await.ok() };
                let result = tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.ok().flatten();
                LookupResult::Outage(check, result)
            }
        }
    }
}

impl PodLookup {
    /// The running pods at the address; `None` if there are none, or if that is unknown.
    async fn read(&self, client: &Client, pool: &Pool, roots: &Roots) -> Option<ListedPods> {
        let reading = async {
            let mut pods =
                list_running_pods(client, self.namespace.as_deref(), Some(self.address)).await.ok()?;
            if !pods.is_empty() && !self.directories.is_empty() {
                let registered =
                    registered_addresses(&*pool.reader().await?, roots, &self.directories).await.ok()?;
                pods.values_mut()
                    .for_each(|pod| pod.registers_itself = Some(registered.contains(&self.address)));
            }
            (!pods.is_empty()).then_some(pods)
        };
        tokio::time::timeout(LOOKUP_TIMEOUT, reading).await.ok()?
    }
}
