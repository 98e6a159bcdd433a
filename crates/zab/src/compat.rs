//! Methods that earlier releases exported, and that only other programs still use. Do not call them in this workspace.

use zk_wire::ids::Zxid;

use crate::net::report::Reporter;
use crate::quorum::members::Members;
use crate::rescue::{RescueError, Survivor};
use crate::server::core::Core;

impl Reporter {
    /// The former name of [`Self::query_core`].
    pub async fn ask<T: Send + 'static>(
        &self,
        query: impl FnOnce(&mut Core) -> T + Send + 'static,
    ) -> Option<T> {
        self.query_core(query).await
    }
}

impl Survivor {
    /// The former name of [`Self::continue_alone`].
    ///
    /// # Errors
    /// Those of that method.
    pub fn go_on_alone(self, last: Zxid) -> Result<Members, RescueError> {
        self.continue_alone(last)
    }
}
