"""Connections to howbelets.

The apiserver uses its replica's certificate. A howbelet's certificate is checked for the fixed name
`h9s-howbelet` and not for its address, so that the address can change.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import TypeVar

import grpc.aio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.nodes.node_addresses import TUNNEL_PREFIX, address_of, addresses_of
from h9s.apiserver.nodes.node_health import ProbeResult
from h9s.client.connection.grpc_errors import error_of_call
from h9s.client.connection.grpc_transport import BULK_OPTIONS, DrainingChannels, open_channel
from h9s.client.connection.hangs import QUESTION_SECONDS, HangDetector, Patience, ServerHangsError
from h9s.concurrency.time_limit import time_limit
from h9s.config import ClientConfig
from h9s.errors import UnavailableError, UsageError
from h9s.pki import HOWBELET_NAME, Credential
from h9s.raft.transport.connections import split_address

#: For each step of a probe: the connection and the TLS handshake.
_TIMEOUT_SECONDS = 1.0
#: The wait for the connection is split into this many parts. `_connect` explains why.
_WAITS = 10
#: TLS handshakes at the same time: each takes about a millisecond of processor time.
_HANDSHAKES = 32
_Answer = TypeVar("_Answer")


class HowbeletChannels:
    """The channels to howbelets, by address. They are kept open. Without a CA, there is no TLS."""

    def __init__(self, *, ca: bytes, credential: Credential) -> None:
        self.config = ClientConfig(servers=(), ca=ca, certificate=credential.certificate, key=credential.key)
        self._channels: dict[tuple[str, bool], grpc.aio.Channel] = {}
        #: For each address: when its node had last become ready or not ready, as of the last call.
        self._transitions: dict[str, int] = {}
        #: The channels that were replaced, on which calls may still be running.
        self._retired = DrainingChannels()
        self._hangs = HangDetector(self._check_health)

    def use(self, *, ca: bytes, credential: Credential) -> None:
        """Use another certificate and other authorities for new calls."""
        self.config = replace(self.config, ca=ca, certificate=credential.certificate, key=credential.key)
        channels, self._channels = self._channels, {}
        self._retired.add(channels.values())

    def to(self, node: core_pb2.Node, *, bulk: bool = False) -> grpc.aio.Channel:
        """Return the channel to the node's howbelet; it connects when it is used. With `bulk`, return the
        channel for sending files, which waits longer for a busy machine. Raises UnavailableError if the node
        has no address."""
        address, ready = address_of(node), conditions.get(node.status.conditions, "Ready")
        transition = ready.last_transition_time.seconds if ready else 0
        # A machine that loses its power does not close its connections. An idle channel would notice that
        # only by failing its next call, so a node that has been away gets new channels.
        if self._transitions.get(address, transition) != transition:
            earlier = [key for key in self._channels if key[0] == address]
            self._retired.add(self._channels.pop(key) for key in earlier)
        self._transitions[address] = transition
        return self._channel(address, bulk=bulk)

    def _channel(self, address: str, *, bulk: bool) -> grpc.aio.Channel:
        channel = self._channels.get((address, bulk))
        if channel is None:
            options = BULK_OPTIONS if bulk else ()
            channel = open_channel(address, self.config, target_name=HOWBELET_NAME, changed_options=options)
            self._channels[address, bulk] = channel
        return channel

    async def ask(
        self, node: core_pb2.Node, call: Callable[[grpc.aio.Channel], Awaitable[_Answer]]
    ) -> _Answer | str:
        """Return the answer of a node's howbelet, or why there is none."""
        if not conditions.is_true(node.status.conditions, "Ready"):
            return "the node is not ready"
        try:
            return await call(self.to(node))
        except UnavailableError as error:
            return error.message
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.UNIMPLEMENTED:
                return "its howbelet is too old: upgrade it"
            return f"its howbelet does not answer: {error.details() or error.code().name}"

    @asynccontextmanager
    async def awaiting_answer(self, node: core_pb2.Node, patience: Patience) -> AsyncIterator[None]:
        """Watch the node's howbelet while the `with` block waits for a message from it on the channel for
        files. Raises UnavailableError in the block if the howbelet hangs."""
        address = address_of(node)
        try:
            async with self._hangs.waiting_for(address, patience):
                yield
        except ServerHangsError:
            raise UnavailableError(
                f"the howbelet of node {node.metadata.name!r} has stopped answering: "
                "the process hangs or is overloaded"
            ) from None
        self._hangs.heard(address)

    async def _check_health(self, address: str) -> None:
        """Call gRPC's health service to see whether the howbelet answers. Howbelets do not have this service,
        but their refusal comes from their event loop, and so proves that the loop runs."""
        health = health_pb2_grpc.HealthStub(self._channel(address, bulk=True))
        try:
            await health.Check(health_pb2.HealthCheckRequest(), timeout=QUESTION_SECONDS)
        except grpc.aio.AioRpcError as error:
            raise error_of_call(error, address) from error

    async def try_connecting(self, address: str, on_handshake: Callable[[], None]) -> None:
        """Return when a howbelet has answered a call on a new connection. There is no timeout."""
        async with open_channel(address, self.config, target_name=HOWBELET_NAME) as channel:
            await channel.channel_ready()
            on_handshake()
            # Howbelets have no health service. The refusal comes from their event loop, which is all that
            # this has to show.
            with suppress(grpc.aio.AioRpcError):
                await health_pb2_grpc.HealthStub(channel).Check(health_pb2.HealthCheckRequest())

    async def close(self) -> None:
        """Close all channels."""
        self._hangs.close()
        channels, self._channels = self._channels, {}
        for channel in channels.values():
            await channel.close()
        await self._retired.close()


