"""Gives a new pod the claims of the services that it must share a machine with.

Services that meet at 127.0.0.1 have the label `LOCALHOST_GROUP`, and an affinity to each other. That alone
would let the first pod choose a machine that lacks the data of the others. So each pod gets a volume for each
claim of the group, which no container mounts. The scheduler then places it where all the data is, replicated
volumes keep their copies on the same nodes, and a failover or a move takes all the pods along.
"""

from __future__ import annotations

from collections.abc import Iterator

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s._pb.volumes_pb2 import PersistentVolumeClaim
from h9s.api.kinds import kind_of
from h9s.api.stacks.stack_labels import LOCALHOST_GROUP, SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stack_volumes import GROUP_VOLUME, IMAGE_VOLUMES, volume_of_claim
from h9s.api.volumes import host_folders, storage
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_CLAIM = kind_of(PersistentVolumeClaim)


def add_claims(pod: Pod, keys: ReadWriteSet) -> None:
    """Add the claims of the pod's group, in place. Call this when the pod has got its own.

    The reads are not guarded: a pod that lacks a later claim is replaced when that claim leaves its node.
    """
    if LOCALHOST_GROUP not in pod.metadata.labels:
        return
    names = {name for member in _members(pod, keys) for name in _claims_of(member, keys)}
    for index, name in enumerate(sorted(names)):
        if not volume_of_claim(pod.spec, name):
            pod.spec.volumes.add(name=f"{GROUP_VOLUME}{index}").persistent_volume_claim.claim_name = name


def _members(pod: Pod, keys: ReadWriteSet) -> Iterator[Deployment | Job]:
    """Yield the workloads of the pod's group."""
    own = pod.metadata.labels
    for cls in (Deployment, Job):
        for _, value in keys.scan_unguarded(kind_of(cls), pod.metadata.namespace):
            if LOCALHOST_GROUP.encode() not in value:
                continue
            workload = cls.FromString(value)
            labels = workload.spec.template.metadata.labels
            if all(labels.get(key) == own.get(key) for key in (STACK_LABEL, LOCALHOST_GROUP)):
                yield workload


def _claims_of(workload: Deployment | Job, keys: ReadWriteSet) -> Iterator[str]:
    """Yield the claims that decide on which machine the workload's pods run."""
    pod = Pod(metadata=workload.spec.template.metadata, spec=workload.spec.template.spec)
    unnamed = workload.metadata.annotations.get(IMAGE_VOLUMES, "")
    for name in filter(None, {*storage.claim_names(pod), unnamed, *host_folders.possible_claims(pod)}):
        claim = PersistentVolumeClaim.FromString(keys.peek(_CLAIM, workload.metadata.namespace, name) or b"")
        if "ReadWriteOnce" not in claim.spec.access_modes or claim.metadata.HasField("deletion_timestamp"):
            continue
        is_apart = pod.metadata.labels.get(SERVICE_LABEL) in host_folders.services_apart(claim)
        is_own_folder = host_folders.is_for(claim, pod.metadata.labels) and not is_apart
        if is_own_folder or not host_folders.folder_of(claim):
            yield name
