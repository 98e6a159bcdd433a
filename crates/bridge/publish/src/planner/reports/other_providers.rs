//! Compares the pods of a Service with the other providers of their names: those that register themselves, and the pods
//! of other Services. The result is only reported. It changes no znode, and no gate waits for it.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::mem::discriminant;
use std::time::Duration;

use zoobridge_model::format::dubbo::ProviderUrl;
use zoobridge_model::format::{Format, Registered, shortened};
use zoobridge_model::owner::Owner;
use zoobridge_model::{Host, RequiredContent, Service, ServiceKey, ZnodePath};

use super::comparisons::Compared;
use crate::exports::{Profile, differences, members, with_pods};
use crate::leaves::{Desired, Leaf};
use crate::planner::Planner;
use crate::refusal::{Difference, ExportProblem, Refusal};
use crate::request::ExportSource;
use crate::store::StoreView;

/// The providers in the directories of a pod that its Service does not publish.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct OtherProviders {
    /// A host counts once, however many names and ports it registers.
    pub count: usize,
    /// The first of those directories.
    pub directory: ZnodePath,
}

/// A directory that a Service shares.
struct SharedDirectory<'p> {
    path: &'p ZnodePath,
    /// What the Service publishes there.
    ours: &'p BTreeSet<Profile>,
    /// The other providers of the same names, versions and groups. Those of other Services have no registration.
    others: Vec<(Option<&'p Registered>, &'p Profile)>,
}

/// A provider registers and unregisters its protocols and its instance one by one.
const SETTLE: Duration = Duration::from_secs(5);
/// The instances that are read for one Service. One that exists is enough, and a host has only a few ports.
const MAX_INSTANCES: usize = 4;

impl Planner {
    /// Adds the lasting differences to the refusals of a plan that the directories have recorded.
    pub(in crate::planner) fn compare_with_others(
        &mut self,
        store: &impl StoreView,
        key: &ServiceKey,
        source: ExportSource,
        desired: &mut Desired,
        now: Duration,
    ) {
        let mut compared = Compared::default();
        let mut found = BTreeSet::new();
        if let Some(service) = store.service(key).filter(|_| self.directories.shared_by(key).next().is_some())
        {
            found = self.compare(store, key, desired, &mut compared);
            found.extend(self.own_znode(store, service, source));
        }
        // One mistake shows in the directory of each interface.
        let mut kinds = HashSet::new();
        found.retain(|difference| kinds.insert(discriminant(difference)));

        for directory in self.reports.with_others.record(key, compared) {
            let users = self.directories.users(&directory);
            self.observed(users.into_iter().filter(|user| user.service() != Some(key)));
        }
        // No time passes in a dry run.
        let delay = SETTLE.min(self.exports.report_after);
        let (lasting, wake) = self.reports.with_others.lasting(key, found, delay, now);
        desired
            .refusals
            .extend(lasting.into_iter().map(ExportProblem::DiffersFromOthers).map(Refusal::Exports));
        desired.review_by(wake);
    }

    /// The other providers in these directories of a Service; `None` without any, or while one is unknown.
    pub(super) fn count_others(
        &self,
        key: &ServiceKey,
        mut directories: BTreeSet<ZnodePath>,
    ) -> Option<OtherProviders> {
        let owner = Owner::Service(key.clone());
        let mut hosts = HashSet::new();
        for directory in &directories {
            hosts.extend(self.directories.foreign(directory)?.into_iter().map(|(one, _)| one.host.clone()));
            if self.directories.users(directory).len() > 1 {
                let of_others =
                    self.ledger.hosts_in(directory).filter(|(_, _, holder)| *holder != Some(&owner));
                hosts.extend(of_others.map(|(_, host, _)| host));
            }
        }
        Some(OtherProviders { count: hosts.len(), directory: directories.pop_first()? })
    }

