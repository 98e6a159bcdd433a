//! The state of the directories in which the bridge publishes: their foreign instances, and the format that our own
//! Services use in each. A pure value that complements the ledger.
//!
//! ```text
//!   list of a directory ────────listed──┐
//!   events of foreign znodes ──noticed──┴─▶ pending reads ──(seen)──▶ others ──▶ Services to plan again
//! ```
//!
//! *Foreign instances.* When a foreign znode is created or changed, the bridge reads it. If the znode changes during
//! the read, the result is discarded and the read repeated. The recursive watch that each directory has anyway reports
//! all changes.
//!
//! *Formats.* Instances of Curator, Spring Cloud and Dubbo 3 can be below the same root, and readers of one format fail
//! on the payload of another. The first Service with a leaf decides the format of its directory, for as long as any
//! Service wants that format there. After a failover this is the Service that already has leaves there. Until it is
//! known, no Service with another format is published.

mod operator_rules;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use litemap::LiteMap;
use zoobridge_model::format::dubbo::consumers::{Consumers, providers_beside};
use zoobridge_model::format::ramp::Ramp;
use zoobridge_model::format::weighting::{MARK, Weighting};
use zoobridge_model::format::{Format, Registered, providers_directory, without_query};
use zoobridge_model::owner::Owner;
use zoobridge_model::{RequiredContent, ServiceKey, ZnodePath};

use crate::exports::Profile;
use crate::leaves::{Desired, DirectoryState, FilledAs, Others, Provider};
use crate::ledger::{ForeignZnode, ReadResult};
use crate::roots::Roots;
use operator_rules::{Concerned, OperatorRules};

/// All directories in which our Services are published.
#[derive(Debug, Default)]
pub(crate) struct Directories {
    roots: Roots,
    /// The directories that any Service has wanted since this process became the leader. They stay watched, so they
    /// stay in this map.
    directories: BTreeMap<ZnodePath, WantedDirectory>,
    /// The directories that each Service wants. Services that want none are left out.
    wanted: BTreeMap<ServiceKey, Box<[ZnodePath]>>,
    /// The Services whose last plan has omitted leaves until more is known about a directory.
    waiting: BTreeSet<ServiceKey>,
    /// Whether each Service of the initial list has been planned.
    all_planned: bool,
    /// Znodes whose read is queued or in flight.
    pending_reads: BTreeMap<ZnodePath, ReadState>,
    queued: BTreeSet<ZnodePath>,
    /// Services to plan again.
    due: BTreeSet<ServiceKey>,
    /// The directories in which another bridge has changed a share, or a provider may have been replaced. Their Services are
    /// due once all of that change is read.
    reweighted: BTreeSet<ZnodePath>,
    /// Directories to relist.
    unlisted: BTreeSet<ZnodePath>,
    operator_rules: OperatorRules,
    /// Counts the changes of those rules.
    pub(crate) rule_changes: u64,
}

#[derive(Debug, Default)]
struct WantedDirectory {
    /// The Services that want this directory.
    users: LiteMap<ServiceKey, User>,
    /// The format of the first Service that had a leaf here.
    format: Option<Format>,
    /// Whether one of our Services has been published here, and some Service has wanted the directory ever
    /// since.
    was_published: bool,
    /// Whether the directory was listed and each znode in it was read.
    is_known: bool,
    /// Znodes from the list that have not been read. `None` before the initial list, and once everything is known.
    unseen: Option<BTreeSet<ZnodePath>>,
    /// The consumers that this interface has had since they were listed. Only shares watch those.
    consumers: Consumers,
    others: Others,
    /// What callers need of those of the `others` that are Dubbo, Curator or Spring Cloud providers.
    profiles: BTreeMap<ZnodePath, Profile>,
    /// Those that differ from the default; see [`Weighting::of_foreign_instance`].
    weightings: BTreeMap<ZnodePath, Weighting>,
    /// The warm-up of each Dubbo 3 instance. That of a URL is in its name.
    ramps: BTreeMap<ZnodePath, Ramp>,
    /// The new names of deleted Dubbo providers, until they are read. Without them a renamed provider would seem to be gone
    /// for a moment, and two bridges with shares would reweight each other for ever.
    renamed: BTreeMap<ZnodePath, Option<Registered>>,
}

