"""Ports for servers that go away and come back."""

import random
import socket

# Each is tried once, since a port that was chosen stays free until its server starts.
UNTRIED = random.sample(range(20000, 32000), 12000)


def free_port():
    """Below those that the kernel gives to connections: while a server is away, none of them takes its port."""
    while True:
        port = UNTRIED.pop()
        with socket.socket() as attempt:
            try:
                attempt.bind(("127.0.0.1", port))
                return port
            except OSError:
                pass  # Somebody has it.
