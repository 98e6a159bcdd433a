"""The server takes over directories that Apache's members have left after restarts under load: see aged/record.py."""

import tarfile

import pytest

from compat.aged.record import PlainMembers, archive, has_repeats, lock_pzxids
from framework.membership import THREE
from framework.process import run
from framework.programs import zoobridge
from framework.zookeeper import Server, Writer

LONG = pytest.mark.long(name="members")
# In both recordings, this is the member that has restarted.
AGED = 1


def recorded(processes, recording, version, *settings):
    members = PlainMembers(processes, version, *settings)
    with tarfile.open(archive(recording)) as files:
        files.extractall(processes.directory)
    return members


def replace(members, myid):
    """The steps of the manual, up to the start."""
    server = members[myid]
    members.tool("backup", "--dir", server.data, "--to", server.data.with_name("backup"))
    assert run(zoobridge(), "server", "--config", server.config, "--check").startswith("good")
    members.stop(myid)
    server.kind = "ours"


def assert_each_can_lead(members):
    for leader in THREE:
        members.serve(leader)
        members.lead(leader, *(myid for myid in THREE if myid != leader))
        members.serve(*THREE)
        assert members[leader].mode() == "leader"
        assert run(zoobridge(), "server", "members", "--server", members[leader].address).count(":participant") == 3


def test_members_of_3_4_that_differ_serve_until_the_minority_is_reset(processes):
    members = recorded(processes, "3.4.14", "3.4.14", "reconfigEnabled=true", "skipACL=yes")
    for myid in THREE:
        replace(members, myid)
    members.lead(AGED, 2, 3)
    members.serve(*THREE)
    right = lock_pzxids(members[2])
    assert lock_pzxids(members[AGED]) != right == lock_pzxids(members[3])
    assert_each_can_lead(members)
    members.stop(AGED)
    listed = members.tool("compare", "--dir", members[AGED].data, "--with", members[2].data).stdout
    assert {line.split()[0] for line in listed.splitlines()} == {"states", "stat"}
    members.tool("reset", "--config", members[AGED].config)
    members.start(AGED)
    members.serve(*THREE)
    assert [lock_pzxids(members[myid]) for myid in THREE] == [right] * 3
    assert run(zoobridge(), "server", "members", "--server", members[3].address, "--remove", "1").count(":participant") == 2


def test_a_log_of_3_8_with_repeats_is_served_and_restored(processes):
    members = recorded(processes, "3.8.4", "3.8.4")
    assert has_repeats(members[AGED])
    assert "mismatches=0" in members.tool("verify", "--dir", members[AGED].data).stdout
    for myid in THREE:
        replace(members, myid)
    members.lead(AGED, 2, 3)
    assert_each_can_lead(members)
    assert not any("digest" in members[myid].log() for myid in THREE)
    restored = Server(processes)
    members.tool("restore", "--from", members[AGED].data.with_name("backup"), "--dir", restored.data, "--end-sessions")
    assert lock_pzxids(restored.start()) == lock_pzxids(members[2])


@LONG
@pytest.mark.parametrize(("recording", "version"), [("3.4.14", "3.4.6"), ("3.4.14", "3.4.14"), ("3.8.4", "3.8.4")])
def test_a_rolling_migration_keeps_the_session_and_all_writes(processes, recording, version):
    members = recorded(processes, recording, version)
    members.start(*THREE)
    order = members.leader_last()
    addresses = [members[myid].address for myid in THREE]
    writer = Writer(",".join(addresses))
    for myid in order:
        replace(members, myid)
        members.start(myid)
        members.leader_last()
        writer.progresses(f"member {myid} is replaced")
    writer.stop()
    members.serve(*THREE)
    writer.verify(addresses)
    members.written |= {path[1:] for path in writer.written}
    assert_each_can_lead(members)
