from __future__ import annotations

import socket
from collections.abc import Iterator

import pytest

from cluster.slowness import scaled
from h9s.client.connection.reachability import any_may_be_reachable, first_reachable
from tests.integration.ports import free_ports


@pytest.fixture
def listening() -> Iterator[str]:
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"127.0.0.1:{server.getsockname()[1]}"


@pytest.fixture
def refusing() -> str:
    return f"127.0.0.1:{free_ports(1)[0]}"


async def test_only_refusals_of_all_count_as_nobody(listening: str, refusing: str) -> None:
    assert not await any_may_be_reachable([refusing, refusing], timeout=scaled(30))
    assert await any_may_be_reachable([refusing, listening], timeout=scaled(30))
    assert await any_may_be_reachable([refusing, "not an address"], timeout=scaled(30))


async def test_the_first_that_listens_is_chosen(listening: str, refusing: str) -> None:
    assert await first_reachable([refusing, listening], timeout=scaled(30)) == listening
    assert await first_reachable([refusing, "x:y"], timeout=scaled(30)) == refusing
