//! Applies a share to the leaves that a Service would have without it. For each name, the file of its format decides an
//! [`ShareOutcome`], and [`Planning::carry_out`] edits the plan.
//!
//! | the outcome | the pods | the accident that this prevents |
//! |---|---|---|
//! | waiting | keep the leaves that they have, and get no more | Weights that follow from a part of the providers raise the share. |
//! | unlisted | have no leaves | Pods at 0 % get calls from consumers that ignore weights. |
//! | withheld | have no instances, whatever their share is | Dubbo 3 consumers leave the providers that have no instance. |
//! | weighted | get their share | |
//! | a step | are listed as far as their number gives the share | Consumers that ignore weights send more. |
//! | gets the rest | also get the calls that no share asks for | Consumers have no provider. |
//! | unweighted | are listed as they would be without a share | |

mod application;
mod dubbo_go;
mod groups;
mod interface;
mod shares;
mod spring;
mod weights;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::mem::discriminant;

use zoobridge_model::format::Format;
use zoobridge_model::format::seniority::Seniority;
use zoobridge_model::format::weighting::{
    Portion, Weighting, balancer_without_weights, position_of_reweighted,
};
use zoobridge_model::{Endpoint, Host, Protocol, RequiredContent, SharedZnode, ZnodePath};

use super::formula::{Claim, Competitors, Role};
use super::grouping::{Grouping, STABLE};
use super::listed::NamedShare;
use super::marks::drop_unfounded_marks;
use super::request::TrafficRequest;
use super::siblings::Neighbors;
use super::standby::{Clock, Serving};
use super::unlisted::Unlisted;
use crate::directories::Directories;
use crate::leaves::{Desired, Leaf, Provider};
use crate::refusal::TrafficProblem;
use crate::request::{Percent, Standby};
use crate::roots::Roots;
use crate::split::SplitProblem;
pub(super) use dubbo_go::{DRAIN_DELAY, Drain, RENAME_DELAY, RenameDelay};
use groups::Anchor;

/// The inputs of [`plan_names`] other than the leaves.
pub(crate) struct TrafficContext<'a> {
    pub(crate) request: &'a TrafficRequest,
    pub(super) grouping: &'a Grouping,
    pub(crate) seniority: Seniority,
    pub(crate) roots: &'a Roots,
    pub(crate) clock: Clock,
    /// The applications whose other providers have announced an instance for too long without registering one.
    pub(crate) overdue: &'a BTreeSet<ZnodePath>,
    /// How the Service's rules name it.
    pub(crate) owner: &'a str,
    /// The other providers in a directory; `None` while any znode there is unknown.
    pub(crate) neighbors: &'a dyn Fn(&ZnodePath, Percent) -> Option<Neighbors>,
    /// The bridge's leaves in a directory that no other Service holds, sorted.
    pub(crate) existing: &'a dyn Fn(&ZnodePath) -> Vec<ZnodePath>,
    /// What one of those has of a share.
    pub(crate) portion: &'a dyn Fn(&ZnodePath) -> Option<Portion>,
    /// They know the rules of operators.
    pub(crate) directories: &'a Directories,
    /// The last [`TrafficPlan::arrivals`].
    pub(crate) arrivals: &'a HashMap<Host, u64>,
    pub(crate) rename_delay: RenameDelay,
    pub(crate) drain: Drain,
}

