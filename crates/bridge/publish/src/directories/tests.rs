//! Tests the cache of foreign znodes when events and read results arrive in random order.

use std::collections::VecDeque;

use proptest::prelude::*;
use zk_wire::ids::{SessionId, Zxid};
use zoobridge_model::SharedZnode;
use zoobridge_model::format::Format;

use super::*;
use crate::leaves::Leaf;
use crate::ledger::Owned;

const OURS: ReadResult = ReadResult::Ours(Owned {
    session: SessionId(1),
    czxid: Zxid(1),
    version: 0,
    fingerprint: None,
    first_ready_ms: None,
    portion: None,
});

fn path(text: &str) -> ZnodePath {
    ZnodePath::new(text).unwrap()
}

fn directory() -> ZnodePath {
    path("/services/orders")
}

fn child(last: u8) -> ZnodePath {
    directory().child(&format!("n{last}")).unwrap()
}

fn roots() -> Roots {
    Roots(Format::BUILT_IN.map(|format| (format, path(format.default_root()))).into())
}

fn key() -> ServiceKey {
    ServiceKey::new("shop", "orders")
}

fn wanted() -> Desired {
    Desired { shared_znodes: [SharedZnode::directory(directory())].into(), ..Desired::default() }
}

fn directories() -> Directories {
    let mut directories = Directories::new(roots());
    directories.planned(&key(), &wanted(), &BTreeSet::new());
    directories
}

fn instance(port: u16) -> ReadResult {
    let data = format!("{{\"name\":\"orders\",\"address\":\"10.0.0.1\",\"port\":{port}}}");
    ReadResult::Theirs(ForeignZnode { is_ephemeral: true, data: data.into(), ..ForeignZnode::default() })
}

fn names(lasts: &[u8]) -> Vec<String> {
    lasts.iter().map(|&last| child(last).name().to_owned()).collect()
}

fn answer_reads(directories: &mut Directories, answer: &ReadResult) -> Vec<ZnodePath> {
    let pending_reads = directories.take_pending_reads(100);
    pending_reads.iter().for_each(|path| directories.seen(path.clone(), answer));
    pending_reads
}

fn others(directories: &Directories) -> Option<Vec<ZnodePath>> {
    directories
        .directory_state(&key(), &directory(), false)
        .others
        .map(|others| others.instances.keys().cloned().collect())
}

#[test]
fn a_directory_is_known_once_all_its_znodes_were_read() {
    let mut directories = directories();
    assert_eq!(others(&directories), None);
    directories.listed(&directory(), &names(&[1, 2, 3]), |path| *path == child(1));
    assert_eq!((others(&directories), directories.take_due().len()), (None, 0));
    assert_eq!(directories.take_pending_reads(1), [child(2)]);
    directories.seen(child(2), &instance(80));
    assert_eq!(others(&directories), None);
    assert_eq!(answer_reads(&mut directories, &OURS), [child(3)]);
    assert_eq!(others(&directories), Some(vec![child(2)]));
    assert_eq!(directories.take_due(), [key()].into());
}

#[test]
fn shares_wait_for_an_unread_znode_once_a_provider_has_left() {
    let mut directories = directories();
    directories.listed(&directory(), &names(&[1]), |_| false);
    answer_reads(&mut directories, &instance(80));
    directories.deleted(child(1).as_str());
    directories.noticed(child(2).as_str());
    // The deletion of an instance is confirmed by a read, whose answer comes first.
    for path in directories.take_pending_reads(100) {
        assert_eq!(directories.is_being_reweighted(&directory()), path == child(2));
        let answer = if path == child(1) { ReadResult::Absent } else { instance(81) };
        directories.seen(path, &answer);
        assert_eq!(directories.take_due(), [key()].into());
    }
    assert!(!directories.is_being_reweighted(&directory()));
    assert_eq!(others(&directories), Some(vec![child(2)]));
}

#[test]
fn shares_wait_for_an_unread_znode_once_a_provider_is_disabled() {
    let mut directories = directories();
    directories.listed(&directory(), &names(&[1]), |_| false);
    answer_reads(&mut directories, &instance(80));
    directories.noticed(child(1).as_str());
    directories.noticed(child(2).as_str());
    directories.take_pending_reads(100);
    let data = r#"{"name":"orders","address":"10.0.0.1","port":80,"enabled":false}"#.to_owned();
    let disabled = ForeignZnode { is_ephemeral: true, data: data.into(), ..ForeignZnode::default() };
    directories.seen(child(1), &ReadResult::Theirs(disabled));
    directories.take_due();
    assert!(directories.is_being_reweighted(&directory()));
    directories.seen(child(2), &instance(81));
    assert_eq!(directories.take_due(), [key()].into());
    assert!(!directories.is_being_reweighted(&directory()));
}

