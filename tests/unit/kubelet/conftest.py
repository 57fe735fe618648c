from collections.abc import Iterator

import pytest

from tests.unit.kubelet.world import World, assigned_pod


@pytest.fixture
def world() -> Iterator[World]:
    """One pod with its worker."""
    world = World(assigned_pod())
    yield world
    world.close()
