"""The metrics, alerts and audit log that operators of Apache ZooKeeper rely on."""

import socket

import pytest

from e2e.prometheus import Prometheus, metrics_settings
from framework.disks import slow_syncs
from framework.membership import THREE, Members, started
from framework.network import free_port
from framework.process import cleanup, eventually, run
from framework.zookeeper import Server, connect


def metric(server, name):
    return int(eventually(f"{server.name} serves", lambda: server.fields("mntr"))[f"zk_{name}"])


def test_elections_and_replication_are_measured(processes):
    members = started(processes, "syncLimit=60")
    *others, first = sorted(THREE, key=lambda myid: members[myid].mode())
    names = ("cnt_election_time", "cnt_unavailable_time", "sum_unavailable_time")
    before = {(myid, name): metric(members[myid], name) for myid in others for name in names}
    members.stop(first)
    members.serve(*others)
    assert all(metric(members[myid], name) > value for (myid, name), value in before.items())
    follower, leader = sorted((members[myid] for myid in others), key=Server.mode)
    assert metric(follower, "cnt_follower_sync_time") >= 2
    assert metric(leader, "cnt_leader_unavailable_time") and metric(leader, "diff_count")

    client = connect(follower.address)
    counters = [(leader, name) for name in ("proposal_count", "commit_count", "cnt_quorum_ack_latency")]
    counters += [(follower, f"learner_{name}_received_count") for name in ("proposal", "commit")]
    before = {counter: metric(*counter) for counter in counters}
    zxid = int(leader.fields("srvr")["Zxid"], 16)
    written = [client.set("/", b"") for _ in range(10)][-1].mzxid - zxid
    assert [metric(*counter) - value for counter, value in before.items()] == [written] * len(counters)


def test_the_log_level_does_not_disable_the_audit_log(processes):
    server = Server(processes, "ours", "audit.enable=true").start("env", "ZOOBRIDGE_LOG=warn")
    connect(server.address).create("/audited")
    eventually("the write is audited", lambda: "znode=/audited" in server.log())
    assert "serving clients" not in server.log()


@pytest.mark.long(name="differential")
def test_each_alert_of_the_monitoring_guide_fires(processes):
    """The expressions of https://zookeeper.apache.org/doc/current/zookeeperMonitor.html, except the JVM's heap and the next test's."""
    ports = [free_port(), free_port()]
    server = Server(processes, "ours", "maxClientCnxns=0", "snapCount=50", "tickTime=6000", *metrics_settings(ports[0])).start()
    members = Members(processes)
    members.configure(1, THREE, *metrics_settings(ports[1]))
    members.start(1)
    members.start(2, 3, voters=THREE)
    members.serve(*THREE)
    prometheus = Prometheus(processes, static_configs=[{"targets": [f"127.0.0.1:{port}" for port in ports]}])
    prometheus.wait_for_data("sum(up) == 2")

    def fire(cause, *alerts):
        assert not any(map(prometheus.has_data, alerts))
        cause()
        prometheus.wait_for_data(*alerts)

    def open_connections():
        for _ in range(301):
            cleanup.enter_context(socket.create_connection((server.host, server.port)))

    def write_slowly():
        server.word("srst")
        with slow_syncs([server], milliseconds=2000):
            for _ in range(15):
                [result.get() for result in [client.set_async("/", b"") for _ in range(60)]]

    def create_a_gigabyte():
        for _ in range(1_100):
            client.create("/n", bytes(1_000_000), sequence=True)

    fire(
        lambda: (members.stop(2, 3), eventually("no leader", lambda: not members[1].mode()), members.start(2)),
        "increase(election_time_count[5m]) > 0",
    )
    fire(lambda: members.stop(1, 2), "up == 0")
    fire(open_connections, "num_alive_connections > 50", "open_file_descriptor_count > 300")
    client = connect(server.address, timeout=120)
    fire(write_slowly, "rate(fsynctime_sum[1m]) > 100", "rate(snapshottime_sum[5m]) > 100", "avg_latency > 100")
    server.stop()
    server.properties = ["snapCount=100000", "forceSync=no"]
    client = connect(server.start().address, timeout=120)
    fire(lambda: [client.exists(f"/{name}", watch=repr) for name in range(10_001)], "watch_count > 10000")
    fire(create_a_gigabyte, "approximate_data_size / 1024 / 1024 > 1024")


@pytest.mark.long(name="differential")
def test_the_guides_alert_for_a_million_znodes_fires(zoobridge, processes):
    port = free_port()
    server = Server(processes, "ours", "snapCount=10000000", "forceSync=no", "tickTime=6000", *metrics_settings(port)).start()
    prometheus = Prometheus(processes, static_configs=[{"targets": [f"127.0.0.1:{port}"]}])
    prometheus.wait_for_data("znode_count < 100")
    load = ("--mix", "create=1", "--requests", 1_000_000, "--value-bytes", 1, "--keep")
    run(zoobridge, "bench", "zk", "load", "--server", server.address, *load)
    prometheus.wait_for_data("znode_count > 1000000")