#[test]
fn an_empty_directory_is_known_at_once_and_only_services_that_wait_are_planned_again() {
    let mut directories = directories();
    directories.planned(&key(), &Desired { waits: true, ..wanted() }, &BTreeSet::new());
    directories.planned(&named("published"), &wanted(), &BTreeSet::new());
    directories.listed(&directory(), &[], |_| false);
    assert_eq!(others(&directories), Some(vec![]));
    assert_eq!((directories.take_due(), directories.pending()), ([key()].into(), 0));
}

#[test]
fn unreadable_ephemerals_count_as_instances() {
    let foreign = |is_ephemeral, data: &'static str| {
        ReadResult::Theirs(ForeignZnode { is_ephemeral, data: data.into(), ..ForeignZnode::default() })
    };
    for (answer, counts) in [
        (foreign(false, ""), false),
        (foreign(false, "{\"address\":\"10.0.0.1\",\"port\":1}"), true),
        (foreign(true, "by name"), true),
        (OURS, false),
        (ReadResult::Absent, false),
    ] {
        let mut directories = directories();
        directories.listed(&directory(), &names(&[1]), |_| false);
        answer_reads(&mut directories, &answer);
        assert_eq!(others(&directories).unwrap().len(), usize::from(counts), "{answer:?}");
    }
}

#[test]
fn only_changes_lead_to_a_new_plan() {
    let mut directories = directories();
    directories.listed(&directory(), &[], |_| false);
    directories.take_due();
    for (port, is_news) in [(80, true), (80, false), (81, true)] {
        directories.noticed(child(1).as_str());
        answer_reads(&mut directories, &instance(port));
        assert_eq!(!directories.take_due().is_empty(), is_news);
    }
    directories.noticed("/services/others/x");
    assert_eq!(directories.pending(), 0, "not in a directory of ours");
    directories.deleted(child(1).as_str());
    answer_reads(&mut directories, &ReadResult::Absent);
    assert_eq!((directories.take_due().len(), others(&directories)), (1, Some(vec![])));
}

#[test]
fn an_instance_that_another_bridge_deletes_and_creates_in_one_transaction_never_seems_gone() {
    let mut directories = directories();
    directories.listed(&directory(), &names(&[1]), |_| false);
    answer_reads(&mut directories, &instance(80));
    directories.take_due();
    // One-time watches report the deletion long before the creation.
    directories.deleted(child(1).as_str());
    assert_eq!((directories.take_due().len(), others(&directories)), (0, Some(vec![child(1)])));
    assert_eq!(answer_reads(&mut directories, &instance(80)), [child(1)]);
    assert_eq!((directories.take_due().len(), others(&directories)), (0, Some(vec![child(1)])));
}

#[test]
fn a_directory_is_held_from_its_first_leaf_until_no_service_wants_it() {
    let mut directories = directories();
    let was_published =
        |directories: &Directories| directories.directory_state(&key(), &directory(), false).was_published;
    assert!(
        !was_published(&directories) && directories.directory_state(&key(), &directory(), true).was_published
    );
    let full = Desired { leaves: [(child(1), Leaf::Member("x".into()))].into(), ..wanted() };
    directories.planned(&key(), &full, &BTreeSet::new());
    // The Service has no endpoint for a while, and another Service joins.
    directories.planned(&key(), &wanted(), &BTreeSet::new());
    let other = ServiceKey::new("shop", "other");
    directories.planned(&other, &wanted(), &BTreeSet::new());
    directories.planned(&key(), &Desired::default(), &BTreeSet::new());
    assert!(was_published(&directories));
    directories.planned(&other, &Desired::default(), &BTreeSet::new());
    assert!(!was_published(&directories));
}

#[test]
fn the_number_of_remembered_instances_is_limited() {
    let mut directories = directories();
    let many: Vec<_> = (0..MAX_FOREIGN_INSTANCES + 5).map(|number| format!("m{number}")).collect();
    directories.listed(&directory(), &many, |_| false);
    while !answer_reads(&mut directories, &instance(80)).is_empty() {}
    for number in 0..10 {
        directories.noticed(&format!("{}/x{number}", directory()));
    }
    assert_eq!((others(&directories).unwrap().len(), directories.pending()), (MAX_FOREIGN_INSTANCES, 0));
    // Most of the instances are deleted. Then the directory is listed again, to find the ones that did not
    // fit.
    for name in many.iter().take(MAX_FOREIGN_INSTANCES) {
        assert!(!directories.directory_state(&key(), &directory(), false).others.unwrap().is_empty());
        directories.deleted(directory().child(name).unwrap().as_str());
        answer_reads(&mut directories, &ReadResult::Absent);
    }
    assert_eq!(directories.take_unlisted(), [directory()].into());
    directories.listed(&directory(), &[], |_| false);
    assert!(directories.directory_state(&key(), &directory(), false).others.unwrap().is_empty());
}

