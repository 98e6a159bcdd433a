"""Exports that come from a pod's annotations, or from its registration below the staging root."""

import json
import re

import pytest

from e2e.applications import (
    NAMESPACE,
    NO_DNS,
    NO_RETRIES,
    NODE,
    ORDERS,
    REFUNDS,
    REGISTRY,
    STOCK,
    WITH_ADDRESS,
    ZOOKEEPER,
    CallFailed,
    Calls,
    Consumer,
    apply_deployment,
    deploy,
    dubbo,
    has_failed,
    pod_addresses,
    start_zookeeper,
)
from e2e.registry import DUBBO, addresses, dubbo_urls
from framework.installation import Installation
from framework.process import TIMEOUT, eventually, run
from framework.programs import ROOT, java, kubernetes_program
from framework.zookeeper import children, connect

long = pytest.mark.long(name="exports")

# Dubbo 2.6, 2.7 and 3.3.
MODULES = ["dubbo26", "dubbo2", "dubbo3"]
STAGING = (
    f"{REGISTRY}?register=false&subscribe=true"
    f"|zookeeper://{ZOOKEEPER}?group=staging/dubbo&register=true&subscribe=false&register-mode=interface"
)
ORDERS_2 = "com.acme.OrderService:2.0.0"
GRAY_STOCK = f"{STOCK}?tag=gray"
# The second release changes a version, adds an interface, and keeps one.
FIRST, SECOND = [ORDERS, STOCK], [ORDERS_2, REFUNDS, STOCK]


class Shop(Installation):
    namespace = NAMESPACE

    def __init__(self, processes, server):
        super().__init__(processes, server.address)
        self.client = connect(server.address)
        rule = "formats: [dubbo, dubbo3, spring, curator], names: ['*'], parameters: ['*'], shared: true"
        self.configure(f"{{{rule}}}")

    def service(self, annotations, name="orders", **ports):
        ports = [{"name": name, "port": port} for name, port in (ports or {"dubbo": 20880}).items()]
        metadata = {"name": name, "annotations": prefixed(annotations)}
        service = {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"selector": {"app": name}, "ports": ports}}
        self.kubectl("apply", "-f", "-", stdin=json.dumps(service))


@pytest.fixture
def shop(cluster, network, processes):
    shop = Shop(processes, start_zookeeper(network, processes))
    shop.start_bridge()
    shop.leader()
    return shop


def prefixed(annotations):
    return {f"zoobridge.io/{name}": value for name, value in annotations.items()}


@long
def test_pod_annotations_with_the_rbac_of_the_chart(cluster, processes, server):
    shop = Shop(processes, server)
    values = ("--set", "image=zoobridge", "--show-only", "templates/rbac.yaml")
    rbac = run(kubernetes_program("helm"), "template", "zoobridge", ROOT / "deploy/chart", "--namespace", NAMESPACE, *values)
    shop.kubectl("apply", "-f", "-", stdin=rbac)
    shop.service({"exports": "pod", "dubbo": ORDERS})
    (plain,) = deploy("orders", [])
    (canary,) = deploy("canary", [], labels={"app": "orders"}, annotations=prefixed({"dubbo": f"{ORDERS_2}?weight=5"}))
    shop.start_bridge()

    def published():
        return {(url["host"], url["version"], url.get("weight")) for url in dubbo_urls(shop.client)}

    eventually("each pod has its own exports", lambda: published() == {(plain, "1.0.0", None), (canary, "2.0.0", "5")})
    shop.kubectl("annotate", "pods", "--selector=deployment=canary", "--overwrite", f"zoobridge.io/dubbo={ORDERS_2}?weight=50")
    eventually("the watch reports a change", lambda: published() == {(plain, "1.0.0", None), (canary, "2.0.0", "50")})
    shop.end_bridges()


