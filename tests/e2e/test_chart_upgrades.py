"""Upgrades, their accidents and the loss of the cluster, with running pods and a reading consumer."""

import json
import os
import re
import shutil
import signal
import threading
from urllib.parse import quote

import pytest
import yaml

from e2e import applications, pages
from e2e.chart import (
    CHART,
    PREVIOUS_COMMIT,
    RELEASE,
    chart_at,
    chart_image,
    create_restricted_namespace,
    helm,
    save_values,
    try_helm,
)
from e2e.prometheus import Prometheus, scrape
from e2e.registry import DUBBO, stats
from e2e.running_chart import ORDERS, Consumer, is_ready, pod_log, publish_orders
from e2e.service import Service
from e2e.shop_on_nodes import RULES
from e2e.workloads import NAMESPACE, members, pod_ids
from framework.kubernetes import items, kubectl
from framework.pages import BLOCK
from framework.process import TIMEOUT, attempt, cleanup, eventually, run
from framework.programs import ROOT, TESTS, kubernetes_program, previous_zoobridge
from framework.zookeeper import connect

pytestmark = pytest.mark.long(name="chart")

TAG = "0.8.0"
SECURE = {"passwords": {"enabled": True}}
UPGRADE = ("upgrade", RELEASE, CHART, "--reset-then-reuse-values")


def pod(name):
    return next((one for one in items("pods", NAMESPACE) if one["metadata"]["name"] == name), None)


def signal_container(name, how):
    for pid in run("ip", "netns", "pids", f"zb-{pod(name)['metadata']['uid'][:8]}").split():
        os.kill(int(pid), how)


def volume(cluster, name):
    return cluster / "volumes" / kubectl("get", f"pvc/data-{name}", "-o=jsonpath={.metadata.uid}", namespace=NAMESPACE)


def ready_bridges():
    return {one["metadata"]["name"] for one in items("pods", NAMESPACE, "app=zoobridge") if is_ready(one)}


def override(done):
    """The option that a refusal prints."""
    assert done.returncode != 0, done
    return re.search(r"--set forceRevision=\d+", done.stderr)[0].split()


def tool(*arguments, within="deploy/zoobridge"):
    return attempt(kubernetes_program("kubectl"), "-n", NAMESPACE, "exec", within, "--", "zoobridge", *arguments).stdout


@pytest.mark.parametrize("servers", ["apache", "ours"])
def test_bare_installation_is_upgraded_and_rolled_back_by_the_notes(zoobridge, cluster, network, processes, page, servers):
    """The installation of the previous release has only the values without which it would publish nothing."""
    old = chart_image(cluster, previous_zoobridge(), "previous")
    new = chart_image(cluster, zoobridge, TAG)
    old_chart = chart_at(PREVIOUS_COMMIT, processes.directory)
    address = f"{applications.NODE}:2181"
    config = {"cluster": "shop-eu", "rules": [{"formats": ["curator"]}, *RULES]}
    if servers == "apache":
        applications.start_zookeeper(network, processes, "apache")
        config["zookeeper"] = {"connect": address}
    # The stand-in caches no names, so the many restarts need no pauses.
    values = {"config": config, "server": {"minReadySeconds": 0}}
    create_restricted_namespace()
    helm("install", RELEASE, old_chart, "--wait", values={**values, "image": old})
    if servers == "ours":
        network.add_host("zookeeper.example", applications.NODE)
        Service(NAMESPACE, "zookeeper", "client", listen=(applications.NODE, 2181))
    reader = Consumer(publish_orders(), address)
    provider = applications.dubbo("dubbo2", "billing", "-Ddubbo.registry.address=N/A", provide=[applications.ORDERS])
    providers = applications.deploy("billing", provider, port=8080)
    kubectl("expose", "deployment/billing", "--port=20880", namespace="shop")
    kubectl("annotate", "service/billing", f"zoobridge.io/dubbo={applications.ORDERS}", namespace="shop")
    caller = applications.Consumer(processes, "dubbo2", [applications.ORDERS], "-Ddubbo.consumer.timeout=30000")
    caller.wait_for_answers(applications.ORDERS, providers)
    caller.require(applications.ORDERS)

    def check(step, image, keepers):
        def running():
            return [one for one in items("pods", NAMESPACE) if one["spec"]["restartPolicy"] == "Always"]

        eventually(f"only {image} runs", lambda: {one["spec"]["containers"][0]["image"] for one in running()} == {image})
        assert len([one for one in running() if one["metadata"]["labels"]["app"] == "zoobridge-keeper"]) == keepers
        reader.is_undisturbed(step)
        caller.wait_for_answers(applications.ORDERS, providers)
        caller.check()

    refused = try_helm("upgrade", RELEASE, CHART, values={**values, "image": new}).stderr
    assert {"apache": "server.enabled: the chart's servers", "ours": "passwords.members=accept"}[servers] in refused, refused
    guide = page(pages.UPGRADE_NOTES)
    guide.add_values(json.dumps(values))
    for version in ("0.7.0", "EARLIER"):
        guide.replacements[f"oci://registry.example/charts/zoobridge --version {version}"] = f"{old_chart} --set image={old}"
    steps = guide.blocks("Upgrade from 0.7")
    for block in {"apache": steps[:2], "ours": steps[2:]}[servers]:
        guide.run_block(*block)
    check("the steps", old, keepers=0)

    guide.open(pages.UPGRADE).run("If the upgrade is refused")
    if servers == "ours":
        guide.open(pages.KUBERNETES).run("Check the voters")
        guide.open(pages.BACKUP).run("Back up from Kubernetes")
    guide.open(pages.UPGRADE).run("Upgrade")
    assert (servers == "ours") == bool(re.search("ok +voters +3 of 3 are serving", guide.output))
    check("the upgrade", new, keepers=2)
    before = pod_ids(NAMESPACE), ready_bridges()
    guide.run("Upgrade")
    assert (pod_ids(NAMESPACE), ready_bridges()) == before

    guide.run_block(*guide.blocks("Roll back")[0])
    check("the rollback", old, keepers=0)
    kubectl("scale", "deployment/orders", "--replicas=3", namespace="shop")
    eventually("the old release publishes", lambda: len(reader.client.get_children(ORDERS)) == 3)


