"""Calls of the Pods service as the handlers need them."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable
from typing import Any

from h9s._pb import api_pb2
from h9s.client.client import Client
from h9s.client.connection.transport import Duplex
from h9s.client.http.streams import PodConnection

_MAX_PORT = 65535


def parse_port(text: str) -> int | None:
    """Return the number of the port in `text`, or None if it is no such number."""
    is_number = text.isascii() and text.isdecimal() and len(text) <= len(str(_MAX_PORT))
    return int(text) if is_number and 1 <= int(text) <= _MAX_PORT else None


async def check(dry_run: Awaitable[Duplex[Any, Any]]) -> None:
    """Run the dry run of a call, and raise the apiserver's error if it refuses the call.

    Handlers do this before they upgrade the connection, while the error can still become an HTTP status.
    """
    call = await dry_run
    try:
        await call.read()
    finally:
        call.cancel()


@contextlib.asynccontextmanager
async def connect(client: Client, namespace: str, pod: str, port: int) -> AsyncIterator[PodConnection]:
    """Yield a connection that the pod has accepted. It is reset unless it has closed when the block ends."""
    call = await client.port_forward(
        api_pb2.PortForwardRequest.Start(namespace=namespace, pod=pod, port=port)
    )
    with contextlib.closing(await PodConnection.accepted(call)) as connection:
        yield connection
