"""The dashboard says whether consumers are offered each registration, or that it cannot tell, and what it has not read."""

import json
import re
import time
from urllib.parse import quote_plus

import pytest

from e2e.dashboard import PRIVATE, Dashboard, Registry, add_pod
from framework.kubernetes import PODS
from framework.process import attempt, eventually, run

FIRST, SECOND = "10.0.0.1:20880", "10.0.0.2:20880"


@pytest.fixture
def registry(server):
    return Registry(server.address)


@pytest.fixture
def tool(zoobridge, server):
    """Returns all output of a command."""

    def output(*arguments, address=server.address, code=0):
        done = attempt(zoobridge, *arguments, "--server", address)
        assert done.returncode == code, done.stderr
        return done.stdout + done.stderr

    return output


def start_bridge(zoobridge, processes, server, **keys):
    """Returns its dashboard."""
    config = processes.directory / "zoobridge.yaml"
    http = {"address": "127.0.0.1:0", "statusPage": "none"}
    config.write_text(json.dumps({"zookeeper": {"connect": server.address, "sessionTimeout": "20s"}, "http": http, **keys}))
    processes.start("bridge", zoobridge, "run", "--config", config)
    return Dashboard(zoobridge, processes, "--config", config, "--root", "dubbo=/prod")


def test_a_mapping_outlives_an_interface_and_serves_only_dubbo_3(zoobridge, processes, server, registry):
    for interface, applications in [("a.Stock", b"monolith,stock"), ("a.Prices", b"prices")]:
        registry.client.create(f"/dubbo/mapping/{interface}", applications, makepath=True)
        registry.consume("web", "10.0.0.9", interface, "1.0.0&dubbo=2.0.2&release=3.3.6")
    registry.dubbo_instance("monolith", "10.0.0.1")
    registry.provide("monolith", "10.0.0.1", "a.Orders")
    registry.dubbo_instance("prices", "10.0.0.1")
    stock = [registry.dubbo_instance("stock", "10.0.0.2"), registry.provide("stock", "10.0.0.2", "a.Stock")]
    dashboard = Dashboard(zoobridge, processes, "--server", server.address)
    dashboard.has_problems({})
    dashboard.has_providers("a.Stock", "offered", {FIRST: "no", SECOND: "yes"})
    dashboard.has_providers("a.Prices", "offered", {FIRST: "unknown"})
    assert sum(dashboard.name("a.Stock")["counts"].values()) == 1
    assert not dashboard.get("details", kind="application", name="monolith")["calls"]["callers"]
    for path in stock:
        registry.client.delete(path)
    registry.consume("batch", "10.0.0.8", "a.Prices", "1.0.0&dubbo=2.0.2")
    dashboard.has_problems({"a.Stock": "NoProvider", "a.Prices": "NoProvider", "stock": "NoProvider"})
    assert dashboard.name("a.Prices")["problems"][0]["message"]["text"].startswith(
        "Called by batch, but Dubbo 2 does not read instances"
    )


def test_a_pasted_key_keeps_its_version_and_group(registry, tool):
    registry.provide("orders", "10.0.0.1", "a.Orders", "&group=eu")
    for key in ("us/a.Orders:1.0.0", "eu/a.Orders:2.0.0", "a.Orders:1.0.0", "eu/a.Orders"):
        printed = tool("explain", key)
        assert "problem (NoProvider)" in printed and re.search(r"no +it has another .*version=1.0.0 group=eu", printed), key
    for key in ("a.Orders", "eu/a.Orders:1.0.0", "a.Orders:1.0.0:eu", "eu/a.Orders:1.0.0:20880"):
        printed = tool("explain", key)
        assert "problem" not in printed and " yes " in printed, key


def test_callers_on_machines_are_counted_and_listed(api, registry, tool):
    for name, address in zip(("orders-1", "gateway-1"), PODS):
        add_pod(api, name, address)
    registry.provide("orders", PODS[0], "a.Orders")
    registry.consume("gateway", PODS[1], "a.Orders")
    for last in range(1, 6):
        registry.consume("web", f"10.0.0.{last}", "a.Orders")
    assert "5 of 6 consumers outside the cluster" in tool("dashboard", "-o", "human")
    for subject in ("a.Orders", "orders", "web"):
        assert len(re.findall(r"web at 10.0.0.\d \(outside\)", tool("explain", subject))) == 5
    assert f"gateway at {PODS[1]} (default/gateway-1)" in tool("explain", "orders")


