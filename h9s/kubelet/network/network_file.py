"""What a howbelet remembers of the pod network, for a start without the apiservers and for `--cleanup`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from ipaddress import IPv4Address, IPv4Network
from pathlib import Path
from typing import Any

from h9s.files.checkpoint import json_checkpoint
from h9s.kubelet.network.peer_routes import ClusterRanges, Peer, ipv4

#: The file's name in the howbelet's data directory.
NETWORK_FILE = "network.json"


@dataclass(frozen=True)
class StoredRanges:
    """The last known ranges. `own` has all pod ranges that this node has had since the last cleanup, the
    current one last. The earlier ones are kept because their gateway addresses may still be on the host."""

    own: tuple[IPv4Network, ...]
    ranges: ClusterRanges


class NetworkFile:
    """The files with the ranges and with the other nodes. `keys` is the path of the file for the node's
    WireGuard keys."""

    def __init__(self, path: Path) -> None:
        self._ranges = json_checkpoint(path, _ranges)
        self._peers = json_checkpoint(path.with_name("network-peers.json"), _peers)
        self.keys = path.with_name("wireguard-keys.json")

    def load(self) -> StoredRanges | None:
        """Return the stored ranges, or None if there is no file, or if a crash of the machine has damaged
        it."""
        return self._ranges.load()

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
        self._ranges.save(content)

    def load_peers(self) -> list[Peer] | None:
        """Return the stored other nodes, or None if they were never stored, or if the file is damaged."""
        return self._peers.load()

    def save_peers(self, peers: Iterable[Peer]) -> None:
        """Store the other nodes. The call blocks. A failure is logged: a full disk must not stop the
        network."""
        content = {"version": 1, "peers": [asdict(peer) for peer in peers]}
        self._peers.try_save(content, "the addresses of the other nodes")

    def delete(self) -> None:
        """Delete all files, after the node's network was cleaned up."""
        for path in (self._ranges.path, self._peers.path, self.keys):
            path.unlink(missing_ok=True)


def _ranges(stored: Any) -> StoredRanges:
    ranges = ClusterRanges(
        IPv4Network(stored["pods"]), IPv4Network(stored["services"]), int(stored["overlay"])
    )
    return StoredRanges(tuple(IPv4Network(text) for text in stored["own"]), ranges)


def _peers(stored: Any) -> list[Peer]:
    return [_peer(each) for each in stored["peers"]]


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
