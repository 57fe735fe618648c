"""Sees to it that no deploy takes data away from a service unnoticed. Pure.

A *place* is where a container keeps data: a claim or a folder in it, an SMB share, or a path of the machine
that it writes to. Places are compared container by container, since services can share a pod.

1. A deploy is refused if a container that stays would no longer have a place, nor a folder above it.
2. That does not hold for a claim of the stack that has no volume yet, or that is a read-only copy. Nor
   does it hold for a file that `--copy-files` copies while its service is stopped.

An *unnamed volume* is a volume without a name in the file, or a VOLUME of the image. A workload with the
annotation `IMAGE_VOLUMES` *keeps* these in a claim. Any other workload loses them with its pods.

3. A folder of that claim is a place too, as long as the container mounts nothing else at its path.
4. Where the claim does not record its folders, a new mount may hide one. The deploy can only warn of that.
5. The user is warned before pods are deleted whose unnamed volumes are not kept.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import TypeAlias

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Container, Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes import smb
from h9s.api.workloads import pods
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError
from h9s.stacks.members import Workload, service_of, stack_of

ADVICE = "`howbectl stack deploy --unmount-volumes` continues anyway"

#: A place is written as a path, so that one can lie inside another. It is `//SERVER/SHARE` for a share,
#: `/PATH` for a path of the machine, and `CLAIM/FOLDER` for a claim.
_Place: TypeAlias = PurePosixPath
#: The claims that the stack has before the deploy, by name.
_Claims: TypeAlias = Mapping[str, PersistentVolumeClaim]


# -- places


def require_data_kept(
    members: Sequence[ApiObject], manifests: Sequence[ApiObject], copied_files: Collection[str] = ()
) -> None:
    """Raise RefusedError if a service that is in both would no longer have a place that may hold data.
    `copied_files` are the files of the machine that the deploy copies into the stack."""
    claims = _claims_by_name(members)
    before = _places_by_container(members, claims)
    after = _places_by_container(manifests, claims)
    losses = []
    for container, places in before.items():
        if container not in after:
            continue
        for place in sorted(places):
            is_kept = any(place.is_relative_to(other) for other in after[container])
            if not is_kept and str(place) in copied_files:
                _require_stopped(members, container, place)
            elif not is_kept and _may_hold_data(place, claims):
                losses.append(f"service {container} would lose {_describe(place, claims)}")
    if losses:
        ending = f"Nothing was changed. Put it back into the file; or {ADVICE}, and deletes no data"
        raise RefusedError("\n".join([*losses, ending]))


def _require_stopped(members: Sequence[ApiObject], container: str, file: _Place) -> None:
    for workload in members:
        if not isinstance(workload, Workload) or is_stopped(workload):
            continue
        if any(each.name == container for each in _containers(workload)):
            raise RefusedError(
                f"service {container} could still write to {file} after it was copied. Nothing was changed:"
                f" first run `howbectl stack stop {stack_of(workload)} -n {workload.metadata.namespace}`"
            )


def _places_by_container(objects: Sequence[ApiObject], claims: _Claims) -> dict[str, set[_Place]]:
    """Return the places of each container of these objects. One without places has an empty set."""
    places: dict[str, set[_Place]] = {}
    for workload in objects:
        if not isinstance(workload, Workload):
            continue
        for container in _containers(workload):
            own = places.setdefault(container.name, set())
            own.update(_mounted_places(workload, container))
            own.update(_unnamed_places(workload, container, claims))
    return places


def _mounted_places(workload: Workload, container: Container) -> Iterator[_Place]:
    volumes = {volume.name: volume for volume in workload.spec.template.spec.volumes}
    for mount in container.volume_mounts:
        volume = volumes[mount.name]
        if claim_name := volume.persistent_volume_claim.claim_name:
            yield PurePosixPath(f"{claim_name}/{mount.sub_path}")
        elif share := smb.share_of(volume).source:
            yield PurePosixPath(share)
        elif not mount.read_only and stack_volumes.may_hold_data(volume.host_path.path):
            yield PurePosixPath(volume.host_path.path)


def _unnamed_places(workload: Workload, container: Container, claims: _Claims) -> Iterator[_Place]:
    claim = claims.get(workload.metadata.annotations.get(IMAGE_VOLUMES, ""))
    if claim is None:
        return
    for folder in _recorded_folders(claim, container.name):
        if stack_volumes.path_in_container(folder) not in stack_volumes.mount_paths(container):
            yield PurePosixPath(f"{claim.metadata.name}/{folder}")


def _may_hold_data(place: _Place, claims: _Claims) -> bool:
    if place.is_absolute():
        return True
    claim = claims.get(place.parts[0])
    # Nothing is known of a claim that is not the stack's.
    return claim is None or _claim_may_hold_data(claim)


def _claim_may_hold_data(claim: PersistentVolumeClaim) -> bool:
    return bool(claim.spec.volume_name) and stack_volumes.IS_COPY not in claim.metadata.annotations


def _describe(place: _Place, claims: _Claims) -> str:
    if place.root == "//":
        return f"the share {place}"
    if place.is_absolute():
        return f"the path {place} of its machine"
    claim_name = place.parts[0]
    text = f"the volume {claim_name}"
    if folder_in_claim := "/".join(place.parts[1:]):
        text = f"{folder_in_claim} in {text}"
    claim = claims.get(claim_name)
    if claim is not None and (project_folder := claim.metadata.annotations.get(stack_volumes.FOLDER)):
        text += f" ({project_folder})"
    return text


# -- unnamed volumes


def keepers(objects: Sequence[ApiObject]) -> dict[str, Workload]:
    """Return the workloads that keep unnamed volumes, by the names of their containers."""
    found: dict[str, Workload] = {}
    for workload in objects:
        if isinstance(workload, Workload) and IMAGE_VOLUMES in workload.metadata.annotations:
            for container in _containers(workload):
                found[container.name] = workload
    return found


def maybe_hidden(members: Sequence[ApiObject], manifests: Sequence[ApiObject]) -> list[str]:
    """Return a warning for each service whose new mounts may take the place of a VOLUME with data.

    A claim records the image's VOLUMEs only if it was made for them, and not if the file has asked for it.
    """
    claims = _claims_by_name(members)
    wanted = keepers(manifests)
    warnings = []
    for container, deployed in keepers(members).items():
        claim = claims.get(deployed.metadata.annotations[IMAGE_VOLUMES])
        if container not in wanted or claim is None or not _claim_may_hold_data(claim):
            continue
        if _recorded_folders(claim, container):
            # The VOLUMEs are known, so `require_data_kept` judges the new mounts.
            continue
        new_paths = _mount_paths(wanted[container], container) - _mount_paths(deployed, container)
        if new_paths:
            warnings.append(
                f"service {container}: if its image has a VOLUME at {' or '.join(sorted(new_paths))}, the new"
                f" mount hides the data there, which stays in the volume {claim.metadata.name}"
            )
    return warnings


def unkept_pods(
    members: Sequence[ApiObject], manifests: Sequence[ApiObject], running: Sequence[Pod]
) -> list[Pod]:
    """Return the pods whose unnamed volumes would end with them, although their services keep such volumes
    from this deploy on."""
    will_keep = keepers(manifests)
    found = []
    for member in members:
        if not isinstance(member, Deployment) or member.spec.replicas != 1:
            continue
        if IMAGE_VOLUMES not in member.metadata.annotations and member.metadata.name in will_keep:
            found += [pod for pod in running if _selects(member, pod) and _has_volumes_to_save(pod)]
    return found


def _selects(deployment: Deployment, pod: Pod) -> bool:
    wanted_labels = deployment.spec.selector.match_labels
    return all(pod.metadata.labels.get(key) == value for key, value in wanted_labels.items())


def _has_volumes_to_save(pod: Pod) -> bool:
    """Return whether the pod has started or is part of a transfer, and can still be reached."""
    if not pods.is_active(pod) or pods.is_on_lost_node(pod):
        return False
    return pod.status.phase == "Running" or stack_volumes.TRANSFER in pod.metadata.annotations


def forgets_unnamed_volumes(workload: Workload) -> bool:
    """Return whether the workload may have unnamed volumes that are deleted with its pods."""
    if IMAGE_VOLUMES in workload.metadata.annotations or is_stopped(workload):
        return False
    has_completed = isinstance(workload, Job) and workload.status.HasField("completion_time")
    return not has_completed


def forgetful_services(members: Sequence[ApiObject]) -> list[str]:
    """Return the services that lose any unnamed volumes when these objects are deleted."""
    workloads = [member for member in members if isinstance(member, Workload)]
    return sorted(service_of(workload) for workload in workloads if forgets_unnamed_volumes(workload))


def unnamed_volumes_warning(services: Sequence[str]) -> str:
    """Return what a user must know before the pods of such services are deleted."""
    return (
        f"any data in unnamed volumes or in an image's VOLUME is deleted with the pods of {listed(services)}"
    )


# -- reading the objects


def _claims_by_name(objects: Sequence[ApiObject]) -> _Claims:
    return {each.metadata.name: each for each in objects if isinstance(each, PersistentVolumeClaim)}


def _containers(workload: Workload) -> list[Container]:
    spec = workload.spec.template.spec
    return [*spec.init_containers, *spec.containers]


def _mount_paths(workload: Workload, container_name: str) -> set[str]:
    container = next(each for each in _containers(workload) if each.name == container_name)
    return stack_volumes.mount_paths(container)


def _recorded_folders(claim: PersistentVolumeClaim, container_name: str) -> list[str]:
    """Return the folders that a claim for unnamed volumes has recorded for a container's VOLUMEs."""
    folders = claim.metadata.annotations.get(stack_volumes.UNNAMED, "").splitlines()
    return [folder for folder in folders if folder.startswith(f"{container_name}/")]
