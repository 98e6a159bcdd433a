"""Patroni manages two PostgreSQL servers through ZooKeeper.

A primary is elected and replicated from, the ZooKeeper server crashes and comes back without a failover, and when the
primary is killed the other takes over with all that was written.
"""

import glob
import json
import os
import pathlib
import pwd
import signal
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.request

import psycopg
import pytest

from framework.network import free_port
from framework.process import cleanup, eventually, run
from framework.programs import need

PACKAGES = ("patroni[zookeeper]==4.1.5", "psycopg[binary]==3.3.11")
# PostgreSQL does not run as root.
USER = "postgres"


class Node:
    """One PostgreSQL with its Patroni."""

    def __init__(self, name, directory, logs, zookeeper):
        cleanup.callback(self.kill)
        self.log = logs / f"patroni-{name}.log"
        self.name, self.directory = name, directory / name
        self.port, self.api = free_port(), free_port()
        self.directory.mkdir()
        self.process = None
        users = {
            "superuser": {"username": "postgres", "password": "super"},
            "replication": {"username": "replicator", "password": "replica"},
        }
        config = {
            "scope": "test",
            "name": name,
            "restapi": {"listen": f"127.0.0.1:{self.api}", "connect_address": f"127.0.0.1:{self.api}"},
            "zookeeper": {"hosts": [zookeeper]},
            "bootstrap": {
                "dcs": {
                    "ttl": 40,
                    "loop_wait": 2,
                    "retry_timeout": 18,
                    "maximum_lag_on_failover": 1 << 20,
                    "postgresql": {"use_pg_rewind": True},
                },
                "initdb": ["data-checksums", {"encoding": "UTF8"}],
            },
            "postgresql": {
                "listen": f"127.0.0.1:{self.port}",
                "connect_address": f"127.0.0.1:{self.port}",
                "data_dir": str(self.directory / "data"),
                "pgpass": str(self.directory / "pgpass"),
                "bin_dir": sorted(glob.glob("/usr/lib/postgresql/*/bin"))[-1],
                "parameters": {"unix_socket_directories": str(self.directory), "fsync": False},
                "pg_hba": ["host all all 127.0.0.1/32 md5", "host replication replicator 127.0.0.1/32 md5"],
                "authentication": users,
            },
        }
        # YAML contains JSON.
        (self.directory / "patroni.yml").write_text(json.dumps(config))
        subprocess.run(["chown", "-R", USER, self.directory], check=True)

    def start(self):
        patroni = self.directory.parent / "venv/bin/patroni"
        user = pwd.getpwnam(USER)
        with open(self.log, "a", encoding="utf-8") as log:
            self.process = subprocess.Popen(
                [patroni, self.directory / "patroni.yml"],
                stdout=log,
                stderr=log,
                start_new_session=True,
                cwd=self.directory,
                user=user.pw_uid,
                group=user.pw_gid,
                extra_groups=[],
                env={**os.environ, "HOME": str(self.directory)},
            )

    def kill(self):
        """Patroni first, then what it would keep alive."""
        if self.process is None:
            return
        self.process.kill()
        self.process.wait()
        self.process = None
        try:
            postmaster = int((self.directory / "data/postmaster.pid").read_text().split()[0])
            os.kill(postmaster, signal.SIGQUIT)
            eventually("PostgreSQL ends", lambda: not os.path.exists(f"/proc/{postmaster}"))
        except FileNotFoundError, ProcessLookupError:
            pass

    def ask(self, path):
        try:
            with urllib.request.urlopen(f"http://127.0.0.1:{self.api}/{path}", timeout=5) as answer:
                return json.load(answer)
        except urllib.error.URLError, OSError:
            return None

    def is_primary(self):
        return self.process is not None and self.ask("primary") is not None

    def is_replica(self):
        return self.process is not None and self.ask("replica") is not None

    def sql(self, statement):
        address = f"host=127.0.0.1 port={self.port} user=postgres password=super dbname=postgres"
        with psycopg.connect(address, connect_timeout=10, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    def numbers(self):
        try:
            return [row[0] for row in self.sql("SELECT n FROM numbers ORDER BY n")]
        except psycopg.Error:
            return None


def the_primary(nodes):
    primaries = [node for node in nodes if node.is_primary()]
    return primaries[0] if len(primaries) == 1 else None


@pytest.mark.long(name="clients")
def test_patroni(server, restart, tmp_path):
    need("/usr/lib/postgresql", "postgresql")
    # PostgreSQL's user cannot read pytest's directories, or a Python below root's home.
    directory = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
    directory.chmod(0o755)
    run("/usr/bin/python3", "-m", "venv", "--without-pip", directory / "venv")
    run(sys.executable, "-m", "pip", "--python", directory / "venv", "install", *PACKAGES)
    nodes = [Node(name, directory, tmp_path, server.address) for name in "ab"]
    for node in nodes:
        node.start()
    primary = eventually("there is a primary", lambda: the_primary(nodes))
    other = next(node for node in nodes if node is not primary)
    eventually("there is a replica", other.is_replica)
    primary.sql("CREATE TABLE numbers (n integer)")
    primary.sql("INSERT INTO numbers SELECT generate_series(1, 100)")
    eventually("the replica has the rows", lambda: other.numbers() == list(range(1, 101)))

    timeline = primary.ask("patroni")["timeline"]
    run(restart)
    # Longer than Patroni waits: a leader that could not renew would have stepped down by now.
    end = time.monotonic() + 45
    while time.monotonic() < end:
        primary.sql("INSERT INTO numbers SELECT max(n) + 1 FROM numbers")
        time.sleep(0.5)
    assert the_primary(nodes) is primary and primary.ask("patroni")["timeline"] == timeline
    written = primary.numbers()
    eventually("the replica has these rows too", lambda: other.numbers() == written)

    primary.kill()
    eventually("the replica is promoted", lambda: the_primary(nodes) is other)
    # Patroni reports a primary as soon as it has the lock.
    eventually("PostgreSQL accepts writes", lambda: other.sql("SELECT pg_is_in_recovery()") == [(False,)])
    assert other.numbers() == written
    other.sql("INSERT INTO numbers SELECT max(n) + 1 FROM numbers")
    primary.start()
    eventually("the killed one comes back as a replica", primary.is_replica)
    eventually("it has all rows", lambda: primary.numbers() == [*written, written[-1] + 1])
