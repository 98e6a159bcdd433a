"""The server in the place of Apache's: JVM flags, `--check`, the official image's variables, and Debian's package."""

import configparser
import os
import shutil
import urllib.error
import urllib.request
from pathlib import Path

import pytest
import yaml
from kazoo.security import make_digest_acl, make_digest_acl_credential

from e2e import pages
from framework.certificates import issue
from framework.network import host_network, ip, listens
from framework.process import TIMEOUT, attempt, eventually, run
from framework.programs import ROOT, need, zoobridge
from framework.zookeeper import Server, Writer, connect, disconnect


def check(server, *words):
    return attempt(zoobridge(), "server", "--config", server.config, "--check", *words, timeout=TIMEOUT)


def test_jvm_flags_are_named_but_neither_applied_nor_shown(processes, tmp_path):
    server, digest = Server(processes), "DigestAuthenticationProvider.superDigest"
    server.config.with_name("java.env").write_text(f'touch {tmp_path}/executed\nJVMFLAGS="-Dzookeeper.{digest}=super:hidden"\n')
    server.start("env", "SERVER_JVMFLAGS=-Djute.maxbuffer=2000 -Djavax.net.ssl.trustStore=/etc/company.jks")
    connect(server.address).create("/above-that-limit", bytes(3000))
    eventually("it warns", lambda: digest in server.log() and "jute.maxbuffer" in server.log())
    refused = check(server)
    assert refused.returncode == 1 and digest in refused.stderr
    assert "hidden" not in server.log() + refused.stderr and not (tmp_path / "executed").exists()
    server.config.write_text(f"{server.config.read_text()}{digest}=super:hidden\n")
    assert check(server).returncode == 0


@pytest.mark.parametrize(
    ("variable", "named"),
    [
        ("SERVER_JVMFLAGS=-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest", "enforce.auth.enabled"),
        ("ZOO_ENABLE_AUTH=yes", "ZOO_ENABLE_AUTH"),
    ],
)
def test_a_required_login_that_is_not_in_force_prevents_startup(processes, variable, named):
    server = Server(processes)
    refused = attempt("env", variable, zoobridge(), "server", "--config", server.config, timeout=TIMEOUT)
    assert refused.returncode == 1 and named in refused.stderr.partition("not in force, so")[2], refused.stderr
    assert not [*server.data.iterdir()]
    server.config.write_text(f"{server.config.read_text()}enforce.auth.enabled=true\nenforce.auth.schemes=digest\n")
    server.start("env", variable)
    connect(server.address, auth_data=[("digest", "app:password")]).create("/with-a-login")


def request_snapshot(authorization):
    request = urllib.request.Request("http://127.0.0.1:8080/commands/snapshot", headers={"Authorization": authorization})
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return response.status, response.read()
    except urllib.error.HTTPError as error:
        return error.code, error.read()


ADMIN_SERVER = ("admin.enableServer=true", "admin.serverPort=8080", "admin.rateLimiterIntervalInMS=0")


def test_a_snapshot_needs_an_identity_that_may_read_everything(network, processes):
    superuser = f"DigestAuthenticationProvider.superDigest={make_digest_acl_credential('super', 'password')}"
    server = Server(processes, "ours", *ADMIN_SERVER, superuser).start()
    processes.wait(server.name, "the AdminServer listens", lambda: listens(8080))
    client = connect(server.address)

    def logins_that_get(value):
        responses = {login: request_snapshot(f"digest {login}:password") for login in ("anybody", "pay", "super")}
        assert all(status == (200 if value in body else 403) for status, body in responses.values()), responses
        return [login for login, (status, _) in responses.items() if status == 200]

    client.create("/open", b"public")
    assert logins_that_get(b"public") == ["anybody", "pay", "super"]
    client.create("/pay", b"tiger", acl=[make_digest_acl("pay", "password", all=True)])
    assert logins_that_get(b"tiger") == ["pay", "super"]
    client.create("/shop", b"lion", acl=[make_digest_acl("shop", "password", all=True)])
    assert logins_that_get(b"lion") == ["super"]


def test_a_snapshot_needs_the_login_that_clients_need(network, processes):
    required = ("enforce.auth.enabled=true", "enforce.auth.schemes=digest", "snapshot.compression.method=gz")
    server = Server(processes, "ours", *ADMIN_SERVER, *required).start()
    processes.wait(server.name, "the AdminServer listens", lambda: listens(8080))
    assert [request_snapshot(login)[0] for login in ("ip", "digest app:password")] == [401, 200]


