"""Configures the node's pod network from the API: this node's own pod range, and the routes to other nodes.

The ranges and the other nodes are stored in files: a howbelet that starts while the apiservers are
unavailable connects pods as before, and `--cleanup` knows what to remove. What the other nodes need to know
of this one goes into the annotations of its Node.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import NoReturn

from h9s._pb import core_pb2, network_pb2
from h9s.api.network import cluster_network
from h9s.api.network.cluster_network import DIRECT, WIREGUARD
from h9s.api.nodes.node_addresses import SOURCE_ADDRESSES, WIREGUARD_KEY
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.clock import SystemClock
from h9s.concurrency.time_limit import is_set_within
from h9s.errors import ConflictError, H9sError, NotFoundError
from h9s.kubelet.network import addresses
from h9s.kubelet.network.cluster_network import ClusterNetworkWatch
from h9s.kubelet.network.network_file import NETWORK_FILE, NetworkFile
from h9s.kubelet.network.peer_routes import (
    OVERLAY_PORT,
    ClusterRanges,
    NodeRange,
    Peer,
    ipv4,
    peers_of,
    range_of,
)
from h9s.kubelet.network.pod_network import PodNetwork
from h9s.kubelet.network.tunnel_keys import TunnelKeys
from h9s.network.source_address import source_towards

logger = logging.getLogger(__name__)

#: Many nodes often change together, so changes within this time are applied in one batch.
_BATCH_SECONDS = 0.02
#: How often to update without an event, because keys age and the machine's addresses may change.
_LOOK_SECONDS = 60.0
_RETRY_SECONDS = 2.0


def _source_or_none(address: IPv4Address) -> IPv4Address | None:
    try:
        return IPv4Address(source_towards(str(address), OVERLAY_PORT))
    except OSError:
        return None


class NetworkSyncer:
    """Configures the pod network of one node."""

    def __init__(
        self,
        client: Client,
        network: PodNetwork,
        cluster: ClusterNetworkWatch,
        *,
        node_name: str,
        address: str,
        file: NetworkFile,
        away_seconds: float,
        source_towards: Callable[[IPv4Address], IPv4Address | None] = _source_or_none,
    ) -> None:
        """Create the syncer. `away_seconds` is how long to wait for the apiservers before using the file."""
        self._client = client
        self._network = network
        self._cluster = cluster
        self._node_name = node_name
        self._address = ipv4(address)
        self._file = file
        self._keys = TunnelKeys(file.keys, clock=client.clock)
        self._away_seconds = away_seconds
        self._source_towards = source_towards
        self.nodes = Informer(client, core_pb2.Node)
        self._changed = asyncio.Event()
        self._applied: tuple[IPv4Network, ClusterRanges] | None = None
        self._peers: list[Peer] | None = None
        #: This Node with the annotations that are still to be written, or None. It has the resource version
        #: for which they were chosen, so that writing it cannot undo a later change, such as the removal of a
        #: key.
        self._unpublished: core_pb2.Node | None = None
        self._must_publish = asyncio.Event()

    async def run(self) -> NoReturn:
        """Run until cancelled."""
        if (known := self._file.load()) is not None:
            self._network.set_former_ranges(known.own)
        async with asyncio.TaskGroup() as group:
            self.nodes.add_handler(lambda _old, _new: self._changed.set())
            self._cluster.add_handler(lambda _spec: self._changed.set())
            group.create_task(self.nodes.run())
            group.create_task(self._network.work(), name="pods' network")
            group.create_task(self._use_files_if_unavailable())
            group.create_task(self._await_sync())
            group.create_task(self._apply_changes())
            group.create_task(self._publish())
        raise AssertionError("these tasks do not end")

    async def _apply_changes(self) -> NoReturn:
        while True:
            await is_set_within(self._changed, _LOOK_SECONDS)
            await asyncio.sleep(_BATCH_SECONDS)
            self._changed.clear()
            if self.nodes.synced.is_set():
                await self._update()

    async def _update(self) -> None:
        node, spec = self.nodes.get("", self._node_name), self._cluster.spec
        pods = range_of(node) if node is not None else None
        peers = peers_of(self.nodes.items(), own_name=self._node_name)
        if peers != self._peers:
            self._peers = peers
            self._network.set_peers(peers)
            await asyncio.to_thread(self._file.save_peers, peers)
        if node is None or pods is None or spec is None:
            return
        current_ranges = (pods, ranges_of(spec))
        if current_ranges != self._applied:
            try:
                self._file.save(*current_ranges)
            except OSError as error:
                # A full disk must not prevent pods from being connected.
                logger.warning("cannot save this node's pod range: %s", error)
            self._applied = current_ranges
        # The public WireGuard key that the Node should show. `follow` renews it when that is due.
        key = ""
        if spec.transport == WIREGUARD:
            key = await asyncio.to_thread(self._keys.follow, node.metadata.annotations.get(WIREGUARD_KEY, ""))
        self._set_range(*current_ranges, port=node.status.daemon_endpoints.kubelet_endpoint.port)
        sources = self._sources(peers) if spec.transport in ("", DIRECT) else ""
        wanted = _annotated(node, {WIREGUARD_KEY: key, SOURCE_ADDRESSES: sources})
        self._unpublished = wanted if wanted != node else None
        self._must_publish.set()

    def _sources(self, peers: Iterable[Peer]) -> str:
        """Return the other addresses from which this machine sends to its peers, separated by commas. On a
        machine with several addresses, the kernel may choose others than the node's own."""
        found = {self._source_towards(peer.address) for peer in peers} - {self._address}
        return ",".join(sorted(str(one) for one in found if one is not None and not one.is_loopback))

    def _set_range(self, pods: IPv4Network, ranges: ClusterRanges, *, port: int = 0) -> None:
        spec = self._cluster.spec or network_pb2.ClusterNetworkSpec(transport=DIRECT)
        trusted = cluster_network.trusted_networks(spec)
        own = NodeRange(pods, ranges, self._address, spec.transport or DIRECT, trusted)
        if own.transport == WIREGUARD:
            own = replace(own, private_key=self._keys.private_key(), port=port)
        self._network.set_range(own)

    async def _publish(self) -> NoReturn:
        while True:
            await self._must_publish.wait()
            self._must_publish.clear()
            try:
                if self._unpublished is not None:
                    await self._client.update(self._unpublished)
            except (ConflictError, NotFoundError):
                # The informer brings that change, and with it the next attempt.
                continue
            except H9sError as error:
                logger.warning("cannot tell the other nodes how to reach this one: %s", error.message)
                await asyncio.sleep(_RETRY_SECONDS)
                self._must_publish.set()

    async def _await_sync(self) -> None:
        await self.nodes.synced.wait()
        self._changed.set()

    async def _use_files_if_unavailable(self) -> None:
        await asyncio.sleep(self._away_seconds)
        if self.nodes.synced.is_set() or (known := self._file.load()) is None:
            return
        # `known.own` has the pod ranges that this node has had, with the current one last.
        logger.warning(
            "the apiservers are unavailable: using the pod range %s of the last run", known.own[-1]
        )
        if (peers := self._file.load_peers()) is not None:
            self._network.set_peers(peers)
        self._set_range(known.own[-1], known.ranges)


