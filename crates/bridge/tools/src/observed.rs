//! Reads Kubernetes and ZooKeeper for the tools.

mod one;
mod reader;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::io;
use std::net::IpAddr;
use std::time::Duration;

use anyhow::{Context, anyhow, bail};
use kube::api::ListParams;
use kube::runtime::watcher::Event;
use kube::{Api, Client, Resource};
pub(super) use one::objects_of;
use reader::{RegistryReader, Selection, warn_of_unreadable};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use zk_client::{AttachError, Events, Opening, Options, Permit, RequestError, Session};
use zk_wire::ids::SessionId;
use zoobridge_config::Config;
use zoobridge_controllers::publish::{DryRun, DryRunResult};
pub(super) use zoobridge_io::clock::now_ms;
use zoobridge_io::kubernetes::api_error::said;
use zoobridge_io::kubernetes::{LeaseObject, Observation, PodMetadata, Store};
use zoobridge_io::zookeeper::{AttemptError, Ensemble, LEADER, Records, Tree, read_state, stored_holds};
use zoobridge_model::format::printable;
use zoobridge_model::rules::Rules;
use zoobridge_model::{ServiceKey, ZnodePath};

use super::SomeArgs;
use super::imports::{Imports, import_of, imports};
use super::installation::Installation;
use super::terminal::error_line;

/// The state of Kubernetes and ZooKeeper, and what the bridge would do now.
pub(super) struct ObservedState {
    pub(super) store: Store,
    /// The staging root, and the directories that concern the Services. Empty if ZooKeeper cannot be read.
    pub(super) tree: Tree,
    pub(super) knows_zookeeper: bool,
    /// Whether only the objects and records of one Service were read.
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
#[derive(Clone, Copy)]
pub(super) enum Holds {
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
    /// Reads both sides and does a dry run, which continues the leader's holds. Unless it `is_full`, it leaves the
    /// search for self-registrations to the leader.
    pub(super) async fn read(
        config: &Config,
        client: &Client,
        namespace: &str,
        is_full: bool,
    ) -> anyhow::Result<ObservedState> {
        let selection = if is_full { Selection::All } else { Selection::AllWithoutSearch };
        Self::read_selected(config, client, namespace, selection, Holds::Continued).await
    }

    /// Like [`ObservedState::read`], as if all holds had ended.
    pub(super) async fn read_without_holds(
        config: &Config,
        client: &Client,
        namespace: &str,
    ) -> anyhow::Result<ObservedState> {
        Self::read_selected(config, client, namespace, Selection::All, Holds::Ended).await
    }

    /// Like [`ObservedState::read`]. If the command line names Services, only their plans are meaningful.
    pub(super) async fn read_named(
        config: &Config,
        client: &Client,
        namespace: &str,
        args: &SomeArgs,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let keys: Vec<_> = args.named_keys().cloned().collect();
        let selection = if args.services.is_empty() { Selection::All } else { Selection::Only(&keys) };
        Self::read_selected(config, client, namespace, selection, holds).await
    }

    /// Like [`ObservedState::read`], and also returns the number of the bridge's leaves in each session.
    pub(super) async fn read_counting_leaves(
        config: &Config,
        client: &Client,
        namespace: &str,
        is_full: bool,
    ) -> anyhow::Result<(ObservedState, BTreeMap<SessionId, usize>)> {
        let observed = Self::read(config, client, namespace, is_full).await?;
        let mut leaves = BTreeMap::new();
        for (path, znode) in &observed.tree.znodes {
            if observed.tree.is_leaf_of(&observed.ours, path) {
                *leaves.entry(znode.stat.ephemeral_owner).or_default() += 1;
            }
        }
        Ok((observed, leaves))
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
        let mut dry_run = dry_run(config, rules, &self.tree, &self.ours, &self.records)?
            .with_records(&self.records, now_ms());
        dry_run.settle(&self.store).await;
        Ok(dry_run)
    }

