"""Runs the Dubbo application of compat/dubbo in pods and on machines.

The stand-in kubelet has no host network, host ports or hooks, so the test runs the containers itself. All addresses are
on the loopback interface of its network namespace, and each process binds only its own.
"""

import contextlib
import dataclasses
import http.client
import json
import os
import re
import socket
import threading
import time

from e2e.applications import NAMESPACE, NO_DNS, ZOOKEEPER, Calls
from framework.kubernetes import items, kubectl
from framework.network import ip
from framework.process import TIMEOUT, cleanup
from framework.programs import JAVA, TESTS, build

DUBBO_2 = "2.7.23"
DUBBO_3 = "3.3.6"
ADDRESS = f"zookeeper://{ZOOKEEPER}"
DEFAULT_REGISTRY = f"dubbo.registry.address={ADDRESS}"
PORT = 20880


@dataclasses.dataclass(frozen=True)
class Application:
    name: str
    release: str
    # The first argument of Shop.java.
    style: str
    # The lines of its own configuration file.
    properties: tuple[str, ...] = (DEFAULT_REGISTRY,)
    # The value of `adopt --registry`.
    registry: str = ""
    found_by: tuple[str, ...] = ("interface", "application")
    host_network: bool = False
    host_port: int = 0
    group_prefix: str = ""

    @property
    def group(self):
        return self.group_prefix + self.name

    def key(self, interface):
        return f"{self.group}/com.acme.api.{interface}"

    def command(self, directory, calls):
        file = directory / f"{self.name}.properties"
        file.write_text("\n".join(self.properties))
        settings = {
            "spring.config.location" if self.style == "boot" else "dubbo.properties.file": file,
            "shop.group": self.group,
            "dubbo.application.name": self.name,
            "dubbo.application.logger": "slf4j",
            "dubbo.protocol.name": "dubbo",
            "dubbo.protocol.port": PORT,
            "dubbo.protocol.threads": 20,
            # Callbacks use the provider's timeout. The default of 1 s is too short while other JVMs start.
            "dubbo.provider.timeout": 20_000,
            "org.slf4j.simpleLogger.defaultLogLevel": "error",
        }
        return [
            *(*JAVA, NO_DNS, "-Xmx192m", *(f"-D{name}={value}" for name, value in settings.items())),
            *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "math")),
            *("-cp", build(TESTS / "compat/dubbo/run", self.release), "com.acme.Shop", self.style, *calls),
        ]

    def deploy(self, directory, calls):
        container = {
            "name": "app",
            "image": f"registry.example/{self.name}:1",
            "command": self.command(directory, calls),
            "ports": [{"containerPort": PORT, **({"hostPort": self.host_port} if self.host_port else {})}],
            "readinessProbe": {"tcpSocket": {"port": PORT - 10_000}, "periodSeconds": 1, "timeoutSeconds": 20},
            # Also a pod that registers itself must outlive its successor's registration.
            "lifecycle": {"preStop": {"exec": {"command": ["sleep", "15"]}}},
        }
        labels = {"app": self.name}
        annotations = {"controlplane.test/probe": "real", "controlplane.test/terminate-after": "30s"}
        pod = {"containers": [container], "hostNetwork": self.host_network}
        template = {"metadata": {"labels": labels, "annotations": annotations}, "spec": pod}
        spec = {"selector": {"matchLabels": labels}, "template": template}
        deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": self.name}, "spec": spec}
        kubectl("apply", "-f", "-", namespace=NAMESPACE, stdin=json.dumps(deployment))

    def pod(self):
        (pod,) = (pod for pod in items("pods", NAMESPACE, f"app={self.name}") if "deletionTimestamp" not in pod["metadata"])
        return pod

    def address(self):
        return self.pod()["status"]["hostIP" if self.host_port else "podIP"]


def start(processes, name, command, address, **variables):
    ip(f"address replace {address}/32 dev lo")
    own = (f"-Duser.home={processes.directory / name}", f"-Ddubbo.application.qos-host={address}")
    environment = {**os.environ, "LC_ALL": "C.UTF-8", "DUBBO_IP_TO_BIND": address, "DUBBO_IP_TO_REGISTRY": address, **variables}
    return processes.start(name, command[0], *own, *command[1:], env=environment)


