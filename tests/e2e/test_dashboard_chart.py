"""The dashboard as the chart installs it."""

import json
import re

import pytest
import yaml

from e2e import pages
from e2e.chart import CHART, RELEASE, chart_image, create_restricted_namespace, files, helm, rendered, try_helm
from e2e.dashboard import Page, Registry
from e2e.running_chart import publish_orders
from e2e.service import Service
from e2e.test_chart_values import container, find, pods
from e2e.test_manual import documents
from e2e.workloads import NAMESPACE
from framework.kubernetes import can_i, items, kubectl
from framework.pages import merged
from framework.process import attempt, eventually, run
from framework.programs import kubernetes_program

NAME = "zoobridge-dashboard"
ENABLED = {"image": "zoobridge", "dashboard": {"enabled": True}}
PROXY, INGRESS, CREDENTIALS, METRICS = documents(pages.DASHBOARD, "+ values.yaml")
SECURED = {
    "passwords": {"enabled": True},
    "server": {
        "members": 1,
        "clients": [{"ipBlock": {"cidr": "192.0.2.0/24"}}],
        "tls": {"secretName": "server", "clientAuth": "need", "bridgeSecretName": "bridge"},
    },
}


def test_it_is_off_by_default_and_admits_only_listed_peers():
    assert NAME not in json.dumps(rendered({"image": "zoobridge"}))
    policy = find(rendered(ENABLED), "NetworkPolicy", NAME)["spec"]
    assert policy["policyTypes"] == ["Ingress"] and "ingress" not in policy
    objects = rendered(ENABLED | merged(INGRESS, METRICS))
    assert find(objects, "NetworkPolicy", NAME)["spec"]["ingress"] == [
        {"ports": [{"port": "metrics"}], "from": METRICS["dashboard"]["scrapers"]},
        {"ports": [{"port": "page"}], "from": INGRESS["dashboard"]["viewers"]},
    ]
    assert f"--allow-host={find(objects, 'Ingress', NAME)['spec']['rules'][0]['host']}" in container(pods(objects)[NAME])["args"]
    assert NAME in find(objects, "PodMonitor", "zoobridge")["spec"]["selector"]["matchExpressions"][0]["values"]
    assert "zoobridge-migration.json" in find(objects, "ConfigMap", "zoobridge-dashboards")["data"]
    without_policy = try_helm("template", RELEASE, CHART, values=ENABLED | PROXY | {"networkPolicy": {"enabled": False}})
    assert "dashboard.viewers: it has no effect" in without_policy.stderr


def test_it_reaches_the_servers_and_has_none_of_the_credentials_of_the_bridge(zoobridge, tmp_path):
    legacy = {"name": "legacy", "zookeeper": {"connect": "legacy:2181", "saslFile": "/etc/zoobridge/zookeeper/sasl"}}
    imported = {"name": "vms", "ensemble": "legacy", "format": "dubbo", "root": "/prod", "namespace": "vms", "names": ["*"]}
    values = ENABLED | SECURED | {"credentials": "legacy", "extraVolumes": [{"name": "more", "secret": {"secretName": "more"}}]}
    values["config"] = {"ensembles": [legacy], "imports": [imported | {"addresses": ["10.0.0.0/8"]}]}
    objects = rendered(values)
    pod = pods(objects)[NAME]
    secrets = [volume["secret"] for volume in pod["spec"]["volumes"] if "secret" in volume]
    assert secrets == [{"secretName": "server", "items": [{"key": "ca.crt", "path": "ca.crt"}]}]
    assert re.findall(r"\w+File", files(pod)["zoobridge.yaml"]) == ["caFile"]
    (tmp_path / "zoobridge.yaml").write_text(files(pod)["zoobridge.yaml"])
    run(zoobridge, "config", "check", "--config", tmp_path / "zoobridge.yaml")
    rule = find(objects, "NetworkPolicy", "zookeeper")["spec"]["ingress"][-1]
    assert rule["from"][0]["podSelector"]["matchLabels"].items() <= pod["metadata"]["labels"].items()
    assert {"port": "client-tls"} in rule["ports"]

    values["dashboard"] = {"enabled": True, "ensemble": "legacy", "zookeeper": {"digestFile": "/own"}}
    config = yaml.safe_load(files(pods(rendered(values))[NAME])["zoobridge.yaml"])
    assert config["ensembles"][0]["zookeeper"] == {"connect": "legacy:2181", "digestFile": "/own"}
    legacy["zookeeper"]["tls"] = {"caFile": "/etc/zoobridge/zookeeper/ca.crt"}
    assert "dashboard.zookeeper.tls.caFile: name" in try_helm("template", RELEASE, CHART, values=values).stderr


