"""Changes of the members, one at a time, on the leader. Any replica also notices here that it was removed.

A change is an entry of the log. The leader refuses it until an entry of its own term and the previous change
are committed (Raft dissertation, section 4.1, with the correction of 2015), and if the voters that it is
connected with would be no majority afterwards.

The leader makes some changes automatically. It writes the initial members into the log, so that from then on
they come from the log and not from each replica's settings. It makes a replica that lost its data a learner,
and a voter again once it has caught up. And it stores the addresses that members announce.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping

from h9s._pb import log_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.errors import H9sError, RefusedError, TimeoutExpiredError, UnavailableError
from h9s.raft.core import RaftCore
from h9s.raft.members.configuration import Configuration, Member
from h9s.raft.members.feature_levels import PeerHello
from h9s.raft.transport.core_transport import SendFunction

log = logging.getLogger(__name__)


#: The members are checked at most once a heartbeat interval. A refused change is logged, and removed replicas
#: are told to stop, once in so many checks.
_CHECKS_PER_WARNING = 10
#: A replica that is not a member yet logs that once in so many checks.
_CHECKS_PER_REMINDER = 300


class Reconfiguration:
    """Changes the members on one replica.

    A hello is what a replica says about itself when it connects. `own` is this replica's, and `hellos` has
    those of the replicas that are connected now, by id. `refusal` returns why this replica may not change the
    members now, or None.
    """

    def __init__(
        self,
        core: RaftCore,
        send: SendFunction,
        *,
        own: PeerHello,
        hellos: Mapping[str, PeerHello],
        refusal: Callable[[], H9sError | None],
        propose: Callable[[bytes], None],
        on_removed: Callable[[str], None],
    ) -> None:
        self._core = core
        self._membership = core.membership
        self._own = own
        self._hellos = hellos
        self._refusal = refusal
        self._propose = propose
        self._send = send
        self._on_removed = on_removed
        self._last_check = float("-inf")
        self._checks = 0
        #: The commit index at the last check.
        self._recent_commit_index = 0
        #: While a proposed change is not in the log yet: the index of the configuration that it is to follow.
        #: Otherwise None.
        self._queued_after: int | None = None
        #: Held during `change`. Automatic changes wait meanwhile.
        self._lock = asyncio.Lock()
        #: Wakes all its waiters at every tick.
        self._ticked = asyncio.Event()

    # --- requested changes -------------------------------------------------------------------

    async def change(self, decide: Callable[[Configuration], Configuration], *, timeout: float) -> None:
        """Apply `decide` to the members, and return once the result is committed.

        Raises NotLeaderError, RefusedError, and the errors of `decide` if nothing was changed;
        UnavailableError and TimeoutExpiredError if the outcome is open. Then the same call may be repeated.
        """
        try:
            async with time_limit(timeout), self._lock:
                self.require_leadership()
                await self._wait_until_committed(None)
                self.require_leadership()
                before = self._membership.effective
                after = decide(before)
                if after != before:
                    self._require_allowed(after)
                    self._submit(after)
                    await self._wait_until_committed(after)
        except TimeoutError:
            raise TimeoutExpiredError(
                f"no majority confirmed the change of members within {timeout:g} s; it may still take effect"
            ) from None

    def require_leadership(self) -> None:
        """Raise the reason why this replica may make no change now, if there is one."""
        refusal = self._refusal()
        if refusal is not None:
            raise refusal

    def has_caught_up(self, replica_id: str) -> bool:
        """Return whether the member has everything that was committed at the last check. Safety does not
        depend on this, but a new voter that is far behind can hold up commits until it has caught up."""
        return (
            0 < self._recent_commit_index <= self._core.match_index(replica_id) and replica_id in self._hellos
        )

    def require_caught_up(self, replica_id: str) -> None:
        """Raise RefusedError if the replica is a learner that has not caught up."""
        member = self._membership.effective.get(replica_id)
        if member is None or member.voter or self.has_caught_up(replica_id):
            return
        if replica_id not in self._hellos:
            raise RefusedError(f"replica {replica_id} is not connected: start it, and let it catch up first")
        lag = self._core.last_index - self._core.match_index(replica_id)
        raise RefusedError(f"replica {replica_id} has not caught up yet: it is {lag} log entries behind")

    async def _wait_until_committed(self, wanted: Configuration | None) -> None:
        """Wait until the configuration in effect is committed. `wanted` is the configuration that the caller
        has proposed, if any. With it, raises UnavailableError if the leadership is lost."""
        while not self._is_committed:
            if wanted is not None and self._refusal() is not None:
                raise UnavailableError(
                    "leadership was lost while the members changed; the outcome is unknown"
                )
            await self._ticked.wait()
        if wanted is not None and self._membership.effective != wanted:
            raise UnavailableError("leadership was lost before the members changed; try again")

    # --- at every tick -----------------------------------------------------------------------

    def advance(self) -> None:
        """Continue the waiting changes, and check the members regularly. Call this at every tick."""
        if self._membership.index != self._queued_after or not self._core.is_leader:
            self._queued_after = None
        self._ticked.set()
        self._ticked.clear()
        now = self._core.monotonic()
        if now >= self._last_check + self._core.settings.heartbeat_interval:
            self._last_check = now
            self._checks += 1
            self._check_members()

    def receive_not_member(self, name: str, notice: log_pb2.NotMember) -> None:
        """Handle another replica's notice that this one was removed from the cluster."""
        if notice.incarnation == self._membership.incarnation:
            self._on_removed(
                f"replica {name} says that it was removed from the cluster (by entry {notice.index})"
            )

    def _check_members(self) -> None:
        if self._core.is_leader:
            if self._refusal() is None and self._is_committed and not self._lock.locked():
                self._propose_due_change()
            self._recent_commit_index = self._core.commit_index
        elif self._membership.is_retired_at(self._core.commit_index):
            self._on_removed("it was removed from the cluster, according to its own log")
            return
        if self._checks % _CHECKS_PER_WARNING == 0:
            self._notify_removed()
        if self._membership.self_member is None and self._checks % _CHECKS_PER_REMINDER == 1:
            # Every replica that joins waits for a moment, so only the reminders are warnings.
            log.log(
                logging.INFO if self._checks == 1 else logging.WARNING,
                "this replica is not a member yet: it waits for `howbectl cluster add %s`, or for the leader "
                "to notice that it has lost its data",
                self._membership.replica_id,
            )

    # --- automatic changes -------------------------------------------------------------------

    def _propose_due_change(self) -> None:
        before = self._membership.effective
        after = self._next_change(before)
        # An index of 0 means that the log does not have the members yet. Then they are written unchanged.
        if after == before and self._membership.index:
            return
        try:
            self._require_allowed(after)
        except RefusedError as error:
            if self._checks % _CHECKS_PER_WARNING == 0:
                log.warning("a change of the members is due, but refused: %s", error.message)
            return
        log.info("the members change: %s", describe(after))
        self._submit(after)

    def _next_change(self, before: Configuration) -> Configuration:
        """Return the configuration after the first change that is due; `before` if none is."""
        for member in before.members:
            own = member.id == self._membership.replica_id
            hello = self._own if own else self._hellos.get(member.id)
            if hello is None:
                continue
            # A removed disk of this replica has connected. It must not become the member again.
            if (member.id, hello.incarnation) in before.retired:
                continue
            # The replica has a new disk, or has connected for the first time since it was added.
            if hello.incarnation and hello.incarnation != member.incarnation:
                return before.with_incarnation(member.id, hello.incarnation)
            if hello.incarnation == member.incarnation and _has_moved(member, hello):
                return before.with_addresses(
                    member.id, api_address=hello.api_address, peer_address=hello.peer_address
                )
            if member.promote and member.incarnation and self.has_caught_up(member.id):
                return before.with_voter(member.id)
        return before

    # --- common ------------------------------------------------------------------------------

    @property
    def _is_committed(self) -> bool:
        return self._queued_after is None and self._membership.index <= self._core.commit_index

    def _require_allowed(self, after: Configuration) -> None:
        """Raise RefusedError if the change is not allowed now."""
        own = after.get(self._membership.replica_id)
        if own is None or not own.voter or own.incarnation != self._membership.incarnation:
            raise RefusedError("the leader cannot remove itself: transfer the leadership first")
        reachable = {m.id for m in after.members if m == own or self._is_connected(m)}
        missing = after.missing_for_majority(reachable)
        if missing:
            raise RefusedError(
                f"of the {len(after.voters)} voters that there would be, too many cannot be reached for a "
                f"majority: {', '.join(missing)}"
            )

    def _is_connected(self, member: Member) -> bool:
        """Return whether the member is connected with this incarnation, not with a later one."""
        hello = self._hellos.get(member.id)
        return hello is not None and hello.incarnation == member.incarnation

    def _submit(self, after: Configuration) -> None:
        self._queued_after = self._membership.index
        self._propose(after.encode())

    def _notify_removed(self) -> None:
        """Tell connected replicas that were removed to stop."""
        index, committed = self._membership.configuration_at(self._core.commit_index)
        for name, hello in sorted(self._hellos.items()):
            if (name, hello.incarnation) in committed.retired:
                message = log_pb2.PeerMessage(term=self._core.term)
                message.not_member.index, message.not_member.incarnation = index, hello.incarnation
                self._send(name, message)


def _has_moved(member: Member, hello: PeerHello) -> bool:
    """Return whether the member announces a new address. An empty address announces nothing."""
    has_new_api_address = hello.api_address not in ("", member.api_address)
    has_new_peer_address = hello.peer_address not in ("", member.peer_address)
    return has_new_api_address or has_new_peer_address


def describe(configuration: Configuration) -> str:
    """Return the voters and learners, in words."""
    learners = f"; learners {', '.join(configuration.learners)}" if configuration.learners else ""
    return f"voters {', '.join(configuration.voters)}{learners}"