class Releases:
    """A provider's releases. The consumer never retries, so it notices every pod that is announced with the wrong exports."""

    def __init__(self, shop, module, source):
        self.shop, self.module, self.source = shop, module, source
        # Dubbo 3 registers itself both by interface and by application.
        self.formats = ["dubbo", "dubbo3"] if module == "dubbo3" else ["dubbo"]
        if source != "service":
            shop.service({"exports": source, **dict.fromkeys(self.formats if source == "registration" else [], "")})
        self.apply(FIRST)
        self.pods = self.finish_rollout()
        self.consumer = Consumer(shop.processes, module, [ORDERS, *SECOND, GRAY_STOCK], *NO_RETRIES)
        self.consumer.require(*FIRST, GRAY_STOCK)
        self.wait_for_answers({key: self.pods for key in FIRST})

    def apply(self, keys, name="orders"):
        # Like a preStop hook: Dubbo 3 applies address changes at least 5 s apart.
        annotations = {"controlplane.test/terminate-after": "15s"}
        lists = dict.fromkeys(self.formats, " ".join(keys).replace("?tag=", "?dubbo.tag="))
        if self.source == "registration":
            command = dubbo(
                self.module, "orders", STAGING, provide=[f"{key}{'&' if '?' in key else '?'}token=true" for key in keys]
            )
        else:
            command = dubbo(self.module, "orders", "-Ddubbo.registry.address=N/A", provide=keys)
        if self.source == "pod":
            annotations |= prefixed(lists)
        if self.source == "service":
            self.shop.service(lists)
        # The rollout stops when both an old and a new pod are ready.
        apply_deployment(name, command, port=8080, annotations=annotations, labels={"app": "orders"}, minReadySeconds=500)

    def finish_rollout(self):
        self.shop.kubectl("patch", "deployment/orders", "--patch", '{"spec": {"minReadySeconds": 0}}')
        self.shop.kubectl("rollout", "status", "deployment/orders", f"--timeout={TIMEOUT}s")
        eventually("the old pod is gone", lambda: len(self.shop.items("pods")) == 1)
        self.shop.kubectl("patch", "deployment/orders", "--patch", '{"spec": {"minReadySeconds": 500}}')
        return pod_addresses()

    def new_pods(self):
        return eventually("there is a new pod", lambda: pod_addresses() - self.pods)

    def wait_for_answers(self, expected):
        for key, pods in expected.items():
            self.consumer.wait_for_answers(key, pods)

    def follow_rollout(self, old, new):
        """Each key must be served for as long as a ready pod exports it."""
        self.consumer.require(*old, *new, GRAY_STOCK)
        pods = self.new_pods()
        self.wait_for_answers({**dict.fromkeys(new, pods), **dict.fromkeys(old, self.pods), STOCK: self.pods | pods})
        self.consumer.require(*new, GRAY_STOCK)
        self.pods = self.finish_rollout()
        self.wait_for_answers(dict.fromkeys(new, self.pods))
        for key in set(old) - set(new):
            self.consumer.wait_for_failures(key)


@long
@pytest.mark.parametrize("source", ["pod", "registration"])
@pytest.mark.parametrize("module", MODULES)
def test_no_call_fails_in_a_rollout_its_rollback_and_a_canary(shop, module, source):
    releases = Releases(shop, module, source)
    releases.apply(SECOND)
    releases.follow_rollout(FIRST, SECOND)
    shop.kubectl("rollout", "undo", "deployment/orders")
    releases.follow_rollout(SECOND, FIRST)

    releases.apply([f"{ORDERS}?weight=0", GRAY_STOCK], "canary")
    (canary,) = releases.new_pods()
    releases.wait_for_answers({GRAY_STOCK: {canary}, STOCK: releases.pods, ORDERS: releases.pods})
    assert f"{canary}:20880" in addresses(shop.client, DUBBO)
    assert canary not in releases.consumer.results(ORDERS) + releases.consumer.results(STOCK)
    shop.kubectl("delete", "deployment/canary", "--cascade=foreground")
    releases.wait_for_answers({GRAY_STOCK: releases.pods})


