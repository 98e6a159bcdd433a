"""Third-party clients use all their features, and the server crashes and restarts under them."""

import os
import pathlib
import sys

import pytest

from framework.process import run
from framework.programs import apache_classpath, need, zoobridge

HERE = pathlib.Path(__file__).parent
# These need Kerberos, another library, or kazoo's source tree, or change the servers of a client.
KAZOO_EXCLUDED = "test_build or test_gevent_handler or test_eventlet_handler or test_read_only or test_update_host_list"
# This expects `start` to wake up before the server has rejected the password. It also fails with Apache's server.
KAZOO_EXCLUDED += " or (TestSASLDigestAuthentication and test_invalid_sasl_auth)"
LONG = pytest.mark.long(name="suites")


@pytest.mark.long(name="clients")
def test_java_client(server, restart):
    run(HERE / "java/check", "client", server.address, restart)


@pytest.mark.long(name="clients")
def test_curator_recipes(server, restart):
    run(HERE / "java/check", "recipes", server.address, restart)


@pytest.mark.long(name="clients")
def test_c_client(server, restart):
    need("gcc")
    need("/usr/include/zookeeper/zookeeper.h", "libzookeeper-mt-dev")
    run(HERE / "c/check", server.address, restart)


@pytest.mark.long(name="clients")
def test_node_client(server, restart):
    run(HERE / "node/check", server.address, restart)


@pytest.mark.long(name="clients")
def test_rust_clients(server, restart):
    run(HERE / "rust/check", server.address, restart)


@pytest.mark.parametrize(
    ("kind", "members", "selection"),
    [
        pytest.param("ours", 1, "TestSSLClient", id="tls", marks=LONG),
        # A standalone server has no reconfiguration.
        pytest.param("apache", 1, f"not ({KAZOO_EXCLUDED} or TestReconfig)", id="apache-1", marks=LONG),
        pytest.param("ours", 1, f"not ({KAZOO_EXCLUDED} or TestReconfig)", id="ours-1", marks=LONG),
        pytest.param("ours", 3, f"not ({KAZOO_EXCLUDED})", id="ours-3", marks=LONG),
    ],
)
def test_kazoo_upstream_suite(network, tmp_path, kind, members, selection):
    """kazoo's harness writes its own keys and zoo.cfg, and starts `java`, which kazoo/bin replaces with our server."""
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST")} | {
        "PATH": f"{HERE}/kazoo/bin:" * (kind == "ours") + os.environ["PATH"],
        "ZOOBRIDGE": str(zoobridge()),
        "ZOOKEEPER_CLASSPATH": apache_classpath(),
        "ZOOKEEPER_CLUSTER_SIZE": str(members),
        "ZOOKEEPER_VERSION": "3.9.3",
    }
    options = ("-q", "-p", "no:cacheprovider", "--disable-warnings", "--tb=short", "--show-capture=no", "-k", selection)
    print(run(sys.executable, "-m", "pytest", "--pyargs", "kazoo.tests", *options, cwd=tmp_path, env=environment))
