"""Measures the dashboard with 20 viewers, and what it costs ZooKeeper. Run it with tests/python; it needs Java and Maven."""

import argparse
import concurrent.futures
import os
import pathlib
import tempfile
import time

from page import PAGE, captioned, medians, replace_section
from tables import number, table

from e2e.dashboard import Dashboard
from framework.aged_registry import AgedRegistry
from framework.process import Processes, cleanup
from framework.programs import built, zoobridge
from framework.small_installation import RecordingRelay
from framework.zookeeper import Server

SERVERS = {"apache": "Apache 3.4.14", "ours": "zoobridge"}
PAGES = ("search", "overview", "details")
VIEWERS = 20


def speed(options: str) -> dict[str, str]:
    figures = medians(str(zoobridge()), f"dashboard {options} --viewers {VIEWERS}", rounds=1)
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


def cost(kind: str, registry: AgedRegistry) -> dict[str, str]:
    with tempfile.TemporaryDirectory() as directory, cleanup:
        server = Server(Processes(pathlib.Path(directory)), kind, "maxSessionTimeout=120000", version="3.4.14")
        registry.write_snapshot(server.data)
        server.start("env", "_JAVA_OPTIONS=-Xmx2g")
        relay = RecordingRelay(server.port)
        cpu_before = cpu_seconds(server)
        dashboard = Dashboard(zoobridge(), server.processes, "--server", f"127.0.0.1:{relay.port}", "--kubeconfig", os.devnull)
        while (status := dashboard.get("overview")["status"])["state"] != "current":
            assert not status["error"], status["error"]
            time.sleep(0.5)
        requests = relay.requests_with("/")
        rows = {
            "CPU time of the server for the first read": number(cpu_seconds(server) - cpu_before, "s"),
            "Its requests": f"{requests:,}",
            "Transferred": number(sum(size for size, _ in relay.frames) / 1e6, "MB"),
            "Watches": f"{int(server.fields('mntr')['zk_watch_count']):,}",
        }

        def view(viewer: int) -> None:
            dashboard.get("overview")
            dashboard.get("details", kind="application", name=f"legacy-{viewer}")
            dashboard.get("search", find=str(viewer))

        with concurrent.futures.ThreadPoolExecutor(VIEWERS) as pool:
            list(pool.map(view, range(VIEWERS)))
        return rows | {f"Further requests for {VIEWERS} viewers": str(relay.requests_with("/") - requests)}


def side_by_side(title: str, columns: dict[str, dict[str, str]]) -> str:
    names = next(iter(columns.values()))
    return table([title, *columns], [[name, *(column[name] for column in columns.values())] for name in names])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="ZOOBRIDGE names the program; by default the release build.")
    parser.add_argument("--applications", type=int, default=300)
    parser.add_argument("--refreshes", type=int, default=20, help="of each viewer, every 1.5 s")
    parser.add_argument("--write", action="store_true", help="also rewrite the tables on the benchmark page")
    options = parser.parse_args()
    os.environ["ZOOBRIDGE"] = str(built("ZOOBRIDGE", "release/zoobridge", "cargo build --release"))
    registry = AgedRegistry(options.applications)
    speeds = {"Result": speed(f"--applications {options.applications} --refreshes {options.refreshes}")}
    costs = {title: cost(kind, registry) for kind, title in SERVERS.items()}
    tables = [side_by_side("Measurement", speeds), side_by_side(f"Cost for {sum(1 for _ in registry.znodes()):,} znodes", costs)]
    text = captioned(str(zoobridge()), "\n\n".join(tables))
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "dashboard", text))


if __name__ == "__main__":
    main()
