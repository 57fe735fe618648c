"""Reduces each service of a stack to what the rules need: its paths, its volumes and its node. Pure.

A folder that has been moved into a volume is *adopted*. The template still names its path, but pods get the
volume, so it counts as a volume here. The old files stay on their machine. A deploy is refused if a service
would see them, which happens in two cases:

- The service is global, and so cannot mount the volume.
- The service mounts a folder above the adopted one.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.apps_pb2 import DaemonSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.api.volumes import host_folders, storage
from h9s.api.workloads import pods
from h9s.errors import RefusedError
from h9s.stacks.members import Stack, Workload, service_of, stack_of


@dataclass(frozen=True)
class Service:
    """The data and the present place of one service of the stack."""

    name: str
    has_one_pod: bool
    #: Its host paths that are neither shared nor adopted, and whether it writes to each.
    paths: Mapping[str, bool]
    #: The names of its claims that are on a single node.
    local_claims: frozenset[str]
    #: The host paths that it has before the deploy.
    deployed_paths: Collection[str]
    #: The node on which it runs, or "" if it runs on none or on several.
    running_on: str
    #: Whether it must share a machine with the stack's other services that meet at 127.0.0.1.
    is_in_localhost_group: bool

    def paths_in(self, folder: str) -> list[str]:
        """Return its paths that are the folder or a part of it."""
        return [path for path in self.paths if host_folders.is_inside(path, folder)]

    def written_paths_in(self, folder: str) -> list[str]:
        """Return those of its paths in the folder that it writes to."""
        return [path for path in self.paths_in(folder) if self.paths[path]]

    def writes(self, folder: str) -> bool:
        """Return whether it writes to the folder or to a part of it."""
        return bool(self.written_paths_in(folder))

    def had(self, folder: str) -> bool:
        """Return whether it already had some of the files that it mounts from the folder."""
        for path in self.paths_in(folder):
            if any(host_folders.overlaps(path, deployed) for deployed in self.deployed_paths):
                return True
        return False


def future_pod(workload: Workload, folder_claims: Sequence[PersistentVolumeClaim]) -> Pod:
    """Return a pod of the workload with the volumes that admission will give it, except for the ties.

    Raises RefusedError if the pod would see the old files of an adopted folder.
    """
    pod = Pod(metadata=workload.spec.template.metadata, spec=workload.spec.template.spec)
    for claim in folder_claims:
        if host_folders.is_adopted(claim):
            _refuse_old_files(workload, pod, claim)
            host_folders.mount_adopted(pod.spec, claim)
    unnamed_claim = workload.metadata.annotations.get(IMAGE_VOLUMES)
    if unnamed_claim and unnamed_claim not in storage.claim_names(pod):
        pod.spec.volumes.add(name="unnamed").persistent_volume_claim.claim_name = unnamed_claim
    return pod


def _refuse_old_files(workload: Workload, pod: Pod, adopted: PersistentVolumeClaim) -> None:
    folder = host_folders.folder_of(adopted)
    for path in host_folders.data_paths(pod.spec):
        if not host_folders.overlaps(path, folder):
            continue
        problem = (
            f"service {service_of(workload)} would see old files in {path}: the volume"
            f" {adopted.metadata.name} has taken the place of {folder}"
        )
        if isinstance(workload, DaemonSet):
            raise RefusedError(f"{problem}, and a global service cannot have it")
        if not host_folders.is_inside(path, folder):
            raise RefusedError(f"{problem}, and mount that alone")


def local_claim_names(
    manifests: Sequence[ApiObject], folder_claims: Sequence[PersistentVolumeClaim]
) -> frozenset[str]:
    """Return the names of the stack's claims that are on a single node."""
    names = {claim.metadata.name for claim in folder_claims}
    for manifest in manifests:
        # A claim whose manifest names its volume is on NFS.
        if isinstance(manifest, PersistentVolumeClaim) and not manifest.spec.volume_name:
            names.add(manifest.metadata.name)
    return frozenset(names)


def running_node(stack: Stack, service: str, running: Sequence[Pod]) -> str:
    """Return the node on which a service runs, or "" if it runs on none or on several.

    A pod that is being deleted counts only if the service has no other.
    """
    active_on: set[str] = set()
    stopping_on: set[str] = set()
    for pod in running:
        if stack_of(pod) != stack.name or service_of(pod) != service or not pod.spec.node_name:
            continue
        if pods.is_active(pod):
            active_on.add(pod.spec.node_name)
        elif not pods.is_terminal(pod):
            stopping_on.add(pod.spec.node_name)
    nodes = active_on or stopping_on
    return nodes.pop() if len(nodes) == 1 else ""
