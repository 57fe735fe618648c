"""Calls for another user, on the channels of a client."""

from __future__ import annotations

from collections.abc import AsyncGenerator
from contextlib import aclosing
from typing import cast

from h9s._pb import api_pb2
from h9s._pb.access_pb2 import Delegation, TokenKeysRequest
from h9s.client.connection.grpc_transport import GrpcTransport, Metadata
from h9s.client.connection.transport import (
    DELEGATION_KEY,
    TOKEN_KEYS,
    USER_NAME_KEY,
    USER_ROLE_KEY,
    Duplex,
    Method,
    Q,
    R,
)
from h9s.errors import UnsupportedError

_CHECK_SECONDS = 5.0
#: An apiserver that ignores the Delegation refuses this user, instead of using the client's own rights.
_REFUSED_BY_OLD_SERVERS = ((USER_NAME_KEY, b"delegated"), (USER_ROLE_KEY, b"h9s:user"))


class DelegatingTransport:
    """A transport that sends a Delegation with every call."""

    def __init__(self, shared: GrpcTransport, delegation: Delegation) -> None:
        self._shared = shared
        self._delegation = delegation
        #: The servers that are known to understand a Delegation.
        self._checked: set[str] = set()

    async def unary(self, server: str, method: Method[Q, R], request: Q, *, timeout: float) -> R:
        """Make a unary call. The Commits of one user share a stream, whichever REST requests they are for."""
        await self._require_support(server, timeout)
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
        responses = self._shared.stream(server, method, request, metadata=metadata_of(self._delegation))
        return self._once_supported(server, responses) if self._needs_check(server) else responses

    def duplex(self, server: str, method: Method[Q, R]) -> Duplex[Q, R]:
        return self._shared.duplex(server, method, metadata=metadata_of(self._delegation))

    async def close(self) -> None:
        """Do nothing, because the channels belong to the other transport."""

    def _needs_check(self, server: str) -> bool:
        """Return whether the server must first show that it understands delegations.

        Apiservers that are older than gateways ignore all metadata. They refuse gateways, but would serve an
        admin who impersonates as the admin. A duplex call follows a unary one to its server.
        """
        return not (self._delegation.name or self._delegation.token) and server not in self._checked

    async def _require_support(self, server: str, timeout: float) -> None:
        if self._needs_check(server):
            try:
                await self._shared.unary(server, TOKEN_KEYS, TokenKeysRequest(), timeout=timeout)
            except UnsupportedError as error:
                raise UnsupportedError(f"{server} is too old for impersonation: upgrade it") from error
            self._checked.add(server)

    async def _once_supported(
        self, server: str, responses: AsyncGenerator[R, None]
    ) -> AsyncGenerator[R, None]:
        async with aclosing(responses):
            await self._require_support(server, _CHECK_SECONDS)
            async for response in responses:
                yield response


def metadata_of(delegation: Delegation) -> Metadata:
    """Return the delegation as a call's metadata, for apiservers of this version and of the previous one."""
    if delegation.token or delegation.HasField("impersonate") or not delegation.name:
        named: Metadata = _REFUSED_BY_OLD_SERVERS
    else:
        named = ((USER_NAME_KEY, delegation.name.encode()), (USER_ROLE_KEY, delegation.role.encode()))
    return (*named, (DELEGATION_KEY, delegation.SerializeToString()))
