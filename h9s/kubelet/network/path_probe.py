"""Tries the real paths of this node's pods: to the DNS, and with full-size packets to the other nodes' pods.

Each node has a probe that is connected like a pod, asks the others, and answers them. A problem is reported
only once it has lasted for a while, because programs restart, and a lost machine is Ready for some more
seconds.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from functools import partial
from ipaddress import IPv4Address, IPv4Network
from typing import NoReturn

import dns.message

from h9s._pb import core_pb2, meta_pb2
from h9s.api import conditions
from h9s.api.cluster.components import READY
from h9s.api.network.path_probe import NO_PROBE, has_probe, probe_address
from h9s.client.informer import Collection
from h9s.clock import Clock
from h9s.kubelet.containers import cluster_dns
from h9s.kubelet.containers.etc_files import ClusterNames
from h9s.kubelet.network import addresses
from h9s.kubelet.network.path_meter import PathMeter
from h9s.kubelet.network.path_problems import Cause, PathProblem, cause_of_silence, condition_of, undecided
from h9s.kubelet.network.peer_routes import NodeRange, range_of
from h9s.kubelet.network.pod_network import PodNetwork, PodNetworkError
from h9s.kubelet.network.probe_endpoint import Outcome, ProbeEndpoint
from h9s.network.route_table import MainRoute, main_routes

logger = logging.getLogger(__name__)

_SMALL_BYTES = 64
_DNS_PORT = 53


@dataclass(frozen=True)
class ProbeTiming:
    """The intervals and time limits of the probe, in seconds."""

    #: The pause between two rounds, and the shorter one while something is undecided.
    interval: float = 10.0
    retry: float = 1.0
    #: How long an answer may take. This is longer than the 3 s after which another machine reports that
    #: nobody has the probe's address.
    answer: float = 4.0
    #: How long a problem has to last. A node whose howbelet has stopped stays Ready for 40 s.
    timeout: float = 50.0


def probed_nodes(nodes: Iterable[core_pb2.Node], *, own_name: str) -> dict[str, IPv4Network]:
    """Return the pod ranges of the other nodes that should answer: they are ready, and have a probe."""
    found = {}
    for node in nodes:
        if node.metadata.name == own_name:
            continue
        if not conditions.is_true(node.status.conditions, READY) or not has_probe(node):
            continue
        pods = range_of(node)
        if pods is not None and probe_address(pods) is not None:
            found[node.metadata.name] = pods
    return found


class PathProbe:
    """The probe of one node."""

    def __init__(
        self,
        network: PodNetwork,
        nodes: Collection[core_pb2.Node],
        *,
        node_name: str,
        names: Callable[[], ClusterNames],
        on_change: Callable[[], None],
        is_cut_off: Callable[[], bool],
        clock: Clock,
        meter: PathMeter,
        timing: ProbeTiming = ProbeTiming(),
    ) -> None:
        """Create the probe. `names` returns the DNS that pods use. `on_change` is called when `conditions`
        has changed. `is_cut_off` returns whether the node's heartbeats reach no leader. `meter` runs for as
        long as the probe is connected."""
        self._meter = meter
        self._network = network
        self._nodes = nodes
        self._node_name = node_name
        self._names = names
        self._on_change = on_change
        self._is_cut_off = is_cut_off
        self._clock = clock
        self._timing = timing
        self._condition: meta_pb2.Condition | None = None
        #: The problems of the last round, and since when each path fails.
        self._problems: dict[str, PathProblem] = {}
        self._since: dict[str, float] = {}

    def conditions(self) -> list[meta_pb2.Condition]:
        """Return the node's condition. The list is empty until this probe has a result, so that the
        condition from before the howbelet's restart stays."""
        return [self._condition] if self._condition is not None else []

    async def run(self) -> NoReturn:
        """Run until cancelled. Start it when the pods that already run are connected."""
        while True:
            own = await self._network.ready_range()
            endpoint = ProbeEndpoint(addresses.gateway(own.pods).ip, own.ranges.pods, clock=self._clock)
            try:
                await self._network.connect_probe(own.pods, await endpoint.open())
                async with asyncio.TaskGroup() as group:
                    measuring = group.create_task(self._meter.run(endpoint), name="path meter")
                    while (now := await self._network.ready_range()).pods == own.pods:
                        pause = await self._round(endpoint, now)
                        await asyncio.sleep(pause)
                    measuring.cancel()
            except* (PodNetworkError, OSError) as errors:
                cause: BaseException = errors
                while isinstance(cause, BaseExceptionGroup):
                    cause = cause.exceptions[0]
                self._set_condition(undecided(NO_PROBE, f"the paths of pods are not tried: {cause}"))
            finally:
                endpoint.close()
                self._network.disconnect_probe()
            await asyncio.sleep(self._timing.interval)

    async def _round(self, endpoint: ProbeEndpoint, own: NodeRange) -> float:
        """Try every path once. Return the seconds until the next round."""
        node = self._nodes.get("", self._node_name)
        if node is None:
            return self._timing.retry
        # Other nodes begin to probe this one when they see a condition with another reason than `NO_PROBE`.
        if not has_probe(node) and (self._condition is None or self._condition.reason == NO_PROBE):
            self._set_condition(undecided("Probing", "the paths of pods are being tried"))
        began = self._clock.monotonic()
        self._problems = await self._try_all(endpoint, own)
        has_failed = self._condition is not None and self._condition.status == "False"
        if self._is_cut_off() and not has_failed:
            # Without a leader, lost machines still seem Ready. Their silence is not the pod network's fault.
            self._since = {}
        self._since = {name: self._since.get(name, began) for name in self._problems}
        lasting = {
            n: self._problems[n] for n, since in self._since.items() if began - since >= self._timing.timeout
        }
        # While all problems are too young to count, the condition stays as it is. A failed condition is
        # updated anyway, so that a young problem does not keep an old one in it.
        if lasting or not self._problems or has_failed:
            self._set_condition(condition_of(lasting))
        return self._timing.interval if len(lasting) == len(self._problems) else self._timing.retry

    async def _try_all(self, endpoint: ProbeEndpoint, own: NodeRange) -> dict[str, PathProblem]:
        routes = await self._network.on_host(main_routes)
        routes = [route for route in routes if route.destination.subnet_of(own.ranges.pods)]
        peers = probed_nodes(self._nodes.items(), own_name=self._node_name)
        async with asyncio.TaskGroup() as group:
            tries = {
                name: group.create_task(self._try_node(endpoint, pods, routes, self._problems.get(name)))
                for name, pods in peers.items()
            }
            names = self._names()
            if names.server:
                tries[names.server] = group.create_task(self._try_dns(endpoint, names))
        return {name: problem for name, task in tries.items() if (problem := task.result()) is not None}

    async def _try_dns(self, endpoint: ProbeEndpoint, names: ClusterNames) -> PathProblem | None:
        # The host asks first: without the server, a pod's question would leave the machine.
        if not await self._network.on_host(partial(cluster_dns.answers, names.server, names.domain)):
            return PathProblem(Cause.NO_DNS_SERVER)
        question = dns.message.make_query(f"dns-version.{names.domain}", "TXT").to_wire()
        answer = await endpoint.ask((names.server, _DNS_PORT), question, seconds=self._timing.answer)
        return None if answer else PathProblem(Cause.DNS_BLOCKED)

    async def _try_node(
        self, endpoint: ProbeEndpoint, pods: IPv4Network, routes: list[MainRoute], last: PathProblem | None
    ) -> PathProblem | None:
        """Return what is wrong with the path to the node with the pod range `pods`, or None.

        A full-size packet is tried first. If it does not get through, a small one shows whether the path is
        blocked or only its MTU is too low. `last` is the problem of the previous round, which saves measuring
        that MTU again.
        """
        address, seconds = probe_address(pods), self._timing.answer
        assert address is not None
        route = next((each for each in routes if address in each.destination), None)
        if route is None:
            return PathProblem(Cause.NO_ROUTE)
        full_size = await endpoint.full_size(address)
        # A packet that finds no probe has reached the other node all the same, so the path works.
        if await endpoint.echo(address, full_size, seconds=seconds) in (
            Outcome.ANSWERED,
            Outcome.NOBODY_THERE,
        ):
            return None
        small_outcome, machine_answers = await asyncio.gather(
            endpoint.echo(address, _SMALL_BYTES, seconds=seconds),
            endpoint.ping(addresses.gateway(pods).ip, seconds=seconds),
        )
        if small_outcome is Outcome.NOBODY_THERE:
            return None
        if small_outcome is Outcome.REJECTED:
            return PathProblem(Cause.NOT_FORWARDED)
        if small_outcome is Outcome.LOST:
            return PathProblem(cause_of_silence(route.device, machine_answers=machine_answers))
        if last is not None and last.full == full_size:
            return last
        passing_size = await self._largest(endpoint, address, full_size)
        return PathProblem(Cause.MTU, full_size, passing_size) if passing_size < full_size else None

    async def _largest(self, endpoint: ProbeEndpoint, address: IPv4Address, full: int) -> int:
        """Return the size of the largest packet that passes, up to `full`."""
        passes, lost = _SMALL_BYTES, full + 1
        while lost - passes > 1:
            size = (passes + lost) // 2
            if await endpoint.echo(address, size, seconds=self._timing.answer / 4) is Outcome.ANSWERED:
                passes = size
            else:
                lost = size
        return passes

    def _set_condition(self, condition: meta_pb2.Condition) -> None:
        if condition != self._condition:
            logger.log(
                logging.WARNING if condition.status == "False" else logging.INFO, "%s", condition.message
            )
            self._condition = condition
            self._on_change()
