"""The gateway's TLS and HTTP, with a handler that only tells what it got."""

from __future__ import annotations

import asyncio
import gzip
import logging
from contextlib import AsyncExitStack
from dataclasses import replace

import aiohttp
import pytest
from aiohttp import web

from cluster.slowness import scaled
from h9s import pki
from h9s.clock import SystemClock
from h9s.gateway.server import Limits, Server
from h9s.monitoring.metrics import REGISTRY
from tests.integration.apiserver.serving import CA, CLOCK
from tests.integration.gateway.raw_http import GET, MALFORMED, connected, read_response
from tests.integration.gateway.serving import gateway_config, running
from tests.waiting import expiring, until


class Echo:
    def __init__(self) -> None:
        self.active = 0

    async def __call__(self, http: web.BaseRequest, user: pki.Identity | None) -> web.StreamResponse:
        self.active += 1
        try:
            if "watch" in http.query or "follow" in http.query:
                response = web.StreamResponse()
                await response.prepare(http)
                await response.write(b"event\n")
                await asyncio.Event().wait()
            if http.path == "/fail":
                raise KeyError("a bug")
            body = await http.read()
            return web.json_response(
                {"user": user and user.name, "url": len(http.raw_path), "body": len(body)}
            )
        finally:
            self.active -= 1


def server_of(echo: Echo | None = None, **limits) -> Server:
    return Server(echo or Echo(), gateway_config(), clock=CLOCK, limits=Limits(**limits))


def warnings_in(caplog) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


async def test_the_user_is_the_one_in_the_certificate():
    async with running(server_of()) as gateway, gateway.https() as alice, gateway.https(None) as nobody:
        assert (await alice.get("/")).json["user"] == "alice"
        assert (await nobody.get("/")).json["user"] is None
        assert (await alice.get("/", server_hostname="kubernetes.default.svc")).status == 200


async def test_a_certificate_of_another_ca_is_refused_and_logged_once(caplog):
    stranger = pki.issue(pki.create_ca("test"), common_name="alice", organization=pki.ROLE_ADMIN)
    async with running(server_of()) as gateway, gateway.https(stranger) as https:
        for _ in range(3):
            with pytest.raises(aiohttp.ClientConnectionError, match="alert unknown ca"):
                await https.get("/")
    (warning,) = warnings_in(caplog)
    assert "refused the certificate of a client" in warning


async def test_a_ca_is_replaced_while_connections_stay_open():
    new_ca, server = pki.create_ca("test"), server_of()
    bob = pki.issue(new_ca, common_name="bob", organization=pki.ROLE_ADMIN)
    renewed = gateway_config(ca=new_ca)
    async with running(server) as gateway, gateway.https() as old, gateway.https(bob, ca=new_ca) as new:
        assert (await old.get("/")).json["user"] == "alice"
        server.use(replace(renewed, ca=new_ca.certificate + CA.certificate))
        assert (await new.get("/")).json["user"] == "bob"
        assert (await old.get("/")).json["user"] == "alice"
        async with gateway.https(ca=new_ca) as again:
            assert (await again.get("/")).json["user"] == "alice"
        server.use(renewed)
        assert (await new.get("/")).json["user"] == "bob"
        assert (await old.get("/")).json["user"] is None


async def test_a_certificate_expires_on_an_open_connection():
    class Later(SystemClock):
        days = 0

        def wall(self) -> float:
            return super().wall() + self.days * 86_400

    clock = Later()
    async with running(Server(Echo(), gateway_config(), clock=clock)) as gateway, gateway.https() as https:
        assert (await https.get("/")).json["user"] == "alice"
        clock.days = 366
        assert (await https.get("/")).json["user"] is None


async def test_long_urls_pass_and_bodies_stay_compressed():
    body = gzip.compress(bytes(100_000))
    async with running(server_of()) as gateway, gateway.https() as https:
        assert (await https.get("/?command=" + "a" * 900_000)).json["url"] == 900_010
        assert (await https.post("/", data=body, headers={"Content-Encoding": "gzip"})).json["body"] == len(
            body
        )


@pytest.mark.parametrize("name", MALFORMED)
async def test_a_malformed_request_gets_a_status_with_the_cause(name, caplog):
    sent, code, cause = MALFORMED[name]
    async with running(server_of()) as gateway, connected(gateway) as (reader, writer):
        writer.write(sent)
        found, status = await read_response(reader)
    assert (found, status["code"], status["kind"]) == (code, code, "Status")
    assert cause in status["message"]
    assert warnings_in(caplog) == []


