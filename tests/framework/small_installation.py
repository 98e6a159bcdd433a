"""One published Service, one import and one staged pod that does not register, beside an aged registry."""

import contextlib
import json
import os
import socket
from pathlib import Path
from typing import NamedTuple

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from framework.aged_registry import AgedRegistry, interface_name
from framework.kubernetes import PODS, StandInApi
from framework.process import Processes, attempt
from framework.programs import need, zoobridge
from framework.relay import Relay
from framework.zookeeper import Server, children, connect

PUBLISHED, IMPORTED = interface_name(0, 0), interface_name(1, 0)
SLOW_POD = PODS[2]
STATE = "/zoobridge/aged/state"
# The leader writes such a record when it has searched the registry for a pod.
SEARCH_RECORD = "further-directories"
COMMANDS = ("status", "doctor", "verify --within=0s", "explain default/orders", "explain default/slow")
PING = (11).to_bytes(4)
IMPORT = {
    "name": "vms",
    "format": "dubbo",
    "root": "/dubbo",
    "namespace": "default",
    "names": [IMPORTED],
    "addresses": ["10.0.0.0/8"],
}


class Cost(NamedTuple):
    requests: int
    # In both directions.
    transferred_bytes: int
    peak_memory_bytes: int


class RecordingRelay(Relay):
    """Records the requests of ZooKeeper clients, except for pings, and the sizes of all frames."""

    def __init__(self, target: int) -> None:
        self.frames: list[tuple[int, bytes]] = []
        super().__init__(target)

    def forward(self, source: socket.socket, sink: socket.socket) -> None:
        with contextlib.suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # A four-letter word and its answer do not begin with a length.
            while (head := source.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL)).startswith(b"\0"):
                frame = source.recv(4 + int.from_bytes(head), socket.MSG_WAITALL)
                self.frames.append((len(frame), frame if source in self.open and frame[8:] != PING else b""))
                sink.sendall(frame)
        super().forward(source, sink)

    def requests_with(self, text: str) -> int:
        return sum(text.encode() in request for _, request in self.frames)

    def cost(self, peak_kilobytes: str, end: int | None = None) -> Cost:
        frames = self.frames[:end]
        return Cost(sum(bool(request) for _, request in frames), sum(size for size, _ in frames), int(peak_kilobytes) * 1024)


class SmallInstallation:
    """`version` is a release of Apache ZooKeeper, or "ours". `keys` replace those of the configuration."""

    def __init__(self, directory: Path, version: str, registry: AgedRegistry, **keys: object) -> None:
        directory.mkdir(exist_ok=True)
        self.directory, self.processes = directory, Processes(directory)
        self.server = Server(self.processes, "ours" if version == "ours" else "apache", "maxSessionTimeout=120000", version=version)
        registry.write_snapshot(self.server.data)
        self.server.start("env", "_JAVA_OPTIONS=-Xmx2g")
        self.client, self.api = connect(self.server.address, timeout=120), StandInApi(self.processes)
        self.environment = {**os.environ, "KUBECONFIG": str(self.api.kubeconfig)}
        self.of_bridge, self.of_tools = RecordingRelay(self.server.port), RecordingRelay(self.server.port)
        for name, relay in (("bridge", self.of_bridge), ("tools", self.of_tools)):
            config = {
                "cluster": "aged",
                "zookeeper": {"connect": f"127.0.0.1:{relay.port}", "sessionTimeout": "120s"},
                "http": {"address": "127.0.0.1:0", "statusPage": "none"},
                "paths": {"staging": "/staging"},
                "rules": [{"formats": ["dubbo"], "names": ["*"], "parameters": ["*"], "shared": True}],
                "imports": [IMPORT],
            }
            (directory / f"{name}.yaml").write_text(json.dumps(config | keys))
        self.publish("orders", {"dubbo": PUBLISHED}, PODS[:2])
        self.processes.start("bridge", zoobridge(), "run", "--config", directory / "bridge.yaml", env=self.environment)
        self.processes.wait("bridge", "it publishes", lambda: len(children(self.client, f"/dubbo/{PUBLISHED}/providers")) == 4)
        self.wait_for_imported(2)

    def publish(self, name: str, annotations: dict[str, str], pods: list[str]) -> None:
        self.api.name = name
        self.api.service(annotations, ports=[{"name": "dubbo", "port": 20880}], selector={"app": name})
        self.api.ready(pods, names_pods=True)

    def wait_for_imported(self, count: int) -> None:
        def ready() -> int:
            slices = self.api.request("GET", "apis/discovery.k8s.io/v1/endpointslices?labelSelector=zoobridge.io/cluster")["items"]
            return sum(endpoint["conditions"]["ready"] for one in slices for endpoint in one.get("endpoints") or [])

        self.processes.wait("bridge", f"{count} imported endpoints are ready", lambda: ready() == count)

    def stage(self, *pods: str) -> None:
        """Waits until the bridge has searched the registry for these pods of the Service `slow`."""
        self.publish("slow", {"exports": "registration", "dubbo": ""}, list(pods))
        self.wait_for_record(pods[-1])

    def wait_for_record(self, text: str) -> None:
        self.processes.wait("bridge", f"it records {text}", lambda: text in search_records(self.client, STATE))

    def tool(self, command: str) -> tuple[str, Cost]:
        """What a command prints, and what it costs."""
        need("/usr/bin/time", "time")
        self.of_tools.frames.clear()
        words = (zoobridge(), *command.split(), "--config", self.directory / "tools.yaml")
        done = attempt("/usr/bin/time", "--quiet", "--format=%M", *words, env=self.environment)
        assert done.returncode in (0, 3), done.stdout + done.stderr
        return " ".join(done.stdout.split()), self.of_tools.cost(done.stderr.split()[-1])

    def cost_of_bridge(self) -> Cost:
        """Its traffic from its start to the end of its first search, and its peak memory so far."""
        end = next(index for index, (_, request) in enumerate(self.of_bridge.frames) if SEARCH_RECORD.encode() in request)
        status = Path(f"/proc/{self.processes.running['bridge'].pid}/status").read_text()
        return self.of_bridge.cost(status.split("VmHWM:")[1].split()[0], end)

    def watches(self) -> int:
        return int(self.server.fields("mntr")["zk_watch_count"])


def search_records(client: KazooClient, state: str) -> str:
    """The data of all such records."""
    found = ""
    for shard in (f"{state}/{name}" for name in children(client, state) if name.startswith(SEARCH_RECORD)):
        for name in children(client, shard):
            with contextlib.suppress(NoNodeError):
                found += client.get(f"{shard}/{name}")[0].decode()
    return found
