"""The endpoints and ports of EndpointSlices as plain values, which can be compared and be dictionary keys."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple, TypeAlias

from h9s._pb import meta_pb2, services_pb2

IPV4, IPV6 = "IPv4", "IPv6"


class PortValue(NamedTuple):
    """One port of endpoints."""

    name: str
    port: int
    protocol: str
    app_protocol: str = ""


class Group(NamedTuple):
    """The address type and the sorted ports, which all endpoints of a slice share."""

    address_type: str
    ports: tuple[PortValue, ...]


class TargetReference(NamedTuple):
    """The object that an endpoint refers to, usually a pod."""

    kind: str = ""
    namespace: str = ""
    name: str = ""
    uid: str = ""


class EndpointValue(NamedTuple):
    """One endpoint. Conditions are None if they are unknown."""

    addresses: tuple[str, ...]
    ready: bool | None
    serving: bool | None = None
    terminating: bool | None = None
    hostname: str = ""
    node_name: str = ""
    zone: str = ""
    target: TargetReference = TargetReference()

    @property
    def id(self) -> EndpointId:
        """The value that identifies the endpoint when its other fields change."""
        return self.addresses, self.target.uid


EndpointId: TypeAlias = tuple[tuple[str, ...], str]
#: All endpoints of one Service or Endpoints object, by their group and then by their id.
Groups: TypeAlias = Mapping[Group, Mapping[EndpointId, EndpointValue]]


def group_of(slice_: services_pb2.EndpointSlice) -> Group:
    """Return the group of the slice's endpoints."""
    return Group(slice_.address_type, tuple(sorted(read_port(port) for port in slice_.ports)))


def read_port(port: services_pb2.EndpointSlicePort | services_pb2.EndpointPort) -> PortValue:
    """Return a port of a slice, or of Endpoints."""
    return PortValue(port.name, port.port, port.protocol, port.app_protocol)


def read_endpoint(endpoint: services_pb2.Endpoint) -> EndpointValue:
    """Return an endpoint of a slice."""
    conditions = endpoint.conditions
    return EndpointValue(
        addresses=tuple(endpoint.addresses),
        ready=conditions.ready if conditions.HasField("ready") else None,
        serving=conditions.serving if conditions.HasField("serving") else None,
        terminating=conditions.terminating if conditions.HasField("terminating") else None,
        hostname=endpoint.hostname,
        node_name=endpoint.node_name,
        zone=endpoint.zone,
        target=read_target(endpoint.target_ref) if endpoint.HasField("target_ref") else TargetReference(),
    )


def read_target(reference: meta_pb2.ObjectReference) -> TargetReference:
    """Return the object that a reference names."""
    return TargetReference(reference.kind, reference.namespace, reference.name, reference.uid)


def write_endpoint(into: services_pb2.Endpoint, endpoint: EndpointValue) -> None:
    """Fill a new endpoint of a slice."""
    into.addresses.extend(endpoint.addresses)
    for name in ("ready", "serving", "terminating"):
        value = getattr(endpoint, name)
        if value is not None:
            setattr(into.conditions, name, value)
    into.hostname, into.node_name, into.zone = endpoint.hostname, endpoint.node_name, endpoint.zone
    if endpoint.target != TargetReference():
        write_target(into.target_ref, endpoint.target)


def write_target(into: meta_pb2.ObjectReference, target: TargetReference) -> None:
    """Fill a new reference."""
    into.kind, into.namespace, into.name, into.uid = target


def write_ports(
    into: services_pb2.EndpointSlice | services_pb2.EndpointSubset, ports: Iterable[PortValue]
) -> None:
    """Fill the ports of a new slice or subset."""
    for port in ports:
        into.ports.add(
            name=port.name, port=port.port, protocol=port.protocol, app_protocol=port.app_protocol or None
        )