async def test_a_body_that_breaks_later_is_refused_at_once(caplog):
    echo = Echo()
    async with running(server_of(echo)) as gateway, connected(gateway) as (reader, writer):
        writer.write(GET + b"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
        await until(lambda: echo.active == 1)
        writer.write(b"zz\r\n")
        code, status = await read_response(reader)
    assert code == 400
    assert "chunk size" in status["message"]
    assert warnings_in(caplog) == []


async def test_plain_http_is_told_to_use_https():
    async with running(server_of()) as gateway, connected(gateway, tls=False) as (reader, writer):
        writer.write(GET + b"\r\n")
        code, status = await read_response(reader)
        assert await reader.read() == b""
    assert code == 400
    assert "use https://" in status["message"]


async def test_a_client_is_judged_by_its_whole_hello_also_if_that_comes_in_parts(monkeypatch):
    judged: asyncio.Queue[bytes] = asyncio.Queue()
    monkeypatch.setattr("h9s.gateway.tls.is_browser", judged.put_nowait)
    hello = b"\x16\x03\x01" + (1800).to_bytes(2) + bytes(1800)
    async with running(server_of()) as gateway, connected(gateway, tls=False) as (_, writer):
        writer.write(hello[:1400])
        # The server takes connections in order, so it has seen the first part when it answers this one.
        async with connected(gateway, tls=False) as (other_reader, other_writer):
            other_writer.write(GET + b"\r\n")
            await read_response(other_reader)
        writer.write(hello[1400:])
        assert await judged.get() == hello


async def test_slow_headers_time_out_but_watches_and_idle_connections_do_not():
    echo = Echo()
    async with (
        running(server_of(echo, head_seconds=1.5)) as gateway,
        gateway.https() as https,
        https.session.get("/?watch=1"),
        connected(gateway) as (reader, writer),
    ):
        writer.write(GET + b"\r\n")
        assert (await read_response(reader))[0] == 200
        async with connected(gateway) as (silent, _):
            assert (await read_response(silent))[0] == 408
        writer.write(GET + b"\r\n")
        assert (await read_response(reader))[0] == 200
        writer.write(GET + b"X: ")
        answer = asyncio.create_task(read_response(reader))
        while not answer.done():
            writer.write(b"a")
            await asyncio.wait([answer], timeout=expiring(0.05))
        assert "headers did not arrive" in answer.result()[1]["message"]
        assert await reader.read() == b""
        assert echo.active == 1


@pytest.mark.parametrize("sent", [b"", b"\x16\x03\x01"])
async def test_a_stalled_handshake_is_ended(sent):
    async with (
        running(server_of(handshake_seconds=0.2)) as gateway,
        connected(gateway, tls=False) as (reader, writer),
    ):
        writer.write(sent)
        assert await reader.read() == b""


async def test_stalled_handshakes_make_room_for_others():
    async with (
        running(server_of(handshakes=3, handshake_seconds=scaled(600))) as gateway,
        AsyncExitStack() as stack,
    ):
        stalled = [await stack.enter_async_context(connected(gateway, tls=False)) for _ in range(3)]
        async with gateway.https() as https:
            assert (await https.get("/")).status == 200
        assert await stalled[0][0].read() == b""


async def test_a_handler_is_cancelled_when_its_client_leaves():
    def cancelled() -> float:
        labels = {"verb": "WATCH", "code": "499"}
        return REGISTRY.get_sample_value("h9s_gateway_request_seconds_count", labels) or 0

    echo, before = Echo(), cancelled()
    async with running(server_of(echo)) as gateway, gateway.https() as https:
        async with https.session.get("/?watch=1"):
            assert REGISTRY.get_sample_value("h9s_gateway_requests_in_progress", {"verb": "WATCH"}) == 1
            assert REGISTRY.get_sample_value("h9s_gateway_connections") == 1
        await until(lambda: echo.active == 0)
        assert cancelled() == before + 1


async def test_a_failed_handler_is_logged_and_answered(caplog):
    async with running(server_of()) as gateway, gateway.https() as https:
        assert (await https.get("/fail")).json["reason"] == "InternalError"
        assert (await https.get("/")).status == 200
    assert warnings_in(caplog) == ["GET /fail failed"]


async def test_a_stop_ends_watches_regularly_and_lets_other_requests_finish():
    echo, serving = Echo(), AsyncExitStack()
    gateway = await serving.enter_async_context(running(server_of(echo, stop_seconds=scaled(600))))
    async with (
        gateway.https() as https,
        https.session.get("/?watch=1") as watch,
        connected(gateway) as (reader, writer),
    ):
        writer.write(GET + b"Content-Length: 2\r\n\r\na")
        await until(lambda: echo.active == 2)
        stopping = asyncio.create_task(serving.aclose())
        assert await watch.read() == b"event\n"
        writer.write(b"b")
        assert (await read_response(reader))[1]["body"] == 2
        await stopping


async def test_a_response_that_a_stop_cuts_off_does_not_look_complete():
    serving = AsyncExitStack()
    gateway = await serving.enter_async_context(running(server_of(stop_seconds=0.01)))
    async with gateway.https() as https, https.session.get("/?follow=1") as log:
        await serving.aclose()
        with pytest.raises(aiohttp.ClientPayloadError):
            await log.read()
