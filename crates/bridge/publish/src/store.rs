//! What the planner reads of Kubernetes.

use std::sync::Arc;

use zoobridge_model::{Known, MemberSource, Members, Nodes, Origin, PodId, Service, ServiceKey, Slice};

use crate::request::{Annotations, PodOptions};
use crate::split::{SourceName, SourceState};

/// A node with `Ready: Unknown`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SilentNode {
    /// Whether it would take traffic if it were ready.
    pub is_eligible: bool,
}

/// Read access to the current objects in Kubernetes.
pub trait StoreView {
    /// Whether all watches have completed a list. Before that, an object that is not in the store may still exist.
    fn is_synced(&self) -> bool;

    /// A Service and its slices; unknown until all watches have completed a list.
    fn get(&self, key: &ServiceKey) -> Known<(Option<&Service>, Vec<&Slice>)>;

    /// The Service, as far as the watches have reported it.
    fn service(&self, key: &ServiceKey) -> Option<&Service>;

    /// All Services, in no particular order.
    fn services(&self) -> impl Iterator<Item = &Service>;

    /// The key of every Service that exists or has slices.
    fn keys(&self) -> impl Iterator<Item = ServiceKey>;

    /// Whether only finalizers keep the Service from being deleted.
    fn is_being_deleted(&self, key: &ServiceKey) -> bool;

    /// The Service's slices with their versions, as far as the watches have reported them.
    fn slices_of<'s>(
        &'s self,
        key: &ServiceKey,
    ) -> impl Iterator<Item = (&'s Slice, &'s Origin)> + use<'s, Self>;

    /// The pods of the endpoints of each slice, in the order of [`StoreView::slices_of`].
    fn pods_of<'s>(&'s self, key: &ServiceKey) -> impl Iterator<Item = &'s [Option<PodId>]> + use<'s, Self>;

    /// The annotations of a pod; `None` if it is not known.
    fn pod_annotations(&self, pod: PodId) -> Option<Arc<Annotations>>;

    /// The options of a pod; `None` if it is not known.
    fn pod_options(&self, pod: PodId) -> Option<PodOptions>;

    /// Whether pods are watched, and their list is not complete.
    fn awaits_pods(&self) -> bool;

    /// The object with the weights of a Service in this namespace.
    fn source(&self, namespace: &str, name: &SourceName) -> SourceState<'_>;

    /// All nodes; `None` if the bridge does not watch them, or before their list is complete.
    fn nodes(&self) -> Option<&Nodes>;

    /// The node of this name, if its kubelet is silent.
    fn silent_node(&self, name: &str) -> Option<SilentNode>;

    /// Whether this node was unready both before and in the last list of the nodes, but was written in between.
    fn has_node_changed_unseen(&self, name: &str) -> bool;

    /// The members that come from this source. Unknown before its list is complete.
    fn members(&self, source: &MemberSource) -> Known<Members<'_>>;

    /// Whether the watch of this source has ended, so that its members are out of date until a list is complete.
    fn awaits_list(&self, source: &MemberSource) -> bool;

    /// The sources of members whose list is complete.
    fn listed_sources(&self) -> impl Iterator<Item = MemberSource>;
}
