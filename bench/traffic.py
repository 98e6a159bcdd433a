"""Measures changes of `zoobridge.io/traffic` in a full installation. Run it as root, with tests/python.

The table `traffic` has changes of shares, and removals meanwhile. The table `urgent` has returns to 0 % and the writes of a
rolling update. Both can compare two programs.
"""

import argparse
import os
import random
import statistics
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from urllib.parse import parse_qsl, unquote_plus

from handover import APPLICATIONS, CHANGES_AT_REST, INTERVAL_SECONDS, provider_counts, until_idle
from page import PAGE, ROOT, captioned, replace_section
from tables import machine, number, release, table

from framework.aged_registry import dubbo_url
from framework.large_installation import INTERFACES, LONG_TIMEOUT, PODS, LargeInstallation, directory
from framework.network import Network
from framework.process import Processes, cleanup, eventually

VMS = 2
DEFAULT_WEIGHT = 100
# The bridge writes directories in the order of their names.
FIRST_AND_LAST = (0, max(range(INTERFACES), key=str))
# A rename is a creation and a deletion, and one of the pods may only be deleted.
CHANGES_OF_A_SHARE = 2 * PODS - 1
# So many teams set 0 % while the others raise their shares, one in each interval.
EMERGENCIES = 5
EMERGENCY_INTERVAL_SECONDS = 1
ROLLOUT_PODS = 100
ROLLOUT_INTERFACES = 5
ROLLOUT_VMS = 4
# A pod comes or goes in each interval.
ROLLOUT_INTERVAL_SECONDS = 0.1
# A coalesced change waits for less than this.
QUIET_SECONDS = 2


def child_changes(site: LargeInstallation, application: int, interfaces: Iterable[int]) -> dict[int, int]:
    reads = {interface: site.client.exists_async(directory(application, interface)) for interface in interfaces}
    return {interface: read.get().cversion for interface, read in reads.items()}


def is_renamed(site: LargeInstallation, application: int, before: dict[int, int]) -> bool:
    now = child_changes(site, application, before)
    return all(now[interface] >= before[interface] + CHANGES_OF_A_SHARE for interface in before)


def check_share(site: LargeInstallation, application: int, interfaces: Iterable[int], percent: int) -> None:
    for interface in interfaces:
        names = site.client.get_children(directory(application, interface))
        weight = sum(int(dict(parse_qsl(unquote_plus(name))).get("weight", 0)) for name in names)
        share = 100 * weight / (weight + VMS * DEFAULT_WEIGHT)
        # The bridge keeps weights that are this close.
        assert abs(share - percent) <= min(1, percent / 10), f"the pods have {share} % in {directory(application, interface)}"


def timed_share(site: LargeInstallation, application: int, percent: int) -> float:
    before = child_changes(site, application, range(INTERFACES))
    began = time.monotonic()
    site.annotate(application, traffic=f"{percent}%")
    eventually("all znodes are renamed", partial(is_renamed, site, application, before))
    seconds = time.monotonic() - began
    check_share(site, application, before, percent)
    return seconds


def timed_removals(site: LargeInstallation, applications: list[int], is_over: Callable[[], bool]) -> list[float]:
    """In each interval, a pod of the next application terminates."""

    def until_removed(application: int, notified: threading.Event, began: float) -> float:
        assert notified.wait(LONG_TIMEOUT), f"app{application} has not changed"
        eventually("the pod has left all directories", lambda: provider_counts(site, application) == {VMS + PODS - 1})
        return time.monotonic() - began

    waits = []
    with ThreadPoolExecutor(len(applications)) as threads:
        for application in applications:
            notified = threading.Event()
            site.client.get_children(directory(application), watch=lambda _, event=notified: event.set())
            began = time.monotonic()
            site.set_conditions(application, ready=False, serving=True, terminating=True)
            waits.append(threads.submit(until_removed, application, notified, began))
            time.sleep(max(0, began + INTERVAL_SECONDS - time.monotonic()))
            if is_over():
                break
    return [wait.result() for wait in waits]


def restore_pods(site: LargeInstallation, applications: list[int]) -> None:
    for application in applications:
        site.set_conditions(application, ready=True)
    site.until_published()
    until_idle(site)


def timed_shares(site: LargeInstallation, applications: list[int], percent: int) -> tuple[float, list[float]]:
    """Changes all shares at once. Returns how long that takes, and the time of each removal meanwhile."""
    before = {application: child_changes(site, application, FIRST_AND_LAST) for application in sorted(applications)}
    began = time.monotonic()

    def until_renamed() -> float:
        for application, changes in before.items():
            eventually("its znodes are renamed", partial(is_renamed, site, application, changes), LONG_TIMEOUT)
        return time.monotonic() - began

    for application in before:
        site.annotate(application, traffic=f"{percent}%")
    with ThreadPoolExecutor(1) as threads:
        renamed = threads.submit(until_renamed)
        removals = timed_removals(site, applications, renamed.done)
    # The new weights of the remaining pods follow a removal.
    until_quiet(site)
    for application in applications:
        check_share(site, application, FIRST_AND_LAST, percent)
    restore_pods(site, applications[: len(removals)])
    return renamed.result(), removals


