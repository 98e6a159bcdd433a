"""Measures how long callers keep a pod after a failed probe, a crash and a deletion.

It observes the same events through the bridge, kube-proxy and self-registration, on one real node.
Run it with tests/python, as root, with the prerequisites of tests/README.md.
"""

import argparse
import http.client
import json
import math
import os
import random
import shutil
import sys
import tempfile
import time
import urllib.request
from dataclasses import dataclass
from multiprocessing.pool import ThreadPool
from pathlib import Path
from typing import Any

from observers import Consumer, EndpointSlices, Observer, ProxyRules
from page import PAGE, ROOT, replace_section
from tables import machine, number, release, table

from framework.images import Image
from framework.kubernetes import credentials, items, kubectl
from framework.network import Network
from framework.nodes import FILES, Nodes
from framework.process import TIMEOUT, Processes, cleanup, eventually, run
from framework.programs import TESTS, build, kubernetes_program, need

SERVICES = [f"service-{index}" for index in range(4)]
# The kubelet runs 120 pods. The chart has seven, CoreDNS one, and each Service one that stays ready.
MAX_SAMPLES = 100
# The seconds for which each event is observed. A session expires within 42.
OBSERVATION = 45
SETUP_TIMEOUT = 900
# The number of pods that start together.
BATCH = 4
BRIDGE = "The bridge"
PROXY = "kube-proxy"
TUNED_PROXY = "kube-proxy, `minSyncPeriod: 1ms`"
SELF_REGISTRATION = "Self-registration"
# The seconds from one event until each observer removed the pod.
Delays = dict[str, float | None]


@dataclass
class Pod:
    """Each event returns its time."""

    name: str
    service: str
    address: str

    def fail_probe(self) -> float:
        return self.request("fail")

    def crash(self) -> float:
        return self.request("crash")

    def delete(self) -> float:
        connection = connect_to_api_server()
        began = time.time()
        connection.request("DELETE", f"/api/v1/namespaces/default/pods/{self.name}")
        response = connection.getresponse()
        assert response.status == 200, response.read()
        return began

    def request(self, path: str) -> float:
        with urllib.request.urlopen(f"http://{self.address}:8080/{path}", timeout=TIMEOUT) as response:
            return int(response.read()) / 1e9


EVENTS = {"Failed probe": Pod.fail_probe, "Crash": Pod.crash, "Deletion": Pod.delete}


def connect_to_api_server() -> http.client.HTTPSConnection:
    server, context = credentials(os.environ["KUBECONFIG"])
    connection = http.client.HTTPSConnection(server.removeprefix("https://"), context=context)
    connection.connect()
    return connection


def start_cluster(directory: Path) -> Nodes:
    """The node's kube-proxy has the default `minSyncPeriod`. The one in this process's network is tuned."""
    need("ip", "iproute2")
    os.environ["KUBECACHEDIR"] = str(directory / "kubectl-cache")
    nodes = Nodes(Network(directory), Processes(directory), count=1)
    os.environ["KUBECONFIG"] = str(nodes.kubeconfig)
    tuned = directory / "kube-proxy.yaml"
    # Zero would select the default.
    tuned.write_text((FILES / "kube-proxy.yaml").read_text() + "nftables: {minSyncPeriod: 1ms}\n")
    return nodes.start(proxy_config=tuned)


def install_chart(nodes: Nodes, program: Path) -> str:
    """Returns the address of ZooKeeper."""
    # The node has one volume, and the chart three servers.
    for _ in range(2):
        nodes.all[0].create_volume()
    image = nodes.load_zoobridge(program)
    options = ("--namespace=zoobridge", "--create-namespace", "--wait", f"--timeout={SETUP_TIMEOUT}s", f"--set=image={image}")
    run(kubernetes_program("helm"), "install", "zoobridge", ROOT / "deploy/chart", *options)
    return kubectl("get", "service/zookeeper", "-o=jsonpath={.spec.clusterIP}:2181", namespace="zoobridge")


def start_observers(nodes: Nodes, zookeeper: str) -> dict[str, Observer]:
    watch = connect_to_api_server()
    watch.request("GET", "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?watch=1&timeoutSeconds=86400")
    return {
        BRIDGE: Consumer(zookeeper, "/services/default.", SERVICES),
        PROXY: ProxyRules(nodes.processes, "node-rules", "nsenter", f"--net=/run/netns/{nodes.all[0].name}"),
        TUNED_PROXY: ProxyRules(nodes.processes, "tuned-rules"),
        SELF_REGISTRATION: Consumer(zookeeper, "/self/", SERVICES),
        "EndpointSlice": EndpointSlices(watch.getresponse()),
    }