    async fn read_selected(
        config: &Config,
        client: &Client,
        namespace: &str,
        selection: Selection<'_>,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let (store, (session, registry, namespace)) =
            tokio::try_join!(services(config, client), own_state(config, client, namespace))?;
        let mut observed =
            RegistryReader::new(config, &session)?.plan(selection, store, registry, holds).await?;
        // The session holds no znodes. If this request is lost, the session expires.
        let _ = session.close().await;
        let may_be_imported = |key: &ServiceKey| {
            config.imports.iter().any(|import| import.may_write_to(&key.namespace))
                || observed.store.service(key).is_none_or(|service| service.is_imported)
        };
        let ownership = observed.ownership();
        observed.imports = match selection {
            Selection::Only(keys) if !keys.iter().any(may_be_imported) => Imports::default(),
            Selection::Only([key])
                if config.imports.iter().any(|import| import.may_write_to(&key.namespace)) =>
            {
                import_of(config, client, &namespace, &ownership, key).await?
            }
            _ => imports(config, client, &namespace, &ownership).await?,
        };
        Ok(observed)
    }

    /// What imports need to recognize the bridge's own leaves.
    fn ownership(&self) -> Registry {
        let tree = Tree { statics: self.tree.statics.clone(), ..Tree::default() };
        Registry { tree, ours: self.ours.clone(), records: self.records.clone() }
    }

    /// Plans everything but the imports. For `searched`, see [`DryRun::set_searched`].
    async fn plan(
        config: &Config,
        store: Store,
        registry: Option<Registry>,
        searched: Option<BTreeSet<IpAddr>>,
        holds: Holds,
    ) -> anyhow::Result<ObservedState> {
        let knows_zookeeper = registry.is_some();
        let Registry { tree, ours, records } = registry.unwrap_or_default();
        let dry_run = dry_run(config, config.rules.clone(), &tree, &ours, &records)?;
        let mut dry_run = match holds {
            Holds::Continued => dry_run.with_holds(&records, now_ms()),
            Holds::Ended => dry_run.with_records(&records, now_ms()),
        };
        if let Some(addresses) = searched {
            dry_run.set_searched(addresses);
        }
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

fn dry_run(
    config: &Config,
    rules: Rules,
    tree: &Tree,
    ours: &BTreeSet<SessionId>,
    records: &Records,
) -> anyhow::Result<DryRun> {
    let dry_run = DryRun::new(rules, config.roots()?, tree.clone(), ours.clone()).with_policy(config.policy);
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
        sources::list_sources(client, None, &config.rules, &mut store).await;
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

/// Reads the providers of all clients at a limited rate, which sessions belong to the bridge, and its state.
pub(super) async fn read_ensemble(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Tree, BTreeSet<SessionId>, Records)> {
    let (session, Registry { ours, records, .. }, _) = own_state(config, client, namespace).await?;
    let own = config.own()?;
    let reader = RegistryReader::new(config, &session)?;
    let tree = async { reader.read_all_providers().await?.with_statics(&session, &own).await };
    let tree = tree.await.context("cannot read ZooKeeper")?;
    let _ = session.close().await;
    warn_of_unreadable(&tree);
    Ok((tree, ours, records))
}

/// Reads which sessions and persistent leaves belong to the bridge. Also returns the namespace in which it was found.
pub(super) async fn registry(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Registry, String)> {
    let (session, mut registry, namespace) = own_state(config, client, namespace).await?;
    RegistryReader::new(config, &session)?
        .find_statics(&mut registry.tree)
        .await
        .context("cannot read ZooKeeper")?;
    let _ = session.close().await;
    Ok((registry, namespace))
}

/// Opens a session, and reads everything but the tree. Also returns the namespace in which the bridge was found.
async fn own_state(
    config: &Config,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<(Session, Registry, String)> {
    let session = session(config).await?;
    let installation = Installation::find(config, client, namespace, &session).await?;
    let ours = installation.sessions(config, client, &session).await?;
    let records = read_state(&session, &config.own()?, None).await.context("cannot read ZooKeeper")?;
    Ok((session, Registry { tree: Tree::default(), ours, records }, installation.namespace))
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
