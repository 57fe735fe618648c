"""The steps of a drain, which howbectl and the gateway share. `drain_selection` chooses the pods."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.plans_pb2 import PlanFinding, PlanResponse
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.nodes import drain_guards
from h9s.api.volumes import storage
from h9s.api.volumes.last_copies import claims_of, kept_on, last_on
from h9s.client.nodes.drain_selection import DrainOptions, DrainSelection, select_pods
from h9s.errors import ForbiddenError, NotFoundError, RefusedError
from h9s.presentation import plans

if TYPE_CHECKING:
    from h9s.client.client import Client


class Copies(NamedTuple):
    """The replicated volumes that have a copy on a node."""

    #: The volumes that can do without the node.
    spared: Sequence[ReplicatedVolume] = ()
    #: The volumes whose last usable copy is on the node.
    last: Sequence[ReplicatedVolume] = ()
    #: A warning if the user may not read the volumes or the nodes, so that nothing was checked.
    warning: str = ""


def cordon(node: Node) -> None:
    """Mark the node as unschedulable, in place."""
    node.spec.unschedulable = True


async def pods_on(client: Client, name: str) -> Sequence[Pod]:
    """Return the pods of a node, in all namespaces."""
    return (await client.list(Pod, field_selector=f"spec.nodeName={name}")).items


def choose_pods(name: str, node_pods: Sequence[Pod], draining: DrainOptions) -> DrainSelection:
    """Return which pods are evicted. Raises RefusedError if the options do not allow the drain."""
    chosen = select_pods(node_pods, draining)
    if chosen.errors:
        raise RefusedError(f"cannot drain node {name!r}: it has " + "; it has ".join(chosen.errors))
    return chosen


def problems_when_off(plan: PlanResponse) -> list[PlanFinding]:
    """Return the problems that arise only when the drained machines are also turned off: the loss of the
    quorum or of an address."""
    return [each for each in plans.problems(*plan.losses) if each.reason in ("NoMajority", "AddressLost")]


async def check_copies(client: Client, name: str, draining: DrainOptions) -> Copies:
    """Return the node's replicated volumes. Raises RefusedError if it has the last usable copy of one, unless
    the options allow that."""
    try:
        records = kept_on((await client.list(ReplicatedVolume)).items, name)
        nodes = (await client.list(Node)).items if records else ()
    except ForbiddenError as error:
        return Copies(warning=f"replicated volumes are not checked: {error.message}")
    last = last_on(records, name, nodes)
    if last and not draining.allow_last_copy:
        raise RefusedError(
            f"cannot drain node {name!r}: no other node that is ready and not cordoned has a current copy of "
            f"the claims {claims_of(last)} (see `howbectl volume ls -A`; --allow-last-copy stops their pods)"
        )
    return Copies([each for each in records if each not in last], last)


async def claims_switching_over(client: Client, name: str, draining: DrainOptions) -> str:
    """Return the claims whose volumes still wait for their switchover, as a text for a message.

    Such a volume can do without the node and no pod there uses it, but its primary is still on the node.
    """
    copies = await check_copies(client, name, draining)
    staying = await pods_on(client, name)
    used = {(pod.metadata.namespace, claim) for pod in staying for claim in storage.claim_names(pod)}
    return claims_of(
        each
        for each in copies.spared
        if each.status.primary == name and (each.spec.claim_namespace, each.spec.claim_name) not in used
    )


async def release_node(client: Client, name: str, draining: DrainOptions) -> list[str]:
    """End the drain of a node that has copies of replicated volumes: delete its drain guard, the placeholder
    pod that holds up drains. Return warnings about the time in which the node is off."""
    copies = await check_copies(client, name, draining)
    if not draining.dry_run:
        # The drain guard does no harm if it stays until the node is uncordoned.
        with suppress(NotFoundError, ForbiddenError):
            await client.delete(Pod, drain_guards.name_for(name), drain_guards.NAMESPACE)
    return [
        f"while {name} is off, these claims {fate}: {claims_of(records)}"
        for records, fate in ((copies.spared, "have one copy"), (copies.last, "cannot be used"))
        if records
    ]
