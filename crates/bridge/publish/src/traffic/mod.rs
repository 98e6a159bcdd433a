//! `zoobridge.io/traffic`: the pods of a Service together get a share of the calls to its names.
//!
//! A *name* is a directory, version, group and tag. A *mark* is one znode's part of its share, in millionths.
//!
//! ```text
//!   percentage ───────────────────────────┐
//!   other providers, siblings ──formula──▶ role ──each format──▶ outcome ──▶ leaves, rules, warnings
//!   time ─────────────────────standby─────┘
//! ```
//!
//! `portions.rs` divides the weight of the formula among the pods, and `warm_up.rs` says when each has its part.
//! With `zoobridge.io/split`, `grouping.rs` puts the pods into groups, and `plan/groups.rs` divides the share among those.
//! `request/share.rs` reads the annotation. `service.rs` has the steps of one Service, and `plan.rs` those of each name.
//! `spec/traffic.md` has the exact rules.

mod first_revision;
mod followers;
mod formula;
mod grouping;
mod handover;
mod instance_keys;
mod listed;
mod marks;
mod overlap;
mod plan;
mod portions;
mod request;
mod service;
mod siblings;
mod standby;
mod undetermined;
mod unlisted;
mod urgency;
mod warm_up;
mod warnings;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use jiff::Timestamp;
use zoobridge_model::format::Format;
use zoobridge_model::{Host, ServiceKey, ZnodePath};

use crate::request::Percent;
use crate::roots::Roots;
use followers::Follower;
use handover::Handover;
use siblings::Siblings;
use standby::TAKEOVER_DELAY;

pub use listed::{GroupShare, ListedShare, NamedShare, listed_share};
pub(crate) use request::TrafficRequest;
pub(crate) use service::{LeavesHash, Moment, PlannedShare, Surroundings};
pub use unlisted::NeededCapacity;
pub(crate) use unlisted::Unlisted;
pub(crate) use warnings::{has_share_on_pod, warn_without_slices};

pub use zoobridge_model::format::dubbo::weight_rule::{is_rule, service_of_rule};
pub use zoobridge_model::format::seniority::Seniority;
pub use zoobridge_model::format::weighting::{MARK, Weighting};

pub use crate::refusal::TrafficProblem;
pub use crate::request::share::{ANNOTATION, has_misspelled_prefix, is_zero};

/// What the planner remembers of the shares.
#[derive(Debug)]
pub(crate) struct Traffic {
    roots: Roots,
    /// The Services that have a share of the calls.
    shares: HashMap<ServiceKey, ServiceShare>,
    /// Those of them that name a source of weights.
    followers: BTreeMap<ServiceKey, Follower>,
    /// What the other Services list in their directories.
    siblings: Siblings,
    /// The Services whose shares and instance keys wait until all Services are planned.
    awaiting_siblings: BTreeSet<ServiceKey>,
}

/// The last plan of a Service with a share.
#[derive(Debug, Default)]
struct ServiceShare {
    request: TrafficRequest,
    /// `None` before the first plan.
    seniority: Option<Seniority>,
    leaves_hash: Option<LeavesHash>,
    unlisted: Unlisted,
    rule_directories: BTreeSet<ZnodePath>,
    /// Since when each application has been in [`TrafficPlan::announced`].
    announced_since: BTreeMap<ZnodePath, Duration>,
    /// `None` while the plan waits.
    names: Option<Vec<NamedShare>>,
    /// The minute by which its pods are warm, in milliseconds since 1970, if they are not yet.
    warm_at_ms: Option<i64>,
    /// See [`TrafficPlan::arrivals`].
    arrivals: HashMap<Host, u64>,
    /// Whether a pod that leaves changes the share of others: of another Service with a share, or of another group.
    is_interdependent: bool,
    /// When its new weights are written, if they [wait](TrafficPlan::postpones_renames).
    renames_at: Option<Duration>,
    /// The end of its last [drain](TrafficPlan::begins_drain).
    drained_at: Option<Duration>,
    handover: Handover,
    /// The message of its last Event.
    reported: Option<String>,
}

/// Why untried pods get no calls.
pub(crate) const FIRST_REVISION: &str = "beside other providers, the first revision gets calls only by \
    zoobridge.io/traffic, and the next one by the steps of its release";

impl ServiceShare {
    fn withholds_first_revision(&self) -> bool {
        let record = &self.request.record;
        record.dubbo.is_none() && record.split.as_ref().is_some_and(|split| split.untried.is_some())
    }
}

impl Traffic {
    pub(crate) fn new(roots: Roots) -> Self {
        Traffic {
            roots,
            shares: HashMap::new(),
            followers: BTreeMap::new(),
            siblings: Siblings::new(),
            awaiting_siblings: BTreeSet::new(),
        }
    }

    /// Whether no Service has a share.
    pub(crate) fn is_unused(&self) -> bool {
        self.shares.is_empty()
    }

    pub(crate) fn has_share(&self, key: &ServiceKey) -> bool {
        self.shares.contains_key(key)
    }

