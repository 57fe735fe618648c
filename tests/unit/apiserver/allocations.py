"""What the tests of allocated addresses and ports share: random steps, and the invariant that they keep."""

from dataclasses import dataclass
from typing import Any

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.kinds import kind_of
from h9s.api.objects import decode
from h9s.apiserver.allocations import required_allocations
from h9s.apiserver.auth.user_info import SYSTEM
from h9s.client.operations import create, delete, update
from h9s.errors import AlreadyExistsError, ConflictError, InvalidError, NotFoundError
from h9s.store.protocol import View
from tests.builders.metadata import meta
from tests.builders.nodes import node
from tests.builders.services import cluster_network
from tests.unit.apiserver.support import CommitPath

REFUSED = (AlreadyExistsError, ConflictError, InvalidError, NotFoundError)


def world_with(*namespaces: str, **fields: Any) -> CommitPath:
    world = CommitPath(*namespaces)
    world.commit(create(cluster_network(**fields)), caller=SYSTEM)
    return world


POOL = {"load_balancer_addresses": ["192.0.2.0/31", "192.0.2.8-192.0.2.8"]}


@dataclass(frozen=True)
class Step:
    """One operation on one of a few objects; the numbers are too few for all."""

    verb: str
    name: str
    type: str
    ports: tuple[int, ...]
    address: str
    local: bool

    def operation(self) -> Any:
        target = self.target()
        if self.verb == "delete":
            return delete(target)
        return create(target) if self.verb == "create" else update(target)

    def target(self) -> Any:
        if self.name.startswith("n"):
            return node(self.name)
        service = services_pb2.Service(metadata=meta(self.name, "default"))
        spec = service.spec
        spec.type, spec.cluster_ip = self.type, self.address
        for number in self.ports:
            exposed = self.type in ("NodePort", "LoadBalancer")
            given = 30000 + number if exposed and number % 2 else 0
            spec.ports.add(name=f"p{number}", port=number, node_port=given)
        if self.type == "LoadBalancer" and self.local:
            spec.external_traffic_policy = "Local"
        if self.type == "ExternalName":
            spec.external_name, spec.cluster_ip = "example.com", ""
        return service


def stored(view: View, cls: type) -> list[Any]:
    kind = kind_of(cls)
    return [decode(kind, found.value, 0) for found in view.scan(kind.key_prefix)]


def assert_true_to_what_there_is(view: View) -> None:
    """Assert that every address and port of an object is allocated to it, and that nothing else is
    allocated."""
    owned: dict[str, str] = {}
    for message in (*stored(view, services_pb2.Service), *stored(view, core_pb2.Node)):
        for name in required_allocations(message):
            assert name not in owned, f"{name} is given twice"
            owned[name] = message.metadata.uid
        if isinstance(message, services_pb2.Service) and message.spec.type != "ExternalName":
            assert message.spec.cluster_ip
    given = {each.metadata.name: each.spec.owner.uid for each in stored(view, network_pb2.Allocation)}
    assert given == owned
