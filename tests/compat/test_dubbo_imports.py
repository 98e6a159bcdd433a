"""The ready endpoints of imported Dubbo providers are those that real consumers call, or a warning names the difference.

Of four providers, the third has a static tag and the fourth has weight 0. Rules and `offline` then affect the second.
"""

import contextlib

import pytest
import yaml

from e2e.applications import ORDERS, REFUNDS, Calls, dubbo
from framework.network import ip, listens
from framework.process import eventually, run
from framework.programs import need
from framework.zookeeper import Server, connect

pytestmark = pytest.mark.long(name="imports")

HOST = "10.9.0.100"
FIRST, SECOND, TAGGED, WEIGHTLESS = (f"10.9.0.{number}" for number in range(1, 5))
QOS_PORT = 22222
# After a timeout, a consumer would retry at the provider with weight 0.
NO_TIMEOUT = "-Ddubbo.consumer.timeout=60000"
CONFIGURATION = f"""
zookeeper: {{connect: "{HOST}:2181"}}
leaderElection: {{enabled: false}}
http: {{address: "127.0.0.1:0"}}
rules: []
imports:
  - {{name: interfaces, format: dubbo, root: /dubbo, namespace: default, names: [com.acme.OrderService], service: interface,
      addresses: [10.9.0.0/24]}}
  - {{name: applications, format: dubbo3, root: /services, namespace: default, names: [orders], service: application,
      addresses: [10.9.0.0/24]}}
"""
DISABLED = {"addresses": [f"{SECOND}:20880"], "side": "provider", "parameters": {"disabled": True}}
NO_WEIGHT = {"addresses": ["0.0.0.0"], "providerAddresses": [f"{SECOND}:20880"], "side": "consumer", "parameters": {"weight": 0}}
OF_SERVICE = {"configVersion": "v2.7", "scope": "service", "key": ORDERS, "enabled": True}
OF_APPLICATION = {"configVersion": "v2.7", "scope": "application", "key": "orders", "enabled": True}
# Each of these keeps consumers away from the second provider, and the bridge evaluates it.
RULES = [
    (f"{ORDERS}:.configurators", {**OF_SERVICE, "configs": [DISABLED]}),
    (f"{ORDERS}:.configurators", {**OF_SERVICE, "configs": [NO_WEIGHT]}),
    ("orders.tag-router", {"key": "orders", "enabled": True, "tags": [{"name": "gray", "addresses": [f"{SECOND}:20880"]}]}),
]
ROUTE = {"scope": "service", "key": ORDERS, "enabled": True, "force": True, "runtime": True, "conditions": [f"=> host != {SECOND}"]}


def qos(host, command):
    """Dubbo 3 accepts these commands only from its own machine."""
    need("curl")
    run("ip", "netns", "exec", host, "curl", "-fsS", "--noproxy", "*", f"127.0.0.1:{QOS_PORT}/{command}")


@pytest.mark.parametrize("module", ["dubbo2", "dubbo3"])
def test_ready_endpoints_are_the_providers_that_consumers_call(module, network, api, processes, zoobridge):
    ip("link add machines up type bridge", f"address add {HOST}/24 dev machines")
    zookeeper = connect(Server(processes, "ours", "tickTime=2000", host=HOST, port=2181).start().address)
    config = processes.directory / "zoobridge.yaml"
    config.write_text(CONFIGURATION)
    processes.start("bridge", zoobridge, "run", "--config", config)
    # Dubbo 2.7 does not read rules from a registry that only a system property names.
    registry = [f"-Ddubbo.{role}.address=zookeeper://{HOST}:2181?timeout=60000" for role in ("registry", "config-center")]
    # Dubbo 3 ignores all weights unless the first provider of an interface has one.
    weight = "-Ddubbo.provider.weight=100"
    providers = {
        FIRST: (weight,),
        SECOND: (weight, "-Ddubbo.application.qos.enable=true"),
        TAGGED: (weight, "-Ddubbo.provider.tag=gray"),
        WEIGHTLESS: ("-Ddubbo.provider.weight=0",),
    }
    for address, properties in providers.items():
        network.add_machine(address, f"{address}/24", "machines")
        home = processes.directory / address
        command = dubbo(module, "orders", *registry, *properties, provide=[ORDERS, REFUNDS], address=address, home=home)
        processes.start(address, "ip", "netns", "exec", address, *command)
        processes.wait(address, "the provider listens", lambda address=address: listens(8080, address))
    # Each Service has a consumer that finds providers in the same way.
    consumers = {}
    for service in ["interface", "application"] if module == "dubbo3" else ["interface"]:
        discovery = f"-Ddubbo.application.service-discovery.migration=FORCE_{service.upper()}"
        home = processes.directory / service
        processes.start(service, *dubbo(module, "web", *registry, discovery, NO_TIMEOUT, call=[ORDERS], address=HOST, home=home))
        consumers[service] = Calls(processes, service)

    def ready(service):
        path = f"apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name={service}"
        endpoints = [endpoint for item in api.request("GET", path)["items"] for endpoint in item.get("endpoints") or []]
        return {endpoint["addresses"][0] for endpoint in endpoints if endpoint["conditions"]["ready"]}

    def warns(service, reason, text):
        events = api.request("GET", "api/v1/namespaces/default/events")["items"]
        has_event = any((event["involvedObject"]["name"], event["reason"]) == (service, reason) for event in events)
        lines = run(zoobridge, "explain", f"default/{service}", "--config", config).splitlines()
        return has_event and any(reason in line and text in line for line in lines)

    def compare(called, **warnings):
        """`warnings` has the Services that differ, each with the reason and a part of the message."""
        for service, consumer in consumers.items():
            consumer.wait_for_answers(ORDERS, called)
            if service in warnings:
                eventually(f"{service} warns of {warnings[service]}", lambda service=service: warns(service, *warnings[service]))
                assert ready(service) > called
            elif service == "application":
                # The znode of an instance does not show its static tag.
                eventually("the application has the canary too", lambda: ready("application") == called | {TAGGED})
                eventually("a warning names the canary", lambda: warns("application", "InstancesDiffer", TAGGED))
            else:
                eventually(f"{service} reaches {called}", lambda service=service: ready(service) == called)

    @contextlib.contextmanager
    def rule(name, content):
        print("rule", name, content)
        zookeeper.create(f"/dubbo/config/dubbo/{name}", yaml.safe_dump(content).encode(), makepath=True)
        yield
        zookeeper.delete(f"/dubbo/config/dubbo/{name}")
        compare({FIRST, SECOND})

    compare({FIRST, SECOND})
    for name, content in RULES:
        with rule(name, content):
            compare({FIRST})
    with rule(f"{ORDERS}:.condition-router", ROUTE):
        compare({FIRST}, **dict.fromkeys(consumers, ("RuleNotEvaluated", "condition-router")))
    qos(SECOND, "offline")
    compare({FIRST})
    qos(SECOND, "online")
    compare({FIRST, SECOND})
    qos(SECOND, "offline?service=com.acme.OrderService.*")
    compare({FIRST}, application=("InstancesDiffer", SECOND))
    qos(SECOND, "online")
    compare({FIRST, SECOND})
    # This is last, because a consumer by application may not call the provider again when the rule is deleted.
    zookeeper.create(
        "/dubbo/config/dubbo/orders.configurators",
        yaml.safe_dump({**OF_APPLICATION, "configs": [DISABLED]}).encode(),
        makepath=True,
    )
    compare({FIRST})
