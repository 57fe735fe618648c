"""Computes the peers of a node's WireGuard device. The functions are pure.

WireGuard answers to wherever a peer's packets come from, so it is enough that one of two nodes reaches the
other. If neither does, as behind two NATs, both send through the same server, a *relay*, until they hear each
other. A peer is *silent* if it has no current session with this node.

All mappings are by the peer's public key. `present` has the peers that the device has now.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from ipaddress import IPv4Address, IPv4Network

from h9s.kubelet.network.peer_routes import Peer
from h9s.network.wireguard import PORT, WireGuardPeer

#: A peer counts as silent this long after its last handshake. Keepalives cause a handshake every two minutes,
#: and without one a session ends after three. This value is 20 s more than that.
_SESSION_SECONDS = 200.0
#: How long each address of a silent peer is tried. WireGuard repeats a handshake after 5 s.
_ATTEMPT_SECONDS = 6.0


@dataclass(frozen=True)
class Heard:
    """The last handshake with a peer, and from when on it counts as silent, by the monotonic clock."""

    handshake: int
    silent_from: float


def update_heard(
    before: Mapping[str, Heard], keys: Collection[str], present: Mapping[str, WireGuardPeer], now: float
) -> dict[str, Heard]:
    """Return what is known of the peers with these keys, now that the device has the peers `present`. A
    handshake's own time is not used, since the wall clock may jump."""
    updated = {}
    for key in keys:
        # 0 means that there has been no handshake, and such a peer counts as silent at once.
        handshake = present[key].handshake if key in present else 0
        if key in before and before[key].handshake == handshake:
            updated[key] = before[key]
        else:
            updated[key] = Heard(handshake, now + (_SESSION_SECONDS if handshake else 0.0))
    return updated


def tunnelled_addresses(peers: Collection[Peer]) -> set[IPv4Address]:
    """Return the nodes' own addresses that the tunnel leads to. An address that several nodes have, as they
    may behind different NATs, is left out."""
    counts = Counter(peer.address for peer in peers if peer.key)
    return {address for address, count in counts.items() if count == 1}


def compute_peers(
    peers: Collection[Peer], present: Mapping[str, WireGuardPeer], heard: Mapping[str, Heard], now: float
) -> dict[str, WireGuardPeer]:
    """Return what the device should have for these nodes, which have keys and are sorted by name."""
    wanted = {peer.key: WireGuardPeer(endpoint=_endpoint(peer, present, heard, now)) for peer in peers}
    addresses = tunnelled_addresses(peers)
    # A silent server is no relay, even if its Node is Ready: while the cluster has no quorum, nothing marks a
    # lost server as not ready.
    relays = [peer for peer in peers if peer.can_relay and heard[peer.key].silent_from > now]
    for peer in peers:
        ranges = {peer.pods}
        if peer.address in addresses:
            ranges.add(IPv4Network(peer.address))
        via = peer
        # Use a relay once there has been time to try both the peer's internal and its external address.
        if now - heard[peer.key].silent_from >= 2 * _ATTEMPT_SECONDS:
            via = next(iter(relays), peer)
        wanted[via.key] = replace(wanted[via.key], ranges=wanted[via.key].ranges | ranges)
    return wanted


def _endpoint(
    peer: Peer, present: Mapping[str, WireGuardPeer], heard: Mapping[str, Heard], now: float
) -> tuple[str, int]:
    """Return the host and port to which the peer's packets are sent.

    The endpoint that the device knows is kept until the peer has been silent for `_ATTEMPT_SECONDS`. After
    that, the peer's internal and external addresses are tried in turn.
    """
    # This is negative while the peer is not silent.
    attempt = int((now - heard[peer.key].silent_from) // _ATTEMPT_SECONDS)
    # A node with a new key is found by its pod range, and keeps the endpoint that it had with the old key.
    known = present.get(peer.key) or next(
        (one for key, one in present.items() if key not in heard and peer.pods in one.ranges), None
    )
    if attempt < 1 and known is not None and known.endpoint is not None:
        # If the node has changed its address, the device's ranges still have the former one. Switch to the
        # new address at once: if both nodes have moved, neither would ever hear the other at the old
        # endpoint.
        host = known.endpoint[0]
        has_moved = host != str(peer.address) and f"{host}/32" in map(str, known.ranges)
        is_new = IPv4Network(peer.address) not in known.ranges
        return (str(peer.address), PORT) if has_moved and is_new else known.endpoint
    candidates = [peer.address]
    if peer.external_address is not None:
        candidates.append(peer.external_address)
    return str(candidates[max(attempt, 0) % len(candidates)]), PORT
