//! The groups of a Service's pods in one plan. A Service without `zoobridge.io/split` has one group, of all pods.
//!
//! | the table of a split | the groups are | the accident that this prevents |
//! |---|---|---|
//! | is about to be listed, or the pods are | not known yet | A new leader gives calls to an aborted canary. |
//! | is read, and names neither a ready pod nor an earlier group | as if it could not be read | The Rollout of another application unlists all pods. |
//! | is read | those | |
//! | cannot be read | those of the last table | A deleted Rollout gives the canary as many calls as any pod. |
//! | has never been read | one; at 0 % if its pods are untried | A wrong name takes the calls from pods that serve, or gives new ones a full share. |

use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

use zoobridge_model::{Host, PodId, Service, ServiceKey, SliceEndpoint};

use super::first_revision::Revisions;
use super::listed::NamedShare;
use super::request::TrafficRequest;
use crate::request::SplitRecord;
use crate::split::{Group, PodLabels, Reading, SourceName, SplitProblem, Table};
use crate::store::StoreView;

/// The index of the stable group in a table.
pub(super) const STABLE: usize = 0;

#[derive(Debug)]
pub(super) struct Grouping {
    pub(super) table: Table,
    /// The group of each address of a pod. It is empty if the labels of no pod are known.
    members: HashMap<Host, Option<usize>>,
    /// The groups that have a pod that is up.
    running: BTreeSet<usize>,
    /// Whether the groups are about to be known.
    pub(super) is_pending: bool,
    /// Whether the pods are, if the labels of none are known.
    pub(super) awaits_pods: bool,
    /// Whether the labels of a pod that is up are unknown. No event may follow when they are.
    pub(super) lacks_labels: bool,
    pub(super) reading: Reading,
    /// Why the groups do not follow the source.
    pub(super) problem: Option<SplitProblem>,
    /// The next [`TrafficRecord::split`](crate::request::TrafficRecord::split).
    pub(super) record: Option<SplitRecord>,
}

/// An address of a Service.
struct Member {
    ip: IpAddr,
    is_pod: bool,
    labels: Option<Arc<PodLabels>>,
    is_up: bool,
}

/// What the source of a Service says now.
pub(super) fn read(source: &SourceName, key: &ServiceKey, store: &impl StoreView) -> Reading {
    let ready = |group: &Group| {
        let ready = endpoints(store, key).filter(|(endpoint, _)| endpoint.conditions.ready);
        let is_member = |pod: &PodId| labels_of(store, *pod).is_some_and(|labels| group.has(&labels));
        BTreeSet::from_iter(ready.filter_map(|(_, pod)| pod).filter(is_member)).len()
    };
    let selector = |name: &str| {
        let backend = store.service(&ServiceKey::new(&key.namespace, name))?;
        Some(backend.selector.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect())
    };
    source.read(store.source(&key.namespace, source), &key.namespace, ready, selector)
}

impl Grouping {
    pub(super) fn new(service: &Service, request: &TrafficRequest, store: &impl StoreView) -> Grouping {
        let mut grouping = Grouping {
            table: Table::of_all_pods(1),
            members: HashMap::new(),
            running: BTreeSet::new(),
            is_pending: false,
            awaits_pods: false,
            lacks_labels: false,
            reading: Reading::default(),
            problem: None,
            record: None,
        };
        let Some(before) = &request.record.split else { return grouping };
        let key = &service.key;
        grouping.reading = before.source.as_ref().map(|source| read(source, key, store)).unwrap_or_default();
        grouping.is_pending = grouping.reading.is_pending;
        grouping.awaits_pods = store.awaits_pods() || store.slices_of(key).next().is_none();
        grouping.problem.clone_from(&grouping.reading.problem);
        let members = pods_of(key, request, store);
        let mut table = grouping.reading.table.clone();
        if table.take_if(|table| is_of_other_pods(table, before.table.as_ref(), &members)).is_some() {
            grouping.problem = before.source.clone().map(SplitProblem::OtherPods);
        }
        let table =
            table.or_else(|| before.table.clone().filter(|_| !failpoints::is_active("forgets-table")));
        let mut record = before.clone();
        if let Some(table) = &table {
            grouping.table = table.clone();
            if let Some(revisions) = grouping.add_members(members) {
                record.follow_revisions(revisions);
            }
        } else if record.untried.is_some() {
            grouping.table = Table::of_all_pods(0);
        }
        grouping.record = Some(SplitRecord { table, ..record });
        grouping
    }

