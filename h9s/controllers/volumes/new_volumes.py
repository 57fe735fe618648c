"""The steps by which a restore or a move gives a claim a new volume. Pure; they raise RefusedError."""

from __future__ import annotations

import copy
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from h9s._pb import api_pb2, core_pb2, volumes_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimRestoreStatus, ClaimSnapshot
from h9s.api import conditions
from h9s.api.kinds import ApiObject
from h9s.api.stacks.rehearsals import is_rehearsal
from h9s.api.volumes import host_folders, pools, replication, snapshots, storage
from h9s.client import operations
from h9s.controllers.decision import Decision
from h9s.controllers.replication import placement
from h9s.controllers.replication.observed import ObservedVolume
from h9s.controllers.volumes import local_path, new_replicated_volumes
from h9s.controllers.volumes.classes import local_path_class, replicated_class
from h9s.controllers.volumes.snapshots import Surroundings
from h9s.errors import RefusedError
from h9s.placement.volume_matching import requested_bytes
from h9s.syntax.quantity import format_bytes


@dataclass(frozen=True)
class RestoreState:
    """A restore and all that it depends on, at one revision of the store."""

    restore: ClaimRestore
    #: The snapshot that the restore reads, if it exists.
    snapshot: ClaimSnapshot | None
    #: The claim, its present volume with its record, and all nodes.
    around: Surroundings
    #: All storage classes, by name.
    classes: Mapping[str, volumes_pb2.StorageClass]
    #: The records of all replicated volumes, by name.
    records: Mapping[str, ReplicatedVolume] = field(default_factory=dict)
    #: The other restores of the claim that are under way.
    rivals: Sequence[ClaimRestore] = ()
    #: For a move: the active pods of the namespace, and its volumes by the names of their claims.
    pods: Sequence[core_pb2.Pod] = ()
    volumes: Mapping[str, volumes_pb2.PersistentVolume] = field(default_factory=dict)
    #: For a move: the uids of the workloads whose pods name their node themselves.
    pinned: Container[str] = ()
    #: For a move of a host folder: the workloads and active pods of all namespaces.
    workloads: Sequence[ApiObject] = ()
    #: For a move that hides a folder from other stacks: what decides whether backups include its volume.
    namespace: core_pb2.Namespace | None = None
    why_no_backups: str = ""

    @property
    def mode(self) -> str:
        """What the restore does: it restores from a snapshot, a claim or a backup, or it moves a volume."""
        return snapshots.mode_of(self.restore)

    @property
    def folder_claim(self) -> volumes_pb2.PersistentVolumeClaim | None:
        """The restore's claim, if that stands for a folder of a machine."""
        claim = self.around.claim
        return claim if claim is not None and host_folders.is_tie(claim) else None

    @property
    def new_record(self) -> ReplicatedVolume | None:
        """The record of the volume that the restore makes."""
        return self.records.get(snapshots.new_volume_name(self.restore))


def advance(restore: ClaimRestore, phase: str = "", **status: Any) -> Decision:
    """Go to this phase, or to the usual next one, and set these fields of the status."""
    changed = snapshots.advanced(restore, phase)
    changed.status.MergeFrom(ClaimRestoreStatus(**status))
    return Decision((operations.update_status(changed),))


