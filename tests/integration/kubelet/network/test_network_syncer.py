"""What the apiservers say of addresses, told to a node's network."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path

import pytest

from h9s._pb import core_pb2, network_pb2
from h9s.api.nodes.node_addresses import SOURCE_ADDRESSES, WIREGUARD_KEY
from h9s.client import Client
from h9s.client.informer import Informer
from h9s.kubelet.network.cluster_network import ClusterNetworkWatch
from h9s.kubelet.network.network_file import NetworkFile
from h9s.kubelet.network.network_syncer import NetworkSyncer
from h9s.kubelet.network.peer_routes import NodeRange, Peer
from h9s.kubelet.network.tunnel_keys import TunnelKeys, public_key
from tests.builders.nodes import node
from tests.integration.apiserver.serving import serving
from tests.waiting import TIMEOUT_SECONDS, until


class FakeNetwork:
    """Keeps what it is told."""

    #: What its syncer has seen.
    nodes: Informer[core_pb2.Node]

    def __init__(self) -> None:
        self.range: NodeRange | None = None
        self.peers: list[Peer] | None = None
        self.former: list[IPv4Network] = []

    def set_former_ranges(self, networks: Iterable[IPv4Network]) -> None:
        self.former = list(networks)

    def set_range(self, own: NodeRange) -> None:
        self.range = own

    def set_peers(self, peers: list[Peer]) -> None:
        self.peers = peers

    async def work(self) -> None:
        await asyncio.Event().wait()


async def register(client: Client, name: str, address: str) -> core_pb2.Node:
    made = await client.create(node(name, addresses={"InternalIP": address}))
    made.status.CopyFrom(node(name, addresses={"InternalIP": address}).status)
    return await client.update_status(made)


@asynccontextmanager
async def following(
    client: Client, folder: Path, *, away_seconds: float = TIMEOUT_SECONDS
) -> AsyncIterator[FakeNetwork]:
    """The follower of node n1."""
    network = FakeNetwork()
    cluster = ClusterNetworkWatch(client, folder / "cluster-network")
    follower = NetworkSyncer(
        client,
        network,  # type: ignore[arg-type]
        cluster,
        node_name="n1",
        address="192.0.2.1",
        file=NetworkFile(folder / "network.json"),
        away_seconds=away_seconds,
        source_towards=lambda peer: IPv4Address("203.0.113.1" if peer.packed[0] == 203 else "192.0.2.1"),
    )
    network.nodes = follower.nodes
    tasks = [asyncio.create_task(one.run()) for one in (cluster, follower)]
    try:
        yield network
    finally:
        for task in tasks:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                await task


@pytest.fixture
async def client() -> AsyncIterator[Client]:
    async with serving() as apiserver, apiserver.client() as client:
        yield client


async def test_a_nodes_network_is_told_its_range_and_where_the_others_are(
    client: Client, tmp_path: Path
) -> None:
    async with following(client, tmp_path) as network:
        own = await register(client, "n1", "192.0.2.1")
        other = await register(client, "n2", "192.0.2.2")
        await until(lambda: told(network, ["n2"]))
        assert network.range is not None
        assert network.range.pods == IPv4Network(own.spec.pod_cidr)
        assert network.range.address == IPv4Address("192.0.2.1")
        assert network.range.pods.subnet_of(network.range.ranges.pods)
        expected = [Peer("n2", IPv4Address("192.0.2.2"), IPv4Network(other.spec.pod_cidr))]
        assert network.peers == expected
        await client.delete(core_pb2.Node, "n2")
        await until(lambda: told(network, []))


async def told(network: FakeNetwork, names: list[str]) -> bool:
    return (
        network.range is not None
        and network.peers is not None
        and [one.name for one in network.peers] == names
    )


async def test_while_the_apiservers_are_away_the_last_range_counts_and_nobodys_route_is_removed(
    client: Client, tmp_path: Path
) -> None:
    async with following(client, tmp_path) as network:
        await register(client, "n1", "192.0.2.1")
        await until(lambda: told(network, []))
    before = network.range
    # Older versions did not store the other nodes.
    (tmp_path / "network-peers.json").unlink()
    async with serving() as apiserver:
        gone = apiserver.client()
    async with gone as nobody, following(nobody, tmp_path, away_seconds=0.1) as network:

        async def recalled() -> bool:
            return network.range == before

        await until(recalled)
        assert network.peers is None
        assert before is not None
        assert network.former == [before.pods]


async def test_a_node_that_was_never_told_a_range_waits_for_it(client: Client, tmp_path: Path) -> None:
    async with following(client, tmp_path, away_seconds=0.0) as network:
        await register(client, "n2", "192.0.2.2")

        async def knows_others() -> bool:
            return network.peers is not None and [one.name for one in network.peers] == ["n2"]

        await until(knows_others)
        assert network.range is None


async def annotation(client: Client, name: str) -> str:
    return (await client.get(core_pb2.Node, "n1")).metadata.annotations.get(name, "")


async def set_transport(client: Client, transport: str) -> None:
    cluster = await client.get(network_pb2.ClusterNetwork, "cluster")
    cluster.spec.transport = transport
    await client.update(cluster)


async def test_a_node_publishes_its_key_renews_a_removed_one_and_needs_no_apiserver_to_start_with_it(
    client: Client, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", "h9s.kubelet.network")

    async def uses_published(other_than: str = "") -> bool:
        key = await annotation(client, WIREGUARD_KEY)
        own = network.range.private_key if network.range else ""
        # Until the node has seen its first key published, it would publish the same one again.
        is_seen = f"WireGuard key is {key} now" in caplog.text
        return is_seen and bool(own) and other_than != key == public_key(own)

    async with following(client, tmp_path) as network:
        await register(client, "n1", "192.0.2.1")
        await register(client, "n2", "192.0.2.2")
        await set_transport(client, "wireguard")
        await until(uses_published)
        own = await client.get(core_pb2.Node, "n1")
        first = own.metadata.annotations.pop(WIREGUARD_KEY)
        await client.update(own)
        await until(lambda: uses_published(other_than=first))
    async with serving() as apiserver:
        gone = apiserver.client()
    async with gone as nobody, following(nobody, tmp_path, away_seconds=0.0) as alone:
        await until(lambda: told(alone, ["n2"]))
        assert (alone.range, alone.peers) == (network.range, network.peers)

    async def is_withdrawn() -> bool:
        return not await annotation(client, WIREGUARD_KEY)

    async with following(client, tmp_path):
        await set_transport(client, "direct")
        await until(is_withdrawn)


async def test_a_key_that_is_removed_while_the_node_decides_is_not_published_again(
    client: Client, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    is_deciding, may_go_on = threading.Event(), threading.Event()
    follow = TunnelKeys.follow

    def follow_slowly(keys: TunnelKeys, published: str) -> str:
        if published:
            is_deciding.set()
            may_go_on.wait(TIMEOUT_SECONDS)
        return follow(keys, published)

    async def decides() -> bool:
        return is_deciding.is_set()

    async def has_seen_removal() -> bool:
        seen = network.nodes.get("", "n1")
        return seen is not None and WIREGUARD_KEY not in seen.metadata.annotations

    monkeypatch.setattr(TunnelKeys, "follow", follow_slowly)
    async with following(client, tmp_path) as network:
        await register(client, "n1", "192.0.2.1")
        await set_transport(client, "wireguard")
        await until(decides)
        own = await client.get(core_pb2.Node, "n1")
        first = own.metadata.annotations.pop(WIREGUARD_KEY)
        await client.update(own)
        await until(has_seen_removal)
        may_go_on.set()
        assert await until(lambda: annotation(client, WIREGUARD_KEY)) != first


async def test_a_node_says_from_which_other_addresses_it_sends(client: Client, tmp_path: Path) -> None:
    async def is_published() -> bool:
        return await annotation(client, SOURCE_ADDRESSES) == "203.0.113.1"

    async with following(client, tmp_path):
        for name, address in (("n1", "192.0.2.1"), ("n2", "192.0.2.2"), ("n3", "203.0.113.3")):
            await register(client, name, address)
        await until(is_published)
