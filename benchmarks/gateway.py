"""Benchmark gateway: the REST API of one gateway, beside Kubernetes' apiserver and the same calls over gRPC.

Both REST servers get the same requests, one server after the other. Times end with the last byte of the
answer: the client parses nothing. A list is the median of repeated lists of pods that do not change, which is
the best case for the gateway's cache. The first list of a new gateway is the worst case.
"""

from __future__ import annotations

import asyncio
import itertools
import re
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, aclosing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp

from benchmarks.counts import costs_per_write, countable_processes
from benchmarks.report import Result, at_least_times, at_most, median, percentile, ratio
from benchmarks.usage import usage_of
from cluster.kubernetes_apiserver import kubernetes_apiserver, missing_for_apiserver, open_session
from h9s._pb import api_pb2, config_pb2, core_pb2, meta_pb2
from h9s.client import Client, operations
from h9s.clock import SystemClock
from h9s.concurrency.waiting import wait_until
from h9s.local_cluster.bring_up import open_client
from h9s.local_cluster.layout import REPLICA_IDS
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.temporary import temporary_cluster

_CLOCK = SystemClock()
_GATEWAY = "g1"
_WRITERS = 32
_CREATES = f"creates of ConfigMaps, {_WRITERS} at a time"
_COUNTED_WRITES = 1000
_NAMESPACE = "default"
_PODS, _CONFIG_MAPS = (f"/api/v1/namespaces/{_NAMESPACE}/{plural}" for plural in ("pods", "configmaps"))
_AS_TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
_DATA = {"key": "x" * 256}
_CONTINUE = re.compile(rb'"continue":"([^"]+)"')

_Call = Callable[[], Awaitable[object]]


@dataclass(frozen=True)
class GatewaySettings:
    """`listed_pods`: of the long list. The table has a tenth as many; watches are a twentieth as many."""

    seconds: float = 20.0
    rounds: int = 9
    listed_pods: int = 10_000


async def run_gateway(folder: Path, settings: GatewaySettings) -> list[Result]:
    """Measure; Kubernetes too if its programs are there."""
    peer: list[Result] = []
    if missing := missing_for_apiserver():
        print(f"Kubernetes is not measured: {missing}", file=sys.stderr)
    else:
        async with (
            kubernetes_apiserver(folder / "kubernetes") as kubeconfig,
            open_session(kubeconfig, raise_for_status=True) as session,
        ):
            await _await_answer(session, f"/api/v1/namespaces/{_NAMESPACE}/serviceaccounts/default")
            create = partial(_post, session, _CONFIG_MAPS, _config_map)
            peer = [Result(_CREATES, median([await _rate(create, each) for each in _rounds(settings)]), "/s")]
            peer += await _measure_lists(session, None, settings)
    with countable_processes(folder):
        async with temporary_cluster(folder / "h9s", workers=1, gateways=True) as running:
            results = await _measure_h9s(running.cluster, settings)
    peers = {each.name: each.value for each in peer}
    return [
        replace(each, peer=peers[each.name], ratio=ratio(each.value, peers[each.name]))
        if each.name in peers
        else each
        for each in results
    ]


async def _measure_h9s(cluster: LocalCluster, settings: GatewaySettings) -> list[Result]:
    # As for the peer, only the API and the controller manager run.
    cluster.stop(
        *(name for name in cluster.running() if name not in (*REPLICA_IDS, _GATEWAY, "controller-manager"))
    )
    layout, gateway = cluster.layout, cluster.record(_GATEWAY)
    assert gateway is not None
    server = f"https://{layout.gateway_address(_GATEWAY)}"
    async with (
        open_session(layout.kubeconfig, server=server, raise_for_status=True) as session,
        open_client(layout, name="bench") as client,
    ):
        watches = await _idle_watches(session, gateway.pid, settings)
        watches += await _event_delay(session, client, settings)
        results = await _measure_creates(cluster, session, client, settings)
        results += await _measure_lists(session, client, settings)
        await asyncio.to_thread(cluster.stop, _GATEWAY)
        cluster.start(_GATEWAY)
        await _await_answer(session, "/readyz")
        first, others = await _beside_another_client(session, partial(_read, session, _PODS), rounds=1)
    return [
        *results,
        Result("first list of a gateway that has seen none of the pods", first, "ms"),
        at_most("another client during that list, p99", others, "ms", 100),
        *watches,
    ]


