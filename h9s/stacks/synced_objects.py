"""The objects that a sync has deployed: how its status names them, and whether somebody has changed them.

- An object has changed if its digest differs from the one in the status.
- What the cluster or a tool changes by itself is left out of the digest. So are restarts and pulls.
- What a rollback or a redeploy has changed is no change by hand.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from h9s._pb.networking_pb2 import Ingress
from h9s._pb.stack_history_pb2 import StackHistory
from h9s._pb.sync_pb2 import SyncFolder, SyncObject
from h9s.api.custom_resources.custom_kinds import CustomKinds
from h9s.api.kinds import ApiObject, Kind, is_custom_group, kind_by, kind_of
from h9s.api.manifests.codec import to_dict
from h9s.api.objects import object_name
from h9s.api.stacks import syncs
from h9s.api.stacks.held_routes import released
from h9s.api.stacks.stack_history import COMPARED_KINDS, REDEPLOY, ROLL_BACK, differences
from h9s.api.stacks.stack_labels import NEW_IMAGE, ROLLBACK, ROLLBACK_FROM, ROLLBACK_LOG, ROLLBACK_ONCE
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads.config_changes import CONFIG_CHANGE, CONFIG_VERSIONS
from h9s.api.workloads.pod_templates import REVISION_ANNOTATION
from h9s.client.objects.served_objects import find_object
from h9s.concurrency.bounded import gather_bounded
from h9s.errors import ForbiddenError, H9sError
from h9s.stacks.members import read_members
from h9s.stacks.syncs import revisions_since, stack_named_by
from h9s.syntax.names import LAST_APPLIED

if TYPE_CHECKING:
    from h9s.client.client import Client

#: The cluster changes or deletes objects of these kinds by itself, so they get no digest.
_UNSTEADY = ("Job", "Namespace", "PersistentVolume", "PersistentVolumeClaim", "Pod")
#: Annotations that tools and controllers write. They are left out of the digest.
_BOOKKEEPING = (
    *(LAST_APPLIED, REVISION_ANNOTATION, syncs.ORIGIN),
    *(ROLLBACK, ROLLBACK_FROM, ROLLBACK_LOG, ROLLBACK_ONCE),
    *(CONFIG_CHANGE, CONFIG_VERSIONS, NEW_IMAGE, "kubectl.kubernetes.io/restartedAt"),
)


def entry_of(obj: ApiObject, digest: str = "") -> SyncObject:
    """Return the entry that names the object in a sync's status."""
    kind, metadata = kind_of(obj), obj.metadata
    namespace = metadata.namespace if kind.namespaced else ""
    return SyncObject(
        group=kind.group, kind=kind.kind, namespace=namespace, name=metadata.name, digest=digest
    )


def digest_of(obj: ApiObject, *, with_replicas: bool = True) -> str:
    """Return a hash of what a person can change in a stored object, or "" if the cluster changes that too.

    `with_replicas=False` leaves out `spec.replicas`. It is for an object whose manifest does not set them.
    """
    kind = kind_of(obj)
    document = to_dict(released(obj) if isinstance(obj, Ingress) else obj)
    if kind.built_in_name in _UNSTEADY or _is_filled_by_cluster(document):
        return ""

    stored_metadata = document["metadata"]
    metadata = {"labels": stored_metadata.get("labels"), "annotations": stored_metadata.get("annotations")}
    if document["kind"] == "Secret":
        # The uid salts the hash. Whoever may not read the Secret does not know the uid, and so cannot test
        # guessed passwords against the hash.
        metadata["uid"] = stored_metadata.get("uid")
    _remove_bookkeeping(metadata)
    document |= {"apiVersion": None, "status": None, "metadata": metadata}

    spec = document.get("spec")
    if isinstance(spec, dict):
        if not with_replicas:
            spec.pop("replicas", None)
        if not kind.is_custom and "metadata" in spec.get("template", {}):
            _remove_bookkeeping(spec["template"]["metadata"])
    return hashlib.sha256(json.dumps(document, sort_keys=True).encode()).hexdigest()[:10]


