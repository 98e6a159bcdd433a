"""On real nodes, a team moves its applications as the manual says, while real consumers call them.

The long check moves all on one installation. `-k invoices`, `-k orders` or `-k stock` moves only one.
"""

import collections
import contextlib
import json
import os
import re
import shlex
import shutil
import time
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import yaml
from kazoo.security import make_acl, make_digest_acl

from e2e import pages
from e2e.applications import NAMESPACE, NO_DNS, ZOOKEEPER, has_failed
from e2e.chart import RELEASE, helm, save_values
from e2e.first_steps import install_command_of_the_readme
from e2e.moving import Caller, command, condition, poll
from e2e.team import GATE, address_with_backup_servers, become_team, before_the_move, yaml_blocks
from framework.aged_registry import AgedRegistry
from framework.images import Image
from framework.kubernetes import items, kubectl
from framework.network import free_port, ip
from framework.nodes import GATEWAY, Nodes
from framework.process import run
from framework.programs import need, zoobridge
from framework.zookeeper import Server, children, connect

pytestmark = pytest.mark.long(name="rollbacks")

INVOICES = "com.acme.moved.Invoices"
ORDERS = "com.acme.moved.Orders"
# It stays on a VM, and `orders` calls it.
REFUNDS = "com.acme.ownrefunds.Invoices"
# The module of each application, and what it provides.
APPLICATIONS = {"invoices": ("dubbo2", INVOICES), "orders": ("dubbo3", ORDERS), "stock": ("spring-web", "stock")}
# Only `consumer` and `refunds` have a route to the pods.
MACHINES = {"consumer": "10.244.0.50", "office": "10.244.0.51", "vm": "10.244.0.52", "refunds": "10.244.0.53"}
# The servers of the ensemble, by their addresses in the manual.
SERVERS = {f"zk{myid}:2181": f"zookeeper.example:{2180 + myid}" for myid in (1, 2, 3)}
REGISTRY = f"dubbo.registry.address=zookeeper://{ZOOKEEPER}?timeout=60000"
# The timeouts of the consumers for connecting and for reading.
LONGEST_CALL_SECONDS = 40
# The session timeout, and a few ticks of the servers.
OUTAGE_SECONDS = 50
ENTRYPOINT = """
while read -r address name; do [[ $name != "$HOSTNAME" ]] || break; done < /etc/hosts
export DUBBO_IP_TO_REGISTRY=${DUBBO_IP_TO_REGISTRY:-$address} SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST=$address
source "/${HOSTNAME%%-*}.sh"
"""


def start_ensemble(nodes):
    """Three Apache servers outside the cluster. Returns a client."""
    nodes.network.add_host("zookeeper.example", GATEWAY)
    voters = [f"server.{myid}=127.0.0.1:{free_port()}:{free_port()}" for myid in (1, 2, 3)]
    settings = ("tickTime=2000", "initLimit=20", "syncLimit=10", *voters)
    servers = [
        Server(nodes.processes, "apache", *settings, name=f"zk{myid}", host=GATEWAY, port=2180 + myid, myid=myid)
        for myid in (1, 2, 3)
    ]
    for server in servers:
        server.launch()
    poll("all servers serve", lambda: all(server.mode(timeout=5) for server in servers))
    return connect(servers[0].address)


def start_vm(processes, machine, name, interface):
    """A Dubbo 2.7 provider that registers itself."""
    provider = command("dubbo2", name, f"-D{REGISTRY}", f"-Duser.home={processes.directory / machine}")
    address = MACHINES[machine]
    environment = {**os.environ, "PROVIDES": interface, "DUBBO_IP_TO_REGISTRY": address, "DUBBO_IP_TO_BIND": address}
    processes.start(machine, "ip", "netns", "exec", machine, *provider, env=environment)


