"""The capacity of the bridge's sessions with the chart's defaults."""

import pytest
import yaml

from e2e.chart import files, pod_template, rendered


def configuration(values, kind, name):
    documents = rendered({"image": "zoobridge", **values})
    [workload] = [one for one in documents if (one["kind"], one["metadata"]["name"]) == (kind, name)]
    return files(pod_template(workload))


def session_limit(values):
    return yaml.safe_load(configuration(values, "Deployment", "zoobridge")["zoobridge.yaml"]).get("sessions", {}).get("limit")


def test_defaults_hold_300_applications_without_a_warning():
    limit = session_limit({})
    assert 0.8 * limit * 900 * 1024 > 300 * 60 * 8 * 1504
    assert f"maxClientCnxns={limit + 60}" in configuration({}, "StatefulSet", "zookeeper")["zoo.cfg"].splitlines()


@pytest.mark.parametrize(
    ("values", "limit"),
    [
        ({"config": {"sessions": {"limit": 7}}}, 7),
        ({"server": {"config": {"maxClientCnxns": 0}}}, 300),
        ({"server": {"config": {"maxClientCnxns": "100"}}}, None),
        ({"server": {"enabled": False}, "config": {"cluster": "eu", "zookeeper": {"connect": "zookeeper:2181"}}}, None),
        ({"config": {"zookeeper": {"connect": "zookeeper.zoobridge.svc.cluster.local:2181/root"}}}, 300),
    ],
    ids=["own-limit", "unlimited-servers", "limited-servers", "other-servers", "full-name"],
)
def test_limit_is_raised_only_if_the_servers_allow_it(values, limit):
    assert session_limit(values) == limit
