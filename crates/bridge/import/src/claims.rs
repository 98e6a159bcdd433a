//! Which registered services claim which Service.

use std::collections::{BTreeMap, BTreeSet};

use litemap::LiteMap;
use zk_wire::ids::SessionId;
use zoobridge_model::{ServiceKey, ZnodePath};

use super::Import;
use super::instance::{Backends, Source};
use super::memory::Memory;
use super::registry::Registry;
use super::resolved::Unresolved;
use super::state::OurService;

/// A registered service of one import. Claims are ordered by their import's position in the configuration.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    /// The import's position in the configuration.
    pub import: usize,
    /// The registered service.
    pub source: Source,
}

/// All claims, by Service.
#[derive(Debug, Default)]
pub struct Claims {
    /// The instances that other clients have registered.
    foreign: Table,
    /// The pods that this bridge publishes. They join a Service, but compete for none.
    published: Table,
    /// The directories with published pods whose name their import lists.
    listed: BTreeSet<(usize, ZnodePath)>,
    /// The names that have had a Service.
    pub(super) memory: Memory,
    /// Instances without known addresses, by the Service that they belong to.
    unresolved: BTreeMap<ServiceKey, BTreeMap<Claim, Unresolved>>,
    /// The special cases in each directory that has any.
    special_cases: BTreeMap<(usize, ZnodePath), SpecialCases>,
}

/// Endpoints by Service and source. Most have one source, for which a tree would allocate room for eleven.
#[derive(Debug, Default)]
struct Table {
    by_service: BTreeMap<ServiceKey, LiteMap<Claim, Backends>>,
    by_directory: BTreeMap<(usize, ZnodePath), Box<[Source]>>,
}

/// The special cases in one directory, by the names of registered services.
#[derive(Debug, Default)]
struct SpecialCases {
    unresolved: BTreeSet<String>,
    /// Services with an instance that the import refuses.
    refused: BTreeSet<String>,
    /// Instances by the other name that release 0.1 gave their service, with one of the current names.
    former: BTreeMap<String, (String, Backends)>,
}

impl Claims {
    /// The claims for one Service.
    #[must_use]
    pub fn of(&self, key: &ServiceKey) -> &LiteMap<Claim, Backends> {
        self.foreign.of(key)
    }

    /// The pods that this bridge publishes under the name of a Service.
    #[must_use]
    pub fn published(&self, key: &ServiceKey) -> &LiteMap<Claim, Backends> {
        self.published.of(key)
    }

