"""A real API server accepts the patch of `adopt` for each kind of workload, with the same result."""

import json
from urllib.parse import quote

import pytest

from framework.kubernetes import items, kubectl
from framework.process import eventually, run
from framework.zookeeper import connect

pytestmark = pytest.mark.long(name="exports")

ROLLOUTS = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: rollouts.argoproj.io}
spec:
  group: argoproj.io
  scope: Namespaced
  names: {kind: Rollout, plural: rollouts}
  versions:
    - {name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
"""
VARIABLES = [{"name": "ZK", "value": "zk:2181"}, {"name": "JAVA_OPTS", "value": "-Ddubbo.registry.address=zookeeper://$(ZK)"}]
CONTAINERS = [
    {"name": "logs", "image": "logs"},
    {"name": "app", "image": "app", "ports": [{"containerPort": 20880}], "env": VARIABLES},
]


def workload(kind, name, labels, **spec):
    if "workloadRef" not in spec:
        spec["template"] = {"metadata": {"labels": labels}, "spec": {"containers": CONTAINERS}}
    version = "argoproj.io/v1alpha1" if kind == "Rollout" else "apps/v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": {"selector": {"matchLabels": labels}, **spec}}


def test_each_kind_of_workload_is_patched(cluster, server, zoobridge, tmp_path):
    kubectl("create", "-f", "-", stdin=ROLLOUTS)
    kubectl("wait", "--for=condition=Established", "crd/rollouts.argoproj.io")
    kinds = {"ledger": "StatefulSet", "agent": "DaemonSet", "cart": "Rollout", "pay": "Deployment"}
    objects = [workload(kind, name, {"app": name}, **({"replicas": 0} if name == "pay" else {})) for name, kind in kinds.items()]
    objects.append(workload("Rollout", "pay", {"app": "pay"}, workloadRef={"kind": "Deployment", "name": "pay"}))
    # As the controller of Argo Rollouts creates them.
    objects += [
        workload("ReplicaSet", f"{name}-5d4f", {"of": name, "rollouts-pod-template-hash": "5d4f"}) for name in ("cart", "pay")
    ]
    kubectl("create", "-f", "-", stdin="\n".join(map(json.dumps, objects)))

    def addresses():
        pods = (pod for pod in items("pods", "default") if "podIP" in pod["status"])
        found = {pod["metadata"]["name"].split("-")[0]: pod["status"]["podIP"] for pod in pods}
        return found if found.keys() == kinds.keys() else None

    client = connect(server.address)
    for name, address in eventually("each workload has a pod", addresses).items():
        url = quote(f"dubbo://{address}:20880/{name}.Api?application={name}", safe="")
        client.create(f"/dubbo/{name}.Api/providers/{url}", ephemeral=True, makepath=True)
    config = tmp_path / "zoobridge.yaml"
    config.write_text(
        f"cluster: test\nzookeeper: {{connect: '{server.address}'}}\npaths: {{staging: /staging}}\nreadinessGates: true\nrules: []"
    )
    kubectl("apply", "-f", "-", stdin=run(zoobridge, "adopt", "--config", config))
    selectors = {service["metadata"]["name"]: service["spec"].get("selector") for service in items("services", "default")}

    for name, kind in kinds.items():
        patch = run(zoobridge, "adopt", "--patch", name, "--config", config)
        patch_type = "json" if kind == "Rollout" else "strategic"
        template = json.loads(kubectl("patch", kind, name, "--type", patch_type, "--patch", patch, "--output=json"))["spec"][
            "template"
        ]
        assert selectors[f"{name}-zk"] == {"zoobridge.io/service": f"{name}-zk"}
        assert template["metadata"]["labels"] == {"app": name, **selectors[f"{name}-zk"]}
        assert template["metadata"]["annotations"] == {"zoobridge.io/strict": "true"}
        assert template["spec"]["readinessGates"] == [{"conditionType": "zoobridge.io/registered"}]
        logs, app = template["spec"]["containers"]
        assert ("lifecycle" in logs, "lifecycle" in app, app["image"]) == (False, True, "app")
        # A reference works only after its variable.
        reference, options = app["env"]
        assert reference == VARIABLES[0] and "|zookeeper://$(ZK)?group=staging/dubbo&" in options["value"]
