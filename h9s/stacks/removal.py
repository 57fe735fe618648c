"""Removes a stack.

1. Its objects and its built images are deleted. The claims with data stay, unless the user asks otherwise.
2. Its history and its checkpoints stay for as long as any claim does. The data there may need the stored
   passwords.
3. Its namespace is deleted if the stack has created it, and nothing else is in it.
"""

from __future__ import annotations

import hashlib
from collections.abc import Awaitable, Callable, Collection, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING

from h9s._pb import api_pb2
from h9s._pb.config_pb2 import Secret
from h9s._pb.core_pb2 import Event, Namespace, Pod
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.services_pb2 import Endpoints
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.updates_pb2 import StackUpdate
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.access.token_volume import ROOT_CA_CONFIG_MAP
from h9s.api.kinds import KINDS, ApiObject, Kind
from h9s.api.managed_fields.steps import Action, Step
from h9s.api.objects import object_name
from h9s.api.stacks.stack_volumes import is_helper
from h9s.api.volumes import snapshot_groups, storage
from h9s.api.volumes.snapshot_groups import KEPT_FOR
from h9s.api.workloads.pods import is_on_lost_node
from h9s.client import operations
from h9s.client.objects.commits import commit_in_batches
from h9s.client.objects.served_objects import list_if_visible
from h9s.client.reporter import Reporter
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, InvalidError, NotFoundError, RefusedError
from h9s.stacks.data import forgetful_services
from h9s.stacks.history.storage import history_objects
from h9s.stacks.images import remove_unused_images
from h9s.stacks.members import (
    Stack,
    is_data,
    list_labelled,
    no_such_stack,
    read_members,
    stack_of,
    was_deployed,
)
from h9s.stacks.proxies import effects_on_others, ended_grant
from h9s.stacks.syncs import sync_warnings

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The cluster puts these into every namespace.
_IN_EVERY_NAMESPACE = ("serviceaccount/default", f"configmap/{ROOT_CA_CONFIG_MAP}")


@dataclass(frozen=True)
class Removal:
    """The objects that were deleted, and the names of the volumes and checkpoints that stay."""

    deleted: Sequence[ApiObject]
    kept_volumes: Sequence[str]
    kept_checkpoints: Sequence[str]
    #: Changes when the stack gains, loses or replaces an object.
    checksum: str
    #: The services whose unnamed volumes are deleted with their pods, even if the claims stay.
    forgetful: Sequence[str]


async def remove_stack_in_batches(
    client: Client,
    stack: Stack,
    reporter: Reporter,
    *,
    volumes: bool,
    custom_kinds: Sequence[Kind],
    is_pruning: bool = False,
) -> Removal:
    """Do what `remove_stack` describes, in as few transactions as possible."""

    async def commit(deletions: Sequence[api_pb2.Operation]) -> None:
        async for _ in commit_in_batches(client, deletions, reporter):
            pass

    return await remove_stack(
        client,
        stack,
        commit,
        reporter.warn,
        volumes=volumes,
        custom_kinds=custom_kinds,
        is_pruning=is_pruning,
    )


async def remove_stack(
    client: Client,
    stack: Stack,
    commit: Callable[[Sequence[api_pb2.Operation]], Awaitable[None]],
    warn: Callable[[str], None],
    *,
    volumes: bool | Collection[str],
    custom_kinds: Sequence[Kind],
    is_pruning: bool = False,
    dry_run: bool = False,
    if_checksum: str = "",
) -> Removal:
    """Remove a stack. Raises RefusedError if there is no such stack, or if it is not as the user has seen it.

    `volumes` says whether the claims are deleted. If it names them, it must name exactly those that the stack
    has. `if_checksum` is the checksum of an earlier dry run, which must still hold. With `is_pruning`, the
    namespace stays, and so do the claims of copied folders. With `dry_run`, `commit` must make a dry run too.
    """
    members = await read_members(client, stack)
    history = await history_objects(client, stack)
    if not (members or history):
        raise await no_such_stack(client, stack)
    claims = [each for each in members if isinstance(each, PersistentVolumeClaim)]
    data = claims if is_pruning else [each for each in claims if is_data(each)]
    checksum = _checksum(members)
    if not isinstance(volumes, bool) and volumes:
        _require_all_volumes(stack, volumes, data)
    if if_checksum not in ("", checksum):
        raise RefusedError(f"nothing was removed, because stack {stack.name} has changed: look at it again")

    kept = [] if volumes else data
    # Secrets with variables must not stop a user who could remove the stack when it had none.
    secrets = [each for each in members if isinstance(each, Secret)]
    kept_secrets = [] if await _deletable(client, secrets, "the stack's Secrets stay", warn) else secrets
    doomed = [each for each in members if each not in kept and each not in kept_secrets]
    leftovers = await _leftovers_of_updates(client, stack)
    checkpoints = [each for each in leftovers if kept and _is_taken_checkpoint(each)]
    doomed += [each for each in leftovers if each not in checkpoints]
    doomed += await _own_volumes(client, stack, doomed)
    doomed += await ended_grant(client, stack, members, ())
    doomed += await _transfer_pods(client, stack, doomed)
    doomed_history = [] if kept else await _deletable(client, history, "the stack's history stays", warn)
    if not (kept or is_pruning):
        namespace = await _unused_namespace(client, stack, [*doomed, *doomed_history], custom_kinds)
        if namespace is not None:
            doomed.append(namespace)

    warnings = [] if is_pruning else await sync_warnings(client, stack, members, "deploys the stack again")
    replaced = await list_if_visible(
        client, PersistentVolumeClaim, stack.namespace, f"{KEPT_FOR}={stack.name}"
    )
    if volumes and replaced:
        names = ", ".join(each.metadata.name for each in replaced)
        warnings.append(
            f"the claims with data that a rollback has replaced stay until you delete them: {names}"
        )
    await commit(
        [operations.delete(each, propagation_policy="Background") for each in (*doomed_history, *doomed)]
    )
    warnings += await effects_on_others(client, stack, [Step(Action.PRUNE, it, before=it) for it in doomed])
    for warning in warnings:
        warn(warning)
    if not dry_run:
        await remove_unused_images(client, stack, (), warn)
    return Removal(
        deleted=doomed,
        kept_volumes=[each.metadata.name for each in kept],
        kept_checkpoints=[each.metadata.name for each in checkpoints],
        checksum=checksum,
        forgetful=forgetful_services(members),
    )


