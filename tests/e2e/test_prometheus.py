"""Metrics, dashboards and alerts, with a real Prometheus."""

import json
import re
import urllib.request
from pathlib import Path

import pytest
import yaml

from e2e.chart import CHART, helm, rendered
from e2e.dashboard import Registry
from e2e.prometheus import MONITORING, Prometheus, panels, queries
from e2e.workloads import NAMESPACE
from framework.process import eventually, run
from framework.programs import TESTS, need

BOARDS = [MONITORING / "bridge.json", MONITORING / "server.json"]
POSITIVE = [
    "zoobridge_leading",
    "zoobridge_znodes",
    "zoobridge_services",
    'zoobridge_ops_total{kind="create"}',
    "histogram_quantile(0.99, zoobridge_slice_to_znode_seconds_bucket)",
    "process_resident_memory_bytes",
    "znode_count",
    "rate(fsynctime_sum[10s]) / rate(fsynctime_count[10s])",
    "rate(packets_received[10s])",
]


def check_query(tmp_path: Path, values: dict[str, int], query: str, samples: list[dict]) -> None:
    """Checks its result after the gauges of a leader have had these values for ten minutes."""
    series = {f'zoobridge_{name}{{job="zoobridge"}}': f"{value}x10" for name, value in {"leading": 1, **values}.items()}
    check_rules(tmp_path, series, promql_expr_test=[{"expr": query, "eval_time": "10m", "exp_samples": samples}])


@pytest.mark.parametrize("incident", sorted(TESTS.glob("e2e/alerts/*.yaml")), ids=lambda path: path.stem)
def test_alerts_on_a_recorded_incident(incident):
    need("promtool", "prometheus")
    run("promtool", "test", "rules", incident)


@pytest.mark.parametrize(
    ("values", "alerts"),
    [
        ({"session_used_bytes": 80, "session_capacity_bytes": 100}, ["ZoobridgeSessionsFilling"]),
        ({"session_used_bytes": 79, "session_capacity_bytes": 100}, []),
        ({"session_used_bytes": 0, "session_capacity_bytes": 0, "revoked_services": 0, "unselected_pods": 0}, []),
        ({"revoked_services": 1}, ["ZoobridgeServicesRevoked"]),
        ({"unselected_pods": 2}, ["ZoobridgePodsNotSelected"]),
    ],
    ids=["filling", "enough-capacity", "standby", "revoked", "unselected"],
)
def test_alerts_on_capacity_and_unpublished_pods(tmp_path: Path, values: dict[str, int], alerts: list[str]) -> None:
    samples = [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts]
    check_query(tmp_path, values, 'group by (alertname) (ALERTS{alertstate="firing"})', samples)


@pytest.mark.parametrize(
    ("title", "values", "expected"),
    [
        ("Stale imports", {"imported_services": 7, "imports_synced": 1}, 0),
        ("Stale imports", {"imported_services": 7, "imports_synced": 0}, 7),
        ("Keeper problems", {"keeper_ready": 1, "keeper_remaining_seconds": 0}, 0),
        ("Keeper problems", {"keeper_ready": 0, "keeper_remaining_seconds": 0}, 1),
        ("Keeper problems", {"keeper_ready": 1, "keeper_remaining_seconds": 60}, 1),
        ("Expiring certificates", {"certificate_expiry_timestamp_seconds": 9000, "certificate_lifetime_seconds": 9000}, 0),
        ("Expiring certificates", {"certificate_expiry_timestamp_seconds": 900, "certificate_lifetime_seconds": 9000}, 1),
    ],
)
def test_tiles_of_optional_parts(tmp_path: Path, title: str, values: dict[str, int], expected: int) -> None:
    [query] = queries(panel for panel in panels([BOARDS[0].read_text()]) if panel["title"] == title)
    check_query(tmp_path, values, query, [{"labels": "{}", "value": expected}])


def check_rules(tmp_path, series, rules=MONITORING / "rules.yaml", **checks):
    need("promtool", "prometheus")
    test = {"interval": "1m", "input_series": [{"series": name, "values": values} for name, values in series.items()], **checks}
    (tmp_path / "test.json").write_text(json.dumps({"rule_files": [str(rules)], "tests": [test]}))
    run("promtool", "test", "rules", tmp_path / "test.json")


