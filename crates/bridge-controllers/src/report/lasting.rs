//! Keeps the Events of problems alive. Kubernetes deletes an Event an hour after its last write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;
use zoobridge_core::queue::Backoff;
use zoobridge_io::zookeeper::watcher::with_jitter;

use super::events::Events;
use super::problems::Warning;

/// The warnings of a controller's current problems, by subject. Nothing is written after it is dropped.
pub(crate) struct Lasting<K> {
    events: Events,
    subjects: BTreeMap<K, Subject>,
}

struct Subject {
    all: watch::Sender<Vec<Warning>>,
    /// Notified when a new Event could not be written.
    failed: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

/// With its jitter, less than half of the default TTL.
const REFRESH: Duration = Duration::from_secs(25 * 60);
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5 * 60));

impl<K: Ord> Lasting<K> {
    pub(crate) fn new(events: &Events) -> Self {
        Lasting { events: events.clone(), subjects: BTreeMap::new() }
    }

    /// Writes the warnings about `new` problems now. `all` describes all current problems of the subject. It is written
    /// periodically, after a failure, and at once for an object that was re-created.
    pub(crate) fn set(&mut self, key: K, mut new: Vec<Warning>, all: Vec<Warning>) {
        if all.is_empty() {
            self.subjects.remove(&key);
            return new.into_iter().for_each(|warning| self.events.warn(warning, || {}));
        }
        let subject = self.subjects.entry(key).or_insert_with(|| {
            let ((all, receiver), failed) = (watch::channel(Vec::new()), Arc::default());
            let task = keep_alive(self.events.clone(), receiver, Arc::clone(&failed)).in_current_span();
            Subject { all, failed, _task: AbortOnDropHandle::new(tokio::spawn(task)) }
        });
        let before = subject.all.send_replace(all);
        let uids: BTreeMap<_, _> = before.iter().map(|it| (&it.about.name, &it.about.uid)).collect();
        let is_recreated = |Warning { about, .. }: &Warning| {
            about.uid.is_some() && uids.get(&about.name).is_some_and(|uid| **uid != about.uid)
        };
        new.retain(|warning| !is_recreated(warning));
        new.extend(subject.all.borrow().iter().filter(|warning| is_recreated(warning)).cloned());
        for warning in new {
            let failed = Arc::clone(&subject.failed);
            self.events.warn(warning, move || failed.notify_one());
        }
    }

    /// Whether this subject has a problem.
    pub(crate) fn contains(&self, key: &K) -> bool {
        self.subjects.contains_key(key)
    }

    /// The problems of this subject have ended.
    pub(crate) fn remove(&mut self, key: &K) {
        self.subjects.remove(key);
    }
}

async fn keep_alive(events: Events, all: watch::Receiver<Vec<Warning>>, failed: Arc<Notify>) {
    let mut failures = 0;
    loop {
        if failures == 0 && tokio::time::timeout(with_jitter(REFRESH), failed.notified()).await.is_ok() {
            failures = 1;
        }
        if failures > 0 {
            tokio::time::sleep(with_jitter(BACKOFF.delay(failures))).await;
        }
        let (warnings, mut is_written) = (all.borrow().clone(), true);
        for warning in &warnings {
            if let Err(answer) = events.write(warning).await {
                tracing::debug!("cannot write an Event, retrying: {answer}");
                is_written = false;
            }
        }
        failures = if is_written { 0 } else { failures + 1 };
    }
}

#[cfg(test)]
#[path = "lasting_test.rs"]
mod tests;
