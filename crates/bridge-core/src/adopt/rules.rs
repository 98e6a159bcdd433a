//! One rule for each namespace, which also covers what later releases add.

use std::collections::{BTreeMap, BTreeSet};

use super::Adopted;
use crate::format::Format;
use crate::model::ServiceKey;
use crate::rules::{Pattern, grants_parameter};

/// What a namespace is granted.
#[derive(Debug, Default)]
pub struct NamespaceRule {
    /// The formats.
    pub formats: BTreeSet<Format>,
    /// Patterns for the names.
    pub names: BTreeSet<String>,
    /// Patterns for the parameters.
    pub parameters: Vec<String>,
    /// Whether pods register the addresses of their nodes.
    pub has_host_ports: bool,
}

/// The namespaces whose pods provide each name in the registry.
pub(super) type Users = BTreeMap<String, BTreeSet<String>>;

/// The Dubbo parameters that make consumers load code.
const DENIED: [&str; 6] = ["!filter", "!listener", "!local", "!mock", "!router", "!stub"];

pub(super) fn rules(
    services: &BTreeMap<ServiceKey, Adopted>,
    users: &Users,
) -> BTreeMap<String, NamespaceRule> {
    let mut rules = BTreeMap::new();
    for (key, adopted) in services {
        let rule = rules.entry(key.namespace.to_string()).or_insert_with(|| {
            let parameters = ["*"].into_iter().chain(DENIED).map(str::to_owned).collect();
            NamespaceRule { parameters, ..NamespaceRule::default() }
        });
        rule.has_host_ports |= adopted.has_host_ports;
        for (format, grants) in &adopted.grants {
            rule.formats.insert(*format);
            rule.names.extend(grants.names.iter().map(|name| pattern(name, &key.namespace, users)));
            rule.parameters.retain(|pattern| !grants.parameters.iter().any(|used| denies(pattern, used)));
        }
    }
    rules
}

fn denies(pattern: &str, parameter: &str) -> bool {
    let patterns: Vec<_> =
        ["*", pattern].into_iter().flat_map(|text| Pattern::try_from(text.to_owned())).collect();
    !grants_parameter(&patterns, parameter)
}

/// The package of an interface, if the namespace provides everything in it. Otherwise exactly the name.
fn pattern(name: &str, namespace: &str, users: &Users) -> String {
    let class = name
        .rsplit_once('.')
        .filter(|(package, class)| package.contains('.') && class.starts_with(char::is_uppercase));
    let own = class.map(|(package, _)| format!("{package}.")).filter(|prefix| {
        let mut inside = users.range(prefix.clone()..).take_while(|(other, _)| other.starts_with(prefix));
        inside.all(|(_, namespaces)| namespaces.contains(namespace))
    });
    own.map_or_else(|| glob::Pattern::escape(name), |prefix| glob::Pattern::escape(&prefix) + "*")
}
