//! New weights of an interface that dubbo-go calls. It tells providers apart by address and `timestamp`, and closes a
//! connection with its last provider. If it sees the deletion of a renamed znode first, the calls in flight never end. So the
//! new znode gets another timestamp, and the old one is deleted a moment later; see `ledger/batch.rs`.
//!
//! Dubbo 3 for Java applies the changes of an interface 5 s apart, and delivers no other event meanwhile. Those two
//! transactions would double that pause if they followed another change at once. The first row that applies decides:
//!
//! | the new weights | they | the accident that this prevents |
//! |---|---|---|
//! | have waited for [`RENAME_DELAY`] | are written | Providers that keep changing postpone them for ever. |
//! | come with a new or a draining pod | are written | That pod waits, or gets its weight on top of the old ones. |
//! | are those of a takeover at 0 % | are written | The name has only pods that still have weight 0. |
//! | are beside another share | are written | That Service takes the marks that are left for a lower share. |
//! | are of a Service with several groups | are written | A canary gets the calls of the stable pods that have left. |
//! | are those of a lower share | are written | Broken pods keep their calls. |
//! | are those of a higher share, and none are waiting | are written | |
//! | follow a provider that has come or gone | wait | Java consumers miss the changes of other names for 10 s. |
//!
//! A pod that is unlisted would lose its calls in flight too, so it has weight 0 first; see [`Planning::drain_or_unlist`].

use std::cmp::Ordering;
use std::time::Duration;

use zoobridge_model::ZnodePath;
use zoobridge_model::format::ramp::Ramp;
use zoobridge_model::format::weighting::Weighting;

use super::{Capacity, Planning, PodLeaf, SharedName};
use crate::leaves::Leaf;

/// Longer than the pause of Dubbo 3.
pub(in crate::traffic) const RENAME_DELAY: Duration = Duration::from_secs(6);

/// The default timeout of a call in dubbo-go.
pub(in crate::traffic) const DRAIN_DELAY: Duration = Duration::from_secs(3);

/// What a moved timestamp adds to a URL at most.
pub(super) const SHIFT_BYTES: usize = 120;

/// How far a Service is in its [`RENAME_DELAY`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RenameDelay {
    NotBegun,
    Running,
    Over,
}

impl RenameDelay {
    /// Whether the pods keep their znodes for now. `marks` compares those that they have with the requested ones.
    pub(super) fn postpones(self, name: &SharedName<'_>, marks: Ordering, leaves: &[PodLeaf]) -> bool {
        let is_due = match self {
            RenameDelay::NotBegun => marks.is_ne(),
            RenameDelay::Running => marks.is_gt(),
            RenameDelay::Over => true,
        };
        !is_due
            && !name.claim.is_none()
            && name.groups.len() == 1
            && leaves.iter().all(|leaf| leaf.existing.is_some() && !leaf.is_draining)
            && name.others.iter().all(|other| other.weighting.mark.is_none())
    }
}

/// Whether the pods of a Service can have weight 0 before they are unlisted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Drain {
    /// ZooKeeper has refused the Service's last write, or this is a dry run.
    Impossible,
    /// No [`DRAIN_DELAY`] is running.
    Idle,
    Running,
}

impl Planning<'_> {
    /// Takes all calls from these pods, beside other providers. The first row that applies decides:
    ///
    /// | a pod | its znode | the accident that this prevents |
    /// |---|---|---|
    /// | has no consumer on dubbo-go, or also one that would keep calling it | is deleted | Dubbo 3 for Java calls broken pods 5 s longer. |
    /// | has a tag | is deleted | It is the only provider with that tag, and gets those calls at any weight. |
    /// | is of a Service whose last write was refused | is deleted | A rename that keeps failing leaves the pod its calls. |
    /// | has a weight | gets weight 0, and the delay begins | dubbo-go closes the connection, and its calls in flight never end. |
    /// | has weight 0, and the delay is running | stays | The same. |
    /// | has weight 0 otherwise | is deleted | |
    pub(super) fn drain_or_unlist(&mut self, name: &SharedName<'_>, mut leaves: Vec<PodLeaf>) {
        let drain = self.context.drain;
        let wants_drain = self.context.directories.consumers(name.directory).want_drain();
        if wants_drain && name.tag.is_none() && drain != Drain::Impossible {
            let has_weight = |pod: &PodLeaf| self.portion_of(pod).is_none_or(|portion| portion.weight > 0);
            let may_have_calls =
                |pod: &mut PodLeaf| pod.existing.is_some() && (drain == Drain::Running || has_weight(pod));
            let draining = Vec::from_iter(leaves.extract_if(.., may_have_calls));
            let begins_drain = draining.iter().any(has_weight);
            self.plan.begins_drain |= begins_drain;
            self.list_at_weight_0(draining, true);
        }
        self.unlist(name.directory, leaves, Capacity::Reserved);
    }
}

impl PodLeaf {
    /// Like [`Leaf::weighted`]. For dubbo-go, the timestamp is 1 or 2 ms later, whichever the pod does not have now. So it
    /// also differs from that of the pod without a share.
    pub(super) fn weighted(
        &self,
        weighting: Weighting,
        ramp: Option<Ramp>,
        has_go_consumer: bool,
    ) -> (ZnodePath, Leaf) {
        let with = |ramp| self.leaf.clone().weighted(&self.provider.path, weighting, ramp);
        // A pod without a timestamp has no warm-up.
        let planned = ramp.or(self.provider.ramp).unwrap_or(Ramp { begin_ms: 0, end_ms: 0 });
        let shifted = |ms: i64| {
            let [begin_ms, end_ms] = [planned.begin_ms, planned.end_ms].map(|time| time.saturating_add(ms));
            with(Some(Ramp { begin_ms, end_ms }))
        };
        let is_existing = |(path, _): &(ZnodePath, Leaf)| self.existing.as_ref() == Some(path);
        let existing = self.existing.as_ref().and_then(|path| Ramp::of_url(path.name()));
        let shift_ms = existing.map(|existing| existing.begin_ms - planned.begin_ms);
        // This holds without such a consumer too, since the tools do not read them.
        if let Some(kept) = shift_ms.filter(|ms| matches!(ms, 1 | 2)).map(shifted).filter(is_existing) {
            return kept;
        }
        let plain = with(ramp);
        // An earlier plan has moved the timestamp of a leaf that is known only by its name.
        if !has_go_consumer || self.leaf == Leaf::Existing && is_existing(&plain) {
            return plain;
        }
        shifted(if shift_ms == Some(1) { 2 } else { 1 })
    }
}
