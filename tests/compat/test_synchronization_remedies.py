"""A member cannot complete its synchronization or has just restarted, and the test does what the manual says."""

import contextlib
import signal
import socket
import threading

import pytest

from e2e import pages
from framework.membership import THREE, Members, last_option, started
from framework.network import free_port
from framework.process import attempt, cleanup, eventually
from framework.programs import zoobridge

END_OF_SNAPSHOT = b"BenWasHere"
WARNING = "stopped during a synchronization"


def stall_after_snapshot(target):
    """Returns the port of a relay to a quorum port. It forwards nothing that follows the leader's snapshot."""
    port = free_port()
    listener = cleanup.enter_context(socket.create_server(("127.0.0.1", port)))

    def forward(source, sink):
        seen = b""
        with contextlib.suppress(OSError):
            while END_OF_SNAPSHOT not in seen and (byte := source.recv(1)):
                seen = seen[-len(END_OF_SNAPSHOT) :] + byte
                sink.sendall(byte)

    def serve():
        with contextlib.suppress(OSError):
            while True:
                learner = cleanup.enter_context(listener.accept()[0])
                leader = cleanup.enter_context(socket.create_connection(("127.0.0.1", target)))
                for ends in ((learner, leader), (leader, learner)):
                    threading.Thread(target=forward, args=ends, daemon=True).start()

    threading.Thread(target=serve, daemon=True).start()
    return port


def with_unfinished_snapshot(processes):
    """Member 1 runs, has installed the snapshot of member 3, and has received nothing after it."""
    members = started(processes)
    members.lead(3, 2)
    members.wipe(1)
    # The leader then no longer has all transactions in memory.
    members.serve(3)
    quorum_port = members.peer_ports[3].split(":")[0]
    config = members[1].config.read_text()
    members[1].config.write_text(config.replace(f":{quorum_port}:", f":{stall_after_snapshot(int(quorum_port))}:"))
    members.start(1)
    members.logged(1, "a snapshot from the leader has replaced all data")
    members[1].config.write_text(config)
    return members


def kill_all(members):
    for myid in THREE:
        members[myid].stop(signal.SIGKILL)


def assert_refused(members, data, tmp_path):
    for destination in (tmp_path / "refused", "-"):
        advice = members.tool_refusal("backup", "--dir", data, "--to", destination)
        assert "recovery.md#copy-a-member-with-an-unfinished-snapshot" in advice
    verified = attempt(zoobridge(), "server", "tool", "verify", "--dir", data)
    assert verified.returncode == 1 and "is replacing its data" in verified.stdout


def test_survivor_with_an_unfinished_snapshot_is_copied_and_elected(processes, page, tmp_path):
    guide = page(pages.RECOVERY)
    members = with_unfinished_snapshot(processes)
    assert_refused(members, members[1].data, tmp_path)
    kill_all(members)
    guide.directory = members[1].data.parent
    guide.run("Copy a member with an unfinished snapshot")
    assert WARNING in guide.output and "znode path=/written-1 " in guide.output
    assert_refused(members, guide.directory / "survivor", tmp_path)
    checked = attempt(zoobridge(), "server", "--config", members[1].config, "--check")
    assert checked.returncode == 0 and WARNING in checked.stderr

    for myid in (2, 3):
        members.wipe(myid)
    members.start(*THREE)
    members.serve(*THREE)
    assert "It leads" in members.logged(1, WARNING)
    members.tool("backup", "--dir", members[1].data, "--to", tmp_path / "backup")


def test_member_that_completes_its_snapshot_is_backed_up(processes, tmp_path):
    members = with_unfinished_snapshot(processes)
    members.start(1)
    members.serve(1)
    members.tool("backup", "--dir", members[1].data, "--to", tmp_path / "backup")
    assert WARNING not in members[1].log()


@pytest.mark.parametrize("command", ["rescue", "fork"])
def test_unfinished_snapshot_is_known_until_a_standalone_server_serves_it(processes, tmp_path, command):
    members = with_unfinished_snapshot(processes)
    kill_all(members)
    members.configure(1, (), f"clientPort={members[1].port}")
    members[1].config.write_text(members[1].config.read_text().replace(members.line(1, "observer"), ""))
    warned = members.tool(command, "--config", members[1].config).stderr
    assert WARNING in warned
    if command == "rescue":
        members.tool(command, "--config", members[1].config, *last_option(warned))
    assert_refused(members, members[1].data, tmp_path)
    members.start(1)
    members.serve(1)
    assert "It runs standalone" in members.logged(1, WARNING)
    members.tool("backup", "--dir", members[1].data, "--to", tmp_path / "backup")


def test_quiet_ensemble_is_compared_after_all_members_have_restarted(processes, page):
    guide = page(pages.MIGRATE)
    members = started(processes)
    for myid in THREE:
        members.start(myid)
        members.serve(*THREE)
    servers = ",".join(members[myid].address for myid in THREE)
    assert "retry after 128 writes" in members.tool_refusal("verify", "--server", servers)
    guide.replacements |= {f"zoo{myid}.example:2181": members[myid].address for myid in THREE}
    (_, _, script), output = guide.blocks("Compare the members")
    guide.run_block("sh", "", script)
    guide.run_block(*output)
    assert members.write(1) == {"zookeeper", *members.written}


def test_apache_observer_with_an_observer_master_is_migrated_first(processes):
    members = Members(processes, kind="apache")
    # All are on one host, so only one follower can open the port.
    master_port = f"observerMasterPort={free_port()}"
    for myid in (*THREE, 4):
        members.configure(myid, THREE, members.line(4, "observer"), *([master_port] if myid in (1, 4) else []))
        config = members[myid].config
        config.write_text("\n".join(dict.fromkeys(config.read_text().splitlines())))
    members.start(*THREE, 4)
    members.serve(*THREE, 4)
    checked = attempt(zoobridge(), "server", "--config", members[1].config, "--check")
    assert "migrate such observers before the voters" in checked.stderr
    for myid in (4, *sorted(THREE, key=lambda voter: members[voter].mode() == "leader")):
        members.stop(myid)
        members[myid].kind = "ours"
        members.start(myid)
        members.serve(myid, 4)
    eventually("it observes", lambda: members[4].mode() == "observer")
