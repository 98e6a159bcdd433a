//! Which registered service an imported Service represents.
//!
//! Two registered services can have the same name: in two roots or ensembles, or by an import's own names. The first
//! one owns the Service. If it has no instance any more and another one has, the Service is handed over, with its
//! address. So it is never without endpoints while an instance is registered. Imports with `join` add their endpoints
//! instead. Pods that this bridge publishes count after all other instances.

use std::time::Duration;

use zoobridge_model::{Known, ServiceKey};

use super::claims::{Claim, Claims};
use super::idle::UNTIL_EVICTED;
use super::instance::Backends;
use super::names;
use super::registry::Registry;
use super::state::OurService;

/// The outcome for one of our Services.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Holder<'c> {
    /// Nothing changes, since its source has not been read.
    Unknown,
    /// Its import or its instances are gone, so it is deleted.
    Nobody,
    /// The annotations that name its source were modified, and nothing is registered under its name. It has no
    /// endpoints, and is kept for this long.
    Nameless(Duration),
    /// It represents this registered service. If nothing is registered there are no endpoints, and it may only be kept
    /// for this long.
    Is(Claim, Option<&'c Backends>, Option<Duration>),
}

/// Decides which registered service `ours` represents. `is_over` returns whether it has been without instances for this
/// long.
pub(super) fn holder<'c>(
    key: &ServiceKey,
    ours: &OurService,
    claims: &'c Claims,
    imports: &[Registry],
    is_over: impl Fn(Duration) -> bool,
) -> Holder<'c> {
    if names::is_reserved(&key.name) {
        return Holder::Nobody;
    }
    let here = claims.of(key);
    let with_instances =
        || here.first().map(|(claim, backends)| Holder::Is(claim.clone(), Some(backends), None));
    let with_pods = || claims.published(key).keys().next().map(|claim| Holder::Is(claim.clone(), None, None));
    let next = || with_instances().or_else(with_pods);
    let Some(import) = imports.iter().position(|registry| registry.import().name == ours.import) else {
        // Another import may claim it as soon as that has been read.
        let is_known = imports.iter().all(Registry::is_known);
        return next().unwrap_or(if is_known { Holder::Nobody } else { Holder::Unknown });
    };
    let registry = &imports[import];
    let keep_for = registry.import().keep_for;
    let source = ours.source.clone().filter(|source| source.directory.is_below(&registry.import().root));
    let Some(source) = source else {
        // The annotations that name the source were modified.
        return match next() {
            Some(next) => next,
            None if !registry.is_readable() => Holder::Unknown,
            None if is_over(keep_for) => Holder::Nobody,
            None => Holder::Nameless(keep_for),
        };
    };
    let claim = Claim { import, source };
    if let Some(backends) = here.get(&claim) {
        return Holder::Is(claim, Some(backends), None);
    }
    // It has instances, although their hosts have not been resolved.
    if claims.is_unresolved(key, &claim) {
        return Holder::Is(claim, None, None);
    }
    let Known::Known(exists) = registry.exists(&claim.source.directory) else { return Holder::Unknown };
    if let Some(next) = with_instances() {
        return next;
    }
    // Published pods keep the Service, unless they have another one by now.
    let name = registry.import().service_of(&claim.source.service);
    if claims.published(&name).contains_key(&claim) && (name == *key || claims.first(&name).is_none()) {
        return Holder::Is(claim, None, None);
    }
    if let Some(next) = with_pods() {
        return next;
    }
    // The import may use different names now. The Service is kept for a while under its former one.
    let backends = claims.renamed(import, registry.import(), ours).map(|(_, backends)| backends);
    let renamed = backends.is_some() || name != *key;
    // Many frameworks delete the directory with its last instance and create it again with the next one.
    let is_deletable = renamed || !exists || registry.has_other_than(&claim.source);
    let stays = if is_deletable { keep_for } else { UNTIL_EVICTED };
    if is_over(stays) { Holder::Nobody } else { Holder::Is(claim, backends, Some(stays)) }
}
