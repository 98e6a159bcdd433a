//! Restarts imports or bindings after a failure, while publishing continues with its sessions.

use std::fmt::Display;
use std::pin::pin;

use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use zoobridge_io::delays::Delays;
use zoobridge_io::zookeeper::{FailedWrite, Pool};

use super::isolated::isolated;
use super::{BACKOFF_RESET_AFTER, RESTART_BACKOFF};

/// A controller that publishing does not depend on.
#[derive(Clone, Copy)]
pub(super) struct Restartable {
    name: &'static str,
    /// Its failure is reported as a failing write of this kind, which alerts and `doctor` show.
    writes: FailedWrite,
    failpoint: &'static str,
}

pub(super) const IMPORTS: Restartable =
    Restartable { name: "imports", writes: FailedWrite::Import, failpoint: "imports-panic" };
pub(super) const BINDINGS: Restartable =
    Restartable { name: "bindings", writes: FailedWrite::Binding, failpoint: "bindings-panic" };

impl Restartable {
    /// Runs what `start` returns until it ends without an error. Each run reads its holds from the pool, as after a
    /// failover. A failure stays reported until a run has lasted for `BACKOFF_RESET_AFTER`.
    pub(super) async fn supervise<F, E>(
        self,
        start: impl Fn() -> F,
        pool: &watch::Receiver<Option<Pool>>,
        stop: &CancellationToken,
    ) where
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Display + Send + 'static,
    {
        let mut delays = Delays::new(RESTART_BACKOFF);
        loop {
            let mut running = pin!(isolated(self.with_failpoint(start())));
            let ended = match timeout(BACKOFF_RESET_AFTER, &mut running).await {
                Ok(ended) => ended,
                Err(_) => {
                    delays = Delays::new(RESTART_BACKOFF);
                    if let Some(pool) = &*pool.borrow() {
                        pool.failures().set(self.writes, "", None);
                    }
                    running.await
                }
            };
            let cause = match ended {
                Some(Ok(())) => return,
                Some(Err(error)) => error.to_string(),
                None => "their controller panicked".to_owned(),
            };
            let message =
                format!("{} failed and are restarted, while publishing continues: {cause}", self.name);
            let delay = delays.failed();
            tracing::error!(?delay, "{message}");
            if let Some(pool) = &*pool.borrow() {
                pool.failures().replace_all(self.writes, format!("{message}; see the leader's log"));
            }
            if stop.run_until_cancelled(sleep(delay)).await.is_none() {
                return;
            }
        }
    }

    fn with_failpoint<F: Future>(self, controller: F) -> impl Future<Output = F::Output> {
        let mut controller = Box::pin(controller);
        std::future::poll_fn(move |context| {
            assert!(!failpoints::is_active(self.failpoint), "an injected panic");
            controller.as_mut().poll(context)
        })
    }
}
