"""Both servers get the zoo.cfg forms of the manual and of the official image. They open the same ports, or ours warns."""

import re

import pytest

from framework.certificates import issue
from framework.process import attempt, eventually, run
from framework.programs import ROOT, zoobridge
from framework.zookeeper import Server

ALONE = "server.1=127.0.0.1:2888:3888"
TLS = "secureClientPort=2281"


def three(client=""):
    return " ".join(f"server.{myid}=127.0.0.{myid}:2888:3888{client}" for myid in (1, 2, 3))


EQUAL = {
    "standalone": "clientPort=2182",
    "address": "clientPort=2182 clientPortAddress=127.0.0.1",
    "image": f"standaloneEnabled=true {ALONE};2181",
    "members": three(";2182"),
    "members-of-3.4": f"clientPort=2182 {three()}",
    "members-with-addresses": three(":participant;127.0.0.1:2182"),
    "all-addresses": f"quorumListenOnAllIPs=true {three(';2181')}",
    "only-tls": TLS,
    "both": f"clientPort=2181 {TLS}",
}
# The lines, the ports of only Apache and of only zoobridge, the warning, the row of differences.md, and the remedy.
DIFFERENT = {
    "tls": (f"{TLS} {three(';2181')}", {"*:2181"}, set(), "set clientPort=2181", "`secureClientPort`", "clientPort=2181"),
    "no-port": (three(), set(), {"*:2181"}, "would open none: set clientPort", "No client port", "clientPort=2181"),
    "one-member": (
        f"standaloneEnabled=false {ALONE};2181",
        {"127.0.0.1:3888"},
        set(),
        "set reconfigEnabled=true",
        "`standaloneEnabled=false`",
        "reconfigEnabled=true",
    ),
    "admin": (
        f"admin.enableServer=true {ALONE};2181",
        {"*:8080"},
        {"127.0.0.1:8080"},
        "set admin.serverAddress",
        "`admin.serverAddress`",
        "admin.serverAddress=0.0.0.0",
    ),
}
pytestmark = pytest.mark.long(name="differential")


def open_ports():
    """Without the quorum port, which Apache opens only while it leads."""
    addresses = (line.split()[3] for line in run("ss", "-Hltn").splitlines())
    plain = (re.sub(r"^\[::ffff:(.*)\]", r"\1", address) for address in addresses if not address.endswith(":2888"))
    return {re.sub(r"^(0\.0\.0\.0|\[::\])", "*", address) for address in plain}


def observe(processes, name, kind, lines):
    """The ports of a server that has started, and the warnings of `--check`."""
    server = Server(processes, kind, name=name, myid=1)
    common = [f"dataDir={server.data}", "tickTime=2000", "initLimit=5", "syncLimit=2"]
    has_admin = "admin.enableServer" in lines
    if not has_admin:
        common.append("admin.enableServer=false")
    if TLS in lines:
        common += [f"ssl.keyStore.location={issue(processes.directory, 'server')}", "ssl.clientAuth=none"]
        common.append("serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory")
    server.config.write_text("\n".join((*common, *lines.split(), "")))
    server.launch()
    # Each server logs this after it has bound its client ports. Apache's members then bind their election port.
    last = "checkIntervalMs|election bind port|is accepting connections now" if kind == "apache" else "serving clients"
    step = processes.wait(name, "it has started", lambda: re.search(last, server.log()))[0]
    for port in [":8080"] * has_admin + [":3888"] * (step not in ("checkIntervalMs", "serving clients")):
        eventually(f"{port} is open", lambda port=port: any(address.endswith(port) for address in open_ports()))
    ports = open_ports()
    server.stop()
    return ports, attempt(zoobridge(), "server", "--config", server.config, "--check").stderr


@pytest.mark.parametrize("form", EQUAL)
def test_the_same_ports_are_open(network, processes, form):
    ours, warnings = observe(processes, "ours", "ours", EQUAL[form])
    assert ours and ours == observe(processes, "apache", "apache", EQUAL[form])[0]
    assert not [row for row in DIFFERENT.values() if row[3] in warnings]


@pytest.mark.parametrize("form", DIFFERENT)
def test_a_difference_has_a_warning_a_row_and_a_remedy(network, processes, form):
    lines, only_apache, only_ours, warning, row, remedy = DIFFERENT[form]
    ours, warnings = observe(processes, "ours", "ours", lines)
    apache, _ = observe(processes, "apache", "apache", lines)
    assert (apache - ours, ours - apache) == (only_apache, only_ours)
    assert warning in warnings and warning in processes.log("ours")
    assert row in (ROOT / "docs/server/differences.md").read_text()
    ours, warnings = observe(processes, "ours-corrected", "ours", f"{lines} {remedy}")
    assert ours == observe(processes, "apache-corrected", "apache", f"{lines} {remedy}")[0] and warning not in warnings
