//! Collects the facts about an ensemble's voters. A Service in `zookeeper.connect` hides those that are down.

use std::collections::BTreeSet;

use futures::future::join_all;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::Api;
use kube::api::ListParams;
use zab::quorum::members::{HostPort, Member, MemberKind};
use zk_client::ConnectString;
use zoobridge_io::zookeeper::{Acls, Ensemble, IdentityFiles};

use super::facts::{Known, Server, Voters};
use super::gather::{Kubernetes, within};
use crate::config::Config;

/// The port of a member whose line has none, if `zookeeper.connect` does not have it either.
const CLIENT_PORT: u16 = 2181;

/// `stored` is the data of `/zookeeper/config`.
pub(super) async fn voters(
    config: &Config,
    kubernetes: &Kubernetes<'_>,
    servers: &[Server],
    stored: &str,
) -> Option<Known<Voters>> {
    let mut answers = servers.iter().filter_map(|server| server.srvr.as_deref().ok());
    answers.find(|answer| votes(answer) || answer.contains("Mode: observer"))?;
    let lists = std::iter::once(stored).chain(servers.iter().filter_map(|server| server.conf.as_deref()));
    let Some(members) = lists.map(members).find(|members| !members.is_empty()) else {
        return Some(Err(
            "no server lists the members; add conf to 4lw.commands.whitelist (3.4 never lists them)"
                .to_owned(),
        ));
    };
    let voters = members.iter().filter(|member| member.kind == MemberKind::Participant);
    let queries = voters.map(async |voter| (&voter.host, srvr(config, servers, voter).await));
    let (answers, other_pods) = tokio::join!(join_all(queries), other_pods(kubernetes, &members));
    let mut voters =
        Voters { all: answers.len(), other_pods: other_pods.unwrap_or_default(), ..Voters::default() };
    for (host, answer) in answers {
        match answer {
            Ok(answer) if answer.contains("Mode: leader") => voters.leaders.push(host.clone()),
            Ok(answer) if votes(&answer) => {}
            Ok(_) => voters.missing.push(format!("{host} is not serving")),
            Err(why) => voters.missing.push(format!("{host} does not respond ({why})")),
        }
    }
    // Members on one host may have been asked at the same port.
    voters.leaders.dedup();
    Some(Ok(voters))
}

fn votes(srvr: &str) -> bool {
    srvr.contains("Mode: leader") || srvr.contains("Mode: follower")
}

pub(super) fn members(text: &str) -> Vec<Member> {
    text.lines().filter_map(|line| line.strip_prefix("server.")?.split_once('=')?.1.parse().ok()).collect()
}

/// Asks a voter on its plain port, and in the way that the bridge connects, which may be TLS on another port.
async fn srvr(config: &Config, servers: &[Server], voter: &Member) -> Known<String> {
    let known = servers.iter().filter_map(|server| server.address.rsplit_once(':'));
    let connect_port =
        known.max_by_key(|(host, _)| *host == voter.host).and_then(|(_, port)| port.parse().ok());
    let connect_port = connect_port.unwrap_or(CLIENT_PORT);
    let address = |client: &Option<HostPort>| -> Known<ConnectString> {
        let named = client
            .as_ref()
            .map(|address| &address.host)
            .filter(|host| !["0.0.0.0", "::"].contains(&host.as_str()));
        let host = named.unwrap_or(&voter.host).clone();
        let port = client.as_ref().map_or(connect_port, |address| address.port);
        HostPort { host, port }.to_string().parse().map_err(|error| format!("{error}"))
    };
    within(async {
        let server = address(&voter.client)?;
        let timeout = config.zookeeper.session_timeout;
        let plain = Ensemble::new(server.clone(), timeout, IdentityFiles::default(), Acls::defaults(false));
        match plain.word(&server, "srvr").await {
            Ok(answer) if votes(&answer) => Ok(answer),
            answer if config.zookeeper.tls.is_none() => answer,
            answer => {
                let bridge = config.zookeeper.ensemble().map_err(|error| error.to_string())?;
                bridge.word(&address(&voter.secure_client)?, "srvr").await.or(answer)
            }
        }
    })
    .await
}

/// The pods behind the members' headless Service that are not members. Unknown outside Kubernetes.
async fn other_pods(kubernetes: &Kubernetes<'_>, members: &[Member]) -> Option<Vec<String>> {
    let pods: Vec<_> = members.iter().filter_map(|member| pod(&member.host)).collect();
    let &(_, service, namespace) = pods.first()?;
    let (client, _) = kubernetes.as_ref().ok()?;
    let slices: Api<EndpointSlice> = Api::namespaced(client.clone(), namespace);
    let selector = ListParams::default().labels(&format!("kubernetes.io/service-name={service}"));
    let slices =
        within(async { slices.list(&selector).await.map_err(|error| error.to_string()) }).await.ok()?;
    let endpoints = slices.items.into_iter().flat_map(|slice| slice.endpoints);
    let names: BTreeSet<_> = endpoints.filter_map(|endpoint| endpoint.hostname).collect();
    Some(names.into_iter().filter(|name| !pods.contains(&(name.as_str(), service, namespace))).collect())
}

/// The pod, the Service and the namespace in a name of the cluster's DNS.
pub(super) fn pod(host: &str) -> Option<(&str, &str, &str)> {
    match host.split('.').collect::<Vec<_>>()[..] {
        [pod, service, namespace, "svc", ..] => Some((pod, service, namespace)),
        _ => None,
    }
}
