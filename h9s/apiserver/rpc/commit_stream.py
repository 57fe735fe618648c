"""One CommitStream: many Commits outstanding at once, answered when they are done.

All Commits of one message are prepared one after the other and proposed together. All answers that are ready
when a message can be written are sent in it, up to a size that clients accept.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from functools import partial

from h9s._pb import api_pb2
from h9s.apiserver import metrics
from h9s.apiserver.commit.committer import Committer
from h9s.apiserver.commit.pending_commits import Committed
from h9s.apiserver.errors import not_leader
from h9s.apiserver.rpc.error_mapping import detail_of
from h9s.errors import H9sError
from h9s.pki import Identity

#: With more unanswered Commits than this, no more are read: the client must wait.
MAX_UNANSWERED = 8192
#: Commits between two pauses for the event loop: a message may have thousands.
_SLICE = 512
#: A message gets no more answers above this size.
_MESSAGE_BYTES = 2 * 1024 * 1024
#: How often a client that waits for answers gets a message.
_KEEPALIVE_SECONDS = 0.2
#: With more unsent messages than this, no more Commits are read either: the answers take memory.
_MAX_MESSAGES = 16

#: In the metrics, a Commit of a stream is like any other.
_COMMIT = "Commit"
_observe_ok = metrics.REQUEST_SECONDS.labels(_COMMIT, "OK").observe

Write = Callable[[api_pb2.CommitStreamResponse], Awaitable[None]]
#: Checks the user of one Commit, and returns it as it is now. Raises H9sError.
Authenticate = Callable[[Identity], Awaitable[Identity]]


class CommitStreamSession:
    """The server's side of one CommitStream. Every Commit that was read is carried out, even if the stream
    breaks."""

    def __init__(
        self,
        committer: Committer,
        caller: Identity,
        *,
        timeout: float,
        authenticate: Authenticate | None = None,
        admit: Callable[[], None] = lambda: None,
    ) -> None:
        """Prepare to serve the stream. `authenticate` is asked for each Commit of a user or a session.
        `admit` is called for each message, and ends the stream if it raises."""
        self._admit = admit
        self._committer = committer
        self._caller = caller
        self._timeout = timeout
        self._authenticate = authenticate if caller.is_revocable else None
        #: Commits that were read and whose answers are not written yet.
        self._unanswered = 0
        self._responses: deque[api_pb2.CommitStreamResponse] = deque()
        #: The bytes of the objects in the last of `_responses`, to which new answers are added.
        self._size = 0
        self._keepalive: asyncio.TimerHandle | None = None
        #: Set when there is a response to write, or when reading has ended.
        self._progress = asyncio.Event()
        #: Set when a response was written, so that `_read` checks its limits again.
        self._can_read = asyncio.Event()

    async def run(self, requests: AsyncIterator[api_pb2.CommitStreamRequest], write: Write) -> None:
        """Serve the stream until the client ends it and everything is answered."""
        reading = asyncio.create_task(self._read(requests))
        reading.add_done_callback(self._on_read_all)
        try:
            while not reading.done() or self._unanswered:
                await self._progress.wait()
                self._progress.clear()
                while self._responses:
                    response = self._responses.popleft()
                    await write(response)
                    self._unanswered -= len(response.items)
                    self._can_read.set()
            await reading
        finally:
            reading.cancel()
            if self._keepalive is not None:
                self._keepalive.cancel()

    async def _read(self, requests: AsyncIterator[api_pb2.CommitStreamRequest]) -> None:
        async for request in requests:
            self._admit()
            for start in range(0, len(request.items), _SLICE):
                if start:
                    await asyncio.sleep(0)
                for item in request.items[start : start + _SLICE]:
                    await self._submit(item)
                # Propose the Commits of this slice to Raft now, not at the end of the event loop's turn.
                self._committer.store.flush()
                while self._unanswered > MAX_UNANSWERED or len(self._responses) > _MAX_MESSAGES:
                    self._can_read.clear()
                    await self._can_read.wait()

    def _on_read_all(self, reading: asyncio.Task[None]) -> None:
        """Wake `run`, which raises the error of `reading`. If the call is over already, nobody raises it, so
        retrieve it here to keep asyncio from logging it."""
        if not reading.cancelled():
            reading.exception()
        self._progress.set()

    async def _submit(self, item: api_pb2.CommitStreamRequest.Item) -> None:
        self._unanswered += 1
        if self._keepalive is None:
            self._schedule_keepalive()
        on_done = partial(self._on_done, item.tag, self._committer.clock.monotonic())
        caller = self._caller
        # On a gateway's stream, each Commit can be for another REST request.
        if caller.gateway and item.HasField("request"):
            caller = replace(caller, request=item.request, source=item.request.source_address)
        if self._authenticate is not None:
            # Without a majority, each check of a user would wait, while another replica already leads.
            if (leadership := self._committer.store.leadership()).role != "leader":
                on_done(not_leader(leadership))
                return
            try:
                caller = await self._authenticate(caller)
            except H9sError as error:
                on_done(error)
                return
        self._committer.submit(item.commit, caller, timeout=self._timeout, on_done=on_done)

    def _schedule_keepalive(self) -> None:
        self._keepalive = asyncio.get_running_loop().call_later(_KEEPALIVE_SECONDS, self._send_keepalive)

    def _send_keepalive(self) -> None:
        """Send an empty message while the client waits: without any, it would take the server for dead and
        retry everything on another."""
        self._keepalive = None
        if self._unanswered:
            if not self._responses:
                self._responses.append(api_pb2.CommitStreamResponse())
                self._size = 0
                self._progress.set()
            self._schedule_keepalive()

    def _on_done(self, tag: int, started: float, result: Committed | H9sError) -> None:
        if not self._responses or self._size >= _MESSAGE_BYTES:
            self._responses.append(api_pb2.CommitStreamResponse())
            self._size = 0
        answer = self._responses[-1].items.add()
        answer.tag = tag
        seconds = self._committer.clock.monotonic() - started
        if isinstance(result, H9sError):
            metrics.REQUEST_SECONDS.labels(_COMMIT, result.grpc_code).observe(seconds)
            answer.error.CopyFrom(detail_of(result))
        else:
            _observe_ok(seconds)
            result.write_to(answer.response)
            self._size += sum(len(each.value) for each in result.results)
        self._progress.set()
