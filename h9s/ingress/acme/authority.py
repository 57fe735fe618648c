"""What an order needs of an ACME authority. `acme_client` implements it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol, TypeAlias

from cryptography import x509

# The states of orders, authorizations and challenges that h9s acts on (RFC 8555, 7.1.6).
PENDING, READY, PROCESSING, VALID = "pending", "ready", "processing", "valid"
#: The types of challenges.
HTTP_01, DNS_01 = "http-01", "dns-01"


class AuthorityError(Exception):
    """A step of an order has failed."""

    def __init__(
        self,
        message: str,
        *,
        kind: str = "",
        retry_after: float = 0.0,
        hosts: Mapping[str, str] | None = None,
        ends_order: bool = False,
        affects_all: bool = False,
    ) -> None:
        super().__init__(message)
        self.message = message
        #: The kind is the same for failures with one cause, whose messages may differ.
        self.kind = kind or message
        #: The seconds for which the authority wants no further attempt.
        self.retry_after = retry_after
        #: The hosts that are to blame, each with its reason.
        self.hosts = hosts or {}
        #: Whether the order cannot be continued.
        self.ends_order = ends_order
        #: Whether other orders would fail too.
        self.affects_all = affects_all


class Order(NamedTuple):
    """An order at the authority, with the URLs of its parts. `retry_after` is the number of seconds to
    wait before reading the order again."""

    status: str
    authorizations: tuple[str, ...]
    finalize: str
    certificate: str = ""
    error: str = ""
    retry_after: float = 0.0


class Challenge(NamedTuple):
    """One way to prove a host. `answer` is what the authority expects to find. `url` is "" unless the
    authority waits to be told that the challenge is answered."""

    answer: str
    url: str


class Authorization(NamedTuple):
    """The proof for one host or wildcard. While it is pending, `challenges` has its challenges by their
    type."""

    host: str
    status: str
    challenges: Mapping[str, Challenge] = {}
    error: str = ""
    retry_after: float = 0.0


class Window(NamedTuple):
    """When the authority wants a certificate renewed. `explanation` is a URL."""

    start: float
    end: float
    explanation: str = ""
    retry_after: float = 0.0


class Session(Protocol):
    """The requests of one account, one at a time. Each has a time limit, and raises AuthorityError."""

    async def register(self) -> None:
        """Find the account, or create it. Call this first."""
        ...

    async def place_order(self, hosts: Sequence[str], replaces: str = "") -> str:
        """Place an order, and return its URL. `replaces` is the id of the certificate that it renews."""
        ...

    async def order(self, url: str) -> Order:
        """Return an order as it is now."""
        ...

    async def authorization(self, url: str) -> Authorization:
        """Return an authorization as it is now."""
        ...

    async def validate(self, challenge: str) -> None:
        """Tell the authority that a challenge is answered. `challenge` is its `Challenge.url`."""
        ...

    async def finalize(self, url: str, request: x509.CertificateSigningRequest) -> None:
        """Ask for the certificate of an order that is ready. `url` is its `Order.finalize`."""
        ...

    async def certificate(self, url: str) -> bytes:
        """Return the certificate with its chain, in PEM. `url` is `Order.certificate`."""
        ...

    async def renewal_window(self, certificate_id: str) -> Window | None:
        """Return when the authority wants the certificate renewed. Return None if it has no such service, or
        does not know the certificate. This needs no account."""
        ...


#: Opens a session for the account with this key (PEM). With an empty key, the session has no account.
Connect: TypeAlias = Callable[[bytes], AbstractAsyncContextManager[Session]]
