//! What differs between healthy installations. Unlike a fault, a condition holds for the whole run.

use std::time::Duration;

use serde::Deserialize;

use super::release::Release;

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Conditions {
    /// The session timeout that the bridge asks for and is granted.
    pub(super) session_seconds: u64,
    /// The API server returns at most this many objects in a page.
    pub(super) page_size: usize,
    /// The time that each request waits in the API server, in addition to the network's delay. Open watches deliver at
    /// once.
    pub(super) latency_ms: u64,
    /// Of a replica's requests for each path, one in so many gets 429.
    pub(super) throttles_every: Option<usize>,
    /// Whether ZooKeeper answers a create2 in a multi without a stat, as Apache's does before 3.7.2 and 3.8.2.
    pub(super) has_old_multi: bool,
    /// On all but the current release of ZooKeeper, the bridge needs its fallback.
    pub(super) release: Release,
    /// The longest sequence of requests that one change needs, such as the pages of a list and the watch after it.
    pub(super) round_trips: u32,
    /// The keeper's `holdFor`, if there is one.
    pub(super) keeper_seconds: Option<u64>,
    /// Whether the keeper is that of another cluster with the same name. The replicas must then do without it.
    pub(super) is_keeper_foreign: bool,
    /// How long a new leader reads its znodes, and then the staging root, as in a large installation. Each of its first
    /// plans takes a tenth of that.
    pub(super) takeover_seconds: Option<u64>,
}

/// `Retry-After: 1` with the client's jitter.
const RETRY_AFTER: Duration = Duration::from_millis(1_250);

impl Default for Conditions {
    fn default() -> Self {
        Conditions {
            session_seconds: 30,
            page_size: 500,
            latency_ms: 0,
            throttles_every: None,
            has_old_multi: false,
            release: Release::Current,
            round_trips: 8,
            keeper_seconds: None,
            is_keeper_foreign: false,
            takeover_seconds: None,
        }
    }
}

impl Conditions {
    pub(super) fn random(seed: u64) -> Conditions {
        // The world's generator has the same seed, and must not repeat these choices.
        let mut random = fastrand::Rng::with_seed(!seed);
        Conditions {
            session_seconds: random.choice([10, 30, 30, 120]).unwrap(),
            page_size: random.choice([3, 500]).unwrap(),
            latency_ms: random.choice([0, 0, 200, 2_000]).unwrap(),
            throttles_every: random.choice([None, None, Some(4), Some(8)]).unwrap(),
            has_old_multi: random.bool(),
            release: if random.bool() {
                Release::Current
            } else {
                random.choice([Release::Old, Release::OldAndSilent, Release::Mixed]).unwrap()
            },
            keeper_seconds: random.choice([10, 30, 3_600]),
            is_keeper_foreign: random.u8(..4) == 0,
            takeover_seconds: random.choice([None, Some(1), Some(4)]).unwrap(),
            ..Conditions::default()
        }
    }

    pub(super) fn session_timeout(&self) -> Duration {
        Duration::from_secs(self.session_seconds)
    }

    pub(super) fn latency(&self) -> Duration {
        Duration::from_millis(self.latency_ms)
    }

    /// How much longer anything may take than with an idle API server.
    pub(super) fn api_delay(&self) -> Duration {
        self.round_trips * self.request_delay()
    }

    /// The same for one request.
    pub(super) fn request_delay(&self) -> Duration {
        self.latency() + self.throttles_every.map_or(Duration::ZERO, |_| RETRY_AFTER)
    }

    /// The time in which the bridge must recover from any faults, with an idle API server.
    pub(super) fn recovery(&self) -> Duration {
        Duration::from_secs(30 + self.session_seconds.max(30))
    }
}
