#!/usr/bin/env python3
"""inputs.py NAME: prints the checksum of each file, committed or not, on which a long check depends.

These are the product files of its group, the shared test code, its own tests with what they import, and the pages that
those name. A file of an unknown kind counts for all checks, so that it cannot hide a failure.
"""

import ast
import functools
import hashlib
import os
import re
import subprocess
import sys
from collections.abc import Iterable, Iterator
from fnmatch import fnmatch
from pathlib import Path

CHECKS = ".ci/long-checks.sh"
DEFINITION = re.compile(r"^check_([\w-]+)\(\) \{(?:[^\n]*\} # (\w+):[^\n]*| # (\w+):.*?^\})", re.MULTILINE | re.DOTALL)
PAGES = "tests/e2e/pages.py"

# These count only for a check that uses them, as do the Rust test targets.
SUITES = ("tests/e2e/*.py", "tests/compat/*.py", "tests/robustness/*.py")
UNIT_TESTS = ("*src/tests.rs", "*src/*/tests.rs", "*src/*/tests/*")
TEXTS = ("*.md", "docs/*", "mkdocs.yml", ".github/*")
# No long check reads these.
UNUSED = (
    *(".ci/run", ".ci/quick", ".ci/tiers/*", ".ci/inputs.py", ".ci/check-terms", ".ci/check-statements", ".ci/nonstandard-*"),
    *("tests/releases/api.*", "tests/releases/signatures.py", "tests/releases/links.txt", "tests/e2e/alerts/*"),
)
TESTS_OF_THE_SERVER = ("fuzz/*", "crates/zab/simulation/*", "tests/compat/suites/*", "tests/robustness/faults/*")
OUTSIDE_GROUP = {
    "bridge": TESTS_OF_THE_SERVER,
    "installation": TESTS_OF_THE_SERVER,
    "server": (
        *("fuzz/*", "crates/bridge-core/*", "crates/bridge-controllers/*", "crates/dashboard/*"),
        *("deploy/chart/*", "deploy/kustomize/*"),
    ),
}
# The server's tools and `zk` use these modules, and tests evaluate the server's alerts.
IN_EVERY_GROUP = ("crates/bridge-core/src/format/mod.rs", "crates/bridge-core/src/model/*", "deploy/chart/monitoring/rules.yaml")
# These checks run no test suite.
ONLY = {
    "fuzz": ("fuzz/*", "crates/zk-wire/*", "rust-toolchain.toml"),
    "macos": ("*.rs", "*.toml", "Cargo.lock", ".ci/check-macos"),
}


def matches(path: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch(path, pattern) for pattern in patterns)


@functools.cache
def files() -> frozenset[str]:
    listed = subprocess.check_output(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"], text=True)
    return frozenset(filter(os.path.isfile, listed.split("\0")))


@functools.cache
def read(path: str) -> str:
    return Path(path).read_text(errors="replace")


def rust_target(path: str) -> str | None:
    """The name of the integration test to which a file belongs."""
    found = re.match(r"((?:crates/(?:dev/)?[\w-]+/)?tests/(\w+))(/|\.rs$)", path)
    return found[2] if found and {f"{found[1]}.rs", f"{found[1]}/main.rs"} & files() else None


def files_of_targets(names: list[str]) -> Iterator[str]:
    return (path for path in files() if names and rust_target(path) in names)


def own_tests(name: str, definition: str) -> Iterator[str]:
    """The modules with the check's marker, and the tests that its commands name."""
    named: list[str] = []
    for stem, alternatives in re.findall(r"(tests/(?:e2e|compat|robustness)[\w/*]*)(?:\{(.*?)\})?", definition):
        named += [f"{stem}{alternative}*" for alternative in alternatives.split(",")]
    modules = [path for path in files() if matches(path, SUITES)]
    marked = [path for path in modules if f'mark.long(name="{name}")' in read(path)]
    # A marker in a conftest.py can apply to each test below it, unless the check names its tests.
    patterns = named + marked if named else [path.replace("conftest.py", "*") for path in marked]
    yield from (path for path in modules if matches(path, patterns))
    yield from files_of_targets(re.findall(r"--test (\w+)", definition))


def imported_modules(source: str) -> Iterator[str]:
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            yield str(node.module)
            yield from (f"{node.module}.{alias.name}" for alias in node.names)


@functools.cache
def pages() -> dict[str, object]:
    constants: dict[str, object] = {}
    exec(read(PAGES), constants)
    return constants


def references(path: str) -> Iterator[str]:
    """The paths that a file of tests may use. Not all of them exist."""
    if path == PAGES or not path.endswith((".py", ".rs")):
        return
    source = read(path)
    for literal in re.findall(r'"([\w./-]+\.(?:md|py|rs|yaml))"', source):
        yield from (os.path.normpath(f"{base}/{literal}") for base in (".", "tests", os.path.dirname(path)))
    if path.endswith(".rs"):
        return
    yield from (f"tests/{module.replace('.', '/')}.py" for module in imported_modules(source))
    yield from files_of_targets(re.findall(r'cargo_test\(\s*"(\w+)"', source))
    for constant in re.findall(r"\bpages\.([A-Z_]+)\b", source):
        yield from re.findall(r"[\w/-]+\.md", str(pages().get(constant)))
    for conftest in {f"{parent}/conftest.py" for parent in Path(path).parents} & files():
        functions = re.findall(r"^def (\w+)", read(conftest), re.MULTILINE)
        applies_to_all = re.search(r"autouse|^def pytest_", read(conftest), re.MULTILINE)
        if applies_to_all or set(functions) & set(re.findall(r"\w+", source)):
            yield conftest


def with_references(paths: Iterable[str]) -> set[str]:
    found = set(paths)
    unread = list(found)
    while unread:
        new = set(references(unread.pop())) & (files() - found)
        found |= new
        unread += new
    return found


def inputs(name: str, group: str, definition: str) -> set[str]:
    if name in ONLY:
        return {path for path in files() if matches(path, ONLY[name]) and not matches(path, TEXTS)}
    optional = (CHECKS, *SUITES, *TEXTS, *UNUSED, *(() if "--lib" in definition else UNIT_TESTS))
    of_group = (path for path in files() if matches(path, IN_EVERY_GROUP) or not matches(path, OUTSIDE_GROUP[group]))
    shared = {path for path in of_group if not matches(path, optional) and not rust_target(path)}
    # The list of pages matters only through the pages that a test takes from it.
    return (shared | with_references(own_tests(name, definition))) - {PAGES}


def main() -> None:
    os.chdir(Path(__file__).resolve().parents[1])
    check = next((found for found in DEFINITION.finditer(read(CHECKS)) if [found[1]] == sys.argv[1:]), None)
    if not check:
        sys.exit(f"inputs.py: name one check of {CHECKS}")
    contents = {path: Path(path).read_bytes() for path in inputs(check[1], check[2] or check[3], check[0])}
    # Of that file, the common functions and this check count.
    contents[CHECKS] = " ".join([*DEFINITION.sub("", read(CHECKS)).split(), check[0]]).encode()
    for path, content in sorted(contents.items()):
        print(hashlib.sha256(content).hexdigest(), path)


if __name__ == "__main__":
    main()
