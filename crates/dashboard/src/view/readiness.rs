//! Whether consumers are offered one registration.

use std::collections::{HashMap, HashSet};

use serde::Serialize;
use zoobridge_core::format::Format;
use zoobridge_core::format::dubbo_routing::ProviderSettings;
use zoobridge_core::import::{DubboRules, Route, Routing, RoutingReason, RuleTarget, route};

use super::View;
use crate::registry::{Hidden, Owner, Process, Registers, Registration};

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
pub(super) type Restriction = (Offered, &'static str);

/// The versions and groups of a name that have a ready provider, and whether one of those also has an instance.
pub(super) type Peers<'m> = HashMap<(&'m str, &'m str), bool>;

/// How each application has registered at each address.
pub(super) type AddressIndex<'m> = HashSet<(&'m str, &'m str, Registers)>;

pub(super) const OTHER_KEY: Restriction = (Offered::No, "it has another version or group");
pub(super) const OTHER_INTERFACES: Restriction =
    (Offered::No, "the mapping still names its application, but it registers only other interfaces");
const BY_MAPPING: &str = "it is found by the mapping, which does not show whether it still provides this interface, or in which version";
const PERSISTENT: &str = "its znode is persistent, so it stays if the provider stops";
const LAST_DISABLED: &str =
    "all providers are disabled, and running consumers may keep calling the last ones";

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

    pub(super) fn peers(&self, name: &str) -> Peers<'m> {
        let mut peers = Peers::new();
        for provider in self.providers(name).into_iter().filter(|provider| self.is_ready(name, provider)) {
            let key = (provider.offer.version.as_str(), provider.offer.group.as_str());
            *peers.entry(key).or_default() |= self.also_registers(&provider.process, Registers::Instance);
        }
        peers
    }

    /// The strongest reason why a provider is not simply offered.
    pub(super) fn restriction(
        &self,
        name: &str,
        provider: &Registration,
        peers: &Peers<'_>,
    ) -> Option<Restriction> {
        let Registration { process, offer, .. } = provider;
        let reason = self.route(name, provider).reason;
        let has_instance = self.also_registers(process, Registers::Instance);
        let peer_has_instance = peers.get(&(offer.version.as_str(), offer.group.as_str())).copied();
        // The version of a provider that registers only its instance is unknown, so it may be this one.
        let prefers_others = peer_has_instance == Some(true) || peers.get(&("", "")) == Some(&true);
        let routed = reason.map(|reason| match reason {
            RoutingReason::DisabledByOverride | RoutingReason::ExcludedByRoute if has_instance => (
                Offered::Unknown,
                "an override or a route excludes its interface, but consumers of its instance may call it",
            ),
            // A provider that a rule disables registers again, as disabled.
            RoutingReason::Disabled | RoutingReason::DisabledByOverride | RoutingReason::DisabledByRule
                if offer.is_dubbo() && peer_has_instance.is_none() =>
            {
                (Offered::Unknown, LAST_DISABLED)
            }
            RoutingReason::Disabled => {
                (Offered::No, "its registration is disabled, out of service, or has weight 0")
            }
            RoutingReason::DisabledByOverride => (Offered::No, "a Dubbo override disables it"),
            RoutingReason::DisabledByRule => (Offered::No, "a Dubbo rule disables it"),
            RoutingReason::ExcludedByRoute => (Offered::No, "a Dubbo route excludes its host"),
            RoutingReason::Tagged => (Offered::Limited, "it has a tag, so only calls with that tag reach it"),
            RoutingReason::ZeroWeight => {
                (Offered::Limited, "it has weight 0, so other providers are called first")
            }
            RoutingReason::AvoidedByRule => {
                (Offered::Limited, "a Dubbo rule sends calls to other providers first")
            }
        });
        let unknown = [
            (!self.is_current()).then_some("the registry has not been read completely"),
            matches!(process.owner, Owner::Nobody | Owner::Unverified).then_some(PERSISTENT),
            is_mapped(name, provider).then_some(BY_MAPPING),
            offer.caveat,
            self.has_unknown_rule(name, provider)
                .then_some("a Dubbo rule that is unreadable or not evaluated may exclude it"),
        ];
        let unknown = unknown.into_iter().flatten().map(|clause| (Offered::Unknown, clause));
        let without_instance = (offer.format == Format::Dubbo && prefers_others && !has_instance).then_some(
            (Offered::Limited, "it registers no instance, and Dubbo 3 consumers prefer providers that do"),
        );
        routed.into_iter().chain(unknown).chain(without_instance).min_by_key(|(offered, _)| *offered)
    }

    /// How an imported Service treats a provider, if consumers of the registry treat it differently.
    pub(super) fn import_difference(&self, name: &str, provider: &Registration) -> Option<&'static str> {
        let Route { routing, imported, .. } = self.route(name, provider);
        let is_imported = imported.is_some_and(|imported| imported != Routing::Excluded);
        match routing {
            _ if self.registry.is_published(&provider.process) => None,
            Routing::Excluded => {
                is_imported.then_some("Imports ignore routes, so the imported Service may still reach it.")
            }
            _ if !is_imported => {
                Some("Its endpoint in the imported Service is not ready, even if there is no other.")
            }
            _ if provider.process.owner == Owner::Nobody => {
                Some("By default, imports refuse persistent znodes.")
            }
            _ if is_mapped(name, provider) => {
                Some("Only an import with the format dubbo3 reads its instance.")
            }
            Routing::Tagged | Routing::TaggedAndAvoided => {
                Some("The imported Service reaches it only if all providers have a tag.")
            }
            _ => None,
        }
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
