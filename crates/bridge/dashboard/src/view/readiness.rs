//! Whether consumers are offered one registration.

use std::collections::{HashMap, HashSet};

use serde::Serialize;
use zoobridge_import::{DubboRules, Route, Routing, RoutingReason, RuleTarget, route};
use zoobridge_model::format::Format;
use zoobridge_model::format::dubbo::routing::ProviderSettings;
use zoobridge_publish::traffic::Weighting;

use super::View;
use crate::registry::{Hidden, Owner, Process, Registers, Registration};
use crate::text::{Clause, Message};

/// Whether consumers are offered a provider.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Offered {
    /// None is.
    No,
    /// The registry does not show it, or does not show whether the provider runs.
    Unknown,
    /// Only some consumers or calls reach it.
    Limited,
    /// All that ask for its version and group are.
    Yes,
}

/// A judgement, and the clause that explains it.
pub(super) type Restriction = (Offered, Clause);

/// The ready providers that a consumer finds beside one provider, including itself.
#[derive(Clone, Copy, Default)]
pub(super) struct Peers {
    exist: bool,
    have_instance: bool,
}

/// How each application has registered at each address.
pub(super) type AddressIndex<'m> = HashSet<(&'m str, &'m str, Registers)>;

impl<'m> View<'m> {
    /// Whether nothing that was read disables a provider.
    pub(super) fn is_ready(&self, name: &str, provider: &Registration) -> bool {
        // The overview asks this for every registration, and most have nothing to evaluate.
        let is_plain =
            self.registry.rules.is_none() && provider.offer.settings == ProviderSettings::default();
        is_plain || self.route(name, provider).routing != Routing::Excluded
    }

    /// Whether an instance that the mapping names has evidently stopped providing an interface for which it has no URL.
    /// Dubbo never removes an application from a mapping.
    pub(super) fn has_left(&self, interface: &str, instance: &Process) -> bool {
        self.also_registers(instance, Registers::Interfaces)
            && !self.registry.directories(interface).iter().any(|directory| directory.hides_providers)
            && !(self.registry.is_published(instance)
                && self
                    .service_index()
                    .instance_interfaces
                    .contains(&(instance.application.as_str(), interface)))
    }

    /// The peers of each provider of a name, by its ID. They have its root, version and group.
    pub(super) fn peers(&self, name: &str) -> HashMap<u64, Peers> {
        let key =
            |provider: &'m Registration| (provider.offer.version.as_str(), provider.offer.group.as_str());
        let mut peers = HashMap::new();
        for directory in self.directories(name) {
            let providers = self.providers_in(name, Some(directory));
            let mut by_key: HashMap<_, Peers> = HashMap::new();
            // The version of such an instance is unknown, so it may be any.
            let mut has_mapped = false;
            for provider in providers.into_iter().filter(|provider| self.is_ready(name, provider)) {
                let found = by_key.entry(key(provider)).or_default();
                found.exist = true;
                found.have_instance |= self.also_registers(&provider.process, Registers::Instance);
                has_mapped |= is_mapped(name, provider);
            }
            for provider in &directory.providers {
                let found = by_key.get(&key(provider)).copied().unwrap_or_default();
                peers
                    .insert(provider.id, Peers { have_instance: found.have_instance || has_mapped, ..found });
            }
        }
        peers
    }

    /// Whether an override, a route or a rule with an unknown effect may reserve some calls for some providers.
    pub(super) fn may_be_routed(&self, name: &str, provider: &Registration) -> bool {
        matches!(provider.offer.caveat, Some(Clause::UnknownRoute | Clause::HiddenOverrides))
            || self.has_unknown_rule(name, provider)
            || self.with_rules(name, provider, |rules, target| rules.router(target).is_some())
    }

