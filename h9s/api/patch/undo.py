"""What to write so that an object is again as it was. Pure."""

from __future__ import annotations

import copy
from collections.abc import Collection
from typing import Any, cast

from h9s._pb import core_pb2
from h9s._pb.extensions_pb2 import CustomObject
from h9s.api.kinds import ApiObject, Kind, M
from h9s.api.managed_fields.documents import object_values
from h9s.api.managed_fields.managers import Entry, read_managers, write_managers
from h9s.api.managed_fields.paths import LIFECYCLE, is_within
from h9s.api.workloads import pods

#: Metadata that the server sets, or that must not carry over to an object that is created again.
_SERVER_FIELDS = (
    "uid",
    "creation_timestamp",
    "deletion_timestamp",
    "deletion_grace_period_seconds",
    "generation",
    "resource_version",
    "finalizers",
    "owner_references",
)


def restored(current: ApiObject, old: ApiObject, kind: Kind) -> ApiObject:
    """Return `current` with the labels, annotations and spec of `old`, and their field managers."""
    wanted = copy.deepcopy(current)
    restore_fields(wanted, old)
    # `restore_fields` has restored the whole content of a custom object, which includes its status.
    if isinstance(wanted, CustomObject) and kind.writes_status_apart:
        # The import is local, because commands start faster without it.
        from h9s.api.custom_resources.objects import copy_status

        copy_status(wanted, cast("CustomObject", current))
    if wanted != current:
        _restore_managers(wanted, old, current, kind)
    return wanted


def _restore_managers(wanted: ApiObject, old: ApiObject, current: ApiObject, kind: Kind) -> None:
    """Give the fields that are restored the managers that they had, in place."""
    managers = read_managers(old.metadata.managed_fields, object_values(old, kind=kind))
    # The status, finalizers and owners (`LIFECYCLE`) are not restored. So they lose their old managers, and
    # keep their current ones.
    for entry in managers.values():
        entry.paths = {path for path in entry.paths if not is_within(path, LIFECYCLE)}
    if managers:
        for manager, entry in read_managers(current.metadata.managed_fields, {}).items():
            kept = {path for path in entry.paths if is_within(path, LIFECYCLE)}
            managers.setdefault(manager, Entry(entry.api_version, entry.time)).paths |= kept
    write_managers(wanted, managers, current)


def restore_fields(current: M, old: M) -> None:
    """Restore labels, annotations and spec of `old` in `current`, in place.

    Identity, finalizers, owners, ephemeral containers and status stay those of `current`.
    """
    before_restore: Any = copy.deepcopy(current)
    target: Any = current
    target.CopyFrom(old)
    target.metadata.CopyFrom(before_restore.metadata)
    for field in ("labels", "annotations"):
        values = getattr(target.metadata, field)
        values.clear()
        values.update(getattr(old.metadata, field))
    if "status" in target.DESCRIPTOR.fields_by_name:
        target.ClearField("status")
        if before_restore.HasField("status"):
            target.status.CopyFrom(before_restore.status)
    # `created_with_node` says whether the pod's creator has named its node. Only the apiserver writes it.
    if isinstance(current, core_pb2.Pod):
        current.ClearField("created_with_node")
        if before_restore.HasField("created_with_node"):
            current.created_with_node = before_restore.created_with_node
        current.spec.ClearField("ephemeral_containers")
        current.spec.ephemeral_containers.extend(before_restore.spec.ephemeral_containers)


def new_from_old(old: M, *, existing_owners: Collection[str]) -> M:
    """Return the object to create so that `old` exists again.

    Owners that are not in `existing_owners` (uids) are left out: the garbage collector would delete the
    object at once.
    """
    new = copy.deepcopy(old)
    message: Any = new
    for field in _SERVER_FIELDS:
        message.metadata.ClearField(field)
    owners = [owner for owner in old.metadata.owner_references if owner.uid in existing_owners]
    message.metadata.owner_references.extend(owners)
    if "status" in message.DESCRIPTOR.fields_by_name:
        message.ClearField("status")
    if isinstance(new, core_pb2.Pod):
        if not pods.known_as_created_with_node(cast("core_pb2.Pod", old)):
            # The scheduler chooses a node again: the old one may be gone or full.
            new.spec.ClearField("node_name")
        new.ClearField("created_with_node")
        # Only a pod that exists can get ephemeral containers.
        new.spec.ClearField("ephemeral_containers")
    return new
