"""Which EndpointSlices of a Service to create, update or delete, from a view of it.

A commit fails if one of the slices that it changes, their Service or Endpoints, or a pod that it newly
lists as ready has changed since it was read. So a decision on a stale state never lists a pod as ready
again after it was listed as not ready.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from itertools import chain, islice

from h9s._pb import api_pb2, core_pb2, services_pb2
from h9s.api.kinds import ApiObject
from h9s.api.network.replacements import is_notice
from h9s.api.network.services import HEADLESS_LABEL, MANAGED_BY_LABEL, is_headless, selects_pods
from h9s.client import operations
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.endpoint_slice import replacements
from h9s.controllers.endpoint_slice.desired_endpoints import (
    endpoints_of_pods,
    is_mirrored,
    mirrored_endpoints,
)
from h9s.controllers.endpoint_slice.packing import SliceOwner, SliceWrite, writes
from h9s.controllers.endpoint_slice.values import EndpointValue

#: Values of the managed-by label: for slices made from pods, and for slices made from users' Endpoints.
FROM_PODS = "endpointslice-controller.k8s.io"
FROM_ENDPOINTS = "endpointslicemirroring-controller.k8s.io"

#: How many slices one commit writes.
_SLICES_PER_COMMIT = 20
#: How many slices one commit deletes when none of them is needed any more.
_DELETIONS_PER_COMMIT = 100
#: How many pods one commit may newly list as ready. The commit checks each of them, and has to stay well
#: below the maximum number of operations.
_READY_PER_COMMIT = 500
#: Labels that are not copied from a Service or Endpoints to the slices.
_OWN_LABELS = frozenset({MANAGED_BY_LABEL, HEADLESS_LABEL})


@dataclass(frozen=True)
class ObservedSlices:
    """A Service with its pods, Endpoints and slices.

    `zones` are keyed by node name. `is_taken` says whether a slice with a given name exists, and
    `namespace_active` whether objects can be created in the namespace.
    """

    namespace: str
    name: str
    service: services_pb2.Service | None
    pods: tuple[core_pb2.Pod, ...]
    endpoints: services_pb2.Endpoints | None
    slices: tuple[services_pb2.EndpointSlice, ...]
    zones: Mapping[str, str]
    is_taken: Callable[[str], bool]
    namespace_active: bool = True
    #: Those of the pods' nodes that are not ready.
    unready_nodes: frozenset[str] = frozenset()
    #: Returns whether a workload wants a pod that the Service selects.
    is_wanted: Callable[[], bool] = lambda: False
    #: If the Service waits for a replacement: how much longer it may.
    wait_seconds_left: float = 0.0


def decide_slices(observed: ObservedSlices) -> Decision:
    """Update the slices that are made from the Service's pods."""
    service = observed.service
    if service is not None and (
        service.metadata.HasField("deletion_timestamp") or not observed.namespace_active
    ):
        return NOTHING_TO_DO
    if service is None or not selects_pods(service):
        return _clear(observed, FROM_PODS, services_pb2.Service, service)
    wanted = endpoints_of_pods(service, observed.pods, observed.zones)
    owner = SliceOwner(service, observed.name, FROM_PODS, labels_of(service, service))
    own = _slices_managed_by(observed, FROM_PODS)
    stored = [each for each in own if not is_notice(each)]
    notices = [each for each in own if is_notice(each)]
    known = {pod.metadata.uid: pod for pod in observed.pods}
    selected = replacements.ObservedPods(known, wanted, observed.unready_nodes, observed.is_wanted)
    pending = writes(owner, wanted, stored, is_taken=observed.is_taken)

    def commit(all_writes: Iterable[SliceWrite]) -> Decision:
        return _commit(all_writes, service, lambda endpoint: known[endpoint.target.uid])

    if notices and observed.wait_seconds_left > 0 and replacements.continues_wait(selected):
        return replace(commit(pending), requeue_after=observed.wait_seconds_left)
    # If the writes need several commits, a notice comes with the first one and goes with the last one.
    if notices:
        return commit(chain(pending, [SliceWrite(notice, None) for notice in notices]))
    if replacements.begins_wait(selected, stored):
        notice = replacements.new_notice(service, selected, FROM_PODS)
        # Somebody else's slice of that name must not keep the endpoints from being written.
        if not observed.is_taken(notice.metadata.name):
            return commit(chain([SliceWrite(None, notice)], pending))
    return commit(pending)


