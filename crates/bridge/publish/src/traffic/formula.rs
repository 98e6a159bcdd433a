//! The weights that give the pods their share of one name.
//!
//! Each share is computed against a *base*, whose weights do not follow from any share: the providers without a mark, or
//! else the oldest Service. So one write changes a share, and Services and bridges that share a name cannot reweight each
//! other for ever.
//!
//! | the name has | at 0 % | above 0 % | the accident that this prevents |
//! |---|---|---|---|
//! | a provider without a mark, or an older Service | [`Role::Unlisted`] | [`Role::Share`] | A canary gets all calls beside a forgotten `0%`. |
//! | only newer Services, which ask for all calls | [`Role::Unlisted`] | [`Role::Rest`] | The old side of a blue-green release gets calls. |
//! | only newer Services that ask for less, or none | [`Role::Rest`] | [`Role::Rest`] | Consumers have no provider. |

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use zoobridge_model::format::seniority::Seniority;
use zoobridge_model::format::weighting::{DEFAULT_WEIGHT, Weighting};

use super::marks::Waiting;
use super::portions::Total;
use crate::request::{MARKS_PER_PERCENT, Percent};
use crate::split::ALL_PARTS;

/// The most weight that the shares of one name add up to. The `roundrobin` of Dubbo 2.5.4 to 2.6.4 loops over the weights
/// in each call.
const MAX_TOTAL_WEIGHT: u128 = 100_000;
/// How far weights may be from the share before they are written again: one percentage point, or a tenth of the share if
/// that is less.
const TOLERANCE: f64 = 0.01;
const RELATIVE_TOLERANCE: f64 = 0.1;
/// The weight above the cap that kept weights may reach. It is the default surge of a rolling update.
const MAX_KEPT_WEIGHT: f64 = 1.25 * MAX_TOTAL_WEIGHT as f64;
const ALL_MARKS: u64 = Percent::ALL.marks() as u64;

/// What a Service asks for.
#[derive(Debug, Clone, Copy)]
pub(super) struct Claim {
    /// Its part of all calls, in millionths.
    pub(super) marks: u32,
    pub(super) seniority: Seniority,
}

/// What its pods get under one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// No calls, and so no znodes.
    Unlisted,
    /// Their share.
    Share,
    /// Their share, and the calls that no share asks for.
    Rest,
}

/// The other providers of a name that are enabled and have no tag.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Competitors {
    /// The number of those without a mark.
    pub(super) unmarked: usize,
    /// The sum of their weights.
    pub(super) weight: u64,
    /// The sum of the marks of the rest. The roles follow from it.
    marks: u64,
    /// The same without the pods that wait at weight 0. The weights follow from it. The roles must not, because they decide
    /// on the base, for which those pods wait.
    active_marks: u64,
    /// The sum of the weights that those marks have given.
    marked_weight: u64,
    /// The sum of the weights of the providers that only an operator's rule disables.
    disabled_weight: u64,
    /// The marks of the Service's own pods that wait at weight 0.
    waiting_marks: u64,
    oldest: Option<OldestService>,
}

#[derive(Debug, Clone, Copy)]
struct OldestService {
    seniority: Seniority,
    znodes: u64,
    weight: u64,
    active_marks: u64,
}

/// The providers against which a share is computed.
struct Base {
    weight: u64,
    /// The part of the calls that they get, in the unit of marks.
    part: u64,
    /// The marks of all Services that are computed against them.
    others: u64,
}

impl Claim {
    pub(super) fn new(percent: Percent, seniority: Seniority) -> Claim {
        Claim { marks: percent.marks(), seniority }
    }

    /// That of the groups which have this many of [`ALL_PARTS`]. A small part of a small share does not become none.
    pub(super) fn of_part(self, part: u32) -> Claim {
        let marks = (self.marks() * u64::from(part)).div_ceil(u64::from(ALL_PARTS));
        Claim { marks: u32::try_from(marks).unwrap_or(self.marks), ..self }
    }

    pub(super) fn is_none(self) -> bool {
        self.marks == 0
    }

    pub(super) fn is_all(self) -> bool {
        self.marks() >= ALL_MARKS
    }

    pub(super) fn is_partial(self) -> bool {
        !self.is_none() && !self.is_all()
    }

    pub(super) fn percent(self) -> f64 {
        f64::from(self.marks) / f64::from(MARKS_PER_PERCENT)
    }

    fn marks(self) -> u64 {
        u64::from(self.marks)
    }
}

