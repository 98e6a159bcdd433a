//! Gives the planner read access to the store.

use std::sync::Arc;

use zoobridge_model::{Known, MemberSource, Members, Nodes, Origin, PodId, Service, ServiceKey, Slice};
use zoobridge_publish::split::{SourceName, SourceState};
use zoobridge_publish::{Annotations, PodOptions, SilentNode, StoreView};

use super::store::Store;

impl StoreView for Store {
    fn is_synced(&self) -> bool {
        Store::is_synced(self)
    }

    fn get(&self, key: &ServiceKey) -> Known<(Option<&Service>, Vec<&Slice>)> {
        Store::get(self, key)
    }

    fn service(&self, key: &ServiceKey) -> Option<&Service> {
        Store::service(self, key)
    }

    fn services(&self) -> impl Iterator<Item = &Service> {
        Store::services(self)
    }

    fn keys(&self) -> impl Iterator<Item = ServiceKey> {
        Store::keys(self)
    }

    fn is_being_deleted(&self, key: &ServiceKey) -> bool {
        Store::is_being_deleted(self, key)
    }

    fn slices_of<'s>(&'s self, key: &ServiceKey) -> impl Iterator<Item = (&'s Slice, &'s Origin)> + use<'s> {
        Store::slices_of(self, key)
    }

    fn pods_of<'s>(&'s self, key: &ServiceKey) -> impl Iterator<Item = &'s [Option<PodId>]> + use<'s> {
        Store::pods_of(self, key)
    }

    fn pod_options(&self, pod: PodId) -> Option<PodOptions> {
        Store::pod_options(self, pod)
    }

    fn pod_annotations(&self, pod: PodId) -> Option<Arc<Annotations>> {
        Store::pod_annotations(self, pod)
    }

    fn awaits_pods(&self) -> bool {
        Store::awaits_pods(self)
    }

    fn source(&self, namespace: &str, name: &SourceName) -> SourceState<'_> {
        self.weight_sources.get(namespace, name)
    }

    fn nodes(&self) -> Option<&Nodes> {
        Store::nodes(self)
    }

    fn silent_node(&self, name: &str) -> Option<SilentNode> {
        Store::silent_node(self, name)
    }

    fn has_node_changed_unseen(&self, name: &str) -> bool {
        Store::has_node_changed_unseen(self, name)
    }

    fn members(&self, source: &MemberSource) -> Known<Members<'_>> {
        Store::members(self, source)
    }

    fn awaits_list(&self, source: &MemberSource) -> bool {
        Store::awaits_list(self, source)
    }

    fn listed_sources(&self) -> impl Iterator<Item = MemberSource> {
        Store::listed_sources(self)
    }
}
