"""Chooses the endpoint for each connection: random, or by session affinity. No I/O."""

from __future__ import annotations

import ipaddress
import random
from collections import OrderedDict
from functools import lru_cache

from h9s.clock import Clock
from h9s.proxy.service_rules import EndpointAddress, EndpointGroup, Frontend, Machine

#: The most clients with session affinity, for each address and port.
_MAX_CLIENTS = 65_536
#: How many targets to try for one connection.
_ATTEMPTS = 5


class LoadBalancer:
    """The choice of endpoints for the connections of one frontend, which may change."""

    def __init__(self, frontend: Frontend, machine: Machine, *, clock: Clock, rng: random.Random) -> None:
        self._frontend = frontend
        self._machine = machine
        self._clock = clock
        self._rng = rng
        #: Session affinity: the target of each client and when that expires; the most recent client is last.
        self._affinity: OrderedDict[str, tuple[EndpointAddress, float]] = OrderedDict()

    def update(self, frontend: Frontend, machine: Machine) -> None:
        """Use these endpoints and addresses from now on."""
        self._frontend, self._machine = frontend, machine

    def has_target(self, target: EndpointAddress) -> bool:
        """Return whether the frontend still has this endpoint."""
        return target in self._frontend.internal.targets or target in self._frontend.external.targets

    def targets_for(self, client: str) -> list[EndpointAddress]:
        """Return a few endpoints for a connection from this address, in the order in which to try them.

        There are none if the address is outside the allowed source ranges.
        """
        if self._frontend.source_ranges and not _is_in(client, self._frontend.source_ranges):
            return []
        all_targets = self._target_group(client).targets
        targets = self._rng.sample(all_targets, min(_ATTEMPTS, len(all_targets)))
        known = self._affinity_target(client)
        if known is not None and known in all_targets:
            return [known, *(target for target in targets if target != known)][:_ATTEMPTS]
        return targets

    def record(self, client: str, target: EndpointAddress) -> None:
        """Record that the client's connection goes to this endpoint, for session affinity."""
        seconds = self._frontend.affinity_seconds
        if not seconds:
            return
        self._affinity[client] = (target, self._clock.monotonic() + seconds)
        self._affinity.move_to_end(client)
        if len(self._affinity) > _MAX_CLIENTS:
            self._affinity.popitem(last=False)

    def _affinity_target(self, client: str) -> EndpointAddress | None:
        if not self._frontend.affinity_seconds:
            return None
        target, expiry = self._affinity.get(client, (None, 0.0))
        return target if expiry > self._clock.monotonic() else None

    def _target_group(self, client: str) -> EndpointGroup:
        keeps = self._frontend.keeps_client_address
        if self._frontend.internal == self._frontend.external and not keeps:
            return self._frontend.internal
        machine = self._machine
        ranges = tuple(each for each in (machine.pod_range, "127.0.0.0/8") if each)
        is_internal = client in machine.node_addresses or _is_in(client, ranges)
        if keeps and not is_internal:
            # The endpoint would see this machine in place of the client.
            return (
                self._frontend.external
                if client in machine.other_node_addresses
                else EndpointGroup(False, ())
            )
        return self._frontend.internal if is_internal else self._frontend.external


def _is_in(address: str, ranges: tuple[str, ...]) -> bool:
    number = ipaddress.IPv4Address(address)
    return any(number in network for network in _networks(ranges))


@lru_cache(maxsize=256)
def _networks(ranges: tuple[str, ...]) -> tuple[ipaddress.IPv4Network, ...]:
    return tuple(ipaddress.IPv4Network(each) for each in ranges)
