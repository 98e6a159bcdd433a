"""Real Dubbo consumers give staged pods the share of `zoobridge.io/traffic`, beside real providers on VMs.

Each JVM starts once. A pod comes and goes with its endpoint in the stand-in API, and a VM with Dubbo's commands `online`
and `offline`. Consumers keep their default load balancer, but do not retry, since a retry would hide a failed call.
"""

import http.server
import json
import math
import re
import threading
import time
import urllib.parse
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml

from e2e.applications import NO_DNS, ORDERS, REGISTRY, STOCK, ZOOKEEPER, Calls, Consumer, dubbo, has_failed, start_zookeeper
from e2e.first_steps import values_of_the_guide
from e2e.registry import dubbo_urls
from e2e.team import GATE
from framework.network import ip, listens
from framework.process import eventually, run
from framework.programs import TESTS, build, java, need, node_consumer, zoobridge
from framework.zookeeper import children, connect

WITHOUT_VERSION = "com.acme.RefundService:?version="
# The VMs set the default weight explicitly for this one, and no weight for the others.
WITH_WEIGHT = "com.acme.StockService:2.0.0"
# Dubbo 3 ignores all weights if the first provider in its hash order has none. Each interface has another order.
KEYS = (ORDERS, STOCK, WITHOUT_VERSION)
# The bridge's rule prevents that, but Dubbo 3.2 applies no rule of an interface with a version. The guide has this limit.
KEYS_OF_3_2_BY_INTERFACE = (WITHOUT_VERSION, WITH_WEIGHT)
VMS = ["10.244.1.1", "10.244.1.2"]
PODS = ["10.244.2.1", "10.244.2.2", "10.244.2.3"]
STAGING = (
    f"{REGISTRY}?register=false&subscribe=true"
    f"|zookeeper://{ZOOKEEPER}?group=staging/dubbo&register=true&subscribe=false&register-mode=all&registry-type=interface"
)
BY_INTERFACE = "-Ddubbo.application.service-discovery.migration=FORCE_INTERFACE"
BY_APPLICATION = "-Ddubbo.application.service-discovery.migration=FORCE_APPLICATION"
# The module and the properties of each consumer.
CONSUMERS = {
    "2.6": ("dubbo26",),
    "2.7": ("dubbo2",),
    "3.2-interface": ("dubbo32", BY_INTERFACE),
    "3.2-application": ("dubbo32", BY_APPLICATION),
    "3.3-interface": ("dubbo3", BY_INTERFACE),
    "3.3-application": ("dubbo3", BY_APPLICATION),
    "3.3-default": ("dubbo3",),
}
WITH_GROUP = f"{ORDERS}?group=eu"
DUBBO_3_1 = {"3.1-interface": ("dubbo31", BY_INTERFACE), "3.1-application": ("dubbo31", BY_APPLICATION)}
WARM_UP_SECONDS = 600
CALLS_PER_KEY = 400
# Dubbo 3 applies a change up to 5 s late, and later on a busy machine. So a sample may be repeated.
NOTIFICATION_SECONDS = 5
ATTEMPTS = 4
TAKEOVER_SECONDS = 30
# How long a provider serves after it has left the registry, as with the hook of the tutorial.
HOOK_SECONDS = 10


def is_within_sampling_error(answers, percent):
    """Allows four standard deviations, and so no call at all for 0 %."""
    # The sum of the pods' weights is limited, so 100 % leaves each VM a thousandth of the calls.
    share = min(percent / 100, 1 - len(VMS) / 1000)
    expected = len(answers) * share
    return abs(calls_of_pods(answers) - expected) <= 4 * math.sqrt(expected * (1 - share))


def is_at_most(answers, percent):
    """Like `is_within_sampling_error`, and allows any lower share."""
    return calls_of_pods(answers) <= len(answers) * percent / 100 or is_within_sampling_error(answers, percent)


def calls_of_pods(answers):
    return sum(answer in PODS for answer in answers)


