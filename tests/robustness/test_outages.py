"""Endpoints outlive the bridge: with a keeper, or with a long session timeout. All parts are local processes."""

import contextlib
import itertools
import json
import signal
import time
import urllib.error
import urllib.request
from urllib.parse import urlsplit

import pytest

from framework import doctor
from framework.kubernetes import PODS
from framework.network import free_port
from framework.process import eventually, run
from framework.programs import zoobridge
from framework.relay import Relay
from framework.zookeeper import Server, children, connect

ORDERS = "/services/orders"
FENCE = "/zoobridge/test/fence"
DEPLOYMENT = "apis/apps/v1/namespaces/default/deployments/zoobridge"
SESSION_SECONDS = 10
LONG = pytest.mark.long(name="outages")


def get(port, path):
    """The body, whatever the status; empty without a response."""
    with contextlib.suppress(OSError):
        try:
            return urllib.request.urlopen(f"http://127.0.0.1:{port}/{path}", timeout=10).read().decode()
        except urllib.error.HTTPError as error:
            return error.read().decode()
    return ""


class Published:
    """A bridge that has published two pods. `zookeeper` overrides keys of that section."""

    def __init__(self, processes, api, server, **zookeeper):
        self.processes, self.api, self.client = processes, api, connect(server.address)
        self.bridge_port, self.keeper_port = free_port(), free_port()
        digest = processes.directory / "digest"
        digest.write_text("bridge:secret")
        self.settings = {
            "cluster": "test",
            "zookeeper": {
                "connect": server.address,
                "sessionTimeout": f"{SESSION_SECONDS}s",
                "digestFile": str(digest),
                **zookeeper,
            },
            "http": {"address": f"127.0.0.1:{self.bridge_port}", "statusPage": "none"},
            "rules": [{"formats": ["curator"], "names": ["*"]}],
        }
        self.config = processes.directory / "zoobridge.yaml"
        self.config.write_text(json.dumps(self.settings))
        self.scale(2)
        api.service({"curator": "orders", "curator-port": "http"})
        self.start_bridge()
        self.publish(2)
        self.first = self.first_znode()

    def scale(self, replicas):
        labels = {"app": "zoobridge"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "zoobridge", "image": "zoobridge"}]}}
        spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
        self.api.apply(DEPLOYMENT, "apps/v1", "Deployment", {"name": "zoobridge"}, spec=spec)

    def start_bridge(self, *options):
        self.processes.start("bridge", zoobridge(), "run", "--config", self.config, *options)

    def start_keeper(self, *options, says="ok\n", **zookeeper):
        config = self.processes.directory / "keeper.yaml"
        config.write_text(json.dumps({**self.settings, "rules": "invalid", "zookeeper": self.settings["zookeeper"] | zookeeper}))
        self.processes.start(
            "keeper", zoobridge(), "keeper", "--config", config, f"--listen=127.0.0.1:{self.keeper_port}", *options
        )
        self.keeper_says(says)

    def keeper_says(self, text):
        self.processes.wait("keeper", f"the keeper says {text!r}", lambda: text in get(self.keeper_port, "ready"))

    def api_relay(self):
        """A relay to the API server, and the option that uses it."""
        port = urlsplit(self.api.url).port
        relay, kubeconfig = Relay(port), self.processes.directory / "relayed.kubeconfig"
        kubeconfig.write_text(self.api.kubeconfig.read_text().replace(f":{port}", f":{relay.port}"))
        return relay, f"--kubeconfig={kubeconfig}"

    def publish(self, count):
        self.api.ready(PODS[:count])
        self.wait_for_endpoints(count)

    def wait_for_endpoints(self, count):
        eventually(f"{count} endpoints are published", lambda: len(children(self.client, ORDERS)) == count)

    def first_znode(self):
        return self.client.exists(f"{ORDERS}/{PODS[0]}:8080")

    def outage(self):
        return self.client.get(FENCE)[0]

    def crash(self):
        self.processes.end("bridge", signal.SIGKILL)

    def outlasts_the_session_timeout(self):
        time.sleep(1.5 * SESSION_SECONDS)
        assert self.first_znode() == self.first


