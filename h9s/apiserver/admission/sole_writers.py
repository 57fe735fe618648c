"""Warns whoever scales up a stack's service that must be the only writer of its data, such as a database.

Every way to scale ends in a write of the Deployment or of its autoscaler, so all clients get the warning.
"""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.autoscaling_pb2 import HorizontalPodAutoscaler
from h9s._pb.volumes_pb2 import PersistentVolumeClaim, Volume
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES
from h9s.api.workloads.single_pods import has_writer_label
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_CLAIM = kind_of(PersistentVolumeClaim)
_DEPLOYMENT = kind_of(Deployment)
_MEANT_FOR_ONE = (
    "writes to a volume and is meant to have one pod. Further pods stay Pending, unless the volume is a "
    "network share, which they would all write to"
)


def warnings(new: ApiObject, old: ApiObject | None, keys: ReadWriteSet) -> Iterator[str]:
    """Yield the warnings for the caller who writes `new` in place of `old`. Other objects are looked up in
    `keys`."""
    if isinstance(new, Deployment):
        yield from _of_deployment(new, old if isinstance(old, Deployment) else Deployment(), keys)
    elif isinstance(new, HorizontalPodAutoscaler):
        before = old if isinstance(old, HorizontalPodAutoscaler) else HorizontalPodAutoscaler()
        yield from _of_autoscaler(new, before, keys)


def _of_deployment(new: Deployment, old: Deployment, keys: ReadWriteSet) -> Iterator[str]:
    name, replicas = new.metadata.name, new.spec.replicas
    if replicas <= 1:
        return
    if _is_sole_writer(new, keys):
        if replicas != old.spec.replicas or not _is_sole_writer(old, keys):
            yield f"deployment/{name} {_MEANT_FOR_ONE}: scale it back to 1"
    elif has_writer_label(old.spec.template.metadata.labels) and _keeps_data(new, old):
        # A deploy with more `replicas` takes the protection away.
        yield (
            f"deployment/{name} had its volumes to itself, and now {replicas} pods share them. If it is a "
            "database, that damages its files: go back to 1 replica"
        )


def _of_autoscaler(
    new: HorizontalPodAutoscaler, old: HorizontalPodAutoscaler, keys: ReadWriteSet
) -> Iterator[str]:
    scaled = new.spec.scale_target_ref
    is_unchanged = (new.spec.max_replicas, scaled) == (old.spec.max_replicas, old.spec.scale_target_ref)
    if new.spec.max_replicas <= 1 or is_unchanged or scaled.kind != _DEPLOYMENT.kind:
        return
    stored = keys.peek(_DEPLOYMENT, new.metadata.namespace, scaled.name)
    if stored is not None and _is_sole_writer(Deployment.FromString(stored), keys):
        yield f"deployment/{scaled.name} {_MEANT_FOR_ONE}: delete this autoscaler"


def _is_sole_writer(deployment: Deployment, keys: ReadWriteSet) -> bool:
    """Return whether the Deployment's pod must be the only writer of its data. Either its template has a
    writer label, or the claim for the VOLUMEs of its image exists, which admission then gives to the pod."""
    if has_writer_label(deployment.spec.template.metadata.labels):
        return True
    claim = deployment.metadata.annotations.get(IMAGE_VOLUMES)
    return claim is not None and keys.peek(_CLAIM, deployment.metadata.namespace, claim) is not None


def _keeps_data(new: Deployment, old: Deployment) -> bool:
    """Return whether the new pods mount a claim, a host path or a share that the old ones had."""
    places = {_place(each) for each in old.spec.template.spec.volumes} - {None}
    return any(_place(each) in places for each in new.spec.template.spec.volumes)


def _place(volume: Volume) -> bytes | None:
    """Return the serialized source of a volume that keeps data, or None. A stack's volumes are named by their
    positions, which can change, so only their sources can be compared."""
    for source in (volume.persistent_volume_claim, volume.host_path, volume.csi):
        if source.ByteSize():
            return source.SerializeToString(deterministic=True)
    return None
