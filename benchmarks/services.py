"""Benchmark services: the cost of a service for its clients, and how quickly changes take effect.

Runs in a laboratory of hosts: a pod on one host sends requests to a pod on another one. The links are faster
than a real network, so the cost of the service shows more.
"""

from __future__ import annotations

import asyncio
import json
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from pathlib import Path

from benchmarks.report import Result, at_most, median, ratio
from benchmarks.service_targets import (
    CLIENT_HOST,
    SERVER_HOST,
    TIMEOUT,
    ServiceTargets,
    await_answer,
    create,
    create_targets,
    has_ipvs,
    in_pod_network,
    manifest,
    published,
    routing_mesh,
)
from benchmarks.wrk import Load, compare, run_wrk, wrk_command
from cluster.lab.laboratory import Laboratory
from cluster.lab.lifecycle import LabOptions, open_lab_client, temporary_laboratory
from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import DIRECT, VXLAN, WIREGUARD
from h9s.api.workloads.pods import is_ready
from h9s.client.client import Client
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import wait_until
from h9s.errors import UnavailableError
from h9s.machine_parts.layout import PROXY
from h9s.network import netlink
from h9s.programs.progress import Progress

_CLOCK = SystemClock()
_DIRECT = "the pod's own address"
_SYNCS = 3
#: What the routes to other nodes show with each transport.
_DEVICES = {VXLAN: "dev h9v-", WIREGUARD: "dev h9w-", DIRECT: "dev eth"}
_ROOT = Path(__file__).resolve().parents[1]
#: Connects until it gets an answer, and prints when, on the monotonic clock that all processes share.
_CONNECT_LOOP = """
import socket, sys, time
print("begun", flush=True)
while True:
    try:
        with socket.create_connection((sys.argv[1], 80), timeout=0.05) as connection:
            connection.sendall(b"GET / HTTP/1.0\\r\\n\\r\\n")
            if connection.recv(1):
                break
    except OSError:
        time.sleep(0.001)
print(time.monotonic(), flush=True)
"""


@dataclass(frozen=True)
class ServicesSettings:
    """The duration, repetitions and connections of each load, and the number of services and changes for
    the proxy."""

    seconds: float = 2.0
    rounds: int = 9
    connections: int = 32
    services: int = 1000
    changes: int = 200


async def run_services(settings: ServicesSettings, *, peer: bool) -> list[Result]:
    """Measure in a new laboratory. Raises H9sError if it cannot be started."""
    options = LabOptions()
    async with (
        temporary_laboratory(options, progress=Progress(sys.stderr)) as lab,
        open_lab_client(lab, name="benchmark") as client,
    ):
        targets = await create_targets(lab, client)
        results = await _throughput(lab, targets, settings, peer=peer)
        results += await _first_response(lab, client, targets.client, settings.rounds)
        results += await _transports(lab, client, targets, settings)
        results += await _userspace(lab, targets, settings)
        results += await _sync(lab, settings)
    return results


async def _measure(
    lab: Laboratory,
    targets: ServiceTargets,
    settings: ServicesSettings,
    names: Sequence[str],
    *,
    new: bool = False,
) -> dict[str, list[Load]]:
    """Measure all targets in turn, in alternating order, so that changes of the machine affect all alike."""
    found: dict[str, list[Load]] = {name: [] for name in names}
    for turn in range(settings.rounds):
        for name in names if turn % 2 else reversed(names):
            command = wrk_command(
                targets.urls[name],
                connections=settings.connections,
                seconds=settings.seconds,
                new_connections=new,
            )
            found[name].append(await run_wrk(in_pod_network(lab, targets.client, command)))
    return found


