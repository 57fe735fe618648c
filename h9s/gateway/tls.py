"""The gateway's TLS port: accepts connections, and tells who is at their other end."""

from __future__ import annotations

import asyncio
import logging
import socket
import ssl
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import NoReturn

from h9s.api.ingress.page_name import is_valid_for
from h9s.client.http.https_redirect import redirect_to_https
from h9s.client.http.tls import load_credential
from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.concurrency.waiting import until_readable
from h9s.config import ClientConfig
from h9s.errors import InvalidError, UsageError
from h9s.gateway.connection import LINGER_SECONDS, refusal
from h9s.gateway.passthrough import Passthrough, is_for_apiserver
from h9s.gateway.web.browsers import is_browser, server_name
from h9s.gateway.web.certificate import PageCertificate
from h9s.monitoring.certificates import TLS_FAILURES, CertificateInfo
from h9s.pki import ROLE_USER, Identity, Validity

logger = logging.getLogger(__name__)

#: The first byte of every TLS connection.
_HANDSHAKE_RECORD = b"\x16"
_RECORD_HEADER_BYTES = 5
_PEEK_BYTES = 4096
_BACKLOG = 4096
#: How many connections are accepted before other work gets a turn. A handshake takes milliseconds.
_ACCEPT_BATCH = 2
_ACCEPT_RETRY_SECONDS = 0.2
#: How long a client may take to read the rest of a connection that is closed.
_SHUTDOWN_SECONDS = 60.0
#: Anybody can cause failures, so only one is logged in this time.
_WARNING_SECONDS = 10.0
#: A client whose machine is gone is detected after a minute. Connections inherit these from the port.
_KEEPALIVE = ((socket.TCP_KEEPIDLE, 30), (socket.TCP_KEEPINTVL, 10), (socket.TCP_KEEPCNT, 3))


@dataclass(frozen=True)
class ClientCertificate:
    """A certificate that TLS has verified."""

    user: Identity
    info: CertificateInfo

    @staticmethod
    def of(transport: asyncio.BaseTransport) -> ClientCertificate | None:
        """Return the client's certificate, or None if it has shown none, or one without a name and a role."""
        der = transport.get_extra_info("ssl_object").getpeercert(binary_form=True)
        return None if der is None else _parse(der)


@lru_cache(maxsize=256)
def _parse(der: bytes) -> ClientCertificate | None:
    pem = ssl.DER_cert_to_PEM_cert(der).encode()
    try:
        user = Identity.of_certificate(pem)
        info = CertificateInfo.of(pem)
    except InvalidError as error:
        logger.debug("a client certificate has no identity: %s", error.message)
        return None
    if user.role == ROLE_USER:
        # With the expiry, the apiservers end the user's watches and streams in time.
        user = replace(user, validity=Validity(expires_at=info.not_after, objects=()))
    return ClientCertificate(user, info)


def _server_context(config: ClientConfig, verify_mode: ssl.VerifyMode) -> ssl.SSLContext:
    """Return a TLS context that shows the configuration's certificate, and accepts those of its CAs. Raises
    UsageError."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.verify_mode = verify_mode
    context.options |= ssl.OP_NO_RENEGOTIATION
    # Session tickets make every handshake slower, and few clients resume a session.
    context.num_tickets = 0
    context.set_alpn_protocols(["http/1.1"])
    try:
        context.load_verify_locations(cadata=config.ca.decode("ascii"))
        load_credential(context, config.certificate, config.key)
    except (OSError, ValueError) as error:
        raise UsageError(f"cannot serve TLS with this certificate: {error}") from error
    return context


def listen(host: str, port: int) -> socket.socket:
    """Return a listening socket. Raises UsageError."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        made = socket.create_server(
            (host, port), family=family, backlog=_BACKLOG, dualstack_ipv6=host == "::"
        )
    except (OSError, ValueError, TypeError) as error:
        raise UsageError(f"cannot listen on port {port} of {host}: {error}") from error
    made.setblocking(False)
    for option, value in _KEEPALIVE:
        made.setsockopt(socket.IPPROTO_TCP, option, value)
    return made


