"""Applications whose releases a rollout controller steers, on the real control plane.

Their pods run no program, so `Pods` registers them. The pods of one image may share a real provider, which then has all
their addresses and answers with its own.
"""

import collections
import contextlib
import json
import os
import threading
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from kazoo.client import KazooClient
from kazoo.exceptions import NoNodeError

from e2e.applications import NAMESPACE
from e2e.team import GATE
from framework.kubernetes import credentials, items
from framework.network import ip
from framework.process import TIMEOUT, eventually

HASH = "rollouts-pod-template-hash"
LABEL = "zoobridge.io/service"
# The image of pods that provide nothing.
PLACEHOLDER = "pause:3"
VMS = "VMs"
API_VERSIONS = {
    "Service": "v1",
    "ReplicaSet": "apps/v1",
    "Deployment": "apps/v1",
    "Rollout": "argoproj.io/v1alpha1",
    "HTTPRoute": "gateway.networking.k8s.io/v1",
}

Json = dict[str, Any]
# The percentage of the calls that each group with a znode gets.
Shares = dict[str, float]


def request(method: str, kind: str, name: str = "", body: Json | None = None) -> Json | None:
    """A request about an object of the namespace. It returns nothing if there is no such object."""
    server, context = credentials(os.environ["KUBECONFIG"])
    root = "api" if kind == "Service" else "apis"
    url = f"{server}/{root}/{API_VERSIONS[kind]}/namespaces/{NAMESPACE}/{kind.lower()}s/{name}".rstrip("/")
    headers = {"Content-Type": "application/merge-patch+json" if method == "PATCH" else "application/json"}
    data = json.dumps(body).encode() if body else None
    try:
        with urllib.request.urlopen(
            urllib.request.Request(url, data, headers, method=method), None, TIMEOUT, context=context
        ) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        assert error.code == 404, error.read()
        return None


def apply(kind: str, name: str, spec: Json, annotations: Json | None = None) -> Json:
    whole = {"apiVersion": API_VERSIONS[kind], "kind": kind, "metadata": {"name": name, "annotations": annotations}, "spec": spec}
    applied = request("PATCH", kind, name, whole) or request("POST", kind, body=whole)
    assert applied, f"the cluster has no {kind}"
    return applied


def pod_template(application: str, image: str, labels: Json) -> Json:
    """That of the tutorial, whose pods serve for 10 s after their deletion."""
    spec: Json = {"containers": [{"name": "app", "image": image}]}
    if image == PLACEHOLDER:
        return {"metadata": {"labels": labels}, "spec": spec}
    metadata = {"labels": labels | {LABEL: f"{application}-zk"}, "annotations": {"controlplane.test/terminate-after": "10s"}}
    return {"metadata": metadata, "spec": spec | {"readinessGates": [{"conditionType": GATE}]}}


def interface_of(application: str) -> str:
    return "com.acme.OrderService" if application == "orders" else f"com.acme.{application}"


def registration(application: str, address: str) -> tuple[str, bytes]:
    """The encoded URL and the instance of a provider."""
    interface = interface_of(application)
    # Beside stable pods that are warming up, a small step would wait for minutes.
    query = f"application={application}&interface={interface}&release=3.3.6&side=provider&warmup=0"
    url = f"dubbo://{address}:20880/{interface}?{query}"
    metadata = {"dubbo.metadata.revision": "1f", "dubbo.endpoints": '[{"port":20880,"protocol":"dubbo"}]'}
    payload = {"@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance", "metadata": metadata}
    instance = {"name": application, "id": f"{address}:20880", "address": address, "port": 20880, "payload": payload}
    return urllib.parse.quote_plus(url), json.dumps(instance).encode()


