"""Replays what Argo Rollouts and Flagger have written, in place of those controllers, on the manual's installation.

Each recording is an application of its own, and all run at once. Real consumers call one of them. Its Rollout is deleted
during a release, and the leader is replaced, which the others meet wherever they are.
"""

import json
import math
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest
import yaml
from kazoo.client import KazooClient

from e2e import pages
from e2e.applications import NAMESPACE, ORDERS, Consumer, dubbo, has_failed
from e2e.prometheus import scrape
from e2e.rollouts import API_VERSIONS, HASH, LABEL, VMS, Json, Pods, Registry, Shares, apply, pod_template, request
from e2e.team import yaml_blocks
from e2e.test_traffic import CONSUMERS, NOTIFICATION_SECONDS, STAGING
from framework.kubernetes import items, kubectl
from framework.network import Network, listens
from framework.pages import Page
from framework.process import Processes, attempt, eventually, run
from framework.programs import TESTS, zoobridge

CALLED = "argo-later-release"
OTHERS = sorted(path.stem for path in (TESTS / "rollouts").glob("*.jsonl") if path.stem != CALLED)
# A longer one would only make the test wait.
WARM_UP_MS = 4_000
CALLS = 300
# In percentage points. It covers the rounding, and the cap beside VMs.
MAX_ERROR = 1.1
SLOW_SECONDS = 180


class Replay:
    def __init__(self, recording: str, application: str, client: KazooClient, pods: Pods) -> None:
        text = (TESTS / f"rollouts/{recording}.jsonl").read_text().replace("orders", application)
        self.lines: list[Json] = [json.loads(line) for line in text.splitlines()]
        self.application, self.pods = application, pods
        self.has_machines = "first-move" in recording
        for number in range(1, 7) if self.has_machines else ():
            pods.register("", application, f"192.0.2.{number}")
        self.registry = Registry(client, application, pods)
        # The highest percentage of each group by the last table, and how many states were checked.
        self.ceilings: Shares | None = None
        self.checked_states = 0
        service, _ = yaml.safe_load_all(yaml_blocks(pages.ROLLOUTS)[0])
        source = f"{'rollout' if recording.startswith('argo') else 'httproute'}/{application}"
        annotations = service["metadata"]["annotations"] | {"zoobridge.io/split": source}
        apply("Service", f"{application}-zk", service["spec"] | {"selector": {LABEL: f"{application}-zk"}}, annotations)

    def run(self, on_table: Callable[[Json], None] = lambda line: None) -> int:
        """Returns the number of tables that the registry has shown."""
        tables: list[Json] = []
        for line in self.lines:
            self.write(line)
            if line.get("weights") is not None and [line["weights"]] != tables[-1:]:
                tables.append(line["weights"])
                self.check(line)
                on_table(line)
        self.check_states(self.ceilings)
        return len(tables)

    def write(self, line: Json) -> None:
        kind, name, spec = line["object"]["kind"], line["object"]["metadata"]["name"], line["object"]["spec"]
        if kind == "Service":
            spec = spec | {"clusterIP": "None"}
        elif kind == "HTTPRoute":
            kubectl("rollout", "status", f"deployment/{self.application}-primary", namespace=NAMESPACE)
        elif "image" in line:
            spec = spec | {"template": pod_template(self.application, line["image"], spec["selector"]["matchLabels"])}
        applied = apply(kind, name, spec)
        if kind == "Rollout":
            status = line["object"]["status"]
            is_behind = status.get("observedGeneration") != str(line["object"]["metadata"]["generation"])
            status = status | {"observedGeneration": str(applied["metadata"]["generation"] - is_behind)}
            request("PUT", kind, f"{name}/status", applied | {"status": status})
        elif "image" in line:
            needed = min(line["object"]["status"]["readyReplicas"], spec["replicas"])
            ready = lambda: (request("GET", kind, name) or {}).get("status", {}).get("readyReplicas", 0)  # noqa: E731
            eventually(f"{needed} gates of {name} are open", lambda: ready() >= needed, SLOW_SECONDS)

    def check(self, line: Json) -> None:
        weights: Shares = line["weights"]
        # After the last step, the weight grows with the ready pods.
        status, steps = line["object"].get("status", {}), line["object"]["spec"].get("strategy", {}).get("canary", {}).get("steps")
        is_growing = len(weights) > 1 and steps is not None and status["currentStepIndex"] == len(steps)
        stable = next(iter(weights), "")

        def is_right(shares: Shares) -> bool:
            ready = self.pods.ready(self.application)
            called = {group for group in ready if weights.get(group) or not weights}
            if not called and not self.has_machines:
                return True
            is_close = all(abs(shares.get(group, 0) - weights[group]) < MAX_ERROR for group in called - {stable} if weights)
            return shares.keys() - {VMS} == called and is_close

        if not is_growing:
            both = lambda: (self.registry.states[-1], self.registry.by_application())  # noqa: E731
            eventually(f"{self.application} follows {weights}", lambda: all(map(is_right, both())), SLOW_SECONDS)
        ceilings = dict.fromkeys(weights, 100.0) if is_growing else weights | {stable: 100.0 * bool(weights.get(stable))}
        ceilings = ceilings if weights else None
        if ceilings and self.ceilings:
            self.check_states(
                {group: max(ceilings.get(group, 0), self.ceilings.get(group, 0)) for group in ceilings | self.ceilings}
            )
        else:
            self.check_states(None)
        self.ceilings = ceilings

    def check_states(self, ceilings: Shares | None) -> None:
        """No state since the last call lacks a provider, or gives a group more than this."""
        states = self.registry.states[: len(self.registry.states)]
        for index in range(self.checked_states, len(states)):
            assert states[index] or not any(states[:index]), f"{self.application} has lost all providers"
            for group, share in states[index].items():
                limit = ceilings.get(group, 0) if ceilings and group != VMS else 100
                assert limit and share < limit + MAX_ERROR, f"{self.application}: {states[index]} exceeds {ceilings}"
        self.checked_states = len(states)


