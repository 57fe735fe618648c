"""The state with which a cluster begins when all of its machines are lost.

It is changed before any component runs: a new machine may have an old one's name, and would otherwise start
that one's pods on empty folders. Claims stay, without their volumes, so their pods wait for the restore.
"""

from __future__ import annotations

import copy
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from datetime import UTC, datetime

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.batch_pb2 import CronJob
from h9s._pb.cluster_backups_pb2 import BackupPart, BackupRestore, BackupTarget, ClusterBackup
from h9s._pb.config_pb2 import Secret
from h9s._pb.coordination_pb2 import Lease
from h9s._pb.core_pb2 import Node, Pod, PodStatus
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s._pb.images_pb2 import LoadedImage
from h9s._pb.log_pb2 import Transaction
from h9s._pb.network_pb2 import Allocation
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s._pb.services_pb2 import EndpointSlice
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s._pb.sync_pb2 import Sync
from h9s._pb.updates_pb2 import StackUpdate
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.cluster.gateways import API_NAMESPACE, SLICE_PREFIX
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import controller_of, encode, object_key
from h9s.api.workloads import pods
from h9s.apiserver.commit.object_metadata import new_uid
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.backups.inventory import is_awaited, is_provisioned, uses, would_use
from h9s.backups.objects import BINDING
from h9s.backups.state import (
    NAME_TAG,
    PHASE_TAG,
    REVISION_TAG,
    UID_TAG,
    SavedState,
    damage_of,
    read_description,
)
from h9s.errors import H9sError, RefusedError
from h9s.restic.credentials import CLUSTER
from h9s.restic.repository import Repository, Snapshot
from h9s.store.keyspace import KeyspaceEditor
from h9s.store.model import KeyValue
from h9s.store.snapshot import StateSnapshot

#: How many backups of each cluster an error lists.
_LISTED = 10


async def choose_backup(repository_at: Callable[[str], Repository], name: str) -> ClusterBackup:
    """Return the backup with this name or snapshot id, or the newest one if `name` is "". Raises H9sError.

    The user has to name one if several clusters have matching backups, or if the newest is partial or
    damaged.
    """
    repository = repository_at(CLUSTER)
    stored = [each for each in await repository.snapshots() if each.tag(UID_TAG)]
    # Sort by the cluster's revision first, since a clock may have been wrong.
    stored.sort(key=lambda each: (int(each.tag(REVISION_TAG) or 0), each.time), reverse=True)
    if not stored:
        raise RefusedError("the target has no backups")
    named = [each for each in stored if name in ("", each.id, each.tag(NAME_TAG))]
    if not named:
        raise _undecided(f"the target has no backup {name!r}", stored)
    # A snapshot's `host` is the cluster that made it.
    if len({each.host for each in named}) > 1:
        raise _undecided("the target has backups of several clusters", named)
    backup = await read_description(repository, named[0].id)
    try:
        parts = await repository_at(backup.status.repository).snapshots() if backup.status.parts else []
        damage = damage_of(backup, parts)
    except H9sError as error:
        # This is no error, because a user who names the backup can still restore its objects and keys.
        damage = f"its volumes cannot be read: {error.message}"
    if damage:
        backup.status.phase, backup.status.message = backups.DAMAGED, damage
    if not name and (problem := backups.problem_of(backup)):
        raise _undecided(f"the newest {problem}", stored)
    return backup


def _undecided(cause: str, stored: Sequence[Snapshot]) -> RefusedError:
    lines = [
        f"  {each.id}  {datetime.fromtimestamp(each.time, UTC):%F %R} UTC  {host}  "
        f"{each.tag(PHASE_TAG):8}  {each.tag(NAME_TAG)}"
        for host in dict.fromkeys(each.host for each in stored)
        for each in [each for each in stored if each.host == host][:_LISTED]
    ]
    return RefusedError("\n".join((f"{cause}. Choose one with --backup, by its name or id:", *lines)))


def without_machines(
    state: SavedState,
    backup: ClusterBackup,
    *,
    url: str,
    keys: Mapping[str, bytes],
    nodes: int,
    now: float,
    rng: random.Random,
) -> StateSnapshot:
    """Return the state without the lost machines, and with a request to restore all volumes and images.

    `nodes` is the number of nodes that must be ready before that restore starts. The BackupTarget gets the
    `url` and `keys` with which the backup has just been read, since that may be a copy of the old target.
    """
    name = backup.spec.target_name
    target = state.find(BackupTarget, "", name)
    secret = state.find(Secret, backups.NAMESPACE, backups.secret_name(name))
    if target is None or secret is None:
        raise RefusedError(
            "the backup's target was being deleted when it was made: choose another with --backup"
        )
    target.spec.url, target.status.phase = url, backups.PENDING
    secret.data.clear()
    secret.data.update(keys)
    backup = copy.deepcopy(backup)
    restore = BackupRestore()
    restore.metadata.name, restore.metadata.uid = "new-cluster", new_uid(rng)
    restore.metadata.creation_timestamp.seconds = backup.metadata.creation_timestamp.seconds = int(now)
    restore.spec.backup_name, restore.spec.nodes, restore.spec.confirmed = backup.metadata.name, nodes, True
    transaction = Transaction()
    # A mutation without a value deletes its key.
    for obj in _gone(state):
        transaction.mutations.add(key=_key(obj))
    for obj in (*_changed(state, backup), target, secret, backup, restore):
        transaction.mutations.add(key=_key(obj), value=encode(obj))
    SecretEncryption(state.secret_keys, rng=rng).encrypt_transaction(transaction)
    return _applied(transaction, state.snapshot)


