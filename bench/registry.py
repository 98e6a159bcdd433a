"""The loads of a registry: many connections with one request each, and all of them list a directory after each change."""

import os
import pathlib
import shutil
import statistics
import subprocess
import sys
from argparse import Namespace
from collections import defaultdict
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from servers import JVM, Ensemble, Figures, Server, free_port
from tables import SERVER_TITLES, number, ratio, table


@dataclass(frozen=True)
class Row:
    title: str
    # standalone, tls, follower or failover; growing is a standalone server whose tree no other row should inherit
    setup: str
    arguments: str
    # Whether `bench zk limit` can answer this load.
    has_limit: bool = False


ONE = "load --connections 1 --in-flight 1 --mix"
MANY = "load --connections 200 --in-flight 1 --mix"
MIXED = f"{MANY} get=45,list=45,set=8,create=1,delete=1"
ROWS = {
    "herd": Row("Herd, until the last list", "standalone", "herd", has_limit=True),
    "mixed": Row("Mixed load, 200 clients", "standalone", MIXED),
    "many-get": Row("getData, 200 clients", "standalone", f"{MANY} get", has_limit=True),
    "many-set": Row("setData, 200 clients", "standalone", f"{MANY} set", has_limit=True),
    "one-set": Row("setData, one client", "standalone", f"{ONE} set", has_limit=True),
    "pipelined-set": Row("setData, pipelined", "standalone", "load --mix set"),
    "pipelined-get": Row("getData, pipelined", "standalone", "load --mix get"),
    "pipelined-create": Row("create, pipelined", "growing", "load --mix create"),
    "mixed-tls": Row("Mixed load over TLS", "tls", MIXED),
    "follower-herd": Row("Follower: herd", "follower", "herd"),
    "follower-many-set": Row("Follower: setData, 200 clients", "follower", f"{MANY} set"),
    "follower-one-set": Row("Follower: setData, one client", "follower", f"{ONE} set"),
    "reconnect": Row("Leader killed: 10,000 clients restore their watches", "failover", "reconnect"),
}
SECONDS = 3
# A JVM needs this many seconds of each load to compile it.
JVM_WARM_UP = 8


class Deployment:
    """The servers of one kind in one setup. They run through all rounds, and are idle while others are measured."""

    def __init__(self, options: Namespace, kind: str, setup: str, stack: ExitStack) -> None:
        self.setup, self.tls = setup, list[object]()
        self.port: int | None = None
        directory = pathlib.Path(options.directory) / "registry" / kind
        shutil.rmtree(directory, ignore_errors=True)
        directory.mkdir(parents=True)
        stack.callback(shutil.rmtree, directory)
        if setup in ("follower", "failover"):
            self.ensemble = stack.enter_context(Ensemble(options, kind, directory))
            self.members, self.target = self.ensemble.members, self.ensemble.by_mode("follower")[0]
        else:
            settings = self.enable_tls(directory) if setup == "tls" else {}
            self.target = stack.enter_context(Server(options, kind, directory, **settings))
            self.members = [self.target]

    def enable_tls(self, directory: pathlib.Path) -> dict[str, Any]:
        key, certificate, store = (directory / name for name in ("key.pem", "certificate.pem", "store.pem"))
        request = "openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=bench -addext subjectAltName=IP:127.0.0.1"
        subprocess.run([*request.split(), "-keyout", key, "-out", certificate], check=True, capture_output=True)
        store.write_text(key.read_text() + certificate.read_text())
        self.port, self.tls = free_port(), ["--tls-ca", certificate]
        return {
            "secureClientPort": self.port,
            "secureClientPortAddress": "127.0.0.1",
            "serverCnxnFactory": "org.apache.zookeeper.server.NettyServerCnxnFactory",
            "ssl.keyStore.location": store,
            "ssl.trustStore.location": certificate,
            "ssl.clientAuth": "none",
        }

    def run(self, row: Row, seconds: int, name: str) -> Figures:
        arguments: list[object] = [*row.arguments.split(), *self.tls]
        if self.setup == "failover":
            return self.fail_over(arguments)
        if arguments[0] == "load":
            # Znodes that a load has created would collide with those of its next round.
            keep = [] if "create" in row.arguments else ["--keep"]
            arguments += ["--seconds", seconds, "--warm-up", 0.5, "--root", f"/{name}", *keep]
        else:
            arguments += ["--rounds", 3 * seconds]
        return self.target.bench(*arguments, of=self.members, port=self.port)

    def fail_over(self, arguments: list[object]) -> Figures:
        [leader], [one, other] = self.ensemble.by_mode("leader"), self.ensemble.by_mode("follower")
        others = f"127.0.0.1:{other.port},127.0.0.1:{leader.port}"
        found = one.bench(*arguments, "--others", others, "--", "sh", "-c", f"kill -9 {leader.process.pid}", of=[one, other])
        leader.process.wait()
        leader.__enter__()
        return found


