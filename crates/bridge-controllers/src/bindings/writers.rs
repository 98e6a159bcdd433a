//! Which clusters write which paths. Each bridge lists the claims of its bindings in the data of its own directory: for
//! its next leader, and so that a bridge whose writes are reverted can name the other writer.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use zk_client::{RequestError, Session};
use zk_wire::multi::WriteOp;
use zk_wire::request::SetDataRequest;
use zoobridge_core::bindings::{Claim, Claims};
use zoobridge_core::format::printable;
use zoobridge_core::model::ZnodePath;
use zoobridge_io::zookeeper::{Own, Pool, WriteError};

#[derive(Default, Serialize, Deserialize)]
struct Writes {
    bindings: Vec<Claim>,
}

/// How many other clusters are read, and how many are named.
const MAX_CLUSTERS: usize = 1_000;
const NAMED: usize = 3;
/// The maximum size of the published list.
const MAX_BYTES: usize = 900_000;

/// Reads the claims that a leader has stored. If they are lost, the oldest of overlapping ConfigMaps is bound.
///
/// # Errors
/// ZooKeeper rejects the request, or does not respond.
pub async fn read_claims(session: &Session, own: &Own) -> Result<Claims, RequestError> {
    session.sync("/").await?;
    let data = session.get(own.root.as_str()).await?.map(|(data, _)| data).unwrap_or_default();
    Ok(serde_json::from_slice::<Writes>(&data).unwrap_or_default().bindings.into_iter().collect())
}

/// Stores the claims.
pub(super) fn announce(
    pool: Pool,
    claims: &Claims,
    session: Arc<Session>,
) -> impl Future<Output = ()> + use<> {
    let bindings = claims.iter().cloned().collect();
    let data = serde_json::to_vec(&Writes { bindings }).ok().filter(|data| data.len() <= MAX_BYTES);
    let (data, path) = (data.unwrap_or_default(), pool.own().root.to_string());
    async move {
        let publish = async {
            if session.get(&path).await?.is_some_and(|(there, _)| there != data) {
                let set = SetDataRequest { path: path.clone(), data: Some(data.into()), version: -1 };
                pool.leads().await;
                pool.commit(vec![WriteOp::SetData(set)]).await?;
            }
            Ok::<_, WriteError>(())
        };
        if let Err(error) = publish.await {
            tracing::warn!(%path, "cannot publish this cluster's bindings, so other bridges cannot name it: {error}");
        }
    }
}

/// The bindings of other clusters that write at, above or below this path. `None` if none is known.
pub(super) async fn others(session: &Session, own: &Own, path: &ZnodePath) -> Option<String> {
    let directory = own.root.parent()?;
    let (clusters, _) = session.children(directory.as_str()).await.ok()??;
    let mut found = Vec::new();
    for cluster in clusters.iter().filter(|name| *name != own.root.name()).take(MAX_CLUSTERS) {
        let Ok(Some((data, _))) = session.get(directory.child(cluster).ok()?.as_str()).await else {
            continue;
        };
        let overlaps = |other: &Claim| {
            ZnodePath::new(&other.path).is_ok_and(|it| it == *path || it.is_below(path) || path.is_below(&it))
        };
        let Writes { bindings } = serde_json::from_slice(&data).unwrap_or_default();
        let named =
            |Claim { name, .. }| format!("binding {} of cluster {}", printable(&name), printable(cluster));
        found.extend(bindings.into_iter().find(overlaps).map(named));
    }
    found.sort();
    found.truncate(NAMED);
    (!found.is_empty()).then(|| found.join(" or "))
}
