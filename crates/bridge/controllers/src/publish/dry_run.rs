//! Computes what the bridge would write, by running its own planner and writer on an in-memory tree.
//!
//! ```text
//!   Store ──┐                           ┌──▶ writes, by Service
//!   Tree  ──┴─▶ Planner ⇄ InMemoryTree ─┴──▶ refusals
//! ```
//!
//! `plan`, `diff`, `explain` and `run --dry-run` use it, so their output matches what the daemon does. It always
//! terminates: each plan is applied at once, and failures are not retried.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use zk_wire::ids::SessionId;
use zoobridge_io::kubernetes::Store;
use zoobridge_io::zookeeper::{Records, Tree, stored_holds};
use zoobridge_model::owner::Owner;
use zoobridge_model::rules::{Policy, Rules};
use zoobridge_model::{ServiceKey, ZnodePath};
use zoobridge_publish::exports::{ExportSources, IgnoredRegistration, RegistrationRoots};
use zoobridge_publish::groups::Groups;
use zoobridge_publish::split::SourceKind;
use zoobridge_publish::traffic::TrafficProblem;
use zoobridge_publish::{
    Audit, Desired, Explained, Exports, KeptZnodes, Planned, Planner, Refusal, RegistrationEvent, Roots,
    StoredState,
};

use super::in_memory_tree::{InMemoryTree, Write};
use super::write::write;
use crate::report::Verb;

/// A bridge that only simulates its writes. Its clock is frozen: no endpoint finishes draining, and failures are not
/// retried.
#[derive(Debug)]
pub struct DryRun {
    planner: Planner,
    in_memory_tree: InMemoryTree,
    /// What the last plan of each owner has kept, for owners that keep anything.
    kept: BTreeMap<Owner, KeptZnodes>,
}

const NOW: Duration = Duration::ZERO;

/// The result of a dry run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DryRunResult {
    /// The writes in their order. The Service is `None` for leaves that no Service wants any more.
    pub writes: Vec<(Option<ServiceKey>, Write)>,
    /// The current refusals of each Service whose refusals have changed.
    pub refusals: BTreeMap<ServiceKey, BTreeSet<Refusal>>,
}

impl DryRun {
    /// A bridge that has taken over these sessions in this tree.
    #[must_use]
    pub fn new(rules: Rules, roots: Roots, tree: Tree, ours: BTreeSet<SessionId>) -> Self {
        let inherited = tree.leaves(&ours).into_iter().map(|(path, owned)| (path.into(), owned)).collect();
        let planner = Planner::new(rules, roots, inherited, Audit::every(Duration::MAX));
        // No time passes in a dry run, so no change may wait.
        let planner = planner.with_limits(Policy::default(), Duration::ZERO);
        DryRun { planner, in_memory_tree: InMemoryTree::new(tree, ours), kept: BTreeMap::new() }
    }

    /// Restricts what it may write.
    #[must_use]
    pub fn with_policy(self, policy: Policy) -> Self {
        DryRun { planner: self.planner.with_limits(policy, Duration::ZERO), ..self }
    }

    /// Also publishes these groups. The clock is frozen at this time, in milliseconds since 1970.
    #[must_use]
    pub fn with_groups(self, groups: Groups, now_ms: i64) -> Self {
        DryRun { planner: self.planner.with_groups(groups, now_ms), ..self }
    }

    /// Uses the last known good requests in these records. No deletions are held. The time is in milliseconds since 1970.
    pub fn with_records(self, records: &Records, now_ms: i64) -> Self {
        let stored = StoredState::new(Duration::ZERO, now_ms, records, Vec::new());
        DryRun { planner: self.planner.with_stored(stored), ..self }
    }

    /// Like [`DryRun::with_records`], and continues the leader's holds.
    pub fn with_holds(self, records: &Records, now_ms: i64) -> Self {
        let hold_for = self.planner.rules().hold_for();
        let stored = StoredState::continuing(hold_for, now_ms, records, stored_holds(records));
        DryRun { planner: self.planner.with_stored(stored), ..self }
    }

    /// The znodes that stay although Kubernetes and the rules do not ask for them. The Service is `None` for leaves that
    /// no Service claims.
    pub fn kept(&self) -> impl Iterator<Item = (Option<ServiceKey>, &KeptZnodes)> {
        self.kept
            .iter()
            .map(|(owner, kept)| ((*owner != Owner::Nobody).then(|| owner.clone().encode()), kept))
    }

    /// Lets Services take their exports from these sources. `tree` must include the staging root. Also compares
    /// the foreign registrations in `tree` with what the bridge would publish.
    #[must_use]
    pub fn with_exports(mut self, sources: ExportSources, tree: &Tree, records: &Records) -> Self {
        let roots = sources.staging.as_ref().map(RegistrationRoots::staging).unwrap_or_default();
        let found = tree.znodes.iter().filter_map(|(path, znode)| {
            Some((path.clone(), Some(roots.read(path, znode.data.as_ref()?, &znode.stat)?)))
        });
        self.planner = self.planner.with_exports(Exports::new(sources, records, Duration::ZERO));
        self.planner.staged(RegistrationEvent::Found(found.collect()));
        self.planner.staged(RegistrationEvent::Complete);
        let roots = RegistrationRoots::real(self.planner.roots());
        let foreign = tree.znodes.iter().filter(|(path, _)| !self.planner.is_ours(path));
        let found = foreign.filter_map(|(path, znode)| {
            let data = znode.data.as_ref()?;
            let metadata =
                roots.metadata_of(path, data).and_then(|path| tree.znodes.get(&path)?.data.as_deref());
            Some((path.clone(), Some(roots.read_with(path, data, &znode.stat, metadata)?)))
        });
        let found = RegistrationEvent::Found(found.collect());
        self.planner.self_registered(found);
        self.planner.self_registered(RegistrationEvent::Complete);
        self
    }

