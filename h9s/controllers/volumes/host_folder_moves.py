"""What is particular to a move that takes the files of a host folder into a volume. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.api_pb2 import Operation
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups.exclusions import why_excluded
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import folder_adoption, host_folders, storage
from h9s.client import operations
from h9s.controllers.volumes.host_folders import pods_on_folder
from h9s.controllers.volumes.new_volumes import RestoreState
from h9s.errors import RefusedError


def require_adoptable(claim: PersistentVolumeClaim, state: RestoreState) -> None:
    """Raise RefusedError if anything would keep using the folder while the stack uses the volume, unless the
    move hides the folder from it. Also refuse if a pod of the stack might not start again."""
    folder, spec = host_folders.folder_of(claim), state.restore.spec
    # Services that use the same path on another node have a folder of their own there.
    if apart := host_folders.services_apart(claim):
        service, node = next(iter(apart.items()))
        where = f"on node {node}" if node else "on each machine that it runs on"
        raise RefusedError(f"{folder} cannot be adopted: service {service} has its own {where}")
    if refusal := _examine(claim, state).refusal(spec.hide_from):
        raise RefusedError(refusal)
    if spec.hide_from and not spec.without_backups:
        _require_backups(claim, state)
    # The move stops the pods, and only a ReplicaSet is sure to create them again.
    for pod in pods_on_folder(claim, state.pods):
        owner = controller_of(pod)
        if owner is None or owner.kind != "ReplicaSet":
            raise RefusedError(
                f"pod {pod.metadata.name!r} uses {folder} and might not start again: wait until it has "
                "finished, or delete it"
            )


def consequences(claim: PersistentVolumeClaim, state: RestoreState) -> list[str]:
    """Return what the user has to know when the folder has been adopted."""
    folder, home, spec = host_folders.folder_of(claim), host_folders.node_of(claim), state.restore.spec
    return [
        f"the folder {folder} stays on node {home} as it is now, and the stack no longer uses it",
        *_examine(claim, state).consequences(spec.hide_from, without_backups=spec.without_backups),
    ]


def _examine(claim: PersistentVolumeClaim, state: RestoreState) -> folder_adoption.Adoption:
    return folder_adoption.examine(
        host_folders.folder_of(claim),
        stack=claim.metadata.labels.get(STACK_LABEL, ""),
        namespace=claim.metadata.namespace,
        workloads=state.workloads,
    )


def _require_backups(claim: PersistentVolumeClaim, state: RestoreState) -> None:
    """Raise RefusedError unless the cluster's backups will include the claim's new volume."""
    folder = host_folders.folder_of(claim)
    mounts = [
        (pod, volume.name)
        for pod in pods_on_folder(claim, state.pods)
        for volume in pod.spec.volumes
        if host_folders.is_inside(host_folders.plain(volume.host_path.path), folder)
    ]
    problem = state.why_no_backups
    if exclusion := why_excluded(claim, [state.namespace], mounts):
        problem = f"they leave out the claim {claim.metadata.name}, because {exclusion}"
    if problem:
        raise RefusedError(
            f"{folder} cannot be adopted: a backup job of another stack would go stale, and h9s' backups"
            f" cannot take over, since {problem}. To go on without a backup, add --without-backups"
        )


def without_earlier_pods(claim: PersistentVolumeClaim, namespace_pods: Iterable[Pod]) -> list[Operation]:
    """Return the deletions of the pods that use the folder but were created before its claim. They do not
    refer to the claim, so closing its volume would not keep them from starting again."""
    users = pods_on_folder(claim, namespace_pods)
    return [operations.delete(pod) for pod in users if claim.metadata.name not in storage.claim_names(pod)]