def decide_mirrored(observed: ObservedSlices) -> Decision:
    """Update the slices that mirror a user's Endpoints."""
    service, endpoints = observed.service, observed.endpoints
    if endpoints is None or not is_mirrored(service, endpoints):
        return _clear(observed, FROM_ENDPOINTS, services_pb2.Endpoints, endpoints)
    assert service is not None
    if not observed.namespace_active:
        return NOTHING_TO_DO
    owner = SliceOwner(endpoints, observed.name, FROM_ENDPOINTS, labels_of(endpoints, service))
    pending = writes(
        owner,
        mirrored_endpoints(endpoints),
        _slices_managed_by(observed, FROM_ENDPOINTS),
        is_taken=observed.is_taken,
    )
    return _commit(pending, endpoints, lambda _: None)


def labels_of(obj: ApiObject, service: services_pb2.Service) -> dict[str, str]:
    """Return the labels that slices and Endpoints inherit from an object."""
    labels = {name: value for name, value in obj.metadata.labels.items() if name not in _OWN_LABELS}
    if is_headless(service):
        labels[HEADLESS_LABEL] = ""
    return labels


def _slices_managed_by(observed: ObservedSlices, managed_by: str) -> list[services_pb2.EndpointSlice]:
    return [
        each
        for each in observed.slices
        if each.metadata.labels.get(MANAGED_BY_LABEL) == managed_by
        and not each.metadata.HasField("deletion_timestamp")
    ]


def _clear(
    observed: ObservedSlices,
    managed_by: str,
    cls: type[services_pb2.Service] | type[services_pb2.Endpoints],
    cause: ApiObject | None,
) -> Decision:
    """Delete the slices with this managed-by label.

    `cause` is the Service or Endpoints as it was read, or None if there was none. The commit fails if that
    object has changed or has been created since.
    """
    unwanted = _slices_managed_by(observed, managed_by)[:_DELETIONS_PER_COMMIT]
    if not unwanted:
        return NOTHING_TO_DO
    revision = int(cause.metadata.resource_version) if cause is not None else 0
    guard = operations.check(cls, observed.name, observed.namespace, mod_revision=revision)
    return Decision((guard, *(operations.delete(each) for each in unwanted)))


def _commit(
    pending: Iterable[SliceWrite],
    cause: ApiObject,
    pod_of: Callable[[EndpointValue], core_pb2.Pod | None],
) -> Decision:
    """Return one commit with the first writes, as many as fit. Its changes enqueue the Service again, for the
    rest.

    The commit checks `cause`, the Service or Endpoints that the slices are made from. `pod_of` returns the
    pod to check for an endpoint that becomes ready, or None if there is none to check.
    """
    chosen = list(islice(_within_check_limit(pending), _SLICES_PER_COMMIT))
    if not chosen:
        return NOTHING_TO_DO
    newly_ready = {
        pod.metadata.uid: pod
        for write in chosen
        for endpoint in write.newly_ready
        if (pod := pod_of(endpoint)) is not None
    }
    guards = [operations.unchanged(cause), *map(operations.unchanged, newly_ready.values())]
    return Decision((*guards, *map(_operation, chosen)))


def _within_check_limit(pending: Iterable[SliceWrite]) -> Iterator[SliceWrite]:
    """Yield the first writes, with at most `_READY_PER_COMMIT` pods to check."""
    ready = 0
    for write in pending:
        ready += len(write.newly_ready)
        if ready > _READY_PER_COMMIT:
            return
        yield write


def _operation(write: SliceWrite) -> api_pb2.Operation:
    if write.after is None:
        assert write.before is not None, "only existing slices are deleted"
        return operations.delete_unchanged(write.before)
    if write.before is None:
        return operations.create(write.after)
    return operations.update(write.after)
