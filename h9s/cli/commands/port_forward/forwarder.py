"""Forwards connections from local ports to a pod, each over its own gRPC call.

If one connection fails, the others go on.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import os
import socket
import struct
import sys
from collections.abc import AsyncIterator, Callable, Sequence
from typing import TYPE_CHECKING, NamedTuple

import click

from h9s._pb import api_pb2, core_pb2, services_pb2
from h9s.cli.resources.services import port_number
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import CommandError, H9sError, UnavailableError, UsageError
from h9s.syntax.addresses import format_address

if TYPE_CHECKING:
    from h9s.client.client import Client
    from h9s.client.connection.transport import Duplex

    Call = Duplex[api_pb2.PortForwardRequest, api_pb2.PortForwardResponse]


LOCALHOST = "localhost"
#: The addresses of `localhost`; one of them is enough.
_LOOPBACK = ("127.0.0.1", "::1")
#: The size of one message.
_CHUNK_BYTES = 64 * 1024
_BACKLOG = 1024
#: SO_LINGER on, with 0 seconds: closing resets the connection.
_NO_LINGER = struct.pack("ii", 1, 0)


def listen(
    pairs: Sequence[ForwardedPort], addresses: Sequence[str]
) -> list[tuple[socket.socket, ForwardedPort]]:
    """Open a listening socket for each port and address; return each with the actual local port.

    Raises CommandError if a port cannot be used on an address; then no socket stays open.
    """
    with contextlib.ExitStack() as stack:
        listeners = [
            (stack.enter_context(each), ForwardedPort(each.getsockname()[1], pair.remote))
            for pair in pairs
            for each in _listen_on(pair.local, addresses)
        ]
        stack.pop_all()
        return listeners


def _listen_on(port: int, addresses: Sequence[str]) -> list[socket.socket]:
    """Listen on the same port of every address; for `localhost` on at least one of its addresses."""
    listeners: dict[str, socket.socket] = {}
    try:
        for address in addresses:
            if not address:
                raise UsageError("an address to listen on must not be empty: use 0.0.0.0 for all addresses")
            candidates = _LOOPBACK if address == LOCALHOST else (address,)
            refused: dict[str, OSError] = {}
            for each in candidates:
                if each in listeners:
                    continue
                try:
                    listeners[each] = _listener(each, port)
                except OSError as error:
                    refused[each] = error
                else:
                    # If the port was 0, the other addresses use the one that the system has chosen.
                    port = listeners[each].getsockname()[1]
            if len(refused) == len(candidates):
                raise CommandError(f"cannot listen on {address}:{port}: {_reason(refused[candidates[0]])}")
            for each, refusal in refused.items():
                # Clients that connect to this address reach another program.
                if refusal.errno == errno.EADDRINUSE:
                    place = format_address(each, port)
                    click.echo(f"warning: another program already uses {place}", err=True)
    except BaseException:
        for made in listeners.values():
            made.close()
        raise
    return list(listeners.values())


def _reason(error: OSError) -> str:
    # Errors of name resolution have negative numbers.
    return os.strerror(error.errno).lower() if error.errno and error.errno > 0 else str(error)


def _listener(address: str, port: int) -> socket.socket:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    made = socket.socket(family, socket.SOCK_STREAM)
    try:
        # On Windows, SO_REUSEADDR would let this socket take a port that another program uses.
        made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, sys.platform != "win32")
        if family == socket.AF_INET6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        made.bind((address, port))
        made.listen(_BACKLOG)
        made.setblocking(False)
    except BaseException:
        made.close()
        raise
    return made


def describe_listener(listener: socket.socket, pair: ForwardedPort) -> str:
    """Return the line for a listener, such as `Forwarding from 127.0.0.1:8080 -> 80`."""
    return f"Forwarding from {format_address(listener.getsockname()[0], pair.local)} -> {pair.remote}"


class PortForwarder:
    """Forwards connections to one pod."""

    def __init__(self, client: Client, *, namespace: str, pod: str) -> None:
        self._client = client
        self._namespace = namespace
        self._pod = pod

    @contextlib.asynccontextmanager
    async def serving(self, listeners: Sequence[tuple[socket.socket, ForwardedPort]]) -> AsyncIterator[None]:
        """Accept connections while the block runs; then close them and the sockets."""
        connections: set[asyncio.Task[None]] = set()

        def acceptor_for(pair: ForwardedPort) -> Callable[[asyncio.StreamReader, asyncio.StreamWriter], None]:
            def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
                task = asyncio.create_task(self._forward(pair, reader, writer))
                connections.add(task)
                task.add_done_callback(connections.discard)

            return accept

        async with contextlib.AsyncExitStack() as stack:
            for listener, pair in listeners:
                server = await asyncio.start_server(acceptor_for(pair), sock=listener, limit=_CHUNK_BYTES)
                stack.callback(server.close)
            try:
                yield
            finally:
                await cancel_and_wait(*connections)

    async def _forward(
        self, pair: ForwardedPort, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
    ) -> None:
        """Forward one connection."""
        _print_line(f"Handling connection for {pair.local}")
        start = api_pb2.PortForwardRequest.Start(namespace=self._namespace, pod=self._pod, port=pair.remote)
        try:
            call = await self._client.port_forward(start)
            try:
                # Wait for the first response before sending. If the call is refused, an early write would
                # hide the reason.
                if await call.read() is None:
                    raise UnavailableError("the connection to the pod was lost")
                await _copy_both_ways(call, reader, writer)
            finally:
                call.cancel()
        except H9sError as error:
            click.echo(f"error: forwarding {pair.local} -> {pair.remote}: {error.message}", err=True)
            _reset(writer)
        except OSError:
            # The local client has closed the connection.
            writer.transport.abort()
        except asyncio.CancelledError:
            _reset(writer)
            raise
        finally:
            writer.close()


async def _copy_both_ways(call: Call, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Copy data both ways until both sides have ended. Raises H9sError if the connection to the pod
    breaks, OSError if the local one does."""
    sending = asyncio.create_task(_send(call, reader))
    receiving = asyncio.create_task(_receive(call, writer))
    both = {sending, receiving}
    try:
        done, _ = await asyncio.wait(both, return_when=asyncio.FIRST_EXCEPTION)
        # The error of the receiving side explains why sending fails.
        if receiving not in done and isinstance(sending.exception(), H9sError):
            await asyncio.wait([receiving])
        for task in (receiving, sending):
            if task.done():
                task.result()
    finally:
        await cancel_and_wait(*both)


