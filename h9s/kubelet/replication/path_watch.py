"""Gathers what a node knows about bad paths, for its copies: from its own meter, and from the Nodes."""

from __future__ import annotations

from collections.abc import Callable

from h9s._pb.api_pb2 import NetworkPath
from h9s._pb.core_pb2 import Node
from h9s.api.network.paths import WITNESSES, has_bad_network
from h9s.client.informer import Collection
from h9s.clock import Clock
from h9s.kubelet.network.path_meter import PathMeter
from h9s.kubelet.replication.observed import Paths


class PathWatch:
    """The paths of one node."""

    def __init__(
        self, nodes: Collection[Node], meter: PathMeter, *, clock: Clock, on_change: Callable[[], None]
    ) -> None:
        """Begin to watch. `on_change` is called when the names in the result of `paths` may have changed."""
        self._nodes = nodes
        self._meter = meter
        self._clock = clock
        self._on_change = on_change
        self._given_up: frozenset[str] = frozenset()
        meter.on_change = on_change
        nodes.add_handler(self._on_node)

    def paths(self) -> Paths:
        """Return what is known now."""
        since = self._meter.losing_since
        seconds = None if since is None else self._clock.monotonic() - since
        return Paths(self._given_up, self._without_large_packets(), seconds)

    def _on_node(self, old: Node | None, new: Node | None) -> None:
        node = new or old
        assert node is not None
        name = node.metadata.name
        if has_bad_network(new) != (name in self._given_up):
            self._given_up ^= {name}
            self._on_change()

    def _without_large_packets(self) -> frozenset[str]:
        """Return the nodes that large packets do not reach. If they reach no neighbour, the fault is this
        node's, and they reach no other node either."""
        states = {name: gauge.state for name, gauge in self._meter.gauges.items()}
        measured = [name for name, state in states.items() if state != NetworkPath.UNKNOWN]
        narrow = [name for name in measured if states[name] == NetworkPath.LARGE_LOST]
        if len(narrow) >= WITNESSES and narrow == measured:
            return frozenset(node.metadata.name for node in self._nodes.items())
        return frozenset(narrow)
