"""Writes a Service's Endpoints object from its slices, for programs that still read this older form."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from h9s._pb import services_pb2
from h9s.api.kinds import ApiObject
from h9s.api.network.services import MANAGED_BY_LABEL, selects_pods
from h9s.client import operations
from h9s.controllers.decision import NOTHING_TO_DO, Decision
from h9s.controllers.endpoint_slice.decide import FROM_PODS, labels_of
from h9s.controllers.endpoint_slice.values import (
    EndpointValue,
    Group,
    PortValue,
    group_of,
    read_endpoint,
    write_ports,
    write_target,
)

#: The label of Endpoints that this controller writes.
MANAGED_BY, CONTROLLER = "endpoints.kubernetes.io/managed-by", "endpoint-controller"
#: The annotation of Endpoints that do not list all endpoints.
OVER_CAPACITY, TRUNCATED = "endpoints.kubernetes.io/over-capacity", "truncated"
#: The maximum number of addresses in Endpoints.
MAX_ADDRESSES = 1000


@dataclass(frozen=True)
class ObservedEndpoints:
    """A Service, its slices and its Endpoints. `namespace_active` says whether objects can be created in the
    namespace."""

    service: services_pb2.Service | None
    slices: tuple[services_pb2.EndpointSlice, ...]
    endpoints: services_pb2.Endpoints | None
    namespace_active: bool = True


def decide_endpoints(namespace: str, name: str, observed: ObservedEndpoints) -> Decision:
    """Update a Service's Endpoints from its slices. If the Service has no selector, users write its
    Endpoints, and they are left alone."""
    service, endpoints = observed.service, observed.endpoints
    if service is None:
        if endpoints is None or endpoints.metadata.labels.get(MANAGED_BY) != CONTROLLER:
            return NOTHING_TO_DO
        # The revision 0 means that the Service must still not exist.
        gone = operations.check(services_pb2.Service, name, namespace, mod_revision=0)
        return Decision((gone, operations.delete(endpoints)))
    is_deleted = any(_is_being_deleted(obj) for obj in (service, endpoints))
    if is_deleted or not selects_pods(service) or not observed.namespace_active:
        return NOTHING_TO_DO
    wanted = services_pb2.Endpoints() if endpoints is None else copy.deepcopy(endpoints)
    wanted.metadata.namespace, wanted.metadata.name = namespace, name
    _fill(wanted, service, observed.slices)
    if wanted == endpoints:
        return NOTHING_TO_DO
    guard = operations.check(service, uid=service.metadata.uid)
    return Decision((guard, operations.create(wanted) if endpoints is None else operations.update(wanted)))


def _is_being_deleted(obj: ApiObject | None) -> bool:
    return obj is not None and obj.metadata.HasField("deletion_timestamp")


def _fill(
    endpoints: services_pb2.Endpoints,
    service: services_pb2.Service,
    slices: Iterable[services_pb2.EndpointSlice],
) -> None:
    labels = {**labels_of(service, service), MANAGED_BY: CONTROLLER}
    endpoints.metadata.labels.clear()
    endpoints.metadata.labels.update(labels)
    listed = list(_listed_endpoints(service, slices))
    # Ready endpoints come first, so that they are kept if the list is truncated.
    listed.sort(key=lambda each: (not each[1].ready, each[1].addresses, each[1].target))
    endpoints.metadata.annotations.pop(OVER_CAPACITY, None)
    if len(listed) > MAX_ADDRESSES:
        endpoints.metadata.annotations[OVER_CAPACITY] = TRUNCATED
    by_ports: defaultdict[tuple[PortValue, ...], list[EndpointValue]] = defaultdict(list)
    for group, endpoint in listed[:MAX_ADDRESSES]:
        by_ports[group.ports].append(endpoint)
    del endpoints.subsets[:]
    for ports, members in sorted(by_ports.items()):
        subset = endpoints.subsets.add()
        for endpoint in members:
            addresses = subset.addresses if endpoint.ready else subset.not_ready_addresses
            address = addresses.add(
                ip=endpoint.addresses[0], hostname=endpoint.hostname, node_name=endpoint.node_name
            )
            write_target(address.target_ref, endpoint.target)
        write_ports(subset, ports)


def _listed_endpoints(
    service: services_pb2.Service, slices: Iterable[services_pb2.EndpointSlice]
) -> Iterator[tuple[Group, EndpointValue]]:
    """Yield the endpoints of the Service's first IP family. Terminating ones are only included with
    `publishNotReadyAddresses`."""
    groups = [
        (group_of(each), each) for each in slices if each.metadata.labels.get(MANAGED_BY_LABEL) == FROM_PODS
    ]
    family = service.spec.ip_families[0] if service.spec.ip_families else "IPv4"
    for group, each in groups:
        if group.address_type != family:
            continue
        for endpoint in map(read_endpoint, each.endpoints):
            if service.spec.publish_not_ready_addresses or not endpoint.terminating:
                yield group, endpoint
