//! A cache of the cluster's state: all Services, and the EndpointSlices and `Endpoints` that we have written.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use super::config::Import;
use super::event::{CachedService, ClusterEvent, ObjectEvent, WatchedObject};
use super::state::{ObservedEndpoints, ObservedService, ObservedSlice, OurService, State, Version};
use crate::model::{ServiceKey, ZnodePath};

/// The state of the cluster, as far as the watches have reported it.
pub struct Cluster {
    /// The imports of other ensembles, and whether they have `join` set.
    elsewhere: Arc<BTreeMap<String, bool>>,
    services: Cache<CachedService>,
    imported: ImportedIndex,
    virtual_ips: VirtualIps,
    slices: Cache<(ServiceKey, ObservedSlice)>,
    by_service: BTreeMap<ServiceKey, BTreeSet<ServiceKey>>,
    /// The number of endpoints in our slices.
    members: usize,
    endpoints: BTreeMap<String, Cache<ObservedEndpoints>>,
}

/// The Services that we have written.
#[derive(Default)]
struct ImportedIndex {
    /// By the import that they belong to.
    of_import: BTreeMap<String, BTreeSet<ServiceKey>>,
    /// By the directory that they are imported from.
    of_directory: BTreeMap<ZnodePath, BTreeSet<ServiceKey>>,
}

/// The virtual addresses of Services. Only kube-proxy handles them, so they cannot be endpoints.
#[derive(Default)]
struct VirtualIps {
    by_service: HashMap<ServiceKey, Vec<IpAddr>>,
    addresses: HashSet<IpAddr>,
}

/// Objects of one kind, by namespace and name.
struct Cache<T> {
    objects: HashMap<ServiceKey, (Version, T)>,
    /// The objects of a list that is not complete yet, and the responses to our writes since it began.
    staged: Option<HashMap<ServiceKey, (Version, T)>>,
    /// The uids of deleted objects. A late response to a write must not bring them back.
    deleted: HashSet<Arc<str>>,
    is_complete: bool,
}

/// The names of objects that have changed, each with its previous state.
type Changed<T> = Vec<(ServiceKey, Option<T>)>;

impl<T> Default for Cache<T> {
    fn default() -> Self {
        Cache { objects: HashMap::new(), staged: None, deleted: HashSet::new(), is_complete: false }
    }
}

/// The namespaces in which imports write `Endpoints`.
pub fn endpoints_namespaces(imports: &[Import]) -> BTreeSet<String> {
    let imports = imports.iter().filter(|import| import.endpoints);
    imports.filter_map(|import| import.namespace.fixed()).map(str::to_owned).collect()
}

impl Cluster {
    /// An empty cache. `elsewhere` has the imports of other ensembles, and whether they have `join` set.
    pub fn new(elsewhere: Arc<BTreeMap<String, bool>>, imports: &[Import]) -> Self {
        Cluster {
            elsewhere,
            services: Cache::default(),
            imported: ImportedIndex::default(),
            virtual_ips: VirtualIps::default(),
            slices: Cache::default(),
            by_service: BTreeMap::new(),
            members: 0,
            endpoints: endpoints_namespaces(imports)
                .into_iter()
                .map(|name| (name, Cache::default()))
                .collect(),
        }
    }

    /// Whether every watch has completed a list. Before that, no object is known to be absent.
    pub(super) fn is_synced(&self) -> bool {
        self.services.is_complete
            && self.slices.is_complete
            && self.endpoints.values().all(|cache| cache.is_complete)
    }

    pub(super) fn is_listing(&self) -> bool {
        self.services.staged.is_some()
            || self.slices.staged.is_some()
            || self.endpoints.values().any(|cache| cache.staged.is_some())
    }

    /// Nothing counts as known until every watch has completed another list.
    pub(super) fn invalidate(&mut self) {
        self.services.is_complete = false;
        self.slices.is_complete = false;
        self.endpoints.values_mut().for_each(|cache| cache.is_complete = false);
    }

    /// Processes an observation. Returns the Services that may have changed.
    pub fn observe(&mut self, event: ClusterEvent) -> BTreeSet<ServiceKey> {
        self.update(event, false)
    }

