"""Runs the code blocks of a documentation page as they are printed.

Each page has its own working directory, in which this repository is `zoobridge`. The words after a block's language,
which are not rendered, say what to do with it:

    sh                  runs, and must succeed
    sh exit CODE        runs, and must exit with this code
    sh retry            only reads, and is repeated until it succeeds and prints what the page shows; `sh retry exit CODE` too
    sh background       keeps running until the end of the page
    sh stop             first stops the last background command, as the reader does with Ctrl-C
    sh on HOST…         runs on each of these machines, which are network namespaces
    yaml NAME           is written to this file
    yaml + NAME         is appended to this file; in values.yaml, maps are merged and lists are extended
    yaml + values.yaml apply
                        is also applied, with the command of the page on changes
    text output         must be an excerpt of what the last `sh` block has printed; see excerpt.py
    … skip: REASON      is skipped, as are other `text`, `console` and `mermaid`
"""

import os
import re
import signal
import subprocess
import time
from pathlib import Path
from typing import Any

import yaml

from framework.excerpt import missing_line
from framework.network import Network, ip
from framework.process import TIMEOUT, Processes
from framework.programs import ROOT, TESTS, apache_classpath, kubernetes_program, zoobridge

BLOCK = re.compile(r"^```(\w+) ?([^\n]*)\n(.*?)^```$", re.MULTILINE | re.DOTALL)
COMMAND = re.compile(r"(?P<retry>retry)? ?(exit (?P<code>\d+))?")
# A background command has started when it has logged this, and then nothing for a while.
STARTED = {"zoobridge run": "sessions attached", "zoobridge server": "serving"}
QUIET_SECONDS = 2
# Unless a test has a registry, a local package stands for this chart.
PUBLISHED_CHART = "oci://registry.example/charts/zoobridge --version 0.8.0"
APPLY_VALUES = f"helm upgrade zoobridge {PUBLISHED_CHART} \\\n  --namespace zoobridge --values values.yaml --atomic\n"


def merged(old: Any, new: Any) -> Any:
    if isinstance(old, dict) and isinstance(new, dict):
        return old | {key: merged(old.get(key), value) for key, value in new.items()}
    return old + new if isinstance(old, list) else new


