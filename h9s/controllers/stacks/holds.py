"""Holds back the update of a stack while its checkpoint is taken, or its data is restored.

The commit of an update writes the new templates, and also ends the pause of its SnapshotGroup or
GroupRestore. The controllers share one cache, so they see both at once, and no workload needs a mark:

- No Deployment, DaemonSet or Job of the stack starts a pod of the new version.
- Once a checkpoint is staged, the Deployments stop that the update would stop all at once anyway. The others
  go on.
- For a restore, all Deployments stop.

If the checkpoint or the restore fails, what ran last runs again: the old version after a checkpoint, and the
one that was to be rolled back after a restore. The hold stays until `checkpoints` tries again, or the stack's
next update deletes the object.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from h9s._pb.core_pb2 import Pod
from h9s._pb.snapshot_groups_pb2 import GroupRestore, SnapshotGroup
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key, controller_of, key_of
from h9s.api.volumes import snapshot_groups, snapshots
from h9s.api.workloads import pods
from h9s.client.informer import Collection, Index
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Watch
from h9s.controllers.deployment import revisions, rollout
from h9s.controllers.deployment.holds import Hold, Stops


def of_checkpoint(group: SnapshotGroup) -> Hold | None:
    """Return the hold that a checkpoint puts on its stack."""
    if not snapshot_groups.holds_update(group):
        return None
    if group.status.phase == snapshots.FAILED:
        cause = group.status.message
        message = f"The update needs a checkpoint, which has failed ({cause}), so the old version runs on."
        return Hold(message, has_failed=True)
    is_staging = group.status.phase in (snapshots.PENDING, snapshot_groups.STAGING)
    return Hold("The update waits for its checkpoint.", Stops.NONE if is_staging else Stops.REPLACED)


def of_restore(restore: GroupRestore) -> Hold | None:
    """Return the hold that a restore puts on its stack."""
    if not snapshot_groups.holds_update(restore):
        return None
    if restore.status.phase == snapshots.FAILED:
        message = f"The data could not be restored ({restore.status.message}), so nothing was rolled back."
        return Hold(message, has_failed=True)
    return Hold("The rollback waits for its data.", Stops.ALL)


def of_stack(cluster: Cluster, key: Key) -> Hold | None:
    """Return the hold on a stack. That of a restore comes first, because it may have to stop more."""
    found = [*map(of_restore, cluster.restores_by_stack.get(key))]
    found += map(of_checkpoint, cluster.checkpoints_by_stack.get(key))
    return next(filter(None, found), None)


def of_workload(cluster: Cluster, workload: ApiObject) -> Hold | None:
    """Return the hold on the workload's stack, if it has one."""
    for key in stack_keys(workload):
        return of_stack(cluster, key)
    return None


def sources(cluster: Cluster) -> tuple[Collection[SnapshotGroup], Collection[GroupRestore]]:
    """Return the collections whose objects put holds on stacks."""
    return cluster.snapshot_groups, cluster.group_restores


def watches(cluster: Cluster, workloads_by_stack: Index[Any, Key]) -> Sequence[Watch[Key]]:
    """Return the watches that enqueue a stack's workloads when its hold changes."""

    def keys(old: SnapshotGroup | GroupRestore | None, new: SnapshotGroup | GroupRestore | None) -> list[Key]:
        changed = new or old
        if changed is None or _hold_of(old) == _hold_of(new):
            return []
        return [key_of(each) for stack in stack_keys(changed) for each in workloads_by_stack.get(stack)]

    return [Watch(each, keys) for each in sources(cluster)]


def _hold_of(obj: SnapshotGroup | GroupRestore | None) -> Hold | None:
    if obj is None:
        return None
    return of_checkpoint(obj) if isinstance(obj, SnapshotGroup) else of_restore(obj)


def has_yet_to_stop(cluster: Cluster, key: Key) -> bool:
    """Return whether a Deployment that a checkpoint stops still asks for old pods."""
    for deployment in cluster.deployments_by_stack.get(key):
        replica_sets = cluster.replica_sets_by_controller.get(deployment.metadata.uid)
        is_replaced = revisions.is_pending(deployment, replica_sets) and rollout.stops_all_at_once(deployment)
        if is_replaced and any(each.spec.replicas for each in replica_sets):
            return True
    return False


def ending_pods(cluster: Cluster, key: Key) -> list[Pod]:
    """Return the stack's pods that may still write, although they are deleted or about to be."""
    return [pod for pod in _live_pods(cluster, key) if _is_ending(cluster, pod)]


def is_running(cluster: Cluster, key: Key) -> bool:
    """Return whether a pod that a restore stops may still write."""
    owners = (controller_of(pod) for pod in _live_pods(cluster, key))
    runs_deployment = any(owner is not None and owner.kind == "ReplicaSet" for owner in owners)
    return runs_deployment or bool(ending_pods(cluster, key))


def _live_pods(cluster: Cluster, key: Key) -> Iterable[Pod]:
    """Yield the stack's pods that run on a node which can confirm their end."""
    for pod in cluster.pods_by_stack.get(key):
        has_ended = pods.is_terminal(pod) or pods.is_deleted_for_good(pod)
        if pod.spec.node_name and not has_ended and not pods.is_on_lost_node(pod):
            yield pod


def _is_ending(cluster: Cluster, pod: Pod) -> bool:
    """Return whether the pod is deleted, or a controller is about to delete it."""
    owner, namespace = controller_of(pod), pod.metadata.namespace
    if pod.metadata.HasField("deletion_timestamp"):
        return True
    if owner is None:
        return False
    if owner.kind == "Job":
        job = cluster.jobs.get(namespace, owner.name)
        return job is None or job.metadata.uid != owner.uid or job.spec.suspend
    if owner.kind == "DaemonSet":
        return cluster.daemon_sets.get(namespace, owner.name) is None
    if owner.kind != "ReplicaSet":
        return False
    replica_set = cluster.replica_sets.get(namespace, owner.name)
    if replica_set is None or not replica_set.spec.replicas:
        return True
    deployment = controller_of(replica_set)
    return deployment is not None and cluster.deployments.get(namespace, deployment.name) is None