    fn update(&mut self, event: ClusterEvent, is_answer: bool) -> BTreeSet<ServiceKey> {
        match event {
            ClusterEvent::Service(event) => {
                if !is_answer {
                    self.virtual_ips.observe(&event);
                }
                let changed = self.services.observe(event, is_answer);
                for (name, before) in &changed {
                    let now = self.services.get(name).map(|now| &now.observed);
                    self.imported.change(name, before.as_ref().map(|before| &before.observed), now);
                }
                names(changed)
            }
            ClusterEvent::Slice(event) => {
                let changed = self.slices.observe(event, is_answer);
                self.index(changed)
            }
            ClusterEvent::Endpoints(namespace, event) => match self.endpoints.get_mut(&namespace) {
                Some(cache) => names(cache.observe(event, is_answer)),
                None => BTreeSet::new(),
            },
        }
    }

    /// Updates the index for changed slices. Returns their previous and current Services.
    fn index(&mut self, slices: Changed<(ServiceKey, ObservedSlice)>) -> BTreeSet<ServiceKey> {
        let mut changed = BTreeSet::new();
        let members = |slice: &ObservedSlice| slice.members.as_ref().map_or(0, BTreeMap::len);
        for (name, before) in slices {
            if let Some((service, slice)) = before {
                self.members -= members(&slice);
                remove(&mut self.by_service, &service, &name);
                changed.insert(service);
            }
            if let Some((service, slice)) = self.slices.get(&name) {
                self.members += members(slice);
                self.by_service.entry(service.clone()).or_default().insert(name);
                changed.insert(service.clone());
            }
        }
        changed
    }

    /// Processes the response to one of our own writes. The watch reports the same later.
    pub fn answered(&mut self, event: ClusterEvent) -> BTreeSet<ServiceKey> {
        self.update(event, true)
    }

    /// All objects under a Service's name.
    pub fn state(&self, key: &ServiceKey) -> State {
        let names = self.by_service.get(key).into_iter().flatten();
        let slices = names.filter_map(|name| {
            let (_, slice) = self.slices.get(name)?;
            Some((name.name.to_string(), slice.clone()))
        });
        let endpoints = self.endpoints.get(&*key.namespace);
        State {
            service: self.service(key),
            slices: slices.collect(),
            endpoints: endpoints.and_then(|cache| cache.get(key).cloned()),
        }
    }

    /// A foreign Service counts as released if it owns one of our slices, or asks for an import.
    pub fn service(&self, key: &ServiceKey) -> Option<ObservedService> {
        let CachedService { observed, ports, requested_import, has_selector, is_terminating, .. } =
            self.services.get(key)?;
        let ObservedService::Foreign(version) = observed else { return Some(observed.clone()) };
        let mut slices =
            self.by_service.get(key).into_iter().flatten().filter_map(|name| self.slices.get(name));
        if requested_import.is_none()
            && !slices.any(|(_, slice)| slice.service_uid.as_ref() == Some(&version.uid))
        {
            return Some(observed.clone());
        }
        Some(ObservedService::Elsewhere(OurService {
            has_selector: *has_selector,
            is_terminating: *is_terminating,
            ..OurService::released(version.clone(), ports.clone(), requested_import.clone())
        }))
    }

    /// Whether a Service of this name has a selector.
    pub fn has_selector(&self, key: &ServiceKey) -> bool {
        self.services.get(key).is_some_and(|service| service.has_selector)
    }

    /// All Services that we have written, and those for which we have written slices.
    pub(super) fn ours(&self) -> BTreeSet<ServiceKey> {
        let ours = self.imported.of_import.values().flatten();
        ours.chain(self.by_service.keys()).cloned().collect()
    }

    /// The number of Services that we have written.
    pub(super) fn services(&self) -> usize {
        self.imported.of_import.values().map(BTreeSet::len).sum()
    }

    /// The number of endpoints in our slices.
    pub(super) fn endpoints(&self) -> usize {
        self.members
    }

    /// Whether one of our slices has an endpoint of this Service.
    pub(super) fn has_endpoints(&self, key: &ServiceKey) -> bool {
        let mut names = self.by_service.get(key).into_iter().flatten();
        let has = |name| self.slices.get(name)?.1.members.as_ref().map(|members| !members.is_empty());
        names.any(|name| has(name) == Some(true))
    }

