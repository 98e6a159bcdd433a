"""`zoobridge dashboard` in Chromium, as JSON and on the command line. DASHBOARD_PICTURES=DIRECTORY saves screenshots."""

import json
import os
import re
import urllib.error
import urllib.parse
import urllib.request

import pytest
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl
from selenium.webdriver.common.keys import Keys

from e2e import pages
from framework.browser import Browser
from framework.kubernetes import PODS, kubectl
from framework.process import TIMEOUT, attempt, eventually, run
from framework.zookeeper import Server, connect

MARKUP = "<img src=x onerror=document.title='taken'>"
CHINESE = "订单服务 #1+%"
LONG = "com.example.platform.settlement.reconciliation.api.facade.AccountReconciliationQueryFacade"
PRIVATE = [make_digest_acl("team", "password", all=True)]


class Registry:
    def __init__(self, address):
        self.client = connect(address, auth_data=[("digest", "team:password")])

    def url(self, interface, category, url, root="/dubbo"):
        return self.client.create(f"{root}/{interface}/{category}/{urllib.parse.quote_plus(url)}", ephemeral=True, makepath=True)

    def provide(self, application, host, interface, more="", root="/dubbo"):
        return self.url(
            interface, "providers", f"dubbo://{host}:20880/{interface}?application={application}&version=1.0.0{more}", root
        )

    def consume(self, application, host, interface, version="1.0.0"):
        return self.url(interface, "consumers", f"consumer://{host}/{interface}?application={application}&version={version}")

    def instance(self, name, host, **fields):
        data = json.dumps({"address": host, "port": 8080, **fields}).encode()
        return self.client.create(f"/services/{name}/{host}", data, ephemeral=True, makepath=True)


class Dashboard:
    def __init__(self, zoobridge, processes, *arguments):
        processes.start("dashboard", zoobridge, "dashboard", "--port", 0, *arguments)
        self.url = processes.wait("dashboard", "it has a page", lambda: re.search(r"is at (\S+)\n", processes.log("dashboard")))[1]

    def get(self, path, **query):
        with urllib.request.urlopen(f"{self.url}{path}.json?{urllib.parse.urlencode(query)}", timeout=TIMEOUT) as response:
            return json.load(response)

    def name(self, name):
        return self.get("details", kind="name", name=name)

    def has_providers(self, name, field, expected):
        eventually(
            f"{name} has {expected}", lambda: {one["address"]: one[field] for one in self.name(name)["providers"]} == expected
        )

    def has_problems(self, expected):
        def matches():
            overview = self.get("overview")
            return (
                overview["status"]["state"] == "current"
                and {one["name"]: one["reason"] for one in overview["problems"]} == expected
            )

        eventually(f"the problems are {expected}", matches)


class Page(Browser):
    def shows(self, selector, *texts):
        eventually(f"{selector} shows {texts}", lambda: all(text in " ".join(self.text(selector).split()) for text in texts))

    def click(self, selector, text):
        script = """const found = [...document.querySelectorAll(arguments[0])].find((one) => one.textContent.startsWith(arguments[1]));
            found?.click(); return Boolean(found)"""
        eventually(f"{selector} has {text}", lambda: self.driver.execute_script(script, selector, text))

    def open_match(self, text, title):
        self.driver.execute_script("document.activeElement.blur()")
        self.press("/", text, Keys.ENTER)
        eventually(f"{text} opens {title}", lambda: self.text("h1") == title)

    def check_layout(self, name):
        overflows = "return [...document.querySelectorAll('html, .card')].filter((one) => one.scrollWidth > one.clientWidth).length"
        for width in (390, 1200):
            self.resize(width, 400)
            assert not self.driver.execute_script(overflows), f"{name} is wider than {width}"
            if directory := os.environ.get("DASHBOARD_PICTURES"):
                self.resize(width, self.driver.execute_script("return document.documentElement.scrollHeight"), 1.5)
                for scheme in ("dark", "light"):
                    self.prefer(scheme)
                    self.driver.save_screenshot(f"{directory}/{name}-{width}-{scheme}.png")


