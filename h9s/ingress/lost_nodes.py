"""Lets HAProxy repeat the requests without effects that it has sent to the pods of a lost node.

A machine that loses its power closes no connection. So a request on one of them would wait for its answer
until the read timeout, and then fail. If its connection is aborted, HAProxy repeats a GET, HEAD or OPTIONS.

Other requests are left to their timeout. If they were on a reused connection, HAProxy would close the
client's connection without an answer, and browsers and curl then repeat even a POST.
"""

from __future__ import annotations

import asyncio
import logging
import re
from collections.abc import Awaitable, Callable, Collection
from ipaddress import IPv4Address, IPv4Network
from typing import NoReturn

from h9s._pb.core_pb2 import Node
from h9s.api import conditions
from h9s.api.cluster.components import BAD_NETWORK, NODE_SILENT, READY
from h9s.ingress.haproxy import HaproxyError

logger = logging.getLogger(__name__)

# A lost node's pods leave their Services some seconds later if the node had the controllers. So connections
# are looked for several times.
_ROUNDS = 8
_ROUND_SECONDS = 2.0

# In the answer to `show sess all`: the start of a request's description, HAProxy's own port towards the pod,
# and the number of the method.
_REQUEST = re.compile(r"^0x", re.MULTILINE)
_OWN_PORT = re.compile(r"^ +backend=.* addr=\S+:(\d+)$", re.MULTILINE)
_METHOD = re.compile(r"^ +txn=.* meth=(\d+) ", re.MULTILINE)
#: The numbers of OPTIONS, GET and HEAD.
_WITHOUT_EFFECT = ("0", "1", "2")


class LostNodes:
    """Acts on each node that becomes unreachable. Use `node_changed` as the handler of an informer."""

    def __init__(
        self,
        own_node: str,
        describe_requests: Callable[[], Awaitable[str]],
        hosts_in_service: Callable[[], Collection[str] | None],
        abort_connections: Callable[[Collection[int], Callable[[IPv4Address], bool]], int],
    ) -> None:
        self._own_node = own_node
        self._describe_requests = describe_requests
        self._hosts_in_service = hosts_in_service
        self._abort_connections = abort_connections
        #: How often the connections to each lost node's range of pods are still to be aborted.
        self._rounds_left: dict[str, int] = {}
        self._has_work = asyncio.Event()

    def node_changed(self, old: Node | None, new: Node | None) -> None:
        """Note that a Node was created, changed or deleted."""
        if old is None or new is None:
            return
        pods = new.spec.pod_cidr
        # This machine reaches its own pods whatever others see. Only an IPv4 range has a dot.
        if new.metadata.name == self._own_node or "." not in pods:
            return
        if not _is_unreachable(new):
            self._rounds_left.pop(pods, None)
        elif not _is_unreachable(old):
            self._rounds_left[pods] = _ROUNDS
            self._has_work.set()

    async def run(self) -> NoReturn:
        """Abort connections until cancelled."""
        while True:
            await self._has_work.wait()
            try:
                await self._abort([IPv4Network(pods) for pods in self._rounds_left])
            except (HaproxyError, OSError) as error:
                logger.warning("requests to the pods of a lost node may wait for their timeout: %s", error)
            self._rounds_left = {pods: left - 1 for pods, left in self._rounds_left.items() if left > 1}
            if not self._rounds_left:
                self._has_work.clear()
            await asyncio.sleep(_ROUND_SECONDS)

    async def _abort(self, ranges: list[IPv4Network]) -> None:
        # A pod that cannot move may stay in service, and still answer. The connections to all other pods get
        # no further requests, so what HAProxy says of them below stays true.
        in_service = self._hosts_in_service()
        if in_service is None:
            return

        def is_gone(peer: IPv4Address) -> bool:
            return str(peer) not in in_service and any(peer in pods for pods in ranges)

        ports = ports_without_effects(await self._describe_requests())
        if count := await asyncio.to_thread(self._abort_connections, ports, is_gone):
            logger.info("aborted %d connections to the pods of lost nodes", count)


def ports_without_effects(described: str) -> set[int]:
    """Return HAProxy's own ports of the connections to pods whose requests all have no effect. With HTTP/2,
    one connection has many requests."""
    harmless, others = set(), set()
    for request in _REQUEST.split(described):
        port, method = _OWN_PORT.search(request), _METHOD.search(request)
        if port is None:
            continue
        if method is not None and method[1] in _WITHOUT_EFFECT:
            harmless.add(int(port[1]))
        else:
            others.add(int(port[1]))
    return harmless - others


def _is_unreachable(node: Node) -> bool:
    """Return whether the node's pods cannot answer. Those of a node that is only slow or shuts down can."""
    ready = conditions.get(node.status.conditions, READY)
    return ready is not None and ready.reason in (NODE_SILENT, BAD_NETWORK)
