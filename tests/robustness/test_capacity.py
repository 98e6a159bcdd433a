"""Four rows of the table of failures at the stated capacity, beside providers that register themselves.

It asserts what stays published, the memory limits and the deadline of a removal, and prints the times.
ZOOBRIDGE_APPLICATIONS sets another size.
"""

import contextlib
import functools
import itertools
import os
import re
import signal
import time

import pytest
import yaml
from kazoo.client import KazooState
from kazoo.exceptions import NodeExistsError

from framework.large_installation import (
    FROM_CLUSTER,
    INTERFACES,
    KEEPER_SECONDS,
    LONG_TIMEOUT,
    PODS,
    SESSION_SECONDS,
    LargeInstallation,
    directory,
    staged_path,
)
from framework.process import cleanup, eventually, run
from framework.programs import ROOT, need
from framework.zookeeper import connect

APPLICATIONS = int(os.environ.get("ZOOBRIDGE_APPLICATIONS", "300"))
CONTROL = "/dubbo/com.acme.Control/providers"
CUT_SECONDS = 30
REMOVAL_SECONDS = 2


def memory_limits():
    values = yaml.safe_load((ROOT / "deploy/chart/values.yaml").read_text())
    limits = {
        "replica": values["resources"]["limits"]["memory"],
        "server": values["server"]["resources"]["limits"]["memory"],
        "keeper": re.search(r'"limits" \(dict "memory" "(\w+)"', (ROOT / "deploy/chart/templates/keeper.yaml").read_text())[1],
    }
    return {kind: int(limit[:-2]) << {"Mi": 20, "Gi": 30}[limit[-2:]] for kind, limit in limits.items()}


def print_peaks(site, limits):
    for name, peak in site.peak_bytes.items():
        print(f"{name}: {peak >> 20} of {limits[name.split('-')[0]] >> 20} MiB")


class Provider:
    """A pod with the session timeout that Apache grants to Curator. After an expiry it registers again."""

    def __init__(self, site, paths):
        self.paths = paths
        self.client = connect(site.from_cluster, timeout=SESSION_SECONDS)
        self.client.add_listener(self.listen)
        self.register()
        # Spreads the pings, on which it depends which sessions outlive a cut.
        time.sleep(SESSION_SECONDS / 3 / PODS)

    def listen(self, state):
        if state == KazooState.CONNECTED:
            self.client.handler.spawn(self.register)

    def register(self):
        for path in self.paths:
            with contextlib.suppress(NodeExistsError):
                self.client.retry(self.client.create, path, ephemeral=True, makepath=True)


class Control:
    """An application that registers itself. The first moved application gets the same kind of sessions."""

    def __init__(self, site):
        self.providers = [Provider(site, [f"{CONTROL}/{pod}"]) for pod in range(PODS)]
        self.sessions = set()
        self.count_survivors()
        for interface in range(INTERFACES):
            site.client.delete(f"/staging{directory(0, interface)}", recursive=True)
        for pod in range(PODS):
            Provider(site, [staged_path(0, interface, pod) for interface in range(INTERFACES)])

    def count_survivors(self):
        """How many have stayed registered since the last call."""
        before = self.sessions
        self.sessions = {
            eventually("it is connected", lambda one=one: one.client.client_id, LONG_TIMEOUT) for one in self.providers
        }
        return len(before & self.sessions)


def child_changes(site):
    """The creations and deletions so far, in all published directories."""
    site.client.retry(site.client.sync, "/")
    paths = [directory(application, interface) for application in site.endpoints for interface in range(INTERFACES)]
    return sum(read.get().cversion for read in [site.client.exists_async(path) for path in paths])


@contextlib.contextmanager
def timed(what):
    began = time.monotonic()
    yield
    print(f"{what}: {time.monotonic() - began:.1f} s", flush=True)


@contextlib.contextmanager
def loses_nothing(site, control, failure):
    """Removes a pod right after the failure. Nothing else may change."""
    site.until_ready()
    before = child_changes(site)
    yield
    application = max(reversed(site.endpoints), key=lambda application: len(site.endpoints[application]))
    with timed(f"{failure}, until a pod is removed"):
        site.remove_pod(application)
        eventually("it is removed", lambda: all(site.is_published(application, one) for one in range(INTERFACES)), LONG_TIMEOUT)
    site.until_ready()
    site.until_published()
    print(f"{failure}: {control.count_survivors()} of {PODS} self-registered providers stayed", flush=True)
    assert child_changes(site) == before + INTERFACES, failure