def define_resources() -> None:
    for kind in ("Rollout", "HTTPRoute"):
        group, version = API_VERSIONS[kind].split("/")
        schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
        versions = [{"name": version, "served": True, "storage": True, "subresources": {"status": {}}, "schema": schema}]
        names = {"kind": kind, "plural": f"{kind.lower()}s"}
        name = f"{names['plural']}.{group}"
        definition = {
            "apiVersion": "apiextensions.k8s.io/v1",
            "kind": "CustomResourceDefinition",
            "metadata": {"name": name, "annotations": {"api-approved.kubernetes.io": "unapproved, for tests"}},
            "spec": {"group": group, "scope": "Namespaced", "names": names, "versions": versions},
        }
        kubectl("apply", "-f", "-", stdin=json.dumps(definition))
        kubectl("wait", "--for=condition=Established", f"crd/{name}")


def warnings(service: str = "") -> list[tuple[str, str]]:
    events = [one for one in items("events", NAMESPACE) if one["reportingComponent"].startswith("zoobridge")]
    own = [one for one in events if one["involvedObject"]["name"].startswith(service) and one["type"] == "Warning"]
    return [(one["involvedObject"]["name"], one["message"]) for one in own]


def reported_shares() -> dict[str, Shares]:
    """The gauge of `orders`, by the replica that has it."""
    found: dict[str, Shares] = {}
    for pod in items("pods", "zoobridge", "app.kubernetes.io/component=bridge"):
        for line in scrape(9464, pod["status"]["podIP"]) if "podIP" in pod["status"] else []:
            if line.startswith("zoobridge_split_share_ratio") and '"orders-zk"' in line:
                group = line.split('group="')[1].split('"')[0]
                found.setdefault(pod["metadata"]["name"], {})[group] = round(100 * float(line.split()[-1]))
    return found


def start_providers(network: Network, processes: Processes, images: list[str]) -> dict[str, str]:
    providers = {image: f"10.244.200.{number}" for number, image in enumerate(images, 1)}
    for address in providers.values():
        network.add_machine(address, f"{address}/16", "zb-pods")
        key, home = f"{ORDERS}?warmup={WARM_UP_MS}", processes.directory / address
        command = dubbo("dubbo3", "orders", STAGING, provide=[key], address=address, home=home)
        processes.start(address, "ip", "netns", "exec", address, *command)
    for address in providers.values():
        processes.wait(address, "the provider has started", lambda address=address: listens(8080, address))
    return providers


