"""HTTP for the acme library, with hard limits.

The library uses requests, whose time limit starts anew with every byte, and whose calls cannot be cancelled.
So its thread hands each request to aiohttp on the event loop.
"""

from __future__ import annotations

import asyncio
import io
import ssl
from concurrent.futures import CancelledError
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Any

import aiohttp
import requests
from requests.adapters import BaseAdapter

from h9s.clock import Clock
from h9s.concurrency.time_limit import time_limit
from h9s.ingress.acme.authority import AuthorityError

MAX_ANSWER_BYTES = 256 * 1024
#: Let's Encrypt's longest limits are for a week.
_MAX_RETRY_AFTER = 8 * 24 * 3600.0


def retry_after_seconds(header: str, now: float) -> float:
    """Return the seconds that a Retry-After header asks to wait; 0 if it cannot be read."""
    try:
        if header.isdecimal():
            seconds = float(header)
        else:
            date = parsedate_to_datetime(header)
            seconds = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - now
    except (ValueError, OverflowError):
        return 0.0
    return min(max(seconds, 0.0), _MAX_RETRY_AFTER)


class Transport(BaseAdapter):
    """Sends the library's requests through the event loop. It is made on the event loop, and used by one
    other thread."""

    def __init__(self, tls: ssl.SSLContext, clock: Clock, *, seconds: float) -> None:
        """Open the HTTP client. `seconds` is the limit for a request with its whole answer."""
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._http = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls), trust_env=True)
        self._clock = clock
        self._seconds = seconds
        self._sending: asyncio.Task[Any] | None = None
        #: The status and Retry-After of the last answer. The library's errors have neither.
        self.status = 0
        self.retry_after = 0.0

    def send(self, request: requests.PreparedRequest, *_args: Any, **_kwargs: Any) -> requests.Response:
        """Send a request from the library's thread, and wait for the answer. Raises AuthorityError."""
        try:
            return asyncio.run_coroutine_threadsafe(self._send(request), self._loop).result()
        except CancelledError:
            raise AuthorityError("the session was closed") from None

    def close(self) -> None:
        """Do nothing, because the connections belong to the event loop. See `aclose`."""

    async def aclose(self) -> None:
        """End the request in progress, and refuse further ones."""
        if self._sending is not None:
            self._sending.cancel()
        await self._http.close()

    async def _send(self, request: requests.PreparedRequest) -> requests.Response:
        if self._http.closed:
            raise AuthorityError("the session was closed")
        self._sending = asyncio.current_task()
        self.status, self.retry_after = 0, 0.0
        try:
            async with time_limit(self._seconds):
                return await self._exchange(request)
        except TimeoutError:
            message = f"the authority did not respond within {self._seconds:g} s"
            raise AuthorityError(message, kind="unreachable") from None
        except aiohttp.ClientConnectorCertificateError as error:
            reason = getattr(error.certificate_error, "verify_message", error.certificate_error)
            message = f"the authority's TLS certificate is not trusted ({reason}): see --acme-ca-file"
            raise AuthorityError(message) from None
        except (aiohttp.ClientError, OSError) as error:
            raise AuthorityError(f"cannot reach the authority: {error}", kind="unreachable") from None

    async def _exchange(self, request: requests.PreparedRequest) -> requests.Response:
        url = request.url or ""
        if not url.startswith("https://"):
            raise AuthorityError(f"the authority names a URL without TLS: {url[:100]!r}", kind="garbage")
        headers = {
            name: value.decode("latin-1") if isinstance(value, bytes) else value
            for name, value in request.headers.items()
            if name != "Accept-Encoding"
        }
        async with self._http.request(
            request.method or "GET", url, headers=headers, data=request.body, allow_redirects=False
        ) as answer:
            self.status = answer.status
            self.retry_after = retry_after_seconds(answer.headers.get("Retry-After", ""), self._clock.wall())
            body = bytearray()
            async for chunk in answer.content.iter_any():
                body += chunk
                if len(body) > MAX_ANSWER_BYTES:
                    raise AuthorityError(f"the authority's answer has more than {MAX_ANSWER_BYTES} bytes")
        response = requests.Response()
        response.status_code, response.url, response.request = answer.status, url, request
        response.headers.update({name: ", ".join(answer.headers.getall(name)) for name in answer.headers})
        response.raw = io.BytesIO(body)
        return response