def with_objects(snapshot: StateSnapshot, objects: Sequence[ApiObject]) -> StateSnapshot:
    """Return the state with these objects added or replaced. None of them may be a Secret."""
    transaction = Transaction()
    for obj in objects:
        transaction.mutations.add(key=_key(obj), value=encode(obj))
    return _applied(transaction, snapshot)


def _applied(transaction: Transaction, snapshot: StateSnapshot) -> StateSnapshot:
    editor, count, revision = KeyspaceEditor(snapshot.groups), snapshot.objects, snapshot.revision
    for mutation in transaction.mutations:
        if editor.get(mutation.key) is not None:
            count -= 1
        if mutation.HasField("value"):
            count += 1
            editor.set(mutation.key, KeyValue(mutation.key, mutation.value, revision, revision))
        else:
            editor.delete(mutation.key)
    return snapshot._replace(groups=editor.finish(), objects=count)


def _gone(state: SavedState) -> Iterator[ApiObject]:
    """Yield the objects that the new cluster does not get as they are, mostly because they describe the lost
    machines. `_changed` brings some of the pods back."""
    for cls in (Node, ReplicatedVolume, ClaimSnapshot, ClaimRestore, ClusterBackup, BackupRestore):
        yield from state.of(cls)
    for of_update in (SnapshotGroup, GroupRestore, ImagePull, StackUpdate):
        yield from state.of(of_update)
    yield from filter(is_provisioned, state.of(PersistentVolume))
    yield from (each for each in state.of(Allocation) if each.spec.owner.kind == "Node")
    yield from (each for each in state.of(Lease) if each.metadata.namespace == backups.NAMESPACE)
    for each in state.of(EndpointSlice):
        if each.metadata.namespace == API_NAMESPACE and each.metadata.name.startswith(SLICE_PREFIX):
            yield each
    # Pods that have ended stay, because their Jobs may still have to count them.
    yield from (each for each in state.of(Pod) if not pods.is_terminal(each))


def _changed(state: SavedState, backup: ClusterBackup) -> Iterator[ApiObject]:
    """Yield the objects that a new cluster gets in another form, so that nothing starts without its data."""
    # No node has an image any more.
    for image in state.of(LoadedImage):
        image.ClearField("status")
        yield image
    for sync in state.of(Sync):
        sync.spec.awaits_volumes = True
        yield sync
    yield from _claims_without_data(state, backup)
    # These are the NFS volumes and host paths that the restore has to fill. Until then, a gate holds back the
    # pods that use them.
    folders = [part for part in backup.status.parts if is_awaited(part)]
    yield from _gated_workloads(state, folders)
    yield from _pods_to_place_again(state, folders)


def _claims_without_data(state: SavedState, backup: ClusterBackup) -> Iterator[PersistentVolumeClaim]:
    """Yield the claims that the backup has left out on purpose, unbound, so that they get empty volumes."""
    taken = {(part.namespace, part.name) for part in backup.status.parts}
    for claim in state.of(PersistentVolumeClaim):
        if (claim.metadata.namespace, claim.metadata.name) in taken:
            continue
        volume = state.find(PersistentVolume, "", claim.spec.volume_name)
        if volume is not None and not is_provisioned(volume):
            # A volume that h9s has not made is still in the state, and so the claim stays bound.
            continue
        if volume is not None:
            claim.spec.volume_name = ""
        claim.ClearField("status")
        claim.status.phase = "Pending"
        for key in BINDING:
            claim.metadata.annotations.pop(key, "")
        yield claim


def _gated_workloads(state: SavedState, folders: Sequence[BackupPart]) -> Iterator[CronJob | DaemonSet]:
    """Yield the workloads that would create pods on one of these folders, with a gate that stops them."""
    workloads: list[CronJob | DaemonSet] = [*state.of(CronJob), *state.of(DaemonSet)]
    for workload in workloads:
        if any(would_use(workload, part) for part in folders):
            workload.metadata.annotations[backups.GATE] = "waiting"
            if isinstance(workload, DaemonSet):
                workload.ClearField("status")
            yield workload


def _pods_to_place_again(state: SavedState, folders: Sequence[BackupPart]) -> Iterator[Pod]:
    """Yield the pods that stay in the new cluster, pending and without a node.

    A pod stays if it has no owner that would create it again, or if it has to wait for a folder: its owner
    would create it without a gate. A DaemonSet is gated as a whole instead.
    """
    for pod in filter(pods.is_active, state.of(Pod)):
        owner = controller_of(pod)
        is_daemon = owner is not None and owner.kind == "DaemonSet"
        waits = not is_daemon and any(uses(pod, part) for part in folders)
        if waits:
            pod.spec.scheduling_gates.add(name=backups.GATE)
        elif owner is not None:
            continue
        pod.spec.ClearField("ephemeral_containers")
        pod.status.CopyFrom(PodStatus(phase="Pending", qos_class=pod.status.qos_class))
        # Its node may never return, so the scheduler chooses one. `created_with_node` still says whether its
        # creator had named the old node, so that such a pod stays on the new one and is not evicted for good.
        pod.created_with_node = pods.was_created_with_node(pod)
        pod.spec.node_name = ""
        yield pod


def _key(obj: ApiObject) -> str:
    return object_key(kind_of(obj), obj.metadata.namespace, obj.metadata.name)