    /// The same for a Service that represents `holder`, which may have another name by now.
    pub(super) fn published_for<'c>(
        &'c self,
        key: &ServiceKey,
        holder: &Claim,
        import: &Import,
    ) -> impl Iterator<Item = (&'c Claim, &'c Backends)> + use<'c> {
        let name = import.service_of(&holder.source.service);
        let renamed = self.published(&name).iter().find(|(claim, _)| *claim == holder && name != *key);
        self.published(key).iter().chain(renamed)
    }

    /// The claim for which a missing Service is created. Published pods count only if their import lists the name, or
    /// if it has had a Service before.
    #[must_use]
    pub fn first(&self, key: &ServiceKey) -> Option<(&Claim, &Backends)> {
        let is_called = |claim: &Claim| {
            self.listed.contains(&(claim.import, claim.source.directory.clone()))
                || self.memory.recall(key, &claim.source).is_some()
        };
        self.of(key).iter().chain(self.published(key).iter().filter(|(claim, _)| is_called(claim))).next()
    }

    /// All Services that are created if they are missing.
    pub fn wanted(&self) -> impl Iterator<Item = &ServiceKey> {
        self.keys().chain(self.published.by_service.keys().filter(|key| self.first(key).is_some()))
    }

    /// All Services with at least one claim.
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &ServiceKey> {
        self.foreign.by_service.keys()
    }

    /// The Services that the instances of a directory claim.
    pub(crate) fn of_directory(
        &self,
        import: usize,
        registry: &Registry,
        directory: &ZnodePath,
    ) -> Vec<ServiceKey> {
        let sources = self.foreign.by_directory.get(&(import, directory.clone())).into_iter().flatten();
        sources.map(|source| registry.import().service_of(&source.service)).collect()
    }

    /// The instances of a Service whose addresses are not known.
    pub(super) fn unresolved(&self, key: &ServiceKey) -> impl Iterator<Item = &Unresolved> + use<'_> {
        self.unresolved.get(key).into_iter().flat_map(BTreeMap::values)
    }

    /// Whether a source has instances whose addresses are not known.
    pub(super) fn is_unresolved(&self, key: &ServiceKey, claim: &Claim) -> bool {
        self.unresolved.get(key).is_some_and(|all| all.contains_key(claim))
    }

    pub(super) fn has_refused(&self, import: usize, source: &Source) -> bool {
        let special_cases = self.special_cases.get(&(import, source.directory.clone()));
        special_cases.is_some_and(|special_cases| special_cases.refused.contains(&source.service))
    }

    /// The Service that the instances of `ours` claim now, and these instances. That is another Service if the names of the
    /// import have changed, or if release 0.1 made `ours` for Dubbo providers with `default.version` or `default.group`.
    pub fn renamed(
        &self,
        index: usize,
        import: &Import,
        ours: &OurService,
    ) -> Option<(ServiceKey, &Backends)> {
        let source = ours.source.as_ref()?;
        let key = import.service_of(&source.service);
        if let Some(backends) = self.of(&key).get(&Claim { import: index, source: source.clone() }) {
            return Some((key, backends));
        }
        // Services of later releases ask for all families. They never had providers of another version or group.
        let special_cases =
            self.special_cases.get(&(index, source.directory.clone())).filter(|_| !ours.has_all_families)?;
        let (service, backends) = special_cases.former.get(&source.service)?;
        Some((import.service_of(service), backends))
    }

    /// Updates the claims of a directory. Returns the Services whose claims have changed.
    pub fn update(
        &mut self,
        import: usize,
        registry: &Registry,
        directory: &ZnodePath,
        ours: impl Fn(&ZnodePath, SessionId) -> bool,
    ) -> BTreeSet<ServiceKey> {
        let mut changed = self.update_special_cases(import, registry, directory, &ours);
        changed.extend(self.foreign.replace(import, registry, directory, registry.sources(directory, &ours)));
        changed
    }

    /// Updates the published pods of a directory. Returns the Services whose pods have changed.
    pub(crate) fn update_published(
        &mut self,
        import: usize,
        registry: &Registry,
        directory: &ZnodePath,
        is_published: impl Fn(&ZnodePath, SessionId) -> bool,
    ) -> BTreeSet<ServiceKey> {
        if registry.import().election || failpoints::is_active("skips-published-pods") {
            return BTreeSet::new();
        }
        let now = registry.sources(directory, |path, session| !is_published(path, session));
        if !now.is_empty() && registry.is_listed(directory) {
            self.listed.insert((import, directory.clone()));
        } else {
            self.listed.remove(&(import, directory.clone()));
        }
        self.published.replace(import, registry, directory, now)
    }

    /// Updates the special cases of a directory. Returns the Services that have or had unresolved instances there.
    fn update_special_cases(
        &mut self,
        import: usize,
        registry: &Registry,
        directory: &ZnodePath,
        ours: impl Fn(&ZnodePath, SessionId) -> bool,
    ) -> BTreeSet<ServiceKey> {
        let place = (import, directory.clone());
        let claim = |service| Claim { import, source: Source { directory: directory.clone(), service } };
        let mut changed = BTreeSet::new();
        for service in self.special_cases.remove(&place).unwrap_or_default().unresolved {
            let key = registry.import().service_of(&service);
            if let Some(all) = self.unresolved.get_mut(&key) {
                all.remove(&claim(service));
                if all.is_empty() {
                    self.unresolved.remove(&key);
                }
            }
            changed.insert(key);
        }
        let mut special_cases = SpecialCases {
            unresolved: BTreeSet::new(),
            refused: registry.denied(directory, &ours).map(|(_, denied)| denied.service.clone()).collect(),
            former: registry.former_sources(directory, &ours),
        };
        for (service, unresolved) in registry.unresolved(directory) {
            let key = registry.import().service_of(service);
            self.unresolved.entry(key.clone()).or_default().insert(claim(service.to_owned()), unresolved);
            special_cases.unresolved.insert(service.to_owned());
            changed.insert(key);
        }
        if !(special_cases.unresolved.is_empty()
            && special_cases.refused.is_empty()
            && special_cases.former.is_empty())
        {
            self.special_cases.insert(place, special_cases);
        }
        changed
    }
}

impl Table {
    fn of(&self, key: &ServiceKey) -> &LiteMap<Claim, Backends> {
        static NONE: LiteMap<Claim, Backends> = LiteMap::new_vec();
        self.by_service.get(key).unwrap_or(&NONE)
    }

    /// Replaces the endpoints of a directory. Returns the Services whose endpoints have changed.
    fn replace(
        &mut self,
        import: usize,
        registry: &Registry,
        directory: &ZnodePath,
        now: BTreeMap<Source, Backends>,
    ) -> BTreeSet<ServiceKey> {
        let key = |source: &Source| registry.import().service_of(&source.service);
        let mut changed = BTreeSet::new();
        let place = (import, directory.clone());
        let before = self.by_directory.remove(&place).unwrap_or_default();
        for source in before.iter().filter(|source| !now.contains_key(*source)) {
            let key = key(source);
            if let Some(claims) = self.by_service.get_mut(&key) {
                claims.remove(&Claim { import, source: source.clone() });
                if claims.is_empty() {
                    self.by_service.remove(&key);
                }
            }
            changed.insert(key);
        }
        if !now.is_empty() {
            self.by_directory.insert(place, now.keys().cloned().collect());
        }
        for (source, backends) in now {
            let key = key(&source);
            let claims = self.by_service.entry(key.clone()).or_insert_with(|| LiteMap::with_capacity(1));
            let before = claims.insert(Claim { import, source }, backends.clone());
            if before != Some(backends) {
                changed.insert(key);
            }
        }
        changed
    }
}
