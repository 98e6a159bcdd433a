//! Decides whether a tool reads everything, or relies on the leader's summary. Tools often run in the bridge's container,
//! where reading a large installation would exceed the memory limit.

use anyhow::Context;
use k8s_openapi::api::core::v1::Service;
use kube::api::ListParams;
use kube::{Api, Client};
use zk_client::Session;
use zoobridge_controllers::publish::Summary;
use zoobridge_io::zookeeper::read_state;

use super::ToolOptions;
use super::observed::{leader_name, refused};
use crate::config::Config;

// The command line of `status` and `doctor`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Args {
    #[command(flatten)]
    pub(super) common: ToolOptions,
    /// Read all Services and znodes of a large installation, instead of using the leader's summary. This needs
    /// twice the bridge's memory, so run it outside the bridge's pod.
    #[arg(long)]
    pub(super) full: bool,
}

/// The size of an installation.
pub(super) enum Size {
    Small,
    /// With the summary of the current leader, if there is one.
    Large(Option<Box<Summary>>),
}

/// Why the endpoints of a large installation are unknown.
pub(super) const NO_SUMMARY: &str = "the endpoints of this large installation are unknown, since no current leader has \
                                     reported them; to read them all, add --full outside the bridge's pod";

/// Without a leader, the number of Services stands in for the size.
const MANY_SERVICES: u32 = 1_000;

impl Size {
    pub(super) async fn read(config: &Config, client: &Client, session: &Session) -> anyhow::Result<Size> {
        let own = config.own()?;
        let records =
            read_state(session, &own, Some(Summary::DIRECTORY)).await.context("cannot read ZooKeeper")?;
        let leader = leader_name(session, &own.fence).await;
        if let Some(summary) = Summary::stored(&records) {
            let is_current = leader.context("cannot read ZooKeeper")?.as_ref() == Some(&summary.leader);
            return Ok(Size::Large(is_current.then(|| Box::new(summary))));
        }
        if !matches!(leader, Ok(None)) {
            return Ok(Size::Small);
        }
        let page = Api::<Service>::all(client.clone())
            .list_metadata(&ListParams::default().limit(MANY_SERVICES))
            .await;
        let page = page.map_err(|error| refused(&error)).context("cannot list services")?;
        let has_more = page.metadata.continue_.is_some_and(|token| !token.is_empty());
        Ok(if has_more { Size::Large(None) } else { Size::Small })
    }
}
