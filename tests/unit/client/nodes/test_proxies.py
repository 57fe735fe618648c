"""Proxies report to whoever leads; howbelets wait, but not for ever."""

from __future__ import annotations

import asyncio

import pytest

from h9s.client.nodes.proxies import REPORT_SECONDS
from h9s.errors import ForbiddenError, TimeoutExpiredError, UnavailableError
from h9s.testing.fake_api import FakeApi
from tests.unit.client.virtual import new_client, reporting, until, virtual


@virtual
async def test_the_applied_revision_is_reported_at_once_and_repeatedly():
    api = FakeApi()
    async with reporting(api) as reporter:
        await until(lambda: ("a:1", "n1", 0) in api.reports)
        reporter.applied(7)
        await until(lambda: ("a:1", "n1", 7) in api.reports, seconds=0.01)
        count = len(api.reports)
        await asyncio.sleep(10 * REPORT_SECONDS)
        assert 9 <= len(api.reports) - count <= 11


@virtual
async def test_reports_go_to_the_leader():
    api = FakeApi()
    async with reporting(api) as reporter:
        reporter.applied(3)
        await until(lambda: ("a:1", "n1", 3) in api.reports)
        api.leader = "b:1"
        api.notify()
        await until(lambda: ("b:1", "n1", 3) in api.reports, seconds=1)
        api.kill("b:1")
        api.leader = "c:1"
        await until(lambda: ("c:1", "n1", 3) in api.reports, seconds=1)


@virtual
async def test_reports_continue_after_a_long_outage():
    api = FakeApi()
    async with reporting(api) as reporter:
        await until(lambda: bool(api.reports))
        for server in api.servers:
            api.kill(server)
        await asyncio.sleep(60)
        reporter.applied(9)
        for server in api.servers:
            api.restart(server)
        await until(lambda: ("a:1", "n1", 9) in api.reports, seconds=3)


@virtual
async def test_errors_that_are_not_retriable_are_raised():
    api = FakeApi()

    def refuse(*_):
        raise ForbiddenError("not you")

    api.intercept = refuse
    with pytest.raises(ForbiddenError):
        await new_client(api).proxies.reporter("n1").run()


@virtual
async def test_waiting_ends_when_the_pod_is_withdrawn():
    api = FakeApi()
    api.held_pods.add("u1")
    client = new_client(api)
    waiting = asyncio.create_task(client.proxies.await_withdrawal("default", "p", "u1", timeout=5, away=1))
    await asyncio.sleep(3)
    assert not waiting.done(), "also long after what an answer of the API usually takes"
    api.held_pods.clear()
    api.notify()
    assert (await waiting).revision == 1


@virtual
async def test_waiting_continues_at_a_new_leader():
    api = FakeApi()
    api.held_pods.add("u1")
    client = new_client(api)
    waiting = asyncio.create_task(client.proxies.await_withdrawal("default", "p", "u1", timeout=9, away=1))
    await asyncio.sleep(2)
    api.kill("a:1")
    await asyncio.sleep(0.5)
    assert not waiting.done()
    api.leader = "c:1"
    await until(lambda: ("c:1", "AwaitWithdrawal") in api.requests, seconds=1)
    api.held_pods.clear()
    api.notify()
    assert (await waiting).revision == 1


@virtual
async def test_waiting_has_a_timeout():
    api = FakeApi()
    api.held_pods.add("u1")
    with pytest.raises(TimeoutExpiredError):
        await new_client(api).proxies.await_withdrawal("default", "p", "u1", timeout=5, away=1)


@virtual
async def test_waiting_ends_soon_if_there_is_no_leader():
    api = FakeApi()
    for server in api.servers:
        api.kill(server)
    client = new_client(api)
    began = client.clock.monotonic()
    with pytest.raises(UnavailableError):
        await client.proxies.await_withdrawal("default", "p", "u1", timeout=30, away=1)
    assert 1 <= client.clock.monotonic() - began < 1.5
