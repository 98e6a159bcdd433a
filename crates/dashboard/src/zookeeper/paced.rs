//! Reads at a limited rate. It uses only requests that ZooKeeper 3.4 has.

use std::num::NonZeroU32;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use zk_client::{RequestError, Session};
use zk_wire::codes::ErrorCode;
use zk_wire::reply::Response;
use zk_wire::request::{Request, WatchedRead};
use zk_wire::stat::Stat;
use zoobridge_core::model::ZnodePath;

/// A slow server gets fewer requests, since no more than these wait for it.
const IN_FLIGHT: usize = 32;
/// This many bytes of a response count as one more request.
const BYTES_PER_READ: usize = 4096;
/// Unused capacity is kept for this long, which makes up for the resolution of timers.
const BURST: Duration = Duration::from_millis(20);

/// Why a znode was not read.
#[derive(Debug)]
pub(super) enum Unread {
    Missing,
    Denied,
    /// The session cannot be used any more.
    Failed(String),
}

pub(super) struct PacedSession {
    pub(super) session: Session,
    /// Whether lists and data are read with a one-time watch.
    watches: bool,
    slots: Semaphore,
    pace: Pace,
}

struct Pace {
    interval: Duration,
    /// When the next request may be sent.
    next: Mutex<Instant>,
}

impl PacedSession {
    pub(super) fn new(session: Session, watches: bool, reads_per_second: NonZeroU32) -> PacedSession {
        PacedSession { session, watches, slots: Semaphore::new(IN_FLIGHT), pace: Pace::new(reads_per_second) }
    }

    pub(super) async fn list(&self, path: &ZnodePath) -> Result<Vec<String>, Unread> {
        let response = self.send(Request::GetChildren2, path, self.watches).await?;
        let Response::Children2(listed) = response else { return Err(unexpected()) };
        self.pace.charge(listed.children.iter().map(String::len).sum());
        Ok(listed.children)
    }

    pub(super) async fn get(&self, path: &ZnodePath, watch: bool) -> Result<(Bytes, Stat), Unread> {
        let response = self.send(Request::GetData, path, watch && self.watches).await?;
        let Response::Data(read) = response else { return Err(unexpected()) };
        let data = read.data.unwrap_or_default();
        self.pace.charge(data.len());
        Ok((data, read.stat))
    }

    pub(super) async fn stat(&self, path: &ZnodePath, watch: bool) -> Result<Stat, Unread> {
        let response = self.send(Request::Exists, path, watch && self.watches).await?;
        let Response::Stat(read) = response else { return Err(unexpected()) };
        Ok(read.stat)
    }

    async fn send(
        &self,
        kind: fn(WatchedRead) -> Request,
        path: &ZnodePath,
        watch: bool,
    ) -> Result<Response, Unread> {
        let _slot = self.slots.acquire().await;
        self.pace.wait().await;
        let response = self.session.request(kind(WatchedRead { path: path.to_string(), watch })).await;
        response.map_err(|error| match error {
            RequestError::Refused(ErrorCode::NoNode) => Unread::Missing,
            RequestError::Refused(ErrorCode::NoAuth) => Unread::Denied,
            RequestError::NotSent(lost) | RequestError::Unknown(lost) => Unread::Failed(lost.to_string()),
            error => Unread::Failed(error.to_string()),
        })
    }
}

fn unexpected() -> Unread {
    Unread::Failed("the server sent a response of the wrong type".to_owned())
}

impl Pace {
    fn new(reads_per_second: NonZeroU32) -> Pace {
        Pace { interval: Duration::from_secs(1) / reads_per_second.get(), next: Mutex::new(Instant::now()) }
    }

    async fn wait(&self) {
        let turn = self.reserve(self.interval);
        if turn > Instant::now() + BURST {
            tokio::time::sleep_until(turn - BURST).await;
        }
    }

    /// Delays later requests for a response of this size.
    fn charge(&self, bytes: usize) {
        self.reserve(self.interval.mul_f64(bytes as f64 / BYTES_PER_READ as f64));
    }

    fn reserve(&self, time: Duration) -> Instant {
        let mut next = self.next.lock().unwrap_or_else(PoisonError::into_inner);
        let turn = Instant::now().max(*next);
        *next = turn + time;
        turn
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn requests_and_bytes_count_and_idle_time_is_not_saved_up() {
        let pace = Pace::new(NonZeroU32::new(1_000).unwrap());
        for (bytes, seconds) in [(0, 1.0), (4 * BYTES_PER_READ, 5.0)] {
            tokio::time::sleep(Duration::from_secs(60)).await;
            let began = Instant::now();
            for _ in 0..1_000 {
                pace.wait().await;
                pace.charge(bytes);
            }
            assert!((began.elapsed().as_secs_f64() - seconds).abs() < 0.05, "{:?}", began.elapsed());
        }
    }
}
