"""Measures the server's memory for a registry of long ephemeral paths. Run it with tests/python."""

import argparse
import os
import tempfile
import time
from pathlib import Path

from page import PAGE, ROOT, replace_section
from servers import Ensemble, Server
from tables import machine, number, release, table

from framework.large_sessions import LONG_TIMEOUT_MS, LargeSession
from framework.process import cleanup
from framework.zookeeper import connect

SESSIONS = 300
ZNODES = 480
PATH_BYTES = 1200
TOTAL_BYTES = SESSIONS * ZNODES * PATH_BYTES
IDLE_SECONDS = 5
ROWS = ["Standalone", "Ensemble leader, with the connections", "Follower"]


def resident_bytes(servers: list[Server]) -> list[int]:
    """Writes the registry through the first server, and measures each while the connections are open."""
    with cleanup:
        for index in range(SESSIONS):
            session = LargeSession(servers[0].port, index, ZNODES, PATH_BYTES)
        for server in servers:
            client = connect(f"127.0.0.1:{server.port}")
            client.sync("/")
            assert client.exists(session.last_path)
        time.sleep(IDLE_SECONDS)
        return [server.resident_bytes() for server in servers]


def measure(options: argparse.Namespace, kind: str) -> list[str]:
    with tempfile.TemporaryDirectory() as directory:
        with Server(options, kind, Path(directory, "standalone"), maxSessionTimeout=LONG_TIMEOUT_MS) as server:
            sizes = resident_bytes([server])
        with Ensemble(options, kind, Path(directory), maxSessionTimeout=LONG_TIMEOUT_MS) as ensemble:
            leader, *followers = resident_bytes(ensemble.by_mode("leader") + ensemble.by_mode("follower"))
    return [f"{number(size / 1e6, 'MB')} ({size / TOTAL_BYTES:.2f}x)" for size in (*sizes, leader, max(followers))]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", type=Path, default=ROOT / "target/release/zoobridge")
    parser.add_argument("--earlier", metavar="PROGRAM", type=Path, help="also print the figures of this program")
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    if not options.zoobridge.is_file():
        parser.error(f"{options.zoobridge} does not exist: run `cargo build --release`, or pass --zoobridge")
    options.zoobridge = options.zoobridge.resolve()
    options.server_cpus = os.sched_getaffinity(0)
    if options.earlier:
        print(options.earlier, dict(zip(ROWS, measure(options, "earlier"), strict=True)))
    rows = [list(row) for row in zip(ROWS, measure(options, "ours"), strict=True)]
    text = (
        f"{SESSIONS} sessions, each with {ZNODES} paths of {PATH_BYTES:,} bytes, {number(TOTAL_BYTES / 1e6, 'MB')} in all, "
        f"with {release(options.zoobridge)} on {machine()}:\n\n"
        + table(["Server", "Resident memory, and its ratio to the paths"], rows)
    )
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "server-memory", text))


if __name__ == "__main__":
    main()