def printed_file(page, name):
    """The YAML documents of a file on a page of the previous release."""
    blocks = BLOCK.findall(run("git", "show", f"{PREVIOUS_COMMIT}:{page}", cwd=ROOT))
    return yaml.safe_load_all(next(text for _, directive, text in blocks if directive == name))


def warnings():
    """The reason of each Warning of the bridge about the application, and the kind of its object."""
    events = [event for event in items("events", "shop") if event["reportingComponent"].startswith("zoobridge")]
    assert events
    return {(event["reason"], event["involvedObject"]["kind"]) for event in events if event["type"] == "Warning"}


class Alerts:
    """Evaluates this release's rules for the replicas and keepers."""

    def __init__(self, processes):
        self.targets = processes.directory / "targets.json"
        self.prometheus = Prometheus(processes, file_sd_configs=[{"files": [str(self.targets)], "refresh_interval": "1s"}])
        stopped = threading.Event()
        thread = threading.Thread(target=self.discover, args=(stopped,))
        thread.start()
        cleanup.callback(thread.join)
        cleanup.callback(stopped.set)

    def discover(self, stopped):
        while not stopped.wait(2):
            self.targets.write_text(json.dumps([{"targets": self.addresses()}]))

    def addresses(self):
        pods = items("pods", NAMESPACE, quote("app in (zoobridge, zoobridge-keeper)"))
        return [f"{one['status']['podIP']}:9464" for one in pods if is_ready(one) and "deletionTimestamp" not in one["metadata"]]

    def check(self):
        """None has fired so far, and none stays pending for the current pods."""
        # The rules are evaluated as often as the targets are scraped.
        self.prometheus.wait_for_data(*(f'sum_over_time(up{{instance="{target}"}}[1m]) > 3' for target in self.addresses()))
        # With a history of minutes, one scrape during a write makes this warning pending for half of the hour that it waits.
        slow_burn = 'ALERTS{alertname="ZoobridgeEndpointsMissing", severity="warning"}'
        self.prometheus.wait_for_data("zoobridge_leading == 1", "sum(zoobridge_missing_znodes) == 0")
        self.prometheus.wait_for_data(f"absent(ALERTS unless {slow_burn})")
        assert not self.prometheus.get("query", query='last_over_time(ALERTS{alertstate="firing"}[1h])')["result"]


