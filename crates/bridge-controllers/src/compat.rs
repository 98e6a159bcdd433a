//! Methods that earlier releases exported, and that only other programs still use. Do not call them in this workspace.

use zoobridge_core::rules::Policy;

use crate::publish::{Bridge, DryRun, Instruments, Status};

impl Bridge {
    /// The former name of [`Self::with_policy`].
    #[must_use]
    pub fn under(self, policy: Policy) -> Self {
        self.with_policy(policy)
    }
}

impl DryRun {
    /// The former name of [`Self::with_policy`].
    #[must_use]
    pub fn under(self, policy: Policy) -> Self {
        self.with_policy(policy)
    }
}

impl Instruments {
    /// The former name of [`Self::is_running`].
    pub fn goes_on(&self) -> bool {
        self.is_running()
    }

    /// The former name of [`Self::report_status`].
    pub fn tell(&self, status: Status) {
        self.report_status(status);
    }
}
