#!/usr/bin/env python3
"""Writes the Grafana dashboards in chart/monitoring. Needs the Python package grafana-foundation-sdk.

dashboards.py [--check]    with --check it writes nothing, and fails if a file is not what it would write
"""

import itertools
import json
import pathlib
import sys
from typing import NamedTuple

from grafana_foundation_sdk.builders import common, dashboard, prometheus, stat, timeseries
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.common import (
    BigValueColorMode,
    BigValueGraphMode,
    BigValueTextMode,
    LegendDisplayMode,
    LegendPlacement,
)
from grafana_foundation_sdk.models.dashboard import DashboardCursorSync, DataSourceRef, Threshold, ThresholdsMode, VariableRefresh

FOLDER = pathlib.Path(__file__).parent / "chart/monitoring"
SOURCE = DataSourceRef(type_val="prometheus", uid="${datasource}")
INSTALLATION = 'namespace=~"$namespace", job=~"$job"'
INSTANCES = f'{INSTALLATION}, pod=~"$pod", instance=~"$instance"'

# Of each panel the title, the unit, what it shows, and its queries by what they are called in the legend. In a query,
# `{}` selects the installation and its chosen instances.
Panel = tuple[str, str, str, dict[str, str]]


class Health(NamedTuple):
    """A single value of the first rows. It covers the whole installation, and is red if it has no data."""

    title: str
    description: str
    query: str
    # The colour from each value upwards. Below the first, it is red.
    colours: dict[float, str]
    unit: str = "short"
    # If set, the tile has a row of its own, and shows each series by this name.
    legend: str = ""


NONE: dict[float, str] = {0: "green", 1: "red"}
PREFERABLY_NONE: dict[float, str] = {0: "green", 1: "orange"}
ONE: dict[float, str] = {1: "green", 2: "red"}


def not_served() -> str:
    """2 for each outage, 1 for each warning, or else one series with 0."""

    def with_impact(impact: str) -> str:
        series = f'zoobridge_service_not_served{{{INSTALLATION}, impact="{impact}"}}'
        return f"group by (service_namespace, service_name, cause) ({series} > 0)"

    failing = f"2 * {with_impact('outage')} or {with_impact('warning')}"
    named = f'label_join({failing}, "service", "/", "service_namespace", "service_name")'
    none = 'label_replace(sum(zoobridge_unserved_services{}), "service", "None", "service", "")'
    return f'label_replace({named}, "service", "Unnamed Services", "service", "/") or on () {none}'


