//! The state of each Service, computed without iterating over its leaves. The status page needs it for all Services at
//! once.

use std::collections::{BTreeMap, BTreeSet};

use zoobridge_model::compact_path::CompactPath;
use zoobridge_model::format::Format;
use zoobridge_model::format::dubbo::weight_rule::is_rule_directory;
use zoobridge_model::owner::Owner;
use zoobridge_model::{ServiceKey, SharedZnode, ZnodePath};

use super::{Ledger, OwnerState, ReadReason};
use crate::refusal::Refusal;

/// The state of a Service that is published or refused.
#[derive(Debug)]
pub struct ServiceState<'l> {
    /// The Service.
    pub key: &'l ServiceKey,
    /// Znodes of ready endpoints that are not in ZooKeeper.
    pub missing: usize,
    /// Whether it has any instance znodes.
    pub has_leaves: bool,
    /// The refusals that were reported in its Events.
    pub refusals: &'l BTreeSet<Refusal>,
    /// Its directories and other shared znodes.
    pub shared_znodes: &'l [SharedZnode],
}

impl Ledger {
    /// All Services that are published or refused, sorted by key.
    pub(crate) fn service_states(&self) -> impl Iterator<Item = ServiceState<'_>> {
        let all = self.owners.iter().filter(|(_, state)| {
            !state.leaves.is_empty() || !state.shared_znodes.is_empty() || !state.reported.is_empty()
        });
        all.filter_map(|(owner, state)| self.state_of(owner, state))
    }

    /// The state of one Service; `None` if the ledger does not know it.
    pub(crate) fn service_state(&self, key: &ServiceKey) -> Option<ServiceState<'_>> {
        let (owner, state) = self.owners.get_key_value(&Owner::Service(key.clone()))?;
        self.state_of(owner, state)
    }

    fn state_of<'l>(&'l self, owner: &'l Owner, state: &'l OwnerState) -> Option<ServiceState<'l>> {
        let lost = self.lost.get(owner).map_or(0, BTreeMap::len);
        Some(ServiceState {
            key: owner.service()?,
            missing: state.missing.len() + lost,
            has_leaves: state.has_instances(),
            refusals: &state.reported,
            shared_znodes: &state.shared_znodes,
        })
    }

    /// The directories in which the result of a Service's last write is unknown until it is read back.
    pub(crate) fn unconfirmed_directories(&self, key: &ServiceKey) -> BTreeSet<ZnodePath> {
        let is_unconfirmed = |path: &&CompactPath| {
            self.leaves.get(*path).is_some_and(|leaf| leaf.dirty && leaf.read_reason == ReadReason::OwnWrite)
        };
        let leaves =
            self.owners.get(&Owner::Service(key.clone())).into_iter().flat_map(|state| &state.leaves);
        leaves.filter(is_unconfirmed).filter_map(|path| path.expand().parent()).collect()
    }

    /// The leaves of all owners in a directory.
    pub(crate) fn leaves_in(&self, directory: &ZnodePath) -> impl Iterator<Item = ZnodePath> {
        super::ours_in(&self.leaves, directory).map(|(path, _)| path.expand())
    }

    /// The leaves that a Service has in ZooKeeper.
    pub(crate) fn leaves_of(&self, key: &ServiceKey) -> impl Iterator<Item = ZnodePath> {
        self.leaves_held_by(&Owner::Service(key.clone()))
    }

    /// Those of them that are in a directory of rules.
    pub(crate) fn weight_rules_of(&self, key: &ServiceKey) -> impl Iterator<Item = ZnodePath> + use<'_> {
        let leaves =
            self.owners.get(&Owner::Service(key.clone())).into_iter().flat_map(|state| &state.leaves);
        let rules = leaves.filter(|path| is_rule_directory(path.directory()) && self.owned(*path).is_some());
        rules.map(CompactPath::expand)
    }

    /// The leaves that an owner has in ZooKeeper.
    pub(crate) fn leaves_held_by(&self, owner: &Owner) -> impl Iterator<Item = ZnodePath> + use<'_> {
        let leaves = self.owners.get(owner).into_iter().flat_map(|state| &state.leaves);
        leaves.filter(|path| self.owned(*path).is_some()).map(CompactPath::expand)
    }

    /// The leaves that a Service has in the directories of one format. The others cost no lookup.
    pub(crate) fn leaves_in_format(&self, key: &ServiceKey, format: Format) -> Vec<ZnodePath> {
        let leaves =
            self.owners.get(&Owner::Service(key.clone())).into_iter().flat_map(|state| &state.leaves);
        let leaves = Vec::from_iter(leaves);
        let by_directory = leaves.chunk_by(|one, other| one.directory() == other.directory());
        let of_format = by_directory.filter(|all| self.roots.format_of(&all[0].expand()) == Some(format));
        of_format.flatten().filter(|path| self.owned(**path).is_some()).map(|path| path.expand()).collect()
    }

    /// The bridge's leaves in a directory that no other Service holds, sorted.
    pub(crate) fn claimable_leaves(&self, key: &ServiceKey, directory: &ZnodePath) -> Vec<ZnodePath> {
        let is_free = |path: &ZnodePath| self.holder(path).is_none_or(|holder| holder.service() == Some(key));
        let mut leaves = Vec::from_iter(self.leaves_in(directory).filter(is_free));
        leaves.sort();
        leaves
    }
}
