"""Restores past states of objects, as one new transaction."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from h9s._pb import api_pb2
from h9s._pb.cluster_backups_pb2 import BackupRestore, ClusterBackup
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.maintenance_pb2 import Maintenance
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api import conditions
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, is_custom_group, kind_by
from h9s.api.patch.undo import new_from_old, restored
from h9s.client import operations
from h9s.client.objects.served_objects import find_object, get_object
from h9s.client.objects.updates import read_merge_write, write_operation
from h9s.errors import ForbiddenError, InvalidError, NotFoundError, RefusedError

if TYPE_CHECKING:
    from h9s.client.client import Client

Commit = Callable[[Sequence[api_pb2.Operation]], Awaitable[api_pb2.CommitResponse]]

#: The kinds whose deleted objects do not come back, and why.
_NOT_CREATED_AGAIN: dict[type[ApiObject], str] = {
    ClaimSnapshot: "its archive is deleted, and a new one would have today's content",
    ClaimRestore: "it would replace the content of its claim once more",
    SnapshotGroup: "its archives are deleted, and new ones would have today's content",
    GroupRestore: "it would replace the content of its claims once more",
    ClusterBackup: "a new one would have today's content; one that is still on its target comes back anyway",
    BackupRestore: "it would replace data once more",
    Maintenance: "it would reboot, upgrade or cut off machines once more",
}


class ObjectToUndo(NamedTuple):
    """An object to restore. If `kind` is a custom kind, it must carry its definition."""

    kind: Kind
    namespace: str
    name: str


class Restoration(NamedTuple):
    """What is written for one object. `current` is None if it has to be created again."""

    current: ApiObject | None
    wanted: ApiObject
    #: What the user should know.
    remarks: tuple[str, ...] = ()

    @property
    def is_unchanged(self) -> bool:
        """Whether the object is already as it was."""
        return self.current == self.wanted


async def undo(
    client: Client, objects: Sequence[ObjectToUndo], revision: int, commit: Commit
) -> list[Restoration]:
    """Make all objects as they were at the revision, or none.

    `commit` sends the transaction, if anything differs. On a conflict with another change, everything is read
    again, so no change is lost.

    Raises NotFoundError if an object did not exist then, RefusedError if one is being deleted or cannot come
    back, and InvalidError if a past state cannot replace the present one.
    """
    past = [await _read_past(client, obj, revision) for obj in objects]

    async def read() -> list[Restoration]:
        return [await _restoration_of(client, obj, old) for obj, old in zip(objects, past, strict=True)]

    return await read_merge_write(client, read, lambda restorations: _write(restorations, revision, commit))


async def _read_past(client: Client, obj: ObjectToUndo, revision: int) -> ApiObject:
    kind, namespace, name = obj
    if kind.message is ReplicatedVolume:
        raise RefusedError(
            f"{kind.singular}.{kind.group}/{name} is never undone: it says which copies have the data now. "
            "`howbectl volume restore` brings earlier data back"
        )
    try:
        return await get_object(client, kind, name, namespace, revision=revision)
    except NotFoundError as error:
        raise NotFoundError(
            f"{error.message}: there is no state to go back to. `howbectl history {kind.singular} {name}`"
            " lists what there is"
        ) from error


async def _restoration_of(client: Client, obj: ObjectToUndo, old: ApiObject) -> Restoration:
    kind, namespace, name = obj
    current = await find_object(client, kind, name, namespace)
    if current is None:
        if reason := _NOT_CREATED_AGAIN.get(type(old)):
            raise RefusedError(f"{kind.singular}.{kind.group}/{name} is not created again: {reason}")
        existing = await _find_existing_owners(client, old, namespace)
        remarks = tuple(
            f"its owner {owner.kind} {owner.name!r} no longer exists; it now has no owner"
            for owner in old.metadata.owner_references
            if owner.uid not in existing
        )
        new = new_from_old(old, existing_owners=existing)
        if isinstance(new, Pod) and new.spec.node_name:
            remarks += await _check_named_node(client, new)
        return Restoration(None, new, remarks)
    if current.metadata.HasField("deletion_timestamp"):
        named = f"{kind.singular}.{kind.group}" if kind.group else kind.singular
        raise RefusedError(f"{named}/{name} is being deleted: wait until it is gone, then undo")
    return Restoration(current, restored(current, old, kind))


async def _check_named_node(client: Client, pod: Pod) -> tuple[str, ...]:
    """Clear the pod's `nodeName`, in place, if that node is gone. Return what the user should know."""
    name = pod.spec.node_name
    try:
        node = await find_object(client, Node, name, "")
    except ForbiddenError:
        return (f"it runs only if its node {name!r} still exists, and you may not read nodes",)
    if node is None:
        pod.spec.ClearField("node_name")
        return (f"its node {name!r} no longer exists; it now has no nodeName",)
    if not conditions.is_true(node.status.conditions, "Ready"):
        return (f"its node {name!r} is not ready; it starts when that node is back",)
    return ()


async def _write(restorations: list[Restoration], revision: int, commit: Commit) -> list[Restoration]:
    changed = [each for each in restorations if not each.is_unchanged]
    if not changed:
        return restorations
    changed.sort(key=lambda each: operations.creation_order(each.wanted))
    try:
        await commit([write_operation(each.wanted, exists=each.current is not None) for each in changed])
    except InvalidError as error:
        # The message below fits only an update, so the error of a creation stays as it is.
        # `error.operation` is the index of the operation that was refused.
        if changed[error.operation or 0].current is None:
            raise
        raise InvalidError(
            f"the state at revision {revision} cannot replace the present one: {error.message}",
            field_errors=error.field_errors,
        ) from error
    return restorations


async def _find_existing_owners(client: Client, old: ApiObject, namespace: str) -> set[str]:
    """Return the uids of the owners that still exist."""
    existing = set()
    for owner in old.metadata.owner_references:
        group = owner.api_version.rpartition("/")[0]
        if is_custom_group(group):
            kind: Kind | None = CustomKinds(await client.access.discover()).by_name(group, owner.kind)
        else:
            kind = kind_by(group, owner.kind)
        if kind is None:
            continue
        try:
            found = await client.get(kind, owner.name, namespace, metadata_only=True)
        except NotFoundError:
            continue
        if found.metadata.uid == owner.uid:
            existing.add(owner.uid)
    return existing