def cpu_seconds(site: LargeInstallation) -> float:
    """What the leader has used so far, in user and in system mode."""
    pid = site.processes.running[site.leader()].pid
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cpu_of_shares(site: LargeInstallation, applications: list[int], percent: int) -> float:
    """Changes all shares at once, without removals. Their number would depend on how long that takes."""
    before = {application: child_changes(site, application, FIRST_AND_LAST) for application in applications}
    began = cpu_seconds(site)
    for application in applications:
        site.annotate(application, traffic=f"{percent}%")
    for application, changes in before.items():
        eventually("its znodes are renamed", partial(is_renamed, site, application, changes), LONG_TIMEOUT)
    until_idle(site)
    return cpu_seconds(site) - began


def is_at_zero(site: LargeInstallation, application: int, before: dict[int, int]) -> bool:
    """The program that is compared may rename pods at 0 % instead of deleting them."""
    reads = {interface: site.client.exists_async(directory(application, interface)) for interface in before}
    stats = {interface: read.get() for interface, read in reads.items()}
    return all(stat.numChildren == VMS or stat.cversion >= before[interface] + 2 * PODS for interface, stat in stats.items())


def set_shares(site: LargeInstallation, applications: list[int], percent: int) -> Callable[[], None]:
    """Annotates the applications. Returns a function that waits until all have the share."""
    before = {application: child_changes(site, application, FIRST_AND_LAST) for application in applications}
    for application in applications:
        site.annotate(application, traffic=f"{percent}%")

    def wait() -> None:
        for application, changes in before.items():
            is_written = partial(is_renamed if percent else is_at_zero, site, application, changes)
            eventually(f"app{application} has {percent} %", is_written, LONG_TIMEOUT)

    return wait


def timed_emergencies(site: LargeInstallation, applications: list[int]) -> list[float]:
    """A few teams go from 5 to 0 %, while all others go to 50 %."""
    teams, others = applications[:EMERGENCIES], applications[EMERGENCIES:]
    until_raised = set_shares(site, others, 50)

    def seconds(wait: Callable[[], None], began: float) -> float:
        wait()
        return time.monotonic() - began

    waits: list[Future[float]] = []
    with ThreadPoolExecutor(EMERGENCIES) as threads:
        for team in teams:
            if not site.metric(site.leader(), "pending") and waits:
                print(f"the increases have ended after {len(waits)} emergencies", file=sys.stderr, flush=True)
                break
            began = time.monotonic()
            waits.append(threads.submit(seconds, set_shares(site, [team], 0), began))
            time.sleep(EMERGENCY_INTERVAL_SECONDS)
    until_raised()
    for team in teams[: len(waits)]:
        check_share(site, team, range(INTERFACES), 0)
    for team in teams:
        site.annotate(team, traffic="50%")
    site.until_published()
    until_quiet(site)
    return [wait.result() for wait in waits]


def timed_return(site: LargeInstallation, applications: list[int]) -> float:
    """All applications go to 0 %."""
    began = time.monotonic()
    set_shares(site, applications, 0)()
    seconds = time.monotonic() - began
    for application in applications:
        check_share(site, application, FIRST_AND_LAST, 0)
    until_quiet(site)
    return seconds


def until_quiet(site: LargeInstallation) -> None:
    """Waits for the changes that the leader has yet to receive, or that it delays on purpose."""
    time.sleep(QUIET_SECONDS)
    until_idle(site)


def writes_of_rollout(site: LargeInstallation, index: int, percent: int | None) -> int:
    """Replaces each pod of a further application, and counts the znodes that are created or deleted."""
    site.api.name = f"rollout{index}"
    interfaces = [f"com.acme.{site.api.name}.Service{interface}" for interface in range(ROLLOUT_INTERFACES)]
    directories = [f"/dubbo/{interface}/providers" for interface in interfaces]
    for interface, path in zip(interfaces, directories):
        for vm in range(ROLLOUT_VMS):
            url = dubbo_url("provider", interface, f"10.30.{index}.{vm + 1}", site.api.name)
            site.client.create(f"{path}/{url}", ephemeral=True, makepath=True)
    methods = ",".join(f"findOrderByNumber{method:02}" for method in range(20))
    annotations = {"dubbo": ", ".join(interfaces), "dubbo-parameters": f"methods={methods}"}
    annotations |= {} if percent is None else {"traffic": f"{percent}%"}
    site.api.service(annotations, ports=[{"name": "dubbo", "port": 20880}])
    pods = [f"10.31.{index}.{pod + 1}" for pod in range(2 * ROLLOUT_PODS)]

    def changes_once_listed(ready: list[str]) -> int:
        def are_listed(path: str) -> bool:
            hosts = {unquote_plus(name).split("/")[2].partition(":")[0] for name in site.client.get_children(path)}
            return hosts.intersection(pods) == set(ready)

        eventually("the pods are listed", lambda: all(map(are_listed, directories)), LONG_TIMEOUT)
        until_quiet(site)
        return sum(site.client.exists(path).cversion for path in directories)

    site.api.ready(pods[:ROLLOUT_PODS])
    before = changes_once_listed(pods[:ROLLOUT_PODS])
    for oldest in range(ROLLOUT_PODS):
        for first in (oldest, oldest + 1):
            site.api.ready(pods[first : oldest + ROLLOUT_PODS + 1])
            time.sleep(ROLLOUT_INTERVAL_SECONDS)
    return changes_once_listed(pods[ROLLOUT_PODS:]) - before