def test_other_roots_are_named_and_a_group_has_instances_too(server, registry, tool):
    registry.provide("orders", "10.0.0.1", "a.Orders")
    registry.dubbo_instance("trucks", "10.0.0.2", "/prod")
    registry.client.create("/prod/mapping/a.Trucks", b"trucks", makepath=True)
    registry.url("a.Trucks", "consumers", "consumer://10.0.0.9/a.Trucks?application=web&release=3.3.6", "/prod")
    for name in ("a.Cards", "a.Loans"):
        registry.url(name, "providers", "bolt://10.0.0.3:12200?version=1.0&appName=bank", "/sofa-rpc")
    overview = ("dashboard", "-o", "human")
    assert "not read: /prod, /sofa-rpc;" in tool(*overview)
    printed = tool(*overview, "--root", "dubbo=/sofa-rpc", address=f"{server.address}?group=prod")
    assert re.findall(r"(?m)^(\w+) +\d", printed) == ["bank", "orders", "trucks", "web"]
    assert "problem" not in printed and "not read" not in printed
    registry.consume("other", "10.0.0.8", "a.Trucks")
    assert "Called by other, but no provider is registered in /dubbo/" in tool(*overview, "--root", "dubbo=/prod")


def test_a_pasted_address_logs_in_and_its_credentials_are_never_shown(server, registry, tool):
    registry.provide("orders", "10.0.0.1", "a.Orders", root="/prod")
    registry.client.set_acls("/prod", PRIVATE)
    at = server.address
    for address in (
        f"zookeeper://team:password@{at}?backup={at}&group=prod",
        f"zookeeper://{at}/org.apache.dubbo.registry.RegistryService?group=/prod&amp;username=team&amp;password=password",
        f"zookeeper://team:password@{at}?group=prod&register=false|zookeeper://{at}?group=staging/dubbo",
        f"team:password@{at}?group=prod",
    ):
        printed = tool("explain", "a.Orders", "-o", "json", address=address)
        assert FIRST in printed and "password" not in printed and "team" not in printed, address
    for address in (
        f"nacos://u:SECRET@{at}",
        f"u:SECRET@{at}x",
        f"zookeeper://u:SECRET?x@{at}",
        f"{at}&password=SECRET",
        f"{at}?group=prod;password=SECRET",
        f"zookeeper://{at}?group=prod,zookeeper://u:SECRET@{at}",
    ):
        assert "SECRET" not in tool("dashboard", address=address, code=2)


def test_a_persistent_provider_may_have_stopped(registry, tool):
    url = quote_plus(f"dubbo://{FIRST}/a.Coupons?application=coupons&dynamic=false")
    registry.client.create(f"/dubbo/a.Coupons/providers/{url}", makepath=True)
    assert re.search("- +unknown +its znode is persistent", tool("explain", "a.Coupons"))
    assert "Providers of coupons have persistent znodes (1 in all)" in tool("dashboard", "-o", "human")
    registry.url("a.Coupons", "providers", f"dubbo://{FIRST}/a.Coupons?application=coupons")
    assert " yes " in tool("explain", "a.Coupons")


def test_neither_hosts_nor_roots_mix_the_providers_of_a_name(zoobridge, processes, server, registry):
    registry.provide("old", "10.0.0.1", "a.Shared")
    registry.instance("new", "10.0.0.1", payload={"metadata": {"dubbo.metadata.revision": "1f"}})
    registry.client.create("/dubbo/config/mapping/a.Shared/new", makepath=True)
    registry.consume("web", "10.0.0.9", "a.Shared", "2.0.0&release=3.3.6")
    registry.provide("old", "10.0.0.1", "a.Twice")
    registry.provide("other", "10.0.0.2", "a.Twice", root="/prod")
    registry.dubbo_instance("other", "10.0.0.2", "/prod")
    dashboard = Dashboard(zoobridge, processes, "--server", server.address, "--root", "dubbo=/prod")
    dashboard.has_problems({})
    dashboard.has_providers("a.Shared", "offered", {FIRST: "limited", "10.0.0.1:8080": "unknown"})
    dashboard.has_providers("a.Twice", "offered", {FIRST: "yes", SECOND: "yes"})


def route(rule):
    return "routers", f"route://0.0.0.0/a?version=1.0.0&rule={quote_plus(rule)}"


def override(change):
    return "configurators", f"override://{SECOND}/a?version=1.0.0&{change}"


def traffic_rule(**parameters):
    return "rule", json.dumps({"configs": [{"side": "provider", "addresses": [SECOND], "parameters": parameters}]})


