"""The client of the Docker Engine's API, against a small server on a Unix socket."""

import asyncio
import json
import socket
from contextlib import aclosing
from dataclasses import dataclass, field
from typing import Any

import h11
import pytest

from cluster.slowness import scaled
from h9s.client.http.exchange import Exchange
from h9s.clock import SystemClock
from h9s.kubelet.docker.client import DockerClient, Response
from h9s.kubelet.docker.labels import Owner
from h9s.kubelet.docker.runtime import DockerRuntime
from h9s.kubelet.runtime.interface import (
    ContainerSample,
    ExecOutput,
    GoneError,
    RuntimeFailureError,
    RuntimeUnavailableError,
)
from tests.loose_errors import LooseErrors
from tests.stream_server import StreamServer

STDOUT, STDERR, SYSTEM_ERROR = 1, 2, 3
#: Status, headers and body; None: the connection closes without an answer.
Answer = tuple[int, dict[str, str], bytes] | None


def frame(kind, data):
    return bytes([kind, 0, 0, 0]) + len(data).to_bytes(4, "big") + data


def chunked(*chunks):
    return b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks) + b"0\r\n\r\n"


@dataclass
class Request:
    method: str
    target: str
    headers: dict[str, str]
    body: bytes


@dataclass
class FakeEngine:
    """Answers every request with the next of `answers`, or with a default one."""

    version: str = "1.41"
    connections: int = 0
    requests: list[Request] = field(default_factory=list)
    answers: list[Answer] = field(default_factory=list)
    #: While it is not set, nothing but the version is answered.
    may_answer: asyncio.Event = field(default_factory=asyncio.Event)
    #: How many requests waited for an answer at the same time.
    most_at_once: int = 0
    _waiting: int = 0
    #: The last connection.
    writer: Any = None

    def __post_init__(self):
        self.may_answer.set()

    async def serve(self, reader, writer):
        self.connections += 1
        self.writer = writer
        while head := (await reader.readuntil(b"\r\n\r\n")).decode().strip():
            first, *lines = head.split("\r\n")
            method, target, _ = first.split(" ")
            headers = dict(line.split(": ", 1) for line in lines)
            body = await reader.readexactly(int(headers["Content-Length"]))
            answer: Answer
            if target == "/version":
                answer = (200, {}, json.dumps({"ApiVersion": self.version}).encode())
            else:
                self.requests.append(Request(method, target, headers, body))
                self._waiting += 1
                self.most_at_once = max(self.most_at_once, self._waiting)
                await self.may_answer.wait()
                self._waiting -= 1
                answer = self.answers.pop(0) if self.answers else (200, {}, '{"Id": "é"}'.encode())
            if answer is None:
                return
            status, sent, content = answer
            if "Transfer-Encoding" not in sent:
                sent = {"Content-Length": str(len(content)), **sent}
            lines = [f"HTTP/1.1 {status} Some Reason", *(f"{name}: {value}" for name, value in sent.items())]
            writer.write("\r\n".join([*lines, "", ""]).encode() + content)
            await writer.drain()
            if sent.get("Connection") == "close":
                return


@pytest.fixture
async def engine():
    return FakeEngine()


@pytest.fixture
async def server(engine, tmp_path):
    async with StreamServer(engine.serve) as server:
        server.listen_at(tmp_path / "engine.sock")
        yield server


@pytest.fixture
async def client(server, tmp_path):
    client = DockerClient(f"unix://{tmp_path}/engine.sock", clock=SystemClock())
    await client.connect()
    yield client
    await client.close()


async def inspect(client, container_id="abc"):
    return await client.call("inspect", "GET", f"/containers/{container_id}/json")


