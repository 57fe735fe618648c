"""Clusters that several tests share. A test that hurts a cluster mends it, or starts its own."""

from __future__ import annotations

import asyncio
import os
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest

from cluster.images.published import TEST_IMAGES
from h9s.clock import system_random
from h9s.local_cluster.bring_up import Running, bring_up
from h9s.local_cluster.layout import Layout
from h9s.local_cluster.manager import LocalCluster, take_down
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.settings import RequestedSettings
from h9s.machine_parts.images.engine import ensure_images
from h9s.programs.progress import NoProgress
from tests.e2e.support import Howbectl


def start(
    state_dir: Path, *, runtime: str, workers: int = 2, example: bool = False, gateways: bool = False
) -> Running:
    base_port = find_base_port(workers=workers + 2, rng=system_random())
    wishes = RequestedSettings(base_port=base_port, workers=workers, runtime=runtime, gateways=gateways)
    return asyncio.run(bring_up(state_dir, wishes, example=example, progress=NoProgress()))


@pytest.fixture(scope="session")
def running(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Running]:
    """A cluster of plain processes with two workers and the example."""
    state_dir = tmp_path_factory.mktemp("process") / "state"
    try:
        yield start(state_dir, runtime="process", example=True)
    finally:
        take_down(Layout(state_dir))


@pytest.fixture
def cluster(running: Running) -> LocalCluster:
    return running.cluster


@pytest.fixture
def howbectl(cluster: LocalCluster) -> Howbectl:
    return Howbectl(cluster)


@pytest.fixture(scope="session")
def docker_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[LocalCluster]:
    """A cluster of two workers on Docker; only for tests marked `docker`."""
    ensure_images(TEST_IMAGES)
    state_dir = tmp_path_factory.mktemp("docker") / "state"
    try:
        yield start(state_dir, runtime="docker").cluster
    finally:
        take_down(Layout(state_dir))


@pytest.fixture
def compose_command() -> list[str]:
    if command := shlex.split(os.environ.get("H9S_COMPOSE", "")):
        return command
    reason = "needs Docker Compose: scripts/test provides it, or name its command in H9S_COMPOSE"
    if os.environ.get("CI") == "true":
        pytest.fail(reason, pytrace=False)
    pytest.skip(reason)
