//! Gives each listed pod of a name its weight, its mark and its warm-up.

use std::collections::BTreeMap;

use zoobridge_model::format::Format;
use zoobridge_model::format::ramp::Ramp;
use zoobridge_model::format::weighting::{DEFAULT_WEIGHT, Portion, Weighting};

use super::groups::{Anchor, parts};
use super::{DRAINING, Planning, PodLeaf, SharedName, spring};
use crate::leaves::{Leaf, Provider};
use crate::traffic::formula::Role;
use crate::traffic::portions::{Total, divide, split};
use crate::traffic::warm_up::{self, Room};

/// What the pods of a group follow while the providers of their base warm up.
struct BaseWarmUp {
    ramp: Option<Ramp>,
    room: Option<Room>,
}

impl Planning<'_> {
    /// Divides the share among these leaves, and adds them to the plan.
    pub(super) fn list_weighted(&mut self, name: &SharedName<'_>, leaves: Vec<PodLeaf>) {
        let SharedName { directory, claim, competitors, .. } = *name;
        let current_marks: u64 = leaves
            .iter()
            .filter_map(|leaf| self.portion_of(leaf))
            .map(|portion| u64::from(portion.mark))
            .sum();
        let marks = (current_marks + name.departing_marks).cmp(&u64::from(claim.marks));
        let has_go_consumer = self.desired.overlapping.contains(directory);
        let waits = has_go_consumer && self.context.rename_delay.postpones(name, marks, &leaves);
        let (draining, ready): (Vec<_>, Vec<_>) = leaves.into_iter().partition(|leaf| leaf.is_draining);
        let role = competitors.role(claim);
        // The weights of Spring Cloud's instances are not meant to give the share.
        let is_step = name.format == Format::Spring && role == Role::Share;
        if let Some(problem) = name.problem().filter(|_| !ready.is_empty() && !is_step) {
            self.plan.warn(problem);
        }
        self.plan.has_marked_neighbors |= name.others.iter().any(|other| other.weighting.mark.is_some());
        if !competitors.are_absent() && name.anchor.is_none() {
            self.desired.weighted.insert(directory.clone());
        }

        let mut base = Vec::from_iter(name.base().map(|other| (weight_in_base(other.weighting), other.ramp)));
        let room = warm_up::room_beside(&base, claim.percent() / 100.0, self.context.clock.now_ms);
        let waiting_pods = room.map_or(0, |room| ready.len().saturating_sub(room.pods));
        let waiting_marks = split(claim.marks, ready.len()).take(waiting_pods).map(u64::from).sum();
        let total = match name.format {
            Format::Spring => Some(spring::total(claim, ready.len())),
            _ => competitors.with_waiting(waiting_marks).total(claim, ready.len()),
        };
        // A new share is written exactly, even if the last one was close to it.
        let is_same_share = marks.is_eq();
        let total = total.map(|total| Total {
            tolerated: total.tolerated.filter(|_| is_same_share),
            marks: if name.anchor == Some(Anchor::Marked) { 0 } else { total.marks },
            ..total
        });
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        ready.into_iter().for_each(|leaf| groups.entry(leaf.group).or_default().push(leaf));
        let parts = Vec::from_iter(groups.values().map(parts));
        let totals = total.map(|total| total.among_groups(&parts)).unwrap_or_default();
        let all_weights: f64 = totals.iter().map(|total| f64::from(total.weight)).sum();
        for (leaves, total) in groups.into_values().zip(totals) {
            let share = claim.percent() / 100.0 * f64::from(total.weight) / all_weights;
            let warm_up = (role == Role::Share && name.format != Format::Spring).then(|| BaseWarmUp {
                ramp: warm_up::of_base(&base),
                room: warm_up::room_beside(&base, share, self.context.clock.now_ms),
            });
            let listed = self.list_group(name, &total, leaves, warm_up.as_ref(), waits);
            // A canary must not be warm before the stable pods.
            base.extend(listed);
        }
        self.list_at_weight_0(draining, has_go_consumer);
    }

    /// Adds these leaves to the plan, without a part of the share.
    pub(super) fn list_at_weight_0(&mut self, leaves: Vec<PodLeaf>, has_go_consumer: bool) {
        for leaf in leaves {
            let weighting = Weighting { is_disabled: leaf.provider.weighting.is_disabled, ..DRAINING };
            let weighted = leaf.weighted(weighting, None, has_go_consumer);
            self.insert(leaf.provider.path, weighted, leaf.is_static);
        }
    }

    /// Divides a total among the ready pods of one group, and returns the weight and the warm-up of each. With a `base`,
    /// they follow its warm-up, if it has one. If the group `waits`, its pods keep their znodes for now.
    fn list_group(
        &mut self,
        name: &SharedName<'_>,
        total: &Total,
        leaves: Vec<PodLeaf>,
        base: Option<&BaseWarmUp>,
        waits: bool,
    ) -> Vec<(u32, Option<Ramp>)> {
        let current = Vec::from_iter(leaves.iter().map(|leaf| self.portion_of(leaf)));
        let has_go_consumer = self.desired.overlapping.contains(name.directory);
        let mut listed = Vec::new();
        let mut with_weight = 0;
        for (pod, mut portion) in leaves.into_iter().zip(divide(total, &current)) {
            self.note_share([(&pod, portion.weighting(name.claim.seniority))].into_iter());
            let base = base.filter(|_| portion.weight > 0);
            let mut ramp = base.and_then(|base| self.ramp_of(&pod, portion.weight, base.ramp));
            self.plan.warm_at_ms = self.plan.warm_at_ms.max(ramp.map(|ramp| ramp.end_ms));
            if let Some(room) =
                base.and_then(|base| base.room.as_ref()).filter(|room| with_weight >= room.pods)
            {
                self.plan.more_room_at_ms.insert(room.until_ms);
                portion.weight = 0;
                ramp = None;
            }
            with_weight += usize::from(portion.weight > 0);
            let weighting = portion.weighting(name.claim.seniority);
            let changed = ramp.filter(|ramp| Some(*ramp) != self.own_ramp(&pod));
            let weighted = pod.weighted(weighting, changed, has_go_consumer);
            let postponed = pod.existing.filter(|existing| waits && *existing != weighted.0);
            self.plan.postpones_renames |= postponed.is_some();
            let leaf = postponed.map_or(weighted, |existing| (existing, Leaf::Existing));
            self.insert(pod.provider.path, leaf, pod.is_static);
            listed.push((portion.weight, ramp));
        }
        listed
    }

    /// What the znode of this pod has now.
    pub(super) fn portion_of(&self, pod: &PodLeaf) -> Option<Portion> {
        (self.context.portion)(pod.existing.as_ref()?)
    }

    /// The warm-up that consumers would give a pod without the share.
    pub(super) fn own_ramp(&self, pod: &PodLeaf) -> Option<Ramp> {
        let ramp = pod.provider.ramp?;
        match self.interface_settings(pod).warmup_ms {
            Some(duration_ms) => Ramp::new(Some(ramp.begin_ms), Some(duration_ms)),
            None => Some(ramp),
        }
    }

    /// Its warm-up with this weight; see `warm_up.rs`.
    fn ramp_of(&self, pod: &PodLeaf, weight: u32, base: Option<Ramp>) -> Option<Ramp> {
        let own = self.own_ramp(pod);
        match (self.interface_settings(pod).warmup_ms, &pod.leaf) {
            (Some(0), _) => None,
            (Some(duration_ms), _) => warm_up::with_duration(warm_up::behind(own, base)?, duration_ms),
            // An earlier plan has shortened it already.
            (None, Leaf::Existing) => warm_up::behind(own, base),
            (None, _) => warm_up::behind(own.map(|own| warm_up::shortened(own, weight)), base),
        }
    }
}

impl SharedName<'_> {
    /// The providers against which the share is computed.
    pub(super) fn base(&self) -> impl Iterator<Item = &Provider> {
        self.others.iter().filter(|other| self.competitors.is_of_base(self.claim, other.weighting))
    }
}

/// A Service that gets the rest may raise its weights because of the pods beside it. If that gave them more room, the two
/// would reweight each other for ever.
fn weight_in_base(weighting: Weighting) -> u32 {
    let weight = weighting.effective_weight();
    if weighting.mark.is_some() { weight.min(DEFAULT_WEIGHT) } else { weight }
}
