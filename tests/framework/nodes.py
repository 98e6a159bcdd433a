"""A cluster with real nodes, as controlplane/README.md describes it."""

import json
import os
import shutil
import signal
import tempfile
from pathlib import Path

from framework.images import Image
from framework.kubernetes import items, kubectl
from framework.network import Network, ip
from framework.process import TIMEOUT, Processes, cleanup, eventually, run
from framework.programs import TESTS, build, kubernetes_program, need

FILES = TESTS / "framework/node"
# The address of the test and the control plane.
GATEWAY = "10.244.0.1"
PACKAGES = {
    "containerd": "containerd",
    "/usr/lib/cni/ptp": "containernetworking-plugins",
    "iptables": "iptables",
    "nft": "nftables",
    "conntrack": "conntrack",
}


class Node:
    """A machine whose /var/lib and /var/log outlast a power cut."""

    def __init__(self, cluster: Nodes, number: int) -> None:
        self.cluster = cluster
        self.processes = cluster.processes
        self.name = f"node-{number}"
        self.address = f"10.244.0.1{number}"
        self.mac = f"02:00:00:00:01:0{number}"
        self.pod_cidr = f"10.244.{number}.0/24"
        self.directory = self.processes.directory / self.name
        self.cgroup = cluster.cgroup / self.name
        (self.directory / "lib").mkdir(parents=True)

    def routes(self, device: str) -> list[str]:
        """How other machines reach it. Without ARP, they get no error while it is off, as in a cloud's network."""
        return [
            f"neighbour add {self.address} lladdr {self.mac} dev {device} nud permanent",
            f"route add {self.pod_cidr} via {self.address}",
        ]

    def power_on(self) -> None:
        ip(f"netns add {self.name}")
        ip(f"link add {self.name} master lan up type veth peer name eth0 address {self.mac} netns {self.name}")
        commands = ["link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0"]
        commands += [f"route add default via {GATEWAY}", f"route add blackhole {self.pod_cidr}"]
        commands += [route for other in self.cluster.all if other is not self for route in other.routes("eth0")]
        ip(*(f"-n {self.name} {command}" for command in commands))
        self.cgroup.mkdir()
        self.processes.start(
            self.name,
            *("sh", "-ec", 'echo 0 > "$0"; exec "$@"', self.cgroup / "cgroup.procs"),
            # The node also ends if pytest is killed.
            *("setpriv", "--pdeathsig=KILL", "nsenter", f"--net=/run/netns/{self.name}"),
            *("unshare", "--mount-proc", "--pid", "--uts", "--ipc", "--cgroup", "--kill-child"),
            *(FILES / "init", self.name, self.address, self.pod_cidr),
            cwd=self.directory,
            env={"PATH": f"{Path(kubernetes_program('kubelet')).parent}:{os.environ['PATH']}"},
        )

    def power_off(self) -> None:
        """The link is removed first, so that no peer sees a connection close."""
        ip(f"link delete {self.name}", f"netns delete {self.name}")
        self.processes.end(self.name, signal.SIGKILL)
        eventually(f"{self.name} has no processes", lambda: "populated 0" in (self.cgroup / "cgroup.events").read_text())
        for directory, _, _ in os.walk(self.cgroup, topdown=False):
            os.rmdir(directory)

    def remove(self) -> None:
        if self.name in self.processes.running:
            self.power_off()
        shutil.rmtree(self.directory / "lib/containerd", ignore_errors=True)

    def is_ready(self) -> bool:
        found = items("nodes", selector=f"kubernetes.io/hostname={self.name}")
        conditions = [condition for node in found for condition in node["status"].get("conditions", [])]
        return any((condition["type"], condition["status"]) == ("Ready", "True") for condition in conditions)

    def load(self, image: Image) -> None:
        socket = f"/proc/{self.processes.running[self.name].pid}/root/run/containerd/containerd.sock"
        run("ctr", "--address", socket, "--namespace=k8s.io", "images", "import", "--base-name", image.repository, image.archive)

    def create_volume(self) -> None:
        path = Path(tempfile.mkdtemp(prefix="volume-", dir=self.directory / "lib"))
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [self.name]}]}
        spec = {
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": "local",
            "local": {"path": f"/var/lib/{path.name}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
        }
        volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"generateName": f"{self.name}-"}, "spec": spec}
        kubectl("create", "--validate=false", "-f", "-", stdin=json.dumps(volume))


