"""Of each file of remedies, `.ci/run` runs the first test, and `.ci/long remedies` the others."""

import pytest


def pytest_itemcollected(item):
    if item.path.name.endswith("remedies.py") and not item.get_closest_marker("long"):
        first = next(name for name in vars(item.module) if name.startswith("test_"))
        if item.originalname != first:
            item.add_marker(pytest.mark.long(name="remedies"))
