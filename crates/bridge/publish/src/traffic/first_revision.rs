//! Whether the stable pods of a split have passed a release. The first row that applies decides:
//!
//! | the stable pods | they are | the accident that this prevents |
//! |---|---|---|
//! | have only new revisions, after a release | tried | |
//! | are untried, and get a new revision in any other way | untried | A restart or a new Rollout skips all steps. |
//! | are untried ones again, without a release | untried | An abort after a blue-green switch gives them a full share. |
//! | are any others | what they were | |

use std::collections::BTreeSet;

use crate::request::{SplitRecord, Untried};
use crate::split::{ROLLOUT_HASH, Table};

/// The revisions of a Service's pods.
#[derive(Debug, Default)]
pub(super) struct Revisions {
    /// Those of the stable pods that are up.
    pub(super) stable: BTreeSet<String>,
    pub(super) all: BTreeSet<String>,
}

impl SplitRecord {
    /// Follows the pods. The record still has the table of the last plan.
    pub(super) fn follow_revisions(&mut self, Revisions { stable, all }: Revisions) {
        self.replaced.retain(|revision| all.contains(revision));
        if stable.is_empty() {
            return;
        }
        let is_released = self.table.as_ref().is_some_and(|table| was_releasing(table, &stable));
        // A first revision that is only a placeholder has had no pods.
        match self.untried.as_mut().map(|untried| &mut untried.revisions) {
            Some(first) if is_released && first.is_disjoint(&stable) => {
                self.replaced = std::mem::take(first);
                self.untried = None;
            }
            // Flagger promotes by a rolling update of the stable pods.
            Some(_) if is_released => {}
            Some(first) => {
                first.retain(|revision| all.contains(revision));
                first.extend(stable);
            }
            None if stable.is_subset(&self.replaced) => {
                let revisions = std::mem::take(&mut self.replaced);
                self.untried = (!is_released).then_some(Untried { revisions });
            }
            None => {}
        }
    }
}

/// Whether a group other than the stable one was about to become these `stable` revisions. The backend of a route names
/// none, so it must have had calls.
fn was_releasing(table: &Table, stable: &BTreeSet<String>) -> bool {
    let mut others = table.groups().iter().skip(1);
    others
        .any(|group| group.selector.get(ROLLOUT_HASH).map_or(group.weight > 0, |hash| stable.contains(hash)))
}
