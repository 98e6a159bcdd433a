//! The leaves that a Service should have.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::IpAddr;
use std::time::Duration;

use bytes::Bytes;
use zoobridge_model::format::{Export, Format, Instance, NoIpv6, Target};
use zoobridge_model::rules::{PublicationKey, Rules};
use zoobridge_model::{
    AddressKind, Endpoint, Endpoints, Host, Ignored, Nodes, Placement, RequiredContent, Selection, Service,
    SharedZnode, Slice, ZnodePath, ready_hosts,
};

use super::budget::Quota;
use super::leaf::Leaf;
use super::others::{DirectoryState, DirectoryVerdict, FilledAs, Others, endpoint};
use super::warm_up::{FirstReady, WarmUp};
use crate::exports::RegistrationRoots;
use crate::refusal::Refusal;
use crate::request::{Draining, Publication, PublishOptions, Requested, publications};
use crate::roots::Roots;

/// The znodes that should exist for a Service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Desired {
    /// Persistent znodes that consumers need in addition to the leaves. They include the directories without leaves,
    /// since consumers watch those too.
    pub shared_znodes: BTreeSet<SharedZnode>,
    /// The leaves, by their paths.
    pub leaves: BTreeMap<ZnodePath, Leaf>,
    /// The leaves that are persistent, because a rule says so. All others are ephemerals.
    pub statics: BTreeSet<ZnodePath>,
    /// Directories with one leaf at a time. A new leaf replaces the old one in one transaction.
    pub successions: BTreeSet<ZnodePath>,
    /// The directories that several formats may use, with the format that this Service uses in each.
    pub formats: BTreeMap<ZnodePath, Format>,
    /// Formats whose endpoints are undetermined at the moment, with the leaves that stay meanwhile. The slices may just
    /// lag behind the Service, and a mistyped annotation must not hide the Service from its consumers.
    pub undetermined: BTreeMap<Format, StayingHosts>,
    /// Directories that the Service asks for and no rule grants. No leaf of the Service stays there, unless the
    /// deletion guard keeps its publication.
    pub denied: BTreeSet<ZnodePath>,
    /// Everything that was asked for and is not published, with reasons.
    pub refusals: BTreeSet<Refusal>,
    /// Endpoints that are marked as draining, and when they began to drain.
    pub draining: Drains,
    /// When each published endpoint became ready, for formats whose consumers warm providers up.
    pub first_ready: FirstReady,
    /// When the Service must be planned again even if nothing changes, since an endpoint may come or go then.
    pub wake: Option<Duration>,
    /// The same for weights, warnings and retries. That plan may wait for more urgent ones.
    pub review_at: Option<Duration>,
    /// Leaves that are omitted because other clients registered the same endpoints, with the paths of those
    /// registrations.
    pub theirs: BTreeMap<ZnodePath, ZnodePath>,
    /// Whether leaves are omitted only until the directory's foreign instances are known.
    pub waits: bool,
    /// Leaves of ready endpoints that are omitted for the moment, until the bridge knows more about ZooKeeper.
    pub awaiting_reads: BTreeSet<ZnodePath>,
    /// Existing leaves that a share removes. They go even if their endpoints are undetermined.
    pub unlisted: BTreeSet<ZnodePath>,
    /// The directories in which a share limits the sum of the leaves' weights.
    pub weighted: BTreeSet<ZnodePath>,
    /// The directories in which a new table replaces all leaves. The deletes share a transaction with the creates.
    pub switched: BTreeSet<ZnodePath>,
    /// The leaves that get new data by being deleted and created in one transaction.
    pub recreated: BTreeSet<ZnodePath>,
    /// The directories in which a leaf with a new weight is created a moment before the old one is deleted.
    pub overlapping: BTreeSet<ZnodePath>,
}

/// Half of the maximum list size that the Java client accepts, in bytes (`CLIENT_MAX_PACKET_LENGTH_DEFAULT`).
const LIST_BYTES: usize = 512 * 1024;
/// The length field in front of each name in a list.
const LENGTH_BYTES: usize = 4;
/// The existing leaves of an undetermined format that stay.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StayingHosts {
    /// Leaves of these hosts stay. The hosts are ready.
    pub hosts: BTreeSet<Host>,
    /// Leaves with a DNS name stay. The Service may have been an ExternalName Service before: it has a selector now,
    /// but no slice has been written for it yet.
    pub names: bool,
}

/// When each endpoint began to drain. Times are relative to a fixed origin.
pub type Drains = BTreeMap<Endpoint, Duration>;