    fn compare(
        &self,
        store: &impl StoreView,
        key: &ServiceKey,
        desired: &Desired,
        compared: &mut Compared,
    ) -> BTreeSet<Difference> {
        let endpoints = store.slices_of(key).flat_map(|(slice, _)| &slice.endpoints);
        let mut own_hosts: HashSet<_> = endpoints.map(|endpoint| Host::Ip(endpoint.ip)).collect();
        own_hosts.extend(desired.theirs.keys().filter_map(|path| Some(self.roots.endpoint_of(path)?.1)));
        let mut found = BTreeSet::new();
        for path in self.directories.shared_by(key) {
            let pods = self.pods_in(path, desired);
            let ours: BTreeSet<_> = pods.iter().flatten().cloned().collect();
            if ours.is_empty() {
                continue;
            }
            let mut foreign = self.directories.foreign(path).unwrap_or_default();
            foreign.retain(|(registered, _)| registered.ready && !own_hosts.contains(&registered.host));
            let mut by_host = BTreeMap::<_, BTreeSet<_>>::new();
            let mut others = Vec::new();
            for (registered, profile) in foreign {
                let Some(profile) = profile else { continue };
                by_host.entry(&registered.host).or_default().insert(profile);
                others.push((Some(registered), profile));
            }
            let mut providers: BTreeSet<_> = by_host.into_values().collect();
            for user in self.directories.users(path) {
                let other = user.service().filter(|other| *other != key);
                let Some(profiles) = other.and_then(|other| self.reports.with_others.profiles(other, path))
                else {
                    continue;
                };
                providers.insert(profiles.iter().collect());
                others.extend(profiles.iter().map(|profile| (None, profile)));
            }
            found.extend(differences(path, &pods, &providers));

            others.retain(|(_, theirs)| {
                theirs.format == Format::Dubbo && ours.iter().any(|profile| profile.service == theirs.service)
            });
            // While a plan waits, it lacks the mapping.
            if !others.is_empty() && !desired.waits {
                let directory = SharedDirectory { path, ours: &ours, others };
                found.extend(match mapped_application(&directory, desired) {
                    Some((application, instances)) => {
                        self.only_instance(key, &directory, application, instances)
                    }
                    None => self.missing_instance(&directory, &own_hosts, &mut compared.instances),
                });
            }
            compared.profiles.insert(path.clone(), ours);
        }
        found
    }

    /// What each pod has in a directory. Equal pods are one entry.
    fn pods_in(&self, directory: &ZnodePath, desired: &Desired) -> BTreeSet<BTreeSet<Profile>> {
        let mut by_host = BTreeMap::<_, BTreeSet<_>>::new();
        // The pods of one cohort have the same profile.
        let mut known = Vec::<(&ProviderUrl, Profile)>::new();
        for (path, leaf) in desired.leaves_in(directory) {
            let found = match leaf {
                Leaf::Url(url) => {
                    let index =
                        known.iter().position(|(other, _)| other.has_provider_of(url)).unwrap_or_else(|| {
                            known.push((url, Profile::of(&url.export(), path)));
                            known.len() - 1
                        });
                    Some((url.endpoint().host.clone(), known[index].1.clone()))
                }
                _ => Profile::read(&self.roots, path, leaf.data()),
            };
            if let Some((host, profile)) = found {
                by_host.entry(host).or_default().insert(profile);
            }
        }
        by_host.into_values().collect()
    }

    /// Once a Dubbo 3 consumer finds an instance, it stops calling the providers that have none.
    fn only_instance(
        &self,
        key: &ServiceKey,
        directory: &SharedDirectory<'_>,
        application: &str,
        instances: &ZnodePath,
    ) -> Option<Difference> {
        let is_alone = self.directories.foreign(instances).is_some()
            && !self.directories.is_served_by_others(key, instances);
        let has_none = |theirs: &Profile| {
            theirs.application.as_deref() == Some(application) && !theirs.announces_instance
        };
        (is_alone && directory.others.iter().any(|(_, theirs)| has_none(theirs)))
            .then(|| Difference::OnlyInstance(directory.path.clone(), shortened(application).into()))
    }

