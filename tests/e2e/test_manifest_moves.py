"""Real applications move from machines to pods with the output of `zoobridge manifest`, and no edit.

The stand-in API runs no pods, so the test is their kubelet and the EndpointSlice controller. Each JVM has a network
namespace.
"""

import dataclasses
import http.client
import json
import os
import re
import time

import pytest
import yaml

from e2e import dubbo_shop, moving
from e2e.applications import NO_DNS, ZOOKEEPER, Calls, start_zookeeper
from e2e.dubbo_shop import ADDRESS, DUBBO_2, DUBBO_3
from e2e.moving import Caller, poll
from e2e.team import GATE
from framework.network import listens
from framework.process import TIMEOUT, attempt, run
from framework.programs import TESTS, build, java, zoobridge
from framework.zookeeper import children, connect

pytestmark = pytest.mark.long(name="manifests")

BACKUP = f"{ADDRESS}?backup=second.example:2181&timeout=60000"
SERVERS = [f"zookeeper-{index}.zookeeper-headless.middleware-production.svc.cluster.local" for index in range(5)]
LONG = f"zookeeper://{SERVERS[0]}:2181?backup={','.join(f'{server}:2181' for server in SERVERS[1:])}&timeout=60000"
# Java 8 ignores longer options. The JVM of the tests does not.
MAX_OPTIONS_BYTES = 1023
CONNECT_STRING = "-Dspring.cloud.zookeeper.connect-string="
PASSWORD = "open-sesame"
# How many applications move together.
BATCH = 3


@dataclasses.dataclass
class Application:
    name: str
    # A module of compat/consumers/java, "spring", or a style of Shop.java and its release.
    program: str
    has_instances: bool = False
    # Its own configuration.
    properties: tuple[str, ...] = ()
    address: str = ADDRESS
    # What its team tells `zoobridge manifest`, apart from that address.
    options: tuple[str, ...] = ()
    # The properties that only its VM has. Spring Cloud's connect string is always one.
    start_script: tuple[str, ...] = ()

    @property
    def family(self):
        """Applications of one family can call each other."""
        return "shop" if " " in self.program else "spring" if self.program == "spring" else "plain"

    def key(self, interface="Order"):
        return {
            "shop": f"{self.name}/com.acme.api.{'Orders' if interface == 'Order' else interface}",
            "plain": f"com.acme.{interface}Service:{self.name}",
            "spring": self.name,
        }[self.family]

    def command(self, directory, ip, calls, provides="Order"):
        """The command, and its variables."""
        options = (f"-Duser.home={directory / ip}",)
        if self.family == "spring":
            variables = {"PROVIDES": self.name, "CALLS": " ".join(calls), "SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST": ip}
            return moving.command("spring", self.name, *options, *(f"-D{line}" for line in self.properties)), variables
        variables = {"DUBBO_IP_TO_BIND": ip, "DUBBO_IP_TO_REGISTRY": ip}
        registry = "dubbo.registries.main" if "main" in self.options else "dubbo.registry"
        properties = (f"{registry}.address={self.address}", *self.properties)
        if self.family == "shop":
            style, release = self.program.split()
            own = dubbo_shop.Application(self.name, release, style, () if style == "xml" else properties)
            program, *words = own.command(directory, calls)
            return [program, "-XX:+UnlockDiagnosticVMOptions", *options, *words], variables
        settings = (
            f"dubbo.application.name={self.name}",
            f"DUBBO_IP_TO_REGISTRY={ip}",
            "dubbo.consumer.timeout=60000",
            *properties,
        )
        keys = (f"provide={self.key(provides)}", *(f"call={key}" for key in calls))
        words = (NO_DNS, *(f"-D{line}" for line in settings), "Application", *keys)
        return java(self.program, *words, home=directory / ip, level="error"), variables