def application_image(directory, names):
    """One image under the names of all applications and releases. The pod's name selects the application.

    Like Spring Boot's default image, it has no `sleep`.
    """
    image = Image(directory, "applications")
    image.aliases = [f"registry.example/{name}:{release}" for name in names for release in (1, 2)]
    java = Path(shutil.which("java")).resolve()
    directories = {java.parents[1]}
    for name in names:
        module, provides = APPLICATIONS[name]
        _, *arguments = command(module, name, f"-Ddubbo.properties.file=/{name}.properties", "-Duser.home=/tmp")
        arguments.remove(NO_DNS)
        directories |= {Path(entry.removesuffix("*")) for entry in arguments[-2].split(":")}
        calls = REFUNDS if name == "orders" else ""
        (image.root / f"{name}.sh").write_text(f"PROVIDES={provides} CALLS={calls} exec {java} {shlex.join(arguments)}")
    for source in directories:
        shutil.copytree(source, image.root / source.relative_to("/"), symlinks=True, ignore=shutil.ignore_patterns("jmods"))
    run("cp", "--parents", "--recursive", "/usr/bin/bash", *Path("/etc").glob("java*"), image.root)
    # The launcher loads the JVM later, so its own list of libraries is not complete.
    listing = run("ldd", "/usr/bin/bash", java, java.parents[1] / "lib/server/libjvm.so")
    run("cp", "--parents", "--dereference", *set(re.findall(r"[ \t](/\S+) \(", listing)), image.root)
    (image.root / "tmp").mkdir(exist_ok=True)
    # `invoices` gets the address only from its chart.
    (image.root / "invoices.properties").touch()
    (image.root / "orders.properties").write_text(REGISTRY)
    return image.of_root(Env=["PATH=/usr/bin"], Entrypoint=["bash", "-c", ENTRYPOINT])


class Application:
    """Follows the registrations of one application, and the calls of its consumers."""

    def __init__(self, name, guide, zookeeper):
        self.name = name
        self.guide = guide
        self.zookeeper = zookeeper
        self.provides = APPLICATIONS[name][1]
        self.consumers = []
        self.steps = []
        # For each directory, every number of providers that a watcher has seen.
        self.counts = {}

    def shell(self, script):
        self.guide.run_block("sh", "", script)

    def observe(self, directories, machine, modules, address):
        for directory in directories:
            poll(f"{directory} has a provider", lambda directory=directory: children(self.zookeeper, directory))
            counts = self.counts[directory] = []
            self.zookeeper.ChildrenWatch(directory, lambda names, counts=counts: counts.append(len(names)))
        for module in modules:
            consumer = Caller(self.guide.processes, f"{module}-calls-{self.name}")
            self.consumers.append(consumer.start(module, [self.provides], f"-D{REGISTRY}", machine=machine))
        self.wait_for_answers(address)
        self.since = time.time()

    def wait_for_answers(self, *addresses):
        now = time.time()
        for consumer in self.consumers:
            consumer.wait_for_answers(self.provides, set(addresses), now)

    def pods(self):
        return items("pods", NAMESPACE, f"app={self.name}")

    def pod(self):
        poll(f"{self.name} has one pod", lambda: len(self.pods()) == 1)
        return self.pods()[0]

    def address(self):
        return self.pod()["status"]["hostIP" if self.name == "invoices" else "podIP"]

    def settle(self, by_bridge):
        """Waits until the only provider is the current pod."""
        self.wait_for_answers(self.address())
        assert condition(self.pod(), GATE).get("message", "").startswith("published by the bridge") == by_bridge
        sessions = {int(name, 16) for name in children(self.zookeeper, "/zoobridge/shop-eu/sessions")}
        for directory in self.counts:
            poll(f"{directory} has one provider", lambda directory=directory: len(children(self.zookeeper, directory)) == 1)
            (name,) = children(self.zookeeper, directory)
            assert (self.zookeeper.exists(f"{directory}/{name}").ephemeralOwner in sessions) == by_bridge

    @contextlib.contextmanager
    def step(self, what, stops_self_registered=False):
        """Calls may fail only while a provider stops that has registered itself."""
        yield
        now = time.time()
        self.steps.append((what, self.since, now, stops_self_registered))
        self.since = now

    def check_calls(self):
        """Waits until each call of the last step has ended, and reports the failures of each step."""
        for consumer in self.consumers:
            poll("later calls end", lambda consumer=consumer: consumer.calls(self.provides, self.since + LONGEST_CALL_SECONDS))
            for what, since, until, may_fail in [*self.steps, ("afterwards", self.since, time.time(), False)]:
                results = [result for begin, result in consumer.calls(self.provides, since) if begin < until]
                failures = list(filter(has_failed, results))
                kinds = dict(collections.Counter(failure[:100] for failure in failures))
                print(f"{consumer.name}, {what}: {len(failures)} of {len(results)} calls failed {kinds or ''}")
                assert results and (may_fail or not failures), failures
                # Without an instance, Spring Cloud's balancer returns null.
                assert not [failure for failure in failures if "No provider" in failure or "NullPointer" in failure]
        # Two providers show that the watcher has seen the rollouts.
        assert all(min(counts) > 0 and max(counts) > 1 for counts in self.counts.values()), self.counts

    def outlast_the_bridge(self):
        """No replica can be scheduled for longer than the session timeout, so only the keepers hold the pod."""
        nodes = [node["metadata"]["name"] for node in items("nodes")]
        with self.step("no replica runs"):
            kubectl("cordon", *nodes)
            kubectl("delete", "pods", "-l", "app=zoobridge", namespace=RELEASE)
            time.sleep(OUTAGE_SECONDS)
            assert [pod["spec"].get("nodeName") for pod in items("pods", RELEASE, "app=zoobridge")] == [None, None]
            self.settle(by_bridge=True)
            kubectl("uncordon", *nodes)
            kubectl("rollout", "status", "deployment/zoobridge", "--timeout=3m", namespace=RELEASE)

    def release_again(self, script):
        assert kubectl("exec", f"deployment/{self.name}", "--", "bash", "-c", "type -P sleep || :", namespace=NAMESPACE) == ""
        with self.step("a later release"):
            self.shell(f"sed -i s/{self.name}:1/{self.name}:2/ {self.name}.yaml\n{script}")
            self.settle(by_bridge=True)
            assert self.pod()["spec"]["containers"][0]["image"].endswith(":2")
        self.preview_narrow_rules()

    def preview_narrow_rules(self):
        """For the administrator, `adopt` derives rules that lose none of these real registrations."""
        values = yaml.safe_load((self.guide.directory / "values.yaml").read_text())
        values["config"] |= yaml.safe_load(run(zoobridge(), "adopt", NAMESPACE, "--rules", "--ignore-grants"))
        del values["config"]["trustedNamespaces"]
        path = self.guide.directory / "narrow.yaml"
        path.write_text(yaml.safe_dump(values))
        assert run(zoobridge(), "preview", "--values", path) == "no name would gain or lose providers\n"

    def check_route(self, machine):
        """Whether the tutorial's first check succeeds on this machine."""
        ((_, _, script),) = self.guide.open(pages.DUBBO).blocks("Before you release")
        script = script.replace("POD_IP PORT", f"{self.pod()['status']['podIP']} 8080")
        return self.guide.attempt(script, self.guide.directory, "ip", "netns", "exec", machine) == 0


