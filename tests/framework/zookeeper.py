"""ZooKeeper servers and ensembles, zoobridge's ("ours") or Apache's, and clients for them."""

import contextlib
import re
import signal
import socket
import threading
import time
from collections.abc import Iterable, Sequence
from typing import Any

from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException, NodeExistsError, NoNodeError
from kazoo.retry import KazooRetry

from framework.network import free_port
from framework.process import TIMEOUT, Processes, attempt, cleanup, eventually
from framework.programs import JAVA, TESTS, apache_classpath, build, zoobridge


def connect(hosts: str, timeout: float = 20, **options: Any) -> KazooClient:
    """A connected client, which is stopped at the end of the test."""
    # By default kazoo's backoff grows to a minute.
    options.setdefault("connection_retry", KazooRetry(max_tries=-1, delay=0.02, max_delay=0.5))
    client = KazooClient(hosts, timeout=timeout, **options)
    cleanup.callback(disconnect, client)
    client.start(timeout=TIMEOUT)
    return client


def disconnect(client: KazooClient) -> None:
    # This fails if the test has paused the server, or has stopped the client in another way.
    with contextlib.suppress(Exception):
        client.stop()
        client.close()


def children(client: KazooClient, path: str) -> list[str]:
    """Empty if the znode does not exist."""
    try:
        return client.get_children(path)
    except NoNodeError:
        return []


def zkcli(address: str, *command: str) -> str:
    """The output of one command of Apache's zkCli."""
    main = ("-Dlevel=OFF", "-cp", apache_classpath(), "org.apache.zookeeper.ZooKeeperMain")
    done = attempt(*JAVA, *main, "-server", address, *command)
    # Another thread prints the connection event, possibly in the middle of the answer.
    noise = r"\x1b\[[0-9;]*m|Connecting to \S+|WATCHER::|WatchedEvent state:SyncConnected type:None path:null zxid: -1"
    output = re.sub(noise, "", done.stdout + done.stderr)
    assert done.returncode == 0, output
    return output.strip()


class Server:
    """One server with its zoo.cfg. `settings` are KEY=VALUE, and override the defaults.

    `kind` is "ours", "apache" or the previous release, "0.7".
    `properties` are those that Apache ZooKeeper reads only as Java system properties.
    """

    def __init__(
        self,
        processes: Processes,
        kind: str = "ours",
        *settings: str,
        name: str = "server",
        host: str = "127.0.0.1",
        port: int = 0,
        myid: int = 0,
        properties: Sequence[str] = (),
        version: str = "3.9.3",
    ) -> None:
        self.processes, self.kind, self.name, self.properties, self.version = processes, kind, name, properties, version
        self.host, self.port, self.starts = host, port or free_port(), 0
        self.address = f"{host}:{self.port}"
        self.config, self.data = processes.directory / name / "zoo.cfg", processes.directory / name / "data"
        self.data.mkdir(parents=True)
        if myid:
            (self.data / "myid").write_text(str(myid))
        lines = ["tickTime=1000", f"dataDir={self.data}", "admin.enableServer=false", "4lw.commands.whitelist=*"]
        if not any(line.endswith(f";{self.address}") for line in settings):
            lines += [f"clientPort={self.port}", f"clientPortAddress={host}"]
        self.config.write_text("".join({line.partition("=")[0]: f"{line}\n" for line in (*lines, *settings)}.values()))

    def launch(self, *prefix: str) -> None:
        """Starts the process. A member of an ensemble does not serve before it has a quorum."""
        self.starts += 1
        command: list[object]
        if self.kind != "apache":
            program = zoobridge() if self.kind == "ours" else build(TESTS / "releases/build", self.kind)
            command = [program, "server", "--config", self.config, *(f"--set={one}" for one in self.properties)]
        else:
            command = [*JAVA, "-Xmx512m", *(f"-D{one}" for one in self.properties), "-cp", apache_classpath(self.version)]
            command += ["org.apache.zookeeper.server.quorum.QuorumPeerMain", self.config]
        self.processes.start(self.name, *prefix, *command)

    def start(self, *prefix: str) -> Server:
        self.launch(*prefix)
        if self.kind == "apache" and not self.version.startswith(("3.4.", "3.5.")):
            # Until then, a four-letter word causes a NullPointerException, and its connection stays open.
            self.processes.wait(self.name, "Apache loads its data", lambda: self.log().count("Snapshot loaded") >= self.starts)
        # Release 3.5 has the same fault without that log line, so a probe must not use up the whole wait.
        self.processes.wait(self.name, f"{self.name} serves", lambda: self.mode(timeout=5))
        return self

    def stop(self, how: int = signal.SIGTERM) -> int:
        status = self.processes.end(self.name, how)
        if self.kind == "apache":
            self.delete_empty_logs()
        return status

    def delete_empty_logs(self) -> None:
        """Apache cannot start if it was stopped before it wrote the header of a new log (ZOOKEEPER-2332)."""
        for log in self.data.glob("version-2/log.*"):
            if log.stat().st_size == 0:
                log.unlink()

    def signal(self, how: int) -> None:
        self.processes.running[self.name].send_signal(how)

    def is_running(self) -> bool:
        return self.name in self.processes.running

    def log(self) -> str:
        return self.processes.log(self.name)

    def word(self, word: str, argument: bytes = b"", timeout: float = TIMEOUT) -> str:
        """The answer to a four-letter word; empty if the server is unavailable."""
        with contextlib.suppress(OSError), socket.create_connection((self.host, self.port), timeout) as connection:
            connection.sendall(word.encode() + argument)
            return connection.makefile("rb").read().decode()
        return ""

    def fields(self, word: str) -> dict[str, str]:
        pairs = (line.split("\t" if word == "mntr" else ": ", 1) for line in self.word(word).splitlines())
        return {pair[0]: pair[1] for pair in pairs if len(pair) == 2}

    def mode(self, timeout: float = TIMEOUT) -> str | None:
        """Such as "standalone" or "leader"; None while the server does not serve."""
        found = re.search("^Mode: (.*)", self.word("srvr", timeout=timeout), re.MULTILINE)
        return found[1] if found else None


