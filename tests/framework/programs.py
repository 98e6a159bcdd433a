"""The programs under test, and third-party programs, which are installed or built on first use."""

import functools
import os
from pathlib import Path

from framework.network import host_network
from framework.process import run

ROOT = Path(__file__).resolve().parents[2]
TESTS = ROOT / "tests"
JAVA = (
    "java",
    # Without the optimizing compiler and the parallel collector, a JVM starts in a fraction of the CPU time.
    *("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto", "-XX:-UsePerfData"),
    # Netty and others use these. The JVM's warnings would be mixed into the output that tests read.
    *("--sun-misc-unsafe-memory-access=allow", "--enable-native-access=ALL-UNNAMED"),
    # On Java 25, Dubbo 3.3.6 otherwise fails to verify the classes for JSON libraries that are not there.
    *("-XX:+UnlockDiagnosticVMOptions", "-XX:-BytecodeVerificationRemote"),
)
# Raises the priority of a process that measures, or whose deadlines matter.
HIGH_PRIORITY = ("nice", "-n", "-10")


def built(variable: str, default: str, command: str) -> Path:
    path = Path(os.environ.get(variable) or ROOT / "target" / default).resolve()
    assert path.exists(), f"{path} does not exist: run `{command}`, or set {variable}"
    return path


def zoobridge() -> Path:
    return built("ZOOBRIDGE", "debug/zoobridge", "cargo test --workspace --no-run")


def debug_zoobridge() -> Path:
    """Only this build has failpoints."""
    return built("ZOOBRIDGE_DEBUG", "debug/zoobridge", "cargo test --workspace --no-run")


def previous_zoobridge() -> str:
    """The program of the previous release, from which an upgrade and its rollback must work."""
    return build(TESTS / "releases/build", "0.7")


def example(name: str) -> Path:
    return built("ZOOBRIDGE_EXAMPLES", "debug/examples", "cargo test --workspace --no-run") / name


@functools.cache
def build(*command: object) -> str:
    """Runs a command that may download, and returns its output."""
    with host_network():
        return run(*command, cwd=ROOT).strip()


def need(command: str, package: str = "") -> None:
    """Installs the Debian package if the command or file is missing."""
    build(ROOT / ".ci/need", command, package or command)


def apache_classpath(version: str = "3.9.3") -> str:
    return build("env", f"ZOOKEEPER_VERSION={version}", TESTS / "framework/apache/run", "classpath")


def kubernetes_program(name: str) -> str:
    """The path of kubectl, helm or kube-proxy."""
    return f"{build(TESTS / 'controlplane/run', 'build')}/{name}"


def helm_program(major: int) -> str:
    """The path of Helm 3 or 4."""
    if major == 4:
        return kubernetes_program("helm")
    install = ("micromamba", "create", "-yq", "-p", "./env", "-c", "conda-forge", "kubernetes-helm=3.19.0")
    return f"{build(TESTS / 'framework/cached', 'helm-3', TESTS / 'framework/cached', '--', *install)}/env/bin/helm"


def java(module: str, *words: object, home: object, memory: str = "128m", level: str = "warn") -> list[str]:
    """The command of a program in compat/consumers/java. Dubbo caches the registry in `home`."""
    return [
        *(*JAVA, f"-Xmx{memory}", f"-Dorg.slf4j.simpleLogger.defaultLogLevel={level}", f"-Duser.home={home}"),
        # Dubbo 2 predates Java modules.
        *(f"--add-opens=java.base/java.{package}=ALL-UNNAMED" for package in ("lang", "math")),
        *("-cp", build(TESTS / "compat/consumers/java/run", module), *map(str, words)),
    ]


def node_consumer() -> list[str]:
    return ["node", f"{build(TESTS / 'compat/consumers/node/run')}/consumer.js"]


def rust_program(name: str) -> str:
    """The path of `consumers` or `provider`."""
    return f"{build(TESTS / 'compat/consumers/rust/run')}/{name}"


def cargo_test(target: str, *arguments: str, **variables: object) -> None:
    """Runs tests of a Rust integration test target that need a peer. At least one must run."""
    # With --workspace, the features are those of the main test build, which is then reused.
    command = ("cargo", "test", "--locked", "--workspace", "--test", target)
    build(*command, "--no-run")
    output = run("env", *(f"{name}={value}" for name, value in variables.items()), *command, "--", *arguments, cwd=ROOT)
    print(output)
    assert any(line.startswith("test result: ok.") and " 0 passed" not in line for line in output.splitlines())
