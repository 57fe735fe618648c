"""Reads that return objects as their stored bytes, for clients that need not decode each of them."""

from __future__ import annotations

from collections.abc import AsyncGenerator

from h9s._pb import api_pb2
from h9s.client.connection import transport as methods
from h9s.client.connection.calls import Calls, watch


class StoredObjects:
    """The reads of undecoded objects.

    Retries and errors are those of `Client.get`, `Client.list` and `Client.watch`.
    """

    def __init__(self, calls: Calls) -> None:
        self._calls = calls

    async def get(self, request: api_pb2.GetRequest) -> api_pb2.GetResponse:
        """Read one object."""
        return await self._calls.call_any(methods.GET, request)

    async def page(self, request: api_pb2.ListRequest) -> api_pb2.ListResponse:
        """Read one page of a list."""
        return await self._calls.call_any(methods.LIST, request)

    def watch(self, request: api_pb2.WatchRequest) -> AsyncGenerator[api_pb2.WatchResponse, None]:
        """Yield the changes after `request.after_revision`.

        The first response comes as soon as a replica has accepted the watch.
        """
        return watch(self._calls, request, confirm=True)
