"""A team that moves sees its own share, a true next step, and a manifest that it can apply."""

import json
from pathlib import Path

import pytest
import yaml
from selenium.webdriver.common.keys import Keys
from selenium.webdriver.support.select import Select

from e2e.dashboard import Dashboard, Page, Registry, add_pod
from e2e.dashboard_shop import GATE, NAMESPACE, SPRING, Shop
from framework.kubernetes import PODS, StandInApi
from framework.process import Processes, eventually
from framework.zookeeper import Server

pytestmark = pytest.mark.long(name="dashboard")

CACHE = "com.acme.common.CacheAdmin"
STAGED = {"exports": "registration", "dubbo": ""}
SPRING_PODS = {"exports": "pod", "spring-port": "8080"}


@pytest.fixture
def shop(zoobridge: Path, processes: Processes, api: StandInApi, server: Server) -> Shop:
    return Shop(zoobridge, processes, api, server.address)


def test_an_application_has_nothing_of_another_that_provides_the_same_interface(shop: Shop) -> None:
    for last in range(1, 5):
        shop.registry.provide("orders", f"10.0.1.{last}", CACHE, "&group=orders")
    shop.registry.provide("coupons", "10.0.2.1", CACHE, "&group=coupons")
    shop.registry.consume("web", "10.0.3.1", CACHE, "1.0.0&group=retired")
    shop.stage("orders", PODS[0], CACHE, more="&group=orders")
    shop.service("orders-zk", **STAGED, traffic="5%")
    shop.pods("orders-zk", PODS[:1])
    page = shop.open("application/orders")
    page.shows("#shares", "5% of the calls go to 1 pod", "default/orders-zk")
    page.shows("#step", "raise zoobridge.io/traffic")

    for last in range(1, 4):
        override = f"override://10.0.1.{last}:20880/{CACHE}?category=configurators&group=orders&version=1.0.0&weight=1"
        shop.registry.url(CACHE, "configurators", override)
    # The VMs now weigh 103 together, and the bridge lowers the pod's weight from 21 to 5.
    page.shows("#shares", "4.6% of the calls go to 1 pod")

    shop.pod("orders-zk", PODS[1], {"Ready": "False"})
    page.shows("#providers", f"Not registered Not ready default/pod-{PODS[1]}")
    page.check_both_languages("own-share")
    shop.visit("application/coupons")
    page.shows("#step", "complete the manifest below")
    assert 'zoobridge.io/traffic: "0%"' in page.text("#objects") and "a share of the calls already" not in page.text("#manifest")
    assert not page.text("#shares") and not page.text("#problems") and "default/" not in page.text("main")
    shop.visit(f"name/coupons%2F{CACHE}:1.0.0")
    page.shows("#providers", "10.0.2.1:20880")
    assert not page.text("#problems") and not page.text("#shares")
    shop.visit("")
    page.shows("#applications", "orders Share 4.6% 1 pod not published", "coupons 0%")


def test_the_next_step_follows_the_steps_of_spring_cloud(shop: Shop) -> None:
    machines = [shop.spring_instance("stock", f"10.0.1.{last}") for last in (1, 2)]
    shop.service("stock-zk", **SPRING_PODS, traffic="0%")
    shop.pods("stock-zk", PODS[:2], spring="stock")
    page = shop.open()
    page.shows(".filters", "Not started 0 Moving 1")
    page.click("#applications a", "stock")
    for share, percent, step in [
        ("0%", "0% of the calls go to 2 pods", "and then raise"),
        ("0.05", "0% of the calls go to 2 pods", "is invalid"),
        ("5%", "0% of the calls go to 2 pods Requested: 5%", "too small for one pod"),
        ("40%", "33.3% of the calls go to 1 pod", "and then raise"),
        ("100%", "50% of the calls go to 2 pods Requested: 100%", "stop the providers outside"),
    ]:
        shop.service("stock-zk", **SPRING_PODS, traffic=share)
        page.shows("#step", step)
        page.shows("#shares", percent)
        assert not page.text("#problems"), share
        if share == "5%":
            page.shows("#warnings", "smallest step is 34%")
            page.check_both_languages("step")
    page.shows("#can-stop", "Yes")
    for path in machines:
        shop.registry.client.delete(path)
    page.shows("#step", "remove zoobridge.io/traffic")
    shop.service("stock-zk", **SPRING_PODS)
    page.shows("#step", "Nothing is left to move")