class Page:
    def __init__(self, path: str, processes: Processes, network: Network) -> None:
        self.path, self.processes, self.network = ROOT / path, processes, network
        self.directory, self.programs = processes.directory / "page", processes.directory / "bin"
        self.directory.mkdir()
        self.programs.mkdir()
        (self.directory / "zoobridge").symlink_to(ROOT)
        (self.programs / "zoobridge").symlink_to(zoobridge())
        if "zkServer.sh" in self.path.read_text():
            apache_classpath()
            (self.programs / "zkServer.sh").symlink_to(TESTS / "framework/apache/zkServer.sh")
        for name in ("kubectl", "helm"):
            (self.programs / name).symlink_to(kubernetes_program(name))
        self.environment = {**os.environ, "PATH": f"{self.programs}:{os.environ['PATH']}"}
        package = f"{ROOT}/deploy/package-chart registry.example/zoobridge:0.8.0 {processes.directory}"
        # Applied to each script.
        self.replacements = {PUBLISHED_CHART: f'"$({package})"'}
        self.background: list[str] = []
        # What the last `sh` block has printed, and its script and exit code if it may be repeated.
        self.output = ""
        self.repeatable: tuple[str, int] | None = None

    def open(self, path: str) -> Page:
        """Continues on another page, with the same files."""
        self.path = ROOT / path
        return self

    def blocks(self, heading: str = "") -> list[tuple[str, str, str]]:
        """Language, directive and text of all blocks, or of those in the section with this second-level heading."""
        text = self.path.read_text()
        if heading:
            text = text.split(f"\n## {heading}\n", 1)[1].split("\n## ")[0]
        blocks = BLOCK.findall(text)
        assert blocks, f"{self.path.name} has no code block"
        return blocks

    def run(self, heading: str = "") -> None:
        """Runs the blocks, and stops their background commands, which must still be running."""
        self.run_blocks(heading)
        while self.background:
            self.stop_last()

    def stop_last(self) -> None:
        name = self.background.pop()
        process = self.processes.running[name]
        assert process.poll() is None, f"{name} exited by itself"
        os.killpg(process.pid, signal.SIGTERM)
        process.wait(TIMEOUT)

    def run_blocks(self, heading: str = "") -> None:
        for block in self.blocks(heading):
            self.run_block(*block)

    def run_block(self, language: str, directive: str, text: str) -> None:
        if (language, directive) == ("text", "output"):
            self.check_output(text)
            return
        if language in ("text", "console", "mermaid") or directive.startswith("skip: "):
            return
        self.repeatable = None
        print(f"--- {self.path.name}: {language} {directive}\n{text}", end="", flush=True)
        if language == "sh" and (command := COMMAND.fullmatch(directive)):
            code = int(command["code"] or 0)
            if command["retry"]:
                self.repeatable = (text, code)
                self.retry(text, code, excerpt="")
            else:
                self.shell(text, self.directory, code=code)
        elif language == "sh" and directive == "background":
            self.start(text)
        elif language == "sh" and directive == "stop":
            self.stop_last()
            self.shell(text, self.directory)
        elif language == "sh" and directive.startswith("on "):
            for machine in directive.split()[1:]:
                prefix = ("ip", "netns", "exec", machine, "unshare", "--uts")
                self.shell(f"hostname {machine}\n{text}", self.directory / machine, *prefix)
        elif (language, directive) == ("yaml", "+ values.yaml"):
            self.add_values(text)
        elif (language, directive) == ("yaml", "+ values.yaml apply"):
            self.add_values(text)
            self.shell(APPLY_VALUES, self.directory)
        elif language == "yaml" and directive:
            with open(self.directory / directive.removeprefix("+ "), "a" if directive.startswith("+ ") else "w") as file:
                file.write(text)
        else:
            raise AssertionError(f"{self.path.name}: unknown kind of block: {language} {directive}")

    def add_values(self, text: str) -> None:
        assert not text.startswith(" "), f"{self.path.name}: show the values from their top-level key"
        path = self.directory / "values.yaml"
        path.touch()
        values = merged(yaml.safe_load(path.read_text()), yaml.safe_load(text))
        path.write_text(yaml.safe_dump(values, default_flow_style=None, sort_keys=False))

    def check_output(self, excerpt: str) -> None:
        if self.repeatable and missing_line(excerpt, self.output):
            self.retry(*self.repeatable, excerpt)
        line = missing_line(excerpt, self.output)
        assert line is None, f"{self.path.name} shows\n{line}\nbut the commands printed\n{self.output}"

    def retry(self, script: str, code: int, excerpt: str) -> None:
        deadline = time.monotonic() + TIMEOUT
        while (actual := self.attempt(script, self.directory)) != code or missing_line(excerpt, self.output):
            if time.monotonic() > deadline:
                break
            time.sleep(1)
        print(self.output, end="", flush=True)
        assert actual == code, f"{self.path.name}: exit code {actual} instead of {code}:\n{script}"

    def shell(self, script: str, directory: Path, *prefix: str, code: int = 0) -> None:
        actual = self.attempt(script, directory, *prefix)
        print(self.output, end="", flush=True)
        assert actual == code, f"{self.path.name}: exit code {actual} instead of {code}:\n{script}"

    def attempt(self, script: str, directory: Path, *prefix: str) -> int:
        """Keeps the output in a file, because a process that the script leaves running would hold a pipe open."""
        for printed, actual in self.replacements.items():
            script = script.replace(printed, actual)
        directory.mkdir(exist_ok=True)
        path = self.processes.directory / "last-block.log"
        path.unlink(missing_ok=True)
        with path.open("w") as log:
            command = [*prefix, "bash", "-euo", "pipefail", "-c", script]
            done = subprocess.run(command, cwd=directory, env=self.environment, stdout=log, stderr=log)
        self.output = path.read_text(errors="replace")
        return done.returncode

    def start(self, script: str) -> None:
        name = f"background-{len(self.processes.running)}"
        self.processes.start(name, "bash", "-euc", script, cwd=self.directory, env=self.environment, start_new_session=True)
        self.background.append(name)
        expected = next((line for command, line in STARTED.items() if command in script), "\n")
        self.processes.wait(name, f"{name} logs {expected!r}", lambda: expected in self.processes.log(name))
        log = ""
        while log != (log := self.processes.log(name)):
            time.sleep(QUIET_SECONDS)
        self.output = log

    def create_machines(self) -> None:
        """Creates the machines that the page names, on one subnet."""
        names = {name for _, directive, _ in self.blocks() if directive.startswith("on ") for name in directive.split()[1:]}
        ip("link add machines up type bridge")
        for number, name in enumerate(sorted(names), 1):
            self.network.add_machine(name, f"10.0.0.{number}/24", "machines")
            self.network.add_host(name, f"10.0.0.{number}")
