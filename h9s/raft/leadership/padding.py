"""Pads the messages by which a replica becomes the leader and stays it (see `api.cluster.full_size`).

A large message that does not arrive holds up all later ones on its connection. So the followers of a leader
whose large packets are dropped hear nothing more, and elect another one. That also happens in an idle
cluster, before a write has to wait for it. A follower that gets no large packets knows no leader, and so does
not take its state for current.
"""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb import log_pb2
from h9s.api.cluster.full_size import PADDING

#: The time between two padded heartbeats to one follower, in seconds.
_INTERVAL = 1.0


class Padding:
    """Pads every request for a vote, and some of a leader's heartbeats."""

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic = monotonic
        #: By follower: when the next padded heartbeat is due.
        self._due_at: dict[str, float] = {}

    def connected(self, name: str) -> None:
        """Have the first heartbeat on a new connection padded."""
        self._due_at.pop(name, None)

    def add_to(self, message: log_pb2.PeerMessage, *, recipient: str) -> None:
        """Pad the message in place, if it is one of those."""
        kind = message.WhichOneof("body")
        if kind in ("pre_vote_request", "request_vote"):
            message.padding = PADDING
        elif kind == "append_entries" and (now := self._monotonic()) >= self._due_at.get(recipient, now):
            self._due_at[recipient] = now + _INTERVAL
            message.padding = PADDING
