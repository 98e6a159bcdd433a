//! Items that earlier releases exported, and that only other programs still need. Do not use them in this workspace.

use std::collections::BTreeSet;

use crate::format::Format;
use crate::import::ResolvedNames;
use crate::model::HostName;

impl Format {
    /// The former name of [`Self::shared_root_format`].
    #[must_use]
    pub fn beside(self) -> Format {
        self.shared_root_format()
    }
}

impl ResolvedNames {
    /// The former name of [`Self::retain_names`].
    pub fn keep(&mut self, names: &BTreeSet<HostName>) {
        self.retain_names(names);
    }
}
