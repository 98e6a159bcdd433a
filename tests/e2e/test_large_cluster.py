"""The tools beside a bridge with 10,000 Services, on a real API server, in a context with another namespace.

Run it with `-s` to see the figures. ZOOBRIDGE_SERVICES changes the size. With ZOOBRIDGE_UNOPTIMIZED=1, for a debug
build, only the growth of the memory is checked. Times are printed, not checked.
"""

import ipaddress
import json
import os
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

import pytest

from e2e.test_busy_api_server import SLICES, connection, endpoint_slice, send
from framework.installation import Installation
from framework.process import attempt, eventually
from framework.programs import need, zoobridge
from framework.zookeeper import children, connect

SERVICES = int(os.environ.get("ZOOBRIDGE_SERVICES", 10_000))
IS_OPTIMIZED = not os.environ.get("ZOOBRIDGE_UNOPTIMIZED")
ENDPOINTS = 15
WRITERS = 8
MEGABYTES = {"status": 50, "explain test/s0": 50, "explain legacy/billing": 50, "doctor": 100}
MAX_GROWTH = 20
IMPORT = "imports: [{name: vms, format: hostport, root: /vms, namespace: legacy, addresses: [10.3.0.0/16]}]"


@dataclass
class Run:
    code: int
    output: str
    megabytes: float
    seconds: float
    cpu_seconds: float


def measure(bridge, command):
    """A direct child would count the memory of this process in its peak."""
    figures = bridge.directory / "figures"
    done = attempt("time", "-qo", figures, "-f", "%M %e %U %S", zoobridge(), *command.split(), "--config", bridge.config)
    kibibytes, seconds, user, system = map(float, figures.read_text().split())
    return Run(done.returncode, done.stdout + done.stderr, kibibytes * 1024 / 1e6, seconds, user + system)


def slice_of(number, count=ENDPOINTS):
    first = ipaddress.ip_address("10.64.0.1") + number * ENDPOINTS
    return {**endpoint_slice(f"s{number}", ""), "endpoints": [{"addresses": [str(first + offset)]} for offset in range(count)]}


def create(numbers):
    with connection() as api:
        for number in numbers:
            metadata = {"name": f"s{number}", "annotations": {"zoobridge.io/curator": f"s{number}"}}
            spec = {"clusterIP": "None", "ports": [{"name": "http", "port": 8080}]}
            send(api, "POST", "/api/v1/namespaces/test/services", {"metadata": metadata, "spec": spec})
            send(api, "POST", SLICES, slice_of(number))


def change_an_endpoint_each_second(stop):
    with connection() as api:
        changes = 0
        while not stop.wait(1):
            changes += 1
            send(api, "PUT", f"{SLICES}/s1", slice_of(1, ENDPOINTS - changes % 2))


@pytest.mark.long(name="large-cluster")
def test_tools_are_cheap_and_right(cluster, server, processes):
    need("time", "time")
    bridge = Installation(processes, server.address)
    bridge.kubectl("create", "namespace", "legacy")
    bridge.kubectl(
        "create", "rolebinding", "imports", "--clusterrole=cluster-admin", "--serviceaccount=test:zoobridge", "-n=legacy"
    )
    bridge.configure(more=f"budgets: {{namespace: 1Gi}}\n{IMPORT}")
    # As with the chart, only the bridge's process knows its namespace.
    bridge.config.write_text(re.sub(r"(sessions|leaderElection): .*\n", "", bridge.config.read_text()))
    bridge.command += ["-n", bridge.namespace]
    consumer = connect(server.address)
    consumer.create("/vms/billing/10.3.0.1:80", ephemeral=True, makepath=True)
    create([0])
    bridge.start_bridge()
    eventually("all is written", lambda: children(consumer, "/services/s0") and measure(bridge, "diff").code == 0)
    seen = []
    consumer.ChildrenWatch("/services/s0", lambda names: seen.append(len(names)))
    assert f"{ENDPOINTS} endpoints seen" in measure(bridge, "verify test/s0").output
    tiny = {command: measure(bridge, command) for command in MEGABYTES}

    with ThreadPoolExecutor(WRITERS) as pool:
        list(pool.map(create, [range(1 + writer, SERVICES, WRITERS) for writer in range(WRITERS)]))

    def is_published():
        summary = json.loads(consumer.get("/zoobridge/test/state/summary/counts")[0])
        return summary["znodes"] == SERVICES * ENDPOINTS and not summary["isBehind"]

    eventually("the leader stores a summary", lambda: children(consumer, "/zoobridge/test/state/summary"))
    eventually("all Services are published", is_published, seconds=900)
    stop = threading.Event()
    with ThreadPoolExecutor(1) as pool:
        changing = pool.submit(change_an_endpoint_each_second, stop)
        try:
            large = {command: [measure(bridge, command) for _ in range(3)] for command in MEGABYTES}
        finally:
            stop.set()
        changing.result()
    assert set(seen) == {ENDPOINTS}
    bridge.end_bridges()
    leaderless = {command: measure(bridge, command) for command in MEGABYTES}

    peaks = {command: max(run.megabytes for run in runs) for command, runs in large.items()}
    medians = {command: sorted(runs, key=lambda run: run.seconds)[1] for command, runs in large.items()}
    for command, run in medians.items():
        memory = f"{peaks[command]:.0f} MB ({tiny[command].megabytes:.0f} MB with one Service)"
        print(f"{command}: {memory}, {run.seconds:.2f} s, {run.cpu_seconds:.2f} s of CPU time")
    for command, run in leaderless.items():
        print(f"{command} without a leader: {run.megabytes:.0f} MB, {run.seconds:.2f} s, {run.cpu_seconds:.2f} s of CPU time")
    for command, limit in MEGABYTES.items():
        assert all(run.code == 0 for run in large[command]), large[command]
        assert peaks[command] - tiny[command].megabytes < MAX_GROWTH, command
        if IS_OPTIMIZED:
            assert peaks[command] < limit, command
    assert re.search(rf"(?s)lease +test/zoobridge.*published +{SERVICES} Services", medians["status"].output)
    assert medians["explain test/s0"].output.count(" yes ") == ENDPOINTS
    assert "10.3.0.1:80  yes" in medians["explain legacy/billing"].output
    assert f"{SERVICES} Services are published and in sync" in medians["doctor"].output
    assert "no replica is the leader" in leaderless["doctor"].output
    assert leaderless["doctor"].megabytes - tiny["doctor"].megabytes < MAX_GROWTH
    assert [run.code for run in leaderless.values()] == [0, 0, 0, 3], leaderless
    assert re.search(rf"published +{SERVICES} Services", leaderless["status"].output)