def _has_tunnel() -> bool:
    return any(name.startswith(TUNNEL_PREFIX) for _, name in socket.if_nameindex())


async def _connect(host: str, port: int) -> asyncio.StreamWriter:
    """Open a TCP connection. Raises OSError, also after the timeout. Connecting takes several rounds of the
    event loop, so with a single timer, one pause of this process would make every machine look lost."""
    connecting = asyncio.create_task(asyncio.open_connection(host, port))
    try:
        for _ in range(_WAITS):
            await asyncio.wait({connecting}, timeout=_TIMEOUT_SECONDS / _WAITS)
            if connecting.done():
                return connecting.result()[1]
    finally:
        connecting.cancel()
    raise TimeoutError


class HowbeletProbe:
    """Probes howbelets in three steps, each of which proves more.

    A TCP connection proves only that the machine is up, because the kernel accepts it for a stopped process
    too. A TLS handshake proves that the process runs. An answer to a call proves that its event loop runs.
    """

    def __init__(self, channels: HowbeletChannels, *, has_tunnel: Callable[[], bool] = _has_tunnel) -> None:
        self._channels = channels
        self._has_tunnel = has_tunnel
        self._handshakes = asyncio.Semaphore(_HANDSHAKES)

    async def probe(self, node: core_pb2.Node) -> ProbeResult:
        """Connect to the howbelet of a node."""
        try:
            addresses = addresses_of(node)
        except UnavailableError:
            return ProbeResult.NO_ANSWER
        results = await asyncio.gather(*map(self._probe_at, addresses))
        for proven in (ProbeResult.HEALTHY, ProbeResult.HUNG):
            if proven in results:
                return proven
        # No address has proved that the howbelet runs. With WireGuard, a node has two: the first leads
        # through the tunnel, and the last is the node's own. Prefer the first if this machine has a tunnel,
        # because at the own address of a node behind NAT, another machine may answer.
        return results[0 if self._has_tunnel() else -1]

    async def _probe_at(self, address: str) -> ProbeResult:
        so_far = ProbeResult.NO_ANSWER

        def note_handshake() -> None:
            nonlocal so_far
            so_far = ProbeResult.HUNG

        try:
            host, port = split_address(address)
            writer = await _connect(host, port)
            # An accepted connection shows that the machine is up, which makes the result at least SLOW.
            # A node at a loopback address is an exception. It shares this machine's kernel, which always
            # accepts, so a stopped howbelet counts as a lost machine there.
            if not ip_address(writer.get_extra_info("sockname")[0]).is_loopback:
                so_far = ProbeResult.SLOW
            writer.close()
            async with self._handshakes, time_limit(_TIMEOUT_SECONDS):
                await self._channels.try_connecting(address, note_handshake)
        except ConnectionRefusedError:
            return ProbeResult.REFUSED
        except (OSError, UsageError, ValueError, OverflowError):
            # A timeout, no route, or an address that is not valid.
            return so_far
        return ProbeResult.HEALTHY
