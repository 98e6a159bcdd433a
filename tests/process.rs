//! Checks that a server process keeps running when its log cannot be written or file descriptors run out.
#![allow(clippy::unwrap_used)] // A failed unwrap is a failed test.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use zk_client::{Connector, Opening, Options, Permit, Session, attach};
use zk_wire::acl::Acl;
use zk_wire::codes::CreateMode;
use zk_wire::request::{CreateRequest, Request};

struct Server {
    process: Child,
    address: SocketAddr,
    _dir: tempfile::TempDir,
}

impl Server {
    /// Runs the shell commands in `before`, starts a server, and waits until it accepts connections.
    fn start(before: &str, settings: &str, log: impl Into<Stdio>) -> Server {
        let dir = tempfile::tempdir().unwrap();
        let address = test_ports::reserve();
        let config = format!(
            "dataDir={}\nclientPortAddress=127.0.0.1\nclientPort={}\nadmin.enableServer=false\n{settings}",
            dir.path().join("data").display(),
            address.port()
        );
        let file = dir.path().join("zoo.cfg");
        std::fs::write(&file, config).unwrap();
        let binary = Path::new(env!("CARGO_BIN_EXE_zoobridge"));
        let process = Command::new("sh")
            .args(["-c", &format!("{before} exec \"$0\" --log trace server --config \"$1\"")])
            .args([binary, &file])
            .stderr(log)
            .spawn()
            .unwrap();
        let mut server = Server { process, address, _dir: dir };
        while TcpStream::connect(address).is_err() {
            server.assert_running();
            std::thread::sleep(Duration::from_millis(20));
        }
        server
    }

    fn assert_running(&mut self) {
        assert_eq!(self.process.try_wait().unwrap(), None, "it has ended");
    }

    /// Sends requests to the server. Each request writes some lines to the log.
    fn answers(&mut self, times: usize) {
        for _ in 0..times {
            let mut asking = TcpStream::connect(self.address).unwrap();
            asking.set_read_timeout(Some(Duration::from_secs(20))).unwrap();
            asking.write_all(b"srvr").unwrap();
            let mut answer = String::new();
            asking.read_to_string(&mut answer).unwrap();
            assert!(answer.contains("Mode: standalone"), "{answer}");
        }
        self.assert_running();
    }

    async fn session(&self) -> Session {
        let mut connector = Connector::new(self.address.to_string().parse().unwrap(), Duration::from_secs(5));
        let opening = Opening::New { timeout: Duration::from_secs(30) };
        let stream = connector.connect().await.unwrap();
        attach(stream, Permit::grant(), opening, Options::default()).await.unwrap().0
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

#[test]
fn a_log_that_cannot_be_written_stops_nothing() {
    if cfg!(target_os = "linux") {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").unwrap();
        Server::start("", "", full).answers(3);
    }
    let mut closed = Server::start("", "", Stdio::piped());
    drop(closed.process.stderr.take());
    closed.answers(3);
    // This is more than a pipe can hold.
    Server::start("", "", Stdio::piped()).answers(1000);
}

#[tokio::test]
async fn clients_leave_enough_file_descriptors_for_the_log() {
    const SOFT: usize = 64;
    const HARD: usize = 512;
    let limits = format!("ulimit -Sn {SOFT}; ulimit -Hn {HARD};");
    let mut server = Server::start(&limits, "snapCount=20\nmaxClientCnxns=0\n", Stdio::null());
    let session = server.session().await;
    let clients: Vec<_> = (0..HARD).map(|_| TcpStream::connect(server.address).unwrap()).collect();
    for _ in 0..100 {
        let create = CreateRequest {
            path: "/n".to_owned(),
            data: None,
            acl: Acl::open(),
            mode: CreateMode::PersistentSequential,
        };
        session.request(Request::Create(create)).await.unwrap();
    }
    server.assert_running();
    let is_served = |client: &&TcpStream| {
        client.set_nonblocking(true).unwrap();
        client.peek(&mut [0]).is_err_and(|error| error.kind() == std::io::ErrorKind::WouldBlock)
    };
    let served = clients.iter().filter(is_served).count();
    assert!((2 * SOFT..HARD).contains(&served), "{served}");
}