async def test_one_connection_serves_call_after_call(engine, client):
    engine.answers = [
        (200, {"Transfer-Encoding": "chunked"}, chunked(b'{"Id":', b' "in chunks"}')),
        (204, {}, b""),
        (304, {}, b""),
        (404, {}, b'{"message": "No such container: abc"}'),
    ]
    assert await inspect(client) == {"Id": "in chunks"}
    assert await client.call("kill", "POST", "/containers/abc/kill", query={"signal": "SIGTERM"}) is None
    assert await client.call("start", "POST", "/containers/abc/start") is None, "it runs already"
    with pytest.raises(GoneError, match="No such container: abc"):
        await inspect(client)
    assert await inspect(client) == {"Id": "é"}
    assert engine.connections == 1
    assert engine.requests[0].target == "/v1.41/containers/abc/json"


async def test_a_connection_that_the_engine_has_closed_is_replaced(engine, client):
    engine.answers = [(200, {"Connection": "close"}, b"{}")]
    for container_id in "abc":
        await inspect(client, container_id)
    assert [request.target.split("/")[-2] for request in engine.requests] == ["a", "b", "c"]
    assert engine.connections == 2


async def test_a_connection_that_the_engine_closes_just_before_a_call_is_replaced(engine, client):
    """Podman closes idle connections. The event loop has had no time to see it."""
    engine.writer.get_extra_info("socket").shutdown(socket.SHUT_RDWR)
    assert await inspect(client)
    assert engine.connections == 2


@pytest.mark.parametrize("answer", [None, (200, {"Content-Length": "9", "Connection": "close"}, b"{}")])
async def test_an_answer_that_breaks_off_is_an_error_and_the_request_is_not_repeated(engine, client, answer):
    engine.answers = [answer]
    with pytest.raises(RuntimeUnavailableError):
        await client.call("start_container", "POST", "/containers/abc/start")
    assert [request.target for request in engine.requests] == ["/v1.41/containers/abc/start"]
    assert await inspect(client)


async def test_reads_do_not_wait_for_changes_and_both_are_bounded(engine, client):
    engine.may_answer.clear()
    changes = [client.call("start_container", "POST", f"/containers/{number}/start") for number in range(50)]
    reads = [inspect(client, number) for number in range(50)]
    calls = asyncio.gather(*changes, *reads)
    while len(engine.requests) < 12:
        await asyncio.sleep(0.001)
    engine.may_answer.set()
    await calls
    assert (len(engine.requests), engine.most_at_once) == (100, 12)
    assert engine.connections <= 13


async def test_the_usage_of_all_containers_is_asked_for_at_once_and_holds_up_no_read(engine, client):
    used = {"cpu_stats": {"cpu_usage": {"total_usage": 7}}, "memory_stats": {"usage": 70}}
    engine.answers = [(200, {}, json.dumps(used).encode())] * 31
    engine.may_answer.clear()
    runtime = DockerRuntime(client, owner=Owner("c1", "n1"), clock=SystemClock())
    calls = asyncio.gather(runtime.sample([f"c{number}" for number in range(30)]), inspect(client, 1))
    try:
        async with asyncio.timeout(scaled(30)):
            while len(engine.requests) < 31:
                await asyncio.sleep(0.001)
    finally:
        engine.may_answer.set()
    assert list((await calls)[0].values()) == [ContainerSample(7, 70)] * 30


async def test_a_call_continues_when_its_caller_is_cancelled(engine, client):
    engine.may_answer.clear()
    starting = asyncio.create_task(client.call("start_container", "POST", "/containers/abc/start"))
    while not engine.requests:
        await asyncio.sleep(0.001)
    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    closing = asyncio.create_task(client.close())
    await asyncio.sleep(0)
    assert not closing.done()
    engine.may_answer.set()
    await closing
    assert engine.connections == 1


async def test_the_engine_may_go_away_after_a_caller_was_cancelled(engine, client):
    loose = LooseErrors()
    engine.may_answer.clear()
    engine.answers = [None]
    asking = asyncio.create_task(inspect(client))
    while not engine.requests:
        await asyncio.sleep(0.001)
    asking.cancel()
    await asyncio.wait([asking])
    del asking
    engine.may_answer.set()
    await client.close()
    assert await loose.collect() == []


