"""What the tools and the Events tell a reader who has asked the wrong way, or whose pods have crashed."""

import json

import pytest

from e2e.dashboard import Registry
from framework.process import attempt, eventually
from framework.zookeeper import children

INTERFACE = "com.acme.OrderService"
PROVIDERS = f"/dubbo/{INTERFACE}/providers"


@pytest.fixture
def tool(zoobridge, processes, server, api):
    """Runs a command beside a bridge without imports, and returns all that it has printed."""
    rule = {"formats": ["dubbo", "spring"], "names": ["*"], "parameters": ["*"], "shared": True}
    config = {"zookeeper": {"connect": server.address}, "paths": {"staging": "/staging"}, "http": {"address": "127.0.0.1:0"}}
    path = processes.directory / "zoobridge.yaml"
    path.write_text(json.dumps(config | {"rules": [rule]}))
    processes.start("bridge", zoobridge, "run", "--config", path)

    def run(*arguments, code=0):
        done = attempt(zoobridge, *arguments, "--config", path)
        print(done.stderr + done.stdout)
        assert done.returncode == code
        return done.stderr + done.stdout

    return run


def add_crashed_pod(api, name, app):
    path = f"api/v1/namespaces/default/pods/{name}"
    metadata = {"name": name, "labels": {"app": app}}
    api.apply(path, "v1", "Pod", metadata, spec={"containers": [{"name": "main"}]})
    container = {"name": "main", "ready": False, "state": {"waiting": {"reason": "CrashLoopBackOff"}}}
    api.apply(f"{path}/status", "v1", "Pod", metadata, status={"podIP": "10.244.0.1", "containerStatuses": [container]})


def test_explain_lists_crashed_pods_and_finds_their_service(api, tool):
    api.service({"exports": "registration", "dubbo": ""})
    assert "check that its selector" in tool("explain", "default/orders")
    add_crashed_pod(api, "orders-1", "orders")
    add_crashed_pod(api, "other-1", "other")
    text = tool("explain", "default/orders")
    assert "orders-1 10.244.0.1 container main: CrashLoopBackOff" in " ".join(text.split())
    assert text.startswith("default/orders has pods that are not ready") and "selector" not in text
    assert [pod["name"] for pod in json.loads(tool("explain", "orders", "-o=json"))["unreadyPods"]] == ["orders-1"]

    assert tool("explain", "pod/orders-1") == f"note: the Service default/orders selects the Pod default/orders-1\n{text}"
    assert "no Service selects the Pod default/other-1" in tool("explain", "pod/other-1", code=1)
    assert "there is no Pod shop/orders-1" in tool("explain", "pod/orders-1", "-n=shop", code=1)
    api.name = "canary"
    api.service({"dubbo": INTERFACE})
    assert "explain default/canary\n  zoobridge explain default/orders" in tool("explain", "pod/orders-1", code=1)

    api.apply("api/v1/namespaces/pod", "v1", "Namespace", {"name": "pod"})
    api.namespace, api.name = "pod", "orders-1"
    api.service({})
    assert tool("explain", "pod/orders-1").startswith("pod/orders-1 does not request publication")


def test_explain_lists_a_pending_pod_beside_ready_endpoints(api, tool):
    api.service({"dubbo": INTERFACE, "port": "dubbo"})
    api.ready(["10.244.0.1"])
    path, metadata = "api/v1/namespaces/default/pods/orders-2", {"name": "orders-2", "labels": {"app": "orders"}}
    api.apply(path, "v1", "Pod", metadata, spec={"containers": [{"name": "main"}]})
    api.apply(f"{path}/status", "v1", "Pod", metadata, status={"phase": "Pending"})
    assert "orders-2 - it is Pending" in " ".join(tool("explain", "orders").split())


def test_commands_for_services_send_an_interface_to_explain(api, server, tool):
    api.service({"dubbo": INTERFACE, "port": "dubbo"})
    api.ready(["10.244.0.1"])
    registry = Registry(server.address)
    eventually("it is published", lambda: children(registry.client, PROVIDERS))
    advice = f"run `zoobridge explain {INTERFACE}`"
    history = tool("history", INTERFACE)
    assert history.startswith(advice) and "has written nothing" not in history
    assert tool("verify", INTERFACE, "--within=0s", code=3).startswith(f"note: {advice}")
    key = f"eu/{INTERFACE}:1.0.0"
    assert f"`zoobridge explain {key}`" in tool("history", key)
    assert "`zoobridge explain`" in tool("verify", "pod/orders-1", "--within=0s", code=3)
    assert "use pod/NAME" in tool("explain", "sts/orders", code=1)
    explained = tool("explain", INTERFACE)
    assert "default/orders" in explained and "history" in explained


