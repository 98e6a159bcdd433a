"""The backup procedures of the manual, on a secure installation of the chart."""

import json
import re

import pytest

from e2e import pages
from e2e.chart import CHART, RELEASE, chart_image, create_restricted_namespace, helm, save_values
from e2e.registry import addresses, stats, wait_for_ready
from e2e.service import Service
from e2e.workloads import DRILL, NAMESPACE, pod_ids
from framework.kubernetes import items, kubectl
from framework.process import attempt, eventually
from framework.programs import kubernetes_program
from framework.zookeeper import Writer, connect

ORDERS = "/services/shop.orders"
STORAGE_CLASS = {
    "apiVersion": "storage.k8s.io/v1",
    "kind": "StorageClass",
    "metadata": {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "example.com/none",
    "allowVolumeExpansion": True,
}


def doctor(namespace):
    return attempt(kubernetes_program("kubectl"), "-n", namespace, "exec", "deploy/zoobridge", "--", "zoobridge", "doctor").stdout


def wait_for_doctor(namespace, expected):
    eventually(f"doctor says {expected!r} in {namespace}", lambda: re.search(expected, doctor(namespace)), seconds=180)


def is_healthy(namespace, is_restored=False):
    """These installations have no keeper, and the stand-in does not spread their pods. All other checks must pass."""
    warnings = "keeper|placement|expired sessions" if is_restored else "keeper|placement"
    wait_for_doctor(namespace, rf"(?s)^RESULT[^\n]*\n(warning +({warnings})[^\n]*\n)*ok .*voters +3 of 3 are serving")


def client(namespace):
    return connect(Service(namespace, "zookeeper", "client").address)


def bind_claims():
    """The control plane has no provisioner, and only a bound claim can grow."""
    for claim in items("persistentvolumeclaims", NAMESPACE, "app=zookeeper"):
        reference = {key: claim["metadata"][key] for key in ("namespace", "name", "uid")}
        spec = {"claimRef": reference, "storageClassName": "standard", "accessModes": ["ReadWriteOnce"]}
        spec |= {"capacity": {"storage": "10Gi"}, "csi": {"driver": "example.com", "volumeHandle": reference["uid"]}}
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": reference["uid"]}, "spec": spec}
        kubectl("create", "-f", "-", stdin=json.dumps(volume))
    kubectl("wait", "pvc", "-l", "app=zookeeper", "--for=jsonpath={.status.phase}=Bound", "--timeout=120s", namespace=NAMESPACE)


@pytest.mark.long(name="restore")
def test_backup_restore_and_volume_expansion(zoobridge, cluster, page):
    image = chart_image(cluster, zoobridge, "0.8.0")
    kubectl("create", "-f", "-", stdin=json.dumps(STORAGE_CLASS))
    create_restricted_namespace()
    helm("install", RELEASE, CHART, "--wait", values={"image": image})
    kubectl("create", "namespace", "shop")
    kubectl("create", "deployment", "orders", "--image=nginx", "--port=80", "--replicas=2", namespace="shop")
    kubectl("expose", "deployment", "orders", namespace="shop")
    kubectl("annotate", "service", "orders", "zoobridge.io/curator=shop.orders", namespace="shop")
    ready, first = wait_for_ready("shop", "orders", "", 2), client(NAMESPACE)
    eventually("the endpoints are published", lambda: addresses(first, ORDERS) == ready)
    is_healthy(NAMESPACE)
    assert "zoobridge" in kubectl("exec", "zookeeper-1", "--", "zoobridge", "zk", "ls", "/", namespace=NAMESPACE)

    _, stat = first.create("/precious", b"before", include_data=True)
    first.delete("/precious")
    first.create("/later")
    first.sync("/")
    writer = Writer(Service(NAMESPACE, "zookeeper", "client").address)
    before = (pod_ids(NAMESPACE), stats(first, ORDERS), first.client_id, first.get("/zookeeper/config"))
    manual = save_values(page(pages.PASSWORD))
    save_values(manual, "drill.yaml")
    manual.run("Back up the password")
    manual.open(pages.BACKUP).run("Back up from Kubernetes")
    live = (manual.directory / "backup.tar").read_bytes()
    manual.run("Scheduled backups")
    writer.progresses("the backups")

    manual.environment["AT"] = hex(stat.czxid)
    manual.run("Restore an ensemble")
    second = client(DRILL)
    assert second.get("/precious") == (b"before", stat) and not second.exists("/later")
    members = second.get("/zookeeper/config")[0].decode()
    assert members.count(f".{DRILL}.svc") == 3 and f".{NAMESPACE}.svc" not in members, members
    # The second bridge can use the znodes that the first one protected.
    kubectl("scale", "deployment", "orders", "--replicas=3", namespace="shop")
    grown = wait_for_ready("shop", "orders", "", 3)
    is_healthy(DRILL, is_restored=True)
    eventually("both bridges publish", lambda: addresses(second, ORDERS) == addresses(first, ORDERS) == grown)
    second.create("/only-in-drill")
    helm("uninstall", DRILL, namespace=DRILL)

    bind_claims()
    manual.run("Grow a volume")
    claims = items("persistentvolumeclaims", NAMESPACE, "app=zookeeper")
    assert [claim["spec"]["resources"]["requests"]["storage"] for claim in claims] == ["20Gi"] * 3
    kubectl("rollout", "status", "statefulset/zookeeper", "--timeout=5m", namespace=NAMESPACE)

    writer.progresses("the restore")
    writer.stop()
    writer.verify([Service(NAMESPACE, "zookeeper", "client").address])
    pods, znodes, session, config = before
    assert (pod_ids(NAMESPACE), first.client_id, first.get("/zookeeper/config")) == (pods, session, config)
    assert znodes.items() <= stats(first, ORDERS).items() and not first.exists("/only-in-drill")

    # The backup from a running member, restored in place.
    first.create("/after-the-backup")
    (manual.directory / "backup.tar").write_bytes(live)
    del manual.environment["AT"]
    for language, directive, text in manual.blocks("Restore an ensemble")[1:]:
        manual.run_block(language, directive, text.replace(DRILL, NAMESPACE))
    restored = client(NAMESPACE)
    assert restored.exists("/later") and not restored.exists("/after-the-backup")
    is_healthy(NAMESPACE, is_restored=True)
    assert addresses(restored, ORDERS) == grown

    kubectl("scale", "statefulset", "zookeeper", "--replicas=4", namespace=NAMESPACE)
    wait_for_doctor(NAMESPACE, r"warning +pods without a vote +zookeeper-3\n")
    kubectl("scale", "statefulset", "zookeeper", "--replicas=2", namespace=NAMESPACE)
    wait_for_doctor(NAMESPACE, r"PROBLEM +voters +2 of 3 are serving, so one more failure is an outage: zookeeper-2\.")


@pytest.mark.long(name="restore")
def test_one_server_is_installed_and_backed_up(zoobridge, cluster, page):
    """Short enough to run on the oldest Kubernetes too, where a Job does not count its ready pods."""
    image = chart_image(cluster, zoobridge, "0.8.0")
    create_restricted_namespace()
    helm("install", RELEASE, CHART, "--wait", values={"image": image, "server": {"members": 1}})
    wait_for_doctor(NAMESPACE, r"ok +Kubernetes")
    manual = save_values(page(pages.BACKUP))
    manual.run("Scheduled backups")
    assert (manual.directory / "backup.tar").stat().st_size