async def _throughput(
    lab: Laboratory, targets: ServiceTargets, settings: ServicesSettings, *, peer: bool
) -> list[Result]:
    results: list[Result] = []
    async with _peers(lab, peer=peer) as urls:
        targets = replace(targets, urls={**targets.urls, **urls})
        for url in urls.values():
            await await_answer(lab, targets.client, url)
        kept = await _measure(lab, targets, settings, list(targets.urls))
    for where in ("same host", "other host"):
        title = f"{where}: requests through a ClusterIP, beside {_DIRECT}"
        pod, service = kept[f"{where}, pod"], kept[f"{where}, ClusterIP"]
        results += compare(title, service, pod, factor=0.97, base=_DIRECT)
    for name in ("ClusterIP", "node port"):
        for what in ("pod", *urls):
            if (name, what) == ("ClusterIP", "pod"):
                continue
            theirs = kept[what if what in urls else f"other host, {what}"]
            title = f"other host: requests through a {name}, beside {what if what in urls else _DIRECT}"
            results += compare(title, kept[f"other host, {name}"], theirs)
    names = ("other host, pod", "other host, ClusterIP")
    pod, service = (await _measure(lab, targets, settings, names, new=True)).values()
    title = f"other host: a new connection for each request, through a ClusterIP, beside {_DIRECT}"
    return results + compare(title, service, pod)


@asynccontextmanager
async def _peers(lab: Laboratory, *, peer: bool) -> AsyncIterator[dict[str, str]]:
    """Yield URLs of the same server through Docker and Swarm, by name."""
    async with AsyncExitStack() as stack:
        urls: dict[str, str] = {}
        if peer:
            urls["a port that Docker publishes"] = await stack.enter_async_context(published(lab))
            if has_ipvs():
                urls["Swarm's routing mesh"] = await stack.enter_async_context(routing_mesh(lab))
            else:
                print("Swarm's routing mesh is not measured: this kernel has no IPVS", file=sys.stderr)
        yield urls


async def _first_response(
    lab: Laboratory, client: Client, client_pod: core_pb2.Pod, rounds: int
) -> list[Result]:
    """Measure the time from a pod's readiness in the API to the first response through its service."""
    await create(client, manifest("late", "", "Service"))
    service = await client.get(services_pb2.Service, "late", "default")
    took = []
    for _ in range(max(3, rounds)):
        connecting = await asyncio.create_subprocess_exec(
            *in_pod_network(lab, client_pod, [sys.executable, "-c", _CONNECT_LOOP, service.spec.cluster_ip]),
            stdout=asyncio.subprocess.PIPE,
        )
        assert connecting.stdout is not None
        await connecting.stdout.readline()
        try:
            async with time_limit(TIMEOUT):
                watching = asyncio.ensure_future(_ready_at(client))
                await create(client, manifest("late", SERVER_HOST, "Pod"))
                ready = await watching
                took.append(float(await connecting.stdout.readline()) - ready)
        finally:
            if connecting.returncode is None:
                connecting.terminate()
                await connecting.wait()
        await client.delete(core_pb2.Pod, "late", "default", grace_period_seconds=0)
        await wait_until(lambda: _left(client), what="the pod's end", timeout=TIMEOUT)
    milliseconds = [1000 * max(0.0, one) for one in took]
    return [
        at_most(
            "a pod's readiness to the first packet through its service, median",
            median(milliseconds),
            "ms",
            200,
        ),
        at_most(
            "a pod's readiness to the first packet through its service, worst", max(milliseconds), "ms", 200
        ),
    ]


async def _ready_at(client: Client) -> float:
    async for batch in client.watch(core_pb2.Pod, "default", name="late"):
        for event in batch.events:
            if is_ready(event.object) and not event.object.metadata.HasField("deletion_timestamp"):
                return _CLOCK.monotonic()
    raise UnavailableError("the watch ended")


async def _left(client: Client) -> str:
    pods = (await client.list(core_pb2.Pod, "default")).items
    slices = (await client.list(services_pb2.EndpointSlice, "default")).items
    left = [one for one in slices if one.metadata.labels.get("kubernetes.io/service-name") == "late"]
    if any(pod.metadata.name == "late" for pod in pods):
        return "the pod to go"
    return "its endpoint to go" if any(one.endpoints for one in left) else ""


