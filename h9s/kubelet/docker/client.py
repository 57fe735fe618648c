"""The one client of the Docker Engine's API: HTTP/1.1 over the engine's Unix socket, or over plain TCP.

`call` reads a whole answer, over connections that stay open. `stream` reads an answer while it arrives
(events, logs, pulls), or takes the connection over (exec, attach).

The Docker SDK would block a thread for as long as a stream lives, and needs three times the processor time
for a call.
"""

from __future__ import annotations

import asyncio
import json
import select
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote, urlencode, urlsplit

import h11

from h9s.client.http.exchange import Exchange
from h9s.client.http.streams import SocketConnection
from h9s.clock import Clock
from h9s.concurrency.tasks import abandon, shielded
from h9s.concurrency.time_limit import time_limit
from h9s.errors import UnavailableError
from h9s.kubelet import metrics
from h9s.kubelet.runtime.interface import ExecOutput, GoneError, RuntimeFailureError, RuntimeUnavailableError

#: How an engine's address may begin.
ADDRESS_SCHEMES = ("unix://", "http+unix://", "tcp://", "http://")
#: The oldest engine API that has everything used here.
_MINIMUM_API_VERSION = (1, 40)
#: How many calls that change something run at a time. Beyond about eight the engine gets no faster, and one
#: burst of pods must not block everybody else.
_MAX_CHANGES = 8
#: Reads have their own limit, because they are short and every start of a container waits for several.
_MAX_READS = 4
#: Calls for a container's usage only wait for the engine's next measurement, and must not hold up reads.
_MAX_STATS = 256
#: An engine under load may take long to start a container; one that takes longer than this hangs.
_TIMEOUT_SECONDS = 120
_BUFFER_BYTES = 1024 * 1024
#: The engine sends stdout and stderr in frames. The first byte of a frame's header says what it holds.
_STDERR = 2
_SYSTEM_ERROR = 3
#: Refusals that mean that a container, or the one whose namespaces it joins, is gone. The last two are
#: Podman's.
_GONE = (
    "No such container",
    "non running container",
    "some dependencies of container",
    "cannot get namespace path unless",
)
#: Parts of the messages with which Docker and Podman refuse a request because the container does not run.
_NOT_RUNNING = ("is not running", "can only kill running", "can only create exec", "container state improper")


class _Connection(NamedTuple):
    """One connection to the engine, with the state of its HTTP exchange."""

    http: Exchange
    writer: asyncio.StreamWriter


class Response:
    """An answer whose headers have arrived. `writer` is the connection's."""

    def __init__(self, status: int, http: Exchange, writer: asyncio.StreamWriter) -> None:
        self.status = status
        self.writer = writer
        self._http = http

    async def read(self) -> bytes:
        """Return the whole body. Raises RuntimeUnavailableError if the connection breaks."""
        return b"".join([piece async for piece in self.pieces()])

    async def pieces(self) -> AsyncGenerator[bytes, None]:
        """Yield the body as it arrives, or after an upgrade all that the engine sends. Raises
        RuntimeUnavailableError if the connection breaks."""
        read = self._http.read_body
        if self.status == HTTPStatus.SWITCHING_PROTOCOLS:
            read = self._http.stream.read
            if early := self._http.after_upgrade():
                yield early
        try:
            while piece := await read():
                yield piece
        except UnavailableError as error:
            raise RuntimeUnavailableError(f"the Docker Engine's answer is incomplete: {error}") from error

    async def json_lines(self) -> AsyncGenerator[dict[str, Any], None]:
        """Yield the JSON objects of a body that has one on each line."""
        rest = b""
        async for piece in self.pieces():
            *lines, rest = (rest + piece).split(b"\n")
            for line in lines:
                if line.strip():
                    yield json.loads(line)

    async def frames(self) -> AsyncGenerator[ExecOutput, None]:
        """Yield the frames of a body in which the engine multiplexes stdout and stderr: each has a header of
        eight bytes, which begins with the frame's kind and ends with four bytes for the length of its
        data."""
        async for together in self.frame_blocks():
            for frame in together:
                yield frame

    async def frame_blocks(self) -> AsyncGenerator[list[ExecOutput], None]:
        """Yield the same as `frames`, in lists of the frames that arrived together. Raises
        RuntimeFailureError where the engine reports an error of its own in between, for example because it
        cannot read a log."""
        rest = b""
        async for piece in self.pieces():
            data, position = rest + piece, 0
            frames: list[ExecOutput] = []
            while (begin := position + 8) <= len(data):
                end = begin + int.from_bytes(data[position + 4 : begin], "big")
                if end > len(data):
                    break
                kind = data[position]
                if kind == _SYSTEM_ERROR:
                    if frames:
                        yield frames
                    message = data[begin:end].decode(errors="replace").strip()
                    raise RuntimeFailureError(f"the Docker Engine reports: {message}")
                frames.append(ExecOutput(data[begin:end], is_stderr=kind == _STDERR))
                position = end
            rest = data[position:]
            if frames:
                yield frames


