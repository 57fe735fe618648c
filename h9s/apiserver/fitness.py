"""Has this replica leave the leadership to another one while its machine is not fit for it.

That is so while the machine shuts down, while its node is lost, and while its clock is wrong. A leader with a
wrong clock rejects the certificates of its clients, and dates the history wrongly. If no other replica is
fit, this one goes on leading (`raft.leadership.eligibility`).
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Iterable
from typing import NoReturn

from h9s._pb.cluster_pb2 import Replica
from h9s._pb.core_pb2 import Node
from h9s.api.cluster import components
from h9s.apiserver.auth.server_certificate import ServerIdentity
from h9s.apiserver.stored_objects import find
from h9s.clock import MAX_CLOCK_DIFFERENCE, Clock
from h9s.concurrency.periods import until_next
from h9s.concurrency.time_limit import is_set_within
from h9s.monitoring.certificates import CertificateInfo
from h9s.raft.replicated_store import ReplicatedStore
from h9s.syntax.caches import bounded_cache

logger = logging.getLogger(__name__)

#: The time between two looks, in seconds.
_INTERVAL = 1.0


def clock_trouble(
    now: float, *, certificate: CertificateInfo, members: Iterable[Replica], leader_id: str
) -> str:
    """Return what shows that this replica's clock is wrong, or "". `members` are those of its own status.
    `leader_id` is the leader that it follows, or "".

    The certificate alone would not show a clock that is ahead, because the replica renews it by that clock.
    """
    if not certificate.not_before <= now < certificate.not_after:
        return "its certificate is not valid by its own clock"
    voters = [member for member in members if member.voter]
    differing = [voter.id for voter in voters if abs(voter.clock_ahead_ms) > MAX_CLOCK_DIFFERENCE * 1000]
    # A follower knows the clocks of other followers only from the last election, and all clocks may have been
    # set since. So it is enough for it to agree with the leader.
    if leader_id and leader_id not in differing:
        return ""
    return "its clock differs from those of most servers" if 2 * len(differing) > len(voters) else ""


class Fitness:
    """Judges the machine of one replica. `shutdown` returns when that machine begins to shut down."""

    def __init__(
        self,
        store: ReplicatedStore,
        identity: ServerIdentity,
        *,
        clock: Clock,
        shutdown: Callable[[], Awaitable[object]],
    ) -> None:
        self._store = store
        self._identity = identity
        self._clock = clock
        self._shutdown = shutdown
        self._shuts_down = asyncio.Event()

    async def run(self) -> NoReturn:
        """Judge the machine every second, and at once when it begins to shut down, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._notice_shutdown())
            logged = ""
            while True:
                trouble = self._trouble()
                if trouble != logged:
                    logged = trouble
                    logger.warning(
                        "this replica %s", f"should not lead: {trouble}" if trouble else "may lead again"
                    )
                self._store.stand_aside(trouble)
                pause = until_next(_INTERVAL, now=self._clock.monotonic())
                if self._shuts_down.is_set():
                    await asyncio.sleep(pause)
                else:
                    await is_set_within(self._shuts_down, pause)

    async def _notice_shutdown(self) -> None:
        await self._shutdown()
        self._shuts_down.set()

    def _trouble(self) -> str:
        if self._shuts_down.is_set():
            return "its machine is shutting down"
        # A server and its node have the same name. A server without pods has no node.
        node = find(self._store.view(), Node, "", self._store.replica_id)
        if node is not None and components.is_lost(node):
            return "its node is lost"
        certificate = _read_certificate(self._identity.current.credential.certificate)
        leadership = self._store.leadership()
        followed = "" if leadership.role == "leader" else leadership.leader_id
        return clock_trouble(
            self._clock.wall(), certificate=certificate, members=self._store.members(), leader_id=followed
        )


@bounded_cache(8)
def _read_certificate(pem: bytes) -> CertificateInfo:
    return CertificateInfo.of(pem)