def claim_to_bind(state: RestoreState) -> volumes_pb2.PersistentVolumeClaim:
    """Return the claim as it will be with the new volume.

    A move can give a claim a volume of another storage class, the *moved class*. The claim's spec must stay
    as in its manifest, so that class is kept in the annotation `MOVED_TO_CLASS`.
    """
    restore, snapshot, old = state.restore, state.snapshot, state.around.claim
    if old is not None:
        claim = copy.deepcopy(old)
        moved_class = restore.spec.storage_class_name or storage.moved_class(old)
    elif snapshot is not None and is_rehearsal(restore.metadata.namespace):
        claim, moved_class = _claim_for_rehearsal(restore, snapshot), ""
    elif state.mode == snapshots.FROM_BACKUP:
        claim, moved_class = copy.deepcopy(restore.status.backup.claim), restore.spec.storage_class_name
    else:
        assert snapshot is not None
        claim = volumes_pb2.PersistentVolumeClaim(spec=snapshot.status.claim_spec)
        claim.metadata.namespace, claim.metadata.name = restore.metadata.namespace, restore.spec.claim_name
        moved_class = snapshot.status.storage_class_name
        # The labels tell a stack that the claim is its own, so a claim of another name does not get them.
        # Such a claim has no manifest that its spec must agree with, so it names the moved class directly.
        if restore.spec.claim_name == snapshot.spec.claim_name:
            claim.metadata.labels.update(snapshot.status.claim_labels)
        elif moved_class:
            claim.spec.storage_class_name = moved_class
        if snapshot.status.replicated_bytes and snapshot.status.auto_grow != replication.grows_by_itself(
            claim
        ):
            claim.metadata.annotations[replication.AUTO_GROW] = str(snapshot.status.auto_grow).lower()
    claim.spec.volume_name, annotations = snapshots.new_volume_name(restore), claim.metadata.annotations
    if old is not None or moved_class:
        annotations[storage.RESTORED_VOLUME] = claim.spec.volume_name
    if moved_class and moved_class != storage.declared_class(claim):
        annotations[storage.MOVED_TO_CLASS] = moved_class
    elif storage.MOVED_TO_CLASS in annotations:
        del annotations[storage.MOVED_TO_CLASS]
    return claim


def _claim_for_rehearsal(restore: ClaimRestore, snapshot: ClaimSnapshot) -> volumes_pb2.PersistentVolumeClaim:
    """Return the claim of a copy that is thrown away, so that a local volume will do for it."""
    claim = volumes_pb2.PersistentVolumeClaim()
    claim.metadata.namespace, claim.metadata.name = restore.metadata.namespace, restore.spec.claim_name
    claim.spec.access_modes.append("ReadWriteOnce")
    claim.spec.resources.CopyFrom(snapshot.status.claim_spec.resources)
    claim.spec.storage_class_name = storage.LOCAL_PATH_CLASS
    return claim


def size_for(state: RestoreState, content_bytes: int) -> int:
    """Return the size of the new volume if it is to be replicated, else 0. It is never less than the old
    one's."""
    claim, around = claim_to_bind(state), state.around
    storage_class = state.classes.get(storage.class_of(claim) or "")
    was_replicated = state.snapshot is not None and state.snapshot.status.replicated_bytes > 0
    if around.volume is not None and not state.restore.spec.storage_class_name:
        is_replicated = replication.is_replicated(around.volume)
    elif storage_class is not None:
        is_replicated = storage_class.provisioner == replication.PROVISIONER
    else:
        is_replicated = was_replicated
    if not is_replicated or is_rehearsal(claim.metadata.namespace):
        return 0
    old_size = 0 if around.record is None else around.record.spec.size_bytes
    # The claim may request more than its volume could ever get, and that must not keep its data from coming
    # back. So a replicated volume returns with the size that it had, and grows afterwards if it can.
    # A claim that was created anew for the restore gets what it requests.
    is_new = around.claim is not None and not around.claim.spec.volume_name
    has_earlier_size = old_size or state.mode == snapshots.FROM_BACKUP or was_replicated
    ignores_request = has_earlier_size and not is_new
    size = replication.volume_bytes(
        max(content_bytes, old_size, 0 if ignores_request else requested_bytes(claim))
    )
    if why := replication.refusal(claim, size_bytes=size):
        raise RefusedError(why)
    return size


def new_class(state: RestoreState) -> volumes_pb2.StorageClass:
    """Return the class of the new volume, once the restore has started."""
    name = storage.class_of(claim_to_bind(state)) or ""
    found = state.classes.get(name)
    is_replicated = state.restore.status.replicated_bytes > 0
    provisioners = {replication.PROVISIONER} if is_replicated else storage.LOCAL_PATH_PROVISIONERS
    if found is not None and found.provisioner in provisioners:
        return found
    # The class may have been deleted since the first volume was made.
    stand_in = replicated_class() if is_replicated else local_path_class()
    stand_in.metadata.name = name
    return stand_in


