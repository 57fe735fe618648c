"""What an order needs of an ACME authority. `acme_client` implements it."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol, TypeAlias

from cryptography import x509

#: The states of orders, authorizations and challenges that need an action (RFC 8555, 7.1.6).
PENDING, READY, PROCESSING, VALID = "pending", "ready", "processing", "valid"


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
        #: The same for failures with one cause, whose messages may differ.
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
    """An order at the authority, with the URLs of its parts. `retry_after`: seconds until the next look."""

    status: str
    authorizations: tuple[str, ...]
    finalize: str
    certificate: str = ""
    error: str = ""
    retry_after: float = 0.0


class Authorization(NamedTuple):
    """The proof for one host. `challenge`: the URL of its HTTP-01 challenge if that waits for our word."""

    host: str
    status: str
    key_authorization: str = ""
    challenge: str = ""
    error: str = ""
    retry_after: float = 0.0


class Session(Protocol):
    """The requests of one account, one at a time. Each has a time limit, and raises AuthorityError."""

    async def register(self) -> None:
        """Find the account, or create it. This comes first."""
        ...

    async def place_order(self, hosts: Sequence[str]) -> str:
        """Returns the new order's URL."""
        ...

    async def order(self, url: str) -> Order:
        """An order as it is now."""
        ...

    async def authorization(self, url: str) -> Authorization:
        """An authorization as it is now."""
        ...

    async def validate(self, challenge: str) -> None:
        """Tell the authority that the challenge is answered."""
        ...

    async def finalize(self, url: str, request: x509.CertificateSigningRequest) -> None:
        """Ask for the certificate of an order that is ready."""
        ...

    async def certificate(self, url: str) -> bytes:
        """The certificate with its chain, PEM."""
        ...


#: Opens a session for the account with this key (PEM).
Connect: TypeAlias = Callable[[bytes], AbstractAsyncContextManager[Session]]