def _is_filled_by_cluster(document: dict[str, Any]) -> bool:
    return "aggregationRule" in document or document.get("type") == "kubernetes.io/service-account-token"


def _remove_bookkeeping(metadata: dict[str, Any]) -> None:
    annotations = metadata.get("annotations") or {}
    metadata["annotations"] = {key: value for key, value in annotations.items() if key not in _BOOKKEEPING}


def has_changed(entry: SyncObject, obj: ApiObject | None) -> bool:
    """Return whether somebody has changed or deleted the object since the sync has deployed it. An entry
    without a digest never counts as changed, because the cluster changes that object too."""
    if not entry.digest:
        return False
    if obj is None:
        return True
    # The entry does not say whether its digest covers the replicas, so either digest counts as a match.
    return entry.digest != digest_of(obj) and entry.digest != digest_of(obj, with_replicas=False)


class ManualChange(NamedTuple):
    """An object that somebody has changed or deleted."""

    entry: SyncObject
    #: The object as it is now, or None if it was deleted.
    now: ApiObject | None


async def changed_by_hand(
    client: Client, folder: SyncFolder, objects: Sequence[ApiObject | H9sError | None], history: StackHistory
) -> list[ManualChange]:
    """Return the changes that people have made to a folder's objects.

    `objects` is what `read_entries` has returned for them. `history` is that of its stack, or empty.
    """
    changes = []
    for entry, obj in zip(folder.objects, objects, strict=True):
        if not isinstance(obj, H9sError) and has_changed(entry, obj):
            changes.append(ManualChange(entry, obj))
    if not changes or not _was_converted_again(folder, history):
        return changes

    # The digests are older than the stack's last revision, so that revision is what counts.
    try:
        members = await read_members(client, stack_named_by(folder.stack), COMPARED_KINDS)
    except ForbiddenError:
        return changes
    names = {difference.name for difference in differences(history, members)}
    # A history does not count stopping as a change, but a sync's deploy would undo it.
    names.update(object_name(member) for member in members if is_stopped(member))
    return [change for change in changes if _object_name(change.entry) in names]


def _was_converted_again(folder: SyncFolder, history: StackHistory) -> bool:
    """Return whether the stack was rolled back, or redeployed from the sync's files, since its deploy."""
    for revision in revisions_since(history, revision_of_digests(folder)):
        if revision.action == ROLL_BACK or (revision.action == REDEPLOY and revision.HasField("git")):
            return True
    return False


def revision_of_digests(folder: SyncFolder) -> int:
    """Return the number of the revision that the folder's digests describe, or 0 if that is not known.

    A commit moves the number in the status forward even if it is not deployed.
    """
    return folder.stack.revision if folder.state == syncs.SYNCED else 0


def _object_name(entry: SyncObject) -> str:
    """Return what `object_name` returns for the object of an entry."""
    kind = f"{entry.kind.lower()}.{entry.group}" if entry.group else entry.kind.lower()
    return f"{kind}/{entry.name}"


async def read_entries(client: Client, entries: Sequence[SyncObject]) -> list[ApiObject | H9sError | None]:
    """Return each object as it is now, None if it does not exist, or the refusal to show it."""
    has_custom = any(is_custom_group(it.group) for it in entries)
    custom = CustomKinds(await client.access.discover() if has_custom else ())

    async def read(entry: SyncObject) -> ApiObject | H9sError | None:
        kind: Kind | None
        if is_custom_group(entry.group):
            kind = custom.by_name(entry.group, entry.kind)
        else:
            kind = kind_by(entry.group, entry.kind)
        if kind is None:
            return None
        try:
            return await find_object(client, kind, entry.name, entry.namespace)
        except ForbiddenError as error:
            return error

    return list(await gather_bounded(map(read, entries)))
