"""Keeps two machines from running under one name; see `machine_names`.

A daemon that calls with the name of a machine is a claimant. The holder of the name is the machine whose
address the Node has, or the replica's address for a server without a Node. A claimant at another address is
refused for as long as the holder answers.

A howbelet stores its address by compare-and-swap, so of two machines that start at the same time, exactly one
stays.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from functools import lru_cache
from itertools import starmap
from typing import NamedTuple

from h9s import pki
from h9s._pb import core_pb2
from h9s.api import conditions
from h9s.api.backups import generations
from h9s.api.machines.machine_names import Claimant
from h9s.api.nodes.node_addresses import addresses_of
from h9s.api.objects import object_key
from h9s.apiserver.commit.object_metadata import NODE
from h9s.clock import Clock
from h9s.errors import UnavailableError
from h9s.store.protocol import Store
from h9s.syntax.addresses import host_of

logger = logging.getLogger(__name__)

#: Asks an address for its certificate with a DNS name, as `peer_certificates.certificate_at` does.
AskForCertificate = Callable[[str, str], Awaitable[bytes | None]]

#: How long the result that the holder answers is cached.
_PRESENT_SECONDS = 1.0
#: The result that the holder is absent is cached for this multiple of the time that it took to find out. So a
#: timeout does not delay every call, while a machine that refuses the connection, and may be about to start
#: h9s, is soon asked again.
_ABSENT_FACTOR = 10


class _Holder(NamedTuple):
    """Where the machine of a name answers ("host:port"), and the DNS name in its certificate there."""

    address: str
    server_name: str
    is_ready: bool

    @property
    def host(self) -> str:
        return host_of(self.address)


@dataclass
class _Probe:
    """One check of whether a holder answers, which all daemons of a claimant share. Its result is reused up
    to the monotonic time `until`."""

    #: The claimant, and the address of the holder.
    subject: tuple[Claimant, str]
    task: asyncio.Task[bool | None]
    until: float = float("inf")


class Claimants:
    """Checks, on one replica, whether another machine already answers with the name that a daemon claims."""

    def __init__(self, store: Store, ask: AskForCertificate, *, cluster_id: str, clock: Clock) -> None:
        self._store, self._ask, self._clock = store, ask, clock
        self._generation = generations.of_cluster(cluster_id)
        #: The last probe for each name.
        self._probes: dict[str, _Probe] = {}

    async def admit(self, claimant: Claimant, *, timeout: float) -> None:
        """Raise the claimant's refusal if another machine answers with its name, and another H9sError while
        that cannot be decided."""
        while (holder := self._holder(claimant.name)) and holder.host != claimant.address:
            answers = await asyncio.shield(self._probe(claimant, holder))
            if answers is None and holder.is_ready:
                raise UnavailableError(f"{claimant.name} may still run at {holder.host}, which is slow")
            if not answers:
                return
            # With an old state, this replica could refuse the machine that the others have accepted.
            await self._store.read_barrier(timeout=timeout)
            if self._holder(claimant.name) == holder:
                raise claimant.refusal(holder.host)

    def _holder(self, name: str) -> _Holder | None:
        if (node := self._store.view().get(object_key(NODE, "", name))) is not None:
            return _holder_of_node(node.value)
        found = next((each for each in self._store.status().replicas if each.id == name), None)
        return _Holder(found.peer_address, pki.APISERVER_NAME, found.connected) if found else None

    def _probe(self, claimant: Claimant, holder: _Holder) -> asyncio.Task[bool | None]:
        """Return a task, possibly a recent one, that finds out whether the holder answers. Its result is None
        if the holder is too slow to tell."""

        async def answers() -> bool | None:
            began, seconds = self._clock.monotonic(), _PRESENT_SECONDS
            try:
                found = await asyncio.gather(*starmap(self._ask, self._ports(claimant.name, holder)))
                if any(each and self._is_of(claimant.name, each) for each in found):
                    logger.warning(
                        "%s claims to be %s, which runs at %s", claimant.address, claimant.name, holder.host
                    )
                    return True
                if None in found:
                    return None
                seconds = _ABSENT_FACTOR * (self._clock.monotonic() - began)
                return False
            finally:
                new.until = self._clock.monotonic() + seconds

        last = self._probes.get(claimant.name)
        subject = (claimant, holder.address)
        if last is not None and last.subject == subject and self._clock.monotonic() < last.until:
            return last.task
        new = self._probes[claimant.name] = _Probe(subject, asyncio.create_task(answers()))
        return new.task

    def _ports(self, name: str, holder: _Holder) -> list[tuple[str, str]]:
        """Return the addresses at which the holder may answer, each with the name in its certificate. A
        server also answers at its peer address while its howbelet restarts, or waits for Docker."""
        ports = {holder.address: holder.server_name}
        for each in self._store.status().replicas:
            if each.id == name and host_of(each.api_address) == host_of(each.peer_address) == holder.host:
                ports[each.peer_address] = pki.APISERVER_NAME
        return list(ports.items())

    def _is_of(self, name: str, certificate: bytes) -> bool:
        """Return whether the certificate has this name and is of this cluster's generation. A restored
        cluster takes over the names of the machines that it replaces."""
        is_own = generations.of_certificate(certificate) == self._generation
        return is_own and pki.Identity.of_certificate(certificate).name == name


@lru_cache(maxsize=128)
def _holder_of_node(stored: bytes) -> _Holder | None:
    node = core_pb2.Node.FromString(stored)
    try:
        # The last address is the one outside the WireGuard tunnel. One in the tunnel could lead to the
        # claimant itself.
        address = addresses_of(node)[-1]
    except UnavailableError:
        return None
    return _Holder(address, pki.HOWBELET_NAME, conditions.is_true(node.status.conditions, "Ready"))