/// The inputs of a plan other than the Service and its slices.
#[derive(Clone, Copy)]
pub struct PlanContext<'a> {
    /// The rules of the configuration.
    pub rules: &'a Rules,
    /// The roots of the formats.
    pub roots: &'a Roots,
    /// All nodes; `None` if the bridge does not watch them.
    pub nodes: Option<&'a Nodes>,
    /// The draining endpoints of the last plan.
    pub draining: &'a Drains,
    /// The current time, on the same scale as [`Drains`].
    pub now: Duration,
    /// When endpoints became ready.
    pub warm_up: WarmUp<'a>,
    /// Whether the bridge has a leaf at this path.
    pub has_leaf: &'a dyn Fn(&ZnodePath) -> bool,
    /// The contents of a directory other than the Service's own leaves.
    pub directory_state: &'a dyn Fn(&ZnodePath) -> DirectoryState<'a>,
}

impl StayingHosts {
    /// Whether a leaf of this host is kept.
    #[must_use]
    pub fn has(&self, host: &Host) -> bool {
        self.hosts.contains(host) || self.names && matches!(host, Host::Name(_))
    }
}

/// The znodes that should exist for a Service with these slices. They are empty if the Service does not exist or does
/// not ask for anything.
#[must_use]
pub fn desired<'s, 'g: 's>(
    service: Option<&'s Service>,
    slices: impl Iterator<Item = &'s Slice> + Clone,
    context: &PlanContext<'g>,
) -> Desired {
    service.map_or_else(Desired::default, |service| {
        desired_for(service, slices, publications(service, context.rules), context)
    })
}

/// Like [`desired`], for publications that are already known.
pub fn desired_for<'s, 'g: 's>(
    service: &'s Service,
    slices: impl Iterator<Item = &'s Slice> + Clone,
    requested: Requested,
    context: &PlanContext<'g>,
) -> Desired {
    desired_part(service, slices, requested, context, &mut Quota::default())
}

/// Like [`desired_for`], for a share of the endpoints.
pub(crate) fn desired_part<'s, 'g: 's>(
    service: &'s Service,
    slices: impl Iterator<Item = &'s Slice> + Clone,
    Requested { wanted, denied, refusals, unclear }: Requested,
    context: &PlanContext<'g>,
    quota: &mut Quota,
) -> Desired {
    let mut desired = Desired::default();
    desired.refusals.extend(refusals);
    let directory =
        |(format, target): &(Format, Box<dyn Target>)| target.directory(context.roots.0.get(format)?).ok();
    desired.denied.extend(denied.iter().filter_map(directory));
    for format in unclear {
        desired.keep_ready(format, service, slices.clone(), context);
    }
    let mut places = Places::new();
    for publication in &wanted {
        desired.add(service, slices.clone(), publication, &mut places, quota, context);
    }
    if !desired.first_ready.is_empty() {
        // An endpoint that is not ready for a moment keeps its old time.
        let hosts = slices.flat_map(|slice| &slice.endpoints).map(|endpoint| Host::Ip(endpoint.ip));
        let before = hosts.filter_map(|host| context.warm_up.before.get_key_value(&host));
        for (host, first) in before {
            desired.first_ready.entry(host.clone()).or_insert(*first);
        }
    }
    desired
}

/// For each directory and service name in it, the first publication that uses it.
type Places = BTreeMap<(ZnodePath, String), PublicationKey>;

impl Desired {
    /// The data of each leaf, as it is written.
    pub fn znodes(&self) -> BTreeMap<ZnodePath, Bytes> {
        self.leaves.iter().map(|(path, leaf)| (path.clone(), leaf.data().clone())).collect()
    }

    /// The leaves that are children of a directory.
    pub(crate) fn leaves_in(&self, directory: &ZnodePath) -> impl Iterator<Item = (&ZnodePath, &Leaf)> {
        let following = self.leaves.range(directory.clone()..);
        let leaves = following.take_while(|(path, _)| path.as_str().starts_with(directory.as_str()));
        leaves.filter(|(path, _)| path.parent_str() == Some(directory.as_str()))
    }

