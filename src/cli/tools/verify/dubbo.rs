//! Where Dubbo's consumers call other providers than an import makes ready: routes of Dubbo 2.6, and providers that all
//! have weight 0.

use std::collections::BTreeMap;

use registry_reader::Reader;

use super::Verified;
use crate::cli::tools::readable;

/// A provider of one imported Service.
pub(super) struct Provider<'a> {
    /// The name of its znode.
    pub(super) name: &'a str,
    /// Its endpoint in the Service.
    pub(super) address: String,
    pub(super) is_reached: bool,
}

/// What dubbo-admin has written beside the providers of an interface.
pub(super) struct AdminRules {
    routes: Vec<Parameters>,
    has_overrides: bool,
}

/// The query of the URL in a znode's name.
struct Parameters(BTreeMap<String, String>);

impl AdminRules {
    pub(super) async fn read(
        reader: &mut Reader,
        providers: &str,
    ) -> Result<Self, registry_reader::ReadError> {
        let interface = providers.trim_end_matches("providers");
        let routes = reader.children(&format!("{interface}routers")).await?;
        let overrides = reader.children(&format!("{interface}configurators")).await?;
        Ok(AdminRules {
            routes: routes.keys().map(|name| Parameters::of(name)).collect(),
            has_overrides: !overrides.is_empty(),
        })
    }

    /// Adds the differences of one Service.
    pub(super) fn compare(&self, providers: &[Provider<'_>], result: &mut Verified) {
        let reached: Vec<_> = providers.iter().filter(|provider| provider.is_reached).collect();
        let Some(first) = reached.first() else { return self.compare_weights(providers, result) };
        let service = Parameters::of(first.name);
        for route in self.routes.iter().filter(|route| route.applies_to(&service)) {
            let rule = route.rule();
            let Some(hosts) = excluded_hosts(&rule) else {
                result.notes.push(format!("the route {rule:?} is not evaluated"));
                continue;
            };
            let addresses = reached.iter().map(|provider| &provider.address);
            let excluded: Vec<_> = addresses
                .filter(|address| address.rsplit_once(':').is_some_and(|(host, _)| hosts.contains(&host)))
                .collect();
            // Consumers ignore a route that leaves no provider, unless it is forced.
            if !excluded.is_empty() && (excluded.len() < reached.len() || route.get("force") == "true") {
                result.stale.extend(excluded.into_iter().cloned());
                result.notes.push(format!("imports ignore the route {rule:?}, so disable those providers"));
            }
        }
    }

    /// For a Service that reaches no provider. An override may have disabled them.
    fn compare_weights(&self, providers: &[Provider<'_>], result: &mut Verified) {
        let is_called = |provider: &&Provider<'_>| {
            let parameters = Parameters::of(provider.name);
            parameters.get("enabled") != "false" && parameters.get("disabled") != "true"
        };
        let called: Vec<_> = providers.iter().filter(is_called).collect();
        let is_weightless = called.iter().all(|provider| Parameters::of(provider.name).get("weight") == "0");
        if is_weightless && !called.is_empty() && !self.has_overrides {
            result.missing.extend(called.iter().map(|provider| provider.address.clone()));
            result.notes.push(
                "consumers call providers that all have weight 0, so give them a weight or disable them"
                    .to_owned(),
            );
        }
    }
}

impl Parameters {
    fn of(name: &str) -> Self {
        let url = readable::url(name).unwrap_or_default();
        let query = url.split_once('?').map_or("", |(_, query)| query);
        let pairs = query.split('&').filter_map(|pair| pair.split_once('='));
        Parameters(pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    /// Empty if the parameter is absent.
    fn get(&self, key: &str) -> &str {
        self.0.get(key).or_else(|| self.0.get(&format!("default.{key}"))).map_or("", String::as_str)
    }

    fn applies_to(&self, service: &Parameters) -> bool {
        self.get("enabled") != "false"
            && ["group", "version"].iter().all(|key| self.get(key) == service.get(key))
    }

    /// A route's rule, which is encoded a second time.
    fn rule(&self) -> String {
        let encoded = self.get("rule").replace('+', " ");
        percent_encoding::percent_decode_str(&encoded).decode_utf8_lossy().trim().to_owned()
    }
}

/// The hosts of a rule such as `=> host != 10.0.0.1,10.0.0.2`, which applies to every consumer and call.
fn excluded_hosts(rule: &str) -> Option<Vec<&str>> {
    let (key, hosts) = rule.strip_prefix("=>")?.split_once("!=")?;
    let hosts: Vec<_> = hosts.split(',').map(str::trim).collect();
    let are_addresses = hosts.iter().all(|host| host.parse::<std::net::Ipv4Addr>().is_ok());
    (are_addresses && matches!(key.trim(), "host" | "provider.host")).then_some(hosts)
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    fn encoded(text: &str) -> String {
        utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
    }

    fn compare(rules: &AdminRules, queries: [&str; 2], is_reached: bool) -> Verified {
        let names = queries.map(|query| encoded(&format!("dubbo://host/a.B?{query}")));
        let providers = (1..).zip(&names).map(|(host, name)| Provider {
            name,
            address: format!("10.0.0.{host}:80"),
            is_reached,
        });
        let mut result = Verified::default();
        rules.compare(&Vec::from_iter(providers), &mut result);
        result
    }

    #[test]
    fn only_a_route_that_keeps_all_consumers_from_a_provider_is_a_difference() {
        for (rule, more, stale, notes) in [
            (" => provider.host != 10.0.0.2", "", 1, 1),
            ("=>host!=10.0.0.2,10.0.0.9", "", 1, 1),
            ("=> host != 10.0.0.9", "", 0, 0),
            ("=> host != 10.0.0.2", "enabled=false", 0, 0),
            ("=> host != 10.0.0.2", "version=2", 0, 0),
            ("=> host != 10.0.0.1,10.0.0.2", "", 0, 0),
            ("=> host != 10.0.0.1,10.0.0.2", "force=true", 2, 1),
            ("method = find => host != 10.0.0.2", "", 0, 1),
            ("=> host != 10.0.0.*", "", 0, 1),
        ] {
            let name = encoded(&format!("route://0.0.0.0/a.B?rule={}&{more}", encoded(rule)));
            let rules = AdminRules { routes: vec![Parameters::of(&name)], has_overrides: false };
            let result = compare(&rules, ["", ""], true);
            assert_eq!((result.stale.len(), result.notes.len()), (stale, notes), "{rule} {more}");
        }
    }

    #[test]
    fn providers_with_weight_0_are_missing_only_if_consumers_have_no_other() {
        for (queries, has_overrides, missing) in [
            (["weight=0", "default.weight=0"], false, 2),
            (["weight=0", "disabled=true"], false, 1),
            (["weight=0&enabled=false", "disabled=true"], false, 0),
            (["weight=0", ""], false, 0),
            (["weight=0", "weight=0"], true, 0),
        ] {
            let result = compare(&AdminRules { routes: Vec::new(), has_overrides }, queries, false);
            assert_eq!(result.missing.len(), missing, "{queries:?}");
        }
    }
}
