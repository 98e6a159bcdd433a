//! Decides how long a pod stays published without any registration.
//!
//! A strict pod is withdrawn after [`GRACE`]. If most pods of its Service are affected together, the cause is probably
//! not in the pods, so they stay for `holdFor`. A withdrawn pod returns only when it registers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::TrackedPod;
use crate::exports::partition::Member;
use crate::model::PodId;
use crate::publish::ExportProblem;

/// A client needs a new session, and Dubbo retries a failed registration after 5 s.
pub(in crate::exports) const GRACE: Duration = Duration::from_secs(10);
/// Sessions that are cut off together expire up to a third of their timeout apart, which is 60 s by default.
const TOGETHER_MS: i64 = 30_000;
/// The number of addresses in a message.
const NAMED: usize = 5;

/// The state of a serving pod without a registration.
#[derive(Debug)]
pub(in crate::exports) struct Absence {
    /// When it began, in milliseconds since 1970.
    pub(super) since_ms: i64,
    /// When a strict pod is withdrawn.
    until: Duration,
    /// Whether the pod had exports. Otherwise it may still have znodes from another source.
    pub(in crate::exports) is_loss: bool,
    /// Whether it is a loss that has outlasted the grace period while the pod was ready.
    pub(in crate::exports) is_reported: bool,
    /// Whether it is a reported loss of a strict pod, which stays because most pods are affected.
    is_held: bool,
    pub(in crate::exports) is_withdrawn: bool,
}

impl Absence {
    pub(super) fn new(is_loss: bool, now_ms: i64) -> Self {
        Absence {
            since_ms: now_ms,
            until: Duration::MAX,
            is_loss,
            is_reported: false,
            is_held: false,
            is_withdrawn: false,
        }
    }

    /// Continues from [`Absence::record`].
    pub(super) fn restored(since_ms: i64, is_withdrawn: bool) -> Self {
        Absence { is_reported: true, is_withdrawn, ..Absence::new(true, since_ms) }
    }

    pub(super) fn held_until(&self) -> Option<Duration> {
        self.is_held.then_some(self.until)
    }

    /// What the next leader needs, so that a failover does not extend a hold.
    pub(super) fn record(&self) -> Option<i64> {
        self.is_reported.then_some(self.since_ms)
    }
}

/// Withdraws the strict pods whose time is over. Returns what to report, and adds to `wake` when to call it again.
pub(super) fn withdraw_absent(
    pods: &mut BTreeMap<PodId, TrackedPod>,
    members: &BTreeMap<PodId, Vec<Member<'_>>>,
    hold_for: Duration,
    (now, now_ms): (Duration, i64),
    wake: &mut Vec<Duration>,
) -> Vec<ExportProblem> {
    let ready_address = |id: &PodId| {
        let ready = members.get(id)?.iter().find(|member| member.endpoint.conditions.is_up());
        ready.map(|member| member.endpoint.ip)
    };
    for absence in pods.values_mut().filter_map(|pod| pod.absence.as_mut()) {
        // The clock of the previous leader may have been ahead.
        absence.since_ms = absence.since_ms.min(now_ms);
    }
    let census = Census::of(pods.iter().filter(|(id, _)| ready_address(id).is_some()).map(|(_, pod)| pod));
    let mut withdrawn = Vec::new();
    let mut held = Vec::new();
    let mut not_strict = Vec::new();
    for (id, pod) in pods {
        let Some(absence) = &mut pod.absence else { continue };
        let address = ready_address(id);
        let is_strict = pod.options.is_strict();
        let elapsed = Duration::from_millis(now_ms.abs_diff(absence.since_ms));
        let end_of_hold = now.saturating_add(hold_for.max(GRACE).saturating_sub(elapsed));
        let is_majority = address.is_some() && census.is_majority(absence);
        absence.until = if is_majority { end_of_hold } else { absence.until.min(now + GRACE) };
        absence.is_withdrawn |=
            is_strict && now >= absence.until && !failpoints::is_active("keeps-unregistered");
        absence.is_reported |= absence.is_loss && address.is_some() && elapsed >= GRACE;
        absence.is_held = is_majority && is_strict && absence.is_reported && !absence.is_withdrawn;
        wake.extend((elapsed < GRACE).then(|| now + GRACE - elapsed));
        wake.extend((is_strict && !absence.is_withdrawn && now < absence.until).then_some(absence.until));
        let reported = address.filter(|_| absence.is_reported);
        if absence.is_withdrawn {
            withdrawn.extend(reported);
            pod.withdraw();
        } else if is_strict {
            held.extend(reported);
        } else {
            not_strict.extend(reported);
        }
    }
    let problems = [
        named(withdrawn).map(ExportProblem::Withdrawn),
        named(held).map(ExportProblem::Held),
        named(not_strict).map(ExportProblem::NotWithdrawn),
    ];
    problems.into_iter().flatten().collect()
}

/// Counts of the ready pods of a Service.
#[derive(Default)]
struct Census {
    ready: usize,
    /// Those that have or had exports. Pods that are still starting say nothing about a loss.
    registered: usize,
    /// Whether each absence is a loss, and when it began. Sorted.
    absences: Vec<(bool, i64)>,
}

impl Census {
    fn of<'p>(ready: impl Iterator<Item = &'p TrackedPod>) -> Self {
        let mut census = Census::default();
        for pod in ready {
            let absence = pod.absence.as_ref();
            census.ready += 1;
            census.registered += usize::from(absence.map_or(pod.has_exports(), |absence| absence.is_loss));
            census.absences.extend(absence.map(|absence| (absence.is_loss, absence.since_ms)));
        }
        census.absences.sort_unstable();
        census
    }

    /// Whether several pods, and more than half, have had such an absence since about the same time.
    fn is_majority(&self, &Absence { is_loss, since_ms, .. }: &Absence) -> bool {
        let count_before = |time: i64| self.absences.partition_point(|other| *other < (is_loss, time));
        let together = count_before(since_ms.saturating_add(TOGETHER_MS))
            - count_before(since_ms.saturating_sub(TOGETHER_MS));
        let all = if is_loss { self.registered } else { self.ready };
        together > 1 && 2 * together > all
    }
}

/// The first of these addresses, for a message; `None` if there are none.
fn named(mut addresses: Vec<IpAddr>) -> Option<String> {
    addresses.sort_unstable();
    let first: Vec<_> = addresses.iter().take(NAMED).map(ToString::to_string).collect();
    let more = if addresses.len() > NAMED { " and others" } else { "" };
    (!first.is_empty()).then(|| first.join(", ") + more)
}
