"""Dynamic reconfiguration of an ensemble with members of both kinds, while a client writes."""

import contextlib
import re

import pytest
from kazoo.exceptions import KazooException

from framework.process import eventually
from framework.zookeeper import Ensemble, Writer, connect, disconnect


def reconfigure(ensemble, joining=None, leaving=None):
    """Repeats the request as an operator does: it is refused while a new member synchronizes."""

    def is_accepted():
        client = connect(",".join(member.address for member in ensemble.running()))
        with contextlib.ExitStack() as stack, contextlib.suppress(KazooException):
            stack.callback(disconnect, client)
            return client.reconfig(joining=joining, leaving=leaving, new_members=None)

    eventually("the reconfiguration is accepted", is_accepted)


def configuration(ensemble):
    """The data of /zookeeper/config, which must be the same on all members."""
    found = set()
    for member in ensemble.running():
        client = connect(member.address)
        client.sync("/")
        found.add(client.get("/zookeeper/config")[0].decode())
        client.stop()
    assert len(found) == 1
    return found.pop()


def has_duplicates_from_an_apache_leader(member, ensemble):
    """Apache 3.8 logs transactions again if a synchronization fails (ZOOKEEPER-4394). Their replay counts as digest mismatches."""
    epochs = {int(zxid) >> 32 for zxid in re.findall(r"(\d+)\(highestZxid\) > ", member.log())}
    led_by_ours = {int(epoch) for other in ensemble.members for epoch in re.findall(r"leading epoch=(\d+)", other.log())}
    return '"pif" is null' in member.log() and bool(epochs) and epochs.isdisjoint(led_by_ours)


@pytest.mark.long(name="members")
@pytest.mark.parametrize("version", ["3.9.3", "3.8.4"])
def test_members_join_and_leaders_leave(processes, version):
    ensemble = Ensemble(processes, ["ours", "apache", "ours"], "reconfigEnabled=true", "skipACL=yes", version=version).start()
    for myid, kind in enumerate(("apache", "ours", "apache", "ours"), 4):
        ensemble.add(kind, ensemble.line(myid, "observer"))
    writer = Writer(",".join(member.address for member in ensemble.members))
    for myid, member in enumerate(ensemble.members[3:], 4):
        leader = ensemble.leader()
        leader_id = ensemble.members.index(leader) + 1
        member.launch()
        reconfigure(ensemble, joining=ensemble.line(myid))
        # The new member knows only the first three, and the leader may be the last of those.
        ensemble.leader()
        reconfigure(ensemble, leaving=str(leader_id))
        # A removed Apache member may not find a leader of ours, which connects only to configured addresses.
        if leader.kind == "ours":
            ensemble.leader()
        leader.stop()
        ensemble.leader()
        last = configuration(ensemble)
        assert f"server.{myid}=" in last and f"server.{leader_id}=" not in last
    members = ensemble.running()
    for member in members:
        member.stop()
    assert configuration(ensemble.start(*members)) == last
    writer.stop()
    writer.verify(member.address for member in members)
    writer.verify_members([member for member in members if not has_duplicates_from_an_apache_leader(member, ensemble)])
