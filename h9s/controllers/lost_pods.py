"""Says what becomes of a pod whose node is lost, and what can be done if it cannot run elsewhere. Pure.

In this module, `node_volumes` are the volumes that only the pod's node can use.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb import core_pb2, volumes_pb2
from h9s.api.details import Details
from h9s.api.images import unfit_images
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.volumes import host_folders
from h9s.api.workloads import pods
from h9s.client.informer import Collection
from h9s.placement.filters import passes_static_filters
from h9s.placement.node import observed_node
from h9s.placement.node_affinity import matches_any
from h9s.placement.pod_requirements import requirements_of
from h9s.placement.volume_matching import node_affinity_terms


def can_move(
    pod: core_pb2.Pod, volumes: Iterable[volumes_pb2.PersistentVolume], nodes: Iterable[core_pb2.Node]
) -> bool:
    """Return whether a replacement of the pod could start on another node now. `volumes` are those of the
    pod's claims.

    Free capacity is ignored on purpose: room can be made, and a pending replacement shows that it is needed.
    """
    owner = controller_of(pod)
    # The replacement of such a pod would be for the same node.
    if pods.was_created_with_node(pod) or (owner is not None and owner.kind == "DaemonSet"):
        return False
    requirements = requirements_of(pod)
    # A new pod gets new ephemeral volumes, so only the volumes of the other claims limit where it can run.
    kept = _claim_names(pod)
    affinities = [node_affinity_terms(each) for each in volumes if each.spec.claim_ref.name in kept]
    return any(
        node.metadata.name != pod.spec.node_name
        and all(
            each is None or matches_any(each, node.metadata.name, node.metadata.labels) for each in affinities
        )
        and passes_static_filters(requirements, observed_node(node))
        and not unfit_images.unfit_on(node, pod)
        for node in nodes
    )


def tied_folder(pod: core_pb2.Pod, claims: Collection[volumes_pb2.PersistentVolumeClaim]) -> str:
    """Return the host folder that would tie a replacement of the pod to its node; "" if there is none. The
    ties are read from the claims, because a pod that was created before its tie does not show it."""
    labels, names = pod.metadata.labels, sorted(host_folders.possible_claims(pod))
    for claim in filter(None, (claims.get(pod.metadata.namespace, name) for name in names)):
        if host_folders.is_tie(claim) and host_folders.is_for(claim, labels):
            # The claim may list a node of its own for this service. Otherwise the claim's node counts.
            node = host_folders.services_apart(claim).get(labels[SERVICE_LABEL], host_folders.node_of(claim))
            if node == pod.spec.node_name:
                return host_folders.folder_of(claim)
    return ""


def _claim_names(pod: core_pb2.Pod) -> set[str]:
    """Return the names of the claims that the pod names itself, without those of its ephemeral volumes. A
    volume of another type adds an empty name."""
    return {volume.persistent_volume_claim.claim_name for volume in pod.spec.volumes}


def why_it_stays(pod: core_pb2.Pod, node_volumes: Sequence[volumes_pb2.PersistentVolume]) -> Details:
    """Return why a pod that cannot move stays on its node, and the ways out."""
    return _held_by_volume(pod, node_volumes) or Details(
        text="no other node could run the pod, so it stays",
        advice=f"start {pod.spec.node_name} again, or let it run elsewhere: check its nodeName, nodeSelector "
        "and affinity, and the state and taints of other nodes",
    )


def obstacle(pod: core_pb2.Pod, node_volumes: Sequence[volumes_pb2.PersistentVolume]) -> Details | None:
    """Return why no replacement of the pod can run, and the ways out. Return None if one can, or the pod has
    no owner."""
    owner, node = controller_of(pod), pod.spec.node_name
    if owner is None:
        return None
    if (held := _held_by_volume(pod, node_volumes)) or owner.kind != "StatefulSet":
        return held
    return Details(
        text="the pod may still run there, and a StatefulSet never runs a pod twice, so it is not replaced",
        advice=f"start {node} again; if it is permanently lost, see docs/operating/machine-failure.md",
    )


def _held_by_volume(
    pod: core_pb2.Pod, node_volumes: Sequence[volumes_pb2.PersistentVolume]
) -> Details | None:
    """Return why the pod cannot move if it uses one of `node_volumes`, and otherwise None."""
    node, namespace, names = pod.spec.node_name, pod.metadata.namespace, _claim_names(pod)
    held = [
        volume
        for volume in node_volumes
        if volume.spec.claim_ref.namespace == namespace and volume.spec.claim_ref.name in names
    ]
    if not held:
        return None
    claims = [volume.spec.claim_ref.name for volume in held]
    return Details(
        text=f"its volume ({', '.join(claims)}) is on that machine, so the pod cannot run on another node",
        # The node may have been away for only seconds, so this advice loses no data. After some time,
        # `howbectl why` adds the ways out that do.
        advice=f"start {node} again; if it is permanently lost, see docs/storage/move-a-volume.md",
    )


def outlook(pod: core_pb2.Pod, node_volumes: Sequence[volumes_pb2.PersistentVolume]) -> Details:
    """Return what follows from the pod's eviction."""
    if controller_of(pod) is None:
        return Details(text="the pod is evicted, and has no owner that would replace it")
    replaced = Details(text="the pod is evicted so that its owner can replace it on another node")
    return obstacle(pod, node_volumes) or replaced


def message_of(details: Details) -> str:
    """Return the cause and the ways out as sentences, for the pod's status."""
    advice = details.advice
    return f"{details.text}. {advice[0].upper()}{advice[1:]}" if advice else details.text
