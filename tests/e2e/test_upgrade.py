"""An installation of the previous release with kustomize is upgraded and then scaled by the steps of the documentation, while a client writes."""

import pytest

from e2e import pages
from e2e.chart import PREVIOUS_COMMIT, chart_at
from e2e.service import Service
from e2e.workloads import NAMESPACE, make_image, verify
from framework.kubernetes import items, kubectl
from framework.pages import PUBLISHED_CHART
from framework.process import attempt, eventually
from framework.programs import ROOT, kubernetes_program, previous_zoobridge
from framework.zookeeper import Writer

KUSTOMIZATION = """
namespace: zoobridge
resources: [zoobridge/deploy/kustomize/default]
images:
  - {{name: zoobridge, newName: registry.example/zoobridge, newTag: "{}"}}
"""


def votes(pod):
    """The number of voting members according to this pod; 0 if it does not serve."""
    command = ("-n", NAMESPACE, "exec", pod, "--", "zoobridge", "server", "members")
    return attempt(kubernetes_program("kubectl"), *command).stdout.count(":participant")


def wait_for_rollout():
    kubectl("rollout", "status", "statefulset/zookeeper", "--timeout=5m", namespace=NAMESPACE)


def delete_all_servers():
    """kubectl's own wait can hang on a new pod with the same name (kubernetes/kubernetes#135562)."""

    def uids():
        return {pod["metadata"]["uid"] for pod in items("pods", NAMESPACE, "app=zookeeper")}

    deleted = uids()
    kubectl("delete", "pod", "-l", "app=zookeeper", "--wait=false", namespace=NAMESPACE)
    eventually("the deleted pods are gone", lambda: deleted.isdisjoint(uids()))


@pytest.mark.long(name="kubernetes")
def test_upgrade_and_scaling_lose_no_write(zoobridge, cluster, page, tmp_path):
    guide = page(pages.KUSTOMIZE)

    def install(program, tag, source):
        make_image(cluster, program, tag)
        (guide.directory / "zoobridge").unlink()
        (guide.directory / "zoobridge").symlink_to(source)
        (guide.directory / "kustomization.yaml").write_text(KUSTOMIZATION.format(tag))
        kubectl("apply", "-k", guide.directory, namespace=NAMESPACE)
        wait_for_rollout()
        [pod] = items("pods", NAMESPACE, "app=zookeeper")
        assert pod["spec"]["containers"][0]["image"].endswith(tag)

    install(previous_zoobridge(), "previous", chart_at(PREVIOUS_COMMIT, tmp_path, "deploy").parent)
    writer = Writer(Service(NAMESPACE, "zookeeper", "client").address)
    writer.progresses("the start of the previous release")
    install(zoobridge, "0.8.0", ROOT)
    writer.progresses("the upgrade")
    verify(writer, 1)
    guide.run("From one server to three")
    guide.run_block(*guide.open(pages.KUBERNETES).blocks("From one server to three")[-1])
    writer.progresses("scaling to three")
    verify(writer, 3)
    kubectl("rollout", "restart", "statefulset/zookeeper", namespace=NAMESPACE)
    wait_for_rollout()
    writer.progresses("a rolling update")
    # This installation is not Helm's.
    upgrade = f"helm upgrade zoobridge {PUBLISHED_CHART} \\\n  --namespace zoobridge --values values.yaml"
    guide.replacements = {upgrade: "kubectl -n zoobridge scale statefulset zookeeper --replicas=5"}
    guide.run("Grow to five servers")
    verify(writer, 5)
    # With only three voters, this would lose the quorum.
    kubectl("delete", "pod", "zookeeper-0", "zookeeper-1", "--wait=false", namespace=NAMESPACE)
    writer.progresses("the loss of two members of five")
    eventually("all members have returned", lambda: votes("zookeeper-0") == votes("zookeeper-4") == 5)
    guide.replacements = {upgrade: "kubectl -n zoobridge scale statefulset zookeeper --replicas=3"}
    guide.run("From five to three")
    assert votes("zookeeper-2") == 3
    writer.progresses("scaling back to three")
    verify(writer, 3)
    guide.run("Replace a lost volume")
    writer.progresses("the loss of a volume")
    delete_all_servers()
    writer.progresses("the loss of all pods")
    writer.stop()
    verify(writer, 3)
