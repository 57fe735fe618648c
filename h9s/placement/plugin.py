"""The interface of scheduler plugins, whose answers depend on more than the pod and the node: on volumes that
only one claim can have, and on the other pods. Most pods need none."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from h9s.placement.filters import Reason
from h9s.placement.node import ObservedNode
from h9s.placement.pod_counts import DomainCounts


class CycleState(Protocol):
    """What a plugin's `pre_filter` has found for one pod. It is valid until the next pod's turn."""

    @property
    def rejection(self) -> str:
        """The reason why no node can take the pod, or "" if some may."""
        ...

    @property
    def counts(self) -> Sequence[DomainCounts] | None:
        """The pod counts on which the plugin's answers about a node depend, or None if they also depend on
        something else. With counts, nodes whose counts are equal need to be asked about only once, and
        changing a count changes the answers."""
        ...

    def allows(self, node: ObservedNode) -> bool:
        """Return whether the node can take the pod."""
        ...

    def reasons(self, node: ObservedNode) -> Sequence[Reason]:
        """Return every constraint that the node fails."""
        ...

    def score(self, nodes: Sequence[ObservedNode]) -> Sequence[float]:
        """Return what to add to the cost of each of these nodes, all of which passed the filters. Lower is
        better."""
        ...
