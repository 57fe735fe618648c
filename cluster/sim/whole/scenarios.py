"""What happens to a generated cluster. The seed chooses the cluster, the scenario and all its moments."""

from __future__ import annotations

import asyncio
import copy
import random
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from cluster.sim.whole.cluster import APISERVER, CONTROLLERS, HOWBELET, SCHEDULER, SimCluster, simulate
from cluster.sim.whole.generator import ZONE, generate_nodes, generate_objects, generate_workload
from h9s._pb.apps_pb2 import DaemonSet, Deployment, StatefulSet
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node, Pod
from h9s.api.network.paths import RECOVERY_SECONDS, has_bad_network
from h9s.client import operations
from h9s.client.election import NAMESPACE
from h9s.concurrency.time_limit import time_limit
from h9s.errors import (
    AlreadyExistsError,
    ConflictError,
    NotFoundError,
    RefusedError,
    TimeoutExpiredError,
    TooManyDisruptionsError,
)
from h9s.settings.table import Rebalancing

#: Longer than any controller waits before it tries again.
_QUIET_SECONDS = 35.0


async def zone_outage(cluster: SimCluster, rng: random.Random) -> None:
    """A zone, with one of the servers, loses its power or its network. The rest has to settle without it."""
    zone = rng.choice("abc")
    await _lose(cluster, rng, *(name for name, node in cluster.nodes.items() if node.labels[ZONE] == zone))
    await cluster.rest()


async def flapping_node(cluster: SimCluster, rng: random.Random) -> None:
    """A machine or its howbelet goes and comes, for about as long as it takes to notice and to evict."""
    name = rng.choice(cluster.machines)
    for _ in range(rng.randint(3, 6)):
        await (cluster.kill(name, HOWBELET) if rng.random() < 0.2 else _lose(cluster, rng, name))
        await asyncio.sleep(rng.uniform(1.0, 18.0))
        await cluster.power_on(name)
        await asyncio.sleep(rng.uniform(0.1, 8.0))


async def leaders_killed_in_rollout(cluster: SimCluster, rng: random.Random) -> None:
    """All workloads roll out at once, while the leader of each of the three elections is killed."""
    await _roll_out(cluster)
    for program in rng.sample((APISERVER, SCHEDULER, CONTROLLERS), 3):
        await asyncio.sleep(rng.uniform(0.0, 2.0))
        if program == APISERVER:
            leader = (await cluster.admin.cluster_status()).leader_id
        else:
            holder = (await cluster.admin.get(Lease, f"howbe-{program}", NAMESPACE)).spec.holder_identity
            leader = holder.rpartition(".")[0]
        await cluster.kill(leader, program)
        await asyncio.sleep(rng.uniform(0.5, 10.0))
        await cluster.power_on(leader)


async def back_after_a_week(cluster: SimCluster, rng: random.Random) -> None:
    """A machine misses a rollout, and the history that its watches need. Most of each day is skipped."""
    name = rng.choice(cluster.machines)
    await _lose(cluster, rng, name)
    await cluster.rest()
    if rng.random() < 0.4:
        # What an administrator is told to do, so that its StatefulSets' pods run elsewhere.
        await cluster.power_off(name)
        await cluster.admin.delete(Node, name)
    missed = cluster.store.revision
    await _roll_out(cluster)
    for _ in range(7):
        cluster.loop.skip(24 * 3600.0)
        await asyncio.sleep(8.0)
    await cluster.rest()
    first = await cluster.store.read_history(lambda history: history.first_revision)
    assert first > missed, "the history of last week is still there"


async def hanging_apiservers(cluster: SimCluster, rng: random.Random) -> None:
    """Each apiserver hangs in turn, until it wakes up or is restarted. No node may lose its Ready."""
    cluster.invariants.nodes_must_stay_ready = True
    for name in rng.sample(cluster.servers, len(cluster.servers)):
        cluster.hang(name, APISERVER)
        await asyncio.sleep(rng.choice((rng.uniform(0.5, 10.0), rng.uniform(25.0, 45.0))))
        if rng.random() < 0.5:
            await cluster.kill(name, APISERVER)
        await cluster.power_on(name)
        await asyncio.sleep(rng.uniform(2.0, 8.0))


