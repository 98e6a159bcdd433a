//! Reads Kubernetes and ZooKeeper for the tools.

mod one;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use kube::api::ListParams;
use kube::runtime::watcher::Event;
use kube::{Api, Client, Resource};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use zk_client::{AttachError, Events, Opening, Options, Permit, RequestError, Session};
use zk_wire::ids::SessionId;
use zoobridge_controllers::publish::{DryRun, DryRunResult};
use zoobridge_core::format::printable;
use zoobridge_core::model::ZnodePath;
use zoobridge_core::rules::Rules;
use zoobridge_io::kubernetes::api_error::said;
use zoobridge_io::kubernetes::{LeaseObject, Observation, PodMetadata, Store};
use zoobridge_io::zookeeper::{AttemptError, Ensemble, LEADER, Records, Tree, read_state, stored_holds};

use super::imports::{Imports, imports};
use super::installation::Installation;
use super::terminal::error_line;
use crate::config::Config;
pub(super) use one::objects_of;
pub(super) use zoobridge_io::clock::now_ms;

/// The state of Kubernetes and ZooKeeper, and what the bridge would do now.
pub(super) struct ObservedState {
    pub(super) store: Store,
    /// Empty if ZooKeeper cannot be read.
    pub(super) tree: Tree,
    pub(super) knows_zookeeper: bool,
    /// Whether only the znodes of one Service were read.
    pub(super) is_partial: bool,
    /// The sessions of the bridge's Secret.
    pub(super) ours: BTreeSet<SessionId>,
    /// The state that the leader has stored for its successors.
    pub(super) records: Records,
    pub(super) dry_run: DryRun,
    pub(super) dry_run_result: DryRunResult,
    /// The importer's current plan.
    pub(super) imports: Imports,
}

/// What was read from ZooKeeper. See [`ObservedState`] for the fields.
#[derive(Default)]
pub(super) struct Registry {
    pub(super) tree: Tree,
    pub(super) ours: BTreeSet<SessionId>,
    pub(super) records: Records,
}

/// What a dry run assumes about the leader's holds.
enum Holds {
    Continued,
    Ended,
}

pub(super) const LIST_TIMEOUT: Duration = Duration::from_secs(60);
/// The number of objects in one page of a list.
pub(super) const PAGE: u32 = 500;
/// The maximum response size that the tools accept. Other clients can fill directories without a limit.
const MAX_BYTES: usize = 64 << 20;
/// The number of connection attempts, if they are refused immediately.
const ATTEMPTS: usize = 5;
/// The total timeout for connecting.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

impl ObservedState {
    /// Reads both sides and does a dry run, which continues the leader's holds.
    pub(super) async fn read(
        config: &Config,
        client: &Client,
        namespace: &str,
    ) -> anyhow::Result<ObservedState> {
        Self::read_all(config, client, namespace, Holds::Continued).await
    }

    /// Like [`ObservedState::read`], as if all holds had ended.
    pub(super) async fn read_without_holds(
        config: &Config,
        client: &Client,
        namespace: &str,
    ) -> anyhow::Result<ObservedState> {
        Self::read_all(config, client, namespace, Holds::Ended).await
    }

    /// Like [`ObservedState::read`], with less memory: `tree` lacks the bridge's own leaves. Returns their number for
    /// each session instead.
    pub(super) async fn read_counting_leaves(
        config: &Config,
        client: &Client,
        namespace: &str,
    ) -> anyhow::Result<(ObservedState, BTreeMap<SessionId, usize>)> {
        let (store, mut registry, imports) = both_sides(config, client, namespace).await?;
        let whole = std::mem::take(&mut registry.tree);
        let mut leaves = BTreeMap::new();
        for (path, znode) in &whole.znodes {
            if whole.is_leaf_of(&registry.ours, path) {
                *leaves.entry(znode.stat.ephemeral_owner).or_default() += 1;
            } else {
                registry.tree.znodes.insert(path.clone(), znode.clone());
            }
        }
        let observed = Self::plan_in(whole, config, store, Some(registry), Holds::Continued).await?;
        Ok((ObservedState { imports, ..observed }, leaves))
    }

    /// Warns of holds that keep znodes published, for a report that ignores them. Returns whether there is one.
    pub(super) fn warn_of_holds(&self) -> io::Result<bool> {
        let mut holds = stored_holds(&self.records);
        holds.retain(|active| active.hold.keeps_znodes());
        for active in &holds {
            let note = printable(&active.hold.note());
            error_line(&format!(
                "warning: {note}. Held endpoints are still published; this report treats them as withdrawn"
            ))?;
        }
        Ok(!holds.is_empty())
    }

