"""Benchmark volumes: replicated volumes under faults, their speed, and their cost while nothing happens.

Only guests have DRBD, and they are slower than real machines. Faults hit three guests that are servers and
workers. The parts `share` and `writes` show h9s' decisions, and the layers below DRBD, at full speed.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass

from benchmarks.report import Result
from benchmarks.volumes.costs import measure_idle, measure_pgbench, measure_speed, measure_writes
from benchmarks.volumes.faults import TRIALS, measure_faults
from benchmarks.volumes.share import measure_share
from benchmarks.volumes.stacks import measure_stacks
from benchmarks.volumes.visits import measure_sick_machines, measure_visits
from cluster.lab.bare.sick_machines.shop import running_shop
from cluster.lab.bare.volume_cluster import volume_cluster

PARTS = ("idle", "speed", "writes", "pgbench", *TRIALS, "visits", "sick", "stacks", "share")


@dataclass(frozen=True)
class VolumesSettings:
    """`rounds`: of each fault, and of pgbench. `seconds`: of each measurement of the idle cost."""

    parts: tuple[str, ...] = PARTS
    rounds: int = 3
    speed_rounds: int = 9
    seconds: float = 30.0
    idle_volumes: int = 20


async def run_volumes(settings: VolumesSettings) -> list[Result]:
    """Measure in new laboratories. Raises H9sError."""
    results = await measure_share(settings.rounds) if "share" in settings.parts else []
    if "writes" in settings.parts:
        results += await measure_writes()
    if {"idle", "speed", "pgbench"} & set(settings.parts):
        with volume_cluster() as cluster:
            # First, since a howbelet keeps memory that earlier volumes have needed.
            if "idle" in settings.parts:
                results += await measure_idle(cluster, settings.idle_volumes, settings.seconds)
            if "speed" in settings.parts:
                results += await measure_speed(cluster, settings.speed_rounds)
            if "pgbench" in settings.parts:
                results += measure_pgbench(cluster, settings.rounds)
    if trials := [name for name in TRIALS if name in settings.parts]:
        with volume_cluster(3, guests_are_servers=True) as cluster:
            results += await measure_faults(cluster, trials, settings.rounds)
    if {"visits", "sick"} & set(settings.parts):
        results += await asyncio.to_thread(_measure_shop, settings)
    if "stacks" in settings.parts:
        with volume_cluster(3, guests_are_servers=True, public=True) as cluster:
            results += await measure_stacks(cluster)
    return results


def _measure_shop(settings: VolumesSettings) -> list[Result]:
    results = []
    with volume_cluster(3, guests_are_servers=True, public=True) as cluster, running_shop(cluster) as shop:
        if "visits" in settings.parts:
            results += measure_visits(shop, settings.rounds)
        if "sick" in settings.parts:
            results += measure_sick_machines(shop)
    return results
