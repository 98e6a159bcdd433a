"""Helm and kubectl manage ConfigMaps that the bridge writes too, on a real control plane."""

import json
import signal

import pytest

from e2e.chart import helm
from framework.installation import Installation
from framework.process import Processes, eventually
from framework.zookeeper import connect

NAMES = ["helm", "kubectl"]


def manifest(name: str) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}, "data": {"timeout": "1000"}})


class Tools(Installation):
    """A ConfigMap of each tool, bound in both directions."""

    def __init__(self, processes: Processes, zookeeper: str) -> None:
        super().__init__(processes, zookeeper, "bindings")
        (self.directory / "digest").write_text("bridge:secret\n")
        bindings = [
            {"name": name, "namespace": self.namespace, "configMap": name, "path": f"/rules/{name}", "direction": "both"}
            for name in NAMES
        ]
        self.configure(
            "{formats: [], bindings: {paths: [/rules]}}",
            zookeeper=f"sessionTimeout: 20s, digestFile: {self.directory}/digest",
            more=f"bindings: {json.dumps(bindings)}",
        )
        names = [{"op": "replace", "path": "/rules/0/resourceNames", "value": NAMES}]
        self.kubectl("patch", "role", "zoobridge-bindings", "--type=json", "-p", json.dumps(names))
        self.chart = self.directory / "app"
        (self.chart / "templates").mkdir(parents=True)
        (self.chart / "Chart.yaml").write_text("{apiVersion: v2, name: app, version: 1.0.0}")
        (self.chart / "templates/map.yaml").write_text(f"---\n{manifest('helm')}")
        self.kazoo = connect(zookeeper)

    def helm(self, *arguments: object) -> None:
        helm(*arguments, namespace=self.namespace)

    def apply(self) -> None:
        self.kubectl("apply", "--server-side", "-f", "-", stdin=manifest("kubectl"))

    def has(self, name: str, value: str) -> None:
        """Waits until both sides have the value, and the bridge does not own it."""

        def is_synced() -> bool:
            found = self.kubectl("get", "configmap", name, "--ignore-not-found", "--show-managed-fields", "-o", "json")
            if not found or not self.kazoo.exists(path := f"/rules/{name}/timeout"):
                return False
            config_map = json.loads(found)
            owners = [it["manager"] for it in config_map["metadata"]["managedFields"] if "f:data" in it["fieldsV1"]]
            return "zoobridge" not in owners and config_map["data"]["timeout"] == self.kazoo.get(path)[0].decode() == value

        eventually(f"both sides of {name} have {value}", is_synced, 90)

    def change(self, name: str, value: str) -> None:
        self.kazoo.set(f"/rules/{name}/timeout", value.encode())
        self.has(name, value)


@pytest.mark.long(name="bindings")
@pytest.mark.parametrize("server", ["ours"], indirect=True)
def test_helm_and_kubectl_keep_working_after_writes_of_the_bridge(cluster, processes, server):
    tools = Tools(processes, server.address)
    tools.helm("install", "app", tools.chart)
    tools.apply()
    tools.start_bridge()
    for name in NAMES:
        tools.has(name, "1000")
        tools.event("Synced", name)
        tools.change(name, "5000")
        assert [event["series"]["count"] for event in tools.event("Synced", name, times=2)] == [2]
    assert "are in sync" in tools.kubectl("describe", "configmap", "helm")

    tools.helm("upgrade", "app", tools.chart)
    tools.apply()
    for name in NAMES:
        tools.has(name, "1000")
        tools.event("ChangeUndone", name, "has undone the last change in /rules/")

    tools.change("helm", "7000")
    tools.processes.end(tools.leader(), signal.SIGKILL)
    tools.helm("uninstall", "app")
    tools.start_bridge()
    tools.has("helm", "7000")
    tools.helm("install", "app", tools.chart)
    tools.has("helm", "1000")
    tools.event("ChangeUndone", "helm", times=2)
    tools.end_bridges()
