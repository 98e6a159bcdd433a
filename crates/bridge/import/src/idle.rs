//! Services without instances, and registered services that wait for room under `maxServices`.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use zoobridge_model::ServiceKey;

use super::change::ObjectChange;
use super::service::ImportPlan;

/// How long a Service stays whose directory exists, and is empty.
pub(super) const UNTIL_EVICTED: Duration = Duration::MAX;

/// Tracks the idle Services, and the waiting ones that could replace them.
#[derive(Debug, Default)]
pub struct IdleServices {
    idle: BTreeMap<ServiceKey, Idle>,
    /// The Services that are refused for lack of room, by the position of their import.
    waiting: BTreeMap<usize, BTreeSet<ServiceKey>>,
    has_changed: bool,
}

/// A Service with nothing registered under its name.
#[derive(Debug)]
struct Idle {
    since: Duration,
    /// When `keepFor` first applied to it. The timer keeps running while its directory is created and deleted.
    kept_since: Option<Duration>,
    /// Whether it may be deleted to make room.
    is_deletable: bool,
    /// Whether it is being evicted to make room.
    is_evicted: bool,
}

impl IdleServices {
    /// Whether a Service has been without instances for this long, or must make room.
    pub(crate) fn is_expired_or_evicted(&self, key: &ServiceKey, time: Duration, now: Duration) -> bool {
        let is_expired = |idle: &Idle| idle.kept_since.is_some_and(|since| now >= since.saturating_add(time));
        self.idle.get(key).is_some_and(|idle| idle.is_evicted || is_expired(idle))
    }

    /// Whether a Service has stayed for a while without instances.
    pub(crate) fn has(&self, key: &ServiceKey) -> bool {
        self.idle.contains_key(key)
    }

    /// Whether the idle timer runs for this Service.
    pub fn is_idle(&self, key: &ServiceKey) -> bool {
        self.idle.get(key).is_some_and(|idle| idle.kept_since.is_some())
    }

    /// Records the plan of a Service. `is_unclaimed` means that it is ours and has no claim. Returns when its retention
    /// expires.
    pub(crate) fn record_plan(
        &mut self,
        key: &ServiceKey,
        plan: &ImportPlan,
        is_unclaimed: bool,
        now: Duration,
    ) -> Option<Duration> {
        let is_deletable = plan.stays.is_some();
        if !(is_deletable || is_unclaimed && self.idle.contains_key(key)) {
            self.has_changed |= self.idle.remove(key).is_some();
            return None;
        }
        let idle = self.idle.entry(key.clone()).or_insert(Idle {
            since: now,
            kept_since: None,
            is_deletable: false,
            is_evicted: false,
        });
        let is_deleted =
            plan.changes.iter().any(|change| matches!(change, ObjectChange::DeleteService { .. }));
        // A deletable Service may just have lost its last endpoints, which makes it a candidate for eviction.
        self.has_changed |= is_deletable || idle.is_evicted && !is_deleted;
        idle.is_deletable = is_deletable;
        idle.is_evicted &= is_deleted;
        let keep_for = plan.stays.filter(|time| *time != UNTIL_EVICTED)?;
        Some(*idle.kept_since.get_or_insert(now) + keep_for)
    }

    /// Sets for which import a Service waits; `None` if it does not wait.
    pub(crate) fn set_waiting(&mut self, key: &ServiceKey, import: Option<usize>) {
        for (_, waiting) in self.waiting.iter_mut().filter(|(of, _)| Some(**of) != import) {
            self.has_changed |= waiting.remove(key);
        }
        if let Some(import) = import {
            self.has_changed |= self.waiting.entry(import).or_default().insert(key.clone());
        }
    }

    /// An import may have fewer Services than before.
    pub(crate) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    /// The Services to plan again: waiting ones that have room now, and for each full import the one that has been
    /// without instances for longest, preferably without a directory. `free` returns the free slots of an import, and `is_spare` returns whether a
    /// Service belongs to it and has no endpoints.
    pub fn take_due(
        &mut self,
        free: impl Fn(usize) -> usize,
        is_spare: impl Fn(&ServiceKey, usize) -> bool,
    ) -> Vec<ServiceKey> {
        let mut due = Vec::new();
        if !std::mem::take(&mut self.has_changed) {
            return due;
        }
        for (&import, waiting) in &self.waiting {
            let free = free(import);
            due.extend(waiting.iter().take(free).cloned());
            if waiting.len() <= free {
                continue;
            }
            // One at a time, so that no more Services are deleted than are needed.
            let spare = self
                .idle
                .iter_mut()
                .filter(|(key, idle)| (idle.is_deletable || idle.is_evicted) && is_spare(key, import));
            if let Some((key, idle)) =
                spare.min_by_key(|(_, idle)| (!idle.is_evicted, idle.kept_since.is_none(), idle.since))
                && !std::mem::replace(&mut idle.is_evicted, true)
            {
                due.push(key.clone());
            }
        }
        due
    }
}