/// What a share has done to a plan.
#[derive(Debug, Default)]
pub(crate) struct TrafficPlan {
    /// The new path of each Dubbo leaf.
    pub(crate) renamed: BTreeMap<ZnodePath, ZnodePath>,
    /// The leaves that are omitted on purpose.
    pub(crate) omitted: BTreeSet<ZnodePath>,
    /// Their endpoints.
    pub(crate) unlisted: Unlisted,
    /// The pods among them that another Service lists, by directory.
    pub(crate) listed_by_others: Vec<(ZnodePath, Vec<Provider>)>,
    /// The next `TrafficRecord::standby`.
    pub(crate) standby: BTreeMap<String, Standby>,
    /// The rules that make Dubbo 3 follow weights.
    pub(crate) rules: BTreeSet<ZnodePath>,
    /// The directories whose providers are not known yet.
    pub(crate) waiting: BTreeSet<ZnodePath>,
    /// The instances that stay there, with whatever data they have.
    pub(crate) unchanged: Vec<ZnodePath>,
    /// The applications whose other providers announce an instance, and have none.
    pub(crate) announced: BTreeSet<ZnodePath>,
    pub(crate) shares: Vec<NamedShare>,
    /// When the last pod is warm, and so the shares are reached, in milliseconds since 1970.
    pub(crate) warm_at_ms: Option<i64>,
    /// When the other providers may be warm enough for more pods to get their weights.
    pub(crate) more_room_at_ms: BTreeSet<i64>,
    /// The order in which the pods of Spring Cloud have become ready.
    pub(crate) arrivals: HashMap<Host, u64>,
    /// Whether another Service with a share has pods under one of those names.
    pub(crate) has_marked_neighbors: bool,
    /// Whether new weights wait for the [`RENAME_DELAY`].
    pub(crate) postpones_renames: bool,
    /// Whether a pod gets weight 0, to be unlisted after the [`DRAIN_DELAY`].
    pub(crate) begins_drain: bool,
    /// Whether the pods under one of them belong to several groups.
    pub(crate) has_several_groups: bool,
    /// The instances that are the only providers to stay while those of other groups change.
    pub(crate) in_place: BTreeSet<ZnodePath>,
    /// One of each kind, since a mistake shows in the directory of each interface.
    pub(crate) problems: Vec<TrafficProblem>,
    pub(crate) split_problems: Vec<SplitProblem>,
}

/// A leaf as it would be without the share.
struct PodLeaf {
    provider: Provider,
    leaf: Leaf,
    /// The znode that it has now, perhaps with another share.
    existing: Option<ZnodePath>,
    is_static: bool,
    is_draining: bool,
    /// The index of its group in the table.
    group: Option<usize>,
    /// What that group gets of the Service's share, in millionths.
    part: u32,
}

/// One directory, version, group and tag.
struct SharedName<'a> {
    directory: &'a ZnodePath,
    name: &'a str,
    tag: Option<&'a str>,
    format: Format,
    /// The share that `zoobridge.io/traffic` gives the Service.
    stated: Option<Percent>,
    /// What the pods that are being planned ask for.
    claim: Claim,
    /// The groups that have a leaf.
    groups: BTreeSet<Option<usize>>,
    /// How the first of those is listed, if it is among the other providers by now.
    anchor: Option<Anchor>,
    /// The other providers that take calls.
    others: Vec<Provider>,
    competitors: Competitors,
    /// [`Neighbors::pending_marks`], and the [`Neighbors::missing_marks`] of those providers.
    pending_marks: u64,
    /// The marks of the Service's znodes whose pods have left.
    departing_marks: u64,
}

/// What a share does to the pods of one name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ShareOutcome {
    /// Another provider is not known yet.
    Waiting,
    /// They get no calls for now, and take over if the other providers leave.
    Unlisted,
    /// Their instances could not be limited to their share.
    Withheld,
    Weighted,
    /// The format has no weights, so this number limits the listed pods.
    Step(usize),
    /// They are the base against which the other shares are computed.
    GetsRest,
    /// The format has no weights, and they are to get all calls.
    Unweighted,
}

impl From<Role> for ShareOutcome {
    fn from(role: Role) -> Self {
        match role {
            Role::Unlisted => ShareOutcome::Unlisted,
            Role::Share => ShareOutcome::Weighted,
            Role::Rest => ShareOutcome::GetsRest,
        }
    }
}

/// Whether the sessions must keep room for unlisted leaves.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Capacity {
    Reserved,
    /// Another Service lists the pods, and frees its own capacity when it drops them.
    NotNeeded,
}

struct Planning<'a> {
    context: &'a TrafficContext<'a>,
    desired: &'a mut Desired,
    plan: TrafficPlan,
    /// The other providers of each interface, in the versions and groups of the pods; `None` while they are unknown.
    interfaces: HashMap<String, Option<Vec<Provider>>>,
    /// With a split, the listed pods of each interface.
    own_urls: HashMap<String, Vec<Provider>>,
    /// The ready pods of the name that is being planned, with the weightings that they get.
    noted: Vec<Provider>,
    /// The entries of the last [`TrafficPlan::standby`] for the names that this plan has not come to.
    earlier_standby: BTreeMap<String, Standby>,
    /// Whether any directory has a ready pod.
    has_pods: bool,
    /// The keys of the names that have a foreign provider without a mark, in the directories without a ready pod.
    foreign_names: HashSet<String>,
}

