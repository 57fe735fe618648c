"""Identifies callers by the client certificate that TLS has verified, or as the user that a gateway names."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

import grpc.aio

from h9s.certificates import CertificateInfo
from h9s.client.transport import USER_NAME_KEY, USER_ROLE_KEY
from h9s.clock import Clock, SystemClock
from h9s.errors import ForbiddenError, InvalidError, UnauthenticatedError
from h9s.pki import ROLE_ADMIN, ROLE_COMPONENT, ROLE_GATEWAY, ROLE_NODE, ROLE_REPLICA, Identity

ROLES = (ROLE_ADMIN, ROLE_REPLICA, ROLE_COMPONENT, ROLE_NODE, ROLE_GATEWAY)
#: The roles of people and their programs. A gateway may ask only for these.
USER_ROLES = (ROLE_ADMIN,)

#: The identity of the apiserver's own writes. Certificates cannot have this role, so no caller can.
SYSTEM = Identity(name="h9s-apiserver", role="h9s:system")

_MAX_CACHED = 4096
_SYSTEM_CLOCK = SystemClock()


def author_of(caller: Identity) -> str:
    """The caller's name in the history: `admin/alice`, `component/scheduler`, `node/n1`."""
    return f"{caller.role.removeprefix('h9s:')}/{caller.name}"


class Authenticator:
    """Reads identities from certificates, and caches them because parsing is slow."""

    def __init__(self, clock: Clock = _SYSTEM_CLOCK) -> None:
        self._known: dict[bytes, Identity] = {}
        self._clock = clock
        #: The newest certificate of each caller, and when it was first used.
        self.newest: dict[Identity, tuple[CertificateInfo, float]] = {}

    def identify(self, context: grpc.aio.ServicerContext[Any, Any]) -> Identity:
        """For whom the call is made. Raises UnauthenticatedError, and ForbiddenError if the caller may not
        ask for the user that it names."""
        caller = self.identify_certificate(certificate_of(context))
        user = _named_user(context.invocation_metadata() or ())
        if user is None:
            return caller
        if caller.role != ROLE_GATEWAY:
            raise ForbiddenError(f"{caller.role} {caller.name!r} may not ask for others: it is no gateway")
        if user.role not in USER_ROLES:
            raise ForbiddenError(
                f"{user.role} {user.name!r} may not use a gateway: gateways ask only for people and their "
                "programs"
            )
        return user

    def identify_certificate(self, certificate_pem: bytes) -> Identity:
        """The identity of a verified certificate. Raises UnauthenticatedError."""
        known = self._known.get(certificate_pem)
        if known is not None:
            return known
        try:
            identity = Identity.of_certificate(certificate_pem)
        except InvalidError as error:
            raise UnauthenticatedError(f"the client certificate has no identity: {error.message}") from error
        if identity.role not in ROLES:
            raise UnauthenticatedError(
                f"the client certificate's organization is {identity.role!r}; known are {', '.join(ROLES)}"
            )
        if len(self._known) >= _MAX_CACHED:
            self._known.pop(next(iter(self._known)))
        self._known[certificate_pem] = identity
        self.newest.pop(identity, None)
        if len(self.newest) >= _MAX_CACHED:
            self.newest.pop(next(iter(self.newest)))
        self.newest[identity] = CertificateInfo.of(certificate_pem), self._clock.wall()
        return identity


def _named_user(metadata: Iterable[Any]) -> Identity | None:
    """The user in a call's metadata, if there is one. Raises UnauthenticatedError."""
    found = sorted((key, value) for key, value in metadata if key in (USER_NAME_KEY, USER_ROLE_KEY))
    if not found:
        return None
    if [key for key, _ in found] != [USER_NAME_KEY, USER_ROLE_KEY] or not all(value for _, value in found):
        raise UnauthenticatedError(f"a call for a user needs one {USER_NAME_KEY} and one {USER_ROLE_KEY}")
    try:
        name, role = (value.decode() for _, value in found)
    except UnicodeDecodeError as error:
        raise UnauthenticatedError("the user's name or role is not UTF-8") from error
    return Identity(name=name, role=role)


def certificate_of(context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
    """The client certificate of a call, in PEM. Raises UnauthenticatedError."""
    certificates: Iterable[bytes] = context.auth_context().get("x509_pem_cert", ())
    for certificate_pem in certificates:
        return certificate_pem
    raise UnauthenticatedError("the call came without a client certificate")
