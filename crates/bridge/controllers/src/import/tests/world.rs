//! Runs the planner on a virtual clock, against objects in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kube::runtime::watcher::Event;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::stat::Stat;
use zoobridge_import::{
    CandidateLeaf, Directory, Finding, Import, ImportHold, ImportPlanner, Lookup, ObjectChange,
    RegistryEvent, Version, WriteError, WriteFailure,
};
use zoobridge_model::format::{Format, Overrides};
use zoobridge_model::problem::Problem;
use zoobridge_model::{HostName, ServiceKey, ZnodePath};

use crate::import::objects::ImportOwner;
use crate::import::observe::Observation;
use crate::import::write::{Answer, failed};

pub(super) const SERVICE: &str = "Service";
pub(super) const SLICE: &str = "EndpointSlice";
pub(super) const HOUR: u64 = 3_600;
/// The default of `holdFor`.
pub(super) const HOLD: u64 = 900;

/// Objects by kind and name.
pub(super) type Objects = BTreeMap<(&'static str, String), Value>;
/// An admission webhook: sees all objects and the new one, or `null` for a deletion. It may mutate or reject the new
/// one.
pub(super) type Admission = fn(&Objects, &mut Value) -> Result<(), String>;

pub(super) struct World {
    pub(super) imports: Vec<Import>,
    pub(super) planner: ImportPlanner,
    pub(super) now: Duration,
    /// The instances by directory: Dubbo URLs, or `host:port`.
    pub(super) registered: BTreeMap<String, BTreeSet<String>>,
    /// The transactions that have created instances. The default is the first.
    pub(super) created: BTreeMap<String, i64>,
    pub(super) objects: Objects,
    pub(super) admission: Admission,
    /// The error with which the API server answers every write.
    pub(super) status: Option<u16>,
    revision: u64,
    pub(super) requests: usize,
    pub(super) lists: usize,
    pub(super) warnings: Vec<Problem>,
    pub(super) problems: BTreeMap<ServiceKey, WriteFailure>,
    /// The holds that a leader has stored.
    pub(super) holds: BTreeMap<String, ImportHold>,
}

pub(super) fn owner() -> ImportOwner {
    ImportOwner { cluster: "c".to_owned(), lease: "n/l".to_owned(), elsewhere: Arc::default() }
}

pub(super) fn import(changes: Value) -> Import {
    let mut import = json!({
        "name": "a", "format": "curator", "root": "/r", "namespace": "n", "addresses": ["10.0.0.0/8"], "keepFor": "1h",
        "writesPerSecond": 1_000_000,
    });
    changes.as_object().unwrap().iter().for_each(|(key, value)| import[key] = value.clone());
    serde_json::from_value(import).unwrap()
}

pub(super) fn planner(imports: &[Import]) -> ImportPlanner {
    ImportPlanner::new(imports.to_vec(), Arc::default())
}

pub(super) fn typed<K: DeserializeOwned>(object: &Value) -> K {
    K::deserialize(object).unwrap()
}

pub(super) fn ip(number: usize) -> String {
    format!("10.0.{}.{}", number / 250, number % 250 + 1)
}

impl World {
    pub(super) fn new(changes: Value) -> World {
        let imports = vec![import(changes)];
        let mut world = World {
            planner: planner(&imports),
            imports,
            now: Duration::ZERO,
            registered: BTreeMap::new(),
            created: BTreeMap::new(),
            objects: Objects::new(),
            admission: |_, _| Ok(()),
            status: None,
            revision: 1,
            requests: 0,
            lists: 0,
            warnings: Vec::new(),
            problems: BTreeMap::new(),
            holds: BTreeMap::new(),
        };
        world.fail_over();
        world
    }

    /// Fails over to a new leader with this import.
    pub(super) fn reconfigure(&mut self, changes: Value) {
        self.imports = vec![import(changes)];
        self.fail_over();
    }

    pub(super) fn fail_over(&mut self) {
        self.begin_term();
        self.read();
        self.wait(0);
    }

    /// Starts a new planner, which has not read the registries yet.
    pub(super) fn begin_term(&mut self) {
        self.planner = planner(&self.imports);
        self.planner.advance_to(self.now);
        for (import, hold) in &self.holds {
            self.planner.inherit_hold(import.clone(), hold.until.saturating_sub(self.now));
        }
        self.planner.lead(Box::new(|_, _| false));
        self.list();
    }

    pub(super) fn list(&mut self) {
        self.planner.observed(Observation::Service(Event::Init).decode(&owner()));
        self.planner.observed(Observation::Slice(Event::Init).decode(&owner()));
        for ((kind, _), object) in &self.objects {
            self.planner.observed(
                match *kind {
                    SERVICE => Observation::Service(Event::InitApply(typed(object))),
                    _ => Observation::Slice(Event::InitApply(typed(object))),
                }
                .decode(&owner()),
            );
        }
        self.planner.observed(Observation::Service(Event::InitDone).decode(&owner()));
        self.planner.observed(Observation::Slice(Event::InitDone).decode(&owner()));
    }

    /// Reads all registries. Everything is registered below `/r`.
    fn read(&mut self) {
        for (index, import) in self.imports.iter().enumerate() {
            let read = |(service, instances): (&String, &BTreeSet<String>)| {
                let place = import.child(service).filter(|_| import.root == ZnodePath::new("/r").unwrap())?;
                let leaves = instances.iter().map(|instance| {
                    let czxid = Zxid(self.created.get(instance).copied().unwrap_or(1));
                    let stat = Stat { ephemeral_owner: SessionId(1), czxid, ..Stat::default() };
                    let (host, port) = instance.rsplit_once(':').unwrap();
                    let data = format!(r#"{{"address": "{host}", "port": {port}}}"#);
                    let name = instance.replace('/', "%2F");
                    let data = if import.format == Format::Dubbo { "" } else { &data };
                    (name.clone(), CandidateLeaf::read(import, service, &name, &stat, data.as_bytes()))
                });
                let service = service.clone();
                let overrides = Overrides::default();
                Some((place.directory, Directory { service, leaves: leaves.collect(), overrides }))
            };
            let directories = self.registered.iter().filter_map(read).collect();
            self.planner.handle(RegistryEvent::Found(
                index,
                Finding::Everything { directories, unreadable: BTreeSet::new() },
                None,
            ));
        }
        self.planner.handle(RegistryEvent::Complete);
    }

    /// Replaces the instances in a directory.
    pub(super) fn set(&mut self, service: &str, instances: &[&str]) {
        self.set_all([(service.to_owned(), instances.iter().map(|&instance| instance.to_owned()).collect())]);
    }

    pub(super) fn set_all(&mut self, directories: impl IntoIterator<Item = (String, BTreeSet<String>)>) {
        self.registered.extend(directories);
        self.read();
        self.wait(0);
    }

    /// Registers this many services with one instance each.
    pub(super) fn populate(&mut self, count: usize) {
        self.set_all((0..count).map(|number| (format!("s{number}"), [format!("{}:80", ip(number))].into())));
    }

    pub(super) fn wipe(&mut self) {
        self.registered.clear();
        self.set_all([]);
    }

    pub(super) fn resolve(&mut self, name: &str, lookup: Lookup) {
        self.planner.wanted_names();
        self.planner.looked_up(&HostName::new(name).unwrap(), &lookup);
        self.wait(0);
    }

    /// Advances the clock, and does what the importer does. The planner only runs when its deadline is due.
    pub(super) fn wait(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        loop {
            self.planner.advance_to(self.now);
            let before = self.requests;
            while let Some((key, changes)) = self.planner.next_write() {
                let mut answers = Vec::new();
                let done = changes
                    .iter()
                    .try_for_each(|change| self.execute(&key, change).map(|answer| answers.push(answer)));
                let answers = answers.into_iter().map(|answer| answer.decode(&owner())).collect();
                self.planner.written(key, answers, done.err());
                assert!(self.requests < before + 50_000, "it writes in a hot loop");
            }
            self.warnings.extend(self.planner.take_problems().into_iter().flat_map(|(_, new, _)| new));
            for (key, problem) in self.planner.take_failures() {
                self.problems.remove(&key);
                self.problems.extend(problem.map(|problem| (key, problem)));
            }
            for (import, hold) in self.planner.take_holds() {
                self.holds.remove(&import);
                self.holds.extend(hold.map(|hold| (import, hold)));
            }
            if self.planner.take_relist_request() {
                self.lists += 1;
                self.list();
            } else if let Some(deadline) = self.planner.deadline().filter(|deadline| *deadline <= end) {
                assert!(deadline >= self.now, "the deadline is in the past");
                self.now = deadline;
            } else {
                break;
            }
        }
        self.now = end;
        self.planner.advance_to(end);
    }

    fn execute(&mut self, key: &ServiceKey, change: &ObjectChange) -> Result<Answer, WriteError> {
        self.requests += 1;
        if let Some(code) = self.status {
            return Err(failed(&kube::Error::Api(typed(&json!({"status": "Failure", "code": code})))));
        }
        let (id, was) = match change {
            ObjectChange::Service { was, .. } => ((SERVICE, key.name.to_string()), was.as_ref()),
            ObjectChange::Slice { was, slice } => ((SLICE, slice.name.clone()), was.as_ref()),
            ObjectChange::DeleteService { was } => ((SERVICE, key.name.to_string()), Some(was)),
            ObjectChange::DeleteSlice { was, name } => ((SLICE, name.clone()), Some(was)),
            ObjectChange::Endpoints { .. } | ObjectChange::DeleteEndpoints { .. } => panic!("{change:?}"),
        };
        let existing = self.objects.get(&id).map(|object| {
            let text = |field: &str| object["metadata"][field].as_str().unwrap().into();
            Version { uid: text("uid"), resource_version: text("resourceVersion") }
        });
        if existing.as_ref() != was {
            return Err(WriteError::Conflict("another version".to_owned()));
        }
        let mut object = owner().body(key, change, self.planner.cluster().details(key)).unwrap_or_default();
        (self.admission)(&self.objects, &mut object).map_err(WriteError::Failed)?;
        if object.is_null() {
            let gone = self.objects.remove(&id).unwrap();
            self.planner.observed(
                match id.0 {
                    SERVICE => Observation::Service(Event::Delete(typed(&gone))),
                    _ => Observation::Slice(Event::Delete(typed(&gone))),
                }
                .decode(&owner()),
            );
            return Ok(Answer::Gone);
        }
        self.revision += 1;
        object["metadata"]["namespace"] = "n".into();
        object["metadata"]["uid"] = was.map_or(self.revision.to_string(), |was| was.uid.to_string()).into();
        object["metadata"]["resourceVersion"] = self.revision.to_string().into();
        let answer = match id.0 {
            SERVICE => Answer::Service(typed(&object)),
            _ => Answer::Slice(typed(&object)),
        };
        self.objects.insert(id, object);
        Ok(answer)
    }

    pub(super) fn services(&self) -> Vec<&str> {
        self.objects.keys().filter(|(kind, _)| *kind == SERVICE).map(|(_, name)| name.as_str()).collect()
    }

    /// The endpoints in the slices whose names begin with this.
    pub(super) fn endpoints(&self, beginning: &str) -> Vec<String> {
        let slices =
            self.objects.iter().filter(|((kind, name), _)| *kind == SLICE && name.starts_with(beginning));
        let endpoints = slices.flat_map(|(_, slice)| {
            let addresses = slice["endpoints"]
                .as_array()
                .unwrap()
                .iter()
                .map(|item| item["addresses"][0].as_str().unwrap());
            addresses.map(|ip| format!("{ip}:{}", slice["ports"][0]["port"]))
        });
        endpoints.collect()
    }

    pub(super) fn events(&self, reason: &str) -> Vec<&str> {
        self.warnings
            .iter()
            .filter(|warning| warning.reason == reason)
            .map(|warning| warning.message.as_str())
            .collect()
    }

    pub(super) fn held(&self) -> Option<usize> {
        self.holds.get("a").map(|hold| hold.endpoints)
    }

    /// Confirms the hold, as an operator does.
    pub(super) fn confirm(&mut self) {
        self.planner.confirm_hold("a");
        self.wait(0);
    }
}

pub(super) const NONE: [&str; 0] = [];
