"""Port-forwards from howbectl through an apiserver and a howbelet to a program."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from contextlib import asynccontextmanager

import pytest
import pytest_asyncio

from h9s._pb import api_pb2, core_pb2, services_pb2
from h9s.errors import NotFoundError, RefusedError
from h9s.syntax import int_or_string
from tests.integration.kubelet.conftest import BOTH
from tests.integration.kubelet.drivers import IMAGE
from tests.integration.kubelet.live import http_server, living, pod_on_n1

pytestmark = pytest.mark.asyncio(loop_scope="module")

#: Answers with what it has heard, once it has heard all of it: that takes a half-closed connection.
_ECHO = """
import os, socket, sys, threading
listener = socket.create_server((os.environ["POD_IP"], 7000), backlog=256)
print("listening", flush=True)
def serve(connection):
    with connection:
        heard = b""
        while data := connection.recv(65536):
            heard += data
            if data.endswith(b"reset\\n"):
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\\1\\0\\0\\0\\0\\0\\0\\0")
                return
        connection.sendall(heard[::-1])
while True:
    threading.Thread(target=serve, args=(listener.accept()[0],), daemon=True).start()
"""
#: Sends for as long as anybody takes it.
_SOURCE = """
import os, socket
listener = socket.create_server((os.environ["POD_IP"], 7001))
while True:
    with listener.accept()[0] as connection:
        try:
            while True:
                connection.sendall(bytes(65536))
        except OSError:
            pass
