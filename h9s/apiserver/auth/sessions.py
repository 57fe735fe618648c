"""Sign-in links, and the sessions that they start.

A link contains a random code, and is stored as a Lease; `session_leases` describes the steps. Signing in
changes the Lease on condition that nobody has changed it before, so Raft decides who is first. The session is
a token that is bound to the Lease.

A link works only once, but the gateway may repeat a sign-in that has succeeded, for example after a change
of leader. So it sends a random *attempt id* with the code. A call with the same id is a retry and succeeds
again. A call with another id, as from a second browser, is refused.
"""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple, NoReturn

from h9s._pb.coordination_pb2 import Lease
from h9s.api.access.sessions import LINK_SECONDS, SESSION_SECONDS
from h9s.apiserver.auth import session_leases
from h9s.apiserver.auth.authentication import author_of
from h9s.apiserver.auth.authorization import authorize_sign_in_link
from h9s.apiserver.auth.tokens import Link, Tokens
from h9s.apiserver.auth.users import Users
from h9s.apiserver.commit.committer import Committer
from h9s.client import operations
from h9s.clock import Clock
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import ConflictError, H9sError, NotFoundError, UnauthenticatedError
from h9s.pki import Identity
from h9s.store.protocol import Store

logger = logging.getLogger(__name__)

#: How many links and sessions one user may have together. Every user may make links, so their number needs a
#: limit.
MAX_PER_USER = 256
_CODE_BYTES = 16
_CLEANUP_SECONDS = 60.0
_TIMEOUT_SECONDS = 5.0
_ADVICE = "`howbectl web` prints a new one"


class Issued(NamedTuple):
    """The code of a link, or the token of a session."""

    secret: str
    owner: Identity
    lease_name: str
    #: In seconds since 1970.
    expires_at: int


