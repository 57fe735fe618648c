"""Mounts the unnamed volumes of a stack's services from their claims."""

from __future__ import annotations

import copy
import os
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from h9s._pb import core_pb2
from h9s.api.stacks import stack_labels, stack_volumes
from h9s.api.workloads import pods
from h9s.kubelet.containers import container_roles
from h9s.kubelet.containers.run_options import VolumeError
from h9s.kubelet.runtime.interface import RuntimeFailureError


class NeedsClaimError(RuntimeFailureError):
    """The container must not start before its pod has the claim. A controller sees to that."""

    waiting_reason = event_reason = stack_volumes.NEEDS_CLAIM

    def __init__(self, paths: Sequence[str]) -> None:
        super().__init__(stack_volumes.NEEDS_CLAIM_FOR + ", ".join(paths))
        self.paths = tuple(paths)


def without_volume(container: core_pb2.Container, image_volumes: Sequence[str]) -> list[str]:
    """Return the VOLUMEs of its image for which the container has no mount."""
    return sorted(set(image_volumes) - stack_volumes.mount_paths(container))


def with_image_volumes(
    pod: core_pb2.Pod, container: core_pb2.Container, image_volumes: Sequence[str]
) -> tuple[core_pb2.Pod, core_pb2.Container]:
    """Return the pod and the container with mounts for the image's VOLUMEs, if the pod's annotation names
    a claim for them. Raises NeedsClaimError if that claim is not among the pod's volumes."""
    claim = pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES)
    paths = without_volume(container, image_volumes)
    # A container for debugging is no part of the service, and must not get its pod replaced.
    if not (claim and paths) or container_roles.is_ephemeral(pod, container.name):
        return pod, container
    if not (volume := stack_volumes.volume_of_claim(pod.spec, claim)):
        raise NeedsClaimError(paths)
    pod = copy.deepcopy(pod)
    container = next(each for each in pods.all_containers(pod) if each.name == container.name)
    owner = stack_volumes.owner_of_volumes(pod, container.name)
    for path in paths:
        folder = stack_volumes.folder_in_claim(owner, path)
        container.volume_mounts.add(name=volume, mount_path=path, sub_path=folder)
    sharers = [
        it.name
        for it in (*pod.spec.init_containers, *pod.spec.containers)
        if stack_volumes.owner_of_volumes(pod, it.name) == owner
    ]
    if container.name != sharers[0]:
        # The first step has filled them. Filling an empty one again would undo the owner that a step has set.
        return pod, container
    # Have the new mounts filled with the image's files while they are empty.
    annotations = pod.metadata.annotations
    filled = stack_labels.container_annotation(
        annotations, stack_labels.FILL_FROM_IMAGE, container.name
    ).splitlines()
    annotations[stack_labels.for_container(stack_labels.FILL_FROM_IMAGE, container.name)] = "\n".join(
        [*filled, *paths]
    )
    return pod, container


def lenders(pod: core_pb2.Pod, container: str) -> Iterator[tuple[str, str, bool]]:
    """Yield the containers that lend this one their unnamed volumes, by Compose's `volumes_from`. Each comes
    as the pod's volume, the lender's name, and whether the mount is read-only."""
    text = stack_labels.container_annotation(pod.metadata.annotations, stack_volumes.VOLUMES_FROM, container)
    # Each line is `CLAIM/CONTAINER` or `CLAIM/CONTAINER:ro`.
    for line in text.splitlines():
        claim, _, other = line.removesuffix(":ro").partition("/")
        # The name becomes part of a path, so a line with any other character than a name has is ignored.
        if (volume := stack_volumes.volume_of_claim(pod.spec, claim)) and other.replace("-", "").isalnum():
            yield volume, other, line.endswith(":ro")


def with_lent_volumes(
    pod: core_pb2.Pod, container: core_pb2.Container, places: Mapping[str, Path]
) -> core_pb2.Container:
    """Return the container with mounts for what its `lenders` have. `places` has the paths of the pod's
    volumes on this machine. Raises VolumeError."""
    container = copy.deepcopy(container)
    own = stack_volumes.volume_of_claim(
        pod.spec, pod.metadata.annotations.get(stack_volumes.IMAGE_VOLUMES, "")
    )
    owner = stack_volumes.owner_of_volumes(pod, container.name)
    for volume, other, read_only in lenders(pod, container.name):
        if volume not in places:
            raise VolumeError(f"volumes_from needs the volumes of {other} on this machine, not on NFS")
        # A claim has a folder for each container, and in that a folder for each of its unnamed volumes.
        folder = places[volume] / other
        try:
            names = sorted(os.listdir(folder)) if folder.is_dir() and not folder.is_symlink() else []
        except OSError as error:
            raise VolumeError(f"cannot read the volumes of {other}: {error.strerror}") from error
        for name in names:
            path = stack_volumes.path_in_container(name)
            mount = next((each for each in container.volume_mounts if each.mount_path == path), None)
            if mount is None:
                mount = container.volume_mounts.add(mount_path=path)
            # A lent volume takes the place of the container's own VOLUME, and of nothing else.
            elif (mount.name, mount.sub_path) != (own, stack_volumes.folder_in_claim(owner, path)):
                continue
            mount.name, mount.sub_path, mount.read_only = volume, f"{other}/{name}", read_only
    return container