impl Competitors {
    pub(super) fn of(providers: impl IntoIterator<Item = Weighting>) -> Competitors {
        let mut all = Competitors::default();
        let callable = Vec::from_iter(providers.into_iter().filter(|provider| provider.is_callable()));
        // A pod that has joined its Service may have left all marks to the others.
        let marked = callable.iter().filter(|provider| provider.mark > Some(0));
        let with_marks: BTreeSet<_> = marked.filter_map(|provider| provider.seniority).collect();
        let waiting = Waiting::among(callable.iter().copied());
        for provider in callable {
            let weight = u64::from(provider.effective_weight());
            let Some(mark) = provider.mark.map(u64::from) else {
                all.unmarked += 1;
                all.weight += weight;
                continue;
            };
            let active_mark = u64::from(waiting.active_mark(provider));
            all.marks += mark;
            all.active_marks += active_mark;
            if mark > 0 || provider.seniority.is_some_and(|seniority| with_marks.contains(&seniority)) {
                all.marked_weight += weight;
            }
            let Some(seniority) = provider.seniority else { continue };
            if all.oldest.is_none_or(|oldest| seniority < oldest.seniority) {
                all.oldest = Some(OldestService { seniority, znodes: 0, weight: 0, active_marks: 0 });
            }
            if let Some(oldest) = all.oldest.as_mut().filter(|oldest| oldest.seniority == seniority) {
                oldest.znodes += 1;
                oldest.weight += weight;
                oldest.active_marks += active_mark;
            }
        }
        all
    }

    /// The same, with the marks of znodes that are about to be created.
    pub(super) fn with_marks(self, marks: u64) -> Competitors {
        Competitors { marks: self.marks + marks, active_marks: self.active_marks + marks, ..self }
    }

    /// The same, beside providers of this weight that only an operator's rule disables.
    pub(super) fn with_disabled(self, disabled_weight: u64) -> Competitors {
        Competitors { disabled_weight, ..self }
    }

    /// The same, while pods of the Service with these marks wait at weight 0.
    pub(super) fn with_waiting(self, waiting_marks: u64) -> Competitors {
        Competitors { waiting_marks, ..self }
    }

    /// Whether none of them takes calls. A draining pod has neither a share nor a seniority.
    pub(super) fn are_absent(self) -> bool {
        self.unmarked == 0 && self.marks == 0 && self.oldest.is_none()
    }

    /// Whether some take calls, and all of those have a share.
    pub(super) fn have_only_shares(self) -> bool {
        self.unmarked == 0 && self.marks > 0
    }

    pub(super) fn role(self, claim: Claim) -> Role {
        let has_base = self.unmarked > 0 || self.older_than(claim).is_some();
        if claim.is_none() && (has_base || self.marks >= ALL_MARKS) {
            Role::Unlisted
        } else if has_base {
            Role::Share
        } else {
            Role::Rest
        }
    }

    /// How the sum of all shares, with this one, compares with 100 %.
    pub(super) fn total_with(self, claim: Claim) -> std::cmp::Ordering {
        (self.marks + claim.marks()).cmp(&ALL_MARKS)
    }

    /// The percentage that the pods get once all Services have written their weights.
    pub(super) fn resulting_percent(self, claim: Claim) -> f64 {
        match self.role(claim) {
            Role::Unlisted => 0.0,
            Role::Rest => {
                let part = rest(claim.marks(), self.marks);
                100.0 * part as f64 / (part + self.marks) as f64
            }
            Role::Share => {
                let base = self.base(claim);
                let ours = f64::from(self.weight_of_share(claim));
                100.0 * ours / (ours * base.others as f64 / claim.marks() as f64 + base.weight as f64)
            }
        }
    }

    /// What the znodes of a Service get together. Nothing if they are unlisted.
    pub(super) fn total(self, claim: Claim, znodes: usize) -> Option<Total> {
        let (weight, tolerated) = match self.role(claim) {
            Role::Unlisted => return None,
            Role::Share => (self.weight_of_share(claim), self.tolerated_weights(claim)),
            Role::Rest => (self.weight_of_rest(claim, znodes), None),
        };
        Some(Total { weight, tolerated, marks: claim.marks })
    }

    /// Whether a provider belongs to the base against which a share is computed.
    pub(super) fn is_of_base(self, claim: Claim, provider: Weighting) -> bool {
        let is_of_oldest =
            || self.older_than(claim).is_some_and(|oldest| provider.seniority == Some(oldest.seniority));
        provider.is_callable() && if self.unmarked > 0 { provider.mark.is_none() } else { is_of_oldest() }
    }

