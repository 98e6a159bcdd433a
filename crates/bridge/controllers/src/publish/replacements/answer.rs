//! Whether the other providers of an application may stop. The first row that applies decides:
//!
//! | the other providers | answer |
//! |---|---|
//! | offer something that no published pod does | no |
//! | are admitted by an import whose `addresses` or `ports` refuse a pod | no |
//! | may be hidden by an ACL, or do not list their interfaces | unknown |
//! | have a route or a tag rule | unknown |
//! | offer nothing else, or do not exist | yes |

use std::sync::Arc;

use zoobridge_import::{Import, Inadmissible};
use zoobridge_model::format::Format;
use zoobridge_model::format::dubbo::steering::SteeringRules;
use zoobridge_publish::Condition;
use zoobridge_publish::exports::{Offer, Offers};

/// What a search has found for one Service.
pub(super) struct OtherOffers {
    pub(super) offers: Offers,
    pub(super) rules: Arc<SteeringRules>,
    /// Whether an ACL may hide more.
    pub(super) is_partial: bool,
}

/// The offers in a message.
const NAMED: usize = 5;

/// `is_of_sibling` is whether another Service publishes an offer.
pub(super) fn answer(
    pods: &Offers,
    others: &OtherOffers,
    imports: &[Import],
    is_of_sibling: impl Fn(&Offer) -> bool,
) -> Condition {
    let is_missing = |offer: &&Offer| pods.endpoints(offer).is_none() && !is_of_sibling(offer);
    let missing = Vec::from_iter(others.offers.iter().map(|(offer, _)| offer).filter(is_missing));
    let obstacles = [
        (!missing.is_empty()).then(|| only_others_offer(&missing, pods, &others.offers)),
        imports.iter().find_map(|import| refusal_by(import, pods, &others.offers)),
    ];
    let obstacles = Vec::from_iter(obstacles.into_iter().flatten());
    if !obstacles.is_empty() {
        let message = format!("keep the other providers running: {}", obstacles.join("; "));
        Condition::new(Some(false), "OtherProvidersNeeded", message)
    } else if others.is_partial {
        let message = "the bridge may not read all of the registry, so the other providers may offer more than the pods";
        Condition::new(None, "SearchIncomplete", message)
    } else if others.offers.may_have_more_than(pods) {
        let message = "other providers register only an instance, with another revision than the pods', so the registry \
                       does not list their interfaces; compare those yourself";
        Condition::new(None, "SearchIncomplete", message)
    } else if let Some(router) = others.offers.router() {
        let message = format!(
            "the pods offer all that the other providers do, but {router} may send some calls only to those; check that it \
             admits the pods"
        );
        Condition::new(None, "RoutingRules", message)
    } else if others.offers.is_empty() {
        Condition::new(Some(true), "NoOtherProviders", "no provider of the application registers itself")
    } else {
        Condition::new(Some(true), "AllOffered", "the pods offer all that the other providers do")
    }
}

/// Anybody can claim an application's name. So a Service learns its interfaces only if it is granted one of them.
fn only_others_offer(missing: &[&Offer], pods: &Offers, others: &Offers) -> String {
    let is_shared = |offer: &Offer| pods.iter().any(|(own, _)| own.directory == offer.directory);
    if !others.iter().any(|(offer, _)| is_shared(offer)) {
        return "the pods offer none of their names; `zoobridge explain APPLICATION --server` lists those"
            .to_owned();
    }
    let named = Vec::from_iter(missing.iter().take(NAMED).map(ToString::to_string)).join(", ");
    match missing.len().saturating_sub(NAMED) {
        0 => format!("only they offer {named}"),
        more => format!("only they offer {named} and {more} more"),
    }
}

/// Why the callers of an imported Service would reach fewer pods than are published, or none.
fn refusal_by(import: &Import, pods: &Offers, others: &Offers) -> Option<String> {
    others.iter().filter(|(offer, _)| reads(import, offer)).find_map(|(offer, endpoints)| {
        // Without an admitted provider, the import has no callers to lose.
        endpoints.iter().find(|(host, port)| import.check_endpoint(host, *port, false).is_ok())?;
        let mut refusals =
            pods.endpoints(offer)?.iter().map(|(host, port)| import.check_endpoint(host, *port, false));
        // A pod's address would change the message in each rollout.
        let key = match refusals.find_map(Result::err)? {
            Inadmissible::Port(port) => format!("ports lack {port}"),
            _ => "addresses do not include them".to_owned(),
        };
        Some(format!("the import {} refuses pods of {offer}, because its {key}", import.name))
    })
}

fn reads(import: &Import, offer: &Offer) -> bool {
    let is_interface = !offer.protocol.is_empty();
    let has_layout = match import.format.structure() {
        Format::Dubbo => is_interface,
        Format::Curator => !is_interface,
        _ => false,
    };
    let below_root = offer.directory.strip_prefix(import.root.as_str().trim_end_matches('/'));
    has_layout
        && !import.election
        && below_root.is_some_and(|rest| rest.starts_with('/'))
        && import.wants(&offer.name)
}
