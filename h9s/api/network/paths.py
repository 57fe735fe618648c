"""What nodes and the leader agree on to find a machine whose network is bad. Pure.

Each node measures the paths to a few others, its *neighbours*, and tells the leader while one of them is bad.
The leader compares the reports. It gives the nodes in question the condition `PATHS_IMPAIRED`, and a node
that is clearly at fault also stops being ready, with the reason `components.BAD_NETWORK`.
"""

from __future__ import annotations

from collections.abc import Collection

from h9s._pb.api_pb2 import NetworkPath
from h9s._pb.core_pb2 import Node
from h9s.api import conditions
from h9s.api.cluster.components import BAD_NETWORK, READY

#: The node condition that says what is wrong with its paths. It is missing while nothing is.
PATHS_IMPAIRED = "NetworkPathsImpaired"
#: Its reasons.
PACKET_LOSS = "PacketLoss"
LARGE_PACKETS_LOST = "LargePacketsLost"
DEAF = "Deaf"

#: The states of a path that its node reports to the leader without delay.
BAD_STATES = (NetworkPath.LOSSY, NetworkPath.LARGE_LOST, NetworkPath.DEAF)
#: A node that was lost for its paths returns when it has had a good one for this long.
RECOVERY_SECONDS = 60.0
#: It takes this many neighbours to tell which end of a path is at fault.
WITNESSES = 2
#: A node has this many neighbours on either side, in the ring of the sorted names.
_REACH = 2


def neighbours(name: str, names: Collection[str]) -> set[str]:
    """Return the nodes to which this one measures its paths. They measure theirs to it in turn.

    `names` are all nodes that have a probe. In a cluster of up to five, each is the neighbour of all others.
    """
    ring = sorted({name, *names})
    place = ring.index(name)
    return {ring[(place + step) % len(ring)] for step in range(-_REACH, _REACH + 1)} - {name}


def has_bad_network(node: Node | None) -> bool:
    """Return whether the node counts as lost because of its paths."""
    ready = None if node is None else conditions.get(node.status.conditions, READY)
    return ready is not None and ready.reason == BAD_NETWORK


def is_behind_bad_paths(node: Node) -> bool:
    """Return whether the node is not ready and has bad paths. It may then be unable to report anything."""
    found = node.status.conditions
    return conditions.is_true(found, PATHS_IMPAIRED) and not conditions.is_true(found, READY)
