"""The packets between the probes of simulated nodes, which the real `PathMeter` measures."""

from __future__ import annotations

import asyncio
import random
from collections.abc import Callable
from ipaddress import IPv4Address, IPv4Network
from typing import NoReturn

from cluster.sim.whole.calls import ApiNetwork
from h9s._pb.core_pb2 import Node
from h9s.client import Client
from h9s.client.informer import Informer
from h9s.kubelet.network.path_gauge import Answer
from h9s.kubelet.network.path_meter import PathMeter


class SimProbe:
    """One node's probe. `answers` says whether the probe of a node runs."""

    def __init__(
        self, network: ApiNetwork, client: Client, name: str, answers: Callable[[str], bool]
    ) -> None:
        self.network, self.name, self.answers = network, name, answers
        self._client = client
        self._nodes = Informer(client, Node)

    async def run(self) -> NoReturn:
        """Measure until cancelled."""
        meter = PathMeter(self._client, self._nodes, node_name=self.name)
        async with asyncio.TaskGroup() as group:
            group.create_task(self._nodes.run())
            await meter.run(self)
        raise AssertionError("measuring does not end")

    async def open_line(self, address: IPv4Address) -> _Line:
        """Return a line to the node that has the address."""
        peer = next(each for each in self._nodes.items() if address in IPv4Network(each.spec.pod_cidr))
        return _Line(self, peer.metadata.name, self._client.rng)


class _Line:
    def __init__(self, probe: SimProbe, peer: str, rng: random.Random) -> None:
        self._probe, self._peer, self._rng = probe, peer, rng
        self._answers: list[Answer] = []

    def send(self, round_number: int) -> None:
        network, ends = self._probe.network, (self._probe.name, self._peer)
        if not (network.connects(*ends) and self._probe.answers(self._peer)):
            return
        for is_large in (False, True):
            if is_large and network.bad_ports.intersection(ends):
                continue
            if not (network.loses_packet(*ends) or network.loses_packet(*ends)):
                self._answers.append(Answer(round_number, is_large))

    def take_answers(self) -> list[Answer]:
        answers, self._answers = self._answers, []
        return answers

    def was_heard(self) -> bool:
        return False

    def close(self) -> None:
        """There is no socket."""
