"""Two real Dubbo 3.3 applications shift their calls at the same time, and each page has only its own facts."""

from pathlib import Path

import pytest

from e2e.applications import REGISTRY, dubbo, start_zookeeper
from e2e.dashboard_shop import Shop
from e2e.test_traffic import STAGING
from framework.kubernetes import StandInApi
from framework.network import Network, listens
from framework.process import Processes

pytestmark = pytest.mark.long(name="dashboard")

# Both provide it, each in its own group.
COMMON = "com.acme.RefundService:1.0.0"
ONLY_INSTANCES = "-Ddubbo.application.register-mode=instance"


def test_each_application_has_its_own_share(zoobridge: Path, network: Network, processes: Processes, api: StandInApi) -> None:
    shop = Shop(zoobridge, processes, api, start_zookeeper(network, processes).address)
    providers = {
        "10.244.1.1": ("orders", REGISTRY),
        "10.244.2.1": ("orders", STAGING),
        "10.244.1.2": ("stock", REGISTRY, ONLY_INSTANCES),
        "10.244.2.2": ("stock", STAGING),
    }
    for address, (name, *properties) in providers.items():
        network.add_machine(address, f"{address}/16", "zb-pods")
        keys = [f"com.acme.{'Order' if name == 'orders' else 'Stock'}Service:1.0.0?warmup=0", f"{COMMON}?group={name}&warmup=0"]
        home = processes.directory / address
        command = dubbo("dubbo3", name, *properties, provide=keys, address=address, home=home)
        processes.start(address, "ip", "netns", "exec", address, *command)
    for address in providers:
        processes.wait(address, "the provider has started", lambda address=address: listens(8080, address))
    applications, _ = shop.registry.client.get("/dubbo/mapping/com.acme.RefundService")
    assert set(applications.decode().split(",")) == {"orders", "stock"}

    def shift(orders: str, stock: str) -> None:
        shop.service("orders-zk", exports="registration", dubbo="", dubbo3="", traffic=orders)
        shop.service("stock-zk", exports="registration", dubbo3="", traffic=stock)

    shift("0%", "0%")
    shop.pods("orders-zk", ["10.244.2.1"])
    shop.pods("stock-zk", ["10.244.2.2"])
    page = shop.open()
    page.shows("#applications", "Moving 2", "orders Share 0%", "stock Share 0%")
    for requested, shown in [(("5%", "100%"), ("4.8%", "99.9%")), (("50%", "20%"), ("50%", "20%"))]:
        shift(*requested)
        shop.visit("")
        page.shows("#applications", f"orders Share {shown[0]}", f"stock Share {shown[1]}")
        for name, other, share in [("orders", "stock", shown[0]), ("stock", "orders", shown[1])]:
            shop.visit(f"application/{name}")
            page.shows("#shares", f"{share} of the calls go to 1 pod", f"default/{name}-zk")
            details = shop.dashboard.application(name)
            assert (
                {one["service"] for one in details["shares"]}
                == {one["name"] for one in details["services"]}
                == {f"default/{name}-zk"}
            )
            assert len(details["providers"]) == 2 and not details["problems"]
            assert f"{other}-zk" not in page.text("main") and "MetadataService" not in page.text("main")
    page.check_both_languages("two-moves")
