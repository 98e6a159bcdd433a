//! Measures a bridge with many labelled ConfigMaps: its memory and connections, and how soon a change arrives.
//!
//! Half of the ConfigMaps have properties in a path of their own. The others have Dubbo rules in one shared path, and
//! are synced in both directions.

use std::time::{Duration, Instant};

use futures::{StreamExt, TryStreamExt};
use k8s_openapi::api::core::v1::ConfigMap;
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde::Serialize;
use serde_json::{Map, Value, json};
use zk_client::Session;

use super::child::Child;
use super::latency::Latencies;
use super::stage::{READY, Setting, Stage};

/// The command line of `bench bindings`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How many ConfigMaps to bind.
    #[arg(long, default_value_t = 2_000, value_parser = clap::value_parser!(u32).range(2..=20_000))]
    bindings: u32,
    /// How many values to change per second while measuring latency.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    rate: u32,
    /// How long to make changes, in seconds.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=3_600))]
    seconds: u32,
    #[command(flatten)]
    setting: Setting,
}

#[derive(Debug, Serialize)]
struct Figures {
    /// From the start of the process until the last ConfigMap's znodes exist.
    first_sync_s: f64,
    /// From sending a change to one side until a client that polls the other side reads it.
    change_p50_ms: f64,
    change_p99_ms: f64,
    /// The most sockets that the process had open, to the API server and to ZooKeeper.
    sockets: usize,
    /// The peak resident memory.
    rss_mb: f64,
}

const SHARED: &str = "/dubbo/config/dubbo";
const POLL: Duration = Duration::from_millis(5);

/// One ConfigMap, and the key that is changed.
struct Application {
    name: String,
    is_dubbo: bool,
    path: String,
    key: String,
}

impl Application {
    fn new(index: u32) -> Application {
        let name = format!("app-{index}");
        let is_dubbo = index % 2 == 1;
        let (path, key) = if is_dubbo {
            (SHARED.to_owned(), format!("{name}.configurators"))
        } else {
            (format!("/config/{name}"), "service.limit".to_owned())
        };
        Application { name, is_dubbo, path, key }
    }

    /// Two rules of 500 bytes, or 30 properties.
    fn config_map(&self) -> serde_json::Result<ConfigMap> {
        let Application { name, path, key, .. } = self;
        let (form, direction) =
            if self.is_dubbo { ("documents", "both") } else { ("properties", "to-zookeeper") };
        let mut data: Map<String, Value> = if self.is_dubbo {
            [(format!("{name}.tag-router"), format!("{name:500}").into())].into_iter().collect()
        } else {
            (1..30).map(|n| (format!("service.property-{n}"), format!("{name}-{n}").into())).collect()
        };
        data.insert(key.clone(), self.value(0).into());
        let annotations = json!({"zoobridge.io/path": path, "zoobridge.io/form": form, "zoobridge.io/direction": direction});
        let metadata =
            json!({"name": name, "labels": {"zoobridge.io/bind": "true"}, "annotations": annotations});
        serde_json::from_value(json!({"metadata": metadata, "data": data}))
    }

    fn value(&self, change: u32) -> String {
        format!("{change:width$}", width = if self.is_dubbo { 500 } else { 1 })
    }

    fn znode(&self) -> String {
        format!("{}/{}", self.path, self.key)
    }

    /// Changes the key, in ZooKeeper for half of the Dubbo rules, and returns when the other side has the value.
    async fn change(&self, change: u32, api: &Api<ConfigMap>, session: &Session) -> anyhow::Result<Duration> {
        let value = self.value(change);
        let began = Instant::now();
        let is_from_zookeeper = self.is_dubbo && change % 4 == 1;
        if is_from_zookeeper {
            session.set(&self.znode(), value.clone(), -1).await?;
        } else {
            let patch = Patch::Merge(json!({"data": {&self.key: value}}));
            api.patch(&self.name, &PatchParams::default(), &patch).await?;
        }
        loop {
            let has_arrived = if is_from_zookeeper {
                api.get(&self.name).await?.data.is_some_and(|data| data.get(&self.key) == Some(&value))
            } else {
                session.get(&self.znode()).await?.is_some_and(|(data, _)| data == value)
            };
            if has_arrived {
                return Ok(began.elapsed());
            }
            anyhow::ensure!(
                began.elapsed() < Duration::from_secs(30),
                "a change of {} has not arrived",
                self.name
            );
            tokio::time::sleep(POLL).await;
        }
    }
}

/// Runs the benchmark and prints the figures.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let stage = args.setting.stage().await?;
    args.setting.print(&measure(&args, &stage).await?)
}

async fn measure(args: &Args, stage: &Stage) -> anyhow::Result<Figures> {
    let api = Api::<ConfigMap>::default_namespaced(stage.client().await?);
    let (session, _events) = stage.session().await?;
    let applications: Vec<_> = (0..args.bindings).map(Application::new).collect();
    for application in &applications {
        api.create(&PostParams::default(), &application.config_map()?).await?;
    }
    stage.configure_with_identity(&format!(
        "bindByLabel: true\nrules: [{{formats: [], bindings: {{paths: ['/config/{{name}}']}}}}, \
         {{formats: [], bindings: {{paths: [{SHARED}], keys: ['{{name}}.*']}}}}]"
    ))?;
    let began = Instant::now();
    let bridge = stage.bridge()?;
    let measuring = async {
        for application in &applications {
            let exists = async || session.exists(&application.znode()).await.is_ok_and(|stat| stat.is_some());
            bridge.until(READY, exists).await?;
        }
        let first_sync = began.elapsed();
        let began = tokio::time::Instant::now();
        // No ConfigMap has two changes in flight.
        let changes =
            futures::stream::iter((1..=args.rate * args.seconds).zip(applications.iter().cycle().skip(1)));
        let delays = changes.map(async |(change, application)| {
            tokio::time::sleep_until(began + Duration::from_secs(change.into()) / args.rate).await;
            application.change(change, &api, &session).await
        });
        let mut latencies = Latencies::default();
        let delays: Vec<_> = delays.buffered(applications.len()).try_collect().await?;
        delays.into_iter().for_each(|delay| latencies.add(delay));
        anyhow::Ok((first_sync, latencies.quantiles()))
    };
    let mut sockets = 0;
    let (first_sync, delays) = tokio::select! {
        measured = measuring => measured?,
        error = count_sockets(&bridge, &mut sockets) => return Err(error.into()),
    };
    Ok(Figures {
        first_sync_s: first_sync.as_secs_f64(),
        change_p50_ms: delays.p50.as_secs_f64() * 1e3,
        change_p99_ms: delays.p99.as_secs_f64() * 1e3,
        sockets,
        rss_mb: bridge.peak_bytes()? as f64 / 1e6,
    })
}

/// Records the highest number of sockets, until they cannot be counted.
async fn count_sockets(bridge: &Child, most: &mut usize) -> std::io::Error {
    loop {
        match bridge.sockets() {
            Ok(sockets) => *most = sockets.max(*most),
            Err(error) => return error,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
