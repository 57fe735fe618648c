"""Holds the rollout of a stack's Deployment until the nodes have the new images."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb.apps_pb2 import Deployment, ReplicaSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.image_pulls_pb2 import ImagePull
from h9s.api import conditions
from h9s.api.images import image_pins, image_pulls
from h9s.api.objects import is_controlled_by, new_owner_ref
from h9s.api.stacks.stack_labels import STACK_LABEL
from h9s.api.workloads import pods
from h9s.client.informer import Key
from h9s.controllers.cluster import Cluster
from h9s.controllers.deployment import revisions
from h9s.controllers.deployment.holds import Hold


def awaited_pull(
    cluster: Cluster, deployment: Deployment, replica_sets: Sequence[ReplicaSet]
) -> ImagePull | None:
    """Return the pull that the Deployment's rollout depends on. It has no uid if it has yet to be created.

    Only a stack's Deployment has one, and only while its rollout has not begun and would stop running pods.
    """
    spec = deployment.spec
    if STACK_LABEL not in deployment.metadata.labels or spec.paused or not spec.replicas:
        return None
    own = [each for each in replica_sets if is_controlled_by(each, deployment)]
    if deployment.metadata.HasField("deletion_timestamp") or not revisions.is_pending(deployment, own):
        return None
    old_pods = (pod for each in own for pod in cluster.pods_by_controller.get(each.metadata.uid))
    if not any(runs_on_ready_node(cluster, pod) for pod in old_pods):
        return None
    stored = cluster.cache.of(ImagePull).get(deployment.metadata.namespace, image_pulls.pull_name(deployment))
    if stored is not None:
        return stored
    pull = image_pulls.new_pull(deployment)
    pull.metadata.owner_references.append(new_owner_ref(deployment))
    return pull


def hold_for(pull: ImagePull) -> Hold | None:
    """Return the hold that lasts until the pull is done."""
    state, text = image_pulls.standing_of(pull)
    if state == image_pins.PRESENT:
        return None
    if state == image_pins.FAILED:
        return Hold(f"The old pods keep running, because {text}", has_failed=True)
    return Hold(f"The old pods keep running while {text}")


def keys_of_pull(pull: ImagePull) -> Iterable[Key]:
    """Return the key of the Deployment that the pull is for, if it is for one."""
    namespace, kind, name = image_pulls.workload_of(pull)
    return ((namespace, name),) if kind == "Deployment" else ()


def runs_on_ready_node(cluster: Cluster, pod: Pod) -> bool:
    """Return whether the pod is running, and its node is there to confirm it."""
    if not pods.is_active(pod) or pod.status.phase != pods.RUNNING:
        return False
    node = cluster.nodes.get("", pod.spec.node_name)
    return node is not None and conditions.is_true(node.status.conditions, "Ready")