# The other reasons of this metric are failing writes, and warnings about Services that are imported.
NO_REFUSALS = "Rejected|Reverted|OtherBridge|RuleNotEvaluated|InstancesDiffer|HeadlessDiffers|OnlyTagged|EndpointsIncomplete"
CALLERS_HEALTH = [
    Health(
        "Not served",
        "Services whose consumers miss a running provider. In an outage (red), they find no other.",
        not_served(),
        {0: "green", 1: "orange", 2: "red"},
        legend="{{service}} {{cause}}",
    ),
    Health("Missing znodes", "Ready endpoints that consumers cannot see.", "sum(zoobridge_missing_znodes{})", NONE),
    Health("Refused Services", "`zoobridge explain` shows why.", "sum(zoobridge_refused_services{})", PREFERABLY_NONE),
    Health(
        "Stale imports",
        "Imported Services whose registry cannot be read, so that pods may call providers that have left.",
        "sum(zoobridge_imported_services{} * (1 - zoobridge_imports_synced{}))",
        NONE,
    ),
    Health(
        "Refused imports",
        "Registered instances and names that pods cannot call. That may be intended.",
        f'sum(zoobridge_refused_imports{{{INSTALLATION}, reason!~"{NO_REFUSALS}"}})',
        PREFERABLY_NONE,
    ),
    Health("Held deletions", "`zoobridge confirm` lists them.", "sum(zoobridge_held_deletions{})", PREFERABLY_NONE),
    Health("Bindings out of sync", "Each has an Event.", "sum(zoobridge_bindings_unequal{})", PREFERABLY_NONE),
]
BRIDGE_HEALTH = [
    Health("Leader", "Each ensemble needs one bridge leader.", "min(sum by (ensemble) (zoobridge_leading{}))", ONE),
    Health(
        "Disconnected sessions",
        "Their znodes expire unless they reconnect.",
        "sum(zoobridge_sessions{} - zoobridge_sessions_attached{})",
        NONE,
    ),
    Health(
        "Watch errors",
        "Errors of the Kubernetes API in the last five minutes.",
        "round(sum(increase(zoobridge_watch_errors_total{}[5m])))",
        {0: "green", 1: "orange", 6: "red"},
    ),
    Health("Failing writes", "`zoobridge doctor` shows the errors.", "sum(zoobridge_failing_writes{})", NONE),
    Health(
        "Keeper problems",
        "Keepers that are not ready, or that hold the endpoints because no replica leads. It is 0 without keepers.",
        "count(zoobridge_keeper_ready{} == 0 or zoobridge_keeper_remaining_seconds{} > 0) or 0 * count(zoobridge_leading{})",
        PREFERABLY_NONE,
    ),
    Health(
        "Expiring certificates",
        "Those for which ZoobridgeCertificateExpiring fires. `zoobridge doctor` names them.",
        f'count(ALERTS{{alertname="ZoobridgeCertificateExpiring", {INSTALLATION}}}) or 0 * count(zoobridge_leading{{}})',
        PREFERABLY_NONE,
    ),
]
SERVER_HEALTH = [
    Health("Leader", "Without a leader, no client is served.", "sum(zoobridge_server_leading{})", ONE),
    Health(
        "Missing voters",
        "Restart no server while one is missing.",
        "max(zoobridge_server_missing_voters{} and zoobridge_server_leading{} == 1)",
        NONE,
    ),
    Health("Servers out of sync", "They serve no clients.", "sum(1 - zoobridge_server_serving{})", NONE),
    Health(
        "Free disk space",
        "On the fullest disk.",
        "min(zoobridge_server_disk_free_bytes{} / zoobridge_server_disk_size_bytes{})",
        {0.1: "orange", 0.2: "green"},
        "percentunit",
    ),
]


def quantiles(metric: str) -> dict[str, str]:
    rate = f"sum by (le, ensemble) (rate({metric}_bucket{{}}[$__rate_interval]))"
    return {f"p{percent} {{{{ensemble}}}}": f"histogram_quantile(0.{percent}, {rate})" for percent in (50, 99)}


