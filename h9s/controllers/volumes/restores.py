"""Checks new ClaimRestores and hands them to a node; binds the new volumes that nodes have unpacked.

A new volume gets its objects only when its content is complete, in the commit that ends the restore. So no
claim ever has a part of the content.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import ClassVar

from h9s._pb import api_pb2, meta_pb2, volumes_pb2
from h9s._pb.snapshots_pb2 import ClaimRestore, ClaimSnapshot
from h9s.api.objects import is_controlled_by, new_controller_ref
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import host_folders, pools, snapshot_groups, snapshots, storage
from h9s.api.volumes.snapshots import (
    BINDING,
    FROM_BACKUP,
    FROM_CLAIM,
    FROM_SNAPSHOT,
    MOVE,
    PENDING,
    PREPARING,
)
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.cluster.backup_targets import why_no_backups
from h9s.client.informer import Key
from h9s.controllers.cluster import Cluster
from h9s.controllers.controller import Controller, Watch, watch_own
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.volumes import moves, new_volumes
from h9s.controllers.volumes.changes import LOST
from h9s.controllers.volumes.new_volumes import RestoreState, advance
from h9s.controllers.volumes.snapshots import Surroundings, failure, unfinished
from h9s.errors import RefusedError


def decide(state: RestoreState) -> Decision:
    """Return the next commit of a restore.

    In some phases the controller takes the next step (see `STEPS`), and in the others a node does. In all of
    them, the controller first checks that the restore can still succeed. A failed check ends the restore.
    """
    restore = state.restore
    if snapshots.is_over(restore):
        return _delete_own_snapshot(restore, state.snapshot)
    try:
        state.around.require_current(restore)
        _require_no_rival(state)
        if restore.status.phase != PENDING:
            require_still_possible(state)
        step = STEPS[state.mode].get(restore.status.phase)
        decision = step(state) if step else NOTHING_TO_DO
    except RefusedError as error:
        return failure(restore, error.message)
    return replace(decision, if_refused=lambda error: failure(restore, error.message))


def _delete_own_snapshot(restore: ClaimRestore, snapshot: ClaimSnapshot | None) -> Decision:
    """Delete the snapshot that a restore has taken for itself. That of a user stays."""
    if snapshot is None or not is_controlled_by(snapshot, restore):
        return NOTHING_TO_DO
    if snapshot.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    return Decision((operations.delete(snapshot),))


def _require_no_rival(state: RestoreState) -> None:
    """Raise RefusedError if another restore of the claim is under way, and the two would undo each other's
    work.

    Two restores into a local volume do not: they take turns on its node.
    """
    restore = state.restore
    for rival in state.rivals:
        mode = snapshots.mode_of(rival)
        take_turns = {state.mode, mode} <= {FROM_SNAPSHOT, FROM_CLAIM} and not rival.status.replicated_bytes
        if snapshot_groups.is_member(rival) or snapshot_groups.is_member(restore):
            take_turns = False
        if state.mode == MOVE or (restore.status.phase == PENDING and not take_turns):
            raise RefusedError(
                f"claim {restore.spec.claim_name!r} is being {'moved' if mode == MOVE else 'restored'}: "
                f"wait for that, or delete claimrestore/{rival.metadata.name}"
            )


def _start(state: RestoreState) -> Decision:
    """Check a new restore from a snapshot or a claim, and choose its node as soon as the snapshot is
    ready."""
    restore, snapshot, around = state.restore, state.snapshot, state.around
    spec = restore.spec
    if around.claim is not None and spec.create_only:
        raise RefusedError(f"claim {spec.claim_name!r} exists already")
    if state.folder_claim is not None:
        folder = host_folders.folder_of(state.folder_claim)
        raise RefusedError(
            f"claim {spec.claim_name!r} is the folder {folder} of its machine, which h9s never replaces:"
            " adopt it first with `howbectl volume move --class`"
        )
    if spec.node_name:
        around.require_nodes(spec.node_name)
    if snapshot is None or snapshot.status.phase != snapshots.READY:
        return _await_snapshot(restore, snapshot)
    source = _usable_source(snapshot, around)
    # A claim that has lost its volume gets a new one, as if it were new.
    has_volume = around.claim is not None and around.claim.status.phase != LOST
    current = around.volume_node(spec.claim_name) if has_volume else ""
    node = spec.node_name or current or source
    if problem := around.node_problem(node):
        raise RefusedError(
            f"the volume of claim {spec.claim_name!r} cannot be reached: {problem}. To move the claim, "
            f"specify another node: --node {source}"
        )
    taken = snapshot.status
    needed = taken.replicated_bytes or storage.room_for(taken.size_bytes, taken.files)
    # The volumes of a group are replaced together, and the old ones are kept. So each needs a new one.
    return _begin(state, node, needed, may_replace=node == current and not snapshot_groups.is_member(restore))


def _start_from_backup(state: RestoreState) -> Decision:
    """Begin a restore from a backup. It always fills a new volume, so that the claim keeps its own until the
    whole BackupRestore can succeed."""
    restore = state.restore
    if not restore.status.HasField("backup"):
        raise RefusedError("only a BackupRestore reads backups: see `howbectl backup restore --help`")
    state.around.require_nodes(restore.spec.node_name)
    return _begin(state, restore.spec.node_name, restore.status.backup.needed_bytes, may_replace=False)


def _begin(state: RestoreState, node: str, needed_bytes: int, *, may_replace: bool) -> Decision:
    """Record the node and the volume of the restore, and enter its first phase.

    A replicated volume is always a new one, because the old one may have no room for both contents.

    `may_replace` says that the claim's volume is on `node`, so that the content of a local one can be
    replaced in place.
    """
    restore = state.restore
    claim = state.around.claim or volumes_pb2.PersistentVolumeClaim()
    replicated_bytes = new_volumes.size_for(state, needed_bytes)  # 0 for a local volume
    is_replicated = replicated_bytes != 0
    is_in_place = may_replace and not is_replicated
    pool = new_volumes.wanted_pool(state)
    # The machine with the pool may be lost, and that must not keep the data from coming back on another one.
    if not is_in_place and pool not in pools.of_node(state.around.nodes[node]):
        pool = ""
    state.around.require_pool(node, pool)
    return advance(
        restore,
        PREPARING if is_replicated else snapshots.UNPACKING,
        node_name=node,
        volume_name=claim.spec.volume_name if is_in_place else snapshots.new_volume_name(restore),
        claim_uid=claim.metadata.uid,
        snapshot_uid=state.snapshot.metadata.uid if state.snapshot else "",
        replicated_bytes=replicated_bytes,
        pool=pool,
    )


def _await_snapshot(restore: ClaimRestore, snapshot: ClaimSnapshot | None) -> Decision:
    """Wait for the snapshot, and take one if the restore names none. Raises RefusedError if there will be
    none."""
    name = restore.spec.snapshot_name
    if snapshot is None and not name:
        return Decision((operations.check(restore, uid=restore.metadata.uid), _take_snapshot(restore)))
    if snapshot is None:
        raise RefusedError(f"there is no snapshot {name!r}")
    if snapshot.status.phase == snapshots.FAILED:
        # The user does not know the snapshot that a restore takes for itself.
        cause = snapshot.status.message
        raise RefusedError(f"snapshot {name!r} has failed: {cause}" if name else cause)
    return NOTHING_TO_DO


def _take_snapshot(restore: ClaimRestore) -> api_pb2.Operation:
    snapshot = ClaimSnapshot(
        metadata=meta_pb2.ObjectMeta(
            name=snapshots.snapshot_name_of(restore),
            namespace=restore.metadata.namespace,
            owner_references=[new_controller_ref(restore)],
        )
    )
    snapshot.spec.claim_name = restore.spec.source_claim_name or restore.spec.claim_name
    return operations.create(snapshot)


def _usable_source(snapshot: ClaimSnapshot, around: Surroundings) -> str:
    """Return a node from which the snapshot can be read. Raises RefusedError."""
    problems = {name: around.node_problem(name) for name in snapshots.nodes_of(snapshot)}
    for name, problem in problems.items():
        if not problem:
            return name
    raise RefusedError(f"snapshot {snapshot.metadata.name!r} cannot be read: {'; '.join(problems.values())}")


def require_still_possible(state: RestoreState) -> None:
    """Raise RefusedError if a node, the snapshot, the claim or its volume is no longer what the restore began
    with."""
    restore, snapshot, around = state.restore, state.snapshot, state.around
    status = restore.status
    if status.phase == snapshots.REPLACING:
        # The node has all the content and is swapping it in, so only its loss can stop the restore.
        if problem := around.node_problem(status.node_name):
            raise RefusedError(f"{problem}: the volume has either all of its old content or all of the new")
        return
    # A restore from a backup outlasts the loss of a node once its data has arrived and its pods have stopped.
    # Even then, it fails if the Node object is deleted.
    if not snapshots.outlasts_nodes(restore) or status.node_name not in around.nodes:
        around.require_nodes(status.node_name)
    if status.snapshot_uid and (snapshot is None or snapshot.metadata.uid != status.snapshot_uid):
        raise RefusedError(f"snapshot {snapshots.snapshot_name_of(restore)!r} was deleted in the meantime")
    _require_same_claim(restore, around.claim)
    if status.old_node_name and status.phase != snapshots.SWITCHING:
        _require_old_volume_untouched(state)
    if status.phase == snapshots.UNPACKING and snapshot is not None:
        _usable_source(snapshot, around)


def _require_same_claim(restore: ClaimRestore, claim: volumes_pb2.PersistentVolumeClaim | None) -> None:
    """Raise RefusedError if the claim was created, deleted or given another volume since the restore
    began."""
    status = restore.status
    if claim is not None and not status.claim_uid:
        raise RefusedError(f"claim {restore.spec.claim_name!r} was created in the meantime")
    is_there = (
        claim is not None
        and claim.metadata.uid == status.claim_uid
        and not claim.metadata.HasField("deletion_timestamp")
    )
    if status.claim_uid and not is_there:
        raise RefusedError(f"claim {restore.spec.claim_name!r} was deleted in the meantime")
    expected = status.old_volume_name if snapshots.makes_volume(restore) else status.volume_name
    if claim is not None and expected not in ("", claim.spec.volume_name):
        raise RefusedError(f"claim {restore.spec.claim_name!r} was moved in the meantime")


def _require_old_volume_untouched(state: RestoreState) -> None:
    """Raise RefusedError if the old volume's node is lost or has changed, or if the volume is open for pods
    in a phase in which it must be closed. A restore that `outlasts_nodes` is not failed because of the
    node."""
    restore, around = state.restore, state.around
    node = around.volume_node(restore.spec.claim_name)
    if not snapshots.outlasts_nodes(restore):
        around.require_nodes(restore.status.old_node_name)
        if node != restore.status.old_node_name:
            raise RefusedError(f"the volume has moved to node {node!r} in the meantime")
    assert around.volume is not None
    is_closed = around.volume.metadata.annotations.get(snapshots.CLOSED_BY) == restore.metadata.uid
    if not is_closed and restore.status.phase not in (snapshots.MEASURING, PREPARING):
        raise RefusedError("the volume was opened for pods in the meantime")


def _prepare(state: RestoreState) -> Decision:
    """Create the record of a new replicated volume, and go on when one of its nodes has it ready."""
    if state.restore.status.replicated_bytes and state.new_record is None:
        return new_volumes.create_record(state)
    if not (node := new_volumes.prepared_node(state)):
        return NOTHING_TO_DO
    return moves.stop_pods(state, node) if state.mode == MOVE else advance(state.restore, node_name=node)


def _read(state: RestoreState) -> Decision:
    """Go on with a move when the snapshot of the old volume and the new volume are both ready."""
    if state.snapshot is None or state.snapshot.status.phase != snapshots.READY:
        return _await_snapshot(state.restore, state.snapshot)
    if not (node := new_volumes.prepared_node(state)):
        return NOTHING_TO_DO
    return advance(state.restore, node_name=node, snapshot_uid=state.snapshot.metadata.uid)


def _bind(state: RestoreState) -> Decision:
    """Give the claim its new volume, after closing an old one whose pods would otherwise run on. For the
    members of a GroupRestore, its controller does that."""
    if not (node := new_volumes.prepared_node(state)) or snapshot_groups.is_member(state.restore):
        return NOTHING_TO_DO
    if state.around.record is not None and _must_stop_pods(state, state.around.record.status.primary):
        return new_volumes.close_old_volume(state)
    return moves.bind(state, node) if state.mode == MOVE else new_volumes.bind(state, node)


def _bind_together(state: RestoreState) -> Decision:
    """Stop the pods and bind the new volume, each when the coordinator of the BackupRestore allows it."""
    restore, around, backup = state.restore, state.around, state.restore.status.backup
    if around.volume is not None and restore.spec.create_only:
        raise RefusedError(f"claim {restore.spec.claim_name!r} was bound to a volume in the meantime")
    if not (node := new_volumes.prepared_node(state)) or not backup.may_stop:
        return NOTHING_TO_DO
    if around.volume is not None and _must_stop_pods(state, around.volume_node(restore.spec.claim_name)):
        return new_volumes.close_old_volume(state)
    if backup.may_bind:
        return new_volumes.bind(state, node)
    if backup.stopped:
        return NOTHING_TO_DO
    # Tell the coordinator that this claim has no more pods to stop.
    stopped = copy.deepcopy(restore)
    stopped.status.backup.stopped = True
    return Decision((operations.update_status(stopped),))


def _must_stop_pods(state: RestoreState, old_node: str) -> bool:
    """Return whether the old volume has yet to be closed, and its node can do that.

    Closing a volume stops its pods and sets `status.old_node_name`. Without that, the pods on the new
    volume's node would keep running with the old volume, because binding the new one does not delete them.
    """
    return not state.restore.status.old_node_name and not state.around.node_problem(old_node)


#: What the controller does in those phases of `snapshots.TRANSITIONS` in which it is no node's turn.
STEPS: dict[str, dict[str, Callable[[RestoreState], Decision]]] = {
    FROM_SNAPSHOT: {PENDING: _start, PREPARING: _prepare, BINDING: _bind},
    FROM_CLAIM: {PENDING: _start, PREPARING: _prepare, BINDING: _bind},
    FROM_BACKUP: {PENDING: _start_from_backup, PREPARING: _prepare, BINDING: _bind_together},
    MOVE: {
        PENDING: moves.start,
        PREPARING: _prepare,
        snapshots.READING: _read,
        BINDING: _bind,
        snapshots.SWITCHING: moves.follow_switch,
    },
}


def state_of(restore: ClaimRestore, cluster: Cluster) -> RestoreState:
    """Return what a restore from a snapshot depends on, from the cache."""
    return RestoreState(
        restore,
        cluster.cache.of(ClaimSnapshot).get(
            snapshots.snapshot_namespace_of(restore), snapshots.snapshot_name_of(restore)
        ),
        Surroundings.of(restore, cluster),
        {each.metadata.name: each for each in cluster.storage_classes.items()},
        {each.metadata.name: each for each in cluster.replicated_volumes.items()},
    )


class RestoreController(Controller[Key]):
    """The controller of ClaimRestores. Its keys are their namespaces and names."""

    name: ClassVar[str] = "claimrestore"
    workers: ClassVar[int] = 1

    def __init__(self, cluster: Cluster) -> None:
        super().__init__(cluster)
        self._restores = cluster.cache.of(ClaimRestore)
        self._snapshots = cluster.cache.of(ClaimSnapshot)

    def watches(self) -> Sequence[Watch[Key]]:
        cluster = self._cluster
        others = (self._snapshots, cluster.claims, cluster.nodes, cluster.volumes, cluster.replicated_volumes)
        return (
            watch_own(self._restores),
            *(Watch(each, lambda _old, _new: unfinished(self._restores)) for each in others),
        )

    async def decide(self, key: Key) -> Decision:
        restore = self._restores.get(*key)
        if restore is None or restore.metadata.HasField("deletion_timestamp"):
            return NOTHING_TO_DO
        state = replace(state_of(restore, self._cluster), rivals=self._rivals_of(restore))
        # Only a move needs the pods, volumes and workloads, which are expensive to gather.
        if state.mode == MOVE:
            state = self._with_pods_and_volumes(state)
            if state.folder_claim is not None:
                state = self._with_workloads(state)
            if state.folder_claim is not None and restore.spec.hide_from:
                namespace = self._cluster.namespaces.get("", restore.metadata.namespace)
                state = replace(state, namespace=namespace, why_no_backups=await why_no_backups(self._client))
        return decide(state)

    def _rivals_of(self, restore: ClaimRestore) -> list[ClaimRestore]:
        """Return the other restores of the same claim that are under way."""
        claim = restore.metadata.namespace, restore.spec.claim_name
        others = [each for each in self._restores.items() if each is not restore]
        return [
            each
            for each in others
            if (each.metadata.namespace, each.spec.claim_name) == claim and snapshots.is_under_way(each)
        ]

    def _with_pods_and_volumes(self, state: RestoreState) -> RestoreState:
        """Add the pods and volumes of the namespace, and the workloads whose pods name their node."""
        cluster, namespace = self._cluster, state.restore.metadata.namespace
        volumes = {}
        for claim in cluster.claims.items():
            if claim.metadata.namespace == namespace:
                volume = cluster.volumes.get("", claim.spec.volume_name)
                if volume is not None:
                    volumes[claim.metadata.name] = volume
        pinned: set[str] = set()
        for kind in (
            cluster.replica_sets,
            cluster.stateful_sets,
            cluster.replication_controllers,
            cluster.jobs,
        ):
            pinned.update(each.metadata.uid for each in kind.items() if each.spec.template.spec.node_name)
        active = list(filter(pods.is_active, cluster.pods_by_namespace.get(namespace)))
        return replace(state, pinned=pinned, pods=active, volumes=volumes)

    def _with_workloads(self, state: RestoreState) -> RestoreState:
        """Add everything in the cluster that may use a host folder."""
        cluster = self._cluster
        kinds = (cluster.deployments, cluster.stateful_sets, cluster.daemon_sets, cluster.cron_jobs)
        lasting = [each for kind in kinds for each in kind.items()]
        tasks = [each for each in cluster.jobs.items() if STACK_LABEL in each.metadata.labels]
        active = filter(pods.is_active, cluster.pods.items())
        return replace(state, workloads=[*lasting, *tasks, *active])
