"""Rule 3: a service keeps its home, the node on which it has had the folder. Pure.

The folder's claim tells that node. If it does not, the node is the one on which the service runs with these
files. The service loses its home in two cases:

- Its placement allows other nodes, but no longer this one.
- Somebody has carried the files away. That is assumed if the folder has a claim, none of its services runs,
  none of their homes can have files, and another node that they may run on has some.
"""

from __future__ import annotations

from collections.abc import Mapping

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes import host_folders
from h9s.api.volumes.host_folders import FILLED, UNKNOWN
from h9s.stacks.host_folders.folders import Folder
from h9s.stacks.host_folders.nodes import Nodes
from h9s.stacks.host_folders.services import Service


def find_homes(folder: Folder, nodes: Nodes) -> dict[str, str]:
    """Return the home of each of the folder's services that keeps one, by the name of the service."""
    homes = {}
    for service in folder.services:
        node = _previous_node(service, folder)
        if node and _may_stay(service, node, nodes):
            homes[service.name] = node
    if _was_carried_away(folder, set(homes.values()), nodes):
        return {}
    return homes


def leaves_its_files(service: Service, folder: Folder, homes: Mapping[str, str]) -> bool:
    """Return whether the service is a writer that had a home, and has lost it."""
    had_home = bool(_previous_node(service, folder))
    return service.writes(folder.path) and had_home and service.name not in homes


def recorded_node(service: Service, claim: PersistentVolumeClaim) -> str:
    """Return the node to which the claim ties the service, or "" if it ties it to none."""
    apart = host_folders.services_apart(claim)
    if service.name in apart:
        return apart[service.name]
    return host_folders.node_of(claim)


def _previous_node(service: Service, folder: Folder) -> str:
    """Return the node on which the service has had the folder, or "" if there is none."""
    claim = _claim_of(service, folder)
    if claim is not None and recorded_node(service, claim):
        return recorded_node(service, claim)
    if service.had(folder.path):
        return service.running_on
    return ""


def _claim_of(service: Service, folder: Folder) -> PersistentVolumeClaim | None:
    """Return the first of the folder's claims that stands for files which the service mounts."""
    for claim in folder.claims:
        for path in service.paths_in(folder.path):
            if host_folders.overlaps(path, host_folders.folder_of(claim)):
                return claim
    return None


def _may_stay(service: Service, node: str, nodes: Nodes) -> bool:
    allowed = nodes.allowed(service)
    # A placement that allows no node at all may be waiting for its machine to join.
    return node in allowed or not allowed


def _was_carried_away(folder: Folder, homes: set[str], nodes: Nodes) -> bool:
    if not folder.claims:
        return False
    if any(service.running_on for service in folder.services):
        return False
    written = folder.paths_written_by(folder.services)
    filled = nodes.having(FILLED, written)
    if homes & filled or homes & nodes.having(UNKNOWN, written):
        return False
    return bool(filled & nodes.candidates(folder.services).nodes)
