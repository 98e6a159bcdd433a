"""The Markdown tables of the benchmarks."""

import os
import pathlib
import re
import subprocess

# The column of each kind of server.
SERVER_TITLES = {"apache": "Apache", "tuned": "Apache, tuned", "earlier": "Earlier", "ours": "zoobridge", "limit": "Limit"}


def table(titles: list[str], rows: list[list[str]]) -> str:
    """All columns but the first are aligned to the right."""
    head, *body = (f"| {' | '.join(cells)} |" for cells in [titles, *rows])
    return "\n".join([head, "|---" + "|---:" * (len(titles) - 1) + "|", *body])


def machine() -> str:
    cpus = re.findall(r"model name\s*: (.*)", pathlib.Path("/proc/cpuinfo").read_text()) or ["unknown CPU"]
    return f"{os.cpu_count()} x {cpus[0]}"


def release(program: str | pathlib.Path) -> str:
    """The name and version of a program, without its commit."""
    return " ".join(subprocess.check_output([program, "--version"], text=True).split()[:2])


def number(value: float | None, unit: str) -> str:
    if value is None:
        return "-"
    digits = 0 if value >= 100 else 1 if value >= 10 else 2
    return f"{value:,.{digits}f} {unit}".replace(" /s", "/s").replace(" %", "%")


def ratio(theirs: float | None, ours: float | None, better: str) -> str:
    """Above one, ours is better."""
    if not theirs or not ours:
        return "-"
    return f"{ours / theirs if better == 'more' else theirs / ours:.1f}x"
