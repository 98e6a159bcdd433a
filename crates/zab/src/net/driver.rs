//! The task that connects the core to everything but its clients: the log, other members, snapshots, queries and the
//! clock. It knows nothing of the protocol.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tokio::time::Sleep;
use tokio_util::sync::CancellationToken;

use super::executor::{Deferred, Executor, MAX_BATCH, State, Stopping};
use super::log_thread::LogRequest;
use super::peers::Peers;
use super::report::{Question, Tally};
use super::snapshot_pace::Load;
use super::snapshot_thread::{SnapshotOptions, SnapshotThread};
use crate::quorum::command::Disk;
use crate::quorum::event::{Done, Event};
use crate::server::core::Input;
use crate::storage::disk_worker::Completion;

/// The core with its channels to the other tasks and threads.
pub struct Driver {
    /// The core.
    pub executor: Arc<Executor>,
    /// From the log thread.
    pub done: mpsc::UnboundedReceiver<Completion>,
    /// To the log thread.
    pub log: mpsc::UnboundedSender<LogRequest>,
    /// The other members of the ensemble, if there is one.
    pub peers: Option<Peers>,
    /// Queries about the state of the server.
    pub questions: mpsc::Receiver<Question>,
    /// Counters of the other tasks and threads.
    pub tally: Arc<Tally>,
    /// How snapshots are written and kept.
    pub snapshots: SnapshotOptions,
    /// The number of logged bytes at which the next snapshot is due.
    pub snapshot_at: u64,
    /// Ends the task.
    pub stop: CancellationToken,
}

/// The resolution of the timer.
const MIN_SLEEP: Duration = Duration::from_millis(1);
const MAX_SLEEP: Duration = Duration::from_secs(3600);

/// What the driver has received since its last turn.
#[derive(Default)]
struct Received {
    completions: Vec<Completion>,
    events: Vec<Event>,
    question: Option<Question>,
}

impl Driver {
    /// Runs until stopped, or until the log thread has ended.
    pub async fn run(mut self) {
        let mut received = Received::default();
        let mut snapshot: Option<SnapshotThread> = None;
        let mut timer = pin!(tokio::time::sleep(MAX_SLEEP));
        while let Ok(until_tick) = self.take_turn(&mut received, &mut snapshot) {
            set_timer(timer.as_mut(), until_tick, snapshot.as_ref().and_then(SnapshotThread::due));
            tokio::select! {
                biased;
                () = self.stop.cancelled() => break,
                count = self.done.recv_many(&mut received.completions, MAX_BATCH) => {
                    if count == 0 {
                        break;
                    }
                }
                () = receive_from_peers(&mut self.peers, &mut received.events) => {}
                // Other connections that are ready run first, so that their writes join the same batch.
                () = self.executor.wait_for_work() => tokio::task::yield_now().await,
                Some(question) = self.questions.recv() => {
                    received.question = Some(question);
                    // Frequent queries must not keep the lock from clients.
                    tokio::task::yield_now().await;
                }
                () = &mut timer => {}
            }
        }
        self.executor.close();
        if let Ok(state) = self.executor.lock() {
            // If the log thread has ended, `Server::stop` reports its error.
            let _ = self.send_to_log(&mut state.core.quorum().final_record().into_iter().collect());
        }
        if let Some(snapshot) = snapshot {
            let _ = tokio::task::spawn_blocking(|| snapshot.end()).await;
        }
    }

