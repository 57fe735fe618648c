"""A real HAProxy holds requests while a replacement is on its way."""

from __future__ import annotations

import asyncio
import contextlib
import csv
import os
import socket

import pytest

from h9s.ingress import holding
from h9s.ingress.backends import Address, Backend, old_worker_commands, slot_commands
from h9s.ingress.lost_nodes import ports_without_effects
from h9s.network.open_connections import abort_connections
from h9s.programs.runner import run_program
from tests.builders.ingress import path
from tests.integration.ingress.annotated import annotated, site
from tests.integration.ingress.upstreams import Connection, Upstream
from tests.waiting import TIMEOUT_SECONDS, until

pytestmark = pytest.mark.haproxy

SOLO = "default:solo:80"
INGRESSES = [
    site("solo", None, path(to="solo")),
    site("hasty", {"proxy-connect-timeout": "1"}, path(to="solo")),
    site("closed", {"whitelist-source-range": "192.0.2.0/24"}, path(to="solo")),
    site("app", {"auth-url": "http://solo.default.svc/check"}),
]


@pytest.fixture(autouse=True)
def _no_script_fails(caplog):
    """HAProxy goes on after an error in a script, and its retries would hide that."""
    yield
    assert not [each.message for each in caplog.get_records("call") if "Lua" in each.message]


class Solo:
    """The Service `solo` behind an HAProxy. It has the pod `old` at first, and `new` is not started yet."""

    def __init__(self, sites, old):
        self.sites, self.old, self.new = sites, old, Upstream("new")

    async def set(self, *pods, is_waiting=False):
        """Give all backends of the Service these pods."""
        addresses = [Address(pod.host, 8080) for pod in pods]
        for name, before in self.sites.slots.items():
            if name.startswith(SOLO):
                after = self.sites.slots[name] = before.with_addresses(addresses, is_waiting=is_waiting)
                await self.sites.haproxy.send_commands(
                    slot_commands(name, before, after), old_worker_commands(name, before, after, "")
                )

    async def replace(self):
        await self.new.start()
        await self.set(self.new)

    async def counted(self, column, *, of="BACKEND"):
        """Return a figure of HAProxy's statistics, added up over the Service's backends."""
        rows = csv.DictReader((await self.sites.haproxy._ask("@1 show stat")).splitlines())
        own = [row for row in rows if row["# pxname"].startswith(SOLO) and row["svname"] == of]
        return sum(int(row[column]) for row in own)

    async def until_counted(self, column, least, *, of="BACKEND"):
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while await self.counted(column, of=of) < least:
                await asyncio.sleep(0.01)

    async def held(self, *requests):
        """Start the requests, and return the future of their answers once all of them wait."""
        answers = asyncio.gather(*requests)
        await self.until_counted("scur", len(requests))
        return answers

    async def text(self, name="solo", **options):
        response = await self.sites.ask(name, **options)
        return response.status, await response.text()

    async def text_over_http2(self):
        options = ["-sk", "--http2", "--noproxy", "*", "-w", " %{http_version}", "-H", "Host: solo.example"]
        command = ["curl", *options, f"https://127.0.0.1:{self.sites.https}/"]
        return (await run_program(command, seconds=TIMEOUT_SECONDS)).output


@contextlib.asynccontextmanager
async def serving(folder):
    old = await Upstream("old").start()
    async with annotated(folder, INGRESSES, others={"solo": Backend((Address(old.host, 8080),))}) as sites:
        solo = Solo(sites, old)
        try:
            yield solo
        finally:
            await solo.old.stop()
            await solo.new.stop()


@contextlib.contextmanager
def silent(host):
    """Let an address ignore new connections, as a dead machine does: its listener's queue is full."""
    with socket.create_server((host, 8080), backlog=0), socket.create_connection((host, 8080)):
        yield


async def test_requests_of_all_kinds_are_held_and_then_served_once(tmp_path):
    async with serving(tmp_path) as solo:
        kept = Connection(solo.sites.http)
        assert await kept.get("solo.example") == (200, "old")
        await solo.set(is_waiting=True)
        answers = await solo.held(
            solo.text(),
            solo.text(method="POST"),
            solo.text(tls=True),
            solo.text("hasty"),
            kept.get("solo.example"),
            solo.text_over_http2(),
        )
        assert await solo.sites.status("closed") == 403
        await solo.replace()
        assert await answers == [*[(200, "new")] * 5, "new 2"]
        assert (len(solo.old.requests), len(solo.new.requests)) == (1, 6)
        kept.close()


async def test_a_held_request_keeps_its_body(tmp_path):
    async with annotated(tmp_path, [site("web")]) as sites:
        ((name, with_pods),) = sites.slots.items()
        waiting = with_pods.with_addresses([], is_waiting=True)
        await sites.haproxy.send_commands(slot_commands(name, with_pods, waiting))
        seen = asyncio.create_task(sites.seen("web", method="POST", data=b"x" * 300_000))
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while f"be={name}" not in await sites.haproxy._ask("@1 show sess"):
                assert not seen.done()
        await sites.haproxy.send_commands(slot_commands(name, waiting, with_pods))
        assert (await seen)["size"] == 300_000


