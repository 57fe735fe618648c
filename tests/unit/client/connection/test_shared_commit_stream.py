"""Commits that follow one another travel over one stream, and each fares as a call of its own would."""

import asyncio
from unittest import mock

import pytest

from h9s._pb import access_pb2, api_pb2
from h9s.client import operations
from h9s.client.connection.shared_commit_stream import SharedCommitStream
from h9s.client.connection.transport import COMMIT_STREAM
from h9s.clock import LoopClock
from h9s.errors import NotLeaderError, TimeoutExpiredError, UnavailableError
from h9s.testing.fake_api import FakeApi
from tests.builders.pods import pod
from tests.unit.client.virtual import virtual


class Commits:
    """One client's Commits to the server a:1, and the streams that were opened for them."""

    def __init__(self):
        self.api = FakeApi()
        self.streams = []
        clock = LoopClock(asyncio.get_running_loop())
        self.shared = SharedCommitStream(self._open, "a:1", clock=clock)

    def _open(self):
        self.streams.append(self.api.duplex("a:1", COMMIT_STREAM))
        return self.streams[-1]

    def request(self, number, note=""):
        request_id = api_pb2.RequestId(nonce=number.to_bytes(16, "big"), issued_at_ms=1)
        return api_pb2.CommitRequest(
            request_id=request_id, operations=[operations.create(pod(f"p{number}", labels={"note": note}))]
        )

    async def send(self, number, *, timeout=5.0):
        return await self.shared.send(self.request(number), timeout=timeout)


@virtual
async def test_only_small_commits_in_quick_succession_use_a_stream():
    commits = Commits()
    assert not commits.shared.accepts(commits.request(1))
    await asyncio.sleep(5.0)
    assert not commits.shared.accepts(commits.request(2))
    await asyncio.sleep(0.5)
    assert commits.shared.accepts(commits.request(3))
    assert not commits.shared.accepts(commits.request(4, note="x" * 100_000))


@virtual
async def test_many_commits_share_one_stream_and_each_has_its_own_answer():
    commits = Commits()
    answers = await asyncio.gather(*(commits.send(number) for number in range(200)))
    assert len({answer.revision for answer in answers}) == 200
    with pytest.raises(Exception, match="already exists"):
        await commits.shared.send(
            api_pb2.CommitRequest(operations=[operations.create(pod("p7"))]), timeout=1.0
        )
    assert len(commits.streams) == 1


@virtual
async def test_commits_of_rest_requests_that_come_one_by_one_share_a_message():
    commits = Commits()
    await commits.send(0)
    write = commits.streams[0].write = mock.AsyncMock(wraps=commits.streams[0].write)
    commits.api.hang("a:1")
    sending = []
    for number in range(1, 5):
        send = commits.shared.send(commits.request(number), timeout=5.0, info=access_pb2.RequestInfo())
        sending.append(asyncio.ensure_future(send))
        await asyncio.sleep(0)
        await asyncio.sleep(0)
    commits.api.restart("a:1")
    await asyncio.gather(*sending)
    # The first one was alone, and has not waited.
    assert [len(call.args[0].items) for call in write.call_args_list] == [1, 3]


@virtual
async def test_a_timeout_does_not_affect_other_commits():
    commits = Commits()
    commits.api.hang("a:1")
    hasty = asyncio.ensure_future(commits.send(1, timeout=0.5))
    cancelled = asyncio.ensure_future(commits.send(2))
    patient = asyncio.ensure_future(commits.send(3, timeout=30.0))
    await asyncio.sleep(0.1)
    cancelled.cancel()
    with pytest.raises(TimeoutExpiredError, match="a:1"):
        await hasty
    assert not patient.done()
    commits.api.restart("a:1")
    assert (await patient).revision


@virtual
async def test_after_a_break_the_next_commit_opens_another_stream():
    commits = Commits()
    await commits.send(1)
    commits.api.kill("a:1")
    with pytest.raises(UnavailableError):
        await commits.send(2)
    commits.api.restart("a:1")
    await commits.send(2)
    assert len(commits.streams) > 1


@virtual
async def test_a_follower_names_the_leader():
    commits = Commits()
    commits.api.leader = "b:1"
    with pytest.raises(NotLeaderError) as caught:
        await commits.send(1)
    assert caught.value.leader_address == "b:1"


@virtual
async def test_an_idle_stream_is_closed():
    commits = Commits()
    for number in range(5):
        await commits.send(number)
        assert commits.shared.accepts(commits.request(99))
        await asyncio.sleep(8.0)
    assert len(commits.streams) == 1
    await asyncio.sleep(8.0)
    assert not commits.shared.accepts(commits.request(99))


@virtual
async def test_a_draining_stream_ends_after_the_last_answer():
    commits = Commits()
    answer = asyncio.ensure_future(commits.send(1))
    await asyncio.sleep(0)
    commits.shared.drain()
    assert (await answer).revision
    await commits.send(2)
    assert len(commits.streams) == 2


@virtual
async def test_closing_fails_the_commits_in_progress():
    commits = Commits()
    commits.api.hang("a:1")
    answer = asyncio.ensure_future(commits.send(1))
    await asyncio.sleep(0.1)
    commits.shared.close()
    with pytest.raises(UnavailableError):
        await answer


@virtual
async def test_cancelled_commits_are_not_sent():
    commits = Commits()
    await commits.send(1)
    write, may_write = commits.streams[0].write, asyncio.Event()
    written: list[int] = []

    async def write_when_there_is_room(message):
        await may_write.wait()
        written.extend(item.commit.request_id.nonce[-1] for item in message.items)
        await write(message)

    commits.streams[0].write = write_when_there_is_room
    first = asyncio.ensure_future(commits.send(2))
    await asyncio.sleep(0.1)
    with pytest.raises(TimeoutExpiredError):
        await commits.send(3, timeout=0.5)
    last = asyncio.ensure_future(commits.send(4))
    await asyncio.sleep(0.1)
    may_write.set()
    await asyncio.gather(first, last)
    assert written == [2, 4]


@virtual
async def test_a_stream_that_fails_unexpectedly_is_not_used_again():
    asyncio.get_running_loop().set_exception_handler(lambda _loop, _context: None)
    commits = Commits()
    await commits.send(1)

    async def read():
        raise ValueError("nobody thought of this")

    commits.streams[0].read = read
    # Its answer is being read already.
    await commits.send(2)
    assert (await commits.send(3)).revision
    assert len(commits.streams) == 2
