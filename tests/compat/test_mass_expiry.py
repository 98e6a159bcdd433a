"""All sessions of a large bridge expire together. bench/expiry.py measures the same."""

import signal

import pytest

from framework.large_sessions import LONG_TIMEOUT_MS, Bystander, LargeSession
from framework.process import eventually
from framework.zookeeper import Ensemble, connect

SETTINGS = (f"maxSessionTimeout={LONG_TIMEOUT_MS}", "maxClientCnxns=0")
ZNODES = 632


def wait_for_ephemerals(ensemble, count):
    def counts():
        return {member.fields("mntr").get("zk_ephemerals_count") for member in ensemble.running()}

    eventually(f"{count} ephemeral znodes are left", lambda: counts() == {str(count)}, 600)


def test_a_session_outlives_a_leader_that_fails_before_its_batch(processes):
    ensemble = Ensemble(processes, ["ours"] * 3, *SETTINGS, "syncLimit=240").start()
    leader = ensemble.leader()
    # Each fills a batch.
    sessions = [LargeSession(leader.port, number, ZNODES, 600) for number in range(4)]
    followers = [member for member in ensemble.members if member is not leader]
    for member in followers:
        member.signal(signal.SIGSTOP)
    for session in sessions:
        assert session.resume(leader.port, 1000)
    eventually("the first batch is proposed", lambda: "has expired" in leader.log())
    assert not sessions[0].resume(leader.port, LONG_TIMEOUT_MS)
    assert sessions[1].resume(leader.port, LONG_TIMEOUT_MS)
    leader.stop(signal.SIGKILL)
    assert leader.log().count("has expired") == 1
    for member in followers:
        member.signal(signal.SIGCONT)
    successor = ensemble.leader()
    # The followers may or may not have logged the first batch.
    sessions[0].resume(successor.port, 1000)
    assert all(session.resume(successor.port, 1000) for session in sessions[2:])
    ensemble.start(leader)
    wait_for_ephemerals(ensemble, ZNODES)
    assert connect(leader.address).exists(sessions[1].last_path).ephemeralOwner == sessions[1].id


@pytest.mark.long(name="members")
def test_the_leader_and_other_clients_stay(processes):
    ensemble = Ensemble(processes, ["ours"] * 3, *SETTINGS, "tickTime=2000", "syncLimit=5").start()
    leader = ensemble.leader()
    sessions = [LargeSession(leader.port, number, ZNODES, 200) for number in range(229)]
    wait_for_ephemerals(ensemble, len(sessions) * ZNODES)
    bystanders = [Bystander(member.port) for member in ensemble.members]
    for session in sessions:
        assert session.resume(leader.port, 4000)
    wait_for_ephemerals(ensemble, 0)
    assert [bystander.states for bystander in bystanders] == [[], [], []] and ensemble.leader() is leader
