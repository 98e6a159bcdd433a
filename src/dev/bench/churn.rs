//! Measures the bytes that a server sends to Dubbo consumers during a rolling update: with pods that register
//! themselves, and with the bridge.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use tokio::time::sleep_until;
use tokio_util::task::AbortOnDropHandle;
use zk_client::{Event, Events, Session};
use zk_wire::codes::{AddWatchMode, CreateMode};

use super::child::Child;
use super::herd::Herd;
use super::population::{Population, address, address_in, provider_name, providers};
use super::registrations::create;
use super::stage::{READY, Setting, Stage};

/// The command line of `bench churn`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How many pods the application has. All are replaced, one at a time.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=900))]
    pods: u32,
    /// How many consumers watch the providers.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    consumers: u32,
    /// How long the rolling update takes, in seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    #[command(flatten)]
    setting: Setting,
}

/// The pods of the application, and who registers them.
enum Pods {
    /// Each pod has a session. The oldest comes first.
    Registering(VecDeque<Session>),
    Published {
        population: Box<Population>,
        _bridge: Child,
    },
}

/// The timeout for the last change to reach all consumers.
const VISIBLE: Duration = Duration::from_secs(30);

/// Runs the benchmark and prints the figures.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let mut figures = BTreeMap::new();
    for (name, is_published) in [("self_registered", false), ("bridge", true)] {
        let stage = args.setting.stage().await?;
        let (session, events) = stage.session().await?;
        let mut pods = if is_published {
            Pods::published(&stage, args.pods).await?
        } else {
            Pods::registering(&stage, &session, args.pods).await?
        };
        let herd = Herd::start(&stage.zookeeper, &providers(0), args.consumers).await?;
        let before = herd.received();
        let delay = roll(&args, &stage, &mut pods, &session, events).await?;
        let stat = session.exists(&providers(0)).await?.context("the directory is gone")?;
        let (lists, bytes) = herd.until_listed(stat.pzxid, VISIBLE).await?;
        figures.insert(format!("{name}_sent_mb"), (bytes - before.1) as f64 / 1e6);
        figures.insert(format!("{name}_lists"), (lists - before.0) as f64 / f64::from(args.consumers));
        figures.insert(format!("{name}_max_delay_ms"), delay.as_secs_f64() * 1e3);
        if let Pods::Registering(sessions) = pods {
            futures::future::try_join_all(sessions.into_iter().map(Session::close)).await?;
        }
    }
    args.setting.print(&figures)
}

/// Starts a new pod and stops an old one in turns. Returns the longest time from when a change was due until the event
/// of its znode.
async fn roll(
    args: &Args,
    stage: &Stage,
    pods: &mut Pods,
    session: &Session,
    mut events: Events,
) -> anyhow::Result<Duration> {
    session.add_watch(&providers(0), AddWatchMode::PersistentRecursive).await?;
    let began = Instant::now();
    let changes = 2 * args.pods;
    let due = |change: u32| began + Duration::from_secs(args.seconds) * change / changes;
    let changed = |change: u32| address(if change.is_multiple_of(2) { 100 } else { 10 }, change / 2);
    let mut unseen: HashMap<_, _> = (0..changes).map(|change| (changed(change), due(change))).collect();
    let watching = AbortOnDropHandle::new(tokio::spawn(async move {
        let mut longest = Duration::ZERO;
        while !unseen.is_empty() {
            let Some(Event::Watch(event)) = events.recv().await else { bail!("watch events were lost") };
            let due = address_in(&event.path).and_then(|address| unseen.remove(address));
            longest = longest.max(due.map_or(Duration::ZERO, |due| due.elapsed()));
        }
        Ok(longest)
    }));
    for change in 0..changes {
        sleep_until(due(change).into()).await;
        if change.is_multiple_of(2) {
            pods.start(stage, changed(change)).await?
        } else {
            pods.stop_oldest().await?
        }
    }
    tokio::time::timeout(VISIBLE, watching).await.context("some changes did not reach ZooKeeper")??
}

impl Pods {
    async fn published(stage: &Stage, pods: u32) -> anyhow::Result<Pods> {
        let population = Population::create(stage.client().await?, 1, pods, 100).await?;
        stage.configure("rules: [{formats: [dubbo], names: ['*']}]")?;
        let bridge = stage.bridge()?;
        bridge.until_ready(stage.port, READY).await?;
        Ok(Pods::Published { population: Box::new(population), _bridge: bridge })
    }

    async fn registering(stage: &Stage, session: &Session, count: u32) -> anyhow::Result<Pods> {
        let directory = providers(0);
        let ends = directory.match_indices('/').skip(1).map(|(end, _)| end).chain([directory.len()]);
        let directories =
            ends.map(|end| create(directory[..end].to_owned(), String::new(), CreateMode::Persistent));
        session.multi(directories.collect()).await?;
        let mut pods = Pods::Registering(VecDeque::new());
        for pod in 0..count {
            pods.start(stage, address(10, pod)).await?;
        }
        Ok(pods)
    }

    async fn start(&mut self, stage: &Stage, address: String) -> anyhow::Result<()> {
        match self {
            Pods::Registering(sessions) => {
                let (session, _) = stage.session().await?;
                let path = format!("{}/{}", providers(0), provider_name(0, &address));
                session.multi(vec![create(path, address, CreateMode::Ephemeral)]).await?;
                sessions.push_back(session);
                Ok(())
            }
            Pods::Published { population, .. } => {
                population.change(0, |addresses| addresses.push(address));
                population.settled().await
            }
        }
    }

    async fn stop_oldest(&mut self) -> anyhow::Result<()> {
        match self {
            Pods::Registering(sessions) => {
                Ok(sessions.pop_front().context("no pod is left")?.close().await?)
            }
            Pods::Published { population, .. } => {
                population.change(0, |addresses| drop(addresses.remove(0)));
                population.settled().await
            }
        }
    }
}
