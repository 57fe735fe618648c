"""The interface between a node and its connections with other replicas. The simulation has its own
connections.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from h9s.raft.members.feature_levels import PeerHello


class PeerHandler(Protocol):
    """Handles what comes from the other replicas."""

    def peer_rejection(self, replica_id: str, hello: PeerHello) -> str:
        """Return why a connection with that replica is refused; empty if it is not."""
        ...

    def peer_connected(self, replica_id: str, hello: PeerHello) -> None:
        """Take note that the replica has connected."""
        ...

    def peer_disconnected(self, replica_id: str) -> None:
        """Take note that the connection is closed. Messages on it may be lost."""
        ...

    def peer_sent(self, replica_id: str, data: bytes) -> None:
        """Handle a message from the replica. Messages come whole and in order."""
        ...


class PeerConnections(Protocol):
    """Connections with the other replicas. Messages keep their order while a connection lasts."""

    def start(self, handler: PeerHandler) -> None:
        """Connect, and connect again whenever a connection is lost."""
        ...

    def set_peers(self, addresses: Mapping[str, Sequence[str]]) -> None:
        """Set the peers and their possible addresses ("host:port", the likeliest first). Others are not
        dialled."""
        ...

    def send(self, replica_id: str, data: bytes) -> bool:
        """Send a message, and return False if there is no connection. The call never blocks."""
        ...
