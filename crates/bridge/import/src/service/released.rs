//! Plans a Service that its team has taken over.
//!
//! The Service loses the bridge's labels and annotations, and is not written after that. Each of the bridge's slices names
//! its import instead. An import adds its instances while it has a slice there, or while the Service asks for it.
//!
//! Without a selector, the Service has no other endpoints. An empty slice then stays, so that instances can return.

use std::collections::{BTreeMap, BTreeSet};

use super::{Planning, add_missing, protocol_ports};
use crate::change::{ObjectChange, ServiceWanted};
use crate::instance::Backends;
use crate::ports::PortLayout;
use crate::registry::Registry;
use crate::slices::{SliceWriter, deleted, rewritten, slices};
use crate::state::{ObservedEndpoints, ObservedService, ObservedSlice, OurService};
use crate::takeover::IMPORT_ANNOTATION;
use crate::{ImportRefusal, election};

impl Planning<'_> {
    pub(super) fn plan_released(&mut self, service: &OurService) {
        self.assign_slices(service);
        // Until a slice is labelled, only the Service names its import. So the release waits for the response to that
        // write, which causes the next plan.
        if !self.plan.changes.is_empty() {
            return;
        }
        if !failpoints::is_active("freezes-released") {
            self.follow_instances(service);
        }
        // Its first slice may still be needed, and nothing would name the import after the release.
        let is_unread =
            self.position(&service.import).is_some_and(|index| !self.imports[index].is_readable());
        let awaits_slice = self.state.slices.is_empty() && (is_unread || self.pods.is_pending);
        if matches!(self.state.service, Some(ObservedService::Ours(_))) && !awaits_slice {
            let was = Some(service.version.clone());
            self.plan.changes.push(ObjectChange::Service { was, service: ServiceWanted::release(service) });
        }
    }

    /// Labels each slice with its import. One whose import is unknown goes to an import with instances, or is deleted.
    fn assign_slices(&mut self, service: &OurService) {
        let is_complete = self.imports.iter().all(Registry::is_readable) && !self.context.keeps;
        let writes_here = |registry: &Registry| registry.import().may_write_to(&self.key.namespace);
        // With a selector, the published pods are its own. An import that is not read yet may have instances.
        let has_unread = self.imports.iter().any(|registry| writes_here(registry) && !registry.is_readable());
        let do_pods_count = !service.has_selector && !has_unread && !self.context.keeps;
        let published = self.claims.published(self.key).keys().filter(|_| do_pods_count);
        let mut claims = self.claims.of(self.key).keys().chain(published);
        let successor = claims.next().map(|claim| self.import(claim.import).name.as_str());
        let is_our_namespace = self.imports.is_empty() || self.imports.iter().any(writes_here);
        for (name, slice) in &self.state.slices {
            let writer = slice.import.as_deref().unwrap_or(&service.import);
            if self.is_elsewhere(Some(writer)) {
                continue;
            }
            match self.position(writer).map(|_| writer).or(successor) {
                Some(import) if slice.import.as_deref() == Some(import) => {}
                Some(import) => self.plan.changes.push(labelled(name, slice, import)),
                // A slice without any name of an import may be that of another ensemble.
                None if is_complete && (is_our_namespace || !writer.is_empty()) => {
                    self.plan.changes.extend(deleted([(name, slice)].into_iter()));
                }
                None => {}
            }
        }
    }

    fn follow_instances(&mut self, service: &OurService) {
        let names = self.state.slices.values().filter_map(|slice| slice.import.as_ref());
        let names = names.chain(service.annotations.get(IMPORT_ANNOTATION)).chain([&service.import]);
        let feeding: BTreeSet<usize> = names.filter_map(|name| self.position(name)).collect();
        let mut sharing = self.instances_of(&feeding, service);
        self.prefer_untagged(&mut sharing);
        self.add_kept_endpoints(None, &mut sharing);
        self.omit_own_pods(&mut sharing);
        self.apply_limits(&mut sharing);

        let protocol_ports = protocol_ports(sharing.values());
        let layout =
            PortLayout::of_released(&self.existing_ports(service), &protocol_ports, &self.plain_instances());
        if !layout.reaches_all(&protocol_ports) && !self.details.is_external_name {
            let claim = self.claims.of(self.key).keys().find(|claim| feeding.contains(&claim.import));
            self.plan.refused.extend(claim.map(|claim| ImportRefusal::Selector(claim.source.clone())));
        }
        let mut is_complete = true;
        for &index in &feeding {
            if sharing.contains_key(&index) || self.imports[index].is_readable() {
                self.slices_of(index, sharing.entry(index).or_default(), &layout, service);
            } else {
                is_complete = false;
            }
        }
        // Kubernetes writes the `Endpoints` of a Service with a selector.
        if is_complete && (!service.has_selector || self.details.is_external_name) && !feeding.is_empty() {
            let are_wanted =
                !service.has_selector && feeding.iter().any(|index| self.import(*index).endpoints);
            self.follow_in_endpoints(self.for_endpoints(&sharing, &layout), are_wanted, service);
        }
    }

    /// Leaves the Service's own pods to Kubernetes. Until they are known, no address is added.
    fn omit_own_pods(&self, sharing: &mut BTreeMap<usize, Backends>) {
        let written: BTreeSet<_> = self.state.addresses().collect();
        for backends in sharing.values_mut() {
            backends.retain(|address, _| {
                !self.pods.addresses.contains(&address.ip())
                    && (!self.pods.is_pending || written.contains(address))
            });
        }
    }

    /// The endpoints of these imports. Other claims are refused.
    fn instances_of(&mut self, feeding: &BTreeSet<usize>, service: &OurService) -> BTreeMap<usize, Backends> {
        let written: BTreeSet<_> = self.state.addresses().collect();
        let mut claims = Vec::from_iter(self.claims.of(self.key));
        // Of two sources with one name, the Service stays with the one that it has.
        claims.sort_by_key(|(_, backends)| !backends.keys().any(|address| written.contains(address)));
        let mut sharing: BTreeMap<usize, Backends> = BTreeMap::new();
        for (claim, backends) in claims {
            let is_second = sharing.contains_key(&claim.import) && !self.import(claim.import).join;
            if feeding.contains(&claim.import) && !is_second {
                add_missing(sharing.entry(claim.import).or_default(), backends);
            } else {
                self.refuse_as_foreign(claim, backends);
            }
        }
        // With a selector, the published pods are its own.
        if !service.has_selector {
            for (claim, pods) in self.claims.published(self.key) {
                if feeding.contains(&claim.import) {
                    add_missing(sharing.entry(claim.import).or_default(), pods);
                }
            }
        }
        sharing
    }

    fn slices_of(
        &mut self,
        index: usize,
        backends: &mut Backends,
        layout: &PortLayout,
        service: &OurService,
    ) {
        let import = self.import(index);
        let uid = &service.version.uid;
        if !import.election {
            let by = SliceWriter {
                import: &import.name,
                is_owner: false,
                keeps_empty_slice: !service.has_selector || self.pods.is_pending,
            };
            return self.plan.changes.extend(slices(self.key, uid, by, layout, backends, self.state));
        }
        election::limit(self.state, backends);
        for mut change in election::slices(self.key, uid, layout, backends, self.state) {
            if let ObjectChange::Slice { slice, .. } = &mut change {
                slice.import = Some(import.name.clone());
            }
            self.plan.changes.push(change);
        }
    }

    /// Updates our `Endpoints`, and deletes them with the last slice. Missing ones are created if they `are_wanted`.
    fn follow_in_endpoints(&mut self, backends: Backends, are_wanted: bool, service: &OurService) {
        let service_uid = service.version.uid.clone();
        if self.state.endpoints.is_none() && are_wanted && !backends.is_empty() {
            return self.plan.changes.push(ObjectChange::Endpoints { was: None, backends, service_uid });
        }
        let Some(ObservedEndpoints::Ours(version, found)) = &self.state.endpoints else { return };
        let is_deleted = |change: &&ObjectChange| matches!(change, ObjectChange::DeleteSlice { .. });
        if backends.is_empty()
            && self.plan.changes.iter().filter(is_deleted).count() == self.state.slices.len()
        {
            // Before the slices, since nothing is planned for the Service without them.
            self.plan.changes.insert(0, ObjectChange::DeleteEndpoints { was: version.clone() });
        } else if found.as_ref() != Some(&backends) {
            self.plan.changes.push(ObjectChange::Endpoints {
                was: Some(version.clone()),
                backends,
                service_uid,
            });
        }
    }
}

/// Writes a slice as it is, with the label of an import. One that does not have the bridge's form is deleted.
fn labelled(name: &str, slice: &ObservedSlice, import: &str) -> ObjectChange {
    rewritten(name, slice, Some(import))
        .unwrap_or_else(|| ObjectChange::DeleteSlice { was: slice.version.clone(), name: name.to_owned() })
}