    /// The reverse of [`Planner::only_instance`]. Adds the znodes that it needs to `wanted`.
    fn missing_instance(
        &self,
        directory: &SharedDirectory<'_>,
        own_hosts: &HashSet<Host>,
        wanted: &mut BTreeSet<ZnodePath>,
    ) -> Option<Difference> {
        let root = self.roots.0.get(&Format::Dubbo3)?;
        // The instances of another application that has the same interface are no reason to publish one for this.
        let is_ours =
            |name: &&str| directory.ours.iter().any(|ours| ours.application.as_deref() == Some(*name));
        let others = directory.others.iter().filter_map(|(_, theirs)| theirs.application.as_deref());
        let applications: BTreeSet<_> = others.filter(is_ours).collect();
        let mut found = None;
        for application in applications {
            let Ok(instances) = root.child(application) else { continue };
            let published = Vec::from_iter(self.ledger.hosts_in(&instances).map(|(_, host, _)| host));
            // Another Service may publish the instances of the same pods.
            if published.iter().any(|host| own_hosts.contains(host)) {
                return None;
            }
            let mut has_instances = !published.is_empty();
            for (registered, theirs) in &directory.others {
                let Some(Registered { host, port, .. }) = registered else { continue };
                let Ok(path) = instances.child(&format!("{host}:{port}")) else { continue };
                let is_candidate = theirs.is_dubbo3 && theirs.application.as_deref() == Some(application);
                if is_candidate && (wanted.len() < MAX_INSTANCES || wanted.contains(&path)) {
                    has_instances |= self.reports.with_others.has_instance(&path);
                    wanted.insert(path);
                }
            }
            found = found.or(has_instances.then_some(application));
        }
        found.map(|application| {
            Difference::MissingInstance(directory.path.clone(), shortened(application).into())
        })
    }

    /// A strict pod, ready or not, that is also a foreign instance in a directory of its Service.
    fn own_znode(
        &self,
        store: &impl StoreView,
        service: &Service,
        source: ExportSource,
    ) -> Option<Difference> {
        let key = &service.key;
        let mut foreign = BTreeMap::<_, Vec<_>>::new();
        for directory in self.directories.shared_by(key) {
            for (registered, _) in self.directories.foreign(directory).unwrap_or_default() {
                let Some(ip) = registered.host.ip() else { continue };
                foreign.entry(ip).or_default().push((directory, registered.port));
            }
        }
        let slices = Vec::from_iter(store.slices_of(key).map(|(slice, _)| slice));
        let mut found = BTreeSet::new();
        // The address of a terminating pod may already be that of a pod that registers itself.
        for member in members(&with_pods(store, key, &slices)) {
            let is_strict = store.pod_options(member.id()).is_some_and(|options| options.is_strict());
            if !is_strict || member.endpoint.conditions.terminating {
                continue;
            }
            let staged = self.exports.tracker.staged_endpoint(key, &member);
            let ip = staged.as_ref().map_or(member.endpoint.ip, |(ip, _)| *ip);
            // Pods in the network of their node share its address, but no port.
            let has_port = |port: u16| match &staged {
                Some((_, ports)) => ports.contains(&port),
                None => source == ExportSource::Pod && member.service_port(service, port).is_some(),
            };
            let own = foreign.get(&ip).into_iter().flatten().filter(|(_, port)| has_port(*port));
            found.extend(own.map(|&(directory, _)| Difference::OwnZnode(directory.clone(), ip)));
        }
        found.pop_first()
    }
}

/// The application as which the plan publishes the interface of a directory, and the directory of its instances.
fn mapped_application<'d>(
    directory: &SharedDirectory<'_>,
    desired: &'d Desired,
) -> Option<(&'d str, &'d ZnodePath)> {
    let [interface, ..] = Format::Dubbo.identity(&directory.ours.first()?.service);
    desired.shared_znodes.iter().find_map(|znode| match &znode.holds {
        RequiredContent::Item { item, leaves } if znode.path.name() == interface => {
            Some((item.as_str(), leaves))
        }
        _ => None,
    })
}