def outage_beyond_the_hold(site, control):
    site.until_ready()
    before = child_changes(site)
    leader = site.ensemble.leader()
    with timed("all replicas down, until their pods have disappeared"):
        site.stop("replica-1")
        site.stop("replica-2")
        eventually("the hold has ended", lambda: "the hold has ended" in site.processes.log("keeper-1"), LONG_TIMEOUT)
        assert child_changes(site) == before
        eventually(
            "the sessions have expired", lambda: not site.client.exists("/zoobridge/large/sessions").numChildren, LONG_TIMEOUT
        )
    assert not any(site.client.exists(directory(application)).numChildren for application in site.endpoints)
    assert control.count_survivors() == PODS and site.ensemble.leader() is leader
    with timed("restart, until all are published again"):
        site.start("replica-1")
        site.start("replica-2")
        site.until_published()


@pytest.mark.long(name="capacity")
@pytest.mark.timeout(3600)
def test_failures_at_the_stated_capacity(network, processes):
    need("nft", "nftables")
    site = LargeInstallation(processes, APPLICATIONS)
    limits = memory_limits()
    cleanup.callback(print_peaks, site, limits)
    control = Control(site)
    with timed("start, until all are published"):
        for name in ("replica-1", "replica-2", "keeper-1", "keeper-2"):
            site.start(name)
        site.until_published()
    leader = site.leader()
    print(f"{site.metric(leader, 'sessions'):.0f} sessions", flush=True)

    with loses_nothing(site, control, "crash of the leader"):
        site.stop(leader)
    assert site.leader() != leader
    site.start(leader)

    with loses_nothing(site, control, "restart within the keeper's hold"):
        for name in ("replica-1", "replica-2"):
            site.stop(name)
        remaining = functools.partial(site.metric, "keeper-1", "keeper_remaining_seconds")
        eventually("a session timeout has passed", lambda: 0 < remaining() < KEEPER_SECONDS - SESSION_SECONDS)
        for name in ("replica-1", "replica-2"):
            site.start(name)

    with loses_nothing(site, control, "end of a network cut"):
        rules = f"ip daddr {FROM_CLUSTER} drop; ip saddr {FROM_CLUSTER} drop;"
        run("nft", "-f", "-", stdin=f"table ip cut {{ chain input {{ type filter hook input priority 0; {rules} }}; }}\n")
        time.sleep(CUT_SECONDS)
        is_cut = not site.client.exists("/zoobridge/large/fence/leader")
        run("nft", "delete table ip cut")
        assert is_cut

    with loses_nothing(site, control, "crash of ZooKeeper's leader"):
        member = site.ensemble.leader()
        member.stop(signal.SIGKILL)
    with timed("the member's restart"):
        site.ensemble.start(member)

    outage_beyond_the_hold(site, control)
    site.until_ready()
    assert all(peak < limits[name.split("-")[0]] for name, peak in site.peak_bytes.items())


@pytest.mark.long(name="capacity")
@pytest.mark.load_sensitive
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("max_connections", [360, 10])
def test_removals_at_the_stated_capacity(network, processes, max_connections):
    """With a `maxClientCnxns` that is far too low, the leader keeps to its memory limit, and removes pods as promptly."""
    site = LargeInstallation(processes, APPLICATIONS, max_connections=max_connections)
    limits = memory_limits()
    cleanup.callback(print_peaks, site, limits)
    site.start("replica-1")
    if max_connections == 10:
        refused = functools.partial(site.metric, "replica-1", "refused_services")
        eventually("most Services are refused", lambda: refused() > APPLICATIONS * 0.75, LONG_TIMEOUT)
        eventually("it has retried", lambda: processes.log("replica-1").count("cannot open another session") > 3, LONG_TIMEOUT)
    else:
        site.until_published()
        site.until_ready()

    def is_published(application):
        return all(site.is_published(application, interface) for interface in range(INTERFACES))

    seconds = []
    for application in list(itertools.islice(filter(is_published, site.endpoints), 2)):
        for _ in range(PODS - 1):
            began = time.monotonic()
            site.remove_pod(application)
            eventually("it is removed", functools.partial(is_published, application), LONG_TIMEOUT)
            seconds.append(time.monotonic() - began)
            # Spreads the removals over the attempts to open a session, and over the longest backoff of refused Services.
            time.sleep(5.3)
    print(f"maxClientCnxns={max_connections}: the longest of {len(seconds)} removals took {max(seconds):.2f} s", flush=True)
    assert max(seconds) < REMOVAL_SECONDS
    assert site.peak_bytes["replica-1"] < limits["replica"]