    /// Returns the revisions of the pods, unless the labels of none are known.
    fn add_members(&mut self, members: Vec<Member>) -> Option<Revisions> {
        let mut revisions = None::<Revisions>;
        for Member { ip, is_pod, labels, is_up } in members {
            let group = labels.as_ref().and_then(|labels| self.table.group_of(labels));
            self.members.insert(Host::Ip(ip), group);
            self.running.extend(group.filter(|_| is_up));
            self.lacks_labels |= is_up && is_pod && labels.is_none();
            if let Some(labels) = labels {
                let Revisions { stable, all } = revisions.get_or_insert_default();
                stable.extend((is_up && group == Some(STABLE)).then(|| labels.revision().to_owned()));
                all.insert(labels.revision().to_owned());
            }
        }
        if revisions.is_none() {
            self.members.clear();
        }
        revisions
    }

    pub(super) fn is_split(&self) -> bool {
        self.record.is_some()
    }

    pub(super) fn is_untried(&self) -> bool {
        self.record.as_ref().is_some_and(|record| record.untried.is_some())
    }

    /// Whether the table can be applied to this host.
    pub(super) fn knows(&self, host: &Host) -> bool {
        !self.table.needs_labels() || self.members.contains_key(host)
    }

    /// The index of the group of the pod at this address.
    pub(super) fn group_of(&self, host: &Host) -> Option<usize> {
        if self.table.needs_labels() { *self.members.get(host)? } else { Some(STABLE) }
    }

    /// The first group with a weight, if none of its pods is up, and another one is `serving`.
    pub(super) fn deserted(&self, serving: Option<usize>) -> Option<&Group> {
        let (index, group) = self.table.groups().iter().enumerate().find(|(_, group)| group.weight > 0)?;
        (!self.members.is_empty() && serving != Some(index) && !self.running.contains(&index))
            .then_some(group)
    }

    /// Stable pods that get calls under all their names, and not only in the place of a canary's, keep them.
    pub(super) fn note_calls(&mut self, shares: &[NamedShare]) {
        let has_calls = |named: &NamedShare| {
            named.groups.first().is_some_and(|stable| stable.weight == 100.0 && stable.percent > 0.0)
        };
        if let Some(record) =
            self.record.as_mut().filter(|_| !shares.is_empty() && shares.iter().all(has_calls))
        {
            record.untried = None;
        }
    }
}

/// The address, the labels and the state of each pod. Those that are up come last, since a new pod may have the address of
/// one that is still terminating.
fn pods_of(key: &ServiceKey, request: &TrafficRequest, store: &impl StoreView) -> Vec<Member> {
    let of_endpoints =
        endpoints(store, key).map(|(endpoint, pod)| (endpoint.ip, pod, endpoint.conditions.is_up()));
    let registered = request.pods.iter().map(|pod| (pod.ip, Some(pod.pod), pod.is_ready));
    let member = |(ip, pod, is_up): (_, Option<PodId>, _)| Member {
        ip,
        is_pod: pod.is_some(),
        labels: pod.and_then(|pod| labels_of(store, pod)),
        is_up,
    };
    let mut members = Vec::from_iter(of_endpoints.chain(registered).map(member));
    members.sort_by_key(|member| member.is_up);
    members
}

/// Whether a table has nothing in common with the pods that are up, nor with the table `before`.
fn is_of_other_pods(table: &Table, before: Option<&Table>, members: &[Member]) -> bool {
    let up = || members.iter().filter(|member| member.is_up).filter_map(|member| member.labels.as_deref());
    let mut known = before.into_iter().flat_map(Table::groups);
    let is_known = |old: &Group| table.groups().iter().any(|new| new.selector == old.selector);
    up().next().is_some() && up().all(|labels| table.group_of(labels).is_none()) && !known.any(is_known)
}

fn endpoints<'s>(
    store: &'s impl StoreView,
    key: &ServiceKey,
) -> impl Iterator<Item = (&'s SliceEndpoint, Option<PodId>)> {
    let slices = store.slices_of(key).zip(store.pods_of(key));
    slices.flat_map(|((slice, _), pods)| slice.endpoints.iter().zip(pods.iter().copied()))
}

fn labels_of(store: &impl StoreView, pod: PodId) -> Option<Arc<PodLabels>> {
    store.pod_options(pod)?.labels()
}