/// What a weight, a mark and a seniority add to a URL at most. Pods that take over keep their own warm-up.
const WEIGHTING_BYTES: usize = 100;

/// What a pod has while its calls in flight end. It is no part of the share.
const DRAINING: Weighting =
    Weighting { weight: Some(0), mark: Some(0), seniority: None, is_disabled: false, is_tagged: false };

/// A result that is further from the request, in percentage points, gets a warning. The cap alone costs 100 % one point
/// for every ten other providers.
const MAX_ERROR: f64 = 5.0;

/// Weights or removes the leaves in the directories that have a share.
pub(super) fn plan_names(desired: &mut Desired, context: &TrafficContext<'_>) -> TrafficPlan {
    let mut planning = Planning {
        context,
        desired,
        plan: TrafficPlan::default(),
        interfaces: HashMap::new(),
        own_urls: HashMap::new(),
        noted: Vec::new(),
        earlier_standby: context.request.record.standby.clone(),
        has_pods: false,
        foreign_names: HashSet::new(),
    };
    let mut directories = Vec::from_iter(&context.request.formats);
    // An application depends on its interfaces.
    directories.sort_by_key(|(_, format)| **format != Format::Dubbo);
    for (directory, &format) in directories {
        if let Some(percent) = context.request.record.percent(format) {
            planning.plan_directory(directory, format, percent);
        } else if !matches!(format, Format::Dubbo | Format::Dubbo3 | Format::Spring) {
            planning.plan.warn(TrafficProblem::Format(format));
        }
    }
    planning.keep_standby_without_pods();
    planning.plan
}

/// The key of a name in `TrafficRecord::standby`.
fn standby_key(format: Format, name: &str, tag: Option<&str>) -> String {
    [format.name(), name].into_iter().chain(tag).collect::<Vec<_>>().join(" ")
}

/// Whether pods at 0 % wait for this provider after it has left.
fn is_awaited(provider: &Provider) -> bool {
    provider.is_foreign && provider.weighting.is_callable() && provider.weighting.mark.is_none()
}

impl TrafficPlan {
    fn warn(&mut self, problem: TrafficProblem) {
        if self.problems.iter().all(|known| discriminant(known) != discriminant(&problem)) {
            self.problems.push(problem);
        }
    }

    fn warn_of_split(&mut self, problem: SplitProblem) {
        if self.split_problems.iter().all(|known| discriminant(known) != discriminant(&problem)) {
            self.split_problems.push(problem);
        }
    }
}