def sample(consumer, percent, providers):
    """The pods' percentage of the calls, once each interface and all together have the expected share."""
    for _ in range(ATTEMPTS):
        time.sleep(NOTIFICATION_SECONDS)
        by_key = [consumer.call(key, "repeat", CALLS_PER_KEY).split("\t") for key in consumer.keys]
        answers = sum(by_key, [])
        assert not list(filter(has_failed, answers))[:1], consumer.name
        are_providers_right = set(answers) == providers if 0 < percent < 100 else set(answers) <= providers
        if are_providers_right and all(is_within_sampling_error(part, percent) for part in (answers, *by_key)):
            return 100 * calls_of_pods(answers) / len(answers)
        print(f"{consumer.name}: pods got {list(map(calls_of_pods, by_key))} of {CALLS_PER_KEY}; {set(answers)} answered")
    raise AssertionError(f"{consumer.name} does not give the pods {percent} % among {providers}")


def write_config(api, processes):
    config = values_of_the_guide()["config"] | {"http": {"address": "127.0.0.1:0"}}
    config["trustedNamespaces"] = [api.namespace]
    (processes.directory / "zoobridge.yaml").write_text(json.dumps(config))


class Shop:
    """The application `orders`, whose pods are not ready yet, and its consumers."""

    def __init__(self, network, processes, api, vms, pods, consumers, provided=None, called=None):
        self.network, self.processes, self.api = network, processes, api
        self.provided = provided
        self.vms, self.pods = set(vms), set()
        self.uids = {}
        self.client = connect(start_zookeeper(network, processes).address, timeout=40)
        write_config(api, processes)
        self.start_bridge("bridge", zoobridge())
        for address in (*vms, *pods):
            self.start_provider(address, REGISTRY if address in vms else STAGING)
        for address in (*vms, *pods):
            processes.wait(address, "the provider has started", lambda address=address: listens(8080, address))
        self.wait_for_vms()
        warmup = "0" if not provided or "warmup=0" in provided[0] else None
        assert {(url.get("weight"), url.get("warmup")) for url in dubbo_urls(self.client)} == {(None, warmup)}
        self.consumers = [self.start_consumer(name, *(CONSUMERS | DUBBO_3_1)[name], keys=called) for name in consumers]
        for consumer in self.consumers:
            consumer.require(*consumer.keys)
        for consumer in self.consumers:
            eventually(
                f"{consumer.name} calls the VMs",
                lambda consumer=consumer: all(self.vms <= set(consumer.results(key)) for key in consumer.keys),
            )

    def start_bridge(self, name, program):
        self.processes.start(name, program, "run", "--config", self.processes.directory / "zoobridge.yaml")

    def start_provider(self, address, registry, application="orders", provided=None):
        self.network.add_machine(address, f"{address}/16", "zb-pods")
        self.start_process(address, registry, application, provided)

    def start_process(self, address, registry, application="orders", provided=None):
        properties = (registry, "-Ddubbo.application.qos.enable=true")
        keys = [f"{key.partition('?')[0]}?warmup=0" for key in (*KEYS, WITH_WEIGHT)]
        if address in VMS:
            keys[-1] += "&weight=100"
        home = self.processes.directory / address
        command = dubbo("dubbo3", application, *properties, provide=provided or self.provided or keys, address=address, home=home)
        self.processes.start(address, "ip", "netns", "exec", address, *command)

    def start_consumer(self, name, module, *properties, keys=None):
        settings = ("-Ddubbo.consumer.retries=0", "-Ddubbo.consumer.timeout=30000", *properties)
        keys = keys or (KEYS_OF_3_2_BY_INTERFACE if name == "3.2-interface" else KEYS)
        return Consumer(self.processes, module, keys, *settings, name=name)

    def set_share(self, value):
        annotations = {"exports": "registration", "dubbo": "", "dubbo3": ""} | ({"traffic": value} if value else {})
        self.api.service(annotations, ports=[{"name": "dubbo", "port": 20880}])

    def create_pod(self, address):
        """It is strict, as in the tutorial, so the bridge copies its Dubbo 3 instance."""
        path = f"api/v1/namespaces/{self.api.namespace}/pods"
        metadata = {"name": f"pod-{address}", "labels": {"app": "orders"}, "annotations": {"zoobridge.io/strict": "true"}}
        spec = {"containers": [{"name": "orders", "image": "orders"}], "readinessGates": [{"conditionType": GATE}]}
        pod = self.api.request("POST", path, json.dumps({"metadata": metadata, "spec": spec}).encode())
        conditions = [{"type": kind, "status": "True"} for kind in ("ContainersReady", GATE, "Ready")]
        pod["status"] = {"phase": "Running", "podIP": address, "conditions": conditions}
        self.api.request("PUT", f"{path}/pod-{address}/status", json.dumps(pod).encode())
        self.uids[address] = pod["metadata"]["uid"]

    def set_pods(self, pods):
        for address in set(pods) - self.pods:
            self.create_pod(address)
        self.api.ready(pods, names_pods=True, uids=self.uids)
        for address in self.pods - set(pods):
            self.api.request("DELETE", f"api/v1/namespaces/{self.api.namespace}/pods/pod-{address}?gracePeriodSeconds=0")
        self.pods = set(pods)

    def wait_for_pods(self, pods):
        eventually(f"exactly {pods} are listed", lambda: {url["host"] for url in dubbo_urls(self.client)} - self.vms == set(pods))

    def command(self, address, command):
        need("curl")
        assert run("ip", "netns", "exec", address, "curl", "-s", "--noproxy", "*", f"127.0.0.1:22222/{command}") == "OK"

    def set_vms(self, vms):
        for address in self.vms ^ set(vms):
            self.command(address, "online" if address in vms else "offline")
        self.vms = set(vms)
        self.wait_for_vms()

    def restart_vms(self, vms):
        everyone = self.vms
        self.set_vms(everyone - set(vms))
        time.sleep(2 * HOOK_SECONDS)
        for address in vms:
            self.processes.end(address)
            self.start_process(address, REGISTRY)
        self.vms = everyone
        self.wait_for_vms()

    def set_disabled(self, address, is_disabled):
        """Writes both rules of dubbo-admin for `WITH_GROUP`, and keeps the items of the bridge."""
        interface, version = ORDERS.split(":")
        query = f"category=configurators&disabled=true&dynamic=false&enabled=true&group=eu&version={version}"
        override = f"/dubbo/{interface}/configurators/" + urllib.parse.quote_plus(f"override://{address}:20880/{interface}?{query}")
        path = f"/dubbo/config/dubbo/{ORDERS}:eu.configurators"
        self.client.ensure_path(path)
        data, stat = self.client.get(path)
        empty = {"configVersion": "v2.7", "scope": "service", "key": f"eu/{ORDERS}", "enabled": True, "configs": []}
        rule = yaml.safe_load(data) or empty
        item = {"side": "consumer", "addresses": ["0.0.0.0"], "providerAddresses": [f"{address}:20880"]}
        if is_disabled:
            self.client.create(override)
        else:
            rule["configs"].remove(item | {"parameters": {"disabled": "true"}})
            self.client.delete(override)
        # Dubbo 3 by application would keep the provider disabled if the item were only deleted.
        rule["configs"].append(item | {"parameters": {"disabled": str(is_disabled).lower()}})
        self.client.set(path, yaml.safe_dump(rule).encode(), stat.version)

    def wait_for_vms(self):
        def are_registered():
            by_interface = {url["host"] for url in dubbo_urls(self.client)}
            by_application = {name.partition(":")[0] for name in children(self.client, "/services/orders")}
            return by_interface - set(PODS) == by_application - set(PODS) == self.vms

        eventually(f"exactly the VMs {self.vms} are registered", are_registered)

    def expect(self, percent, listed=None):
        """Each consumer gives the pods this share, and none of its calls has failed."""
        self.wait_for_pods(listed or (self.pods if percent else []))
        with ThreadPoolExecutor(len(self.consumers)) as threads:
            shares = list(threads.map(lambda consumer: sample(consumer, percent, self.vms | self.pods), self.consumers))
        results = ", ".join(f"{consumer.name}: {share:.1f}" for consumer, share in zip(self.consumers, shares))
        print(f"{percent:.0f} % for {len(self.pods)} pods beside {len(self.vms)} VMs: {results}", flush=True)
        for consumer in self.consumers:
            consumer.check()

    def expect_at_most(self, percent, reached_without=None):
        """No consumer gives the pods more. One that does not call the VM `reached_without` gives them this share."""

        def sample_of(consumer):
            for _ in range(ATTEMPTS):
                time.sleep(NOTIFICATION_SECONDS)
                answers = consumer.call(consumer.keys[0], "repeat", CALLS_PER_KEY).split("\t")
                assert not list(filter(has_failed, answers))[:1], consumer.name
                must_reach = reached_without and reached_without not in answers
                if is_within_sampling_error(answers, percent) if must_reach else is_at_most(answers, percent):
                    return answers
            raise AssertionError(f"{consumer.name} gives the pods {calls_of_pods(answers)} of {len(answers)} calls at {percent} %")

        self.wait_for_pods(self.pods)
        with ThreadPoolExecutor(len(self.consumers)) as threads:
            samples = dict(zip((consumer.name for consumer in self.consumers), threads.map(sample_of, self.consumers)))
        results = ", ".join(f"{name}: {100 * calls_of_pods(answers) / len(answers):.1f}" for name, answers in samples.items())
        print(f"at most {percent} %: {results}", flush=True)
        for consumer in self.consumers:
            consumer.check()
        return samples

    def release_at_zero(self, pods):
        self.set_share("0%")
        self.set_pods(pods)
        eventually("the bridge has seen the pods", lambda: f"{len(pods)} pod" in str(self.messages("Normal")))
        self.expect(0)
        assert not [consumer.name for consumer in self.consumers for key in consumer.keys if calls_of_pods(consumer.results(key))]

    def shift(self, percent):
        self.set_share(f"{percent}%")
        self.expect(percent)

    def lose_all_vms_at_zero(self):
        """Calls may fail until the pods take over, as they would without the pods."""
        for consumer in self.consumers:
            consumer.require()
        began = time.monotonic()
        self.set_vms([])
        self.wait_for_pods(self.pods)
        assert time.monotonic() - began >= TAKEOVER_SECONDS
        for consumer in self.consumers:
            eventually(
                f"{consumer.name} calls the pods", lambda one=consumer: all(one.results(key)[-1] in PODS for key in one.keys)
            )
            consumer.require(*consumer.keys)

    def renew_sessions_at_zero(self):
        """The znodes of the VMs vanish for a moment. Calls may fail, but none reaches a pod."""
        earlier = {(consumer, key): len(consumer.results(key)) for consumer in self.consumers for key in consumer.keys}
        for consumer in self.consumers:
            consumer.require()
        vms = self.vms
        self.set_vms([])
        eventually("the bridge has seen that", lambda: "may take over" in str(self.messages("Normal")))
        self.set_vms(vms)
        for consumer in self.consumers:
            for key in consumer.keys:
                consumer.wait_for_answers(key, vms)
            consumer.require(*consumer.keys)
        assert not [consumer.name for (consumer, key), start in earlier.items() if calls_of_pods(consumer.results(key)[start:])]

    def messages(self, kind):
        events = self.api.request("GET", f"api/v1/namespaces/{self.api.namespace}/events")["items"]
        return [event["message"] for event in events if event["type"] == kind]

    def warnings(self):
        return self.messages("Warning")