class Ensemble:
    """One member for each of `kinds`, not yet started. The last `observers` members do not vote."""

    def __init__(self, processes: Processes, kinds: Sequence[str], *settings: str, observers: int = 0, **options: Any) -> None:
        self.processes, self.options = processes, options
        self.settings = ["tickTime=500", "initLimit=40", "syncLimit=10", "snapCount=1000", *settings]
        self.ports: dict[int, list[int]] = {}
        self.members: list[Server] = []
        for myid in range(1, len(kinds) + 1):
            self.settings.append(self.line(myid, "observer" if myid > len(kinds) - observers else "participant"))
        for kind in kinds:
            self.add(kind)
        self.address = ",".join(member.address for member in self.members)

    def line(self, myid: int, role: str = "participant") -> str:
        quorum, election, client = self.ports.setdefault(myid, [free_port() for _ in range(3)])
        return f"server.{myid}=127.0.0.1:{quorum}:{election}:{role};127.0.0.1:{client}"

    def add(self, kind: str, *settings: str) -> Server:
        myid = len(self.members) + 1
        options = {"name": f"server-{myid}", "port": self.ports[myid][2], "myid": myid, **self.options}
        self.members.append(Server(self.processes, kind, *self.settings, *settings, **options))
        return self.members[-1]

    def running(self) -> list[Server]:
        return [member for member in self.members if member.is_running()]

    def start(self, *members: Server) -> Ensemble:
        """Starts these members, by default all, and waits until all running members serve."""
        for member in members or self.members:
            member.launch()
        self.leader()
        return self

    def leader(self) -> Server:
        """Waits until all running members serve."""

        def find() -> Server | None:
            modes = {member.mode(): member for member in self.running()}
            return None if None in modes else modes.get("leader")

        return eventually("all members serve", find)


class Writer:
    """A client that creates znodes without a pause, and whose session must not expire."""

    def __init__(self, hosts: str) -> None:
        self.written: list[str] = []
        self.expired = self.stopped = False
        self.client = connect(hosts, timeout=15, randomize_hosts=False)
        self.client.add_listener(self.listen)
        self.client.create("/session", ephemeral=True)
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()
        cleanup.callback(setattr, self, "stopped", True)

    def listen(self, state: str) -> None:
        self.expired |= state == KazooState.LOST

    def write(self) -> None:
        while not self.stopped:
            path = f"/written-{len(self.written):07}"
            try:
                self.client.create(path, b"x" * 50)
            except NodeExistsError:
                pass  # The reply to an earlier attempt was lost.
            except KazooException:
                time.sleep(0.02)
                continue
            self.written.append(path)

    def progresses(self, after: str, count: int = 100) -> None:
        """Waits for further acknowledged writes."""
        before = len(self.written)
        eventually(f"writes succeed after {after}", lambda: len(self.written) > before + count)
        assert not self.expired, f"{after}: the session expired"
        print(f"{after}: {len(self.written)} writes")

    def stop(self) -> None:
        self.stopped = True
        self.thread.join()

    def verify(self, addresses: Iterable[str]) -> None:
        """Each of these servers has the session and all acknowledged writes."""
        assert not self.expired, "the session expired"
        written = list(self.written)
        for address in addresses:
            client = connect(address)
            client.sync("/")
            found = {f"/{name}" for name in client.get_children("/")}
            lost = [path for path in written if path not in found]
            assert not lost, f"{address} lost {len(lost)} of {len(written)} acknowledged writes, first {lost[0]}"
            assert "/session" in found, f"{address} lost the session"
            client.stop()

    def verify_members(self, members: Sequence[Server]) -> None:
        """Like `verify`, and no member has found a digest mismatch."""
        self.verify(member.address for member in members)
        for member in members:
            assert member.fields("mntr").get("zk_digest_mismatches_count") == "0", member.name
