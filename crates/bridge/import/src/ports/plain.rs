//! Keeps the instances without a protocol apart from those with one.
//!
//! An application with Spring Cloud and Dubbo 3 has two records in one directory, and only Dubbo's names a protocol.
//! The other instances are *plain*. While all are, their port needs no name. In a mixed Service, this file decides
//! whose that port is, so that the layout can treat plain instances as one more protocol:
//!
//! | the port that is named after no protocol | belongs to | the accident that this prevents |
//! |---|---|---|
//! | leads to plain instances, perhaps among others | the plain instances | HTTP clients lose their port. |
//! | has the number of the plain instances, and not that of the protocol that it leads to | the plain instances | Dubbo takes the port of HTTP, which was restarting when a mixed port was divided. |
//! | has no name, and not the number of the only protocol | nobody yet | The same. |
//! | leads only to one protocol | that protocol | Dubbo's clients reach HTTP when the application adds it. |
//! | leads to nobody who is registered | the plain instances | Dubbo registers first after a restart, and takes the port of HTTP. |
//! | does not exist | | The plain instances get a new port, and never that of a protocol. |

use std::collections::BTreeSet;

use super::{DUBBO_PROTOCOLS, ExistingPorts, PortLayout, ProtocolPorts, ServicePorts};
use crate::service_details::PortOrigin;

/// The name of the plain instances' port beside others. Meshes derive no protocol from it, as they would from `http`.
pub(crate) const DEFAULT_PORT: &str = "default";

/// What the imports of a Service say about plain instances.
#[derive(Default)]
pub(crate) struct PlainInstances {
    /// Whether they are the usual ones of a format, as in all but Dubbo's.
    pub(crate) are_usual: bool,
    /// The name that their port gets from the import's `appProtocol`.
    pub(crate) port_name: Option<String>,
}

/// The existing port, or the new one, that is not named after its protocol.
struct GeneralPort<'a> {
    name: &'a str,
    /// Empty for plain instances.
    protocol: &'a str,
}

impl PortLayout {
    /// Plans the ports of a Service that the bridge writes.
    pub(crate) fn of_imported(
        existing: &ExistingPorts<'_>,
        protocols: &ProtocolPorts,
        configured: Option<&ServicePorts>,
        plain: &PlainInstances,
    ) -> Self {
        let Some(general) = GeneralPort::of(existing, protocols, plain) else {
            return Self::keeping_edits(existing, protocols, configured);
        };
        // Kubernetes requires a name for each of several ports. That of a protocol also records whose the port is.
        let name = [general.name, general.protocol].into_iter().find(|name| !name.is_empty());
        let name = name.unwrap_or(DEFAULT_PORT);
        let mut ports = existing.ports.clone();
        if let Some(number) = ports.remove(general.name) {
            ports.insert(name.to_owned(), number);
        }
        let mut aliases = vec![(general.protocol, name)];
        if !general.protocol.is_empty() && protocols.contains_key("") {
            aliases.push(("", DEFAULT_PORT));
        }
        let mut named = with_aliases(protocols, &aliases);
        if !ports.contains_key(name) {
            // A single `servicePort` may be meant for a protocol that nobody speaks now.
            ports.keys().for_each(|name| _ = named.entry(name.clone()).or_default());
        }
        // A single `servicePort` is meant for the instances of the import's format, whichever registers first.
        let is_meant = |port: &&String| (*port == name && general.protocol.is_empty()) == plain.are_usual;
        let for_one = match (configured, named.keys().find(is_meant)) {
            (Some(ServicePorts::One(number)), Some(port))
                if general.protocol.is_empty()
                    && (plain.are_usual || !ports.values().any(|used| *used == number.get())) =>
            {
                Some(ServicePorts::ByProtocol([(port.clone(), *number)].into()))
            }
            _ => None,
        };
        let renamed =
            ExistingPorts { ports: &ports, details: existing.details, written: existing.written.clone() };
        let mut layout = Self::keeping_edits(&renamed, &named, for_one.as_ref().or(configured));
        layout.resolve(&aliases);
        if general.name.is_empty() {
            layout.names.entry(general.protocol.to_owned()).or_default().insert(String::new());
        }
        layout
    }

