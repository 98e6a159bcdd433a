//! `zoobridge demo`: runs a Kubernetes API, a ZooKeeper server and a bridge in one process.

mod check;
mod screen;
mod table;
mod workload;

use std::io::{IsTerminal, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use anyhow::Context;

use self::screen::Screen;
use self::table::table;
use crate::config::Config;
use crate::dev::local::Local;
use crate::http::HttpServer;

// The command line of `demo`.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Change the workloads for this duration, for example `20s`, and report whether consumers saw every ready endpoint
    /// in every read.
    #[arg(long = "for", value_name = "TIME", value_parser = time)]
    duration: Option<Duration>,
    /// With --for: at the end, delete one znode out of band, to show that the check then fails.
    #[arg(long)]
    self_test: bool,
}

const MIN_DURATION: Duration = Duration::from_secs(10);
/// How often the table is refreshed.
const REFRESH: Duration = Duration::from_secs(1);

const CONFIG: &str = include_str!("../../../config/demo/zoobridge.yaml");
/// The address in that configuration, which is replaced with the server's.
const PLACEHOLDER: &str = "127.0.0.1:2181";
const MANIFESTS: [&str; 3] = [
    include_str!("../../../config/demo/orders.yaml"),
    include_str!("../../../config/demo/payments.yaml"),
    include_str!("../../../config/demo/search.yaml"),
];
const TRY: &str = "\
In another terminal, run the two `export` commands above, and then for example:

  kubectl scale deployment orders --replicas 5
  kubectl create deployment carts --image nginx --port 80
  kubectl expose deployment carts
  kubectl annotate service carts zoobridge.io/curator=carts
  zoobridge explain default/carts
";

fn time(text: &str) -> Result<Duration, String> {
    let duration = crate::cli::time(text)?;
    if duration < MIN_DURATION {
        return Err(format!("the workloads need at least {MIN_DURATION:?}"));
    }
    Ok(duration)
}

/// Runs the demo until it is stopped or its time is over.
pub(crate) async fn run(args: Args) -> anyhow::Result<()> {
    let dir = tempfile::tempdir().context("a temporary directory for the server")?;
    let options = kube_dev::Options { pod_start: Duration::from_millis(500), ..kube_dev::Options::default() };
    let local = Local::start(dir.path(), options, Config::parse(CONFIG)?).await?;
    let kubeconfig = dir.path().join("kubeconfig");
    std::fs::write(&kubeconfig, local.kube.kubeconfig())?;
    let config = dir.path().join("zoobridge.yaml");
    std::fs::write(&config, CONFIG.replace(PLACEHOLDER, &local.zookeeper().to_string()))?;
    for manifest in MANIFESTS {
        local.kube.apply_manifests(manifest).context("config/demo")?;
    }
    let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let http = HttpServer::start(any_port, local.monitored()).await?;
    let page = HttpServer::start_page(any_port, local.bridge.overview()).await?;
    let mut out = std::io::stdout();
    writeln!(out, "ZooKeeper    {}", local.zookeeper())?;
    writeln!(out, "Kubernetes   export KUBECONFIG={}", kubeconfig.display())?;
    writeln!(out, "Tools        export ZOOBRIDGE_CONFIG={}", config.display())?;
    writeln!(out, "Metrics      http://{}/metrics", http.address())?;
    writeln!(out, "Status page  http://{}/", page.address())?;
    writeln!(out)?;
    let shown = match args.duration {
        Some(duration) => check::check(&local, duration, args.self_test).await,
        None => show(&local).await,
    };
    local.stop().await?;
    shown
}

/// Shows what the bridge publishes until the demo is stopped. Nothing changes unless the user changes it.
async fn show(local: &Local) -> anyhow::Result<()> {
    let mut out = std::io::stdout();
    writeln!(out, "{TRY}")?;
    let mut screen = Screen::new(out.is_terminal());
    let mut stop_request = std::pin::pin!(crate::cli::asked_to_stop());
    loop {
        tokio::select! {
            stopped = &mut stop_request => return stopped,
            () = tokio::time::sleep(REFRESH) => {}
        }
        if let Some(published) = local.bridge.published().await {
            screen.show(table(&published))?;
        }
    }
}
