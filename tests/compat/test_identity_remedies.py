"""A member has the wrong id or volume, and the test does what the server prints. Then it serves the expected data."""

import contextlib
import shutil

import pytest

from framework.membership import THREE, Members, started
from framework.network import ip
from framework.zookeeper import Server


@contextlib.contextmanager
def wrong_volume(members, myid, volume):
    """Gives a member a copy of this dataDir. Afterwards it starts on its own one, and all members must serve."""
    members.stop(myid)
    data = members[myid].data
    own = data.rename(data.with_name("unmounted"))
    shutil.copytree(volume, data)
    yield
    members.stop(myid)
    shutil.rmtree(data)
    own.rename(data)
    members.start(myid)
    members.serve(*THREE)


def foreign_volume(processes, myid, *settings):
    """The dataDir of the member with this id in another ensemble."""
    other = started(processes, *settings, name="other")
    other.stop(*THREE)
    return other[myid].data


def test_wrong_myid_is_corrected(processes):
    members = started(processes)
    members.stop(2, 3)
    file = members[3].data / "myid"
    for content, remedy in [
        ("2", "the data belong to server.3, and this is server.2: correct myid"),
        ("4", "there is no server.4: add that line, or correct the file"),
        ("zk3", "write the N of this server's server.N"),
        (None, "write the N of its server.N"),
    ]:
        members.stop(3)
        file.unlink()
        if content:
            file.write_text(content)
        assert remedy in members.refusal(3)
        file.write_text("3")
        members.start(3)
        members.serve(1, 3)


def test_line_of_a_new_member_is_added(processes):
    members = started(processes)
    members.configure(4, THREE)
    line = members.line(4, "observer")
    config = members[4].config
    config.write_text(config.read_text().replace(line, ""))
    assert "there is no server.4: add that line" in members.refusal(4)
    config.write_text(config.read_text() + line)
    members.start(4)
    members.serve(4)


def test_volume_of_another_member(processes):
    members = started(processes)
    members.stop(2)
    with wrong_volume(members, 3, members[2].data):
        members.start(2)
        # Container images write this file at each start.
        (members[3].data / "myid").write_text("3")
        assert "or mount the volume of server.3" in members.refusal(3)


def test_volume_of_another_static_ensemble(processes):
    members = started(processes)
    with wrong_volume(members, 3, foreign_volume(processes, 3)):
        members.start(3)
        for myid in THREE:
            members.logged(myid, "On the one with the wrong data, mount the right volume")
        members.serve(1, 2)
        assert not members[3].mode()


def test_volume_of_another_dynamic_ensemble(processes):
    members = started(processes, "reconfigEnabled=true")
    with wrong_volume(members, 3, foreign_volume(processes, 3, "reconfigEnabled=true")):
        members.serve(1, 2)
        assert "if the other members have other data, mount the right volume" in members.refusal(3)
        assert "mount this member's own volume" in members.tool_refusal("fork", "--config", members[3].config)


def test_volume_of_an_earlier_ensemble_without_an_id(processes):
    volume = foreign_volume(processes, 1)
    (volume / "version-2/zab.member").unlink()
    for name in ("acceptedEpoch", "currentEpoch"):
        (volume / "version-2" / name).write_text("100")
    members = started(processes)
    with wrong_volume(members, 1, volume):
        members.serve(2, 3)
        members.start(1)
        assert "Mount the right volume" in members.logged(1, "have a later epoch than the leader")


class Machine(Server):
    """A server in the network namespace that has its name."""

    def launch(self, *prefix):
        super().launch("ip", "netns", "exec", self.name, *prefix)


class Machines(Members):
    """Three members with the same ports and the same server.N lines, each at its own address."""

    def __init__(self, network, processes):
        super().__init__(processes)
        ip("link add machines up type bridge", "address add 192.0.2.254/24 dev machines")
        for myid in THREE:
            machine = Machine(processes, name=f"zk{myid}", host=f"192.0.2.{myid}", port=2181, myid=myid)
            network.add_machine(machine.name, f"{machine.host}/24", "machines")
            self.servers[myid] = machine

    def line(self, myid, role="participant"):
        return f"server.{myid}={self[myid].host}:2888:3888:{role};2181"


class Pods(Machines):
    """The members of a StatefulSet, which derive their server.N lines from their names."""

    def __init__(self, network, processes):
        super().__init__(network, processes)
        for myid in THREE:
            network.add_host(address=self[myid].host, name=f"zk-{myid - 1}.zk")

    def configure(self, myid, voters, *more):
        super().configure(myid, voters, f"pod=zk-{myid - 1}.zk:3", "clientPort=2181", *more)

    def line(self, myid, role="participant"):
        return ""


def test_volume_of_another_pod(network, processes):
    members = Pods(network, processes)
    members.start(*THREE, voters=THREE)
    members.serve(*THREE)
    members.stop(2)
    with wrong_volume(members, 3, members[2].data):
        members.start(2)
        assert "this pod is server.3: mount this pod's own volume" in members.refusal(3)


@pytest.mark.parametrize("leader", [1, 2])
def test_replaced_machine_has_the_id_of_another_member(network, processes, leader):
    members = Machines(network, processes)
    members.start(*THREE, voters=THREE)
    members.serve(*THREE)
    # The member that misses a write does not lead.
    follower = 3 - leader
    members.stop(follower)
    members.serve(leader)
    members.stop(3, leader)
    members.start(1, 2)
    members.serve(1, 2)
    assert members[leader].mode() == "leader"

    members.wipe(3)
    (members[3].data / "myid").write_text("2")
    members.start(3)
    assert "change the number in its myid file" in members.logged(3, "another server has the same id")
    advice = members.logged(1, "two servers have the same id")
    assert "stop it, or correct its myid" in advice and f"refused={members[3].host}" in advice
    members.stop(3)
    members.serve(1, 2)
    (members[3].data / "myid").write_text("3")
    members.start(3)
    members.serve(*THREE)
