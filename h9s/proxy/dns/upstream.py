"""Forwards queries for names outside the cluster to upstream name servers, and caches their answers."""

from __future__ import annotations

import asyncio
import ipaddress
import logging
import random
from collections.abc import Awaitable, Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple, Protocol

import dns.exception
import dns.flags
import dns.message
import dns.name
import dns.rcode
from dns.message import Message
from dns.rdatatype import AAAA, A

from h9s.clock import Clock
from h9s.concurrency.tasks import cancel_and_wait
from h9s.concurrency.time_limit import time_limit
from h9s.proxy.dns import metrics
from h9s.proxy.dns.answer_cache import Answer, AnswerCache, Question, answer_of
from h9s.proxy.dns.messages import UDP_PAYLOAD

logger = logging.getLogger(__name__)

#: How long one server may take, in seconds. Most programs time out after 5 s.
_TIMEOUT = 2.0
#: How long a server that did not answer is tried only after the others.
_AVOID_SECONDS = 10.0
#: The most questions that may wait for upstream servers.
_MAX_PENDING = 2_000
_PORT = 53


class UpstreamError(Exception):
    """No upstream server has answered."""


class Server(NamedTuple):
    """The address of an upstream name server."""

    host: str
    port: int = _PORT

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


#: The address of systemd-resolved. It is asked first, because it knows the servers of VPNs and speaks DNS
#: over TLS. But it answers the machine's own names with loopback addresses, and never forwards a name
#: without a dot. In these two cases, the servers behind it are asked directly.
_SYSTEMD_STUB = Server("127.0.0.53")
#: How long systemd-resolved gets for a name without a dot. It answers at once from /etc/hosts or a
#: neighbour, but waits long for LLMNR before it fails.
_SHORT_NAME_TIMEOUT = 0.5
_LOCALHOST = Question(dns.name.from_text("localhost"), A)
#: How much longer `_ask_stub_briefly` waits for the real reply after the one for `localhost`. If both have
#: arrived at the same time, they may be read in either order.
_TOGETHER_SECONDS = 0.01


class Exchange(Protocol):
    """A function that sends a query to one server, once."""

    def __call__(self, query: Message, server: Server, *, timeout: float) -> Awaitable[Message]:
        """Return the response to the query. Raises OSError (including TimeoutError) or DNSException."""
        ...


def parse_server(text: str) -> Server:
    """Parse "address", "address:port" or "[address]:port". Raises ValueError."""
    host, port = text.strip(), ""
    if host.startswith("["):
        host, _, port = host[1:].partition("]")
        port = port.removeprefix(":")
    elif host.count(":") == 1:
        host, _, port = host.partition(":")
    ipaddress.ip_address(host.partition("%")[0])
    number = int(port) if port else _PORT
    if not 0 < number < 65536:
        raise ValueError(f"{number} is no port")
    return Server(host, number)


def parse_resolv_conf(resolv_conf: str, *, exclude: Iterable[str] = ()) -> list[Server]:
    """Return the name servers in a resolv.conf.

    `exclude` is this server's own address, which would make a loop.
    """
    excluded = set(exclude)
    found = []
    for line in resolv_conf.splitlines():
        words = line.split()
        if len(words) > 1 and words[0] == "nameserver" and words[1] not in excluded:
            try:
                found.append(parse_server(f"[{words[1]}]"))
            except ValueError:
                logger.warning("invalid address of a name server in resolv.conf: %s", words[1])
    return list(dict.fromkeys(found))


class ResolvConfServers:
    """The name servers in the machine's resolv.conf, which is read again when it has changed."""

    def __init__(self, path: Path, *, exclude: Iterable[str] = ()) -> None:
        self._path = path
        self._exclude = tuple(exclude)
        self._seen: tuple[int, int] | None = None
        self._servers: list[Server] = []

    def __call__(self) -> list[Server]:
        """Return the current servers; none if there is no such file."""
        try:
            status = self._path.stat()
            seen = (status.st_mtime_ns, status.st_ino)
            if seen != self._seen:
                text = self._path.read_text(encoding="utf-8", errors="replace")
                self._servers, self._seen = parse_resolv_conf(text, exclude=self._exclude), seen
        except FileNotFoundError:
            self._servers, self._seen = [], None
        return self._servers


