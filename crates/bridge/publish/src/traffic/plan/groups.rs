//! Divides the share of a Service among the groups of its pods. The Service claims the parts of those groups that have pods
//! under a name, and the formula treats that like any share. With one group, this file changes nothing.
//!
//! The weights of an *anchor* do not follow from the table. The other groups are computed against it, as a share is against
//! VMs. So a step rewrites only the canary's znodes, and those warm up along with the stable pods.
//!
//! | a group | its pods | the accident that this prevents |
//! |---|---|---|
//! | has no weight, and one that has some has pods | are unlisted | Aborted pods get calls. |
//! | has no pods | leave its part to the other providers | The first step of a move gets all calls. |
//! | is stable and tried, and the Service states no share | are the anchor, and as they would be without the annotation | |
//! | is stable and untried, and the Service states no share | claim nothing | A first revision skips all steps. |
//! | is the first with a weight and pods, and nobody else takes calls | are the anchor | The pods of a small step get a rest. |
//! | is any other | get its part of the Service's total weight | |

use std::collections::BTreeSet;

use zoobridge_model::ZnodePath;
use zoobridge_model::format::Format;
use zoobridge_model::format::weighting::Weighting;

use super::{Planning, PodLeaf, ShareOutcome, SharedName, standby_key};
use crate::leaves::Provider;
use crate::request::Percent;
use crate::split::{ALL_PARTS, SplitProblem};
use crate::traffic::formula::{Claim, Competitors};
use crate::traffic::grouping::STABLE;
use crate::traffic::listed::NamedShare;

/// How the pods of an anchor are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Anchor {
    /// As ordinary providers.
    Plain,
    /// With all marks of the Service's share.
    Marked,
}

