//! Measures `zoobridge dashboard` on a Dubbo registry. Each application has ten hosts, of which five are pods. Each host
//! provides 25 interfaces, and calls 25 of other applications.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use kube::api::{Patch, PatchParams, PostParams};
use serde::Serialize;
use serde_json::{Value, json};
use zk_client::Session;
use zk_wire::codes::CreateMode;

use super::latency::Latencies;
use super::registrations::create;
use super::stage::{READY, Setting, Stage};
use crate::dev::dubbo::{consumer_path, directories, provider_path};

const HOSTS: u32 = 10;
const INTERFACES: u32 = 25;
/// How often the page asks for the overview while the registry is read.
const POLL: Duration = Duration::from_millis(500);

/// The command line of `bench dashboard`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// How many applications to register. Each has 500 registrations.
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u32).range(1..=2_000))]
    applications: u32,
    #[command(flatten)]
    setting: Setting,
}

#[derive(Debug, Serialize)]
struct Figures {
    registrations: u32,
    /// From the start of the process until the overview has an application.
    first_rows_s: f64,
    /// Until it has all providers, with their locations.
    total_s: f64,
    /// The slowest of several requests.
    search_max_ms: f64,
    overview_max_ms: f64,
    details_max_ms: f64,
    /// The peak resident memory.
    rss_mb: f64,
}

pub(super) async fn run(Args { applications, setting }: Args) -> anyhow::Result<()> {
    let stage = setting.stage().await?;
    let _sessions = register(&stage, applications).await?;
    create_pods(&stage, applications).await?;
    let overview = async || get(&stage, "/overview.json").await.unwrap_or_default();
    let began = Instant::now();
    let dashboard = stage.dashboard()?;
    dashboard.until(READY, async || overview().await["applications"][0].is_object()).await?;
    let first_rows_s = began.elapsed().as_secs_f64();
    let is_complete = async || {
        tokio::time::sleep(POLL).await;
        let overview = overview().await;
        overview["status"]["state"] == "current" && overview["providers"]["unknown"] == 0
    };
    dashboard.until(READY, is_complete).await?;
    let total_s = began.elapsed().as_secs_f64();
    let registrations = 2 * applications * HOSTS * INTERFACES;
    let shown = overview().await;
    ensure!(
        shown["registrations"] == registrations
            && shown["providers"]["selfRegistered"] == applications * HOSTS / 2,
        "the dashboard shows {} of {registrations} registrations, and the providers {}",
        shown["registrations"],
        shown["providers"]
    );
    let searches = ["e", "application-0", "Service7", "10.8.0.1", "absent"]
        .map(|text| format!("/search.json?find={text}"));
    let pages =
        [("application", "application-0".to_owned()), ("name", interface(0, 0)), ("address", host(0, 0))];
    let pages = pages.map(|(kind, name)| format!("/details.json?kind={kind}&name={name}"));
    setting.print(&Figures {
        registrations,
        first_rows_s,
        total_s,
        search_max_ms: slowest_ms(&stage, &searches).await?,
        overview_max_ms: slowest_ms(&stage, &["/overview.json".to_owned()]).await?,
        details_max_ms: slowest_ms(&stage, &pages).await?,
        rss_mb: dashboard.peak_bytes()? as f64 / 1e6,
    })
}

/// Returns one session for each application.
async fn register(stage: &Stage, applications: u32) -> anyhow::Result<Vec<Session>> {
    let directory = |path: String| create(path, String::new(), CreateMode::Persistent);
    let (first, _) = stage.session().await?;
    first.multi(vec![directory("/dubbo".to_owned())]).await.context("the server must be empty")?;
    for application in 0..applications {
        let paths = (0..INTERFACES).flat_map(|number| directories(&interface(application, number)));
        first.multi(paths.map(directory).collect()).await?;
    }
    let mut sessions = Vec::new();
    for application in 0..applications {
        let name = format!("application-{application}");
        let mut paths = Vec::new();
        for host in (0..HOSTS).map(|number| host(application, number)) {
            for number in 0..INTERFACES {
                let callee = (application + 1 + number % 5) % applications;
                paths.push(provider_path(&name, &host, &interface(application, number)));
                paths.push(consumer_path(&name, &host, &interface(callee, number)));
            }
        }
        let (session, _) = stage.session().await?;
        session
            .multi(paths.into_iter().map(|path| create(path, String::new(), CreateMode::Ephemeral)).collect())
            .await?;
        sessions.push(session);
    }
    Ok(sessions)
}

async fn create_pods(stage: &Stage, applications: u32) -> anyhow::Result<()> {
    let pods = Api::<Pod>::namespaced(stage.client().await?, "default");
    for application in 0..applications {
        for number in 0..HOSTS / 2 {
            let name = format!("application-{application}-{number}");
            let pod = json!({"metadata": {"name": name}, "spec": {"containers": [{"name": "main", "image": "main"}]}});
            let pod: Pod = serde_json::from_value(pod)?;
            pods.create(&PostParams::default(), &pod).await?;
            let status = json!({"status": {"podIPs": [{"ip": host(application, number)}]}});
            pods.patch_status(&name, &PatchParams::default(), &Patch::Merge(status)).await?;
        }
    }
    Ok(())
}

fn interface(application: u32, number: u32) -> String {
    format!("com.example.platform.domain{application}.api.Service{number}")
}

fn host(application: u32, number: u32) -> String {
    format!("10.{}.{}.{}", 8 + application / 256, application % 256, number + 1)
}

async fn slowest_ms(stage: &Stage, paths: &[String]) -> anyhow::Result<f64> {
    let mut latencies = Latencies::default();
    for path in paths.iter().cycle().take(3 * paths.len()) {
        let began = Instant::now();
        get(stage, path).await?;
        latencies.add(began.elapsed());
    }
    Ok(latencies.quantiles().max.as_secs_f64() * 1e3)
}

async fn get(stage: &Stage, path: &str) -> anyhow::Result<Value> {
    let response = crate::http::client::get(([127, 0, 0, 1], stage.port).into(), path, u64::MAX).await?;
    let (_, body) = response.split_once("\r\n\r\n").context("the response has no body")?;
    Ok(serde_json::from_str(body)?)
}
