"""`doctor` and the metrics announce the expiry of a certificate. alerts/certificate-expiring.yaml tests the alert."""

import contextlib
import json
import urllib.request
from datetime import timedelta

import pytest

from framework import doctor
from framework.certificates import NOW, issue
from framework.network import free_port
from framework.process import eventually
from framework.zookeeper import Server


class Secured:
    """A server with TLS, and a bridge's configuration. `validity` has the arguments of `issue` by name."""

    def __init__(self, processes, **validity):
        self.directory, self.server_metrics, self.bridge_metrics, port = processes.directory, free_port(), free_port(), free_port()
        ca, server, client = (self.issue(name, *validity.get(name, ())) for name in ("ca", "server", "client"))
        settings = [f"secureClientPort={port}", "secureClientPortAddress=127.0.0.1"]
        settings += [f"ssl.keyStore.location={server}", f"ssl.trustStore.location={ca}"]
        settings += ["metricsProvider.className=org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider"]
        Server(processes, "ours", *settings, f"metricsProvider.httpPort={self.server_metrics}").start()
        tls = {"caFile": ca, "certFile": client, "keyFile": client, "serverName": "server"}
        http = {"address": f"127.0.0.1:{self.bridge_metrics}", "statusPage": "none"}
        self.config = self.directory / "zoobridge.yaml"
        self.config.write_text(json.dumps({"zookeeper": {"connect": f"127.0.0.1:{port}", "tls": tls}, "http": http, "rules": []}))

    def issue(self, name, *validity):
        return issue(self.directory, name, *validity)


def metrics(port):
    with contextlib.suppress(OSError):
        return urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=10).read().decode()
    return ""


@pytest.mark.parametrize(
    ("name", "validity", "renewed", "finding"),
    [
        ("server", (29, 365), (31, 365), ["certificate: warning: server 127.0.0.1", "CN=server expires"]),
        ("client", (17, 90), (19, 90), ["certificate: warning: zookeeper.tls: CN=client expires"]),
        ("ca", (29, 3650), (), ["certificate: warning", "CN=ca expires"]),
        ("server", (-1,), (), ["certificate: problem: server 127.0.0.1", "renew it"]),
        ("client", (-1,), (), ["certificate: problem: zookeeper.tls: CN=client expired"]),
    ],
)
def test_doctor_names_a_certificate_until_it_is_renewed(processes, api, name, validity, renewed, finding):
    secured = Secured(processes, **{name: validity})
    doctor.names(secured.config, *finding)
    secured.issue(name, *renewed)
    eventually(
        "the renewal ends the finding",
        lambda: "certificate" not in doctor.findings(secured.config).replace(str(processes.directory), ""),
    )


def test_bridge_and_server_export_the_expiry(zoobridge, processes, api):
    secured = Secured(processes, server=(10,), client=(20,))
    processes.start("bridge", zoobridge, "run", "--config", secured.config)
    for name, days in [("server", 10), ("client", 20)]:
        sample = f'expiry_timestamp_seconds{{certificate="{name}",ensemble="default"}} {int(NOW.timestamp()) + days * 86400}\n'
        eventually(sample, lambda sample=sample: sample in metrics(secured.bridge_metrics))

    pod = "api/v1/namespaces/default/pods/zookeeper-0"
    metadata = {"name": "zookeeper-0", "labels": {"app.kubernetes.io/component": "server"}}
    container = {"name": "server", "image": "zoobridge", "ports": [{"name": "metrics", "containerPort": secured.server_metrics}]}
    api.apply(pod, "v1", "Pod", metadata, spec={"containers": [container]})
    api.request("PUT", f"{pod}/status", json.dumps(api.request("GET", pod) | {"status": {"podIP": "127.0.0.1"}}).encode())
    doctor.names(
        secured.config, f"pod zookeeper-0: the certificate or CA of ssl.keyStore expires at {(NOW + timedelta(10)).date()}"
    )
    secured.issue("server")
    eventually("the server reports the new one", lambda: "pod zookeeper-0" not in doctor.findings(secured.config))
