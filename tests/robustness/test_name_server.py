"""A name server that fails, is slow or has stale answers separates neither the members, nor the bridge from them."""

import json
import os
import shutil

import pytest

from framework.certificates import issue
from framework.name_server import NameServer
from framework.network import free_port, ip
from framework.process import eventually
from framework.zookeeper import Server, children, connect

IDS = (1, 2, 3)


class Machines:
    """Three members that are listed by name, each on a machine of its own."""

    def __init__(self, network, processes, *settings):
        ip("link add lan address 02:00:00:00:00:01 up type bridge", "address add 192.0.2.254/24 dev lan")
        self.dns = NameServer(network, "192.0.2.254", {f"zk{myid}.example": f"192.0.2.{myid}" for myid in IDS})
        lines = [f"server.{myid}=zk{myid}.example:2888:3888" for myid in IDS]
        lines += ["initLimit=30", "syncLimit=30", "clientPortAddress=0.0.0.0", *settings]
        self.members = [Server(processes, "ours", *lines, name=f"zk{myid}", host=f"192.0.2.{myid}", myid=myid) for myid in IDS]
        for member in self.members:
            network.add_machine(member.name, f"{member.host}/24", "lan")

    def start(self, *members):
        for member in members or self.members:
            member.launch("ip", "netns", "exec", member.name)
        return self.leader()

    def leader(self):
        def find():
            modes = {member.mode(): member for member in self.members if member.is_running()}
            return None not in modes and modes.get("leader")

        return eventually("all running members serve", find)

    def move(self, member):
        """Gives a stopped member another address, which DNS does not know."""
        member.host += "0"
        ip(f"-n {member.name} -4 address flush dev eth0", f"-n {member.name} address add {member.host}/24 dev eth0")


def epoch(member):
    return int((member.data / "version-2/currentEpoch").read_text())


@pytest.mark.parametrize("state", ["silent", "servfail"])
def test_members_elect_a_leader_without_dns(network, processes, state):
    machines = Machines(network, processes)
    leader = machines.start()
    machines.dns.state = state
    leader.stop()
    machines.leader()
    assert machines.dns.faults
    eventually("a member warns", lambda: any("last known addresses" in member.log() for member in machines.members))


def test_members_start_with_slow_dns(network, processes):
    machines = Machines(network, processes, "quorumListenOnAllIPs=false", "electionPortBindRetry=1")
    machines.dns.delay = 2.5
    machines.start()


def test_a_moved_member_leads_while_dns_has_its_old_address(network, processes):
    """Two successive drains within the TTL. With equal data, the highest ID wins the second election."""
    machines = Machines(network, processes)
    machines.start()
    moved = machines.members[2]
    moved.stop()
    machines.leader()
    machines.move(moved)
    leader = machines.start(moved)
    before = epoch(leader)
    leader.stop()
    assert machines.leader() is moved
    assert epoch(moved) == before + 1
    eventually("the follower says why", lambda: any("its election connection" in member.log() for member in machines.members))


class Bridges:
    """Replicas that know one server by name, and publish one Service."""

    def __init__(self, zoobridge, network, processes, api, *settings, **zookeeper):
        self.zoobridge, self.processes, self.api = zoobridge, processes, api
        self.dns = NameServer(network, "127.0.0.53", {"zk.example": "127.0.0.1"})
        self.server = Server(processes, "ours", "maxSessionTimeout=60000", *settings).start()
        self.client = connect(self.server.address, timeout=60)
        self.config = processes.directory / "zoobridge.yaml"
        zookeeper = {"connect": f"zk.example:{self.server.port}", "sessionTimeout": "60s", **zookeeper}
        rules = [{"namespaces": ["default"], "formats": ["curator"], "names": ["*"]}]
        self.config.write_text(
            json.dumps({"cluster": "a", "zookeeper": zookeeper, "http": {"address": "127.0.0.1:0"}, "rules": rules})
        )
        api.service({"curator": "orders", "curator-port": "http"})

    def start(self, name):
        self.processes.start(name, self.zoobridge, "run", "--config", self.config, env={**os.environ, "POD_NAME": name})

    def publish(self, count):
        """Returns the czxid of the first pod's znode."""
        self.api.ready([f"10.244.0.{pod + 1}" for pod in range(count)])
        eventually("the test's client is connected", lambda: self.client.connected)
        eventually(f"{count} pods are published", lambda: len(children(self.client, "/services/orders")) == count)
        return self.client.exists("/services/orders/10.244.0.1:8080").czxid


@pytest.mark.parametrize("state", ["silent", "servfail"])
def test_a_standby_takes_over_without_dns(zoobridge, network, processes, api, state):
    bridges = Bridges(zoobridge, network, processes, api)
    bridges.start("leader")
    created = bridges.publish(1)
    bridges.start("standby")
    processes.wait("standby", "it is connected", lambda: "able to take over" in processes.log("standby"))
    bridges.dns.state = state
    assert processes.end("leader") == 0
    assert bridges.publish(2) == created
    assert bridges.dns.faults


def test_the_bridge_does_not_connect_after_nxdomain(zoobridge, network, processes, api):
    bridges = Bridges(zoobridge, network, processes, api)
    bridges.start("leader")
    created = bridges.publish(1)
    address = bridges.dns.names.pop("zk.example")
    bridges.server.stop()
    # With a remembered address, the error would be a refused connection.
    processes.wait("leader", "the lookup is the error", lambda: "failed: failed to lookup" in processes.log("leader"))
    bridges.server.start()
    bridges.dns.names["zk.example"] = address
    assert bridges.publish(2) == created


def test_tls_verifies_the_name_at_a_remembered_address(zoobridge, network, processes, api):
    ca, own, other = (issue(processes.directory, name) for name in ("ca", "server", "client"))
    port = free_port()
    settings = [f"secureClientPort={port}", f"ssl.keyStore.location={own}", f"ssl.trustStore.location={ca}"]
    tls = {"caFile": ca, "certFile": other, "keyFile": other}
    bridges = Bridges(zoobridge, network, processes, api, *settings, connect=f"server:{port}", tls=tls)
    bridges.dns.names["server"] = "127.0.0.1"
    bridges.start("leader")
    created = bridges.publish(1)
    bridges.dns.state = "servfail"

    # Another pod with a certificate of the same CA has got the address.
    bridges.server.stop()
    shutil.copy(other, own)
    bridges.server.start()
    processes.wait("leader", "the certificate is rejected", lambda: "NotValidForName" in processes.log("leader"))

    bridges.server.stop()
    issue(processes.directory, "server")
    bridges.server.start()
    assert bridges.publish(2) == created
    assert bridges.dns.faults