def pod_addresses(application, count):
    def addresses():
        found = kubectl("get", "pods", "-l", f"app={application}", "-o", "jsonpath={.items[*].status.podIP}").split()
        return found if len(found) == count else None

    return eventually(f"{application} has pods", addresses)


def test_a_migration_in_a_browser(zoobridge, processes, demo):
    processes.wait("demo", "the story ends", lambda: "billing has moved" in processes.log("demo"))
    orders = "com.acme.OrderService"
    registry = Registry(demo.zookeeper)
    kubectl("create", "deployment", "inventory", "--image=x", "--replicas=2")
    for address in pod_addresses("inventory", 2):
        registry.provide("inventory", address, "com.acme.StockService")
        registry.consume("inventory", address, orders)
    machines = [registry.provide("orders", f"10.0.5.{last}", orders, "&release=2.7.23") for last in (11, 12)]
    for interface in ("BillingService", "StockService", "CouponService"):
        registry.consume("orders", "10.0.5.11", f"com.acme.{interface}")

    page = Page()
    page.driver.get(demo.dashboard)
    page.shows("#applications tbody tr", "orders 1 problem 60% 3 – 2")
    page.shows("#applications", "billing 100% 2 – –", "inventory 40% – 2 3", "ledger 0% – – 2", "storefront Only a consumer")
    page.shows("#problems", "No provider com.acme.CouponService Called by orders")
    page.check_layout("overview")
    page.click("button", "Moving")
    eventually("the filter applies", lambda: "ledger" not in page.text("#applications"))

    page.click("#applications a", "orders")
    page.click("#names a", orders)
    page.shows("h1", orders)
    page.driver.refresh()
    page.shows("#providers", "10.0.5.11:20880 Outside the cluster Ready", "Published pod Ready default/orders-")
    page.shows("#callers", "inventory storefront")
    page.shows("#calls", "Called from 1 host outside the cluster")
    page.shows("#callees", "CouponService No provider billing inventory")
    page.shows("#calls", "What the published pods of orders call is unknown", "billing and search-api may also call it")
    pod = re.search(r"default/(orders-\S+)", page.text("#providers"))[1]
    kubectl("annotate", "pod", pod, "kube-dev/ready=false")
    registry.client.delete(machines[1])
    page.shows("#providers", f"Not registered Not ready default/{pod} Its pod is not ready", "3 of 4 addresses ready")
    page.shows("#history", "Withdrawn: it is not ready", "10.0.5.12:20880 Left the registry")
    page.check_layout("name")

    page.click("#callees a", "billing")
    page.shows("#services", "default/billing Source of published pods 2 ready", "legacy/com-acme-billingservice Imported")
    page.driver.back()
    page.shows("h1", orders)
    for text, title, provider in [
        ("stockserv", "com.acme.StockService", "Self-registered pod Ready default/inventory-"),
        ("ledger", "ledger", "10.0.2.12:20880"),
        ("legacy/", "legacy/com-acme-billingservice", "default/billing-"),
        ("10.0.3.12:", "10.0.3.12:20880", "1 of 1 address ready"),
    ]:
        page.open_match(text, title)
        page.shows("#providers", provider)
    page.check_isolation(demo.dashboard)


def test_a_registry_without_a_cluster_in_a_browser(zoobridge, processes):
    server = Server(processes)
    dashboard = Dashboard(zoobridge, processes, "--server", server.address)
    page = Page()
    page.driver.get(dashboard.url)
    page.shows("main", f"Cannot read ZooKeeper at {server.address}", "Unknown, because the registry cannot be read")
    page.check_layout("unreachable")
    server.start()
    page.shows("main", "Nothing is registered", "Locations are unknown")
    page.check_layout("empty")

    registry = Registry(server.address)
    registry.instance(CHINESE, "10.0.0.7")
    registry.provide(MARKUP, "10.0.0.8", LONG, f"&dubbo.tag={MARKUP}")
    registry.consume("网关", "10.0.0.9", LONG)
    registry.consume("网关", "10.0.0.9", "a.Gone")
    page.shows("main", "Location unknown 2", "No provider a.Gone Called by 网关")
    page.check_layout("no-cluster")
    page.click("#applications a", MARKUP)
    page.click("#names a", LONG)
    page.shows("main", f"dubbo.tag={MARKUP}", "Called by 网关")
    page.check_layout("long")
    assert page.driver.execute_script("return document.images.length") == 0
    page.open_match("订单", CHINESE)
    page.driver.refresh()
    page.shows("#providers", "10.0.0.7:8080 Unknown Ready")

    page.open_match("a.Gone", "a.Gone")
    page.shows("#providers", "No provider is registered")
    server.stop()
    page.shows("main", "Cannot read ZooKeeper", "Unknown, because the registry cannot be read")
    assert "no provider" not in page.text().lower()
    page.check_isolation(dashboard.url)
    page.driver.get(dashboard.url)
    page.shows("#applications", CHINESE)
    assert processes.end("dashboard") == 0
    page.shows("#news", "No response since")