def qos(address, command):
    # Dubbo accepts these commands only from the loopback address.
    connection = http.client.HTTPConnection(address, 22222, TIMEOUT, source_address=("127.0.0.1", 0))
    connection.request("GET", f"/{command}")
    assert connection.getresponse().read() == b"OK"


class Containers:
    """Starts the container of each pod, and sends it SIGTERM after its preStop hook."""

    def __init__(self, processes):
        self.processes = processes
        self.deadlines = {}
        # The address of each pod that registers itself.
        self.self_registered = {}
        self.stopped = threading.Event()
        thread = threading.Thread(target=self.follow)
        thread.start()
        cleanup.callback(thread.join)
        cleanup.callback(self.stopped.set)

    def follow(self):
        while not self.stopped.wait(1):
            for pod in items("pods", NAMESPACE):
                name = pod["metadata"]["name"]
                if name not in self.processes.running and "podIP" in pod["status"]:
                    self.run(name, pod["spec"], pod["status"])
                if "deletionTimestamp" in pod["metadata"]:
                    hook = pod["spec"]["containers"][0]["lifecycle"]["preStop"]
                    seconds = hook["sleep"]["seconds"] if "sleep" in hook else hook["exec"]["command"][1]
                    self.deadlines.setdefault(name, time.monotonic() + int(seconds))
            for name, deadline in self.deadlines.items():
                if deadline < time.monotonic():
                    self.stop(name)

    def stop(self, name):
        """On SIGTERM, Dubbo 2.7 interrupts the calls in progress. So a pod that registers itself goes offline first."""
        if address := self.self_registered.pop(name, None):
            qos(address, "offline")
            self.deadlines[name] = time.monotonic() + 5
        else:
            self.processes.running[name].terminate()
            self.deadlines[name] = float("inf")

    def run(self, name, spec, status):
        (container,) = spec["containers"]
        variables = {variable["name"]: variable["value"] for variable in container.get("env", [])}
        # Only the patch of `adopt` sets variables.
        if not variables:
            self.self_registered[name] = status["podIP"]
        if not spec.get("hostNetwork") and (port := container["ports"][0].get("hostPort")):
            variables |= {"DUBBO_IP_TO_REGISTRY": status["hostIP"], "DUBBO_PORT_TO_REGISTRY": str(port)}
            ip(f"address replace {status['hostIP']}/32 dev lo")
            listener = cleanup.enter_context(socket.create_server((status["hostIP"], port)))
            threading.Thread(target=forward, args=[listener, status["podIP"]], daemon=True).start()
        start(self.processes, name, container["command"], status["podIP"], **variables)

    def all_terminated(self):
        return all(self.processes.running[name].poll() is not None for name in list(self.deadlines))


def forward(listener, address):
    """A host port."""

    def copy(source, sink):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    while listener.fileno() != -1:
        with contextlib.suppress(OSError):
            ends = [listener.accept()[0], socket.create_connection((address, PORT))]
            for direction in (ends, ends[::-1]):
                threading.Thread(target=copy, args=direction, daemon=True).start()


class Log(Calls):
    """The calls and the lists of providers in the log of a Shop.java."""

    def providers(self, key):
        """The parameters of each provider, by its host."""
        lists = re.findall(rf"^list {re.escape(key)} (.*)\n", self.processes.log(self.name), re.MULTILINE)
        urls = (url.split("?", 1) for url in "".join(lists[-1:]).split())
        return {
            address.split(":")[0]: dict(pair.split("=", 1) for pair in query.split("&") if "=" in pair) for address, query in urls
        }

    def wait_for_provider(self, key, address):
        """Waits until this is the only provider, and answers. Returns its parameters."""

        def parameters():
            self.check()
            providers = self.providers(key) if self.results(key)[-1:] == [address] else {}
            return providers if list(providers) == [address] else None

        return self.processes.wait(self.name, f"{self.name} calls {key} only at {address}", parameters)[address]
