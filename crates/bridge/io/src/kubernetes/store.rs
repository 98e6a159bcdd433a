//! The current Services and their slices, joined by the slices' label.
//!
//! The two watches have no common order: a slice may arrive before its Service, and may outlive it.
//!
//! The store applies a list as a whole. Since the last list, an endpoint may have moved from one slice to another. If
//! the slices were applied one by one, the endpoint would be absent for a moment, although it never was in Kubernetes.
//! So everything between `Init` and `InitDone` is staged. At the end, objects that the list did not contain are
//! removed.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use kube::runtime::watcher;
use litemap::LiteMap;
use zoobridge_import::IMPORT_ANNOTATION;
use zoobridge_model::owner::Owner;
use zoobridge_model::{
    GatedPod, Kind, Known, MemberSource, Members, Nodes, Origin, PodId, Service, ServiceKey, Slice,
};
use zoobridge_publish::exports::ExportSources;
use zoobridge_publish::split::SourceKind;
use zoobridge_publish::{Annotations, Condition, PodOptions, RunningPod, SilentNode};

use super::decode::{self, Malformed};
use super::leases::LeaseStore;
use super::nodes::NodeStore;
use super::objects::{LeaseObject, Metadata, NodeObject, PodObject, ServiceObject, SliceObject};
use super::pod_annotations::PodAnnotations;
use super::pods::PodStore;
use super::service_conditions::{self, StoredConditions};
use super::sources::{ChangedSources, SourceEvent, SourceStore};

/// An event of a watch.
#[derive(Debug)]
pub enum Observation {
    /// An event about a Service.
    Service(watcher::Event<ServiceObject>),
    /// An event about an EndpointSlice.
    Slice(watcher::Event<SliceObject>),
    /// An event about a Node.
    Node(watcher::Event<NodeObject>),
    /// An event about a Pod.
    Pod(watcher::Event<PodObject>),
    /// An event of the watch on the Lease with this namespace and name.
    Lease(ServiceKey, watcher::Event<LeaseObject>),
    /// The bridge may not list these objects.
    Forbidden(Optional),
}

/// Objects that only some Services need. If the bridge may not list them, they stay unknown: those Services keep their
/// znodes, and the others are published.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Optional {
    /// For node ports, and for groups.
    Nodes,
    /// For readiness gates and pod annotations.
    Pods,
}

/// The objects to watch besides Services and EndpointSlices.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Extra {
    /// Nodes, if a rule grants their addresses.
    pub nodes: bool,
    /// Pods, if the bridge opens readiness gates.
    pub pods: bool,
    /// The sources of group members. Services do not wait for their lists.
    pub members: BTreeSet<MemberSource>,
}

/// The progress of a relist of Services, EndpointSlices and members.
#[derive(Debug)]
pub struct Relisting {
    has_services: bool,
    has_slices: bool,
    /// True from the start if no group has nodes as members.
    has_nodes: bool,
}

/// Set by Kubernetes' EndpointSlice controller.
const LAST_CHANGE: &str = "endpoints.kubernetes.io/last-change-trigger-time";

