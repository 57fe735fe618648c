"""Calls from one howbelet to another, with the node's own certificate.

They go to the port on which apiservers reach a howbelet. There, `calls.calling_node` tells who calls.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import grpc.aio

from h9s._pb import core_pb2
from h9s.api.nodes.node_addresses import address_of
from h9s.client.connection.grpc_errors import howbelet_error
from h9s.client.connection.grpc_transport import BULK_OPTIONS, open_channel
from h9s.config import ClientConfig
from h9s.server_names import HOWBELET_NAME


@asynccontextmanager
async def peer_channel(node: core_pb2.Node, config: ClientConfig) -> AsyncIterator[grpc.aio.Channel]:
    """Yield a channel to the howbelet of `node`, for one transfer. `config` is the client's current
    configuration.

    A call that fails in the block raises the peer's own H9sError, or UnavailableError if the peer cannot be
    reached or is lost. Calls that still run at the end of the block are cancelled.
    """
    address = address_of(node)
    async with open_channel(
        address, config, target_name=HOWBELET_NAME, changed_options=BULK_OPTIONS
    ) as channel:
        try:
            yield channel
        except grpc.aio.AioRpcError as error:
            raise howbelet_error(error, node, address) from error
