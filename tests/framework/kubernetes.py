"""Kubernetes APIs: the real control plane of KUBECONFIG, and the stand-in (kube-dev)."""

import json
import os
import re
import ssl
import urllib.request
from pathlib import Path
from typing import Any

import yaml

from framework.process import TIMEOUT, Processes, attempt, run
from framework.programs import example, kubernetes_program

# Addresses for the endpoints of the stand-in API.
PODS = [f"10.244.0.{last}" for last in range(1, 7)]
API_GROUPS = {"endpointslices": "apis/discovery.k8s.io/v1", "leases": "apis/coordination.k8s.io/v1"}
# The components of deploy/kustomize that the release under test needs.
RELEASE_COMPONENTS = ["old-kubernetes"] if os.environ.get("KUBERNETES_VERSION", "1.27") < "1.27" else []


def kubectl(*arguments: object, namespace: str = "", stdin: str | None = None) -> str:
    return run(kubernetes_program("kubectl"), *([f"--namespace={namespace}"] if namespace else []), *arguments, stdin=stdin)


def can_i(account: str, namespace: str, *request: str) -> bool:
    """Whether RBAC allows a ServiceAccount of the namespace this request."""
    subject = f"--as=system:serviceaccount:{namespace}:{account}"
    done = attempt(kubernetes_program("kubectl"), "--namespace", namespace, "auth", "can-i", subject, *request)
    assert done.stdout in ("yes\n", "no\n"), done
    return done.stdout == "yes\n"


def credentials(kubeconfig: str) -> tuple[str, ssl.SSLContext]:
    config = yaml.safe_load(Path(kubeconfig).read_text())
    cluster, user = config["clusters"][0]["cluster"], config["users"][0]["user"]
    context = ssl.create_default_context(cafile=cluster["certificate-authority"])
    context.load_cert_chain(user["client-certificate"], user["client-key"])
    return cluster["server"], context


def items(resource: str, namespace: str = "", selector: str = "") -> list[Any]:
    """Lists objects of the control plane. Tests poll with this, because each run of kubectl costs 0.1 s of CPU time."""
    server, context = credentials(os.environ["KUBECONFIG"])
    scope = f"namespaces/{namespace}/" if namespace else ""
    url = f"{server}/{API_GROUPS.get(resource, 'api/v1')}/{scope}{resource}?labelSelector={selector}"
    with urllib.request.urlopen(url, timeout=TIMEOUT, context=context) as response:
        return json.load(response)["items"]


def ready_set(namespace: str, service: str, port: str | None = None) -> set[str]:
    """HOST:PORT of the ready endpoints in all EndpointSlices of a Service, for the port of this name or for all ports."""
    return {
        f"{endpoint['addresses'][0]}:{one['port']}"
        for item in items("endpointslices", namespace, f"kubernetes.io/service-name={service}")
        for one in item.get("ports") or []
        for endpoint in item.get("endpoints") or []
        if port in (None, one.get("name") or "") and endpoint["conditions"].get("ready", True)
    }


class StandInApi:
    """kube-dev with one Service, whose EndpointSlice the test writes."""

    namespace, name = "default", "orders"
    # The EndpointSlices of other managers need a grant in the bridge's rules.
    manager = "endpointslice-controller.k8s.io"

    def __init__(self, processes: Processes) -> None:
        processes.start("api", example("plane"), processes.directory)
        self.url = processes.wait("api", "kube-dev listens", lambda: re.match(r"(\S+)\n", processes.log("api")))[1]
        self.kubeconfig = processes.directory / "kubeconfig"

    def service(self, annotations: dict[str, str], **spec: object) -> None:
        metadata = {"name": self.name, "annotations": {f"zoobridge.io/{name}": value for name, value in annotations.items()}}
        spec = {"selector": {"app": "orders"}, "ports": [{"name": "http", "port": 8080}, {"name": "dubbo", "port": 20880}], **spec}
        self.apply(f"api/v1/namespaces/{self.namespace}/services/{self.name}", "v1", "Service", metadata, spec=spec)

    def ready(self, pods: list[str], names_pods: bool = False, uids: dict[str, str] | None = None) -> None:
        labels = {"kubernetes.io/service-name": self.name, "endpointslice.kubernetes.io/managed-by": self.manager}
        metadata = {"name": f"{self.name}-1", "labels": labels}
        endpoints = [{"addresses": [pod], "conditions": {"ready": True}} for pod in pods]
        if names_pods:
            for pod, endpoint in zip(pods, endpoints):
                uid = uids[pod] if uids else pod
                endpoint["targetRef"] = {"kind": "Pod", "namespace": self.namespace, "name": f"pod-{pod}", "uid": uid}
        ports = [{"name": "http", "port": 8080, "protocol": "TCP"}, {"name": "dubbo", "port": 20880, "protocol": "TCP"}]
        path = f"apis/discovery.k8s.io/v1/namespaces/{self.namespace}/endpointslices/{self.name}-1"
        self.apply(path, "discovery.k8s.io/v1", "EndpointSlice", metadata, addressType="IPv4", endpoints=endpoints, ports=ports)

    def apply(self, path: str, version: str, kind: str, metadata: object, **fields: object) -> None:
        body = json.dumps({"apiVersion": version, "kind": kind, "metadata": metadata, **fields}).encode()
        self.request("PATCH", f"{path}?fieldManager=tests&force=true", body)

    def request(self, method: str, path: str, body: bytes | None = None) -> Any:
        headers = {"Content-Type": "application/apply-patch+yaml" if method == "PATCH" else "application/json"} if body else {}
        with urllib.request.urlopen(
            urllib.request.Request(f"{self.url}/{path}", body, headers, method=method), timeout=30
        ) as response:
            return json.load(response)