async def orderly_shutdowns(cluster: SimCluster, rng: random.Random) -> None:
    """One or two machines shut down at about the same time, perhaps in a rollout. Some lose their power
    before they are done."""

    async def shut_down(name: str) -> None:
        await asyncio.sleep(rng.uniform(0.0, 3.0))
        with suppress(TimeoutError):
            async with time_limit(rng.choice((None, None, rng.uniform(0.0, 4.0)))):
                await cluster.shut_down(name)
        await cluster.power_off(name)
        await asyncio.sleep(rng.uniform(1.0, 25.0))
        await cluster.power_on(name)

    rollouts = [_roll_out(cluster)] if rng.random() < 0.3 else []
    await asyncio.gather(*rollouts, *map(shut_down, rng.sample(cluster.machines, rng.randint(1, 2))))


async def sick_server(cluster: SimCluster, rng: random.Random) -> None:
    """In a rollout, the leader or the active controller manager gets a fault that it survives. The leadership
    must leave a bad port and a wrong clock, and the Leases a bad port."""
    name = rng.choice((cluster.store.replica_id, *cluster.active[CONTROLLERS]))
    fault = rng.choice(("port", "commits", "clock"))
    if fault == "port":
        cluster.break_port(name)
    elif fault == "commits":
        cluster.lose_commits(name)
    else:
        cluster.set_clock(name, seconds_ahead=rng.choice((-3600.0, 3600.0)))
    await asyncio.sleep(rng.uniform(0.0, 5.0))
    await _roll_out(cluster)
    await asyncio.sleep(20.0)
    assert fault == "commits" or name not in cluster.replicas.ready_leaders(), f"{name} still leads"
    for program, machines in cluster.active.items():
        assert fault != "port" or name not in machines, f"the {program} of {name} is still active"
    cluster.mend(name)


async def bad_network(cluster: SimCluster, rng: random.Random) -> None:
    """The port of a machine loses packets, or all large ones. That node is given up, and no other."""
    await cluster.measure_paths()
    await asyncio.sleep(5.0)
    name = rng.choice(list(cluster.nodes))
    if rng.random() < 0.5:
        cluster.break_port(name)
    else:
        cluster.lose_packets(name, rng.uniform(0.2, 0.4))
    await asyncio.sleep(40.0)
    given_up = [node.metadata.name for node in cluster.objects(Node) if has_bad_network(node)]
    assert given_up == [name], f"{given_up} are given up instead of {name}"
    cluster.mend(name)
    await asyncio.sleep(RECOVERY_SECONDS + 15.0)
    assert not any(map(has_bad_network, cluster.objects(Node))), f"{name} has not returned"


SCENARIOS = (
    zone_outage,
    flapping_node,
    leaders_killed_in_rollout,
    back_after_a_week,
    hanging_apiservers,
    orderly_shutdowns,
    sick_server,
    bad_network,
)


async def _lose(cluster: SimCluster, rng: random.Random, *machines: str) -> None:
    keep_running = rng.random() < 0.5
    for machine in machines:
        if keep_running:
            cluster.cut(machine)
        else:
            await cluster.power_off(machine)


async def _roll_out(cluster: SimCluster) -> None:
    def new_image(workload: Any) -> None:
        workload.spec.template.spec.containers[0].image = "app:2"

    workloads: list[Any] = [
        *cluster.objects(Deployment),
        *cluster.objects(StatefulSet),
        *cluster.objects(DaemonSet),
    ]
    await asyncio.gather(*(cluster.edit(each, new_image) for each in workloads))


async def _drain(cluster: SimCluster, rng: random.Random) -> None:
    """Somebody tries for a while to empty a node, whatever else goes on."""
    grace = rng.choice((None, None, 0, 1))

    async def evict(pod: Pod) -> None:
        with suppress(TooManyDisruptionsError, NotFoundError, ConflictError, TimeoutExpiredError):
            await cluster.admin.commit([operations.evict(pod, grace_period_seconds=grace)])

    await asyncio.sleep(rng.uniform(0.0, 10.0))
    node = rng.choice(cluster.objects(Node))
    await cluster.edit(node, lambda stored: setattr(stored.spec, "unschedulable", True))
    for _ in range(8):
        await asyncio.gather(
            *(evict(pod) for pod in cluster.objects(Pod) if pod.spec.node_name == node.metadata.name)
        )
        await asyncio.sleep(1.0)
    with suppress(NotFoundError):
        await cluster.edit(node, lambda stored: setattr(stored.spec, "unschedulable", False))


