//! Lists the providers of imported Services, for the verdict. One is missing only if its port has no ready endpoint:
//! refusing some instances is what `addresses` and `ports` are for.

use std::collections::BTreeMap;
use std::sync::Arc;

use zk_wire::ids::{SessionId, Zxid};
use zoobridge_model::format::Format;
use zoobridge_model::verdict::{Cause, Provider, Visibility};
use zoobridge_model::{Known, ServiceKey};

use super::ImportPlanner;
use crate::empty::{EmptyImport, EmptyInterface, EmptySource, IsPublished, RefusedZnode};
use crate::empty_ports::EmptyPorts;
use crate::{Import, ImportReason, Inadmissible, Loss, LossContext, ObservedService, Registry, Source};

/// The most refused znodes that are read for one Service.
const MAX_REFUSED: usize = 32;

impl ImportPlanner {
    /// The existing Services that depend on imports, and have no ready endpoint, or none at the port of a refused
    /// instance, and the expired ones whose instances are refused. None while one side is unknown.
    pub fn empty_imports(&self) -> BTreeMap<ServiceKey, EmptyImport> {
        if self.is_stale || !self.cluster.is_synced() {
            return BTreeMap::new();
        }
        let keys = self.cluster.ours().into_iter();
        let existing = keys.filter_map(|key| Some((key.clone(), self.empty_import(&key)?)));
        // A provider that has paused for longer than `keepFor` still has its callers.
        let is_kept_out = |key: &&ServiceKey| {
            self.refusals.instances_of(key).next().is_some() && self.cluster.service(key).is_none()
        };
        let deleted = self.claims.memory.expired().filter(is_kept_out);
        existing
            .chain(deleted.filter_map(|key| Some((key.clone(), self.with_refused_instances(key)?))))
            .collect()
    }

    fn empty_import(&self, key: &ServiceKey) -> Option<EmptyImport> {
        let served = self.cluster.served_ports(key);
        let is_partly_served = self.cluster.has_ready_endpoints(key);
        // Most Services have one port, and their lookup would copy them.
        if is_partly_served && self.cluster.details(key).ports.len() <= served.len() {
            return None;
        }
        let service = match self.cluster.service(key)? {
            ObservedService::Ours(service) => service,
            ObservedService::Elsewhere(service) if service.is_released() => service,
            _ => return None,
        };
        if service.has_selector || service.is_terminating {
            return None;
        }
        let claims = || self.claims.of(key).iter().chain(self.claims.published(key));
        let own = claims()
            .filter(|(claim, _)| service.source.as_ref().is_none_or(|source| *source == claim.source));
        let ready = own.flat_map(|(_, backends)| backends).filter(|(_, backend)| backend.ready);
        let cause = self
            .refused(key)
            .first()
            .map_or(Cause::NotWritten, |refusal| Cause::NotImported(refusal.to_string()));
        let providers = ready
            .map(|(address, _)| Provider::named(address.to_string(), Visibility::Missing(cause.clone())));
        let mut empty = EmptyImport { providers: providers.collect(), ..self.with_refused_instances(key)? };
        if is_partly_served {
            empty.ports = Some(EmptyPorts::of(&service, self.cluster.details(key), &served)?);
            empty.providers.clear();
            empty.refused.extend(self.with_refused_port(key).take(MAX_REFUSED));
            return (!empty.refused.is_empty()).then_some(empty);
        }
        let Some((index, source)) = self.position(&service.import).zip(service.source) else {
            return Some(empty);
        };
        let registry = &self.registries[index];
        let import @ Import { format, .. } = registry.import();
        let is_read = registry.exists(&source.directory) != Known::Unknown;
        let is_wanted =
            import.wants(format.identity(&source.service)[0]) && source.directory.is_below(&import.root);
        if !is_read {
            let unknown = Visibility::Unknown("cannot be read through the import's root");
            empty.providers.extend([Provider::named(source.directory.to_string(), unknown)]);
        } else if is_wanted
            && *format == Format::Dubbo
            && claims().next().is_none()
            && import.service_of(&source.service) == *key
        {
            empty.interface =
                Some(Box::new(EmptyInterface { import: import.clone(), service: source.service.clone() }));
        }
        empty.source = Some(EmptySource { source, format: *format, is_dropped: is_read && !is_wanted });
        Some(empty)
    }

