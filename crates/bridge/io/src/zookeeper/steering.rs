//! Reads the rules with which operators steer the calls to some Dubbo providers, once and without watches.

use std::collections::BTreeSet;

use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zoobridge_model::ZnodePath;
use zoobridge_model::format::dubbo::routes::{AdminRoute, ROUTERS};
use zoobridge_model::format::dubbo::routing::application;
use zoobridge_model::format::dubbo::rule_item::rules_below;
use zoobridge_model::format::dubbo::steering::SteeringRules;
use zoobridge_model::format::dubbo::traffic_rules::DubboRules;
use zoobridge_model::format::{Format, Overrides};
use zoobridge_publish::Roots;

/// The rules for the providers with these znodes: URLs, or the instances of applications.
///
/// # Errors
/// See [`RequestError`]. What an ACL hides is no error.
pub async fn read_steering(
    session: &Session,
    roots: &Roots,
    providers: &[ZnodePath],
) -> Result<SteeringRules, RequestError> {
    let mut rules = SteeringRules::default();
    let Some(root) = roots.0.get(&Format::Dubbo).filter(|_| !providers.is_empty()) else { return Ok(rules) };
    let mut directories = BTreeSet::new();
    let mut applications = BTreeSet::new();
    for path in providers {
        if roots.format_of(path) == Some(Format::Dubbo) {
            directories.extend(path.parent());
            applications.extend(application(path.name()));
        } else {
            applications.extend(path.parent().map(|directory| directory.name().to_owned()));
        }
    }

    let mut interfaces = BTreeSet::new();
    for directory in directories {
        let Some(parent) = directory.parent() else { continue };
        let Some(interface) = Format::Dubbo.service_of(parent.name()) else { continue };
        let overrides = list(session, &format!("{parent}/configurators"), &mut rules).await?;
        let routes = list(session, &format!("{parent}/{ROUTERS}"), &mut rules).await?;
        let overrides = Overrides::read(&interface, overrides.iter().map(String::as_str));
        rules.overrides.insert(directory.clone(), overrides);
        rules.routes.insert(directory, routes.iter().filter_map(|name| AdminRoute::read(name)).collect());
        interfaces.insert(interface);
    }

    let applies = |name: &&String| match DubboRules::interface_of(name) {
        Some(interface) => interfaces.contains(interface),
        None => name.rsplit_once('.').is_some_and(|(key, _)| applications.contains(key)),
    };
    let parent = rules_below(root);
    let names = list(session, parent.as_str(), &mut rules).await?;
    for name in names.iter().filter(|name| DubboRules::is_rule(name)).filter(applies) {
        match session.get(&format!("{parent}/{name}")).await {
            Err(RequestError::Refused(ErrorCode::NoAuth)) => rules.traffic.add(name, None),
            read => rules.traffic.add(name, Some(&read?.map(|(data, _)| data).unwrap_or_default())),
        }
    }
    Ok(rules)
}

async fn list(session: &Session, path: &str, rules: &mut SteeringRules) -> Result<Vec<String>, RequestError> {
    match session.children(path).await {
        Err(RequestError::Refused(ErrorCode::NoAuth)) => {
            rules.is_partial = true;
            Ok(Vec::new())
        }
        listed => Ok(listed?.unwrap_or_default().0),
    }
}
