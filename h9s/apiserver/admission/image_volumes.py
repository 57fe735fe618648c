"""Gives a new pod the claim that keeps the VOLUMEs of its images, once that claim exists."""

from __future__ import annotations

from h9s._pb import apps_pb2, batch_pb2, core_pb2, volumes_pb2
from h9s.api.kinds import ApiObject, kind_of
from h9s.api.objects import decode, eventual_controller_of
from h9s.api.stacks import stack_labels
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES, volume_of_claim
from h9s.api.volumes import storage
from h9s.apiserver.commit.read_write_set import ReadWriteSet

_OWNERS = {
    kind.kind: kind for kind in map(kind_of, (apps_pb2.ReplicaSet, apps_pb2.Deployment, batch_pb2.Job))
}
_CLAIM = kind_of(volumes_pb2.PersistentVolumeClaim)
#: The taints of a node whose machine is lost.
_LOST = ("node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable")


def add_claim(pod: core_pb2.Pod, keys: ReadWriteSet) -> None:
    """Add the claim to a stack's pod, in place. The reads are not guarded: a pod that just misses the claim
    is replaced."""
    labels, spec = pod.metadata.labels, pod.spec
    if stack_labels.STACK_LABEL not in labels or stack_labels.SERVICE_LABEL not in labels:
        return
    # A Deployment owns its pods through a ReplicaSet, so the workload may be two steps away.
    workload = _owner(_owner(pod, keys), keys)
    if not (claim := workload.metadata.annotations.get(IMAGE_VOLUMES)):
        return
    pod.metadata.annotations[IMAGE_VOLUMES] = claim
    if volume_of_claim(spec, claim) or not keys.exists(_CLAIM, pod.metadata.namespace, claim):
        return
    spec.volumes.add(name="h9s-image-volumes").persistent_volume_claim.claim_name = claim
    # Like a pod with a named volume, this pod starts only when the service's previous pod on the node has
    # ended, and it is not evicted from a lost machine.
    apart = spec.affinity.pod_anti_affinity.required_during_scheduling_ignored_during_execution.add()
    apart.topology_key = storage.HOSTNAME_LABEL
    apart.label_selector.match_labels.update(
        {key: labels[key] for key in (stack_labels.STACK_LABEL, stack_labels.SERVICE_LABEL)}
    )
    for key in sorted(set(_LOST) - {each.key for each in spec.tolerations}):
        spec.tolerations.add(key=key, operator="Exists", effect="NoExecute")


def _owner(owned: ApiObject, keys: ReadWriteSet) -> ApiObject:
    """Return the object's controller, or else the object itself."""
    reference = eventual_controller_of(owned)
    if reference is None or (kind := _OWNERS.get(reference.kind)) is None:
        return owned
    value = keys.peek(kind, owned.metadata.namespace, reference.name)
    return owned if value is None else decode(kind, value, 0)
