"""The dashboard agrees with the calls of real consumers of Dubbo 2.7 and 3.3, or says that it cannot tell."""

import json

import pytest

from compat.test_dubbo_imports import FIRST, HOST, NO_TIMEOUT, SECOND, qos
from e2e.applications import ORDERS, REFUNDS, Calls, dubbo, has_failed
from e2e.dashboard import Dashboard
from framework.network import ip, listens
from framework.programs import TESTS
from framework.zookeeper import Server, connect

pytestmark = pytest.mark.long(name="imports")

WRONG_VERSION = ORDERS.replace("1.0.0", "2.0.0")
ADDRESS = f"zookeeper://{HOST}:2181?timeout=60000"
CENTERS = [f"-Ddubbo.{role}.address={ADDRESS}" for role in ("config-center", "metadata-report")]


def agrees(states, results):
    called = {result for result in results if not has_failed(result)}
    certain = {host for host, state in states.items() if state == "yes"}
    possible = {host for host, state in states.items() if state != "no"}
    must_succeed = {"yes", "limited"} & set(states.values())
    return certain <= called <= possible and not (must_succeed and any(map(has_failed, results)))


@pytest.mark.parametrize("module", ["dubbo2", "dubbo3"])
def test_the_page_agrees_with_real_consumers(module, network, processes, zoobridge):
    ip("link add machines up type bridge", f"address add {HOST}/24 dev machines")
    zookeeper = connect(Server(processes, "apache", "tickTime=2000", host=HOST, port=2181).start().address)
    dashboard = Dashboard(zoobridge, processes, "--server", ADDRESS)
    consumers = [Calls(processes, name) for name in ("dubbo2", "dubbo3")]

    def release(host, keys, mode=None):
        """By default, Dubbo 2.7 registers its interfaces, and Dubbo 3.3 also its instance."""
        if host in processes.running:
            processes.end(host)
        address = ADDRESS + ("&registry-type=service" if (module, mode) == ("dubbo2", "instance") else "")
        properties = [f"-Ddubbo.registry.address={address}", "-Ddubbo.application.qos.enable=true", "-Ddubbo.provider.warmup=1"]
        properties += [f"-Ddubbo.application.register-mode={mode}"] if mode else []
        command = dubbo(module, "orders", *CENTERS, *properties, provide=keys, address=host, home=processes.directory / host)
        if (module, mode) == ("dubbo2", "instance"):
            command = [TESTS / "compat/dubbo/Bootstrap.java" if word == "Application" else word for word in command]
        processes.start(host, "ip", "netns", "exec", host, *command)
        processes.wait(host, "the provider listens", lambda: listens(8080, host))

    def compare(what, key, states):
        dashboard.has_providers(key, "offered", {f"{host}:20880": state for host, state in states.items()})
        if set(states.values()) <= {"no"}:
            assert dashboard.name(key)["problems"]
        for consumer in consumers:
            consumer.wait_until(key, f"{what}: {consumer.name} agrees with {states}", lambda last: agrees(states, last))
            print(f"{what}: {states}; {consumer.name} gets", {result.split()[0] for result in consumer.results(key)[-30:]})

    def disable(*hosts):
        configs = [{"addresses": [f"{host}:20880" for host in hosts], "side": "provider", "parameters": {"disabled": True}}]
        rule = {"configVersion": "v2.7", "scope": "service", "key": REFUNDS, "enabled": True, "configs": configs}
        return zookeeper.create(f"/dubbo/config/dubbo/{REFUNDS}:.configurators", json.dumps(rule).encode(), makepath=True)

    for host, weight in [(FIRST, 100), (SECOND, 0)]:
        network.add_machine(host, f"{host}/24", "machines")
        release(host, [f"{ORDERS}?weight={weight}", REFUNDS])
    for name in ("dubbo2", "dubbo3"):
        properties = (f"-Ddubbo.registry.address={ADDRESS}", *CENTERS, NO_TIMEOUT)
        keys = [ORDERS, REFUNDS, WRONG_VERSION]
        processes.start(name, *dubbo(name, name, *properties, call=keys, address=HOST, home=processes.directory / name))
    # The instance stays in the mapping.
    former = {FIRST: "no"} if module == "dubbo3" else {}
    both = {FIRST: "yes", SECOND: "yes"}

    compare("the default mode", REFUNDS, both)
    compare("a wrong version", WRONG_VERSION, {FIRST: "no", SECOND: "no"})
    compare("weight 0", ORDERS, {FIRST: "yes", SECOND: "limited"})
    qos(FIRST, "offline?service=com.acme.RefundService.*")
    compare("one interface is offline", REFUNDS, {**former, SECOND: "yes"})
    qos(FIRST, "offline")
    compare("all are offline, and only weight 0 remains", ORDERS, {SECOND: "limited"})
    qos(FIRST, "online")
    compare("online", REFUNDS, both)
    rule = disable(SECOND)
    compare("a rule disables one", REFUNDS, {FIRST: "yes", SECOND: "no"})
    zookeeper.delete(rule)
    rule = disable(FIRST, SECOND)
    compare("a rule disables all", REFUNDS, {FIRST: "unknown", SECOND: "unknown"})
    zookeeper.delete(rule)

    processes.end(SECOND)
    release(FIRST, [ORDERS])
    compare("the remaining interface", ORDERS, {FIRST: "yes"})
    compare("a dropped interface", REFUNDS, former)
    if module == "dubbo3":
        release(FIRST, [ORDERS], "interface")
        compare("the mode interface", ORDERS, {FIRST: "yes"})
    release(FIRST, [ORDERS], "instance")
    compare("the mode instance", ORDERS, {FIRST: "unknown"})
    consumers[0].wait_for_failures(ORDERS)
    assert "dubbo2" in dashboard.name(ORDERS)["problems"][0]["applications"]
