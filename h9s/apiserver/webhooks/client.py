"""Posts JSON to webhooks over HTTPS, within limits of time, size and concurrency."""

from __future__ import annotations

import asyncio
import random
import ssl
from dataclasses import dataclass
from functools import partial

import h11

from h9s._pb import webhooks_pb2
from h9s.apiserver.nodes.howbelet_channels import HowbeletChannels
from h9s.apiserver.turn_budget import TurnBudget
from h9s.apiserver.webhooks.envelope import CallError, excerpt
from h9s.apiserver.webhooks.routes import Location, Routes, location_of
from h9s.client.http.endpoints import Endpoint
from h9s.client.http.exchange import Exchange
from h9s.client.http.streams import CHUNK_BYTES, Connection
from h9s.client.http.tls import TlsClient, TlsStream
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, TooLargeError, UnavailableError
from h9s.store.protocol import Store

#: The most calls to one webhook at the same time. Others wait, within their timeouts.
MAX_CALLS = 64
MAX_ANSWER_BYTES = 8 * 1024 * 1024
#: Clients give up after 30 s. Before that they must learn which webhook hangs, or the write must go on
#: without it.
MAX_SECONDS = 28
#: New connections to one webhook at the same time: each takes the event loop a millisecond or two.
_MAX_HANDSHAKES = 4
#: The budget for steps of TLS handshakes in one turn of the event loop, for all webhooks together. Each step
#: takes 2 to 4 ms.
_HANDSHAKE_STEPS_PER_TURN = 1
_IDLE_SECONDS = 30.0
#: The part of a call's time after which an endpoint that has not accepted gives way to the next one.
_CONNECT_SHARE = 0.25


@dataclass(eq=False)
class _Link:
    """A connection after its TLS handshake."""

    endpoint: Endpoint
    connection: Connection
    exchange: Exchange
    #: False once the connection has been kept for another call.
    is_new: bool = True


class _PacedStream:
    """A connection that spreads the steps of TLS handshakes over several turns of the event loop.

    The costly step of a handshake is the one after the server's answer, and many answers can come at once. So
    each read waits until `budget` allows another step. After the handshake, `budget` is set to None.
    """

    def __init__(self, connection: Connection, budget: TurnBudget) -> None:
        self._connection = connection
        self.budget: TurnBudget | None = budget

    async def read(self) -> bytes:
        data = await self._connection.read()
        if self.budget is not None:
            await self.budget.take(1)
        return data

    async def write(self, data: bytes) -> None:
        await self._connection.write(data)


class _Pool:
    """What the calls to one webhook share."""

    def __init__(self) -> None:
        #: Limits the calls that run. `calls` also counts those that wait for a slot.
        self.slots = asyncio.Semaphore(MAX_CALLS)
        self.calls = 0
        self.tls: TlsClient | None = None
        self.handshakes = asyncio.Semaphore(_MAX_HANDSHAKES)
        #: The endpoints that have not accepted a connection.
        self.failed: set[Endpoint] = set()
        #: The idle connections, with the timers that close them. The one that was used last comes last.
        self.idle: dict[_Link, asyncio.TimerHandle] = {}
        #: Drops the pool when it has no calls.
        self.expiry: asyncio.TimerHandle | None = None

    def take(self, endpoints: list[Endpoint]) -> _Link | None:
        """Return an idle connection to one of the endpoints, or None. Connections to other endpoints that it
        meets on the way are closed."""
        for link in reversed(list(self.idle)):
            if link.endpoint in endpoints:
                self.idle.pop(link).cancel()
                return link
            self._drop(link)
        return None

    def keep(self, link: _Link) -> None:
        link.is_new = False
        self.idle[link] = asyncio.get_running_loop().call_later(_IDLE_SECONDS, self._drop, link)

    def close(self) -> None:
        if self.expiry is not None:
            self.expiry.cancel()
        for link in list(self.idle):
            self._drop(link)

    def _drop(self, link: _Link) -> None:
        self.idle.pop(link).cancel()
        link.connection.close()


