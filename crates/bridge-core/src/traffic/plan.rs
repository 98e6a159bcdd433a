//! Applies a share to the leaves that a Service would have without it.
//!
//! | a name has | `dubbo` | `dubbo3` | `spring` |
//! |---|---|---|---|
//! | other providers, at 0 % | disabled | unlisted | unlisted |
//! | other providers, above 0 % | weighted | weighted | unchanged |
//! | no other provider | weight 100 | weight 100 | listed |
//! | providers that are not known yet | as it is in ZooKeeper | as it is | as it is |

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::mem::discriminant;

use bytes::Bytes;

use super::formula::{Competitors, divide};
use super::{
    ListedShare, MARK, NamedShare, Neighbors, Percent, Provider, TrafficProblem, TrafficRequest, Weighting,
};
use crate::format::dubbo_weight_rule::rule_for;
use crate::format::weighting::{
    DEFAULT_WEIGHT, WEIGHT, balancer_without_weights, has_weight, is_of_another_application,
    registers_instance, unweighted, weighted,
};
use crate::format::{Format, first_ready_by_data, first_ready_by_name, instance_metadata};
use crate::model::{Endpoint, Protocol, RequiredContent, SharedZnode, ZnodePath};
use crate::publish::{Desired, Roots};

/// The inputs of [`apply`] other than the leaves.
pub(crate) struct TrafficContext<'a> {
    pub(crate) request: &'a TrafficRequest,
    pub(crate) roots: &'a Roots,
    /// Whether leaves may be deleted now.
    pub(crate) may_delete: bool,
    /// The applications whose other providers have announced an instance for too long without registering one.
    pub(crate) overdue: &'a BTreeSet<ZnodePath>,
    /// How the Service's rules name it.
    pub(crate) owner: &'a str,
    /// The other providers in a directory; `None` while any is unknown.
    pub(crate) neighbors: &'a dyn Fn(&ZnodePath, Percent) -> Option<Neighbors>,
    /// The bridge's leaves in a directory that no other Service holds.
    pub(crate) existing: &'a dyn Fn(&ZnodePath) -> Vec<ZnodePath>,
}

/// What a share has done to a plan.
#[derive(Debug, Default)]
pub(crate) struct TrafficPlan {
    /// The new path of each Dubbo leaf.
    pub(crate) renamed: HashMap<ZnodePath, ZnodePath>,
    /// The leaves that are omitted on purpose.
    pub(crate) unlisted: BTreeSet<ZnodePath>,
    /// The rules that make Dubbo 3 follow weights, each with whether it is persistent.
    pub(crate) rules: BTreeMap<ZnodePath, bool>,
    /// The directories whose providers are not known yet.
    pub(crate) waiting: BTreeSet<ZnodePath>,
    /// The instances that stay there, with whatever data they have.
    pub(crate) unchanged: Vec<ZnodePath>,
    /// The applications whose other providers announce an instance, and have none.
    pub(crate) announced: BTreeSet<ZnodePath>,
    pub(crate) shares: Vec<NamedShare>,
    /// One of each kind, since a mistake shows in the directory of each interface.
    pub(crate) problems: Vec<TrafficProblem>,
}

/// A leaf as it would be without the share.
struct PodLeaf {
    provider: Provider,
    data: Bytes,
    is_static: bool,
    is_draining: bool,
}

/// One directory, version and group.
struct SharedName<'a> {
    directory: &'a ZnodePath,
    name: &'a str,
    format: Format,
    percent: Percent,
    /// The other providers that take calls.
    others: Vec<&'a Provider>,
    competitors: Competitors,
}

struct Planning<'a> {
    context: &'a TrafficContext<'a>,
    desired: &'a mut Desired,
    plan: TrafficPlan,
    /// The other providers of each interface, in the versions and groups of the pods; `None` while they are unknown.
    interfaces: HashMap<String, Option<Vec<Provider>>>,
}

/// A result that is further from the request, in percentage points, gets a warning. The cap alone costs 100 % one point
/// for every ten other providers.
const MAX_ERROR: f64 = 5.0;

