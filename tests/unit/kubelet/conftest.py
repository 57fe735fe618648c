from collections.abc import Iterator

import pytest

from tests.unit.kubelet.world import NodeWithPod, assigned_pod


@pytest.fixture
def world() -> Iterator[NodeWithPod]:
    """One pod with its worker."""
    world = NodeWithPod(assigned_pod())
    yield world
    world.close()
