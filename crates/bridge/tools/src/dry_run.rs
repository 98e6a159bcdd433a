//! `zoobridge run --dry-run`: a bridge that keeps planning and only prints what it would write.
//!
//! It reads ZooKeeper once, and then simulates its own writes, so each write is printed once. It does not notice later
//! changes by others, except those of bindings.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use anyhow::{Context, bail};
use futures::{FutureExt, StreamExt};
use kube::Client;
use tokio::sync::watch;
use tracing::{Instrument, Span};
use zoobridge_config::Config;
use zoobridge_controllers::publish::DryRun;
use zoobridge_io::kubernetes::watch::{observations_with, watch_sources};
use zoobridge_io::kubernetes::{Store, WatchMetrics};
use zoobridge_model::rules::Rules;

use super::bindings::{self, Bound};
use super::diff::op_and_path;
use super::observed::{now_ms, read_ensemble, session};
use crate::asked_to_stop;

/// The interval at which both sides of each binding are read.
const BINDINGS_EVERY: Duration = Duration::from_secs(2);

/// Runs until asked to stop. It takes no Lease, keeps no session, and writes no Secret and no Event.
pub async fn run(
    ensembles: &[Config],
    rules: &watch::Receiver<Rules>,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<()> {
    let running = ensembles.iter().map(|config| {
        let name = &config.ensemble;
        let is_alone = ensembles.len() == 1;
        let span = if is_alone { Span::none() } else { tracing::info_span!("dry run", ensemble = %name) };
        let running = run_ensemble(config, rules.clone(), client, namespace).instrument(span);
        running.map(move |ended| {
            if is_alone {
                ended
            } else {
                ended.with_context(|| format!("ensemble {name} (--ensemble NAME skips the others)"))
            }
        })
    });
    futures::future::try_join_all(running).await.map(drop)
}

async fn run_ensemble(
    config: &Config,
    mut rules: watch::Receiver<Rules>,
    client: &Client,
    namespace: &str,
) -> anyhow::Result<()> {
    let (tree, ours, records) = read_ensemble(config, client, namespace).await?;
    let now = rules.borrow_and_update().of(&config.ensemble);
    let extra = config.extra();
    let sources = config.export_sources();
    let dry_run = DryRun::new(now, config.roots()?, tree.clone(), ours).with_policy(config.policy);
    let dry_run = dry_run.with_exports(sources.clone(), &tree, &records);
    drop(tree);
    let mut dry_run = dry_run.with_groups(config.groups_here(), now_ms()).with_records(&records, now_ms());
    let mut store = Store::with(&extra).with_exports(&sources);
    let metrics = WatchMetrics::default();
    let mut observations = std::pin::pin!(observations_with(client, &metrics, &extra, &sources));
    let mut stop_request = std::pin::pin!(asked_to_stop());
    let mut bindings = std::pin::pin!(dry_run_bindings(config, rules.clone(), client));
    let mut was_synced = false;
    let mut weight_sources = futures::stream::SelectAll::new();
    let mut watched_kinds = BTreeSet::new();
    loop {
        tokio::select! {
            stopped = &mut stop_request => return stopped,
            never = &mut bindings => match never {},
            observation = observations.next() => {
                let Some(observation) = observation else { bail!("the watches of the API server ended") };
                dry_run.observed(store.observe(observation));
            }
            Some((kind, event)) = weight_sources.next() => {
                if let Some(changed) = store.observe_source(kind, event) {
                    dry_run.source_changed(&store, kind, changed.namespace());
                }
            }
            Ok(()) = rules.changed() => {
                dry_run.rule(rules.borrow_and_update().of(&config.ensemble), &store);
            }
        }
        let dry_run_result = dry_run.settle(&store).await;
        for kind in dry_run.planner().source_kinds().into_iter().filter(|kind| watched_kinds.insert(*kind)) {
            weight_sources.push(watch_sources(client, kind).map(move |event| (kind, event)).boxed());
        }
        for (service, write) in &dry_run_result.writes {
            let (op, path) = op_and_path(write);
            let service = service.as_ref().map(ToString::to_string).unwrap_or_default();
            tracing::info!(service, op, path, "would write");
        }
        for (service, refusals) in &dry_run_result.refusals {
            for refusal in refusals {
                tracing::info!(%service, reason = refusal.event_reason(), "would refuse: {refusal}");
            }
        }
        if store.is_synced() && !std::mem::replace(&mut was_synced, true) {
            tracing::info!(writes = dry_run_result.writes.len(), "initial sync of the dry run is complete");
        }
    }
}

/// Logs the writes and refusals of bindings. A line is not repeated while it still applies.
async fn dry_run_bindings(config: &Config, rules: watch::Receiver<Rules>, client: &Client) -> Infallible {
    let mut open = None;
    let mut logged = BTreeSet::new();
    loop {
        let rules = rules.borrow().clone();
        let mut lines = BTreeSet::new();
        let specs = bindings::specs(config, &rules, client).await.unwrap_or_else(|error| {
            lines.insert((String::new(), format!("would write nothing: {error:#}")));
            Vec::new()
        });
        for spec in specs.iter().filter(|spec| !bindings::is_superseded(spec)) {
            let reading = async {
                let session = match open
                    .take()
                    .filter(|session: &zk_client::Session| session.lost().now_or_never().is_none())
                {
                    Some(session) => session,
                    None => session(config).await?,
                };
                Bound::read(config, client, open.insert(session), spec).await
            };
            let mut line = |text: String| lines.extend([(spec.binding.name.clone(), text)]);
            match reading.await {
                Ok(bound) => {
                    bound.writes().for_each(|write| line(format!("would {} {}", write.op, write.path)));
                    bound
                        .refusals
                        .iter()
                        .for_each(|refusal| line(format!("would refuse: {}", refusal.message)));
                }
                Err(error) => line(format!("would write nothing: {error:#}")),
            }
        }
        for (binding, text) in lines.difference(&logged) {
            tracing::info!(binding, "{}", zoobridge_model::format::printable(text));
        }
        logged = lines;
        tokio::time::sleep(BINDINGS_EVERY).await;
    }
}