def not_served(service, impact="outage", cause="not-selected", target='job="zoobridge"', pod="a"):
    names = f'service_namespace="shop", service_name="{service}", cause="{cause}", ' if service else ""
    return f'zoobridge_service_not_served{{{names}impact="{impact}", instance="{pod}", {target}}}'


@pytest.mark.parametrize("of_chart", [False, True])
def test_a_service_keeps_its_alert_through_a_handover_and_another_cause(tmp_path, of_chart):
    rules, target = MONITORING / "rules.yaml", f'namespace="{NAMESPACE}", job="{NAMESPACE}/zoobridge"'
    if of_chart:
        values = {"image": "zoobridge", "podMonitor": {"enabled": True}, "alerts": {"enabled": True}}
        [spec] = [one["spec"] for one in rendered(values) if one["kind"] == "PrometheusRule"]
        (rules := tmp_path / "rules.yaml").write_text(yaml.safe_dump(spec))
    series = {
        not_served("orders", target=target): "1x4 stale",
        not_served("orders", cause="not-registered", target=target, pod="b"): "_x8 1x4 stale",
        not_served("brief", target=target): "1 1 stale",
        not_served("job", "warning", target=target): "1x8 stale",
        not_served("stuck", "warning", target=target): "1x30",
        not_served("", target=target): "0x19 7x10",
    }
    orders, stuck = '{service_name="orders", severity="critical"}', '{service_name="stuck", severity="warning"}'
    expected = {1: [], **dict.fromkeys(range(2, 15), [orders]), 19: [stuck], 23: [stuck, '{severity="critical"}']}
    query = 'count by (service_name, severity) (ALERTS{alertname="ZoobridgeNotServed", alertstate="firing"})'
    checks = [
        {"expr": query, "eval_time": f"{minute}m", "exp_samples": [{"labels": labels, "value": 1} for labels in alerts]}
        for minute, alerts in expected.items()
    ]
    check_rules(tmp_path, series, rules, promql_expr_test=checks)


def test_a_tile_lists_the_services_that_are_not_served(tmp_path):
    [query] = queries(panel for panel in panels([BOARDS[0].read_text()]) if panel["title"] == "Not served")
    series = {not_served("orders"): "_ 1", not_served("job", "warning"): "_ 1", not_served("", "warning"): "0 7"}
    series['zoobridge_unserved_services{job="zoobridge"}'] = "0 9"
    checks = []
    for minute, tiles in enumerate([{"None": 0}, {"shop/orders": 2, "shop/job": 1, "Unnamed Services": 1}]):
        samples = [{"labels": f'{{service="{name}"}}', "value": value} for name, value in tiles.items()]
        checks.append({"expr": f"sum by (service) ({query})", "eval_time": f"{minute}m", "exp_samples": samples})
    check_rules(tmp_path, series, promql_expr_test=checks)


@pytest.mark.parametrize(("late", "pages"), [(2, False), (20, True)])
def test_few_late_changes_of_a_new_installation_do_not_page(tmp_path, late, pages):
    metric = "zoobridge_slice_to_znode_seconds"
    series = {f"{metric}_count": f"0 0 {2 * late}x5", f'{metric}_bucket{{le="1"}}': f"0 0 {late}x5"}
    query = 'count(ALERTS{alertname="ZoobridgeChangesLate", alertstate="firing"})'
    check = {"expr": query, "eval_time": "5m", "exp_samples": [{"labels": "{}", "value": 1}] * pages}
    check_rules(tmp_path, series, promql_expr_test=[check])


@pytest.mark.parametrize(("late", "warns"), [(2, False), (20, True)])
def test_late_imports_warn_unless_they_are_few(tmp_path, late, warns):
    metric = "zoobridge_registration_to_slice_seconds"
    series = {f"{metric}_count": f"0 0 {2 * late}x5", f'{metric}_bucket{{le="5"}}': f"0 0 {late}x5"}
    query = 'count(ALERTS{alertname="ZoobridgeImportsLate", alertstate="firing"})'
    check = {"expr": query, "eval_time": "5m", "exp_samples": [{"labels": "{}", "value": 1}] * warns}
    check_rules(tmp_path, series, promql_expr_test=[check])


