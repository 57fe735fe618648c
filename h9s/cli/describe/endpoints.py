"""Which pods a Service reaches, which it does not reach, and why. Pure.

The EndpointSlices say where traffic goes. The status and the events of a pod say why it gets none.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from h9s._pb import core_pb2, services_pb2
from h9s.api.network import services
from h9s.api.workloads import pods
from h9s.diagnosis.readiness import why_not_ready
from h9s.presentation.columns.column import NONE

Events = Mapping[str, Sequence[core_pb2.Event]]


class EndpointRow(NamedTuple):
    """One endpoint of a Service."""

    addresses: str
    ports: str
    target: str
    node: str
    ready: str
    why: str


class MissingPod(NamedTuple):
    """A pod that the Service selects but does not reach."""

    name: str
    node: str
    why: str


def endpoint_rows(
    service: services_pb2.Service,
    endpoint_slices: Iterable[services_pb2.EndpointSlice],
    selected: Iterable[core_pb2.Pod],
    events: Events,
) -> list[EndpointRow]:
    """Return all endpoints, ready ones first. `selected` are the pods that match the selector, and `events`
    are keyed by the uid of their pod."""
    by_uid = {pod.metadata.uid: pod for pod in selected}
    rows = []
    for endpoint_slice in endpoint_slices:
        ports = ports_text(endpoint_slice.ports)
        for endpoint in endpoint_slice.endpoints:
            pod = by_uid.get(endpoint.target_ref.uid)
            row = EndpointRow(
                addresses=",".join(endpoint.addresses),
                ports=ports,
                target=target_text(endpoint),
                node=endpoint.node_name or NONE,
                ready=ready_text(endpoint.conditions),
                why=_why(service, endpoint_slice, endpoint, pod, events),
            )
            rows.append(row)
    return sorted(rows, key=lambda row: (row.ready != "yes", row.target, row.addresses))


def _why(
    service: services_pb2.Service,
    endpoint_slice: services_pb2.EndpointSlice,
    endpoint: services_pb2.Endpoint,
    pod: core_pb2.Pod | None,
    events: Events,
) -> str:
    """Return the WHY column of an endpoint: what is unusual about it, or "" if nothing is."""
    reasons = []
    is_ready = ready_text(endpoint.conditions) == "yes"
    if pod is not None:
        reason = why_not_ready(pod, events.get(pod.metadata.uid, ()))
        if reason and is_ready and service.spec.publish_not_ready_addresses:
            reasons.append(f"published although {reason}")
        # The slice has not caught up with the pod's status yet.
        elif reason and is_ready:
            reasons.append(f"about to leave: {reason}")
        elif not is_ready:
            reasons.append(reason or "about to be ready")
    elif endpoint.target_ref.kind == "Pod" and services.selects_pods(service):
        reasons.append("its pod is gone or is not selected any more")
    elif not is_ready:
        reasons.append("reported as not ready")
    if pod is not None:
        served_ports = {port.name for port in endpoint_slice.ports}
        reasons += [_missing_port(port) for port in service.spec.ports if port.name not in served_ports]
    return "; ".join(reasons)


def missing_pods(
    endpoint_slices: Iterable[services_pb2.EndpointSlice], selected: Iterable[core_pb2.Pod], events: Events
) -> list[MissingPod]:
    """Return the selected pods that are in no EndpointSlice. Pods that have ended are included only if
    no other pod is missing and the slices have no endpoints."""
    named = {
        endpoint.target_ref.uid for endpoint_slice in endpoint_slices for endpoint in endpoint_slice.endpoints
    }
    missing = [pod for pod in selected if pod.metadata.uid not in named]
    living = [pod for pod in missing if not pods.is_terminal(pod)]
    shown = living or ([] if named else missing)
    return [
        MissingPod(
            pod.metadata.name,
            pod.spec.node_name or NONE,
            _why_missing(pod, events.get(pod.metadata.uid, ())),
        )
        for pod in sorted(shown, key=lambda pod: pod.metadata.name)
    ]


def _why_missing(pod: core_pb2.Pod, events: Sequence[core_pb2.Event]) -> str:
    reason = why_not_ready(pod, events)
    if pods.is_terminal(pod) or not pod.spec.node_name:
        return reason
    if not (pod.status.pod_ip or pod.status.pod_ips):
        return "has no address yet" + (f": {reason}" if reason else "")
    return reason or "no EndpointSlice lists it yet"


def _missing_port(port: services_pb2.ServicePort) -> str:
    """Say that a pod lacks the named port that a port of the Service targets."""
    protocol = port.protocol or "TCP"
    service_port = port.name or port.port
    return f"declares no {protocol} port named {port.target_port.string_value!r} (port {service_port})"


def ready_text(conditions: services_pb2.EndpointConditions) -> str:
    """Return `yes`, `no` or `terminating`. An endpoint without the condition `ready` counts as ready."""
    if conditions.terminating:
        return "terminating" + (", serving" if conditions.serving else "")
    return "no" if conditions.HasField("ready") and not conditions.ready else "yes"


def target_text(endpoint: services_pb2.Endpoint) -> str:
    """Return the `targetRef` of an endpoint as text, such as `pod/web-1`."""
    target = endpoint.target_ref
    return f"{target.kind.lower()}/{target.name}" if target.name else NONE


def ports_text(ports: Iterable[services_pb2.EndpointSlicePort]) -> str:
    """Return the ports as text, such as `http:8080/TCP,dns:53/UDP`."""
    found = (f"{f'{port.name}:' if port.name else ''}{port.port}/{port.protocol or 'TCP'}" for port in ports)
    return ",".join(found) or NONE