@pytest.mark.long(name="traffic")
def test_a_pod_gets_no_calls_and_then_its_share(network, api, processes):
    shop = Shop(network, processes, api, VMS[:1], PODS[:1], ["3.3-interface", "3.3-application"])
    shop.release_at_zero(PODS[:1])
    shop.renew_sessions_at_zero()
    shop.shift(20)
    assert not shop.warnings()


@pytest.mark.long(name="traffic")
def test_a_consumer_that_reads_no_weights_follows_zero(network, api, processes):
    """dubbo2.js also ignores `disabled`."""

    def wait_for_answers(addresses):
        start = len(processes.log("node"))
        line = re.compile(rf"^calls .* p99=\d+ {re.escape(' '.join(addresses))}$", re.MULTILINE)
        processes.wait("node", f"exactly {addresses} answer", lambda: len(line.findall(processes.log("node"), start)) >= 3)

    shop = Shop(network, processes, api, VMS[:1], PODS[:1], ["2.7"])
    shop.release_at_zero(PODS[:1])
    processes.start("node", *node_consumer(), "50", ZOOKEEPER, "30")
    wait_for_answers(VMS[:1])
    assert PODS[0] not in processes.log("node")
    shop.shift(50)
    wait_for_answers([VMS[0], PODS[0]])
    shop.shift(0)
    wait_for_answers(VMS[:1])
    assert not re.findall("^failure .*", processes.log("node"), re.MULTILINE)