impl Planning<'_> {
    /// Gives each leaf of a directory its group and that group's part. Returns whether those are known.
    pub(super) fn assign_groups(
        &mut self,
        directory: &ZnodePath,
        format: Format,
        leaves: &mut [PodLeaf],
    ) -> bool {
        let grouping = self.context.grouping;
        if leaves.is_empty() {
            return true;
        }
        let knows_pods = leaves.iter().any(|leaf| grouping.knows(&leaf.provider.host));
        if grouping.is_pending || !knows_pods && grouping.awaits_pods {
            return false;
        }
        if !knows_pods {
            self.plan.warn_of_split(SplitProblem::NoLabels(directory.clone()));
            let part = if grouping.is_untried() { 0 } else { ALL_PARTS };
            leaves.iter_mut().for_each(|leaf| leaf.part = part);
            return true;
        }
        let mut parts = grouping.table.parts();
        if format == Format::Spring && parts.iter().filter(|part| **part > 0).count() > 1 {
            self.plan.warn_of_split(SplitProblem::Spring(directory.clone()));
            parts.fill(0);
            parts[STABLE] = ALL_PARTS;
        }
        for leaf in leaves {
            leaf.group = grouping.group_of(&leaf.provider.host);
            leaf.part = leaf.group.map_or(0, |group| parts[group]);
        }
        true
    }

    /// Plans the leaves of one name, whose claim is still the whole share of the Service.
    pub(super) fn plan_name(&mut self, mut name: SharedName<'_>, mut leaves: Vec<PodLeaf>) {
        let directory = name.directory;
        let share = name.claim;
        let is_alone = name.competitors.are_absent();
        let mut idle = take_idle(&mut leaves);
        let first = leaves.iter().filter_map(|leaf| leaf.group).min();
        let has_several = leaves.iter().any(|leaf| leaf.group != first);
        let is_undecided = |leaf: &PodLeaf| name.stated.is_none() && leaf.group == Some(STABLE);
        let is_untried = self.context.grouping.is_untried();
        let is_ordinary = !is_untried && leaves.iter().any(|leaf| is_undecided(leaf) && leaf.part > 0);
        name.claim = share.of_part(parts(leaves.iter().filter(|leaf| !is_undecided(leaf))));

        let mut outcome = if is_ordinary {
            ShareOutcome::GetsRest
        } else if leaves.iter().all(|leaf| leaf.part == 0) && self.has_untagged_pods(&name) {
            ShareOutcome::Unlisted
        } else {
            self.outcome(&mut name, &mut leaves)
        };
        if outcome == ShareOutcome::Waiting {
            leaves.append(&mut idle);
        } else if outcome == ShareOutcome::GetsRest && is_alone {
            self.warn_of_takeover(directory, first);
        } else if outcome == ShareOutcome::Weighted && name.stated.is_none() {
            idle.extend(leaves.extract_if(.., |leaf| leaf.group == Some(STABLE)));
        }
        if has_several || !idle.is_empty() {
            self.order_writes(&name, is_alone, first, &leaves);
        }

        let anchor = match name.stated {
            _ if outcome != ShareOutcome::GetsRest => None,
            None => Some(Anchor::Plain),
            Some(_) => (is_alone && has_several).then_some(Anchor::Marked),
        };
        let others = name.others.len();
        let mut requested = name.claim;
        if let Some(anchor) = anchor {
            let of_anchor = leaves.extract_if(.., |leaf| leaf.group == first).collect();
            self.list_anchor(&mut name, anchor, of_anchor);
            name.claim = Claim::new(Percent::ALL, share.seniority).of_part(parts(&leaves));
            requested = if anchor == Anchor::Plain { name.claim } else { requested };
            outcome =
                if leaves.is_empty() { ShareOutcome::Unlisted } else { self.outcome(&mut name, &mut leaves) };
        }
        self.carry_out(&name, outcome, leaves);
        if !self.noted.is_empty() {
            self.note_unlisted(&idle);
        }
        self.drain_or_unlist(&name, idle);
        if anchor.is_some() {
            name.others.truncate(others);
        }
        self.finish_name(&name, requested);
    }

    fn outcome(&mut self, name: &mut SharedName<'_>, leaves: &mut Vec<PodLeaf>) -> ShareOutcome {
        match name.format {
            Format::Dubbo => self.outcome_of_interface(name, leaves),
            Format::Dubbo3 => self.outcome_of_application(name, leaves),
            _ => self.outcome_of_spring(name, leaves),
        }
    }

    /// Whether this name has a tag, and other pods of the Service get its calls if these do not.
    fn has_untagged_pods(&self, name: &SharedName<'_>) -> bool {
        let is_served = |named: &NamedShare| {
            named.directory == *name.directory && named.name == name.name && named.share.percent > 0.0
        };
        name.tag.is_some() && self.plan.shares.iter().any(is_served)
    }

    /// Lists these pods, and adds them to the other providers of the name, as a base.
    fn list_anchor(&mut self, name: &mut SharedName<'_>, anchor: Anchor, leaves: Vec<PodLeaf>) {
        let key = standby_key(name.format, name.name, name.tag);
        self.earlier_standby.remove(&key);
        let ready = leaves.iter().filter(|leaf| !leaf.is_draining);
        let mut providers =
            Vec::from_iter(ready.map(|leaf| Provider { ramp: self.own_ramp(leaf), ..leaf.provider.clone() }));
        let noted = self.noted.len();
        match anchor {
            Anchor::Plain => self.list_unweighted(leaves),
            Anchor::Marked => self.list_weighted(name, leaves),
        }
        for (provider, pod) in providers.iter_mut().zip(&self.noted[noted..]) {
            provider.weighting = Weighting { mark: None, seniority: None, is_tagged: false, ..pod.weighting };
        }
        self.apply_operator_rules(name.directory, name.format, &mut providers);
        let disabled_weight = providers.iter().map(|provider| u64::from(provider.disabled_weight)).sum();
        name.others.extend(providers);
        name.competitors =
            Competitors::of(name.others.iter().map(|other| other.weighting)).with_disabled(disabled_weight);
        name.anchor = Some(anchor);
    }

    fn warn_of_takeover(&mut self, directory: &ZnodePath, serving: Option<usize>) {
        if let Some(group) = self.context.grouping.deserted(serving) {
            self.plan.warn_of_split(SplitProblem::TakenOver(directory.clone(), group.name.clone()));
        }
    }

    /// Makes a new table one transaction, as far as no consumer is left without a provider. `first` is the first group of
    /// these `leaves`, which are to be listed.
    ///
    /// | the name keeps | the writes | the accident that this prevents |
    /// |---|---|---|
    /// | another provider, or a listed pod | lower weights first, if they are split | A group gets more than both tables give it. |
    /// | only listed pods | change the instances of the first group in place | A consumer that handles the deletions first has no provider. |
    /// | no znode, and has URLs | create first, if they are split | The same. |
    /// | no znode, and has instances or a consumer on dubbo-go | create and delete in two transactions | The same. |
    fn order_writes(
        &mut self,
        name: &SharedName<'_>,
        is_alone: bool,
        first: Option<usize>,
        leaves: &[PodLeaf],
    ) {
        self.plan.has_several_groups = true;
        if !is_alone || leaves.iter().any(|leaf| leaf.existing.is_some()) {
            self.desired.weighted.insert(name.directory.clone());
        } else if name.format == Format::Dubbo && !self.desired.overlapping.contains(name.directory) {
            self.desired.switched.insert(name.directory.clone());
        }
        let of_first = leaves.iter().filter(|leaf| is_alone && leaf.group == first);
        self.plan.in_place.extend(of_first.map(|leaf| leaf.provider.path.clone()));
    }
}

/// Removes the leaves that are to get no calls while the rest can take them. That rest is the first of these that has a
/// ready pod, or else any pod: the groups with a weight, the stable group, and all.
fn take_idle(leaves: &mut Vec<PodLeaf>) -> Vec<PodLeaf> {
    let rank = |leaf: &PodLeaf| (leaf.part == 0, leaf.part == 0 && leaf.group != Some(STABLE));
    let has_ready = leaves.iter().any(|leaf| !leaf.is_draining);
    let serving = Vec::from_iter(leaves.iter().filter(|leaf| !has_ready || !leaf.is_draining));
    let best = serving.iter().map(|leaf| rank(leaf)).min();
    let groups =
        BTreeSet::from_iter(serving.iter().filter(|leaf| Some(rank(leaf)) == best).map(|leaf| leaf.group));
    let idle = leaves.extract_if(.., |leaf| !groups.contains(&leaf.group)).collect();
    if best == Some((true, true)) {
        // Pods at 0 % that take over count alike.
        leaves.iter_mut().for_each(|leaf| leaf.group = None);
    }
    idle
}

/// The sum of the parts of the groups that these leaves belong to.
pub(super) fn parts<'l>(leaves: impl IntoIterator<Item = &'l PodLeaf>) -> u32 {
    let groups = BTreeSet::from_iter(leaves.into_iter().map(|leaf| (leaf.group, leaf.part)));
    groups.into_iter().map(|(_, part)| part).sum()
}
