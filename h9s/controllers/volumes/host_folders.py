"""Gives the claim of a host folder its volume, and replaces the pods that have the wrong folder.

Such a claim is called a tie, because it ties a stack's services to the node that has the folder.
"""

from __future__ import annotations

import copy
from collections.abc import Container, Iterable, Sequence
from typing import ClassVar

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Node, Pod
from h9s._pb.volumes_pb2 import PersistentVolume, PersistentVolumeClaim
from h9s.api.objects import controller_of, object_reference
from h9s.api.stacks.stack_labels import SERVICE_LABEL
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods
from h9s.client import operations
from h9s.client.informer import Key, key_of
from h9s.controllers.controller import Controller, Watch
from h9s.controllers.decision import NOTHING_TO_DO, Decision, first_batch
from h9s.errors import H9sError
from h9s.placement.volume_binding import claim_ref_of


def decide(
    claim: PersistentVolumeClaim,
    volume: PersistentVolume | None,
    node: Node | None,
    namespace_pods: Sequence[Pod],
    movable: Container[str],
) -> Decision:
    """Return one commit for the claim of a host folder.

    `volume` is the claim's PersistentVolume, and `node` is the node that the claim names. Each is None if it
    does not exist. `movable` has the uids of the ReplicaSets whose new pods go to the node that the claim
    names.
    """
    # The folder is adopted: its files have moved into a volume, so no pod may go on using it. This is checked
    # first, because it applies even if the folder's node is gone.
    if host_folders.is_adopted(claim):
        return _delete_pods(pods_on_folder(claim, namespace_pods))
    if node is None or claim.metadata.HasField("deletion_timestamp"):
        return NOTHING_TO_DO
    if volume is None:
        return _create_volume(claim, node, namespace_pods)
    if not host_folders.is_folder(volume) or not storage.refers_to(volume, claim):
        return NOTHING_TO_DO
    # The volume follows the claim to another node before the pods do, so that their replacements can start.
    moved = _on_node(volume, node)
    if moved != volume:
        return Decision((operations.update(moved),))
    return _delete_pods(
        [pod for pod in pods_on_folder(claim, namespace_pods) if _is_astray(pod, claim, movable)]
    )


def _delete_pods(members: Sequence[Pod]) -> Decision:
    return Decision(tuple(map(operations.delete, first_batch(members))))


def _create_volume(claim: PersistentVolumeClaim, node: Node, namespace_pods: Sequence[Pod]) -> Decision:
    """Create the volume of a claim that has never had one, if a pod mounts its folder."""
    folder = host_folders.folder_of(claim)
    # Anybody can write such a claim. Only an admitted pod proves that the namespace may use the path.
    if claim.spec.volume_name or not any(
        folder in host_folders.data_paths(pod.spec) for pod in namespace_pods
    ):
        return NOTHING_TO_DO
    return Decision((operations.unchanged(claim), operations.create(_on_node(_new_volume(claim), node))))


def pods_on_folder(claim: PersistentVolumeClaim, namespace_pods: Iterable[Pod]) -> list[Pod]:
    """Return the stack's pods that mount the folder of their machine, and not a volume in its place."""
    return [
        pod
        for pod in namespace_pods
        if pods.is_active(pod) and host_folders.is_for(claim, pod.metadata.labels)
        if host_folders.mounts(pod.spec, host_folders.folder_of(claim))
    ]


def _is_astray(pod: Pod, claim: PersistentVolumeClaim, movable: Container[str]) -> bool:
    """Return whether the pod is on, or meant for, another node than its claim names now, and its replacement
    would go to the right one."""
    # The claim may name another node for this service. An empty name lets the service run anywhere.
    wanted = host_folders.services_apart(claim).get(
        pod.metadata.labels[SERVICE_LABEL], host_folders.node_of(claim)
    )
    actual = pod.spec.node_name or pod.spec.node_selector.get(storage.HOSTNAME_LABEL)
    owner = controller_of(pod)
    return bool(wanted and actual) and actual != wanted and owner is not None and owner.uid in movable


def _new_volume(claim: PersistentVolumeClaim) -> PersistentVolume:
    volume = PersistentVolume()
    folder = host_folders.folder_of(claim)
    volume.metadata.name = host_folders.volume_name(claim)
    volume.metadata.annotations[host_folders.FOLDER] = folder
    spec = volume.spec
    spec.host_path.path, spec.persistent_volume_reclaim_policy = folder, "Retain"
    spec.storage_class_name = claim.spec.storage_class_name
    spec.access_modes.extend(claim.spec.access_modes)
    spec.capacity["storage"] = claim.spec.resources.requests.get("storage") or "0"
    spec.claim_ref.CopyFrom(object_reference(claim))
    return volume