async def test_a_call_whose_caller_was_cancelled_still_counts_towards_the_limit(engine, client):
    engine.may_answer.clear()

    async def start(count):
        calls = [client.call("start_container", "POST", "/containers/abc/start") for _ in range(count)]
        return await asyncio.gather(*calls)

    cancelled = asyncio.create_task(start(8))
    while len(engine.requests) < 8:
        await asyncio.sleep(0.001)
    cancelled.cancel()
    with pytest.raises(asyncio.CancelledError):
        await cancelled
    others = asyncio.create_task(start(8))
    for _ in range(3):
        # The engine answers this at once, after it has got all earlier requests.
        await client.connect()
    engine.may_answer.set()
    await others
    assert (len(engine.requests), engine.most_at_once) == (16, 8)


async def test_an_empty_line_is_an_empty_answer(engine, client):
    engine.answers = [(201, {"Content-Type": "text/plain"}, b"\n")]
    assert await client.call("exec_resize", "POST", "/exec/abc/resize", query={"h": 1, "w": 1}) is None


async def test_queries_and_bodies_are_encoded(engine, client):
    query = {"all": 1, "filters": json.dumps({"label": ["a=b c"]}), "changes": ["x", "y"]}
    await client.call("list", "GET", "/containers/json", query=query)
    await client.call("create_container", "POST", "/containers/create", body={"Image": "é"})
    await client.call("inspect_image", "GET", "/images/[::1]:5000/a b?c@sha256:1/json")
    listed, created, image = engine.requests
    path = "/v1.41/containers/json?all=1&filters=%7B%22label%22%3A+%5B%22a%3Db+c%22%5D%7D&changes=x&changes=y"
    assert listed.target == path
    assert json.loads(created.body) == {"Image": "é"}
    assert created.headers["Content-Type"] == "application/json"
    assert image.target == "/v1.41/images/%5B::1%5D:5000/a%20b%3Fc@sha256:1/json"


@pytest.mark.parametrize(
    ("refusal", "error"),
    [
        ((404, "No such image: abc"), GoneError),
        ((409, "cannot join network of a non running container: abc"), GoneError),
        ((409, "it is in use"), RuntimeFailureError),
    ],
)
async def test_a_refusal_has_the_engines_message(engine, client, refusal, error):
    status, message = refusal
    answer: Answer = (status, {}, json.dumps({"message": message}).encode())
    engine.answers = [answer, answer]
    with pytest.raises(error, match=message) as called:
        await inspect(client)
    with pytest.raises(error, match=message) as streamed:
        async with client.stream("GET", "/events"):
            pass
    assert type(called.value) is type(streamed.value) is error


@pytest.mark.parametrize(("version", "is_enough"), [("1.39", False), ("1.40", True), ("1.100", True)])
async def test_an_engine_that_is_too_old_is_refused(engine, client, version, is_enough):
    engine.version = version
    if is_enough:
        assert await client.connect() == version
    else:
        with pytest.raises(RuntimeUnavailableError, match=r"too old: it speaks version 1\.39"):
            await client.connect()


async def test_calls_fail_while_the_engine_is_away(server, client, tmp_path):
    await server.close()
    with pytest.raises(RuntimeUnavailableError):
        await inspect(client)
    (tmp_path / "engine.sock").unlink()
    server.listen_at(tmp_path / "engine.sock")
    assert await inspect(client)


@pytest.mark.parametrize(
    ("address", "message"),
    [("unix:///none.sock", "No such file"), ("npipe:////./pipe/docker", "neither unix:// nor tcp://")],
)
async def test_connecting_fails_where_no_engine_is(address, message):
    client = DockerClient(address, clock=SystemClock())
    with pytest.raises(RuntimeUnavailableError, match=f"no Docker Engine responds at {address}.*{message}"):
        await client.connect()
    with pytest.raises(RuntimeUnavailableError, match="no connection to the Docker Engine yet"):
        await inspect(client)


