//! One decision of a binding: detects accidents, applies the deletion guard, then plans the writes.

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::binding::digest::Digest;
use zoobridge_model::binding::problem::{BindingReason, ProblemCause, Subject};
use zoobridge_model::binding::spec::Spec;
use zoobridge_model::guard::fingerprint;
use zoobridge_model::rules::Direction;

use super::accident::{self, Accident};
use super::budget::BindingSize;
use super::checkpoint::{Checkpoint, Last, Target};
use super::contention::Contention;
use super::guard::{Debounce, DeletionVerdict, Pending, Removal};
use super::omission::Omissions;
use super::planner::{PlanRestrictions, has_too_many_keys, plan_within};
use super::revision::{Agreed, Change, Revision};
use super::state::{Object, RefusedWrites, Znodes};
use super::terms::Terms;
use super::view::LeftOut;
use super::{BindingPlan, KeyOutcome, undo};
use crate::covers;
use crate::form::Keys;

/// Both sides and the history, as they were read.
#[derive(Clone, Copy)]
pub struct Observed<'a> {
    /// The binding and its configuration.
    pub terms: &'a Terms,
    /// The binding's options.
    pub spec: &'a Spec,
    /// What the binding leaves out of the two sides.
    pub left_out: &'a LeftOut,
    /// What the expansion of the object's files leaves out.
    pub omissions: &'a Omissions,
    /// The ConfigMap or Secret; `None` if it does not exist.
    pub object: Option<&'a Object>,
    /// The znodes; `None` if their root does not exist.
    pub znodes: Option<&'a Znodes>,
    /// The czxid of the binding's path.
    pub path_czxid: Option<i64>,
    /// Znodes of a Secret, each with a reader that the binding's `acl` does not name.
    pub exposed: &'a BTreeMap<String, String>,
    /// The keys whose znodes a labelled ConfigMap may not read. Their values reach neither it nor its history.
    pub restricted: &'a BTreeSet<String>,
    /// See [`Observed::inheritance`].
    pub inherited: &'a Agreed,
    /// The last revision, if there is one.
    pub last: Option<Last<'a>>,
    /// Whether there is a last revision that cannot be read.
    pub is_damaged: bool,
    /// The fingerprint of the deletions that an operator has confirmed.
    pub confirmed: Option<&'a str>,
    /// The value of the object's annotation [`CONFIRM`](super::CONFIRM).
    pub confirmation: Option<&'a str>,
    /// The time in milliseconds since 1970.
    pub now_ms: i64,
}

/// The state that a leader keeps in memory between decisions. Losing it costs time, but no data.
#[derive(Debug, Default)]
pub struct Memory {
    /// The refused writes, until the next attempt.
    pub refusals: RefusedWrites,
    /// Whether Kubernetes has also refused a write that only removes keys.
    pub are_removals_refused: bool,
    contention: Contention,
    /// `None` if nothing waits for further deletions, as in the operators' tools.
    debounce: Option<Debounce>,
}

/// The result of [`reconcile`].
#[derive(Debug)]
pub struct Decision {
    /// The writes.
    pub plan: BindingPlan,
    /// To be stored with the plan's revision, or else with the last one.
    pub checkpoint: Checkpoint,
    /// The decision of the deletion guard.
    pub verdict: DeletionVerdict,
    /// An accident that deserves an Event once the revision is recorded.
    pub accident: Option<Accident>,
    /// The changes that undo the other side's last change. They deserve an Event too.
    pub undoing: Vec<Change>,
    /// Whether further transactions must follow until the znodes have the whole edit.
    pub is_split: bool,
}

impl Memory {
    /// The memory of a new leader.
    pub fn of_leader() -> Memory {
        Memory { debounce: Some(Debounce::default()), ..Memory::default() }
    }

    /// Records a revision that was committed.
    pub fn recorded(&mut self, revision: &Revision, now_ms: i64) {
        self.contention.record(revision, now_ms);
    }

    /// Lets the next decision retry the refused writes.
    pub fn retry(&mut self) {
        self.refusals = RefusedWrites::default();
        self.are_removals_refused = false;
    }
}