BRIDGE: dict[str, list[Panel]] = {
    "Publishing": [
        (
            "Ready endpoints that consumers cannot see",
            "percentunit",
            "The objective is 0.1% on average.",
            {"{{ensemble}}": f"ensemble:zoobridge_missing_znodes:ratio{{{INSTALLATION}}}"},
        ),
        (
            "From an EndpointSlice to its znodes",
            "s",
            "The objective is a second for 99% of the changes.",
            quantiles("zoobridge_slice_to_znode_seconds"),
        ),
        (
            "Published",
            "short",
            "A sudden fall needs a reason: ask `zoobridge history`.",
            {
                "znodes {{ensemble}}": "sum by (ensemble) (zoobridge_znodes{})",
                "Services {{ensemble}}": "sum by (ensemble) (zoobridge_services{})",
            },
        ),
        (
            "Waiting, and refused",
            "short",
            "Services wait for ZooKeeper. What is refused has an Event for the team that owns the Service.",
            {
                "waiting {{ensemble}}": "sum by (ensemble) (zoobridge_pending{})",
                "refused {{ensemble}}": "sum by (ensemble) (zoobridge_refused_services{})",
            },
        ),
    ],
    "Imports, bindings and the deletion guard": [
        (
            "Imported",
            "short",
            "Services and endpoints from ZooKeeper, and Services that wait for the API server.",
            {
                "Services {{ensemble}}": "sum by (ensemble) (zoobridge_imported_services{})",
                "endpoints {{ensemble}}": "sum by (ensemble) (zoobridge_imported_endpoints{})",
                "waiting {{ensemble}}": "sum by (ensemble) (zoobridge_imports_pending{})",
            },
        ),
        (
            "From a znode to its EndpointSlice",
            "s",
            "The objective is 5 seconds for 99% of the changes.",
            quantiles("zoobridge_registration_to_slice_seconds"),
        ),
        (
            "Refusals of imports",
            "short",
            "Instances and names that are not imported, and imported Services with a warning. Events of the same reason name them.",
            {
                "{{reason}} {{ensemble}}": (
                    "sum by (reason, ensemble) (zoobridge_refused_imports{} > 0) or on () 0 * sum(zoobridge_refused_imports{})"
                )
            },
        ),
        (
            "Bindings out of sync",
            "short",
            "Each has an Event on its ConfigMap or Secret.",
            {"{{ensemble}}": "sum by (ensemble) (zoobridge_bindings_unequal{})"},
        ),
        (
            "Failing writes",
            "short",
            "`zoobridge doctor` shows the errors.",
            {"{{object}} {{ensemble}}": "sum by (object, ensemble) (zoobridge_failing_writes{})"},
        ),
        (
            "Held deletions",
            "short",
            "`zoobridge confirm` lists them.",
            {"{{kind}} {{ensemble}}": "sum by (kind, ensemble) (zoobridge_held_deletions{})"},
        ),
    ],
    "Replicas": [
        (
            "Which replica leads",
            "short",
            "One replica of each ensemble has 1.",
            {"{{pod}} {{ensemble}}": "zoobridge_leading{}"},
        ),
        (
            "ZooKeeper sessions",
            "short",
            "A session without a connection expires, and its znodes go with it.",
            {
                "all {{pod}} {{ensemble}}": "zoobridge_sessions{}",
                "connected {{pod}} {{ensemble}}": "zoobridge_sessions_attached{}",
            },
        ),
        (
            "Changes of znodes",
            "ops",
            "Znodes created, set and deleted, and those written again because another client had changed them.",
            {
                "{{kind}} {{ensemble}}": "sum by (kind, ensemble) (rate(zoobridge_ops_total{}[$__rate_interval]))",
                "repaired {{ensemble}}": "sum by (ensemble) (rate(zoobridge_repairs_total{}[$__rate_interval]))",
            },
        ),
        (
            "Duration of a write",
            "s",
            "If it grows, look at the server's dashboard.",
            quantiles("zoobridge_write_duration_seconds"),
        ),
        (
            "Errors of the Kubernetes API",
            "ops",
            "While it does not answer, the bridge notices no change and deletes nothing.",
            {"{{kind}} {{pod}}": "sum by (kind, instance, pod) (rate(zoobridge_watch_errors_total{}[$__rate_interval]))"},
        ),
        (
            "Memory",
            "bytes",
            "Resident memory of each process.",
            {"{{pod}}": "process_resident_memory_bytes{} and on (instance) zoobridge_leading{}"},
        ),
        (
            "Releases",
            "short",
            "Processes by version and commit.",
            {"{{version}} {{revision}}": "count by (version, revision) (zoobridge_build_info{})"},
        ),
    ],
}


def hosts(role: str, selector: str = "") -> str:
    """During a rollout, two pods report the same hosts."""
    return f"max by (application, location) (zoobridge_dashboard_{role}{{{INSTANCES}{selector}}})"


OUTSIDE = ', location="outside"'
MIGRATION_HEALTH = [
    Health("Registry and pods read", "Otherwise the graphs have a gap.", "max(zoobridge_dashboard_current{})", ONE),
    Health(
        "Unreadable directories",
        "Their hosts are not counted.",
        "max(zoobridge_dashboard_unreadable_directories{})",
        PREFERABLY_NONE,
    ),
]
MIGRATION: dict[str, list[Panel]] = {
    role.capitalize(): [
        (
            f"{role.capitalize()} by location",
            "short",
            "A host counts once for each application.",
            {"{{location}}": f"sum by (location) ({hosts(role)})"},
        ),
        (
            f"{role.capitalize()} outside the cluster",
            "short",
            "The ten applications with the most hosts left to move.",
            {"{{application}}": f"topk(10, {hosts(role, OUTSIDE)})"},
        ),
    ]
    for role in ("providers", "consumers")
}


def summary(metric: str) -> dict[str, str]:
    quantile = {"p50": "0.5", "p99": "0.99"}
    return {f"{name} {{{{pod}}}}": f'{metric}{{{INSTANCES}, quantile="{value}"}}' for name, value in quantile.items()}


