//! Consumers that list a directory again after each change, as Dubbo's do. They count the lists and decode none, which
//! would take more CPU than the server needs to send them.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use bytes::Bytes;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use zk_wire::codes::ErrorCode;
use zk_wire::connect::{ConnectRequest, ConnectRequestBody};
use zk_wire::ids::{SessionId, Zxid};
use zk_wire::jute::{Jute, Reader};
use zk_wire::reply::ReplyHeader;
use zk_wire::request::{NOTIFICATION_XID, PING_XID, Request, WatchedRead};

/// Running consumers. They disconnect when this value is dropped.
pub(super) struct Herd {
    consumers: Vec<Arc<Received>>,
    tasks: JoinSet<anyhow::Result<Infallible>>,
}

/// What one consumer has received.
#[derive(Default)]
struct Received {
    lists: AtomicU64,
    bytes: AtomicU64,
    /// The zxid of the last list.
    zxid: AtomicI64,
}

const SESSION_TIMEOUT_MS: i32 = 30_000;
const PING_AFTER: Duration = Duration::from_secs(10);
const HEADER_BYTES: usize = 16;

impl Herd {
    /// Starts the consumers, and waits until each has its first list.
    pub(super) async fn start(server: &str, directory: &str, consumers: u32) -> anyhow::Result<Herd> {
        let mut herd = Herd { consumers: Vec::new(), tasks: JoinSet::new() };
        for number in 1..=consumers {
            let stream = connect(server).await.with_context(|| {
                format!("consumer {number} cannot connect; check `ulimit -n` and the server's maxClientCnxns")
            })?;
            let received = Arc::<Received>::default();
            herd.tasks.spawn(consume(stream, directory.to_owned(), Arc::clone(&received)));
            herd.consumers.push(received);
        }
        herd.wait(Zxid(1), 3 * PING_AFTER).await?;
        Ok(herd)
    }

    /// The lists and the bytes that all consumers have received so far.
    pub(super) fn received(&self) -> (u64, u64) {
        let each = self
            .consumers
            .iter()
            .map(|consumer| (consumer.lists.load(Relaxed), consumer.bytes.load(Relaxed)));
        each.fold((0, 0), |sum, one| (sum.0 + one.0, sum.1 + one.1))
    }

    /// Waits until each consumer has a list with this transaction. Returns [`Herd::received`].
    pub(super) async fn until_listed(mut self, zxid: Zxid, limit: Duration) -> anyhow::Result<(u64, u64)> {
        self.wait(zxid, limit).await?;
        Ok(self.received())
    }

    async fn wait(&mut self, zxid: Zxid, limit: Duration) -> anyhow::Result<()> {
        let began = Instant::now();
        while self.consumers.iter().any(|consumer| consumer.zxid.load(Relaxed) < zxid.0) {
            self.tasks.try_join_next().transpose()?.transpose().context("a consumer has failed")?;
            ensure!(began.elapsed() < limit, "a consumer has an outdated list after {limit:?}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }
}

async fn connect(server: &str) -> anyhow::Result<BufReader<TcpStream>> {
    let mut stream = BufReader::with_capacity(64 * 1024, TcpStream::connect(server).await?);
    let body = ConnectRequestBody {
        protocol_version: 0,
        last_zxid_seen: Zxid::ZERO,
        timeout_ms: SESSION_TIMEOUT_MS,
        session_id: SessionId::NONE,
        password: Some(Bytes::from_static(&[0; 16])),
    };
    send(&mut stream, |out| ConnectRequest { body, read_only: Some(false) }.write(out)).await?;
    let length = stream.read_u32().await?;
    skip(&mut stream, length.into()).await?;
    Ok(stream)
}

async fn consume(
    mut stream: BufReader<TcpStream>,
    path: String,
    received: Arc<Received>,
) -> anyhow::Result<Infallible> {
    let list = Request::GetChildren(WatchedRead { path, watch: true });
    send(&mut stream, |out| list.encode(1, out)).await?;
    loop {
        let readable = tokio::io::AsyncBufReadExt::fill_buf(&mut stream);
        if tokio::time::timeout(PING_AFTER, readable).await.is_err() {
            send(&mut stream, |out| Request::Ping.encode(PING_XID, out)).await?;
            continue;
        }
        let length = u64::from(stream.read_u32().await?);
        let mut header = [0; HEADER_BYTES];
        stream.read_exact(&mut header).await?;
        skip(&mut stream, length.saturating_sub(HEADER_BYTES as u64)).await?;
        received.bytes.fetch_add(4 + length, Relaxed);
        let header: ReplyHeader = Reader::new(&Bytes::copy_from_slice(&header)).read()?;
        ensure!(header.err == ErrorCode::Ok, "the server answered {}", header.err);
        match header.xid {
            NOTIFICATION_XID => send(&mut stream, |out| list.encode(1, out)).await?,
            PING_XID => {}
            _ => {
                received.lists.fetch_add(1, Relaxed);
                received.zxid.store(header.zxid.0, Relaxed);
            }
        }
    }
}

async fn send(stream: &mut BufReader<TcpStream>, write: impl FnOnce(&mut Vec<u8>)) -> anyhow::Result<()> {
    let mut message = Vec::new();
    write(&mut message);
    Ok(stream.write_all(&[&u32::try_from(message.len())?.to_be_bytes(), &message[..]].concat()).await?)
}

async fn skip(stream: &mut BufReader<TcpStream>, bytes: u64) -> anyhow::Result<()> {
    let skipped = tokio::io::copy_buf(&mut stream.take(bytes), &mut tokio::io::sink()).await?;
    ensure!(skipped == bytes, "the server has closed the connection");
    Ok(())
}
