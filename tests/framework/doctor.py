"""What `zoobridge doctor` finds."""

import json
from pathlib import Path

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
