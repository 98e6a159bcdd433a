//! Finds out what a server supports. A probe only reads, so the leader's release does not matter. It has a session of
//! its own, because an unknown request closes the connection.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::OnceCell;
use tokio::time::{Instant, timeout};
use zk_wire::codes::AddWatchMode;

use super::{Fallback, Support, lock};
use crate::credentials::Permit;
use crate::error::{Lost, RequestError};
use crate::options::{Opening, Options};
use crate::session::attach;

/// When each server's last probe began, and its result.
pub(super) type RecentProbes = Mutex<BTreeMap<Option<SocketAddr>, (Instant, Arc<OnceCell<Support>>)>>;

/// Sessions that reconnect together share a probe. A restart with another release takes longer than this.
const VALIDITY: Duration = Duration::from_secs(1);
/// After the server has closed the probe's connection, its empty session lasts this long.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// The path of the watch. It need not exist.
const PATH: &str = "/zoobridge-probe";
/// A server may close the connection before its refusal is sent. It must do so this often in a row, and answer another
/// read each time.
const ATTEMPTS: usize = 3;

impl Fallback {
    /// What a session may send to a server. `dial` opens another connection to it, if a probe is needed.
    pub async fn support_of<S, F>(
        &self,
        server: Option<SocketAddr>,
        dial: impl Fn() -> F,
        options: &Options,
    ) -> Support
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
        F: Future<Output = Option<S>>,
    {
        if !self.is_needed() && !self.is_suspected.load(Ordering::Relaxed) {
            return Support::Complete;
        }
        let result = {
            let mut probes = lock(&self.probes);
            probes.retain(|_, (began, _)| began.elapsed() < VALIDITY);
            Arc::clone(&probes.entry(server).or_insert_with(|| (Instant::now(), Arc::default())).1)
        };
        let probing = async { Support::probe(dial, options).await.ok_or(()) };
        match timeout(options.handshake / 2, result.get_or_try_init(|| probing)).await {
            Ok(Ok(&support)) => {
                self.is_suspected.store(false, Ordering::Relaxed);
                self.record(support);
                support
            }
            // A failed probe must not keep a session from attaching. The fallback works on every server.
            _ if self.has_basic_server() => Support::Basic,
            _ if self.is_needed() => Support::NoPersistentWatches,
            _ => Support::Complete,
        }
    }
}

impl Support {
    /// Probes the server that `dial` connects to. `None` if it is unavailable.
    pub async fn probe<S, F>(dial: impl Fn() -> F, options: &Options) -> Option<Support>
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
        F: Future<Output = Option<S>>,
    {
        for _ in 0..ATTEMPTS {
            let opening = Opening::New { timeout: SESSION_TIMEOUT };
            let (session, _events) =
                attach(dial().await?, Permit::grant(), opening, options.clone()).await.ok()?;
            let session = session.retrying_throttled_requests();
            session.exists(PATH).await.ok()?;
            let support = match session.add_watch(PATH, AddWatchMode::Persistent).await {
                Ok(()) => Support::Complete,
                Err(RequestError::Refused(code)) => Support::shown_by(code),
                Err(RequestError::Unknown(Lost::Closed | Lost::Io(_))) => continue,
                Err(_) => return None,
            };
            if support != Support::Basic {
                let _ = session.close().await;
            }
            return Some(support);
        }
        Some(Support::Basic)
    }
}