@pytest.mark.load_sensitive
@pytest.mark.parametrize(
    "settings", [["ours", "session.reattach=identity"], pytest.param(["apache"], marks=LONG)], ids=["ours", "apache"]
)
def test_keeper_holds_the_endpoints_until_a_leader_returns(processes, api, settings):
    published = Published(processes, api, Server(processes, *settings).start())
    relay, relayed = published.api_relay()
    published.start_keeper(relayed)
    relay.fail("refuses")
    published.crash()
    published.outlasts_the_session_timeout()
    assert relay.affected and published.outage()
    assert 'zoobridge_keeper_remaining_seconds{ensemble="default"} 35' in get(published.keeper_port, "metrics")
    published.start_bridge()
    published.publish(3)
    eventually("the leader clears the outage", lambda: not published.outage())
    assert published.first_znode() == published.first
    idle = 'zoobridge_keeper_remaining_seconds{ensemble="default"} 0\n'
    eventually("the keeper is idle", lambda: idle in get(published.keeper_port, "metrics"))


@pytest.mark.load_sensitive
@pytest.mark.parametrize("how", ["scaled", pytest.param("deleted", marks=LONG)])
def test_endpoints_of_a_stopped_bridge_expire_and_the_next_leader_counts_it(processes, api, server, how):
    published = Published(processes, api, server)
    published.start_keeper()
    processes.end("bridge")
    eventually("the keeper renews", published.outage)
    published.scale(0) if how == "scaled" else api.request("DELETE", DEPLOYMENT)
    published.wait_for_endpoints(0)
    if how == "deleted":
        api.request("DELETE", "api/v1/namespaces/default/secrets/zoobridge-sessions")
    published.start_bridge()
    published.wait_for_endpoints(2)
    assert 'zoobridge_session_expiries_total{ensemble="default"} 1' in get(published.bridge_port, "metrics")
    doctor.names(published.config, "expired sessions: warning")


@LONG
def test_no_restart_extends_the_hold(processes, api, server):
    published = Published(processes, api, server)
    published.start_keeper()
    published.crash()
    began = eventually("the keeper renews", published.outage)
    published.outlasts_the_session_timeout()
    relay, relayed = published.api_relay()
    relay.fail("refuses")
    published.start_bridge(relayed)
    eventually("a replica leads that cannot publish", lambda: "leader" in children(published.client, FENCE))
    processes.end("keeper", signal.SIGKILL)
    eventually("it has the sessions", lambda: processes.log("bridge").count("sessions attached") == 2)
    processes.end("bridge")
    published.start_keeper(f"--hold-for={SESSION_SECONDS}s", says="the hold has ended")
    published.wait_for_endpoints(0)
    assert published.outage() == began
    assert processes.log("keeper").count("no replica leads; renewing") == 1


@LONG
def test_keeper_of_a_new_cluster_does_not_block_take_over(processes, api, server):
    published = Published(processes, api, server)
    published.crash()
    service = "api/v1/namespaces/default/services/kubernetes"
    api.request("DELETE", service)
    api.apply(service, "v1", "Service", {"name": "kubernetes"}, spec={"ports": [{"port": 443}]})
    published.start_keeper(says="belongs to another cluster")
    assert "now belongs to this cluster" in run(zoobridge(), "take-over", "--yes", "--config", published.config)
    published.keeper_says("no session is left")


@LONG
def test_keeper_renews_although_it_may_not_record_the_outage(processes, api, server):
    published = Published(processes, api, server, acls={"own": ["auth::cdr"]})
    published.start_keeper()
    published.crash()
    published.outlasts_the_session_timeout()
    published.keeper_says("restarts extend the hold")


@LONG
def test_keeper_clears_an_outage_that_a_leader_has_outlasted(processes, api, server):
    published = Published(processes, api, server)
    published.start_keeper()
    processes.end("bridge")
    outage = eventually("the keeper renews", published.outage)
    published.start_bridge()
    published.publish(3)
    eventually("the leader clears the outage", lambda: not published.outage())
    processes.end("keeper")
    published.client.add_auth("digest", "bridge:secret")
    published.client.set(FENCE, outage)
    published.start_keeper(f"--hold-for={2 * SESSION_SECONDS}s")
    eventually("the keeper clears the outage", lambda: not published.outage())
    published.crash()
    published.outlasts_the_session_timeout()


@LONG
def test_uninstall_beside_a_keeper_that_renews(processes, api, server):
    published = Published(processes, api, server)
    published.start_keeper()
    processes.end("bridge")
    eventually("the keeper renews", published.outage)
    run(zoobridge(), "uninstall", "--yes", "--config", published.config)
    published.keeper_says("no bridge uses")
    assert children(published.client, "/") == ["zookeeper"]


@LONG
@pytest.mark.parametrize("ensemble", [["ours"] * 3, ["apache"] * 3], ids=["ours", "apache"], indirect=True)
def test_keeper_leaves_a_silent_server(processes, api, ensemble):
    relays = [Relay(server.port) for server in ensemble.members]
    published = Published(processes, api, ensemble.members[0])
    published.start_keeper(connect=",".join(f"127.0.0.1:{relay.port}" for relay in relays))
    relays[0].fail("hangs")
    published.crash()
    published.outlasts_the_session_timeout()
    published.outlasts_the_session_timeout()
    assert relays[0].affected > 1


