"""Machines that hold virtual addresses, on virtual time: their network, and their links to the apiservers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Collection, Iterable
from ipaddress import IPv4Address, IPv4Interface
from itertools import count
from typing import Any

from h9s._pb import core_pb2, meta_pb2, network_pb2, services_pb2
from h9s.client import EventRecorder
from h9s.errors import TimeoutExpiredError
from h9s.testing.fake_api import FakeApi
from h9s.virtual_ip.address_command import AddressCommand, Failure, Runner
from h9s.virtual_ip.virtual_addresses import VirtualAddresses
from tests.builders.nodes import node
from tests.unit.client.virtual import new_client

VIP = "192.168.1.240"
_seeds = count()


def now() -> float:
    return asyncio.get_running_loop().time()


class Network:
    """Which interface has which address until when. The kernel removes addresses as late as it ever does."""

    def __init__(self) -> None:
        self.until: dict[tuple[str, IPv4Address], float] = {}
        #: Addresses of machines outside the cluster.
        self.foreign: dict[IPv4Address, str] = {}
        #: Addresses that were in two places.
        self.conflicts: list[str] = []
        #: When an address moved, and to whom.
        self.moves: list[tuple[float, str, str]] = []

    def holders(self, address: str) -> list[str]:
        return [name for (name, one), until in self.until.items() if str(one) == address and until > now()]

    def hold(self, name: str, address: IPv4Address, seconds: int) -> None:
        if others := set(self.holders(str(address))) - {name}:
            self.conflicts.append(f"{now()}: {name} gets {address}, which {others} still has")
        if (name, address) not in self.until:
            self.moves.append((now(), str(address), name))
        self.until[name, address] = now() + seconds + 1.05


class FakeInterface:
    def __init__(self, network: Network, name: str) -> None:
        self.network = network
        self.name = name
        self.is_up = True
        self.announced: list[float] = []

    def is_connected(self) -> bool:
        return self.is_up

    def own_address(self) -> IPv4Interface:
        return IPv4Interface("192.168.1.1/24")

    def hold(self, addresses: Collection[IPv4Address], *, seconds: int) -> None:
        for address in addresses:
            self.network.hold(self.name, address, seconds)

    def drop(self, addresses: Iterable[IPv4Address]) -> None:
        for address in addresses:
            self.network.until.pop((self.name, address), None)

    def announce(self, addresses: Iterable[IPv4Address]) -> None:
        assert list(addresses)
        self.announced.append(now())

    async def find_users(self, addresses: Collection[IPv4Address]) -> dict[IPv4Address, str]:
        await asyncio.sleep(0.3)
        return {
            address: self.network.foreign[address] for address in addresses if address in self.network.foreign
        }


class Link(FakeApi):
    """A machine's way to the apiservers, which can be cut silently."""

    def __init__(self, api: FakeApi) -> None:
        super().__init__(api.servers)
        self.api = api
        self.is_cut = False
        #: The apiserver that does not answer in time.
        self.slow_server = ""

    async def unary(self, server: str, method: Any, request: Any, *, timeout: float) -> Any:
        if not self.is_cut and server != self.slow_server:
            answer = await self.api.unary(server, method, request, timeout=timeout)
            if not self.is_cut:
                return answer
        await asyncio.sleep(timeout)
        raise TimeoutExpiredError("cut off")

    async def stream(self, server: str, method: Any, request: Any) -> AsyncGenerator[Any, None]:
        async for response in self.api.stream(server, method, request):
            while self.is_cut:
                await asyncio.sleep(0.1)
            yield response


class Machine:
    """`server`: its own apiserver; "": it is a worker. `command` stands in for its address command."""

    def __init__(
        self, api: FakeApi, network: Network, name: str, *, server: str = "", command: Runner | None = None
    ) -> None:
        self.name = name
        self.link = Link(api)
        self.network = network
        self.interface = FakeInterface(network, name)
        # Each process chooses request ids of its own.
        client = new_client(self.link, seed=next(_seeds))
        self.recorder = EventRecorder(client, "test")
        self.prefers_others = False
        self.failures: list[Failure] = []
        address_command = None
        if command is not None:
            address_command = AddressCommand(
                name, node_name=name, recorder=self.recorder, report=self._note_failures, run=command
            )
        self.addresses = VirtualAddresses(
            client,
            node_name=name,
            interface=self.interface,
            recorder=self.recorder,
            clock=client.clock,
            vip=VIP if server else "",
            api_server=server,
            why_prefer_others=lambda: "its gateway is not ready" if self.prefers_others else "",
            command=address_command,
        )
        self.task = asyncio.create_task(self.addresses.run())

    def _note_failures(self, failures: list[Failure]) -> None:
        self.failures = failures

    async def stop(self) -> None:
        self.task.cancel()
        await asyncio.wait([self.task])

    async def kill(self) -> None:
        """End the process at once. The kernel keeps its addresses until their lifetimes end."""
        self.link.is_cut = True
        self.interface.drop = lambda addresses: None  # type: ignore[method-assign]
        self.addresses._leases.stop = lambda *, wall: []  # type: ignore[method-assign]
        await self.stop()

    async def lose_power(self) -> None:
        await self.kill()
        for address in [address for name, address in self.network.until if name == self.name]:
            del self.network.until[self.name, address]


def servers(api: FakeApi, network: Network) -> list[Machine]:
    return [Machine(api, network, f"m{n}", server=server) for n, server in enumerate(api.servers)]


def proxy_node(name: str, *, ready: bool = True) -> core_pb2.Node:
    """Return a node whose proxy is as ready as the node itself."""
    address = f"192.168.1.{int(name[1:]) + 1}"
    return node(
        name,
        ready=str(ready),
        conditions={"ServiceProxyReady": str(ready)},
        addresses={"InternalIP": address},
    )


def pools(*ranges: str) -> network_pb2.ClusterNetwork:
    made = network_pb2.ClusterNetwork(metadata=meta_pb2.ObjectMeta(name="cluster"))
    made.spec.pod_cidr, made.spec.service_cidr, made.spec.node_prefix_length = (
        "10.0.0.0/16",
        "10.1.0.0/16",
        24,
    )
    made.spec.node_port_range, made.spec.dns_address = "30000-32767", "10.1.0.10"
    made.spec.load_balancer_addresses.extend(ranges)
    return made


def service(name: str, address: str, *, policy: str = "Cluster") -> services_pb2.Service:
    made = services_pb2.Service(metadata=meta_pb2.ObjectMeta(name=name, namespace="default"))
    made.spec.type, made.spec.load_balancer_ip, made.spec.external_traffic_policy = (
        "LoadBalancer",
        address,
        policy,
    )
    return made


def endpoint(name: str, node_name: str) -> services_pb2.EndpointSlice:
    made = services_pb2.EndpointSlice(metadata=meta_pb2.ObjectMeta(name=f"{name}-1", namespace="default"))
    made.metadata.labels["kubernetes.io/service-name"] = name
    made.endpoints.add(addresses=["10.0.0.9"], node_name=node_name)
    return made
