"""gRPC between simulated processes: a client's `Transport` that calls an apiserver's own handlers.

Messages are serialized, take time, and keep their order within a call. The calls of a killed process break at
once; those of a machine that is cut off fall silent until a ping would have failed. Those of a process that
hangs stay open, and it accepts new ones: gRPC's own threads do that without the event loop. A call
whose large message meets a bad port falls silent too.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import AsyncGenerator, Callable, Coroutine, Mapping
from functools import partial
from typing import Any, NoReturn, cast

from cluster.sim.network import LARGE_BYTES
from cluster.sim.whole.loop import SimLoop
from h9s._pb import api_pb2
from h9s.api.machines.machine_names import OwnMachine
from h9s.client.connection.grpc_errors import TRAILER, to_error
from h9s.client.connection.transport import COMMIT_STREAM, Method, NotConnectedError
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, TimeoutExpiredError, UnavailableError

#: Ranges in seconds: of a message's way, and until a client and a server give up a silent connection.
_LATENCY, _CLIENT_PATIENCE, _SERVER_PATIENCE = (0.0002, 0.005), (0.7, 4.5), (2.8, 5.3)
_CONNECT_SECONDS = 1.0
_RESEND_SECONDS = 0.2


class ApiNetwork:
    """All calls. An apiserver's address is the name of its machine."""

    def __init__(self, rng: random.Random) -> None:
        self.rng = rng
        self.servers: dict[str, Process] = {}
        self.unreachable: set[str] = set()
        #: The machines whose ports drop large messages.
        self.bad_ports: set[str] = set()
        #: By machine: the part of all packets that its port loses.
        self.loss: dict[str, float] = {}
        #: The machines whose streams of commits deliver nothing, although their other calls work.
        self.losing_commits: set[str] = set()
        #: The servers whose clocks are so wrong that they accept no certificate.
        self.rejecting: set[str] = set()
        self.calls: dict[Call, None] = {}
        #: The part of all messages that are held up for up to a second, so that caches fall behind.
        self.stalls = 0.0

    def delay(self) -> float:
        """How long the next message takes."""
        return self.rng.random() if self.rng.random() < self.stalls else self.rng.uniform(*_LATENCY)

    def loses_packet(self, first: str, second: str) -> bool:
        """Whether the next packet between these machines is lost."""
        lossy = [self.loss[each] for each in (first, second) if each in self.loss]
        return first != second and any(self.rng.random() < part for part in lossy)

    def connects(self, first: str, second: str) -> bool:
        """Whether packets pass between these machines."""
        return first == second or self.unreachable.isdisjoint((first, second))

    def cut(self, machine: str) -> None:
        """Nothing reaches the machine or leaves it, for as long as it is in `unreachable`."""
        self.unreachable.add(machine)
        for call in list(self.calls):
            if not self.connects(*(end.machine for end in call.ends)):
                call.fall_silent()


class Process:
    """One life of a program: the `Transport` of its clients, and the gRPC server of its services."""

    task: asyncio.Task[Any]

    def __init__(self, network: ApiNetwork, machine: str, certificate: bytes) -> None:
        self.network, self.machine, self.certificate = network, machine, certificate
        self.loop = cast(SimLoop, asyncio.get_running_loop())
        self.is_alive = True
        self.own = OwnMachine()
        self.handlers: dict[str, Any] = {}

    def run(self, main: Coroutine[Any, Any, object], on_end: Callable[[BaseException | None], None]) -> None:
        """Start the program. `on_end` is called if it ends without being killed."""
        self.task = self.loop.create_task_of(self, main)
        self.task.add_done_callback(lambda task: on_end(task.exception()) if self.is_alive else None)

    def kill(self) -> None:
        """Nothing that the program sends from now on arrives, so it cannot say goodbye."""
        self.is_alive = False
        for call in [call for call in self.network.calls if self in call.ends]:
            call.break_off(0.0, 0.0)
        self.task.cancel()
        self.loop.resume(self)

    def add_generic_rpc_handlers(self, handlers: object) -> None:
        """Generated code also registers each of them."""

    def add_registered_method_handlers(self, service: str, handlers: Mapping[str, Any]) -> None:
        self.handlers |= {f"/{service}/{name}": handler for name, handler in handlers.items()}

    async def unary(self, server: str, method: Method[Any, Any], request: Any, *, timeout: float) -> Any:
        call = Call(self, server, method, timeout)
        try:
            async with time_limit(timeout):
                await call.write(request)
                return await call.read()
        except TimeoutError:
            raise TimeoutExpiredError(f"{server}: no answer in {timeout} s") from None
        finally:
            call.cancel()

    async def stream(self, server: str, method: Method[Any, Any], request: Any) -> AsyncGenerator[Any, None]:
        call = Call(self, server, method)
        try:
            await call.write(request)
            while (answer := await call.read()) is not None:
                yield answer
        finally:
            call.cancel()

    def duplex(self, server: str, method: Method[Any, Any]) -> Call:
        return Call(self, server, method)

    async def close(self) -> None:
        """There are no connections apart from calls."""


