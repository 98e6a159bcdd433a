//! Reads whether callers find anybody in the directories in which a Service was published.

use std::collections::BTreeSet;

use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zoobridge_io::zookeeper::steering::read_steering;
use zoobridge_model::ZnodePath;
use zoobridge_model::format::dubbo::routing::ProviderSettings;
use zoobridge_model::format::{DubboOffer, Format};
use zoobridge_model::verdict::{LostOffers, Offers, OutageCheck, Providers, missed_offer, replaced_provider};
use zoobridge_publish::Roots;

/// The most znodes whose data is read in one directory. Usually the first is a ready provider.
const MAX_ZNODES: usize = 256;

/// Whether one of the directories has no provider, of any client, that the callers of the `lost` offers would call.
/// One that the session may not read shows no outage, and hides none of the others.
///
/// # Errors
/// See [`RequestError`].
pub async fn is_outage(
    session: &Session,
    roots: &Roots,
    check: &OutageCheck,
    lost: &LostOffers,
) -> Result<bool, RequestError> {
    for directory in &check.directories {
        match has_outage(session, roots, directory, check.needs_former_child, &lost.last).await {
            Ok(true) => return Ok(true),
            Ok(false) | Err(RequestError::Refused(ErrorCode::NoAuth)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

/// The providers that registered consumers miss, because a Service has replaced these offers.
///
/// # Errors
/// See [`RequestError`].
pub async fn replaced_providers(
    session: &Session,
    roots: &Roots,
    replaced: &Offers,
) -> Result<Providers, RequestError> {
    let children = async |path: &ZnodePath| match session.children(path.as_str()).await {
        Err(RequestError::Refused(ErrorCode::NoAuth)) => Ok(None),
        read => read.map(|found| found.map(|(names, _)| names)),
    };
    for (directory, replaced) in replaced {
        let Ok(directory) = ZnodePath::new(directory) else { continue };
        let Some(consumers) = directory.parent().and_then(|parent| parent.child("consumers").ok()) else {
            continue;
        };
        let names = children(&consumers).await?.unwrap_or_default();
        let wanted: BTreeSet<_> = names.iter().filter_map(|name| DubboOffer::of(name)).collect();
        if missed_offer(replaced, &wanted, &BTreeSet::new()).is_some()
            && let Some(names) = children(&directory).await?
            && let Some(offer) =
                missed_offer(replaced, &wanted, &enabled_offers(session, roots, &directory, &names).await?)
        {
            // One is enough for the page, and a release changes all its interfaces alike.
            return Ok([replaced_provider(&directory, offer)].into());
        }
    }
    Ok(Providers::new())
}

async fn has_outage(
    session: &Session,
    roots: &Roots,
    directory: &ZnodePath,
    needs_former_child: bool,
    last: &Offers,
) -> Result<bool, RequestError> {
    let (names, stat) = session.children(directory.as_str()).await?.unwrap_or_default();
    if needs_former_child && stat.cversion == 0 {
        return Ok(false);
    }
    if directory.child("provider").is_ok_and(|leaf| roots.format_of(&leaf) == Some(Format::Dubbo)) {
        let offered = enabled_offers(session, roots, directory, &names).await?;
        let is_served = |wanted: &DubboOffer| offered.iter().any(|offer| offer.serves(wanted));
        let lost = last.get(directory.as_str());
        return Ok(!lost.map_or_else(|| is_served(&DubboOffer::any()), |lost| lost.iter().all(is_served)));
    }
    // An instance does not show its tag by name, so the interfaces of the lost pods decide.
    let had_tags = !last.is_empty() && last.values().flatten().all(DubboOffer::has_tag);
    for path in names.iter().take(MAX_ZNODES).filter_map(|name| directory.child(name).ok()) {
        let Some((data, _)) = session.get(path.as_str()).await? else { continue };
        if roots.registered(&path, &data).is_some_and(|provider| provider.ready)
            && (had_tags || !ProviderSettings::of_instance(&data).has_tag)
        {
            return Ok(false);
        }
    }
    Ok(names.len() <= MAX_ZNODES)
}

/// The offers of the providers with these names, after operators' rules. Dubbo's consumers call one with weight 0 if they
/// have no other.
async fn enabled_offers(
    session: &Session,
    roots: &Roots,
    directory: &ZnodePath,
    names: &[String],
) -> Result<BTreeSet<DubboOffer>, RequestError> {
    let paths = Vec::from_iter(names.iter().filter_map(|name| directory.child(name).ok()));
    let rules = read_steering(session, roots, &paths).await?;
    let is_enabled = |path: &&ZnodePath| {
        roots.registered(path, &[]).is_some_and(|provider| !rules.is_disabled(path, &provider))
    };
    Ok(paths.iter().filter(is_enabled).filter_map(|path| DubboOffer::of(path.name())).collect())
}
