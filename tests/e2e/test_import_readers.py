"""An imported Service is an ordinary Service to its readers and to its team, on a real control plane."""

import contextlib
import http.client
import json
import os
import re
import shlex
import shutil
import socket
import sys
import urllib.request

import pytest

from e2e.applications import NO_DNS
from e2e.moving import DUBBO
from framework.installation import Installation
from framework.kubernetes import kubectl, ready_set
from framework.network import ip
from framework.process import attempt, eventually, run
from framework.programs import JAVA, TESTS, build, kubernetes_program, need, zoobridge
from framework.zookeeper import connect

pytestmark = pytest.mark.long(name="imports")

VM, OTHER_VM, POD, OTHER_POD = "10.99.0.7", "10.99.0.8", "10.99.1.1", "10.99.1.2"
IMPORT = "format: spring, namespace: test, addresses: [10.99.0.0/16], endpoints: true, labels: {tier: api}, appProtocol: http"
IMPORTS = f"""imports:
  - {{name: legacy, root: /services, {IMPORT}}}
  - {{name: direct, root: /services, service: "{{name}}-direct", headless: true, {IMPORT}}}
"""
HTTP = {"name": "http", "port": 8080, "appProtocol": "http"}
WEB = {"name": "web", "port": 80, "targetPort": 8080, "appProtocol": "kubernetes.io/ws"}
# Answers with the address at which it was called.
PROVIDERS = """
import http.server, socketserver

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(self.connection.getsockname()[0].encode())

socketserver.ThreadingTCPServer(("", 8080), Handler).serve_forever()
"""


class Billing(Installation):
    """Imports `billing` twice: as `billing`, and as the headless `billing-direct`."""

    def __init__(self, processes, server, starts=True):
        super().__init__(processes, server.address, "imports", "operator")
        self.kazoo = connect(server.address)
        self.configure("{namespaces: [shop], formats: [spring], names: [billing], shared: true}", more=IMPORTS)
        self.register(VM)
        if starts:
            self.start_bridge()
            self.reaches(VM)

    def register(self, address, status="UP"):
        payload = {"@class": "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance", "id": "billing", "name": "billing"}
        instance = {"name": "billing", "id": address, "address": address, "port": 8080}
        data = json.dumps({**instance, "payload": {**payload, "metadata": {"instance_status": status}}}).encode()
        path = f"/services/billing/{address}"
        if self.kazoo.exists(path):
            self.kazoo.set(path, data)
        else:
            self.kazoo.create(path, data, ephemeral=True, makepath=True)

    def deregister(self, address):
        self.kazoo.delete(f"/services/billing/{address}")

    def patch(self, service, **patch):
        self.kubectl("patch", f"service/{service}", "--type=merge", "-p", json.dumps(patch))

    def get(self, resource, name="billing"):
        return next((one for one in self.items(resource) if one["metadata"]["name"] == name), {})

    def reaches(self, *addresses, port="http"):
        expected = {f"{address}:8080" for address in addresses}
        eventually(f"port {port} reaches {addresses}", lambda: ready_set(self.namespace, "billing", port) == expected)

    def verifies(self, code=0, text=""):
        def matches():
            done = attempt(zoobridge(), "verify", "--within=0s", "--config", self.config)
            print(done.stdout, done.stderr)
            return done.returncode == code and text in done.stdout

        eventually(f"verify exits with {code}", matches)

    def objects(self, service):
        slices = self.items("endpointslices", f"kubernetes.io/service-name={service}")
        # Kubernetes' placeholder for a Service without pods has no ports.
        slices = [one if one["endpoints"] else {**one, "ports": None} for one in slices]
        return comparable([*slices, self.get("endpoints", service)])


def comparable(value):
    """Without order, names, managers, the bridge's marks, and the fields that only pods have."""
    if isinstance(value, list):
        return sorted(map(comparable, value), key=str)
    if not isinstance(value, dict):
        return value
    ignored = re.compile(r"targetRef|nodeName|zone|zoobridge\.io/.*|.*/(managed-by|skip-mirror|service-name)")
    fields = {name: field for name, field in value.items() if not ignored.fullmatch(name) and field not in (None, [])}
    return {name: comparable(field.get("labels") if name == "metadata" else field) for name, field in sorted(fields.items())}


def apply(kind, name, spec, *options, namespace="test", **metadata):
    manifest = {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}, "spec": spec}
    kubectl("apply", *options, "-f", "-", namespace=namespace, stdin=json.dumps(manifest))