    /// The exports in the leaves at these addresses.
    pub(crate) fn exports_at(
        &self,
        addresses: &BTreeSet<IpAddr>,
        roots: &Roots,
    ) -> BTreeMap<IpAddr, Vec<Export>> {
        let readable = RegistrationRoots::real(roots);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        let contents = self.shared_znodes.iter().filter_map(|shared_znode| match &shared_znode.holds {
            RequiredContent::Content { data, .. } => Some((&shared_znode.path, &data[..])),
            _ => None,
        });
        let contents: BTreeMap<_, _> = contents.collect();
        for (path, leaf) in &self.leaves {
            let data = leaf.data();
            let ip = leaf.host().and_then(Host::ip);
            let Some(ip) = ip.filter(|ip| addresses.contains(ip)) else { continue };
            let metadata = readable.metadata_of(path, data).and_then(|path| contents.get(&path).copied());
            if let Some(Ok((_, exports))) = readable.exports(path, data, metadata) {
                all.entry(ip).or_default().extend(exports);
            }
        }
        all
    }

    /// Adds the znodes of another cohort of the same Service. Of two leaves with one path, the first stays.
    pub(crate) fn merge(&mut self, mut other: Desired) {
        if self.leaves.is_empty() {
            std::mem::swap(&mut self.leaves, &mut other.leaves);
        }
        for (path, leaf) in other.leaves {
            self.leaves.entry(path).or_insert(leaf);
        }
        for (format, StayingHosts { hosts, names }) in other.undetermined {
            let kept = self.undetermined.entry(format).or_default();
            kept.hosts.extend(hosts);
            kept.names |= names;
        }
        self.shared_znodes.extend(other.shared_znodes);
        self.statics.extend(other.statics);
        self.formats.extend(other.formats);
        self.denied.extend(other.denied);
        self.refusals.extend(other.refusals);
        self.draining.extend(other.draining);
        self.first_ready.extend(other.first_ready);
        self.theirs.extend(other.theirs);
        self.awaiting_reads.extend(other.awaiting_reads);
        self.wake = self.wake.into_iter().chain(other.wake).min();
        self.review_by(other.review_at);
        self.waits |= other.waits;
    }

    /// Advances [`Desired::review_at`] to the earliest of these times.
    pub(crate) fn review_by(&mut self, times: impl IntoIterator<Item = Duration>) {
        self.review_at = times.into_iter().chain(self.review_at).min();
    }