def wanted_pool(state: RestoreState) -> str:
    """Return the pool for the new volume: the one that the restore names, or else that of the claim's present
    volume, or else the one that the claim has chosen, or else that of the snapshot's volume."""
    spec, around = state.restore.spec, state.around
    # The coordinator of backups names every pool but the default one.
    if spec.pool or state.mode == snapshots.FROM_BACKUP:
        return pools.stored_name(spec.pool)
    original = state.snapshot.status.pool if state.snapshot is not None else ""
    if around.claim is None:
        return original
    old_name = storage.class_of(around.claim) or ""
    old, new = (
        state.classes.get(name, volumes_pb2.StorageClass())
        for name in (old_name, spec.storage_class_name or old_name)
    )
    if around.volume is None:
        return pools.for_claim(around.claim, new) if pools.is_chosen(around.claim, new) else original
    return pools.after_change_of_class(around.pool, old, new)


def require_room(state: RestoreState, record: ReplicatedVolume, node: str) -> None:
    """Raise RefusedError unless the node has a copy of the volume that works, or can get one."""
    if (there := replication.copy_on(record, node)) is not None:
        why = there.failure or there.report.problem
    else:
        storage_class = state.classes.get(record.spec.storage_class_name) or replicated_class()
        why = placement.obstacle(
            ObservedVolume(record, state.around.nodes, storage_class=storage_class), node
        )
    if why:
        raise RefusedError(f"node {node!r} cannot store a copy of claim {record.spec.claim_name!r}: {why}")


def create_record(state: RestoreState) -> Decision:
    """Create the record of the new replicated volume, so that its nodes create empty copies."""
    status = state.restore.status
    name = snapshots.new_volume_name(state.restore)
    record = new_replicated_volumes.new_record(name, claim_to_bind(state), new_class(state), status.node_name)
    record.spec.size_bytes, record.spec.pool = status.replicated_bytes, status.pool
    # By this mark, `restore_leftovers` releases the copies if the restore never binds them.
    record.metadata.annotations[snapshots.UNBOUND_SINCE] = str(state.around.revision)
    if state.restore.spec.node_name:
        require_room(state, record, status.node_name)
    return Decision((operations.unchanged(state.restore), operations.create(record)))


def prepared_node(state: RestoreState) -> str:
    """Return the node on which the new volume can be written; "" if there is none yet."""
    restore, record = state.restore, state.new_record
    if not restore.status.replicated_bytes:
        return restore.status.node_name
    if record is None or record.spec.released or record.metadata.HasField("deletion_timestamp"):
        raise RefusedError("the new volume was deleted in the meantime")
    # A restore from a backup that has all its data and has stopped its pods goes on even if a node is lost,
    # so the checks below do not apply to it.
    if snapshots.outlasts_nodes(restore):
        primary = record.status.primary
        return primary if primary in state.around.nodes else restore.status.node_name
    primary_copy = replication.copy_on(record, record.status.primary)
    if primary_copy is None:
        if record.status.message:
            raise RefusedError(record.status.message)
        return ""
    state.around.require_nodes(primary_copy.node_name)
    require_room(state, record, primary_copy.node_name)
    if restore.spec.node_name not in ("", primary_copy.node_name):
        raise RefusedError(
            f"the new volume does not stay on node {restore.spec.node_name!r}: is it cordoned?"
        )
    # A record has a `successor` while another node is about to become the primary.
    return primary_copy.node_name if primary_copy.report.mounted and not record.status.successor else ""


def close_old_volume(state: RestoreState, **status: Any) -> Decision:
    """Let no container start on the claim's volume, and have its node stop those that run."""
    restore, volume = state.restore, copy.deepcopy(state.around.volume)
    node = state.around.volume_node(restore.spec.claim_name)
    assert volume is not None
    volume.metadata.annotations[snapshots.CLOSED_BY] = restore.metadata.uid
    status.update(old_node_name=node, old_volume_name=volume.metadata.name)
    return Decision((operations.update(volume), *advance(restore, snapshots.STOPPING, **status).operations))


