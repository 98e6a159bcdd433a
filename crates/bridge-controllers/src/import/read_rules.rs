//! Reads the traffic rules of Dubbo.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt};
use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zoobridge_core::import::{DUBBO_MAPPING, DUBBO_RULES, DubboRules, Import};
use zoobridge_core::model::ZnodePath;

use super::read::{READS, retried};

/// The paths that must be watched for the rules, besides the roots of the imports.
pub(super) fn rule_roots(imports: &[Import]) -> Vec<ZnodePath> {
    let paths = [DUBBO_RULES, DUBBO_MAPPING].into_iter().filter_map(|path| ZnodePath::new(path).ok());
    let is_watched =
        |path: &ZnodePath| imports.iter().any(|import| *path == import.root || path.is_below(&import.root));
    paths.filter(|path| imports.iter().any(Import::has_dubbo_rules) && !is_watched(path)).collect()
}

/// Whether a change of this znode may change the `known` rules.
pub(super) fn concerns_rules(path: &str, known: &DubboRules) -> bool {
    match path.rsplit_once('/') {
        Some((DUBBO_RULES, name)) => DubboRules::is_rule(name),
        Some((DUBBO_MAPPING, interface)) => known.interfaces().contains(interface),
        _ => false,
    }
}

/// Reads all rules.
pub(super) async fn read_rules(session: &Session) -> Result<DubboRules, RequestError> {
    let mut rules = DubboRules::default();
    let names = match retried(|| session.children(DUBBO_RULES)).await {
        Ok(children) => children.unwrap_or_default().0,
        Err(RequestError::Refused(ErrorCode::NoAuth)) => return Ok(DubboRules::unreadable()),
        Err(error) => return Err(error),
    };
    let names = names.into_iter().filter(|name| DubboRules::is_rule(name)).collect();
    for (name, data) in read_children(session, DUBBO_RULES, names).await? {
        rules.add(&name, data.as_deref());
    }
    for (interface, data) in read_children(session, DUBBO_MAPPING, rules.interfaces()).await? {
        rules.map(&interface, &data.unwrap_or_default());
    }
    Ok(rules)
}

/// The data of these children, in their order. It is empty for a missing one, and `None` if the bridge may not read it.
async fn read_children(
    session: &Session,
    parent: &str,
    names: BTreeSet<String>,
) -> Result<Vec<(String, Option<Bytes>)>, RequestError> {
    let paths = names.iter().filter_map(|name| ZnodePath::new(parent).ok()?.child(name).ok());
    let reads = Vec::from_iter(paths.map(|path| read_data(session, path).boxed()));
    futures::stream::iter(reads).buffered(READS).try_collect().await
}

async fn read_data(session: &Session, path: ZnodePath) -> Result<(String, Option<Bytes>), RequestError> {
    let data = match retried(|| session.get(path.as_str())).await {
        Ok(read) => Some(read.map(|(data, _)| data).unwrap_or_default()),
        Err(RequestError::Refused(ErrorCode::NoAuth)) => None,
        Err(error) => return Err(error),
    };
    Ok((path.name().to_owned(), data))
}