    fn add<'s, 'g: 's>(
        &mut self,
        service: &'s Service,
        slices: impl Iterator<Item = &'s Slice> + Clone,
        publication: &Publication,
        places: &mut Places,
        quota: &mut Quota,
        context: &PlanContext<'g>,
    ) {
        let Publication { viewed, target, wishes, grant } = publication;
        let format = viewed.format;
        let roots = &context.roots.0;
        let (Some(root), Some(shared_root)) = (roots.get(&format), roots.get(&format.shared_root_format()))
        else {
            return;
        };
        let directory = match target.directory(root) {
            Ok(directory) => directory,
            Err(reason) => {
                self.refusals.insert(Refusal::bad_name(&viewed.to_string(), target.name(), reason));
                return;
            }
        };
        // The directory always becomes a shared znode, so that the bridge lists its foreign instances.
        self.shared_znodes.insert(SharedZnode::directory(directory.clone()));
        let place = (directory.clone(), target.service().into_owned());
        let first = places.entry(place).or_insert_with(|| viewed.clone());
        if first != viewed {
            let viewed = viewed.clone();
            let first = first.clone();
            self.refusals.insert(Refusal::Twice { viewed, first, directory });
            // The old leaves stay, unless the other publication has a leaf of the same name.
            self.keep_ready(format, service, slices, context);
            return;
        }
        let state = (context.directory_state)(&directory);
        if context.roots.is_shared(format) {
            self.formats.insert(directory.clone(), format);
            if matches!(state.filled, FilledAs::Only(other) if other != format) {
                self.refusals.insert(Refusal::OtherFormat { viewed: viewed.clone(), directory });
                return;
            }
        }
        let verdict = state.verdict(grant.is_shared);
        let key = service.key.clone();
        let at = directory.clone();
        let of = || viewed.clone();
        match verdict {
            DirectoryVerdict::Refuse => {
                self.refusals.insert(Refusal::Taken { key, viewed: of(), directory: at });
                return;
            }
            DirectoryVerdict::PublishAndWarn => {
                self.refusals.insert(Refusal::Joined { key, viewed: of(), directory: at });
            }
            DirectoryVerdict::Publish | DirectoryVerdict::Wait => {}
        }
        let granted = |kind| grant.addresses.contains(&kind);
        let select = |selection: &Selection| selection.of(service, slices.clone(), context.nodes, granted);
        let secure = target
            .ssl_port()
            .map(|port| select(&Selection { port: port.clone(), ..wishes.selection.clone() }));
        let (endpoints, secure) = match (select(&wishes.selection), secure.transpose()) {
            (Ok(endpoints), Ok(secure)) => (endpoints, secure.unwrap_or_default()),
            (Err(reason), _) | (_, Err(reason)) => {
                self.keep_ready(format, service, slices, context);
                self.refusals.insert(Refusal::Endpoints { viewed: of(), reason });
                return;
            }
        };
        let Endpoints { ready, draining, not_granted, ignored } = endpoints;
        // The Service may have been an ExternalName Service a moment ago, so its name is still published. Kubernetes'
        // controller writes a slice even if no pod is ready. Until there is one, nothing is known about the pods.
        let had_a_name = wishes.selection.address == AddressKind::Pod && !service.is_external_name();
        if had_a_name && service.has_selector && slices.clone().next().is_none() {
            self.undetermined.entry(context.roots.representative(format)).or_default().names = true;
        }
        if ignored.contains(&Ignored::LeftOver) {
            // The endpoints may still be correct, and Kubernetes' own clients keep using them.
            self.keep_ready(format, service, slices.clone(), context);
        }
        self.refusals.extend(ignored.into_iter().map(|what| Refusal::Ignored { viewed: of(), what }));
        self.refusals.extend(not_granted.into_iter().map(|kind| {
            let key = service.key.clone();
            let name = target.name().to_owned();
            Refusal::AddressNotGranted { key, viewed: of(), name, kind }
        }));
        let ports = ready.keys().map(|endpoint| endpoint.port).collect();
        let shared_znodes = match target.shared_znodes(&directory, shared_root, &ports) {
            Ok(shared_znodes) => shared_znodes,
            Err(reason) => {
                self.refusals.insert(Refusal::bad_name(&viewed.to_string(), target.name(), reason));
                return;
            }
        };
        // Without a grant for shared directories, foreign instances never replace leaves. Otherwise anyone who can
        // write to the directory could hide endpoints of the Service.
        let others = state.others.filter(|_| grant.is_shared);
        let first_ready =
            if format.warms_up() { (context.warm_up.in_leaves)(&directory) } else { FirstReady::new() };
        let leaves = DirectoryLeaves {
            directory,
            viewed,
            target: &**target,
            wishes,
            created_ms: service.created_ms,
            in_leaves: first_ready,
            ssl_ports: secure
                .ready
                .into_keys()
                .chain(secure.draining.into_keys())
                .map(|endpoint| (endpoint.host, endpoint.port))
                .collect(),
            warm_up: context.warm_up,
            roots: context.roots,
            theirs: others.map(Others::by_endpoint).unwrap_or_default(),
        };
        let mut found = BTreeMap::new();
        let count = quota.take(ready.len());
        for (endpoint, placement) in ready.into_iter().take(count) {
            if format.warms_up() {
                self.first_ready.insert(endpoint.host.clone(), leaves.first_ready(&endpoint.host));
            }
            match leaves.of(&endpoint, placement, false) {
                Ok((path, leaf)) => match leaves.theirs(&path, &leaf) {
                    Some(theirs) => drop(self.theirs.insert(path, theirs.clone())),
                    None => drop(found.insert(path, leaf)),
                },
                Err(refusal) => drop(self.refusals.insert(*refusal)),
            }
        }
        let is_first = || !found.keys().any(|path| (context.has_leaf)(path));
        let waits = verdict == DirectoryVerdict::Wait
            || context.roots.is_shared(format) && state.filled == FilledAs::NotKnown && is_first();
        if waits {
            self.waits = true;
            self.awaiting_reads
                .extend(found.extract_if(.., |path, _| !(context.has_leaf)(path)).map(|(path, _)| path));
            // A leaf that will get a new name stays until the new one may be created.
            self.keep_ready(format, service, slices, context);
        }
        if !waits || !found.is_empty() {
            self.shared_znodes.extend(shared_znodes);
        }
        let names = found.keys().chain(state.others.into_iter().flat_map(|others| others.instances.keys()));
        if names.map(|path| LENGTH_BYTES + path.name().len()).sum::<usize>() > LIST_BYTES {
            self.refusals.insert(Refusal::ListTooLong { viewed: of(), directory: leaves.directory.clone() });
        }
        if grant.is_static {
            self.statics.extend(found.keys().cloned());
        }
        self.leaves.extend(found);
        if let Some(policy) = wishes.drain {
            let count = quota.take(draining.len());
            let draining = draining.into_iter().take(count).collect();
            self.drain(policy, draining, &leaves, grant.is_static, context);
        }
    }

    /// Keeps the leaves of draining endpoints, marked as such, until their grace period is over. Only an endpoint that
    /// still has a leaf is marked: consumers need not see an endpoint that was never ready or is gone already.
    fn drain(
        &mut self,
        Draining { grace, .. }: Draining,
        draining: BTreeMap<Endpoint, &Placement>,
        leaves: &DirectoryLeaves<'_>,
        is_static: bool,
        context: &PlanContext<'_>,
    ) {
        for (endpoint, placement) in draining {
            let marked = [false, true].map(|is_draining| leaves.of(&endpoint, placement, is_draining));
            let [Ok((before, _)), Ok((path, leaf))] = marked else { continue };
            if leaves.theirs(&path, &leaf).is_some() {
                continue;
            }
            if !(context.has_leaf)(&before) && !(context.has_leaf)(&path) {
                continue;
            }
            let since = *context.draining.get(&endpoint).unwrap_or(&context.now);
            let until = since + grace;
            self.draining.insert(endpoint, since);
            if context.now < until {
                self.statics.extend(is_static.then(|| path.clone()));
                self.leaves.insert(path, leaf);
                self.wake = Some(self.wake.map_or(until, |wake| wake.min(until)));
            }
        }
    }

    /// Keeps the existing leaves of this format whose host is ready.
    fn keep_ready<'s>(
        &mut self,
        format: Format,
        service: &Service,
        slices: impl Iterator<Item = &'s Slice>,
        context: &PlanContext<'_>,
    ) {
        let kept = self.undetermined.entry(context.roots.representative(format)).or_default();
        kept.hosts.extend(ready_hosts(service, slices, context.nodes));
    }
}

