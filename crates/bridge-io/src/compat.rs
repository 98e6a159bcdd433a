//! Methods that earlier releases exported, and that only other programs still use. Do not call them in this workspace.

use std::time::Duration;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use zoobridge_core::publisher::{DirtyZnode, InheritedLeaves, ReadResult};

use crate::kubernetes::lease::{Claim, Election, Leadership, Timing};
use crate::pulse::Pulse;
use crate::zookeeper::{Pool, PoolError, PoolStart, SessionMetrics, Stage, Started};

impl Timing {
    /// The former name of [`Self::request_timeout`].
    #[must_use]
    pub fn patience(self) -> Duration {
        self.request_timeout()
    }
}

impl Election {
    /// The former name of [`Self::set_timing`].
    pub fn keep_to(&mut self, timing: Timing) {
        self.set_timing(timing);
    }
}

impl Leadership {
    /// The former name of [`Self::from_channel`].
    #[must_use]
    pub fn told(me: &str, claim: watch::Receiver<Claim>) -> Self {
        Self::from_channel(me, claim)
    }
}

impl Pulse {
    /// The former name of [`Self::is_running`].
    #[must_use]
    pub fn goes_on(&self) -> bool {
        self.is_running()
    }
}

impl Pool {
    /// Like [`Pool::take_over`], with each inherited path in one piece.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub async fn start(
        start: PoolStart,
        metrics: SessionMetrics,
        stage: &watch::Sender<Stage>,
        stop: CancellationToken,
    ) -> Result<Started, PoolError> {
        let Started { pool, inherited, events } = Pool::take_over(start, metrics, stage, stop).await?;
        let inherited = inherited.into_iter().map(|(path, owned)| (path.expand(), owned)).collect();
        Ok(Started { pool, inherited, events })
    }

    /// Runs as a standby until this replica has taken over the fence. Then resumes the sessions of the previous leader,
    /// or opens a first one. Has no timeout, and reports its progress in `stage`.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub async fn take_over(
        start: PoolStart,
        metrics: SessionMetrics,
        stage: &watch::Sender<Stage>,
        stop: CancellationToken,
    ) -> Result<Started<InheritedLeaves>, PoolError> {
        Pool::take_over_in_steps(start, metrics, stage, &watch::Sender::default(), stop).await
    }

    /// The former name of [`Self::wait_for_fence`].
    pub async fn leads(&self) {
        self.wait_for_fence().await;
    }

    /// The former name of [`Self::read_back`].
    pub async fn look(&self, dirty: &[DirtyZnode]) -> Vec<ReadResult> {
        self.read_back(dirty).await
    }
}
