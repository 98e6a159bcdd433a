//! Invariant: The bridge does not write a znode in a loop. The check at rest misses a loop that the next change ends.

use std::collections::HashMap;
use std::time::Duration;

use crate::cluster::Checked;
use crate::tree::Commit;

const PERIOD: Duration = Duration::from_secs(5);
/// Users cause far fewer changes of one znode in a period. A deletion and a creation count as two.
const MAX_CHANGES: usize = 100;

/// How often the replicas have changed each znode of consumers in the current period.
#[derive(Default)]
pub(super) struct Rewrites {
    period_end: Duration,
    changes: HashMap<String, usize>,
}

impl Rewrites {
    pub(super) fn committed(&mut self, commit: &Commit, now: Duration) -> Checked {
        if now >= self.period_end {
            *self = Rewrites { period_end: now + PERIOD, ..Rewrites::default() };
        }
        let paths = commit.changes.iter().map(|change| &change.path);
        for path in paths.filter(|path| commit.by.is_some() && !path.starts_with("/zoobridge")) {
            let changes = self.changes.entry(path.clone()).or_default();
            *changes += 1;
            if *changes > MAX_CHANGES {
                return Err(format!("{path} is written in a loop"));
            }
        }
        Ok(())
    }
}