impl Observed<'_> {
    /// The last revision, unless it has a different scope.
    pub(super) fn last_in_scope(&self) -> Option<Last<'_>> {
        self.last.filter(|last| last.revision.scope == self.terms.scope())
    }

    fn accidents(&self) -> Vec<Accident> {
        let last = self.last_in_scope();
        if self.is_damaged {
            return vec![Accident::HistoryLost];
        } else if (last.is_none() && self.last.is_some()) || failpoints::is_active("accidents-are-edits") {
            return Vec::new();
        }
        let of_path = last.and_then(|last| accident::of_path(last, self.path_czxid));
        of_path.into_iter().chain(accident::of_object(self.terms, last, self.object)).collect()
    }

    /// Whether the znodes follow the object alone, and so must always equal one version of it.
    fn is_source(&self) -> bool {
        self.terms.binding.direction == Direction::ToZookeeper
    }

    /// The keys that are not synced. A restricted znode can be written without being read.
    fn skipped(&self) -> Option<&BTreeSet<String>> {
        (!self.is_source()).then_some(self.restricted)
    }

    /// Whether the source was edited, or has a successor. The keys that it lacks are then meant to go.
    fn is_edit(&self, accidents: &[Accident], agreed: &Agreed) -> bool {
        let (Some(last), Some(object)) = (self.last_in_scope(), self.object) else { return false };
        let live = last.checkpoint.requested_by.as_ref().zip(self.spec.request.as_ref());
        let is_successor = live.is_some_and(|((name, _), request)| *name != request.name);
        let is_same = accidents.iter().all(|accident| *accident == Accident::PathRecreated);
        // Release 0.3 holds the deletions of an edit. An upgrade does not confirm them, but the next edit does.
        let is_held = matches!(last.checkpoint.removal, Some(Removal::Held { .. }))
            && object.values.iter().all(|(key, value)| agreed.get(key) == Some(&self.terms.hasher.of(value)));
        self.is_source() && (is_same || is_successor) && !is_held && self.inherited.is_empty()
    }

    /// The size of both sides, unless the binding writes nothing or has no budget.
    pub fn size(&self) -> Option<BindingSize> {
        let binding = &self.terms.binding;
        if !binding.is_requested() || binding.direction == Direction::ToKubernetes {
            return None;
        }
        let keys = self.znodes.map(|znodes| Keys::read(binding.form, znodes)).unwrap_or_default();
        let stored = keys.values.iter().map(|(key, (_, znode))| key.len() + znode.data.len()).sum();
        let object = self.object.filter(|_| self.invalid().is_none());
        let wanted =
            object.map(|object| object.values.iter().map(|(key, value)| key.len() + value.len()).sum());
        Some(BindingSize { stored, wanted: wanted.unwrap_or(stored) })
    }

    /// Why nothing may be written: a file is invalid.
    fn invalid(&self) -> Option<(Subject, String)> {
        let invalid = self.left_out.iter().find(|(subject, _)| subject.key.is_none());
        invalid.map(|(subject, why)| (subject.clone(), why.clone()))
    }

    /// The base of the three-way merge.
    pub fn agreed(&self) -> Agreed {
        let mut agreed = self
            .last
            .map(|pending| pending.revision.agreed(self.terms, pending.written, self.object))
            .unwrap_or_default();
        agreed.extend(self.inherited.clone());
        agreed.retain(|key, _| {
            covers(self.spec, key) && !self.skipped().is_some_and(|keys| keys.contains(key))
        });
        if let (Some(object), Some(znodes)) = (self.object, self.znodes) {
            for accident in self.accidents() {
                accident::rebase(
                    self.terms,
                    accident,
                    &mut agreed,
                    object,
                    &Keys::read(self.terms.binding.form, znodes),
                );
            }
        }
        agreed
    }
}

