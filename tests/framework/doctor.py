"""What `zoobridge doctor` finds."""

import json
from pathlib import Path

from framework.kubernetes import StandInApi
from framework.membership import Members
from framework.process import attempt, eventually
from framework.programs import zoobridge


def findings(config: Path) -> str:
    """The warnings and problems, as `CHECK: VERDICT: FOUND: REMEDY`."""
    checks = json.loads(attempt(zoobridge(), "doctor", "--config", config, "--output", "json").stdout)["checks"]
    return "\n".join(": ".join(check.values()) for check in checks if check["verdict"] in ("warning", "problem"))


def names(config: Path, *parts: str) -> None:
    """Waits until the findings contain all parts."""

    def is_named() -> bool:
        print(repr(found := findings(config)))
        return all(part in found for part in parts)

    eventually(f"doctor says {parts}", is_named)


def config_for(members: Members) -> Path:
    """The configuration of a bridge that connects to all members."""
    config = members.processes.directory / "doctor.yaml"
    servers = ",".join(server.address for server in members.servers.values())
    config.write_text(f"cluster: test\nzookeeper: {{connect: '{servers}'}}\nrules: []")
    return config


def config_for_pod(api: StandInApi, members: Members, state: object, metrics_port: int = 7000) -> Path:
    """The configuration of a bridge whose Service has member 1 as an unready pod. `state` is that of its container."""
    pod = "api/v1/namespaces/default/pods/zk-1"
    probe = {"httpGet": {"path": "/ready", "port": "metrics"}}
    ports = [{"name": "metrics", "containerPort": metrics_port}]
    container = {"name": "server", "image": "zoobridge"}
    api.apply(pod, "v1", "Pod", {"name": "zk-1"}, spec={"containers": [{**container, "ports": ports, "readinessProbe": probe}]})
    statuses = [{**container, "imageID": "", "restartCount": 0, "ready": False, "state": state}]
    reported = api.request("GET", pod) | {"status": {"podIP": "127.0.0.1", "containerStatuses": statuses}}
    api.request("PUT", f"{pod}/status", json.dumps(reported).encode())
    metadata = {"name": "zk", "labels": {"kubernetes.io/service-name": "localhost"}}
    endpoint = {"addresses": ["10.244.0.1"], "conditions": {"serving": False}, "targetRef": {"name": "zk-1"}}
    path = "apis/discovery.k8s.io/v1/namespaces/default/endpointslices/zk"
    api.apply(path, "discovery.k8s.io/v1", "EndpointSlice", metadata, addressType="IPv4", endpoints=[endpoint])
    config = config_for(members)
    config.write_text(config.read_text().replace("127.0.0.1", "localhost"))
    return config
