"""Measures the paths to this node's neighbours all the time, and tells the leader while one of them is bad.

The packets pass between the probes of the pod network (`probe_endpoint`). So they need no port of their own
and no ICMP, take the same way as those of pods, and are answered by the previous release too. The answers
wait in the kernel until the next tick, so a howbelet that is busy loses none.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Mapping, Sequence
from ipaddress import IPv4Address
from typing import NoReturn, Protocol

from h9s._pb import core_pb2
from h9s._pb.api_pb2 import NetworkPath, PathReport
from h9s.api import conditions
from h9s.api.network import paths
from h9s.api.network.path_probe import POD_NETWORK_READY, has_probe, probe_address
from h9s.client.client import Client
from h9s.client.informer import Collection
from h9s.concurrency.periods import sleep_until_next
from h9s.errors import H9sError
from h9s.kubelet.network.path_gauge import IDLE_PACKETS, Answer, PathGauge, are_all_losing
from h9s.kubelet.network.peer_routes import range_of

logger = logging.getLogger(__name__)

_TICK_SECONDS = 1.0
#: The packets of a full round are sent in pairs, this part of a tick apart. In one burst they could overflow
#: the queue of a link that is merely busy.
_SPACING = 0.04
#: How long the leader may take to accept a report. It is short, because a newer one follows.
_REPORT_SECONDS = 2.0


class Line(Protocol):
    """The packets to one other node's probe, and from it."""

    def send(self, round_number: int) -> None:
        """Send a small packet and one of full size. One that cannot be sent is lost."""

    def take_answers(self) -> Sequence[Answer]:
        """Return the answers that have come since the last call."""

    def was_heard(self) -> bool:
        """Return whether the other node has sent packets of its own in the last few seconds."""

    def close(self) -> None:
        """Release the line."""


class Lines(Protocol):
    """This node's probe."""

    async def open_line(self, address: IPv4Address) -> Line:
        """Return a line to the probe at this address. Raises OSError."""


class PathMeter:
    """The paths from one node to its neighbours."""

    def __init__(self, client: Client, nodes: Collection[core_pb2.Node], *, node_name: str) -> None:
        self._client = client
        self._nodes = nodes
        self._node_name = node_name
        #: The gauge of each neighbour's path, by the neighbour's name.
        self.gauges: dict[str, PathGauge] = {}
        #: This is called when a path has become bad, or has ceased to be.
        self.on_change: Callable[[], None] = lambda: None
        #: Since when all paths lose packets, on the monotonic clock; None if they do not.
        self.losing_since: float | None = None
        self._lines: dict[str, tuple[IPv4Address, Line]] = {}
        self._have_nodes_changed = True
        self._must_report = asyncio.Event()
        nodes.add_handler(self._on_node)

    async def run(self, probe: Lines) -> NoReturn:
        """Run until cancelled. Raises OSError if the kernel gives no socket."""
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(self._report(), name="reports of paths")
                tick = 0
                while True:
                    await self._follow_nodes(probe)
                    self._finish_rounds()
                    await self._send_rounds(tick)
                    tick += 1
                    await sleep_until_next(_TICK_SECONDS)
        finally:
            for name in list(self._lines):
                self._drop(name)
            self._have_nodes_changed = True
            self.losing_since = None

    def _on_node(self, _old: core_pb2.Node | None, _new: core_pb2.Node | None) -> None:
        self._have_nodes_changed = True

    async def _follow_nodes(self, probe: Lines) -> None:
        """Keep a line to each neighbour, and to no other node."""
        if not self._have_nodes_changed:
            return
        self._have_nodes_changed = False
        wanted = self._neighbours()
        for name, (address, _) in list(self._lines.items()):
            if wanted.get(name) != address:
                self._drop(name)
        for name in sorted(wanted.keys() - self._lines.keys()):
            self._lines[name] = wanted[name], await probe.open_line(wanted[name])
            self.gauges[name] = PathGauge(has_worked=self._has_worked(name))

    def _has_worked(self, peer: str) -> bool:
        """Return whether both ends last said that full-size packets pass. Without that, a howbelet that has
        just started could not testify to a wrong MTU."""
        ends = (self._nodes.get("", self._node_name), self._nodes.get("", peer))
        return all(end and conditions.is_true(end.status.conditions, POD_NETWORK_READY) for end in ends)

    def _neighbours(self) -> Mapping[str, IPv4Address]:
        """Return the addresses of the neighbours' probes. Nodes that are not ready stay neighbours, because
        one that is lost for its paths has to be measured until they are good."""
        with_probe = {node.metadata.name: node for node in self._nodes.items() if has_probe(node)}
        addresses = {}
        for name in paths.neighbours(self._node_name, with_probe):
            pods = range_of(with_probe[name])
            if pods is not None and (address := probe_address(pods)) is not None:
                addresses[name] = address
        return addresses

    def _drop(self, name: str) -> None:
        _, line = self._lines.pop(name)
        line.close()
        del self.gauges[name]

    async def _send_rounds(self, tick: int) -> None:
        counts = {name: gauge.begin_round(tick) for name, gauge in self.gauges.items()}
        for pair in range(max(counts.values(), default=0)):
            if pair >= IDLE_PACKETS:
                await asyncio.sleep(_SPACING * _TICK_SECONDS)
            for name, (_, line) in self._lines.items():
                if pair < counts[name]:
                    line.send(self.gauges[name].round_number)

    def _finish_rounds(self) -> None:
        for name, (_, line) in self._lines.items():
            gauge = self.gauges[name]
            before = gauge.state
            gauge.finish_round(line.take_answers(), was_heard=line.was_heard())
            if gauge.state != before and (gauge.state in paths.BAD_STATES or before in paths.BAD_STATES):
                state = NetworkPath.State.Name(gauge.state)
                logger.warning("the path to %s is %s now, with %d %% loss", name, state, gauge.loss_percent)
                self.on_change()
            if gauge.state in paths.BAD_STATES:
                self._must_report.set()
        if not are_all_losing(self.gauges.values()):
            self.losing_since = None
        elif self.losing_since is None:
            self.losing_since = self._client.clock.monotonic()

    async def _report(self) -> NoReturn:
        """Send the state of all paths whenever one was found bad. The good ones show that the fault is not
        this node's."""
        while True:
            await self._must_report.wait()
            self._must_report.clear()
            report = PathReport(node_name=self._node_name)
            for name, gauge in self.gauges.items():
                report.paths.add(peer=name, state=gauge.state, loss_percent=gauge.loss_percent)
            try:
                await self._client.heartbeat_streams.report_paths(report, timeout=_REPORT_SECONDS)
            except H9sError as error:
                # That is to be expected with bad paths, and from a leader of the previous release.
                logger.debug("the leader has not taken the report of the paths: %s", error.message)