@pytest.mark.parametrize("kind", ["ours", "apache"])
def test_follows_a_registry_with_one_time_watches(zoobridge, processes, kind):
    server = Server(processes, kind, version="3.4.14").start()
    dashboard = Dashboard(zoobridge, processes, "--server", server.address, "--root", "dubbo=/prod")
    dashboard.has_problems({})
    registry = Registry(server.address)
    client = registry.client
    for name in ("a.Absent", "a.Mapped", "a.Overridden", "a.Ruled"):
        registry.consume("web", "10.0.0.9", name)
    registry.consume("web", "10.0.0.9", "a.Old", "2.0.0")
    registry.consume("web", "10.0.0.9", "a.Any", "*")
    for name in ("a.Any", "a.Old", "a.Overridden", "a.Ruled"):
        registry.provide("api", "10.0.0.1", name)
    registry.provide("api", "10.0.0.1", "a.Grouped", root="/prod")
    instance = registry.instance("eu/carts", "10.0.0.2")
    registry.instance("modern", "10.0.0.3", payload={"metadata": {"dubbo.metadata.revision": "1f"}})
    dashboard.has_providers("a.Grouped", "ready", {"10.0.0.1:20880": True})
    dashboard.has_providers("eu/carts", "ready", {"10.0.0.2:8080": True})
    dashboard.has_problems(dict.fromkeys(["a.Absent", "a.Mapped", "a.Old"], "NoProvider"))

    client.create("/dubbo/mapping/a.Mapped", b"modern", makepath=True)
    client.delete("/dubbo/a.Absent", recursive=True)
    client.delete("/dubbo/a.Old", recursive=True)
    client.set(instance, b'{"address": "10.0.0.2", "port": 8080, "enabled": false}')
    registry.url("a.Overridden", "configurators", "override://10.0.0.1:20880/a.Overridden?version=1.0.0&disabled=true")
    rule = b"configs: [{side: provider, parameters: {disabled: true}}]"
    client.create("/dubbo/config/dubbo/a.Ruled:1.0.0:.configurators", rule, makepath=True)
    dashboard.has_problems(dict.fromkeys(["a.Overridden", "a.Ruled", "eu/carts"], "NoReadyProvider"))
    dashboard.has_providers("a.Mapped", "ready", {"10.0.0.3:8080": True})
    registry.provide("api", "10.0.0.4", "a.Old")
    dashboard.has_providers("a.Old", "ready", {"10.0.0.4:20880": True})

    client.stop()
    server.stop()
    server.start()
    Registry(server.address).provide("api", "10.0.0.5", "a.Old")
    dashboard.has_providers("a.Old", "ready", {"10.0.0.5:20880": True})
    dashboard.has_problems({})


