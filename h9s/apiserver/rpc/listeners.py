"""The ports of an apiserver: several gRPC servers behind one address, with the same services.

A `grpc.aio` server accepts one call in each iteration of the event loop. While many clients write at once,
iterations are long, and calls would wait inside gRPC instead of sharing a log entry. The kernel distributes
connections over all sockets of a port (SO_REUSEPORT), so several servers accept several calls in an
iteration.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Sequence
from typing import Any

import grpc
import grpc.aio

from h9s.errors import UsageError
from h9s.raft.transport.connections import split_address

#: Enough that calls do not queue behind one another with a hundred clients; each costs a socket.
_SERVERS = 8
_SHARED = "grpc.so_reuseport"

AddServices = Callable[[Any], None]


class Listeners:
    """The servers of one address. `port` is the real port, even if the address has port 0."""

    def __init__(
        self,
        address: str,
        *,
        field: str,
        credentials: Callable[[], grpc.ServerCredentials],
        options: Sequence[tuple[str, Any]],
        add_services: AddServices,
        servers: int = _SERVERS,
    ) -> None:
        """Open the port for all servers. `field` is the name of the address in the configuration.
        `credentials` creates the credentials of one server.

        Raises UsageError if the address is not available.
        """
        options = [option for option in options if option[0] != _SHARED]
        options.append((_SHARED, int(servers > 1)))
        self._servers = [grpc.aio.server(options=options) for _ in range(servers)]
        host = address.rpartition(":")[0]
        self.port = 0
        try:
            _require_free(address)
            for server in self._servers:
                add_services(_Unregistered(server))
                self.port = server.add_secure_port(
                    f"{host}:{self.port}" if self.port else address, credentials()
                )
        except (OSError, RuntimeError) as error:
            raise UsageError(f"cannot listen on {field} {address}: {error}") from error

    async def start(self) -> None:
        """Accept calls."""
        for server in self._servers:
            await server.start()

    async def stop(self, *, grace: float) -> None:
        """Stop accepting calls, and cancel the others after `grace` seconds."""
        await asyncio.gather(*(server.stop(grace) for server in self._servers))


class _Unregistered:
    """Adds services without registering their methods: a server does extra work for registered methods at
    every call, which takes longer than finding a method by name."""

    def __init__(self, server: grpc.aio.Server) -> None:
        self.add_generic_rpc_handlers = server.add_generic_rpc_handlers

    def add_registered_method_handlers(self, service: str, handlers: object) -> None:
        """Ignore the handlers, because generated code adds generic handlers too."""


def _require_free(address: str) -> None:
    """Raise OSError if the port is in use: with SO_REUSEPORT, binding alone would share it with another
    process."""
    host, port = split_address(address)
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    with socket.socket(family) as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        probe.bind((host, port))
        # With SO_REUSEADDR, `bind` may succeed although the port is taken, so try to listen as well.
        probe.listen(1)
