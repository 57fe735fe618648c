"""Speaks the ACME protocol through certbot's library, whose calls run in a thread.

The library's ClientV2 cannot continue an order from its URL, and sleeps while it polls. So this module
carries out orders itself, with the library's messages and signed requests.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor, ThreadPoolExecutor
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Any, TypeVar

import requests
from acme import challenges, errors, messages
from acme.client import ClientNetwork, ClientV2
from cryptography import x509
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable
from josepy.json_util import field
from josepy.jwa import ES256
from josepy.jwk import JWK

from h9s import __version__
from h9s.clock import Clock
from h9s.errors import UsageError
from h9s.ingress.acme.authority import (
    PENDING,
    AuthorityError,
    Authorization,
    Challenge,
    Order,
    Session,
    Window,
)
from h9s.ingress.acme.challenges import KEY_AUTHORIZATION
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.acme.tls_secrets import new_key
from h9s.ingress.acme.transport import Transport
from h9s.ingress.acme.wanted import MAX_HOSTS

logger = logging.getLogger(__name__)

T = TypeVar("T")

#: How often a step is tried if the authority rejects its nonce. The library repeats each attempt once
#: itself.
_NONCE_ATTEMPTS = 5
_MAX_DETAIL = 400
_MAX_URL = 1000
#: With these statuses, the authority would fail for other certificates too.
_BUSY = (429, 502, 503, 504)
#: The library checks little of what it reads, so an answer of the wrong shape can raise any of these.
_GARBAGE = (
    *(errors.Error, JoseError, requests.RequestException),
    *(ValueError, TypeError, LookupError, AttributeError, RecursionError),
)
#: Refusals after which the same order may still succeed.
_TEMPORARY_REFUSALS = ("badNonce", "rateLimited", "serverInternal", "orderNotReady")


@asynccontextmanager
async def connect(
    settings: AcmeSettings, clock: Clock, account_key: bytes, *, seconds: float = 30.0
) -> AsyncIterator[Session]:
    """Yield a session with the authority. `seconds` is the limit for each request. If `account_key` is
    empty, the session gets a new key. Raises AuthorityError."""
    try:
        tls = await asyncio.to_thread(settings.tls_context)
    except UsageError as error:
        raise AuthorityError(error.message, affects_all=True) from error
    transport = Transport(tls, clock, seconds=seconds)
    # The session has a thread of its own. That thread waits for the event loop, which resolves the
    # authority's name in its shared threads. If sessions occupied all of those, no request could go out.
    thread = ThreadPoolExecutor(1, thread_name_prefix="acme")
    try:
        yield _Session(settings, transport, thread, account_key or new_key())
    finally:
        thread.shutdown(wait=False, cancel_futures=True)
        await transport.aclose()


class _NewOrder(messages.NewOrder):
    """The request for a new order, with the field that names the certificate which it replaces."""

    replaces: str | None = field("replaces", omitempty=True)


class _Session:
    """A `Session` that is carried out by certbot's library, in a thread of its own."""

    def __init__(
        self, settings: AcmeSettings, transport: Transport, thread: Executor, account_key: bytes
    ) -> None:
        self._thread = thread
        self._settings = settings
        self._transport = transport
        self._key = JWK.load(account_key)
        self._net = ClientNetwork(self._key, alg=ES256, user_agent=f"h9s/{__version__}")
        # The library's HTTP client only hands its requests to `transport`, which applies proxy settings.
        self._net.session.trust_env = False
        self._net.session.max_redirects = 3
        for scheme in ("https://", "http://"):
            self._net.session.mount(scheme, transport)
        self._directory = messages.Directory({})
        self._has_directory = False

    async def register(self) -> None:
        await self._call(self._register)

    async def place_order(self, hosts: Sequence[str], replaces: str = "") -> str:
        names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host) for host in hosts]
        order = _NewOrder(identifiers=names, replaces=replaces or None)
        return await self._call(
            lambda: _url(self._post(self._directory["newOrder"], order).headers["Location"]), hosts=hosts
        )

    async def order(self, url: str) -> Order:
        return await self._call(lambda: self._order(url))

    async def authorization(self, url: str) -> Authorization:
        return await self._call(lambda: self._authorization(url))

    async def validate(self, challenge: str) -> None:
        # This message is an empty object, so it serves for every type of challenge.
        await self._call(lambda: self._post(challenge, challenges.HTTP01Response()))

    async def finalize(self, url: str, request: x509.CertificateSigningRequest) -> None:
        await self._call(lambda: self._post(url, messages.CertificateRequest(csr=request)))

    async def certificate(self, url: str) -> bytes:
        return await self._call(lambda: self._post(url).content)

    async def renewal_window(self, certificate_id: str) -> Window | None:
        return await self._call(lambda: self._renewal_window(certificate_id))

    def _read_directory(self) -> None:
        if not self._has_directory:
            self._directory = ClientV2.get_directory(self._settings.directory_url, self._net)
            self._has_directory = True

    def _renewal_window(self, certificate_id: str) -> Window | None:
        self._read_directory()
        try:
            base = _url(self._directory["renewalInfo"])
        except KeyError:
            return None
        try:
            info = self._net.get(f"{base.rstrip('/')}/{certificate_id}").json()
            start, end = (_time(info["suggestedWindow"][name]) for name in ("start", "end"))
            if end <= start:
                raise ValueError("an empty window")
        except _GARBAGE as error:
            if self._transport.status in _BUSY:
                raise
            # The error concerns only this certificate, which may be from another authority.
            logger.info("no time to renew certificate %s: %s", certificate_id, _printable(repr(error)[:200]))
            return None
        explanation = _printable(str(info.get("explanationURL", ""))[:_MAX_URL])
        return Window(start, end, explanation, self._transport.retry_after)

    def _register(self) -> None:
        self._read_directory()
        client, email = ClientV2(self._directory, self._net), self._settings.email
        self._net.account = None
        try:
            client.new_account(messages.NewRegistration.from_data(email=email, terms_of_service_agreed=True))
        except errors.ConflictError as existing:
            known = messages.RegistrationResource(uri=existing.location, body=messages.Registration())
            # The account exists, and its email address is updated if it differs. Let's Encrypt stores no
            # email addresses, so a missing one needs no update.
            if client.query_registration(known).body.emails not in ((), (email,)):
                self._post(existing.location, messages.UpdateRegistration.from_data(email=email))

    def _order(self, url: str) -> Order:
        order = messages.Order.from_json(self._post(url).json())
        if len(order.authorizations or ()) > MAX_HOSTS:
            raise ValueError("more authorizations than hosts")
        return Order(
            order.status.name,
            tuple(map(_url, order.authorizations or ())),
            _url(order.finalize or ""),
            _url(order.certificate or ""),
            _describe(order.error) if order.error else "",
            self._transport.retry_after,
        )

    def _authorization(self, url: str) -> Authorization:
        body = messages.Authorization.from_json(self._post(url).json())
        error = next((_describe(one.error) for one in body.challenges or () if one.error), "")
        host = str(body.identifier.value)
        if body.wildcard:
            host = "*." + host.removeprefix("*.")
        offered = {}
        open_challenges = body.challenges if body.status.name == PENDING else ()
        for one in open_challenges:
            if isinstance(one.chall, challenges.HTTP01 | challenges.DNS01):
                if not KEY_AUTHORIZATION.fullmatch(one.chall.key_authorization(self._key)):
                    raise ValueError("not a token")
                waiting = _url(one.uri) if one.status.name == PENDING else ""
                offered[one.chall.typ] = Challenge(one.chall.validation(self._key), waiting)
        return Authorization(host, body.status.name, offered, error, self._transport.retry_after)

    def _post(self, url: str, message: JSONDeSerializable | None = None) -> requests.Response:
        """Send a signed request. Without a message, the request only reads."""
        return self._net.post(url, message, new_nonce_url=self._directory["newNonce"])

    async def _call(self, step: Callable[[], T], *, hosts: Sequence[str] = ()) -> T:
        """Run a step in the session's thread, again after a bad nonce, and raise its errors as
        AuthorityError. `hosts` are those that a refusal may blame."""
        attempts = 0
        while True:
            attempts += 1
            try:
                return await asyncio.get_running_loop().run_in_executor(self._thread, step)
            except messages.Error as problem:
                if _code(problem) != "badNonce" or attempts == _NONCE_ATTEMPTS:
                    raise self._refusal(problem, hosts) from None
            except (errors.BadNonce, errors.MissingNonce):
                raise AuthorityError("the authority sends no valid nonce") from None
            except _GARBAGE as error:
                raise self._failure(
                    f"its answer is not ACME (HTTP {self._transport.status})", "garbage"
                ) from error

    def _refusal(self, problem: messages.Error, hosts: Sequence[str]) -> AuthorityError:
        code = _code(problem)
        error = self._failure(_describe(problem), code)
        error.ends_order &= code not in _TEMPORARY_REFUSALS
        if hosts and error.ends_order:
            error.hosts = _blamed(problem, hosts)
        return error

    def _failure(self, reason: str, kind: str) -> AuthorityError:
        status, retry_after = self._transport.status, self._transport.retry_after
        is_refusal = 400 <= status < 500
        return AuthorityError(
            f"the authority {'refuses' if is_refusal else 'fails'}: {reason}",
            kind=kind,
            retry_after=retry_after,
            ends_order=is_refusal and status not in (408, 429),
            affects_all=status == 503,
        )