def _checksum(members: Sequence[ApiObject]) -> str:
    uids = sorted(each.metadata.uid for each in members)
    return hashlib.sha256(" ".join(uids).encode()).hexdigest()[:16]


def _require_all_volumes(
    stack: Stack, named: Collection[str], claims: Sequence[PersistentVolumeClaim]
) -> None:
    """Refuse unless the user has named exactly the stack's volumes, so that none is deleted unseen."""
    names = sorted(each.metadata.name for each in claims)
    if sorted(named) != names:
        raise RefusedError(
            f"nothing was removed, because the volumes to delete are not those of stack {stack.name}, which"
            f" has {', '.join(names) or 'none'}"
        )


async def _deletable(
    client: Client, objects: Sequence[ApiObject], consequence: str, warn: Callable[[str], None]
) -> Sequence[ApiObject]:
    """Return the objects. If the user may not delete them, warn of the consequence and return none."""
    try:
        # One of each kind tells, and all of them may not fit into a transaction.
        if samples := {type(each): each for each in objects}.values():
            await client.commit([operations.delete(each) for each in samples], dry_run=True)
    except ForbiddenError as error:
        warn(f"{consequence}: {error.message}")
        return []
    return objects


async def _leftovers_of_updates(client: Client, stack: Stack) -> list[ApiObject]:
    kinds: tuple[type[ApiObject], ...] = (SnapshotGroup, GroupRestore, ImagePull, StackUpdate)
    found = await gather_bounded(
        list_if_visible(client, cls, stack.namespace, stack.selector) for cls in kinds
    )
    return [each for listing in found for each in listing]


def _is_taken_checkpoint(message: ApiObject) -> bool:
    """A checkpoint that is not taken yet must not stay, because it would hold back the next deploy."""
    return isinstance(message, SnapshotGroup) and snapshot_groups.is_taken(message)


async def _transfer_pods(client: Client, stack: Stack, doomed: Sequence[ApiObject]) -> list[Pod]:
    """Return the pods that copy files for these claims. One that a killed howbectl has left would keep its
    claim from being deleted."""
    claims = {each.metadata.name for each in doomed if isinstance(each, PersistentVolumeClaim)}
    pods = (await client.list(Pod, stack.namespace)).items if claims else ()
    return [pod for pod in pods if is_helper(pod) and next(storage.claim_names(pod), "") in claims]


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
    """Return the stack's namespace if the stack has created it, and it is empty without `doomed`."""
    kinds = [kind for kind in (*KINDS, *custom_kinds) if kind.namespaced and kind.message is not Event]
    try:
        namespace = await client.get(Namespace, stack.namespace)
        if stack_of(namespace) != stack.name:
            return None
        await client.commit([operations.delete(namespace)], dry_run=True)
        listings = await gather_bounded(client.list(kind, stack.namespace) for kind in kinds)
    except (ForbiddenError, InvalidError, NotFoundError):
        # Whoever cannot see all that is in it must leave it. So must one whose apiserver lacks a kind.
        return None
    going = {each.metadata.uid for each in doomed}
    present = [each for listing in listings for each in listing.items]
    if any(isinstance(each, Pod) and is_on_lost_node(each) for each in present):
        # It would be neither gone nor usable until that node is back.
        return None
    if all(each.metadata.uid in going or _is_derived(each, stack) for each in present):
        return namespace
    return None


def _is_derived(message: ApiObject, stack: Stack) -> bool:
    """Whether the cluster has made it, and not a user."""
    if stack_of(message) == stack.name and (
        message.metadata.owner_references or isinstance(message, Endpoints)
    ):
        return True
    return object_name(message) in _IN_EVERY_NAMESPACE