@pytest.mark.parametrize("servers", ["apache", "ours"])
@pytest.mark.parametrize("moved_by", ["adopt", "tutorial"])
def test_moved_application_through_upgrade_and_rollback(zoobridge, cluster, network, processes, moved_by, servers):
    earlier = previous_zoobridge()
    assert run(earlier, "version").startswith("zoobridge 0.7.")
    old = chart_at(PREVIOUS_COMMIT, processes.directory), chart_image(cluster, earlier, "previous")
    new = CHART, chart_image(cluster, zoobridge, TAG)
    address = f"{applications.NODE}:2181"
    config = {"cluster": "shop-eu", "readinessGates": True, "paths": {"staging": "/staging"}}
    values = {**SECURE, "keeper": {"enabled": True}, "server": {"enabled": False}, "config": config}
    if moved_by == "tutorial":
        values = next(printed_file(pages.INSTALL, "values.yaml"))
        config = values["config"]
        del config["zookeeper"]["connect"]
    if servers == "ours":
        del values["server"]

    def apply(chart, image):
        options = ("--install", "--create-namespace", "--reset-values", "--wait", "--timeout=15m")
        helm("upgrade", RELEASE, chart, *options, values={**values, "image": image})
        pods = quote("app in (zoobridge, zoobridge-keeper, zookeeper)")
        eventually(
            f"only {image} runs",
            lambda: {one["spec"]["containers"][0]["image"] for one in items("pods", NAMESPACE, pods)} == {image},
        )

    def roll_out(program, *command):
        """The readiness gate lets this end only if the bridge publishes the new pod."""
        kubectl(*command, "deployment/orders", namespace="shop")
        kubectl("rollout", "status", "deployment/orders", f"--timeout={TIMEOUT}s", namespace="shop")
        eventually("the old pod is gone", lambda: len(items("pods", "shop")) == 1)
        eventually("so are its znodes", lambda: [len(client.get_children(path)) for path in directories] == [1, 1])
        for consumer in consumers:
            consumer.wait_for_answers(applications.ORDERS, applications.pod_addresses())
        assert "foreign" not in run(program, "verify", "shop/orders-zk")

    if servers == "apache":
        applications.start_zookeeper(network, processes, "apache")
        config.setdefault("zookeeper", {})["connect"] = address
    apply(*old)
    if servers == "ours":
        network.add_host("zookeeper.example", applications.NODE)
        Service(NAMESPACE, "zookeeper", "client", listen=(applications.NODE, 2181))
    client = connect(address, timeout=40)
    directories = (DUBBO, "/services/orders")

    kubectl("create", "namespace", "shop")
    provider = applications.dubbo(
        "dubbo3", "orders", applications.REGISTRY, provide=[f"{applications.ORDERS}?timeout=20000&token=true"]
    )
    applications.deploy("orders", provider, port=8080, annotations={"controlplane.test/terminate-after": "15s"})
    # A retry would send the first provider's token, and its `Invalid token` would hide why the call has failed.
    consumers = [
        applications.Consumer(processes, module, [applications.ORDERS], *applications.NO_RETRIES) for module in ("dubbo2", "dubbo3")
    ]
    for consumer in consumers:
        consumer.require(applications.ORDERS)
        consumer.wait_for_answers(applications.ORDERS, applications.pod_addresses())
    if moved_by == "tutorial":
        service, patch = map(json.dumps, printed_file(pages.DUBBO, "orders.yaml"))
        kubectl("apply", "-f-", namespace="shop", stdin=service)
    else:
        config["rules"] = yaml.safe_load(run(earlier, "adopt", "shop", "--rules"))["rules"]
        apply(*old)
        kubectl("apply", "-f-", stdin=run(earlier, "adopt", "shop"))
        patch = run(earlier, "adopt", "shop", "--patch=orders")
    roll_out(earlier, "patch", "--patch", patch)
    earlier_warnings = warnings()
    alerts = Alerts(processes)
    alerts.check()

    for release, program in ((new, zoobridge), (old, earlier)):
        before = [stats(client, path) for path in directories]
        apply(*release)
        eventually("doctor finds no problem", lambda program=program: attempt(program, "doctor").returncode == 0)
        # A consumer can hide a gap with its cache, but a recreated znode has another zxid.
        assert [client.retry(stats, client, path) for path in directories] == before
        alerts.check()
        roll_out(program, "rollout", "restart")
        alerts.check()
        assert warnings() <= earlier_warnings


