"""Requests to the OpenID Connect provider, limited in time and size."""

from __future__ import annotations

import asyncio
import importlib
import ssl
from collections.abc import Mapping
from typing import Any, NamedTuple, Protocol

import orjson

from h9s.errors import RefusedError

#: The timeout of a whole request. A command waits 10 seconds for an answer that may need two requests.
TIMEOUT_SECONDS = 4.0
MAX_ANSWER_BYTES = 256 * 1024


class ProviderError(RefusedError):
    """The provider cannot be reached, or its answer is of no use. Asking another replica does not help."""


class Answer(NamedTuple):
    """The HTTP status, and the JSON object in the body; empty if there is none."""

    status: int
    document: dict[str, Any]

    @property
    def refuses_client(self) -> bool:
        """Whether the provider refuses the cluster's client id or secret. OAuth has two error codes for
        that. The provider Pocket ID sends a sentence instead, which is recognized by the word `secret`."""
        error = str(self.document.get("error"))
        return error in ("invalid_client", "unauthorized_client") or "secret" in error


class Http(Protocol):
    """How a provider is reached."""

    async def request(
        self, url: str, form: Mapping[str, str] | None = None, *, authorization: str = ""
    ) -> Answer:
        """Send a GET, or a POST of the form, and return the answer. Raises ProviderError."""
        ...


class Https:
    """Reaches a provider over HTTPS, and follows no redirect. It trusts the authorities in `ca` (PEM), or
    else the machine's."""

    def __init__(self, ca: str) -> None:
        self._ca = ca
        self._context: ssl.SSLContext | None = None

    async def request(
        self, url: str, form: Mapping[str, str] | None = None, *, authorization: str = ""
    ) -> Answer:
        """Send a GET, or a POST of the form, and return the answer. Raises ProviderError."""
        if self._context is None:
            self._context = await asyncio.to_thread(self._prepare)
        # This is fast, because `_prepare` has already loaded the module in a thread.
        import aiohttp

        headers = {
            "Accept": "application/json",
            **({"Authorization": authorization} if authorization else {}),
        }
        timeout = aiohttp.ClientTimeout(total=TIMEOUT_SECONDS)
        body = bytearray()
        try:
            async with (
                aiohttp.ClientSession(timeout=timeout, trust_env=True, headers=headers) as session,
                session.request(
                    "GET" if form is None else "POST",
                    url,
                    data=form,
                    ssl=self._context,
                    allow_redirects=False,
                ) as answer,
            ):
                async for chunk in answer.content.iter_any():
                    body += chunk
                    if len(body) > MAX_ANSWER_BYTES:
                        raise ProviderError(f"{url} returned more than {MAX_ANSWER_BYTES} bytes")
        except TimeoutError as error:
            raise ProviderError(f"{url} did not respond within {TIMEOUT_SECONDS:g} s") from error
        except aiohttp.ClientConnectorCertificateError as error:
            reason = getattr(error.certificate_error, "verify_message", error.certificate_error)
            hint = "set a private CA with `howbectl oidc set --ca`"
            raise ProviderError(f"the certificate of {url} is not trusted ({reason}); {hint}") from error
        except aiohttp.ClientConnectorError as error:
            raise ProviderError(f"{url} cannot be reached: {error.strerror or error.os_error}") from error
        except (aiohttp.ClientError, ValueError) as error:
            raise ProviderError(f"the request to {url} failed: {type(error).__name__}") from error
        try:
            document = orjson.loads(body)
        except orjson.JSONDecodeError:
            document = None
        return Answer(answer.status, document if isinstance(document, dict) else {})

    def _prepare(self) -> ssl.SSLContext:
        """Import the libraries, and return the TLS context. This takes too long for a turn of the event
        loop."""
        for module in ("aiohttp", "jwt"):
            importlib.import_module(module)
        try:
            context = ssl.create_default_context(cadata=self._ca or None)
        except (ssl.SSLError, TypeError, ValueError) as error:
            raise ProviderError("the provider's CA is not a list of certificates in PEM") from error
        # Python 3.13 would refuse many private authorities that browsers and Go accept.
        context.verify_flags = ssl.VERIFY_X509_PARTIAL_CHAIN
        return context