def test_a_second_deployment_replaces_pods_that_register_themselves_and_keeps_its_share(shop: Shop) -> None:
    add_pod(shop.api, "old", PODS[0])
    for name in ("a.Orders", "a.Refunds"):
        shop.registry.provide("orders", PODS[0], name, "&release=2.7.23")
    page = shop.open("application/orders")
    page.shows("#step", "Its pods register themselves")
    shop.pod("orders-zk", PODS[2], {"Ready": "False", GATE: "False"})
    shop.service("orders-zk", **STAGED, traffic="0%")
    page.shows("#step", "Some pods are not published")
    shop.api.request("DELETE", f"{NAMESPACE}/pods/pod-{PODS[2]}?gracePeriodSeconds=0")

    shop.stage("orders", PODS[1], "a.Orders")
    shop.pods("orders-zk", PODS[1:2])
    for share in ("0%", "100%"):
        shop.service("orders-zk", **STAGED, traffic=share)
        page.shows("#shares", f"Requested: {share}")
        page.shows("#step", "some callers would find nobody")
        page.shows("#can-stop", "No", "a.Refunds")
    page.check_both_languages("can-stop")
    shop.stage("orders", PODS[1], "a.Refunds")
    page.shows("#step", "scale the old pods")
    shop.service("orders-zk", **STAGED, traffic="5%")
    page.shows("#step", "and then raise")
    page.click("#manifest button", "Show the manifest")
    page.shows("#objects", "namespace: default")
    service, _ = yaml.safe_load_all(page.text("#objects"))
    assert service["metadata"]["annotations"]["zoobridge.io/traffic"] == "5%"


def test_the_metadata_service_connects_no_applications_and_a_closed_gate_is_the_reason(shop: Shop) -> None:
    shop.registry.client.create("/dubbo/mapping/org.apache.dubbo.metadata.MetadataServiceV2", b"orders,stock", makepath=True)
    shop.registry.consume("stock", "10.0.1.2", "org.apache.dubbo.metadata.MetadataServiceV2")
    shop.registry.dubbo_instance("orders", "10.0.1.1")
    shop.registry.dubbo_instance("stock", "10.0.1.2")
    shop.stage("orders", PODS[0], "a.Orders")
    shop.pod("orders-zk", PODS[0], {"ContainersReady": "True", "Ready": "False"})
    page = shop.open("application/orders")
    page.shows("#providers", "Not registered", "Its readiness gate is closed")
    page.shows("#problems", "Not served")
    shop.visit("application/stock")
    page.shows("#providers", "10.0.1.2:20880")
    assert "default/" not in page.text("main") and "MetadataService" not in page.text("main")


def test_pods_that_crash_beside_a_vm_have_begun_to_move(shop: Shop) -> None:
    shop.registry.provide("OrderCenter", "10.0.1.1", "a.Orders")
    shop.service("ordercenter-zk", **STAGED, traffic="0%")
    shop.pod("ordercenter-zk", PODS[0], {"Ready": "False"})
    page = shop.open()
    page.shows("#applications", "Not started 0 Moving 1", "OrderCenter 1 pod not published")


def test_a_manifest_is_copied_only_when_it_can_be_applied(shop: Shop) -> None:
    shop.registry.provide("orders", "10.0.1.1", "a.Orders", "&release=2.7.23")
    shop.spring_instance("stock", "10.0.2.1", zone="west")
    shop.spring_instance("carts", "10.0.3.1", host="10.0.3.1")
    page = shop.open("application/orders")

    def is_ready() -> bool:
        return "Ready to apply" in page.text("#manifest") and bool(page.text("[data-copy=objects]:enabled"))

    def fill(namespace: str = "shop", image: str = "registry.example/orders:1.4", address: str = "zookeeper://zk1:2181") -> None:
        for name, text in [("namespace", namespace), ("image", image), ("address", address)]:
            page.fill(name, text)

    page.shows("#gaps", "Enter the namespace", "Enter the image", "loopback")
    page.check_both_languages("manifest-draft")
    for mistake, gap in [
        ({"namespace": "Shop"}, "Enter the namespace"),
        ({"image": 'a"b: c'}, "Enter the image"),
        ({"address": "nacos://zk1"}, "Its address cannot be extended"),
        ({"address": "zookeeper://zk1:2181?group=d"}, "/d"),
        ({"address": "zookeeper://shop:SECRET@zk1:2181"}, "is not sent"),
    ]:
        fill(**mistake)
        page.shows("#gaps", gap)
        assert not is_ready() and "SECRET" not in page.driver.find_element("id", "json").get_attribute("href")
    fill()
    page.shows("#command", "--namespace shop --image registry.example/orders:1.4 --address zookeeper://zk1:2181")
    assert is_ready()
    page.check_both_languages("manifest")
    copied = page.copy("objects")
    service, deployment = yaml.safe_load_all(copied)
    assert service["metadata"]["namespace"] == deployment["metadata"]["namespace"] == "shop"
    assert deployment["spec"]["template"]["spec"]["containers"][0]["image"] == "registry.example/orders:1.4"
    assert "zookeeper://zk1:2181?" in copied
    page.driver.find_element("id", "values").send_keys(Keys.CONTROL, "a")
    assert page.driver.execute_script("return getSelection().toString()").strip() == page.text("#values").strip()

    shop.visit("application/stock")
    page.shows("#step", "Print it with the command below")
    fill(address="zk1:2181")
    page.shows("#command", "--address zk1:2181")
    page.shows("#gaps", "The values of the metadata are hidden")
    assert not is_ready() and page.copy("command").endswith(" stock")
    shop.visit("application/carts")
    page.shows("#step", "Pods that keep registering themselves need none")
    page.shows("#manifest", "remove it from the instances first", "zoobridge manifest --server")
    page.check_isolation(shop.dashboard.url)


