"""Observers follow the number of clients, with the documented HorizontalPodAutoscaler and prometheus-adapter rule.

Clients read all the time, and may notice nothing but a reconnect.
"""

import json
import threading
import time

import pytest
from kazoo.client import KazooState
from kazoo.exceptions import KazooException

from e2e import pages
from e2e.prometheus import Prometheus
from e2e.service import Service
from e2e.workloads import NAMESPACE, make_image
from framework.kubernetes import items, kubectl
from framework.network import free_port
from framework.process import cleanup, eventually
from framework.programs import build
from framework.zookeeper import connect

ADAPTER = "sigs.k8s.io/prometheus-adapter@v0.12.0"
# Clients per observer.
TARGET = 10
FEW = 8

KUSTOMIZATION = """
namespace: zoobridge
resources: [zoobridge/deploy/kustomize/default]
images: [{name: zoobridge, newName: registry.example/zoobridge, newTag: 0.8.0}]
components: [zoobridge/deploy/kustomize/members, zoobridge/deploy/kustomize/observers]
"""
# The adapter runs on this machine.
API = """
apiVersion: v1
kind: Service
metadata: {name: prometheus-adapter, namespace: default}
spec: {type: ExternalName, externalName: localhost}
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1beta1.custom.metrics.k8s.io}
spec:
  group: custom.metrics.k8s.io
  version: v1beta1
  groupPriorityMinimum: 100
  versionPriority: 100
  insecureSkipTLSVerify: true
  service: {name: prometheus-adapter, namespace: default, port: PORT}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: custom-metrics}
rules: [{apiGroups: [custom.metrics.k8s.io], resources: ["*"], verbs: [get, list]}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: custom-metrics}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: custom-metrics}
subjects: [{kind: ServiceAccount, name: horizontal-pod-autoscaler, namespace: kube-system}]
"""


def discover(directory, stopped):
    """Tells Prometheus the pods, with their labels: Debian's cannot ask Kubernetes."""
    while not stopped.wait(1):
        found = items("pods", NAMESPACE, "app")
        servers = [pod for pod in found if pod["metadata"]["labels"]["app"] != "zoobridge" and "podIP" in pod["status"]]
        targets = [
            {"targets": [f"{pod['status']['podIP']}:7000"], "labels": {"namespace": NAMESPACE, "pod": pod["metadata"]["name"]}}
            for pod in servers
        ]
        (directory / "new.json").write_text(json.dumps(targets))
        (directory / "new.json").replace(directory / "pods.json")


class Reader:
    """A client that reads all the time, at an observer."""

    def __init__(self, crowd):
        self.crowd, self.stopped = crowd, False
        self.client = connect(crowd.service.address, timeout=15)
        self.client.add_listener(self.listen)
        self.thread = threading.Thread(target=self.run)
        self.thread.start()

    def listen(self, state):
        self.crowd.reconnects += state == KazooState.SUSPENDED and not self.stopped
        if state == KazooState.LOST and not self.stopped:
            self.crowd.faults.append("a session has expired")

    def run(self):
        last = time.monotonic()
        while not self.stopped:
            try:
                self.client.get_children("/")
                last, gap = time.monotonic(), time.monotonic() - last
                self.crowd.longest_gap = max(self.crowd.longest_gap, gap)
            except KazooException:
                # The connection has ended; the next attempt finds another.
                pass
            time.sleep(0.2)

    def end(self):
        self.stopped = True
        self.thread.join()
        self.client.stop()
        self.client.close()


class Crowd:
    def __init__(self):
        self.readers: list[Reader] = []
        self.faults: list[str] = []
        self.reconnects, self.longest_gap = 0, 0.0
        self.service = Service(NAMESPACE, "zookeeper-observer", "client")

    def resize(self, count):
        while len(self.readers) < count:
            self.readers.append(Reader(self))
        while len(self.readers) > count:
            self.readers.pop(0).end()


@pytest.mark.long(name="kubernetes")
def test_observers_scale_with_clients(zoobridge, cluster, page, processes, tmp_path):
    make_image(cluster, zoobridge)
    # There is no package of the adapter.
    source = json.loads(build("go", "mod", "download", "-json", ADAPTER))["Dir"]
    build("go", "build", "-C", source, "-trimpath", "-o", tmp_path / "adapter", "./cmd/adapter")
    guide = page(pages.KUBERNETES)
    (guide.directory / "kustomization.yaml").write_text(KUSTOMIZATION)
    kubectl("apply", "-k", guide.directory)
    kubectl("rollout", "status", "statefulset/zookeeper-observer", "--timeout=5m", namespace=NAMESPACE)
    # The adapter's rule. test_install.py runs the page's commands.
    guide.run_block(*guide.blocks("Observers")[-1])
    target = [{"op": "replace", "path": "/spec/metrics/0/pods/target/averageValue", "value": str(TARGET)}]
    kubectl("patch", "hpa", "zookeeper-observer", "--type=json", "-p", json.dumps(target), namespace=NAMESPACE)
    stopped, port = threading.Event(), free_port()
    cleanup.callback(stopped.set)
    threading.Thread(target=discover, args=(tmp_path, stopped), daemon=True).start()
    prometheus = Prometheus(processes, file_sd_configs=[{"files": ["pods.json"], "refresh_interval": "1s"}])
    processes.start(
        *("adapter", tmp_path / "adapter", "--bind-address=127.0.0.1", f"--secure-port={port}"),
        *(f"--cert-dir={tmp_path}/certificates", f"--config={guide.directory}/rules.yaml"),
        *(f"--prometheus-url=http://{prometheus.address}", "--metrics-relist-interval=2s"),
        *(f"--{use}-kubeconfig={cluster}/admin.kubeconfig" for use in ("lister", "authentication", "authorization")),
    )
    kubectl("apply", "-f", "-", stdin=API.replace("PORT", str(port)))
    crowd = Crowd()
    cleanup.callback(crowd.resize, 0)
    # The last clients connect to new observers, and are still there when these are removed.
    for clients in (FEW, 45, 60, FEW):
        crowd.resize(clients)
        count = max(2, -(-clients // TARGET))
        eventually(f"{clients} clients have {count} observers", lambda: len(crowd.service.ready) == count)
    crowd.resize(0)
    assert not crowd.faults
    assert crowd.reconnects, "no client was connected to a removed observer"
    assert crowd.longest_gap < 10
