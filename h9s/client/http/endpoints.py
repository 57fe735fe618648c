"""Where a port of a Service leads. Pure."""

from __future__ import annotations

from typing import NamedTuple

from h9s._pb import services_pb2
from h9s.errors import UnavailableError


class Endpoint(NamedTuple):
    """A port of a pod. Without `pod`, it is a port of the host `ip`, which may also be a name."""

    ip: str
    port: int
    namespace: str = ""
    pod: str = ""


def server_name(namespace: str, name: str) -> str:
    """Return the name that the certificate of a Service's server must have."""
    return f"{name}.{namespace}.svc"


def ready_endpoints(
    service: services_pb2.Service, endpoints: services_pb2.Endpoints | None, port: int
) -> list[Endpoint]:
    """Return the ready endpoints of a TCP port of the Service. Raises UnavailableError if there are none."""
    name, namespace = service.metadata.name, service.metadata.namespace
    if service.spec.type == "ExternalName":
        return [Endpoint(service.spec.external_name, port)]
    names = [each.name for each in service.spec.ports if each.port == port and each.protocol == "TCP"]
    if not names:
        raise UnavailableError(f'no service port {port} found for service "{name}"')
    found = []
    subsets = endpoints.subsets if endpoints else ()
    for subset in subsets:
        for number in (each.port for each in subset.ports if each.name == names[0]):
            for address in subset.addresses:
                reference = address.target_ref
                # A pod is reached with PortForward, which bypasses NetworkPolicies. So only a pod in the
                # Service's own namespace counts as one. Anything else is treated as a plain address.
                if reference.kind == "Pod" and reference.namespace in ("", namespace):
                    found.append(Endpoint(address.ip, number, namespace, reference.name))
                else:
                    found.append(Endpoint(address.ip, number))
    if not found:
        raise UnavailableError(f'no endpoints available for service "{name}"')
    return found
