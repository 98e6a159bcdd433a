"""The keeper as the chart installs it."""

import re
import time

import pytest
import yaml

from e2e.chart import CHART, RELEASE, chart_image, create_restricted_namespace, files, helm, rendered
from e2e.running_chart import ORDERS, Consumer, publish_orders
from e2e.workloads import NAMESPACE
from framework.kubernetes import kubectl
from framework.process import attempt, eventually
from framework.programs import kubernetes_program
from framework.zookeeper import children

VALUES = {"image": "zoobridge", "credentials": "legacy"}


def pods(**values):
    return {one["metadata"]["name"]: one["spec"]["template"] for one in rendered(VALUES | values) if one["kind"] == "Deployment"}


def test_keeper_has_the_credentials_of_the_bridge_but_not_its_rules_or_nodes():
    legacy = {"name": "legacy", "zookeeper": {"connect": "legacy:2181"}, "paths": {"own": "/own"}}
    config = {"cluster": "shop", "ensembles": [legacy | {"policy": "sync"}]}
    before = pods(config=config)
    bridge, keeper = before["zoobridge"], before["zoobridge-keeper"]
    zookeeper = yaml.safe_load(files(bridge)["zoobridge.yaml"])["zookeeper"]
    legacy["zookeeper"] = legacy["zookeeper"] | {"digestFile": zookeeper["digestFile"]}
    assert yaml.safe_load(files(keeper)["zoobridge.yaml"]) == {"cluster": "shop", "zookeeper": zookeeper, "ensembles": [legacy]}
    assert keeper["spec"]["volumes"] == bridge["spec"]["volumes"]
    assert keeper["spec"]["containers"][0]["volumeMounts"] == bridge["spec"]["containers"][0]["volumeMounts"]
    assert pods(config=config | {"rules": []}, reloadRules=True, nodeSelector={"pool": "spot"})["zoobridge-keeper"] == keeper


def test_keepers_can_be_switched_off():
    assert list(pods(keeper={"enabled": False})) == ["zoobridge"]


@pytest.mark.long(name="chart")
def test_keepers_hold_the_endpoints_until_the_bridge_is_scaled_to_zero(zoobridge, cluster):
    create_restricted_namespace()
    values = VALUES | {"image": chart_image(cluster, zoobridge, "test"), "credentials": "", "reloadRules": True}
    helm("install", RELEASE, CHART, "--wait", values=values | {"server": {"members": 1}})
    consumer = Consumer(publish_orders())
    doctor = (kubernetes_program("kubectl"), "-n", NAMESPACE, "exec", "deploy/zoobridge", "--", "zoobridge", "doctor")
    eventually("doctor finds both keepers ready", lambda: len(re.findall("(?m)^ok +keeper", attempt(*doctor).stdout)) == 2)

    def keepers():
        return set(kubectl("get", "pods", "-l", "app=zoobridge-keeper", "-o", "name", namespace=NAMESPACE).split())

    working = keepers()
    typo = {"server": {"enabled": True, "members": 1}, "config": {"zookeeper": {"connect": "zookeeper:2818"}}}
    helm("upgrade", RELEASE, CHART, "--no-hooks", values=values | typo)
    eventually("a keeper with the typo is created", lambda: keepers() - working)
    kubectl("delete", "pods", "-l", "app=zoobridge", namespace=NAMESPACE)
    time.sleep(55)
    assert "leader" not in children(consumer.client, "/zoobridge/kubernetes/fence")
    consumer.is_undisturbed("a typo in connect")
    assert working < keepers()

    kubectl("scale", "deployment/zoobridge", "--replicas=0", namespace=NAMESPACE)
    eventually("the endpoints expire", lambda: not children(consumer.client, ORDERS))
