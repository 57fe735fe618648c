"""Decides which host folders of a stack are adopted on the way. It changes nothing.

An adopted folder is copied like a volume, into the claim that `volume move` would leave behind, so the
services pause only once. A folder that cannot be adopted stays a host folder, and the plan says why.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from h9s._pb.core_pb2 import Pod
from h9s._pb.meta_pb2 import ObjectMeta
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.backups import backups
from h9s.api.kinds import ApiObject
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.stacks.stack_volumes import new_claim
from h9s.api.volumes import folder_adoption, host_folders
from h9s.cli.stacks.importing.containers import Container
from h9s.cli.stacks.importing.volumes import Copy, DataPlan
from h9s.files import mount_table
from h9s.stacks.members import Stack, plain_name, stack_of


@dataclass(frozen=True)
class Replication:
    """What `--replicate-folders` and its options ask for."""

    storage_class: str
    hide_from: Collection[str]
    without_backups: bool
    #: The cluster's workloads and pods, which may mount the folders too.
    workloads: Sequence[ApiObject]


def add_adopted_folders(plan: DataPlan, stack: Stack, existing: Mapping[str, PersistentVolumeClaim]) -> None:
    """Add the copies for the folders that an earlier import has adopted. The pods mount those claims in any
    case."""
    for claim in existing.values():
        folder = host_folders.folder_of(claim)
        if host_folders.is_adopted(claim) and stack_of(claim) == stack.name and os.path.isdir(folder):
            plan.add(_copy(folder), claim)


def add_new_folders(
    plan: DataPlan,
    stack: Stack,
    folders: Iterable[str],
    replication: Replication,
    own_objects: Sequence[ApiObject],
    others: Sequence[Container],
) -> None:
    """Add the copies for those of the stack's folders that can be adopted, and warn of the rest. `others`
    are the containers of other projects."""
    running = [_as_pod(each) for each in others if each.is_running]
    workloads = [*own_objects, *replication.workloads, *running]
    for folder in folders:
        adoption = folder_adoption.examine(
            folder, stack=stack.name, namespace=stack.namespace, workloads=workloads
        )
        if obstacle := _obstacle(folder) or adoption.refusal(replication.hide_from):
            plan.warnings.append(obstacle)
            continue
        named = [name for name in adoption.stacks_to_name if name in replication.hide_from]
        plan.warnings += adoption.consequences(named, without_backups=replication.without_backups)
        metadata = ObjectMeta(name=host_folders.claim_name(folder), namespace=stack.namespace)
        metadata.labels[STACK_LABEL] = stack.name
        metadata.annotations[backups.INCLUDE] = "true"
        claim = new_claim(metadata)
        claim.spec.storage_class_name = replication.storage_class
        plan.add(_copy(folder), claim)


def _copy(folder: str) -> Copy:
    return Copy(
        f"the host folder {folder}", Path(folder), host_folders.claim_name(folder), is_host_folder=True
    )


def _obstacle(folder: str) -> str:
    """Return what about the folder itself prevents its adoption, or ""."""
    if not os.path.isdir(folder):
        return f"{folder} cannot be adopted: it is not a folder"
    real_folder = os.path.realpath(folder)
    for point in mount_table.file_system_types():
        if point != real_folder and host_folders.is_inside(point, real_folder):
            return f"{folder} cannot be adopted: another file system is mounted at {point}"
    return ""


def _as_pod(container: Container) -> Pod:
    """Return a pod with the container's bind mounts, so that the rules for pods can judge it."""
    name = container.project or container.name
    pod = Pod(
        metadata=ObjectMeta(name=container.name, namespace=plain_name(name), labels={STACK_LABEL: name})
    )
    mounts = pod.spec.containers.add().volume_mounts
    binds = [each for each in container.mounts if not each.volume]
    for number, mount in enumerate(binds):
        pod.spec.volumes.add(name=str(number)).host_path.path = mount.source
        mounts.add(name=str(number), read_only=not mount.is_written)
    return pod
