"""What a stack's published ports ask for, and what a deploy says where a node cannot give it."""

import pytest

from h9s._pb.services_pb2 import Service
from h9s.api.cluster.components import POLICIES_NOT_ENFORCED, SERVICE_PROXY_READY
from h9s.api.stacks.stack_labels import keeps_client_address, requires_client_address
from h9s.stacks.ports import hidden_client_addresses
from tests.builders.ingress import proxy_service
from tests.builders.nodes import node
from tests.unit.compose.conversions import objects
from tests.unit.compose.projects import web


def published(ports):
    services = (each for each in objects(web(f"ports: {ports}")) if isinstance(each, Service))
    return [each for each in services if each.spec.type]


def node_with_proxy(name, address, reason):
    made = node(name, addresses={"InternalIP": address})
    made.status.conditions.add(type=SERVICE_PROXY_READY, status="True", reason=reason)
    return made


def test_all_published_ports_keep_the_address_and_none_insists_on_it():
    services = published("['80:80', '53:53/udp', '9000']")
    assert [each.spec.type for each in services] == ["LoadBalancer", "NodePort"]
    assert all(map(keeps_client_address, services))
    assert not any(map(requires_client_address, services))


@pytest.mark.parametrize(
    ("address", "reason", "is_named"),
    [
        ("192.0.2.2", POLICIES_NOT_ENFORCED, True),
        ("127.0.0.2", POLICIES_NOT_ENFORCED, False),
        ("192.0.2.2", "ComponentReports", False),
    ],
)
def test_a_deploy_names_the_nodes_that_hide_outside_clients(address, reason, is_named):
    nodes = [node_with_proxy("n1", "192.0.2.1", "ComponentReports"), node_with_proxy("n2", address, reason)]
    (service,) = published("['80:80']")
    warning = hidden_client_addresses(service, nodes)
    assert ("on n2, so service web sees the node's address" in warning) == is_named == bool(warning)
    assert ("are refused there" in hidden_client_addresses(proxy_service(), nodes)) == is_named
