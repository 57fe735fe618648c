"""Ports 80 and 443 have one owner."""

import pytest

from h9s._pb.core_pb2 import Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s.api.ingress.ingress_ports import PORTS_ANNOTATION, WEB_PORTS, ingress_ports, taken_by_proxy
from tests.builders.ingress import proxy_service


@pytest.mark.parametrize(
    ("status", "announced", "ports"),
    [
        ("", "", set()),
        ("True", "", {80, 443}),
        ("False", "", {80, 443}),
        ("Unknown", "", set()),
        ("Unknown", "80,443", {80, 443}),
        ("True", "7457,7458", {7457, 7458}),
        ("True", "none", set()),
        ("False", "none", set()),
    ],
)
def test_the_ports_of_old_and_new_nodes(status, announced, ports):
    node = Node()
    if status:
        node.status.conditions.add(type="IngressControllerReady", status=status)
    if announced:
        node.metadata.annotations[PORTS_ANNOTATION] = announced
    assert ingress_ports(node) == ports


@pytest.mark.parametrize(
    ("service", "is_owner"),
    [
        (proxy_service(), True),
        (proxy_service(load_balancer_ip="192.0.2.5", at=["192.0.2.5", "192.0.2.100"]), True),
        (proxy_service(load_balancer_ip="192.0.2.5", at=["192.0.2.5"]), False),
        (proxy_service(8443), False),
        (proxy_service(protocol="UDP"), False),
        (proxy_service(keeps=""), False),
        (proxy_service(keeps="", optional="true"), False),
        (proxy_service(optional="true"), True),
        (proxy_service(type="ClusterIP"), False),
        (proxy_service(load_balancer_class="example.com/other"), False),
    ],
)
def test_only_a_proxy_at_the_addresses_of_the_nodes_owns_a_port(service, is_owner):
    network = ClusterNetwork()
    network.spec.pod_cidr, network.spec.service_cidr = "10.244.0.0/16", "10.96.0.0/16"
    network.spec.node_port_range = "30000-32767"
    network.spec.load_balancer_addresses.append("192.0.2.5-192.0.2.9")
    said = "port 443 belongs to the proxy behind the Service default/traefik"
    assert taken_by_proxy(WEB_PORTS, [service], network) == (said if is_owner else "")
