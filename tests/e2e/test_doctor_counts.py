"""The watches and connections that `doctor` counts, beside those that the server reports."""

import json
import re

import pytest

from framework.process import attempt, eventually
from framework.zookeeper import Server, connect


@pytest.mark.long(name="old-ensembles")
def test_counts_match_the_server(zoobridge, processes, api, tmp_path):
    server = Server(processes, "apache", "maxClientCnxns=60", version="3.4.14").start()
    client = connect(server.address, timeout=20)
    client.ensure_path("/old/billing")
    for number in range(600):
        client.create_async(f"/old/billing/{number}", b'{"name":"billing","address":"10.0.0.7","port":80}', ephemeral=True)
    api.service({"curator": "orders", "curator-port": "http"})
    api.ready([f"10.245.{number // 200}.{number % 200 + 1}" for number in range(600)])
    (tmp_path / "digest").write_text("bridge:secret")
    settings = {
        "zookeeper": {"connect": server.address, "digestFile": str(tmp_path / "digest")},
        "http": {"address": "127.0.0.1:0", "statusPage": "none"},
        "paths": {"staging": "/staging"},
        "rules": [{"formats": ["curator"], "names": ["*"], "bindings": {"paths": ["/a"]}}],
        "imports": [{"name": "old", "format": "curator", "root": "/old", "namespace": "default", "addresses": ["10.0.0.0/24"]}],
        "bindings": [{"name": "a", "namespace": "default", "configMap": "a", "path": "/a", "direction": "to-zookeeper"}],
    }
    config = tmp_path / "zoobridge.yaml"
    config.write_text(json.dumps(settings))
    processes.start("bridge", zoobridge, "run", "--config", config)

    def wait_for(text):
        processes.wait("bridge", f"doctor says {text}", lambda: text in attempt(zoobridge, "doctor", "--config", config).stdout)

    def measured(name):
        return int(re.search(rf"zk_{name}\s+(\d+)", client.command(b"mntr"))[1])

    wait_for("on at least 1000 znodes")
    assert 1000 <= measured("watch_count") < 2000
    # That includes doctor itself, and two that the bridge opens on demand. The test has two more.
    wait_for("the bridge needs 8 now")
    eventually("the bridge has the other five", lambda: measured("num_alive_connections") - 2 in (5, 6, 7))
