"""What people who run applications do holds through the loss of a machine. Each file in `applications` is
one scenario; the selected ones share one power loss."""

from __future__ import annotations

import asyncio
import importlib
from pathlib import Path

import pytest

from cluster.lab.laboratory import Laboratory
from tests.lab.outage import run_scenarios

TOPICS = sorted(path.stem for path in Path(__file__).with_name("applications").glob("*.py"))
pytest.register_assert_rewrite("tests.lab.applications")


@pytest.fixture(scope="module")
def failures(lab: Laboratory, request: pytest.FixtureRequest) -> dict[str, Exception | None]:
    selected = {item.name for item in request.session.items}
    scenarios = {
        topic: importlib.import_module(f"tests.lab.applications.{topic}").scenario
        for topic in TOPICS
        if f"{test_it_holds_through_a_power_loss.__name__}[{topic}]" in selected
    }
    return asyncio.run(run_scenarios(lab, scenarios))


@pytest.mark.parametrize("topic", TOPICS)
def test_it_holds_through_a_power_loss(failures: dict[str, Exception | None], topic: str):
    failure = failures[topic]
    if failure is not None:
        raise failure
