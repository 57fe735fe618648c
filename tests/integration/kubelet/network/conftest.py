from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack
from typing import TypeAlias

import pytest

from h9s.kubelet.network import pod_network
from tests.integration.kubelet.network.hosts import Host, hosts
from tests.integration.kubelet.network.nodes import Node

NewNode: TypeAlias = Callable[..., "Node"]


@pytest.fixture(autouse=True)
def _no_periodic_check(monkeypatch: pytest.MonkeyPatch) -> None:
    """What a node puts back here, it puts back because the kernel has reported the change."""
    monkeypatch.setattr(pod_network, "_LOOK_SECONDS", 3600.0)


@pytest.fixture
def host() -> Iterator[Host]:
    with hosts("one") as (one,):
        yield one


@pytest.fixture
async def new_node() -> AsyncIterator[NewNode]:
    """Makes nodes; they end with the test."""
    async with AsyncExitStack() as stack:

        def make(host: Host, number: int, **options: object) -> Node:
            node = Node(host, number, **options)  # type: ignore[arg-type]
            stack.push_async_callback(node.stop)
            return node

        yield make