class Upstream:
    """The upstream name servers, with a cache of their answers."""

    def __init__(
        self,
        servers: Callable[[], Sequence[Server]],
        *,
        clock: Clock,
        rng: random.Random,
        exchange: Exchange | None = None,
        timeout: float = _TIMEOUT,
        behind_systemd: Callable[[], Sequence[Server]] = lambda: (),
    ) -> None:
        """Start with an empty cache.

        `servers` returns the servers in order of preference, and `behind_systemd` those that systemd-resolved
        forwards to.
        """
        self._behind_systemd = behind_systemd
        self._servers = servers
        self._clock = clock
        self._rng = rng
        # The default is this module's function `ask`, which sends one query to one server.
        self._exchange = exchange or ask
        self._timeout = timeout
        self._cache = AnswerCache(clock)
        #: For each server that has failed: until when the others are asked before it.
        self._avoided_until: dict[Server, float] = {}
        #: The questions that are being asked. A task returns its error, and each caller of `ask` raises it.
        self._pending: dict[Question, asyncio.Task[Answer | UpstreamError]] = {}

    def known(self, question: Question) -> Answer | None:
        """Return the cached answer, or None."""
        found = self._cache.get(question)
        metrics.CACHE.labels("hit" if found else "miss").inc()
        return found

    async def ask(self, question: Question) -> Answer:
        """Return the answer of the first server that has one. Identical questions share one query.

        Raises UpstreamError if no server answers, or if too many questions are waiting.
        """
        task = self._pending.get(question)
        if task is None:
            if len(self._pending) >= _MAX_PENDING:
                raise UpstreamError("too many questions are waiting for upstream servers")
            task = asyncio.create_task(self._find(question))
            self._pending[question] = task
            task.add_done_callback(lambda _: self._pending.pop(question, None))
        found = await asyncio.shield(task)
        if isinstance(found, UpstreamError):
            raise found
        return found

    async def close(self) -> None:
        """Cancel all queries."""
        await cancel_and_wait(*self._pending.values())

    async def _find(self, question: Question) -> Answer | UpstreamError:
        servers = self._servers()
        found = await self._ask_each(question, servers)
        # Ask the servers behind systemd-resolved if a name without a dot was not found, or if the answer is a
        # loopback address. `_SYSTEMD_STUB` explains both cases.
        if isinstance(found, UpstreamError) or found.rcode == dns.rcode.NXDOMAIN:
            asks_behind = _SYSTEMD_STUB in servers and _is_short(question)
        else:
            asks_behind = _SYSTEMD_STUB in servers and _has_loopback(found)
        if asks_behind:
            found = await self._ask_each(question, self._behind_systemd())
        if isinstance(found, Answer):
            self._cache.put(question, found)
        return found

    async def _ask_each(self, question: Question, servers: Sequence[Server]) -> Answer | UpstreamError:
        now = self._clock.monotonic()
        # Servers that have failed lately go last. The others keep their order.
        servers = sorted(servers, key=lambda one: self._avoided_until.get(one, 0.0) > now)
        for server in servers:
            if server in self._avoided_until:
                # This server has failed before, and this question tests whether it is back. Keep it last for
                # all other questions meanwhile, so that they do not wait for its timeout too.
                self._avoided_until[server] = self._clock.monotonic() + _AVOID_SECONDS
            query = self._query(question)
            try:
                if server == _SYSTEMD_STUB and _is_short(question):
                    reply = await self._ask_stub_briefly(query)
                else:
                    reply = await self._exchange(query, server, timeout=self._timeout)
            except (OSError, dns.exception.DNSException, ValueError) as error:
                logger.info("name server %s: %s", server, str(error) or type(error).__name__)
                self._avoided_until[server] = self._clock.monotonic() + _AVOID_SECONDS
                metrics.FORWARDED.labels(str(server), "error").inc()
                continue
            self._avoided_until.pop(server, None)
            answer = answer_of(reply)
            metrics.FORWARDED.labels(str(server), dns.rcode.to_text(answer.rcode)).inc()
            if answer.rcode in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
                return answer
        reason = "no upstream server has answered" if servers else "there is no upstream server"
        return UpstreamError(f"{question.name}: {reason}")

    async def _ask_stub_briefly(self, query: Message) -> Message:
        """Ask systemd-resolved's stub without waiting for LLMNR. Raises as an Exchange does.

        If there is no quick answer, the stub either waits for LLMNR or is just slow on a busy machine. To
        tell which, it is also asked for `localhost`. It reads queries in order, so if it answers that one
        first, it is waiting for LLMNR, and this raises TimeoutError.
        """
        asking = asyncio.ensure_future(self._exchange(query, _SYSTEMD_STUB, timeout=self._timeout))
        try:
            await asyncio.wait([asking], timeout=_SHORT_NAME_TIMEOUT)
            if not asking.done():
                await self._exchange(self._query(_LOCALHOST), _SYSTEMD_STUB, timeout=self._timeout)
            async with time_limit(_TOGETHER_SECONDS):
                return await asking
        finally:
            await cancel_and_wait(asking)

    def _query(self, question: Question) -> Message:
        query = dns.message.make_query(
            question.name,
            question.kind,
            use_edns=0,
            payload=UDP_PAYLOAD,
            want_dnssec=question.dnssec,
            id=self._rng.getrandbits(16),
        )
        if question.checking_disabled:
            query.flags |= dns.flags.CD
        return query


