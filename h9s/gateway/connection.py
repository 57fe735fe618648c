"""One HTTP connection: aiohttp's, with limits for the *head* of a request, which is its URL and its headers.
The body of each refusal is a Kubernetes Status object."""

from __future__ import annotations

import asyncio
import logging
from http import HTTPStatus
from typing import Any

import orjson
from aiohttp import StreamReader, web
from aiohttp.http_exceptions import HttpProcessingError, LineTooLong
from prometheus_client import Counter

from h9s.gateway.status import StatusError
from h9s.monitoring.metrics import REGISTRY

logger = logging.getLogger(__name__)

#: The limit is high, because selectors and the commands of exec are in the URL.
MAX_URL_BYTES = 1024 * 1024
MAX_HEADER_BYTES = 64 * 1024
MAX_HEADERS = 100
#: The query and the headers with lists are limited, because parsing each item blocks the event loop.
MAX_PARAMETERS = 10_000
MAX_LIST_HEADER_BYTES = 4 * 1024
_LIST_HEADERS = ("Accept", "Accept-Encoding", "If-None-Match")
#: How long input is read and dropped after a refusal. To close with unread input resets the connection, and
#: the client may lose the answer.
LINGER_SECONDS = 1.0
#: Longer than Go's clients keep an idle connection, so that they close it first.
_IDLE_SECONDS = 120.0
_MAX_CAUSE_LENGTH = 200
_REASONS = {400: "BadRequest", 408: "Timeout", 431: "RequestEntityTooLarge", 500: "InternalError"}

_REFUSALS = Counter(
    "h9s_gateway_refused_connections_total",
    "Connections that were closed with an error at the level of HTTP, by status code",
    ["code"],
    registry=REGISTRY,
)


def refusal(code: int, message: str) -> bytes:
    """Return the whole last response of a connection. It is counted in the metrics."""
    body = _status(code, message)
    head = (
        f"HTTP/1.1 {code} {HTTPStatus(code).phrase}\r\nContent-Type: application/json\r\n"
        f"Content-Length: {len(body)}\r\nConnection: close\r\n\r\n"
    )
    return head.encode() + body


def refusal_of_long_lists(http: web.BaseRequest) -> web.Response | None:
    """Return the response if the query or a header has too many items; None if the request may be served."""
    if http.rel_url.raw_query_string.count("&") >= MAX_PARAMETERS:
        return _last_response(431, f"the URL has more than {MAX_PARAMETERS} parameters")
    for name in _LIST_HEADERS:
        if name in http.headers and sum(map(len, http.headers.getall(name))) > MAX_LIST_HEADER_BYTES:
            return _last_response(431, f"the header {name} is longer than {MAX_LIST_HEADER_BYTES} bytes")
    return None


def _last_response(code: int, message: str) -> web.Response:
    response = web.Response(status=code, body=_status(code, message), content_type="application/json")
    response.force_close()
    return response


def _status(code: int, message: str) -> bytes:
    logger.debug("closing a connection with %d: %s", code, message)
    _REFUSALS.labels(code).inc()
    return orjson.dumps(
        StatusError(code, _REASONS[code], message).document(), option=orjson.OPT_APPEND_NEWLINE
    )


def _explain(error: BaseException) -> tuple[int, str]:
    """Return the status code and the message for what the parser has raised."""
    if isinstance(error, LineTooLong):
        what = "the URL" if int(error.args[1]) == MAX_URL_BYTES else "a header"
        return 431, f"{what} is longer than {error.args[1]} bytes"
    cause = error.message if isinstance(error, HttpProcessingError) else str(error)
    if cause.startswith("Too many headers"):
        return 431, f"the request has more than {MAX_HEADERS} headers"
    cause = cause[:_MAX_CAUSE_LENGTH].partition("\n")[0].rstrip(":")
    return 400, f"the request is not valid HTTP: {cause}"


