"""The names on which scripts, graphs and files of values rely, as lines of text.

tests/releases/record.py records those of a release, and tests/e2e/test_public_names.py looks for them in the current code.
"""

import functools
import json
import operator
import os
import re
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

from framework.kubernetes import PODS, StandInApi
from framework.network import free_port, listens
from framework.process import TIMEOUT, Processes, attempt, eventually
from framework.zookeeper import connect

CHARTS = ["chart", "application"]
JSON_TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "number", float: "number"}
ROUTES = [
    "/overview.json",
    "/search.json?find=orders",
    "/search.json?find=a.Orders:1.0.0",
    "/details.json?kind=application&name=orders",
    "/details.json?kind=name&name=a.Orders:1.0.0",
    "/details.json?kind=name&name=a.Gone",
    "/details.json?kind=service&name=default/orders",
    f"/details.json?kind=address&name={PODS[0]}",
]
TOOLS = ["doctor", "dashboard", "explain a.Orders"]
# A host outside the cluster.
MACHINE = "10.0.0.1"


def metrics(text: str) -> list[str]:
    """Each with the names of its labels."""
    lines = re.findall(r"^(zoobridge_\w+)(?:{(.*)})? ", text, re.MULTILINE)
    return sorted({" ".join([name, *re.findall(r'(\w+)="', labels)]) for name, labels in lines})


def keys(value: Any, path: str = "") -> Iterator[str]:
    """The path of each key, such as `.a[].b`, alone and with its type. A null has no type."""
    if path:
        yield path
        if value is not None:
            yield f"{path} {JSON_TYPES[type(value)]}"
    if isinstance(value, dict):
        for key, member in value.items():
            yield from keys(member, f"{path}.{key}")
    elif isinstance(value, list):
        for item in value:
            yield from keys(item, f"{path}[]")


def schema_keys(schema: Any, root: Any, path: str = "") -> Iterator[str]:
    """Like `keys`, for what a JSON Schema allows. Each value of an enumeration has a line too."""
    if not isinstance(schema, dict):
        return
    if path:
        yield path
        types = schema.get("type", [])
        yield from (f"{path} {name}" for name in ([types] if isinstance(types, str) else types))
        constants = [schema["const"]] if "const" in schema else schema.get("enum", [])
        yield from (f"{path} = {json.dumps(constant)}" for constant in constants)
    parts = [(path, part) for word in ("allOf", "anyOf", "oneOf") for part in schema.get(word, [])]
    if "$ref" in schema:
        parts.append((path, functools.reduce(operator.getitem, schema["$ref"].split("/")[1:], root)))
    parts += [(f"{path}.{key}", part) for key, part in schema.get("properties", {}).items()]
    parts += [(f"{path}[]", schema.get("items")), (f"{path}.*", schema.get("additionalProperties"))]
    for its_path, part in parts:
        yield from schema_keys(part, root, its_path)


def of_chart(values: str, schema: str) -> set[str]:
    """The values of a chart, from the texts of its values.yaml and values.schema.json."""
    parsed = json.loads(schema)
    described = set(schema_keys(parsed, parsed))
    return described | {line for line in keys(yaml.safe_load(values)) if " " not in line}


def get(port: int, route: str) -> str:
    with urllib.request.urlopen(f"http://127.0.0.1:{port}{route}", timeout=TIMEOUT) as response:
        return str(response.read().decode())