    /// Passes what was received to the core, and executes all outputs. Returns the time until the core's next tick.
    fn take_turn(
        &mut self,
        received: &mut Received,
        snapshot: &mut Option<SnapshotThread>,
    ) -> Result<Duration, Stopping> {
        let executor = Arc::clone(&self.executor);
        let mut state = executor.lock()?;
        let now = executor.now();
        let has_queue = state.backlog() + received.events.len() >= MAX_BATCH;
        // The log can already write the clients' transactions while earlier ones are applied.
        self.execute_deferred(&mut state, snapshot)?;
        for completion in received.completions.drain(..) {
            state.core.handle(now, input(completion));
            if self.tally.logged_bytes() >= self.snapshot_at {
                state.core.begin_snapshot();
            }
        }
        // A busy driver never reaches the last branches of its `select!`, so it checks the time and the queries here.
        if now.uptime >= state.core.next_tick() {
            state.core.handle(now, Input::Tick);
        }
        for event in received.events.drain(..) {
            state.core.handle(now, Input::Quorum(event));
        }
        if let Some(question) = received.question.take().or_else(|| self.questions.try_recv().ok()) {
            question(&mut state.core);
        }
        state.dispatch_outputs(None);
        self.execute_deferred(&mut state, snapshot)?;
        if let Some(peers) = &mut self.peers {
            peers.listen(state.core.quorum().tally());
            peers.flush();
        }
        match snapshot {
            Some(snapshot) => {
                snapshot.feed(&mut state.core, Load { logged: self.tally.logged_bytes(), has_queue })
            }
            None => state.core.abandon_snapshot(),
        }
        Ok(executor.end_turn(state))
    }

    fn execute_deferred(
        &mut self,
        state: &mut State,
        snapshot: &mut Option<SnapshotThread>,
    ) -> Result<(), Stopping> {
        let mut for_disk = Vec::new();
        for output in state.deferred.drain(..) {
            match output {
                Deferred::Disk(request) => for_disk.push(request),
                Deferred::Peer(request) => {
                    if let Some(peers) = &mut self.peers {
                        peers.carry_out(request);
                    }
                }
                Deferred::Snapshot(head) => {
                    self.send_to_log(&mut for_disk)?;
                    let tally = Arc::clone(&self.tally);
                    self.snapshot_at =
                        tally.logged_bytes().saturating_add(self.snapshots.due_after(head.zxid));
                    match SnapshotThread::begin(head, &self.log, self.snapshots, tally, snapshot.take()) {
                        Ok(begun) => *snapshot = Some(begun),
                        Err(error) => {
                            tracing::error!(%error, "cannot start the thread that writes snapshots")
                        }
                    }
                }
            }
        }
        self.send_to_log(&mut for_disk)
    }

    /// Sends these requests together; otherwise the log thread would start an fsync for the first one alone.
    fn send_to_log(&self, requests: &mut Vec<Disk>) -> Result<(), Stopping> {
        if requests.is_empty() {
            return Ok(());
        }
        self.log.send(LogRequest::Disk(std::mem::take(requests))).map_err(|_| Stopping)
    }
}

/// Sets the timer for the core's next tick, or for the next part of a snapshot if that is earlier. A timer that fires
/// too early is left alone, since setting it can cost a system call.
fn set_timer(timer: Pin<&mut Sleep>, until_tick: Duration, next_part: Option<Instant>) {
    let now = Instant::now();
    let tick = now + until_tick.min(MAX_SLEEP);
    let due = next_part.map_or(tick, |next_part| next_part.min(tick)).max(now + MIN_SLEEP);
    if timer.is_elapsed() || due + MIN_SLEEP < timer.deadline().into_std() {
        timer.reset(due.into());
    }
}

fn input(completion: Completion) -> Input {
    match completion {
        Completion { done: Done::Logged(zxid), tree: None } => Input::Logged(zxid),
        Completion { done, tree: None } => Input::Quorum(Event::Done(done)),
        Completion { done, tree: Some(tree) } => Input::Rebuilt(done, tree),
    }
}