def move_from_a_vm(invoices):
    """Dubbo 2.7 with the example chart, credentials and a host port."""
    guide = invoices.guide
    vm = MACHINES["vm"]

    # Only a pod that has kept its credentials can register here.
    acl = [make_digest_acl("invoices", "tiger", all=True), make_acl("world", "anyone", read=True)]
    invoices.zookeeper.ensure_path(f"/staging/dubbo/{INVOICES}")
    invoices.zookeeper.create(f"/staging/dubbo/{INVOICES}/providers", acl=acl)
    invoices.shell("kubectl -n shop create secret generic invoices --from-literal password=tiger")
    start_vm(guide.processes, "vm", "invoices", INVOICES)
    invoices.observe([f"/dubbo/{INVOICES}/providers"], "office", ["dubbo2", "dubbo3"], vm)

    with invoices.step("the move, beside the VM"):
        guide.open(pages.APPLICATION_CHART).run("Release")
        invoices.wait_for_answers(vm, invoices.address())
    assert not invoices.check_route("office")
    assert "tiger" not in kubectl("logs", "deployment/invoices", namespace=NAMESPACE)
    with invoices.step("the VM stops", stops_self_registered=True):
        guide.processes.end("vm")
        invoices.settle(by_bridge=True)
    _, (_, _, release) = guide.open(pages.APPLICATION_CHART).blocks("Release")
    invoices.release_again(release)
    with invoices.step("the rollback"):
        guide.run("Roll back")
        invoices.settle(by_bridge=False)
    with invoices.step("the second move", stops_self_registered=True):
        invoices.shell(f"mv invoices.yaml.moved invoices.yaml\n{release}")
        invoices.settle(by_bridge=True)
    with invoices.step("the return to the VM"):
        start_vm(guide.processes, "vm", "invoices", INVOICES)
        invoices.wait_for_answers(vm, invoices.address())
        invoices.shell(f"echo 'replicas: 0' >> invoices.yaml\n{release}")
        poll("the pod is gone", lambda: not invoices.pods())
        invoices.wait_for_answers(vm)


