"""Dubbo providers on real nodes, and a consumer outside the cluster that must never lose one."""

import contextlib
import json
import re
import shutil
from pathlib import Path
from urllib.parse import unquote, urlsplit

from kazoo.retry import KazooRetry

from e2e.applications import NAMESPACE, ORDERS, ZOOKEEPER, CallFailed, Consumer, dubbo, has_failed
from e2e.registry import DUBBO, stats
from framework.images import Image
from framework.kubernetes import items, kubectl, ready_set
from framework.nodes import GATEWAY
from framework.process import TIMEOUT, eventually
from framework.zookeeper import Server, children, connect, disconnect

# For the chart's `config.rules`.
RULES = [{"namespaces": [NAMESPACE], "formats": ["dubbo"], "names": ["com.acme.*"]}]
# Unlike Dubbo 3, it drops its providers when the registry is empty.
MODULE = "dubbo2"


def start_apache(nodes, *settings):
    """Starts Apache's server outside the cluster, as zookeeper.example:2181 for the pods and the consumer."""
    nodes.network.add_host("zookeeper.example", GATEWAY)
    return Server(nodes.processes, "apache", "tickTime=2000", *settings, host=GATEWAY, port=2181).start()


def use_bundled_servers(nodes):
    """Makes zookeeper.example the cluster IP of the chart's servers."""
    address = kubectl("get", "service/zookeeper", "-o=jsonpath={.spec.clusterIP}", namespace="zoobridge")
    nodes.network.add_host("zookeeper.example", address)


def provider_pod(image):
    """The container mounts this machine's JDK and the cached jars."""
    java = Path(shutil.which("java")).resolve()
    _, *arguments = dubbo(MODULE, "orders", "-Ddubbo.registry.address=N/A", provide=[ORDERS], address="$(POD_IP)")
    jars = Path(arguments[arguments.index("-cp") + 1]).parent
    paths = {f"host-{index}": str(path) for index, path in enumerate(["/usr", java.parents[1], jars, *Path("/etc").glob("java*")])}
    container = {
        "name": "orders",
        "image": image,
        "command": [str(java), *arguments],
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 2, "timeoutSeconds": 20},
        "lifecycle": {"preStop": {"exec": {"command": ["sleep", "10"]}}},
        "volumeMounts": [{"name": name, "mountPath": path, "readOnly": True} for name, path in paths.items()],
    }
    spread = {
        "maxSkew": 1,
        "topologyKey": "kubernetes.io/hostname",
        "whenUnsatisfiable": "DoNotSchedule",
        "labelSelector": {"matchLabels": {"app": "orders"}},
        "matchLabelKeys": ["pod-template-hash"],
    }
    volumes = [{"name": name, "hostPath": {"path": path}} for name, path in paths.items()]
    return {"containers": [container], "volumes": volumes, "topologySpreadConstraints": [spread]}


class StrictConsumer(Consumer):
    """It does not retry, and only calls to the providers in `dead` may fail."""

    def __init__(self, processes):
        super().__init__(processes, MODULE, [ORDERS], "-Ddubbo.consumer.retries=0", "-Ddubbo.consumer.timeout=10000")
        self.dead = set()

    def check(self):
        for key, start in self.checked.items():
            results = self.results(key)
            for failure in filter(has_failed, results[start:]):
                if self.dead.isdisjoint(re.findall(r"of the providers \[([\d.]+):", failure)):
                    raise CallFailed(failure)
            self.checked[key] = len(results)


class Shop:
    """The Deployment and Service `orders`, with at most one provider on each node. The registry is zookeeper.example."""

    def __init__(self, nodes, replicas=3):
        self.nodes = nodes
        labels = {"app": "orders"}
        template = {"metadata": {"labels": labels}, "spec": provider_pod(nodes.load(Image(nodes.images, "host").of_host()))}
        deployment = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": "orders"},
            "spec": {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template},
        }
        service = {
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": {"name": "orders", "annotations": {"zoobridge.io/dubbo": ORDERS}},
            "spec": {"selector": labels, "ports": [{"name": "dubbo", "port": 20880}]},
        }
        kubectl("create", "namespace", NAMESPACE)
        kubectl("create", "-f", "-", namespace=NAMESPACE, stdin=json.dumps(deployment) + json.dumps(service))

    def start_consumer(self):
        self.wait_for_rollout()
        self.consumer = StrictConsumer(self.nodes.processes)
        self.wait_for_consumer()
        self.consumer.require(ORDERS)

    def wait_for_rollout(self):
        kubectl("rollout", "status", "deployment/orders", f"--timeout={3 * TIMEOUT}s", namespace=NAMESPACE)

    def wait_for_consumer(self):
        """Waits until exactly the ready providers are published and answer."""
        eventually("the ready providers are published", lambda: self.znodes().keys() == self.ready())
        self.consumer.wait_until(ORDERS, "the ready providers answer", lambda last: set(last) == self.ready())

    def ready(self):
        return {address.split(":")[0] for address in ready_set(NAMESPACE, "orders")}

    def znodes(self):
        """The stat of each provider's znode, by its address. A new connection cannot be one to a server that is off."""
        client = connect(ZOOKEEPER, timeout=10)
        found = KazooRetry(max_tries=5)(lambda: stats(client, DUBBO) if children(client, DUBBO) else {})
        disconnect(client)
        return {urlsplit(unquote(name)).hostname: stat for name, stat in found.items()}

    def power_off(self, node):
        pods = items("pods", NAMESPACE)
        self.consumer.dead |= {pod["status"].get("podIP") for pod in pods if pod["spec"].get("nodeName") == node.name}
        node.power_off()

    @contextlib.contextmanager
    def undisturbed(self):
        """No call to a running provider fails, and a provider that stays ready keeps its znode."""
        before = self.znodes()
        yield
        self.wait_for_consumer()
        recreated = [address for address, stat in self.znodes().items() if before.get(address, stat) != stat]
        assert not recreated, f"the registry lost the ready providers {recreated}"