    /// For a Service whose ports the bridge does not write.
    pub(crate) fn of_released(
        existing: &ExistingPorts<'_>,
        protocols: &ProtocolPorts,
        plain: &PlainInstances,
    ) -> Self {
        let has_named = protocols.keys().any(|protocol| !protocol.is_empty());
        let general = GeneralPort::of(existing, protocols, plain).filter(|_| has_named);
        let Some(general) = general.filter(|general| existing.ports.contains_key(general.name)) else {
            return Self::keeping_all(existing, protocols);
        };
        let mut aliases = vec![(general.protocol, general.name)];
        if !general.protocol.is_empty() && protocols.contains_key("") {
            aliases.insert(0, ("", DEFAULT_PORT));
        }
        let mut layout = Self::keeping_all(existing, &with_aliases(protocols, &aliases));
        aliases.reverse();
        layout.resolve(&aliases);
        layout
    }

    /// Gives each protocol the port that was planned for its alias.
    fn resolve(&mut self, aliases: &[(&str, &str)]) {
        for (protocol, alias) in aliases {
            self.names.insert((*protocol).to_owned(), self.names(alias));
        }
    }
}

impl<'a> GeneralPort<'a> {
    /// `None` if plain instances and protocols do not meet in this Service.
    fn of(
        existing: &ExistingPorts<'a>,
        protocols: &'a ProtocolPorts,
        plain: &PlainInstances,
    ) -> Option<Self> {
        if protocols.is_empty() {
            return None;
        }
        let has_plain = protocols.contains_key("");
        let has_named = protocols.keys().any(|protocol| !protocol.is_empty());
        if existing.ports.len() > 1
            && existing.ports.contains_key(DEFAULT_PORT)
            && (has_plain || plain.are_usual)
        {
            return Some(GeneralPort { name: DEFAULT_PORT, protocol: "" });
        }
        let leads_to = |name: &str, protocol: &str| {
            protocols.get(protocol).is_some_and(|listened| existing.leads_to(name, listened))
        };
        let is_of_protocol = |name: &str| {
            let is_chosen = existing.details.is_edited(name) || plain.port_name.as_deref() == Some(name);
            !name.is_empty() && protocols.contains_key(name)
                || DUBBO_PROTOCOLS.contains(&name) && !is_chosen && !(plain.are_usual && leads_to(name, ""))
        };
        let names = || existing.ports.keys().map(String::as_str);
        let is_mixed = if has_plain { has_named || names().any(is_of_protocol) } else { plain.are_usual };
        if !is_mixed {
            return None;
        }
        let is_added =
            |name: &str| existing.details.port(name).is_some_and(|port| port.origin == PortOrigin::Added);
        let is_used = |name: &str| protocols.keys().any(|protocol| leads_to(name, protocol));
        let candidates = names().filter(|name| !is_of_protocol(name));
        let candidates =
            candidates.filter(|name| !is_added(name) || is_used(name) || existing.ports.len() == 1);
        let Some(name) = candidates.min_by_key(|name| (!leads_to(name, ""), is_added(name), !is_used(name)))
        else {
            return has_plain.then_some(GeneralPort { name: DEFAULT_PORT, protocol: "" });
        };
        // The empty protocol is the first.
        let protocol = protocols.keys().find(|protocol| leads_to(name, protocol));
        let mut protocol = protocol.map_or("", String::as_str);
        let has_number_of = |protocol: &str| {
            protocols
                .get(protocol)
                .zip(existing.ports.get(name))
                .is_some_and(|(all, port)| all.contains(port))
        };
        if !protocol.is_empty() && !has_number_of(protocol) {
            if has_number_of("") {
                protocol = "";
            } else if name.is_empty() && protocols.len() == 1 {
                return None;
            }
        }
        if existing.ports.contains_key(protocol) && !protocol.is_empty() {
            // It is a further port of a protocol that has its own.
            return has_plain.then_some(GeneralPort { name: DEFAULT_PORT, protocol: "" });
        }
        Some(GeneralPort { name, protocol })
    }
}

impl ExistingPorts<'_> {
    /// Whether the slices lead from a port to one of these numbers. Without slices, its target decides.
    fn leads_to(&self, name: &str, listened: &BTreeSet<u16>) -> bool {
        match self.written.get(name) {
            Some(numbers) => !numbers.is_disjoint(listened),
            None => self.targets_any(name, listened),
        }
    }
}

/// The protocols under other names. An alias is among them even without instances, so that its port stays.
fn with_aliases(protocols: &ProtocolPorts, aliases: &[(&str, &str)]) -> ProtocolPorts {
    let mut named = protocols.clone();
    for (protocol, alias) in aliases {
        let listened = named.remove(*protocol).unwrap_or_default();
        named.entry((*alias).to_owned()).or_default().extend(listened);
    }
    named
}