@pytest.mark.long(name="traffic")
def test_the_last_vm_of_a_share_delays_no_change_of_another_application(network, api, processes):
    """Dubbo 3 pauses all its notifications for 5 s for each interface whose rules and providers change together."""
    generic = [f"com.acme.Api{number}:1.0.0?generic=true" for number in range(19)]
    provided = [f"{ORDERS}?warmup=0", *(f"{key}&warmup=0" for key in generic)]
    shop = Shop(network, processes, api, VMS[:1], PODS[:1], [], provided)
    old, new = "10.244.3.1", "10.244.3.2"
    for address in (old, new):
        shop.start_provider(address, REGISTRY, "stock", [f"{STOCK}?warmup=0"])
        processes.wait(address, "the provider has started", lambda address=address: listens(8080, address))
    shop.command(new, "offline")
    shop.set_share("100%")
    shop.set_pods(PODS[:1])
    shop.wait_for_pods(PODS[:1])
    names = ("3.2-interface", "3.3-interface")
    consumers = [shop.start_consumer(name, *CONSUMERS[name], keys=(STOCK, ORDERS, *generic)) for name in names]
    for consumer in consumers:
        consumer.require(STOCK)
        consumer.wait_for_answers(STOCK, {old})
        eventually("all interfaces are called", lambda one=consumer: all(PODS[0] in one.results(key) for key in generic))
    time.sleep(NOTIFICATION_SECONDS)

    shop.set_vms([])
    shop.command(new, "online")
    shop.command(old, "offline")
    time.sleep(HOOK_SECONDS)
    processes.running[old].kill()
    for consumer in consumers:
        consumer.wait_for_answers(STOCK, {new})


