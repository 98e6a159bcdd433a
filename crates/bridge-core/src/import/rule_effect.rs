//! What the traffic rules of Dubbo do to one provider, for display.

use super::dubbo_rules::{DubboRules, Routing, RuleTarget};
use crate::model::Host;

/// Whether the provider can still get calls, and a clause that says what the rules do. `None` if they do nothing.
///
/// `service` is `interface[:version[:group]]`, or `None` for an instance of a whole application.
#[must_use]
pub fn rule_effect(
    rules: &DubboRules,
    service: Option<&str>,
    application: &str,
    host: &Host,
    port: u16,
) -> Option<(bool, &'static str)> {
    match rules.verdict(&RuleTarget { service, application: Some(application), host, port }) {
        Routing::Called => None,
        Routing::Excluded => Some((false, "a Dubbo rule disables it")),
        Routing::Avoided => Some((true, "a Dubbo rule sends calls to other providers first")),
        _ => Some((true, "a Dubbo rule gives it a tag")),
    }
}
