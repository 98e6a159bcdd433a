//! Knows which Services have an outage, by the last read of their directories.

use std::collections::BTreeSet;
use std::time::Duration;

use zoobridge_core::model::ServiceKey;
use zoobridge_core::verdict::{Lookups, OutageCheck};

/// The checks that one scan starts. A new leader must repeat those of all named outages before their alerts resolve.
const CHECKS_PER_SCAN: usize = 32;

#[derive(Default)]
pub(super) struct Outages {
    reads: Lookups<OutageCheck, (), CHECKS_PER_SCAN>,
    /// A Service stays here while its check changes, as when one of several lost pods returns. Otherwise its page would
    /// end until the new check has been read and the grace period has passed again.
    confirmed: BTreeSet<ServiceKey>,
}

impl Outages {
    /// Ends the outage of each Service without a check, and returns the checks to read now.
    pub(super) fn take_due(&mut self, checks: BTreeSet<OutageCheck>, now: Duration) -> Vec<OutageCheck> {
        let checked: BTreeSet<_> = checks.iter().map(|check| &check.service).collect();
        self.confirmed.retain(|key| checked.contains(key));
        self.reads.take_due(checks, now)
    }

    pub(super) fn set_result(&mut self, check: OutageCheck, is_outage: bool, now: Duration) {
        self.reads.set_result(&check, Some(()), now);
        if is_outage {
            self.confirmed.insert(check.service);
        } else {
            self.confirmed.remove(&check.service);
        }
    }

    pub(super) fn contains(&self, key: &ServiceKey) -> bool {
        self.confirmed.contains(key)
    }
}

#[cfg(test)]
mod tests {
    use zoobridge_core::model::ZnodePath;

    use super::*;

    #[test]
    fn an_outage_lasts_until_a_read_or_the_end_of_its_checks() {
        let key = ServiceKey::new("default", "orders");
        let check = |paths: &[&str]| OutageCheck {
            service: key.clone(),
            directories: paths.iter().map(|path| ZnodePath::new(path).unwrap()).collect(),
            needs_former_child: false,
        };
        let second = Duration::from_secs;
        let mut outages = Outages::default();
        outages.take_due([check(&["/a", "/b"])].into(), second(0));
        outages.set_result(check(&["/a", "/b"]), true, second(10));
        outages.take_due([check(&["/a"])].into(), second(20));
        assert!(outages.contains(&key));

        assert_eq!(outages.take_due([check(&["/a"])].into(), second(30)), [check(&["/a"])]);
        outages.set_result(check(&["/a"]), false, second(30));
        assert!(!outages.contains(&key));

        outages.set_result(check(&["/a"]), true, second(50));
        outages.take_due(BTreeSet::new(), second(60));
        assert!(!outages.contains(&key));
    }
}