def create_certificates(directory, *secrets):
    request = ("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes")
    run(*request, "-subj", "/CN=ca", "-keyout", "ca.key", "-out", "ca.crt", cwd=directory)
    extensions = ("-addext", "basicConstraints=CA:FALSE", "-addext", f"subjectAltName=DNS:zookeeper.{NAMESPACE}.svc")
    for name in secrets:
        paths = ("-CA", "ca.crt", "-CAkey", "ca.key", "-keyout", "tls.key", "-out", "tls.crt")
        run(*request, "-subj", f"/CN={name}", *extensions, *paths, cwd=directory)
        keys = (f"--from-file={directory / file}" for file in ("ca.crt", "tls.crt", "tls.key"))
        kubectl("create", "secret", "generic", name, *keys, f"--from-literal=digest={name}:password", namespace=NAMESPACE)


def stage_billing():
    """A moved application whose names no rule grants."""
    labels = {"zoobridge.io/service": "billing-zk"}
    annotations = {"zoobridge.io/exports": "registration", "zoobridge.io/dubbo": ""}
    service = {"metadata": {"name": "billing-zk", "annotations": annotations}, "spec": {"clusterIP": "None", "selector": labels}}
    pod = {
        "metadata": {"name": "billing-1", "labels": labels, "annotations": {"zoobridge.io/strict": "true"}},
        "spec": {
            "containers": [{"name": "main", "image": "main"}],
            "readinessGates": [{"conditionType": "zoobridge.io/registered"}],
        },
    }
    for kind, fields in [("Service", service), ("Pod", pod)]:
        kubectl("apply", "-f", "-", namespace="shop", stdin=json.dumps({"apiVersion": "v1", "kind": kind, **fields}))
    address = eventually("the pod runs", lambda: items("pods", "shop", "zoobridge.io/service")[0]["status"].get("podIP"))
    Registry(Service(NAMESPACE, "zookeeper", "client").address).provide(
        "billing", address, "com.acme.Billing", root="/staging/dubbo"
    )


@pytest.mark.long(name="chart")
def test_a_viewer_finds_out_why_an_application_is_not_published(zoobridge, cluster, processes, page, tmp_path):
    create_restricted_namespace()
    create_certificates(tmp_path, "server", "bridge", CREDENTIALS["dashboard"]["credentials"])
    rules = [{"formats": ["curator"], "mode": "static"}, {"formats": ["dubbo"]}]
    values = SECURED | PROXY | {"image": chart_image(cluster, zoobridge, "test"), "replicaCount": 1}
    values["config"] = {"rules": rules, "readinessGates": True, "paths": {"staging": "/staging"}}
    helm("install", RELEASE, CHART, "--wait", values=values)
    assert not any(can_i(NAME, NAMESPACE, *request.split()) for request in ("get secrets", "patch services", "create events"))
    publish_orders()
    stage_billing()

    developer = (kubernetes_program("kubectl"), "--as=ann", "--as-group=developers")
    path = f"/api/v1/namespaces/{NAMESPACE}/services/{NAME}/proxy/"
    assert "Forbidden" in attempt(*developer, "get", "--raw", path).stderr
    guide = page(pages.DASHBOARD)
    (guide.directory / "values.yaml").write_text("{}")
    guide.run("Run it for all teams")
    eventually("the role opens the page", lambda: attempt(*developer, "get", "--raw", path).returncode == 0)
    for other in (path.replace(NAME, "zookeeper"), "/api/v1/namespaces/shop/events"):
        assert "Forbidden" in attempt(*developer, "get", "--raw", other).stderr
    processes.start("proxy", *developer, "proxy")
    processes.wait("proxy", "it listens", lambda: "8001" in processes.log("proxy"))
    browser = Page()
    browser.driver.get(f"http://127.0.0.1:8001{path}")
    # It has no client certificate yet.
    browser.shows("main", "Cannot read ZooKeeper at zookeeper:2281", "Unknown, because the registry cannot be read")
    browser.check_layout("chart-without-certificate")

    helm("upgrade", RELEASE, CHART, "--wait", values=merged(values, CREDENTIALS))
    # After a while, the count of its problems stands between these.
    browser.shows("#applications", "billing", "1 pod not published")
    browser.click("#applications a", "billing")
    browser.shows("#step", "Some pods are not published")
    browser.shows("#warnings", "ago", "NotGranted", "com.acme.Billing", "Service shop/billing-zk")
    browser.shows("#providers", "Not registered", "shop/billing-1", "Its readiness gate is closed")
    browser.shows("#history", "No permission to read the bridge's changes")
    browser.check_layout("chart-application")
    browser.open_match("shop.orders", "shop.orders")
    browser.shows("#providers", "Unknown Cannot tell shop/orders-")
    browser.shows("#notices", "unknown whether it publishes them")

    assert "No replica" not in browser.text("#notices")
    kubectl("scale", "deployment/zoobridge", "--replicas=0", namespace=NAMESPACE)
    browser.shows("#notices", "No replica of the bridge leads")
    browser.shows("#news", "Live")
