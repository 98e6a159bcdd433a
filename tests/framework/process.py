"""Child processes, waits, and cleanup at the end of a test."""

import contextlib
import signal
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

# Deadlines only end a test that has already failed, so they allow for a machine that is overloaded.
TIMEOUT = 120
# Its callbacks run after each test, in reverse order.
cleanup = contextlib.ExitStack()


def eventually[T](what: str, condition: Callable[[], T | None], seconds: float = TIMEOUT) -> T:
    """Waits until the condition returns a true value, and returns that."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {seconds} s: {what}")
        time.sleep(0.1)
    return result


def attempt(*command: object, stdin: str | None = None, **options: Any) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail."""
    return subprocess.run([str(word) for word in command], input=stdin, capture_output=True, text=True, **options)


def run(*command: object, **options: Any) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = attempt(*command, **options)
    if done.returncode != 0:
        raise AssertionError(f"{' '.join(done.args)}: exit code {done.returncode}\n{done.stdout}{done.stderr}")
    return done.stdout


class Processes:
    """Background processes by name. Each appends to NAME.log, and is killed at the end of the test."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.running: dict[str, subprocess.Popen[str]] = {}
        cleanup.callback(self.kill_all)

    def start(self, name: str, *command: object, **options: Any) -> subprocess.Popen[str]:
        with open(self.directory / f"{name}.log", "a") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, **options}
            process = self.running[name] = subprocess.Popen([str(word) for word in command], text=True, **options)
        return process

    def end(self, name: str, how: int = signal.SIGTERM) -> int:
        """Sends the signal, and returns the exit code."""
        process = self.running[name]
        process.send_signal(how)
        code = process.wait(TIMEOUT)
        del self.running[name]
        return code

    def log(self, name: str) -> str:
        return (self.directory / f"{name}.log").read_text(errors="replace")

    def wait[T](self, name: str, what: str, condition: Callable[[], T | None]) -> T:
        """Like `eventually`, but fails as soon as the process exits."""

        def check() -> T | None:
            code, result = self.running[name].poll(), condition()
            assert result or code is None, f"{name} exited with {code} before: {what}"
            return result

        return eventually(what, check)

    def kill_all(self) -> None:
        for process in list(self.running.values()):
            process.kill()
            process.wait()
