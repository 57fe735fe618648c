"""A server and two guests for each file of tests, unless the file sets GUESTS."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from cluster.lab.bare.volume_cluster import VolumeCluster, volume_cluster
from h9s.client.client import Client
from tests.lab.machines.support import print_journals


@pytest.fixture(scope="module")
def cluster(request: pytest.FixtureRequest) -> Iterator[VolumeCluster]:
    failed = request.session.testsfailed
    with volume_cluster(getattr(request.module, "GUESTS", 2)) as made:
        yield made
        if request.session.testsfailed > failed:
            print_journals(made.lab)
            for name in filter(made.lab.is_running, made.guests):
                print(f"--- the kernel of {name}\n{made.shell(name, 'dmesg --ctime | tail -n 80')}")


@pytest.fixture
async def client(cluster: VolumeCluster) -> AsyncIterator[Client]:
    async with cluster.open_client() as made:
        yield made