def row(title: str, seconds: list[float]) -> list[str]:
    print(f"{title}:", *(f"{one:.2f}" for one in seconds), file=sys.stderr, flush=True)
    return [title, str(len(seconds)), number(statistics.median(seconds), "s"), number(max(seconds), "s")]


def install(processes: Processes, count: int, program: Path) -> tuple[LargeInstallation, list[int]]:
    """Publishes the applications at 5 %, and returns them in a random order."""
    site = LargeInstallation(processes, count, vms=VMS)
    applications = random.Random(0).sample(range(count), count)
    for application in applications:
        site.annotate(application, traffic="5%")
    for name in ("replica-0", "keeper-1", "keeper-2"):
        site.start(name, program)
    site.until_published()
    until_idle(site)
    return site, applications


def measure_urgent(site: LargeInstallation, applications: list[int]) -> dict[str, str]:
    emergencies = timed_emergencies(site, applications)
    row("One team sets 0 %", emergencies)
    seconds = timed_return(site, applications)
    row("All return to 0 %", [seconds])
    figures = {
        f"All {len(applications)} applications return to 0 %": number(seconds, "s"),
        "One team sets 0 % while all others raise their shares, p50": number(statistics.median(emergencies), "s"),
        "The same, longest": number(max(emergencies), "s"),
    }
    for index, percent in enumerate((None, 5, 100)):
        share = "without a share" if percent is None else f"at {percent} %"
        figures[f"Writes of a rolling update of {ROLLOUT_PODS} pods, {share}"] = f"{writes_of_rollout(site, index, percent):,}"
    return figures


def measure_traffic(site: LargeInstallation, applications: list[int]) -> list[list[str]]:
    count = len(applications)
    some = applications[:CHANGES_AT_REST]
    rows = [row("One application changes its share", [timed_share(site, application, 20) for application in some])]
    rows.append(row("Removal of a pod", timed_removals(site, some, is_over=lambda: False)))
    restore_pods(site, some)
    rounds = [timed_shares(site, applications, percent) for percent in (50, 5)]
    rows.append(row(f"All {count} applications change their shares", [seconds for seconds, _ in rounds]))
    rows.append(row("Removal of a pod meanwhile", [seconds for _, removals in rounds for seconds in removals]))
    used = [cpu_of_shares(site, applications, percent) for percent in (50, 5)]
    rows.append(row("CPU time of the leader for all shares", used))
    return rows


def measured[T](measure: Callable[[LargeInstallation, list[int]], T], count: int, program: Path) -> T:
    with tempfile.TemporaryDirectory() as scratch, cleanup:
        Network(Path(scratch))
        return measure(*install(Processes(Path(scratch)), count, program))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--zoobridge", metavar="PROGRAM", type=Path, default=ROOT / "target/release/zoobridge")
    parser.add_argument("--earlier", metavar="PROGRAM", type=Path, help="a bridge to compare")
    parser.add_argument("--only", choices=("traffic", "urgent"), help="measure only this table")
    parser.add_argument("--applications", type=int, default=APPLICATIONS)
    parser.add_argument("--write", action="store_true", help="also rewrite the tables on the benchmark page")
    options = parser.parse_args()
    programs = [program.resolve() for program in (options.earlier, options.zoobridge) if program]
    for program in programs:
        if not program.is_file():
            parser.error(f"{program} does not exist: run `cargo build --release`, or pass another program")
    if options.applications <= EMERGENCIES:
        parser.error(f"--applications must be more than {EMERGENCIES}")
    program = programs[-1]
    # All bridges run against its servers.
    os.environ["ZOOBRIDGE"] = str(program)

    def report(name: str, text: str) -> None:
        print(text, end="\n\n", flush=True)
        if options.write:
            PAGE.write_text(replace_section(PAGE.read_text(), name, text))

    if options.only != "urgent":
        # The last table stays on the page.
        for one in programs:
            rows = measured(measure_traffic, options.applications, one)
            report("traffic", captioned(str(one), table(["Change", "Samples", "p50", "Longest"], rows)))
    if options.only != "traffic":
        columns = [measured(measure_urgent, options.applications, one) for one in programs]
        rows = [[title, *(column[title] for column in columns)] for title in columns[0]]
        report("urgent", f"On {machine()}:\n\n{table(['Change', *map(release, programs)], rows)}")


if __name__ == "__main__":
    main()
