"""A short request whose transaction would exceed a low `jute.maxbuffer` stops no server."""

import pytest
from kazoo.exceptions import BadArgumentsError

from framework.membership import THREE, started
from framework.zookeeper import Server, connect, disconnect

LOW_LIMIT = "jute.maxbuffer=1024"


def close_a_large_session(address):
    client = connect(address)
    for name in (*range(500), "x" * 900):
        client.create(f"/{name}", ephemeral=True)
    disconnect(client)


def test_session_with_many_ephemerals_is_closed(processes):
    server = Server(processes, "ours", LOW_LIMIT, "forceSync=no").start()
    close_a_large_session(server.address)
    assert server.mode()
    server.stop()
    assert connect(server.start().address).get_children("/") == ["zookeeper"]


def test_session_is_closed_within_the_limit_of_a_follower(processes):
    members = started(processes)
    members.stop(3)
    members.serve(1, 2)
    members.configure(3, THREE, LOW_LIMIT)
    members.start(3)
    members.serve(3)
    close_a_large_session(members[1].address)
    members.serve(3)
    assert "give all members the same jute.maxbuffer" not in members[3].log()
    assert not connect(members[3].address).exists("/0")


def test_long_configuration_is_rejected(network, processes):
    members = started(processes, LOW_LIMIT, "reconfigEnabled=true", "skipACL=yes")
    client = connect(members[1].address)
    with pytest.raises(BadArgumentsError):
        for myid in range(4, 60):
            accepted, _ = client.reconfig(f"server.{myid}=127.0.0.{myid}:2888:3888:observer;2181", None, None)
    assert 1900 < len(accepted) < 2048
    members.serve(*THREE)
    assert client.get("/zookeeper/config")[0] == accepted