def test_check_changes_nothing_and_finds_what_prevents_startup(processes, tmp_path):
    server = Server(processes, "ours", "preAllocSize=64")
    assert "last=0x0" in check(server).stdout and not [*server.data.iterdir()]
    client = connect(server.start().address)
    client.create("/large", bytes(900_000))
    disconnect(client)

    def files():
        return {path: path.stat().st_mtime_ns for path in server.data.rglob("*")}

    before = files()
    assert check(server).stdout.startswith("good mode=standalone last=0x3 ")
    for setting, error in {"jute.maxbuffer=100000": "jute.maxbuffer", f"dataLogDir={tmp_path}/logs": "dataLogDir"}.items():
        refused = check(server, "--set", setting)
        assert refused.returncode == 1 and error in refused.stderr
    assert files() == before and not (tmp_path / "logs").exists()


@pytest.mark.parametrize("source", ["file", "variables"])
def test_a_plaintext_port_that_stays_closed_beside_tls_fails_the_check(network, processes, tmp_path, source):
    tls = ["secureClientPort=2281", f"ssl.keyStore.location={issue(tmp_path, 'server')}", "ssl.clientAuth=none"]
    line = "server.1=localhost:2888:3888"
    (tmp_path / "myid").write_text("1")

    def command(*lines):
        if source == "variables":
            directories = (f"ZOO_DATA_DIR={tmp_path}", f"ZOO_DATA_LOG_DIR={tmp_path}")
            return ("env", *directories, f"ZOO_CFG_EXTRA={' '.join(lines)}", zoobridge(), "server")
        (tmp_path / "zoo.cfg").write_text("\n".join((f"dataDir={tmp_path}", f"{line};2181", *lines)))
        return (zoobridge(), "server", "--config", tmp_path / "zoo.cfg")

    for name, remedy in {"unchanged": [], "opened": ["clientPort=2181"], "only-tls": [line]}.items():
        checked = attempt(*command(*tls, *remedy), "--check")
        assert (checked.returncode, checked.stdout[:4]) == ((0, "good") if remedy else (1, "")), checked.stderr
        processes.start(name, *command(*tls, *remedy))
        processes.wait(name, "it has bound its ports", lambda name=name: "serving clients" in processes.log(name))
        assert listens(2281) and listens(2181) == (name == "opened")
        assert all(("set clientPort=2181" in text) == (not remedy) for text in (checked.stderr, processes.log(name)))
        processes.end(name)


def test_check_passes_while_the_server_writes(processes):
    server = Server(processes, "ours", "preAllocSize=4096").start()
    writer = Writer(server.address)
    for _ in range(5):
        writer.progresses("a check", count=10)
        checked = check(server)
        assert checked.returncode == 0, checked.stderr
    writer.stop()


def test_files_that_root_restores_belong_to_the_owner_of_the_directory(server, tmp_path):
    connect(server.address).create("/kept")
    run(zoobridge(), "server", "tool", "backup", "--dir", server.data, "--to", tmp_path / "backup")
    data, logs = tmp_path / "data", tmp_path / "logs"
    run("install", "-d", "-o", 1234, "-g", 5678, data, logs)
    for _ in range(2):
        run(zoobridge(), "server", "tool", "restore", "--from", tmp_path / "backup", "--dir", data, "--log-dir", logs, "--replace")
        assert {(path.stat().st_uid, path.stat().st_gid) for path in (*data.rglob("*"), *logs.rglob("*"))} == {(1234, 5678)}


def test_the_compose_example_forms_an_ensemble(network, processes, tmp_path):
    services = yaml.safe_load((ROOT / "deploy/server/compose.yaml").read_text())["services"]
    ip("link add lan up type bridge")

    def inside(name, *words, **more):
        variables = {
            **services[name]["environment"],
            "ZOO_DATA_DIR": tmp_path / name,
            "ZOO_DATA_LOG_DIR": tmp_path / f"{name}-log",
            **more,
        }
        return ["ip", "netns", "exec", name, "env", *(f"{key}={value}" for key, value in variables.items()), zoobridge(), *words]

    def is_healthy(name):
        return attempt(*inside(name, *services[name]["healthcheck"]["test"][2:])).returncode == 0

    for number, name in enumerate(services, 1):
        network.add_host(name, f"192.0.2.{number}")
        network.add_machine(name, f"192.0.2.{number}/24", "lan")
        (tmp_path / name).mkdir()
    assert "dataDir" in attempt(*inside("zoo1", "server", "--set", "tickTime=1"), timeout=TIMEOUT).stderr
    assert not (tmp_path / "zoo1/myid").exists()
    (tmp_path / "zoo.cfg").touch()
    assert "pass --config" in attempt(*inside("zoo1", "server", ZOO_CONF_DIR=tmp_path), timeout=TIMEOUT).stderr

    for name, service in services.items():
        processes.start(name, *inside(name, *service["command"]))
    eventually("all are healthy", lambda: all(map(is_healthy, services)))
    run(*inside("zoo1", "zk", "create", "/kept", "--server", "zoo1"))
    processes.end("zoo2")
    run(*inside("zoo2", "server", "tool", "reset"))
    processes.start("zoo2", *inside("zoo2", "server", ZOO_MY_ID=3, ZOO_HEAP_SIZE=512))
    processes.wait("zoo2", "it rejoins", lambda: is_healthy("zoo2"))
    run(*inside("zoo2", "zk", "stat", "/kept", "--server", "zoo2"))
    assert (tmp_path / "zoo2/myid").read_text() == "2\n"
    assert "differs from myid" in processes.log("zoo2") and "ZOO_HEAP_SIZE" in processes.log("zoo2")


