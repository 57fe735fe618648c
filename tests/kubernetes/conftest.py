"""One cluster on Docker, with three apiservers and gateways, for all tests of Kubernetes' own clients."""

from __future__ import annotations

import uuid
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.images.published import TEST_IMAGES
from h9s._pb import core_pb2, meta_pb2
from h9s.clock import system_random
from h9s.local_cluster.bring_up import bring_up, open_client
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import RequestedSettings
from h9s.machine_parts.images.engine import ensure_images
from h9s.programs.progress import NoProgress
from tests.kubernetes.faults import Faults, run_blocking

WORKERS = 2


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if item.path.is_relative_to(Path(__file__).parent):
            item.add_marker(pytest.mark.docker)


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """Apiservers r1 to r3, gateways g1 to g3, workers n1 and n2."""
    ensure_images(TEST_IMAGES)
    state_dir = tmp_path_factory.mktemp("kubernetes") / "state"
    base_port = find_base_port(workers=WORKERS, rng=system_random())
    requested = RequestedSettings(base_port, WORKERS, "docker", gateways=True)
    try:
        yield run_blocking(bring_up(state_dir, requested, example=False, progress=NoProgress())).cluster
    finally:
        take_down(Layout(state_dir))


@pytest.fixture(scope="session")
def kubeconfig(cluster: LocalCluster) -> Path:
    """The administrator's, with the address that leads to all gateways. Change only copies of it."""
    return cluster.layout.kubeconfig


@pytest.fixture
def namespace(cluster: LocalCluster) -> Iterator[str]:
    """A new namespace, which is deleted after the test."""
    name = f"test-{uuid.uuid4().hex[:8]}"

    async def create() -> None:
        async with open_client(cluster.layout) as client:
            await client.create(core_pb2.Namespace(metadata=meta_pb2.ObjectMeta(name=name)))

    async def delete() -> None:
        async with open_client(cluster.layout) as client:
            await client.delete(core_pb2.Namespace, name)

    run_blocking(create())
    yield name
    run_blocking(delete())


@pytest.fixture
def faults(cluster: LocalCluster) -> Iterator[Faults]:
    """Kills and freezes processes. After the test, all run again."""
    made = Faults(cluster)
    yield made
    made.repair()
