//! Finds the strict pods that are ready although no published Service selects them, as after the deletion of their
//! Service. An open gate never closes, so nothing else shows that consumers have lost them.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::fmt;
use std::sync::Arc;

use crate::model::{GatedPod, PodId, Service, ServiceKey};
use crate::publish::{ExportSource, LastGood, publications};
use crate::publisher::StoreView;
use crate::rules::Rules;

/// The pod label by which the Services of `adopt` select. Its value is the name of the Service.
pub const SERVICE_LABEL: &str = "zoobridge.io/service";
/// Stands for the Service of pods without [`SERVICE_LABEL`].
const UNNAMED: &str = "*";

/// The unselected pods of one namespace that have the same [`SERVICE_LABEL`], or none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnselectedPods {
    /// The Service that their label names, or `*`.
    pub service: ServiceKey,
    /// Their number.
    pub count: usize,
    /// The first of them by name.
    pub first: ServiceKey,
    /// The uid of that pod.
    pub uid: Arc<str>,
}

impl UnselectedPods {
    /// What to do about them.
    pub const REMEDY: &str = "apply the manifest of their Service again, or correct its selector and annotations; if \
                              this is intended, annotate the pods with zoobridge.io/strict=preview";

    /// Those among these pods, which must be ready and strict. A pod may occur twice.
    pub fn among<'p>(
        store: &impl StoreView,
        rules: &Rules,
        pods: impl Iterator<Item = (PodId, &'p GatedPod)>,
    ) -> Vec<UnselectedPods> {
        let mut pods: HashMap<PodId, &GatedPod> = pods.collect();
        let namespaces: HashSet<_> = pods.values().map(|pod| &pod.key.namespace).collect();
        let others = Vec::from_iter(rules.of_others());
        let is_published = |service: &&Service| {
            let mut of_ensembles = [rules].into_iter().chain(&others);
            namespaces.contains(&service.key.namespace)
                && of_ensembles.any(|rules| requests_publication(service, rules))
        };
        let mut published = BTreeMap::<_, Vec<_>>::new();
        let mut serving = BTreeSet::new();
        for service in store.services().filter(is_published) {
            published.entry(&service.key.namespace).or_default().push(service);
            // This leaves few pods to compare with each selector.
            for pod in store.pods_of(&service.key).flatten().flatten() {
                pods.remove(pod);
            }
            let mut endpoints = store.slices_of(&service.key).flat_map(|(slice, _)| &slice.endpoints);
            if endpoints.any(|endpoint| endpoint.conditions.ready) {
                serving.insert(&service.key);
            }
        }
        let mut groups = BTreeMap::<ServiceKey, Vec<&GatedPod>>::new();
        for pod in pods.into_values() {
            let name = pod.labels.get(SERVICE_LABEL).map_or(UNNAMED, String::as_str);
            let named = ServiceKey::new(&pod.key.namespace, name);
            let mut candidates = published.get(&pod.key.namespace).into_iter().flatten();
            // If their own Service has other ready pods, its selector was narrowed, as in a blue-green release.
            if !serving.contains(&named) && !candidates.any(|service| service.selects(pod)) {
                groups.entry(named).or_default().push(pod);
            }
        }
        let summarized = groups.into_iter().filter_map(|(service, pods)| {
            let first = pods.iter().min_by_key(|pod| &pod.key)?;
            Some(UnselectedPods {
                service,
                count: pods.len(),
                first: first.key.clone(),
                uid: Arc::clone(&first.uid),
            })
        });
        summarized.collect()
    }
}

impl fmt::Display for UnselectedPods {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "no published Service selects the ready pod {}", self.first)?;
        if self.count > 1 {
            write!(f, " and {} more", self.count - 1)?;
        }
        if &*self.service.name != UNNAMED {
            write!(f, ", whose label names the Service {}", self.service.name)?;
        }
        Ok(())
    }
}

/// A request that is invalid or not granted counts too, since the Service then has a refusal.
fn requests_publication(service: &Service, rules: &Rules) -> bool {
    if ExportSource::of(service, rules, &LastGood::default()) != ExportSource::Service {
        return true;
    }
    let requested = publications(service, rules);
    !requested.wanted.is_empty() || !requested.refusals.is_empty()
}