class Nodes:
    """Nodes without zone labels, not yet started."""

    def __init__(self, network: Network, processes: Processes, count: int = 3) -> None:
        self.network = network
        self.processes = processes
        self.kubeconfig = processes.directory / "cluster/admin.kubeconfig"
        self.images = processes.directory / "images"
        hierarchy = run("findmnt", "--noheadings", "--first-only", "--types=cgroup2", "--output=TARGET").strip()
        self.cgroup = Path(tempfile.mkdtemp(prefix="zoobridge-", dir=hierarchy))
        cleanup.callback(self.cgroup.rmdir)
        self.all = [Node(self, number) for number in range(1, count + 1)]

    def __getitem__(self, name: str) -> Node:
        return next(node for node in self.all if node.name == name)

    def start(self, proxy_config: Path = FILES / "kube-proxy.yaml") -> Nodes:
        """`proxy_config` is for the kube-proxy of the test, not for those of the nodes."""
        coredns = install_coredns()
        for command, package in PACKAGES.items():
            need(command, package)
        start_control_plane(self.kubeconfig.parent)
        for node in self.all:
            ip(*node.routes("lan"))
            (node.directory / "kubeconfig").write_text(self.kubeconfig.read_text().replace("127.0.0.1", GATEWAY))
            cleanup.callback(node.remove)
            node.power_on()
        for node in self.all:
            node.create_volume()
            self.processes.wait(node.name, f"{node.name} is ready", node.is_ready)
        self.route_cluster_ips(proxy_config)
        self.load(Image(self.images, "pause").of_program("/bin/sleep", "infinity"))
        self.load(Image(self.images, "coredns").of_program(coredns))
        kubectl("create", "--validate=false", "-f", FILES / "addons.yaml", namespace="kube-system")
        if len(self.all) == 1:
            kubectl("scale", "deployment/coredns", "--replicas=1", namespace="kube-system")
        kubectl("rollout", "status", "deployment/coredns", f"--timeout={TIMEOUT}s", namespace="kube-system")
        return self

    def route_cluster_ips(self, proxy_config: Path) -> None:
        """Lets the test use Services like a pod on a node that never fails. Its kube-proxy needs the name of some Node."""
        node = self.all[0]
        ip("route add 10.96.0.0/16 dev lan")
        options = ("--config", proxy_config, "--hostname-override", node.name)
        self.processes.start("kube-proxy", kubernetes_program("kube-proxy"), *options, cwd=node.directory, start_new_session=True)

    def load(self, image: Image) -> str:
        """Moves the image to all nodes, and returns its name."""
        for node in self.all:
            node.load(image)
        shutil.rmtree(image.directory)
        return image.name

    def load_zoobridge(self, program: Path | str, tag: str = "test") -> str:
        return self.load(Image(self.images, "zoobridge", tag).of_zoobridge(program))


def start_control_plane(directory: Path) -> None:
    """Starts it with a scheduler and without nodes. Call this only in a private network."""
    assert Path(kubernetes_program("kube-scheduler")).exists(), "the scheduler comes from conda-forge: install micromamba"
    ip("link add lan up address 02:00:00:00:01:00 type bridge", f"address add {GATEWAY}/24 dev lan")
    run(TESTS / "controlplane/run", "up", directory, "--real-nodes")


def install_coredns() -> str:
    assert shutil.which("micromamba"), "CoreDNS and the kubelet come from conda-forge: install micromamba"
    install = ("micromamba", "create", "-yq", "-p", "./env", "-c", "conda-forge", "coredns=1.8.4")
    return f"{build(TESTS / 'framework/cached', 'coredns', FILES / 'addons.yaml', '--', *install)}/env/bin/coredns"
