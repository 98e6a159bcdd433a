"""Measures the dashboard with 20 viewers, and what it costs ZooKeeper. Run it with tests/python; it needs Java and Maven."""

import argparse
import concurrent.futures
import os
import pathlib
import statistics
import sys
import tempfile
import time

from page import PAGE, captioned, medians, replace_section
from tables import number, release, table

from e2e.dashboard import Dashboard
from framework.aged_registry import AgedRegistry
from framework.process import Processes, cleanup
from framework.programs import built
from framework.small_installation import RecordingRelay
from framework.zookeeper import Server

SERVERS = {"apache": "Apache 3.4.14", "ours": "zoobridge"}
PAGES = ("search", "overview", "details")
VIEWERS = 20
# A figure may exceed that of the baseline by this factor.
TOLERANCE = 1.2

Figures = dict[str, float]


def speed_rows(figures: Figures) -> dict[str, str]:
    rows = {"First rows": number(figures["first_rows_s"], "s"), "Whole registry": number(figures["total_s"], "s")}
    rows |= {f"Slowest {page}, one viewer": number(figures[f"{page}_max_ms"], "ms") for page in PAGES}
    for page in PAGES:
        times = (number(figures[f"viewers_{page}_{quantile}_ms"], "ms") for quantile in ("p50", "max"))
        rows[f"{page.capitalize()} with {VIEWERS} viewers, p50 and slowest"] = ", ".join(times)
    rows[f"CPU with {VIEWERS} viewers"] = number(figures["viewers_cpu_percent"], "%")
    return rows | {"Peak resident memory": number(figures["rss_mb"], "MB")}


def cpu_seconds(server: Server) -> float:
    fields = pathlib.Path(f"/proc/{server.processes.running[server.name].pid}/stat").read_text().rpartition(")")[2].split()
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def cost(program: pathlib.Path, kind: str, registry: AgedRegistry) -> Figures:
    with tempfile.TemporaryDirectory() as directory, cleanup:
        server = Server(Processes(pathlib.Path(directory)), kind, "maxSessionTimeout=120000", version="3.4.14")
        registry.write_snapshot(server.data)
        server.start("env", "_JAVA_OPTIONS=-Xmx2g")
        relay = RecordingRelay(server.port)
        cpu_before = cpu_seconds(server)
        dashboard = Dashboard(program, server.processes, "--server", f"127.0.0.1:{relay.port}", "--kubeconfig", os.devnull)
        while (status := dashboard.get("overview")["status"])["state"] != "current":
            assert not status["error"], status["error"]
            time.sleep(0.5)
        requests = relay.requests_with("/")
        figures = {
            "cpu_s": cpu_seconds(server) - cpu_before,
            "requests": requests,
            "transferred_mb": sum(size for size, _ in relay.frames) / 1e6,
            "watches": int(server.fields("mntr")["zk_watch_count"]),
        }

        def view(viewer: int) -> None:
            dashboard.get("overview")
            dashboard.get("details", kind="application", name=f"legacy-{viewer}")
            dashboard.get("search", find=str(viewer))

        with concurrent.futures.ThreadPoolExecutor(VIEWERS) as pool:
            list(pool.map(view, range(VIEWERS)))
        return figures | {"viewer_requests": relay.requests_with("/") - requests}


def cost_rows(figures: Figures, kind: str) -> dict[str, str]:
    return {
        "CPU time of the server for the first read": number(figures[f"{kind}_cpu_s"], "s"),
        "Its requests": f"{figures[f'{kind}_requests']:,.0f}",
        "Transferred": number(figures[f"{kind}_transferred_mb"], "MB"),
        "Watches": f"{figures[f'{kind}_watches']:,.0f}",
        f"Further requests for {VIEWERS} viewers": f"{figures[f'{kind}_viewer_requests']:,.0f}",
    }


def measure(program: pathlib.Path, registry: AgedRegistry, refreshes: int) -> Figures:
    benchmark = f"dashboard --applications {registry.applications} --refreshes {refreshes} --viewers {VIEWERS}"
    figures = medians(str(program), benchmark, rounds=1)
    for kind in SERVERS:
        figures |= {f"{kind}_{name}": value for name, value in cost(program, kind, registry).items()}
    return figures


def compare(figures: Figures, baseline: Figures, title: str) -> None:
    """Prints both, and fails if a figure is worse than the tolerance allows. For each, less is better."""
    rows = [
        [name, f"{old:,.2f}", f"{figures[name]:,.2f}", f"{figures[name] / old:.2f}" if old else "-"]
        for name, old in baseline.items()
    ]
    print(f"\n{table(['Figure', title, 'This build', 'Ratio'], rows)}")
    if worse := [name for name, old in baseline.items() if figures[name] > TOLERANCE * old]:
        sys.exit(f"more than {TOLERANCE - 1:.0%} worse than {title}: {', '.join(worse)}")


def side_by_side(title: str, columns: dict[str, dict[str, str]]) -> str:
    names = next(iter(columns.values()))
    return table([title, *columns], [[name, *(column[name] for column in columns.values())] for name in names])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="ZOOBRIDGE names the program; by default the release build.")
    parser.add_argument("--applications", type=int, default=300)
    parser.add_argument("--refreshes", type=int, default=20, help="of each viewer, every 1.5 s")
    parser.add_argument("--rounds", type=int, default=1, help="each figure is the median of this many runs")
    parser.add_argument(
        "--baseline", type=pathlib.Path, metavar="PROGRAM", help="fail if a figure is a fifth worse than this program's"
    )
    parser.add_argument("--write", action="store_true", help="also rewrite the tables on the benchmark page")
    options = parser.parse_args()
    program = built("ZOOBRIDGE", "release/zoobridge", "cargo build --release")
    os.environ["ZOOBRIDGE"] = str(program)
    programs = [program, options.baseline.resolve(strict=True)] if options.baseline else [program]
    registry = AgedRegistry(options.applications)
    # The programs take turns, so that a change of the machine's load affects both.
    rounds = [[measure(one, registry, options.refreshes) for one in programs] for _ in range(options.rounds)]
    results = [{name: statistics.median(run[name] for run in runs) for name in runs[0]} for runs in zip(*rounds)]
    speeds = {"Result": speed_rows(results[0])}
    costs = {title: cost_rows(results[0], kind) for kind, title in SERVERS.items()}
    tables = [side_by_side("Measurement", speeds), side_by_side(f"Cost for {sum(1 for _ in registry.znodes()):,} znodes", costs)]
    text = captioned(str(program), "\n\n".join(tables))
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "dashboard", text))
    if options.baseline:
        compare(results[0], results[1], release(programs[1]))


if __name__ == "__main__":
    main()
