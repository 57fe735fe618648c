"""Makes calls on behalf of another user, over the channels that a client already has."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from typing import cast

from h9s._pb import api_pb2
from h9s._pb.access_pb2 import Delegation
from h9s.client.connection.grpc_transport import GrpcTransport, Metadata
from h9s.client.connection.transport import (
    DELEGATION_KEY,
    Duplex,
    Method,
    Q,
    R,
)


class DelegatingTransport:
    """A transport that sends a Delegation with every call."""

    def __init__(self, shared: GrpcTransport, delegation: Delegation) -> None:
        self._shared = shared
        self._delegation = delegation

    async def unary(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        """Make a unary call. The Commits of one user share a stream, whichever REST requests they are for."""
        if isinstance(request, api_pb2.CommitRequest):
            user = Delegation()
            user.CopyFrom(self._delegation)
            user.ClearField("request")
            commits = self._shared.commit_stream(server, metadata_of(user))
            if commits.accepts(request):
                info = self._delegation.request if self._delegation.HasField("request") else None
                return cast(R, await commits.send(request, timeout=timeout, info=info))
        metadata = metadata_of(self._delegation)
        return await self._shared.call(server, method, request, timeout=timeout, metadata=metadata)

    def stream(self, server: str, method: Method[Q, R], request: Q) -> AsyncGenerator[R, None]:
        return self._shared.stream(server, method, request, metadata=metadata_of(self._delegation))

    def duplex(self, server: str, method: Method[Q, R]) -> Duplex[Q, R]:
        return self._shared.duplex(server, method, metadata=metadata_of(self._delegation))

    async def close(self) -> None:
        """Do nothing, because the channels belong to the other transport."""


def metadata_of(delegation: Delegation) -> Metadata:
    """Return the delegation as a call's metadata."""
    return ((DELEGATION_KEY, delegation.SerializeToString()),)
