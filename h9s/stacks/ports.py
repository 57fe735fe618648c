"""The ports that stacks publish. The cluster accepts two Services with the same port at the nodes' addresses,
and only the older one gets connections; so a deploy looks for such a Service first. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_ports import TURN_OFF_INGRESS, ingress_ports
from h9s.api.network.services import uses_builtin_load_balancer
from h9s.placement.node_affinity import matches
from h9s.stacks.members import Workload, service_of, stack_of
from h9s.syntax import int_or_string


def published_ports(service: Service) -> list[str]:
    """Return `8080->80/tcp` for each port that is reached from outside."""
    texts = []
    for port in service.spec.ports:
        outside = port.node_port if service.spec.type == "NodePort" else port.port
        target = int_or_string.text(port.target_port)
        texts.append(f"{outside}->{target}/{(port.protocol or 'TCP').lower()}")
    is_published = service.spec.type in ("LoadBalancer", "NodePort") or service.spec.external_ips
    return texts if is_published else []


def port_conflict(wanted: Sequence[Service], others: Iterable[Service]) -> str:
    """Name the first port that a wanted Service shares with another one; "" if there is none.

    The wanted ones must be as the cluster would store them: an address from a pool has all ports to itself.
    """
    owners = {claim: service for service in others for claim in claims(service)}
    for service in wanted:
        for claim in claims(service):
            if (owner := owners.setdefault(claim, service)) is not service:
                return f"service {service_of(service)} cannot publish port {claim}: {_title(owner)} has it"
    return ""


def ingress_conflict(service: Service, nodes: Sequence[Node]) -> str:
    """Name the first port that a Service shares with howbe-ingress, and the way out; "" if there is none."""
    return _held_by_ingress(service_of(service), claims(service), nodes)


def host_port_conflict(workload: Workload, nodes: Sequence[Node]) -> str:
    """The same for the ports that pods take of their machine. howbe-ingress listens at all its addresses."""
    spec = workload.spec.template.spec
    ports = (port for each in (*spec.init_containers, *spec.containers) for port in each.ports)
    wanted = [f"{each.host_port}/{(each.protocol or 'TCP').lower()}" for each in ports]
    return _held_by_ingress(service_of(workload), wanted, [each for each in nodes if matches(spec, each)])


def _held_by_ingress(service: str, wanted: Iterable[str], nodes: Sequence[Node]) -> str:
    held = {node.metadata.name: {f"{port}/tcp" for port in ingress_ports(node)} for node in nodes}
    for claim in wanted:
        if holders := [name for name, ports in held.items() if claim in ports]:
            return (
                f"service {service} cannot publish port {claim} on {', '.join(holders)}, where"
                f" h9s serves Ingresses at that port: publish another one, or {TURN_OFF_INGRESS}"
            )
    return ""


def claims(service: Service) -> list[str]:
    """Return the ports that a Service takes at addresses that it shares with others: `8080/tcp`."""
    spec = service.spec
    places = [f" at {address}" for address in spec.external_ips]
    # Without a pool, it answers at the nodes even if it asks for an address.
    is_elsewhere = any(each.ip != spec.load_balancer_ip for each in service.status.load_balancer.ingress)
    if uses_builtin_load_balancer(spec) and (is_elsewhere or not spec.load_balancer_ip):
        places.append("")
    return [f"{port.port}/{(port.protocol or 'TCP').lower()}{at}" for at in places for port in spec.ports]


def _title(service: Service) -> str:
    if stack_of(service) and service_of(service):
        return f"service {service_of(service)} of stack {stack_of(service)}"
    return f"Service {service.metadata.name} in namespace {service.metadata.namespace}"
