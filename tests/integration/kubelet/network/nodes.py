"""A node's network in one of the tests' machines."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from typing import Any

from h9s.clock import SystemClock
from h9s.kubelet.network.nftables_rules import HostPort
from h9s.kubelet.network.peer_routes import ClusterRanges, NodeRange, Peer
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.network.tunnel_keys import new_key, public_key
from tests.integration.kubelet.network.hosts import Host, Sandbox

RANGES = ClusterRanges(IPv4Network("10.244.0.0/16"), IPv4Network("10.96.0.0/16"), 4711)
CLUSTER = "test"


class Node:
    """One howbelet's network. `number`: of its range."""

    def __init__(
        self, host: Host, number: int, *, address: str = "192.0.2.1", transport: str = "direct"
    ) -> None:
        self.host = host
        self.name = f"n{number}"
        self.transport = transport
        self.private_key = new_key()
        self.address = IPv4Address(address)
        self.pods = IPv4Network(f"10.244.{number}.0/24")
        self.network = PodNetwork(cluster=CLUSTER, node=self.name, clock=SystemClock(), namespace=host.path)
        self._work: asyncio.Task[None] | None = None

    @property
    def peer(self) -> Peer:
        key = public_key(self.private_key) if self.transport == "wireguard" else ""
        return Peer(self.name, self.address, self.pods, key=key)

    def configure(self, *peers: Peer, **settings: Any) -> None:
        """`settings`: further fields of its NodeRange."""
        own = NodeRange(self.pods, RANGES, self.address, self.transport, private_key=self.private_key)
        self.network.set_range(replace(own, **settings))
        self.network.set_peers(peers)

    def begin(self, *peers: Peer) -> Node:
        self.configure(*peers)
        self._work = asyncio.create_task(self.network.work())
        return self

    async def start(self, *peers: Peer) -> Node:
        self.begin(*peers)
        await self.network.wait_until_ready(60)
        assert self.network.problem == ""
        return self

    async def connect(self, *ports: tuple[str, str, int]) -> tuple[Sandbox, str]:
        """A sandbox that echoes, and its address. Of each of its ports of the machine: the machine's address,
        the protocol and the number."""
        address = await self.network.reserve_address()
        sandbox = self.host.sandbox()
        led = tuple(
            HostPort(IPv4Address(host or 0), protocol, number, address.ip, 7777)
            for host, protocol, number in ports
        )
        await self.network.connect(sandbox.id, sandbox.process_id, address, led)
        return sandbox.serve(), str(address.ip)

    async def stop(self) -> None:
        if self._work is not None:
            self._work.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await self._work
            self._work = None
            await self.network.close()

    async def clean_up(self) -> bool:
        await self.stop()
        network = PodNetwork(cluster=CLUSTER, node=self.name, clock=SystemClock(), namespace=self.host.path)
        try:
            return await network.clear([self.pods], pods=RANGES.pods)
        finally:
            await network.close()


async def both(first: Node, second: Node) -> None:
    await asyncio.gather(first.start(second.peer), second.start(first.peer))
