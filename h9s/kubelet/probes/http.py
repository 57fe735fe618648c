"""A small HTTP GET for probes, of which only the status counts. It is kept light, because it runs for every
probe.

Certificates are not verified, as in Kubernetes. A redirect to the same host is followed. A redirect to
another host is returned as the answer.
"""

from __future__ import annotations

import re
import ssl
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from urllib.parse import urljoin, urlsplit

import h11

from h9s.api.details import Details
from h9s.client.http import exchange
from h9s.errors import H9sError, UnavailableError
from h9s.syntax.addresses import format_address

_STATUS_LINE = re.compile(rb"\S+ ([0-9]{3})\b")
_LOCATION = re.compile(rb"\nlocation:[ \t]*(\S*)", re.IGNORECASE)
_MOST_REDIRECTIONS = 10
_MESSAGE_BYTES = 1024


class ProbeError(H9sError):
    """The probe failed; the message says why."""

    reason = "ProbeFailed"


@dataclass(frozen=True)
class HttpRequest:
    """The address and headers of a GET request. `path` may have a query."""

    host: str
    port: int
    path: str = "/"
    is_secure: bool = False
    headers: Sequence[tuple[str, str]] = ()


@dataclass(frozen=True)
class HttpAnswer:
    """The answer to a request. `text` is the beginning of the body."""

    status: int
    location: str
    text: str


def connection_error(message: str, port: int, *, is_refused: bool) -> ProbeError:
    """Return the error of a probe that got no answer. Its details say plainly if the port is closed."""
    return Details(text=f"nothing listens on port {port}" if is_refused else "").attach_to(
        ProbeError(message)
    )


async def get(request: HttpRequest) -> HttpAnswer:
    """Return the answer, after redirects on the same host. Raises ProbeError if there is none."""
    for _ in range(_MOST_REDIRECTIONS):
        answer = await _get_once(request)
        target = _redirection(request, answer)
        if target is None:
            return answer
        request = target
    raise ProbeError(f"stopped after {_MOST_REDIRECTIONS} redirections")


def _redirection(request: HttpRequest, answer: HttpAnswer) -> HttpRequest | None:
    if answer.status not in (301, 302, 303, 307, 308) or not answer.location:
        return None
    scheme = "https" if request.is_secure else "http"
    address = format_address(request.host, request.port)
    try:
        target = urlsplit(urljoin(f"{scheme}://{address}{request.path}", answer.location))
        port = target.port
    except ValueError:
        return None
    if target.hostname != request.host or target.scheme not in ("http", "https"):
        return None
    is_secure = target.scheme == "https"
    path = (target.path or "/") + (f"?{target.query}" if target.query else "")
    return replace(request, port=port or (443 if is_secure else 80), path=path, is_secure=is_secure)


async def _get_once(request: HttpRequest) -> HttpAnswer:
    own = {"Host": format_address(request.host, request.port), "User-Agent": "h9s-probe", "Accept": "*/*"}
    # A header of the probe replaces the default one of the same name.
    headers = {name.lower(): (name, value) for name, value in (*own.items(), *request.headers)}
    sendable = (header for name, header in headers.items() if _is_sendable(name, header[1]))
    path = request.path if request.path.startswith("/") else f"/{request.path}"
    tls = _unverified_tls() if request.is_secure else None
    try:
        async with exchange.get(request.host, request.port, path, sendable, ssl=tls) as sent:
            return await _answer(sent)
    except (OSError, ValueError, UnavailableError, h11.LocalProtocolError) as error:
        reason = str(error) or type(error).__name__
        message = f"GET {request.host}:{request.port}{request.path}: {reason}"
        raise connection_error(
            message, request.port, is_refused=isinstance(error, ConnectionRefusedError)
        ) from error


def _is_sendable(name: str, value: str) -> bool:
    """Return whether a header can be sent. The API accepts headers that HTTP does not. They are left out,
    because they are no reason to fail the probe and restart a container."""
    if name == "content-length":
        return value.strip().isdecimal()
    return name.isascii() and name not in ("connection", "transfer-encoding")


async def _answer(sent: exchange.Exchange) -> HttpAnswer:
    try:
        head = await sent.read_head(is_final=False)
    except exchange.NotHttpError:
        # An answer with malformed headers still counts if it has a status line, so that a careless script
        # does not get its container restarted.
        if status := _STATUS_LINE.match(sent.beginning):
            named = _LOCATION.search(sent.beginning.partition(b"\r\n\r\n")[0])
            return HttpAnswer(int(status[1]), named[1].decode("latin-1") if named else "", "")
        raise
    text = b""
    if head.status_code >= 400:
        # The probe has failed already. If the body cannot be read, it says so without the text.
        with suppress(UnavailableError):
            text = (await sent.read_body())[:_MESSAGE_BYTES]
    location = next((value for name, value in head.headers if name == b"location"), b"")
    return HttpAnswer(head.status_code, location.decode("latin-1"), text.decode(errors="replace"))


def _unverified_tls() -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    return context
