"""What howbectl and the gateway check before a user asks for a reboot or a drill."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.plans_pb2 import PlanResponse
from h9s.client import operations
from h9s.client.machines.maintenance_plans import (
    eviction_refusal,
    plan_absence,
    plan_refusal,
    restart_sequence,
)
from h9s.client.nodes.drain_steps import pods_on
from h9s.errors import RefusedError

if TYPE_CHECKING:
    from h9s.client.client import Client


class Turn(NamedTuple):
    """The plan for one machine of a Maintenance."""

    machine: str
    plan: PlanResponse
    pods: Sequence[Pod]
    #: Why the machine must be left alone, or "".
    refusal: str


async def plan_turns(client: Client, maintenance: Maintenance) -> AsyncIterator[Turn]:
    """Yield the plan for each machine, in the order of their turns. This changes nothing.

    Raises RefusedError if the cluster cannot carry out Maintenances, and whatever creating this one would
    raise.
    """
    from h9s.client.cluster.cluster_settings import read_cluster_settings

    cluster = await client.cluster_status()
    spec = maintenance.spec
    await client.commit([operations.create(maintenance)], dry_run=True)
    if not (await read_cluster_settings(client)).status.servers:
        raise RefusedError(
            "this needs machines that were installed with `h9s server --install`. The nodes of `h9s up` "
            "share your computer, which h9s never reboots or cuts off"
        )
    nodes = {each.metadata.name: each for each in (await client.list(Node)).items}
    for name in list(dict.fromkeys(spec.machines)) or restart_sequence(cluster, nodes.values()):
        plan = await plan_absence(client, spec, name, nodes.get(name))
        node_pods = await pods_on(client, name)
        refusal = eviction_refusal(spec, name, node_pods) or plan_refusal(spec, plan, nodes.get(name))
        yield Turn(name, plan, node_pods, refusal)