def _on_node(volume: PersistentVolume, node: Node) -> PersistentVolume:
    """Return the volume, tied to this node. A deploy or a restore may name another node than before, but no
    file moves by that."""
    changed = copy.deepcopy(volume)
    hostname = node.metadata.labels.get(storage.HOSTNAME_LABEL) or node.metadata.name
    changed.metadata.labels[storage.HOSTNAME_LABEL] = hostname
    changed.spec.ClearField("node_affinity")
    term = changed.spec.node_affinity.required.node_selector_terms.add()
    term.match_expressions.add(key=storage.HOSTNAME_LABEL, operator="In", values=[hostname])
    return changed


class HostFolderController(Controller[Key]):
    """Gives the claims of host folders their volumes, and replaces pods that have the wrong folder. Its keys
    are those of claims."""

    name: ClassVar[str] = "host-folder"
    workers: ClassVar[int] = 1

    def watches(self) -> Sequence[Watch[Key]]:
        return (
            Watch(self._cluster.claims, lambda _old, new: _keys([new] if new else [])),
            Watch(self._cluster.volumes, _keys_of_volume),
            Watch(self._cluster.pods, self._keys_of_pod),
            Watch(self._cluster.deployments, self._keys_of_deployment),
            Watch(self._cluster.nodes, lambda old, _new: () if old else _keys(self._cluster.claims.items())),
        )

    async def decide(self, key: Key) -> Decision:
        cluster, claim = self._cluster, self._cluster.claims.get(*key)
        if claim is None or not host_folders.folder_of(claim):
            return NOTHING_TO_DO
        volume = cluster.volumes.get("", claim.spec.volume_name or host_folders.volume_name(claim))
        node = cluster.nodes.get("", host_folders.node_of(claim))
        # A ReplicaSet whose template chooses nodes itself would put a replacement in the wrong place again.
        movable = {
            each.metadata.uid
            for each in cluster.replica_sets.items()
            if each.metadata.namespace == key[0]
            if not (each.spec.template.spec.node_name or each.spec.template.spec.node_selector)
        }
        namespace_pods = list(cluster.pods_by_namespace.get(key[0]))
        decision = decide(claim, volume, node, namespace_pods, movable)
        if decision.operations or claim.spec.volume_name or volume is not None or node is None:
            return decision
        # The volume is created only if an admitted pod mounts the path, but a service without replicas has no
        # pod. So a pod of its template is created in a dry run, to see whether it would be admitted.
        for each in cluster.deployments.items():
            template = each.spec.template
            is_idle = each.metadata.namespace == key[0] and not each.spec.replicas
            if is_idle and host_folders.folder_of(claim) in host_folders.data_paths(template.spec):
                pod = Pod(metadata=template.metadata, spec=template.spec)
                pod.metadata.namespace, pod.metadata.generate_name = key[0], "look-"
                pod.metadata.labels.pop(SERVICE_LABEL, "")
                try:
                    await self._client.commit([operations.create(pod)], dry_run=True)
                except H9sError as error:
                    return Decision(failure=error)
                return decide(claim, volume, node, [pod], movable)
        return decision

    def _keys_of_deployment(self, _: Deployment | None, new: Deployment | None) -> Iterable[Key]:
        if new is None or new.spec.replicas:
            return ()
        paths = host_folders.data_paths(new.spec.template.spec)
        return [(new.metadata.namespace, host_folders.claim_name(path)) for path in paths]

    def _keys_of_pod(self, old: Pod | None, new: Pod | None) -> Iterable[Key]:
        if new is None or (old is not None and old.spec.node_name == new.spec.node_name):
            return ()
        found = (
            self._cluster.claims.get(new.metadata.namespace, it) for it in host_folders.possible_claims(new)
        )
        return _keys(filter(None, found))


def _keys_of_volume(_: PersistentVolume | None, new: PersistentVolume | None) -> list[Key]:
    return [claim_ref_of(new)] if new is not None and host_folders.is_folder(new) else []


def _keys(claims: Iterable[PersistentVolumeClaim]) -> list[Key]:
    return [key_of(claim) for claim in claims if host_folders.FOLDER in claim.metadata.annotations]
