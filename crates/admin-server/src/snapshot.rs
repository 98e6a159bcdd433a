//! The command `snapshot`: writes a snapshot and sends it (`SnapshotCommand`).

use std::collections::HashMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::http::header::{AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures::stream;
use tokio::fs::File;
use tokio::io::AsyncReadExt;
use zab::access::Identities;
use zab::net::report::snapshot_file;
use zab::{AdminConfig, Reporter};
use zk_wire::acl::perms;

use super::commands::Command;
use super::finished;
use super::json::Object;

/// Snapshots for clients with all permissions on the root.
pub(super) struct Snapshots {
    is_enabled: bool,
    interval: Duration,
    last: Mutex<Option<Instant>>,
}

/// The snapshot timeout. Any tree that fits into memory is written sooner.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The number of bytes read and sent at a time.
const CHUNK: usize = 64 * 1024;

impl Snapshots {
    pub(super) fn new(config: &AdminConfig) -> Self {
        let is_enabled = config.snapshot_enabled;
        let interval = config.snapshot_interval;
        Snapshots { is_enabled, interval, last: Mutex::new(None) }
    }

    /// Takes a snapshot, and responds with the file unless `streaming=false`.
    pub(super) async fn answer(&self, reporter: &Reporter, arguments: &HashMap<String, String>) -> Response {
        let none = |status| finished(status, Command::Snapshot, Object::default());
        if !self.is_enabled {
            return none(StatusCode::SERVICE_UNAVAILABLE);
        }
        let tally = &reporter.facts.tally;
        if !self.is_allowed() {
            tally.snapshots_limited.fetch_add(1, Ordering::Relaxed);
            return none(StatusCode::TOO_MANY_REQUESTS);
        }
        let is_streaming = arguments.get("streaming").is_none_or(|value| value.eq_ignore_ascii_case("true"));
        match tokio::time::timeout(SNAPSHOT_TIMEOUT, taken(reporter)).await.ok().flatten() {
            Some((zxid, path)) => match sent(zxid, path, is_streaming).await {
                Ok(response) => response,
                Err(error) => {
                    tracing::warn!(%error, "cannot send a snapshot");
                    none(StatusCode::INTERNAL_SERVER_ERROR)
                }
            },
            None => none(StatusCode::INTERNAL_SERVER_ERROR),
        }
    }

    /// Whether the rate limit allows a snapshot now: at most one per interval.
    fn is_allowed(&self) -> bool {
        let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        let is_allowed = last.is_none_or(|last| last.elapsed() >= self.interval);
        if is_allowed {
            *last = Some(Instant::now());
        }
        is_allowed
    }
}

/// Returns a snapshot that contains at least the current state. Writes one if none exists.
async fn taken(reporter: &Reporter) -> Option<(i64, PathBuf)> {
    let dir = reporter.facts.data_dir();
    let tally = &reporter.facts.tally;
    let errors = tally.snapshot_errors.load(Ordering::Relaxed);
    let wanted = reporter.query_core(|core| core.view().zxid.0).await?;
    loop {
        let snapshot_dir = dir.clone();
        let found = tokio::task::spawn_blocking(move || snapshot_file(&snapshot_dir)).await.ok()?;
        if let Some((zxid, path)) = found.filter(|(zxid, _)| *zxid >= wanted) {
            return Some((zxid, path));
        }
        if tally.snapshot_errors.load(Ordering::Relaxed) != errors {
            return None;
        }
        // This does nothing while another snapshot is being written.
        reporter.query_core(|core| core.begin_snapshot()).await?;
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn sent(zxid: i64, path: PathBuf, is_streaming: bool) -> std::io::Result<Response> {
    let file = File::open(path).await?;
    let size = file.metadata().await?.len();
    let headers = [("last_zxid", format!("0x{zxid:x}")), ("snapshot_size", size.to_string())];
    if !is_streaming {
        let answer = finished(StatusCode::OK, Command::Snapshot, Object::default());
        return Ok((headers, answer).into_response());
    }
    let chunks = stream::unfold(Some(file), async |file| {
        let mut file = file?;
        let mut chunk = Vec::with_capacity(CHUNK);
        match (&mut file).take(CHUNK as u64).read_to_end(&mut chunk).await {
            Ok(0) => None,
            Ok(_) => Some((Ok(chunk), Some(file))),
            Err(error) => Some((Err(error), None)),
        }
    });
    let of_body = [(CONTENT_TYPE, "application/octet-stream".to_owned()), (CONTENT_LENGTH, size.to_string())];
    Ok((headers, of_body, Body::from_stream(chunks)).into_response())
}

/// Checks that the client has all permissions on the root. The header `Authorization` has a scheme and credentials, or
/// only the scheme `ip`.
pub(super) async fn authorize(
    reporter: &Reporter,
    address: IpAddr,
    headers: &HeaderMap,
) -> Result<(), (StatusCode, &'static str)> {
    let refused = |why| Err((StatusCode::UNAUTHORIZED, why));
    let Some(authorization) = headers.get(AUTHORIZATION) else {
        return refused("Auth info is missing for the command");
    };
    let mut words = authorization.to_str().unwrap_or_default().split(' ');
    let mut who = Identities::of_address(address, Arc::clone(&reporter.facts.config.security.rules));
    let is_proven = match (words.next(), words.next(), words.next()) {
        (Some("ip"), None, None) => true,
        (Some(scheme), Some(auth), None) => who.authenticate(scheme, Some(auth.as_bytes())).is_ok(),
        _ => false,
    };
    if !is_proven {
        return refused("Not authenticated");
    }
    let Some(acl) = reporter.query_core(|core| core.root_acl()).await else {
        return Err((StatusCode::INTERNAL_SERVER_ERROR, "Error occurred during auth"));
    };
    let all = [perms::READ, perms::WRITE, perms::CREATE, perms::DELETE, perms::ADMIN];
    if all.iter().all(|&perm| who.may(perm, &acl)) {
        Ok(())
    } else {
        Err((StatusCode::FORBIDDEN, "Not authorized"))
    }
}
