"""What the example chart for applications renders, and what it refuses."""

import shutil

import pytest
import yaml

from e2e import pages
from e2e.chart import helm, try_helm
from e2e.team import APPLICATION_CHART, GATE, before_the_move, yaml_blocks
from framework.pages import merged

ORDERS = {
    "image": "registry.example/orders:1",
    "readinessProbe": {"tcpSocket": {"port": 8080}},
    "env": [{"name": "JAVA_TOOL_OPTIONS", "value": "-Xss512k"}],
    "zoobridge": {
        "enabled": True,
        "formats": ["dubbo", "dubbo3"],
        "dubbo": {"address": "zookeeper://zookeeper.example:2181", "version": "3.3"},
    },
}
STOCK = {
    "image": "registry.example/stock:1",
    "readinessProbe": {"httpGet": {"path": "/actuator/health", "port": 8080}, "timeoutSeconds": 5},
    "zoobridge": {"enabled": True, "formats": ["spring"], "spring": {"name": "stock", "port": 8080, "metadata": {"version": "v1"}}},
}
OFF = "--set=zoobridge.enabled=false"


def render(values, *options, name="orders", chart=APPLICATION_CHART):
    service, deployment = yaml.safe_load_all(helm("template", name, chart, *options, values=values))
    del deployment["spec"]["replicas"]
    return [service, deployment]


def container(deployment):
    return deployment["spec"]["template"]["spec"]["containers"][0]


def with_dubbo(**settings):
    return merged(ORDERS, {"zoobridge": {"dubbo": settings}})


@pytest.mark.parametrize(
    ("name", "values", "page"), [("orders", ORDERS, pages.DUBBO), ("stock", STOCK, pages.SPRING_CLOUD_MIGRATION)]
)
def test_chart_renders_the_tutorial_and_the_switch_leaves_the_service(name, values, page):
    manifest = yaml_blocks(page)[0]
    shown = list(yaml.safe_load_all(manifest))
    assert render(values, name=name) == shown
    before = before_the_move(manifest)
    del before["spec"]["template"]["metadata"]["annotations"]
    if name == "stock":
        container(before)["env"] = [{"name": "SPRING_APPLICATION_NAME", "value": name}]
    assert render(values, OFF, name=name) == [shown[0], before]


def test_host_ports_are_those_of_the_tutorial_and_outlast_the_switch():
    of_service, of_container = yaml.safe_load_all(yaml_blocks(pages.DUBBO)[1])
    service, deployment = render(ORDERS, OFF)
    container(deployment).update(merged(container(deployment), of_container))
    assert render(with_dubbo(hostPort=20880), OFF) == [merged(service, of_service), deployment]


def test_own_options_and_parameters_stay():
    source = {"configMapKeyRef": {"name": "jvm", "key": "options"}}
    values = with_dubbo(
        address="zookeeper://a:1?backup=b:2&group=prod&register-mode=instance", version="3.1.11.RELEASE", property="p"
    )
    _, deployment = render(values | {"env": [{"name": "_JAVA_OPTIONS", "valueFrom": source}]})
    options = (
        "$(OWN_JAVA_OPTIONS) -Dp=zookeeper://a:1?group=prod&backup=b:2&register=false&subscribe=true|zookeeper://a:1?"
        "group=staging/dubbo&backup=b:2&register=true&subscribe=false&register-mode=interface&registry-type=interface"
    )
    assert container(deployment)["env"] == [
        {"name": "OWN_JAVA_OPTIONS", "valueFrom": source},
        {"name": "_JAVA_OPTIONS", "value": options},
    ]


def test_address_variable_keeps_its_place_and_has_the_plain_address_after_a_rollback():
    values = with_dubbo(address="zookeeper://user:secret@a:1", addressVariable="ZK")
    plain = {"name": "ZK", "value": "zookeeper://user:secret@a:1"}
    assert plain in container(render(values, OFF)[1])["env"]
    address, _ = container(render(values | {"env": [plain, {"name": "JAVA_OPTS", "value": "-Dzk=$(ZK)"}]})[1])["env"]
    assert address["value"].count(plain["value"]) == 2


