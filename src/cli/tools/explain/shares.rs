//! The share of the calls that a Service's pods get. It is computed from the znodes that exist, not from the plan, so it is
//! also true while the bridge is down or cannot write.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use serde::Serialize;
use zoobridge_core::format::printable;
use zoobridge_core::model::ZnodePath;
use zoobridge_core::publish::Roots;
use zoobridge_core::traffic::{ListedShare, Weighting, listed_share};

use crate::cli::tools::observed::ObservedState;
use crate::cli::tools::terminal;

#[derive(Serialize)]
pub(in crate::cli::tools) struct Share {
    directory: String,
    /// The application, or `interface[:version[:group]]`.
    name: String,
    #[serde(flatten)]
    listed: ListedShare,
    /// Whether the bridge publishes other pods in the directory too.
    #[serde(skip)]
    pub(super) has_other_pods: bool,
}

/// One for each name under which the pods have a share. `leaves` are those that the Service should have.
pub(super) fn read(leaves: &BTreeSet<&ZnodePath>, observed: &ObservedState, roots: &Roots) -> Vec<Share> {
    // A Dubbo URL contains the weight, so the existing znode can have another name than the planned one.
    let addresses: BTreeSet<_> = leaves.iter().filter_map(|leaf| roots.address_of(leaf, &[])).collect();
    let directories: BTreeSet<_> = leaves.iter().filter_map(|leaf| leaf.parent()).collect();
    let mut shares = Vec::new();
    for directory in directories {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        let mut has_other_pods = false;
        for (path, znode) in observed.tree.children(&directory) {
            let data = znode.data.as_deref().unwrap_or_default();
            let Some(provider) = roots.registered(path, data) else { continue };
            let is_pod = leaves.contains(path) || addresses.contains(&(provider.host.clone(), provider.port));
            has_other_pods |= !is_pod && observed.tree.is_leaf_of(&observed.ours, path);
            by_name.entry(provider.service).or_default().push((
                provider.host,
                Weighting::read(path.name(), data),
                is_pod,
            ));
        }
        for (name, providers) in by_name {
            if let Some(listed) = listed_share(providers) {
                shares.push(Share { directory: directory.to_string(), name, listed, has_other_pods });
            }
        }
    }
    shares
}

pub(super) fn print(shares: &[Share]) -> io::Result<()> {
    shares.iter().try_for_each(|Share { name, listed, .. }| {
        terminal::line(&format!("share of {}: {listed}", printable(name)))
    })
}
