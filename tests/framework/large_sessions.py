"""Sessions with many ephemeral znodes, like those of a large bridge, and a client that works while they expire."""

import socket
import struct
import threading
import time

from kazoo.exceptions import KazooException
from kazoo.protocol.serialization import Connect, Create, Transaction
from kazoo.security import OPEN_ACL_UNSAFE

from framework.process import TIMEOUT, cleanup
from framework.zookeeper import connect

# The servers must grant this timeout, so that no session expires before the others are created.
LONG_TIMEOUT_MS = 1_800_000
PODS = 8


def exchange(connection: socket.socket, request: bytes) -> bytes:
    connection.sendall(struct.pack(">i", len(request)) + request)
    with connection.makefile("rb") as reply:
        return reply.read(int.from_bytes(reply.read(4)))


class LargeSession:
    """A session that nobody renews, on a connection that stays open. `znodes` is rounded down to a multiple of eight."""

    def __init__(self, port: int, number: int, znodes: int, path_bytes: int) -> None:
        self.id = 0
        self.password = bytes(16)
        directories = [f"/com.acme.app{number}.Service{index}" for index in range(znodes // PODS)]
        paths = [f"{directory}/10.1.0.{pod}".ljust(path_bytes, "x") for directory in directories for pod in range(PODS)]
        self.last_path = max(paths)
        creates = [Create(path, b"", OPEN_ACL_UNSAFE, flags) for flags, group in enumerate((directories, paths)) for path in group]
        connection = cleanup.enter_context(socket.create_connection(("127.0.0.1", port), TIMEOUT))
        assert self.attach(connection, LONG_TIMEOUT_MS)
        reply = exchange(connection, struct.pack(">ii", 1, Transaction.type) + Transaction(creates).serialize())
        assert reply[12:20] == struct.pack(">ii", 0, Create.type), "the multi has failed; it must fit into jute.maxbuffer"

    def attach(self, connection: socket.socket, timeout_ms: int) -> bool:
        request = Connect(0, 0, timeout_ms, self.id, self.password, False)
        reply, _ = Connect.deserialize(exchange(connection, request.serialize()), 0)
        if reply.time_out > 0:
            self.id = reply.session_id
            self.password = reply.passwd
        return bool(reply.time_out > 0)

    def resume(self, port: int, timeout_ms: int) -> bool:
        """Renews the session once, with this timeout. False if it has expired."""
        with socket.create_connection(("127.0.0.1", port), TIMEOUT) as connection:
            return self.attach(connection, timeout_ms)


class Bystander:
    """Writes every 10 ms. `longest_wait` is the longest time between two successes, in seconds."""

    def __init__(self, port: int) -> None:
        self.client = connect(f"127.0.0.1:{port}", timeout=40)
        # Stays empty while the connection lasts.
        self.states: list[str] = []
        self.client.add_listener(self.states.append)
        self.longest_wait = 0.0
        self.stopped = threading.Event()
        cleanup.callback(self.stopped.set)
        self.thread = threading.Thread(target=self.write, daemon=True)
        self.thread.start()

    def write(self) -> None:
        succeeded = time.monotonic()
        while not self.stopped.wait(0.01):
            try:
                self.client.set("/", b"")
            except KazooException:
                continue
            finally:
                self.longest_wait = max(self.longest_wait, time.monotonic() - succeeded)
            succeeded = time.monotonic()

    def stop(self) -> None:
        self.stopped.set()
        self.thread.join(TIMEOUT)