def mean(metric: str) -> str:
    return f"rate({metric}_sum{{}}[$__rate_interval]) / rate({metric}_count{{}}[$__rate_interval])"


SERVER: dict[str, list[Panel]] = {
    "Ensemble": [
        ("Which server leads", "short", "Exactly one server has 1.", {"{{pod}}": "zoobridge_server_leading{}"}),
        (
            "Voters",
            "short",
            "The ensemble needs more than half of its voters.",
            {
                "configured": "max(zoobridge_server_voters{})",
                "missing": "max(zoobridge_server_missing_voters{})",
                "servers awaiting a vote": "sum(zoobridge_server_awaiting_vote{})",
            },
        ),
        (
            "Servers in sync",
            "short",
            "Unlisted learners receive all data. There should be as many as you run observers.",
            {
                "in sync": "sum(zoobridge_server_serving{})",
                "out of sync": "sum(1 - zoobridge_server_serving{})",
                "unlisted learners": "max(zoobridge_server_unlisted_learners{})",
            },
        ),
        (
            "Lost leaders and digest mismatches",
            "short",
            "Since each server's start. There should be no mismatch.",
            {"lost leaders {{pod}}": "looking_count{}", "mismatches {{pod}}": "digest_mismatches_count{}"},
        ),
    ],
    "Requests": [
        ("Latency of writes", "ms", "From request to response.", summary("updatelatency")),
        ("Latency of reads", "ms", "From request to response.", summary("readlatency")),
        (
            "Requests and responses",
            "ops",
            "Messages from and to clients, with events.",
            {
                "received {{pod}}": "rate(packets_received{}[$__rate_interval])",
                "sent {{pod}}": "rate(packets_sent{}[$__rate_interval])",
            },
        ),
        (
            "Waiting writes",
            "short",
            "Writes that are not committed yet. If they stay, the disk is too slow.",
            {"{{pod}}": "outstanding_requests{}"},
        ),
    ],
    "Data and sessions": [
        (
            "Clients",
            "short",
            "Sessions live on for a while without a connection.",
            {"connections {{pod}}": "num_alive_connections{}", "sessions {{pod}}": "global_sessions{}"},
        ),
        (
            "Znodes and watches",
            "short",
            "A persistent watch counts twice.",
            {
                "znodes {{pod}}": "znode_count{}",
                "ephemerals {{pod}}": "ephemerals_count{}",
                "watches {{pod}}": "watch_count{}",
            },
        ),
        ("Size of the data", "bytes", "Paths and data of all znodes.", {"{{pod}}": "approximate_data_size{}"}),
        (
            "Expired sessions",
            "ops",
            "The ephemerals of a client go with its session.",
            {"{{pod}}": "rate(stale_sessions_expired{}[$__rate_interval])"},
        ),
    ],
    "Resources": [
        (
            "Free disk space",
            "percentunit",
            "A server stops when its disk is full.",
            {"{{key}} {{pod}}": "zoobridge_server_disk_free_bytes{} / zoobridge_server_disk_size_bytes{}"},
        ),
        (
            "Rejected connections",
            "ops",
            "By maxClientCnxns, maxCnxns or the limit of open files.",
            {"{{pod}}": "rate(connection_rejected{}[$__rate_interval])"},
        ),
        ("Duration of a sync", "ms", "Every write waits for the disk.", {"{{pod}}": mean("fsynctime")}),
        (
            "Memory",
            "bytes",
            "Resident memory of the process.",
            {"{{pod}}": "process_resident_memory_bytes{}"},
        ),
    ],
}


def scoped(query: str) -> str:
    """Other programs have the metrics without `zoobridge_` too, so these are joined with one of ours."""
    if "zoobridge_" not in query:
        query += " and on (instance) zoobridge_server_serving{}"
    return query.replace("{}", f"{{{INSTANCES}}}")


def with_pod(query: str) -> str:
    """A target outside Kubernetes has no label `pod`, and gets its address there."""
    joined = f'label_join({query}, "pod", " ", "pod", "instance")'
    return f'label_replace({joined}, "pod", "$1", "pod", " ?([^ ]+).*")'