impl Planning<'_> {
    fn plan_directory(&mut self, directory: &ZnodePath, format: Format, percent: Percent) {
        let (mut leaves, departing) = self.take_leaves(directory);
        let has_pods = leaves.iter().any(|leaf| !leaf.is_draining);
        self.has_pods |= has_pods;
        let interface = directory
            .parent()
            .filter(|_| format == Format::Dubbo)
            .and_then(|path| format.service_of(path.name()));
        if let Some(interface) = &interface {
            self.add_rules(interface, &leaves);
        }
        let knows_groups = self.assign_groups(directory, format, &mut leaves);
        let neighbors = self.neighbors(directory, format, percent, !leaves.is_empty());
        let has_others =
            neighbors.iter().flat_map(|all| &all.foreign).any(|other| other.weighting.is_callable());
        let Some(Neighbors { foreign, preceding, mut following, pending_marks, missing_marks }) =
            neighbors.filter(|_| knows_groups)
        else {
            self.interfaces.extend(interface.map(|interface| (interface, None)));
            let has_listed = leaves.iter().any(|leaf| leaf.existing.is_some() && !leaf.is_draining);
            self.keep_existing(directory, format, leaves);
            if !knows_groups && (has_listed || has_others) {
                // Removals wait for such creates. Only those of a name's last providers may wait for a source.
                self.desired.awaiting_reads.retain(|path| !path.is_below(directory));
            }
            return;
        };
        let record = &self.context.request.record;
        if !has_pods && record.lowest(format) == Some(Percent::NONE) {
            let awaited = foreign.iter().filter(|provider| is_awaited(provider));
            self.foreign_names.extend(awaited.map(|provider| standby_key(format, &provider.name, None)));
        }
        if leaves.is_empty()
            && let Some(interface) = interface
        {
            // The interface may be refused or not requested, and instances would still take the calls of its providers.
            self.interfaces.insert(interface, Some([foreign, preceding, following].concat()));
            return;
        }

        let listed_by_others: HashSet<_> = preceding.iter().map(Provider::endpoint).collect();
        let common = leaves.extract_if(.., |leaf| listed_by_others.contains(&leaf.provider.endpoint()));
        let common = Vec::from_iter(common);
        if !common.is_empty() {
            let pods = common.iter().map(|pod| pod.provider.clone()).collect();
            self.plan.listed_by_others.push((directory.clone(), pods));
        }
        self.unlist(directory, common, Capacity::NotNeeded);
        let ours: HashSet<_> = leaves.iter().map(|leaf| leaf.provider.endpoint()).collect();
        following.retain(|provider| !ours.contains(&provider.endpoint()));

        // Pods with a tag get other calls than the rest, so they must not use up its share.
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for leaf in leaves {
            by_name
                .entry((leaf.provider.name.clone(), leaf.provider.tag().map(str::to_owned)))
                .or_default()
                .push(leaf);
        }
        for ((name, tag), leaves) in by_name {
            let all = foreign.iter().chain(&preceding).chain(&following);
            let all = all.filter(|other| other.name == name);
            let disabled_weight = all.clone().map(|other| u64::from(other.disabled_weight)).sum();
            let mut others = competing(all, tag.as_deref());
            if format != Format::Spring {
                drop_unfounded_marks(&mut others);
            }
            let competitors =
                Competitors::of(others.iter().map(|other| other.weighting)).with_disabled(disabled_weight);
            let missing: u64 = others.iter().filter_map(|other| missing_marks.get(&other.path)).sum();
            let name = SharedName {
                directory,
                name: &name,
                tag: tag.as_deref(),
                format,
                stated: record.stated(format),
                claim: Claim::new(percent, self.context.seniority),
                groups: leaves.iter().map(|leaf| leaf.group).collect(),
                anchor: None,
                others,
                competitors,
                pending_marks: pending_marks + missing,
                departing_marks: self.marks_of(&departing, &name, tag.as_deref()),
            };
            self.plan_name(name, leaves);
        }
    }

    /// Puts the leaves of one name back into the plan, as far as its outcome lists them.
    fn carry_out(&mut self, name: &SharedName<'_>, outcome: ShareOutcome, mut leaves: Vec<PodLeaf>) {
        let directory = name.directory;
        match outcome {
            ShareOutcome::Waiting => self.keep_existing(directory, name.format, leaves),
            ShareOutcome::Withheld => self.unlist(directory, leaves, Capacity::Reserved),
            ShareOutcome::Unlisted => {
                self.note_unlisted(&leaves);
                if name.competitors.are_absent() {
                    // The only providers get all calls at any weight.
                    self.unlist(directory, leaves, Capacity::Reserved);
                } else {
                    self.drain_or_unlist(name, leaves);
                }
            }
            ShareOutcome::Weighted | ShareOutcome::GetsRest => self.list_weighted(name, leaves),
            ShareOutcome::Step(pods) => {
                let mut surplus = Vec::from_iter(leaves.extract_if(.., |leaf| !leaf.is_draining)).into_iter();
                leaves.extend(surplus.by_ref().take(pods));
                self.unlist(directory, surplus.collect(), Capacity::Reserved);
                self.list_weighted(name, leaves);
            }
            ShareOutcome::Unweighted => self.list_unweighted(leaves),
        }
    }

    /// Lists these leaves as they would be without a share.
    fn list_unweighted(&mut self, leaves: Vec<PodLeaf>) {
        self.note_share(
            leaves.iter().map(|leaf| (leaf, Weighting { is_tagged: false, ..leaf.provider.weighting })),
        );
        for PodLeaf { provider, leaf, is_static, .. } in leaves {
            self.insert(provider.path.clone(), (provider.path, leaf), is_static);
        }
    }

    /// Removes the leaves of a directory from the plan, and returns them from the oldest to the newest. Also returns the
    /// znodes there that belong to none of them.
    fn take_leaves(&mut self, directory: &ZnodePath) -> (Vec<PodLeaf>, Vec<ZnodePath>) {
        let read = |(path, leaf): (_, &Leaf)| leaf.provider(path, self.context.roots);
        let providers: Vec<_> = self.desired.leaves_in(directory).filter_map(read).collect();
        let existing = (self.context.existing)(directory);
        let mut departing = Vec::from_iter(existing.iter().map(Some));
        let mut leaves = Vec::new();
        for provider in providers {
            let endpoint =
                Endpoint { host: provider.host.clone(), port: provider.port, protocol: Protocol::Tcp };
            let Some(leaf) = self.desired.leaves.remove(&provider.path) else { continue };
            let index = position_of_reweighted(&existing, &provider.path);
            leaves.push(PodLeaf {
                leaf,
                existing: index.and_then(|index| departing[index].take()).cloned(),
                is_static: self.desired.statics.remove(&provider.path),
                is_draining: self.desired.draining.contains_key(&endpoint),
                group: Some(STABLE),
                part: 0,
                provider,
            });
        }
        leaves.sort_by_cached_key(|PodLeaf { provider, leaf, .. }| leaf.first_ready_ms(&provider.path));
        (leaves, departing.into_iter().flatten().cloned().collect())
    }

    /// The other providers in a directory, as operators' rules leave them; `None` while any provider or rule is unknown.
    fn neighbors(
        &self,
        directory: &ZnodePath,
        format: Format,
        percent: Percent,
        has_leaves: bool,
    ) -> Option<Neighbors> {
        // The overrides of an interface are watched only once it has a pod.
        if has_leaves && !self.context.directories.has_read_rules(directory, format) {
            return None;
        }
        let mut neighbors = (self.context.neighbors)(directory, percent)?;
        let Neighbors { foreign, preceding, following, .. } = &mut neighbors;
        self.apply_operator_rules(directory, format, foreign.iter_mut().chain(preceding).chain(following));
        Some(neighbors)
    }

    /// Disables these providers of a directory or lowers their weights, as operators' rules do.
    fn apply_operator_rules<'p>(
        &self,
        directory: &ZnodePath,
        format: Format,
        providers: impl IntoIterator<Item = &'p mut Provider>,
    ) {
        let mapped = self.desired.shared_znodes.iter().filter(|_| format == Format::Dubbo3).filter(
            |znode| matches!(&znode.holds, RequiredContent::Item { leaves, .. } if leaves == directory),
        );
        let interfaces = Vec::from_iter(mapped.map(|znode| znode.path.name()));
        self.context.directories.limit_by_rules(directory, format, &interfaces, providers);
    }

    /// The marks of those of these znodes that have this name and tag. An instance may have any tag.
    fn marks_of(&self, znodes: &[ZnodePath], name: &str, tag: Option<&str>) -> u64 {
        let is_of_name = |path: &&ZnodePath| {
            Provider::read(self.context.roots, path, &[])
                .is_none_or(|url| url.name == name && url.tag() == tag)
        };
        let portions = znodes.iter().filter(is_of_name).filter_map(self.context.portion);
        portions.map(|portion| u64::from(portion.mark)).sum()
    }

    /// Changes no weight and adds no pod, since either could raise the share. Dead pods still go.
    fn keep_existing(&mut self, directory: &ZnodePath, format: Format, leaves: Vec<PodLeaf>) {
        self.plan.waiting.insert(directory.clone());
        self.desired.waits |= self.desired.shared_znodes.contains(&SharedZnode::directory(directory.clone()));
        for leaf in leaves {
            match leaf.existing {
                Some(path) if format == Format::Dubbo => {
                    self.insert(leaf.provider.path, (path, Leaf::Existing), leaf.is_static);
                    continue;
                }
                Some(path) => self.plan.unchanged.push(path),
                None => drop(self.desired.awaiting_reads.insert(leaf.provider.path)),
            }
            let kept = self.desired.undetermined.entry(self.context.roots.representative(format));
            kept.or_default().hosts.insert(leaf.provider.host);
        }
    }

    /// The role of these leaves, which stay unlisted while they wait to take over.
    fn role(&mut self, name: &SharedName<'_>, leaves: &[PodLeaf]) -> Role {
        if name.anchor.is_none() && self.update_standby(name, leaves) {
            return Role::Unlisted;
        }
        name.competitors.with_marks(name.pending_marks).role(name.claim)
    }

    /// Returns whether the pods must stand by for the other providers, or for those that were there before.
    fn update_standby(&mut self, name: &SharedName<'_>, leaves: &[PodLeaf]) -> bool {
        let key = standby_key(name.format, name.name, name.tag);
        let before = self.earlier_standby.remove(&key);
        if !name.claim.is_none() {
            return false;
        }
        let callable = || name.others.iter().filter(|other| other.weighting.is_callable());
        let foreign = name.others.iter().any(is_awaited);
        let is_listed = || {
            let existing = self.of_endpoints((self.context.existing)(name.directory), leaves);
            existing.iter().any(|leaf| !leaf.weighting.is_disabled && leaf.weighting != DRAINING)
        };
        let serving = Serving {
            foreign,
            siblings: name.pending_marks > 0 || callable().any(|other| !other.is_foreign),
            only_shares: name.competitors.with_marks(name.pending_marks).have_only_shares(),
            pods: !foreign && before.is_some() && is_listed(),
        };
        let next = Standby::next(before, serving, self.context.clock);
        self.plan.standby.extend(next.map(|standby| (key, standby)));
        next.is_some()
    }

    /// Continues the standby of the names that this plan has not come to.
    fn keep_standby_without_pods(&mut self) {
        let TrafficContext { clock, request, .. } = *self.context;
        // A name may lack pods only because they, or its other providers, are not known yet.
        let is_incomplete = self.desired.waits || !self.desired.undetermined.is_empty();
        // A pod that keeps crashing must not skip the wait. While others are ready, the name is no longer exported.
        let expects_pods = !self.has_pods
            && [Format::Dubbo, Format::Spring]
                .map(|format| request.record.lowest(format))
                .contains(&Some(Percent::NONE));
        for (key, standby) in std::mem::take(&mut self.earlier_standby) {
            let next = if is_incomplete {
                Some(standby)
            } else if expects_pods {
                let foreign = self.foreign_names.contains(&key);
                Standby::next(Some(standby), Serving { foreign, ..Serving::default() }, clock)
            } else {
                standby.is_waiting(clock).then_some(standby)
            };
            self.plan.standby.extend(next.map(|standby| (key, standby)));
        }
    }

    /// Those of these znodes that belong to the endpoints of these leaves.
    fn of_endpoints(&self, znodes: Vec<ZnodePath>, leaves: &[PodLeaf]) -> Vec<Provider> {
        let roots = self.context.roots;
        let endpoints: HashSet<_> = leaves.iter().map(|leaf| leaf.provider.endpoint()).collect();
        let read = |path: ZnodePath| {
            Provider::read(roots, &path, &[])
                .or_else(|| Provider::of_instance(roots, &path, Weighting::default()))
        };
        let existing = znodes.into_iter().filter_map(read);
        existing.filter(|provider| endpoints.contains(&provider.endpoint())).collect()
    }

    /// Adds a leaf that would have the `plain` path without the share.
    fn insert(&mut self, plain: ZnodePath, (path, leaf): (ZnodePath, Leaf), is_static: bool) {
        if is_static {
            self.desired.statics.insert(path.clone());
        }
        self.desired.leaves.insert(path.clone(), leaf);
        self.plan.renamed.insert(plain, path);
    }

    /// Omits these leaves, and removes the znodes that their endpoints have.
    fn unlist(&mut self, directory: &ZnodePath, leaves: Vec<PodLeaf>, capacity: Capacity) {
        if leaves.is_empty() {
            return;
        }
        // Most of those znodes are known, and need not be parsed.
        let known: BTreeSet<_> = leaves.iter().filter_map(|leaf| leaf.existing.clone()).collect();
        let mut further = (self.context.existing)(directory);
        further.retain(|path| !known.contains(path));
        let further = self.of_endpoints(further, &leaves);
        self.desired
            .unlisted
            .extend(known.into_iter().chain(further.into_iter().map(|provider| provider.path)));
        let shift_bytes =
            if self.desired.overlapping.contains(directory) { dubbo_go::SHIFT_BYTES } else { 0 };
        for PodLeaf { provider, leaf, is_static, is_draining, .. } in leaves {
            let is_needed = capacity == Capacity::Reserved && !is_static && !is_draining;
            // An instance has its weight in its data.
            let bytes = provider.path.as_str().len()
                + if matches!(leaf, Leaf::Url(_) | Leaf::Existing) {
                    WEIGHTING_BYTES + shift_bytes
                } else {
                    0
                };
            self.plan.unlisted.insert(directory, provider.host, is_needed.then_some(bytes));
            self.plan.omitted.insert(provider.path);
        }
    }

    fn check_balancer<'t>(&mut self, name: &SharedName<'_>, mut texts: impl Iterator<Item = &'t str>) {
        if !name.claim.is_none()
            && !name.competitors.are_absent()
            && let Some(balancer) = texts.find_map(balancer_without_weights)
        {
            self.plan.warn(TrafficProblem::LoadBalancer(name.directory.clone(), balancer));
        }
    }
}