def test_shows_no_credentials_and_never_takes_unreadable_for_absent(zoobridge, processes, server, tmp_path):
    registry = Registry(server.address)
    registry.provide("api", "SECRET:SECRET@10.0.0.1", "a.Open", "&token=SECRET&new.option=SECRET&weight=50")
    registry.consume("web", "SECRET:SECRET@10.0.0.9", "a.Open", "1.0.0&password=SECRET")
    registry.instance("carts", "10.0.0.2", payload={"metadata": {"password": "SECRET"}})
    registry.provide("private", "10.0.0.3", "a.Private")
    registry.url("a.Malformed", "providers", "SECRET")
    for name in ("a.Private", "a.Malformed", "a.Absent"):
        registry.consume("web", "10.0.0.9", name)
    registry.client.set_acls("/dubbo/a.Private/providers", PRIVATE)
    dashboard = Dashboard(zoobridge, processes, "--server", server.address)
    dashboard.has_problems({"a.Absent": "NoProvider", "a.Malformed": "Unreadable", "a.Private": "Unreadable"})
    callees = dashboard.get("details", kind="application", name="web")["calls"]["callees"]
    assert [callee["name"] for callee in callees if callee["missing"]] == ["a.Absent"]
    shown = json.dumps([dashboard.get("overview"), *map(dashboard.name, ("a.Open", "a.Malformed", "carts"))])
    assert "weight=50" in shown and "secret" not in shown.lower()
    assert not dashboard.get("search", find="SECRET")["matches"]
    with pytest.raises(urllib.error.HTTPError, match="405"):
        urllib.request.urlopen(f"{dashboard.url}overview.json", b"", TIMEOUT)

    def tool(*arguments):
        done = attempt(zoobridge, *arguments, "--server", server.address)
        return f"{done.returncode} {done.stdout}{done.stderr}"

    assert tool("explain", "a.Private").startswith("0 a.Private: the providers are unknown")
    assert tool("explain", "private").startswith("1 zoobridge: private is not in the readable part")
    (tmp_path / "digest").write_text("team:password")
    assert "10.0.0.3:20880" in tool("explain", "a.Private", "--digest-file", tmp_path / "digest")
    # Dubbo 3 providers of any interface could be below this root.
    registry.client.set_acls("/services", PRIVATE)
    table = tool("dashboard", "-o", "human")
    assert "No permission to read /services" in table and "NoProvider" not in table
    registry.client.set_acls("/services", OPEN_ACL_UNSAFE)
    assert "problem (NoProvider): a.Absent" in tool("dashboard", "-o", "human")
    server.stop()
    assert tool("dashboard", "-o", "json").startswith("1 zoobridge: cannot read ZooKeeper")


def test_roots_are_separate_and_an_empty_one_is_named(zoobridge, server):
    registry = Registry(server.address)
    registry.provide("api", "10.0.0.1", "a.Api", root="/test")
    overview = (zoobridge, "dashboard", "-o", "human", "--server", server.address, "--root")
    mistyped = attempt(*overview, "dubbo=/tes").stderr
    assert "Nothing is registered below /tes." in mistyped and re.search("the roots are .*/dubbo.* --root", mistyped)
    registry.consume("web", "10.0.0.9", "a.Api")
    done = attempt(*overview, "dubbo=/test")
    assert "no provider is registered in /dubbo/a.Api/providers" in done.stdout and "--root" not in done.stderr


def test_weights_hidden_overrides_and_hosts_of_consumers(zoobridge, processes, server):
    registry = Registry(server.address)
    registry.provide("api", "10.0.0.1", "a.Zero", "&weight=0")
    registry.provide("api", "10.0.0.1", "a.Disabled", "&weight=0&enabled=false")
    registry.instance("modern", "10.0.0.3", payload={"metadata": {"dubbo.metadata.revision": "1f", "weight": "0"}})
    for name, change in [("a.Drained", "weight=0"), ("a.Hidden", "disabled=true")]:
        registry.provide("api", "10.0.0.1", name)
        registry.url(name, "configurators", f"override://10.0.0.1:20880/{name}?version=1.0.0&{change}")
    registry.client.set_acls("/dubbo/a.Hidden/configurators", PRIVATE)
    for application, host in [("bare", "fd00:0:0:0:0:0:0:5"), ("bracketed", "[fd00::6]"), ("invalid", "!")]:
        registry.consume(application, host, "a.Zero")
    dashboard = Dashboard(zoobridge, processes, "--server", server.address)
    dashboard.has_problems({"a.Disabled": "NoReadyProvider", "a.Hidden": "Unreadable"})
    for name in ("a.Zero", "a.Drained", "modern"):
        assert dashboard.name(name)["providers"][0]["reason"].startswith("it has weight 0")
    calls = dashboard.name("a.Zero")["calls"]
    assert [caller["name"] for caller in calls["callers"]] == ["bare", "bracketed"]
    assert "no valid host" in calls["unknown"][0]