/// The current objects in Kubernetes.
#[derive(Debug, Default)]
pub struct Store {
    entries: HashMap<ServiceKey, ServiceEntry>,
    /// The Service of each slice, by the slice's namespace and name.
    slices: HashMap<ServiceKey, ServiceKey>,
    services_list: Listing<Service>,
    slices_list: Listing<(ServiceKey, StoredSlice)>,
    /// `None` if the bridge does not watch nodes.
    nodes: Option<NodeStore>,
    /// Whether [`Store::is_synced`] waits for the list of nodes.
    awaits_nodes: bool,
    are_nodes_members: bool,
    leases: LeaseStore,
    /// `None` if the bridge does not watch pods.
    pods: Option<PodStore>,
    /// `None` if the bridge watches neither pods nor their metadata.
    annotations: Option<PodAnnotations>,
    pub(super) weight_sources: SourceStore,
    /// The Services that have a `deletionTimestamp`.
    being_deleted: BTreeSet<ServiceKey>,
    /// The values of [`IMPORT_ANNOTATION`], which is no part of a [`Service`].
    requested_imports: HashMap<ServiceKey, String>,
    /// The conditions that bridges have written, for the Services that have any.
    conditions: HashMap<ServiceKey, StoredConditions>,
    /// See [`Store::take_new_conditions`].
    with_new_conditions: BTreeSet<ServiceKey>,
    /// The slices that list each pod as not serving.
    not_serving: BTreeSet<(PodId, ServiceKey)>,
    /// The lists that [`Store::is_synced`] no longer waits for.
    forbidden: BTreeSet<Optional>,
    skipped: u64,
}

/// A Service and its slices. Either may be absent.
#[derive(Debug)]
struct ServiceEntry {
    service: Option<Service>,
    slices: LiteMap<Arc<str>, StoredSlice>,
}

impl Default for ServiceEntry {
    fn default() -> Self {
        // Most Services have one slice.
        ServiceEntry { service: None, slices: LiteMap::with_capacity(1) }
    }
}

/// A slice and its version. If a new version changes nothing that a plan reads, only the version is replaced.
#[derive(Debug)]
struct StoredSlice {
    slice: Slice,
    /// The pod of each endpoint.
    pods: Box<[Option<PodId>]>,
    origin: Origin,
}

/// The progress of a watch's list.
#[derive(Debug)]
struct Listing<T> {
    /// The objects in the current list, each with its new value, or `None` if the old one stays.
    staged: Option<HashMap<ServiceKey, Option<T>>>,
    complete_once: bool,
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Listing { staged: None, complete_once: false }
    }
}

impl Store {
    /// A store that also needs lists of these objects before it is synced.
    #[must_use]
    pub fn with(extra: &Extra) -> Self {
        Store {
            nodes: extra.watches_nodes().then(NodeStore::default),
            awaits_nodes: extra.nodes,
            are_nodes_members: extra.members.contains(&MemberSource::Nodes),
            leases: LeaseStore::of(&extra.leases().cloned().collect()),
            pods: extra.pods.then(PodStore::default),
            annotations: extra.pods.then(PodAnnotations::default),
            ..Store::default()
        }
    }

    /// Also keeps what these sources of exports need.
    #[must_use]
    pub fn with_exports(mut self, sources: &ExportSources) -> Self {
        if sources.pod_annotations {
            self.annotations.get_or_insert_default().has_exports = true;
        }
        self
    }

    /// Applies an event. Returns the Services and the source of members that may have changed.
    pub fn apply(&mut self, observation: Observation) -> impl Iterator<Item = Owner> + use<> {
        let changed = match observation {
            Observation::Service(event) => self.service_event(event).map(|services| (None, services)),
            Observation::Slice(event) => self.slice_event(event).map(|services| (None, services)),
            Observation::Pod(event) => self.pod_event(event).map(|services| (None, services)),
            Observation::Node(event) => self.node_event(event),
            Observation::Forbidden(objects) => {
                Ok((None, self.synced(BTreeSet::new(), |store| store.forbidden.extend([objects]))))
            }
            Observation::Lease(name, event) => {
                let is_changed = self.leases.observe(&name, &event);
                is_changed
                    .map(|is_changed| (is_changed.then_some(MemberSource::Lease(name)), BTreeSet::new()))
            }
        };
        let (source, services) = changed.unwrap_or_else(|malformed| {
            self.skipped += 1;
            tracing::warn!("skipping an object: {malformed}");
            (None, BTreeSet::new())
        });
        source.into_iter().map(Owner::Group).chain(services.into_iter().map(Owner::Service))
    }

