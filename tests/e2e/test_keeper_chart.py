"""What the chart renders for the keeper."""

import yaml

from e2e.chart import files, rendered

VALUES = {"image": "zoobridge", "keeper": {"enabled": True}, "passwords": {"enabled": True}, "credentials": "legacy"}


def pods(**values):
    return {one["metadata"]["name"]: one["spec"]["template"] for one in rendered(VALUES | values) if one["kind"] == "Deployment"}


def test_keeper_has_the_credentials_of_the_bridge_but_not_its_rules_or_nodes():
    legacy = {"name": "legacy", "zookeeper": {"connect": "legacy:2181"}, "paths": {"own": "/own"}}
    config = {"cluster": "shop", "ensembles": [legacy | {"policy": "sync"}]}
    before = pods(config=config)
    bridge, keeper = before["zoobridge"], before["zoobridge-keeper"]
    zookeeper = yaml.safe_load(files(bridge)["zoobridge.yaml"])["zookeeper"]
    assert yaml.safe_load(files(keeper)["zoobridge.yaml"]) == {"cluster": "shop", "zookeeper": zookeeper, "ensembles": [legacy]}
    assert keeper["spec"]["volumes"] == bridge["spec"]["volumes"]
    assert keeper["spec"]["containers"][0]["volumeMounts"] == bridge["spec"]["containers"][0]["volumeMounts"]
    assert pods(config=config | {"rules": []}, reloadRules=True, nodeSelector={"pool": "spot"})["zoobridge-keeper"] == keeper


def test_values_of_earlier_releases_install_no_keeper():
    assert list(pods(keeper=None)) == list(pods(keeper={})) == ["zoobridge"]
