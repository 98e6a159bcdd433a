//! The store of Leases.

use std::collections::{BTreeMap, BTreeSet};

use kube::runtime::watcher::Event;
use zoobridge_model::{Known, Lease, ServiceKey};

use super::decode::{self, Malformed};
use super::objects::LeaseObject;

/// The Leases that groups publish. Each has its own watch, so that the bridge needs no RBAC permission to read others.
#[derive(Debug, Default)]
pub(super) struct LeaseStore(BTreeMap<ServiceKey, WatchedLease>);

#[derive(Debug, Default)]
struct WatchedLease {
    lease: Option<Lease>,
    /// Set while a list is in progress, with its result so far.
    staged: Option<Option<Lease>>,
    complete_once: bool,
}

impl LeaseStore {
    pub(super) fn of(names: &BTreeSet<ServiceKey>) -> Self {
        LeaseStore(names.iter().map(|name| (name.clone(), WatchedLease::default())).collect())
    }

    /// The Lease, if it exists; unknown before its first list is complete.
    pub(super) fn get(&self, name: &ServiceKey) -> Known<Option<&Lease>> {
        match self.0.get(name) {
            Some(watched) if watched.complete_once => Known::Known(watched.lease.as_ref()),
            _ => Known::Unknown,
        }
    }

    pub(super) fn awaits_list(&self, name: &ServiceKey) -> bool {
        self.0.get(name).is_some_and(|watched| watched.staged.is_some())
    }

    /// The Leases whose first list is complete, whether they exist or not.
    pub(super) fn known(&self) -> impl Iterator<Item = &ServiceKey> {
        self.0.iter().filter(|(_, watched)| watched.complete_once).map(|(name, _)| name)
    }

    /// Applies an event of the watch on the Lease with this name. Returns whether the Lease has changed.
    ///
    /// # Errors
    /// The object is malformed. Its last known state is kept.
    pub(super) fn observe(
        &mut self,
        name: &ServiceKey,
        event: &Event<LeaseObject>,
    ) -> Result<bool, Malformed> {
        let Some(watched) = self.0.get_mut(name) else { return Ok(false) };
        let now = match event {
            Event::Init => {
                watched.staged = Some(None);
                return Ok(false);
            }
            Event::InitApply(object) | Event::Apply(object) => match decode::lease(object) {
                Ok(lease) => Some(lease),
                Err(malformed) => {
                    if let Some(staged) = &mut watched.staged {
                        staged.clone_from(&watched.lease);
                    }
                    return Err(malformed);
                }
            },
            Event::Delete(_) => None,
            Event::InitDone => {
                let Some(now) = watched.staged.take() else { return Ok(false) };
                let is_first = !std::mem::replace(&mut watched.complete_once, true);
                let before = std::mem::replace(&mut watched.lease, now);
                return Ok(is_first || before != watched.lease);
            }
        };
        if let Some(staged) = &mut watched.staged {
            *staged = now;
            return Ok(false);
        }
        let before = std::mem::replace(&mut watched.lease, now);
        Ok(before != watched.lease)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use serde_json::json;

    use super::*;

    fn object(holder: &str, renewed: &str) -> LeaseObject {
        serde_json::from_value(json!({
            "metadata": {"namespace": "shop", "name": "payments"},
            "spec": {
                "holderIdentity": holder, "leaseDurationSeconds": 15, "leaseTransitions": 2, "renewTime": renewed,
            },
        }))
        .unwrap()
    }

    #[test]
    fn a_lease_is_known_after_its_first_list() {
        let name = ServiceKey::new("shop", "payments");
        let mut store = LeaseStore::of(&[name.clone()].into());
        let second = |second| format!("1970-01-01T00:00:0{second}.000000Z");
        assert!(matches!(store.get(&name), Known::Unknown));
        assert_eq!(store.observe(&name, &Event::Init), Ok(false));
        assert_eq!(store.observe(&name, &Event::InitApply(object("a", &second(1)))), Ok(false));
        assert!(matches!(store.get(&name), Known::Unknown));
        assert_eq!(store.observe(&name, &Event::InitDone), Ok(true));
        let expected = Lease {
            holder: Some("a".into()),
            transitions: 2,
            renewed_ms: 1_000,
            duration: Duration::from_secs(15),
        };
        assert_eq!(store.get(&name), Known::Known(Some(&expected)));
        assert_eq!(store.observe(&name, &Event::Apply(object("a", &second(1)))), Ok(false));
        assert_eq!(store.observe(&name, &Event::Apply(object("a", &second(3)))), Ok(true));
        assert!(store.observe(&name, &Event::Apply(object("a", "soon"))).is_err());
        assert!(matches!(store.get(&name), Known::Known(Some(lease)) if lease.renewed_ms == 3_000));
        // A relist without the Lease.
        store.observe(&name, &Event::Init).unwrap();
        assert!(matches!(store.get(&name), Known::Known(Some(_))));
        assert_eq!(store.observe(&name, &Event::InitDone), Ok(true));
        assert_eq!(store.get(&name), Known::Known(None));
        assert!(matches!(store.get(&ServiceKey::new("shop", "other")), Known::Unknown));
    }
}
