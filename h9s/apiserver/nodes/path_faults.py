"""Finds out from the reports of nodes whose paths are bad, and whether one node is at fault. Pure.

A bad path has two ends. One of them is to blame if none of its paths is good, while the other end has a good
path to a third node. Otherwise, as with two machines or a bad switch, both ends get a warning.

A node may not be able to report its own bad paths, so the reports of its neighbours are enough.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import NamedTuple, TypeAlias

from h9s._pb.api_pb2 import NetworkPath
from h9s.api.network import paths

#: By node: the paths that it has just reported.
Reports: TypeAlias = Mapping[str, Sequence[NetworkPath]]

#: From this loss on the way there and back, TCP hardly moves any data.
_SEVERE_PERCENT = 20
#: The reason of the condition for each bad state. If a node's paths differ, the first one here is named.
_REASONS = {
    NetworkPath.DEAF: paths.DEAF,
    NetworkPath.LARGE_LOST: paths.LARGE_PACKETS_LOST,
    NetworkPath.LOSSY: paths.PACKET_LOSS,
}


class Impairment(NamedTuple):
    """What is wrong with the paths of one node."""

    reason: str
    #: The other ends of its bad paths, sorted.
    peers: tuple[str, ...]
    loss_percent: int
    #: Whether the fault is known to be this node's, and not that of its peers or of the network between.
    is_to_blame: bool

    @property
    def message(self) -> str:
        """The message of the node's condition."""
        peers = ", ".join(self.peers)
        if self.reason == paths.DEAF:
            return f"it hears nothing: its packets reach {peers}, but it answers none of theirs"
        if self.reason == paths.LARGE_PACKETS_LOST:
            text = f"wrong MTU between it and {peers}: small packets pass, but full-size ones are lost"
        else:
            text = f"packet loss between it and {peers}: {self.loss_percent} % of the probes get no answer"
        if self.is_to_blame:
            return f"{text}, while the other machines reach each other well"
        return f"{text}; the fault may be at either end, or in the network between them"


def impairments(reports: Reports) -> dict[str, Impairment]:
    """Return what is wrong, by node. A node whose bad paths are all the fault of others is left out."""
    has_good_path = with_good_path(reports)
    bad_paths: dict[str, list[tuple[str, NetworkPath]]] = defaultdict(list)
    for reporter, reported in reports.items():
        for path in reported:
            if path.state not in paths.BAD_STATES:
                continue
            for end, other in ((path.peer, reporter), (reporter, path.peer)):
                is_excused = end in has_good_path and other not in has_good_path
                if not is_excused and not (path.state == NetworkPath.DEAF and end == reporter):
                    bad_paths[end].append((other, path))
    return {name: _impairment(name, found, has_good_path) for name, found in bad_paths.items()}


def with_good_path(reports: Reports) -> set[str]:
    """Return the nodes at either end of a good path."""
    found: set[str] = set()
    for reporter, reported in reports.items():
        for path in reported:
            if path.state == NetworkPath.GOOD:
                found.update((reporter, path.peer))
    return found


def _impairment(
    name: str, bad_paths: Sequence[tuple[str, NetworkPath]], has_good_path: Collection[str]
) -> Impairment:
    states = {path.state for _, path in bad_paths}
    state = next(each for each in _REASONS if each in states)
    peers = sorted({other for other, _ in bad_paths})
    losses = [path.loss_percent for _, path in bad_paths if path.state == state]
    is_to_blame = name not in has_good_path and all(each in has_good_path for each in peers)
    return Impairment(_REASONS[state], tuple(peers), sum(losses) // len(losses), is_to_blame)


def witnesses(name: str, reports: Reports) -> set[str]:
    """Return the nodes whose path to this one is of no use, while they have a good path to another.

    Either end may have reported a path, so that no single report is needed.
    """
    found = set()
    for reporter, reported in reports.items():
        for path in reported:
            if name in (reporter, path.peer) and _is_severe(path):
                found.add(path.peer if reporter == name else reporter)
    return found & with_good_path(reports)


def _is_severe(path: NetworkPath) -> bool:
    """Return whether the path is of no use. A deaf node does not count, because its heartbeats stop."""
    if path.state == NetworkPath.LOSSY:
        return path.loss_percent >= _SEVERE_PERCENT
    return path.state == NetworkPath.LARGE_LOST
