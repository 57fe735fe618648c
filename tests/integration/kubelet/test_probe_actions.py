"""What is asked over the network, against real servers on loopback."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path

import grpc.aio
import pytest
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

from h9s import pki
from h9s._pb import core_pb2, probes_pb2
from h9s.kubelet.probes.handlers import ProbedContainer, run_probe
from h9s.kubelet.probes.http import ProbeError
from tests.stream_server import StreamServer
from tests.waiting import TIMEOUT_SECONDS, expiring

ADDRESS = "127.0.0.1"


def target(**ports: int) -> ProbedContainer:
    container = core_pb2.Container(name="main")
    for name, port in ports.items():
        container.ports.add(name=name, container_port=port)
    return ProbedContainer(container, "id", ADDRESS)


async def probe_of(
    target: ProbedContainer, probe: probes_pb2.Probe, *, timeout_seconds: float = TIMEOUT_SECONDS
) -> None:
    await run_probe(None, target, probe, timeout_seconds=timeout_seconds)  # type: ignore[arg-type]


@asynccontextmanager
async def answering(
    answer: Callable[[str], str], *, tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[int, list[str]]]:
    """A server on a port, and every request's head; `answer` makes of its path an answer's head."""
    heads: list[str] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        head = (await reader.readuntil(b"\r\n\r\n")).decode()
        heads.append(head)
        writer.write(f"{answer(head.split(' ')[1])}\r\n\r\nbody".encode())
        await writer.drain()

    async with StreamServer(serve, tls=tls) as server:
        yield server.listen(ADDRESS), heads


def http(port: int, path: str = "/", **fields: object) -> probes_pb2.Probe:
    action = probes_pb2.HTTPGetAction(path=path, **fields)  # type: ignore[arg-type]
    action.port.int_value = port
    return probes_pb2.Probe(http_get=action)


@pytest.mark.parametrize("status", [200, 204, 302, 399])
async def test_good_http_statuses(status):
    async with answering(lambda path: f"HTTP/1.1 {status} Whatever") as (port, _):
        await probe_of(target(), http(port))


@pytest.mark.parametrize("status", [100, 400, 404, 500])
async def test_bad_http_statuses(status):
    async with answering(lambda path: f"HTTP/1.1 {status} Whatever") as (port, _):
        with pytest.raises(ProbeError, match=f"HTTP status {status}"):
            await probe_of(target(), http(port))


async def test_headers_are_sent_and_may_replace_our_own():
    headers = [
        probes_pb2.HTTPHeader(name="Host", value="example.com"),
        probes_pb2.HTTPHeader(name="X-Awesome", value="yes"),
    ]
    async with answering(lambda path: "HTTP/1.1 200 OK") as (port, heads):
        await probe_of(target(), http(port, "/live?full=1", http_headers=headers))
    (head,) = heads
    assert head.startswith("GET /live?full=1 HTTP/1.1\r\nHost: example.com\r\n")
    assert "X-Awesome: yes\r\n" in head
    assert head.lower().count("host:") == 1


async def test_careless_headers_do_not_fail_a_probe():
    async with answering(lambda path: "HTTP/1.1 200 OK\r\nMon Jan 5") as (port, _):
        await probe_of(target(), http(port))


async def test_a_careless_redirection_is_followed():
    answers = {"/": "HTTP/1.1 302 Found\r\nMon Jan 5\r\nLocation: /login", "/login": "http/1.1 500 Broken"}
    async with answering(answers.__getitem__) as (port, _):
        with pytest.raises(ProbeError, match="HTTP status 500"):
            await probe_of(target(), http(port))


@pytest.mark.parametrize(
    ("name", "value"), [("X-Größe", "1"), ("Transfer-Encoding", "identity"), ("Content-Length", "none")]
)
async def test_a_header_that_http_refuses_is_left_out(name, value):
    async with answering(lambda path: "HTTP/1.1 200 OK") as (port, heads):
        await probe_of(target(), http(port, http_headers=[probes_pb2.HTTPHeader(name=name, value=value)]))
    assert name not in heads[0]


async def test_a_path_is_encoded_where_http_needs_it():
    async with answering(lambda path: "HTTP/1.1 200 OK") as (port, heads):
        await probe_of(target(), http(port, "/ä b%2F?x=[1]"))
    assert heads[0].startswith("GET /%C3%A4%20b%2F?x=[1] HTTP/1.1")


async def test_a_port_may_be_named():
    async with answering(lambda path: "HTTP/1.1 200 OK") as (port, _):
        probe = probes_pb2.Probe()
        probe.http_get.port.string_value = "web"
        await probe_of(target(web=port), probe)
        with pytest.raises(ProbeError, match="has no port named 'web'"):
            await probe_of(target(other=port), probe)


async def test_redirections_on_the_same_host_are_followed():
    answers = {"/": "HTTP/1.1 302 Found\r\nLocation: /login", "/login": "HTTP/1.1 500 Broken"}
    async with answering(answers.__getitem__) as (port, heads):
        with pytest.raises(ProbeError, match="HTTP status 500"):
            await probe_of(target(), http(port))
        assert len(heads) == 2


async def test_a_redirection_elsewhere_is_an_answer():
    elsewhere = "HTTP/1.1 302 Found\r\nLocation: http://192.0.2.1/"
    async with answering(lambda path: elsewhere) as (port, heads):
        await probe_of(target(), http(port))
        assert len(heads) == 1


async def test_redirections_in_a_circle_end():
    async with answering(lambda path: "HTTP/1.1 302 Found\r\nLocation: /") as (port, _):
        with pytest.raises(ProbeError, match="stopped after 10 redirections"):
            await probe_of(target(), http(port))


@pytest.mark.parametrize("answer", ["gopher", "HTTP/1.1", "HTTP/1.1 many OK"])
async def test_what_is_not_http_is_no_answer(answer):
    async with answering(lambda path: answer) as (port, _):
        with pytest.raises(ProbeError, match="not HTTP"):
            await probe_of(target(), http(port))


async def test_certificates_are_not_verified(tmp_path: Path):
    issued = pki.issue(
        pki.create_ca("strangers"), common_name="x", organization="y", dns_names=["z"], server=True
    )
    (tmp_path / "cert").write_bytes(issued.certificate)
    (tmp_path / "key").write_bytes(issued.key)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    tls.load_cert_chain(tmp_path / "cert", tmp_path / "key")
    async with answering(lambda path: "HTTP/1.1 200 OK", tls=tls) as (port, _):
        await probe_of(target(), http(port, scheme="HTTPS"))
        with pytest.raises(ProbeError):
            await probe_of(target(), http(port))


async def test_who_does_not_answer_in_time_has_not_answered():
    left = asyncio.Event()

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            await reader.read()
        left.set()

    async with StreamServer(serve) as server:
        port = server.listen(ADDRESS)
        with pytest.raises(ProbeError, match=r"no answer within 0.1s"):
            await probe_of(target(), http(port), timeout_seconds=expiring(0.1))
        await left.wait()


async def test_a_connection_is_enough_for_tcp():
    probe = probes_pb2.Probe()
    async with answering(lambda path: "") as (port, _):
        probe.tcp_socket.port.int_value = port
        await probe_of(target(), probe)
    with pytest.raises(ProbeError, match=f"connect to {ADDRESS}:{port}"):
        await probe_of(target(), probe)


@pytest.mark.parametrize("port", ["70000", "99999999999"])
async def test_a_port_that_none_can_be_is_no_answer(port):
    probe = probes_pb2.Probe()
    probe.tcp_socket.port.string_value = port
    with pytest.raises(ProbeError):
        await probe_of(target(), probe)
    probe.http_get.port.string_value = port
    probe.ClearField("tcp_socket")
    with pytest.raises(ProbeError):
        await probe_of(target(), probe)


@pytest.mark.parametrize("host", ["x" * 300, "a..b", "nul\0", "no such host"])
async def test_a_host_that_none_can_be_is_no_answer(host):
    probe = probes_pb2.Probe()
    probe.tcp_socket.host, probe.tcp_socket.port.int_value = host, 80
    with pytest.raises(ProbeError):
        await probe_of(target(), probe)
    with pytest.raises(ProbeError):
        await probe_of(target(), http(80, host=host))


async def test_grpc_asks_the_health_service(monkeypatch):
    # Nobody listens there.
    for name in ("http_proxy", "https_proxy", "grpc_proxy"):
        monkeypatch.setenv(name, "http://127.0.0.1:9")
    server = grpc.aio.server()
    servicer = health.aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(servicer, server)
    port = server.add_insecure_port(f"{ADDRESS}:0")
    await server.start()
    probe = probes_pb2.Probe()
    probe.grpc.port = port
    await probe_of(target(), probe)
    probe.grpc.service = "shop"
    with pytest.raises(ProbeError, match="gRPC NOT_FOUND"):
        await probe_of(target(), probe)
    await servicer.set("shop", health_pb2.HealthCheckResponse.NOT_SERVING)
    with pytest.raises(ProbeError, match="'shop' is NOT_SERVING"):
        await probe_of(target(), probe)
    await servicer.set("shop", health_pb2.HealthCheckResponse.SERVING)
    await probe_of(target(), probe)
    await server.stop(None)
    with pytest.raises(ProbeError, match="gRPC UNAVAILABLE"):
        await probe_of(target(), probe)