class TlsAcceptor:
    """Accepts connections, does their TLS handshakes, and gives each to a protocol from `new_protocol`. A
    gRPC client that asks for an apiserver is forwarded by `passthrough` instead.

    asyncio's own server can neither change its TLS context nor answer a client that does not speak TLS.
    """

    def __init__(
        self,
        config: ClientConfig,
        new_protocol: Callable[[], asyncio.Protocol],
        *,
        passthrough: Passthrough,
        handshake_seconds: float,
        max_handshakes: int,
        clock: Clock,
    ) -> None:
        self._page: PageCertificate | None = None
        self.use(config)
        self._new_protocol = new_protocol
        self._passthrough = passthrough
        self._handshake_seconds = handshake_seconds
        self._max_handshakes = max_handshakes
        self._clock = clock
        #: The handshakes in progress, the oldest first.
        self._handshakes: dict[asyncio.Task[None], socket.socket] = {}
        #: The connections of gRPC clients that are being forwarded to an apiserver.
        self._passed_through: dict[asyncio.Task[None], socket.socket] = {}
        self._next_warning = clock.monotonic()

    def use(self, config: ClientConfig) -> None:
        """Use this certificate and these CAs for the next connections. Raises UsageError."""
        self._configure(config, self._page)

    def use_for_page(self, page: PageCertificate | None) -> None:
        """Show the web page's certificate to clients that ask for one of its names. Raises UsageError."""
        if page != self._page:
            self._configure(self._config, page)

    def _configure(self, config: ClientConfig, page: PageCertificate | None) -> None:
        """Make the TLS contexts: `_named_contexts` for each name of the page, and `_own_contexts` for all
        other names. Each is a pair from `_contexts_for`. After a UsageError, the previous ones stay."""
        own = self._contexts_for(config)
        own_for_programs, _ = own
        named = {}
        if page is not None:
            shown = replace(config, certificate=page.credential.certificate, key=page.credential.key)
            for_programs, for_browsers = self._contexts_for(shown)
            for name in page.names:
                if is_valid_for(config.certificate, name):
                    # The gateway's own certificate has this name too. Programs keep getting that one, because
                    # their kubeconfig may trust only the cluster's authority.
                    named[name] = (own_for_programs, for_browsers)
                else:
                    named[name] = (for_programs, for_browsers)
        self._config, self._page, self._own_contexts, self._named_contexts = config, page, own, named

    def _contexts_for(self, config: ClientConfig) -> tuple[ssl.SSLContext, ssl.SSLContext]:
        """Return the TLS context for programs, and the one for browsers."""
        # Browsers are not asked for a client certificate. Python cannot tell a client which CAs it accepts,
        # so a browser would make its user choose among all certificates that it has.
        contexts = [_server_context(config, mode) for mode in (ssl.CERT_OPTIONAL, ssl.CERT_NONE)]
        for context in contexts:
            context.sslobject_class = _sending_alerts(self._report_failure)
        return contexts[0], contexts[1]

    def _context_for(self, client_hello: bytes) -> ssl.SSLContext:
        name = server_name(client_hello) if self._named_contexts else ""
        for_programs, for_browsers = self._named_contexts.get(name, self._own_contexts)
        return for_browsers if is_browser(client_hello) else for_programs

    async def run(self, listening: socket.socket) -> NoReturn:
        """Accept connections until cancelled, then close the socket."""
        try:
            while True:
                await until_readable(listening.fileno())
                try:
                    for _ in range(_ACCEPT_BATCH):
                        self._accept(listening)
                except (BlockingIOError, ConnectionAbortedError):
                    continue
                except OSError as error:
                    self._warn(f"cannot accept connections: {error}")
                    await asyncio.sleep(_ACCEPT_RETRY_SECONDS)
        finally:
            listening.close()
            remaining = self._handshakes | self._passed_through
            for connection in remaining.values():
                _disconnect(connection)
            if remaining:
                await asyncio.wait(remaining)

    def _accept(self, listening: socket.socket) -> None:
        connection, (host, *_) = listening.accept()
        connection.setblocking(False)
        if len(self._handshakes) >= self._max_handshakes:
            self._warn("too many TLS handshakes are in progress: ending the oldest")
            _disconnect(self._handshakes.pop(next(iter(self._handshakes))))
        task = asyncio.create_task(self._handshake(connection, host), name="tls-handshake")
        self._handshakes[task] = connection
        task.add_done_callback(lambda done: self._handshakes.pop(done, None))

    async def _handshake(self, connection: socket.socket, host: str) -> None:
        try:
            with connection:
                async with time_limit(self._handshake_seconds):
                    first = await _peek(connection)
                if is_for_apiserver(first):
                    await self._pass_through(connection)
                elif first.startswith(_HANDSHAKE_RECORD):
                    # The transport owns a copy: event loops differ in what they close after a failure.
                    await asyncio.get_running_loop().connect_accepted_socket(
                        self._new_protocol,
                        connection.dup(),
                        ssl=self._context_for(first),
                        ssl_handshake_timeout=self._handshake_seconds,
                        ssl_shutdown_timeout=_SHUTDOWN_SECONDS,
                    )
                elif first:
                    await _refuse_plain_text(connection, first)
        except OSError as error:
            logger.debug("the connection from %s ended before its handshake: %r", host, error)

    async def _pass_through(self, connection: socket.socket) -> None:
        """Forward the connection to an apiserver. It no longer counts as a handshake, so new ones do not end
        it."""
        task = asyncio.current_task()
        assert task is not None
        self._handshakes.pop(task, None)
        self._passed_through[task] = connection
        try:
            await self._passthrough.forward(connection)
        finally:
            del self._passed_through[task]

    def _report_failure(self, error: ssl.SSLError) -> None:
        if isinstance(error, ssl.SSLCertVerificationError):
            TLS_FAILURES.labels("client").inc()
            self._warn(f"refused the certificate of a client: {error.verify_message}")
        else:
            self._warn(f"a TLS handshake failed: {error}")

    def _warn(self, message: str) -> None:
        now = self._clock.monotonic()
        if now >= self._next_warning:
            self._next_warning = now + _WARNING_SECONDS
            logger.warning("%s", message)


