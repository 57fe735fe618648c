"""Finds out who makes a call.

The caller is the owner of the client certificate that TLS has verified, with these exceptions:

- A gateway calls for a user, whom it names in a Delegation in the call's metadata.
- A certificate with the name `BEARER_NAME` has no rights. The caller is then the user of the token that comes
  with the call.
- A Delegation can ask to impersonate another user.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Any
from urllib.parse import unquote

import grpc.aio
from google.protobuf.message import DecodeError

from h9s._pb.access_pb2 import Delegation, UserInfo
from h9s.api.access.oidc import AUTHORIZATION_KEY, BEARER_NAME
from h9s.api.access.tokens import ISSUER
from h9s.apiserver.auth.attributes import Attributes
from h9s.apiserver.auth.authorizer import Authorizer
from h9s.apiserver.auth.impersonation import impersonated, permissions_for
from h9s.apiserver.auth.released_clients import USER_NAME_KEY, USER_ROLE_KEY, named_user
from h9s.apiserver.auth.tokens import Token, Tokens
from h9s.apiserver.auth.user_info import USER_ROLES
from h9s.apiserver.auth.users import Users
from h9s.apiserver.oidc.setting import CurrentProvider
from h9s.client.connection.transport import DELEGATION_KEY
from h9s.clock import Clock, SystemClock
from h9s.errors import ForbiddenError, InvalidError, UnauthenticatedError
from h9s.monitoring.certificates import CertificateInfo
from h9s.pki import (
    ROLE_ADMIN,
    ROLE_COMPONENT,
    ROLE_GATEWAY,
    ROLE_NODE,
    ROLE_REPLICA,
    ROLE_USER,
    Identity,
    Validity,
)

ROLES = (ROLE_ADMIN, ROLE_REPLICA, ROLE_COMPONENT, ROLE_NODE, ROLE_GATEWAY, ROLE_USER)

_Context = grpc.aio.ServicerContext[Any, Any]

_KEYS = (DELEGATION_KEY, USER_NAME_KEY, USER_ROLE_KEY)
_MAX_CACHED = 4096
#: How long this replica may take to catch up with the leader before it refuses an impersonation.
_BARRIER_SECONDS = 5.0
_SYSTEM_CLOCK = SystemClock()


def author_of(caller: Identity) -> str:
    """Return the caller's name in the history: `admin/alice`, `component/scheduler`, `node/n1`,
    `sync/home@3f9c2d1a7b`."""
    if caller.sync:
        return f"sync/{caller.sync}"
    return f"{caller.role.removeprefix('h9s:')}/{caller.name}"


class CertificateHolders:
    """Reads identities from certificates, and caches them because parsing is slow."""

    def __init__(self, clock: Clock = _SYSTEM_CLOCK) -> None:
        #: Identities with their source address, by the certificate and the peer of the connection.
        self._known: dict[tuple[bytes, str], Identity] = {}
        #: Identities without a source address, by certificate.
        self._certificates: dict[bytes, Identity] = {}
        self._clock = clock
        #: The newest certificate of each caller, and when it was first used.
        self.newest: dict[Identity, tuple[CertificateInfo, float]] = {}

    def identify(self, context: _Context) -> Identity:
        """Return who is at the other end of the connection, and where. Raises UnauthenticatedError."""
        key = certificate_pem, peer = certificate_of(context), context.peer()
        known = self._known.get(key)
        if known is None:
            known = replace(self.identify_certificate(certificate_pem), source=address_of_peer(peer))
            _remember(self._known, key, known)
        return known

    def identify_certificate(self, certificate_pem: bytes) -> Identity:
        """Return the identity of a verified certificate. Raises UnauthenticatedError."""
        known = self._certificates.get(certificate_pem)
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
        info = CertificateInfo.of(certificate_pem)
        if identity.role == ROLE_USER:
            identity = _user(identity.name, identity.uid, expires_at=info.not_after)
        _remember(self._certificates, certificate_pem, identity)
        _remember(self.newest, identity, (info, self._clock.wall()))
        return identity


class Authenticator:
    """Identifies the callers of one replica. It waits for nothing unless the caller is a user."""

    def __init__(
        self, *, users: Users, tokens: Tokens, provider: CurrentProvider, authorizer: Authorizer, clock: Clock
    ) -> None:
        self.holders = CertificateHolders(clock)
        self._users = users
        self._tokens = tokens
        self._provider = provider
        self._authorizer = authorizer

    async def authenticate(self, context: _Context) -> Identity:
        """Return the identity for which the call is made.

        Raises UnauthenticatedError; ForbiddenError if the caller may not ask for the user that it names;
        UnavailableError or TimeoutExpiredError if this replica cannot tell whether a user is revoked.
        """
        caller = self.holders.identify(context)
        delegation = _delegation_of(context.invocation_metadata() or ())
        # Only a gateway may name a user, and `_named_by` refuses all other callers. Those may send a
        # Delegation that only impersonates, which is handled last.
        if delegation is not None and (caller.role == ROLE_GATEWAY or not _only_impersonates(delegation)):
            caller = await self._named_by(caller, delegation)
        elif caller.name == BEARER_NAME and caller.role == ROLE_USER:
            caller = replace(await self._bearer(context), source=caller.source)
        # A credential with a validity can be revoked. The certificates of the fixed roles have none.
        if caller.validity is not None:
            caller = await self._users.admit(caller)
        if delegation is not None and delegation.HasField("impersonate"):
            caller = await self._impersonate(caller, delegation.impersonate)
        return caller

    def origin(self, context: _Context) -> Identity | None:
        """Return where a call came from that `authenticate` has refused: an identity without a name, which
        has the gateway and the client's address. Return None if the call does not come through a gateway."""
        try:
            gateway = self.holders.identify(context)
            delegation = _delegation_of(context.invocation_metadata() or ())
        except UnauthenticatedError:
            return None
        if gateway.role != ROLE_GATEWAY or delegation is None:
            return None
        request = delegation.request if delegation.HasField("request") else None
        source = delegation.request.source_address or delegation.source_address
        if request is None and not source:
            return None
        return Identity(name="", role="", request=request, source=source, gateway=gateway.name)

    async def renewed(self, caller: Identity) -> Identity:
        """Return the caller of an open stream, authenticated anew. Raises as `authenticate` does."""
        if caller.impersonator is not None:
            caller = replace(caller, impersonator=await self.renewed(caller.impersonator))
            self._require_impersonation(caller)
        return caller if caller.validity is None else await self._users.admit(caller)

    async def confirm(self, caller: Identity) -> None:
        """Check the caller as `require_valid` does, by a state that is at most half a second old."""
        await self._users.confirm(caller)
        self._require_impersonation(caller)

    def require_valid(self, caller: Identity) -> None:
        """Raise the reason if a call that has begun must end: its user is revoked, the credential has
        expired, or the impersonation is not allowed any more."""
        self._users.require_valid(caller)
        self._require_impersonation(caller)

    async def _bearer(self, context: _Context) -> Identity:
        """Return the user of the call's ID token, or the account of a sync. The cluster's other tokens work
        only through gateways: a session must not do what needs an administrator's certificate."""
        metadata: Iterable[Any] = context.invocation_metadata() or ()
        scheme, _, token = dict(tuple(metadata)).get(AUTHORIZATION_KEY, "").partition(" ")
        user = await self._provider.user_of(token) if scheme.lower() == "bearer" else None
        if user is None:
            # It is no ID token. Of the cluster's own tokens, accept only one that was signed for a sync.
            with suppress(UnauthenticatedError):
                if (account := self._tokens.verify(token).user).sync:
                    return account
            raise UnauthenticatedError(
                "the call has no ID token of the cluster's OpenID Connect provider: run `howbectl login`"
            )
        return user

    async def _named_by(self, gateway: Identity, delegation: Delegation) -> Identity:
        """Return the user for whom a gateway calls."""
        if gateway.role != ROLE_GATEWAY:
            raise _no_gateway(gateway)
        name, role = delegation.name, delegation.role
        request = delegation.request if delegation.HasField("request") else None
        source = delegation.request.source_address or delegation.source_address or gateway.source
        if bool(delegation.token) == bool(name):
            raise UnauthenticatedError("a call for a user needs either its name or a token")
        if delegation.token:
            user = (await verify_token(delegation.token, self._tokens, self._provider)).user
        elif role == ROLE_ADMIN:
            return Identity(name=name, role=role, request=request, source=source, gateway=gateway.name)
        elif role == ROLE_USER:
            user = _user(name, delegation.uid, expires_at=delegation.expires_at_seconds or math.inf)
        else:
            raise ForbiddenError(
                f"{role} {name!r} may not use a gateway: gateways ask only for people and their programs"
            )
        return replace(user, request=request, source=source, gateway=gateway.name)

    async def _impersonate(self, caller: Identity, wanted: UserInfo) -> Identity:
        if caller.role not in USER_ROLES:
            raise ForbiddenError(f"{caller.role} {caller.name!r} may not impersonate")
        user = replace(
            impersonated(wanted),
            request=caller.request,
            source=caller.source,
            gateway=caller.gateway,
            impersonator=caller,
            impersonation=tuple(permissions_for(wanted)),
        )
        decide = partial(self._require_impersonation, user)
        await self._authorizer.confirmed(caller, decide, timeout=_BARRIER_SECONDS)
        return user

    def _require_impersonation(self, user: Identity) -> None:
        """Raise ForbiddenError if the user is impersonated by somebody who lacks a permission for that.
        Administrators may impersonate anybody."""
        real = user.impersonator
        if real is not None and real.role != ROLE_ADMIN:
            for permission in user.impersonation:
                needed = Attributes(*permission)
                if denial := self._authorizer.denial(real, needed):
                    raise ForbiddenError(denial).with_details(**self._authorizer.denial_details(real, needed))


