"""Finds the pod and port that `[scheme:]name[:port]` in a proxy's path stands for."""

from __future__ import annotations

from dataclasses import dataclass

from h9s._pb import core_pb2, services_pb2
from h9s.gateway.request import ApiRequest
from h9s.gateway.status import StatusError, bad_request
from h9s.gateway.streams.pod_calls import parse_port


@dataclass(frozen=True)
class Destination:
    """A port of a pod in the request's namespace. `ip` only serves to recognize links to the pod."""

    pod: str
    ip: str
    port: int
    uses_tls: bool


def split_name(request: ApiRequest) -> tuple[str, str, str]:
    """Return the scheme, name and port in the request's name, with "" for what is left out. Raises
    StatusError."""
    match request.name.split(":"):
        case [name]:
            return "", name, ""
        case [name, port] if name:
            return "", name, port
        case ["" | "http" | "https" as scheme, name, port] if name:
            return scheme, name, port
    raise bad_request(
        f'invalid {request.resource.kind.lower()} request "{request.name}": '
        "write NAME, NAME:PORT, http:NAME:PORT or https:NAME:PORT"
    )


async def find_destination(request: ApiRequest) -> Destination:
    """Return the pod and port that the request names. For a service, that is any of its ready pods. Raises
    StatusError, NotFoundError."""
    scheme, name, port = split_name(request)
    find = _pod_destination if request.resource.kind == "Pod" else _service_destination
    return await find(request, name, port, uses_tls=scheme == "https")


async def _pod_destination(request: ApiRequest, name: str, port: str, *, uses_tls: bool) -> Destination:
    pod = await request.client.get(core_pb2.Pod, name, request.namespace)
    declared = [each for container in pod.spec.containers for each in container.ports]
    if port:
        number = next((each.container_port for each in declared if each.name == port), parse_port(port))
    elif declared:
        number = declared[0].container_port
    else:
        number = 443 if uses_tls else 80
    if number is None:
        raise bad_request(f'pod "{name}" has no port "{port}"')
    if not pod.spec.node_name:
        raise bad_request(f'pod "{name}" is waiting for a node')
    return Destination(name, pod.status.pod_ip, number, uses_tls)


async def _service_destination(request: ApiRequest, name: str, port: str, *, uses_tls: bool) -> Destination:
    client = request.client
    service = await client.get(services_pb2.Service, name, request.namespace)
    # Endpoints are found by the name of the Service's port, which is "" for an unnamed one.
    if number := parse_port(port):
        names = [each.name for each in service.spec.ports if each.port == number and each.protocol == "TCP"]
        if not names:
            raise unavailable(f'no service port {number} found for service "{name}"')
        port = names[0]
    endpoints, _ = await client.look_up(services_pb2.Endpoints, name, request.namespace)
    ready = []
    subsets = endpoints.subsets if endpoints else ()
    for subset in subsets:
        for each in subset.ports:
            if each.name == port:
                ready += [(address, each.port) for address in subset.addresses]
    destinations = [
        Destination(address.target_ref.name, address.ip, number, uses_tls)
        for address, number in ready
        if address.target_ref.kind == "Pod" and address.target_ref.namespace in ("", request.namespace)
    ]
    if not destinations:
        cause = ": the proxy reaches only pods of the service's namespace" if ready else ""
        raise unavailable(f'no endpoints available for service "{request.name}"{cause}')
    return client.rng.choice(destinations)


def unavailable(message: str) -> StatusError:
    """Return the error for a destination that cannot be reached."""
    return StatusError(503, "ServiceUnavailable", message)
