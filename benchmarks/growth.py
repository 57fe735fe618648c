"""Benchmark growth: throughput, memory, restart, lists and pauses with a growing number of objects."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from pathlib import Path

from benchmarks.load import LoadOutcome, LoadPlan, measure
from benchmarks.report import Result, at_most, median, percentile
from benchmarks.snapshot_pauses import measure_snapshot_pauses
from benchmarks.targets import fill, lease_key
from benchmarks.usage import usage_of
from h9s._pb import api_pb2
from h9s.client.batching import BatchingClient
from h9s.client.connection.grpc_transport import GrpcTransport
from h9s.client.connection.transport import LIST
from h9s.clock import SystemClock, system_random
from h9s.config import ClientConfig
from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import await_control_plane, leader_id, temporary_control_plane
from h9s.programs.runner import ProcessError

_CLOCK = SystemClock()
_LISTED = 10_000
#: The number of objects that the goals are for.
_AIMED_AT = 100_000


@dataclass(frozen=True)
class GrowthSettings:
    """The number of objects at each step, their size, and the number of concurrent writes."""

    objects: tuple[int, ...] = (1_000, 10_000, 100_000, 300_000)
    payload_bytes: int = 1024
    outstanding: int = 256
    #: How long to list, and the pause between the writes of another client meanwhile.
    list_seconds: float = 5.0
    rest_seconds: float = 0.02


async def run_growth(folder: Path, settings: GrowthSettings) -> list[Result]:
    """Fill one control plane step by step."""
    results: list[Result] = []
    async with temporary_control_plane(folder / "h9s") as cluster:
        config = ClientConfig.load(cluster.layout.admin_config)
        async with BatchingClient(config, clock=_CLOCK, rng=system_random(), name="growth") as writer:
            present = 0
            for objects in settings.objects:
                names = [f"object-{number}" for number in range(present, objects)]
                begin = _CLOCK.monotonic()
                await fill(
                    writer, names, payload_bytes=settings.payload_bytes, outstanding=settings.outstanding
                )
                rate = len(names) / (_CLOCK.monotonic() - begin)
                present = objects
                results += await _step(cluster, config, objects, rate, settings)
    if _AIMED_AT in settings.objects:
        results += await measure_snapshot_pauses(
            folder / "alone", objects=_AIMED_AT, payload_bytes=settings.payload_bytes
        )
    return results


async def _step(
    cluster: LocalCluster,
    config: ClientConfig,
    objects: int,
    rate: float,
    settings: GrowthSettings,
) -> list[Result]:
    leader = cluster.layout.api_address(await leader_id(cluster))
    other = LoadPlan(
        "h9s",
        str(cluster.layout.admin_config),
        leader,
        f"other-{objects}",
        settings.list_seconds,
        rest_seconds=settings.rest_seconds,
    )
    async with asyncio.TaskGroup() as tasks:
        # It needs its own process, because this one is busy with the responses.
        writing = tasks.create_task(measure([other]))
        lists = tasks.create_task(_list_until(writing, config, leader, min(objects, _LISTED)))
    restart, memory = await _restart(cluster)
    at = f"at {objects:,} objects"
    is_aimed_at = objects == _AIMED_AT
    return [
        Result(f"{at}: writes", rate, "writes/s"),
        Result(f"{at}: list of {min(objects, _LISTED):,}", median(lists.result()), "s"),
        at_most(
            f"{at}: another client's write meanwhile, p99",
            percentile(writing.result().latencies_ms, 99),
            "ms",
            100.0,
        ),
        at_most(f"{at}: restart", restart, "s", 5.0)
        if is_aimed_at
        else Result(f"{at}: restart", restart, "s"),
        at_most(f"{at}: memory", memory, "MiB", 450.0)
        if is_aimed_at
        else Result(f"{at}: memory", memory, "MiB"),
    ]


async def _list_until(
    end: asyncio.Task[LoadOutcome], config: ClientConfig, address: str, count: int
) -> list[float]:
    """List repeatedly until `end` is done; return how long each list took, in seconds."""
    seconds = []
    while not end.done():
        begin = _CLOCK.monotonic()
        await _list(config, address, count)
        seconds.append(_CLOCK.monotonic() - begin)
    return seconds


async def _list(config: ClientConfig, address: str, count: int) -> None:
    """List the first objects of the collection, from the leader."""
    transport = GrpcTransport(config)
    request = api_pb2.ListRequest(key=lease_key(""), limit=count)
    try:
        while request.limit:
            response = await transport.unary(address, LIST, request, timeout=60.0)
            if not response.objects:
                raise ProcessError(f"a list ends {request.limit} objects before its {count}")
            request.limit -= len(response.objects)
            request.continue_token = response.continue_token
    finally:
        await transport.close()


async def _restart(cluster: LocalCluster) -> tuple[float, float]:
    """Restart a killed follower; return the seconds until it has caught up, and the largest memory of all
    replicas in MiB."""
    memory = max(_memory(cluster, name) for name in REPLICA_IDS)
    leader = await leader_id(cluster)
    follower = next(name for name in REPLICA_IDS if name != leader)
    cluster.kill(follower)
    cluster.start(follower)
    seconds = await await_control_plane(cluster, timeout=120.0)
    return seconds, max(memory, _memory(cluster, follower))


def _memory(cluster: LocalCluster, name: str) -> float:
    record = cluster.record(name)
    if record is None:
        raise ProcessError(f"{name} does not run any more")
    return usage_of(record.pid).memory_mib