class _Pipe:
    """One direction of a call. None or an error is its last item."""

    def __init__(self, network: ApiNetwork, message: Any) -> None:
        self._network, self._message = network, message
        self._arrived: asyncio.Queue[bytes | H9sError | None] = asyncio.Queue()
        self._due = 0.0
        self._has_ended = False

    def send(self, item: bytes | H9sError | None, delay: float = 0.0) -> None:
        if not self._has_ended:
            self._has_ended = not isinstance(item, bytes)
            self.afterwards(lambda: self._arrived.put_nowait(item), delay)

    def afterwards(self, act: Callable[[], object], delay: float) -> None:
        loop = asyncio.get_running_loop()
        self._due = max(self._due + 1e-6, loop.time() + delay + self._network.delay())
        loop.call_at(self._due, act)

    def __aiter__(self) -> _Pipe:
        return self

    async def __anext__(self) -> Any:
        item = await self._arrived.get()
        if isinstance(item, bytes):
            return self._message.FromString(item)
        self._arrived.put_nowait(item)
        raise item or StopAsyncIteration


class Call:
    """One call, as the client's `Duplex`."""

    def __init__(
        self, client: Process, address: str, method: Method[Any, Any], timeout: float | None = None
    ) -> None:
        network = self._network = client.network
        self._requests, self._answers = (
            _Pipe(network, method.request),
            _Pipe(network, method.response),
        )
        server = network.servers[address]
        self.ends = (client, server)
        self._is_commit_stream = method.path == COMMIT_STREAM.path
        if not network.connects(client.machine, address):
            self._answers.send(NotConnectedError(f"{address}: no answer"), _CONNECT_SECONDS)
        elif address in network.rejecting:
            self._answers.send(NotConnectedError(f"{address}: the handshake failed"))
        elif not (client.is_alive and server.is_alive):
            self._answers.send(NotConnectedError(f"{address}: Connection refused"))
        else:
            network.calls[self] = None
            context = _Context(client, partial(self._send, self._answers), timeout)
            serving = self._serve(server.handlers[method.path], context)
            self._serving = server.loop.create_task_of(server, serving)

    async def _serve(self, handler: Any, context: _Context) -> None:
        serve = handler.unary_unary or handler.unary_stream or handler.stream_unary or handler.stream_stream
        try:
            request = self._requests if handler.request_streaming else await anext(self._requests)
            if (answer := await serve(request, context)) is not None:
                await context.write(answer)
            self._answers.send(None)
        except H9sError as error:
            self._answers.send(error)
        finally:
            self._network.calls.pop(self, None)

    async def write(self, request: Any) -> None:
        is_lost = self._is_commit_stream and self.ends[0].machine in self._network.losing_commits
        if self in self._network.calls and not is_lost:
            self._send(self._requests, request.SerializeToString())

    def _send(self, pipe: _Pipe, data: bytes) -> None:
        machines = {end.machine for end in self.ends}
        if len(data) > LARGE_BYTES and len(machines) > 1 and machines & self._network.bad_ports:
            self.fall_silent()
        else:
            # TCP sends a lost packet again, and doubles its wait each time.
            delay = 0.0
            while self._network.loses_packet(*(end.machine for end in self.ends)):
                delay = 2 * delay + _RESEND_SECONDS
            pipe.send(data, delay)

    async def done_writing(self) -> None:
        if self in self._network.calls:
            self._requests.send(None)

    async def read(self) -> Any:
        try:
            return await anext(self._answers, None)
        except H9sError as error:
            self.ends[0].own.notice(error)
            raise

    def cancel(self) -> None:
        self.break_off(0.0, 0.0)

    def fall_silent(self) -> None:
        """No further message arrives. Each end notices that when a ping would have failed."""
        rng = self._network.rng
        self.break_off(rng.uniform(*_CLIENT_PATIENCE), rng.uniform(*_SERVER_PATIENCE))

    def break_off(self, client_seconds: float, server_seconds: float) -> None:
        """No further message is sent. The two ends notice that after these times."""
        if self in self._network.calls:
            del self._network.calls[self]
            self._answers.send(UnavailableError("the connection broke"), client_seconds)
            self._requests.afterwards(self._serving.cancel, server_seconds)


class _Context:
    """What handlers use of gRPC's ServicerContext."""

    def __init__(self, client: Process, send: Callable[[bytes], None], timeout: float | None) -> None:
        self._send = send
        self.auth_context = lambda: {"x509_pem_cert": [client.certificate]}
        self.invocation_metadata = lambda: (("user-agent", client.own.agent),)
        self.peer = lambda: "ipv4:127.0.0.1:1"
        self.time_remaining = lambda: timeout

    async def write(self, answer: Any) -> None:
        self._send(answer.SerializeToString())

    async def abort(self, _code: object, _message: str, trailers: Any) -> NoReturn:
        raise to_error(api_pb2.ErrorDetail.FromString(dict(trailers)[TRAILER]))
