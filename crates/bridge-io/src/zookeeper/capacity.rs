//! Reports how full the sessions are.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use zoobridge_core::model::ZnodePath;
use zoobridge_core::record::{RecordKey, Records};

use super::budget::SESSION_CAPACITY;
use super::locked::lock;
use super::pool::Pool;

/// What the leader stores for `doctor` while its sessions are nearly full.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct CapacityWarning {
    /// The percentage of the capacity that is used.
    pub percent: usize,
    /// The number of sessions that the bridge can have.
    pub sessions: usize,
}

/// The same threshold as that of the alert ZoobridgeSessionsFilling.
const WARNING_PERCENT: usize = 80;

impl CapacityWarning {
    /// The directory of its record.
    pub const DIRECTORY: &str = "capacity";

    /// What the last leader has stored.
    pub fn stored(records: &Records) -> Option<Self> {
        serde_json::from_slice(records.get(&Self::key())?).ok()
    }

    fn key() -> RecordKey {
        RecordKey::new(Self::DIRECTORY, "sessions")
    }
}

impl Pool {
    /// Ends the reservations that have expired, and updates the metrics and the record. Call it regularly.
    #[doc(hidden)]
    pub fn update_capacity(&self) {
        lock(&self.0.vacancies).expire(Instant::now());
        let slots = self.0.slots();
        let used: usize = slots.iter().map(|slot| slot.room().used).sum();
        // The servers may accept fewer connections than `sessions.limit`.
        let limit = if lock(&self.0.not_opened).is_some() { 1 } else { self.0.config.limit };
        let sessions = slots.len().max(limit);
        let capacity = sessions.saturating_mul(SESSION_CAPACITY);
        self.0.metrics.used_bytes.set(i64::try_from(used).unwrap_or(i64::MAX));
        self.0.metrics.capacity_bytes.set(i64::try_from(capacity).unwrap_or(i64::MAX));
        let percent = (used * 100).checked_div(capacity).filter(|percent| *percent >= WARNING_PERCENT);
        let record =
            percent.and_then(|percent| serde_json::to_vec(&CapacityWarning { percent, sessions }).ok());
        self.state().set(CapacityWarning::key(), record.map(Bytes::from));
    }

    /// Lets any Service take the capacity that deletions in the directory of this leaf have freed.
    #[doc(hidden)]
    pub fn cancel_reservation(&self, leaf: &ZnodePath) {
        lock(&self.0.vacancies).cancel(leaf);
    }
}