def test_a_shop_without_a_cluster_sees_every_host_and_port(zoobridge: Path, processes: Processes, server: Server) -> None:
    registry = Registry(server.address)
    registry.instance("stock", "VM_0_12_centos", sslPort=8443, payload={"@class": SPRING, "metadata": {}})
    endpoints = json.dumps([{"port": 20880, "protocol": "dubbo"}, {"port": 50051, "protocol": "tri"}])
    metadata = {"dubbo.metadata.revision": "1f", "dubbo.endpoints": endpoints}
    registry.instance("prices", "WIN-SRV02", port=20880, payload={"metadata": metadata})
    registry.client.create("/dubbo/mapping/a.Prices", b"prices", makepath=True)
    dashboard = Dashboard(zoobridge, processes, "--server", server.address)
    page = Page()
    page.driver.get(f"{dashboard.url}#/machines")
    page.shows("#machines", "vm_0_12_centos stock 8080, 8443", "win-srv02 prices 20880, 50051")
    page.shows("#caveats", "some of these hosts may be pods")
    page.click("#machines a", "vm_0_12_centos")
    page.shows("#providers", "vm_0_12_centos:8080 Further ports: 8443")
    page.driver.get(f"{dashboard.url}#/address/WIN-SRV02:50051")
    page.shows("#providers", "win-srv02:20880 Further ports: 50051")
    page.open_match("vm_0_12_centos:8443", "vm_0_12_centos")
    page.open_match("a.Prices", "a.Prices")
    assert " ".join(page.text("#providers .title").split()) == "Providers 1 address of unknown state"


def test_no_filter_shows_a_team_as_moved_while_its_providers_are_on_vms(shop: Shop, tmp_path: Path) -> None:
    shop.api.apply("api/v1/namespaces/jobs", "v1", "Namespace", {"name": "jobs"})
    add_pod(shop.api, "inv-web", PODS[0])
    add_pod(shop.api, "inv-job", PODS[1], namespace="jobs")
    shop.registry.provide("inv-web", PODS[0], "a.Web", "&owner=inv")
    shop.registry.provide("inv-core", "10.0.1.1", "a.Core")
    shop.registry.consume("inv-core", PODS[1], "a.Web")
    for name in ("mar-1", "58-daojia", "market-1"):
        shop.registry.instance(name, "10.0.2.1")
    page = shop.open()
    page.shows("#progress", "20% in pods")
    for group, value in [("owner", "inv"), ("namespace", "default")]:
        shop.visit(f"?filter=inv-&stage=not-started&{group}={value}")
        page.shows(".omission", "No percentage", f"no {group}")
        page.shows(".filters [aria-pressed=true]", "Not started")
    shop.visit("")
    page.resize(390, 800)
    page.shows("#sort", "Problems first")
    Select(page.driver.find_element("id", "sort")).select_by_value("-application")
    eventually("a phone can sort", lambda: page.text("#applications a") == "market-1")
    rows = page.download(tmp_path / "applications.csv")
    assert [row["application"] for row in rows] == ["market-1", "'mar-1", "inv-web", "inv-core", "58-daojia"]
    assert rows[0]["lowestShare"] == ""


def test_a_rollout_shows_its_revisions_and_is_no_problem(shop: Shop) -> None:
    shop.registry.provide("orders", "10.0.1.1", CACHE)
    shop.stage("orders", PODS[0], CACHE)
    shop.service("orders-zk", **STAGED, split="rollout/orders")
    spec = {"strategy": {"canary": {"trafficRouting": {}, "steps": [{"setWeight": 50}, {"pause": {}}]}}}
    rollout = "apis/argoproj.io/v1alpha1/namespaces/default/rollouts/orders"
    status = {"observedGeneration": "1", "currentStepIndex": 1, "stableRS": "old", "currentPodHash": "old"}
    for path, part in ((rollout, {"spec": spec}), (f"{rollout}/status", {"status": status})):
        shop.api.apply(path, "argoproj.io/v1alpha1", "Rollout", {"name": "orders"}, **part)
    shop.pods("orders-zk", PODS[:1])
    page = shop.open("application/orders")
    page.shows("#releases", "old: 0 % on 1 pod", "rollout/orders")
    page.shows("#step", "A first revision gets no calls")
    page.shows("#providers", "may give its revision no weight")
    details = shop.dashboard.application("orders")
    assert not details["problems"] and "zoobridge.io/split: rollout/orders" in json.dumps(details["manifest"])
    page.check_both_languages("rollout")
