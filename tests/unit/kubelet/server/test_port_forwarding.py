"""The howbelet's end of a port-forward, over a pair of sockets."""

from __future__ import annotations

import asyncio
import socket

import grpc
import pytest

from h9s._pb import api_pb2
from h9s.clock import SystemClock
from h9s.kubelet.pods.desired_pods import DesiredPods, PodCheckpoint
from h9s.kubelet.runtime.configs import ContainerConfig, SandboxConfig
from h9s.kubelet.runtime.observed import PodIdentity
from h9s.kubelet.server.server import PodsServer
from h9s.kubelet.server.streaming import relay
from h9s.testing.fake_runtime import FakeRuntime
from tests.builders.pods import reported_pod as make_pod

Request, Response = api_pb2.PortForwardRequest, api_pb2.PortForwardResponse


class Caller:
    """Sends what it is told to, and keeps what comes."""

    def __init__(self):
        self.answers = []
        self.requests: asyncio.Queue[api_pb2.PortForwardRequest | None] = asyncio.Queue()
        self.came = asyncio.Event()

    async def send(self, response):
        self.answers.append(response)
        self.came.set()

    async def stream(self):
        while (request := await self.requests.get()) is not None:
            yield request

    @property
    def data(self):
        return b"".join(answer.data for answer in self.answers)

    async def until(self, condition):
        while not condition():
            self.came.clear()
            await self.came.wait()


@pytest.fixture
def ends():
    ours, theirs = socket.socketpair()
    for each in (ours, theirs):
        each.setblocking(False)
    yield ours, theirs
    theirs.close()


async def test_each_direction_ends_by_itself(ends):
    ours, theirs = ends
    loop, caller = asyncio.get_running_loop(), Caller()
    relaying = asyncio.create_task(relay(ours, caller.stream(), caller.send))
    await caller.requests.put(Request(data=b"question"))
    await caller.requests.put(Request(eof=True))
    assert await loop.sock_recv(theirs, 100) == b"question"
    assert await loop.sock_recv(theirs, 100) == b""
    assert caller.answers == [Response(connected=True)]
    await loop.sock_sendall(theirs, b"answer")
    await caller.until(lambda: caller.data == b"answer")
    theirs.close()
    await relaying
    assert caller.answers[-1] == Response(eof=True)


async def test_what_the_caller_still_says_after_the_pod_has_ended_arrives(ends):
    ours, theirs = ends
    loop, caller = asyncio.get_running_loop(), Caller()
    relaying = asyncio.create_task(relay(ours, caller.stream(), caller.send))
    theirs.shutdown(socket.SHUT_WR)
    await caller.until(lambda: caller.answers[-1:] == [Response(eof=True)])
    await caller.requests.put(Request(data=b"last words"))
    await caller.requests.put(None)
    assert await loop.sock_recv(theirs, 100) == b"last words"
    assert await loop.sock_recv(theirs, 100) == b""
    await relaying


def send_some(connection):
    """How much was taken; 0: there is no more room."""
    try:
        return connection.send(bytes(65536))
    except BlockingIOError:
        return 0


async def test_a_caller_that_does_not_read_blocks_the_pods_connection(ends):
    ours, theirs = ends
    caller, may_take = Caller(), asyncio.Event()

    async def send(response):
        await may_take.wait()
        await caller.send(response)

    relaying = asyncio.create_task(relay(ours, caller.stream(), send))
    sent = 0
    while (taken := send_some(theirs)) and sent < 64 << 20:
        sent += taken
        await asyncio.sleep(0)
    assert not taken
    may_take.set()
    theirs.shutdown(socket.SHUT_WR)
    await caller.until(lambda: caller.answers[-1:] == [Response(eof=True)])
    assert len(caller.data) == sent
    await caller.requests.put(Request(eof=True))
    await relaying


async def test_a_disconnected_caller_resets_the_pods_connection(ends):
    ours, theirs = ends
    caller = Caller()
    relaying = asyncio.create_task(relay(ours, caller.stream(), caller.send))
    await caller.until(lambda: caller.answers)
    relaying.cancel()
    await asyncio.gather(relaying, return_exceptions=True)
    assert await asyncio.get_running_loop().sock_recv(theirs, 100) == b""


class AbortedError(Exception):
    """The call ended so."""


class Context:
    async def abort(self, code, details, trailing_metadata=()):
        raise AbortedError(code, details)

    async def write(self, response):
        raise ConnectionResetError(104, "gone")


async def _serving(tmp_path, *, runs=True):
    runtime = FakeRuntime(clock=SystemClock())
    desired = DesiredPods(PodCheckpoint(tmp_path), on_change=lambda _: None)
    pod = make_pod("web")
    desired.update(None, pod)
    desired.finish_list({pod.metadata.uid})
    if runs:
        identity = PodIdentity(pod.metadata.uid, "default", "web")
        sandbox = await runtime.create_sandbox(SandboxConfig(identity, 0, "web"))
        config = ContainerConfig(identity, "app", 0, sandbox, "busybox:1", "sha256:1")
        await runtime.start_container(await runtime.create_container(config))
    return runtime, PodsServer(desired, runtime, clock=SystemClock(), is_secure=False)


async def _call(server, *requests):
    async def stream():
        for request in requests:
            yield request

    with pytest.raises(AbortedError) as found:
        await server.PortForward(stream(), Context())
    return found.value.args


def _start(pod="web", port=80):
    return Request(start=Request.Start(namespace="default", pod=pod, port=port))


async def test_errors_say_what_is_wrong(tmp_path):
    _, server = await _serving(tmp_path)
    assert (await _call(server))[0] is grpc.StatusCode.INVALID_ARGUMENT
    assert (await _call(server, Request(data=b"x")))[0] is grpc.StatusCode.INVALID_ARGUMENT
    assert (await _call(server, _start("nobody")))[0] is grpc.StatusCode.NOT_FOUND
    code, text = await _call(server, _start())
    assert code is grpc.StatusCode.FAILED_PRECONDITION
    assert text.startswith("port 80 of pod 'web' takes no connection")


async def test_port_forward_to_a_stopped_pod_is_refused(tmp_path):
    _, server = await _serving(tmp_path, runs=False)
    assert await _call(server, _start()) == (
        grpc.StatusCode.FAILED_PRECONDITION,
        "pod 'web' does not run",
    )


async def test_a_broken_connection_is_an_error_and_a_closed_one_is_not(tmp_path):
    runtime, server = await _serving(tmp_path)
    accepted: list[socket.socket] = []
    runtime.listeners[80] = accepted.append
    code, text = await _call(server, _start())
    assert code is grpc.StatusCode.UNAVAILABLE
    assert text == "the connection to port 80 of pod 'web' broke: connection reset by peer"
    with accepted[0] as theirs:
        assert theirs.recv(10) == b""
