//! What the histories know beyond the last agreed state: which ConfigMap is live, and which keys a binding inherits.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt};
use tokio::sync::OnceCell;
use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zoobridge_bindings::{Agreed, BindingResolver, Observed, Spec, Succession, Written};
use zoobridge_io::zookeeper::Own;
use zoobridge_model::ZnodePath;

use super::requests::Candidates;
use super::revisions::{History, HistoryError, last_checkpoint, written_paths};
use super::sides::Sides;
use super::writers::read_claims;

/// How many checkpoints, and how many whole histories, are read at a time.
const READS: usize = 64;
const HISTORIES: usize = 8;

/// Gives a resolver these candidates, with their recorded successions. If they are the `first` ones, it also gets the
/// claims of the previous leader.
///
/// # Errors
/// ZooKeeper does not respond. The resolver is then unchanged.
pub async fn add_candidates(
    resolver: &mut BindingResolver,
    session: &Session,
    own: &Own,
    candidates: Candidates,
    first: bool,
) -> Result<(), RequestError> {
    session.sync("/").await?;
    let claims = if first { Some(read_claims(session, own).await?) } else { None };
    let known = &*resolver;
    let reads = candidates.into_iter().map(|(name, requests)| async move {
        let needs_record = !requests.is_empty() && !known.knows(&name);
        let checkpoint = if needs_record { last_checkpoint(session, own, &name).await? } else { None };
        let succession = checkpoint.as_ref().map(Succession::recorded).unwrap_or_default();
        Ok::<_, RequestError>((name, requests, succession))
    });
    let read: Vec<_> = futures::stream::iter(reads).buffered(READS).try_collect().await?;
    resolver.inherit(claims.unwrap_or_default());
    for (name, requests, succession) in read {
        resolver.set_candidates(name, requests, succession);
    }
    Ok(())
}

/// Where a binding that has not ended writes, and where it has written.
pub struct BindingPaths {
    /// `None` while it is refused, which may be due to a typo in its path.
    current: Option<ZnodePath>,
    /// Read once for all bindings of a namespace, each of which would otherwise read the histories of all others. It
    /// cannot become outdated, because new revisions are about the current path.
    written: OnceCell<BTreeSet<String>>,
}

impl BindingPaths {
    pub(super) fn new(spec: &Spec) -> Self {
        let current = spec.refusal.is_none().then(|| spec.binding.path.clone());
        BindingPaths { current, written: OnceCell::new() }
    }

    /// Whether the binding `name` has written at this path, and now runs at another one.
    async fn has_left(
        &self,
        path: &ZnodePath,
        name: &str,
        session: &Session,
        own: &Own,
    ) -> Result<bool, RequestError> {
        if self.current.as_ref().is_none_or(|current| current == path) {
            return Ok(false);
        }
        let written = self.written.get_or_try_init(|| written_paths(session, own, name)).await?;
        Ok(written.contains(path.as_str()))
    }
}

/// Adds to a history the keys that its binding inherits: those that it, or another binding of its namespace, has last
/// written at this path. `running` spares reading the histories of bindings that have neither ended nor left the path.
/// For `has_resumed`, see [`Observed::inherits_after`].
///
/// # Errors
/// See [`HistoryError`].
pub async fn inherit(
    history: &mut History,
    sides: &Sides,
    session: &Session,
    own: &Own,
    running: impl Fn(&str) -> Option<Arc<BindingPaths>>,
    has_resumed: bool,
) -> Result<(), HistoryError> {
    let observed = sides.observed(history, Written::Yes);
    let Some(after) = observed.inherits_after(has_resumed) else { return Ok(()) };
    let binding = &sides.terms.binding;
    let (mut names, _) = session.children(own.bindings.as_str()).await?.unwrap_or_default();
    // The name of a binding in the file does not show its namespace.
    names.retain(|name| name.split_once('.').is_none_or(|(namespace, _)| namespace == binding.namespace));
    let read = |name: String| {
        let paths = running(&name);
        async move {
            let may_have_keys = match paths {
                _ if name == binding.name => after == 0,
                Some(paths) => paths.has_left(&binding.path, &name, session, own).await?,
                None => true,
            };
            if may_have_keys {
                inheritance(observed, &name, after, session, own).await
            } else {
                Ok(Agreed::new())
            }
        }
    };
    let reads: Vec<_> = names.into_iter().map(read).collect();
    let inherited: Vec<_> = futures::stream::iter(reads).buffered(HISTORIES).try_collect().await?;
    history.inherited = inherited.into_iter().flatten().collect();
    Ok(())
}

/// The inheritance from the last revision that the binding `name` has recorded at this path, after this zxid.
async fn inheritance(
    observed: Observed<'_>,
    name: &str,
    after: i64,
    session: &Session,
    own: &Own,
) -> Result<Agreed, HistoryError> {
    let history = match History::read(session, own, name).await {
        Err(HistoryError::Request(RequestError::Refused(ErrorCode::NoAuth))) => return Ok(Agreed::new()),
        read => read?,
    };
    for number in Vec::from_iter(history.numbers().rev()) {
        let Some(recorded) = history.revision_if_intact(session, number).await? else { continue };
        if recorded.czxid <= after {
            break;
        }
        if let Some(keys) = observed.inheritance(name, &recorded.revision, &recorded.checkpoint) {
            return Ok(keys);
        }
    }
    Ok(Agreed::new())
}