async def _meddle(cluster: SimCluster, rng: random.Random) -> None:
    """Somebody tries to get rid of pods in all ways that force nothing, whatever else goes on."""
    for _ in range(4):
        await asyncio.sleep(rng.uniform(0.0, 6.0))
        sets = cluster.objects(StatefulSet)
        apps = {each.metadata.name for each in sets} | {
            each.metadata.name
            for each in cluster.objects(Deployment)
            if each.spec.strategy.type == "Recreate"
        }
        if not (members := [pod for pod in cluster.objects(Pod) if pod.metadata.labels.get("app") in apps]):
            return
        pod, way = copy.deepcopy(rng.choice(members)), rng.choice(("delete", "fail", "renew"))
        cluster.invariants.counts["meddlings"] += 1
        with suppress(RefusedError, NotFoundError, ConflictError):
            if way == "renew" and sets:
                await renew(cluster, rng.choice(sets), rng.choice(("Background", "Orphan")))
            elif way == "fail":
                pod.status.phase = "Failed"
                await cluster.admin.commit([operations.update_status(pod)])
            else:
                await cluster.admin.commit(
                    [operations.delete(pod, grace_period_seconds=rng.choice((None, 1)))]
                )


async def renew(cluster: SimCluster, workload: StatefulSet, policy: str) -> None:
    """Delete a StatefulSet without a grace period, and create it again as soon as it is gone."""
    await cluster.admin.commit(
        [operations.delete(workload, grace_period_seconds=0, propagation_policy=policy)]
    )
    again = copy.deepcopy(workload)
    again.metadata.resource_version = ""
    while True:
        with suppress(AlreadyExistsError):
            await cluster.create([again])
            return
        await asyncio.sleep(0.5)


async def _deploy_important(cluster: SimCluster, rng: random.Random) -> None:
    await asyncio.sleep(rng.uniform(0.0, 15.0))
    made: list[Any] = list(generate_workload(rng, "Deployment", "important", rng.randint(2, 4), 800))
    made[0].spec.template.spec.priority_class_name = "high"
    await cluster.create(made)


@dataclass
class Result:
    """What became of a seed."""

    seed: int
    failures: tuple[str, ...] = ()
    trace: tuple[str, ...] = ()
    numbers: Counter[str] = field(default_factory=Counter)

    def counts(self) -> dict[str, int]:
        """The numbers that are summed up over all seeds."""
        return self.numbers


def run_seed(seed: int) -> Result:
    """Run one simulation. A seed gives the same result in every process."""
    rng, result = random.Random(seed), Result(seed)
    nodes, scenario = generate_nodes(rng), SCENARIOS[seed % len(SCENARIOS)]

    async def story(cluster: SimCluster) -> None:
        try:
            await cluster.create(generate_objects(rng, nodes))
            if rng.random() < 0.7:
                setting = Rebalancing(after=rng.choice((1, 10)), single_replicas=rng.random() < 0.5)
                await cluster.create([setting.as_object()])
            await cluster.rest(4.0)
            cluster.trace(f"the scenario {scenario.__name__} begins")
            cluster.network.stalls = rng.choice((0.0, 0.01, 0.05))
            acts = (scenario, *(act for act in (_drain, _meddle, _deploy_important) if rng.random() < 0.6))
            await asyncio.gather(*(act(cluster, random.Random(rng.getrandbits(64))) for act in acts))
            for machine in cluster.machines:
                await cluster.power_on(machine)
            await cluster.rest(_QUIET_SECONDS)
            for violation in cluster.invariants.at_rest():
                cluster.fail(violation)
        finally:
            result.trace, result.numbers = tuple(cluster.trace.lines), cluster.invariants.counts.copy()

    try:
        simulate(story, nodes, servers=("n1", "n2", "n3"), seed=seed)
    except Exception as error:  # noqa: BLE001 - whatever ended it is a finding
        result.failures = (f"{scenario.__name__}: {error!r}",)
    return result
