"""Benchmark store: the speed of writes, reads and watches.

h9s and the systems that it is compared with run at the same time and get load in turn, because the speed of a
machine changes over time.
"""

from __future__ import annotations

import asyncio
import itertools
import os
import sys
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import grpc

from benchmarks.counts import costs_per_write, countable_processes
from benchmarks.etcd.members import temporary_etcd
from benchmarks.load import LoadOutcome, LoadPlan, measure
from benchmarks.report import Result, at_least_times, at_most_times, median, percentile
from benchmarks.roles import measure_roles
from benchmarks.targets import ECHO_METHOD, Writer, close_all, open_writer
from h9s.client.connection.grpc_transport import open_channel
from h9s.clock import system_random
from h9s.concurrency.waiting import wait_until
from h9s.config import ClientConfig
from h9s.errors import UnavailableError
from h9s.local_cluster.layout import HOST, REPLICA_IDS, Layout
from h9s.local_cluster.manager import LocalCluster
from h9s.local_cluster.ports import find_base_port
from h9s.local_cluster.temporary import leader_id, temporary_control_plane
from h9s.programs.processes import start_detached, tail

_H9S, _ECHO, _ETCD = "h9s", "echo", "etcd"
_RATE = "writes/s"
#: The outcomes of each round, by target.
_Turns = Mapping[str, Sequence[LoadOutcome]]
_ROOT = Path(__file__).resolve().parents[1]


@dataclass(frozen=True)
class StoreSettings:
    """The duration and repetitions of each measurement, and the load."""

    seconds: float = 1.5
    rounds: int = 7
    unary_clients: int = 64
    client_processes: int = 2
    outstanding: tuple[int, ...] = (64, 256)
    payload_bytes: int = 256
    role_bindings: int = 500


@dataclass(frozen=True)
class _Target:
    """The plan for a target, the name of its batching client, and the address of another member to watch."""

    plan: LoadPlan
    batching: str
    watch_address: str


async def run_store(folder: Path, settings: StoreSettings, *, peer: bool) -> list[Result]:
    """Measure h9s, an echo server and, if `peer`, etcd."""
    async with AsyncExitStack() as stack:
        stack.enter_context(countable_processes(folder))
        cluster = await stack.enter_async_context(temporary_control_plane(folder / _H9S))
        leader = cluster.layout.api_address(await leader_id(cluster))
        follower = next(address for address in cluster.layout.api_addresses if address != leader)
        config_file = str(cluster.layout.admin_config)
        plan = LoadPlan(_H9S, config_file, leader, "", settings.seconds, payload_bytes=settings.payload_bytes)
        targets = {_H9S: _Target(plan, "h9s-batching", follower)}
        if peer:
            targets[_ETCD] = await _start_etcd(stack, folder / _ETCD, plan)
        address = await stack.enter_async_context(echo_server(folder, cluster.layout))
        echo = _Target(replace(plan, target=_ECHO, address=address), _ECHO, address)
        results = await _measure(targets, echo, settings)
        costs = await _costs(cluster, targets[_H9S], settings)
        roles = await measure_roles(
            cluster.layout,
            leader,
            bindings=settings.role_bindings,
            seconds=2 * settings.rounds * settings.seconds,
            payload_bytes=settings.payload_bytes,
        )
        return [*results, roles, *costs]


async def _start_etcd(stack: AsyncExitStack, folder: Path, plan: LoadPlan) -> _Target:
    etcd = await stack.enter_async_context(temporary_etcd(folder))
    config_file = folder / "client.yaml"
    etcd.config.save(config_file)
    leader = await etcd.leader()
    follower = next(address for address in etcd.addresses if address != leader)
    plan = replace(plan, target=_ETCD, config_file=str(config_file), address=leader)
    return _Target(plan, _ETCD, follower)


async def _measure(targets: Mapping[str, _Target], echo: _Target, settings: StoreSettings) -> list[Result]:
    rounds, with_echo = settings.rounds, {**targets, _ECHO: echo}
    sequential = await _in_turn(with_echo, "sequential", lambda target: [target.plan], rounds)
    unary = await _in_turn(with_echo, "unary", lambda target: _spread(target.plan, settings), rounds)
    outstanding = {
        count: await _in_turn(targets, f"outstanding-{count}", partial(_batched, count), rounds)
        for count in settings.outstanding
    }
    watched = await _in_turn(
        targets, "watched", lambda target: [replace(target.plan, watch_address=target.watch_address)], rounds
    )
    read = await _in_turn(targets, "read", lambda target: [replace(target.plan, reads=True)], rounds)
    return [
        *_latencies(sequential),
        *_unary_rates(unary, settings),
        *(
            at_least_times(
                f"{count} outstanding, batching client",
                _rates(turns[_H9S]),
                _RATE,
                1.3,
                _rates(turns.get(_ETCD, ())),
                _ETCD,
            )
            for count, turns in outstanding.items()
        ),
        at_most_times(
            "write to event at another replica, p50", _p50(watched, _H9S), "ms", 1.2, _peer(watched), _ETCD
        ),
        at_most_times("linearizable read, p50", _p50(read, _H9S), "ms", 2.0, _peer(read), _ETCD),
    ]