class Shop:
    def __init__(self, network, processes, api, paths, login=""):
        self.network, self.processes, self.api = network, processes, api
        self.directory = processes.directory
        self.client = connect(start_zookeeper(network, processes).address, auth_data=[("digest", login)] if login else [])
        for name in ("second.example", *SERVERS):
            network.add_host(name, "10.244.0.1")
        self.paths = {"dubbo": "/dubbo", "dubbo3": "/services", "staging": "/staging", **paths}
        zookeeper = {"connect": ZOOKEEPER, "sessionTimeout": "40s"}
        if login:
            (self.directory / "digest").write_text(login)
            zookeeper["digestFile"] = str(self.directory / "digest")
        rule = {"formats": ["dubbo", "dubbo3", "spring"], "names": ["*"], "parameters": ["*", "dubbo3Instance"], "shared": True}
        config = {"zookeeper": zookeeper, "paths": self.paths, "readinessGates": True, "podAnnotations": True, "rules": [rule]}
        (self.directory / "zoobridge.yaml").write_text(json.dumps(config | {"http": {"address": "127.0.0.1:0"}}))
        processes.start("bridge", zoobridge(), "run", "--config", self.directory / "zoobridge.yaml")
        self.hosts = 0

    def start(self, name, application, calls, provides="Order", **variables):
        """Starts a JVM on a new host, and returns its address. Only a pod has `variables`."""
        ip = self.add_host(name)
        command, own = application.command(self.directory, ip, calls, provides)
        self.run(name, command, own, variables, application.start_script)
        return ip

    def add_host(self, name):
        self.hosts += 1
        ip = f"10.244.1.{self.hosts}"
        self.network.add_machine(name, f"{ip}/16", "zb-pods")
        return ip

    def run(self, name, command, own, of_pod, start_script=()):
        if of_pod:
            command = [word for word in command if not str(word).startswith(CONNECT_STRING)]
        else:
            # Of two equal properties, the last applies.
            end = command.index("-cp")
            command = [*command[:end], *(f"-D{line}" for line in start_script), *command[end:]]
        self.processes.start(name, "ip", "netns", "exec", name, *command, env={**os.environ, **own, **of_pod})

    def poll(self, name, what, condition):
        """Waits, unless the JVM of this name has failed."""

        def check():
            assert 'Exception in thread "main"' not in self.processes.log(name), f"{name} has failed before: {what}"
            return condition()

        return poll(f"{name}: {what}", check)

    def wait_for_answer(self, caller, key, ip):
        calls = Calls(self.processes, caller)
        earlier = len(calls.results(key))

        def answers():
            return [result.split()[-1] for result in calls.results(key)[earlier:][-3:]] == [ip] * 3

        self.poll(caller, f"it calls {key} at {ip}", answers)

    def manifest(self, application):
        roots = [f"--bridge-root={name}={self.paths[name]}" for name in ("dubbo", "dubbo3")]
        command = (zoobridge(), "manifest", application.name, "--server", application.address, *roots, *application.options)
        text = run(*command, "--namespace", self.api.namespace, "--image", "registry.example/app:1")
        assert PASSWORD not in text
        return list(yaml.safe_load_all(text))

    def apply(self, collection, body, subresource=""):
        group = "api" if body["apiVersion"] == "v1" else "apis"
        path = f"{group}/{body['apiVersion']}/namespaces/{self.api.namespace}/{collection}/{body['metadata']['name']}{subresource}"
        return self.api.request("PATCH", f"{path}?fieldManager=tests&force=true", json.dumps(body).encode())

    def report(self, service, template, ip, gate=None):
        """Reports a pod whose probe passes, and its endpoint. With its open gate, it is ready."""
        head = {"apiVersion": "v1", "kind": "Pod", "metadata": {**template["metadata"], "name": f"pod-{ip}"}}
        uid = self.apply("pods", head | {"spec": template["spec"]})["metadata"]["uid"]
        conditions = [{"type": "ContainersReady", "status": "True"}, {"type": "Ready", "status": str(bool(gate))}]
        status = {"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "conditions": conditions + ([gate] if gate else [])}
        self.apply("pods", head | {"status": status}, "/status")
        name = service["metadata"]["name"]
        labels = {"kubernetes.io/service-name": name, "endpointslice.kubernetes.io/managed-by": self.api.manager}
        target = {"kind": "Pod", "namespace": self.api.namespace, "name": f"pod-{ip}", "uid": uid}
        endpoint = {"addresses": [ip], "conditions": {"ready": bool(gate), "serving": bool(gate)}, "targetRef": target}
        ports = [{"name": "", "protocol": "TCP", **port} for port in service["spec"].get("ports", [])]
        head = {"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": {"name": name, "labels": labels}}
        self.apply("endpointslices", head | {"addressType": "IPv4", "endpoints": [endpoint], "ports": ports})

    def open_gate(self, ip):
        status = self.api.request("GET", f"api/v1/namespaces/{self.api.namespace}/pods/pod-{ip}")["status"]
        return next((one for one in status["conditions"] if (one["type"], one["status"]) == (GATE, "True")), None)

    def move(self, machine, applications):
        """`machine` calls the applications, and they call it."""
        called = machine.key("Stock")
        machine_ip = self.start(machine.name, machine, [one.key() for one in applications], "Stock")
        for first in range(0, len(applications), BATCH):
            batch = applications[first : first + BATCH]
            old = [self.start(f"old-{one.name}", one, [called]) for one in batch]
            pods = [self.start_pod(one, machine, ip) for one, ip in zip(batch, old)]
            for application, pod in zip(batch, pods):
                self.wait_for_gate(f"pod-{application.name}", *pod)
                self.processes.running[f"old-{application.name}"].terminate()
            for application, (*_, ip) in zip(batch, pods):
                self.wait_for_answer(machine.name, application.key(), ip)
                self.wait_for_answer(f"pod-{application.name}", called, machine_ip)
                # Dubbo 2.6 needs the address without `accepts`.
                if application.family != "spring" and application.program != "dubbo26":
                    interface = re.search(r"com\.acme\.[\w.]+", called)[0]
                    assert any(
                        f"%2F{ip}%2F" in url for url in children(self.client, f"{self.paths['dubbo']}/{interface}/consumers")
                    )
                assert self.warnings(f"{application.name}-zk", f"pod-{ip}") == []
                for name in ("old", "pod"):
                    self.processes.running[f"{name}-{application.name}"].kill()
        self.processes.running[machine.name].kill()

    def warnings(self, *names):
        """The messages about these Services and pods."""
        events = self.api.request("GET", f"api/v1/namespaces/{self.api.namespace}/events")["items"]
        return [one["message"] for one in events if one["type"] == "Warning" and one["involvedObject"]["name"] in names]

    def start_pod(self, application, machine, old_ip):
        """Applies the manifest of an application that runs at `old_ip`, and starts the container that it describes."""
        self.poll(f"old-{application.name}", "it runs", lambda: "call " in self.processes.log(f"old-{application.name}"))
        self.wait_for_answer(machine.name, application.key(), old_ip)
        if application.has_instances:
            poll("it has an instance", lambda: children(self.client, f"{self.paths['dubbo3']}/{application.name}"))
        service, deployment = self.manifest(application)
        assert ("zoobridge.io/dubbo3" in service["metadata"]["annotations"]) == application.has_instances
        self.apply("services", service)
        template = deployment["spec"]["template"]
        variables = variables_of(template)
        return service, template, self.start(f"pod-{application.name}", application, [machine.key("Stock")], **variables)

    def wait_for_gate(self, name, service, template, ip):
        self.poll(name, "its probe passes", lambda: passes(template["spec"]["containers"][0]["readinessProbe"], ip))
        self.report(service, template, ip)
        gate = self.poll(name, "its gate opens", lambda: self.open_gate(ip))
        assert "are in ZooKeeper beside " in gate["message"], gate
        self.report(service, template, ip, gate)


def variables_of(template):
    """As the kubelet sets them. A pod registers its own address in place of its node's."""
    variables = {}
    for variable in template["spec"]["containers"][0]["env"]:
        if "fieldRef" not in variable.get("valueFrom", {}):
            value = PASSWORD if "valueFrom" in variable else variable["value"]
            variables[variable["name"]] = re.sub(r"\$\((\w+)\)", lambda found: variables[found[1]], value)
    assert len(variables.get("_JAVA_OPTIONS", "")) <= MAX_OPTIONS_BYTES
    return variables


def passes(probe, ip):
    if "tcpSocket" in probe:
        return listens(probe["tcpSocket"]["port"], ip)
    request = probe["httpGet"]
    if not listens(request["port"], ip):
        return False
    assert request.get("scheme", "HTTP") == "HTTP"
    connection = http.client.HTTPConnection(ip, request["port"], TIMEOUT)
    connection.request("GET", request["path"])
    return connection.getresponse().status == 200


def tls_properties(directory):
    """One certificate for the first hosts, which they also trust."""
    store = directory / "store.p12"
    names = ",".join(f"ip:10.244.1.{last}" for last in range(1, 10))
    run(
        "keytool",
        "-genkeypair",
        "-keyalg",
        "EC",
        "-dname",
        "CN=shop",
        "-ext",
        f"san={names}",
        "-keystore",
        store,
        "-storepass",
        PASSWORD,
    )
    return tuple(f"javax.net.ssl.{kind}Store{rest}" for kind in ("key", "trust") for rest in (f"={store}", f"Password={PASSWORD}"))


def mode(name):
    return (f"dubbo.application.register-mode={name}",)


def test_dubbo_without_spring(network, api, processes):
    applications = [
        Application("v26", "dubbo26", properties=("dubbo.protocol.port=20880",)),
        Application("v27-backup", "dubbo2", address=BACKUP),
        Application("v33-triple", "dubbo3", True, ("dubbo.protocol.name=tri", "dubbo.protocol.port=50051")),
        Application("v33-interface", "dubbo3", properties=mode("interface")),
    ]
    Shop(network, processes, api, {}).move(Application("vm", "dubbo3"), applications)


def test_dubbo_with_spring(network, api, processes):
    applications = [
        Application("v27-xml-id", f"xml {DUBBO_2}", options=("--registry", "org.apache.dubbo.config.RegistryConfig")),
        Application("v27-named", f"boot {DUBBO_2}", options=("--registry", "main")),
        Application("v31-boot", "boot 3.1.11", True),
        Application("v33-xml", f"xml {DUBBO_3}", True),
        Application("v33-backup", f"boot {DUBBO_3}", True, address=BACKUP),
        Application("v33-instance", f"properties {DUBBO_3}", True, mode("instance")),
    ]
    Shop(network, processes, api, {}).move(Application("vm", f"stock {DUBBO_3}"), applications)


def test_dubbo_with_a_start_script_spring_xml_or_a_long_address(network, api, processes):
    triple = ("dubbo.protocol.name=tri", "dubbo.protocol.port=-1")
    shop = Shop(network, processes, api, {})
    with_spring = [
        Application("v27-xml", f"xml {DUBBO_2}"),
        Application("v27-port", f"boot {DUBBO_2}", start_script=("dubbo.protocol.port=20881",)),
        Application("v27-long", f"boot {DUBBO_2}", address=LONG),
        Application("v27-xml-long", f"xml {DUBBO_2}", address=LONG),
        Application("v27-named-long", f"boot {DUBBO_2}", address=LONG, options=("--registry", "main")),
        Application("v33-long", f"boot {DUBBO_3}", True, address=LONG),
    ]
    shop.move(Application("vm", f"stock {DUBBO_3}"), with_spring)
    without_spring = [
        Application("v26-port", "dubbo26", properties=("dubbo.protocol.port=-1",), start_script=("dubbo.protocol.port=20881",)),
        Application("v33-port", "dubbo3", True, triple, start_script=("dubbo.protocol.port=50052",)),
    ]
    shop.move(Application("plain-vm", "dubbo3"), without_spring)


def test_with_host_ports_the_metadata_service_is_at_one_of_them(network, api, processes):
    settings = (*mode("instance"), "dubbo.application.metadata-service-port=20885")
    application = Application("orders", f"properties {DUBBO_3}", True, settings, options=("--host-ports",))
    shop = Shop(network, processes, api, {})

    def metadata_port(name, directory):
        (instance,) = shop.poll(name, "it has an instance", lambda: children(shop.client, directory))
        metadata = json.loads(shop.client.get(f"{directory}/{instance}")[0])["payload"]["metadata"]
        return int(json.loads(metadata["dubbo.metadata-service.url-params"])["port"])

    shop.start("old", application, [])
    assert metadata_port("old", "/services/orders") == 20885
    template = shop.manifest(application)[1]["spec"]["template"]
    ip = shop.start("pod", application, [], **variables_of(template))
    port = metadata_port("pod", "/staging/dubbo/orders")
    assert listens(port, ip) and port in [one["hostPort"] for one in template["spec"]["containers"][0]["ports"]]


def test_a_jvm_with_both_frameworks(network, api, processes):
    interface = "com.acme.own.Orders"
    shop = Shop(network, processes, api, {})
    registry = f"-Ddubbo.registry.address={ADDRESS}"
    of_dubbo = build(TESTS / "compat/moving/run", "dubbo3", "DubboNode")

    def start(name, host_name, **of_pod):
        """Each framework answers with the host that it registers."""
        ip = shop.add_host(name)
        network.add_host(host_name, ip)
        settings = (*moving.DUBBO, registry, "-Ddubbo.application.name=order-provider", f"-Duser.home={shop.directory / name}")
        *options, of_spring, _ = moving.command("spring-web", "order-service", *settings, "-Xmx256m")
        command = [*options, f"{of_spring}:{of_dubbo}", TESTS / "compat/moving/BothFrameworks.java"]
        own = {"DUBBO_IP_TO_REGISTRY": ip, "SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST": host_name, "PROVIDES": interface}
        shop.run(name, command, own, of_pod, ["server.port=8081"])
        shop.poll(name, "it runs", lambda: re.search(r"^started \d", processes.log(name), re.MULTILINE))
        return ip

    def expect(by_dubbo, by_spring):
        since = time.time()
        dubbo.wait_for_answers(interface, by_dubbo, since)
        spring.wait_for_answers("order-service", by_spring, since)

    old_ip = start("old", "old.example")
    dubbo = Caller(processes, "dubbo").start("dubbo3", [interface], registry)
    spring = Caller(processes, "spring").start("spring", ["order-service"], "-Dspring.cloud.loadbalancer.cache.ttl=2s")
    expect({old_ip}, {"old.example"})
    began = time.time()
    for name, other in [("order-provider", "order-service"), ("order-service", "order-provider")]:
        refusal = attempt(zoobridge(), "manifest", name, "--server", ZOOKEEPER)
        assert refusal.returncode == 1 and f"has {other} on the same hosts" in refusal.stderr, refusal

    *services, deployment = shop.manifest(Application("order-provider", "", options=("--with", "order-service", "--outside")))
    template = deployment["spec"]["template"]
    # Spring Boot has the readiness group only in Kubernetes.
    ip = start("pod", "pod.example", KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT="1", **variables_of(template))
    shop.poll("pod", "its probe passes", lambda: passes(template["spec"]["containers"][0]["readinessProbe"], ip))
    for service in services:
        shop.apply("services", service)
    for service in services:
        shop.report(service, template, ip)
    gate = shop.poll("pod", "its gate opens", lambda: shop.open_gate(ip))
    assert "needs no znode" in gate["message"], gate
    for service in services:
        shop.report(service, template, ip, gate)
    expect({old_ip}, {"old.example"})
    for directory in (f"/dubbo/{interface}/providers", "/services/order-service"):
        assert len(children(shop.client, directory)) == 1

    for service in services:
        del service["metadata"]["annotations"]["zoobridge.io/traffic"]
        shop.apply("services", service)
    expect({old_ip, ip}, {"old.example", "pod.example"})
    assert dubbo.failures(interface, began) + spring.failures("order-service", began) == []
    processes.running["old"].terminate()
    expect({ip}, {"pod.example"})
    assert shop.warnings("order-provider-zk", "order-service-zk", f"pod-{ip}") == []


def test_dubbo_with_a_registry_group_and_a_password(network, api, processes):
    address = f"zookeeper://shop:{PASSWORD}@{ZOOKEEPER}?group=prod"
    # An application may also refer to the variable itself.
    placeholder = f"dubbo.registry.address=${{DUBBO_REGISTRY_ADDRESS:{address}}}"
    applications = [
        Application("v27-group", f"boot {DUBBO_2}", address=address),
        Application("v27-placeholder", f"boot {DUBBO_2}", properties=(placeholder,), address=address),
        Application("v33-group", f"boot {DUBBO_3}", True, address=address),
    ]
    shop = Shop(network, processes, api, {"dubbo": "/prod", "dubbo3": "/prod"}, f"shop:{PASSWORD}")
    shop.move(Application("vm", f"stock {DUBBO_3}", address=address), applications)


def test_spring_cloud(network, api, processes):
    tls = tls_properties(processes.directory)
    discovery = "spring.cloud.zookeeper.discovery"
    secure = (f"{discovery}.instance-ssl-port=8443", f"{discovery}.uri-spec={{scheme}}://{{address}}:{{ssl-port}}/shop")
    applications = [
        Application("plain", "spring", properties=(f"{discovery}.metadata.version=v1",)),
        Application("secure", "spring", properties=(*tls, *secure, "server.servlet.context-path=/shop")),
    ]
    # Its cache would delay each step by 35 s.
    machine = Application("vm", "spring", properties=(*tls, "spring.cloud.loadbalancer.cache.ttl=2s"))
    Shop(network, processes, api, {}).move(machine, applications)