class WebhookClient:
    """Keeps connections open between calls. A webhook that hangs holds up only the calls to itself."""

    def __init__(self, store: Store, *, channels: HowbeletChannels, clock: Clock, rng: random.Random) -> None:
        self._routes = Routes(store, channels=channels, clock=clock)
        self._clock = clock
        self._rng = rng
        self._handshake_steps = TurnBudget(_HANDSHAKE_STEPS_PER_TURN)
        self._pools: dict[tuple[str, bytes], _Pool] = {}

    async def post(
        self, name: str, config: webhooks_pb2.WebhookClientConfig, body: bytes, *, seconds: int
    ) -> bytes:
        """Return the body of a successful answer of the webhook with this name. Raises CallError."""
        seconds = min(seconds, MAX_SECONDS)
        location = location_of(config)
        location = location._replace(path=f"{location.path}?timeout={seconds}s")
        key = name, config.SerializeToString()
        pool = self._pools.get(key) or self._pools.setdefault(key, _Pool())
        if pool.expiry is not None:
            pool.expiry.cancel()
        pool.calls += 1
        try:
            async with time_limit(seconds), pool.slots:
                return await self._post(pool, config, location, body, seconds)
        except TimeoutError:
            # Some clients recognize a timeout by "context deadline exceeded", which is how Go words it.
            cause = f"no complete answer within the timeout of {seconds} s (context deadline exceeded)"
        except H9sError as error:
            cause = error.message
        finally:
            pool.calls -= 1
            if not pool.calls:
                pool.expiry = asyncio.get_running_loop().call_later(_IDLE_SECONDS, self._expire, key)
        raise CallError(f'Post "https://{location.authority}{location.path}": {cause}')

    async def close(self) -> None:
        """Close the idle connections."""
        for key in list(self._pools):
            self._expire(key)

    def _expire(self, key: tuple[str, bytes]) -> None:
        if pool := self._pools.pop(key, None):
            pool.close()

    async def _post(
        self,
        pool: _Pool,
        config: webhooks_pb2.WebhookClientConfig,
        location: Location,
        body: bytes,
        seconds: int,
    ) -> bytes:
        endpoints = self._routes.endpoints(config)
        connect = partial(self._connect_to_any, pool, endpoints, config.ca_bundle, location.host, seconds)
        link = pool.take(endpoints)
        if link is None:
            async with pool.handshakes:
                # Another call may have ended meanwhile.
                link = pool.take(endpoints) or await connect()
        try:
            return await _exchange(pool, link, location, body)
        except H9sError:
            # Retry only on a reused connection, and only if nothing of an answer has arrived.
            if link.is_new or link.exchange.beginning:
                raise
        # The server has probably closed the connection while it was idle.
        async with pool.handshakes:
            link = await connect()
        return await _exchange(pool, link, location, body)

    async def _connect_to_any(
        self, pool: _Pool, endpoints: list[Endpoint], ca_bundle: bytes, host: str, seconds: int
    ) -> _Link:
        """Connect to one of the endpoints. Those that have failed before are tried last. If all fail, raise
        the error of the last one."""
        if pool.tls is None:
            pool.tls = await asyncio.to_thread(TlsClient, ca_bundle)
        tls = pool.tls
        pool.failed.intersection_update(endpoints)
        *others, last = sorted(endpoints, key=lambda each: (each in pool.failed, self._rng.random()))
        for endpoint in others:
            try:
                async with time_limit(seconds * _CONNECT_SHARE):
                    return await tls.connect(partial(self._connect, endpoint, host), now=self._clock.wall())
            except (H9sError, TimeoutError):
                pool.failed.add(endpoint)
                # An attempt can fail without ever waiting, so other tasks get their turn here.
                await asyncio.sleep(0)
        return await tls.connect(partial(self._connect, last, host), now=self._clock.wall())

    async def _connect(self, endpoint: Endpoint, host: str, context: ssl.SSLContext) -> _Link:
        connection = await self._routes.connect(endpoint)
        try:
            await self._handshake_steps.take(1)
            stream = _PacedStream(connection, self._handshake_steps)
            tls = await TlsStream(stream, context, host).handshake()
            stream.budget = None
            return _Link(endpoint, connection, Exchange(tls))
        except BaseException:
            connection.close()
            raise


async def _exchange(pool: _Pool, link: _Link, location: Location, body: bytes) -> bytes:
    """Send one request, and return the body of the answer. Afterwards the connection is idle or closed."""
    try:
        await _send(link.exchange, location, body)
        answer = await _receive(link.exchange)
    except BaseException:
        link.connection.close()
        raise
    if link.exchange.prepare_next():
        pool.keep(link)
    else:
        link.connection.close()
    return answer


async def _send(exchange: Exchange, location: Location, body: bytes) -> None:
    headers = {
        "Host": location.authority,
        "User-Agent": "howbe-apiserver",
        "Content-Type": "application/json",
        "Accept": "application/json",
        "Content-Length": str(len(body)),
    }
    head = h11.Request(method="POST", target=location.path, headers=list(headers.items()))
    await exchange.send(head, h11.Data(body[:CHUNK_BYTES]))
    for start in range(CHUNK_BYTES, len(body), CHUNK_BYTES):
        await asyncio.sleep(0)
        await exchange.send(h11.Data(body[start : start + CHUNK_BYTES]))
    await exchange.send(h11.EndOfMessage())


async def _receive(exchange: Exchange) -> bytes:
    status = (await exchange.read_head()).status_code
    if 300 <= status < 400:
        raise UnavailableError(f"it answered with the HTTP status {status}, and redirects are not followed")
    if not 200 <= status < 300:
        raise UnavailableError(
            f"it answered with the HTTP status {status}: {excerpt(await exchange.read_body())}"
        )
    answer = await exchange.read_all(MAX_ANSWER_BYTES)
    if len(answer) > MAX_ANSWER_BYTES:
        raise TooLargeError(f"its answer is larger than {MAX_ANSWER_BYTES >> 20} MiB")
    return answer