def follow_tutorial(application, page, manifest, directories, modules, check_moved):
    """Starts with pods that register themselves."""
    guide = application.guide
    name = application.name
    file = guide.directory / f"{name}.yaml"
    file.write_text(json.dumps(before_the_move(manifest)))
    application.shell(f"kubectl -n shop apply -f {name}.yaml; kubectl -n shop rollout status deployment/{name}")
    application.observe(directories, "consumer", modules, application.address())
    assert application.check_route("consumer")
    with application.step("the move", stops_self_registered=True):
        file.write_text(manifest)
        guide.open(page).run("Release")
        application.settle(by_bridge=True)
    check_moved(application)
    application.outlast_the_bridge()
    application.release_again(guide.blocks("Release")[0][2])
    ((_, _, deletion),) = guide.open(pages.DUBBO).blocks("Delete the Service")
    deletion = deletion.replace("orders", name)
    with application.step("the rollback"):
        guide.run_block("sh", "exit 1", deletion)
        guide.open(page).run("Roll back")
        guide.run_block("sh", "retry", deletion)
        application.settle(by_bridge=False)


def move_dubbo_3(orders):
    """With the manual's address for three servers."""
    address = address_with_backup_servers()
    for shown, server in SERVERS.items():
        address = address.replace(shown, server)
    manifest, count = re.subn(r"zookeeper://\S+", address, yaml_blocks(pages.DUBBO)[0])
    assert count == 1 and address.count("backup=zookeeper.example:2182,zookeeper.example:2183") == 2
    start_vm(orders.guide.processes, "refunds", "refunds", REFUNDS)
    directories = [f"/dubbo/{ORDERS}/providers", "/services/orders"]
    follow_tutorial(orders, pages.DUBBO, manifest, directories, ["dubbo2", "dubbo3"], check_calls_to_the_vm)
    orders.guide.processes.end("refunds")


def check_calls_to_the_vm(orders):
    def last_answers():
        log = kubectl("logs", orders.pod()["metadata"]["name"], namespace=NAMESPACE)
        return re.findall(rf"^call {REFUNDS} \d+ (.*)", log, re.MULTILINE)[-5:]

    poll("the moved pod calls the VM", lambda: last_answers() == [MACHINES["refunds"]] * 5)


def move_spring_cloud(stock):
    page = pages.SPRING_CLOUD_MIGRATION
    follow_tutorial(stock, page, yaml_blocks(page)[0], ["/services/stock"], ["spring"], check_failed_health_indicator)


def check_failed_health_indicator(stock):
    address = stock.address()

    def request(path, data=None):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"http://{address}:8080{path}", data, timeout=LONGEST_CALL_SECONDS) as response:
            return response.read().decode()

    assert request("/registration") == f"{address}:8080"
    znode = f"/services/stock/{address}:8080"
    published = stock.zookeeper.exists(znode)
    with stock.step("a health indicator is down"):
        request("/fail-mail", b"")
        with pytest.raises(urllib.error.HTTPError, match="503"):
            request("/actuator/health")
        # The third failed probe would make the pod unready, and by the fourth it would be withdrawn.
        fourth = int(request("/probes")) + 4
        poll("the kubelet probes four times", lambda: int(request("/probes")) >= fourth)
        assert condition(stock.pod(), "Ready")["status"] == "True"
        assert published and stock.zookeeper.exists(znode) == published


MOVES = {"invoices": move_from_a_vm, "orders": move_dubbo_3, "stock": move_spring_cloud}


@pytest.mark.parametrize("selected", ["together", *MOVES])
def test_team_moves_and_rolls_back(network, processes, page, monkeypatch, selected):
    need("nc", "netcat-openbsd")
    names = [name for name in MOVES if selected in (name, "together")]
    nodes = Nodes(network, processes, count=2)
    monkeypatch.setenv("KUBECONFIG", str(nodes.kubeconfig))
    image = application_image(nodes.images, names)
    nodes.start().load(image)
    nodes.load_zoobridge(zoobridge(), "0.8.0")
    for name, address in MACHINES.items():
        network.add_machine(name, f"{address}/24", "lan")
    for machine in ("consumer", "refunds"):
        ip(*(f"-n {machine} {route}" for node in nodes.all for route in node.routes("eth0")))
    zookeeper = start_ensemble(nodes)
    AgedRegistry(applications=10).write(zookeeper)
    guide = page(pages.INSTALL)
    guide.run_block("sh", "", install_command_of_the_readme())
    save_values(guide)
    kubectl("create", "namespace", NAMESPACE)
    become_team(guide)

    applications = [Application(name, guide, zookeeper) for name in names]
    for application in applications:
        MOVES[application.name](application)
    for application in applications:
        application.check_calls()
    assert len(json.loads(helm("history", RELEASE, "--output=json"))) == 1
    run(zoobridge(), "verify")
