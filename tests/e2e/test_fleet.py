"""Rolling updates of 250 pods, under 200 calls/s, with the checks of test_consumers.py."""

import json
from pathlib import Path

import pytest

from e2e.test_consumers import ORDERS, Consumers
from framework.programs import HIGH_PRIORITY, rust_program
from framework.zookeeper import Server

# For how many milliseconds a reader may see an endpoint after the EndpointSlice watch has reported it unready.
LONGEST, P99 = 2_000, 200


class Fleet(Consumers):
    count = 250
    readers = ("curator5", "zookeeper-client", "tokio-zookeeper")
    calling = ("dubbo3", "dubbo2", "direct")
    # Long enough that no endpoint is left out by chance.
    round = 20
    timeout = 180
    # Each query reads 250 znodes.
    query_pause = 1_000
    memory = "512m"
    # The control plane and the pods need more than this machine has, and are no part of what is measured.
    priority = HIGH_PRIORITY

    def provider(self, release):
        """The same program for all releases."""
        return ["env", f"RELEASE={release}", rust_program("provider"), "20880", "8080"]

    def orders(self):
        manifest = ORDERS.replace("COMMAND", json.dumps(self.provider(1)))
        for old, new in (
            ("replicas: 3", f"replicas: {self.count}"),
            ("maxSurge: 1", "maxSurge: 4%"),
            # Kubernetes' default grace period: a failover delays the removal, and Dubbo is slower with more endpoints.
            ("terminate-after: 12s", "terminate-after: 30s"),
            ("periodSeconds: 1,", "periodSeconds: 2,"),
        ):
            assert old in manifest, old
            manifest = manifest.replace(old, new)
        return manifest

    def left(self, name):
        """When this consumer stopped seeing each address."""
        lines = (line.split() for line in self.lines(name, "left"))
        return {address.split(":")[0]: int(at) for at, address in lines}

    def delays(self, name):
        """How long the reader saw each endpoint after it became unready, sorted."""
        left, gone = self.left("direct"), self.left(name)
        assert len(left) >= self.count, f"only {len(left)} endpoints left"
        assert gone.keys() == left.keys(), f"{name} saw others go: {gone.keys() ^ left.keys()}"
        times = sorted(max(0, gone[address] - left[address]) for address in left)
        told = f"{times[len(times) // 2]} ms (p50), {p99(times)} ms (p99), {times[-1]} ms (max)"
        print(f"  {name} saw {len(times)} endpoints too long by {told}")
        return times


def p99(times):
    return times[len(times) * 99 // 100]


@pytest.fixture
def session_priority():
    """With Linux's autogroups, nice values count only within a session, and each control plane process has its own."""
    autogroup = Path("/proc/self/autogroup")
    words = autogroup.read_text().split() if autogroup.exists() else []
    if words:
        autogroup.write_text(HIGH_PRIORITY[-1])
    yield
    if words:
        autogroup.write_text(words[-1])


@pytest.mark.long(name="consumers")
def test_rolling_updates_of_250_pods(cluster, processes, session_priority):
    fleet = Fleet(processes, Server(processes).start(*HIGH_PRIORITY), "dubbo3")
    fleet.command[:0] = HIGH_PRIORITY
    # On two CPUs, four times these rates starve the control plane. `direct` calls each pod every second.
    fleet.rates = {"dubbo3": 100, "dubbo2": 100, "direct": fleet.count}
    fleet.start()
    fleet.roll(fleet.provider(2))
    fleet.rolled("rolled")
    # Only the first update is measured: a failover delays removals.
    delays = {name: fleet.delays(name) for name in fleet.readers}
    assert not {name: times[-20:] for name, times in delays.items() if p99(times) > P99 or times[-1] > LONGEST}
    fleet.roll(fleet.provider(3))
    fleet.kill_leader()
    fleet.rolled("rolled with a failover")
    fleet.verify()