def test_a_refused_import_warns_while_it_is_new_and_a_full_one_for_good(tmp_path):
    values = {"TooManyServices": "1x500", "AddressNotAllowed": "3x400 4x100", "HostName": "0x400 1x5 0x95", "OnlyTagged": "1x500"}
    series = {f'zoobridge_refused_imports{{reason="{reason}"}}': one for reason, one in values.items()}
    query = 'count by (reason) (ALERTS{alertname="ZoobridgeImportsRefused", alertstate="firing"})'
    both = ["TooManyServices", "AddressNotAllowed"]
    checks = [
        {"expr": query, "eval_time": time, "exp_samples": [{"labels": f'{{reason="{one}"}}', "value": 1} for one in reasons]}
        for time, reasons in {"20m": both, "390m": ["TooManyServices"], "420m": both}.items()
    ]
    check_rules(tmp_path, series, promql_expr_test=checks)


def test_alerts_tell_installations_apart(tmp_path: Path) -> None:
    """Each incident is in `sick`, beside a quiet installation, and another ZooKeeper that has the same trouble."""
    need("promtool", "prometheus")
    values = {
        "image": "zoobridge",
        "podMonitor": {"enabled": True},
        "alerts": {"enabled": True, "runbookUrl": "https://wiki.example/zk"},
    }
    for namespace in ("sick", "quiet"):
        manifests = yaml.safe_load_all(helm("template", "zoobridge", CHART, values=values, namespace=namespace))
        [rules] = [one["spec"] for one in manifests if one and one["kind"] == "PrometheusRule"]
        (tmp_path / f"{namespace}.yaml").write_text(yaml.safe_dump(rules))
        for rule in (rule for group in rules["groups"] for rule in group["rules"] if "alert" in rule):
            assert rule["annotations"]["runbook_url"] == f"https://wiki.example/zk#{rule['alert'].lower()}"

    def recording(name: str, namespace: str, job: str = "zoobridge") -> dict:
        text = (TESTS / f"e2e/alerts/{name}.yaml").read_text()
        return yaml.safe_load(text.replace('job="zoobridge"', f'job="{namespace}/{job}", namespace="{namespace}"'))["tests"][0]

    quiet, tests = recording("quiet-ensemble", "quiet")["input_series"], []
    for name in ("bridges-gone", "servers-gone", "quorum-lost", "log-altered", "disk-slow", "many-connections", "zookeeper-slow"):
        test = recording(name, "sick")
        other = [one for one in recording(name, "quiet", "apache")["input_series"] if "zoobridge_" not in one["series"]]
        test["input_series"] += quiet + other
        [check] = test["promql_expr_test"]
        check["expr"] = check["expr"].replace("by (", "by (namespace, ")
        for sample in check["exp_samples"]:
            sample["labels"] = sample["labels"].replace("{", '{namespace="sick", ')
        tests.append(test)
    for files in ([f"{MONITORING}/rules.yaml"], ["sick.yaml", "quiet.yaml"]):
        (tmp_path / "test.json").write_text(json.dumps({"rule_files": files, "evaluation_interval": "15s", "tests": tests}))
        run("promtool", "test", "rules", tmp_path / "test.json")
    # The rules of one release see nothing of the other.
    for test in tests:
        test["promql_expr_test"][0]["exp_samples"] = []
    (tmp_path / "test.json").write_text(json.dumps({"rule_files": ["quiet.yaml"], "evaluation_interval": "15s", "tests": tests}))
    run("promtool", "test", "rules", tmp_path / "test.json")


