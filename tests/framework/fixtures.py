"""The pytest plugin with the shared fixtures. All that a test starts is stopped at its end."""

import functools
import re
from collections.abc import Callable, Generator, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from framework import programs
from framework.kubernetes import StandInApi, items
from framework.network import Network
from framework.nodes import Nodes
from framework.pages import Page
from framework.process import Processes, cleanup, eventually, run
from framework.zookeeper import Ensemble, Server


@pytest.fixture(autouse=True)
def isolation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Keeps tests away from the user's cluster, and cleans up after them."""
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "no-cluster"))
    monkeypatch.setenv("KUBECACHEDIR", str(tmp_path / "kubectl-cache"))
    with cleanup:
        yield


@pytest.fixture
def zoobridge() -> Path:
    """The program under test."""
    return programs.zoobridge()


@pytest.fixture
def processes(tmp_path: Path) -> Processes:
    """Background processes. A failed test shows the end of their logs."""
    return Processes(tmp_path)


@pytest.fixture
def network(tmp_path: Path) -> Network:
    """A private network, in which all ports and addresses are free."""
    programs.need("ip", "iproute2")
    return Network(tmp_path)


@pytest.fixture
def server(request: pytest.FixtureRequest, processes: Processes) -> Server:
    """A running standalone server: ours, or with `indirect` parametrization "ours" or "apache"."""
    enter_network(request)
    return Server(processes, getattr(request, "param", "ours")).start()


@pytest.fixture
def ensemble(request: pytest.FixtureRequest, processes: Processes) -> Ensemble:
    """A running ensemble: three of ours, or with `indirect` parametrization a list of kinds."""
    enter_network(request)
    return Ensemble(processes, getattr(request, "param", ["ours"] * 3)).start()


@pytest.fixture
def api(request: pytest.FixtureRequest, processes: Processes, monkeypatch: pytest.MonkeyPatch) -> StandInApi:
    """The stand-in for the Kubernetes API. Sets KUBECONFIG."""
    enter_network(request)
    api = StandInApi(processes)
    monkeypatch.setenv("KUBECONFIG", str(api.kubeconfig))
    return api


@pytest.fixture
def cluster(network: Network, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The directory of a new control plane in the private network. Sets KUBECONFIG."""
    directory = tmp_path / "cluster"
    programs.kubernetes_program("kubectl")
    run(programs.TESTS / "controlplane/run", "up", directory)
    monkeypatch.setenv("KUBECONFIG", str(directory / "admin.kubeconfig"))
    # A node is registered before it has a status.
    eventually("all nodes are ready", lambda: all(node["status"].get("conditions") for node in items("nodes")))
    return directory


@pytest.fixture
def nodes(network: Network, processes: Processes, monkeypatch: pytest.MonkeyPatch) -> Nodes:
    """A new cluster with three real nodes and CoreDNS in the private network. Sets KUBECONFIG."""
    nodes = Nodes(network, processes)
    monkeypatch.setenv("KUBECONFIG", str(nodes.kubeconfig))
    return nodes.start()


@pytest.fixture
def page(processes: Processes, network: Network) -> Callable[[str], Page]:
    """Opens a documentation page by its path in the repository."""
    return functools.partial(Page, processes=processes, network=network)


@dataclass
class Demo:
    zookeeper: str
    metrics: str
    status_page: str
    config: str
    dashboard: str


@pytest.fixture
def demo(request: pytest.FixtureRequest, zoobridge: Path, processes: Processes, monkeypatch: pytest.MonkeyPatch) -> Demo:
    """`zoobridge demo` as the process "demo"; `indirect` parametrization gives it arguments. Sets KUBECONFIG."""
    enter_network(request)
    processes.start("demo", zoobridge, "demo", *getattr(request, "param", "").split(), env={"TMPDIR": str(processes.directory)})

    def printed(label: str) -> str:
        pattern = re.compile(rf"^{label} .*?([^\s=]+)\n", re.MULTILINE)
        return processes.wait("demo", f"the demo prints {label}", lambda: pattern.search(processes.log("demo")))[1]

    monkeypatch.setenv("KUBECONFIG", printed("Kubernetes"))
    return Demo(*map(printed, ("ZooKeeper", "Metrics", "Status page", "Tools", "Dashboard")))


def enter_network(request: pytest.FixtureRequest) -> None:
    """If the test has a private network, its servers must start in it, whatever the order of its arguments."""
    if "network" in request.fixturenames:
        request.getfixturevalue("network")


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.get_closest_marker("long"):
            item.add_marker(pytest.mark.timeout(4 * 3600))


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item: pytest.Function) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    report = yield
    if report.failed and isinstance(directory := (item.funcargs or {}).get("tmp_path"), Path):
        for log in sorted(path for pattern in ("*.log", "*/*.log", "page/log", "page/*/log") for path in directory.glob(pattern)):
            lines = [line[:300] for line in log.read_text(errors="replace").splitlines() if "Processing srvr" not in line]
            report.sections.append((f"end of {log}", "\n".join(lines[-5 if log.parent.name == "cluster" else -30 :])))
    return report
