"""Two Kafka brokers survive a broker restart, a crash of ZooKeeper, and the loss of their controller."""

import pathlib
import signal

import pytest

from framework.network import free_port
from framework.process import run
from framework.programs import JAVA, TESTS, build
from framework.zookeeper import connect

KAFKA = pathlib.Path(__file__).parent / "kafka"
BUILD = """mvn -q -B dependency:copy-dependencies -DoutputDirectory=jars -DincludeScope=runtime -DexcludeArtifactIds=slf4j-reload4j
javac -cp 'jars/*' Traffic.java"""
PROPERTIES = """broker.id={id}
zookeeper.connect={zookeeper}/kafka
zookeeper.session.timeout.ms=6000
listeners=PLAINTEXT://{address}
log.dirs={directory}/logs.{id}
num.partitions=3
offsets.topic.num.partitions=3
offsets.topic.replication.factor=2
group.initial.rebalance.delay.ms=0
"""


@pytest.mark.long(name="clients")
def test_kafka(server, restart, processes, tmp_path):
    built = build(TESTS / "framework/cached", "kafka", KAFKA / "pom.xml", KAFKA / "Traffic.java", "--", "sh", "-ec", BUILD)
    java = (*JAVA, "-Xmx400m", "-cp", f"{built}/jars/*:{built}")
    brokers = {id: f"127.0.0.1:{free_port()}" for id in "12"}

    def start(id):
        config = tmp_path / f"{id}.properties"
        config.write_text(PROPERTIES.format(id=id, zookeeper=server.address, address=brokers[id], directory=tmp_path))
        processes.start(f"broker-{id}", *java, "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "kafka.Kafka", config)

    def traffic(*words):
        return run(*java, "-Dorg.slf4j.simpleLogger.defaultLogLevel=off", "Traffic", ",".join(brokers.values()), *words).strip()

    def sessions():
        client = connect(server.address)
        return [client.exists(f"/kafka/brokers/ids/{id}").ephemeralOwner for id in brokers]

    for id in brokers:
        start(id)
    traffic("alive", 2)
    traffic("create", "orders", 2)
    traffic("pass", "orders", 0, 1000)

    processes.end("broker-2")
    traffic("alive", 1)
    start("2")
    traffic("alive", 2)
    traffic("pass", "orders", 1000, 2000)

    before = sessions()
    run(restart)
    traffic("create", "payments", 2)
    traffic("pass", "payments", 0, 1000)
    traffic("pass", "orders", 2000, 3000)
    assert all(before) and sessions() == before

    controller = traffic("alive", 2)
    processes.end(f"broker-{controller}", signal.SIGKILL)
    assert traffic("alive", 1) != controller
    traffic("create", "refunds", 1)
    traffic("pass", "refunds", 0, 1000)
    start(controller)
    traffic("alive", 2)
    traffic("all", "orders", 3000)
