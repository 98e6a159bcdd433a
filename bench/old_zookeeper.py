"""Measures what the bridge costs on ZooKeeper 3.4.14 and on 3.9.3. Run it with tests/python; it needs Java and Maven."""

import argparse
import json
import os
import pathlib
import re
import socket
import statistics
import sys
import tempfile
import threading
import time
import urllib.request
from typing import Any

from page import PAGE, ROOT, replace_section
from tables import machine, number, release, table

from framework.network import free_port
from framework.process import Processes, cleanup, eventually, run
from framework.relay import Relay
from framework.zookeeper import Server, connect

VERSIONS = ("3.4.14", "3.9.3")
PER_SERVICE = 10
CHANGES = 200
TIMEOUT = 600
SLICES = "apis/discovery.k8s.io/v1/namespaces/default/endpointslices"
ROWS = [
    "Watches",
    "Server's heap for watches and connections",
    "Bridge's peak resident memory",
    "One change, p50 and p99",
    "Reconnect, until a change arrives",
    "Reconnect, until all watches are set",
]


class PromptRelay(Relay):
    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        super().forward(source, sink)


class Direction:
    """A server, kube-dev and a bridge. Instance N belongs to service N modulo the number of services."""

    config: dict[str, Any]
    # The metric that counts the instances, and the one that counts the remaining work.
    metrics: tuple[str, str]

    def __init__(self, program: str, version: str, instances: int) -> None:
        self.program, self.instances, self.services = program, instances, instances // PER_SERVICE
        self.directory = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        self.processes, self.port = Processes(self.directory), free_port()
        self.server = Server(self.processes, "apache", "maxClientCnxns=0", "maxSessionTimeout=120000", version=version).start()
        self.client, self.relay = connect(self.server.address, timeout=120), PromptRelay(self.server.port)
        self.processes.start("api", program, "bench", "api", self.directory)
        self.kubeconfig = self.directory / "kubeconfig"
        eventually("kube-dev starts", self.kubeconfig.exists)
        self.url = eventually("it has an address", lambda: re.search(r"http://[\d.:]+", self.kubeconfig.read_text()))[0]

    def populate(self) -> None:
        raise NotImplementedError

    def add(self, instance: int) -> float:
        """Adds an instance, and returns the seconds until the other side has it."""
        raise NotImplementedError

    def request(self, method: str, path: str, body: object = None) -> Any:
        data = json.dumps(body).encode() if body else None
        request = urllib.request.Request(f"{self.url}/{path}", data, {"Content-Type": "application/json"}, method=method)
        return urllib.request.urlopen(request, timeout=TIMEOUT)

    def name(self, instance: int) -> str:
        return f"service-{instance % self.services}"

    def path(self, instance: int) -> str:
        return f"/services/{self.name(instance)}/{address(instance)}:8080"

    def is_synced(self) -> bool:
        assert self.processes.running["bridge"].poll() is None, self.processes.log("bridge")
        time.sleep(1)
        try:
            text = urllib.request.urlopen(f"http://127.0.0.1:{self.port}/metrics", timeout=TIMEOUT).read().decode()
        except OSError:
            return False
        count, pending = (sum(map(float, re.findall(rf"^{name}\b.* (\S+)$", text, re.MULTILINE))) for name in self.metrics)
        return count >= self.instances and not pending

    def watches(self) -> int:
        return int(self.server.fields("mntr")["zk_watch_count"])

    def wait_until_idle(self) -> None:
        def is_idle() -> bool:
            before = self.server.fields("mntr")
            time.sleep(1)
            # The audit keeps reading at a low rate.
            return int(self.server.fields("mntr")["zk_packets_received"]) - int(before["zk_packets_received"]) < 1000

        eventually("the bridge is idle", lambda: self.is_synced() and is_idle(), TIMEOUT)

    def live_heap(self) -> int:
        return int(run("jcmd", self.processes.running["server"].pid, "GC.class_histogram").split()[-1])

    def measure(self) -> list[str]:
        """The cells of ROWS."""
        self.populate()
        zookeeper = {"connect": f"127.0.0.1:{self.relay.port}", "sessionTimeout": "120s"}
        config = {"cluster": "bench", "zookeeper": zookeeper, "http": {"address": f"127.0.0.1:{self.port}"}, **self.config}
        file = self.directory / "zoobridge.yaml"
        file.write_text(json.dumps(config))
        environment = {**os.environ, "KUBECONFIG": str(self.kubeconfig)}
        bridge = self.processes.start("bridge", self.program, "run", "--config", file, env=environment)
        self.wait_until_idle()
        watches = self.watches()
        # Each service changes once, since the bridge delays the repeated changes of one.
        changes = min(CHANGES, self.services - 1)
        latencies = [self.add(self.instances + change) for change in range(changes)]
        percentiles = statistics.quantiles(latencies, n=100, method="inclusive")

        self.wait_until_idle()
        before = self.watches()
        self.relay.fail("refuses")
        self.relay.heal()
        cut = time.monotonic()
        self.add(self.instances + changes)
        changed = time.monotonic() - cut
        eventually("all watches are set", lambda: self.watches() >= before, TIMEOUT)
        watched = time.monotonic() - cut

        self.wait_until_idle()
        peak_kb = int(pathlib.Path(f"/proc/{bridge.pid}/status").read_text().split("VmHWM:")[1].split()[0])
        heap = self.live_heap()
        self.processes.end("bridge")
        eventually("the watches are gone", lambda: not self.watches())
        return [
            f"{watches:,}",
            number((heap - self.live_heap()) / 1e6, "MB"),
            number(peak_kb * 1024 / 1e6, "MB"),
            ", ".join(number(percentiles[index] * 1e3, "ms") for index in (49, 98)),
            number(changed, "s"),
            number(watched, "s"),
        ]


