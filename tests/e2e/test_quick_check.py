"""`.ci/quick` reuses the build of `cargo test`, and `.ci/check-terms` searches what was added since the last release."""

import os
import shutil
import subprocess

import pytest

from framework.process import run
from framework.programs import ROOT


def commit(clone, message):
    run("git", "add", ".", cwd=clone)
    run("git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-qm", message, cwd=clone)


@pytest.fixture
def clone(tmp_path):
    """A repository whose last release has a nonstandard term."""
    clone = tmp_path / "clone"
    shutil.copytree(ROOT / ".ci", clone / ".ci")
    (clone / "lib.rs").write_text("// The lookout.\n")
    run("git", "init", "-q", cwd=clone)
    commit(clone, "release: mark 1.0 as released")
    return clone


def check_terms(clone):
    return subprocess.run([clone / ".ci/check-terms"], capture_output=True, text=True, check=False)


def test_quick_sets_no_variable_of_the_build_and_touches_no_source(clone, tmp_path):
    cargo = tmp_path / "bin/cargo"
    cargo.parent.mkdir()
    cargo.write_text('#!/bin/sh\nenv | cut -d = -f 1 >> "$HOME/variables"\n')
    cargo.chmod(0o755)
    os.utime(clone / "lib.rs", (1, 1))
    environment = {"PATH": f"{cargo.parent}:{os.environ['PATH']}", "HOME": str(tmp_path), "CI": "true"}
    subprocess.run([clone / ".ci/quick"], env=environment, check=True)
    added = set((tmp_path / "variables").read_text().split()) - {*environment, "PWD", "OLDPWD", "SHLVL", "_"}
    assert added == {"PROPTEST_CASES", "ZOOBRIDGE_SIMULATIONS"}
    assert (clone / "lib.rs").stat().st_mtime == 1


def test_added_lines_are_searched_whether_committed_or_not(clone):
    assert check_terms(clone).returncode == 0
    (clone / "page.md").write_text("# Title\n\nWhoever calls it.\n")
    commit(clone, "docs: add a page")
    (clone / "lib.rs").write_text("// The lookout.\nlet max_patience = 1;\nstruct StrangerList;\nfn ask() {}\n")
    result = check_terms(clone)
    assert result.returncode == 1
    assert [line.rsplit(": ", 1)[0] for line in result.stdout.splitlines()] == [
        'lib.rs:2: replace "patience"',
        'lib.rs:3: replace "Stranger"',
        'lib.rs:4: replace "fn ask"',
        'page.md:3: replace "Whoever"',
    ]


def test_names_that_must_stay_are_accepted(clone):
    (clone / "src").mkdir()
    (clone / "src/compat.rs").write_text("pub fn patience() {}\n")
    (clone / "new.rs").write_text("// Ask `patience`.\nSteps { companions: desired.companions }\nfn ask_server() {}\n")
    commit(clone, "core: add a file")
    result = check_terms(clone)
    assert (result.returncode, result.stdout) == (0, "")


def test_a_shallow_clone_fails_with_a_remedy_that_works(clone, tmp_path):
    (clone / "page.md").write_text("A page.\n")
    commit(clone, "docs: add a page")
    shallow = tmp_path / "shallow"
    run("git", "clone", "-q", "--depth", "1", clone.as_uri(), shallow)
    result = check_terms(shallow)
    assert result.returncode == 1 and "run git fetch --unshallow" in result.stderr
    run("git", "fetch", "-q", "--unshallow", cwd=shallow)
    assert check_terms(shallow).returncode == 0
