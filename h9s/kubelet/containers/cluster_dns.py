"""Finds out whether pods of this node can use the cluster's DNS, and at which address.

A node without a howbe-proxy has no cluster DNS: its pods use the host's resolver. Once the DNS has
answered on this node, it stays in use: a proxy that restarts must not change what pods get.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from pathlib import Path
from typing import NoReturn, Protocol

import dns.exception
import dns.message
import dns.rcode

from h9s._pb import network_pb2
from h9s.kubelet.containers.etc_files import ClusterNames

logger = logging.getLogger(__name__)

#: The seconds between two probes while pods wait for the DNS, and after they have stopped waiting.
_FIRST_PAUSE = 0.1
_LATER_PAUSE = 2.0
_ANSWER_SECONDS = 0.5
_PORT = 53


def answers(address: str, domain: str, port: int = _PORT) -> bool:
    """Return whether the cluster's DNS answers on this machine. Blocks for half a second at most."""
    query = dns.message.make_query(f"dns-version.{domain}", "TXT")
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
        asking.settimeout(_ANSWER_SECONDS)
        try:
            # Binding fails for an address that this machine does not have, so nothing is sent elsewhere.
            asking.bind((address, 0))
            asking.connect((address, port))
            asking.send(query.to_wire())
            reply = dns.message.from_wire(asking.recv(4096))
        except (OSError, dns.exception.DNSException, ValueError):
            return False
    return query.is_response(reply) and reply.rcode() == dns.rcode.NOERROR and bool(reply.answer)


class Network(Protocol):
    """The source of the cluster's address ranges. `ClusterNetworkWatch` implements it."""

    @property
    def spec(self) -> network_pb2.ClusterNetworkSpec | None:
        """The known spec, if any."""
        ...

    @property
    def answered(self) -> asyncio.Event:
        """An event that is set once the apiservers have answered."""
        ...


class ClusterNamesWatch:
    """Probes the cluster's DNS on this node, and tells pods which domain and server to use."""

    def __init__(
        self,
        network: Network,
        mark: Path,
        *,
        timeout_seconds: float,
        probe: Callable[[str, str], bool] = answers,
    ) -> None:
        """Create the watch. `mark` is a file that exists once the DNS has answered on this node.
        `timeout_seconds` is how long after the start pods wait for a DNS that may be starting too."""
        self._network = network
        self._mark = mark
        self._timeout_seconds = timeout_seconds
        self._probe = probe
        #: This is set once pods need not wait for the ClusterNetwork any longer: it is known, the apiservers
        #: have answered that there is none, or the time is up.
        self._network_settled = asyncio.Event()
        #: This is set once pods need not wait for the DNS any longer: it has answered, or the time is up.
        self._dns_settled = asyncio.Event()
        self._has_answered = mark.exists()

    @property
    def current(self) -> ClusterNames:
        """The cluster's domain and DNS server, as far as they are known now."""
        spec = self._network.spec
        if spec is None:
            return ClusterNames()
        return ClusterNames(spec.cluster_domain, spec.dns_address if self._has_answered else "")

    async def settled(self) -> ClusterNames:
        """Wait until the DNS answers, or has had enough time to start. A cluster without a DNS address has
        none to wait for."""
        if self._has_answered:
            return self.current
        await self._network_settled.wait()
        # Whether there is a DNS address to wait for is checked on every call, because a new cluster may get
        # its ClusterNetwork only after its first node has started.
        spec = self._network.spec
        if spec is not None and spec.dns_address:
            await self._dns_settled.wait()
        return self.current

    async def run(self) -> NoReturn:
        """Probe the DNS until it answers."""
        async with asyncio.TaskGroup() as group:
            group.create_task(self._probe_until_answered(), name="look for the cluster's DNS")
            group.create_task(self._stop_waiting(), name="wait for the cluster's DNS")
            await asyncio.get_running_loop().create_future()
        raise AssertionError("nobody resolves that future")

    async def _probe_until_answered(self) -> None:
        pause = _FIRST_PAUSE
        while not self._has_answered:
            spec = self._network.spec
            if spec is not None and spec.dns_address:
                self._network_settled.set()
                if await asyncio.to_thread(self._probe, spec.dns_address, spec.cluster_domain):
                    self._has_answered = True
                    self._remember()
                    break
            elif self._network.answered.is_set():
                self._network_settled.set()
            await asyncio.sleep(pause)
            if self._dns_settled.is_set():
                pause = _LATER_PAUSE
        self._dns_settled.set()

    async def _stop_waiting(self) -> None:
        await asyncio.sleep(self._timeout_seconds)
        self._network_settled.set()
        self._dns_settled.set()

    def _remember(self) -> None:
        logger.info("the cluster's DNS answers on this node: pods that start from now on ask it")
        try:
            self._mark.touch(mode=0o600)
        except OSError as error:
            logger.warning("%s cannot be made: %s", self._mark, error)