/// The providers that get the calls with this tag if the pods do not, each as if it had no tag. Disabled ones never do.
///
/// | the pods have | they compete with | the accident that this prevents |
/// |---|---|---|
/// | no tag | the providers without one | Tagged providers count, which get none of these calls, and the pods exceed their share. |
/// | a tag that providers which take calls have too | those | The same, with the providers without a tag. |
/// | a tag that none of them has | the providers without one, which Dubbo calls instead | Pods at 0 % take over the calls of their tag. |
fn competing<'p>(providers: impl Iterator<Item = &'p Provider> + Clone, tag: Option<&str>) -> Vec<Provider> {
    let mut same: Vec<_> = providers
        .clone()
        .filter(|other| !other.weighting.is_disabled && other.tag() == tag)
        .cloned()
        .collect();
    for other in &mut same {
        other.weighting.is_tagged = false;
    }
    if tag.is_some() && Competitors::of(same.iter().map(|other| other.weighting)).are_absent() {
        return competing(providers, None);
    }
    same
}

impl SharedName<'_> {
    /// Why the weights do not give the requested share, if they do not.
    fn problem(&self) -> Option<TrafficProblem> {
        let SharedName { claim, competitors, .. } = *self;
        // The calls of a group without pods are no takeover.
        let share = Claim::new(
            self.stated.filter(|_| self.anchor.is_none()).unwrap_or(Percent::ALL),
            claim.seniority,
        );
        let error = (competitors.resulting_percent(claim) - claim.percent()).abs();
        let problem = match (competitors.role(claim), competitors.total_with(claim)) {
            (Role::Unlisted, _) => return None,
            (_, Ordering::Greater) => TrafficProblem::Oversubscribed,
            (Role::Rest, _) if competitors.total_with(share) == Ordering::Less => TrafficProblem::TakenOver,
            (Role::Share, Ordering::Less) if competitors.unmarked > 0 && competitors.weight == 0 => {
                TrafficProblem::ZeroWeights
            }
            (Role::Share, _) if error > MAX_ERROR => TrafficProblem::Unreachable,
            (Role::Share | Role::Rest, _) => return None,
        };
        Some(problem(self.directory.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_that_cannot_give_the_share_are_reported() {
        let directory = ZnodePath::new("/dubbo/shop.Orders/providers").unwrap();
        let problem = |percent: u8, others: &[Weighting]| {
            let name = SharedName {
                directory: &directory,
                name: "shop.Orders",
                format: Format::Dubbo,
                tag: None,
                stated: Some(Percent(percent)),
                claim: Claim::new(Percent(percent), Seniority::new(0, "orders", "uid")),
                groups: BTreeSet::new(),
                anchor: None,
                pending_marks: 0,
                departing_marks: 0,
                others: Vec::new(),
                competitors: Competitors::of(others.iter().copied()),
            };
            name.problem()
        };
        let machine = |weight: u32| Weighting { weight: Some(weight), ..Weighting::default() };
        let canary = Weighting { mark: Some(Percent(60).marks()), ..machine(150) };

        assert_eq!(problem(40, &[machine(100), canary]), None);
        assert_eq!(
            problem(41, &[machine(100), canary]),
            Some(TrafficProblem::Oversubscribed(directory.clone()))
        );
        assert_eq!(problem(5, &[machine(0)]), Some(TrafficProblem::ZeroWeights(directory.clone())));
        for weight in [1, 10_000_000] {
            assert_eq!(problem(10, &[machine(weight)]), Some(TrafficProblem::Unreachable(directory.clone())));
        }
    }
}