class Connection(web.RequestHandler):
    """One HTTP connection. No input makes it raise: the process would end (see `h9s.programs.daemon`)."""

    def __init__(self, server: web.Server, *, head_seconds: float) -> None:
        """Set the limits. `head_seconds` is how long the URL and the headers of a request may take."""
        super().__init__(
            server,
            loop=asyncio.get_running_loop(),
            logger=logger,
            access_log=None,  # type: ignore[arg-type]  # the documented way to have none
            keepalive_timeout=_IDLE_SECONDS,
            max_line_size=MAX_URL_BYTES,
            max_field_size=MAX_HEADER_BYTES,
            max_headers=MAX_HEADERS,
            auto_decompress=False,
        )
        #: True from the end of a request's head to the end of its response.
        self.is_busy = False
        #: Done when all is sent and the client has closed its side, or the connection broke.
        self.closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        #: The body of the latest request. Until it has ended, input belongs to it and not to a new request.
        self._last_body: StreamReader | None = None
        self._head_seconds = head_seconds
        #: Refuses a head that takes too long or, after a refusal, closes the connection.
        self._timer: asyncio.TimerHandle | None = None
        #: Whether the connection is to end with an error. Further input is dropped.
        self._is_refused = False

    def begin_request(self, request: web.BaseRequest) -> None:
        """Record that the head of a request is complete, and stop its timer."""
        self.is_busy = True
        self._last_body = request.content
        self._cancel_timer()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        super().connection_made(transport)
        self._expect_head()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._cancel_timer()
        if not self.closed.done():
            self.closed.set_result(None)
        super().connection_lost(exc)

    def data_received(self, data: bytes) -> None:
        if self._is_refused:
            return
        is_between_requests = not self.is_busy and (self._last_body is None or self._last_body.is_eof())
        is_head = data and is_between_requests
        try:
            super().data_received(data)
            # `_messages` is aiohttp's queue of parsed heads. Most arrive in one piece, and need no timer.
            if is_head and not self._messages:
                self._expect_head()
            self._fail_broken_body()
        except ValueError as error:
            # aiohttp lets some errors of its URL parser through, here and in `start`.
            self._refuse(*_explain(error))
        except Exception:
            logger.exception("cannot read from a connection")
            self.force_close()

    async def start(self) -> None:
        try:
            await super().start()
        except ValueError as error:
            self._refuse(*_explain(error))
        except Exception:
            # aiohttp also fails if the connection was lost before this task began.
            if self.transport is not None:
                logger.exception("cannot serve a connection")
                self.force_close()

    async def finish_response(
        self, request: web.BaseRequest, resp: web.StreamResponse, start_time: float | None
    ) -> tuple[web.StreamResponse, bool]:
        result = await super().finish_response(request, resp, start_time)
        self.is_busy = False
        if self._is_refused:
            await asyncio.sleep(LINGER_SECONDS)
        return result

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """Return the response to a request that cannot be parsed, or whose handler has failed."""
        if isinstance(exc, HttpProcessingError | web.RequestPayloadError):
            status, message = _explain(exc)
        elif isinstance(exc, ConnectionError):
            raise exc
        else:
            logger.error("%s %.200s failed", request.method, request.rel_url.raw_path, exc_info=exc or True)
            status, message = 500, "the gateway has failed: see its log"
        if request.writer.output_size:
            raise ConnectionError("a part of another response is sent already")
        self._is_refused = True
        self._cancel_timer()
        return _last_response(status, message)

    def log_exception(self, *args: Any, **kw: Any) -> None:
        """Log an error. A damaged body that no handler has read is the client's mistake, and is logged only
        for debugging."""
        is_input = isinstance(kw.get("exc_info"), HttpProcessingError | web.RequestPayloadError | OSError)
        logger.log(logging.DEBUG if is_input else logging.ERROR, *args, **kw)

    def _fail_broken_body(self) -> None:
        """Pass a problem in a chunked body on to the handler that reads it. aiohttp queues the problem as the
        next request, so the handler would keep waiting."""
        body = self._last_body
        if self._messages and body is not None and not body.is_eof():
            error = getattr(self._messages[0][0], "exc", None)
            if isinstance(error, HttpProcessingError):
                self._is_refused = True
                body.set_exception(error)

    def _expect_head(self) -> None:
        if self._timer is None:
            message = f"the request's headers did not arrive within {self._head_seconds:g} s"
            self._timer = asyncio.get_running_loop().call_later(
                self._head_seconds, self._refuse, 408, message
            )

    def _refuse(self, code: int, message: str) -> None:
        self._is_refused = True
        self._cancel_timer()
        if self.transport is not None and not self.transport.is_closing() and not self.is_busy:
            self.transport.write(refusal(code, message))
        self._timer = asyncio.get_running_loop().call_later(LINGER_SECONDS, self.force_close)

    def _cancel_timer(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
