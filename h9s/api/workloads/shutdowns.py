"""What howbelets and controllers agree on when a machine shuts down. Pure.

A pod without data keeps serving until its replacement is ready. Its howbelet waits with the stop, while the
controllers move it like a pod that is rebalanced. They end the wait by deleting the pod, or by marking it not
ready.
"""

from __future__ import annotations

from h9s._pb import core_pb2, volumes_pb2
from h9s.api import conditions
from h9s.api.cluster.components import NODE_SHUTDOWN, READY
from h9s.api.objects import controller_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, STACK_LABEL, declared_dependencies
from h9s.api.workloads import pods
from h9s.api.workloads.single_pods import runs_once

#: How long a pod serves on a machine that shuts down, at most, in seconds.
SERVING_SECONDS = 20.0


def is_shutting_down(node: core_pb2.Node | None) -> bool:
    """Return whether the node's machine has begun to shut down, and has not returned since."""
    ready = None if node is None else conditions.get(node.status.conditions, READY)
    return ready is not None and ready.reason == NODE_SHUTDOWN


def is_replica(pod: core_pb2.Pod) -> bool:
    """Return whether the pod's owner replaces it as soon as it is deleted, by a pod of another name."""
    owner = controller_of(pod)
    return owner is not None and owner.kind in ("ReplicaSet", "ReplicationController")


def may_serve_until_replaced(pod: core_pb2.Pod) -> bool:
    """Return whether the pod serves, and nothing in it forbids that its replacement runs at the same time."""
    if not (is_replica(pod) and pods.is_active(pod) and pods.is_ready(pod)):
        return False
    return not runs_once(pod) and not has_data(pod)


def depends_on(dependent: core_pb2.Pod, pod: core_pb2.Pod) -> bool:
    """Return whether `dependent` is in the same stack, and names the pod's service in its `depends_on`."""
    if dependent.metadata.namespace != pod.metadata.namespace:
        return False
    if dependent.metadata.labels.get(STACK_LABEL) != pod.metadata.labels.get(STACK_LABEL):
        return False
    return pod.metadata.labels.get(SERVICE_LABEL) in declared_dependencies(dependent)


def has_data(pod: core_pb2.Pod) -> bool:
    """Return whether the pod has a claim, or can write to a folder of its machine or to a network share."""
    return any(_keeps_data(pod, volume) for volume in pod.spec.volumes)


def _keeps_data(pod: core_pb2.Pod, volume: volumes_pb2.Volume) -> bool:
    if volume.HasField("persistent_volume_claim") or volume.HasField("ephemeral"):
        return True
    if not (volume.HasField("host_path") or volume.HasField("nfs") or volume.HasField("csi")):
        return False
    for container in pods.all_containers(pod):
        if any(mount.name == volume.name and not mount.read_only for mount in container.volume_mounts):
            return True
    return False
