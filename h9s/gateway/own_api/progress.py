"""Answers the requests that update a stack, which can take minutes before they change anything.

A plain request gets one document, within the time limit of all requests. With the parameter `progress`, there
is no limit, and the answer is lines of JSON:

    REMARK     what the update does now
    PROGRESS   how far that is. The next line with a text replaces it
    ALIVE      there is nothing new
    RESULT     the last line, with the document that a plain request gets
    ERROR      the last line, with the Status that a plain request gets

In both forms, the work is cancelled when the client leaves.
"""

from __future__ import annotations

import asyncio
import math
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeAlias

import orjson
from aiohttp import web

from h9s.client.reporter import CollectingReporter
from h9s.errors import H9sError
from h9s.gateway.own_api.answers import Document
from h9s.gateway.request import ApiRequest
from h9s.gateway.responses import LiveResponse, respond
from h9s.gateway.status import StatusError, status_of

#: Returns the answer's document. It gets the reporter, and for how many seconds the update may wait for
#: images and volumes, where 0 means no limit.
Work: TypeAlias = Callable[[CollectingReporter, float], Awaitable[Document]]

PARAMETER = "progress"
#: What a client is told when an update has reached the time limit of a plain request.
TIMEOUT_ADVICE = f"With the parameter {PARAMETER}=true, the request has no time limit"
#: A plain request ends after 60 s, and its user should learn what the update has waited for.
_PLAIN_WAIT_SECONDS = 40.0
#: How often new lines are looked for, and after how long a silence ALIVE is sent.
_LOOK_SECONDS, _ALIVE_SECONDS = 0.2, 1.5
#: How many requests with progress a gateway serves at a time: in all, and for one user.
_MAX_STREAMS, _MAX_STREAMS_OF_USER = 32, 4
_RETRY_SECONDS = 5
_SERVICE_ACCOUNT = "system:serviceaccount:"


class UpdateAnswers:
    """Answers all such requests of one gateway, and limits how many run without a time limit."""

    def __init__(self) -> None:
        self._streams: Counter[str] = Counter()

    async def answer(self, request: ApiRequest, work: Work) -> web.StreamResponse:
        """Do the work, and answer in the form that the request asks for. The body must have been read."""
        if not request.flag(PARAMETER):
            request.timeout_advice = (
                f"An update that had not been committed by then has changed nothing, so try again."
                f" {TIMEOUT_ADVICE}, as a rehearsal usually needs"
            )
            return respond(request, await work(CollectingReporter(), _PLAIN_WAIT_SECONDS), 201)
        with self._counted(queue_of((await request.client.access.identify()).username)):
            request.lift_time_limit()
            return await _stream(request, work)

    @contextmanager
    def _counted(self, user: str) -> Iterator[None]:
        if self._streams[user] >= _MAX_STREAMS_OF_USER:
            raise _too_many(f"you have {_MAX_STREAMS_OF_USER} updates under way")
        if self._streams.total() >= _MAX_STREAMS:
            raise _too_many(f"this gateway has {_MAX_STREAMS} updates under way")
        self._streams[user] += 1
        try:
            yield
        finally:
            # Unlike an assignment, this removes a user whose count is 0.
            self._streams -= Counter([user])


def queue_of(username: str) -> str:
    """Return the name under which a user's work is queued and counted. The service accounts of a namespace
    share one, because an editor can create any number of them."""
    return username.rpartition(":")[0] if username.startswith(_SERVICE_ACCOUNT) else username


def _too_many(fact: str) -> StatusError:
    message = f"{fact}: try again when one of them is over"
    return StatusError(429, "TooManyRequests", message, {"retryAfterSeconds": _RETRY_SECONDS})


async def _stream(request: ApiRequest, work: Work) -> web.StreamResponse:
    reporter = _LineReporter()
    async with LiveResponse(request) as response:
        working = asyncio.create_task(_last_line(work, reporter), name="update-stack")
        clock, alive_until = request.client.clock, -math.inf
        try:
            while not working.done():
                lines = reporter.take_lines()
                if lines or clock.monotonic() >= alive_until:
                    await response.send(lines or [_line("ALIVE")])
                    alive_until = clock.monotonic() + _ALIVE_SECONDS
                await asyncio.wait([working], timeout=_LOOK_SECONDS)
        finally:
            # If the client has left, the work removes what it has prepared.
            working.cancel()
            await asyncio.wait([working])
        await response.send([*reporter.take_lines(), working.result()])
        return await response.finish()


async def _last_line(work: Work, reporter: _LineReporter) -> bytes:
    try:
        return _line("RESULT", object=await work(reporter, 0.0))
    except StatusError as error:
        return _line("ERROR", status=error.document())
    except H9sError as error:
        return _line("ERROR", status=status_of(error).document())


def _line(line_type: str, **fields: Any) -> bytes:
    return orjson.dumps({"type": line_type, **fields}, option=orjson.OPT_APPEND_NEWLINE)


class _LineReporter(CollectingReporter):
    """Turns remarks and progress into lines. Warnings are a part of the result."""

    is_watched = True
    progress_seconds = 0.5

    def __init__(self) -> None:
        super().__init__()
        # Any thread may report, and a deque is safe for that.
        self._lines: deque[bytes] = deque()

    def tell(self, text: str) -> None:
        self._add("REMARK", text)

    def show_progress(self, text: str) -> None:
        self._add("PROGRESS", text)

    def end_progress(self, text: str) -> None:
        self._add("REMARK", text)

    def take_lines(self) -> list[bytes]:
        """Return the lines that have not been taken yet."""
        return [self._lines.popleft() for _ in range(len(self._lines))]

    def _add(self, line_type: str, text: str) -> None:
        # The text may name a file, and so need not be UTF-8.
        self._lines.append(_line(line_type, text=text.encode(errors="replace").decode()))
