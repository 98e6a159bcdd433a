//! `zoobridge keeper`: renews the bridge's sessions while no replica leads.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::Context;
use clap::ValueHint::Other;
use futures::future::select_all;
use prometheus::proto::MetricFamily;
use tokio::sync::watch;
use tracing::Instrument;
use zoobridge_io::kubernetes::deployment::BridgeDeployment;
use zoobridge_io::zookeeper::keeper::{Keeper, KeeperState, keeper_families};

use super::ConfigFile;
use crate::http::{HttpServer, Monitored, Reason};

// The command line of `keeper`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    #[command(flatten)]
    file: ConfigFile,
    /// The bridge's Deployment. Nothing is renewed while it is absent or has zero replicas.
    #[arg(long, value_name = "NAME", value_hint = Other, default_value = "zoobridge")]
    deployment: String,
    /// How long to renew the sessions after the last leader that published.
    #[arg(long, value_name = "DURATION", value_hint = Other, value_parser = super::time, default_value = "1h")]
    hold_for: Duration,
    /// The listen address for `/metrics`, `/live` and `/ready`.
    #[arg(long, value_name = "ADDRESS", value_hint = Other, default_value = "0.0.0.0:9464")]
    listen: SocketAddr,
}

/// The keeper's state at each ensemble.
struct MonitoredKeeper(Vec<(String, watch::Receiver<KeeperState>)>);

/// Runs until it is asked to stop.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let ensembles = crate::config::keeper::load(&args.file.config)?;
    let (client, namespace) = super::kubernetes().await?;
    let deployment = watch::Sender::default();
    let mut states = Vec::new();
    let mut keepers = Vec::new();
    for (name, ensemble, own) in ensembles {
        let (report, state) = watch::channel(KeeperState::blocked("not connected to ZooKeeper yet"));
        let keeper = Keeper::new(ensemble, own, args.hold_for, deployment.subscribe());
        keepers
            .push(Box::pin(keeper.run(report).instrument(tracing::info_span!("keeper", ensemble = %name))));
        states.push((name.to_string(), state));
    }
    let _http = HttpServer::start(args.listen, MonitoredKeeper(states)).await.context("--listen")?;
    tokio::select! {
        (never, ..) = select_all(keepers) => match never {},
        never = BridgeDeployment::poll(client, &namespace, &args.deployment, deployment) => match never {},
        stopped = super::asked_to_stop() => stopped,
    }
}

impl Monitored for MonitoredKeeper {
    /// Each step of a keeper has a timeout, and a panic ends the process.
    async fn live(&self) -> Result<(), Reason> {
        Ok(())
    }

    async fn ready(&self) -> Result<(), Reason> {
        self.0.iter().try_for_each(|(name, state)| match &state.borrow().problem {
            Some(problem) => Err(format!("ensemble {name}: {problem}").into()),
            None => Ok(()),
        })
    }

    async fn families(&self) -> Result<Vec<MetricFamily>, &'static str> {
        let states = self.0.iter().map(|(name, state)| (name.clone(), state.borrow().clone()));
        Ok(keeper_families(&Vec::from_iter(states)))
    }
}