#[derive(Debug)]
struct User {
    /// Its format, if Services of other formats may use the directory too.
    format: Option<Format>,
    /// Whether it has a ready endpoint there.
    is_serving: bool,
}

/// The read state of a znode that may be foreign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ReadState {
    Queued,
    InFlight,
    /// The znode changed during the read.
    Void,
}

/// The maximum number of foreign instances that are cached for one directory. Consumers read lists of at most 1 MiB.
const MAX_FOREIGN_INSTANCES: usize = 10_000;
/// The maximum number of pending reads.
const MAX_PENDING_READS: usize = 100_000;

impl Directories {
    pub(crate) fn new(roots: Roots) -> Self {
        Directories { roots, ..Directories::default() }
    }

    /// The state of a directory, as input to a Service's plan. `has_ours` says whether we have a leaf there now.
    pub(crate) fn directory_state(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
        has_ours: bool,
    ) -> DirectoryState<'_> {
        let known = self.directories.get(directory);
        let filled = match known.and_then(|known| known.format) {
            Some(format) if known.is_some_and(|known| known.is_wanted_by_another_than(key, format)) => {
                FilledAs::Only(format)
            }
            None if has_ours && !self.all_planned => FilledAs::NotKnown,
            Some(_) | None => FilledAs::Any,
        };
        DirectoryState {
            was_published: has_ours || known.is_some_and(|known| known.was_published),
            others: known.filter(|known| known.is_known).map(|known| &known.others),
            filled,
        }
    }

    /// The Services that want a directory.
    pub(crate) fn users(&self, directory: &ZnodePath) -> Vec<Owner> {
        let users = self.directories.get(directory).into_iter().flat_map(|directory| directory.users.keys());
        users.cloned().map(Owner::Service).collect()
    }

    /// The Services in the directories that a Service wanted in its last plan or wants now, and itself.
    pub(crate) fn peers(&self, key: &ServiceKey, desired: &Desired) -> BTreeSet<ServiceKey> {
        let requested = desired.shared_znodes.iter().map(|shared_znode| &shared_znode.path);
        let paths = self.wanted.get(key).into_iter().flatten().chain(requested);
        let directories = paths.filter_map(|path| self.directories.get(path));
        directories.flat_map(|directory| directory.users.keys()).chain([key]).cloned().collect()
    }

    /// Whether a directory has foreign instances, or ready endpoints of another Service than this one. Pods at 0 % do
    /// not count.
    pub(crate) fn is_served_by_others(&self, key: &ServiceKey, directory: &ZnodePath) -> bool {
        self.directories.get(directory).is_some_and(|directory| {
            let wants_calls = |path: &ZnodePath| {
                let is_marked_url = path.name().contains(MARK);
                let weighting = if is_marked_url {
                    Some(Weighting::read(path.name(), &[]))
                } else {
                    directory.weightings.get(path).copied()
                };
                weighting.is_none_or(|weighting| weighting.mark != Some(0))
            };
            directory.others.and_more
                || directory.others.instances.keys().any(wants_calls)
                || directory.users.iter().any(|(other, user)| other != key && user.is_serving)
        })
    }

    /// Whether the last plan of a Service has ready endpoints in a directory. Pods at 0 % do not count.
    pub(crate) fn is_serving(&self, key: &ServiceKey, directory: &ZnodePath) -> bool {
        self.directories
            .get(directory)
            .and_then(|known| known.users.get(key))
            .is_some_and(|user| user.is_serving)
    }

    /// The directories of a Service that have foreign instances, or that other Services want too.
    pub(crate) fn shared_by(&self, key: &ServiceKey) -> impl Iterator<Item = &ZnodePath> + use<'_> {
        self.wanted.get(key).into_iter().flatten().filter(|path| {
            let directory = self.directories.get(*path);
            directory.is_some_and(|directory| !directory.others.is_empty() || directory.users.len() > 1)
        })
    }

    /// The readable foreign instances in a directory; `None` while they are unknown.
    pub(crate) fn foreign(&self, path: &ZnodePath) -> Option<Vec<(&Registered, Option<&Profile>)>> {
        let directory = self.directories.get(path).filter(|directory| directory.is_known)?;
        let instances = directory.others.instances.iter();
        Some(
            instances.filter_map(|(path, one)| Some((one.as_ref()?, directory.profiles.get(path)))).collect(),
        )
    }

    /// Like [`Directories::foreign`], with their weights.
    pub(crate) fn providers(&self, path: &ZnodePath) -> Option<Vec<Provider>> {
        let directory = self.directories.get(path).filter(|directory| directory.is_known)?;
        let provider = |(path, registered): (&ZnodePath, &Option<Registered>)| {
            let registered = registered.clone()?;
            let weighting = match directory.weightings.get(path) {
                Some(weighting) => *weighting,
                None if self.is_url(path) && directory.renamed.contains_key(path) => {
                    Weighting::read(path.name(), &[])
                }
                None if self.is_url(path) => Weighting::default(),
                None => Weighting { is_disabled: !registered.ready, ..Weighting::default() },
            };
            let ramp = directory.ramps.get(path).copied().or_else(|| Ramp::of_url(path.name()));
            Some(Provider { is_foreign: true, ..Provider::new(path, registered, weighting, ramp) })
        };
        Some(directory.others.instances.iter().chain(&directory.renamed).filter_map(provider).collect())
    }

    pub(crate) fn consumers(&self, path: &ZnodePath) -> Consumers {
        self.directories.get(path).map(|directory| directory.consumers).unwrap_or_default()
    }

    /// ZooKeeper has refused a request for this znode.
    pub(crate) fn refused(&mut self, path: &ZnodePath) {
        if OperatorRules::is_directory(path.as_str()) {
            let concerned = self.operator_rules.refused(path);
            self.queue_concerned(concerned);
        }
    }

    /// Events may have been lost. All directories are listed again.
    pub(crate) fn gap(&mut self) {
        self.operator_rules.gap();
    }

    /// Whether only a part of a change of the other providers may be known. All Services of the directory are due afterwards.
    pub(crate) fn is_being_reweighted(&self, directory: &ZnodePath) -> bool {
        self.reweighted.contains(directory)
    }

    /// The Services that want a directory, except this one.
    pub(crate) fn other_users(
        &self,
        key: &ServiceKey,
        directory: &ZnodePath,
    ) -> impl Iterator<Item = &ServiceKey> {
        let users = self.directories.get(directory).into_iter().flat_map(|directory| directory.users.keys());
        users.filter(move |other| *other != key)
    }

    /// Plans a Service again when one of its directories becomes known, even if that is empty.
    pub(crate) fn await_lists(&mut self, key: &ServiceKey) {
        self.waiting.insert(key.clone());
    }

    /// Records what a Service wants now, and the directories in which it has ready endpoints.
    pub(crate) fn planned(&mut self, key: &ServiceKey, desired: &Desired, serving: &BTreeSet<ZnodePath>) {
        if desired.waits {
            self.waiting.insert(key.clone())
        } else {
            self.waiting.remove(key)
        };
        let directories = desired
            .shared_znodes
            .iter()
            .filter(|shared_znode| shared_znode.holds == RequiredContent::Anything);
        let now: BTreeSet<_> = directories.map(|shared_znode| shared_znode.path.clone()).collect();
        for path in &now {
            let directory = self.directories.entry(path.clone()).or_default();
            if directory.users.is_empty() {
                // Most directories have one user.
                directory.users = LiteMap::with_capacity(1);
            }
            let user =
                User { format: desired.formats.get(path).copied(), is_serving: serving.contains(path) };
            self.due.extend(directory.set_user(key, Some(user)));
        }
        let before = BTreeSet::from_iter(self.wanted.remove(key).unwrap_or_default());
        for path in before.difference(&now) {
            if let Some(directory) = self.directories.get_mut(path) {
                self.due.extend(directory.set_user(key, None));
                directory.was_published &= !directory.users.is_empty();
            }
        }
        // The Service may no longer want a directory, or may want it in another format.
        before.union(&now).for_each(|path| self.settle_format(path));
        let mut last = "";
        for path in desired.leaves.keys() {
            if let Some(parent) = path.parent_str()
                && std::mem::replace(&mut last, parent) != parent
                && let Some(directory) = self.directories.get_mut(parent)
            {
                directory.was_published = true;
                if directory.format.is_none()
                    && let Some(User { format: Some(format), .. }) = directory.users.get(key)
                {
                    directory.format = Some(*format);
                    self.due.extend(directory.users.keys().filter(|user| *user != key).cloned());
                }
            }
        }
        if !now.is_empty() {
            self.wanted.insert(key.clone(), now.into_iter().collect());
        }
    }

    /// Each Service of the initial list has been planned, so directories without a leaf of ours are free for any
    /// format. Returns whether this is new.
    pub(crate) fn all_planned(&mut self) -> bool {
        if std::mem::replace(&mut self.all_planned, true) {
            return false;
        }
        let open = self.directories.values().filter(|directory| directory.format.is_none());
        let users = open.flat_map(|directory| &directory.users).filter(|(_, user)| user.format.is_some());
        self.due.extend(users.map(|(user, _)| user.clone()));
        true
    }

    /// Processes the children of a directory. `is_ours` says which znodes are certainly ours.
    pub(crate) fn listed(
        &mut self,
        path: &ZnodePath,
        names: &[String],
        is_ours: impl Fn(&ZnodePath) -> bool,
    ) {
        if OperatorRules::is_directory(path.as_str()) {
            let (outdated, concerned) = self.operator_rules.listed(path, names);
            outdated.into_iter().for_each(|rule| self.read_again(rule));
            self.queue_concerned(concerned);
        }
        self.note_consumers(path.as_str(), |_| {
            names.iter().fold(Consumers::default(), |all, url| all.with(url))
        });
        let Some(directory) = self.directories.get_mut(path) else { return };
        directory.others.and_more = names.len() > MAX_FOREIGN_INSTANCES;
        // ZooKeeper sends only valid names.
        let listed = names.iter().take(MAX_FOREIGN_INSTANCES).filter_map(|name| path.child(name).ok());
        let mut foreign: BTreeSet<_> = listed.filter(|path| !is_ours(path)).collect();
        // Earlier instances and znodes with pending reads may be gone by now. Read them again, since their events may
        // have been lost.
        foreign.extend(directory.others.instances.keys().cloned());
        foreign.extend(reads_in(&self.pending_reads, path).cloned());
        directory.unseen = Some(foreign.clone());
        foreign.into_iter().for_each(|path| self.mark_dirty(path));
        self.mark_known(path);
    }

    /// A znode that may be foreign was created or changed.
    pub(crate) fn noticed(&mut self, path: &str) {
        if let Some(path) = self.in_a_directory(path) {
            self.mark_dirty(path);
        } else if OperatorRules::is_operator_rule(path)
            && let Ok(rule) = ZnodePath::new(path)
        {
            self.read_again(rule);
        } else if let Some((parent, url)) = path.rsplit_once('/') {
            self.note_consumers(parent, |known| known.with(url));
        }
    }

    /// A znode was deleted.
    pub(crate) fn deleted(&mut self, path: &str) {
        let Some(path) = self.in_a_directory(path) else { return self.noticed(path) };
        // A read that is queued or in flight will detect the deletion.
        if self.pending_reads.contains_key(&path) || self.may_be_created_again(&path) {
            self.read_again(path);
        } else {
            self.settle(&path, None, None, None, None);
        }
    }

    /// Takes up to `limit` znodes to read. Each is returned once until its result is reported with
    /// [`Directories::seen`] or [`Directories::queue_reread`].
    pub(crate) fn take_pending_reads(&mut self, limit: usize) -> Vec<ZnodePath> {
        let mut taken = Vec::new();
        while taken.len() < limit
            && let Some(path) = self.queued.pop_first()
        {
            self.pending_reads.insert(path.clone(), ReadState::InFlight);
            taken.push(path);
        }
        taken
    }

    /// Queues a znode for another read.
    pub(crate) fn queue_reread(&mut self, path: ZnodePath) {
        self.pending_reads.insert(path.clone(), ReadState::Queued);
        self.queued.insert(path);
    }

    pub(crate) fn seen(&mut self, path: ZnodePath, result: &ReadResult) {
        match (self.pending_reads.get(&path).copied(), result) {
            (Some(ReadState::InFlight), ReadResult::Failed) | (Some(ReadState::Void), _) => {
                return self.queue_reread(path);
            }
            (Some(ReadState::InFlight), _) => drop(self.pending_reads.remove(&path)),
            (Some(ReadState::Queued) | None, _) => return,
        }
        if OperatorRules::is_operator_rule(path.as_str()) {
            let data = match result {
                ReadResult::Theirs(ForeignZnode { data, .. }) => Some(&data[..]),
                ReadResult::Absent | ReadResult::Ours(_) | ReadResult::Failed => None,
            };
            let concerned = self.operator_rules.seen(&path, data);
            self.queue_concerned(concerned);
        }
        let mut ramp = None;
        let mut profile = None;
        let mut weighting = None;
        let instance = match result {
            ReadResult::Theirs(ForeignZnode { was_ours: false, is_ephemeral, data, .. }) => {
                let registered = self.roots.registered(&path, data);
                if registered.is_some() {
                    profile = Profile::read(&self.roots, &path, data).map(|(_, profile)| profile);
                    ramp = Ramp::of_instance(data);
                    // An ordinary instance needs no entry.
                    let is_ready = registered.as_ref().is_some_and(|registered| registered.ready);
                    weighting = Weighting::of_foreign_instance(data)
                        .filter(|read| !is_ready || *read != Weighting::default());
                    // Each plan of a share needs it, and a URL is slow to parse.
                    let of_url = || self.is_url(&path).then(|| Weighting::read(path.name(), &[]));
                    weighting = weighting.or_else(|| of_url().filter(|read| *read != Weighting::default()));
                }
                // A directory or a lock that another client keeps here is not an instance.
                (*is_ephemeral || registered.is_some()).then_some(registered)
            }
            ReadResult::Theirs(_) | ReadResult::Absent | ReadResult::Ours(_) | ReadResult::Failed => None,
        };
        self.settle(&path, instance, profile, weighting, ramp);
        let Some(parent) = path.parent() else { return };
        if let Some(unseen) =
            self.directories.get_mut(&parent).and_then(|directory| directory.unseen.as_mut())
        {
            unseen.remove(&path);
            self.mark_known(&parent);
        }
    }

    /// Takes the Services to plan again.
    pub(crate) fn take_due(&mut self) -> BTreeSet<ServiceKey> {
        let is_read = |path: &ZnodePath| reads_in(&self.pending_reads, path).next().is_none();
        for path in self.reweighted.extract_if(.., is_read) {
            self.due.extend(
                self.directories.get(&path).into_iter().flat_map(|known| known.users.keys().cloned()),
            );
        }
        std::mem::take(&mut self.due)
    }

    /// Takes the directories to relist.
    pub(crate) fn take_unlisted(&mut self) -> BTreeSet<ZnodePath> {
        std::mem::take(&mut self.unlisted)
    }

    /// The number of znodes whose read is queued or in flight.
    pub(crate) fn pending(&self) -> usize {
        self.pending_reads.len()
    }

    fn is_url(&self, path: &ZnodePath) -> bool {
        self.roots.format_of(path) == Some(Format::Dubbo)
    }

    /// Another bridge gives an instance its first share, or another one, by deleting and creating it. So only a read shows
    /// that it is gone.
    fn may_be_created_again(&self, path: &ZnodePath) -> bool {
        let directory = path.parent_str().and_then(|parent| self.directories.get(parent));
        directory.is_some_and(|directory| directory.others.instances.contains_key(path))
            && self.roots.is_instance(path)
    }

    /// Does nothing unless `path` is the directory of an interface's consumers.
    fn note_consumers(&mut self, path: &str, update: impl FnOnce(Consumers) -> Consumers) {
        let Some(directory) = providers_beside(path).and_then(|path| self.directories.get_mut(&*path)) else {
            return;
        };
        let before = directory.consumers;
        directory.consumers = update(before);
        // Only dubbo-go changes the znodes that are listed already.
        if directory.consumers.include_dubbo_go() != before.include_dubbo_go() {
            self.due.extend(directory.users.keys().cloned());
        }
    }

    fn read_again(&mut self, path: ZnodePath) {
        match self.pending_reads.get_mut(&path) {
            Some(state @ ReadState::InFlight) => *state = ReadState::Void,
            Some(ReadState::Queued | ReadState::Void) => {}
            None => self.queue_reread(path),
        }
    }

    fn queue_concerned(&mut self, concerned: impl IntoIterator<Item = Concerned>) {
        for concerned in concerned {
            self.rule_changes += 1;
            match concerned {
                Concerned::Waiting => self.due.extend(self.waiting.iter().cloned()),
                Concerned::All => self.due.extend(self.wanted.keys().cloned()),
                Concerned::Interface(interface) => {
                    // A share of instances also wants the directories of their interfaces.
                    let root = self.roots.0.get(&Format::Dubbo);
                    let path = root.and_then(|root| providers_directory(root, &interface).ok());
                    let directory = path.and_then(|path| self.directories.get(&path));
                    self.due.extend(directory.into_iter().flat_map(|known| known.users.keys().cloned()));
                }
            }
        }
    }

    fn in_a_directory(&self, path: &str) -> Option<ZnodePath> {
        let (parent, _) = path.rsplit_once('/')?;
        self.directories.get(parent)?;
        ZnodePath::new(path).ok()
    }

    fn mark_dirty(&mut self, path: ZnodePath) {
        let is_full = self.pending_reads.len() >= MAX_PENDING_READS;
        let Some(directory) = path.parent().and_then(|parent| self.directories.get_mut(&parent)) else {
            return;
        };
        match self.pending_reads.get(&path).copied() {
            Some(ReadState::InFlight) => drop(self.pending_reads.insert(path, ReadState::Void)),
            Some(ReadState::Queued | ReadState::Void) => {}
            None if is_full || directory.others.instances.len() >= MAX_FOREIGN_INSTANCES => {
                if !directory.others.instances.contains_key(&path) {
                    directory.others.and_more = true;
                }
                if let Some(unseen) = &mut directory.unseen {
                    unseen.remove(&path);
                }
            }
            None => self.queue_reread(path),
        }
    }

    /// Records whether a znode is a foreign instance.
    fn settle(
        &mut self,
        path: &ZnodePath,
        instance: Option<Option<Registered>>,
        profile: Option<Profile>,
        weighting: Option<Weighting>,
        ramp: Option<Ramp>,
    ) {
        let Some(parent) = path.parent() else { return };
        let Some(directory) = self.directories.get_mut(&parent) else { return };
        let instances = &mut directory.others.instances;
        let unread = directory.renamed.remove(path);
        let gets_no_calls = match &instance {
            Some(Some(registered)) => !registered.ready || weighting.is_some_and(|read| !read.is_callable()),
            Some(None) => false,
            None => true,
        };
        let is_news = match instance {
            Some(registered) => {
                instances.insert(path.clone(), registered.clone()).is_none_or(|before| before != registered)
            }
            None => {
                let removed = instances.remove(path).or(unread);
                if let Some(Some(old)) = &removed {
                    let location = without_query(path.as_str());
                    let following =
                        self.pending_reads.range::<str, _>((Bound::Included(location), Bound::Unbounded));
                    for (new, _) in following.take_while(|(new, _)| new.as_str().starts_with(location)) {
                        let registered =
                            self.roots.registered(new, &[]).filter(|new| new.service == old.service);
                        if registered.is_some() && !instances.contains_key(new) {
                            directory.renamed.insert(new.clone(), registered);
                        }
                    }
                }
                removed.is_some()
            }
        };
        let has_new_profile = directory.profiles.remove(path) != profile;
        directory.profiles.extend(profile.map(|profile| (path.clone(), profile)));
        let old_weighting = directory.weightings.remove(path);
        let has_new_weighting = old_weighting != weighting;
        directory.weightings.extend(weighting.map(|weighting| (path.clone(), weighting)));
        let has_new_ramp = directory.ramps.remove(path) != ramp;
        directory.ramps.extend(ramp.map(|ramp| (path.clone(), ramp)));
        if !is_news && !has_new_profile && !has_new_weighting && !has_new_ramp {
            return;
        }
        // A part of another Service's marks would seem to be a smaller share.
        if path.name().contains(MARK) || old_weighting.iter().chain(&weighting).any(|one| one.mark.is_some())
        {
            self.reweighted.insert(parent.clone());
        } else {
            // Its successor may be among the unread znodes. Pods at 0 % would take over beside that one.
            if gets_no_calls && reads_in(&self.pending_reads, &parent).next().is_some() {
                self.reweighted.insert(parent.clone());
            }
            self.due.extend(directory.users.keys().cloned());
        }
        if directory.others.and_more && directory.others.instances.len() < MAX_FOREIGN_INSTANCES / 2 {
            self.unlisted.insert(parent);
        }
    }

    /// If no Service wants the directory in its present format any more, the next Service with a leaf
    /// decides.
    fn settle_format(&mut self, path: &ZnodePath) {
        let Some(directory) = self.directories.get_mut(path) else { return };
        if directory.format.is_some() && !directory.users.values().any(|user| user.format == directory.format)
        {
            directory.format = None;
            self.due.extend(directory.users.keys().cloned());
        }
    }

    /// Marks the directory as known once everything in it has been read.
    fn mark_known(&mut self, path: &ZnodePath) {
        let Some(directory) = self.directories.get_mut(path) else { return };
        if directory.unseen.as_ref().is_some_and(BTreeSet::is_empty) {
            directory.unseen = None;
            if !std::mem::replace(&mut directory.is_known, true) {
                // A plan that did not wait has assumed that there are no foreign instances.
                let is_affected =
                    |user: &&ServiceKey| !directory.others.is_empty() || self.waiting.contains(*user);
                self.due.extend(directory.users.keys().filter(is_affected).cloned());
            }
        }
    }
}

