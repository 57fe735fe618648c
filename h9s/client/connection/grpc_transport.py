"""gRPC as a `Transport`: channels with mutual TLS, tuned to detect a dead server quickly.

There is one channel per server, opened when it is first needed. This module retries nothing. Pings do not
show whether a server's event loop runs: see `h9s.client.connection.hangs` for that.

A cluster's *generation* is the time at which it was last restored. A daemon's configuration names one, so
that the daemon talks only to the apiservers of that generation.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, Callable, Iterable, Sequence
from functools import partial
from typing import Any, Generic, TypeVar, cast

import grpc
import grpc.aio
from google.protobuf.message import Message

from h9s._pb import api_pb2
from h9s.api.access.oidc import AUTHORIZATION_KEY
from h9s.api.machines.machine_names import OWN
from h9s.client.connection.grpc_errors import is_slow_handshake, translate
from h9s.client.connection.shared_commit_stream import SharedCommitStream
from h9s.client.connection.transport import (
    COMMIT_STREAM,
    ClientClosedError,
    Duplex,
    Method,
    UntrustedServerError,
)
from h9s.clock import Clock, SystemClock
from h9s.config import ClientConfig
from h9s.server_names import APISERVER_NAME, apiserver_name

Q = TypeVar("Q", bound=Message)
R = TypeVar("R", bound=Message)

Metadata = tuple[tuple[str, bytes], ...]

_SYSTEM_CLOCK = SystemClock()

#: The largest message, in bytes, in either direction.
MAX_MESSAGE_BYTES = 64 * 1024 * 1024

#: The user agent of a client that wants to be refused by the apiservers of later generations.
DAEMON_AGENT = "h9s-daemon"

#: Despite its name, this option is how long gRPC tries to connect, handshakes included.
_CONNECT_LIMIT = "grpc.min_reconnect_backoff_ms"
#: A transport doubles that limit for a server whose handshakes take longer, up to this.
_LONGEST_CONNECT_MS = 16_000

#: The options of every channel to a server of h9s.
CHANNEL_OPTIONS: tuple[tuple[str, Any], ...] = (
    # Reconnect soon after a server is back, and give up an attempt that hangs after a second.
    ("grpc.initial_reconnect_backoff_ms", 100),
    (_CONNECT_LIMIT, 1000),
    ("grpc.max_reconnect_backoff_ms", 500),
    # Detect a server that is cut off within little more than a second, on streams too. The kernel of a frozen
    # server still acknowledges pings, so these options do not find that one soon.
    ("grpc.keepalive_time_ms", 500),
    ("grpc.keepalive_timeout_ms", 700),
    ("grpc.http2.max_pings_without_data", 0),
    # The caller retries: it knows about request ids and other servers.
    ("grpc.enable_retries", 0),
    ("grpc.service_config_disable_resolution", 1),
    # Each client has its own connections, and none through a proxy from the environment.
    ("grpc.use_local_subchannel_pool", 1),
    ("grpc.enable_http_proxy", 0),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
)

#: For the daemons of a cluster, which hold watches open all day. They ping less often, because each ping
#: wakes both sides. That is still often enough to leave a lost server before its node counts as lost or a
#: Lease expires. Unary calls have their own timeouts.
_DAEMON_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.keepalive_time_ms", 2000),
    # Ends the connection to a server that is frozen. By default gRPC waits a minute for a ping's answer.
    ("grpc.http2.ping_timeout_ms", 5000),
)

#: For howbelets, of which there may be thousands. They ping every 2 seconds. An apiserver pings only clients
#: that are silent for longer than that, so the howbelet's pings show both sides that the other one is alive.
PATIENT_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 2500),
)

#: For transfers of files. On a slow link, the answer to a ping waits behind their data.
BULK_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.keepalive_time_ms", 2000),
    ("grpc.keepalive_timeout_ms", 5000),
    ("grpc.http2.ping_timeout_ms", 60_000),
    (_CONNECT_LIMIT, 3000),
)

#: For single calls that have no other server to turn to. Only the call's own timeout should end them.
UNHURRIED_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.keepalive_timeout_ms", 60_000),
    ("grpc.http2.ping_timeout_ms", 60_000),
    (_CONNECT_LIMIT, 60_000),
)

#: For servers: accept as many pings as these channels send.
SERVER_OPTIONS: tuple[tuple[str, Any], ...] = (
    ("grpc.http2.min_recv_ping_interval_without_data_ms", 100),
    ("grpc.http2.max_ping_strikes", 0),
    ("grpc.keepalive_permit_without_calls", 1),
    ("grpc.max_receive_message_length", MAX_MESSAGE_BYTES),
    ("grpc.max_send_message_length", MAX_MESSAGE_BYTES),
    ("grpc.so_reuseport", 0),
)

#: Everything that a gRPC call raises. The last two mean that the call had already ended.
_CALL_ERRORS = (
    grpc.aio.AioRpcError,
    asyncio.CancelledError,
    grpc.aio.UsageError,
    asyncio.InvalidStateError,
)

#: How long a call on a replaced channel may last, in seconds.
_DRAIN_SECONDS = 3600.0
#: A gateway has a stream for each user that writes. Above this number, the least recently used is closed.
MAX_COMMIT_STREAMS = 256


def open_channel(
    server: str,
    config: ClientConfig,
    *,
    target_name: str = APISERVER_NAME,
    changed_options: Sequence[tuple[str, Any]] = (),
) -> grpc.aio.Channel:
    """Return a channel to `server`, whose certificate must have the DNS name `target_name`.

    With a CA but no client certificate, only the server is authenticated.
    """
    options = dict(CHANNEL_OPTIONS) | dict(changed_options)
    if not config.ca:
        return grpc.aio.insecure_channel(server, options=[*options.items()])
    credentials = grpc.ssl_channel_credentials(
        root_certificates=config.ca,
        private_key=config.key or None,
        certificate_chain=config.certificate or None,
    )
    if config.generation is not None and target_name == APISERVER_NAME:
        # The expected name contains the generation. So TLS itself rejects every apiserver from before a
        # restore, whichever version of h9s it runs.
        target_name = apiserver_name(config.generation)
        # `OWN.agent` tells the apiserver on which machine this daemon runs.
        options["grpc.primary_user_agent"] = DAEMON_AGENT + OWN.agent
    options["grpc.ssl_target_name_override"] = target_name
    return grpc.aio.secure_channel(server, credentials, options=[*options.items()])


class DrainingChannels:
    """Channels that get no new calls, but may finish those that they have. They belong to one event loop."""

    def __init__(self) -> None:
        self._closing: dict[grpc.aio.Channel, asyncio.Task[None]] = {}

    def add(self, channels: Iterable[grpc.aio.Channel], *, seconds: float = _DRAIN_SECONDS) -> None:
        """Give these channels `seconds` to finish their calls. gRPC itself disconnects a channel that is idle
        for long."""
        for channel in channels:
            closing = self._close_later(channel, seconds)
            self._closing[channel] = asyncio.create_task(closing, name="old-channel")

    async def close(self) -> None:
        """Cancel the calls that are left."""
        closing, self._closing = self._closing, {}
        for channel, task in closing.items():
            task.cancel()
            await channel.close()

    async def _close_later(self, channel: grpc.aio.Channel, seconds: float) -> None:
        # gRPC's own grace period is not used, because `close` could not cut it short.
        await asyncio.sleep(seconds)
        self._closing.pop(channel, None)
        await channel.close()


class GrpcTransport:
    """A Transport over gRPC channels, one for each server. It belongs to one event loop."""

    def __init__(
        self,
        config: ClientConfig,
        *,
        target_name: str = APISERVER_NAME,
        clock: Clock = _SYSTEM_CLOCK,
        changed_options: Sequence[tuple[str, Any]] = (),
    ) -> None:
        """Make a transport without channels.

        `clock` is needed to check certificates. `changed_options` are options of channels, in addition to
        `CHANNEL_OPTIONS`.
        """
        self._config = config
        self._clock = clock
        self._draining = DrainingChannels()
        self._target_name = target_name
        # Only the configuration of a daemon is bound to a generation.
        usual = CHANNEL_OPTIONS if config.generation is None else CHANNEL_OPTIONS + _DAEMON_OPTIONS
        self._options = dict(usual) | dict(changed_options)
        self._channels: dict[str, grpc.aio.Channel] = {}
        #: For servers that were slow to connect to: the limit in milliseconds, and when it may grow again.
        self._connect_limits: dict[str, tuple[int, float]] = {}
        self._callables: dict[tuple[str, str], Any] = {}
        self._commit_streams: dict[tuple[str, Metadata], SharedCommitStream] = {}
        self._closed = False
        #: Set whenever a call fails with UntrustedServerError: the server is of another cluster or
        #: generation, or one side's certificate is not valid.
        self.met_stranger = asyncio.Event()

    async def unary(
        self, server: str, method: Method[Q, R], request: Q, *, timeout: float, metadata: Metadata = ()
    ) -> R:
        """Send one request and return its answer. Commits in quick succession share a stream."""
        if isinstance(request, api_pb2.CommitRequest):
            commits = self.commit_stream(server, metadata)
            if commits.accepts(request):
                return cast(R, await commits.send(request, timeout=timeout))
        return await self.call(server, method, request, timeout=timeout, metadata=metadata)

    async def call(
        self, server: str, method: Method[Q, R], request: Q, *, timeout: float, metadata: Metadata
    ) -> R:
        """Send one request as `unary` does, but always in a call of its own."""
        try:
            call = self._callable(server, method, "unary_unary")
            return cast(R, await call(request, timeout=timeout, metadata=self._with_token(metadata)))
        except _CALL_ERRORS as error:
            raise self._translated(error, server) from error

    async def stream(
        self, server: str, method: Method[Q, R], request: Q, *, metadata: Metadata = ()
    ) -> AsyncGenerator[R, None]:
        call: grpc.aio.UnaryStreamCall[Q, R] = self._callable(server, method, "unary_stream")(
            request, metadata=self._with_token(metadata)
        )
        try:
            async for response in call:
                yield response
        except _CALL_ERRORS as error:
            raise self._translated(error, server) from error
        finally:
            call.cancel()

    def duplex(self, server: str, method: Method[Q, R], *, metadata: Metadata = ()) -> Duplex[Q, R]:
        call = self._callable(server, method, "stream_stream")(metadata=self._with_token(metadata))
        return GrpcDuplex(call, server, self._translated)

    def is_connected(self, server: str) -> bool:
        """Return whether there is a connection to this server, whose process has completed the handshake."""
        channel = self._channels.get(server)
        return channel is not None and channel.get_state() is grpc.ChannelConnectivity.READY

    def use(self, config: ClientConfig) -> None:
        """Use this certificate and trust these CAs from the next call on.

        Calls in progress continue, unless the new configuration has another generation.
        """
        seconds = _DRAIN_SECONDS if config.generation == self._config.generation else 0.0
        self._config = config
        for commits in self._commit_streams.values():
            commits.drain()
        channels, self._channels = self._channels, {}
        self._callables.clear()
        self._draining.add(channels.values(), seconds=seconds)

    async def close(self) -> None:
        self._closed = True
        for commits in self._commit_streams.values():
            commits.close()
        channels, self._channels = self._channels, {}
        self._callables.clear()
        for channel in channels.values():
            await channel.close()
        await self._draining.close()

    def _with_token(self, metadata: Metadata) -> Metadata:
        """Return the metadata with the present ID token, if the client has one."""
        if self._config.id_token is None or AUTHORIZATION_KEY in dict(metadata):
            return metadata
        return (*metadata, (AUTHORIZATION_KEY, f"Bearer {self._config.id_token()}".encode()))

    def _translated(self, error: BaseException, server: str) -> BaseException:
        translated = translate(error, server, self._config, clock=self._clock)
        if is_slow_handshake(translated):
            self._allow_more_time(server)
        if isinstance(translated, UntrustedServerError):
            self.met_stranger.set()
        # If the cluster has refused this machine's claim to its name, tell the supervisor.
        OWN.notice(translated)
        return translated

    def _connect_limit(self, server: str) -> tuple[int, float]:
        return self._connect_limits.get(server, (self._options[_CONNECT_LIMIT], -math.inf))

    def _allow_more_time(self, server: str) -> None:
        """Replace the server's channel by one with twice the connect timeout.

        Otherwise gRPC would abort and restart the handshake for ever, and keep a slow machine too busy to
        finish one.
        """
        limit, earliest = self._connect_limit(server)
        now = self._clock.monotonic()
        # All calls on a channel report the same failure. `earliest` lets it double the timeout only once.
        if limit >= _LONGEST_CONNECT_MS or now < earliest or server not in self._channels:
            return
        self._connect_limits[server] = (2 * limit, now + limit / 1000)
        self._draining.add([self._channels.pop(server)], seconds=0.0)
        self._callables = {key: each for key, each in self._callables.items() if key[0] != server}

    def commit_stream(self, server: str, metadata: Metadata) -> SharedCommitStream:
        """Return the stream for Commits to the server that have this metadata."""
        # A new token needs a new stream.
        metadata = self._with_token(metadata)
        # The stream is removed and inserted again, so the first entry is always the least recently used.
        streams = self._commit_streams
        commits = streams.pop((server, metadata), None)
        if commits is None:
            if len(streams) >= MAX_COMMIT_STREAMS:
                streams.pop(next(iter(streams))).drain()
            open_stream = partial(self.duplex, server, COMMIT_STREAM, metadata=metadata)
            commits = SharedCommitStream(open_stream, server, clock=self._clock)
        streams[server, metadata] = commits
        return commits

    def _callable(self, server: str, method: Method[Q, R], shape: str) -> Any:
        """Return gRPC's cached callable for a method. `shape` names its type, such as "unary_stream"."""
        found = self._callables.get((server, method.path))
        if found is None:
            if self._closed:
                raise ClientClosedError("this client is closed")
            if server not in self._channels:
                options = self._options | {_CONNECT_LIMIT: self._connect_limit(server)[0]}
                self._channels[server] = open_channel(
                    server, self._config, target_name=self._target_name, changed_options=[*options.items()]
                )
            found = getattr(self._channels[server], shape)(
                method.path,
                request_serializer=method.request.SerializeToString,
                response_deserializer=method.response.FromString,
            )
            self._callables[server, method.path] = found
        return found


class GrpcDuplex(Generic[Q, R]):
    """A gRPC call as a `Duplex`."""

    def __init__(
        self,
        call: grpc.aio.StreamStreamCall[Q, R],
        server: str,
        translated: Callable[[BaseException, str], BaseException],
    ) -> None:
        self._call = call
        self._server = server
        self._translated = translated

    async def write(self, request: Q) -> None:
        try:
            await self._call.write(request)
        except _CALL_ERRORS as error:
            raise self._translated(error, self._server) from error

    async def done_writing(self) -> None:
        try:
            await self._call.done_writing()
        except _CALL_ERRORS as error:
            raise self._translated(error, self._server) from error

    async def read(self) -> R | None:
        try:
            response = await self._call.read()
        except _CALL_ERRORS as error:
            raise self._translated(error, self._server) from error
        return None if response is grpc.aio.EOF else cast(R, response)

    def cancel(self) -> None:
        self._call.cancel()
