"""`.ci/long` reports every failure, and skips only what has passed on the same inputs."""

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


@pytest.fixture
def clone(tmp_path):
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    files = {
        ".ci/long-checks.sh": CHECKS,
        ".gitignore": "target",
        "tests/pages.py": '"docs/tested.md"',
        **dict.fromkeys(["crates/zab/lib.rs", "crates/bridge-core/lib.rs", "docs/tested.md", "docs/prose.md"], ""),
    }
    for name, text in files.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text(text)
    run("git", "init", "-q", cwd=clone)
    run("git", "add", ".", cwd=clone)
    return clone


def long(clone, *words, **variables):
    """The exit code, and the checks that ran."""
    environment = {"PATH": os.environ["PATH"], "HOME": str(clone.parent), **variables}
    result = subprocess.run([clone / ".ci/long", *words], env=environment, stdout=subprocess.PIPE, text=True, check=False)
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
        "docs/tested.md": ["one", "two"],
        "crates/bridge-core/lib.rs": ["one"],
        "crates/bridge-core/src/model/path.rs": ["one", "two"],
        "deploy/chart/monitoring/rules.yaml": ["one", "two"],
        ".github/workflows/release.yaml": ["one", "two"],
        "untracked": ["one", "two"],
    }
    for name, checks in repeats.items():
        (clone / name).parent.mkdir(parents=True, exist_ok=True)
        (clone / name).write_text("changed")
        assert long(clone, "all") == (0, checks), name
    (clone / "crates/zab/lib.rs").unlink()
    assert long(clone, "all") == (0, ["one", "two"])


def test_a_pass_with_another_program_or_during_an_edit_is_not_recorded(clone):
    assert long(clone, "two", ZOOBRIDGE="/bin/true") == (0, ["two"])
    assert long(clone, "two", OUTAGE_SECONDS="1") == (0, ["two"])
    (clone.parent / "editing").touch()
    assert long(clone, "two") == (0, ["two"])
    (clone / "crates/zab/lib.rs").write_text("")
    assert long(clone, "two") == (0, ["two"])


def test_each_marker_names_a_check():
    marked = run("git", "grep", "-ohP", r'mark\.long\(name="\K[^"]+', "--", "*.py", cwd=ROOT).split()
    checks = re.findall(
        r"^check_(\S+)\(\) \{.* # (?:bridge|server|installation): ", (ROOT / ".ci/long-checks.sh").read_text(), re.MULTILINE
    )
    assert marked and set(marked) <= set(checks)
