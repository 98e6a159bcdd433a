//! Lists the running endpoints of a Service as providers, and looks for each where it asks to be found. The plan only
//! explains why one is missing.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use super::Planner;
use crate::exports::{Grants, Member, PodOptions, Requests, Staged, Strictness, members};
use crate::model::{AddressKind, Host, PodId, Service, ServiceKey, ServiceType, ZnodePath};
use crate::owner::Owner;
use crate::publish::{Desired, ExportProblem, ExportSource, Reason, Refusal};
use crate::publisher::store::StoreView;
use crate::verdict::{Cause, ListedPods, Provider, Providers, Visibility};

/// What a verdict needs beyond the planner and the store.
#[derive(Debug, Clone, Copy)]
pub struct VerdictContext<'a> {
    /// The pods that were listed.
    pub pods: &'a ListedPods,
    /// Whether the bridge opens readiness gates.
    pub opens_gates: bool,
    /// The leaves that exist only in a dry run, by directory and host.
    pub unwritten: &'a BTreeSet<(ZnodePath, Host)>,
    /// Whether to judge successors of the pods, which inherit no znode, record or open gate.
    pub replaces_pods: bool,
}

/// The hosts in one directory.
#[derive(Default)]
struct Listing {
    /// Those for which the Service should have a leaf.
    planned: HashSet<Host>,
    published: HashSet<Host>,
    foreign: HashSet<Host>,
}

/// The evidence about one Service.
struct ServiceEvidence<'a> {
    planner: &'a Planner,
    grants: Grants<'a>,
    source: ExportSource,
    requests: Requests<'a>,
    desired: Desired,
    listings: BTreeMap<ZnodePath, Listing>,
    /// The hosts whose leaves stay while their request is unknown or invalid.
    kept: HashSet<Host>,
    /// Whether one of them is no endpoint, and so leads to all pods.
    keeps_shared_address: bool,
    replaces_pods: bool,
}

impl Planner {
    /// Whether a Service asks to be published at this ensemble, validly or not.
    pub(super) fn requests_publication(&self, service: &Service) -> bool {
        let has_annotations =
            || self.rules.are_about(service) && !self.rules.complete(service).annotations.is_empty();
        !service.is_imported
            && (self.has_leaves(service) || has_annotations() || self.revoked_name(service).is_some())
    }

    /// Whether a Service has any instance znode.
    pub fn has_leaves(&self, service: &Service) -> bool {
        self.service_state(&service.key).is_some_and(|state| state.has_leaves)
    }

    /// Whether a pod of a Service with `exports: registration` registers only where consumers read.
    pub fn registers_only_itself(&self, key: &ServiceKey, pod: PodId) -> bool {
        self.exports.registers_itself(key, pod)
    }

    pub(super) fn revoked_name(&self, service: &Service) -> Option<&str> {
        self.guard.revocations.services.get(&service.key.to_string()).map(|(_, name)| name.as_str())
    }

