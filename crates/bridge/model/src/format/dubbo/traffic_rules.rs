//! The traffic rules of Dubbo 2.7 and later, as dubbo-admin writes them: `/dubbo/config/dubbo/<key>.<kind>`. The key is
//! `interface:version:group`, or the name of an application.
//!
//! | kind | for an ordinary consumer |
//! |---|---|
//! | `configurators` | `disabled` and `weight` apply, unless the rule names consumers |
//! | `tag-router` | the addresses of all tags get no calls |
//! | other routers | the result depends on the consumer and the call, so they are not evaluated |

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use crate::format::weighting::Weighting;
use crate::objects::Host;

/// The parent of the rules.
pub const DUBBO_RULES: &str = "/dubbo/config/dubbo";
/// Its children are interfaces. Each has the names of the applications that provide it.
pub const DUBBO_MAPPING: &str = "/dubbo/mapping";

const CONFIGURATORS: &str = "configurators";
const TAG_ROUTER: &str = "tag-router";
const OTHER_ROUTERS: [&str; 4] = ["condition-router", "script-router", "affinity-router", "MESHAPPRULE"];
const ANY_HOST: &str = "0.0.0.0";

/// All rules that can change which providers are called.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DubboRules {
    /// By `interface[:version[:group]]`.
    of_services: BTreeMap<String, Vec<DubboRule>>,
    of_applications: BTreeMap<String, Vec<DubboRule>>,
    /// The applications of each interface that has a rule.
    mapping: BTreeMap<String, BTreeSet<String>>,
    /// Whether the bridge may not list the rules.
    is_unreadable: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct DubboRule {
    /// The name of its znode.
    name: String,
    settings: Vec<Setting>,
    /// Why the rule, or a part of it, is not evaluated.
    problem: Option<&'static str>,
}

/// What a rule sets for some providers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Setting {
    /// `host` or `host:port`. Without any, it is for all providers.
    addresses: Vec<String>,
    /// In a rule of an application, the services that it is limited to, as `[group/]interface[:version]`.
    services: Vec<String>,
    is_disabled: Option<bool>,
    weight: Option<i64>,
    has_tag: bool,
}

/// The settings for one provider, in the order in which consumers apply them.
struct Selected<'r> {
    whole: Vec<&'r Setting>,
    /// Those for only some interfaces of an instance.
    partial: Vec<&'r Setting>,
}

/// A provider, as rules select it.
pub struct RuleTarget<'p> {
    /// `interface[:version[:group]]`; `None` for an instance of a whole application.
    pub service: Option<&'p str>,
    /// Its application, if that is known.
    pub application: Option<&'p str>,
    /// Its registered host.
    pub host: &'p Host,
    /// Its registered port.
    pub port: u16,
}

/// What the rules mean for a provider, from the most preferred to the least.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Routing {
    /// Nothing restricts it.
    Called,
    /// It is called only if no other one is: its weight is 0, or only some interfaces of its application are disabled.
    Avoided,
    /// It is called only if all others have a tag too, as when tags name sites.
    Tagged,
    /// It has a tag, and is avoided among those.
    TaggedAndAvoided,
    /// It gets no calls.
    Excluded,
}

impl Routing {
    /// The same, for a provider that may have a tag too.
    #[must_use]
    pub fn with_tag(self, has_tag: bool) -> Routing {
        match self {
            Routing::Called if has_tag => Routing::Tagged,
            Routing::Avoided if has_tag => Routing::TaggedAndAvoided,
            other => other,
        }
    }
}

impl DubboRules {
    /// The rules of an ensemble that does not let the bridge list them.
    #[must_use]
    pub fn unreadable() -> Self {
        DubboRules { is_unreadable: true, ..DubboRules::default() }
    }

    /// See [`DubboRules::unreadable`].
    pub fn is_unreadable(&self) -> bool {
        self.is_unreadable
    }

    /// Whether a znode with this name is a rule.
    #[must_use]
    pub fn is_rule(name: &str) -> bool {
        let kind = name.rsplit_once('.').map_or("", |(_, kind)| kind);
        [CONFIGURATORS, TAG_ROUTER].contains(&kind) || OTHER_ROUTERS.contains(&kind)
    }

    /// The interface that the name of a rule shows; `None` for the rule of an application.
    #[must_use]
    pub fn interface_of(name: &str) -> Option<&str> {
        name.contains(':').then(|| interface(name))
    }