def pod(address, ready=True, namespace="test"):
    annotations = {"controlplane.test/address": address, "controlplane.test/ready": json.dumps(ready)}
    spec = {"containers": [{"name": "app", "image": "app", "ports": [{"name": "http", "containerPort": 8080}]}]}
    apply("Pod", address, spec, namespace=namespace, labels={"app": "billing"}, annotations=annotations)


def test_slices_and_endpoints_equal_those_of_kubernetes(cluster, processes, server):
    billing = Billing(processes, server)
    pairs = {"billing": "native", "billing-direct": "native-direct"}
    for name, more in [("native", {}), ("native-direct", {"clusterIP": "None"})]:
        apply("Service", name, {"selector": {"app": "billing"}, "ports": [HTTP], **more}, labels={"tier": "api"})
    last = {}

    def assert_equal(state):
        for imported, native in pairs.items():
            with contextlib.suppress(AssertionError):
                eventually(state, lambda: last.get(native) != billing.objects(native) == billing.objects(imported))
            expected = billing.objects(native)
            assert billing.objects(imported) == expected != last.get(native), state
            last[native] = expected

    pod(VM)
    assert_equal("ready")
    for address, ready in [(OTHER_VM, False), (OTHER_VM, True), (VM, False)]:
        billing.register(address, "UP" if ready else "OUT_OF_SERVICE")
        pod(address, ready)
        assert_equal(f"{address} is ready: {ready}")
    for edit in [
        {"metadata": {"labels": {"team": "a"}}},
        {"spec": {"ports": [HTTP, WEB]}},
        {"metadata": {"labels": {"team": None}}},
    ]:
        for service in (*pairs, *pairs.values()):
            billing.patch(service, **edit)
        assert_equal(f"edited: {edit}")
    billing.verifies()
    for address in (VM, OTHER_VM):
        billing.deregister(address)
        billing.kubectl("delete", f"pod/{address}")
        assert_equal(f"{address} has left")


def test_service_survives_a_move_of_the_bridge_and_a_takeover(cluster, processes, server, tmp_path):
    billing = Billing(processes, server)
    uid = billing.get("services")["metadata"]["uid"]
    apply("Service", "billing", {"ports": [WEB]}, "--server-side")
    billing.reaches(VM, port="web")

    # To a terminal and back, without the optional permission to read the other Lease.
    role = json.loads(kubectl("get", "clusterrole/zoobridge", "--output=json"))
    assert role["rules"].pop()["resources"] == ["leases"]
    kubectl("replace", "-f", "-", stdin=json.dumps(role))
    doctor = (zoobridge(), "doctor", "--config", billing.config)
    environment = {**os.environ, "KUBECONFIG": str(billing.kubeconfig)}
    eventually("doctor warns", lambda: re.search("^warning .*cannot adopt", attempt(*doctor, env=environment).stdout, re.MULTILINE))
    installed = (billing.config.read_text(), billing.kubeconfig)
    terminal = (
        installed[0].replace("leaderElection: {namespace: test}", "leaderElection: {namespace: default}"),
        cluster / "admin.kubeconfig",
    )
    for (config, billing.kubeconfig), lease, old, new in [(terminal, "default", VM, OTHER_VM), (installed, "test", OTHER_VM, VM)]:
        billing.end_bridges()
        billing.config.write_text(config)
        billing.register(new)
        billing.deregister(old)
        billing.verifies(3, f"stale: {old}")
        billing.start_bridge()
        billing.reaches(new, port="web")
        leases = lambda: {one["metadata"]["annotations"]["zoobridge.io/lease"] for one in billing.items("services", "tier")}  # noqa: E731
        eventually("the Services name the new Lease", lambda: leases() == {f"{lease}/zoobridge"})
        billing.verifies()
    # The bridge has written the Service, and the team can still remove its own port.
    apply("Service", "billing", {}, "--server-side")
    assert [port["name"] for port in billing.get("services")["spec"]["ports"]] == ["http"]

    billing.patch("billing", metadata={"annotations": {"zoobridge.io/lease": "default/unknown"}})
    (event,) = billing.event("OtherBridge", "billing", "may not get that Lease")
    kubectl(*shlex.split(event["message"].split("`")[1])[1:])
    billing.verifies()
    for lease in ("default/unknown", "test/zoobridge"):
        kubectl("annotate", "services", "-A", "-l", "zoobridge.io/import=legacy", "--overwrite", f"zoobridge.io/lease={lease}")
        assert billing.get("services")["metadata"]["annotations"]["zoobridge.io/lease"] == lease

    spec = {"selector": {"app": "billing"}, "ports": [{"name": "admin", "port": 8081}, WEB]}
    billing.patch("billing", spec=spec)
    eventually("it is released", lambda: "app.kubernetes.io/managed-by" not in billing.get("services")["metadata"]["labels"])
    chart = tmp_path / "chart"
    (chart / "templates").mkdir(parents=True)
    (chart / "Chart.yaml").write_text("{apiVersion: v2, name: billing, version: 1.0.0}")
    manifest = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "billing"}, "spec": spec}
    (chart / "templates/service.yaml").write_text(json.dumps(manifest))
    run(kubernetes_program("helm"), "--namespace=test", "install", "billing", chart, "--take-ownership")
    billing.event("EndpointsIncomplete", "billing")
    billing.verifies(3, "the Endpoints of test/billing differ")

    pod(POD)
    billing.reaches(VM, POD, port="web")
    billing.register(POD)
    eventually("the registration is read", lambda: f"{POD}:8080" in ready_set("test", "billing-direct"))
    pod(POD, ready=False)
    billing.reaches(VM, port="web")
    billing.kubectl("delete", f"pod/{POD}")
    billing.register(OTHER_VM)
    billing.reaches(VM, OTHER_VM, port="web")
    billing.deregister(POD)
    billing.patch("billing", spec={"selector": None})
    billing.verifies()
    assert billing.get("services")["metadata"]["uid"] == uid