    /// Whether [`Planner::providers`] may find a provider that fails. Unlike that, it computes no plan.
    pub fn may_fail(&self, store: &impl StoreView, service: &Service) -> bool {
        let key = &service.key;
        let is_complete = self
            .service_state(key)
            .is_some_and(|state| state.has_leaves && state.missing == 0 && state.refusals.is_empty());
        let mut annotations = store.pods_of(key).flatten().flatten().map(|pod| store.pod_annotations(*pod));
        let first = annotations.next();
        let is_uniform = !self.exports.has_unknown(key) && annotations.all(|other| Some(other) == first);
        !(is_complete && is_uniform && service.r#type == ServiceType::ClusterIp)
            && self.requests_publication(service)
    }

    /// The running endpoints of a Service; `None` if it does not ask to be published here.
    pub fn providers(
        &self,
        store: &impl StoreView,
        service: &Service,
        context: VerdictContext<'_>,
        now: Duration,
    ) -> Option<Providers> {
        if !self.requests_publication(service) {
            return None;
        }
        let key = &service.key;
        let slices: Vec<_> = store.slices_of(key).map(|(slice, _)| slice).collect();
        let resolution = self.resolve(store, service, &slices, now);
        let requests = resolution.requests(&self.roots);
        let desired = self.desired(store, &Owner::Service(key.clone()), now);
        let keeps_any = !context.replaces_pods && !desired.undetermined.is_empty();
        let kept =
            self.leaves_of(key).take_while(|_| keeps_any).filter(|path| !desired.leaves.contains_key(path));
        let kept: HashSet<_> = kept.filter_map(|path| Some(self.roots.endpoint_of(&path)?.1)).collect();
        let of_pods = slices.iter().flat_map(|slice| &slice.endpoints).map(|endpoint| Host::Ip(endpoint.ip));
        let evidence = ServiceEvidence {
            planner: self,
            grants: Grants::new(service, &self.rules, self.guard.held_rules(), store.nodes()),
            source: self.export_source(service),
            listings: self.listings(service, &requests, &desired, context),
            keeps_shared_address: !kept.is_empty() && !kept.is_subset(&of_pods.collect()),
            kept,
            requests,
            desired,
            replaces_pods: context.replaces_pods,
        };
        if service.is_external_name() {
            return Some(Providers::from_iter(evidence.of_external_name()));
        }
        let mut running = BTreeMap::<PodId, Vec<Member<'_>>>::new();
        for member in members(&Vec::from_iter(slices.iter().copied().zip(store.pods_of(key)))) {
            if member.is_ready() {
                running.entry(member.id()).or_default().push(member);
            }
        }
        let providers = running.into_iter().filter_map(|(id, members)| {
            let listed = || Some(context.pods.get(&id)?.options.clone());
            let options = store.pod_options(id).or_else(listed).unwrap_or_default();
            let visibility = match evidence.of_pod(&members, &options)? {
                Visibility::Missing(cause) => Visibility::Missing(self.unless_ungranted(service, cause)),
                visibility => visibility,
            };
            Some((id, Provider { name: members[0].endpoint.ip.to_string(), visibility }))
        });
        Some(providers.collect())
    }

    /// A Service that no rule selects may be meant for another bridge, so nothing about it is worse than a refusal.
    pub(super) fn unless_ungranted(&self, service: &Service, cause: Cause) -> Cause {
        if cause.is_refusal() || !self.rules.formats_of(service).is_empty() {
            return cause;
        }
        Cause::Refused("no rule grants anything to the Service".to_owned())
    }

    fn listings(
        &self,
        service: &Service,
        requests: &Requests<'_>,
        desired: &Desired,
        context: VerdictContext<'_>,
    ) -> BTreeMap<ZnodePath, Listing> {
        let mut all: BTreeMap<_, _> =
            requests.directories().map(|path| (path.clone(), Listing::default())).collect();
        for path in desired.leaves.keys().chain(&desired.withheld).chain(desired.theirs.keys()) {
            let Some((directory, (_, host))) = path.parent().zip(self.roots.endpoint_of(path)) else {
                continue;
            };
            let listing = all.entry(directory).or_default();
            listing.published.extend(self.ledger.has(path).then(|| host.clone()));
            listing.foreign.extend(desired.theirs.contains_key(path).then(|| host.clone()));
            listing.planned.insert(host);
        }
        for (directory, listing) in &mut all {
            // Many Services may share a directory, so all of it is read only if something may be missing.
            if listing.planned.is_empty() || listing.planned.iter().any(|host| listing.find(host).is_none()) {
                let others = self.directories.directory_state(&service.key, directory, false).others;
                let foreign = others.into_iter().flat_map(|others| others.instances.values().flatten());
                listing.foreign.extend(foreign.map(|instance| instance.host.clone()));
                let ours = self.ledger.hosts_in(directory).take_while(|_| !context.replaces_pods);
                listing.published.extend(ours.map(|(_, host, _)| host));
            }
            if !context.unwritten.is_empty() {
                listing
                    .published
                    .retain(|host| !context.unwritten.contains(&(directory.clone(), host.clone())));
            }
        }
        all
    }
}

impl Listing {
    fn find(&self, host: &Host) -> Option<Visibility> {
        if self.published.contains(host) {
            Some(Visibility::Found)
        } else {
            self.foreign.contains(host).then_some(Visibility::SelfRegistered)
        }
    }
}

impl ServiceEvidence<'_> {
    /// Judges the pod with these endpoints. `None` if it does not ask to be found.
    fn of_pod(&self, members: &[Member<'_>], options: &PodOptions) -> Option<Visibility> {
        if self.planner.exports.registers_itself(&self.grants.service.key, members[0].id()) {
            return Some(Visibility::SelfRegistered);
        }
        let is_optional = options.optional_names();
        let mut wanted = BTreeMap::<_, Vec<Host>>::new();
        let mut refusals = Vec::new();
        for (request, ip) in members.iter().flat_map(|member| self.requests.of(member)) {
            request.directories.iter().for_each(|place| wanted.entry(place).or_default().push(Host::Ip(ip)));
            refusals.extend(request.refusals.iter().copied());
        }
        let required = refusals.iter().find(|(_, name)| !name.is_some_and(&is_optional));
        let mut all = Vec::from_iter(required.map(|(refusal, _)| refused(refusal, options)));
        let is_routed = members.iter().any(|member| member.endpoint.conditions.ready);
        for ((directory, kind), hosts) in &wanted {
            all.extend(self.in_directory(directory, *kind, hosts, is_routed, options));
        }
        if self.source == ExportSource::Registration {
            all.extend(self.of_registration(members, wanted.is_empty(), options));
        } else if wanted.is_empty() && refusals.is_empty() {
            all.extend(self.without_request(members, options));
        }
        all.into_iter().max_by_key(|visibility| match visibility {
            Visibility::SelfRegistered => 0,
            Visibility::Found => 1,
            Visibility::Unknown(_) => 2,
            Visibility::Missing(cause) => 4 - u8::from(cause.is_refusal()),
        })
    }

    /// `hosts` are the pod's own. `is_routed` is whether the Service's other addresses lead to it.
    fn in_directory(
        &self,
        directory: &ZnodePath,
        kind: AddressKind,
        hosts: &[Host],
        is_routed: bool,
        options: &PodOptions,
    ) -> Option<Visibility> {
        let listing = self.listings.get(directory)?;
        let is_shared = kind != AddressKind::Pod;
        let shared = listing.planned.iter().chain(&self.kept).take_while(|_| is_shared);
        if let Some(found) = hosts.iter().chain(shared).find_map(|host| listing.find(host)) {
            return Some(found);
        }
        let is_planned =
            |host: &Host| listing.planned.contains(host) || is_shared && !listing.planned.is_empty();
        if hosts.iter().any(is_planned) {
            return Some(Visibility::Missing(Cause::NotWritten));
        }
        let is_pending = kind == AddressKind::LoadBalancer && self.grants.service.awaits_load_balancer();
        let refusal = self.refusals().find(|refusal| match refusal.reason() {
            Reason::UnknownAnnotation | Reason::NotGranted | Reason::ParameterNotGranted => false,
            Reason::NameTaken => refusal.path() == Some(directory),
            _ => true,
        });
        match refusal {
            Some(refusal) => Some(refused(refusal, options)),
            None if is_pending => Some(Visibility::Missing(Cause::LoadBalancerPending)),
            // Its gate is about to open, or it lacks the port or the family that the Service has chosen.
            None if is_shared && !is_routed || !listing.planned.is_empty() => None,
            None => Some(Visibility::Missing(Cause::NoAddress)),
        }
    }

    /// What the staging root adds to the pod's directories.
    fn of_registration(
        &self,
        members: &[Member<'_>],
        has_no_directory: bool,
        options: &PodOptions,
    ) -> Option<Visibility> {
        let exports = &self.planner.exports;
        let is_unknown = members.iter().any(|member| self.requests.is_unknown(member));
        let unregistered = || {
            Visibility::Missing(match &exports.sources.staging {
                None => Cause::Disabled("paths.staging"),
                Some(staging) => Cause::Unregistered {
                    staging: staging.to_string(),
                    may_be_stale: self.planner.comparison.may_be_stale(),
                },
            })
        };
        let mut each = members.iter().map(|member| exports.tracker.staged(&self.grants, member));
        match each.find(|staged| !matches!(staged, Staged::Nothing)).unwrap_or(Staged::Nothing) {
            Staged::Unwanted => None,
            Staged::Unpublished(problem) => Some(refused(&Refusal::Exports(problem), options)),
            Staged::Lost | Staged::Nothing if self.replaces_pods => Some(unregistered()),
            _ if is_unknown && self.is_kept(members) => Some(Visibility::Found),
            Staged::Nothing
                if exports.sources.staging.is_some() && !exports.tracker.registrations.is_complete() =>
            {
                Some(Visibility::Unknown("may be registered below the staging root, which was not read"))
            }
            _ if !has_no_directory => None,
            Staged::Nothing if !self.planner.comparison.is_searched(members[0].endpoint.ip) => {
                Some(Visibility::Unknown("may register itself, which was not checked yet"))
            }
            Staged::Nothing if self.planner.comparison.has_any_at(members[0].endpoint.ip) => Some(
                Visibility::Unknown("seems to register itself, with a name or a port that its Service lacks"),
            ),
            Staged::Lost if exports.sources.staging.is_some() => Some(Visibility::Unknown(
                "has lost its registration: it is offline, hangs, or cannot reach ZooKeeper",
            )),
            Staged::Lost | Staged::Nothing => Some(unregistered()),
            Staged::Exports if is_unknown => Some(Visibility::Missing(Cause::Refused(
                "the Service does not request the format of its registration".to_owned(),
            ))),
            Staged::Exports => self.without_request(members, options),
        }
    }

    /// Judges a pod that has no valid request.
    fn without_request(&self, members: &[Member<'_>], options: &PodOptions) -> Option<Visibility> {
        let Grants { service, rules, .. } = self.grants;
        let has_pod_exports = self.source == ExportSource::Pod;
        if self.is_kept(members) {
            Some(Visibility::Found)
        } else if has_pod_exports && !self.planner.exports.sources.pod_annotations {
            Some(Visibility::Missing(Cause::Disabled("podAnnotations: true")))
        } else if has_pod_exports && self.requests.is_unknown(&members[0]) {
            Some(Visibility::Unknown("belongs to a pod that is not known"))
        } else if rules.of_others().any(|others| !others.formats_of(service).is_empty()) {
            None
        } else if let Some(refusal) = self.refusals().next() {
            Some(refused(refusal, options))
        } else if let Some(name) = self.planner.revoked_name(service) {
            Some(Visibility::Missing(Cause::Refused(format!("a rule change has revoked the name {name:?}"))))
        } else if has_pod_exports && options.strictness() == Strictness::On {
            Some(Visibility::Missing(Cause::NoExports))
        } else {
            has_pod_exports.then_some(Visibility::Unknown("has no name to publish, and may register itself"))
        }
    }

    fn of_external_name(&self) -> Option<(PodId, Provider)> {
        let options = PodOptions::default();
        let host = self.grants.service.points(AddressKind::ExternalName).first()?.host.as_ref().ok()?;
        let visibility = match self.requests.directories().next() {
            Some(directory) => self.in_directory(
                directory,
                AddressKind::ExternalName,
                std::slice::from_ref(host),
                true,
                &options,
            )?,
            None => refused(self.refusals().next()?, &options),
        };
        Some(Provider::named(host.to_string(), visibility))
    }

    /// Whether a leaf stays at the pod's address, or at one that leads to all pods.
    fn is_kept(&self, members: &[Member<'_>]) -> bool {
        self.keeps_shared_address
            || members.iter().any(|member| self.kept.contains(&Host::Ip(member.endpoint.ip)))
    }

    /// The refusals that may explain a missing provider whose exports are known.
    fn refusals(&self) -> impl Iterator<Item = &Refusal> {
        self.desired.refusals.iter().filter(|refusal| {
            let is_of_others = matches!(refusal, Refusal::Exports(problem) if !matches!(problem, ExportProblem::OfPod { .. }));
            !refusal.is_warning() && !refusal.only_omits_parameter() && !is_of_others
        })
    }
}

/// A strict pod relies on the bridge alone, so only the rules can intend that it is missing.
fn refused(refusal: &Refusal, options: &PodOptions) -> Visibility {
    let is_invalid = matches!(
        refusal.reason(),
        Reason::UnknownAnnotation | Reason::BadAnnotation | Reason::PortNotFound | Reason::AddressNotFound
    );
    let message = refusal.to_string();
    Visibility::Missing(if is_invalid && options.is_strict() {
        Cause::Invalid(message)
    } else {
        Cause::Refused(message)
    })
}
