"""Marks the unit tests that meet no real clock, which `scripts/test --all` runs in the background."""

from __future__ import annotations

import inspect
from pathlib import Path

import pytest

#: Here, only a coroutine may depend on how long it takes. Plain functions are pure, or have a virtual clock.
_TIMELESS = {
    *("api", "compose", "controllers", "conventions", "placement", "presentation", "scheduler"),
    *("store", "syntax", "virtual_ip", "test_house_rules.py"),
}
_HERE = Path(__file__).parent


def pytest_itemcollected(item: pytest.Function) -> None:
    if item.path.relative_to(_HERE).parts[0] in _TIMELESS and not inspect.iscoroutinefunction(item.obj):
        item.add_marker(pytest.mark.simulated)
