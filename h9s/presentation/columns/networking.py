"""Columns of Services, endpoints, Ingresses and NetworkPolicies. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Any

from h9s._pb import network_pb2, networking_pb2, services_pb2
from h9s.api.network.cluster_network import DIRECT, trusted_networks
from h9s.presentation.columns.column import AGE, NAME, NONE, UNSET, Column, joined, label_text, selector_text

_HTTP, _HTTPS = "80", "443"


def service_address(service: services_pb2.Service) -> str:
    """Return the cluster IP. A headless Service has the text "None" there; an empty one is `<none>`."""
    return service.spec.cluster_ip or NONE


def external_address(service: services_pb2.Service) -> str:
    """Return the addresses outside the cluster, as far as they are known."""
    spec = service.spec
    if spec.type == "ExternalName":
        return spec.external_name
    addresses = [each.ip or each.hostname for each in service.status.load_balancer.ingress]
    if spec.type == "LoadBalancer" and not addresses and not spec.external_ips:
        return "<pending>"
    return joined([*addresses, *spec.external_ips])


def port_text(port: services_pb2.ServicePort) -> str:
    """Return a Service's port as text, such as `80:30080/TCP`."""
    node_port = f":{port.node_port}" if port.node_port else ""
    return f"{port.port}{node_port}/{port.protocol or 'TCP'}"


def addresses_of(endpoints: services_pb2.Endpoints) -> str:
    """Return `10.0.0.1:80,10.0.0.2:80`, with at most three addresses and the number of the others."""
    addresses = []
    for subset in endpoints.subsets:
        for address in subset.addresses:
            addresses += [f"{address.ip}:{port.port}" for port in subset.ports] or [address.ip]
    return shortened(addresses) or NONE


def shortened(texts: Sequence[str], *, most: int = 3) -> str:
    """Return the first texts, separated by commas, and the number of the others."""
    more = f" + {len(texts) - most} more..." if len(texts) > most else ""
    return ",".join(texts[:most]) + more


def owner_text(allocation: network_pb2.Allocation) -> str:
    """Return the owner of an allocation, such as `service/default/web` or `node/n1`."""
    owner = allocation.spec.owner
    return "/".join(part for part in (owner.kind.lower(), owner.namespace, owner.name) if part) or NONE


def hosts_of(ingress: networking_pb2.Ingress) -> str:
    """Return the hosts of the rules; `*` means any host."""
    hosts = list(dict.fromkeys(rule.host for rule in ingress.spec.rules if rule.host))
    return ",".join(hosts) or "*"


def ingress_addresses(ingress: networking_pb2.Ingress) -> Iterable[str]:
    """Return the addresses of an Ingress; none before it has any."""
    return (each.ip or each.hostname for each in ingress.status.load_balancer.ingress)


COLUMNS: dict[type[Any], tuple[Column, ...]] = {
    services_pb2.Service: (
        NAME,
        Column("Type", lambda service: service.spec.type),
        Column("Cluster-IP", service_address),
        Column("External-IP", external_address),
        Column("Port(s)", lambda service: joined(map(port_text, service.spec.ports))),
        AGE,
        Column("Selector", lambda service: label_text(service.spec.selector), wide=True),
    ),
    services_pb2.Endpoints: (
        NAME,
        Column("Endpoints", addresses_of),
        AGE,
    ),
    services_pb2.EndpointSlice: (
        NAME,
        Column("AddressType", lambda obj: obj.address_type),
        Column("Ports", lambda obj: shortened([str(port.port) for port in obj.ports]) or UNSET),
        Column(
            "Endpoints",
            lambda obj: shortened([a for each in obj.endpoints for a in each.addresses]) or UNSET,
        ),
        AGE,
    ),
    networking_pb2.Ingress: (
        NAME,
        Column("Class", lambda ingress: ingress.spec.ingress_class_name or NONE),
        Column("Hosts", hosts_of),
        Column("Address", lambda ingress: ",".join(ingress_addresses(ingress))),
        Column("Ports", lambda ingress: f"{_HTTP}, {_HTTPS}" if ingress.spec.tls else _HTTP),
        AGE,
    ),
    networking_pb2.NetworkPolicy: (
        NAME,
        Column("Pod-Selector", lambda policy: selector_text(policy.spec.pod_selector)),
        AGE,
    ),
    network_pb2.ClusterNetwork: (
        NAME,
        Column("Pod-CIDR", lambda obj: obj.spec.pod_cidr),
        Column("Service-CIDR", lambda obj: obj.spec.service_cidr),
        Column("DNS", lambda obj: obj.spec.dns_address),
        Column("Domain", lambda obj: obj.spec.cluster_domain),
        Column("Transport", lambda obj: obj.spec.transport or DIRECT, wide=True),
        Column("Trusted", lambda obj: joined([*map(str, trusted_networks(obj.spec))]), wide=True),
        Column("Node-Ports", lambda obj: obj.spec.node_port_range, wide=True),
        Column("Load-Balancer", lambda obj: joined(obj.spec.load_balancer_addresses), wide=True),
        Column("Upstream-DNS", lambda obj: joined(obj.spec.upstream_dns), wide=True),
        AGE,
    ),
    network_pb2.Allocation: (
        NAME,
        Column("Value", lambda obj: obj.spec.value),
        Column("Owner", owner_text),
        AGE,
    ),
}
