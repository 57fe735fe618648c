"""What nodes agree on to try the paths between their pods. Pure."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Network

from h9s._pb.core_pb2 import Node
from h9s.api import conditions

#: The node condition with the result. It carries no taint: a problem between two nodes shows on both.
POD_NETWORK_READY = "PodNetworkReady"
#: Its reason on a node whose probe cannot be set up. Other nodes do not probe such a node.
NO_PROBE = "NoProbe"
#: Smaller ranges have no address to spare.
_LONGEST_PREFIX = 28


def probe_address(pods: IPv4Network) -> IPv4Address | None:
    """Return the address of the probe in a node's pod range, which pods do not get; None if it has no
    probe."""
    return pods.broadcast_address - 1 if pods.prefixlen <= _LONGEST_PREFIX else None


def has_probe(node: Node | None) -> bool:
    """Return whether the node has a probe, which answers those of other nodes."""
    condition = conditions.get(node.status.conditions, POD_NETWORK_READY) if node is not None else None
    return condition is not None and condition.reason != NO_PROBE
