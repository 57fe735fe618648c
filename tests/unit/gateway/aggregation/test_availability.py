"""The checks of an APIService, with endpoints in memory."""

from __future__ import annotations

import asyncio
import copy
import json
import random
from contextlib import asynccontextmanager
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from h9s._pb.extensions_pb2 import APIService
from h9s._pb.services_pb2 import Endpoints, Service
from h9s.client.http.exchange import Exchange
from h9s.clock import SystemClock
from h9s.errors import InvalidError, UnavailableError
from h9s.gateway.aggregation import answers, availability

DISCOVERY, INDEX = "/apis/example.com/v1", "/openapi/v3"
FLUNDERS = {"name": "flunders", "kind": "Flunder", "namespaced": True}


def index(url):
    return {"paths": {"apis/example.com/v1": {"serverRelativeURL": url}}}


class Server:
    """Stands for the gateway's connections. An answer is a status, a document, or None to hang."""

    def __init__(self):
        self.answers = {DISCOVERY: {"resources": [FLUNDERS]}, INDEX: index("?hash=A")}
        #: By address: the error of a connection, or None if it hangs.
        self.broken = {}
        self.client = SimpleNamespace(rng=random.Random(1), clock=SystemClock(), update_status=AsyncMock())
        self.credential = AsyncMock()
        service, endpoints = Service(), Endpoints()
        service.spec.ports.add(port=443, protocol="TCP")
        endpoints.subsets.add(ports=[{"port": 443}], addresses=[{"ip": name} for name in "abc"])
        self.look_up = AsyncMock(return_value=(service, endpoints))

    @asynccontextmanager
    async def open(self, _service, endpoint):
        if endpoint.ip in self.broken:
            raise self.broken[endpoint.ip] or await asyncio.Future()
        stream = AsyncMock()

        async def read():
            answer = self.answers[stream.write.call_args.args[0].split()[1].decode()]
            if answer is None:
                await asyncio.Future()
            status, body = (answer, "") if isinstance(answer, int) else (200, json.dumps(answer))
            return f"HTTP/1.1 {status} \r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()

        stream.read = read
        yield Exchange(stream)


@pytest.fixture
def server():
    return Server()


@pytest.fixture
def checked(server):
    service = APIService()
    service.spec.group, service.spec.version, service.spec.service.port = "example.com", "v1", 443
    return availability.Availability(service, server)


@pytest.fixture
def check(server, checked, monkeypatch):
    """Makes one check. Returns the reason that it has written; None if it wrote nothing."""

    async def once():
        server.client.update_status.reset_mock()
        with monkeypatch.context() as patch:
            patch.setattr(asyncio, "sleep", AsyncMock(side_effect=EOFError))
            with pytest.raises(EOFError):
                await checked.run()
        if (written := server.client.update_status.call_args) is None:
            return None
        checked.follow(written.args[0])
        return checked.service.status.conditions[0].reason

    return once


async def test_one_endpoint_that_answers_is_enough(server, checked, check):
    server.broken = {"a": InvalidError("the pod is waiting for a node"), "b": None}
    assert [await check() for _ in range(4)] == ["Passed", None, None, None]
    server.broken |= {"b": UnavailableError("refused"), "c": UnavailableError("reset")}
    assert [await check() for _ in range(4)] == ["FailedDiscoveryCheck", None, None, None]
    assert (checked.version.resources, "waiting for a node" in await checked.failure()) == (None, True)


@pytest.mark.parametrize("call", ["look_up", "credential"])
async def test_apiservers_that_fail_say_nothing_about_the_service(server, checked, check, call):
    await check()
    before = checked.version
    getattr(server, call).side_effect = UnavailableError("no leader")
    assert (await check(), checked.version, await checked.failure()) == (None, before, "")


async def test_requests_pass_as_soon_as_another_gateway_has_reached_the_service(server, checked, check):
    server.answers[DISCOVERY] = 500
    await check()
    checked.follow(copy.deepcopy(checked.service))
    assert "status 500" in await checked.failure()
    reached = copy.deepcopy(checked.service)
    reached.status.conditions[0].status = "True"
    checked.follow(reached)
    assert not await checked.failure()


async def test_a_request_waits_for_the_first_check(server, checked, check):
    server.answers[DISCOVERY] = 403
    request = asyncio.create_task(checked.failure())
    await asyncio.sleep(0)
    assert not request.done()
    await check()
    assert "status 403" in await request


async def test_a_failure_from_before_another_gateway_reached_the_service_is_checked_again(
    server, checked, check
):
    server.answers[DISCOVERY] = 403
    await check()
    reached = copy.deepcopy(checked.service)
    reached.status.conditions[0].status = "True"

    def start_meanwhile():
        if server.credential.await_count == 1:
            checked.follow(reached)
        else:
            server.answers[DISCOVERY] = {"resources": [FLUNDERS]}

    server.credential = AsyncMock(side_effect=start_meanwhile)
    assert (await check(), await checked.failure()) == ("Passed", "")


async def test_thousands_of_metrics_are_discovered(server, checked, check):
    server.answers[DISCOVERY] = {"resources": [FLUNDERS | {"name": "pods/" + "a" * 500}] * 2500}
    assert (await check(), len(checked.version.resources)) == ("Passed", 2500)


async def test_openapi_is_read_again_when_it_is_time_or_the_resources_change(
    server, checked, check, monkeypatch
):
    hashes = []
    for change in ({INDEX: index("?hash=A")}, {INDEX: index("?hash=B")}, {DISCOVERY: {"resources": None}}):
        server.answers |= change
        await check()
        hashes.append(checked.version.openapi_hash)
    assert hashes == ["A", "A", "B"]
    later = server.client.clock.monotonic() + 61
    monkeypatch.setattr(server.client, "clock", SimpleNamespace(monotonic=lambda: later, wall=lambda: 0))
    server.answers[INDEX] = 404
    await check()
    assert checked.version.openapi_hash is None


@pytest.mark.parametrize("answer", [None, 500, {"paths": 1}, index(1)])
async def test_an_index_that_fails_changes_nothing(server, checked, check, monkeypatch, answer):
    monkeypatch.setattr(availability, "_OPENAPI_SECONDS", 0)
    await check()
    # Endpoints that answer do so without a turn of the event loop.
    monkeypatch.setattr(availability, "_ANSWER_SECONDS", 0)
    server.answers[INDEX] = answer
    assert (await check(), checked.version.openapi_hash) == (None, "A")


@pytest.mark.parametrize(
    ("document", "found"),
    [
        (index("//example.org/other?a=b&hash=A%261"), "A&1"),
        (index("/openapi/v3/apis/example.com/v1"), ""),
        (index("?hash=" + "A" * 300), ""),
        ({"paths": {"apis/apps/v1": 1}}, None),
        ({"paths": None}, None),
    ],
)
def test_only_the_hash_of_its_own_version_is_taken_from_a_service(document, found):
    assert answers.openapi_hash_in(json.dumps(document).encode(), "example.com/v1") == found


@pytest.mark.parametrize("body", [b"<html>", b"[]", b'{"resources": [1]}', b'{"resources": [{"name": 1}]}'])
def test_nonsense_does_not_become_part_of_discovery(body):
    with pytest.raises(UnavailableError):
        answers.resources_in(body)