def test_install_names_helm_and_not_uninstall(zoobridge):
    done = attempt(zoobridge, "install", "--namespace", "zoobridge")
    assert done.returncode == 2 and done.stderr.startswith("error: use Helm") and "uninstall" not in done.stderr
    assert "'uninstall'" in attempt(zoobridge, "uninstal").stderr


def test_an_import_annotation_without_effect_gets_an_event_and_is_no_refusal(api, tool):
    def warnings(name):
        events = api.request("GET", "api/v1/namespaces/default/events")["items"]
        return [one["message"] for one in events if (one["type"], one["involvedObject"]["name"]) == ("Warning", name)]

    api.service({"dubbo": INTERFACE, "port": "dubbo", "import": "legacy"})
    api.ready(["10.244.0.1"])
    (message,) = eventually("the published Service has a Warning", lambda: warnings("orders"))
    assert "has no effect: this bridge has no imports" in message
    assert "no differences: 1 endpoint seen" in tool("verify", "orders")
    assert json.loads(tool("explain", "orders", "-o=json"))["refusals"] == []

    api.name = "billing"
    api.service({})
    api.service({"import": "legacy"})
    assert eventually("a Service that asks for nothing else has it too", lambda: warnings("billing")) == [message]
    assert tool("explain", "billing").startswith(message)


def test_explain_says_that_an_import_has_no_instance_for_a_misspelled_service(zoobridge, api, server, tmp_path):
    legacy = {"name": "legacy", "format": "curator", "root": "/services", "namespace": "default", "addresses": ["10.0.0.0/24"]}
    config = tmp_path / "imports.yaml"
    config.write_text(json.dumps({"zookeeper": {"connect": server.address}, "rules": [], "imports": [legacy]}))
    Registry(server.address).instance("billing", "10.0.0.1")
    api.name = "biling"
    api.service({"import": "legacy"}, selector=None)
    assert "no instance was found for it" in attempt(zoobridge, "explain", "biling", "--config", config).stdout


def test_explain_shows_the_share_that_the_znodes_give(api, server, processes, tool):
    def shows(share, text):
        api.service({"dubbo": f"{INTERFACE}:1.0.0", "port": "dubbo", "traffic": share})
        eventually(text, lambda: f"share of {INTERFACE}:1.0.0: {text}\n" in tool("explain", "orders"))

    registry = Registry(server.address)
    registry.provide("orders", "10.0.0.1", INTERFACE)
    registry.url(INTERFACE, "providers", f"dubbo://10.0.0.2:20880/{INTERFACE}?version=2.0.0")
    api.ready(["10.244.0.1", "10.244.0.2"])
    shows("0%", "2 pods get 0 % beside 1 other provider")
    shows("50%", "2 pods get 50 % beside 1 other provider")
    processes.running["bridge"].kill()
    registry.provide("orders", "10.0.0.3", INTERFACE)
    shows("5%", "2 pods get 33.3 % beside 2 other providers")
    (share,) = json.loads(tool("explain", "orders", "-o=json"))["shares"]
    assert (share["directory"], share["percent"], share["requested"]) == (PROVIDERS, 33.3, 50)


def test_manifest_does_not_return_published_pods_to_0_percent(zoobridge, api, server, tool):
    registry = Registry(server.address)
    registry.provide("orders", "10.0.0.1", INTERFACE)
    command = (zoobridge, "manifest", "orders", "--outside", "--server", server.address)
    assert attempt(*command).returncode == 0
    registry.provide("orders", "10.244.0.1", INTERFACE, root="/staging/dubbo")
    api.service({"exports": "registration", "dubbo": ""})
    api.ready(["10.244.0.1"], names_pods=True)
    eventually("the pod joins the VM", lambda: len(children(registry.client, PROVIDERS)) == 2)
    done = attempt(*command)
    assert (done.returncode, done.stdout) == (1, "") and "omit --outside" in done.stderr


def test_in_a_large_installation_a_canary_does_not_seem_to_have_taken_over(api, tool):
    for number in range(4):
        api.name = f"large-{number}"
        api.service({"spring": api.name, "port": "http"})
        api.ready([f"10.{number}.{host // 200}.{host % 200 + 1}" for host in range(800)])
    for name, pod, more in [("stable", "10.244.0.1", {}), ("canary", "10.244.0.2", {"traffic": "20%"})]:
        api.name = name
        api.service({"dubbo": f"{INTERFACE}?warmup=0", "port": "dubbo", **more})
        api.ready([pod])
    share = "1 pod gets 20 % beside 1 other provider"

    def uses_the_summary():
        text = tool("explain", "canary")
        return "add --full" in text and share in text and "TrafficTakenOver" not in text

    eventually("it shows the share without the other Services", uses_the_summary)
    text = tool("explain", "canary", "--full")
    assert share in text and "not written" not in text