    /// Whether its share comes from `zoobridge.io/traffic`, and not only from a split.
    pub(crate) fn has_stated_share(&self, key: &ServiceKey) -> bool {
        let states_one = |share: &ServiceShare| {
            [Format::Dubbo, Format::Spring]
                .into_iter()
                .any(|format| share.request.record.stated(format).is_some())
        };
        self.shares.get(key).is_some_and(states_one)
    }

    pub(crate) fn is_split(&self, key: &ServiceKey) -> bool {
        self.shares.get(key).is_some_and(|share| share.request.record.split.is_some())
    }

    /// Whether its stable pods get calls only if no other provider is left, because nothing has tried them.
    pub(crate) fn withholds_first_revision(&self, key: &ServiceKey) -> bool {
        self.shares.get(key).is_some_and(ServiceShare::withholds_first_revision)
    }

    /// The Service that is being planned has a share, perhaps for the first time.
    pub(crate) fn expect_share(&mut self, key: &ServiceKey) {
        self.shares.entry(key.clone()).or_default();
    }

    /// The Service is gone.
    pub(crate) fn forget(&mut self, key: &ServiceKey) {
        self.shares.remove(key);
        self.followers.remove(key);
    }

    /// Takes a Service to plan again, once all have been planned.
    pub(crate) fn pop_awaiting_siblings(&mut self) -> Option<ServiceKey> {
        self.awaiting_siblings.pop_first()
    }

    /// The least that the pods of a Service may get in Dubbo's formats, as of its last plan.
    pub(crate) fn lowest_dubbo_percent(&self, key: &ServiceKey) -> Option<Percent> {
        self.shares.get(key)?.request.record.lowest(Format::Dubbo)
    }

    /// The share that a Service states for Dubbo's formats, as of its last plan.
    pub(crate) fn dubbo_percent(&self, key: &ServiceKey) -> Option<Percent> {
        self.shares.get(key)?.request.record.dubbo
    }

    pub(crate) fn leaves_hash(&self, key: &ServiceKey) -> Option<LeavesHash> {
        self.shares.get(key)?.leaves_hash
    }

    pub(crate) fn unlisted(&self, key: &ServiceKey) -> Option<&Unlisted> {
        Some(&self.shares.get(key)?.unlisted)
    }

    /// What its pods get under each name. It is empty while its plan waits.
    pub(crate) fn names(&self, key: &ServiceKey) -> &[NamedShare] {
        self.shares.get(key).and_then(|share| share.names.as_deref()).unwrap_or_default()
    }

    /// The directories that its share needs, although it does not request them.
    pub(crate) fn directories(&self, key: &ServiceKey) -> impl Iterator<Item = &ZnodePath> + use<'_> {
        self.shares
            .get(key)
            .into_iter()
            .flat_map(|share| share.rule_directories.iter().chain(&share.request.unrequested))
    }

    /// The interfaces that its share concerns.
    pub(crate) fn interfaces(&self, key: &ServiceKey) -> impl Iterator<Item = &str> + use<'_> {
        let formats = self.shares.get(key).into_iter().flat_map(|share| &share.request.formats);
        let providers = formats.filter(|(_, format)| **format == Format::Dubbo);
        providers.filter_map(|(directory, _)| directory.parent_str()?.rsplit('/').next())
    }

    /// Whether the pods of a Service wait to take over a name that has no provider.
    pub(crate) fn waits_to_take_over(&self, key: &ServiceKey) -> bool {
        let mut names =
            self.shares.get(key).into_iter().flat_map(|share| share.request.record.standby.values());
        names.any(|standby| standby.leaves_name_empty())
    }

    /// Whether the last plan of a Service has not applied its share, because it waits for the other providers.
    pub(crate) fn plan_waits(&self, key: &ServiceKey) -> bool {
        self.shares.get(key).is_some_and(|share| share.names.is_none())
    }

    /// The last result of [`Traffic::take_report`].
    pub(crate) fn last_report(&self, key: &ServiceKey) -> Option<&str> {
        self.shares.get(key)?.reported.as_deref()
    }

    /// The message about the share of a Service, if it has changed since the last call.
    pub(crate) fn take_report(&mut self, key: &ServiceKey) -> Option<String> {
        let share = self.shares.get_mut(key)?;
        let mut message = match NamedShare::summary(share.names.as_ref()?) {
            Some(summary) => summary,
            None if share.unlisted.is_empty() => return None,
            None => {
                "the share applies to no pod: another Service lists them, or their instances are withheld"
                    .to_owned()
            }
        };
        if share.request.record.standby.values().any(|standby| standby.takeover_ms.is_some()) {
            let seconds = TAKEOVER_DELAY.as_secs();
            message += &format!(
                "; the providers of a name have left, and the pods may take over if none returns within {seconds} s"
            );
        }
        if share.withholds_first_revision() {
            message += &format!("; {FIRST_REVISION}");
        }
        if let Some(time) = share.warm_at_ms.and_then(|at_ms| Timestamp::from_millisecond(at_ms).ok()) {
            message += &format!("; less until {} UTC, while providers warm up", time.strftime("%H:%M"));
        }
        (share.reported.replace(message.clone()).as_ref() != Some(&message)).then_some(message)
    }
}
