"""What nodes agree on to try the paths between their pods. Pure."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

#: The node condition with the result. It carries no taint: a problem between two nodes shows on both.
POD_NETWORK_READY = "PodNetworkReady"
#: Smaller ranges have no address to spare.
_LONGEST_PREFIX = 28


def probe_address(pods: IPv4Network) -> IPv4Address | None:
    """Return the address of the probe in a node's pod range, which pods do not get; None if it has no
    probe."""
    return pods.broadcast_address - 1 if pods.prefixlen <= _LONGEST_PREFIX else None