    /// A completed dry run of publishing under other rules, without holds.
    pub(super) async fn dry_run_with(&self, config: &Config, rules: Rules) -> anyhow::Result<DryRun> {
        let mut dry_run = dry_run(config, rules, self.tree.clone(), &self.tree, &self.ours, &self.records)?
            .with_records(&self.records);
        dry_run.settle(&self.store).await;
        Ok(dry_run)
    }

    async fn read_all(
        config: &Config,
        client: &Client,
        namespace: &str,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let (store, registry, imports) = both_sides(config, client, namespace).await?;
        Ok(ObservedState { imports, ..Self::plan(config, store, Some(registry), holds).await? })
    }

    /// Plans everything but the imports.
    async fn plan(
        config: &Config,
        store: Store,
        registry: Option<Registry>,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let simulated = registry.as_ref().map(|registry| registry.tree.clone()).unwrap_or_default();
        Self::plan_in(simulated, config, store, registry, holds).await
    }

    /// The dry run writes to `simulated`.
    async fn plan_in(
        simulated: Tree,
        config: &Config,
        store: Store,
        registry: Option<Registry>,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let knows_zookeeper = registry.is_some();
        let Registry { tree, ours, records } = registry.unwrap_or_default();
        let dry_run = dry_run(config, config.rules.clone(), simulated, &tree, &ours, &records)?;
        let mut dry_run = match holds {
            Holds::Continued => dry_run.with_holds(&records, now_ms()),
            Holds::Ended => dry_run.with_records(&records),
        };
        let dry_run_result = dry_run.settle(&store).await;
        let imports = Imports::default();
        Ok(ObservedState {
            store,
            tree,
            knows_zookeeper,
            is_partial: false,
            ours,
            records,
            dry_run,
            dry_run_result,
            imports,
        })
    }
}

async fn both_sides(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Store, Registry, Imports)> {
    let (store, (registry, namespace)) =
        tokio::try_join!(services(config, client), registry(config, client, namespace))?;
    let imports = imports(config, client, &namespace, &registry).await?;
    Ok((store, registry, imports))
}

/// `tree` needs only the znodes of other clients.
fn dry_run(
    config: &Config,
    rules: Rules,
    simulated: Tree,
    tree: &Tree,
    ours: &BTreeSet<SessionId>,
    records: &Records,
) -> anyhow::Result<DryRun> {
    let dry_run = DryRun::new(rules, config.roots()?, simulated, ours.clone()).with_policy(config.policy);
    Ok(dry_run
        .with_exports(config.export_sources(), tree, records)
        .with_groups(config.groups_here(), now_ms()))
}

/// Lists Services and EndpointSlices once, and the other watched resources. Fails at the first error, with the API
/// server's own message.
pub(super) async fn services(config: &Config, client: &Client) -> anyhow::Result<Store> {
    let extra = config.extra();
    let sources = config.export_sources();
    let mut store = Store::with(&extra).with_exports(&sources);
    let all = ListParams::default;
    let listing = async {
        list(Api::all(client.clone()), all(), &mut store, Observation::Service).await?;
        list(Api::all(client.clone()), all(), &mut store, Observation::Slice).await?;
        if extra.watches_nodes() {
            list(Api::all(client.clone()), all(), &mut store, Observation::Node).await?;
        }
        if extra.pods {
            list(Api::all(client.clone()), all(), &mut store, Observation::Pod).await?;
        } else if sources.pod_annotations {
            list(Api::all(client.clone()), all(), &mut store, PodMetadata::observation).await?;
        }
        for lease in extra.leases() {
            let api = Api::<LeaseObject>::namespaced(client.clone(), &lease.namespace);
            let named = all().fields(&format!("metadata.name={}", lease.name));
            list(api, named, &mut store, |event| Observation::Lease(lease.clone(), event)).await?;
        }
        Ok(store)
    };
    let listed = tokio::time::timeout(LIST_TIMEOUT, listing).await;
    listed.unwrap_or_else(|_| bail!("the API server did not respond within {LIST_TIMEOUT:?}"))
}

async fn list<K>(
    api: Api<K>,
    params: ListParams,
    store: &mut Store,
    seen: impl Fn(Event<K>) -> Observation,
) -> anyhow::Result<()>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    store.observe(seen(Event::Init));
    list_in_pages(api, params, |object| drop(store.observe(seen(Event::InitApply(object))))).await?;
    store.observe(seen(Event::InitDone));
    Ok(())
}

/// Passes each object of a list to `listed`, and keeps only one page in memory.
pub(super) async fn list_in_pages<K>(
    api: Api<K>,
    params: ListParams,
    mut listed: impl FnMut(K),
) -> anyhow::Result<()>
where
    K: Resource<DynamicType = ()> + Clone + Debug + DeserializeOwned,
{
    let mut params = params.limit(PAGE);
    loop {
        let page = api.list(&params).await.map_err(|error| refused(&error));
        let page = page.with_context(|| format!("cannot list {}", K::plural(&())))?;
        page.items.into_iter().for_each(&mut listed);
        match page.metadata.continue_.filter(|token| !token.is_empty()) {
            Some(token) => params = params.continue_token(&token),
            None => return Ok(()),
        }
    }
}

