"""Where the benchmark runs: on this machine's engine with local volumes, or on three guests with replicated
ones."""

from __future__ import annotations

import os
import shlex
import socket
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import asynccontextmanager, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from cluster.lab.bare.volume_cluster import CLIENT, volume_cluster
from cluster.lab.machines import Machine
from cluster.registry import Registry, running_registry
from h9s.local_cluster.temporary import temporary_cluster
from h9s.machine_parts.images.engine import open_engine
from h9s.programs.runner import run_to_end


@dataclass(frozen=True)
class Deployer:
    """A program that deploys Compose files. `shell` runs a script in a folder of its own, on the machine that
    has the program, and raises H9sError if that fails. Clients reach what it deploys at `address`."""

    command: str
    shell: Callable[[str], str]
    address: tuple[str, int]


@dataclass(frozen=True)
class Place:
    """A cluster, and Docker Compose on one of its machines. Clients run in the network of `client`, or else
    in this machine's, and wait `interval` seconds between two requests."""

    storage: str
    registry: Registry
    howbectl: Deployer
    compose: Deployer
    client: Machine | None
    interval: float


@asynccontextmanager
async def local_place(folder: Path) -> AsyncIterator[Place]:
    """Yield a cluster of `h9s up` with one worker. The images that were pulled are removed at the end."""
    with running_registry() as registry:
        try:
            async with temporary_cluster(folder / "h9s", workers=1, runtime="docker") as running:
                config = running.cluster.layout.admin_config
                howbectl = shlex.join([sys.executable, "-P", "-m", "h9s.cli", f"--config={config}"])
                compose = os.environ.get("H9S_COMPOSE", "docker compose")
                yield Place(
                    "local",
                    registry,
                    Deployer(howbectl, partial(_shell_here, folder / "stack"), _free_address()),
                    Deployer(compose, partial(_shell_here, folder / "compose"), _free_address()),
                    client=None,
                    interval=0.02,
                )
        finally:
            _remove_images_of(registry)


@contextmanager
def replicated_place() -> Iterator[Place]:
    """Yield three guests that are servers and workers. Clients use their virtual address. Compose runs on the
    last guest, with a volume of Docker."""
    with (
        volume_cluster(3, guests_are_servers=True, public=True) as cluster,
        running_registry(cluster.lab.topology.host_link_address) as registry,
    ):
        lab, last = cluster.lab, cluster.guests[-1]
        registry.allow_on(lab)

        def shell(name: str, script: str) -> str:
            return cluster.shell(name, f"mkdir -p /root/shop; cd /root/shop\n{script}")

        yield Place(
            "replicated",
            registry,
            Deployer("howbectl", partial(shell, CLIENT), (lab.topology.free_address, 8000)),
            Deployer("docker compose", partial(shell, last), (lab.address(last), 8001)),
            client=lab.neighbour,
            interval=0.1,
        )


def _shell_here(folder: Path, script: str) -> str:
    folder.mkdir(exist_ok=True)
    return run_to_end(["sh", "-ec", script], cwd=folder)


def _free_address() -> tuple[str, int]:
    with socket.create_server(("127.0.0.1", 0)) as probe:
        return "127.0.0.1", probe.getsockname()[1]


def _remove_images_of(registry: Registry) -> None:
    with open_engine() as engine:
        for image in engine.images.list(f"{registry.address}/shop/*"):
            image.remove(force=True)