    /// The strongest reason why a provider is not simply offered.
    pub(super) fn restriction(
        &self,
        name: &str,
        provider: &Registration,
        peers: Peers,
    ) -> Option<Restriction> {
        let Registration { process, offer, .. } = provider;
        let reason = self.route(name, provider).reason;
        let has_instance = self.also_registers(process, Registers::Instance);
        let routed = reason.map(|reason| match reason {
            RoutingReason::DisabledByOverride if has_instance => {
                (Offered::Unknown, Clause::OnlyInterfaceExcluded)
            }
            // A provider that a rule disables registers again, as disabled.
            RoutingReason::Disabled | RoutingReason::DisabledByOverride | RoutingReason::DisabledByRule
                if offer.is_dubbo() && !peers.exist =>
            {
                (Offered::Unknown, Clause::LastDisabled)
            }
            RoutingReason::Disabled if offer.is_dubbo() => (Offered::No, Clause::Disabled),
            RoutingReason::Disabled => (Offered::No, Clause::OutOfService),
            RoutingReason::DisabledByOverride => (Offered::No, Clause::DisabledByOverride),
            RoutingReason::DisabledByRule => (Offered::No, Clause::DisabledByRule),
            RoutingReason::Tagged => (Offered::Limited, Clause::Tagged),
            RoutingReason::ZeroWeight => (Offered::Limited, Clause::ZeroWeight),
            RoutingReason::AvoidedByRule => (Offered::Limited, Clause::AvoidedByRule),
        });
        let unknown = [
            (!self.is_current()).then_some(Clause::NotCurrent),
            matches!(process.owner, Owner::Nobody | Owner::Unverified).then_some(Clause::Persistent),
            is_mapped(name, provider).then_some(Clause::ByMapping),
            offer.caveat,
            self.has_unknown_rule(name, provider).then_some(Clause::UnknownRule),
        ];
        let unknown = unknown.into_iter().flatten().map(|clause| (Offered::Unknown, clause));
        let without_instance = (offer.format == Format::Dubbo && peers.have_instance && !has_instance)
            .then_some((Offered::Limited, Clause::NoInstance));
        routed.into_iter().chain(unknown).chain(without_instance).min_by_key(|(offered, _)| *offered)
    }

    /// How an imported Service treats a provider, if consumers of the registry treat it differently.
    pub(super) fn import_difference(&self, name: &str, provider: &Registration) -> Option<Message> {
        let Route { routing, imported, .. } = self.route(name, provider);
        let is_imported = imported.is_some_and(|imported| imported != Routing::Excluded);
        match routing {
            _ if self.registry.is_published(&provider.process) => None,
            Routing::Excluded => None,
            _ if !is_imported => Some(Message::ImportedAsUnready),
            _ if provider.process.owner == Owner::Nobody => Some(Message::ImportRefusesPersistent),
            _ if is_mapped(name, provider) => Some(Message::ImportNeedsDubbo3),
            Routing::Tagged | Routing::TaggedAndAvoided => Some(Message::ImportAvoidsTag),
            _ => None,
        }
    }

    /// How a share counts a provider. Its offer has the overrides applied already.
    pub(super) fn weighting(&self, name: &str, provider: &Registration) -> Weighting {
        let own = Weighting {
            is_disabled: provider.offer.settings.is_disabled,
            is_tagged: provider.offer.settings.has_tag,
            ..provider.offer.weighting
        };
        self.with_rules(name, provider, |rules, target| rules.limit(target, &[name], own))
    }

    fn route(&self, name: &str, provider: &Registration) -> Route {
        self.with_rules(name, provider, |rules, target| route(provider.offer.settings, rules, target))
    }

    fn has_unknown_rule(&self, name: &str, provider: &Registration) -> bool {
        provider.offer.is_dubbo() && self.registry.hides(Hidden::Rules)
            || self.with_rules(name, provider, |rules, target| !rules.problems(target).is_empty())
    }

    fn with_rules<T>(
        &self,
        name: &str,
        Registration { process, offer, .. }: &Registration,
        evaluate: impl FnOnce(&DubboRules, &RuleTarget<'_>) -> T,
    ) -> T {
        let rules = self.registry.rules.as_ref().filter(|_| offer.is_dubbo());
        // Without rules, the version and the group do not matter.
        let key = rules.map(|_| format!("{name}:{}:{}", offer.version, offer.group));
        let service = key.as_deref().map_or(name, |key| key.trim_end_matches(':'));
        let target = RuleTarget {
            service: (offer.format == Format::Dubbo).then_some(service),
            application: Some(&process.application),
            host: &process.host,
            port: process.port.unwrap_or(0),
        };
        evaluate(rules.unwrap_or(&DubboRules::default()), &target)
    }

    /// An instance has only one of its process's ports, so for it only the host is compared.
    fn also_registers(&self, process: &Process, what: Registers) -> bool {
        fn key(process: &Process, what: Registers) -> (&str, &str, Registers) {
            let host = process.address.rsplit_once(':').filter(|_| what == Registers::Instance);
            (&process.application, host.map_or(&process.address, |(host, _)| host), what)
        }
        let index = self.addresses.get_or_init(|| {
            self.registry.processes.iter().map(|process| key(process, process.registers)).collect()
        });
        index.contains(&key(process, what))
    }
}

/// Whether this is an instance that is listed for an interface.
fn is_mapped(name: &str, provider: &Registration) -> bool {
    provider.offer.format == Format::Dubbo3 && provider.process.application != name
}
