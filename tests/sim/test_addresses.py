"""Services and nodes come and go at many replicas while leaders fail: no address is given twice or lost."""

from __future__ import annotations

import asyncio
import random

import pytest

from cluster.sim.faults import FaultInjector
from cluster.sim.observed_store import ObservedStore
from cluster.sim.replicas import SimReplicas
from h9s._pb import api_pb2
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.apiserver.commit.committer import Committer
from h9s.client.operations import create
from h9s.clock import LoopClock
from h9s.errors import H9sError
from h9s.pki import ROLE_ADMIN, Identity
from h9s.testing.virtual_loop import run_virtual
from tests.builders.metadata import namespace
from tests.builders.services import small_network
from tests.unit.apiserver.allocations import REFUSED, Step, assert_true_to_what_there_is

SECONDS = 15.0
CLIENTS = 5
ADMIN = Identity("root", ROLE_ADMIN)
NAMES = ("a", "b", "c", "d", "e", "n1", "n2", "n3")


class Apiservers:
    """A committer before each replica's store, for as long as the replica lives."""

    def __init__(self, replicas: SimReplicas, rng: random.Random) -> None:
        self.replicas = replicas
        self.rng = rng
        self.done = 0
        self._clock = LoopClock(replicas.loop)
        self._committers: dict[str, tuple[ObservedStore, Committer]] = {}

    def _committer(self, name: str) -> Committer:
        store = self.replicas.stores[name]
        known = self._committers.get(name)
        if known is None or known[0] is not store:
            rng = random.Random(self.rng.getrandbits(64))
            known = self._committers[name] = (store, Committer(store, clock=self._clock, rng=rng))
        return known[1]

    async def send(self, request: api_pb2.CommitRequest, *, until: float, caller: Identity = ADMIN) -> None:
        """Ask one replica after the other under one id until there is an answer."""
        while self.replicas.loop.time() < until:
            leaders = self.replicas.ready_leaders()
            name = self.rng.choice(leaders or [""])
            try:
                if name in self.replicas.responsive:
                    await self._committer(name).commit(request, caller, timeout=self.rng.choice((0.1, 1.0)))
                    self.done += 1
                    return
            except REFUSED:
                return
            except H9sError:
                pass
            await asyncio.sleep(0.05)

    def request(self, *ops: api_pb2.Operation) -> api_pb2.CommitRequest:
        request_id = api_pb2.RequestId(
            nonce=self.rng.randbytes(16), issued_at_ms=int(self._clock.wall() * 1000)
        )
        return api_pb2.CommitRequest(request_id=request_id, operations=ops)

    async def client(self, *, until: float) -> None:
        while self.replicas.loop.time() < until:
            steps = [self._step() for _ in range(self.rng.choice((1, 1, 2)))]
            await self.send(self.request(*(step.operation() for step in steps)), until=until)
            for name in self.replicas.alive:
                assert_true_to_what_there_is(self.replicas.stores[name].view())
            await asyncio.sleep(self.rng.uniform(0, 0.1))

    def _step(self) -> Step:
        choice = self.rng.choice
        return Step(
            verb=choice(("create", "create", "update", "delete")),
            name=choice(NAMES),
            type=choice(("ClusterIP", "NodePort", "LoadBalancer", "ExternalName")),
            ports=tuple(self.rng.sample(range(1, 5), self.rng.randint(1, 3))),
            address=choice(("", "", "10.96.0.1", "10.96.0.17", "None")),
            local=choice((True, False)),
        )


async def live(seed: int) -> Apiservers:
    rng, loop = random.Random(seed), asyncio.get_running_loop()
    replicas = SimReplicas(("r1", "r2", "r3"), rng=rng, loop=loop, latency=0.002)
    for name in replicas.names:
        await replicas.start(name)
    servers = Apiservers(replicas, rng)
    first = servers.request(create(small_network()), create(namespace("default")))
    await servers.send(first, until=loop.time() + 30, caller=SYSTEM)
    assert servers.done, "there is no leader"
    until = loop.time() + SECONDS
    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(FaultInjector(replicas, rng=rng).run(until=until))
        for _ in range(CLIENTS):
            tasks.create_task(servers.client(until=until))
    await replicas.heal(latency=0.002)
    async with asyncio.timeout(60):
        while replicas.convergence.remaining_difference() and not replicas.failures:
            await asyncio.sleep(0.05)
    for name in replicas.alive:
        assert_true_to_what_there_is(replicas.stores[name].view())
    return servers


@pytest.mark.parametrize("seed", range(4))
def test_no_address_is_given_twice_or_lost_while_leaders_fail(seed):
    found: list[Apiservers] = []

    async def run() -> None:
        found.append(await live(seed))

    run_virtual(run)
    assert found[0].replicas.failures == []
    assert found[0].done > 10
