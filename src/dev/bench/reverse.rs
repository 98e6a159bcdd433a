//! Measures the imports of a bridge: how long the first import and a restart take, how soon a registration is in an
//! EndpointSlice, how much is written for it, and what the process costs.
//!
//! The Kubernetes API (kube-dev), the ZooKeeper server and the bridge run in separate processes. Two watches in this
//! process count the bridge's writes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use futures::{Stream, StreamExt};
use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::runtime::watcher::Event;
use kube::runtime::{WatchStreamExt, watcher};
use kube::{Api, Client, ResourceExt};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio_util::task::AbortOnDropHandle;

use super::latency::Latencies;
use super::registrations::{ROOT, RegistrationChange, Registrations};
use super::stage::{READY, Setting, Stage};

/// The command line of `bench reverse`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How many services to register.
    #[arg(long, default_value_t = 5_000, value_parser = clap::value_parser!(u32).range(1..=50_000))]
    services: u32,
    /// The total number of instances, divided equally among the services.
    #[arg(long, default_value_t = 50_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    instances: u32,
    /// How many instances to register or deregister per second while measuring latency.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    rate: u32,
    /// How long to make changes, in seconds.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..=3_600))]
    seconds: u64,
    #[command(flatten)]
    setting: Setting,
}

#[derive(Debug, Serialize)]
struct Figures {
    /// From the start of the process until all instances are in EndpointSlices.
    first_import_s: f64,
    /// From a restart until everything has been read and compared.
    restart_s: f64,
    /// Services and EndpointSlices that the new process wrote until then.
    restart_writes: u64,
    /// From sending a registration or deregistration to ZooKeeper until a watch of the EndpointSlices shows it.
    publish_p50_ms: f64,
    publish_p99_ms: f64,
    /// Writes of EndpointSlices and Services per registration or deregistration.
    slices_written_per_change: f64,
    /// The peak resident memory of both processes.
    rss_mb: f64,
}

/// The changes to Services and EndpointSlices that two watches have reported.
struct ClusterChanges {
    /// Every object that was written or deleted.
    writes: Arc<AtomicU64>,
    /// Addresses that were added to or removed from an EndpointSlice.
    changes: mpsc::UnboundedReceiver<(RegistrationChange, Instant)>,
    _watching: [AbortOnDropHandle<()>; 2],
}

/// The timeout for a change to become visible.
const VISIBLE: Duration = Duration::from_secs(30);

/// Runs the benchmark and prints the figures.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let stage = args.setting.stage().await?;
    args.setting.print(&measure(&args, &stage).await?)
}

async fn measure(args: &Args, stage: &Stage) -> anyhow::Result<Figures> {
    let mut registrations = Registrations::create(stage, args.services, args.instances).await?;
    let import = format!(
        "{{name: bench, format: curator, root: {ROOT}, namespace: default, addresses: [0.0.0.0/0], maxServices: {}, \
         writesPerSecond: 100000}}",
        args.services
    );
    stage.configure(&format!("rules: []\nimports: [{import}]"))?;
    let mut cluster = ClusterChanges::watch(stage.client().await?);

    let began = Instant::now();
    let first = stage.bridge()?;
    first.until_imported(stage.port, READY).await?;
    let first_import = began.elapsed();
    let mut imported = HashSet::new();
    while imported.len() < registrations.len() {
        let (change, _) = cluster.next(VISIBLE).await?;
        ensure!(
            change.is_present && imported.insert(change.address),
            "an endpoint was removed or written twice"
        );
    }
    let mut peak = first.peak_bytes()?;
    first.stop().await?;

    let before = cluster.writes.load(Ordering::Relaxed);
    let began = Instant::now();
    let second = stage.bridge()?;
    second.until_imported(stage.port, READY).await?;
    let restart = began.elapsed();
    // The watches may lag.
    tokio::time::sleep(Duration::from_secs(1)).await;
    let settled = cluster.writes.load(Ordering::Relaxed);

    let changes = u64::from(args.rate) * args.seconds;
    let delays = cluster.delays(&mut registrations, args.rate, changes).await?.quantiles();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let written = cluster.writes.load(Ordering::Relaxed) - settled;
    peak = peak.max(second.peak_bytes()?);
    second.stop().await?;
    Ok(Figures {
        first_import_s: first_import.as_secs_f64(),
        restart_s: restart.as_secs_f64(),
        restart_writes: settled - before,
        publish_p50_ms: delays.p50.as_secs_f64() * 1e3,
        publish_p99_ms: delays.p99.as_secs_f64() * 1e3,
        slices_written_per_change: written as f64 / changes as f64,
        rss_mb: peak as f64 / 1e6,
    })
}

