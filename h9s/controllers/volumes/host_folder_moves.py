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
    """Raise RefusedError if something would go on with the folder, and so with other files than the stack.
    `workloads` are all of the cluster, and its active pods."""
    folder = host_folders.folder_of(claim)
    if apart := host_folders.services_apart(claim):
        service, node = next(iter(apart.items()))
        where = f"on node {node}" if node else "on each machine that it runs on"
        raise RefusedError(f"{folder} cannot be adopted: service {service} has its own {where}")
    for each in workloads:
        pod = each if isinstance(each, Pod) else template_of(each)
        paths = (
            [it for it in host_folders.data_paths(pod.spec) if host_folders.overlaps(it, folder)]
            if pod
            else []
        )
        if pod is None or not paths:
            continue
        namespace, stack = each.metadata.namespace, pod.metadata.labels.get(STACK_LABEL)
        is_own = namespace == claim.metadata.namespace and host_folders.is_for(claim, pod.metadata.labels)
        if not (is_own and has_one_pod(each) and all(host_folders.is_inside(it, folder) for it in paths)):
            who = f"stack {stack}" if stack and not is_own else object_name(each)
            raise RefusedError(
                f"{folder} cannot be adopted: {who} in namespace {namespace} mounts {paths[0]}, and would "
                "keep using the old files"
            )
        owner = controller_of(each)
        if isinstance(each, Pod) and (owner is None or owner.kind != "ReplicaSet"):
            raise RefusedError(
                f"pod {each.metadata.name!r} uses {folder} and might not start again: wait until it has "
                "finished, or delete it"
            )


def without_earlier_pods(claim: PersistentVolumeClaim, near: Iterable[Pod]) -> list[Operation]:
    """Delete the pods that are older than the tie. They lack the claim, so closing its volume would not keep
    them from starting again."""
    users = pods_on_folder(claim, near)
    return [operations.delete(pod) for pod in users if claim.metadata.name not in storage.claim_names(pod)]
