from collections.abc import AsyncIterator
from pathlib import Path

import pytest
import pytest_asyncio

from h9s.kubelet.runtime.interface import Runtime
from tests.integration.kubelet.drivers import Bench, Driver
from tests.integration.kubelet.live import Live, living

BOTH = ["process", pytest.param("docker", marks=pytest.mark.docker)]


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=BOTH)
async def live(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory
) -> AsyncIterator[Live]:
    """One node for all tests of a module and a runtime: each test has pods of its own."""
    async with living(request.param, tmp_path_factory.mktemp("node")) as live:
        yield live


@pytest.fixture(params=BOTH)
def driver(request: pytest.FixtureRequest, tmp_path: Path) -> Driver:
    return Driver(request.param, tmp_path)


@pytest.fixture
async def runtime(driver: Driver) -> AsyncIterator[Runtime]:
    async with driver.opened() as runtime:
        yield runtime


@pytest.fixture
def bench(runtime: Runtime) -> Bench:
    return Bench(runtime)