async def _measure_creates(
    cluster: LocalCluster, session: aiohttp.ClientSession, client: Client, settings: GatewaySettings
) -> list[Result]:
    """REST and gRPC take turns, because the speed of a machine changes over time."""
    over_rest = partial(_post, session, _CONFIG_MAPS, _config_map)

    def over_grpc(number: int) -> Awaitable[object]:
        return client.create(_config_map_message(f"grpc-{number}"))

    rest, grpc = [], []
    for numbers in _rounds(settings):
        rest.append(await _rate(over_rest, numbers))
        grpc.append(await _rate(over_grpc, numbers))
    unused = itertools.count(numbers.stop)

    async def load(create: Callable[[int], Awaitable[object]]) -> int:
        count = min(settings.listed_pods, _COUNTED_WRITES)
        await _rate(lambda _: create(next(unused)), range(count))
        return count

    apiservers = {"apiservers": REPLICA_IDS}
    return [
        Result(_CREATES, median(rest), "/s", aim="≥ 600 /s", met=median(rest) >= 600),
        Result("creates over gRPC", median(grpc), "/s"),
        at_least_times("creates over REST, beside gRPC", rest, "/s", 0.6, grpc, "gRPC"),
        *await costs_per_write(
            "REST", partial(load, over_rest), cluster, {"gateway": [_GATEWAY], **apiservers}
        ),
        *await costs_per_write("gRPC", partial(load, over_grpc), cluster, apiservers),
    ]