class DockerClient:
    """A client of one engine. It belongs to one event loop.

    Raises RuntimeUnavailableError if the engine does not answer, GoneError if the container or image does
    not exist, and RuntimeFailureError with the engine's message for every other refusal.
    """

    def __init__(self, address: str, *, clock: Clock) -> None:
        """Create a client for `address`, such as `unix:///var/run/docker.sock` or `tcp://host:port`."""
        self.address = address
        self._clock = clock
        #: What comes before each path, such as `/v1.41`. It is None until the client has connected.
        self._prefix: str | None = None
        #: Whether the engine could not ask containerd for its version at the last `connect`. It is false for
        #: Podman, which has no containerd.
        self.misses_containerd = False
        #: The versions of the engine's parts at the last `connect`, by names such as "runc".
        self.components: Mapping[str, str] = {}
        self._changes = asyncio.Semaphore(_MAX_CHANGES)
        self._reads = asyncio.Semaphore(_MAX_READS)
        self._stats = asyncio.Semaphore(_MAX_STATS)
        self._idle: list[_Connection] = []
        #: The requests of `call` that are in progress, including those whose callers were cancelled.
        self._exchanges: set[asyncio.Task[Any]] = set()

    async def connect(self) -> str:
        """Agree on an API version, and return it. Raises RuntimeUnavailableError, also where the engine is
        too old."""
        try:
            answer = await self._exchange("GET", "/version", b"")
            version = str(answer["ApiVersion"])
            parts = {each["Name"]: str(each.get("Version")) for each in answer.get("Components") or ()}
            numbers = tuple(map(int, version.split(".")))
        except RuntimeFailureError as error:
            raise RuntimeUnavailableError(
                f"no Docker Engine responds at {self.address}: {error.message}"
            ) from error
        except (KeyError, TypeError, ValueError) as error:
            raise RuntimeUnavailableError(f"{self.address} does not respond like a Docker Engine") from error
        if numbers < _MINIMUM_API_VERSION:
            raise RuntimeUnavailableError(
                f"the Docker Engine at {self.address} is too old: it speaks version {version} of its API, "
                f"and {'.'.join(map(str, _MINIMUM_API_VERSION))} is needed (Docker 19.03)"
            )
        self._prefix, self.components = f"/v{version}", parts
        self.misses_containerd = "Engine" in parts and "containerd" not in parts
        return version

    async def call(
        self,
        operation: str,
        method: str,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | bytes = b"",
    ) -> Any:
        """Send a request and return the JSON of its answer, or None if it is empty. `operation` is its name
        in metrics. A `body` that is a mapping is sent as JSON.

        If the caller is cancelled, the request continues, and still counts among the calls that may run at a
        time. It must continue because newer engines abort an operation when the connection closes, and would
        leave a container half started.
        """
        target = self._target(path, query)
        started = self._clock.monotonic()
        try:
            limit = self._limit_for(operation, method)
            await limit.acquire()
            exchange = asyncio.create_task(self._exchange(method, target, body), name=f"docker {operation}")
            self._exchanges.add(exchange)
            exchange.add_done_callback(self._exchanges.discard)
            exchange.add_done_callback(lambda _: limit.release())
            try:
                return await shielded(exchange)
            except asyncio.CancelledError:
                abandon(exchange)
                raise
        except RuntimeFailureError as error:
            metrics.OPERATION_ERRORS.labels(operation, error.reason).inc()
            raise
        finally:
            metrics.OPERATION_SECONDS.labels(operation).observe(self._clock.monotonic() - started)

    @asynccontextmanager
    async def stream(
        self,
        method: str,
        path: str,
        *,
        query: Mapping[str, Any] | None = None,
        body: Mapping[str, Any] | bytes | AsyncIterable[bytes] = b"",
        headers: Mapping[str, str] | None = None,
        upgrade: bool = False,
    ) -> AsyncIterator[Response]:
        """Send a request and wait for the headers of a successful answer. The connection closes with the
        block.

        With `upgrade`, the connection is taken over as a raw stream in both directions. `body` may be the
        chunks of a tar archive, none of them empty.
        """
        target = self._target(path, query)
        connection_headers = (
            {"Connection": "Upgrade", "Upgrade": "tcp"} if upgrade else {"Connection": "close"}
        )
        connection = await self._open()
        try:
            response = await _send(
                connection, method, target, body, {**connection_headers, **(headers or {})}
            )
            if _is_refusal(response):
                raise _refusal(response, await response.read())
            yield response
        finally:
            connection.writer.close()

    async def close(self) -> None:
        """Wait for the exchanges in progress, and close all connections that no stream uses."""
        if self._exchanges:
            await asyncio.wait(self._exchanges)
        while self._idle:
            _, writer = self._idle.pop()
            writer.close()
            with suppress(OSError):
                await writer.wait_closed()

    def _limit_for(self, operation: str, method: str) -> asyncio.Semaphore:
        if operation == "stats":
            return self._stats
        return self._reads if method == "GET" else self._changes

    def _target(self, path: str, query: Mapping[str, Any] | None) -> str:
        if self._prefix is None:
            raise RuntimeUnavailableError("there is no connection to the Docker Engine yet")
        return f"{self._prefix}{quote(path, safe='/:@')}" + (
            f"?{urlencode(query, doseq=True)}" if query else ""
        )

    async def _exchange(self, method: str, target: str, body: Mapping[str, Any] | bytes) -> Any:
        connection: _Connection | None = None
        try:
            async with time_limit(_TIMEOUT_SECONDS):
                connection = self._take_idle() or await self._open()
                response = await _send(connection, method, target, body, {})
                content = await response.read()
            if _is_refusal(response):
                raise _refusal(response, content)
            # Podman answers some requests with an empty line.
            return json.loads(content) if content.strip() else None
        except TimeoutError:
            message = f"the Docker Engine did not respond within {_TIMEOUT_SECONDS} s"
            raise RuntimeUnavailableError(message) from None
        except ValueError as error:
            raise RuntimeUnavailableError(f"the Docker Engine's answer is not JSON: {error}") from error
        finally:
            if connection is not None and connection.http.prepare_next():
                self._idle.append(connection)
            elif connection is not None:
                connection.writer.close()

    def _take_idle(self) -> _Connection | None:
        while self._idle:
            idle = self._idle.pop()
            if _is_open(idle.writer):
                return idle
            idle.writer.close()
        return None

    async def _open(self) -> _Connection:
        parts = urlsplit(self.address)
        try:
            if parts.scheme in ("unix", "http+unix"):
                reader, writer = await asyncio.open_unix_connection(parts.path, limit=_BUFFER_BYTES)
            elif parts.scheme in ("tcp", "http"):
                host = parts.hostname or "localhost"
                port = parts.port or 2375
                reader, writer = await asyncio.open_connection(host, port, limit=_BUFFER_BYTES)
            else:
                raise RuntimeUnavailableError(f"its address {self.address!r} is neither unix:// nor tcp://")
        except (OSError, ValueError) as error:
            raise RuntimeUnavailableError(f"the Docker Engine is not responding: {error}") from error
        return _Connection(Exchange(SocketConnection(reader, writer)), writer)