    /// Like [`Store::apply`], with encoded keys.
    pub fn observe(&mut self, observation: Observation) -> BTreeSet<ServiceKey> {
        self.apply(observation).map(Owner::encode).collect()
    }

    /// Applies an event of the watch of Rollouts or of HTTPRoutes.
    pub fn observe_source(&mut self, kind: SourceKind, event: SourceEvent) -> Option<ChangedSources> {
        self.weight_sources.observe(kind, event)
    }

    pub(super) fn awaits_pods(&self) -> bool {
        self.annotations.as_ref().is_some_and(|pods| !pods.complete_once)
    }

    /// The number of events that were skipped because their object was malformed.
    #[must_use]
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Whether all watches have completed a list, except forbidden ones. Before that, an object that is not in the
    /// store may still exist.
    #[must_use]
    pub fn is_synced(&self) -> bool {
        self.has_lists(|objects| self.forbidden.contains(&objects))
    }

    /// Like [`Store::is_synced`], without that exception.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.has_lists(|_| false)
    }

    fn has_lists(&self, may_lack: impl Fn(Optional) -> bool) -> bool {
        if failpoints::is_active("unknown-is-empty") {
            return true;
        }
        let has_nodes = !self.awaits_nodes || self.nodes().is_some();
        let has_pods = self.pods.as_ref().is_none_or(|pods| pods.complete_once)
            && self.annotations.as_ref().is_none_or(|pods| pods.complete_once);
        self.services_list.complete_once
            && self.slices_list.complete_once
            && (has_nodes || may_lack(Optional::Nodes))
            && (has_pods || may_lack(Optional::Pods))
    }

    /// All nodes; `None` if the bridge does not watch them, or before their list is complete.
    #[must_use]
    pub fn nodes(&self) -> Option<&Nodes> {
        self.nodes.as_ref()?.get()
    }

    pub(super) fn silent_node(&self, name: &str) -> Option<SilentNode> {
        self.nodes.as_ref()?.silent(name)
    }

    pub(super) fn has_node_changed_unseen(&self, name: &str) -> bool {
        self.nodes.as_ref().is_some_and(|nodes| nodes.has_changed_unseen(name))
    }

    /// The members that come from this source. Unknown before its list is complete.
    #[must_use]
    pub fn members(&self, source: &MemberSource) -> Known<Members<'_>> {
        match source {
            MemberSource::Nodes => {
                self.nodes().map_or(Known::Unknown, |nodes| Known::Known(Members::Nodes(nodes)))
            }
            MemberSource::Lease(name) => match self.leases.get(name) {
                Known::Known(lease) => Known::Known(Members::Lease(lease)),
                Known::Unknown => Known::Unknown,
            },
        }
    }

    pub(super) fn awaits_list(&self, source: &MemberSource) -> bool {
        match source {
            MemberSource::Nodes => self.nodes.as_ref().is_some_and(NodeStore::awaits_list),
            MemberSource::Lease(name) => self.leases.awaits_list(name),
        }
    }

    /// The sources of members whose list is complete.
    pub fn listed_sources(&self) -> impl Iterator<Item = MemberSource> {
        let nodes = (self.are_nodes_members && self.nodes().is_some()).then_some(MemberSource::Nodes);
        let leases = self.leases.known().cloned().map(MemberSource::Lease);
        nodes.into_iter().chain(leases)
    }

    /// Like [`Store::listed_sources`], with encoded keys.
    pub fn sources(&self) -> impl Iterator<Item = ServiceKey> {
        self.listed_sources().map(|source| source.key())
    }

    /// The progress of a relist that begins now.
    #[must_use]
    pub fn relisting(&self) -> Relisting {
        Relisting { has_services: false, has_slices: false, has_nodes: !self.are_nodes_members }
    }

    /// The pods with the bridge's readiness gate, in no particular order; none if the bridge does not watch them.
    pub fn pods(&self) -> impl Iterator<Item = &GatedPod> {
        self.pods.iter().flat_map(PodStore::all)
    }

    /// Whether it has the pods with the bridge's readiness gate.
    #[must_use]
    pub fn watches_gates(&self) -> bool {
        self.pods.is_some()
    }

    /// Those of [`Store::pods`] that are ready, apart from the gate.
    pub fn running_pods(&self) -> impl Iterator<Item = RunningPod<'_>> {
        self.pods.iter().flat_map(PodStore::running).map(|(id, pod, service)| {
            let strictness = self.pod_options(id).unwrap_or_default().strictness();
            RunningPod { id, pod, service, strictness }
        })
    }

    /// A Service and its slices; unknown until all watches have completed a list.
    #[must_use]
    pub fn get(&self, key: &ServiceKey) -> Known<(Option<&Service>, Vec<&Slice>)> {
        if !self.is_synced() {
            return Known::Unknown;
        }
        let entry = self.entries.get(key);
        let service = entry.and_then(|entry| entry.service.as_ref());
        Known::Known((service, self.slices_of(key).map(|(slice, _)| slice).collect()))
    }

    /// The Service, as far as the watches have reported it.
    #[must_use]
    pub fn service(&self, key: &ServiceKey) -> Option<&Service> {
        self.entries.get(key)?.service.as_ref()
    }

    /// Whether only finalizers keep the Service from being deleted.
    #[must_use]
    pub fn is_being_deleted(&self, key: &ServiceKey) -> bool {
        self.being_deleted.contains(key)
    }

    /// The import that the Service's annotation names.
    #[must_use]
    pub fn requested_import(&self, key: &ServiceKey) -> Option<&str> {
        self.requested_imports.get(key).map(String::as_str)
    }

    /// Takes the Services of which only the conditions have changed. [`Store::apply`] does not return them, since they need
    /// no plan.
    pub fn take_new_conditions(&mut self) -> BTreeSet<ServiceKey> {
        std::mem::take(&mut self.with_new_conditions)
    }

    /// The conditions of all bridges in the Service's status, each with its type.
    #[must_use]
    pub fn conditions(&self, key: &ServiceKey) -> &[(Box<str>, Condition)] {
        self.conditions.get(key).map_or(&[], |conditions| conditions)
    }

    /// The Service's slices with their versions, as far as the watches have reported them.
    pub fn slices_of(&self, key: &ServiceKey) -> impl Iterator<Item = (&Slice, &Origin)> + use<'_> {
        let slices = self.entries.get(key).into_iter().flat_map(|entry| entry.slices.values());
        slices.map(|StoredSlice { slice, origin, .. }| (slice, origin))
    }

    /// The pods of the endpoints of each slice, in the order of [`Store::slices_of`].
    pub fn pods_of(&self, key: &ServiceKey) -> impl Iterator<Item = &[Option<PodId>]> + use<'_> {
        self.entries.get(key).into_iter().flat_map(|entry| entry.slices.values()).map(|held| &*held.pods)
    }

    /// The annotations of a pod; `None` if it is not known.
    #[must_use]
    pub fn pod_annotations(&self, pod: PodId) -> Option<Arc<Annotations>> {
        self.annotations
            .as_ref()
            .filter(|pods| pods.has_exports)?
            .get(pod)
            .map(|options| options.annotations())
    }

    /// The options of a pod; `None` if it is not known.
    #[must_use]
    pub fn pod_options(&self, pod: PodId) -> Option<PodOptions> {
        self.annotations.as_ref()?.get(pod)
    }

    /// The key of every Service that exists or has slices.
    pub fn keys(&self) -> impl Iterator<Item = ServiceKey> {
        self.entries.keys().cloned()
    }

    /// All Services, in no particular order.
    pub fn services(&self) -> impl Iterator<Item = &Service> {
        self.entries.values().filter_map(|entry| entry.service.as_ref())
    }

    fn service_event(
        &mut self,
        event: watcher::Event<ServiceObject>,
    ) -> Result<BTreeSet<ServiceKey>, Malformed> {
        match event {
            watcher::Event::Init => self.services_list.staged = Some(HashMap::new()),
            watcher::Event::InitApply(object) | watcher::Event::Apply(object) => {
                let key = decode::service_key(&object)?;
                match object.metadata.known.deletion_timestamp {
                    Some(_) => self.being_deleted.insert(key.clone()),
                    None => self.being_deleted.remove(&key),
                };
                match object.metadata.known.annotations.as_ref().and_then(|all| all.get(IMPORT_ANNOTATION)) {
                    Some(import) => self.requested_imports.insert(key.clone(), import.clone()),
                    None => self.requested_imports.remove(&key),
                };
                let conditions = service_conditions::decode(&object);
                let has_new_conditions = *conditions != *self.conditions(&key);
                if conditions.is_empty() {
                    self.conditions.remove(&key);
                } else {
                    self.conditions.insert(key.clone(), conditions);
                }
                match decode::service(&object) {
                    Ok(service) if has_new_conditions && self.has_same_service(&service) => {
                        self.put_service(service);
                        self.with_new_conditions.insert(key);
                    }
                    Ok(service) => return Ok(self.service_is(service)),
                    Err(malformed) => {
                        self.services_list.mentioned(key);
                        return Err(malformed);
                    }
                }
            }
            watcher::Event::Delete(object) => return Ok(self.service_is_gone(decode::service_key(&object)?)),
            watcher::Event::InitDone => return Ok(self.services_listed()),
        }
        Ok(BTreeSet::new())
    }

    /// Whether the store has this Service in another version, and no list is being staged.
    fn has_same_service(&self, service: &Service) -> bool {
        let is_same = |stored: &Service| {
            *stored == Service { resource_version: stored.resource_version.clone(), ..service.clone() }
        };
        self.services_list.staged.is_none() && self.service(&service.key).is_some_and(is_same)
    }

    fn slice_event(&mut self, event: watcher::Event<SliceObject>) -> Result<BTreeSet<ServiceKey>, Malformed> {
        match event {
            watcher::Event::Init => self.slices_list.staged = Some(HashMap::new()),
            watcher::Event::InitApply(object) | watcher::Event::Apply(object) => {
                let name = decode::slice_name(&object)?;
                let mut pods = Vec::new();
                match decode::slice_with_pods(&object, &mut pods) {
                    Ok(Some((service, slice))) => {
                        let origin = origin(Kind::EndpointSlice, &object.metadata);
                        return Ok(self.slice_is(
                            name,
                            service,
                            StoredSlice { slice, pods: pods.into(), origin },
                        ));
                    }
                    Ok(None) => return Ok(self.slice_is_gone(&name)),
                    Err(malformed) => {
                        self.slices_list.mentioned(name);
                        return Err(malformed);
                    }
                }
            }
            watcher::Event::Delete(object) => return Ok(self.slice_is_gone(&decode::slice_name(&object)?)),
            watcher::Event::InitDone => return Ok(self.slices_listed()),
        }
        Ok(BTreeSet::new())
    }

    /// Returns the nodes if they are members, and Services with node ports, since no others can be reached at nodes.
    fn node_event(
        &mut self,
        event: watcher::Event<NodeObject>,
    ) -> Result<(Option<MemberSource>, BTreeSet<ServiceKey>), Malformed> {
        let was_synced = self.is_synced();
        if !self.nodes.as_mut().map_or(Ok(false), |nodes| nodes.observe(event))? {
            return Ok((None, BTreeSet::new()));
        }
        let has_node_ports = |service: &&Service| service.ports.iter().any(|port| port.node_port.is_some());
        let services = match (was_synced, self.is_synced()) {
            (_, false) => BTreeSet::new(),
            (false, true) => self.keys().collect(),
            (true, true) => {
                self.services().filter(has_node_ports).map(|service| service.key.clone()).collect()
            }
        };
        Ok((self.are_nodes_members.then_some(MemberSource::Nodes), services))
    }

    /// Returns the Services that have endpoints of pods that have changed.
    fn pod_event(&mut self, event: watcher::Event<PodObject>) -> Result<BTreeSet<ServiceKey>, Malformed> {
        let was_synced = self.is_synced();
        let annotated = self.annotations.as_mut().map(|pods| pods.observe(&event)).unwrap_or_default();
        let changed = self.pods.as_mut().map_or(Ok(BTreeSet::new()), |pods| pods.observe(event))?;
        let mut services = self.pods_changed(changed);
        if !annotated.is_empty() {
            let has_one = |held: &StoredSlice| held.pods.iter().flatten().any(|pod| annotated.contains(pod));
            let entries = self.entries.iter().filter(|(_, entry)| entry.slices.values().any(has_one));
            services.extend(entries.map(|(key, _)| key.clone()));
        }
        if self.is_synced() && !was_synced {
            Ok(self.entries.keys().cloned().collect())
        } else {
            Ok(services)
        }
    }

    /// Stops treating pods as ready that Kubernetes has not marked ready in time after their gate opened. Call it
    /// regularly. Returns the Services that have changed.
    pub fn expire_gates(&mut self, now: std::time::Duration) -> BTreeSet<ServiceKey> {
        let expired = self.pods.as_mut().map(|pods| pods.expire(now));
        self.pods_changed(expired.unwrap_or_default())
    }

    /// Updates the slices that mention these pods, and returns their Services.
    fn pods_changed(&mut self, changed: BTreeSet<PodId>) -> BTreeSet<ServiceKey> {
        let mut services = BTreeSet::new();
        let Store { pods: Some(pods), not_serving, slices, entries, .. } = self else { return services };
        for pod in changed {
            let mentions = not_serving.range((pod, ServiceKey::new("", ""))..);
            for (_, name) in mentions.take_while(|(mentioned, _)| *mentioned == pod) {
                let Some(service) = slices.get(name) else { continue };
                let held = entries.get_mut(service).and_then(|entry| entry.slices.get_mut(&name.name));
                if let Some(held) = held {
                    held.slice.gate(|pod| pods.is_up(pod));
                    services.insert(service.clone());
                }
            }
        }
        services
    }

    /// Applies a Service. During a list, events of the watch are staged too, since the last event about an object wins.
    fn service_is(&mut self, service: Service) -> BTreeSet<ServiceKey> {
        let before = self.entries.get(&service.key).and_then(|entry| entry.service.as_ref());
        let is_new = before != Some(&service);
        match &mut self.services_list.staged {
            Some(staged) => {
                staged.insert(service.key.clone(), is_new.then_some(service));
                BTreeSet::new()
            }
            None if is_new => BTreeSet::from([self.put_service(service)]),
            None => BTreeSet::new(),
        }
    }

    fn service_is_gone(&mut self, key: ServiceKey) -> BTreeSet<ServiceKey> {
        if let Some(staged) = &mut self.services_list.staged {
            staged.remove(&key);
            return BTreeSet::new();
        }
        self.remove_service(&key);
        BTreeSet::from([key])
    }

    fn services_listed(&mut self) -> BTreeSet<ServiceKey> {
        let mut changed = BTreeSet::new();
        if let Some(staged) = self.services_list.staged.take() {
            let known = self.services().map(|service| &service.key);
            let gone: Vec<_> = known.filter(|key| !staged.contains_key(*key)).cloned().collect();
            gone.iter().for_each(|key| self.remove_service(key));
            changed.extend(gone);
            changed.extend(staged.into_values().flatten().map(|service| self.put_service(service)));
        }
        self.synced(changed, |store| store.services_list.complete_once = true)
    }

    /// Like [`Self::service_is`], for a slice.
    fn slice_is(
        &mut self,
        name: ServiceKey,
        service: ServiceKey,
        mut held: StoredSlice,
    ) -> BTreeSet<ServiceKey> {
        self.gate(&mut held.slice);
        let belonged = self.slices.get(&name) == Some(&service);
        let before = self.entries.get_mut(&service).and_then(|entry| entry.slices.get_mut(&name.name));
        let is_new = match before {
            Some(before) if belonged && before.slice == held.slice && before.pods == held.pods => {
                before.origin = held.origin.clone();
                false
            }
            _ => true,
        };
        match &mut self.slices_list.staged {
            Some(staged) => {
                staged.insert(name, is_new.then_some((service, held)));
                BTreeSet::new()
            }
            None if is_new => self.put_slice(name, service, held).collect(),
            None => BTreeSet::new(),
        }
    }

    fn slice_is_gone(&mut self, name: &ServiceKey) -> BTreeSet<ServiceKey> {
        if let Some(staged) = &mut self.slices_list.staged {
            staged.remove(name);
            return BTreeSet::new();
        }
        self.remove_slice(name).into_iter().collect()
    }

    fn slices_listed(&mut self) -> BTreeSet<ServiceKey> {
        let mut changed = BTreeSet::new();
        if let Some(staged) = self.slices_list.staged.take() {
            let known = self.slices.keys();
            let gone: Vec<_> = known.filter(|name| !staged.contains_key(*name)).cloned().collect();
            changed.extend(gone.iter().filter_map(|name| self.remove_slice(name)));
            for (name, new) in staged {
                if let Some((service, held)) = new {
                    changed.extend(self.put_slice(name, service, held));
                }
            }
        }
        self.synced(changed, |store| store.slices_list.complete_once = true)
    }

    /// Marks a list as complete. When the last of the first lists is complete, every Service must be planned.
    fn synced(
        &mut self,
        changed: BTreeSet<ServiceKey>,
        complete: impl FnOnce(&mut Store),
    ) -> BTreeSet<ServiceKey> {
        let before = self.is_synced();
        complete(self);
        if self.is_synced() && !before { self.entries.keys().cloned().collect() } else { changed }
    }

    fn put_service(&mut self, service: Service) -> ServiceKey {
        let key = service.key.clone();
        self.entries.entry(key.clone()).or_default().service = Some(service);
        key
    }

    fn remove_service(&mut self, key: &ServiceKey) {
        self.being_deleted.remove(key);
        self.requested_imports.remove(key);
        self.conditions.remove(key);
        self.with_new_conditions.remove(key);
        if let Some(entry) = self.entries.get_mut(key) {
            entry.service = None;
        }
        self.forget_if_empty(key);
    }

    /// Marks the endpoints whose pods wait only for the bridge.
    fn gate(&self, slice: &mut Slice) {
        match &self.pods {
            Some(pods) => slice.gate(|pod| pods.is_up(pod)),
            None => slice.not_serving = Box::default(),
        }
    }

    /// Stores a slice. If its label has changed, it is removed from its old Service. Returns the Services that have
    /// changed.
    fn put_slice(
        &mut self,
        name: ServiceKey,
        service: ServiceKey,
        mut held: StoredSlice,
    ) -> impl Iterator<Item = ServiceKey> + use<> {
        // Pods may have changed while the slice was staged.
        self.gate(&mut held.slice);
        let left = match self.slices.get(&name) {
            Some(before) if *before != service => self.remove_slice(&name),
            _ => None,
        };
        let mentions: Vec<_> = held.slice.not_serving.iter().map(|(_, pod)| (*pod, name.clone())).collect();
        let slices = &mut self.entries.entry(service.clone()).or_default().slices;
        let before = slices.insert(name.name.clone(), held);
        self.forget_mentions(&name, before);
        self.not_serving.extend(mentions);
        self.slices.insert(name, service.clone());
        left.into_iter().chain([service])
    }

    fn remove_slice(&mut self, name: &ServiceKey) -> Option<ServiceKey> {
        let service = self.slices.remove(name)?;
        let before = self.entries.get_mut(&service).and_then(|entry| entry.slices.remove(&name.name));
        self.forget_mentions(name, before);
        self.forget_if_empty(&service);
        Some(service)
    }

    fn forget_mentions(&mut self, name: &ServiceKey, before: Option<StoredSlice>) {
        for (_, pod) in before.iter().flat_map(|before| &before.slice.not_serving) {
            self.not_serving.remove(&(*pod, name.clone()));
        }
    }

    fn forget_if_empty(&mut self, key: &ServiceKey) {
        if self.entries.get(key).is_some_and(|entry| entry.service.is_none() && entry.slices.is_empty()) {
            self.entries.remove(key);
        }
    }
}

