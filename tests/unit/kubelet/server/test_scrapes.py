"""The port for Prometheus, with a stand-in for the apiservers."""

import asyncio
import gzip
import socket
import ssl
from contextlib import ExitStack
from dataclasses import replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import aiohttp
import pytest

from h9s import pki
from h9s._pb.access_pb2 import ReviewScrapeResponse
from h9s.concurrency.tasks import cancel_and_wait
from h9s.config import ClientConfig
from h9s.errors import UnavailableError
from h9s.kubelet.server.scrape_port import open_scrape_port
from h9s.kubelet.server.scrapes import MAX_CONNECTIONS, ScrapeServer

CA = pki.create_ca("test")
TLS = ssl.create_default_context(cadata=CA.certificate.decode())
NAMES: dict[str, Any] = {"common_name": "n1", "organization": pki.ROLE_NODE, "server": True}


class Node:
    def __init__(self, port: int) -> None:
        own = pki.issue(CA, **NAMES)
        self.port, self.access = port, AsyncMock()
        self.client = Mock(
            access=self.access, config=ClientConfig((), CA.certificate, own.certificate, own.key)
        )
        self.client.clock.wall.return_value = 0
        self.access.review_scrape.return_value = ReviewScrapeResponse(authenticated=True, allowed=True)
        self.issue = self.access.issue_metrics_certificate
        self.issue.side_effect = lambda csr, **_: pki.sign_csr(CA, csr, ip_addresses=["127.0.0.1"], **NAMES)
        self.report = AsyncMock(side_effect=lambda path: gzip.compress(path.encode()))

    async def ask(self, path="metrics", *, method="GET", tls=TLS, authorization="Bearer t", encoding="gzip"):
        headers = {"Authorization": authorization, "Accept-Encoding": encoding}
        url = f"https://127.0.0.1:{self.port}/{path}"
        async with (
            aiohttp.ClientSession() as session,
            session.request(method, url, headers=headers, ssl=tls) as answer,
        ):
            return answer.status, await answer.text()


@pytest.fixture
async def node():
    with open_scrape_port("127.0.0.1", 7460)[0] as listening:
        made = Node(listening.getsockname()[1])
        task = asyncio.create_task(ScrapeServer(made.client, made.report).run(listening))
        yield made
        assert not task.done()
        await cancel_and_wait(task)


async def test_metrics_come_whole_with_and_without_compression(node):
    assert await node.ask("metrics/cadvisor?a=b") == (200, "metrics/cadvisor")
    assert await node.ask(method="HEAD") == (200, "")
    node.report.side_effect = [gzip.compress(b"a" * 8_000_000)]
    assert len((await node.ask(encoding="identity"))[1]) == 8_000_000


async def test_there_is_nothing_else(node):
    for path in ("", "pods", "stats/summary", "metrics/state", "metrics/components", "exec/a/b/c", "logs/"):
        assert (await node.ask(path))[0] == 404
    assert (await node.ask(method="POST"))[0] == 405
    assert (await node.ask(authorization="Basic t"))[0] == 401
    node.report.assert_not_called()


@pytest.mark.parametrize(
    ("review", "status", "reason"),
    [
        (ReviewScrapeResponse(reason="revoked"), 401, "revoked"),
        (ReviewScrapeResponse(authenticated=True, reason="no role"), 403, "no role"),
        (UnavailableError("no leader"), 503, "no leader"),
    ],
)
async def test_each_request_is_judged_anew(node, review, status, reason):
    assert (await node.ask())[0] == 200
    node.access.review_scrape.side_effect = [review]
    answer = await node.ask()
    assert (answer[0], reason in answer[1], node.report.call_count) == (status, True, 1)


async def test_the_certificate_is_fetched_when_it_is_needed(node):
    issue, node.issue.side_effect = node.issue.side_effect, UnavailableError("away")
    node.issue.assert_not_called()
    assert (await node.ask(tls=False))[0] == 200
    node.issue.side_effect = issue
    for now, calls in ((60, 2), (120, 2), (12 * 3600, 3)):
        node.client.clock.wall.return_value = now
        assert ((await node.ask())[0], node.issue.call_count) == (200, calls)
    node.client.config = replace(node.client.config, certificate=b"renewed")
    assert ((await node.ask())[0], node.issue.call_count) == (200, 4)


async def test_silent_and_broken_clients_keep_nobody_out(node):
    with ExitStack() as stack:
        address = ("127.0.0.1", node.port)
        silent = [stack.enter_context(socket.create_connection(address)) for _ in range(MAX_CONNECTIONS)]
        for tls, data in ((None, b"GET / HTTP/1.0"), (TLS, b"\xff"), (TLS, b"")):
            reader, writer = await asyncio.open_connection(*address, ssl=tls)
            writer.write(data + b"\r\n\r\n")
            assert await reader.read() == b""
            writer.close()
        assert (await node.ask())[0] == 200
        assert silent[0].recv(1, socket.MSG_DONTWAIT) == b""


@pytest.mark.parametrize(
    ("address", "taken", "unit", "port", "cause"),
    [
        ("192.0.2.1", (), "ssh", 10250, ""),
        ("192.0.2.1", (10250,), "ssh", 7462, "port 10250 is already in use by another program"),
        ("192.0.2.1", (10250, 7462), "ssh", 0, "port 10250 is already in use by another program"),
        ("192.0.2.1", (), "k3s", 7462, "port 10250 is left to k3s.service"),
        ("127.0.0.1", (), "ssh", 0, ""),
    ],
)
def test_the_choice_of_the_port(monkeypatch, tmp_path, address, taken, unit, port, cause):
    def create_server(at, **_):
        if at[1] in taken:
            raise OSError("in use")
        return Mock(getsockname=lambda: at)

    monkeypatch.setattr(socket, "create_server", create_server)
    (tmp_path / f"{unit}.service").touch()
    listening, warning = open_scrape_port(address, 7460, units=tmp_path)
    assert (listening.getsockname(), warning.partition(",")[0]) == ((address, port), cause)
