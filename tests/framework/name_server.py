"""A name server for the private network of a test."""

import contextlib
import socket
import struct
import threading

from framework.network import Network
from framework.process import cleanup, run

NOERROR, SERVFAIL, NXDOMAIN = 0, 2, 3


class NameServer:
    """Becomes the only name server of all processes that start later. Tests may change its fields.

    `state` is "up", "servfail" or "silent", and `delay` is in seconds. `faults` counts the queries that they affected.
    """

    def __init__(self, network: Network, address: str, names: dict[str, str]) -> None:
        self.names, self.state, self.delay, self.faults = names, "up", 0.0, 0
        for name, text in {"resolv.conf": f"nameserver {address}\n", "nsswitch.conf": "hosts: files dns\n"}.items():
            network.hosts.with_name(name).write_text(text)
            run("mount", "--bind", network.hosts.with_name(name), f"/etc/{name}")
        self.socket = cleanup.enter_context(socket.socket(type=socket.SOCK_DGRAM))
        self.socket.bind((address, 53))
        self.socket.settimeout(0.2)
        threading.Thread(target=self.serve, daemon=True).start()

    def serve(self) -> None:
        while self.socket.fileno() >= 0:
            with contextlib.suppress(OSError):
                query, sender = self.socket.recvfrom(1500)
                self.faults += self.state != "up" or self.delay > 0
                if self.state != "silent":
                    threading.Timer(self.delay, self.send, (self.response(query), sender)).start()

    def send(self, response: bytes, to: tuple[str, int]) -> None:
        with contextlib.suppress(OSError):
            self.socket.sendto(response, to)

    def response(self, query: bytes) -> bytes:
        """RFC 1035, section 4.1. Names have only A records."""
        labels, end = [], 12
        while length := query[end]:
            labels.append(query[end + 1 : end + 1 + length].decode())
            end += 1 + length
        address = self.names.get(".".join(labels))
        code = SERVFAIL if self.state == "servfail" else NOERROR if address else NXDOMAIN
        record = b""
        if address and code == NOERROR and query[end + 1 : end + 3] == b"\0\1":
            record = struct.pack(">HHHIH", 0xC00C, 1, 1, 30, 4) + socket.inet_aton(address)
        return query[:2] + struct.pack(">5H", 0x8180 | code, 1, bool(record), 0, 0) + query[12 : end + 5] + record