def measures(row: Row, found: Figures) -> list[tuple[str, str, float, float | None]]:
    """Title, unit, value and CPU microseconds per operation of each line that the row prints."""
    times, cpu = found["times"], found["server"]["cpu_seconds"] * 1e6
    if "all" in times:
        return [(row.title, "/s", times["all"]["per_second"], cpu / times["all"]["count"])]
    if "restored" in times:
        return [(row.title, "s", times["restored"]["max_us"] / 1e6, cpu / found["events"])]
    return [
        (row.title, "ms", times["last list"]["p50_us"] / 1e3, cpu / found["events"]),
        (f"{row.title.split(',')[0]}, longest unrelated read", "ms", times["other read"]["p50_us"] / 1e3, None),
    ]


def compare(options: Namespace) -> None:
    """Measures the rows of `options.only`, and prints a table."""
    cpus = os.sched_getaffinity(0)
    options = Namespace(**{**vars(options), "server_cpus": cpus, "generator_cpus": cpus})
    kinds = ["apache", *(["earlier"] if options.earlier else []), "ours", "limit"]
    # By line, then by kind of server: the value and the CPU time of each round.
    lines: dict[tuple[str, str], dict[str, list[tuple[float, float | None]]]] = defaultdict(lambda: defaultdict(list))
    wanted = {name: row for name, row in ROWS.items() if name in options.only}
    for setup in dict.fromkeys(row.setup for row in wanted.values()):
        with ExitStack() as stack:
            deployments = {
                kind: Deployment(options, kind, setup, stack) for kind in kinds if kind != "limit" or setup == "standalone"
            }
            for name, row in ((name, row) for name, row in wanted.items() if row.setup == setup):
                able = {kind: each for kind, each in deployments.items() if kind != "limit" or row.has_limit}
                for kind in JVM.keys() & able.keys():
                    able[kind].run(row, JVM_WARM_UP, name)
                for kind, deployment in [*able.items()] * options.rounds:
                    for title, unit, value, cpu in measures(row, deployment.run(row, SECONDS, name)):
                        # The limit's server does not put short replies first, so it is no limit for unrelated reads.
                        if kind == "limit" and title != row.title:
                            continue
                        lines[title, unit][kind].append((value, cpu))
                        print(f"{title}, {kind}: {number(value, unit)}", file=sys.stderr, flush=True)
    rows = []
    for (title, unit), rounds in lines.items():
        values = {kind: median([value for value, _ in rounds[kind]]) for kind in kinds}
        cpu_times = [number(median([cpu for _, cpu in rounds[kind] if cpu]), "µs") for kind in kinds[:-1]]
        cells = [number(values[kind], unit) for kind in kinds]
        cells += [ratio(values["apache"], values["ours"], "more" if unit == "/s" else "less"), ", ".join(cpu_times)]
        rows.append([title, *cells])
    titles = [SERVER_TITLES[kind] for kind in kinds]
    print()
    print(table(["Load", *titles, "Ratio", f"CPU per operation: {', '.join(titles[:-1])}"], rows))


def median(values: list[float]) -> float | None:
    return statistics.median(values) if values else None