def sample(consumer: Consumer, expected: dict[str, float]) -> dict[str, float]:
    """The percentage of each provider, once it is within four standard deviations. 0 and 100 % are exact."""
    for _ in range(4):
        time.sleep(NOTIFICATION_SECONDS)
        answers = consumer.call(ORDERS, "repeat", CALLS).split("\t")
        assert not list(filter(has_failed, answers))[:1], consumer.name
        shares = {provider: 100 * answers.count(provider) / CALLS for provider in expected}
        if all(abs(shares[one] - share) <= 4 * math.sqrt(share * (100 - share) / CALLS) for one, share in expected.items()):
            return shares
    raise AssertionError(f"{consumer.name} sends {shares} instead of {expected}")


@pytest.mark.long(name="rollouts")
def test_calls_follow_each_recorded_weight(
    manual: Page, own_zookeeper: KazooClient, network: Network, processes: Processes
) -> None:
    kubectl("create", "namespace", NAMESPACE)
    pods = Pods(own_zookeeper, {})
    orders = Replay(CALLED, "orders", own_zookeeper, pods)
    revisions = [line for line in orders.lines if "image" in line]
    images = {line["object"]["spec"]["selector"]["matchLabels"][HASH]: line["image"] for line in revisions}
    pods.providers = start_providers(network, processes, sorted(set(images.values())))
    consumers: list[Consumer] = []
    disturbances = []

    def lose_rollout_and_leader(line: Json) -> None:
        request("DELETE", "Rollout", "orders")
        eventually("the Service is warned", lambda: "rollout/orders does not exist" in str(warnings("orders-zk")))
        (leader,) = reported_shares()
        kubectl("delete", "pod", leader, "--wait=false", namespace="zoobridge")
        eventually(
            "the next leader has the last table",
            lambda: line["weights"] in [v for k, v in reported_shares().items() if k != leader],
        )

    def check_calls(line: Json) -> None:
        weights = line["weights"]
        if 10 in weights.values() and not disturbances:
            lose_rollout_and_leader(line)
            disturbances.append(weights)
        expected = {pods.providers[image]: weights.get(group, 0) for group, image in images.items()}
        with ThreadPoolExecutor() as threads:
            print(weights, list(threads.map(lambda consumer: sample(consumer, expected), consumers)), flush=True)
        for consumer in consumers:
            consumer.check()
        if 50 in weights.values():
            assert weights in reported_shares().values()
            condition = '{.status.conditions[?(@.type=="zoobridge.io/Split")].reason}'
            kubectl("wait", "service/orders-zk", f"--for=jsonpath={condition}=Applied50", namespace=NAMESPACE)
            environment = {"env": manual.environment, "cwd": manual.directory}
            assert run(zoobridge(), "explain", "shop/orders-zk", **environment).count(", for a weight of 50") == 4
            verified = attempt(zoobridge(), "verify", "shop/orders-zk", **environment)
            assert (verified.returncode, ": 50 % on 4 pods" in verified.stdout) == (0, True), verified

    with pods.registering():
        # Before the CRDs exist, the first pods serve, since the name has no other provider.
        first = next(line for line in revisions if line["object"]["status"]["readyReplicas"] == 4)
        orders.write(first)
        eventually("the Service is warned", lambda: "install its CRD" in str(warnings("orders-zk")))
        define_resources()
        orders.lines = [line for index, line in enumerate(orders.lines) if "image" not in line or index > orders.lines.index(first)]
        for name in ("2.7", "3.3-interface", "3.3-application"):
            module, *properties = CONSUMERS[name]
            settings = ("-Ddubbo.consumer.retries=0", "-Ddubbo.consumer.timeout=30000", *properties)
            consumers.append(Consumer(processes, module, [ORDERS], *settings, name=name))
            consumers[-1].require(ORDERS)
        others = [Replay(name, name, own_zookeeper, pods) for name in OTHERS]
        with ThreadPoolExecutor(len(others)) as threads:
            running = [threads.submit(replay.run) for replay in others]
            tables = [orders.run(check_calls), *(one.result() for one in running)]
    print("tables:", dict(zip([CALLED, *OTHERS], tables)), "warnings:", *warnings(), sep="\n")
    assert disturbances and sum(tables) > 60
    # A source may not exist yet, and two Rollouts have no routing.
    expected = ("install its CRD", "does not exist in this namespace", "no-routing removes stable", "two-services removes stable")
    assert [warning for warning in warnings() if not any(part in warning[1] for part in expected)] == []
