//! All the ways in which operators steer the calls to some interfaces: overrides, routes and traffic rules.

use std::collections::BTreeMap;

use super::routes::AdminRoute;
use super::routing::{ProviderSettings, application};
use super::traffic_rules::{DubboRules, Routing, RuleTarget};
use crate::format::{DubboOffer, Overrides, Registered, shortened};
use crate::objects::ZnodePath;

/// The rules for the providers in some directories.
#[derive(Debug, Default)]
pub struct SteeringRules {
    /// By the directory of the providers.
    pub overrides: BTreeMap<ZnodePath, Overrides>,
    /// Likewise.
    pub routes: BTreeMap<ZnodePath, Vec<AdminRoute>>,
    /// Those of their interfaces and applications.
    pub traffic: DubboRules,
    /// Whether an ACL may hide more.
    pub is_partial: bool,
}

impl SteeringRules {
    /// Whether consumers skip the provider with this URL. An override can also enable one.
    pub fn is_disabled(&self, path: &ZnodePath, provider: &Registered) -> bool {
        let none = Overrides::default();
        let overrides = path.parent_str().and_then(|directory| self.overrides.get(directory));
        ProviderSettings::of_url(overrides.unwrap_or(&none), provider, path.name()).is_disabled
            || self.with_target(path, provider, |target| self.traffic.verdict(target) == Routing::Excluded)
    }

    /// Names a rule by which some calls may be meant only for some providers of this URL's interface.
    pub fn router_of_url(&self, path: &ZnodePath, provider: &Registered) -> Option<String> {
        let route = || {
            let routes = self.routes.get(path.parent_str()?).filter(|routes| !routes.is_empty())?;
            let offer = DubboOffer::of(path.name())?;
            let route = routes.iter().find(|route| route.applies_to(&offer.version, &offer.group))?;
            Some(format!("the route \"{}\" of {}", shortened(&route.rule), shortened(&provider.service)))
        };
        route().or_else(|| self.with_target(path, provider, |target| self.router(target)))
    }

    /// The same for the instance of a Dubbo 3 application.
    pub fn router_of_instance(&self, Registered { service, host, port, .. }: &Registered) -> Option<String> {
        self.router(&RuleTarget { service: None, application: Some(service), host, port: *port })
    }

    fn router(&self, target: &RuleTarget<'_>) -> Option<String> {
        self.traffic.router(target).map(|name| format!("the rule {}", shortened(name)))
    }

    fn with_target<T>(
        &self,
        path: &ZnodePath,
        Registered { service, host, port, .. }: &Registered,
        evaluate: impl FnOnce(&RuleTarget<'_>) -> T,
    ) -> T {
        let application = self.traffic.has_applications().then(|| application(path.name())).flatten();
        evaluate(&RuleTarget {
            service: Some(service),
            application: application.as_deref(),
            host,
            port: *port,
        })
    }
}