class Sessions:
    """Makes sign-in links, and starts and ends their sessions. Methods that write raise NotLeaderError on a
    follower. `timeout` is in seconds."""

    def __init__(
        self,
        store: Store,
        *,
        committer: Committer,
        tokens: Tokens,
        users: Users,
        clock: Clock,
        rng: random.Random,
    ) -> None:
        self._store = store
        self._committer = committer
        self._tokens = tokens
        self._users = users
        self._clock = clock
        self._rng = rng

    async def create_link(self, caller: Identity, *, valid_until: float, timeout: float) -> Issued:
        """Return a link for the caller, whose certificate ends at `valid_until`. Neither the link nor its
        session lasts longer. Raises ForbiddenError, UnauthenticatedError."""
        authorize_sign_in_link(caller)
        if valid_until <= int(self._clock.wall()):
            raise UnauthenticatedError(f"the certificate of {caller.name!r} has expired")
        await self._store.read_barrier(timeout=timeout)
        return await self._create_link(caller, valid_until=valid_until, timeout=timeout)

    async def create_provider_link(self, user: Identity, provider: str, *, timeout: float) -> Issued:
        """Return a link for a user who has just signed in at an identity provider. `provider` is the uid of
        that provider's setting."""
        return await self._create_link(user, provider, valid_until=math.inf, timeout=timeout)

    async def _create_link(
        self, caller: Identity, provider: str = "", *, valid_until: float, timeout: float
    ) -> Issued:
        """Store a new link and return it. `provider` is the uid of the provider's setting, or "" if the
        caller has a certificate."""
        now = int(self._clock.wall())
        code = self._rng.randbytes(_CODE_BYTES).hex()
        holder = author_of(caller)
        link = Link(
            owner=caller,
            provider=provider,
            lease_name=session_leases.name_for(code),
            expires_at=int(min(now + LINK_SECONDS, valid_until)),
            session_expires_at=int(min(now + SESSION_SECONDS, valid_until)),
        )
        lease = session_leases.for_link(
            link.lease_name,
            holder=holder,
            signed_link=self._tokens.sign_link(link),
            now=now,
            expires_at=link.expires_at,
        )
        await self._committer.commit_own(operations.create(lease), timeout=timeout)
        # Keep the user within the limit by deleting the links and sessions that expire first.
        others = [
            each
            for each in session_leases.all_in(self._store.view())
            if each.spec.holder_identity == holder and each.metadata.name != link.lease_name
        ]
        others.sort(key=session_leases.end_of, reverse=True)
        await self._delete(others[MAX_PER_USER - 1 :], timeout)
        return Issued(code, caller, link.lease_name, link.expires_at)

    async def sign_in(self, code: str, attempt: bytes, *, timeout: float) -> Issued:
        """Return the session of the link with this code. `attempt` is the attempt id: a random secret that is
        the same in all retries of this call.

        Raises UnauthenticatedError with a message for the person who has opened the link.
        """
        while True:
            await self._store.read_barrier(timeout=timeout)
            view = self._store.view()
            lease = session_leases.find(view, session_leases.name_for(code))
            if lease is None:
                raise UnauthenticatedError(f"the sign-in link is used, expired or incomplete: {_ADVICE}")
            is_retry = session_leases.is_redeemed_by(lease, attempt)
            if not is_retry and not session_leases.is_unused(view, lease):
                raise UnauthenticatedError(f"the sign-in link has been used, and works only once: {_ADVICE}")
            link = self._link_in(lease)
            ends_at = link.session_expires_at
            token = self._tokens.sign_session(link, lease)
            # `admit` raises for a revoked user, who must not get a session for the web page.
            owner = await self._users.admit(self._tokens.verify(token).user)
            if not is_retry:
                now = int(self._clock.wall())
                session = session_leases.redeemed(lease, attempt, now=now, expires_at=ends_at)
                try:
                    await self._committer.commit_own(operations.update(session), timeout=timeout)
                except (ConflictError, NotFoundError):
                    # Another call was faster. It may be an earlier one of this attempt.
                    continue
            return Issued(token, owner, link.lease_name, ends_at)

    async def sign_out(self, token: str, *, timeout: float) -> tuple[Identity, str] | None:
        """End a session. Return its owner and the name of its Lease, or None if the token has no session."""
        try:
            owner = self._tokens.verify(token).user
        except UnauthenticatedError:
            return None
        assert owner.validity is not None
        # The last object that the token of a session is bound to is its Lease.
        kind, _, name, uid = owner.validity.objects[-1]
        if kind != Lease.__name__:
            return None
        await self._store.read_barrier(timeout=timeout)
        lease = session_leases.find(self._store.view(), name)
        if lease is None or lease.metadata.uid != uid:
            return None
        await self._delete([lease], timeout)
        return owner, name

    async def run(self) -> NoReturn:
        """Call `remove_expired` periodically, until cancelled."""
        while True:
            await sleep_until_next(_CLEANUP_SECONDS)
            try:
                await self.remove_expired()
            except H9sError as error:
                logger.warning("cannot remove expired sessions yet: %s", error.message)

    async def remove_expired(self) -> None:
        """Delete the Leases of expired links and sessions. A follower does nothing."""
        if self._store.leadership().ready:
            now = self._clock.wall()
            leases = session_leases.all_in(self._store.view())
            expired = [lease for lease in leases if session_leases.end_of(lease) <= now]
            await self._delete(expired, _TIMEOUT_SECONDS)

    def _link_in(self, lease: Lease) -> Link:
        """Return the link that the Lease stands for. Raises UnauthenticatedError unless the cluster has made
        this link, and it has not expired."""
        try:
            link = self._tokens.verify_link(lease.metadata.annotations.get(session_leases.SIGNED_LINK, ""))
        except UnauthenticatedError:
            link = None
        if link is None or link.lease_name != lease.metadata.name:
            raise UnauthenticatedError(f"no trusted CA has signed the sign-in link: {_ADVICE}")
        if self._clock.wall() >= link.expires_at:
            raise UnauthenticatedError(f"the sign-in link has expired: {_ADVICE}")
        return link

    async def _delete(self, leases: Iterable[Lease], timeout: float) -> None:
        for lease in leases:
            # Another call may have been faster.
            with suppress(NotFoundError):
                await self._committer.commit_own(operations.delete(lease), timeout=timeout)
