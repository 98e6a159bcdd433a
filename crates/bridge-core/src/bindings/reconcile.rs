//! One decision of a binding: detects accidents, applies the deletion guard, then plans the writes.

use std::collections::BTreeMap;

use super::accident::{self, Accident};
use super::checkpoint::{Checkpoint, Last};
use super::contention::Contention;
use super::guard::{Debounce, Pending, Verdict};
use super::planner::{Limits, plan_within};
use super::problem::{Cause, Subject};
use super::revision::{Agreed, Change, Revision};
use super::spec::Spec;
use super::state::{Object, Refusals, Znodes};
use super::terms::Terms;
use super::view::LeftOut;
use super::{Fate, Plan, undo};
use crate::rules::Direction;

/// Both sides and the history, as they were read.
#[derive(Clone, Copy)]
pub struct Observed<'a> {
    /// The binding and its configuration.
    pub terms: &'a Terms,
    /// The binding's options.
    pub spec: &'a Spec,
    /// What the binding leaves out of the two sides.
    pub left_out: &'a LeftOut,
    /// The ConfigMap or Secret; `None` if it does not exist.
    pub object: Option<&'a Object>,
    /// The znodes; `None` if their root does not exist.
    pub znodes: Option<&'a Znodes>,
    /// The czxid of the binding's path.
    pub path_czxid: Option<i64>,
    /// Znodes of a Secret, each with a reader that the binding's `acl` does not name.
    pub exposed: &'a BTreeMap<String, String>,
    /// The last revision, if there is one.
    pub last: Option<Last<'a>>,
    /// Whether there is a last revision that cannot be read.
    pub is_damaged: bool,
    /// The fingerprint of the deletions that an operator has confirmed.
    pub confirmed: Option<&'a str>,
    /// The time in milliseconds since 1970.
    pub now_ms: i64,
}

/// The state that a leader keeps in memory between decisions. Losing it costs time, but no data.
#[derive(Debug, Default)]
pub struct Memory {
    /// The refused writes, until the next attempt.
    pub refusals: Refusals,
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
    pub plan: Plan,
    /// To be stored with the plan's revision, or else with the last one.
    pub checkpoint: Checkpoint,
    /// The decision of the deletion guard.
    pub verdict: Verdict,
    /// An accident that deserves an Event once the revision is recorded.
    pub accident: Option<Accident>,
    /// The changes that undo the other side's last change. They deserve an Event too.
    pub undoing: Vec<Change>,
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
        (self.refusals, self.are_removals_refused) = (Refusals::default(), false);
    }
}

impl Observed<'_> {
    /// The last revision, unless it has a different scope.
    fn last_in_scope(&self) -> Option<Last<'_>> {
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

    /// Why nothing may be written: a file is invalid, or the object is an unchanged predecessor of the last one.
    fn blocked(&self) -> Option<(Subject, String)> {
        let predecessor = || {
            let (request, checkpoint) = (self.spec.request.as_ref()?, self.last?.checkpoint);
            let (name, created) =
                checkpoint.requested_by.as_ref().filter(|(name, _)| *name != request.name)?;
            // Creation times have whole seconds, and versions start again after a restore of etcd.
            let version = self.object?.resource_version.parse::<u64>().ok()?;
            let is_older =
                request.created <= *created && version < checkpoint.version.as_ref()?.parse().ok()?;
            let why =
                format!("its successor {name} is gone, but was synced last; to return to this one, edit it");
            (is_older && !failpoints::is_active("predecessor-returns"))
                .then(|| (Subject::caused(Cause::Superseded, None), why))
        };
        let invalid = self.left_out.iter().find(|(subject, _)| subject.key.is_none());
        predecessor().or_else(|| invalid.map(|(subject, why)| (subject.clone(), why.clone())))
    }

    /// The base of the three-way merge.
    pub fn agreed(&self) -> Agreed {
        let mut agreed =
            self.last.map(|it| it.revision.agreed(self.terms, it.written, self.object)).unwrap_or_default();
        agreed.retain(|key, _| self.spec.covers(key));
        if let (Some(object), Some(znodes)) = (self.object, self.znodes) {
            for accident in self.accidents() {
                accident::rebase(
                    self.terms,
                    accident,
                    &mut agreed,
                    object,
                    &self.terms.binding.form.keys(znodes),
                );
            }
        }
        agreed
    }
}

