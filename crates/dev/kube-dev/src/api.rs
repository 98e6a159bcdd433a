//! The store, shared by requests and controllers. Each write wakes the watches.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use jiff::Timestamp;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::error::ApiError;
use crate::options::Options;
use crate::store::{Stamp, Store};

/// The store, shared by requests and controllers.
#[derive(Debug)]
pub(crate) struct Api {
    store: Mutex<Store>,
    revision: watch::Sender<u64>,
    stop: CancellationToken,
    bookmark_interval: Duration,
}

impl Api {
    pub(crate) fn new(options: &Options) -> Api {
        Api {
            store: Mutex::new(Store::new(options.history, options.workloads)),
            revision: watch::Sender::new(0),
            stop: CancellationToken::new(),
            bookmark_interval: options.bookmark_interval,
        }
    }

    /// An independent API with the same objects and resourceVersions.
    pub(crate) fn copy(&self) -> Api {
        let store = self.read(Store::clone);
        Api {
            revision: watch::Sender::new(store.revision()),
            store: Mutex::new(store),
            stop: CancellationToken::new(),
            bookmark_interval: self.bookmark_interval,
        }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Store) -> T) -> T {
        read(&self.store.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Writes, and wakes watches.
    pub(crate) fn write<T>(
        &self,
        write: impl FnOnce(&mut Store, &Stamp) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        self.change(write)
    }

    /// Returns what a write would return, and stores nothing.
    pub(crate) fn dry_run<T>(
        &self,
        write: impl FnOnce(&mut Store, &Stamp) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        write(&mut self.read(Clone::clone), &stamp())
    }

    /// As [`write`](Self::write), for changes that cannot fail as a whole.
    pub(crate) fn change<T>(&self, change: impl FnOnce(&mut Store, &Stamp) -> T) -> T {
        let stamp = stamp();
        let mut store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let changed = change(&mut store, &stamp);
        let revision = store.revision();
        drop(store);
        self.revision.send_if_modified(|before| std::mem::replace(before, revision) != revision);
        changed
    }

    /// Never zero, so that a watch does not consist of bookmarks only.
    pub(crate) fn bookmark_interval(&self) -> Duration {
        self.bookmark_interval.max(Duration::from_millis(1))
    }

    pub(crate) fn revisions(&self) -> watch::Receiver<u64> {
        self.revision.subscribe()
    }

    /// Stops watches, controllers and the server.
    pub(crate) fn stop(&self) {
        self.stop.cancel();
    }

    pub(crate) fn stopped(&self) -> CancellationToken {
        self.stop.clone()
    }
}

thread_local! {
    static CLOCK: std::cell::Cell<Option<i64>> = const { std::cell::Cell::new(None) };
}

/// Sets the time of this thread's writes, in seconds since 1970, for a simulation.
pub fn set_clock(seconds: i64) {
    CLOCK.set(Some(seconds));
}

/// The stamp of a write by kube-dev itself.
fn stamp() -> Stamp {
    let seconds = CLOCK.get().unwrap_or_else(|| Timestamp::now().as_second());
    let time = Timestamp::from_second(seconds).unwrap_or_default().to_string();
    let uid = uuid::Uuid::new_v4().to_string();
    Stamp { time, uid, manager: Some("kube-dev".to_owned()), subresource: None }
}