def conda_program(name, version):
    assert shutil.which("micromamba"), f"{name} comes from conda-forge: install micromamba"
    cached = TESTS / "framework/cached"
    install = ("micromamba", "create", "-yq", "-p", "./env", "-c", "conda-forge", f"{name}={version}")
    return f"{build(cached, name, cached, '--', *install)}/env/bin/{name}"


def answers(host, port):
    """Who answers 60 calls, each on a new connection."""
    found = set()
    for _ in range(60):
        with contextlib.closing(http.client.HTTPConnection(host, port, timeout=5)) as connection:
            connection.request("GET", "/", headers={"Host": "billing"})
            found.add(connection.getresponse().read().decode())
    return found


def scrape_targets():
    with urllib.request.urlopen("http://127.0.0.1:9090/api/v1/targets", timeout=30) as response:
        return {target["labels"]["instance"].split(":")[0] for target in json.load(response)["data"]["activeTargets"]}


def start_kube_proxy(processes, kubeconfig):
    need("nft", "nftables")
    # Conntrack settings belong to the host, so kube-proxy must leave them alone.
    conntrack = [f"--conntrack-{name}=0" for name in ("max-per-core", "tcp-timeout-established", "tcp-timeout-close-wait")]
    proxy = ("--proxy-mode=nftables", "--hostname-override=node-1", f"--kubeconfig={kubeconfig}", *conntrack)
    processes.start("kube-proxy", kubernetes_program("kube-proxy"), *proxy)


def answers_as_dubbo(host, port):
    """Whether a heartbeat of Dubbo's protocol is answered."""
    with socket.create_connection((host, port), timeout=5) as connection:
        connection.sendall(b"\xda\xbb\xe2\x00" + (1).to_bytes(8) + (1).to_bytes(4) + b"N")
        return connection.recv(2) == b"\xda\xbb"


def test_an_application_with_spring_cloud_and_dubbo_loses_no_call(cluster, processes, server):
    billing = Billing(processes, server, starts=False)
    billing.deregister(VM)
    billing.start_bridge()
    ip(f"address add {VM}/16 dev lo")
    nodes = (("spring-web", "SpringWebNode"), ("dubbo3", "DubboNode"))
    classpath = ":".join(str(build(TESTS / "compat/moving/run", *node)) for node in nodes)
    variables = (
        f"DUBBO_IP_TO_REGISTRY={VM}",
        f"SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST={VM}",
        "PROVIDES=com.acme.own.Orders",
    )
    settings = (
        *(f"-D{framework}.application.name=billing" for framework in ("spring", "dubbo")),
        *(f"-Dspring.cloud.zookeeper.connect-string={server.address}", f"-Ddubbo.registry.address=zookeeper://{server.address}"),
        *("-Dserver.port=8081", f"-Duser.home={processes.directory}", "-Dlogging.level.root=error", NO_DNS, *DUBBO),
    )
    source = TESTS / "compat/moving/BothFrameworks.java"
    processes.start("billing", "env", *variables, *JAVA, *settings, "-cp", classpath, source)
    start_kube_proxy(processes, cluster / "admin.kubeconfig")

    def ports():
        return {port["name"]: port["port"] for port in billing.get("services").get("spec", {}).get("ports", [])}

    processes.wait("billing", "both frameworks have a port", lambda: ports() == {"http": 8081, "dubbo": 20880})
    cluster_ip = billing.get("services")["spec"]["clusterIP"]
    ip(f"route add {cluster_ip} dev lo src {VM}")
    targets = (f"{VM}:8081", f"{VM}:20880")
    processes.wait("kube-proxy", "it has both endpoints", lambda: all(one in run("nft", "list", "ruleset") for one in targets))
    assert answers(cluster_ip, 8081) == {VM}
    assert all(answers_as_dubbo(cluster_ip, 20880) for _ in range(20))
    billing.verifies()


