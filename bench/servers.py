"""The servers of the comparison: how they are started, stopped and loaded."""

import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from typing import Any, Self

# The JSON output of the load generator.
Figures = dict[str, Any]
JVM = {
    "apache": ["-Xmx1000m"],
    "large": ["-Xmx2g"],
    "tuned": ["-Xms4g", "-Xmx4g", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20"],
}


class Server:
    """A server on a directory. Its kind is apache, large, tuned, ours, earlier or limit."""

    def __init__(self, options: Namespace, kind: str, directory: pathlib.Path, **settings: object) -> None:
        self.options, self.kind, self.directory = options, kind, directory
        self.port = free_port()
        self.settings = {
            "tickTime": 2000,
            "dataDir": self.directory / "data",
            "clientPort": self.port,
            "clientPortAddress": "127.0.0.1",
            "maxClientCnxns": 0,
            "admin.enableServer": "false",
            "4lw.commands.whitelist": "srvr",
            **settings,
        }

    def __enter__(self) -> Self:
        self.start()
        self.wait_until_serving()
        self.start_seconds = time.monotonic() - self.started
        return self

    def start(self) -> None:
        (self.directory / "data").mkdir(parents=True, exist_ok=True)
        config = self.directory / "zoo.cfg"
        config.write_text("".join(f"{key}={value}\n" for key, value in self.settings.items()))
        if self.kind == "limit":
            command = [
                self.options.zoobridge,
                "bench",
                "zk",
                "limit",
                "--port",
                str(self.port),
                "--txn-log",
                str(self.directory / "data/log"),
            ]
        elif self.kind not in JVM:
            program = self.options.zoobridge if self.kind == "ours" else self.options.earlier
            command = [program, "--log", "warn", "server", "--config", str(config)]
        else:
            classes = self.options.classpath
            main = "org.apache.zookeeper.server.quorum.QuorumPeerMain"
            command = ["java", *JVM[self.kind], "-Dlevel=WARN", "-cp", classes, main, str(config)]
        log = open(self.directory / "log", "w")
        self.started = time.monotonic()
        self.process = subprocess.Popen(command, stdout=log, stderr=log, preexec_fn=pin(self.options.server_cpus))
        log.close()

    def wait_until_serving(self) -> None:
        deadline = time.monotonic() + 180
        while time.monotonic() < deadline:
            if self.process.poll() is not None:
                break
            # Apache accepts connections a little before it serves, and never answers those.
            if self.writes() if self.kind == "limit" else "Mode: " in self.word("srvr", timeout=0.05):
                return
            pause_between_probes(self.started)
        self.kill()
        log = (self.directory / "log").read_text()[-3000:]
        sys.exit(f"{self.kind} did not start:\n{log}")

    def word(self, word: str, timeout: float = 10) -> str:
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout) as connection:
                connection.sendall(word.encode())
                return b"".join(iter(lambda: connection.recv(4096), b"")).decode()
        except OSError:
            return ""

    def writes(self) -> bool:
        """Does it commit a write at once?"""
        command = [self.options.zoobridge, "bench", "zk", "load", "--mix", "create", "--requests", "1"]
        command += ["--connections", "1", "--keys", "1", "--keep", "--server", f"127.0.0.1:{self.port}"]
        try:
            return subprocess.run(command, capture_output=True, timeout=5).returncode == 0
        except subprocess.TimeoutExpired:
            return False

    def resident_bytes(self) -> int:
        for line in pathlib.Path(f"/proc/{self.process.pid}/status").read_text().splitlines():
            if line.startswith("VmRSS:"):
                return int(line.split()[1]) * 1024
        raise RuntimeError("no VmRSS")

    def bench(self, *arguments: object, of: list[Server] | None = None, port: int | None = None) -> Figures:
        """One run of the generator; its figures, with the CPU time of this server or of others."""
        pids = ",".join(str(server.process.pid) for server in of or [self])
        target = ["--server", f"127.0.0.1:{port or self.port}", "--pid", pids, "--output=json"]
        command = [self.options.zoobridge, "bench", "zk", *map(str, [arguments[0], *target, *arguments[1:]])]
        ended = subprocess.run(command, capture_output=True, text=True, preexec_fn=pin(self.options.generator_cpus))
        if ended.returncode != 0:
            sys.exit(f"{' '.join(command)}\n{ended.stderr}")
        figures = json.loads(ended.stdout)
        if figures["errors"]:
            sys.exit(f"{self.kind} answered with errors: {figures['errors']}")
        return figures

    def warm_up(self) -> None:
        """Sends setData until the rate stops rising. How long a JVM compiles depends on the machine."""
        rates: list[int] = []
        while len(rates) < 3 or max(rates[-2:]) > 1.05 * max(rates[:-2]):
            found = self.bench("load", "--mix", "set", "--warm-up", 0, "--seconds", 10, "--root", "/warm", "--keep")
            rates.append(round(found["times"]["all"]["per_second"]))
        print(f"{self.kind} warmed up: {rates}", file=sys.stderr, flush=True)

    def __exit__(self, *_: object) -> None:
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
            try:
                self.process.wait(60)
            except subprocess.TimeoutExpired:
                self.kill()

    def kill(self) -> None:
        if self.process.poll() is None:
            self.process.kill()
            self.process.wait()


class Ensemble:
    """Three members, or more that observe."""

    def __init__(self, options: Namespace, kind: str, directory: pathlib.Path, observers: int = 0, **settings: Any) -> None:
        roles = ["participant"] * 3 + ["observer"] * observers
        lines = {f"server.{number}": f"127.0.0.1:{free_port()}:{free_port()}:{role}" for number, role in enumerate(roles, 1)}
        settings = {"initLimit": 60, "syncLimit": 10, **lines, **settings}
        self.members = [Server(options, kind, directory / line[7:], **settings) for line in lines]
        for member in self.members:
            (member.directory / "data").mkdir(parents=True)
            (member.directory / "data/myid").write_text(member.directory.name)

    def __enter__(self) -> Self:
        for member in self.members:
            member.start()
        for member in self.members:
            member.wait_until_serving()
        return self

    def by_mode(self, mode: str) -> list[Server]:
        return [member for member in self.members if f"Mode: {mode}" in member.word("srvr")]

    def __exit__(self, *_: object) -> None:
        for member in self.members:
            member.kill()


def pause_between_probes(began: float) -> None:
    """Probes take CPU time from the server. A pause of 2% of the time so far keeps them few, and the error small."""
    time.sleep(max(0.002, 0.02 * (time.monotonic() - began)))


def pin(cpus: set[int]) -> Callable[[], None]:
    return lambda: os.sched_setaffinity(0, cpus)


def free_port() -> int:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", 0))
        return listener.getsockname()[1]
