"""What a node's copies do about bad paths between the machines. Pure.

DRBD keeps a connection for as long as small packets pass, and makes a new one as soon as they do. So a bad
port holds up all writes, again and again. Three rules end that. None of them decides which copy is current:

- A primary stays away from a peer that would only hold it up (`shuns_peer`).
- A successor does not wait for the handover of a primary whose node is given up (`decide._take_over`).
- A primary whose own paths are bad lets its peer take over first (`Deference`).
"""

from __future__ import annotations

from h9s._pb.replication_pb2 import ReplicatedVolume
from h9s.api.volumes.replication import COPY_COUNT, CURRENT, UP_TO_DATE, current_nodes, peer_of
from h9s.kubelet.replication.observed import Observed, Paths

#: How long a primary waits for a takeover. The leader needs about this long to give up a node.
DEFERENCE_SECONDS = 15.0
#: The leader takes longer to be sure of random loss than of lost large packets.
_LOSS_VERDICT_SECONDS = 25.0
#: A handler asks several times a second. After a pause of this length, it is another one that asks.
_NEW_HANDLER_SECONDS = 10.0


def shuns_peer(seen: Observed, record: ReplicatedVolume) -> bool:
    """Return whether a primary is better off without a connection to its peer.

    That is so if the peer's node is given up, or if a stale peer could not catch up without large packets. A
    current peer is not left for a bad path alone, because the fault may be the primary's.
    """
    peer = peer_of(record, seen.node)
    if peer is None or seen.device.disk != UP_TO_DATE:
        return False
    if peer.node_name in seen.paths.given_up:
        return True
    return peer.state != CURRENT and peer.node_name in seen.paths.without_large_packets


class Deference:
    """Decides whether the fence handler of a primary has to wait.

    When two current copies lose each other, the first node to record that keeps the volume. If that were the
    node with the bad network, it would have the only current copy. So it waits, but only for a while, because
    the takeover may never come.
    """

    def __init__(self, node: str) -> None:
        self._node = node
        #: By volume: when its handler has asked first, and last.
        self._asked: dict[str, tuple[float, float]] = {}

    def must_wait(self, record: ReplicatedVolume, paths: Paths, *, now: float) -> bool:
        """Return whether the handler that asks about this volume gets no verdict yet."""
        self._asked = {
            name: (first, last)
            for name, (first, last) in self._asked.items()
            if now - last < _NEW_HANDLER_SECONDS
        }
        first, _ = self._asked.get(record.metadata.name, (now, now))
        self._asked[record.metadata.name] = first, now
        if record.status.primary != self._node or len(current_nodes(record)) < COPY_COUNT:
            return False
        if now - first >= DEFERENCE_SECONDS:
            return False
        if self._node in paths.given_up:
            return True
        if paths.losing_seconds is None:
            return False
        # The node may not hear that it is given up. Without a successor after all that time, it was not.
        verdict_seconds = DEFERENCE_SECONDS if paths.without_large_packets else _LOSS_VERDICT_SECONDS
        return bool(record.status.successor) or paths.losing_seconds < verdict_seconds
