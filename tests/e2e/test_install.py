"""The installation guide, from the image to a consumer and the dashboards."""

import json
import shutil

import pytest
import yaml
from kazoo.security import make_digest_acl

from e2e import pages
from e2e.applications import start_zookeeper
from e2e.chart import CHART, RELEASE, chart_image, helm, save_values
from e2e.first_steps import (
    NEW_ENSEMBLE,
    OWN_ZOOKEEPER,
    accepted_rules,
    grant_the_name,
    install,
    prepare_stand_in,
    values_of_the_guide,
)
from e2e.prometheus import Prometheus, panels, queries
from e2e.registry import addresses, wait_for_ready
from e2e.service import Service
from e2e.workloads import NAMESPACE, verify
from framework.kubernetes import items, kubectl
from framework.pages import APPLY_VALUES
from framework.process import eventually, run
from framework.programs import ROOT, need
from framework.zookeeper import Writer, children, connect

METRICS_PORTS = {"zoobridge": 9464, "zookeeper": 7000}


@pytest.mark.long(name="first-steps")
def test_installation_guide(zoobridge, cluster, page, processes, tmp_path):
    need("umoci")
    run(ROOT / "deploy/image/build", zoobridge)
    run("umoci", "unpack", "--image", f"{ROOT}/target/image:latest", tmp_path / "bundle")
    for container in ("server", "zoobridge", "passwords"):
        shutil.copytree(tmp_path / "bundle/rootfs", cluster / f"images/{container}/registry.example/zoobridge:0.8.0", symlinks=True)
    guide = page(pages.INSTALL)
    guide.add_values(json.dumps(values_of_the_guide(NEW_ENSEMBLE)))
    guide.add_values("dashboards: {enabled: true}")
    guide.run("Install the chart")
    guide.run("Publish a Service")
    kazoo = connect(Service(NAMESPACE, "zookeeper", "client").address)

    def consumer_finds(count):
        ready = wait_for_ready("shop", "orders", "", count)
        eventually(f"the consumer finds {ready}", lambda: addresses(kazoo, "/services/shop.orders") == ready)

    consumer_finds(2)
    targets = [
        f"{pod['status']['podIP']}:{port}" for app, port in METRICS_PORTS.items() for pod in items("pods", NAMESPACE, f"app={app}")
    ]
    prometheus = Prometheus(processes, static_configs=[{"targets": targets}])
    prometheus.wait_for_data(f"sum(up) == {len(targets)}")
    # Latencies have no value without a change.
    kubectl("scale", "deployment", "orders", "--replicas", "3", namespace="shop")
    consumer_finds(3)
    [dashboards] = [one["data"] for one in items("configmaps", NAMESPACE) if one["metadata"]["name"] == "zoobridge-dashboards"]
    assert len(dashboards) == 2 and panels(dashboards.values())
    # The guide has no import, whose delay could be measured.
    prometheus.wait_for_data(*(query for query in queries(panels(dashboards.values())) if "registration_to_slice" not in query))


@pytest.mark.long(name="first-steps")
def test_installation_beside_apache_until_uninstall(cluster, network, page, processes):
    server = start_zookeeper(network, processes, "apache", "4lw.commands.whitelist=srvr")
    prepare_stand_in(cluster)
    kazoo = connect(server.address)
    kazoo.create("/services/orders/vm", b'{"name":"orders","address":"10.0.0.7","port":80}', ephemeral=True, makepath=True)

    guide = install(page(pages.INSTALL), OWN_ZOOKEEPER)
    guide.check_output("cannot tell  maxClientCnxns")
    guide.run("Publish a Service")
    ready = wait_for_ready("shop", "orders", "", 2)
    assert addresses(kazoo, "/services/shop.orders") == ready

    first_rules = eventually("the first rules are recorded", accepted_rules)
    mistake = 'config.rules=[{"namespaces": ["store"], "formats": ["curator"]}]'
    guide.run_block("sh", "", f"{APPLY_VALUES.strip()} --set-json '{mistake}'")
    guide.open(pages.DELETION_GUARD).run("Rule changes")
    eventually("the pods are withdrawn", lambda: not children(kazoo, "/services/shop.orders"))
    guide.run_block("sh", "", APPLY_VALUES)
    eventually("the pods return", lambda: addresses(kazoo, "/services/shop.orders") == ready and accepted_rules() == first_rules)

    grant_the_name(guide).run("Annotate the Service")
    eventually("the pods join the VM", lambda: len(children(kazoo, "/services/orders")) == 3)
    assert "vm" in children(kazoo, "/services/orders")

    guide.open(pages.PASSWORD).run("Back up the password")
    # For the bridge, a cluster is new if this Service has another UID. The API server re-creates it.
    helm("uninstall", RELEASE, "--wait")
    kubectl("delete", "namespace", NAMESPACE)
    kubectl("delete", "service", "kubernetes", namespace="default")
    eventually("the old bridge's znodes expire", lambda: children(kazoo, "/services/orders") == ["vm"])
    guide.open(pages.CLUSTER_LOSS).run("Install in the new cluster")
    guide.run("Hand the name to the new cluster")
    guide.run("Check the result")
    eventually("the pods are back", lambda: len(children(kazoo, "/services/orders")) == 3)

    guide.path = ROOT / pages.UNINSTALL
    guide.run()
    assert children(kazoo, "/services/orders") == ["vm"]
    assert not kazoo.exists("/zoobridge/shop-eu")


@pytest.mark.long(name="first-steps")
def test_gitops_values_use_the_readers_password_and_are_previewed(cluster, own_zookeeper, page):
    prepare_stand_in(cluster)
    guide = page(pages.PLATFORMS)
    for heading in ("Passwords", "A private registry", "Argo CD", "Flux"):
        guide.run(heading)
    digest = kubectl("get", "secret/zoobridge-passwords", "--template={{base64decode .data.digest}}", namespace=NAMESPACE)
    _, release = yaml.safe_load_all((guide.directory / "release.yaml").read_text())
    guide.add_values(json.dumps(release["spec"]["values"]))
    guide.open(pages.INSTALL).run("Install the chart")
    guide.run("Publish a Service")
    own_zookeeper.add_auth("digest", digest.strip())
    assert make_digest_acl(*digest.strip().split(":"), all=True) in own_zookeeper.get_acls("/zoobridge/shop-eu/fence")[0]

    guide.open(pages.PLATFORMS).run("Preview a change")
    guide.run_block("sh", "", "sed -i 's/curator, //' application.yaml release.yaml")
    ((_, _, previews),) = guide.blocks("Preview a change")
    for preview in previews.splitlines():
        guide.run_block("sh", "exit 3", preview)
        guide.check_output("/services/shop.orders loses 2 providers")


@pytest.mark.long(name="first-steps")
def test_release_with_one_server_grows_to_three_and_gets_observers(zoobridge, cluster, page):
    values = {"image": chart_image(cluster, zoobridge, "0.8.0"), "server": {"members": 1}}
    helm("install", RELEASE, CHART, "--create-namespace", "--wait", values=values)
    writer = Writer(Service(NAMESPACE, "zookeeper", "client").address)
    writer.progresses("the installation")
    guide = save_values(page(pages.KUBERNETES))
    guide.run("From one server to three")
    guide.run("List the members")
    writer.progresses("scaling to three")
    guide.run("Grow to five servers")
    verify(writer, 5)
    guide.run("From five to three")
    writer.stop()
    verify(writer, 3)
    guide.run("Observers")