impl ClusterChanges {
    fn watch(client: Client) -> ClusterChanges {
        let writes = Arc::<AtomicU64>::default();
        let (changed, changes) = mpsc::unbounded_channel();
        let services = watcher(Api::<Service>::all(client.clone()), watcher::Config::default());
        let slices = watcher(Api::<EndpointSlice>::all(client), watcher::Config::default());
        let services = services.default_backoff().filter_map(async |event| event.ok());
        let slices = slices.default_backoff().filter_map(async |event| event.ok());
        let count = Arc::clone(&writes);
        let counting = async move {
            let mut services = std::pin::pin!(services);
            while let Some(event) = services.next().await {
                count.fetch_add(u64::from(is_write(&event)), Ordering::Relaxed);
            }
        };
        let watching = [tokio::spawn(counting), tokio::spawn(follow(slices, Arc::clone(&writes), changed))];
        ClusterChanges { writes, changes, _watching: watching.map(AbortOnDropHandle::new) }
    }

    async fn next(&mut self, limit: Duration) -> anyhow::Result<(RegistrationChange, Instant)> {
        match tokio::time::timeout(limit, self.changes.recv()).await {
            Ok(Some(change)) => Ok(change),
            Ok(None) => bail!("the benchmark's watch ended"),
            Err(_) => bail!("a change is not visible after {limit:?}"),
        }
    }

    /// Makes `changes` changes at the requested rate, and measures when each is visible.
    async fn delays(
        &mut self,
        registrations: &mut Registrations,
        rate: u32,
        changes: u64,
    ) -> anyhow::Result<Latencies> {
        let mut pace = tokio::time::interval(Duration::from_secs(1) / rate);
        pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Burst);
        let mut sent = 0;
        let mut due = HashMap::new();
        let mut delays = Latencies::default();
        while sent < changes || !due.is_empty() {
            tokio::select! {
                _ = pace.tick(), if sent < changes => {
                    let began = Instant::now();
                    let RegistrationChange { address, is_present } = registrations.change_one();
                    due.insert((address, is_present), began);
                    sent += 1;
                }
                seen = self.next(VISIBLE) => {
                    let (RegistrationChange { address, is_present }, at) = seen?;
                    match due.remove(&(address, is_present)) {
                        Some(began) => delays.add(at - began),
                        None => bail!("an endpoint changed without a registration or deregistration"),
                    }
                }
            }
        }
        registrations.settled().await?;
        Ok(delays)
    }
}

fn is_write<K>(event: &Event<K>) -> bool {
    matches!(event, Event::Apply(_) | Event::Delete(_))
}

/// Reports each address that is added to or removed from a slice, and counts the writes.
async fn follow(
    events: impl Stream<Item = Event<EndpointSlice>>,
    writes: Arc<AtomicU64>,
    changed: mpsc::UnboundedSender<(RegistrationChange, Instant)>,
) {
    let mut events = std::pin::pin!(events);
    let mut slices = HashMap::<String, HashSet<String>>::new();
    while let Some(event) = events.next().await {
        let at = Instant::now();
        writes.fetch_add(u64::from(is_write(&event)), Ordering::Relaxed);
        let (Event::Apply(slice) | Event::InitApply(slice)) = event else { continue };
        let name = slice.name_any();
        let now: HashSet<_> = slice.endpoints.into_iter().flat_map(|endpoint| endpoint.addresses).collect();
        let before = slices.insert(name.clone(), now).unwrap_or_default();
        let now = &slices[&name];
        let added = now
            .difference(&before)
            .map(|address| RegistrationChange { address: address.clone(), is_present: true });
        let removed = before
            .difference(now)
            .map(|address| RegistrationChange { address: address.clone(), is_present: false });
        for change in added.chain(removed) {
            if changed.send((change, at)).is_err() {
                return;
            }
        }
    }
}
