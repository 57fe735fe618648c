"""Sees to it that no deploy takes data away from a service. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import ApiObject
from h9s.api.stacks import stack_volumes
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.volumes import smb
from h9s.api.workloads import pods
from h9s.diagnosis.verdict import listed
from h9s.errors import RefusedError
from h9s.stacks.members import Workload, service_of

ADVICE = "`howbectl stack deploy --unmount-volumes` continues anyway"


def require_data_kept(members: Sequence[ApiObject], manifests: Sequence[ApiObject]) -> None:
    """Raise RefusedError if a service that is in both would no longer have a volume that may hold data."""
    claims = {each.metadata.name: each for each in members if isinstance(each, PersistentVolumeClaim)}
    before, after = _data(members, claims), _data(manifests, claims)
    lost = [
        f"service {container} would lose {_words(place, claims)}"
        for container, places in before.items()
        for place in sorted(places)
        if container in after
        and not any(map(place.is_relative_to, after[container]))
        and (place.is_absolute() or _may_hold_data(claims.get(place.parts[0])))
    ]
    if lost:
        ending = f"Nothing was changed. Put it back into the file; or {ADVICE}, and deletes no data"
        raise RefusedError("\n".join([*lost, ending]))


def maybe_hidden(members: Sequence[ApiObject], manifests: Sequence[ApiObject]) -> list[str]:
    """A warning for each new mount that may take the place of an image's VOLUME with data. A claim records
    those only if it was made for them, not if the file has asked for it."""
    claims = {each.metadata.name: each for each in members if isinstance(each, PersistentVolumeClaim)}
    after, found = keepers(manifests), []
    for name, workload in keepers(members).items():
        claim = claims.get(workload.metadata.annotations[IMAGE_VOLUMES])
        if name not in after or claim is None or not _may_hold_data(claim):
            continue
        recorded = claim.metadata.annotations.get(stack_volumes.UNNAMED, "").splitlines()
        new = _mount_paths(after[name], name) - _mount_paths(workload, name)
        if new and not any(each.startswith(f"{name}/") for each in recorded):
            found.append(
                f"service {name}: if its image has a VOLUME at {' or '.join(sorted(new))}, the new mount"
                f" hides the data there, which stays in the volume {claim.metadata.name}"
            )
    return found


def keepers(objects: Sequence[ApiObject]) -> dict[str, Workload]:
    """The workloads that keep unnamed volumes, by the names of their containers."""
    return {
        container.name: each
        for each in objects
        if isinstance(each, Workload) and IMAGE_VOLUMES in each.metadata.annotations
        for container in (*each.spec.template.spec.init_containers, *each.spec.template.spec.containers)
    }


def forgets_unnamed_volumes(workload: Workload) -> bool:
    """Return whether it may have unnamed volumes that are deleted with its pods."""
    is_idle = is_stopped(workload) or (
        isinstance(workload, Job) and workload.status.HasField("completion_time")
    )
    return not is_idle and IMAGE_VOLUMES not in workload.metadata.annotations


def forgetful_services(members: Sequence[ApiObject]) -> list[str]:
    """Return the services that lose any unnamed volumes when these objects are deleted."""
    workloads = (each for each in members if isinstance(each, Workload))
    return sorted(service_of(each) for each in workloads if forgets_unnamed_volumes(each))


def unnamed_volumes_warning(services: Sequence[str]) -> str:
    """Return what a user must know before the pods of such services are deleted."""
    return (
        f"any data in unnamed volumes or in an image's VOLUME is deleted with the pods of {listed(services)}"
    )


def _mount_paths(workload: Workload, name: str) -> set[str]:
    containers = pods.all_containers(Pod(spec=workload.spec.template.spec))
    return stack_volumes.mount_paths(next(each for each in containers if each.name == name))


def unkept_pods(
    members: Sequence[ApiObject], manifests: Sequence[ApiObject], running: Sequence[Pod]
) -> list[Pod]:
    """The pods whose unnamed volumes end with them, of services that keep such volumes from now on."""
    keeping = keepers(manifests)
    return [
        pod
        for each in members
        if isinstance(each, Deployment)
        and IMAGE_VOLUMES not in each.metadata.annotations
        and each.metadata.name in keeping
        and each.spec.replicas == 1
        for pod in running
        if each.spec.selector.match_labels.items() <= pod.metadata.labels.items()
        and (pod.status.phase == "Running" or stack_volumes.TRANSFER in pod.metadata.annotations)
        and pods.is_active(pod)
        and not pods.is_on_lost_node(pod)
    ]


def _may_hold_data(claim: PersistentVolumeClaim | None) -> bool:
    """Nothing is known of a claim that is not the stack's."""
    return claim is None or (
        bool(claim.spec.volume_name) and stack_volumes.IS_COPY not in claim.metadata.annotations
    )


def _data(
    objects: Sequence[ApiObject], claims: Mapping[str, PersistentVolumeClaim]
) -> dict[str, set[PurePosixPath]]:
    """By container: paths of machines that it writes to, and `CLAIM/FOLDER` for what it has of claims."""
    found: dict[str, set[PurePosixPath]] = {}
    for workload in (each for each in objects if isinstance(each, Workload)):
        for container, place in _places(workload, claims):
            found.setdefault(container, set()).update([PurePosixPath(place)] if place else ())
    return found


def _places(workload: Workload, claims: Mapping[str, PersistentVolumeClaim]) -> Iterator[tuple[str, str]]:
    spec = workload.spec.template.spec
    volumes = {each.name: each for each in spec.volumes}
    unnamed = claims.get(workload.metadata.annotations.get(IMAGE_VOLUMES, ""))
    folders = unnamed.metadata.annotations.get(stack_volumes.UNNAMED, "").splitlines() if unnamed else []
    for container in (*spec.init_containers, *spec.containers):
        yield container.name, ""
        for mount in container.volume_mounts:
            volume = volumes[mount.name]
            if claim := volume.persistent_volume_claim.claim_name:
                yield container.name, f"{claim}/{mount.sub_path}"
            elif (share := smb.share_of(volume)).source:
                yield container.name, share.source
            elif not mount.read_only and stack_volumes.may_hold_data(volume.host_path.path):
                yield container.name, volume.host_path.path
        for folder in folders:
            is_mounted = stack_volumes.path_in_container(folder) not in stack_volumes.mount_paths(container)
            if unnamed and folder.startswith(f"{container.name}/") and is_mounted:
                yield container.name, f"{unnamed.metadata.name}/{folder}"


def _words(place: PurePosixPath, claims: Mapping[str, PersistentVolumeClaim]) -> str:
    if place.root == "//":
        return f"the share {place}"
    if place.is_absolute():
        return f"the path {place} of its machine"
    name, *inside = place.parts
    folder = claims[name].metadata.annotations.get(stack_volumes.FOLDER) if name in claims else ""
    return f"{'/'.join(inside)} in " * bool(inside) + f"the volume {name}" + f" ({folder})" * bool(folder)