@long
def test_calls_fail_in_a_rollout_if_the_service_lists_the_interfaces(shop):
    releases = Releases(shop, "dubbo2", "service")
    with pytest.raises(CallFailed, match=f"{ORDERS} failed .*No provider available"):
        releases.apply(SECOND)
        releases.follow_rollout(FIRST, SECOND)


@long
def test_dubbo3_has_one_revision_for_each_set_of_exports(shop, processes):
    shop.service({"exports": "registration", "dubbo3": ""})
    old = deploy("orders", dubbo("dubbo3", "orders", STAGING, provide=FIRST), replicas=2, port=8080)
    new = deploy("next", dubbo("dubbo3", "orders", STAGING, provide=SECOND), port=8080, labels={"app": "orders"})
    by_application = "-Ddubbo.application.service-discovery.migration=FORCE_APPLICATION"
    consumer = Consumer(processes, "dubbo3", [ORDERS, *SECOND], by_application, *NO_RETRIES)
    consumer.require(ORDERS, *SECOND)
    for key, pods in {ORDERS: old, ORDERS_2: new, REFUNDS: new, STOCK: old | new}.items():
        consumer.wait_for_answers(key, pods)

    revisions = {}
    for name in children(shop.client, "/services/orders"):
        instance = json.loads(shop.client.get(f"/services/orders/{name}")[0])
        revisions.setdefault(instance["payload"]["metadata"]["dubbo.metadata.revision"], set()).add(instance["address"])
    assert sorted(revisions.values(), key=len) == [new, old]
    assert not children(shop.client, DUBBO)


@long
def test_applications_provide_below_the_staging_root_and_consume_from_the_real_one(shop, processes):
    """Each release of Dubbo calls the next."""
    keys, pods, calls = [ORDERS, REFUNDS, STOCK], {}, {}
    for module, provided, called in zip(MODULES, keys, keys[1:] + keys[:1], strict=True):
        # `processes` follows the log that the pod writes.
        output = processes.directory / f"{module}.out"
        output.touch()
        processes.start(module, "tail", "-f", "-n", "+1", output)
        command = dubbo(module, module, STAGING, provide=[provided], call=[called])
        pods[provided] = deploy(module, ["bash", "-c", 'exec "$@" > "$0"', str(output), *command], port=8080)
        calls[called] = Calls(processes, module)
    for key in keys:
        assert children(shop.client, f"/staging/dubbo/{key.split(':')[0]}/providers")
    for key in keys:
        calls[key].wait_for_failures(key)
        assert all(map(has_failed, calls[key].results(key)))
    for module in MODULES:
        shop.service({"exports": "registration"}, module)
    for key in keys:
        calls[key].wait_for_answers(key, pods[key])


@long
def test_a_staged_application_finds_providers_that_are_registered_only_by_application(shop, processes):
    by_application = "-Ddubbo.application.register-mode=instance"
    processes.start("stock", *dubbo("dubbo3", "stock", REGISTRY, by_application, provide=[STOCK], address=NODE))
    eventually("the provider is registered", lambda: children(shop.client, "/services/stock"))
    assert not children(shop.client, "/dubbo/com.acme.StockService/providers")
    output = processes.directory / "orders.out"
    output.touch()
    processes.start("orders", "tail", "-f", "-n", "+1", output)
    command = dubbo("dubbo3", "orders", STAGING, provide=[ORDERS], call=[STOCK])
    deploy("orders", ["bash", "-c", 'exec "$@" > "$0"', str(output), *command], port=8080)
    Calls(processes, "orders").wait_for_answers(STOCK, {NODE})
    assert children(shop.client, "/staging/dubbo/com.acme.OrderService/providers")