def _blamed(problem: messages.Error, hosts: Sequence[str]) -> dict[str, str]:
    """Return the hosts that the authority does not accept in an order, with the reasons."""
    named = {
        str(part.identifier.value): _describe(part)
        for part in (problem, *(problem.subproblems or ()))
        if part.identifier is not None
    }
    if named or _code(problem) != "rejectedIdentifier":
        return named
    # For a single bad host, Let's Encrypt has only a text, with the host in quotes.
    quoted = [host for host in hosts if f'"{host}"' in str(problem.detail)]
    return dict.fromkeys(quoted or hosts, _describe(problem))


def _code(problem: messages.Error) -> str:
    return _printable(str(problem.typ).removeprefix(messages.ERROR_PREFIX)[:40])


def _describe(problem: messages.Error) -> str:
    """Return the problem as one line of limited length, whatever the authority has sent."""
    return f"{_printable(str(problem.detail or 'no reason given')[:_MAX_DETAIL])} ({_code(problem)})"


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)


def _time(text: str) -> float:
    time = datetime.fromisoformat(text)
    if time.tzinfo is None or not 1970 < time.year < 9999:
        raise ValueError("not a time")
    return time.timestamp()


def _url(value: Any) -> str:
    if not isinstance(value, str) or len(value) > _MAX_URL or not value.isprintable():
        raise ValueError("not a URL")
    return value
