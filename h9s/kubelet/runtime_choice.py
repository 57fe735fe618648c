"""Chooses the container runtime: Docker if an engine answers, else local processes."""

from __future__ import annotations

import asyncio
import logging
import os
import tempfile
from collections.abc import Awaitable
from dataclasses import dataclass, replace
from pathlib import Path

from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import UsageError
from h9s.kubelet.docker.client import ADDRESS_SCHEMES, DockerClient
from h9s.kubelet.docker.engine import recall
from h9s.kubelet.docker.foreign import DockerForeignObjects
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.images.garbage_collection import ImageStore
from h9s.kubelet.kernel.cgroups import PodsCgroup
from h9s.kubelet.network.availability import unavailable_reason
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.process.runtime import ProcessRuntime
from h9s.kubelet.runtime.foreign import ForeignObjects
from h9s.kubelet.runtime.interface import Runtime, RuntimeFailureError, RuntimeInfo, RuntimeUnavailableError

logger = logging.getLogger(__name__)

RUNTIMES = ("auto", "docker", "process")
DEFAULT_ENGINE = "unix:///var/run/docker.sock"
_ENGINE_LOOK_SECONDS = 0.2
#: How long to wait for an engine whose pods may still run, before starting without it.
_RESTART_SECONDS = 5.0


@dataclass(frozen=True)
class ChosenRuntime:
    """A runtime that is ready, its properties, and why it was chosen."""

    runtime: Runtime
    info: RuntimeInfo
    reason: str
    #: The network that connects the pods, or None if the runtime connects them.
    network: PodNetwork | None = None
    #: This is None if the runtime has no images.
    image_store: ImageStore | None = None
    #: This is None if the kernel sets no limit for all pods together.
    pods_cgroup: PodsCgroup | None = None
    #: This is None if the runtime has no other users.
    foreign: ForeignObjects | None = None


async def open_runtime(
    wish: str,
    *,
    node_name: str,
    cluster: str,
    data_dir: Path,
    engine_address: str,
    clock: Clock,
    allow_cached_images: bool = False,
    engine_timeout_seconds: float = 0.0,
    pod_network: str = "auto",
    bounds_pods: bool = False,
) -> ChosenRuntime:
    """Connect to the requested runtime. Raises UsageError if what is needed is missing.

    `wish` is one of `RUNTIMES`. `auto` means the runtime that this node used before, since its pods are
    there. On the first start it means Docker if an engine answers, and local processes otherwise.

    `pod_network` says who connects the pods, as `--pod-network` does.
    `allow_cached_images` is passed to `Images`. `engine_timeout_seconds` is how long to wait for an engine
    that has pods of this node; with 0, it has to answer at once.

    With `bounds_pods`, all containers get one parent cgroup, which limits them together.
    """
    address = engine_address or os.environ.get("DOCKER_HOST") or DEFAULT_ENGINE
    choice_file = data_dir / "runtime"
    last_choice = choice_file.read_text(encoding="ascii").strip() if choice_file.exists() else ""
    if wish == "process" or (wish == "auto" and last_choice == "process"):
        chosen = await _open_process(data_dir, clock, "as requested" if wish == "process" else "as before")
    elif not address.startswith(ADDRESS_SCHEMES):
        raise UsageError(f"the Docker Engine's address {address!r} is neither unix:// nor tcp://")
    else:
        memory_file = data_dir / "engine.json"
        known = None
        engine_problem = ""
        # `known` is what an earlier howbelet has saved about the engine since the machine booted. With it,
        # the howbelet can start although the engine does not answer, so it waits only briefly.
        if last_choice == "docker" and engine_timeout_seconds:
            known = recall(memory_file)
            seconds = engine_timeout_seconds if known is None else _RESTART_SECONDS
            engine_problem = await _await_engine(address, clock=clock, seconds=seconds)
        owner = Owner(cluster, node_name)
        # Find out why h9s cannot connect the pods itself. The reason is "" if it can.
        if pod_network == "engine":
            why_no_network = "as requested"
        elif known is not None and engine_problem and known.connects_pods:
            why_no_network = ""
        else:
            why_no_network = unavailable_reason(address)
        if why_no_network and pod_network == "cluster":
            raise UsageError(f"pods of this node could not reach other nodes: {why_no_network}")
        network = None if why_no_network else PodNetwork(cluster=cluster, node=node_name, clock=clock)
        try:
            engine = DockerClient(address, clock=clock)
            runtime = DockerRuntime(
                engine,
                owner=owner,
                clock=clock,
                allow_cached_images=allow_cached_images,
                network=network,
                bounds_pods=bounds_pods,
                memory_file=memory_file,
            )
            reason = "as requested" if wish == "docker" else f"a Docker Engine responds at {address}"
            if known is not None and engine_problem:
                reason = f"as before, but {engine_problem}"
                preparing = runtime.prepare_from(known, engine_problem)
            else:
                preparing = runtime.prepare()
            chosen = await _prepare_docker(runtime, preparing, network, reason)
            chosen = replace(chosen, foreign=DockerForeignObjects(engine))
            if why_no_network:
                logger.warning(
                    "the Docker Engine connects pods, so they only reach pods of this machine: %s",
                    why_no_network,
                )
        except RuntimeFailureError as error:
            if wish == "docker" or last_choice == "docker":
                raise UsageError(f"this node's runtime is docker, but {error.message}") from error
            chosen = await _open_process(data_dir, clock, error.message)
    choice_file.write_text(f"{chosen.runtime.name}\n", encoding="ascii")
    return chosen


async def _await_engine(address: str, *, clock: Clock, seconds: float) -> str:
    """Wait until the engine answers, for `seconds` at most: when the machine starts, the howbelet may be up
    before the engine. Return why it does not answer, or "" if it does."""
    engine, problem = DockerClient(address, clock=clock), ""
    try:
        async with time_limit(seconds):
            while True:
                try:
                    await engine.connect()
                    return ""
                except RuntimeUnavailableError as error:
                    if not problem:
                        logger.warning("waiting for the engine that has this node's pods: %s", error.message)
                    problem = error.message
                await asyncio.sleep(_ENGINE_LOOK_SECONDS)
    except TimeoutError:
        return problem or f"the Docker Engine at {address} is not responding"
    finally:
        await engine.close()


async def _prepare_docker(
    runtime: DockerRuntime, preparing: Awaitable[RuntimeInfo], network: PodNetwork | None, reason: str
) -> ChosenRuntime:
    try:
        info = await preparing
    except BaseException:
        await runtime.close()
        raise
    return ChosenRuntime(runtime, info, reason, network, runtime.image_store, runtime.pods_cgroup)


async def _open_process(data_dir: Path, clock: Clock, reason: str) -> ChosenRuntime:
    addresses = Path(tempfile.gettempdir()) / "h9s-addresses"
    runtime = ProcessRuntime(data_dir / "process", addresses=addresses, clock=clock)
    return ChosenRuntime(runtime, await runtime.prepare(), reason)