def _sending_alerts(report: Callable[[ssl.SSLError], None]) -> type[ssl.SSLObject]:
    """Return a class of TLS session that sends the alert of a failed handshake.

    When a handshake fails, event loops drop the alert that tells the client why ("expired certificate"). They
    send it if the handshake seems to go on, so this class raises the failure one step later.
    """

    class Session(ssl.SSLObject):
        """A TLS session that reports a failed handshake one step later."""

        _has_failed = False

        def do_handshake(self) -> None:
            if self._has_failed:
                raise ssl.SSLError("the handshake has failed")
            try:
                super().do_handshake()
            except (ssl.SSLWantReadError, ssl.SSLSyscallError):
                raise
            except ssl.SSLError as error:
                self._has_failed = True
                report(error)
                raise ssl.SSLWantReadError from error

    return Session


def _disconnect(connection: socket.socket) -> None:
    """End a handshake, at whatever step it is."""
    try:
        connection.shutdown(socket.SHUT_RDWR)
    except OSError as error:
        logger.debug("a connection has ended already: %s", error)


async def _peek(connection: socket.socket) -> bytes:
    """Return the first bytes, which stay unread. For TLS, that is the whole first record. A browser's record
    takes two packets."""
    await until_readable(connection.fileno())
    first = connection.recv(_PEEK_BYTES, socket.MSG_PEEK)
    # The last two bytes of a record's header are the length of what follows it.
    size = min(_RECORD_HEADER_BYTES + int.from_bytes(first[3:_RECORD_HEADER_BYTES]), _PEEK_BYTES)
    if not first.startswith(_HANDSHAKE_RECORD) or len(first) >= size:
        return first
    # With this low-water mark, the socket counts as readable only once the whole record has arrived.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, size)
    try:
        await until_readable(connection.fileno())
    except asyncio.CancelledError:
        # With unread bytes, closing would reset the connection.
        connection.recv(size)
        raise
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, 1)
    return connection.recv(_PEEK_BYTES, socket.MSG_PEEK)


async def _refuse_plain_text(connection: socket.socket, request: bytes) -> None:
    """Answer plain HTTP with a redirect or an error. Then read until the client closes, because closing with
    unread bytes would reset the connection."""
    message = "the client sent an HTTP request to an HTTPS server: use https://"
    connection.send(redirect_to_https(request) or refusal(400, message))
    connection.shutdown(socket.SHUT_WR)
    async with time_limit(LINGER_SECONDS):
        while True:
            await until_readable(connection.fileno())
            if not connection.recv(65536):
                return
