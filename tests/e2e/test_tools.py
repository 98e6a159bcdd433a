"""What the tools print: in the manual, and in a terminal of 80 columns. Run it with `-s` to look at it."""

import contextlib
import os
import pty
import re
import socket
import subprocess
import termios

import pytest

from e2e import pages
from framework.kubernetes import PODS
from framework.process import attempt, eventually, run
from framework.programs import need

COLOUR = re.compile(r"\x1b\[[\d;]*m")
GREEN_OK = "\x1b[32mok\x1b[0m"


def on_terminal(*command, until=None, typed="", **variables):
    """What the command prints, up to its end or to the text `until`."""
    screen, device = pty.openpty()
    termios.tcsetwinsize(device, (24, 80))
    environment = {name: os.environ[name] for name in ("KUBECONFIG", "ZOOBRIDGE_CONFIG") if name in os.environ}
    output = b""
    with subprocess.Popen(
        command, stdin=device, stdout=device, stderr=device, env={**environment, "TERM": "xterm", **variables}
    ) as process:
        os.close(device)
        os.write(screen, typed.encode())
        # Reading fails once the process has closed the terminal.
        with contextlib.suppress(OSError):
            while not (until and until.encode() in output):
                output += os.read(screen, 4096)
        process.kill()
    os.close(screen)
    return output.decode().replace("\r\n", "\n")


def test_output_fits_and_verdicts_have_colours(demo, processes, zoobridge, monkeypatch):
    processes.wait("demo", "the story ends", lambda: "shipping stays halfway" in processes.log("demo"))
    monkeypatch.setenv("ZOOBRIDGE_CONFIG", demo.config)
    service = eventually("a Service has znodes", lambda: re.search(r"(\S+) +znode", run(zoobridge, "plan")))[1]
    commands = ["--help", "explain -h", "doctor --help", "server tool -h", "status", "doctor", "verify", "diff", "plan", "confirm"]
    commands += ["zk ls /", "zk tree /dubbo", "zk stat /dubbo", "take-over", "config check /etc/os-release", "config log none"]
    commands += ["dashboard -o human", "explain com.acme.BillingService"]
    for command in [*commands, f"explain {service}", f"history {service} --last 1", "uninstall", "gc"]:
        # A slow machine shows progress, which is erased again.
        text = re.sub(r".*\x1b\[2K", "", COLOUR.sub("", on_terminal(zoobridge, *command.split())))
        print(f"$ zoobridge {command}\n{text}")
        assert text and not [line for line in text.splitlines() if len(line) > 80 and len(line.split()) > 1], command
    assert GREEN_OK in on_terminal(zoobridge, "doctor")
    assert not COLOUR.search(on_terminal(zoobridge, "doctor", NO_COLOR="1"))
    assert "\x1b" not in run(zoobridge, "explain", service)


def test_a_slow_tool_shows_progress(zoobridge, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as silent:
        config = tmp_path / "zoobridge.yaml"
        config.write_text(f"cluster: test\nzookeeper: {{connect: '127.0.0.1:{silent.getsockname()[1]}'}}\nrules: []")
        assert "working (" in on_terminal(zoobridge, "confirm", "--config", config, until="working (")


@pytest.mark.parametrize(
    ("shell", "setup"),
    [
        ("bash --norc", "source <(zoobridge completions bash)"),
        ("zsh -f", "autoload compinit; compinit -uD; source <(zoobridge completions zsh)"),
        ("fish -N", "zoobridge completions fish | source"),
    ],
    ids=["bash", "zsh", "fish"],
)
def test_a_shell_completes_services_and_options(api, zoobridge, tmp_path, shell, setup):
    need(shell.split()[0])
    api.service({"curator": "orders"}, ports=[{"name": "http", "port": 8080}])
    completed = {
        "explain default/o": "explain default/orders",
        "diff -n default o": "diff -n default orders",
        "history svc/o": "history svc/orders",
        "verify --anon": "verify --anonymous",
        "plan --config /etc/os-rel": "plan --config /etc/os-release",
        "zk ls /etc/os-rel": "zk ls /etc/os-rel",
    }
    # Ctrl-A moves to the start of the line.
    lines = [f"zoobridge {typed}\t >> ~/lines\x01echo " for typed in completed]
    typed = "\n".join([setup, *lines, "exit\n"])
    path = f"{zoobridge.parent}:{os.environ['PATH']}"
    screen = on_terminal("setsid", "-wc", *shell.split(), typed=typed, PATH=path, HOME=str(tmp_path))
    assert (tmp_path / "lines").read_text().splitlines() == [f"zoobridge {line}" for line in completed.values()], screen


def test_page_of_the_tools(page, api, server, processes, zoobridge, monkeypatch):
    config = processes.directory / "zoobridge.yaml"
    zookeeper = f"{{connect: '{server.address}', sessionTimeout: 20s}}"
    config.write_text(f"cluster: test\nzookeeper: {zookeeper}\nrules: [{{formats: [curator], names: ['*']}}]")
    monkeypatch.setenv("ZOOBRIDGE_CONFIG", str(config))
    api.service({"curator": "orders"}, ports=[{"name": "http", "port": 8080}])
    api.ready(PODS[:2])
    processes.start("bridge", zoobridge, "run")
    eventually("all is written", lambda: attempt(zoobridge, "diff").returncode == 0)
    page(pages.TOOLS).run()
