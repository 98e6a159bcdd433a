//! Who provided a name that has no provider now.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use serde::Serialize;

use super::{Counts, Location, View};
use crate::departures::Departure;
use crate::registry::{Process, Registers};

/// For this long, a problem counts as new, and a name without providers is one even without consumers.
const RECENT_MS: i64 = 3_600_000;

/// One of the last providers of a name, as it was when it left.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LastProvider {
    /// When it left, in milliseconds since 1970.
    pub time_ms: i64,
    /// Its application.
    pub application: String,
    /// The owner in its Dubbo URL, or empty.
    pub owner: String,
    /// Host and port.
    pub address: String,
    /// Where it ran.
    pub location: Location,
    /// `namespace/name`.
    pub pod: Option<String>,
    /// The Service that published it.
    pub service: Option<String>,
}

/// The last providers of each name that has none now.
pub(super) type LastProviderIndex<'m> = HashMap<&'m str, Vec<&'m Departure>>;

impl<'m> View<'m> {
    /// The record of a provider that has just left a name.
    pub(crate) fn departure(&self, name: &str, process: &Process) -> Departure {
        let pod = self.pod_at(&process.host, process.port).map(|(_, key)| key);
        let location = match self.locate(process).0 {
            // It left because its pod has stopped.
            Location::Unknown if pod.is_some() && self.knows_owner(process) => Location::SelfRegistered,
            location => location,
        };
        let service =
            pod.filter(|_| location == Location::Published).and_then(|pod| self.publisher_of(name, pod));
        Departure {
            time_ms: self.now_ms,
            process: process.clone(),
            location,
            pod: pod.map(str::to_owned),
            service: service.map(Arc::from),
        }
    }

    pub(super) fn is_recent(&self, time_ms: i64) -> bool {
        self.now_ms - time_ms < RECENT_MS
    }

    /// Empty if the name has a provider, or if the dashboard has seen none leave.
    pub(super) fn last_providers(&self, name: &str) -> &[&'m Departure] {
        self.last_provider_index().get(name).map_or(&[], Vec::as_slice)
    }

    /// When the last provider of a name left.
    pub(super) fn empty_since_ms(&self, name: &str) -> Option<i64> {
        self.last_providers(name).iter().map(|departure| departure.time_ms).max()
    }

    /// The last providers of the names that have recently lost all, by application.
    pub(super) fn recent_departures(&self) -> HashMap<&'m str, Vec<&'m Departure>> {
        let mut applications: HashMap<&str, Vec<&Departure>> = HashMap::new();
        for departures in self.last_provider_index().values() {
            if departures.iter().any(|departure| self.is_recent(departure.time_ms)) {
                for departure in departures {
                    applications.entry(&departure.process.application).or_default().push(departure);
                }
            }
        }
        applications
    }

    pub(super) fn last_provider_index(&self) -> &LastProviderIndex<'m> {
        self.last_providers.get_or_init(|| {
            let mut index = LastProviderIndex::new();
            for name in self.departures.names().filter(|name| self.providers(name).is_empty()) {
                index.insert(name, self.departures.of(name).collect());
            }
            if index.values().flatten().any(|departure| is_instance(departure)) {
                self.resolve_instances(&mut index);
            }
            index
        })
    }

    /// Consumers ask for interfaces, so the instances of a Dubbo 3 application count for those.
    fn resolve_instances(&self, index: &mut LastProviderIndex<'m>) {
        // An application that still registers its interfaces has only changed its register mode.
        let running = with_interfaces(self.registry.processes.iter().map(Arc::as_ref));
        index.retain(|name, departures| {
            !(running.contains(name) && departures.iter().copied().all(is_instance))
        });
        // The mapping also has the interfaces of earlier releases, so it counts only where nothing better is known.
        let stopped = with_interfaces(self.departures.all().map(|departure| &departure.process));
        for (interface, applications) in &self.registry.mappings {
            let applications =
                applications.iter().map(|(name, _)| name.as_str()).filter(|name| !stopped.contains(name));
            let departures = applications.filter_map(|name| index.get(name)).flatten().copied();
            let instances = Vec::from_iter(departures.filter(|departure| is_instance(departure)));
            if !instances.is_empty() && self.providers(interface).is_empty() {
                index.entry(interface).or_default().extend(instances);
            }
        }
    }
}

/// One row for each application and address.
pub(super) fn last_provider_rows(departures: &[&Departure]) -> Vec<LastProvider> {
    let mut oldest_first = departures.to_vec();
    oldest_first.sort_by_key(|departure| departure.time_ms);
    let mut latest = BTreeMap::new();
    for departure in oldest_first {
        latest.insert((departure.process.application_and_host(), departure.process.port), departure);
    }
    let rows =
        latest.into_values().map(|Departure { time_ms, process, location, pod, service }| LastProvider {
            time_ms: *time_ms,
            application: process.application.clone(),
            owner: process.team.clone(),
            address: process.address.clone(),
            location: *location,
            pod: pod.clone(),
            service: service.as_deref().map(str::to_owned),
        });
    rows.collect()
}

pub(super) fn count_departures(departures: &[&Departure]) -> Counts {
    Counts::of_hosts(departures.iter().map(|departure| (&departure.process, departure.location)))
}

fn is_instance(departure: &Departure) -> bool {
    departure.process.registers == Registers::Instance
}

/// The applications that register interfaces.
fn with_interfaces<'p>(processes: impl Iterator<Item = &'p Process>) -> HashSet<&'p str> {
    let registering = processes.filter(|process| process.registers == Registers::Interfaces);
    registering.map(|process| process.application.as_str()).collect()
}