@long
def test_triple_by_interface(shop, processes):
    triple = ("-Ddubbo.protocol.name=tri", "-Ddubbo.protocol.port=50051")
    pods = deploy("orders", dubbo("dubbo3", "orders", STAGING, *triple, provide=[ORDERS]), port=8080)
    consumer = Consumer(processes, "dubbo3", [ORDERS], "-Ddubbo.application.service-discovery.migration=FORCE_INTERFACE")
    for annotations in (
        {"dubbo": ORDERS, "dubbo-protocol": "tri", "dubbo-port": "tri"},
        {"dubbo": f"{ORDERS}?protocol=tri&port=tri", "dubbo-port": "http"},
        {"exports": "registration"},
    ):
        consumer.wait_for_failures(ORDERS)
        shop.service(annotations, http=8080, tri=50051)
        consumer.wait_for_answers(ORDERS, pods)
        assert [url["protocol"] for url in dubbo_urls(shop.client)] == ["tri"]
        shop.kubectl("delete", "service/orders")


@long
def test_generic_calls_of_dubbo_26_reach_pods_that_list_their_methods(shop, processes):
    generic = f"{ORDERS}?generic=true"
    processes.start("machine", *dubbo("dubbo26", "orders", REGISTRY, provide=[ORDERS], address=NODE))
    (pod,) = deploy("orders", dubbo("dubbo26", "orders", STAGING, provide=[ORDERS]), port=8080)
    consumer = Consumer(processes, "dubbo26", [generic])
    for annotations, expected in (
        ({"dubbo": ORDERS}, {NODE}),
        ({"dubbo": f"{ORDERS}?methods=create,get"}, {NODE, pod}),
        ({"exports": "registration"}, {NODE, pod}),
    ):
        shop.service(annotations)
        eventually("the pod is published", lambda: f"{pod}:20880" in addresses(shop.client, DUBBO))
        consumer.wait_for_answers(generic, expected)
        shop.kubectl("delete", "service/orders")
        eventually("the pod is withdrawn", lambda: f"{pod}:20880" not in addresses(shop.client, DUBBO))
        consumer.wait_for_answers(generic, {NODE})


def wait_for_instances(processes, expected):
    def last():
        return re.findall(r"^instances (.*)\n", processes.log("consumer"), re.MULTILINE)[-1:]

    processes.wait("consumer", f"the consumer sees {expected!r}", lambda: last() == [expected])


@long
def test_spring_cloud_reads_the_https_port_and_metadata(shop, processes):
    def spring(*settings, names=()):
        settings = [f"-Dspring.cloud.zookeeper.{setting}" for setting in (f"connect-string={ZOOKEEPER}", *settings)]
        return java("spring", NO_DNS, "-Dspring.application.name=orders", *settings, "Application", *names, home="/nonexistent")

    uri_spec = "{scheme}://{address}:{ssl-port}"
    settings = ("root=/staging/services", "instance-host=ADDRESS", "instance-port=8080", "instance-ssl-port=8443")
    settings += (f"uri-spec={uri_spec}", "metadata.zone=east")
    (pod,) = deploy("orders", [*WITH_ADDRESS, *spring(*(f"discovery.{setting}" for setting in settings))])
    processes.start("consumer", *spring("discovery.register=false", names=["orders"]))
    options = {"port": "http", "ssl-port": "https", "uri-spec": uri_spec, "metadata": '{"zone": "east"}'}
    for annotations in (
        {"spring": "", **{f"spring-{name}": value for name, value in options.items()}},
        {"exports": "registration"},
    ):
        wait_for_instances(processes, "[]")
        shop.service(annotations, http=8080, https=8443)
        wait_for_instances(processes, f"[https://{pod}:8443 secure=true port=8443 {{instance_status=UP, zone=east}}]")
        shop.kubectl("delete", "service/orders")


@long
def test_curator_reads_the_payload_of_a_staged_registration(shop, processes):
    def curator(*arguments):
        return java("curator5", NO_DNS, "Payload", ZOOKEEPER, *arguments, home="/nonexistent")

    (pod,) = deploy("orders", [*WITH_ADDRESS, *curator("/staging/services", "orders", "ADDRESS")])
    eventually("the pod registers", lambda: children(shop.client, "/staging/services/orders"))
    processes.start("consumer", *curator("/services", "orders"))
    wait_for_instances(processes, "[]")
    shop.service({"exports": "registration"}, http=8080, https=8443)
    wait_for_instances(processes, f"[https://{pod}:8443/api east]")
