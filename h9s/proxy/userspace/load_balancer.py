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
#: How many endpoints to try for one connection.
_ATTEMPTS = 5


class LoadBalancer:
    """The choice of endpoints for the connections of one frontend, which may change."""

    def __init__(self, frontend: Frontend, machine: Machine, *, clock: Clock, rng: random.Random) -> None:
        self._frontend = frontend
        self._machine = machine
        self._clock = clock
        self._rng = rng
        #: Session affinity: the endpoint of each client and when that expires; the most recent client is
        #: last.
        self._affinity: OrderedDict[str, tuple[EndpointAddress, float]] = OrderedDict()

    def update(self, frontend: Frontend, machine: Machine) -> None:
        """Use these endpoints and addresses from now on."""
        self._frontend, self._machine = frontend, machine

    @property
    def holds_connections(self) -> bool:
        """Whether a connection that no endpoint accepts should wait for one."""
        return self._frontend.holds_connections

    def has_endpoint(self, endpoint: EndpointAddress) -> bool:
        """Return whether the frontend still has this endpoint."""
        return endpoint in self._frontend.internal.endpoints or endpoint in self._frontend.external.endpoints

    def endpoints_for(self, client: str) -> list[EndpointAddress]:
        """Return a few endpoints for a connection from this address, in the order in which to try them.

        There are none if the address is outside the allowed source ranges.
        """
        if self._frontend.source_ranges and not _is_in(client, self._frontend.source_ranges):
            return []
        all_endpoints = self._endpoint_group(client).endpoints
        endpoints = self._rng.sample(all_endpoints, min(_ATTEMPTS, len(all_endpoints)))
        known = self._affinity_endpoint(client)
        if known is not None and known in all_endpoints:
            return [known, *(endpoint for endpoint in endpoints if endpoint != known)][:_ATTEMPTS]
        return endpoints

    def record(self, client: str, endpoint: EndpointAddress) -> None:
        """Record that the client's connection goes to this endpoint, for session affinity."""
        seconds = self._frontend.affinity_seconds
        if not seconds:
            return
        self._affinity[client] = (endpoint, self._clock.monotonic() + seconds)
        self._affinity.move_to_end(client)
        if len(self._affinity) > _MAX_CLIENTS:
            self._affinity.popitem(last=False)

    def _affinity_endpoint(self, client: str) -> EndpointAddress | None:
        if not self._frontend.affinity_seconds:
            return None
        endpoint, expiry = self._affinity.get(client, (None, 0.0))
        return endpoint if expiry > self._clock.monotonic() else None

    def _endpoint_group(self, client: str) -> EndpointGroup:
        """Return the endpoints that may serve the client: the frontend's `internal` ones for this machine and
        its pods, and its `external` ones for all others."""
        keeps = self._frontend.keeps_client_address and not self._frontend.may_hide_client_address
        if self._frontend.internal == self._frontend.external and not keeps:
            return self._frontend.internal
        machine = self._machine
        ranges = tuple(each for each in (machine.pod_range, "127.0.0.0/8") if each)
        is_internal = client in machine.node_addresses or _is_in(client, ranges)
        if keeps and not is_internal:
            # The endpoints must see the client's address, but through this proxy they see the machine's. So
            # clients outside the cluster get no endpoints. Other nodes are served, because their addresses
            # need not be kept.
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
