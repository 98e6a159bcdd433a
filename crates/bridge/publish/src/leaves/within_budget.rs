//! Plans the cohorts of a Service within its budget.

use std::collections::BTreeSet;
use std::time::Duration;

use zoobridge_model::{Service, Slice, ZnodePath, ready_hosts};

use super::budget::{Allowance, Quota, Size};
use super::desired::{Desired, PlanContext};
use super::resolution::Resolution;
use crate::refusal::Refusal;

/// How often a Service that is over budget is planned again. Other Services of its namespace may have shrunk.
const RETRY_INTERVAL: Duration = Duration::from_secs(30);

impl Resolution {
    /// Like [`Resolution::desired`], within an allowance. Also returns the size of the leaves that the Service then has.
    ///
    /// `existing` returns the Service's leaves, and all of the bridge's leaves in these directories: a new leader does
    /// not know their Services yet.
    pub(crate) fn desired_within(
        self,
        service: &Service,
        slices: &[&Slice],
        context: &PlanContext<'_>,
        allowance: Allowance,
        existing: impl FnOnce(&[ZnodePath]) -> BTreeSet<ZnodePath>,
    ) -> (Desired, Size) {
        let wanted = self.measure(service, slices, context);
        let Some(directory) = wanted.directories.first().filter(|_| !wanted.size.fits_in(allowance.limit()))
        else {
            return (self.desired(service, slices, context), wanted.size);
        };

        let mut ready = ready_hosts(service, slices.iter().copied(), context.nodes);
        ready.extend(self.ready_addresses());
        let is_ready =
            |path: &ZnodePath| context.roots.endpoint_of(path).is_some_and(|(_, host)| ready.contains(&host));
        let staying = existing(&wanted.directories).into_iter().filter(is_ready);
        let are_static = wanted.size.session_bytes == 0;
        let mean_data = wanted.data / wanted.leaves;
        let mut size: Size = staying.map(|path| Size::of_leaf(&path, mean_data, are_static)).sum();
        let allowance = allowance.with_existing(size);
        let limit = allowance.limit();
        let formats: BTreeSet<_> = self.wanted().map(|publication| publication.viewed.format).collect();
        if wanted.size.fits_in(limit) {
            return (self.desired(service, slices, context), wanted.size);
        }

        let mut desired = self.desired_part(service, slices, context, Quota::of(wanted.size, limit));
        desired.leaves.retain(|path, leaf| {
            if (context.has_leaf)(path) {
                return true;
            }
            let larger = size + Size::of_leaf(path, leaf.data().len() as u64, desired.statics.contains(path));
            let fits = larger.fits_in(limit);
            if fits {
                size = larger;
            }
            fits
        });
        desired.statics.retain(|path| desired.leaves.contains_key(path));
        for format in formats {
            let kept = desired.undetermined.entry(context.roots.representative(format)).or_default();
            kept.hosts.extend(ready.iter().cloned());
        }
        let reason = allowance.exceeded_by(wanted.size);
        desired.refusals.insert(Refusal::OverBudget { path: directory.clone(), reason });
        desired.review_by([context.now + RETRY_INTERVAL]);
        (desired, size)
    }
}