async def test_a_hijacked_connection_works_in_both_directions(tmp_path):
    async def serve(reader, writer):
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        if "/version" in head:
            writer.write(b'HTTP/1.1 200 OK\r\nContent-Length: 22\r\n\r\n{"ApiVersion": "1.41"}')
            return
        assert "Upgrade: tcp" in head
        # What the program writes first may arrive together with the headers.
        writer.write(b"HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n" + b"first ")
        writer.write(await reader.read())

    async with StreamServer(serve) as server:
        server.listen_at(tmp_path / "engine.sock")
        client = DockerClient(f"unix://{tmp_path}/engine.sock", clock=SystemClock())
        await client.connect()
        async with client.stream("POST", "/exec/1/start", upgrade=True) as response:
            response.writer.write(b"second")
            response.writer.write_eof()
            assert await response.read() == b"first second"
        await client.close()


async def answer(body, *, step=None, **headers):
    """A response whose body arrives in pieces of `step` bytes, and its exchange."""
    head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
    pieces = [f"HTTP/1.1 200 OK\r\n{head}\r\n".encode()]
    pieces += [body[begin : begin + (step or len(body))] for begin in range(0, len(body), step or len(body))]

    class Stream:
        async def read(self):
            return pieces.pop(0) if pieces else b""

        async def write(self, data):
            pass

    http = Exchange(Stream())
    await http.send(h11.Request(method="GET", target="/", headers=[("Host", "docker")]), h11.EndOfMessage())
    unused: Any = None
    return Response((await http.read_head()).status_code, http, unused), http


@pytest.mark.parametrize("step", [None, 1, 7, 64])
async def test_a_body_in_chunks_is_put_together(step):
    frames = [frame(STDOUT, b"one\n"), frame(STDERR, b""), frame(STDOUT, b"a longer line\r\n" * 20)]
    response, http = await answer(chunked(*frames), step=step, **{"transfer-encoding": "chunked"})
    found = [(one.data, one.is_stderr) async for one in response.frames()]
    assert found == [(b"one\n", False), (b"", True), (b"a longer line\r\n" * 20, False)]
    assert http.prepare_next()


async def test_frames_that_arrive_together_are_returned_together():
    body = chunked(*[frame(STDOUT, b"%d\n" % number) for number in range(1000)])
    response, _ = await answer(body, **{"transfer-encoding": "chunked"})
    blocks = [block async for block in response.frame_blocks()]
    assert sum(map(len, blocks)) == 1000
    assert len(blocks) == 1


async def test_a_body_that_breaks_off_is_an_error():
    response, _ = await answer(chunked(b"whole")[:-5], **{"transfer-encoding": "chunked"})
    with pytest.raises(RuntimeUnavailableError):
        await response.read()


async def test_an_error_of_the_engine_is_not_the_programs_output():
    body = frame(STDOUT, b"out") + frame(STDERR, b"err") + frame(SYSTEM_ERROR, b"Error grabbing logs: EOF\n")
    response, _ = await answer(body)
    async with aclosing(response.frames()) as frames:
        assert [await anext(frames), await anext(frames)] == [
            ExecOutput(b"out"),
            ExecOutput(b"err", is_stderr=True),
        ]
        with pytest.raises(RuntimeFailureError, match="Error grabbing logs: EOF"):
            await anext(frames)


async def test_an_upgraded_engine_that_refuses_the_old_api_version_is_asked_again(tmp_path):
    version = "1.41"

    async def serve(reader, writer):
        target = (await reader.readuntil(b"\r\n\r\n")).decode().split()[1]
        status = 200 if target.startswith(("/version", f"/v{version}/")) else 400
        body = json.dumps({"ApiVersion": version, "message": "the client is too old"})
        writer.write(f"HTTP/1.1 {status} X\r\nConnection: close\r\n\r\n{body}".encode())

    async with StreamServer(serve) as server:
        server.listen_at(tmp_path / "engine.sock")
        client = DockerClient(f"unix://{tmp_path}/engine.sock", clock=SystemClock())
        runtime = DockerRuntime(client, owner=Owner("cluster", "n1"), clock=SystemClock())
        runtime._is_open = True
        await client.connect()
        version = "1.52"
        with pytest.raises(RuntimeFailureError, match="too old"):
            await runtime.engine.ping()
        await runtime.engine.ping()
        assert (await client.call("info", "GET", "/info"))["ApiVersion"] == version
        await client.close()