def bind(state: RestoreState, node_name: str, remarks: Sequence[str] = ()) -> Decision:
    """Return the commit that ends the restore: it creates the new volume, and creates the claim or points it
    to that volume. The claim's old volume is then reclaimed like any other. `remarks` are for the user."""
    around = state.around
    claim = claim_to_bind(state)
    node = state.around.nodes[node_name]
    name, old_claim, old_volume = claim.spec.volume_name, around.claim, around.volume
    done = snapshots.advanced(state.restore, snapshots.SUCCEEDED)
    done.status.node_name = node_name
    pool = done.status.pool
    if (wanted := wanted_pool(state)) and not pool:
        remarks = (*remarks, f"node {node_name!r} has no pool {wanted}, so the volume is in the default pool")
    further_changes: list[api_pb2.Operation] = []
    if (record := copy.deepcopy(state.new_record)) is None:
        if pool and pool not in pools.of_node(node):
            raise RefusedError(f"node {node_name!r} does not have the pool {pool} any more")
        directory = local_path.directory_on(node, pool)
        volume = local_path.new_volume(name, claim, new_class(state), node, directory, pool)
    else:
        volume = new_replicated_volumes.new_volume(name, claim, new_class(state), node, pool)
        if record.spec.size_bytes < requested_bytes(claim):
            volume.spec.capacity["storage"] = format_bytes(record.spec.size_bytes)
            # Without this mark, a new claim is not bound to a volume that is smaller than it requests.
            claim.metadata.annotations[storage.BIND_COMPLETED] = "yes"
        record.metadata.annotations.pop(snapshots.UNBOUND_SINCE, "")
        further_changes.append(operations.update(record))
        remark = _limit_size(claim, record) if state.mode == snapshots.MOVE and around.record is None else ""
        done.status.message = "; ".join(filter(None, (record.status.message, remark)))
    if host_folders.folder_of(claim) and _holds_the_folder(state):
        volume.metadata.annotations[host_folders.ADOPTED_FOLDER] = host_folders.folder_of(claim)
    done.status.message = "; ".join(filter(None, (*remarks, done.status.message)))
    if state.folder_claim is None and old_claim and old_volume and storage.refers_to(old_volume, old_claim):
        # Somebody may have set Retain on the volume itself.
        volume.spec.persistent_volume_reclaim_policy = old_volume.spec.persistent_volume_reclaim_policy
    elif policy := done.status.backup.reclaim_policy:
        volume.spec.persistent_volume_reclaim_policy = policy
    if around.record is not None:
        further_changes.append(operations.unchanged(around.record))
    if conditions.remove(claim.status.conditions, replication.CONDITION):
        further_changes.append(operations.update_status(claim))
    write = operations.create(claim) if old_claim is None else operations.update(claim)
    return Decision((operations.create(volume), write, operations.update_status(done), *further_changes))


def _holds_the_folder(state: RestoreState) -> bool:
    """Return whether the new volume of a claim that names a host folder really takes the place of that
    folder."""
    claim, old_volume = state.around.claim, state.around.volume
    if claim is None or old_volume is None:
        # Only an administrator restores a backup.
        return state.mode == snapshots.FROM_BACKUP
    return host_folders.is_tie(claim) or host_folders.confirms_adoption(old_volume, claim)


def _limit_size(claim: volumes_pb2.PersistentVolumeClaim, record: ReplicatedVolume) -> str:
    """Return the remark for a claim that moves from a volume without an enforced size to a replicated one. If
    its files need more than its request, the claim is changed in place to grow by itself, unless its
    annotation turns that off."""
    size = format_bytes(record.spec.size_bytes)
    if replication.grows_by_itself(claim):
        return ""
    is_outgrown = record.spec.size_bytes > replication.volume_bytes(requested_bytes(claim))
    if not is_outgrown or replication.AUTO_GROW in claim.metadata.annotations:
        return f"from now on it cannot hold more than {size}, unless the claim requests more"
    claim.metadata.annotations[replication.AUTO_GROW] = "true"
    return f"its files need more space than the claim requests, so it has {size} and grows automatically"