def _is_open(writer: asyncio.StreamWriter) -> bool:
    """Return whether an idle connection is still open.

    The kernel is asked, because the event loop may not have noticed yet that the engine has closed it. The
    engine sends nothing on an idle connection, so the socket is readable only if it is closed.
    """
    if writer.is_closing():
        return False
    poller = select.poll()
    poller.register(writer.get_extra_info("socket"), select.POLLIN)
    return not poller.poll(0)


def says_not_running(error: RuntimeFailureError) -> bool:
    """Return whether the engine refuses something because the container does not run."""
    return any(text in error.message for text in _NOT_RUNNING)


async def _send(
    connection: _Connection,
    method: str,
    target: str,
    body: Mapping[str, Any] | bytes | AsyncIterable[bytes],
    headers: Mapping[str, str],
) -> Response:
    """Send a request and wait for the headers of its answer."""
    if isinstance(body, AsyncIterable):
        data, framing = [], {"Transfer-Encoding": "chunked"}
    else:
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        data = [h11.Data(content)]
        framing = {"Content-Length": str(len(content))}
    is_archive = bool(body) and not isinstance(body, Mapping)
    sent = {
        "Host": "docker",
        "Content-Type": "application/x-tar" if is_archive else "application/json",
        **framing,
        **headers,
    }
    http, writer = connection
    try:
        await http.send(h11.Request(method=method, target=target, headers=list(sent.items())), *data)
        if isinstance(body, AsyncIterable):
            await _send_chunks(connection, body)
        await http.send(h11.EndOfMessage())
    except (OSError, h11.LocalProtocolError) as error:
        raise RuntimeUnavailableError(f"cannot send a request to the Docker Engine: {error}") from error
    try:
        return Response((await http.read_head()).status_code, http, writer)
    except UnavailableError as error:
        raise RuntimeUnavailableError(f"the Docker Engine is not responding: {error}") from error


async def _send_chunks(connection: _Connection, chunks: AsyncIterable[bytes]) -> None:
    async for chunk in chunks:
        await connection.http.send(h11.Data(chunk))
        if connection.writer.is_closing():
            # The engine unpacks the archive while it arrives. Its reason for stopping is lost with the
            # connection.
            message = "the Docker Engine stopped reading the archive: it has stopped, or its disk is full"
            raise RuntimeUnavailableError(message)


def _is_refusal(response: Response) -> bool:
    # 101: the connection is a raw stream now. 304: there is nothing to do, for example because the container
    # runs already.
    return response.status not in (101, 304) and not 200 <= response.status < 300


def _refusal(response: Response, content: bytes) -> RuntimeFailureError:
    try:
        message = str(json.loads(content)["message"])
    except (ValueError, KeyError, TypeError):
        message = content.decode(errors="replace").strip() or f"status {response.status}"
    is_gone = response.status == HTTPStatus.NOT_FOUND or any(text in message for text in _GONE)
    return GoneError(message) if is_gone else RuntimeFailureError(message)
