"""Decides whether a replacement is on its way for a Service that has no pod to serve it. Pure.

A wait begins in the commit that takes away the Service's last serving pod, if that pod *is leaving*: it is
deleted, evicted or gone, or its node is not ready. A pod that crashes or fails its readiness probe is not
leaving, so it begins no wait.

The wait lasts while a replacement *is expected*: a workload still wants a pod, and the new pods do not keep
failing. It ends when a pod serves again, and after `WAIT_SECONDS` at the latest.
`api/network/replacements.py` describes the notice by which proxies learn of it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import TypeAlias

from h9s._pb.apps_pb2 import DaemonSet, Deployment, ReplicaSet, ReplicationController, StatefulSet
from h9s._pb.core_pb2 import Pod
from h9s._pb.services_pb2 import EndpointSlice, Service
from h9s.api import conditions
from h9s.api.network.replacements import NOTICE
from h9s.api.network.services import MANAGED_BY_LABEL, SERVICE_NAME_LABEL
from h9s.api.objects import controller_of, new_controller_ref
from h9s.api.stacks.stopped_services import is_stopped
from h9s.api.workloads import pods
from h9s.controllers.endpoint_slice.values import IPV4, EndpointValue, Groups, read_endpoint

Workload: TypeAlias = Deployment | ReplicaSet | ReplicationController | StatefulSet | DaemonSet

#: Why a container waits that has failed, and that is not tried again at once.
_FAILURES = frozenset(
    {
        "CrashLoopBackOff",
        "RunContainerError",
        "CreateContainerError",
        "CreateContainerConfigError",
        "ImagePullBackOff",
        "ErrImageNeverPull",
        "InvalidImageName",
    }
)
#: The most pods that a notice names. That keeps its annotation small.
_MAX_NAMED = 100


@dataclass(frozen=True)
class ObservedPods:
    """The pods of a Service, and what is known of their future."""

    #: The selected pods, by uid.
    by_uid: Mapping[str, Pod]
    #: The endpoints that the Service should have now.
    endpoints: Groups
    unready_nodes: frozenset[str]
    #: Returns whether a workload wants a pod that the Service selects. It is called only if that matters.
    is_wanted: Callable[[], bool]


def wanted_labels(workload: Workload) -> Mapping[str, str] | None:
    """Return the labels of the pods that the workload wants, or None if it wants none."""
    if workload.metadata.HasField("deletion_timestamp") or is_stopped(workload):
        return None
    # The Deployment speaks for its ReplicaSets, which are all empty in the middle of some updates.
    if isinstance(workload, ReplicaSet) and controller_of(workload) is not None:
        return None
    if not isinstance(workload, DaemonSet) and not workload.spec.replicas:
        return None
    return workload.spec.template.metadata.labels


def begins_wait(observed: ObservedPods, stored: Sequence[EndpointSlice]) -> bool:
    """Return whether a wait begins when the `stored` slices are brought up to date."""
    return not _is_served(observed) and _loses_leaving_pod(observed, stored) and _is_expected(observed)


def continues_wait(observed: ObservedPods) -> bool:
    """Return whether a wait goes on whose time is not up."""
    return not _is_served(observed) and _is_expected(observed)


def new_notice(service: Service, observed: ObservedPods, managed_by: str) -> EndpointSlice:
    """Return the slice that tells proxies of the wait."""
    notice = EndpointSlice(address_type=IPV4)
    metadata = notice.metadata
    metadata.namespace = service.metadata.namespace
    metadata.name = f"{service.metadata.name}-waiting-{service.metadata.uid[:8]}"
    metadata.owner_references.append(new_controller_ref(service))
    metadata.labels.update({SERVICE_NAME_LABEL: service.metadata.name, MANAGED_BY_LABEL: managed_by})
    replaced = [
        uid for uid, pod in observed.by_uid.items() if pods.is_active(pod) and _is_leaving(pod, observed)
    ]
    metadata.annotations[NOTICE] = ",".join(sorted(replaced)[:_MAX_NAMED])
    return notice


def _is_served(observed: ObservedPods) -> bool:
    """Return whether a pod takes new requests. A deleted pod does so only during its preStop hook: without
    one, it gets its stop signal as soon as the proxies know that it is deleted."""
    for endpoint in _endpoints(observed.endpoints):
        if endpoint.ready or (endpoint.serving and _has_pre_stop(observed.by_uid[endpoint.target.uid])):
            return True
    return False


def _loses_leaving_pod(observed: ObservedPods, stored: Iterable[EndpointSlice]) -> bool:
    """Return whether a leaving pod ceases to be ready, or to serve, with the next write of the slices."""
    upcoming = {endpoint.id: endpoint for endpoint in _endpoints(observed.endpoints)}
    for endpoint_slice in stored:
        for before in map(read_endpoint, endpoint_slice.endpoints):
            after = upcoming.get(before.id) or before._replace(ready=False, serving=False)
            is_lost = (before.ready and not after.ready) or (before.serving and not after.serving)
            pod = observed.by_uid.get(before.target.uid)
            if is_lost and (pod is None or _is_leaving(pod, observed)):
                return True
    return False


def _is_expected(observed: ObservedPods) -> bool:
    """Return whether a pod can be expected to become ready. The pods that stay tell that best. Until there is
    one, the workloads tell it."""
    staying = [pod for pod in observed.by_uid.values() if not _is_leaving(pod, observed)]
    if staying:
        return not all(map(_keeps_failing, staying))
    return observed.is_wanted()


def _is_leaving(pod: Pod, observed: ObservedPods) -> bool:
    return (
        not pods.is_active(pod)
        or conditions.is_true(pod.status.conditions, "DisruptionTarget")
        or pods.is_on_lost_node(pod)
        or pod.spec.node_name in observed.unready_nodes
    )


def _keeps_failing(pod: Pod) -> bool:
    return any(each.state.waiting.reason in _FAILURES for each in pods.container_statuses(pod.status))


def _has_pre_stop(pod: Pod) -> bool:
    return any(each.lifecycle.HasField("pre_stop") for each in pod.spec.containers)


def _endpoints(groups: Groups) -> Iterator[EndpointValue]:
    for group in groups.values():
        yield from group.values()