fn named(name: &str) -> ServiceKey {
    ServiceKey::new("shop", name)
}

/// Plans a Service that wants the directory in this format, with a leaf or without.
fn plans(directories: &mut Directories, name: &str, format: Option<Format>, has_leaf: bool) -> Vec<String> {
    let formats = format.map(|format| (directory(), format)).into_iter().collect();
    let leaf =
        has_leaf.then(|| (path(&format!("/services/orders/{name}")), Leaf::Member(bytes::Bytes::new())));
    let shared_znodes = format.map(|_| SharedZnode::directory(directory())).into_iter().collect();
    let desired =
        Desired { shared_znodes, formats, leaves: leaf.into_iter().collect(), ..Desired::default() };
    directories.planned(&named(name), &desired, &BTreeSet::new());
    directories.take_due().into_iter().map(|key| key.name.to_string()).collect()
}

fn found(directories: &Directories, name: &str, has_ours: bool) -> FilledAs {
    directories.directory_state(&named(name), &directory(), has_ours).filled
}

const CURATOR: Option<Format> = Some(Format::Curator);
const SPRING: Option<Format> = Some(Format::Spring);

/// Invariant (publishing): Two formats or views never share a directory, even across a failover. Dubbo 3 and Spring
/// Cloud both use `/services`, and cannot parse each other's instances.
#[test]
fn the_first_service_with_a_leaf_sets_the_format_until_it_leaves() {
    let mut directories = Directories::new(roots());
    directories.all_planned();
    assert_eq!(plans(&mut directories, "a", CURATOR, false), [""; 0]);
    assert_eq!(found(&directories, "b", false), FilledAs::Any, "no Service has a znode");
    assert_eq!(plans(&mut directories, "b", SPRING, true), ["a"]);
    assert_eq!(found(&directories, "a", true), FilledAs::Only(Format::Spring));
    assert_eq!(found(&directories, "b", true), FilledAs::Any);
    assert_eq!(plans(&mut directories, "a", CURATOR, false), [""; 0]);
    assert_eq!(plans(&mut directories, "b", SPRING, false), [""; 0], "it has no endpoint for a while");
    assert_eq!(found(&directories, "a", false), FilledAs::Only(Format::Spring));
    assert_eq!(plans(&mut directories, "b", None, false), ["a"]);
    assert_eq!(found(&directories, "a", true), FilledAs::Any);
    assert_eq!(plans(&mut directories, "a", CURATOR, true), [""; 0]);
    assert_eq!(found(&directories, "b", true), FilledAs::Only(Format::Curator));
}

#[test]
fn a_lone_service_may_change_its_format() {
    let mut directories = Directories::new(roots());
    directories.all_planned();
    plans(&mut directories, "a", CURATOR, true);
    assert_eq!(found(&directories, "a", true), FilledAs::Any);
    plans(&mut directories, "a", SPRING, true);
    assert_eq!(found(&directories, "b", true), FilledAs::Only(Format::Spring));
    // Two Services share a format, and one of them leaves.
    plans(&mut directories, "b", SPRING, true);
    assert_eq!(found(&directories, "b", true), FilledAs::Only(Format::Spring));
    assert_eq!(plans(&mut directories, "a", None, false), [""; 0]);
    assert_eq!(found(&directories, "b", true), FilledAs::Any);
}

/// A new leader finds existing leaves without knowing their format.
#[test]
fn the_format_of_inherited_leaves_is_waited_for() {
    let mut directories = Directories::new(roots());
    assert_eq!(found(&directories, "b", true), FilledAs::NotKnown);
    assert_eq!(found(&directories, "b", false), FilledAs::Any);
    assert_eq!(plans(&mut directories, "b", SPRING, false), [""; 0]);
    let mut other = Directories::new(roots());
    plans(&mut other, "b", SPRING, false);
    // In one case a Service that has leaves there is planned,
    assert_eq!(plans(&mut directories, "a", CURATOR, true), ["b"]);
    directories.all_planned();
    assert_eq!(
        (found(&directories, "b", true), directories.take_due().len()),
        (FilledAs::Only(Format::Curator), 0)
    );
    // in the other case none is.
    other.all_planned();
    assert_eq!(other.take_due(), [named("b")].into());
    assert_eq!(found(&other, "b", true), FilledAs::Any);
    other.all_planned();
    assert!(other.take_due().is_empty());
}