def test_real_readers_follow_a_provider_to_pods_and_back(cluster, processes, server):
    need("dig", "bind9-dnsutils")
    billing, admin = Billing(processes, server), cluster / "admin.kubeconfig"
    cluster_ip = billing.get("services")["spec"]["clusterIP"]
    ip("address add 10.99.0.1/16 dev lo", f"route add {cluster_ip} dev lo src 10.99.0.1")
    processes.start("providers", sys.executable, "-c", PROVIDERS)
    start_kube_proxy(processes, admin)
    corefile = processes.directory / "Corefile"
    corefile.write_text(f".:5353 {{\n bind 127.0.0.1\n kubernetes cluster.local {{\n  kubeconfig {admin}\n }}\n}}\n")
    processes.start("coredns", conda_program("coredns", "1.8.4"), "-conf", corefile)
    billing.kubectl("create", "ingress", "billing", "--rule=billing/*=billing:http")
    offline = ("--global.checknewversion=false", "--global.sendanonymoususage=false")
    ingress = ("--entrypoints.web.address=127.0.0.1:8000", "--providers.kubernetesingress.namespaces=test")
    processes.start("traefik", conda_program("traefik", "3.7.1"), *offline, *ingress)
    discovery = {"role": "endpoints", "kubeconfig_file": str(admin), "selectors": [{"role": "endpoints", "label": "tier=api"}]}
    selected = [f"__meta_kubernetes_{name}" for name in ("endpoints_name", "endpoint_port_name", "endpoint_ready")]
    keep = {"action": "keep", "source_labels": selected, "regex": "billing;http;true"}
    job = {"job_name": "billing", "kubernetes_sd_configs": [discovery], "relabel_configs": [keep]}
    (processes.directory / "prometheus.yml").write_text(json.dumps({"scrape_configs": [job]}))
    files = (f"--config.file={processes.directory}/prometheus.yml", f"--storage.tsdb.path={processes.directory}/tsdb")
    # Debian's build has no Kubernetes discovery.
    processes.start("prometheus", conda_program("prometheus", "2.34"), *files, "--web.listen-address=127.0.0.1:9090")
    readers = {
        "kube-proxy": lambda: answers(cluster_ip, 8080),
        "traefik": lambda: answers("127.0.0.1", 8000),
        "coredns": lambda: set(
            attempt("dig", "+short", "-p5353", "@127.0.0.1", "billing-direct.test.svc.cluster.local").stdout.split()
        ),
        "prometheus": scrape_targets,
    }

    def all_use(*addresses):
        for name, read in readers.items():

            def matches():
                with contextlib.suppress(OSError):
                    used = read()
                    assert not used & {OTHER_VM, OTHER_POD}, f"{name} uses an instance that is out of service"
                    return used == set(addresses)

            processes.wait(name, f"{name} uses {addresses}", matches)
        billing.verifies()

    billing.register(OTHER_VM, "OUT_OF_SERVICE")
    all_use(VM)
    kubectl("create", "namespace", "shop")
    eventually("pods are admitted", lambda: kubectl("get", "serviceaccounts", "--output=name", namespace="shop"))
    pod(POD, namespace="shop")
    pod(OTHER_POD, ready=False, namespace="shop")
    spec = {"selector": {"app": "billing"}, "ports": [HTTP]}
    apply("Service", "billing", spec, namespace="shop", annotations={"zoobridge.io/spring": "billing"})
    all_use(VM, POD)
    billing.deregister(VM)
    all_use(POD)
    billing.register(VM)
    all_use(VM, POD)
    kubectl("delete", "pods", "--all", namespace="shop")
    all_use(VM)
