//! What the bridge remembers of each imported name, so that its Service can be created again as callers know it.
//!
//! | the Service | its record | the accident that this prevents |
//! |---|---|---|
//! | exists | follows it | A Service that was lost returns with the port that its instances have by now. |
//! | was deleted, by anybody | is *retired*, and still counts | A name whose provider has moved to pods never returns. |
//! | belongs to somebody else | is forgotten | A team deletes its own Service, and the bridge takes the name. |

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use zoobridge_model::record::{RecordKey, Records};
use zoobridge_model::{ServiceKey, ZnodePath};

use super::instance::Source;
use super::ports::Ports;

/// The records of all imported names.
#[derive(Debug, Default)]
pub(super) struct Memory {
    names: BTreeMap<ServiceKey, ImportedName>,
    /// Usually one Service for each.
    by_source: BTreeMap<Source, Vec<ServiceKey>>,
    /// The oldest first.
    retired: BTreeSet<(u64, ServiceKey)>,
    /// The records that are not stored yet.
    changed: BTreeSet<ServiceKey>,
}

/// The record of one Service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ImportedName {
    directory: String,
    service: String,
    pub(super) ports: Ports,
    /// Its place in the order in which Services were deleted; `None` while it exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    retired: Option<u64>,
    /// Refused znodes that may be no provider are leftovers if they were created up to this zxid. `None` until the
    /// registry has been read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) leftovers_until: Option<i64>,
    /// Whether an operator has confirmed the change of the import that has emptied the Service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_loss_confirmed: bool,
    /// Whether the bridge has deleted the Service, because nothing was registered. A person who deletes one knows that
    /// nobody calls it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_expired: bool,
}

/// The directory of the records.
const DIRECTORY: &str = "imported-names";
/// Five imports of the default size. `maxServices` limits the other records. Each new leader reads them all.
const MAX_RETIRED: usize = 5_000;

impl Memory {
    /// The memory of an earlier leader. A record that cannot be read is ignored.
    pub(super) fn of(records: &Records) -> Memory {
        let mut memory = Memory::default();
        for (key, data) in records.iter().filter(|(key, _)| key.directory == DIRECTORY) {
            if let Some((namespace, name)) = key.name.split_once('/') {
                memory.set(&ServiceKey::new(namespace, name), serde_json::from_slice(data).ok());
            }
        }
        memory.changed.clear();
        memory
    }

    /// The record of a Service.
    pub(super) fn get(&self, key: &ServiceKey) -> Option<&ImportedName> {
        self.names.get(key)
    }

    /// The record for a new Service: its own, or else the latest of its source, which had another name or namespace.
    pub(super) fn recall(&self, key: &ServiceKey, source: &Source) -> Option<&ImportedName> {
        let of_source = self.by_source.get(source).into_iter().flatten().filter_map(|key| self.get(key));
        self.get(key).or_else(|| of_source.max_by_key(|name| name.retired.unwrap_or(u64::MAX)))
    }

    /// The Services that existed when they were last seen.
    pub(super) fn existing(&self) -> impl Iterator<Item = &ServiceKey> {
        self.names.iter().filter(|(_, name)| name.retired.is_none()).map(|(key, _)| key)
    }

    /// The Services that the bridge has deleted, because nothing was registered.
    pub(super) fn expired(&self) -> impl Iterator<Item = &ServiceKey> {
        self.retired
            .iter()
            .map(|(_, key)| key)
            .filter(|key| self.get(key).is_some_and(|name| name.is_expired))
    }

    /// Records a Service that exists.
    pub(super) fn remember(&mut self, key: &ServiceKey, source: &Source, ports: Ports) {
        let before = self.get(key).filter(|before| before.source().as_ref() == Some(source));
        let name = ImportedName {
            directory: source.directory.to_string(),
            service: source.service.clone(),
            ports,
            retired: None,
            leftovers_until: before.and_then(|before| before.leftovers_until),
            is_loss_confirmed: before.is_some_and(|before| before.is_loss_confirmed),
            is_expired: before.is_some_and(|before| before.is_expired),
        };
        self.set(key, Some(name));
    }

    /// Changes the record of a Service, if it has one.
    pub(super) fn update(&mut self, key: &ServiceKey, change: impl FnOnce(&mut ImportedName)) {
        if let Some(mut name) = self.get(key).cloned() {
            change(&mut name);
            self.set(key, Some(name));
        }
    }

    /// Records that a Service no longer exists. That may displace the oldest such record.
    pub(super) fn retire(&mut self, key: &ServiceKey) {
        let next = self.retired.last().map_or(0, |(last, _)| last.saturating_add(1));
        self.update(key, |name| name.retired = name.retired.or(Some(next)));
        while self.retired.len() > MAX_RETIRED
            && let Some((_, oldest)) = self.retired.pop_first()
        {
            self.set(&oldest, None);
        }
    }