async def _send(call: Call, reader: asyncio.StreamReader) -> None:
    while data := await reader.read(_CHUNK_BYTES):
        await call.write(api_pb2.PortForwardRequest(data=data))
    await call.write(api_pb2.PortForwardRequest(eof=True))
    await call.done_writing()


async def _receive(call: Call, writer: asyncio.StreamWriter) -> None:
    """Copy data to the local client. Raises UnavailableError if the call ends before the pod's side has
    ended."""
    has_ended = False
    while (response := await call.read()) is not None:
        match response.WhichOneof("message"):
            case "data":
                writer.write(response.data)
                await writer.drain()
            case "eof":
                has_ended = True
                writer.write_eof()
    if not has_ended:
        raise UnavailableError("the connection to the pod was lost")


def _reset(writer: asyncio.StreamWriter) -> None:
    """Reset a connection, so that the client does not take its data for complete."""
    writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _NO_LINGER)
    writer.transport.abort()


def _print_line(text: str) -> None:
    """Print a line, unless nobody reads stdout any more."""
    with contextlib.suppress(BrokenPipeError):
        click.echo(text)


class ForwardedPort(NamedTuple):
    """A port to forward. A `local` port of 0 means any free port. `remote` is the port of the pod."""

    local: int
    remote: int


def parse_ports(
    arguments: Sequence[str], pod: core_pb2.Pod, service: services_pb2.Service | None = None
) -> list[ForwardedPort]:
    """Parse `[LOCAL:]REMOTE` arguments. Raises UsageError for an invalid port, CommandError for a port
    that the pod or the Service does not have."""
    pairs = [_parse_port(argument, pod, service) for argument in arguments]
    wanted = [pair.local for pair in pairs if pair.local]
    for local in wanted:
        if wanted.count(local) > 1:
            raise UsageError(f"the local port {local} is given twice")
    return pairs


def _parse_port(argument: str, pod: core_pb2.Pod, service: services_pb2.Service | None) -> ForwardedPort:
    local, colon, remote = argument.rpartition(":")
    if not remote or ":" in local:
        raise UsageError(f"{argument!r} is not a port: use REMOTE, LOCAL:REMOTE or :REMOTE")
    if service is not None:
        default_local, pod_port = _service_port(remote, service, pod)
    else:
        default_local = pod_port = _pod_port(remote, pod)
    if not colon:
        return ForwardedPort(default_local, pod_port)
    return ForwardedPort(0 if local in ("", "0") else port_number(local), pod_port)


def _service_port(text: str, service: services_pb2.Service, pod: core_pb2.Pod) -> tuple[int, int]:
    """Return the port of the Service, and the pod's port that it is mapped to."""
    name = service.metadata.name
    number = port_number(text) if text.isdecimal() else 0
    for port in service.spec.ports:
        if (port.protocol or "TCP") == "TCP" and (port.port == number or port.name == text):
            # Clients of a headless Service connect to the pod directly, so targetPort does not apply.
            if service.spec.cluster_ip == "None" or not port.HasField("target_port"):
                return port.port, port.port
            wanted = port.target_port
            if wanted.WhichOneof("value") == "string_value":
                return port.port, _pod_port(wanted.string_value, pod)
            return port.port, wanted.int_value or port.port
    known = ", ".join(f"{port.port}{f' ({port.name})' if port.name else ''}" for port in service.spec.ports)
    raise CommandError(f'service "{name}" has no TCP port {text}; it has: {known or "none"}')


def _pod_port(text: str, pod: core_pb2.Pod) -> int:
    if text.isdecimal():
        return port_number(text)
    named = {
        port.name: port.container_port
        for container in (*pod.spec.init_containers, *pod.spec.containers)
        for port in container.ports
        if port.name and (port.protocol or "TCP") == "TCP"
    }
    if text not in named:
        known = ", ".join(named) or "none"
        raise CommandError(
            f'pod "{pod.metadata.name}" has no TCP port named {text!r}; the names are: {known}'
        )
    return named[text]