    /// The addresses of a Service's endpoints whose registrations the tree must have, in whichever directory.
    pub fn addresses_to_search(&self, key: &ServiceKey) -> BTreeSet<IpAddr> {
        self.planner.addresses_to_search(key)
    }

    /// Says that the tree has the registrations only of these addresses, as of the leader's last search.
    pub fn set_searched(&mut self, addresses: BTreeSet<IpAddr>) {
        self.planner.self_registered(RegistrationEvent::Searched(addresses));
    }

    /// Queues Services that may have changed for a plan.
    pub fn observed(&mut self, changed: impl IntoIterator<Item = ServiceKey>) {
        self.planner.observed(changed.into_iter().map(Owner::decode));
    }

    /// See [`Planner::source_changed`].
    pub fn source_changed(&mut self, store: &Store, kind: SourceKind, namespace: Option<&str>) {
        self.planner.source_changed(store, kind, namespace);
    }

    /// Replaces the rules and queues all Services for a plan.
    pub fn rule(&mut self, rules: Rules, store: &Store) {
        self.planner.set_rules(rules, store, NOW);
    }

    /// The leaves and shared znodes that a Service should have.
    #[must_use]
    pub fn desired(&self, store: &Store, key: &ServiceKey) -> Desired {
        self.planner.desired(store, &Owner::decode(key.clone()), NOW)
    }

    /// The names under which a Service is published whenever it has ready endpoints, each with its directory.
    pub fn names(&self, store: &Store, key: &ServiceKey) -> BTreeSet<(ZnodePath, String)> {
        self.planner.names(store, key, NOW)
    }

    /// Explains what happens to each endpoint of a Service. `None` if the Service does not exist.
    #[must_use]
    pub fn explain(&self, store: &Store, key: &ServiceKey) -> Option<Vec<Explained>> {
        self.planner.explain(store, key, NOW)
    }

    /// Why consumers lack exports of a Service's ready pods.
    pub fn withheld(&self, store: &Store, key: &ServiceKey) -> BTreeSet<String> {
        store.service(key).map(|service| self.planner.withheld(store, service, NOW)).unwrap_or_default()
    }

    /// The planner, with the simulated writes.
    #[must_use]
    pub fn planner(&self) -> &Planner {
        &self.planner
    }

    /// The registrations at the addresses of a Service's ready pods that are none of their exports.
    pub fn ignored(&self, store: &Store, key: &ServiceKey) -> BTreeSet<IgnoredRegistration> {
        store.service(key).map(|service| self.planner.ignored(store, service)).unwrap_or_default()
    }

    /// Plans and simulates until nothing is left to do. Does nothing before the store is complete.
    pub async fn settle(&mut self, store: &Store) -> DryRunResult {
        let mut dry_run_result = DryRunResult::default();
        if !store.is_synced() {
            return dry_run_result;
        }
        self.planner.sync(store, NOW);
        let mut touched = BTreeSet::new();
        loop {
            while let Some(Planned { owner, change, kept, .. }) = self.planner.next(store, NOW) {
                self.kept.remove(&owner);
                self.kept.extend((!kept.is_empty()).then(|| (owner.clone(), kept)));
                if let Some(change) = change {
                    let outcome = write(&self.in_memory_tree, change, None).await;
                    self.planner.written(&owner, outcome, NOW, |_| true);
                    let key = (owner != Owner::Nobody).then(|| owner.clone().encode());
                    let writes = self.in_memory_tree.take_writes();
                    dry_run_result.writes.extend(writes.into_iter().map(|write| (key.clone(), write)));
                }
                touched.insert(owner);
            }
            let pending_reads = self.planner.take_pending_reads(usize::MAX);
            let has_read = !pending_reads.is_empty();
            for read in pending_reads {
                let result = self.in_memory_tree.read_result(&read.dirty().path);
                self.planner.on_read(read, result, NOW, |_| true);
            }
            if self.planner.take_wants_lists() {
                self.planner.listed(Some(self.in_memory_tree.ephemerals()), NOW);
            } else if !has_read {
                break;
            }
        }
        for owner in touched {
            if let Some((_, now)) = self.planner.take_refusals(&owner) {
                dry_run_result.refusals.insert(owner.encode(), now);
            }
        }
        dry_run_result.drop_simulated_takeovers();
        dry_run_result
    }
}

impl DryRunResult {
    /// Pods have not taken over a directory in which their leaves are only simulated.
    fn drop_simulated_takeovers(&mut self) {
        for (key, write) in &self.writes {
            if let (Some(key), Write::Leaf(Verb::Create, path)) = (key, write)
                && let Some((refusals, directory)) = self.refusals.get_mut(key).zip(path.parent())
                && refusals.remove(&Refusal::Traffic(TrafficProblem::TakenOver(directory)))
                && refusals.is_empty()
            {
                self.refusals.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests;