    /// Adds a rule. Its data is `None` if the bridge may not read it.
    pub fn add(&mut self, name: &str, data: Option<&[u8]>) {
        let Some((key, kind)) = name.rsplit_once('.') else { return };
        let is_of_service = key.contains(':');
        let mut rule = DubboRule { name: name.to_owned(), ..DubboRule::default() };
        match data.map(|data| (data.trim_ascii().is_empty(), serde_saphyr::from_slice::<Value>(data))) {
            None => rule.problem = Some("the bridge may not read it"),
            Some((true, _)) => {}
            Some((_, Ok(yaml))) if yaml.is_object() => rule.read(kind, &yaml, is_of_service),
            Some(_) if OTHER_ROUTERS.contains(&kind) => rule.read(kind, &Value::Null, is_of_service),
            Some(_) => rule.problem = Some("it is not a YAML object"),
        }
        if !rule.settings.is_empty() || rule.problem.is_some() {
            let rules = if is_of_service { &mut self.of_services } else { &mut self.of_applications };
            rules.entry(key.trim_end_matches(':').to_owned()).or_default().push(rule);
        }
    }

    /// Replaces a rule; its data is empty if it is gone. Returns whether that changes anything.
    pub fn replace(&mut self, name: &str, data: &[u8]) -> bool {
        let before = self.remove(name);
        self.add(name, Some(data));
        let after = self.remove(name);
        let has_changed = before != after;
        if let Some((rules, rule)) = self.rules_like(name).zip(after) {
            rules.push(rule);
        }
        self.of_services.retain(|_, rules| !rules.is_empty());
        self.of_applications.retain(|_, rules| !rules.is_empty());
        has_changed
    }

    fn remove(&mut self, name: &str) -> Option<DubboRule> {
        self.rules_like(name)?.extract_if(.., |rule| rule.name == name).next()
    }

    /// The rules with the same key as this one.
    fn rules_like(&mut self, name: &str) -> Option<&mut Vec<DubboRule>> {
        let (key, _) = name.rsplit_once('.')?;
        let rules = if key.contains(':') { &mut self.of_services } else { &mut self.of_applications };
        rules.get_mut(key.trim_end_matches(':'))
    }

    /// The interfaces that have a rule.
    #[must_use]
    pub fn interfaces(&self) -> BTreeSet<String> {
        self.of_services.keys().map(|service| interface(service).to_owned()).collect()
    }

    /// Adds the data of an interface's znode below [`DUBBO_MAPPING`].
    pub fn map(&mut self, interface: &str, data: &[u8]) {
        let applications =
            String::from_utf8_lossy(data).split(',').map(|name| name.trim().to_owned()).collect();
        self.mapping.insert(interface.to_owned(), applications);
    }

    /// Whether no rule changes or may change which providers are called.
    pub fn is_empty(&self) -> bool {
        self.of_services.is_empty() && self.of_applications.is_empty()
    }

    /// Whether [`RuleTarget::application`] matters for the provider of an interface.
    pub fn has_applications(&self) -> bool {
        !self.of_applications.is_empty()
    }

    /// What the rules mean for a provider.
    pub fn verdict(&self, provider: &RuleTarget<'_>) -> Routing {
        let Selected { whole, partial } = self.select(provider, &[]);
        match verdict(whole) {
            Routing::Called if partial.iter().any(|setting| verdict([*setting]) != Routing::Called) => {
                Routing::Avoided
            }
            verdict => verdict,
        }
    }

    /// How a share counts a provider with these rules. An instance provides these `interfaces`, and those that are mapped to
    /// its application.
    ///
    /// | a rule | the provider counts | the accident that this prevents |
    /// |---|---|---|
    /// | disables it | not at all | The pods get its part of the calls too, or do not take over. |
    /// | gives it a weight | with the lowest one | The pods exceed their share at the consumers that apply the rule. |
    /// | disables some interfaces of an instance | with weight 1 | Pods at 0 % take over, and get calls to the other interfaces. |
    #[must_use]
    pub fn limit(&self, provider: &RuleTarget<'_>, interfaces: &[&str], weighting: Weighting) -> Weighting {
        let Selected { whole, partial } = self.select(provider, interfaces);
        let disabled_in_part = partial.iter().any(|setting| setting.is_disabled == Some(true)).then_some(0);
        let weights = whole.iter().chain(&partial).filter_map(|setting| setting.weight);
        let lowest = weights.chain(disabled_in_part).min();
        Weighting {
            is_disabled: weighting.is_disabled || verdict(whole) == Routing::Excluded,
            ..lowest.map_or(weighting, |weight| weighting.lowered_to(weight))
        }
    }

