"""Measures how long changes of pods wait during a graceful handover. Run it as root, with tests/python."""

import argparse
import itertools
import os
import signal
import statistics
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from page import PAGE, ROOT, replace_section
from tables import machine, number, table

from framework.large_installation import INTERFACES, LONG_TIMEOUT, PODS, LargeInstallation, directory
from framework.network import Network
from framework.process import Processes, cleanup, eventually, run

APPLICATIONS = 300
# One pod changes in each interval, each in another application. Of five, four terminate and one becomes ready.
INTERVAL_SECONDS = 0.25
CHANGES = 110
CHANGES_AT_REST = 20


@dataclass
class Change:
    application: int
    is_removal: bool
    notified: threading.Event = field(default_factory=threading.Event)
    seconds: float = 0


def provider_counts(site: LargeInstallation, application: int) -> set[int]:
    reads = [site.client.exists_async(directory(application, interface)) for interface in range(INTERFACES)]
    return {read.get().numChildren for read in reads}


def child_changes(site: LargeInstallation) -> int:
    """The creations and deletions so far, in one directory of each application."""
    return sum(site.client.exists(directory(application)).cversion for application in range(APPLICATIONS))


def wait_until_visible(site: LargeInstallation, change: Change, began: float) -> None:
    assert change.notified.wait(LONG_TIMEOUT), f"app{change.application} has not changed"
    eventually("all directories have changed", lambda: provider_counts(site, change.application) == {PODS - change.is_removal})
    change.seconds = time.monotonic() - began


def timed_changes(site: LargeInstallation, count: int, stopped: str | None = None) -> list[Change]:
    """Stops a replica, and changes pods from then on. Afterwards all are published again."""
    changes = [Change(application=index * 7 % APPLICATIONS, is_removal=index % 5 != 1) for index in range(count)]
    for change in changes:
        if not change.is_removal:
            site.set_conditions(change.application, ready=False, terminating=True)
            eventually("it is removed", lambda: provider_counts(site, change.application) == {PODS - 1})  # noqa: B023
        site.client.get_children(directory(change.application), watch=lambda _, event=change.notified: event.set())
    before = child_changes(site)
    with ThreadPoolExecutor(count + 1) as threads:
        waits = [threads.submit(site.stop, stopped, signal.SIGTERM)] if stopped else []
        for change in changes:
            began = time.monotonic()
            site.set_conditions(change.application, ready=not change.is_removal, serving=True, terminating=change.is_removal)
            waits.append(threads.submit(wait_until_visible, site, change, began))
            time.sleep(max(0, began + INTERVAL_SECONDS - time.monotonic()))
        for wait in waits:
            wait.result()
    assert child_changes(site) == before + count, "another provider has changed"
    for change in changes:
        site.set_conditions(change.application, ready=True)
    site.until_published()
    return changes


def median_and_longest(changes: list[Change], is_removal: bool) -> str:
    seconds = [change.seconds for change in changes if change.is_removal == is_removal]
    return f"{number(statistics.median(seconds), 's')}, {number(max(seconds), 's')}"


def until_idle(site: LargeInstallation) -> None:
    site.until_ready()
    leader = site.leader()
    eventually("the leader is idle", lambda: site.metric(leader, "pending") == 0, LONG_TIMEOUT)


def measure(processes: Processes, programs: list[Path]) -> dict[str, list[Change]]:
    """Each program takes over from the one before it."""
    site = LargeInstallation(processes, APPLICATIONS)
    versions = {program: run(program, "--version").split()[1] for program in programs}
    for name in ("replica-0", "keeper-1", "keeper-2"):
        site.start(name, programs[0])
    site.until_published()
    until_idle(site)
    times = {f"None, {versions[programs[0]]}": timed_changes(site, CHANGES_AT_REST)}
    for index, (leader, successor) in enumerate(itertools.pairwise(programs)):
        until_idle(site)
        site.start(f"replica-{index + 1}", successor)
        site.until_ready()
        title = f"{versions[leader]} to {versions[successor]}"
        measured = timed_changes(site, CHANGES, stopped=f"replica-{index}")
        print(
            f"{title}:",
            *(f"{'-' if change.is_removal else '+'}{change.seconds:.2f}" for change in measured),
            file=sys.stderr,
            flush=True,
        )
        times.setdefault(title, []).extend(measured)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", type=Path, default=ROOT / "target/release/zoobridge")
    parser.add_argument("--earlier", metavar="PROGRAM", type=Path, help="also hand over to and from this program")
    parser.add_argument("--rounds", type=int, default=2)
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    if not options.zoobridge.is_file():
        parser.error(f"{options.zoobridge} does not exist: run `cargo build --release`, or pass --zoobridge")
    current = options.zoobridge.resolve()
    os.environ["ZOOBRIDGE"] = str(current)
    successors = [current, *[options.earlier.resolve()] * 2, current] if options.earlier else [current]
    with tempfile.TemporaryDirectory() as scratch, cleanup:
        Network(Path(scratch))
        times = measure(Processes(Path(scratch)), [current, *successors * options.rounds])
    rows = [[title, *(median_and_longest(changes, is_removal) for is_removal in (True, False))] for title, changes in times.items()]
    text = f"On {machine()}:\n\n" + table(["Handover", "Removal, p50 and longest", "Publication, p50 and longest"], rows)
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "handover", text))


if __name__ == "__main__":
    main()
