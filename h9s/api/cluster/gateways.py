"""How gateways are found: they are the endpoints of the port `https` of the Service `default/kubernetes`."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from h9s._pb import services_pb2

API_SERVICE, API_NAMESPACE = "kubernetes", "default"
#: The names of its ports: to the gateways, and to the apiservers.
HTTPS_PORT_NAME, GRPC_PORT_NAME = "https", "grpc"
#: The names of the gateways' slices start with this. In earlier versions the port `https` led to the
#: apiservers, in slices with other names.
SLICE_PREFIX = f"{API_SERVICE}-{HTTPS_PORT_NAME}-"
#: How often a gateway tells the leader that it serves.
ANNOUNCE_SECONDS = 1.0


class ApiEndpoint(NamedTuple):
    """The address at which a gateway or an apiserver is reached."""

    address: str
    port: int
    ready: bool


def gateways_in(slices: Iterable[services_pb2.EndpointSlice]) -> list[ApiEndpoint]:
    """Return the gateways in these slices, sorted."""
    gateways: list[ApiEndpoint] = []
    for each in slices:
        if each.metadata.namespace != API_NAMESPACE or not each.metadata.name.startswith(SLICE_PREFIX):
            continue
        for port in each.ports:
            for endpoint in each.endpoints:
                is_ready = endpoint.conditions.ready
                gateways += [ApiEndpoint(address, port.port, is_ready) for address in endpoint.addresses]
    return sorted(gateways)