/// The children of a directory whose reads are pending.
fn reads_in<'r>(
    reads: &'r BTreeMap<ZnodePath, ReadState>,
    directory: &'r ZnodePath,
) -> impl Iterator<Item = &'r ZnodePath> {
    let prefix = format!("{directory}/");
    let below = reads.range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
    let below = below.map(|(path, _)| path).take_while(move |path| path.as_str().starts_with(&prefix));
    below.filter(move |path| path.parent().as_ref() == Some(directory))
}

impl WantedDirectory {
    fn is_wanted_by_another_than(&self, key: &ServiceKey, format: Format) -> bool {
        self.users.iter().any(|(other, user)| other != key && user.format == Some(format))
    }

    /// Adds, replaces or removes a user. If the directory gets its first ready endpoint or loses its last one, returns
    /// the other users, which may keep unready endpoints only while it has none.
    fn set_user(&mut self, key: &ServiceKey, user: Option<User>) -> Vec<ServiceKey> {
        let is_served = |directory: &Self| directory.users.values().any(|user| user.is_serving);
        let was_served = is_served(self);
        match user {
            Some(user) => self.users.insert(key.clone(), user),
            None => self.users.remove(key),
        };
        if is_served(self) == was_served {
            return Vec::new();
        }
        self.users.keys().filter(|other| *other != key).cloned().collect()
    }
}
