"""Follows what a firewall has to know of the cluster: above all, who is a member."""

from __future__ import annotations

import asyncio
import logging
from typing import Any, NoReturn

from h9s._pb import core_pb2, network_pb2, services_pb2
from h9s.api.network import cluster_network
from h9s.client.client import Client
from h9s.client.informer import Informer
from h9s.errors import H9sError
from h9s.machine.firewall.needs import ClusterFacts

logger = logging.getLogger(__name__)

#: Replicas cannot be watched, so they are polled at this interval. A new one waits this long at most until
#: the firewall lets it in.
_REPLICAS_SECONDS = 3.0


class ClusterWatch:
    """Keeps the `ClusterFacts` current while it runs."""

    def __init__(self, client: Client, *, node_name: str, own_server: str = "") -> None:
        """Prepare the informers. `own_server` is the address of this machine's apiserver, if it has one."""
        self._own_server = own_server
        self._client = client
        self._node_name = node_name
        self._networks = Informer(client, network_pb2.ClusterNetwork)
        self._nodes = Informer(client, core_pb2.Node)
        self._services = Informer(client, services_pb2.Service)
        self._pods = Informer(client, core_pb2.Pod, field_selector=f"spec.nodeName={node_name}")
        self._informers: list[Informer[Any]] = [self._networks, self._nodes, self._services, self._pods]
        #: The hosts of the other servers, as the cluster has stored them.
        self._servers: list[str] = []
        #: The new hosts that other servers have announced to this machine's apiserver.
        self._announced: list[str] = []
        self._knows_servers = asyncio.Event()

    def facts(self) -> ClusterFacts:
        """Return what is known now."""
        network = self._networks.get("", cluster_network.NAME)
        return ClusterFacts(
            network=network.spec if network is not None else None,
            nodes=self._nodes.items(),
            servers=[*self._servers, *self._announced],
            pods=self._pods.items(),
            # A Service without such a port has 0 there.
            health_check_ports={each.spec.health_check_node_port for each in self._services.items()} - {0},
            is_complete=self._knows_servers.is_set() and all(each.has_synced for each in self._informers),
        )

    async def wait_until_complete(self) -> None:
        """Wait until the cluster has answered every question."""
        for answered in (self._knows_servers, *(each.synced for each in self._informers)):
            await answered.wait()

    async def run(self) -> NoReturn:
        """Run until cancelled. Raises a group of the errors that a retry cannot mend."""
        async with asyncio.TaskGroup() as group:
            for informer in self._informers:
                group.create_task(informer.run())
            group.create_task(self._follow_servers())
            if self._own_server:
                group.create_task(self._follow_announcements())
        raise AssertionError("these tasks do not end")

    async def _follow_servers(self) -> NoReturn:
        """Keep asking the replicas for the servers' addresses, because a server without pods has no Node.
        Replicas answer this even without a majority. That matters, since a firewall may be why they have
        none."""
        while True:
            try:
                replicas = (await self._client.cluster_status()).replicas
            except H9sError as error:
                logger.debug("cannot ask for the servers: %s", error.message)
            else:
                # A replica that joins has no list yet.
                if replicas:
                    others = [each.peer_address for each in replicas if each.id != self._node_name]
                    self._servers = _hosts(others)
                    self._knows_servers.set()
            await asyncio.sleep(_REPLICAS_SECONDS)

    async def _follow_announcements(self) -> NoReturn:
        """Keep asking this machine's apiserver for the new addresses that others have announced. A server
        with a new address has to be let in before a majority can store that address."""
        while True:
            try:
                status = await self._client.cluster_status(self._own_server)
            except H9sError as error:
                logger.debug("cannot ask this machine's apiserver: %s", error.message)
            else:
                others = [each for each in status.replicas if each.id != status.replica_id]
                self._announced = _hosts([each.announced_address for each in others])
            await asyncio.sleep(_REPLICAS_SECONDS)


def _hosts(addresses: list[str]) -> list[str]:
    return [address.rpartition(":")[0].strip("[]") for address in addresses if address]
