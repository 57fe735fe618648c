"""What is particular to a ClaimRestore that moves a volume. Pure; the functions raise RefusedError.

No write is lost, because the old volume is closed in the store before its pods are stopped and it is read.
No container may start on a closed volume. It opens again only when the move can no longer succeed.

`state.around` has the claim, its present volume with its record, and all nodes. `state.folder_claim` is the
claim if it stands for a host folder. `advance` takes the restore to the given phase, or to the next one.
"""

from __future__ import annotations

import copy
from dataclasses import replace

from h9s._pb import core_pb2
from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.images import unfit_images
from h9s.api.objects import controller_of
from h9s.api.volumes import host_folders, one_copy_moves, pools, replication, snapshots, storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.volumes import host_folder_moves, new_volumes
from h9s.controllers.volumes.new_volumes import RestoreState, advance
from h9s.errors import RefusedError
from h9s.placement import filters, volume_matching
from h9s.placement.node import observed_node
from h9s.placement.node_affinity import matches_any
from h9s.placement.pod_requirements import requirements_of


def start(state: RestoreState) -> Decision:
    """Check a new move, and choose how it is done. A replicated volume that keeps its class and its pool is
    switched over. Any other volume is copied into a new one."""
    around, spec = state.around, state.restore.spec
    current = around.volume_node(spec.claim_name)
    assert around.claim is not None
    started = copy.deepcopy(state.restore)
    status = started.status
    status.node_name = spec.node_name or current
    status.old_node_name = current
    status.volume_name = status.old_volume_name = around.claim.spec.volume_name
    status.claim_uid = around.claim.metadata.uid
    state = replace(state, restore=started)
    keeps_class = spec.storage_class_name in ("", storage.class_of(around.claim))
    if state.folder_claim is not None:
        host_folder_moves.require_adoptable(state.folder_claim, state)
        keeps_class = not spec.storage_class_name
    elif spec.hide_from and not host_folders.folder_of(around.claim):
        raise RefusedError(f"claim {spec.claim_name!r} is no host folder: leave out --hide-from")
    status.pool = new_volumes.wanted_pool(state)
    # A host folder is in no pool, so naming any pool makes a volume of it.
    keeps_pool = status.pool == around.pool and not (state.folder_claim is not None and spec.pool)
    if keeps_class and keeps_pool and status.node_name == current:
        return advance(started, snapshots.SUCCEEDED, message="it is already there: nothing was moved")
    around.require_nodes(current, status.node_name)
    if around.record is None:
        around.require_pool(current, around.pool)
    if not spec.pool and status.pool and status.pool not in pools.of_node(around.nodes[status.node_name]):
        raise RefusedError(
            f"node {status.node_name!r} has no pool {status.pool}: choose another with --pool, such as "
            f"--pool {pools.DEFAULT}"
        )
    is_switch = keeps_class and keeps_pool and around.record is not None
    around.require_pool(status.node_name, status.pool, has_room=not is_switch)
    if is_switch and around.record is not None:
        return _start_switch(state, around.record)
    if not keeps_class:
        _require_built_in(state, spec.storage_class_name)
    _require_pods_can_follow(state, status.node_name)
    status.volume_name = snapshots.new_volume_name(started)
    # The files have not been measured yet, so their size is given as 0.
    status.replicated_bytes = new_volumes.size_for(state, 0)
    # A result of 0 means that the new volume is a local one.
    if not status.replicated_bytes:
        labels = around.nodes[status.node_name].metadata.labels
        if not volume_matching.allows_node(new_volumes.new_class(state), status.node_name, labels):
            raise RefusedError(f"the class's allowedTopologies exclude node {status.node_name!r}")
    elif around.record is None:
        # The new volume is replicated and the old one is not, so its size has to be found from the files.
        return advance(started, snapshots.MEASURING)
    return advance(started)


def stop_pods(state: RestoreState, node: str) -> Decision:
    """Close the old volume, now that the new one can be written on `node`."""
    _require_pods_can_follow(state, node)
    closing = new_volumes.close_old_volume(state, node_name=node)
    if (claim := state.folder_claim) is None:
        return closing
    host_folder_moves.require_adoptable(claim, state)
    return Decision((*closing.operations, *host_folder_moves.without_earlier_pods(claim, state.pods)))


def bind(state: RestoreState, node: str) -> Decision:
    """End the move, unless workloads that could not follow have appeared while the files were copied."""
    remarks = []
    if state.folder_claim is not None:
        host_folder_moves.require_adoptable(state.folder_claim, state)
        remarks = host_folder_moves.consequences(state.folder_claim, state)
    _require_pods_can_follow(state, node)
    return new_volumes.bind(state, node, remarks)


