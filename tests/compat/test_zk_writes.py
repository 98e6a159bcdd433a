"""`zoobridge zk create`, `set`, `setacl` and `rm`, as kazoo sees them."""

import json

import pytest

from framework.process import attempt
from framework.programs import zoobridge
from framework.zookeeper import Server, connect


def zk(address, *words, error="", stdin=None):
    done = attempt(zoobridge(), "zk", *words, *(("--server", address) if address else ()), stdin=stdin)
    assert bool(done.returncode) == bool(error) and error in done.stderr, done.stderr
    return done.stdout.splitlines()


@pytest.mark.parametrize("kind", ["ours", pytest.param("apache", marks=pytest.mark.long(name="differential"))])
def test_writes_and_the_remedies_of_their_errors(processes, tmp_path, kind):
    at = Server(processes, kind, version="3.4.14").start().address
    client = connect(at)
    zk(at, "create", "/a/b", "one", error="add --parents")
    assert zk(at, "create", "/a/b", "one", "--parents") == ["created /a", "created /a/b"]
    zk(at, "create", "/a/b", "two", error="zk set")
    zk(at, "set", "/a/b", error="required")
    zk(at, "set", "/a/b", "two", "--if-version", 1, error="another version")
    zk(at, "set", "/a/b", "--from-file", "/dev/zero", error="the limit of a request")
    assert client.get("/a/b")[0] == b"one"
    zk(at, "set", "/a/b", "--from-file", "-", "--if-version", 0, stdin="two\0\n")
    assert client.get("/a/b")[0] == b"two\0\n"

    (tmp_path / "login").write_text("operator:secret\n")
    login = ("--digest-file", tmp_path / "login")
    zk(at, "setacl", "/a", "digest:operator:secret:cdrwa", error="not a password")
    zk(at, "setacl", "/a", "auth::cdrwa", error="needs a login")
    zk(at, "create", "-p", "/r/a", "--acl", "world:anyone:r", error="create them first")
    assert not client.exists("/r")
    zk(at, "setacl", "/a", "auth::cdrwa", "world:anyone:r", *login)
    assert sorted((acl.id.scheme, acl.perms) for acl in client.get_acls("/a")[0]) == [("digest", 31), ("world", 1)]

    zk(at, "rm", "/a", error="--recursive")
    assert zk(at, "rm", "-r", "/a", *login) == ["would delete /a/b", "would delete /a"]
    zk(at, "rm", "-r", "/a", "--yes", error="--digest-file")
    assert client.exists("/a/b")
    lines = zk(at, "rm", "-r", "/a", "--yes", "-o", "json", *login)
    assert [*map(json.loads, lines)] == [{"action": "delete", "path": path, "dryRun": False} for path in ("/a/b", "/a")]
    assert not client.exists("/a")
    zk(at, "rm", "-r", "/a", "--yes", error="there is no znode")


@pytest.mark.parametrize("kind", ["ours", pytest.param("apache", marks=pytest.mark.long(name="differential"))])
def test_acl_is_split_at_commas_as_in_zkcli(processes, kind):
    at = Server(processes, kind, "authProvider.1=org.apache.zookeeper.server.auth.SASLAuthenticationProvider").start().address
    client = connect(at)
    client.create("/set")
    for typo in ("sasl:app:cdrwa,wrold:anyone:r", "sasl:app:all,world:anyone:r", "sasl:app,world:anyone:r"):
        zk(at, "setacl", "/set", typo, error="invalid value")
    zk(at, "setacl", "/set", "sasl:app:cdrwa,world:anyone:r")
    zk(at, "create", "/created", "--acl", "sasl:app:cdrwa, world:anyone:r")
    zk(at, "create", "/space", "--acl", "sasl:app:cdrwa world:anyone:r")
    zk(at, "create", "/semicolon", "--acl", "sasl:app:cdrwa;world:anyone:r")
    for path in ("/set", "/created", "/space", "/semicolon"):
        assert [(*acl.id, acl.perms) for acl in client.get_acls(path)[0]] == [("sasl", "app", 31), ("world", "anyone", 1)]


@pytest.mark.parametrize(
    ("item", "is_joined"),
    [("sasl:app:cdrwa,world:anyone:r", True), ("x509:CN=a,O=b:r,x509:CN=c:r", True), ("x509:CN=app:ca,O=Acme, C=DE:r", False)],
)
def test_configuration_warns_of_such_a_list(tmp_path, item, is_joined):
    acl = ["world:anyone:cdrwa", item]
    binding = {"name": "a", "namespace": "shop", "configMap": "a", "path": "/a", "direction": "to-zookeeper", "acl": [item]}
    config = tmp_path / "zoobridge.yaml"
    zookeeper = {"connect": "127.0.0.1", "digestFile": "/login", "acls": {"parents": acl}}
    rule = {"formats": [], "bindings": {"paths": ["/a"]}}
    config.write_text(json.dumps({"zookeeper": zookeeper, "rules": [rule], "bindings": [binding]}))
    done = attempt(zoobridge(), "config", "check", config)
    assert (done.returncode, (done.stdout + done.stderr).count("joined in one string")) == (0, 2 * is_joined), done


def test_protected_znodes(server, tmp_path):
    at, client = server.address, connect(server.address)
    for path in ("/zoobridge/a", "/chroot/a", "/chroot/zoobridge/a", "/chroot/zz", "/state/a"):
        client.ensure_path(path)
    zk(at, "rm", "-r", "--yes", error="required")
    zk(at, "rm", "-r", "--yes", "/", error="the root")
    zk(at, "rm", "-r", "--yes", "/zookeeper", error="belongs to the server")
    for words in ("create /zoobridge/b", "set /zoobridge x", "setacl /zoobridge world:anyone:r", "rm -r --yes /chroot"):
        zk(at, *words.split(), error="add --force")
    zk(f"{at}/zoobridge", "rm", "/a", error="add --force")
    assert len(client.get_children("/chroot")) == 3
    zk(at, "create", "/zoobridge-notes")

    config = tmp_path / "zoobridge.yaml"
    config.write_text(json.dumps({"zookeeper": {"connect": at}, "paths": {"own": "/state"}, "rules": []}))
    zk(None, "rm", "/state/a", "--config", config, error="add --force")
    assert zk(None, "rm", "/state/a", "--config", config, "--force") == ["deleted /state/a"]
