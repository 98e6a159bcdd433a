#!/usr/bin/env python3
"""Measures most of the benchmark page with one program on this machine, and rewrites the page's tables.

It takes about half an hour, and needs an idle machine with the prerequisites of bench/compare-zookeeper.
"""

import argparse
import json
import pathlib
import re
import statistics
import subprocess
import sys

from tables import machine, number, release, table

ROOT = pathlib.Path(__file__).resolve().parent.parent
PAGE = ROOT / "docs/reference/benchmarks.md"
CAPACITY_ROWS = "idle-memory,million-memory,start,restart"


def output_of(*command: str) -> str:
    print(*command, file=sys.stderr, flush=True)
    output = subprocess.check_output(command, text=True)
    print(output, file=sys.stderr, flush=True)
    return output


def medians(program: str, benchmark: str, rounds: int) -> dict[str, float]:
    runs = [json.loads(output_of(program, "bench", *benchmark.split(), "--output", "json")) for _ in range(rounds)]
    return {name: statistics.median(run[name] for run in runs) for name in runs[0]}


def quantiles(figures: dict[str, float], name: str) -> str:
    return ", ".join(number(figures[f"{name}_{quantile}_ms"], "ms") for quantile in ("p50", "p99"))


def captioned(program: str, text: str) -> str:
    return f"With {release(program)} on {machine()}:\n\n{text}"


def without_column(text: str, title: str) -> str:
    rows = [line.split("|") for line in text.splitlines()]
    index = rows[0].index(f" {title} ")
    return "\n".join("|".join(row[:index] + row[index + 1 :]) for row in rows)


def server_sections(program: str) -> dict[str, str]:
    command = [str(ROOT / "bench/compare-zookeeper"), "--zoobridge", program]
    loads = without_column(output_of(*command).split("\n\n")[-1], "Limit")
    capacity = output_of(*command, "--fresh", "--without-tuned", "--only", CAPACITY_ROWS).split("\n\n")[-1]
    return {"loads": loads, "capacity": capacity}


def publishing(program: str) -> str:
    figures = medians(program, "bridge --seconds 4", rounds=3)
    rows = []
    for title, name in [("First registration", "first_registration"), ("Restart", "restart")]:
        rows.append([f"{title}, until ready", number(figures[f"{name}_s"], "s"), ""])
        rows.append([f"{title}, CPU time", number(figures[f"{name}_cpu_s"], "s"), number(figures[f"{name}_others_cpu_s"], "s")])
    for title, name in [("new znode", "create"), ("deletion", "delete")]:
        rows.append([f"Change during a handover to {title}, longest", number(figures[f"handover_{name}_max_s"], "s"), ""])
    rows.append(["Peak resident memory", number(figures["peak_rss_mb"], "MB"), ""])
    rows.append(["Idle", number(figures["steady_cpu_percent"], "% of a CPU"), ""])
    rows.append(["EndpointSlice event to znode at 200 changes/s, p50 and p99", quantiles(figures, "commit"), ""])
    return table(["Measurement", "Bridge", "API server and ZooKeeper"], rows)


def rolling_update(program: str) -> str:
    figures = medians(program, "churn", rounds=1)
    rows = []
    for title, name in [("The pods", "self_registered"), ("The bridge", "bridge")]:
        sent = number(figures[f"{name}_sent_mb"] / 1000, "GB")
        rows.append([title, f"{figures[f'{name}_lists']:.0f}", sent, number(figures[f"{name}_max_delay_ms"], "ms")])
    return table(["Registered by", "Lists per consumer", "Sent in total", "Longest delay"], rows)


def exports(program: str) -> str:
    figures = medians(program, "exports", rounds=3)
    columns = [("s", "s"), ("cpu_s", "s"), ("rss_mb", "MB")]
    rows = [
        [f"`{source}`", *(number(figures[f"{source}_{name}"], unit) for name, unit in columns)]
        for source in ("service", "pod", "registration")
    ]
    return table(["`exports`", "First registration", "CPU time", "Peak resident memory"], rows)


def imports(program: str) -> str:
    figures = medians(program, "reverse --seconds 10", rounds=1)
    rows = [
        ["First import", number(figures["first_import_s"], "s")],
        ["Restart", number(figures["restart_s"], "s")],
        ["Registration to EndpointSlice at 100 changes/s, p50 and p99", quantiles(figures, "publish")],
        ["Peak resident memory", number(figures["rss_mb"], "MB")],
    ]
    return table(["Measurement", "Result"], rows)


def bindings(program: str) -> str:
    figures = medians(program, "bindings", rounds=1)
    rows = [
        ["First sync", number(figures["first_sync_s"], "s")],
        ["Change to the other side at 20 changes/s, p50 and p99", quantiles(figures, "change")],
        ["Peak resident memory", number(figures["rss_mb"], "MB")],
    ]
    return table(["Measurement", "Result"], rows)


def replace_section(page: str, name: str, text: str) -> str:
    section = re.search(f"<!-- measured: {name} -->(.*?)<!-- end -->", page, flags=re.DOTALL)
    if not section:
        sys.exit(f"{PAGE} lacks the lines <!-- measured: {name} --> and <!-- end -->")
    return f"{page[: section.start(1)]}\n\n{text.strip()}\n\n{page[section.end(1) :]}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--zoobridge", metavar="PROGRAM", help="by default, the release build of this checkout")
    separate = {measure.__name__: measure for measure in (publishing, exports, rolling_update, imports, bindings)}
    parser.add_argument("--only", nargs="+", choices=separate, help="measure only these tables")
    arguments = parser.parse_args()
    program = arguments.zoobridge
    if not program:
        subprocess.run(["cargo", "build", "--release", "--locked"], cwd=ROOT, check=True)
        program = str(ROOT / "target/release/zoobridge")
    sections = {name: separate[name](program) for name in arguments.only or separate}
    if not arguments.only:
        sections |= server_sections(program)
    # The page changes only after the last measurement, so that it never mixes two runs.
    page = PAGE.read_text()
    for name, text in sections.items():
        page = replace_section(page, name, captioned(program, text))
    PAGE.write_text(page)


if __name__ == "__main__":
    main()
