"""The shop, on the cluster of each file. No test may cost it a confirmed row."""

from __future__ import annotations

import time
from collections.abc import Iterator

import pytest

from cluster.lab.bare.sick_machines.shop import Shop, running_shop


@pytest.fixture(scope="module")
def deployed_shop(cluster) -> Iterator[Shop]:
    with running_shop(cluster) as made:
        yield made


@pytest.fixture
def shop(deployed_shop) -> Iterator[Shop]:
    begin = time.monotonic()
    try:
        yield deployed_shop
        deployed_shop.await_whole()
    finally:
        print(deployed_shop.timeline.since(begin))
        print(f"the longest pause of the database was {deployed_shop.recorder.longest_pause(begin):.1f} s")
    assert deployed_shop.recorder.missing_rows() == []
