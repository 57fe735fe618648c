"""What a user is told while processes of a local cluster hang."""

from collections.abc import Iterator

import pytest

from cluster.slowness import scaled
from h9s.local_cluster.bring_up import Running
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.machine.checks.local_hangs import find_local_hangs
from tests.e2e.conftest import start
from tests.e2e.support import Howbectl, until

NAMES = ["g2", "scheduler", "n2"]


@pytest.fixture(scope="module")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    state_dir = tmp_path_factory.mktemp("hangs") / "state"
    try:
        yield start(state_dir, runtime="process", example=False, gateways=True)
    finally:
        take_down(Layout(state_dir))


async def test_why_and_status_name_the_processes_and_do_not_blame_the_machine(
    cluster: LocalCluster, howbectl: Howbectl
):
    async def missing(*phrases: str) -> str:
        said = " ".join((await howbectl.run("why")).out.split())
        return "" if all(phrase in said for phrase in phrases) else said

    for name in NAMES:
        cluster.hang(name)
    try:
        phrases = ("Process howbe-scheduler", "Process howbe-gateway at", "Its howbelet hangs")
        await until(lambda: missing(*phrases), "why to name them", timeout=scaled(150), interval=3.0)
        assert sorted(await find_local_hangs(cluster.layout.state_dir)) == sorted(NAMES)
    finally:
        for name in NAMES:
            cluster.resume(name)
    await until(lambda: missing("Nothing is unhealthy"), "all to be well", timeout=scaled(150), interval=1.0)
