"""Rule 1: a path that has the same files on all machines is shared, and ties nothing. Pure.

A path is shared if the cluster's setting or a label in the Compose file says so, or if it is on a network
file system. The nodes tell the latter:

- If the path has a claim, only the claim's own node counts. Otherwise a mount on another machine would take
  the services away from their files.
- If it has none, one node is enough, since another one may be the server.
- A path that was shared stays so while a node does not answer.

When all paths of a tied folder have become shared, its tie ends.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from h9s._pb.host_folders_pb2 import FindFoldersResponse
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import host_folders
from h9s.api.volumes.host_folders import EMPTY, FILLED, MISSING, ON_NETWORK, UNKNOWN
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.workloads import Workloads, claim_for, paths_of


def find_shared(
    paths: Collection[str],
    workloads: Workloads,
    claims: Sequence[PersistentVolumeClaim],
    found: FindFoldersResponse,
) -> set[str]:
    """Return those of the paths that are shared. `claims` are those of the stack's folders."""
    nodes = Nodes(found)
    shared = set()
    for path in paths:
        is_declared = path in found.shared_paths or _is_labelled(path, workloads)
        if is_declared or _is_on_network(path, workloads, claims, nodes):
            shared.add(path)
    return shared


def _is_labelled(path: str, workloads: Workloads) -> bool:
    return any(host_folders.is_shared(path, each.metadata.annotations) for each in workloads.wanted.values())


def _is_on_network(
    path: str, workloads: Workloads, claims: Sequence[PersistentVolumeClaim], nodes: Nodes
) -> bool:
    mounted_on = nodes.having(ON_NETWORK, [path])
    claim = claim_for(path, claims)
    if claim is not None:
        return host_folders.node_of(claim) in mounted_on
    if mounted_on:
        return True
    return workloads.was_shared(path) and bool(nodes.having(UNKNOWN, [path]))


def mark_shared(workloads: Workloads, shared: Collection[str]) -> None:
    """Annotate each wanted workload with its shared paths, so that `why` and admission expect no tie."""
    for workload in workloads.wanted.values():
        own = sorted(path for path in paths_of(workload) if path in shared)
        if own:
            workload.metadata.annotations[host_folders.SHARED] = ",".join(own)


def has_become_shared(claim: PersistentVolumeClaim, paths: Collection[str], shared: Collection[str]) -> bool:
    """Return whether the stack still mounts the claim's folder, and all its paths there are shared."""
    folder = host_folders.folder_of(claim)
    inside = [path for path in paths if host_folders.is_inside(path, folder)]
    return bool(inside) and all(path in shared for path in inside)


def missing_mount_warnings(shared: Collection[str], nodes: Nodes) -> list[str]:
    """Return a warning for each path that some nodes have from a network file system, and others do not."""
    warnings = []
    for path in sorted(shared):
        if not nodes.having(ON_NETWORK, [path]):
            continue
        lacking = nodes.having(MISSING, [path]) | nodes.having(EMPTY, [path])
        with_own_files = nodes.having(FILLED, [path])
        # A single machine with files of its own may be the server.
        if len(with_own_files) > 1:
            lacking |= with_own_files
        if lacking:
            warnings.append(
                f"{path} is on a network file system, but not on {', '.join(sorted(lacking))}: mount it there"
                " too, or a pod may start without the files"
            )
    return warnings
