"""Records the data directories of an Apache ensemble whose member has restarted under load.

    cd tests && ./python -m compat.aged.record 3.4.14

It restarts a follower until a race has left its trace, and writes VERSION.tar.xz. With 3.4, the members then differ in
a pzxid (ZOOKEEPER-3125). With later releases, a log repeats transactions (ZOOKEEPER-4394). No file is edited.
"""

import itertools
import struct
import sys
import tarfile
import tempfile
import threading
import time
from pathlib import Path

from kazoo.client import KazooClient

from framework.membership import THREE, Members
from framework.process import Processes, cleanup, eventually
from framework.zookeeper import Server, connect, disconnect

MAX_SECONDS = 100


class PlainMembers(Members):
    """Three members with a zoo.cfg that every release since 3.4 reads."""

    def __init__(self, processes: Processes, version: str, *settings: str) -> None:
        super().__init__(
            processes, "initLimit=120", "syncLimit=60", "maxSessionTimeout=60000", *settings, kind="apache", name="member"
        )
        for myid in THREE:
            self[myid].version = version
            self.configure(myid, THREE, f"clientPort={self[myid].port}", "clientPortAddress=127.0.0.1")

    def line(self, myid: int, role: str = "participant") -> str:
        return super().line(myid, role).partition(";")[0]

    def leader_last(self) -> list[int]:
        """Waits until all serve."""
        eventually("all members serve", lambda: all(self[myid].mode(timeout=5) for myid in THREE))
        return sorted(THREE, key=lambda myid: self[myid].mode() == "leader")


def archive(version: str) -> Path:
    return Path(__file__).with_name(f"{version}.tar.xz")


def zxid_of(path: Path) -> int:
    return int(path.suffix[1:], 16)


def needed_files(server: Server) -> list[Path]:
    """The newest snapshot, and the logs that a purge would leave."""
    snapshot = max(server.data.glob("version-2/snapshot.*"), key=zxid_of)
    logs = sorted(server.data.glob("version-2/log.*"), key=zxid_of)
    covered = sum(zxid_of(log) <= zxid_of(snapshot) for log in logs)
    return [snapshot, *logs[max(covered - 1, 0) :]]


def has_repeats(server: Server) -> bool:
    """Whether the log returns to an earlier zxid after the newest snapshot."""
    snapshot, *logs = needed_files(server)
    zxids = []
    for log in map(Path.read_bytes, logs):
        offset = 16
        while length := int.from_bytes(log[offset + 8 : offset + 12]):
            zxids.append(struct.unpack_from(">q", log, offset + 24)[0])
            offset += 13 + length
    return any(first > max(second, zxid_of(snapshot)) for first, second in itertools.pairwise(zxids))


def lock_pzxids(server: Server) -> dict[str, int]:
    client = connect(server.address)
    client.sync("/")
    requests = {name: client.exists_async(f"/locks/{name}") for name in client.get_children("/locks")}
    pzxids = {name: request.get().pzxid for name, request in requests.items()}
    disconnect(client)
    return pzxids


def take_locks(client: KazooClient, prefix: str, stopped: threading.Event) -> None:
    """One worker holds each lock for a moment. A second one tries it, and gives up."""
    for number in itertools.count():
        if stopped.wait(0.04):
            return
        client.create_async(f"{prefix}{number}")
        client.create_async(f"{prefix}{number}/first", ephemeral=True)
        client.create_async(f"{prefix}{number - 2}/second", ephemeral=True)
        client.delete_async(f"{prefix}{number - 2}/second")
        client.delete_async(f"{prefix}{number - 4}/first")


def record(version: str, directory: Path) -> None:
    is_old = version.startswith("3.4")
    members = PlainMembers(Processes(directory), version, "forceSync=yes", "snapCount=2000" if is_old else "commitLogCount=20000")
    members.start(*THREE)
    follower, _, leader = members.leader_last()
    client = connect(members[leader].address, timeout=60)
    for path in ("/a", "/locks", "/z"):
        client.create(path)
    # Writes must fall into the time in which a snapshot is sent.
    for batch in range(40 if is_old else 0):
        multi = client.transaction()
        for number in range(200):
            multi.create(f"/{'az'[batch % 2]}/{batch}-{number}")
        multi.commit()
    deadline = time.monotonic() + MAX_SECONDS
    for restart in itertools.count(1):
        assert time.monotonic() < deadline, "the race did not occur; it is likelier on a busy machine"
        stopped = threading.Event()
        threading.Thread(target=take_locks, args=(client, f"/locks/{restart}-", stopped), daemon=True).start()
        members.stop(follower)
        time.sleep(4 if is_old else 0)
        members.start(follower)
        members.leader_last()
        stopped.set()
        time.sleep(0.5)
        client.sync("/")
        if lock_pzxids(members[follower]) != lock_pzxids(members[leader]) if is_old else has_repeats(members[follower]):
            break
    # Each member takes another snapshot, which preserves the difference.
    for request in [client.set_async("/a", b"") for _ in range(2100 if is_old else 0)]:
        request.get()
    time.sleep(3)
    disconnect(client)
    time.sleep(1)
    members.stop(*THREE)
    with tarfile.open(archive(version), "w:xz") as output:
        for server in members.servers.values():
            for file in (*needed_files(server), *server.data.glob("version-2/*Epoch")):
                output.add(file, file.relative_to(directory))
    print(f"member {follower}, after {restart} restarts")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch, cleanup:
        record(sys.argv[1], Path(scratch))