def health_panel(health: Health) -> stat.Panel:
    steps = [Threshold(color="red"), *(Threshold(value=value, color=colour) for value, colour in health.colours.items())]
    query = prometheus.Dataquery().ref_id("A").expr(health.query.replace("{}", f"{{{INSTALLATION}}}")).instant()
    built = stat.Panel().title(health.title).description(health.description).unit(health.unit).datasource(SOURCE)
    built = built.thresholds(dashboard.ThresholdsConfig().mode(ThresholdsMode.ABSOLUTE).steps(steps))
    built = built.reduce_options(common.ReduceDataOptions().calcs(["last"]))
    if health.legend:
        query = query.legend_format(health.legend)
        built = built.text_mode(BigValueTextMode.NAME)
    return built.color_mode(BigValueColorMode.BACKGROUND).graph_mode(BigValueGraphMode.NONE).with_target(query).height(4)


def variable(label: str, series: str) -> dashboard.QueryVariable:
    built = dashboard.QueryVariable(label).label(label.title()).datasource(SOURCE)
    return built.query(f"label_values({series}, {label})").refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)


def panel(title: str, unit: str, description: str, queries: dict[str, str]) -> timeseries.Panel:
    legend = common.VizLegendOptions().show_legend(True).display_mode(LegendDisplayMode.LIST).placement(LegendPlacement.BOTTOM)
    built = timeseries.Panel().title(title).description(description).unit(unit).min(0).datasource(SOURCE).legend(legend)
    for ref, (name, query) in zip("ABC", queries.items()):
        expression = with_pod(scoped(query)) if "{{pod}}" in name else scoped(query)
        built = built.with_target(prometheus.Dataquery().ref_id(ref).expr(expression).legend_format(name))
    return built.height(8).span(12)


def board(
    uid: str, title: str, metric: str, summary: dict[str, list[Health]], rows: dict[str, list[Panel]], period: str = "1h"
) -> str:
    """The variables offer the targets that have `metric`."""
    source = dashboard.DatasourceVariable("datasource").label("Data source").type("prometheus")
    built = (
        dashboard.Dashboard(title).uid(uid).tags(["zoobridge"]).time(f"now-{period}", "now").refresh("30s").with_variable(source)
    )
    built = built.tooltip(DashboardCursorSync.CROSSHAIR).with_variable(variable("namespace", metric))
    built = built.with_variable(variable("job", f'{metric}{{namespace=~"$namespace"}}'))
    for label in ("pod", "instance"):
        built = built.with_variable(variable(label, f"{metric}{{{INSTALLATION}}}").multi(True).include_all(True).all_value(".*"))
    ids = itertools.count(1)
    for name, health in summary.items():
        built = built.with_row(dashboard.Row(name).id(next(ids)))
        # The tiles with the longest titles share the columns that remain.
        tiles = [value for value in health if not value.legend]
        wider = sorted(tiles, key=lambda value: -len(value.title))[: 24 % len(tiles)]
        for value in health:
            span = 24 // len(tiles) + (value in wider) if value in tiles else 24
            built = built.with_panel(health_panel(value).span(span).id(next(ids)))
    for name, panels in rows.items():
        built = built.with_row(dashboard.Row(name).id(next(ids)))
        for one in panels:
            built = built.with_panel(panel(*one).id(next(ids)))
    return json.dumps(built.build(), cls=JSONEncoder, indent=1, sort_keys=True) + "\n"


def main() -> None:
    bridge = {"Callers, in both directions": CALLERS_HEALTH, "The bridge": BRIDGE_HEALTH}
    boards = {
        "bridge.json": board("zoobridge-bridge", "zoobridge", "zoobridge_leading", bridge, BRIDGE),
        "server.json": board(
            "zoobridge-server", "zoobridge: ZooKeeper server", "zoobridge_server_serving", {"Health": SERVER_HEALTH}, SERVER
        ),
        "migration.json": board(
            "zoobridge-migration",
            "zoobridge: migration",
            "zoobridge_dashboard_current",
            {"Health": MIGRATION_HEALTH},
            MIGRATION,
            "30d",
        ),
    }
    for name, text in boards.items():
        file = FOLDER / name
        if "--check" not in sys.argv:
            file.write_text(text)
        elif file.read_text() != text:
            sys.exit(f"{file} is not what {__file__} writes; run that")


if __name__ == "__main__":
    main()
