"""Dubbo 3.2 by interface gives pods their share of an interface with a version, whatever addresses the providers have.

It ignores all weights if the first provider in its hash order has none. Each interface here has other addresses, and so
another order. One JVM answers at the addresses of all VMs, and one at those of all pods.
"""

import json
from urllib.parse import quote_plus

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from e2e.applications import ZOOKEEPER, Consumer, dubbo, has_failed, start_zookeeper
from e2e.test_traffic import BY_INTERFACE
from framework.network import ip, listens
from framework.process import eventually
from framework.programs import zoobridge
from framework.zookeeper import children, connect

LAYOUTS = range(12)
# What the two JVMs answer.
VMS, PODS = "10.244.1.254", "10.244.2.254"
RULES = "/dubbo/config/dubbo"
CALLS = 200
# At 1 %, the pods get two of these calls on average. Without weights, they get at least an eighth.
MAX_CALLS_OF_PODS = 12


def interface(layout: int) -> str:
    return f"com.acme.Api{layout}"


def key(layout: int) -> str:
    return f"{interface(layout)}:1.0.0?generic=true"


def vms(layout: int) -> list[str]:
    return [f"10.244.1.{1 + 7 * layout + number}" for number in range(2 + layout % 5)]


def pods(layout: int) -> list[str]:
    return [f"10.244.2.{1 + 3 * layout + number}" for number in range(1 + layout % 3)]


@pytest.mark.long(name="traffic")
@pytest.mark.parametrize("group", ["", "eu"])
def test_dubbo_3_2_follows_the_share_in_each_layout(network, api, processes, group: str) -> None:
    client = connect(start_zookeeper(network, processes).address, timeout=40)
    for address, addresses_of in ((VMS, vms), (PODS, pods)):
        network.add_machine(address, f"{address}/16", "zb-pods")
        ip(*(f"-n {address} address add {other}/16 dev eth0" for layout in LAYOUTS for other in addresses_of(layout)))
        settings = ("-Ddubbo.registry.address=N/A", *[f"-Ddubbo.provider.group={group}"] * bool(group))
        command = dubbo("dubbo3", "orders", *settings, provide=map(key, LAYOUTS), address=address, home=processes.directory)
        processes.start(address, "ip", "netns", "exec", address, *command)
    # The bridge cannot add its items at first. That shows that these layouts need them.
    client.ensure_path(RULES)
    client.set_acls(RULES, [make_acl("world", "anyone", read=True, admin=True)])
    rules = [{"formats": ["dubbo"], "names": ["*"], "parameters": ["*"], "shared": True}]
    config = {"cluster": "shop", "zookeeper": {"connect": ZOOKEEPER}, "http": {"address": "127.0.0.1:0"}, "rules": rules}
    (processes.directory / "zoobridge.yaml").write_text(json.dumps(config))
    processes.start("bridge", zoobridge(), "run", "--config", processes.directory / "zoobridge.yaml")
    for layout in LAYOUTS:
        name = interface(layout)
        for address in vms(layout):
            url = f"dubbo://{address}:20880/{name}?application=orders&dubbo=2.0.2&interface={name}&side=provider&version=1.0.0"
            url += f"&group={group}" * bool(group)
            client.create(f"/dubbo/{name}/providers/{quote_plus(url)}", ephemeral=True, makepath=True)
        api.name = f"orders{layout}"
        annotations = {"dubbo": f"{name}:1.0.0:{group}".rstrip(":") + "?warmup=0", "traffic": "1%"}
        api.service(annotations, ports=[{"name": "dubbo", "port": 20880}])
        api.ready(pods(layout))
    for layout in LAYOUTS:
        directory, count = f"/dubbo/{interface(layout)}/providers", len(vms(layout) + pods(layout))
        eventually("the pods are listed", lambda directory=directory, count=count: len(children(client, directory)) == count)
    for address in (VMS, PODS):
        processes.wait(address, "the provider has started", lambda address=address: listens(8080, address))
    settings = (BY_INTERFACE, "-Ddubbo.consumer.retries=0", "-Ddubbo.consumer.timeout=30000")
    consumer = Consumer(
        processes, "dubbo32", list(map(key, LAYOUTS)), *settings, *[f"-Ddubbo.consumer.group={group}"] * bool(group)
    )

    def wrong_layouts() -> list[int]:
        answers = [consumer.call(key(layout), "repeat", CALLS).split("\t") for layout in LAYOUTS]
        assert not list(filter(has_failed, sum(answers, [])))[:1]
        print(f"of {CALLS} calls, the pods got", *(some.count(PODS) for some in answers))
        return [layout for layout in LAYOUTS if answers[layout].count(PODS) > MAX_CALLS_OF_PODS]

    assert wrong_layouts()
    consumer.require(*consumer.keys)
    client.set_acls(RULES, OPEN_ACL_UNSAFE)
    eventually("each interface has its item", lambda: len(children(client, RULES)) == len(LAYOUTS))
    # The consumer needs a moment for the last one.
    assert not wrong_layouts() or not wrong_layouts()
    consumer.check()
