"""An ensemble whose members an operator adds, removes, moves and repairs."""

import contextlib
import re
import shutil
from collections.abc import Iterable
from subprocess import CompletedProcess

from kazoo.client import KazooClient
from kazoo.exceptions import KazooException
from kazoo.handlers.threading import KazooTimeoutError

from framework.network import free_port
from framework.process import TIMEOUT, Processes, attempt, eventually
from framework.programs import zoobridge
from framework.zookeeper import Server, disconnect

SETTINGS = ("tickTime=500", "initLimit=40", "syncLimit=10", "preAllocSize=64", "forceSync=no")
THREE = (1, 2, 3)


class Members:
    """Servers by id. Each is created when it is first used. `written` are the acknowledged znodes."""

    def __init__(self, processes: Processes, *settings: str, kind: str = "ours", name: str = "") -> None:
        self.processes = processes
        self.settings = (*SETTINGS, *settings)
        self.kind = kind
        self.name = name or kind
        # The host in each server.N line.
        self.host = "127.0.0.1"
        self.servers: dict[int, Server] = {}
        self.peer_ports: dict[int, str] = {}
        self.written: set[str] = set()
        self.attempts = 0
        # The length of each member's log before its last start.
        self.earlier_log: dict[int, int] = {}

    def __getitem__(self, myid: int) -> Server:
        if myid not in self.servers:
            self.servers[myid] = Server(self.processes, self.kind, name=f"{self.name}-{myid}", myid=myid)
            self.move(myid)
        return self.servers[myid]

    def move(self, myid: int) -> None:
        """Gives a member new ports for its peers. No zoo.cfg changes."""
        self.peer_ports[myid] = f"{free_port()}:{free_port()}"

    def line(self, myid: int, role: str = "participant") -> str:
        address = self[myid].address
        return f"server.{myid}={self.host}:{self.peer_ports[myid]}:{role};{address}"

    def configure(self, myid: int, voters: Iterable[int], *more: str) -> None:
        """Writes a member's zoo.cfg. It is an observer unless it is one of the voters."""
        lines = {myid: self.line(myid, "observer")} | {voter: self.line(voter) for voter in voters}
        own = (f"dataDir={self[myid].data}", "admin.enableServer=false", "4lw.commands.whitelist=*")
        self[myid].config.write_text("\n".join((*own, *self.settings, *more, *lines.values(), "")))

    def start(self, *ids: int, voters: Iterable[int] = ()) -> None:
        """Starts or restarts members. With `voters`, their zoo.cfg is written first."""
        self.stop(*ids)
        for myid in ids:
            if voters:
                self.configure(myid, voters)
            self.earlier_log[myid] = len(self[myid].log()) if self[myid].starts else 0
            self[myid].launch()

    def stop(self, *ids: int) -> None:
        for myid in ids:
            if self[myid].is_running():
                if self[myid].kind == "ours":
                    # A process that is ended any earlier may not have opened its directory.
                    self.logged(myid, "serving clients")
                self[myid].stop()

    def wipe(self, myid: int) -> None:
        shutil.rmtree(self[myid].data / "version-2")

    def lead(self, leader: int, *followers: int) -> None:
        """Restarts only these members, with this leader, which must have all writes."""
        self.stop(*self.running())
        directory = self[leader].data / "version-2"
        epoch = int((directory / "acceptedEpoch").read_text()) + 10
        for name in ("acceptedEpoch", "currentEpoch"):
            (directory / name).write_text(str(epoch))
        # Without the leader, these are no majority.
        first = len(self.servers) // 2
        self.start(leader, *followers[:first])
        eventually(f"member {leader} leads", lambda: self[leader].mode() == "leader")
        self.start(*followers[first:])
        eventually("all serve", lambda: all(self[myid].mode() for myid in followers))

    def running(self) -> list[int]:
        return [myid for myid, server in self.servers.items() if server.is_running()]

    def serve(self, *ids: int) -> None:
        """Waits until these members serve. They must have all acknowledged writes, and accept another one."""
        for myid in ids:
            names = eventually(f"member {myid} accepts a write", lambda myid=myid: self.write(myid))  # type: ignore[misc]
            assert self.written <= names, f"member {myid} lost {sorted(self.written - names)}"

    def write(self, myid: int) -> set[str] | None:
        """Creates a znode through a member. Returns the children of the root, or None if it is unavailable."""
        if not self[myid].mode(timeout=5):
            return None
        self.attempts += 1
        name = f"written-{self.attempts}"
        client = KazooClient(self[myid].address, timeout=10)
        with contextlib.ExitStack() as stack, contextlib.suppress(KazooException, KazooTimeoutError):
            stack.callback(disconnect, client)
            client.start(timeout=5)
            client.create_async(f"/{name}").get(timeout=10)
            self.written.add(name)
            return set(client.get_children_async("/").get(timeout=10))
        return None

    def logged(self, myid: int, text: str) -> str:
        """Waits for a line in a member's log since its last start, and returns the last such line."""

        def lines() -> list[str]:
            log = self[myid].log()[self.earlier_log.get(myid, 0) :]
            return [line for line in log.splitlines() if text in line]

        return eventually(f"member {myid} logs {text!r}", lines)[-1]

    def refusal(self, myid: int) -> str:
        """The error with which a member refuses to start."""
        done = attempt(zoobridge(), "server", "--config", self[myid].config, timeout=TIMEOUT)
        assert done.returncode != 0
        return done.stderr

    def tool(self, *arguments: object) -> CompletedProcess[str]:
        done = attempt(zoobridge(), "server", "tool", *arguments)
        assert done.returncode == 0, done.stderr
        return done

    def tool_refusal(self, *arguments: object) -> str:
        """The error with which a tool refuses to run."""
        done = attempt(zoobridge(), "server", "tool", *arguments)
        assert done.returncode != 0
        return done.stderr


def started(processes: Processes, *settings: str, voters: tuple[int, ...] = THREE, name: str = "") -> Members:
    """A new ensemble that serves."""
    members = Members(processes, *settings, name=name)
    members.start(*voters, voters=voters)
    members.serve(*voters)
    for myid in voters:
        members.logged(myid, "the id of the ensemble is established")
    return members


def follow(members: Members, myid: int, advice: str, command: str, *more: str) -> str:
    """Runs a command on a stopped member. The advice must name it."""
    assert f"`zoobridge server tool {command}`" in advice
    members.stop(myid)
    return members.tool(command, "--config", members[myid].config, *more).stderr


def rescue(members: Members, myid: int, advice: str) -> str:
    """Returns the steps that the command prints."""
    assert "stop all members" in advice
    members.stop(*members.running())
    steps = follow(members, myid, advice, "rescue")
    return follow(members, myid, advice, "rescue", *last_option(steps))


def last_option(steps: str) -> list[str]:
    """The `--last` option that `rescue` suggests."""
    return list(re.findall("`(--last) (0x[0-9a-f]+)`", steps)[0])
