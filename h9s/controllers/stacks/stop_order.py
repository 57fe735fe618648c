"""Stops the services of a stack in the reverse order of `depends_on`, as `docker compose stop` does.

A stopped Deployment keeps its pods until those of the stopped services that depend on it have ended. So an
application can still write to its database while it shuts down. No pod is waited for beyond its grace period.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Mapping, Sequence

from h9s._pb.apps_pb2 import DaemonSet, Deployment
from h9s._pb.batch_pb2 import Job
from h9s._pb.core_pb2 import Pod
from h9s.api.kinds import ApiObject
from h9s.api.objects import Key, key_of
from h9s.api.stacks.stack_labels import SERVICE_LABEL, dependencies
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads import pods
from h9s.controllers.cluster import Cluster, stack_keys
from h9s.controllers.controller import Watch, keys_of_old_and_new

#: How long after its `deletionTimestamp` a pod is taken to have ended. Its grace period begins up to five
#: seconds late, when it gets no more traffic, and the rest is for the kill.
_KILL_SECONDS = 10


def needed_until(
    deployment: Deployment, workloads: Sequence[Deployment | DaemonSet | Job], stack_pods: Iterable[Pod]
) -> float:
    """Return until when a stopped Deployment keeps its pods at most, in seconds since 1970. Pure."""
    service = _service_of(deployment)
    needs = {
        _service_of(each): list(
            dependencies(Pod(metadata=each.spec.template.metadata, spec=each.spec.template.spec))
        )
        for each in workloads
    }
    dependents = {
        _service_of(each)
        for each in workloads
        if is_stopped(each) and service in _all_needed(needs, _service_of(each))
    }
    # Services that depend on each other, which a partial rollback can leave behind, stop together.
    dependents -= _all_needed(needs, service)
    return max((_ends_at(pod) for pod in stack_pods if _service_of(pod) in dependents), default=-math.inf)


def _all_needed(needs: Mapping[str, Sequence[str]], service: str) -> set[str]:
    """Return the services that this one depends on, directly or not."""
    found: set[str] = set()
    left = [service]
    while left:
        new = set(needs.get(left.pop(), ())) - found
        found |= new
        left += new
    return found


def _ends_at(pod: Pod) -> float:
    """Return when a pod of a stopped service will have ended at the latest."""
    has_ended = pods.is_terminal(pod) or pods.is_deleted_for_good(pod)
    # A pod without an owner does not end with its service.
    if has_ended or not (pod.spec.node_name and pod.metadata.owner_references) or pods.is_on_lost_node(pod):
        return -math.inf
    if pod.metadata.HasField("deletion_timestamp"):
        return pod.metadata.deletion_timestamp.seconds + _KILL_SECONDS
    return math.inf


def _service_of(obj: ApiObject) -> str:
    return obj.metadata.labels.get(SERVICE_LABEL, "")


def kept_until(cluster: Cluster, deployment: Deployment) -> float:
    """Return `needed_until` for any Deployment of the cluster."""
    if not is_stopped(deployment):
        return -math.inf
    for key in stack_keys(deployment):
        workloads: list[Deployment | DaemonSet | Job] = [
            *cluster.deployments_by_stack.get(key),
            *cluster.daemon_sets_by_stack.get(key),
            *cluster.jobs_by_stack.get(key),
        ]
        return needed_until(deployment, workloads, cluster.pods_by_stack.get(key))
    return -math.inf


def watches(cluster: Cluster) -> Sequence[Watch[Key]]:
    """Return the watches that enqueue a stack's stopped Deployments when they may have to wait no longer."""

    def stopped_siblings(member: ApiObject) -> list[Key]:
        siblings = (each for key in stack_keys(member) for each in cluster.deployments_by_stack.get(key))
        return [key_of(each) for each in siblings if is_stopped(each)]

    watched = (cluster.pods, cluster.deployments, cluster.daemon_sets, cluster.jobs)
    return [Watch(each, keys_of_old_and_new(stopped_siblings)) for each in watched]
