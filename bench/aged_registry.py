"""Measures what a small installation costs beside a large registry. Run it with tests/python; it needs Java and Maven."""

import argparse
import os
import pathlib
import tempfile

from page import PAGE, replace_section
from tables import machine, number, release, table

from framework.aged_registry import AgedRegistry
from framework.process import cleanup
from framework.programs import built, zoobridge
from framework.small_installation import COMMANDS, SLOW_POD, Cost, SmallInstallation

SERVERS = {"3.4.14": "3.4.14", "ours": "zoobridge"}
TITLES = ["Process", "Server", "Watches", "Requests", "Transferred", "Peak resident memory", "Memory beside 2 applications"]


def cells(cost: Cost) -> list[str]:
    return [f"{cost.requests:,}", number(cost.transferred_bytes / 1e6, "MB"), number(cost.peak_memory_bytes / 1e6, "MB")]


def measure(version: str, registry: AgedRegistry) -> list[list[str]]:
    with tempfile.TemporaryDirectory() as directory, cleanup:
        installation = SmallInstallation(pathlib.Path(directory), version, registry)
        installation.stage(SLOW_POD)
        tools = [[f"`{command}`", SERVERS[version], "-", *cells(installation.tool(command)[1])] for command in COMMANDS]
        return [["Bridge", SERVERS[version], f"{installation.watches():,}", *cells(installation.cost_of_bridge())], *tools]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, epilog="ZOOBRIDGE names the program; by default the release build.")
    parser.add_argument("--applications", type=int, default=1_000, help="at least 2; each has 330 znodes")
    parser.add_argument("--write", action="store_true", help="also rewrite the table on the benchmark page")
    options = parser.parse_args()
    os.environ["ZOOBRIDGE"] = str(built("ZOOBRIDGE", "release/zoobridge", "cargo build --release"))
    registry = AgedRegistry(options.applications)
    text = f"{sum(1 for _ in registry.znodes()):,} znodes, with {release(zoobridge())} on {machine()}:\n\n"
    pairs = (pair for version in SERVERS for pair in zip(measure(version, registry), measure(version, AgedRegistry(2))))
    text += table(TITLES, [[*large, small[-1]] for large, small in pairs])
    print(text)
    if options.write:
        PAGE.write_text(replace_section(PAGE.read_text(), "aged_registry", text))


if __name__ == "__main__":
    main()
