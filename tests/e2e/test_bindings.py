"""Configuration that is bound to ConfigMaps, on a real control plane.

Two replicas of the bridge run under the ServiceAccount of deploy/kustomize/bridge with component bindings. What `kubectl`
applies must reach a running Dubbo consumer, a Spring Boot application and kazoo's DataWatch. Then both sides change
after leaders were killed, with each value of `wins`: no edit may be replaced without an Event, both sides must agree, and
after that nothing may be written.
"""

import json
import re
import signal
import time

import pytest
from kazoo.exceptions import NoAuthError, NoNodeError

from framework.installation import Installation
from framework.kubernetes import can_i
from framework.process import eventually
from framework.programs import java
from framework.zookeeper import connect

# With ports of their own: on loopback Dubbo listens at every address.
PROVIDERS = {"127.0.0.2": 20880, "127.0.0.3": 20890}
# The consumer's application is called shop.
ROUTER = """configVersion: v3.0
scope: application
key: shop
enabled: true
force: true
runtime: true
conditions:
  - "=> host != 127.0.0.3"
"""
WINS = ["kubernetes", "zookeeper", "nobody"]
ROUNDS = 4
QUIET_SECONDS = 5


class Bindings(Installation):
    def __init__(self, processes, server):
        super().__init__(processes, server.address, "bindings")
        (self.directory / "digest").write_text("bridge:secret\n")
        bindings = [
            f"{{name: dubbo, configMap: dubbo, path: /dubbo/config/dubbo, direction: both, namespace: {self.namespace}}}",
            f"{{name: orders, configMap: orders, path: /config/orders, form: properties, direction: to-zookeeper,"
            f" namespace: {self.namespace}}}",
            *(
                f"{{name: {wins}, configMap: {wins}, path: /both/{wins}, direction: both, wins: {wins},"
                f" namespace: {self.namespace}}}"
                for wins in WINS
            ),
        ]
        self.configure(
            f"{{namespaces: [{self.namespace}], formats: [], bindings: {{paths: [/]}}}}",
            zookeeper=f"sessionTimeout: 20s, digestFile: {self.directory}/digest",
            more=f"bindings: [{', '.join(bindings)}]",
        )
        self.kazoo = connect(server.address)
        for provider, port in PROVIDERS.items():
            words = ("Provider", str(port), str(port + 1), provider)
            self.processes.start(f"provider-{provider}", *java("dubbo3", *words, home=self.directory / provider))
            url = f"dubbo://{provider}:{port}/com.acme.OrderService?interface=com.acme.OrderService&version=1.0.0&side=provider"
            name = "".join(c if re.match(r"[\w.*-]", c) else f"%{ord(c):02X}" for c in url)
            self.kazoo.create(f"/dubbo/com.acme.OrderService/providers/{name}", makepath=True)
        names = [{"op": "replace", "path": "/rules/0/resourceNames", "value": ["dubbo", "orders", *WINS]}]
        self.kubectl("patch", "role", "zoobridge-bindings", "--type=json", "-p", json.dumps(names))
        self.start_bridge(2)
        self.leader()

    def apply(self, name, data):
        metadata = {"name": name}
        self.kubectl(
            "apply", "-f", "-", stdin=json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
        )

    def data(self, name):
        return json.loads(self.kubectl("get", "configmap", name, "-o", "json")).get("data") or {}

    def znodes(self, path):
        found = {}
        for name in self.kazoo.get_children(path):
            try:
                found[name] = self.kazoo.get(f"{path}/{name}")[0].decode()
            except NoNodeError:
                pass
        return found

    def readers(self):
        seen = []
        self.apply("orders", {"orders.limit": "20"})
        eventually("the znode", lambda: self.kazoo.exists("/config/orders/orders.limit"))
        self.kazoo.DataWatch("/config/orders/orders.limit", lambda data, stat: seen.append(data and data.decode()))
        spring = java("spring-config", "Configured", self.zookeeper, "orders", "orders.limit", home=self.directory / "spring")
        self.processes.start("spring", *spring)
        self.processes.start("dubbo", *java("dubbo3", "Consumer", "20", self.zookeeper, home=self.directory / "consumer"))

        def limit(value):
            lines = [line for line in self.processes.log("spring").splitlines() if line.startswith("orders.limit is ")]
            return lines[-1:] == [f"orders.limit is {value}"]

        def calls(providers):
            lines = [line for line in self.processes.log("dubbo").splitlines() if line.startswith("calls ")]
            return lines and set(re.findall(r"127\.0\.0\.\d", lines[-1])) == set(providers)

        eventually("Spring reads the first value", lambda: limit(20), 120)
        eventually("Dubbo calls both providers", lambda: calls(PROVIDERS), 120)
        for value in ("50", "80"):
            self.apply("orders", {"orders.limit": value})
            eventually(f"Spring reads {value}", lambda: limit(value))
        assert seen == ["20", "50", "80"], seen
        self.apply("dubbo", {"shop.condition-router": ROUTER})
        eventually("Dubbo calls one provider", lambda: calls(["127.0.0.2"]))
        self.apply("dubbo", {})
        eventually("Dubbo calls both again", lambda: calls(PROVIDERS))

    def refusal(self):
        """What Kubernetes refuses is not recorded as agreed, and the binding goes on when it no longer does."""
        self.apply("zookeeper", {"a": "1"})
        eventually("it is agreed", lambda: self.kazoo.exists("/both/zookeeper/a"))
        self.kubectl("patch", "configmap", "zookeeper", "--type=merge", "-p", '{"immutable": true}')
        self.kazoo.set("/both/zookeeper/a", b"2")
        eventually("an Event Rejected", lambda: "Rejected" in self.kubectl("get", "events", "-o", "jsonpath={.items[*].reason}"))
        self.kubectl("delete", "configmap", "zookeeper")
        eventually("the ConfigMap is made again", lambda: self.maps().get("zookeeper") == {"a": "2"})

    def late_event(self):
        """The Event about a replaced change comes even if Kubernetes refuses it at first."""

        def allow(verbs):
            rules = json.loads(self.kubectl("get", "clusterrole", "zoobridge", "-o=json"))["rules"]
            index = [rule["resources"] for rule in rules].index(["events"])
            patch = [{"op": "replace", "path": f"/rules/{index}/verbs", "value": verbs}]
            self.kubectl("patch", "clusterrole", "zoobridge", "--type=json", "-p", json.dumps(patch))

        allow(["get"])
        eventually("Events are forbidden", lambda: not can_i("zoobridge", self.namespace, "create", "events.events.k8s.io"))
        self.kazoo.set("/config/orders/orders.limit", b"by hand")
        eventually("the Event is refused", lambda: "cannot write an Event" in self.processes.log(self.leader()))
        allow(["create", "patch"])
        eventually("the Event", lambda: "key orders.limit" in self.kubectl("get", "events", "-o", "jsonpath={.items[*].message}"))

    def maps(self):
        found = self.items("configmaps")
        return {one["metadata"]["name"]: one.get("data") or {} for one in found}

    def edits(self):
        """Leaders are killed, and before another one takes over both sides change. Keys that one side alone changes must
        all arrive; of those that both change, the one that is replaced has an Event."""
        for wins in WINS:
            self.apply(wins, {"shared": "0", "k": "0", "z": "0"})
            eventually(f"{wins} is agreed", lambda: self.kazoo.exists(f"/both/{wins}/z"))
        for number in range(1, ROUNDS + 1):
            leader = self.leader()
            # On a busy machine, the standby would take over between the two changes.
            (standby,) = (self.processes.running[name] for name in self.bridges() if name != leader)
            standby.send_signal(signal.SIGSTOP)
            self.processes.end(leader, signal.SIGKILL)
            for wins in WINS:
                data = {"shared": f"kubernetes {number}", "k": str(number)}
                self.kubectl("patch", "configmap", wins, "--type=merge", "-p", json.dumps({"data": data}))
                self.kazoo.set(f"/both/{wins}/shared", f"zookeeper {number}".encode())
                self.kazoo.set(f"/both/{wins}/z", str(number).encode())
            standby.send_signal(signal.SIGCONT)
            self.start_bridge()
            self.leader()
            for wins in WINS:
                self.agree(wins, number)

    def agree(self, wins, number):
        expected = {
            "kubernetes": [f"kubernetes {number}"] * 2,
            "zookeeper": [f"zookeeper {number}"] * 2,
            "nobody": [f"kubernetes {number}", f"zookeeper {number}"],
        }[wins]

        def settled():
            both = self.data(wins), self.znodes(f"/both/{wins}")
            return [one.get("shared") for one in both] == expected and all(one["k"] == one["z"] == str(number) for one in both)

        eventually(f"{wins}: both sides have what they should in round {number}", settled, 60)
        reason = "Undecided" if wins == "nobody" else "ChangeReplaced"
        self.event(reason, wins, times=number)
        if wins == "nobody":
            self.kazoo.set(f"/both/{wins}/shared", expected[0].encode())

    def rest(self):
        def state():
            maps = self.items("configmaps")
            versions = {one["metadata"]["name"]: one["metadata"]["resourceVersion"] for one in maps}
            return versions, {path: self.tree(path) for path in ("/both", "/config", "/dubbo/config", "/zoobridge")}

        time.sleep(2)
        before = state()
        time.sleep(QUIET_SECONDS)
        assert state() == before, "something was written while nothing changed"

    def tree(self, path):
        """The last change of every znode that we may read."""
        found, paths = {}, [path]
        while paths:
            at = paths.pop()
            try:
                found[at] = self.kazoo.get(at)[1].mzxid
                paths += [f"{at}/{name}" for name in self.kazoo.get_children(at)]
            except NoAuthError, NoNodeError:
                pass
        # This container is empty, so the server deletes it at its next periodic check.
        found.pop("/dubbo/config/dubbo", None)
        return found


@pytest.mark.long(name="bindings")
@pytest.mark.parametrize("server", ["ours", "apache"], indirect=True)
def test_bindings_reach_applications_and_survive_failovers(cluster, processes, server):
    bindings = Bindings(processes, server)
    bindings.readers()
    bindings.refusal()
    bindings.late_event()
    bindings.edits()
    bindings.rest()
    bindings.end_bridges()