def test_variables_that_differ_from_the_official_image_are_reported(network, processes, tmp_path):
    def command(*variables):
        return ("env", f"ZOO_DATA_DIR={tmp_path}", f"ZOO_DATA_LOG_DIR={tmp_path}", *variables, zoobridge(), "server")

    for name, extra, port in [("ignored", "zookeeper.skipACL=yes", 2181), ("corrected", "# The old port\nclientPort=2182", 2182)]:
        processes.start(name, *command("ZOO_PORT=2182", f"ZOO_CFG_EXTRA={extra}"))
        processes.wait(name, "it listens", lambda port=port: listens(port))
        processes.end(name)
        for warning in ("add clientPort=2182 to ZOO_CFG_EXTRA", "image ignores this key"):
            assert (warning in processes.log(name)) == (name == "ignored")
    assert "KEY=VALUE in a comment" in attempt(*command("ZOO_CFG_EXTRA=# skipACL=yes"), "--check").stderr


def test_zoo_my_id_is_written_beside_a_mounted_file(network, processes):
    server = Server(processes, "ours", *(f"server.{myid}=127.0.0.1:288{myid}:388{myid}" for myid in (1, 2, 3)))
    server.launch("env", "ZOO_MY_ID=2")
    processes.wait(server.name, "it takes part in elections", lambda: listens(3882))
    assert (server.data / "myid").read_text() == "2\n"


# Stands in for systemd, with the user and the command of the unit.
SYSTEMCTL = """#!/bin/sh
case "$1 $3" in
"enable zookeeper") /etc/init.d/zookeeper start ;;
"disable zookeeper") /etc/init.d/zookeeper stop ;;
"enable zoobridge-server") start-stop-daemon --start -b -m -p /run/unit.pid -c {user}:{group} -a /usr/bin/env -- {execstart} ;;
"disable zoobridge-server") start-stop-daemon --stop -p /run/unit.pid --retry 60 ;;
*) exit 1 ;;
esac
"""


def install_debians_package(directory):
    """Only the mount namespace of the test sees its files and its user."""
    need("/usr/share/java/zookeeper.jar", "libzookeeper-java")
    need("systemd-analyze", "systemd")
    with host_network():
        run("apt-get", "download", "zookeeper", "zookeeperd", cwd=directory)
    for path in ("/run", "/var/log", "/srv"):
        run("mount", "-t", "tmpfs", "-o", "mode=755", "test", path)
    os.mkdir("/run/netns")
    for package in directory.glob("*.deb"):
        run("dpkg", "-x", package, "/srv/upper")
    for path in ("/etc", "/usr/local/bin"):
        run("mkdir", "-p", f"/srv/upper{path}", f"/srv/work{path}")
        run("mount", "-t", "overlay", "-o", f"lowerdir={path},upperdir=/srv/upper{path},workdir=/srv/work{path}", "test", path)
    shutil.copy(zoobridge(), "/usr/local/bin/zoobridge")
    run("ln", "-sfn", "conf_example", "/etc/zookeeper/conf")
    run("sh", "-c", "id zookeeper || useradd --system --user-group zookeeper")
    run("install", "-d", "-o", "zookeeper", "/srv/data")
    run("sed", "-i", "s|^dataDir=.*|dataDir=/srv/data|", "/etc/zookeeper/conf/zoo.cfg")


@pytest.mark.long(name="differential")
def test_debians_zookeeper_is_replaced_and_put_back(page, tmp_path):
    guide = page(pages.STANDALONE)
    install_debians_package(tmp_path)
    unit = configparser.ConfigParser()
    unit.read(ROOT / "deploy/server/zoobridge-server.service")
    (guide.programs / "systemctl").write_text(SYSTEMCTL.format(**unit["Service"]))
    (guide.programs / "systemctl").chmod(0o755)
    guide.run_block("sh", "", "systemctl enable --now zookeeper")
    writer = Writer("127.0.0.1:2181")
    for heading, is_ours in {"Replace Debian's ZooKeeper": True, "Put Debian's ZooKeeper back": False}.items():
        guide.run(heading)
        writer.progresses(heading)
        assert ("zoobridge" in writer.client.command(b"srvr")) == is_ours
    writer.stop()
    writer.verify(["127.0.0.1:2181"])
    assert all(path.stat().st_uid != 0 for path in Path("/srv/data").rglob("*"))
    run("systemd-analyze", "verify", "/etc/systemd/system/zoobridge-server.service")
