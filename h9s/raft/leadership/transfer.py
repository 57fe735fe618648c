"""Leadership transfer to a voter that has all entries (Raft dissertation, section 3.10)."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection

from h9s._pb import log_pb2
from h9s.concurrency.time_limit import time_limit
from h9s.raft.core import RaftCore
from h9s.raft.transport.core_transport import SendFunction

log = logging.getLogger(__name__)


class LeadershipTransfer:
    """Transfers the leadership of one replica. Only one transfer runs at a time."""

    def __init__(
        self,
        core: RaftCore,
        send: SendFunction,
        successors: Callable[[], Collection[str]],
        wake: Callable[[], None],
    ) -> None:
        """Prepare for transfers. `successors` returns the connected voters that could lead, the best
        first. `wake` asks for a tick soon, which calls `advance`."""
        self._core = core
        self._send = send
        self._successors = successors
        self._wake = wake
        #: The replica that was asked for; "" if any voter will do.
        self._wanted_successor = ""
        #: Whether a successor still has to be chosen and told to begin an election.
        self._must_choose = False
        self._until_known = False
        #: What `run` waits for; None while no transfer runs.
        self._taken_over: asyncio.Future[None] | None = None

    async def run(self, *, successor: str = "", timeout: float, until_known: bool = False) -> bool:
        """Transfer the leadership to `successor`, or to any voter that has all entries. Return whether it was
        taken over.

        Nothing may be proposed meanwhile. The call gives up after `timeout` seconds. With `until_known`, also
        wait until the new leader has been heard from.
        """
        self._until_known = until_known
        self._taken_over = taken_over = asyncio.get_running_loop().create_future()
        self._wanted_successor, self._must_choose = successor, True
        self._wake()
        try:
            async with time_limit(timeout):
                await taken_over
        except TimeoutError:
            log.warning("no replica took the leadership over within %g s", timeout)
            return False
        finally:
            if self._taken_over is taken_over:
                self._taken_over, self._must_choose = None, False
        return True

    @property
    def is_idle(self) -> bool:
        """Whether no transfer is running."""
        return self._taken_over is None

    def advance(self) -> None:
        """Choose the successor once this replica has applied all entries and the successor has them. Call
        this at every tick."""
        if self._taken_over is None:
            return
        if not self._core.is_leader:
            is_over = bool(self._core.leader_id) or not self._until_known
            if is_over and not self._taken_over.done():
                self._taken_over.set_result(None)
        elif self._must_choose and self._core.applied_index == self._core.last_index:
            self._choose_successor()

    def _choose_successor(self) -> None:
        last = self._core.last_index
        for name in self._successors():
            if self._wanted_successor in ("", name) and self._core.match_index(name) == last:
                # Raft's TimeoutNow, a message without fields, makes the successor begin an election at once.
                message = log_pb2.PeerMessage(term=self._core.term)
                message.timeout_now.SetInParent()
                # Sending fails if there is no connection. The next tick then chooses again.
                self._must_choose = not self._send(name, message)
                return