# The parameters of two providers, and a znode beside them. Then, for the second provider: its state on the page, whether
# the page names a difference of the import, and whether its endpoint is ready. Last, the exit code of `verify`.
ROUTING = {
    "plain": ("", "", None, "yes", False, True, 0),
    "disabled": ("", "&enabled=false", None, "no", False, False, 0),
    "weight": ("", "&weight=0", None, "limited", True, False, 0),
    "weights": ("&weight=0", "&weight=0", None, "limited", True, False, 3),
    "tag": ("", "&dubbo.tag=gray", None, "limited", True, False, 0),
    "tags": ("&dubbo.tag=gray", "&dubbo.tag=gray", None, "limited", True, True, 0),
    "overridden": ("", "", override("disabled=true"), "no", False, False, 0),
    "drained": ("", "", override("weight=0"), "limited", True, False, 0),
    "ruled": ("", "", traffic_rule(disabled=True), "no", False, False, 0),
    "avoided": ("", "", traffic_rule(weight=0), "limited", False, False, 0),
    "routed": ("", "", route("=> host != 10.0.0.2"), "unknown", False, True, 0),
    "conditional": ("", "", route("method = get => host != 10.0.0.2"), "unknown", False, True, 0),
}


def test_imports_verify_and_the_page_on_weights_tags_overrides_and_rules(zoobridge, processes, api, server, registry):
    for name, (first, second, znode, *_) in ROUTING.items():
        registry.provide(name, "10.0.0.1", f"a.{name}", first)
        registry.provide(name, "10.0.0.2", f"a.{name}", second)
        if znode and znode[0] == "rule":
            registry.client.create(f"/dubbo/config/dubbo/a.{name}:1.0.0:.configurators", znode[1].encode(), makepath=True)
        elif znode:
            registry.url(f"a.{name}", *znode)
    imported = {"name": "all", "format": "dubbo", "root": "/dubbo", "namespace": "default", "addresses": ["10.0.0.0/24"]}
    dashboard = start_bridge(zoobridge, processes, server, rules=[], imports=[imported | {"names": ["a.*"]}])
    slices = "apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name="
    verify = (zoobridge, "verify", "--within=0s", "--config", processes.directory / "zoobridge.yaml")
    for name, (*_, is_ready, code) in ROUTING.items():
        service = eventually(f"{name} is imported", lambda: dashboard.name(f"a.{name}")["services"])[0]["name"]
        [item] = eventually("it has endpoints", lambda: api.request("GET", slices + service.split("/")[1])["items"])
        ready = {endpoint["addresses"][0]: endpoint["conditions"]["ready"] for endpoint in item["endpoints"]}
        assert (ready["10.0.0.2"], attempt(*verify, service).returncode) == (is_ready, code), name
    dashboard.has_problems({"a.weights": "NotImported"})
    for name, (*_, offered, differs, _, _) in ROUTING.items():
        [row] = (row for row in dashboard.name(f"a.{name}")["providers"] if row["address"] == SECOND)
        assert (row["offered"], bool(row["importDifference"])) == (offered, differs), name
    registry.url("a.plain", *route("=> host != 10.0.0.1"))
    registry.url("a.routed", *override("weight=0"))
    registry.client.delete("/dubbo/a.routed/routers", recursive=True)
    dashboard.has_providers("a.plain", "offered", {FIRST: "unknown", SECOND: "unknown"})
    dashboard.has_providers("a.routed", "offered", {FIRST: "yes", SECOND: "limited"})


def test_the_next_step_follows_a_move(zoobridge, processes, api, server, registry):
    rules = [{"formats": ["dubbo"], "names": ["*"], "shared": True}]
    keys = {"rules": rules, "paths": {"staging": "/staging"}, "leaderElection": {"enabled": False}}
    dashboard = start_bridge(zoobridge, processes, server, **keys)

    def step_is(step, name="orders"):
        eventually(f"the next step is {step}", lambda: dashboard.get("details", kind="application", name=name)["nextStep"] == step)

    machine = [registry.provide("orders", "10.0.0.1", name) for name in ("a.Orders", "a.Refunds")]
    consumer = registry.consume("orders", "10.0.0.1", "a.Stock")
    step_is("deploy")
    add_pod(api, "orders-1", PODS[0])
    own = registry.provide("orders", PODS[0], "a.Orders")
    step_is("publish")
    registry.client.delete(own)
    registry.provide("orders", PODS[0], "a.Orders", root="/staging/dubbo")
    step_is("fixPods")
    api.service({"exports": "registration"})
    api.ready(PODS[:1])
    step_is("completePods")
    registry.client.delete(machine.pop())
    step_is("fixProblems")
    registry.provide("refunds", "10.0.0.2", "a.Refunds")
    step_is("stopOutside")
    # Otherwise the machine would be the last provider below this root, and its removal an outage.
    registry.provide("other", "10.0.0.3", "a.Orders", root="/prod")
    for only_on_the_machine in (
        lambda: registry.provide("orders", "10.0.0.1", "a.Orders", root="/prod"),
        lambda: registry.provide("orders", "10.0.0.1", "a.Orders", "&dubbo.tag=blue"),
        lambda: registry.url("a.Orders", "providers", "rest://10.0.0.1:80/a.Orders?application=orders&version=1.0.0"),
    ):
        path = only_on_the_machine()
        step_is("completePods")
        registry.client.delete(path)
        step_is("stopOutside")
    path = registry.url("a.Orders", *route("=> host = 10.0.0.*"))
    step_is("comparePods")
    registry.client.delete(path)
    step_is("stopOutside")
    registry.client.delete(machine[0])
    step_is("moveConsumers")
    registry.client.create(machine[0])
    step_is("checkPersistent")
    for path in (machine[0], consumer):
        registry.client.delete(path)
    step_is("nothing")
    status = dashboard.name("a.Orders")["status"]
    assert status["bridgeLeads"] and not status["unread"]

    registry.client.create("/dubbo/a.Orders/consumers", acl=PRIVATE)
    step_is("unknown")
    registry.client.create("/dubbo/a.Private", acl=PRIVATE)
    dashboard.has_problems({"a.Private": "Unreadable"})
    add_pod(api, "carts-1", PODS[1], annotations={"zoobridge.io/spring": "carts"})
    step_is("fixPods", "carts")
    explain = (zoobridge, "explain", "carts", "--registered", "--config", processes.directory / "zoobridge.yaml")
    assert "its pod is ready, but no Service publishes it" in run(*explain)


