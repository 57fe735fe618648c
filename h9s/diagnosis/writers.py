"""Pods of a stack's service that has its data to itself, as a database has.

An anti-affinity keeps a second such pod off the machine, and so off the volume. No advice may relax that
rule, or find the second pod another node: both would let two servers write to the same files.
"""

from __future__ import annotations

from collections.abc import Iterable

from h9s._pb.apps_pb2 import Deployment
from h9s._pb.core_pb2 import Pod
from h9s.api.kinds import ApiObject
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL
from h9s.api.stacks.stack_volumes import IMAGE_VOLUMES, volume_of_claim
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import has_writer_label, is_kept_apart
from h9s.diagnosis.verdict import State, Verdict, command

#: The next step for a writer that cannot be scheduled only because an earlier pod is still on its machine.
WAIT_FOR_PREDECESSOR = "wait until the other pod that writes to its volume has stopped"


def is_sole_writer(pod: Pod) -> bool:
    """Return whether the pod must not run beside another one that uses its data. That holds if it has a claim
    for the VOLUMEs of its images, or a stack has labelled it as the writer of a volume."""
    claim = pod.metadata.annotations.get(IMAGE_VOLUMES)
    has_image_volumes = claim is not None and bool(volume_of_claim(pod.spec, claim))
    return has_image_volumes or has_writer_label(pod.metadata.labels)


def of_second_writer(pod: Pod, others: Iterable[Pod]) -> Verdict | None:
    """Return why a sole writer must not start, if one of the other pods has its data and will not leave."""
    owner, labels = controller_of(pod), pod.metadata.labels
    # Each pod of a DaemonSet has the files of its own machine.
    if owner is None or owner.kind == "DaemonSet":
        return None
    for other in others:
        if not _is_placed_beside(other, pod):
            continue
        has_data = f"pod {other.metadata.name} writes to its volume"
        if owner.kind == "ReplicaSet" and controller_of(other) == owner:
            kind, name = pods.top_controller(pod, owner.kind, owner.name)
            cause = f"{has_data}, and the service is meant to have only one pod"
            return Verdict("error", State.UNSCHEDULABLE, cause, _scale_back(pod, f"{kind.lower()}/{name}"))
        service = other.metadata.labels.get(SERVICE_LABEL)
        is_of_stack = other.metadata.labels.get(STACK_LABEL) == labels.get(STACK_LABEL)
        if is_of_stack and service != labels.get(SERVICE_LABEL) and is_kept_apart(other, labels):
            step = f"if the service {service} was renamed, remove it: deploy the stack again with --prune"
            return Verdict("error", State.UNSCHEDULABLE, has_data, step)
    return None


def of_scaled_writer(workload: ApiObject) -> Verdict | None:
    """Return a warning if a sole writer has several replicas. On a network share, all of them run."""
    if not isinstance(workload, Deployment) or workload.spec.replicas <= 1:
        return None
    if not has_writer_label(workload.spec.template.metadata.labels):
        return None
    cause = f"it writes to a volume and is meant to have only one pod, but has {workload.spec.replicas:,}"
    return Verdict("warning", "Several writers", cause, _scale_back(workload))


def _is_placed_beside(other: Pod, pod: Pod) -> bool:
    """Return whether `other` is another active pod of the same namespace that has a node. A pod of the same
    name is not another pod, because a plan tries a pod's replacement under the pod's own name."""
    if other.metadata.namespace != pod.metadata.namespace or other.metadata.name == pod.metadata.name:
        return False
    return bool(other.spec.node_name) and pods.is_active(other)


def _scale_back(obj: ApiObject, argument: str = "") -> str:
    return f"scale back to 1, and delete any autoscaler of it: {command('scale --replicas=1', obj, argument)}"
