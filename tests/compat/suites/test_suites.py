"""The test suites of Apache ZooKeeper and Curator, against our server. See README.md."""

import subprocess

import pytest

from framework.programs import TESTS, need


@pytest.mark.long(name="suites")
@pytest.mark.parametrize("mode", ["standalone", "follower"])
def test_upstream_suites(mode):
    need("unzip")
    need("ip", "iproute2")
    subprocess.run([TESTS / "compat/suites/run", mode], check=True)
