"""What a howbelet remembers of the pod network, for a start without the apiservers and for `--cleanup`."""

from __future__ import annotations

import json
import logging
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any

from h9s.kubelet.network.peer_routes import ClusterRanges, Peer, ipv4
from h9s.kubelet.state_files import load_state, save_state

logger = logging.getLogger(__name__)

#: In the howbelet's directory.
NETWORK_FILE = "network.json"


@dataclass(frozen=True)
class StoredRanges:
    """The last known ranges. `own`: all pod ranges that this node has had since the last cleanup; the current
    one is last."""

    own: tuple[IPv4Network, ...]
    ranges: ClusterRanges


class NetworkFile:
    """Stores the ranges, and beside them the other nodes. `keys`: the file for the node's WireGuard keys."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._peers = path.with_name("network-peers.json")
        self.keys = path.with_name("wireguard-keys.json")

    def load(self) -> StoredRanges | None:
        """None if there is no file, or if it was damaged by a crash of the machine."""
        try:
            stored = json.loads(self._path.read_text(encoding="ascii"))
            ranges = ClusterRanges(
                IPv4Network(stored["pods"]), IPv4Network(stored["services"]), int(stored["overlay"])
            )
            return StoredRanges(tuple(IPv4Network(text) for text in stored["own"]), ranges)
        except (FileNotFoundError, ValueError, KeyError, TypeError):
            return None

    def save(self, pods: IPv4Network, ranges: ClusterRanges) -> None:
        """Store the node's current pod range, and the cluster's ranges. Raises OSError."""
        before = self.load()
        former = [one for one in before.own if one != pods] if before is not None else []
        content = {
            "own": [str(one) for one in (*former, pods)],
            "pods": str(ranges.pods),
            "services": str(ranges.services),
            "overlay": ranges.overlay_number,
        }
        save_state(self._path, content)

    def load_peers(self) -> list[Peer] | None:
        """None if they were never stored, or if the file is damaged."""
        return load_state(self._peers, lambda stored: [_peer(each) for each in stored["peers"]])

    def save_peers(self, peers: Iterable[Peer]) -> None:
        """Store the other nodes. Blocks. A failure is logged: a full disk must not stop the network."""
        content = json.loads(json.dumps([asdict(peer) for peer in peers], default=str))
        try:
            save_state(self._peers, {"version": 1, "peers": content})
        except OSError as error:
            logger.warning("cannot save the addresses of the other nodes: %s", error)

    def delete(self) -> None:
        """The node's network was cleaned up."""
        for path in (self._path, self._peers, self.keys):
            path.unlink(missing_ok=True)


def _peer(stored: Any) -> Peer:
    return Peer(
        stored["name"],
        IPv4Address(stored["address"]),
        IPv4Network(stored["pods"]),
        external_address=ipv4(stored["external_address"] or ""),
        sources=tuple(map(IPv4Address, stored["sources"])),
        key=stored["key"],
        can_relay=stored["can_relay"],
    )
