"""Where the backends of an Ingress lead, for howbe-ingress and for the code that explains it. Pure."""

from __future__ import annotations

from h9s._pb.networking_pb2 import Ingress, IngressBackend, ServiceBackendPort
from h9s._pb.services_pb2 import EndpointSlice, Service, ServicePort
from h9s.api.stacks.stack_labels import has_all_ports

#: In a message, this follows the name of a Service. Other ingress controllers may support such a Service.
NOT_FOLLOWED = "has the type ExternalName, which howbe-ingress does not follow"


def backends_of(ingress: Ingress) -> list[IngressBackend]:
    """Return each backend of the Ingress once, the default backend first."""
    spec = ingress.spec
    backends = [spec.default_backend] if spec.HasField("default_backend") else []
    backends += [path.backend for rule in spec.rules for path in rule.http.paths]
    return list({each.SerializeToString(): each for each in backends}.values())


def service_keys_of(ingress: Ingress) -> list[tuple[str, str]]:
    """Return the namespace and name of each Service that the Ingress leads to."""
    # The name is "" for a backend that is not a Service.
    names = {each.service.name for each in backends_of(ingress)} - {""}
    return [(ingress.metadata.namespace, name) for name in sorted(names)]


def find_port(service: Service, wanted: ServiceBackendPort) -> ServicePort | None:
    """Return the TCP port of a Service with this name or number.

    The Service of a stack's service forwards all ports. For a number that it does not list, the result is a
    port without a name.
    """
    for port in service.spec.ports:
        if port.protocol not in ("", "TCP"):
            continue
        matches = (port.name == wanted.name) if wanted.name else (port.port == wanted.number)
        if matches:
            return port
    if wanted.number and has_all_ports(service):
        return ServicePort(port=wanted.number, protocol="TCP")
    return None


def endpoint_port(service: Service, port: ServicePort, endpoint_slice: EndpointSlice) -> int:
    """Return the port at which the endpoints of a slice serve a result of `find_port`; 0 if they do not."""
    if port not in service.spec.ports:
        return port.port
    return next((each.port for each in endpoint_slice.ports if each.name == port.name), 0)