    /// Like [`DubboRules::limit`], for an instance of which only these `services` matter. It does not count at all if each of
    /// them is disabled.
    #[must_use]
    pub fn limit_services(
        &self,
        instance: &RuleTarget<'_>,
        services: &[&str],
        weighting: Weighting,
    ) -> Weighting {
        let of_service =
            |service: &&str| self.limit(&RuleTarget { service: Some(service), ..*instance }, &[], weighting);
        let limited = Vec::from_iter(services.iter().map(of_service));
        if limited.iter().all(|one| one.is_disabled) {
            return Weighting { is_disabled: true, ..weighting };
        }
        let weights = limited.iter().map(|one| if one.is_disabled { 0 } else { one.effective_weight() });
        weighting.lowered_to(weights.min().unwrap_or_default().into())
    }

    fn select(&self, provider: &RuleTarget<'_>, interfaces: &[&str]) -> Selected<'_> {
        let of_application = self.of_application(provider).flat_map(|rule| &rule.settings);
        let of_application = of_application.filter(|setting| setting.selects(provider));
        let Some(service) = provider.service else {
            let (whole, mut partial): (Vec<_>, Vec<_>) =
                of_application.partition(|setting| setting.services.is_empty());
            for (service, rules) in &self.of_services {
                // Host and port identify the process even if no mapping names its application.
                let is_its = |setting: &&Setting| {
                    self.provides(provider, service)
                        || interfaces.contains(&interface(service))
                        || setting.addresses.contains(&provider.host.with_port(provider.port))
                };
                let settings = rules.iter().flat_map(|rule| &rule.settings);
                partial.extend(settings.filter(is_its).filter(|setting| setting.selects(provider)));
            }
            return Selected { whole, partial };
        };
        let of_service = self.of_services.get(service).into_iter().flatten().flat_map(|rule| &rule.settings);
        let of_application = of_application.filter(|setting| setting.is_for(service));
        let whole = of_application.chain(of_service.filter(|setting| setting.selects(provider)));
        Selected { whole: whole.collect(), partial: Vec::new() }
    }

    /// The rules for a provider that are not evaluated, each with its name and the reason.
    #[must_use]
    pub fn problems(&self, provider: &RuleTarget<'_>) -> Vec<(&str, &'static str)> {
        let rules = self.rules_of(provider).into_iter();
        rules.filter_map(|rule| Some((rule.name.as_str(), rule.problem?))).collect()
    }

    /// The name of a rule by which some calls to this provider's name may be meant only for some of its providers.
    #[must_use]
    pub fn router(&self, provider: &RuleTarget<'_>) -> Option<&str> {
        let routes =
            |rule: &&DubboRule| rule.problem.is_some() || rule.settings.iter().any(|one| one.has_tag);
        self.rules_of(provider).into_iter().find(routes).map(|rule| rule.name.as_str())
    }

    fn rules_of(&self, provider: &RuleTarget<'_>) -> Vec<&DubboRule> {
        let mut rules = Vec::from_iter(self.of_application(provider));
        match provider.service {
            Some(service) => rules.extend(self.of_services.get(service).into_iter().flatten()),
            None => {
                let provided =
                    self.of_services.iter().filter(|(service, _)| self.provides(provider, service));
                rules.extend(provided.flat_map(|(_, rules)| rules));
            }
        }
        rules
    }

    fn of_application(&self, provider: &RuleTarget<'_>) -> impl Iterator<Item = &DubboRule> + use<'_> {
        provider
            .application
            .and_then(|application| self.of_applications.get(application))
            .into_iter()
            .flatten()
    }

    fn provides(&self, provider: &RuleTarget<'_>, service: &str) -> bool {
        let applications = self.mapping.get(interface(service));
        applications.zip(provider.application).is_some_and(|(all, application)| all.contains(application))
    }
}

/// The result of settings, of which later ones override earlier ones.
fn verdict<'s>(settings: impl IntoIterator<Item = &'s Setting>) -> Routing {
    let mut all = Setting::default();
    for setting in settings {
        all.is_disabled = setting.is_disabled.or(all.is_disabled);
        all.weight = setting.weight.or(all.weight);
        all.has_tag |= setting.has_tag;
    }
    if all.is_disabled == Some(true) {
        Routing::Excluded
    } else if all.weight.is_some_and(|weight| weight <= 0) {
        Routing::Avoided.with_tag(all.has_tag)
    } else {
        Routing::Called.with_tag(all.has_tag)
    }
}

impl DubboRule {
    fn read(&mut self, kind: &str, yaml: &Value, is_of_service: bool) {
        let is_enabled = flag(&yaml["enabled"]) != Some(false);
        match kind {
            CONFIGURATORS if !yaml["configs"].is_array() => self.problem = Some("it has no list of configs"),
            CONFIGURATORS => {
                for item in items(&yaml["configs"]) {
                    // The items that dubbo-admin makes for weights and for disabling have a switch of their own.
                    let has_switch = item["type"].as_str().is_some_and(|kind| kind != "general");
                    if if has_switch { flag(&item["enabled"]) != Some(false) } else { is_enabled } {
                        self.read_config(item, is_of_service);
                    }
                }
                // Consumers apply the settings for all hosts first.
                self.settings.sort_by_key(|setting| !setting.addresses.is_empty());
            }
            _ if !is_enabled => {}
            TAG_ROUTER => items(&yaml["tags"]).for_each(|tag| self.read_tag(tag)),
            _ => self.problem = Some("its result depends on the consumer or the call"),
        }
    }