    /// The total weights that are close enough to the share. Beside another share there are none, because the errors of
    /// both would add up.
    fn tolerated_weights(self, claim: Claim) -> Option<RangeInclusive<u32>> {
        if self.weight == 0 || self.marks > 0 {
            return None;
        }
        let base = self.weight as f64;
        let requested = claim.percent() / 100.0;
        let tolerance = TOLERANCE.min(requested * RELATIVE_TOLERANCE);
        // Beside many providers, the cap alone uses up the tolerance.
        let at_cap = MAX_TOTAL_WEIGHT as f64 / (MAX_TOTAL_WEIGHT as f64 + base);
        let lowest = (requested - tolerance).min(at_cap - tolerance / 2.0);
        let highest = (requested + tolerance).min(MAX_KEPT_WEIGHT / (MAX_KEPT_WEIGHT + base));
        let weight_for = |share: f64| base * share / (1.0 - share);
        Some((weight_for(lowest).ceil() as u32).max(1)..=weight_for(highest).floor() as u32)
    }

    fn older_than(self, claim: Claim) -> Option<OldestService> {
        self.oldest.filter(|oldest| oldest.seniority < claim.seniority)
    }

    fn base(self, claim: Claim) -> Base {
        let oldest = self.older_than(claim).filter(|_| self.unmarked == 0);
        // Another share does not count waiting pods. If this one did, it would assume a smaller base than the other, and
        // take calls from it.
        let has_other_share = self.active_marks > oldest.map_or(0, |oldest| oldest.active_marks);
        let waiting = if has_other_share { self.waiting_marks.min(claim.marks()) } else { 0 };
        let marks = self.active_marks + claim.marks() - waiting;
        let Some(oldest) = oldest else {
            return Base { weight: self.weight, part: rest(0, marks), others: marks };
        };
        let others = marks - oldest.active_marks;
        // It may still have the weights of its own share. The lower of those and its next ones gives these pods less.
        let weight = oldest.weight.min(oldest.znodes * u64::from(DEFAULT_WEIGHT));
        Base { weight, part: rest(oldest.active_marks, others), others }
    }

    /// The weight of all znodes with [`Role::Share`].
    fn weight_of_share(self, claim: Claim) -> u32 {
        let base = self.base(claim);
        if base.weight == 0 {
            return (DEFAULT_WEIGHT * claim.marks).div_ceil(MARKS_PER_PERCENT);
        }
        let ours = u128::from(claim.marks());
        let part = u128::from(base.part);
        let cap = MAX_TOTAL_WEIGHT * ours / u128::from(base.others);
        // Beside a Service, rounding up would make that Service raise its weights.
        let rounding = if self.unmarked > 0 { part / 2 } else { 0 };
        let weight = (u128::from(base.weight) * ours + rounding).checked_div(part).unwrap_or(cap);
        // The part of waiting pods can exceed the cap, and Dubbo reads a weight as a signed integer.
        weight.min(cap).clamp(1, i32::MAX as u128) as u32
    }

    /// The weight of all znodes with [`Role::Rest`]. They are ordinary providers, unless that would give the other Services
    /// more than their shares, as while those still have the weights that they had beside VMs.
    fn weight_of_rest(self, claim: Claim, znodes: usize) -> u32 {
        let ordinary = DEFAULT_WEIGHT.saturating_mul(u32::try_from(znodes).unwrap_or(u32::MAX));
        if self.are_absent() && self.disabled_weight > 0 {
            // Any weight gives them all calls, except from the consumers that skip the rule and should follow the share.
            let share =
                self.disabled_weight.saturating_mul(claim.marks()).checked_div(ALL_MARKS - claim.marks());
            let at_least_one = share.unwrap_or(u64::MAX).max(znodes as u64);
            return ordinary.min(u32::try_from(at_least_one).unwrap_or(u32::MAX));
        }
        let part = u128::from(rest(claim.marks(), self.active_marks));
        let needed = (u128::from(self.marked_weight) * part).checked_div(u128::from(self.active_marks));
        ordinary.max(needed.unwrap_or(0).min(MAX_TOTAL_WEIGHT) as u32)
    }
}

/// The part of the calls that a base gets: what the `others` leave, and at least its `own` share.
fn rest(own: u64, others: u64) -> u64 {
    let left = if failpoints::is_active("scales-shares-up") && own > 0 {
        0
    } else {
        ALL_MARKS.saturating_sub(others)
    };
    own.max(left)
}

#[cfg(test)]
mod tests;
