"""The workloads of a stack before and after a deploy, and the host paths that they mount. Pure."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.volumes import host_folders
from h9s.api.volumes.untied_host_folders import has_one_pod, names_its_node
from h9s.stacks.members import Workload, service_of


@dataclass(frozen=True)
class Workloads:
    """The workloads of a stack, each by the name of its service."""

    #: Those that the cluster has now.
    deployed: Mapping[str, Workload]
    #: Those that the deploy writes.
    wanted: Mapping[str, Workload]
    #: Those that the cluster has afterwards: the wanted ones, and the deployed ones that stay.
    resulting: Mapping[str, Workload]

    def was_shared(self, path: str) -> bool:
        """Return whether an earlier deploy has marked the path as shared."""
        return any(host_folders.is_shared(path, each.metadata.annotations) for each in self.deployed.values())

    def untied_paths(self, claims: Sequence[PersistentVolumeClaim]) -> list[str]:
        """Return the written paths that need a tie, and that none of the stack's claims stands for."""
        written = written_paths(self.wanted.values())
        return [path for path in written if claim_for(path, claims) is None and not self.was_shared(path)]

    def new_untied_paths(self, claims: Sequence[PersistentVolumeClaim]) -> list[str]:
        """Return the untied paths that the stack begins to write to with this deploy.

        Only these are a reason to refuse. A stack that already runs without a tie can still be updated.
        """
        written_before = written_paths(self.deployed.values())
        return [path for path in self.untied_paths(claims) if path not in written_before]


def find_workloads(
    *, manifests: Sequence[ApiObject], members: Sequence[ApiObject], staying: Collection[str]
) -> Workloads:
    """Return the workloads of a deploy. The services in `staying` stay although the manifests lack them."""
    deployed = {service_of(each): each for each in members if isinstance(each, Workload)}
    wanted = {service_of(each): each for each in manifests if isinstance(each, Workload)}
    kept = {name: workload for name, workload in deployed.items() if name in staying}
    return Workloads(deployed=deployed, wanted=wanted, resulting=kept | wanted)


def paths_of(workload: Workload) -> dict[str, bool]:
    """Return the host paths in which the workload may have data, and whether it writes to each."""
    return host_folders.data_paths(workload.spec.template.spec)


def written_paths(objects: Iterable[ApiObject]) -> list[str]:
    """Return the host paths that are written by services which have one pod, and do not name its node."""
    written: set[str] = set()
    for each in objects:
        if isinstance(each, Workload) and has_one_pod(each) and not names_its_node(each.spec.template.spec):
            written.update(path for path, is_written in paths_of(each).items() if is_written)
    return sorted(written)


def claim_for(path: str, claims: Sequence[PersistentVolumeClaim]) -> PersistentVolumeClaim | None:
    """Return the first claim that stands for the path or for a folder above it, or None."""
    for claim in claims:
        if host_folders.is_inside(path, host_folders.folder_of(claim)):
            return claim
    return None