/// Decides what to write, to hold and to store.
pub fn reconcile(observed: Observed<'_>, memory: &mut Memory) -> Decision {
    let Observed { terms, object, znodes, now_ms, .. } = observed;
    let accidents = observed.accidents();
    let agreed = observed.agreed();
    let stored = observed.last.map(|last| last.checkpoint.clone()).unwrap_or_default();
    if let Some(problem) = observed.invalid() {
        let plan = BindingPlan { problems: [problem].into(), ..BindingPlan::default() };
        return Decision {
            plan,
            checkpoint: stored,
            verdict: DeletionVerdict::Pass,
            accident: None,
            undoing: Vec::new(),
            is_split: false,
        };
    }
    let is_edit = observed.is_edit(&accidents, &agreed) && !failpoints::is_active("edits-are-split");
    let removal = observed.last_in_scope().and(stored.removal);
    let removal = removal.filter(|removal| !is_edit || matches!(removal, Removal::Confirmed { .. }));
    let both = object.zip(znodes);
    let pending = both
        .map(|(object, znodes)| {
            Pending::find(terms, &agreed, object, &Keys::read(terms.binding.form, znodes))
        })
        .unwrap_or_default();
    let wait = memory.debounce.as_mut().and_then(|debounce| debounce.wait(&pending, now_ms));
    let accepted = observed.last_in_scope().and(stored.omissions.as_ref());
    let omission = observed.omissions.first_new(accepted, pending.keys()).filter(|_| observed.is_source());
    let deletions = match omission {
        Some(_) => fingerprint(observed.omissions.parts.iter().chain([&pending.fingerprint()])),
        None => pending.fingerprint(),
    };
    let token = fingerprint([
        deletions.as_str(),
        object.map_or("", |object| &object.uid),
        &stored.confirmations.to_string(),
    ]);
    let is_confirmed_on_object = observed.confirmation == Some(&token);
    let confirmed = if is_confirmed_on_object { Some(deletions.as_str()) } else { observed.confirmed };
    let verdict = match (pending.judge(removal, agreed.len(), confirmed, now_ms), wait) {
        _ if is_edit && object.is_some_and(|object| !object.values.is_empty()) => DeletionVerdict::Pass,
        // Differing keys are copied back at once, so they would not count after the wait.
        (held @ DeletionVerdict::Hold(_), _) if pending.differing > 0 => held,
        (_, Some(wait)) => DeletionVerdict::Wait(wait),
        (verdict, None) => verdict,
    };
    let has_new_omission = omission.is_some();
    let verdict = match omission {
        Some(_) if confirmed == Some(&deletions) => DeletionVerdict::Confirmed,
        Some(omission) => pending.hold_for(omission, agreed.len(), deletions),
        None => verdict,
    };
    memory.contention.expire(now_ms);
    let owns_lists = object.is_some_and(|object| super::view::writes_properties(observed.spec, object));
    let limits = PlanRestrictions {
        holds_deletions: matches!(verdict, DeletionVerdict::Wait(_) | DeletionVerdict::Hold(_)),
        defers_object: matches!(verdict, DeletionVerdict::Wait(_)),
        are_removals_refused: memory.are_removals_refused,
        awaits_event: stored.unreported.is_some(),
        needs_revision: both.is_some() && !(accidents.is_empty() && observed.inherited.is_empty()),
        is_tree: observed.spec.is_tree,
        owns_lists,
        contention: Some(&memory.contention),
        exposed: Some(observed.exposed),
        skipped: observed.skipped(),
    };
    let mut plan = plan_within(terms, &agreed, object, znodes, &memory.refusals, limits);
    let edit_replaces_a_change = || {
        let limits = PlanRestrictions { awaits_event: false, ..limits };
        let whole = plan_within(terms, &agreed, object, znodes, &memory.refusals, limits);
        whole.revision.is_some_and(|revision| revision.losses().any(|change| change.now != change.was))
    };
    let is_part_held =
        matches!(verdict, DeletionVerdict::Hold(_)) || limits.awaits_event && edit_replaces_a_change();
    if !matches!(verdict, DeletionVerdict::Wait(_)) {
        memory.contention.yielded(|key| {
            plan.problems.contains_key(&Subject::caused(ProblemCause::OtherWriter, Some(key)))
        });
    }
    let is_held_whole = observed.is_source()
        && !failpoints::is_active("edits-are-split")
        && hold_whole(&mut plan, is_part_held, &agreed, object);
    forget_restricted(&mut plan, observed.restricted);
    if let DeletionVerdict::Hold(held) = &verdict {
        let revision = observed.last_in_scope().filter(|_| !observed.spec.expands).map(|last| last.number);
        // Each token needs an Event of its own.
        let values = Some([Some(Digest::of(token.as_bytes())), None]);
        let subject = Subject { values, ..Subject::caused(ProblemCause::Held, None) };
        plan.problems.insert(subject, held.describe(&terms.binding, revision, &token));
    }
    let changes = plan.revision.iter().flat_map(|revision| &revision.changes);
    let deleted = changes.filter(|change| change.from.is_some() && change.now.is_none()).count();
    // The evidence of an accident must stay until a revision has dealt with it.
    let is_current = plan.revision.is_some() || (accidents.is_empty() && observed.last_in_scope().is_some());
    let mut checkpoint = if is_current {
        Checkpoint {
            former: observed.spec.request.as_ref().map(|_| observed.spec.former.clone()),
            // Until a revision has the inherited keys, they must be looked up again.
            target: if is_held_whole { stored.target } else { Target::of(observed.spec) },
            confirmations: stored.confirmations
                + u32::from(is_confirmed_on_object && (deleted > 0 || has_new_omission && !is_held_whole)),
            uid: object.map(|object| object.uid.clone()),
            version: object.map(|object| match stored.version {
                Some(version) if plan.revision.is_none() => version,
                _ => object.resource_version.clone(),
            }),
            requested_by: observed
                .spec
                .request
                .as_ref()
                .map(|request| (request.name.clone(), request.created)),
            path_czxid: observed.path_czxid,
            removal: match verdict {
                _ if is_held_whole => removal,
                DeletionVerdict::Pass if is_edit => None,
                _ => pending.after(&verdict, removal, agreed.len(), deleted, now_ms),
            },
            unreported: stored.unreported,
            metadata: observed.last_in_scope().and(stored.metadata),
            edits: observed.last_in_scope().map_or_else(Vec::new, |_| stored.edits),
            omissions: if is_held_whole || object.is_none() {
                stored.omissions
            } else {
                let has_files = observed.spec.expands
                    || observed.spec.has_default_form && owns_lists
                    || !observed.omissions.properties.is_empty();
                let before = stored.omissions;
                let source = object.filter(|_| has_files && observed.is_source());
                source.map(|source| observed.omissions.accepted(before, source.values.keys()))
            },
        }
    } else {
        stored
    };
    // The first revision, and one after an accident, only copy what a side lacks.
    let has_edits = terms.binding.direction == Direction::Both
        && observed.last_in_scope().is_some()
        && accidents.is_empty();
    let edited = plan.revision.as_ref().filter(|_| has_edits);
    let undoing = edited.map(|revision| undo::record(&mut checkpoint.edits, revision)).unwrap_or_default();
    let is_routine = |accident: &Accident| observed.is_source() && *accident == Accident::ObjectRecreated;
    let differs = !plan.problems.is_empty()
        || plan.fates.values().any(|fate| matches!(fate, KeyOutcome::Copied { .. }));
    let accident = accidents.into_iter().find(|accident| differs && !is_routine(accident));
    plan.problems.extend(observed.left_out.clone());
    let is_split = observed.is_source() && is_split(&plan);
    Decision { plan, checkpoint, verdict, accident, undoing, is_split }
}

