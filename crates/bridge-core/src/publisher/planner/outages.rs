//! Finds the directories in which callers may have lost the missing providers of a Service.
//!
//! | providers are missing, and | the check reads | the accident that this prevents |
//! |---|---|---|
//! | another provider of the Service is found | nothing | A page for a Job, or for a rollout that the gate has stopped. |
//! | a provider is refused, or the rules have revoked a name | nothing | A page for what an administrator intends. |
//! | the Service was never published | nothing | A page for a slow first start, or for a workload that only consumes. |
//! | the Service was published | its last directories | A page for an interface that an earlier release has dropped. |
//! | they lack the label of the Service that has published them | that Service's last directories | No page after a release with a wrong label. |

use std::collections::BTreeSet;
use std::time::Duration;

use super::Planner;
use super::unpublished_pods::services_named_after;
use crate::model::{ServiceKey, ZnodePath};
use crate::publisher::store::StoreView;
use crate::verdict::{Cause, OutageCheck, Provider, Providers};

impl Planner {
    /// What decides whether these providers, which are listed under `service`, have an outage. `None` if they have none.
    /// `publisher` is that Service, or the result of [`Planner::former_publisher`].
    pub fn outage_check(
        &self,
        service: &ServiceKey,
        publisher: &ServiceKey,
        providers: &Providers,
    ) -> Option<OutageCheck> {
        let causes = || providers.values().filter_map(Provider::cause);
        if !providers.values().any(Provider::may_fail) || providers.values().any(Provider::is_found) {
            return None;
        }
        let is_revoked = self.guard.revocations.services.contains_key(&publisher.to_string());
        if is_revoked || causes().any(Cause::is_refusal) {
            return None;
        }
        // The leader does not list the healthy pods beside an unselected one, but their leaves show that they exist.
        // Only these causes can empty one directory of a Service that has leaves in another.
        let concerns_one_directory = |cause: &Cause| {
            matches!(cause, Cause::NotWritten | Cause::NoAddress | Cause::LoadBalancerPending)
        };
        if self.is_published(publisher) && !causes().any(concerns_one_directory) {
            return None;
        }
        let directories = self.last_directories(publisher);
        if directories.is_empty() {
            return None;
        }
        Some(OutageCheck {
            service: service.clone(),
            publisher: publisher.clone(),
            directories,
            needs_former_child: causes().any(|cause| *cause == Cause::NotWritten),
        })
    }

    /// The Service that has published the predecessors of an unselected pod, and now publishes nothing. It is named
    /// after the pod's workload, or has had one of the directories of what the pod has `staged`.
    pub fn former_publisher(&self, pod: &ServiceKey, staged: &[ZnodePath]) -> Option<ServiceKey> {
        let mut named = services_named_after(pod);
        if let Some(key) = named.find(|key| !self.last_directories(key).is_empty()) {
            return if self.is_published(&key) { None } else { Some(key) };
        }
        if staged.is_empty() {
            return None;
        }
        let recorded = self.guard.recorded().chain(self.guard.former_directories.services());
        let idle = recorded.filter(|key| key.namespace == pod.namespace && !self.is_published(key));
        idle.filter(|key| self.last_directories(key).iter().any(|path| staged.contains(path))).min().cloned()
    }

    /// Eventually forgets where a Service was published, unless it is `used` by a check or still asks to be published.
    pub fn expire_former_directories(
        &mut self,
        store: &impl StoreView,
        mut used: BTreeSet<ServiceKey>,
        now: Duration,
    ) {
        for key in self.guard.former_directories.services() {
            if store.service(key).is_some_and(|service| self.requests_publication(service)) {
                used.insert(key.clone());
            }
        }
        self.guard.former_directories.expire(&used, now);
    }

    /// Whether a Service, which may no longer exist, has any instance znode.
    pub(super) fn is_published(&self, key: &ServiceKey) -> bool {
        self.service_state(key).is_some_and(|state| state.has_leaves)
    }

    /// The directories in which a Service is published, or else was last. Empty if it never was.
    fn last_directories(&self, key: &ServiceKey) -> BTreeSet<ZnodePath> {
        let mut paths = self.guard.last_good(key).directories();
        if paths.is_empty() {
            paths = self.guard.former_directories.get(key).cloned().unwrap_or_default();
        }
        paths.iter().filter_map(|path| ZnodePath::new(path).ok()).collect()
    }
}