def test_new_keeper_is_unready_only_if_neither_it_nor_the_bridge_works(processes, api, server):
    published = Published(processes, api, server)

    def probe_says(text):
        eventually(f"the probe says {text!r}", lambda: text in get(published.keeper_port, "ready?exclude=outages"))

    def report_rollout(replicas, updated):
        deployment = api.request("GET", DEPLOYMENT)
        status = {"replicas": replicas, "updatedReplicas": updated, "availableReplicas": 2}
        status["observedGeneration"] = deployment["metadata"]["generation"]
        api.request("PUT", f"{DEPLOYMENT}/status", json.dumps(deployment | {"status": status}).encode())

    report_rollout(replicas=2, updated=2)
    published.start_keeper(says="cannot reach", connect=f"127.0.0.1:{free_port()}")
    probe_says("ok\n")
    report_rollout(replicas=3, updated=1)
    probe_says("cannot reach")
    processes.end("keeper")

    relay = Relay(server.port)
    published.start_keeper(connect=f"127.0.0.1:{relay.port}")
    probe_says("ok\n")
    relay.fail("refuses")
    published.keeper_says("ensemble default")
    probe_says("ok\n")


def test_doctor_says_why_no_keeper_could_help(processes, api, server):
    published = Published(processes, api, server)

    def create_pod(component):
        labels, annotations = {"app.kubernetes.io/component": component}, {"chart.zoobridge.io/lease": "zoobridge"}
        container = {"name": "zoobridge", "image": "zoobridge", "ports": [{"name": "http", "containerPort": published.keeper_port}]}
        path = f"api/v1/namespaces/default/pods/{component}"
        api.apply(
            path, "v1", "Pod", {"name": component, "labels": labels, "annotations": annotations}, spec={"containers": [container]}
        )
        return path

    create_pod("bridge")
    doctor.names(published.config, "keeper: warning: none runs")
    pod = create_pod("keeper")
    doctor.names(published.config, "keeper: warning: keeper is not ready")
    status = {"podIP": "127.0.0.1", "conditions": [{"type": "Ready", "status": "True"}]}
    api.request("PUT", f"{pod}/status", json.dumps(api.request("GET", pod) | {"status": status}).encode())
    for problem, zookeeper in [
        ("cannot reach", {"connect": f"127.0.0.1:{free_port()}"}),
        ("cannot read the passwords", {"digestFile": None}),
    ]:
        published.start_keeper(says=problem, **zookeeper)
        doctor.names(published.config, f"keeper: warning: keeper: ensemble default: {problem}")
        assert processes.end("keeper") == 0
    published.start_keeper()
    eventually("doctor is content", lambda: "keeper: warning" not in doctor.findings(published.config))


@pytest.mark.parametrize("fault", ["crash", "silent-server"])
def test_long_session_timeout_delays_no_recovery(processes, api, fault):
    """Timers that grow with this timeout would exceed the test's deadline."""
    server = Server(processes, "ours", "maxSessionTimeout=3600000").start()
    relay = Relay(server.port)
    published = Published(processes, api, server, sessionTimeout="1h", connect=f"127.0.0.1:{relay.port},{server.address}")
    if fault == "crash":
        published.crash()
        published.start_bridge()
    else:
        relay.fail("hangs")
    published.publish(3)
    assert published.first_znode() == published.first
    assert fault == "crash" or "session resumed" in processes.log("bridge")


@LONG
def test_bridge_and_keeper_at_the_connection_limit(processes, api, server):
    relay = Relay(server.port)
    published = Published(processes, api, server, connect=f"127.0.0.1:{relay.port}", sessionTimeout="20s")
    published.start_keeper()
    pods = [f"10.245.{number // 250}.{number % 250 + 1}" for number in range(5000)]

    def publish(count):
        api.ready(pods[:count])
        published.wait_for_endpoints(count)
        return published.client.exists(f"{ORDERS}/{pods[count - 1]}:8080").ephemeralOwner

    # As at maxClientCnxns, the open connections stay.
    relay.fault = "refuses"
    assert publish(1950) == published.first.ephemeralOwner
    eventually("the attempt has failed", lambda: "cannot open another session" in processes.log("bridge"))
    relay.heal()
    counts = itertools.count(1951)
    eventually("a second session is used", lambda: publish(next(counts)) != published.first.ephemeralOwner)

    relay.fault = "refuses"
    processes.end("bridge")
    published.keeper_says("refuses more connections from this address")