@pytest.mark.parametrize(
    ("hook", "longer"),
    [
        ({"sleep": {"seconds": 20}}, None),
        ({"exec": {"command": ["sh", "-c", "offline; sleep 4"]}}, None),
        ({"sleep": {"seconds": 4}}, {"sleep": {"seconds": 10}}),
        ({"exec": {"command": ["sh", "-c", "sleep 4"]}}, {"exec": {"command": ["sleep", "10"]}}),
    ],
)
def test_own_gates_and_ports_stay_and_only_a_short_sleep_is_lengthened(tmp_path, hook, longer):
    chart = shutil.copytree(APPLICATION_CHART, tmp_path / "chart")
    template = chart / "templates/deployment.yaml"
    own = f"lifecycle:\n        preStop: {hook}\n      ports: [{{containerPort: 80}}, {{name: rpc, containerPort: 20880}}]"
    text = template.read_text().replace("env:", f"{own}\n      env:")
    template.write_text(text.replace("  containers:", "  readinessGates: [{conditionType: own}]\n  containers:"))
    _, deployment = render(with_dubbo(hostPort=20880), chart=chart)
    pod = deployment["spec"]["template"]["spec"]
    assert [gate["conditionType"] for gate in pod["readinessGates"]] == ["own", GATE]
    assert container(deployment)["lifecycle"] == {"preStop": longer or hook}
    assert pod.get("terminationGracePeriodSeconds") == (36 if longer else None)
    assert container(deployment)["ports"] == [{"containerPort": 80}, {"name": "rpc", "containerPort": 20880, "hostPort": 20880}]


@pytest.mark.parametrize(
    ("values", "error"),
    [
        (STOCK | {"readinessProbe": {}}, "a JVM that hangs"),
        (STOCK | {"readinessProbe": ORDERS["readinessProbe"]}, "a JVM that hangs"),
        (merged(STOCK, {"zoobridge": {"spring": {"name": ""}}}), "zoobridge.spring.name"),
        (merged(STOCK, {"zoobridge": {"formats": ["dubbo"]}}), "cannot be combined"),
        (ORDERS | {"zoobridge": {"enabled": True}}, "zoobridge.formats"),
        (with_dubbo(version="2.7"), "only for Dubbo 3"),
        (with_dubbo(version=3), "only for Dubbo 3"),
        (with_dubbo(address="zookeeper://a:1|zookeeper://b:1"), "the one registry"),
        (with_dubbo(address="zookeeper://user:$(PASSWORD)@a:1"), "would log its credentials"),
        (with_dubbo(addressVariable="JAVA_OPTS"), "would replace these JVM options"),
        (merged(STOCK, {"zoobridge": {"spring": {"port": 0}}}), "zoobridge.spring.port"),
        (with_dubbo(address="zookeeper://a:1?register-mode=interface"), "contradicts"),
        (
            ORDERS | {"zoobridge": with_dubbo(address="zookeeper://a?registry-type=service")["zoobridge"] | {"formats": ["dubbo"]}},
            "contradicts",
        ),
        (ORDERS | {"env": [{"name": "DUBBO_REGISTRY_ADDRESS", "value": "zookeeper://user:secret@a"}]}, "another address"),
        (
            with_dubbo(address="zookeeper://$(ZK)") | {"env": [{"name": "ZK", "valueFrom": {"secretKeyRef": {"name": "zk"}}}]},
            "the secret ZK",
        ),
        (with_dubbo(hostport=1), "hostport"),
    ],
)
def test_mistakes_are_refused(values, error):
    done = try_helm("template", "orders", APPLICATION_CHART, values=values)
    assert done.returncode != 0 and error in done.stderr, done.stderr