async def verify_token(
    text: str, tokens: Tokens, provider: CurrentProvider, audiences: Sequence[str] = (ISSUER,)
) -> Token:
    """Return a token of the cluster, or an ID token of its provider, which is for the API only. Raises
    UnauthenticatedError."""
    try:
        return tokens.verify(text, audiences)
    except UnauthenticatedError:
        if ISSUER not in audiences or (user := await provider.user_of(text)) is None:
            raise
    return Token(user, (ISSUER,), not_before=0)


def address_of_peer(peer: str) -> str:
    """Return the IP address in gRPC's `ipv4:10.0.0.1:1234` or `ipv6:%5B::1%5D:1234`."""
    return unquote(peer).partition(":")[2].rpartition(":")[0].strip("[]")


def certificate_of(context: _Context) -> bytes:
    """Return the client certificate of a call, in PEM. Raises UnauthenticatedError."""
    certificates: Iterable[bytes] = context.auth_context().get("x509_pem_cert", ())
    for certificate_pem in certificates:
        return certificate_pem
    raise UnauthenticatedError("the call came without a client certificate")


def _user(name: str, uid: str, *, expires_at: float) -> Identity:
    """Return the identity of a user's certificate, which holds only while the User with this uid exists."""
    validity = Validity(expires_at=expires_at, objects=(("User", "", name, uid),))
    return Identity(name=name, role=ROLE_USER, uid=uid, validity=validity)


