"""What the tests of the proxy share: a backend in memory, and the Service `web` with a node port."""

from __future__ import annotations

import asyncio
from typing import Any, NoReturn

from h9s._pb import services_pb2
from h9s.proxy.backend import BackendError
from h9s.proxy.service_rules import NO_RULES, Changes, Machine, ServiceKey, ServiceRules


def service(name: str = "web", created: int = 1, **spec: Any) -> services_pb2.Service:
    made = services_pb2.Service(spec=services_pb2.ServiceSpec(**{"cluster_ip": "10.96.0.1", **spec}))
    made.metadata.namespace, made.metadata.name = "default", name
    made.metadata.creation_timestamp.seconds = created
    if not made.spec.ports:
        made.spec.ports.add(port=80, protocol="TCP", node_port=30080)
    return made


def endpoint_slice(*endpoints: services_pb2.Endpoint, of: str = "web", name: str = "1") -> Any:
    made = services_pb2.EndpointSlice(address_type="IPv4", endpoints=endpoints)
    made.metadata.namespace, made.metadata.name = "default", f"{of}-{name}"
    made.metadata.labels["kubernetes.io/service-name"] = of
    made.ports.add(port=8080, protocol="TCP")
    return made


def endpoint(address: str, node: str = "n1", **conditions: bool) -> services_pb2.Endpoint:
    made = services_pb2.Endpoint(addresses=[address], node_name=node)
    made.conditions.CopyFrom(services_pb2.EndpointConditions(**conditions))
    return made


class FakeBackend:
    """Remembers what it was told; may be told to fail."""

    mode = "fake"

    def __init__(self) -> None:
        self.machine = Machine()
        self.rules: dict[ServiceKey, ServiceRules] = {}
        self.applied: list[set[ServiceKey]] = []
        self.failures = 0
        self.gate = asyncio.Event()
        self.gate.set()

    async def apply(self, changes: Changes) -> None:
        await self.gate.wait()
        self.machine = changes.machine or self.machine
        self.rules |= changes.services
        if self.failures:
            self.failures -= 1
            raise BackendError("as ordered")
        self.applied.append(set(changes.services))

    async def run(self) -> NoReturn:
        await asyncio.Event().wait()
        raise AssertionError

    async def close(self) -> None:
        """Nothing to let go of."""

    def endpoints(self, name: str = "web") -> list[str]:
        rules = self.rules.get(("default", name), NO_RULES)
        return [target.address for each in rules.frontends for target in each.internal.endpoints]