@pytest.mark.parametrize("form", ["dubbo", "spring"])
def test_a_share_is_shown_and_is_no_problem(zoobridge, processes, api, server, registry, form):
    def share_is(percent, step):
        def shown():
            details = dashboard.get("details", kind="application", name="orders")
            [row] = dashboard.get("overview")["applications"]
            return [share["percent"] for share in details["shares"]], row["shares"], row["unpublished"], details["nextStep"]

        eventually(f"the share is {percent}", lambda: shown() == ([percent], [percent], 0, step))
        dashboard.has_problems({})

    if form == "dubbo":
        name, request = "a.Orders", {"dubbo": "a.Orders:1.0.0", "port": "dubbo"}
        machine = registry.provide("orders", "10.0.0.1", name)
    else:
        name, request = "orders", {"spring": "orders", "port": "http"}
        machine = registry.instance(name, "10.0.0.1")
    add_pod(api, "orders-1", PODS[0])
    api.service(request | {"traffic": "0%"})
    api.ready(PODS[:1])
    dashboard = start_bridge(zoobridge, processes, server, rules=[{"formats": [form], "names": ["*"], "shared": True}])
    dashboard.has_problems({})
    share_is(0, "raiseShare")
    # Pods wait only for a provider that the bridge has seen.
    eventually("the share is applied", lambda: "Applied0" in str(api.request("GET", "api/v1/namespaces/default/services/orders")))
    assert [row["pod"] for row in dashboard.name(name)["providers"] if row["standby"]] == ["default/orders-1"]
    if form == "dubbo":
        api.service(request | {"traffic": "20%"})
        share_is(20, "raiseShare")
        assert [rule[:6] for rule in registry.client.get_children(f"/dubbo/{name}/configurators")] == ["absent"]
        dashboard.has_providers(name, "offered", {FIRST: "yes", f"{PODS[0]}:20880": "yes"})
        assert "default/orders: 1 pod gets 20 % beside 1 other provider" in run(
            zoobridge, "explain", name, "--server", server.address
        )
        assert "Raise the share to 100% first" in run(zoobridge, "explain", "orders", "--server", server.address, "--registered")
        cold = registry.provide("orders", "10.0.0.2", name, f"&timestamp={int(1_000 * time.time())}")
        registry.client.delete(machine)
        machine = cold
        share_is(0, "awaitWarmUp")
    registry.client.delete(machine)
    if form == "spring":
        step = lambda: dashboard.get("details", kind="application", name="orders")["nextStep"]  # noqa: E731
        eventually("the pod waits", lambda: step() == "awaitTakeover")
    share_is(100, "removeShare")


def test_an_application_has_the_warnings_of_a_service_whose_pods_never_registered(zoobridge, processes, api, server, registry):
    registry.provide("orders", "10.0.0.1", "a.Orders")
    registry.provide("stock", "10.0.0.2", "a.Stock")
    api.name = "orders-zk"
    api.service({"exports": "misspelled", "dubbo": ""})
    dashboard = start_bridge(zoobridge, processes, server, rules=[])

    def warnings(name):
        return dashboard.get("details", kind="application", name=name)["warnings"]

    # Each of the two annotations gets an Event, and the other one can arrive first.
    eventually("it has the Warning", lambda: "misspelled" in str(warnings("orders")))
    assert warnings("stock") == []
