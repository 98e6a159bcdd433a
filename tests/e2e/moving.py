"""Runs the applications of compat/moving in pods and beside the cluster, and reads their calls."""

import dataclasses
import json
import os
import re
import time
from pathlib import Path

from e2e.applications import NO_DNS, NODE, ZOOKEEPER, has_failed
from framework.kubernetes import items, kubectl
from framework.process import TIMEOUT, eventually
from framework.programs import JAVA, TESTS, build

# Several JVMs start at a time.
START_TIMEOUT = 4 * TIMEOUT
DUBBO = (
    *("-Ddubbo.application.qos.enable=false", "-Ddubbo.application.logger=slf4j", "-Ddubbo.protocol.name=dubbo"),
    *("-Ddubbo.protocol.port=20880", "-Ddubbo.protocol.threads=5", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error"),
    *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "math")),
)
SPRING = (f"-Dspring.cloud.zookeeper.connect-string={ZOOKEEPER}", "-Dlogging.level.root=error")
# The main class, the framework and the settings of each module that is not Dubbo's.
SPRING_MODULES = {
    "spring": ("SpringNode", "spring", (*SPRING, "-Dspring.cloud.zookeeper.discovery.instance-port=8080")),
    "spring-web": ("SpringWebNode", "spring", (*SPRING, "-Dmanagement.endpoints.web.exposure.include=health,serviceregistry")),
}
# The stand-in kubelet neither expands variables nor keeps logs.
ENTRYPOINT = r"""
address=$(ip -4 -o address show eth0 | grep -oP 'inet \K[^/]+')
export DUBBO_IP_TO_REGISTRY=$address SPRING_CLOUD_ZOOKEEPER_DISCOVERY_INSTANCEHOST=$address
echo $$ > "$0/$address.pid"
exec "$1" "-Duser.home=$0/$address" ${JAVA_OPTS//'$(ZK)'/$ZK} "${@:2}" > "$0/$address.log" 2>&1
"""


def command(module, name, *options):
    main, framework, settings = SPRING_MODULES.get(module, ("DubboNode", "dubbo", DUBBO))
    classpath = build(TESTS / "compat/moving/run", module, main)
    jvm = (*JAVA, NO_DNS, "-Xms64m", "-Xmx128m")
    return [*jvm, *settings, f"-D{framework}.application.name={name}", *options, "-cp", classpath, main]


@dataclasses.dataclass
class Provider:
    directory: Path
    namespace: str
    name: str
    module: str
    # Its interface, or for Spring Cloud its name.
    provides: str
    variables: dict[str, str]

    def deploy(self, annotations=None):
        probe = {"httpGet": {"path": "/", "port": 8080}} if self.module == "spring" else {"tcpSocket": {"port": 8080}}
        container = {
            "name": self.name,
            "image": f"registry.example/{self.name}:1",
            "command": ["bash", "-c", ENTRYPOINT, str(self.directory), *command(self.module, self.name)],
            "env": [{"name": name, "value": value} for name, value in {"PROVIDES": self.provides, **self.variables}.items()],
            "readinessProbe": {**probe, "periodSeconds": 2, "timeoutSeconds": 8},
        }
        labels = {"app": self.name, "version": "v1"}
        metadata = {"labels": {**labels, "commit": "a"}, "annotations": {"controlplane.test/netns": "true", **(annotations or {})}}
        self.create(
            self.name,
            {"selector": {"matchLabels": labels}, "template": {"metadata": metadata, "spec": {"containers": [container]}}},
        )

    def create(self, name, spec):
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name}, "spec": spec}
        self.kubectl("create", "--validate=false", "-f", "-", stdin=json.dumps(deployment))

    def kubectl(self, *arguments, stdin=None):
        return kubectl(*arguments, namespace=self.namespace, stdin=stdin)

    def pods(self, *labels):
        return items("pods", self.namespace, ",".join([f"app={self.name}", *labels]))

    def addresses(self, *labels):
        return {pod["status"]["podIP"] for pod in self.pods(*labels)}

    def wait_for_pods(self, *labels, count=1):
        """Waits until it has only so many pods, which are ready and have these labels."""

        def are_ready():
            ready = [pod for pod in self.pods(*labels) if condition(pod, "Ready").get("status") == "True"]
            return len(ready) == count and len(self.pods()) == count

        poll(f"{self.name} has {count} pods with {labels}", are_ready)

    def started(self):
        """When the application in its latest pod had started, in seconds since the epoch."""
        logs = "".join((self.directory / f"{address}.log").read_text() for address in self.addresses())
        return max(map(int, re.findall(r"^started (\d+)", logs, re.MULTILINE))) / 1000

    def signal(self, label, how):
        for address in self.addresses(label):
            os.kill(int((self.directory / f"{address}.pid").read_text()), how)


def condition(pod, kind):
    return next((one for one in pod["status"].get("conditions", []) if one["type"] == kind), {})


def poll(what, check):
    """Like `eventually`, but leaves the processors to the JVMs."""
    return eventually(what, lambda: check() or time.sleep(2), START_TIMEOUT)


class Caller:
    """The calls in the log of a process or, by its address, of a pod."""

    def __init__(self, processes, name):
        self.processes, self.name = processes, name

    def start(self, module, calls, *options, machine=None):
        environment = {**os.environ, "CALLS": " ".join(calls), "DUBBO_IP_TO_REGISTRY": NODE}
        home = f"-Duser.home={self.processes.directory / self.name}"
        prefix = ("ip", "netns", "exec", machine) if machine else ()
        self.processes.start(self.name, *prefix, *command(module, self.name, home, *options), env=environment)
        return self

    def calls(self, name, since):
        """The beginning and the result of each finished call."""
        found = re.findall(rf"call {re.escape(name)} (\d+) (.*)\n", self.processes.log(self.name))
        return sorted((int(begin) / 1000, result) for begin, result in found if int(begin) / 1000 >= since)

    def failures(self, name, since):
        return [(begin, result) for begin, result in self.calls(name, since) if has_failed(result)]

    def wait_for_answers(self, name, addresses, since):
        """Waits until exactly these pods answer consecutive calls; without any, until all calls fail."""

        def is_steady():
            last = self.calls(name, since)[-6:]
            results = {"" if has_failed(result) else result for _, result in last}
            # Calls begin a second apart, so a longer span has some that still hang.
            return len(last) == 6 and last[-1][0] - last[0][0] < 7 and results == (addresses or {""})

        poll(f"{self.name} calls {name} at exactly {addresses}", is_steady)