@pytest.mark.long(name="traffic")
def test_consumers_follow_each_step_while_pods_and_vms_come_and_go(network, api, processes):
    shop = Shop(network, processes, api, VMS, PODS, CONSUMERS)
    shop.release_at_zero(PODS[:2])
    shop.shift(5)
    shop.shift(50)

    # With unchanged weights, the pods would get 75 %.
    shop.set_vms(VMS[:1])
    shop.set_pods(PODS)
    shop.expect(50)
    # And now 25 %.
    shop.set_vms(VMS)
    shop.set_pods(PODS[1:])
    shop.expect(50)

    shop.shift(100)
    shop.shift(0)
    assert not shop.warnings()

    shop.lose_all_vms_at_zero()
    shop.expect(100)
    eventually("the team learns that the pods have taken over", shop.warnings)
    shop.set_vms(VMS)
    shop.expect(0)

    # Dubbo 3 would keep the weight of an instance that merely loses this key.
    shop.shift(5)
    shop.set_share(None)
    shop.expect(50)


@pytest.mark.long(name="traffic")
@pytest.mark.timeout(2700)
def test_default_consumers_keep_the_share_through_warm_ups_and_an_operators_rule(network, api, processes):
    """The interface has a version and a group. No provider sets a weight or a warm-up, so this takes a quarter of an hour."""
    vms = [*VMS, "10.244.1.3"]
    consumers = [name for name in CONSUMERS | DUBBO_3_1 if name != "3.3-default"]
    shop = Shop(network, processes, api, vms, PODS[:2], consumers, provided=[WITH_GROUP], called=[WITH_GROUP])
    shop.release_at_zero(PODS[:2])

    # Dubbo 2.7.23 gives each VM weight 1 at first, so with any weight, the pods would get 40 %.
    for percent in (5, 50):
        shop.set_share(f"{percent}%")
        shop.expect_at_most(percent)
    assert "while providers warm up" in str(shop.messages("Normal"))

    newest_pod = max(int(url["timestamp"]) + int(url.get("warmup", 1000 * WARM_UP_SECONDS)) for url in dubbo_urls(shop.client))
    time.sleep(max(0, newest_pod / 1000 - time.time()))
    shop.shift(5)
    shop.shift(50)

    # With unchanged weights, the pods would get 60 %.
    shop.set_disabled(vms[2], True)
    eventually("the VM no longer counts", lambda: "50 % beside 2 other providers" in str(shop.messages("Normal")))
    time.sleep(2 * NOTIFICATION_SECONDS)
    samples = shop.expect_at_most(50, reached_without=vms[2])
    assert vms[2] not in samples["2.6"] + samples["2.7"] + samples["3.1-application"]
    shop.set_disabled(vms[2], False)

    # With their own warm-up, the pods would get 43 %.
    shop.shift(20)
    shop.restart_vms(vms[1:])
    shop.expect_at_most(20)

    shop.shift(100)
    shop.shift(0)
    assert not shop.warnings()