def test_dropped_values_and_lost_passwords_beside_another_zookeeper(zoobridge, cluster, page):
    image = chart_image(cluster, zoobridge, TAG)
    kubectl("create", "namespace", NAMESPACE)
    container = {"name": "server", "image": image, "ports": [{"name": "client", "containerPort": 2181}]}
    container["args"] = ["server", "--set=dataDir=/tmp/kafka", "--set=clientPort=2181"]
    spec = {"securityContext": {"runAsUser": 65532, "runAsGroup": 65532}, "containers": [container]}
    foreign = {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": "kafka-zookeeper-0", "labels": {"app": "zookeeper"}},
        "spec": spec,
    }
    eventually("pods can be created", lambda: items("serviceaccounts", NAMESPACE))
    kubectl("create", "-f-", namespace=NAMESPACE, stdin=json.dumps(foreign))

    install = ("upgrade", "--install", RELEASE, CHART, "--wait")
    invalid = {"rules": [{"formats": ["curator"], "names": ["{namspace}.*"]}]}
    helm("install", RELEASE, CHART, values={"image": image, "config": invalid})
    eventually("a pod names the mistake", lambda: "namspace" in str([one["status"] for one in items("pods", NAMESPACE)]))
    helm(*install, values={"image": image})
    eventually("no pod of the hook is left", lambda: not items("pods", NAMESPACE, "app=zoobridge-check"))
    consumer = Consumer(publish_orders())
    address = f"{pod('kafka-zookeeper-0')['status']['podIP']}:2181"
    assert address not in members() and connect(address).get_children("/") == ["zookeeper"]
    assert kubectl("get", "pdb/zookeeper", "-o=jsonpath={.status.currentHealthy}", namespace=NAMESPACE) == "3"

    def rollout_stops(start):
        working = ready_bridges()
        refusals = pod_log(cluster).count("give it the leader's identity")
        start()
        eventually("a new replica names the cause", lambda: pod_log(cluster).count("give it the leader's identity") > refusals)
        rollout = ("-n", NAMESPACE, "rollout", "status", "deployment/zoobridge", "--timeout=20s")
        assert attempt(kubernetes_program("kubectl"), *rollout).returncode != 0 and ready_bridges() == working
        [new] = {one["metadata"]["name"] for one in items("pods", NAMESPACE, "app=zoobridge")} - working
        assert re.search(r"(?s)PROBLEM +ACLs.*Restore the Secret", tool("doctor", within=new))
        consumer.is_undisturbed("a rollout without the identity")

    dropping = ("upgrade", RELEASE, CHART, f"--set=image={image},passwords.enabled=false")
    rollout_stops(lambda: helm(*dropping, *override(try_helm(*dropping))))
    helm(*UPGRADE, "--wait", *override(try_helm(*UPGRADE, values=SECURE)), values=SECURE)
    consumer.is_undisturbed("the repair")

    guide = page(pages.PASSWORD)
    guide.run("Back up the password")
    kubectl("delete", "secret", "zoobridge-passwords", namespace=NAMESPACE)
    rollout_stops(lambda: helm(*UPGRADE, "--set=jobs.podLabels.run=second,podLabels.run=second"))
    guide.run_block(*guide.blocks("The password is lost")[0])
    kubectl("delete", "pod", "-l", "app=zoobridge,run=second", namespace=NAMESPACE)
    kubectl("rollout", "status", "deployment/zoobridge", f"--timeout={TIMEOUT}s", namespace=NAMESPACE)
    consumer.is_undisturbed("the restored passwords")


def test_upgrade_while_a_voter_is_down(zoobridge, cluster, page):
    helm("install", RELEASE, CHART, "--create-namespace", "--wait", values={"image": chart_image(cluster, zoobridge, TAG)})
    consumer = Consumer(publish_orders())
    servers = pod_ids(NAMESPACE)
    data = volume(cluster, "zookeeper-0") / "version-2"
    mode = data.stat().st_mode
    data.chmod(0)
    signal_container("zookeeper-0", signal.SIGKILL)
    eventually("it is in a crash loop", lambda: pod("zookeeper-0")["status"]["containerStatuses"][0]["restartCount"] > 1)
    eventually("doctor names it", lambda: re.search(r"PROBLEM +voters .*zookeeper-0", tool("doctor")))

    error = try_helm(*UPGRADE, "--rollback-on-failure", "--set=server.tls.secretName=missing").stderr
    assert "voters are down:\n  - zookeeper-0\n" in error, error
    guide = page(pages.KUBERNETES)
    [(_, _, check)] = guide.blocks("Check the voters")
    guide.run_block("sh", "exit 1", check)
    helm(*UPGRADE, "--set=replicaCount=3")
    data.chmod(mode)
    eventually("its next restart succeeds", lambda: len(members()) == 3)
    assert pod_ids(NAMESPACE) == servers
    consumer.is_undisturbed("the refused upgrade")

    eventually("the test passes", lambda: try_helm("test", RELEASE).returncode == 0)
    helm("uninstall", RELEASE, "--wait")
    assert pod("zoobridge-test")
    guide.path = ROOT / pages.UNINSTALL
    guide.run_block(*guide.blocks("Remove the release")[1])
    eventually("no pod is left", lambda: not items("pods", NAMESPACE))