/// Waits for events from other members. On a standalone server it never completes.
async fn receive_from_peers(peers: &mut Option<Peers>, events: &mut Vec<Event>) {
    match peers {
        Some(peers) => peers.next(events).await,
        None => std::future::pending().await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::ServerConfig;
    use crate::net::executor::{Execute, INPUTS_PER_TURN};
    use crate::server::connection::Peer;
    use crate::server::core::Core;
    use crate::server::now::Now;
    use crate::storage::{Restore, Retention};
    use crate::tree::Tree;
    use crate::tree::restore::Restoring;
    use crate::tree::watches::ConnectionId;
    use zk_wire::codes::OpCode;
    use zk_wire::connect::{ConnectRequest, ConnectRequestBody};
    use zk_wire::ids::{SessionId, Zxid};
    use zk_wire::jute::Jute;

    /// A tree of a server that had one session.
    fn tree_with_a_session() -> Tree {
        let mut restoring = Restoring::default();
        restoring.session(SessionId(7), 10);
        restoring.node("", None, -1, Default::default()).unwrap();
        restoring.snapshot_end(Zxid(1), None).unwrap();
        restoring.finish().0
    }

    fn connect_request() -> bytes::Bytes {
        let body = ConnectRequestBody {
            protocol_version: 0,
            last_zxid_seen: Zxid::ZERO,
            timeout_ms: 10_000,
            session_id: SessionId::NONE,
            password: None,
        };
        ConnectRequest { body, read_only: None }.to_bytes().into()
    }

    #[tokio::test]
    async fn ticks_are_not_starved_by_continuous_input() {
        let mut config = ServerConfig::local("/nowhere".into());
        config.tick_time = Duration::from_millis(1);
        let core = Core::new(config, tree_with_a_session(), Now { uptime: Duration::ZERO, wall_ms: 0 });
        let (_done, done) = mpsc::unbounded_channel();
        let (questions_tx, questions) = mpsc::channel(1);
        let (told, answer) = std::sync::mpsc::channel();
        let question: Question = Box::new(move |core: &mut Core| told.send(core.view()).unwrap());
        assert!(questions_tx.try_send(question).is_ok());
        let (log, mut requests) = mpsc::unbounded_channel();
        // Long enough ago for the session to have expired.
        let started = Instant::now().checked_sub(Duration::from_secs(1)).unwrap();
        let executor = Executor::new(core, started);
        let stop = CancellationToken::new();
        let snapshots = SnapshotOptions {
            retention: Retention { snapshots: 3, min_free_bytes: 0 },
            bytes_per_second: 0,
            logged_bytes: 0,
        };
        let driver = Driver {
            executor: Arc::clone(&executor),
            done,
            log,
            peers: None,
            questions,
            tally: Arc::default(),
            snapshots,
            snapshot_at: 0,
            stop: stop.clone(),
        };
        let driver = tokio::spawn(driver.run());
        // This never yields of its own accord, and the runtime has one thread.
        let clients = async {
            for id in (0..4 * INPUTS_PER_TURN as u64).map(ConnectionId) {
                let address = std::net::SocketAddr::from((std::net::Ipv4Addr::LOCALHOST, 1));
                let inputs = [
                    Input::Opened(id, Peer { address, is_secure: false }),
                    Input::Frame(id, connect_request()),
                ];
                executor.execute(id, inputs.into_iter()).await.unwrap();
            }
        };
        tokio::task::unconstrained(clients).await;
        stop.cancel();
        driver.await.unwrap();
        let logged = std::iter::from_fn(|| requests.try_recv().ok()).flat_map(|request| match request {
            LogRequest::Disk(requests) => requests,
            LogRequest::BeginSnapshot(..) => panic!("not an append"),
        });
        let logged = logged.map(|request| match request {
            Disk::Persist(entry) => entry.header.op,
            _ => panic!("not an append"),
        });
        let ended = logged.into_iter().position(|op| op == OpCode::CloseSession);
        assert!(ended.is_some_and(|before| before <= INPUTS_PER_TURN), "{ended:?}");
        let view = answer.try_recv().unwrap();
        assert!(view.connections <= INPUTS_PER_TURN, "{view:?}");
    }
}
