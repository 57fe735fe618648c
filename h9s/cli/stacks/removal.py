"""Removes a stack."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb.core_pb2 import Event, Namespace, Pod
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.kinds import KINDS, ApiObject, Kind
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.pods import is_on_lost_node
from h9s.api.token_volume import ROOT_CA_CONFIG_MAP
from h9s.cli.errors import print_warning
from h9s.cli.printers.objects import object_name
from h9s.cli.resources.commits import commit_in_batches
from h9s.cli.resources.delete import wait_until_deleted
from h9s.cli.resources.read import watch_selected
from h9s.cli.resources.transfers import helpers_of
from h9s.cli.resources.waiting import waiting_for
from h9s.cli.stacks.images import remove_unused_images
from h9s.client import operations
from h9s.concurrency.bounded import gather_bounded
from h9s.conventions.stack_volumes import IS_COPY
from h9s.errors import ForbiddenError, InvalidError, NotFoundError
from h9s.stacks.members import Stack, list_labelled, read_members, stack_of, was_deployed
from h9s.stacks.proxies import effects_on_others, ended_grant

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The cluster puts these into every namespace.
_IN_EVERY_NAMESPACE = ("serviceaccount/default", f"configmap/{ROOT_CA_CONFIG_MAP}")


@dataclass(frozen=True)
class Removal:
    """The objects that were deleted, and the names of the volumes that stay."""

    deleted: Sequence[ApiObject]
    kept_volumes: Sequence[str]


async def remove_stack(
    client: Client, stack: Stack, *, volumes: bool, custom_kinds: Sequence[Kind], is_pruning: bool = False
) -> Removal:
    """Delete the objects of a stack in one transaction; its claims only if `volumes`. Its namespace goes
    too if the stack has created it and nothing else is in it. Its built images go as well. `is_pruning`: the
    namespace stays, and so do the claims of copied folders."""
    members = await read_members(client, stack)
    data = [
        c
        for c in members
        if isinstance(c, PersistentVolumeClaim) and (is_pruning or IS_COPY not in c.metadata.annotations)
    ]
    kept = [] if volumes else data
    doomed = [each for each in members if each not in kept]
    doomed += await _own_volumes(client, stack, doomed)
    doomed += await ended_grant(client, stack, members, ())
    # A howbectl that was killed may have left one, which would hold its claim.
    claims = [each.metadata.name for each in doomed if isinstance(each, PersistentVolumeClaim)]
    doomed += await helpers_of(client, stack.namespace, claims) if claims else []
    if not (kept or is_pruning) and (
        namespace := await _unused_namespace(client, stack, doomed, custom_kinds)
    ):
        doomed.append(namespace)
    deletions = [operations.delete(each, propagation_policy="Background") for each in doomed]
    async for _ in commit_in_batches(client, deletions):
        pass
    for effect in await effects_on_others(
        client, stack, [Step(Action.PRUNE, it, before=it) for it in doomed]
    ):
        print_warning(effect)
    await remove_unused_images(client, stack, in_use=())
    return Removal(doomed, [each.metadata.name for each in kept])


async def _own_volumes(client: Client, stack: Stack, doomed: Sequence[ApiObject]) -> list[ApiObject]:
    """Return the PersistentVolumes that the stack has brought for these claims, as for NFS."""
    names = {each.spec.volume_name for each in doomed if isinstance(each, PersistentVolumeClaim)} - {""}
    try:
        found = await list_labelled(client, [PersistentVolume], "", stack.selector) if names else []
    except ForbiddenError:  # such a user cannot have created any
        return []
    return [each for each in found if each.metadata.name in names and was_deployed(each)]


async def _unused_namespace(
    client: Client, stack: Stack, doomed: Sequence[ApiObject], custom_kinds: Sequence[Kind]
) -> Namespace | None:
    kinds = [kind for kind in (*KINDS, *custom_kinds) if kind.namespaced and kind.message is not Event]
    try:
        namespace = await client.get(Namespace, stack.namespace)
        if stack_of(namespace) != stack.name:
            return None
        await client.commit([operations.delete(namespace)], dry_run=True)
        listings = await gather_bounded(client.list(kind, stack.namespace) for kind in kinds)
    except (ForbiddenError, InvalidError, NotFoundError):
        # Whoever cannot see all that is in it must leave it. An older apiserver does not know all kinds.
        return None
    going = {each.metadata.uid for each in doomed}
    present = [each for listing in listings for each in listing.items]
    if any(isinstance(each, Pod) and is_on_lost_node(each) for each in present):
        # It would be neither gone nor usable until that node is back.
        return None
    return (
        namespace if all(each.metadata.uid in going or _is_derived(each, stack) for each in present) else None
    )


def _is_derived(message: ApiObject, stack: Stack) -> bool:
    """Whether the cluster has made it, and not a user."""
    if stack_of(message) == stack.name and (
        message.metadata.owner_references or isinstance(message, Endpoints)
    ):
        return True
    return object_name(message) in _IN_EVERY_NAMESPACE


async def wait_until_removed(client: Client, stack: Stack, removal: Removal, *, timeout: float) -> None:
    """Wait until the deleted objects and the stack's pods are gone; not for those of lost nodes. Raises
    CommandError after `timeout` seconds (0: no limit)."""
    left: list[str] = []
    async with waiting_for(lambda: f"the deletion of {', '.join(left)}", timeout):
        async with aclosing(watch_selected(client, Pod, stack.namespace, stack.selector)) as states:
            async for pods in states:
                own = [pod for pod in pods if pod.metadata.owner_references]
                left = [object_name(pod) for pod in own if not is_on_lost_node(pod)]
                if not left:
                    break
        for pod in own:
            print_warning(f"{object_name(pod)} ends when node {pod.spec.node_name} is back or deleted")
        # Claims and the namespace stay as long as pods use them.
        for message in () if own else removal.deleted:
            left = [object_name(message)]
            await wait_until_deleted(client, [message], timeout=0)