/// The publication of endpoints in one directory.
struct DirectoryLeaves<'a> {
    directory: ZnodePath,
    viewed: &'a PublicationKey,
    target: &'a dyn Target,
    wishes: &'a PublishOptions,
    created_ms: i64,
    /// When hosts became ready, according to the existing leaves in the directory.
    in_leaves: FirstReady,
    /// The port for TLS at each host that has one.
    ssl_ports: BTreeMap<Host, u16>,
    warm_up: WarmUp<'a>,
    roots: &'a Roots,
    /// The foreign instances, by their endpoint.
    theirs: HashMap<(&'a str, &'a Host, u16), &'a ZnodePath>,
}

impl DirectoryLeaves<'_> {
    /// The time in an existing leaf takes precedence, so that no leaf is rewritten.
    fn first_ready(&self, host: &Host) -> i64 {
        let known = self.in_leaves.get(host).or_else(|| self.warm_up.before.get(host));
        known.copied().unwrap_or(self.warm_up.now_ms)
    }

    /// The foreign instance that has the same endpoint as this leaf.
    fn theirs(&self, path: &ZnodePath, leaf: &Leaf) -> Option<&ZnodePath> {
        if self.theirs.is_empty() {
            return None;
        }
        let ours = leaf.registered(path, self.roots)?;
        self.theirs.get(&endpoint(&ours)).copied()
    }

    fn of(
        &self,
        endpoint: &Endpoint,
        placement: &Placement,
        is_draining: bool,
    ) -> Result<(ZnodePath, Leaf), Box<Refusal>> {
        let topology =
            if self.viewed.format.has_topology() { self.wishes.topology.of(placement) } else { Vec::new() };
        let instance = Instance {
            endpoint,
            created_ms: self.created_ms,
            first_ready_ms: Some(self.first_ready(&endpoint.host)).filter(|&first| first > 0),
            topology: &topology,
            drain: self.wishes.drain.map(|drain| drain.by),
            is_draining,
        };
        let ssl_port = self.ssl_ports.get(&endpoint.host).copied();
        let built = if let Some(url) = self.target.url(&instance) {
            url.map(|url| (url.encode(), Leaf::Url(url)))
        } else if let Some(built) = self.target.application_instance(&instance, ssl_port) {
            Ok((built.name(), Leaf::Application(Box::new(built))))
        } else {
            match ssl_port {
                Some(port) => self.target.secure_leaf(&instance, port),
                None => self.target.leaf(&instance),
            }
            .map(|record| (record.name, Leaf::Instance { host: endpoint.host.clone(), data: record.data }))
        };
        let (name, leaf) = built.map_err(|NoIpv6| Refusal::DubboIpv6 { viewed: self.viewed.clone() })?;
        match self.directory.child(&name) {
            Ok(path) => Ok((path, leaf)),
            Err(reason) => Err(Refusal::bad_name(&self.viewed.to_string(), &name, reason).into()),
        }
    }
}
