"""Calls leave a server that hangs, or end with an error. They stay with one that is only quiet or busy."""

import asyncio
from contextlib import aclosing, asynccontextmanager
from typing import Any, cast

import pytest

from h9s._pb import api_pb2, core_pb2
from h9s.client.connection import transport as methods
from h9s.client.results import decode_batch
from h9s.concurrency.tasks import cancel_and_wait
from h9s.errors import TooLargeError, UnavailableError, UnsupportedError
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import Following, new_client, reporting, until, virtual


class SilentCall:
    """A stream on which the server has nothing to say."""

    async def write(self, _request):
        pass

    async def read(self):
        await asyncio.Future()

    def cancel(self):
        pass


class QuietApi(FakeApi):
    """Its logs, commands, backups and rare bookmarks are silent, and it may be slow to answer."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        #: By server: how long each single call takes, and the error of its health checks.
        self.delays, self.health_errors = {}, {}
        #: The server of the last silent stream.
        self.streaming = ""

    def check_leader(self, server):
        """A hung server does not say that it no longer leads."""
        if server not in self.hanging:
            super().check_leader(server)

    async def unary(self, server, method, request, *, timeout):
        await asyncio.sleep(self.delays.get(server, 0))
        if method.name == "Check" and server in self.health_errors:
            raise self.health_errors[server]
        return await super().unary(server, method, request, timeout=timeout)

    async def stream(self, server, method, request):
        self.streaming = server
        if method is not methods.WATCH:
            await asyncio.Future()
        async with aclosing(super().stream(server, method, request)) as responses:
            yield await anext(responses)
            async for response in responses:
                if response.events or not request.min_bookmark_interval_ms:
                    yield response

    def duplex(self, server, method):
        if method in (methods.HEARTBEAT_STREAM, methods.REPORT):
            return super().duplex(server, method)
        self.streaming = server
        return SilentCall()


@asynccontextmanager
async def running(work):
    task = asyncio.ensure_future(work)
    try:
        await asyncio.sleep(0.1)
        yield task
    finally:
        await cancel_and_wait(task)


def heartbeats(client):
    return running(client.heartbeat_streams.hold("n1", is_healthy=lambda: True, on_accepted=lambda: None))


def heartbeat_server(api):
    return [server for server, method in api.requests if method == "HeartbeatStream"][-1]


@pytest.mark.parametrize("moment", [10.0, 11.3, 12.6])
@virtual
async def test_heartbeats_leave_a_server_that_hangs(moment):
    api = QuietApi()
    async with new_client(api) as client:
        async with heartbeats(client) as first:
            await asyncio.sleep(moment)
            api.hang(hung := heartbeat_server(api))
            await until(first.done, seconds=6)
            assert "the process hangs" in first.exception().message
        async with heartbeats(client):
            assert heartbeat_server(api) != hung


@virtual
async def test_a_client_whose_watches_work_asks_nothing():
    api = QuietApi()
    async with new_client(api) as client, Following(client), Following(client), heartbeats(client) as held:
        await asyncio.sleep(300)
        assert not held.done()
        assert api.health_checks == []


@virtual
async def test_many_silent_streams_share_one_question_and_none_follows_their_end():
    api = QuietApi()
    async with new_client(api) as client:
        async with running(asyncio.gather(*(run_command(client) for _ in range(50)))) as commands:
            await asyncio.sleep(100)
            assert not commands.done()
        asked = len(api.health_checks)
        assert 15 <= asked <= 21
        await asyncio.sleep(100)
        assert len(api.health_checks) == asked


@pytest.mark.parametrize("trouble", ["busy", "all are overloaded", "alone", "no health service"])
@virtual
async def test_heartbeats_stay_where_moving_would_not_help(trouble):
    api = QuietApi(("a:1",)) if trouble == "alone" else QuietApi()
    async with new_client(api) as client, heartbeats(client) as held:
        server = heartbeat_server(api)
        if trouble == "busy":
            api.delays[server] = 1.5
        elif trouble == "all are overloaded":
            api.delays = dict.fromkeys(api.servers, 10)
        elif trouble == "alone":
            api.hang(server)
        else:
            api.health_errors[server] = UnsupportedError("Method not found!")
        await asyncio.sleep(120)
        assert not held.done()


@pytest.mark.parametrize("error", [TooLargeError("too many pending requests"), UnavailableError("cancelled")])
@virtual
async def test_an_error_of_the_connection_is_no_sign_of_life(error):
    api = QuietApi()
    async with new_client(api) as client, heartbeats(client) as held:
        api.health_errors[heartbeat_server(api)] = error
        await until(held.done, seconds=6)


@virtual
async def test_reports_of_a_proxy_reach_the_next_leader_before_it_misses_them():
    api = QuietApi()
    async with reporting(api):
        await asyncio.sleep(10.2)
        api.hang("a:1")
        api.leader = "b:1"
        await until(lambda: ("b:1", "n1", 0) in api.reports, seconds=9)


@virtual
async def test_a_slow_request_is_repeated_at_the_next_leader():
    api = QuietApi()
    api.held_pods.add("uid")
    async with new_client(api) as client:
        withdrawal = client.proxies.await_withdrawal("default", "web", "uid", timeout=600, away=5)
        async with running(withdrawal) as waiting:
            await asyncio.sleep(60)
            assert api.requests.count(("a:1", "AwaitWithdrawal")) == 1
            api.hang("a:1")
            api.leader = "b:1"
            await until(lambda: ("b:1", "AwaitWithdrawal") in api.requests, seconds=9)
            api.held_pods.clear()
            api.notify()
            assert (await waiting).revision == 1


@virtual
async def test_a_watch_with_rare_bookmarks_continues_on_another_server():
    api = QuietApi()
    key = api_pb2.ObjectKey(kind="Pod")
    request = api_pb2.WatchRequest(key=key, after_revision=0, min_bookmark_interval_ms=60_000)
    async with new_client(api) as client, aclosing(client.stored.watch(request)) as responses:
        await anext(responses)
        async with running(anext(responses)) as change:
            api.hang(api.streaming)
            api.objects.put(pod("new"))
            api.notify()
            await until(change.done, seconds=9)
            (event,) = decode_batch(core_pb2.Pod, change.result()).events
            assert event.object.metadata.name == "new"


async def follow_logs(client):
    await anext(client.logs(api_pb2.LogsRequest(follow=True)))


async def run_command(client):
    await (await client.exec(api_pb2.ExecRequest.Start(command=["sleep"]))).read()


async def attach(client):
    await (await client.attach(api_pb2.ExecRequest.Start())).read()


async def forward_port(client):
    await (await client.port_forward(api_pb2.PortForwardRequest.Start())).read()


async def upload_image(client):
    await (await client.upload_image()).read()


async def back_up(client):
    await anext(client.backup())


@pytest.mark.parametrize(
    ("use", "seconds"),
    [
        (follow_logs, 21),
        (run_command, 21),
        (attach, 21),
        (forward_port, 21),
        (upload_image, 51),
        (back_up, 51),
    ],
)
@virtual
async def test_a_stream_that_cannot_move_outlasts_a_short_hang_and_then_ends_with_an_error(use, seconds):
    api = QuietApi(("a:1",))
    async with new_client(api) as client, running(use(client)) as stream:
        api.hang("a:1")
        await asyncio.sleep(14)
        api.restart("a:1")
        await asyncio.sleep(300)
        assert not stream.done()
        api.hang("a:1")
        await until(stream.done, seconds=seconds)
        with pytest.raises(UnavailableError, match=r"a:1 has not answered for \d+ s: the process hangs"):
            stream.result()


@virtual
async def test_every_later_use_of_such_a_stream_names_the_hang():
    api = QuietApi()
    async with new_client(api) as client:
        call = await client.exec(api_pb2.ExecRequest.Start(command=["cat"]))
        api.hang(api.streaming)
        for step in (call.read(), call.write(api_pb2.ExecRequest(stdin=b"x")), call.read()):
            with pytest.raises(UnavailableError, match="the process hangs"):
                await asyncio.wait_for(step, 30)


@virtual
async def test_a_client_that_was_frozen_itself_does_not_blame_its_server():
    api = QuietApi()
    async with new_client(api) as client, running(run_command(client)) as command:
        api.hang(api.streaming)
        await asyncio.sleep(7)
        # The question is on its way. The clock jumps, and the answer is read a moment after the timers.
        cast(Any, asyncio.get_running_loop())._now += 600
        await asyncio.sleep(1)
        api.restart(api.streaming)
        await asyncio.sleep(60)
        assert not command.done()
