"""Simulates many nodes in one process: each sends heartbeats over its own connection, and its pods run at
once.

`python -m benchmarks.simulated_nodes` reads a `NodesPlan` as one JSON line. It prints "ready" when every node
is ready, then "running" when all expected pods have run, and ends when its standard input ends.
"""

from __future__ import annotations

import asyncio
import json
import sys
from contextlib import AsyncExitStack, aclosing, suppress
from dataclasses import dataclass
from functools import partial

import uvloop

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.client import operations
from h9s.client.batching import BatchingClient
from h9s.client.client import Client
from h9s.client.connection.grpc_transport import PATIENT_OPTIONS, GrpcTransport
from h9s.client.results import EventType
from h9s.clock import SystemClock, system_random
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.errors import NotFoundError
from h9s.kubelet.nodes.heartbeats import Heartbeats
from h9s.programs.daemon import freeze_startup_objects, raise_file_limit

_CLOCK = SystemClock()
_CAPACITY = {"cpu": "32", "memory": "64Gi", "pods": "110"}
HOSTNAME, ZONE = "kubernetes.io/hostname", "topology.kubernetes.io/zone"
_ZONES = 5
#: How many nodes register at the same time.
_AT_ONCE = 32
#: The pause between the starts of two nodes, and how long all may take to be ready.
_START_SECONDS = 0.005
_READY_SECONDS = 60.0
_POD_CONDITIONS = ("PodScheduled", "Initialized", "ContainersReady", "Ready")


@dataclass(frozen=True)
class NodesPlan:
    """The number of nodes, and of pods that will run on them."""

    config_file: str
    nodes: int
    pods: int


def node_name(number: int) -> str:
    """Return the name of a node, counted from 0."""
    return f"simulated-{number:05}"


def new_node(number: int) -> core_pb2.Node:
    """Return a large node, with the status that a howbelet reports."""
    name = node_name(number)
    labels = {HOSTNAME: name, ZONE: f"zone-{number % _ZONES}", "kubernetes.io/os": "linux"}
    status = core_pb2.NodeStatus(
        capacity=_CAPACITY,
        allocatable=_CAPACITY,
        addresses=[core_pb2.NodeAddress(type="InternalIP", address="127.0.0.1")],
    )
    return core_pb2.Node(metadata=meta_pb2.ObjectMeta(name=name, labels=labels), status=status)


def running_status(pod: core_pb2.Pod, number: int) -> core_pb2.PodStatus:
    """Return the status that a howbelet reports when all containers run."""
    return core_pb2.PodStatus(
        phase="Running",
        host_ip="127.0.0.1",
        pod_ip=f"10.{number >> 16}.{number >> 8 & 255}.{number & 255}",
        conditions=[meta_pb2.Condition(type=kind, status="True") for kind in _POD_CONDITIONS],
        container_statuses=[
            core_pb2.ContainerStatus(
                name=container.name,
                image=container.image,
                ready=True,
                state=core_pb2.ContainerState(running=core_pb2.ContainerStateRunning()),
            )
            for container in pod.spec.containers
        ],
    )


class SimulatedPods:
    """Acts for the pods of all nodes as howbelets do: reports that they run, and finishes their deletion."""

    def __init__(self, client: BatchingClient, *, expected: int) -> None:
        self._client = client
        self._expected = expected
        self._reported: set[str] = set()
        self._running = 0
        #: Set when all expected pods have run.
        self.all_run = asyncio.Event()

    async def run(self) -> None:
        """Run until cancelled."""
        listing = await self._client.list(core_pb2.Pod)
        async with asyncio.TaskGroup() as tasks:
            watch = self._client.watch(core_pb2.Pod, after_revision=listing.revision)
            async with aclosing(watch) as batches:
                async for batch in batches:
                    for event in batch.events:
                        pod = event.object
                        if event.type is EventType.DELETED or not pod.spec.node_name:
                            continue
                        if pod.metadata.HasField("deletion_timestamp"):
                            tasks.create_task(self._finish_deletion(pod))
                        elif pod.metadata.uid not in self._reported:
                            self._reported.add(pod.metadata.uid)
                            tasks.create_task(self._report_running(pod))

    async def _report_running(self, pod: core_pb2.Pod) -> None:
        pod.status.CopyFrom(running_status(pod, len(self._reported)))
        # The status is valid whatever else has changed, so do not check the version.
        pod.metadata.resource_version = ""
        with suppress(NotFoundError):
            await self._client.update_status(pod)
            self._running += 1
        if self._running == self._expected:
            self.all_run.set()

    async def _finish_deletion(self, pod: core_pb2.Pod) -> None:
        with suppress(NotFoundError):
            await self._client.commit([operations.delete(pod, grace_period_seconds=0)])


async def run_nodes(plan: NodesPlan) -> None:
    """Run a plan in this process until its standard input ends."""
    config = ClientConfig.load(plan.config_file)
    names = [node_name(number) for number in range(plan.nodes)]
    async with AsyncExitStack() as stack:
        client = await stack.enter_async_context(
            BatchingClient(config, clock=_CLOCK, rng=system_random(), name="simulated")
        )
        for start in range(0, len(names), _AT_ONCE):
            nodes = map(new_node, range(plan.nodes)[start : start + _AT_ONCE])
            await asyncio.gather(*(client.create(node) for node in nodes))
        tasks = await stack.enter_async_context(asyncio.TaskGroup())
        pods = SimulatedPods(client, expected=plan.pods)
        running = [tasks.create_task(pods.run())]
        for name in names:
            transport = GrpcTransport(config, changed_options=PATIENT_OPTIONS)
            own = await stack.enter_async_context(
                Client(config, clock=_CLOCK, rng=system_random(), name="howbelet", transport=transport)
            )
            heartbeats = Heartbeats(
                own, name, clock=_CLOCK, is_healthy=lambda: True, on_missing=partial(_report_missing, name)
            )
            running.append(tasks.create_task(heartbeats.run()))
            # Start one node after the other, as real machines do.
            await asyncio.sleep(_START_SECONDS)
        await _await_ready(client, plan.nodes)
        freeze_startup_objects()
        print("ready", flush=True)
        input_ends = tasks.create_task(asyncio.to_thread(sys.stdin.read))
        all_run = tasks.create_task(pods.all_run.wait())
        await asyncio.wait({input_ends, all_run}, return_when=asyncio.FIRST_COMPLETED)
        if all_run.done():
            print("running", flush=True)
        await input_ends
        for task in (*running, all_run):
            task.cancel()


async def _await_ready(client: Client, count: int) -> None:
    async def missing() -> str:
        nodes = (await client.list(core_pb2.Node, stale_ok=True)).items
        ready = sum(conditions.is_true(node.status.conditions, "Ready") for node in nodes)
        return "" if ready >= count else f"{count - ready} of {count} nodes are not ready"

    await wait_until(missing, what="the simulated nodes", timeout=_READY_SECONDS, interval=1.0)


def _report_missing(name: str) -> None:
    print(f"the control plane does not know node {name}", file=sys.stderr)


def main() -> None:
    raise_file_limit()
    plan = NodesPlan(**json.loads(sys.stdin.readline()))
    with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
        runner.run(run_nodes(plan))


if __name__ == "__main__":
    main()