async def _costs(cluster: LocalCluster, target: _Target, settings: StoreSettings) -> list[Result]:
    """Count what single and batched writes cost the three replicas together."""
    plan, numbers, batch = target.plan, itertools.count(), settings.outstanding[0]
    config = ClientConfig.load(plan.config_file)

    async def load(writer: Writer, outstanding: int, each: int) -> int:
        async def write() -> None:
            for _ in range(each):
                await writer.write(f"counted-{next(numbers)}")

        await asyncio.gather(*(write() for _ in range(outstanding)))
        return outstanding * each

    results = []
    for what, client, outstanding, each in (
        ("one client in sequence", plan.target, 1, 300),
        (f"{batch} outstanding", target.batching, batch, 30),
    ):
        writer = open_writer(client, config, plan.address, plan.payload_bytes)
        try:
            # Connecting is not counted.
            await load(writer, 1, 2)
            counted = partial(load, writer, outstanding, each)
            results += await costs_per_write(what, counted, cluster, {"apiservers": REPLICA_IDS})
        finally:
            await close_all([writer])
    return results


async def _in_turn(
    targets: Mapping[str, _Target], name: str, load: Callable[[_Target], Sequence[LoadPlan]], rounds: int
) -> _Turns:
    """Put the same load on each target in turn, in alternating order."""
    outcomes: dict[str, list[LoadOutcome]] = {target: [] for target in targets}
    order = list(targets)
    for turn in range(rounds):
        order.reverse()
        for target in order:
            plans = [
                replace(plan, prefix=f"{name}-{target}-{turn}-{number}")
                for number, plan in enumerate(load(targets[target]))
            ]
            outcomes[target].append(await measure(plans))
    return outcomes


def _spread(plan: LoadPlan, settings: StoreSettings) -> list[LoadPlan]:
    """Distribute separate clients over a few processes."""
    share = settings.unary_clients // settings.client_processes
    return [replace(plan, writers=share)] * settings.client_processes


def _batched(count: int, target: _Target) -> list[LoadPlan]:
    return [replace(target.plan, target=target.batching, outstanding=count)]


def _latencies(sequential: _Turns) -> list[Result]:
    everything = {
        target: [latency for outcome in turns for latency in outcome.latencies_ms]
        for target, turns in sequential.items()
    }
    p99s = {target: percentile(latencies, 99) for target, latencies in everything.items()}
    return [
        at_most_times(
            "one client in sequence, p50", _p50(sequential, _H9S), "ms", 1.1, _peer(sequential), _ETCD
        ),
        Result("one client in sequence, p99", p99s[_H9S], "ms", peer=p99s.get(_ETCD)),
        Result("empty gRPC call, p50", _p50(sequential, _ECHO), "ms"),
    ]


def _unary_rates(unary: _Turns, settings: StoreSettings) -> list[Result]:
    clients, ours = f"{settings.unary_clients} unary clients", _rates(unary[_H9S])
    empty = _rates(unary[_ECHO])
    return [
        at_least_times(clients, ours, _RATE, 1, _rates(unary.get(_ETCD, ())), _ETCD),
        at_least_times(f"{clients}, beside empty calls", ours, _RATE, 0.65, empty, "empty calls"),
    ]


def _rates(turns: Sequence[LoadOutcome]) -> list[float]:
    return [outcome.writes / outcome.seconds for outcome in turns]


def _p50(turns: _Turns, target: str) -> float:
    return median([percentile(outcome.latencies_ms, 50) for outcome in turns[target]])


def _peer(turns: _Turns) -> float | None:
    return _p50(turns, _ETCD) if _ETCD in turns else None


@asynccontextmanager
async def echo_server(folder: Path, layout: Layout) -> AsyncIterator[str]:
    """Run the echo server with a replica's certificate; yield its address."""
    address = f"{HOST}:{find_base_port(workers=1, rng=system_random())}"
    log = folder / "echo.log"
    certificates = [str(layout.pki_dir / name) for name in ("r1.crt", "r1.key", "ca.crt")]
    command = ["/usr/bin/env", f"PYTHONPATH={_ROOT}", sys.executable, "-P", "-m", "benchmarks.echo_server"]
    process = start_detached([*command, address, *certificates], log=log)
    config = ClientConfig.load(layout.admin_config)

    async def missing() -> str:
        async with open_channel(address, config) as channel:
            call: Any = channel.unary_unary(ECHO_METHOD)
            try:
                await call(b"", timeout=1.0)
            except grpc.aio.AioRpcError as error:
                return f"an answer from {address}: {error.details()}"
        return ""

    def check_alive() -> None:
        if not process.is_alive():
            raise UnavailableError(f"the echo service has died:{os.linesep}{tail(log)}")

    try:
        await wait_until(missing, what="the echo service", timeout=15.0, watch=check_alive)
        yield address
    finally:
        process.stop(grace=1.0)