class AddressHandler(http.server.BaseHTTPRequestHandler):
    """Answers with the address that was called."""

    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.connection.getsockname()[0].encode())

    def log_message(self, *_):
        pass


@pytest.mark.long(name="traffic")
def test_spring_cloud_follows_its_steps(network, api, processes, request):
    """Its load balancer calls the instances in turn, and caches them for 35 s."""
    client = connect(start_zookeeper(network, processes).address, timeout=40)
    vms = [f"10.244.1.{last}" for last in range(1, 7)]
    for address in (*vms, *PODS):
        ip(f"address add {address}/16 dev zb-pods")
        server = http.server.HTTPServer((address, 8080), AddressHandler)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        request.addfinalizer(server.shutdown)
    for address in vms:
        payload = {"@class": "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance", "id": "orders", "name": "orders"}
        instance = {"name": "orders", "id": address, "address": address, "port": 8080, "serviceType": "DYNAMIC"}
        parts = [{"value": part, "variable": part.isalpha()} for part in ("scheme", "://", "address", ":", "port")]
        instance |= {"payload": payload | {"metadata": {}}, "uriSpec": {"parts": parts}}
        client.create(f"/services/orders/{address}", json.dumps(instance).encode(), ephemeral=True, makepath=True)
    write_config(api, processes)
    processes.start("bridge", zoobridge(), "run", "--config", processes.directory / "zoobridge.yaml")
    processes.start("spring", *java("spring", NO_DNS, "Balancer", ZOOKEEPER, "orders", home=processes.directory))
    calls = Calls(processes, "spring")
    calls.require("orders")
    api.ready(PODS)

    for percent, listed in ((0, 0), (15, 1), (5, 0), (30, 2), (100, 3), (0, 0)):
        api.service({"spring": "", "spring-port": "http", "traffic": f"{percent}%"})
        expected = {*vms, *PODS[:listed]}
        eventually(
            f"{listed} pods are listed at {percent} %",
            lambda expected=expected: {name.partition(":")[0] for name in children(client, "/services/orders")} == expected,
        )
        calls.wait_for_answers("orders", expected)
        turns = calls.results("orders")[-3 * len(expected) :]
        print(f"{percent} %: the pods get {calls_of_pods(turns)} of {len(turns)} calls", flush=True)
        assert calls_of_pods(turns) <= len(turns) * percent / 100


@pytest.mark.long(name="traffic")
def test_an_upgrade_and_its_rollback_keep_the_share(network, api, processes):
    earlier = build(TESTS / "releases/build", "0.7")
    shop = Shop(network, processes, api, VMS[:1], PODS[:1], ["2.7", "3.3-interface", "3.3-application"])
    running = "bridge"
    # An installation of that release has no `trustedNamespaces`, and names its staging root.
    config = json.loads((processes.directory / "zoobridge.yaml").read_text())
    config["paths"] = {"staging": "/staging"}
    config["rules"][0] |= {"namespaces": config.pop("trustedNamespaces"), "names": ["*"], "parameters": ["*"], "shared": True}
    (processes.directory / "zoobridge.yaml").write_text(json.dumps(config))

    def replace_bridge(name, program):
        nonlocal running
        processes.end(running)
        running = name
        shop.start_bridge(name, program)
        processes.wait(name, "it leads", lambda: "listed all Services" in processes.log(name))

    def has_rules(are_persistent):
        directory = f"/dubbo/{ORDERS.partition(':')[0]}/configurators"
        stats = [shop.client.exists(f"{directory}/{name}") for name in children(shop.client, directory)]
        return [stat and stat.ephemeralOwner == 0 for stat in stats] == [are_persistent]

    shop.release_at_zero(PODS[:1])
    for percent in (0, 20):
        shop.shift(percent)
        replace_bridge(f"rolled-back-at-{percent}", earlier)
        eventually("it has rewritten the rule", lambda: has_rules(False))
        # That release lists pods at 0 % as disabled.
        shop.expect(percent, listed=PODS[:1])
        replace_bridge(f"upgraded-at-{percent}", zoobridge())
        eventually("it has rewritten the rule", lambda: has_rules(True))
        shop.expect(percent)
    assert not shop.warnings()
