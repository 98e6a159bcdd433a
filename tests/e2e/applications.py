"""Applications in pods of the real control plane, and Dubbo consumers that call them."""

import collections
import itertools
import json
import re
import subprocess

from framework.kubernetes import items, kubectl
from framework.network import ip
from framework.process import TIMEOUT
from framework.programs import java
from framework.zookeeper import Server

NAMESPACE = "shop"
ZOOKEEPER = "zookeeper.example:2181"
# The address of this machine in the pod network.
NODE = "10.244.0.1"
# There is no DNS server, and Java would wait for one.
NO_DNS = "-Djdk.net.hosts.file=/etc/hosts"
# Runs a command with the machine's own address in place of ADDRESS at the end of each argument.
WITH_ADDRESS = (
    "bash",
    "-c",
    'address=$(ip -4 -o address show eth0 | grep -oP "inet \\K[^/]+"); exec "${@/%ADDRESS/$address}"',
    "-",
)
REGISTRY = f"-Ddubbo.registry.address=zookeeper://{ZOOKEEPER}"
NO_RETRIES = ("-Ddubbo.consumer.retries=0", "-Ddubbo.consumer.timeout=30000")
ORDERS, REFUNDS, STOCK = (f"com.acme.{name}Service:1.0.0" for name in ("Order", "Refund", "Stock"))
# Dubbo 2 closes its connection to a removed provider even if a call has just selected it. Without retries that call
# fails unsent, whoever deletes the znode. A connection that the provider has closed gives another error.
CLOSED_BY_CONSUMER = re.compile(r"Failed to send request .* The channel \S+NettyClient \[(\S+ -> \S+)\] is closed!")


def start_zookeeper(network, processes, kind="ours", *settings, **options):
    """Starts zookeeper.example, which pods can reach. The further arguments are those of `Server`."""
    # The stand-in kubelet would create this bridge only with the first pod.
    ip("link add zb-pods up address 02:00:0a:f4:00:01 type bridge", f"address add {NODE}/16 dev zb-pods")
    network.add_host("zookeeper.example", NODE)
    return Server(processes, kind, "tickTime=2000", *settings, host=NODE, port=2181, **options).start()


def apply_deployment(name, command, replicas=1, port=None, annotations=None, labels=None, **spec):
    """Creates or updates a Deployment. `port` is that of the readiness probe; `annotations` and `labels` are the pods'."""
    container = {"name": name, "image": f"registry.example/{name}:1", "command": command}
    if port:
        container["readinessProbe"] = {"tcpSocket": {"port": port}, "periodSeconds": 1, "timeoutSeconds": 20}
    labels = {"app": name, "deployment": name, **(labels or {})}
    metadata = {"labels": labels, "annotations": {"controlplane.test/netns": "true", **(annotations or {})}}
    template = {"metadata": metadata, "spec": {"containers": [container]}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template, **spec}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
    kubectl("apply", "-f", "-", namespace=NAMESPACE, stdin=json.dumps(deployment))


def deploy(name, command, **options):
    """Like `apply_deployment`, but waits for the rollout. Returns the addresses of the pods."""
    apply_deployment(name, command, **options)
    kubectl("rollout", "status", f"deployment/{name}", f"--timeout={TIMEOUT}s", namespace=NAMESPACE)
    return pod_addresses(f"deployment={name}")


def pod_addresses(selector=""):
    pods = [pod for pod in items("pods", NAMESPACE, selector) if "deletionTimestamp" not in pod["metadata"]]
    return {pod["status"]["podIP"] for pod in pods if "podIP" in pod["status"]}


def dubbo(module, name, *properties, provide=(), call=(), address="ADDRESS", home="/nonexistent"):
    """The command of Application.java."""
    properties = (f"-Ddubbo.application.name={name}", "-Ddubbo.application.qos.enable=false", *properties)
    keys = [*(f"provide={key}" for key in provide), *(f"call={key}" for key in call)]
    command = java(module, NO_DNS, f"-DDUBBO_IP_TO_REGISTRY={address}", *properties, "Application", *keys, home=home, level="error")
    return [*WITH_ADDRESS, *command] if address == "ADDRESS" else command


class CallFailed(AssertionError):
    pass


class Calls:
    """The calls in the log of an Application.java. After the first answer for a key, no call of it may fail."""

    def __init__(self, processes, name):
        self.processes, self.name = processes, name
        # For each key that must be served, the number of earlier calls that do not count.
        self.checked = {}
        self.by_key, self.position = collections.defaultdict(list), 0
        self.closed_connections = set()

    def results(self, key):
        with open(self.processes.directory / f"{self.name}.log", "rb") as log:
            log.seek(self.position)
            lines = log.read().rpartition(b"\n")[0]
        self.position += len(lines)
        for called, result in re.findall(r"^call (\S+) (.*)", lines.decode(errors="replace"), re.MULTILINE):
            # Each key has one call at a time, so only one can meet the closing of a connection.
            closed = CLOSED_BY_CONSUMER.search(result)
            if closed and (called, closed[1]) not in self.closed_connections:
                self.closed_connections.add((called, closed[1]))
            else:
                self.by_key[called].append(result)
        return self.by_key[key]

    def check(self):
        for key, start in self.checked.items():
            for result in itertools.dropwhile(has_failed, self.results(key)[start:]):
                if has_failed(result):
                    raise CallFailed(f"{key} {result}")

    def require(self, *keys):
        """From now on, these and only these keys must be served."""
        self.check()
        self.checked = {key: self.checked.get(key, len(self.results(key))) for key in keys}

    def wait_until(self, key, what, condition):
        """Waits until the condition holds for the last 30 results, all of which are new."""
        start = len(self.results(key))

        def holds():
            self.check()
            last = self.results(key)[start:][-30:]
            return len(last) == 30 and condition(last)

        self.processes.wait(self.name, f"{key}: {what}", holds)

    def wait_for_answers(self, key, addresses):
        self.wait_until(key, f"exactly {addresses} answer", lambda last: set(last) == addresses)

    def wait_for_failures(self, key):
        self.wait_until(key, "there is no provider", lambda last: all("No provider available" in result for result in last))


class Consumer(Calls):
    """A consumer outside the cluster, which calls each key ten times a second."""

    def __init__(self, processes, module, keys, *properties, name=None):
        super().__init__(processes, name or f"consumer-{module}")
        self.keys = keys
        command = dubbo(module, "consumer", REGISTRY, *properties, call=keys, address=NODE, home=processes.directory / self.name)
        self.process = processes.start(self.name, *command, stdin=subprocess.PIPE)
        processes.wait(self.name, "the consumer calls", lambda: all(self.results(key) for key in keys))

    def call(self, key, method, argument):
        start = len(self.processes.log(self.name))
        print(key, method, argument, file=self.process.stdin, flush=True)
        reply = re.compile(r"^reply (.*)\n", re.MULTILINE)
        return self.processes.wait(self.name, "the call returns", lambda: reply.search(self.processes.log(self.name), start))[1]


def has_failed(result):
    return result.startswith("failed ")
