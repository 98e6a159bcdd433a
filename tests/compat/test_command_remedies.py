"""A command fails or a disk misbehaves, and the test does what is printed. Then the servers have the expected data."""

import re
import shlex
import signal
import subprocess

import pytest
from kazoo.exceptions import ConnectionLoss

from framework.membership import THREE, Members, started
from framework.process import TIMEOUT, attempt, eventually, run
from framework.programs import need, zoobridge
from framework.zookeeper import Server, connect


@pytest.fixture
def server(processes):
    server = Server(processes).start()
    connect(server.address).create("/data", b"data")
    return server


def tool(*arguments):
    return [str(word) for word in (zoobridge(), "server", "tool", *arguments)]


def members_command(members, *arguments):
    return (zoobridge(), "server", "members", "--server", members[1].address, *arguments)


def strace(call, fault, *options):
    """The command that injects a fault into a system call."""
    need("strace")
    return ("strace", "-f", "-o", "/dev/null", f"--trace={call}", f"--inject={call}:{fault}", *options)


def assert_restores(processes, backup):
    restored = Server(processes, name="restored")
    run(*tool("restore", "--from", backup, "--dir", restored.data))
    assert connect(restored.start().address).get("/data")[0] == b"data"


def test_archive_is_redirected_from_a_terminal(processes, server, tmp_path):
    restored = Server(processes, name="restored")
    for command, advice, redirection in [
        (tool("backup", "--dir", server.data, "--to", "-"), "redirect it to a file", ">"),
        (tool("verify", "--dir", "-"), "redirect it from a backup", "<"),
        (tool("restore", "--dir", restored.data, "--from", "-"), "redirect it from a backup", "<"),
    ]:
        # `script` gives the command a terminal.
        assert advice in attempt("script", "-qec", shlex.join(command), "/dev/null", stdin="").stdout
        run("script", "-qec", f"{shlex.join(command)} {redirection} backup.tar", "/dev/null", stdin="", cwd=tmp_path)
    assert connect(restored.start().address).get("/data")[0] == b"data"


def test_backup_is_repeated_after_a_purge(processes, server, tmp_path):
    backup = tool("backup", "--dir", server.data, "--to", tmp_path / "backup")
    missing = strace("openat", "error=ENOENT", "-P", server.data / "version-2/log.1")
    assert re.search("purged files .* try again", attempt(*missing, *backup).stderr)
    run(*backup)
    assert_restores(processes, tmp_path / "backup")


def test_backup_is_repeated_after_a_truncation(processes, server, tmp_path):
    client = connect(server.address)
    for _ in range(20):
        client.create("/large-", bytes(500_000), sequence=True)
    # After a clean stop, a shorter log would be damage. Only a running server truncates one.
    server.stop(signal.SIGKILL)
    backup = tool("backup", "--dir", server.data, "--to", "-")
    # The full pipe stops the command while it copies the log.
    copying = processes.start("backup", *backup, stdout=subprocess.PIPE)
    copying.stdout.buffer.read(100_000)
    run("truncate", "--size=5000000", server.data / "version-2/log.1")
    copying.stdout.buffer.read()
    assert copying.wait(TIMEOUT) != 0
    assert "was truncated while it was copied; try again" in processes.log("backup")
    (tmp_path / "backup.tar").write_bytes(subprocess.check_output(backup))
    assert_restores(processes, tmp_path / "backup.tar")


def test_backup_is_repeated_after_a_synchronization(processes, tmp_path):
    members = started(processes)
    connect(members[1].address).create("/data", b"data")
    members.stop(3)
    members.wipe(3)
    members.start(3)
    members.serve(3)
    members.stop(3)
    # The member has received the leader's snapshot, and has not yet given it its final name.
    snapshot = max(members[3].data.glob("version-2/snapshot.*"), key=lambda path: int(path.suffix[1:], 16))
    snapshot.rename(snapshot.with_stem("installed"))
    backup = tool("backup", "--dir", members[3].data, "--to", tmp_path / "backup")
    assert "try again when it serves" in attempt(*backup).stderr
    members.start(3)
    members.serve(3)
    run(*backup)
    assert_restores(processes, tmp_path / "backup")


