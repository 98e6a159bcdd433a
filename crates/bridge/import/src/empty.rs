//! Judges the znodes of an imported Service that has no ready endpoint, or none at one of its ports.
//!
//! A Service and its ports are created only for an admitted instance, so callers have reached somebody through them. If a
//! provider is still registered, they have lost it, whatever keeps it out:
//!
//! | the znode | is | why |
//! |---|---|---|
//! | is ephemeral, and ready | missing | Its provider has moved to an address or a port that the import refuses. |
//! | is disabled | nobody | The registry's consumers skip it too. |
//! | is persistent, malformed or unreadable, and newer than the last admitted instance | missing | The provider has registered again, in another way. |
//! | the same, but older | unknown | It was there beside the provider, and outlasts an application that stops. |
//! | speaks only the protocols of ports that have endpoints, or cannot be read beside such ports | nobody | No caller is known to miss it. |
//! | is a published pod that the import refuses | excluded | `addresses` and `ports` decide who may get the calls of a name. |
//! | is any of these after a confirmed change of the import | excluded | An operator has accepted the loss. |

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use zk_wire::ids::SessionId;
use zk_wire::stat::Stat;
use zoobridge_model::format::{Format, Registered};
use zoobridge_model::verdict::{Cause, DubboInterface, Provider, Providers, Visibility};
use zoobridge_model::{PodId, ZnodePath};

use super::{Import, Source};
use crate::empty_ports::EmptyPorts;

/// What is known of an imported Service without a ready endpoint, and what must be read to know more.
#[derive(Debug, Clone)]
pub struct EmptyImport {
    /// The providers that need no read.
    pub providers: Providers,
    /// The znodes that its imports refuse.
    pub refused: Vec<RefusedZnode>,
    /// Its source. No watch reports a change of an ACL, nor a znode that the bridge may not read.
    pub source: Option<EmptySource>,
    /// The Dubbo interface that it stands for, if that has no admitted registration. It is large, and during the first
    /// import, thousands of Services are empty.
    pub interface: Option<Box<EmptyInterface>>,
    /// The ports without a ready endpoint, if others have one.
    pub(super) ports: Option<EmptyPorts>,
    pub(super) is_published: IsPublished,
    pub(super) is_confirmed: bool,
}

/// A znode that may be a provider, and has no endpoint.
#[derive(Debug, Clone)]
pub struct RefusedZnode {
    /// Its path.
    pub path: ZnodePath,
    pub(super) format: Format,
    /// The registered service that the Service stands for.
    pub(super) service: String,
    pub(super) why: String,
    /// Whether it is known not to be a leftover.
    pub(super) is_new: bool,
}

/// The registered service that an empty Service stands for.
#[derive(Debug, Clone)]
pub struct EmptySource {
    pub(super) source: Source,
    pub(super) format: Format,
    /// Whether its import no longer reads it.
    pub(super) is_dropped: bool,
}

/// An imported Dubbo interface whose providers may register only their instances.
#[derive(Debug, Clone)]
pub struct EmptyInterface {
    pub(super) import: Import,
    pub(super) service: String,
}

/// Whether a leaf came from Kubernetes, by its path and its session.
#[derive(Clone)]
pub(super) struct IsPublished(pub(super) Arc<IsOurs>);

pub(super) type IsOurs = dyn Fn(&ZnodePath, SessionId) -> bool + Send + Sync;

impl EmptyImport {
    /// Whether some of its ports have ready endpoints.
    pub fn is_partly_served(&self) -> bool {
        self.ports.is_some()
    }

    /// Whether the port with this name is without a ready endpoint.
    pub fn is_empty_at(&self, port: &str) -> bool {
        self.ports.as_ref().is_none_or(|ports| ports.has(port))
    }

    /// The provider that a refused znode with this content stands for.
    pub fn provider(&self, znode: &RefusedZnode, data: &[u8], stat: &Stat) -> Option<(PodId, Provider)> {
        let is_ephemeral = stat.ephemeral_owner != SessionId::NONE;
        let cause = self.refusal(&znode.path, stat, znode.why.clone());
        let name = znode.format.identity(&znode.service)[0];
        let (name, doubt) = match znode.format.registered(name, znode.path.name(), data) {
            Ok(instance) if instance.ready && instance.service == znode.service => {
                let persistent = "is refused; its znode is persistent, so it may not be running";
                let port = match &self.ports {
                    Some(ports) => {
                        ports.listener(instance.port, &znode.format.protocols(znode.path.name(), data))?
                    }
                    None => instance.port,
                };
                (instance.host.with_port(port), (!is_ephemeral).then_some(persistent))
            }
            Err(_) if is_ephemeral && !self.is_partly_served() => {
                ("an ephemeral znode".to_owned(), Some("is not in the import's format"))
            }
            _ => return None,
        };
        let visibility =
            doubt.filter(|_| !znode.is_new).map_or(Visibility::Missing(cause), Visibility::Unknown);
        Some(Provider::named(name, visibility))
    }

    /// The provider that a znode stands for, if the bridge may not read it.
    pub fn unreadable_provider(&self, znode: &RefusedZnode) -> (PodId, Provider) {
        let visibility = if znode.is_new && !self.is_partly_served() {
            Visibility::Missing(self.unless_confirmed(Cause::NotReadable("its znode".to_owned())))
        } else {
            Visibility::Unknown("cannot be read")
        };
        Provider::named("a registered instance".to_owned(), visibility)
    }

    /// The providers in a directory that the bridge may not read.
    pub fn unreadable_directory(&self, directory: &ZnodePath) -> (PodId, Provider) {
        let cause = self.unless_confirmed(Cause::NotReadable(directory.to_string()));
        Provider::named("its instances".to_owned(), Visibility::Missing(cause))
    }

    /// Why callers miss a Dubbo 3 instance that does not register the interface: `cause`, unless the import would
    /// refuse it anyway.
    pub fn cause_of_instance(
        &self,
        path: &ZnodePath,
        stat: &Stat,
        instance: &Registered,
        cause: Cause,
    ) -> Cause {
        let import = self.interface.as_ref().map(|interface| &interface.import);
        match import.and_then(|import| import.admit(instance.clone(), BTreeMap::new(), false).err()) {
            Some(refusal) => self.refusal(path, stat, refusal.to_string()),
            None => cause,
        }
    }

    fn refusal(&self, path: &ZnodePath, stat: &Stat, why: String) -> Cause {
        if (self.is_published.0)(path, stat.ephemeral_owner) {
            Cause::Excluded(why)
        } else {
            self.unless_confirmed(Cause::NotImported(why))
        }
    }

    fn unless_confirmed(&self, cause: Cause) -> Cause {
        if self.is_confirmed { Cause::Excluded(cause.to_string()) } else { cause }
    }
}

impl EmptySource {
    /// The directory of its instances.
    pub fn directory(&self) -> &ZnodePath {
        &self.source.directory
    }

    /// Whether its import no longer reads it. Otherwise the planner knows all znodes there that may be read.
    pub fn is_dropped(&self) -> bool {
        self.is_dropped
    }

    /// A znode in its directory that the planner does not know.
    pub fn znode(&self, path: ZnodePath) -> RefusedZnode {
        RefusedZnode {
            path,
            format: self.format,
            service: self.source.service.clone(),
            why: "the import's root and names no longer include it".to_owned(),
            is_new: !self.is_dropped,
        }
    }
}

impl EmptyInterface {
    /// Where its instances are found.
    pub fn in_registry(&self) -> DubboInterface<'_> {
        DubboInterface { root: &self.import.root, service: &self.service }
    }
}

impl fmt::Debug for IsPublished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}