def _annotated(node: core_pb2.Node, annotations: Mapping[str, str]) -> core_pb2.Node:
    """Return a copy with these annotations, and without those whose value is empty."""
    copy = core_pb2.Node()
    copy.CopyFrom(node)
    for name, value in annotations.items():
        if value:
            copy.metadata.annotations[name] = value
        else:
            copy.metadata.annotations.pop(name, None)
    return copy


def ranges_of(spec: network_pb2.ClusterNetworkSpec) -> ClusterRanges:
    """Return the cluster's ranges, as a node's network needs them."""
    ranges = cluster_network.ranges_of(network_pb2.ClusterNetwork(spec=spec))
    return ClusterRanges(ranges.pods, ranges.services, addresses.overlay_number(ranges.pods))


async def clean_up(data_dir: Path, *, cluster: str, node: str, namespace: Path | None = None) -> None:
    """Remove everything that a howbelet has changed in the host's network, before the node is removed from
    its cluster. Pods that still run are disconnected until the howbelet is started again. Raises
    LinkError, NftablesError, ForwardingError."""
    file = NetworkFile(data_dir / NETWORK_FILE)
    known = file.load()
    if known is None:
        logger.info("there is nothing to clean up in this machine's network")
        return
    network = PodNetwork(cluster=cluster, node=node, clock=SystemClock(), namespace=namespace)
    try:
        is_last = await network.clear(known.own, pods=known.ranges.pods)
    finally:
        await network.close()
    file.delete()
    logger.info("the machine's network is %s", "as it was" if is_last else "that of other howbelets now")
