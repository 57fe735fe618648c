"""Checks whether the certificate or token of a user still holds: it has not expired, and the objects that it
is bound to exist.

A replica that is cut off would not learn of a revocation. So it serves a user only if a majority has
confirmed its state within the last half second. It asks for that confirmation only when a user calls.

An administrator's session on the web page needs no confirmation, just as an administrator's certificate needs
none. The page must show the state of the replicas when they have no majority. If such a session is ended
while a replica is cut off, that replica goes on serving it until it has caught up.
"""

from __future__ import annotations

import math
from dataclasses import replace
from typing import NamedTuple

from h9s._pb import access_pb2, config_pb2, coordination_pb2, core_pb2
from h9s.api.access import oidc
from h9s.api.kinds import kind_of
from h9s.api.objects import decode, object_key
from h9s.apiserver.secret_encryption import SecretEncryption
from h9s.clock import Clock
from h9s.errors import UnauthenticatedError, UnavailableError
from h9s.monitoring.certificates import date_of
from h9s.pki import ROLE_USER, Identity
from h9s.store.protocol import Store, View

#: The kinds of `Validity.objects`.
KINDS = {
    cls.__name__: kind_of(cls)
    for cls in (
        access_pb2.User,
        config_pb2.ServiceAccount,
        core_pb2.Pod,
        config_pb2.Secret,
        core_pb2.Node,
        coordination_pb2.Lease,
    )
}

_MAX_AGE_SECONDS = 0.5
#: Long enough for the election of a leader.
_BARRIER_SECONDS = 5.0
#: As in Kubernetes, a token holds this long after the deletionTimestamp of an object that still exists.
_DELETION_SECONDS = 60
_MAX_CACHED = 32_768


class _Facts(NamedTuple):
    """The parts of a stored object that decide whether a credential still holds."""

    mod_revision: int
    uid: str
    #: When credentials stop holding because the object is being deleted, in seconds since 1970.
    ends_at: float
    #: The groups of a User. None for other kinds.
    groups: tuple[str, ...] | None


class Users:
    """Checks identities against the state of one replica.

    The `validity` of an identity says when its credential expires, and which objects it is bound to. The
    first of them is its owner, such as a User or ServiceAccount. An identity without a `validity` always
    holds.
    """

    def __init__(self, store: Store, *, encryption: SecretEncryption, clock: Clock) -> None:
        self._store = store
        self._encryption = encryption
        self._clock = clock
        #: When the last successful read barrier began (monotonic). The state is at least that recent.
        self._confirmed_at = -math.inf
        #: A cache by store key, so that an unchanged object is not decoded again.
        self._facts: dict[str, _Facts] = {}

    async def admit(self, claimed: Identity) -> Identity:
        """Return the user that a verified certificate or token names, with its groups.

        Raises UnauthenticatedError, and UnavailableError or TimeoutExpiredError without a leader.
        """
        self._require_unexpired(claimed)
        await self._require_recent_state(claimed)
        try:
            owner = self._require_objects(claimed)
        except UnauthenticatedError:
            # The object may be so new that this replica has not applied it.
            await self._confirm_state()
            owner = self._require_objects(claimed)
        # The groups are those of the stored User. Other owners have none, so the token's groups stay.
        is_same = owner.groups is None or owner.groups == claimed.groups
        return claimed if is_same else replace(claimed, groups=owner.groups or ())

    async def confirm(self, caller: Identity) -> None:
        """Check the caller as `require_valid` does, by a state that is at most half a second old. Raises as
        `admit` does."""
        user = caller.impersonator or caller
        if user.validity is not None:
            await self._require_recent_state(user)
            self.require_valid(caller)

    def require_valid(self, caller: Identity) -> None:
        """Raise UnauthenticatedError if the credential of an admitted caller has ended, and UnavailableError
        if the call has to be made again because the user's groups have changed."""
        # An impersonated user has no credential. The one to check is that of the real caller.
        user = caller.impersonator or caller
        if user.validity is None:
            return
        self._require_unexpired(user, grace=user.validity.grace_seconds)
        owner = self._require_objects(user)
        if owner.groups is not None and owner.groups != user.groups:
            raise UnavailableError(f"the groups of the user {user.name!r} have changed: call again")

    def _require_unexpired(self, user: Identity, *, grace: float = 0.0) -> None:
        assert user.validity is not None
        if self._clock.wall() >= user.validity.expires_at + grace:
            # Only an identity from a token has `extra` attributes.
            raise UnauthenticatedError(
                f"the {'token' if user.extra else 'certificate'} of {user.name!r} has expired: "
                f"it was valid until {date_of(user.validity.expires_at)}"
            )

    def _require_objects(self, user: Identity) -> _Facts:
        """Check that the objects of the user's credential still exist, and return the facts of the first
        one."""
        assert user.validity is not None
        view = self._store.view()
        now = self._clock.wall()
        found = []
        for kind, namespace, name, uid in user.validity.objects:
            facts = self._facts_of(view, kind, namespace, name)
            if facts is None or facts.uid != uid or facts.ends_at <= now:
                if kind == "User" and facts is not None and facts.uid != uid:
                    raise UnauthenticatedError(
                        f"the user {name!r} has been revoked and created again: only newer tokens and "
                        "certificates are valid"
                    )
                if kind == "User":
                    raise UnauthenticatedError(f"the user {name!r} has been revoked")
                if kind == "Lease":
                    raise UnauthenticatedError(f"the session of {user.name!r} has ended: sign in again")
                if (kind, namespace, name) == ("Secret", oidc.NAMESPACE, oidc.SECRET_NAME):
                    raise UnauthenticatedError(
                        f"the provider of {user.name!r} has been removed or changed: sign in again"
                    )
                raise UnauthenticatedError(
                    f"the token of {user.name!r} is no longer valid: its {kind} {name!r} was deleted or "
                    "replaced"
                )
            found.append(facts)
        return found[0]

    def _facts_of(self, view: View, kind: str, namespace: str, name: str) -> _Facts | None:
        key = object_key(KINDS[kind], namespace, name)
        stored = view.get(key)
        if stored is None:
            return None
        facts = self._facts.get(key)
        if facts is None or facts.mod_revision != stored.mod_revision:
            # The 0 leaves the object's resourceVersion unset, which is not needed here.
            obj = decode(KINDS[kind], (self._encryption.view(view).get(key) or stored).value, 0)
            metadata, ends_at = obj.metadata, math.inf
            if metadata.HasField("deletion_timestamp"):
                # No finalizer keeps a user from being revoked, or a session from ending.
                is_at_once = kind in ("User", "Lease")
                ends_at = 0 if is_at_once else metadata.deletion_timestamp.seconds + _DELETION_SECONDS
            groups = tuple(obj.spec.groups) if isinstance(obj, access_pb2.User) else None
            if len(self._facts) >= _MAX_CACHED:
                del self._facts[next(iter(self._facts))]
            facts = self._facts[key] = _Facts(stored.mod_revision, metadata.uid, ends_at, groups)
        return facts

    async def _require_recent_state(self, user: Identity) -> None:
        """Wait for a read barrier unless there was one lately. Administrators are exempt, as the module's
        docstring explains."""
        if user.role == ROLE_USER and self._clock.monotonic() - self._confirmed_at > _MAX_AGE_SECONDS:
            await self._confirm_state()

    async def _confirm_state(self) -> None:
        asked_at = self._clock.monotonic()
        await self._store.read_barrier(timeout=_BARRIER_SECONDS)
        self._confirmed_at = max(self._confirmed_at, asked_at)