/// Decides what to write, to hold and to store.
pub fn reconcile(observed: Observed<'_>, memory: &mut Memory) -> Decision {
    let Observed { terms, object, znodes, now_ms, .. } = observed;
    let (accidents, agreed) = (observed.accidents(), observed.agreed());
    let stored = observed.last.map(|last| last.checkpoint.clone()).unwrap_or_default();
    if let Some(problem) = observed.blocked() {
        let plan = Plan { problems: [problem].into(), ..Plan::default() };
        return Decision {
            plan,
            checkpoint: stored,
            verdict: Verdict::Pass,
            accident: None,
            undoing: Vec::new(),
        };
    }
    let removal = observed.last_in_scope().and(stored.removal);
    let both = object.zip(znodes);
    let pending = both
        .map(|(object, znodes)| Pending::find(terms, &agreed, object, &terms.binding.form.keys(znodes)))
        .unwrap_or_default();
    let wait = memory.debounce.as_mut().and_then(|debounce| debounce.wait(&pending, now_ms));
    let verdict = match (pending.judge(removal, agreed.len(), observed.confirmed, now_ms), wait) {
        // Differing keys are copied back at once, so they would not count after the wait.
        (held @ Verdict::Hold(_), _) if pending.differing > 0 => held,
        (_, Some(wait)) => Verdict::Wait(wait),
        (verdict, None) => verdict,
    };
    memory.contention.expire(now_ms);
    let limits = Limits {
        holds_deletions: matches!(verdict, Verdict::Wait(_) | Verdict::Hold(_)),
        defers_object: matches!(verdict, Verdict::Wait(_)),
        are_removals_refused: memory.are_removals_refused,
        awaits_event: stored.unreported.is_some(),
        needs_revision: both.is_some() && !accidents.is_empty(),
        is_tree: observed.spec.is_tree,
        contention: Some(&memory.contention),
        exposed: Some(observed.exposed),
    };
    let mut plan = plan_within(terms, &agreed, object, znodes, &memory.refusals, limits);
    if !matches!(verdict, Verdict::Wait(_)) {
        memory
            .contention
            .yielded(|key| plan.problems.contains_key(&Subject::caused(Cause::OtherWriter, Some(key))));
    }
    if let (Verdict::Hold(held), Some(last)) = (&verdict, observed.last) {
        plan.problems.insert(
            Subject::caused(Cause::Held, None),
            held.describe(&terms.binding, (!observed.spec.expands).then_some(last.number)),
        );
    }
    let changes = plan.revision.iter().flat_map(|revision| &revision.changes);
    let deleted = changes.filter(|change| change.from.is_some() && change.now.is_none()).count();
    // The evidence of an accident must stay until a revision has dealt with it.
    let is_current = plan.revision.is_some() || (accidents.is_empty() && observed.last_in_scope().is_some());
    let mut checkpoint = match is_current {
        false => stored,
        true => Checkpoint {
            uid: object.map(|it| it.uid.clone()),
            version: object.map(|it| match stored.version {
                Some(version) if plan.revision.is_none() => version,
                _ => it.resource_version.clone(),
            }),
            requested_by: observed.spec.request.as_ref().map(|it| (it.name.clone(), it.created)),
            path_czxid: observed.path_czxid,
            removal: pending.after(&verdict, removal, agreed.len(), deleted, now_ms),
            unreported: stored.unreported,
            metadata: observed.last_in_scope().and(stored.metadata),
            edits: observed.last_in_scope().map_or_else(Vec::new, |_| stored.edits),
        },
    };
    // The first revision, and one after an accident, only copy what a side lacks.
    let has_edits = terms.binding.direction == Direction::Both
        && observed.last_in_scope().is_some()
        && accidents.is_empty();
    let edited = plan.revision.as_ref().filter(|_| has_edits);
    let undoing = edited.map(|revision| undo::record(&mut checkpoint.edits, revision)).unwrap_or_default();
    let is_edit = |accident: &Accident| {
        terms.binding.direction == Direction::ToZookeeper && *accident == Accident::ObjectRecreated
    };
    let differs =
        !plan.problems.is_empty() || plan.fates.values().any(|fate| matches!(fate, Fate::Copied { .. }));
    let accident = accidents.into_iter().find(|accident| differs && !is_edit(accident));
    plan.problems.extend(observed.left_out.clone());
    Decision { plan, checkpoint, verdict, accident, undoing }
}