def service_manifest(name: str) -> dict[str, Any]:
    metadata = {"name": name, "annotations": {"zoobridge.io/curator": f"default.{name}"}}
    spec = {"selector": {"app": name}, "ports": [{"port": 8080}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec}


def pod_manifest(index: int, image: str, zookeeper: str) -> dict[str, Any]:
    service = SERVICES[index % len(SERVICES)]
    # Without the delay, a crashed container could be ready again before kube-proxy removes it.
    probe = {"httpGet": {"path": "/ready", "port": 8080}, "failureThreshold": 1, "initialDelaySeconds": 10, "timeoutSeconds": 10}
    container = {
        "name": "provider",
        "image": image,
        "args": [zookeeper, f"/self/{service}", "$(POD_IP)"],
        "env": [{"name": "POD_IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}}],
        "readinessProbe": probe,
    }
    metadata = {"name": f"provider-{index:03}", "labels": {"app": service}}
    spec = {"containers": [container], "automountServiceAccountToken": False}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def create(manifests: list[dict[str, Any]]) -> list[str]:
    return kubectl("create", "--validate=false", "-o=name", "-f", "-", stdin="".join(map(json.dumps, manifests))).split()


def start_pods(nodes: Nodes, zookeeper: str, samples: int) -> list[Pod]:
    """Each Service has one more pod than those returned, because kube-proxy uses terminating pods if none is ready."""
    sources = [ROOT / "bench/provider" / name for name in ("go.mod", "go.sum", "main.go")]
    built = build(TESTS / "framework/cached", "provider", *sources, "--", "env", "GOTOOLCHAIN=local", "go", "build", "-trimpath")
    image = nodes.load(Image(nodes.images, "provider").of_program(f"{built}/provider"))
    create([service_manifest(name) for name in SERVICES])
    manifests = [pod_manifest(index, image, zookeeper) for index in range(samples + len(SERVICES))]
    # Pods that start together are probed together, so their probes would fail in bursts.
    for first in range(0, len(manifests), BATCH):
        names = create(manifests[first : first + BATCH])
        kubectl("wait", *names, "--for=jsonpath={.status.phase}=Running", f"--timeout={SETUP_TIMEOUT}s")
    kubectl("wait", "pods", "--all", "--for=condition=Ready", f"--timeout={SETUP_TIMEOUT}s")
    pods = items("pods", "default")[:samples]
    return [Pod(pod["metadata"]["name"], pod["metadata"]["labels"]["app"], pod["status"]["podIP"]) for pod in pods]


def measure(pods: list[Pod], observers: dict[str, Observer], rate: float) -> list[dict[str, Delays]]:
    """Each pod has each event once, at a random time within that event's part of the run."""
    period = len(pods) / rate
    began = time.monotonic()

    def measure_pod(pod: Pod) -> dict[str, Delays]:
        first = began + random.uniform(0, period)
        results: dict[str, Delays] = {}
        for index, (title, event) in enumerate(EVENTS.items()):
            time.sleep(max(0, first + index * period - time.monotonic()))
            for name, observer in observers.items():
                eventually(f"{name} lists {pod}", lambda: observer.lists_once(pod.service, pod.address))
            happened = event(pod)
            time.sleep(OBSERVATION)
            results[title] = {name: observer.delay(pod.address, happened) for name, observer in observers.items()}
            sys.stderr.write(json.dumps({"pod": pod.name, "event": title, "time": happened, **results[title]}) + "\n")
        return results

    # Unlike ThreadPoolExecutor, it does not wait for its threads after Ctrl-C.
    with ThreadPool(len(pods)) as threads:
        return threads.map(measure_pod, pods)


def quantiles(delays: list[float | None]) -> str:
    """p50 and p99 by nearest rank, unless a pod was not removed."""
    ordered = sorted(delay for delay in delays if delay is not None)
    if missing := len(delays) - len(ordered):
        return f"{missing} not removed" if ordered else "not removed"
    values = [ordered[math.ceil(len(ordered) * percent / 100) - 1] for percent in (50, 99)]
    return ", ".join(number(value, "s") if value >= 1 else number(value * 1e3, "ms") for value in values)


def report(results: list[dict[str, Delays]]) -> str:
    events = [delays for result in results for delays in result.values()]
    rows = [[name, *(quantiles([result[title][name] for result in results]) for title in EVENTS)] for name in events[0]]

    def earlier_than(peer: str) -> int:
        return sum((delays[BRIDGE] or math.inf) < (delays[peer] or math.inf) for delays in events)

    return (
        f"{table(['p50 and p99', *EVENTS], rows)}\n\n"
        f"The bridge was earlier than kube-proxy in {earlier_than(PROXY)} of {len(events)} events, "
        f"and earlier than kube-proxy with `minSyncPeriod: 1ms` in {earlier_than(TUNED_PROXY)}."
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", type=Path, default=ROOT / "target/release/zoobridge")
    parser.add_argument("--samples", type=int, default=MAX_SAMPLES, help="of each event (default: %(default)s)")
    parser.add_argument("--rate", type=float, default=0.5, help="events per second (default: %(default)s)")
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    if not 1 <= options.samples <= MAX_SAMPLES or not 0 < options.rate <= options.samples / OBSERVATION:
        parser.error(f"--samples must be 1 to {MAX_SAMPLES}, and --rate above 0 and at most SAMPLES / {OBSERVATION}")
    if not options.zoobridge.is_file():
        parser.error(f"{options.zoobridge} does not exist: run `cargo build --release`, or pass --zoobridge")
    program = options.zoobridge.resolve()
    directory = Path(tempfile.mkdtemp(prefix="zoobridge-removal-"))
    print(f"Starting the cluster. A failed run keeps its logs in {directory}.", file=sys.stderr)
    with cleanup:
        nodes = start_cluster(directory)
        zookeeper = install_chart(nodes, program)
        observers = start_observers(nodes, zookeeper)
        pods = start_pods(nodes, zookeeper, options.samples)
        print("Measuring.", file=sys.stderr)
        results = measure(pods, observers, options.rate)
    versions = " and ".join(release(command) for command in (program, kubernetes_program("kubelet")))
    text = f"{len(pods)} events of each kind at {options.rate:g} per second, with {versions} on {machine()}:\n\n{report(results)}"
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "removal", text))
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