    fn read_config(&mut self, item: &Value, is_of_service: bool) {
        let parameters = &item["parameters"];
        let weight = text(&parameters["weight"]).and_then(|weight| weight.parse::<i64>().ok());
        let mut setting = Setting {
            addresses: texts(&item["providerAddresses"]),
            services: texts(&item["services"]),
            is_disabled: flag(&parameters["disabled"]),
            weight,
            has_tag: false,
        };
        if setting.is_disabled.is_none() && setting.weight.is_none() {
            return;
        }
        setting.services.retain(|service| service != "*");
        let addresses = texts(&item["addresses"]);
        let is_anywhere =
            addresses.is_empty() || addresses.iter().any(|address| address.starts_with(ANY_HOST));
        let applications = texts(&item["applications"]);
        let is_for_anybody = applications.is_empty() || applications.iter().any(|name| name == "*");
        match item["side"].as_str() {
            // The key of an application's rule for this side is the consumer.
            Some("consumer") if !(is_of_service && is_anywhere && is_for_anybody) => {}
            Some("consumer" | "provider") if !item["match"].is_null() => {
                self.problem = Some("it selects by `match`")
            }
            Some("consumer") => self.settings.push(setting),
            Some("provider") if !is_for_anybody || !(is_anywhere || setting.addresses.is_empty()) => {
                self.problem = Some("it selects providers by more than their addresses");
            }
            Some("provider") if setting.addresses.is_empty() => {
                self.settings.push(Setting { addresses, ..setting })
            }
            Some("provider") => self.settings.push(setting),
            _ => self.problem = Some("its side is neither consumer nor provider"),
        }
    }

    fn read_tag(&mut self, tag: &Value) {
        let (patterns, addresses): (Vec<_>, Vec<_>) =
            texts(&tag["addresses"]).into_iter().partition(|address| is_pattern(address));
        if !patterns.is_empty() || items(&tag["match"]).next().is_some() {
            self.problem = Some("it selects by `match`, or by a range of addresses");
        }
        if !addresses.is_empty() {
            self.settings.push(Setting { addresses, has_tag: true, ..Setting::default() });
        }
    }
}

impl Setting {
    fn selects(&self, provider: &RuleTarget<'_>) -> bool {
        self.addresses.is_empty() || self.addresses.iter().any(|address| is_at(address, provider))
    }

