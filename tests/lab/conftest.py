"""One laboratory for all tests here: three hosts on one link and one behind a router. A test that hurts it
mends it."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator

import pytest

from cluster.lab.laboratory import Laboratory
from cluster.lab.lifecycle import (
    LabOptions,
    open_lab_client,
    remove_abandoned_laboratories,
    remove_laboratory,
    start_laboratory,
)
from h9s._pb import core_pb2
from h9s.client.client import Client
from h9s.programs.progress import NoProgress
from tests.e2e.support import Howbectl, await_ready_pods
from tests.lab.manifests import TALKERS
from tests.lab.support import NEAR


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """Everything here needs an engine, whose images the hosts get."""
    for item in items:
        if "tests/lab/" in item.path.as_posix():
            item.add_marker(pytest.mark.docker)
            item.add_marker(pytest.mark.lab)


@pytest.fixture(scope="session")
def lab() -> Iterator[Laboratory]:
    remove_abandoned_laboratories()
    made = asyncio.run(start_laboratory(LabOptions(near=len(NEAR), far=1), progress=NoProgress()))
    try:
        yield made
    finally:
        remove_laboratory(made.layout)


@pytest.fixture
def howbectl(lab: Laboratory) -> Howbectl:
    # Nothing restarts a component that has crashed. Its log says more than a timeout in every later test.
    lab.check_alive()
    return Howbectl(lab)


@pytest.fixture
async def client(lab: Laboratory) -> AsyncIterator[Client]:
    async with open_lab_client(lab, name="test") as made:
        yield made


@pytest.fixture
async def talkers(lab: Laboratory, howbectl: Howbectl, client: Client) -> dict[str, core_pb2.Pod]:
    """A pod on every host that answers and asks, by the host's name; kept from test to test."""
    await howbectl.ok("apply", "-f", "-", stdin=TALKERS)
    pods = await await_ready_pods(client, "app=talkers", len(lab.topology.hosts))
    return {pod.spec.node_name: pod for pod in pods}
