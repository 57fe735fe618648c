"""What is particular to a move that takes the files of a host folder into a volume. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.api_pb2 import Operation
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of, object_name
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.volumes import host_folders, storage
from h9s.api.volumes.untied_host_folders import has_one_pod
from h9s.api.workloads.pod_templates import template_of
from h9s.client import operations
from h9s.controllers.volumes.host_folders import pods_on_folder
from h9s.errors import RefusedError


def require_adoptable(claim: PersistentVolumeClaim, workloads: Iterable[ApiObject]) -> None:
    """Raise RefusedError if a service or workload would keep using the folder while the stack uses the
    volume.

    `workloads` has all workloads of the cluster, and its active pods.
    """
    folder = host_folders.folder_of(claim)
    # Services that use the same path on another node have a folder of their own there.
    if apart := host_folders.services_apart(claim):
        service, node = next(iter(apart.items()))
        where = f"on node {node}" if node else "on each machine that it runs on"
        raise RefusedError(f"{folder} cannot be adopted: service {service} has its own {where}")
    for workload in workloads:
        _require_switch_to_volume(claim, workload)


def _require_switch_to_volume(claim: PersistentVolumeClaim, workload: ApiObject) -> None:
    """Raise RefusedError if a workload or a pod uses the claim's folder, and would keep using it after
    the move, or might not start again."""
    folder = host_folders.folder_of(claim)
    pod = workload if isinstance(workload, Pod) else template_of(workload)
    if pod is None:
        return
    paths = [path for path in host_folders.data_paths(pod.spec) if host_folders.overlaps(path, folder)]
    if not paths:
        return

    # A service gets the volume only if it is of the claim's stack, has one pod, and mounts no parent folder.
    namespace, stack = workload.metadata.namespace, pod.metadata.labels.get(STACK_LABEL)
    is_own = namespace == claim.metadata.namespace and host_folders.is_for(claim, pod.metadata.labels)
    stays_inside = all(host_folders.is_inside(path, folder) for path in paths)
    if not (is_own and has_one_pod(workload) and stays_inside):
        who = f"stack {stack}" if stack and not is_own else object_name(workload)
        raise RefusedError(
            f"{folder} cannot be adopted: {who} in namespace {namespace} mounts {paths[0]}, and would "
            "keep using the old files"
        )

    # The move stops the pods, and only a ReplicaSet is sure to create them again.
    owner = controller_of(workload)
    if isinstance(workload, Pod) and (owner is None or owner.kind != "ReplicaSet"):
        raise RefusedError(
            f"pod {workload.metadata.name!r} uses {folder} and might not start again: wait until it has "
            "finished, or delete it"
        )


def without_earlier_pods(claim: PersistentVolumeClaim, namespace_pods: Iterable[Pod]) -> list[Operation]:
    """Return the deletions of the pods that use the folder but were created before its claim. They do not
    refer to the claim, so closing its volume would not keep them from starting again."""
    users = pods_on_folder(claim, namespace_pods)
    return [operations.delete(pod) for pod in users if claim.metadata.name not in storage.claim_names(pod)]