def test_locations_beside_a_bridge(zoobridge, processes, api, server, monkeypatch):
    config = processes.directory / "zoobridge.yaml"
    rules = "[{formats: [dubbo], names: ['*'], shared: true}]"
    config.write_text(
        f"zookeeper: {{connect: '{server.address}', sessionTimeout: 20s}}\npaths: {{staging: /staging}}\nrules: {rules}"
    )
    monkeypatch.setenv("ZOOBRIDGE_CONFIG", str(config))
    pods = "api/v1/namespaces/default/pods"
    on_node = {"hostNetwork": True, "containers": [{"name": "main", "ports": [{"containerPort": 20880, "hostPort": 20880}]}]}
    for name, address, node in [("staged", PODS[0], 1), ("own", PODS[1], 1), ("on-node", "10.0.0.2", 2)]:
        api.apply(
            f"{pods}/{name}", "v1", "Pod", {"name": name}, spec=on_node if name == "on-node" else {"containers": [{"name": "main"}]}
        )
        api.apply(
            f"{pods}/{name}/status", "v1", "Pod", {"name": name}, status={"podIPs": [{"ip": address}], "hostIP": f"10.0.0.{node}"}
        )
    api.service({"curator": "refused"})
    api.ready(PODS[:1])
    processes.start("bridge", zoobridge, "run")
    dashboard = Dashboard(zoobridge, processes)
    dashboard.has_problems({"refused": "NotPublished"})
    assert "refused (NotGranted)" in run(
        zoobridge, *re.search("`zoobridge (.*)`", dashboard.name("refused")["problems"][0]["message"])[1].split()
    )

    registry = Registry(server.address)
    registry.provide("orders", PODS[0], "a.Orders", root="/staging/dubbo")
    api.service({"exports": "registration"})
    hosts = {
        PODS[1]: "selfRegistered",
        "own": "selfRegistered",
        "10.0.0.2": "selfRegistered",
        "10.0.0.1": "unknown",
        "10.0.9.9": "outside",
    }
    for host in hosts:
        registry.provide("orders", host, "a.Orders")
    locations = {f"{host}:20880": location for host, location in {**hosts, PODS[0]: "published"}.items()}
    dashboard.has_providers("a.Orders", "location", locations)
    dashboard.has_problems({})
    assert "published pods of orders call is unknown" in dashboard.name("a.Orders")["calls"]["unknown"][0]
    assert json.loads(run(zoobridge, "dashboard", "-o", "json")) == dashboard.get("overview")
    for kind, name, *options in [("name", "a.Orders"), ("application", "orders", "--registered"), ("address", PODS[0])]:
        printed = json.loads(run(zoobridge, "explain", name, *options, "-o", "json"))
        assert printed | {"history": []} == dashboard.get("details", kind=kind, name=name) | {"history": []}
        assert printed["history"][0]["service"] == printed["services"][0]["name"] == "default/orders"
    assert json.loads(run(zoobridge, "explain", "orders", "-o", "json"))["service"] == "default/orders"
    assert run(zoobridge, "explain", "blue/a.Orders:1.0.0").startswith("a.Orders: ")
    assert re.search("no Service default/order: .* similar: orders", attempt(zoobridge, "explain", "order").stderr)

    api.request("DELETE", f"{pods}/own?gracePeriodSeconds=0")
    eventually("a dead pod is recognized", lambda: "its pod has stopped" in str(dashboard.name("a.Orders")))
    locations |= {"own:20880": "unknown", f"{PODS[1]}:20880": "unknown"}
    dashboard.has_providers("a.Orders", "location", locations)
    processes.end("api")
    dashboard.has_providers("a.Orders", "location", locations | {"10.0.9.9:20880": "unknown"})


def test_dashboard_page(demo, page, processes):
    processes.wait("demo", "the story ends", lambda: "billing has moved" in processes.log("demo"))
    assert "root does not exist" not in processes.log("demo")
    guide = page(pages.DASHBOARD)
    guide.environment |= {"KUBECONFIG": os.environ["KUBECONFIG"], "ZOOBRIDGE_CONFIG": demo.config}
    guide.run()
