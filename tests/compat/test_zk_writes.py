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