def test_doctor_names_a_full_volume_and_the_empty_member_that_waits_for_it(zoobridge, cluster):
    values = {"image": chart_image(cluster, zoobridge, TAG), "replicaCount": 1}
    helm("install", RELEASE, CHART, "--create-namespace", "--wait", values=values)
    publish_orders()

    def doctor_says(pattern):
        print(found := tool("doctor"))
        return re.search(pattern, found)

    full = volume(cluster, "zookeeper-0")
    run("mount", "-t", "tmpfs", "-o", "size=64k", "tmpfs", full)
    try:
        (full / "filler").write_bytes(bytes(64 * 1024))
        signal_container("zookeeper-0", signal.SIGKILL)
        eventually("the full volume is named", lambda: doctor_says("pod zookeeper-0 .*exited with code 1: .*No space left"))
        signal_container("zookeeper-1", signal.SIGSTOP)
        shutil.rmtree(volume(cluster, "zookeeper-1") / "version-2")
        signal_container("zookeeper-1", signal.SIGKILL)
        eventually("the empty member is named", lambda: doctor_says("pod zookeeper-1 .*this member has no data.*tool rescue"))
        eventually("the Service has no endpoint", lambda: not members())
    finally:
        run("umount", "--lazy", full)
    eventually("all members serve", lambda: len(members()) == 3)
    # Only the names of checks count: the remedy for voters on one node names a pod too.
    assert not doctor_says(r"(?m)^\w+ +pod zookeeper")


def test_hook_finds_an_added_voter_that_is_down_although_clients_need_sasl(zoobridge, cluster):
    values = {"image": chart_image(cluster, zoobridge, TAG), "replicaCount": 1, "server": {"replicas": 4}}
    helm("install", RELEASE, CHART, "--create-namespace", "--wait", values=values)
    kubectl("exec", "zookeeper-0", "--", "zoobridge", "server", "members", "--add=zookeeper-3", namespace=NAMESPACE)
    users = 'Server { org.apache.zookeeper.server.auth.DigestLoginModule required user_orders="secret"; };'
    kubectl("create", "secret", "generic", "users", f"--from-literal=jaas.conf={users}", namespace=NAMESPACE)
    helm(*UPGRADE, "--set=server.sasl.secretName=users,server.config.sessionRequireClientSASLAuth=true")
    kubectl("rollout", "status", "statefulset/zookeeper", "--timeout=10m", namespace=NAMESPACE)
    assert "would remove the voters zookeeper-3" in try_helm(*UPGRADE, "--set=server.replicas=3").stderr

    servers = pod_ids(NAMESPACE)
    signal_container("zookeeper-3", signal.SIGSTOP)
    leads = lambda: any("zoobridge_server_leading 1" in scrape(7000, member.split(":")[0]) for member in members())  # noqa: E731
    eventually("the others have a leader", lambda: len(members()) == 3 and leads())
    change = (*UPGRADE, "--set=server.podLabels.changed=yes")
    refused = try_helm(*change)
    assert "pre-upgrade hooks failed" in refused.stderr and "not serving: zookeeper-3." in refused.stderr, refused
    assert pod_ids(NAMESPACE) == servers
    helm(*change, *override(refused))


def test_restore_into_a_new_cluster(zoobridge, cluster, page):
    values = {"image": chart_image(cluster, zoobridge, TAG)}
    helm("install", RELEASE, CHART, "--create-namespace", "--wait", values=values)
    consumer = Consumer(publish_orders())
    history = json.loads(tool("history", "shop/orders", "-o=json"))
    guide = save_values(page(pages.PASSWORD))
    guide.run("Back up the password")
    guide.open(pages.BACKUP).run("Back up from Kubernetes")
    consumer.is_undisturbed("the backup")
    consumer.stopped = consumer.service.stopped = True

    run(TESTS / "controlplane/run", "down", cluster)
    shutil.rmtree(cluster)
    run(TESTS / "controlplane/run", "up", cluster)
    chart_image(cluster, zoobridge, TAG)
    ready = publish_orders()
    guide.path = ROOT / pages.CLUSTER_LOSS
    guide.run("Install in the new cluster")
    eventually("the empty servers run", lambda: len(members()) == 3)
    # In place, and without waiting for the bridge.
    for language, directive, text in guide.open(pages.BACKUP).blocks("Restore an ensemble")[1:-1]:
        guide.run_block(language, directive, text.replace("drill", NAMESPACE))
    eventually("the bridge names the remedy", lambda: "zoobridge take-over" in pod_log(cluster))
    guide.open(pages.CLUSTER_LOSS).run("Hand the name to the new cluster")
    consumer = Consumer(ready)
    guide.run("Check the result")
    kept = json.loads(tool("history", "shop/orders", "-o=json"))
    assert history and all(entry in kept for entry in history)
    consumer.is_undisturbed("the takeover")
