"""The ports that stacks publish, and the conflicts between them. Pure.

The cluster accepts two Services with the same port at the same address, and only the older one gets
connections. So a deploy looks for conflicts first, by these rules:

1. A Service takes its ports at each of its external IPs.
2. A load balancer takes them at the addresses of all nodes, unless it has an address from a pool to itself.
3. Two Services conflict if they take the same port, with the same protocol, at the same place.
4. howbe-ingress holds its TCP ports at all addresses of its node. It conflicts with a Service that takes one
   of them at the nodes, and with a pod that asks for one as a host port and may run on that node.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from h9s._pb.core_pb2 import Node
from h9s._pb.services_pb2 import Service, ServicePort
from h9s.api.cluster.components import forwards_in_userspace
from h9s.api.ingress.ingress_ports import TURN_OFF_INGRESS, ingress_ports
from h9s.api.network.services import uses_builtin_load_balancer
from h9s.api.stacks.stack_labels import requires_client_address
from h9s.placement.node_affinity import matches
from h9s.stacks.members import Workload, service_of, stack_of
from h9s.syntax import int_or_string


def port_text(number: int | str, protocol: str) -> str:
    """Return a port as Docker writes it, such as `8080/tcp`. An empty protocol means TCP."""
    return f"{number}/{protocol.lower() or 'tcp'}"


def outside_port(service: Service, port: ServicePort) -> int:
    """Return the number at which a port of the Service is reached from outside the cluster."""
    return port.node_port if service.spec.type == "NodePort" else port.port


def published_ports(service: Service) -> list[str]:
    """Return a text such as `8080->80/tcp` for each port, or none if the Service is not published."""
    if service.spec.type not in ("LoadBalancer", "NodePort") and not service.spec.external_ips:
        return []
    texts = []
    for port in service.spec.ports:
        target = port_text(int_or_string.text(port.target_port), port.protocol)
        texts.append(f"{outside_port(service, port)}->{target}")
    return texts


def claims(service: Service) -> list[str]:
    """Return the ports that a Service takes at addresses which it shares with others.

    A port at an external IP reads `8080/tcp at 192.0.2.1`, and one at the nodes' addresses `8080/tcp`.
    """
    ports = [port_text(port.port, port.protocol) for port in service.spec.ports]
    taken = []
    for address in service.spec.external_ips:
        taken += [f"{port} at {address}" for port in ports]
    if _answers_at_nodes(service):
        taken += ports
    return taken


def _answers_at_nodes(service: Service) -> bool:
    if not uses_builtin_load_balancer(service.spec):
        return False
    own_address = service.spec.load_balancer_ip
    if not own_address:
        return True
    # Without a pool, it answers at the nodes even if it asks for an address.
    return any(each.ip != own_address for each in service.status.load_balancer.ingress)


def port_conflict(wanted: Sequence[Service], others: Iterable[Service]) -> str:
    """Return a message about the first port that a wanted Service shares with another one, or "".

    The wanted ones must be as the cluster would store them, with any address that they get from a pool.
    """
    owners: dict[str, Service] = {}
    for service in others:
        for port in claims(service):
            owners[port] = service
    for service in wanted:
        for port in claims(service):
            if port in owners and owners[port] is not service:
                owner = _title(owners[port])
                return f"service {service_of(service)} cannot publish port {port}: {owner} has it"
            owners[port] = service
    return ""


def _title(service: Service) -> str:
    if stack_of(service) and service_of(service):
        return f"service {service_of(service)} of stack {stack_of(service)}"
    return f"Service {service.metadata.name} in namespace {service.metadata.namespace}"


def ingress_conflict(service: Service, nodes: Sequence[Node]) -> str:
    """Return a message about the first port that a Service shares with howbe-ingress, or ""."""
    return _conflict_with_ingress(service_of(service), claims(service), nodes)


def hidden_client_addresses(service: Service, nodes: Sequence[Node]) -> str:
    """Return a warning if some nodes cannot show a Service's pods the addresses of its clients, or ""."""
    hiding = [node.metadata.name for node in nodes if forwards_in_userspace(node) and _faces_network(node)]
    if not hiding:
        return ""
    cause = f"howbe-proxy works in the mode userspace on {', '.join(hiding)}"
    if requires_client_address(service):
        return f"{cause}, so clients of service {service_of(service)} are refused there"
    return (
        f"{cause}, so service {service_of(service)} sees the node's address instead of a client's there, and"
        " an allow-list for private addresses lets everybody in"
    )


def _faces_network(node: Node) -> bool:
    """Return whether other machines can call the node. They cannot in a cluster of `h9s up`."""
    addresses = (each.address for each in node.status.addresses if each.type in ("InternalIP", "ExternalIP"))
    return any(not address.startswith("127.") for address in addresses)


def host_port_conflict(workload: Workload, nodes: Sequence[Node]) -> str:
    """Return a message about the first host port that a workload shares with howbe-ingress, or ""."""
    spec = workload.spec.template.spec
    host_ports = []
    for container in (*spec.init_containers, *spec.containers):
        host_ports += [port_text(port.host_port, port.protocol) for port in container.ports]
    allowed_nodes = [node for node in nodes if matches(spec, node)]
    return _conflict_with_ingress(service_of(workload), host_ports, allowed_nodes)


def _conflict_with_ingress(service: str, ports: Iterable[str], nodes: Sequence[Node]) -> str:
    holders: dict[str, list[str]] = {}
    for node in nodes:
        for number in ingress_ports(node):
            holders.setdefault(port_text(number, "TCP"), []).append(node.metadata.name)
    for port in ports:
        if port in holders:
            return (
                f"service {service} cannot publish port {port} on {', '.join(holders[port])}, where"
                f" h9s serves Ingresses at that port: publish another one, or {TURN_OFF_INGRESS}"
            )
    return ""
