"""Finds the gateways of a cluster: the endpoints of the port `https` of the Service `default/kubernetes`."""

from __future__ import annotations

from collections.abc import Collection

from h9s._pb import services_pb2
from h9s.api.services import SERVICE_NAME_LABEL

#: Where the EndpointSlices of that Service are, and their labels.
NAMESPACE, SELECTOR = "default", f"{SERVICE_NAME_LABEL}=kubernetes"


def ready_gateways(slices: Collection[services_pb2.EndpointSlice]) -> list[tuple[str, int]]:
    """Return the IP addresses and ports of the gateways, sorted."""
    # While an apiserver of a version without gateways leads, `https` is the only port, and speaks gRPC.
    if not any(port.name == "grpc" for each in slices for port in each.ports):
        return []
    return sorted(
        {
            (address, port.port)
            for each in slices
            for port in each.ports
            if port.name == "https"
            for endpoint in each.endpoints
            if endpoint.conditions.ready
            for address in endpoint.addresses
        }
    )
