"""Which apiserver to ask next: the last known leader, the replica for reads, and the servers to avoid.

No I/O: calls record here what happened to them.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Collection, Sequence

from h9s.clock import Clock

#: The shortest and the longest time, in seconds, for which a server that failed is avoided.
_AVOID_SHORTEST = 0.02
_AVOID_LONGEST = 2.0


class Servers:
    """The apiservers that one client knows.

    A server that failed is avoided for as long as the failed attempt took, because retrying is cheap if the
    server refuses connections, and expensive if it hangs. An avoided server is still tried if all servers
    have failed, or if another one names it as the leader.

    Once the cluster's members are known, configured addresses of other servers are used only if no member
    answers.
    """

    def __init__(self, seeds: Sequence[str], *, clock: Clock, rng: random.Random) -> None:
        if not seeds:
            raise ValueError("a client needs the address of at least one server")
        self._clock = clock
        #: The addresses from the configuration.
        self._seeds = tuple(dict.fromkeys(seeds))
        self._known = list(self._seeds)
        self._rng = rng
        #: Servers that answered the last call, even with an error.
        self._responsive: set[str] = set()
        #: Called by `record_leader` and `record_answer`. The argument tells whether any server has failed
        #: since the previous call.
        self.on_answer: Callable[[bool], None] = lambda _: None
        #: The members as other clients with the same configuration know them. Asked if no member answers.
        self.stored_members: Callable[[], Sequence[str]] = tuple
        #: Whether a server has failed since the last call of `on_answer`.
        self._has_failure = False
        self._avoided_until: dict[str, float] = {}
        self._leader = ""
        #: The replica that reads go to first.
        self._reader = rng.choice(self._known)

    @property
    def known(self) -> tuple[str, ...]:
        """The addresses of the known apiservers."""
        return tuple(self._known)

    @property
    def leader(self) -> str:
        """The last known leader, "" if there is none."""
        return self._leader

    def set_members(self, members: Sequence[str]) -> None:
        """Use these apiservers from now on. An empty list changes nothing.

        A configured address that answers stays in use: it may be another name of a member, or a load
        balancer. If it answers although no configured address is a member's own, the client may be beyond a
        NAT, where the members' addresses do not work. Then all configured addresses stay.
        """
        if not members:
            return
        in_use = [server for server in (self._leader, self._reader) if server in self._responsive]
        kept = [server for server in in_use if server in self._seeds]
        if kept and set(members).isdisjoint(self._seeds):
            kept += self._seeds
        self._known = list(dict.fromkeys([*members, *kept]))
        if self._leader not in self._known:
            self._leader = ""
        if self._reader not in self._known:
            self._reader = self._rng.choice(self._known)

    def for_writing(self, tried: Collection[str] = ()) -> str | None:
        """Return the best server for a write among those not in `tried`; None when there are no more."""
        return self._best(self._leader, tried)

    def for_reading(self, tried: Collection[str] = ()) -> str | None:
        """Return the best server for a read among those not in `tried`; None when there are no more."""
        return self._best(self._reader, tried)

    def record_redirect(self, refused_by: str, leader: str) -> None:
        """Record that `refused_by` is not the leader, and has named `leader`, which is "" if it knows
        none."""
        self._responsive.add(refused_by)
        if leader and leader != refused_by:
            self._add(leader)
            self._leader = leader
            self._avoided_until.pop(leader, None)
        elif self._leader == refused_by:
            self._leader = ""

    def record_leader(self, server: str) -> None:
        """Record that `server` has answered a call that only the leader answers."""
        self._leader = server
        self._mark_responsive(server)

    def record_answer(self, server: str) -> None:
        """Record that `server` has answered a read."""
        self._reader = server
        self._mark_responsive(server)

    def record_refusal(self, server: str) -> None:
        """Record that `server` has answered that it cannot serve the call now."""
        self._responsive.add(server)

    def record_failure(self, server: str, *, after_seconds: float) -> None:
        """Record that `server` gave no answer, which took `after_seconds` to find out."""
        avoid = min(max(after_seconds, _AVOID_SHORTEST), _AVOID_LONGEST)
        self._avoided_until[server] = self._clock.monotonic() + avoid
        self._responsive.discard(server)
        self._has_failure = True
        if self._leader == server:
            self._leader = ""
        if self._reader == server:
            self._reader = self._after(server)

    def _best(self, preferred: str, tried: Collection[str]) -> str | None:
        """Return the first server that is neither tried nor avoided, going round from `preferred`. That is ""
        if no leader is known, and then the search begins at the replica for reads."""
        if preferred and not tried and preferred not in self._avoided_until:
            return preferred
        start = self._known.index(preferred or self._reader)
        order = self._known[start:] + self._known[:start]
        candidates = [server for server in order if not self._is_avoided(server)] or order
        found = next((server for server in candidates if server not in tried), None)
        if found is None and self._responsive.isdisjoint(self._known):
            # Perhaps all members were replaced since this client last asked for them.
            others = (*self.stored_members(), *self._seeds)
            found = next((server for server in others if server not in {*self._known, *tried}), None)
        return found

    def _mark_responsive(self, server: str) -> None:
        self._add(server)
        self._avoided_until.pop(server, None)
        self._responsive.add(server)
        has_failure, self._has_failure = self._has_failure, False
        self.on_answer(has_failure)

    def _add(self, server: str) -> None:
        if server not in self._known:
            self._known.append(server)

    def _is_avoided(self, server: str) -> bool:
        return self._clock.monotonic() < self._avoided_until.get(server, 0.0)

    def _after(self, server: str) -> str:
        return self._known[(self._known.index(server) + 1) % len(self._known)]