def _no_gateway(caller: Identity) -> ForbiddenError:
    return ForbiddenError(f"{caller.role} {caller.name!r} may not ask for others: it is not a gateway")


def _only_impersonates(delegation: Delegation) -> bool:
    return [field.name for field, _ in delegation.ListFields()] == ["impersonate"]


def _delegation_of(metadata: Iterable[Any]) -> Delegation | None:
    """Return the Delegation in a call's metadata, or the user that a released client names there.
    Raises UnauthenticatedError."""
    found = sorted((key, value) for key, value in metadata if key in _KEYS)
    if not found:
        return None
    keys = tuple(key for key, _ in found)
    try:
        if keys.count(DELEGATION_KEY) == 1:
            # The entries are sorted, and DELEGATION_KEY comes before the other keys.
            return Delegation.FromString(found[0][1])
        if (user := named_user(found)) is not None:
            return user
    except (DecodeError, UnicodeDecodeError) as error:
        raise UnauthenticatedError("the user in the call's metadata cannot be decoded") from error
    raise UnauthenticatedError(
        f"a call for a user needs one {DELEGATION_KEY}, or one {USER_NAME_KEY} and one {USER_ROLE_KEY}"
    )


def _remember(cache: dict[Any, Any], key: object, value: object) -> None:
    """Store the value as the newest entry of the cache. A full cache loses its oldest entry."""
    cache.pop(key, None)
    if len(cache) >= _MAX_CACHED:
        del cache[next(iter(cache))]
    cache[key] = value