class Pods:
    """Registers each pod below the staging root for as long as it exists. `providers` has the address of each image's provider."""

    def __init__(self, client: KazooClient, providers: dict[str, str]) -> None:
        self.client, self.providers = client, providers
        self.current: list[Json] = []
        # The group of each address that a pod has had.
        self.groups: dict[str, str] = {}
        self.znodes: dict[str, list[str]] = {}

    @contextlib.contextmanager
    def registering(self) -> Iterator[None]:
        ended = threading.Event()

        def follow() -> None:
            while not ended.wait(0.5):
                self.update()

        with ThreadPoolExecutor() as threads:
            following = threads.submit(follow)
            try:
                yield
            finally:
                ended.set()
                following.result()

    def update(self) -> None:
        self.current = [pod for pod in items("pods", NAMESPACE, LABEL) if "podIP" in pod["status"]]
        by_address = {pod["status"]["podIP"]: pod for pod in self.current}
        for address in self.znodes.keys() - by_address.keys():
            for path in self.znodes.pop(address):
                self.client.delete(path)
        for address in by_address.keys() - self.znodes.keys():
            labels = by_address[address]["metadata"]["labels"]
            self.groups[address] = labels.get(HASH) or labels["app"]
            provider = self.providers.get(by_address[address]["spec"]["containers"][0]["image"])
            self.znodes[address] = self.register("/staging", labels[LABEL].removesuffix("-zk"), address, provider)

    def register(self, root: str, application: str, address: str, provider: str | None = None) -> list[str]:
        """With a provider, it copies what that has registered, and gives it the address."""
        directory = f"{root}/dubbo/{interface_of(application)}/providers"
        # Dubbo puts its instances below the group of a registry address.
        instances = f"{root}/dubbo/{application}" if root else f"/services/{application}"
        url, instance = registration(application, address)
        if provider:
            ip(f"-n {provider} address add {address}/16 dev eth0")
            (url,) = [name.replace(provider, address) for name in self.client.get_children(directory) if f"{provider}%3A" in name]
            # Dubbo registers it only after the URLs.
            own = f"{instances}/{provider}:20880"
            eventually(f"{own} exists", lambda: self.client.exists(own))
            instance = self.client.get(own)[0].replace(provider.encode(), address.encode())
        znodes = ((f"{directory}/{url}", b""), (f"{instances}/{address}:20880", instance))
        return [self.client.create(path, data, ephemeral=True, makepath=True) for path, data in znodes]

    def ready(self, application: str) -> collections.Counter[str]:
        """The number of ready pods in each group."""

        def is_ready(pod: Json) -> bool:
            is_up = any((one["type"], one["status"]) == ("Ready", "True") for one in pod["status"].get("conditions", []))
            return is_up and "deletionTimestamp" not in pod["metadata"]

        own = [pod for pod in self.current if pod["metadata"]["labels"][LABEL] == f"{application}-zk"]
        return collections.Counter(self.groups.get(pod["status"]["podIP"], "") for pod in own if is_ready(pod))


class Registry:
    """Reads one application as its consumers do. `states` has each list of URLs that a watch has shown."""

    def __init__(self, client: KazooClient, application: str, pods: Pods) -> None:
        self.client, self.pods = client, pods
        self.instances = f"/services/{application}"
        self.states: list[Shares] = []
        directory = f"/dubbo/{interface_of(application)}/providers"
        client.ensure_path(directory)
        client.ensure_path(self.instances)
        client.ChildrenWatch(directory, self.changed)

    def changed(self, names: list[str]) -> None:
        urls = [urllib.parse.urlsplit(urllib.parse.unquote_plus(name)) for name in names]
        self.states.append(self.shares([(str(url.hostname), dict(urllib.parse.parse_qsl(url.query))) for url in urls]))

    def by_application(self) -> Shares:
        providers = []
        for name in self.client.get_children(self.instances):
            with contextlib.suppress(NoNodeError):
                instance = json.loads(self.client.get(f"{self.instances}/{name}")[0])
                providers.append((instance["address"], instance["payload"]["metadata"]))
        return self.shares(providers)

    def shares(self, providers: list[tuple[str, Json]]) -> Shares:
        weights: collections.Counter[str] = collections.Counter()
        for address, parameters in providers:
            weights[self.pods.groups.get(address, VMS)] += int(parameters.get("weight", 100))
        return {group: 100 * weight / max(weights.total(), 1) for group, weight in weights.items()}
