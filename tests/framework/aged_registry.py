"""A registry after years of use by other clients. The same seed gives the same znodes."""

import dataclasses
import itertools
import json
import random
import struct
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote_plus

from kazoo.client import KazooClient

VERBS = ("create", "query", "update", "cancel", "list", "export")
NOUNS = ("Order", "OrderItem", "ByCustomer", "Batch", "Invoice")
CATEGORIES = ("providers", "consumers", "configurators", "routers")
ROOTS = ("/dubbo", "/dubbo/config", "/dubbo/config/dubbo", "/dubbo/mapping", "/dubbo/metadata", "/services")
ROOTS_OF_KAFKA = ("/kafka", "/kafka/topics")
# For each application. Dubbo never deletes the directories and the mapping of an interface.
LIVE_INTERFACES, DEAD_INTERFACES, HOSTS = 10, 5, 2
CREATED_MS = 1_700_000_000_000


class Znode(NamedTuple):
    path: str
    data: str = ""
    # The number of its host, from 1; 0 if it is persistent.
    session: int = 0


def dubbo_url(side: str, interface: str, host: str, application: str, methods: str = "get") -> str:
    """The name of a provider's or consumer's znode, as Dubbo 2.7 writes it."""
    start = {
        "provider": f"dubbo://{host}:20880/{interface}?anyhost=true&deprecated=false&dynamic=true&generic=false",
        "consumer": f"consumer://{host}/{interface}?category=consumers&check=false&init=false&qos.enable=false&sticky=false",
    }[side]
    return quote_plus(
        f"{start}&application={application}&dubbo=2.0.2&interface={interface}&metadata-type=remote&methods={methods}"
        f"&pid=4711&release=2.7.23&revision=1.4.2&side={side}&timeout=3000&timestamp={CREATED_MS}"
    )


def interface_name(application: int, number: int) -> str:
    return f"org.legacy.team{application}.api.Service{number}"


def host_address(host: int) -> str:
    return f"10.{100 + host // 62_500}.{host // 250 % 250}.{1 + host % 250}"


@dataclasses.dataclass(frozen=True)
class AgedRegistry:
    """With nine consumers for each provider, an application has 330 znodes."""

    applications: int = 3
    consumers_per_provider: int = 9
    seed: int = 1

    def znodes(self) -> Iterator[Znode]:
        """Parents come before their children."""
        yield from map(Znode, ROOTS + ROOTS_OF_KAFKA)
        for application in range(self.applications):
            yield from self.of_application(application)

    def of_application(self, application: int) -> Iterator[Znode]:
        name, hosts = f"legacy-{application}", range(1 + application * HOSTS, 1 + (application + 1) * HOSTS)
        for number in range(LIVE_INTERFACES + DEAD_INTERFACES):
            interface = interface_name(application, number)
            yield Znode(f"/dubbo/{interface}")
            yield from (Znode(f"/dubbo/{interface}/{category}") for category in CATEGORIES)
            yield Znode(f"/dubbo/mapping/{interface}", f"retired-{application},{name}")
            if number < LIVE_INTERFACES:
                yield from self.of_live_interface(interface, name, hosts)
        yield Znode(f"/dubbo/metadata/{name}")
        for revision in ("retired", "current"):
            yield Znode(f"/dubbo/metadata/{name}/{revision}", json.dumps({"app": name, "revision": revision, "services": {}}))
        yield Znode(f"/services/{name}")
        for host in hosts:
            address = host_address(host)
            payload = {
                "@class": "org.apache.dubbo.registry.zookeeper.ZookeeperInstance",
                "metadata": {"dubbo.metadata.revision": "current"},
            }
            instance = {"name": name, "id": f"{address}:20880", "address": address, "port": 20880, "payload": payload}
            yield Znode(f"/services/{name}/{address}:20880", json.dumps(instance), host)
        yield from (Znode(f"/kafka/topics/{name}{below}") for below in ("", "/partitions", "/partitions/0"))
        yield Znode(f"/kafka/topics/{name}/partitions/0/state", '{"leader":1,"isr":[1,2,3]}')

    def of_live_interface(self, interface: str, application: str, hosts: range) -> Iterator[Znode]:
        # The number of consumers changes no other znode.
        choices = random.Random(f"{self.seed} {interface}")
        methods = ",".join(choices.sample([verb + noun for verb in VERBS for noun in NOUNS], choices.randint(8, 24)))
        yield from (Znode(f"/dubbo/metadata/{interface}{below}") for below in ("", "/provider"))
        yield Znode(f"/dubbo/metadata/{interface}/provider/{application}", json.dumps({"methods": methods.split(",")}))
        for host in hosts:
            url = dubbo_url("provider", interface, host_address(host), application, methods)
            yield Znode(f"/dubbo/{interface}/providers/{url}", session=host)
        for host in choices.sample(range(1, 2_001), len(hosts) * self.consumers_per_provider):
            url = dubbo_url("consumer", interface, host_address(host), f"caller-{host // 8}", methods)
            yield Znode(f"/dubbo/{interface}/consumers/{url}", session=host)

    def write(self, client: KazooClient) -> None:
        """Adds a small registry to a running server. The client's session gets all ephemerals."""
        znodes = (znode for znode in self.znodes() if znode.path not in ROOTS or not client.exists(znode.path))
        while batch := list(itertools.islice(znodes, 200)):
            transaction = client.transaction()
            for path, data, session in batch:
                transaction.create(path, data.encode(), ephemeral=session > 0)
            assert transaction.commit() == [znode.path for znode in batch]

    def write_snapshot(self, data_directory: Path) -> None:
        """Gives the registry to a server that has not started yet. Its sessions last for a day."""

        def text(value: str) -> bytes:
            return struct.pack(">i", len(value)) + value.encode()

        znodes = [*map(Znode, ("", "/zookeeper", "/zookeeper/quota")), *self.znodes()]
        sessions = sorted({znode.session for znode in znodes} - {0})
        body = bytearray(b"ZKSN" + struct.pack(">iqi", 2, -1, len(sessions)))
        body += b"".join(struct.pack(">qi", session, 86_400_000) for session in sessions)
        # ACL 1 allows everything.
        body += struct.pack(">iqii", 1, 1, 1, 31) + text("world") + text("anyone")
        for path, data, session in znodes:
            body += text(path) + text(data) + struct.pack(">qqqqqiiiqq", 1, 1, 1, CREATED_MS, CREATED_MS, 0, 0, 0, session, 1)
        body += text("/")
        body += struct.pack(">q", zlib.adler32(body)) + text("/")
        (data_directory / "version-2").mkdir()
        (data_directory / "version-2/snapshot.1").write_bytes(body)
