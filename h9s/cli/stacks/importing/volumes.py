"""Decides which of Docker's volumes and folders are copied, and into which claims. It changes nothing.

| in Docker | is copied into |
|---|---|
| a named or external volume | the claim of that name |
| a writable folder or file of the project | the claim that a first deploy would fill |
| an anonymous volume | its folder in the claim for the service's unnamed volumes |

Network shares and host folders stay where they are. A project is refused if a service would start without
data that it has now, or if somebody else would go on writing to the original.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

from h9s._pb.batch_pb2 import Job
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_names import object_name
from h9s.api.volumes import host_folders
from h9s.cli.stacks.importing.containers import Container
from h9s.cli.stacks.importing.differences import Inspected, anonymous_volumes, docker_name
from h9s.cli.stacks.importing.projects import DockerProject
from h9s.compose import Conversion, Project, files
from h9s.compose.conversion.context import label_value
from h9s.errors import CommandError
from h9s.files import disk_space
from h9s.stacks.members import Stack, Workload, services_in


@dataclass(frozen=True)
class Copy:
    """A folder or file of this machine, and where in a claim it goes."""

    #: Such as `the volume shop_data`.
    title: str
    source: Path
    claim: str
    #: The path in the claim, or "" for the whole claim.
    inside: str = ""
    is_file: bool = False
    #: Whether the claim takes the place of a host folder.
    is_host_folder: bool = False


class Size(NamedTuple):
    """How much a copy has."""

    size_bytes: int
    files: int


@dataclass
class DataPlan:
    """What becomes of a project's data."""

    copies: list[Copy] = field(default_factory=list)
    #: The manifests of the claims that get copies, by their names.
    claims: dict[str, PersistentVolumeClaim] = field(default_factory=dict)
    sizes: dict[Copy, Size] = field(default_factory=dict)
    refusals: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def add(self, copy: Copy, claim: PersistentVolumeClaim) -> None:
        """Add a copy, and its claim unless that has other copies already."""
        self.copies.append(copy)
        self.claims.setdefault(copy.claim, claim)