class Installation:
    """A server, a bridge and a dashboard of one program, in a state that leaves few lists of their answers empty."""

    def __init__(self, program: Path, processes: Processes) -> None:
        self.program, self.processes, self.api = program, processes, StandInApi(processes)
        self.file = processes.directory / "zoobridge.yaml"
        self.environment = os.environ | {"KUBECONFIG": str(self.api.kubeconfig), "ZOOBRIDGE_CONFIG": str(self.file)}
        self.client_port, self.page_port, self.metrics_port = free_port(), free_port(), free_port()
        self.config = {
            "cluster": "recorded",
            "zookeeper": {"connect": f"127.0.0.1:{self.client_port}"},
            "http": {"address": "127.0.0.1:0", "statusPage": "none"},
            "rules": [{"formats": ["dubbo"], "names": ["a.*"], "shared": True}],
        }
        self.file.write_text(json.dumps(self.config))
        settings = [f"dataDir={processes.directory}/data", f"clientPort={self.client_port}", "clientPortAddress=127.0.0.1"]
        self.start("server", *(f"--set={setting}" for setting in [*settings, "admin.enableServer=false"]))
        processes.wait("server", "the server listens", lambda: listens(self.client_port))
        self.populate()
        self.start("run")
        eventually("the bridge has published, and reported its refusal", self.is_published)
        self.start("dashboard", f"--port={self.page_port}", f"--metrics-port={self.metrics_port}")
        processes.wait("dashboard", "the dashboard listens", lambda: "is at" in processes.log("dashboard"))
        eventually("the dashboard has read everything", self.is_shown)

    def start(self, command: str, *arguments: str) -> None:
        self.processes.start(command, self.program, command, *arguments, env=self.environment)

    def tool(self, *words: str, stdin: str = "") -> Any:
        done = attempt(self.program, *words, "--output=json", stdin=stdin, env=self.environment)
        assert done.returncode in (0, 3), f"{words}: {done.stdout}{done.stderr}"
        return json.loads(done.stdout)

    def populate(self) -> None:
        """`orders` has a published pod and a machine, a refused name, callers, and a callee without providers."""
        pod = f"api/v1/namespaces/default/pods/pod-{PODS[0]}"
        metadata = {"name": f"pod-{PODS[0]}", "labels": {"app": "orders"}}
        self.api.apply(pod, "v1", "Pod", metadata, spec={"containers": [{"name": "main"}]})
        status = {"podIPs": [{"ip": PODS[0]}], "conditions": [{"type": "Ready", "status": "True"}]}
        self.api.apply(f"{pod}/status", "v1", "Pod", {"name": metadata["name"]}, status=status)
        self.api.service({"dubbo": "a.Orders:1.0.0", "hostport": "b.orders", "port": "dubbo"})
        self.api.ready(PODS[:1])
        self.client = connect(f"127.0.0.1:{self.client_port}")
        for category, scheme, host, interface, application in [
            ("providers", "dubbo", f"{MACHINE}:20880", "a.Orders", "orders"),
            ("consumers", "consumer", MACHINE, "a.Orders", "web"),
            ("consumers", "consumer", PODS[0], "a.Orders", "orders"),
            ("consumers", "consumer", PODS[0], "a.Gone", "orders"),
        ]:
            url = f"{scheme}://{host}/{interface}?application={application}&owner=shop&timeout=3000&version=1.0.0"
            self.client.create(f"/dubbo/{interface}/{category}/{urllib.parse.quote_plus(url)}", ephemeral=True, makepath=True)

    def is_published(self) -> bool:
        events = self.api.request("GET", "api/v1/namespaces/default/events")["items"]
        is_refused = any(event["type"] == "Warning" for event in events)
        return is_refused and len(self.client.get_children("/dubbo/a.Orders/providers")) == 2

    def is_shown(self) -> bool:
        details = json.loads(get(self.page_port, "/details.json?kind=application&name=orders"))
        is_current = "zoobridge_dashboard_current 1" in get(self.metrics_port, "/metrics")
        return is_current and details["counts"]["published"] == 1 and all(details[key] for key in ("history", "warnings"))

    def json_keys(self) -> set[str]:
        """Each line begins with the route or the command. The checks of `doctor` have a line each."""
        answers = [(route.partition("?")[0], json.loads(get(self.page_port, route))) for route in ROUTES]
        answers += [(tool.split()[0], self.tool(*tool.split())) for tool in TOOLS]
        # One grants the refused name in place of the published one, and one selects another namespace.
        for rule in ({"formats": ["hostport"], "names": ["b.*"]}, {"formats": ["dubbo"], "namespaces": ["other"]}):
            values = {"config": self.config | {"rules": [rule]}}
            answers.append(("preview", self.tool("preview", "--values=-", stdin=json.dumps(values))))
        # The check of a server is named after its address.
        names = [check["check"] for check in dict(answers)["doctor"]["checks"] if str(self.client_port) not in check["check"]]
        checks = {f"doctor .checks[].check = {json.dumps(name)}" for name in names}
        # With several ensembles, a check names its own.
        second = {"name": "second", "zookeeper": {"connect": f"127.0.0.1:{self.client_port}/second"}}
        file = self.file.with_name("ensembles.yaml")
        file.write_text(json.dumps(self.config | {"ensembles": [second]}))
        answers.append(("doctor", self.tool("doctor", f"--config={file}")))
        return checks | {f"{source} {line}" for source, answer in answers for line in keys(answer)}

    def dashboard_metrics(self) -> set[str]:
        """Each with the names of its labels, and with each value of the label `location`."""
        text = get(self.metrics_port, "/metrics")
        locations = re.findall(r'^(zoobridge_\w+){.*(location="\w+")', text, re.MULTILINE)
        return {*metrics(text), *map(" ".join, locations)}


def of_program(program: Path, processes: Processes) -> dict[str, set[str]]:
    """The names in the answers of a program, by the file that records them."""
    installation = Installation(program, processes)
    return {"json-keys.txt": installation.json_keys(), "dashboard-metrics.txt": installation.dashboard_metrics()}
