"""Asks the cluster for ports 80 and 443 when the Ingress is turned on, and gives them up when it is off."""

from __future__ import annotations

import asyncio
import logging

from h9s._pb.core_pb2 import Node
from h9s._pb.network_pb2 import ClusterNetwork
from h9s._pb.services_pb2 import Service
from h9s.api.ingress.ingress_ports import (
    FREE_THE_PORTS,
    NO_PORTS,
    PORTS_ANNOTATION,
    WEB_PORTS,
    has_given_up_ports,
    taken_by_proxy,
)
from h9s.api.network import cluster_network
from h9s.client.client import Client
from h9s.diagnosis.verdict import Verdict, fault
from h9s.errors import H9sError
from h9s.machine_parts.layout import INGRESS, Layout

logger = logging.getLogger(__name__)

_RETRY_SECONDS = 2.0


async def proxy_findings(client: Client, layout: Layout) -> list[Verdict]:
    """Return a fault if a stack's own proxy had the ports before this machine's Ingress. Raises H9sError."""
    # This is imported here, so that a machine that never had the Ingress saves the memory.
    from h9s.ingress.haproxy import has_configuration

    # An Ingress that has a configuration has served before, so it had the ports first.
    if has_configuration(layout.data(INGRESS)):
        return []
    network, _ = await client.look_up(ClusterNetwork, cluster_network.NAME)
    taken = taken_by_proxy(WEB_PORTS, (await client.list(Service)).items, network)
    return [fault(taken, FREE_THE_PORTS)] if taken else []


async def give_up_ports(client: Client, node_name: str, layout: Layout) -> None:
    """Tell the cluster that this machine has given up the ports of the Ingress, as soon as its HAProxy has
    ended. This is for a machine without the Ingress, and does nothing if it never had one."""
    data_dir = layout.data(INGRESS)
    if not data_dir.exists():
        return
    from h9s.ingress.haproxy import forget_configuration, running_haproxies

    while True:
        try:
            if not running_haproxies(data_dir):
                forget_configuration(data_dir)
                node, _ = await client.look_up(Node, node_name)
                if node is not None and not has_given_up_ports(node):
                    node.metadata.annotations[PORTS_ANNOTATION] = NO_PORTS
                    await client.update(node)
                return
        except (H9sError, OSError) as error:
            logger.info("cannot give up the ports of the Ingress yet: %s", error)
        await asyncio.sleep(_RETRY_SECONDS)