    /// The import that a Service belongs to, if it is ours.
    pub(super) fn import_of(&self, key: &ServiceKey) -> Option<&str> {
        match self.services.get(key).map(|service| &service.observed) {
            Some(ObservedService::Ours(ours)) => Some(&ours.import),
            _ => None,
        }
    }

    /// Whether an import of another ensemble has `join` set; `None` if no other ensemble has such an import.
    pub(super) fn joins_elsewhere(&self, import: &str) -> Option<bool> {
        self.elsewhere.get(import).copied()
    }

    /// The Services that we import from this directory.
    pub(super) fn of_directory(&self, directory: &ZnodePath) -> impl Iterator<Item = &ServiceKey> {
        self.imported.of_directory.get(directory).into_iter().flatten()
    }

    /// Whether a Service of this name exists, no matter who created it.
    pub(super) fn has_service(&self, key: &ServiceKey) -> bool {
        self.services.objects.contains_key(key)
    }

    /// Whether this is the virtual address of any Service.
    pub fn is_virtual(&self, ip: IpAddr) -> bool {
        self.virtual_ips.addresses.contains(&ip)
    }

    /// The number of Services that an import has.
    pub(super) fn count(&self, import: &Import) -> usize {
        self.imported.of_import.get(&import.name).map_or(0, BTreeSet::len)
    }

    pub(super) fn of_import(&self, import: &str) -> impl Iterator<Item = &ServiceKey> + use<'_> {
        self.imported.of_import.get(import).into_iter().flatten()
    }

    /// Whether this import created the Service.
    pub(super) fn is_of(&self, key: &ServiceKey, import: &Import) -> bool {
        self.import_of(key) == Some(&import.name)
    }

    /// Forgets the deleted uids. Call it when no write is in flight, so that no response can arrive late.
    pub(super) fn forget_deleted(&mut self) {
        self.services.deleted.clear();
        self.slices.deleted.clear();
        self.endpoints.values_mut().for_each(|cache| cache.deleted.clear());
    }
}

impl ImportedIndex {
    /// Updates the index for a changed Service.
    fn change(&mut self, name: &ServiceKey, before: Option<&ObservedService>, now: Option<&ObservedService>) {
        let ours = |service: Option<&ObservedService>| match service {
            Some(ObservedService::Ours(ours)) => {
                Some((ours.import.clone(), ours.source.as_ref().map(|source| source.directory.clone())))
            }
            _ => None,
        };
        let before = ours(before);
        let now = ours(now);
        if before == now {
            return;
        }
        if let Some((import, directory)) = before {
            remove(&mut self.of_import, &import, name);
            if let Some(directory) = directory {
                remove(&mut self.of_directory, &directory, name);
            }
        }
        if let Some((import, directory)) = now {
            self.of_import.entry(import).or_default().insert(name.clone());
            if let Some(directory) = directory {
                self.of_directory.entry(directory).or_default().insert(name.clone());
            }
        }
    }
}

/// Removes a name from the set of `key`, and the set when it is empty.
fn remove<K: Ord>(sets: &mut BTreeMap<K, BTreeSet<ServiceKey>>, key: &K, name: &ServiceKey) {
    if let Some(names) = sets.get_mut(key) {
        names.remove(name);
        if names.is_empty() {
            sets.remove(key);
        }
    }
}

fn names<T>(changed: Changed<T>) -> BTreeSet<ServiceKey> {
    changed.into_iter().map(|(name, _)| name).collect()
}

impl VirtualIps {
    /// Keeps the addresses up to date. Services that were deleted during a gap of the watch are removed at the
    /// end of the next list.
    fn observe(&mut self, event: &ObjectEvent<CachedService>) {
        match event {
            ObjectEvent::Init => self.by_service.clear(),
            ObjectEvent::InitApply(service) | ObjectEvent::Apply(service) => {
                let ips =
                    service.content.as_ref().map(|content| content.cluster_ips.clone()).unwrap_or_default();
                self.addresses.extend(&ips);
                let before = self.by_service.insert(service.name.clone(), ips.clone()).unwrap_or_default();
                for ip in before.iter().filter(|ip| !ips.contains(ip)) {
                    self.addresses.remove(ip);
                }
            }
            ObjectEvent::Delete(service) => {
                for ip in self.by_service.remove(&service.name).unwrap_or_default() {
                    self.addresses.remove(&ip);
                }
            }
            ObjectEvent::InitDone => {
                self.addresses = self.by_service.values().flatten().copied().collect();
            }
        }
    }
}