def _require_built_in(state: RestoreState, name: str) -> None:
    """Raise RefusedError unless the class exists, and provisions local or replicated volumes."""
    found = state.classes.get(name)
    if found is None:
        raise RefusedError(f"there is no storage class {name!r}")
    if found.provisioner not in (replication.PROVISIONER, *storage.LOCAL_PATH_PROVISIONERS):
        raise RefusedError(f"class {name!r} provisions neither local nor replicated volumes")


def _require_pods_can_follow(state: RestoreState, node: str, claims: set[str] | None = None) -> None:
    """Raise RefusedError unless the pods of the claims that move, by default the restore's, are on the node
    or get successors there."""
    claims = claims or {state.restore.spec.claim_name}
    for pod in state.pods:
        has_to_move = (pod.spec.node_name or state.restore.status.old_node_name) != node
        is_user = claims.intersection(storage.claim_names(pod))
        if has_to_move and is_user and (why := _obstacle(state, pod, state.around.nodes[node], claims)):
            raise RefusedError(f"pod {pod.metadata.name!r} cannot follow to node {node!r}: {why}")


def _obstacle(state: RestoreState, pod: core_pb2.Pod, node: core_pb2.Node, claims: set[str]) -> str:
    """Return why the pod, or its replacement, could not run on the node; "" if it could."""
    owner = controller_of(pod)
    if owner is not None and owner.uid in state.pinned:
        return "its template has a nodeName"
    if owner is None and pod.spec.node_name and not pods.is_on_lost_node(pod):
        return "it has no owner that would create a new one"
    for check in filters.STATIC_FILTERS:
        if reasons := check(requirements_of(pod), observed_node(node)):
            return reasons[0].detail
    if image := unfit_images.unfit_on(node, pod):
        return unfit_images.explanation(image)
    for name in sorted(state.volumes.keys() & set(storage.claim_names(pod)) - claims):
        terms = volume_matching.node_affinity_terms(state.volumes[name])
        if terms is not None and not matches_any(terms, node.metadata.name, node.metadata.labels):
            return f"its claim {name!r} is not there. Scale it to 0, and move each of its claims"
    return ""


def _start_switch(state: RestoreState, record: ReplicatedVolume) -> Decision:
    """Ask the controller of replicated volumes to move the volume's primary, and with it its whole group."""
    restore, group = state.restore, _group_of(state, record)
    # A record has `spec.node_name` only while its volume is on its way to that node.
    for each in group:
        if each.spec.node_name:
            raise RefusedError(
                f"claim {each.spec.claim_name!r} is on its way to node {each.spec.node_name!r}"
            )
        if each.status.phase == replication.UNAVAILABLE:
            raise RefusedError(f"claim {each.spec.claim_name!r} is unavailable: {each.status.message}")
    _require_switchable(state, group)
    asked = copy.deepcopy(record)
    asked.spec.node_name = restore.status.node_name
    asked.metadata.annotations[snapshots.SWITCHED_BY] = restore.metadata.uid
    risk = one_copy_moves.warning(group, restore.status.node_name)
    switching = advance(restore, snapshots.SWITCHING, message=risk)
    return Decision((operations.update(asked), *switching.operations))


def follow_switch(state: RestoreState) -> Decision:
    """End the move once the controller of replicated volumes, which does the work, has switched the volume
    over."""
    record, node = state.around.record, state.restore.status.node_name
    if record is None or node not in (record.spec.node_name, record.status.primary):
        raise RefusedError(f"the move to node {node!r} was abandoned")
    _require_switchable(state, _group_of(state, record))
    there = replication.copy_on(record, node)
    if record.spec.node_name or there is None or not there.report.mounted:
        return NOTHING_TO_DO
    return advance(state.restore)


def _require_switchable(state: RestoreState, group: list[ReplicatedVolume]) -> None:
    node = state.restore.status.node_name
    if state.around.nodes[node].spec.unschedulable:
        raise RefusedError(f"node {node!r} is cordoned")
    for each in group:
        new_volumes.require_room(state, each, node)
    _require_pods_can_follow(state, node, {each.spec.claim_name for each in group})


def _group_of(state: RestoreState, record: ReplicatedVolume) -> list[ReplicatedVolume]:
    """Return the records of the volumes that pods use together with this one, including itself."""
    name = record.spec.group
    return [each for each in state.records.values() if each.spec.group == name] if name else [record]
