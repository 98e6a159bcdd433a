//! Both sides of a binding at one moment, for the bridge and for the operators' tools.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kube::Client;
use zk_client::{RequestError, Session};
use zk_wire::acl::Acl;
use zk_wire::codes::ErrorCode;

use super::history::{History, Recorded};
use super::kubernetes::{self, KubernetesError};
use super::plan::{
    Agreed, Binding, Hasher, Object, ObjectWrite, Plan, Reason, Refusals, Terms, Wins, Written, Znodes, plan,
    values,
};
use super::reader::{self, ReadError};
use super::znodes;
use crate::plan::{Direction, Policy};

/// What both sides have. A side that does not exist is `None`.
pub struct Sides {
    pub(super) terms: Terms,
    pub(super) object: Option<Object>,
    pub(super) znodes: Option<Znodes>,
}

/// Why the sides of a binding cannot be compared.
#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub struct Unreadable {
    /// The reason of an Event, if somebody has to act.
    pub(super) reason: Option<Reason>,
    text: String,
}

impl Sides {
    /// Reads both sides.
    ///
    /// # Errors
    /// See [`Unreadable`].
    pub async fn read(
        client: &Client,
        session: &Session,
        binding: &Binding,
        policy: Policy,
    ) -> Result<Sides, Unreadable> {
        let terms = Terms { binding: binding.clone(), policy, hasher: hasher(binding).await? };
        let path = &binding.path;
        let znodes = reader::read(session, binding).await.map_err(|error| {
            let (reason, text) = match error {
                ReadError::Request(RequestError::Refused(ErrorCode::NoAuth)) => (
                    Some(Reason::Missing),
                    format!(
                        "the bridge may not read everything below {path}; give its identity the right r there"
                    ),
                ),
                ReadError::Request(error) => (None, format!("cannot read the znodes below {path}: {error}")),
                ReadError::TooMuch(_) => (Some(Reason::TooLong), error.to_string()),
                ReadError::Exposed(_) => (Some(Reason::Exposed), error.to_string()),
            };
            Unreadable { reason, text }
        })?;
        let object = kubernetes::read(client, binding).await.map_err(|error| Unreadable {
            reason: matches!(error, KubernetesError::Refused(_)).then_some(Reason::Missing),
            text: format!("cannot read the {}: {error}", binding.object()),
        })?;
        Ok(Sides { terms, object, znodes })
    }

    /// The values in Kubernetes, by key.
    #[must_use]
    pub fn kubernetes(&self) -> BTreeMap<String, Bytes> {
        self.object.as_ref().map(|object| object.values.clone()).unwrap_or_default()
    }

    /// The znode of each key, relative to the binding's path, with its data.
    #[must_use]
    pub fn zookeeper(&self) -> BTreeMap<String, (String, Bytes)> {
        self.znodes.as_ref().map(|znodes| values(&self.terms.binding, znodes)).unwrap_or_default()
    }

    /// What both sides had last, as a new leader would find it.
    #[must_use]
    pub fn agreed(&self, history: &History) -> Agreed {
        let agreed =
            |last: &Recorded| last.revision.agreed(&self.terms, self.written(last), self.object.as_ref());
        history.last.as_ref().map(agreed).unwrap_or_default()
    }

    /// Whether the object was written as the last revision says.
    pub(super) fn written(&self, Recorded { number, is_open, revision, .. }: &Recorded) -> Written {
        match is_open {
            true => {
                revision.written(&revision.new_mark(&self.terms.binding.name, *number), self.object.as_ref())
            }
            false => Written::Yes,
        }
    }

    /// What to write.
    #[must_use]
    pub fn plan(&self, agreed: &Agreed, refusals: &Refusals) -> Plan {
        plan(&self.terms, agreed, self.object.as_ref(), self.znodes.as_ref(), refusals)
    }

    /// The keys that [`Sides::restore`] changes. Keys that are neither wanted nor agreed stay.
    #[must_use]
    pub fn unlike(&self, agreed: &Agreed, wanted: &BTreeMap<String, Bytes>) -> BTreeSet<String> {
        let there = match self.terms.binding.direction {
            Direction::ToKubernetes => {
                self.zookeeper().into_iter().map(|(key, (_, data))| (key, data)).collect()
            }
            _ => self.kubernetes(),
        };
        agreed
            .keys()
            .chain(wanted.keys())
            .filter(|key| there.get(*key) != wanted.get(*key))
            .cloned()
            .collect()
    }

    /// Gives the side that the binding follows these values. `shared` is the ACL of the bridge's directories.
    ///
    /// # Errors
    /// Kubernetes or ZooKeeper refuses, does not answer, or somebody has changed the values since they were read.
    pub async fn restore(
        mut self,
        client: &Client,
        session: &Session,
        agreed: &Agreed,
        mut wanted: BTreeMap<String, Bytes>,
        shared: &[Acl],
    ) -> anyhow::Result<()> {
        let binding = self.terms.binding.clone();
        if binding.direction == Direction::ToKubernetes {
            // As if a ConfigMap with these values were bound to the znodes.
            self.terms.binding.direction = Direction::ToZookeeper;
            self.terms.binding.wins = Some(Wins::Kubernetes);
            self.terms.policy = Policy::Sync;
            self.object = Some(Object { values: wanted, ..Object::default() });
            let writes = self.plan(agreed, &Refusals::default()).znodes;
            session.multi(znodes::ops(&binding, &writes, &znodes::acl(&binding, shared))).await?;
            return Ok(());
        }
        let mut remove = self.unlike(agreed, &wanted);
        wanted.retain(|key, _| remove.remove(key));
        let write = ObjectWrite { set: wanted, remove };
        Ok(kubernetes::write(client, &binding, self.object.as_ref(), &write, None, false).await?)
    }
}

/// Reads the key each time, so that a new one needs no restart.
async fn hasher(binding: &Binding) -> Result<Hasher, Unreadable> {
    let Some(file) = &binding.hash_key_file else { return Ok(Hasher::default()) };
    // The messages have no path: somebody may have written the key itself in its place.
    let unusable = |text| Unreadable { reason: Some(Reason::Missing), text };
    let key =
        tokio::fs::read(file).await.map_err(|error| unusable(format!("cannot read hashKeyFile: {error}")))?;
    Hasher::keyed(&key).ok_or_else(|| {
        unusable(format!(
            "hashKeyFile has {} bytes; write at least {} random ones into it",
            key.len(),
            Hasher::MIN_KEY
        ))
    })
}
