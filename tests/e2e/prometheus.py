"""A real Prometheus that evaluates the chart's rules."""

import contextlib
import json
import math
import string
import urllib.parse
import urllib.request

from framework.network import free_port
from framework.process import eventually, run
from framework.programs import ROOT, need

MONITORING = ROOT / "deploy/chart/monitoring"


class Prometheus:
    def __init__(self, processes, alertmanagers=(), **job):
        need("prometheus")
        config = processes.directory / "prometheus.yml"
        intervals = {"scrape_interval": "1s", "evaluation_interval": "1s"}
        jobs = [{"job_name": "zoobridge", **job}]
        keys = {"global": intervals, "rule_files": [f"{MONITORING}/rules.yaml"], "scrape_configs": jobs}
        keys["alerting"] = {"alertmanagers": [{"static_configs": [{"targets": list(alertmanagers)}]}]}
        config.write_text(json.dumps(keys))
        run("promtool", "check", "config", config)
        self.address = f"127.0.0.1:{free_port()}"
        options = (f"--config.file={config}", f"--storage.tsdb.path={processes.directory}/tsdb")
        processes.start("prometheus", "prometheus", *options, f"--web.listen-address={self.address}")

    def get(self, path, **parameters):
        with urllib.request.urlopen(
            f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=30
        ) as response:
            return json.load(response)["data"]

    def has_data(self, query):
        with contextlib.suppress(OSError):
            return any(not math.isnan(float(one["value"][1])) for one in self.get("query", query=query)["result"])

    def wait_for_data(self, *queries):
        for query in queries:
            eventually(f"data for {query}", lambda: self.has_data(query))


def metrics_settings(port: int, host: str = "127.0.0.1") -> list[str]:
    """The lines of zoo.cfg with which a server serves metrics."""
    provider = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"
    return [f"metricsProvider.{setting}" for setting in (f"className={provider}", f"httpHost={host}", f"httpPort={port}")]


def scrape(port: int, host: str = "127.0.0.1") -> list[str]:
    """The lines of /metrics; none if the target is down."""
    with contextlib.suppress(OSError), urllib.request.urlopen(f"http://{host}:{port}/metrics", timeout=5) as answer:
        return answer.read().decode().splitlines()
    return []


def panels(dashboards):
    return [panel for text in dashboards for panel in json.loads(text)["panels"] if panel["type"] != "row"]


def queries(panels):
    """With the variables as Grafana sets them for targets without a namespace."""
    variables = {"__rate_interval": "1m", "namespace": "", "job": "zoobridge", "pod": ".*", "instance": ".*"}
    return [string.Template(target["expr"]).safe_substitute(variables) for panel in panels for target in panel["targets"]]
