"""One member has a wrong setting, and the test changes it as the server says. Then it serves the expected data."""

import contextlib
import re
import socket

import pytest

from framework.membership import THREE, Members, started
from framework.network import free_port
from framework.process import eventually, run
from framework.zookeeper import connect

LOGIN = "org.apache.zookeeper.server.auth.DigestLoginModule required"


def restart(members, myid, *settings):
    members.configure(myid, THREE, *settings)
    members.start(myid)


def advised(advice):
    """The KEY=VALUE settings in a message."""
    return re.findall(r"[\w.]+=(?:true|false)", advice)


def key_stores(directory, name):
    """The settings for a self-signed certificate with this subject alternative name."""
    key = directory / "key.pem"
    certificate = directory / "certificate.pem"
    run(
        *("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=member"),
        *("-addext", f"subjectAltName={name}", "-keyout", key, "-out", certificate),
    )
    key.write_text(key.read_text() + certificate.read_text())
    return f"ssl.quorum.keyStore.location={key}", f"ssl.quorum.trustStore.location={certificate}"


def test_member_without_tls(processes, tmp_path):
    members = Members(processes, *key_stores(tmp_path, "IP:127.0.0.1"))
    for myid in (1, 2):
        restart(members, myid, "sslQuorum=true")
    restart(members, 3)
    there, _ = advised(members.logged(1, "it does not use TLS"))
    restart(members, 3, there)
    members.serve(*THREE)


def test_member_without_tls_is_admitted_during_a_migration(processes, tmp_path):
    members = Members(processes, *key_stores(tmp_path, "IP:127.0.0.1"))
    for myid in (1, 2):
        restart(members, myid, "sslQuorum=true")
    restart(members, 3, "portUnification=true")
    _, here = advised(members.logged(1, "it does not use TLS"))
    for myid in (1, 2):
        restart(members, myid, "sslQuorum=true", here)
    members.serve(*THREE)


@pytest.mark.parametrize("has_new_certificate", [False, True])
@pytest.mark.parametrize("cause", ["give that member a certificate for its host", "use a certificate for that host"])
def test_certificate_is_for_another_host(processes, tmp_path, cause, has_new_certificate):
    (tmp_path / "wrong").mkdir()
    right, trusted = key_stores(tmp_path, "IP:127.0.0.1")
    wrong, _ = key_stores(tmp_path / "wrong", "DNS:other.example")
    with (tmp_path / "certificate.pem").open("a") as certificates:
        certificates.write((tmp_path / "wrong/certificate.pem").read_text())
    members = Members(processes, "sslQuorum=true", trusted)
    for myid in (1, 2):
        restart(members, myid, right)
    restart(members, 3, wrong)
    advice = members.logged(1, cause)
    if has_new_certificate:
        restart(members, 3, right)
    else:
        for myid in (1, 2):
            restart(members, myid, right, *advised(advice))
    members.serve(*THREE)


def test_member_without_sasl(processes, tmp_path):
    logins = tmp_path / "logins"
    logins.write_text(
        f"QuorumServer {{ {LOGIN} user_member=secret; }};\nQuorumLearner {{ {LOGIN} username=member password=secret; }};\n"
    )
    members = Members(processes, f"java.security.auth.login.config={logins}")
    for myid in (1, 2):
        restart(members, myid, *(f"quorum.auth.{key}=true" for key in ("enableSasl", "learnerRequireSasl", "serverRequireSasl")))
    restart(members, 3)
    restart(members, 3, *advised(members.logged(1, "it does not authenticate")))
    members.serve(*THREE)
    members.stop(3)
    incomplete = ("quorum.auth.enableSasl=true", "quorum.auth.serverRequireSasl=true")
    members.configure(3, THREE, *incomplete)
    restart(members, 3, *incomplete, *advised(members.refusal(3)))
    members.serve(3)


@pytest.mark.parametrize("corrected", [(), ("session.passwords=derived",)])
def test_keyed_passwords_in_an_ensemble(processes, corrected):
    members = started(processes)
    members.stop(3)
    members.configure(3, THREE, "session.passwords=keyed")
    assert "remove it, or set it to derived" in members.refusal(3)
    restart(members, 3, *corrected)
    members.serve(3)


def test_member_with_a_lower_jute_maxbuffer(processes):
    members = started(processes)
    members.stop(3)
    leader = eventually("a member leads", lambda: [myid for myid in (1, 2) if members[myid].mode() == "leader"])[0]
    restart(members, 3, "jute.maxbuffer=4096")
    assert "use the same value on all members" in members.logged(leader, "has a lower jute.maxbuffer")
    restart(members, 3)
    members.serve(3)
    client = connect(members[3].address)
    value = b"x" * 100_000
    assert client.get(client.create("/large", value))[0] == value


def test_member_cannot_read_a_write_that_it_has_missed(processes):
    members = started(processes)
    members.stop(3)
    members.serve(1, 2)
    value = b"x" * 900_000
    connect(members[1].address).create("/large", value)
    restart(members, 3, "jute.maxbuffer=4096")
    members.logged(3, "give all members the same jute.maxbuffer")
    restart(members, 3)
    members.serve(3)
    assert connect(members[3].address).get("/large")[0] == value


@pytest.mark.parametrize("remedy", ["Free the port", "change this member's line again"])
def test_reconfigured_client_port_is_in_use(processes, remedy):
    members = started(processes, "reconfigEnabled=true", "skipACL=yes")

    def move_to(port):
        members[1].port = port
        members[1].address = f"127.0.0.1:{port}"
        connect(members[2].address).reconfig(members.line(1), None, None)

    with socket.create_server(("127.0.0.1", free_port())) as occupant:
        move_to(occupant.getsockname()[1])
        assert remedy in members.logged(1, "cannot listen on the reconfigured address")
        if remedy == "Free the port":
            occupant.close()
        else:
            move_to(free_port())
        members.serve(*THREE)


@pytest.mark.parametrize("remedy", ["correct this member's server.N", "set quorumListenOnAllIPs=true"])
def test_own_address_is_not_on_this_machine(network, processes, remedy):
    members = started(processes)
    members.stop(3)
    members.configure(3, THREE, "quorumListenOnAllIPs=false", "electionPortBindRetry=1")
    right = members[3].config.read_text()
    wrong = right.replace("server.3=127.0.0.1", "server.3=192.0.2.3")
    members[3].config.write_text(wrong)
    assert remedy in members.refusal(3)
    members[3].config.write_text(right if remedy.startswith("correct") else wrong.replace("AllIPs=false", "AllIPs=true"))
    members.start(3)
    members.serve(3)


def test_open_file_limit_is_raised(processes):
    members = started(processes, "maxClientCnxns=0")

    @contextlib.contextmanager
    def many_connections(hard_limit):
        members.stop(3)
        members[3].start("prlimit", f"--nofile=128:{hard_limit}")
        with contextlib.ExitStack() as stack:
            for _ in range(128):
                stack.enter_context(socket.create_connection((members[3].host, members[3].port)))
            yield

    advice = "too many files are open; raise their hard limit"
    with many_connections(hard_limit=128):
        members.logged(3, advice)
        members.stop(3)
    refusals = members[3].log().count(advice)
    with many_connections(hard_limit=1024):
        members.serve(3)
    assert members[3].log().count(advice) == refusals
