"""Lets all sessions of a large bridge expire together, on three members. Run it with tests/python; it needs Java and Maven."""

import argparse
import os
import sys
import tempfile
import time
from pathlib import Path

from page import PAGE, ROOT, replace_section
from servers import Ensemble
from tables import machine, number, release, table

from framework.large_sessions import LONG_TIMEOUT_MS, Bystander, LargeSession
from framework.process import cleanup, eventually
from framework.programs import apache_classpath

TIMEOUT_SECONDS = 4
MAX_SECONDS = 300
KINDS = {"Apache": "large", "zoobridge": "ours"}
ROWS = ["From the timeout until all znodes are gone", "Longest wait of another client", "Lost connections", "Elections"]


def measure(options: argparse.Namespace, kind: str, directory: Path) -> list[str]:
    with Ensemble(options, kind, directory, syncLimit=5, maxSessionTimeout=LONG_TIMEOUT_MS) as ensemble, cleanup:
        [leader] = ensemble.by_mode("leader")
        sessions = [LargeSession(leader.port, index, options.znodes, options.path_bytes) for index in range(options.sessions)]
        bystanders = [Bystander(member.port) for member in ensemble.members]
        # Each member has then applied the creates.
        [epoch] = {bystander.client.set("/", b"").mzxid >> 32 for bystander in bystanders}
        client = bystanders[0].client
        for session in sessions:
            assert session.resume(leader.port, TIMEOUT_SECONDS * 1000)
        due = time.monotonic() + TIMEOUT_SECONDS
        for bystander in bystanders:
            bystander.longest_wait = 0

        def have_all_expired() -> bool:
            while sessions and not client.retry(client.exists, sessions[0].last_path):
                sessions.pop(0)
            return not sessions

        try:
            eventually("all sessions expire", have_all_expired, MAX_SECONDS)
            duration = number(time.monotonic() - due, "s")
        except AssertionError:
            duration = f"over {MAX_SECONDS} s"
        for bystander in bystanders:
            bystander.stop()
        return [
            duration,
            number(max(bystander.longest_wait for bystander in bystanders) * 1e3, "ms"),
            str(sum(bool(bystander.states) for bystander in bystanders)),
            str((client.retry(client.set, "/", b"").mzxid >> 32) - epoch),
        ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", type=Path, default=ROOT / "target/release/zoobridge")
    parser.add_argument("--sessions", type=int, default=229, help="(default: %(default)s)")
    parser.add_argument("--znodes", type=int, default=632, help="of each session (default: %(default)s)")
    parser.add_argument("--path-bytes", type=int, default=1400, help="(default: %(default)s)")
    parser.add_argument("--only", choices=KINDS, help="measure one server")
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    if not options.zoobridge.is_file():
        parser.error(f"{options.zoobridge} does not exist: run `cargo build --release`, or pass --zoobridge")
    options.zoobridge = options.zoobridge.resolve()
    options.classpath = apache_classpath()
    options.server_cpus = os.sched_getaffinity(0)
    columns = {}
    for title in [options.only] if options.only else KINDS:
        with tempfile.TemporaryDirectory() as directory:
            columns[title] = measure(options, KINDS[title], Path(directory))
        print(title, columns[title], file=sys.stderr)
    text = (
        f"{options.sessions} sessions, each with {options.znodes} paths of {options.path_bytes:,} bytes, "
        f"with {release(options.zoobridge)} on {machine()}:\n\n"
        + table(["Measurement", *columns], [list(row) for row in zip(ROWS, *columns.values(), strict=True)])
    )
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "expiry", text))


if __name__ == "__main__":
    main()