async def test_held_requests_fail_as_soon_as_no_replacement_is_expected(tmp_path, monkeypatch):
    monkeypatch.setattr(holding, "WAIT_SECONDS", 100_000)
    async with serving(tmp_path) as solo:
        await solo.set(is_waiting=True)
        answers = await solo.held(solo.sites.status("solo"), solo.sites.status("app"))
        await solo.set()
        assert await answers == [503, 500]


async def test_a_held_request_is_dropped_if_its_client_gives_up(tmp_path):
    async with serving(tmp_path) as solo:
        await solo.set(is_waiting=True)
        with socket.create_connection(("127.0.0.1", solo.sites.http)) as abandoned:
            abandoned.sendall(b"POST / HTTP/1.1\r\nHost: solo.example\r\nContent-Length: 1\r\n\r\nx")
            await solo.until_counted("scur", 1)
        repeated = asyncio.create_task(solo.text(method="POST"))
        await solo.until_counted("stot", 2)
        await solo.replace()
        assert await repeated == (200, "new")
        async with asyncio.timeout(TIMEOUT_SECONDS):
            while await solo.counted("scur"):
                await asyncio.sleep(0.01)
        assert len(solo.new.requests) == 1


async def test_only_so_many_requests_are_held(tmp_path, monkeypatch):
    monkeypatch.setattr(holding, "MAX_REQUESTS", 3)
    async with serving(tmp_path) as solo:
        await solo.set(is_waiting=True)
        answers = await solo.held(solo.text(), solo.text(), solo.text())
        assert await solo.text() == (503, "Too many requests are waiting for this service.\n")
        await solo.replace()
        assert await answers == [(200, "new")] * 3


async def test_a_reload_loses_no_held_request(tmp_path):
    async with serving(tmp_path) as solo:
        await solo.set(is_waiting=True)
        in_old_worker = await solo.held(solo.text())
        await solo.sites.configure()
        in_new_worker = await solo.held(solo.text())
        await solo.replace()
        assert await in_old_worker == await in_new_worker == [(200, "new")]


async def test_an_idle_client_of_an_old_worker_reaches_the_newest_pod(tmp_path):
    async with serving(tmp_path) as solo:
        kept = Connection(solo.sites.http)
        assert await kept.get("solo.example") == (200, "old")
        await solo.sites.configure()
        await solo.set(Upstream("short-lived"))
        await solo.set(is_waiting=True)
        answer = asyncio.create_task(kept.get("solo.example"))
        await solo.replace()
        assert await answer == (200, "new")
        kept.close()


async def test_requests_for_a_dead_pod_reach_its_replacement(tmp_path):
    async with serving(tmp_path) as solo:
        await solo.old.stop()
        with silent(solo.old.host):
            answers = await solo.held(solo.text(), solo.text(method="POST"), solo.sites.status("app"))
            await solo.until_counted("wretr", 3)
            await solo.set(is_waiting=True)
            await solo.until_counted("stot", 2, of="waiting")
            # The new pod is ready before it listens.
            await solo.set(solo.new)
            await solo.until_counted("wretr", await solo.counted("wretr") + 6)
            await solo.new.start()
            assert await answers == [(200, "new"), (200, "new"), 200]
        assert len(solo.new.requests) == 3


@pytest.mark.skipif(os.geteuid() != 0, reason="aborting connections needs root")
async def test_of_the_requests_that_a_dead_pod_has_got_only_a_get_is_repeated(tmp_path):
    async with serving(tmp_path) as solo:
        kept = Connection(solo.sites.http)
        assert await kept.get("solo.example") == (200, "old")
        # The pod never answers again. The first of these requests takes the connection that is open.
        solo.old.delay = TIMEOUT_SECONDS
        reused = asyncio.create_task(kept.get("solo.example"))
        await until(lambda: len(solo.old.requests) == 2)
        get, post = (asyncio.create_task(solo.text(method=method)) for method in ("GET", "POST"))
        await until(lambda: len(solo.old.requests) == 4)
        await solo.replace()
        ports = ports_without_effects(await solo.sites.haproxy.describe_requests())
        assert abort_connections(ports, lambda peer: str(peer) == solo.old.host) == 2
        assert await reused == await get == (200, "new")
        await solo.old.stop()
        assert (await post)[0] == 502
        assert [request.split()[0] for request in solo.new.requests] == ["GET", "GET"]
        kept.close()


async def test_a_question_to_a_sign_in_service_waits_for_its_replacement(tmp_path):
    async with serving(tmp_path) as solo:
        await solo.set(is_waiting=True)
        answers = await solo.held(solo.sites.status("app", method="POST"))
        await solo.replace()
        assert await answers == [200]
        assert len(solo.new.requests) == 1
