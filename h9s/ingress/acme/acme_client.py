"""The ACME protocol, by certbot's library, whose calls run in a thread.

Its ClientV2 cannot continue an order from its URL, and sleeps while it polls. So orders are made of the
library's messages and signed requests.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, TypeVar

import requests
from acme import challenges, errors, messages
from acme.client import ClientNetwork, ClientV2
from cryptography import x509
from josepy.errors import Error as JoseError
from josepy.interfaces import JSONDeSerializable
from josepy.jwa import ES256
from josepy.jwk import JWK

from h9s import __version__
from h9s.clock import Clock
from h9s.errors import UsageError
from h9s.ingress.acme.authority import PENDING, AuthorityError, Authorization, Order, Session
from h9s.ingress.acme.challenges import KEY_AUTHORIZATION
from h9s.ingress.acme.settings import AcmeSettings
from h9s.ingress.acme.transport import Transport
from h9s.ingress.acme.wanted import MAX_HOSTS

T = TypeVar("T")

#: The library itself repeats each of them once.
_NONCE_ATTEMPTS = 5
_MAX_DETAIL = 400
_MAX_URL = 1000
#: The library checks little of what it reads, so an answer of the wrong shape can raise any of these.
_GARBAGE = (
    *(errors.Error, JoseError, requests.RequestException),
    *(ValueError, TypeError, LookupError, AttributeError, RecursionError),
)
#: Refusals after which the same order may still succeed.
_PASSING = ("badNonce", "rateLimited", "serverInternal", "orderNotReady")


@asynccontextmanager
async def connect(
    settings: AcmeSettings, clock: Clock, account_key: bytes, *, seconds: float = 30.0
) -> AsyncIterator[Session]:
    """A session with the authority. `seconds`: the limit for each request. Raises AuthorityError."""
    try:
        tls = await asyncio.to_thread(settings.tls_context)
    except UsageError as error:
        raise AuthorityError(error.message, affects_all=True) from error
    transport = Transport(tls, clock, seconds=seconds)
    try:
        yield _Session(settings, transport, account_key)
    finally:
        await transport.aclose()


class _Session:
    def __init__(self, settings: AcmeSettings, transport: Transport, account_key: bytes) -> None:
        self._settings = settings
        self._transport = transport
        self._key = JWK.load(account_key)
        self._net = ClientNetwork(self._key, alg=ES256, user_agent=f"h9s/{__version__}")
        self._net.session.trust_env = False
        self._net.session.max_redirects = 3
        for scheme in ("https://", "http://"):
            self._net.session.mount(scheme, transport)
        self._directory = messages.Directory({})

    async def register(self) -> None:
        await self._call(self._register)

    async def place_order(self, hosts: Sequence[str]) -> str:
        names = [messages.Identifier(typ=messages.IDENTIFIER_FQDN, value=host) for host in hosts]
        order = messages.NewOrder(identifiers=names)
        return await self._call(
            lambda: _url(self._post(self._directory["newOrder"], order).headers["Location"]), hosts=hosts
        )

    async def order(self, url: str) -> Order:
        return await self._call(lambda: self._order(url))

    async def authorization(self, url: str) -> Authorization:
        return await self._call(lambda: self._authorization(url))

    async def validate(self, challenge: str) -> None:
        await self._call(lambda: self._post(challenge, challenges.HTTP01Response()))

    async def finalize(self, url: str, request: x509.CertificateSigningRequest) -> None:
        await self._call(lambda: self._post(url, messages.CertificateRequest(csr=request)))

    async def certificate(self, url: str) -> bytes:
        return await self._call(lambda: self._post(url).content)

    def _register(self) -> None:
        self._directory = ClientV2.get_directory(self._settings.directory_url, self._net)
        client, email = ClientV2(self._directory, self._net), self._settings.email
        self._net.account = None
        try:
            client.new_account(messages.NewRegistration.from_data(email=email, terms_of_service_agreed=True))
        except errors.ConflictError as existing:
            known = messages.RegistrationResource(uri=existing.location, body=messages.Registration())
            # Let's Encrypt keeps no addresses.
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
        found = Authorization(
            str(body.identifier.value), body.status.name, error=error, retry_after=self._transport.retry_after
        )
        if found.status != PENDING:
            return found
        for one in body.challenges:
            if isinstance(one.chall, challenges.HTTP01):
                answer = one.chall.key_authorization(self._key)
                if not KEY_AUTHORIZATION.fullmatch(answer):
                    raise ValueError("not a token")
                waiting = _url(one.uri) if one.status.name == PENDING else ""
                return found._replace(key_authorization=answer, challenge=waiting)
        reason = "the authority offers no HTTP-01 challenge"
        raise AuthorityError(reason, hosts={found.host: reason}, ends_order=True)

    def _post(self, url: str, message: JSONDeSerializable | None = None) -> requests.Response:
        """Without a message, it reads."""
        return self._net.post(url, message, new_nonce_url=self._directory["newNonce"])

    async def _call(self, step: Callable[[], T], *, hosts: Sequence[str] = ()) -> T:
        """`hosts`: those that a refusal may blame."""
        attempts = 0
        while True:
            attempts += 1
            try:
                return await asyncio.to_thread(step)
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
        error.ends_order &= code not in _PASSING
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
    """The hosts that the authority does not accept in an order, with the reasons."""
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
    """One line of limited length, whatever the authority has sent."""
    return f"{_printable(str(problem.detail or 'no reason given')[:_MAX_DETAIL])} ({_code(problem)})"


def _printable(text: str) -> str:
    return "".join(character if character.isprintable() else " " for character in text)


def _url(value: Any) -> str:
    if not isinstance(value, str) or len(value) > _MAX_URL or not value.isprintable():
        raise ValueError("not a URL")
    return value