async def _transports(
    lab: Laboratory, client: Client, targets: ServiceTargets, settings: ServicesSettings
) -> list[Result]:
    """Measure each transport in turn, while the cluster runs. The last one is direct again."""
    name = "other host, ClusterIP"
    turns = min(3, settings.rounds)
    found: dict[str, list[Load]] = {transport: [] for transport in _DEVICES}
    for transport in [*_DEVICES] * turns:
        await _change_transport(lab, client, transport)
        await await_answer(lab, targets.client, targets.urls[name])
        loads = await _measure(lab, targets, replace(settings, rounds=settings.rounds // turns), [name])
        found[transport] += loads[name]
    wireguard = "the kernel's WireGuard" if netlink.has_generic_family("wireguard") else "wireguard-go"
    return [
        result
        for transport, title in ((VXLAN, "VXLAN"), (WIREGUARD, wireguard))
        for result in compare(
            f"other host: requests through a ClusterIP over {title}, beside direct routes",
            found[transport],
            found[DIRECT],
        )
    ]


async def _change_transport(lab: Laboratory, client: Client, transport: str) -> None:
    network = await client.get(network_pb2.ClusterNetwork, cluster_network.NAME)
    network.spec.transport = transport
    await client.update(network)

    async def missing() -> str:
        routes = [lab.run(host, "ip", "route", "show", "proto", "104") for host in (CLIENT_HOST, SERVER_HOST)]
        return "" if all(_DEVICES[transport] in each for each in routes) else "the routes to change"

    await wait_until(missing, what=transport, timeout=TIMEOUT)


async def _userspace(lab: Laboratory, targets: ServiceTargets, settings: ServicesSettings) -> list[Result]:
    """Measure the proxy's userspace mode on the client's host."""
    command = lab.component_command(CLIENT_HOST, PROXY)
    lab.stop(CLIENT_HOST, PROXY)
    lab.run(CLIENT_HOST, *command, "--cleanup")
    record = lab.machine(CLIENT_HOST).start_process(
        [*command, "--mode=userspace"],
        log=lab.layout.log_file("userspace"),
        environment=lab.environment,
    )
    try:
        await await_answer(lab, targets.client, targets.urls["other host, ClusterIP"])
        names = ("other host, pod", "other host, ClusterIP")
        found = await _measure(lab, targets, settings, names)
    finally:
        record.stop(grace=5.0)
        lab.start(CLIENT_HOST, PROXY)
    title = f"userspace mode, other host: requests through a ClusterIP, beside {_DIRECT}"
    pod, service = (found[name] for name in names)
    return compare(title, service, pod)


async def _sync(lab: Laboratory, settings: ServicesSettings) -> list[Result]:
    """Measure a separate proxy in the network of the switch, which has no traffic."""
    many, few = settings.services, max(1, settings.services // 10)
    found = {}
    for count in (few, many):
        syncs = [await _sync_of(lab, count, settings.changes) for _ in range(_SYNCS)]
        found[count] = {key: median([one[key] for one in syncs]) for key in syncs[0]}
    what = f"{many:,} services with {10 * many:,} endpoints"
    return [
        at_most(f"{what}: first sync", found[many]["first"], "s", 2),
        at_most(f"{what}: one change, p99", 1000 * found[many]["p99"], "ms", 50),
        Result(
            f"{what}: one change, beside a tenth of them",
            1000 * found[many]["median"],
            "ms",
            1000 * found[few]["median"],
            ratio(found[many]["median"], found[few]["median"]),
        ),
    ]


async def _sync_of(lab: Laboratory, services: int, changes: int) -> dict[str, float]:
    program = [sys.executable, "-P", "-m", "benchmarks.service_sync", str(services), str(changes)]
    inside = lab.switch.inside(["env", f"PYTHONPATH={_ROOT}", *program])
    process = await asyncio.create_subprocess_exec(*inside, stdout=asyncio.subprocess.PIPE)
    out, _ = await process.communicate()
    if process.returncode != 0:
        raise UnavailableError("the synchronization failed")
    found: dict[str, float] = json.loads(out)
    return found
