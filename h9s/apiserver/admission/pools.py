"""Checks the objects that choose a pool for volumes. Pure."""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb.core_pb2 import Node
from h9s._pb.snapshots_pb2 import ClaimRestore
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim, StorageClass
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.volumes import external, host_folders, pools, replication, storage
from h9s.apiserver.commit.read_write_set import ReadWriteSet
from h9s.errors import RefusedError


def check_choice(
    new: ApiObject, old: ApiObject | None, keys: ReadWriteSet, cluster_level: Callable[[], int]
) -> str:
    """Return a warning if the write chooses a pool that the volume will not be in, and otherwise "". Raises
    RefusedError while servers of the previous release run, which would ignore the choice."""
    name = _choice(new)
    if not name or (old is not None and _choice(old) == name):
        return ""
    if cluster_level() < pools.LEVEL:
        raise RefusedError(
            "pools cannot be used until every server has been started with this version of h9s: see "
            "`howbectl cluster status`"
        )
    if isinstance(new, PersistentVolumeClaim) and (why := _why_without_effect(new, name, keys)):
        return why
    nodes = (Node.FromString(value) for _, value in keys.scan_unguarded(kind_of(Node), ""))
    unknown = pools.unknown(nodes, pools.stored_name(name))
    # A move does not wait for the pool to appear.
    if unknown and isinstance(new, ClaimRestore):
        raise RefusedError(unknown)
    return unknown


def _choice(obj: ApiObject) -> str:
    """Return the pool that the object names, as a person has written it."""
    if isinstance(obj, PersistentVolumeClaim):
        return obj.metadata.annotations.get(pools.POOL, "")
    if isinstance(obj, StorageClass) and external.is_built_in(obj.provisioner):
        return obj.parameters.get(pools.PARAMETER, "")
    return obj.spec.pool if isinstance(obj, ClaimRestore) and obj.spec.move else ""


def _why_without_effect(claim: PersistentVolumeClaim, name: str, keys: ReadWriteSet) -> str:
    namespace, claim_name = claim.metadata.namespace, claim.metadata.name
    stored = (
        keys.peek(kind_of(PersistentVolume), "", claim.spec.volume_name) if claim.spec.volume_name else None
    )
    if stored is not None:
        volume = PersistentVolume.FromString(stored)
        if (
            storage.is_local_path(volume)
            or replication.is_replicated(volume)
            or host_folders.is_folder(volume)
        ):
            present = pools.of_volume(volume) or pools.DEFAULT
            move = f"`howbectl volume move -n {namespace} {claim_name} --pool {name}`"
            return "" if present == name else f"its volume stays in the pool {present} until you run {move}"
    elif class_name := storage.class_of(claim):
        found = keys.peek(kind_of(StorageClass), "", class_name)
        if found is None or external.is_built_in(StorageClass.FromString(found).provisioner):
            return ""
    elif class_name is None:
        return ""
    return f"{pools.POOL} has no effect: only local and replicated volumes are in pools"