impl<T: PartialEq + Clone> Cache<T> {
    fn get(&self, name: &ServiceKey) -> Option<&T> {
        self.objects.get(name).map(|(_, object)| object)
    }

    /// Processes an event and returns the changed objects. Objects without content are ignored.
    ///
    /// A list replaces everything that was known before it began, even newer versions: a restore of etcd rolls objects
    /// back.
    fn observe(&mut self, event: ObjectEvent<T>, is_answer: bool) -> Changed<T> {
        match event {
            ObjectEvent::Init => {
                self.staged = Some(HashMap::new());
                Vec::new()
            }
            ObjectEvent::InitApply(WatchedObject { name, version, content }) => {
                self.deleted.remove(&version.uid);
                let staged = self.staged.get_or_insert_default();
                if staged.get(&name).is_none_or(|(written, _)| !is_older(&version, written)) {
                    match content {
                        Some(object) => staged.insert(name, (version, object)),
                        None => staged.remove(&name),
                    };
                }
                Vec::new()
            }
            ObjectEvent::Apply(WatchedObject { name, version, content }) => {
                if is_answer && self.deleted.contains(&version.uid) {
                    return Vec::new();
                }
                let now = content.map(|object| (version.clone(), object));
                if let Some((staged, now)) = self.staged.as_mut().zip(now.as_ref())
                    && staged.get(&name).is_none_or(|(listed, _)| !is_older(&version, listed))
                {
                    staged.insert(name.clone(), now.clone());
                }
                let before = self.objects.get(&name);
                // The watch may report an older state after the response to our write.
                if before.is_some_and(|(known, _)| is_older(&version, known)) {
                    return Vec::new();
                }
                // If nothing has changed, no new plan is needed.
                if before == now.as_ref() {
                    return Vec::new();
                }
                let before = match now {
                    Some(now) => self.objects.insert(name.clone(), now),
                    None => self.objects.remove(&name),
                };
                vec![(name, before.map(|(_, object)| object))]
            }
            ObjectEvent::Delete(WatchedObject { name, version, .. }) => {
                self.deleted.insert(version.uid.clone());
                if let Some(staged) = &mut self.staged {
                    staged.remove(&name);
                    return Vec::new();
                }
                // A new object may have the same name already.
                let is_same_object =
                    self.objects.get(&name).is_some_and(|(known, _)| known.uid == version.uid);
                let before = if is_same_object {
                    self.objects.remove(&name)
                } else {
                    self.objects.get(&name).cloned()
                };
                // It must be planned again even if it was not known: the response to its creation may still be in
                // flight.
                vec![(name, before.map(|(_, object)| object))]
            }
            ObjectEvent::InitDone => {
                let now = self.staged.take().unwrap_or_default();
                let live_uids: HashSet<_> = now.values().map(|(version, _)| &version.uid).collect();
                let uids = self.objects.values().map(|(version, _)| version.uid.clone());
                self.deleted.extend(uids.filter(|uid| !live_uids.contains(uid)).collect::<Vec<_>>());
                let mut before = std::mem::replace(&mut self.objects, now);
                self.is_complete = true;
                let mut changed = Vec::new();
                for (name, now) in &self.objects {
                    let before = before.remove(name);
                    if before.as_ref() != Some(now) {
                        changed.push((name.clone(), before.map(|(_, object)| object)));
                    }
                }
                changed.extend(before.into_iter().map(|(name, (_, object))| (name, Some(object))));
                changed
            }
        }
    }
}

/// Compares two versions of the same object. Resource versions are increasing numbers.
fn is_older(version: &Version, than: &Version) -> bool {
    let number = |version: &Version| version.resource_version.parse::<u64>().ok();
    version.uid == than.uid && number(version) < number(than)
}