/// A tree, with the events, lists and reads that have not been delivered yet.
struct World {
    directories: Directories,
    tree: BTreeMap<ZnodePath, ReadResult>,
    notifications: VecDeque<(&'static str, ZnodePath)>,
    seen: Vec<(ZnodePath, ReadResult)>,
    lists: VecDeque<Vec<String>>,
    is_blind: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Put(u8, u8),
    Remove(u8),
    Hear,
    List,
    Listed,
    ReadResult,
    Seen(usize),
    /// The read fails because its connection is lost.
    Fail(usize),
    /// All pending events are lost.
    Gap,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0u8..4, 0u8..4).prop_map(|(last, what)| Step::Put(last, what)),
        4 => (0u8..4).prop_map(Step::Remove),
        8 => Just(Step::Hear),
        1 => Just(Step::List),
        2 => Just(Step::Listed),
        4 => Just(Step::ReadResult),
        6 => any::<usize>().prop_map(Step::Seen),
        1 => any::<usize>().prop_map(Step::Fail),
        1 => Just(Step::Gap),
    ]
}

impl World {
    fn read_result(&self, path: &ZnodePath) -> ReadResult {
        self.tree.get(path).cloned().unwrap_or(ReadResult::Absent)
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Put(last, what) => {
                let now = match what {
                    0 => OURS,
                    1 => ReadResult::Theirs(ForeignZnode::default()),
                    port => instance(port.into()),
                };
                let path = child(last);
                let is_same = |before: &ReadResult| (*before == OURS) == (now == OURS);
                match self.tree.get(&path).cloned() {
                    None => self.notifications.push_back(("created", path.clone())),
                    Some(before) if is_same(&before) => {
                        self.notifications.push_back(("changed", path.clone()))
                    }
                    // The znode now has another owner, so it was deleted and created again.
                    Some(_) => {
                        self.notifications.extend([("deleted", path.clone()), ("created", path.clone())])
                    }
                }
                self.tree.insert(path, now);
            }
            Step::Remove(last) => {
                if self.tree.remove(&child(last)).is_some() {
                    self.notifications.push_back(("deleted", child(last)));
                }
            }
            Step::Hear => match self.notifications.pop_front() {
                Some(("deleted", path)) => self.directories.deleted(path.as_str()),
                // The ledger handles events of our own znodes.
                Some((_, path)) if self.read_result(&path) == OURS => {}
                Some((_, path)) => self.directories.noticed(path.as_str()),
                None => {}
            },
            Step::List => {
                let names = self.tree.keys().map(|path| path.name().to_owned()).collect();
                self.lists.push_back(names);
                self.is_blind = false;
            }
            Step::Listed => {
                let Some(names) = self.lists.pop_front() else { return };
                let tree = self.tree.clone();
                self.directories.listed(&directory(), &names, |path| tree.get(path) == Some(&OURS));
            }
            Step::ReadResult => {
                for path in self.directories.take_pending_reads(2) {
                    let read_outcome = self.read_result(&path);
                    self.seen.push((path, read_outcome));
                }
            }
            Step::Seen(which) | Step::Fail(which) if !self.seen.is_empty() => {
                let (path, read_outcome) = self.seen.remove(which % self.seen.len());
                let is_failed = matches!(step, Step::Fail(_));
                self.directories.seen(path, if is_failed { &ReadResult::Failed } else { &read_outcome });
            }
            Step::Seen(_) | Step::Fail(_) => {}
            Step::Gap => {
                self.notifications.clear();
                self.is_blind = true;
            }
        }
    }

    fn settle(&mut self) {
        if self.is_blind || self.directories.directory_state(&key(), &directory(), false).others.is_none() {
            self.take(Step::List);
        }
        for _ in 0..1_000 {
            for step in [Step::Hear, Step::Listed, Step::ReadResult, Step::Seen(0)] {
                self.take(step);
            }
            let is_idle = self.directories.pending() == 0 && self.seen.is_empty();
            if is_idle && self.notifications.is_empty() && self.lists.is_empty() {
                return;
            }
        }
        panic!("it does not converge");
    }
}

proptest! {
    /// Znodes are created, changed and deleted in any order, lists and reads are delayed, and events are lost with a
    /// connection. After convergence, the bridge must know exactly the instances that exist.
    #[test]
    fn cached_foreign_instances_converge_to_the_tree(steps in prop::collection::vec(step(), 0..80)) {
        let mut world = World {
            directories: directories(),
            tree: BTreeMap::new(),
            notifications: VecDeque::new(),
            seen: Vec::new(),
            lists: VecDeque::new(),
            is_blind: true,
        };
        for step in steps {
            world.take(step);
        }
        world.settle();
        let roots = roots();
        let instances = world.tree.iter().filter_map(|(path, read_outcome)| match read_outcome {
            ReadResult::Theirs(ForeignZnode { is_ephemeral: true, data, .. }) => {
                Some((path.clone(), roots.registered(path, data)))
            }
            _ => None,
        });
        let expected: BTreeMap<_, _> = instances.collect();
        let cached = world.directories.directory_state(&key(), &directory(), false).others.unwrap();
        prop_assert_eq!(&cached.instances, &expected);
        // No instance was left out of the plan.
        prop_assert!(!cached.and_more);
    }
}