impl Observation {
    /// The version of the object in this event; `None` for events of a list.
    #[must_use]
    pub fn origin(&self) -> Option<Origin> {
        use watcher::Event::{Apply, Delete};
        match self {
            Observation::Service(Apply(object) | Delete(object)) => {
                Some(origin(Kind::Service, &object.metadata))
            }
            Observation::Slice(Apply(object) | Delete(object)) => {
                Some(origin(Kind::EndpointSlice, &object.metadata))
            }
            Observation::Node(Apply(object) | Delete(object)) => Some(origin(Kind::Node, &object.metadata)),
            Observation::Lease(_, Apply(object) | Delete(object)) => {
                Some(origin(Kind::Lease, &object.metadata))
            }
            _ => None,
        }
    }

    /// The time of the pod or Service change that triggered this EndpointSlice event, in milliseconds since 1970.
    /// Kubernetes records it in whole seconds, and only if there was such a change.
    #[must_use]
    pub fn change_began_ms(&self) -> Option<i64> {
        let Observation::Slice(watcher::Event::Apply(object)) = self else { return None };
        let annotations = object.metadata.known.annotations.as_ref()?;
        let began: jiff::Timestamp = annotations.get(LAST_CHANGE)?.parse().ok()?;
        Some(began.as_millisecond())
    }
}

