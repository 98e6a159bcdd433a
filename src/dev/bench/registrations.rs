//! Curator instances for a benchmark, as providers outside the cluster register them.

use std::collections::VecDeque;
use std::sync::Arc;

use anyhow::Context;
use serde_json::json;
use tokio::task::JoinSet;
use zk_client::{RequestError, Session};
use zk_wire::acl::Acl;
use zk_wire::codes::CreateMode;
use zk_wire::multi::WriteOp;
use zk_wire::request::CreateRequest;

use super::population::{PORT, address, name};
use super::stage::Stage;

/// Registered services that all have about the same number of instances.
pub(super) struct Registrations {
    /// Enough sessions that none holds too many instances to be closed.
    sessions: Vec<Arc<Session>>,
    /// The addresses of each service, oldest first, with the position of their session.
    instances: Vec<VecDeque<(String, usize)>>,
    changes: u32,
    requests: JoinSet<Result<(), RequestError>>,
}

/// A registration or deregistration.
pub(super) struct RegistrationChange {
    pub(super) address: String,
    /// Whether it is registered now.
    pub(super) is_present: bool,
}

/// The root of Curator's services.
pub(super) const ROOT: &str = "/services";
/// How many instances one session holds.
const HELD: usize = 5_000;
/// How many znodes one transaction creates.
pub(super) const CREATES: usize = 500;

impl Registrations {
    /// Registers `instances` instances, divided equally among the services.
    pub(super) async fn create(
        stage: &Stage,
        services: u32,
        instances: u32,
    ) -> anyhow::Result<Registrations> {
        let each = (instances / services).max(1);
        let mut sessions = Vec::new();
        for _ in 0..(services as usize * each as usize).div_ceil(HELD) {
            let (session, mut events) = stage.session().await?;
            // Nothing is watched, so events do not matter.
            tokio::spawn(async move { while events.recv().await.is_some() {} });
            sessions.push(Arc::new(session));
        }
        let directories = (0..services as usize).map(|service| format!("{ROOT}/{}", name(service)));
        let directories: Vec<_> = std::iter::once(ROOT.to_owned())
            .chain(directories)
            .map(|path| create(path, String::new(), CreateMode::Persistent))
            .collect();
        let first = sessions.first().context("at least one instance")?;
        for some in directories.chunks(CREATES) {
            first.multi(some.to_vec()).await?;
        }
        let mut all = vec![VecDeque::new(); services as usize];
        let mut held = vec![Vec::new(); sessions.len()];
        for number in 0..services * each {
            let service = (number / each) as usize;
            let session = number as usize / HELD;
            let address = address(10, number);
            held[session].push(instance(service, &address));
            all[service].push_back((address, session));
        }
        for (session, creates) in sessions.iter().zip(held) {
            for some in creates.chunks(CREATES) {
                session.multi(some.to_vec()).await?;
            }
        }
        Ok(Registrations { sessions, instances: all, changes: 0, requests: JoinSet::new() })
    }

    /// How many instances are registered.
    pub(super) fn len(&self) -> usize {
        self.instances.iter().map(VecDeque::len).sum()
    }

    /// Registers an instance of the next service, or deregisters its oldest one. Half of the services grow in one round
    /// and shrink in the next one. Works in the background.
    pub(super) fn change_one(&mut self) -> RegistrationChange {
        let round = self.changes as usize / self.instances.len();
        let service = self.changes as usize % self.instances.len();
        let grows = (round + service).is_multiple_of(2);
        self.changes += 1;
        let instances = &mut self.instances[service];
        let gone = if grows { None } else { instances.pop_front() };
        let is_present = gone.is_none();
        let (address, session) = gone.unwrap_or_else(|| {
            let new = (address(100, self.changes), self.changes as usize % self.sessions.len());
            instances.push_back(new.clone());
            new
        });
        let session = Arc::clone(&self.sessions[session]);
        let path = path(service, &address);
        let data = data(service, &address);
        self.requests.spawn(async move {
            if is_present {
                session.create(&path, data, Acl::open(), CreateMode::Ephemeral).await.map(drop)
            } else {
                session.delete(&path, -1).await
            }
        });
        RegistrationChange { address, is_present }
    }

    /// Waits for the responses to all changes.
    pub(super) async fn settled(&mut self) -> anyhow::Result<()> {
        while let Some(answered) = self.requests.join_next().await {
            answered??;
        }
        Ok(())
    }
}

pub(super) fn create(path: String, data: String, mode: CreateMode) -> WriteOp {
    WriteOp::Create2(CreateRequest { path, data: Some(data.into()), acl: Acl::open(), mode })
}

fn instance(service: usize, address: &str) -> WriteOp {
    create(path(service, address), data(service, address), CreateMode::Ephemeral)
}

fn path(service: usize, address: &str) -> String {
    format!("{ROOT}/{}/{address}:{PORT}", name(service))
}

/// The instance data as Curator writes it.
fn data(service: usize, address: &str) -> String {
    json!({
        "name": name(service), "id": format!("{address}:{PORT}"), "address": address, "port": PORT, "sslPort": null,
        "payload": null, "registrationTimeUTC": 1_700_000_000_000_u64, "serviceType": "DYNAMIC", "uriSpec": null,
    })
    .to_string()
}