def test_member_is_added(processes, tmp_path):
    members = Members(processes)

    def restart(*settings):
        for myid in (*THREE, 4):
            members.configure(myid, THREE, f"DigestAuthenticationProvider.superFile={tmp_path}/super-{myid}", *settings)
        members.start(*THREE, 4)
        members.serve(*THREE, 4)

    restart()
    assert "give a full line" in attempt(*members_command(members, "--add", "zookeeper-3")).stderr
    add = members_command(members, "--add", members.line(4))
    restart(re.search(r"set (\S+) in the zoo.cfg of all members", attempt(*add).stderr)[1])
    option = re.search(r"the superuser's name and password to ([-\w]+)", attempt(*add).stderr)[1]
    assert members.line(4) in run(*add, option, tmp_path / "super-1")
    members.serve(*THREE, 4)


@pytest.mark.long(name="members")
def test_new_voters_are_started_first(processes):
    members = started(processes, "reconfigEnabled=true", "skipACL=yes")
    members.stop(3)
    add = members_command(members, "--add", members.line(4))
    remove = members_command(members, "--remove", 2)
    adding = processes.start("add", *add)
    assert "start them first" in attempt(*remove).stderr
    # The command waits five minutes for the member.
    assert adding.wait(300 + TIMEOUT) != 0
    assert "start it first" in processes.log("add")
    members.start(3, 4, voters=THREE)
    run(*remove)
    assert re.findall(r"server\.(\d)", run(*add)) == ["1", "3", "4"]
    members.serve(1, 3, 4)


@pytest.mark.parametrize("source", ["log", "tool"])
def test_apache_gets_the_flag_for_a_large_znode(processes, source):
    server = Server(processes, "ours", "jute.maxbuffer=4000000").start()
    connect(server.address).create("/large", bytes(3_000_000))
    server.stop()
    advice = server.log() if source == "log" else run(*tool("apache", "--dir", server.data))
    assert "SERVER_JVMFLAGS" in advice
    flags = re.findall(r"-D(jute.maxbuffer=\d+)", advice)
    apache = Server(processes, "apache", f"dataDir={server.data}", name="apache", properties=flags).start()
    assert connect(apache.address).get("/large")[0] == bytes(3_000_000)


def test_slow_disk_of_a_follower_recovers(processes):
    members = started(processes, "forceSync=yes")
    roles = {members[myid].mode(): myid for myid in THREE}
    pid = processes.running[members[roles["follower"]].name].pid
    processes.start("strace", *strace("fdatasync", "delay_exit=60s", "-p", pid))
    eventually("strace is attached", lambda: "attached" in processes.log("strace"))
    members.serve(roles["leader"])
    members.logged(roles["leader"], "check its disk and its network")
    processes.end("strace")
    members.logged(roles["follower"], "check the load of the disk")
    members.serve(*THREE)


def test_only_server_runs_without_locks(server):
    server.stop()
    # With -D, the server is the process that the test has started.
    server.start(*strace("flock", "error=ENOLCK", "-D", "-P", server.data / "version-2/zab.lock"))
    assert "make sure that no other server uses this directory" in server.log()
    assert connect(server.address).get("/data")[0] == b"data"


def test_server_is_restarted_after_a_failed_sync(processes, server):
    client = connect(server.address)
    process = processes.running[server.name]
    processes.start("strace", *strace("fdatasync", "error=EIO", "-p", process.pid))
    eventually("strace is attached", lambda: "attached" in processes.log("strace"))
    with pytest.raises(ConnectionLoss):
        client.create("/unsynced")
    assert process.wait(TIMEOUT) != 0
    assert "Input/output error" in server.log()
    processes.end(server.name)
    assert connect(server.start().address).get("/data")[0] == b"data"


def test_server_is_restarted_after_an_interrupted_recovery(processes, tmp_path):
    server = Server(processes, "ours", f"dataLogDir={tmp_path}/logs").start()
    connect(server.address).create("/data", b"data")
    server.stop()
    # Rust's standard library panics if it cannot close a directory. The earlier calls precede the recovery.
    failing = strace("close", "error=EIO:when=2+", "-P", tmp_path / "logs/version-2")
    done = attempt(*failing, zoobridge(), "server", "--config", server.config, timeout=TIMEOUT)
    assert "recovery was interrupted; restart the server" in done.stderr
    assert connect(server.start().address).get("/data")[0] == b"data"