impl Extra {
    /// Whether nodes are watched.
    #[must_use]
    pub fn watches_nodes(&self) -> bool {
        self.nodes || self.members.contains(&MemberSource::Nodes)
    }

    /// The Leases to watch, by namespace and name.
    pub fn leases(&self) -> impl Iterator<Item = &ServiceKey> {
        self.members.iter().filter_map(|source| match source {
            MemberSource::Lease(name) => Some(name),
            MemberSource::Nodes => None,
        })
    }
}

impl Relisting {
    /// Records an event of watches that started after this value was created. Returns whether all lists are complete.
    pub fn observed(&mut self, observation: &Observation) -> bool {
        match observation {
            Observation::Service(watcher::Event::InitDone) => self.has_services = true,
            Observation::Slice(watcher::Event::InitDone) => self.has_slices = true,
            Observation::Node(watcher::Event::InitDone) | Observation::Forbidden(Optional::Nodes) => {
                self.has_nodes = true;
            }
            _ => {}
        }
        self.has_services && self.has_slices && self.has_nodes
    }
}

fn origin(kind: Kind, Metadata { known, .. }: &Metadata) -> Origin {
    let text = |text: &Option<String>| text.as_deref().unwrap_or_default().into();
    Origin {
        kind,
        name: text(&known.name),
        uid: text(&known.uid),
        resource_version: text(&known.resource_version),
    }
}

impl<T> Listing<T> {
    /// The current list contains a malformed object. Its last known state is kept.
    fn mentioned(&mut self, name: ServiceKey) {
        if let Some(staged) = &mut self.staged {
            staged.insert(name, None);
        }
    }
}

#[cfg(test)]
mod tests;
