"""Benchmark scale: many nodes and many pods at once. The nodes are simulated, the rest is real.

With 10,000 pods on 1,000 nodes and 100,000 on 5,000 in one run, the second is compared with the first.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import sys
import urllib.request
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import NamedTuple

from benchmarks import scale_peer
from benchmarks.report import Result, at_most, percentile, ratio
from benchmarks.simulated_nodes import HOSTNAME, ZONE, NodesPlan
from benchmarks.usage import peak_memory_mib, usage_of
from cluster.kubernetes_apiserver import missing_for_apiserver
from h9s._pb import apps_pb2, config_pb2, core_pb2, meta_pb2
from h9s._pb.pod_classes_pb2 import PriorityClass
from h9s.api.kinds import ApiObject
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import TimeoutExpiredError, UsageError
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import HOST, REPLICA_IDS, Layout
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import temporary_control_plane
from h9s.machine_parts.layout import CONTROLLER_MANAGER, SCHEDULER
from h9s.machine_parts.probes import await_leader
from h9s.programs.runner import ProcessError

_CLOCK = SystemClock()
_ROOT = Path(__file__).resolve().parents[1]
#: Components that elect a leader.
CONTROL_LOOPS = ("scheduler", "controller-manager")
_LOST_LEASES = re.compile(rb'^h9s_election_transitions_total\{[^}]*to="standby"[^}]*\} (\S+)$', re.MULTILINE)
_DEPLOYMENTS = 10
#: The pause between another client's writes; after a start; and the time for the simulated nodes to end.
_PAUSE_SECONDS = 0.05
_REST_SECONDS = 3.0
_END_SECONDS = 10.0
#: (nodes, pods) -> the goal for the seconds until all pods run.
_AIM_SECONDS = {(300, 6_000): 25.0, (1_000, 10_000): 60.0}
_CASES = {"plain": "", "priorities": ", with priorities", "spread": ", with spread and anti-affinity"}
_USUAL, _LARGE = (1_000, 10_000), (5_000, 100_000)
_TIME, _MEMORY = "until all run", "peak memory of the control plane"


class _Run(NamedTuple):
    nodes: int
    pods: int
    case: str

    def __str__(self) -> str:
        return f"{self.pods:,} pods on {self.nodes:,} nodes{_CASES[self.case]}"


#: A result, the run that it is compared with, that one in words, and the factor that it should not exceed.
_COMPARISONS = (
    (_Run(*_USUAL, "priorities"), _TIME, _Run(*_USUAL, "plain"), "plain pods", 1.1),
    (_Run(*_USUAL, "spread"), _TIME, _Run(*_USUAL, "priorities"), "priorities alone", 2),
    *(
        (_Run(*_LARGE, case), what, _Run(*_USUAL, case), "10,000 pods", 12)
        for case in _CASES
        for what in (_TIME, _MEMORY)
    ),
)


@dataclass(frozen=True)
class ScaleSettings:
    """The numbers of nodes and pods, one cluster each; how long to measure heartbeats, and how long each
    10,000 pods may take to start."""

    nodes: tuple[int, ...] = (300, 1_000)
    pods: tuple[int, ...] = (6_000, 10_000)
    seconds: float = 20.0
    limit_seconds: float = 180.0
    cases: tuple[str, ...] = ()
    peer_setup: str = "none"


async def run_scale(folder: Path, settings: ScaleSettings, *, peer: bool = False) -> list[Result]:
    """Measure each cluster, and the heartbeats of the largest one while it is idle.

    Raises UsageError for settings that make no sense, or a peer that cannot be started.
    """
    if len(settings.nodes) != len(settings.pods):
        raise UsageError("give as many numbers of pods as of nodes")
    if unknown := set(settings.cases) - _CASES.keys():
        raise UsageError(f"there is no case {min(unknown)!r}; there are {', '.join(_CASES)}")
    if peer and (missing := missing_for_apiserver()):
        raise UsageError(missing)
    runs = [
        _Run(*size, case)
        for size in zip(settings.nodes, settings.pods, strict=True)
        for case in settings.cases or (_CASES if size == _USUAL else ["plain"])
    ]
    largest = max(runs, key=lambda run: run.nodes)
    results: list[Result] = []
    for turn, run in enumerate(runs):
        timed, *others = await _measure(folder / f"h9s-{turn}", run, settings, heartbeats=run is largest)
        # The time after which a run was given up cannot be compared with that of a whole run.
        if peer and timed.name.endswith(_TIME):
            seconds = await scale_peer.seconds_until_all_run(
                folder / f"kubernetes-{turn}", [*_objects(run)], nodes=run.nodes, pods=run.pods
            )
            timed = replace(timed, peer=seconds, ratio=ratio(timed.value, seconds))
        results += [timed, *others]
    return [*results, *_comparisons({each.name: each.value for each in results})]


def _comparisons(values: Mapping[str, float]) -> Iterator[Result]:
    for run, what, other, words, factor in _COMPARISONS:
        if (value := values.get(f"{run}: {what}")) and (base := values.get(f"{other}: {what}")):
            yield at_most(f"{run}: {what}, beside {words}", value / base, "×", factor)


async def _measure(folder: Path, run: _Run, settings: ScaleSettings, *, heartbeats: bool) -> list[Result]:
    """The time comes first."""
    results = []
    async with temporary_control_plane(folder) as cluster:
        for name in CONTROL_LOOPS:
            cluster.start(name)
        await asyncio.sleep(_REST_SECONDS)
        idle = await _processor_percent(cluster, settings.seconds) if heartbeats else 0.0
        plan = NodesPlan(str(cluster.layout.admin_config), run.nodes, run.pods)
        async with simulated_nodes(plan, log=folder.with_suffix(".simulated.log")) as simulated:
            await asyncio.sleep(_REST_SECONDS)
            if heartbeats:
                percent = await _processor_percent(cluster, settings.seconds) - idle
                name = f"heartbeats of {run.nodes:,} nodes: processor, all apiservers"
                results.append(at_most(name, max(percent, 0.0), "% of a core", max(10.0, run.nodes / 100)))
            limit = settings.limit_seconds * max(1, run.pods / 10_000)
            return [*await _run_pods(cluster, simulated, run, limit=limit), *results]


async def _run_pods(
    cluster: LocalCluster, simulated: asyncio.subprocess.Process, run: _Run, *, limit: float
) -> list[Result]:
    """Create the pods with Deployments and wait until all run, while another client writes."""
    layout = cluster.layout
    writes_ms: list[float] = []
    all_run = True
    async with open_client(layout, name="benchmark") as client, asyncio.TaskGroup() as tasks:
        terms = (await await_leader(client, layout.api_addresses)).term
        leases = _lost_leases(layout)
        other = tasks.create_task(_keep_writing(client, writes_ms))
        begin = _CLOCK.monotonic()
        try:
            async with time_limit(limit):
                for obj in _objects(run):
                    await client.create(obj)
                await read_line(simulated, "running")
        except TimeoutError:
            all_run = False
        seconds = _CLOCK.monotonic() - begin
        other.cancel()
        terms = (await await_leader(client, layout.api_addresses)).term - terms
        leases = _lost_leases(layout) - leases
    name = str(run)
    records = filter(None, map(cluster.record, (*REPLICA_IDS, *CONTROL_LOOPS)))
    aim = _AIM_SECONDS.get((run.nodes, run.pods))
    if not all_run:
        timed = Result(f"{name}: given up, not all run", seconds, "s", met=False)
    elif aim is None:
        timed = Result(f"{name}: {_TIME}", seconds, "s")
    else:
        timed = at_most(f"{name}: {_TIME}", seconds, "s", aim)
    return [
        timed,
        Result(f"{name}: {_MEMORY}", sum(peak_memory_mib(each.pid) for each in records), "MiB"),
        at_most(f"{name}: leases lost", leases, "leases", 0),
        at_most(f"{name}: new terms", terms, "terms", 0),
        at_most(f"{name}: another client's writes, p99", percentile(writes_ms, 99), "ms", 250.0),
    ]


def _objects(run: _Run) -> Iterator[ApiObject]:
    """Unless they are plain, each Deployment has its own priority. To spread, its pods must also be even
    over the zones, and no two may share a node."""
    count = max(_DEPLOYMENTS, -(-run.pods // run.nodes) if run.case == "spread" else 0)
    for number in range(count):
        name = f"crowd-{number}"
        crowd = deployment(name, replicas=run.pods // count + (number < run.pods % count))
        spec, own = crowd.spec.template.spec, crowd.spec.selector
        if run.case != "plain":
            spec.priority_class_name = name
            yield PriorityClass(metadata=meta_pb2.ObjectMeta(name=name), value=number)
        if run.case == "spread":
            spec.topology_spread_constraints.add(
                topology_key=ZONE, max_skew=1, when_unsatisfiable="DoNotSchedule", label_selector=own
            )
            terms = spec.affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution
            terms.add(topology_key=HOSTNAME, label_selector=own)
        yield crowd


def deployment(name: str, *, replicas: int) -> apps_pb2.Deployment:
    labels = {"app": name}
    requests = {"cpu": "100m", "memory": "64Mi"}
    container = core_pb2.Container(
        name="app", image="simulated", resources=core_pb2.ResourceRequirements(requests=requests)
    )
    return apps_pb2.Deployment(
        metadata=meta_pb2.ObjectMeta(name=name, namespace="default"),
        spec=apps_pb2.DeploymentSpec(
            replicas=replicas,
            selector=meta_pb2.LabelSelector(match_labels=labels),
            template=core_pb2.PodTemplateSpec(
                metadata=meta_pb2.ObjectMeta(labels=labels), spec=core_pb2.PodSpec(containers=[container])
            ),
        ),
    )


async def _keep_writing(client: Client, writes_ms: list[float]) -> None:
    """Change one object repeatedly. A write that times out counts with its whole duration."""
    stored = config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name="other", namespace="default"))
    await client.create(stored)
    while True:
        stored.data["writes"] = str(len(writes_ms))
        begin = _CLOCK.monotonic()
        with contextlib.suppress(TimeoutExpiredError):
            await client.update(stored)
        writes_ms.append((_CLOCK.monotonic() - begin) * 1000)
        await asyncio.sleep(_PAUSE_SECONDS)


async def _processor_percent(cluster: LocalCluster, seconds: float) -> float:
    """Return the processor usage of all apiservers, in percent of a core."""

    def used() -> float:
        records = [cluster.record(name) for name in REPLICA_IDS]
        return sum(usage_of(record.pid).cpu_seconds for record in records if record is not None)

    cluster.check_alive(REPLICA_IDS)
    begin, before = _CLOCK.monotonic(), used()
    await asyncio.sleep(seconds)
    cluster.check_alive(REPLICA_IDS)
    return 100 * (used() - before) / (_CLOCK.monotonic() - begin)


def _lost_leases(layout: Layout) -> int:
    """Return how often scheduler and controller manager have lost their leases."""
    lost = 0
    for port in map(layout.ports().metrics, (SCHEDULER, CONTROLLER_MANAGER)):
        with urllib.request.urlopen(f"http://{HOST}:{port}/metrics?states=false", timeout=10.0) as answer:
            lost += sum(int(float(count)) for count in _LOST_LEASES.findall(answer.read()))
    return lost


@asynccontextmanager
async def simulated_nodes(plan: NodesPlan, *, log: Path) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run the simulated nodes; yield their process when all are ready."""
    with log.open("wb") as errors:
        process = await asyncio.create_subprocess_exec(
            sys.executable,
            "-P",
            "-m",
            "benchmarks.simulated_nodes",
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=errors,
            env={"PYTHONPATH": str(_ROOT), "PATH": "/usr/bin:/bin"},
        )
    assert process.stdin is not None
    try:
        process.stdin.write(json.dumps(asdict(plan)).encode() + b"\n")
        await read_line(process, "ready")
        yield process
    finally:
        process.stdin.close()
        try:
            async with time_limit(_END_SECONDS):
                await process.wait()
        except TimeoutError:
            process.kill()
            await process.wait()


async def read_line(process: asyncio.subprocess.Process, word: str) -> None:
    """Wait for a line. Raises ProcessError for another line, or the end of the output."""
    assert process.stdout is not None
    line = (await process.stdout.readline()).decode().strip()
    if line != word:
        raise ProcessError(f"the simulated nodes said {line!r} instead of {word!r}")
