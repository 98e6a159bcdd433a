//! Routes of Dubbo up to 2.6: `<root>/<interface>/routers/<encoded URL>`. Consumers of later releases read them too.
//! Only a route that keeps all consumers away from some hosts is evaluated.

use std::net::Ipv4Addr;

use super::dubbo_url::{Url, decoded, form_decode};
use crate::model::Host;

/// The sibling of `providers` that has the routes.
pub const ROUTERS: &str = "routers";

/// An enabled route.
#[derive(Debug)]
pub struct AdminRoute {
    /// Its text, such as `=> host != 10.0.0.1,10.0.0.2`.
    pub rule: String,
    version: String,
    group: String,
    is_forced: bool,
}

impl AdminRoute {
    /// Reads the name of a znode. `None` if it is no URL, or disabled.
    #[must_use]
    pub fn read(name: &str) -> Option<AdminRoute> {
        let url = decoded(name).ok()?;
        let url = Url::of(&url).ok()?;
        let value = |name: &str| url.parameter(name).unwrap_or_default();
        (value("enabled") != "false").then(|| AdminRoute {
            // It is encoded a second time.
            rule: form_decode(value("rule")).unwrap_or_default().trim().to_owned(),
            version: value("version").to_owned(),
            group: value("group").to_owned(),
            is_forced: value("force") == "true",
        })
    }

    /// Whether it is for the providers with this version and group.
    #[must_use]
    pub fn applies_to(&self, version: &str, group: &str) -> bool {
        self.version == version && self.group == group
    }

    /// For the host of each available provider, whether the route excludes it. `None` if it is not evaluated.
    #[must_use]
    pub fn excludes(&self, available: &[&Host]) -> Option<Vec<bool>> {
        let (key, list) = self.rule.strip_prefix("=>")?.split_once("!=")?;
        if !matches!(key.trim(), "host" | "provider.host") {
            return None;
        }
        let parse = |text: &str| Some(Host::Ip(text.trim().parse::<Ipv4Addr>().ok()?.into()));
        let listed: Vec<Host> = list.split(',').map(parse).collect::<Option<_>>()?;
        // Consumers ignore a route that leaves no provider, unless it is forced.
        let has_effect = self.is_forced || available.iter().any(|host| !listed.contains(host));
        Some(available.iter().map(|host| has_effect && listed.contains(host)).collect())
    }
}
