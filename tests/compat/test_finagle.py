"""Finagle misses a new member of a ServerSet if another change follows before it has resolved that member."""

import re

import pytest

from framework.process import eventually
from framework.programs import java
from framework.zookeeper import Server, connect

CONFIGURATION = """
zookeeper: {{connect: "{address}"}}
leaderElection: {{enabled: false}}
http: {{address: "127.0.0.1:0"}}
rules: [{{formats: [serverset], names: ['*'], addresses: [pod]}}]
"""
# Each is one chance for the race. Finagle resolves an address only once, so each has addresses of its own.
SERVICES = 250


@pytest.mark.long(name="formats")
@pytest.mark.parametrize("steps", [[[2]], [[1, 2], [2]], [[1, 2], [1, 2, 3]]], ids=["replacement", "rollout", "scale-up"])
def test_finagle_resolves_every_new_pod(zoobridge, processes, api, tmp_path, steps):
    server = Server(processes, "ours", "tickTime=2000").start()
    sets = [f"/twitter/service/orders-{number}" for number in range(SERVICES)]

    def addresses(number, pods):
        return [f"10.244.{number}.{pod}" for pod in pods]

    def outdated(pods):
        lists = dict(re.findall(r"^(/twitter\S+) (.*)\n", processes.log("finagle"), re.MULTILINE))
        found = [sorted(re.findall(r"/([\d.]+):8080", lists.get(path, ""))) for path in sets]
        return {sets[number]: listed for number, listed in enumerate(found) if listed != addresses(number, pods)}

    for number in range(SERVICES):
        api.name = f"orders-{number}"
        api.service({"serverset": api.name, "serverset-port": "http"})
        api.ready(addresses(number, [1]))
    (tmp_path / "zoobridge.yaml").write_text(CONFIGURATION.format(address=server.address))
    processes.start("bridge", zoobridge, "run", "--config", tmp_path / "zoobridge.yaml")
    kazoo = connect(server.address)
    eventually("the bridge publishes", lambda: all(kazoo.exists(path) and kazoo.get_children(path) for path in sets))
    processes.start("finagle", *java("finagle", "Addresses", server.address, *sets, home=tmp_path))
    processes.wait("finagle", "Finagle resolves the first pods", lambda: not outdated([1]))

    for number in range(SERVICES):
        api.name = f"orders-{number}"
        for pods in steps:
            api.ready(addresses(number, pods))
        # Waits for the first change. Otherwise the bridge could fall behind, and see both changes as one.
        eventually("the bridge writes", lambda: kazoo.exists(sets[number]).cversion > 1)
    try:
        processes.wait("finagle", "Finagle resolves the new pods", lambda: not outdated(steps[-1]))
    finally:
        print("outdated:", outdated(steps[-1]))