def _is_short(question: Question) -> bool:
    """Return whether the name has no dot."""
    # The root is a label too.
    return len(question.name) == 2


def _has_loopback(answer: Answer) -> bool:
    addresses = (
        record.address for records in answer.answer if records.rdtype in (A, AAAA) for record in records
    )
    return any(ipaddress.ip_address(address).is_loopback for address in addresses)


async def ask(query: Message, server: Server, *, timeout: float) -> Message:
    """Send a query over UDP, from a new port, and again over TCP if the response is truncated."""
    async with time_limit(timeout):
        reply = await _ask_udp(query, server)
        return await _ask_tcp(query, server) if reply.flags & dns.flags.TC else reply


async def _ask_udp(query: Message, server: Server) -> Message:
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_datagram_endpoint(
        lambda: _ReplyReceiver(query), remote_addr=(server.host, server.port)
    )
    try:
        transport.sendto(query.to_wire())
        return await protocol.reply
    finally:
        transport.close()


async def _ask_tcp(query: Message, server: Server) -> Message:
    reader, writer = await asyncio.open_connection(server.host, server.port)
    try:
        writer.write(query.to_wire(prepend_length=True))
        try:
            length = int.from_bytes(await reader.readexactly(2), "big")
            wire = await reader.readexactly(length)
        except asyncio.IncompleteReadError as error:
            raise ConnectionResetError("the connection was closed before the answer") from error
    finally:
        writer.close()
    reply = dns.message.from_wire(wire)
    if not query.is_response(reply):
        raise dns.exception.FormError("that is no answer to the question")
    return reply


class _ReplyReceiver(asyncio.DatagramProtocol):
    """A socket that waits for the response, and ignores packets that do not match the query."""

    def __init__(self, query: Message) -> None:
        self._query = query
        self.reply: asyncio.Future[Message] = asyncio.get_running_loop().create_future()

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        del addr
        try:
            reply = dns.message.from_wire(data, ignore_trailing=True)
        except (dns.exception.DNSException, ValueError):
            return
        if self._query.is_response(reply) and not self.reply.done():
            self.reply.set_result(reply)

    def error_received(self, exc: Exception) -> None:
        """Fail the query, because the server's port is closed."""
        if not self.reply.done():
            self.reply.set_exception(exc)
