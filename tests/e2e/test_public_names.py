"""The program and the charts still have the names that tests/releases records, since release 0.6."""

import shutil

import pytest

from e2e.chart import helm
from framework import public_names
from framework.programs import ROOT, TESTS

RELEASES = ["0.6", "0.7"]
# The least that each chart needs, with the features on that read most of the defaults.
VALUES = {
    "chart": [{"image": "zoobridge", "dashboard": {"enabled": True}, "keeper": {"enabled": True}, "passwords": {"enabled": True}}],
    "application": [
        {"image": "orders", "readinessProbe": {"httpGet": {"port": 8080}}, "zoobridge": {"enabled": True, **settings}}
        for settings in (
            {"formats": ["dubbo"], "dubbo": {"address": "zookeeper://zookeeper.example:2181"}},
            {"formats": ["spring"], "spring": {"name": "orders", "port": 8080}},
        )
    ],
}


def missing(file, current):
    return [
        f"{release}: {line}"
        for release in RELEASES
        for line in (TESTS / "releases" / release / file).read_text().splitlines()
        if line not in current
    ]


def test_json_keys_and_the_metrics_of_the_dashboard_stay(zoobridge, processes):
    current = public_names.of_program(zoobridge, processes)
    assert [line for file, names in current.items() for line in missing(file, names)] == []


@pytest.mark.parametrize("chart", public_names.CHARTS)
def test_values_of_the_charts_stay(chart):
    values, schema = ((ROOT / "deploy" / chart / name).read_text() for name in ("values.yaml", "values.schema.json"))
    assert missing(f"{chart}-values.txt", public_names.of_chart(values, schema)) == []


@pytest.mark.parametrize("release", RELEASES)
@pytest.mark.parametrize("chart", public_names.CHARTS)
def test_charts_render_with_earlier_defaults(chart, release, tmp_path):
    """`helm upgrade --reuse-values` replaces a chart's defaults with those of the installed release."""
    copy = shutil.copytree(ROOT / "deploy" / chart, tmp_path / chart)
    shutil.copy(TESTS / "releases" / release / f"{chart}-defaults.yaml", copy / "values.yaml")
    for values in VALUES[chart]:
        assert "kind: Deployment" in helm("template", "orders", copy, values=values)