@pytest.mark.parametrize(
    ("incident", "without", "backup", "fires"),
    [
        ("backups-stuck", None, True, True),
        ("quiet-backups", None, True, False),
        ("quiet-backups", "kube_cronjob_", True, True),
        ("quiet-backups", "kube_cronjob_", False, False),
        ("backups-stuck", "zoobridge_", True, False),
    ],
    ids=["stuck", "quiet", "no-kube-state-metrics", "no-backups-wanted", "another-zookeeper"],
)
def test_backup_alert_of_the_chart(tmp_path: Path, incident: str, without: str | None, backup: bool, fires: bool) -> None:
    """The recording, without the series whose names begin with `without`, for servers with another name."""
    need("promtool", "prometheus")
    values = {"image": "zoobridge", "podMonitor": {"enabled": True}, "alerts": {"enabled": True}}
    values |= {"server": {"fullnameOverride": "zk"}, "backup": {"enabled": True, "claim": "backups"} if backup else {}}
    [rules] = [one["spec"] for one in rendered(values) if one["kind"] == "PrometheusRule"]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(rules))
    text = re.sub(r'namespace="\w+"', f'namespace="{NAMESPACE}"', (TESTS / f"e2e/alerts/{incident}.yaml").read_text())
    recording = yaml.safe_load(text.replace('job="zoobridge"', f'job="{NAMESPACE}/zoobridge"').replace('"zookeeper-', '"zk-'))
    [test] = recording["tests"]
    test["input_series"] = [one for one in test["input_series"] if not (without and one["series"].startswith(without))]
    [check] = test["promql_expr_test"]
    check["expr"] = check["expr"].replace("alertname)", "namespace)").replace("ALERTS{", 'ALERTS{alertname="ZoobridgeBackupOld", ')
    check["exp_samples"] = [{"labels": f'{{namespace="{NAMESPACE}"}}', "value": 1}] * fires
    (tmp_path / "test.json").write_text(json.dumps({**recording, "rule_files": ["rules.yaml"]}))
    run("promtool", "test", "rules", tmp_path / "test.json")


@pytest.mark.parametrize("demo", ["--for 1h"], indirect=True)
def test_dashboards_and_rules_have_data_from_the_demo(demo, processes):
    url = demo.metrics.removesuffix("/metrics")
    prometheus = Prometheus(processes, static_configs=[{"targets": [url.removeprefix("http://")]}])
    prometheus.wait_for_data("up == 1", *(f"({query}) > 0" for query in POSITIVE))
    all_panels = panels(file.read_text() for file in BOARDS)
    assert len(all_panels) > 10
    # The demo's own VMs may have come and gone before the first scrape, and a rate needs a later change.
    Registry(demo.zookeeper).provide("billing", "10.0.1.13", "com.acme.BillingService")
    prometheus.wait_for_data(*queries(all_panels))
    health = lambda: {rule["health"] for group in prometheus.get("rules")["groups"] for rule in group["rules"]}  # noqa: E731
    eventually("all rules are evaluated", lambda: "unknown" not in health())
    assert health() == {"ok"}
    for path in ("live", "ready"):
        assert urllib.request.urlopen(f"{url}/{path}", timeout=30).status == 200
    # The server's metrics keep Apache's names, which do not follow the conventions.
    lines = urllib.request.urlopen(demo.metrics, timeout=30).read().decode().splitlines(keepends=True)
    run("promtool", "check", "metrics", stdin="".join(line for line in lines if re.match("(# [A-Z]+ )?(zoobridge|process)_", line)))


@pytest.mark.parametrize("demo", ["--for 1h"], indirect=True)
def test_dashboards_begin_with_the_health_and_name_pods(demo, processes):
    address = demo.metrics.removesuffix("/metrics").removeprefix("http://")
    elsewhere = {"targets": [address], "labels": {"job": "machines"}}
    prometheus = Prometheus(processes, static_configs=[{"targets": [address], "labels": {"pod": "demo-0"}}, elsewhere])
    boards = [panels([file.read_text()]) for file in BOARDS]

    def result(query):
        return prometheus.get("query", query=query)["result"]

    def colour(panel):
        base, *steps = panel["fieldConfig"]["defaults"]["thresholds"]["steps"]
        values = [float(one["value"][1]) for one in result(*queries([panel]))]
        return [base, *(step for step in steps if values and step["value"] <= values[0])][-1]["color"]

    for board in boards:
        assert board[0]["type"] == "stat"
        [leads] = queries(panel for panel in board if panel["title"].endswith("leads"))
        for query, name in [(leads, "demo-0"), (leads.replace('"zoobridge"', '"machines"'), address)]:
            prometheus.wait_for_data(query)
            assert [one["metric"]["pod"] for one in result(query)] == [name]
    # The free disk space depends on the machine.
    health = [panel for board in boards for panel in board if panel["type"] == "stat" and "disk" not in panel["title"]]
    for panel in health:
        eventually(f"{panel['title']} is green", lambda panel=panel: colour(panel) == "green")
    processes.end("demo")
    eventually("both dashboards show the outage", lambda: all(colour(board[0]) == "red" for board in boards))
