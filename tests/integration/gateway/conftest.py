"""Each test gets an apiserver and a gateway. They run on the test's event loop: do not block it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from h9s.client import Client
from tests.integration.apiserver.serving import Serving, serving
from tests.integration.gateway.serving import Gateway, Https, serving_gateway


@pytest.fixture
async def apiserver() -> AsyncIterator[Serving]:
    async with serving() as served:
        yield served


@pytest.fixture
async def client(apiserver: Serving) -> AsyncIterator[Client]:
    """An admin's gRPC client."""
    async with apiserver.client() as made:
        yield made


@pytest.fixture
async def gateway(apiserver: Serving) -> AsyncIterator[Gateway]:
    async with serving_gateway(apiserver) as served:
        yield served


@pytest.fixture
async def https(gateway: Gateway) -> AsyncIterator[Https]:
    """Requests of the admin alice."""
    async with gateway.https() as made:
        yield made


@pytest.fixture
def kubeconfig(gateway: Gateway, tmp_path: Path) -> Path:
    return gateway.write_kubeconfig(tmp_path / "kubeconfig")