/// Drops all writes if a part of the edit cannot be written. Returns whether it did.
fn hold_whole(plan: &mut BindingPlan, is_part_held: bool, agreed: &Agreed, object: Option<&Object>) -> bool {
    let mut is_held = is_part_held;
    // A foreign znode can be too long as well.
    let is_owned =
        |key| agreed.contains_key(key) || object.is_some_and(|object| object.values.contains_key(key));
    for (subject, why) in &mut plan.problems {
        if subject.key.as_ref().is_some_and(is_owned)
            && matches!(subject.reason, BindingReason::TooLong | BindingReason::Rejected)
        {
            *why += "; no other key is changed either, until you correct or revert this one";
            is_held = true;
        } else if subject.cause == Some(ProblemCause::KeyCount) && object.is_some_and(has_too_many_keys) {
            *why += "; until then, no key is changed or deleted either";
            is_held = true;
        }
    }
    if is_held {
        let BindingPlan { problems, mut fates, .. } = std::mem::take(plan);
        fates.retain(|_, fate| !matches!(fate, KeyOutcome::Copied { .. }));
        *plan = BindingPlan { problems, fates, ..BindingPlan::default() };
    }
    is_held
}

/// Keeps the overwritten values of restricted znodes out of the history.
fn forget_restricted(plan: &mut BindingPlan, restricted: &BTreeSet<String>) {
    let Some(revision) = &mut plan.revision else { return };
    for change in revision.changes.iter_mut().filter(|change| restricted.contains(&change.key)) {
        let Some(lost) = change.lost.as_mut().and_then(|lost| lost.value.as_mut()) else { continue };
        if !revision.values.values().any(|value| value == lost) {
            plan.texts.remove(lost);
        }
        *lost = Digest::UNKNOWN;
    }
}

fn is_split(plan: &BindingPlan) -> bool {
    let copied = plan.fates.values().filter(|fate| matches!(fate, KeyOutcome::Copied { .. })).count();
    let written =
        |revision: &Revision| revision.changes.iter().filter(|change| change.from.is_some()).count();
    plan.revision.as_ref().is_some_and(|revision| written(revision) < copied)
}
