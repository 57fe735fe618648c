"""Keeps old manifests and careless deletions from costing a replicated volume its data. Pure.

A record is the ReplicatedVolume object of a volume. Releasing it (`spec.released`) removes the volume's
copies.

In all checks, `keys` reads objects as the earlier operations of the same Commit have left them, and `index`
is the position in that Commit of the operation that is checked.
"""

from __future__ import annotations

from h9s._pb.core_pb2 import Node
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.volumes import one_copy_moves, pools, replication, storage
from h9s.api.volumes.last_copies import ALLOW_LAST_COPY, can_do_without, claims_of, kept_on, ready_names
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError

_NODE = kind_of(Node)
_RECORD = kind_of(ReplicatedVolume)
_VOLUME = kind_of(PersistentVolume)


def check_spec(new: ReplicatedVolume, old: ApiObject | None, keys: ReadWriteSet, index: int) -> None:
    """Raise RefusedError if the write would empty a volume, or take back a release."""
    was_released = isinstance(old, ReplicatedVolume) and old.spec.released
    if old is not None and new.spec.released == was_released:
        return
    if was_released:
        raise _refused(new, "stays released: its copies are being removed")
    key = keys.read_object(_VOLUME, "", new.metadata.name, index)
    if key.value is None:
        return
    volume = PersistentVolume.FromString(key.value)
    is_protected = storage.VOLUME_PROTECTION in volume.metadata.finalizers
    if new.spec.released and (is_protected or not volume.metadata.HasField("deletion_timestamp")):
        raise _refused(new, "cannot be released while its PersistentVolume exists: delete the claim")
    # `key.stored` is None if this same Commit creates the PersistentVolume, which is allowed.
    if old is None and key.stored is not None and replication.is_replicated(volume):
        raise _refused(new, "cannot be created after its PersistentVolume, which would get empty copies")


def check_status(new: ReplicatedVolume, old: ReplicatedVolume) -> None:
    """Raise RefusedError if the new status is older than the stored one, judged by their epochs."""
    if old.spec.released and not (new.status.copies or new.status.retired):
        # The record names no copy any more, and is about to be deleted.
        return
    # `restored` marks a record that has come back from a backup. Clearing the mark needs a new epoch.
    ends_restore = old.status.restored and not new.status.restored
    least = old.status.epoch + 1 if ends_restore else old.status.epoch
    if new.status.epoch < least:
        raise _refused(new, f"cannot go back to an earlier status: status.epoch must be at least {least}")


def check_deletion(deleted: ApiObject, keys: ReadWriteSet, index: int) -> None:
    """Raise RefusedError for a record that is in use, and for a node that a volume cannot do without."""
    if isinstance(deleted, ReplicatedVolume) and not deleted.spec.released:
        volume = keys.read_object(_VOLUME, "", deleted.metadata.name, index).value
        if volume and (
            deleted.status.copies or replication.is_replicated(PersistentVolume.FromString(volume))
        ):
            raise _refused(
                deleted, "says where the data of its PersistentVolume is: delete the claim instead"
            )
    elif isinstance(deleted, Node) and deleted.metadata.annotations.get(ALLOW_LAST_COPY) != "true":
        _require_dispensable(deleted.metadata.name, keys, index)


def _require_dispensable(name: str, keys: ReadWriteSet, index: int) -> None:
    last = []
    stored = (ReplicatedVolume.FromString(value) for _, value in keys.scan_unguarded(_RECORD, ""))
    for record in kept_on(stored, name):
        # These reads add guards, because the other copy may become stale, or its node be deleted, at the same
        # time.
        keys.read_object(_RECORD, "", record.metadata.name, index)
        nodes = (keys.read_object(_NODE, "", each.node_name, index).value for each in record.status.copies)
        if not can_do_without(record, name, ready_names(map(Node.FromString, filter(None, nodes)))):
            last.append(record)
    if last:
        raise RefusedError(
            f'node "{name}" may have the last up-to-date copy of the claims {claims_of(last)}: see `howbectl '
            f"volume ls -A`. To delete it anyway, first run `howbectl annotate node {name} "
            f"{ALLOW_LAST_COPY}=true`"
        )


def claim_warning(claim: PersistentVolumeClaim, keys: ReadWriteSet) -> str:
    """Return why a new claim of a replicated class will get no volume; "" if nothing is known against it."""
    why = replication.refusal(claim)
    if not why or claim.spec.volume_name:
        return ""
    classes = [StorageClass.FromString(value) for _, value in keys.scan_unguarded(kind_of(StorageClass), "")]
    name = storage.class_of(claim)
    named = (each for each in classes if each.metadata.name == name)
    found = storage.default_class(classes) if name is None else next(named, None)
    return why if found is not None and found.provisioner == replication.PROVISIONER else ""


def move_warning(move: ClaimRestore, keys: ReadWriteSet) -> str:
    """Return what is at risk while a new ClaimRestore moves a replicated volume; "" if nothing is."""
    if not move.spec.move or not move.spec.node_name:
        return ""
    stored = [ReplicatedVolume.FromString(value) for _, value in keys.scan_unguarded(_RECORD, "")]
    claim_key = move.metadata.namespace, move.spec.claim_name
    group: list[ReplicatedVolume] = []
    for record in stored:
        spec = record.spec
        is_of_claim = (spec.claim_namespace, spec.claim_name) == claim_key
        # A move to another class or pool keeps the old volume as it is, until the new one has the files.
        keeps_pool = move.spec.pool in ("", spec.pool or pools.DEFAULT)
        if is_of_claim and keeps_pool and move.spec.storage_class_name in ("", spec.storage_class_name):
            group = [each for each in stored if each.spec.group == spec.group] if spec.group else [record]
    return one_copy_moves.warning(group, move.spec.node_name)


def _refused(record: ReplicatedVolume, why: str) -> RefusedError:
    return RefusedError(f'ReplicatedVolume "{record.metadata.name}" {why}')
