//! What the last plans have made of the shares.

use zoobridge_model::format::dubbo::weight_rule::is_rule;
use zoobridge_model::format::{Format, instance_metadata};
use zoobridge_model::owner::Owner;
use zoobridge_model::{Host, ServiceKey, ZnodePath};

use crate::leaves::Provider;
use crate::planner::Planner;
use crate::traffic::{NamedShare, NeededCapacity, Unlisted, Weighting};

impl Planner {
    /// The ready hosts that the last plan of a Service omits because of its share, each with its directory.
    pub fn unlisted(&self, key: &ServiceKey) -> impl Iterator<Item = (&ZnodePath, &Host)> + use<'_> {
        self.traffic.unlisted(key).into_iter().flat_map(Unlisted::endpoints)
    }

    /// Whether [`Planner::unlisted`] has this host.
    pub fn is_unlisted(&self, key: &ServiceKey, directory: &ZnodePath, host: &Host) -> bool {
        self.traffic.unlisted(key).is_some_and(|unlisted| unlisted.contains(directory, host))
    }

    /// What those hosts need of the sessions in each directory, if they take over.
    pub fn standby_capacity(
        &self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = (&ZnodePath, NeededCapacity)> + use<'_> {
        self.traffic.unlisted(key).into_iter().flat_map(Unlisted::needed_capacity)
    }

    /// What the last plan of a Service gives its pods under each name.
    pub fn traffic_shares(&self, key: &ServiceKey) -> impl Iterator<Item = &NamedShare> + use<'_> {
        self.traffic.names(key).iter()
    }

    /// How a share counts the provider in this znode: with its own weight, and with what operators' rules make of that.
    pub fn weighting_of(&self, path: &ZnodePath, data: &[u8]) -> Weighting {
        let Some((mut provider, directory)) = Provider::read(&self.roots, path, data).zip(path.parent())
        else {
            return Weighting::default();
        };
        let mut interfaces = Vec::new();
        for user in self.directories.users(&directory) {
            interfaces.extend(user.service().into_iter().flat_map(|key| self.traffic.interfaces(key)));
        }
        let format = match self.roots.format_of(path) {
            _ if instance_metadata::is_dubbo3(data) => Format::Dubbo3,
            Some(Format::Dubbo) => Format::Dubbo,
            _ => return provider.weighting,
        };
        self.directories.limit_by_rules(&directory, format, &interfaces, [&mut provider]);
        provider.weighting
    }

    /// The message about the share of a Service, if it has changed since the last call, and its weights do not wait.
    pub fn take_share_report(&mut self, key: &ServiceKey) -> Option<String> {
        if self.ledger.awaits_reweighting(&Owner::Service(key.clone())) {
            return None;
        }
        self.traffic.take_report(key)
    }

    /// Whether the deletion of this leaf follows from a share, so that no endpoint has disappeared.
    pub fn is_deleted_by_share(&self, owner: &Owner, path: &ZnodePath) -> bool {
        let is_unlisted = |key: &ServiceKey| {
            let endpoint = path.parent().zip(self.roots.endpoint_of(path));
            endpoint.is_some_and(|(directory, (_, host))| self.is_unlisted(key, &directory, &host))
        };
        is_rule(path.name())
            || owner.service().filter(|key| self.traffic.has_share(key)).is_some_and(is_unlisted)
    }
}