    /// What is known of a name from its refused instances alone.
    fn with_refused_instances(&self, key: &ServiceKey) -> Option<EmptyImport> {
        let remembered = self.claims.memory.get(key);
        let leftovers_until = remembered.and_then(|name| name.leftovers_until);
        let refused = self.refusals.instances_of(key).take(MAX_REFUSED).map(|(index, path, denied)| {
            let registry = &self.registries[index];
            // Servers do not tell the age of a znode to those who may not read it.
            let created = registry.leaf(path).map(|leaf| leaf.czxid).filter(|czxid| *czxid != Zxid::ZERO);
            RefusedZnode {
                path: path.clone(),
                format: registry.import().format,
                service: denied.service.clone(),
                why: denied.why.clone(),
                is_new: leftovers_until.is_some_and(|last| created.is_none_or(|czxid| czxid.0 > last)),
            }
        });
        Some(EmptyImport {
            ports: None,
            providers: Default::default(),
            refused: refused.collect(),
            source: None,
            interface: None,
            is_published: IsPublished(Arc::clone(self.is_ours.as_ref()?)),
            is_confirmed: remembered.is_some_and(|name| name.is_loss_confirmed),
        })
    }

    /// The instances of a Service that are admitted with only some of their ports.
    fn with_refused_port(&self, key: &ServiceKey) -> impl Iterator<Item = RefusedZnode> {
        let claims = self.claims.of(key).keys().chain(self.claims.published(key).keys());
        claims.flat_map(|claim| {
            let registry = &self.registries[claim.import];
            let Source { directory, service } = &claim.source;
            registry.instances(directory, |_, _| false).filter_map(move |(name, _, instance)| {
                let port = instance.refused_port?;
                Some(RefusedZnode {
                    path: directory.child(name).ok()?,
                    format: registry.import().format,
                    service: service.clone(),
                    why: Inadmissible::Port(port).to_string(),
                    is_new: true,
                })
            })
        })
    }

    /// Records what a later verdict about a Service must know of the time in which it had instances.
    pub(super) fn record_evidence(&mut self, key: &ServiceKey) {
        let Some(remembered) = self.claims.memory.get(key) else { return };
        let leftovers_until = self.leftovers_until(key, remembered.leftovers_until);
        let is_loss_confirmed = remembered.is_loss_confirmed && !self.is_registered(key);
        self.claims.memory.update(key, |name| {
            name.leftovers_until = leftovers_until;
            name.is_loss_confirmed = is_loss_confirmed;
        });
    }

    /// The creation of the last znode that may be no provider, and is older than an admitted instance. It changes only
    /// for such a znode, so that ordinary registrations write no record.
    fn leftovers_until(&self, key: &ServiceKey, before: Option<i64>) -> Option<i64> {
        if !self.import_of(key).is_some_and(|index| self.registries[index].is_known()) {
            return before;
        }
        let doubtful = self.refusals.instances_of(key).filter_map(|(index, path, denied)| {
            let leaf = self.registries[index].leaf(path)?;
            let is_opaque = matches!(denied.reason, ImportReason::Unreadable | ImportReason::NotPermitted);
            (is_opaque || leaf.owner == SessionId::NONE).then_some(leaf.czxid.0)
        });
        let last = before.unwrap_or(0);
        let doubtful = Vec::from_iter(doubtful.filter(|czxid| *czxid > last));
        if doubtful.is_empty() {
            return Some(last);
        }
        let claims = self.claims.of(key).keys().chain(self.claims.published(key).keys());
        let instances = claims
            .flat_map(|claim| self.registries[claim.import].instances(&claim.source.directory, |_, _| false));
        let newest = instances.map(|(_, leaf, _)| leaf.czxid.0).max();
        // Nobody has seen a Service that is found empty without a record lose its instances.
        let newest = newest.unwrap_or(if before.is_none() { i64::MAX } else { last });
        Some(doubtful.into_iter().filter(|czxid| *czxid < newest).max().unwrap_or(last))
    }

    /// Records the Services that a confirmed change of their import is about to empty. Call it before they are planned.
    pub(super) fn record_confirmed_losses(&mut self) {
        for import in std::mem::take(&mut self.confirmed_imports) {
            if !self.position(&import).map(|index| &self.registries[index]).is_none_or(Registry::is_known) {
                self.confirmed_imports.insert(import);
                continue;
            }
            let context = LossContext {
                claims: &self.claims,
                registries: &self.registries,
                is_elsewhere: &|import| self.cluster.joins_elsewhere(import).is_some(),
                is_inherited: &|_| false,
            };
            let is_lost = |key: &&ServiceKey| {
                let loss = Loss::of(key, &self.cluster.state(key), &context);
                loss.is_empty && loss.is_excluded
            };
            for key in Vec::from_iter(self.cluster.of_import(&import).filter(is_lost).cloned()) {
                self.claims.memory.update(&key, |name| name.is_loss_confirmed = true);
            }
        }
    }

    /// Whether a Service is imported from a directory that the last complete read could not list.
    pub(super) fn has_unreadable_source(&self) -> bool {
        let mut unreadable = self.registries.iter().flat_map(Registry::unreadable);
        unreadable.any(|directory| self.cluster.of_directory(directory).next().is_some())
    }
}