    /// Whether it applies to `interface[:version[:group]]`.
    fn is_for(&self, service: &str) -> bool {
        let parts = Vec::from_iter(service.splitn(3, ':'));
        let group = parts.get(2).map(|group| format!("{group}/")).unwrap_or_default();
        let version = parts.get(1).filter(|version| !version.is_empty()).map(|version| format!(":{version}"));
        self.services.is_empty()
            || self.services.contains(&format!("{group}{}{}", parts[0], version.unwrap_or_default()))
    }
}

fn is_at(address: &str, provider: &RuleTarget<'_>) -> bool {
    let address = address.strip_suffix(":*").unwrap_or(address);
    let (host, port) = match Host::parse_with_port(address) {
        Some((host, port)) => (Some(host), Some(port)),
        None => (Host::parse(address), None),
    };
    let is_host =
        host.is_some_and(|host| host == *provider.host || host.ip().is_some_and(|ip| ip.is_unspecified()));
    is_host && port.is_none_or(|port| port == provider.port)
}

/// Whether the text is neither a host nor a host with a port, such as `10.1.*` or `10.1.2.0/24`.
fn is_pattern(address: &str) -> bool {
    let is_range = address.contains('-') && !address.contains(|c: char| c.is_ascii_alphabetic());
    is_range || Host::parse(address).is_none() && Host::parse_with_port(address).is_none()
}

fn interface(service: &str) -> &str {
    service.split(':').next().unwrap_or_default()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// A list of scalars. A single scalar counts as a list, so that it does not select everything.
fn texts(list: &Value) -> Vec<String> {
    items(list).chain([list]).filter_map(text).collect()
}

/// A scalar, with or without quotes.
fn text(scalar: &Value) -> Option<String> {
    match scalar {
        Value::String(text) => Some(text.trim().to_owned()),
        Value::Bool(_) | Value::Number(_) => Some(scalar.to_string()),
        _ => None,
    }
}

fn flag(scalar: &Value) -> Option<bool> {
    text(scalar)?.to_ascii_lowercase().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::Routing::{Avoided, Called, Excluded, Tagged};
    use super::*;

    /// The verdicts for 10.0.0.2:8080 of the application `orders`, by interface and by application, and whether each
    /// has a warning.
    fn judged(name: &str, yaml: &str) -> [(Routing, bool); 2] {
        let mut rules = DubboRules::default();
        rules.add(name, Some(yaml.as_bytes()));
        rules.map("a.B", b"carts,orders");
        let host = Host::parse("10.0.0.2").unwrap();
        [Some("a.B:1"), None].map(|service| {
            let provider = RuleTarget { service, application: Some("orders"), host: &host, port: 8080 };
            (rules.verdict(&provider), !rules.problems(&provider).is_empty())
        })
    }

    #[test]
    fn a_configuration_counts_if_it_is_for_all_consumers() {
        const OFF: &str = "parameters: {disabled: true}";
        const SERVICE: &str = "a.B:1:";
        for (key, item, expected) in [
            (SERVICE, format!("side: provider, addresses: ['10.0.0.2:8080'], {OFF}"), [Excluded, Avoided]),
            (SERVICE, format!("side: provider, addresses: [10.0.0.2], {OFF}"), [Excluded, Avoided]),
            (
                SERVICE,
                format!("side: consumer, providerAddresses: ['10.0.0.2:8080'], {OFF}"),
                [Excluded, Avoided],
            ),
            (
                SERVICE,
                "side: consumer, addresses: [0.0.0.0], parameters: {weight: '0'}".to_owned(),
                [Avoided, Avoided],
            ),
            ("orders", format!("side: provider, addresses: ['0.0.0.0:8080'], {OFF}"), [Excluded, Excluded]),
            ("orders", format!("side: provider, services: ['a.B:1'], {OFF}"), [Excluded, Avoided]),
            ("orders", format!("side: provider, services: [a.C], {OFF}"), [Called, Avoided]),
            ("a.C::", format!("side: provider, addresses: ['10.0.0.2:8080'], {OFF}"), [Called, Avoided]),
            // Other providers, or only some consumers.
            ("a.C::", format!("side: provider, addresses: [10.0.0.2], {OFF}"), [Called, Called]),
            (
                SERVICE,
                format!("side: provider, addresses: ['10.0.0.2:80', '10.0.0.22:8080'], {OFF}"),
                [Called, Called],
            ),
            (SERVICE, format!("side: provider, addresses: '10.0.0.3:8080', {OFF}"), [Called, Called]),
            (SERVICE, format!("side: consumer, addresses: [10.0.0.2], {OFF}"), [Called, Called]),
            (SERVICE, format!("side: consumer, applications: [web], {OFF}"), [Called, Called]),
            ("orders", format!("side: consumer, {OFF}"), [Called, Called]),
            (SERVICE, format!("side: provider, type: weight, enabled: false, {OFF}"), [Called, Called]),
            (SERVICE, "side: provider, parameters: {weight: 5, timeout: 1}".to_owned(), [Called, Called]),
        ] {
            let name = format!("{key}.configurators");
            let found = judged(&name, &format!("{{configVersion: v2.7, configs: [{{{item}}}]}}"));
            assert_eq!(found, expected.map(|verdict| (verdict, false)), "{key} {item}");
            assert_eq!(
                judged(&name, &format!("{{enabled: false, configs: [{{{item}}}]}}")),
                [(Called, false); 2]
            );
        }
    }

    #[test]
    fn the_setting_for_one_host_overrides_that_for_all() {
        let rule = "configs: [{side: provider, addresses: ['10.0.0.2:8080'], parameters: {disabled: false}}, \
                    {side: provider, parameters: {disabled: true}}]";
        assert_eq!(judged("orders.configurators", rule), [(Called, false); 2]);
    }

    #[test]
    fn the_addresses_of_a_tag_are_excluded() {
        let tagged = |address| {
            judged("orders.tag-router", &format!("tags: [{{name: gray, addresses: ['{address}']}}]"))
        };
        assert_eq!(tagged("10.0.0.2:8080"), [(Tagged, false); 2]);
        assert_eq!(tagged("10.0.0.3:8080"), [(Called, false); 2]);
        assert_eq!(tagged("10.0.0.*"), [(Called, true); 2]);
    }

    #[test]
    fn a_share_counts_a_provider_by_its_most_restrictive_rule() {
        let host = Host::parse("10.0.0.2").unwrap();
        let item = |side: &str, parameters: &str| format!("{{side: {side}, parameters: {{{parameters}}}}}");
        let both = format!("{}, {}", item("consumer", "weight: 10"), item("consumer", "weight: 30"));
        let mut rules = DubboRules::default();
        // By interface and by application; `None` if it is disabled.
        for (name, items, expected) in [
            ("a.B:1:", both, [Some(10), Some(10)]),
            ("a.B:1:", item("consumer", "weight: 300"), [Some(100), Some(100)]),
            ("a.B:1:", item("consumer", "disabled: true"), [None, Some(1)]),
            ("a.C:1:", item("consumer", "disabled: true"), [Some(100), Some(100)]),
            ("orders", item("provider", "disabled: true"), [None, None]),
            ("orders", item("consumer", "disabled: true"), [Some(100), Some(100)]),
        ] {
            let name = format!("{name}.configurators");
            let yaml = format!("configs: [{items}]");
            rules.replace(&name, yaml.as_bytes());
            assert!(!rules.replace(&name, yaml.as_bytes()));
            let counted = [Some("a.B:1"), None].map(|service| {
                let provider = RuleTarget { service, application: Some("orders"), host: &host, port: 8080 };
                let limited = rules.limit(&provider, &["a.B"], Weighting::default());
                limited.is_callable().then(|| limited.effective_weight())
            });
            assert_eq!(counted, expected, "{name}: {items}");
            rules.replace(&name, b"");
            assert!(rules.is_empty());
        }
    }

    /// Invariant (imports): A Dubbo rule that cannot be read or evaluated removes no endpoint, and causes a warning.
    #[test]
    fn a_rule_that_is_not_evaluated_has_a_warning_and_removes_nothing() {
        for (name, yaml) in [
            ("a.B:1:.condition-router", "conditions: ['=> host != 10.0.0.2']"),
            ("orders.MESHAPPRULE", "kind: DestinationRule\n---\nkind: VirtualService"),
            ("orders.tag-router", "tags: [{name: gray, match: [{key: env, value: {exact: gray}}]}]"),
            ("orders.configurators", "configs: [{side: provider, match: {}, parameters: {disabled: true}}]"),
            ("a.B:1:.configurators", "configs: [{side: provider, parameters: {disabled: true}"),
            ("a.B:1:.configurators", "configs: 7"),
        ] {
            assert!(DubboRules::is_rule(name));
            assert_eq!(judged(name, yaml), [(Called, true); 2], "{yaml}");
        }
        assert_eq!(judged("a.B:1:.condition-router", "enabled: false"), [(Called, false); 2]);
        assert_eq!(judged("a.B:1:.condition-router", ""), [(Called, false); 2]);
        assert!(!DubboRules::is_rule("dubbo.properties"));
    }
}
