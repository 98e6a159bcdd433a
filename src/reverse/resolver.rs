//! Looks up the host names of instances, and each again when its TTL is over.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_resolver::config::{LookupIpStrategy, ResolverConfig};
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::{ResolverBuilder, TokioResolver};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use tracing::Instrument;

use super::watcher::Seen;
use crate::model::HostName;

/// A TTL counts as at least and at most this. The pause after failures grows from the one to the other.
const TTL_LEAST: Duration = Duration::from_secs(1);
const TTL_MOST: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(10);
const AT_ONCE: usize = 64;

type Builder = ResolverBuilder<TokioRuntimeProvider>;

/// What the lookups of all names share.
struct Lookups {
    resolver: TokioResolver,
    turns: Semaphore,
    seen: mpsc::Sender<Seen>,
}

/// Follows the names in `wanted` by `/etc/resolv.conf` and `/etc/hosts`, until the importer has ended.
pub(super) async fn resolve(mut wanted: watch::Receiver<BTreeSet<HostName>>, seen: mpsc::Sender<Seen>) {
    if wanted.wait_for(|names| !names.is_empty()).await.is_err() {
        return;
    }
    let builder = TokioResolver::builder_tokio().unwrap_or_else(|error| {
        tracing::error!("cannot use /etc/resolv.conf, so only hosts in /etc/hosts are found: {error}");
        TokioResolver::builder_with_config(ResolverConfig::from_name_servers(Vec::new()), Default::default())
    });
    resolve_with(builder, wanted, seen).await;
}

async fn resolve_with(
    mut builder: Builder,
    mut wanted: watch::Receiver<BTreeSet<HostName>>,
    seen: mpsc::Sender<Seen>,
) {
    let options = builder.options_mut();
    options.ip_strategy = LookupIpStrategy::Ipv4AndIpv6;
    // Each name is asked for only when its last answer has expired.
    options.cache_size = 0;
    options.max_active_requests = 2 * AT_ONCE;
    let resolver = match builder.build() {
        Ok(resolver) => resolver,
        Err(error) => return tracing::error!("cannot look up the hosts of instances: {error}"),
    };
    let lookups = Arc::new(Lookups { resolver, turns: Semaphore::new(AT_ONCE), seen });
    let mut tasks = BTreeMap::new();
    loop {
        let names = wanted.borrow_and_update().clone();
        tasks.retain(|name, _| names.contains(name));
        for name in names {
            tasks.entry(name).or_insert_with_key(|name| {
                AbortOnDropHandle::new(tokio::spawn(
                    Arc::clone(&lookups).follow(name.clone()).in_current_span(),
                ))
            });
        }
        if wanted.changed().await.is_err() {
            return;
        }
    }
}

impl Lookups {
    async fn follow(self: Arc<Self>, name: HostName) {
        let mut retry = TTL_LEAST;
        loop {
            let (addresses, pause) = match self.look_up(&name).await {
                Ok((addresses, ttl)) => {
                    retry = TTL_LEAST;
                    (Some(addresses), ttl.clamp(TTL_LEAST, TTL_MOST))
                }
                Err(problem) => {
                    if retry == TTL_LEAST {
                        tracing::warn!(
                            name = name.as_str(),
                            "cannot look up the host of an instance, which keeps its last address: {problem}"
                        );
                    }
                    retry = (retry * 2).min(TTL_MOST);
                    (None, retry)
                }
            };
            if self.seen.send(Seen::Resolved(name.clone(), addresses)).await.is_err() {
                return;
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// The addresses of a name, and for how long they are valid.
    async fn look_up(&self, name: &HostName) -> Result<(BTreeSet<IpAddr>, Duration), String> {
        let _turn = self.turns.acquire().await;
        let answer = tokio::time::timeout(TIMEOUT, self.resolver.lookup_ip(name.as_str())).await;
        let answer = answer.map_err(|_| format!("no answer within {TIMEOUT:?}"))?;
        let answer = answer.map_err(|error| match error.is_no_records_found() {
            true => "it has no address".to_owned(),
            false => error.to_string(),
        })?;
        Ok((answer.iter().collect(), Instant::from_std(answer.valid_until()) - Instant::now()))
    }
}

#[cfg(test)]
mod tests {
    use hickory_resolver::config::NameServerConfig;
    use tokio::net::UdpSocket;

    use super::*;

    /// A name server. The n-th answer for a name is `10.0.0.n`, and the third one is empty. Names that begin with `s` have
    /// a TTL of a second, and others one of 200.
    async fn serve(socket: UdpSocket) {
        let (mut buffer, mut counts) = ([0; 512], BTreeMap::<u8, u8>::new());
        while let Ok((_, from)) = socket.recv_from(&mut buffer).await {
            let end = 12 + buffer[12..].iter().position(|byte| *byte == 0).unwrap() + 5;
            let mut answer = buffer[..end].to_vec();
            answer[2..12].copy_from_slice(&[0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0]);
            let (initial, wants_ipv4) = (buffer[13], buffer[end - 3] == 1);
            if wants_ipv4 {
                let count = *counts.entry(initial).and_modify(|count| *count += 1).or_insert(1);
                if count != 3 {
                    let ttl = if initial == b's' { 1 } else { 200 };
                    answer[7] = 1;
                    answer.extend([0xc0, 12, 0, 1, 0, 1, 0, 0, 0, ttl, 0, 4, 10, 0, 0, count]);
                }
            }
            socket.send_to(&answer, from).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_name_is_looked_up_again_when_its_own_ttl_is_over() {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        tokio::spawn(serve(socket));
        let mut server = NameServerConfig::udp(address.ip());
        server.connections[0].port = address.port();
        let builder = TokioResolver::builder_with_config(
            ResolverConfig::from_name_servers(vec![server]),
            Default::default(),
        );
        let names = watch::Sender::new(
            ["short.example", "long.example"].map(|name| HostName::new(name).unwrap()).into(),
        );
        let (sender, mut seen) = mpsc::channel(1);
        tokio::spawn(resolve_with(builder, names.subscribe(), sender));
        let mut answers = BTreeMap::<String, Vec<String>>::new();
        for _ in 0..5 {
            let next = tokio::time::timeout(Duration::from_secs(20), seen.recv()).await;
            let Ok(Some(Seen::Resolved(name, addresses))) = next else { panic!("{answers:?}") };
            let addresses = addresses.iter().flatten().map(ToString::to_string).collect();
            answers.entry(name.as_str().to_owned()).or_default().push(addresses);
        }
        assert_eq!(answers["short.example"], ["10.0.0.1", "10.0.0.2", "", "10.0.0.4"]);
        assert_eq!(answers["long.example"], ["10.0.0.1"]);
    }
}
