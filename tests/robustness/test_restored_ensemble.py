"""Imports notice the restore of three members, whose new epoch raises the zxid, and take no failover for one."""

import json
import os
import shutil
import signal
import time

import pytest

from framework.kubernetes import StandInApi
from framework.process import eventually, run
from framework.programs import zoobridge
from framework.relay import Relay
from framework.zookeeper import Ensemble, connect

IMPORT = {"name": "vms", "format": "hostport", "root": "/vms", "namespace": "default", "addresses": ["10.0.0.0/8"]}
COUNTER = "/zoobridge/test/state/import-writes/count"


@pytest.mark.parametrize("kind", ["ours", pytest.param("apache", marks=pytest.mark.long(name="imports"))])
def test_a_restore_is_held_and_a_failover_is_not(processes, tmp_path, kind):
    ensemble = Ensemble(processes, [kind] * 3).start()
    members = ensemble.running()
    hosts = ",".join(member.address for member in members)
    api = StandInApi(processes)
    relay = Relay(members[0].port)
    config = tmp_path / "zoobridge.yaml"
    keys = {"cluster": "test", "http": {"address": "127.0.0.1:0", "statusPage": "none"}, "rules": [], "imports": [IMPORT]}
    config.write_text(json.dumps(keys | {"zookeeper": {"connect": f"127.0.0.1:{relay.port}"}}))
    environment = {**os.environ, "KUBECONFIG": str(api.kubeconfig)}

    def until_imported(*expected):
        def imported():
            slices = api.request("GET", "apis/discovery.k8s.io/v1/endpointslices?labelSelector=zoobridge.io/cluster")["items"]
            return {endpoint["addresses"][0] for one in slices for endpoint in one.get("endpoints") or []}

        processes.wait("bridge", f"it imports {expected}", lambda: imported() == {f"10.0.0.{number}" for number in expected})

    def register(client, number):
        return client.create(f"/vms/app{number}/one", f"10.0.0.{number}:80".encode(), ephemeral=True, makepath=True)

    client = connect(hosts, timeout=40)
    first = register(client, 1)
    processes.start("bridge", zoobridge(), "run", "--config", config, env=environment)
    until_imported(1)

    relay.fail("refuses")
    leader = ensemble.leader()
    leader.stop(signal.SIGKILL)
    ensemble.start(leader)
    client = connect(hosts, timeout=40)
    client.delete(first)
    relay.heal()
    until_imported()

    for member in members:
        shutil.copytree(member.data, member.data.with_name("backup"))
    # The counter advances at most once in this time.
    time.sleep(3)
    counted = client.get(COUNTER)[0]
    register(client, 2)
    until_imported(2)
    eventually("the counter has advanced", lambda: client.get(COUNTER)[0] != counted)
    # The leader reads the counter in the poll after which it creates this znode again.
    client.delete("/zoobridge/test/fence/leader")
    before = eventually("the leader has polled", lambda: client.exists("/zoobridge/test/fence/leader")).czxid
    assert "older data" not in processes.log("bridge")

    relay.fail("refuses")
    for member in members:
        member.stop(signal.SIGKILL)
    for member in members:
        shutil.rmtree(member.data)
        member.data.with_name("backup").rename(member.data)
    ensemble.start()
    client = connect(hosts, timeout=40)
    assert client.exists(register(client, 3)).czxid >> 32 > before >> 32 and not client.exists("/vms/app2")
    relay.heal()
    eventually("there is a hold", lambda: client.exists("/zoobridge/test/state/holds/import%2Fvms"))
    until_imported(2, 3)
    run(zoobridge(), "confirm", "import/vms", "--config", config, env=environment)
    until_imported(3)
