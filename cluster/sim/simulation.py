"""Runs simulations. A seed decides the cluster's size, its load, and its faults."""

from __future__ import annotations

import asyncio
import logging
import multiprocessing
import random
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from typing import TypeVar

from cluster.sim.administrator import SimAdministrator
from cluster.sim.clients import COUNTER, Acknowledged, SimClient
from cluster.sim.faults import FaultInjector
from cluster.sim.recorded_clients import RecordedClient
from cluster.sim.replicas import SimReplicas
from cluster.sim.trace import TRACE_LENGTH, Trace
from cluster.sim.watchers import SimHubs, SimWatcher
from h9s.testing.virtual_loop import run_virtual

R = TypeVar("R")

FAULT_SECONDS = 12.0
#: The part of all simulations with many elections.
_ELECTION_HEAVY = 0.3
#: After the faults have ended, all replicas must have converged within this time.
CATCH_UP_SECONDS = 5.0
#: Additional time if members were changed: a replica that lost its disk first has to catch up as a learner.
REJOIN_SECONDS = 3.0


@dataclass(frozen=True)
class SimResult:
    """The result of a simulation."""

    seed: int
    failures: tuple[str, ...]
    trace: tuple[str, ...]
    acknowledged: int = 0
    reads: int = 0
    faults: int = 0
    operations: int = 0
    events: int = 0
    messages: int = 0
    #: Successful changes of members.
    changes: int = 0
    revision: int = 0

    def counts(self) -> dict[str, int]:
        """The numbers that are summed up over all seeds."""
        return {
            "faults": self.faults,
            "changes of members": self.changes,
            "acknowledged writes": self.acknowledged,
            "linearizable reads": self.reads,
            "judged operations": self.operations,
            "watch events": self.events,
            "messages": self.messages,
        }


async def _simulate(seed: int, lines: deque[str]) -> SimResult:
    rng = random.Random(seed)
    loop = asyncio.get_running_loop()
    election_heavy = rng.random() < _ELECTION_HEAVY
    latency = rng.choice((0.002, 0.02) if election_heavy else (0.002, 0.02, 0.1, 0.2))
    names = [
        f"r{number + 1}" for number in range(rng.choice((3, 5) if election_heavy else (3, 3, 3, 3, 5, 5, 1)))
    ]
    replicas = SimReplicas(
        names,
        rng=rng,
        loop=loop,
        latency=latency,
        datagrams=rng.random() < (0.6 if election_heavy else 0.3),
        trace=Trace(loop, lines=lines),
    )
    for name in names:
        await replicas.start(name)
    acknowledged = Acknowledged()
    clients = [
        SimClient(f"c{number}", replicas, acknowledged, rng=random.Random(rng.getrandbits(64)))
        for number in range(rng.choice((1, 3, 6)))
    ]
    recorded = [
        RecordedClient(f"d{number}", replicas, rng=random.Random(rng.getrandbits(64)))
        for number in range(rng.choice((0, 2, 4)))
    ]
    hubs = SimHubs(replicas)
    watchers = [
        SimWatcher(
            f"w{number}", replicas, hubs, rng=random.Random(rng.getrandbits(64)), wants_previous=number == 0
        )
        for number in range(2)
    ]
    work = [loop.create_task(client.run(until=FAULT_SECONDS)) for client in clients]
    work += [loop.create_task(client.run(until=FAULT_SECONDS)) for client in recorded]
    work += [loop.create_task(watcher.run(until=FAULT_SECONDS)) for watcher in watchers]
    injector = FaultInjector(replicas, rng=random.Random(rng.getrandbits(64)), election_heavy=election_heavy)
    administrator = SimAdministrator(replicas, rng=random.Random(f"operator {seed}"))
    work.append(loop.create_task(administrator.run(until=FAULT_SECONDS)))
    await injector.run(until=FAULT_SECONDS)
    for task in work:
        await task
    await _heal_and_compare(
        replicas, latency, within=CATCH_UP_SECONDS + (REJOIN_SECONDS if administrator.count else 0.0)
    )
    _check_survival(replicas, acknowledged)
    for name, store in sorted(replicas.stores.items()):
        await store.read_history(partial(replicas.history_checker.check_all, name))
    if not replicas.failures:
        for watcher in watchers:
            await watcher.catch_up(replicas.recorder.reference.revision)
    for failure in replicas.recorder.violations():
        replicas.fail(failure)
    return SimResult(
        seed=seed,
        failures=tuple(replicas.failures),
        acknowledged=len(acknowledged.writes) + acknowledged.counter,
        reads=acknowledged.reads,
        faults=injector.count + administrator.count,
        changes=administrator.done,
        operations=len(replicas.recorder.operations),
        events=sum(1 for watch in replicas.recorder.watches for _ in watch.events()),
        messages=replicas.network.messages,
        revision=max((store.revision for store in replicas.stores.values()), default=0),
        trace=tuple(replicas.trace.lines),
    )


async def _heal_and_compare(replicas: SimReplicas, latency: float, *, within: float) -> None:
    replicas.trace("everything is healed")
    await replicas.heal(latency=latency)
    deadline = replicas.loop.time() + within
    while (reason := replicas.convergence.remaining_difference()) and replicas.loop.time() < deadline:  # noqa: ASYNC110
        await asyncio.sleep(0.05)
    if reason:
        replicas.fail(f"not converged {within:g} s after healing: {reason}")


def _check_survival(replicas: SimReplicas, acknowledged: Acknowledged) -> None:
    """Every member has every acknowledged write, once and at the right revision."""
    for name in replicas.convergence.members():
        if name not in replicas.stores:
            replicas.fail(f"the member {name} does not run")
            continue
        view = replicas.stores[name].view()
        for key, revision in acknowledged.writes.items():
            found = view.get(key)
            if found is None:
                replicas.fail(f"{name} lost {key}, acknowledged at revision {revision}")
            elif (found.create_revision, found.mod_revision) != (revision, revision):
                replicas.fail(f"{name} has {key} at {found.mod_revision}, acknowledged at {revision}")
        counter = view.get(COUNTER)
        if (0 if counter is None else int(counter.value)) < acknowledged.counter:
            replicas.fail(f"{name} lost increments of the counter")


def run_seed(seed: int) -> SimResult:
    """Run one simulation. A seed gives the same result in every process."""
    lines: deque[str] = deque(maxlen=TRACE_LENGTH)
    try:
        return run_virtual(lambda: _simulate(seed, lines))
    except Exception as error:  # noqa: BLE001 - whatever ended it is a finding
        failure = f"the simulation ended with {error!r}"
        return SimResult(seed=seed, failures=(failure,), trace=tuple(lines))


def run_seeds(run: Callable[[int], R], seeds: Iterable[int], *, processes: int) -> Iterable[R]:
    """Run simulations in parallel. The results are in the order of the seeds."""
    if processes <= 1:
        yield from map(run, seeds)
        return
    context = multiprocessing.get_context("spawn")
    with context.Pool(processes, initializer=silence_logs) as pool:
        yield from pool.imap(run, seeds, chunksize=4)


def silence_logs() -> None:
    """Hide the components' warnings, which are normal here."""
    logger = logging.getLogger("h9s")
    logger.setLevel(logging.ERROR)
    logger.addHandler(logging.NullHandler())
