"""Rule 2: paths that lie inside each other are one folder. Pure.

The outermost path names the folder. If one service mounts `/srv/a` and another `/srv/a/logs`, there is one
folder, `/srv/a`. A folder that has a claim stays whole, even if the services now mount only parts of it.

Only services with one pod make a folder. A service with several pods is free, and is merely listed.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass

from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.volumes.host_folders import folder_of, is_inside
from h9s.stacks.host_folders.services import Service


@dataclass(frozen=True)
class Folder:
    """A host folder, the services that mount it or parts of it, and its claims before the deploy."""

    path: str
    #: The services with one pod. The writers come first, because their placement prevails.
    services: list[Service]
    #: The services with several pods.
    free_services: list[Service]
    #: Its own claim, and the claims for parts of it, which its own claim replaces.
    claims: list[PersistentVolumeClaim]

    @property
    def writers(self) -> list[Service]:
        """The services with one pod that write to it."""
        return [service for service in self.services if service.writes(self.path)]

    @property
    def own_claim(self) -> PersistentVolumeClaim | None:
        """The claim for exactly this path, or None if the deploy has to create it."""
        for claim in self.claims:
            if folder_of(claim) == self.path:
                return claim
        return None

    def paths_mounted_by(self, services: Iterable[Service]) -> set[str]:
        """Return the paths in the folder that these services mount."""
        return {path for service in services for path in service.paths_in(self.path)}

    def paths_written_by(self, services: Iterable[Service]) -> set[str]:
        """Return the paths in the folder that these services write to."""
        return {path for service in services for path in service.written_paths_in(self.path)}


def find_folders(services: Sequence[Service], claims: Sequence[PersistentVolumeClaim]) -> list[Folder]:
    """Return the folders of the services with one pod, in the order of their paths."""
    paths: set[str] = set()
    for service in services:
        if service.has_one_pod:
            paths.update(service.paths)
    for claim in claims:
        if any(is_inside(path, folder_of(claim)) for path in paths):
            paths.add(folder_of(claim))
    return [_folder(path, services, claims) for path in sorted(paths) if _is_outermost(path, paths)]


def _is_outermost(path: str, paths: set[str]) -> bool:
    return not any(is_inside(path, other) for other in paths if other != path)


def _folder(path: str, services: Sequence[Service], claims: Sequence[PersistentVolumeClaim]) -> Folder:
    writers, readers, free = [], [], []
    for service in services:
        if not service.paths_in(path):
            continue
        if not service.has_one_pod:
            free.append(service)
        elif service.writes(path):
            writers.append(service)
        else:
            readers.append(service)
    inner_claims = [claim for claim in claims if is_inside(folder_of(claim), path)]
    return Folder(path, services=writers + readers, free_services=free, claims=inner_claims)


def find_free_folders(
    services: Sequence[Service], claims: Sequence[PersistentVolumeClaim], tied: Sequence[Folder]
) -> list[Folder]:
    """Return the folders outside the `tied` ones that have a claim, but only free services now."""
    folders = []
    for claim in claims:
        path = folder_of(claim)
        if any(is_inside(path, folder.path) for folder in tied):
            continue
        free = [service for service in services if service.paths_in(path)]
        if free:
            folders.append(Folder(path, services=[], free_services=free, claims=[claim]))
    return folders
