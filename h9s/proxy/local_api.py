"""Forwards a local port to all gateways, because a kubeconfig can name only one address.

TLS is passed through. The kernel accepts connections even for a frozen gateway, so a connection proves
nothing. Instead, the client's first TLS record is sent to one gateway after the other, and the first that
answers gets the connection. That record contains no request, so nothing is done twice.
"""

from __future__ import annotations

import asyncio
import logging
import random
from collections import defaultdict
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import NamedTuple, NoReturn

from h9s.client.access.kubeconfig import LOCAL_API_HOST
from h9s.client.cluster.gateways import Address
from h9s.client.http.https_redirect import redirect_to_https
from h9s.concurrency.time_limit import time_limit

logger = logging.getLogger(__name__)

_TLS_HANDSHAKE = 22
_TLS_HEADER_BYTES = 5
_BUFFER_BYTES = 256 << 10
_BACKLOG = 1024


@dataclass(frozen=True)
class Timings:
    """The time limits for connections to gateways, in seconds."""

    #: How long a gateway may be silent before the next one is asked too.
    next_gateway: float = 0.25
    #: How long the client's first record and the first answer to it may take.
    handshake: float = 30.0
    #: How long a gateway that is no longer listed keeps its connections. If it is frozen or its machine is
    #: off, nothing else ends them.
    drain: float = 10.0
    #: The pause between attempts to listen at a port that is taken.
    listen: float = 5.0


class _Answer(NamedTuple):
    """A connection to a gateway, and the first bytes from it."""

    gateway: Address
    reader: asyncio.StreamReader
    writer: asyncio.StreamWriter
    data: bytes


class LocalApi:
    """A listener that forwards the connections of one address to the gateways."""

    def __init__(
        self,
        port: int,
        *,
        own: Sequence[Address] = (),
        rng: random.Random,
        timings: Timings = Timings(),
    ) -> None:
        """Prepare the listener.

        `own` are this machine's gateways. They are asked first while they are listed, and else last. A
        gateway is listed if `set_gateways` has named it as ready.
        """
        self._address = (LOCAL_API_HOST, port)
        self._own = own
        self._rng = rng
        self._timings = timings
        #: The gateways that were last known to be ready.
        self._listed: set[Address] = set()
        #: Both sides of each connection that is forwarded to a gateway.
        self._connections: defaultdict[Address, set[asyncio.StreamWriter]] = defaultdict(set)
        #: For each gateway that is no longer listed: the timer that closes its connections.
        self._draining: dict[Address, asyncio.TimerHandle] = {}

    def set_gateways(self, addresses: Iterable[Address]) -> None:
        """Record which gateways are ready now. If none is, the last ones are still tried."""
        listed = set(addresses) or self._listed
        loop = asyncio.get_running_loop()
        for gateway in self._listed - listed:
            self._draining[gateway] = loop.call_later(self._timings.drain, self._disconnect, gateway)
        for gateway in listed & self._draining.keys():
            self._draining.pop(gateway).cancel()
        self._listed = listed

    def _disconnect(self, gateway: Address) -> None:
        del self._draining[gateway]
        for side in self._connections[gateway]:
            side.transport.abort()

    async def run(self) -> NoReturn:
        """Accept connections until cancelled, and then close them all."""
        async with asyncio.TaskGroup() as group:
            server = await self._listen(group)
            try:
                await asyncio.Event().wait()
            finally:
                server.close()
        raise AssertionError("nothing sets the event")

    async def _listen(self, group: asyncio.TaskGroup) -> asyncio.Server:
        """Start listening, and wait for the port if it is taken: the process has other work, which must go
        on."""

        def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            serving = self._serve(reader, writer)
            try:
                group.create_task(serving, name="local-api-connection")
            except RuntimeError:
                # `run` has just been cancelled.
                serving.close()
                writer.close()

        is_reported = False
        while True:
            try:
                return await asyncio.start_server(
                    accept, *self._address, backlog=_BACKLOG, limit=_BUFFER_BYTES
                )
            except OSError as error:
                if not is_reported:
                    logger.error("cannot listen for kubectl at %s:%d, will retry: %s", *self._address, error)
                is_reported = True
            await asyncio.sleep(self._timings.listen)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        try:
            async with time_limit(self._timings.handshake):
                answer = await self._first_answer(await _read_client_hello(reader, writer))
            self._connections[answer.gateway] |= {writer, answer.writer}
            try:
                await _forward(reader, writer, answer)
            finally:
                self._connections[answer.gateway] -= {writer, answer.writer}
        except (OSError, EOFError) as error:
            logger.debug("a connection was not forwarded: %r", error)
        finally:
            writer.close()

    async def _first_answer(self, hello: bytes) -> _Answer:
        """Send the client's first record to one gateway after another, and return the first answer.

        Raises ConnectionError if all gateways refuse.
        """
        others = sorted(self._listed.difference(self._own))
        untried = [*self._own, *self._rng.sample(others, len(others))]
        untried.sort(key=lambda gateway: gateway not in self._listed)
        attempts: set[asyncio.Task[_Answer | None]] = set()
        try:
            while untried or attempts:
                if untried:
                    attempts.add(asyncio.create_task(_ask(untried.pop(0), hello)))
                done, _ = await asyncio.wait(
                    attempts, timeout=self._timings.next_gateway, return_when=asyncio.FIRST_COMPLETED
                )
                for attempt in done:
                    attempts.remove(attempt)
                    if answer := attempt.result():
                        return answer
        finally:
            for attempt in attempts:
                # An attempt that has finished too cannot be cancelled, and may have a connection to close.
                if not attempt.cancel() and (unused := attempt.result()):
                    unused.writer.close()
        raise ConnectionError("no gateway answers")


async def _read_client_hello(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> bytes:
    header = await reader.readexactly(_TLS_HEADER_BYTES)
    if header[0] != _TLS_HANDSHAKE:
        # Not passed on: plain text must not leave this machine.
        if redirect := redirect_to_https(header + await reader.read(_BUFFER_BYTES)):
            await _send(writer, redirect)
        raise ConnectionError("the client does not speak TLS")
    return header + await reader.readexactly(int.from_bytes(header[-2:]))


async def _ask(gateway: Address, hello: bytes) -> _Answer | None:
    """Send the client's first record to a gateway, and return its answer, or None if it refuses or closes the
    connection."""
    writer, data = None, b""
    try:
        reader, writer = await asyncio.open_connection(*gateway, limit=_BUFFER_BYTES)
        await _send(writer, hello)
        if data := await reader.read(_BUFFER_BYTES):
            return _Answer(gateway, reader, writer, data)
    except OSError as error:
        logger.debug("the gateway at %s:%d is not responding: %s", *gateway, error)
    finally:
        if writer is not None and not data:
            writer.close()
    return None


async def _forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, answer: _Answer) -> None:
    """Copy between the client and the gateway. When one side closes, the connection to the other side is
    closed too, which ends the copying in both directions."""
    try:
        await _send(writer, answer.data)
        await asyncio.gather(_copy(reader, answer.writer), _copy(answer.reader, writer))
    finally:
        answer.writer.close()


async def _copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    # Either side may reset its connection at any time. The error need not be passed on, because TLS lets the
    # other side notice that the data was cut off.
    with suppress(OSError):
        while data := await reader.read(_BUFFER_BYTES):
            await _send(writer, data)
    writer.close()


async def _send(writer: asyncio.StreamWriter, data: bytes) -> None:
    # For a write to a closed connection, uvloop would raise RuntimeError.
    if writer.is_closing():
        raise ConnectionResetError
    writer.write(data)
    await writer.drain()
