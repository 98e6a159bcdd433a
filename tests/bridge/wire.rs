//! A proxy in front of a server. It can cut connections, drop watch events and refuse reads.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio_util::sync::CancellationToken;

/// A proxy in front of a server.
pub(crate) struct Wire {
    pub(crate) address: SocketAddr,
    connections: Arc<Mutex<CancellationToken>>,
    open: Arc<AtomicUsize>,
    ended: Arc<AtomicUsize>,
    pub(crate) cut: Arc<AtomicUsize>,
    watches: Option<Arc<Watches>>,
}

/// Whether watch events are dropped, and how many were.
#[derive(Default)]
struct Watches {
    are_lost: AtomicBool,
    lost: AtomicUsize,
    no_node_responses: AtomicUsize,
    refusal: Mutex<Option<Refusal>>,
}

/// Replaces responses that contain `text` with an error.
pub(crate) struct Refusal {
    pub(crate) text: &'static str,
    pub(crate) code: i32,
    /// How many responses are still to be replaced.
    pub(crate) count: usize,
}

/// The xid of watch events.
const NOTIFICATION: i32 = -1;
const NO_NODE: &[u8] = &(-101_i32).to_be_bytes();

impl Wire {
    pub(crate) async fn to(server: SocketAddr) -> Wire {
        Wire::with(server, None).await
    }

    /// A proxy that can drop watch events. Works only without TLS.
    pub(crate) async fn that_can_lose_watches(server: SocketAddr) -> Wire {
        Wire::with(server, Some(Arc::default())).await
    }

    async fn with(server: SocketAddr, watches: Option<Arc<Watches>>) -> Wire {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let wire = Wire {
            address,
            connections: Arc::default(),
            open: Arc::default(),
            ended: Arc::default(),
            cut: Arc::default(),
            watches: watches.clone(),
        };
        let connections = Arc::clone(&wire.connections);
        let open = Arc::clone(&wire.open);
        let ended = Arc::clone(&wire.ended);
        let cut = Arc::clone(&wire.cut);
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let lives = connections.lock().unwrap().clone();
                let open = Arc::clone(&open);
                let ended = Arc::clone(&ended);
                let cut = Arc::clone(&cut);
                let watches = watches.clone();
                tokio::spawn(async move {
                    let (mut from_server, mut to_server) =
                        TcpStream::connect(server).await.unwrap().into_split();
                    let (mut from_client, mut to_client) = client.into_split();
                    let answers = async {
                        match watches {
                            Some(watches) => watches.pass_on(from_server, to_client).await,
                            None => tokio::io::copy(&mut from_server, &mut to_client).await.map(drop),
                        }
                    };
                    open.fetch_add(1, Ordering::Relaxed);
                    tokio::select! {
                        () = lives.cancelled() => { cut.fetch_add(1, Ordering::Relaxed); }
                        _ = tokio::io::copy(&mut from_client, &mut to_server) => {}
                        _ = answers => {}
                    }
                    open.fetch_sub(1, Ordering::Relaxed);
                    ended.fetch_add(1, Ordering::Relaxed);
                });
            }
        });
        wire
    }

    pub(crate) async fn is_open(&self) {
        while self.open.load(Ordering::Relaxed) == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until a client has failed more than once.
    pub(crate) async fn until_retried(&self) {
        crate::world::eventually(async || self.ended.load(Ordering::Relaxed) > 1).await;
    }

    /// How often the server has responded that a znode does not exist.
    pub(crate) fn no_node_responses(&self) -> usize {
        self.watches().no_node_responses.load(Ordering::Relaxed)
    }

    /// Drops all watch events from now on.
    pub(crate) fn lose_watches(&self) {
        self.watches().are_lost.store(true, Ordering::Relaxed);
    }

    /// Waits until this many events were dropped.
    pub(crate) async fn has_lost(&self, count: usize) {
        while self.watches().lost.load(Ordering::Relaxed) < count {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Waits until all responses of this refusal were replaced. `cause` makes the client read.
    pub(crate) async fn refuse(&self, refusal: Refusal, cause: impl Future<Output = ()>) {
        *self.watches().refusal.lock().unwrap() = Some(refusal);
        cause.await;
        while self.watches().refusal.lock().unwrap().as_ref().is_some_and(|refusal| refusal.count > 0) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    fn watches(&self) -> &Watches {
        self.watches.as_ref().unwrap()
    }

    /// Cuts all present connections.
    pub(crate) async fn cut(&self) {
        {
            let mut connections = self.connections.lock().unwrap();
            connections.cancel();
            *connections = CancellationToken::new();
        }
        while self.open.load(Ordering::Relaxed) > 0 {
            tokio::task::yield_now().await;
        }
    }
}

impl Watches {
    /// Passes on one frame at a time. A frame begins with its length and its xid.
    async fn pass_on(&self, mut from: OwnedReadHalf, mut to: OwnedWriteHalf) -> std::io::Result<()> {
        loop {
            let length = from.read_u32().await?;
            let mut frame = vec![0; usize::try_from(length).unwrap()];
            from.read_exact(&mut frame).await?;
            let is_notification =
                frame.first_chunk().map(|xid| i32::from_be_bytes(*xid)) == Some(NOTIFICATION);
            if is_notification && self.are_lost.load(Ordering::Relaxed) {
                self.lost.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            if frame.get(12..16) == Some(NO_NODE) {
                self.no_node_responses.fetch_add(1, Ordering::Relaxed);
            }
            if let Some(refusal) = self.refusal.lock().unwrap().as_mut()
                && refusal.count > 0
                && !is_notification
                && String::from_utf8_lossy(&frame).contains(refusal.text)
            {
                refusal.count -= 1;
                // The xid and the zxid precede the error code.
                frame.truncate(12);
                frame.extend(refusal.code.to_be_bytes());
            }
            let length = u32::try_from(frame.len()).unwrap();
            to.write_all(&[&length.to_be_bytes(), frame.as_slice()].concat()).await?;
        }
    }
}