/// The API server's own message, or that it is unavailable.
pub(super) fn refused(error: &kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Service(_) | kube::Error::HyperError(_) => {
            anyhow!("the API server is unavailable: {}", said(error))
        }
        _ => anyhow!(said(error)),
    }
}

/// Reads the znodes below the roots, which sessions belong to the bridge, and its state.
pub(super) async fn read_ensemble(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Tree, BTreeSet<SessionId>, Records)> {
    let (Registry { tree, ours, records }, _) = registry(config, client, namespace).await?;
    Ok((tree, ours, records))
}

/// Like [`read_ensemble`], and also returns the namespace in which the bridge was found.
pub(super) async fn registry(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Registry, String)> {
    let groups = config.groups_here().0.into_iter().map(|group| group.path);
    let roots = config.roots()?.0.into_values().chain(groups).chain(config.export_sources().staging);
    let own = config.own()?;
    let session = session(config).await?;
    let installation = Installation::find(config, client, namespace, &session).await?;
    let ours = installation.sessions(config, client, &session).await?;
    let tree = async { Tree::read(&session, roots).await?.with_statics(&session, &own).await };
    let read = tokio::try_join!(tree, read_state(&session, &own, None));
    let (tree, records) = read.context("cannot read ZooKeeper")?;
    // The session holds no znodes. If this request is lost, the session expires.
    let _ = session.close().await;
    warn_of_unreadable(&tree);
    Ok((Registry { tree, ours, records }, installation.namespace))
}

fn warn_of_unreadable(tree: &Tree) {
    for path in &tree.unreadable {
        tracing::warn!("no permission to read {path}; skipping its descendants");
    }
}

/// The name of the leader replica, as recorded in an ensemble. `fence` is the directory of the fence.
///
/// # Errors
/// See [`RequestError`].
pub(super) async fn leader_name(
    session: &Session,
    fence: &ZnodePath,
) -> Result<Option<String>, RequestError> {
    let found = session.get(&format!("{fence}/{LEADER}")).await?;
    Ok(found.map(|(name, _)| String::from_utf8_lossy(&name).into_owned()))
}

/// Opens a new session with the bridge's identities.
///
/// # Errors
/// ZooKeeper cannot be reached, or lacks the chroot.
pub(super) async fn session(config: &Config) -> anyhow::Result<Session> {
    let ensemble = config.zookeeper.ensemble()?;
    let session = attached(config, ensemble.new_session()).await?;
    let session = session.context("ZooKeeper expired a new session immediately; try again")?;
    match ensemble.missing_chroot(&session).await {
        None => Ok(session),
        Some(unfit) => {
            let _ = session.close().await;
            Err(unfit.into())
        }
    }
}

/// A session with the bridge's identities; `None` if it has expired. Nothing can be watched with it.
pub(super) async fn attached(config: &Config, opening: Opening) -> anyhow::Result<Option<Session>> {
    let attached = connected(&config.zookeeper.ensemble()?, opening).await?;
    Ok(attached.map(|(session, mut events)| {
        tokio::spawn(async move { while events.recv().await.is_some() {} });
        session
    }))
}

/// Attaches a session, and returns it with its watch events; `None` if it has expired.
pub(super) async fn connected(
    ensemble: &Ensemble,
    opening: Opening,
) -> anyhow::Result<Option<(Session, Events)>> {
    let mut connector = ensemble.connector(0);
    let mut last = None;
    let end = Instant::now() + CONNECT_TIMEOUT;
    for _ in 0..ATTEMPTS {
        let permit = std::future::ready(Permit::grant());
        let options = Options { max_frame: MAX_BYTES, ..Options::default() };
        let attaching = ensemble.attach(&mut connector, permit, opening.clone(), options);
        match tokio::time::timeout_at(end, attaching).await {
            Ok(Ok(attached)) => return Ok(Some(attached)),
            Ok(Err(AttemptError::Attach(AttachError::Expired(_)))) => return Ok(None),
            Ok(Err(error)) => last = Some(error),
            Err(_) => break,
        }
    }
    let why = match last {
        // With a single server, the address would be in the message twice.
        Some(AttemptError::Connect(error)) if error.servers == error.last => anyhow!(error.reason),
        Some(error) => error.into(),
        None => anyhow!("no server responded within {} s", CONNECT_TIMEOUT.as_secs()),
    };
    Err(why.context(format!("cannot reach ZooKeeper at {}", ensemble.connect)))
}