    /// Forgets a Service, and the deleted ones of its source, through which it would be recalled.
    pub(super) fn forget(&mut self, key: &ServiceKey) {
        let Some(source) = self.get(key).and_then(ImportedName::source) else { return };
        for other in self.by_source.get(&source).cloned().unwrap_or_default() {
            if other == *key || self.get(&other).is_some_and(|name| name.retired.is_some()) {
                self.set(&other, None);
            }
        }
    }

    /// The records to write or to delete since the last call.
    pub(super) fn take_changes(&mut self) -> Vec<(RecordKey, Option<Vec<u8>>)> {
        let changes = std::mem::take(&mut self.changed).into_iter().map(|key| {
            let data = self.get(&key).and_then(|name| serde_json::to_vec(name).ok());
            (RecordKey::new(DIRECTORY, key.to_string()), data)
        });
        changes.collect()
    }

    fn set(&mut self, key: &ServiceKey, name: Option<ImportedName>) {
        if self.get(key) == name.as_ref() {
            return;
        }
        if let Some(before) = self.names.remove(key) {
            if let Some(source) = before.source()
                && let Some(keys) = self.by_source.get_mut(&source)
            {
                keys.retain(|other| other != key);
                if keys.is_empty() {
                    self.by_source.remove(&source);
                }
            }
            if let Some(order) = before.retired {
                self.retired.remove(&(order, key.clone()));
            }
        }
        if let Some(name) = name
            && let Some(source) = name.source()
        {
            self.by_source.entry(source).or_default().push(key.clone());
            self.retired.extend(name.retired.map(|order| (order, key.clone())));
            self.names.insert(key.clone(), name);
        }
        self.changed.insert(key.clone());
    }
}

impl ImportedName {
    fn source(&self) -> Option<Source> {
        Some(Source { directory: ZnodePath::new(&self.directory).ok()?, service: self.service.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(name: &str) -> Source {
        Source { directory: ZnodePath::new(&format!("/services/{name}")).unwrap(), service: name.to_owned() }
    }

    fn store(memory: &mut Memory, records: &mut Records) {
        for (key, data) in memory.take_changes() {
            match data {
                Some(data) => records.insert(key, data.into()),
                None => records.remove(&key),
            };
        }
    }

    #[test]
    fn a_stored_record_gives_its_ports_to_its_name_and_to_its_source() {
        let data = r#"{"directory":"/services/a","service":"a","ports":{"":8080},"retired":7,"later":1}"#;
        let records = [("old/a", data), ("old/b", "{"), ("c", data)];
        let memory =
            Memory::of(&records.map(|(name, data)| (RecordKey::new(DIRECTORY, name), data.into())).into());
        for (namespace, name, of, expected) in [
            ("old", "a", "a", Some(8080)),
            ("new", "a", "a", Some(8080)),
            ("old", "a", "moved", Some(8080)),
            ("old", "b", "b", None),
        ] {
            let recalled = memory.recall(&ServiceKey::new(namespace, name), &source(of));
            assert_eq!(recalled.map(|name| name.ports[""]), expected, "{namespace}/{name} of {of}");
        }
    }

    #[test]
    fn only_the_names_that_were_deleted_last_are_kept_across_leaders() {
        let key = |number: usize| ServiceKey::new("n", &format!("pr-{number}"));
        let mut records = Records::new();
        let mut memory = Memory::default();
        for number in 0..MAX_RETIRED + 3 {
            memory.remember(&key(number), &source(&number.to_string()), Ports::new());
            if number > 0 {
                memory.retire(&key(number));
            }
            store(&mut memory, &mut records);
            if number == MAX_RETIRED {
                memory = Memory::of(&records);
            }
        }
        assert_eq!(records.len(), MAX_RETIRED + 1);
        assert_eq!([0, 1, 2, 3].map(|number| memory.get(&key(number)).is_some()), [true, false, false, true]);
        assert_eq!(memory.by_source.len(), records.len());
    }

    #[test]
    fn a_name_that_was_given_away_is_not_recalled_through_an_earlier_one() {
        let [old, new] = ["old", "new"].map(|namespace| ServiceKey::new(namespace, "a"));
        let mut memory = Memory::default();
        memory.remember(&old, &source("a"), Ports::new());
        memory.remember(&new, &source("a"), Ports::new());
        memory.retire(&old);
        memory.forget(&new);
        assert_eq!(memory.recall(&new, &source("a")), None);
    }
}