"""


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def live(tmp_path_factory):
    async with living("process", tmp_path_factory.mktemp("node")) as live:
        live.cluster.config().save(live.folder / "howbectl.yaml")
        yield live


def python(name, script):
    return core_pb2.Container(name=name, image="python", command=[sys.executable, "-c", script])


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def echo(live):
    """A pod and a service of it."""
    container = python("echo", _ECHO)
    container.readiness_probe.tcp_socket.port.int_value = 7000
    container.readiness_probe.period_seconds = 1
    container.ports.add(name="echo", container_port=7000)
    pod = pod_on_n1("echo", container, python("source", _SOURCE))
    pod.metadata.labels["app"] = "echo"
    service = services_pb2.Service()
    service.metadata.name, service.metadata.namespace = "echo", "default"
    service.spec.selector["app"] = "echo"
    service.spec.ports.add(name="talk", port=80, target_port=int_or_string.of("echo"))
    await live.client.create(service)
    return await live.run(pod)


class Forward:
    """A running `howbectl port-forward`."""

    def __init__(self, process):
        self.process = process

    async def line(self):
        return (await self.process.stdout.readline()).decode().rstrip("\n")

    async def complaint(self):
        return (await self.process.stderr.readline()).decode().rstrip("\n")


@asynccontextmanager
async def forwarding(live, *arguments):
    """The program, and the first port that it listens on."""
    process = await asyncio.create_subprocess_exec(
        *(sys.executable, "-m", "h9s.cli", "port-forward", *arguments),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "H9S_CONFIG": str(live.folder / "howbectl.yaml")},
    )
    try:
        forward = Forward(process)
        said = await forward.line()
        assert said.startswith("Forwarding from 127.0.0.1:"), said or await forward.complaint()
        yield forward, int(said.split()[2].rpartition(":")[2])
    finally:
        if process.returncode is None:
            process.kill()
        await process.communicate()


async def ask(port, data):
    """Say something, say that this is all, and take the answer."""
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(data)
    writer.write_eof()
    answer = await reader.read()
    writer.close()
    await writer.wait_closed()
    return answer


@pytest.mark.parametrize("target", [("pod/echo", ":7000"), ("echo", ":echo"), ("svc/echo", ":talk")])
async def test_both_ways_with_half_closed_connections(live, echo, target):
    async with forwarding(live, *target, "--address", "127.0.0.1") as (forward, port):
        assert await ask(port, b"hello") == b"olleh"
        assert await forward.line() == f"Handling connection for {port}"


async def test_much_data_and_many_connections_at_once(live, echo):
    questions = [bytes([number]) * (number << 14) + b"end" for number in range(100)]
    async with forwarding(live, "echo", ":7000") as (forward, port):
        try:
            answers = await asyncio.gather(*(ask(port, question) for question in questions))
        except ConnectionResetError:
            pytest.fail(await forward.complaint())
    assert answers == [question[::-1] for question in questions]


async def test_one_who_takes_nothing_does_not_keep_others_waiting(live, echo):
    async with forwarding(live, "echo", ":7001", ":7000", "--address", "127.0.0.1") as (forward, source):
        said = await forward.line()
        port = int(said.split()[2].rpartition(":")[2])
        reader, writer = await asyncio.open_connection("127.0.0.1", source)
        await reader.readexactly(1 << 20)
        assert await ask(port, b"x" * (1 << 20)) == b"x" * (1 << 20)
        writer.close()


async def test_a_connection_that_fails_is_told_and_the_next_one_is_taken(live, echo):
    async with forwarding(live, "echo", ":7002", ":7000", "--address", "127.0.0.1") as (forward, nobody):
        port = int((await forward.line()).split()[2].rpartition(":")[2])
        with pytest.raises(ConnectionResetError):
            await ask(nobody, b"hello")
        reason = "port 7002 of pod 'echo' takes no connection: connection refused"
        assert await forward.complaint() == f"error: forwarding {nobody} -> 7002: {reason}"
        with pytest.raises(ConnectionResetError):
            await ask(port, b"reset\n")
        complaint = await forward.complaint()
        assert complaint.startswith(f"error: forwarding {port} -> 7000: ")
        assert "broke" in complaint
        assert await ask(port, b"hello") == b"olleh"


async def test_an_interrupt_ends_it_well(live, echo):
    async with forwarding(live, "echo", ":7000") as (forward, port):
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"hello")
        forward.process.send_signal(signal.SIGINT)
        assert await forward.process.wait() == 0
        assert await forward.complaint() == ""
        with pytest.raises(ConnectionError):
            await asyncio.open_connection("127.0.0.1", port)
        writer.transport.abort()
        del reader


async def test_it_ends_with_its_pod(live):
    await live.run(pod_on_n1("short", python("main", _ECHO)))
    async with forwarding(live, "short", ":7000") as (forward, _):
        await live.client.delete(core_pb2.Pod, "short")
        assert await forward.process.wait() == 1
        # Its end may be seen before it is gone.
        assert (await forward.complaint()).startswith('error: lost connection to pod: pod "short" ')


async def test_the_calls_errors_are_typed(live, echo):
    for pod, port, error in (("echo", 7002, RefusedError), ("nobody", 7000, NotFoundError)):
        start = api_pb2.PortForwardRequest.Start(namespace="default", pod=pod, port=port)
        call = await live.client.port_forward(start)
        with pytest.raises(error):
            await call.read()


@pytest.mark.parametrize("kind", BOTH)
async def test_who_listens_on_the_pods_loopback_alone_is_reached_where_it_has_one(tmp_path, kind):
    address = "127.0.0.1" if kind == "docker" else "$POD_IP"
    script = f"mkdir -p www; echo found >www/index.html; {http_server(address, 8099, 'www')}"
    container = core_pb2.Container(name="web", image=IMAGE, command=["sh", "-c", script])
    async with living(kind, tmp_path) as live:
        live.cluster.config().save(live.folder / "howbectl.yaml")
        await live.run(pod_on_n1("web", container))
        async with forwarding(live, "web", ":8099") as (_, port):

            async def answer():
                try:
                    return await ask(port, b"GET / HTTP/1.0\r\n\r\n")
                except ConnectionResetError:  # it does not listen yet
                    return b""

            while not (found := await answer()):
                await asyncio.sleep(0.05)
            assert found.endswith(b"found\n")
