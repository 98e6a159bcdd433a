//! Reads whether callers find anybody in the directories in which a Service was published.

use zk_client::{RequestError, Session};
use zoobridge_core::format::dubbo_routing::ProviderSettings;
use zoobridge_core::format::{Format, Overrides, Registered};
use zoobridge_core::model::ZnodePath;
use zoobridge_core::publish::Roots;
use zoobridge_core::verdict::OutageCheck;

/// The most znodes that are read in one directory. Usually the first is a ready provider.
const MAX_ZNODES: usize = 256;

/// Whether one of the directories has no ready provider, of any client.
///
/// # Errors
/// See [`RequestError`].
pub async fn is_outage(session: &Session, roots: &Roots, check: &OutageCheck) -> Result<bool, RequestError> {
    for directory in &check.directories {
        let (names, stat) = session.children(directory.as_str()).await?.unwrap_or_default();
        if check.needs_former_child && stat.cversion == 0 {
            continue;
        }
        if !may_have_ready_provider(session, roots, directory, &names).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn may_have_ready_provider(
    session: &Session,
    roots: &Roots,
    directory: &ZnodePath,
    names: &[String],
) -> Result<bool, RequestError> {
    for path in names.iter().take(MAX_ZNODES).filter_map(|name| directory.child(name).ok()) {
        let Some((data, _)) = session.get(path.as_str()).await? else { continue };
        if roots.registered(&path, &data).is_some_and(|provider| accepts_calls(roots, &path, &provider)) {
            return Ok(true);
        }
    }
    Ok(names.len() > MAX_ZNODES)
}

/// Dubbo's consumers call a provider with weight 0 if they have no other.
fn accepts_calls(roots: &Roots, path: &ZnodePath, provider: &Registered) -> bool {
    if roots.format_of(path) == Some(Format::Dubbo) {
        !ProviderSettings::of_url(&Overrides::default(), provider, path.name()).is_disabled
    } else {
        provider.ready
    }
}
