"""The reads and writes of a drain, which howbectl and the gateway share. `drain_decision` decides."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.plans_pb2 import PlanFinding, PlanResponse
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.last_copies import kept_on
from h9s.client.nodes.drain_decision import Copies, DrainState, DrainStep, copies_on, decide_drain
from h9s.client.nodes.drain_selection import DrainOptions
from h9s.errors import ForbiddenError, NotFoundError, RefusedError
from h9s.presentation import plans

if TYPE_CHECKING:
    from h9s.client.client import Client


def cordon(node: Node) -> None:
    """Mark the node as unschedulable, in place."""
    node.spec.unschedulable = True


async def pods_on(client: Client, name: str) -> Sequence[Pod]:
    """Return the pods of a node, in all namespaces."""
    return (await client.list(Pod, field_selector=f"spec.nodeName={name}")).items


def problems_when_off(plan: PlanResponse) -> list[PlanFinding]:
    """Return the problems that arise only when the drained machines are also turned off: the loss of the
    quorum or of an address."""
    return [each for each in plans.problems(*plan.losses) if each.reason in ("NoMajority", "AddressLost")]


async def read_copies(client: Client, name: str) -> Copies:
    """Return the node's replicated volumes, or only a warning if the user may not read them."""
    try:
        records = kept_on((await client.list(ReplicatedVolume)).items, name)
        nodes = (await client.list(Node)).items if records else ()
    except ForbiddenError as error:
        return Copies(warning=f"replicated volumes are not checked: {error.message}")
    return copies_on(name, records, nodes)


async def read_state(client: Client, name: str) -> DrainState:
    """Return what a decision about the drain of this node needs to know."""
    return DrainState(
        await client.get(Node, name), await pods_on(client, name), await read_copies(client, name)
    )


async def next_step(
    client: Client, state: DrainState, uids: Collection[str], draining: DrainOptions
) -> DrainStep:
    """Return what `decide_drain` says, but raise a refusal as RefusedError. If the node is drained, delete
    its drain guard."""
    step = decide_drain(state, uids, draining)
    if step.refusal:
        raise RefusedError(step.refusal)
    if step.guard is not None and not draining.dry_run:
        # The drain guard does no harm if it stays until the node is uncordoned.
        with suppress(NotFoundError, ForbiddenError):
            await client.delete(Pod, step.guard.metadata.name, step.guard.metadata.namespace)
    return step