def _rounds(settings: GatewaySettings) -> list[range]:
    """Return the numbers of the ConfigMaps to create in each round."""
    size = max(_WRITERS, settings.listed_pods // 2 // settings.rounds)
    return [range(turn * size, (turn + 1) * size) for turn in range(settings.rounds)]


async def _measure_lists(
    session: aiohttp.ClientSession, client: Client | None, settings: GatewaySettings
) -> list[Result]:
    """`client`: to measure the same over gRPC."""
    many, rounds = settings.listed_pods, settings.rounds
    few = many // 10

    async def grpc_list(name: str) -> list[Result]:
        return (
            [Result(f"{name} over gRPC", await _time(partial(_list, client), rounds), "ms")] if client else []
        )

    await _rate(partial(_post, session, _PODS, _pod), range(few))
    results = [
        at_most(f"kubectl get pods with {few} pods", await _time(partial(_table, session), rounds), "ms", 40)
    ]
    results += await grpc_list(f"list of {few} pods")
    await _rate(partial(_post, session, _PODS, _pod), range(few, many))
    took, others = await _beside_another_client(session, partial(_read, session, _PODS), rounds=rounds)
    results.append(at_most(f"list of {many} pods as JSON", took, "ms", 250))
    results.append(at_most("another client meanwhile, p99", others, "ms", 100))
    return results + await grpc_list(f"list of {many} pods")


async def _idle_watches(session: aiohttp.ClientSession, pid: int, settings: GatewaySettings) -> list[Result]:
    count = settings.listed_pods // 20
    async with AsyncExitStack() as watches:
        for _ in range(count):
            await watches.enter_async_context(session.get(f"{_PODS}?watch=1&allowWatchBookmarks=1"))
        before = usage_of(pid)
        # Longer than the time between two bookmarks.
        seconds = 1.2 * settings.seconds
        await asyncio.sleep(seconds)
        after = usage_of(pid)
    share = 100 * (after.cpu_seconds - before.cpu_seconds) / seconds
    return [
        at_most(f"{count} idle watches: the gateway's memory", after.memory_mib, "MiB", 150),
        at_most(f"{count} idle watches: the gateway's processor", share, "% of a core", 3),
    ]


async def _event_delay(
    session: aiohttp.ClientSession, client: Client, settings: GatewaySettings
) -> list[Result]:
    revision = (await client.list(config_pb2.ConfigMap, _NAMESPACE)).revision
    async with (
        session.get(f"{_CONFIG_MAPS}?watch=1&resourceVersion={revision}") as response,
        aclosing(client.watch(config_pb2.ConfigMap, _NAMESPACE, after_revision=revision)) as batches,
    ):

        async def over_rest() -> float:
            await response.content.readline()
            return _CLOCK.monotonic()

        async def over_grpc() -> float:
            while not (await anext(batches)).events:
                continue
            return _CLOCK.monotonic()

        delays = []
        for number in range(20 * settings.rounds):
            write = client.create(_config_map_message(f"event-{number}"))
            rest, grpc, _ = await asyncio.gather(over_rest(), over_grpc(), write)
            delays.append((rest - grpc) * 1000)
    return [
        at_most("watch event: REST after gRPC, median", median(delays), "ms", 5),
        Result("watch event: REST after gRPC, p99", percentile(delays, 99), "ms"),
    ]


async def _beside_another_client(
    session: aiohttp.ClientSession, call: _Call, *, rounds: int
) -> tuple[float, float]:
    """Return the median time of the call, and the p99 of reads of one pod meanwhile, in milliseconds."""
    calls, others = asyncio.create_task(_time(call, rounds)), []
    while not calls.done():
        others.append(await _time(partial(_read, session, f"{_PODS}/web-0"), 1))
        await asyncio.wait([calls], timeout=0.01)
    return calls.result(), percentile(others, 99)


async def _time(call: _Call, rounds: int) -> float:
    """Return the median in milliseconds."""
    times = []
    for _ in range(rounds):
        begin = _CLOCK.monotonic()
        await call()
        times.append((_CLOCK.monotonic() - begin) * 1000)
    return median(times)


async def _rate(write: Callable[[int], Awaitable[object]], numbers: range) -> float:
    """Return the writes per second."""
    remaining, begin = iter(numbers), _CLOCK.monotonic()

    async def writer() -> None:
        for number in remaining:
            await write(number)

    await asyncio.gather(*(writer() for _ in range(_WRITERS)))
    return len(numbers) / (_CLOCK.monotonic() - begin)


async def _post(
    session: aiohttp.ClientSession, path: str, make: Callable[[int], dict[str, Any]], number: int
) -> None:
    async with session.post(path, json=make(number)) as response:
        await response.read()


async def _read(session: aiohttp.ClientSession, path: str) -> None:
    async with session.get(path, headers={"Accept-Encoding": "identity"}) as response:
        async for _ in response.content.iter_any():
            continue


async def _table(session: aiohttp.ClientSession) -> None:
    """Read as kubectl does: a Table, compressed, in pages of 500."""
    query = {"limit": "500"}
    while True:
        async with session.get(_PODS, params=query, headers=_AS_TABLE) as response:
            token = _CONTINUE.search(await response.read(), endpos=1000)
        if token is None:
            return
        query["continue"] = token[1].decode()


async def _list(client: Client) -> None:
    request = api_pb2.ListRequest(key=operations.key_of(core_pb2.Pod, "", _NAMESPACE), limit=1000)
    while token := (await client.stored.page(request)).continue_token:
        request.continue_token = token


async def _await_answer(session: aiohttp.ClientSession, path: str) -> None:
    async def failure() -> str:
        try:
            await _read(session, path)
        except aiohttp.ClientError as error:
            return repr(error)
        return ""

    await wait_until(failure, what=path, timeout=60)


def _config_map(number: int) -> dict[str, Any]:
    return {"metadata": {"name": f"rest-{number}"}, "data": _DATA}


def _config_map_message(name: str) -> config_pb2.ConfigMap:
    return config_pb2.ConfigMap(metadata=meta_pb2.ObjectMeta(name=name, namespace=_NAMESPACE), data=_DATA)


def _pod(number: int) -> dict[str, Any]:
    container = {
        "name": "web",
        "image": "shop/web:1.4",
        "ports": [{"name": "http", "containerPort": 8080}],
        "env": [{"name": "MODE", "value": "production"}, {"name": "SHARD", "value": str(number)}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "readinessProbe": {"httpGet": {"path": "/ready", "port": "http"}},
    }
    return {
        "metadata": {"name": f"web-{number}", "labels": {"app": "web", "tier": "front"}},
        "spec": {"automountServiceAccountToken": False, "containers": [container]},
    }