class Publishing(Direction):
    config = {"rules": [{"formats": ["curator"], "names": ["*"]}]}
    metrics = ("zoobridge_znodes", "zoobridge_pending")

    def endpoint_slice(self, service: int, end: int) -> dict[str, Any]:
        name, manager = self.name(service), "endpointslice-controller.k8s.io"
        labels = {"kubernetes.io/service-name": name, "endpointslice.kubernetes.io/managed-by": manager}
        endpoints = [{"addresses": [address(one)], "conditions": {"ready": True}} for one in range(service, end, self.services)]
        return {
            "metadata": {"name": name, "labels": labels},
            "addressType": "IPv4",
            "ports": [{"port": 8080}],
            "endpoints": endpoints,
        }

    def populate(self) -> None:
        for service in range(self.services):
            name = self.name(service)
            metadata = {"name": name, "annotations": {"zoobridge.io/curator": name}}
            spec = {"selector": {"app": name}, "ports": [{"port": 8080}]}
            self.request("POST", "api/v1/namespaces/default/services", {"metadata": metadata, "spec": spec}).close()
            self.request("POST", SLICES, self.endpoint_slice(service, self.instances)).close()

    def add(self, instance: int) -> float:
        created = threading.Event()
        self.client.exists(self.path(instance), watch=lambda _: created.set())
        began = time.monotonic()
        self.request("PUT", f"{SLICES}/{self.name(instance)}", self.endpoint_slice(instance % self.services, instance + 1)).close()
        assert created.wait(TIMEOUT), "the instance is not published"
        return time.monotonic() - began


class Import(Direction):
    source = {"name": "all", "format": "curator", "root": "/services", "namespace": "default", "addresses": ["10.0.0.0/8"]}
    config = {"rules": [], "imports": [{**source, "maxServices": 100_000, "writesPerSecond": 100_000}]}
    metrics = ("zoobridge_imported_endpoints", "zoobridge_imports_pending")

    def data(self, instance: int) -> bytes:
        host = address(instance)
        return json.dumps({"name": self.name(instance), "id": f"{host}:8080", "address": host, "port": 8080}).encode()

    def populate(self) -> None:
        self.client.create("/services")
        for service in range(self.services):
            # A session with all instances would be too large to close (ZOOKEEPER-4306).
            if service % 500 == 0:
                owner = connect(self.server.address, timeout=120)
            transaction = owner.transaction()
            transaction.create(f"/services/{self.name(service)}")
            for instance in range(service, self.instances, self.services):
                transaction.create(self.path(instance), self.data(instance), ephemeral=True)
            transaction.commit()

    def add(self, instance: int) -> float:
        with self.request("GET", f"{SLICES}?watch=1&labelSelector=kubernetes.io/service-name={self.name(instance)}") as events:
            events.readline()
            began = time.monotonic()
            self.client.create(self.path(instance), self.data(instance), ephemeral=True)
            assert any(f'"{address(instance)}"' in line.decode() for line in events), "the instance is not imported"
            return time.monotonic() - began


def address(instance: int) -> str:
    return f"10.{1 + instance // 62_500}.{instance // 250 % 250}.{1 + instance % 250}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", default=str(ROOT / "target/release/zoobridge"))
    parser.add_argument("--instances", type=int, default=50_000, help="at least 30")
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    # Otherwise a full collection leaves some garbage in place, which would count as live.
    os.environ["JAVA_TOOL_OPTIONS"] = "-XX:MarkSweepDeadRatio=0"
    columns = {}
    for direction in (Publishing, Import):
        for version in VERSIONS:
            title = f"{direction.__name__}, {version}"
            with cleanup:
                columns[title] = direction(options.zoobridge, version, options.instances).measure()
            print(title, *columns[title], sep="; ", file=sys.stderr, flush=True)
    text = f"{options.instances:,} instances, with {release(options.zoobridge)} on {machine()}:\n\n"
    text += table(["Measurement", *columns], [list(row) for row in zip(ROWS, *columns.values())])
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "old_zookeeper", text))


if __name__ == "__main__":
    main()