/// Weights, disables or removes the leaves in the directories that have a share.
pub(crate) fn apply(desired: &mut Desired, context: &TrafficContext<'_>) -> TrafficPlan {
    let mut planning =
        Planning { context, desired, plan: TrafficPlan::default(), interfaces: HashMap::new() };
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
    planning.plan
}

impl TrafficPlan {
    fn warn(&mut self, problem: TrafficProblem) {
        if self.problems.iter().all(|known| discriminant(known) != discriminant(&problem)) {
            self.problems.push(problem);
        }
    }
}

impl Planning<'_> {
    fn plan_directory(&mut self, directory: &ZnodePath, format: Format, percent: Percent) {
        let mut leaves = self.take_leaves(directory);
        let interface = directory
            .parent()
            .filter(|_| format == Format::Dubbo)
            .and_then(|path| format.service_of(path.name()));
        let Some(Neighbors { foreign, preceding, mut following }) =
            (self.context.neighbors)(directory, percent)
        else {
            self.interfaces.extend(interface.map(|interface| (interface, None)));
            return self.keep_existing(directory, format, leaves);
        };
        if leaves.is_empty()
            && let Some(interface) = interface
        {
            // The interface may be refused, and instances would still take the calls of its providers.
            self.interfaces.insert(interface, Some(foreign));
            return;
        }

        let listed_by_others: HashSet<_> = preceding.iter().map(Provider::endpoint).collect();
        self.unlist(leaves.extract_if(.., |leaf| listed_by_others.contains(&leaf.provider.endpoint())));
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
            let others = competing(all.filter(|other| other.name == name), tag.as_deref());
            let others = Vec::from_iter(&others);
            let competitors = Competitors::of(others.iter().map(|other| other.weighting));
            let name = SharedName { directory, name: &name, format, percent, others, competitors };
            match format {
                Format::Dubbo => self.plan_interface(&name, leaves),
                Format::Dubbo3 => self.plan_application(&name, leaves),
                _ => self.plan_spring(&name, leaves),
            }
        }
    }

    /// Removes the leaves of a directory from the plan, and returns them from the oldest to the newest.
    fn take_leaves(&mut self, directory: &ZnodePath) -> Vec<PodLeaf> {
        let read = |(path, data): (_, &Bytes)| Provider::read(self.context.roots, path, data);
        let providers: Vec<_> = self.desired.leaves_in(directory).filter_map(read).collect();
        let mut leaves = Vec::new();
        for provider in providers {
            let endpoint =
                Endpoint { host: provider.host.clone(), port: provider.port, protocol: Protocol::Tcp };
            leaves.push(PodLeaf {
                data: self.desired.leaves.remove(&provider.path).unwrap_or_default(),
                is_static: self.desired.statics.remove(&provider.path),
                is_draining: self.desired.draining.contains_key(&endpoint),
                provider,
            });
        }
        leaves.sort_by_cached_key(|PodLeaf { provider, data, .. }| {
            first_ready_by_name(provider.path.name()).or_else(|| first_ready_by_data(data))
        });
        leaves
    }

    /// Changes no weight and adds no pod, since either could raise the share. Dead pods still go.
    fn keep_existing(&mut self, directory: &ZnodePath, format: Format, leaves: Vec<PodLeaf>) {
        self.plan.waiting.insert(directory.clone());
        self.desired.waits |= self.desired.companions.contains(&SharedZnode::directory(directory.clone()));
        let existing = (self.context.existing)(directory).into_iter();
        let mut existing: HashMap<_, _> = existing.map(|path| (unweighted(path.name()), path)).collect();
        for leaf in leaves {
            match existing.remove(&unweighted(leaf.provider.path.name())) {
                Some(path) if format == Format::Dubbo => {
                    self.insert(leaf, path, Bytes::new());
                    continue;
                }
                Some(path) => self.plan.unchanged.push(path),
                None => drop(self.desired.withheld.insert(leaf.provider.path)),
            }
            let kept = self.desired.undetermined.entry(self.context.roots.representative(format));
            kept.or_default().hosts.insert(leaf.provider.host);
        }
    }

    fn plan_interface(&mut self, name: &SharedName<'_>, leaves: Vec<PodLeaf>) {
        let [interface, ..] = Format::Dubbo.identity(name.name);
        let known = self.interfaces.entry(interface.to_owned()).or_default().get_or_insert_default();
        known.extend(name.others.iter().copied().cloned());
        if name.others.iter().any(|other| !has_weight(other.path.name()))
            && let Some(first) = leaves.first()
            && let Some(rule) = rule_for(&first.provider.path, interface, self.context.owner)
        {
            self.plan.rules.insert(rule, first.is_static);
        }
        let all = leaves.iter().map(|leaf| &leaf.provider).chain(name.others.iter().copied());
        self.check_balancer(name, all.map(|provider| provider.path.name()));
        self.list(name, leaves);
    }

    fn plan_application(&mut self, name: &SharedName<'_>, mut leaves: Vec<PodLeaf>) {
        let SharedName { directory, percent, competitors, .. } = *name;
        let Some(interfaces) = self.others_by_interface(name) else {
            return self.keep_existing(directory, name.format, leaves);
        };
        let must_withhold = self.must_withhold(name, &interfaces);
        let is_only_ours = |named: &NamedShare| {
            named.share.others == 0
                && self.context.request.formats.get(&named.directory) == Some(&Format::Dubbo)
        };
        let is_unlisted = competitors.displace(percent) || must_withhold && percent == Percent::NONE;
        if is_unlisted && self.plan.shares.iter().any(is_only_ours) {
            self.plan.warn(TrafficProblem::UnlistedName(directory.clone()));
        }
        if must_withhold {
            if percent.is_partial() {
                self.plan.warn(TrafficProblem::OnlyInstances(directory.clone()));
            }
            return self.unlist(leaves);
        }

        let revisions = self.built_revisions(directory);
        self.check_balancer(name, revisions.iter().map(|(_, metadata)| metadata.as_str()));
        let sets_weight = |leaf: &mut PodLeaf| {
            let instance = String::from_utf8_lossy(&leaf.data);
            leaf.provider.host.ip().is_some_and(|ip| self.context.request.weighted_pods.contains(&ip))
                || revisions.iter().any(|(revision, metadata)| {
                    instance.contains(revision) && instance_metadata::sets_weight(metadata)
                })
        };
        if percent > Percent::NONE && !competitors.are_absent() && leaves.iter_mut().any(sets_weight) {
            self.plan.warn(TrafficProblem::OwnWeight(directory.clone()));
            // Two Services that made way for each other's marks would take turns.
            if percent.is_partial() && competitors.unmarked > 0 {
                let overriding: Vec<_> = leaves.extract_if(.., sets_weight).collect();
                self.unlist(overriding);
            }
        }

        let assumed = name.others.iter().filter(|instance| instance.weighting.weight.is_none());
        let assumed: HashSet<_> = assumed.map(|instance| &instance.host).collect();
        let is_hidden = |url: &Provider| {
            url.weighting.mark.is_none()
                && url.weighting.effective_weight() != DEFAULT_WEIGHT
                && assumed.contains(&url.host)
        };
        if percent.is_partial() && interfaces.iter().flatten().any(is_hidden) {
            self.plan.warn(TrafficProblem::HiddenWeights(directory.clone()));
        }
        self.list(name, leaves);
    }

    /// Whether the pods' instances would take the calls of providers that have none. Once a consumer finds an instance,
    /// it stops calling those.
    fn must_withhold(&mut self, name: &SharedName<'_>, interfaces: &[Vec<Provider>]) -> bool {
        let SharedName { directory, percent, competitors, .. } = *name;
        let competitors_of =
            |others: &[Provider]| Competitors::of(others.iter().map(|other| other.weighting));
        let by_interface = interfaces.concat();
        let mut of_application = by_interface.clone();
        of_application.retain(|other| !is_of_another_application(other.path.name(), directory.name()));

        // Another provider may be starting or stopping. Without the pods' instances, the application would have none.
        if competitors.unmarked == 0
            && of_application.iter().any(|other| registers_instance(other.path.name()))
        {
            self.plan.announced.insert(directory.clone());
            if !self.context.overdue.contains(directory) && !(self.context.existing)(directory).is_empty() {
                return false;
            }
        }

        // Other applications may share an interface, such as a health check. They cannot stand in for the rest.
        let has_own_interface = interfaces.iter().any(|others| competitors_of(others).are_absent());
        let without_instance =
            competitors_of(if has_own_interface { &of_application } else { &by_interface });
        if percent.is_partial() {
            competitors.unmarked == 0 && without_instance.unmarked > 0
        } else {
            competitors.are_absent() && without_instance.displace(percent)
        }
    }

    /// The other providers of each interface of an application; `None` if an unknown one could change its plan.
    fn others_by_interface(&self, name: &SharedName<'_>) -> Option<Vec<Vec<Provider>>> {
        let mut all = Vec::new();
        for znode in &self.desired.companions {
            if matches!(&znode.holds, RequiredContent::Item { leaves, .. } if leaves == name.directory) {
                match self.interfaces.get(znode.path.name()) {
                    Some(Some(others)) => all.push(others.clone()),
                    Some(None) if name.competitors.unmarked == 0 => return None,
                    _ => {}
                }
            }
        }
        Some(all)
    }

    /// The revisions that the bridge builds for an application, each with its metadata.
    fn built_revisions(&self, directory: &ZnodePath) -> Vec<(String, String)> {
        let revision = |znode: &SharedZnode| match &znode.holds {
            RequiredContent::Content { data, needed_below } if needed_below == directory => {
                Some((znode.path.name().to_owned(), String::from_utf8_lossy(data).into_owned()))
            }
            _ => None,
        };
        self.desired.companions.iter().filter_map(revision).collect()
    }

    fn plan_spring(&mut self, name: &SharedName<'_>, leaves: Vec<PodLeaf>) {
        if name.percent == Percent::NONE {
            return self.list(name, leaves);
        }
        let ready = leaves.iter().filter(|leaf| !leaf.is_draining).count();
        if ready > 0 && name.competitors.unmarked > 0 {
            self.plan.warn(TrafficProblem::SpringOthers(name.directory.clone()));
        }
        self.note_share(
            name,
            &leaves,
            100.0 * ready as f64 / (ready + name.competitors.unmarked).max(1) as f64,
        );
        for leaf in leaves {
            let path = leaf.provider.path.clone();
            let data = leaf.data.clone();
            self.insert(leaf, path, data);
        }
    }

    /// Divides the share among these leaves, and adds them to the plan.
    fn list(&mut self, name: &SharedName<'_>, leaves: Vec<PodLeaf>) {
        let SharedName { percent, competitors, .. } = *name;
        let (draining, ready): (Vec<_>, Vec<_>) = leaves.into_iter().partition(|leaf| leaf.is_draining);
        // All pods that have taken over at 0 % have the same weight, whichever Service they belong to.
        let result = if percent == Percent::NONE && competitors.are_absent() {
            100.0 * ready.len() as f64 / (ready.len() + name.others.len()).max(1) as f64
        } else {
            competitors.resulting_percent(percent)
        };
        self.note_share(name, &ready, result);
        if let Some(problem) = name.problem().filter(|_| !ready.is_empty()) {
            self.plan.warn(problem);
        }
        // After `disabled` has come and gone in an instance, Dubbo 3 fails all calls to it.
        if competitors.displace(percent) && name.format != Format::Dubbo {
            let mut leaves: Vec<_> = ready.into_iter().chain(draining).collect();
            if name.format == Format::Dubbo3 && !self.context.may_delete {
                // Weight 0 keeps most calls from an instance until it may be deleted.
                let existing: HashSet<_> = (self.context.existing)(name.directory).into_iter().collect();
                for leaf in leaves.extract_if(.., |leaf| existing.contains(&leaf.provider.path)) {
                    self.insert_weighted(name, leaf, Weighting { weight: Some(0), ..Weighting::default() });
                }
            }
            return self.unlist(leaves);
        }
        for (weighting, leaf) in divide(percent, competitors, ready.len()).into_iter().zip(ready) {
            self.insert_weighted(name, leaf, weighting);
        }
        for leaf in draining {
            let is_disabled = leaf.provider.weighting.is_disabled || competitors.displace(percent);
            self.insert_weighted(
                name,
                leaf,
                Weighting { weight: Some(0), mark: Some(0), is_disabled, is_tagged: false },
            );
        }
    }

    fn insert_weighted(&mut self, name: &SharedName<'_>, leaf: PodLeaf, weighting: Weighting) {
        let path = leaf.provider.path.clone();
        if name.format == Format::Dubbo {
            let path =
                ZnodePath::unchecked(&format!("{}/{}", name.directory, weighted(path.name(), weighting)));
            return self.insert(leaf, path, Bytes::new());
        }
        // Both are strings, because Higress drops an instance that has a number in its metadata.
        let data = instance_metadata::edited(&leaf.data, |metadata| {
            metadata.insert(MARK.to_owned(), weighting.mark.unwrap_or_default().to_string().into());
            if name.format == Format::Dubbo3 {
                metadata.insert(WEIGHT.to_owned(), weighting.effective_weight().to_string().into());
            }
        });
        self.insert(leaf, path, data);
    }

    fn insert(&mut self, leaf: PodLeaf, path: ZnodePath, data: Bytes) {
        if leaf.is_static {
            self.desired.statics.insert(path.clone());
        }
        self.desired.leaves.insert(path.clone(), data);
        self.plan.renamed.insert(leaf.provider.path, path);
    }

    fn unlist(&mut self, leaves: impl IntoIterator<Item = PodLeaf>) {
        self.plan.unlisted.extend(leaves.into_iter().map(|leaf| leaf.provider.path));
    }

    fn check_balancer<'t>(&mut self, name: &SharedName<'_>, mut texts: impl Iterator<Item = &'t str>) {
        if name.percent > Percent::NONE
            && !name.competitors.are_absent()
            && let Some(balancer) = texts.find_map(balancer_without_weights)
        {
            self.plan.warn(TrafficProblem::LoadBalancer(name.directory.clone(), balancer));
        }
    }

    fn note_share(&mut self, name: &SharedName<'_>, leaves: &[PodLeaf], percent: f64) {
        let pods = leaves.iter().filter(|leaf| !leaf.is_draining);
        let share = ListedShare {
            pods: pods.map(|leaf| &leaf.provider.host).collect::<HashSet<_>>().len(),
            others: name.others.iter().map(|other| &other.host).collect::<HashSet<_>>().len(),
            percent: (percent * 10.0).round() / 10.0,
            requested: f64::from(name.percent.0),
        };
        if share.pods > 0 {
            self.plan.shares.push(NamedShare {
                directory: name.directory.clone(),
                name: name.name.to_owned(),
                share,
            });
        }
    }
}

/// The enabled providers that get the calls with this tag if the pods do not, each as if it had no tag. Without any that
/// has the tag, Dubbo calls those that have none.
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
        let SharedName { percent, competitors, .. } = *self;
        let marks = competitors.marks_with(percent);
        let all = u64::from(Percent::ALL.marks());
        let problem = if competitors.displace(percent) {
            return None;
        } else if marks > all {
            TrafficProblem::Oversubscribed
        } else if marks < all && competitors.unmarked == 0 {
            TrafficProblem::TakenOver
        } else if marks < all && competitors.weight == 0 {
            TrafficProblem::ZeroWeights
        } else if (competitors.resulting_percent(percent) - f64::from(percent.0)).abs() > MAX_ERROR {
            TrafficProblem::Unreachable
        } else {
            return None;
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
                percent: Percent(percent),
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
