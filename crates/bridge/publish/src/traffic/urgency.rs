//! Which changes of a Service with a share may wait. New weights rename all its Dubbo leaves, and hundreds of Services can
//! need them at once, as when a rack with VMs fails. `ledger/order.rs` has the queues.

use zoobridge_model::ServiceKey;
use zoobridge_model::owner::Owner;

use super::Traffic;
use crate::ledger::{Draft, Ledger, Reweighting};
use crate::request::Percent;

impl Traffic {
    /// Queues a Service that asks for another share than in its last plan.
    ///
    /// | the change | its queue | the accident that this prevents |
    /// |---|---|---|
    /// | any, while a name has no provider | ordinary | The command that ends an outage waits for other teams. |
    /// | a lower share, or the first one | [`Reweighting::Decrease`] | Broken pods keep their calls while other teams raise their shares. |
    /// | a higher share, or none | [`Reweighting::Other`] | Dead pods of other Services stay listed. |
    pub(crate) fn queue_new_share(&self, key: &ServiceKey, percent: Option<Percent>, ledger: &mut Ledger) {
        let owner = Owner::Service(key.clone());
        let before = self.dubbo_percent(key);
        if self.waits_to_take_over(key) {
            ledger.push(owner);
        } else if percent.is_some_and(|percent| before.is_none_or(|before| percent < before)) {
            ledger.push_reweighting(owner, Reweighting::Decrease);
        } else {
            ledger.push_reweighting(owner, Reweighting::Other);
        }
    }

    /// Queues a Service whose other providers have changed. The last plan decides, because planning takes longer than
    /// writing.
    ///
    /// | the Service | its queue | the accident that this prevents |
    /// |---|---|---|
    /// | has no share | ordinary | A pod that has registered itself is listed twice. |
    /// | has unlisted pods | ordinary | A name stays without a provider. |
    /// | is at 0 % | ordinary | Pods that have taken over keep their calls after the VMs have returned. |
    /// | waits for other providers, or lacks leaves | ordinary | A new pod waits for other teams. |
    /// | lists all its pods | [`Reweighting::Other`] | Dead pods of other Services stay listed. |
    pub(crate) fn queue_for_other_providers(&self, owner: Owner, ledger: &mut Ledger) {
        let share = owner.service().and_then(|key| self.shares.get(key));
        let lists_all_pods = share.is_some_and(|share| {
            share.request.record.dubbo > Some(Percent::NONE)
                && share.unlisted.is_empty()
                && share.names.is_some()
        });
        if lists_all_pods && !ledger.lacks_leaves(&owner) {
            ledger.push_reweighting(owner, Reweighting::Other);
        } else {
            ledger.push(owner);
        }
    }

    /// Deletes the leaves of dead pods first, and leaves the new weights of the others to their turn. `drains` is
    /// whether any endpoint of the Service does. The first row that applies decides:
    ///
    /// | the plan | its weights | the accident that this prevents |
    /// |---|---|---|
    /// | has its turn among the reweightings | are written | A deletion that keeps failing postpones them for ever. |
    /// | is beside another share | are written | That Service takes the marks that are left for a lower share. |
    /// | has several groups | are written | A canary gets the calls of the stable pods that have left. |
    /// | has a draining pod | are written | That pod keeps its weight, since draining is a new weight too. |
    /// | renames no more leaves than it removes | are written | The marks are incomplete, to avoid a delay that is no longer than the removals. |
    /// | also adds or changes a leaf | are written | A new pod gets its weight on top of the old ones. |
    /// | only removes pods and changes weights | wait, in the place that they have | Thousands of renames delay the removals of other Services. |
    pub(crate) fn remove_before_reweighting(&self, draft: &mut Draft, drains: bool, ledger: &mut Ledger) {
        let Draft { owner, changes, .. } = draft;
        let share = owner.service().and_then(|key| self.shares.get(key));
        let must_write = ledger.has_turn_to_reweight(owner)
            || share.is_none_or(|share| share.is_interdependent)
            || drains
            || changes.swaps.len() <= changes.gone.len();
        if !must_write && changes.postpone_reweighting() {
            ledger.push_reweighting(owner.clone(), Reweighting::Other);
        } else {
            ledger.cancel_reweighting(owner);
        }
    }
}