@dataclass(frozen=True)
class Data:
    """A project's data in Docker, and the stack that it becomes."""

    running: DockerProject
    project: Project
    stack: Stack
    conversion: Conversion
    images: Inspected
    volumes: Inspected
    #: The claims that the stack's namespace has already.
    existing: Mapping[str, PersistentVolumeClaim]

    def plan(self) -> DataPlan:
        """Return the copies of all named volumes, folders and anonymous volumes."""
        plan = DataPlan()
        manifests = {
            each.metadata.name: each
            for each in self.conversion.objects
            if isinstance(each, PersistentVolumeClaim)
        }
        self._add_named_volumes(plan, manifests)
        for folder in self.conversion.folders:
            # The deploy's own code pushes the copy of a read-only folder.
            if not folder.is_copy and os.path.exists(folder.path):
                inside = stack_volumes.FILE if folder.is_file else ""
                copy = Copy(str(folder.path), folder.path, folder.claim, inside, folder.is_file)
                plan.add(copy, manifests[folder.claim])
        self._add_anonymous_volumes(plan, manifests)
        return plan

    def _add_named_volumes(self, plan: DataPlan, manifests: Mapping[str, PersistentVolumeClaim]) -> None:
        containers = [each for name in self.project.order for each in self.running.containers_of(name)]
        mounted = {mount.volume for each in containers for mount in each.mounts}
        for key, written in self.project.model["volumes"].items():
            entry = written or {}
            name = docker_name(self.project, "volumes", key)
            claim = object_name(entry.get("name") or key)
            volume = self.volumes.get(name)
            if volume is None:
                continue
            source = Path(volume["Mountpoint"])
            copy = Copy(f"the volume {name}", source, claim)
            if name not in mounted and claim not in manifests:
                if not files.is_empty(source):
                    plan.warnings.append(
                        f"the volume {name} is not copied, because no active service mounts it"
                    )
            elif _is_mounted_from_elsewhere(volume):
                # The stack mounts the same place, but only if its files say where that is.
                gets_new_claim = claim in manifests and not manifests[claim].spec.volume_name
                if gets_new_claim or (entry.get("external") and claim not in self.existing):
                    plan.refusals.append(
                        f"the volume {name} is a share or a device, which cannot be copied: describe it with"
                        " `driver_opts` instead of `external`, or mount it on the machines and use that path"
                    )
            elif entry.get("external"):
                plan.add(
                    copy, stack_volumes.new_claim(ObjectMeta(name=claim, namespace=self.stack.namespace))
                )
            elif claim in manifests:
                plan.add(copy, manifests[claim])
            elif not files.is_empty(source):
                plan.refusals.append(
                    f"the volume {name} has files, but a global service gets an empty one on each machine:"
                    " remove `mode: global`"
                )

    def _add_anonymous_volumes(self, plan: DataPlan, manifests: Mapping[str, PersistentVolumeClaim]) -> None:
        # A service comes after the one that lends it volumes with `volumes_from`, so the owner is seen first.
        seen: set[str] = set()
        for name in self.project.order:
            containers, workload = self.running.containers_of(name), self._workload_of(name)
            if workload is None:
                continue
            # Without this claim, the unnamed volumes of a service end with its pods.
            claim = workload.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES, "")
            is_server = len(containers) == 1 and not isinstance(workload, Job)
            for container in containers:
                image = self.images[container.image_id].get("Config") or {}
                for mount in anonymous_volumes(container, self.project.services[name], image):
                    if mount.volume not in seen:
                        seen.add(mount.volume)
                        title = f"the anonymous volume at {mount.target} of {container.name}"
                        folder = stack_volumes.folder_in_claim(object_name(name), mount.target)
                        copy = Copy(title, Path(mount.source), claim, folder)
                        self._add_anonymous_volume(plan, copy, manifests, is_server=is_server)

    def _add_anonymous_volume(
        self, plan: DataPlan, copy: Copy, manifests: Mapping[str, PersistentVolumeClaim], *, is_server: bool
    ) -> None:
        if copy.claim in manifests:
            plan.add(copy, manifests[copy.claim])
        elif copy.claim:
            # The cluster would create this claim once a node has seen the image's VOLUMEs.
            metadata = ObjectMeta(name=copy.claim, namespace=self.stack.namespace)
            metadata.labels[STACK_LABEL] = self.stack.name
            plan.add(copy, stack_volumes.new_claim(metadata))
            folders = [each.inside for each in plan.copies if each.claim == copy.claim]
            plan.claims[copy.claim].metadata.annotations[stack_volumes.UNNAMED] = "\n".join(folders)
        elif files.is_empty(copy.source):
            return
        elif is_server:
            plan.refusals.append(
                f"{copy.title} has files, which the service would lose, because it has Swarm's keys under"
                " `deploy`: remove `mode`, `replicas`, `placement`, `restart_policy` and `update_config`"
            )
        else:
            plan.warnings.append(f"{copy.title} is not copied: each pod of that service gets a new one")

    def _workload_of(self, service: str) -> Workload | None:
        for workload in self.conversion.objects:
            if isinstance(workload, Workload) and label_value(service) in services_in(workload):
                return workload
        return None


def _is_mounted_from_elsewhere(volume: Mapping[str, Any]) -> bool:
    """Return whether a volume's folder is only a mount point, which is empty while no container runs."""
    options = volume.get("Options") or {}
    return volume["Driver"] != "local" or bool(options.get("type") or options.get("device"))


def measure_copies(plan: DataPlan) -> None:
    """Fill in the sizes. This blocks, and raises CommandError."""
    for copy in plan.copies:
        try:
            if copy.is_file:
                plan.sizes[copy] = Size(copy.source.stat().st_size, 1)
            else:
                plan.sizes[copy] = Size(*disk_space.measure(copy.source))
        except OSError as error:
            raise CommandError(f"cannot read {copy.title}: {error.strerror}") from error


def check_other_users(plan: DataPlan, others: Sequence[Container]) -> None:
    """Add what becomes of the running containers of other projects that mount the originals of the copies."""
    for copy in plan.copies:
        for container, path, is_written in _mounts_around(copy.source, others):
            is_above = not host_folders.is_inside(path, os.path.realpath(copy.source))
            if is_written and not is_above:
                plan.refusals.append(
                    f"the container {container.name} can write to {copy.title}, and the stack would not see"
                    " that. Stacks share no volumes: let both use a host folder, or remove that container. If"
                    " it only reads, let it mount this read-only"
                )
            elif not is_above or not host_folders.is_system_path(path):
                plan.warnings.append(
                    f"the container {container.name} mounts {path}, and no longer sees changes in"
                    f" {copy.title}. If it makes backups, they go stale: use `howbectl backup`"
                )


def _mounts_around(source: Path, containers: Sequence[Container]) -> Iterator[tuple[Container, str, bool]]:
    """Yield the mounts that are in or above a path, each as its container, its path and whether it is
    written."""
    real_source = os.path.realpath(source)
    for container in containers:
        for mount in container.mounts if container.is_running else ():
            path = os.path.realpath(mount.source)
            if mount.source and host_folders.overlaps(path, real_source):
                yield container, path, mount.is_written
