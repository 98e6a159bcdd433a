"""`.ci/long` reports every failure, and skips only what has passed on the same inputs."""

import json
import os
import re
import shutil
import subprocess

import pytest

from framework.process import run
from framework.programs import ROOT

CHECKS = """
check_one() { # bridge: its first command can fail
  test ! -e ../broken
  echo ran one
}
check_two() { # server: it can edit an input
  test ! -e ../editing || echo edited >> crates/zab/lib.rs
  echo ran two
}
"""


def marker(name):
    return f"pytest.mark.long(name={json.dumps(name)})"


@pytest.fixture
def clone(tmp_path):
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    files = {
        ".ci/long-checks.sh": CHECKS,
        ".gitignore": "target",
        "Cargo.toml": 'version = "1.0.0-dev"',
        "tests/e2e/pages.py": 'TESTED = "docs/tested.md"\nSHORT = "docs/short.md"',
        "tests/e2e/test_one.py": f"from e2e import steps\n{marker('one')}",
        "tests/e2e/steps.py": "from e2e import pages\npages.TESTED",
        "tests/e2e/test_short.py": "from e2e import pages\npages.SHORT",
        "tests/compat/test_two.py": f'{marker("two")}\ncargo_test("server")\n".github/workflows/release.yaml"',
        **dict.fromkeys(["crates/zab/lib.rs", "crates/zab/tests/server/main.rs", "docs/tested.md", "docs/prose.md"], ""),
    }
    for name, text in files.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text(text)
    run("git", "init", "-q", cwd=clone)
    run("git", "add", ".", cwd=clone)
    run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", "first", cwd=clone)
    return clone


def execute(clone, *words, **variables):
    environment = {"PATH": os.environ["PATH"], "HOME": str(clone.parent), **variables}
    return subprocess.run([clone / ".ci/long", *words], env=environment, stdout=subprocess.PIPE, text=True, check=False)


def long(clone, *words, **variables):
    """The exit code, and the checks that ran."""
    result = execute(clone, *words, **variables)
    return result.returncode, re.findall(r"^ran (\w+)", result.stdout, re.MULTILINE)


def test_a_failure_stops_nothing_and_revokes_an_earlier_pass(clone):
    assert long(clone, "all") == (0, ["one", "two"])
    (clone.parent / "broken").touch()
    assert long(clone, "--force", "all") == (1, ["one", "two"])
    assert long(clone, "all") == (1, ["one"])
    assert long(clone, "two", "typo") == (2, [])


def test_only_changed_inputs_repeat_a_check(clone):
    assert long(clone, "bridge", "one", "two") == (0, ["one", "two"])
    repeats = {
        "docs/prose.md": [],
        "docs/short.md": [],
        "docs/tested.md": ["one"],
        "tests/e2e/test_short.py": [],
        "tests/e2e/steps.py": ["one"],
        "tests/framework/process.py": ["one", "two"],
        "tests/bridge/main.rs": [],
        "crates/zab/tests/server/wire.rs": ["two"],
        "crates/bridge-core/lib.rs": ["one"],
        "crates/bridge-core/src/model/path.rs": ["one", "two"],
        "deploy/chart/monitoring/rules.yaml": ["one", "two"],
        ".github/workflows/release.yaml": ["two"],
        "untracked": ["one", "two"],
    }
    for name, checks in repeats.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text("changed")
        assert long(clone, "all") == (0, checks), name
    (clone / ".ci/long-checks.sh").write_text(CHECKS.replace("../broken", "../failing"))
    assert long(clone, "all") == (0, ["one"])
    (clone / "crates/zab/lib.rs").unlink()
    assert long(clone, "all") == (0, ["one", "two"])


def test_a_pass_with_another_program_or_during_an_edit_is_not_recorded(clone):
    assert long(clone, "two", ZOOBRIDGE="/bin/true") == (0, ["two"])
    assert long(clone, "two", OUTAGE_SECONDS="1") == (0, ["two"])
    (clone.parent / "editing").touch()
    assert long(clone, "two") == (0, ["two"])
    (clone / "crates/zab/lib.rs").write_text("")
    assert long(clone, "two") == (0, ["two"])


def test_the_report_counts_passes_on_earlier_candidates_of_this_release(clone):
    (clone / ".ci/long-checks.sh").write_text(CHECKS.replace("echo ran", "sleep 1; echo ran"))
    assert long(clone, "one") == (0, ["one"])
    assert long(clone, "--report", "all") == (1, [])
    assert long(clone, "--full", "all") == (0, ["one", "two"])
    (clone / "Cargo.toml").write_text('version = "1.0.0"')
    report = execute(clone, "--report", "all")
    commit = run("git", "rev-parse", "--short", "HEAD", cwd=clone).strip()
    one, two = map(int, re.findall(rf"passed on {commit}-dirty at \S+ in ([1-9]\d*) s;.*\n +Cargo.toml\n", report.stdout))
    assert report.returncode == 0 and f"took {one + two} s in all" in report.stdout
    (clone / "Cargo.toml").write_text('version = "1.1.0-dev"')
    assert long(clone, "--report", "all") == (1, [])


def test_each_marker_names_a_check():
    marked = run("git", "grep", "-ohP", r'mark\.long\(name="\K[^"]+', "--", "tests/*.py", cwd=ROOT).split()
    checks = re.findall(
        r"^check_(\S+)\(\) \{.* # (?:bridge|server|installation): ", (ROOT / ".ci/long-checks.sh").read_text(), re.MULTILINE
    )
    assert marked and set(marked) <= set(checks)
    only_marked = re.findall(r"^check_(\S+)\(\) \{ marked", (ROOT / ".ci/long-checks.sh").read_text(), re.MULTILINE)
    assert only_marked and set(only_marked) <= set(marked), "pytest fails if it selects no test"
